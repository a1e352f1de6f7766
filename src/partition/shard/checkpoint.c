/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes checkpoints, which let the WAL discard old entries.
 *
 * A checkpoint first notes the WAL position and every log's end offset. In the FLUSHING state, the
 * logs are written to their segments and synced up to those offsets, a few at a time, while appends
 * continue. In the WRITING state, the checkpoint is stored durably, with one checkpoint entry per
 * log. The WAL can then recycle its files before the noted position. A checkpoint entry refers only
 * to synced segments (SHD-1), and WAL replay skips the data that those segments already hold.
 *
 * Uncommitted batches cannot be flushed (PAR-9). Waiting for them would let one unavailable quorum
 * fill the WAL for all logs, so they are copied into the log's checkpoint entry instead.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "partition/shard/internal.h"

void shard_checkpoint_on_wal_full(struct shard *shard, enum pyr_err err)
{
    if (err == PYR_ERR_BUSY || err == PYR_ERR_DISK_FULL) {
        struct wal_usage usage;
        wal_usage(shard->wal, &usage);
        shard->is_checkpoint_requested |= usage.files_used > 1;
    }
}

void shard_checkpoint_request(struct shard *shard)
{
    shard->is_checkpoint_requested = true;
}

/* Return whether a checkpoint was requested or the WAL is more than half full. Bytes that bypassed
 * the WAL count too, because recovery reads them. */
static bool checkpoint_is_due(const struct shard *shard)
{
    if (shard->is_checkpoint_requested || shard->bypass_missed_bytes >= BYPASS_CHECKPOINT_BYTES) {
        return true;
    }
    struct wal_usage usage;
    wal_usage(shard->wal, &usage);
    uint64_t files = usage.files_used + shard->bypassed_bytes / usage.file_bytes;
    if (shard->is_space_low && usage.files_used > 2) {
        return true; /* Recycle WAL files instead of creating more. */
    }
    return 2 * files > usage.files_max && files > 1;
}

static void checkpoint_start(struct shard *shard)
{
    ASSERT(shard->checkpoint_state == SHARD_CHECKPOINT_IDLE);

    shard->is_checkpoint_requested = false;
    shard->bypassed_bytes = 0;
    shard->bypass_missed_bytes = 0;
    /* The checkpoint can cover the whole WAL: anything after the shard's last append was written by
     * the WAL for its own use and changes no log. */
    struct wal_usage usage;
    wal_usage(shard->wal, &usage);
    shard->checkpoint_position = MAX(usage.position_end, shard->position_end);
    for (struct partition *partition = shard->partitions; partition; partition = partition->next) {
        partition->checkpoint_target = partition->offset_end;
        partition->checkpoint_number = partition->entry_number;
        partition->relaxed_ack.was_wanted = partition->relaxed_ack.is_wanted; /* HST-2 */
    }
    shard->checkpoint_next = shard->partitions;
    shard->checkpoint_state = SHARD_CHECKPOINT_FLUSHING;
}

/* Return the offset to sync @partition up to: the offset that the running checkpoint must cover,
 * capped at the commit offset. */
static int64_t sync_target(const struct partition *partition)
{
    ASSERT(partition->checkpoint_target <= partition->offset_end);
    ASSERT(partition->offset_written <= flush_end(partition));

    int64_t end = flush_end(partition);
    return MIN(partition->checkpoint_target, end);
}

/* Return whether the running checkpoint can cover @partition: its segments are synced up to
 * checkpoint_target, or up to the commit offset if that is lower. */
static bool log_is_ready(const struct partition *partition)
{
    ASSERT(partition->offset_synced <= partition->offset_written);
    ASSERT(partition->checkpoint_target <= partition->offset_end);

    if (partition->offset_synced >= partition->checkpoint_target) {
        return true;
    }
    return !partition->wants_dir && partition->offset_synced == partition->offset_written &&
           partition->offset_written >= sync_target(partition);
}

/* Start the next flush or sync that @partition needs. Returns false if none could start. */
static bool checkpoint_advance(struct shard *shard, struct partition *partition)
{
    struct work *work = shard_work_free(shard);
    if (!work) {
        return false;
    }
    int64_t target = sync_target(partition);
    bool is_planned = partition->offset_written < target ? flush_plan_append(partition, work)
                                                         : flush_plan_sync(partition, work);
    if (is_planned) {
        work_start(work, shard->loop);
    }
    return is_planned;
}

/* Start write or sync jobs for the logs that are not yet synced far enough for the checkpoint.
 * Returns whether all logs are. */
static bool checkpoint_flush(struct shard *shard)
{
    ASSERT(shard->checkpoint_state == SHARD_CHECKPOINT_FLUSHING);

    /* Skip the logs that are already synced far enough for the checkpoint. A later commit can give
     * a skipped log more data to sync, so recheck all logs on reaching the end of the list. */
    while (shard->checkpoint_next && log_is_ready(shard->checkpoint_next)) {
        shard->checkpoint_next = shard->checkpoint_next->next;
    }
    if (!shard->checkpoint_next) {
        shard->checkpoint_next = shard->partitions;
        while (shard->checkpoint_next && log_is_ready(shard->checkpoint_next)) {
            shard->checkpoint_next = shard->checkpoint_next->next;
        }
    }
    struct partition *partition = shard->checkpoint_next;
    for (uint32_t looked = 0; partition && looked < CHECKPOINT_LOOK_AHEAD; looked++) {
        if (!log_is_ready(partition) && !checkpoint_advance(shard, partition) &&
            !shard_work_free(shard)) {
            break;
        }
        partition = partition->next;
    }
    return !shard->checkpoint_next;
}

/* Return the batches of @chunk from *@offset up to @target, and advance *@offset. */
static struct bytes cached_part(const struct cache_chunk *chunk, int64_t target, int64_t *offset)
{
    ASSERT(chunk->bytes_written <= chunk->bytes_used);
    ASSERT(*offset >= 0);

    bool is_in = *offset < target && chunk->bytes_used > 0 && *offset >= chunk->offset_first &&
                 *offset < chunk->offset_end;
    if (!is_in) {
        return (struct bytes){0};
    }
    struct cache_cursor cursor = {0};
    struct bytes part = cache_chunk_slice(chunk, *offset, target, &cursor);
    *offset = cursor.offset;
    return part;
}

/* Return the size of the cached batches that the checkpoint must store because they are not in
 * synced segments. Also copy them to @data, if it is not NULL. */
static size_t copy_cached_batches(const struct partition *partition, uint8_t *data)
{
    ASSERT(partition->checkpoint_target <= partition->offset_end);
    ASSERT(log_is_ready(partition));

    if (MUTANT(checkpoint_forgets_tail)) {
        return 0;
    }
    int64_t offset = partition->offset_synced;
    size_t bytes = 0;
    for (const struct cache_chunk *chunk = partition->cached.first; chunk; chunk = chunk->next) {
        struct bytes part = cached_part(chunk, partition->checkpoint_target, &offset);
        if (data && part.count > 0) {
            memcpy(data + bytes, part.data, part.count);
        }
        bytes += part.count;
    }
    ASSERT(offset >= partition->checkpoint_target); /* SHD-1 */
    return bytes;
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

/* Return the log start offset to store in the checkpoint, capped at @end, the end of the synced
 * data. */
static int64_t entry_start_offset(const struct partition *partition, const struct segment_end *end)
{
    ASSERT(end->offset <= partition->offset_end);
    return MIN(partition->offset_start, end->offset);
}

/* Return where the log ended before recovery dropped a damaged tail, or zero once the segments
 * reach that position again. */
static struct quorum_position entry_previous_end(const struct partition *partition,
                                                 const struct segment_end *end)
{
    const struct quorum_position has = {end->epoch, end->offset};
    ASSERT(end->offset <= partition->offset_end);
    ASSERT(!partition->lost_tail);

    const struct quorum_position nothing = {0};
    bool is_there = quorum_position_compare(has, partition->previous_log_end) >= 0;
    return is_there ? nothing : partition->previous_log_end;
}

int64_t checkpoint_purge_offset(const struct partition *partition)
{
    ASSERT(partition->purge_durable <= partition->purge_written);
    ASSERT(partition->purged_to <= partition->purge_durable);
    ASSERT(partition->cleaned_to <= partition->offset_end);

    const struct cache_chunk *chunk = partition->cached.first;
    while (chunk && chunk->bytes_used == 0) {
        chunk = chunk->next;
    }
    int64_t line = MUTANT(purge_unsaved) ? INT64_MAX : partition->purge_wanted;
    line = MIN(line, partition->cleaned_to);
    line = chunk && chunk->offset_first < line ? chunk->offset_first : line;
    return MAX(line, partition->purge_written);
}

/* Fill @state with the log's checkpoint entry, as of the end of its synced data. A replicated log
 * records the current time in control batches, to measure age for retention. The entry saves the
 * newest such time in the synced data; recovery reads later times from the log itself. */
void checkpoint_entry_fill(const struct partition *partition, struct log_state *state)
{
    ASSERT(partition->offset_written <= partition->offset_end);

    struct segment_end end = segment_log_synced(partition->segments);
    int64_t record_end = end.offset - end.internal_count;
    ASSERT(log_is_ready(partition)); /* SHD-1 */
    ASSERT(partition->tail_bytes == end.bytes % BLOCK_BYTES);

    *state = (struct log_state){
        .id = partition->id,
        .promised_epoch = partition->epoch,
        .epoch_last = end.epoch,
        .offset_start = entry_start_offset(partition, &end),
        .record_start = MIN(partition->record_start, record_end),
        .offset_end = end.offset,
        .internal_count = end.internal_count,
        .segment_base = end.segment,
        .segment_position = end.bytes,
        .tail = {partition->tail, partition->tail_bytes},
        .digest = end.digest,
        .entry_number = partition->checkpoint_number,
        .clock_ms = partition->is_replicated ? partition->clock_synced_ms : partition->clock_ms,
        .cleaned_to = partition->cleaned_to,
        .retaining_to = partition->retaining_to,
        .retaining_since_ms = partition->retaining_since_ms,
        .purged_to = checkpoint_purge_offset(partition),
        .is_replicated = partition->is_replicated,
        .is_inline = partition->is_inline,
        .assignment_epoch = partition->assignment_epoch,
        .has_assignment_epoch = partition->is_replicated,
        .inline_committed = MIN(partition->offset_committed, partition->checkpoint_target),
        .has_relaxed_acks = partition->relaxed_ack.is_wanted || partition->relaxed_ack.was_wanted,
        .peer_acks = {partition->peer_acks, partition->peer_acks_bytes},
        .previous_log_end = entry_previous_end(partition, &end),
        .cached_bytes = copy_cached_batches(partition, NULL)};
    memcpy(state->name, partition->name, sizeof state->name);
    size_t epoch_count = 0;
    state->epochs = segment_log_epochs(partition->segments, &epoch_count);
    state->epoch_count = (uint32_t)epoch_count;
}

enum pyr_err checkpoint_body_build(struct shard *shard, struct bytes_mut *ret_body)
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
        partition->start_written = state.offset_start;
        partition->recovery_segment_written = state.segment_base;
        partition->recovery_offset_written = state.offset_end;
        partition->purge_written = state.purged_to;
        partition->is_previous_end_written = partition->is_previous_end_unsaved;
        partition->relaxed_ack.is_written = partition->relaxed_ack.is_wanted;
        position += checkpoint_entry_write(partition, &state, data + position);
    }
    ASSERT(position == bytes);
    *ret_body = (struct bytes_mut){data, bytes};
    return PYR_OK;
}

static void checkpoint_retry_later(struct shard *shard)
{
    ASSERT(shard->checkpoint_state != SHARD_CHECKPOINT_IDLE);

    shard->checkpoint_state = SHARD_CHECKPOINT_IDLE;
    shard->is_checkpoint_requested = true;
    shard->checkpoint_retry_ns = io_now_mono_ns(shard->io) + DISK_FULL_RETRY_NS;
}

static void checkpoint_write(struct shard *shard)
{
    ASSERT(shard->checkpoint_state == SHARD_CHECKPOINT_FLUSHING);

    struct bytes_mut body;
    if (checkpoint_body_build(shard, &body) != PYR_OK) {
        checkpoint_retry_later(shard);
        return;
    }
    struct pyr_error error;
    struct bytes given = {body.data, body.count};
    enum pyr_err err = wal_checkpoint_begin(shard->wal, given, shard->checkpoint_position, &error);
    io_free(shard->io, body.data);
    if (err != PYR_OK) {
        checkpoint_retry_later(shard);
        return;
    }
    shard->checkpoint_state = SHARD_CHECKPOINT_WRITING;
}

/* Record in each log that the state saved in the completed checkpoint is now durable. */
static void retention_checkpoint_done(struct shard *shard)
{
    for (struct partition *at = shard->partitions; at; at = at->next) {
        at->recovery_segment_durable = at->recovery_segment_written;
        at->recovery_offset_durable = at->recovery_offset_written;
        at->purge_durable = at->purge_written;
        at->is_previous_end_unsaved = at->is_previous_end_unsaved && !at->is_previous_end_written;
        at->relaxed_ack.is_saved = at->relaxed_ack.is_written;
        if (at->start_written > at->start_durable) {
            at->start_durable = at->start_written;
            segment_log_set_start(at->segments, at->start_durable);
            at->has_removal = true;
        }
        if (at->has_state_file) { /* The checkpoint replaces the log's deleted.state file. */
            segment_removal_add_deleted_state(at->segments);
            at->has_state_file = false;
            at->has_removal = true;
        }
    }
}

void shard_checkpoint_step(struct shard *shard)
{
    if (shard->failure.code != PYR_OK) {
        return;
    }
    if (shard->checkpoint_state == SHARD_CHECKPOINT_IDLE) {
        bool must_wait = shard->checkpoint_retry_ns != 0 &&
                         io_now_mono_ns(shard->io) < shard->checkpoint_retry_ns;
        if (must_wait || !checkpoint_is_due(shard)) {
            return;
        }
        shard->checkpoint_retry_ns = 0;
        checkpoint_start(shard);
    }
    bool is_paused = shard->is_disk_full && io_now_mono_ns(shard->io) < shard->disk_retry_ns;
    if (shard->checkpoint_state == SHARD_CHECKPOINT_FLUSHING && !is_paused &&
        checkpoint_flush(shard)) {
        checkpoint_write(shard);
    }
    if (shard->checkpoint_state == SHARD_CHECKPOINT_WRITING &&
        !wal_checkpoint_is_running(shard->wal)) {
        struct pyr_error error;
        enum pyr_err err = wal_checkpoint_result(shard->wal, &error);
        shard_report_job(shard, NULL, "checkpoint", err == PYR_OK ? NULL : error.message);
        if (err != PYR_OK) {
            checkpoint_retry_later(shard);
        }
        if (err == PYR_ERR_DISK_FULL) {
            shard_disk_full(shard, &error); /* Without checkpoints the WAL will fill up. */
        }
        if (err != PYR_OK) {
            return;
        }
        shard_disk_has_space(shard);
        shard->checkpoint_state = SHARD_CHECKPOINT_IDLE;
        shard->checkpoints++;
        retention_checkpoint_done(shard);
        shard->has_removals = true;
        shard->progress++;
    }
}
