/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The facts about transactions that clients and nodes share.
 */
#pragma once

#include "base/own_topics.h"

/* Partitions of TXN_TOPIC, the topic of the transaction coordinators. A transactional id belongs to
 * the partition partitioner_partition(id, TXN_PARTITIONS). */
#define TXN_PARTITIONS 16

/* These values are stored on disk and sent in messages. */
enum txn_state : uint8_t {
    TXN_EMPTY,
    TXN_ONGOING,
    TXN_PREPARE_COMMIT,
    TXN_PREPARE_ABORT,
    TXN_COMPLETE_COMMIT,
    TXN_COMPLETE_ABORT,
    TXN_STATE_COUNT
};

/** Return Kafka's name for @state, which may be any number. */
static inline const char *txn_state_name(unsigned state)
{
    static const char *const names[TXN_STATE_COUNT] = {
        "Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"};

    return state < TXN_STATE_COUNT ? names[state] : "Unknown";
}

/** Return whether a transaction in @state is decided, but may still lack markers. */
static inline bool txn_state_is_prepared(unsigned state)
{
    return state == TXN_PREPARE_COMMIT || state == TXN_PREPARE_ABORT;
}

/** Return whether a transaction in @state can hold consumers back. */
static inline bool txn_state_is_open(unsigned state)
{
    return state == TXN_ONGOING || txn_state_is_prepared(state);
}
