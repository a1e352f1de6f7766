/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renders `pyralog top`: rates, latencies and lag between two cluster snapshots.
 *
 * Nodes come first, then partitions, busiest first. Long lines are truncated, and partitions that
 * do not fit the frame are omitted.
 *
 * Threads: no shared state.
 */
#ifndef CLUSTER_TOP_H
#define CLUSTER_TOP_H

#include "base/strbuf.h"
#include "cli/cluster/view.h"
#include "cli/common/terminal.h"

/* Two consecutive snapshots. */
struct top {
    const struct view *before;
    const struct view *now;
};

/** Render one frame of at most @extent into @text, with newlines between the lines. */
void top_put_frame(const struct top *top, struct terminal_extent extent, struct strbuf *text);

/** Print the same data as one line of JSON. */
void top_print_json(const struct top *top);

#endif /* CLUSTER_TOP_H */
