/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of cluster diagnosis that reports problems with nodes: unresponsive nodes, disk and
 * network problems, clock skew, replication lag, and the requests and work that keep failing.
 */
#include <inttypes.h>
#include <string.h>

#include "admin/format.h"
#include "admin/health/delays.h"
#include "admin/health/diagnosis.h"
#include "admin/rates.h"
#include "metadata/records.h"
#include "wire/topic_row.h"

/* Thresholds for reporting a problem. */
#define FLUSHES_MIN    20 /* Minimum number of fsyncs needed to judge their median latency. */
#define CACHE_PERCENT  90 /* Report a cache that is this full. */
#define LARGEST_TOPICS 3  /* How many topics a finding about disk space names. */
/* Report a node whose clock is this far from the median of all nodes' clocks. */
#define CLOCK_MS UINT64_C(60000)

/* A stall does not explain a WAL write that has been pending for this long. */
static constexpr uint64_t STALLED_WRITE_NS_MAX = 10 * NS_PER_S;

/* Return whether @node hosts one of the selected partitions. */
static bool node_matters(const struct diagnosis *diagnosis, struct node_id node)
{
    bool matters = false;
    for (uint32_t index = 0; index < diagnosis->count && !matters; index++) {
        matters =
            view_replica(&diagnosis->now->partitions[diagnosis->first + index], node) != nullptr;
    }
    return matters;
}

/* Return the time since any peer last heard from @node, or 0 if unknown. */
static uint64_t silent_ms(const struct view *view, struct node_id node)
{
    uint64_t least_ms = 0;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct reported_peer *peer = node_find_peer(&view->nodes[index], node);
        bool has_heard = peer && peer->silent_ms > 0;
        if (has_heard && (least_ms == 0 || peer->silent_ms < least_ms)) {
            least_ms = peer->silent_ms;
        }
    }
    return least_ms;
}

/* -- Unresponsive nodes -- */

static void report_node_down(const struct diagnosis *diagnosis, const struct view_node *node)
{
    const struct view *view = diagnosis->now;
    if (node->row->is_leaving && node->replicas == 0 && !view_may_vote(view, node->row->node)) {
        return; /* The node has been decommissioned, so it is expected to be down. */
    }
    uint64_t since_ms = silent_ms(view, node->row->node);
    bool is_refused = node->refusal == CLIENT_REFUSED_BY_HOST;
    bool is_heard = !is_refused && node_is_seen_by_peers(view, node->row->node);
    enum rule_id rule = is_heard ? RULE_NODE_SEEN_BY_PEERS : RULE_NODE_SILENT;
    struct phrase silence = {""};

    if (!is_heard && node_is_declared_lost(view, node->row->node)) {
        rule = RULE_NODE_DECLARED_LOST;
    } else if (is_refused) {
        rule = RULE_NODE_NOT_RUNNING;
    } else if (node->refusal == CLIENT_REFUSED_AT_LIMIT) {
        rule = RULE_NODE_FULL;
    } else if (node->refusal == CLIENT_REFUSED_CERTIFICATE) {
        rule = RULE_NODE_UNTRUSTED;
    }
    if (!is_heard && since_ms > 0) {
        phrase_add(&silence, ", and no other node has heard from it for %s",
                   format_span(since_ms).text);
    }
    REPORT(diagnosis, rule, node->row->node, format_printable(node->row->address).text,
           silence.text);
}

static bool has_wrong_address(const struct view *view, const struct view_node *node)
{
    return node->listed_address[0] && node->status.peer_address[0] &&
           strcmp(node->listed_address, node->status.peer_address) != 0 &&
           !node_is_seen_by_peers(view, node->row->node);
}

/* Return the cluster's feature level, or 0 if no node reports it. */
static uint32_t cluster_feature_level(const struct view *view)
{
    uint32_t level = 0;

    for (uint32_t index = 0; index < view->response->node_count; index++) {
        level = MAX(level, view->nodes[index].status.feature_level);
    }
    return level;
}

/* Return whether the other nodes refuse @node, which is up, because of its version. */
static bool is_too_old(const struct view *view, const struct view_node *node)
{
    /* Version 0.4.0 does not report which level it supports. */
    uint32_t supported = MAX(node->status.feature_level_max, (uint32_t)FEATURE_LEVEL_MIN);

    return supported < cluster_feature_level(view);
}

/* Report running nodes that @node cannot reach, once per pair. Return whether there are any. */
static bool report_unreachable_peers(const struct diagnosis *diagnosis,
                                     const struct view_node *node)
{
    const struct view *view = diagnosis->now;
    if (has_wrong_address(view, node)) {
        REPORT(diagnosis, RULE_PEER_ADDRESS_WRONG, node->row->node, node->status.peer_address,
               node->listed_address);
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
        if ((is_mutual && other < node) || has_wrong_address(view, other) ||
            is_too_old(view, other)) {
            /* A link that is down in both directions is reported only once, for the first node. */
            continue;
        }
        REPORT(diagnosis, is_mutual ? RULE_LINK_DOWN : RULE_LINK_DOWN_ONE_WAY, node->row->node,
               format_number(other->row->node.value).text);
    }
    return has_unreachable_peer;
}

/* -- Disks and clocks -- */

/* Write the topics that take the most space on @node to @text. */
static void put_largest_topics(const struct view *view, struct node_id node, struct strbuf *text)
{
    struct topic_bytes {
        struct bytes name;
        uint64_t bytes;
    } largest[LARGEST_TOPICS + 1] = {0}; /* The last entry is scratch space. */
    const struct snapshot_partition *partition = view->partitions;

    for (uint32_t index = 0; index < view->response->topic_count; index++) {
        const struct wire_topic *topic = &view->response->topics[index];
        struct topic_bytes sum = {.name = topic->name};
        for (uint32_t number = 0; number < topic->partition_count; number++, partition++) {
            const struct view_replica *replica = view_replica(partition, node);
            sum.bytes += replica ? replica->status.bytes : 0;
        }
        size_t at = LARGEST_TOPICS;
        for (; at > 0 && largest[at - 1].bytes < sum.bytes; at--) {
            largest[at] = largest[at - 1];
        }
        largest[at] = sum;
    }
    for (size_t at = 0; at < LARGEST_TOPICS && largest[at].bytes > 0; at++) {
        strbuf_format(text, "%s%.*s (%s)", at == 0 ? " Its largest topics: " : ", ",
                      (int)MIN(largest[at].name.count, 100), (const char *)largest[at].name.data,
                      format_bytes(largest[at].bytes).text);
    }
    strbuf_put(text, text->count > 0 ? "." : "");
}

static void report_disk_space(const struct diagnosis *diagnosis, const struct view_node *node)
{
    uint64_t left_ms = node->counters.disk_time_left_ns / NS_PER_MS;
    bool has_backlog = findings_contain(diagnosis->findings, RULE_BACKLOG_FILLS_DISKS) ||
                       findings_contain(diagnosis->findings, RULE_STORE_WRONG) ||
                       findings_contain(diagnosis->findings, RULE_STORE_FOREIGN);
    char topics[FINDING_BYTES] = "";
    struct strbuf text = strbuf_of(topics, sizeof topics);
    enum rule_id full_rule = RULE_DISK_FULL;
    enum rule_id low_rule = RULE_DISK_LOW;

    if (has_backlog) {
        full_rule = RULE_DISK_FULL_OF_BACKLOG;
        low_rule = RULE_DISK_LOW_FROM_BACKLOG;
    } else if (node->counters.disk_policy_deletes) {
        full_rule = RULE_DISK_FULL_DESPITE_POLICY;
        low_rule = RULE_DISK_LOW_DESPITE_POLICY;
    }
    if (node->counters.storage.full_ns > 0 || node->counters.is_disk_low) {
        put_largest_topics(diagnosis->now, node->row->node, &text);
    }
    if (node->counters.storage.full_ns > 0) {
        REPORT(diagnosis, full_rule, node->row->node,
               format_span(node->counters.storage.full_ns / NS_PER_MS).text, topics);
    } else if (node->counters.is_disk_low) {
        struct phrase when = {""};
        if (left_ms > 0 && left_ms < FORECAST_MS_MAX) {
            phrase_add(&when, "in about %s at the current rate", format_span(left_ms).text);
        } else {
            phrase_add(&when, "if the use keeps growing");
        }
        REPORT(diagnosis, low_rule, node->row->node,
               format_bytes(node->counters.disk_free_bytes).text, when.text, topics);
    }
}

/* Return whether some node has a working disk that is not slow, and whose median fsync takes at
 * most half of @slow_ns. Moving leadership away from a slow disk helps only then. */
static bool has_faster_disk(const struct diagnosis *diagnosis, uint64_t slow_ns)
{
    for (uint32_t index = 0; index < diagnosis->now->response->node_count; index++) {
        const struct view_node *node = &diagnosis->now->nodes[index];
        const struct view_node *before = view_same_node(diagnosis->before, node);
        bool can_write = node->is_up && node->counters.storage.full_ns == 0 &&
                         node->counters.storage.waiting_ns < VIEW_HANG_NS;
        if (!before || !can_write || delay_is_stall(delay_cause_since(diagnosis->before, node))) {
            continue;
        }
        uint64_t p50_ns = 0;
        (void)histogram_delta(&before->counters.flush_ns, &node->counters.flush_ns, 50, &p50_ns);
        if (p50_ns < DELAY_SLOW_NS && p50_ns <= slow_ns / 2) {
            return true;
        }
    }
    return false;
}

/* Report a full, hung or slow disk. */
static void report_disk(const struct diagnosis *diagnosis, const struct view_node *node)
{
    const struct view_node *before = view_same_node(diagnosis->before, node);
    uint64_t p50_ns = 0;
    uint64_t p99_ns = 0;
    uint64_t flushes = 0;
    if (before) {
        flushes =
            histogram_delta(&before->counters.flush_ns, &node->counters.flush_ns, 50, &p50_ns);
        (void)histogram_delta(&before->counters.flush_ns, &node->counters.flush_ns, 99, &p99_ns);
    }
    report_disk_space(diagnosis, node);
    enum delay_cause cause = delay_cause_since(diagnosis->before, node);
    bool is_slow = flushes >= FLUSHES_MIN && p50_ns >= DELAY_SLOW_NS;
    uint64_t hang_ns = delay_is_stall(cause) ? STALLED_WRITE_NS_MAX : VIEW_HANG_NS;
    if (node->counters.storage.waiting_ns >= hang_ns) {
        bool is_alone = diagnosis->now->response->node_count == 1;
        REPORT(diagnosis, is_alone ? RULE_ONLY_DISK_HANGS : RULE_DISK_HANGS, node->row->node,
               format_span(node->counters.storage.waiting_ns / NS_PER_MS).text);
    } else if (is_slow && cause == DELAY_UNKNOWN) {
        REPORT(diagnosis, RULE_FSYNC_DELAYED, node->row->node, format_duration(p50_ns).text,
               format_duration(p99_ns).text);
    } else if (is_slow && cause == DELAY_DISK) {
        bool can_transfer = has_faster_disk(diagnosis, p50_ns);
        REPORT(diagnosis, can_transfer ? RULE_DISK_SLOWER_THAN_PEER : RULE_DISK_SLOW,
               node->row->node, format_duration(p50_ns).text, format_duration(p99_ns).text);
    }
}

static void report_full_cache(const struct diagnosis *diagnosis, const struct view_node *node)
{
    uint64_t bytes = node->counters.storage.cache_unflushed_bytes;
    uint64_t bytes_max = node->counters.storage.cache_bytes_max;

    if (bytes_max > 0 && bytes * 100 / bytes_max >= CACHE_PERCENT) {
        REPORT(diagnosis, RULE_CACHE_FULL, node->row->node, format_bytes(bytes).text,
               format_bytes(bytes_max).text);
    }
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
        if (!has_clock) {
            continue;
        }
        count++;
        if (node->status.wall_ms < wall_ms) {
            (*ret_earlier)++;
        }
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

/* Return whether it is certain that no node's expiry clock is ahead of any node's wall clock. */
static bool is_expiry_on_time(const struct view *view)
{
    uint64_t wall_ms_min = UINT64_MAX;
    uint64_t expiry_ms_max = 0;

    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        if (!node->is_up) {
            continue;
        }
        if (node->status.expiry_ms == 0) {
            return false; /* Version 0.4.0 does not report it. */
        }
        wall_ms_min = MIN(wall_ms_min, node->status.wall_ms);
        expiry_ms_max = MAX(expiry_ms_max, node->status.expiry_ms);
    }
    return expiry_ms_max < wall_ms_min + CLOCK_MS;
}

static void report_clock_skew(const struct diagnosis *diagnosis, const struct view_node *node)
{
    const struct view *view = diagnosis->now;
    uint64_t median_ms = median_clock_ms(view);
    bool is_ahead = node->status.wall_ms > median_ms;
    uint64_t off_ms =
        is_ahead ? node->status.wall_ms - median_ms : median_ms - node->status.wall_ms;
    if (node->status.wall_ms > 0 && off_ms >= CLOCK_MS) {
        REPORT(diagnosis, is_expiry_on_time(view) ? RULE_CLOCK_OUTVOTED : RULE_CLOCK_SKEW,
               node->row->node, format_span(off_ms).text, is_ahead ? "ahead of" : "behind");
    }
}

/* -- Lag -- */

/* A node's total lag over the selected partitions. */
struct total_lag {
    uint64_t records; /* The lag in records, in the current snapshot. */
    uint64_t before;  /* The lag in records, in the earlier snapshot. */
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
    if (lag <= 0 || is_being_added || replica->status.role == REPORTED_STOPPED ||
        replica_awaits_repair(replica) || replica_is_in_sync(diagnosis, replica)) {
        return;
    }
    total_lag->records += (uint64_t)lag;
    total_lag->partitions++;
    if ((uint64_t)lag > total_lag->worst_records) {
        total_lag->worst = partition;
        total_lag->worst_records = (uint64_t)lag;
    }
    const struct view_replica *replica_then = then ? view_replica(then, replica->node) : nullptr;
    int64_t lag_then = replica_then ? view_lag(then, replica_then) : 0;
    if (lag_then > 0) {
        total_lag->before += (uint64_t)lag_then;
    }
}

/* Return the rule for a lag that does not shrink, and is largest in @partition. */
static enum rule_id rule_of_stalled_lag(const struct snapshot_partition *partition)
{
    /* A leader cannot send damaged records, or a safety margin that has left its cache. */
    return view_find_leader(partition)->status.is_damaged ? RULE_LAG_BEHIND_DAMAGE
                                                          : RULE_LAG_PERSISTS;
}

static void report_lag(const struct diagnosis *diagnosis, const struct view_node *node)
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
    uint64_t nearer =
        total_lag.before > total_lag.records ? total_lag.before - total_lag.records : 0;
    uint64_t left_ms = nearer > 0 ? total_lag.records * span_ms / nearer : 0;
    REPORT(diagnosis, nearer > 0 ? RULE_LAG_SHRINKS : rule_of_stalled_lag(total_lag.worst),
           node->row->node, plural(total_lag.records, "record").text,
           plural(total_lag.partitions, "partition").text, total_lag.worst->name,
           plural(nearer * 1000 / span_ms, "record").text, format_span(left_ms).text);
}

/* -- Replicas that do not serve -- */

/* Return whether the node that should host @replica responded to both status queries, the earlier
 * and the current one, without listing that replica. Replicas that are being reassigned do not
 * count as missing. */
static bool is_missing(const struct diagnosis *diagnosis, const struct view_replica *replica)
{
    const struct snapshot_partition *then = partition_before(diagnosis, replica->partition);
    const struct view_replica *before = then ? view_replica(then, replica->node) : nullptr;
    bool was_missing = before && before->is_up && !before->has_response;
    return was_missing && !replica->has_response && !replica->partition->row->is_moving;
}

/* Return whether @replica holds committed records that are missing from most other replicas of its
 * partition. */
static bool has_lost_records(const struct view_replica *replica)
{
    bool has_stopped = replica->status.cause == CAUSE_LEADER_LACKS_DATA;

    /* Most voters have stopped, because a leader was elected that lacks their committed records.
     * Report the replica that is still running, since its log is the one that differs from the
     * majority's. */
    if (partition_majority_has_diverged(replica->partition)) {
        return !has_stopped && replica->status.is_written && !replica->status.is_learner;
    }
    return has_stopped;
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

static struct phrase name_affected(struct affected affected)
{
    struct phrase names = {""};

    phrase_add(&names, "%s", affected.first->name);
    if (affected.count > 1) {
        phrase_add(&names, " and of %s", plural(affected.count - 1, "other partition").text);
    }
    return names;
}

static void report_affected(const struct diagnosis *diagnosis,
                            struct affected affected,
                            enum rule_id rule,
                            const struct view_node *node)
{
    if (affected.count > 0) {
        REPORT(diagnosis, rule, node->row->node, name_affected(affected).text,
               view_replica(affected.first, node->row->node)->status.error);
    }
}

/* Return a sentence that names the partitions, selected or not, of which only @node has a
 * replica. */
static struct phrase describe_only_replicas(const struct view *view, struct node_id node)
{
    struct partition_group group = {.count = 0};
    struct phrase phrase = {""};

    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        if (partition->row->replica_count == 1 &&
            node_id_equal(view_voter(partition, 0)->node, node)) {
            partition_group_add(&group, partition);
        }
    }
    if (group.count == 0) {
        phrase_add(&phrase, "The node has no partition with only one replica.");
    } else {
        phrase_add(&phrase, "Do not delete that directory: it has the only replica of %s.",
                   partition_group_name(&group).text);
    }
    return phrase;
}

/* Like report_affected, for a @rule that tells the operator to replace the data directory. */
static void report_unusable_disk(const struct diagnosis *diagnosis,
                                 struct affected affected,
                                 enum rule_id rule,
                                 struct node_id node)
{
    if (affected.count > 0) {
        REPORT(diagnosis, rule, node, name_affected(affected).text,
               view_replica(affected.first, node)->status.error,
               describe_only_replicas(diagnosis->now, node).text);
    }
}

/* Report the topics of @node that the other nodes have lost together with their metadata. */
static void report_lost_topics(const struct diagnosis *diagnosis, const struct view_node *node)
{
    const struct view_replica *metadata = view_replica(diagnosis->now->meta, node->row->node);
    struct phrase names = {""};

    if (node->unlisted_count == 0 || !metadata || !has_lost_records(metadata)) {
        return;
    }
    for (uint32_t index = 0; index < node->unlisted_count; index++) {
        phrase_add(&names, "%s%s", index > 0 ? ", " : "", node->unlisted[index]);
    }
    REPORT(diagnosis, RULE_TOPICS_LOST, node->row->node, names.text,
           node->omits_unlisted ? " and others" : "");
}

/* Report that @node, or its peers, have lost acknowledged writes. Return whether they have. */
static bool report_lost_writes(const struct diagnosis *diagnosis, const struct view_node *node)
{
    const struct view *view = diagnosis->now;
    struct affected rolled_back = {0};
    struct affected ahead = {0};
    struct affected alone = {0}; /* The partitions without another replica. */
    bool has_metadata_stopped = false;

    for (uint32_t index = 0; index <= view->partition_count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        const struct view_replica *replica = view_replica(partition, node->row->node);
        bool is_selected = index >= diagnosis->first && index < diagnosis->first + diagnosis->count;
        /* Always check the metadata log, because every partition depends on it. */
        if (!replica || (!is_selected && partition != view->meta)) {
            continue;
        }
        if (replica->status.cause == CAUSE_ROLLED_BACK) {
            affected_add(&rolled_back, partition);
        } else if (has_lost_records(replica)) {
            affected_add(&ahead, partition);
        } else if (partition->all_replica_count == 1) {
            affected_add(&alone, partition);
        }
        if (partition == view->meta) {
            has_metadata_stopped = replica->status.role == REPORTED_STOPPED;
        }
    }
    if (rolled_back.count == 0 && ahead.count == 0) {
        return false;
    }
    report_unusable_disk(diagnosis, rolled_back, RULE_DISK_ROLLED_BACK, node->row->node);
    report_unusable_disk(diagnosis, ahead, RULE_RECORDS_LOST, node->row->node);
    if (ahead.count > 0) {
        report_lost_topics(diagnosis, node);
    }
    if (has_metadata_stopped) { /* NOD-6 */
        report_affected(diagnosis, alone, RULE_ONLY_REPLICA_UNUSABLE, node);
    }
    return true;
}

static void report_replica_problems(const struct diagnosis *diagnosis, const struct view_node *node)
{
    struct affected missing = {0};
    struct affected unconfirmed = {0};
    struct affected damaged = {0};
    for (uint32_t index = 0; index < diagnosis->count && node->shards_unresponsive == 0; index++) {
        const struct snapshot_partition *partition =
            &diagnosis->now->partitions[diagnosis->first + index];
        const struct view_replica *replica = view_replica(partition, node->row->node);
        if (replica && is_missing(diagnosis, replica)) {
            affected_add(&missing, partition);
        } else if (replica && replica->status.is_unconfirmed) {
            affected_add(&unconfirmed, partition);
        } else if (replica && replica_awaits_repair(replica) && !partition->is_failing) {
            affected_add(&damaged, partition);
        }
    }
    bool awaits_metadata = metadata_lacks_leader(diagnosis->now);
    report_affected(diagnosis, missing,
                    awaits_metadata ? RULE_REPLICA_AWAITS_METADATA : RULE_REPLICA_MISSING, node);
    report_affected(diagnosis, unconfirmed, RULE_REPLICA_UNCONFIRMED, node);
    report_affected(diagnosis, damaged, RULE_REPLICA_REPAIRING, node);
}

/* -- Problems that the nodes report -- */

/* If @problem is only a warning, return its rule in rules.def, and otherwise NULL. A node marks a
 * warning by putting the name of that rule in the field `activity`. */
static const struct rule *warning_of(const struct view_problem *problem)
{
    for (const struct rule *rule = diagnosis_rules; rule->kind; rule++) {
        if (rule->is_node_warning && strcmp(problem->status.activity, rule->kind) == 0) {
            return rule;
        }
    }
    return nullptr;
}

static enum rule_id rule_of_problem(const struct reported_problem *problem)
{
    if (problem->cause == CAUSE_REMOTE_READ) {
        return problem->is_request ? RULE_REMOTE_REQUESTS_FAILING : RULE_REMOTE_WORK_FAILING;
    }
    if (problem->cause == CAUSE_ADVERTISED_ADDRESS) {
        return RULE_ADDRESS_UNREACHABLE;
    }
    if (problem->cause == CAUSE_BATCHES_REJECTED) {
        return RULE_REPLICATION_FAILING;
    }
    if (strcmp(problem->activity, ACTIVITY_REPAIR) == 0) {
        return RULE_REPAIR_FAILING;
    }
    return problem->is_request ? RULE_REQUESTS_FAILING : RULE_WORK_FAILING;
}

/* Return whether another finding already explains why the requests of @problem fail: the partition
 * lacks a quorum, or one of its nodes has a full disk. */
static bool is_explained(const struct view *view, const struct view_problem *problem)
{
    const struct snapshot_partition *partition = problem->partition;
    bool has_full_disk = false;

    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        const struct view_node *node = view_find_node(view, partition->replicas[index].node);
        if (node && node->counters.storage.full_ns > 0) {
            has_full_disk = true;
        }
    }
    return partition_lacks_quorum(view, partition) ||
           (has_full_disk && problem->status.cause == CAUSE_DISK_FULL);
}

static bool problem_matters(const struct diagnosis *diagnosis,
                            const struct view_node *node,
                            const struct view_problem *problem)
{
    const struct snapshot_partition *first = &diagnosis->now->partitions[diagnosis->first];
    const struct snapshot_partition *partition = problem->partition;
    if (!partition) {
        const struct view_replica *leader = view_find_leader(first);
        bool is_whole_cluster = diagnosis->count > diagnosis->now->partition_count;
        bool affects_reads =
            leader && leader->status.is_tiered && problem->status.cause == CAUSE_REMOTE_READ;
        return warning_of(problem) || is_whole_cluster || affects_reads;
    }
    if (problem->status.is_request && is_explained(diagnosis->now, problem)) {
        return false;
    }
    bool is_selected = partition >= first && partition < first + diagnosis->count;
    return node->status.omits_problems || is_selected;
}

/* Report @problem, an error that @node has with one partition. @other_count further partitions on
 * that node have the same problem. */
static void report_problem(const struct diagnosis *diagnosis,
                           const struct view_node *node,
                           const struct view_problem *problem,
                           uint32_t other_count)
{
    struct phrase partitions = {""};

    if (problem->partition) {
        phrase_add(&partitions, " for %s", problem->partition->name);
    }
    if (other_count > 0) {
        phrase_add(&partitions, " and %s%s", node->status.omits_problems ? "at least " : "",
                   plural(other_count, "other partition").text);
    }
    REPORT(diagnosis, rule_of_problem(&problem->status), node->row->node, problem->status.activity,
           partitions.text, format_span(problem->status.duration_ms).text, problem->status.error);
}

static bool reports_loss(const struct view_node *node, const struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < node->problem_count; index++) {
        const struct view_problem *problem = &node->problems[index];
        if (problem->partition == partition && problem->status.cause == CAUSE_LOSS) {
            return true;
        }
    }
    return false;
}

/* Return the node whose report of lost records in @partition counts. The leader reports them, but a
 * former leader does too for a while, and the new one may not have found the damage yet. */
static const struct view_node *find_loss_reporter(const struct view *view,
                                                  const struct snapshot_partition *partition)
{
    const struct view_node *reporter = nullptr;

    for (uint32_t number = 0; number < view->response->node_count; number++) {
        const struct view_node *node = &view->nodes[number];
        bool is_leader = node_id_equal(node->row->node, partition->leader);
        if (reports_loss(node, partition) && (is_leader || !reporter)) {
            reporter = node;
        }
    }
    return reporter;
}

static void report_loss(const struct diagnosis *diagnosis,
                        const struct view_node *node,
                        const struct view_problem *problem)
{
    uint64_t trim_offset = problem->status.trim_offset;
    char offset[24];

    (void)snprintf(offset, sizeof offset, "%" PRIu64, trim_offset);
    REPORT(diagnosis, trim_offset > 0 ? RULE_RECORDS_DELETED : RULE_RECORDS_DAMAGED,
           node->row->node, problem->partition->name, problem->status.error, offset);
}

/* Report @problem as one finding together with all other problems of @node that have the same
 * activity (the operation that fails). Do nothing if an earlier problem has that activity, because
 * it has been reported already. */
static void report_activity(const struct diagnosis *diagnosis,
                            const struct view_node *node,
                            const struct view_problem *problem)
{
    bool is_first = problem_matters(diagnosis, node, problem);
    if (is_first && problem->status.cause == CAUSE_LOSS && problem->partition) {
        if (node == find_loss_reporter(diagnosis->now, problem->partition)) {
            report_loss(diagnosis, node, problem);
        }
        return;
    }
    uint32_t other_count = 0;
    for (uint32_t index = 0; is_first && index < node->problem_count; index++) {
        const struct view_problem *other = &node->problems[index];
        bool is_related = strcmp(other->status.activity, problem->status.activity) == 0 &&
                          other->status.cause != CAUSE_LOSS &&
                          problem_matters(diagnosis, node, other);
        if (!is_related) {
            continue;
        }
        is_first = other >= problem;
        if (other->partition != problem->partition) {
            other_count++;
        }
    }
    const struct rule *warning = warning_of(problem);
    if (is_first && warning) {
        (void)finding_add(diagnosis->findings, warning, node->row->node,
                          FINDING_VALUES(problem->status.error));
    } else if (is_first) {
        report_problem(diagnosis, node, problem, other_count);
    }
}

/* Report the problems that @node lists in its status: those with client requests if @of_requests,
 * and otherwise those with background work. */
static void report_problems(const struct diagnosis *diagnosis,
                            const struct view_node *node,
                            bool of_requests)
{
    for (uint32_t number = 0; number < node->problem_count; number++) {
        if (node->problems[number].status.is_request == of_requests) {
            report_activity(diagnosis, node, &node->problems[number]);
        }
    }
}

/* Report the partitions whose leader on @node does not accept writes, even if no client is trying
 * to write. */
static void report_refusing_leaders(const struct diagnosis *diagnosis, const struct view_node *node)
{
    struct affected refusing = {0};

    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct snapshot_partition *partition =
            &diagnosis->now->partitions[diagnosis->first + index];
        const struct view_replica *leader = view_find_leader(partition);
        bool is_led_here = leader && node_id_equal(leader->node, node->row->node);
        if (is_led_here && leader->status.is_refusing && partition_before(diagnosis, partition)) {
            affected_add(&refusing, partition);
        }
    }
    report_affected(diagnosis, refusing, RULE_NOT_SERVING, node);
}

void diagnose_requests(const struct diagnosis *diagnosis)
{
    const struct view *view = diagnosis->now;

    for (uint32_t index = 0; index < view->response->node_count; index++) {
        if (node_matters(diagnosis, view->nodes[index].row->node)) {
            report_problems(diagnosis, &view->nodes[index], true);
        }
    }
    if (diagnosis->findings->problem_count > 0) {
        return;
    }
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        report_refusing_leaders(diagnosis, &view->nodes[index]);
    }
}

/* -- Removals -- */

/* Return the options that lower the own settings of @topic which @replica_count cannot meet. */
static struct phrase list_lowered_settings(const struct wire_topic *topic, uint32_t replica_count)
{
    static const enum topic_config keys[] = {TOPIC_CONFIG_WRITE_QUORUM, TOPIC_CONFIG_MIN_IN_SYNC};
    struct phrase options = {""};

    for (size_t index = 0; index < COUNT_OF(keys); index++) {
        if (topic_setting_of(topic, keys[index]).is_set &&
            topic_number_of(topic, keys[index]) > replica_count) {
            phrase_add(&options, " --config=%s=%" PRIu32, topic_config_info(keys[index])->name,
                       replica_count);
        }
    }
    return options;
}

/* If @node is being decommissioned, report the first partition whose replica cannot move off it
 * because too few other nodes remain. */
static void report_blocked_removal(const struct diagnosis *diagnosis, const struct wire_node *node)
{
    const struct view *view = diagnosis->now;
    uint32_t staying = 0;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        if (!view->nodes[index].row->is_leaving) {
            staying++;
        }
    }
    for (uint32_t index = 0; node->is_leaving && index < diagnosis->count; index++) {
        const struct snapshot_partition *one = &view->partitions[diagnosis->first + index];
        if (one == view->meta || one->row->replica_count <= staying ||
            !view_replica(one, node->node)) {
            continue;
        }
        uint32_t replica_count = MIN(staying, one->topic->replication_factor);
        REPORT(diagnosis, RULE_REMOVAL_BLOCKED, node->node, one->name,
               plural(one->row->replica_count, "replica").text, plural(staying, "node").text,
               format_number(replica_count).text, format_printable(one->topic->name).text,
               list_lowered_settings(one->topic, replica_count).text);
        return;
    }
}

/* If @node is being decommissioned, report its partitions that have no leader. */
static void report_leaderless_removal(const struct diagnosis *diagnosis,
                                      const struct wire_node *node)
{
    const struct view *view = diagnosis->now;
    struct partition_group group = {.count = 0};

    for (uint32_t index = 0; node->is_leaving && index < diagnosis->count; index++) {
        const struct snapshot_partition *one = &view->partitions[diagnosis->first + index];
        if (one != view->meta && one->leader.value == 0 && view_replica(one, node->node)) {
            partition_group_add(&group, one);
        }
    }
    if (group.count > 0) {
        REPORT(diagnosis, RULE_REMOVAL_AWAITS_LEADER, node->node,
               partition_group_name(&group).text);
    }
}

/* -- Entry point -- */

void diagnose_nodes(const struct diagnosis *diagnosis)
{
    const struct view *view = diagnosis->now;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        if (!node_matters(diagnosis, node->row->node)) {
            continue;
        }
        report_blocked_removal(diagnosis, node->row);
        report_leaderless_removal(diagnosis, node->row);
        if (!node->is_up) {
            report_node_down(diagnosis, node);
            continue;
        }
        if (is_too_old(view, node)) {
            REPORT(diagnosis, RULE_NODE_TOO_OLD, node->row->node,
                   format_count(cluster_feature_level(view)).text);
            continue;
        }
        if (node->shards_unresponsive > 0) {
            REPORT(diagnosis, RULE_SHARD_UNRESPONSIVE, node->row->node,
                   format_count(node->shards_unresponsive).text,
                   format_count(node->status.shards).text);
        }
        if (report_lost_writes(diagnosis, node)) {
            /* The node has to be wiped and rejoin, so its other problems do not matter. */
            continue;
        }
        diagnose_stall(diagnosis, node);
        report_replica_problems(diagnosis, node);
        bool has_unreachable_peer = report_unreachable_peers(diagnosis, node);
        report_disk(diagnosis, node);
        report_full_cache(diagnosis, node);
        report_clock_skew(diagnosis, node);
        diagnose_slow_links(diagnosis, node);
        report_problems(diagnosis, node, false);
        /* Report replication lag only if no other problem already explains it. */
        bool has_disk_problem = node->counters.storage.full_ns != 0 ||
                                node->counters.storage.waiting_ns >= VIEW_HANG_NS;
        if (!has_unreachable_peer && !has_disk_problem &&
            !node_reports_cause(node, CAUSE_BATCHES_REJECTED)) {
            report_lag(diagnosis, node);
        }
    }
}

/* -- Latency -- */

static bool node_leads(const struct diagnosis *diagnosis, const struct view_node *node)
{
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct snapshot_partition *one =
            &diagnosis->now->partitions[diagnosis->first + index];
        if (node_id_equal(one->leader, node->row->node)) {
            return true;
        }
    }
    return false;
}

struct append_latency diagnosis_latency(const struct diagnosis *diagnosis)
{
    struct append_latency stats = {.appends = 0};
    const struct view *view = diagnosis->now;
    for (uint32_t index = 0; view && index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        const struct view_node *before = view_same_node(diagnosis->before, node);
        uint64_t p50_ns = 0;
        bool has_both_samples = node->is_up && before && before->is_up;
        if (!has_both_samples || !node_leads(diagnosis, node)) {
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
