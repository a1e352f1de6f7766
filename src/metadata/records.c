/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/records.h"

#include "base/assert.h"
#include "base/endian.h"
#include "quorum/epoch.h"

/* The cluster's record adds the feature level to this, so that an older node cannot apply it. */
#define RECORD_VERSION 1
/* A partition has this version while it is in a salvage. */
#define RECORD_VERSION_WITH_SALVAGE 2

/* The bytes of a log id that precede the partition number. */
#define LOG_ID_TOPIC_BYTES 12

static_assert(TOPIC_ID_BYTES == LOG_ID_BYTES,
              "a log id is a topic id with a partition number in it");
static_assert(PARTITION_POLICY_ALWAYS == 0 && PARTITION_POLICY_BATCH == 1 &&
                  PARTITION_POLICY_OS == 2,
              "sync policy numbers are stored in the metadata log");

/*
 * Each code_* function describes a layout once, for both directions. When encoding, it appends the
 * fields to `out`; when decoding, it fills the zeroed record from `rest`. Reading past the end
 * yields zeros.
 */
struct codec {
    uint8_t *out; /* NULL when decoding. The buffer is large enough for any record. */
    size_t count;
    struct bytes rest;
    bool is_malformed;
};

/* Mark the record as malformed unless @is_valid, and return @is_valid. */
static bool require(struct codec *codec, bool is_valid)
{
    codec->is_malformed |= !is_valid;
    return is_valid;
}

/* Code the slice->count bytes of @slice. A decoded slice points into the record. */
static void code_slice(struct codec *codec, struct bytes *slice)
{
    if (!codec->out) {
        slice->data = codec->rest.data;
        if (require(codec, slice->count <= codec->rest.count)) {
            codec->rest = bytes_after(codec->rest, slice->count);
        } else {
            slice->count = 0;
        }
    } else if (slice->count > 0) {
        ASSERT(codec->count + slice->count <= CLUSTER_VALUE_BYTES_MAX);
        memcpy(codec->out + codec->count, slice->data, slice->count);
        codec->count += slice->count;
    }
}

/* Code @slice, which ends the key or value. Return whether it has 1 to @count_max bytes. */
static bool code_rest(struct codec *codec, struct bytes *slice, size_t count_max)
{
    slice->count = codec->out ? slice->count : codec->rest.count;
    code_slice(codec, slice);
    return require(codec, slice->count > 0 && slice->count <= count_max);
}

static void code_bytes(struct codec *codec, void *data, size_t count)
{
    struct bytes slice = {data, count};
    code_slice(codec, &slice);
    if (!codec->out && slice.count > 0) {
        memcpy(data, slice.data, count);
    }
}

/* Code a little-endian number of @bytes. Return the decoded number, or else @value. */
static uint64_t code_number(struct codec *codec, uint64_t value, size_t bytes)
{
    uint8_t data[sizeof value];
    put_le64(data, codec->out ? value : 0);
    code_bytes(codec, data, bytes);
    return get_le64(data);
}

/* Code the integer or enum @field as a number of @bytes. */
#define CODE(codec, field, bytes) \
    ((field) = (typeof(field))code_number(codec, (uint64_t)(field), bytes))

/* Like CODE, for a field that must be between @least and @most. */
#define CODE_RANGE(codec, field, bytes, least, most) \
    (CODE(codec, field, bytes), require(codec, (field) >= (least) && (field) <= (most)))

/* Code a byte that is 0 or 1. Return the decoded flag, or else @flag. */
static bool code_flag(struct codec *codec, bool flag)
{
    uint64_t byte = code_number(codec, flag, 1);
    require(codec, byte <= 1); /* FCT-1 */
    return byte != 0;
}

/* Code @text, at most @count_max bytes without a NUL, with a two-byte length prefix. */
static void code_text(struct codec *codec, char *text, size_t count_max)
{
    size_t count = code_number(codec, strnlen(text, count_max + 1), 2);
    if (require(codec, count <= count_max)) {
        code_bytes(codec, text, count);
        require(codec, strlen(text) == count);
    }
}

/* -- Values -- */

static void code_node(struct codec *codec, struct cluster_node *node)
{
    code_bytes(codec, node->storage.value, STORAGE_ID_BYTES);
    require(codec, storage_id_is_set(&node->storage));
    CODE_RANGE(codec, node->shard_count, 4, 1, DIR_SHARDS_MAX);
    code_text(codec, node->peer_address, ADDRESS_BYTES_MAX);
    code_text(codec, node->client_address, ADDRESS_BYTES_MAX);
    code_text(codec, node->rack, CLUSTER_NAME_BYTES_MAX);
    node->is_decommissioning = code_flag(codec, node->is_decommissioning);
    code_text(codec, node->kafka_address, ADDRESS_BYTES_MAX);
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
    {TOPIC_CONFIG_CLEANUP, 1, TOPIC_CLEANUP_COMPACT_DELETE},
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

static void code_rules(struct codec *codec, struct quorum_rules *rules)
{
    CODE(codec, rules->voter_count, 1);
    CODE(codec, rules->write_quorum, 1);
    CODE(codec, rules->read_quorum, 1);
    rules->unclean_election = code_flag(codec, rules->unclean_election);
    require(codec, rules->voter_count <= REPLICATION_FACTOR_MAX &&
                       quorum_rules_check(rules, nullptr) == PYR_OK);
}

/* Unknown keys are kept. */
static void code_overrides(struct codec *codec, struct topic_overrides *overrides)
{
    size_t bytes = code_number(codec, overrides->bytes, 4);
    if (!require(codec, bytes <= sizeof overrides->data)) {
        return;
    }
    overrides->bytes = (uint16_t)bytes;
    code_bytes(codec, overrides->data, bytes);
    int last_key = -1;
    size_t at = 0;
    while (at < bytes && (overrides->data[at] & TOPIC_OVERRIDE_KEY_MASK) > last_key) {
        last_key = overrides->data[at] & TOPIC_OVERRIDE_KEY_MASK;
        at += strnlen(overrides->data + at + 1, bytes - at - 1) + 2;
    }
    require(codec, at == bytes);
}

static void code_owner(struct codec *codec, struct cluster_owner *owner)
{
    CODE(codec, owner->account, 8);
    code_text(codec, owner->name.text, sizeof owner->name.text - 1);
}

static void code_group_config(struct codec *codec, struct cluster_group_config *config)
{
    struct bytes *overrides = &config->overrides;

    code_owner(codec, &config->owner);
    CODE_RANGE(codec, config->written_ms, 8, 0, INT64_MAX);
    CODE(codec, config->author.count, 2);
    code_slice(codec, &config->author);
    if (code_rest(codec, overrides, CLUSTER_GROUP_CONFIG_BYTES_MAX)) {
        require(codec, config->author.count + overrides->count <= CLUSTER_GROUP_CONFIG_BYTES_MAX);
        require(codec, overrides->data[overrides->count - 1] == '\0');
    }
}

static void code_topic(struct codec *codec, struct cluster_topic *topic)
{
    code_text(codec, topic->name, TOPIC_NAME_BYTES_MAX);
    code_owner(codec, &topic->owner);
    CODE_RANGE(codec, topic->partition_count, 4, 1, TOPIC_PARTITIONS_MAX);
    code_rules(codec, &topic->rules);
    for (size_t index = 0; index < TOPIC_NUMBER_COUNT; index++) {
        CODE(codec, topic->numbers[index], topic_numbers[index].bytes);
        require(codec, topic->numbers[index] <= topic_numbers[index].max);
    }
    CODE_RANGE(codec, topic->state, 1, CLUSTER_TOPIC_ACTIVE, CLUSTER_TOPIC_PURGED);
    CODE(codec, topic->since_ms, 8);
    require(codec, topic->name[0] != 0 && topic->since_ms >= 0);
    CODE_RANGE(codec, topic->round_floor, 4, 0, TOPIC_ROUND_FLOOR_MAX);
    code_overrides(codec, &topic->overrides);
    if (code_flag(codec, topic->initial_rules.voter_count > 0)) {
        code_rules(codec, &topic->initial_rules);
    }
}

static void code_replicas(struct codec *codec, struct replica_id *replicas, int32_t *count)
{
    CODE_RANGE(codec, *count, 1, 0, REPLICATION_FACTOR_MAX);
    for (int32_t index = 0; index < *count && !codec->is_malformed; index++) {
        CODE_RANGE(codec, replicas[index].node.value, 4, 1, EPOCH_NODES - 1);
        code_bytes(codec, replicas[index].storage.value, STORAGE_ID_BYTES);
    }
}

static void code_partition(struct codec *codec, struct cluster_partition *partition)
{
    CODE(codec, partition->rate_code, 1);
    code_replicas(codec, partition->replicas, &partition->replica_count);
    code_replicas(codec, partition->initial, &partition->initial_count);
    CODE(codec, partition->reassignments, 4);
    partition->is_reassignment_done = code_flag(codec, partition->is_reassignment_done);
    code_replicas(codec, partition->removed, &partition->removed_count);
    require(codec, partition->replica_count > 0);
    if (partition->reassignments > 0) {
        require(codec, partition->initial_count > 0);
    } else {
        require(codec, partition->removed_count == 0);
    }
}

static void code_salvage(struct codec *codec, struct cluster_partition *partition)
{
    CODE_RANGE(codec, partition->salvage.phase, 1, SALVAGE_SHRINKING, SALVAGE_GROWING);
    CODE(codec, partition->salvage.epoch, 4);
    require(codec, epoch_is_valid(partition->salvage.epoch));
    require(codec, cluster_partition_is_reassigning(partition));
}

static void code_request(struct codec *codec, struct cluster_request *request)
{
    CODE_RANGE(codec, request->action, 1, CLUSTER_ACTION_CREATE, CLUSTER_ACTION_RESTORE);
    code_bytes(codec, request->topic.value, TOPIC_ID_BYTES);
    CODE(codec, request->time_ms, 8);
    require(codec, request->time_ms >= 0);
}

static void code_block(struct codec *codec, struct cluster_producer_block *block)
{
    CODE(codec, block->nonce, 8);
    CODE(codec, block->first, 8);
    CODE(codec, block->end, 8);
    require(codec, block->first >= 0 && block->first < block->end && block->end < INT64_MAX / 2);
}

static void code_access(struct codec *codec, struct wire_access *entry)
{
    struct bytes *secrets[] = {&entry->salt, &entry->stored_key, &entry->server_key};
    CODE(codec, entry->number, 8);
    for (size_t index = 0; index < 3; index++) {
        CODE(codec, secrets[index]->count, 1);
        require(codec, secrets[index]->count <= WIRE_HASH_BYTES_MAX);
        code_slice(codec, secrets[index]);
    }
    require(codec, access_check(entry, nullptr) == PYR_OK);
}

/* Code the part of the value that follows the @version byte. */
static void code_value(struct codec *codec, uint8_t version, struct metadata_record *record)
{
    switch (record->kind) {
    case METADATA_RECORD_CLUSTER:
        code_bytes(codec, record->as.self.id.value, CLUSTER_ID_BYTES);
        code_text(codec, record->as.self.name, CLUSTER_NAME_BYTES_MAX);
        record->as.self.feature_level = (enum feature_level)(version - RECORD_VERSION);
        break;
    case METADATA_RECORD_NODE:
        code_node(codec, &record->as.node);
        break;
    case METADATA_RECORD_PEER:
        CODE(codec, record->as.peer.version, 4);
        code_text(codec, record->as.peer.address, ADDRESS_BYTES_MAX);
        break;
    case METADATA_RECORD_LISTENERS:
        code_text(codec, record->as.listeners.text, LISTENERS_BYTES_MAX);
        break;
    case METADATA_RECORD_TOPIC:
        code_topic(codec, &record->as.topic);
        break;
    case METADATA_RECORD_PARTITION:
        code_partition(codec, &record->as.partition);
        if (version == RECORD_VERSION_WITH_SALVAGE) {
            code_salvage(codec, &record->as.partition);
        }
        break;
    case METADATA_RECORD_REQUEST:
        code_request(codec, &record->as.request);
        break;
    case METADATA_RECORD_PRODUCER_BLOCK:
        code_block(codec, &record->as.block);
        break;
    case METADATA_RECORD_SETTING:
        record->as.setting.has_kafka_syntax = code_flag(codec, record->as.setting.has_kafka_syntax);
        code_text(codec, record->as.setting.value, CLUSTER_SETTING_BYTES_MAX);
        break;
    case METADATA_RECORD_GROUP_CONFIG:
        code_group_config(codec, &record->as.group_config);
        break;
    case METADATA_RECORD_ACCESS:
        code_access(codec, &record->as.access);
        break;
    case METADATA_RECORD_UNKNOWN:
        break;
    }
}

static uint8_t version_of(const struct metadata_record *record)
{
    if (record->kind == METADATA_RECORD_CLUSTER) {
        return (uint8_t)(RECORD_VERSION + record->as.self.feature_level);
    }
    bool has_salvage = record->kind == METADATA_RECORD_PARTITION &&
                       record->as.partition.salvage.phase != SALVAGE_NONE;
    return has_salvage ? RECORD_VERSION_WITH_SALVAGE : RECORD_VERSION;
}

static uint8_t newest_version(enum metadata_record_kind kind)
{
    if (kind == METADATA_RECORD_CLUSTER) {
        return RECORD_VERSION + FEATURE_LEVEL_MAX;
    }
    return kind == METADATA_RECORD_PARTITION ? RECORD_VERSION_WITH_SALVAGE : RECORD_VERSION;
}

/* -- Keys -- */

static void code_node_key(struct codec *codec, struct node_id *id)
{
    uint8_t number[sizeof(uint16_t)];
    ASSERT(!codec->out || (id->value >= 1 && id->value < EPOCH_NODES));

    put_be16(number, (uint16_t)id->value);
    code_bytes(codec, number, sizeof number);
    id->value = get_be16(number);
    require(codec, id->value >= 1 && id->value < EPOCH_NODES);
}

static void code_partition_key(struct codec *codec, struct cluster_partition *partition)
{
    uint8_t number[sizeof(uint32_t)];
    ASSERT(partition->number >= 0);

    code_bytes(codec, partition->topic.value, TOPIC_ID_BYTES);
    put_be32(number, (uint32_t)partition->number);
    code_bytes(codec, number, sizeof number);
    if (require(codec, get_be32(number) < TOPIC_PARTITIONS_MAX)) {
        partition->number = (int32_t)get_be32(number);
        partition->log = cluster_log_id(&partition->topic, partition->number);
    }
}

static void code_until_nul(struct codec *codec, struct bytes *text)
{
    if (codec->rest.count > 0) {
        text->count = strnlen((const char *)codec->rest.data, codec->rest.count);
    }
    code_slice(codec, text);
    (void)code_number(codec, 0, 1);
}

/* The strings end with a NUL, so that the keys sort by user. */
static void code_access_key(struct codec *codec, struct wire_access *entry)
{
    code_until_nul(codec, &entry->user);
    CODE(codec, entry->kind, 1);
    CODE(codec, entry->type, 1);
    CODE(codec, entry->pattern, 1);
    CODE(codec, entry->operation, 1);
    CODE(codec, entry->permission, 1);
    code_until_nul(codec, &entry->name);
    if (!codec->out) {
        entry->host = codec->rest;
        struct wire_access deletion = *entry;
        deletion.is_deletion = true;
        require(codec, access_check(&deletion, nullptr) == PYR_OK);
    }
    code_slice(codec, &entry->host);
}

static void code_key(struct codec *codec, struct metadata_record *record)
{
    CODE(codec, record->kind, 1);
    switch (record->kind) {
    case METADATA_RECORD_NODE:
        code_node_key(codec, &record->as.node.id);
        break;
    case METADATA_RECORD_PEER:
        code_node_key(codec, &record->as.peer.id);
        break;
    case METADATA_RECORD_PRODUCER_BLOCK:
        code_node_key(codec, &record->as.block.node);
        break;
    case METADATA_RECORD_LISTENERS:
        code_node_key(codec, &record->as.listeners.node);
        break;
    case METADATA_RECORD_TOPIC:
        code_bytes(codec, record->as.topic.id.value, TOPIC_ID_BYTES);
        break;
    case METADATA_RECORD_PARTITION:
        code_partition_key(codec, &record->as.partition);
        break;
    case METADATA_RECORD_REQUEST:
        code_bytes(codec, record->as.request.id.value, REQUEST_ID_BYTES);
        break;
    case METADATA_RECORD_SETTING:
        code_text(codec, record->as.setting.name, CLUSTER_SETTING_BYTES_MAX);
        break;
    case METADATA_RECORD_GROUP_CONFIG:
        code_rest(codec, &record->as.group_config.group, GROUP_NAME_BYTES_MAX);
        break;
    case METADATA_RECORD_ACCESS:
        code_access_key(codec, &record->as.access);
        break;
    case METADATA_RECORD_CLUSTER:
        break;
    case METADATA_RECORD_UNKNOWN:
        codec->is_malformed = true;
        break;
    default: /* A kind of a newer version is ignored. */
        record->kind = METADATA_RECORD_UNKNOWN;
        codec->rest.count = 0;
        break;
    }
}

/* -- Entry points -- */

struct topic_id_text topic_id_format(const uint8_t *id)
{
    struct topic_id_text result = {""};
    struct strbuf text = strbuf_of(result.text, sizeof result.text);

    for (size_t index = 0; index < TOPIC_ID_BYTES; index++) {
        strbuf_format(&text, "%02x", id[index]);
    }
    return result;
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
    struct metadata_record copy = *record;
    struct codec key = {.out = ret_encoded->key};
    struct codec value = {.out = ret_encoded->value};
    ASSERT(record->kind != METADATA_RECORD_UNKNOWN);

    code_key(&key, &copy);
    if (!record->is_tombstone) {
        uint8_t version = version_of(record);
        CODE(&value, version, 1);
        code_value(&value, version, &copy);
    }
    ASSERT(key.count <= CLUSTER_KEY_BYTES_MAX);
    ASSERT(!value.is_malformed);
    ret_encoded->key_bytes = key.count;
    ret_encoded->value_bytes = value.count;
}

enum pyr_err metadata_record_decode(struct bytes key,
                                    struct bytes value,
                                    struct metadata_record *ret_record,
                                    struct pyr_error *reterr)
{
    struct codec codec = {.rest = key};
    struct metadata_record record;

    memset(&record, 0, sizeof record); /* An initializer need not zero the whole union. */
    record.is_tombstone = value.data == nullptr;
    code_key(&codec, &record);
    if (codec.is_malformed || codec.rest.count > 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "malformed metadata record key of %zu bytes",
                       key.count);
    }
    if (record.kind != METADATA_RECORD_UNKNOWN && !record.is_tombstone) {
        codec.rest = value;
        uint8_t version = (uint8_t)code_number(&codec, 0, 1);
        uint8_t newest = newest_version(record.kind);
        if (version > newest) {
            return err_set(reterr, PYR_ERR_VERSION,
                           "metadata record of kind %d has version %d, but this build supports "
                           "only up to %d; upgrade this node",
                           (int)record.kind, version, newest);
        }
        code_value(&codec, version, &record);
        if (version < RECORD_VERSION || codec.is_malformed || codec.rest.count > 0) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "malformed metadata record of kind %d (%zu bytes)", (int)record.kind,
                           value.count);
        }
    }
    *ret_record = record;
    return PYR_OK;
}
