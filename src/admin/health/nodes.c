/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of cluster diagnosis that reports problems with nodes: unresponsive nodes, disk and
 * network problems, clock skew and replication lag.
 */
#include <inttypes.h>
#include <string.h>

#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "admin/rates.h"

/* Thresholds for reporting a problem. */
#define FLUSH_NS      UINT64_C(50000000) /* A median fsync this long is slow. */
#define ROUND_TRIP_NS UINT64_C(50000000) /* A heartbeat round trip this long is slow. */
#define FLUSHES_MIN   20 /* Minimum number of fsyncs needed to judge their median latency. */
#define CACHE_PERCENT 90
/* Report a node whose clock is this far from the median of all nodes' clocks. */
#define CLOCK_MS UINT64_C(60000)

/* Return whether @node hosts one of the selected partitions. */
static bool node_matters(const struct diagnosis *diagnosis, struct node_id node)
{
    bool matters = false;
    for (uint32_t index = 0; index < diagnosis->count && !matters; index++) {
        matters = view_replica(&diagnosis->now->partitions[diagnosis->first + index], node) != NULL;
    }
    return matters;
}

/* Return the time since any peer last heard from @node, or 0 if unknown. */
static uint64_t silent_ms(const struct view *view, struct node_id node)
{
    uint64_t least_ms = 0;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct reported_peer *peer = node_find_peer(&view->nodes[index], node);
        if (peer && peer->silent_ms > 0 && (least_ms == 0 || peer->silent_ms < least_ms)) {
            least_ms = peer->silent_ms;
        }
    }
    return least_ms;
}

/* -- Unresponsive nodes -- */

static void report_node_down(const struct view *view,
                             const struct view_node *node,
                             struct findings *findings)
{
    if (node->row->is_leaving && node->replicas == 0 && !view_may_vote(view, node->row->node)) {
        return; /* The node was decommissioned, and the operator was told to stop it. */
    }
    struct finding *finding = finding_add(findings, "node_down");
    uint64_t since_ms = silent_ms(view, node->row->node);
    bool is_refused = strstr(node->trouble, "refused") != NULL;
    bool is_heard = !is_refused && node_is_seen_by_peers(view, node->row->node);
    finding_say(finding->what, "Node %" PRId32 " (%.*s) is not responding", node->row->node.value,
                (int)node->row->address.count, (const char *)node->row->address.data);
    if (!is_heard && since_ms > 0) {
        finding_say(finding->what, ", and no other node has heard from it for %s",
                    format_span(since_ms).text);
    }
    finding_say(finding->what, ".");
    const char *why =
        "Its machine is down or unreachable, or its process is suspended or blocked on disk I/O.";
    const char *next = "Check whether the machine is reachable. If so, `ps -o pid,stat,wchan:20 -C "
                       "pyralog` shows whether the process is stopped (T) or blocked on I/O (D), "
                       "and dmesg shows disk errors. It is safe to kill -9 and restart the node.";
    if (is_refused) {
        why = "The connection was refused: its process is not running.";
        next = "Start the node with systemctl start pyralog. Its last log messages show why it "
               "exited.";
    } else if (strstr(node->trouble, "limits.connections")) {
        why = "It is running, but rejected this client because it has too many connections.";
        next = "Close some, or raise limits.connections or limits.connections_per_address.";
    } else if (is_heard) {
        why = "The other nodes can reach it, so the problem is the network path from this client, "
              "or the node lacks the file descriptors or memory to serve it.";
        next = "Check the firewall for that port, and the node's network.advertised_address. Look "
               "for accept_failed in its log.";
    }
    finding_say(finding->why, "%s", why);
    finding_say(finding->next, "%s", next);
}

static void report_unresponsive_shards(const struct view_node *node, struct findings *findings)
{
    if (node->shards_unresponsive == 0) {
        return;
    }
    struct finding *finding = finding_add(findings, "shard_unresponsive");
    finding_say(finding->what,
                "Node %" PRId32 " responds, but %" PRIu32 " of its %" PRIu32 " shards do not.",
                node->row->node.value, node->shards_unresponsive, node->status.shards);
    finding_say(finding->why,
                "Each shard has its own thread and WAL. These shards are hung or overloaded.");
    finding_say(finding->next,
                "Retry. If the problem persists, restart the node; kill -9 is safe.");
}

static bool has_wrong_address(const struct view *view, const struct view_node *node)
{
    return node->listed_address[0] && node->status.peer_address[0] &&
           strcmp(node->listed_address, node->status.peer_address) != 0 &&
           !node_is_seen_by_peers(view, node->row->node);
}

/* Report running nodes that @node cannot reach, once per pair. Return whether there are any. */
static bool report_unreachable_peers(const struct view *view,
                                     const struct view_node *node,
                                     struct findings *findings)
{
    if (has_wrong_address(view, node)) {
        struct finding *finding = finding_add(findings, "peer_unreachable");
        finding_say(finding->what, "No other node can reach node %" PRId32 ".",
                    node->row->node.value);
        finding_say(finding->why, "It listens on %.100s, but its address in the cluster is %.100s.",
                    node->status.peer_address, node->listed_address);
        finding_say(
            finding->next,
            "Correct its node.cluster_nodes and network.peer_address and restart it, or run "
            "pyralog cluster set-address. If both addresses are right, check the firewall.");
        return true;
    }
    bool has_unreachable_peer = false;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *other = &view->nodes[index];
        const struct reported_peer *there = node_find_peer(node, other->row->node);
        const struct reported_peer *back = node_find_peer(other, node->row->node);
        if (!other->is_up || !there || there->is_live) {
            continue;
        }
        has_unreachable_peer = true;
        bool is_mutual = back && !back->is_live;
        if ((is_mutual && other < node) || has_wrong_address(view, other)) {
            /* A link that is down in both directions is reported only once, for the first node. */
            continue;
        }
        struct finding *finding = finding_add(findings, "peer_unreachable");
        finding_say(finding->what,
                    is_mutual ? "Nodes %" PRId32 " and %" PRId32
                                " cannot reach each other, although both respond to this client."
                              : "Node %" PRId32 " cannot reach node %" PRId32
                                ", although both respond to this client.",
                    node->row->node.value, other->row->node.value);
        finding_say(finding->why,
                    "The link between them is down, so partitions led by one are not replicated "
                    "to the other.");
        finding_say(finding->next,
                    "Check the network and firewall between them for the port in "
                    "network.peer_address. The replicas will catch up automatically.");
    }
    return has_unreachable_peer;
}

/* -- Slowness -- */

/* Report the first peer with a high round-trip time from @node. */
static void report_slow_links(const struct view *view,
                              const struct view_node *node,
                              struct findings *findings)
{
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *other = &view->nodes[index];
        const struct reported_peer *there = node_find_peer(node, other->row->node);
        const struct reported_peer *back = node_find_peer(other, node->row->node);
        bool is_reported = other < node && back && back->round_trip_ns >= ROUND_TRIP_NS;
        if (!there || !there->is_live || there->round_trip_ns < ROUND_TRIP_NS || is_reported) {
            continue;
        }
        struct finding *finding = finding_add(findings, "link_slow");
        finding_say(finding->what,
                    "The round-trip time from node %" PRId32 " to node %" PRId32 " is %s.",
                    node->row->node.value, other->row->node.value,
                    format_duration(there->round_trip_ns).text);
        finding_say(finding->why,
                    "This can delay appends. The network is slow, or one of the two machines is "
                    "overloaded.");
        finding_say(finding->next,
                    "Measure the round-trip time with ping, and check the load on both machines "
                    "(uptime, vmstat 1).");
        return;
    }
}

static void report_disk_space(const struct view_node *node, struct findings *findings)
{
    enum { FORECAST_MS_MAX = 24 * 3600 * 1000 };

    int32_t id = node->row->node.value;
    if (node->counters.storage.full_ns == 0 && !node->counters.is_disk_low) {
        return;
    }
    struct finding *finding =
        finding_add(findings, node->counters.storage.full_ns > 0 ? "disk_full" : "disk_low");
    if (node->counters.storage.full_ns > 0) {
        finding_say(finding->what, "The disk of node %" PRId32 " has been full for %s.", id,
                    format_span(node->counters.storage.full_ns / NS_PER_MS).text);
        finding_say(finding->why,
                    "It refuses produces, and its replicas may fall behind. Reads continue.");
    } else {
        finding_say(finding->what, "Node %" PRId32 " has only %s of disk space left.", id,
                    format_bytes(node->counters.disk_free_bytes).text);
        finding_say(finding->why, "At the current rate, it will refuse produces in %s.",
                    node->counters.disk_time_left_ns / NS_PER_MS < FORECAST_MS_MAX
                        ? format_span(node->counters.disk_time_left_ns / NS_PER_MS).text
                        : "more than a day");
    }
    if (strcmp(findings->rows[0].kind, "upload_blocked") == 0) {
        finding_say(
            finding->next,
            "Get the uploads working, or enlarge the disk. Lowering a tiered topic's retention "
            "frees nothing now, and later deletes its records from the object store.");
        return;
    }
    finding_say(finding->next,
                "Free space with pyralog topic delete, topic trim or topic alter "
                "--retention-size (for a table, pyralog kv del), or enlarge the disk. No "
                "restart is needed.");
}

/* Report a full, hung or slow disk. */
static void report_disk(const struct diagnosis *diagnosis,
                        const struct view_node *node,
                        struct findings *findings)
{
    const struct view_node *before = view_same_node(diagnosis->before, node);
    struct finding *finding = NULL;
    uint64_t p50_ns = 0;
    uint64_t p99_ns = 0;
    uint64_t flushes = 0;
    int32_t id = node->row->node.value;
    if (before) {
        flushes =
            histogram_delta(&before->counters.flush_ns, &node->counters.flush_ns, 50, &p50_ns);
        (void)histogram_delta(&before->counters.flush_ns, &node->counters.flush_ns, 99, &p99_ns);
    }
    report_disk_space(node, findings);
    if (node->counters.storage.waiting_ns >= VIEW_HANG_NS) {
        finding = finding_add(findings, "disk_hangs");
        finding_say(finding->what, "A WAL write on node %" PRId32 " has been pending for %s.", id,
                    format_span(node->counters.storage.waiting_ns / NS_PER_MS).text);
        finding_say(finding->why,
                    "Its disk is hung. Leadership is transferred to other nodes automatically.");
        finding_say(finding->next,
                    "Check the disk with dmesg and iostat -x 1. If it does not recover, stop "
                    "the node; the others will continue.");
    } else if (flushes >= FLUSHES_MIN && p50_ns >= FLUSH_NS) {
        finding = finding_add(findings, "disk_slow");
        finding_say(finding->what,
                    "The disk of node %" PRId32 " is slow: fsync p50 is %s, p99 is %s.", id,
                    format_duration(p50_ns).text, format_duration(p99_ns).text);
        finding_say(finding->why, "This latency is added to every append.");
        finding_say(finding->next,
                    "Check for other writers (iostat -x 1, iotop). Meanwhile, move leadership "
                    "away: pyralog cluster transfer --from=%" PRId32 ".",
                    id);
    }
}

static void report_full_cache(const struct view_node *node, struct findings *findings)
{
    if (node->counters.storage.cache_bytes_max == 0 ||
        node->counters.storage.cache_unflushed_bytes * 100 /
                node->counters.storage.cache_bytes_max <
            CACHE_PERCENT) {
        return;
    }
    struct finding *finding = finding_add(findings, "cache_full");
    finding_say(finding->what, "The write cache of node %" PRId32 " is full: %s of %s.",
                node->row->node.value,
                format_bytes(node->counters.storage.cache_unflushed_bytes).text,
                format_bytes(node->counters.storage.cache_bytes_max).text);
    finding_say(finding->why,
                "Appends wait for the cache to be flushed to segment files: data arrives faster "
                "than the disk can write it.");
    finding_say(finding->next,
                "Reduce the producer rate, spread the partitions over more disks, or raise "
                "storage.cache_config.max_size.");
}

/* Return the number of nodes that reported a clock, and count in *@ret_earlier those earlier than
 * @wall_ms. The nodes were queried at nearly the same time. */
static uint32_t count_clocks(const struct view *view, uint64_t wall_ms, uint32_t *ret_earlier)
{
    uint32_t count = 0;
    *ret_earlier = 0;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        bool has_clock = node->is_up && node->status.wall_ms > 0;
        count += has_clock;
        *ret_earlier += has_clock && node->status.wall_ms < wall_ms;
    }
    return count;
}

/* Return the median of the nodes' clocks (the lower one for an even count), or 0 if none was
 * reported. */
static uint64_t median_clock_ms(const struct view *view)
{
    uint64_t median_ms = 0;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        uint32_t earlier = 0;
        if (node->is_up && node->status.wall_ms > median_ms &&
            count_clocks(view, node->status.wall_ms, &earlier) > 2 * earlier) {
            median_ms = node->status.wall_ms;
        }
    }
    return median_ms;
}

static void report_clock_skew(const struct view *view,
                              const struct view_node *node,
                              struct findings *findings)
{
    uint64_t median_ms = median_clock_ms(view);
    bool is_ahead = node->status.wall_ms > median_ms;
    uint64_t off_ms =
        is_ahead ? node->status.wall_ms - median_ms : median_ms - node->status.wall_ms;
    if (node->status.wall_ms == 0 || off_ms < CLOCK_MS) {
        return;
    }
    struct finding *finding = finding_add(findings, "clock_skew");
    finding_say(finding->what, "The clock of node %" PRId32 " is %s %s the other nodes.",
                node->row->node.value, format_span(off_ms).text, is_ahead ? "ahead of" : "behind");
    finding_say(finding->why, "No records are lost, but time-based retention may be delayed.");
    finding_say(finding->next,
                "Correct the clock and check time synchronization: timedatectl, chronyc tracking.");
}

/* -- Lag -- */

/* A node's total lag over the selected partitions. */
struct total_lag {
    uint64_t records; /* In the current snapshot. */
    uint64_t before;  /* In the earlier snapshot. */
    uint32_t partitions;
    const struct snapshot_partition *worst;
    uint64_t worst_records;
};

static void add_lag(const struct diagnosis *diagnosis,
                    const struct view_replica *replica,
                    struct total_lag *total_lag)
{
    const struct snapshot_partition *partition = replica->partition;
    const struct snapshot_partition *then = view_find_partition(diagnosis->before, partition->name);
    int64_t lag = view_lag(partition, replica);
    bool is_being_added = replica->status.is_joining && partition->row->leaving_count > 0;
    if (lag <= 0 || is_being_added || replica_is_in_sync(diagnosis, replica)) {
        return;
    }
    total_lag->records += (uint64_t)lag;
    total_lag->partitions++;
    if ((uint64_t)lag > total_lag->worst_records) {
        total_lag->worst = partition;
        total_lag->worst_records = (uint64_t)lag;
    }
    const struct view_replica *replica_then = then ? view_replica(then, replica->node) : NULL;
    int64_t lag_then = replica_then ? view_lag(then, replica_then) : 0;
    total_lag->before += lag_then > 0 ? (uint64_t)lag_then : 0;
}

static void report_lag(const struct diagnosis *diagnosis,
                       const struct view_node *node,
                       struct findings *findings)
{
    struct total_lag total_lag = {.records = 0};
    uint64_t span_ms = (diagnosis->now->time_ns - diagnosis->before->time_ns) / 1000000 + 1;
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct snapshot_partition *partition =
            &diagnosis->now->partitions[diagnosis->first + index];
        const struct view_replica *replica = view_replica(partition, node->row->node);
        if (replica) {
            add_lag(diagnosis, replica, &total_lag);
        }
    }
    if (total_lag.records == 0) {
        return;
    }
    struct finding *finding = finding_add(findings, "replica_lagging");
    finding_say(finding->what, "Node %" PRId32 " lags by %s across %s; the largest lag is in %s.",
                node->row->node.value, plural(total_lag.records, "record").text,
                plural(total_lag.partitions, "partition").text, total_lag.worst->name);
    uint64_t nearer =
        total_lag.before > total_lag.records ? total_lag.before - total_lag.records : 0;
    if (nearer > 0) {
        finding_say(finding->why, "It is catching up at %s per second.",
                    plural(nearer * 1000 / span_ms, "record").text);
        finding_say(finding->next, "Wait about %s before stopping another node.",
                    format_span(total_lag.records * span_ms / nearer).text);
        return;
    }
    finding_say(finding->why, "It is not catching up.");
    finding_say(finding->next,
                "Retry in a few seconds. If the lag persists, the lagging node's disk or "
                "network is too slow: check iostat -x 1 on that node, and pyralog top.");
}

/* -- Missing and unconfirmed replicas -- */

/* Return whether the node that should host @replica responded to both status queries, the earlier
 * and the current one, without listing that replica. Replicas that are being reassigned do not
 * count as missing. */
static bool is_missing(const struct diagnosis *diagnosis, const struct view_replica *replica)
{
    const struct snapshot_partition *then = partition_before(diagnosis, replica->partition);
    const struct view_replica *before = then ? view_replica(then, replica->node) : NULL;
    return !replica->has_response && !replica->partition->row->is_moving && before &&
           before->is_up && !before->has_response;
}

/* The replicas on one node that have the same problem. */
struct affected {
    const struct snapshot_partition *first;
    uint32_t count;
};

static void affected_add(struct affected *affected, const struct snapshot_partition *partition)
{
    if (affected->count++ == 0) {
        affected->first = partition;
    }
}

/* End the sentence @text with the names of the @affected partitions. */
static void put_affected(struct affected affected, char *text)
{
    finding_say(text, " of %s", affected.first->name);
    if (affected.count > 1) {
        finding_say(text, " and of %s", plural(affected.count - 1, "other partition").text);
    }
    finding_say(text, ".");
}

static void report_replica_problems(const struct diagnosis *diagnosis,
                                    const struct view_node *node,
                                    struct findings *findings)
{
    int32_t id = node->row->node.value;
    struct affected missing = {0};
    struct affected unconfirmed = {0};
    for (uint32_t index = 0; index < diagnosis->count && node->shards_unresponsive == 0; index++) {
        const struct snapshot_partition *partition =
            &diagnosis->now->partitions[diagnosis->first + index];
        const struct view_replica *replica = view_replica(partition, node->row->node);
        if (replica && is_missing(diagnosis, replica)) {
            affected_add(&missing, partition);
        } else if (replica && replica->status.is_unconfirmed) {
            affected_add(&unconfirmed, partition);
        }
    }
    if (missing.first) {
        struct finding *finding = finding_add(findings, "replica_missing");
        finding_say(finding->what, "Node %" PRId32 " is missing its replica", id);
        put_affected(missing, finding->what);
        finding_say(finding->why, "The replica is still being created, or creation failed (see "
                                  "replica_failed in the node's log).");
        finding_say(finding->next,
                    "Retry in a few seconds, and do not stop another node meanwhile. If the "
                    "problem persists, check the log of node %" PRId32 ".",
                    id);
    }
    if (unconfirmed.first) {
        struct finding *finding = finding_add(findings, "replica_unconfirmed");
        finding_say(finding->what, "Node %" PRId32 " is not serving the only replica", id);
        put_affected(unconfirmed, finding->what);
        finding_say(finding->why,
                    "Since it started, the node has not confirmed from the cluster metadata that "
                    "it is still assigned this replica, so the local copy could be stale.");
        finding_say(finding->next,
                    "Check that a majority of nodes is running and reachable from it. If so, "
                    "run pyralog why without a topic to diagnose the metadata log.");
    }
}

/* -- Problems that the nodes report -- */

/* The warnings that a node lists among its problems, with their kind as the activity. */
static const struct node_warning {
    const char *kind;
    const char *what;
    const char *next;
} node_warnings[] = {
    {"clients_throttled", "delays clients that exceed a quota",
     "If that is not intended, find the quota with pyralog user list, and raise it with pyralog "
     "user quota."},
    {"dead_letters_blocked", "cannot write the dead letters of a share group",
     "Have the group's owner fix that cause, or name another topic with pyralog group config. "
     "The dead letters are kept until then."},
    {"group_topics_ignored", "assigns no new topics or partitions to a group that is at a limit",
     "Subscribe to fewer topics, or simplify the regular expression. See the limits in "
     "docs/guides/groups.md."},
    {"share_group_blocked", "delivers no more records of a partition to a share group",
     "Look for a consumer that does not acknowledge. With pyralog group config, lower "
     "share.record.lock.duration.ms or raise share.partition.max.record.locks."},
    {"listener_missing", "lacks a Kafka listener that another node has",
     "Use the same names in network.kafka_listeners on all nodes, and restart those that you "
     "change."},
};

static const struct node_warning *warning_of(const struct view_problem *problem)
{
    for (size_t index = 0; index < COUNT_OF(node_warnings); index++) {
        if (strcmp(problem->status.activity, node_warnings[index].kind) == 0) {
            return &node_warnings[index];
        }
    }
    return NULL;
}

static bool is_remote_read(const struct view_problem *problem)
{
    return problem->status.cause == CAUSE_REMOTE_READ;
}

static bool problem_matters(const struct diagnosis *diagnosis,
                            const struct view_node *node,
                            const struct view_problem *problem)
{
    const struct snapshot_partition *first = &diagnosis->now->partitions[diagnosis->first];
    const struct snapshot_partition *partition = problem->partition;
    if (!partition) {
        const struct view_replica *leader = view_find_leader(first);
        return warning_of(problem) || diagnosis->count > diagnosis->now->partition_count ||
               (leader && leader->status.is_tiered && is_remote_read(problem));
    }
    if (problem->status.is_request && partition->leader.value == 0) {
        return false; /* The finding no_leader says more. */
    }
    return node->status.omits_problems ||
           (partition >= first && partition < first + diagnosis->count);
}

/* Report @problem, which @other_count more partitions on @node have too. */
static void report_problem(const struct view_node *node,
                           const struct view_problem *problem,
                           uint32_t other_count,
                           struct findings *findings)
{
    struct finding *finding = finding_add(
        findings, problem->status.is_request ? "requests_failing" : "background_failing");
    finding_say(finding->what, "On node %" PRId32 ", ", node->row->node.value);
    finding_say(finding->what, problem->status.is_request ? "%s requests" : "background work (%s)",
                problem->status.activity);
    if (problem->partition) {
        finding_say(finding->what, " for %s", problem->partition->name);
    }
    if (other_count > 0) {
        finding_say(finding->what, " and %s%s", node->status.omits_problems ? "at least " : "",
                    plural(other_count, "other partition").text);
    }
    finding_say(finding->what, " %s been failing for %s.",
                problem->status.is_request ? "have" : "has",
                format_span(problem->status.duration_ms).text);
    finding_say(finding->why, "Last error: %s", problem->status.error);
    if (is_remote_read(problem)) {
        finding_say(
            finding->next,
            "Check that storage.remote.url has not changed. "
            "Test the object store with pyralog doctor. Restore a damaged or missing object, or "
            "delete its records and all older ones with pyralog topic trim --before=OFFSET.");
        return;
    }
    if (strcmp(problem->status.activity, "repair") == 0) {
        finding_say(finding->next,
                    "Check the disk with dmesg, and start any replica that is down. If there is "
                    "no other replica, restore the topic from a backup, or give up the damaged "
                    "records with pyralog topic trim; see Corrupt data in the operations guide.");
        return;
    }
    finding_say(finding->next,
                "Fix the cause of that error. If it is unclear, see the other findings and the "
                "log of node %" PRId32 ".",
                node->row->node.value);
}

/* Report @problem, with all others on @node that concern its activity, unless one comes earlier. */
static void report_activity(const struct diagnosis *diagnosis,
                            const struct view_node *node,
                            const struct view_problem *problem,
                            struct findings *findings)
{
    bool is_first = problem_matters(diagnosis, node, problem);
    uint32_t other_count = 0;
    for (uint32_t index = 0; is_first && index < node->problem_count; index++) {
        const struct view_problem *other = &node->problems[index];
        if (strcmp(other->status.activity, problem->status.activity) == 0 &&
            problem_matters(diagnosis, node, other)) {
            is_first = other >= problem;
            other_count += other->partition != problem->partition;
        }
    }
    const struct node_warning *warning = warning_of(problem);
    if (is_first && warning) {
        struct finding *finding = finding_add(findings, warning->kind);
        finding_say(finding->what, "Node %" PRId32 " %s.", node->row->node.value, warning->what);
        finding_say(finding->why, "%s", problem->status.error);
        finding_say(finding->next, "%s", warning->next);
    } else if (is_first) {
        report_problem(node, problem, other_count, findings);
    }
}

/* -- Removals -- */

/* Report the first partition that cannot leave @node, because too few other nodes remain. */
static void report_blocked_removal(const struct diagnosis *diagnosis,
                                   const struct wire_node *node,
                                   struct findings *findings)
{
    const struct view *view = diagnosis->now;
    uint32_t staying = 0;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        staying += !view->nodes[index].row->is_leaving;
    }
    for (uint32_t index = 0; node->is_leaving && index < diagnosis->count; index++) {
        const struct snapshot_partition *one = &view->partitions[diagnosis->first + index];
        if (one == view->meta || one->row->replica_count <= staying ||
            !view_replica(one, node->node)) {
            continue;
        }
        struct finding *finding = finding_add(findings, "removal_blocked");
        finding_say(finding->what, "The removal of node %" PRId32 " is waiting for %s.",
                    node->node.value, one->name);
        finding_say(finding->why, "That partition has %s, but only %s would remain.",
                    plural(one->row->replica_count, "replica").text, plural(staying, "node").text);
        finding_say(finding->next,
                    "Add a node, or run pyralog topic alter --replicas=%" PRIu32 " %.*s.",
                    MIN(staying, one->topic->settings.replication_factor),
                    (int)one->topic->name.count, (const char *)one->topic->name.data);
        return;
    }
}

/* -- Entry point -- */

void diagnose_nodes(const struct diagnosis *diagnosis, struct findings *findings)
{
    const struct view *view = diagnosis->now;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        if (!node_matters(diagnosis, node->row->node)) {
            continue;
        }
        report_blocked_removal(diagnosis, node->row, findings);
        if (!node->is_up) {
            report_node_down(view, node, findings);
            continue;
        }
        report_unresponsive_shards(node, findings);
        report_replica_problems(diagnosis, node, findings);
        bool has_unreachable_peer = report_unreachable_peers(view, node, findings);
        report_disk(diagnosis, node, findings);
        report_full_cache(node, findings);
        report_clock_skew(view, node, findings);
        report_slow_links(view, node, findings);
        for (uint32_t number = 0; number < node->problem_count; number++) {
            report_activity(diagnosis, node, &node->problems[number], findings);
        }
        /* Report replication lag only if no network or disk problem already explains it. */
        if (!has_unreachable_peer && node->counters.storage.full_ns == 0 &&
            node->counters.storage.waiting_ns < VIEW_HANG_NS) {
            report_lag(diagnosis, node, findings);
        }
    }
}

/* -- Latency -- */

static bool node_leads(const struct diagnosis *diagnosis, const struct view_node *node)
{
    bool leads = false;
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct snapshot_partition *one =
            &diagnosis->now->partitions[diagnosis->first + index];
        leads |= node_id_equal(one->leader, node->row->node);
    }
    return leads;
}

struct append_latency diagnosis_latency(const struct diagnosis *diagnosis)
{
    struct append_latency stats = {.appends = 0};
    const struct view *view = diagnosis->now;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        const struct view_node *before = view_same_node(diagnosis->before, node);
        uint64_t p50_ns = 0;
        if (!node->is_up || !before || !before->is_up || !node_leads(diagnosis, node)) {
            continue;
        }
        const struct histogram *then = &before->counters.requests[STATS_REQUEST_PRODUCE].latency_ns;
        stats.appends += histogram_delta(
            then, &node->counters.requests[STATS_REQUEST_PRODUCE].latency_ns, 50, &p50_ns);
        if (p50_ns > stats.p50_ns) {
            stats.p50_ns = p50_ns;
            (void)histogram_delta(then, &node->counters.requests[STATS_REQUEST_PRODUCE].latency_ns,
                                  99, &stats.p99_ns);
            (void)histogram_delta(&before->counters.flush_ns, &node->counters.flush_ns, 50,
                                  &stats.disk_ns);
        }
    }
    return stats;
}
