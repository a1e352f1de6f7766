/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Time- and size-based retention.
 *
 * To measure the age of segments, the leader periodically writes the current time into the log,
 * ignoring unconfirmed jumps of the system clock. Producer timestamps can only delay expiry. So
 * neither one bad clock nor a faulty producer can cause data to be deleted early. A segment with no
 * recorded time is treated as having the same age as the oldest segment that has one.
 *
 * The log start offset is advanced and checkpointed first. Segments below it are then renamed to
 * *.deleted, oldest first, and unlinked.
 */
#include "base/assert.h"
#include "io/by_path.h"
#include "io/expiry_clock.h"
#include "segment/internal.h"
#include "segment/remove.h"
#include "segment/state_file.h"

/* Return the retention timestamp (the time from which a segment's age is measured) of the first
 * segment that has one, or INT64_MAX if none does. Retention also uses this timestamp for all
 * segments before that one. */
static int64_t first_clock_ms(const struct segment_log *log)
{
    for (size_t index = 0; index < log->count; index++) {
        if (log->rows[index]->info.end.clock_ms > 0) {
            return log->rows[index]->info.end.clock_ms;
        }
    }
    return INT64_MAX;
}

/* Return the time from which the age of a segment counts, which is @clock_ms, the log's clock when
 * it was written.
 *
 * The exception is an embedded store that version 0.3.0 or earlier has created. Its clock fell
 * behind with each downtime, so only the records' timestamps show that they are young. Those after
 * @now_ms are ignored. */
static int64_t written_ms(const struct segment_log *log,
                          const struct segment_info *info,
                          int64_t clock_ms,
                          int64_t now_ms)
{
    if (!log->files->has_old_clocks || info->end.timestamp_max <= clock_ms) {
        return clock_ms;
    }
    int64_t skew_ms = expiry_clock_skew_ms(log->io);
    int64_t newest_ms = info->end.timestamp_max - MAX(skew_ms, 0);
    bool was_behind = newest_ms > clock_ms && newest_ms - clock_ms > CLOCK_STEP_MS_MAX;
    return was_behind && newest_ms - CLOCK_STEP_MS_MAX <= now_ms ? newest_ms : clock_ms;
}

int64_t segment_retention_start(const struct segment_log *log,
                                const struct segment_retention *retention)
{
    uint64_t bytes = segment_log_bytes(log);
    int64_t start = log->offset_start;
    int64_t clock_ms = first_clock_ms(log);
    ASSERT(retention->age_max_ms >= 0);
    for (size_t index = 0; index + 1 < log->count; index++) {
        const struct segment_info *info = &log->rows[index]->info;
        clock_ms = MAX(info->end.clock_ms, clock_ms);
        int64_t since_ms = written_ms(log, info, clock_ms, retention->clock_ms);
        bool is_old = retention->age_max_ms > 0 && retention->clock_ms > since_ms &&
                      retention->clock_ms - since_ms > retention->age_max_ms;
        bool is_above =
            retention->bytes_max > 0 && bytes - info->end.position >= retention->bytes_max;
        if ((!is_old && !is_above) || info->end.offset > retention->offset_limit) {
            break;
        }
        bytes -= info->end.position;
        start = MAX(info->end.offset, start);
    }
    return start;
}

struct segment_extent segment_log_extent(const struct segment_log *log,
                                         int64_t offset_start,
                                         int64_t oldest_bytes_min)
{
    struct segment_extent extent = {0};

    for (size_t index = 0; index < log->count; index++) {
        const struct segment_info *info = &log->rows[index]->info;
        if (info->end.offset <= offset_start) {
            continue;
        }
        extent.bytes += info->end.position;
        extent.count++;
        if (extent.since_ms == 0) {
            extent.since_ms = info->start.clock_ms;
        }
        /* The batch that moves the log start can begin a new segment, which has no records. */
        const struct digest_entry *log_end = &log->rows[log->count - 1]->info.end;
        if (digest_entry_record_offset(&info->end) == digest_entry_record_offset(log_end)) {
            continue;
        }
        extent.closed_bytes = extent.bytes;
        if (extent.oldest_bytes <= oldest_bytes_min) {
            extent.oldest_bytes = extent.bytes;
            extent.oldest_end = info->end;
        }
    }
    return extent;
}

int64_t segment_retention_due_ms(const struct segment_log *log,
                                 int64_t offset_start,
                                 int64_t age_max_ms,
                                 int64_t now_ms)
{
    ASSERT(age_max_ms > 0);

    int64_t clock_ms = first_clock_ms(log);
    for (size_t index = 0; index + 1 < log->count; index++) {
        const struct segment_info *info = &log->rows[index]->info;
        clock_ms = MAX(info->end.clock_ms, clock_ms);
        if (info->end.offset > offset_start) {
            clock_ms = written_ms(log, info, clock_ms, now_ms);
            return add_saturating(add_saturating(clock_ms, age_max_ms), 1);
        }
    }
    return INT64_MAX;
}

int64_t segment_roll_due_ms(const struct segment_log *log, int64_t *ret_base)
{
    const struct segment *last = segment_log_last(log);
    if (!last || last->info.end.position == 0 || log->age_max_ms <= 0) {
        return INT64_MAX;
    }
    *ret_base = last->info.identity.offset_base;
    return add_saturating(last->info.start.clock_ms, log->age_max_ms);
}

void segment_removal_add_deleted_state(struct segment_log *log)
{
    log->has_deleted_state = true;
}

bool segment_removal_plan(struct segment_log *log, struct segment_removal *job)
{
    size_t end = 0;
    if (!segment_job_may_start(log, SEGMENT_JOB_REMOVE)) {
        return false;
    }
    *job = (struct segment_removal){.io = log->io, .dir = log->dir};
    if (log->retired_count > 0 || log->has_deleted_state) {
        job->has_deleted_state = log->has_deleted_state;
        log->has_deleted_state = false;
        memcpy(job->bases, log->retired, sizeof job->bases);
        job->count = log->retired_count;
        job->is_unlink_phase = true;
        log->retired_count = 0;
        segment_job_begin(log, SEGMENT_JOB_REMOVE);
        return true;
    }
    if (segment_pre_reset_removal_plan(log, job)) {
        return true;
    }
    while (end + 1 < log->count && job->count < SEGMENT_REMOVE_MAX) {
        const struct segment *segment = log->rows[end];
        bool is_removable =
            segment->info.end.offset <= log->offset_start && !segment->is_claimed &&
            (segment->state == SEGMENT_STATE_SEALED || segment->state == SEGMENT_STATE_CLEANED);
        if (!is_removable) {
            break;
        }
        job->bases[job->count++] = segment->info.identity.offset_base;
        job->bytes += segment->info.end.position;
        end++;
    }
    if (job->count == 0) {
        return false;
    }
    segment_log_drop(log, 0, end);
    ASSERT(log->count > 0);
    segment_log_trim_epochs(log, log->rows[0]->info.identity.offset_base);
    segment_job_begin(log, SEGMENT_JOB_REMOVE);
    return true;
}

/* Rename the segments to *.deleted, oldest first. */
static enum pyr_err retire(struct segment_removal *job)
{
    for (uint32_t index = 0; index < job->count; index++) {
        TRY(segment_files_rename(job->io, job->dir, job->bases[index], SEGMENT_SUFFIX_NONE,
                                 SEGMENT_SUFFIX_DELETED, &job->error));
    }
    return io_dir_sync(job->io, job->dir, &job->error);
}

static void remove_files(struct segment_removal *job, int64_t offset_base)
{
    for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
        char path[PATH_BYTES_MAX];
        segment_path(path, job->dir, offset_base, kind, SEGMENT_SUFFIX_DELETED);
        IGNORE_ERROR(io_remove(job->io, path), "recovery deletes the file");
    }
}

/* Unlink the next segment, and keep its .log open so that it can shrink. */
static void unlink_next(struct segment_removal *job, int64_t step_bytes)
{
    char path[PATH_BYTES_MAX];
    int64_t base = job->bases[job->unlinked_count++];

    segment_path(path, job->dir, base, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_DELETED);
    job->shrinking = io_open_to_shrink(job->io, path, step_bytes);
    remove_files(job, base);
}

bool segment_removal_step(struct segment_removal *job, int64_t step_bytes)
{
    ASSERT(job->count <= SEGMENT_REMOVE_MAX);

    if (!job->is_unlink_phase) {
        job->is_unlink_phase = true;
        job->err = retire(job);
        return job->err == PYR_OK;
    }
    if (job->shrinking) {
        io_shrink(job->io, &job->shrinking, step_bytes);
    } else if (job->unlinked_count < job->count) {
        unlink_next(job, step_bytes);
    }
    if (job->shrinking || job->unlinked_count < job->count) {
        return true;
    }
    if (job->has_deleted_state) {
        IGNORE_ERROR(state_file_remove(job->io, job->dir, SEGMENT_DELETED_FILE_NAME, nullptr),
                     "a leftover file is ignored");
    }
    return false;
}

void segment_removal_run(struct segment_removal *job)
{
    bool is_unlink_phase = job->is_unlink_phase;
    while (segment_removal_step(job, INT64_MAX) && is_unlink_phase) {
    }
}

enum pyr_err segment_removal_apply(struct segment_log *log,
                                   struct segment_removal *job,
                                   struct pyr_error *reterr)
{
    ASSERT(job->dir == log->dir);
    ASSERT(job->is_unlink_phase);
    segment_job_end(log, SEGMENT_JOB_REMOVE);
    if (job->err != PYR_OK) {
        /* The segments are already out of the log; the next startup deletes any files left. */
        segment_copy_error(reterr, &job->error);
    }
    return job->err;
}
