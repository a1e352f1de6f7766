/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transactional ids of one partition of `__transaction_state`.
 *
 * Each change to an id is one record with its whole state. Every replica applies the committed
 * records, so a new leader has nothing to load. The leader also keeps the records that it has
 * appended but not applied, and bases its next decisions on those. Several changes to one id can
 * thus share an fsync.
 *
 * The table has its own clock, which runs on from the time in the latest record at the rate of the
 * node's monotonic clock. A follower that was up therefore has the leader's deadlines, and neither
 * downtime nor a wrong wall clock aborts a transaction. Idle ids expire by the expiry clock.
 *
 * A struct txn from the table is valid until the table changes.
 *
 * Threads: only the partition's thread. Reads no clock.
 * Memory: every replica charges each id to its owner; see struct txn_charge.
 * Reference: docs/reference/formats/transactions.md.
 */
#pragma once

#include "kv/skiplist.h"
#include "txn/transaction.h"

/* Callers may read `offset_end` and the counts. */
struct txn_table {
    struct kv_map rows;    /* The committed record of each id. */
    struct kv_map pending; /* The latest unapplied record of an id; empty for a deletion. */
    struct kv_map index;   /* Keys only: an enum txn_order, a position in it, and a record's key. */
    int64_t offset_end;    /* The next offset to apply. */
    int64_t untracked_end; /* Unapplied records before this offset may be missing from `pending`. */
    int64_t clock_offset_ms;
    uint64_t open_count;
};

/* The orders in which committed ids can be visited. Ties are ordered by id. */
enum txn_order {
    TXN_ORDER_ALL,        /* All ids, by producer id. */
    TXN_ORDER_OPEN,       /* Ongoing and prepared transactions, by producer id. */
    TXN_ORDER_PREPARED,   /* Prepared transactions, by the offset of their record. */
    TXN_ORDER_TIMEOUT,    /* Ongoing transactions, by their deadline. */
    TXN_ORDER_EXPIRY,     /* Ids without an open transaction, by the time at which they expire. */
    TXN_ORDER_REMAINDERS, /* By producer id. Remainders are otherwise only in TXN_ORDER_PREPARED. */
};

/* Set `order`, and optionally the `position` at which to start. */
struct txn_cursor {
    enum txn_order order;
    int64_t position;
    struct txn txn;
};

/** Initialize the empty @table. Free its memory with txn_table_reset. */
void txn_table_init(struct txn_table *table, struct io *io, uint64_t seed);

/** Forget everything in @table, and resume applying its log at @offset. */
void txn_table_reset(struct txn_table *table, int64_t offset);

/** Apply the committed @batches at the monotonic time @now_ns. After PYR_ERR_CORRUPT,
 * PYR_ERR_VERSION or PYR_ERR_NO_MEMORY, the table can only be reset. */
enum pyr_err txn_table_apply(struct txn_table *table,
                             struct bytes batches,
                             uint64_t now_ns,
                             struct pyr_error *reterr);

/** Return the time on the clock of @table at the monotonic time @now_ns. */
int64_t txn_table_now_ms(const struct txn_table *table, uint64_t now_ns);

/** Return the committed state of @id. Its `producer` is -1 if there is no such id. */
struct txn txn_table_committed(const struct txn_table *table, struct bytes id);

/** Advance @cursor to the next committed id, and return whether there is one. */
bool txn_table_next(const struct txn_table *table, struct txn_cursor *cursor);

/** Return whether a committed remainder of @producer includes @log. */
bool txn_table_owes_marker(const struct txn_table *table,
                           int64_t producer,
                           const struct log_id *log);

/* What the owner of a transactional id is charged. */
struct txn_charge {
    size_t id_bytes;   /* As MEMORY_TRANSACTIONS. This includes a small transaction. */
    size_t open_bytes; /* As MEMORY_OPEN_TRANSACTIONS: the other partitions of a larger one. */
};

/** Return the charge for @txn. It never rises when a transaction ends, so that is never refused. */
struct txn_charge txn_charge_of(const struct txn *txn);

/* -- For the leader -- */

/** Forget the unapplied records, because the leadership has changed. The log ends at @log_end. */
void txn_table_drop_pending(struct txn_table *table, int64_t log_end);

/** Return whether @table knows every record in the log. If not, decisions must wait. */
bool txn_table_is_current(const struct txn_table *table);

/** Return the latest state of @id, committed or not. */
struct txn txn_table_latest(const struct txn_table *table, struct bytes id);

/** Return the end offset of the latest record of @id if that is not applied yet, or else 0. */
int64_t txn_table_pending_end(const struct txn_table *table, struct bytes id);

/** Return whether the remainder @id exists in the latest state, committed or not. */
bool txn_table_has_remainder(const struct txn_table *table, struct bytes id);

/** Return whether the remainder @id may have a record that is not applied yet. */
bool txn_table_remainder_is_pending(const struct txn_table *table, struct bytes id);

/* Appends @batch to the log, and sets *@ret_end to its end offset. */
typedef enum pyr_err txn_append_fn(void *ctx, struct bytes_mut batch, int64_t *ret_end);

/** Store @next in a record with the timestamp @wall_ms, which is passed to @append. Fails with the
 * error of @append or PYR_ERR_NO_MEMORY, and then changes nothing. */
enum pyr_err txn_table_write(struct txn_table *table,
                             const struct txn *next,
                             int64_t wall_ms,
                             txn_append_fn *append,
                             void *ctx);
