/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/cluster_clock.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "io/expiry_clock.h"
#include "node/internal.h"
#include "node/shard/metadata_view.h"

void cluster_clock_on_peer(struct broker_shard *broker,
                           struct peer *peer,
                           const struct wire_leaders *report)
{
    struct io *io = broker->io;

    if (report->clock_ms < EXPIRY_CLOCK_MS_MIN || report->clock_ms > EXPIRY_CLOCK_MS_MAX) {
        return;
    }
    if (!report->is_clock_confirmed) {
        peer->clock_offset_ms = report->clock_ms - (int64_t)(io_now_mono_ns(io) / NS_PER_MS);
        return;
    }
    expiry_clock_confirm(io, report->clock_ms);
    /* Adopt the peer's time only if it is ahead by more than the tolerance. Otherwise rounding
     * errors would let two nodes keep advancing each other's clocks. */
    if (report->clock_ms - expiry_clock_now_ms(io) > CLOCK_TOLERANCE_MS) {
        expiry_clock_advance(io, report->clock_ms);
    }
}

/* Return the latest time that more than half of the @count clock readings in @estimates have
 * reached. */
static int64_t majority_time_ms(const int64_t *estimates, uint32_t count)
{
    int64_t time_ms = 0;

    for (uint32_t index = 0; index < count; index++) {
        uint32_t votes = 0;
        for (uint32_t other = 0; other < count; other++) {
            votes += estimates[other] >= estimates[index];
        }
        if (2 * votes > count) {
            time_ms = MAX(time_ms, estimates[index]);
        }
    }
    return time_ms;
}

static void confirm_by_vote(struct broker_shard *broker, const struct cluster_peer *nodes)
{
    int64_t estimates[CONFIG_NODES_MAX] = {expiry_clock_estimate_ms(broker->io)};
    uint32_t count = 1;
    uint32_t node_count = 1;

    for (int32_t id = 1; id < EPOCH_NODES; id++) {
        if (id == broker->node->self.node.value || !nodes[id].address[0]) {
            continue;
        }
        const struct peer *peer = broker_find_peer(broker, (struct node_id){id});
        node_count++;
        if (peer && peer->clock_offset_ms != 0) {
            estimates[count++] = peer->clock_offset_ms + (int64_t)(broker->now_ns / NS_PER_MS);
        }
    }
    /* Only a node that is already a cluster member may confirm the time without hearing from all
     * nodes. A joining node does not know how far the cluster's clock for retention and TTLs
     * differs from the wall clock, so a majority of joining nodes could confirm a wrong time. */
    bool is_member = broker->node->identity->state == IDENTITY_FORMED;
    bool has_majority = 2 * count > node_count;
    /* Confirming the clock normally needs estimates from a majority of the nodes. But a large
     * cluster can serve clients with only a minority of its nodes up, so do not wait for a majority
     * once there is a controller. */
    bool is_serving = count > 1 && service_metadata(broker)->controller.value != 0;
    if (count == node_count || (is_member && (has_majority || is_serving))) {
        expiry_clock_confirm(broker->io, majority_time_ms(estimates, count));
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
    if (!expiry_clock_is_confirmed(broker->io)) {
        confirm_by_vote(broker, nodes);
    } else if (broker->now_ns >= broker->clock.due_ns) {
        broker->clock.due_ns = broker->now_ns + NS_PER_S;
        log_clock_step(broker);
    }
}
