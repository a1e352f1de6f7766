/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/aborted.h"

#include <stdlib.h>

#include "base/mutant.h"
#include "io/grow.h"
#include "record/marker.h"
#include "segment/digest_index.h"
#include "segment/internal.h"
#include "segment/read.h"

enum { READ_BYTES = 2 * SEGMENT_INDEX_INTERVAL_BYTES, READS_PER_RUN = 64 };

int64_t aborted_offset_first(struct bytes batch)
{
    struct batch_header header;
    struct marker marker;
    /* This runs for every appended batch, so look at the flag before decoding anything. */
    bool is_marker = batch.count >= BATCH_HEADER_BYTES &&
                     (batch.data[BATCH_ATTRIBUTES_POSITION + 1] & BATCH_ATTRIBUTE_CONTROL) != 0 &&
                     batch_header_read(batch, &header, nullptr) == PYR_OK &&
                     marker_read(batch, &header, &marker);
    return is_marker && !marker.is_commit ? marker.first.raw : -1;
}

bool aborted_is_counted(struct bytes batch)
{
    if (batch.count == BATCH_HEADER_BYTES) {
        const struct batch_header header = batch_header_of(batch);
        return batch_is_lost(&header) && !batch_is_control(&header) &&
               header.base_timestamp != BATCH_TIME_NO_ABORT;
    }
    return aborted_offset_first(batch) >= 0;
}

static bool add_row(struct abort_search *search, const struct marker *marker, int64_t offset)
{
    if (!IO_RESERVE(search->io, &search->rows, &search->capacity, search->count + 1)) {
        err_fill(&search->error, PYR_ERR_NO_MEMORY,
                 "out of memory for a list of %zu aborted transactions", search->count);
        return false;
    }
    search->rows[search->count++] = (struct aborted_txn){.producer_id = marker->producer_id,
                                                         .offset_first = marker->first.record.value,
                                                         .raw_first = marker->first.raw,
                                                         .raw_marker = offset};
    if (search->view.segment && ++search->segment_count == search->count_max) {
        search->range_end = MIN(search->range_end, offset + 1);
    }
    return true;
}

bool abort_search_add(struct abort_search *search, struct bytes batches)
{
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        struct marker marker;
        if (!marker_read(iter.data, &iter.header, &marker)) {
            continue;
        }
        search->has_skipped = false; /* No earlier marker has a higher last stable offset. */
        bool is_wanted =
            !marker.is_commit && marker.first.raw >= 0 && marker.first.raw < search->range_end;
        if (is_wanted && !add_row(search, &marker, iter.header.base_offset)) {
            return false;
        }
        /* The cache is searched before the segments that precede it. */
        if (search->view.segment || iter.header.base_offset < search->offset) {
            search->settled_end = MAX(marker.stable.raw, search->settled_end);
        }
        if (marker.stable.raw >= search->range_end) {
            return false;
        }
    }
    return true;
}

/* Order transactions by producer and offset. Two that overlap are equal. */
static int compare_rows(const void *left, const void *right)
{
    const struct aborted_txn *one = left;
    const struct aborted_txn *two = right;

    if (one->producer_id != two->producer_id) {
        return one->producer_id < two->producer_id ? -1 : 1;
    }
    return (one->raw_first > two->raw_marker) - (one->raw_marker < two->raw_first);
}

static void drop_search_view(struct abort_search *search, struct segment_log *log)
{
    if (search->view.segment) {
        segment_log_view_release(log, &search->view);
    }
}

static void skip_to(struct abort_search *search, int64_t offset)
{
    if (offset <= search->offset) {
        return;
    }
    if (!search->has_skipped) {
        search->has_skipped = true;
        search->skipped_from = search->offset;
    }
    search->offset = offset;
}

bool abort_search_next(struct abort_search *search, struct segment_log *log)
{
    if (search->error.code != PYR_OK && search->view.segment &&
        segment_view_is_stale(&search->view)) {
        search->error.code = PYR_ERR_BUSY;
    }
    bool is_at_gap = search->error.code == PYR_ERR_CORRUPT && search->view.passes_gaps;
    if (is_at_gap && search->has_skipped) {
        search->error = (struct pyr_error){0};
        search->offset = search->skipped_from;
        search->has_skipped = false;
        search->reads_all = true;
    }
    drop_search_view(search, log);
    if (search->offset < search->offset_end && segment_log_is_installing(log)) {
        err_fill(&search->error, PYR_ERR_BUSY, "the segments of '%s' are being replaced", log->dir);
    }
    bool is_outdated = search->rewrite_id != 0 && search->rewrite_id != segment_log_rewrite_id(log);
    if (is_outdated && !MUTANT(abort_search_ignores_rewrite)) {
        err_fill(&search->error, PYR_ERR_BUSY, "a segment of '%s' was rewritten during a read",
                 log->dir);
    }
    for (size_t index = segment_log_index_of(log, search->offset);
         index < log->count && search->offset < search->offset_end && search->error.code == PYR_OK;
         index++) {
        struct segment *segment = log->rows[index];
        bool must_read = segment->info.end.abort_count > 0 || search->reads_all;
        if (must_read && !MUTANT(abort_search_skips_segments)) {
            segment_log_take_view(log, segment, &search->view);
            return true;
        }
        skip_to(search, segment->info.end.offset);
    }
    if (search->count > 1) {
        qsort(search->rows, search->count, sizeof *search->rows, compare_rows);
    }
    return false;
}

/* Skip the index intervals that have no abort marker. */
static enum pyr_err seek_abort(struct abort_search *search)
{
    struct segment_view *view = &search->view;
    struct digest_range range;
    if (segment_is_lost(&view->info)) {
        return PYR_OK; /* Its entries mark the epochs, and do not know the aborts before them. */
    }
    TRY(segment_view_open(view, &search->error));

    const struct digest_index index = {.io = view->io,
                                       .digest = view->handle->digest,
                                       .info = &view->info,
                                       .is_irreparable = view->has_gaps};
    TRY(digest_index_floor(&index, SEGMENT_KEY_OFFSET, search->offset, &range, &search->error));
    if (range.before.abort_count == view->info.end.abort_count) {
        skip_to(search, view->info.end.offset);
        return PYR_OK;
    }
    TRY(digest_index_floor(&index, SEGMENT_KEY_ABORTS, range.before.abort_count, &range,
                           &search->error));
    skip_to(search, range.before.offset);
    return PYR_OK;
}

void abort_search_run(struct abort_search *search)
{
    int64_t end = MIN(search->view.info.end.offset, search->offset_end);

    for (int reads = 0; reads < READS_PER_RUN && search->offset < end; reads++) {
        if (!search->reads_all && (seek_abort(search) != PYR_OK || search->offset >= end)) {
            return;
        }
        const struct segment_read want = {.offset = search->offset,
                                          .offset_end = end,
                                          .bytes_max = READ_BYTES};
        struct segment_run run = {0};
        search->error.code =
            segment_view_read_into(&search->view, want, &search->buffer, &run, &search->error);
        if (search->error.code != PYR_OK) {
            return;
        }
        search->offset = run.data.count > 0 ? run.offset_next : end;
        if (!abort_search_add(search, run.data)) {
            search->offset = search->offset_end;
        }
        segment_handle_release(run.handle);
    }
}

bool abort_search_contains(const struct abort_search *search, int64_t producer_id, int64_t offset)
{
    const struct aborted_txn key = {.producer_id = producer_id,
                                    .raw_first = offset,
                                    .raw_marker = offset};
    return search->count > 0 &&
           bsearch(&key, search->rows, search->count, sizeof key, compare_rows) != nullptr;
}

void abort_search_deinit(struct abort_search *search, struct segment_log *log)
{
    drop_search_view(search, log);
    if (search->io) {
        io_free(search->io, search->rows);
        io_free(search->io, search->buffer.data);
    }
}
