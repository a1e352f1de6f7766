/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/image.h"

#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/budget.h"
#include "kv/replay.h"
#include "metadata/group_config.h"
#include "metadata/image_internal.h"
#include "metadata/index.h"
#include "metadata/topic_settings.h"

enum pyr_err metadata_image_create(struct io *io,
                                   struct node_id self,
                                   uint64_t seed,
                                   struct metadata_image **ret_meta,
                                   struct pyr_error *reterr)
{
    struct metadata_image *meta = io_alloc(io, sizeof *meta, alignof(struct metadata_image));
    if (!meta) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory allocating the metadata image");
    }
    meta->changes =
        io_alloc(io, CLUSTER_CHANGES_MAX * sizeof *meta->changes, alignof(struct cluster_change));
    if (!meta->changes) {
        io_free(io, meta);
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory allocating the metadata change buffer");
    }
    meta->io = io;
    meta->self = self;
    kv_local_table_init(&meta->records, io, seed, BUDGET_UNLIMITED);
    kv_map_init(&meta->index, io, seed, BUDGET_UNLIMITED);
    kv_map_init(&meta->owners, io, seed, BUDGET_UNLIMITED);
    kv_map_init(&meta->changed_groups, io, seed, BUDGET_UNLIMITED);
    *ret_meta = meta;
    return PYR_OK;
}

/* -- Charges. They follow the metadata, not the open replicas, so that the controller sees the cost
 * of each change before it decides on the next one. -- */

static void charge_metadata(const struct metadata_image *meta, uint64_t account, int64_t bytes)
{
    budget_charge(meta->io, account, MEMORY_PARTITIONS, bytes);
}

static void name_owner(const struct metadata_image *meta, const struct cluster_owner *owner)
{
    budget_name_account(meta->io, owner->account, bytes_of_text(owner->name.text));
}

/* Return how much memory @partition of @topic takes on this node. */
static uint64_t partition_memory_bytes(const struct metadata_image *meta,
                                       const struct cluster_topic *topic,
                                       const struct cluster_partition *partition)
{
    bool is_moving = cluster_partition_is_reassigning(partition);
    bool is_hosted = false;

    for (int32_t index = 0; index < partition->replica_count; index++) {
        is_hosted |= node_id_equal(partition->replicas[index].node, meta->self);
    }
    for (int32_t index = 0; index < partition->removed_count && is_moving; index++) {
        is_hosted |= node_id_equal(partition->removed[index].node, meta->self);
    }
    bool is_open = is_hosted && topic->state == CLUSTER_TOPIC_ACTIVE;
    return PARTITION_MEMORY_BYTES + (is_open ? REPLICA_MEMORY_BYTES : 0);
}

/* Return how much memory @topic takes on this node, with those of its partitions that the image
 * has. While a compacted log is applied, any of them may be missing. */
__attribute__((noinline)) static uint64_t topic_memory_bytes(const struct metadata_image *meta,
                                                             const struct cluster_topic *topic)
{
    uint8_t data[1 + TOPIC_ID_BYTES] = {METADATA_RECORD_PARTITION};
    const struct bytes prefix = {data, sizeof data};
    uint64_t bytes = TOPIC_MEMORY_BYTES;

    memcpy(data + 1, topic->id.value, TOPIC_ID_BYTES);
    for (const struct kv_entry *entry = kv_local_table_after(&meta->records, prefix);
         entry && kv_has_prefix(kv_entry_key(entry), prefix);
         entry = kv_local_table_after(&meta->records, kv_entry_key(entry))) {
        const struct metadata_record record = metadata_image_decode_entry(entry);
        bytes += partition_memory_bytes(meta, topic, &record.as.partition);
    }
    return bytes;
}

/* Charge the memory of @record (@change is 1), or release it (-1). A partition is charged only
 * while the image has its topic, so their records may come and go in any order (META-3). */
__attribute__((noinline)) static void charge_record(const struct metadata_image *meta,
                                                    const struct metadata_record *record,
                                                    int64_t change)
{
    struct cluster_topic topic;

    if (record->kind == METADATA_RECORD_TOPIC) {
        charge_metadata(meta, topic_account(&record->as.topic),
                        change * (int64_t)topic_memory_bytes(meta, &record->as.topic));
        name_owner(meta, &record->as.topic.owner);
    } else if (record->kind == METADATA_RECORD_PARTITION &&
               metadata_image_topic(meta, &record->as.partition.topic, &topic)) {
        charge_metadata(meta, topic_account(&topic),
                        change *
                            (int64_t)partition_memory_bytes(meta, &topic, &record->as.partition));
    } else if (record->kind == METADATA_RECORD_ACCESS) {
        charge_metadata(meta, ACCOUNT_TOPICS, change * (int64_t)ACCESS_MEMORY_BYTES);
    } else if (record->kind == METADATA_RECORD_GROUP_CONFIG) {
        const struct cluster_group_config *config = &record->as.group_config;
        budget_charge(meta->io, config->owner.account, MEMORY_SETTINGS,
                      change * (int64_t)group_config_memory_bytes(config));
        name_owner(meta, &config->owner);
    }
}

static void release_charges(const struct metadata_image *meta)
{
    for (const struct kv_entry *entry = kv_local_table_after(&meta->records, bytes_of_text(""));
         entry; entry = kv_local_table_after(&meta->records, kv_entry_key(entry))) {
        const struct metadata_record record = metadata_image_decode_entry(entry);
        if (record.kind != METADATA_RECORD_PARTITION) { /* Its topic releases it. */
            charge_record(meta, &record, -1);
        }
    }
}

/* -- Records -- */

void metadata_image_destroy(struct metadata_image *meta)
{
    if (!meta) {
        return;
    }
    release_charges(meta);
    kv_local_table_clear(&meta->records);
    kv_map_clear(&meta->index);
    kv_map_clear(&meta->owners);
    kv_map_clear(&meta->changed_groups);
    io_free(meta->io, meta->changes);
    io_free(meta->io, meta);
}

struct metadata_record metadata_image_decode_entry(const struct kv_entry *entry)
{
    struct metadata_record record;
    enum pyr_err err =
        metadata_record_decode(kv_entry_key(entry), kv_entry_value(entry), &record, nullptr);
    ASSERT(err == PYR_OK);
    ASSERT(!record.is_tombstone);
    return record;
}

/* Add @step (1 or -1, as unsigned) to the partition totals and to the load of each hosting node. */
static void count_partition(struct metadata_image *meta,
                            const struct cluster_partition *partition,
                            uint32_t step)
{
    bool is_moving = cluster_partition_is_reassigning(partition);
    ASSERT(partition->replica_count >= 1);

    meta->counts.partitions += step;
    meta->counts.partitions_moving += is_moving ? step : 0;
    meta->loads[partition->replicas[0].node.value].preferred += step;
    for (int32_t index = 0; index < partition->replica_count; index++) {
        meta->loads[partition->replicas[index].node.value].replicas += step;
        meta->loads[partition->replicas[index].node.value].hosted += step;
    }
    for (int32_t index = 0; index < partition->removed_count && is_moving; index++) {
        meta->loads[partition->removed[index].node.value].hosted += step;
    }
}

/* Add @record to the counters (@change is 1) or remove it from them (-1). */
static void count(struct metadata_image *meta, const struct metadata_record *record, int32_t change)
{
    uint32_t step = (uint32_t)change; /* Unsigned wraparound makes -1 work. */
    switch (record->kind) {
    case METADATA_RECORD_NODE:
        meta->counts.nodes += step;
        break;
    case METADATA_RECORD_PEER:
        meta->counts.peer_versions += step * record->as.peer.version;
        break;
    case METADATA_RECORD_TOPIC:
        meta->counts.topics += step;
        if (record->as.topic.state == CLUSTER_TOPIC_ACTIVE) {
            meta->counts.topics_active += step;
        }
        meta->counts.topics_purged +=
            topic_state(&record->as.topic) == CLUSTER_TOPIC_PURGED ? step : 0;
        break;
    case METADATA_RECORD_PARTITION:
        count_partition(meta, &record->as.partition, step);
        break;
    case METADATA_RECORD_REQUEST:
        meta->counts.requests += step;
        break;
    case METADATA_RECORD_GROUP_CONFIG:
        meta->counts.group_configs += step;
        break;
    case METADATA_RECORD_ACCESS:
        meta->counts.access_entries += step;
        break;
    case METADATA_RECORD_PRODUCER_BLOCK: /* These records are never deleted. */
        meta->producer_ids_end = MAX(meta->producer_ids_end, record->as.block.end);
        break;
    case METADATA_RECORD_CLUSTER:
        meta->counts.feature_level = record->as.self.feature_level;
        break;
    case METADATA_RECORD_SETTING:
    case METADATA_RECORD_LISTENERS:
    case METADATA_RECORD_UNKNOWN:
        break;
    }
}

struct owner_counts metadata_image_owner_counts(const struct metadata_image *meta, uint64_t account)
{
    struct owner_counts counts = {0};
    struct kv_view found;

    if (kv_map_get(&meta->owners, (struct bytes){(const uint8_t *)&account, sizeof account},
                   &found)) {
        memcpy(&counts, found.value.data, sizeof counts);
    }
    return counts;
}

/* Like count(), for the counters of a topic's owner. */
static enum pyr_err count_for_owner(struct metadata_image *meta,
                                    const struct metadata_record *record,
                                    int32_t change,
                                    struct pyr_error *reterr)
{
    const struct cluster_topic *topic = &record->as.topic;
    if (record->kind != METADATA_RECORD_TOPIC || record->is_tombstone ||
        topic_state(topic) == CLUSTER_TOPIC_PURGED) {
        return PYR_OK;
    }
    uint64_t account = topic_account(topic);
    const struct bytes key = {(const uint8_t *)&account, sizeof account};
    struct owner_counts counts = metadata_image_owner_counts(meta, account);

    counts.topics += (uint32_t)change;
    counts.partitions += (uint32_t)(change * topic->partition_count);
    if (counts.topics == 0) {
        (void)kv_map_delete(&meta->owners, key);
        return PYR_OK;
    }
    return kv_map_put(&meta->owners, key, (struct bytes){(const uint8_t *)&counts, sizeof counts},
                      0, reterr);
}

/* Add @record to the ring buffer of recent metadata changes. Request results and blocks of
 * producer ids are skipped, because no reader needs them. */
static void record_change(struct metadata_image *meta, const struct metadata_record *record)
{
    if (record->kind == METADATA_RECORD_REQUEST || record->kind == METADATA_RECORD_PRODUCER_BLOCK) {
        return;
    }
    struct cluster_change change = {.kind = record->kind};
    if (record->kind == METADATA_RECORD_NODE) {
        change.node = record->as.node.id;
    } else if (record->kind == METADATA_RECORD_TOPIC) {
        change.topic = record->as.topic.id;
    } else if (record->kind == METADATA_RECORD_PARTITION) {
        change.topic = record->as.partition.topic;
        change.partition = record->as.partition.number;
    }
    meta->changes[meta->changes_end % CLUSTER_CHANGES_MAX] = change;
    meta->changes_end++;
}

/* Store @record, the decoded form of @key and @value, in place of the key's previous record. */
static enum pyr_err replace(struct metadata_image *meta,
                            const struct metadata_record *record,
                            struct bytes key,
                            struct bytes value,
                            struct pyr_error *reterr)
{
    const struct kv_change change = {.key = key,
                                     .value = value,
                                     .is_deletion = record->is_tombstone};
    const struct kv_entry *entry = kv_local_table_get(&meta->records, key);
    const struct metadata_record before =
        entry ? metadata_image_decode_entry(entry) : (struct metadata_record){0};
    bool is_unchanged = entry && !record->is_tombstone && bytes_equal(kv_entry_value(entry), value);
    TRY(kv_local_table_apply(&meta->records, &change, meta->offset_end, reterr));
    /* Rewriting a topic's record changes the topic's version even if the value is the same, so
     * readers of the image must be told. */
    if (is_unchanged && record->kind == METADATA_RECORD_TOPIC) {
        record_change(meta, record);
    }
    if (is_unchanged) {
        return PYR_OK;
    }
    if (before.kind != METADATA_RECORD_UNKNOWN) {
        index_delete(&meta->index, &before);
        count(meta, &before, -1);
        charge_record(meta, &before, -1);
    }
    if (!record->is_tombstone) {
        count(meta, record, 1);
        charge_record(meta, record, 1);
        TRY(index_put(&meta->index, record, reterr));
    }
    TRY(count_for_owner(meta, &before, -1, reterr));
    TRY(count_for_owner(meta, record, 1, reterr));
    if (record->kind == METADATA_RECORD_GROUP_CONFIG) {
        TRY(kv_map_put(&meta->changed_groups, record->as.group_config.group, (struct bytes){0}, 0,
                       reterr));
    }
    record_change(meta, record);
    return PYR_OK;
}

/* The results of controller requests are stored to deduplicate retries. The controller normally
 * expires them by writing tombstones to the metadata log. In case it has not, bound memory here by
 * dropping the oldest results once there are twice as many as the limit. */
static enum pyr_err expire_requests(struct metadata_image *meta, struct pyr_error *reterr)
{
    while (meta->counts.requests > 2 * CLUSTER_REQUESTS_MAX) {
        struct cluster_request request = {0};
        bool is_found = metadata_image_next_request(meta, &request);
        ASSERT(is_found);
        struct metadata_record record = {.kind = METADATA_RECORD_REQUEST,
                                         .is_tombstone = true,
                                         .as.request = request};
        struct metadata_encoded_record raw;
        metadata_record_encode(&record, &raw);
        TRY(replace(meta, &record, (struct bytes){raw.key, raw.key_bytes}, (struct bytes){0},
                    reterr));
    }
    return PYR_OK;
}

static enum pyr_err apply_record(struct metadata_image *meta,
                                 struct bytes key,
                                 struct bytes value,
                                 int64_t offset,
                                 struct pyr_error *reterr)
{
    struct metadata_record record;
    TRY(metadata_record_decode(key, value, &record, reterr));
    if (record.kind != METADATA_RECORD_UNKNOWN) {
        meta->offset_end = offset;
        TRY(replace(meta, &record, key, value, reterr));
    }
    return expire_requests(meta, reterr);
}

enum pyr_err metadata_image_apply(struct metadata_image *meta,
                                  struct bytes key,
                                  struct bytes value,
                                  int64_t offset,
                                  int64_t time_ms,
                                  struct pyr_error *reterr)
{
    ASSERT(offset >= 0);
    if (meta->has_failed) {
        return err_set(reterr, PYR_ERR_FAILED,
                       "the metadata image is unusable after an earlier error");
    }
    if (offset < meta->offset_end) {
        return PYR_OK;
    }
    enum pyr_err err = apply_record(meta, key, value, offset, reterr);
    if (err != PYR_OK) {
        meta->has_failed = true;
        err_wrap(reterr, "metadata at offset %" PRId64, offset);
        return err;
    }
    meta->offset_end = offset + 1;
    meta->time_ms = MAX(time_ms, meta->time_ms);
    return PYR_OK;
}

enum pyr_err metadata_image_apply_batches(struct metadata_image *meta,
                                          struct bytes batches,
                                          struct pyr_error *reterr)
{
    struct kv_replay replay;
    kv_replay_begin(&replay, meta->io, batches, meta->offset_end);

    enum pyr_err err = PYR_OK;
    struct record_view raw;
    while (err == PYR_OK && kv_replay_next(&replay, &raw)) {
        err = metadata_image_apply(meta, raw.key, raw.value, raw.offset, raw.timestamp, reterr);
    }
    int64_t offset_end = 0;
    enum pyr_err end_err = kv_replay_end(&replay, &offset_end, err == PYR_OK ? reterr : nullptr);
    if (err == PYR_OK && offset_end > meta->offset_end) {
        meta->offset_end = offset_end; /* Skip control batches after the last record. */
    }
    return err == PYR_OK ? end_err : err;
}

void metadata_image_reset(struct metadata_image *meta, int64_t offset)
{
    if (!MUTANT(image_kept_at_reset)) {
        release_charges(meta);
        kv_local_table_clear(&meta->records);
        kv_map_clear(&meta->index);
        kv_map_clear(&meta->owners);
        memset(meta->loads, 0, sizeof meta->loads);
        meta->counts = (struct cluster_counts){0};
    }
    meta->offset_end = offset;
    meta->has_failed = false;
    /* Make the ring buffer of recent changes appear to have overflowed, so that every reader
     * rescans the whole image. */
    meta->changes_end += CLUSTER_CHANGES_MAX + 1;
}

struct io *metadata_image_io(const struct metadata_image *meta)
{
    return meta->io;
}

int64_t metadata_image_end(const struct metadata_image *meta)
{
    return meta->offset_end;
}

int64_t metadata_image_time_ms(const struct metadata_image *meta)
{
    return meta->time_ms;
}

bool metadata_image_next_changed_group(const struct metadata_image *meta, struct bytes *group)
{
    struct kv_view next;

    if (!kv_map_after(&meta->changed_groups, *group, &next)) {
        return false;
    }
    *group = next.key;
    return true;
}

void metadata_image_forget_changed_groups(struct metadata_image *meta)
{
    kv_map_clear(&meta->changed_groups);
}

uint64_t metadata_image_changes_first(const struct metadata_image *meta)
{
    return meta->changes_end > CLUSTER_CHANGES_MAX ? meta->changes_end - CLUSTER_CHANGES_MAX : 0;
}

uint64_t metadata_image_changes_end(const struct metadata_image *meta)
{
    return meta->changes_end;
}

struct cluster_change metadata_image_change(const struct metadata_image *meta, uint64_t number)
{
    ASSERT(number >= metadata_image_changes_first(meta));
    ASSERT(number < meta->changes_end);
    return meta->changes[number % CLUSTER_CHANGES_MAX];
}

struct cluster_counts metadata_image_counts(const struct metadata_image *meta)
{
    return meta->counts;
}

struct cluster_load metadata_image_node_load(const struct metadata_image *meta, struct node_id id)
{
    ASSERT(id.value >= 1);
    ASSERT(id.value < EPOCH_NODES);
    return meta->loads[id.value];
}
