/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retention: advances the log start offset and removes the segments below it.
 *
 * All logs are checked from shard_step(), at most once a second; partition/shard/idle_timer.c wakes
 * an idle shard for this.
 *
 *   1. A new start offset is chosen by age, by size, or by partition_delete_before().
 *      Reads below it fail from then on.
 *   2. A checkpoint makes the new start offset durable. With many active logs it can take minutes
 *      to start, unless disk space is low (checkpoint_request_paced()).
 *   3. Whole segments below it are renamed to *.deleted and unlinked, by a background job.
 *
 * After a crash before step 2, the old start offset and all files remain. After a later crash, the
 * next open removes the files.
 *
 * For a replicated log the leader performs step 1 and records it in the log
 * (partition/replica/log_start.c). Each replica performs steps 2 and 3 itself.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/cleanup/internal.h"
#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/replica.h"
#include "partition/replica/tier.h"

enum pyr_err partition_delete_before(struct partition *partition,
                                     int64_t offset,
                                     struct pyr_error *reterr)
{
    TRY(partition_check(partition, reterr));
    if (partition->is_replicated) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s': only the leader can advance the start of a replicated log",
                       partition->name);
    }
    if (offset > partition->offset_committed) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "log '%s': offset %" PRId64 " is past the high watermark %" PRId64,
                       partition->name, offset, partition->offset_committed);
    }
    if (offset > partition->offset_start) {
        partition_advance_start(partition, offset, record_offset_of(offset, 0));
        checkpoint_request_paced(partition->shard);
    }
    return PYR_OK;
}

int64_t retention_limit(uint64_t limit)
{
    return (int64_t)MIN(limit, (uint64_t)INT64_MAX);
}

int64_t retention_age_ms(uint64_t limit_ms)
{
    int64_t age_ms = retention_limit(limit_ms);
    bool has_space =
        age_ms < INT64_MAX - CLOCK_RECORD_INTERVAL_MS && !MUTANT(expires_by_stamp_alone);
    return age_ms > 0 && has_space ? age_ms + CLOCK_RECORD_INTERVAL_MS : age_ms;
}

/* Return the retention limit for the data on this disk. @total is the topic's limit, and @local is
 * the separate limit that a tiered topic may have for local data. 0 means no limit. */
static uint64_t local_limit(const struct partition *partition, uint64_t total, uint64_t local)
{
    if (!partition->options.is_tiered || local == 0) {
        return total;
    }
    return total == 0 ? local : MIN(local, total);
}

static struct segment_retention local_retention(const struct partition *partition)
{
    const struct partition_options *options = &partition->options;
    uint64_t age_ms = local_limit(partition, options->retention_ms, options->local_retention_ms);
    return (struct segment_retention){
        .clock_ms = partition->clock.newest_ms,
        .age_max_ms = retention_age_ms(age_ms),
        .bytes_max =
            local_limit(partition, options->retention_bytes, options->local_retention_bytes),
        .offset_limit = partition->replica ? replica_deletion_limit(partition->replica)
                                           : partition->offset_committed};
}

static bool has_only_clock_records(const struct partition *partition, int64_t offset)
{
    ASSERT(partition->clock.idle_start <= partition->clock.idle_end);
    ASSERT(partition->clock.idle_end <= partition->offset_end);

    return partition->clock.idle_end == partition->offset_end &&
           offset >= partition->clock.idle_start;
}

/* Return the time at which a segment of @partition expires or must roll, or INT64_MAX if none will.
 * That happens only once the log has recorded this time in a clock record (log/clock.c). */
static int64_t next_expiry_ms(const struct partition *partition)
{
    const struct partition_options *options = &partition->options;
    int64_t wanted_ms = INT64_MAX;
    if (options->is_replicated && !replica_can_propose(partition->replica)) {
        return INT64_MAX;
    }
    if (has_only_clock_records(partition, partition->offset_start) ||
        partition->offset_start == partition->offset_end) {
        return INT64_MAX;
    }
    const struct segment_retention retention = local_retention(partition);
    /* If the oldest segment is not uploaded yet, it cannot be deleted however old it gets. */
    bool awaits_upload =
        options->is_tiered && segment_log_segment_of(partition->segments, retention.offset_limit) <=
                                  partition->offset_start;
    if (retention.age_max_ms > 0 && (!awaits_upload || partition->clock.newest_ms == 0)) {
        /* Segments age only by the times that the log records. If it has recorded none yet, it must
         * do so at once; otherwise its data would never expire. */
        wanted_ms =
            partition->clock.newest_ms == 0
                ? 0
                : segment_retention_due_ms(partition->segments, partition->offset_start,
                                           retention.age_max_ms, partition->clock.newest_ms);
    }
    int64_t base = 0;
    int64_t roll_ms = segment_roll_due_ms(partition->segments, &base);
    /* Consider rolling the segment only if all appended data has been written to it. A pending
     * write may roll the segment itself, and if it does not, this check runs again after it. */
    bool may_roll = partition->offset_written == partition->offset_end &&
                    !has_only_clock_records(partition, base);
    return may_roll ? MIN(roll_ms, wanted_ms) : wanted_ms;
}

/* Segments age only by the times recorded in the log. So record the current time in an idle log, if
 * that would expire or roll a segment. */
static void retention_advance_clock(struct partition *partition)
{
    int64_t wanted_ms = next_expiry_ms(partition);
    if (wanted_ms == INT64_MAX || cache_is_reserved(&partition->cached) ||
        !clock_is_due(partition) || partition_now_ms(partition) < wanted_ms) {
        return;
    }
    if (clock_append_record(partition, nullptr) == PYR_OK) {
        shard_kick(partition->shard);
        shard_wake_replica(partition);
    } /* If the append has failed, the next retention check tries again. */
}

/* Return the log start offset that age and size retention call for, capped at @limit. */
static int64_t wanted_start(const struct partition *partition, int64_t limit)
{
    ASSERT(limit <= partition->offset_committed);

    struct segment_retention retention = local_retention(partition);
    retention.offset_limit = MIN(retention.offset_limit, limit);
    return segment_retention_start(partition->segments, &retention);
}

/* On the leader, propose @start as the log start offset, or a lower one if a lagging voter still
 * needs the data. On failure, the next retention check retries. */
static void propose_log_start(struct partition *partition, int64_t start)
{
    int64_t limit = replica_start_limit(partition->replica, start);
    if (limit < start) {
        start = limit > 0 ? wanted_start(partition, limit) : 0;
    }
    if (start > partition->offset_start) {
        struct replica_proposal proposal;
        IGNORE_ERROR(replica_delete_before(partition->replica, start, &proposal, nullptr),
                     "the next check of retention tries again");
    }
}

static void retention_apply(struct partition *partition)
{
    const struct partition_options *options = &partition->options;
    if (partition->is_deleting) {
        return;
    }
    segment_memory_update(partition);
    if (partition->is_inline && inline_end_ms(partition) <= partition_now_ms(partition)) {
        inline_request_dir(partition);
    }
    retention_advance_clock(partition);
    replica_expire_producers(partition->replica);
    flush_roll_idle(partition);
    if (partition->shard->files.checks_files) {
        /* Do not wait for a checkpoint: a node survives the deletion only of a sealed segment. */
        flush_seal_rolled(partition);
    }
    if (options->retention_ms == 0 && options->retention_bytes == 0 && !options->is_tiered) {
        return;
    }
    int64_t start = wanted_start(partition, partition->offset_committed);
    if (start > partition->offset_start && partition->is_replicated) {
        propose_log_start(partition, start);
    } else if (start > partition->offset_start) {
        enum pyr_err err = partition_delete_before(partition, start, nullptr);
        ASSERT(err == PYR_OK);
    }
}

/* Return when @partition next needs a retention check, or IO_TIME_NEVER if nothing is due to
 * expire. */
static uint64_t check_due_ns(struct partition *partition, uint64_t now_ns)
{
    int64_t wanted_ms = partition->is_deleting ? INT64_MAX : next_expiry_ms(partition);
    if (wanted_ms == INT64_MAX && partition->is_inline) {
        wanted_ms = inline_end_ms(partition);
    }
    if (!partition->is_deleting) {
        wanted_ms = MIN(wanted_ms, replica_producers_due_ms(partition->replica));
    }
    if (wanted_ms == INT64_MAX) {
        return IO_TIME_NEVER;
    }
    int64_t now_ms = partition_now_ms(partition);
    uint64_t wait_ms = wanted_ms > now_ms ? (uint64_t)(wanted_ms - now_ms) : 0;
    return wait_ms < RETENTION_CHECK_MAX_NS / 1000000 ? now_ns + wait_ms * 1000000
                                                      : now_ns + RETENTION_CHECK_MAX_NS;
}

static void removal_apply(struct shard *shard, struct work *work)
{
    struct partition *partition = work->partition;
    struct pyr_error error;
    enum pyr_err err = segment_removal_apply(partition->segments, &work->as.removal, &error);
    shard_report_job(shard, partition, "deleting old segments",
                     err == PYR_OK ? nullptr : error.message);
    if (err != PYR_OK) {
        /* The next startup deletes these segments. Later ones wait until the log start advances. */
        partition->has_removal = false;
        return;
    }
    shard->progress++;
}

/* Return a free job slot, or NULL. Only one removal runs at a time, because slow unlinks would
 * otherwise take the slots that flushes need. */
static struct work *removal_slot(struct shard *shard)
{
    for (size_t index = 0; index < SHARD_JOBS_MAX; index++) {
        const struct work *work = &shard->works[index];
        if (work->state != WORK_STATE_FREE && work->kind == WORK_REMOVE) {
            return nullptr;
        }
    }
    return shard_work_free(shard);
}

/* Start removing the expired segments of the logs of @shard, continuing at the log where the last
 * call stopped. Stop as soon as no background job slot is free, so that a shard with thousands of
 * logs does not scan them all in every event loop iteration. */
static void removals_start(struct shard *shard)
{
    if (!shard->retention.removal_next && shard->retention.has_removals) {
        shard->retention.removal_next = shard->partitions;
        shard->retention.removal_start_ns = io_now_mono_ns(shard->io);
        shard->retention.has_removals = false;
    }
    for (; shard->retention.removal_next;
         shard->retention.removal_next = shard->retention.removal_next->next) {
        struct partition *at = shard->retention.removal_next;
        bool is_due = at->has_removal && !at->is_deleting;
        struct work *work = is_due ? removal_slot(shard) : nullptr;
        if (is_due && !work) {
            return;
        }
        if (work && segment_removal_plan(at->segments, &work->as.removal)) {
            work_assign(work, WORK_REMOVE, at);
            work->apply = removal_apply;
            work_start(work, shard);
        } else if (work) {
            at->has_removal = false;
        }
        if (at->has_removal) {
            shard->retention.has_removals = true;
        }
    }
}

void retention_skip_log(const struct partition *partition)
{
    if (partition->shard->retention.removal_next == partition) {
        partition->shard->retention.removal_next = partition->next;
    }
}

void shard_retention_step(struct shard *shard)
{
    uint64_t now_ns = io_now_mono_ns(shard->io);
    bool is_due = shard_check_begin(shard, now_ns);
    if (is_due) {
        shard_clock_check(shard);
    }
    shard_compaction_step(shard, is_due);
    uint64_t due_ns = shard->cleaner.wake_ns;
    for (struct partition *at = is_due ? shard->partitions : nullptr; at; at = at->next) {
        if (!shard->is_stopping) {
            retention_apply(at);
            uint64_t log_due_ns = check_due_ns(at, now_ns);
            due_ns = MIN(log_due_ns, due_ns);
        }
        if (at->has_removal) {
            shard->retention.has_removals = true;
        }
    }
    removals_start(shard);
    if (is_due) {
        shard_check_done(shard, due_ns);
    }
}
