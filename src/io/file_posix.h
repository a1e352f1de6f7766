/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocking file operations on a real kernel, shared by the posix and io_uring backends.
 *
 * Files get mode 0600 and directories 0700, without changing the process-wide umask. Every
 * descriptor is close-on-exec. Only EINTR is retried.
 *
 * A durable write is one pwritev2 with RWF_DSYNC. Where that is unsupported (old kernels, some file
 * systems, io_options.without_dsync), it is a write followed by fdatasync.
 *
 * A call that would exceed RLIMIT_FSIZE returns EFBIG, like a full disk, instead of raising
 * SIGXFSZ. The limit is read when a file is opened or grown. Reading it for every write would add a
 * tenth to the cost of a buffered write.
 *
 * Threads: any; an open file has no mutable state.
 */
#ifndef IO_FILE_POSIX_H
#define IO_FILE_POSIX_H

#include "io/system.h"

struct file_posix {
    struct io_file base;
    int fd;
    struct io_job close_job;
};

/** Return the descriptor of @file. */
static inline int file_posix_fd(struct io_file *file)
{
    return container_of(file, struct file_posix, base)->fd;
}

/** Return whether the file offset @end exceeds RLIMIT_FSIZE. For a write, pass its start offset +
 * 1, because the kernel shortens a write that starts below the limit instead of failing it. */
bool file_posix_is_above_limit(struct io *io, int64_t end);

/** Refresh the cached RLIMIT_FSIZE. */
void file_posix_limit_refresh(struct io *io);

#define FILE_POSIX_WRITE_BACK_FLAGS \
    (SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER)

/** Return the errno value @error of sync_file_range, or 0 if it means that no data was lost. */
int file_posix_write_back_error(int error);

/* -- Implementations of struct io_ops; see io/ops.h for their contracts. -- */

/** Open the file at @path. The caller must close it with file_posix_close(). */
int file_posix_open(struct io *io, const char *path, uint32_t flags, struct io_file **ret_file);

/** Close @file. */
void file_posix_close(struct io *io, struct io_file *file);

/** Read at @position with one system call. */
int file_posix_read_at(struct io *io,
                       struct io_file *file,
                       struct bytes_mut span,
                       int64_t position,
                       size_t *ret_count);

/** Read from the page cache only, with RWF_NOWAIT. */
int file_posix_read_resident(struct io *io,
                             struct io_file *file,
                             struct bytes_mut span,
                             int64_t position,
                             size_t *ret_count);

/** Write at @position with one system call, durably if requested (IO-2). */
int file_posix_write_at(struct io *io,
                        struct io_file *file,
                        struct bytes span,
                        int64_t position,
                        bool is_durable,
                        size_t *ret_count);

/** Sync @file with fdatasync (IO-4). */
int file_posix_sync(struct io *io, struct io_file *file);

/** Write back a range with sync_file_range, where supported (IO-4). */
int file_posix_write_back(struct io *io, struct io_file *file, int64_t position, int64_t bytes);

/** Reserve space with fallocate. */
int file_posix_allocate(struct io *io, struct io_file *file, int64_t bytes);

/** Set the length of @file. */
int file_posix_truncate(struct io *io, struct io_file *file, int64_t bytes);

/** Return the length of @file. */
int file_posix_bytes(struct io *io, struct io_file *file, int64_t *ret_bytes);

/** Map @file. The caller must unmap it with file_posix_unmap(). */
int file_posix_map(struct io *io, struct io_file *file, size_t count, const uint8_t **ret_data);

/** Undo file_posix_map(). */
void file_posix_unmap(struct io *io, const uint8_t *data, size_t count);

/** Check with mincore whether @span is in memory. */
bool file_posix_map_is_resident(struct io *io, struct bytes span);

/** Rename @from to @to. */
int file_posix_rename(struct io *io, const char *from, const char *to);

/** Remove a file or an empty directory. */
int file_posix_remove(struct io *io, const char *path);

/** Create a directory with mode 0700. */
int file_posix_make_dir(struct io *io, const char *path);

/** Sync the directory @path with fsync (IO-4). */
int file_posix_sync_dir(struct io *io, const char *path);

/** List a directory. The caller must free the result with io_entries_free(). */
int file_posix_list(struct io *io, const char *path, struct io_entries *ret_entries);

/** Return the type, length and mode of @path. */
int file_posix_stat(struct io *io, const char *path, struct io_stat *ret_stat);

/** Return the free bytes of the file system at @path. */
int file_posix_space(struct io *io, const char *path, uint64_t *ret_bytes);

/** Lock the file at @path with flock. Release it with file_posix_close(). */
int file_posix_lock(struct io *io,
                    const char *path,
                    int64_t *ret_holder,
                    struct io_file **ret_file);

/* Initializers for the file operations in struct io_ops, shared by the POSIX and io_uring
 * backends. */
#define FILE_POSIX_SLOTS                                                                           \
    .open = file_posix_open, .close = file_posix_close, .read_at = file_posix_read_at,             \
    .read_resident = file_posix_read_resident, .write_at = file_posix_write_at,                    \
    .sync = file_posix_sync, .write_back = file_posix_write_back, .allocate = file_posix_allocate, \
    .truncate = file_posix_truncate, .bytes = file_posix_bytes, .map = file_posix_map,             \
    .unmap = file_posix_unmap, .map_is_resident = file_posix_map_is_resident,                      \
    .rename = file_posix_rename, .remove = file_posix_remove, .create_dir = file_posix_make_dir,   \
    .sync_dir = file_posix_sync_dir, .list = file_posix_list, .stat = file_posix_stat,             \
    .space = file_posix_space, .lock = file_posix_lock

#endif /* IO_FILE_POSIX_H */
