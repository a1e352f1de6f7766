/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The function table that an I/O backend (posix, uring or the simulator) implements.
 *
 * Only backends and io.c include this header. A backend embeds `struct io`, `struct io_file` and
 * `struct io_loop` (io/loop.h) as the first member of its own structs. Memory, timers, mailboxes
 * and completion delivery are shared code and not in the table.
 *
 * Each function's comment gives its calling thread, whether it blocks, whether it is idempotent,
 * and its errors. "blocking" means: any thread, may block, never on the hot path, returns 0 or an
 * errno value, and leaves out-parameters untouched on failure. EIO stands for every error that
 * io_error_is_damage() accepts.
 */
#pragma once

#include <stdatomic.h>

#include "io/budget_internal.h"
#include "io/dir_guard.h"
#include "io/expiry_clock.h"
#include "io/io.h"
#include "io/usage.h"

struct io_ops {
    /* -- The environment -- */

    /* Join the backend's threads and free the environment. Called once by the owner, after all
     * loops and files are closed. Cannot fail. */
    void (*destroy)(struct io *io);

    /* Return the monotonic time, which never goes backward. Any thread; never blocks or fails. */
    uint64_t (*now_mono_ns)(struct io *io);

    /* Return the monotonic time including system suspends. Any thread; never blocks or fails. */
    uint64_t (*now_boot_ns)(struct io *io);

    /* Return the wall clock time, which may jump. Any thread; never blocks or fails. */
    int64_t (*now_wall_ms)(struct io *io);

    /* -- Files, blocking -- */

    /* Open a file. Blocking; not idempotent with IO_OPEN_EXCLUSIVE. Errors: ENOENT, EEXIST, EACCES,
     * EROFS, EMFILE, ENOSPC, EISDIR, EINVAL (direct I/O is unsupported, or not a regular file). */
    int (*open)(struct io *io, const char *path, uint32_t flags, struct io_file **ret_file);

    /* Close a file that has no operations in flight. Blocking. Reports no errors, because data that
     * must be durable was synced earlier. */
    void (*close)(struct io *io, struct io_file *file);

    /* Read; short at the end of the file. Blocking, idempotent. Errors: EIO, EINVAL (unaligned
     * direct read). */
    int (*read_at)(struct io *io,
                   struct io_file *file,
                   struct bytes_mut span,
                   int64_t position,
                   size_t *ret_count);

    /* Read from the page cache only; short only at the end of the file. Any thread, idempotent.
     * Errors: EAGAIN (not known to be cached), EIO. */
    int (*read_resident)(struct io *io,
                         struct io_file *file,
                         struct bytes_mut span,
                         int64_t position,
                         size_t *ret_count);

    /* Write; may be short. Blocking, idempotent, but a failed write must not be retried. Errors:
     * EIO, ENOSPC, EDQUOT, EFBIG. After a failed durable write, the contents of the range are
     * unknown (IO-4). */
    int (*write_at)(struct io *io,
                    struct io_file *file,
                    struct bytes span,
                    int64_t position,
                    bool is_durable,
                    size_t *ret_count);

    /* Sync the file to disk. Blocking. May be repeated, but never after an error (IO-4). Errors:
     * EIO, ENOSPC. */
    int (*sync)(struct io *io, struct io_file *file);

    /* Write back the dirty pages in a range; see io_write_back. Blocking. May be repeated, but
     * never after an error (IO-4). Errors: EIO, ENOSPC. */
    int (*write_back)(struct io *io, struct io_file *file, int64_t position, int64_t bytes);

    /* Preallocate disk space. Blocking, idempotent. Errors: ENOSPC, EDQUOT, EFBIG, EOPNOTSUPP. */
    int (*allocate)(struct io *io, struct io_file *file, int64_t bytes);

    /* Set the file's length. Blocking, idempotent. Errors: EIO, ENOSPC, EFBIG. */
    int (*truncate)(struct io *io, struct io_file *file, int64_t bytes);

    /* Return the file's length, without waiting for the disk. Any thread, idempotent. Errors:
     * EIO. */
    int (*bytes)(struct io *io, struct io_file *file, int64_t *ret_bytes);

    /* Map a file into memory. Blocking. Errors: ENOMEM, ENODEV. Touching the mapping may block and
     * may raise SIGBUS. */
    int (*map)(struct io *io, struct io_file *file, size_t count, const uint8_t **ret_data);

    /* Release a mapping, once, after its last use. Thread-safe. Cannot fail. */
    void (*unmap)(struct io *io, const uint8_t *data, size_t count);

    /* Return whether the mapped range is in memory, or false if unknown. Any thread, idempotent;
     * never waits for the disk. */
    bool (*map_is_resident)(struct io *io, struct bytes span);

    /* Free the clean, cached pages in a range, if possible. Blocking, idempotent. Cannot fail. */
    void (*drop_cached)(struct io_file *file, int64_t position, size_t count);

    /* See io_is_last_reference. Blocking, idempotent. Cannot fail. */
    bool (*is_last_reference)(struct io *io, struct io_file *file);

    /* Rename a file. Blocking. Not idempotent: a second call gives ENOENT. Other errors: EIO,
     * ENOSPC, EXDEV. */
    int (*rename)(struct io *io, const char *from, const char *to);

    /* Remove a file or an empty directory. Blocking. Not idempotent: a second call gives ENOENT.
     * Other errors: ENOTEMPTY, EIO. */
    int (*remove)(struct io *io, const char *path);

    /* Create a directory. Blocking. Not idempotent: a second call gives EEXIST. Other errors:
     * ENOENT, ENOSPC, EIO. */
    int (*create_dir)(struct io *io, const char *path);

    /* Fsync a directory. Blocking, idempotent, but a failed call must not be retried. Errors:
     * ENOENT, EIO. */
    int (*sync_dir)(struct io *io, const char *path);

    /* List a directory, sorted by name, in memory from io_alloc. Blocking, idempotent. Errors:
     * ENOENT, ENOTDIR, ENOMEM, EIO. */
    int (*list)(struct io *io, const char *path, struct io_entries *ret_entries);

    /* Return information about a path. Blocking, idempotent. Errors: ENOENT, EACCES, EIO. */
    int (*stat)(struct io *io, const char *path, struct io_stat *ret_stat);

    /* Return 0 if the path exists and, unless @file is NULL, names that open file. Any thread,
     * idempotent; waits for the disk only if the name is not cached. Errors: ESTALE (another file),
     * and those of stat. */
    int (*look_up)(struct io *io, const char *path, struct io_file *file);

    /* Return the free disk space. Blocking, idempotent. Errors: ENOENT, EIO. */
    int (*space)(struct io *io, const char *path, struct io_space *ret_space);

    /* Open and lock a file. Blocking. If it is already locked, returns EWOULDBLOCK and the holder's
     * process ID. Otherwise fails like open. */
    int (*lock)(struct io *io, const char *path, int64_t *ret_holder, struct io_file **ret_file);

    /* -- Loops -- */

    /* Any thread; may block briefly. Errors: ENOMEM, EAGAIN (cannot start a thread), EMFILE. */
    int (*loop_create)(struct io *io,
                       const struct io_loop_options *options,
                       struct io_loop **ret_loop);

    /* Join the loop's threads and destroy the loop. Call once, with no operation pending and no
     * thread waiting. */
    void (*loop_destroy)(struct io_loop *loop);

    /* Queue an operation that is not already in flight. Errors are reported in the operation's
     * result. Called by the loop's owner, even while another thread waits. Never blocks. */
    void (*submit)(struct io_loop *loop, struct io_op *op);

    /* Hand queued operations to the kernel. Called by the loop's owner, even while another thread
     * waits. Idempotent; never waits for the disk. */
    void (*flush)(struct io_loop *loop);

    /* Sleep until an event arrives or @deadline_ns passes. Only one thread may wait at a time, and
     * it need not hold the lock that serializes the other calls on @loop. Safe to call again. */
    void (*wait)(struct io_loop *loop, uint64_t deadline_ns);

    /* Move the operations that the kernel has finished to the loop's completed list. Called by the
     * loop's owner at the start of each dispatch. Idempotent; never blocks. */
    void (*reap)(struct io_loop *loop);

    /* Wake the thread that sleeps in wait(); loop.c calls this only if a thread is sleeping. Safe
     * to call from any thread or from a signal handler. Idempotent; never blocks. */
    void (*kick)(struct io_loop *loop);

    /* Make wait() able to return for the loop's `watches`. Called by the loop's owner while no
     * thread waits. Idempotent; never blocks. NULL in the simulator. */
    int (*prepare_watch)(struct io_loop *loop);

    /* Return once the kernel stores no more events in the batch of the watch @index. Called by the
     * loop's owner while no thread waits. NULL in the simulator. */
    void (*end_collecting)(struct io_loop *loop, uint32_t index);

    /* Start a job that is not already running. Called by the loop's owner. Never blocks. */
    void (*job_start)(struct io_loop *loop, struct io_job *job);
};

/* State common to all I/O backends. Each backend embeds it as the first member of its own
 * struct. */
struct io {
    const struct io_ops *ops;
    /* State of the random generator that produces seeds for other generators. */
    _Atomic uint64_t seed_state;
    _Atomic uint64_t failed_allocations;
    _Atomic uint64_t file_shortages; /* See io_file_shortages(). */
    /* The io_alloc call that counts this down to 0 fails. See io/testing.h. */
    _Atomic int64_t allocations_until_failure;
    struct io_block_watch *block_watch; /* NULL except in tests; see io/testing.h. */
    uint32_t job_threads; /* The size of each loop's job pool; 0 if loops have none. */
    char description[IO_DESCRIPTION_BYTES_MAX];
    struct usage_state usage;
    struct budget budget;
    struct expiry_clock expiry_clock;
    struct io_guard guards[IO_GUARD_KINDS];
};

/* The part of an open file that all implementations share. */
struct io_file {
    struct io *io;
    enum usage_file kind;
    atomic_int shares; /* References from io_share() that are not closed yet. */
};

/** Initialize the backend-independent fields of @io, with the backend @ops. If @seed is 0, the
 * system supplies a random seed. */
void io_init(struct io *io, const struct io_ops *ops, uint64_t seed);

/** Assert that all memory was freed. A backend's destroy function calls this last. */
void io_deinit(struct io *io);

/** Report @memory, which the C library has allocated for @io, to a test that watches its blocks. */
void io_block_add(struct io *io, struct bytes_mut memory);

/** Free @memory, which was passed to io_block_add(). Accepts NULL. */
void io_block_free(struct io *io, void *memory);
