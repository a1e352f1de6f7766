/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leader epochs (terms, in Raft). Each epoch encodes the id of the node that leads it.
 *
 * An epoch is round * 256 + node id, and is displayed as `round.node`:
 *
 *      31             8 7        0
 *     +----------------+----------+
 *     |     round      |   node   |      7 * 256 + 3 = 1795, shown as 7.3
 *     +----------------+----------+
 *
 * Raft lets a majority decide which node owns a term, so its election quorums must intersect. Ours
 * need not: if a write needs 3 of 4 voters, an election needs only 2 votes, and two candidates can
 * win at the same time. They cannot win the same epoch, because each campaigns only for epochs that
 * contain its own id. The leader with the lower epoch is fenced, because each of its write quorums
 * contains a voter that has promised the higher one.
 *
 * A candidate advances to the next round rather than the next number, so that a high node id gives
 * no lasting advantage. There are eight million rounds. To conserve them, failed elections back
 * off and a round far above the receiver's is rejected; otherwise one corrupt or forged number
 * could prevent all future elections. The permitted distance is still large, because a new replica
 * must catch up with all the elections in the life of its log.
 *
 * Invariants:
 *   QUO-1  Two nodes never use the same epoch. When a node derives a new epoch from an existing
 *          one, the new epoch is higher.
 *   QUO-2  A replica never adopts an epoch that is invalid or that uses up more than three
 *          quarters of the rounds above its own.
 *
 * Threads: pure functions.
 * Reference: H. Howard, D. Malkhi, A. Spiegelman, "Flexible Paxos", 2016, on why quorums of the
 * same phase need not intersect.
 */
#pragma once

#include <stdint.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/node_id.h"
#include "base/strbuf.h"

/* No epoch yet. Lower than every valid epoch. */
#define EPOCH_NONE 0

/** Return whether @node is a valid id for use in an epoch. An epoch is one integer that combines an
 * election round with the candidate's node id, so node ids have a limited range. */
static inline bool epoch_node_is_valid(struct node_id node)
{
    return node.value >= 1 && node.value < EPOCH_NODES;
}

/** Return the leader epoch that encodes the election round @round and the id of @node. @round is
 * from 1 to EPOCH_ROUNDS_MAX. */
int32_t epoch_of(int32_t round, struct node_id node);

/** A leader epoch encodes an election round and the leader's node id. Return whether both are in
 * range in @epoch, which may be any number. */
static inline bool epoch_is_valid(int32_t epoch)
{
    bool has_node = epoch % EPOCH_NODES != 0;
    return epoch > EPOCH_NODES && epoch / EPOCH_NODES <= EPOCH_ROUNDS_MAX && has_node;
}

/** Return the election round of @epoch, or 0 if @epoch is EPOCH_NONE or lower. */
int32_t epoch_round(int32_t epoch);

/** Return the node that leads @epoch, which must be valid. */
static inline struct node_id epoch_node(int32_t epoch)
{
    ASSERT(epoch_is_valid(epoch));
    return (struct node_id){epoch % EPOCH_NODES};
}

/**
 * Set @ret_epoch to the next epoch that @node can lead after the epoch @above. An epoch encodes an
 * election round and a node id, and the result uses the next round.
 *
 * PYR_ERR_FAILED: all rounds are used up.
 */
enum pyr_err epoch_next(int32_t above, struct node_id node, int32_t *ret_epoch);

/** Return whether @epoch, received in a message, is valid and not implausibly far ahead of @own,
 * the receiver's highest epoch. It may be lower than @own. */
bool epoch_is_plausible(int32_t epoch, int32_t own);

/** Append @epoch to @text as its election round and its leader's node id, such as "7.3", or "none"
 * for no epoch. An invalid epoch is printed as a plain number. */
void epoch_put_text(struct strbuf *text, int32_t epoch);
