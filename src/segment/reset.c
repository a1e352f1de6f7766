/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resets a log: empties it and continues at a later offset.
 *
 * The old segment files stay until the new log start offset is durable, because recovery after a
 * crash would still need them for the old recovery point.
 */
#include "base/assert.h"
#include "segment/internal.h"
#include "segment/remove.h"

struct segment_end segment_log_base(const struct segment_log *log, int64_t offset)
{
    ASSERT(offset >= 0);

    size_t index = segment_log_index_of(log, offset);
    index = index == log->count && log->count > 0 ? index - 1 : index;
    const struct segment_point *start =
        index < log->count ? &log->rows[index]->shape.start : &log->first;
    ASSERT(index == log->count || start->offset == log->rows[index]->shape.identity.offset_base);
    return (struct segment_end){.segment = start->offset,
                                .offset = start->offset,
                                .digest = start->digest,
                                .epoch = start->epoch};
}

/* Reserve space to remember the current segments for later deletion. */
static enum pyr_err left_reserve(struct segment_log *log)
{
    size_t count = log->left_count + log->count;
    ASSERT(log->left_count <= log->left_capacity);

    if (count <= log->left_capacity) {
        return PYR_OK;
    }
    int64_t *left = io_alloc(log->io, count * sizeof *left, _Alignof(int64_t));
    if (!left) {
        return PYR_ERR_NO_MEMORY;
    }
    if (log->left_count > 0) {
        memcpy(left, log->left, log->left_count * sizeof *left);
    }
    io_free(log->io, log->left);
    log->left = left;
    log->left_capacity = count;
    return PYR_OK;
}

enum pyr_err segment_log_restart_check(struct segment_log *log, struct pyr_error *reterr)
{
    enum pyr_err err = segment_log_check(log, reterr);
    bool is_busy = log->is_appending || log->is_syncing || log->is_preparing ||
                   log->is_truncating || log->is_removing || log->is_compacting;
    if (err != PYR_OK || is_busy) {
        return err != PYR_OK ? err
                             : err_set(reterr, PYR_ERR_BUSY,
                                       "another operation on '%s' is in progress", log->folder);
    }
    err = left_reserve(log);
    return err == PYR_OK ? err : err_set(reterr, err, "no memory to empty '%s'", log->folder);
}

void segment_log_restart(struct segment_log *log, const struct segment_end *place)
{
    ASSERT(place->offset >= segment_log_point(log).offset);
    ASSERT(place->segment == place->offset && place->bytes == 0);
    ASSERT(log->left_count + log->count <= log->left_capacity);

    for (size_t index = 0; index < log->count; index++) {
        log->left[log->left_count++] = log->rows[index]->shape.identity.offset_base;
    }
    segment_log_drop(log, 0, log->count);
    segment_log_cut_epochs(log, 0);
    log->left_end = place->offset;
    log->first = (struct segment_point){.offset = place->offset,
                                        .digest = place->digest,
                                        .epoch = place->epoch};
    log->synced = *place;
}

bool segment_left_plan(struct segment_log *log, struct segment_removal *job)
{
    ASSERT(!log->is_removing);
    ASSERT(job->count == 0);

    if (log->left_count == 0 || log->offset_start < log->left_end) {
        return false;
    }
    size_t count = log->left_count < SEGMENT_REMOVE_MAX ? log->left_count : SEGMENT_REMOVE_MAX;
    memcpy(job->bases, log->left, count * sizeof job->bases[0]);
    job->count = (uint32_t)count;
    log->left_count -= count;
    memmove(log->left, log->left + count, log->left_count * sizeof log->left[0]);
    log->is_removing = true;
    return true;
}
