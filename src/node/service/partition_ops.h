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
    ACKS_ALL,    /* The write quorum has the batch, as durably as the topic's sync policy asks. */
};

/* The transaction to which a write belongs; see txn/host/partition.h. */
struct txn_write {
    struct bytes id; /* The transactional id; empty if the write is not transactional. */
    /* The producer's id. For OP_PRODUCE, the service takes it and the epoch from the batch. */
    int64_t producer_id;
    int16_t producer_epoch;
    bool adds_partition; /* The write itself adds the partition to the transaction (KIP-890). */
    uint64_t account;    /* Private: the account of the write's operation. */
    int64_t number; /* Private: the transaction's number, or 0 if the coordinator was not asked. */
    /* Private: the producer's latest transaction whose marker a deleted topic missed, or 0. */
    int64_t dropped_number;
};

/* The first records of a refused batch that break a rule of its topic. */
struct invalid_records {
    uint32_t count;

    struct {
        uint32_t index : 29;
        uint32_t fault : 3; /* An enum record_fault. */
    } records[];
};

/* A request that appends to a partition's log: a produce (OP_PRODUCE), a raise of the log's fencing
 * token (OP_RAISE_TOKEN), or a move of its start offset (OP_DELETE_RECORDS). */
struct produce_op {
    struct op op;

    /* Arguments. */
    struct bytes batch; /* One record batch, as the client sent it. */
    enum acks acks;
    int64_t token;                     /* The fencing token, or -1 for none. */
    struct record_offset expected_end; /* Append only if the log ends here; -1 for any offset. */
    /* True to refuse the batch if the log cannot rule out that it is a duplicate or out of order,
     * because it has no record of the producer (partition/state/producers.h). */
    bool is_strict;
    bool is_restored;    /* The batch comes from a backup; see batch_validate_restored(). */
    bool is_dead_letter; /* Its headers do not count against max.message.bytes. */
    /* The offset below which the log has no copy of the batch; normally 0. If the batch is refused
     * with STATUS_UNKNOWN_PRODUCER, the leader returns its commit offset here, and the producer
     * sends that offset back with its retry. */
    int64_t resume_position;
    /* For OP_DELETE_RECORDS: the new log start offset, or -1 for the high watermark. */
    struct record_offset delete_before;
    bool is_migration; /* For OP_DELETE_RECORDS: `pyralog migrate` repeats its source's trim. */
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
    /* If the log rejected the batch, the time of the partition's last leader change; else 0. */
    uint64_t takeover_ns;

    /* Private to the service. */
    struct batch_validation validation;
    bool is_validated; /* The batch's records are valid. */
    bool is_applying;  /* For an append_fn that needs several calls: it has started. */
    bool only_deletes; /* Set for a write that has no batch yet, if it only deletes keys. */
    /* A job has compressed the batch into hosted_partition.compressed, which is empty if the batch
     * did not shrink. */
    bool is_compressed;
    struct replica_response response;
    uint64_t appended_ns;
    struct trace_replica replicas[REPLICATION_FACTOR_MAX]; /* The voters, with the leader. */
    uint32_t replica_count;
};

enum read_level {
    READ_LOCAL,  /* Any replica returns what it knows to be committed. */
    READ_LEADER, /* The leader returns everything acknowledged before the fetch arrived. */
    READ_QUORUM, /* Like READ_LEADER, but any replica can answer after polling the voters. */
};

/* How a read treats transactions. */
enum isolation {
    ISOLATION_UNCOMMITTED, /* Return everything below the high watermark. */
    ISOLATION_COMMITTED,   /* End at the last stable offset, and list the aborted transactions. */
    ISOLATION_FILTERED,    /* End there too, and leave out aborted batches and markers. */
};

/* The progress of the check that a read may proceed at its consistency level, such as a quorum
 * read. Private to the service. */
struct read_check {
    struct replica_read *read; /* The pending quorum read, if any. */
    /* When the read arrived, the leader may have acknowledged writes up to this offset before
     * fsync. */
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
    /* Wait until the log start offset or the high watermark differs from that in `bounds`, or the
     * replica can no longer serve `level`. Unless `isolation` is ISOLATION_UNCOMMITTED, a last
     * stable offset other than `stable` also ends the wait. Then return the new records, if they
     * are cached and `budget` has space. Only service_adopt releases them to the client. */
    bool is_watch;
    /* Return no records, rather than wait for the object store beyond the timeout. */
    bool has_strict_timeout;
    bool is_query; /* A native client reads what is there, and does not wait for new records. */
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
    bool is_remote; /* The offset is in the object store. */

    /* Private to the service. */
    /* If a feature has called fetch_start, this receives the outcome in place of op_complete. */
    void (*on_read)(struct hosted_partition *hosted, struct fetch_op *fetch, enum status status);
    struct fetch_result *result;
    void *remote_state; /* What a remote fetch holds while it waits, or NULL; see remote_log.h. */
    struct read_check check;
    uint64_t repair_deadline_ns; /* When to stop waiting for the repair of corrupt data, or 0. */
    /* A copy of the `cleaned_to` value that the client sent. Reading the log updates `cleaned_to`,
     * so a retry of the fetch first restores it from this copy. */
    int64_t cleaned_to_given;
    int64_t purged_to; /* The log's `cleaned.purged_to` when the segment read began. */
    /* The fetch's size limit, lowered to what is left of `budget` (a limit shared by several
     * fetches) and of the shard's memory for fetches. */
    size_t bytes_granted;
    bool may_exceed; /* True if the first batch may be larger than `bytes_granted`. */
};

enum offset_query {
    OFFSET_START,         /* The log start offset. */
    OFFSET_END,           /* The high watermark. */
    OFFSET_AT_TIME,       /* The first record whose timestamp is at least `timestamp_ms`. */
    OFFSET_TIME_END,      /* An offset from which all timestamps exceed `timestamp_ms`. */
    OFFSET_MAX_TIMESTAMP, /* The first record that has the largest timestamp. */
    OFFSET_EPOCH_END,     /* The end of the newest epoch that is not above `epoch`. */
    OFFSET_LOCAL_START,   /* The first offset on the replica's disk. */
    OFFSET_LAST_UPLOADED, /* The last offset in the object store, or -1. */
    OFFSET_UPLOADED_END,  /* The offset after that, or -1. */
};

/* OP_FIND_OFFSET: looks up an offset of a partition, like Kafka's ListOffsets. */
struct find_offset_op {
    struct op op;

    /* Arguments. */
    enum offset_query query;
    /* Unless ISOLATION_UNCOMMITTED, the last stable offset replaces the high watermark. */
    enum isolation isolation;
    /* True if only the leader may answer. If false, any replica answers OFFSET_START and
     * OFFSET_END. */
    bool needs_leader;

    /* Arguments for some queries, and results. */
    /* The timestamp to search for. In the result, the timestamp of the record that was found by it,
     * or -1. */
    int64_t timestamp_ms;
    int32_t epoch; /* In the result, the leader epoch at `offset`, or -1. */

    /* Results. */
    /* The offset found. A timestamp query that matches no record returns the high watermark. An
     * epoch query returns -1 if the requested epoch is newer than the current one. */
    struct record_offset offset;

    /* Private to the service. */
    int64_t awaited_end; /* The raw offset that must be committed first. */
    int64_t guess_ms;    /* The timestamp being searched for. */
    int64_t upper_ms;    /* For OFFSET_MAX_TIMESTAMP: no record has a later timestamp. */
    int64_t stride_ms; /* How far past the largest timestamp found so far the next guess may be. */
    struct record_offset searched_to; /* No earlier record is at or after `guess_ms`. */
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
