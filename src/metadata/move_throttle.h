/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns Kafka's replication throttles into a copy rate for each partition that is being reassigned.
 *
 * Kafka limits the bytes that a node sends (leader.replication.throttled.rate) and receives
 * (follower.replication.throttled.rate) for all throttled replicas together. Here, each of those
 * rates is divided evenly among the reassignments that it applies to, so that no shard or node
 * needs to coordinate with another. The sender of a partition is taken to be its first old replica.
 *
 * A rate applies to a topic whose list of throttled replicas for that side is not empty. The
 * entries of the list are not examined, because only new replicas are ever slowed down.
 *
 * Threads: pure functions.
 */
#pragma once

#include "metadata/image.h"
#include "quorum/copy_rates.h"

/* The throttled reassignments in progress. Zero-initialize it. */
struct move_counts {
    bool is_current; /* Clear it if changes of the metadata were missed. */
    bool has_moves;
    /* The numbers of new replicas, by node id. */
    uint32_t sending[EPOCH_NODES];
    uint32_t receiving[EPOCH_NODES];
};

/** Note that @meta has had @change. */
void move_counts_note(struct move_counts *counts,
                      const struct metadata_image *meta,
                      const struct cluster_change *change);

/** Bring @counts up to date, and return whether any of the copy rates may have changed. */
bool move_counts_refresh(struct move_counts *counts, const struct metadata_image *meta);

/** Return the rates at which the new replicas of @partition of @topic may copy the log. They
 * include the limit that the reassignment itself was started with. */
struct copy_rates move_copy_rates(const struct move_counts *counts,
                                  const struct metadata_image *meta,
                                  const struct cluster_topic *topic,
                                  const struct cluster_partition *partition);
