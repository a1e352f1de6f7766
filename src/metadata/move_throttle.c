/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/move_throttle.h"

#include "metadata/cluster_config.h"

/* The two ends of one reassignment. */
struct move_ends {
    struct node_id sender; /* 0 if the topic has no leader throttle. */
    struct node_id receivers[REPLICATION_FACTOR_MAX];
    uint32_t receiver_count;
    bool throttles_receivers;
};

static bool is_throttled(const struct cluster_topic *topic, enum topic_config list)
{
    const char *replicas = topic_config_override(topic, list);

    return replicas && replicas[0] != '\0';
}

static struct move_ends ends_of(const struct metadata_image *meta,
                                const struct cluster_topic *topic,
                                const struct cluster_partition *partition)
{
    struct move_ends ends = {0};
    struct node_id sender = {0};

    for (int32_t index = 0; index < partition->replica_count; index++) {
        const struct replica_id *replica = &partition->replicas[index];
        if (metadata_image_is_new_replica(meta, partition, replica)) {
            ends.receivers[ends.receiver_count++] = replica->node;
        } else if (sender.value == 0) {
            sender = replica->node;
        }
    }
    if (sender.value == 0 && partition->removed_count > 0) {
        sender = partition->removed[0].node;
    }
    if (is_throttled(topic, TOPIC_CONFIG_LEADER_THROTTLE)) {
        ends.sender = sender;
    }
    ends.throttles_receivers = is_throttled(topic, TOPIC_CONFIG_FOLLOWER_THROTTLE);
    return ends;
}

static void count_topic(struct move_counts *counts,
                        const struct metadata_image *meta,
                        const struct cluster_topic *topic)
{
    struct cluster_partition partition = {.topic = topic->id, .number = -1};

    while (metadata_image_next_partition(meta, &partition)) {
        if (!cluster_partition_is_reassigning(&partition)) {
            continue;
        }
        const struct move_ends ends = ends_of(meta, topic, &partition);
        counts->has_moves = true;
        counts->sending[ends.sender.value] += ends.receiver_count;
        for (uint32_t index = 0; ends.throttles_receivers && index < ends.receiver_count; index++) {
            counts->receiving[ends.receivers[index].value]++;
        }
    }
}

static bool has_throttle(const struct cluster_topic *topic)
{
    return is_throttled(topic, TOPIC_CONFIG_LEADER_THROTTLE) ||
           is_throttled(topic, TOPIC_CONFIG_FOLLOWER_THROTTLE);
}

void move_counts_note(struct move_counts *counts,
                      const struct metadata_image *meta,
                      const struct cluster_change *change)
{
    bool is_of_topic =
        change->kind == METADATA_RECORD_TOPIC || change->kind == METADATA_RECORD_PARTITION;
    struct cluster_topic topic;

    /* Counting visits every topic, so a cluster without throttles must not do it for each
     * change. */
    if (counts->has_moves || (is_of_topic && metadata_image_topic(meta, &change->topic, &topic) &&
                              has_throttle(&topic))) {
        counts->is_current = false;
    }
}

bool move_counts_refresh(struct move_counts *counts, const struct metadata_image *meta)
{
    if (counts->is_current) {
        return false;
    }
    *counts = (struct move_counts){.is_current = true};
    for (struct cluster_topic topic = {0}; metadata_image_next_topic(meta, &topic);) {
        if (has_throttle(&topic)) {
            count_topic(counts, meta, &topic);
        }
    }
    return counts->has_moves;
}

/* Return the lower of @rate and one of @share_count shares of the rate @key of @node. */
static uint64_t apply_share(uint64_t rate,
                            const struct metadata_image *meta,
                            struct node_id node,
                            enum cluster_config_key key,
                            uint32_t share_count)
{
    int64_t total = cluster_config_lookup(meta, node, key, -1);

    if (total < 0) {
        return rate;
    }
    uint64_t share = MAX((uint64_t)total / MAX(share_count, 1U), UINT64_C(1));
    return rate == 0 ? share : MIN(rate, share);
}

struct copy_rates move_copy_rates(const struct move_counts *counts,
                                  const struct metadata_image *meta,
                                  const struct cluster_topic *topic,
                                  const struct cluster_partition *partition)
{
    struct copy_rates rates = {0};

    if (!cluster_partition_is_reassigning(partition)) {
        return rates;
    }
    const struct move_ends ends = ends_of(meta, topic, partition);
    uint64_t sent = cluster_copy_rate(partition->rate_code);

    if (ends.sender.value != 0) {
        sent = apply_share(sent, meta, ends.sender, CLUSTER_CONFIG_LEADER_THROTTLE,
                           counts->sending[ends.sender.value]);
    }
    for (uint32_t index = 0; index < ends.receiver_count; index++) {
        struct node_id node = ends.receivers[index];
        uint64_t rate = sent;
        if (ends.throttles_receivers) {
            rate = apply_share(rate, meta, node, CLUSTER_CONFIG_FOLLOWER_THROTTLE,
                               counts->receiving[node.value]);
        }
        rates.rows[index] = (struct copy_rate){node, (uint32_t)MIN(rate, UINT32_MAX)};
    }
    return rates;
}
