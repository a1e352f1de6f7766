/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads record batches from a log's segments. Every read of log data that misses the cache goes
 * through here: fetches, follower catch-up, repair, compaction, state rebuilds and the embedded
 * reader.
 *
 * A struct log_reader owns the read buffer and grows it when a batch does not fit. Its calls block.
 *
 * A struct log_read is one asynchronous read. It takes its data from the page cache: on the shard's
 * thread if it is small, and otherwise in a job, which also verifies the checksums. When a range of
 * the index or the data is missing, the shard's event loop (io_uring) loads that range and the read
 * starts again, so no thread waits for the disk.
 *
 * The caller must hold a reference to the segment (struct segment_view) until the read has ended.
 *
 * Threads: one at a time per reader.
 */
#pragma once

#include "io/full_io.h"
#include "io/loop.h"
#include "segment/read.h"

/* Reads batches from segments. The caller sets the fields above `run`, and zeroes the others. */
struct log_reader {
    size_t buffer_bytes_min;  /* Initial buffer size. The first read allocates the buffer. */
    bool bypasses_page_cache; /* Data that is not in the page cache is read with direct I/O. */
    bool is_for_client;       /* If memory is short, fail instead of enlarging the buffer. */
    bool has_fixed_buffer;    /* Fail with PYR_ERR_TOO_LARGE instead of enlarging the buffer. */
    struct segment_run run;   /* The last read's batches. Valid until the next read or release. */
    struct bytes_mut buffer;
    struct io *io;
};

/** Read the batches that @want describes into reader->run, from the segment that @view refers to.
 * The reader uses its own buffer, not want.buffer, and grows it to fit a large batch. Blocks.
 * Returns PYR_ERR_NO_MEMORY, PYR_ERR_BUSY if a client must wait for memory, or the other errors of
 * segment_view_read(). */
enum pyr_err log_reader_read(struct log_reader *reader,
                             struct segment_view *view,
                             struct segment_read want,
                             struct pyr_error *reterr);

/** Return how much memory @reader allocates for a buffer of @bytes. */
size_t log_reader_memory_bytes(const struct log_reader *reader, size_t bytes);

/** Release the batches of the last read, which may pin a mapped segment. Keeps the buffer. */
void log_reader_release(struct log_reader *reader);

/** Release the last read and free the buffer. @reader can be used again afterward. */
void log_reader_deinit(struct log_reader *reader);

/* An asynchronous read. It must stay in place until done() is called. */
struct log_read {
    struct log_reader reader; /* Holds the result. The caller deinitializes it. */
    struct segment_view view;
    struct segment_read want;
    void (*done)(struct log_read *read);
    void *ctx;

    enum pyr_err err;
    struct pyr_error error;

    /* Private, and zero at first. */
    struct io_loop *loop;
    struct io_job job;
    struct io_miss miss; /* What the last attempt did not find in the page cache. */
    struct io_op load;
    uint32_t load_count;
    bool may_block; /* The next attempt waits for the disk, on a job thread. */
};

/** Run @read, then call read->done() on @loop. */
void log_read_start(struct log_read *read, struct io_loop *loop);

/** Complete @read on the calling thread if it is small and its data is in the page cache, which is
 * faster than a round trip to the job pool. Does not call done(). If this returns false, call
 * log_read_start. */
bool log_read_try_inline(struct log_read *read);
