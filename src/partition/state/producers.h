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
 * There is no limit on the number of producers. A producer is forgotten only when the leader
 * appends a control batch that expires one user's idle producers (replica/producer_memory.c). That
 * batch cannot be undone, so truncating it also rebuilds the state.
 *
 * As in Kafka, a producer that the log does not know may start at any sequence number. That rule
 * has two hazards. If the first of two pipelined batches is rejected and the second is accepted,
 * the retry of the first looks like an old duplicate. And if a producer is forgotten before it
 * retries a batch, the batch is appended twice. To avoid both hazards, the client library sets a
 * "strict" flag on its batches. If either hazard may apply to a strict batch, the log refuses it
 * with PRODUCER_UNKNOWN and reports its commit offset. The producer may resend the batch with that
 * offset (the resume position). It thereby confirms that none of its earlier batches is pending,
 * and that the log has no copy of this batch below that offset.
 *
 * A producer's first transactional batch opens a transaction, and its next marker ends it. Under
 * Kafka's original protocol, consecutive transactions have the same producer epoch. They are told
 * apart by a number that the coordinator assigns, and that the log remembers from the last marker.
 * Their sequence numbers continue, and librdkafka uses those of an unacknowledged batch again after
 * an abort. A producer that ends a transaction has stopped retrying its batches, so a batch with
 * their sequence numbers is not a duplicate, even if it has the same records.
 *
 * Invariants:
 *   PRD-1  if a producer resends one of the recent batches that the log remembers for it, the
 *          batch is not appended again. The producer gets the original offsets, except as PRD-11
 *          says
 *   PRD-2  the recent batches that a replica remembers for each producer, in order to detect
 *          duplicates, have consecutive sequence numbers and increasing offsets
 *   PRD-3  after a truncation, the producer state equals the result of applying the remaining log
 *   PRD-4  if the response to a producer depends on batches in the log, the response is held back
 *          until those batches are committed. It carries the offset that it must wait for
 *   PRD-5  a strict batch is not appended twice, even if its producer is forgotten early between
 *          two attempts
 *   PRD-6  a strict batch of a producer that the log does not know is appended only if it has
 *          sequence number 0, or if the producer has confirmed that no earlier batch is pending
 *   PRD-7  a batch opens a transaction only if the coordinator has confirmed that transaction, and
 *          the log does not have its marker yet
 *   PRD-8  a repeated marker is not appended, so it cannot end the producer's next transaction
 *   PRD-9  a producer with an open transaction does not expire
 *   PRD-10  a leader lets no producer expire that has written within PRODUCER_RETRY_MS. If memory
 *          is short, it refuses new producers instead
 *   PRD-11  a transactional batch is a duplicate only of a batch in its producer's open transaction
 *
 * Not thread-safe. See docs/internals/replication.md.
 */
#pragma once

#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/err.h"
#include "partition/state/producer_table.h"

enum { PRODUCER_ANY_COUNT = 0 };

/* The producer fields of a batch. */
struct batch_sequence {
    int64_t id;
    int16_t epoch;
    /* If the batch records a rejected conditional append, the enum condition_reason; otherwise
     * 0. */
    uint8_t refusal;
    bool is_transactional;
    int32_t sequence_first;
    /* The number of sequence numbers that the batch uses; at least 1. With PRODUCER_ANY_COUNT,
     * producers_check() recognizes a duplicate by its first sequence number alone. */
    int32_t sequence_count;
    /* The batch's first offset, counting the log's internal entries, which clients do not see.
     * producers_check() ignores it. */
    int64_t offset_first;
    int64_t offset_end;
    /* offset_first as users see it: not counting the log's internal entries. */
    struct record_offset record_offset;

    /* True to refuse the batch if the log has no record of its producer and so cannot rule out that
     * the batch is a duplicate or out of order (PRD-5, PRD-6). This field and the next come from
     * the request, and only producers_check() reads them. */
    bool is_strict;
    /* The offset from which the producer resumes; normally 0. A leader that refuses a batch with
     * PRODUCER_UNKNOWN reports its commit offset, and the producer resends the batch with that
     * offset here. By doing so the producer promises that the batch is not in the log below that
     * offset, and that none of its earlier batches is pending. */
    int64_t resume_position;
    /* The number of the transaction that the coordinator has confirmed for this batch, or 0. Unlike
     * Kafka, the coordinator numbers each producer's transactions. Only producers_check() reads
     * this. */
    int64_t txn_number;
    /* The number of the producer's latest transaction that ended without writing all its markers,
     * because one of its topics had been deleted; 0 if none. A transactional batch is refused
     * unless this log has a marker of the producer with at least this number. */
    int64_t txn_dropped_number;
};

/* A summary of the transactions of all producers of a log. All fields are 0 if the log has had no
 * transaction. */
struct producer_txns {
    struct offset_pair oldest; /* Where the oldest open transaction starts, if there is one. */
    /* Highest id of a transactional producer that the log has forgotten, or -1. */
    int64_t forgotten_id;
    int32_t open_count;
    bool is_used;
};

/* Summarizes the producers that were evicted, which means forgotten before PRODUCER_EXPIRY_MS.
 * Producer ids are assigned in increasing order, so comparing an unknown id with the highest
 * evicted one usually tells a new producer from an evicted one. */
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

/* The part of a log's producer state that is not specific to one producer. */
struct producers_header {
    int64_t offset_end; /* End offset of the last batch applied. */
    struct producer_txns txns;
    struct producer_evicted evicted;
    struct producer_clock clock;
    /* The memory budget account (io/budget.h) that is charged for new producers. */
    uint64_t account;
};

/* The producer state before one batch, kept to undo that batch if the log is truncated. */
struct producer_undo {
    int64_t offset_end; /* End offset of the batch. */
    struct producers_header header;
    int64_t id; /* The producer that the batch changed, or PRODUCER_NO_ID. */
    /* The producer's previous state. Its id is PRODUCER_NO_ID if the batch added the producer. */
    struct producer_row row;
    /* The id of the producer that preceded this one in its queue, so that undoing the batch
     * restores the order. */
    int64_t older_id;
    /* True if the batch replaced one of the producer's remembered batches. `entry` is the replaced
     * one, and `row.next_slot` is its slot. */
    bool has_entry;
    struct producer_entry entry;
};

/* The state of a log's idempotent and transactional producers. A zeroed struct has no producers. */
struct producers {
    struct producer_table table;
    struct producers_header header;
    /* A ring of records that undo uncommitted batches on a truncation. The caller owns this
     * array. */
    struct producer_undo *undos;
    uint32_t undo_count_max;
    uint32_t undo_first;
    uint32_t undo_count;
    int64_t undo_start; /* The producer state can be rolled back no further than this log offset. */
    /* End offset of the last control batch that expired producers. Such a batch cannot be
     * undone. */
    int64_t expiry_end;
    int64_t committed;
    /* End offset of the last range of corrupt batches that had to be skipped when this state was
     * built from the log, or 0. Snapshots do not store it. */
    int64_t gap_end;
};

/** Return whether the producer @row seems to have an open transaction, but the marker that ended it
 * may have been among damaged batches that were skipped. */
static inline bool producers_may_lack_marker(const struct producers *producers,
                                             const struct producer_row *row)
{
    return row->txn.is_open && row->txn.first.raw < producers->gap_end;
}

/** Return whether any transaction that seems open at the commit offset may have ended already, with
 * its marker among damaged batches that were skipped. */
bool producers_may_lack_markers(const struct producers *producers);

/** Convert @clock_ms, a time recorded in the log, to the seconds that producer_row.stamp_s
 * stores. */
static inline uint32_t producer_stamp_of(int64_t clock_ms)
{
    return clock_ms > 0 ? (uint32_t)MIN(clock_ms / 1000, (int64_t)UINT32_MAX) : 0;
}

/** Return when the producer @row last wrote. The result may be up to two seconds too early. */
static inline int64_t producer_stamp_ms(const struct producer_row *row)
{
    return (int64_t)row->stamp_s * 1000;
}

/** Return whether the memory of the producer @row is not charged to any user yet: the producer is
 * new, or is charged to the shared account. Its next batch then assigns it to the account that the
 * log currently specifies for new producers. */
static inline bool producer_lacks_account(const struct producer_row *row)
{
    return row->id == PRODUCER_NO_ID || row->account == ACCOUNT_PRODUCERS;
}

/** Move the undo records to the array @undos. They roll back the producer state when the log is
 * truncated. The array needs one element for each uncommitted batch. It may have size 0 only until
 * the first uncommitted batch is applied. */
void producers_move_undos(struct producers *producers,
                          struct producer_undo *undos,
                          uint32_t undo_count);

/** Return whether @left and @right hold the same producers with the same state and order. */
bool producers_equal(const struct producers *left, const struct producers *right);

enum producer_result {
    PRODUCER_ACCEPTED,  /* The batch may be appended. */
    PRODUCER_DUPLICATE, /* Already appended; the response has its offsets. */
    PRODUCER_OLD,       /* An old sequence number that matches no remembered batch. */
    PRODUCER_REUSED,    /* A transactional batch has an old sequence number, but is no retry. */
    PRODUCER_GAP,       /* Earlier sequence numbers are missing. */
    PRODUCER_FENCED,    /* The log has seen a higher epoch of this producer. */
    /* The log has no record of the producer, and cannot rule out that the batch is a duplicate or
     * out of order (PRD-5, PRD-6). */
    PRODUCER_UNKNOWN,
    /* The leader's memory budget cannot cover the producer's state. Only the replica returns this
     * result; producers_check() never does. */
    PRODUCER_FULL,
    /* The batch would open a transaction, but cannot yet. Either the coordinator has not confirmed
     * that transaction, or the marker of the producer's previous transaction has not arrived. */
    PRODUCER_UNVERIFIED,
    /* The batch's transaction has ended, or the producer sent a non-transactional batch while its
     * transaction was open. */
    PRODUCER_WRONG_TXN,
};

struct producer_response {
    enum producer_result result;
    struct producer_entry entry; /* For a duplicate: the original batch. */
    /* The log must be committed up to this offset before the producer gets the result; 0 for no
     * wait. Unused for PRODUCER_ACCEPTED. */
    int64_t offset_end;
};

/** Initialize an empty @producers to apply a log from @offset_start. @seed is for its hash table.
 * Free it with producers_reset(). */
void producers_init(struct producers *producers,
                    struct io *io,
                    uint64_t seed,
                    int64_t offset_start);

/** Clear the producer state, to reapply the log from @offset_start. Keeps the commit offset. */
void producers_reset(struct producers *producers, int64_t offset_start);

/** Decide whether @batch may be appended now. Its offsets are ignored. */
struct producer_response producers_check(const struct producers *producers,
                                         const struct batch_sequence *batch);

/** Apply @batch, which is now in the log, without validating it. Returns false if out of memory.
 * The caller must then rebuild the state. */
[[nodiscard]] bool producers_append(struct producers *producers,
                                    const struct batch_sequence *batch);

/** Return the state of producer @id. If the log does not know that producer, the result has the id
 * PRODUCER_NO_ID. */
struct producer_row producers_find(const struct producers *producers, int64_t id);

/** Return the state of the producer with the oldest open transaction. Its id is PRODUCER_NO_ID if
 * no transaction is open. */
struct producer_row producers_oldest_open(const struct producers *producers);

/** Return the last sequence number of producer @id in its current epoch, or -1. */
int32_t producers_last_sequence(const struct producers *producers, int64_t id);

/** Decide whether the transaction @marker may be appended now. The result PRODUCER_OLD means that
 * the marker's coordinator epoch is out of date. */
struct producer_response producers_check_marker(const struct producers *producers,
                                                const struct marker *marker);

/** Fill in the transaction @marker, which will be the log's next batch and will end at @end. Sets
 * marker->first to the offset at which the transaction began. Sets marker->stable to the last
 * stable offset that the log will have once the marker is appended. */
void producers_fill_marker(const struct producers *producers,
                           struct marker *marker,
                           struct offset_pair end);

/** Apply the transaction @marker, which is now in the log and ends at @offset_end. Returns false if
 * out of memory; the caller must then rebuild the state. */
[[nodiscard]] bool producers_apply_marker(struct producers *producers,
                                          const struct marker *marker,
                                          int64_t offset_end);

/** Return the summary of the open transactions as it was at the commit offset, or NULL if the undo
 * records do not reach back to that offset. */
const struct producer_txns *producers_committed_txns(const struct producers *producers);

/** Apply a control batch that ends at @offset_end and sets the time used for producer expiry to
 * @stamp_ms. */
void producers_apply_clock(struct producers *producers, int64_t stamp_ms, int64_t offset_end);

/** Apply a control batch that ends at @offset_end and charges the memory for new producers to
 * @account (io/budget.h). */
void producers_apply_account(struct producers *producers, uint64_t account, int64_t offset_end);

/** Apply a control batch that ends at @offset_end and expires producers: forget those of the memory
 * account @account that last wrote before @limit_ms. This also expires the producers of the shared
 * account, ACCOUNT_PRODUCERS, because a replica charges a producer to that account if it does not
 * know the right one. */
void producers_apply_expiry(struct producers *producers,
                            uint64_t account,
                            int64_t limit_ms,
                            int64_t offset_end);

/** Advance the commit offset to @offset_end and drop the undo records below it. */
void producers_commit(struct producers *producers, int64_t offset_end);

/**
 * Undo the batches that end above @offset_end.
 *
 * Returns false if they cannot be undone, or if memory runs out. The caller must then rebuild the
 * state.
 */
[[nodiscard]] bool producers_truncate(struct producers *producers, int64_t offset_end);

/* -- Encoding for snapshots; see docs/reference/formats/snapshot.md -- */

enum { PRODUCERS_HEADER_BYTES = 68 };

/* Selects the producer state to encode for a snapshot. If it does not all fit, the longest idle
 * producers are left out. */
struct producers_plan {
    int64_t offset; /* Encode the state as it was at this offset. */
    size_t bytes_max;

    /* The size of the encoding; set by producers_plan_encoding(). */
    size_t bytes;
    /* Leave out the producers whose last batch ends at or before this offset. */
    int64_t omitted_end;
};

/** Compute the size of the encoded producer state, and which old producers to leave out so that it
 * fits in plan->bytes_max. Returns false if the state cannot be rolled back to plan->offset, or if
 * the open transactions alone do not fit. Expiry cannot be rolled back, so the encoding also lacks
 * producers that have expired after plan->offset. */
[[nodiscard]] bool producers_plan_encoding(const struct producers *producers,
                                           struct producers_plan *plan);

/** Encode the producer state at @data, which must hold plan->bytes. @plan must come from
 * producers_plan_encoding(). */
void producers_encode(const struct producers *producers,
                      const struct producers_plan *plan,
                      uint8_t *data);

/**
 * Replace the state of the initialized @producers with the one in the untrusted @data. The new
 * state has no history, so a log truncation cannot roll it back.
 *
 * On failure the state is empty. Errors: PYR_ERR_CORRUPT, PYR_ERR_VERSION (newer format),
 * PYR_ERR_NO_MEMORY.
 */
enum pyr_err producers_decode(struct producers *producers, struct bytes data);
