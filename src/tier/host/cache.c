/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/cache.h"

#include "io/grow.h"
#include "tier/host/cache_internal.h"

enum {
    QUEUED_MAX = 4096, /* Beyond this many of one account, a queued item ends with its last pin. */
    AHEAD_BLOCKS = 8,
};

struct tier_pin {
    struct tier_item *item;
    bool has_seen_failure; /* The reader keeps getting that error while the cache retries. */
};

/* -- Readers -- */

struct tier_reader tier_reader_of(struct hosted_partition *hosted)
{
    return (struct tier_reader){.broker = hosted->broker, .hosted = hosted};
}

void tier_reader_bind_task(struct tier_reader *reader, struct task *task)
{
    ASSERT(!reader->task || reader->task == task);

    reader->broker = task->broker;
    reader->hosted = task->hosted;
    reader->task = task;
}

/* Make @reader wait for @item, which it has pinned, or for nothing if that is NULL. */
static void set_awaited(struct tier_reader *reader, struct tier_item *item)
{
    if (reader->awaited) {
        list_remove(&reader->wait_link);
    }
    reader->awaited = item;
    if (item) {
        list_push_back(&item->waiters, &reader->wait_link);
    }
}

/* Return the pin of @reader on the item for @entry, which is queued if it is new. Return NULL if
 * out of memory. */
static struct tier_pin *pin_item(struct tier_reader *reader,
                                 enum item_kind kind,
                                 const struct tier_entry *entry)
{
    struct tier_item *item = tier_item_find(reader->hosted, kind, entry);

    for (size_t index = 0; item && index < reader->pin_count; index++) {
        if (reader->pins[index].item == item) {
            return &reader->pins[index];
        }
    }
    if (!IO_RESERVE(reader->broker->io, &reader->pins, &reader->pin_capacity,
                    reader->pin_count + 1)) {
        return nullptr;
    }
    item = item ? item : tier_item_create(reader->hosted, reader->account, kind, entry);
    if (!item) {
        return nullptr;
    }
    tier_item_pin(item, reader->account);
    reader->pins[reader->pin_count] = (struct tier_pin){.item = item};
    return &reader->pins[reader->pin_count++];
}

/* Release the pins of @reader, except the one on the item that it awaits. A queued item keeps its
 * place without a pin, because a Kafka fetch ends as soon as any other partition has records. */
static void release_pins(struct tier_reader *reader)
{
    struct tier_pool *freed = nullptr;
    size_t kept_count = 0;

    for (size_t index = 0; index < reader->pin_count; index++) {
        struct tier_item *item = reader->pins[index].item;
        if (item == reader->awaited) {
            reader->pins[kept_count++] = reader->pins[index];
            continue;
        }
        tier_item_unpin(item);
        if (item->pin_count > 0) {
            continue;
        }
        if (item->state == ITEM_QUEUED && item->holder->counts[ITEM_QUEUED] > QUEUED_MAX) {
            tier_item_free(item);
        } else if (item->state == ITEM_LOADED && item->kind == ITEM_BLOCK) {
            freed = item->pool;
        }
    }
    reader->pin_count = kept_count;
    if (freed) {
        tier_pool_start_loads(freed);
    }
}

void tier_reader_release(struct tier_reader *reader)
{
    if (!reader->pins) {
        return;
    }
    set_awaited(reader, nullptr);
    release_pins(reader);
    io_free(reader->broker->io, reader->pins);
    reader->pins = nullptr;
    reader->pin_capacity = 0;
}

enum task_result tier_reader_step_result(const struct tier_reader *reader, enum tier_result result)
{
    ASSERT(result != TIER_NO_MATCH);

    if (result == TIER_FAILED) {
        return task_fail(reader->task, "%s", reader->error.message);
    }
    return result == TIER_OK ? TASK_NEXT : TASK_WAIT;
}

bool tier_reader_take_failure(struct tier_reader *reader)
{
    struct tier_item *item = reader->awaited;

    if (!item || !item->is_failure_unseen) {
        return false;
    }
    item->is_failure_unseen = false;
    reader->error = item->error;
    return true;
}

/* -- Reading -- */

static struct tier_entry manifest_entry(struct tier_stamp stamp)
{
    return (struct tier_entry){.stamp = stamp, .bytes = TIER_MANIFEST_BYTES_MAX};
}

/* Ask for @item, which @reader has pinned and which is not loaded. */
static void request_item(const struct tier_reader *reader, struct tier_item *item)
{
    struct tier_pool *pool = item->pool;

    /* Without its task, a failure may be of any age, so it says nothing about the store. */
    if (item->state == ITEM_FAILED && !item->load) {
        tier_item_move(item, ITEM_QUEUED, false);
    }
    item->was_asked_for = true;
    item->is_missed = true;
    item->used_turn = pool->turn;
    if (item->kind == ITEM_BLOCK && reader->session != 0 && item->state != ITEM_FAILED) {
        tier_item_reserve(item, reader->session);
    }
    if (item->state == ITEM_QUEUED && !tier_item_is_over_quota(item)) {
        tier_pool_start_loads(pool);
    }
    if (item->state == ITEM_QUEUED && item->kind == ITEM_BLOCK) {
        tier_pool_note_refusal(pool);
        tier_pool_start_arbiter(pool);
    }
}

/* Pin the item for @entry, and start to load it if necessary. */
static enum tier_result read_item(struct tier_reader *reader,
                                  enum item_kind kind,
                                  const struct tier_entry *entry,
                                  const struct tier_item **ret_item)
{
    if (!reader->broker->node->remote.store) {
        err_fill(&reader->error, PYR_ERR_UNSUPPORTED,
                 "this node has no object store; set storage.remote.url and restart it");
        return TIER_FAILED;
    }
    set_awaited(reader, nullptr);
    struct tier_pin *pin = pin_item(reader, kind, entry);
    if (!pin) {
        err_fill(&reader->error, PYR_ERR_NO_MEMORY, "out of memory reading the object store");
        return TIER_FAILED;
    }
    struct tier_item *item = pin->item;
    if (item->state == ITEM_LOADED) {
        tier_item_move(item, ITEM_LOADED, false);
        *ret_item = item;
        return TIER_OK;
    }
    request_item(reader, item);
    set_awaited(reader, item);
    pin->has_seen_failure |= item->state == ITEM_FAILED;
    if (!pin->has_seen_failure) {
        return TIER_WAITING;
    }
    reader->error = item->error;
    return TIER_FAILED;
}

enum tier_result tier_load_manifest(struct tier_reader *reader,
                                    struct tier_stamp stamp,
                                    struct tier_index *ret_index)
{
    const struct tier_entry entry = manifest_entry(stamp);
    const struct tier_item *item = nullptr;

    TIER_TRY(read_item(reader, ITEM_MANIFEST, &entry, &item));
    *ret_index = item->index;
    return TIER_OK;
}

enum tier_result tier_load_index(struct tier_reader *reader,
                                 const struct tier_entry *entry,
                                 struct tier_index *ret_index)
{
    const struct tier_item *item = nullptr;
    ASSERT(entry->level != TIER_BLOCK);

    TIER_TRY(read_item(reader, ITEM_INDEX, entry, &item));
    *ret_index = item->index;
    return TIER_OK;
}

enum tier_result tier_load_block(struct tier_reader *reader,
                                 const struct tier_entry *entry,
                                 struct bytes *ret_data)
{
    const struct tier_item *item = nullptr;
    ASSERT(entry->level == TIER_BLOCK);

    enum tier_result result = read_item(reader, ITEM_BLOCK, entry, &item);
    if (result == TIER_OK) {
        *ret_data = (struct bytes){item->data.data, item->data.count};
    } else {
        release_pins(reader);
    }
    return result;
}

enum tier_result tier_find(struct tier_reader *reader,
                           struct tier_stamp manifest,
                           struct tier_query query,
                           struct tier_entry *ret_entry)
{
    struct tier_index root;
    struct tier_entry entry;

    TIER_TRY(tier_load_manifest(reader, manifest, &root));
    query.from = MAX(query.from, root.start);
    while (tier_index_find(&root, query, &entry)) {
        bool has_match = true;
        while (has_match && entry.level > query.level) {
            struct tier_index index;
            TIER_TRY(tier_load_index(reader, &entry, &index));
            has_match = tier_index_find(&index, query, &entry);
        }
        if (has_match) {
            *ret_entry = entry;
            return TIER_OK;
        }
        query.from = entry.end; /* The entry matched only because of records before `from`. */
    }
    return TIER_NO_MATCH;
}

/* Return whether @item is a cached manifest of @log that the one of @mark continues. */
static bool is_ancestor(const struct tier_item *item,
                        const struct log_id *log,
                        const struct tier_mark *mark)
{
    const struct tier_stamp stamp = item->index.stamp;

    /* Between two leaders, the log may have been rolled back. */
    return item->is_committed && item->state == ITEM_LOADED && log_id_equal(&item->log, log) &&
           item->index.phase == mark->phase && stamp.generation == mark->manifest.generation &&
           stamp.epoch == mark->manifest.epoch && stamp.serial < mark->manifest.serial;
}

struct tier_stamp tier_manifest_for(struct tier_reader *reader,
                                    const struct tier_mark *mark,
                                    int64_t offset)
{
    const struct tier_entry entry = manifest_entry(mark->manifest);
    const struct tier_stamp *best = nullptr;

    /* A leader must use the newest one, because it reports a missing page as lost. */
    if (replica_leads(reader->hosted->replica, nullptr)) {
        return mark->manifest;
    }
    enum tier_result result = tier_load_manifest(reader, mark->manifest, &(struct tier_index){0});
    struct tier_item *newest = tier_item_find(reader->hosted, ITEM_MANIFEST, &entry);
    if (newest) {
        newest->is_committed = true;
    }
    if (!newest || result != TIER_WAITING) {
        return mark->manifest;
    }
    LIST_FOREACH (link, &newest->pool->done) {
        const struct tier_item *item = container_of(link, struct tier_item, link);
        if (is_ancestor(item, &newest->log, mark) && offset < item->index.end &&
            (!best || item->index.stamp.serial > best->serial)) {
            best = &item->index.stamp;
        }
    }
    return best ? *best : mark->manifest;
}

void tier_cache_note_use(struct tier_reader *reader,
                         const struct tier_entry *block,
                         bool is_finished)
{
    struct stats_counters *counters = reader->broker->counters;
    struct tier_item *item = tier_item_find(reader->hosted, ITEM_BLOCK, block);
    ASSERT(item && item->state == ITEM_LOADED && item->pin_count > 0);

    if (counters) {
        counters->remote_cache_misses += item->is_missed;
        counters->remote_cache_hits += !item->is_missed;
    }
    if (is_finished) {
        item->session = 0;
    } else if (!tier_item_is_reserved(item)) {
        item->session = reader->session;
    }
    item->is_missed = false;
    item->is_finished = is_finished;
    item->used_turn = item->pool->turn;
    tier_item_move(item, ITEM_LOADED, is_finished);
}

/* Start to load @block, unless it is cached. Return false if there is no space for it. */
static bool load_ahead(const struct tier_reader *reader, const struct tier_entry *block)
{
    struct tier_item *item = tier_item_find(reader->hosted, ITEM_BLOCK, block);

    if (item) {
        item->is_finished = false;
        item->used_turn = item->pool->turn;
        return item->state != ITEM_QUEUED;
    }
    item = tier_item_create(reader->hosted, reader->account, ITEM_BLOCK, block);
    if (item && tier_item_make_space(item, true)) {
        tier_item_load(item);
        return true;
    }
    if (item) {
        tier_item_free(item);
    }
    return false;
}

void tier_read_ahead(struct tier_reader *reader,
                     const struct tier_mark *mark,
                     int64_t from,
                     int64_t end)
{
    struct tier_pool *pool = &tier_shard_of(reader->broker)->cache->blocks;
    struct tier_entry block = {.end = from};
    int count = 0;

    tier_reader_release(reader); /* The readers that wait get the space first. */
    const struct tier_stamp manifest = tier_manifest_for(reader, mark, from);
    bool has_space = !tier_pool_is_contended(pool, reader->session);
    while (has_space && count < AHEAD_BLOCKS && block.end < end &&
           pool->counts[ITEM_LOADING] < BLOCK_LOADS_MAX / 2 &&
           tier_find(reader, manifest, (struct tier_query){.from = block.end}, &block) == TIER_OK) {
        has_space = load_ahead(reader, &block);
        count++;
    }
    if (!has_space) {
        tier_pool_note_refusal(pool);
    } else if (count == AHEAD_BLOCKS) {
        /* Load the next object's index too, so that its blocks can be requested without delay. */
        const struct tier_query next = {.from = MIN(block.key_end, end - 1)};
        IGNORE_ERROR(tier_find(reader, manifest, next, &block),
                     "it only starts a load ahead of time");
    }
    tier_reader_release(reader);
}

/* -- The cache -- */

void tier_cache_add_manifest(struct hosted_partition *hosted,
                             struct tier_stamp stamp,
                             struct bytes data)
{
    const struct tier_entry entry = manifest_entry(stamp);
    struct tier_item *item = tier_item_find(hosted, ITEM_MANIFEST, &entry)
                                 ? nullptr
                                 : tier_item_create(hosted, ACCOUNT_NODE, ITEM_MANIFEST, &entry);
    if (!item) {
        return;
    }
    (void)tier_item_make_space(item, false);
    const struct bytes_mut copy = tier_copy_manifest(hosted->broker->io, data);
    if (!copy.data || tier_item_accept(item, copy, 0, nullptr) != PYR_OK) {
        tier_item_free(item);
    }
}

void tier_cache_close(struct broker_shard *broker)
{
    struct tier_shard *shard = tier_shard_of(broker);

    for (size_t index = 0; shard->cache && index < CACHE_BUCKETS; index++) {
        LIST_FOREACH (link, &shard->cache->buckets[index]) {
            tier_item_free(container_of(link, struct tier_item, bucket_link));
        }
    }
    if (shard->cache) {
        tier_pool_free_idle_holders(&shard->cache->blocks);
        tier_pool_free_idle_holders(&shard->cache->indexes);
    }
    io_free(broker->io, shard->cache);
    shard->cache = nullptr;
}
