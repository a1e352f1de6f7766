/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/cluster/rebalance_plan - which partitions have to go where, so that all nodes hold and lead equally
 * much.
 *
 * Part of the path:  cluster_view -> [plan] -> cluster_rebalance
 *
 *      node 1  a b c d        the fullest gives to the emptiest what that has not,
 *      node 2  a b c      -->  until no two differ by more than one;
 *      node 3                  then the same for who should lead
 *
 * A copy never goes into a rack in which another one of its partition stands, if it comes from one
 * of its own. A plan holds each partition once, however often it was touched.
 *
 * Threads: pure functions.   Memory: the heap.
 */
#ifndef CLUSTER_REBALANCE_PLAN_H
#define CLUSTER_REBALANCE_PLAN_H

#include "cli/cluster/snapshot.h"

/* A partition that goes to other nodes, or only gets another preferred leader. */
struct plan_row {
    const struct view_partition *partition;
    uint32_t count;
    struct node_id nodes[REPLICATION_FACTOR_MAX]; /* All that are to hold it. */
    bool has_copy;                                /* Somebody gets a copy who had none. */

    /* What became of it. */
    bool is_asked;
    bool is_done;
    struct pyr_error error; /* Why it cannot be done. */
};

struct plan {
    struct plan_row *rows;
    uint32_t count;
    uint32_t copies; /* Rows that have one. */
};

/** Make a plan for the cluster that @view shows; nodes that are down or leave get nothing. Gives:
 * plan_free. */
void plan_make(const struct view *view, struct plan *ret_plan);

/** Free the rows of @plan. */
void plan_free(struct plan *plan);

#endif /* CLUSTER_REBALANCE_PLAN_H */
