/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine of one transactional id, for both versions of Kafka's protocol.
 *
 *     Empty, Complete* --add--> Ongoing --commit--> PrepareCommit --markers--> CompleteCommit
 *                                  `--abort, timeout, fencing--> PrepareAbort --> CompleteAbort
 *
 * txn_decide is a pure function from a state and a request to a result and the next state. The
 * caller stores that state, and acts on it only once it is committed.
 *
 * A deleted topic takes no markers, but may be restored. So a commit that cannot reach some of its
 * partitions leaves a remainder: a prepared transaction with only those partitions, under an id of
 * its own. The producer goes on meanwhile, except in the partitions of its remainders.
 *
 * Invariants:
 *   TXC-1  the outcome of a prepared transaction never changes, and the id's next transaction
 *          starts only after all of its markers are committed, or their topics are deleted
 *   TXC-2  no producer is given the epoch 32767, which is reserved for markers
 *   TXC-4  no transaction adds a partition while a remainder of its producer includes it
 *
 * Reference: docs/internals/transactions.md.
 */
#pragma once

#include "txn/txn_limits.h"
#include "wire/messages.h"
#include "wire/txn.h"

/* Orders the connections of a producer to one coordinator. */
struct txn_connection {
    int32_t coordinator_epoch;
    uint64_t opened_ns;
};

/* The state of a transactional id. Times are on the clock of table.h unless noted. */
struct txn {
    struct bytes id;
    bool is_remainder; /* Remainders have their own namespace of ids. */
    struct bytes client;
    uint64_t owner;          /* The account (io/budget.h) of the latest producer. */
    struct bytes owner_name; /* Shorter than ACCOUNT_NAME_BYTES_MAX. */
    enum txn_state state;
    bool is_forced;   /* The latest transaction was aborted without a request from its producer. */
    int64_t producer; /* -1 if the id does not exist. */
    int16_t epoch;
    /* The producer id and epoch of the request that last raised the epoch, by which its retries are
     * recognized. The epoch is -1 if their holder is fenced, or has since used the new ones. */
    int64_t last_producer;
    int16_t last_epoch;
    int64_t
        next_producer; /* Replaces `producer` when the transaction completes, unless it is -1. */
    int32_t timeout_ms;
    int64_t number; /* How many transactions the id has started. */
    /* The latest transaction that completed without a marker in a deleted topic, or 0. */
    int64_t dropped_number;
    int64_t start_ms;
    int64_t start_wall_ms; /* By the wall clock, for display. */
    int64_t updated_ms;
    int64_t used_ms;                             /* The same moment on the expiry clock. */
    struct txn_connection connection;            /* The newest that the producer has used. */
    const struct wire_txn_partition *partitions; /* Sorted by log id. */
    uint32_t partition_count;
};

enum txn_action {
    TXN_ACTION_INIT,
    TXN_ACTION_ADD,
    TXN_ACTION_VERIFY,
    TXN_ACTION_END,
    TXN_ACTION_ABORT,    /* An operator's request. */
    TXN_ACTION_DELETE,   /* An operator's request, or the expiry of an idle id. */
    TXN_ACTION_TIME_OUT, /* The rest are the coordinator's own, and use only args.id. */
    TXN_ACTION_COMPLETE,
    TXN_ACTION_COMPLETE_DROPPED, /* Complete, although a deleted topic has missed its marker. */
    TXN_ACTION_SAVE_CLOCK,       /* Store the unchanged state with the current time. */
};

struct txn_request {
    enum txn_action action;
    struct wire_txn args; /* Untrusted. */
    uint64_t owner;
    struct bytes owner_name;
    struct txn_connection connection; /* Zero unless the producer itself has sent the request. */
    int64_t now_ms;
    int64_t wall_ms;
    int64_t expiry_clock_ms;
    int64_t timeout_ms_max; /* The longest transaction timeout that a producer may ask for. */
    int64_t spare_producer; /* An unused producer id, or -1. */
    /* For TXN_ACTION_ADD: space for the partitions of the transaction and of the request. */
    struct wire_txn_partition *scratch;
};

enum txn_result {
    TXN_OK,
    TXN_NOT_FOUND,
    TXN_FENCED,
    TXN_WRONG_PRODUCER,
    TXN_INVALID_STATE,
    TXN_INVALID_TIMEOUT,
    TXN_CONCURRENT, /* Repeat the request when the prepared transaction is complete. */
    TXN_NOT_ADDED,
    TXN_TOO_LARGE,
    TXN_OLD_CONNECTION,
    TXN_NEEDS_PRODUCER, /* Repeat the request with a spare producer id. */
};

struct txn_decision {
    enum txn_result result;
    bool is_changed; /* `next` must be stored, whatever the result. */
    bool uses_spare; /* `next` contains the spare producer id. */
    struct txn next; /* Points into the old state and the request. */
    /* What the producer uses from now on, if the result is TXN_OK. */
    int64_t producer;
    int16_t epoch;
};

/** Return the effect of @request on @txn. */
struct txn_decision txn_decide(const struct txn *txn, const struct txn_request *request);

/** Return whether the open transaction @txn includes @log. */
bool txn_has_partition(const struct txn *txn, const struct log_id *log);

/** Use up the epochs of @txn. That fences its producer, whose successor gets a new producer id. */
void txn_retire_producer(struct txn *txn);
