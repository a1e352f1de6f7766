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
#pragma once

#include "io/system.h"

struct file_posix {
    struct io_file base;
    int fd;
    void *lock_page; /* For a locked file: the mapping that holds the lock, or NULL. */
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

#define FILE_POSIX_WRITE_BACK_FLAGS \
    (SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER)

/** Return the errno value @error of sync_file_range, or 0 if it means that no data was lost. */
int file_posix_write_back_error(int error);

/** Fill in the operations of @ops on open files. */
void file_posix_set_ops(struct io_ops *ops);

/** Fill in the operations of @ops on directories and paths. */
void dir_posix_set_ops(struct io_ops *ops);
