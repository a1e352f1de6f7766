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
#include "node/peer/handshake.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"
#include "node/replica/leader_changes.h"
#include "node/replica/leadership.h"
#include "node/replica/lifecycle.h"
#include "node/replica/reassignment.h"
#include "node/replica/replica_manager.h"
#include "node/replica/rpc.h"
#include "node/replica/salvage.h"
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
    /* Owner: replica/lifecycle.c. Unless noted, only that file assigns the fields below. */
    struct broker_shard *broker;
    struct log_id id;
    const char *name;
    uint32_t key; /* The hash of the log's name, which selects its shard; see dir_shard_key. */
    /* This replica's identity: its node, its disk, and the number of the reassignment that added
     * it. */
    struct replica_id self;
    bool is_metadata; /* The log is that of the cluster metadata. */
    bool is_internal; /* The log belongs to an internal topic. */
    /* The replica's log, used only to read records. Get offsets and other state from
     * replica_status(). */
    struct partition *partition;
    struct replica *replica;
    struct replica *opening; /* The replica, until hosted_open() has succeeded. */
    /* The leader's node id at the last poll; 0 if there was no leader, -1 before the first poll. */
    int32_t last_leader;
    uint64_t leader_ns; /* When the leader last changed. */
    struct logged_events logged;

    /* Owner: replica/replica_manager.c. Unless noted, only that file assigns the fields below. */
    struct produce_limits limits;
    /* The replica will be closed once the reads and jobs that still use it have finished. If the
     * partition is assigned to this node again before that, it stays open. */
    bool is_closing;
    /* Since this node started, it has seen up-to-date metadata that assigns the partition to it. */
    bool is_confirmed;
    /* The node's features (feature/feature.h) have received the topic's up-to-date settings at
     * least once. If they later receive different settings, the settings have really changed. */
    bool is_configured;

    /* Owner: shard/hosted_partition.c. Unless noted, only that file assigns the fields below. */
    struct hosted_partition *next;     /* Next in the hash bucket. */
    struct hosted_partition *all_next; /* The list of all partitions on this shard. */
    struct hosted_partition *all_prev;
    /* The partition is in the list of those to poll in the next event loop iteration. */
    bool is_active;
    struct hosted_partition *active_next;
    struct hosted_partition **active_link; /* The pointer to this entry in the active list. */
    /* Links the partition into hosted_table.blocked while it waits for a resource of the whole
     * shard, such as cache space. */
    struct list_node blocked_link;
    /* The sum of hosted_table.unblock_count and shard_progress() at the last poll that left the
     * partition waiting for a shared resource. The partition is polled again once that sum has
     * increased. */
    uint64_t blocked_since;
    struct timer timer; /* Makes the shard poll this partition at a set time; see hosted_wake_at. */
    uint32_t pin_count; /* See hosted_pin. */

    struct hosted_heartbeat heartbeat; /* Owner: peer/heartbeat.c. Its state in heartbeats. */
    struct in_sync in_sync;            /* Owner: peer/in_sync.c. The in-sync replicas. */

    struct hosted_tasks tasks;    /* Owner: feature/task.c. Its features' background tasks. */
    void *features[FEATURES_MAX]; /* Owner: feature/feature.c. Each feature's state, or NULL. */

    struct hosted_writes writes; /* Owner: data/produce.c. The pending writes. */
    /* The batch of the next write, if a background job has compressed it; see
     * produce_op.is_compressed. */
    struct bytes_mut compressed;   /* Owner: data/validator.c. */
    struct op_queue fetching;      /* Owner: data/fetch.c. Fetches that wait for records. */
    struct hosted_lookups lookups; /* Owner: data/list_offsets.c. The pending offset lookups. */
    /* The end offset of the last records that this follower dropped for lack of disk space. */
    int64_t rejected_end; /* Owner: data/disk_space.c. */

    struct deferred_msgs deferred;       /* Owner: replica/rpc.c. Queued peer messages. */
    struct hosted_leadership leadership; /* Owner: replica/leadership.c. Leadership transfers. */
    struct hosted_reassignment reassignment; /* Owner: replica/reassignment.c. */
    struct node_id preferred;      /* Owner: replica/reassignment.c. The preferred leader. */
    struct hosted_salvage salvage; /* Owner: replica/salvage.c. */
};

/* The state of the controller and of the metadata log, as shard 0 knows it. It is all zeros on the
 * other shards. */
struct controller_state {
    /* This node is the controller, and holds the leader lease of the metadata log. */
    bool has_lease;
    /* The in-memory metadata has all changes that are known to be committed; see
     * manager_is_caught_up. */
    bool is_caught_up;
    /* The offset up to which shard 0 has applied the metadata log. The read-only copy of the
     * metadata that the shards use may lag behind this. */
    int64_t applied_end;
};

/* The functions through which the node's lower layers call the layers above them. No other calls go
 * in that direction. */
struct broker_upcalls {
    /** Handle the inter-shard message @msg, which shard 0 has addressed to itself, and take
     * ownership of it. */
    void (*receive_msg)(struct broker_shard *broker, struct shard_msg *msg);
    /** Stop using the replica of the metadata log, which is about to be freed. */
    void (*forget_metadata_log)(struct broker_shard *broker);
    struct controller_state (*controller_state)(struct broker_shard *broker);
};

struct shard_shutdown {
    uint64_t since_ns; /* When the shutdown was requested. */
    /* Until this time the stopping node stays in the list of brokers. It then announces its
     * shutdown to the other nodes. 0 means that it does so at once. */
    uint64_t listed_until_ns;
    /* Until this time the stopping node keeps answering clients, to direct them to the new
     * leaders. */
    uint64_t serving_until_ns;
};

/* The state of one shard of a node. Built by: broker_shard.c. */
struct broker_shard {
    /* Owner: broker_shard.c. Unless noted, only that file assigns the fields below. */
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
    /* The cached monotonic time. It is updated at the start of each event loop iteration, and when
     * a request starts. */
    uint64_t now_ns;
    struct prng prng;
    struct timer_heap timers;
    uint8_t *rows;    /* Holds the array fields of an outgoing message (BROKER_ROWS_BYTES). */
    uint8_t *scratch; /* Holds the array fields of a decoded message (BROKER_SCRATCH_BYTES). */

    /* Owner: shard/hosted_partition.c. Unless noted, only that file assigns the fields below. */
    struct hosted_table hosted_table;
    struct hosted_partition *all;
    uint32_t hosted_count;
    struct segment_reads reads; /* Owner: shard/hosted_partition.c, data/fetch.c. */
    struct health health;       /* Owner: shard/health.c. The shard's health status. */

    /* Owner: peer/handshake.c. Unless noted, only that file assigns the fields below. */
    struct held_handshakes handshakes;
    uint32_t peer_count;
    /* For each node id, 1 + the node's index in `peers`; 0 if the node has sent no handshake. */
    uint8_t peer_numbers[EPOCH_NODES];
    /* The other nodes, in the order of their handshakes. Adding one may reallocate the array. */
    struct peer *peers; /* Owner: peer/. */

    struct open_bundles bundles;        /* Owner: replica/rpc.c. Unsent replication messages. */
    struct shard_heartbeats heartbeats; /* Owner: peer/heartbeat.c. When to send heartbeats. */
    /* When this shard must wake up to send the queued heartbeats of all the node's shards;
     * UINT64_MAX if this shard has not scheduled that. */
    uint64_t outbox_ns;            /* Owner: peer/node_heartbeat.c. */
    struct leader_table *leaders;  /* Owner: peer/leaders.c. NULL except on shard 0. */
    struct in_sync_checks in_sync; /* Owner: peer/in_sync.c. Checks of in-sync replicas. */
    struct cluster_clock clock;    /* Owner: peer/cluster_clock.c. The clock for retention. */

    struct service service;           /* Owner: service/. */
    struct leader_calls calls;        /* Owner: service/leader_call.c. Requests to leaders. */
    struct backlog backlog;           /* Owner: service/backlog.c. Reads that must wait. */
    struct fetch_memory fetch_memory; /* Owner: service/fetch_result.c. Memory for fetch results. */
    struct tracing tracing;           /* Owner: service/tracing.c, service/settings.c. */
    /* The log of slow queries; NULL until the first one is reported. */
    struct query_log *query_log; /* Owner: service/slow_queries.c. */

    /* Owner: feature/feature.c. Unless noted, only that file assigns the fields below. */
    void *features[FEATURES_MAX]; /* The private state of each feature, or NULL. */
    /* The callbacks that read records from the object store; NULL if no feature provides them. */
    const struct remote_log *remote_log;
    /* The index in `features` of the feature that provides `remote_log`. */
    uint32_t remote_log_feature;
    struct shard_tasks tasks; /* Owner: feature/task.c. The features' background tasks. */

    struct bytes_mut compress_workspace; /* Owner: data/produce.c. Allocated on first use. */
    struct validator validator;          /* Owner: data/validator.c. Checks produced batches. */
    struct time_lookups lookups;         /* Owner: data/list_offsets.c. Lookups by timestamp. */
    /* This shard's counts of written bytes, as last added to the node's totals in node->disk. */
    struct shard_disk_use disk_use; /* Owner: data/disk_space.c. */

    struct replica_manager replicas;          /* Owner: replica/replica_manager.c. */
    struct shard_reassignments reassignments; /* Owner: replica/reassignment.c. */
    struct shard_leadership leadership;   /* Owner: replica/leadership.c. Leadership transfers. */
    struct leader_changes leader_changes; /* Owner: replica/leader_changes.c. */

    struct metadata_manager *manager; /* Owner: controller/. NULL except on shard 0. */
};
