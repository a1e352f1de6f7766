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

static void log_clock_step(struct broker_shard *broker)
{
    int64_t skew_ms = expiry_clock_skew_ms(broker->io);

    if (llabs(skew_ms - broker->clock.logged_skew_ms) > CLOCK_TOLERANCE_MS) {
        broker->clock.logged_skew_ms = skew_ms;
        broker_log(broker, "clock_stepped",
                   "the system clock differs by %+" PRId64 " s from the clock that retention and "
                   "TTLs use; the difference does not count toward the age of any data",
                   skew_ms / MS_PER_S);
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
    } else if (!is_confirmed || !runs_fast(&votes, votes.times_ms[0])) {
        expiry_clock_renew_lease(io);
    }
    if (is_confirmed) {
        catch_up(broker, &votes);
        log_clock_step(broker);
    } else {
        confirm_by_vote(broker, &votes);
    }
    broker->clock.is_confirmed = expiry_clock_is_confirmed(io);
}
