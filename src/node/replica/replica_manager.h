/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens, closes and deletes a shard's replicas as told by shard 0, which has the cluster metadata.
 *
 * SHARD_MSG_START_REPLICA deletes any log with the same name but another id, restores a deleted log
 * with this id, and opens it. A missing log is created on the thread pool, so that disk waits do
 * not delay heartbeats.
 *
 * SHARD_MSG_STOP_REPLICA closes the log and marks its directory as deleted. A deleted topic can be
 * restored during a grace period, so the files are kept until the metadata, not the local clock,
 * says that this period is over.
 *
 * A node that was down for the whole grace period never sees the deletion. Each shard therefore
 * periodically asks shard 0 whether its logs still exist. It asks most often about logs that are
 * deleted, or that have no open replica or no leader.
 *
 * Operations that cannot run yet are retried in the next event loop iteration, in order for each
 * log. At shutdown, a leader is closed once another node has taken over, or after a timeout.
 */
#pragma once

#include "node/shard/hosted_partition.h"

struct shard_msg;

struct replica_manager {
    /* The queue of requests to start or stop replicas. */
    struct shard_msg *first;
    struct shard_msg *last;
    uint32_t start_count; /* The queued requests that start a replica. */

    bool has_loaded; /* The replicas that the shard had at startup are open, or have failed. */
    /* When the shard will consider its startup finished, unless it is asked to start another
     * replica before then; 0 if not set. */
    uint64_t loading_end_ns;

    /* The next fields belong to the periodic scan for stray logs: local logs whose partition was
     * deleted or moved to other nodes. */
    uint64_t stray_ns; /* When the scan runs next. */
    /* Index of the log at which an interrupted scan for deleted or reassigned logs resumes. */
    uint32_t stray_at;
    uint32_t stray_round; /* Number of completed scans for deleted or reassigned logs. */
};

/** Queue @msg, a request to start or stop a replica on @broker, and take ownership of it. */
void replica_manager_enqueue(struct broker_shard *broker, struct shard_msg *msg);

/** Run some of the queued requests to start or stop replicas. During shutdown, close replicas
 * instead. */
void replica_manager_step(struct broker_shard *broker);

/** Return how many of the replicas that @broker had at startup it has yet to open. */
uint32_t replica_manager_loading_count(const struct broker_shard *broker);

/** Start transferring all leaderships of this shard. */
void replica_manager_stop(struct broker_shard *broker);

/** Close all remaining replicas and drop the queued operations. Blocks. */
void replica_manager_close(struct broker_shard *broker);
