/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens, closes and deletes the replicas of a shard as instructed by shard 0.
 *
 * SHARD_MSG_START_REPLICA deletes any log with the same name but another id, restores a deleted log
 * with this id, and opens it. A missing log is created on the thread pool, so that disk waits do
 * not delay heartbeats.
 *
 * SHARD_MSG_STOP_REPLICA closes the log and moves it to the trash. It stays there until the
 * metadata says that the topic is purged, regardless of the local clock, so a restorable topic
 * always has its replicas.
 *
 * A node that was down during a topic's whole grace period never sees the deletion. Each shard
 * therefore periodically asks shard 0 whether its logs still exist. Deleted, unhosted and
 * leaderless logs are checked every round.
 *
 * Operations that cannot run yet are retried in the next step, in order for each log. At shutdown,
 * a replica that leads is closed once another node has taken over, or after a timeout.
 */
#ifndef NODE_REPLICA_MANAGER_H
#define NODE_REPLICA_MANAGER_H

#include "node/internal.h"
#include "node/shard_msg.h"

/** Run some queued operations or, during shutdown, close replicas. */
void replica_manager_step(struct broker_shard *broker);

/** Start transferring all leaderships of this shard. */
void replica_manager_stop(struct broker_shard *broker);

/** Close all remaining replicas and drop the queued operations. Blocks. */
void replica_manager_close(struct broker_shard *broker);

#endif /* NODE_REPLICA_MANAGER_H */
