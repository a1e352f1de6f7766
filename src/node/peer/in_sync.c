/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports the in-sync replicas of the partitions that this node leads, so that all nodes learn them
 * (leaders.h). Each shard checks its partitions' followers once a second, which keeps this work off
 * the produce path.
 */
#include <string.h>

#include "base/time_units.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"
#include "node/shard/shard_msg.h"

#define CHECK_NS NS_PER_S

enum {
    /* A follower on a live node stays in sync until it has failed this many checks in a row. */
    LAG_CHECKS = 10,
    /* A new leader does not know its followers' progress, so it counts them as in sync for this
     * many checks. */
    ELECTION_CHECKS = 2,
    /* Every Nth in-sync check is thorough: it also verifies that caught-up followers still answer
     * heartbeats, and that the metadata served to clients names this node as the leader. */
    THOROUGH_CHECKS = 8,
    /* Each periodic check of the in-sync replicas also reports high watermarks, for at most about
     * this many partitions. If a shard leads more, successive checks rotate through them. */
    WATERMARKS_PER_CHECK = 512,
};

static int32_t in_sync_find(const struct leader_report *report, struct node_id node)
{
    for (int32_t index = 0; index < report->in_sync_count; index++) {
        if (report->in_sync[index] == node.value) {
            return index;
        }
    }
    return -1;
}

/* The leader @hosted checks its followers once a second. Return how many more checks @peer can fail
 * before it is out of sync, or 0 if it already is. */
static uint8_t checks_left(struct hosted_partition *hosted, int32_t peer, bool is_thorough)
{
    const struct replica_peer member = replica_peer(hosted->replica, peer);
    const struct in_sync *state = &hosted->in_sync;

    if (member.is_self) {
        return LAG_CHECKS;
    }
    if (!view_node_is_alive(service_metadata(hosted->broker), member.id->node)) {
        return 0;
    }
    if (!state->report.is_leading) {
        return member.is_voter ? ELECTION_CHECKS : 0;
    }
    int32_t index = in_sync_find(&state->report, member.id->node);
    uint8_t left = index >= 0 ? state->checks_left[index] : 0;
    /* The followers of an idle log have nothing to acknowledge, so only their responses to
     * heartbeats show that they are still alive. */
    bool is_caught_up = member.match >= state->committed &&
                        ((left == LAG_CHECKS && !is_thorough) ||
                         heartbeats_confirmed_ns(hosted, member.id, state->report.epoch) > 0);
    return is_caught_up ? LAG_CHECKS : (uint8_t)MAX(left - 1, 0);
}

/* Recompute the in-sync replicas of @hosted, which leads in @epoch. */
static void in_sync_check(struct hosted_partition *hosted, int32_t epoch, bool is_thorough)
{
    const struct replica_status status = replica_status(hosted->replica);
    const struct leader_report *before = &hosted->in_sync.report;
    struct in_sync next = {.report = {.log = hosted->id, .epoch = epoch, .is_leading = true},
                           .committed = status.committed};
    struct leader_report *report = &next.report;

    for (int32_t peer = 0; peer < status.peer_count; peer++) {
        uint8_t left = checks_left(hosted, peer, is_thorough);
        bool is_lagging = before->is_leading &&
                          replica_peer(hosted->replica, peer).match < hosted->in_sync.committed;
        next.lagging_checks[peer] = is_lagging ? hosted->in_sync.lagging_checks[peer] + 1 : 0;
        if (left > 0 && report->in_sync_count < VIEW_REPLICAS_MAX) {
            next.checks_left[report->in_sync_count] = left;
            report->in_sync[report->in_sync_count++] =
                (uint16_t)replica_peer(hosted->replica, peer).id->node.value;
        }
    }
    uint32_t turns = 1 + hosted->broker->hosted_count / WATERMARKS_PER_CHECK;
    uint32_t turn = hosted->key / hosted->broker->node->dir->shards;
    bool is_its_turn = (hosted->broker->in_sync.check_count + turn) % turns == 0;
    report->high_watermark = is_its_turn || !before->is_leading
                                 ? partition_record_bounds(hosted->partition).committed.value
                                 : before->high_watermark;
    next.is_unreported = hosted->in_sync.is_unreported || !before->is_leading ||
                         report->high_watermark != before->high_watermark ||
                         memcmp(before->in_sync, report->in_sync, sizeof report->in_sync) != 0;
    hosted->in_sync = next;
}

static void step_down(struct in_sync *state)
{
    state->is_unreported |= state->report.is_leading;
    state->report.is_leading = false;
}

static bool post_report(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    struct in_sync *state = &hosted->in_sync;

    if (!state->is_unreported) {
        return true;
    }
    if (broker->leaders) {
        leaders_on_report(broker, &state->report);
        state->is_unreported = false;
        return true;
    }
    const struct shard_msg msg = {.kind = SHARD_MSG_LEADER_CHANGED, .leader = state->report};
    state->is_unreported = !shard_msg_send(broker, &msg);
    return !state->is_unreported;
}

bool in_sync_report(struct hosted_partition *hosted)
{
    struct in_sync *state = &hosted->in_sync;
    int32_t epoch = 0;

    bool leads = replica_leads(hosted->replica, &epoch) && !hosted_is_metadata(hosted) &&
                 !hosted_is_unconfirmed(hosted); /* NOD-7 */
    if (!leads || epoch != state->report.epoch) {
        step_down(state);
    }
    if (leads && !state->report.is_leading) {
        in_sync_check(hosted, epoch, false);
    }
    return post_report(hosted);
}

void in_sync_close(struct hosted_partition *hosted)
{
    step_down(&hosted->in_sync);
    /* Skip the report during shutdown: shard 0, which receives it, may have stopped already. */
    if (!hosted->broker->is_stopping) {
        (void)post_report(hosted);
    }
}

/* Return whether this shard's copy of the cluster metadata lists the partition @hosted as led by
 * another node, or as having no leader. */
static bool view_differs(struct hosted_partition *hosted)
{
    const struct view_partition *partition =
        view_partition_by_log(service_metadata(hosted->broker), &hosted->id);
    return partition && !node_id_equal(view_leader(partition).node, hosted->self.node);
}

void in_sync_step(struct broker_shard *broker)
{
    if (broker->in_sync.due_ns > broker->now_ns) {
        return;
    }
    broker->in_sync.due_ns = broker->now_ns + CHECK_NS;
    bool is_thorough = ++broker->in_sync.check_count % THOROUGH_CHECKS == 0;
    for (struct hosted_partition *one = broker->all; one; one = one->all_next) {
        int32_t epoch = 0;
        bool leads = replica_leads(one->replica, &epoch) && !hosted_is_metadata(one);
        if (leads && one->in_sync.report.is_leading && epoch == one->in_sync.report.epoch) {
            in_sync_check(one, epoch, is_thorough);
            one->in_sync.is_unreported |= is_thorough && view_differs(one);
        }
        if (one->in_sync.is_unreported || leads != one->in_sync.report.is_leading) {
            hosted_wake(one);
        }
    }
}

/* -- Live voters -- */

/* Return whether voter @number has probably deleted its replica: a reassignment is removing it, and
 * it does not respond. */
static bool has_replica_left(const struct hosted_partition *hosted, int32_t number)
{
    bool has = hosted->reassignment.has_target &&
               (replica_elections(hosted->replica).unresponsive >> number & 1) != 0;

    for (int32_t index = 0; has && index < hosted->reassignment.wanted.rules.voter_count; index++) {
        has = !replica_id_equal(&hosted->reassignment.wanted.voters[index],
                                replica_peer(hosted->replica, number).id);
    }
    return has;
}

uint32_t hosted_live_voters(const struct hosted_partition *hosted)
{
    const struct quorum_set *set = replica_status(hosted->replica).voters;
    uint32_t alive = 0;

    for (int32_t number = 0; number < set->member_count; number++) {
        const struct replica_id *voter = &set->members[number];
        const struct peer *peer = broker_find_peer(hosted->broker, voter->node);
        bool is_there = peer && peer_is_alive(peer) &&
                        storage_id_same_disk(&peer->member.storage, &voter->storage);
        alive |= (uint32_t)(is_there && !has_replica_left(hosted, number)) << number;
    }
    return alive;
}

int32_t hosted_live_voter_count(const struct hosted_partition *hosted)
{
    return __builtin_popcount(hosted_live_voters(hosted)) +
           (replica_status(hosted->replica).is_voter);
}
