/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/log/reader.h"

#include "base/assert.h"
#include "segment/direct_reader.h"

/* Max bytes read from the page cache on the shard's own thread. Copying and checksumming this much
 * takes about 20 microseconds. */
enum { INLINE_BYTES_MAX = 128 * 1024 };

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

/* Make the buffer hold at least @bytes. For direct I/O, scratch space is allocated after it. */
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
    size_t total = reader->bypasses_page_cache ? 2 * count + DIRECT_READER_SLACK_BYTES : count;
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
        enum pyr_err err = buffer_reserve(reader, view->io, bytes, reterr);
        if (err != PYR_OK) {
            return err;
        }
        want.buffer = reader->buffer;
        if (reader->bypasses_page_cache) {
            struct bytes_mut staging = {want.buffer.data + want.buffer.count,
                                        want.buffer.count + DIRECT_READER_SLACK_BYTES};
            err = segment_view_read_uncached(view, &want, staging, &reader->run, reterr);
        } else {
            err = segment_view_read(view, &want, &reader->run, reterr);
        }
        bytes = reader->run.bytes_needed;
        if (err != PYR_ERR_TOO_LARGE || bytes <= reader->buffer.count) {
            return err;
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

static void read_job_run(struct io_job *job)
{
    struct log_read *read = job->ctx;
    read->err = log_reader_read(&read->reader, &read->view, read->want, &read->error);
}

static void read_job_done(struct io_job *job)
{
    struct log_read *read = job->ctx;
    read->done(read);
}

void log_read_start(struct log_read *read, struct io_loop *loop)
{
    ASSERT(read->done);

    read->job =
        (struct io_job){.run = read_job_run, .done = read_job_done, .ctx = read, .is_urgent = true};
    io_job_start(loop, &read->job);
}

bool log_read_try_inline(struct log_read *read)
{
    struct segment_view *view = &read->view;
    if (!view->handle || (view->handle->log_map && !view->guard)) {
        return false; /* Opening the file or faulting in a mapped page could block. */
    }
    view->is_cache_only = true;
    read->err = read_bounded(&read->reader, view, read->want, INLINE_BYTES_MAX, &read->error);
    view->is_cache_only = false;
    if (read->err != PYR_OK) {
        log_reader_deinit(&read->reader);
    }
    return read->err == PYR_OK;
}
