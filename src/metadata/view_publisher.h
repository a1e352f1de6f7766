/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Publishes and frees views: numbered, read-only versions of the cluster metadata
 * (view.h). It works like read-copy-update.
 *
 * A new view shares memory with the previous one. If topics have changed, it copies only the
 * partitions of those topics, plus two pointers for every topic in the cluster. If the settings of
 * groups have changed, it copies only those, plus one pointer for every group that has settings.
 *
 * Shard 0 builds and publishes each view. At the end of each event loop iteration, every shard
 * stops using its view and records the number of the newest one. Shard 0 frees a block of memory
 * once every shard has moved past the last view that uses the block.
 *
 * Threads: shard 0, unless a function says otherwise.
 */
#pragma once

#include "metadata/view.h"
#include "partition/datadir/datadir.h"

struct io;
struct metadata_image;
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

/* The fields of a published copy of the cluster metadata that do not come from the metadata log's
 * records. The struct has no padding, so that it can be compared as bytes. */
struct view_status {
    int64_t received_end;
    int64_t applied_end;
    struct cluster_id cluster;
    struct node_id controller;
    uint32_t is_current;
    uint8_t alive[EPOCH_NODES / 8];
    uint8_t listed[EPOCH_NODES / 8];
    char not_ready[PYR_ERROR_MESSAGE_MAX];
};

/* What the topics and nodes of a view are built from. */
struct view_source {
    struct io *io;
    const struct metadata_image *meta;
    /** Return what is known about the leader of @log. */
    struct leader_report (*find_leader)(void *ctx, const struct log_id *log);
    void *ctx;
    struct node_id self; /* The node that publishes the view. */
};

/** Return the newest view, never NULL (VIW-1). Any shard may call this. */
const struct metadata_view *view_newest(const struct view_publisher *publisher);

/** Return how many nodes the newest view lists, or 0 if it may be outdated. Thread-safe. */
static inline uint32_t view_publisher_node_count(const struct view_publisher *publisher)
{
    return publisher->node_count;
}

/** Free all versions of the cluster metadata that @publisher holds. The server calls this after it
 * has closed all shards. */
void view_publisher_deinit(struct view_publisher *publisher, struct io *io);

/** Declare that the shard number @shard no longer uses any view. Every shard calls this when it
 * opens, and at the end of each iteration of its event loop. */
void view_release(struct view_publisher *publisher, uint32_t shard);

/** Declare that the shard number @shard will never read a view again. Any shard may call this. */
void view_detach(struct view_publisher *publisher, uint32_t shard);

/** Return how many views that are no longer the newest the shard number @shard may be using. */
uint64_t view_count_held(const struct view_publisher *publisher, uint32_t shard);

/** Free the memory of the views that all @shard_count shards have released. */
void view_free_unused(struct view_publisher *publisher, struct io *io, uint32_t shard_count);

/** If @status or the metadata has changed, publish a new view to all shards. Changes of the
 * metadata are included only if its image @is_complete. Return false if memory ran out; the shards
 * then keep seeing the outdated view. */
bool view_publish(struct view_publisher *publisher,
                  const struct view_source *source,
                  const struct view_status *status,
                  bool is_complete);

/** Store the leader and in-sync replicas from @report in the newest view. Does nothing if that view
 * does not list the partition. */
void view_set_leader(struct view_publisher *publisher, const struct leader_report *report);
