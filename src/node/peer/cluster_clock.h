/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The time on which a majority of the nodes' wall clocks agree. Retention follows it across
 * downtime and clock jumps (partition/log/clock.c). A single node is its own majority.
 *
 * Every LEADERS message carries its sender's wall clock. Each clock is kept as an offset from this
 * node's monotonic clock, so a later jump of the local wall clock cannot pass for the agreed time.
 * Shard 0 compares the clocks, and publishes the result with the cluster metadata.
 */
#pragma once

#include "node/shard/node.h"

struct cluster_peer;
struct peer;

struct cluster_clock {
    int64_t offset_ms; /* On shard 0: the agreed time minus the monotonic clock, or 0. */
    uint64_t due_ns;
    bool has_warned;
};

/** Record the untrusted wall clock @wall_ms of @peer. It is 0 if the peer's version sends none. */
void cluster_clock_on_peer(struct broker_shard *broker, struct peer *peer, int64_t wall_ms);

/** Compare the clocks if that is due, pass the result to the shard's logs, and log a warning when
 * their retention is delayed. @nodes lists the cluster by node id on shard 0, and is NULL on the
 * other shards. */
void cluster_clock_step(struct broker_shard *broker, const struct cluster_peer *nodes);
