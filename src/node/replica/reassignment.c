/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replica/reassignment.h"

#include <inttypes.h>

#include "base/mutant.h"
#include "node/internal.h"
#include "node/shard/shard_msg.h"

enum {
    CHANGES_MAX = 16,   /* Concurrent reassignments per shard. */
    LEAVE_TIMEOUTS = 8, /* Election timeouts between leadership transfer attempts. */
};

#define POLL_NS            UINT64_C(50000000)
#define REPORT_INTERVAL_NS UINT64_C(1000000000)

void reassignment_set_target(struct hosted_partition *hosted,
                             const struct quorum_config *wanted,
                             uint32_t move)
{
    hosted->preferred = wanted->voters[0].node;
    hosted->reassignment.wanted = *wanted;
    bool is_new_move = move != 0 && move != hosted->reassignment.move;
    if (is_new_move) {
        hosted->reassignment.reported_ns = 0;
    }
    hosted->reassignment.move = move;
    if (!hosted->reassignment.has_target &&
        (move > 0 || !replica_has_config(hosted->replica, wanted))) {
        hosted->reassignment.has_target = true;
        hosted->broker->reassignments.count++;
    }
}

void reassignment_cancel(struct hosted_partition *hosted)
{
    if (hosted->reassignment.has_target) {
        ASSERT(hosted->broker->reassignments.count > 0);
        hosted->reassignment.has_target = false;
        hosted->broker->reassignments.count--;
    }
}

static bool is_wanted_here(const struct hosted_partition *hosted)
{
    for (int32_t index = 0; index < hosted->reassignment.wanted.rules.voter_count; index++) {
        if (replica_id_equal(&hosted->reassignment.wanted.voters[index], &hosted->self)) {
            return true;
        }
    }
    return false;
}

/* Report the finished reassignment to the controller periodically, until the metadata records
 * it. */
static void report_completion(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    bool is_led = replica_leads(hosted->replica, nullptr) && is_wanted_here(hosted);
    bool is_first = hosted->reassignment.reported_ns == 0;

    if (is_led && is_first) {
        broker_log(broker, "members_changed", "log '%s' has reached its target replica set",
                   hosted->name);
    }
    if (hosted->reassignment.move == 0) {
        hosted->reassignment.reported_ns = 0;
        reassignment_cancel(hosted);
        return;
    }
    bool is_due =
        is_first || broker->now_ns >= hosted->reassignment.reported_ns + REPORT_INTERVAL_NS;
    if (!is_led || !is_due) {
        return;
    }
    hosted->reassignment.reported_ns = broker->now_ns;
    struct shard_msg msg = {.kind = SHARD_MSG_REASSIGNED,
                            .log = hosted->id,
                            .move = hosted->reassignment.move};
    (void)shard_msg_send(broker, &msg);
}

/* If this node leads but is being removed, transfer leadership to a target replica. Return whether
 * a transfer started. */
static bool transfer_if_removed(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    const struct replica_status status = replica_status(hosted->replica);
    int32_t best = QUORUM_NO_MEMBER;

    if (status.role != CONSENSUS_LEADER || is_wanted_here(hosted) ||
        broker->now_ns < hosted->reassignment.leave_ns) {
        return false;
    }
    for (int32_t index = 0; index < hosted->reassignment.wanted.rules.voter_count; index++) {
        const struct replica_id *voter = &hosted->reassignment.wanted.voters[index];
        const struct peer *peer = broker_find_peer(broker, voter->node);
        int32_t number = quorum_set_find(status.voters, voter);
        bool is_caught_up = number != QUORUM_NO_MEMBER && peer && peer_is_alive(peer) &&
                            replica_peer(hosted->replica, number).is_caught_up;
        if (is_caught_up) {
            best = number;
        }
    }
    if (best == QUORUM_NO_MEMBER) {
        return false;
    }
    hosted->reassignment.leave_ns = broker->now_ns + LEAVE_TIMEOUTS * broker->node->timeout_ns;
    replica_transfer_leadership(hosted->replica, &status.voters->members[best]);
    hosted_wake(hosted);
    return true;
}

/* Advance the reassignment of @hosted if this node is its leader. Return true if the reassignment
 * made progress or is waiting for a learner to catch up; only then does it count toward the
 * concurrency limit, CHANGES_MAX. */
static bool advance_reassignment(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    int64_t end = replica_status(hosted->replica).end;
    struct pyr_error error;

    if (salvage_step(hosted)) {
        return false;
    }
    if (replica_has_config(hosted->replica, &hosted->reassignment.wanted)) {
        report_completion(hosted);
        return false;
    }
    if (transfer_if_removed(hosted)) {
        return true;
    }
    enum pyr_err err =
        replica_reconfigure(hosted->replica, &hosted->reassignment.wanted, -1, &error);
    /* The target replica set is invalid, so retrying would not help. */
    if (err == PYR_ERR_INVALID) {
        reassignment_cancel(hosted);
        broker_log_warning(broker, "members_refused", "%s", error.message);
    }
    return err == PYR_ERR_BUSY && (replica_status(hosted->replica).end > end ||
                                   replica_has_lagging_learner(hosted->replica));
}

void reassignment_step(struct broker_shard *broker)
{
    if (broker->reassignments.count == 0 || broker->reassignments.due_ns > broker->now_ns) {
        return;
    }
    broker->reassignments.due_ns = broker->now_ns + POLL_NS;
    int changes = 0;
    for (struct hosted_partition *one = broker->all; one; one = one->all_next) {
        if (one->is_metadata && !replica_leads(one->replica, nullptr) &&
            !MUTANT(target_outlives_controller)) {
            /* Cancel the reassignment of the metadata log, because this node is not the controller.
             * Only the controller keeps that log's target replica set up to date. */
            reassignment_cancel(one);
        }
        bool may_advance = changes < CHANGES_MAX || one->is_metadata;
        if (one->reassignment.has_target && may_advance && advance_reassignment(one)) {
            changes++;
        }
    }
}
