/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/replica/copy_forward - a replicated log of keys is compacted by carrying what still counts to its end.
 *
 * A log alone rewrites its segments in place (compaction.c). Replicas that did so, each at its own
 * time, would hold different bytes, and nobody could say whether they agree; who was away would
 * lack deletions that are gone elsewhere. So a replicated log never changes what it has. Its leader
 * appends the oldest records that still count once more, and then says that the log begins behind
 * them. Everything else is what it does anyway: the batches are committed like any, the start moves
 * everywhere once that is committed (partition/replica/log_start.c), and who lacks what is gone begins anew
 * (partition/replica/install_snapshot.c).
 *
 *      |a1 b1 a2 c1 -c b2 a3|                      c is deleted, a and b were replaced
 *      |a1 b1 a2 c1 -c b2 a3|b2 a3|                carried
 *      |                    |b2 a3|start|          everybody lets the rest go
 *
 *      LEARN --to the end--> TAKE --a batch is full--> APPEND --nothing of it was replaced--+
 *                             ^  ^------ something was --+                                  |
 *                             +---------------------- more is to come ---------------------+
 *                                                                                           v
 *                                                 END <--the start may move-- MOVE <--no more
 *
 * A record is carried only if no newer one of its key stands before the place that it gets, be it
 * committed or not: both are in one log, and a cut takes the later first. Then the newest record of
 * each key stays the newest, whoever leads next, and however much of this has been done.
 *
 * Invariants:
 *   CMP-2  a record that is carried stands behind no newer one of its key
 *   CMP-3  the start moves past no record that counts and is not behind it again
 *
 * Threads: the shard's owner; reading and choosing are jobs.   Memory: a map of keys and a batch.
 * Decision: docs/internals/decisions/0011-replicated-compaction-copies-forward.md.
 */
#ifndef REPLICA_COPY_FORWARD_H
#define REPLICA_COPY_FORWARD_H

#include "partition/replica/replica.h"

struct carry;

/** Begin in the log of @member, if it leads and enough has come since the last time; or have it
 * look again at what it waits for. Return whether it is at it. */
bool carry_look(struct member *member);

/** Do what is due. */
void carry_step(struct member *member);

/** Return whether no job of it is running. */
bool carry_is_quiet(const struct member *member);

/** Give it up: what was carried does no harm. No job is running. */
void carry_end(struct member *member);

#endif /* REPLICA_COPY_FORWARD_H */
