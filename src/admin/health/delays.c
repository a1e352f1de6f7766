/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/health/delays.h"

#include <stdio.h>

#include "admin/format.h"
#include "admin/rates.h"

/* A node is stalled if its shards wait for a core for this share of the time. The share is low,
 * because the threads that do the shards' I/O then wait as well, and are not counted. */
static constexpr double CPU_WAIT_SHARE_MIN = 0.25;
/* The quota causes that wait if the control group is paused in this share of its periods. */
static constexpr double THROTTLED_SHARE_MIN = 0.1;
/* A node is stalled if each shard has this many major page faults per second. */
static constexpr double FAULTS_PER_S_MIN = 50;
/* The device accounts for the fsyncs if its requests take this share of their time. */
static constexpr double DEVICE_SHARE_MIN = 0.5;
/* Report shards that wait for a core for this share of the time, even if nothing is slow yet. */
static constexpr double STARVED_SHARE = 0.75;

static bool reaches_share(double part, double whole, double share)
{
    return whole > 0 && part >= share * whole;
}

enum delay_cause delay_cause_of(const struct delay_figures *figures)
{
    /* Stalls come first, because page faults and other programs can keep the device busy too. */
    if (reaches_share(figures->major_faults, figures->shard_seconds, FAULTS_PER_S_MIN)) {
        return DELAY_MEMORY;
    }
    if (reaches_share(figures->cpu_wait_seconds, figures->shard_seconds, CPU_WAIT_SHARE_MIN)) {
        bool is_throttled = reaches_share(figures->quota_periods_throttled, figures->quota_periods,
                                          THROTTLED_SHARE_MIN);
        return is_throttled ? DELAY_QUOTA : DELAY_CPU;
    }
    if (reaches_share(figures->device_seconds, figures->fsync_seconds, DEVICE_SHARE_MIN)) {
        return DELAY_DISK;
    }
    return DELAY_UNKNOWN;
}

/* Return the increase of a counter, which is 0 in a snapshot if the node could not read it. */
static double increase_of(uint64_t before, uint64_t now)
{
    return before > 0 && now > before ? (double)(now - before) : 0;
}

struct delay_figures delay_figures_since(const struct view *before, const struct view_node *node)
{
    const struct view_node *then = view_same_node(before, node);

    /* The sums over the shards are comparable only if the same shards are in both. */
    if (!then || !then->is_up || then->shards_unresponsive > 0 ||
        node->counters.cpu_ns < then->counters.cpu_ns) {
        return (struct delay_figures){0};
    }
    const struct stats_counters *first = &then->counters;
    const struct stats_counters *last = &node->counters;
    double seconds = increase_of(then->status.now_ns, node->status.now_ns) / NS_PER_S;
    return (struct delay_figures){
        .shard_seconds = seconds * node->status.shards,
        .cpu_wait_seconds = increase_of(first->cpu_wait_ns, last->cpu_wait_ns) / NS_PER_S,
        .major_faults =
            (double)(MAX(last->major_faults, first->major_faults) - first->major_faults),
        .quota_periods = increase_of(then->status.quota_periods, node->status.quota_periods),
        .quota_periods_throttled = (double)counter_delta(then->status.quota_periods_throttled,
                                                         node->status.quota_periods_throttled),
        .fsync_seconds = (double)counter_delta(first->flush_ns.sum, last->flush_ns.sum) / NS_PER_S,
        .device_seconds = increase_of(then->status.device_ms, node->status.device_ms) / MS_PER_S};
}

enum delay_cause delay_cause_since(const struct view *before, const struct view_node *node)
{
    const struct delay_figures figures = delay_figures_since(before, node);

    return delay_cause_of(&figures);
}

/* -- Findings -- */

/* Return whether the shards of @node have responded in both snapshots, and were not stalled. */
static bool runs_freely(const struct diagnosis *diagnosis, const struct view_node *node)
{
    const struct delay_figures figures = delay_figures_since(diagnosis->before, node);

    return figures.shard_seconds > 0 && node->shards_unresponsive == 0 &&
           !delay_is_stall(delay_cause_of(&figures));
}

/* Return the round-trip time from @from to @to if that is high, and otherwise 0. */
static uint64_t slow_round_trip_ns(const struct view_node *from, const struct view_node *to)
{
    const struct reported_peer *peer = node_find_peer(from, to->row->node);

    return peer && peer->is_live && peer->round_trip_ns >= DELAY_SLOW_NS ? peer->round_trip_ns : 0;
}

/* Return whether the network between @node and @other is slow. Both must have measured that. A
 * round trip includes the delays of both nodes, so it says nothing if one of them is stalled. */
static bool is_link_slow(const struct diagnosis *diagnosis,
                         const struct view_node *node,
                         const struct view_node *other)
{
    return slow_round_trip_ns(node, other) > 0 && slow_round_trip_ns(other, node) > 0 &&
           runs_freely(diagnosis, node) && runs_freely(diagnosis, other);
}

/* Return whether the fsyncs, appends or heartbeats of @node are slow. */
static bool is_node_slow(const struct diagnosis *diagnosis, const struct view_node *node)
{
    const struct stats_counters *before = &view_same_node(diagnosis->before, node)->counters;
    uint64_t fsync_ns = 0;
    uint64_t append_ns = 0;

    (void)histogram_delta(&before->flush_ns, &node->counters.flush_ns, 50, &fsync_ns);
    (void)histogram_delta(&before->requests[STATS_REQUEST_PRODUCE].latency_ns,
                          &node->counters.requests[STATS_REQUEST_PRODUCE].latency_ns, 50,
                          &append_ns);
    bool is_slow = MAX(fsync_ns, append_ns) >= DELAY_SLOW_NS ||
                   node->counters.storage.waiting_ns >= VIEW_HANG_NS;
    for (uint32_t index = 0; index < diagnosis->now->response->node_count && !is_slow; index++) {
        const struct view_node *other = &diagnosis->now->nodes[index];
        is_slow = slow_round_trip_ns(node, other) > 0 || slow_round_trip_ns(other, node) > 0;
    }
    return is_slow;
}

static struct formatted format_share(double share)
{
    struct formatted text = {""};

    (void)snprintf(text.text, sizeof text.text, "%.0f%%", 100 * MIN(share, 1.0));
    return text;
}

void diagnose_stall(const struct diagnosis *diagnosis, const struct view_node *node)
{
    const struct delay_figures figures = delay_figures_since(diagnosis->before, node);
    enum delay_cause cause = delay_cause_of(&figures);
    if (!delay_is_stall(cause)) {
        return;
    }
    double wait_share = figures.cpu_wait_seconds / figures.shard_seconds;
    if (cause == DELAY_MEMORY) {
        double faults_per_s = figures.major_faults * node->status.shards / figures.shard_seconds;
        REPORT(diagnosis, RULE_MEMORY_PAGED, node->row->node,
               format_count((uint64_t)faults_per_s).text);
    } else if (cause == DELAY_QUOTA) {
        REPORT(diagnosis, RULE_CPU_THROTTLED, node->row->node, format_share(wait_share).text,
               format_share(figures.quota_periods_throttled / figures.quota_periods).text);
    } else if (wait_share >= STARVED_SHARE || is_node_slow(diagnosis, node)) {
        REPORT(diagnosis, RULE_CPU_TAKEN, node->row->node, format_share(wait_share).text);
    }
}

void diagnose_slow_links(const struct diagnosis *diagnosis, const struct view_node *node)
{
    const struct view *view = diagnosis->now;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *other = &view->nodes[index];
        if (other <= node || !is_link_slow(diagnosis, node, other)) {
            continue;
        }
        /* Nodes before version 0.6.0 do not report their waits. */
        bool are_waits_known = node->counters.cpu_wait_ns > 0 && other->counters.cpu_wait_ns > 0;
        REPORT(diagnosis, are_waits_known ? RULE_LINK_SLOW : RULE_LINK_OR_NODE_SLOW,
               node->row->node, format_number(other->row->node.value).text,
               format_duration(slow_round_trip_ns(node, other)).text);
        return;
    }
}
