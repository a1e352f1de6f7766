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

/**
 * Return whether an operation failed with @error because a block is damaged. Never compare an error
 * with EIO instead, because Linux uses five:
 *
 *   ENODATA           a medium error, such as a bad sector
 *   EILSEQ            the device's end-to-end checksum does not match
 *   EBADMSG, EUCLEAN  the metadata of ext4 or XFS has a wrong checksum, or makes no sense
 *   EIO               any other failure of the device, and a wrong checksum of data on Btrfs
 *
 * A buffered read turns them all into EIO. Direct I/O passes them on, and so can a buffered write
 * that must first read the rest of its block.
 */
bool io_error_is_damage(int error);

/** Read into all of @span at @position, blocking. *@ret_count is short only at the file's end.
 * Return 0 or an errno value. */
[[nodiscard]] int io_read_whole(struct io *io,
                                struct io_file *file,
                                struct bytes_mut span,
                                int64_t position,
                                size_t *ret_count);

/** Read like io_read_whole(), but return EIO if the file ends before @span is full. */
[[nodiscard]] int io_read_exact(struct io *io,
                                struct io_file *file,
                                struct bytes_mut span,
                                int64_t position);

/* The result of io_read_around_damage(). */
struct io_salvage {
    size_t count; /* Bytes up to the end of the file, or to the block that stopped the read. */
    uint32_t bad_count; /* Unreadable blocks that were passed. */
    int stop_error;     /* The error of the block that stopped the read, or 0. */
};

/**
 * Read @span at @position block by block, after a larger read has met damage. Pass up to
 * @bad_count_max unreadable blocks, and stop at the next one. All of @span that was not read
 * becomes zeros. Return 0, or an errno value that does not mean damage. Blocks.
 *
 * Neither @span nor @position has to be aligned. Open @file for direct I/O if possible, because the
 * page cache fails all blocks of a folio together, which can be megabytes.
 */
[[nodiscard]] int io_read_around_damage(struct io_file *file,
                                        struct bytes_mut span,
                                        int64_t position,
                                        uint32_t bad_count_max,
                                        struct io_salvage *ret_salvage);

/* A range of a file that a read did not find in the page cache. */
struct io_miss {
    struct io_file *file;
    int64_t position;
    size_t count;
};

/** Read like io_read_whole() if @ret_miss is NULL. Otherwise never wait for the disk: if the data
 * is not in the page cache, describe the read in *@ret_miss and return EAGAIN. */
[[nodiscard]] int io_read_or_miss(struct io *io,
                                  struct io_file *file,
                                  struct bytes_mut span,
                                  int64_t position,
                                  struct io_miss *ret_miss,
                                  size_t *ret_count);

/** Write all of @span at @position, durably if @is_durable. Return 0 or an errno value; after an
 * error the contents of the range are undefined. Blocks. */
[[nodiscard]] int io_write_whole(struct io *io,
                                 struct io_file *file,
                                 struct bytes span,
                                 int64_t position,
                                 bool is_durable);
