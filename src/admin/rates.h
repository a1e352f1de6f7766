/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Differences between the counters of two cluster snapshots.
 *
 * Counters start at zero when a node starts. A counter that has decreased therefore shows a
 * restart, and its current value is used as the difference.
 */
#pragma once

#include "admin/snapshot.h"

/** Return the increase of a counter from @before to @now. */
uint64_t counter_delta(uint64_t before, uint64_t now);

/** Return the number of samples added between @before and @now, and store their @percent
 * percentile in *@ret_ns. */
uint64_t histogram_delta(const struct histogram *before,
                         const struct histogram *now,
                         double percent,
                         uint64_t *ret_ns);

/** Return the node in @view with the same ID as @node, or NULL. */
const struct view_node *view_same_node(const struct view *view, const struct view_node *node);
