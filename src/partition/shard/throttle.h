/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/shard/throttle - how fast those who are behind are fed, so that those who append do not feel it.
 *
 * Part of the path:  time to commit -> [pace] -> feed -> a follower that is behind
 *
 * A follower that was away takes all that disks, processors and links give, and appends stand in
 * the same queues. A rate that an operator sets is wrong for most hours of the day; so the shard
 * goes by what it wants to protect. It learns how long commits take while nobody is behind, and
 * rests between two pieces for as long as keeps them there:
 *
 *      commit   . . : . . | . . : . # . . # . . . . . .    #: over the usual by a quarter
 *      rest               |\__      |\_   |\____           longer by each #, else shorter
 *           nobody behind |   \_____|  \__|     \_____
 *
 * Both are the same walk: one commit that is late weighs as much as 99 that are not, so it settles
 * where one in a hundred is. For the rest, one that is late by milliseconds counts once for each:
 * so many appends have waited with it. Where commits are rare, time counts in their place. Where
 * there are none, nobody rests.
 *
 * Copies are missing meanwhile, so giving way has limits: PACE_REST_NS_MAX for a shard, and for
 * each follower two records for one that is appended (struct pace_debt).
 *
 * Invariants:
 *   PAC-1  No piece waits for longer than PACE_WAIT_NS_MAX, and none where nothing is appended
 *   PAC-2  A follower that is paced gains on its leader
 *
 * Threads: the shard's owner.   Memory: none.
 */
#ifndef SHARD_THROTTLE_H
#define SHARD_THROTTLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Of a shard. Zeroed is one that knows nothing yet. */
struct pace {
    uint64_t usual_ns;  /* What 99 of 100 commits stay below while nobody is behind; 0: unknown. */
    uint64_t rest_ns;   /* After PACE_PIECE_BYTES. */
    uint64_t commit_ns; /* When the last commit was timed; 0: never. */
    uint64_t booked_ns; /* When the last piece that was booked may go. */
};

/* Of a follower: what it was fed, against twice the end of its leader's log. */
struct pace_debt {
    int64_t paid;
};

/** Note that a commit has taken @spent_ns, until @now_ns. */
void pace_commit(struct pace *pace, uint64_t spent_ns, uint64_t now_ns);

/** Note that @bytes went to somebody who is still behind; return when its next piece may go. */
uint64_t pace_book(struct pace *pace, size_t bytes, uint64_t now_ns);

/** Note that a follower was sent @records more of a log that ends at @offset_end. */
void pace_debt_pay(struct pace_debt *debt, int64_t records, int64_t offset_end);

/** Return whether the next piece has to go at once, since the log ends at @offset_end by now. */
bool pace_debt_is_due(const struct pace_debt *debt, int64_t offset_end);

#endif /* SHARD_THROTTLE_H */
