/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The active configurations: normally one, and two during a membership change (joint consensus).
 *
 * Membership cannot be switched in one step. Replicas learn of the new configuration at different
 * times, and a quorum of the old one need not intersect a quorum of the new one. Here N is the
 * number of voters, W the write quorum and E the election quorum:
 *
 *     old {A B C}, W 2, E 2      A B . . .   elect a leader under the old configuration
 *     new {C D E}, W 2, E 2      . . . D E   commit under the new one
 *
 * So once the joint entry is in a replica's log, its elections and commits need a quorum in both
 * configurations. This is safe for any N, W and E on either side. A joint quorum is also a quorum
 * of the old and of the new configuration, so it intersects the quorums of both. The old and the
 * new configuration never act alone at the same time: the new one is appended only after the joint
 * entry is committed, so every old election quorum has a voter that holds the joint entry and
 * rejects candidates without it.
 *
 * A quorum set numbers the voters from 0 to member_count - 1: first those of the first
 * configuration, in order, then those that only the second has. A voter in both has one index and
 * counts in both. All arrays in this module use these indexes. Learners, non-members and known
 * nodes with a different storage id have no index, so they cannot be counted by mistake.
 *
 * Invariants:
 *   QUO-7  During a membership change, a vote or commit requires a quorum in both the old and the
 *          new configuration.
 *   QUO-8  Only voters have an index in the arrays used to count quorums, and each has exactly one.
 *          Voters are matched by node id and storage id together.
 *   QUO-16  If fewer voters are excluded than a write quorum, every election quorum of the others
 *          still intersects every write quorum, from before the exclusion or after it.
 *
 * Threads: one owner; read-only after initialization.   Memory: a plain value owned by the caller.
 * Reference: D. Ongaro, "Consensus: bridging theory and practice", 2014, section 4.3.
 */
#pragma once

#include <stdint.h>

#include "base/assert.h"
#include "base/limits.h"
#include "quorum/config.h"

/* Returned by quorum_set_find for a replica that is not a voter. */
#define QUORUM_NO_MEMBER (-1)

/* One of the active configurations (two during joint consensus), with its quorum sizes precomputed;
 * see quorum/sizes.h. */
struct quorum_half {
    int32_t voter_count;
    int32_t write_quorum;
    /* Voters needed to commit: N - E + 1, where E is the election quorum. Equals the write quorum
     * unless elections are unclean, where it can be larger. */
    int32_t commit;
    int32_t read_quorum;
    int32_t election;
    int32_t prevote;
    int32_t lease;
    int32_t check_quorum;
    bool reads_allowed;
    /* For each voter of this configuration, its index in quorum_set.members, the combined list of
     * the voters of all active configurations. */
    uint8_t members[QUORUM_VOTERS_MAX];
};

/* The voters of the active configurations. */
struct quorum_set {
    int32_t half_count;   /* Number of active configurations: 1, or 2 during a membership change. */
    int32_t member_count; /* From 1 to QUORUM_MEMBERS_MAX. */
    struct quorum_half halves[QUORUM_CONFIGURATIONS_MAX];
    struct replica_id members[QUORUM_MEMBERS_MAX];
};

/** Initialize @set from the validated @config. During a membership change @next is the target
 * configuration; otherwise it is NULL. */
void quorum_set_init(struct quorum_set *set,
                     const struct quorum_config *config,
                     const struct quorum_config *next);

/** Return the index of @member in @set, or QUORUM_NO_MEMBER if it is not a voter. */
static inline int32_t quorum_set_find(const struct quorum_set *set, const struct replica_id *member)
{
    ASSERT(set->member_count <= QUORUM_MEMBERS_MAX);

    for (int32_t number = 0; number < set->member_count; number++) {
        if (replica_id_equal(&set->members[number], member)) {
            return number;
        }
    }
    return QUORUM_NO_MEMBER;
}

/** Return whether an election can miss a record that a write quorum has stored, so that an
 * acknowledged record is not necessarily committed. See quorum/commit.h. */
static inline bool quorum_set_may_lose(const struct quorum_set *set)
{
    ASSERT(set->half_count >= 1);

    const struct quorum_half *last = &set->halves[set->half_count - 1];
    return set->halves[0].commit > set->halves[0].write_quorum || last->commit > last->write_quorum;
}

/** Return what the loss of the voters in the bitmask @lost means for @set: the worse outcome of its
 * configurations. */
enum quorum_disk_loss quorum_set_judge_loss(const struct quorum_set *set, uint32_t lost);

/**
 * Exclude the voters in the bitmask @excluded from all quorums of @set, and recompute the quorum
 * sizes. The write quorum is capped at the number of remaining voters. A configuration is left
 * unchanged if its remaining voters can elect a leader and commit anyway, or if none remain.
 * Returns whether anything changed.
 */
bool quorum_set_exclude_voters(struct quorum_set *set, uint32_t excluded);

/** Return whether every configuration of @set allows quorum reads. */
bool quorum_set_reads_allowed(const struct quorum_set *set);
