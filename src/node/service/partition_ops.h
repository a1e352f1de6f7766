/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service operations that write and read partitions. See service.h for the life cycle of an
 * operation.
 */
#pragma once

#include <stdatomic.h>

#include "node/service/service.h"
#include "partition/log/offsets.h"
#include "partition/replica/replica.h"
#include "record/validate.h"
#include "segment/aborted.h"

struct fetch_result;
struct hosted_partition;

enum acks {
    ACKS_NONE,   /* The client gets no response, but the operation completes as with ACKS_LEADER. */
    ACKS_LEADER, /* The leader has appended the batch in memory. */
    /* A write quorum of replicas has the batch, on disk or in memory as the topic's sync policy
     * requires. Unlike in Kafka, the write does not wait for all in-sync replicas. */
    ACKS_ALL,
};

/* The transaction to which a write belongs; see txn/host/partition.h. */
struct txn_write {
    struct bytes id; /* The transactional id; empty if the write is not transactional. */
    /* The producer's id. For OP_PRODUCE, the service takes it and the epoch from the batch. */
    int64_t producer_id;
    int16_t producer_epoch;
    bool adds_partition; /* The write itself adds the partition to the transaction (KIP-890). */
    /* Private: identifies the user or host to which the write's memory is charged. */
    uint64_t account;
    /* Private: the sequence number of this transaction among those of its transactional id. It
     * comes from the transaction coordinator, and is 0 if the coordinator was not asked. */
    int64_t number;
    /* Private: the sequence number of the producer's latest transaction that ended without writing
     * its commit or abort marker to some topic, because that topic had been deleted. 0 if there is
     * none. */
    int64_t dropped_number;
};

/* Identifies the records that caused a batch to be rejected, because they violate a rule of the
 * topic. Only the first few such records are listed. */
struct invalid_records {
    uint32_t count;

    struct {
        uint32_t index : 29;
        uint32_t fault : 3; /* An enum record_fault. */
    } records[];
};

/* A request that appends to a partition's log. OP_PRODUCE appends records. OP_RAISE_TOKEN raises
 * the log's fencing token, which locks out writers that have a lower token. OP_DELETE_RECORDS
 * advances the log start offset. */
struct produce_op {
    struct op op;

    /* Arguments. */
    struct bytes batch; /* One record batch, as the client sent it. */
    enum acks acks;
    /* The writer's fencing token, or -1 for none. A higher token locks out writers that have a
     * lower one. */
    int64_t token;
    struct record_offset expected_end; /* Append only if the log ends here; -1 for any offset. */
    /* If true, reject the batch when the partition has no state for its producer and so cannot rule
     * out that the batch is a duplicate or out of order (partition/state/producers.h). */
    bool is_strict;
    bool is_restored; /* The batch comes from a backup; see batch_validate_restored(). */
    /* The batch holds a record that a share group is moving to a dead-letter topic. It may exceed
     * max.message.bytes a little, to make space for the added headers. */
    bool is_dead_letter;
    /* For a retried batch: the producer guarantees that no earlier attempt was appended below this
     * offset. Normally 0. When the leader rejects a batch with STATUS_UNKNOWN_PRODUCER, it returns
     * its commit offset in this field, and the producer sends that value back with the retry. */
    int64_t resume_position;
    /* For OP_DELETE_RECORDS: the new log start offset, or -1 for the high watermark. */
    struct record_offset delete_before;
    /* For OP_DELETE_RECORDS: the request comes from `pyralog migrate`, which copies a topic from
     * another cluster and deletes the records that were deleted there. */
    bool is_migration;
    struct txn_write txn;

    /* Results. */
    struct record_offset offset; /* The offset of the first record. */
    struct record_offset offset_end;
    int32_t epoch;
    bool is_old_duplicate; /* The batch was appended earlier, and its offset is no longer known. */
    /* The timestamp that the leader gave the records; -1 if the topic keeps the producer's
     * timestamps. */
    int64_t append_time_ms;
    uint32_t replicas_in_memory;
    uint32_t replicas_durable;
    struct record_bounds bounds; /* The log's offsets at completion. */
    /* The records that break a rule of the topic; NULL if there are none. */
    struct invalid_records *invalid;
    /* When this replica took over from an earlier leader; 0 if it does not lead or is the log's
     * first leader. Set only if the log has rejected the write, for example as out of order. */
    uint64_t takeover_ns;

    /* Private to the service. */
    struct batch_validation validation;
    bool is_validated; /* The batch's records are valid. */
    /* The handler's `append` callback has started on this write, and needs further calls to finish
     * it. */
    bool is_applying;
    /* The write only deletes keys, so it may be accepted on a nearly full disk. Used only for
     * writes whose batch is built later, and so cannot be inspected yet. */
    bool only_deletes;
    /* A background job has tried to compress the batch. The output is in
     * hosted_partition.compressed, which is empty if compression did not make the batch smaller. */
    bool is_compressed;
    struct replica_response response;
    uint64_t appended_ns;
    /* For the request's trace: how long each voter, including the leader, took to acknowledge. */
    struct trace_replica replicas[REPLICATION_FACTOR_MAX];
    uint32_t replica_count;
};

enum read_level {
    READ_LOCAL,  /* Any replica returns what it knows to be committed. */
    READ_LEADER, /* The leader returns everything acknowledged before the fetch arrived. */
    /* Any replica returns everything acknowledged before the fetch arrived. It first asks a quorum
     * of the voters how far their logs reach. */
    READ_QUORUM,
};

/* How a read treats transactions. */
enum isolation {
    ISOLATION_UNCOMMITTED, /* Return everything below the high watermark. */
    ISOLATION_COMMITTED,   /* End at the last stable offset, and list the aborted transactions. */
    /* End at the last stable offset, and leave out aborted batches and transaction markers. */
    ISOLATION_FILTERED,
};

/* The progress of the check that a read may proceed at its consistency level, such as a quorum
 * read. Private to the service. */
struct read_check {
    struct replica_read *read; /* The pending quorum read, if any. */
    /* The offset up to which the leader may have acknowledged writes without waiting for fsync, as
     * of the time when the read arrived. */
    int64_t relaxed_ack_end;
    bool is_allowed; /* The consistency level is satisfied. */
};

/* A limit on the total size of several fetches, which may run on different shards. */
struct fetch_budget {
    _Atomic int64_t bytes_left;
    /* Whether any of the fetches has found a batch. The first batch may exceed all limits, so
     * that the client always makes progress. */
    atomic_bool has_records;
};

/* The end of a leader epoch in a log. */
struct epoch_end {
    int32_t epoch;
    struct record_offset offset;
};

/* OP_FETCH. Waits up to op.timeout_ms until at least one batch and `bytes_min` bytes are available.
 * The result may still be smaller than that, or empty, if `budget` (a byte limit shared by several
 * fetches) or the shard's memory for fetches is used up. */
struct fetch_op {
    struct op op;

    /* Arguments. */
    struct record_offset offset;
    enum read_level level;
    enum isolation isolation;
    uint32_t bytes_min;
    uint32_t bytes_max;          /* Size limit of the result; its first batch may be larger. */
    struct fetch_budget *budget; /* A size limit shared with other fetches, or NULL. */
    int32_t last_epoch;          /* The epoch of the last batch that the client read, or 0. */
    /* The fetch runs in the background for one partition of a Kafka fetch session, and waits for
     * that partition to change. It ends when the log start offset or the high watermark differs
     * from `bounds`, or when the replica can no longer serve the consistency `level`. Unless
     * `isolation` is ISOLATION_UNCOMMITTED, it also ends when the last stable offset differs from
     * `stable`. It then reads the new records, if they are cached and fit into `budget`. They reach
     * the client only through service_adopt(). */
    bool is_watch;
    /* Return no records, rather than wait for the object store beyond the timeout. */
    bool has_strict_timeout;
    /* The fetch comes from a client of Pyralog's native protocol that has asked not to wait for new
     * records. */
    bool is_query;
    bool is_probe; /* No client waits for the records, so statistics and health ignore the fetch. */
    /* Input and output: how far the log had been compacted when the client's earlier fetches read
     * it. Used to detect that compaction removed a tombstone before the client read it. A client
     * that cannot carry this value between fetches passes INT64_MAX to disable the check. */
    int64_t cleaned_to;

    /* Results. `pieces` is an array of byte ranges that, concatenated, form whole record batches.
     * They stay valid until service_release. */
    const struct bytes *pieces;
    uint32_t piece_count;
    size_t bytes;
    struct record_offset offset_next; /* Where the next fetch continues. */
    struct record_bounds bounds;
    struct record_offset stable; /* The last stable offset, or -1 if it is not known yet. */
    /* With ISOLATION_COMMITTED: the aborted transactions that overlap the returned batches. */
    const struct aborted_txn *aborted;
    uint32_t aborted_count;
    /* With STATUS_OFFSET_OUT_OF_RANGE: the client has read records that this log does not have. */
    bool has_diverged;
    struct epoch_end divergence;
    bool is_remote; /* The requested offset is read from tiered storage (the object store). */

    /* Private to the service. */
    /* Optional. If set, this callback receives the outcome of the fetch, and op_complete() is not
     * called. It is for modules that call fetch_start() themselves. */
    void (*on_read)(struct hosted_partition *hosted, struct fetch_op *fetch, enum status status);
    struct fetch_result *result;
    /* State that a fetch from tiered storage keeps while it waits for the object store, or NULL;
     * see remote_log.h. */
    void *remote_state;
    struct read_check check;
    uint64_t repair_deadline_ns; /* When to stop waiting for the repair of corrupt data, or 0. */
    /* A copy of the `cleaned_to` value that the client sent. Reading the log updates `cleaned_to`,
     * so a retry of the fetch first restores it from this copy. */
    int64_t cleaned_to_given;
    uint64_t rewrite_id; /* segment_log_rewrite_id() when the segment read began. */
    /* How far the segment was compacted when its read began, with `purged_to` for tombstones
     * only. */
    struct compaction_marks marks;
    /* The fetch's size limit, lowered to what is left of `budget` (a limit shared by several
     * fetches) and of the shard's memory for fetches. */
    size_t bytes_granted;
    bool may_exceed; /* True if the first batch may be larger than `bytes_granted`. */
};

enum offset_query {
    OFFSET_START,   /* The log start offset. */
    OFFSET_END,     /* The high watermark. */
    OFFSET_AT_TIME, /* The first record whose timestamp is at least `timestamp_ms`. */
    /* An offset such that all records from there on have timestamps later than `timestamp_ms`. */
    OFFSET_TIME_END,
    OFFSET_MAX_TIMESTAMP, /* The first record that has the largest timestamp. */
    /* The end offset of the latest leader epoch that is at most `epoch`, as in Kafka's
     * OffsetForLeaderEpoch. */
    OFFSET_EPOCH_END,
    OFFSET_LOCAL_START,   /* The first offset on the replica's disk. */
    OFFSET_LAST_UPLOADED, /* The last offset in the object store, or -1. */
    OFFSET_UPLOADED_END,  /* The offset after the last one in the object store, or -1. */
};

/* OP_FIND_OFFSET: looks up an offset of a partition, like Kafka's ListOffsets. */
struct find_offset_op {
    struct op op;

    /* Arguments. */
    enum offset_query query;
    /* Unless ISOLATION_UNCOMMITTED, the last stable offset replaces the high watermark. */
    enum isolation isolation;
    /* True if only the leader may answer. If false, any replica answers the queries that search for
     * neither a timestamp nor an epoch. */
    bool needs_leader;

    /* The next fields are both inputs (for some kinds of query) and results. */
    /* The timestamp to search for. In the result, the timestamp of the record that was found by it,
     * or -1. */
    int64_t timestamp_ms;
    int32_t epoch; /* In the result, the leader epoch at `offset`, or -1. */

    /* Results. */
    /* The offset found. A timestamp query that matches no record returns the high watermark. An
     * epoch query returns -1 if the requested epoch is newer than the current one. */
    struct record_offset offset;

    /* Private to the service. */
    /* The end of the writes that were acknowledged when the lookup arrived, as an offset that also
     * counts internal log entries. The lookup may have to wait until they are committed. */
    int64_t awaited_end;
    int64_t guess_ms; /* The timestamp that the current step of the search looks for. */
    int64_t upper_ms; /* For OFFSET_MAX_TIMESTAMP: no record has a later timestamp. */
    /* For OFFSET_MAX_TIMESTAMP, which searches for successive guesses: the maximum distance from
     * the largest timestamp found so far to the next guess. */
    int64_t stride_ms;
    /* How far the search has come: all records below this offset have timestamps before
     * `guess_ms`. */
    struct record_offset searched_to;
};

/** Return whether @op is a struct fetch_op. */
static inline bool op_is_fetch(const struct op *op)
{
    return op->kind == OP_FETCH || op->kind == OP_SHARE_FETCH;
}

/** Return whether @op is a struct produce_op that appends a client's records. */
static inline bool op_has_records(const struct op *op)
{
    return op->kind == OP_PRODUCE || op->kind == OP_TABLE_WRITE;
}

/** Return whether @op is a watch: a fetch that waits in the background for a partition of a Kafka
 * fetch session to change. No client request waits for it to complete. */
static inline bool op_is_watch(const struct op *op)
{
    return op->kind == OP_FETCH && ((const struct fetch_op *)op)->is_watch;
}

/** Return whether the completed @op is a watch (see op_is_watch) that reports a change of the
 * partition's offsets, but carries no records. */
static inline bool op_is_empty_watch(const struct op *op)
{
    return op_is_watch(op) && ((const struct fetch_op *)op)->bytes == 0;
}
