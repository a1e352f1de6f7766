/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/direct_reader.h"

#include <errno.h>

#include "base/assert.h"
#include "io/full_io.h"
#include "io/page_cache.h"

enum pyr_err direct_reader_open(struct direct_reader *reader,
                                struct segment_view *view,
                                struct pyr_error *reterr)
{
    ASSERT(!reader->file);
    ASSERT(!view->use_mmap);
    ASSERT(reader->buffer.count % BLOCK_BYTES == 0);

    char path[PATH_BYTES_MAX];
    segment_log_path(path, view->dir, view->info.identity.offset_base);
    int errnum = io_open(view->io, path, IO_OPEN_READ | IO_OPEN_DIRECT, &reader->file);
    if (errnum == EINVAL) {
        errnum = io_open(view->io, path, IO_OPEN_READ, &reader->file);
    }
    TRY(err_check_errno(reterr, errnum, "open '%s'", path));
    if (reader->serial != view->serial) {
        reader->serial = view->serial;
        reader->count = 0;
    }
    reader->position_end = view->info.end.position;
    reader->has_bad_block = false;
    view->direct_reader = reader;
    return PYR_OK;
}

void direct_reader_close(struct direct_reader *reader, struct io *io)
{
    io_close(io, reader->file);
    reader->file = nullptr;
}

/* Fill the buffer, starting at the block that contains @position. */
static int fill_buffer(struct direct_reader *reader, struct io *io, int64_t position)
{
    uint64_t first = align_down((uint64_t)position, BLOCK_BYTES);
    uint64_t wanted = align_up((uint64_t)reader->position_end - first, BLOCK_BYTES);
    struct bytes_mut span = reader->buffer;
    span.count = wanted < span.count ? (size_t)wanted : span.count;
    size_t got = 0;
    reader->count = 0;
    int errnum = io_read_whole(io, reader->file, span, (int64_t)first, &got);
    if (io_error_is_damage(errnum)) {
        /* Let the file end before its first bad block. If the damage does not show again, the
         * error stands, because the disk is not reliable. */
        struct io_salvage salvage;
        TRY_ERRNO(io_read_around_damage(reader->file, span, (int64_t)first, 0, &salvage));
        if (salvage.stop_error != 0) {
            got = salvage.count;
            reader->position_end = (int64_t)(first + got);
            reader->has_bad_block = true;
            errnum = 0;
        }
    }
    TRY_ERRNO(errnum);
    uint64_t true_bytes = (uint64_t)reader->position_end - first;
    reader->position = (int64_t)first;
    reader->count = got < true_bytes ? got : (size_t)true_bytes;
    return 0;
}

/* Read @span at @position. *@ret_count is short only at the end of the data. */
static int read_through_buffer(struct direct_reader *reader,
                               struct io *io,
                               struct bytes_mut span,
                               int64_t position,
                               size_t *ret_count)
{
    size_t done = 0;
    while (done < span.count && position + (int64_t)done < reader->position_end) {
        int64_t at = position + (int64_t)done;
        bool is_inside = at >= reader->position && at < reader->position + (int64_t)reader->count;
        if (!is_inside) {
            TRY_ERRNO(fill_buffer(reader, io, at));
        }
        if (at >= reader->position + (int64_t)reader->count) {
            break; /* The file is shorter than expected. */
        }
        size_t skipped = (size_t)(at - reader->position);
        size_t count = MIN(reader->count - skipped, span.count - done);
        memcpy(span.data + done, reader->buffer.data + skipped, count);
        done += count;
    }
    *ret_count = done;
    return 0;
}

enum pyr_err segment_view_read_uncached(struct segment_view *view,
                                        const struct segment_read *want,
                                        struct bytes_mut buffer,
                                        struct segment_run *ret_run,
                                        struct pyr_error *reterr)
{
    struct direct_reader reader = {.buffer = buffer, .uses_page_cache = true};
    ASSERT(!view->direct_reader);
    ASSERT(buffer.count > 0);

    bool is_read = !view->use_mmap && direct_reader_open(&reader, view, nullptr) == PYR_OK &&
                   segment_view_read(view, want, ret_run, nullptr) == PYR_OK;
    direct_reader_close(&reader, view->io);
    view->direct_reader = nullptr;
    /* If the direct read failed, retry with the files already open in @view: direct I/O reopens the
     * segment by name, and it may have been deleted or replaced. */
    return is_read ? PYR_OK : segment_view_read(view, want, ret_run, reterr);
}

int segment_view_read_raw(const struct segment_view *view,
                          struct bytes_mut span,
                          int64_t position,
                          size_t *ret_count)
{
    ASSERT(position <= view->info.end.position);

    if (view->direct_reader && !(view->direct_reader->uses_page_cache &&
                                 io_is_cached(view->io, view->handle->log, position, span.count))) {
        return read_through_buffer(view->direct_reader, view->io, span, position, ret_count);
    }
    return io_read_or_miss(view->io, view->handle->log, span, position, view->miss, ret_count);
}
