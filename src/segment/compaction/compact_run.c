/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of a compaction that read and write files, on any thread. compact.c lists the phases.
 */
#include <errno.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/grow.h"
#include "segment/compaction/compact.h"
#include "segment/compaction/compact_internal.h"
#include "segment/digest_index.h"
#include "segment/read.h"
#include "segment/remove.h"
#include "segment/repair/mirror_repair.h"
#include "segment/repair/reconstruct.h"

/* -- Reading, any thread -- */

/* Read verified batches from @offset, growing the buffer if one does not fit. */
static enum pyr_err read_input_run(struct segment_compact *compact,
                                   struct segment_view *view,
                                   int64_t offset,
                                   struct segment_cursor *cursor,
                                   struct segment_run *ret_run)
{
    ASSERT(view->io == compact->io);
    ASSERT(offset < view->info.end.offset);

    const struct segment_read want = {.offset = offset,
                                      .offset_end = INT64_MAX,
                                      .bytes_max = SEGMENT_READ_BYTES,
                                      .cursor = cursor};
    enum pyr_err err =
        segment_view_read_into(view, want, &compact->buffer, ret_run, &compact->error);
    if (segment_error_is_damage(err) || err == PYR_ERR_IO) {
        compact->report.offset_damaged = offset;
    }
    return err;
}

/* Pop the first batch from the verified *@data. */
static struct bytes next_batch(struct bytes *data, struct segment_batch *ret_batch)
{
    const char *why = segment_batch_peek(data->data, (int64_t)data->count, ret_batch);
    ASSERT(!why);
    struct bytes batch = {.data = data->data, .count = ret_batch->bytes};
    *data = bytes_after(*data, batch.count);
    return batch;
}

/* -- Building the offset map -- */

static bool has_budget(const struct segment_compact *compact)
{
    return compact->rewrite.work_bytes < compact->work_end;
}

static enum pyr_err map_run(struct segment_compact *compact, struct segment_run *run)
{
    while (run->data.count > 0 && !compact->is_full && has_budget(compact)) {
        struct segment_batch batch = {0};
        struct bytes one = next_batch(&run->data, &batch);
        if (batch.offset_base >= compact->rewrite.aborts.range_end) {
            compact->is_full = true;
            break;
        }
        enum pyr_err err = segment_rewrite_map_keys(&compact->rewrite, one, &compact->mapped_end);
        if (err != PYR_OK) {
            return err_set(&compact->error, err, "out of memory compacting '%s'", compact->dir);
        }
        compact->is_full = offset_map_space(&compact->rewrite.map) == 0;
    }
    if (run->data.count == 0 && !compact->is_full) {
        compact->mapped_end = run->offset_next;
    }
    return PYR_OK;
}

static enum pyr_err build_map(struct segment_compact *compact)
{
    int64_t end = compact->view.info.end.offset;
    while (has_budget(compact) && compact->mapped_end < end && !compact->is_full) {
        struct segment_run run = {0};
        TRY(read_input_run(compact, &compact->view, compact->mapped_end, &compact->cursor, &run));
        enum pyr_err err = map_run(compact, &run);
        segment_handle_release(run.handle);
        TRY(err);
    }
    return PYR_OK;
}

/* -- Opening a group of segments to merge -- */

static enum pyr_err add_history_entry(struct segment_compact *compact,
                                      const struct digest_entry *point,
                                      uint16_t kind)
{
    if (!IO_RESERVE(compact->io, &compact->history, &compact->history_capacity,
                    compact->history_count + 1)) {
        return err_set(&compact->error, PYR_ERR_NO_MEMORY, "out of memory compacting '%s'",
                       compact->dir);
    }
    struct digest_entry kept = *point;
    kept.kind = kind;
    kept.position = 0;
    compact->history[compact->history_count++] = kept;
    return PYR_OK;
}

/* Collects the running hashes of the log from before compaction. The compacted segment keeps these
 * hashes, so that replicas can still compare their logs. */
struct history_visit {
    struct digest_visitor visit;
    struct segment_compact *compact;
    enum pyr_err err;
};

static void visit_digest_point(struct digest_visitor *visit, const struct digest_entry *point)
{
    struct history_visit *history = container_of(visit, struct history_visit, visit);
    uint16_t kind = point->kind & (DIGEST_ENTRY_EPOCH | DIGEST_ENTRY_STRIDE);
    if (point->offset < history->compact->epochs_start) {
        kind &= (uint16_t)~DIGEST_ENTRY_EPOCH;
    }
    if (kind != 0 && history->err == PYR_OK) {
        history->err = add_history_entry(history->compact, point, kind);
    }
}

/* Collect the running hashes of a segment that has never been compacted. */
static enum pyr_err collect_history(struct segment_compact *compact,
                                    const struct segment_view *view)
{
    struct history_visit history = {.visit.on_entry = visit_digest_point, .compact = compact};
    struct segment_info start =
        segment_info_after(&view->info.identity.log, &view->info.start, view->info.start.clock_ms);
    struct digest_index points = {.io = compact->io,
                                  .digest = view->handle->digest,
                                  .info = &start};
    struct segment_restored restored;
    TRY(digest_index_restore(&points, INT64_MAX, &history.visit, &restored, &compact->error));
    if (!restored.is_valid || !restored.has_end) {
        return err_set(&compact->error, PYR_ERR_CORRUPT, "'%s': a .digest file is corrupt",
                       compact->dir);
    }
    visit_digest_point(&history.visit, &restored.end);
    return history.err;
}

/* Copy the running hashes that an already compacted segment keeps from before compaction, except
 * the hash at the segment's end. Replicas use these hashes to compare their logs. */
static enum pyr_err copy_history(struct segment_compact *compact, const struct segment_view *view)
{
    struct history_visit history = {.visit.on_entry = visit_digest_point, .compact = compact};
    const struct digest_index points = {.io = compact->io,
                                        .digest = view->handle->digest,
                                        .info = &view->info};
    int errnum = digest_index_visit_history(&points, &history.visit);

    if (errnum == ENOMSG) {
        return err_set(&compact->error, PYR_ERR_CORRUPT, "'%s': a .digest file is corrupt",
                       compact->dir);
    }
    TRY(err_check_errno(&compact->error, errnum, "cannot read a .digest file in '%s'",
                        compact->dir));
    return history.err;
}

/* Collect only the leader epochs of a segment, without using its index. */
static enum pyr_err collect_epochs(struct segment_compact *compact, const struct segment_view *view)
{
    const struct segment_outline outline = segment_outline_of(
        compact->io, compact->dir, &view->info, compact->epochs, compact->epoch_count);

    for (size_t row = 0; row < outline.epoch_count; row++) {
        struct digest_entry entry;
        if (segment_outline_epoch_entry(&outline, row, &entry)) {
            TRY(add_history_entry(compact, &entry, DIGEST_ENTRY_EPOCH));
        }
    }
    return PYR_OK;
}

static enum pyr_err open_input(struct segment_compact *compact, struct segment_view *view)
{
    TRY(segment_view_open(view, &compact->error));
    uint32_t count_before = compact->history_count;
    enum pyr_err err =
        view->info.is_cleaned ? copy_history(compact, view) : collect_history(compact, view);

    /* The index cannot be rebuilt while the segment has gaps, so dropping them must not need it. */
    if ((err == PYR_ERR_CORRUPT || err == PYR_ERR_IO) && compact->epochs) {
        compact->history_count = count_before;
        compact->error = (struct pyr_error){0};
        return collect_epochs(compact, view);
    }
    return err;
}

/* Open the input segments, collect their running hashes, and initialize the output's metadata. */
static enum pyr_err open_group(struct segment_compact *compact)
{
    struct group *group = &compact->group;
    compact->history_count = 0;
    for (uint32_t index = 0; index < group->count; index++) {
        struct segment_view *view = &group->views[index];
        enum pyr_err err = open_input(compact, view);
        if (segment_error_is_damage(err) || err == PYR_ERR_IO) {
            compact->report.offset_damaged = view->info.end.offset - 1;
        }
        TRY(err);
    }
    const struct segment_info *last = &group->views[group->count - 1].info;
    struct digest_entry end = last->end;
    end.digest = last->history_digest;
    TRY(add_history_entry(compact, &end, DIGEST_ENTRY_END));
    const struct segment_info *first = &group->views[0].info;
    group->info = segment_info_after(&first->identity.log, &first->start, first->start.clock_ms);
    group->info.is_cleaned = true;
    group->info.is_salvaged = compact->drop.keeps_gaps && !segment_is_compacted(first);
    group->info.history_digest = last->history_digest;
    group->info.history_count = compact->history_count;
    group->info.entry_count = compact->history_count + 1;
    return PYR_OK;
}

/* -- Looking for something to drop in a segment that is not merged -- */

static enum pyr_err filter_batch(struct segment_compact *compact,
                                 struct bytes batch,
                                 struct bytes *ret_kept)
{
    if (compact->drops_gaps) {
        return compact_settle_batch(compact, batch, ret_kept);
    }
    return segment_rewrite_batch(&compact->rewrite, batch, ret_kept);
}

/* Set `must_rewrite` if the filter changes @batch. The rewrite then filters the segment from its
 * start, so restore the counts that it will add to again. */
static enum pyr_err scan_batch(struct segment_compact *compact, struct bytes batch)
{
    struct segment_rewrite *rewrite = &compact->rewrite;
    uint64_t records_dropped = rewrite->records_dropped;
    uint64_t tombstones_dropped = rewrite->tombstones_dropped;
    uint64_t batches_settled = rewrite->batches_settled;
    struct bytes kept = {0};

    enum pyr_err err = filter_batch(compact, batch, &kept);
    if (rewrite->records_dropped > records_dropped ||
        rewrite->tombstones_dropped > tombstones_dropped ||
        rewrite->batches_settled > batches_settled) {
        compact->group.must_rewrite = true;
        rewrite->records_dropped = records_dropped;
        rewrite->tombstones_dropped = tombstones_dropped;
        rewrite->batches_settled = batches_settled;
        rewrite->batches_undecodable = compact->group.undecodable_before;
    }
    if (err != PYR_OK) {
        return err_set(&compact->error, err, "out of memory compacting '%s'", compact->dir);
    }
    return PYR_OK;
}

static enum pyr_err scan_run(struct segment_compact *compact, struct segment_run *run)
{
    struct group *group = &compact->group;
    while (run->data.count > 0 && !group->must_rewrite && has_budget(compact)) {
        struct segment_batch batch = {0};
        struct bytes one = next_batch(&run->data, &batch);
        group->offset = batch.offset_end;
        if (batch_internal_count(one.data) == 0) {
            TRY(scan_batch(compact, one));
        }
    }
    if (run->data.count == 0) {
        group->offset = run->offset_next;
    }
    return PYR_OK;
}

static enum pyr_err scan_input(struct segment_compact *compact)
{
    struct group *group = &compact->group;
    struct segment_view *view = &group->views[0];
    while (group->offset < view->info.end.offset && !group->must_rewrite && has_budget(compact)) {
        struct segment_run run = {0};
        TRY(read_input_run(compact, view, group->offset, &group->cursor, &run));
        enum pyr_err err = scan_run(compact, &run);
        segment_handle_release(run.handle);
        TRY(err);
    }
    return PYR_OK;
}

/* -- Writing the merged segment -- */

static enum pyr_err start_output(struct segment_compact *compact)
{
    struct group *group = &compact->group;
    TRY(segment_writer_open(&group->writer, compact->io, compact->dir, SEGMENT_SUFFIX_CLEANED,
                            &group->info, &compact->error));
    group->writer.writes_log = true;
    group->offset = group->views[0].info.identity.offset_base;
    group->cursor = (struct segment_cursor){0};
    TRY(segment_writer_create_files(&group->writer, &compact->error));
    return segment_writer_history(&group->writer, compact->history, compact->history_count,
                                  &compact->error);
}

static enum pyr_err write_output_run(struct segment_compact *compact, struct segment_run *run)
{
    struct group *group = &compact->group;
    while (run->data.count > 0 && has_budget(compact)) {
        struct segment_batch batch = {0};
        struct bytes kept = {0};
        const char *why = nullptr;
        struct bytes one = next_batch(&run->data, &batch);
        group->offset = batch.offset_end;
        int64_t internal_before = run->internal_count;
        run->internal_count += batch_internal_count(one.data);
        /* A placeholder is never kept: the padding in an earlier gap may have used a part of it. */
        bool keeps_internal = compact->drop.keeps_gaps && batch.record_count > 0;
        if (run->internal_count > internal_before && !keeps_internal) {
            continue;
        }
        enum pyr_err err = filter_batch(compact, one, &kept);
        if (err != PYR_OK) {
            return err_set(&compact->error, err, "out of memory compacting '%s'", compact->dir);
        }
        if (kept.count > 0) {
            TRY(segment_writer_pad(&group->writer, batch.offset_base, internal_before,
                                   &compact->error));
            int64_t clock_ms = group->views[group->input].info.end.clock_ms;
            err = segment_writer_add(&group->writer, kept, clock_ms, &batch, &why, &compact->error);
        } else if (compact->drops_gaps) {
            err = compact_drop_unmarked_batch(compact, one, internal_before);
        }
        if (why) { /* Batches that grew when they were recompressed can overflow the segment. */
            return err_set(&compact->error, PYR_ERR_TOO_LARGE, "cannot compact '%s': %s",
                           compact->dir, why);
        }
        TRY(err);
    }
    if (run->data.count == 0) {
        group->offset = run->offset_next;
    }
    return PYR_OK;
}

static enum pyr_err seal_output(struct group *group,
                                const struct segment_info *last,
                                struct pyr_error *reterr)
{
    TRY(segment_writer_pad(&group->writer, last->end.offset, last->end.internal_count, reterr));
    if (group->info.end.offset < last->end.offset) {
        /* Without its index, the file could not be told from one that was cut off. */
        TRY(segment_writer_add_empty(&group->writer, last->end.offset - 1, 1, last->end.epoch,
                                     reterr));
    }
    ASSERT(group->info.end.offset == last->end.offset);
    group->info.end.epoch = last->end.epoch;
    group->info.end.clock_ms = last->end.clock_ms;
    TRY(segment_writer_seal(&group->writer, reterr));
    return segment_writer_sync(&group->writer, reterr);
}

/* Keep a .log file that is about to be removed open, so that PHASE_FREE can free it in steps. */
static void keep_to_shrink(struct segment_compact *compact, int64_t offset_base)
{
    char path[PATH_BYTES_MAX];
    segment_path(path, compact->dir, offset_base, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE);
    struct io_file *file = io_open_to_shrink(compact->io, path, compact->step_bytes);
    if (file) {
        compact->shrinking[compact->shrinking_count++] = file;
    }
}

/* Seal and sync the output and swap it in. */
static enum pyr_err finish_output(struct segment_compact *compact)
{
    ASSERT(compact->group.writer.memory);
    ASSERT(!compact->group.is_done);
    ASSERT(!compact->group.is_swapping);

    struct group *group = &compact->group;
    const struct segment_info *last = &group->views[group->count - 1].info;
    int64_t offset_base = group->info.identity.offset_base;
    group->is_done = true;
    enum pyr_err err = seal_output(group, last, &compact->error);
    segment_writer_close(&group->writer);
    TRY(err);
    if (compact->log->mirror.is_on) {
        TRY(segment_mirror_stage(compact->io, compact->dir, &group->info, &compact->error));
    }
    struct io_entries entries = {0};
    TRY(io_dir_list(compact->io, compact->dir, &entries, &compact->error));
    for (uint32_t index = 0; index < group->count; index++) {
        keep_to_shrink(compact, group->views[index].info.identity.offset_base);
    }
    err = segment_swap(compact->io, compact->dir, &entries, offset_base, last->end.offset,
                       &compact->error);
    io_entries_free(compact->io, &entries);
    group->is_swapping = err != PYR_OK;
    return err;
}

static enum pyr_err write_inputs(struct segment_compact *compact, struct group *group)
{
    if (!group->writer.memory) {
        TRY(start_output(compact));
    }
    while (has_budget(compact) && group->input < group->count) {
        struct segment_view *view = &group->views[group->input];
        if (group->offset >= view->info.end.offset) {
            group->input++;
            continue;
        }
        struct segment_run run = {0};
        enum pyr_err err = read_input_run(compact, view, group->offset, &group->cursor, &run);
        if (err == PYR_OK) {
            err = write_output_run(compact, &run);
            segment_handle_release(run.handle);
        } else if (err == PYR_ERR_CORRUPT && compact_has_accepted_gaps(compact)) {
            err = compact_drop_gap(compact, view);
        }
        TRY(err);
    }
    if (group->input < group->count) {
        return PYR_OK;
    }
    if (compact->drops_gaps) {
        TRY(compact_prepare_to_drop_gaps(compact));
    }
    return finish_output(compact);
}

static enum pyr_err write_group(struct segment_compact *compact)
{
    ASSERT(compact->group.count > 0);
    ASSERT(compact->group.input <= compact->group.count);
    ASSERT(!compact->group.is_done);

    struct group *group = &compact->group;
    if (!group->must_rewrite) {
        TRY(scan_input(compact));
        if (!group->must_rewrite) {
            group->is_done = group->offset >= group->views[0].info.end.offset;
            return PYR_OK;
        }
    }
    enum pyr_err err = write_inputs(compact, group);
    if (err == PYR_ERR_DISK_FULL && !group->is_swapping) { /* Give the space back. */
        segment_writer_close(&group->writer);
        IGNORE_ERROR(segment_files_remove(compact->io, compact->dir,
                                          group->info.identity.offset_base, SEGMENT_SUFFIX_CLEANED,
                                          nullptr),
                     "recovery removes the files");
    }
    return err;
}

void segment_compact_run(struct segment_compact *compact, uint64_t bytes)
{
    ASSERT(compact->err == PYR_OK);

    /* Allocate the key-to-offset map in the background job, because zeroing it would stall the
     * log's thread. */
    struct segment_rewrite *rewrite = &compact->rewrite;
    if (!rewrite->map.rows && !compact->drops_gaps &&
        offset_map_init(&rewrite->map, compact->io, compact->options.map_bytes,
                        compact->options.seed) != PYR_OK) {
        compact->err =
            err_set(&compact->error, PYR_ERR_NO_MEMORY,
                    "out of memory for the key-to-offset map to compact '%s'", compact->dir);
        return;
    }
    compact->work_end = rewrite->work_bytes + bytes;
    compact->step_bytes = (int64_t)bytes;
    if (compact->phase == PHASE_ABORTS) {
        abort_search_run(&rewrite->aborts);
    } else if (compact->phase == PHASE_BUILD_MAP) {
        compact->err = build_map(compact);
    } else if (compact->phase == PHASE_MARKERS) {
        rewrite->work_bytes += lost_markers_run(&compact->lost_markers, bytes);
    } else if (compact->phase == PHASE_OPEN) {
        compact->err = open_group(compact);
    } else if (compact->phase == PHASE_FREE) {
        struct io_file **file = &compact->shrinking[compact->shrinking_count - 1];
        io_shrink(compact->io, file, compact->step_bytes);
        compact->shrinking_count -= *file ? 0 : 1;
    } else {
        ASSERT(compact->phase == PHASE_WRITE);
        compact->err = write_group(compact);
    }
}
