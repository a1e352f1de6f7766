/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/cluster_clock.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "io/expiry_clock.h"
#include "node/internal.h"
#include "node/peer/leaders.h"
#include "node/shard/metadata_view.h"

/* The first protocol version whose nodes never confirm a jump of their own clock. */
enum { CLOCK_LEASE_VERSION = 12 };

/* How long after a jump the node refuses to discard it. Reports that were sent before a suspend of
 * the whole cluster may still arrive in that time. */
#define OLD_REPORTS_MS INT64_C(3000)

/* A confirmed clock that is further ahead than this is not just running fast. The other nodes were
 * paused, or an operator has set storage.accept_clock_step. */
#define DRIFT_MS_MAX INT64_C(60000)

/* A single node logs a warning if a downtime or a suspend ages its data by this much. */
#define GAP_MS_MIN INT64_C(86400000)

/* A node warns for SETBACK_WARNING_NS after its wall clock has fallen behind by SETBACK_MS_MIN,
 * unless the clocks of most nodes have not. */
#define SETBACK_MS_MIN     INT64_C(60000)
#define SETBACK_WARNING_NS (86400 * NS_PER_S)

#define CLOCK_BEHIND_FORMAT                                                                      \
    "system clock is %" PRId64 " s behind the clock that retention and TTLs use; if the system " \
    "clock is correct, data may have expired early by up to that much"

/* The times of this node, which comes first, and of the peers that have reported theirs. */
struct clock_votes {
    int64_t times_ms[CONFIG_NODES_MAX];
    uint32_t count;
    uint32_t node_count; /* Number of nodes in the cluster. */
    int64_t trusted_ms;  /* The latest time that may be adopted from a single peer, or 0. */
};

/* If this node's clock has jumped, ask the peers for their times. Their earlier reports are
 * useless, because the monotonic clock may have jumped too. */
static void notice_jump(struct broker_shard *broker)
{
    if (!expiry_clock_check_lease(broker->io)) {
        return;
    }
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        broker->peers[index].clock_offset_ms = 0;
    }
    leaders_request_lists(broker);
}

void cluster_clock_on_peer(struct broker_shard *broker,
                           struct peer *peer,
                           const struct wire_leaders *report)
{
    if (report->clock_ms < EXPIRY_CLOCK_MS_MIN || report->clock_ms > EXPIRY_CLOCK_MS_MAX) {
        return;
    }
    peer->clock_offset_ms = report->clock_ms - (int64_t)(io_now_mono_ns(broker->io) / NS_PER_MS);
    peer->is_clock_confirmed = report->is_clock_confirmed;
    peer->has_wall_clock_reached = report->has_wall_clock_reached;
    if (llabs(report->clock_ms - expiry_clock_now_ms(broker->io)) > CLOCK_TOLERANCE_MS) {
        broker->clock.due_ns = 0;
    }
}

static void collect_votes(struct broker_shard *broker,
                          const struct cluster_peer *nodes,
                          struct clock_votes *votes)
{
    bool is_confirmed = expiry_clock_is_confirmed(broker->io);
    bool is_starting = !is_confirmed && !expiry_clock_has_just_jumped(broker->io, INT64_MAX);

    votes->times_ms[0] = expiry_clock_estimate_ms(broker->io);
    votes->count = 1;
    votes->node_count = 1;
    votes->trusted_ms = 0;
    for (int32_t id = 1; id < EPOCH_NODES; id++) {
        if (id == broker->node->self.node.value || !nodes[id].address[0]) {
            continue;
        }
        const struct peer *peer = broker_find_peer(broker, (struct node_id){id});
        votes->node_count++;
        if (!peer || peer->clock_offset_ms == 0) {
            continue;
        }
        bool is_up = peer_is_alive(peer) || broker->now_ns < peer->heard_ns + NS_PER_S;
        /* Estimates never move a confirmed clock, by which records may have been written. */
        if (!is_up || (is_confirmed && !peer->is_clock_confirmed)) {
            continue;
        }
        int64_t time_ms = peer->clock_offset_ms + (int64_t)(broker->now_ns / NS_PER_MS);
        votes->times_ms[votes->count++] = time_ms;
        if (peer->version >= CLOCK_LEASE_VERSION && peer->is_clock_confirmed) {
            votes->trusted_ms = MAX(votes->trusted_ms, time_ms);
        } else if (peer->version < CLOCK_LEASE_VERSION && is_starting) {
            /* The estimate may come from this peer's clock records, which would be a second
             * vote. */
            votes->times_ms[0] = expiry_clock_cap_at_wall(broker->io, votes->times_ms[0]);
        }
    }
}

static uint32_t count_reached(const struct clock_votes *votes, int64_t time_ms)
{
    uint32_t count = 0;

    for (uint32_t index = 0; index < votes->count; index++) {
        count += votes->times_ms[index] >= time_ms;
    }
    return count;
}

/* Return the latest time that more than half of @voter_count nodes have reached, or 0. */
static int64_t majority_time_ms(const struct clock_votes *votes, uint32_t voter_count)
{
    int64_t time_ms = 0;

    for (uint32_t index = 0; index < votes->count; index++) {
        if (2 * count_reached(votes, votes->times_ms[index]) > voter_count) {
            time_ms = MAX(time_ms, votes->times_ms[index]);
        }
    }
    return time_ms;
}

/* Return whether a clock that shows @time_ms has drifted ahead of a majority of the nodes. */
static bool runs_fast(const struct clock_votes *votes, int64_t time_ms)
{
    uint32_t behind = count_reached(votes, time_ms - DRIFT_MS_MAX) -
                      count_reached(votes, time_ms - CLOCK_TOLERANCE_MS);

    return 2 * behind > votes->node_count;
}

static bool has_enough_votes(struct broker_shard *broker, const struct clock_votes *votes)
{
    /* Only a node that is already a cluster member may confirm the time without hearing from all
     * nodes. A joining node does not know how far the cluster's clock for retention and TTLs
     * differs from the wall clock, so a majority of joining nodes could confirm a wrong time. */
    bool is_member = broker->node->identity->state == IDENTITY_FORMED;
    bool has_majority = 2 * votes->count > votes->node_count;
    /* Confirming the clock normally needs estimates from a majority of the nodes. But a large
     * cluster can serve clients with only a minority of its nodes up, so do not wait for a majority
     * once there is a controller. */
    bool is_serving = votes->count > 1 && service_metadata(broker)->controller.value != 0;

    return votes->count == votes->node_count || (is_member && (has_majority || is_serving));
}

static void confirm_by_vote(struct broker_shard *broker, const struct clock_votes *votes)
{
    int64_t time_ms = votes->trusted_ms;

    if (time_ms == 0 && has_enough_votes(broker, votes)) {
        time_ms = majority_time_ms(votes, votes->count);
    }
    /* The nodes' clocks differ a little, so a confirmed jump need not reach the estimate. */
    int64_t halfway_ms = (expiry_clock_now_ms(broker->io) + votes->times_ms[0]) / 2;
    bool discards_estimate = time_ms < halfway_ms;
    bool is_too_early =
        discards_estimate && expiry_clock_has_just_jumped(broker->io, OLD_REPORTS_MS);
    if (time_ms != 0 && !is_too_early) {
        expiry_clock_confirm(broker->io, time_ms);
    }
}

static void catch_up(struct broker_shard *broker, const struct clock_votes *votes)
{
    int64_t time_ms = majority_time_ms(votes, votes->node_count);

    if (!runs_fast(votes, votes->trusted_ms)) {
        time_ms = MAX(time_ms, votes->trusted_ms);
    }
    /* Without the tolerance, rounding errors would let nodes keep advancing each other's clocks. */
    if (time_ms - votes->times_ms[0] > CLOCK_TOLERANCE_MS) {
        expiry_clock_advance(broker->io, time_ms);
    }
}

/* A single node cannot tell a long downtime or suspend from a clock that is ahead. */
static void log_clock_gap(struct broker_shard *broker)
{
    int64_t last_ms = broker->clock.checked_ms;
    if (last_ms == 0) {
        last_ms = expiry_clock_recorded_ms(broker->io);
    }
    int64_t gap_ms = expiry_clock_now_ms(broker->io) - last_ms;
    if (last_ms != 0 && gap_ms >= GAP_MS_MIN) {
        broker_log_warning(broker, "clock_advanced",
                           "the clock is %" PRId64 " hours past the last time that this node has "
                           "recorded, and all data has aged by that much; unless the node was "
                           "stopped, suspended or idle for so long, the clock is wrong and records "
                           "expire early",
                           gap_ms / (3600 * MS_PER_S));
    }
}

static void log_clock_step(struct broker_shard *broker, int64_t skew_ms)
{
    if (skew_ms < 0) {
        broker_log_warning(broker, "clock_stepped", "the " CLOCK_BEHIND_FORMAT,
                           -skew_ms / MS_PER_S);
    } else {
        broker_log(broker, "clock_stepped",
                   "the system clock is %" PRId64 " s ahead of the clock that retention and "
                   "TTLs use; the difference does not count toward the age of any data",
                   skew_ms / MS_PER_S);
    }
}

/* Return whether the system clocks of most nodes show that the expiry clock is not ahead. */
static bool is_vouched_for(const struct broker_shard *broker, const struct clock_votes *votes)
{
    uint32_t count = 0;

    for (uint32_t index = 0; index < broker->peer_count; index++) {
        const struct peer *peer = &broker->peers[index];
        count += peer_is_alive(peer) && peer->is_clock_confirmed && peer->has_wall_clock_reached;
    }
    return 2 * count > votes->node_count;
}

static void report_clock_step(struct broker_shard *broker, const struct clock_votes *votes)
{
    int64_t skew_ms = expiry_clock_skew_ms(broker->io);

    if (llabs(skew_ms - broker->clock.logged_skew_ms) > CLOCK_TOLERANCE_MS) {
        broker->clock.logged_skew_ms = skew_ms;
        broker->clock.stepped_ns = broker->now_ns;
        log_clock_step(broker, skew_ms);
    }
    bool is_recent = broker->now_ns - broker->clock.stepped_ns < SETBACK_WARNING_NS;
    if (is_recent && expiry_clock_setback_ms(broker->io) >= SETBACK_MS_MIN &&
        !is_vouched_for(broker, votes)) {
        char text[PYR_ERROR_MESSAGE_MAX];
        (void)snprintf(text, sizeof text, "The " CLOCK_BEHIND_FORMAT ".", -skew_ms / MS_PER_S);
        health_warn_of_task(broker, "clock_behind", text);
    }
}

void cluster_clock_step(struct broker_shard *broker, const struct cluster_peer *nodes)
{
    struct io *io = broker->io;
    struct clock_votes votes;

    if (broker->now_ns < broker->clock.due_ns && expiry_clock_is_confirmed(io)) {
        return;
    }
    broker->clock.due_ns = broker->now_ns + NS_PER_S;
    notice_jump(broker);
    collect_votes(broker, nodes, &votes);
    bool is_confirmed = expiry_clock_is_confirmed(io);
    if (votes.node_count == 1) {
        expiry_clock_drop_lease(io);
        log_clock_gap(broker);
    } else if (!is_confirmed || !runs_fast(&votes, votes.times_ms[0])) {
        expiry_clock_renew_lease(io);
    }
    if (is_confirmed) {
        catch_up(broker, &votes);
        report_clock_step(broker, &votes);
    } else {
        confirm_by_vote(broker, &votes);
    }
    broker->clock.checked_ms = expiry_clock_now_ms(io);
    broker->clock.is_confirmed = expiry_clock_is_confirmed(io);
}
