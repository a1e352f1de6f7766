/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Publishes and frees metadata views (metadata_view.h), in the manner of read-copy-update.
 *
 * Shard 0 builds the next view, stores its address, and retires the allocations that only older
 * views use. At the end of each step, when it holds no view, every shard notes the number of the
 * newest one. Shard 0 frees an allocation once all shards have noted a view that does not use it.
 *
 * A new view copies two pointers per topic if any topic has changed, and the partitions of only
 * those topics.
 *
 * Threads: shard 0, unless a function says otherwise.
 */
#ifndef SERVICE_VIEW_PUBLISHER_H
#define SERVICE_VIEW_PUBLISHER_H

#include "node/service/metadata_view.h"

struct io;
struct leader_report;
struct view_block;
struct view_version;

/* The state that the shards of a node share. The host zeroes it. The fields are private. */
struct view_publisher {
    struct view_version *_Atomic newest;
    struct view_block *retired; /* Oldest first. */
    struct view_block *retired_last;
    /* For each shard, one more than the number of the oldest view that it may be using; 0 while the
     * shard is not open. */
    _Atomic uint64_t in_use[DIR_SHARDS_MAX];
};

/** Free the views of @publisher. The host calls this after it has closed all shards. */
void view_publisher_deinit(struct view_publisher *publisher, struct io *io);

/** Declare that @broker holds no view at the moment. Every shard calls this when it opens, and at
 * the end of each step. */
void view_release(struct broker_shard *broker);

/** Declare that @broker, which may be any shard, will not ask for a view again. */
void view_detach(struct broker_shard *broker);

/** Publish a new view if anything has changed. The view's topics are updated only if the metadata
 * image @is_complete. Return false if memory ran out; the view then lags behind the image. */
bool view_publish(struct broker_shard *broker, bool is_complete);

/** Show @report in the newest view, if the view has its partition. */
void view_set_leader(struct broker_shard *broker, const struct leader_report *report);

#endif /* SERVICE_VIEW_PUBLISHER_H */
