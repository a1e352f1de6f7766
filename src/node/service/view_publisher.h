/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Publishes and frees views: numbered, read-only versions of the cluster metadata
 * (metadata_view.h). It works like read-copy-update.
 *
 * A new view shares memory with the previous one. If topics have changed, it copies only the
 * partitions of those topics, plus two pointers for every topic in the cluster.
 *
 * Shard 0 builds and publishes each view. At the end of each event loop iteration, every shard
 * stops using its view and records the number of the newest one. Shard 0 frees a block of memory
 * once every shard has moved past the last view that uses the block.
 *
 * Threads: shard 0, unless a function says otherwise.
 */
#pragma once

#include "node/service/metadata_view.h"

struct io;
struct leader_report;
struct view_block;
struct view_version;

/* Tracks the versions of the cluster metadata that the shards of a node share. The owner must
 * zero-initialize it. The fields are private. */
struct view_publisher {
    struct view_version *_Atomic newest;
    struct view_block *retired; /* Oldest first. */
    struct view_block *retired_last;
    /* For each shard: 1 plus the number of the oldest version of the cluster metadata that the
     * shard may still be reading, or 0 while the shard is not open. */
    _Atomic uint64_t in_use[DIR_SHARDS_MAX];
    _Atomic uint32_t node_count;
};

/** Return how many nodes the newest view lists, or 0 if it may be outdated. Thread-safe. */
static inline uint32_t view_publisher_node_count(const struct view_publisher *publisher)
{
    return publisher->node_count;
}

/** Free all versions of the cluster metadata that @publisher holds. The server calls this after it
 * has closed all shards. */
void view_publisher_deinit(struct view_publisher *publisher, struct io *io);

/** Declare that @broker no longer uses any read-only copy (view) of the cluster metadata. Every
 * shard calls this when it opens, and at the end of each iteration of its event loop. */
void view_release(struct broker_shard *broker);

/** Declare that the shard @broker will never read the published cluster metadata again. Any shard
 * may call this. */
void view_detach(struct broker_shard *broker);

/** If the cluster metadata has changed, publish a new read-only copy of it (a view) to all shards.
 * Topic changes are included only if the metadata image @is_complete. Return false if memory ran
 * out; the shards then keep seeing outdated metadata. */
bool view_publish(struct broker_shard *broker, bool is_complete);

/** Store the leader and in-sync replicas from @report in the cluster metadata that all shards read.
 * Does nothing if that metadata does not list the partition. */
void view_set_leader(struct broker_shard *broker, const struct leader_report *report);
