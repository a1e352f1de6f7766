/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the expiry clocks of all nodes equal. The expiry clock (io/expiry_clock.h) is the time that
 * retention and TTLs use; it does not follow jumps of the wall clock. Every LEADERS message
 * (leaders.h) carries its sender's expiry clock.
 *
 * No node moves its clock forward on its own evidence. After a start, and after a jump of its boot
 * clock as in a suspend, a node has only an estimate of the time, and asks its peers:
 *
 * - If a peer has a confirmed clock, the node adopts that time.
 * - After a restart or a suspend of the whole cluster there is no such peer. The first nodes that
 *   meet then confirm the latest time that a majority of their estimates have reached. They do not
 *   wait for the remaining nodes, because moving the clock forward later would make the records
 *   written meanwhile look older than they are.
 *
 * A confirmed clock thus holds only running time and what a majority has agreed to, and a node that
 * falls behind may adopt it from a single peer. There are two exceptions. A clock that runs fast is
 * not adopted, and stops until the majority has caught up. And the clock of version 0.4.0 follows
 * every jump, so it counts only as one vote.
 *
 * Threads: shard 0.
 */
#pragma once

#include "node/shard/node.h"

struct cluster_peer;
struct peer;
struct wire_leaders;

struct cluster_clock {
    /* The difference between the wall clock and the clock used for retention and TTLs, as last
     * written to the server log. */
    int64_t logged_skew_ms;
    uint64_t stepped_ns; /* When that difference was logged. */
    int64_t checked_ms;  /* The expiry clock at the last step, or 0 before the first. */
    uint64_t due_ns;     /* When to next renew the clock's lease, and check the wall clock. */
    bool is_confirmed;   /* Whether the expiry clock was confirmed at the end of that step. */
};

/** Record the time in the untrusted LEADERS message @report from @peer. */
void cluster_clock_on_peer(struct broker_shard *broker,
                           struct peer *peer,
                           const struct wire_leaders *report);

/** Confirm or advance this node's expiry clock as far as the peers' reports allow, renew its lease,
 * and report any step of the wall clock. @nodes lists the cluster's nodes, indexed by id. */
void cluster_clock_step(struct broker_shard *broker, const struct cluster_peer *nodes);
