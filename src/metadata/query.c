/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lookups and iteration over the metadata image.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/endian.h"
#include "metadata/image_internal.h"
#include "metadata/index.h"

/* Look up the record with the key of @wanted, of which only the key fields need to be set. Returns
 * whether it exists. */
static bool find(const struct cluster_meta *meta,
                 struct cluster_fact wanted,
                 struct cluster_fact *ret_fact)
{
    wanted.is_retracted = true;
    struct cluster_record record;
    cluster_fact_write(&wanted, &record);
    const struct kv_entry *entry =
        kv_rows_get(&meta->facts, (struct bytes){record.key, record.key_bytes});
    if (!entry) {
        return false;
    }
    *ret_fact = fold_fact(entry);
    ASSERT(ret_fact->kind == wanted.kind);
    if (ret_fact->kind == CLUSTER_KIND_TOPIC) {
        ret_fact->as.topic.version = (uint64_t)kv_entry_version(entry) + 1;
    }
    return true;
}

bool cluster_meta_self(const struct cluster_meta *meta, struct cluster_self *ret_self)
{
    struct cluster_fact fact;
    if (!find(meta, (struct cluster_fact){.kind = CLUSTER_KIND_CLUSTER}, &fact)) {
        return false;
    }
    *ret_self = fact.as.self;
    return true;
}

bool cluster_meta_node(const struct cluster_meta *meta,
                       struct node_id id,
                       struct cluster_node *ret_node)
{
    struct cluster_fact fact = {.kind = CLUSTER_KIND_NODE, .as.node.id = id};
    if (id.value < 1 || id.value >= EPOCH_NODES || !find(meta, fact, &fact)) {
        return false;
    }
    *ret_node = fact.as.node;
    return true;
}

bool cluster_meta_topic(const struct cluster_meta *meta,
                        const struct topic_id *id,
                        struct cluster_topic *ret_topic)
{
    struct cluster_fact fact = {.kind = CLUSTER_KIND_TOPIC, .as.topic.id = *id};
    if (!find(meta, fact, &fact)) {
        return false;
    }
    *ret_topic = fact.as.topic;
    return true;
}

/* Find the topic whose id is the suffix of @bytes, an index key or value. */
static bool topic_at_end(const struct cluster_meta *meta,
                         struct bytes bytes,
                         struct cluster_topic *ret_topic)
{
    struct topic_id id;
    ASSERT(bytes.count >= TOPIC_ID_BYTES);
    memcpy(id.value, bytes.data + bytes.count - TOPIC_ID_BYTES, TOPIC_ID_BYTES);
    return cluster_meta_topic(meta, &id, ret_topic);
}

bool cluster_meta_topic_named(const struct cluster_meta *meta,
                              const char *name,
                              struct cluster_topic *ret_topic)
{
    size_t count = strnlen(name, TOPIC_NAME_BYTES_MAX + 1);
    if (count > TOPIC_NAME_BYTES_MAX) {
        return false;
    }
    struct index_key key = index_key(INDEX_NAME);
    index_key_add(&key, name, count);
    struct kv_view view;
    return kv_map_get(&meta->index, index_key_bytes(&key), &view) &&
           topic_at_end(meta, view.value, ret_topic);
}

bool cluster_meta_topic_deleted(const struct cluster_meta *meta,
                                const char *name,
                                struct cluster_topic *ret_topic)
{
    size_t count = strnlen(name, TOPIC_NAME_BYTES_MAX + 1);
    if (count > TOPIC_NAME_BYTES_MAX) {
        return false;
    }
    struct index_key prefix = index_key(INDEX_DELETED);
    index_key_add(&prefix, name, count + 1);
    struct index_key behind = prefix;
    index_key_add_number(&behind, UINT64_MAX, sizeof(uint64_t));
    struct kv_view view;
    return kv_map_before(&meta->index, index_key_bytes(&behind), &view) &&
           kv_has_prefix(view.key, index_key_bytes(&prefix)) &&
           topic_at_end(meta, view.key, ret_topic);
}

bool cluster_meta_topic_waiting(const struct cluster_meta *meta,
                                enum cluster_topic_state state,
                                struct cluster_topic *ret_topic)
{
    ASSERT(state != CLUSTER_TOPIC_ALIVE);
    struct index_key prefix = index_key(INDEX_WAITING);
    index_key_add_number(&prefix, (uint64_t)state, 1);
    struct kv_view view;
    return kv_map_seek(&meta->index, index_key_bytes(&prefix), &view) &&
           kv_has_prefix(view.key, index_key_bytes(&prefix)) &&
           topic_at_end(meta, view.key, ret_topic);
}

bool cluster_meta_partition(const struct cluster_meta *meta,
                            const struct topic_id *topic,
                            int32_t number,
                            struct cluster_partition *ret_partition)
{
    struct cluster_fact fact = {.kind = CLUSTER_KIND_PARTITION,
                                .as.partition = {.topic = *topic, .number = number}};
    if (number < 0 || number >= TOPIC_PARTITIONS_MAX || !find(meta, fact, &fact)) {
        return false;
    }
    *ret_partition = fact.as.partition;
    return true;
}

bool cluster_meta_log(const struct cluster_meta *meta,
                      const struct log_id *log,
                      struct cluster_partition *ret_partition)
{
    int32_t number = -1;
    struct topic_id topic = cluster_log_topic(log, &number);
    return cluster_meta_partition(meta, &topic, number, ret_partition);
}

bool cluster_meta_request(const struct cluster_meta *meta,
                          const struct request_id *id,
                          struct cluster_request *ret_request)
{
    struct cluster_fact fact = {.kind = CLUSTER_KIND_REQUEST, .as.request.id = *id};
    if (!find(meta, fact, &fact)) {
        return false;
    }
    *ret_request = fact.as.request;
    return true;
}

bool cluster_meta_node_next(const struct cluster_meta *meta, struct cluster_node *node)
{
    ASSERT(node->id.value >= 0);
    ASSERT(node->id.value < EPOCH_NODES);
    const struct node_id first = {1};
    if (node->id.value == 0 && cluster_meta_node(meta, first, node)) {
        return true;
    }
    const struct cluster_fact last = {.kind = CLUSTER_KIND_NODE,
                                      .is_retracted = true,
                                      .as.node.id = node->id.value > 0 ? node->id : first};
    struct cluster_record record;
    cluster_fact_write(&last, &record);
    const struct kv_entry *entry =
        kv_rows_after(&meta->facts, (struct bytes){record.key, record.key_bytes});
    if (!entry) {
        return false;
    }
    const struct cluster_fact next = fold_fact(entry);
    if (next.kind == CLUSTER_KIND_NODE) {
        *node = next.as.node;
    }
    return next.kind == CLUSTER_KIND_NODE;
}

bool cluster_meta_request_next(const struct cluster_meta *meta, struct cluster_request *request)
{
    ASSERT(request->time_ms >= 0);
    struct index_key key = index_key(INDEX_REQUEST);
    index_key_add_number(&key, (uint64_t)request->time_ms, sizeof(uint64_t));
    index_key_add(&key, request->id.value, REQUEST_ID_BYTES);
    struct kv_view view;
    if (!kv_map_after(&meta->index, index_key_bytes(&key), &view) ||
        view.key.data[0] != INDEX_REQUEST) {
        return false;
    }
    struct request_id id;
    memcpy(id.value, view.key.data + view.key.count - REQUEST_ID_BYTES, REQUEST_ID_BYTES);
    return cluster_meta_request(meta, &id, request);
}

bool cluster_meta_topic_next(const struct cluster_meta *meta, struct cluster_topic *topic)
{
    ASSERT(strnlen(topic->name, sizeof topic->name) < sizeof topic->name);
    struct index_key key = index_key(INDEX_NAME);
    index_key_add(&key, topic->name, strlen(topic->name));
    struct kv_view view;
    return kv_map_after(&meta->index, index_key_bytes(&key), &view) &&
           view.key.data[0] == INDEX_NAME && topic_at_end(meta, view.value, topic);
}

bool cluster_meta_partition_next(const struct cluster_meta *meta,
                                 struct cluster_partition *partition)
{
    ASSERT(partition->number >= -1);
    return cluster_meta_partition(meta, &partition->topic, partition->number + 1, partition);
}

bool cluster_meta_held_next(const struct cluster_meta *meta,
                            struct node_id id,
                            struct cluster_partition *partition)
{
    ASSERT(id.value >= 1);
    ASSERT(id.value < EPOCH_NODES);
    struct index_key prefix = index_key(INDEX_HELD);
    index_key_add_number(&prefix, (uint64_t)id.value, sizeof(uint16_t));
    struct index_key key = prefix;
    index_key_add(&key, partition->topic.value, TOPIC_ID_BYTES);
    index_key_add_number(&key, (uint64_t)partition->number, sizeof(uint32_t));

    struct kv_view view;
    if (!kv_map_after(&meta->index, index_key_bytes(&key), &view) ||
        !kv_has_prefix(view.key, index_key_bytes(&prefix))) {
        return false;
    }
    struct topic_id topic;
    memcpy(topic.value, view.key.data + prefix.count, TOPIC_ID_BYTES);
    int32_t number = (int32_t)get_be32(view.key.data + prefix.count + TOPIC_ID_BYTES);
    return cluster_meta_partition(meta, &topic, number, partition);
}

bool cluster_meta_group_next(const struct cluster_meta *meta, struct cluster_group *group)
{
    ASSERT(group->node_count >= 0);
    ASSERT(group->node_count <= REPLICATION_FACTOR_MAX);
    struct index_key key = index_key(INDEX_GROUP);
    index_key_add_number(&key, (uint64_t)group->node_count, 1);
    for (int32_t index = 0; index < group->node_count; index++) {
        index_key_add_number(&key, (uint64_t)group->nodes[index].value, sizeof(uint16_t));
    }
    struct kv_view view;
    if (!kv_map_after(&meta->index, index_key_bytes(&key), &view) ||
        view.key.data[0] != INDEX_GROUP) {
        return false;
    }
    *group = (struct cluster_group){.node_count = view.key.data[1],
                                    .partitions = get_le32(view.value.data)};
    ASSERT(view.key.count == 2 + (size_t)group->node_count * sizeof(uint16_t));
    for (int32_t index = 0; index < group->node_count; index++) {
        group->nodes[index].value = get_be16(view.key.data + 2 + (size_t)index * sizeof(uint16_t));
    }
    return true;
}
