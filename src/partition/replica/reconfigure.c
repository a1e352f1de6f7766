/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes the membership configurations stored in the log to the consensus state machine (MEM-6),
 * and drives membership changes on the leader.
 *
 * Each replica_reconfigure() call advances a change by one step. The steps are recorded in the log,
 * so a new leader can continue the change. Only learner catch-up is tracked in memory, in rounds: a
 * learner must reach the log end as of the start of the round, and is caught up once a round takes
 * at most an election timeout. Promoting it earlier could stall commits until it had copied the
 * whole log.
 *
 * Memory for a configuration is allocated before its batch is appended, so that adopting it cannot
 * fail.
 *
 * See D. Ongaro, "Consensus: bridging theory and practice", 2014, section 4.2.1.
 */
#include <errno.h>
#include <inttypes.h>

#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "partition/shard/flushed_config.h"
#include "quorum/sizes.h"

/* -- Allocation -- */

static int32_t peer_count_of(const struct config_history_row *row)
{
    struct quorum_set set;
    const struct quorum_config *newest = row->is_joint ? &row->next : &row->config;
    ASSERT(newest->learner_count <= QUORUM_LEARNERS_MAX);

    quorum_set_init(&set, &row->config, row->is_joint ? &row->next : nullptr);
    ASSERT(set.member_count + newest->learner_count <= CONSENSUS_PEERS_MAX);
    return set.member_count + newest->learner_count;
}

static enum pyr_err peers_reserve(struct replica *replica, int32_t count)
{
    struct io *io = replica->partition->shard->io;
    ASSERT(count <= CONSENSUS_PEERS_MAX);

    if (count <= replica->peers_max) {
        return PYR_OK;
    }
    struct consensus_progress *progress =
        io_alloc(io, (size_t)count * sizeof *progress, alignof(struct consensus_progress));
    struct follower_stream *streams =
        io_alloc(io, (size_t)count * sizeof *streams, alignof(struct follower_stream));
    if (!progress || !streams) {
        io_free(io, progress);
        io_free(io, streams);
        return PYR_ERR_NO_MEMORY;
    }
    memcpy(streams, replica->streams, (size_t)replica->peers_max * sizeof *streams);
    consensus_move_progress(&replica->consensus, progress, count);
    io_free(io, replica->progress);
    io_free(io, replica->streams);
    replica->progress = progress;
    replica->streams = streams;
    replica->peers_max = count;
    return PYR_OK;
}

enum pyr_err config_reserve(struct replica *replica,
                            const struct config_history_row *row,
                            struct pyr_error *reterr)
{
    ASSERT(replica->membership.is_known);

    if (peers_reserve(replica, peer_count_of(row)) != PYR_OK ||
        config_history_reserve(&replica->membership, 1) != PYR_OK) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': out of memory for its replica configuration",
                       replica->partition->name);
    }
    return PYR_OK;
}

enum pyr_err config_admit(struct replica *replica, struct bytes batches, struct pyr_error *reterr)
{
    uint32_t rows = 0;
    bool has_memory = true;
    ASSERT(replica->membership.is_known);

    struct batch_iter iter = {.rest = batches};
    while (has_memory && batch_iter_next(&iter)) { /* MEM-3 */
        struct config_history_row row;
        if (batch_is_control(&iter.header) &&
            config_history_read_batch(iter.data, &iter.header, &row)) {
            rows++;
            has_memory = peers_reserve(replica, peer_count_of(&row)) == PYR_OK;
        }
    }
    if (!has_memory || config_history_reserve(&replica->membership, rows) != PYR_OK) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': out of memory for its replica configuration",
                       replica->partition->name);
    }
    return PYR_OK;
}

/* -- Reporting to the consensus state machine -- */

/* Return the joint (old plus new) Raft configuration that precedes @row, the newest configuration,
 * if a voter that @row removed may still be the leader. Otherwise return NULL. A removed voter can
 * keep leading until @row is committed and one of the remaining voters has taken over. */
static const struct config_history_row *unsettled_joint_config(const struct replica *replica,
                                                               const struct config_history_row *row)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(row == config_history_newest(&replica->membership));

    const struct config_history_row *joint = row - 1;
    if (row == replica->membership.rows || row->is_joint || !joint->is_joint) {
        return nullptr;
    }
    bool leader_stays = false;
    for (int32_t voter = 0; voter < row->config.rules.voter_count; voter++) {
        if (node_id_equal(row->config.voters[voter].node, epoch_node(consensus->promised_epoch))) {
            leader_stays = true;
        }
    }
    bool is_settled = leader_stays && consensus->committed >= row->offset_end;
    if (is_settled || MUTANT(rollback_check_skips_leavers)) {
        return nullptr;
    }
    return joint;
}

/* Return whether @config lists the data directory of @self (identified by its storage id) under a
 * different node id. */
static bool assigns_storage_to_other(const struct quorum_config *config,
                                     const struct replica_id *self)
{
    for (int32_t index = 0; index < config->rules.voter_count + config->learner_count; index++) {
        int32_t learner = index - config->rules.voter_count;
        const struct replica_id *one =
            learner < 0 ? &config->voters[index] : &config->learners[learner];
        if (storage_id_equal(&one->storage, &self->storage) &&
            !node_id_equal(one->node, self->node)) {
            return true;
        }
    }
    return false;
}

/* Return whether any known configuration of the replica set lists this replica's disk (its storage
 * id) under a different node id. */
static bool is_misplaced(const struct replica *replica)
{
    const struct replica_id *self = &replica->consensus.self.from;

    if (assigns_storage_to_other(&replica->config, self)) {
        return true;
    }
    for (uint32_t index = 0; index < replica->membership.count; index++) {
        const struct config_history_row *row = &replica->membership.rows[index];
        if (assigns_storage_to_other(&row->config, self)) {
            return true;
        }
        if (row->is_joint && assigns_storage_to_other(&row->next, self)) {
            return true;
        }
    }
    return false;
}

struct consensus_event config_event(struct replica *replica)
{
    const struct config_history_row *row = config_history_newest(&replica->membership);
    ASSERT(config_has_changed(replica));
    ASSERT(!row || peer_count_of(row) <= replica->peers_max);

    replica->configured = replica->membership.changes;
    replica->catch_up_ns = 0;
    struct consensus_event event = {.kind = CONSENSUS_EVENT_CONFIG,
                                    .config = &replica->config,
                                    .has_node_id_mismatch = is_misplaced(replica)};
    if (row) {
        event.config = &row->config;
        event.config_next = row->is_joint ? &row->next : nullptr;
        event.offset_end = row->offset_end;
    }
    const struct config_history_row *joint = nullptr;
    if (row && replica->consensus.rollback.is_checking) {
        joint = unsettled_joint_config(replica, row);
    }
    if (joint) {
        ASSERT(peer_count_of(joint) <= replica->peers_max);
        event.config = &joint->config;
        event.config_next = &row->config;
        event.includes_removed_voters = true;
    }
    return event;
}

/* Adopt the newest configuration in the segments, if damage has hidden it from the rebuild of the
 * state. The checkpoint has a copy (MBS-3). Then apply the cached batches, if the rebuild has not
 * got to them. */
static enum pyr_err complete_membership(struct replica *replica)
{
    struct partition *partition = replica->partition;
    struct config_history *membership = &replica->membership;
    const struct config_history_row *newest = config_history_newest(membership);
    struct batch_iter flushed = {.rest = flushed_config_written(partition)};
    struct config_history_row row;

    membership->offset_end = MAX(membership->offset_end, partition->offset_written);
    bool is_hidden = batch_iter_next(&flushed) &&
                     (!newest || newest->offset_end < batch_offset_end(&flushed.header));
    if (is_hidden && config_history_read_batch(flushed.data, &flushed.header, &row)) {
        TRY(config_history_start(membership, &row, membership->offset_end, membership->committed));
    }
    for (struct cache_cursor cursor = {0}; membership->offset_end < partition->offset_end;) {
        struct batch_iter iter = {
            .rest = cache_slice(&partition->cached, membership->offset_end, INT64_MAX, &cursor)};
        ASSERT(iter.rest.count > 0); /* PAR-9 */
        while (batch_iter_next(&iter)) {
            TRY(config_history_append(membership, iter.data, &iter.header));
        }
    }
    return PYR_OK;
}

/* Complete the configurations that the rebuild of the state has found, and allocate their per-peer
 * state. @is_awaited says that they come from a snapshot which is ahead of the log. */
static enum pyr_err config_load(struct replica *replica, bool is_awaited, struct pyr_error *reterr)
{
    struct config_history *membership = &replica->membership;

    if (replica->state_failure != PYR_OK && !is_awaited && replica->state_damage < 0) {
        return err_set(reterr, replica->state_failure,
                       "log '%s': cannot read its replica configuration: %s",
                       replica->partition->name, err_text(replica->state_failure));
    }
    enum pyr_err err = is_awaited ? PYR_OK : complete_membership(replica);
    ASSERT(err != PYR_OK || is_awaited ||
           membership->offset_end == replica->partition->offset_end); /* MBS-1 */
    /* Allocate enough per-peer state for past configurations too: truncating the log may make one
     * of them current again. */
    for (uint32_t index = 0; err == PYR_OK && index < membership->count; index++) {
        err = peers_reserve(replica, peer_count_of(&membership->rows[index]));
    }
    if (err != PYR_OK) {
        return err_set(reterr, err, "log '%s': cannot open its replica: out of memory",
                       replica->partition->name);
    }
    return PYR_OK;
}

enum pyr_err config_open(struct replica *replica, struct pyr_error *reterr)
{
    struct config_history *membership = &replica->membership;
    ASSERT(!membership->is_known);

    /* If the saved snapshot is ahead of the log, the replica uses the snapshot's configuration at
     * once. The rest of the snapshot is loaded when the log has caught up. */
    bool is_awaited = replica->snapshot_awaited.end > 0;
    bool has_grown =
        replica->options.has_peers && !segment_log_is_only_copy(replica->partition->segments);
    bool may_have_peers = replica->config.rules.voter_count > 1 || has_grown;
    bool lacks_snapshot = replica->state_failure == PYR_ERR_CORRUPT && replica->state_damage < 0;
    replica->is_config_unknown = lacks_snapshot && !is_awaited && may_have_peers;
    /* An older configuration must not be used (BLD-1). Mark the log as corrupt at its start offset,
     * so that repair fetches a peer's snapshot. Any snapshot past that offset has the
     * configuration. */
    if (replica->is_config_unknown) {
        replica->damage = replica->partition->offset_start;
        return PYR_OK;
    }
    enum pyr_err err = config_load(replica, is_awaited, reterr);
    if (err != PYR_OK) {
        replica->is_config_unknown = true;
        return err;
    }
    membership->is_known = true;
    replica->configured = membership->changes;
    if (membership->count > 0) {
        membership->changes++;
    }
    replica_sync_core(replica);
    peer_acks_restore(replica);
    return PYR_OK;
}

enum pyr_err replica_force_reconfigure(struct replica *replica,
                                       const struct consensus_force_request *order,
                                       int64_t *ret_missing,
                                       struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;

    TRY_WRAP(replica_health(replica, reterr), reterr, "log '%s'", partition->name);
    if (!replica_accepts_events(replica)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': the replica is still loading; retry",
                       partition->name);
    }
    TRY_WRAP(consensus_force_reconfigure(&replica->consensus, order,
                                         io_now_mono_ns(partition->shard->io), ret_missing, reterr),
             reterr, "log '%s'", partition->name);
    if (replica->consensus.rollback.previous_log_end.end == 0) {
        lost_tail_forget(partition);
    }
    replica_after_event(replica);
    return PYR_OK;
}

void replica_exclude_replaced(struct replica *replica, uint32_t replaced)
{
    if (replica_health(replica, nullptr) == PYR_OK && replica_accepts_events(replica)) {
        consensus_exclude_replaced(&replica->consensus, replaced);
    }
}

/* -- Reconfiguration on the leader -- */

/* Append the replica configuration @row to the log. Returns PYR_ERR_BUSY if the caller must
 * retry. */
static enum pyr_err row_append(struct replica *replica,
                               const struct config_history_row *row,
                               struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    ASSERT(replica->consensus.role == CONSENSUS_LEADER);

    if (replica->has_reserved) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': an append is under way", partition->name);
    }
    TRY(config_reserve(replica, row, reterr));
    uint8_t text[CONTROL_CONFIG_BYTES_MAX];
    const struct control control = {
        .type = CONTROL_CONFIG,
        .as.config = {text, config_history_write(row, (struct bytes_mut){text, sizeof text})}};
    struct bytes_mut space;
    TRY(partition_reserve(partition, CONTROL_CONFIG_BATCH_BYTES_MAX, &space, reterr));
    int64_t offset = 0;
    size_t bytes = control_build(space, &control, partition_now_ms(partition)).count;
    enum pyr_err err = partition_append(partition, bytes, 0, &offset, reterr);
    if (err != PYR_OK) {
        partition_unreserve(partition);
        return err;
    }
    ASSERT(config_has_changed(replica)); /* MEM-6 */
    replica_schedule(replica);
    return PYR_OK;
}

void config_finish_change(struct replica *replica)
{
    const struct config_history_row *joint = config_history_newest(&replica->membership);
    ASSERT(joint && joint->is_joint);
    ASSERT(replica->configured == replica->membership.changes);

    const struct config_history_row row = {.config = joint->next};
    enum pyr_err err = row_append(replica, &row, nullptr);
    ASSERT(err == PYR_OK || joint == config_history_newest(&replica->membership));
}

static bool is_among(const struct replica_id *member,
                     const struct replica_id *members,
                     int32_t count)
{
    for (int32_t index = 0; index < count; index++) {
        if (replica_id_equal(&members[index], member)) {
            return true;
        }
    }
    return false;
}

static bool same_members(const struct replica_id *left,
                         const struct replica_id *right,
                         int32_t count)
{
    for (int32_t index = 0; index < count; index++) {
        if (!is_among(&left[index], right, count)) {
            return false;
        }
    }
    return true;
}

/* Return whether both configurations have the same voters and quorum rules. */
static bool same_voters(const struct quorum_config *left, const struct quorum_config *right)
{
    const struct quorum_rules *a = &left->rules;
    const struct quorum_rules *b = &right->rules;

    return a->voter_count == b->voter_count && a->write_quorum == b->write_quorum &&
           a->read_quorum == b->read_quorum && a->unclean_election == b->unclean_election &&
           same_members(left->voters, right->voters, a->voter_count);
}

static bool same_learners(const struct quorum_config *left, const struct quorum_config *right)
{
    return left->learner_count == right->learner_count &&
           same_members(left->learners, right->learners, left->learner_count);
}

/* Add @voter, a new voter of @wanted, to the learners of @config. */
static void learner_add(struct quorum_config *config,
                        const struct quorum_config *wanted,
                        const struct replica_id *voter)
{
    static_assert(QUORUM_LEARNERS_MAX >= QUORUM_VOTERS_MAX,
                  "all new voters fit among the learners");

    if (config->learner_count < QUORUM_LEARNERS_MAX) {
        config->learners[config->learner_count++] = *voter;
        return;
    }
    /* No slot is free. Replace a learner that will not become a voter; the final configuration,
     * @wanted, adds it back. */
    int32_t slot = config->learner_count - 1;
    while (is_among(&config->learners[slot], wanted->voters, wanted->rules.voter_count)) {
        ASSERT(slot > 0);
        slot--;
    }
    config->learners[slot] = *voter;
}

/* Set @ret_row to the configuration @now, with the new voters of @wanted added as learners. Return
 * whether that changes the configuration. */
static bool learners_admit(const struct quorum_config *now,
                           const struct quorum_config *wanted,
                           struct config_history_row *ret_row)
{
    bool has_changed = false;

    *ret_row = (struct config_history_row){.config = *now};
    struct quorum_config *config = &ret_row->config;
    config->learner_count = 0;
    /* Drop learners that are no longer wanted. */
    for (int32_t index = 0; index < now->learner_count; index++) {
        const struct replica_id *learner = &now->learners[index];
        bool stays = is_among(learner, wanted->voters, wanted->rules.voter_count) ||
                     is_among(learner, wanted->learners, wanted->learner_count);
        if (stays) {
            config->learners[config->learner_count++] = *learner;
        } else {
            has_changed = true;
        }
    }
    for (int32_t index = 0; index < wanted->rules.voter_count; index++) {
        const struct replica_id *voter = &wanted->voters[index];
        bool is_present = is_among(voter, now->voters, now->rules.voter_count) ||
                          is_among(voter, config->learners, config->learner_count);
        if (!is_present) {
            learner_add(config, wanted, voter);
            has_changed = true;
        }
    }
    for (int32_t index = config->learner_count; index < QUORUM_LEARNERS_MAX; index++) {
        config->learners[index] = (struct replica_id){0};
    }
    return has_changed;
}

/* Return PYR_OK if every voter that @wanted adds has caught up with the leader, and the caught-up
 * voters of @wanted are enough for both a write quorum and an election quorum (MEM-7). */
static enum pyr_err catch_up_check(struct replica *replica,
                                   const struct quorum_config *wanted,
                                   struct pyr_error *reterr)
{
    const struct consensus *consensus = &replica->consensus;
    uint64_t now_ns = replica_now_ns(replica);
    ASSERT(consensus->role == CONSENSUS_LEADER);

    if (replica->catch_up_ns == 0) {
        replica->catch_up_ns = now_ns;
        replica->catch_up_end = replica->partition->offset_end;
    }
    int32_t caught_up = 0;
    const struct replica_id *behind = nullptr;
    for (int32_t index = 0; index < wanted->rules.voter_count; index++) {
        const struct replica_id *voter = &wanted->voters[index];
        int32_t peer = consensus_find_member(consensus, voter);
        ASSERT(peer != QUORUM_NO_MEMBER); /* learners_admit() has found no voter to add. */
        bool is_caught_up =
            peer == consensus->peer || consensus->matches[peer] >= replica->catch_up_end;
        bool is_voter_now = peer < consensus->set.member_count;
        if (is_caught_up) {
            caught_up++;
        } else if (!is_voter_now) {
            behind = voter; /* Only a new voter must catch up; a current one may lag. */
        }
    }
    int32_t least = quorum_prevote(&wanted->rules);
    if (MUTANT(voter_before_caught_up)) {
        return PYR_OK;
    }
    if (behind && !replica->is_shrunk) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': node %" PRId32 " is still catching up",
                       replica->partition->name, behind->node.value);
    }
    if (caught_up < least) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': only %" PRId32 " of its future voters have caught up; %" PRId32
                       " are required",
                       replica->partition->name, caught_up, least);
    }
    if (now_ns - replica->catch_up_ns > consensus->timeout_ns) {
        /* The learners took too long to reach the target offset, so try again with a new target. */
        replica->catch_up_ns = 0;
        return err_set(
            reterr, PYR_ERR_BUSY,
            "log '%s': the replicas that will become voters are still catching up; retry",
            replica->partition->name);
    }
    return PYR_OK;
}

/* Append the next configuration on the way from the committed @now to @wanted. */
static enum pyr_err change_step(struct replica *replica,
                                const struct quorum_config *now,
                                const struct quorum_config *wanted,
                                struct pyr_error *reterr)
{
    struct config_history_row row = {.config = *wanted};
    ASSERT(consensus_can_reconfigure(&replica->consensus)); /* RPL-9 */

    if (replica_is_only_copy(replica) && replica_has_damage(replica)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' gets no other replica while it is damaged",
                       replica->partition->name);
    }
    if (!same_voters(now, wanted) && !learners_admit(now, wanted, &row)) {
        row = (struct config_history_row){.is_joint = true, .config = *now, .next = *wanted};
        row.config.learner_count = 0;
        TRY(catch_up_check(replica, wanted, reterr));
    }
    enum pyr_err err = row_append(replica, &row, reterr);
    replica_sync_core(replica);
    TRY(err);
    return err_set(reterr, PYR_ERR_BUSY, "log '%s': a reconfiguration is in progress",
                   replica->partition->name);
}

void replica_config(const struct replica *replica, struct replica_config *ret_config)
{
    const struct config_history_row *row = config_history_newest(&replica->membership);
    ASSERT(replica->membership.is_known);

    *ret_config = (struct replica_config){.config = row ? row->config : replica->config,
                                          .is_changing = row && row->is_joint,
                                          .offset_end = row ? row->offset_end : 0};
    ret_config->is_committed = ret_config->offset_end <= replica->partition->offset_committed;
}

void replica_restore_quorums(struct replica *replica, int64_t offset_end)
{
    const struct consensus *consensus = &replica->consensus;

    if (consensus_uncounted_voters(consensus) == 0 || propose_check(replica, nullptr) != PYR_OK) {
        return;
    }
    replica_sync_core(replica);
    if (!consensus_can_reconfigure(consensus)) {
        return;
    }
    int32_t caught_up = 0;
    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        if (consensus->matches[voter] >= MAX(offset_end, consensus->leadership.epoch_start + 1)) {
            caught_up++;
        }
    }
    struct replica_config now;
    replica_config(replica, &now);
    struct config_history_row row = {.is_joint = true, .config = now.config, .next = now.config};
    row.config.learner_count = 0;
    bool has_quorums = caught_up >= quorum_prevote(&now.config.rules); /* MEM-7 */
    if (has_quorums && row_append(replica, &row, nullptr) == PYR_OK) {
        replica_sync_core(replica);
    }
}

static bool is_wanted(const struct replica_config *now, const struct quorum_config *wanted)
{
    return !now->is_changing && same_voters(&now->config, wanted) &&
           same_learners(&now->config, wanted);
}

bool replica_has_config(const struct replica *replica, const struct quorum_config *wanted)
{
    struct replica_config now;

    if (!replica->membership.is_known) {
        return false;
    }
    replica_config(replica, &now);
    return now.is_committed && is_wanted(&now, wanted);
}

bool replica_has_lagging_learner(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(consensus->set.member_count <= consensus->peer_count);

    if (consensus->role != CONSENSUS_LEADER) {
        return false;
    }
    for (int32_t peer = consensus->set.member_count; peer < consensus->peer_count; peer++) {
        bool is_behind = consensus->matches[peer] < consensus->epochs.offset_end;
        if (is_behind && !consensus->progress[peer].is_probing) {
            return true;
        }
    }
    return false;
}

enum pyr_err replica_reconfigure(struct replica *replica,
                                 const struct quorum_config *wanted,
                                 int64_t expected_end,
                                 struct pyr_error *reterr)
{
    ASSERT(expected_end >= -1);

    TRY(quorum_config_check(wanted, reterr));
    TRY(propose_check(replica, reterr));
    replica_sync_core(replica);
    struct replica_config now;
    replica_config(replica, &now);
    bool is_present = is_wanted(&now, wanted);
    if (is_present && now.is_committed) {
        return PYR_OK;
    }
    if (expected_end >= 0 && expected_end != now.offset_end) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "log '%s': the latest membership record ends at offset %" PRId64
                       ", not at the expected %" PRId64,
                       replica->partition->name, now.offset_end, expected_end);
    }
    if (is_present || !consensus_can_reconfigure(&replica->consensus)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': a reconfiguration is in progress",
                       replica->partition->name);
    }
    return change_step(replica, &now.config, wanted, reterr);
}
