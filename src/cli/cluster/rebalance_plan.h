/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the reassignments that balance replicas and preferred leaders.
 *
 * The planner moves replicas from the most loaded node to the least loaded one until their counts
 * differ by at most one, then does the same for preferred leaders. A move never reduces rack
 * diversity. Each partition appears in the plan at most once.
 *
 * Threads: no shared state. Memory: heap.
 */
#ifndef CLUSTER_REBALANCE_PLAN_H
#define CLUSTER_REBALANCE_PLAN_H

#include "admin/snapshot.h"

/* The new replica set or preferred leader of one partition. */
struct plan_row {
    const struct view_partition *partition;
    uint32_t count;
    struct node_id nodes[REPLICATION_FACTOR_MAX]; /* Target replicas, preferred leader first. */
    bool has_new_replica;                         /* At least one node gets a new replica. */

    /* Execution state. */
    bool is_requested;
    bool is_done;
    struct pyr_error error; /* Why the reassignment failed. */
};

struct plan {
    struct plan_row *rows;
    uint32_t count;
    uint32_t copies; /* Number of rows with @has_new_replica set. */
};

/** Compute a rebalance plan from @view, a snapshot of the cluster's state. Nodes that are down or
 * being decommissioned receive nothing. The caller must call plan_free. */
void plan_make(const struct view *view, struct plan *ret_plan);

/** Free the rows of @plan. */
void plan_free(struct plan *plan);

#endif /* CLUSTER_REBALANCE_PLAN_H */
