/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transactions of one replicated log. partition/state/producers.h has the rules, and
 * docs/internals/transactions.md the design.
 */
#pragma once

#include "partition/replica/replica.h"
#include "record/marker.h"

/**
 * Store the last stable offset of @replica, which may be a follower, in *@ret_stable. Every
 * transaction with a batch below that offset has a committed marker. The offset lies between the
 * log start and the commit offset, and changes only when they do. Takes constant time.
 *
 * Returns false while the offset is unknown: the producer state is being loaded, it awaits a
 * repair, or it cannot be rolled back to the commit offset, as may happen just after a restart.
 */
[[nodiscard]] bool replica_stable_offset(const struct replica *replica,
                                         struct offset_pair *ret_stable);

/** Return the last stable offset that clients are told, or -1 while it is unknown. In a log that
 * shows no transactions, it is always the high watermark. */
struct record_offset replica_reported_stable_offset(const struct replica *replica);

/** Return whether the log of @replica has ever had a transaction, or this is not known yet. */
bool replica_may_have_transactions(const struct replica *replica);

/* A log's open transactions: those without a commit or abort marker yet. The fields after `count`
 * describe the oldest of them. */
struct open_transactions {
    int32_t count;
    int64_t producer_id;
    int16_t producer_epoch;
    struct offset_pair first;
    /* Age of the oldest open transaction. It can be up to a second too high, because the log
     * records the time only once a second. */
    int64_t age_ms;
};

/** Describe the open transactions of @replica. All fields are 0 if none is known. */
struct open_transactions replica_open_transactions(const struct replica *replica);

/**
 * Append the transaction @marker, unless the log already has it. The marker's fields `first` and
 * `stable` are filled in here. If the log does not know the producer yet, the memory account
 * @account (io/budget.h) pays for its state; pass 0 if the account is unknown.
 *
 * The result is REPLICA_APPENDED, REPLICA_REPEATED or REPLICA_FULL. The coordinator normally
 * numbers each producer's transactions. A marker without such a number may also get REPLICA_FENCED
 * or REPLICA_OLD, if its producer or coordinator epoch is out of date. Errors are those of
 * replica_raise_token().
 */
enum pyr_err replica_append_marker(struct replica *replica,
                                   const struct marker *marker,
                                   uint64_t account,
                                   struct replica_response *ret_response,
                                   struct pyr_error *reterr);
