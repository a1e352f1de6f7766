/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/log/reader.h"

#include "base/assert.h"
#include "io/budget.h"
#include "segment/direct_reader.h"
#include "segment/drop_behind.h"

/* Max bytes read from the page cache on the shard's own thread. Copying and checksumming this much
 * takes about 20 microseconds. */
enum { INLINE_BYTES_MAX = 128 * 1024 };

/* Max ranges that one read loads into the page cache before it blocks a job thread instead. */
enum { LOADS_MAX = 8 };

void log_reader_release(struct log_reader *reader)
{
    segment_handle_release(reader->run.handle);
    reader->run = (struct segment_run){0};
}

void log_reader_deinit(struct log_reader *reader)
{
    log_reader_release(reader);
    if (reader->buffer.data) {
        io_free(reader->io, reader->buffer.data);
    }
    reader->buffer = (struct bytes_mut){0};
}

size_t log_reader_memory_bytes(const struct log_reader *reader, size_t bytes)
{
    size_t count = (size_t)align_up(bytes, BLOCK_BYTES);

    /* For direct I/O, scratch space is allocated after the buffer. */
    return reader->bypasses_page_cache ? 2 * count + DIRECT_READER_SLACK_BYTES : count;
}

/* Make the buffer hold at least @bytes. */
static enum pyr_err buffer_reserve(struct log_reader *reader,
                                   struct io *io,
                                   size_t bytes,
                                   struct pyr_error *reterr)
{
    if (reader->buffer.count >= bytes) {
        return PYR_OK;
    }
    log_reader_deinit(reader);
    size_t count = (size_t)align_up(bytes, BLOCK_BYTES);
    size_t total = log_reader_memory_bytes(reader, bytes);
    uint8_t *data = io_alloc_raw(io, total, BLOCK_BYTES);
    if (!data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "cannot allocate a read buffer of %zu bytes",
                       total);
    }
    reader->io = io;
    reader->buffer = (struct bytes_mut){data, count};
    return PYR_OK;
}

/* As log_reader_read, but PYR_ERR_TOO_LARGE if the buffer must exceed @buffer_bytes_max. */
static enum pyr_err read_bounded(struct log_reader *reader,
                                 struct segment_view *view,
                                 struct segment_read want,
                                 size_t buffer_bytes_max,
                                 struct pyr_error *reterr)
{
    log_reader_release(reader);
    for (size_t bytes = reader->buffer_bytes_min; bytes <= buffer_bytes_max;) {
        TRY(buffer_reserve(reader, view->io, bytes, reterr));
        want.buffer = reader->buffer;
        enum pyr_err err = PYR_OK;
        if (reader->bypasses_page_cache) {
            struct bytes_mut staging = {want.buffer.data + want.buffer.count,
                                        want.buffer.count + DIRECT_READER_SLACK_BYTES};
            err = segment_view_read_uncached(view, &want, staging, &reader->run, reterr);
        } else {
            err = segment_view_read(view, &want, &reader->run, reterr);
        }
        bytes = reader->run.bytes_needed;
        if (err != PYR_ERR_TOO_LARGE || reader->has_fixed_buffer) {
            return err;
        }
        ASSERT(bytes > reader->buffer.count);
        /* The memory budget approved only the initial buffer. If concurrent fetches all enlarged
         * theirs without asking again, they could exhaust the node's memory. */
        if (reader->is_for_client &&
            budget_available(view->io, ACCOUNT_NODE, MEMORY_REQUESTS) == 0) {
            return err_set(reterr, PYR_ERR_BUSY, "no memory is free for a read of %zu bytes; retry",
                           bytes);
        }
    }
    return PYR_ERR_TOO_LARGE;
}

enum pyr_err log_reader_read(struct log_reader *reader,
                             struct segment_view *view,
                             struct segment_read want,
                             struct pyr_error *reterr)
{
    return read_bounded(reader, view, want, SIZE_MAX, reterr);
}

/* Return whether @read can be tried without blocking, so that it reports a page cache miss instead
 * of waiting for the disk. That is impossible if the read has to open the file, uses direct I/O, or
 * goes through a memory mapping that has no SIGBUS protection. */
static bool can_miss(const struct log_read *read)
{
    const struct segment_view *view = &read->view;
    return !read->may_block && !read->reader.bypasses_page_cache && view->handle &&
           (!view->handle->log_map || view->guard);
}

/* Make one attempt at @read, from its beginning. @is_inline says that this runs on the shard's
 * thread, where only small reads are allowed. */
static void attempt(struct log_read *read, bool is_inline)
{
    size_t buffer_bytes_max = is_inline ? INLINE_BYTES_MAX : SIZE_MAX;
    struct segment_read want = read->want;
    if (is_inline) {
        want.drops_behind = false;
    }
    read->miss = (struct io_miss){0};
    read->view.miss = can_miss(read) ? &read->miss : nullptr;
    read->err = read_bounded(&read->reader, &read->view, want, buffer_bytes_max, &read->error);
    read->view.miss = nullptr;
}

static bool attempt_inline(struct log_read *read)
{
    if (!can_miss(read) || read->reader.buffer.count > INLINE_BYTES_MAX) {
        return false;
    }
    attempt(read, true);
    /* If this read must also evict the pages behind it from the page cache, report a failure, so
     * that a background job repeats it. Evicting pages blocks, but is rarely due. */
    return read->err == PYR_OK &&
           !(read->want.drops_behind && drop_behind_is_due(&read->view, &read->reader.run));
}

static void read_job_run(struct io_job *job)
{
    struct log_read *read = job->ctx;

    attempt(read, false);
    bool is_damaged = read->err == PYR_ERR_CORRUPT || read->err == PYR_ERR_IO;
    if (is_damaged && read->view.passes_gaps && can_miss(read)) {
        read->may_block = true; /* Only a blocking read can skip damaged batches. */
        attempt(read, false);
    }
}

static void read_job_done(struct io_job *job)
{
    struct log_read *read = job->ctx;
    if (read->err != PYR_OK && read->miss.file) {
        log_read_start(read, read->loop);
    } else {
        read->done(read);
    }
}

static void load_done(struct io_op *op)
{
    struct log_read *read = op->ctx;

    if (op->error == 0) {
        read->load_count++;
    }
    /* If loading data into the page cache has failed, or has been needed too often, fall back to a
     * blocking read. That read either succeeds or reports the disk error in full. */
    if (op->error != 0 || read->load_count == LOADS_MAX) {
        read->may_block = true;
    }
    read->miss = (struct io_miss){0};
    if (attempt_inline(read)) {
        read->done(read);
    } else {
        log_read_start(read, read->loop);
    }
}

void log_read_start(struct log_read *read, struct io_loop *loop)
{
    ASSERT(read->done);

    const struct io_miss *miss = &read->miss;
    read->loop = loop;
    /* If the range that was just loaded is reported as missing again, the file system does not
     * support reads that fail instead of blocking. */
    bool is_same_miss =
        miss->file && miss->file == read->load.file && miss->position == read->load.position;
    if (is_same_miss) {
        read->may_block = true;
    }
    if (miss->file && !read->may_block &&
        buffer_reserve(&read->reader, read->view.io, miss->count, nullptr) == PYR_OK) {
        read->load = (struct io_op){.kind = IO_OP_READ,
                                    .file = miss->file,
                                    .data = read->reader.buffer.data,
                                    .count = miss->count,
                                    .position = miss->position,
                                    .complete = load_done,
                                    .ctx = read};
        io_submit(loop, &read->load);
        return;
    }
    if (miss->file) {
        read->may_block = true;
    }
    read->job =
        (struct io_job){.run = read_job_run, .done = read_job_done, .ctx = read, .is_urgent = true};
    io_job_start(loop, &read->job);
}

bool log_read_try_inline(struct log_read *read)
{
    bool is_done = attempt_inline(read);
    if (!is_done) {
        /* Free the buffer, because the caller may now queue the read for a while. */
        log_reader_deinit(&read->reader);
    }
    return is_done;
}
