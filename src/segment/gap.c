/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/gap.h"

#include <errno.h>
#include <inttypes.h>

#include "base/assert.h"
#include "io/full_io.h"
#include "record/batch.h"
#include "segment/aborted.h"
#include "segment/digest_index.h"

/* An interval ends with the first batch that reaches the next multiple of the index's spacing. It
 * is longer only if the index has lost entries. */
#define INTERVAL_BYTES_MAX ((size_t)BATCH_BYTES_MAX + (size_t)16 * SEGMENT_INDEX_INTERVAL_BYTES)

/* The batches between two entries of a segment's index. */
struct interval {
    struct segment_view *view;
    struct digest_entry before;
    struct digest_entry after;
    uint32_t slot; /* About where `after` is in the index. */
    struct bytes_mut data;
    bool lacks_entries;      /* The index has corrupt entries between the two. */
    bool has_intact_headers; /* Only then can the interval have several gaps. */
    /* The two ends of the current gap. Both equal `after` if there is none. */
    struct digest_entry gap_start;
    struct digest_entry gap_end;
};

/* -- Loading -- */

enum pyr_err segment_gap_load(struct segment_view *view,
                              uint32_t position,
                              uint32_t position_end,
                              struct bytes_mut *ret_data,
                              struct pyr_error *reterr)
{
    struct io *io = view->io;
    char path[PATH_BYTES_MAX];
    size_t count = 0;
    ASSERT(position < position_end);
    ASSERT(view->handle);

    segment_log_path(path, view->dir, view->info.identity.offset_base);
    const struct bytes_mut data = {io_alloc(io, position_end - position, 1),
                                   position_end - position};
    int errnum = data.data ? io_read_whole(io, view->handle->log, data, position, &count) : ENOMEM;
    if (io_error_is_damage(errnum)) {
        struct io_file *file = nullptr;
        errnum = io_open(io, path, IO_OPEN_READ | IO_OPEN_DIRECT, &file);
        if (errnum == 0 || errnum == EINVAL) {
            errnum = io_read_around_damage(file ? file : view->handle->log, data, position,
                                           UINT32_MAX, &(struct io_salvage){0});
        }
        io_close(io, file);
    }
    if (errnum != 0) {
        io_free(io, data.data);
        return err_set_errno(reterr, errnum, "read '%s' at position %" PRIu32, path, position);
    }
    *ret_data = data;
    return PYR_OK;
}

/* -- Telling the intact batches from the gap -- */

/* Advance @point past the batch there, and return that batch. Return no bytes instead if its header
 * cannot follow the previous batch. */
static struct bytes step_batch(const struct interval *interval, struct digest_entry *point)
{
    ASSERT(point->position >= interval->before.position);
    ASSERT(point->position < interval->after.position);

    const uint8_t *header = interval->data.data + (point->position - interval->before.position);
    int64_t left = (int64_t)interval->after.position - point->position;
    struct segment_batch batch;
    const char *why = nullptr;

    if (segment_chain_step(&interval->view->info, header, left, point, &batch, &why) != PYR_OK) {
        return (struct bytes){0};
    }
    return (struct bytes){header, batch.bytes};
}

/* Decode the header of @data, which step_batch() has returned. */
static struct segment_batch stepped_header(struct bytes data)
{
    struct segment_batch batch;
    const char *why = segment_batch_peek(data.data, (int64_t)data.count, &batch);

    ASSERT(!why);
    return batch;
}

/* Return the first offset that the batch @data stands for. A placeholder also stands for the
 * internal entries before it. */
static int64_t first_covered_offset(struct bytes data)
{
    const struct segment_batch batch = stepped_header(data);

    return MIN(batch.offset_base, batch.offset_end - batch_internal_count(data.data));
}

/* Return whether the headers from @point on are intact. If so, find the next gap by the CRCs. */
static bool split_by_checksums(struct interval *interval, struct digest_entry point)
{
    bool has_gap = false;
    bool is_end_doubtful = false;

    interval->gap_start = interval->gap_end = interval->after;
    while (point.position < interval->after.position) {
        const struct digest_entry start = point;
        const struct bytes batch = step_batch(interval, &point);
        if (batch.count == 0) {
            return false;
        }
        /* The hash includes where each batch begins, but not where it ends. In a compacted segment,
         * the damaged batch's last records would pass for offsets that compaction has removed. */
        if (is_end_doubtful) {
            interval->gap_end.offset = MAX(start.offset, first_covered_offset(batch)); /* LOS-1 */
            is_end_doubtful = false;
        }
        bool has_gap_ended = has_gap && interval->gap_end.position < start.position;
        if (has_gap_ended || segment_batch_verify(batch, nullptr) == PYR_OK) {
            continue;
        }
        if (!has_gap) {
            interval->gap_start = start;
            has_gap = true;
        }
        interval->gap_end = point;
        is_end_doubtful = batch_read_verified(batch, &(struct batch_header){0}, nullptr) != PYR_OK;
    }
    if (is_end_doubtful) {
        interval->gap_end.offset = interval->after.offset;
    }
    /* The hash includes each CRC, but not the fields that only the CRC protects. Compaction may
     * have removed the last offsets of the interval. */
    return point.digest == interval->after.digest &&
           (point.offset == interval->after.offset || interval->view->info.is_cleaned) &&
           point.internal_count == interval->after.internal_count;
}

/* Advance @point over the batches that pass every check but that of the running hash. */
static void pass_plausible_batches(const struct interval *interval, struct digest_entry *point)
{
    while (point->position < interval->after.position) {
        struct digest_entry next = *point;
        const struct bytes batch = step_batch(interval, &next);
        if (batch.count == 0 || next.epoch != interval->after.epoch ||
            next.offset > interval->after.offset ||
            segment_batch_verify(batch, nullptr) != PYR_OK) {
            return;
        }
        *point = next;
    }
}

/* Return whether plausible batches fill the interval from @position to its end, and if so end the
 * gap there. */
static bool try_gap_end(struct interval *interval, uint32_t position)
{
    const struct digest_entry *after = &interval->after;
    const uint8_t *header = interval->data.data + (position - interval->before.position);
    struct segment_batch batch;
    ASSERT(position > interval->gap_start.position && position <= after->position);

    if (segment_batch_peek(header, (int64_t)after->position - position, &batch) ||
        batch.offset_base <= interval->gap_start.offset) {
        return false;
    }
    struct digest_entry end = {.offset = batch.offset_base,
                               .position = position,
                               .epoch = after->epoch};
    struct digest_entry point = end;
    pass_plausible_batches(interval, &point);
    end.internal_count = after->internal_count - point.internal_count;

    bool is_ordered =
        end.internal_count >= interval->gap_start.internal_count &&
        digest_entry_record_offset(&end) >= digest_entry_record_offset(&interval->gap_start);
    if (point.position != after->position || point.offset != after->offset || !is_ordered) {
        return false;
    }
    interval->gap_end = end;
    return true;
}

static void split_interval(struct interval *interval)
{
    const struct digest_entry *after = &interval->after;
    interval->has_intact_headers = split_by_checksums(interval, interval->before);
    if (interval->has_intact_headers) {
        return;
    }
    interval->gap_start = interval->before;
    interval->gap_end = *after;
    if (interval->view->info.is_cleaned) {
        return;
    }
    struct digest_entry point = interval->before;
    pass_plausible_batches(interval, &point);
    bool is_ordered = point.offset < after->offset && point.position < after->position &&
                      point.internal_count <= after->internal_count &&
                      digest_entry_record_offset(&point) <= digest_entry_record_offset(after);
    if (!is_ordered) {
        return; /* Well-formed batches that belong elsewhere, as after a misdirected write. */
    }
    interval->gap_start = point;

    /* A batch that started later would have an index entry of its own, unless that is corrupt. */
    uint32_t last = MIN(interval->before.position + SEGMENT_INDEX_INTERVAL_BYTES, after->position);
    if (interval->lacks_entries) {
        last = after->position;
    }
    for (uint32_t position = point.position + BATCH_HEADER_BYTES; position <= last; position++) {
        if (try_gap_end(interval, position)) {
            return;
        }
    }
}

static void find_next_gap(struct interval *interval)
{
    if (!interval->has_intact_headers) {
        interval->gap_start = interval->gap_end = interval->after;
        return;
    }
    /* split_interval() has accepted the same headers, in the same buffer. */
    bool is_intact = split_by_checksums(interval, interval->gap_end);
    ASSERT(is_intact);
}

/* -- Intervals -- */

static struct digest_index index_of_view(struct segment_view *view)
{
    return (struct digest_index){.io = view->io,
                                 .digest = view->handle->digest,
                                 .info = &view->info,
                                 .is_irreparable = view->has_gaps};
}

/* Make @interval the empty one that ends just before the record or the raw @offset. */
static enum pyr_err interval_seek(struct interval *interval,
                                  enum segment_key key,
                                  int64_t offset,
                                  struct pyr_error *reterr)
{
    struct digest_range range;
    TRY(segment_view_open(interval->view, reterr));

    const struct digest_index index = index_of_view(interval->view);
    TRY(digest_index_floor(&index, key, offset, &range, reterr));
    /* Otherwise the read would seem to be at the end, and skip the rest of the segment. */
    if (range.slot > index.info->history_count &&
        digest_index_is_stale(index.info, &range.before)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s/%020" PRId64 ".digest' is out of date",
                       interval->view->dir, index.info->identity.offset_base);
    }
    interval->after = range.before;
    interval->slot = range.slot;
    return PYR_OK;
}

static bool interval_is_last(const struct interval *interval)
{
    return interval->after.position >= interval->view->info.end.position;
}

/* Replace @interval with the next one. The caller must free its `data`. */
static enum pyr_err interval_load_next(struct interval *interval, struct pyr_error *reterr)
{
    struct segment_view *view = interval->view;
    const struct digest_index index = index_of_view(view);
    ASSERT(!interval_is_last(interval));

    io_free(view->io, interval->data.data);
    interval->data = (struct bytes_mut){0};
    interval->before = interval->after;
    uint32_t slot_before = interval->slot;
    TRY(digest_index_ceiling(&index, interval->before.position + 1, &interval->slot,
                             &interval->after, reterr));
    if (interval->after.position > view->info.end.position ||
        interval->after.position - interval->before.position > INTERVAL_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64 ".digest' is damaged after the entry for offset %" PRId64,
                       view->dir, view->info.identity.offset_base, interval->before.offset);
    }
    TRY(segment_gap_load(view, interval->before.position, interval->after.position, &interval->data,
                         reterr));
    interval->lacks_entries = interval->slot > slot_before + 1;
    split_interval(interval);
    ASSERT(interval->before.position <= interval->gap_start.position);
    ASSERT(interval->gap_start.position <= interval->gap_end.position);
    ASSERT(interval->gap_end.position <= interval->after.position);
    return PYR_OK;
}

/* Return the number of abort markers among the intact batches from @point to @position_end. */
static uint32_t count_aborts(const struct interval *interval,
                             struct digest_entry point,
                             uint32_t position_end)
{
    uint32_t count = 0;

    while (point.position < position_end) {
        const struct bytes batch = step_batch(interval, &point);
        ASSERT(batch.count > 0); /* split_interval() has stepped over the same headers. */
        if (segment_batch_verify(batch, nullptr) == PYR_OK && aborted_offset_first(batch) >= 0) {
            count++;
        }
    }
    return count;
}

/* Set the fields of @gap, the gap in @interval, that depend on its lost batches. */
static void describe_lost_batches(const struct interval *interval, struct segment_gap *gap)
{
    struct digest_entry point = interval->gap_start;

    gap->is_final = !segment_is_reconstructed(&interval->view->info);
    while (point.position < interval->gap_end.position) {
        struct batch_header header;
        const struct bytes batch = step_batch(interval, &point);
        bool is_lost = batch.count > 0 && batch_read_verified(batch, &header, nullptr) == PYR_OK &&
                       batch_is_lost(&header);
        if (!is_lost) {
            gap->is_final = false;
        } else if (batch_is_margin(&header)) {
            gap->margin_count += batch_offset_end(&header) - header.base_offset;
        }
        if (batch.count == 0) {
            break;
        }
    }
}

/* Return where the first batch of the gap in @interval begins, as far as that is known. */
static int64_t first_batch_offset(const struct interval *interval)
{
    struct digest_entry point = interval->gap_start;

    if (!interval->has_intact_headers) {
        return point.offset;
    }
    ASSERT(point.position < interval->gap_end.position);
    return stepped_header(step_batch(interval, &point)).offset_base;
}

static struct segment_gap interval_gap(const struct interval *interval)
{
    ASSERT(interval->gap_start.position < interval->gap_end.position);

    const struct digest_entry *start = &interval->gap_start;
    const struct digest_entry *end = &interval->gap_end;
    uint32_t abort_count = interval->after.abort_count - interval->before.abort_count;
    uint32_t intact_count = count_aborts(interval, interval->before, start->position) +
                            count_aborts(interval, *end, interval->after.position);
    if (interval->after.abort_count < interval->before.abort_count) {
        /* The first entry is from before a compaction, so the gap may have an abort marker. */
        abort_count = intact_count + 1;
    }

    struct segment_gap gap = {
        .offset = start->offset,
        .offset_end = end->offset,
        .batch_offset = first_batch_offset(interval),
        .record_offset = record_offset_of(start->offset, start->internal_count),
        .record_end = record_offset_of(end->offset, end->internal_count),
        .position = start->position,
        .position_end = end->position,
        .abort_count = abort_count - MIN(intact_count, abort_count),
    };
    describe_lost_batches(interval, &gap);
    return gap;
}

/* -- Reading -- */

struct gap_reader {
    const struct segment_read *want;
    struct interval interval;
    struct digest_entry point; /* After the batches that have been collected or passed. */
    struct segment_run run;
    bool is_done;
    bool is_past_limit; /* The wanted batch ends after want->offset_end. */
};

/* Return whether the gap from @before to @after holds the offset that @want starts with, or a
 * later one. */
static bool reaches_wanted(const struct segment_read *want,
                           const struct digest_entry *before,
                           const struct digest_entry *after)
{
    if (!want->is_record_offset) {
        return after->offset > want->offset;
    }
    int64_t record_end = digest_entry_record_offset(after);
    return record_end > digest_entry_record_offset(before) && record_end > want->offset;
}

/* Handle the gap at which @reader has arrived. */
static enum pyr_err meet_gap(struct gap_reader *reader, struct pyr_error *reterr)
{
    const struct interval *interval = &reader->interval;
    const struct segment_view *view = interval->view;

    if (reader->run.batches > 0) {
        reader->is_done = true;
        return PYR_OK;
    }
    if (!reaches_wanted(reader->want, &interval->gap_start, &interval->gap_end)) {
        reader->point = interval->gap_end;
        find_next_gap(&reader->interval);
        return PYR_OK;
    }
    if (interval->gap_start.offset >= reader->want->offset_end) {
        reader->is_done = reader->is_past_limit = true;
        return PYR_OK;
    }
    reader->run.offset_next = interval->gap_start.offset;
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "the records from offset %" PRId64 " are damaged in '%s/%020" PRId64
                   ".log', and there is no other copy; run 'pyralog why'",
                   digest_entry_record_offset(&interval->gap_start), view->dir,
                   view->info.identity.offset_base);
}

/* Add the intact batch at which @reader has arrived to its result, pass it, or end before it. */
static enum pyr_err meet_batch(struct gap_reader *reader, struct pyr_error *reterr)
{
    const struct segment_read *want = reader->want;
    struct segment_run *run = &reader->run;
    struct digest_entry next = reader->point;
    const struct bytes batch = step_batch(&reader->interval, &next);
    bool is_first = run->batches == 0;
    ASSERT(batch.count > 0);
    ASSERT(next.position <= reader->interval.gap_start.position); /* SEG-9 */

    if (is_first && !segment_read_can_start(want, &reader->point, &next)) {
        reader->point = next;
        return PYR_OK;
    }
    size_t count = run->data.count + batch.count;
    bool is_full = !is_first && count > MIN(want->bytes_max, want->buffer.count);
    if (is_full || next.offset > want->offset_end) {
        reader->is_done = true;
        reader->is_past_limit = is_first;
        return PYR_OK;
    }
    if (count > want->buffer.count) {
        run->bytes_needed = count;
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "a batch of %zu bytes does not fit the buffer of %zu", count,
                       want->buffer.count);
    }
    if (is_first) {
        run->internal_count = reader->point.internal_count;
        run->position = reader->point.position;
    }
    const struct batch_header header = batch_header_of(batch);
    memcpy(want->buffer.data + run->data.count, batch.data, batch.count);
    run->data = (struct bytes){want->buffer.data, count};
    run->batches++;
    run->records += (uint32_t)header.record_count;
    run->has_transactions |= batch_is_transactional(&header);
    reader->point = next;
    return PYR_OK;
}

static enum pyr_err read_intervals(struct gap_reader *reader, struct pyr_error *reterr)
{
    const struct segment_read *want = reader->want;
    struct interval *interval = &reader->interval;

    TRY(interval_seek(interval, want->is_record_offset ? SEGMENT_KEY_RECORD : SEGMENT_KEY_OFFSET,
                      want->offset, reterr));
    reader->point = interval->after;
    reader->run.offset_next = MAX(want->offset, reader->point.offset);
    while (!reader->is_done && !interval_is_last(interval)) {
        TRY(interval_load_next(interval, reterr));
        reader->point = interval->before;
        while (!reader->is_done && reader->point.position < interval->after.position) {
            uint32_t position = reader->point.position;
            bool is_at_gap = position == interval->gap_start.position;
            TRY(is_at_gap ? meet_gap(reader, reterr) : meet_batch(reader, reterr));
            ASSERT(reader->is_done || reader->point.position > position);
        }
    }
    return PYR_OK;
}

enum pyr_err segment_gap_read(struct segment_view *view,
                              const struct segment_read *want,
                              struct segment_run *ret_run,
                              struct pyr_error *reterr)
{
    struct gap_reader reader = {.want = want, .interval.view = view};
    struct segment_run *run = &reader.run;
    const struct digest_entry *point = &reader.point;

    if (want->cursor) {
        *want->cursor = (struct segment_cursor){0};
    }
    enum pyr_err err = read_intervals(&reader, reterr);
    io_free(view->io, reader.interval.data.data);
    if (err != PYR_OK) {
        *ret_run = (struct segment_run){.offset_next = run->offset_next,
                                        .bytes_needed = run->bytes_needed};
        return err;
    }
    if (run->batches == 0) {
        run->internal_count = point->internal_count;
        run->position = point->position;
    }
    if (reader.is_past_limit) {
        run->offset_next = want->offset + (want->is_record_offset ? point->internal_count : 0);
    } else if (point->position == view->info.end.position) {
        run->offset_next = view->info.end.offset;
    } else {
        run->offset_next = point->offset;
    }
    run->record_next = run->offset_next - point->internal_count;
    run->internal_count_wanted = view->info.start.internal_count;
    *ret_run = *run;
    return PYR_OK;
}

/* -- Gaps -- */

static enum pyr_err find_in_interval(struct interval *interval,
                                     int64_t offset,
                                     struct pyr_error *reterr)
{
    TRY(interval_seek(interval, SEGMENT_KEY_OFFSET, offset, reterr));
    if (!interval_is_last(interval)) {
        TRY(interval_load_next(interval, reterr));
    }
    while (offset >= interval->gap_end.offset &&
           interval->gap_end.position < interval->after.position) {
        find_next_gap(interval);
    }
    if (offset < interval->gap_start.offset || offset >= interval->gap_end.offset) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "offset %" PRId64 " of '%s' could not be read at first, but is intact",
                       offset, interval->view->dir);
    }
    return PYR_OK;
}

enum pyr_err segment_gap_find(struct segment_view *view,
                              int64_t offset,
                              struct segment_gap *ret_gap,
                              struct pyr_error *reterr)
{
    struct interval interval = {.view = view};

    enum pyr_err err = find_in_interval(&interval, offset, reterr);
    if (err == PYR_OK) {
        *ret_gap = interval_gap(&interval);
    }
    io_free(view->io, interval.data.data);
    return err;
}

void segment_loss_add(struct segment_loss *loss,
                      const struct segment_gap *gap,
                      struct record_offset start)
{
    const struct record_offset first = record_offset_max(gap->record_offset, start);

    if (first.value >= gap->record_end.value) {
        return; /* Markers take record offsets too. */
    }
    if (loss->record_count == 0) {
        loss->first = first;
    }
    loss->end = gap->record_end;
    loss->record_count += gap->record_end.value - first.value;
    loss->margin_count += MIN(gap->margin_count, gap->record_end.value - first.value);
    loss->abort_count += gap->abort_count;
    ASSERT(loss->margin_count <= loss->record_count);
}

void segment_loss_add_range(struct segment_loss_ranges *ranges,
                            const struct segment_gap *gap,
                            struct record_offset start)
{
    ASSERT(ranges->count <= SEGMENT_LOSS_RANGES_MAX);

    const struct record_offset first = record_offset_max(gap->record_offset, start);
    if (first.value >= gap->record_end.value) {
        return;
    }
    bool is_adjacent =
        ranges->count > 0 && ranges->rows[ranges->count - 1].end.value == first.value;
    if (!is_adjacent && ranges->count < SEGMENT_LOSS_RANGES_MAX) {
        ranges->rows[ranges->count++].first = first;
    }
    ranges->rows[ranges->count - 1].end = gap->record_end;
}
