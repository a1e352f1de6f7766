/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ends a repair whose parts cannot be combined.
 *
 * A copy of segments (install_segments.c) refuses a compacted range if it may lack the tombstone
 * (CMP-1) or the marker (LOS-2) of a batch that another replica has supplied. It has a conflict if
 * every replica either lacks the next batch or is refused. The repair then takes two steps:
 *
 *   1. It copies again, from a replica that was refused, and asks the others only for the gaps of
 *      that replica. Nothing is lost if those batches fit.
 *   2. After a second conflict, it excludes the peers that do not fit the local log. They then
 *      count as lacking the damaged batches, which become a loss like any other (loss.c).
 *
 * The local replica is never excluded, so only batches that are damaged here are given up. An
 * exclusion ends when the peer restarts or rewrites a segment, or when no damage is left.
 *
 * Only the leader drops a loss. So a follower never excludes its leader, and instead repeats the
 * first step with it, until the leader's own repair has ended. The exception is a copy that the
 * leader is waiting for, because it makes gaps final (LOS-6).
 */
#pragma once

#include "partition/replica/replica.h"

/* What one copy has taken from each peer. Bit masks and arrays have the order of the peers. */
struct copy_conflict {
    struct copy_source {
        uint64_t rewrite_id; /* That of its last response. */
        /* Its batches need all tombstones from this offset on; 0 if it has supplied none. */
        int64_t cleaned_to;
    } sources[CONSENSUS_PEERS_MAX];

    /* The first node that has supplied batches of transactions that may still be open, or 0.
     * `has_mixed_txns` is set once a second source has supplied some too. A node that has rewritten
     * a segment since counts as another source. */
    struct node_id txn_source;
    uint64_t txn_rewrite_id;
    bool has_mixed_txns;
    int64_t txn_end; /* The end of the last such batch. */

    uint32_t txn_sources; /* They have supplied batches of transactions that may still be open. */
    uint32_t refused;     /* They have the next batch, but it does not fit. */
    int32_t refused_peer; /* One of those, if possible the local replica. */
    uint32_t obstacles;   /* They have supplied the batches that `refused_peer` does not fit. */
};

/** Return whether accepting the compacted batches in @msg could leave a transaction without its
 * marker. The sender's compaction may have removed a marker, although this replica has already
 * copied that transaction's batches from a different replica. */
bool copy_conflict_may_lack_marker(const struct copy_conflict *conflict,
                                   const struct peer_msg *msg);

/** Note that the copy has taken the batches in @msg. */
void copy_conflict_on_accept(struct copy_conflict *conflict,
                             const struct replica *replica,
                             const struct peer_msg *msg);

/** Note that the copy has refused the batches in @msg, for a missing marker if @may_lack_marker. */
void copy_conflict_on_refusal(struct copy_conflict *conflict,
                              const struct replica *replica,
                              const struct peer_msg *msg,
                              bool may_lack_marker);

/** Return the leader among the peers, if @replica must not exclude it. Otherwise return
 * QUORUM_NO_MEMBER. */
int32_t copy_conflict_leader(const struct replica *replica);

/** Exclude peers after a second @conflict, at @offset, of a copy that ends at @offset_end. */
void copy_conflict_exclude(const struct copy_conflict *conflict,
                           struct replica *replica,
                           int64_t offset,
                           int64_t offset_end);

/** Return whether the batches in the response @msg come from a peer that is excluded. */
bool copy_conflict_is_excluded(const struct replica *replica, const struct peer_msg *msg);

/** End all exclusions. */
void copy_conflict_forget(struct replica *replica);
