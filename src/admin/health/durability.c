/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Warns of topics that keep fewer copies than the operator probably expects.
 */
#include <inttypes.h>
#include <string.h>

#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "base/own_topics.h"
#include "client/admin/topics.h"
#include "metadata/topic_settings.h"

/* Warn of the partitions that have one replica, although other nodes could hold more. */
static void report_single_replicas(const struct diagnosis *diagnosis)
{
    const struct view *view = diagnosis->now;
    struct partition_group group = {.count = 0};
    uint32_t node_count = metadata_count_active_nodes(view->response);

    for (uint32_t index = diagnosis->first; index < diagnosis->first + diagnosis->count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        /* The cluster adds replicas to its internal topics by itself. */
        bool is_internal = topic_is_own(partition->topic->name);
        if (partition->row->replica_count == 1 && !is_internal && !partition_is_lost(partition)) {
            partition_group_add(&group, partition);
        }
    }
    if (node_count > 1 && group.count > 0) {
        REPORT(diagnosis, RULE_SINGLE_REPLICA, (struct node_id){0},
               partition_group_name(&group).text, group.count == 1 ? "has" : "have",
               format_count(node_count).text, format_count(MIN(node_count, 3)).text);
    }
}

/* Warn if @topic is weaker than the cluster's default, and no request has asked for that. It was
 * then created before the default was raised or the cluster grew. */
static void report_weak_topic(const struct diagnosis *diagnosis, const struct wire_topic *topic)
{
    const struct wire_metadata_response *cluster = diagnosis->now->response;
    const struct quorum_rules defaults = metadata_default_rules(cluster);
    const struct node_id no_node = {0};
    uint32_t count = topic->replication_factor;
    uint32_t write_quorum = (uint32_t)quorum_rules_inherit(defaults, (int32_t)count).write_quorum;
    uint32_t count_wanted = MIN(cluster->replication_factor, metadata_count_active_nodes(cluster));

    /* A single replica has its own finding. */
    if (count > 1 && count < count_wanted &&
        !topic_setting_of(topic, TOPIC_CONFIG_FEWER_REPLICAS).is_set) {
        REPORT(diagnosis, RULE_FEWER_REPLICAS, no_node, format_printable(topic->name).text,
               format_count(count).text, format_count(cluster->replication_factor).text,
               format_count(count_wanted).text);
    } else if (topic->write_quorum < write_quorum &&
               !topic_setting_of(topic, TOPIC_CONFIG_WRITE_QUORUM).is_set) {
        REPORT(diagnosis, RULE_LOWER_WRITE_QUORUM, no_node, format_printable(topic->name).text,
               format_count(topic->write_quorum).text, format_count(write_quorum).text);
    }
}

/* Warn if a change of the quorums of @partition is pending while one of its nodes is down. Return
 * whether that is so. */
static bool report_pending_quorums(const struct diagnosis *diagnosis,
                                   const struct snapshot_partition *partition)
{
    const struct reported_replica *old = partition_old_quorums(partition);

    for (uint32_t index = 0; old && index < partition->all_replica_count; index++) {
        if (!partition->replicas[index].is_up) {
            REPORT(diagnosis, RULE_QUORUM_PENDING, partition->replicas[index].node,
                   format_printable(partition->topic->name).text, partition->name,
                   format_count(old->old_write_quorum).text,
                   plural(old->old_voter_count, "replica").text);
            return true;
        }
    }
    return false;
}

/* Report one partition with pending quorums for each topic. */
static void report_pending_topics(const struct diagnosis *diagnosis)
{
    const struct wire_topic *reported = nullptr;

    for (uint32_t index = diagnosis->first; index < diagnosis->first + diagnosis->count; index++) {
        const struct snapshot_partition *partition = &diagnosis->now->partitions[index];
        if (partition->topic != reported && report_pending_quorums(diagnosis, partition)) {
            reported = partition->topic;
        }
    }
}

/* Return the quorums that new topics get while @node is the controller, as text. */
static struct phrase describe_defaults(const struct view *view, const struct view_node *node)
{
    const struct topic_defaults defaults = {
        .rules = {.voter_count = (int32_t)node->status.default_replicas,
                  .write_quorum = (int32_t)node->status.default_write_quorum,
                  .read_quorum = (int32_t)node->status.default_read_quorum}};
    const struct quorum_rules rules =
        topic_default_rules(&defaults, MAX(metadata_count_active_nodes(view->response), 1));
    struct phrase phrase = {""};

    phrase_add(&phrase, "%s, write quorum %" PRId32 " and read quorum %" PRId32,
               plural((uint64_t)rules.voter_count, "replica").text, rules.write_quorum,
               rules.read_quorum);
    return phrase;
}

/* Warn of the first node whose default quorums differ from those of the nodes before it. */
static void report_different_defaults(const struct diagnosis *diagnosis)
{
    const struct view *view = diagnosis->now;
    const struct view_node *first = nullptr;

    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        if (node->status.default_write_quorum == 0 || node->row->is_leaving) {
            continue; /* The node is down, is too old to report them, or will not be needed. */
        }
        if (!first) {
            first = node;
        }
        const struct phrase expected = describe_defaults(view, first);
        const struct phrase found = describe_defaults(view, node);
        if (strcmp(expected.text, found.text) != 0) {
            REPORT(diagnosis, RULE_DEFAULTS_DIFFER, node->row->node,
                   format_number((uint32_t)first->row->node.value).text, expected.text, found.text);
            return;
        }
    }
}

void diagnose_durability(const struct diagnosis *diagnosis)
{
    const struct wire_topic *previous = nullptr;

    report_pending_topics(diagnosis);
    report_single_replicas(diagnosis);
    report_different_defaults(diagnosis);
    if (diagnosis->now->response->replication_factor == 0) {
        return; /* Nodes before version 0.6.0 do not report their defaults. */
    }
    for (uint32_t index = diagnosis->first; index < diagnosis->first + diagnosis->count; index++) {
        const struct wire_topic *topic = diagnosis->now->partitions[index].topic;
        if (topic != previous && !topic_is_own(topic->name)) {
            report_weak_topic(diagnosis, topic);
        }
        previous = topic;
    }
}
