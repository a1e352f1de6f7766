/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Diagnoses partition problems: no leader, too few replicas, failed replicas and stalled appends.
 * Partitions with the same problem and the same unavailable nodes are reported together.
 */
#include <inttypes.h>
#include <string.h>

#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "base/assert.h"
#include "base/parse.h"
#include "base/time_units.h"
#include "metadata/topics.h"
#include "quorum/sizes.h"

/* Maximum number of partitions that the report lists by name for one problem. */
enum { NAMED_MAX = 3 };

/* -- Predicates -- */

/* The only partition of a topic has the topic's rules, as does the metadata log, whose row may lack
 * voters. */
static struct quorum_rules rules_of(const struct snapshot_partition *partition)
{
    const struct wire_settings *settings = &partition->topic->settings;
    const struct quorum_rules rules = {.voter_count = (int32_t)settings->replication_factor,
                                       .write_quorum = (int32_t)settings->write_quorum,
                                       .read_quorum = (int32_t)settings->read_quorum,
                                       .unclean_election = settings->unclean_election};
    return partition->topic->partition_count > 1
               ? quorum_rules_for(rules, (int32_t)partition->row->replica_count)
               : rules;
}

/* Return how many replicas must have a write with acks=all: the write quorum or, if that is more,
 * min.insync.replicas. */
static uint32_t copies_needed(const struct snapshot_partition *partition)
{
    const struct wire_topic *topic = partition->topic;
    int64_t least = 0;
    for (uint32_t index = 0; index < topic->config_count; index++) {
        if (bytes_equal(topic->configs[index].name, bytes_of_text("min.insync.replicas"))) {
            char digits[24];
            struct strbuf text = strbuf_of(digits, sizeof digits);
            strbuf_put_bytes(&text, topic->configs[index].value);
            (void)!parse_number(digits, (struct parse_range){1, INT32_MAX}, &least, NULL);
        }
    }
    least = MIN(least, partition->row->replica_count);
    return (uint32_t)MAX(least, rules_of(partition).write_quorum);
}

bool node_is_seen_by_peers(const struct view *view, struct node_id node)
{
    bool is_heard = false;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        is_heard |= node_sees_peer(&view->nodes[index], node);
    }
    return is_heard;
}

bool replica_serves(const struct view *view, const struct view_replica *replica)
{
    return replica->has_response ? replica->status.role != REPORTED_STOPPED
                                 : node_is_seen_by_peers(view, replica->node);
}

const struct snapshot_partition *partition_before(const struct diagnosis *diagnosis,
                                                  const struct snapshot_partition *partition)
{
    const struct snapshot_partition *before =
        view_find_partition(diagnosis->before, partition->name);
    return before && log_id_equal(&before->row->log, &partition->row->log) ? before : NULL;
}

/* Return the leader of @partition in @diagnosis->before, the earlier of the two cluster snapshots,
 * or NULL. */
static const struct view_replica *leader_before(const struct diagnosis *diagnosis,
                                                const struct snapshot_partition *partition)
{
    const struct snapshot_partition *before = partition_before(diagnosis, partition);
    return before ? view_find_leader(before) : NULL;
}

bool replica_is_in_sync(const struct diagnosis *diagnosis, const struct view_replica *replica)
{
    const struct view_replica *leader = leader_before(diagnosis, replica->partition);
    /* A new leader's log can be shorter than that of the previous one. */
    return replica->has_response && !replica->cannot_write &&
           (!leader || replica->status.end >= leader->status.end ||
            view_lag(replica->partition, replica) == 0);
}

uint32_t partition_election_quorum(const struct snapshot_partition *partition)
{
    const struct quorum_rules rules = rules_of(partition);
    if (quorum_rules_check(&rules, NULL) != PYR_OK) {
        return (uint32_t)rules.voter_count / 2 + 1;
    }
    return (uint32_t)MAX(quorum_election(&rules), rules.write_quorum);
}

enum stop_impact stop_impact_of(const struct diagnosis *diagnosis,
                                const struct snapshot_partition *partition,
                                struct node_id gone)
{
    uint32_t serving = 0;
    uint32_t in_sync = 0;
    bool is_changing = false;
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = view_voter(partition, index);
        bool serves = !node_id_equal(replica->node, gone) && !replica->status.is_joining &&
                      replica_serves(diagnosis->now, replica);
        is_changing |= serves && replica->status.is_changing;
        serving += serves;
        in_sync +=
            serves && !replica->status.is_recovering && replica_is_in_sync(diagnosis, replica);
    }
    if (serving < partition_election_quorum(partition)) {
        return IMPACT_NO_LEADER;
    }
    if (serving < copies_needed(partition)) {
        return IMPACT_NO_APPENDS;
    }
    if (in_sync < copies_needed(partition)) {
        return IMPACT_CATCH_UP;
    }
    return is_changing ? IMPACT_RECONFIGURING : IMPACT_NONE;
}

/* -- Message formatting -- */

/* Partitions that have the same problem. */
struct group {
    const struct snapshot_partition *first;
    char names[4 * LOG_NAME_BYTES_MAX]; /* "orders-0, orders-1" */
    uint32_t count;
    uint64_t since_ms; /* Longest time that any of these partitions has been leaderless. */
    uint32_t failed_elections;
};

/* Return whether @replica has lost its data and the partition has no leader to restore it. Such a
 * replica is missing from its node, or is rejoining as a non-voter after a disk replacement. Always
 * false during a reassignment, because new replicas are then expected to be missing or
 * non-voters. */
static bool has_lost_replica(const struct view_replica *replica)
{
    const struct snapshot_partition *partition = replica->partition;
    /* If no leader has written to any replica, a missing one is probably still being created. */
    bool has_begun = false;
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        has_begun |= partition->replicas[index].status.is_written;
    }
    bool is_missing = has_begun && replica->is_up && !replica->has_response;
    return (replica->status.is_joining || is_missing) && partition->leader.value == 0 &&
           partition->row->leaving_count == 0;
}

static bool is_available(const struct view *view, const struct view_replica *replica)
{
    return replica_serves(view, replica) && !has_lost_replica(replica);
}

static uint32_t available_count(const struct view *view, const struct snapshot_partition *partition)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        count += is_available(view, view_voter(partition, index));
    }
    return count;
}

/* Return a bitmask of the nodes whose replica of @partition is unavailable. */
static uint32_t unavailable_nodes(const struct view *view,
                                  const struct snapshot_partition *partition)
{
    uint32_t silent = 0;
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = view_voter(partition, index);
        const struct view_node *node = view_find_node(view, replica->node);
        if (node && !is_available(view, replica)) {
            silent |= 1U << ((uint32_t)(node - view->nodes) % 32);
        }
    }
    return silent;
}

enum trouble {
    TROUBLE_NONE,
    TROUBLE_LEADER, /* No leader. */
    /* Appends cannot commit: fewer replicas are available than the write quorum. */
    TROUBLE_APPENDS,
};

static enum trouble trouble_of(const struct view *view, const struct snapshot_partition *partition)
{
    if (partition->leader.value == 0) {
        return TROUBLE_LEADER;
    }
    return available_count(view, partition) < copies_needed(partition) ? TROUBLE_APPENDS
                                                                       : TROUBLE_NONE;
}

/* Return a node that a recovering replica of @partition is waiting for, preferring an unavailable
 * one; 0 if there is none. */
static int32_t awaited_node(const struct view *view, const struct snapshot_partition *partition)
{
    int32_t node = 0;
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        struct node_id awaited = partition->replicas[index].status.awaited;
        const struct view_replica *its =
            awaited.value > 0 ? view_replica(partition, awaited) : NULL;
        if (its && its->has_response && !its->status.is_joining && is_available(view, its)) {
            /* The awaited node is available. Remember it, but keep looking: an awaited node that is
             * unavailable takes priority. */
            node = node > 0 ? node : awaited.value;
        } else if (awaited.value > 0) {
            return awaited.value;
        }
    }
    return node;
}

static bool has_same_problem(const struct view *view,
                             const struct snapshot_partition *one,
                             const struct snapshot_partition *other)
{
    return (one == view->meta) == (other == view->meta) &&
           trouble_of(view, one) == trouble_of(view, other) &&
           unavailable_nodes(view, one) == unavailable_nodes(view, other) &&
           awaited_node(view, one) == awaited_node(view, other) &&
           partition_election_quorum(one) == partition_election_quorum(other) &&
           one->row->replica_count == other->row->replica_count &&
           copies_needed(one) == copies_needed(other);
}

static void group_add(struct group *group, const struct snapshot_partition *partition)
{
    size_t bytes = strlen(group->names);
    if (group->count++ < NAMED_MAX) {
        (void)snprintf(group->names + bytes, sizeof group->names - bytes, "%s%s",
                       bytes > 0 ? ", " : "", partition->name);
    }
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = view_voter(partition, index);
        group->since_ms = MAX(replica->status.since_ms, group->since_ms);
        group->failed_elections = MAX(replica->status.failed_elections, group->failed_elections);
    }
}

/* Append the partition names of @group: "orders-0, orders-1 and 7 more". */
static void put_group(const struct group *group, char *text)
{
    finding_say(text, "%s", group->names);
    if (group->count > NAMED_MAX) {
        finding_say(text, " and %" PRIu32 " more", group->count - NAMED_MAX);
    }
}

/* Return whether @node hosts a replica of @partition that is available (if @serves) or unavailable
 * (if not). */
static bool hosts_replica(const struct view *view,
                          const struct snapshot_partition *partition,
                          const struct view_node *node,
                          bool serves)
{
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = view_voter(partition, index);
        if (node_id_equal(replica->node, node->row->node)) {
            return is_available(view, replica) == serves;
        }
    }
    return false;
}

/* Append the nodes whose replica of @partition is available (if @serves) or unavailable (if not):
 * "node 2", "nodes 2 and 3". */
static void put_nodes(const struct view *view,
                      const struct snapshot_partition *partition,
                      bool serves,
                      char *text)
{
    uint32_t count = 0;
    uint32_t put = 0;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        count += hosts_replica(view, partition, &view->nodes[index], serves);
    }
    finding_say(text, count == 1 ? "node " : count == 0 ? "no node" : "nodes ");
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        if (hosts_replica(view, partition, &view->nodes[index], serves)) {
            const char *comma = put == 0 ? "" : put + 1 == count ? " and " : ", ";
            finding_say(text, "%s%" PRId32, comma, view->nodes[index].row->node.value);
            put++;
        }
    }
}

/* Append advice for bringing back @missing replicas of @partition. */
static void put_recovery_advice(const struct view *view,
                                const struct snapshot_partition *partition,
                                uint32_t missing,
                                char *text)
{
    uint32_t silent = partition->row->replica_count - available_count(view, partition);
    finding_say(text, "Bring ");
    if (missing < silent) {
        finding_say(text, "%s of ", missing == 1 ? "one" : format_count(missing).text);
    }
    put_nodes(view, partition, false, text);
    finding_say(text,
                " back with the original disk. The acknowledged records are on it, and recovery "
                "is automatic.");
}

/* Append the nodes that are up but have lost their replica. Return whether there are any. */
static bool put_lost_replicas(const struct snapshot_partition *partition, char *text)
{
    bool has_any = false;
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        if (has_lost_replica(&partition->replicas[index])) {
            finding_say(text, " Node %" PRId32 " is up but has lost its replica.",
                        partition->replicas[index].node.value);
            has_any = true;
        }
    }
    return has_any;
}

static bool reports_lack_of_files(const struct view_node *node)
{
    for (uint32_t number = 0; number < node->problem_count; number++) {
        if (node->problems[number].status.cause == CAUSE_NO_FILES) {
            return true;
        }
    }
    return false;
}

/* Return a node that lacks the file descriptors to open its replica of @partition, or 0. */
static int32_t find_node_without_files(const struct view *view,
                                       const struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = view_voter(partition, index);
        const struct view_node *node =
            replica->has_response ? NULL : view_find_node(view, replica->node);
        if (node && reports_lack_of_files(node)) {
            return replica->node.value;
        }
    }
    return 0;
}

/* -- Findings -- */

static void report_leaderless(const struct view *view,
                              const struct group *group,
                              struct findings *findings)
{
    struct finding *finding = finding_add(findings, "no_leader");
    const struct snapshot_partition *partition = group->first;
    uint32_t needed = partition_election_quorum(partition);
    uint32_t serving = available_count(view, partition);
    put_group(group, finding->what);
    finding_say(finding->what, " ha%s no leader", group->count == 1 ? "s" : "ve");
    if (group->since_ms > 0) {
        finding_say(finding->what, ", for %s", format_span(group->since_ms).text);
    }
    finding_say(finding->what, partition == view->meta ? ": topics cannot be created or changed."
                                                       : ": reads and writes fail.");
    int32_t limited = find_node_without_files(view, partition);
    if (serving < needed && limited > 0) {
        finding_say(finding->why,
                    "Node %" PRId32
                    " is up, but has run out of file descriptors and cannot open its replica.",
                    limited);
        finding_say(
            finding->next,
            "Raise that node's limit on open files (ulimit -n, or LimitNOFILE in systemd).");
        return;
    }
    int32_t awaited = awaited_node(view, partition);
    if (serving >= needed && awaited > 0) {
        finding_say(finding->why,
                    "Replicas crashed after acknowledging unsynced writes; those records may now "
                    "exist only on node %" PRId32 ".",
                    awaited);
        (void)put_lost_replicas(partition, finding->why);
        finding_say(finding->next,
                    "Bring node %" PRId32
                    " back with the original disk; recovery is automatic. If that disk is "
                    "permanently lost, run pyralog cluster elect --without=%" PRId32 ".",
                    awaited, awaited);
        return;
    }
    finding_say(finding->why, "An election needs %" PRIu32 " of %s; ", needed,
                plural(partition->row->replica_count, "replica").text);
    if (serving < needed) {
        finding_say(finding->why, "%s", serving > 0 ? "only " : "");
        put_nodes(view, partition, true, finding->why);
        finding_say(finding->why, serving > 1 ? " are available." : " is available.");
        put_recovery_advice(view, partition, needed - serving, finding->next);
        if (put_lost_replicas(partition, finding->why)) {
            finding_say(finding->next,
                        " If the old disks are permanently lost, run pyralog cluster elect.");
        }
        return;
    }
    finding_say(finding->why, "%" PRIu32 " are available", serving);
    if (group->failed_elections > 0) {
        finding_say(finding->why, ", and %" PRIu32 " elections have failed",
                    group->failed_elections);
    }
    finding_say(finding->why, ".");
    finding_say(finding->next,
                "Retry in a few seconds. If the problem persists, check the network between "
                "the nodes, and their logs.");
}

static void report_under_quorum(const struct view *view,
                                const struct group *group,
                                struct findings *findings)
{
    struct finding *finding = finding_add(findings, "no_appends");
    const struct snapshot_partition *partition = group->first;
    uint32_t wanted = copies_needed(partition);
    uint32_t serving = available_count(view, partition);
    put_group(group, finding->what);
    finding_say(finding->what, " can be read, but reject%s appends.", group->count == 1 ? "s" : "");
    finding_say(finding->why, "%s %s, and only ",
                wanted > (uint32_t)rules_of(partition).write_quorum ? "min.insync.replicas requires"
                                                                    : "The write quorum is",
                plural(wanted, "replica").text);
    put_nodes(view, partition, true, finding->why);
    finding_say(finding->why, serving == 1 ? " is available." : " are available.");
    put_recovery_advice(view, partition, wanted - serving, finding->next);
}

/* Report the partition at @index, and all others with the same problem, as one finding. */
static void report_group(const struct diagnosis *diagnosis,
                         uint32_t index,
                         struct findings *findings)
{
    const struct view *view = diagnosis->now;
    const struct snapshot_partition *one = &view->partitions[index];
    struct group group = {.first = one};
    for (uint32_t other = diagnosis->first; other < index; other++) {
        if (has_same_problem(view, one, &view->partitions[other]) &&
            partition_before(diagnosis, &view->partitions[other])) {
            return; /* Already reported together with an earlier partition. */
        }
    }
    for (; index < diagnosis->first + diagnosis->count; index++) {
        if (has_same_problem(view, one, &view->partitions[index])) {
            group_add(&group, &view->partitions[index]);
        }
    }
    if (trouble_of(view, one) == TROUBLE_LEADER) {
        report_leaderless(view, &group, findings);
    } else {
        report_under_quorum(view, &group, findings);
    }
}

static void report_failed_replicas(const struct snapshot_partition *partition,
                                   struct findings *findings)
{
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        if (!replica->has_response || replica->status.role != REPORTED_STOPPED) {
            continue;
        }
        struct finding *finding = finding_add(findings, "replica_failed");
        finding_say(finding->what, "The replica of %s on node %" PRId32 " has failed.",
                    partition->name, replica->node.value);
        finding_say(finding->why, "%s", replica->status.error);
        finding_say(
            finding->next,
            "Restart node %" PRId32
            ". If that does not help, start it with an empty data directory so that it replicates "
            "from the others. Keep the old directory, which may hold additional records.",
            replica->node.value);
    }
}

/* Report @partition if it had uncommitted records at the previous status poll and its high
 * watermark has not advanced since. */
static void report_stalled_appends(const struct diagnosis *diagnosis,
                                   const struct snapshot_partition *partition,
                                   struct findings *findings)
{
    const struct view_replica *leader = view_find_leader(partition);
    const struct view_replica *before = leader_before(diagnosis, partition);
    bool is_stuck = leader && before && leader->status.committed == before->status.committed &&
                    before->status.end > before->status.committed;
    /* With a relaxed sync policy, records are committed only when their fsync is due. */
    const struct wire_settings *settings = &partition->topic->settings;
    bool may_wait = settings->sync != 0 && settings->sync_interval_ms > CONFIRM_MS / 2;
    if (!is_stuck || may_wait || trouble_of(diagnosis->now, partition) != TROUBLE_NONE) {
        return;
    }
    struct finding *finding = finding_add(findings, "appends_stalled");
    finding_say(finding->what,
                "Appends to %s are stalled: %s uncommitted on node %" PRId32 ", the leader.",
                partition->name,
                plural((uint64_t)(leader->status.end - leader->status.committed), "record").text,
                leader->node.value);
    finding_say(finding->why,
                "The write quorum is %s; the followers are up but are not acknowledging.",
                plural((uint32_t)rules_of(partition).write_quorum, "replica").text);
    finding_say(finding->next,
                "Fix any other problems reported here, and check the replicas' disks. To list "
                "the replicas, run pyralog topic describe %.*s.",
                (int)partition->topic->name.count, (const char *)partition->topic->name.data);
}

/* Return whether delayed uploads take a significant amount of space on a low or full disk. */
static bool backlog_fills_disk(const struct view *view, const struct view_node *node)
{
    uint64_t bytes = 0;
    for (uint32_t index = 0; node->counters.is_disk_low && index < view->partition_count; index++) {
        const struct view_replica *leader = view_find_leader(&view->partitions[index]);
        if (leader && leader->status.is_upload_delayed &&
            view_replica(leader->partition, node->row->node)) {
            bytes += leader->status.backlog_bytes;
        }
    }
    return bytes > node->counters.disk_free_bytes / 4;
}

/* Report the tiered partitions that @node leads and does not upload in time. */
static void report_uploads(const struct diagnosis *diagnosis,
                           const struct view_node *node,
                           bool fills_disk,
                           struct findings *findings)
{
    struct group group = {.count = 0};
    uint64_t bytes = 0;
    uint64_t age_ms = 0;
    bool is_growing = false;
    uint64_t left_ms = node->counters.disk_time_left_ns / NS_PER_MS;
    for (uint32_t index = diagnosis->first; index < diagnosis->first + diagnosis->count; index++) {
        const struct view_replica *leader = view_find_leader(&diagnosis->now->partitions[index]);
        if (leader && leader->status.is_upload_delayed &&
            node_id_equal(leader->node, node->row->node)) {
            const struct view_replica *before = leader_before(diagnosis, leader->partition);
            is_growing |= before && before->status.end < leader->status.end;
            group_add(&group, leader->partition);
            bytes += leader->status.backlog_bytes;
            age_ms = MAX(age_ms, leader->status.backlog_ms);
        }
    }
    if (group.count == 0) {
        return;
    }
    bool is_fenced = node->status.upload_cause == CAUSE_FOREIGN_STORE;
    bool is_wrong = node->status.upload_cause == CAUSE_WRONG_STORE;
    struct finding *finding = finding_add(
        findings, is_fenced || is_wrong || fills_disk ? "upload_blocked" : "upload_delayed");
    finding_say(finding->what, "Node %" PRId32 " %s ", node->row->node.value,
                node->status.upload_error[0] ? "cannot upload" : "is behind in uploading");
    put_group(&group, finding->what);
    if (bytes > 0) {
        finding_say(finding->what, ": %s is waiting, and the oldest record has waited %s",
                    format_bytes(bytes).text, format_span(age_ms).text);
    }
    finding_say(finding->what, fills_disk ? ". The backlog is filling the disks." : ".");
    finding_say(finding->why, "%s.",
                node->status.upload_error[0]
                    ? node->status.upload_error
                    : "The object store is slow, a transaction is still open, or old records are "
                      "being uploaded for the first time");
    if (is_wrong) {
        finding_say(finding->next,
                    "Restart the node with the store that has the data, or with a complete copy of "
                    "it. If that store is lost, see the tiered storage guide.");
        return;
    }
    finding_say(
        finding->next,
        is_fenced ? "Uploads will not resume, and old records may become unreadable here. If the "
                    "other cluster has replaced this one, move the clients there and stop this one."
                  : "Test the object store with pyralog doctor. Uploads are retried, "
                    "and the backlog stays on disk until they succeed.");
    if (is_growing && left_ms > 0 && left_ms < UINT64_C(24) * 3600 * 1000) {
        finding_say(finding->next, " At the current rate, the node's disk will be full in %s.",
                    format_span(left_ms).text);
    }
}

/* Warn of the partitions that have one replica, although other nodes could hold more. */
static void report_single_replicas(const struct diagnosis *diagnosis, struct findings *findings)
{
    const struct view *view = diagnosis->now;
    struct group group = {.count = 0};
    uint32_t node_count = 0;

    for (uint32_t index = 0; index < view->response->node_count; index++) {
        node_count += !view->response->nodes[index].is_leaving;
    }
    for (uint32_t index = diagnosis->first; index < diagnosis->first + diagnosis->count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        /* The cluster adds replicas to its internal topics by itself. */
        if (partition->row->replica_count == 1 &&
            !cluster_topic_is_internal(partition->topic->name)) {
            group_add(&group, partition);
        }
    }
    if (node_count < 2 || group.count == 0) {
        return;
    }
    struct finding *finding = finding_add(findings, "single_replica");
    put_group(&group, finding->what);
    finding_say(finding->what,
                " ha%s only one replica, although the cluster has %" PRIu32 " nodes.",
                group.count == 1 ? "s" : "ve", node_count);
    finding_say(finding->why, "Such a partition is unavailable while its node is down, and is lost "
                              "with that node's disk.");
    finding_say(finding->next,
                "Unless that is intended, run pyralog topic alter --replicas=%" PRIu32 " TOPIC.",
                MIN(node_count, 3));
}

void diagnosis_collect(const struct diagnosis *diagnosis, struct findings *findings)
{
    const struct view *view = diagnosis->now;
    ASSERT(diagnosis->first + diagnosis->count <= view->partition_count + 1);
    *findings = (struct findings){.count = 0};
    bool fills_disk = false;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        fills_disk |= backlog_fills_disk(view, &view->nodes[index]);
    }
    for (uint32_t index = 0; fills_disk && index < view->response->node_count; index++) {
        report_uploads(diagnosis, &view->nodes[index], true, findings); /* The cause goes first. */
    }
    diagnose_nodes(diagnosis, findings);
    for (uint32_t index = 0; !fills_disk && index < view->response->node_count; index++) {
        report_uploads(diagnosis, &view->nodes[index], false, findings);
    }
    for (uint32_t index = diagnosis->first; index < diagnosis->first + diagnosis->count; index++) {
        if (trouble_of(view, &view->partitions[index]) != TROUBLE_NONE &&
            partition_before(diagnosis, &view->partitions[index])) {
            report_group(diagnosis, index, findings);
        }
        report_failed_replicas(&view->partitions[index], findings);
        report_stalled_appends(diagnosis, &view->partitions[index], findings);
    }
    report_single_replicas(diagnosis, findings);
}
