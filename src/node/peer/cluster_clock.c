/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/cluster_clock.h"

#include "base/time_units.h"
#include "node/internal.h"
#include "node/peer/leaders.h"
#include "node/shard/metadata_view.h"
#include "partition/cleanup/cleanup.h"

enum { TOLERANCE_MS = 5 * 60 * 1000 };

static int64_t offset_of(const struct broker_shard *broker, int64_t wall_ms)
{
    return wall_ms - (int64_t)(broker->now_ns / NS_PER_MS);
}

static bool clocks_agree(int64_t left_ms, int64_t right_ms)
{
    return left_ms - right_ms <= TOLERANCE_MS && right_ms - left_ms <= TOLERANCE_MS;
}

void cluster_clock_on_peer(struct broker_shard *broker, struct peer *peer, int64_t wall_ms)
{
    if (wall_ms <= 0 || wall_ms > INT64_MAX / 4) {
        return;
    }
    if (peer->clock_offset_ms == 0) {
        broker->clock.due_ns = 0; /* After a restart, agree before the first append. */
    }
    peer->clock_offset_ms = offset_of(broker, wall_ms);
}

/* Return the offset of a clock that a majority of all nodes agrees with, or 0. */
static int64_t majority_offset_ms(struct broker_shard *broker, const struct cluster_peer *nodes)
{
    int64_t offsets[CONFIG_NODES_MAX] = {offset_of(broker, io_now_wall_ms(broker->io))};
    uint32_t clock_count = 1;
    uint32_t node_count = 1;

    for (int32_t id = 1; id < EPOCH_NODES; id++) {
        if (id == broker->node->self.node.value || !nodes[id].address[0]) {
            continue;
        }
        const struct peer *peer = broker_find_peer(broker, (struct node_id){id});
        node_count++;
        if (peer && peer->clock_offset_ms != 0 && leaders_node_is_up(broker, peer)) {
            offsets[clock_count++] = peer->clock_offset_ms;
        }
    }
    for (uint32_t index = 0; index < clock_count; index++) {
        uint32_t votes = 0;
        for (uint32_t other = 0; other < clock_count; other++) {
            votes += clocks_agree(offsets[index], offsets[other]);
        }
        if (2 * votes > node_count) {
            return offsets[index];
        }
    }
    return 0;
}

void cluster_clock_step(struct broker_shard *broker, const struct cluster_peer *nodes)
{
    struct cluster_clock *clock = &broker->clock;

    shard_set_agreed_clock(broker->shard, service_metadata(broker)->clock_offset_ms);
    if (broker->now_ns < clock->due_ns) {
        return;
    }
    clock->due_ns = broker->now_ns + NS_PER_S;
    int64_t offset_ms = nodes ? majority_offset_ms(broker, nodes) : 0;
    if (!clocks_agree(offset_ms, clock->offset_ms)) {
        clock->offset_ms = offset_ms;
    }
    bool is_delayed = shard_retention_delayed_count(broker->shard) > 0;
    const char *warning = "retention by time is delayed: no majority of the nodes confirms that "
                          "the clock has advanced by over an hour; start all nodes and "
                          "synchronize their clocks";
    if (is_delayed && !clock->has_warned) {
        broker_log_warning(broker, "retention_delayed", "%s", warning);
    }
    health_on_job(broker, NULL, "retention", is_delayed ? warning : NULL);
    clock->has_warned = is_delayed;
}
