/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adaptive throttle for followers that are catching up.
 *
 * Unthrottled catch-up saturates disks and links and delays client appends, and no fixed rate suits
 * all loads. The leader therefore pauses between catch-up messages, and adapts the pause to keep
 * commit latency near a baseline: the shard's p99 commit latency while no follower is behind.
 *
 * A commit is slow if it takes over 25% longer than the baseline. A slow commit lengthens the pause
 * 99 times as much as any other commit shortens it, so the pause settles where about 1% of commits
 * are slow. The pause grows faster after a very slow commit, and shrinks faster when commits are
 * rare. Without commits there is no pause.
 *
 * The log is under-replicated during catch-up, so throttling is bounded. The pause is at most
 * THROTTLE_PAUSE_NS_MAX, though a message may wait longer because all followers share the throttle.
 * Each follower is also sent at least two records per record appended (struct throttle_debt).
 *
 * Invariants:
 *   PAC-1  the leader delays a message to a follower that is catching up by at most
 *          THROTTLE_WAIT_NS_MAX. While no records are being appended, it does not delay such
 *          messages at all
 *   PAC-2  a throttled follower still gains on its leader
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* Throttle state of a shard. Zero-initialize it. */
struct throttle {
    uint64_t baseline_ns;  /* Baseline p99 commit latency; 0 if unknown. */
    uint64_t pause_ns;     /* Delay after each THROTTLE_CHUNK_BYTES sent to lagging followers. */
    uint64_t commit_ns;    /* When commit latency was last sampled, or 0. */
    uint64_t scheduled_ns; /* Send time of the last scheduled message. */
};

/* Counts the records sent to a throttled follower. The leader sends it at least two records for
 * each new record appended to the log, so that it eventually catches up. */
struct throttle_debt {
    int64_t paid;
};

/** Record a commit that took @spent_ns and finished at @now_ns. */
void throttle_on_commit(struct throttle *throttle, uint64_t spent_ns, uint64_t now_ns);

/** Record that @bytes were sent to a lagging follower, and return when its next message may be
 * sent. */
uint64_t throttle_schedule(struct throttle *throttle, size_t bytes, uint64_t now_ns);

/** Record that a lagging follower was sent another @records records, when the leader's log ended at
 * @offset_end. */
void throttle_debt_pay(struct throttle_debt *debt, int64_t records, int64_t offset_end);

/** Return whether a throttled follower needs more data now to keep gaining on the leader's log end,
 * @offset_end. */
bool throttle_debt_is_due(const struct throttle_debt *debt, int64_t offset_end);
