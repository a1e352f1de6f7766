/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A read has three steps: seek over batch headers to the offset, collect batches while checking
 * their CRCs, and compare the running hash of the batches with the next hash stored in the index.
 *
 * Data is read into two buffers ("windows"): the caller's, which holds the result, and a small one
 * for the headers of batches that are not returned. A memory-mapped log needs neither buffer,
 * because the result points into the mapping. The exception is a mapped log that was given a copy
 * function that catches SIGBUS (segment_guard): all its data is copied into the buffers by that
 * function.
 */
#include "segment/read.h"

#include <inttypes.h>

#include "base/assert.h"
#include "io/grow.h"
#include "record/batch.h"
#include "segment/chain.h"
#include "segment/digest_index.h"
#include "segment/direct_reader.h"
#include "segment/drop_behind.h"
#include "segment/gap.h"

enum { WINDOW_BYTES = 4096 };

static_assert(WINDOW_BYTES > (int)BATCH_HEADER_BYTES, "a window holds a header");

/* A buffered range of the .log. */
struct window {
    struct bytes_mut buffer;
    uint32_t position;
    size_t count; /* Valid bytes in the buffer. */
};

struct reader {
    struct segment_view *view;
    const struct segment_read *want;
    struct segment_run *run;
    struct pyr_error *reterr;
    bool has_bad_page; /* A mapped page could not be read, which looks like a short file. */
    /* The reader's position, and the running hash of the batches before it. */
    struct digest_entry point;
    /* The next entry of the segment's sparse index, if the seek found one. */
    struct digest_entry next_entry;
    bool has_next_entry;
    /* An estimate of which entry of the segment's sparse index (the .digest file) the reader passed
     * last. The next search of the index starts at this entry number. */
    uint32_t slot;
    /* Byte position in the .log of the last indexed batch that the reader has passed. */
    uint32_t slot_before;
    bool is_seeking;
    struct window data_window;
    struct window header_window;
    uint8_t memory[WINDOW_BYTES]; /* Backs the header window. */
};

/* -- File access -- */

/* Report corruption at the current position. */
static enum pyr_err report_corruption(struct reader *reader, const char *why)
{
    const struct segment_view *view = reader->view;
    if (reader->has_bad_page) {
        why = "a mapped page is unreadable: the disk failed or the file was truncated";
    }
    return err_set(reader->reterr, PYR_ERR_CORRUPT,
                   "'%s/%020" PRId64 ".log' at position %" PRIu32 ", offset %" PRId64 ": %s",
                   view->dir, view->info.identity.offset_base, reader->point.position,
                   reader->point.offset, why);
}

/* Return whether reads through @view return pointers into the memory-mapped segment file instead of
 * copies. */
static bool is_zero_copy(const struct segment_view *view)
{
    return view->handle->log_map && !view->guard;
}

/* Return whether the @count bytes at @position can be copied from the memory-mapped .log file. If
 * not, the caller uses a read system call, which can report that the file is too short or that the
 * read would block. */
static bool is_mapped(const struct segment_view *view, uint32_t position, size_t count)
{
    const struct segment_handle *handle = view->handle;
    return handle->log_map && position + count <= handle->log_map_bytes &&
           (!view->miss ||
            io_map_is_resident(view->io, (struct bytes){handle->log_map + position, count}));
}

static enum pyr_err read_log(struct reader *reader,
                             struct bytes_mut span,
                             uint32_t position,
                             size_t *ret_count)
{
    ASSERT(position <= reader->view->info.end.position);

    struct segment_view *view = reader->view;
    if (is_mapped(view, position, span.count)) {
        *ret_count = view->guard->copy(view->guard, span, view->handle->log_map + position);
        reader->has_bad_page |= *ret_count < span.count;
        return PYR_OK;
    }
    int errnum = segment_view_read_raw(view, span, position, ret_count);
    return err_check_errno(reader->reterr, errnum,
                           "read '%s/%020" PRId64 ".log' at position %" PRIu32, view->dir,
                           view->info.identity.offset_base, position);
}

static struct digest_index digest_index_of(const struct segment_view *view)
{
    return (struct digest_index){.io = view->io,
                                 .digest = view->handle->digest,
                                 .info = &view->info,
                                 .miss = view->miss};
}

static bool window_holds(const struct window *window, uint32_t position, size_t count)
{
    ASSERT(window->count <= window->buffer.count);

    ASSERT(position >= window->position); /* A reader only moves forward. */
    return (size_t)(position - window->position) + count <= window->count;
}

/* Return how many bytes to read ahead when seeking: up to the next entry of the sparse index
 * (.digest), and at least the requested size. */
static size_t readahead_bytes(const struct reader *reader)
{
    size_t range = reader->has_next_entry && reader->next_entry.position > reader->point.position
                       ? reader->next_entry.position - reader->point.position
                       : WINDOW_BYTES;
    return MAX(range, reader->want->bytes_max);
}

static enum pyr_err window_fill(struct reader *reader, struct window **ret_window)
{
    bool is_front = reader->is_seeking && reader->data_window.buffer.count >= WINDOW_BYTES;
    struct window *window = is_front ? &reader->data_window : &reader->header_window;
    size_t wanted = is_front ? readahead_bytes(reader) : WINDOW_BYTES;
    size_t left = reader->view->info.end.position - reader->point.position;
    struct bytes_mut span = window->buffer;
    span.count = MIN(wanted, span.count);
    span.count = MIN(left, span.count);
    window->count = 0;
    enum pyr_err err = read_log(reader, span, reader->point.position, &window->count);
    window->position = reader->point.position;
    *ret_window = window;
    return err;
}

/* Get the batch header at the current position. */
static enum pyr_err current_header(struct reader *reader, const uint8_t **ret_header)
{
    struct segment_view *view = reader->view;
    uint32_t position = reader->point.position;
    ASSERT(position < view->info.end.position);
    if (view->info.end.position - position < BATCH_HEADER_BYTES) {
        return report_corruption(reader, "fewer bytes than a batch header");
    }
    if (is_zero_copy(view)) {
        ASSERT(view->handle->log_map_bytes >= view->info.end.position);
        *ret_header = view->handle->log_map + position;
        return PYR_OK;
    }
    struct window *window = &reader->data_window;
    if (!window_holds(window, position, BATCH_HEADER_BYTES)) {
        window = &reader->header_window;
    }
    if (!window_holds(window, position, BATCH_HEADER_BYTES)) {
        TRY(window_fill(reader, &window));
        if (window->count < BATCH_HEADER_BYTES) {
            return report_corruption(reader, "the file is truncated: batch data is missing");
        }
    }
    *ret_header = window->buffer.data + (position - window->position);
    return PYR_OK;
}

/* Advance @reader past the batch at @header, and add that batch to the running hash that is used to
 * detect corruption. */
static enum pyr_err step_over(struct reader *reader,
                              const uint8_t *header,
                              struct segment_batch *ret_batch)
{
    ASSERT(reader->point.position < reader->view->info.end.position);

    const struct segment_info *info = &reader->view->info;
    const char *why = nullptr;
    uint32_t position = reader->point.position;
    int64_t left = (int64_t)info->end.position - position;
    enum pyr_err err = segment_chain_step(info, header, left, &reader->point, ret_batch, &why);
    if (err != PYR_OK) {
        return report_corruption(reader, why); /* SEG-4 */
    }
    if ((int64_t)position - reader->slot_before > SEGMENT_INDEX_INTERVAL_BYTES) {
        /* The writer added an index entry at this batch, so advance the index position too. */
        reader->slot++;
        reader->slot_before = position;
    }
    return PYR_OK;
}

/* -- Seek -- */

/* Start at the cursor, where the previous read stopped. Return false if the cursor is unusable, or
 * if the segment's index (.digest file) has an entry closer to the wanted offset. */
static bool start_at_cursor(struct reader *reader)
{
    const struct segment_view *view = reader->view;
    const struct segment_cursor *cursor = reader->want->cursor;
    int64_t offset = reader->want->offset;

    if (!cursor || cursor->serial != view->serial || cursor->entry.offset > offset ||
        cursor->entry.position > view->info.end.position) {
        return false;
    }
    if (cursor->entry.offset < offset && cursor->next_entry.offset <= offset) {
        return false;
    }
    reader->point = cursor->entry;
    reader->next_entry = cursor->next_entry;
    reader->has_next_entry = cursor->next_entry.position > cursor->entry.position;
    reader->slot = cursor->slot;
    reader->slot_before = cursor->next_entry.position;
    return true;
}

/* Start where the previous read ended. If that is not possible, look up the nearest position before
 * the requested offset in the segment's offset index (the .digest file). */
static enum pyr_err choose_start(struct reader *reader)
{
    if (start_at_cursor(reader)) {
        return PYR_OK;
    }
    const struct segment_view *view = reader->view;
    struct digest_range range;
    struct digest_index points = digest_index_of(view);
    enum segment_key key = reader->want->is_record_offset ? SEGMENT_KEY_RECORD : SEGMENT_KEY_OFFSET;
    TRY(digest_index_floor(&points, key, reader->want->offset, &range, reader->reterr));
    if (reader->want->is_record_offset) {
        reader->run->offset_next = reader->want->offset + range.before.internal_count;
    }
    reader->point = range.before;
    reader->slot = range.slot;
    reader->slot_before = range.before.position;
    reader->next_entry = range.after;
    reader->has_next_entry = range.has_after;
    if (reader->point.position > view->info.end.position) {
        return report_corruption(reader, "a .digest index entry points past the segment's end");
    }
    return PYR_OK;
}

bool segment_read_can_start(const struct segment_read *want,
                            const struct digest_entry *before,
                            const struct digest_entry *after)
{
    if (!want->is_record_offset) {
        return after->offset > want->offset;
    }
    return after->internal_count == before->internal_count &&
           digest_entry_record_offset(after) > want->offset;
}

/* Advance to the batch that holds the requested offset and describe it, or advance to the end. */
static enum pyr_err seek_offset(struct reader *reader, struct segment_batch *ret_batch)
{
    const struct segment_info *info = &reader->view->info;
    TRY(choose_start(reader));
    if (reader->want->drops_behind) {
        drop_behind_probe(reader->view, reader->point.position, reader->want->bytes_max);
    }
    for (;;) {
        if (digest_entry_record_offset(&reader->point) <= reader->want->offset) {
            reader->run->internal_count_wanted = reader->point.internal_count;
        }
        if (reader->point.position >= info->end.position) {
            return PYR_OK;
        }
        const uint8_t *header = nullptr;
        TRY(current_header(reader, &header));
        struct digest_entry before = reader->point;
        TRY(step_over(reader, header, ret_batch));
        if (segment_read_can_start(reader->want, &before, &reader->point)) {
            reader->point = before;
            return PYR_OK;
        }
    }
}

/* -- Collect batches -- */

/* Shift the unread data to the start of the caller's buffer and fill it up to @count bytes. */
static enum pyr_err extend_data_window(struct reader *reader, size_t count)
{
    struct window *data_window = &reader->data_window;
    uint32_t position = reader->point.position;
    ASSERT(count <= data_window->buffer.count);
    ASSERT(!window_holds(data_window, position, count));

    size_t have = 0;
    if (window_holds(data_window, position, 1)) {
        size_t skipped = position - data_window->position;
        have = data_window->count - skipped;
        memmove(data_window->buffer.data, data_window->buffer.data + skipped, have);
    }
    struct bytes_mut rest = {data_window->buffer.data + have, count - have};
    size_t got = 0;
    enum pyr_err err = read_log(reader, rest, position + (uint32_t)have, &got);
    data_window->position = position;
    data_window->count = have + got;
    return err;
}

/* Load the data to return: up to the size limit, but at least the first batch of @first_bytes. */
static enum pyr_err fetch(struct reader *reader, uint32_t first_bytes, struct bytes *ret_data)
{
    struct segment_view *view = reader->view;
    const struct segment_read *want = reader->want;
    size_t left = view->info.end.position - reader->point.position;
    size_t count = MAX(want->bytes_max, first_bytes);
    count = MIN(left, count);
    if (is_zero_copy(view)) {
        *ret_data =
            (struct bytes){.data = view->handle->log_map + reader->point.position, .count = count};
        return PYR_OK;
    }
    if (want->buffer.count < first_bytes) {
        reader->run->bytes_needed = first_bytes;
        return err_set(reader->reterr, PYR_ERR_TOO_LARGE,
                       "a batch of %" PRIu32 " bytes does not fit the buffer of %zu", first_bytes,
                       want->buffer.count);
    }
    count = MIN(want->buffer.count, count);
    struct window *data_window = &reader->data_window;
    if (!window_holds(data_window, reader->point.position, first_bytes)) {
        TRY(extend_data_window(reader, count));
    }
    size_t skipped = reader->point.position - data_window->position;
    size_t have = data_window->count - skipped;
    *ret_data =
        (struct bytes){.data = data_window->buffer.data + skipped, .count = MIN(count, have)};
    return PYR_OK;
}

static enum pyr_err verify_batch(struct reader *reader, struct bytes data)
{
    struct segment_batch batch;
    struct pyr_error why;
    if (segment_batch_verify(data, &why) != PYR_OK) {
        return report_corruption(reader, why.message); /* SEG-9 */
    }
    TRY(step_over(reader, data.data, &batch));
    ASSERT(batch.bytes <= data.count);
    reader->run->batches++;
    reader->run->has_transactions |=
        (data.data[BATCH_ATTRIBUTES_POSITION + 1] & BATCH_ATTRIBUTE_TRANSACTIONAL) != 0;
    reader->run->records += batch.record_count;
    return PYR_OK;
}

/* The first batch that was read seems to end past the offset limit of the read, so nothing will be
 * returned. Verify that batch anyway: otherwise a corrupt offset in its header would make the read
 * return nothing instead of reporting corruption. */
static enum pyr_err verify_excluded_batch(struct reader *reader, struct bytes data)
{
    enum pyr_err err = verify_batch(reader, data);
    reader->run->batches = 0;
    reader->run->records = 0;
    return err;
}

/* Verify and collect whole batches from @data, up to the limits. */
static enum pyr_err collect_batches(struct reader *reader, struct bytes data)
{
    struct segment_run *run = reader->run;
    size_t used = 0;
    while (data.count - used >= BATCH_HEADER_BYTES) {
        struct bytes rest = bytes_after(data, used);
        struct segment_batch batch;
        const char *why = segment_batch_peek(rest.data, BATCH_BYTES_MAX, &batch);
        bool is_whole = why || batch.bytes <= rest.count;
        bool is_wanted = why || batch.offset_end <= reader->want->offset_end;
        bool is_first = run->batches == 0;
        if (!is_first && (!is_whole || !is_wanted)) {
            break;
        }
        if (!is_whole) {
            return report_corruption(reader, "the file is truncated: batch data is missing");
        }
        if (!is_wanted) {
            return verify_excluded_batch(reader, rest);
        }
        TRY(verify_batch(reader, rest));
        used += batch.bytes;
    }
    if (run->batches == 0) {
        return report_corruption(reader, "the file is truncated: batch data is missing");
    }
    run->data = (struct bytes){.data = data.data, .count = used};
    ASSERT(used <= data.count);
    return PYR_OK;
}

/* -- Verify the chain -- */

/* The segment's .digest index file stores the log's running hash at selected batches. Hash the
 * batches up to the next such point, and check that the result matches the stored hash. */
static enum pyr_err verify_chain(struct reader *reader)
{
    ASSERT(reader->point.position <= reader->view->info.end.position);

    const struct segment_view *view = reader->view;
    struct digest_index points = digest_index_of(view);
    reader->is_seeking = false;
    if (!reader->has_next_entry || reader->next_entry.position < reader->point.position) {
        TRY(digest_index_ceiling(&points, reader->point.position, &reader->slot,
                                 &reader->next_entry, reader->reterr));
    }
    if (reader->next_entry.position > view->info.end.position) {
        return report_corruption(reader,
                                 "the next .digest index entry points past the segment's end");
    }
    const struct digest_entry *next_entry = &reader->next_entry;
    while (reader->point.position < next_entry->position) {
        const uint8_t *header = nullptr;
        struct segment_batch batch;
        TRY(current_header(reader, &header));
        TRY(step_over(reader, header, &batch));
    }
    if (reader->point.position != next_entry->position ||
        reader->point.digest != next_entry->digest ||
        reader->point.internal_count != next_entry->internal_count ||
        (!view->info.is_cleaned && (reader->point.offset != next_entry->offset ||
                                    reader->point.epoch != next_entry->epoch))) {
        return report_corruption(
            reader, "running checksum mismatch: an earlier batch has a corrupt offset, "
                    "epoch or length"); /* SEG-9 */
    }
    return PYR_OK;
}

/* -- Public functions -- */

static enum pyr_err read_run(struct reader *reader)
{
    const struct segment_info *info = &reader->view->info;
    struct segment_run *run = reader->run;
    struct segment_batch first = {0};
    TRY(seek_offset(reader, &first));
    struct digest_entry after = reader->point;
    run->internal_count = after.internal_count;
    run->epoch_before = after.epoch;
    run->digest_before = after.digest;
    run->position = after.position;
    if (reader->point.position < info->end.position) {
        struct bytes data = {0};
        TRY(fetch(reader, first.bytes, &data));
        TRY(collect_batches(reader, data));
    }
    bool is_unwanted = run->batches == 0 && reader->point.position > after.position;
    after = is_unwanted ? after : reader->point;
    TRY(verify_chain(reader));
    if (!is_unwanted) {
        run->offset_next = after.position == info->end.position ? info->end.offset : after.offset;
    }
    run->record_next = run->offset_next - after.internal_count;
    if (reader->want->cursor) {
        *reader->want->cursor = (struct segment_cursor){.serial = reader->view->serial,
                                                        .entry = after,
                                                        .next_entry = reader->next_entry,
                                                        .slot = reader->slot};
    }
    return PYR_OK;
}

enum pyr_err segment_view_open(struct segment_view *view, struct pyr_error *reterr)
{
    if (view->handle) {
        return PYR_OK;
    }
    struct segment_handle_options options = {
        .dir = view->dir,
        .offset_base = view->info.identity.offset_base,
        .use_mmap = view->use_mmap && view->info.end.position > 0,
    };
    TRY(segment_handle_open(view->io, &options, &view->handle, reterr));
    if (is_zero_copy(view) && view->handle->log_map_bytes < view->info.end.position) {
        segment_handle_release(view->handle);
        view->handle = nullptr;
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64
                       ".log' is truncated: the file ends before its last batch does",
                       view->dir, view->info.identity.offset_base);
    }
    return PYR_OK;
}

enum pyr_err segment_view_read(struct segment_view *view,
                               const struct segment_read *want,
                               struct segment_run *ret_run,
                               struct pyr_error *reterr)
{
    TRY(segment_view_open(view, reterr));
    ASSERT(want->offset >= 0);
    ASSERT(want->offset <= want->offset_end);

    int64_t internal_count = want->is_record_offset ? view->info.start.internal_count : 0;
    struct segment_run run = {.offset_next = want->offset + internal_count};
    struct reader reader;
    reader.view = view;
    reader.want = want;
    reader.run = &run;
    reader.reterr = reterr;
    reader.has_bad_page = false;
    reader.has_next_entry = false;
    reader.is_seeking = true;
    reader.data_window = (struct window){.buffer = want->buffer};
    reader.header_window = (struct window){.buffer = {reader.memory, sizeof reader.memory}};
    enum pyr_err err = read_run(&reader);
    if ((err == PYR_ERR_CORRUPT || err == PYR_ERR_IO) && view->passes_gaps && !view->miss) {
        return segment_gap_read(view, want, ret_run, reterr);
    }
    if (err == PYR_ERR_TOO_LARGE) {
        *ret_run = (struct segment_run){.bytes_needed = run.bytes_needed};
    } else if (err == PYR_ERR_CORRUPT || err == PYR_ERR_IO) {
        *ret_run = (struct segment_run){.offset_next = run.offset_next};
    }
    TRY(err);
    if (want->drops_behind) {
        drop_behind_advance(view, &run);
    }
    if (is_zero_copy(view) && run.data.count > 0) {
        segment_handle_acquire(view->handle);
        run.handle = view->handle;
    }
    *ret_run = run;
    return PYR_OK;
}

enum pyr_err segment_view_read_into(struct segment_view *view,
                                    struct segment_read want,
                                    struct bytes_mut *buffer,
                                    struct segment_run *ret_run,
                                    struct pyr_error *reterr)
{
    for (size_t bytes = want.bytes_max; IO_ENSURE(view->io, buffer, bytes, BLOCK_BYTES);
         bytes = ret_run->bytes_needed) {
        want.buffer = *buffer;
        enum pyr_err err = segment_view_read(view, &want, ret_run, reterr);
        if (err != PYR_ERR_TOO_LARGE) {
            return err;
        }
        ASSERT(ret_run->bytes_needed > buffer->count);
    }
    return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading a segment of '%s'", view->dir);
}
