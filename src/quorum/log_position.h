/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Log positions: which of two logs is more up to date, and what a quorum read must wait for.
 *
 * Logs are compared by the epoch of their last entry, then by end offset. The longer log is not
 * always ahead:
 *
 *     A   epoch 1: 0..9                 end 10        B is ahead: the leader of epoch 3 wrote
 *     B   epoch 1: 0..4   epoch 3: 5    end  6        offset 5, so A's 5..9 were not committed
 *
 * A voter votes only for a candidate that is not behind it, which preserves every committed entry.
 * A committed entry is on a write quorum, which overlaps every election quorum. So each later
 * leader was elected by a voter that already had the entry, and was not behind that voter. A log
 * that ends in a later epoch holds everything that epoch's leader had when elected. By induction
 * over epochs, any log that is not behind a member of that write quorum has the entry.
 *
 * Quorum reads use the same order. A read quorum of voters report their log positions. It overlaps
 * every write quorum, so the highest position covers everything committed before the read began.
 * That position may itself be uncommitted, so the reader waits until the partition has committed up
 * to it.
 *
 * Invariants:
 *   QUO-13  A quorum read waits for the highest log position that the responding voters report. The
 *           responses must include a read quorum (R voters) of every active configuration.
 *
 * Threads: pure functions.
 */
#pragma once

#include <stdint.h>

#include "base/strbuf.h"
#include "quorum/joint.h"

/* The end of a log. */
struct quorum_position {
    int32_t epoch; /* Epoch of the last entry; EPOCH_NONE or lower for an empty log. */
    /* Offset after the last entry. In an array of responses, QUORUM_END_UNKNOWN means no
     * response. */
    int64_t end;
};

/** Return a negative number, zero or a positive number if @left is behind, equal to or ahead of
 * @right. */
int quorum_position_compare(struct quorum_position left, struct quorum_position right);

/** Return whether a candidate's log, ending at @candidate, is at least as up to date as the
 * voter's, ending at @own. */
bool quorum_candidate_is_up_to_date(struct quorum_position candidate, struct quorum_position own);

/**
 * Set @ret_target to the log position that a quorum read must wait for. Returns false until a read
 * quorum of every active configuration has responded. @set must allow quorum reads.
 *
 * @responses holds the log position reported by each voter. Recovering replicas do not respond.
 */
bool quorum_read_target(const struct quorum_set *set,
                        const struct quorum_position *responses,
                        struct quorum_position *ret_target);

/** Append @position to @text as `round.node:offset`, where `round.node` is the epoch: its election
 * round and its leader's node id. */
void quorum_position_put_text(struct strbuf *text, struct quorum_position position);

/** Return the later of two positions. */
static inline struct quorum_position quorum_position_max(struct quorum_position left,
                                                         struct quorum_position right)
{
    return quorum_position_compare(left, right) > 0 ? left : right;
}
