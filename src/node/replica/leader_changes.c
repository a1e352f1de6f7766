/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica/leader_changes.h"

#include <stdio.h>

#include "base/time_units.h"
#include "node/internal.h"
#include "node/peer/heartbeat.h"

static const char *step_down_reason(const struct hosted_partition *hosted)
{
    static const char *const reasons[CONSENSUS_STEP_DOWN_COUNT] = {
        [CONSENSUS_STEP_DOWN_DEPOSED] = "the other replicas have started a newer epoch",
        [CONSENSUS_STEP_DOWN_NO_QUORUM] = "too few replicas respond to form a quorum",
        [CONSENSUS_STEP_DOWN_REMOVED] = "a reassignment removed this node's replica",
        [CONSENSUS_STEP_DOWN_SLOW_DISK] = "this node's WAL writes have stalled",
        [CONSENSUS_STEP_DOWN_FULL_DISK] = "this node's disk is full",
        [CONSENSUS_STEP_DOWN_DAMAGED] = "this node's replica is damaged and not yet repaired",
        [CONSENSUS_STEP_DOWN_REQUESTED] = "an operator or a reassignment requested a transfer",
    };
    const struct replica_elections elections = replica_elections(hosted->replica);

    if (elections.step_down != CONSENSUS_STEP_DOWN_REQUESTED) {
        return reasons[elections.step_down];
    }
    if (hosted->broker->is_stopping) {
        return "this node is shutting down";
    }
    if (hosted->broker->node->identity->is_metadata_stale) {
        return "this node's replica of the metadata log has stopped";
    }
    if (elections.successor.value == 0) {
        return "a leadership transfer timed out";
    }
    if (node_id_equal(elections.successor, hosted->preferred)) {
        return "leadership returns to the preferred leader";
    }
    return reasons[CONSENSUS_STEP_DOWN_REQUESTED];
}

/* Return why the @previous leader was replaced, as text that completes "the previous leader
 * ...". */
static const char *election_reason(struct hosted_partition *hosted, struct node_id previous)
{
    const struct peer *peer = broker_find_peer(hosted->broker, previous);

    if (node_id_equal(previous, hosted->self.node)) {
        return "was reelected after it restarted or stepped down";
    }
    if (replica_elections(hosted->replica).was_transferred) {
        return "transferred the leadership";
    }
    if (!peer || peer_refuses_connections(hosted->broker, previous)) {
        return "is down";
    }
    if (heartbeats_have_stopped(hosted, &peer->member)) {
        return "was silent for longer than replication.silence_timeout_ms";
    }
    return "restarted or stepped down; see its log";
}

/* Return the node that led the log before the current epoch, or node 0 if the log is new. */
static struct node_id previous_leader(const struct replica_status *status)
{
    for (uint32_t index = status->epochs->count; index > 0; index--) {
        int32_t epoch = status->epochs->rows[index - 1].epoch;
        if (epoch < status->epoch && epoch_is_valid(epoch)) {
            return epoch_node(epoch);
        }
    }
    return (struct node_id){0};
}

static void log_change(struct broker_shard *broker,
                       const struct leader_change_kind *kind,
                       const char *partitions)
{
    if (kind->previous == 0) {
        broker_log(broker, "leader_stepped_down", "no longer the leader of %s: %s", partitions,
                   kind->reason);
    } else {
        broker_log(broker, "leader_elected",
                   "now the leader of %s: the previous leader (node %d) %s", partitions,
                   kind->previous, kind->reason);
    }
}

void leader_changes_flush(struct broker_shard *broker)
{
    struct leader_changes *changes = &broker->leader_changes;
    char partitions[32];

    for (uint32_t index = 0; index < changes->kind_count; index++) {
        uint32_t count = changes->kinds[index].unlogged_count;
        if (count > 0) {
            (void)snprintf(partitions, sizeof partitions, "%u more partition%s", count,
                           count == 1 ? "" : "s");
            log_change(broker, &changes->kinds[index], partitions);
        }
    }
    changes->kind_count = 0;
}

void leader_changes_add(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    struct leader_changes *changes = &broker->leader_changes;
    const struct replica_status status = replica_status(hosted->replica);
    struct leader_change_kind kind = {0};

    if (status.role == CONSENSUS_LEADER) {
        struct node_id previous = previous_leader(&status);
        if (previous.value == 0 || broker->node->identity->node_count == 1) {
            return; /* The leader has not changed. */
        }
        kind.previous = previous.value;
        kind.reason = election_reason(hosted, previous);
    } else {
        kind.reason = step_down_reason(hosted);
    }
    for (uint32_t index = 0; index < changes->kind_count; index++) {
        struct leader_change_kind *known = &changes->kinds[index];
        if (known->reason == kind.reason && known->previous == kind.previous) {
            known->unlogged_count++;
            return;
        }
    }
    if (changes->kind_count == LEADER_CHANGE_KINDS_MAX) {
        leader_changes_flush(broker);
    }
    if (changes->kind_count == 0) {
        changes->summary_ns = broker->now_ns + NS_PER_S;
    }
    changes->kinds[changes->kind_count++] = kind;
    log_change(broker, &kind, hosted->name);
}
