/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Locates an offset in the cache or, failing that, in a segment.
 *
 * The result is a view: a reference that keeps the batches at that offset readable. The shard's
 * thread acquires and releases the view; in between, the reader may use it on any thread. A view
 * never extends past the commit offset (PAR-2).
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/usage.h"
#include "partition/log/partition.h"
#include "partition/shard/internal.h"
#include "segment/aborted.h"

void partition_count_lookup(const struct partition *partition,
                            bool is_for_follower,
                            int64_t offset,
                            size_t bytes)
{
    enum usage_outcome outcome = USAGE_OUTCOME_COLD;
    if (bytes > 0) {
        outcome = USAGE_OUTCOME_HIT;
    } else if (!partition->options.is_cached) {
        outcome = USAGE_OUTCOME_DISABLED;
    } else if (offset < partition->cleaned.end) {
        outcome = USAGE_OUTCOME_COMPACTED;
    } else if (offset >= partition->cached.evicted_first &&
               offset < partition->cached.evicted_end) {
        outcome = USAGE_OUTCOME_EVICTED;
        partition->shard->cache.is_halved = false;
    }
    usage_lookup(partition->shard->cache.io,
                 is_for_follower ? USAGE_CACHE_REPLICATION : USAGE_CACHE_WRITE, outcome,
                 partition->name, (uint64_t)offset, bytes);
}

struct bytes partition_cached_batches(const struct partition *partition, int64_t offset)
{
    return cache_slice(&partition->cached, offset, INT64_MAX, &(struct cache_cursor){0});
}

void partition_search_cached_aborts(const struct partition *partition, struct abort_search *search)
{
    const struct cache_log *log = &partition->cached;
    int64_t end = MIN(log->abort_end, partition->offset_committed);

    search->offset_end = cache_first(log) >= 0 ? cache_first(log) : partition->offset_written;
    if (search->offset >= end || MUTANT(abort_search_skips_cache)) {
        return;
    }
    for (const struct cache_chunk *chunk = log->first;
         chunk && chunk->bytes_used > 0 && chunk->offset_first < end; chunk = chunk->next) {
        struct cache_cursor cursor = {0};
        int64_t offset = MAX(search->offset, chunk->offset_first);
        if (offset < chunk->offset_end && chunk->abort_first < search->range_end &&
            !abort_search_add(search, cache_chunk_slice(chunk, offset, end, &cursor))) {
            return;
        }
    }
}

enum pyr_err partition_view_acquire(struct partition *partition,
                                    int64_t offset,
                                    struct cache_cursor *cursor,
                                    struct partition_view *ret_view,
                                    struct pyr_error *reterr)
{
    ASSERT(partition->offset_committed <= partition->offset_end);
    ASSERT(partition->offset_start <= partition->offset_end);

    TRY(partition_check(partition, reterr));
    if (offset < partition->offset_start || offset > partition->offset_committed) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "offset %" PRId64 " of log '%s' is outside of %" PRId64 " to %" PRId64,
                       offset, partition->name, partition->offset_start,
                       partition->offset_committed);
    }
    int64_t offset_end = partition->offset_committed;
    if (offset == offset_end) {
        *ret_view = (struct partition_view){.offset_end = offset_end};
        return PYR_OK;
    }
    /* Read a placeholder for lost records only from a segment, where the read reports the loss.
     * From the cache, it would look like an empty batch (HOL-2). Even if the newest placeholder
     * is not committed, an earlier one may be. */
    bool may_meet_gap = offset < partition->cached_gap_end;
    if (may_meet_gap && offset >= partition->offset_written) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is recording a loss of records; retry",
                       partition->name);
    }
    struct cache_chunk *chunk = may_meet_gap ? nullptr : cache_acquire(&partition->cached, offset);
    if (chunk) {
        const struct bytes data = cache_chunk_slice(chunk, offset, offset_end, cursor);
        ASSERT(data.count > 0);
        ASSERT(cursor->offset <= offset_end); /* PAR-2 */
        partition_count_lookup(partition, false, offset, data.count);
        *ret_view = (struct partition_view){.kind = PARTITION_VIEW_CACHE,
                                            .offset_end = offset_end,
                                            .chunk = chunk,
                                            .data = data,
                                            .offset_next = cursor->offset};
        return PYR_OK;
    }
    struct partition_view view = {.offset_end = offset_end};
    partition_count_lookup(partition, false, offset, 0);
    TRY_WRAP(segment_log_view(partition->segments, offset, &view.segment, reterr), reterr,
             "log '%s'", partition->name);
    view.kind = PARTITION_VIEW_SEGMENT;
    *ret_view = view;
    return PYR_OK;
}

void partition_view_release(struct partition *partition, struct partition_view *view)
{
    if (view->kind == PARTITION_VIEW_CACHE) {
        cache_chunk_release(view->chunk);
    } else if (view->kind == PARTITION_VIEW_SEGMENT) {
        segment_log_view_release(partition->segments, &view->segment);
    }
    *view = (struct partition_view){.kind = PARTITION_VIEW_NONE};
}

struct compaction_marks partition_compaction_marks(const struct partition *partition,
                                                   const struct segment_view *segment)
{
    struct compaction_marks marks = {.cleaned_to = partition->cleaned.end};
    if (segment->info.is_cleaned) {
        marks.purged_to = partition->cleaned.purged_to;
        marks.marker_span = marks.purged_to - partition->cleaned.tombstones_purged_to;
    }
    return marks;
}

bool compaction_marks_accept(struct compaction_marks marks, int64_t offset, int64_t *cleaned_to)
{
    if (marks.purged_to > offset && marks.purged_to > *cleaned_to) { /* CMP-1 */
        return false;
    }
    /* Find the offset up to which the returned batches count as compacted. That is at least @offset
     * + 1, even if compaction never ran: the batches hold at most one record below that offset, so
     * they cannot hold two with the same key there. */
    int64_t clean = marks.cleaned_to > offset ? marks.cleaned_to : offset + 1;
    *cleaned_to = MIN(clean, *cleaned_to);
    return true;
}

enum pyr_err partition_check_purged(const struct partition *partition,
                                    struct compaction_marks marks,
                                    int64_t offset,
                                    int64_t *cleaned_to,
                                    struct pyr_error *reterr)
{
    if (compaction_marks_accept(marks, offset, cleaned_to) || MUTANT(reader_ignores_purge)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                   "log '%s': compaction has purged tombstones that follow the reader's position, "
                   "so it may miss deletions; restart from the log start",
                   partition->name);
}

enum pyr_err partition_view_continue(struct partition *partition,
                                     int64_t offset,
                                     struct cache_cursor *cursor,
                                     int64_t *cleaned_to,
                                     struct partition_view *ret_view,
                                     struct pyr_error *reterr)
{
    struct cache_cursor unused = {0};
    TRY(partition_view_acquire(partition, offset, cursor ? cursor : &unused, ret_view, reterr));
    if (ret_view->kind == PARTITION_VIEW_NONE) {
        return PYR_OK;
    }
    struct compaction_marks marks = {0}; /* Cached batches are never compacted. */
    if (ret_view->kind == PARTITION_VIEW_SEGMENT) {
        marks = partition_compaction_marks(partition, &ret_view->segment);
    }
    enum pyr_err err = partition_check_purged(partition, marks, offset, cleaned_to, reterr);
    if (err != PYR_OK) {
        partition_view_release(partition, ret_view);
    }
    return err;
}
