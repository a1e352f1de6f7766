/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/view.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/entry.h"
#include "metadata/topic_settings.h"
#include "metadata/topics.h"
#include "metadata/view_publisher.h"
#include "partition/datadir/datadir.h"
#include "quorum/epoch.h"

/* view_partition.leader has the epoch in its low half, then this flag, then the in-sync mask. */
#define LEADER_FLAG   (UINT64_C(1) << 32)
#define IN_SYNC_SHIFT 33

/* Precedes every allocation. */
struct view_block {
    alignas(max_align_t) struct view_block *next;
    /* Version number of the metadata that first used this allocation. Once the allocation is
     * waiting to be freed, the number of the first version that no longer uses it. */
    uint64_t number;
};

struct view_version {
    struct metadata_view view; /* Must be first. */
    uint64_t number;
    /* Metadata changes are numbered in order. This copy includes all those below this number. */
    uint64_t changes_end;
    struct view_status status;
    /* One allocation holds both of these arrays. */
    const struct view_topic **by_name;
    const struct view_topic **by_id;
};

/* -- Reading -- */

static const struct view_version *newest_of(const struct view_publisher *publisher)
{
    static const struct view_version empty = {.view.not_ready = "the node is starting"};
    const struct view_version *newest = atomic_load(&publisher->newest);
    return newest ? newest : &empty;
}

const struct metadata_view *view_newest(const struct view_publisher *publisher)
{
    return &newest_of(publisher)->view;
}

static struct bytes id_bytes(const struct topic_id *id)
{
    return (struct bytes){id->value, TOPIC_ID_BYTES};
}

static int key_compare(const struct view_topic *topic, bool is_id, struct bytes key)
{
    return kv_compare(is_id ? id_bytes(&topic->topic.id) : topic->name, key);
}

/* Return the index of the first topic whose id or name is not below @key. */
static uint32_t lower_bound(const struct view_version *version, bool is_id, struct bytes key)
{
    const struct view_topic **topics = is_id ? version->by_id : version->by_name;
    uint32_t low = 0;
    for (uint32_t high = version->view.topic_count; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        if (key_compare(topics[middle], is_id, key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static const struct view_topic *topic_find(const struct metadata_view *view,
                                           bool is_id,
                                           struct bytes key)
{
    const struct view_version *version = (const struct view_version *)view;
    uint32_t index = lower_bound(version, is_id, key);
    if (index >= view->topic_count) {
        return nullptr;
    }
    const struct view_topic *topic = is_id ? version->by_id[index] : version->by_name[index];
    return key_compare(topic, is_id, key) == 0 ? topic : nullptr;
}

const struct view_topic *view_topic_by_name(const struct metadata_view *view, struct bytes name)
{
    bool is_alias = bytes_equal(name, bytes_of_text(OFFSETS_KAFKA_TOPIC));

    return topic_find(view, false, is_alias ? bytes_of_text(OFFSETS_TOPIC) : name);
}

struct bytes view_kafka_name(struct bytes name)
{
    return bytes_equal(name, bytes_of_text(OFFSETS_TOPIC)) ? bytes_of_text(OFFSETS_KAFKA_TOPIC)
                                                           : name;
}

const struct view_topic *view_topic_by_id(const struct metadata_view *view,
                                          const struct topic_id *id)
{
    return topic_find(view, true, id_bytes(id));
}

const struct view_partition *view_partition_by_log(const struct metadata_view *view,
                                                   const struct log_id *log)
{
    int32_t number = 0;
    const struct topic_id id = cluster_log_topic(log, &number);
    return view_partition(view_topic_by_id(view, &id), number);
}

struct view_leader view_leader(const struct view_partition *partition)
{
    uint64_t word = atomic_load_explicit(&partition->leader, memory_order_relaxed);
    int32_t epoch = (int32_t)(uint32_t)word;
    return (struct view_leader){.node =
                                    word & LEADER_FLAG ? epoch_node(epoch) : (struct node_id){0},
                                .epoch = epoch,
                                .in_sync = (uint32_t)(word >> IN_SYNC_SHIFT)};
}

bool view_is_electing(const struct metadata_view *view, const struct view_partition *partition)
{
    int alive = 0;

    for (int index = 0; index < partition->replica_count; index++) {
        if (view_node_is_alive(view, partition->replicas[index])) {
            alive++;
        }
    }
    return view_leader(partition).node.value == 0 && 2 * alive > partition->replica_count;
}

uint32_t view_group_config_after(const struct metadata_view *view, struct bytes group)
{
    uint32_t low = 0;

    for (uint32_t high = view->group_config_count; low < high;) {
        uint32_t middle = low + ((high - low) / 2);
        if (kv_compare(view->group_configs[middle]->group, group) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct cluster_group_config view_group_config(const struct metadata_view *view, struct bytes group)
{
    uint32_t after = view_group_config_after(view, group);
    bool is_found = after > 0 && bytes_equal(view->group_configs[after - 1]->group, group);

    return is_found ? *view->group_configs[after - 1]
                    : (struct cluster_group_config){.group = group};
}

const struct cluster_node *view_node(const struct metadata_view *view, struct node_id id)
{
    for (uint32_t index = 0; index < view->node_count; index++) {
        if (node_id_equal(view->nodes[index].id, id)) {
            return &view->nodes[index];
        }
    }
    return nullptr;
}

static bool has_node_bit(const uint8_t *bits, struct node_id id)
{
    return epoch_node_is_valid(id) && (bits[id.value / 8] >> id.value % 8 & 1) != 0;
}

bool view_node_is_alive(const struct metadata_view *view, struct node_id id)
{
    return has_node_bit(((const struct view_version *)view)->status.alive, id);
}

bool view_node_is_listed(const struct metadata_view *view, struct node_id id)
{
    return has_node_bit(((const struct view_version *)view)->status.listed, id);
}

bool view_node_is_serving(const struct metadata_view *view, struct node_id id)
{
    return view_node_is_alive(view, id) && view_node_is_listed(view, id);
}

/* -- Leaders -- */

static void leader_store(struct view_partition *partition, const struct leader_report *report)
{
    uint64_t word = (uint32_t)report->epoch | (report->is_leading ? LEADER_FLAG : 0);
    int count = report->is_leading ? partition->replica_count + partition->removing_count : 0;

    for (int replica = 0; replica < count; replica++) {
        for (uint32_t index = 0; index < report->in_sync_count; index++) {
            uint64_t is_listed = report->in_sync[index] == partition->replicas[replica].value;
            word |= is_listed << (IN_SYNC_SHIFT + replica);
        }
    }
    atomic_store_explicit(&partition->leader, word, memory_order_relaxed);
    atomic_store_explicit(&partition->high_watermark, report->high_watermark, memory_order_relaxed);
}

void view_set_leader(struct view_publisher *publisher, const struct leader_report *report)
{
    const struct view_partition *partition =
        view_partition_by_log(view_newest(publisher), &report->log);
    if (partition) {
        leader_store(bytes_unconst(partition), report);
    }
}

/* -- Memory -- */

/* A view that is being built. */
struct draft {
    const struct view_source *source;
    const struct metadata_image *meta;
    uint64_t number; /* That of `next`. */
    struct view_version *next;
    struct view_block *added; /* Memory allocated for `next`; freed if building `next` fails. */
    struct view_block *retired;
    bool has_failed;
};

static struct view_block *block_of(const void *memory)
{
    return (struct view_block *)bytes_unconst(memory) - 1;
}

static void *draft_alloc(struct draft *draft, size_t bytes)
{
    struct view_block *block =
        io_alloc_raw(draft->source->io, sizeof *block + bytes, alignof(struct view_block));
    if (!block) {
        draft->has_failed = true;
        return nullptr;
    }
    *block = (struct view_block){draft->added, draft->number};
    draft->added = block;
    return block + 1;
}

/* Record that @memory (may be NULL) belongs to the previous version of the cluster metadata and is
 * not used by @draft, the version being built, so it can be freed later. */
static void draft_retire(struct draft *draft, const void *memory)
{
    if (memory) {
        block_of(memory)->next = draft->retired;
        draft->retired = block_of(memory);
    }
}

static void blocks_free(struct io *io, struct view_block *block)
{
    while (block) {
        struct view_block *next = block->next;
        io_free(io, block);
        block = next;
    }
}

void view_free_unused(struct view_publisher *publisher, struct io *io, uint32_t shard_count)
{
    uint64_t oldest = UINT64_MAX;

    for (uint32_t shard = 0; publisher->retired && shard < shard_count; shard++) {
        /* in_use is 1 + the number of the metadata version that a shard uses, or 0 if the shard is
         * not open. That 0 wraps around to UINT64_MAX, so it never lowers `oldest`. */
        uint64_t number = atomic_load(&publisher->in_use[shard]) - 1;
        oldest = MIN(number, oldest);
    }
    while (publisher->retired && publisher->retired->number <= oldest) { /* VIW-1 */
        struct view_block *block = publisher->retired;
        publisher->retired = block->next;
        io_free(io, block);
    }
}

void view_release(struct view_publisher *publisher, uint32_t shard)
{
    _Atomic uint64_t *in_use = &publisher->in_use[shard];

    if (atomic_load(in_use) == 0) {
        /* Keep every metadata snapshot from being freed while the version number of the newest one
         * is read below. */
        atomic_store(in_use, 1);
    }
    uint64_t number = newest_of(publisher)->number;
    if (atomic_load(in_use) != number + 1) {
        atomic_store(in_use, number + 1);
    }
}

uint64_t view_count_held(const struct view_publisher *publisher, uint32_t shard)
{
    uint64_t in_use = atomic_load(&publisher->in_use[shard]);

    return in_use == 0 ? 0 : newest_of(publisher)->number + 1 - in_use;
}

void view_detach(struct view_publisher *publisher, uint32_t shard)
{
    atomic_store(&publisher->in_use[shard], 0);
}

static void retire_topics(struct draft *draft, const struct view_version *version)
{
    for (uint32_t index = 0; index < version->view.topic_count; index++) {
        draft_retire(draft, version->by_name[index]);
    }
}

static void retire_group_configs(struct draft *draft, const struct metadata_view *view)
{
    for (uint32_t index = 0; index < view->group_config_count; index++) {
        draft_retire(draft, view->group_configs[index]);
    }
}

void view_publisher_deinit(struct view_publisher *publisher, struct io *io)
{
    const struct view_version *newest = atomic_exchange(&publisher->newest, nullptr);
    struct draft draft = {.retired = publisher->retired};

    if (newest) {
        retire_topics(&draft, newest);
        retire_group_configs(&draft, &newest->view);
        draft_retire(&draft, newest->by_name);
        draft_retire(&draft, newest->view.nodes);
        draft_retire(&draft, newest->view.access.entries);
        draft_retire(&draft, newest->view.group_configs);
        draft_retire(&draft, newest);
    }
    blocks_free(io, draft.retired);
    publisher->retired = nullptr;
}

/* -- Topics -- */

/* Fill in partition @number of @topic from the cluster metadata image. */
static void partition_load(const struct draft *draft,
                           const struct view_topic *topic,
                           int32_t number)
{
    struct view_partition *row = &topic->partitions[number];
    struct cluster_partition partition = {0};
    char name[LOG_NAME_BYTES_MAX];

    (void)metadata_image_partition(draft->meta, &topic->topic.id, number, &partition);
    (void)snprintf(name, sizeof name, "%s-%" PRId32, topic->topic.name, number);
    bool is_moving = cluster_partition_is_reassigning(&partition);
    *row = (struct view_partition){.log = cluster_log_id(&topic->topic.id, number),
                                   .shard_key = dir_shard_key(name),
                                   .reassignments = partition.reassignments,
                                   .replica_count = (uint8_t)partition.replica_count,
                                   .removing_count =
                                       (uint8_t)(is_moving ? partition.removed_count : 0),
                                   .is_reassigning = is_moving};
    for (int index = 0; index < row->replica_count; index++) {
        bool is_added = is_moving && metadata_image_is_new_replica(draft->meta, &partition,
                                                                   &partition.replicas[index]);
        row->replicas[index] = partition.replicas[index].node;
        row->adding |= (uint8_t)(is_added << index);
    }
    for (int index = 0; index < row->removing_count; index++) {
        row->replicas[row->replica_count + index] = partition.removed[index].node;
    }
    const struct leader_report report = draft->source->find_leader(draft->source->ctx, &row->log);
    leader_store(row, &report);
}

/* A restored topic does not match, because each deletion of a name stores a higher floor. */
__attribute__((noinline)) static bool starts_above_floor(const struct metadata_image *meta,
                                                         const struct cluster_topic *topic)
{
    struct cluster_topic deleted;

    return topic->round_floor > 0 && topic_source(topic).generation == 0 &&
           metadata_image_deleted_topic(meta, topic->name, &deleted) &&
           deleted.round_floor == topic->round_floor;
}

/* Build the topic that @record describes. If @old, the topic's previous version, is not NULL, copy
 * the existing partitions from it. */
static const struct view_topic *topic_build(struct draft *draft,
                                            const struct cluster_topic *record,
                                            const struct view_topic *old)
{
    size_t bytes = (size_t)record->partition_count * sizeof(struct view_partition);
    struct view_topic *topic = draft_alloc(draft, sizeof *topic + bytes);
    int32_t copied = 0;
    if (!topic) {
        return nullptr;
    }
    topic->topic = *record;
    topic->name = bytes_of_text(topic->topic.name);
    topic->partitions = (struct view_partition *)(void *)(topic + 1);
    topic->starts_above_floor = starts_above_floor(draft->meta, record);
    if (old && old->topic.partition_count <= record->partition_count) {
        copied = old->topic.partition_count;
        memcpy(topic->partitions, old->partitions, (size_t)copied * sizeof *old->partitions);
    }
    bool has_grown = !old || copied < record->partition_count;
    topic->grown_ns = has_grown ? io_now_mono_ns(draft->source->io) : old->grown_ns;
    for (int32_t number = copied; number < record->partition_count; number++) {
        partition_load(draft, topic, number);
    }
    draft->next->view.partition_count += (uint32_t)record->partition_count;
    return topic;
}

/* Replace @old with @topic in the topic array of @version that is sorted by id (if @is_id) or by
 * name. Pass NULL as @old to insert, or as @topic to remove. */
static void index_replace(struct view_version *version,
                          bool is_id,
                          const struct view_topic *old,
                          const struct view_topic *topic)
{
    const struct view_topic **topics = is_id ? version->by_id : version->by_name;
    const struct view_topic *any = old ? old : topic;
    uint32_t at = lower_bound(version, is_id, is_id ? id_bytes(&any->topic.id) : any->name);

    /* While changes are being applied, a deleted topic and a new one may have the same name. */
    while (old && topics[at] != old) {
        at++;
    }
    uint32_t rest = at + (old != nullptr);
    memmove(topics + at + (topic != nullptr), topics + rest,
            (version->view.topic_count - rest) * sizeof(void *));
    if (topic) {
        topics[at] = topic;
    }
}

/* Update topic @id in @draft, the metadata snapshot being built. Partitions that the topic already
 * had are copied unchanged. Return the updated topic, or NULL if it is deleted or unknown. */
static const struct view_topic *topic_update(struct draft *draft, const struct topic_id *id)
{
    struct view_version *next = draft->next;
    const struct view_topic *old = view_topic_by_id(&next->view, id);
    const struct view_topic *topic = nullptr;
    struct cluster_topic record;

    if (old && block_of(old)->number == next->number) {
        return old;
    }
    if (metadata_image_topic(draft->meta, id, &record) && record.state == CLUSTER_TOPIC_ACTIVE) {
        topic = topic_build(draft, &record, old);
    }
    if (old || topic) {
        index_replace(next, false, old, topic);
        index_replace(next, true, old, topic);
        next->view.topic_count += (uint32_t)(topic != nullptr) - (uint32_t)(old != nullptr);
        next->view.partition_count -= old ? (uint32_t)old->topic.partition_count : 0;
        draft_retire(draft, old);
    }
    return topic;
}

/* Update the topic that has taken the name of the deleted topic @id. In a compacted metadata log,
 * the record of a purged topic can follow that of its successor. */
static void successor_update(struct draft *draft, const struct topic_id *id)
{
    struct cluster_topic record;
    const struct view_topic *successor =
        metadata_image_topic(draft->meta, id, &record)
            ? view_topic_by_name(&draft->next->view, bytes_of_text(record.name))
            : nullptr;

    if (successor) {
        (void)topic_update(draft, &successor->topic.id);
    }
}

static int id_compare(const void *left, const void *right)
{
    const struct view_topic *const *other = right;
    return key_compare(*(const struct view_topic *const *)left, true,
                       id_bytes(&(*other)->topic.id));
}

static void topics_rebuild(struct draft *draft)
{
    struct view_version *next = draft->next;
    struct cluster_topic record = {0};

    retire_topics(draft, next);
    next->view.topic_count = next->view.partition_count = 0;
    while (!draft->has_failed && metadata_image_next_topic(draft->meta, &record)) {
        uint32_t index = next->view.topic_count++;
        next->by_name[index] = next->by_id[index] = topic_build(draft, &record, nullptr);
    }
    if (!draft->has_failed) {
        qsort(next->by_id, next->view.topic_count, sizeof(void *), id_compare);
    }
}

static void access_rebuild(struct draft *draft)
{
    struct metadata_view *view = &draft->next->view;
    size_t rows_bytes =
        metadata_image_counts(draft->meta).access_entries * sizeof(struct wire_access);
    size_t bytes = rows_bytes;
    for (struct wire_access entry = {0}; metadata_image_next_access(draft->meta, &entry);) {
        bytes += access_text_bytes(entry);
    }
    struct wire_access *entries = draft_alloc(draft, bytes);
    if (!entries) {
        return;
    }
    uint8_t *memory = (uint8_t *)entries + rows_bytes;
    draft_retire(draft, view->access.entries);
    view->access = (struct access_table){entries, 0};
    view->has_quotas = false;
    for (struct wire_access entry = {0}; metadata_image_next_access(draft->meta, &entry);) {
        entries[view->access.count++] = access_copy(entry, &memory);
        view->has_quotas |= entry.kind == ACCESS_QUOTA;
    }
}

/* Give @draft an empty array for the settings of all groups, and return it, or NULL. */
static const struct cluster_group_config **group_configs_begin(struct draft *draft)
{
    struct metadata_view *view = &draft->next->view;
    const struct cluster_group_config **rows =
        draft_alloc(draft, metadata_image_counts(draft->meta).group_configs * sizeof(void *));

    draft_retire(draft, view->group_configs);
    view->group_configs = rows;
    view->group_config_count = 0;
    return rows;
}

/* Append a copy of @config to @rows, the array of @draft. */
static void group_configs_add(struct draft *draft,
                              const struct cluster_group_config **rows,
                              struct cluster_group_config config)
{
    struct cluster_group_config *copy = draft_alloc(
        draft, sizeof *copy + config.group.count + config.overrides.count + config.author.count);
    if (!copy) {
        return;
    }
    uint8_t *memory = (uint8_t *)(copy + 1);
    *copy = config;
    copy->group.data = memcpy(memory, config.group.data, config.group.count);
    memory += config.group.count;
    copy->overrides.data = memcpy(memory, config.overrides.data, config.overrides.count);
    memory += config.overrides.count;
    copy->author.data = memcpy(memory, config.author.data, config.author.count);
    rows[draft->next->view.group_config_count++] = copy;
}

static void group_configs_rebuild(struct draft *draft)
{
    retire_group_configs(draft, &draft->next->view);
    const struct cluster_group_config **rows = group_configs_begin(draft);

    for (struct cluster_group_config one = {0};
         !draft->has_failed && metadata_image_next_group_config(draft->meta, &one);) {
        group_configs_add(draft, rows, one);
    }
}

/* Like group_configs_rebuild, but share the settings that have not changed with the previous view.
 * One user can have a million groups, and copying them all would stall the shard for seconds. */
static void group_configs_update(struct draft *draft)
{
    struct metadata_view *view = &draft->next->view;
    const struct metadata_view old = *view;
    const struct cluster_group_config **rows = group_configs_begin(draft);
    uint32_t index = 0;

    for (struct bytes group = {0};
         !draft->has_failed && metadata_image_next_changed_group(draft->meta, &group);) {
        uint32_t after = view_group_config_after(&old, group);
        bool is_replaced = after > 0 && bytes_equal(old.group_configs[after - 1]->group, group);
        while (index < after - is_replaced) {
            rows[view->group_config_count++] = old.group_configs[index++];
        }
        if (is_replaced) {
            draft_retire(draft, old.group_configs[index++]);
        }
        const struct cluster_group_config config = metadata_image_group_config(draft->meta, group);
        if (config.overrides.count > 0) {
            group_configs_add(draft, rows, config);
        }
    }
    while (!draft->has_failed && index < old.group_config_count) {
        rows[view->group_config_count++] = old.group_configs[index++];
    }
}

static void config_rebuild(struct draft *draft)
{
    draft->next->view.config = cluster_config_load(draft->meta, draft->source->self);
    draft->next->view.shared_config = cluster_config_load(draft->meta, (struct node_id){0});
    draft->next->view.config_version++;
    int64_t binding = metadata_image_store_binding(draft->meta);
    draft->next->view.is_bound_to_store = binding > 0;
    draft->next->view.store_generation = (uint32_t)MAX(binding, -binding);
}

/* Apply the metadata changes from number @first on to @draft. */
static void changes_apply(struct draft *draft, uint64_t first)
{
    bool has_access_changes = false;
    bool has_config_changes = false;
    bool has_group_changes = false;

    for (uint64_t number = first; number < draft->next->changes_end; number++) {
        const struct cluster_change change = metadata_image_change(draft->meta, number);
        bool is_partition = change.kind == METADATA_RECORD_PARTITION;
        const struct view_topic *topic = is_partition || change.kind == METADATA_RECORD_TOPIC
                                             ? topic_update(draft, &change.topic)
                                             : nullptr;
        if (is_partition && view_partition(topic, change.partition)) {
            partition_load(draft, topic, change.partition);
        } else if (change.kind == METADATA_RECORD_TOPIC && !topic) {
            successor_update(draft, &change.topic);
        }
        has_access_changes |= change.kind == METADATA_RECORD_ACCESS;
        has_config_changes |= change.kind == METADATA_RECORD_SETTING;
        has_group_changes |= change.kind == METADATA_RECORD_GROUP_CONFIG;
    }
    if (has_group_changes) {
        group_configs_update(draft);
    }
    if (has_config_changes || has_group_changes) {
        config_rebuild(draft);
    }
    if (has_access_changes) {
        access_rebuild(draft);
    }
}

/* Update @draft, the next version of the published cluster metadata. It starts as a copy of the
 * version @old, and receives the metadata changes made since then. */
static void records_update(struct draft *draft, const struct view_version *old)
{
    struct view_version *next = draft->next;
    const struct cluster_counts counts = metadata_image_counts(draft->meta);
    /* Leave space for one new topic per change, because insertions may come before removals. */
    uint64_t changes = metadata_image_changes_end(draft->meta) - old->changes_end;
    bool is_far_behind = old->changes_end < metadata_image_changes_first(draft->meta);
    size_t capacity = old->view.topic_count + (is_far_behind ? counts.topics : changes);
    struct cluster_node *nodes =
        draft_alloc(draft, counts.nodes * (sizeof *nodes + sizeof(uint32_t) +
                                           sizeof(struct cluster_listeners)));
    next->by_name = draft_alloc(draft, 2 * capacity * sizeof(void *));
    if (!nodes || !next->by_name) {
        return;
    }
    draft_retire(draft, old->view.nodes);
    draft_retire(draft, old->by_name);
    uint32_t *replica_counts = (uint32_t *)(void *)(nodes + counts.nodes);
    struct cluster_listeners *listeners = (void *)(replica_counts + counts.nodes);
    next->view.listeners = listeners;
    next->view.nodes = nodes;
    next->view.replica_counts = replica_counts;
    next->view.node_count = 0;
    for (struct cluster_node node = {0}; metadata_image_next_node(draft->meta, &node);) {
        replica_counts[next->view.node_count] =
            metadata_image_node_load(draft->meta, node.id).hosted;
        listeners[next->view.node_count] = metadata_image_listeners(draft->meta, node.id);
        nodes[next->view.node_count++] = node;
    }
    next->view.topics = next->by_name;
    next->by_id = next->by_name + capacity;
    if (old->view.topic_count > 0) {
        memcpy(next->by_name, old->by_name, old->view.topic_count * sizeof(void *));
        memcpy(next->by_id, old->by_id, old->view.topic_count * sizeof(void *));
    }
    next->changes_end += changes;
    if (is_far_behind) {
        topics_rebuild(draft);
        access_rebuild(draft);
        group_configs_rebuild(draft);
        config_rebuild(draft);
        return;
    }
    changes_apply(draft, old->changes_end);
}

/* -- Publishing -- */

bool view_publish(struct view_publisher *publisher,
                  const struct view_source *source,
                  const struct view_status *status,
                  bool is_complete)
{
    const struct view_version *old = newest_of(publisher);
    struct draft draft = {.source = source, .meta = source->meta, .number = old->number + 1};

    bool has_changes = is_complete && old->changes_end != metadata_image_changes_end(draft.meta);
    if (!has_changes && memcmp(status, &old->status, sizeof *status) == 0) {
        return true;
    }
    struct view_version *next = draft.next = draft_alloc(&draft, sizeof *next);
    if (!next) {
        return false;
    }
    *next = *old;
    next->number = draft.number;
    memcpy(&next->status, status, sizeof *status);
    next->view.cluster = status->cluster;
    next->view.controller = status->controller;
    next->view.received_end = status->received_end;
    next->view.applied_end = status->applied_end;
    next->view.is_current = status->is_current;
    next->view.not_ready = status->not_ready[0] ? next->status.not_ready : nullptr;
    if (has_changes) {
        records_update(&draft, old);
    }
    if (draft.has_failed) {
        blocks_free(source->io, draft.added);
        return false;
    }
    draft_retire(&draft, old->number > 0 ? old : nullptr);
    atomic_store(&publisher->newest, next);
    publisher->node_count = next->view.is_current ? next->view.node_count : 0;
    *(publisher->retired ? &publisher->retired_last->next : &publisher->retired) = draft.retired;
    for (struct view_block *block = draft.retired; block; block = block->next) {
        block->number = next->number;
        publisher->retired_last = block;
    }
    return true;
}
