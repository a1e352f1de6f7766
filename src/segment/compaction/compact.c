/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The compaction state machine. Each phase has a part in segment_compact_next() and a part in
 * segment_compact_run(), which is in compact_run.c. The last three phases repeat for each group of
 * segments to merge.
 *
 *   phase            next(), on the log's thread     run(), on any thread
 *   PHASE_ABORTS     references the next segment     lists its aborted transactions
 *   PHASE_BUILD_MAP  references the next segment     adds its keys to the key-to-offset map
 *   PHASE_MARKERS    references the next segment     looks for lost markers, to drop gaps
 *   PHASE_OPEN       pins files, waits for readers   opens files, reads their stored hashes
 *   PHASE_WRITE      installs the new segment        scans, filters, writes, syncs, swaps
 *   PHASE_FREE       claims the next group           frees the removed files in steps
 */
#include "segment/compaction/compact.h"

#include "base/assert.h"
#include "base/mutant.h"
#include "segment/compaction/compact_internal.h"
#include "segment/internal.h"
#include "segment/read.h"
#include "segment/versions.h"

/* Return the sealed segment that holds @offset, or NULL if there is none or it ends past the
 * compaction's offset_limit. */
static struct segment *eligible_segment(const struct segment_compact *compact, int64_t offset)
{
    const struct segment_log *log = compact->log;
    size_t index = segment_log_index_of(log, offset);
    if (index == log->count) {
        return nullptr;
    }
    struct segment *segment = log->rows[index];
    bool is_sealed =
        segment->state == SEGMENT_STATE_SEALED || segment->state == SEGMENT_STATE_CLEANED;
    return is_sealed && segment->info.end.offset <= compact->options.offset_limit ? segment
                                                                                  : nullptr;
}

static void drop_view(struct segment_compact *compact)
{
    if (compact->view.segment) {
        segment_log_view_release(compact->log, &compact->view);
    }
}

/* Prepare the next step of the search for aborted transactions. Returns false if it has ended. */
static bool next_aborts(struct segment_compact *compact)
{
    struct abort_search *aborts = &compact->rewrite.aborts;

    if (abort_search_next(aborts, compact->log)) {
        return true;
    }
    compact->phase = PHASE_BUILD_MAP;
    compact->error = aborts->error;
    compact->err = aborts->error.code;
    if (segment_error_is_damage(compact->err) || compact->err == PYR_ERR_IO) {
        compact->report.offset_damaged = aborts->offset;
    }
    return false;
}

/* Prepare the next step of the search for lost markers. Returns false if it has ended. */
static bool next_markers(struct segment_compact *compact)
{
    struct lost_markers *search = &compact->lost_markers;

    if (lost_markers_next(search, compact->log)) {
        return true;
    }
    compact->phase = PHASE_FREE; /* Continue by claiming the first segment. */
    compact->error = search->error;
    compact->err = search->error.code;
    if (segment_error_is_damage(compact->err) || compact->err == PYR_ERR_IO) {
        compact->report.offset_damaged = search->offset;
    }
    struct segment_lost_txns *txns = &compact->report.txns;
    txns->committed = search->commits;
    for (size_t index = 0; index < search->count; index++) {
        const struct unmarked_txn *txn = &search->rows[index];
        compact->group_next = MIN(compact->group_next, txn->raw_first);
        segment_txn_list_add(txn->may_be_aborted ? &txns->aborted : &txns->committed,
                             txn->producer_id);
    }
    return false;
}

/* Reference the segment whose keys are mapped next. Returns false if the map is complete. */
static bool next_build_map(struct segment_compact *compact)
{
    ASSERT(compact->mapped_end >= compact->group_next);

    if (compact->view.segment && !compact->is_full &&
        compact->mapped_end < compact->view.info.end.offset) {
        return true;
    }
    drop_view(compact);
    struct segment *segment = eligible_segment(compact, compact->mapped_end);
    if (segment && !compact->is_full) {
        segment_log_take_view(compact->log, segment, &compact->view);
        return true;
    }
    compact->report.offset_end = compact->mapped_end;
    if (compact->rewrite.purge_horizon > compact->mapped_end && !MUTANT(purge_past_the_map)) {
        compact->rewrite.purge_horizon = compact->mapped_end; /* SEG-13 */
    }
    return false;
}

static void release_group(struct segment_compact *compact)
{
    struct group *group = &compact->group;
    segment_writer_close(&group->writer);
    for (uint32_t index = 0; index < group->count; index++) {
        struct segment *segment = group->inputs[index];
        ASSERT(segment->is_claimed);
        ASSERT(segment->views > 0);
        segment_log_view_release(compact->log, &group->views[index]);
        if (group->is_swapping) {
            /* The interrupted swap has renamed the segment's files, so readers could not reopen
             * them. Keep them open. */
            continue;
        }
        segment->is_claimed = false;
        segment_handle_release(segment->pinned);
        segment->pinned = nullptr;
    }
    if (group->is_swapping) {
        /* SEG-6: the segment files are only partly replaced, and only recovery can finish that. */
        compact->log->has_failed = true;
    }
    group->count = 0;
}

/* Choose and claim the next group of segments to merge. Returns false if there is none. */
static bool claim_group(struct segment_compact *compact)
{
    ASSERT(compact->group.count == 0);
    ASSERT(!compact->group.output);

    struct segment_log *log = compact->log;
    struct group *group = &compact->group;
    int64_t offset = compact->group_next;
    uint64_t bytes = 0;
    *group = (struct group){0};
    while (group->count < SEGMENT_COMPACT_INPUTS_MAX && offset < compact->mapped_end) {
        struct segment *segment = eligible_segment(compact, offset);
        if (!segment) {
            break;
        }
        bytes += segment->info.end.position;
        int64_t base = group->count ? group->inputs[0]->info.identity.offset_base : offset;
        bool fits =
            bytes <= (uint64_t)log->bytes_max && segment->info.end.offset - 1 - base <= INT32_MAX;
        if (group->count > 0 && (!fits || compact->drops_gaps)) {
            break;
        }
        ASSERT(!segment->is_claimed);
        group->inputs[group->count] = segment;
        segment_log_take_view(log, segment, &group->views[group->count]);
        segment->is_claimed = true;
        group->count++;
        offset = segment->info.end.offset;
    }
    compact->group_next = offset;
    return group->count > 0;
}

/* Compaction will replace the input segments' files, so opening them by name will no longer be
 * safe. Keep the files open, and make new readers use these open files. Wait until every reader
 * that started earlier has opened the files by name. */
static enum segment_compact_step next_open(struct segment_compact *compact)
{
    struct group *group = &compact->group;
    bool is_waiting = false;
    for (uint32_t index = 0; index < group->count; index++) {
        struct segment *segment = group->inputs[index];
        const struct segment_view *view = &group->views[index];
        ASSERT(view->handle); /* The previous job has opened the files. */
        if (!segment->pinned) {
            segment_handle_acquire(view->handle);
            segment->pinned = view->handle;
        }
        is_waiting = is_waiting || segment->views_unopened > (view->was_open ? 0U : 1U);
    }
    if (is_waiting) {
        return SEGMENT_COMPACT_WAIT; /* SEG-3 */
    }
    group->info.generation = ++compact->log->versions.generation;
    group->output = segment_create(compact->io, &group->info, SEGMENT_STATE_CLEANED);
    if (!group->output || segment_versions_reserve(compact->log, 1) != PYR_OK) {
        compact->err = err_set(&compact->error, PYR_ERR_NO_MEMORY, "out of memory for a segment");
        return SEGMENT_COMPACT_FAILED;
    }
    group->must_rewrite = group->count > 1 || compact_has_accepted_gaps(compact);
    group->offset = group->views[0].info.identity.offset_base;
    group->undecodable_before = compact->rewrite.batches_undecodable;
    compact->phase = PHASE_WRITE;
    return SEGMENT_COMPACT_RUN;
}

/* Replace the input segments with the output in the log's list, if there is an output. */
static void install_output(struct segment_compact *compact)
{
    ASSERT(!compact->group.writer.memory);
    ASSERT(!compact->group.is_swapping);
    ASSERT(compact->group.output);

    struct segment_log *log = compact->log;
    struct group *group = &compact->group;
    uint32_t count = group->count;
    uint64_t input_bytes = 0;
    for (uint32_t index = 0; index < count; index++) {
        input_bytes += group->views[index].info.end.position;
    }
    compact->report.bytes_before += input_bytes;
    int64_t offset_base = group->inputs[0]->info.identity.offset_base;
    release_group(compact);
    if (!group->must_rewrite) {
        compact->report.bytes_after += input_bytes;
        segment_destroy(compact->io, group->output);
    } else {
        compact->report.bytes_after += group->info.end.position;
        size_t first = 0;
        while (log->rows[first]->info.identity.offset_base != offset_base) {
            first++;
            ASSERT(first < log->count);
        }
        group->output->info = group->info;
        segment_log_replace(log, first, first + count, group->output);
    }
    group->output = nullptr;
}

enum segment_compact_step segment_compact_next(struct segment_compact *compact)
{
    ASSERT(segment_job_is_running(compact->log, SEGMENT_JOB_COMPACT));

    if (compact->err == PYR_OK && compact->phase == PHASE_ABORTS && next_aborts(compact)) {
        return SEGMENT_COMPACT_RUN;
    }
    if (compact->phase == PHASE_MARKERS && next_markers(compact)) {
        return SEGMENT_COMPACT_RUN;
    }
    if (compact->err != PYR_OK) {
        return SEGMENT_COMPACT_FAILED;
    }
    switch (compact->phase) {
    case PHASE_ABORTS:
    case PHASE_BUILD_MAP:
        if (next_build_map(compact)) {
            return SEGMENT_COMPACT_RUN;
        }
        break;
    case PHASE_OPEN:
        return next_open(compact);
    case PHASE_WRITE:
        if (!compact->group.is_done) {
            return SEGMENT_COMPACT_RUN;
        }
        install_output(compact);
        compact->phase = PHASE_FREE;
        break;
    case PHASE_MARKERS:
    case PHASE_FREE:
        break;
    case PHASE_DONE:
        return SEGMENT_COMPACT_DONE;
    }
    if (compact->shrinking_count > 0) {
        return SEGMENT_COMPACT_RUN;
    }
    bool has_group = claim_group(compact);
    compact->phase = has_group ? PHASE_OPEN : PHASE_DONE;
    return has_group ? SEGMENT_COMPACT_RUN : SEGMENT_COMPACT_DONE;
}

struct abort_search *segment_compact_aborts(struct segment_compact *compact)
{
    return &compact->rewrite.aborts;
}

bool segment_compact_is_freeing(const struct segment_compact *compact)
{
    return compact->phase == PHASE_FREE;
}

struct segment_dirty segment_compact_dirty(const struct segment_log *log,
                                           int64_t offset_clean,
                                           int64_t offset_limit)
{
    struct segment_dirty dirty = {0};
    for (size_t index = 0; index + 1 < log->count; index++) {
        const struct segment_info *info = &log->rows[index]->info;
        if (info->end.offset <= offset_clean) {
            dirty.clean_bytes += info->end.position;
        } else if (info->end.offset <= offset_limit) {
            dirty.since_ms = dirty.bytes == 0 ? info->start.clock_ms : dirty.since_ms;
            dirty.bytes += info->end.position;
        }
    }
    return dirty;
}

/* Prepare @compact to rewrite every eligible segment. Return false if there is none. */
static bool plan_compaction(struct segment_compact *compact)
{
    const struct segment_compact_options *options = &compact->options;
    const struct segment_log *log = compact->log;

    compact->rewrite.purge_horizon = options->purge_horizon;
    compact->rewrite.keyless_end = options->keyless_end;
    compact->mapped_end = log->count ? log->rows[0]->info.identity.offset_base : 0;
    compact->group_next = compact->mapped_end;
    compact->mapped_end = MAX(compact->mapped_end, options->offset_clean);
    compact->report.offset_end = compact->mapped_end;
    int64_t marker_horizon = MAX(options->purge_horizon, options->marker_horizon);
    /* Earlier compactions have settled every transaction that ends below offset_clean. */
    compact->rewrite.marker_horizon = MIN(marker_horizon, options->offset_clean);
    compact->rewrite.aborts = (struct abort_search){.io = log->io,
                                                    .offset = compact->mapped_end,
                                                    .offset_end = segment_log_end(log).offset,
                                                    .range_end = options->offset_limit,
                                                    .count_max = SEGMENT_COMPACT_ABORTS_MAX};
    return log->count > 0 && eligible_segment(compact, options->is_forced ? compact->group_next
                                                                          : compact->mapped_end);
}

/* Prepare @compact to rewrite the segment of @drop. Return false if that is not eligible. */
static bool plan_drop(struct segment_compact *compact, const struct segment_drop *drop)
{
    const struct segment *segment = eligible_segment(compact, drop->offset);
    if (!segment || segment->info.identity.offset_base > drop->offset) {
        return false;
    }
    compact->drops_gaps = true;
    compact->epochs_start = 0; /* Empty batches should get the epochs of those that they replace. */
    compact->drop = *drop;
    compact->group_next = segment->info.identity.offset_base;
    compact->mapped_end = segment->info.end.offset;
    compact->phase = PHASE_FREE; /* No keys are needed, so continue by claiming the segment. */
    if (drop->settles_transactions) {
        lost_markers_init(&compact->lost_markers, compact->log, &segment->info);
        compact->phase = PHASE_MARKERS;
    }
    return true;
}

/* Copy the log's epochs and the caller's batches, both of which may change before the drop ends.
 * Returns false if out of memory. */
static bool copy_drop_inputs(struct segment_compact *compact)
{
    struct bytes *copies = &compact->drop.copies;

    compact->epochs = segment_log_copy_epochs(compact->log);
    compact->epoch_count = compact->log->epoch_count;
    if (!compact->epochs) {
        return false;
    }
    if (copies->count > 0) {
        compact->copies = io_alloc_raw(compact->io, copies->count, 1);
        if (!compact->copies) {
            return false;
        }
        copies->data = memcpy(compact->copies, copies->data, copies->count);
    }
    return true;
}

enum pyr_err segment_compact_create(struct segment_log *log,
                                    const struct segment_compact_options *options,
                                    struct segment_compact **ret_compact,
                                    struct pyr_error *reterr)
{
    ASSERT(options->offset_clean >= 0);
    ASSERT(options->offset_limit >= 0);

    TRY(segment_log_check(log, reterr));
    TRY(segment_job_check(log, SEGMENT_JOB_COMPACT, reterr));
    struct segment_compact *compact =
        io_alloc(log->io, sizeof *compact, alignof(struct segment_compact));
    if (!compact) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory compacting '%s'", log->dir);
    }
    compact->log = log;
    compact->io = log->io;
    compact->dir = log->dir;
    compact->options = *options;
    compact->epochs_start = segment_log_epochs_start(log);
    compact->report.offset_damaged = -1;
    compact->rewrite.io = log->io;
    bool has_work = options->drop ? plan_drop(compact, options->drop) : plan_compaction(compact);
    if (!has_work) {
        io_free(log->io, compact);
        *ret_compact = nullptr;
        return PYR_OK;
    }
    if (options->drop && !copy_drop_inputs(compact)) {
        io_free(log->io, compact->epochs);
        io_free(log->io, compact);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory repairing '%s'", log->dir);
    }
    segment_job_begin(log, SEGMENT_JOB_COMPACT);
    *ret_compact = compact;
    return PYR_OK;
}

struct segment_compact_report segment_compact_report(const struct segment_compact *compact)
{
    struct segment_compact_report report = compact->report;
    report.records_dropped = compact->rewrite.records_dropped;
    report.tombstones_dropped = compact->rewrite.tombstones_dropped;
    report.batches_undecodable = compact->rewrite.batches_undecodable;
    report.tombstones_end = compact->rewrite.tombstones_end;
    report.markers_end = compact->rewrite.markers_end;
    report.work_bytes = compact->rewrite.work_bytes;
    return report;
}

enum pyr_err segment_compact_error(const struct segment_compact *compact, struct pyr_error *reterr)
{
    segment_copy_error(reterr, &compact->error);
    return compact->err;
}

void segment_compact_destroy(struct segment_compact *compact)
{
    if (!compact) {
        return;
    }
    struct segment_log *log = compact->log;
    drop_view(compact);
    release_group(compact);
    while (compact->shrinking_count > 0) {
        io_close(compact->io, compact->shrinking[--compact->shrinking_count]);
    }
    segment_destroy(compact->io, compact->group.output);
    io_close(compact->io, compact->gap_file.file);
    abort_search_deinit(&compact->rewrite.aborts, log);
    lost_markers_deinit(&compact->lost_markers, log);
    segment_rewrite_deinit(&compact->rewrite);
    io_free(compact->io, compact->buffer.data);
    io_free(compact->io, compact->history);
    io_free(compact->io, compact->epochs);
    io_free(compact->io, compact->copies);
    io_free(compact->io, compact->file_copies);
    segment_job_end(log, SEGMENT_JOB_COMPACT);
    io_free(compact->io, compact);
}
