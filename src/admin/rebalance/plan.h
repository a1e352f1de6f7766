/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the reassignments that balance replicas and preferred leaders.
 *
 * The planner first evens out the bytes of each topic over the nodes, largest partitions first. It
 * then evens out the nodes' totals, with moves that leave each topic as even as it was. Preferred
 * leaders follow in the same two steps. Rack diversity takes precedence over balance. Each
 * partition appears in the plan at most once. A reassignment that is in progress keeps its target.
 *
 * Threads: no shared state. Memory: heap.
 */
#pragma once

#include "admin/snapshot.h"

/* The new replica set or preferred leader of one partition. */
struct plan_row {
    const struct snapshot_partition *partition;
    uint32_t count;
    struct node_id nodes[REPLICATION_FACTOR_MAX]; /* Target replicas, preferred leader first. */
    uint32_t new_replicas; /* The number of nodes that have to copy the partition. */
    uint64_t bytes;        /* The size of its largest replica. */
    bool can_lead;         /* The preferred leader is able to take over. */

    /* Execution state. */
    uint64_t bytes_per_s; /* The rate limit for each new replica, or 0 for no limit. */
    uint64_t transfer_ns; /* When to request the leadership transfer again. */
    uint32_t transfers;
    /* How often the partition has been reassigned in its lifetime, including this reassignment. */
    uint32_t moves;
    bool is_requested;
    bool is_done;
    struct pyr_error error; /* Why the reassignment failed. */
};

struct plan {
    struct plan_row *rows;
    uint32_t count;
    uint32_t copies; /* The number of partitions that get a new replica. */
    uint64_t bytes;  /* The total number of bytes to copy. */
    /* The number of reassignments that the plan can neither finish nor cancel. They are in
     * progress, or are due for the removal of a node. */
    uint32_t omitted;
    struct node_id short_node; /* A node that lacks the disk space for its share, or 0. */
};

/** Compute a rebalance plan from @view, a snapshot of the cluster's state. Nodes that are down or
 * being decommissioned receive nothing. The caller must call plan_free. */
void plan_make(const struct view *view, struct plan *ret_plan);

/** Compute a plan that cancels the reassignments in progress: each partition that is moving returns
 * to its current voters. The caller must call plan_free. */
void plan_cancel(const struct view *view, struct plan *ret_plan);

/** Free the rows of @plan. */
void plan_free(struct plan *plan);
