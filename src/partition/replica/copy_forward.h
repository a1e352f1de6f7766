/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compacts a replicated log by re-appending its live records.
 *
 * An unreplicated log rewrites segments in place (compaction.c). If replicas did that
 * independently, their bytes could no longer be compared, and an offline replica could miss purged
 * tombstones. Instead, the leader re-appends the oldest live records and then advances the log
 * start past them (partition/replica/log_start.c). A follower that is too far behind is reset
 * (partition/replica/install_snapshot.c).
 *
 *      |a1 b1 a2 c1 -c b2 a3|                      c is deleted; a and b were overwritten
 *      |a1 b1 a2 c1 -c b2 a3|b2 a3|                live records re-appended
 *      |                    |b2 a3|start|          every replica drops the old range
 *
 * The phases are LEARN (build the key map), TAKE (collect a batch of live records), APPEND (then
 * back to TAKE), and MOVE (advance the log start).
 *
 * A record is copied only if no newer record of its key, committed or not, precedes the copy.
 * Truncation removes later records first, so the newest record of each key stays the newest across
 * leader changes.
 *
 * Invariants:
 *   CMP-2  when compaction copies a record to the end of the log, the copy never lands after a
 *          newer record with the same key
 *   CMP-3  during compaction, the log start offset never moves past a live record (the latest one
 *          for its key) until that record has been copied to the end of the log
 *
 * Threads: the shard's thread; reading and filtering run as jobs. See
 * docs/internals/decisions/0011-replicated-compaction-copies-forward.md.
 */
#ifndef REPLICA_COPY_FORWARD_H
#define REPLICA_COPY_FORWARD_H

#include "partition/replica/replica.h"

struct copy_forward;

/** Start a compaction if @replica leads and its log has grown enough, or wake a waiting one.
 * Returns whether one is in progress. */
bool copy_forward_poll(struct replica *replica);

/** Advance the compaction of @replica, if any. */
void copy_forward_step(struct replica *replica);

/** Return whether no compaction job of @replica is running. */
bool copy_forward_is_idle(const struct replica *replica);

/** Abort the compaction; records already copied are harmless. No job may be running. */
void copy_forward_stop(struct replica *replica);

#endif /* REPLICA_COPY_FORWARD_H */
