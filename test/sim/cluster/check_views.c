/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the metadata views of a simulated cluster with the images and replicas behind them. */
#include <stdio.h>

#include "node/controller/metadata_manager.h"
#include "sim/cluster/internal.h"

/* Return the replica that leads @partition in the highest epoch on a running node, or NULL. */
static const struct hosted_partition *leader_of(struct cluster_sim *cluster,
                                                const struct view_partition *partition)
{
    const struct hosted_partition *leader = nullptr;
    int32_t highest = 0;
    for (int32_t number = 0; number < cluster->options.nodes; number++) {
        const struct cluster_sim_node *node = &cluster->nodes[number];
        const struct hosted_partition *hosted =
            node->is_up
                ? hosted_find(node->brokers[partition->shard_key % node->broker_count].broker,
                              &partition->log)
                : nullptr;
        int32_t epoch = 0;
        if (hosted && replica_leads(hosted->replica, &epoch) && epoch > highest) {
            leader = hosted;
            highest = epoch;
        }
    }
    return leader;
}

static const char *partition_differs(struct cluster_sim *cluster,
                                     const struct view_partition *row,
                                     const struct cluster_partition *partition)
{
    if (!row || !log_id_equal(&row->log, &partition->log) ||
        row->replica_count != partition->replica_count ||
        row->is_reassigning != cluster_partition_is_reassigning(partition)) {
        return "a view's partition differs from the image";
    }
    uint32_t running = 0;
    for (int32_t index = 0; index < row->replica_count; index++) {
        if (!node_id_equal(row->replicas[index], partition->replicas[index].node)) {
            return "a view has the wrong replicas";
        }
        running |= (uint32_t)cluster->nodes[row->replicas[index].value - 1].is_up << index;
    }
    const struct hosted_partition *leader = leader_of(cluster, row);
    const struct view_leader known = view_leader(row);
    if (known.node.value != (leader ? leader->self.node.value : 0)) {
        return "a view has the wrong leader";
    }
    if (leader && known.epoch != replica_consensus(leader->replica)->promised_epoch) {
        return "a view has the wrong leader epoch";
    }
    return known.in_sync == (leader ? running : 0) ? nullptr
                                                   : "a view has the wrong in-sync replicas";
}

static const char *view_differs(struct cluster_sim *cluster, struct broker_shard *broker)
{
    const struct metadata_image *meta = broker->manager->meta;
    const struct metadata_view *view = service_metadata(broker);
    const char *reason = nullptr;
    struct cluster_topic topic = {0};
    uint32_t topics = 0;
    uint32_t partitions = 0;

    while (!reason && metadata_image_next_topic(meta, &topic)) {
        const struct view_topic *row = view_topic_by_name(view, bytes_of_text(topic.name));
        if (!row || row != view_topic_by_id(view, &topic.id) || row != view->topics[topics++] ||
            row->topic.partition_count != topic.partition_count ||
            topic_config_number(&row->topic, TOPIC_CONFIG_RETENTION_MS) !=
                topic_config_number(&topic, TOPIC_CONFIG_RETENTION_MS)) {
            return "a view's topic differs from the image";
        }
        struct cluster_partition partition = {.topic = topic.id, .number = -1};
        while (!reason && metadata_image_next_partition(meta, &partition)) {
            reason = partition_differs(cluster, view_partition(row, partition.number), &partition);
            partitions++;
        }
    }
    if (!reason && (view->topic_count != topics || view->partition_count != partitions ||
                    view->node_count != metadata_image_counts(meta).nodes)) {
        reason = "a view has the wrong number of nodes, topics or partitions";
    }
    return reason || view->is_current ? reason : "a view is not current";
}

const char *cluster_sim_views_differ(struct cluster_sim *cluster)
{
    const char *reason = nullptr;
    for (int32_t number = 0; number < cluster->options.nodes && !reason; number++) {
        if (cluster->nodes[number].is_up) {
            reason = view_differs(cluster, cluster->nodes[number].brokers[0].broker);
        }
    }
    return reason;
}
