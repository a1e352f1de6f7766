/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/cache.h"

#include <inttypes.h>

#include "base/checksum.h"
#include "io/object_store.h"
#include "node/internal.h"
#include "tier/host/state.h"

#define CACHE_RETRY_NS NS_PER_S       /* A failed request is not repeated for this long. */
#define HOLD_NS        (2 * NS_PER_S) /* How long an item waits for the reader that asked for it. */
#define CACHE_IDLE_NS  (10 * NS_PER_S) /* A reader that pauses this long seems to be gone. */
#define PAUSE_NS       (NS_PER_S / 4)  /* A reader at full speed returns within this time. */

/* How long a failure waits for its reader. This is Kafka's default max.poll.interval.ms. */
#define UNSEEN_NS (300 * NS_PER_S)

enum {
    BUCKETS = 1024,
    QUEUED_MAX = 4096,
    BLOCK_LOADS_MAX = 32,
    INDEX_LOADS_MAX = 8,
    INDEXES_MIN = 16, /* However large they are, the indexes of one descent must fit together. */
    AHEAD_BLOCKS = 8,
};

enum item_state { ITEM_QUEUED, ITEM_LOADING, ITEM_DONE, ITEM_STATES };

/* All blocks, or all indexes. */
struct pool {
    struct broker_shard *broker;
    struct list items[ITEM_STATES]; /* The item to load or evict next is first. */
    uint32_t counts[ITEM_STATES];
    uint64_t bytes, bytes_max; /* Queued items do not count. */
    bool has_blocks;
};

struct item {
    struct list_node link, bucket_link;
    struct pool *pool;
    enum item_state state;
    struct log_id log;
    struct tier_entry entry; /* For a manifest, `key_end` is -1. */
    bool is_awaited;         /* A reader has missed the item, and has not read it yet. */
    bool is_retrying;
    bool is_committed; /* This manifest is known to have been committed in the log. */
    uint64_t since_ns; /* When the item was last asked for or, unless abandoned, arrived. */
    uint64_t idle_ns;  /* From this time on, read-ahead may evict the item. */
    uint64_t used_ns;  /* When the item arrived or was last read. */
    /* The session that has yet to finish the block, or NULL. It may be gone, so only compare it. */
    const void *reader;
    size_t charged_bytes;
    struct object_request request; /* Holds the data or the error. */
    struct tier_index index;
};

struct tier_cache {
    struct pool blocks, indexes;
    struct list buckets[BUCKETS];
    uint64_t hits, misses;
};

/* -- Items -- */

static struct tier_cache *cache_of(struct broker_shard *broker)
{
    if (!tier_shard_of(broker)->cache && broker->node->remote.store) {
        struct tier_cache *cache = io_alloc(broker->io, sizeof *cache, _Alignof(struct tier_cache));
        uint64_t quarter = broker->node->remote.shard_memory_bytes / 2 / 4;
        if (cache) {
            cache->blocks =
                (struct pool){.broker = broker, .bytes_max = 3 * quarter, .has_blocks = true};
            cache->indexes =
                (struct pool){.broker = broker, .bytes_max = MAX(quarter, (uint64_t)MIB)};
        }
        tier_shard_of(broker)->cache = cache;
    }
    return tier_shard_of(broker)->cache;
}

static void publish_counters(const struct broker_shard *broker)
{
    const struct tier_cache_stats stats = tier_cache_stats(broker);

    if (broker->counters) {
        broker->counters->remote_cache_bytes = stats.bytes;
        broker->counters->remote_cache_hits = stats.hits;
        broker->counters->remote_cache_misses = stats.misses;
    }
}

static void item_unlink(struct item *item)
{
    list_remove(&item->link);
    item->pool->counts[item->state]--;
    item->pool->bytes -= item->charged_bytes;
    publish_counters(item->pool->broker);
}

/* Put @item at the front or the back of the list for @state. */
static void item_move(struct item *item, enum item_state state, bool is_front)
{
    if (list_is_linked(&item->link)) {
        item_unlink(item);
    }
    item->state = state;
    item->charged_bytes = state == ITEM_QUEUED ? 0 : sizeof *item + item->request.data.count;
    item->pool->counts[state]++;
    item->pool->bytes += item->charged_bytes;
    publish_counters(item->pool->broker);
    (is_front ? list_push_front : list_push_back)(&item->pool->items[state], &item->link);
}

static void item_free(struct item *item)
{
    item_unlink(item);
    list_remove(&item->bucket_link);
    io_free(item->pool->broker->io, item->request.data.data);
    io_free(item->pool->broker->io, item);
}

/* Find the item for @entry, or queue a new one. Return NULL if that is impossible now. */
static struct item *item_get(struct hosted_partition *hosted, const struct tier_entry *entry)
{
    struct tier_cache *cache = cache_of(hosted->broker);
    if (!cache) {
        return NULL;
    }
    struct pool *pool = entry->level == TIER_BLOCK ? &cache->blocks : &cache->indexes;
    uint64_t hash = checksum_hash64((uint64_t)entry->stamp.serial + entry->position,
                                    (struct bytes){hosted->id.value, LOG_ID_BYTES});
    LIST_FOREACH (link, &cache->buckets[hash % BUCKETS]) {
        struct item *item = container_of(link, struct item, bucket_link);
        const struct tier_entry *other = &item->entry;
        if (log_id_equal(&item->log, &hosted->id) && other->level == entry->level &&
            other->position == entry->position && other->end == entry->end &&
            tier_stamp_compare(other->stamp, entry->stamp) == 0) {
            return item;
        }
    }
    struct item *item = pool->counts[ITEM_QUEUED] < QUEUED_MAX
                            ? io_alloc(hosted->broker->io, sizeof *item, _Alignof(struct item))
                            : NULL;
    if (item) {
        *item = (struct item){.pool = pool, .log = hosted->id, .entry = *entry};
        list_push_front(&cache->buckets[hash % BUCKETS], &item->bucket_link);
        /* A descent that has begun goes first, before other manifests can evict its own. */
        item_move(item, ITEM_QUEUED, !pool->has_blocks && entry->key_end >= 0);
    }
    return item;
}

/* -- Sharing the space -- */

static bool is_reserved(const struct item *item)
{
    return item->reader && (item->state == ITEM_LOADING ||
                            item->pool->broker->now_ns < item->used_ns + CACHE_IDLE_NS);
}

/* Return whether @reader must finish a block before it gets @wanted. The last quarter of the pool
 * is for readers that have no block, so that they do not wait for a slow one. */
static bool is_over_quota(const struct item *wanted, const void *reader)
{
    struct pool *pool = wanted->pool;
    uint64_t bytes = wanted->entry.bytes;
    bool has_block = false;

    for (int state = ITEM_LOADING; reader && state <= ITEM_DONE; state++) {
        LIST_FOREACH (link, &pool->items[state]) {
            const struct item *item = container_of(link, struct item, link);
            bytes += is_reserved(item) ? item->charged_bytes : 0;
            has_block = has_block || (item->reader == reader && is_reserved(item));
        }
    }
    return has_block && bytes > pool->bytes_max / 4 * 3;
}

/* Note that @fetch waits for @wanted. Its session gives up the blocks that it has left behind in
 * the same partition, and those that it does not read while it waits. */
static void reserve(struct item *wanted, const struct op *fetch)
{
    LIST_FOREACH (link, &wanted->pool->items[ITEM_DONE]) {
        struct item *item = container_of(link, struct item, link);
        if (item->reader == fetch->session &&
            (log_id_equal(&item->log, &wanted->log) ||
             wanted->pool->broker->now_ns >= MAX(item->used_ns, fetch->since_ns) + PAUSE_NS)) {
            item->reader = NULL;
        }
    }
    if (!wanted->reader ||
        (wanted->state == ITEM_QUEUED && is_over_quota(wanted, wanted->reader))) {
        wanted->reader = fetch->session;
    }
}

/* Return the item to evict for @wanted, or NULL. Reserved blocks go last, and of those the most
 * recently used one, or else readers that take turns would each evict the next one's block. */
static struct item *find_victim(const struct item *wanted)
{
    struct pool *pool = wanted->pool;
    uint64_t now_ns = pool->broker->now_ns;
    struct item *victim = NULL;

    LIST_FOREACH (link, &pool->items[ITEM_DONE]) {
        struct item *item = container_of(link, struct item, link);
        bool is_in_use = item->is_awaited || (item->reader && now_ns < item->used_ns + PAUSE_NS);
        bool is_held = (is_in_use && now_ns < item->since_ns + HOLD_NS) ||
                       (!wanted->is_awaited && (now_ns < item->idle_ns || is_reserved(item)));
        if (pool->has_blocks ? is_held : pool->counts[ITEM_DONE] <= INDEXES_MIN) {
            continue;
        }
        victim = item;
        if (!is_reserved(item)) {
            break;
        }
    }
    return victim;
}

/* Evict items until @wanted fits into its pool. Return whether it may be loaded now. */
static bool make_space(const struct item *wanted)
{
    const struct pool *pool = wanted->pool;

    while (pool->bytes + sizeof *wanted + wanted->entry.bytes > pool->bytes_max) {
        struct item *victim = find_victim(wanted);
        if (!victim) {
            return !pool->has_blocks || pool->bytes == 0;
        }
        item_free(victim);
    }
    return true;
}

/* Return whether @reader, or another reader that has not paused, waits for space. */
static bool is_contended(struct pool *pool, const void *reader)
{
    LIST_FOREACH (link, &pool->items[ITEM_QUEUED]) {
        const struct item *item = container_of(link, struct item, link);
        if (item->reader == reader || pool->broker->now_ns < item->since_ns + HOLD_NS) {
            return true;
        }
    }
    return false;
}

/* -- Loading -- */

/* Replace the buffer of @item with a copy of @data. */
static bool item_copy(struct item *item, struct bytes data)
{
    struct io *io = item->pool->broker->io;
    uint8_t *copy = data.count > 0 ? io_alloc_raw(io, data.count, sizeof(uint64_t)) : NULL;

    if (copy) {
        memcpy(copy, data.data, data.count);
        io_free(io, item->request.data.data);
        item->request.data = (struct bytes_mut){copy, data.count};
        item->request.count = data.count;
    }
    return copy != NULL;
}

/* Decode the index in @item, and set its error if its data is not what its entry describes. */
static void item_verify(struct item *item)
{
    const struct tier_entry *entry = &item->entry;
    struct object_request *request = &item->request;
    const struct bytes data = {request->data.data, request->count};
    enum pyr_err err =
        entry->level == TIER_BLOCK ? PYR_OK : tier_index_decode(data, &item->log, &item->index);
    bool is_intact = false;

    if (entry->level == TIER_BLOCK) {
        is_intact = data.count == entry->bytes &&
                    (request->crc == entry->crc || MUTANT(tier_skips_checksum)) &&
                    tier_block_is_valid(data, entry);
    } else if (err == PYR_OK) {
        is_intact = entry->key_end < 0 ? tier_stamp_compare(item->index.stamp, entry->stamp) == 0
                                       : tier_index_is_child(&item->index, entry);
    }
    if (err == PYR_ERR_VERSION) {
        (void)err_set(&request->error, err, "object '%s' has a newer format; upgrade this node",
                      request->key);
    } else if (!is_intact) {
        (void)err_set(&request->error, PYR_ERR_CORRUPT,
                      "object '%s' is damaged at or after byte %" PRIu32, request->key,
                      entry->position);
    }
}

/* Make @item available to readers. It has an error, or has been verified. */
static void item_finish(struct item *item)
{
    struct broker_shard *broker = item->pool->broker;
    struct object_request *request = &item->request;
    struct hosted_partition *hosted = hosted_find(broker, &item->log);

    if (request->error.code != PYR_OK) {
        io_free(broker->io, request->data.data);
        request->data = (struct bytes_mut){0};
        item->reader = NULL;
    }
    item->used_ns = io_now_mono_ns(broker->io);
    /* Do not hold an item whose reader has stopped asking: that would stall the queue behind it. */
    bool is_abandoned = item->is_awaited && item->used_ns > item->since_ns + HOLD_NS;
    if (is_abandoned && request->error.code == PYR_OK) {
        item->reader = NULL;
    } else {
        item->since_ns = item->used_ns;
    }
    item_move(item, ITEM_DONE, false);
    if (hosted) {
        hosted_wake(hosted);
        broker->service.needs_step = true;
    }
}

static void item_load(struct item *item);
static void pool_start_loads(struct pool *pool);

static void on_loaded(struct object_request *request)
{
    struct item *item = request->ctx;
    struct broker_shard *broker = item->pool->broker;

    if (request->error.code != PYR_ERR_TIMEOUT) {
        health_on_job(broker, NULL, "remote_read_stalled", NULL);
    }
    if (request->error.code == PYR_OK && item->entry.key_end < 0) { /* Its size was unknown. */
        (void)item_copy(item, (struct bytes){request->data.data, request->count});
    }
    if (request->error.code == PYR_OK) {
        item_verify(item);
    }
    /* Single failures are routine on S3, and a download can be garbled on its way. */
    item->is_retrying = !item->is_retrying && (request->error.code == PYR_ERR_IO ||
                                               request->error.code == PYR_ERR_CORRUPT);
    if (item->is_retrying) {
        io_free(broker->io, request->data.data);
        item_load(item);
        return;
    }
    item_finish(item);
    pool_start_loads(item->pool);
}

static void item_load(struct item *item)
{
    struct broker_shard *broker = item->pool->broker;
    const struct tier_entry *entry = &item->entry;
    struct object_request *request = &item->request;

    *request = (struct object_request){
        .verb = OBJECT_GET,
        .data = {io_alloc_raw(broker->io, entry->bytes, sizeof(uint64_t)), entry->bytes},
        .position = entry->position,
        .done = on_loaded,
        .ctx = item};
    if (entry->key_end < 0) {
        tier_key_manifest(request->key, &item->log, entry->stamp);
    } else {
        tier_key_data(request->key, &item->log, entry->key_end, entry->stamp);
    }
    if (request->data.data) {
        item_move(item, ITEM_LOADING, false);
        object_store_start(broker->node->remote.store, broker->loop, request);
    } else {
        (void)err_set(&request->error, PYR_ERR_NO_MEMORY, "out of memory reading object '%s'",
                      request->key);
        item_finish(item);
    }
}

static void pool_start_loads(struct pool *pool)
{
    uint32_t loads_max = pool->has_blocks ? BLOCK_LOADS_MAX : INDEX_LOADS_MAX;
    const void *skipped = NULL;

    LIST_FOREACH (link, &pool->items[ITEM_QUEUED]) {
        struct item *item = container_of(link, struct item, link);
        if (pool->broker->now_ns > item->since_ns + (item->reader ? CACHE_IDLE_NS : HOLD_NS) ||
            !hosted_find(pool->broker, &item->log)) {
            item_free(item);
        } else if ((skipped && item->reader == skipped) || is_over_quota(item, item->reader)) {
            skipped = item->reader;
        } else if (pool->counts[ITEM_LOADING] < loads_max && make_space(item)) {
            item_load(item);
        } else {
            return;
        }
    }
}

static enum pyr_err item_read(struct hosted_partition *hosted,
                              const struct op *fetch,
                              const struct tier_entry *entry,
                              struct bytes *ret_data,
                              struct tier_index *ret_index,
                              struct pyr_error *reterr)
{
    struct broker_shard *broker = hosted->broker;
    struct item *item = item_get(hosted, entry);

    if (!broker->node->remote.store) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "this node has no object store; set storage.remote.url and restart it");
    }
    if (item && item->state == ITEM_DONE) {
        const struct pyr_error *error = &item->request.error;
        if (error->code == PYR_OK) {
            item_move(item, ITEM_DONE, false);
            *ret_data = (struct bytes){item->request.data.data, item->request.count};
            *ret_index = item->index;
            return PYR_OK;
        }
        if (item->is_awaited && broker->now_ns < item->since_ns + UNSEEN_NS) {
            item->is_awaited = false; /* A reader that cannot wait must see the failure too. */
            item->since_ns = broker->now_ns;
        }
        if (broker->now_ns < item->since_ns + CACHE_RETRY_NS) {
            hosted_wake_at(hosted, item->since_ns + CACHE_RETRY_NS);
            return err_set(reterr, error->code, "%s", error->message);
        }
        item_move(item, ITEM_QUEUED, false);
    }
    if (item) {
        item->is_awaited = true;
        item->since_ns = broker->now_ns;
        if (fetch) {
            reserve(item, fetch);
        }
        if (!is_over_quota(item, item->reader)) { /* Avoid a pass over the queue for each miss. */
            pool_start_loads(item->pool);
        }
    }
    hosted_wake_at(hosted, broker->now_ns + PAUSE_NS); /* To keep its place in the queue. */
    return err_set(reterr, PYR_ERR_BUSY, "the object store has not responded yet");
}

enum pyr_err tier_load(struct hosted_partition *hosted,
                       const struct op *fetch,
                       const struct tier_entry *entry,
                       struct bytes *ret_data,
                       struct pyr_error *reterr)
{
    return item_read(hosted, fetch, entry, ret_data, &(struct tier_index){0}, reterr);
}

enum pyr_err tier_load_index(struct hosted_partition *hosted,
                             const struct tier_entry *entry,
                             struct tier_index *ret_index,
                             struct pyr_error *reterr)
{
    return item_read(hosted, NULL, entry, &(struct bytes){0}, ret_index, reterr);
}

static struct tier_entry manifest_entry(struct tier_stamp stamp)
{
    return (struct tier_entry){.level = UINT32_MAX,
                               .stamp = stamp,
                               .key_end = -1,
                               .bytes = TIER_MANIFEST_BYTES_MAX};
}

enum pyr_err tier_manifest(struct hosted_partition *hosted,
                           struct tier_stamp stamp,
                           struct tier_index *ret_index,
                           struct pyr_error *reterr)
{
    const struct tier_entry entry = manifest_entry(stamp);

    return tier_load_index(hosted, &entry, ret_index, reterr);
}

struct tier_stamp tier_manifest_for(struct hosted_partition *hosted,
                                    const struct tier_mark *mark,
                                    int64_t offset)
{
    const struct tier_entry entry = manifest_entry(mark->manifest);
    /* A leader must use the newest one, because it reports a missing page as lost. */
    struct item *newest = replica_leads(hosted->replica, NULL) ? NULL : item_get(hosted, &entry);
    const struct tier_stamp *best = NULL;

    if (!newest) {
        return mark->manifest;
    }
    newest->is_committed = true;
    if (newest->state == ITEM_DONE ||
        tier_load_index(hosted, &entry, &(struct tier_index){0}, NULL) != PYR_ERR_BUSY) {
        return mark->manifest;
    }
    LIST_FOREACH (link, &tier_shard_of(hosted->broker)->cache->indexes.items[ITEM_DONE]) {
        const struct item *item = container_of(link, struct item, link);
        const struct tier_index *index = &item->index;
        /* Between two leaders, the log may have been rolled back. */
        bool is_ancestor = item->is_committed && item->request.error.code == PYR_OK &&
                           log_id_equal(&item->log, &hosted->id) && index->phase == mark->phase &&
                           index->stamp.generation == entry.stamp.generation &&
                           index->stamp.epoch == entry.stamp.epoch &&
                           index->stamp.serial < entry.stamp.serial;
        if (is_ancestor && offset < index->end && (!best || index->stamp.serial > best->serial)) {
            best = &index->stamp;
        }
    }
    return best ? *best : mark->manifest;
}

void tier_cache_add_manifest(struct hosted_partition *hosted,
                             struct tier_stamp stamp,
                             struct bytes data)
{
    const struct tier_entry entry = manifest_entry(stamp);
    struct item *item = item_get(hosted, &entry);

    if (item && item->state == ITEM_QUEUED && make_space(item) && item_copy(item, data)) {
        item_verify(item);
        item_finish(item);
    }
}

enum pyr_err tier_find(struct hosted_partition *hosted,
                       struct tier_stamp manifest,
                       struct tier_query query,
                       struct tier_entry *ret_entry,
                       struct pyr_error *reterr)
{
    struct tier_entry entry = manifest_entry(manifest);

    do {
        struct tier_index index = {0};
        bool is_root = entry.key_end < 0;
        TRY(tier_load_index(hosted, &entry, &index, reterr));
        query.from = is_root ? MAX(query.from, index.start) : query.from;
        if (tier_index_find(&index, query, &entry)) {
            continue;
        }
        if (is_root) {
            return err_set(reterr, PYR_ERR_OUT_OF_RANGE, "the manifest has no such entry");
        }
        query.from = entry.end; /* The entry matched only because of records before `from`. */
        entry = manifest_entry(manifest);
    } while (entry.key_end < 0 || entry.level > query.level);
    *ret_entry = entry;
    return PYR_OK;
}

void tier_cache_release(struct hosted_partition *hosted,
                        const struct op *fetch,
                        const struct tier_entry *block,
                        bool is_finished)
{
    struct tier_cache *cache = tier_shard_of(hosted->broker)->cache;
    struct item *item = item_get(hosted, block);
    ASSERT(item && item->state == ITEM_DONE);

    cache->misses += item->is_awaited;
    cache->hits += !item->is_awaited;
    item->is_awaited = false;
    if (is_finished) {
        item->reader = NULL;
    } else if (!is_reserved(item)) {
        item->reader = fetch ? fetch->session : NULL;
    }
    item->used_ns = hosted->broker->now_ns;
    item->idle_ns = is_finished ? 0 : hosted->broker->now_ns + CACHE_IDLE_NS;
    item_move(item, ITEM_DONE, is_finished);
    pool_start_loads(item->pool);
}

void tier_read_ahead(struct hosted_partition *hosted,
                     const struct op *fetch,
                     struct tier_stamp manifest,
                     int64_t from,
                     int64_t end)
{
    struct pool *pool = &tier_shard_of(hosted->broker)->cache->blocks;
    bool has_space = !is_contended(pool, fetch->session);
    struct tier_entry block = {.end = from};

    for (int count = 0; count < AHEAD_BLOCKS; count++) {
        bool is_wanted =
            block.end < end && has_space && pool->counts[ITEM_LOADING] < BLOCK_LOADS_MAX / 2 &&
            tier_find(hosted, manifest, (struct tier_query){.from = block.end}, &block, NULL) ==
                PYR_OK;
        struct item *item = is_wanted ? item_get(hosted, &block) : NULL;
        if (!item || (item->state == ITEM_QUEUED && item->is_awaited)) {
            return;
        }
        item->idle_ns = hosted->broker->now_ns + CACHE_IDLE_NS;
        if (item->state == ITEM_QUEUED && !make_space(item)) {
            item_free(item);
            return;
        }
        if (item->state == ITEM_QUEUED) {
            item_load(item);
        }
    }
    /* Load the next object's index too, so that its blocks can be requested without delay. */
    const struct tier_query next = {.from = MIN(block.key_end, end - 1)};
    enum pyr_err ignored = tier_find(hosted, manifest, next, &block, NULL);
    (void)ignored;
}

struct tier_cache_stats tier_cache_stats(const struct broker_shard *broker)
{
    const struct tier_cache *cache = tier_shard_of(broker)->cache;

    if (!cache) {
        return (struct tier_cache_stats){0};
    }
    return (struct tier_cache_stats){cache->blocks.bytes + cache->indexes.bytes, cache->hits,
                                     cache->misses};
}

void tier_cache_close(struct broker_shard *broker)
{
    for (size_t index = 0; tier_shard_of(broker)->cache && index < BUCKETS; index++) {
        LIST_FOREACH (link, &tier_shard_of(broker)->cache->buckets[index]) {
            item_free(container_of(link, struct item, bucket_link));
        }
    }
    io_free(broker->io, tier_shard_of(broker)->cache);
    tier_shard_of(broker)->cache = NULL;
}
