/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Structs and functions shared by the files of the cluster fuzzer; README.md lists the files.
 * Single-threaded.
 */
#pragma once

#include "base/time_units.h"
#include "history/workload.h"
#include "metadata/records.h"
#include "record/builder.h"
#include "sim/cluster/cluster.h"
#include "sim/cluster/kafka_client.h"
#include "sim/cluster_fuzz/fuzz.h"

/* The topic of the Kafka clients. It has the first name of the first admin. */
#define KAFKA_TOPIC "topic0"
#define TABLE_TOPIC "table"

static_assert((int)FUZZ_NODES_MAX <= CLUSTER_SIM_NODES_MAX, "the simulator has enough nodes");

enum {
    ADMINS_MAX = 3,
    WRITERS_MAX = 4,
    KAFKA_WRITERS_MAX = 2,
    KAFKA_BATCHES_MAX = 5, /* In flight, per Kafka writer. */
    NAMES_MAX = 4,         /* Topic names per admin at a time. */
    DELETED_MAX = 16,      /* Restorable topics tracked per name. */
    REQUESTS_MADE_MAX = 1024,
    STREAMS_MAX = 64,
    BATCH_RECORDS_MAX = 3,
    STREAM_RECORDS_MAX = 1024,
    STREAM_KEYS = 8,
    VALUE_BYTES_USUAL = 512,
    VALUE_BYTES_MAX = 3072,
    COMMITS_MAX = 4096,
    COMMIT_PARTITIONS = 8,
    CLIENT_COMMITTER = ADMINS_MAX + WRITERS_MAX + 1,
    TABLE_CLIENTS_MAX = 5,
    TABLE_PARTITIONS_MAX = 3,
    CLIENT_TABLE_WATCH = CLIENT_COMMITTER + 1,
    CLIENT_TABLE_FIRST = CLIENT_TABLE_WATCH + 1,
    CLIENT_TXN_READER = CLIENT_TABLE_FIRST + TABLE_CLIENTS_MAX,
    CLIENT_TIER = CLIENT_TXN_READER + 1,
    NAME_BYTES = 24,
    NO_NODE = -1,
};

/* A request that is retried until it gets a definite response. */
struct fuzz_call {
    bool is_open;
    uint32_t client;   /* Client index: admins first, then writers. */
    uint64_t number;   /* With asker, identifies the responses to this call. */
    uint32_t sent;     /* Attempts sent. */
    uint32_t answered; /* Attempts that got a response. */
    uint64_t since_ns; /* Time of the first attempt. */
    uint64_t retry_ns; /* Time of the next attempt. */
    uint64_t timeout_ns;
    int32_t node; /* Target of the next attempt; NO_NODE: any node. */
};

/* The outcome of a topic change, recorded for the checker. */
enum request_end {
    REQUEST_OPEN,
    REQUEST_DONE,
    REQUEST_DECLINED,
    REQUEST_UNKNOWN, /* Rejected, but a duplicate may have been applied later. */
};

struct fuzz_request {
    struct request_id id;
    enum cluster_action action;
    enum request_end end;
    struct topic_id topic; /* Set for REQUEST_DONE. */
    uint32_t admin;
    uint64_t since_ns;
};

/* A deleted topic. */
struct fuzz_deleted_topic {
    struct topic_id id;
    uint64_t since_ns; /* The deletion happened after this time. */
};

/* A topic name that only one admin uses, so that this admin knows its expected state. */
struct fuzz_name {
    char name[NAME_BYTES];
    bool is_alive;
    struct topic_id id; /* ID of the live topic. */
    int32_t partition_count;
    uint32_t deleted_count;
    struct fuzz_deleted_topic deleted[DELETED_MAX]; /* Newest last. */
};

/* The parameters of a topic change, kept so that retries are identical. */
struct fuzz_topic_change {
    struct fuzz_request *request; /* NULL: no request. */
    char name[NAME_BYTES];
    struct topic_id topic;
    int32_t partition_count;
    uint64_t segment_bytes;
    uint8_t sync; /* An enum partition_policy. */
    uint32_t sync_interval_ms;
    bool is_compacted;
};

struct fuzz_admin {
    struct fuzz_call call;
    uint64_t next_ns; /* Time of the next request. */
    uint32_t name_count;
    struct fuzz_name names[NAMES_MAX];

    struct fuzz_name *name; /* Subject of the pending request. */
    struct fuzz_topic_change question;
    struct fuzz_topic_change duplicate; /* A completed request that may be resent. */
};

/* The records that one producer writes to one partition. */
struct fuzz_stream {
    uint32_t number;
    char name[NAME_BYTES];
    int32_t partition;
    uint32_t key; /* See dir_shard_key. */
    struct log_id log;
    int64_t producer;
    int32_t epoch;
    uint32_t acknowledged; /* Records acknowledged. */
    uint32_t sent;         /* Records sent, which may be in the log. */
    int64_t offset_end;    /* End of the last acknowledged record. */
    bool is_placed;        /* False: the true end is unknown and above offset_end. */
    struct node_id leader; /* Presumed leader; 0: unknown. */
    bool is_compacted;
    bool is_kafka;                    /* A Kafka writer owns the stream. */
    int64_t ends[STREAM_RECORDS_MAX]; /* Each record's offset plus one; 0: unknown. */

    uint32_t safe;    /* Records that are durable on a quorum. */
    int64_t safe_end; /* Lower bound of their end offset. */
    uint32_t holders; /* Minimum number of nodes that held the unsynced records. */
    uint32_t crashed; /* Bitmask of nodes that crashed since those were sent. */
    bool is_exposed;  /* The unsynced records may have been lost. */
    bool is_over;     /* They are known to be lost, or the stream is full. */
};

/* Storage for the key and value of a record. */
struct fuzz_record_text {
    char key[NAME_BYTES];
    char value[VALUE_BYTES_MAX + 1];
};

/* The progress of a reader through one log. */
struct fuzz_scan {
    const struct fuzz_stream *stream; /* Any stream of that log. */
    int64_t offset;                   /* This and the next: for the next fetch. */
    int64_t cleaned_to;
    int64_t record_count;
    uint32_t next[STREAMS_MAX];                  /* Each stream's last sequence number plus one. */
    uint32_t key_ends[STREAMS_MAX][STREAM_KEYS]; /* The same for each key. */
};

enum writer_task {
    WRITER_LOOKUP, /* Looking up a partition. */
    WRITER_BEGINS,
    WRITER_WRITES,
    WRITER_READS,
    WRITER_MOVES,
};

struct fuzz_writer {
    struct fuzz_call call;
    uint64_t next_ns;
    enum writer_task task;
    struct fuzz_stream *stream; /* NULL: none yet. */
    char name[NAME_BYTES];      /* The topic being looked up. */
    int64_t offset_least;       /* The end offset that a read must reach. */
    uint64_t exposed; /* Exposed streams at the read's start; an increase waives offset_least. */
    uint8_t level;    /* The read level. */
    struct fuzz_scan scan;
    int64_t scan_end; /* The highest high watermark that the scan has seen. */
    int32_t target;   /* Target of a leadership transfer. */
};

/* A client that produces and fetches with Kafka's protocol. */
struct kafka_writer {
    struct fuzz *fuzz;
    struct prng prng;
    struct kafka_client client;
    int32_t node; /* The node that it connects to, or NO_NODE for any. */
    int32_t leader_epoch;
    bool needs_metadata;
    uint64_t next_ns;
    uint64_t timeout_ns;        /* When it gives up on the oldest pending request. */
    struct fuzz_stream *stream; /* NULL: none yet. */
    uint32_t batch_count;       /* Batches that are not acknowledged. */
    uint32_t batch_ends[KAFKA_BATCHES_MAX];
    bool is_scanning;
    struct fuzz_scan scan;
    int64_t offset_least; /* The high watermark that the pending fetch must report. */
    int32_t session_id;   /* The fetch session, or 0. */
    int32_t session_epoch;
    int16_t fetch_version;
    struct kafka_fetch_request_partition wanted; /* As the session has it. */
    int64_t high_watermark;                      /* As the session last reported it. */
    bool is_partition_omitted; /* The pending fetch does not name the partition. */
};

enum committer_task { COMMITTER_CREATES, COMMITTER_LOOKUP, COMMITTER_COMMITS, COMMITTER_FETCHES };

/* A client that commits offsets. */
struct fuzz_committer {
    struct fuzz_call call;
    uint64_t next_ns;
    enum committer_task task;
    struct log_id log; /* The log that stores the group. */
    uint32_t key;
    struct node_id leader;
    uint32_t partition; /* This and the next: of the last commit. */
    int64_t offset;
    int64_t acknowledged[COMMIT_PARTITIONS]; /* 0: none. */
    bool may_repeat[COMMITS_MAX];            /* An attempt of this commit got no response. */
    bool is_verified;                        /* The offsets were fetched after the faults ended. */
};

enum table_stage {
    TABLE_CREATES,
    TABLE_LOOKS_UP,
    TABLE_GETS_ID,
    TABLE_MOVES_LEADER,
    TABLE_FILLS,
    TABLE_PINS, /* Asks for the version at which a pinned read takes place. */
    TABLE_READS,
    TABLE_WRITES,
    TABLE_PRODUCES,
};

/* Everything that a request to the table is built from, so that retries are identical. */
struct table_request {
    enum table_stage stage;
    uint32_t partition;
    int64_t producer; /* -1: none. */
    int32_t epoch;
    int32_t sequences[TABLE_PARTITIONS_MAX];
    enum workload_task task;
    struct history_op op;
    int64_t read_version; /* The `version_end` at which a transaction has read. */
    bool is_pinned;       /* The read must return the data at `read_version`. */
    uint32_t filler;      /* This and the next: for TABLE_FILLS. */
    char filler_key[NAME_BYTES];
};

struct table_client {
    struct fuzz_call call;
    uint64_t next_ns;
    struct workload_client workload;
    struct table_request request;
    struct table_request duplicate; /* A completed write that may be resent. */
    uint8_t level;
    struct node_id leaders[TABLE_PARTITIONS_MAX]; /* Presumed leaders; 0: unknown. */
    int64_t versions_min[TABLE_PARTITIONS_MAX];   /* The ends of the client's own writes. */
};

/* A client that watches the table, with one fetch at a time. */
struct table_watch {
    struct fuzz_call call;
    uint64_t next_ns;
    uint32_t partition; /* This and the next three: of the pending fetch. */
    uint8_t level;
    int64_t begin;
    bool is_final;     /* It was sent after the last write had ended. */
    uint32_t finished; /* Bitmask of partitions that a final fetch has read to the end. */
    int64_t offsets[TABLE_PARTITIONS_MAX];
    int64_t cleaned_to[TABLE_PARTITIONS_MAX];
    uint32_t restarts[TABLE_PARTITIONS_MAX];
};

/* The served table, its clients and their history. */
struct fuzz_table {
    bool is_created;
    bool is_known; /* `logs` and `keys` are set. */
    struct log_id logs[TABLE_PARTITIONS_MAX];
    uint32_t keys[TABLE_PARTITIONS_MAX]; /* See dir_shard_key. */
    uint32_t filler_count;
    struct table_client clients[TABLE_CLIENTS_MAX];
    struct table_watch watch;
    int64_t clock;
    struct history history;
};

/* A simulated operator who reassigns partitions. */
struct fuzz_mover {
    struct fuzz_call call;
    struct prng prng; /* Separate, so that other random draws are unaffected. */
    uint64_t next_ns;
    bool has_found; /* `log` identifies a partition. */
    struct log_id log;
    uint32_t moves;
    uint32_t node_count;
    struct wire_replica_node nodes[FUZZ_NODES_MAX]; /* Target replicas. */
    struct node_id leaving; /* Node to decommission; 0: reassign the partition. */
    bool is_back;           /* Cancel the decommissioning instead. */
};

/* The state of the disk faults. */
struct fuzz_disks {
    enum fuzz_fault damage; /* The damage that is due or being repaired; FUZZ_FAULT_END: none. */
    uint32_t damage_count;
    int32_t victim;      /* The node whose disk may need to be replaced, or NO_NODE. */
    int32_t partner;     /* The node that has the victim's disk at the moment, or NO_NODE. */
    uint64_t replace_ns; /* When the operator replaces the victim's disk; 0: not planned. */
    bool has_lost_one;   /* A disk was lost since the cluster last converged. */
    bool is_damaged[FUZZ_NODES_MAX];          /* The node's disk has been damaged. */
    struct sim_disk *backups[FUZZ_NODES_MAX]; /* Earlier images, or NULL. */
    uint64_t snapshot_ns[FUZZ_NODES_MAX]; /* When the snapshot with memory was taken; 0: none. */
};

/* The episodes in which a node has no memory for more state. */
struct fuzz_memory {
    struct prng prng;
    int32_t node;                      /* The node that is full, or NO_NODE. */
    bool is_shrunk;                    /* That node has restarted with too small a budget. */
    uint64_t next_ns;                  /* When this episode ends, or the next one begins. */
    uint64_t refusals[FUZZ_NODES_MAX]; /* Counted since each node started. */
    /* When each node last got its budget back after running with too small a one; 0: never. */
    uint64_t restored_ns[FUZZ_NODES_MAX];
};

struct fuzz {
    const struct fuzz_options *options;
    struct fuzz_result *result;
    struct cluster_sim *cluster;
    struct prng prng;
    bool is_draining;     /* Clients start only the work needed to finish the run. */
    bool is_calm;         /* All faults end, and none starts. */
    bool has_lost_quorum; /* More disks were lost than the quorums tolerate. */

    struct fuzz_admin admins[ADMINS_MAX];
    struct fuzz_writer writers[WRITERS_MAX];
    struct kafka_writer kafka_writers[KAFKA_WRITERS_MAX];
    struct fuzz_mover mover;
    struct fuzz_committer committer;
    struct fuzz_table table;
    struct fuzz_txns *txns;     /* NULL in a run without transactions. */
    struct fuzz_groups *groups; /* NULL in a run without KIP-848 and share groups. */
    struct fuzz_tier *tier;     /* NULL in a run without tiered storage. */
    uint32_t request_count;
    struct fuzz_request requests[REQUESTS_MADE_MAX];
    uint32_t stream_count;
    struct fuzz_stream streams[STREAMS_MAX];
    uint32_t names_made;

    /* Fault state. The times are when each fault ends; 0: not active. */
    bool is_old[FUZZ_NODES_MAX]; /* The node runs an older protocol version. */
    uint64_t down_ns[FUZZ_NODES_MAX];
    uint64_t slow_ns[FUZZ_NODES_MAX];
    uint64_t disk_ns[FUZZ_NODES_MAX];
    uint64_t full_ns[FUZZ_NODES_MAX];
    uint64_t error_ns[FUZZ_NODES_MAX];
    uint64_t pause_ns[FUZZ_NODES_MAX];
    uint64_t retry_ns[FUZZ_NODES_MAX]; /* Next start after a refused one. */
    uint64_t start_ns[FUZZ_NODES_MAX]; /* Disk latency from the next start on. */
    uint64_t cut_ns[FUZZ_NODES_MAX][FUZZ_NODES_MAX];
    uint64_t fault_ns; /* Time of the next fault. */
    uint64_t order_ns; /* When the operator next checks for stuck replicas. */
    int32_t controller;
    struct fuzz_disks disks;
    struct fuzz_memory memory;
};

/** Report a violation. Only the first one is kept. */
void fuzz_violate(struct fuzz *fuzz, const char *format, ...) __attribute__((format(printf, 2, 3)));

/** Add a line to the history, if enabled. */
void fuzz_trace(const struct fuzz *fuzz, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static inline void fuzz_count(struct fuzz *fuzz, enum fuzz_count count)
{
    fuzz->result->counts[count]++;
}

/** Return a node that considers itself leader of the metadata log, or NO_NODE. */
int32_t fuzz_controller(const struct fuzz *fuzz);

/** Crash node @number if it is up, and keep it down until @end_ns. */
void fuzz_crash(struct fuzz *fuzz, int32_t number, uint64_t end_ns);

/* -- retry.c -- */

/** Start @call; its first attempt is due now. */
void call_open(struct fuzz *fuzz, struct fuzz_call *call, uint64_t timeout_ns);

/** Send @request for @call if an attempt is due, occasionally to two nodes. */
void call_send(struct fuzz *fuzz, struct fuzz_call *call, struct wire_message *request);

/** Return whether @response belongs to the open @call, and count it if so. */
bool call_matches(struct fuzz_call *call, const struct wire_message *response);

/** Schedule a retry, on node @hint if that is set. */
void call_retry(struct fuzz *fuzz, struct fuzz_call *call, struct node_id hint);

/** Return whether a retry, later or on another node, may resolve @error. */
bool call_is_retriable(const struct fuzz *fuzz, enum pyr_err error);

/* -- workload_admin.c -- */

/** Set up the admins. */
void admins_init(struct fuzz *fuzz);

/** Run all admin actions that are due. */
void admins_step(struct fuzz *fuzz);

/** Deliver the response @message to admin @index. */
void admin_on_response(struct fuzz *fuzz, uint32_t index, const struct wire_message *message);

/** Return whether no admin has pending work. */
bool admins_are_done(const struct fuzz *fuzz);

/* -- workload_produce.c -- */

void writers_init(struct fuzz *fuzz);
void writers_step(struct fuzz *fuzz);
void writer_on_response(struct fuzz *fuzz, uint32_t index, const struct wire_message *message);
bool writers_are_done(const struct fuzz *fuzz);

/* -- workload_kafka.c -- */

void kafka_writers_init(struct fuzz *fuzz);
void kafka_writers_deinit(struct fuzz *fuzz);
void kafka_writers_step(struct fuzz *fuzz);
bool kafka_writers_are_done(const struct fuzz *fuzz);

/* -- workload_commit.c -- */

void committer_step(struct fuzz *fuzz);
void committer_on_response(struct fuzz *fuzz, const struct wire_message *message);
bool committer_is_done(const struct fuzz *fuzz);

/* -- workload_table.c -- */

void table_clients_init(struct fuzz *fuzz);
void table_clients_step(struct fuzz *fuzz);
void table_on_response(struct fuzz *fuzz, uint32_t index, const struct wire_message *message);
bool table_clients_are_done(const struct fuzz *fuzz);

/** Return the table's partition for @key. */
uint32_t table_partition_of(const struct fuzz *fuzz, struct bytes key);

/** Make @message the read of @request. It points into @keys, which has HISTORY_KEYS elements. */
void table_read_request(const struct table_request *request,
                        const struct wire_table_query *query,
                        struct wire_table_key *keys,
                        struct wire_message *message);

/** Store @entries in the read steps of @request. Return false if they do not fit the request. */
bool table_take_entries(struct table_request *request, const struct wire_table_entries *entries);

/* -- check_table.c -- */

/** Advance the logical clock of the table's history, and return its time. */
int64_t table_clock(struct fuzz *fuzz);

/** Add @op to the table's history. */
void table_record(struct fuzz *fuzz, const struct history_op *op);

void table_watch_step(struct fuzz *fuzz);
void table_watch_on_response(struct fuzz *fuzz, const struct wire_message *message);

/** Return whether the table's clients are done, and the watcher has seen their last writes. */
bool table_is_settled(const struct fuzz *fuzz);

/** Read every replica of the table, and check the history. */
void checker_verify_table(struct fuzz *fuzz);

/* -- workload_txn.c -- */

void txn_workload_init(struct fuzz *fuzz);
void txn_workload_deinit(struct fuzz *fuzz);
void txn_workload_step(struct fuzz *fuzz);

/* -- fault_txn.c -- */

/** Return whether retention applies to @log. If so, note that a replica of it starts at @start. */
bool txn_faults_accept_start(struct fuzz *fuzz, const struct log_id *log, int64_t start);

/* -- check_txn.c -- */

void txn_readers_on_response(struct fuzz *fuzz, const struct wire_message *message);

/** Return why the transactions have not all ended and been read, or NULL. */
const char *txn_readers_pending(const struct fuzz *fuzz);

/** Check every replica that transactions have written to. */
void checker_verify_transactions(struct fuzz *fuzz);

/* -- workload_members.c -- */

void member_workload_init(struct fuzz *fuzz);
void member_workload_deinit(struct fuzz *fuzz);
void member_workload_step(struct fuzz *fuzz);

/** Return why the KIP-848 group or the share group has not settled, or NULL. */
const char *member_workload_pending(const struct fuzz *fuzz);

/* -- workload_share.c -- */

/** Check that every committed record was accepted or has a dead letter. This needs the outcomes
 * that checker_verify_transactions() finds. */
void checker_verify_queues(struct fuzz *fuzz);

/* -- workload_tier.c -- */

/** Create the object store if the run has one, and return the nodes' settings for it. */
struct remote_options tier_workload_init(struct fuzz *fuzz);
void tier_workload_deinit(struct fuzz *fuzz);
void tier_workload_step(struct fuzz *fuzz);
void tier_workload_on_response(struct fuzz *fuzz, const struct wire_message *message);

/** Run bucket_check() on the store of @ctx, a struct fuzz. */
void tier_workload_check(void *ctx);

/** Like txn_faults_accept_start(), for the topic that this workload trims. */
bool tier_workload_accept_start(struct fuzz *fuzz, const struct log_id *log, int64_t start);

/** Read every replica of that topic. */
void checker_verify_tiered_topic(struct fuzz *fuzz);

/** Wait until the store has no orphans, and no objects of purged topics. */
void checker_verify_bucket(struct fuzz *fuzz);

/* -- check_records.c -- */

/** Build the batch with the records of @stream from sequence @first up to @end in @memory. */
struct bytes records_batch(const struct fuzz *fuzz,
                           const struct fuzz_stream *stream,
                           uint32_t first,
                           uint32_t end,
                           struct bytes_mut memory);

/** Give @stream its producer ID, and check that the ID is unique. */
void records_set_producer(struct fuzz *fuzz,
                          struct fuzz_stream *stream,
                          int64_t producer,
                          int32_t epoch);

/** Return the highest offset that acknowledgements guarantee for @log. */
int64_t records_acknowledged_end(const struct fuzz *fuzz, const struct log_id *log);

/** Check that record @sequence of @stream has never been seen at another offset than @offset. */
void records_check_offset(struct fuzz *fuzz,
                          struct fuzz_stream *stream,
                          uint32_t sequence,
                          int64_t offset);

/** Return a scan of the log of @stream that starts at offset 0. */
struct fuzz_scan scan_of(const struct fuzz_stream *stream);

/** Check @batches, which were fetched at the offset of @scan, and advance it. */
void scan_batches(struct fuzz *fuzz, struct fuzz_scan *scan, struct bytes batches);

/** Check that @scan, which has reached the high watermark, has missed nothing. If @is_final, the
 * cluster has converged, so all acknowledged records are below the high watermark. */
void scan_end(struct fuzz *fuzz, const struct fuzz_scan *scan, bool is_final);

/* -- check_relaxed_ack.c -- */

/** Choose a random sync policy for the topic in @question. */
void relaxed_ack_draw(struct fuzz *fuzz, struct fuzz_topic_change *question);

/** Record that node @number crashed and lost its unsynced writes. */
void relaxed_ack_on_crash(struct fuzz *fuzz, int32_t number);

/** Record the durability reported by @receipt, which acknowledges all of @stream. */
void relaxed_ack_receipt(struct fuzz *fuzz,
                         struct fuzz_stream *stream,
                         const struct wire_produce_response *receipt);

/** Update which records have become durable. */
void relaxed_ack_step(struct fuzz *fuzz);

/** Return an offset that the log of @stream is guaranteed to keep reaching. */
static inline int64_t relaxed_ack_end(const struct fuzz_stream *stream)
{
    return stream->is_exposed ? stream->safe_end : stream->offset_end;
}

/* -- fault_quorum_loss.c -- */

/** Choose the nodes that lose their disks, as a bitmask. Returns 0 if a log would lose every
 * replica. */
uint32_t quorum_loss_draw(struct fuzz *fuzz);

/** Send the forced reconfigurations that are due. */
void quorum_loss_step(struct fuzz *fuzz);

/* -- workload_reassign.c -- */

void mover_init(struct fuzz *fuzz);
void mover_step(struct fuzz *fuzz);
void mover_on_response(struct fuzz *fuzz, const struct wire_message *message);
bool mover_is_done(const struct fuzz *fuzz);

/* -- fault_disk.c -- */

/** Return whether a disk may be lost now: only one may be lost until the cluster has fully
 * recovered. */
bool disks_may_be_lost(struct fuzz *fuzz);

/** Return whether the node of @member is up with a different disk. */
bool disks_is_gone(struct fuzz *fuzz, const struct replica_id *member);

/** Crash node @number, and restart it at @end_ns with an empty disk. */
void disks_lose(struct fuzz *fuzz, int32_t number, uint64_t end_ns);

/** Make some of the next disk operations of the running node @number fail. */
void disks_inject_errors(struct fuzz *fuzz, int32_t number);

/** Save an image of the disk of node @number for a later rollback. */
void disks_back_up(struct fuzz *fuzz, int32_t number);

/** Inject the damage that is due, with node @victim as its victim. Requires disks_may_be_lost(). */
void disks_damage(struct fuzz *fuzz, int32_t victim);

/** Stop injecting damage, and restart the victim so that it depends on what its disk holds. */
void disks_damage_end(struct fuzz *fuzz);

/** Handle a start that node @number refused with @error. */
void disks_on_failed_start(struct fuzz *fuzz, int32_t number, const struct pyr_error *error);

/** Handle the log message @event of node @number. */
void disks_on_log(struct fuzz *fuzz, int32_t number, const char *event);

/** Replace the victim's disk if that is due. */
void disks_step(struct fuzz *fuzz);

/* -- fault_snapshot.c -- */

/** Try to take a snapshot of node @number with its memory, if the run reverts nodes. */
void snapshots_take(struct fuzz *fuzz, int32_t number);

/** Return whether node @number has a snapshot that it may be reverted to now. */
bool snapshots_may_revert(const struct fuzz *fuzz, int32_t number);

/** Revert node @number to its snapshot, from which it continues at once. */
void snapshots_revert(struct fuzz *fuzz, int32_t number);

/* -- fault_memory.c -- */

void memory_faults_init(struct fuzz *fuzz);
void memory_faults_step(struct fuzz *fuzz);

/** Return whether a node may refuse new state, because a node is or was full. */
bool memory_was_full(const struct fuzz *fuzz);

/** Return whether node @number may exit, or refuse to start, with @error for lack of memory. */
bool memory_explains_exit(const struct fuzz *fuzz, int32_t number, const struct pyr_error *error);

/** Return whether node @number has had too small a budget at any time after @since_ns. To judge a
 * response, pass the time of its request: the response may arrive after the episode has ended. */
bool memory_was_shrunk(const struct fuzz *fuzz, int32_t number, uint64_t since_ns);

/* -- check_final.c -- */

/** Return why the cluster has not converged yet, or NULL. The text is valid until the next call.
 * Preferred leaders are required only if @is_late. */
const char *checker_why_not_converged(struct fuzz *fuzz, bool is_late);

/** Check the metadata log, all metadata images, all replicas and all records. */
void checker_verify_all(struct fuzz *fuzz);

/** Check that node @number can read all of its logs, waiting for repairs if necessary. */
void checker_verify_readable(struct fuzz *fuzz, int32_t number);

/** Check the metadata log against the model in model_metadata.c. */
void checker_verify_metadata(struct fuzz *fuzz);

/** Print the state of every replica to the history. */
void checker_trace_replicas(struct fuzz *fuzz);

/** Read the committed batches of @log (shard key @key) on node @number. The caller must free
 * *@ret_batches. Returns false after reporting a read error. */
bool checker_read_log(struct fuzz *fuzz,
                      int32_t number,
                      const struct log_id *log,
                      uint32_t key,
                      struct bytes_mut *ret_batches);
