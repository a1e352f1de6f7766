/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard's state as operators see it. collect_stats.c gathers it, and status.c serves it as JSON.
 */
#pragma once

#include "node/internal.h"

/** Bring the gauges in broker->counters, which must not be NULL, up to date. */
void broker_collect_counters(struct broker_shard *broker);

/** Return the current state of this shard's link to @peer. */
struct reported_peer broker_collect_link(const struct broker_shard *broker,
                                         const struct peer *peer);

/** Return the current state of the replica @hosted. */
struct reported_replica hosted_collect_replica(const struct hosted_partition *hosted);

/** Run OP_QUORUM. */
void metadata_quorum_start(struct broker_shard *broker, struct op *op);

/** Run OP_LOG_USAGE. */
void log_usage_start(struct broker_shard *broker, struct op *op);

/** Run OP_NODE_STATUS, which reports this shard's status in pages. The operation's cursor says
 * where the page starts: it is a bucket number in the shard's hash table of partitions. */
void node_status_start(struct broker_shard *broker, struct op *op);
