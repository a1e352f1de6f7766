/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens, polls and closes one replica, and connects it to the layers below: heartbeats, produce and
 * fetch, and the features. replica_manager.h decides which replicas a shard has.
 */
#pragma once

#include "node/shard/hosted_partition.h"

/* The state of a replica when it was last logged or counted in the statistics. Comparing with it
 * shows what is new. */
struct logged_events {
    enum consensus_role role;
    bool has_failed;
    bool is_recovering; /* The replica is recovering writes that it may have lost in a crash. */
    uint64_t repairs;
    uint64_t failed_repairs;
    uint64_t losses;
    /* When corrupt records were last dropped from the log, as of the latest warning about that. */
    int64_t loss_ms;
    uint64_t lost_ends;
    uint64_t states_lost;
    uint64_t gap_closures;
    bool was_leader; /* The replica was the leader at the last call of damage_report(). */
    /* How many times the replica has replaced its segment files with copies from other replicas. */
    uint64_t installs;
    uint64_t quarantined; /* Files in the log's quarantine directory. */
};

/** Open this node's replica of the log @name, whose initial replica set is @config (NOD-4). Blocks
 * if it creates the log. On PYR_ERR_BUSY, retry in a later event loop iteration. The caller sets
 * *@opening to NULL before the first call. It holds the progress between calls, and the open
 * replica on success. */
enum pyr_err hosted_open(struct broker_shard *broker,
                         const char *name,
                         const struct partition_options *options,
                         const struct quorum_config *config,
                         struct hosted_partition **opening,
                         struct pyr_error *reterr);

/** Abandon an unfinished hosted_open(), and free its replica @hosted, which may be NULL. May
 * block. */
void hosted_cancel_open(struct hosted_partition *hosted);

/** Close the local replica @hosted and fail the requests that are waiting on it. Returns
 * PYR_ERR_BUSY while a read or a background job still uses the replica, or while it is writing;
 * call again later. */
enum pyr_err hosted_close(struct hosted_partition *hosted);

/** Advance the requests that are waiting on @hosted. Return whether @hosted is blocked: it must be
 * polled again when a resource of the whole shard becomes available (shard/hosted_partition.h). */
bool hosted_poll(struct hosted_partition *hosted);
