/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Flushes the write cache to segments in large writes.
 *
 * A log with unflushed bytes is in the shard's dirty list. It is flushed when its oldest byte has
 * waited buffer_time_ns, when enough has accumulated, when an append needs cache space, or for a
 * checkpoint. Flushed data stays cached for readers until it is evicted.
 *
 * The WAL has made the data durable already, so a shard with many dirty logs defers their flushes
 * beyond buffer_time_ns. The number of writes then depends on the bytes appended, and not on the
 * number of logs.
 *
 * On a full disk the data stays in the cache and the WAL, appends to unreplicated logs are
 * rejected, and a timer retries the flush. The same timer retries it if memory or file descriptors
 * have run out. An unreadable block at the end of a file is rewritten (SEG-19). Any other I/O
 * error fails the shard (SEG-6), and so does a file that was deleted under a node (SEG-22).
 *
 * Losing records of a node's metadata could bring back a removed permission, so an operator may not
 * accept such a loss. A metadata log without other replicas is therefore flushed and synced at
 * once, and recovery finds its batches in the segments if the WAL is lost (recovery/holes.h).
 *
 * Invariants:
 *   FLU-1  A change to the only copy of a node's metadata is acknowledged only when it is in a
 *          synced segment, unless no segment can be written.
 */
#include <stdio.h>

#include "base/assert.h"
#include "partition/shard/flush_parts.h"
#include "partition/shard/flushed_config.h"
#include "partition/shard/internal.h"
#include "segment/remove.h"
#include "segment/repair/mirror_repair.h"

void flush_request(struct shard *shard)
{
    shard->flush.is_requested = true;
    shard->flush.requested_ns = io_now_mono_ns(shard->io);
}

void shard_flush_request(struct shard *shard)
{
    flush_request(shard);
    shard->inline_logs.is_cache_short = true;
}

struct partition *dirty_first(const struct shard *shard)
{
    return LIST_FRONT(&shard->flush.dirty, struct partition, flush.link);
}

/* Return how much longer than options.buffer_time_ns a log's flush may be delayed, provided that
 * the cache has space. The delay grows with the number of logs that have data to flush. */
static uint64_t deferral_ns(const struct shard *shard)
{
    uint64_t buffer_ns = shard->options.buffer_time_ns;
    uint64_t factor = shard->cache.active_logs / FLUSH_LOGS_PER_BUFFER_TIME;
    if (factor <= 1 || buffer_ns >= FLUSH_DELAY_NS_MAX || shard->is_space_low) {
        return 0;
    }
    return MIN(factor * buffer_ns, FLUSH_DELAY_NS_MAX) - buffer_ns;
}

uint64_t flush_deferred_bytes(const struct shard *shard)
{
    ASSERT(shard->flush.bytes <= shard->cache.bytes_unwritten);

    uint64_t bytes_max = deferral_ns(shard) > 0 ? shard->cache.bytes_max / FLUSH_DEFERRED_SHARE : 0;
    return MIN(shard->flush.bytes, bytes_max);
}

/* Return when the unflushed data of @partition is old enough to be flushed. While the shard has too
 * much unflushed data, the extra delay of deferral_ns() does not apply. */
static uint64_t flush_due_ns(const struct partition *partition)
{
    const struct shard *shard = partition->shard;
    bool may_defer = shard->flush.bytes <= shard->cache.bytes_max / FLUSH_DEFERRED_SHARE;
    return partition->flush.since_ns + shard->options.buffer_time_ns +
           (may_defer ? deferral_ns(shard) : 0);
}

/* Return when the next flush is due. */
static uint64_t flush_deadline_ns(const struct shard *shard)
{
    if (shard->is_disk_full) {
        return shard->disk_retry_ns; /* The disk is full, so all flushes wait. */
    }
    if (shard->flush.shortage_retry_ns > io_now_mono_ns(shard->io)) {
        return shard->flush.shortage_retry_ns;
    }
    const struct partition *first = dirty_first(shard);
    return first ? flush_due_ns(first) : IO_TIME_NEVER;
}

static void shard_flush_timer(struct shard *shard)
{
    uint64_t deadline_ns = flush_deadline_ns(shard);
    if (deadline_ns == IO_TIME_NEVER) {
        io_timer_stop(shard->loop, &shard->flush.timer);
        return;
    }
    io_timer_start(shard->loop, &shard->flush.timer, deadline_ns);
}

/* -- Immediate flushes -- */

static bool cannot_flush(const struct shard *shard)
{
    return shard->is_disk_full || shard->flush.shortage_count > 0;
}

int64_t flush_acknowledgeable_end(const struct partition *partition)
{
    if (!flush_is_immediate(partition)) {
        return INT64_MAX;
    }
    /* Do not hold back acknowledgements for a flush that cannot run now. On a full disk, that could
     * deadlock: the operator may have to delete a topic to free space, and the deletion is itself a
     * write to the metadata log. */
    if (cannot_flush(partition->shard) || partition->is_inline) {
        return INT64_MAX;
    }
    return partition->offset_synced;
}

/* Call when flushes have become impossible. Wakes the replicas of the metadata logs, which may be
 * delaying acknowledgements until a flush completes. */
static void wake_metadata_logs(const struct shard *shard)
{
    for (const struct partition *at = shard->partitions; at; at = at->next) {
        if (at->is_metadata) {
            shard_wake_replica(at);
        }
    }
}

/* -- The dirty list -- */

/* The dirty list holds the logs that have data to flush, oldest data first. A log moves to the
 * front if it has FLUSH_BYTES_TARGET unflushed bytes, or if it must be flushed at once
 * (flush_is_immediate()). An unreplicated log joins the list on append, and a replicated log on
 * commit (PAR-9). */

static void dirty_unlink(struct partition *partition)
{
    if (list_is_linked(&partition->flush.link)) {
        list_remove(&partition->flush.link);
    }
}

static void dirty_link(struct partition *partition, bool is_front)
{
    if (is_front) {
        list_push_front(&partition->shard->flush.dirty, &partition->flush.link);
    } else {
        list_push_back(&partition->shard->flush.dirty, &partition->flush.link);
    }
}

/* Recompute how many bytes of @partition are ready to be flushed, and update the shard's totals. */
static void count_ready_bytes(struct partition *partition)
{
    struct shard *shard = partition->shard;
    size_t bytes = partition->cached.bytes_unwritten;
    if (partition->is_replicated) {
        bytes -= cache_bytes_from(&partition->cached, partition->offset_committed,
                                  &partition->commit_cursor);
    }
    bool was_active = partition->flush.bytes > 0;
    bool is_active = bytes > 0;
    if (is_active && !was_active) {
        shard->cache.active_logs++;
    } else if (was_active && !is_active) {
        shard->cache.active_logs--;
    }
    shard->flush.bytes += bytes - partition->flush.bytes;
    partition->flush.bytes = bytes;
}

void shard_dirty(struct shard *shard, struct partition *partition)
{
    ASSERT(partition->cached.bytes_unwritten > 0);

    if (partition->is_inline && partition->cached.bytes > BLOCK_BYTES) {
        inline_request_dir(partition);
    }
    if (!partition->is_inline || partition->wants_dir) {
        count_ready_bytes(partition);
    }
    if (partition->is_inline) {
        return;
    }
    if (!list_is_linked(&partition->flush.link)) {
        partition->flush.since_ns = io_now_mono_ns(shard->io);
        dirty_link(partition, false);
        if (dirty_first(shard) == partition) {
            shard_flush_timer(shard);
        }
    }
    bool is_large = partition->cached.bytes_unwritten >= FLUSH_BYTES_TARGET;
    if ((is_large && !partition->flush.is_large) || flush_is_immediate(partition)) {
        partition->flush.is_large = true;
        dirty_unlink(partition);
        dirty_link(partition, true);
    }
}

/* -- One append -- */

int64_t flush_end(const struct partition *partition)
{
    ASSERT(partition->offset_written <= partition->offset_end);
    ASSERT(partition->offset_committed <= partition->offset_end);
    if (partition->is_inline) {
        return 0;
    }
    return partition->is_replicated ? partition->offset_committed : partition->offset_end;
}

/* Call when a background job on a log's segments could not be prepared. If memory or file
 * descriptors ran out, schedule a retry. Any other error except PYR_ERR_BUSY fails the shard. */
static void on_plan_error(struct shard *shard, enum pyr_err err, const struct pyr_error *error)
{
    if (err_is_shortage(err)) {
        shard->needs_check = true;
    } else if (err != PYR_ERR_BUSY) {
        shard_fail(shard, error);
    }
}

/* Record whether an append or a sync has failed for lack of memory or file descriptors. If so,
 * pause both kinds of job, because an immediate retry would most likely fail too. */
static void record_shortage(struct shard *shard, enum pyr_err err)
{
    if (!err_is_shortage(err)) {
        shard->flush.shortage_count = 0;
        return;
    }
    shard->flush.shortage_count++;
    wake_metadata_logs(shard);
    shard->flush.shortage_retry_ns = io_now_mono_ns(shard->io) + DISK_FULL_RETRY_NS;
    file_cache_shrink_if_needed(&shard->files);
    shard_flush_timer(shard);
}

enum pyr_err flush_check_shortage(const struct shard *shard, struct pyr_error *reterr)
{
    enum { TRIES_MAX = 32 };

    if (shard->flush.shortage_count >= TRIES_MAX) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "cannot write segments for lack of memory or file descriptors; raise the "
                       "limit on open files (ulimit -n)");
    }
    return PYR_OK;
}

bool flush_is_paused(const struct shard *shard, uint64_t now_ns)
{
    return now_ns < shard->flush.shortage_retry_ns ||
           (shard->is_disk_full && now_ns < shard->disk_retry_ns);
}

void flush_fail_for_missing_file(struct partition *partition, const struct pyr_error *error)
{
    struct pyr_error failure;

    err_fill(&failure, PYR_ERR_IO,
             "%.200s. Make sure that no other program changes the data directory, and start the "
             "node again. It restores what the WAL and other replicas have, and 'pyralog why' "
             "reports any loss",
             error->message);
    shard_fail(partition->shard, &failure);
}

bool flush_check_result(struct partition *partition,
                        enum pyr_err err,
                        const struct pyr_error *error)
{
    struct shard *shard = partition->shard;

    record_shortage(shard, err);
    if (err == PYR_ERR_DISK_FULL) {
        shard_disk_full(shard, error);
    } else if (err_is_shortage(err)) {
        shard->needs_check = true;
    } else if (err == PYR_ERR_NOT_FOUND && shard->files.checks_files) {
        flush_fail_for_missing_file(partition, error);
    } else if (err != PYR_OK) {
        shard_fail(shard, error);
    }
    return err == PYR_OK;
}

static void append_apply(struct shard *shard, struct work *work)
{
    struct partition *partition = work->partition;
    struct pyr_error error;
    uint64_t bytes = work->as.append.bytes_taken;
    bool is_cut_short = work->as.append.is_cut_short || work->parts.count == FLUSH_PARTS_MAX;
    enum pyr_err err = segment_append_apply(partition->segments, &work->as.append, &error);
    flush_parts_release(&work->parts);
    if (!flush_check_result(partition, err, &error)) {
        return; /* The log still has unflushed data, so a later step retries the flush. */
    }

    if (work->as.append.has_rewritten) {
        partition->has_rewritten_block = true;
        shard_wake_replica(partition);
    }
    cache_mark_written(&shard->cache, &partition->cached, (size_t)bytes);
    if (partition->cached.is_rarely_read) {
        cache_drop_flushed(&shard->cache, &partition->cached, partition->flush.is_large);
    }
    count_ready_bytes(partition);
    uncommitted_shrink_cache(shard);
    partition->offset_written = segment_log_end(partition->segments).offset;
    /* The job's time reaches the segments only together with data, so ignore it after an empty
     * write. */
    if (bytes > 0) {
        partition->flush.clock_written_ms = work->as.append.clock_ms;
    }
    ASSERT(partition->offset_written <= flush_end(partition)); /* PAR-1, PAR-9 */
    partition->flush.is_large =
        partition->cached.bytes_unwritten >= FLUSH_BYTES_TARGET || flush_is_immediate(partition);
    partition->flush.continues = false;
    dirty_unlink(partition);
    if (partition->offset_written < flush_end(partition)) {
        /* After a partial flush, keep the old `since_ns` so that the remaining data is flushed
         * at once. */
        if (!is_cut_short) {
            partition->flush.since_ns = io_now_mono_ns(shard->io);
        }
        /* If data is left over from this flush, put the log first in the list of logs to flush. The
         * flush timer is set from the first log's deadline. */
        partition->flush.continues = is_cut_short;
        dirty_link(partition, is_cut_short || partition->flush.is_large);
    }
    shard_disk_has_space(shard);
    partition_commit_written(partition);
    if (partition->is_replicated) {
        commit_write_entry(partition);
    }
    shard->progress++;
    shard_flush_timer(shard);
}

/* Prepare @work as a job that writes the batches in work->parts to the log's segments. */
static bool plan_write(struct partition *partition, struct work *work)
{
    int64_t clock_ms = flush_parts_clock(partition, &work->parts);
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    for (size_t index = 0; index < work->parts.count && err == PYR_OK; index++) {
        err = flushed_config_add(partition, work->parts.spans[index]) ? PYR_OK : PYR_ERR_NO_MEMORY;
    }
    if (err == PYR_OK) {
        err = segment_append_plan(partition->segments, &work->as.append, work->parts.spans,
                                  work->parts.count, clock_ms, &error);
    }
    if (err != PYR_OK) {
        flush_parts_release(&work->parts);
        on_plan_error(partition->shard, err, &error);
        return false;
    }
    work->as.append.keeps_appends_whole = !partition->is_replicated; /* PAR-14 */
    work_assign(work, WORK_APPEND, partition);
    work->apply = append_apply;
    return true;
}

bool flush_plan_append(struct partition *partition, struct work *work)
{
    if (partition->works[WORK_APPEND] || partition->offset_written == flush_write_end(partition)) {
        return false;
    }
    uint64_t segment_bytes = flush_segment_bytes_max(partition);
    if ((uint64_t)segment_log_end(partition->segments).bytes >= segment_bytes) {
        segment_log_roll_soon(partition->segments);
    }
    /* Use small writes on a full disk, so that a little free space is enough to make progress. */
    bool is_small = partition->shard->is_disk_full || segment_bytes < FLUSH_BYTES_MAX;
    flush_parts_acquire(partition, is_small ? FLUSH_BYTES_TARGET : FLUSH_BYTES_MAX, &work->parts);
    return plan_write(partition, work);
}

/* Return whether the log has rolled to an empty segment, and that roll has not been synced to disk
 * yet. */
static bool has_unsynced_roll(const struct partition *partition)
{
    return !partition->is_replicated && partition->offset_synced == partition->offset_end &&
           segment_log_synced(partition->segments).segment !=
               segment_log_end(partition->segments).segment;
}

/* If @is_due, roll the active segment of @partition. Otherwise, fsync the files of an earlier roll
 * that is not synced yet. Does nothing unless the log is unreplicated and has no unflushed data,
 * and a job slot is free. */
static void roll_if_idle(struct partition *partition, bool is_due)
{
    struct work *work = shard_work_free(partition->shard);
    if (!work || partition->is_replicated || partition->works[WORK_APPEND] ||
        partition->offset_written < partition->offset_end) {
        return;
    }
    work->parts.count = 0;
    bool is_planned = false;
    if (is_due) {
        /* The roll removes the file that is preallocated for the next segment, once it exists. */
        is_planned = !partition->works[WORK_PREPARE] && plan_write(partition, work);
    } else if (has_unsynced_roll(partition)) {
        is_planned = flush_plan_sync(partition, work);
    }
    if (is_planned) {
        work_start(work, partition->shard);
    }
}

void flush_seal_rolled(struct partition *partition)
{
    struct shard *shard = partition->shard;
    if (!segment_log_awaits_seal(partition->segments) || shard->failure.code != PYR_OK) {
        return;
    }
    struct work *work = cannot_flush(shard) ? nullptr : shard_work_free(shard);
    if (work && flush_plan_sync(partition, work)) {
        work_start(work, shard);
    }
}

void flush_roll_idle(struct partition *partition)
{
    int64_t base = 0;
    bool is_old = segment_roll_due_ms(partition->segments, &base) <= partition->clock.newest_ms;
    /* The age of a segment is unknown if it was written before the log began to record times. Such
     * a segment takes its age from the next segment, so roll in order to create one. */
    bool lacks_age = partition->clock.newest_ms > 0 &&
                     segment_log_clock(partition->segments) == 0 &&
                     segment_log_end(partition->segments).bytes > 0;

    roll_if_idle(partition, is_old || lacks_age);
}

void flush_roll_now(struct partition *partition)
{
    roll_if_idle(partition, true);
}

static void sync_apply(struct shard *shard, struct work *work)
{
    struct partition *partition = work->partition;
    ASSERT(partition->offset_written <= partition->offset_end);
    struct pyr_error error;
    enum pyr_err err = segment_sync_apply(partition->segments, &work->as.sync, &error);
    if (!flush_check_result(partition, err, &error)) {
        /* If the fsync itself had failed, the shard would have failed. Any other error is
         * temporary, so let a checkpoint retry the sync. */
        shard_checkpoint_request(shard);
        return;
    }
    if (work->tail_error != 0) {
        err_fill_errno(&error, work->tail_error, "cannot read back the end of log '%s'",
                       partition->name);
        shard_fail(shard, &error);
        return;
    }
    memcpy(partition->flush.tail, work->tail, work->tail_bytes);
    partition->flush.tail_bytes = work->tail_bytes;
    partition->offset_synced = segment_log_synced(partition->segments).offset;
    partition->flush.clock_synced_ms = work->parts.clock_ms;
    ASSERT(partition->offset_synced <= partition->offset_written);
    if (flush_is_immediate(partition)) {
        shard_wake_replica(partition);
    }
    if (work->as.sync.has_rewritten) {
        partition->has_rewritten_block = true;
        shard_wake_replica(partition);
    }
    if (work->is_tail_unreadable) {
        partition->has_unreadable_tail = true;
        shard_wake_replica(partition);
    }
    partition_commit_written(partition);
    shard_disk_has_space(shard);
    shard->progress++;
    shard_flush_timer(shard);
}

bool flush_plan_sync(struct partition *partition, struct work *work)
{
    ASSERT(partition->offset_written <= partition->offset_end);

    bool is_synced =
        partition->offset_synced == partition->offset_written && !has_unsynced_roll(partition);
    if (partition->works[WORK_SYNC] || is_synced) {
        return false;
    }
    struct pyr_error error;
    enum pyr_err err = segment_sync_plan(partition->segments, &work->as.sync, &error);
    if (err != PYR_OK) {
        on_plan_error(partition->shard, err, &error);
        if (err_is_shortage(err)) {
            /* The sync could not start. Request a checkpoint, which will try it again. */
            shard_checkpoint_request(partition->shard);
        }
        return false;
    }
    work->parts.clock_ms = partition->flush.clock_written_ms;
    work_assign(work, WORK_SYNC, partition);
    work->apply = sync_apply;
    return true;
}

static void prepare_apply(struct shard *, struct work *work)
{
    segment_prepare_apply(work->partition->segments, &work->as.prepare);
}

/* -- Results -- */

void shard_disk_full(struct shard *shard, const struct pyr_error *error)
{
    if (!shard->is_disk_full) {
        shard->disk_full_ns = io_now_mono_ns(shard->io);
        wake_metadata_logs(shard);
    }
    shard->is_disk_full = true;
    /* Stop creating and growing WAL files. Freed disk space should go to segment writes, which let
     * WAL files be recycled. */
    wal_set_low_space(shard->wal, true);
    shard->disk_retry_ns = io_now_mono_ns(shard->io) + DISK_FULL_RETRY_NS;
    (void)snprintf(shard->disk_full_reason, sizeof shard->disk_full_reason, "%s", error->message);
    shard->progress++;
    shard_flush_timer(shard);
}

void shard_disk_has_space(struct shard *shard)
{
    if (shard->is_disk_full) {
        shard->is_disk_full = false;
        wal_set_low_space(shard->wal, false);
    }
}

void flush_apply(struct work *work)
{
    struct partition *partition = work->partition;
    ASSERT(work->state == WORK_STATE_FINISHED);
    ASSERT(partition->works[work->kind]);

    work_release(work);
    if (work->apply) {
        work->apply(partition->shard, work);
    }
    if (segment_mirror_is_due(partition->segments)) {
        shard_wake_replica(partition);
    }
    segment_memory_update(partition);
}

/* -- Other changes to the segments -- */

bool flush_allocate(struct partition *partition)
{
    partition->flush.tail = io_alloc(partition->shard->io, BLOCK_BYTES, 16);
    return partition->flush.tail != nullptr;
}

void flush_on_reset(struct partition *partition, int64_t offset, int64_t clock_ms)
{
    ASSERT(partition->cached.bytes_unwritten == 0);

    dirty_unlink(partition);
    count_ready_bytes(partition);
    flushed_config_clear(partition);
    partition->offset_written = offset;
    partition->offset_synced = offset;
    partition->flush = (struct partition_flush){.clock_written_ms = clock_ms,
                                                .clock_synced_ms = clock_ms,
                                                .tail = partition->flush.tail};
}

void flush_on_install(struct partition *partition, int64_t offset)
{
    if (partition->offset_synced <= offset) {
        partition->flush.tail_bytes = 0;
    }
}

void flush_on_lost_segment(struct partition *partition, int64_t base)
{
    const struct segment_end synced = segment_log_synced(partition->segments);

    if (synced.segment == base) {
        partition->flush.tail_bytes = synced.bytes % BLOCK_BYTES;
        memset(partition->flush.tail, 0, partition->flush.tail_bytes);
    }
}

void flush_rewind_clock(struct partition *partition, int64_t clock_ms)
{
    partition->flush.clock_written_ms = MIN(partition->flush.clock_written_ms, clock_ms);
    partition->flush.clock_synced_ms = MIN(partition->flush.clock_synced_ms, clock_ms);
}

/* -- Scheduling -- */

uint32_t flush_backlog(const struct shard *shard, uint64_t now_ns)
{
    if (shard->flush.is_requested) {
        return BACKLOG_FULL;
    }
    const struct partition *first = dirty_first(shard);
    uint64_t buffer_ns = shard->options.buffer_time_ns;
    uint64_t deferral = deferral_ns(shard);
    uint64_t due_ns = first ? first->flush.since_ns + buffer_ns + deferral : IO_TIME_NEVER;
    /* If options.buffer_time_ns is short, the disk scheduler must not delay a flush that is due. */
    uint64_t spread_ns = (buffer_ns < DISK_WAIT_NS_MAX ? 0 : FLUSH_SPREAD_NS) + deferral;
    uint32_t by_age = 0;
    if (now_ns >= due_ns) {
        by_age = disk_scheduler_backlog_by_age(&shard->dir->scheduler, now_ns - due_ns, spread_ns);
    }
    uint64_t deferred = flush_deferred_bytes(shard);
    uint64_t cache_limit = shard->cache.bytes_max / FLUSH_BACKLOG_SHARE - deferred;
    uint64_t device_limit = FLUSH_BACKLOG_S * disk_scheduler_bytes_per_s(&shard->dir->scheduler);
    uint32_t by_bytes =
        backlog_of(shard->cache.bytes_unwritten - deferred, MIN(cache_limit, device_limit));
    return MAX(by_age, by_bytes);
}

static bool flush_is_due(struct shard *shard, const struct partition *partition, uint64_t now_ns)
{
    if (flush_is_paused(shard, now_ns)) {
        return false;
    }
    if (shard->is_disk_full) {
        return true;
    }
    bool is_under_pressure = shard->cache.bytes_unwritten > shard->cache.bytes_max / 2;
    return partition->flush.is_large || partition->flush.continues || is_under_pressure ||
           shard->flush.is_requested || shard->is_stopping || !partition->options.is_cached ||
           now_ns >= flush_due_ns(partition);
}

struct work *shard_work_free(struct shard *shard)
{
    for (size_t index = 0; index < SHARD_JOBS_MAX; index++) {
        if (shard->works[index].state == WORK_STATE_FREE) {
            return &shard->works[index];
        }
    }
    return nullptr;
}

/* Return whether @partition has data for its segments, and nothing else is writing them. */
static bool flush_can_start(const struct partition *partition)
{
    bool is_busy = partition->works[WORK_APPEND] || segment_log_is_installing(partition->segments);
    return !is_busy && partition->offset_written < flush_write_end(partition);
}

/* Return the first log that is due for a flush to its segments and is not being flushed already.
 * The list of unflushed logs starts with those that hold a lot of data (is_large), and the rest
 * follow oldest first. The search therefore stops at the first small log that is not due. */
static struct partition *flush_next(struct shard *shard, uint64_t now_ns)
{
    LIST_FOREACH (node, &shard->flush.dirty) {
        struct partition *partition = container_of(node, struct partition, flush.link);
        bool is_due = flush_is_due(shard, partition, now_ns);
        if (is_due && flush_can_start(partition)) {
            return partition;
        }
        if (!is_due && !partition->flush.is_large) {
            return nullptr;
        }
    }
    return nullptr;
}

/* After a write to a segment, start an fsync if the log's options require one, and preallocate the
 * next segment. */
static void flush_start_follow_up(struct shard *shard, struct partition *partition)
{
    struct work *work = shard_work_free(shard);
    bool syncs_each_write = !partition->options.is_cached && partition->options.sync_on_write;
    bool wants_sync =
        syncs_each_write || has_unsynced_roll(partition) || flush_is_immediate(partition);
    if (work && wants_sync && flush_plan_sync(partition, work)) {
        work_start(work, shard);
        work = shard_work_free(shard);
    }
    if (work && !partition->works[WORK_PREPARE] &&
        segment_prepare_plan(partition->segments, &work->as.prepare)) {
        work_assign(work, WORK_PREPARE, partition);
        work->apply = prepare_apply;
        work_start(work, shard);
    }
}

bool flush_advance(struct partition *partition, int64_t offset)
{
    struct work *work = shard_work_free(partition->shard);
    if (!work) {
        return false;
    }
    bool is_planned = false;
    if (partition->offset_written < offset) {
        is_planned = flush_plan_append(partition, work);
    } else {
        is_planned = flush_plan_sync(partition, work);
    }
    if (is_planned) {
        work_start(work, partition->shard);
    }
    return is_planned;
}

bool flush_hasten_sync(struct partition *partition, int64_t offset)
{
    struct shard *shard = partition->shard;
    if (partition->offset_synced >= offset || cannot_flush(shard)) {
        return true;
    }
    inline_request_dir(partition);
    if (!partition->is_inline && shard->failure.code == PYR_OK) {
        (void)flush_advance(partition, offset);
    }
    return false;
}

/* Apply the result of the finished @work and start any follow-up jobs. */
static void flush_finish(struct shard *shard, struct work *work)
{
    ASSERT(work->partition->shard == shard);

    struct partition *partition = work->partition;
    /* A finished job may be followed by an fsync or a preallocation for the same log. Nothing
     * follows a scrub job or a listing, which only read. Nothing follows a preallocation either,
     * because a failed one would then be retried in a loop. The same loop would occur while disk
     * space, memory or file descriptors are lacking. */
    bool is_followed =
        work->kind != WORK_PREPARE && work->kind != WORK_SCRUB && work->kind != WORK_LIST;
    flush_apply(work);
    if (is_followed && shard->failure.code == PYR_OK && !cannot_flush(shard)) {
        flush_start_follow_up(shard, partition);
    }
}

/* Process the results of finished background jobs. A segment fsync is processed last, once no write
 * to the same log is running, because its success alone proves nothing: the kernel reports a
 * writeback error only once, and may have reported it to a concurrent write instead of the
 * fsync. */
static void flush_finish_all(struct shard *shard)
{
    for (size_t index = 0; index < SHARD_JOBS_MAX; index++) {
        struct work *work = &shard->works[index];
        if (work->state != WORK_STATE_FINISHED) {
            continue;
        }
        bool applies_directly = work->kind == WORK_CLEAR || work->kind == WORK_PROGRESS_FILE ||
                                work->kind == WORK_CLOCK_FILE || work->kind == WORK_CREATE;
        if (applies_directly) {
            work_release(work);
            work->apply(shard, work);
        } else if (work->kind != WORK_SYNC) {
            flush_finish(shard, work);
        }
    }
    for (size_t index = 0; index < SHARD_JOBS_MAX; index++) {
        struct work *work = &shard->works[index];
        if (work->state == WORK_STATE_FINISHED && work->kind == WORK_SYNC &&
            !work->partition->works[WORK_APPEND]) {
            flush_finish(shard, work);
        }
    }
}

void shard_flush_step(struct shard *shard)
{
    if (shard->flush.appended_seen != shard->position_end) {
        shard->flush.appended_seen = shard->position_end;
        uint64_t append_ns = io_now_mono_ns(shard->io);
        disk_scheduler_on_append(&shard->dir->scheduler, append_ns);
        if (dir_has_wal_dir(shard->dir)) {
            disk_scheduler_on_append(&shard->dir->wal_scheduler, append_ns);
        }
    }
    shard_hurry_works(shard);
    flush_finish_all(shard);
    if (shard->failure.code != PYR_OK || !dirty_first(shard)) {
        shard->flush.is_requested = false;
        return;
    }

    /* A flush request is complete once all logs that had unflushed data at that time are flushed.
     * Do not wait for an empty list, which may never occur under a steady load on many logs. */
    const struct partition_flush *first = &dirty_first(shard)->flush;
    if (!first->is_large && first->since_ns > shard->flush.requested_ns) {
        shard->flush.is_requested = false;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    checkpoint_claim_jobs(shard, now_ns);
    struct work *work = shard_work_free(shard);
    struct partition *partition = flush_next(shard, now_ns);
    while (work && partition && flush_plan_append(partition, work)) {
        work_start(work, shard);
        work = shard_work_free(shard);
        partition = flush_next(shard, now_ns);
        if (shard->is_disk_full) {
            break; /* On a full disk, try just one write to see whether space is available. */
        }
    }
    if (!shard->flush.timer.is_started && now_ns < flush_deadline_ns(shard)) {
        /* The deadline is later now that more logs have unflushed data, so restart the timer. */
        shard_flush_timer(shard);
    }
}

enum pyr_err flush_now(struct shard *shard, struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(partition->offset_written <= partition->offset_end);

    struct work *work = shard_work_free(shard);
    ASSERT(work);

    while (partition->offset_written < flush_end(partition)) {
        if (!flush_plan_append(partition, work)) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory flushing log '%s'",
                           partition->name);
        }
        work_run_now(work);
        flush_apply(work);
        TRY(shard_health(shard, reterr));
        TRY(shard_space(shard, reterr));
        TRY(flush_check_shortage(shard, reterr));
    }
    return PYR_OK;
}

enum pyr_err flush_sync_now(struct shard *shard,
                            struct partition *partition,
                            struct pyr_error *reterr)
{
    struct work *work = shard_work_free(shard);
    ASSERT(work);

    while (partition->offset_synced < partition->offset_written) {
        int64_t synced = partition->offset_synced;
        if (flush_plan_sync(partition, work)) {
            work_run_now(work);
            flush_apply(work);
        }
        TRY(shard_health(shard, reterr));
        TRY(shard_space(shard, reterr));
        if (partition->offset_synced == synced) {
            return err_set(reterr, PYR_ERR_NO_MEMORY,
                           "out of memory or file descriptors syncing log '%s'", partition->name);
        }
    }
    return PYR_OK;
}
