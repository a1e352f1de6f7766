/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/cluster/rates - what nodes did between two looks at them.
 *
 * Counts go on from a node's start. One that was started in between counts from zero again: then
 * what it has counted by now is what it did.
 *
 * Threads: pure functions.
 */
#ifndef CLUSTER_RATES_H
#define CLUSTER_RATES_H

#include "cli/cluster/snapshot.h"

/** Return how much a count has grown from @before to @now. */
uint64_t count_between(uint64_t before, uint64_t now);

/** Return how many times were added to @now since it was @before, and in *@ret_ns (if not NULL)
 * what @percent of them do not exceed. */
uint64_t times_between(const struct histogram *before,
                       const struct histogram *now,
                       double percent,
                       uint64_t *ret_ns);

/** Return the node of @view that @node of another view is, or NULL. */
const struct view_node *node_again(const struct view *view, const struct view_node *node);

#endif /* CLUSTER_RATES_H */
