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
    int64_t logged_skew_ms; /* The skew of the wall clock that the server log last reported. */
    uint64_t due_ns;        /* When to look for a step of the wall clock again. */
};

/** Process the expiry clock that @peer has sent in the LEADERS message @report, which is untrusted.
 * Adopt the peer's time if it is confirmed and ahead, and otherwise keep an unconfirmed time as the
 * peer's estimate. */
void cluster_clock_on_peer(struct broker_shard *broker,
                           struct peer *peer,
                           const struct wire_leaders *report);

/** Confirm this node's expiry clock once enough nodes have reported their estimates. After that,
 * log jumps of the wall clock. @nodes lists the cluster's nodes, indexed by id. */
void cluster_clock_step(struct broker_shard *broker, const struct cluster_peer *nodes);
