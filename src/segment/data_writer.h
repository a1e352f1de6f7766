/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Splits the batches of one append into the writes to a .log file. The caller performs them, one at
 * a time, so that it can use its event loop.
 *
 * Small batches are written from the caller's memory to the page cache, where tailing readers find
 * them. Writeback is started and awaited for each completed chunk; otherwise the kernel would flush
 * in large bursts that stall WAL writes.
 *
 * Given a direct I/O descriptor, whole blocks are copied to an aligned buffer and bypass the page
 * cache, which avoids the cost of allocating pages. Partial blocks at either end are still
 * buffered, unless they are padded. The file must not be mapped meanwhile.
 *
 * If the first block is partly filled and unreadable, it is rewritten from memory (SEG-19). After
 * any other failed write, the contents of that range are unknown. A failed writeback returns EIO
 * and is permanent, like a failed fsync. Not thread-safe.
 *
 * Invariants:
 *   SEG-12  A write with direct I/O covers only whole disk blocks, and changes no previously
 *           written data.
 *   SEG-16  Less than SEGMENT_WRITE_BACK_BYTES of written data is left without writeback.
 */
#pragma once

#include "io/full_io.h"

/* What an append or a sync needs from its caller before the next step. */
enum segment_step {
    SEGMENT_STEP_DONE,
    SEGMENT_STEP_IO,    /* Perform the transfer that the step has filled in. */
    SEGMENT_STEP_BLOCK, /* Take the next step on a thread that may block. */
};

/* Whole blocks of the file that already hold the data that would be written there. */
struct write_skip {
    uint32_t first;
    uint32_t end;
};

/* Zero it, and set the fields up to `error`. Everything that they point to must stay valid. */
struct data_writer {
    struct io *io;
    struct io_file *file;    /* Buffered descriptor. */
    struct io_file *direct;  /* Direct I/O descriptor, or NULL. */
    struct bytes_mut buffer; /* For direct I/O: whole, aligned blocks. */
    /* Write partial blocks with direct I/O too, by reading the start of the first block and padding
     * the last one with zeros. Set this if others write to the file with direct I/O meanwhile: a
     * page can be larger than a block, and the kernel reports a dirty page under their write as an
     * I/O error. */
    bool is_padded;
    bool follows_buffered; /* The previous append did not use direct I/O. */
    /* Limits each direct write and writeback, unless it is 0. It is a power of two, at least a
     * block, and the caller may change it between steps. */
    size_t step_bytes;
    const struct bytes *parts; /* The data for [position, end). */
    int64_t position;
    int64_t end;
    const struct write_skip *skips; /* Ascending ranges to leave out. */
    size_t skip_count;
    /* Optional: the used part of the block in which the file's data ends, at `tail_end`. */
    const uint8_t *tail;
    int64_t tail_end;
    int error;                /* Result: 0 or an errno value. */
    bool has_rewritten;       /* Result: that block was unreadable, and `tail` replaced it. */
    size_t part_bytes_done;   /* Bytes of parts[0] that precede `position`. */
    int64_t write_back_bytes; /* Bytes before `position` whose chunks may still need writeback. */
};

/** Check the result in @transfer, whose `error` must be 0 at first, and describe the next
 * operation in it. Returns SEGMENT_STEP_BLOCK only if @may_block is false. */
enum segment_step data_writer_step(struct data_writer *writer,
                                   struct io_transfer *transfer,
                                   bool may_block);
