/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the expiry clocks (io/expiry_clock.h) of all nodes equal. Every LEADERS message carries its
 * sender's clock.
 *
 * A node takes over the time of any peer whose clock is confirmed and ahead of its own. After a
 * restart of the whole cluster there is no such peer. The first nodes that meet then confirm the
 * latest time that most of their estimates have reached, so one wrong wall clock deletes nothing.
 * They do not wait for the others, because a later jump would age the records written meanwhile.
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

/** Handle the untrusted clock in the @report of @peer. */
void cluster_clock_on_peer(struct broker_shard *broker,
                           struct peer *peer,
                           const struct wire_leaders *report);

/** Confirm the clock once enough of the @nodes, which are indexed by id, have reported theirs. Also
 * log steps of the wall clock. */
void cluster_clock_step(struct broker_shard *broker, const struct cluster_peer *nodes);
