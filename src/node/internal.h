/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a broker shard. Each part is declared in the header of the file that owns it.
 * See README.md for the file list and broker_shard.h for threading.
 */
#pragma once

#include "base/assert.h"
#include "base/mutant.h"
#include "base/prng.h"
#include "node/broker_shard.h"
#include "node/data/disk_space.h"
#include "node/data/list_offsets.h"
#include "node/data/remote_log.h"
#include "node/data/validator.h"
#include "node/peer/cluster_clock.h"
#include "node/replica/leader_changes.h"
#include "node/service/admin_ops.h"
#include "node/service/backlog.h"
#include "node/service/fetch_result.h"
#include "node/service/leader_call.h"
#include "node/service/routing.h"
#include "node/service/tracing.h"
#include "node/shard/event_log.h"
#include "node/shard/health.h"
#include "node/shard/peers.h"
#include "wire/messages.h"

/* What shard 0 knows as the host of the metadata log. It is all zeros on the other shards. */
struct controller_state {
    bool has_lease;      /* See service_controller_has_lease. */
    bool is_caught_up;   /* See manager_is_caught_up. */
    int64_t applied_end; /* The end of the metadata image, which the view may not have yet. */
};

/* The only calls that go from a lower layer of the node to a higher one. */
struct broker_upcalls {
    /** Take over @msg, which shard 0 has sent to itself. */
    void (*receive_msg)(struct broker_shard *broker, struct shard_msg *msg);
    /** Stop using the replica of the metadata log, which is about to be freed. */
    void (*forget_metadata_log)(struct broker_shard *broker);
    struct controller_state (*controller_state)(struct broker_shard *broker);
};

struct broker_shard {
    const struct broker_node *node;
    struct broker_env env;
    const struct broker_upcalls *upcalls;
    struct stats_counters *counters; /* May be NULL. */
    struct io *io;
    struct io_loop *loop;
    struct shard *shard;
    uint32_t index;
    struct prng prng;
    uint64_t now_ns; /* The current time, cached at the start of each event loop step. */
    uint64_t turns;
    bool is_stopping;
    bool is_halted;
    uint64_t stop_ns;         /* When shutdown was requested. */
    uint64_t listed_until_ns; /* If not 0, the shutdown is announced only at this time. */
    struct bytes_mut compress_workspace; /* Allocated when a topic first needs a codec. */

    uint32_t peer_count;
    struct peer *peers; /* In the order of their first handshakes. A new peer moves the array. */
    uint8_t peer_numbers[EPOCH_NODES]; /* By node id: 1 + the index in `peers`, or 0. */

    struct hosted_partition *hosted_partitions[HOSTED_BUCKETS]; /* Hash table keyed by log id. */
    struct hosted_partition *all;
    uint32_t hosted_count;
    struct hosted_partition *active;
    struct timer_heap timers;
    struct shard_tasks tasks;
    void *features[FEATURES_MAX];        /* The private state of each feature, or NULL. */
    const struct remote_log *remote_log; /* NULL if no feature has one. */
    uint32_t remote_log_feature;         /* The index of that feature. */

    struct service service;
    struct fetch_memory fetch_memory;
    struct validator validator;
    struct cluster_clock clock;
    struct backlog backlog;
    struct tracing tracing;
    struct time_lookups lookups;
    struct shard_disk_use disk_use;  /* As last added to the totals in node->disk. */
    uint32_t read_count;             /* Segment reads on the job pool or waiting for it. */
    uint32_t read_job_count;         /* Segment reads on the job pool. */
    struct hosted_read *reads_first; /* The queue of reads that wait for the job pool. */
    struct hosted_read *reads_last;

    uint64_t heartbeat_ns; /* When the next heartbeat is due. */
    uint64_t outbox_ns;    /* When this shard must send the node's heartbeats, or UINT64_MAX. */
    /* Value of shard_progress() at the last heartbeat; used to detect an idle shard. */
    uint64_t heartbeat_progress;
    bool may_share_less; /* A replica has closed, or its members have changed. */
    uint64_t recount_ns; /* The earliest time to look for heartbeats that can stop. */
    uint64_t late_ns;    /* When a peer last sent a late heartbeat or reconnected. */
    uint64_t lead_ns;    /* Time of the next preferred leader check. */
    bool was_disk_full;  /* The disk was full at the last such check. */
    uint64_t in_sync_ns; /* When to check the in-sync replicas next. */
    uint32_t in_sync_checks;
    struct leader_table *leaders; /* NULL except on shard 0. */
    struct balance *balance;
    struct query_log *query_log; /* NULL until shard 0 gets a report of a slow SQL statement. */
    struct leader_changes leader_changes;
    struct metadata_manager *manager; /* Manages the cluster metadata; NULL except on shard 0. */
    /* The shard must poll, because it has pending work for which no event will wake it. */
    bool needs_poll;
    struct shard_msg *replica_ops; /* Queued requests to start or stop replicas. */
    struct shard_msg *replica_ops_last;
    uint32_t replica_start_count; /* The requests in `replica_ops` that start a replica. */
    uint32_t reassignment_count;  /* Number of pending reassignments. */
    uint64_t reassignment_ns;     /* When to advance the pending reassignments next. */
    uint64_t stray_ns;            /* Time of the next check for logs of deleted topics. */
    uint32_t stray_at;    /* Index at which the scan for local logs of deleted topics resumes. */
    uint32_t stray_round; /* The number of those scans so far. */

    uint8_t *rows;    /* Holds the array fields of an outgoing message (BROKER_ROWS_BYTES). */
    uint8_t *scratch; /* Holds the array fields of a decoded message (BROKER_SCRATCH_BYTES). */
    struct leader_calls calls;
    struct health health;
};
