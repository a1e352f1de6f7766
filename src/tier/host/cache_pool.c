/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the items of the cache, and decides which to load next and which to evict.
 */
#include "base/checksum.h"
#include "base/time_units.h"
#include "io/grow.h"
#include "tier/host/cache_internal.h"

/* -- Items -- */

/* Return the cache of @broker, or NULL if out of memory. */
static struct tier_cache *cache_of(struct broker_shard *broker)
{
    struct tier_shard *shard = tier_shard_of(broker);
    uint64_t quarter = broker->node->remote.shard_memory_bytes / 2 / 4;

    if (!shard->cache && IO_RESIZE(broker->io, &shard->cache, 0, 1)) {
        shard->cache->blocks =
            (struct tier_pool){.broker = broker, .has_blocks = true, .bytes_max = 3 * quarter};
        shard->cache->indexes =
            (struct tier_pool){.broker = broker, .bytes_max = MAX(quarter, (uint64_t)MIB)};
    }
    return shard->cache;
}

uint64_t tier_cache_bytes(const struct broker_shard *broker)
{
    const struct tier_cache *cache = tier_shard_of(broker)->cache;

    return cache ? cache->blocks.bytes + cache->indexes.bytes : 0;
}

static void item_charge(struct tier_item *item, size_t bytes)
{
    struct tier_pool *pool = item->pool;
    ASSERT(pool->bytes >= item->charged_bytes);

    pool->bytes = pool->bytes - item->charged_bytes + bytes;
    item->charged_bytes = bytes;
    if (pool->broker->counters) {
        pool->broker->counters->remote_cache_bytes = tier_cache_bytes(pool->broker);
    }
}

void tier_item_move(struct tier_item *item, enum item_state state, bool is_front)
{
    struct tier_pool *pool = item->pool;
    struct list *list = &pool->done;
    size_t bytes = sizeof *item + item->data.count;
    ASSERT(item->state != ITEM_LOADED || state == ITEM_LOADED); /* TIR-9 */

    if (state == ITEM_QUEUED) {
        list = &pool->queued;
        bytes = 0;
    } else if (state == ITEM_LOADING) {
        list = &pool->loading;
        bytes = sizeof *item + item->entry.bytes;
    }
    if (list_is_linked(&item->link)) {
        list_remove(&item->link);
        pool->counts[item->state]--;
    }
    item->state = state;
    pool->counts[state]++;
    (is_front ? list_push_front : list_push_back)(list, &item->link);
    item_charge(item, bytes);
}

void tier_item_free(struct tier_item *item)
{
    struct io *io = item->pool->broker->io;
    ASSERT(item->pin_count == 0 && list_is_empty(&item->waiters)); /* TIR-9 */

    if (item->load) {
        task_cancel(&item->load->task);
    }
    item_charge(item, 0);
    item->pool->counts[item->state]--;
    list_remove(&item->link);
    list_remove(&item->bucket_link);
    io_free(io, item->data.data);
    io_free(io, item);
}

static struct list *item_bucket(struct tier_cache *cache,
                                const struct log_id *log,
                                const struct tier_entry *entry)
{
    uint64_t hash = checksum_hash64((uint64_t)entry->stamp.serial + entry->position,
                                    (struct bytes){log->value, LOG_ID_BYTES});

    return &cache->buckets[hash % CACHE_BUCKETS];
}

struct tier_item *tier_item_find(const struct hosted_partition *hosted,
                                 enum item_kind kind,
                                 const struct tier_entry *entry)
{
    struct tier_cache *cache = tier_shard_of(hosted->broker)->cache;
    if (!cache) {
        return NULL;
    }
    LIST_FOREACH (link, item_bucket(cache, &hosted->id, entry)) {
        struct tier_item *item = container_of(link, struct tier_item, bucket_link);
        const struct tier_entry *other = &item->entry;
        if (item->kind == kind && log_id_equal(&item->log, &hosted->id) &&
            other->level == entry->level && other->position == entry->position &&
            other->end == entry->end && tier_stamp_compare(other->stamp, entry->stamp) == 0) {
            return item;
        }
    }
    return NULL;
}

struct tier_item *tier_item_create(const struct hosted_partition *hosted,
                                   enum item_kind kind,
                                   const struct tier_entry *entry)
{
    struct tier_cache *cache = cache_of(hosted->broker);
    struct tier_item *item = NULL;

    if (!cache || !IO_RESIZE(hosted->broker->io, &item, 0, 1)) {
        return NULL;
    }
    struct tier_pool *pool = kind == ITEM_BLOCK ? &cache->blocks : &cache->indexes;
    *item = (struct tier_item){.pool = pool,
                               .kind = kind,
                               .log = hosted->id,
                               .entry = *entry,
                               .queued_turn = pool->turn,
                               .used_turn = pool->turn};
    list_push_front(item_bucket(cache, &hosted->id, entry), &item->bucket_link);
    /* A descent that has begun goes first, so that few readers at a time pin half a path. */
    tier_item_move(item, ITEM_QUEUED, kind == ITEM_INDEX);
    return item;
}

/* -- Sharing the space --
 *
 * A pin protects a block only during a fetch. Between two fetches, no event tells a node whether a
 * consumer will come back, so an unpinned block never has a right to stay. It has only a rank,
 * which falls as other readers are refused space. Those refusals are counted in turns, and a turn
 * lasts long enough for a client's round trip. While no reader is refused, nothing ages.
 */

#define TURN_NS (125 * NS_PER_MS) /* The minimum. */

enum {
    /* A block that is unused for this many turns yields to a reader that waits. */
    TURNS_TO_YIELD = 3,
    /* So does one that arrived this long ago, or else tiny fetches could keep the whole pool. */
    TURNS_TO_FINISH = 16,
    /* After this many unused turns, a block also yields to read-ahead and counts against no
     * session, and one that is still queued is dropped. */
    TURNS_TO_EXPIRE = 40,
};

void tier_pool_note_refusal(struct tier_pool *pool)
{
    if (pool->broker->now_ns >= pool->turn_ns + TURN_NS) {
        pool->turn++;
        pool->turn_ns = pool->broker->now_ns;
    }
}

static uint64_t unused_turns(const struct tier_item *item)
{
    return item->pool->turn - item->used_turn;
}

bool tier_item_is_reserved(const struct tier_item *item)
{
    return item->session != 0 &&
           (item->state == ITEM_LOADING || unused_turns(item) < TURNS_TO_EXPIRE);
}

/* Add the size of the reserved blocks in @list to *@bytes. Return whether @session has one. */
static bool count_reserved(const struct list *list, uint64_t session, uint64_t *bytes)
{
    bool has_block = false;

    LIST_FOREACH (link, list) {
        const struct tier_item *item = container_of(link, struct tier_item, link);
        if (tier_item_is_reserved(item)) {
            *bytes += item->charged_bytes;
            has_block |= item->session == session;
        }
    }
    return has_block;
}

bool tier_item_is_over_quota(const struct tier_item *wanted)
{
    const struct tier_pool *pool = wanted->pool;
    uint64_t bytes = wanted->entry.bytes;

    if (wanted->session == 0) {
        return false;
    }
    bool has_block = count_reserved(&pool->loading, wanted->session, &bytes);
    has_block |= count_reserved(&pool->done, wanted->session, &bytes);
    return has_block && bytes > pool->bytes_max / 4 * 3;
}

void tier_item_reserve(struct tier_item *wanted, uint64_t session)
{
    LIST_FOREACH (link, &wanted->pool->done) {
        struct tier_item *item = container_of(link, struct tier_item, link);
        if (item->session == session && log_id_equal(&item->log, &wanted->log)) {
            item->session = 0;
        }
    }
    if (wanted->session == 0 || (wanted->state == ITEM_QUEUED && tier_item_is_over_quota(wanted))) {
        wanted->session = session;
    }
}

/* Take from @session the blocks that it does not use while it waits for another. */
static void end_unused_reservations(struct tier_pool *pool, uint64_t session)
{
    LIST_FOREACH (link, &pool->done) {
        struct tier_item *item = container_of(link, struct tier_item, link);
        if (item->session == session && unused_turns(item) >= TURNS_TO_YIELD) {
            item->session = 0;
        }
    }
}

static bool may_evict(const struct tier_item *item, bool is_for_read_ahead)
{
    if (item->pin_count > 0 || item->load) { /* TIR-9 */
        return false;
    }
    if (item->kind != ITEM_BLOCK) {
        return true;
    }
    if (is_for_read_ahead) {
        return item->is_finished || unused_turns(item) >= TURNS_TO_EXPIRE;
    }
    bool is_expected = item->state == ITEM_LOADED && (item->session != 0 || item->is_missed);
    return !is_expected || unused_turns(item) >= TURNS_TO_YIELD ||
           item->pool->turn - item->arrival_turn >= TURNS_TO_FINISH;
}

/* Return the item to evict for @wanted, or NULL. Readers that take turns must not each evict the
 * block that the next one needs. So a reserved block goes last, and it is the most recently used
 * one that yields. The blocks that were used just before @wanted was queued are the best choice, so
 * @wanted waits until they yield too. */
static struct tier_item *find_victim(const struct tier_item *wanted, bool is_for_read_ahead)
{
    const struct tier_pool *pool = wanted->pool;
    struct tier_item *victim = NULL;

    LIST_FOREACH (link, &pool->done) {
        struct tier_item *item = container_of(link, struct tier_item, link);
        if (!may_evict(item, is_for_read_ahead)) {
            continue;
        }
        if (!tier_item_is_reserved(item)) {
            return item;
        }
        victim = item;
    }
    return pool->turn - wanted->queued_turn >= TURNS_TO_YIELD ? victim : NULL;
}

bool tier_item_make_space(const struct tier_item *wanted, bool is_for_read_ahead)
{
    const struct tier_pool *pool = wanted->pool;

    while (pool->bytes + sizeof *wanted + wanted->entry.bytes > pool->bytes_max) {
        struct tier_item *victim = find_victim(wanted, is_for_read_ahead);
        if (!victim) { /* A block that is larger than the pool is loaded alone. */
            return !pool->has_blocks || pool->counts[ITEM_LOADING] + pool->counts[ITEM_LOADED] == 0;
        }
        tier_item_free(victim);
    }
    return true;
}

bool tier_pool_is_contended(const struct tier_pool *pool, uint64_t session)
{
    LIST_FOREACH (link, &pool->queued) {
        const struct tier_item *item = container_of(link, struct tier_item, link);
        if (item->session == session || item->pin_count > 0 ||
            unused_turns(item) < TURNS_TO_YIELD) {
            return true;
        }
    }
    return false;
}

/* Start to load the queued items for which there is space. Return whether some of the others can
 * get it only in a later turn. */
static bool admit_items(struct tier_pool *pool)
{
    uint32_t loads_max = pool->has_blocks ? BLOCK_LOADS_MAX : INDEX_LOADS_MAX;
    uint64_t over_quota = 0; /* The last session that was. Its blocks are often adjacent. */
    bool needs_turns = false;

    LIST_FOREACH (link, &pool->queued) {
        struct tier_item *item = container_of(link, struct tier_item, link);
        if (item->pin_count == 0 && unused_turns(item) >= TURNS_TO_EXPIRE) {
            tier_item_free(item);
        } else if ((over_quota != 0 && item->session == over_quota) ||
                   tier_item_is_over_quota(item)) {
            over_quota = item->session;
            needs_turns |= item->pin_count > 0;
        } else if (pool->counts[ITEM_LOADING] >= loads_max) {
            break;
        } else if (tier_item_make_space(item, false)) {
            tier_item_load(item);
        } else {
            return true;
        }
    }
    return needs_turns;
}

/* Start one turn after another, for as long as that can help a queued block. */
static enum task_result arbitrate(struct task *task)
{
    struct tier_pool *pool = &tier_shard_of(task->broker)->cache->blocks;
    uint64_t last_session = 0;

    if (!admit_items(pool)) {
        return TASK_DONE;
    }
    tier_pool_note_refusal(pool);
    LIST_FOREACH (link, &pool->queued) {
        const struct tier_item *item = container_of(link, struct tier_item, link);
        if (item->pin_count > 0 && item->session != last_session &&
            pool->turn - item->pinned_turn >= TURNS_TO_YIELD) {
            last_session = item->session;
            end_unused_reservations(pool, item->session);
        }
    }
    return admit_items(pool) ? task_sleep(task, pool->turn_ns + TURN_NS) : TASK_DONE;
}

static void stop_arbiter(struct task *task)
{
    tier_shard_of(task->broker)->cache->blocks.arbiter = NULL;
}

static const struct task_kind arbiter_task = {
    .activity = "sharing the cache of tiered records",
    .scope = TASK_SCOPE_SHARD,
    .bytes = sizeof(struct task),
    .steps = {arbitrate},
    .stop = stop_arbiter,
};

void tier_pool_start_arbiter(struct tier_pool *pool)
{
    ASSERT(pool->has_blocks);

    if (!pool->arbiter) {
        pool->arbiter = task_start_on_shard(&arbiter_task, pool->broker);
    }
}

void tier_pool_start_loads(struct tier_pool *pool)
{
    if (!pool->broker->is_halted && admit_items(pool)) {
        tier_pool_start_arbiter(pool);
    }
}
