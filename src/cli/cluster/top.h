/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renders `pyralog top`: rates, latencies and lag between two cluster snapshots.
 *
 * Nodes come first, then partitions, busiest first.
 *
 * Threads: no shared state.
 */
#ifndef CLUSTER_TOP_H
#define CLUSTER_TOP_H

#include "cli/cluster/view.h"

/* Two consecutive snapshots. */
struct top {
    const struct view *before;
    const struct view *now;
};

/** Print the totals, nodes and partitions to @out. */
void top_print(const struct top *top, FILE *out);

/** Print the same data as one line of JSON. */
void top_print_json(const struct top *top);

#endif /* CLUSTER_TOP_H */
