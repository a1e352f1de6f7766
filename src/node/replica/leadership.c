/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica/leadership.h"

#include <inttypes.h>
#include <stdio.h>

#include "metadata/leader_balance.h"
#include "node/internal.h"
#include "node/service/settings.h"

enum { LEADERSHIP_ROWS_MAX = 256 };

#define CHECK_INTERVAL_NS UINT64_C(1000000000)
#define SETTLE_NS         UINT64_C(10000000000)
#define TRANSFER_PAUSE_NS UINT64_C(200000000)
#define LEADERSHIP_MIN_NS UINT64_C(30000000000)

/* How long a node with a full disk waits before it transfers its leaderships to other nodes. If the
 * nodes have disks of equal size, those fill up and get free space again at almost the same time,
 * so an immediate transfer would not help. */
#define FULL_DISK_WAIT_NS UINT64_C(2000000000)

/* Return the index of the voter @node, or QUORUM_NO_MEMBER. */
static int32_t voter_find(const struct hosted_partition *hosted, struct node_id node)
{
    const struct quorum_set *set = replica_status(hosted->replica).voters;

    for (int32_t number = 0; number < set->member_count; number++) {
        if (node_id_equal(set->members[number].node, node)) {
            return number;
        }
    }
    return QUORUM_NO_MEMBER;
}

/* Start transferring the leadership of @hosted to the voter on node @to. */
static enum pyr_err transfer_to(struct hosted_partition *hosted,
                                struct node_id to,
                                struct pyr_error *reterr)
{
    int32_t number = voter_find(hosted, to);
    if (!replica_leads(hosted->replica, nullptr)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "this node is not the leader of log '%s'",
                       hosted->name);
    }
    if (number == QUORUM_NO_MEMBER) {
        return err_set(reterr, PYR_ERR_INVALID, "node %d is not a voter of log '%s'", to.value,
                       hosted->name);
    }
    replica_transfer_leadership(hosted->replica, replica_peer(hosted->replica, number).id);
    hosted_wake(hosted);
    return PYR_OK;
}

void leader_move_start(struct hosted_partition *hosted, struct op *op)
{
    struct pyr_error error;
    if (transfer_to(hosted, ((struct message_op *)op)->args.leader_move.node, &error) == PYR_OK) {
        op_complete(hosted->broker, op, STATUS_OK);
    } else {
        op_fail(hosted->broker, op, &error, hosted_leader(hosted));
    }
}

void leadership_on_request(struct broker_shard *broker, const struct wire_leader_move *request)
{
    struct hosted_partition *hosted = hosted_find(broker, &request->log);
    if (hosted) {
        IGNORE_ERROR(transfer_to(hosted, request->node, nullptr), "this request has no response");
    }
}

void leader_request_start(struct broker_shard *broker, struct op *op)
{
    const struct view_partition *partition =
        view_partition_by_log(service_metadata(broker), &op->log);
    struct node_id leader = partition ? view_leader(partition).node : (struct node_id){0};
    struct wire_message message = {
        .kind = WIRE_TRANSFER_LEADERSHIP,
        .shard = op->shard_key,
        .as.leader_move = {op->log, ((struct message_op *)op)->args.leader_move.node}};

    if (broker_find_peer(broker, leader)) {
        broker_send(broker, leader, BROKER_PRIORITY_DATA, &message);
    } else {
        leadership_on_request(broker, &message.as.leader_move);
    }
    op_complete(broker, op, STATUS_OK);
}

void force_reconfigure_start(struct hosted_partition *hosted, struct op *op)
{
    const struct wire_force_reconfigure *lost = &((struct message_op *)op)->args.force_reconfigure;
    struct node_id nodes[WIRE_REPLICAS_MAX];
    struct pyr_error error;
    int64_t missing = 0;

    for (uint32_t index = 0; index < lost->node_count; index++) {
        nodes[index] = lost->nodes[index].node;
        if (nodes[index].value <= 0) {
            err_fill(&error, PYR_ERR_INVALID, "there is no node %d", nodes[index].value);
            op_fail(hosted->broker, op, &error, (struct node_id){0});
            return;
        }
    }
    const struct consensus_force_request order = {nodes, (int32_t)lost->node_count,
                                                  hosted_live_voters(hosted), lost->refuses_loss};
    if (replica_force_reconfigure(hosted->replica, &order, &missing, &error) != PYR_OK) {
        op_fail(hosted->broker, op, &error, (struct node_id){0});
        return;
    }
    /* The number of missing entries includes both records and internal entries (control batches),
     * because the replica cannot tell them apart in a part of the log that it does not have. */
    char text[128] = "no records are lost";
    if (!lost->refuses_loss) {
        (void)snprintf(text, sizeof text,
                       missing > 0
                           ? "%" PRId64 " log entries (records and internal entries) are known "
                             "to be missing"
                           : "no records are known to be missing, but some may have been lost",
                       missing);
    }
    hosted_wake(hosted);
    op_set_message(op, text);
    op_complete(hosted->broker, op, STATUS_OK);
}

bool hosted_can_hand_over(const struct hosted_partition *hosted)
{
    bool is_voter = voter_find(hosted, hosted->broker->node->self.node) != QUORUM_NO_MEMBER;

    int32_t other_voters = replica_status(hosted->replica).voters->member_count;
    if (is_voter) {
        other_voters--;
    }
    return other_voters >= hosted_write_quorum(hosted);
}

void hosted_transfer_leadership(struct hosted_partition *hosted)
{
    const struct replica_status status = replica_status(hosted->replica);
    ASSERT(status.role == CONSENSUS_LEADER);

    int32_t best = QUORUM_NO_MEMBER;
    for (int32_t number = 0; number < status.voters->member_count; number++) {
        bool is_better = best == QUORUM_NO_MEMBER || replica_peer(hosted->replica, number).match >
                                                         replica_peer(hosted->replica, best).match;
        if (!replica_peer(hosted->replica, number).is_self && is_better) {
            best = number;
        }
    }
    if (hosted_can_hand_over(hosted)) {
        replica_transfer_leadership(hosted->replica, &status.voters->members[best]);
        hosted_wake(hosted);
    }
}

/* Return whether voter @number has all committed records, and its log is not known to be
 * damaged. */
static bool has_whole_log(const struct hosted_partition *hosted, int32_t number)
{
    return replica_peer(hosted->replica, number).is_caught_up &&
           !replica_peer_is_damaged(hosted->replica, number);
}

/* Transfer the leadership of @hosted, for @reason, to a voter in the bit mask @voters that is
 * caught up and not damaged. Return false if there is no such voter. */
static bool transfer_to_any(struct hosted_partition *hosted,
                            uint32_t voters,
                            enum consensus_step_down reason)
{
    uint32_t count = (uint32_t)replica_status(hosted->replica).voters->member_count;

    for (uint32_t index = 0; index < count; index++) {
        /* Start at a different voter for each partition, to spread the leaderships. */
        int32_t number = (int32_t)((hosted->key % count + index) % count);
        if ((voters >> number & 1) != 0 && has_whole_log(hosted, number)) {
            replica_step_down(hosted->replica, replica_peer(hosted->replica, number).id, reason);
            hosted_wake(hosted);
            return true;
        }
    }
    return false;
}

/* If this node has led the log for LEADERSHIP_MIN_NS and another voter is the preferred leader,
 * fill @ret_row and return true. */
static bool get_balance_candidate(struct hosted_partition *hosted,
                                  struct balance_candidate *ret_row)
{
    struct node_id self = hosted->broker->node->self.node;
    int32_t number = voter_find(hosted, hosted->preferred);

    int32_t epoch = 0;
    bool is_mine = node_id_equal(hosted->preferred, self) || number == QUORUM_NO_MEMBER;
    if (is_mine || !replica_leads(hosted->replica, &epoch)) {
        return false;
    }
    if (hosted->leadership.led_epoch != epoch) {
        hosted->leadership.led_epoch = epoch;
        hosted->leadership.led_ns = hosted->broker->now_ns;
    }
    if (hosted->broker->now_ns - hosted->leadership.led_ns < LEADERSHIP_MIN_NS) {
        return false;
    }
    *ret_row = (struct balance_candidate){.log = hosted->id,
                                          .preferred = hosted->preferred,
                                          .is_caught_up = has_whole_log(hosted, number)};
    return true;
}

/* This node's disk is full. Transfer the leadership of @hosted to a caught-up voter if a write
 * quorum has space without this node, and return whether a transfer was started. */
static bool transfer_from_full_disk(struct hosted_partition *hosted)
{
    uint32_t voters = replica_leads(hosted->replica, nullptr) ? disk_space_voters(hosted) : 0;
    if (voters == 0 || __builtin_popcount(voters) < hosted_write_quorum(hosted)) {
        hosted->leadership.full_disk_ns = 0;
        return false;
    }
    if (hosted->leadership.full_disk_ns == 0) {
        hosted->leadership.full_disk_ns = hosted->broker->now_ns + FULL_DISK_WAIT_NS;
    }
    if (hosted->broker->now_ns < hosted->leadership.full_disk_ns) {
        return false;
    }
    return transfer_to_any(hosted, voters, CONSENSUS_STEP_DOWN_FULL_DISK);
}

static void check_full_disk(struct broker_shard *broker)
{
    bool is_full = disk_space_state(broker, broker->node->self.node) == DISK_FULL;
    bool needs_scan = is_full || broker->leadership.was_disk_full;
    struct hosted_partition *one = needs_scan ? broker->all : nullptr;
    for (size_t count = 0; one && count < LEADERSHIP_ROWS_MAX; one = one->all_next) {
        if (!is_full) {
            one->leadership.full_disk_ns = 0;
        } else if (transfer_from_full_disk(one)) {
            count++;
        }
    }
    broker->leadership.was_disk_full = is_full;
}

/* Return whether @node is up, but has left the brokers that Kafka clients see. They cannot use the
 * partitions that it leads. */
static bool is_unlisted(struct broker_shard *broker, struct node_id node)
{
    const struct metadata_view *view = service_metadata(broker);

    return view_node_is_alive(view, node) && !view_node_is_listed(view, node);
}

/* Return a bit mask of the other voters of @hosted that are alive and that clients can use. */
static uint32_t find_successors(struct hosted_partition *hosted)
{
    const struct quorum_set *set = replica_status(hosted->replica).voters;
    uint32_t voters = hosted_live_voters(hosted);

    for (int32_t number = 0; number < set->member_count; number++) {
        if (is_unlisted(hosted->broker, set->members[number].node)) {
            voters &= ~(UINT32_C(1) << number);
        }
    }
    return voters;
}

/* Transfer the leadership of each log that is damaged on this shard to a voter with an intact
 * copy. If this node's metadata has stopped, transfer that of every log (NOD-6). */
static void check_unusable_leaders(struct broker_shard *broker)
{
    bool is_stale = broker->node->identity->is_metadata_stale;

    for (struct hosted_partition *one = broker->all; one; one = one->all_next) {
        bool is_damaged = replica_is_damaged(one->replica);
        if ((is_damaged || is_stale) && replica_leads(one->replica, nullptr)) {
            (void)transfer_to_any(one, find_successors(one),
                                  is_damaged ? CONSENSUS_STEP_DOWN_DAMAGED
                                             : CONSENSUS_STEP_DOWN_REQUESTED);
        }
    }
}

/* Return a bit mask of the voters of @hosted whose nodes are running on other disks. A node that is
 * down proves nothing, because its last handshake may be older than the voter. */
static uint32_t find_replaced_voters(const struct hosted_partition *hosted)
{
    const struct quorum_set *set = replica_status(hosted->replica).voters;
    uint32_t replaced = 0;

    for (int32_t number = 0; number < set->member_count; number++) {
        const struct replica_id *voter = &set->members[number];
        const struct peer *peer = broker_find_peer(hosted->broker, voter->node);
        const struct replica_id *running = peer && peer_is_alive(peer) ? &peer->member : nullptr;
        if (node_id_equal(voter->node, hosted->self.node)) {
            running = &hosted->self;
        }
        if (running && !storage_id_same_disk(&running->storage, &voter->storage)) {
            replaced |= UINT32_C(1) << number;
        }
    }
    return replaced;
}

/* Let leaderless logs go on without their lost disks, and let leaders count the excluded voters
 * that have returned. Such a voter must have what was committed at the previous check. */
static void check_lost_disks(struct broker_shard *broker)
{
    for (struct hosted_partition *one = broker->all; one; one = one->all_next) {
        const struct replica_status status = replica_status(one->replica);
        if (status.role == CONSENSUS_LEADER) {
            replica_restore_quorums(one->replica, one->leadership.checked_committed);
            one->leadership.checked_committed = status.committed;
        } else if (hosted_leader(one).value == 0) {
            replica_exclude_replaced(one->replica, find_replaced_voters(one));
        }
    }
}

static bool is_waiting_long(const struct broker_shard *broker, const struct op_queue *queue)
{
    return queue->first && broker->now_ns > queue->first->since_ns + broker->node->timeout_ns;
}

/* Return whether a write has been waiting on this shard for longer than the election timeout. */
static bool is_overloaded(const struct broker_shard *broker)
{
    for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
        if (is_waiting_long(broker, &one->writes.awaiting_space) ||
            is_waiting_long(broker, &one->writes.awaiting_commit)) {
            return true;
        }
    }
    return false;
}

void leadership_step(struct broker_shard *broker)
{
    struct balance_candidate rows[LEADERSHIP_ROWS_MAX];
    struct balance *balance = broker->leadership.balance;
    size_t count = 0;
    size_t chosen[BALANCE_ROUND_MAX];

    if (broker->leader_changes.summary_ns <= broker->now_ns) {
        leader_changes_flush(broker);
    }
    if (broker->leadership.due_ns > broker->now_ns || broker->is_stopping) {
        return;
    }
    broker->leadership.due_ns = broker->now_ns + CHECK_INTERVAL_NS;
    check_full_disk(broker);
    check_unusable_leaders(broker);
    check_lost_disks(broker);
    for (uint32_t number = 0; number < broker->peer_count; number++) {
        const struct peer *peer = &broker->peers[number];
        bool can_lead = peer_is_alive(peer) && !is_unlisted(broker, peer->member.node) &&
                        disk_space_state(broker, peer->member.node) != DISK_FULL;
        balance_set_node_alive(balance, peer->member.node, can_lead, broker->now_ns);
    }
    size_t count_max =
        service_setting(broker, CLUSTER_CONFIG_BALANCE_LEADERS) ? LEADERSHIP_ROWS_MAX : 0;
    for (struct hosted_partition *one = broker->all; one && count < count_max;
         one = one->all_next) {
        if (get_balance_candidate(one, &rows[count])) {
            count++;
        }
    }
    if (count > 0 && is_overloaded(broker)) {
        /* Transfer no leaderships while this shard is overloaded. A transfer would time out, and
         * the partition would then need another election. */
        count = 0;
    }
    size_t chosen_count = balance_choose(balance, rows, count, broker->now_ns, chosen);
    for (size_t index = 0; index < chosen_count; index++) {
        struct hosted_partition *hosted = hosted_find(broker, &rows[chosen[index]].log);
        ASSERT(hosted);
        int32_t number = voter_find(hosted, hosted->preferred);
        replica_transfer_leadership(hosted->replica, replica_peer(hosted->replica, number).id);
    }
    if (balance->is_moving || balance->succeeded > 0) {
        broker->leadership.due_ns = broker->now_ns + TRANSFER_PAUSE_NS;
    }
}

bool leadership_init(struct broker_shard *broker)
{
    const struct balance_timing pace = {.min_uptime_ns = SETTLE_NS,
                                        .pause_ns = TRANSFER_PAUSE_NS,
                                        .timeout_ns = 4 * broker->node->timeout_ns};
    ASSERT(!broker->leadership.balance);

    broker->leadership.balance =
        io_alloc(broker->io, sizeof(struct balance), alignof(struct balance));
    if (broker->leadership.balance) {
        balance_init(broker->leadership.balance, &pace);
    }
    return broker->leadership.balance != nullptr;
}
