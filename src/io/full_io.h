/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Complete reads and writes, built on operations that may be short.
 *
 * After a short transfer the rest is resubmitted from the last block boundary reached, as direct
 * I/O requires, and only the final completion is reported. If a write must be durable, each
 * piece is written durably, so no separate fsync has to follow the last piece.
 *
 *      requested |----------------------------|
 *      piece 1   |-----------x                     short, in the middle of a block
 *      piece 2           |--------------------|    resumes at the start of that block
 *
 * A transfer that repeatedly fails to advance by a block ends with EIO, so that a stuck device is
 * reported. A read stops at the end of the file.
 *
 * Invariants:
 *   IO-10  If a read or write made through full_io.h succeeds, it has transferred all the requested
 *          bytes. The one exception is a read that reaches the end of the file.
 *
 * Threads: as for io_submit(); complete() runs inside io_loop_dispatch().
 */
#pragma once

#include "io/io.h"

/* One whole read or write in flight. The submitter owns it and its memory until complete(). */
struct io_transfer {
    enum io_op_kind kind;  /* A sync or a writeback is a single operation. */
    bool is_durable;       /* As in struct io_op. */
    bool syncs_separately; /* As in struct io_op. */
    bool is_background;    /* As in struct io_op. */
    struct io_file *file;
    uint8_t *data;
    size_t count;
    int64_t position;
    int error;         /* Result: 0 or an errno value. */
    size_t count_done; /* Bytes transferred; below `count` only on error or end of file. */
    void (*complete)(struct io_transfer *transfer);
    void *ctx;
    struct io_loop *loop; /* This and the following fields are private. */
    /* Consecutive short reads or writes that advanced by less than a block. */
    uint32_t tries_stuck;
    struct io_op op;
};

/** Start @transfer on @loop. The caller must first set the fields that describe the read or write,
 * and the `complete` callback. */
void io_transfer_start(struct io_loop *loop, struct io_transfer *transfer);

/** Perform @transfer on the calling thread, and set its results. Does not call `complete`. */
void io_transfer_run(struct io_transfer *transfer);

/** Return whether a read failed with @error because the disk or the file system is damaged. */
bool io_error_is_damage(int error);

/** Read into all of @span at @position, blocking. *@ret_count is short only at the file's end.
 * Return 0 or an errno value. */
MUST_CHECK int io_read_whole(struct io *io,
                             struct io_file *file,
                             struct bytes_mut span,
                             int64_t position,
                             size_t *ret_count);

/** Read like io_read_whole(), but return EIO if the file ends before @span is full. */
MUST_CHECK int io_read_exact(struct io *io,
                             struct io_file *file,
                             struct bytes_mut span,
                             int64_t position);

/* A range of a file that a read did not find in the page cache. */
struct io_miss {
    struct io_file *file;
    int64_t position;
    size_t count;
};

/** Read like io_read_whole() if @ret_miss is NULL. Otherwise never wait for the disk: if the data
 * is not in the page cache, describe the read in *@ret_miss and return EAGAIN. */
MUST_CHECK int io_read_or_miss(struct io *io,
                               struct io_file *file,
                               struct bytes_mut span,
                               int64_t position,
                               struct io_miss *ret_miss,
                               size_t *ret_count);

/** Write all of @span at @position, durably if @is_durable. Return 0 or an errno value; after an
 * error the contents of the range are undefined. Blocks. */
MUST_CHECK int io_write_whole(struct io *io,
                              struct io_file *file,
                              struct bytes span,
                              int64_t position,
                              bool is_durable);
