/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The I/O interface: the storage engine's only access to files, clocks, threads, memory and
 * randomness.
 *
 * It has three backends (struct io_ops in io/ops.h): `posix` (threads with pwritev2), `uring`
 * (io_uring) and `sim` (test/sim: a deterministic virtual disk and clock). There are two kinds of
 * calls:
 *
 *   - Asynchronous calls on an event loop: io_submit(), timers, mailboxes and jobs. Completions
 *     are delivered by io_loop_dispatch(). The hot path uses only these.
 *   - Blocking calls such as io_open(), for startup, shutdown and jobs. A job is background work
 *     that runs on a pool thread, or as a single event in the simulator.
 *
 *      owner thread                        pool                      kernel
 *      io_submit(op)  ------------------------------------------------>  write
 *      io_job_start(job) -------------->  job->run()  -- io_write_at -->
 *      io_loop_wait(deadline)   <---- completions, timers, wake-ups ---
 *      io_loop_dispatch()  -> op->complete(op), timer->fire(timer), job->done(job)
 *
 * Errors are errno values (0 is success). A read or write may be short; io/full_io.h resumes it.
 *
 * Invariants:
 *   IO-1  Every submitted operation completes exactly once, and only inside io_loop_dispatch().
 *   IO-2  A durable write reports success only after its bytes are on stable storage.
 *   IO-3  Operations may complete in any order.
 *   IO-4  If a sync or a durable write fails, the I/O layer reports the failure once and never
 *         retries the operation.
 *   IO-9  All memory from io_alloc() is freed before the I/O backend that allocated it is
 *         destroyed.
 *   IO-11  A lack of file descriptors never counts as a disk failure. The caller releases its files
 *          and retries later, as after a failed allocation, or waits in io_sync_dir_waiting().
 *
 * Threads: io_submit(), timers, jobs and io_loop_dispatch() belong to the loop's owner, which is
 * one thread at a time; a caller's lock may pass ownership on. One thread at a time may call
 * io_loop_wait() without that lock. Any thread may call io_loop_wake(), io_mailbox_post() and the
 * blocking calls.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

struct io;
struct io_file;
struct io_loop;

#define IO_TIME_NEVER UINT64_MAX

/* The usual huge page size. Pass it as the alignment to get huge pages from io_alloc_raw(). */
#define IO_LARGE_PAGE_BYTES ((size_t)2 << 20)

/* Buffer size for io_describe(), including the terminating NUL. */
#define IO_DESCRIPTION_BYTES_MAX 96

/* -- The environment -- */

enum io_backend {
    IO_BACKEND_AUTO,  /* uring where the host allows it, else posix. */
    IO_BACKEND_POSIX, /* Worker threads with preadv2 and pwritev2. */
    IO_BACKEND_URING, /* One io_uring per loop. */
};

struct io_options {
    enum io_backend backend;
    uint32_t job_threads; /* Threads for the jobs of each loop; 0 means 1. */
    bool without_jobs;    /* Start no job threads; the caller will not use jobs. */
    uint64_t seed;        /* Seed of io_random_seed(); 0 draws one from the system. */
    bool without_direct;  /* For tests: reject O_DIRECT, as some file systems do. */
    bool without_dsync;   /* For tests: reject RWF_DSYNC, forcing write + fdatasync. */
    /* For tests: the block size that io_stat() reports; 0 queries the device. */
    uint32_t block_bytes;
};

/**
 * Create an I/O environment on the real kernel. The caller must free it with io_destroy().
 *
 * Fails with PYR_ERR_UNSUPPORTED if @options requires io_uring and the host does not allow it.
 */
enum pyr_err io_create(const struct io_options *options,
                       struct io **ret_io,
                       struct pyr_error *reterr);

/** Destroy @io, which may be NULL. All its loops and files must already be closed. */
void io_destroy(struct io *io);

/** Return the backend in use and, if it is a fall-back, why: "uring", "posix (io_uring: not
 * permitted)", "sim". */
const char *io_describe(const struct io *io);

/* -- Memory, time, randomness -- */

/** Allocate memory and charge it to the subsystem of the source @file. Use the macros below. */
void *io_alloc_for(struct io *io, size_t count, size_t alignment, bool is_zeroed, const char *file);

/** Allocate @count zeroed bytes at @alignment (a power of two), or return NULL, as happens
 * at the limit of io/budget.h. Free them with io_free(). Thread-safe. */
#define io_alloc(io, count, alignment) io_alloc_for(io, count, alignment, true, __FILE__)

/** Allocate like io_alloc(), but without zeroing. An alignment of IO_LARGE_PAGE_BYTES requests huge
 * pages, which are cheaper to fault in and to transfer to the device. Thread-safe. */
#define io_alloc_raw(io, count, alignment) io_alloc_for(io, count, alignment, false, __FILE__)

/** Free memory from io_alloc() or io_alloc_raw(); NULL is ignored. Thread-safe. */
void io_free(struct io *io, void *memory);

/** Return nanoseconds of the monotonic clock. Any thread. */
uint64_t io_now_mono_ns(struct io *io);

/** Return the total time that the machine has been suspended, which the monotonic clock does not
 * count. The result may be slightly too high if the caller is preempted. Thread-safe. */
uint64_t io_suspended_ns(struct io *io);

/** Return the wall clock in milliseconds since 1970. Use it only for times stored in a log. */
int64_t io_now_wall_ms(struct io *io);

/** Return the id of the user that the process runs as, for error messages. */
uint32_t io_user_id(void);

/** Return a fresh 64-bit seed for one subsystem's generator (base/prng). */
uint64_t io_random_seed(struct io *io);

/* -- Files, blocking --
 *
 * Each returns 0 or an errno value. Any thread may call them, except for a serving shard's thread
 * (io/turn.h). In a data directory that is lost, those that take a path may fail with ESTALE
 * (io/dir_guard.h).
 */

enum io_open_flag {
    IO_OPEN_READ = 1 << 0,
    IO_OPEN_WRITE = 1 << 1,
    IO_OPEN_CREATE = 1 << 2,    /* Create the file if it is missing, with mode 0600. */
    IO_OPEN_EXCLUSIVE = 1 << 3, /* With CREATE: fail with EEXIST if it is there. */
    /* O_DIRECT; EINVAL if unsupported. Buffers, positions and counts must be multiples of
     * BLOCK_BYTES. */
    IO_OPEN_DIRECT = 1 << 4,
};

enum io_kind {
    IO_KIND_FILE,
    IO_KIND_DIR,
    IO_KIND_OTHER,
};

struct io_stat {
    enum io_kind kind;
    int64_t bytes;
    uint32_t mode;        /* Permission bits. */
    uint32_t block_bytes; /* Physical block size of the device; BLOCK_BYTES if unknown. */
    bool is_own;          /* Owned by the effective user. */
};

struct io_entry {
    const char *name; /* Valid until io_entries_free. */
    enum io_kind kind;
};

/* A directory's entries, sorted by name, without ".", ".." and "lost+found". The root of a new ext4
 * volume therefore counts as empty, and no caller tries to read or move what belongs to fsck. */
struct io_entries {
    struct io_entry *rows; /* Released by io_entries_free. */
    size_t count;
};

/** Open the file at @path with io_open_flag bits. The caller must close it with io_close(). */
[[nodiscard]] int io_open(struct io *io,
                          const char *path,
                          uint32_t flags,
                          struct io_file **ret_file);

/** Close @file, which may be NULL. No operation on it may be in flight. A serving shard may call
 * this: a deleted file, whose blocks are freed now, is then closed on the removal thread. */
void io_close(struct io *io, struct io_file *file);

/** Return @file, which from now on takes one more io_close() to close. Never blocks. */
struct io_file *io_share(struct io_file *file);

/** Read from @file at @position into @span. *@ret_count may be less than requested, even before the
 * end of the file. */
[[nodiscard]] int io_read_at(struct io *io,
                             struct io_file *file,
                             struct bytes_mut span,
                             int64_t position,
                             size_t *ret_count);

/** Read @span at @position from the page cache, without waiting for the disk. The read is short
 * only at the end of the file. Return EAGAIN if the data is not known to be fully cached. */
[[nodiscard]] int io_read_resident(struct io *io,
                                   struct io_file *file,
                                   struct bytes_mut span,
                                   int64_t position,
                                   size_t *ret_count);

/** Write @span at @position, durably if @is_durable (IO-2). *@ret_count may be short. */
[[nodiscard]] int io_write_at(struct io *io,
                              struct io_file *file,
                              struct bytes span,
                              int64_t position,
                              bool is_durable,
                              size_t *ret_count);

/** Put all of @file's written bytes, and its length, on stable storage. Never retried (IO-4). */
[[nodiscard]] int io_sync(struct io *io, struct io_file *file);

/** Write back the dirty pages in a range of @file and wait for the device. This does not make them
 * durable. Treat an error like a failed sync: a later sync may not report it again (IO-4). */
[[nodiscard]] int io_write_back(struct io *io,
                                struct io_file *file,
                                int64_t position,
                                int64_t bytes);

/** Preallocate @file up to @bytes, extending it if needed, so that writes below that cannot fail
 * with ENOSPC. Return EOPNOTSUPP if the file system does not support it. */
[[nodiscard]] int io_allocate(struct io *io, struct io_file *file, int64_t bytes);

/** Set @file's length. */
[[nodiscard]] int io_truncate(struct io *io, struct io_file *file, int64_t bytes);

/** Return @file's length. */
[[nodiscard]] int io_bytes(struct io *io, struct io_file *file, int64_t *ret_bytes);

/** Map the first @count bytes of @file for reading. The caller must unmap them with io_unmap(). */
[[nodiscard]] int io_map(struct io *io,
                         struct io_file *file,
                         size_t count,
                         const uint8_t **ret_data);

/** Undo io_map. Call this before closing the file, so that it never has to free disk blocks. */
void io_unmap(struct io *io, const uint8_t *data, size_t count);

/** Return whether all of @span of a mapping is in memory, so that touching it does not wait for the
 * disk. */
bool io_map_is_resident(struct io *io, struct bytes span);

/** Rename @from to @to, replacing it. The rename is durable only after io_sync_dir(). */
[[nodiscard]] int io_rename(struct io *io, const char *from, const char *to);

/** Remove the file or empty directory at @path. */
[[nodiscard]] int io_remove(struct io *io, const char *path);

/** Create the directory @path with mode 0700, regardless of the umask. */
[[nodiscard]] int io_create_dir(struct io *io, const char *path);

/** Sync the directory @path, making its entries durable. */
[[nodiscard]] int io_sync_dir(struct io *io, const char *path);

/** Like io_sync_dir(), but wait for as long as no file descriptor is free. This is for a change
 * that the caller can neither undo nor repeat (IO-11). */
[[nodiscard]] int io_sync_dir_waiting(struct io *io, const char *path);

/** Return whether the errno value @error means that no file descriptor was free. */
bool io_lacks_files(int error);

/** Return how many calls have found no free file descriptor. A cache of open files should shrink
 * when this number rises. Thread-safe. */
uint64_t io_file_shortages(struct io *io);

/** List the directory @path. The caller must free the result with io_entries_free(). */
[[nodiscard]] int io_list(struct io *io, const char *path, struct io_entries *ret_entries);

/** Free the result of io_list(). */
void io_entries_free(struct io *io, struct io_entries *entries);

/** Return the type, length and mode of @path. */
[[nodiscard]] int io_stat(struct io *io, const char *path, struct io_stat *ret_stat);

struct io_space {
    uint64_t total_bytes; /* 0 if unknown. */
    uint64_t free_bytes;
    uint64_t free_inodes;
    uint64_t total_inodes; /* 0 if the file system has no limit. */
    bool frees_late;       /* Deleted files can take half a minute to count as free, as on Btrfs. */
};

/** Return the free space of the file system at @path. */
[[nodiscard]] int io_space(struct io *io, const char *path, struct io_space *ret_space);

/** Lock the file at @path until the returned handle is closed with io_close(). Return EWOULDBLOCK
 * if another handle holds the lock, with the holder's process ID in *@ret_holder (0 if unknown). */
[[nodiscard]] int io_lock(struct io *io,
                          const char *path,
                          int64_t *ret_holder,
                          struct io_file **ret_file);

/* -- Loops -- */

/* Background work: run() on a pool thread (it may block), then done() on the loop. */
struct io_job {
    void (*run)(struct io_job *job);
    void (*done)(struct io_job *job);
    void *ctx;
    bool is_bulk;   /* Bulk jobs together get at most half of the pool's threads. */
    bool is_urgent; /* A request waits for this job, so it goes before others; see io/job_pool.h. */
    bool is_removal; /* The job deletes large files; see io_loop_options.has_removal_thread. */
    struct io_loop *loop;
    struct io_job *next; /* This field and the next are private to the job pool. */
    uint64_t queued_ns;
};

enum io_op_kind {
    IO_OP_READ,
    IO_OP_WRITE,
    IO_OP_SYNC,
    IO_OP_WRITE_BACK, /* Like io_write_back(), for `count` bytes at `position`. */
};

/* One operation in flight. The submitter owns the memory, and the buffer stays pinned, until
 * complete() is called. */
struct io_op {
    enum io_op_kind kind;
    bool is_durable; /* For IO_OP_WRITE: complete only once the data is on stable storage (IO-2). */
    /* Make the write durable with a separate fdatasync. Some devices do that faster. With io_uring,
     * the sync of RWF_DSYNC also runs on the core that took the disk's interrupt, where a busy
     * thread can delay it. */
    bool syncs_separately;
    /* Never execute the operation on the loop's thread, or on a thread that the loop's other
     * operations need. The loop must have job threads. */
    bool is_background;
    struct io_file *file; /* Stays open until completion. */
    /* The buffer. Aligned to BLOCK_BYTES if the file is open for direct I/O. A write does not
     * modify it. */
    uint8_t *data;
    size_t count;      /* Bytes wanted. */
    int64_t position;  /* Byte position in the file. */
    int error;         /* Result: 0 or an errno value. */
    size_t count_done; /* Result: bytes moved; may be short with error 0. */
    void (*complete)(struct io_op *op);
    void *ctx;          /* Caller-defined context. */
    struct io_op *next; /* This and the following fields are private to the loop. */
    uint64_t submitted_ns;
    struct io_job job;
};

/* A one-shot timer. Zero it and set fire and ctx before first use. Do not move it while started. */
struct io_timer {
    uint64_t deadline_ns; /* Valid while is_started. */
    void (*fire)(struct io_timer *timer);
    void *ctx;
    bool is_started;
    /* Timers with equal deadlines fire in the order in which they were started. This and the
     * following fields are private. */
    uint64_t order;
    struct io_timer *child; /* Pairing heap: first child, next sibling, parent or left sibling. */
    struct io_timer *sibling;
    struct io_timer *back;
};

#define IO_WATCHES_MAX 2

struct io_loop_options {
    uint32_t ops_max; /* Maximum operations in flight; the loop queues any more. */
    /* POSIX backend only: let the thread that waits in io_loop_wait() run a queued I/O operation
     * itself, which saves two context switches. */
    bool helps_while_waiting;
    /* Run removal jobs on a thread of their own. Freeing a file's blocks can take seconds, for
     * example on ext4 with `discard`, and must not hold up other jobs. */
    bool has_removal_thread;
};

/** Create an event loop. The caller must free it with io_loop_destroy(). */
[[nodiscard]] int io_loop_create(struct io *io,
                                 const struct io_loop_options *options,
                                 struct io_loop **ret_loop);

/** Destroy @loop, which may be NULL. Nothing may be in flight on it. */
void io_loop_destroy(struct io_loop *loop);

/** Return the I/O environment that @loop was created in. */
struct io *io_loop_io(struct io_loop *loop);

/** Queue @op, which the loop keeps until complete() is called. It may start now or at the next
 * io_loop_flush or io_loop_wait; while another thread is inside io_loop_wait it starts now. */
void io_submit(struct io_loop *loop, struct io_op *op);

/** Hand all queued operations to the kernel now, without waiting. */
void io_loop_flush(struct io_loop *loop);

/** Start queued operations, then wait for an event, a wake-up, the earliest timer or the monotonic
 * time @deadline_ns. May return early. If the option helps_while_waiting is set, this thread runs
 * queued operations itself, so it may also return late by the duration of one. */
void io_loop_wait(struct io_loop *loop, uint64_t deadline_ns);

/** Run the callbacks of completions, due timers, mailbox items and finished jobs. Return how many
 * ran. */
size_t io_loop_dispatch(struct io_loop *loop);

/** Make the current or the next io_loop_wait return. Any thread; async-signal-safe. */
void io_loop_wake(struct io_loop *loop);

/** Make io_loop_wait() also return while @fd is readable; -1 stops watching. A loop watches one
 * descriptor for each @index below IO_WATCHES_MAX, always the same one. Keep @fd open while it is
 * watched, and do not call this during a wait. Return ENOTSUP in the simulator. */
[[nodiscard]] int io_loop_watch(struct io_loop *loop, uint32_t index, int fd);

/** Return false if the last io_loop_wait() found that the descriptor of @index was not readable.
 * This saves the system call that would ask. */
bool io_loop_may_read(const struct io_loop *loop, uint32_t index);

/** Return when the earliest started timer is due, or IO_TIME_NEVER. Any thread. */
uint64_t io_loop_timer_ns(const struct io_loop *loop);

/** Return the number of operations and jobs that have not completed. */
size_t io_loop_pending(const struct io_loop *loop);

/** Start @timer, or move it, to fire at @deadline_ns of the monotonic clock. */
void io_timer_start(struct io_loop *loop, struct io_timer *timer, uint64_t deadline_ns);

/** Stop @timer; it does not fire. Stopping an idle one does nothing. */
void io_timer_stop(struct io_loop *loop, struct io_timer *timer);

/** Start @job on the pool. */
void io_job_start(struct io_loop *loop, struct io_job *job);
