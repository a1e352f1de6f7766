/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/cluster/top - what `pyralog top` shows: rates, latencies and lag between two looks at a cluster.
 *
 * Nodes come first, then partitions, the busiest above; of what is wrong there is a line that sends
 * on to `pyralog why`. A frame has the extent that is asked for: what is too wide is cut, and of
 * partitions there are as many as fit.
 *
 * Threads: pure functions, but for the one that prints.
 */
#ifndef CLUSTER_TOP_H
#define CLUSTER_TOP_H

#include "base/strbuf.h"
#include "cli/cluster/snapshot.h"
#include "cli/common/terminal.h"

/* Two looks. */
struct top {
    const struct view *before;
    const struct view *now;
};

/** Put a frame of @extent, lines with a new line between them. */
void top_put_frame(const struct top *top, struct terminal_extent extent, struct text *text);

/** Print all of it as one JSON object and a new line. */
void top_print_json(const struct top *top);

#endif /* CLUSTER_TOP_H */
