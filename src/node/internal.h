/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a broker shard and of its replicas. This header joins the parts that the layers of
 * the node declare, so it is the only one that includes all layers and that all of them may
 * include. See README.md for the layers and broker_shard.h for threading.
 */
#pragma once

#include "base/assert.h"
#include "base/mutant.h"
#include "base/prng.h"
#include "base/timer_heap.h"
#include "node/broker_shard.h"
#include "node/data/disk_space.h"
#include "node/data/list_offsets.h"
#include "node/data/remote_log.h"
#include "node/data/validator.h"
#include "node/feature/task.h"
#include "node/peer/cluster_clock.h"
#include "node/peer/leaders.h"
#include "node/replica/leader_changes.h"
#include "node/service/admin_ops.h"
#include "node/service/backlog.h"
#include "node/service/fetch_result.h"
#include "node/service/leader_call.h"
#include "node/service/routing.h"
#include "node/service/tracing.h"
#include "node/shard/event_log.h"
#include "node/shard/health.h"
#include "node/shard/hosted_partition.h"
#include "node/shard/peers.h"
#include "wire/messages.h"

/* A replica hosted on this shard, with its parked requests. */
struct hosted_partition {
    struct broker_shard *broker;
    struct hosted_partition *next;     /* Next in the hash bucket. */
    struct hosted_partition *all_next; /* List of all partitions on this shard. */
    struct hosted_partition *all_prev;
    struct log_id id;
    const char *name;
    struct partition *partition; /* For reading records. See replica_status() for its state. */
    struct replica *replica;
    struct replica *opening;     /* The replica, until hosted_open() has succeeded. */
    struct bytes_mut compressed; /* See produce_op.is_compressed. */
    struct produce_limits limits;
    bool is_metadata; /* The log is that of the cluster metadata. */
    bool is_internal; /* The log belongs to an internal topic. */
    bool is_closing;  /* hosted_close has been called, and is waiting for pins. */

    /* True once this node, since it started, has seen up-to-date cluster metadata that assigns the
     * partition to it. */
    bool is_confirmed;

    /* Set while the partition is on the active list, which is polled in every step. */
    bool is_active;
    struct hosted_partition *active_next;
    struct hosted_partition **active_link; /* The pointer to this entry in the active list. */

    struct timer timer; /* See hosted_wake_at. */
    struct hosted_tasks tasks;
    void *features[FEATURES_MAX]; /* The private state of each feature, or NULL. */

    struct deferred_msg *deferred_first; /* Deferred replication messages, oldest first. */
    struct deferred_msg *deferred_last;
    uint32_t deferred_count;
    int64_t rejected_end; /* The end of the last append that was dropped for lack of disk space. */
    struct op_queue awaiting_space;  /* Produces waiting for cache space. */
    struct op_queue awaiting_commit; /* Produces appended and waiting for commit. */
    uint64_t traced_sync_ns;         /* The end of the last fsync that their traces include. */
    /* Committed deletions of records, waiting for the log start offset to advance. */
    struct op_queue awaiting_trim;
    int64_t
        acknowledged_end; /* The raw end of the last batch that a producer was told is written. */
    struct op_queue awaiting_end;        /* Offset lookups waiting for such batches to commit. */
    struct op_queue fetching;            /* Fetches waiting for records. */
    uint32_t pin_count;                  /* See hosted_pin. */
    append_fn *appender;                 /* See produce_set_appender. */
    struct time_minimums *time_minimums; /* NULL until the first OFFSET_TIME_END. */

    /* The epoch in which the replica led or followed (or EPOCH_NONE), and the version of its
     * configuration, when the heartbeats to all peers were last updated. */
    int32_t heartbeat_epoch;
    uint32_t heartbeat_config;

    struct in_sync in_sync;
    /* The leader's node id at the last poll; 0 if there was no leader, -1 before the first poll. */
    int32_t last_leader;
    bool has_failed;  /* The replica's failure has been logged. */
    uint64_t repairs; /* Repairs logged so far. */
    uint64_t failed_repairs;
    /* How many times this replica has replaced its segments with compacted copies from other
     * replicas, as of the last log message about it. */
    uint64_t installs;
    /* Whether the replica was in crash recovery when its status was last logged. */
    bool is_recovering;
    uint64_t leader_ns; /* When the leader last changed. */

    struct replica_id self;      /* Replica id: node, disk and assignment epoch. */
    struct quorum_config wanted; /* Target replica set. */
    bool has_target;             /* A reassignment to the replica set `wanted` is pending. */
    uint32_t move;               /* Number of the unfinished reassignment; 0 if none. */
    /* When the reassignment's completion was last reported to the controller. */
    uint64_t move_reported_ns;
    /* During a reassignment, when to retry transferring leadership to a member of the new replica
     * set. */
    uint64_t leave_ns;
    uint64_t full_disk_ns;    /* When to transfer the leadership because of a full disk, or 0. */
    struct node_id preferred; /* Preferred leader. */
    enum consensus_role role; /* Last observed role. */
    int32_t led_epoch;        /* Epoch in which this node last led. */
    uint64_t led_ns;          /* When this node was first seen to be the leader in `led_epoch`. */
    /* Hash of the log's name, which selects its shard on each node; see dir_shard_key. */
    uint32_t key;
};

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
