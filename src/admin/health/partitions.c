/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Diagnoses partition problems: no leader, too few replicas, failed replicas and stalled appends.
 * Partitions with the same problem and the same unavailable nodes are reported together.
 */
#include <inttypes.h>
#include <string.h>

#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "base/parse.h"
#include "base/time_units.h"
#include "metadata/topics.h"
#include "quorum/sizes.h"
#include "wire/topic_row.h"

/* Maximum number of partitions that the report lists by name for one problem. */
enum { NAMED_MAX = 3 };

static const struct node_id no_node;

/* -- Predicates -- */

const struct reported_replica *partition_old_quorums(const struct snapshot_partition *partition)
{
    const struct view_replica *leader = view_find_leader(partition);
    const struct reported_replica *best = leader ? &leader->status : nullptr;

    for (uint32_t index = 0; !leader && index < partition->all_replica_count; index++) {
        const struct reported_replica *status = &partition->replicas[index].status;
        if (status->is_written && !status->is_learner && (!best || status->end > best->end)) {
            best = status;
        }
    }
    return best && best->old_voter_count > 0 ? best : nullptr;
}

/* Return the quorum sizes of @partition, which are configured per topic. A reassignment can give
 * one partition of several another replica count than its topic, so the sizes are adapted to that
 * count. They are not adapted if the topic has only one partition. That includes the metadata log,
 * whose `row` may not list all voters. Until a change is complete, the old sizes are in force. */
static struct quorum_rules rules_of(const struct snapshot_partition *partition)
{
    const struct wire_topic *topic = partition->topic;
    const struct reported_replica *old = partition_old_quorums(partition);
    if (old) {
        return (struct quorum_rules){.voter_count = (int32_t)old->old_voter_count,
                                     .write_quorum = (int32_t)old->old_write_quorum,
                                     .read_quorum = (int32_t)old->old_read_quorum,
                                     .unclean_election = topic->unclean_election};
    }
    const struct quorum_rules rules = {.voter_count = (int32_t)topic->replication_factor,
                                       .write_quorum = (int32_t)topic->write_quorum,
                                       .read_quorum = (int32_t)topic->read_quorum,
                                       .unclean_election = topic->unclean_election};
    return partition->topic->partition_count > 1
               ? quorum_rules_for(rules, (int32_t)partition->row->replica_count)
               : rules;
}

/* Return how many replicas must store a write with acks=all: the topic's configured write quorum or
 * min.insync.replicas, whichever is larger. */
static uint32_t copies_needed(const struct snapshot_partition *partition)
{
    const struct wire_topic *topic = partition->topic;
    int64_t least = 0;
    for (uint32_t index = 0; index < topic->config_count; index++) {
        if (bytes_equal(topic->configs[index].name, bytes_of_text("min.insync.replicas"))) {
            char digits[24];
            struct strbuf text = strbuf_of(digits, sizeof digits);
            strbuf_put_bytes(&text, topic->configs[index].value);
            IGNORE_ERROR(parse_number(digits, (struct parse_range){1, INT32_MAX}, &least, nullptr),
                         "the controller has validated the setting");
        }
    }
    least = MIN(least, partition->row->replica_count);
    return (uint32_t)MAX(least, rules_of(partition).write_quorum);
}

bool node_is_seen_by_peers(const struct view *view, struct node_id node)
{
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        if (node_sees_peer(&view->nodes[index], node)) {
            return true;
        }
    }
    return false;
}

bool replica_serves(const struct view *view, const struct view_replica *replica)
{
    return replica->has_response ? replica->status.role != REPORTED_STOPPED
                                 : node_is_seen_by_peers(view, replica->node);
}

/* Return whether the leader of @partition has a smaller quorum since a forced election. It reports
 * only one of the excluded nodes. But it needs all voters that are left, so any voter that is down
 * or has stopped is an excluded one. */
static bool has_reduced_quorum(const struct snapshot_partition *partition)
{
    const struct view_replica *leader = view_find_leader(partition);
    return leader && leader->status.excluded.value > 0;
}

bool node_is_declared_lost(const struct view *view, struct node_id node)
{
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        if (has_reduced_quorum(partition) && view_replica(partition, node)) {
            return true;
        }
    }
    return false;
}

const struct snapshot_partition *partition_before(const struct diagnosis *diagnosis,
                                                  const struct snapshot_partition *partition)
{
    const struct snapshot_partition *before =
        view_find_partition(diagnosis->before, partition->name);
    return before && log_id_equal(&before->row->log, &partition->row->log) ? before : nullptr;
}

const struct view_replica *partition_leader_before(const struct diagnosis *diagnosis,
                                                   const struct snapshot_partition *partition)
{
    const struct snapshot_partition *before = partition_before(diagnosis, partition);
    return before ? view_find_leader(before) : nullptr;
}

bool replica_awaits_repair(const struct view_replica *replica)
{
    const struct view_replica *leader = view_find_leader(replica->partition);
    return replica->status.is_damaged && leader && !leader->status.is_damaged;
}

bool replica_is_in_sync(const struct diagnosis *diagnosis, const struct view_replica *replica)
{
    const struct view_replica *leader = partition_leader_before(diagnosis, replica->partition);
    /* A replica that has caught up with the current leader also counts as in sync. The leader may
     * have changed since the earlier snapshot, and the new one's log can be shorter. */
    bool has_caught_up = !leader || replica->status.end >= leader->status.end ||
                         view_lag(replica->partition, replica) == 0;
    return replica->has_response && !replica->cannot_write && !replica_awaits_repair(replica) &&
           has_caught_up;
}

bool partition_is_in_sync(const struct diagnosis *diagnosis,
                          const struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        if (replica->status.is_joining || replica->status.role == REPORTED_STOPPED ||
            !replica_is_in_sync(diagnosis, replica)) {
            return false;
        }
    }
    return partition->leader.value > 0;
}

uint32_t partition_election_quorum(const struct snapshot_partition *partition)
{
    const struct quorum_rules rules = rules_of(partition);
    if (quorum_rules_check(&rules, nullptr) != PYR_OK) {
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
    bool is_changing = partition_old_quorums(partition) != nullptr;
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        bool serves = !node_id_equal(replica->node, gone) && !replica->status.is_joining &&
                      replica_serves(diagnosis->now, replica);
        if (!serves) {
            continue;
        }
        serving++;
        if (replica->status.is_changing) {
            is_changing = true;
        }
        if (!replica->status.is_recovering && replica_is_in_sync(diagnosis, replica)) {
            in_sync++;
        }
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
        if (partition->replicas[index].status.is_written) {
            has_begun = true;
        }
    }
    bool is_missing = has_begun && replica->is_up && !replica->has_response;
    return (replica->status.is_joining || is_missing) && partition->leader.value == 0 &&
           partition->row->leaving_count == 0;
}

bool replica_is_blank(const struct view_replica *replica)
{
    /* A replica that does not respond may still have the records. */
    return replica->has_response && replica->status.is_joining && !replica->status.is_written;
}

bool partition_is_lost(const struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        if (!replica_is_blank(&partition->replicas[index])) {
            return false;
        }
    }
    return partition->leader.value == 0;
}

static bool is_available(const struct view *view, const struct view_replica *replica)
{
    return replica_serves(view, replica) && !has_lost_replica(replica);
}

static uint32_t available_count(const struct view *view, const struct snapshot_partition *partition)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        if (is_available(view, view_voter(partition, index))) {
            count++;
        }
    }
    return count;
}

bool partition_may_lose_records(const struct view *view, const struct snapshot_partition *partition)
{
    const struct quorum_rules rules = rules_of(partition);
    int32_t lost_count = 0;

    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        if (!is_available(view, replica) || replica->status.is_recovering) {
            lost_count++;
        }
    }
    bool is_valid =
        quorum_rules_check(&rules, nullptr) == PYR_OK && lost_count <= rules.voter_count;
    return !is_valid ||
           quorum_judge_disk_loss(&rules, lost_count) == QUORUM_DISK_LOSS_MAY_LOSE_RECORDS;
}

/* Return a bitmask of the nodes whose replica of @partition is unavailable. */
static uint32_t unavailable_nodes(const struct view *view,
                                  const struct snapshot_partition *partition)
{
    uint32_t silent = 0;
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        const struct view_node *node = view_find_node(view, replica->node);
        if (node && !is_available(view, replica)) {
            silent |= 1U << ((uint32_t)(node - view->nodes) % 32);
        }
    }
    return silent;
}

static bool can_store(const struct view *view, const struct view_replica *replica)
{
    return is_available(view, replica) && !replica->cannot_write;
}

static uint32_t storing_count(const struct view *view, const struct snapshot_partition *partition)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        if (can_store(view, view_voter(partition, index))) {
            count++;
        }
    }
    return count;
}

/* Return a bitmask of the nodes whose replica of @partition has a full or hung disk. */
static uint32_t unwritable_nodes(const struct view *view,
                                 const struct snapshot_partition *partition)
{
    uint32_t nodes = 0;
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        const struct view_node *node = view_find_node(view, replica->node);
        if (node && replica->cannot_write) {
            nodes |= 1U << ((uint32_t)(node - view->nodes) % 32);
        }
    }
    return nodes;
}

enum trouble {
    TROUBLE_NONE,
    TROUBLE_LEADER, /* No leader. */
    /* Appends fail: fewer replicas are available than the write quorum or min.insync.replicas. */
    TROUBLE_APPENDS,
    TROUBLE_DISKS, /* Appends fail: full or hung disks leave less than a write quorum. */
    /* Like TROUBLE_DISKS, but reads fail too, because the leader has yet to commit the first batch
     * of its epoch. */
    TROUBLE_READS,
    TROUBLE_COPYING, /* Appends fail until replaced disks have copied the log. */
};

static enum trouble trouble_of(const struct view *view, const struct snapshot_partition *partition)
{
    if (partition->leader.value == 0) {
        return TROUBLE_LEADER;
    }
    if (has_reduced_quorum(partition)) {
        return TROUBLE_NONE; /* report_reduced_quorums() has the advice for this case. */
    }
    const struct view_replica *leader = view_find_leader(partition);
    if (leader && leader->status.awaits_new_disks) {
        return TROUBLE_COPYING;
    }
    bool lacks_disks = leader && unwritable_nodes(view, partition) != 0 &&
                       storing_count(view, partition) < (uint32_t)rules_of(partition).write_quorum;
    if (lacks_disks && leader->status.is_refusing) {
        return TROUBLE_READS;
    }
    if (available_count(view, partition) < copies_needed(partition)) {
        return TROUBLE_APPENDS;
    }
    /* The finding about the leader's own disk already says that appends fail. Internal logs may use
     * the reserve of a full disk. */
    bool is_internal = partition == view->meta || topic_is_own(partition->topic->name);
    if (lacks_disks && !leader->cannot_write && !is_internal) {
        return TROUBLE_DISKS;
    }
    return TROUBLE_NONE;
}

bool partition_lacks_quorum(const struct view *view, const struct snapshot_partition *partition)
{
    return trouble_of(view, partition) != TROUBLE_NONE;
}

static bool has_stopped_voter(const struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        if (replica->has_response && replica->status.role == REPORTED_STOPPED) {
            return true;
        }
    }
    return false;
}

/* Return a node that a replica of @partition needs to hear from before it can finish its recovery,
 * or 0 if there is none. Prefer a node that is unavailable. */
static int32_t awaited_node(const struct view *view, const struct snapshot_partition *partition)
{
    int32_t node = 0;
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        struct node_id awaited = partition->replicas[index].status.awaited;
        if (awaited.value <= 0) {
            continue;
        }
        const struct view_replica *replica = view_replica(partition, awaited);
        bool is_reporting = replica && replica->has_response && !replica->status.is_joining;
        if (!is_reporting || !is_available(view, replica)) {
            return awaited.value;
        }
        /* Keep looking, because an awaited node that is unavailable takes priority. */
        if (node == 0) {
            node = awaited.value;
        }
    }
    return node;
}

/* Return a node that is up but has not created or opened its replica of @partition, if only such
 * replicas keep the partition from electing a leader. Otherwise return 0. */
static int32_t find_unopened_replica(const struct view *view,
                                     const struct snapshot_partition *partition)
{
    uint32_t needed = partition_election_quorum(partition);
    uint32_t running = 0;
    uint32_t unopened = 0;
    int32_t node = 0;

    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        if (replica->is_up && !replica->has_response && !has_lost_replica(replica)) {
            unopened++;
            node = replica->node.value;
        } else if (is_available(view, replica)) {
            running++;
        }
    }
    return running < needed && running + unopened >= needed ? node : 0;
}

/* Return whether @partition lacks only lost replicas, and so few that the others have every
 * record. */
static bool recovers_by_itself(const struct view *view, const struct snapshot_partition *partition)
{
    uint32_t lost_count = 0;

    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        if (has_lost_replica(view_voter(partition, index))) {
            lost_count++;
        }
    }
    return lost_count > 0 &&
           lost_count + available_count(view, partition) == view_voter_count(partition) &&
           !partition_may_lose_records(view, partition);
}

bool metadata_lacks_leader(const struct view *view)
{
    return view->meta && view->meta->leader.value == 0;
}

/* Return whether the metadata log has lost so many replicas that it cannot elect a leader, even if
 * all nodes are up. */
static bool metadata_lacks_disks(const struct view *view)
{
    uint32_t intact_count = 0;

    if (!metadata_lacks_leader(view)) {
        return false;
    }
    for (uint32_t index = 0; index < view_voter_count(view->meta); index++) {
        if (!has_lost_replica(view_voter(view->meta, index))) {
            intact_count++;
        }
    }
    return intact_count < view->meta->row->replica_count &&
           intact_count < partition_election_quorum(view->meta);
}

static bool has_same_problem(const struct view *view,
                             const struct snapshot_partition *one,
                             const struct snapshot_partition *other)
{
    enum trouble trouble = trouble_of(view, one);
    bool names_disks = trouble == TROUBLE_DISKS || trouble == TROUBLE_READS;

    /* The advice for lost partitions names their topic. */
    if (partition_is_lost(one) || partition_is_lost(other)) {
        return partition_is_lost(one) && partition_is_lost(other) && one->topic == other->topic;
    }
    return (one == view->meta) == (other == view->meta) && trouble == trouble_of(view, other) &&
           (!names_disks || unwritable_nodes(view, one) == unwritable_nodes(view, other)) &&
           unavailable_nodes(view, one) == unavailable_nodes(view, other) &&
           has_stopped_voter(one) == has_stopped_voter(other) &&
           recovers_by_itself(view, one) == recovers_by_itself(view, other) &&
           find_unopened_replica(view, one) == find_unopened_replica(view, other) &&
           awaited_node(view, one) == awaited_node(view, other) &&
           partition_election_quorum(one) == partition_election_quorum(other) &&
           view_voter_count(one) == view_voter_count(other) &&
           copies_needed(one) == copies_needed(other) &&
           (trouble != TROUBLE_LEADER ||
            partition_may_lose_records(view, one) == partition_may_lose_records(view, other));
}

void partition_group_add(struct partition_group *group, const struct snapshot_partition *partition)
{
    size_t bytes = strlen(group->names);
    if (group->count++ < NAMED_MAX) {
        (void)snprintf(group->names + bytes, sizeof group->names - bytes, "%s%s",
                       bytes > 0 ? ", " : "", partition->name);
    }
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        group->since_ms = MAX(replica->status.since_ms, group->since_ms);
        group->failed_elections = MAX(replica->status.failed_elections, group->failed_elections);
    }
}

struct phrase partition_group_name(const struct partition_group *group)
{
    struct phrase phrase = {""};

    phrase_add(&phrase, "%s", group->names);
    if (group->count > NAMED_MAX) {
        phrase_add(&phrase, " and %" PRIu32 " more", group->count - NAMED_MAX);
    }
    return phrase;
}

typedef bool replica_filter_fn(const struct view *view, const struct view_replica *replica);

static bool is_unavailable(const struct view *view, const struct view_replica *replica)
{
    return !is_available(view, replica);
}

/* Return whether @replica is unavailable, and its node may have a disk with the records. A node
 * that a reassignment is adding never had one. */
static bool may_return_with_copy(const struct view *view, const struct view_replica *replica)
{
    bool is_being_added = replica->partition->row->is_moving && replica_is_blank(replica);
    return is_unavailable(view, replica) && !is_being_added;
}

/* Return whether @node hosts a replica of @partition that passes @filter. */
static bool hosts_replica(const struct view *view,
                          const struct snapshot_partition *partition,
                          const struct view_node *node,
                          replica_filter_fn *filter)
{
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        if (node_id_equal(replica->node, node->row->node)) {
            return filter(view, replica);
        }
    }
    return false;
}

/* Append the nodes whose replica of @partition passes @filter: "node 2", "nodes 2 and 3". */
static void put_nodes(const struct view *view,
                      const struct snapshot_partition *partition,
                      replica_filter_fn *filter,
                      struct phrase *phrase)
{
    uint32_t count = 0;
    uint32_t put = 0;
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        if (hosts_replica(view, partition, &view->nodes[index], filter)) {
            count++;
        }
    }
    if (count == 0) {
        phrase_add(phrase, "no node");
    } else {
        phrase_add(phrase, "%s", count == 1 ? "node " : "nodes ");
    }
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        if (hosts_replica(view, partition, &view->nodes[index], filter)) {
            const char *separator = put + 1 == count ? " and " : ", ";
            const char *comma = put == 0 ? "" : separator;
            phrase_add(phrase, "%s%" PRId32, comma, view->nodes[index].row->node.value);
            put++;
        }
    }
}

/* Return "only node 2 is available", or the like. */
static struct phrase name_available(const struct view *view, const struct partition_group *group)
{
    struct phrase phrase = {""};
    uint32_t count = available_count(view, group->first);

    phrase_add(&phrase, "%s", count > 0 ? "only " : "");
    if (group->has_different_nodes) {
        phrase_add(&phrase, "%s of each", plural(count, "replica").text);
    } else {
        put_nodes(view, group->first, is_available, &phrase);
    }
    phrase_add(&phrase, "%s", count > 1 ? " are available" : " is available");
    return phrase;
}

/* Return a phrase that names the nodes which must come back for @partition to have @needed
 * replicas, such as "one of nodes 2 and 3". */
static struct phrase name_needed(const struct view *view,
                                 const struct snapshot_partition *partition,
                                 uint32_t needed)
{
    struct phrase phrase = {""};
    uint32_t missing = needed - available_count(view, partition);

    if (needed < view_voter_count(partition)) {
        phrase_add(&phrase, "%s of ", missing == 1 ? "one" : format_count(missing).text);
    }
    put_nodes(view, partition, is_unavailable, &phrase);
    return phrase;
}

/* Return a sentence for each node that is up but has lost its replica of @partition. */
static struct phrase name_lost_replicas(const struct snapshot_partition *partition)
{
    /* A replica that a reassignment is adding looks like a lost one. */
    const char *state = partition->row->is_moving ? "has no complete copy" : "has lost its replica";
    struct phrase phrase = {""};

    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        if (has_lost_replica(&partition->replicas[index])) {
            phrase_add(&phrase, " Node %" PRId32 " is up but %s.",
                       partition->replicas[index].node.value, state);
        }
    }
    return phrase;
}

/* Return the ids of the nodes whose replica of @partition is unavailable, in the form of a
 * command-line argument: "2,3". */
static struct phrase list_unavailable(const struct view *view,
                                      const struct snapshot_partition *partition)
{
    struct phrase phrase = {""};

    for (uint32_t index = 0; index < view->response->node_count; index++) {
        if (hosts_replica(view, partition, &view->nodes[index], is_unavailable)) {
            phrase_add(&phrase, "%s%" PRId32, phrase.text[0] ? "," : "",
                       view->nodes[index].row->node.value);
        }
    }
    return phrase;
}

bool node_reports_cause(const struct view_node *node, enum problem_cause cause)
{
    for (uint32_t number = 0; number < node->problem_count; number++) {
        if (node->problems[number].status.cause == cause) {
            return true;
        }
    }
    return false;
}

/* Return a node that lacks the file descriptors to open its replica of @partition, or 0. */
static int32_t find_node_without_files(const struct view *view,
                                       const struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        const struct view_node *node =
            replica->has_response ? nullptr : view_find_node(view, replica->node);
        if (node && node_reports_cause(node, CAUSE_NO_FILES)) {
            return replica->node.value;
        }
    }
    return 0;
}

/* -- Findings -- */

static struct phrase describe_leaderless(const struct view *view,
                                         const struct partition_group *group)
{
    struct phrase phrase = {""};

    phrase_add(&phrase, "%s %s no leader", partition_group_name(group).text,
               group->count == 1 ? "has" : "have");
    if (group->since_ms > 0) {
        phrase_add(&phrase, ", for %s", format_span(group->since_ms).text);
    }
    phrase_add(&phrase, "%s",
               group->first == view->meta
                   ? ": topics cannot be created or changed, and no replica can be replaced."
                   : ": reads and writes fail.");
    return phrase;
}

/* Return the rule in rules.def that explains why @partition has too few replicas to elect a
 * leader. */
static enum rule_id rule_of_election(const struct view *view,
                                     const struct snapshot_partition *partition)
{
    if (has_stopped_voter(partition)) {
        return RULE_ELECTION_LACKS_REPLICAS;
    }
    if (recovers_by_itself(view, partition)) {
        return RULE_ELECTION_WITHOUT_DISKS;
    }
    /* Replicas that have every record are enough to win an election, so they lack only W. */
    if (!partition_may_lose_records(view, partition)) {
        return RULE_ELECTION_LACKS_WRITE_QUORUM;
    }
    if (name_lost_replicas(partition).text[0] == '\0') {
        return RULE_ELECTION_LACKS_NODES;
    }
    /* Suggest a forced election only if some replica has survived. */
    return available_count(view, partition) > 0 ? RULE_ELECTION_LACKS_DISKS
                                                : RULE_ELECTION_LACKS_COPY;
}

static void report_leaderless(const struct diagnosis *diagnosis,
                              const struct partition_group *group)
{
    const struct view *view = diagnosis->now;
    const struct snapshot_partition *partition = group->first;
    const struct phrase what = describe_leaderless(view, group);
    const struct phrase lost = name_lost_replicas(partition);
    const struct node_id limited = {find_node_without_files(view, partition)};
    const struct node_id unopened = {find_unopened_replica(view, partition)};
    const struct node_id awaited = {awaited_node(view, partition)};
    uint32_t needed = partition_election_quorum(partition);
    uint32_t serving = available_count(view, partition);
    struct phrase failures = {""};

    if (group->failed_elections > 0) {
        phrase_add(&failures, ", and %" PRIu32 " elections have failed", group->failed_elections);
    }
    if (partition_is_lost(partition)) {
        REPORT(diagnosis, partition == view->meta ? RULE_METADATA_LOST : RULE_PARTITION_LOST,
               no_node, what.text, format_printable(partition->topic->name).text,
               list_unavailable(view, partition).text);
    } else if ((serving < needed || unopened.value > 0) && limited.value > 0) {
        REPORT(diagnosis, RULE_ELECTION_LACKS_FILES, limited, what.text);
    } else if (unopened.value > 0) {
        REPORT(diagnosis, RULE_ELECTION_AWAITS_REPLICA, unopened, what.text);
    } else if (serving < needed) {
        struct phrase holders = {""};
        put_nodes(view, partition, may_return_with_copy, &holders);
        REPORT(diagnosis, rule_of_election(view, partition), no_node, what.text,
               format_count(needed).text, plural(view_voter_count(partition), "replica").text,
               name_available(view, group).text, name_needed(view, partition, needed).text,
               lost.text, list_unavailable(view, partition).text, holders.text);
    } else if (awaited.value > 0) {
        REPORT(diagnosis, RULE_ELECTION_AWAITS_NODE, awaited, what.text, lost.text);
    } else if (partition->all_replica_count == 1) {
        REPORT(diagnosis, RULE_ONLY_REPLICA_NOT_LEADING, no_node, what.text);
    } else {
        REPORT(diagnosis, RULE_ELECTION_PENDING, no_node, what.text, format_count(needed).text,
               plural(view_voter_count(partition), "replica").text, format_count(serving).text,
               failures.text);
    }
}

static void report_under_quorum(const struct diagnosis *diagnosis,
                                const struct partition_group *group)
{
    const struct view *view = diagnosis->now;
    const struct snapshot_partition *partition = group->first;
    uint32_t needed = copies_needed(partition);
    const char *limit = needed > (uint32_t)rules_of(partition).write_quorum
                            ? "min.insync.replicas requires"
                            : "The write quorum is";

    REPORT(diagnosis, has_stopped_voter(partition) ? RULE_APPENDS_LACK_REPLICAS : RULE_NO_APPENDS,
           no_node, partition_group_name(group).text, group->count == 1 ? "rejects" : "reject",
           limit, plural(needed, "replica").text, name_available(view, group).text,
           name_needed(view, partition, needed).text);
}

/* Append to @cause why @replica, on @node, cannot store records, and to @remedy what helps. */
static void put_obstacle(const struct view_node *node,
                         const struct view_replica *replica,
                         struct phrase *cause,
                         struct phrase *remedy)
{
    int32_t id = replica->node.value;

    if (!node->is_up) {
        phrase_add(cause, "node %" PRId32 " is down", id);
        phrase_add(remedy, "bring node %" PRId32 " back", id);
    } else if (!replica->cannot_write) {
        phrase_add(cause, "the replica on node %" PRId32 " has stopped", id);
        phrase_add(remedy, "follow the advice for node %" PRId32, id);
    } else if (node->counters.storage.full_ns > 0) {
        phrase_add(cause, "the disk of node %" PRId32 " is full", id);
        phrase_add(remedy, "free space on node %" PRId32, id);
    } else {
        phrase_add(cause, "the disk of node %" PRId32 " is hung", id);
        phrase_add(remedy, "repair the disk of node %" PRId32, id);
    }
}

/* Report with @rule that too few replicas of the partitions in @group can store records. */
static void report_lack_of_disks(const struct diagnosis *diagnosis,
                                 const struct partition_group *group,
                                 enum rule_id rule)
{
    const struct view *view = diagnosis->now;
    const struct snapshot_partition *partition = group->first;
    uint32_t needed = (uint32_t)rules_of(partition).write_quorum;
    bool is_one_enough = storing_count(view, partition) + 1 == needed;
    struct phrase causes = {""};
    struct phrase remedies = {""};

    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        const struct view_replica *replica = view_voter(partition, index);
        const struct view_node *node = view_find_node(view, replica->node);
        if (!node || can_store(view, replica)) {
            continue;
        }
        if (causes.text[0] != '\0') {
            phrase_add(&causes, ", and ");
            phrase_add(&remedies, ", %s ", is_one_enough ? "or" : "and");
        }
        put_obstacle(node, replica, &causes, &remedies);
    }
    REPORT(diagnosis, rule, no_node, partition_group_name(group).text,
           group->count == 1 ? "rejects" : "reject", plural(needed, "replica").text, causes.text,
           remedies.text);
}

/* Return whether each voter of @one is on a node that also has a replica of @other. */
static bool has_same_nodes(const struct snapshot_partition *one,
                           const struct snapshot_partition *other)
{
    for (uint32_t index = 0; index < view_voter_count(one); index++) {
        if (!view_replica(other, view_voter(one, index)->node)) {
            return false;
        }
    }
    return true;
}

/* Report the partition at @index, and all others with the same problem, as one finding. */
static void report_group(const struct diagnosis *diagnosis, uint32_t index)
{
    const struct view *view = diagnosis->now;
    const struct snapshot_partition *one = &view->partitions[index];
    struct partition_group group = {.first = one};
    for (uint32_t other = diagnosis->first; other < index; other++) {
        if (has_same_problem(view, one, &view->partitions[other]) &&
            partition_before(diagnosis, &view->partitions[other])) {
            return; /* Already reported together with an earlier partition. */
        }
    }
    for (; index < diagnosis->first + diagnosis->count; index++) {
        const struct snapshot_partition *other = &view->partitions[index];
        if (has_same_problem(view, one, other)) {
            partition_group_add(&group, other);
            group.has_different_nodes |= !has_same_nodes(one, other);
        }
    }
    enum trouble trouble = trouble_of(view, one);
    if (trouble == TROUBLE_LEADER) {
        report_leaderless(diagnosis, &group);
    } else if (trouble == TROUBLE_COPYING) {
        REPORT(diagnosis,
               metadata_lacks_leader(view) ? RULE_COPIES_AWAIT_METADATA : RULE_APPENDS_AWAIT_COPIES,
               no_node, partition_group_name(&group).text, group.count == 1 ? "rejects" : "reject");
    } else if (trouble == TROUBLE_READS) {
        report_lack_of_disks(diagnosis, &group, RULE_READS_LACK_DISKS);
    } else if (trouble == TROUBLE_DISKS) {
        report_lack_of_disks(diagnosis, &group, RULE_APPENDS_LACK_DISKS);
    } else {
        report_under_quorum(diagnosis, &group);
    }
}

bool partition_majority_has_diverged(const struct snapshot_partition *partition)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < view_voter_count(partition); index++) {
        if (view_voter(partition, index)->status.cause == CAUSE_LEADER_LACKS_DATA) {
            count++;
        }
    }
    return 2 * count > view_voter_count(partition);
}

/* Report the failed replicas of @partition. Skip a replica if a problem that was reported for its
 * whole node explains the failure. */
static void report_failed_replicas(const struct diagnosis *diagnosis,
                                   const struct snapshot_partition *partition)
{
    bool has_diverged = partition_majority_has_diverged(partition);
    bool is_replaceable = partition->leader.value > 0 && !has_diverged;

    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        bool has_stopped = replica->has_response && replica->status.role == REPORTED_STOPPED;
        if (has_stopped && (replica->status.cause == CAUSE_UNKNOWN || has_diverged)) {
            REPORT(diagnosis, is_replaceable ? RULE_REPLICA_FAILED : RULE_NEEDED_REPLICA_FAILED,
                   replica->node, partition->name, replica->status.error);
        }
    }
}

/* Report @partition if it had uncommitted records at the previous status poll and its high
 * watermark has not advanced since. */
static void report_stalled_appends(const struct diagnosis *diagnosis,
                                   const struct snapshot_partition *partition)
{
    const struct view_replica *leader = view_find_leader(partition);
    const struct view_replica *before = partition_leader_before(diagnosis, partition);
    bool is_stuck = leader && before && leader->status.committed == before->status.committed &&
                    before->status.end > before->status.committed;
    /* If the topic's sync policy delays fsync, records stay uncommitted until the next fsync is
     * due, which is not a stall. */
    const struct wire_topic *topic = partition->topic;
    bool may_wait = topic_number_of(topic, TOPIC_CONFIG_SYNC) != 0 &&
                    topic_number_of(topic, TOPIC_CONFIG_SYNC_INTERVAL_MS) > CONFIRM_MS / 2;
    if (!is_stuck || may_wait || trouble_of(diagnosis->now, partition) != TROUBLE_NONE) {
        return;
    }
    uint64_t record_count = (uint64_t)(leader->status.end - leader->status.committed);
    bool is_alone = partition->all_replica_count == 1;
    REPORT(diagnosis, is_alone ? RULE_ONLY_REPLICA_STALLED : RULE_APPENDS_STALLED, leader->node,
           partition->name, plural(record_count, "record").text,
           plural((uint32_t)rules_of(partition).write_quorum, "replica").text,
           format_printable(partition->topic->name).text);
}

/* Return whether the leader of @partition does not count the voter on @node, and the node is not
 * already replacing that voter with a new disk. */
static bool awaits_new_disk(const struct snapshot_partition *partition, struct node_id node)
{
    const struct view_replica *leader = view_find_leader(partition);
    const struct view_replica *replica = view_replica(partition, node);

    if (!replica || !has_reduced_quorum(partition)) {
        return false;
    }
    bool has_stopped = replica->has_response && replica->status.role == REPORTED_STOPPED;
    return !leader->status.is_changing && (!replica->is_up || has_stopped);
}

/* Report the partitions whose leaders have not counted @node since a forced election. */
static void report_reduced_quorums(const struct diagnosis *diagnosis, struct node_id node)
{
    struct partition_group group = {.count = 0};

    for (uint32_t index = diagnosis->first; index < diagnosis->first + diagnosis->count; index++) {
        const struct snapshot_partition *partition = &diagnosis->now->partitions[index];
        const struct snapshot_partition *before = partition_before(diagnosis, partition);
        if (before && awaits_new_disk(before, node) && awaits_new_disk(partition, node)) {
            partition_group_add(&group, partition);
        }
    }
    if (group.count > 0) {
        REPORT(diagnosis, RULE_QUORUM_REDUCED, node, partition_group_name(&group).text);
    }
}

void diagnose_lost_metadata(const struct diagnosis *diagnosis)
{
    const struct view *view = diagnosis->now;
    struct partition_group group = {.first = view->meta};

    if (metadata_lacks_disks(view)) {
        partition_group_add(&group, view->meta);
        report_leaderless(diagnosis, &group);
    }
}

void diagnose_partitions(const struct diagnosis *diagnosis)
{
    const struct view *view = diagnosis->now;

    for (uint32_t index = diagnosis->first; index < diagnosis->first + diagnosis->count; index++) {
        bool is_reported = &view->partitions[index] == view->meta && metadata_lacks_disks(view);
        if (!is_reported && trouble_of(view, &view->partitions[index]) != TROUBLE_NONE &&
            partition_before(diagnosis, &view->partitions[index])) {
            report_group(diagnosis, index);
        }
        report_failed_replicas(diagnosis, &view->partitions[index]);
        report_stalled_appends(diagnosis, &view->partitions[index]);
    }
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        report_reduced_quorums(diagnosis, view->nodes[index].row->node);
    }
}
