/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hosts the transaction coordinator of one `__transaction_state` partition. coordinator.c serves
 * requests and timeouts, and completion.c sends the markers of prepared transactions.
 *
 * All operations are a struct message_op. OP_TXN_LIST has the arguments `txn_list`, and the others
 * have `txn`. OP_TXN_LIST and OP_TXN_DESCRIBE return `txn_rows`, and the others `txn_response`.
 *
 * Invariants:
 *   TXC-3  no response or marker leaves a transaction coordinator before the state on which it is
 *          based is committed
 *
 * Threads: the shard's thread only. See docs/internals/transactions.md.
 */
#pragma once

#include "coordinator/host.h"
#include "node/shard/metadata_view.h"
#include "txn/table.h"

/* The prepared transactions whose markers are being written. */
struct txn_completions {
    struct list all;
    struct task_queue senders; /* The completions that wait for a turn to send markers. */
    int64_t next_offset;       /* All prepared records before this offset have been picked up. */
    uint32_t call_count;       /* Markers in flight. */
};

struct txn_host {
    struct coordinator_host host;
    struct txn_table table;
    struct txn_completions completions;
    uint32_t held_count;        /* Requests that the current poll has left waiting. */
    int64_t spare_producer;     /* An unused producer id, or -1. */
    struct task *spare_request; /* Asks for one; may be NULL. */
    /* Where in TXN_ORDER_EXPIRY, and when, the search for ids that expire early continues. */
    int64_t sweep_position;
    uint64_t sweep_ns;
    /* The first producer id that this coordinator got, or 0. All lower ones are older. */
    int64_t first_producer;
    int64_t retire_position;  /* Where in TXN_ORDER_ALL the retiring of producers continues. */
    int64_t retired_position; /* Before this position, that is known to be committed. */
    bool has_handled_torn_wal;
};

extern const struct coordinator_kind txn_coordinator;

/** Return the coordinator of @hosted, or NULL unless it is a partition of `__transaction_state`. */
struct txn_host *txn_host_of(const struct hosted_partition *hosted);

/** Return the partition that coordinates the transactional id @id, or NULL if `__transaction_state`
 * does not exist yet. */
const struct view_partition *txn_coordinator_of(const struct metadata_view *view, struct bytes id);

/** Queue the transaction operation @op on @hosted. */
void txn_enqueue(struct hosted_partition *hosted, struct op *op);

/** Append the record for the coordinator's own @action on @id. Return false if it must be
 * retried. */
bool txn_host_run(struct txn_host *txns, enum txn_action action, struct bytes id);

/** Append a record with the state @txn. Return false if it must be retried. */
bool txn_host_store(struct txn_host *txns, const struct txn *txn);

/* -- completion.c -- */

/** Start completing the transactions that were prepared since the last call. */
void txn_completions_start(struct txn_host *txns);

/** Stop sending markers. The next coordinator sends them all again. */
void txn_completions_clear(struct txn_host *txns);

/** Copy the partitions of the committed @txn that may still lack their marker to @ret_partitions,
 * and return their number. */
uint32_t txn_unmarked_partitions(const struct txn_host *txns,
                                 const struct txn *txn,
                                 struct wire_txn_partition *ret_partitions);
