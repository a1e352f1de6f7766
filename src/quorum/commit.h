/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the commit offset (high watermark) from the voters' acknowledgements.
 *
 * For each voter, the leader tracks the offset up to which the voter's log matches its own and is
 * on stable storage. Of N voters, W form a write quorum and E an election quorum. The commit offset
 * is the highest offset that W voters have reached (during a membership change, in both the old and
 * the new configuration):
 *
 *     W = 2 of 3            0        5    7  9
 *     A (leader)   durable  |--------|----|          the leader's own disk may lag;
 *     B            durable  |--------|               it counts like any other voter
 *     C            durable  |--------|----|--|       commit offset = 7
 *
 * Every later leader has all entries below it: each election quorum contains one of those W voters,
 * which rejects any candidate whose log is behind its own (quorum/log_position.h).
 *
 * This holds only for entries of the leader's own epoch. An entry of an older epoch can be on W
 * voters and still be truncated by a candidate whose log ends in a newer epoch:
 *
 *     epoch   1    2                 1. A leads epoch 2 and writes x locally only.
 *     A      [a]  [x]                2. B leads epoch 3 and writes y locally only.
 *     B      [a]       [y: epoch 3]  3. A leads epoch 4 and copies x to C: x is on 2 of 3.
 *     C      [a]  [x]                4. B's log ends in epoch 3, above 2, so C may still
 *                                       elect B, and B would truncate x.
 *
 * Once an entry of epoch 4 is on W voters, B can no longer win. The caller therefore passes the
 * first offset of its own epoch, and older entries commit only together with that entry.
 *
 * Acknowledged versus committed: with unclean elections (say W = 1 of 3 and E = 2), an election
 * quorum may contain none of the W voters. A record is then acknowledged when W voters have it, but
 * committed only when N - E + 1 have it:
 *
 *     A (leader)   |--------|====|   acknowledged up to 9: lost if B or C is elected
 *     B            |--------|        committed up to 5: readable, never truncated
 *     C            |-----|
 *
 * An unclean election can thus lose acknowledged records, but none that a consumer has seen. With
 * clean elections N - E + 1 equals W, and the two offsets differ only if acks are sent before fsync
 * (partition/replica/relaxed_ack.c).
 *
 * End offsets are exclusive. -1 marks a voter whose position is not yet known in this epoch.
 *
 * Invariants:
 *   QUO-9  The leader commits up to an offset only if two conditions hold. First, the offset is
 *          past the start of the leader's epoch. Second, in each configuration, so many voters have
 *          it on stable storage that every election quorum includes one of them (N - E + 1 of N
 *          voters, for election quorum E). That is never fewer than the write quorum.
 *   QUO-10  The commit offset never decreases.
 *   QUO-15  Every election quorum contains a voter that has all committed entries, whatever the
 *           size of the election quorum.
 *
 * Threads: pure functions. They run on every acknowledgement, so they neither allocate nor sort.
 * Reference: D. Ongaro, J. Ousterhout, "In search of an understandable consensus algorithm", 2014,
 * figure 8 and section 5.4.2.
 */
#pragma once

#include <stdint.h>

#include "quorum/joint.h"

/* The end offset of a voter whose position is not known. */
#define QUORUM_END_UNKNOWN INT64_C(-1)

/** Return the highest offset that is durable on a write quorum of each configuration of @set, or
 * QUORUM_END_UNKNOWN if there is none. @durable_ends is indexed by voter. A leader may acknowledge
 * appends of its own epoch up to this offset. Entries of older epochs below it may still be
 * truncated, so use quorum_commit_offset to get the commit offset. */
int64_t quorum_durable_offset(const struct quorum_set *set, const int64_t *durable_ends);

/**
 * Return the leader's new commit offset.
 *
 * @durable_ends holds, for each voter, the offset up to which its log matches the leader's and is
 * durable, or QUORUM_END_UNKNOWN. @epoch_start_offset is the offset of the leader's epoch-start
 * batch. @commit_offset is the current commit offset (at least 0); the result is never lower.
 */
int64_t quorum_commit_offset(const struct quorum_set *set,
                             const int64_t *durable_ends,
                             int64_t epoch_start_offset,
                             int64_t commit_offset);
