/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quorum sizes: the configured N, W and R, and the sizes derived from them.
 *
 * A partition has N voters, and a record is committed when W of them have it on stable storage.
 * Every later decision must involve a voter that has the record. This is a matter of counting: two
 * sets of voters whose sizes add up to more than N intersect.
 *
 *     N = 5, W = 2, E = 4        A   B   C   D   E
 *     a write quorum             #   #                   2 + 4 > 5:
 *     an election quorum             o   o   o   o       B is in both
 *
 * The other sizes follow from W:
 *
 *     election E    N - W + 1          votes to elect a leader; also the number of voters that must
 *                                      confirm they never had an entry before it may be dropped
 *     read R        any, W + R > N     voters asked by a quorum read; chosen by the user
 *     pre-vote      max(E, W)          responses needed to start an election: with fewer, the
 *                                      candidate could not win, or could not commit
 *     lease         N - E + 1          confirmations that leave too few voters to elect a rival
 *     check-quorum  max(W, N - E + 1)  voters that a leader must be in contact with, or step down
 *
 * Election quorums need not intersect each other, because epochs are unique (quorum/epoch.h).
 *
 * W trades write latency against election availability. With N = 5, W = 2 commits with the two
 * fastest voters but needs four to elect; W = 4 waits for four and elects with two. With W = N,
 * writes stop when any voter is down.
 *
 * R plays no part in elections. If W + R <= N, quorum reads are rejected because they could not
 * keep their guarantee, and nothing else changes.
 *
 * Lost disks: if fewer than W voters lose their disks, at least N - W + 1 survive, which is an
 * election quorum. An ordinary election among them therefore finds every committed record.
 *
 * Unclean elections: with W = 1 of 3 an election needs all three voters, so one dead node prevents
 * it. A topic that values latency over durability can set unclean_election. If also W + R <= N, E
 * is capped at a majority. W + E may then be N or less, so an election can lose an acknowledged
 * record. A leader with W = 1 must also stay in contact with a majority; otherwise it could keep
 * acknowledging writes for hours after being replaced.
 *
 * Invariants:
 *   QUO-3  Every write quorum intersects every election quorum (W + E > N), unless the topic has
 *          unclean elections (quorum_may_lose()).
 *   QUO-4  Where quorum reads are allowed, every write quorum intersects every read quorum.
 *   QUO-5  A leader must hear from a certain number of voters to hold a lease, or to avoid stepping
 *          down (check-quorum). Every such set of voters overlaps every election quorum, whatever
 *          the size of that quorum.
 *
 * Threads: pure functions.
 * Reference: H. Howard, D. Malkhi, A. Spiegelman, "Flexible Paxos", 2016; docs/internals/quorum.md.
 */
#pragma once

#include <stdint.h>

#include "base/err.h"
#include "base/strbuf.h"

/* The quorum settings of a topic. All functions below except quorum_rules_check require valid
 * settings. */
struct quorum_rules {
    int32_t voter_count;  /* N: from 1 to QUORUM_VOTERS_MAX. */
    int32_t write_quorum; /* W: from 1 to N. */
    int32_t read_quorum;  /* R: from 1 to N. */
    /* If true and write_quorum + read_quorum <= voter_count, a majority of the voters is enough to
     * elect a leader. Such an election can lose acknowledged records. */
    bool unclean_election;
};

/**
 * Validate @rules.
 *
 * PYR_ERR_INVALID: N, W or R is out of range.
 */
enum pyr_err quorum_rules_check(const struct quorum_rules *rules, struct pyr_error *reterr);

/** Return the rules of a partition with @count replicas in a topic with @rules. If the counts
 * differ, both quorums are majorities. */
struct quorum_rules quorum_rules_for(struct quorum_rules rules, int32_t count);

/** Return the quorums that a topic with @count replicas gets if @configured are the defaults. With
 * the configured count, those are the defaults themselves. With another, both are majorities, but a
 * write quorum above a majority asks for that many copies, and is kept as far as @count allows. */
struct quorum_rules quorum_rules_inherit(struct quorum_rules configured, int32_t count);

/** Return the size of a majority, N / 2 + 1. */
int32_t quorum_majority(const struct quorum_rules *rules);

/** Return whether elections may be unclean: unclean_election is set and write_quorum + read_quorum
 * <= voter_count. */
bool quorum_is_unclean(const struct quorum_rules *rules);

/** Return E, the number of voters needed to elect a leader or to prove that an entry was never
 * committed. */
int32_t quorum_election(const struct quorum_rules *rules);

/** Return whether an election can miss an acknowledged record, because the write quorum plus the
 * election quorum does not exceed the number of voters. This requires unclean_election. */
bool quorum_may_lose(const struct quorum_rules *rules);

/** Return whether quorum reads are allowed: W + R > N. */
bool quorum_reads_allowed(const struct quorum_rules *rules);

/** If the write quorum plus the read quorum does not exceed the number of voters, append to @text a
 * warning about the guarantees that the topic gives up, and return true. */
bool quorum_put_warning(const struct quorum_rules *rules, struct strbuf *text);

/** Return how many voters must answer a pre-vote, yes or no, before an election may start: enough
 * both to elect a leader and to commit a write. Only enough to elect a leader must answer yes. */
int32_t quorum_prevote(const struct quorum_rules *rules);

/** Return how many voters, including the leader, must confirm a lease. */
int32_t quorum_lease(const struct quorum_rules *rules);

/** Return how many voters, including itself, a leader must be in contact with to keep leading
 * (check-quorum). */
int32_t quorum_voters_to_keep_leading(const struct quorum_rules *rules);

/* What the loss of some voters' disks means for a partition. */
enum quorum_disk_loss {
    /* The survivors have every committed record, and still form both quorums. */
    QUORUM_DISK_LOSS_TOLERATED,
    /* The survivors have every committed record and form an election quorum, but no write
     * quorum. */
    QUORUM_DISK_LOSS_BLOCKS_WRITES,
    /* A whole write quorum is lost, and may have had the only copies of a record. */
    QUORUM_DISK_LOSS_MAY_LOSE_RECORDS,
};

/** Return what it means that @lost_count of the voters have lost their disks. */
enum quorum_disk_loss quorum_judge_disk_loss(const struct quorum_rules *rules, int32_t lost_count);
