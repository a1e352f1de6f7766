/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lookups and iteration over the metadata image.
 */

#include <stdlib.h>

#include "base/assert.h"
#include "base/endian.h"
#include "metadata/image_internal.h"
#include "metadata/index.h"
#include "metadata/topic_settings.h"
#include "record/tier_mark.h"

/* Look up the record with the key of @wanted, of which only the key fields need to be set. If it
 * exists, copy its member of the union `as`, which has @bytes, to @ret_item and return true. */
static bool find(const struct metadata_image *meta,
                 struct metadata_record wanted,
                 void *ret_item,
                 size_t bytes)
{
    wanted.is_tombstone = true;
    struct metadata_encoded_record raw;
    metadata_record_encode(&wanted, &raw);
    const struct kv_entry *entry =
        kv_local_table_get(&meta->records, (struct bytes){raw.key, raw.key_bytes});
    if (!entry) {
        return false;
    }
    struct metadata_record found = metadata_image_decode_entry(entry);
    ASSERT(found.kind == wanted.kind);
    if (found.kind == METADATA_RECORD_TOPIC) {
        found.as.topic.version = (uint64_t)kv_entry_version(entry) + 1;
    }
    memcpy(ret_item, &found.as, bytes);
    return true;
}

/* Like find, for the record of the same kind that follows the key of @last. */
static bool find_next(const struct metadata_image *meta,
                      struct metadata_record last,
                      void *ret_item,
                      size_t bytes)
{
    last.is_tombstone = true;
    struct metadata_encoded_record raw;
    metadata_record_encode(&last, &raw);
    const struct kv_entry *entry =
        kv_local_table_after(&meta->records, (struct bytes){raw.key, raw.key_bytes});
    if (!entry || kv_entry_key(entry).data[0] != last.kind) {
        return false;
    }
    const struct metadata_record found = metadata_image_decode_entry(entry);
    memcpy(ret_item, &found.as, bytes);
    return true;
}

bool metadata_image_cluster(const struct metadata_image *meta, struct cluster_identity *ret_self)
{
    struct metadata_record record = {.kind = METADATA_RECORD_CLUSTER};
    return find(meta, record, ret_self, sizeof *ret_self);
}

bool metadata_image_node(const struct metadata_image *meta,
                         struct node_id id,
                         struct cluster_node *ret_node)
{
    struct metadata_record record = {.kind = METADATA_RECORD_NODE, .as.node.id = id};
    return id.value >= 1 && id.value < EPOCH_NODES &&
           find(meta, record, ret_node, sizeof *ret_node);
}

bool metadata_image_peer(const struct metadata_image *meta,
                         struct node_id id,
                         struct cluster_peer *ret_peer)
{
    struct metadata_record record = {.kind = METADATA_RECORD_PEER, .as.peer.id = id};
    return find(meta, record, ret_peer, sizeof *ret_peer);
}

struct cluster_listeners metadata_image_listeners(const struct metadata_image *meta,
                                                  struct node_id id)
{
    struct metadata_record record = {.kind = METADATA_RECORD_LISTENERS, .as.listeners.node = id};
    (void)find(meta, record, &record.as.listeners, sizeof record.as.listeners);
    return record.as.listeners;
}

bool metadata_image_producer_block(const struct metadata_image *meta,
                                   struct node_id id,
                                   struct cluster_producer_block *ret_block)
{
    struct metadata_record record = {.kind = METADATA_RECORD_PRODUCER_BLOCK, .as.block.node = id};
    return find(meta, record, ret_block, sizeof *ret_block);
}

int64_t metadata_image_producer_ids_end(const struct metadata_image *meta)
{
    return meta->producer_ids_end;
}

bool metadata_image_topic(const struct metadata_image *meta,
                          const struct topic_id *id,
                          struct cluster_topic *ret_topic)
{
    struct metadata_record record = {.kind = METADATA_RECORD_TOPIC, .as.topic.id = *id};
    return find(meta, record, ret_topic, sizeof *ret_topic);
}

/* Look up the topic whose id is stored in the last TOPIC_ID_BYTES of @bytes. */
static bool topic_at_end(const struct metadata_image *meta,
                         struct bytes bytes,
                         struct cluster_topic *ret_topic)
{
    struct topic_id id;
    ASSERT(bytes.count >= TOPIC_ID_BYTES);
    memcpy(id.value, bytes.data + bytes.count - TOPIC_ID_BYTES, TOPIC_ID_BYTES);
    return metadata_image_topic(meta, &id, ret_topic);
}

bool metadata_image_topic_by_name(const struct metadata_image *meta,
                                  const char *name,
                                  struct cluster_topic *ret_topic)
{
    size_t count = strnlen(name, TOPIC_NAME_BYTES_MAX + 1);
    if (count > TOPIC_NAME_BYTES_MAX) {
        return false;
    }
    struct index_key key = index_name_key(name);
    struct kv_view view;
    return kv_map_get(&meta->index, index_key_bytes(&key), &view) &&
           topic_at_end(meta, view.value, ret_topic);
}

bool metadata_image_deleted_topic(const struct metadata_image *meta,
                                  const char *name,
                                  struct cluster_topic *ret_topic)
{
    size_t count = strnlen(name, TOPIC_NAME_BYTES_MAX + 1);
    if (count > TOPIC_NAME_BYTES_MAX) {
        return false;
    }
    struct index_key prefix = index_key(INDEX_DELETED);
    index_key_add(&prefix, name, count + 1);
    struct index_key upper_bound = prefix;
    index_key_add_number(&upper_bound, UINT64_MAX, sizeof(uint64_t));
    struct kv_view view;
    return kv_map_before(&meta->index, index_key_bytes(&upper_bound), &view) &&
           kv_has_prefix(view.key, index_key_bytes(&prefix)) &&
           topic_at_end(meta, view.key, ret_topic);
}

bool metadata_image_oldest_topic(const struct metadata_image *meta,
                                 enum cluster_topic_state state,
                                 struct cluster_topic *ret_topic)
{
    ASSERT(state != CLUSTER_TOPIC_ACTIVE);
    struct index_key prefix = index_key(INDEX_INACTIVE);
    index_key_add_number(&prefix, (uint64_t)state, 1);
    struct kv_view view;
    return kv_map_seek(&meta->index, index_key_bytes(&prefix), &view) &&
           kv_has_prefix(view.key, index_key_bytes(&prefix)) &&
           topic_at_end(meta, view.key, ret_topic);
}

bool metadata_image_partition(const struct metadata_image *meta,
                              const struct topic_id *topic,
                              int32_t number,
                              struct cluster_partition *ret_partition)
{
    struct metadata_record record = {.kind = METADATA_RECORD_PARTITION,
                                     .as.partition = {.topic = *topic, .number = number}};
    return number >= 0 && number < TOPIC_PARTITIONS_MAX &&
           find(meta, record, ret_partition, sizeof *ret_partition);
}

bool metadata_image_partition_by_log(const struct metadata_image *meta,
                                     const struct log_id *log,
                                     struct cluster_partition *ret_partition)
{
    int32_t number = -1;
    struct topic_id topic = cluster_log_topic(log, &number);
    return metadata_image_partition(meta, &topic, number, ret_partition);
}

bool metadata_image_request(const struct metadata_image *meta,
                            const struct request_id *id,
                            struct cluster_request *ret_request)
{
    struct metadata_record record = {.kind = METADATA_RECORD_REQUEST, .as.request.id = *id};
    return find(meta, record, ret_request, sizeof *ret_request);
}

bool metadata_image_next_node(const struct metadata_image *meta, struct cluster_node *node)
{
    ASSERT(node->id.value >= 0);
    ASSERT(node->id.value < EPOCH_NODES);
    const struct node_id first = {1};
    if (node->id.value == 0 && metadata_image_node(meta, first, node)) {
        return true;
    }
    const struct metadata_record last = {.kind = METADATA_RECORD_NODE,
                                         .is_tombstone = true,
                                         .as.node.id = node->id.value > 0 ? node->id : first};
    struct metadata_encoded_record raw;
    metadata_record_encode(&last, &raw);
    const struct kv_entry *entry =
        kv_local_table_after(&meta->records, (struct bytes){raw.key, raw.key_bytes});
    if (!entry) {
        return false;
    }
    const struct metadata_record next = metadata_image_decode_entry(entry);
    if (next.kind == METADATA_RECORD_NODE) {
        *node = next.as.node;
    }
    return next.kind == METADATA_RECORD_NODE;
}

bool metadata_image_setting(const struct metadata_image *meta, struct cluster_setting *setting)
{
    struct metadata_record record = {.kind = METADATA_RECORD_SETTING, .as.setting = *setting};
    return find(meta, record, setting, sizeof *setting);
}

bool metadata_image_is_new_replica(const struct metadata_image *meta,
                                   const struct cluster_partition *partition,
                                   const struct replica_id *replica)
{
    struct cluster_node node;

    return metadata_image_node(meta, replica->node, &node) &&
           storage_id_assignment_epoch(&replica->storage, &node.storage) ==
               partition->reassignments;
}

int64_t metadata_image_store_binding(const struct metadata_image *meta)
{
    struct cluster_setting setting = {.name = STORE_BOUND_SETTING};
    return metadata_image_setting(meta, &setting) ? strtoll(setting.value, nullptr, 10) : 0;
}

bool metadata_image_has_tiered_topic(const struct metadata_image *meta)
{
    const uint8_t kind = METADATA_RECORD_TOPIC;
    const struct kv_entry *entry = kv_local_table_after(&meta->records, (struct bytes){&kind, 1});

    while (entry && kv_entry_key(entry).data[0] == kind) {
        const struct metadata_record record = metadata_image_decode_entry(entry);
        int64_t phase = topic_config_number(&record.as.topic, TOPIC_CONFIG_TIER_PHASE);
        if (record.as.topic.state != CLUSTER_TOPIC_PURGED &&
            tier_mode_of((uint32_t)phase) == TIER_ON) {
            return true;
        }
        entry = kv_local_table_after(&meta->records, kv_entry_key(entry));
    }
    return false;
}

bool metadata_image_has_access(const struct metadata_image *meta, const struct wire_access *entry)
{
    struct metadata_record record = {.kind = METADATA_RECORD_ACCESS, .as.access = *entry};
    return find(meta, record, &record.as.access, sizeof record.as.access);
}

bool metadata_image_next_access(const struct metadata_image *meta, struct wire_access *entry)
{
    struct metadata_record record = {.kind = METADATA_RECORD_ACCESS, .as.access = *entry};
    return find_next(meta, record, entry, sizeof *entry);
}

struct cluster_group_config metadata_image_group_config(const struct metadata_image *meta,
                                                        struct bytes group)
{
    struct metadata_record record = {.kind = METADATA_RECORD_GROUP_CONFIG,
                                     .as.group_config = {.group = group}};
    (void)find(meta, record, &record.as.group_config, sizeof record.as.group_config);
    return record.as.group_config;
}

bool metadata_image_next_group_config(const struct metadata_image *meta,
                                      struct cluster_group_config *config)
{
    struct metadata_record record = {.kind = METADATA_RECORD_GROUP_CONFIG,
                                     .as.group_config = *config};
    return find_next(meta, record, config, sizeof *config);
}

bool metadata_image_next_request(const struct metadata_image *meta, struct cluster_request *request)
{
    struct index_key key = index_request_key(request);
    struct kv_view view;
    if (!kv_map_after(&meta->index, index_key_bytes(&key), &view) ||
        view.key.data[0] != INDEX_REQUEST) {
        return false;
    }
    struct request_id id;
    memcpy(id.value, view.key.data + view.key.count - REQUEST_ID_BYTES, REQUEST_ID_BYTES);
    return metadata_image_request(meta, &id, request);
}

bool metadata_image_next_topic(const struct metadata_image *meta, struct cluster_topic *topic)
{
    ASSERT(strnlen(topic->name, sizeof topic->name) < sizeof topic->name);
    struct index_key key = index_name_key(topic->name);
    struct kv_view view;
    return kv_map_after(&meta->index, index_key_bytes(&key), &view) &&
           view.key.data[0] == INDEX_NAME && topic_at_end(meta, view.value, topic);
}

bool metadata_image_next_partition(const struct metadata_image *meta,
                                   struct cluster_partition *partition)
{
    return metadata_image_partition(meta, &partition->topic, partition->number + 1, partition);
}

bool metadata_image_next_hosted(const struct metadata_image *meta,
                                struct node_id id,
                                struct cluster_partition *partition)
{
    ASSERT(id.value >= 1);
    ASSERT(id.value < EPOCH_NODES);
    struct index_key prefix = index_key(INDEX_HOSTED);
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
    return metadata_image_partition(meta, &topic, number, partition);
}

bool metadata_image_next_copyset(const struct metadata_image *meta, struct cluster_copyset *copyset)
{
    ASSERT(copyset->node_count <= REPLICATION_FACTOR_MAX);
    struct index_key key = index_key(INDEX_COPYSET);
    index_key_add_number(&key, (uint64_t)copyset->node_count, 1);
    for (int32_t index = 0; index < copyset->node_count; index++) {
        index_key_add_number(&key, (uint64_t)copyset->nodes[index].value, sizeof(uint16_t));
    }
    struct kv_view view;
    if (!kv_map_after(&meta->index, index_key_bytes(&key), &view) ||
        view.key.data[0] != INDEX_COPYSET) {
        return false;
    }
    *copyset = (struct cluster_copyset){.node_count = view.key.data[1],
                                        .partitions = get_le32(view.value.data)};
    ASSERT(view.key.count == 2 + (size_t)copyset->node_count * sizeof(uint16_t));
    for (int32_t index = 0; index < copyset->node_count; index++) {
        copyset->nodes[index].value =
            get_be16(view.key.data + 2 + (size_t)index * sizeof(uint16_t));
    }
    return true;
}
