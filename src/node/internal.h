/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Structs and functions shared by the files of src/node. See README.md for the file list and
 * broker_shard.h for threading.
 */
#ifndef NODE_INTERNAL_H
#define NODE_INTERNAL_H

#include "base/assert.h"
#include "base/mutant.h"
#include "base/prng.h"
#include "group/coordinator.h"
#include "kv/time_search.h"
#include "node/broker_shard.h"
#include "node/disk_space.h"
#include "node/health.h"
#include "node/leader_changes.h"
#include "node/service/access_ops.h"
#include "node/service/admin_ops.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_ops.h"
#include "node/service/table_ops.h"
#include "partition/log/reader.h"
#include "partition/replica/replica.h"
#include "record/table_indexes.h"
#include "record/validate.h"
#include "wire/messages.h"

struct balance;
struct heartbeat_pair;
struct groups;
struct hosted_partition;
struct hosted_read;
struct leader_table;
struct metadata_manager;
struct shard_msg;
struct table_host;

/* -- Operations -- */

/* Waiting operations, oldest first. A zeroed queue is empty. */
struct op_queue {
    struct op *first;
    struct op *last;
};

/* Where and how one kind of operation runs. Exactly one of the start functions is set. */
struct op_rules {
    const char *name; /* For traces and the slow log. */
    /* Starts an operation that addresses a partition. */
    void (*start_on)(struct hosted_partition *hosted, struct op *op);
    void (*start)(struct broker_shard *broker, struct op *op);
    /** Called if @op is canceled while it is in any queue. May be NULL. */
    void (*cancel)(struct hosted_partition *hosted, struct op *op);
    bool needs_shard_0;
    /* True if the operation appends a client's data or commands to a partition. */
    bool is_write;
    /* True if the result can be large. A shard limits the time that it spends on such operations
     * per event loop iteration, and queues the rest (service/backlog.h). */
    bool is_read;
    bool is_long_poll; /* True if the operation may wait for other clients until its timeout. */

    /* The permission that the operation needs; authorize.c has the exceptions. */
    enum acl_resource resource;
    enum acl_operation operation;
    bool is_listing; /* Any user may run it, and sees only what the ACLs allow. */
    bool is_audited; /* It is an administrative change, which the audit log records. */
};

struct mail_queue {
    struct op_mail *first;
    struct op_mail *last;
};

/* Number of hash buckets for slow and failed logins, which are keyed by the client's address. */
#define LOGIN_HOSTS 64
/* Number of recent checks of PLAIN passwords that a shard remembers. */
#define LOGIN_CHECKS 128

/* The pending password logins of the addresses in one hash bucket; see service/login.c. */
struct login_bucket {
    struct op_queue failed; /* Logins whose refusal is being delayed. */
    struct op_queue plain;  /* PLAIN logins. The password of the first is being hashed. */
    uint32_t plain_count;
};

/* A shard's state for routing operations between shards; see service/routing.c. */
struct service {
    uint64_t session_count;      /* Sessions started so far. */
    uint32_t pending_count;      /* Operations submitted on this shard and not completed. */
    uint32_t long_poll_count;    /* How many of the pending operations are long polls. */
    uint32_t running_count;      /* Operations running on this shard, wherever submitted. */
    struct list running;         /* Those operations, oldest first. */
    struct mail_queue completed; /* Operations whose `done` is due. */
    struct mail_queue *outboxes; /* One for each shard of the node. */
    bool has_mail;               /* Some outbox is not empty. */
    bool is_mail_blocked;        /* The last attempt to post an outbox failed. */
    bool needs_step;             /* Work has arrived since the last step began. */
    struct op *spare_ops;
    uint32_t spare_count;
    struct login_bucket logins[LOGIN_HOSTS];
    struct password_check checks[LOGIN_CHECKS];
    uint32_t check_next; /* The entry of `checks` that is replaced next. */
};

/* The memory that a shard's fetch results hold; see service/fetch_result.h. */
struct fetch_memory {
    uint64_t bytes_max;
    uint64_t bytes;
    /* `bytes` split by session: the index is the session id modulo FETCH_ACCOUNTS. */
    uint64_t accounts[FETCH_ACCOUNTS];
    /* Total size of the write cache chunks that fetch results keep in memory. A chunk is counted
     * once for each result that refers to it. */
    uint64_t cache_bytes;
    bool has_waiting; /* A fetch is waiting for memory. */
};

/* -- Hosted partitions -- */

/* A replication message that is waiting for cache space. */
struct deferred_msg {
    struct deferred_msg *next;
    struct broker_frame frame;
};

/* A leader's announcement to all nodes of its epoch and the partition's in-sync replicas; see
 * peer/leaders.h. */
struct leader_report {
    struct log_id log;
    int32_t epoch;   /* The leader epoch. Its low 10 bits are the leader's node id. */
    bool is_leading; /* False once the node has stepped down. */
    uint8_t in_sync_count;
    uint16_t in_sync[VIEW_REPLICAS_MAX]; /* Node ids, including the leader's. The rest are 0. */
    int64_t high_watermark;              /* A record offset, as of the leader's last check. */
};

/* A leader's record of its in-sync replicas; see peer/in_sync.c. */
struct in_sync {
    struct leader_report report;
    /* The leader checks its followers' progress once a second. For each node in report.in_sync,
     * this is the number of further failed checks after which the node is out of sync. */
    uint8_t checks_left[VIEW_REPLICAS_MAX];
    bool is_unreported;
    /* For each consensus peer, the number of checks in a row at which it lacked records. */
    uint32_t lagging_checks[CONSENSUS_PEERS_MAX];
    int64_t committed; /* The commit offset at the previous check. */
};

/* The topic configurations that apply to a batch from a producer. */
struct produce_limits {
    uint32_t batch_bytes_max;
    int32_t in_sync_min; /* min.insync.replicas */
    bool sets_append_time;
    bool is_compact_only;  /* The cleanup policy does not allow deleting the oldest records. */
    int64_t before_ms_max; /* How far a timestamp may lie in the past; INT64_MAX for no limit. */
    int64_t after_ms_max;
    struct table_partition table;
};

/* The topic configurations of a served table; see service/table_host.h. */
struct table_settings {
    bool is_enabled;
    uint64_t bytes_max; /* 0 for a share of the node's memory for tables. */
    char indexes[TABLE_INDEXES_BYTES_MAX + 1];
};

/* A replica hosted on this shard, with its parked requests. */
struct hosted_partition {
    struct broker_shard *broker;
    struct hosted_partition *next;     /* Next in the hash bucket. */
    struct hosted_partition *all_next; /* List of all partitions on this shard. */
    struct hosted_partition *all_prev;
    struct log_id id;
    struct partition *partition;
    struct replica *replica;
    struct replica *opening;     /* The replica, until hosted_open() has succeeded. */
    struct bytes_mut compressed; /* See produce_op.is_compressed. */
    struct produce_limits limits;
    bool is_internal; /* The log belongs to an internal topic. */
    bool is_leaving;  /* The topic was deleted, so the replica is to be closed. */
    bool is_closing;  /* hosted_close has been called, and is waiting for reads to finish. */

    /* True once this node, since it started, has seen up-to-date cluster metadata that assigns the
     * partition to it. */
    bool is_confirmed;

    /* Set while the partition is on the active list, which is polled in every step. */
    bool is_active;
    struct hosted_partition *active_next;
    struct hosted_partition **active_link; /* The pointer to this entry in the active list. */

    /* Timer wheel entry. */
    uint64_t timer_ns; /* Wake-up time; 0 if no timer is set. */
    struct hosted_partition *timer_next;
    struct hosted_partition *timer_previous;

    struct deferred_msg *deferred_first; /* Deferred replication messages, oldest first. */
    struct deferred_msg *deferred_last;
    uint32_t deferred_count;
    int64_t rejected_end; /* The end of the last append that was dropped for lack of disk space. */
    struct op_queue awaiting_space;  /* Produces waiting for cache space. */
    struct op_queue awaiting_commit; /* Produces appended and waiting for commit. */
    uint64_t traced_sync_ns;         /* The end of the last fsync that their traces include. */
    /* Committed deletions of records, waiting for the log start offset to advance. */
    struct op_queue awaiting_trim;
    struct op_queue fetching; /* Fetches waiting for records. */
    uint32_t pending_reads;   /* Reads, searches and validation jobs in progress. */
    struct groups *groups;    /* NULL unless this is a partition of `__offsets`. */
    struct table_host *table; /* NULL unless this is a partition of a served table. */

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

/* Number of buckets in the table of hosted partitions. */
#define HOSTED_BUCKETS 16384

/* Number of timer wheel slots, each BROKER_POLL_NS wide. */
#define TIMER_SLOTS 128

/* -- Broker shard -- */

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
    int64_t clock_offset_ms; /* Its wall clock minus our monotonic clock; 0 if unknown. */
    char client_address[ADDRESS_BYTES_MAX + 1];
    char kafka_address[ADDRESS_BYTES_MAX + 1];
    char rack[CLUSTER_NAME_BYTES_MAX + 1];
    /* Heartbeat state for each of the peer's shards that can share a log with this shard; NULL if
     * not tracked. */
    struct heartbeat_pair *pairs;
    uint32_t pair_count;
    uint32_t shard_stride; /* The distance between the indexes of those shards. */
    bool is_silent;        /* The peer's heartbeat timeout has expired. */
};

/* See peer/cluster_clock.h. */
struct cluster_clock {
    int64_t offset_ms; /* On shard 0: the agreed time minus the monotonic clock, or 0. */
    uint64_t due_ns;
    bool has_warned;
};

/* The state of record validation on a shard; see service/validator.h. */
struct validator {
    /* Codec work, in bytes, done on the shard's thread in this event loop iteration. */
    size_t step_cost;
    bool has_waiting;                /* A batch did not fit into this step. */
    struct hosted_partition *hosted; /* The partition of the running job; NULL if none runs. */
    struct produce_op *produce;
    enum batch_codec codec; /* The codec with which the job compresses the batch, if any. */
    uint64_t compress_ns;
    struct io_job job;
    enum pyr_err err;
    struct pyr_error error;
};

/* A shard's offset lookups by timestamp; see service/list_offsets.c. */
struct time_lookups {
    struct op_queue waiting;
    struct hosted_partition *hosted; /* The partition being searched; NULL if no search runs. */
    struct find_offset_op *find;
    int64_t guess_ms; /* The timestamp being searched for. */
    int64_t upper_ms; /* For OFFSET_MAX_TIMESTAMP: no record has a later timestamp. */
    /* The log's largest timestamp is found by repeatedly searching for a record at or after a
     * guessed time. This limits how far past the largest timestamp found so far the next guess may
     * be. */
    int64_t stride_ms;
    struct io_job job;
    struct time_search search;
};

/* Reads that wait for the shard's next time slice; see service/backlog.h. */
struct backlog {
    struct op_queue queues[BACKLOG_QUEUES];
    uint32_t count;
    uint32_t turn; /* The queue that was served last. */
    /* When this event loop iteration's time slice for serving reads ends; 0 until its first
     * read. */
    uint64_t slice_end_ns;
    bool is_behind; /* The time slice ended before the work did. */
};

/* A follower that had not acknowledged a sampled write when the write completed. */
struct late_ack {
    struct node_id node; /* 0 once it has. */
    struct log_id log;
    int64_t offset_end;
    uint64_t appended_ns;
    struct trace_context context;
};

#define LATE_ACKS_MAX 128

/* See service/tracing.h. */
struct tracing {
    struct broker_tracing options;
    struct prng prng;
    uint64_t second_end_ns;
    uint32_t sample_count;               /* Samples taken in the second that ends then. */
    struct late_ack late[LATE_ACKS_MAX]; /* A ring that overwrites its oldest entry. */
    uint64_t late_count;
};

struct broker_shard {
    const struct broker_node *node;
    struct broker_env env;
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
    uint64_t stop_ns;                    /* When shutdown was requested. */
    struct bytes_mut compress_workspace; /* Allocated when a topic first needs a codec. */

    uint32_t peer_count;
    struct peer *peers; /* In the order of their first handshakes. A new peer moves the array. */
    uint8_t peer_numbers[EPOCH_NODES]; /* By node id: 1 + the index in `peers`, or 0. */

    struct hosted_partition *hosted_partitions[HOSTED_BUCKETS]; /* Hash table keyed by log id. */
    struct hosted_partition *all;
    uint32_t hosted_count;
    struct hosted_partition *active;
    struct hosted_partition *timers[TIMER_SLOTS];
    uint64_t next_timer_ns; /* No partition timer expires before this time. */

    struct service service;
    struct fetch_memory fetch_memory;
    size_t extraction_bytes; /* Batches that jobs hold for table reads; see table_values.c. */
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
    struct leader_changes leader_changes;
    struct groups *groups; /* Consumer group state of each local `__offsets` partition. */
    uint64_t groups_ns;    /* Earliest consumer group deadline on this shard. */
    struct metadata_manager *manager; /* Manages the cluster metadata; NULL except on shard 0. */
    /* The shard must poll, because it has pending work for which no event will wake it. */
    bool needs_poll;
    struct shard_msg *replica_ops; /* Queued requests to start or stop replicas. */
    struct shard_msg *replica_ops_last;
    uint32_t reassignment_count; /* Number of pending reassignments. */
    uint64_t reassignment_ns;    /* When to advance the pending reassignments next. */
    uint64_t stray_ns;           /* Time of the next check for logs of deleted topics. */
    uint32_t stray_at; /* Index at which the scan for local logs of deleted topics resumes. */
    /* Number of periodic scans so far for local logs that were deleted or reassigned. Used to check
     * a log with a known leader, which is probably still in use, only once every few scans. */
    uint32_t stray_round;

    uint8_t *rows;    /* Holds the array fields of an outgoing message (BROKER_ROWS_BYTES). */
    uint8_t *scratch; /* Holds the array fields of a decoded message (BROKER_SCRATCH_BYTES). */
    struct health health;
};

/* -- broker_shard.c -- */

/** Return the peer @node, or NULL if it has not sent a handshake. */
struct peer *broker_find_peer(struct broker_shard *broker, struct node_id node);

/** Log a formatted message under the machine-readable name @event, a string constant. An event
 * that is named like a failure makes the node unhealthy if it repeats; see health.h. */
void broker_log(struct broker_shard *broker, const char *event, const char *format, ...)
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

/** Return @text as bytes. */
struct bytes string_bytes(const char *text);

/** Copy @text into the @bytes_max bytes at @ret_text, truncating it if needed and adding a NUL. */
void string_copy(struct bytes text, char *ret_text, size_t bytes_max);

/* -- service/routing.c -- */

/** Allocate one queue of outgoing messages for each shard. Return false if out of memory. */
bool routing_open(struct broker_shard *broker);

/** Free the outboxes and the spare operations. */
void routing_close(struct broker_shard *broker);

/** Handle @mail, a list of operations, cancellations and fetch results from another shard. */
void routing_receive(struct broker_shard *broker, struct op_mail *mail);

/** Send the completed @op back to its session. */
void routing_return(struct broker_shard *broker, struct op *op);

/** Call the `done` callback of each completed operation, and send the messages that are queued for
 * other shards. */
void routing_step(struct broker_shard *broker);

/** Return when routing_step must run next, or UINT64_MAX. */
uint64_t routing_deadline_ns(const struct broker_shard *broker);

/* -- service/service.c -- */

/** Return the status for the error @err of a lower layer. */
enum status status_of(enum pyr_err err);

/** Return the rules for the kind of @op. */
const struct op_rules *op_rules_of(const struct op *op);

/** Check @op and pass it to its handler. */
void op_dispatch(struct broker_shard *broker, struct op *op);

/** Cancel @op, which was sent to this shard and may have completed. */
void op_cancel(struct broker_shard *broker, struct op *op);

/** Compare the leader epoch that the client of @op expects with that of @hosted. */
enum status op_check_epoch(const struct hosted_partition *hosted, const struct op *op);

/** Return when the timeout of @op expires. A long poll that was canceled has no time left. */
uint64_t op_timeout_ns(const struct op *op);

/** Give @op a copy of @message instead of the default message of its status. */
void op_set_message(struct op *op, const char *message);

/** Complete @op, which must be in no queue and must not be used afterward. If its results did not
 * fit into memory, it fails. */
void op_complete(struct broker_shard *broker, struct op *op, enum status status);

/** Complete @op with the failure @status and a copy of @message. */
void op_fail_as(struct broker_shard *broker,
                struct op *op,
                enum status status,
                const char *message);

/** Complete @op with @error. @leader is a hint where to retry. */
void op_fail(struct broker_shard *broker,
             struct op *op,
             const struct pyr_error *error,
             struct node_id leader);

/** Append @op to @queue. */
void queue_push(struct op_queue *queue, struct op *op);

/** Put @op at the front of @queue. */
void queue_push_front(struct op_queue *queue, struct op *op);

/** Remove @op from the queue in which it waits. */
void queue_remove(struct op *op);

/** Remove and return the first operation of the non-empty @queue. @queue may be a local copy of a
 * queue that the caller has since zeroed. The caller must then pop every operation before it
 * returns, because each one still points to the original queue. */
struct op *queue_pop(struct op_queue *queue);

/** Fail all operations in @queue with @error. */
void queue_fail_all(struct broker_shard *broker,
                    struct op_queue *queue,
                    const struct pyr_error *error,
                    struct node_id leader);

/* -- service/authorize.c and service/login.c -- */

/** Decide whether the session of @op may run it. This is the only place that does so. */
MUST_CHECK enum status op_authorize(const struct op *op, struct pyr_error *reterr);

/** Record the completed administrative change @op in the audit log. */
void op_audit(const struct op *op);

/** Record @event, a string literal, of @session in the audit log. */
void session_audit(const struct session *session, const char *event, const char *text);

/** Return the address of the client of @session, without its port. */
struct bytes session_host(const struct session *session);

/** Run OP_LOGIN. */
void login_start(struct broker_shard *broker, struct op *op);

/** Run OP_ACCESS_LIST. */
void access_list_start(struct broker_shard *broker, struct op *op);

/** Return a copy of @table in @region. Its count is 0 if memory runs out. */
struct access_table access_table_copy(struct access_table table, struct region *region);

/* -- collect_stats.c -- */

/** Record the completed @op in the statistics. */
void broker_count_op(struct broker_shard *broker, const struct op *op);

/* -- service/status.c -- */

/** Run OP_LOG_USAGE. */
void log_usage_start(struct broker_shard *broker, struct op *op);

/** Run OP_NODE_STATUS, which reports this shard's status in pages. The operation's cursor says
 * where the page starts: it is a bucket number in the shard's hash table of partitions. */
void node_status_start(struct broker_shard *broker, struct op *op);

/* -- hosted_partition.c -- */

/** Return the hosted partition with log id @id, or NULL. */
struct hosted_partition *hosted_find(const struct broker_shard *broker, const struct log_id *id);

/** Return the write quorum of the latest configuration. */
int32_t hosted_write_quorum(const struct hosted_partition *hosted);

/** Open this node's replica of the log @name, whose initial replica set is @config (NOD-4). Blocks
 * if it creates the log. On PYR_ERR_BUSY, retry in a later event loop iteration.
 * *@opening is NULL at first, keeps the progress between calls, and is the result on success. */
MUST_CHECK enum pyr_err hosted_open(struct broker_shard *broker,
                                    const char *name,
                                    const struct partition_options *options,
                                    const struct quorum_config *config,
                                    struct hosted_partition **opening,
                                    struct pyr_error *reterr);

/** Free @hosted, which is NULL or was left by an unfinished hosted_open(). May block. */
void hosted_cancel_open(struct hosted_partition *hosted);

/** Close the local replica @hosted and fail the requests that are waiting on it. On PYR_ERR_BUSY a
 * read is still in progress; call again later. */
MUST_CHECK enum pyr_err hosted_close(struct hosted_partition *hosted);

/** Schedule the local replica @hosted to be polled in this event loop iteration or the next. */
void hosted_wake(struct hosted_partition *hosted);

typedef void (*hosted_read_fn)(struct hosted_partition *hosted, struct log_read *read);

/** Start the segment read described by @wanted, which is copied. Takes over the segment reference
 * `wanted->view`, even on failure. @done may be called before this returns. If the segment was
 * removed or rewritten in the meantime, the read fails with PYR_ERR_BUSY: look the offset up
 * again. */
MUST_CHECK enum pyr_err hosted_read(struct hosted_partition *hosted,
                                    const struct log_read *wanted,
                                    hosted_read_fn done,
                                    struct pyr_error *reterr);

/** Set a timer that wakes @hosted at @due_ns. A waiting partition uses no CPU time. */
void hosted_wake_at(struct hosted_partition *hosted, uint64_t due_ns);

/** Wake the partitions whose timers have expired. */
void hosted_fire_timers(struct broker_shard *broker);

/** Append @batch if the log ends at @expected_end (-1 for any offset). PYR_ERR_BUSY means
 * backpressure or a conflicting append: rebuild the batch and retry. */
MUST_CHECK enum pyr_err hosted_append(struct hosted_partition *hosted,
                                      struct bytes_mut batch,
                                      int64_t expected_end,
                                      struct replica_response *ret_response,
                                      struct pyr_error *reterr);

/** Return whether @hosted is the replica of the metadata log. */
bool hosted_is_metadata(const struct hosted_partition *hosted);

/** Return the current leader, or node 0 if it is unknown. */
struct node_id hosted_leader(const struct hosted_partition *hosted);

/** Return the epoch of the current leader or, if there is none, the last epoch in the log. */
int32_t hosted_leader_epoch(const struct hosted_partition *hosted);

/** Return when @op must stop waiting on the local replica @hosted. If the replica knows no leader,
 * @op gives up before its own deadline, because this node may be cut off while the other nodes have
 * elected a leader. */
uint64_t hosted_deadline_ns(const struct hosted_partition *hosted, const struct op *op);

/** Return whether @hosted is its log's only voter and is still waiting for the cluster metadata to
 * confirm that this node hosts it (NOD-7). */
bool hosted_is_unconfirmed(const struct hosted_partition *hosted);

/** Advance the requests that are waiting on @hosted. Return whether it must be polled again. */
bool hosted_poll(struct hosted_partition *hosted);

/* -- peer/rpc.c -- */

/** Send a replication message for the hosted partition @ctx. Implements replica_options.send. */
void rpc_send(void *ctx, const struct replica_id *to, const struct peer_msg *msg);

/** Handle the replication @message and take ownership of its @frame. */
void rpc_receive(struct broker_shard *broker,
                 const struct wire_message *message,
                 const struct broker_frame *frame);

/** Retry the replication messages that were waiting for cache space. */
void rpc_retry_deferred(struct hosted_partition *hosted);

/** Drop the replication messages that are waiting for cache space. */
void rpc_drop_deferred(struct hosted_partition *hosted);

/* -- service/produce.c -- */

/** Set the timestamp in the header of @copy, a copy of the batch of @produce. If the topic uses the
 * append time, the first call chooses it. */
void produce_set_time(const struct hosted_partition *hosted,
                      struct produce_op *produce,
                      struct bytes_mut copy);

/** Copy the valid batch of @produce into the write cache, and append it. */
MUST_CHECK enum pyr_err produce_append(struct hosted_partition *hosted,
                                       struct produce_op *produce,
                                       struct pyr_error *reterr);

/** Start OP_PRODUCE, OP_RAISE_TOKEN, OP_DELETE_RECORDS or OP_TABLE_WRITE. */
void produce_start(struct hosted_partition *hosted, struct op *op);

/** If the write @op is already appended and is waiting to be committed, complete it now with
 * STATUS_CANCELED. The write itself is not undone. */
void produce_cancel(struct hosted_partition *hosted, struct op *op);

/** Retry deferred appends and respond to finished ones. Return whether any are still waiting. */
bool produce_poll(struct hosted_partition *hosted);

/** Respond to all appended but uncommitted requests that their outcome is unknown. */
void produce_abandon(struct hosted_partition *hosted);

/* -- service/fetch.c -- */

/** Return PYR_OK if the read @op meets its consistency @level, or PYR_ERR_BUSY to wait. The caller
 * must finish with read_check_end. */
MUST_CHECK enum pyr_err read_check_poll(struct hosted_partition *hosted,
                                        const struct op *op,
                                        enum read_level level,
                                        struct read_check *check,
                                        struct pyr_error *reterr);

/** Stop the quorum read of @check, if one is pending. */
void read_check_end(struct hosted_partition *hosted, struct read_check *check);

/** Start OP_FETCH. */
void fetch_start(struct hosted_partition *hosted, struct op *op);

/** Make @op stop waiting for records. */
void fetch_cancel(struct hosted_partition *hosted, struct op *op);

/** Respond to the waiting fetches that are ready. Return true if this function must be called again
 * soon, or false if the remaining fetches only wait for a commit or a timer. */
bool fetch_poll(struct hosted_partition *hosted);

/** Fail all parked fetches with @error. */
void fetch_drop(struct hosted_partition *hosted, const struct pyr_error *error);

/* -- service/list_offsets.c -- */

/** Start OP_FIND_OFFSET. */
void list_offsets_start(struct hosted_partition *hosted, struct op *op);

/** Return the newest epoch of the log that is not above @epoch, and the record offset at which it
 * ends. */
struct epoch_end hosted_epoch_end(const struct hosted_partition *hosted, int32_t epoch);

/* -- leadership.c -- */

/** Allocate the leader balancer. Return false if out of memory. */
bool leadership_init(struct broker_shard *broker);

/** Move leadership back to the preferred leaders. The number of transfers per round doubles while
 * they succeed. */
void leadership_step(struct broker_shard *broker);

/** Transfer leadership to the most caught-up voter. */
void hosted_transfer_leadership(struct hosted_partition *hosted);

/** Run OP_LEADER_MOVE. */
void leader_move_start(struct hosted_partition *hosted, struct op *op);

/** Run OP_LEADER_REQUEST. */
void leader_request_start(struct broker_shard *broker, struct op *op);

/** If this node leads the log of @request, transfer the leadership as it asks. */
void leadership_on_request(struct broker_shard *broker, const struct wire_leader_move *request);

/** Return how many voters of @hosted are up, including this node. */
int32_t hosted_live_voter_count(const struct hosted_partition *hosted);

/** Run OP_FORCE_RECONFIGURE. */
void force_reconfigure_start(struct hosted_partition *hosted, struct op *op);

#endif /* NODE_INTERNAL_H */
