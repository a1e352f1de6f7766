/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a broker shard and of its replicas. Each layer of the node declares its own part of
 * that state, and this header combines the parts. It is therefore the only one that includes all
 * layers and that all of them may include. See README.md for the layers and broker_shard.h for
 * threading.
 */
#pragma once

#include "base/assert.h"
#include "base/mutant.h"
#include "base/prng.h"
#include "base/timer_heap.h"
#include "node/broker_shard.h"
#include "node/data/disk_space.h"
#include "node/data/list_offsets.h"
#include "node/data/produce.h"
#include "node/data/remote_log.h"
#include "node/data/validator.h"
#include "node/feature/task.h"
#include "node/peer/cluster_clock.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"
#include "node/replica/leader_changes.h"
#include "node/replica/leadership.h"
#include "node/replica/lifecycle.h"
#include "node/replica/reassignment.h"
#include "node/replica/replica_manager.h"
#include "node/replica/rpc.h"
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

/* A replica hosted on this shard, with the requests that wait on it.
 * Built by: replica/lifecycle.c. */
struct hosted_partition {
    /* Owner: replica/lifecycle.c. */
    struct broker_shard *broker;
    struct log_id id;
    const char *name;
    uint32_t key;           /* The hash of the name, which selects the shard; see dir_shard_key. */
    struct replica_id self; /* The node, its disk and the assignment epoch. */
    bool is_metadata;       /* The log is that of the cluster metadata. */
    bool is_internal;       /* The log belongs to an internal topic. */
    struct partition *partition; /* For reading records. See replica_status() for its state. */
    struct replica *replica;
    struct replica *opening; /* The replica, until hosted_open() has succeeded. */
    /* The leader's node id at the last poll; 0 if there was no leader, -1 before the first poll. */
    int32_t last_leader;
    uint64_t leader_ns; /* When the leader last changed. */
    struct logged_events logged;

    /* Owner: replica/replica_manager.c. */
    struct produce_limits limits;
    /* hosted_close is waiting for pins. If the partition is assigned again first, it stays open. */
    bool is_closing;
    /* Since it started, this node has seen up-to-date metadata that assigns the partition to it. */
    bool is_confirmed;
    /* The features have received up-to-date topic settings, so they can treat any later difference
     * as a change of those settings. */
    bool is_configured;

    /* Owner: shard/hosted_partition.c. */
    struct hosted_partition *next;     /* Next in the hash bucket. */
    struct hosted_partition *all_next; /* The list of all partitions on this shard. */
    struct hosted_partition *all_prev;
    bool is_active; /* The partition is on the active list, which the next step polls. */
    struct hosted_partition *active_next;
    struct hosted_partition **active_link; /* The pointer to this entry in the active list. */
    struct list_node blocked_link;         /* In hosted_table.blocked. */
    uint64_t blocked_since;                /* The number of the last event before its last poll. */
    struct timer timer;                    /* See hosted_wake_at. */
    uint32_t pin_count;                    /* See hosted_pin. */

    struct hosted_heartbeat heartbeat; /* Owner: peer/heartbeat.c. */
    struct in_sync in_sync;            /* Owner: peer/in_sync.c. */

    struct hosted_tasks tasks;    /* Owner: feature/task.c. */
    void *features[FEATURES_MAX]; /* Owner: feature/feature.c. Each feature's state, or NULL. */

    struct hosted_writes writes;   /* Owner: data/produce.c. */
    struct bytes_mut compressed;   /* Owner: data/validator.c. See produce_op.is_compressed. */
    struct op_queue fetching;      /* Owner: data/fetch.c. Fetches that wait for records. */
    struct hosted_lookups lookups; /* Owner: data/list_offsets.c. */
    int64_t rejected_end; /* Owner: data/disk_space.c. The end of the last append it dropped. */

    struct deferred_msgs deferred;           /* Owner: replica/rpc.c. */
    struct hosted_leadership leadership;     /* Owner: replica/leadership.c. */
    struct hosted_reassignment reassignment; /* Owner: replica/reassignment.c. */
    struct node_id preferred; /* Owner: replica/reassignment.c. The preferred leader. */
};

/* The state of the controller and of the metadata log, as shard 0 knows it. It is all zeros on the
 * other shards. */
struct controller_state {
    bool has_lease;      /* See service_controller_has_lease. */
    bool is_caught_up;   /* See manager_is_caught_up. */
    int64_t applied_end; /* The end of the metadata image, which the view may not have yet. */
};

/* The functions through which the node's lower layers call the layers above them. No other calls go
 * in that direction. */
struct broker_upcalls {
    /** Take over @msg, which shard 0 has sent to itself. */
    void (*receive_msg)(struct broker_shard *broker, struct shard_msg *msg);
    /** Stop using the replica of the metadata log, which is about to be freed. */
    void (*forget_metadata_log)(struct broker_shard *broker);
    struct controller_state (*controller_state)(struct broker_shard *broker);
};

struct shard_shutdown {
    uint64_t since_ns; /* When the shutdown was requested. */
    /* When the node tells the other nodes that it is stopping; 0 means at once. */
    uint64_t listed_until_ns;
    uint64_t serving_until_ns; /* Until when the node still refers clients to the other nodes. */
};

/* The state of one shard of a node. Built by: broker_shard.c. */
struct broker_shard {
    /* Owner: broker_shard.c. */
    const struct broker_node *node;
    struct broker_env env;
    const struct broker_upcalls *upcalls;
    struct stats_counters *counters; /* The shard's request statistics, or NULL if none are kept. */
    struct io *io;
    struct io_loop *loop;
    struct shard *shard;
    uint32_t index;
    uint64_t turns;
    bool is_stopping;
    bool is_halted;
    struct shard_shutdown shutdown;
    bool needs_poll; /* Signal: there is pending work for which no event will wake the shard. */

    /* Shared. */
    uint64_t now_ns; /* The time, as read at the start of the step or of a later request. */
    struct prng prng;
    struct timer_heap timers;
    uint8_t *rows;    /* Holds the array fields of an outgoing message (BROKER_ROWS_BYTES). */
    uint8_t *scratch; /* Holds the array fields of a decoded message (BROKER_SCRATCH_BYTES). */

    /* Owner: shard/hosted_partition.c. */
    struct hosted_table hosted_table;
    struct hosted_partition *all;
    uint32_t hosted_count;
    struct segment_reads reads; /* Owner: shard/hosted_partition.c, data/fetch.c. */
    struct health health;       /* Owner: shard/health.c. */

    /* Owner: peer/handshake.c. */
    uint32_t peer_count;
    /* For each node id, 1 + the node's index in `peers`; 0 if the node has sent no handshake. */
    uint8_t peer_numbers[EPOCH_NODES];
    struct peer *peers; /* Owner: peer/. In the order of their handshakes; a new one moves them. */

    struct open_bundles bundles;        /* Owner: replica/rpc.c. */
    struct shard_heartbeats heartbeats; /* Owner: peer/heartbeat.c. */
    uint64_t outbox_ns; /* Owner: peer/node_heartbeat.c. When to send them, or UINT64_MAX. */
    struct leader_table *leaders;  /* Owner: peer/leaders.c. NULL except on shard 0. */
    struct in_sync_checks in_sync; /* Owner: peer/in_sync.c. */
    struct cluster_clock clock;    /* Owner: peer/cluster_clock.c. */

    struct service service;           /* Owner: service/. */
    struct leader_calls calls;        /* Owner: service/leader_call.c. */
    struct backlog backlog;           /* Owner: service/backlog.c. */
    struct fetch_memory fetch_memory; /* Owner: service/fetch_result.c. */
    struct tracing tracing;           /* Owner: service/tracing.c, service/settings.c. */
    struct query_log *query_log; /* Owner: service/slow_queries.c. NULL until the first report. */

    /* Owner: feature/feature.c. */
    void *features[FEATURES_MAX]; /* The private state of each feature, or NULL. */
    /* The callbacks that serve remote records; NULL if no feature provides them. */
    const struct remote_log *remote_log;
    uint32_t remote_log_feature; /* The index of that feature. */
    struct shard_tasks tasks;    /* Owner: feature/task.c. */

    struct bytes_mut compress_workspace; /* Owner: data/produce.c. Allocated on first use. */
    struct validator validator;          /* Owner: data/validator.c. */
    struct time_lookups lookups;         /* Owner: data/list_offsets.c. */
    struct shard_disk_use disk_use; /* Owner: data/disk_space.c. As last added to node->disk. */

    struct replica_manager replicas;          /* Owner: replica/replica_manager.c. */
    struct shard_reassignments reassignments; /* Owner: replica/reassignment.c. */
    struct shard_leadership leadership;       /* Owner: replica/leadership.c. */
    struct leader_changes leader_changes;     /* Owner: replica/leader_changes.c. */

    struct metadata_manager *manager; /* Owner: controller/. NULL except on shard 0. */
};
