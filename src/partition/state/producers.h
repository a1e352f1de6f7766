/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Idempotent producer state of one log, which makes retries safe.
 *
 * A batch with the next sequence number is appended, a duplicate gets its original offsets, and a
 * batch that leaves a gap is refused. As in Kafka, sequence numbers wrap from INT32_MAX to 0 and
 * restart in each producer epoch. The last 16 batches of each producer are remembered.
 *
 * The state is derived only from the log's batches, including uncommitted ones, so all replicas
 * agree and a new leader knows what the old one accepted. Each change saves an undo record in a
 * ring, which truncation applies in reverse. If the ring does not reach back far enough, the state
 * is rebuilt from the log.
 *
 * Producers are kept in a table. A new producer evicts the least recently used one if that one has
 * expired (by the time recorded in the log). Otherwise it takes an empty entry, and evicts only if
 * there is none. The caller may grow the table on demand: because expired producers are evicted
 * first, replicas keep the same producers even if they have different numbers of empty entries.
 *
 * As in Kafka, a producer that the log does not know may start at any sequence number. That rule
 * has two hazards. If the first of two pipelined batches is rejected and the second is accepted,
 * the retry of the first looks like an old duplicate. And if a producer is evicted before it
 * retries a batch, the batch is appended twice. To avoid both hazards, the client library sets a
 * "strict" flag on its batches. If either hazard may apply to a strict batch, the log refuses it
 * with PRODUCER_UNKNOWN and reports its commit offset. The producer may resend the batch with that
 * offset (the resume position). It thereby confirms that none of its earlier batches is pending,
 * and that the log has no copy of this batch below that offset.
 *
 * A producer's first transactional batch opens a transaction, and its next marker ends it. Under
 * Kafka's original protocol, consecutive transactions have the same producer epoch. They are told
 * apart by a number that the coordinator assigns, and that the log remembers from the last marker.
 *
 * Invariants:
 *   PRD-1  if a producer resends one of the recent batches that the log remembers for it, the
 *          producer gets the original offsets and the batch is not appended again
 *   PRD-2  the recent batches that a replica remembers for each producer, in order to detect
 *          duplicates, have consecutive sequence numbers and increasing offsets
 *   PRD-3  after a truncation, the producer state equals the result of applying the remaining log
 *   PRD-4  if the response to a producer depends on batches in the log, the response is held back
 *          until those batches are committed. It carries the offset that it must wait for
 *   PRD-5  a strict batch is not appended twice, even if its producer is evicted from the producer
 *          table between two attempts
 *   PRD-6  a strict batch of a producer that the log does not know is appended only if it has
 *          sequence number 0, or if the producer has confirmed that no earlier batch is pending
 *   PRD-7  a batch opens a transaction only if the coordinator has confirmed that transaction, and
 *          the log does not have its marker yet
 *   PRD-8  a repeated marker is not appended, so it cannot end the producer's next transaction
 *   PRD-9  a producer with an open transaction neither expires nor is evicted
 *
 * Not thread-safe. The caller provides all memory. See docs/internals/replication.md.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/err.h"
#include "partition/partition_limits.h"
#include "record/marker.h"

enum { PRODUCER_NO_ROW = -1, PRODUCER_NO_ID = -1, PRODUCER_ANY_COUNT = 0 };

/* The producer fields of a batch. */
struct batch_sequence {
    int64_t id;
    int16_t epoch;
    /* If the batch records a rejected conditional append, the enum condition_reason; otherwise
     * 0. */
    uint8_t refusal;
    bool is_transactional;
    int32_t sequence_first;
    /* At least 1. With PRODUCER_ANY_COUNT, producers_check() recognizes a duplicate by its first
     * sequence number alone. */
    int32_t sequence_count;
    int64_t offset_first; /* Ignored by producers_check(). */
    int64_t offset_end;
    /* offset_first as users see it: not counting control batches. */
    struct record_offset record_offset;

    /* True to refuse the batch if the log has no record of its producer and so cannot rule out that
     * the batch is a duplicate or out of order (PRD-5, PRD-6). This field and the next come from
     * the request, and only producers_check() reads them. */
    bool is_strict;
    /* Normally 0. A leader that refuses a batch with PRODUCER_UNKNOWN reports its commit offset,
     * and the producer resends the batch with that offset here. By doing so the producer promises
     * that the batch is not in the log below that offset, and that none of its earlier batches is
     * pending. */
    int64_t resume_position;
    /* For producers_check(): the transaction that the coordinator has confirmed, or 0. */
    int64_t txn_number;
    /* With txn_number: the log must have a marker of the producer with at least this number. */
    int64_t txn_dropped_number;
};

/* A remembered batch. */
struct producer_entry {
    int64_t offset_first;
    int64_t offset_end;
    struct record_offset record_offset;
    int32_t sequence_first;
    int32_t sequence_count;
    uint8_t refusal;
};

/* The transactions of one producer. All fields are 0 if it has had none. */
struct producer_txn {
    struct offset_pair first;  /* Where the latest transaction starts. */
    int64_t start_ms;          /* The log's clock at that offset. */
    int64_t number;            /* The highest transaction number in the producer's markers. */
    int32_t coordinator_epoch; /* That of its last marker, or -1. */
    bool is_used;
    bool is_open;
};

/* The transactions of all producers. All fields are 0 if the log has had none. */
struct producer_txns {
    struct offset_pair oldest; /* Where the oldest open transaction starts, if there is one. */
    int64_t forgotten_id;      /* Highest transactional producer that lost its row, or -1. */
    int32_t oldest_row;
    int16_t open_count;
    bool is_used;
};

/* The state of one producer. */
struct producer_row {
    int64_t id; /* PRODUCER_NO_ID: the row is empty. */
    /* When the producer last appended, for expiry. Leaders write their clock to the log in control
     * batches, and this is the latest such time before the producer's last batch. If there was
     * none, this is -1 and the producer never expires. */
    int64_t stamp_ms;
    int64_t offset_end; /* End offset of its last batch or marker. */
    struct producer_txn txn;
    int32_t chain; /* Index of the next producer in the same hash bucket. */
    int16_t epoch; /* Producer epoch of its last batch or marker. */
    /* Number of recent batches in `entries`, all from the producer's latest epoch. It is 0 if
     * a marker started that epoch. */
    uint8_t count;
    uint8_t next_slot; /* Index in the `entries` ring for the producer's next batch. */
    struct producer_entry entries[PRODUCER_BATCHES_REMEMBERED];
};

/* Summarizes the producers that were evicted from the producer table before they expired. Producer
 * ids are assigned in increasing order, so comparing an unknown id with the highest evicted one
 * usually tells a new producer from an evicted one. */
struct producer_evicted {
    int64_t id;         /* Highest evicted producer id; PRODUCER_NO_ID if none has been evicted. */
    int64_t offset_end; /* End offset of the newest batch of any evicted producer. */
};

/* The log's clock. */
struct producer_clock {
    int64_t stamp_ms; /* Latest wall-clock time that a control batch recorded; -1 if none. */
    /* End offset of the newest control batch that recorded a wall-clock time. */
    int64_t offset_end;
};

/* The producer state before one batch, kept to undo that batch if the log is truncated. */
struct producer_undo {
    int64_t offset_end; /* End offset of the batch. */
    int64_t before;     /* End offset of the previously applied batch. */
    /* Index in the producer table; PRODUCER_NO_ROW for a clock record. */
    int32_t row;
    int64_t id;
    int64_t stamp_ms;
    int16_t epoch;
    uint8_t count;
    uint8_t next_slot;
    int64_t row_end;
    struct producer_txn txn;
    struct producer_txns txns;
    struct producer_entry entry;
    struct producer_evicted evicted;
    struct producer_clock clock;
};

struct producers {
    /* One row per producer. The caller owns this array, `heads` and `undos`. */
    struct producer_row *rows;
    int32_t row_count;
    int32_t *heads; /* Hash buckets, one per row. */
    struct producer_undo *undos;
    uint32_t undo_count_max;
    uint32_t undo_first;
    uint32_t undo_count;
    int64_t undo_start; /* Producer state cannot be rolled back to an offset below this. */
    int64_t expiry_ms;  /* 0 disables expiry. */
    int64_t offset_end; /* End offset of the last batch applied. */
    int64_t committed;
    struct producer_txns txns;
    struct producer_evicted evicted;
    struct producer_clock clock;
};

struct producers_options {
    /* The caller owns this array, `heads` and `undos`; they must outlive struct producers. */
    struct producer_row *rows;
    /* Capacity of the `rows` array, which needs one element per producer. If it is 0, call
     * producers_move_rows() with a larger array before applying a producer's batch. */
    int32_t row_count;
    int32_t *heads; /* Hash buckets, one per row. */
    struct producer_undo *undos;
    /* Capacity of the `undos` array, which needs one undo record per uncommitted batch. It may
     * start at 0; the caller must then supply a larger array with producers_move_undos() before it
     * applies a batch. */
    uint32_t undo_count;
    int64_t expiry_ms;
};

/** Move the producer table to the arrays @rows and @heads (hash buckets), of @row_count entries
 * each, no fewer than before. The caller may then free the old arrays. */
void producers_move_rows(struct producers *producers,
                         struct producer_row *rows,
                         int32_t *heads,
                         int32_t row_count);

/** Move the undo records, which roll back producer state when the log is truncated, to the array
 * @undos. It must be large enough for them. */
void producers_move_undos(struct producers *producers,
                          struct producer_undo *undos,
                          uint32_t undo_count);

/** Copy @producers into @ret_copy, using the caller's arrays @rows (per-producer state) and @heads
 * (hash buckets), each as large as in @producers. The copy may be rolled back with
 * producers_truncate(). Do not append to it: that would write to the undo log, which it shares with
 * the original. */
void producers_copy(const struct producers *producers,
                    struct producer_row *rows,
                    int32_t *heads,
                    struct producers *ret_copy);

/** Return whether @producers must grow to take a batch from producer @id without evicting another
 * producer that has not expired. */
bool producers_wants_row(const struct producers *producers, int64_t id);

/** Return whether @left and @right hold the same producers with the same state, in any order. */
bool producers_equal(const struct producers *left, const struct producers *right);

enum producer_result {
    PRODUCER_ACCEPTED,  /* The batch may be appended. */
    PRODUCER_DUPLICATE, /* Already appended; the response has its offsets. */
    PRODUCER_OLD,       /* An old sequence number that matches no remembered batch. */
    PRODUCER_GAP,       /* Earlier sequence numbers are missing. */
    PRODUCER_FENCED,    /* The producer has a higher epoch. */
    PRODUCER_UNKNOWN,   /* Cannot rule out a duplicate or reordered batch (PRD-5, PRD-6). */
    /* The producer table is full, and every producer in it has uncommitted batches, so none can be
     * evicted. Or the batch cannot open a transaction until another one has ended. */
    PRODUCER_FULL,
    PRODUCER_UNVERIFIED, /* The batch would open a transaction, but has no txn_number. */
    /* The batch's transaction has ended, or a plain batch was sent during a transaction. */
    PRODUCER_WRONG_TXN,
};

struct producer_response {
    enum producer_result result;
    struct producer_entry entry; /* For a duplicate: the original batch. */
    /* The log must be committed up to this offset before the producer gets the result; 0 for no
     * wait. Unused for PRODUCER_ACCEPTED. */
    int64_t offset_end;
};

/** Initialize an empty @producers to apply a log from @offset_start. */
void producers_init(struct producers *producers,
                    const struct producers_options *options,
                    int64_t offset_start);

/** Clear the producer state, to reapply the log from @offset_start. Keeps the commit offset. */
void producers_reset(struct producers *producers, int64_t offset_start);

/** Decide whether @batch may be appended now. Its offsets are ignored. */
struct producer_response producers_check(const struct producers *producers,
                                         const struct batch_sequence *batch);

/** Apply @batch, which is now in the log, without validating it. */
void producers_append(struct producers *producers, const struct batch_sequence *batch);

/** Return the state of producer @id, or NULL. */
const struct producer_row *producers_find(const struct producers *producers, int64_t id);

/** Return the last sequence number of @row in its current epoch, or -1. */
int32_t producers_last_sequence(const struct producer_row *row);

/** Decide whether @marker may be appended now. PRODUCER_OLD refers to its coordinator epoch. */
struct producer_response producers_check_marker(const struct producers *producers,
                                                const struct marker *marker);

/** Set `first` and `stable` of @marker, which will be the next batch and will end at @end. */
void producers_fill_marker(const struct producers *producers,
                           struct marker *marker,
                           struct offset_pair end);

/** Apply @marker, which is now in the log and ends at @offset_end, without validating it. */
void producers_apply_marker(struct producers *producers,
                            const struct marker *marker,
                            int64_t offset_end);

/** Return the transactions as of the commit offset, or NULL if the undo records do not reach it. */
const struct producer_txns *producers_committed_txns(const struct producers *producers);

/** Apply a control batch that ends at @offset_end and sets the time used for producer expiry to
 * @stamp_ms. */
void producers_apply_clock(struct producers *producers, int64_t stamp_ms, int64_t offset_end);

/** Advance the commit offset to @offset_end and drop the undo records below it. */
void producers_commit(struct producers *producers, int64_t offset_end);

/**
 * Undo the batches that end above @offset_end.
 *
 * Returns false, changing nothing, if the undo records do not reach that far. The caller must then
 * rebuild the state.
 */
MUST_CHECK bool producers_truncate(struct producers *producers, int64_t offset_end);

/*
 * -- Encoding for snapshots --
 *
 *   position  bytes  contents, little-endian
 *   0         4      version: 1, or 2 if the log has had transactions
 *   4         4      number of producers
 *   8         8      end offset of the last batch applied
 *   16        8      newest time recorded in the log
 *   24        8      end offset of the batch that recorded that time
 *   32        8      highest id of any evicted producer, or -1
 *   40        8      end offset of the newest batch of any evicted producer
 *   48        8      version 1: zero; version 2: producer_txns.forgotten_id
 *   56        ...    each producer: id (8 bytes), time (8), epoch (2), batch count (2), zero (4);
 *                    then each of its recent batches, oldest first: first offset (8), end offset
 *                    (8), first sequence (4), sequence count (4), reason if a conditional append
 *                    was rejected (1), zero (7), first offset not counting internal entries (8).
 *                    Version 2 adds after the batches: end offset (8), first offset of the latest
 *                    transaction as a raw (8) and a record offset (8), its start time (8), marker
 *                    number (8), coordinator epoch (4), 0 for plain, 1 for ended or 2 for open (4)
 *
 * The enclosing snapshot provides the checksum.
 */

/** Return the size of the output of producers_encode(). */
size_t producers_encoded_bytes(const struct producers *producers);

/** Encode the state into @data, which must have exactly producers_encoded_bytes() bytes. */
void producers_encode(const struct producers *producers, struct bytes_mut data);

/** Return how many entries a producer table needs to hold the encoded state in @data, or -1 if
 * @data is invalid. @data is treated as untrusted. */
int32_t producers_encoded_rows(struct bytes data);

/**
 * Replace the state of the initialized @producers with the one in @data. The new state has no
 * history, so a log truncation cannot roll it back.
 *
 * On failure the state is empty. Errors: PYR_ERR_CORRUPT, PYR_ERR_VERSION (newer format),
 * PYR_ERR_TOO_LARGE (@data has more producers than @producers can hold).
 */
MUST_CHECK enum pyr_err producers_decode(struct producers *producers, struct bytes data);
