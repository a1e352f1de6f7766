/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides what delays a node. Every finding that blames a disk, a link, the CPU or page faults for
 * a delay asks here.
 *
 * A node times its fsyncs and heartbeats on its shards' threads. If those threads cannot run, all
 * of these times grow, although the disk and the network are fast. So the times show only that the
 * node is slow, and the cause comes from the kernel's counters: the scheduler's, the control
 * group's and the block device's. If they show no cause, the diagnosis says so and blames nothing.
 *
 * Threads: no shared state.
 */
#pragma once

#include "admin/health/diagnosis.h"
#include "base/time_units.h"

/* A median fsync or append, or a heartbeat's round trip, that takes this long is slow. */
constexpr uint64_t DELAY_SLOW_NS = 50 * NS_PER_MS;

/* The increase of a node's counters over an interval. A counter that the node lacks is 0 or NaN. */
struct delay_figures {
    double shard_seconds; /* The length of the interval, times the number of shards. */
    double cpu_wait_seconds;
    double major_faults;
    double quota_periods;
    double quota_periods_throttled;
    double fsync_seconds;  /* The total time of the WAL's fsyncs, as the shards measure it. */
    double device_seconds; /* The total time of the requests on the WAL's device. */
};

enum delay_cause {
    DELAY_UNKNOWN,
    DELAY_DISK, /* The device accounts for the time of the fsyncs, whether they are slow or fast. */
    /* The remaining causes are stalls: the shards' threads often cannot run. */
    DELAY_CPU,
    DELAY_QUOTA,
    DELAY_MEMORY,
};

/** Return the cause of any delay on a node with the @figures. */
enum delay_cause delay_cause_of(const struct delay_figures *figures);

/** Return the figures of @node since the snapshot @before. They are zero if it has restarted. */
struct delay_figures delay_figures_since(const struct view *before, const struct view_node *node);

/** Return the cause of any delay on @node since the snapshot @before. */
enum delay_cause delay_cause_since(const struct view *before, const struct view_node *node);

/** Return whether @cause keeps a node's threads from running, which stretches all its timings. */
static inline bool delay_is_stall(enum delay_cause cause)
{
    return cause > DELAY_DISK;
}

/** Report that the threads of @node cannot run, for lack of CPU time or memory. */
void diagnose_stall(const struct diagnosis *diagnosis, const struct view_node *node);

/** Report the first of the nodes after @node to which its network is slow. */
void diagnose_slow_links(const struct diagnosis *diagnosis, const struct view_node *node);
