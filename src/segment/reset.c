/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resets a log: empties it and continues at a later offset.
 *
 * The old segment files are kept until the new log start offset is durable. After a crash before
 * then, recovery starts from the log as it was before the reset, and needs those files.
 */
#include "base/assert.h"
#include "io/grow.h"
#include "segment/internal.h"
#include "segment/remove.h"

struct digest_entry segment_log_boundary(const struct segment_log *log, int64_t offset)
{
    ASSERT(offset >= 0);

    if (log->count == 0) {
        return log->first;
    }
    size_t index = segment_log_index_of(log, offset);
    return log->rows[MIN(index, log->count - 1)]->info.start;
}

struct segment_end segment_log_base(const struct segment_log *log, int64_t offset)
{
    const struct digest_entry start = segment_log_boundary(log, offset);

    return (struct segment_end){.segment = start.offset,
                                .offset = start.offset,
                                .digest = start.digest,
                                .epoch = start.epoch,
                                .internal_count = start.internal_count};
}

enum pyr_err segment_log_reset_check(struct segment_log *log, struct pyr_error *reterr)
{
    TRY(segment_log_check(log, reterr));
    TRY(segment_job_check(log, SEGMENT_JOB_RESET, reterr));
    /* Reserve space to remember the current segments for later deletion. */
    if (!IO_RESERVE(log->io, &log->pre_reset, &log->pre_reset_capacity,
                    log->pre_reset_count + log->count)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory emptying '%s'", log->dir);
    }
    return PYR_OK;
}

void segment_log_reset(struct segment_log *log, const struct segment_end *new_start)
{
    ASSERT(new_start->offset >= segment_log_end_entry(log).offset);
    ASSERT(new_start->segment == new_start->offset && new_start->bytes == 0);
    ASSERT(log->pre_reset_count + log->count <= log->pre_reset_capacity);

    for (size_t index = 0; index < log->count; index++) {
        log->pre_reset[log->pre_reset_count++] = log->rows[index]->info.identity.offset_base;
    }
    segment_log_drop(log, 0, log->count);
    log->epochs_dirty |= log->epoch_count > 0;
    log->epoch_count = 0;
    log->pre_reset_end = new_start->offset;
    log->first = (struct digest_entry){.offset = new_start->offset,
                                       .digest = new_start->digest,
                                       .epoch = new_start->epoch,
                                       .internal_count = new_start->internal_count};
    log->synced = *new_start;
}

bool segment_pre_reset_removal_plan(struct segment_log *log, struct segment_removal *job)
{
    if (log->pre_reset_count == 0 || log->offset_start < log->pre_reset_end) {
        return false;
    }
    size_t count = MIN(log->pre_reset_count, SEGMENT_REMOVE_MAX);
    memcpy(job->bases, log->pre_reset, count * sizeof job->bases[0]);
    job->count = (uint32_t)count;
    log->pre_reset_count -= count;
    memmove(log->pre_reset, log->pre_reset + count,
            log->pre_reset_count * sizeof log->pre_reset[0]);
    segment_job_begin(log, SEGMENT_JOB_REMOVE);
    return true;
}
