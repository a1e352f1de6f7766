/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces a small file durably without blocking a serving shard. The caller repeats the same call
 * until it no longer returns PYR_ERR_BUSY.
 *
 * Threads: the loop's thread.
 */
#pragma once

#include "base/limits.h"
#include "io/turn.h"

struct file_write_options {
    struct io_loop *loop;
    const char *dir;
    const char *name;
    bool creates_dir;
    bool is_mirrored;                   /* Keep the file twice; see io/mirror.h. */
    void (*done)(struct io_task *task); /* Optional. task->job.ctx is `ctx`. */
    void *ctx;
};

struct file_write {
    struct io_task task;
    struct io *io;
    char dir[PATH_BYTES_MAX];
    char name[64];
    bool creates_dir;
    bool is_mirrored;
    bool is_new;       /* Result, if creates_dir is set: the file did not exist before. */
    uint64_t retry_ns; /* Result: a failed write is not repeated before this time. */
    size_t count;
    uint8_t data[];
};

/** Write a copy of @data like segment_file_replace(), or return the result if that write has
 * finished. *@slot holds the write between calls, and is NULL at first. */
enum pyr_err file_write_poll(struct file_write **slot,
                             const struct file_write_options *options,
                             struct bytes data,
                             struct pyr_error *reterr);

/** Return whether @write, which may be NULL, is in progress. */
static inline bool file_write_is_running(const struct file_write *write)
{
    return write && write->task.is_running;
}

/** Free the write in *@slot, if any. Waits for it if it is in progress. */
void file_write_free(struct file_write **slot);
