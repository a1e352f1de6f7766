/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shrinks a replicated partition to its leader, so that it may give up records, and then lets it
 * grow again. metadata/salvage.h has the steps, and names that leader the keeper.
 *
 * The followers may be stuck behind the keeper's damage, so a shrink cannot count on a commit.
 * Instead, each of the other nodes retires its replica: it moves that to quarantine/, and starts
 * an empty one with the new identity. Once every other voter's node answers with that identity,
 * the keeper goes on without them, by a forced election.
 *
 * A replica that has promised an epoch above that of the salvage may have records that the keeper
 * lacks, and does not retire. A later leader then begins the salvage again, as its keeper.
 *
 * Clients cannot write until a quorum of the new replicas has caught up.
 *
 * Invariants:
 *   SLV-2  the keeper has every committed record when it goes on alone
 *   SLV-3  no replica that has any of the log from before a salvage is a member after it
 *
 * Threads: the shard's thread.
 */
#pragma once

#include "metadata/records.h"
#include "node/shard/hosted_partition.h"

/* What the partition's record in the metadata says about its salvage. */
struct salvage_target {
    struct partition_salvage state;
    uint32_t moves; /* The number of the partition's reassignments. */
    /* The replicas that the latest reassignment removes. With those that it keeps or adds, they
     * are the successors of the retired replicas. */
    int32_t removed_count;
    struct replica_id removed[REPLICATION_FACTOR_MAX];
};

struct hosted_salvage {
    struct salvage_target *target; /* Owned. NULL unless the partition is in a salvage. */
    uint32_t moves;                /* As in the target, but always valid. */
    uint64_t due_ns;               /* When the next step may be taken or requested. */
};

/** Return whether @partition, a local replica whose identity has been replaced, must nevertheless
 * go on, because it may have records that the keeper of @target lacks. */
bool salvage_spares_replica(const struct salvage_target *target, const struct partition *partition);

/** Tell @hosted what the current metadata says about its salvage. Fails only if out of memory. */
enum pyr_err salvage_set_target(struct hosted_partition *hosted,
                                const struct salvage_target *target,
                                struct pyr_error *reterr);

/** Free what salvage_set_target() has stored. */
void salvage_free(struct hosted_partition *hosted);

/** Return PYR_OK if @hosted, which leads, may give up records now, because no other replica has its
 * log. Otherwise have the partition shrunk, and return PYR_ERR_BUSY; the caller must ask again.
 * PYR_ERR_UNSUPPORTED: the cluster's feature level is too low for that. */
enum pyr_err salvage_isolate(struct hosted_partition *hosted, struct pyr_error *reterr);

/** Take the next step if @hosted is shrinking, or is the sole replica that has resulted. Return
 * whether that is so, in which case it must not be reassigned. */
bool salvage_step(struct hosted_partition *hosted);
