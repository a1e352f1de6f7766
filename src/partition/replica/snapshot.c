/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds the state that a replica derives from its log, such as producer sequence numbers, from a
 * snapshot and the batches after it. Also saves snapshots in the background.
 *
 * The state is built at open, and rebuilt after a truncation too long to undo or after running out
 * of memory. A task reads the files (io/turn.h). The build pauses for it only at committed offsets,
 * so appends and truncations may continue. A failed build is retried with backoff; meanwhile
 * idempotent and conditional appends fail, but the log keeps working.
 *
 * Damage blocks a build. A replica with peers then waits for a repair, or for a snapshot of theirs.
 * A sole replica makes the gap final (loss.c), and skips only such gaps (LOS-7).
 *
 * After every 16 MiB of batches, a job saves a snapshot as of the commit offset. A crash can leave
 * the log ending before the snapshot's offset. This is rare, because a snapshot is saved only when
 * the committed data is locally durable. If the log still has every batch from offset 0, the
 * replica ignores such a snapshot and replays the whole log (FOL-2).
 *
 * A checkpoint waits for a snapshot too, so that a restart replays little more than the WAL. Even
 * one new transactional batch is enough to require a snapshot. Without one, one bad sector could
 * hide the first batch or the marker of a transaction from the build, and so change the
 * transaction's outcome.
 *
 * Once the log start has advanced (log_start.c) or the log is compacted (compaction_limit.c), the
 * snapshot is the only record of the removed batches and cannot be ignored. The replica then waits
 * for replication to extend the log to the snapshot's offset, which is known to be committed. The
 * wait ends if other batches are committed in their place, because a write quorum has lost them
 * (lost_batch.h). Such a snapshot counts as missing.
 */
#include "partition/log/internal.h"
#include "partition/log/offsets.h"
#include "partition/log/reader.h"
#include "partition/replica/internal.h"
#include "partition/replica/read_queue.h"
#include "segment/state_file.h"

struct snapshot_write {
    struct io_job job;
    struct replica *replica;
    struct io *io;
    char dir[PATH_BYTES_MAX];
    /* The encoded snapshot; NULL if the job only checks the two copies of the saved snapshot. */
    uint8_t *data;
    size_t count;
    int64_t offset; /* The snapshot covers the log up to this offset. */
    enum pyr_err err;
    bool is_done;
    /* The job has found one of the snapshot's two copies corrupt, and has restored it from the
     * other. */
    bool has_repaired;
    bool is_lost; /* The job has found both copies of the saved snapshot corrupt. */
};

struct state_build {
    struct io_task task;
    struct replica *replica;
    struct bytes_mut snapshot;    /* The snapshot file; NULL if it could not be read. */
    struct partition_state state; /* The incomplete state, while a segment is being read. */
    /* The snapshot file was replaced after this rebuild started, so the rebuild must start over. */
    bool is_stale;
    uint64_t log_bytes;   /* The size of the segments when the build started. */
    int64_t replay_start; /* replica_replay_start() at that time. */
    struct log_reader reader;
    struct queued_read queued;
    struct segment_view view;
    struct segment_read want;
    /* The range of unreadable batches that the last read ran into, or all zeros. */
    struct segment_gap gap;
    int64_t damage; /* The offset at which damage has ended the build, or -1. */
};

/* -- The snapshot -- */

int64_t replica_replay_start(const struct replica *replica)
{
    const struct partition *partition = replica->partition;

    if (replica->forgoes_snapshot) {
        return partition->offset_start;
    }
    return MAX(segment_compacted_end(partition->segments), partition->offset_start);
}

static enum pyr_err snapshot_read(struct io_task *task, struct pyr_error *reterr)
{
    struct state_build *build = task->job.ctx;
    const struct partition *partition = build->replica->partition;
    char dir[PATH_BYTES_MAX];

    dir_path(partition->shard->dir, partition->name, dir);
    enum pyr_err err = state_file_read(partition->shard->io, dir, SNAPSHOT_FILE_NAME,
                                       (int64_t)SNAPSHOT_BYTES_MAX, &build->snapshot, reterr);
    /* An unreadable snapshot counts as a missing one, which can mark the log as corrupt. A lack of
     * memory or descriptors says nothing about the file, so the build fails and is repeated. */
    return err_is_shortage(err) ? err : PYR_OK;
}

/* Return whether the log lacks @position, and can still get it. */
static bool is_ahead_of_log(const struct replica *replica, struct quorum_position position)
{
    const struct epoch_table *epochs = &replica->consensus.epochs;
    int64_t committed = replica->partition->offset_committed;

    return position.end > committed && position.epoch >= epochs_before(epochs, committed) &&
           !epochs_may_contain(epochs, position);
}

/* Return whether @data is a valid snapshot that the log can catch up to. */
static bool may_await(const struct replica *replica,
                      struct bytes data,
                      struct snapshot_info *ret_info)
{
    return partition_state_inspect(data, &replica->partition->id, ret_info) == PYR_OK &&
           is_ahead_of_log(replica, ret_info->position);
}

/* Start waiting for the log to catch up to the snapshot in @data, using the snapshot's
 * configuration meanwhile. Returns PYR_ERR_BUSY if the wait has begun, PYR_ERR_CORRUPT if the
 * snapshot is invalid or not ahead of the log, or PYR_ERR_NO_MEMORY. */
static enum pyr_err snapshot_await(struct replica *replica, struct bytes data)
{
    struct snapshot_info info = {0};
    ASSERT(!replica->state.is_known);

    if (!may_await(replica, data, &info)) {
        return PYR_ERR_CORRUPT;
    }
    struct config_history *membership = &replica->membership;
    if (!membership->is_known) {
        /* The snapshot is ahead of the local log, so membership changes in the log may be stale.
         * Track only those after both the snapshot's offset and the current log end. */
        int64_t end = MAX(info.position.end, replica->consensus.epochs.offset_end);
        bool has_members = info.has_members && !MUTANT(unknown_config_uses_initial); /* BLD-1 */
        TRY(config_history_start(membership, has_members ? &info.members : nullptr, end,
                                 info.position.end));
    }
    replica_snapshot_await(replica, info.position);
    return PYR_ERR_BUSY;
}

/* Return whether the state of the log's beginning is lost for good: there is no usable snapshot,
 * the first records are lost, trimmed or compacted, and no other replica can supply a snapshot. */
static bool has_lost_beginning(const struct replica *replica)
{
    const struct partition *partition = replica->partition;
    const struct digest_entry first =
        segment_log_boundary(partition->segments, partition->offset_start);

    bool is_start_lost = partition->has_lost_dir || (first.kind & DIGEST_ENTRY_LOST);
    bool needs_snapshot = is_start_lost || replica_replay_start(replica) > 0;
    return replica->forgoes_snapshot ||
           (segment_log_is_only_copy(partition->segments) && needs_snapshot);
}

/* Initialize the replica's state at the log start offset without a snapshot. The effects of the
 * deleted batches are lost, except for two things that the checkpoint stores: the log start offset
 * as clients see it, and how much of the log is in the object store. */
static void start_from_checkpoint(struct replica *replica)
{
    const struct partition *partition = replica->partition;
    struct partition_state *state = &replica->state;

    partition_state_start(state, partition->offset_start, partition->offset_committed);
    /* This is only a lower bound, because the raw start can lie before the first record
     * (partition_raw_floor()). apply_batches() corrects it. */
    state->conditions.internal_count = partition->offset_start - partition->record_start.value;
    state->conditions.record_start = partition->record_start;
    state->tier.committed = partition->tier_mark;
    state->bytes_since_snapshot = INT64_MAX; /* Save a new snapshot at once. */
    bool has_removed_batches =
        partition->offset_start > 0 || segment_compacted_end(partition->segments) > 0;
    if (has_removed_batches) { /* Otherwise the gap is all that is lost. */
        replica->counts.states_lost++;
    }
}

/* Initialize the replica's state from the snapshot @data, if the log contains the snapshot's
 * position. Otherwise start with an empty state: at the log start offset if the snapshot and the
 * first records are lost for good, or at offset 0 if the log can be replayed from there. Failing
 * all that, wait until the log has caught up to the snapshot. */
static enum pyr_err snapshot_load(struct replica *replica, struct bytes data)
{
    struct partition *partition = replica->partition;
    ASSERT(!replica->state.is_known);
    ASSERT(partition->offset_start <= partition->offset_committed);

    enum pyr_err err = PYR_ERR_NOT_FOUND;
    if (data.data) {
        err = partition_state_decode(&replica->state, data, &partition->id,
                                     &replica->consensus.epochs, partition->offset_committed);
    } else if (replica->membership.is_known && replica_replay_start(replica) > 0) {
        /* Only a replica that is opening can ask its peers, so the file would never come back. */
        replica->forgoes_snapshot = true;
        replica->snapshot_offset = 0;
    }
    if (err == PYR_OK && replica->state.conditions.offset_end < replica_replay_start(replica)) {
        /* Batches that follow the snapshot have been deleted or compacted, so they cannot be
         * replayed. That takes a file copied by hand, or a repair without a snapshot (CMP-4). */
        partition_state_clear(&replica->state);
        err = PYR_ERR_CORRUPT;
    }
    /* Without peers, the log never catches up to a snapshot that has outlived the WAL's end. */
    bool is_worth_waiting = !segment_log_is_only_copy(partition->segments) &&
                            may_await(replica, data, &(struct snapshot_info){0});
    bool is_unusable = !err_is_shortage(err) && !is_worth_waiting;
    if (err == PYR_OK) {
        replica->snapshot_offset = replica->state.conditions.offset_end;
        replica->counts.snapshots_loaded++;
    } else if (is_unusable && has_lost_beginning(replica)) {
        start_from_checkpoint(replica);
        err = PYR_OK;
    } else if (replica_replay_start(replica) == 0) {
        partition_state_start(&replica->state, 0, partition->offset_committed);
        if (err == PYR_ERR_OUT_OF_RANGE) {
            /* The saved snapshot does not match the log, so replace it now. The mismatch is
             * detected from the log's epoch at the snapshot's offset, and would go unnoticed once
             * the leader epoch cache has dropped that epoch. */
            replica->state.bytes_since_snapshot = INT64_MAX;
        }
        err = PYR_OK;
    } else if (!err_is_shortage(err)) {
        err = snapshot_await(replica, data);
    }
    return err;
}

/* -- Applying the log -- */

/* Apply the batches of @run that have not been applied yet. The log has @internal_count internal
 * entries before @run. */
static enum pyr_err apply_batches(struct partition_state *state,
                                  struct bytes run,
                                  int64_t internal_count)
{
    ASSERT(state->is_known);

    state->conditions.internal_count = MAX(state->conditions.internal_count, internal_count);
    for (struct batch_iter iter = {.rest = run}; state->is_known && batch_iter_next(&iter);) {
        int64_t base = iter.header.base_offset;
        int64_t end = batch_offset_end(&iter.header);
        internal_count += batch_internal_count(iter.data.data);
        /* A state that has no snapshot can begin inside a batch, whose transaction may be open. */
        bool is_at_start = state->conditions.offset_end == state->conditions.start;
        if (is_at_start && base < state->conditions.start && end > state->conditions.start &&
            batch_is_transactional(&iter.header)) {
            partition_state_start_inside(state, base);
        }
        /* It can also meet compacted segments. There, a placeholder also stands for internal
         * entries at earlier offsets, which must not pass for missing records. */
        bool is_placeholder = batch_is_control(&iter.header) && iter.header.record_count == 0;
        if (base > state->conditions.offset_end) {
            int64_t count_before =
                is_placeholder ? internal_count - (end - base) : state->conditions.internal_count;
            partition_state_skip(state, base, count_before);
        }
        if (base == state->conditions.offset_end) {
            partition_state_append(state, iter.data, &iter.header);
        } else if (end > state->conditions.offset_end) {
            partition_state_skip(state, end, state->conditions.internal_count);
        }
        if (is_placeholder && state->conditions.offset_end == end) {
            state->conditions.internal_count = internal_count;
        }
    }
    return state->is_known ? PYR_OK : PYR_ERR_NO_MEMORY;
}

static enum pyr_err segment_read(struct io_task *task, struct pyr_error *reterr)
{
    struct state_build *build = task->job.ctx;

    build->gap = (struct segment_gap){0};
    enum pyr_err err = log_reader_read(&build->reader, &build->view, build->want, reterr);
    if (err == PYR_ERR_CORRUPT && build->view.passes_gaps) {
        err = segment_gap_find(&build->view, build->want.offset, &build->gap, reterr);
    }
    return err;
}

static void release_view(struct state_build *build)
{
    if (build->view.segment) {
        segment_log_view_release(build->replica->partition->segments, &build->view);
    }
}

/* Return whether the segment reads of @build wait in the shard's queue. Those of a replica that is
 * being opened do not, because the node limits how many replicas it opens at once. */
static bool uses_read_queue(const struct state_build *build)
{
    return build->reader.has_fixed_buffer;
}

static bool is_reading(const struct state_build *build)
{
    return build->task.is_running || read_queue_is_waiting(&build->queued);
}

static void on_snapshot_read(struct io_task *task)
{
    struct state_build *build = task->job.ctx;
    struct replica *replica = build->replica;

    replica->reads--;
    bool was_queued = task->run == segment_read && uses_read_queue(build);
    if (was_queued && !read_queue_finish(&build->queued, task->err)) {
        return;
    }
    release_view(build);
    replica->state_retry_ns = 0;
    if (replica->partition->replica) { /* Do not schedule a replica that is still being opened. */
        replica_schedule(replica);
    }
}

static void read_start(struct replica *replica,
                       enum pyr_err (*read)(struct io_task *task, struct pyr_error *reterr))
{
    struct state_build *build = replica->build;
    build->task = (struct io_task){.job = {.ctx = build, .is_urgent = true},
                                   .run = read,
                                   .done = on_snapshot_read};
    replica->reads++;
    io_task_start(replica->partition->shard->loop, &build->task);
}

static void start_queued_read(struct queued_read *queued)
{
    read_start(container_of(queued, struct state_build, queued)->replica, segment_read);
}

/* Apply the cached batches from @offset onward to the state that is being rebuilt. At the first
 * batch that is not cached, keep the incomplete state in replica->build and start a background read
 * of the segment. */
static enum pyr_err apply_log(struct replica *replica, int64_t offset)
{
    struct partition *partition = replica->partition;
    struct state_build *build = replica->build;
    struct cache_cursor cursor = {0};

    struct bytes batches = cache_slice(&partition->cached, offset, INT64_MAX, &cursor);
    while (batches.count > 0) {
        int64_t internal_count = offset - partition_record_offset(partition, offset).value;
        TRY(apply_batches(&replica->state, batches, internal_count));
        offset = cursor.offset;
        batches = cache_slice(&partition->cached, offset, INT64_MAX, &cursor);
    }
    if (offset >= partition->offset_end) {
        return PYR_OK;
    }
    ASSERT(offset < partition->offset_written); /* PAR-9 */
    TRY(segment_log_view(partition->segments, offset, &build->view, nullptr));
    build->view.passes_gaps = replica_is_only_copy(replica);
    /* Only an open replica rebuilds its indexes, so the only copy must open with a bad one. */
    build->view.has_gaps = build->view.passes_gaps;
    build->want = (struct segment_read){.offset = offset,
                                        .offset_end = partition->offset_written,
                                        .bytes_max = STATE_READ_BYTES};
    build->state = replica->state;
    replica->state = (struct partition_state){.io = build->state.io,
                                              .membership = &replica->membership,
                                              .seed = build->state.seed};
    if (uses_read_queue(build)) {
        read_queue_add(&build->queued);
    } else {
        read_start(replica, segment_read);
    }
    return PYR_OK;
}

/* End the build, because the log is damaged at @offset. */
static enum pyr_err block_build(struct replica *replica, int64_t offset)
{
    struct state_build *build = replica->build;
    struct segment_damage *marks = segment_damage_at(replica->partition->segments, offset);

    build->damage = offset;
    damage_queue_add(replica, offset);
    if (!replica_is_only_copy(replica)) {
        return snapshot_await(replica, (struct bytes){build->snapshot.data, build->snapshot.count});
    }
    if (marks && marks->is_measured && offset != replica->state_damage) {
        marks->is_measured = false; /* Only now is it known that the gaps must become final. */
        replica->repair_ns = 0;
    }
    return PYR_ERR_CORRUPT;
}

/* Continue to rebuild the state after @gap, which is final. */
static enum pyr_err skip_gap(struct replica *replica, const struct segment_gap *gap)
{
    if (!segment_damage_has_gaps(replica->partition->segments, gap->offset)) {
        damage_queue_add(replica, gap->offset);
        damage_queue_add_gap(replica, gap->offset);
    }

    /* Consumers get the batches that the write cache still has, so the state must have them too. */
    struct offset_pair end = {gap->offset_end, gap->record_end};
    int64_t cached = cache_first(&replica->partition->cached);
    if (cached > replica->state.conditions.offset_end && cached < end.raw) {
        end = (struct offset_pair){cached, partition_record_offset(replica->partition, cached)};
    }
    partition_state_skip(&replica->state, end.raw, end.raw - end.record.value);
    return apply_log(replica, end.raw);
}

/* Continue to rebuild the replica's state with the snapshot or the batches that the last background
 * read has returned. */
static enum pyr_err build_continue(struct replica *replica)
{
    struct state_build *build = replica->build;
    const struct bytes snapshot = {build->snapshot.data, build->snapshot.count};
    const struct segment_run *run = &build->reader.run;
    enum pyr_err err = build->task.err;

    if (!build->state.is_known) {
        TRY(err);
        TRY(snapshot_load(replica, snapshot));
        return apply_log(replica, replica->state.conditions.offset_end);
    }
    if (segment_error_is_damage(err) || (err == PYR_ERR_IO && !replica_is_only_copy(replica))) {
        return block_build(replica, build->want.offset);
    }
    bool has_gap = build->gap.offset_end > 0;
    if (has_gap && !build->gap.is_final && !MUTANT(state_skips_damage)) { /* LOS-7 */
        return block_build(replica, build->gap.offset);
    }
    replica->state = build->state;
    build->state = (struct partition_state){0};
    partition_state_commit(&replica->state, replica->partition->offset_committed);
    TRY(err);
    if (has_gap) {
        return skip_gap(replica, &build->gap);
    }
    TRY(apply_batches(&replica->state, run->data, run->internal_count));
    const struct conditions *applied = &replica->state.conditions;
    if (run->offset_next > applied->offset_end) { /* Compaction has removed a segment's end. */
        partition_state_skip(&replica->state, run->offset_next, applied->internal_count);
    }
    return apply_log(replica, run->offset_next);
}

void replica_state_cancel_build(struct replica *replica)
{
    struct state_build *build = replica->build;
    if (build) {
        io_task_wait(&build->task);
        partition_state_clear(&build->state);
        read_queue_release(&build->queued);
        release_view(build);
        io_free(replica->state.io, build->snapshot.data);
        io_free(replica->state.io, build);
        replica->build = nullptr;
    }
}

/* Start to rebuild the replica's state, unless a rebuild is in progress and still matches the
 * log. */
static enum pyr_err build_start(struct replica *replica)
{
    struct state_build *build = replica->build;
    if (build) {
        /* A build without a snapshot reads compacted segments from the beginning. */
        int64_t needed = MAX(build->want.offset, build->replay_start);
        bool is_overtaken = build->state.is_known && needed < replica_replay_start(replica);
        if (is_reading(build) || (!build->is_stale && !is_overtaken)) {
            return PYR_OK;
        }
        replica_state_cancel_build(replica);
    }
    replica->snapshot_awaited = (struct quorum_position){0};
    replica->counts.state_builds++;
    file_write_free(&replica->write);
    build = io_alloc(replica->state.io, sizeof *build, alignof(struct state_build));
    if (!build) {
        return PYR_ERR_NO_MEMORY;
    }
    build->replica = replica;
    build->damage = -1;
    build->log_bytes = segment_log_bytes(replica->partition->segments);
    build->replay_start = replica_replay_start(replica);
    build->reader.buffer_bytes_min = STATE_READ_BYTES;
    build->reader.has_fixed_buffer = replica->partition->replica != nullptr;
    build->queued = (struct queued_read){.shard = replica->partition->shard,
                                         .reader = &build->reader,
                                         .start = start_queued_read};
    replica->build = build;
    if (!replica->partition->is_inline) {
        read_start(replica, snapshot_read);
    }
    return PYR_OK;
}

uint64_t replica_open_read_bytes(const struct replica *replica)
{
    if (!replica->build || replica->build->log_bytes == 0) {
        return 0;
    }
    /* The read buffer must be able to hold the log's largest batch. */
    uint64_t batch_bytes = MIN(replica->build->log_bytes, BATCH_BYTES_MAX);
    return MAX(batch_bytes, STATE_READ_BYTES);
}

uint64_t replica_build_due_ns(const struct replica *replica)
{
    return file_write_is_running(replica->write) ? UINT64_MAX : replica->state_retry_ns;
}

bool replica_state_build(struct replica *replica)
{
    struct partition *partition = replica->partition;
    ASSERT(!replica->state.is_known);
    ASSERT(!replica_has_deferred(replica));
    ASSERT(!file_write_is_running(replica->write));

    enum pyr_err err = build_start(replica);
    while (err == PYR_OK && !replica->state.is_known) {
        if (is_reading(replica->build)) {
            replica->state_retry_ns = UINT64_MAX; /* on_snapshot_read() resets this time. */
            return false;
        }
        err = build_continue(replica);
    }
    replica->state_damage = replica->build ? replica->build->damage : -1;
    replica_state_cancel_build(replica);
    replica->state_failure = err;
    if (replica->snapshot_awaited.end > 0) {
        return true;
    }
    /* The repair of damage has a report of its own, with better advice. */
    const char *reason = err == PYR_OK || replica->state_damage >= 0 ? nullptr : err_text(err);
    shard_report_job(partition->shard, partition, "loading the producer state", reason);
    if (replica->state_failure != PYR_OK) {
        uint64_t wait_ns = STATE_RETRY_NS << replica->state_failures;
        replica->state_failures = MIN(replica->state_failures + 1, STATE_RETRY_DOUBLINGS);
        replica->state_retry_ns = io_now_mono_ns(partition->shard->io) + wait_ns;
        partition_state_clear(&replica->state);
        return true;
    }
    replica->state_failures = 0;
    ASSERT(replica->state.conditions.offset_end == partition->offset_end); /* FOL-1 */
    int64_t stamp_ms = replica->state.producers.header.clock.stamp_ms;
    clock_rewind(partition, MAX(stamp_ms, 0));
    return true;
}

void replica_state_rebuild(struct replica *replica)
{
    replica->state_damage = -1;
    replica->state_retry_ns = 0;
    if (replica->build) {
        replica->build->is_stale = true;
    }
}

void replica_snapshot_await(struct replica *replica, struct quorum_position position)
{
    ASSERT(position.end > 0);
    ASSERT(replica_snapshot_is_idle(replica));

    partition_state_clear(&replica->state);
    replica->snapshot_offset = position.end;
    replica->snapshot_awaited = position;
    replica->state_failure = PYR_ERR_BUSY;
    if (replica->build) {
        replica->build->is_stale = true;
    }
}

/* Return whether the saved snapshot is ahead of the log, which can still catch up to it. */
static bool awaits_snapshot(const struct replica *replica)
{
    return replica->snapshot_awaited.end > 0 && is_ahead_of_log(replica, replica->snapshot_awaited);
}

/* Call when the replica no longer waits for a snapshot. If the log has gone on without the
 * snapshot's last batches, do without it. Only a replica that is opening can ask its peers. */
static void forgo_missed_snapshot(struct replica *replica)
{
    const struct quorum_position awaited = replica->snapshot_awaited;

    if (awaited.end > 0 && !epochs_may_contain(&replica->consensus.epochs, awaited)) {
        replica->forgoes_snapshot = true;
        replica->snapshot_offset = 0;
    }
}

/* -- Saving -- */

bool replica_has_state(const struct replica *replica)
{
    return replica->state.is_known;
}

bool replica_state_is_blocked(const struct replica *replica)
{
    return !replica->state.is_known && replica->state_failure == PYR_ERR_CORRUPT;
}

enum pyr_err replica_check_state(const struct replica *replica, struct pyr_error *reterr)
{
    if (replica_state_is_blocked(replica)) {
        bool awaits_operator = replica_loss_ranges(replica) != nullptr;
        return err_set(reterr, awaits_operator ? PYR_ERR_CORRUPT : PYR_ERR_BUSY,
                       "log '%s' cannot do that until its damaged records are "
                       "repaired or given up; run 'pyralog why'",
                       replica->partition->name);
    }
    if (!replica->state.is_known) {
        enum pyr_err failure = replica->state_failure;
        return err_set(reterr, failure == PYR_OK ? PYR_ERR_BUSY : failure,
                       "log '%s': its producer state is not loaded", replica->partition->name);
    }
    return PYR_OK;
}

bool replica_may_snapshot(const struct replica *replica)
{
    return replica->state.is_known && !replica_loss_holds_transactions(replica);
}

uint8_t *replica_snapshot_encode(const struct replica *replica, bool is_for_peer, size_t *ret_count)
{
    const struct snapshot_options options = {.is_for_peer = is_for_peer};
    ASSERT(replica->state.is_known);
    ASSERT(!producers_may_lack_markers(&replica->state.producers)); /* LOS-3 */

    return partition_state_encode(&replica->state, &replica->partition->id,
                                  &replica->consensus.epochs, options, ret_count);
}

static void on_snapshot_written(struct io_task *task)
{
    struct replica *replica = task->job.ctx;
    if (!replica->state.is_known) { /* Build the state from the new snapshot. */
        replica->state_retry_ns = replica->write->retry_ns;
    }
    replica_schedule(replica);
}

enum pyr_err replica_snapshot_write(struct replica *replica,
                                    struct bytes snapshot,
                                    struct pyr_error *reterr)
{
    struct shard *shard = replica->partition->shard;
    char dir[PATH_BYTES_MAX];
    dir_path(shard->dir, replica->partition->name, dir);
    const struct file_write_options options = {.loop = shard->loop,
                                               .dir = dir,
                                               .name = SNAPSHOT_FILE_NAME,
                                               .is_mirrored = true,
                                               .done = on_snapshot_written,
                                               .ctx = replica};
    return file_write_poll(&replica->write, &options, snapshot, reterr);
}

static void save_run(struct io_job *job)
{
    struct snapshot_write *save = job->ctx;
    ASSERT(!save->is_done);

    struct bytes data = {save->data, save->count};
    if (save->data) {
        save->err = state_file_write(save->io, save->dir, SNAPSHOT_FILE_NAME, data, nullptr);
    } else {
        enum state_file_status status = state_file_repair(save->io, save->dir, SNAPSHOT_FILE_NAME);
        save->has_repaired = status == STATE_FILE_REPAIRED;
        save->is_lost = status == STATE_FILE_UNREADABLE;
    }
}

static void save_done(struct io_job *job)
{
    struct snapshot_write *save = job->ctx;
    ASSERT(!save->is_done);

    save->is_done = true;
    if (save->has_repaired) {
        save->replica->partition->has_restored_file = true;
    }
    replica_schedule(save->replica);
}

static void save_free(struct io *io, struct snapshot_write *save)
{
    if (save) {
        io_free(io, save->data);
        io_free(io, save);
    }
}

static void save_submit(struct replica *replica, struct snapshot_write *save)
{
    struct partition *partition = replica->partition;

    save->replica = replica;
    save->io = partition->shard->io;
    save->job = (struct io_job){.run = save_run, .done = save_done, .ctx = save};
    dir_path(partition->shard->dir, partition->name, save->dir);
    replica->saving = save;
    io_job_start(partition->shard->loop, &save->job);
}

/* Start a job that verifies the two copies of the saved snapshot, as part of the background scan
 * for corruption. The job occupies replica->saving, so that no save runs at the same time. Nothing
 * else writes the snapshot file while the state is loaded. */
static void start_snapshot_check(struct replica *replica)
{
    struct partition *partition = replica->partition;
    if (replica->saving || !replica->state.is_known || partition->is_deleting) {
        return;
    }
    partition->wants_snapshot_check = false;
    struct snapshot_write *save =
        io_alloc(partition->shard->io, sizeof *save, alignof(struct snapshot_write));
    if (save) {
        save_submit(replica, save);
    }
}

/* Start saving a snapshot as of the commit offset. Does nothing if out of memory. */
static void save_start(struct replica *replica)
{
    struct partition *partition = replica->partition;
    struct io *io = partition->shard->io;
    ASSERT(!replica->saving);
    ASSERT(replica->state.is_known);

    struct snapshot_write *save = io_alloc(io, sizeof *save, alignof(struct snapshot_write));
    uint8_t *data = nullptr;
    if (save) {
        data = replica_snapshot_encode(replica, false, &save->count);
    }
    /* Reset the counter even on failure, so that the next attempt waits a full interval. */
    replica->state.bytes_since_snapshot = 0;
    if (!data) {
        io_free(io, save);
        return;
    }
    save->offset = replica->state.conditions.committed;
    save->data = data;
    replica->counts.snapshots_saved++;
    save_submit(replica, save);
}

/* Return whether a snapshot can be saved and at least @bytes were appended since the last one. */
static bool save_is_due(const struct replica *replica, uint64_t bytes)
{
    const struct partition *partition = replica->partition;
    const struct shard *shard = partition->shard;

    if (replica->state.bytes_since_snapshot < bytes) {
        return false;
    }
    bool is_healthy = shard->failure.code == PYR_OK && !shard->is_disk_full &&
                      replica->failure.code == PYR_OK && !partition->is_deleting;
    bool is_durable =
        partition->offset_durable >= partition->offset_committed || MUTANT(snapshot_ahead_of_log);
    return is_healthy && is_durable && replica_may_snapshot(replica) && !replica->saving &&
           !partition->is_inline;
}

static uint64_t save_bytes(const struct replica *replica)
{
    uint64_t bytes = replica->options.snapshot_interval_bytes;
    uint64_t producer_count = replica->state.producers.table.producer_count;

    return bytes > 0 ? bytes : MAX(STATE_SAVE_BYTES, producer_count * STATE_SAVE_PRODUCER_BYTES);
}

uint64_t replica_state_due_ns(const struct replica *replica)
{
    ASSERT(replica->failure.code == PYR_OK);

    if (!replica->state.is_known) {
        return awaits_snapshot(replica) ? UINT64_MAX : replica_build_due_ns(replica);
    }
    return save_is_due(replica, save_bytes(replica)) ? 0 : UINT64_MAX;
}

/* Take the result of a snapshot write that has finished, if there is one. */
static void save_collect(struct replica *replica)
{
    struct snapshot_write *save = replica->saving;
    if (!save || !save->is_done) {
        return;
    }
    bool is_saved = save->data && save->err == PYR_OK; /* A check of the file has no data. */
    if (is_saved) {
        replica->snapshot_offset = MAX(replica->snapshot_offset, save->offset);
    }
    if (is_saved && save->offset >= segment_compacted_end(replica->partition->segments)) {
        replica->forgoes_snapshot = false;
    }
    if (save->is_lost && replica->snapshot_offset > 0) {
        replica->state.bytes_since_snapshot = INT64_MAX; /* Save a new snapshot at once. */
    }
    save_free(replica->partition->shard->io, save);
    replica->saving = nullptr;
}

void replica_state_step(struct replica *replica)
{
    struct io *io = replica->partition->shard->io;
    ASSERT(replica->failure.code == PYR_OK);

    save_collect(replica);
    bool is_due = !replica->state.is_known && !replica_has_deferred(replica) &&
                  !awaits_snapshot(replica) && io_now_mono_ns(io) >= replica_build_due_ns(replica);
    if (is_due) {
        forgo_missed_snapshot(replica);
        (void)replica_state_build(replica);
    }
    if (save_is_due(replica, save_bytes(replica))) {
        save_start(replica);
    }
    if (replica->partition->wants_snapshot_check) {
        start_snapshot_check(replica);
    }
}

bool replica_snapshot_covers(struct replica *replica, int64_t offset)
{
    ASSERT(replica->state.is_known);
    ASSERT(offset <= replica->state.conditions.committed);

    if (replica->snapshot_offset >= offset || MUTANT(start_without_snapshot)) {
        return true;
    }
    /* Try even on a full disk: the snapshot is small and allows segments to be deleted. */
    const struct partition *partition = replica->partition;
    bool may_save = partition_require_dir(replica->partition, nullptr) == PYR_OK &&
                    !replica->saving && partition->shard->failure.code == PYR_OK &&
                    !partition->is_deleting &&
                    partition->offset_durable >= partition->offset_committed;
    if (may_save && replica_may_snapshot(replica)) {
        save_start(replica);
    }
    return false;
}

void replica_state_save(struct replica *replica)
{
    if (replica->is_stopping) {
        return;
    }
    save_collect(replica);

    const struct partition_state *state = &replica->state;
    bool has_new_transactions =
        MIN(state->transactional_end, state->conditions.committed) > replica->snapshot_offset;
    uint64_t bytes = MAX(save_bytes(replica) / STATE_SAVE_CHECKPOINT_SHARE, 1);
    /* Save a snapshot after each segment roll, so that the loss of a closed segment never blocks
     * the state. A compacted log need not, because compaction saves snapshots anyway (CMP-4). */
    const struct segment_log *segments = replica->partition->segments;
    bool saves_each_segment =
        !replica->partition->options.is_compacted && replica->options.snapshot_interval_bytes == 0;
    bool has_new_segment =
        saves_each_segment && segment_log_end(segments).segment > replica->snapshot_offset;
    if (has_new_transactions || has_new_segment) {
        bytes = 0; /* Save a snapshot even if very little was appended. */
    }
    if (save_is_due(replica, bytes)) {
        save_start(replica);
    }
}

bool replica_snapshot_is_idle(const struct replica *replica)
{
    return !replica->saving || replica->saving->is_done;
}

void replica_state_free(struct replica *replica)
{
    ASSERT(replica_snapshot_is_idle(replica));
    ASSERT(!replica->partition->state || replica->partition->state == &replica->state);

    save_free(replica->partition->shard->io, replica->saving);
    replica->saving = nullptr;
    if (replica->state.is_known) {
        replica->partition->tier_mark = replica->state.tier.committed;
    }
    partition_state_clear(&replica->state);
}

const struct partition_state *replica_partition_state(const struct replica *replica)
{
    return &replica->state;
}
