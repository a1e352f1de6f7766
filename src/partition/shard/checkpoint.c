/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes checkpoints, which let the WAL discard old entries.
 *
 * A checkpoint first notes the WAL position and every log's end offset. In the FLUSHING state, the
 * logs are written to their segments and synced up to those offsets, a few at a time, while appends
 * continue. Their replicas save snapshots, if needed. In the WRITING state, the checkpoint is
 * stored durably, with one checkpoint entry per log. The WAL can then recycle its files before the
 * noted position. A checkpoint entry refers only to synced segments (SHD-1), and WAL replay skips
 * the data that those segments already hold.
 *
 * Uncommitted batches cannot be flushed (PAR-9). Waiting for them would let one unavailable quorum
 * fill the WAL for all logs, so they are copied into the log's checkpoint entry instead. On disk
 * they then take CHECKPOINT_FILES times their size. So if they are large, another checkpoint
 * releases that space once they have committed. If that space would come out of the disk's reserve,
 * the checkpoint first gives them a short time to commit.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "base/time_units.h"
#include "partition/shard/flushed_config.h"
#include "partition/shard/internal.h"
#include "partition/state/state.h"
#include "segment/versions.h"

/* Return the size of the cached batches that cannot be flushed yet. A checkpoint that starts now
 * stores no more than these. */
static uint64_t unflushable_bytes(const struct shard *shard)
{
    return shard->cache.bytes_unwritten - shard->flush.bytes;
}

/* Return how many bytes the disk could write in the time that the fsyncs of a checkpoint take. */
static uint64_t fsync_cost_bytes(const struct shard *shard)
{
    return (2 * (uint64_t)shard->cache.active_logs + CHECKPOINT_OWN_FSYNCS) * FSYNC_COST_BYTES;
}

/* Return whether a checkpoint would cost more than another WAL file, or would store more than one
 * WAL write's worth of uncommitted batches. The disk would then write those a third time, while
 * appends are already waiting for it. */
static bool checkpoint_is_costly(const struct shard *shard)
{
    return fsync_cost_bytes(shard) > WAL_FILE_BYTES_DEFAULT ||
           unflushable_bytes(shard) > WAL_FLUSH_BYTES_TARGET_DEFAULT;
}

/* Return whether a new checkpoint would be much smaller than the last one. It must be less than
 * half as large, so that a steady stream of appends cannot cause one checkpoint after another. */
static bool checkpoint_is_oversized(const struct shard *shard)
{
    return shard->checkpoint.stored_bytes > 2 * unflushable_bytes(shard) + CHECKPOINT_SLACK_BYTES;
}

void shard_checkpoint_on_wal_full(struct shard *shard, enum pyr_err err)
{
    if (err != PYR_ERR_BUSY && err != PYR_ERR_DISK_FULL) {
        return;
    }
    struct wal_usage usage;
    wal_usage(shard->wal, &usage);

    if (usage.files_used <= 1) {
        return;
    }
    /* While the disk has space, the WAL can take more files, and checkpoint_is_due() starts a
     * checkpoint long before it runs out of them. */
    if (err == PYR_ERR_BUSY && !shard->is_space_low) {
        shard->checkpoint.is_wal_busy = true;
    } else {
        shard_checkpoint_request(shard);
    }
}

void shard_checkpoint_request(struct shard *shard)
{
    shard->checkpoint.is_requested = true;
    shard->checkpoint.is_urgent = true;
}

void checkpoint_request_paced(struct shard *shard)
{
    shard->checkpoint.is_wanted = true;
}

void checkpoint_on_missed_bypass(struct partition *partition, size_t bytes)
{
    struct shard *shard = partition->shard;
    struct shard_checkpoint *checkpoint = &shard->checkpoint;
    bool is_running = checkpoint->state != SHARD_CHECKPOINT_IDLE;

    if (is_running && partition->checkpoint.target > segment_log_end(partition->segments).segment) {
        checkpoint->is_urgent = true;
        return;
    }
    /* These bytes are written twice, to the WAL and to the segment. Request a checkpoint once the
     * extra writes have cost as much as the checkpoint's fsyncs will. */
    checkpoint->bypass_missed_bytes += bytes;
    if (checkpoint->bypass_missed_bytes >= fsync_cost_bytes(shard)) {
        shard_checkpoint_request(shard);
    }
}

uint32_t checkpoint_backlog(const struct shard *shard, uint64_t now_ns)
{
    const struct shard_checkpoint *checkpoint = &shard->checkpoint;
    if (checkpoint->state != SHARD_CHECKPOINT_FLUSHING) {
        return 0;
    }
    if (checkpoint->is_urgent) {
        return BACKLOG_FULL;
    }
    /* The checkpoint must finish long before the WAL is full. */
    uint64_t bytes = MAX(shard->position_end, checkpoint->position) - checkpoint->position;
    uint32_t by_bytes = backlog_of(bytes, checkpoint->spread_bytes);
    uint32_t by_age = disk_scheduler_backlog_by_age(
        &shard->dir->scheduler, now_ns - checkpoint->start_ns, checkpoint->spread_ns);
    return MAX(by_bytes, by_age);
}

void checkpoint_cover(struct partition *partition)
{
    partition->checkpoint.target = partition->offset_end;
    partition->checkpoint.entry_number = partition->entry_number;
}

void checkpoint_on_install(struct partition *partition)
{
    partition->checkpoint.written.purge = partition->cleaned.purged_to;
    partition->checkpoint.written.tombstone_purge = partition->cleaned.tombstones_purged_to;
    partition->checkpoint.durable.purge = partition->cleaned.purged_to;
    partition->checkpoint.durable.tombstone_purge = partition->cleaned.tombstones_purged_to;
}

void checkpoint_set_relaxed_ack(struct partition *partition, bool is_wanted)
{
    struct partition_relaxed_ack *relaxed_ack = &partition->checkpoint.relaxed_ack;
    relaxed_ack->is_wanted = is_wanted;
    /* HST-1: the acknowledge-before-fsync setting has changed, so it must be saved in a new
     * checkpoint. */
    relaxed_ack->is_written = false;
    relaxed_ack->is_saved = false;
    shard_checkpoint_request(partition->shard);
}

/* Return the minimum time between checkpoints that are not urgent. It grows with the number of logs
 * that need an fsync, which bounds the rate of those fsyncs. */
static uint64_t paced_interval_ns(const struct shard *shard)
{
    uint64_t count = 0;
    for (const struct partition *at = shard->partitions; at; at = at->next) {
        if (at->offset_synced < flush_end(at) || at->wants_dir) {
            count++;
        }
    }
    return MIN(count / CHECKPOINT_LOGS_PER_S * NS_PER_S, CHECKPOINT_INTERVAL_NS_MAX);
}

/* Return whether a checkpoint that was requested with checkpoint_request_paced() should start
 * now. */
static bool paced_request_is_due(struct shard *shard)
{
    struct shard_checkpoint *checkpoint = &shard->checkpoint;
    uint64_t now_ns = io_now_mono_ns(shard->io);
    if (shard->is_stopping || shard->is_space_low || shard->is_disk_full ||
        now_ns < MAX(shard->hurry_until_ns, shard->cleaner.hurry_end_ns)) {
        return true;
    }
    /* Recompute the start time only when it has come, because counting the logs in every step would
     * be slow. */
    if (now_ns >= checkpoint->paced_ns) {
        checkpoint->paced_ns = checkpoint->start_ns + paced_interval_ns(shard);
    }
    return now_ns >= checkpoint->paced_ns;
}

/* Return whether an append has waited CHECKPOINT_AGE_NS_MAX for a checkpoint. */
static bool is_due_by_age(struct shard *shard)
{
    struct shard_checkpoint *checkpoint = &shard->checkpoint;
    if (shard->position_end <= checkpoint->position) {
        return false;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    if (checkpoint->deadline_ns == 0) {
        checkpoint->deadline_ns = now_ns + CHECKPOINT_AGE_NS_MAX;
    }
    return now_ns >= checkpoint->deadline_ns;
}

/* Return whether a checkpoint was requested or is due by age, or the WAL is more than half full.
 * Bytes that bypassed the WAL count too, because recovery reads them. */
static bool checkpoint_is_due(struct shard *shard)
{
    if (shard->checkpoint.is_requested || is_due_by_age(shard)) {
        return true;
    }
    if (shard->checkpoint.is_wanted && paced_request_is_due(shard)) {
        return true;
    }
    struct wal_usage usage;
    wal_usage(shard->wal, &usage);
    uint64_t files = usage.files_used + shard->checkpoint.bypassed_bytes / usage.file_bytes;
    if (shard->is_space_low && usage.files_used > 2) {
        return true; /* Disk space is low, and a checkpoint lets the WAL reuse its files. */
    }
    return 2 * files > usage.files_max;
}

/* Return how much may be appended before a checkpoint that starts now runs at full speed: half of
 * the space that the WAL has left. A busy disk needs that long to flush many logs without starving
 * the appends. A WAL that follows the load is meant to stay short, and gets one file. */
static uint64_t spread_bytes(const struct shard *shard, const struct wal_usage *usage)
{
    if (shard->wal_load.file_bytes > 0) {
        return shard->wal_load.file_bytes;
    }
    uint32_t files_taken = MIN(usage->files_used + WAL_FILES_RESERVED, usage->files_max);
    return MAX(usage->file_bytes, (usage->files_max - files_taken) * usage->file_bytes / 2);
}

static void checkpoint_start(struct shard *shard)
{
    uint64_t interval_ns = paced_interval_ns(shard);
    shard->checkpoint.spread_ns = MAX(interval_ns / 2, CHECKPOINT_SPREAD_NS);
    shard->checkpoint.paced_ns = 0;
    shard->checkpoint.deadline_ns = 0;
    shard->checkpoint.is_wanted = false;
    shard->checkpoint.is_requested = false;
    shard->checkpoint.start_ns = io_now_mono_ns(shard->io);
    shard->checkpoint.bypassed_bytes = 0;
    shard->checkpoint.bypass_missed_bytes = 0;
    /* The checkpoint can cover the whole WAL: anything after the shard's last append was written by
     * the WAL for its own use and changes no log. */
    struct wal_usage usage;
    wal_usage(shard->wal, &usage);
    shard->checkpoint.spread_bytes = spread_bytes(shard, &usage);
    shard->checkpoint.position = MAX(usage.position_end, shard->position_end);
    for (struct partition *partition = shard->partitions; partition; partition = partition->next) {
        checkpoint_cover(partition);
        partition->checkpoint.snapshot = CHECKPOINT_SNAPSHOT_DUE;
        partition->checkpoint.relaxed_ack.was_wanted =
            partition->checkpoint.relaxed_ack.is_wanted; /* HST-2 */
    }
    shard->checkpoint.next = shard->partitions;
    shard->checkpoint.state = SHARD_CHECKPOINT_FLUSHING;
}

/* Return the offset to sync @partition up to: the offset that the running checkpoint must cover,
 * capped at the commit offset. */
static int64_t sync_target(const struct partition *partition)
{
    ASSERT(partition->offset_written <= flush_end(partition));

    int64_t end = flush_end(partition);
    return MIN(partition->checkpoint.target, end);
}

/* Return whether the running checkpoint can cover @partition: its segments are synced up to
 * its target, or up to the commit offset if that is lower. */
static bool log_is_ready(const struct partition *partition)
{
    if (partition->offset_synced >= partition->checkpoint.target) {
        return true;
    }
    return !partition->wants_dir && partition->offset_synced == partition->offset_written &&
           partition->offset_written >= sync_target(partition);
}

/* Make the replica of @partition save a snapshot of its state for the running checkpoint, and
 * return whether the attempt has finished. A failure is ignored, because a checkpoint must also be
 * possible on a full disk. */
static bool poll_snapshot(struct partition *partition)
{
    struct partition_checkpoint *checkpoint = &partition->checkpoint;
    struct replica *replica = partition->replica;

    if (!replica || checkpoint->snapshot == CHECKPOINT_SNAPSHOT_DONE) {
        return true;
    }
    if (checkpoint->snapshot == CHECKPOINT_SNAPSHOT_DUE &&
        partition->hooks->is_snapshot_idle(replica)) {
        partition->hooks->save_state(replica);
        checkpoint->snapshot = CHECKPOINT_SNAPSHOT_STARTED;
    }
    if (!partition->hooks->is_snapshot_idle(replica)) {
        return false;
    }
    checkpoint->snapshot = CHECKPOINT_SNAPSHOT_DONE;
    return true;
}

/* Return the first log, from @partition on, for which the checkpoint has to wait, or NULL. */
static struct partition *skip_finished_logs(struct partition *partition)
{
    while (partition && log_is_ready(partition) && poll_snapshot(partition)) {
        partition = partition->next;
    }
    return partition;
}

static uint32_t count_syncs(const struct shard *shard)
{
    uint32_t count = 0;

    for (size_t index = 0; index < SHARD_JOBS_MAX; index++) {
        const struct work *work = &shard->works[index];
        count += work->state != WORK_STATE_FREE && work->kind == WORK_SYNC;
    }
    return count;
}

/* Start write or sync jobs for the next logs that are not yet synced far enough, until the shard
 * has no free job slot, or runs @syncs_max syncs. */
static void start_jobs(struct shard *shard, uint32_t syncs_max)
{
    struct partition *partition = shard->checkpoint.next;

    for (uint32_t looked = 0; partition && looked < CHECKPOINT_LOOK_AHEAD; looked++) {
        bool is_ready = log_is_ready(partition);
        if (is_ready && looked < SHARD_JOBS_MAX) {
            (void)poll_snapshot(partition);
        }
        if (!is_ready && (!shard_work_free(shard) || count_syncs(shard) >= syncs_max)) {
            return;
        }
        if (!is_ready) {
            (void)flush_advance(partition, sync_target(partition));
        }
        partition = partition->next;
    }
}

void checkpoint_claim_jobs(struct shard *shard, uint64_t now_ns)
{
    if (shard->checkpoint.state == SHARD_CHECKPOINT_FLUSHING && !flush_is_paused(shard, now_ns)) {
        start_jobs(shard, CHECKPOINT_CLAIMED_JOBS_MAX);
    }
}

/* Start the checkpoint's jobs in all free slots. Returns whether all logs are synced far enough. */
static bool checkpoint_flush(struct shard *shard)
{
    /* Skip the logs that are already synced far enough for the checkpoint. A later commit can give
     * a skipped log more data to sync, so recheck all logs on reaching the end of the list. */
    shard->checkpoint.next = skip_finished_logs(shard->checkpoint.next);
    if (!shard->checkpoint.next) {
        shard->checkpoint.next = skip_finished_logs(shard->partitions);
    }
    start_jobs(shard, SHARD_JOBS_MAX);
    return !shard->checkpoint.next;
}

/* Return the size of the cached batches that the checkpoint must store because they are not in
 * synced segments. Also copy them to @data, if it is not NULL. */
static size_t copy_cached_batches(const struct partition *partition, uint8_t *data)
{
    ASSERT(partition->checkpoint.target <= partition->offset_end);
    ASSERT(log_is_ready(partition));

    if (MUTANT(checkpoint_forgets_tail)) {
        return 0;
    }
    int64_t offset = partition->offset_synced;
    size_t bytes = 0;
    for (const struct cache_chunk *chunk = partition->cached.first; chunk; chunk = chunk->next) {
        bool holds_offset =
            chunk->bytes_used > 0 && offset >= chunk->offset_first && offset < chunk->offset_end;
        if (!holds_offset || offset >= partition->checkpoint.target) {
            continue;
        }
        struct cache_cursor cursor = {0};
        struct bytes part = cache_chunk_slice(chunk, offset, partition->checkpoint.target, &cursor);
        offset = cursor.offset;
        if (data) {
            memcpy(data + bytes, part.data, part.count);
        }
        bytes += part.count;
    }
    ASSERT(offset >= partition->checkpoint.target); /* SHD-1 */
    return bytes;
}

/* Return the size of the batches that the running checkpoint would store if it were written now. */
static uint64_t bytes_to_store(const struct shard *shard)
{
    uint64_t bytes = 0;
    for (const struct partition *at = shard->partitions; at; at = at->next) {
        bytes += copy_cached_batches(at, nullptr);
    }
    return bytes;
}

/* Return whether the running checkpoint, whose logs are flushed, should wait for its batches to
 * commit, because storing them would use the disk's reserve. */
static bool should_wait_for_commit(const struct shard *shard)
{
    const struct shard_checkpoint *checkpoint = &shard->checkpoint;
    bool has_time = io_now_mono_ns(shard->io) < checkpoint->start_ns + CHECKPOINT_COMMIT_WAIT_NS;
    if (!has_time || shard->is_stopping || shard->disk_spare_bytes == 0) {
        return false;
    }
    /* The files already have the space for as many bytes as the last checkpoint stored. */
    uint64_t growth_max = MAX(shard->disk_spare_bytes / CHECKPOINT_FILES, CHECKPOINT_SLACK_BYTES);
    return bytes_to_store(shard) > checkpoint->stored_bytes + growth_max;
}

size_t checkpoint_entry_write(const struct partition *partition,
                              const struct log_state *state,
                              uint8_t *data)
{
    ASSERT(log_id_equal(&partition->id, &state->id));

    size_t bytes = checkpoint_entry_encode(data, state);
    size_t cached = copy_cached_batches(partition, data + bytes - state->cached_bytes);
    ASSERT(cached == state->cached_bytes);
    return bytes;
}

/* Return where @partition ended before it lost data (log/lost_tail.c), for its checkpoint entry.
 * Returns zero once the synced segments, which end at @end, have reached that position again. */
static struct quorum_position entry_previous_end(const struct partition *partition,
                                                 const struct segment_end *end)
{
    const struct quorum_position has = {end->epoch, end->offset};
    ASSERT(end->offset <= partition->offset_end);

    const struct quorum_position nothing = {0};
    bool is_there = quorum_position_compare(has, partition->previous_log_end) >= 0;
    return is_there ? nothing : partition->previous_log_end;
}

int64_t checkpoint_purge_offset(const struct partition *partition)
{
    ASSERT(partition->checkpoint.durable.purge <= partition->checkpoint.written.purge);
    ASSERT(partition->cleaned.purged_to <= partition->checkpoint.durable.purge);
    ASSERT(partition->cleaned.end <= partition->offset_end);

    const struct cache_chunk *chunk = partition->cached.first;
    while (chunk && chunk->bytes_used == 0) {
        chunk = chunk->next;
    }
    int64_t line = MUTANT(purge_unsaved) ? INT64_MAX : partition->cleaned.purge_wanted;
    line = MIN(line, partition->cleaned.end);
    if (chunk && chunk->offset_first < line) {
        line = chunk->offset_first;
    }
    return MAX(line, partition->checkpoint.written.purge);
}

/* Compaction may remove transaction markers up to checkpoint_purge_offset(), but its limit for
 * tombstones can be lower. Return the distance between the two limits. */
static int64_t purge_marker_span(const struct partition *partition)
{
    int64_t span = checkpoint_purge_offset(partition) - partition->cleaned.tombstone_purge_wanted;
    return span > 0 && !MUTANT(purge_unsaved) ? span : 0;
}

/* The checkpoint entry describes the log only up to the end of its synced segment data. */
void checkpoint_entry_fill(const struct partition *partition, struct log_state *state)
{
    ASSERT(partition->offset_written <= partition->offset_end);

    struct segment_end end = segment_log_synced(partition->segments);
    struct record_offset record_end = record_offset_of(end.offset, end.internal_count);
    ASSERT(log_is_ready(partition)); /* SHD-1 */
    ASSERT(partition->flush.tail_bytes == end.bytes % BLOCK_BYTES);

    *state = (struct log_state){
        .id = partition->id,
        .promised_epoch = partition->epoch,
        .epoch_last = end.epoch,
        .offset_start = MIN(partition->offset_start, end.offset),
        .record_start = record_offset_min(partition->record_start, record_end),
        .offset_end = end.offset,
        .internal_count = end.internal_count,
        .segment_base = end.segment,
        .segment_position = end.bytes,
        .tail = {partition->flush.tail, partition->flush.tail_bytes},
        .digest = end.digest,
        .entry_number = partition->checkpoint.entry_number,
        .clock_ms = partition->is_replicated ? partition->flush.clock_synced_ms
                                             : partition->clock.newest_ms,
        .cleaned_to = partition->cleaned.end,
        .retaining_to = partition->compaction.retaining_to,
        .retaining_since_ms = partition->compaction.retaining_since_ms,
        .tombstones_end = partition->compaction.tombstones_end,
        .markers_end = partition->compaction.markers_end,
        .purged_to = checkpoint_purge_offset(partition),
        .purged_marker_span = purge_marker_span(partition),
        .retaining_marker_span =
            partition->compaction.retaining_to - partition->compaction.tombstones_retaining_to,
        .is_replicated = partition->is_replicated,
        .is_only_copy = segment_log_is_only_copy(partition->segments),
        .is_inline = partition->is_inline,
        .assignment_epoch = partition->assignment_epoch,
        .has_assignment_epoch = partition->is_replicated,
        .inline_committed = MIN(partition->offset_committed, partition->checkpoint.target),
        .has_relaxed_acks = partition->checkpoint.relaxed_ack.is_wanted ||
                            partition->checkpoint.relaxed_ack.was_wanted,
        .peer_acks = {partition->peer_acks, partition->peer_acks_bytes},
        .config_batch = flushed_config_synced(partition), /* MBS-3 */
        .versions = segment_log_versions(partition->segments),
        .previous_log_end = entry_previous_end(partition, &end),
        .cached_bytes = copy_cached_batches(partition, nullptr)};
    memcpy(state->name, partition->name, sizeof state->name);
    size_t epoch_count = 0;
    state->epochs = segment_log_epochs(partition->segments, &epoch_count);
    state->epoch_count = (uint32_t)epoch_count;

    state->has_boundaries = end.offset > 0;
    state->timestamp_max = end.timestamp_max;
    state->first = segment_log_boundary(partition->segments, state->offset_start);
    state->uncompacted =
        segment_log_boundary(partition->segments, segment_log_cleaned_end(partition->segments));
    bool has_state = partition->state && partition->state->is_known;
    state->tier_mark = has_state ? partition->state->tier.committed : partition->tier_mark;
    /* Save the damaged offset only for a replicated log. An unreplicated log has no repair that
     * would ever clear it. */
    state->damage_offset = partition->is_replicated ? partition->damage_offset : -1;
    state->loss_ms = partition->loss_ms;
}

/* Encode the entries of all logs. The caller must free ret_body->data with io_free(). */
static enum pyr_err checkpoint_body_build(struct shard *shard, struct bytes_mut *ret_body)
{
    size_t bytes = checkpoint_header_bytes();
    struct log_state state;
    for (struct partition *partition = shard->partitions; partition; partition = partition->next) {
        checkpoint_entry_fill(partition, &state);
        bytes += checkpoint_entry_bytes(&state);
    }
    uint8_t *data = io_alloc(shard->io, bytes, 16);
    if (!data) {
        return PYR_ERR_NO_MEMORY;
    }
    checkpoint_header_encode(data, shard->partition_count);
    size_t position = checkpoint_header_bytes();
    for (struct partition *partition = shard->partitions; partition; partition = partition->next) {
        checkpoint_entry_fill(partition, &state);
        partition->checkpoint.written.start = state.offset_start;
        partition->checkpoint.written.segment = state.segment_base;
        partition->checkpoint.written.end = state.offset_end;
        partition->checkpoint.written.purge = state.purged_to;
        partition->checkpoint.written.tombstone_purge = state.purged_to - state.purged_marker_span;
        partition->checkpoint.relaxed_ack.is_written = partition->checkpoint.relaxed_ack.is_wanted;
        position += checkpoint_entry_write(partition, &state, data + position);
    }
    ASSERT(position == bytes);
    shard->checkpoint.stored_bytes = bytes_to_store(shard);
    *ret_body = (struct bytes_mut){data, bytes};
    return PYR_OK;
}

static void checkpoint_retry_later(struct shard *shard)
{
    ASSERT(shard->checkpoint.state != SHARD_CHECKPOINT_IDLE);

    shard->checkpoint.state = SHARD_CHECKPOINT_IDLE;
    shard->checkpoint.is_requested = true;
    shard->checkpoint.retry_ns = io_now_mono_ns(shard->io) + DISK_FULL_RETRY_NS;
}

static void checkpoint_write(struct shard *shard)
{
    struct bytes_mut body;
    if (checkpoint_body_build(shard, &body) != PYR_OK) {
        checkpoint_retry_later(shard);
        return;
    }
    struct bytes given = {body.data, body.count};
    enum pyr_err err = wal_checkpoint_begin(shard->wal, given, shard->checkpoint.position, nullptr);
    io_free(shard->io, body.data);
    if (err != PYR_OK) {
        checkpoint_retry_later(shard);
        return;
    }
    shard->checkpoint.state = SHARD_CHECKPOINT_WRITING;
}

/* Record in each log that the state saved in the completed checkpoint is now durable. */
static void mark_logs_durable(struct shard *shard)
{
    for (struct partition *at = shard->partitions; at; at = at->next) {
        at->checkpoint.durable.segment = at->checkpoint.written.segment;
        at->checkpoint.durable.end = at->checkpoint.written.end;
        at->checkpoint.durable.purge = at->checkpoint.written.purge;
        at->checkpoint.durable.tombstone_purge = at->checkpoint.written.tombstone_purge;
        at->checkpoint.relaxed_ack.is_saved = at->checkpoint.relaxed_ack.is_written;
        if (at->checkpoint.written.start > at->checkpoint.durable.start) {
            at->checkpoint.durable.start = at->checkpoint.written.start;
            segment_log_set_start(at->segments, at->checkpoint.durable.start);
            at->has_removal = true;
        }
        /* An undone deletion may have left the log's state in the file deleted.state. The
         * checkpoint has that state now, so remove the file. */
        if (at->checkpoint.has_state_file) {
            segment_removal_add_deleted_state(at->segments);
            at->checkpoint.has_state_file = false;
            at->has_removal = true;
        }
    }
}

enum pyr_err checkpoint_renew_wal(struct shard *shard, struct pyr_error *reterr)
{
    ASSERT(shard->is_recovering);

    for (struct partition *at = shard->partitions; at; at = at->next) {
        TRY(inline_create_now(at, reterr));
        TRY(flush_now(shard, at, reterr));
        TRY(flush_sync_now(shard, at, reterr));
        checkpoint_cover(at);
    }
    struct bytes_mut body;
    if (checkpoint_body_build(shard, &body) != PYR_OK) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a checkpoint");
    }
    enum pyr_err err = wal_renew(shard->wal, (struct bytes){body.data, body.count}, reterr);
    io_free(shard->io, body.data);
    TRY(err);
    mark_logs_durable(shard);
    shard->retention.has_removals = true;
    return PYR_OK;
}

/* Act on the result of the checkpoint that the WAL has finished writing. */
static void checkpoint_handle_result(struct shard *shard)
{
    struct pyr_error error;
    enum pyr_err err = wal_checkpoint_result(shard->wal, &error);
    shard_report_job(shard, nullptr, "checkpoint", err == PYR_OK ? nullptr : error.message);
    if (err == PYR_ERR_DISK_FULL) {
        shard_disk_full(shard, &error); /* Without checkpoints the WAL will fill up. */
    }
    if (err != PYR_OK) {
        checkpoint_retry_later(shard);
        return;
    }
    shard_disk_has_space(shard);
    shard->checkpoint.state = SHARD_CHECKPOINT_IDLE;
    if (!shard->checkpoint.is_requested) {
        shard->checkpoint.is_urgent = false;
    }
    shard->checkpoint.count++;
    file_cache_regrow(&shard->files);
    mark_logs_durable(shard);
    shard->retention.has_removals = true;
    shard->progress++;
}

void shard_checkpoint_step(struct shard *shard)
{
    if (shard->failure.code != PYR_OK) {
        return;
    }
    if (shard->checkpoint.state == SHARD_CHECKPOINT_IDLE) {
        /* Judge the cost only now, because the WAL may have taken a large batch since it was
         * busy. */
        if (shard->checkpoint.is_wal_busy && !checkpoint_is_costly(shard)) {
            shard_checkpoint_request(shard);
        }
        shard->checkpoint.is_wal_busy = false;
        if (checkpoint_is_oversized(shard) && !shard->is_stopping) {
            checkpoint_request_paced(shard);
        }
        bool must_wait = shard->checkpoint.retry_ns != 0 &&
                         io_now_mono_ns(shard->io) < shard->checkpoint.retry_ns;
        if (must_wait || !checkpoint_is_due(shard)) {
            return;
        }
        shard->checkpoint.retry_ns = 0;
        checkpoint_start(shard);
    }
    bool is_paused = flush_is_paused(shard, io_now_mono_ns(shard->io));
    if (shard->checkpoint.state == SHARD_CHECKPOINT_FLUSHING && !is_paused &&
        checkpoint_flush(shard) && !should_wait_for_commit(shard)) {
        checkpoint_write(shard);
    }
    if (shard->checkpoint.state == SHARD_CHECKPOINT_WRITING &&
        !wal_checkpoint_is_running(shard->wal)) {
        checkpoint_handle_result(shard);
    }
}
