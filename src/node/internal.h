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
#include "node/shard/health.h"
#include "wire/messages.h"

/* A peer node, as described by its handshake. */
struct peer {
    struct replica_id member;
    uint64_t incarnation;
    uint64_t boot_id;
    uint32_t shard_count;
    uint8_t version;        /* Highest protocol version that both nodes support. */
    uint64_t heard_ns;      /* When the peer was last known to be up. */
    uint64_t round_trip_ns; /* Round-trip time of the last timed heartbeat; 0 if there was none. */
    /* The last version of this node's list of nodes that the peer has acknowledged. */
    uint64_t node_list_version;
    int64_t clock_offset_ms; /* The peer's wall clock minus our monotonic clock; 0 if unknown. */
    char client_address[ADDRESS_BYTES_MAX + 1];
    char kafka_address[ADDRESS_BYTES_MAX + 1];
    char rack[CLUSTER_NAME_BYTES_MAX + 1];
    /* Heartbeat state for each of the peer's shards that can share a log with this shard; NULL if
     * not tracked. */
    struct heartbeat_pair *pairs;
    uint32_t pair_count;
    uint32_t shard_stride; /* The distance between the indexes of those shards. */
    bool is_silent;        /* The peer's heartbeat timeout has expired. */
    bool has_sent_listeners;
    char listeners[LISTENERS_BYTES_MAX + 1];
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

/* -- broker_shard.c -- */

/** Return the peer @node, or NULL if it has not sent a handshake. */
struct peer *broker_find_peer(struct broker_shard *broker, struct node_id node);

/** Log a formatted message under the machine-readable name @event, a string constant. */
void broker_log(struct broker_shard *broker, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Like broker_log, for something that an operator should look into. */
void broker_log_warning(struct broker_shard *broker, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Like broker_log_warning, and also report the message with health_on_failure, so that the node
 * becomes unhealthy if the failure repeats. */
void broker_log_failure(struct broker_shard *broker, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Like broker_log, for damage that lasts until an operator acts. The caller reports it to health,
 * because only the caller knows which partition it concerns and when it ends. */
void broker_log_error(struct broker_shard *broker, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Set the sender of @message, and the protocol version for @peer, which may be NULL. */
void broker_set_sender(const struct broker_shard *broker,
                       const struct peer *peer,
                       struct wire_message *message);

/** Send @message to @to; delivery is not guaranteed. The caller sets kind, shard, payload and
 * body. */
void broker_send(struct broker_shard *broker,
                 struct node_id to,
                 enum broker_priority priority,
                 struct wire_message *message);

/** Decode @frame; return false if it is invalid. Decoded arrays are valid until the next call. */
bool broker_decode(struct broker_shard *broker,
                   const struct broker_frame *frame,
                   struct wire_message *ret_message);

/** Copy @text into the @bytes_max bytes at @ret_text, truncating it if needed and adding a NUL. */
void string_copy(struct bytes text, char *ret_text, size_t bytes_max);

/* -- collect_stats.c -- */

/** Record the completed @op in the statistics. */
void broker_count_op(struct broker_shard *broker, struct op *op);

/* -- node/status.c -- */

/** Bring the gauges in broker->counters, which must not be NULL, up to date. */
void broker_collect_counters(struct broker_shard *broker);

/** Return the current state of this shard's link to @peer. */
struct reported_peer broker_collect_link(const struct broker_shard *broker,
                                         const struct peer *peer);

/** Return the current state of the replica @hosted. */
struct reported_replica hosted_collect_replica(const struct hosted_partition *hosted);

/** Run OP_QUORUM. */
void metadata_quorum_start(struct broker_shard *broker, struct op *op);

/** Run OP_LOG_USAGE. */
void log_usage_start(struct broker_shard *broker, struct op *op);

/** Run OP_NODE_STATUS, which reports this shard's status in pages. The operation's cursor says
 * where the page starts: it is a bucket number in the shard's hash table of partitions. */
void node_status_start(struct broker_shard *broker, struct op *op);
