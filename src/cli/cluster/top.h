/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renders `pyralog top`: rates, latencies and lag between two cluster snapshots.
 *
 * Nodes and their memory come first, then partitions, busiest first.
 *
 * Threads: no shared state.
 */
#pragma once

#include "cli/cluster/view.h"

/** Print the totals, nodes and partitions to @out. Only the two snapshots of @top are used. */
void top_print(const struct diagnosis *top, FILE *out);

/** Print the same data as one line of JSON. */
void top_print_json(const struct diagnosis *top);
