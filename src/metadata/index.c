/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/index.h"

#include "base/assert.h"
#include "base/endian.h"
#include "metadata/topic_settings.h"

struct index_key index_key(enum index_prefix prefix)
{
    return (struct index_key){.count = 1, .data = {(uint8_t)prefix}};
}

void index_key_add(struct index_key *key, const void *data, size_t count)
{
    ASSERT(key->count + count <= INDEX_KEY_BYTES_MAX);
    memcpy(key->data + key->count, data, count);
    key->count += count;
}

void index_key_add_number(struct index_key *key, uint64_t value, size_t count)
{
    uint8_t data[sizeof value];
    ASSERT(count <= sizeof data);
    put_be64(data, value);
    index_key_add(key, data + sizeof data - count, count);
}

struct bytes index_key_bytes(const struct index_key *key)
{
    return (struct bytes){.data = key->data, .count = key->count};
}

/* Return how many nodes host @partition: its current replicas, plus the replicas being removed if a
 * reassignment is still in progress. */
static int32_t host_count(const struct cluster_partition *partition)
{
    return partition->replica_count +
           (partition->is_reassignment_done ? 0 : partition->removed_count);
}

/* Return the index key that says which node hosts replica @index of @partition. Removed replicas
 * are numbered after the current ones. */
static struct index_key hosted_key(const struct cluster_partition *partition, int32_t index)
{
    ASSERT(index < host_count(partition));
    const struct replica_id *host = index < partition->replica_count
                                        ? &partition->replicas[index]
                                        : &partition->removed[index - partition->replica_count];
    struct index_key key = index_key(INDEX_HOSTED);
    index_key_add_number(&key, (uint64_t)host->node.value, sizeof(uint16_t));
    index_key_add(&key, partition->topic.value, TOPIC_ID_BYTES);
    index_key_add_number(&key, (uint64_t)partition->number, sizeof(uint32_t));
    return key;
}

static struct index_key copyset_key(const struct cluster_partition *partition)
{
    ASSERT(partition->replica_count >= 1);
    ASSERT(partition->replica_count <= REPLICATION_FACTOR_MAX);
    int32_t nodes[REPLICATION_FACTOR_MAX];
    int32_t count = partition->replica_count;
    for (int32_t index = 0; index < count; index++) {
        int32_t node = partition->replicas[index].node.value;
        int32_t position = index;
        for (; position > 0 && nodes[position - 1] > node; position--) {
            nodes[position] = nodes[position - 1];
        }
        nodes[position] = node;
    }
    struct index_key key = index_key(INDEX_COPYSET);
    index_key_add_number(&key, (uint64_t)count, 1);
    for (int32_t index = 0; index < count; index++) {
        index_key_add_number(&key, (uint64_t)nodes[index], sizeof(uint16_t));
    }
    return key;
}

static struct index_key deleted_key(const struct cluster_topic *topic)
{
    ASSERT(topic->state != CLUSTER_TOPIC_ACTIVE);
    struct index_key key = index_key(INDEX_DELETED);
    index_key_add(&key, topic->name, strlen(topic->name) + 1);
    /* Purging resets the time, but takes the oldest topic, so this is the order of deletion. */
    index_key_add_number(&key, topic->state == CLUSTER_TOPIC_DELETED, 1);
    index_key_add_number(&key, (uint64_t)topic->since_ms, sizeof(uint64_t));
    index_key_add(&key, topic->id.value, TOPIC_ID_BYTES);
    return key;
}

static struct index_key inactive_key(const struct cluster_topic *topic)
{
    ASSERT(topic->since_ms >= 0);
    struct index_key key = index_key(INDEX_INACTIVE);
    index_key_add_number(&key, (uint64_t)topic_state(topic), 1);
    index_key_add_number(&key, (uint64_t)topic->since_ms, sizeof(uint64_t));
    index_key_add(&key, topic->id.value, TOPIC_ID_BYTES);
    return key;
}

struct index_key index_name_key(const char *name)
{
    struct index_key key = index_key(INDEX_NAME);
    index_key_add(&key, name, strlen(name));
    return key;
}

struct index_key index_request_key(const struct cluster_request *request)
{
    ASSERT(request->time_ms >= 0);
    struct index_key key = index_key(INDEX_REQUEST);
    index_key_add_number(&key, (uint64_t)request->time_ms, sizeof(uint64_t));
    index_key_add(&key, request->id.value, REQUEST_ID_BYTES);
    return key;
}

/* Add @change to the number of partitions that have the same set of nodes (copyset) as @partition.
 * Delete the index row when the count reaches 0. */
static enum pyr_err count_copyset(struct kv_map *index,
                                  const struct cluster_partition *partition,
                                  int32_t change,
                                  struct pyr_error *reterr)
{
    struct index_key key = copyset_key(partition);
    struct kv_view view;
    bool is_found = kv_map_get(index, index_key_bytes(&key), &view);
    uint32_t count = is_found ? get_le32(view.value.data) : 0;
    ASSERT(change > 0 || count > 0);
    count += (uint32_t)change;
    if (count == 0) {
        /* Cannot fail, because the row exists. */
        (void)kv_map_delete(index, index_key_bytes(&key));
        return PYR_OK;
    }
    uint8_t value[sizeof count];
    put_le32(value, count);
    return kv_map_put(index, index_key_bytes(&key), (struct bytes){value, sizeof value}, 0, reterr);
}

static enum pyr_err put_row(struct kv_map *index, struct index_key key, struct pyr_error *reterr)
{
    return kv_map_put(index, index_key_bytes(&key), (struct bytes){0}, 0, reterr);
}

static enum pyr_err put_topic(struct kv_map *index,
                              const struct cluster_topic *topic,
                              struct pyr_error *reterr)
{
    if (topic->state == CLUSTER_TOPIC_ACTIVE) {
        struct index_key key = index_name_key(topic->name);
        return kv_map_put(index, index_key_bytes(&key),
                          (struct bytes){topic->id.value, TOPIC_ID_BYTES}, 0, reterr);
    }
    TRY(put_row(index, inactive_key(topic), reterr));
    return put_row(index, deleted_key(topic), reterr);
}

static enum pyr_err put_partition(struct kv_map *index,
                                  const struct cluster_partition *partition,
                                  struct pyr_error *reterr)
{
    TRY(count_copyset(index, partition, 1, reterr));
    for (int32_t position = 0; position < host_count(partition); position++) {
        TRY(put_row(index, hosted_key(partition, position), reterr));
    }
    return PYR_OK;
}

enum pyr_err index_put(struct kv_map *index,
                       const struct metadata_record *record,
                       struct pyr_error *reterr)
{
    ASSERT(!record->is_tombstone);
    switch ((int)record->kind) {
    case METADATA_RECORD_TOPIC:
        return put_topic(index, &record->as.topic, reterr);
    case METADATA_RECORD_PARTITION:
        return put_partition(index, &record->as.partition, reterr);
    case METADATA_RECORD_REQUEST:
        return put_row(index, index_request_key(&record->as.request), reterr);
    default:
        return PYR_OK;
    }
}

static void delete_row(struct kv_map *index, struct index_key key)
{
    /* Ignore the result: the key may never have been added to the index, if applying its metadata
     * record failed. */
    (void)kv_map_delete(index, index_key_bytes(&key));
}

static void delete_topic(struct kv_map *index, const struct cluster_topic *topic)
{
    struct index_key name = index_name_key(topic->name);
    struct kv_view view;
    if (topic->state != CLUSTER_TOPIC_ACTIVE) {
        delete_row(index, deleted_key(topic));
        delete_row(index, inactive_key(topic));
    } else if (kv_map_get(index, index_key_bytes(&name), &view) &&
               memcmp(view.value.data, topic->id.value, TOPIC_ID_BYTES) == 0) {
        delete_row(index, name);
    }
}

void index_delete(struct kv_map *index, const struct metadata_record *record)
{
    ASSERT(!record->is_tombstone);
    switch ((int)record->kind) {
    case METADATA_RECORD_TOPIC:
        delete_topic(index, &record->as.topic);
        break;
    case METADATA_RECORD_PARTITION:
        IGNORE_ERROR(count_copyset(index, &record->as.partition, -1, nullptr),
                     "decrementing a count allocates no memory");
        for (int32_t position = 0; position < host_count(&record->as.partition); position++) {
            delete_row(index, hosted_key(&record->as.partition, position));
        }
        break;
    case METADATA_RECORD_REQUEST:
        delete_row(index, index_request_key(&record->as.request));
        break;
    default:
        break;
    }
}
