/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/records.h"

#include "base/assert.h"
#include "base/endian.h"

/* The base format version. A record is written in a later version only if it uses that version's
 * fields. */
#define RECORD_VERSION 1

/* This format version adds a partition's initial replicas and a topic's initial quorums. */
#define RECORD_VERSION_INITIAL_CONFIG 2

/* This format version adds the flag that marks a node as being decommissioned. */
#define RECORD_VERSION_DECOMMISSIONING 2

/* This format version adds a node's Kafka address, and a field for its decommissioning flag. */
#define RECORD_VERSION_KAFKA_ADDRESS 3

/* This record format version adds a partition's reassignment state. */
#define RECORD_VERSION_REASSIGNMENT 3

/* This format version adds the settings that a topic overrides. */
#define RECORD_VERSION_OVERRIDES 3

/* The bytes of a log id that precede the partition number. */
#define LOG_ID_TOPIC_BYTES 12

ASSERT_STATIC(TOPIC_ID_BYTES == LOG_ID_BYTES,
              "a log id is a topic id with a partition number in it");
ASSERT_STATIC(PARTITION_POLICY_ALWAYS == 0 && PARTITION_POLICY_BATCH == 1 &&
                  PARTITION_POLICY_OS == 2,
              "sync policy numbers are stored in the metadata log");

/* An output cursor. The buffer is large enough for any record. */
struct writer {
    uint8_t *data;
    size_t count;
};

/* An input cursor. Reading past the end yields zeros and sets is_short. */
struct reader {
    struct bytes rest;
    bool is_short;
};

static void put_bytes(struct writer *writer, const void *data, size_t count)
{
    ASSERT(writer->count + count <= CLUSTER_VALUE_BYTES_MAX);
    memcpy(writer->data + writer->count, data, count);
    writer->count += count;
}

static void put_8(struct writer *writer, uint8_t value)
{
    ASSERT(writer->count < CLUSTER_VALUE_BYTES_MAX);
    writer->data[writer->count++] = value;
}

static void put_32(struct writer *writer, uint32_t value)
{
    ASSERT(writer->count + sizeof value <= CLUSTER_VALUE_BYTES_MAX);
    put_le32(writer->data + writer->count, value);
    writer->count += sizeof value;
}

static void put_64(struct writer *writer, uint64_t value)
{
    ASSERT(writer->count + sizeof value <= CLUSTER_VALUE_BYTES_MAX);
    put_le64(writer->data + writer->count, value);
    writer->count += sizeof value;
}

/* Write @text, at most @count_max bytes, with a two-byte length prefix. */
static void put_text(struct writer *writer, const char *text, size_t count_max)
{
    size_t count = strnlen(text, count_max + 1);
    ASSERT(count <= count_max);
    put_le16(writer->data + writer->count, (uint16_t)count);
    writer->count += sizeof(uint16_t);
    put_bytes(writer, text, count);
}

static void take_bytes(struct reader *reader, void *ret_data, size_t count)
{
    if (reader->rest.count < count) {
        reader->is_short = true;
        memset(ret_data, 0, count);
        return;
    }
    memcpy(ret_data, reader->rest.data, count);
    reader->rest.data += count;
    reader->rest.count -= count;
}

static uint8_t take_8(struct reader *reader)
{
    uint8_t value = 0;
    take_bytes(reader, &value, sizeof value);
    return value;
}

static uint32_t take_32(struct reader *reader)
{
    uint8_t data[sizeof(uint32_t)];
    take_bytes(reader, data, sizeof data);
    return get_le32(data);
}

static uint64_t take_64(struct reader *reader)
{
    uint8_t data[sizeof(uint64_t)];
    take_bytes(reader, data, sizeof data);
    return get_le64(data);
}

/* Read a length-prefixed string into @ret_text. It is invalid if it exceeds @count_max bytes or
 * contains a NUL. */
static void take_text(struct reader *reader, char *ret_text, size_t count_max)
{
    uint8_t head[sizeof(uint16_t)];
    take_bytes(reader, head, sizeof head);
    size_t count = get_le16(head);
    if (count > count_max) {
        reader->is_short = true;
        count = 0;
    }
    take_bytes(reader, ret_text, count);
    ret_text[count] = 0;
    reader->is_short = reader->is_short || strlen(ret_text) != count;
}

/* -- Values -- */

static void put_cluster(struct writer *writer, const struct cluster_identity *self)
{
    put_bytes(writer, self->id.value, CLUSTER_ID_BYTES);
    put_text(writer, self->name, CLUSTER_NAME_BYTES_MAX);
}

static bool take_cluster(struct reader *reader, struct cluster_identity *ret_self)
{
    take_bytes(reader, ret_self->id.value, CLUSTER_ID_BYTES);
    take_text(reader, ret_self->name, CLUSTER_NAME_BYTES_MAX);
    return true;
}

static void put_node(struct writer *writer, const struct cluster_node *node)
{
    ASSERT(storage_id_is_set(&node->storage));
    ASSERT(node->shard_count >= 1);
    put_bytes(writer, node->storage.value, STORAGE_ID_BYTES);
    put_32(writer, (uint32_t)node->shard_count);
    put_text(writer, node->peer_address, ADDRESS_BYTES_MAX);
    put_text(writer, node->client_address, ADDRESS_BYTES_MAX);
    put_text(writer, node->rack, CLUSTER_NAME_BYTES_MAX);
    if (node->kafka_address[0]) {
        put_8(writer, node->is_decommissioning);
        put_text(writer, node->kafka_address, ADDRESS_BYTES_MAX);
    }
}

static bool take_node(struct reader *reader, uint8_t version, struct cluster_node *ret_node)
{
    take_bytes(reader, ret_node->storage.value, STORAGE_ID_BYTES);
    ret_node->shard_count = (int32_t)take_32(reader);
    take_text(reader, ret_node->peer_address, ADDRESS_BYTES_MAX);
    take_text(reader, ret_node->client_address, ADDRESS_BYTES_MAX);
    take_text(reader, ret_node->rack, CLUSTER_NAME_BYTES_MAX);
    uint8_t is_decommissioning = version == RECORD_VERSION_DECOMMISSIONING;
    if (version == RECORD_VERSION_KAFKA_ADDRESS) {
        is_decommissioning = take_8(reader);
        take_text(reader, ret_node->kafka_address, ADDRESS_BYTES_MAX);
    }
    ret_node->is_decommissioning = is_decommissioning != 0;
    bool is_canonical = is_decommissioning <= 1 && /* FCT-1 */
                        (version < RECORD_VERSION_KAFKA_ADDRESS || ret_node->kafka_address[0]);
    return is_canonical && storage_id_is_set(&ret_node->storage) && ret_node->shard_count >= 1 &&
           ret_node->shard_count <= DIR_SHARDS_MAX;
}

/* The settings in a topic's `numbers`. The list is closed: newer settings are only overrides. */
static const struct {
    enum topic_config key;
    size_t bytes;
    uint64_t max;
} topic_numbers[TOPIC_NUMBER_COUNT] = {
    {TOPIC_CONFIG_SYNC, 1, PARTITION_POLICY_OS},
    {TOPIC_CONFIG_SYNC_INTERVAL_MS, 4, UINT32_MAX},
    {TOPIC_CONFIG_COMPRESSION, 1, BATCH_CODEC_ZSTD},
    {TOPIC_CONFIG_CLEANUP, 1, PYR_CLEANUP_COMPACT_DELETE},
    {TOPIC_CONFIG_SEGMENT_BYTES, 8, UINT64_MAX},
    {TOPIC_CONFIG_SEGMENT_MS, 8, UINT64_MAX},
    {TOPIC_CONFIG_RETENTION_MS, 8, UINT64_MAX},
    {TOPIC_CONFIG_RETENTION_BYTES, 8, UINT64_MAX},
    {TOPIC_CONFIG_MIN_COMPACTION_LAG_MS, 8, UINT64_MAX},
    {TOPIC_CONFIG_MAX_COMPACTION_LAG_MS, 8, UINT64_MAX},
    {TOPIC_CONFIG_DELETE_RETENTION_MS, 8, UINT64_MAX},
    {TOPIC_CONFIG_DIRTY_RATIO, 4, UINT32_MAX},
};

int topic_number_index(enum topic_config key)
{
    int index = TOPIC_NUMBER_COUNT - 1;
    while (index >= 0 && topic_numbers[index].key != key) {
        index--;
    }
    return index;
}

static void put_rules(struct writer *writer, const struct quorum_rules *rules)
{
    put_8(writer, (uint8_t)rules->voter_count);
    put_8(writer, (uint8_t)rules->write_quorum);
    put_8(writer, (uint8_t)rules->read_quorum);
    put_8(writer, rules->unclean_election);
}

/* Read quorum settings. Returns false if they are invalid. */
static bool take_rules(struct reader *reader, struct quorum_rules *ret_rules)
{
    ret_rules->voter_count = take_8(reader);
    ret_rules->write_quorum = take_8(reader);
    ret_rules->read_quorum = take_8(reader);
    ret_rules->unclean_election = take_8(reader) != 0;
    return ret_rules->voter_count <= REPLICATION_FACTOR_MAX &&
           quorum_rules_check(ret_rules, NULL) == PYR_OK;
}

static void put_topic(struct writer *writer, const struct cluster_topic *topic)
{
    ASSERT(topic->partition_count >= 1);
    ASSERT(topic->partition_count <= TOPIC_PARTITIONS_MAX);
    ASSERT(topic->state >= CLUSTER_TOPIC_ACTIVE);
    ASSERT(topic->state <= CLUSTER_TOPIC_PURGED);
    put_text(writer, topic->name, TOPIC_NAME_BYTES_MAX);
    put_32(writer, (uint32_t)topic->partition_count);
    put_rules(writer, &topic->rules);
    for (size_t index = 0; index < TOPIC_NUMBER_COUNT; index++) {
        uint8_t data[8];
        put_le64(data, topic->numbers[index]);
        put_bytes(writer, data, topic_numbers[index].bytes);
    }
    put_8(writer, (uint8_t)topic->state);
    put_64(writer, (uint64_t)topic->since_ms);
    if (topic->overrides.bytes > 0) {
        put_32(writer, topic->overrides.bytes);
        put_bytes(writer, topic->overrides.data, topic->overrides.bytes);
        put_8(writer, topic->initial_rules.voter_count > 0);
    }
    if (topic->initial_rules.voter_count > 0) {
        put_rules(writer, &topic->initial_rules);
    }
}

/* Read a topic's overrides. Returns false if they are malformed. Unknown keys are kept. */
static bool take_overrides(struct reader *reader, struct topic_overrides *ret_overrides)
{
    uint32_t bytes = take_32(reader);
    if (bytes == 0 || bytes > sizeof ret_overrides->data) {
        return false;
    }
    ret_overrides->bytes = (uint16_t)bytes;
    take_bytes(reader, ret_overrides->data, bytes);
    int last_key = -1;
    size_t at = 0;
    while (at < bytes && (uint8_t)ret_overrides->data[at] > last_key) {
        last_key = (uint8_t)ret_overrides->data[at];
        at += strnlen(ret_overrides->data + at + 1, bytes - at - 1) + 2;
    }
    return at == bytes;
}

static bool take_topic(struct reader *reader, uint8_t version, struct cluster_topic *ret_topic)
{
    take_text(reader, ret_topic->name, TOPIC_NAME_BYTES_MAX);
    ret_topic->partition_count = (int32_t)take_32(reader);
    bool has_rules = take_rules(reader, &ret_topic->rules);
    bool has_settings = true;
    for (size_t index = 0; index < TOPIC_NUMBER_COUNT; index++) {
        uint8_t data[8] = {0};
        take_bytes(reader, data, topic_numbers[index].bytes);
        ret_topic->numbers[index] = get_le64(data);
        has_settings &= ret_topic->numbers[index] <= topic_numbers[index].max;
    }
    uint8_t state = take_8(reader);
    ret_topic->state = (enum cluster_topic_state)state;
    ret_topic->since_ms = (int64_t)take_64(reader);
    bool has_initial = version == RECORD_VERSION_INITIAL_CONFIG;
    if (version >= RECORD_VERSION_OVERRIDES) {
        has_settings = take_overrides(reader, &ret_topic->overrides) && has_settings;
        has_initial = take_8(reader) != 0;
    }
    if (has_initial) {
        has_rules = has_rules && take_rules(reader, &ret_topic->initial_rules);
    }
    return has_rules && has_settings && state >= CLUSTER_TOPIC_ACTIVE &&
           state <= CLUSTER_TOPIC_PURGED && ret_topic->name[0] != 0 && ret_topic->since_ms >= 0 &&
           ret_topic->partition_count >= 1 && ret_topic->partition_count <= TOPIC_PARTITIONS_MAX;
}

static void put_members(struct writer *writer, const struct replica_id *members, int32_t count)
{
    ASSERT(count >= 1);
    ASSERT(count <= REPLICATION_FACTOR_MAX);

    put_8(writer, (uint8_t)count);
    for (int32_t index = 0; index < count; index++) {
        put_32(writer, (uint32_t)members[index].node.value);
        put_bytes(writer, members[index].storage.value, STORAGE_ID_BYTES);
    }
}

static void put_partition(struct writer *writer, const struct cluster_partition *partition)
{
    put_8(writer, partition->rate_code);
    put_members(writer, partition->replicas, partition->replica_count);
    if (partition->initial_count > 0) {
        put_members(writer, partition->initial, partition->initial_count);
    }
    if (partition->reassignments > 0) {
        ASSERT(partition->initial_count > 0);
        put_32(writer, partition->reassignments);
        put_8(writer, partition->is_reassignment_done);
        put_8(writer, partition->removed_count > 0);
    }
    if (partition->removed_count > 0) {
        put_members(writer, partition->removed, partition->removed_count);
    }
}

/* Read a replica list. Returns its length, or 0 if it is invalid. */
static int32_t take_members(struct reader *reader, struct replica_id *ret_members)
{
    int32_t count = take_8(reader);
    if (count < 1 || count > REPLICATION_FACTOR_MAX) {
        return 0;
    }
    for (int32_t index = 0; index < count; index++) {
        struct replica_id *member = &ret_members[index];
        member->node.value = (int32_t)take_32(reader);
        take_bytes(reader, member->storage.value, STORAGE_ID_BYTES);
        if (member->node.value < 1 || member->node.value >= EPOCH_NODES) {
            return 0;
        }
    }
    return count;
}

/* Read the reassignment state of a partition. Returns false if it is invalid. */
static bool take_reassignment(struct reader *reader, struct cluster_partition *ret_partition)
{
    ret_partition->reassignments = take_32(reader);
    ret_partition->is_reassignment_done = take_8(reader) != 0;
    bool has_removed = take_8(reader) != 0;
    ret_partition->removed_count = has_removed ? take_members(reader, ret_partition->removed) : 0;
    return ret_partition->reassignments > 0 && has_removed == (ret_partition->removed_count > 0);
}

static bool take_partition(struct reader *reader,
                           uint8_t version,
                           struct cluster_partition *ret_partition)
{
    ret_partition->rate_code = take_8(reader);
    ret_partition->replica_count = take_members(reader, ret_partition->replicas);
    if (version >= RECORD_VERSION_INITIAL_CONFIG) {
        ret_partition->initial_count = take_members(reader, ret_partition->initial);
    }
    return ret_partition->replica_count > 0 &&
           (version == RECORD_VERSION || ret_partition->initial_count > 0) &&
           (version < RECORD_VERSION_REASSIGNMENT || take_reassignment(reader, ret_partition));
}

/* Return the lowest version that can represent @record. */
static uint8_t version_of(const struct metadata_record *record)
{
    if (record->kind == METADATA_RECORD_PARTITION && record->as.partition.reassignments > 0) {
        return RECORD_VERSION_REASSIGNMENT;
    }
    if (record->kind == METADATA_RECORD_NODE && record->as.node.kafka_address[0]) {
        return RECORD_VERSION_KAFKA_ADDRESS;
    }
    if (record->kind == METADATA_RECORD_NODE && record->as.node.is_decommissioning) {
        return RECORD_VERSION_DECOMMISSIONING;
    }
    if (record->kind == METADATA_RECORD_TOPIC && record->as.topic.overrides.bytes > 0) {
        return RECORD_VERSION_OVERRIDES;
    }
    bool is_moved =
        (record->kind == METADATA_RECORD_PARTITION && record->as.partition.initial_count > 0) ||
        (record->kind == METADATA_RECORD_TOPIC && record->as.topic.initial_rules.voter_count > 0);
    return is_moved ? RECORD_VERSION_INITIAL_CONFIG : RECORD_VERSION;
}

static void put_request(struct writer *writer, const struct cluster_request *request)
{
    ASSERT(request->action >= CLUSTER_ACTION_CREATE);
    ASSERT(request->action <= CLUSTER_ACTION_RESTORE);
    put_8(writer, (uint8_t)request->action);
    put_bytes(writer, request->topic.value, TOPIC_ID_BYTES);
    put_64(writer, (uint64_t)request->time_ms);
}

static bool take_request(struct reader *reader, struct cluster_request *ret_request)
{
    uint8_t action = take_8(reader);
    ret_request->action = (enum cluster_action)action;
    take_bytes(reader, ret_request->topic.value, TOPIC_ID_BYTES);
    ret_request->time_ms = (int64_t)take_64(reader);
    return action >= CLUSTER_ACTION_CREATE && action <= CLUSTER_ACTION_RESTORE &&
           ret_request->time_ms >= 0;
}

static void put_block(struct writer *writer, const struct cluster_producer_block *block)
{
    put_64(writer, block->nonce);
    put_64(writer, (uint64_t)block->first);
    put_64(writer, (uint64_t)block->end);
}

static bool take_block(struct reader *reader, struct cluster_producer_block *ret_block)
{
    ret_block->nonce = take_64(reader);
    ret_block->first = (int64_t)take_64(reader);
    ret_block->end = (int64_t)take_64(reader);
    return ret_block->first >= 0 && ret_block->first < ret_block->end &&
           ret_block->end < INT64_MAX / 2;
}

/* Take @count bytes without copying them. */
static struct bytes take_slice(struct reader *reader, size_t count)
{
    reader->is_short = reader->is_short || reader->rest.count < count;
    struct bytes slice = {reader->rest.data, reader->is_short ? 0 : count};
    reader->rest = (struct bytes){slice.data + slice.count, reader->rest.count - slice.count};
    return slice;
}

static void put_slice(struct writer *writer, struct bytes slice)
{
    if (slice.count > 0) {
        put_bytes(writer, slice.data, slice.count);
    }
}

static void put_access(struct writer *writer, const struct wire_access *entry)
{
    const struct bytes secrets[] = {entry->salt, entry->stored_key, entry->server_key};
    put_64(writer, entry->number);
    for (size_t index = 0; index < 3; index++) {
        put_8(writer, (uint8_t)secrets[index].count);
        put_slice(writer, secrets[index]);
    }
}

static bool take_access(struct reader *reader, struct wire_access *ret_entry)
{
    struct bytes *secrets[] = {&ret_entry->salt, &ret_entry->stored_key, &ret_entry->server_key};
    bool is_valid = true;
    ret_entry->number = take_64(reader);
    for (size_t index = 0; index < 3; index++) {
        *secrets[index] = take_slice(reader, take_8(reader));
        is_valid = is_valid && secrets[index]->count <= WIRE_HASH_BYTES_MAX;
    }
    return is_valid && access_check(ret_entry, NULL) == PYR_OK;
}

/* -- Keys -- */

static void put_node_key(struct writer *writer, struct node_id id)
{
    ASSERT(id.value >= 1);
    ASSERT(id.value < EPOCH_NODES);
    put_be16(writer->data + writer->count, (uint16_t)id.value);
    writer->count += sizeof(uint16_t);
}

static bool take_node_key(struct reader *reader, struct node_id *ret_id)
{
    uint8_t number[sizeof(uint16_t)];
    take_bytes(reader, number, sizeof number);
    ret_id->value = get_be16(number);
    return ret_id->value >= 1 && ret_id->value < EPOCH_NODES;
}

/* The strings end with a NUL, so that the keys sort by user. */
static void put_access_key(struct writer *writer, const struct wire_access *entry)
{
    const uint8_t numbers[] = {
        0, entry->kind, entry->type, entry->pattern, entry->operation, entry->permission};
    put_slice(writer, entry->user);
    put_bytes(writer, numbers, sizeof numbers);
    put_slice(writer, entry->name);
    put_8(writer, 0);
    put_slice(writer, entry->host);
}

static struct bytes take_until_nul(struct reader *reader)
{
    struct bytes text =
        take_slice(reader, strnlen((const char *)reader->rest.data, reader->rest.count));
    (void)take_8(reader);
    return text;
}

static bool take_access_key(struct reader *reader, struct wire_access *ret_entry)
{
    uint8_t *numbers[] = {&ret_entry->kind, &ret_entry->type, &ret_entry->pattern,
                          &ret_entry->operation, &ret_entry->permission};
    ret_entry->user = take_until_nul(reader);
    for (size_t index = 0; index < COUNT_OF(numbers); index++) {
        *numbers[index] = take_8(reader);
    }
    ret_entry->name = take_until_nul(reader);
    ret_entry->host = take_slice(reader, reader->rest.count);
    struct wire_access deletion = *ret_entry;
    deletion.is_deletion = true;
    return access_check(&deletion, NULL) == PYR_OK;
}

static void put_key(struct writer *writer, const struct metadata_record *record)
{
    put_8(writer, (uint8_t)record->kind);
    switch (record->kind) {
    case METADATA_RECORD_NODE:
        put_node_key(writer, record->as.node.id);
        break;
    case METADATA_RECORD_PEER:
        put_node_key(writer, record->as.peer.id);
        break;
    case METADATA_RECORD_PRODUCER_BLOCK:
        put_node_key(writer, record->as.block.node);
        break;
    case METADATA_RECORD_TOPIC:
        put_bytes(writer, record->as.topic.id.value, TOPIC_ID_BYTES);
        break;
    case METADATA_RECORD_PARTITION:
        ASSERT(record->as.partition.number >= 0);
        put_bytes(writer, record->as.partition.topic.value, TOPIC_ID_BYTES);
        put_be32(writer->data + writer->count, (uint32_t)record->as.partition.number);
        writer->count += sizeof(uint32_t);
        break;
    case METADATA_RECORD_REQUEST:
        put_bytes(writer, record->as.request.id.value, REQUEST_ID_BYTES);
        break;
    case METADATA_RECORD_ACCESS:
        put_access_key(writer, &record->as.access);
        break;
    case METADATA_RECORD_UNKNOWN:
    case METADATA_RECORD_CLUSTER:
        break;
    }
}

/* Decode @key into @ret_record. Returns false if it is malformed; an unknown kind is not an
 * error. */
static bool take_key(struct bytes key, struct metadata_record *ret_record)
{
    struct reader reader = {.rest = key};
    uint8_t kind = take_8(&reader);
    if (reader.is_short || (kind > METADATA_RECORD_ACCESS && kind != METADATA_RECORD_PEER)) {
        ret_record->kind = METADATA_RECORD_UNKNOWN;
        return !reader.is_short;
    }
    ret_record->kind = (enum metadata_record_kind)kind;
    uint8_t number[sizeof(uint32_t)] = {0};
    bool is_in_range = true;
    switch (ret_record->kind) {
    case METADATA_RECORD_NODE:
        is_in_range = take_node_key(&reader, &ret_record->as.node.id);
        break;
    case METADATA_RECORD_PEER:
        is_in_range = take_node_key(&reader, &ret_record->as.peer.id);
        break;
    case METADATA_RECORD_PRODUCER_BLOCK:
        is_in_range = take_node_key(&reader, &ret_record->as.block.node);
        break;
    case METADATA_RECORD_TOPIC:
        take_bytes(&reader, ret_record->as.topic.id.value, TOPIC_ID_BYTES);
        break;
    case METADATA_RECORD_PARTITION:
        take_bytes(&reader, ret_record->as.partition.topic.value, TOPIC_ID_BYTES);
        take_bytes(&reader, number, sizeof number);
        is_in_range = get_be32(number) < TOPIC_PARTITIONS_MAX;
        ret_record->as.partition.number = is_in_range ? (int32_t)get_be32(number) : 0;
        ret_record->as.partition.log =
            cluster_log_id(&ret_record->as.partition.topic, ret_record->as.partition.number);
        break;
    case METADATA_RECORD_REQUEST:
        take_bytes(&reader, ret_record->as.request.id.value, REQUEST_ID_BYTES);
        break;
    case METADATA_RECORD_ACCESS:
        is_in_range = take_access_key(&reader, &ret_record->as.access);
        break;
    case METADATA_RECORD_UNKNOWN:
        is_in_range = false;
        break;
    case METADATA_RECORD_CLUSTER:
        break;
    }
    return is_in_range && !reader.is_short && reader.rest.count == 0;
}

bool topic_id_equal(const struct topic_id *a, const struct topic_id *b)
{
    return memcmp(a->value, b->value, TOPIC_ID_BYTES) == 0;
}

struct log_id cluster_log_id(const struct topic_id *topic, int32_t number)
{
    ASSERT(number >= 0);
    ASSERT(number < TOPIC_PARTITIONS_MAX);

    struct log_id log;
    memcpy(log.value, topic->value, LOG_ID_TOPIC_BYTES);
    put_be32(log.value + LOG_ID_TOPIC_BYTES, (uint32_t)number + 1);
    return log;
}

struct log_id cluster_metadata_log_id(const struct cluster_id *cluster)
{
    struct topic_id topic;
    memcpy(topic.value, cluster->value, TOPIC_ID_BYTES);
    memset(topic.value + TOPIC_ID_BYTES - 4, 0, 4);
    return cluster_log_id(&topic, 0);
}

struct topic_id cluster_log_topic(const struct log_id *log, int32_t *ret_number)
{
    struct topic_id topic = {{0}};
    memcpy(topic.value, log->value, LOG_ID_TOPIC_BYTES);
    uint32_t place = get_be32(log->value + LOG_ID_TOPIC_BYTES);
    *ret_number = place >= 1 && place <= TOPIC_PARTITIONS_MAX ? (int32_t)place - 1 : -1;
    return topic;
}

void metadata_record_encode(const struct metadata_record *record,
                            struct metadata_encoded_record *ret_encoded)
{
    ASSERT(record->kind != METADATA_RECORD_UNKNOWN);

    /* cppcheck-suppress ctuuninitvar ; the buffer is only written. */
    struct writer key = {.data = ret_encoded->key};
    put_key(&key, record);
    ASSERT(key.count <= CLUSTER_KEY_BYTES_MAX);
    ret_encoded->key_bytes = key.count;

    struct writer value = {.data = ret_encoded->value};
    if (!record->is_tombstone) {
        put_8(&value, version_of(record));
        switch (record->kind) {
        case METADATA_RECORD_CLUSTER:
            put_cluster(&value, &record->as.self);
            break;
        case METADATA_RECORD_NODE:
            put_node(&value, &record->as.node);
            break;
        case METADATA_RECORD_PEER:
            put_32(&value, record->as.peer.version);
            put_text(&value, record->as.peer.address, ADDRESS_BYTES_MAX);
            break;
        case METADATA_RECORD_TOPIC:
            put_topic(&value, &record->as.topic);
            break;
        case METADATA_RECORD_PARTITION:
            put_partition(&value, &record->as.partition);
            break;
        case METADATA_RECORD_REQUEST:
            put_request(&value, &record->as.request);
            break;
        case METADATA_RECORD_PRODUCER_BLOCK:
            put_block(&value, &record->as.block);
            break;
        case METADATA_RECORD_ACCESS:
            put_access(&value, &record->as.access);
            break;
        case METADATA_RECORD_UNKNOWN:
            break;
        }
    }
    ret_encoded->value_bytes = value.count;
}

/* Decode the part of the value that follows the version byte. Returns false if it is malformed. */
static bool take_value(struct reader *reader, uint8_t version, struct metadata_record *record)
{
    bool is_valid = false;
    switch (record->kind) {
    case METADATA_RECORD_CLUSTER:
        is_valid = take_cluster(reader, &record->as.self);
        break;
    case METADATA_RECORD_NODE:
        is_valid = take_node(reader, version, &record->as.node);
        break;
    case METADATA_RECORD_PEER:
        record->as.peer.version = take_32(reader);
        take_text(reader, record->as.peer.address, ADDRESS_BYTES_MAX);
        is_valid = true;
        break;
    case METADATA_RECORD_TOPIC:
        is_valid = take_topic(reader, version, &record->as.topic);
        break;
    case METADATA_RECORD_PARTITION:
        is_valid = take_partition(reader, version, &record->as.partition);
        break;
    case METADATA_RECORD_REQUEST:
        is_valid = take_request(reader, &record->as.request);
        break;
    case METADATA_RECORD_PRODUCER_BLOCK:
        is_valid = take_block(reader, &record->as.block);
        break;
    case METADATA_RECORD_ACCESS:
        is_valid = take_access(reader, &record->as.access);
        break;
    case METADATA_RECORD_UNKNOWN:
        break;
    }
    return is_valid && !reader->is_short && reader->rest.count == 0;
}

enum pyr_err metadata_record_decode(struct bytes key,
                                    struct bytes value,
                                    struct metadata_record *ret_record,
                                    struct pyr_error *reterr)
{
    struct metadata_record record = {.is_tombstone = value.data == NULL};
    if (!take_key(key, &record)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "malformed metadata record key of %zu bytes",
                       key.count);
    }
    if (record.kind != METADATA_RECORD_UNKNOWN && !record.is_tombstone) {
        struct reader reader = {.rest = value};
        uint8_t version = take_8(&reader);
        uint8_t newest = record.kind == METADATA_RECORD_PARTITION ? RECORD_VERSION_REASSIGNMENT
                         : record.kind == METADATA_RECORD_TOPIC   ? RECORD_VERSION_OVERRIDES
                         : record.kind == METADATA_RECORD_NODE    ? RECORD_VERSION_KAFKA_ADDRESS
                                                                  : RECORD_VERSION;
        if (version > newest) {
            return err_set(reterr, PYR_ERR_VERSION,
                           "metadata record of kind %d has version %d, but this build supports "
                           "only up to %d; upgrade this node",
                           (int)record.kind, version, newest);
        }
        if (version < RECORD_VERSION || !take_value(&reader, version, &record)) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "malformed metadata record of kind %d (%zu bytes)", (int)record.kind,
                           value.count);
        }
    }
    *ret_record = record;
    return PYR_OK;
}
