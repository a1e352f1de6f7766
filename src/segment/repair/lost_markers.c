/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/lost_markers.h"

#include "base/assert.h"
#include "io/grow.h"
#include "record/marker.h"
#include "segment/internal.h"

void lost_markers_init(struct lost_markers *search,
                       const struct segment_log *log,
                       const struct segment_info *damaged)
{
    int64_t base = damaged->identity.offset_base;
    ASSERT(log->count > 0);
    ASSERT(base >= log->rows[0]->info.identity.offset_base);

    *search = (struct lost_markers){.io = log->io,
                                    .damaged_base = base,
                                    .damaged_end = damaged->end.offset,
                                    .log_start = log->rows[0]->info.identity.offset_base,
                                    .start = base,
                                    .offset = base};
}

/* -- Transactions -- */

/* Note that the transaction at @index has ended, and that its batches before @marked_from are not
 * covered by an intact marker. This may move the last row to @index. */
static void end_txn(struct lost_markers *search, size_t index, int64_t marked_from)
{
    ASSERT(index < search->count);

    struct unmarked_txn *txn = &search->rows[index];
    ASSERT(!txn->is_lost);

    if (txn->meets_gap && txn->raw_first < marked_from) {
        txn->is_lost = true;
        txn->raw_end = MIN(txn->raw_end, marked_from);
    } else {
        *txn = search->rows[--search->count];
    }
}

static enum pyr_err add_txn(struct lost_markers *search, struct unmarked_txn txn)
{
    ASSERT(txn.raw_first < txn.raw_end && !txn.is_lost);

    if (!IO_RESERVE(search->io, &search->rows, &search->capacity, search->count + 1)) {
        return err_set(&search->error, PYR_ERR_NO_MEMORY,
                       "out of memory for a list of %zu open transactions", search->count);
    }
    search->rows[search->count++] = txn;
    return PYR_OK;
}

/* The batches of the row at @index that lie before @stable have ended in a gap, and its later ones
 * are the producer's next transaction. Give each part a row. */
static enum pyr_err split_txn(struct lost_markers *search, size_t index, struct offset_pair stable)
{
    struct unmarked_txn later = search->rows[index];
    ASSERT(later.meets_gap && later.raw_first < stable.raw && stable.raw < later.raw_end);

    later.raw_first = stable.raw;
    end_txn(search, index, stable.raw);
    return add_txn(search, later);
}

static enum pyr_err on_marker(struct lost_markers *search, const struct marker *marker)
{
    search->is_start_confirmed |= marker->stable.raw >= search->start;

    /* A marker without a first offset may be one whose batches were all lost. */
    if (marker->is_commit && search->gap_end > 0 && marker->first.raw < search->gap_end) {
        segment_txn_list_add(&search->commits, marker->producer_id);
    }
    for (size_t index = search->count; index-- > 0;) {
        const struct unmarked_txn *txn = &search->rows[index];
        if (txn->is_lost) {
            continue;
        }
        if (txn->producer_id == marker->producer_id) {
            end_txn(search, index, marker->first.raw >= 0 ? marker->first.raw : INT64_MAX);
        } else if (txn->raw_end <= marker->stable.raw) {
            end_txn(search, index, INT64_MAX);
        } else if (txn->meets_gap && txn->raw_first < marker->stable.raw) {
            TRY(split_txn(search, index, marker->stable));
        }
    }
    return PYR_OK;
}

static enum pyr_err on_transactional_batch(struct lost_markers *search,
                                           const struct batch_header *header)
{
    for (size_t index = 0; index < search->count; index++) {
        struct unmarked_txn *txn = &search->rows[index];
        if (!txn->is_lost && txn->producer_id == header->producer_id) {
            txn->raw_end = batch_offset_end(header);
            return PYR_OK;
        }
    }
    return add_txn(search, (struct unmarked_txn){.producer_id = header->producer_id,
                                                 .raw_first = header->base_offset,
                                                 .raw_end = batch_offset_end(header)});
}

/* -- Reading -- */

static enum pyr_err on_batches(struct lost_markers *search, const struct segment_run *run)
{
    for (struct batch_iter iter = {.rest = run->data}; batch_iter_next(&iter);) {
        struct marker marker;
        if (marker_read(iter.data, &iter.header, &marker)) {
            TRY(on_marker(search, &marker));
        } else if (batch_is_transactional(&iter.header) &&
                   iter.header.base_offset < search->damaged_end) {
            TRY(on_transactional_batch(search, &iter.header));
        }
    }
    search->offset = run->offset_next;
    return PYR_OK;
}

static void on_gap(struct lost_markers *search, const struct segment_gap *gap)
{
    ASSERT(gap->offset <= search->offset && search->offset < gap->offset_end);

    search->offset = gap->offset_end;
    if (gap->record_end.value == gap->record_offset.value) {
        return; /* A marker takes a record offset. */
    }
    bool is_dropped = gap->offset >= search->damaged_base && gap->offset < search->damaged_end;
    if (is_dropped && !search->is_start_confirmed && search->start > search->log_start) {
        /* An open transaction may have begun earlier. Start again from twice as far back. */
        int64_t distance = gap->offset_end - search->start;
        ASSERT(distance > 0);
        search->start = MAX(search->start - distance, search->log_start);
        search->offset = search->start;
        search->count = 0;
        ASSERT(search->gap_end == 0); /* This is the first gap. */
        return;
    }
    if (is_dropped) {
        search->gap_end = gap->offset_end;
    }
    for (size_t index = 0; index < search->count; index++) {
        struct unmarked_txn *txn = &search->rows[index];
        if (!txn->is_lost) {
            txn->meets_gap |= is_dropped;
            txn->may_be_aborted |= gap->abort_count > 0;
        }
    }
}

/* Pass some batches or one gap, and add their size to *@bytes. */
static enum pyr_err read_next(struct lost_markers *search, uint64_t *bytes)
{
    const struct segment_read want = {.offset = search->offset,
                                      .offset_end = INT64_MAX,
                                      .bytes_max = SEGMENT_READ_BYTES};
    struct segment_run run = {0};
    struct segment_gap gap;

    enum pyr_err err =
        segment_view_read_into(&search->view, want, &search->buffer, &run, &search->error);
    if (err == PYR_OK) {
        *bytes += run.data.count;
        err = on_batches(search, &run);
        segment_handle_release(run.handle);
        return err;
    }
    if (err != PYR_ERR_CORRUPT || !search->view.passes_gaps) { /* A peer may have the batches. */
        return err;
    }
    TRY(segment_gap_find(&search->view, search->offset, &gap, &search->error));
    *bytes += gap.position_end - gap.position;
    on_gap(search, &gap);
    return PYR_OK;
}

static bool is_finished(const struct lost_markers *search)
{
    if (search->offset < search->damaged_end) {
        return false;
    }
    for (size_t index = 0; index < search->count; index++) {
        if (search->rows[index].meets_gap && !search->rows[index].is_lost) {
            return false;
        }
    }
    return true;
}

uint64_t lost_markers_run(struct lost_markers *search, uint64_t bytes)
{
    const struct segment_info *info = &search->view.info;
    int64_t start = search->start;
    uint64_t done = 0;
    enum pyr_err err = PYR_OK;
    ASSERT(search->view.segment);
    ASSERT(search->error.code == PYR_OK);

    while (err == PYR_OK && done < bytes && search->start == start &&
           search->offset < info->end.offset && !is_finished(search)) {
        err = read_next(search, &done);
    }
    search->error.code = err;
    return done;
}

static void release_search_view(struct lost_markers *search, struct segment_log *log)
{
    if (search->view.segment) {
        segment_log_view_release(log, &search->view);
    }
}

bool lost_markers_next(struct lost_markers *search, struct segment_log *log)
{
    release_search_view(search, log);
    if (search->error.code != PYR_OK) {
        return false;
    }
    size_t next = segment_log_index_of(log, search->offset);
    if (next < log->count && !is_finished(search)) {
        search->offset = MAX(search->offset, log->rows[next]->info.identity.offset_base);
        segment_log_take_view(log, log->rows[next], &search->view);
        return true;
    }
    for (size_t index = search->count; index-- > 0;) {
        if (!search->rows[index].is_lost) {
            end_txn(search, index, INT64_MAX);
        }
    }
    return false;
}

const struct unmarked_txn *lost_markers_find(const struct lost_markers *search,
                                             const struct batch_header *header)
{
    if (!batch_is_transactional(header) || batch_is_control(header)) {
        return nullptr;
    }
    for (size_t index = 0; index < search->count; index++) {
        const struct unmarked_txn *txn = &search->rows[index];
        ASSERT(txn->is_lost && txn->meets_gap); /* The search has ended. */
        if (txn->producer_id == header->producer_id && header->base_offset >= txn->raw_first &&
            header->base_offset < txn->raw_end) {
            return txn;
        }
    }
    return nullptr;
}

void lost_markers_deinit(struct lost_markers *search, struct segment_log *log)
{
    release_search_view(search, log);
    if (search->io) {
        io_free(search->io, search->rows);
        io_free(search->io, search->buffer.data);
    }
}
