/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens, steps and closes a replica.
 *
 * A step first retries the consensus effects (actions such as appends) that were deferred for lack
 * of cache or WAL space. It then reports events to the consensus state machine until none is left:
 * local appends, completed fsyncs, sent batches and timeouts. Completed fsyncs are reported even
 * while effects are deferred: the leader may be waiting for this replica to acknowledge the synced
 * batches, and their cache space is freed only after the leader commits them.
 */
#include "partition/replica/replica.h"

#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/lost_batch.h"
#include "quorum/lease.h"

enum {
    TIMER_TICKS = 32, /* Timer granularity, in ticks per election timeout. */
    /* An idle replica's timer is extended by this many election timeouts, provided that its node
     * will wake it as soon as a peer's heartbeats stop. */
    IDLE_TIMEOUTS = 64,
    /* An idle replica's timer is rounded to a multiple of this many election timeouts. */
    IDLE_TICK_TIMEOUTS = 2,
    /* A leader that has not heard from a quorum waits one more election timeout before it steps
     * down for every this many logs on its shard, up to GRACE_TIMEOUTS_MAX. If that many leaders
     * stepped down over late heartbeats, the resulting elections would take longer than this wait,
     * and would delay even more heartbeats. */
    LOGS_PER_GRACE_TIMEOUT = 1024,
    GRACE_TIMEOUTS_MAX = 4,
};

/* -- Opening and closing -- */

static void timer_fire(struct io_timer *timer)
{
    replica_schedule(timer->ctx);
}

/* Return whether @replica has nothing to do except heartbeats. That is true of a follower that is
 * up to date. It is also true of a leader if all live replicas have its whole log, and they formed
 * a quorum when it last checked. */
static bool is_quiescent(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(consensus->committed <= replica->partition->offset_end);

    if (consensus->role == CONSENSUS_FOLLOWER) {
        return consensus->leader != QUORUM_NO_MEMBER && !consensus->vote.is_pending &&
               !consensus_is_recovering(consensus) &&
               consensus->committed >= consensus->follower.leader_commit &&
               consensus->promised_epoch_durable == consensus->promised_epoch;
    }
    bool is_quiescent = consensus->role == CONSENSUS_LEADER &&
                        consensus->leadership.successor == QUORUM_NO_MEMBER &&
                        consensus->set.half_count == 1 &&
                        consensus->committed == replica->partition->offset_end;
    uint64_t contact_ns[QUORUM_MEMBERS_MAX] = {0};
    for (int32_t peer = 0; is_quiescent && peer < consensus->peer_count; peer++) {
        if (peer != consensus->peer &&
            replica->options.is_down(replica->options.ctx, consensus_peer(consensus, peer))) {
            continue;
        }
        is_quiescent = consensus->matches[peer] == consensus->committed;
        if (peer < consensus->set.member_count) {
            contact_ns[peer] = consensus->confirmed_ns[peer];
        }
    }
    /* The live voters must also have formed a quorum when the leader last checked that it still has
     * one. That check ran a fraction of an election timeout before the leader's current
     * deadline. */
    return is_quiescent &&
           quorum_last_contact_ns(&consensus->set, contact_ns) + consensus->timeout_ns >=
               consensus_deadline_ns(consensus);
}

/* Return whether @replica is idle and its node will wake it if a peer fails or returns. */
static bool may_sleep(const struct replica *replica)
{
    return replica->options.is_watched && replica_accepts_events(replica) &&
           is_quiescent(replica) && replica->options.is_watched(replica->options.ctx);
}

/* Return the time at which @replica must next run its timed work, even if no event arrives. */
static uint64_t deadline_of(const struct replica *replica, bool is_asleep)
{
    ASSERT(replica->failure.code == PYR_OK);
    ASSERT(!replica->is_stopping);

    /* Consensus timeouts are not processed while actions wait for cache or WAL space, so waking up
     * for them would be a busy loop. */
    if (replica_has_deferred(replica)) {
        return effects_deadline_ns(replica);
    }
    if (replica->is_config_unknown) {
        uint64_t due_ns = repair_due_ns(replica);
        return replica->damage >= 0 ? due_ns : MIN(due_ns, replica_build_due_ns(replica));
    }
    uint64_t core_ns = replica->turn.state == TURN_WAITING
                           ? UINT64_MAX
                           : consensus_deadline_ns(&replica->consensus);
    if (is_asleep && core_ns != UINT64_MAX) {
        /* Round the deadline so that idle replicas wake together. */
        uint64_t tick_ns = IDLE_TICK_TIMEOUTS * replica->consensus.timeout_ns;
        core_ns = (core_ns + IDLE_TIMEOUTS * replica->consensus.timeout_ns) / tick_ns * tick_ns;
    }
    uint64_t state_ns = replica_state_due_ns(replica);
    state_ns = MIN(state_ns, replica->start_retry_ns);
    uint64_t repair_ns = repair_due_ns(replica);
    state_ns = MIN(state_ns, repair_ns);
    uint64_t mirror_ns = mirror_due_ns(replica);
    state_ns = MIN(state_ns, mirror_ns);
    state_ns = MIN(state_ns, lost_batch_due_ns(replica));
    return MIN(core_ns, state_ns);
}

static void timer_set(struct replica *replica)
{
    struct io_loop *loop = replica->partition->shard->loop;
    /* Being idle can only make a replica's consensus timeout later. So if the timer is already set
     * to fire before that timeout, skip the costly check for idleness. */
    bool fires_first = replica->timer.is_started &&
                       replica->timer.deadline_ns <= consensus_deadline_ns(&replica->consensus);
    bool is_asleep = (replica_has_turn(replica) || !fires_first) && may_sleep(replica);
    turn_update(replica, is_asleep);
    uint64_t deadline_ns = deadline_of(replica, is_asleep);
    if (replica->turn.state == TURN_RUNNING && replica->turn.end_ns < deadline_ns) {
        deadline_ns = replica->turn.end_ns;
    }
    deadline_ns = MIN(deadline_ns, install_due_ns(replica));

    /* Coalesce timers, so that thousands of replicas do not each wake the shard. */
    if (deadline_ns != UINT64_MAX) {
        uint64_t tick_ns = replica->consensus.timeout_ns / TIMER_TICKS + 1;
        deadline_ns = (deadline_ns + tick_ns - 1) / tick_ns * tick_ns;
    }
    uint64_t replicator_ns =
        replica_accepts_events(replica) ? replicator_due_ns(replica) : UINT64_MAX;
    deadline_ns = MIN(deadline_ns, replicator_ns);
    if (deadline_ns == UINT64_MAX) {
        io_timer_stop(loop, &replica->timer);
        return;
    }
    /* This only moves the timer earlier. If the deadline has moved later, the timer fires early and
     * is set again then. */
    shard_wake_by(replica->partition->shard, &replica->timer, deadline_ns);
}

static void replica_free(struct replica *replica)
{
    struct io *io = replica->partition->shard->io;
    ASSERT(replica->reads == 0);
    ASSERT(!replica->timer.is_started);
    ASSERT(!list_is_linked(&replica->schedule_link));

    io_free(io, replica->deferred_data);
    io_free(io, replica->rows);
    io_free(io, replica->progress);
    io_free(io, replica->streams);
    config_history_deinit(&replica->membership);
    io_free(io, replica);
}

static void core_init(struct replica *replica, uint32_t rows)
{
    struct partition *partition = replica->partition;
    const struct replica_options *options = &replica->options;

    struct consensus_start start = {
        .self = {.log = partition->id,
                 .from = options->self,
                 .incarnation = options->incarnation,
                 .boot_id = options->boot_id},
        .epochs = {.rows = replica->rows, .count_max = rows},
        .committed = partition->offset_committed,
        .log_start = replica_first_position(partition),
        .promised_epoch = partition->epoch,
        .config = &replica->config,
        .timeout_ns = options->timeout_ns,
        .seed = options->seed,
        .now_ns = io_now_mono_ns(partition->shard->io),
        .effects = partition->shard->effects,
        .progress = replica->progress,
        .progress_max = replica->peers_max,
        .checks_rollback = true,
        .has_other_nodes = options->has_peers,
        .has_unknown_loss = lost_tail_is_unknown(partition),
        .is_recovering = partition->checkpoint.relaxed_ack.is_wanted,
    };
    if (start.has_unknown_loss) {
        start.lost_end = lost_tail_bound(partition);
    } else {
        start.previous_log_end = partition->previous_log_end;
    }
    replica_epochs_fill(partition, &start.epochs);
    consensus_init(&replica->consensus, &start);
    replicator_renumber(replica);
}

/* Allocate the arrays of the zeroed @replica. Returns false if out of memory. */
static bool replica_allocate(struct replica *replica,
                             struct partition *partition,
                             const struct quorum_config *config,
                             uint32_t rows)
{
    struct shard *shard = partition->shard;
    struct io *io = shard->io;

    replica->head = (struct replica_head){&replica->consensus, partition};
    replica->partition = partition;
    replica->config = *config;
    replica->peers_max = config->rules.voter_count + config->learner_count;
    replica->rows = io_alloc(io, rows * sizeof *replica->rows, alignof(struct epoch_row));
    replica->progress = io_alloc(io, (size_t)replica->peers_max * sizeof *replica->progress,
                                 alignof(struct consensus_progress));
    replica->streams = io_alloc(io, (size_t)replica->peers_max * sizeof *replica->streams,
                                alignof(struct follower_stream));
    if (!shard->effects) {
        shard->effects = io_alloc(io, CONSENSUS_EFFECTS_MAX * sizeof *shard->effects,
                                  alignof(struct replica_effect));
    }
    return replica->rows && replica->progress && replica->streams && shard->effects;
}

static const struct partition_hooks replica_hooks = {
    .wake = replica_schedule,
    .collect_peer_acks = peer_acks_collect,
    .save_state = replica_state_save,
    .is_snapshot_idle = replica_snapshot_is_idle,
};

enum pyr_err replica_open_start(struct partition *partition,
                                const struct replica_options *options,
                                struct replica **ret_replica,
                                struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);

    struct io *io = partition->shard->io;
    TRY_WRAP(quorum_config_check(options->config, reterr), reterr, "log '%s'", partition->name);
    struct replica *replica = io_alloc(io, sizeof *replica, alignof(struct replica));
    uint32_t rows = replica_epochs_count(partition);
    bool has_memory = replica && replica_allocate(replica, partition, options->config, rows);
    if (!has_memory) {
        if (replica) {
            replica_free(replica);
        }
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "log '%s': cannot open its replica: out of memory", partition->name);
    }
    replica->options = *options;
    replica->timer =
        (struct io_timer){.fire = timer_fire, .ctx = replica, .deadline_ns = IO_TIME_NEVER};
    replica->start_retry_ns = UINT64_MAX;
    replica->state_damage = -1;
    damage_queue_init(replica);
    core_init(replica, rows);
    config_history_init(&replica->membership, io);
    partition_state_init(&replica->state, io);
    replica->state.membership = &replica->membership;
    replica->state.seed = options->seed;
    *ret_replica = replica;
    return PYR_OK;
}

void replica_set_epoch_floor(struct replica *replica, int32_t epoch)
{
    consensus_set_epoch_floor(&replica->consensus, epoch);
}

bool replica_open_poll(struct replica *replica)
{
    return replica_state_build(replica);
}

enum pyr_err replica_open_finish(struct replica *replica, struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    TRY(config_open(replica, reterr));
    partition->state = &replica->state;
    partition->replica = replica;
    partition->hooks = &replica_hooks;
    timer_set(replica);
    replica_schedule(replica);
    return PYR_OK;
}

enum pyr_err replica_open(struct partition *partition,
                          const struct replica_options *options,
                          struct replica **ret_replica,
                          struct pyr_error *reterr)
{
    struct replica *replica = nullptr;
    enum pyr_err err = replica_open_start(partition, options, &replica, reterr);
    if (replica) {
        bool is_read = replica_open_poll(replica);
        /* One poll is enough: it blocks until the state is loaded, unless the shard is already
         * serving requests. replica_open() must not be called in that case. */
        ASSERT(is_read);
        err = replica_open_finish(replica, reterr);
    }
    if (err != PYR_OK) {
        replica_close(replica);
        return err;
    }
    *ret_replica = replica;
    return PYR_OK;
}

static void replica_halt(struct replica *replica)
{
    replica->is_stopping = true;
    turn_release(replica);
    io_timer_stop(replica->partition->shard->loop, &replica->timer);
}

void replica_stop(struct replica *replica)
{
    if (!replica->is_stopping) {
        relaxed_ack_update(replica, true);
        replica_state_save(replica);
        replica_halt(replica);
        install_stop(replica);
    }
}

bool replica_is_idle(const struct replica *replica)
{
    return replica->reads == 0 && replica_snapshot_is_idle(replica) &&
           !file_write_is_running(replica->write);
}

void replica_close(struct replica *replica)
{
    if (!replica) {
        return;
    }
    replica_state_cancel_build(replica);
    ASSERT(replica_is_idle(replica));
    ASSERT(!replica->quorum_reads); /* Callers must end their quorum reads first. */
    replica_halt(replica);
    /* The replica has stopped. Drain the batches that are still queued for its followers, to free
     * their buffers. */
    while (replicator_send(replica)) {
    }
    replicator_free_orphaned_reads(replica);
    install_free(replica);
    repair_free(replica);
    file_write_free(&replica->write);
    replica_unreserve(replica);
    effects_drop(replica);
    replica_state_free(replica);
    replica->partition->state = nullptr;
    replica->partition->replica = nullptr;
    if (list_is_linked(&replica->schedule_link)) {
        list_remove(&replica->schedule_link);
    }
    replica_free(replica);
}

enum pyr_err replica_health(const struct replica *replica, struct pyr_error *reterr)
{
    if (replica->failure.code != PYR_OK) {
        return err_set(reterr, replica->failure.code, "%s", replica->failure.message);
    }
    return PYR_OK;
}

void replica_fail(struct replica *replica, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);

    if (replica->failure.code == PYR_OK) {
        replica->failure = *error;
        effects_drop(replica);
        turn_release(replica);
        io_timer_stop(replica->partition->shard->loop, &replica->timer);
        replica_notify_owner(replica);
    }
}

/* -- Steps -- */

/* Return whether this leader has appends that the consensus state machine does not know of yet. */
static inline bool is_ahead(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    return consensus->role == CONSENSUS_LEADER && !replica_has_deferred(replica) &&
           consensus->epochs.offset_end != replica->partition->offset_end;
}

/* Pass @event to the consensus state machine, and carry out the actions that it requests. */
static void core_step(struct replica *replica, struct consensus_event *event, struct bytes batches)
{
    ASSERT(!replica_has_deferred(replica) || event->kind == CONSENSUS_EVENT_DURABLE);
    ASSERT(replica->failure.code == PYR_OK);

    replica_epochs_grow(replica);
    event->now_ns = replica_now_ns(replica);
    consensus_step(&replica->consensus, event);
    if (event->kind == CONSENSUS_EVENT_CONFIG) {
        /* A membership change alters the peers' indexes; update them before sending anything. */
        replicator_renumber(replica);
    }
    if (replica->consensus.effect_count > 0) {
        effects_run(replica, batches);
    }
    bool is_behind = replica_has_deferred(replica) ||
                     replica->consensus.role == CONSENSUS_STOPPED ||
                     replica->failure.code != PYR_OK;
    ASSERT(is_behind ||
           replica->consensus.epochs.offset_end <= replica->partition->offset_end); /* MEM-1 */
}

static inline bool needs_sync(const struct replica *replica)
{
    return is_ahead(replica) || config_has_changed(replica);
}

void replica_sync_core(struct replica *replica)
{
    ASSERT(replica->failure.code != PYR_OK || replica->consensus.role != CONSENSUS_LEADER ||
           replica_has_deferred(replica) ||
           replica->consensus.epochs.offset_end <= replica->partition->offset_end);

    while (replica->failure.code == PYR_OK && needs_sync(replica)) {
        struct consensus_event event = {.kind = CONSENSUS_EVENT_APPENDED,
                                        .offset_end = replica->partition->offset_end,
                                        .durable = replica->partition->offset_durable};
        if (MUTANT(append_counts_itself)) {
            event.durable = event.offset_end;
        }
        if (!is_ahead(replica)) {
            event = config_event(replica);
        }
        core_step(replica, &event, (struct bytes){0});
    }
}

static void dispatch(struct replica *replica, struct consensus_event event, struct bytes batches)
{
    ASSERT(replica->failure.code == PYR_OK);
    ASSERT(event.kind != CONSENSUS_EVENT_APPENDED);

    /* MEM-1: a leader appends to its log first and tells the consensus state machine later. Report
     * those appends now: after @event, this replica may no longer be the leader. */
    if (needs_sync(replica)) {
        replica_sync_core(replica);
    }
    if (replica->failure.code == PYR_OK) {
        core_step(replica, &event, batches);
    }
    if (config_has_changed(replica)) {
        replica_sync_core(replica); /* MEM-6 */
    }
}

void replica_dispatch(struct replica *replica, struct consensus_event event)
{
    dispatch(replica, event, (struct bytes){0});
}

void replica_dispatch_message(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus_event event = {.kind = CONSENSUS_EVENT_MESSAGE,
                                          .from = &msg->envelope,
                                          .message = &msg->message};
    if (msg->message.kind == CONSENSUS_PREVOTE || msg->message.kind == CONSENSUS_VOTE) {
        replica->candidate = msg->envelope.from;
    }
    dispatch(replica, event, msg->batches);
}

/* Tell the consensus state machine that more of the log, or a newer promised epoch, is durable.
 * Returns false if there is nothing to report. */
static bool report_durable(struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    int64_t durable = replica->partition->offset_durable;
    int32_t promise = replica->partition->epoch_durable;
    ASSERT(promise <= consensus->promised_epoch);
    ASSERT(durable <= replica->partition->offset_end);

    /* Cap the durable offset at the log end that the consensus state machine knows: it must learn
     * of an append before learning that it is durable. */
    durable = MIN(durable, consensus->epochs.offset_end);
    bool has_event = durable > consensus->durable || promise > consensus->promised_epoch_durable;
    if (!has_event) {
        return false;
    }
    /* MEM-2: while a truncation is deferred, the durable offset may cover records that are about to
     * be removed. A deferred append is harmless. */
    if (replica_has_deferred(replica) && !replica_has_deferred_append(replica)) {
        return false;
    }
    replica_dispatch(replica, (struct consensus_event){.kind = CONSENSUS_EVENT_DURABLE,
                                                       .offset_end = durable,
                                                       .epoch = promise});
    return true;
}

/* Report new local appends and configurations to the consensus state machine. Returns false if
 * there are none. */
static bool report_appended(struct replica *replica)
{
    if (!needs_sync(replica)) {
        return false;
    }
    replica_sync_core(replica);
    return true;
}

/* Return whether this follower should postpone campaigning in a new log, because another voter is
 * probably just slow to win the first election. A second candidate could depose that voter right
 * after it wins. The voter in question is the latest candidate or, if there has been none, the
 * preferred leader (the first voter). */
static bool awaits_first_leader(const struct replica *replica, uint64_t now_ns)
{
    /* A busy node can be late at each step of the first election: opening the log, the pre-vote,
     * the vote, and the first append. */
    enum { ELECTION_STEPS = 4 };
    const struct consensus *consensus = &replica->consensus;
    bool has_candidate = replica->candidate.node.value != 0;

    if (consensus->epochs.offset_end > 0 || consensus->role != CONSENSUS_FOLLOWER) {
        return false;
    }
    if (!has_candidate && consensus->number <= 0) {
        return false;
    }
    uint64_t steps = has_candidate ? ELECTION_STEPS : (uint64_t)consensus->number;
    if (now_ns >= consensus->rollback.started_ns + steps * replica->options.leader_grace_ns) {
        return false;
    }
    const struct replica_id *awaited =
        has_candidate ? &replica->candidate : consensus_peer(consensus, 0);
    return !replica->options.is_down(replica->options.ctx, awaited);
}

static bool report_time(struct replica *replica)
{
    uint64_t deadline_ns = consensus_deadline_ns(&replica->consensus);
    uint64_t now_ns = replica_now_ns(replica);
    if (now_ns < deadline_ns || replica->turn.state == TURN_WAITING) {
        return false;
    }
    /* Heartbeats that the consensus state machine has not seen yet may postpone its timeout. */
    replica_poll_heartbeats(replica);
    if (now_ns < consensus_deadline_ns(&replica->consensus) || replica->failure.code != PYR_OK) {
        return true;
    }
    if (!turn_take(replica, now_ns)) {
        return false;
    }
    const struct shard *shard = replica->partition->shard;
    uint64_t grace = MIN(shard->partition_count / LOGS_PER_GRACE_TIMEOUT, GRACE_TIMEOUTS_MAX);
    uint64_t grace_ns = grace * replica->consensus.timeout_ns;
    if (replica->consensus.role == CONSENSUS_LEADER) {
        grace_ns += replica->options.leader_grace_ns;
    }
    replica_dispatch(replica, (struct consensus_event){.kind = CONSENSUS_EVENT_TIME,
                                                       .grace_ns = grace_ns,
                                                       .postpones_election =
                                                           awaits_first_leader(replica, now_ns),
                                                       .flush_age_ns = shard_waiting_ns(shard)});
    return consensus_deadline_ns(&replica->consensus) != deadline_ns;
}

void replica_after_event(struct replica *replica)
{
    replica_schedule(replica);
    replica_notify_owner(replica);
}

/* Pass the next pending event to the consensus state machine. Returns false if there is none. */
static bool report_next(struct replica *replica)
{
    if (!replica_has_deferred(replica) && report_appended(replica)) {
        return true;
    }
    if (replica->failure.code == PYR_OK && report_durable(replica)) {
        return true;
    }
    if (replica->failure.code != PYR_OK || replica_has_deferred(replica)) {
        return false;
    }
    if (relaxed_ack_report(replica)) {
        return true;
    }
    if (replica->hash_search.is_running && log_hash_search_step(replica)) {
        return true;
    }
    if (replica->streams_busy != 0 && replicator_send(replica)) {
        return true;
    }
    return report_time(replica);
}

static void process_events(struct replica *replica)
{
    relaxed_ack_update(replica, false);
    bool has_event = true;
    replica->is_processing = true;
    while (has_event && replica->failure.code == PYR_OK) {
        if (replica_has_deferred(replica)) {
            effects_resume(replica);
        }
        if (replica->failure.code == PYR_OK && replica_has_deferred(replica) &&
            replica_now_ns(replica) >= effects_deadline_ns(replica)) {
            effects_abandon_append(replica);
        }
        /* A stopped state machine takes no events, but its last effects may still be deferred. */
        has_event = replica->failure.code == PYR_OK &&
                    replica->consensus.role != CONSENSUS_STOPPED && report_next(replica);
    }
    replica->is_processing = false;
    if (lost_tail_is_unknown(replica->partition) &&
        consensus_has_made_up_loss(&replica->consensus)) {
        lost_tail_forget(replica->partition);
        shard_checkpoint_request(replica->partition->shard);
    }
    replicator_free_orphaned_reads(replica);
    if (!replica->is_stopping && replica->failure.code == PYR_OK) {
        replicator_sample_latency(replica);
        timer_set(replica);
        if (replica_has_deferred(replica)) {
            replica_schedule_retry(replica);
        }
    }
    replica_notify_owner(replica);
}

/* Do the periodic work of a replica that has lost its snapshot, and with it the configuration. Go
 * on asking the peers for theirs, and read the configuration once that has ended. */
static void step_without_config(struct replica *replica)
{
    struct pyr_error error;
    ASSERT(replica->consensus.role == CONSENSUS_FOLLOWER);

    mirror_step(replica); /* It notices deleted files. */
    repair_step(replica);
    uint64_t now_ns = replica_now_ns(replica);
    if ((replica->damage < 0 || replica->build) && now_ns >= replica_build_due_ns(replica)) {
        partition_state_clear(&replica->state);
        enum pyr_err err = replica_state_build(replica) ? config_open(replica, &error) : PYR_OK;
        if (err_is_shortage(err)) {
            partition_state_clear(&replica->state);
            replica->state_retry_ns = MAX(replica->state_retry_ns, now_ns + STATE_RETRY_NS);
        } else if (err != PYR_OK) {
            replica_fail(replica, &error);
            return;
        }
        replica_schedule(replica);
    }
    timer_set(replica);
}

static void note_peer_count(struct replica *replica)
{
    bool is_only_copy =
        replica->consensus.peer_count == 1 && replica->consensus.peer != QUORUM_NO_MEMBER;

    if (is_only_copy && !replica_is_only_copy(replica)) {
        /* It need no longer wait for its peers, neither for its state nor for a repair. */
        replica->state_retry_ns = 0;
        replica->repair_ns = 0;
    }
    segment_log_set_only_copy(replica->partition->segments, is_only_copy);
}

void replica_step(struct replica *replica)
{
    replica->counts.steps++;
    struct pyr_error error;
    if (replica->failure.code == PYR_OK &&
        shard_health(replica->partition->shard, &error) != PYR_OK) {
        replica_fail(replica, &error);
    }
    if (replica->failure.code == PYR_OK && !replica->is_stopping) {
        install_step(replica);
        replica_epochs_follow_segments(replica);
    }
    if (replica->failure.code == PYR_OK && !replica->is_stopping && replica->is_config_unknown) {
        step_without_config(replica);
        return;
    }
    if (replica->failure.code == PYR_OK && !replica->is_stopping) {
        process_events(replica);
    }
    if (replica->failure.code == PYR_OK && !replica->is_stopping) {
        note_peer_count(replica);
        replica_state_step(replica);
        replica_start_step(replica);
        mirror_step(replica);
        lost_batch_step(replica);
        repair_step(replica);
        if (replica->damage >= 0 || replica->repair_sources ||
            mirror_due_ns(replica) != UINT64_MAX) {
            timer_set(replica);
        }
    }
}

/* -- Accessors -- */

const struct consensus *replica_consensus(const struct replica *replica)
{
    return &replica->consensus;
}

const struct replica_counts *replica_counts(const struct replica *replica)
{
    return &replica->counts;
}
