/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the expiry clocks of all nodes equal. The expiry clock (io/expiry_clock.h) is the time that
 * retention and TTLs use; it does not follow jumps of the wall clock. Every LEADERS message
 * (leaders.h) carries its sender's expiry clock.
 *
 * After a start, a node has only an estimate of that time, until its peers confirm it. The node
 * adopts the time of any peer whose clock is confirmed and ahead of its own. After a restart of the
 * whole cluster there is no such peer. The first nodes that meet then confirm the latest time that
 * a majority of their estimates have reached, so one wrong wall clock cannot cause data to be
 * deleted. They do not wait for the remaining nodes, because moving the clock forward later would
 * make the records written meanwhile look older than they are.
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
    uint64_t due_ns; /* When to next check whether the wall clock has jumped. */
};

/** Process the time in the untrusted LEADERS message @report from @peer. It is the peer's expiry
 * clock, the time used for retention and TTLs. If the peer has confirmed that time and it is ahead
 * of this node's, adopt it. If it is unconfirmed, keep it as the peer's estimate. */
void cluster_clock_on_peer(struct broker_shard *broker,
                           struct peer *peer,
                           const struct wire_leaders *report);

/** After a start, this node has only an estimate of the cluster's expiry clock (the time used for
 * retention and TTLs). Confirm that clock once enough nodes have reported their estimates. After
 * that, log any jump of the wall clock. @nodes lists the cluster's nodes, indexed by id. */
void cluster_clock_step(struct broker_shard *broker, const struct cluster_peer *nodes);
