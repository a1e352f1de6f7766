/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the items of the cache, and decides which to load next and which to evict.
 */
#include "base/checksum.h"
#include "base/time_units.h"
#include "io/grow.h"
#include "tier/host/cache_internal.h"

/* Indexes may always use this much, so that a reader finds the path to its block again. */
#define INDEX_BYTES_MIN ((uint64_t)MIB)

/* -- Pools -- */

/* Return the cache of @broker, or NULL if out of memory. */
static struct tier_cache *cache_of(struct broker_shard *broker)
{
    struct tier_shard *shard = tier_shard_of(broker);

    if (!shard->cache && IO_RESIZE(broker->io, &shard->cache, 0, 1)) {
        shard->cache->blocks = (struct tier_pool){.broker = broker, .has_blocks = true};
        shard->cache->indexes = (struct tier_pool){.broker = broker};
    }
    return shard->cache;
}

uint64_t tier_cache_bytes(const struct broker_shard *broker)
{
    const struct tier_cache *cache = tier_shard_of(broker)->cache;

    return cache ? cache->blocks.bytes + cache->indexes.bytes : 0;
}

/* Return the size that @pool may have now. */
static uint64_t pool_bytes_max(const struct tier_pool *pool)
{
    uint64_t quarter = tier_memory_bytes(pool->broker) / 4;
    uint64_t allowed =
        pool->bytes - pool->cached_bytes + budget_cache_bytes(pool->broker->io, pool->cached_bytes);

    return pool->has_blocks ? MIN(3 * quarter, allowed)
                            : MAX(MIN(quarter, allowed), INDEX_BYTES_MIN);
}

void tier_pool_free_idle_holders(struct tier_pool *pool)
{
    LIST_FOREACH (link, &pool->holders) {
        struct tier_holder *holder = container_of(link, struct tier_holder, link);
        if (holder->bytes == 0 && holder->counts[ITEM_QUEUED] == 0) {
            list_remove(link);
            pool->holder_count--;
            io_free(pool->broker->io, holder);
        }
    }
}

/* Return the holder of @account in @pool, or NULL if out of memory. */
static struct tier_holder *holder_of(struct tier_pool *pool, uint64_t account)
{
    struct tier_holder *holder = nullptr;

    tier_pool_free_idle_holders(pool);
    LIST_FOREACH (link, &pool->holders) {
        if (container_of(link, struct tier_holder, link)->account == account) {
            return container_of(link, struct tier_holder, link);
        }
    }
    if (IO_RESIZE(pool->broker->io, &holder, 0, 1)) {
        *holder = (struct tier_holder){.account = account};
        list_push_front(&pool->holders, &holder->link);
        pool->holder_count++;
    }
    return holder;
}

/* -- Items -- */

/* Add the charge of @item to its pool, its holder and the budget if @sign is 1, or remove it if
 * @sign is -1. */
static void item_charge(const struct tier_item *item, int sign)
{
    struct tier_pool *pool = item->pool;
    struct broker_shard *broker = pool->broker;
    int64_t bytes = sign * (int64_t)item->charged_bytes;
    ASSERT(sign > 0 || item->holder->bytes >= item->charged_bytes);

    pool->bytes += (uint64_t)bytes;
    pool->counts[item->state] += (uint32_t)sign;
    item->holder->bytes += (uint64_t)bytes;
    item->holder->counts[item->state] += (uint32_t)sign;
    if (item->is_charged_to_holder) {
        budget_charge(broker->io, item->holder->account, MEMORY_CACHE_PINS, bytes);
    } else {
        budget_charge(broker->io, ACCOUNT_NODE, MEMORY_CACHES, bytes);
        pool->cached_bytes += (uint64_t)bytes;
    }
    if (broker->counters) {
        broker->counters->remote_cache_bytes = tier_cache_bytes(broker);
    }
}

/* Charge @item, whose charge was removed, according to its state and its pins. */
static void item_recharge(struct tier_item *item)
{
    size_t data_bytes = item->state == ITEM_LOADING ? item->entry.bytes : item->data.count;

    item->charged_bytes = item->state == ITEM_QUEUED ? 0 : sizeof *item + data_bytes;
    item->is_charged_to_holder = item->pin_count > 0 || item->state == ITEM_LOADING;
    item_charge(item, 1);
}

void tier_item_move(struct tier_item *item, enum item_state state, bool is_front)
{
    struct list *list = &item->pool->done;
    bool is_new = !list_is_linked(&item->link);
    ASSERT(item->state != ITEM_LOADED || state == ITEM_LOADED); /* TIR-9 */

    if (state == ITEM_QUEUED) {
        list = &item->holder->queued;
    } else if (state == ITEM_LOADING) {
        list = &item->pool->loading;
    }
    if (!is_new) {
        list_remove(&item->link);
    }
    (is_front ? list_push_front : list_push_back)(list, &item->link);
    if (is_new) {
        item->state = state;
        item_recharge(item);
    } else if (state != item->state) {
        item_charge(item, -1);
        item->state = state;
        item_recharge(item);
    }
}

/* Return the holder that @item has once a reader of @account pins it. A queued item goes to the
 * shorter queue, so that no reader waits behind the other requests of another account. */
static struct tier_holder *next_holder(const struct tier_item *item, uint64_t account)
{
    bool is_queued = item->state == ITEM_QUEUED;
    if (item->holder->account == account || (item->pin_count > 0 && !is_queued)) {
        return item->holder;
    }
    struct tier_holder *holder = holder_of(item->pool, account);
    if (!holder ||
        (is_queued && holder->counts[ITEM_QUEUED] >= item->holder->counts[ITEM_QUEUED])) {
        return item->holder;
    }
    return holder;
}

void tier_item_pin(struct tier_item *item, uint64_t account)
{
    struct tier_holder *holder = next_holder(item, account);
    bool is_moving = holder != item->holder;

    if (item->pin_count++ == 0) {
        item->pinned_turn = item->pool->turn;
    }
    item_charge(item, -1);
    item->holder = holder;
    item_recharge(item);
    if (is_moving && item->state == ITEM_QUEUED) {
        tier_item_move(item, ITEM_QUEUED, item->kind == ITEM_INDEX);
    }
}

void tier_item_unpin(struct tier_item *item)
{
    ASSERT(item->pin_count > 0);

    if (--item->pin_count == 0) {
        item_charge(item, -1);
        item_recharge(item);
    }
}

void tier_item_free(struct tier_item *item)
{
    struct io *io = item->pool->broker->io;
    ASSERT(item->pin_count == 0 && list_is_empty(&item->waiters)); /* TIR-9 */

    if (item->load) {
        task_cancel(&item->load->task);
    }
    item_charge(item, -1);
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
        return nullptr;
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
    return nullptr;
}

struct tier_item *tier_item_create(const struct hosted_partition *hosted,
                                   uint64_t account,
                                   enum item_kind kind,
                                   const struct tier_entry *entry)
{
    struct tier_cache *cache = cache_of(hosted->broker);
    struct tier_item *item = nullptr;

    if (!cache) {
        return nullptr;
    }
    struct tier_pool *pool = kind == ITEM_BLOCK ? &cache->blocks : &cache->indexes;
    struct tier_holder *holder = holder_of(pool, account);
    if (!holder || !IO_RESIZE(hosted->broker->io, &item, 0, 1)) {
        return nullptr;
    }
    *item = (struct tier_item){.pool = pool,
                               .holder = holder,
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
 *
 * That rank decides among the sessions of one account, and among accounts of the same size. It
 * does not protect a block from a smaller account.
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
    uint64_t quota = pool_bytes_max(pool) / 4 * 3;

    if (wanted->session == 0 || wanted->holder->bytes + bytes <= quota / pool->holder_count) {
        return false;
    }
    bool has_block = count_reserved(&pool->loading, wanted->session, &bytes);
    has_block |= count_reserved(&pool->done, wanted->session, &bytes);
    return has_block && bytes > quota;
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

/* Return whether the account of the block @item would still be no smaller after giving it up for
 * @wanted. */
static bool yields_to_account(const struct tier_item *item, const struct tier_item *wanted)
{
    return item->pin_count == 0 && !item->load && /* TIR-9 */
           item->holder->bytes >= wanted->holder->bytes + item->charged_bytes + wanted->entry.bytes;
}

/* Return the item to evict for @wanted, or NULL. Readers that take turns must not each evict the
 * block that the next one needs. So a reserved block goes last, and it is the most recently used
 * one that yields. The blocks that were used just before @wanted was queued are the best choice, so
 * @wanted waits until they yield too. */
static struct tier_item *find_victim(const struct tier_item *wanted, bool is_for_read_ahead)
{
    const struct tier_pool *pool = wanted->pool;
    struct tier_item *victim = nullptr;
    struct tier_item *of_larger_account = nullptr;

    LIST_FOREACH (link, &pool->done) {
        struct tier_item *item = container_of(link, struct tier_item, link);
        if (!is_for_read_ahead && yields_to_account(item, wanted)) {
            of_larger_account = item;
        }
        if (!may_evict(item, is_for_read_ahead)) {
            continue;
        }
        if (!tier_item_is_reserved(item)) {
            return item;
        }
        victim = item;
    }
    if (of_larger_account) {
        return of_larger_account;
    }
    return pool->turn - wanted->queued_turn >= TURNS_TO_YIELD ? victim : nullptr;
}

/* Return whether the account of @wanted may have it loaded. Read-ahead takes only free memory. */
static bool is_affordable(const struct tier_item *wanted, bool is_for_read_ahead)
{
    struct io *io = wanted->pool->broker->io;
    uint64_t account = wanted->holder->account;

    if (is_for_read_ahead) {
        return wanted->entry.bytes <= budget_available(io, account, MEMORY_CACHE_PINS) / 2;
    }
    return wanted->kind != ITEM_BLOCK ||
           budget_admits(io, account, MEMORY_CACHE_PINS, wanted->entry.bytes);
}

bool tier_item_make_space(const struct tier_item *wanted, bool is_for_read_ahead)
{
    const struct tier_pool *pool = wanted->pool;
    uint64_t bytes_max = pool_bytes_max(pool);

    while (pool->bytes + sizeof *wanted + wanted->entry.bytes > bytes_max) {
        struct tier_item *victim = find_victim(wanted, is_for_read_ahead);
        if (victim) {
            tier_item_free(victim);
        } else if (pool->has_blocks && pool->counts[ITEM_LOADING] + pool->counts[ITEM_LOADED] > 0) {
            return false;
        } else {
            break; /* A block that is larger than the pool is loaded alone. */
        }
    }
    return is_affordable(wanted, is_for_read_ahead);
}

static bool holder_is_waiting(const struct tier_holder *holder, uint64_t session)
{
    LIST_FOREACH (link, &holder->queued) {
        const struct tier_item *item = container_of(link, struct tier_item, link);
        if (item->session == session || item->pin_count > 0 ||
            unused_turns(item) < TURNS_TO_YIELD) {
            return true;
        }
    }
    return false;
}

bool tier_pool_is_contended(const struct tier_pool *pool, uint64_t session)
{
    LIST_FOREACH (link, &pool->holders) {
        if (holder_is_waiting(container_of(link, struct tier_holder, link), session)) {
            return true;
        }
    }
    return false;
}

/* Return the queued item of @holder to load next, or NULL. Set *@needs_turns if a reader waits for
 * one that can be loaded only in a later turn. */
static struct tier_item *next_item(struct tier_holder *holder, bool *needs_turns)
{
    uint64_t over_quota = 0; /* The last session that was. Its blocks are often adjacent. */

    LIST_FOREACH (link, &holder->queued) {
        struct tier_item *item = container_of(link, struct tier_item, link);
        if (item->pin_count == 0 && unused_turns(item) >= TURNS_TO_EXPIRE) {
            tier_item_free(item);
        } else if ((over_quota != 0 && item->session == over_quota) ||
                   tier_item_is_over_quota(item)) {
            over_quota = item->session;
            *needs_turns |= item->pin_count > 0;
        } else {
            return item;
        }
    }
    return nullptr;
}

/* Start one load for the first holder that has space for it, and move that holder to the back. Only
 * a smaller holder may pass one that lacks space. Return whether a load has started. */
static bool admit_item(struct tier_pool *pool, bool *needs_turns)
{
    uint64_t passed_bytes = UINT64_MAX;

    LIST_FOREACH (link, &pool->holders) {
        struct tier_holder *holder = container_of(link, struct tier_holder, link);
        struct tier_item *item =
            holder->bytes < passed_bytes ? next_item(holder, needs_turns) : nullptr;
        if (!item) {
            continue;
        }
        if (tier_item_make_space(item, false)) {
            tier_item_load(item);
            list_remove(link);
            list_push_back(&pool->holders, link);
            return true;
        }
        *needs_turns = true;
        /* An account that is over its share of the budget must not hold up the others. */
        if (item->entry.bytes <=
            budget_available(pool->broker->io, holder->account, MEMORY_CACHE_PINS)) {
            passed_bytes = holder->bytes;
        }
    }
    return false;
}

/* Start to load the queued items for which there is space. Return whether some of the others can
 * get it only in a later turn. */
static bool admit_items(struct tier_pool *pool)
{
    uint32_t loads_max = pool->has_blocks ? BLOCK_LOADS_MAX : INDEX_LOADS_MAX;
    bool needs_turns = false;

    while (pool->counts[ITEM_LOADING] < loads_max && admit_item(pool, &needs_turns)) {
    }
    return needs_turns;
}

/* End the unused reservations of the sessions of @holder that have waited for long. */
static void age_reservations(struct tier_pool *pool, const struct tier_holder *holder)
{
    uint64_t last_session = 0;

    LIST_FOREACH (link, &holder->queued) {
        const struct tier_item *item = container_of(link, struct tier_item, link);
        if (item->pin_count > 0 && item->session != last_session &&
            pool->turn - item->pinned_turn >= TURNS_TO_YIELD) {
            last_session = item->session;
            end_unused_reservations(pool, item->session);
        }
    }
}

/* Start one turn after another, for as long as that can help a queued block. */
static enum task_result arbitrate(struct task *task)
{
    struct tier_pool *pool = &tier_shard_of(task->broker)->cache->blocks;

    if (!admit_items(pool)) {
        return TASK_DONE;
    }
    tier_pool_note_refusal(pool);
    LIST_FOREACH (link, &pool->holders) {
        age_reservations(pool, container_of(link, struct tier_holder, link));
    }
    return admit_items(pool) ? task_sleep(task, pool->turn_ns + TURN_NS) : TASK_DONE;
}

static void stop_arbiter(struct task *task)
{
    tier_shard_of(task->broker)->cache->blocks.arbiter = nullptr;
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

/* -- Shrinking -- */

#define SHRINK_CHECK_NS (250 * NS_PER_MS)

/* The node's need for memory ages the blocks, like that of a reader. */
static void shrink_pool(struct tier_pool *pool)
{
    uint64_t bytes_max = pool_bytes_max(pool);

    if (pool->bytes > bytes_max) {
        tier_pool_note_refusal(pool);
    }
    LIST_FOREACH (link, &pool->done) {
        struct tier_item *item = container_of(link, struct tier_item, link);
        if (pool->bytes <= bytes_max) {
            break;
        }
        if (may_evict(item, false)) {
            tier_item_free(item);
        }
    }
}

static bool can_shrink(const struct tier_cache *cache)
{
    return cache->blocks.counts[ITEM_LOADED] > 0 || cache->indexes.bytes > INDEX_BYTES_MIN;
}

static enum task_result shrink_cache(struct task *task)
{
    struct tier_cache *cache = tier_shard_of(task->broker)->cache;

    shrink_pool(&cache->blocks);
    shrink_pool(&cache->indexes);
    return can_shrink(cache) ? task_sleep(task, task->broker->now_ns + SHRINK_CHECK_NS) : TASK_DONE;
}

static void stop_shrinker(struct task *task)
{
    tier_shard_of(task->broker)->cache->shrinker = nullptr;
}

static const struct task_kind shrinker_task = {
    .activity = "shrinking the cache of tiered records",
    .scope = TASK_SCOPE_SHARD,
    .bytes = sizeof(struct task),
    .steps = {shrink_cache},
    .stop = stop_shrinker,
};

void tier_cache_start_shrinker(struct broker_shard *broker)
{
    struct tier_cache *cache = tier_shard_of(broker)->cache;

    if (!cache->shrinker && !broker->is_halted && can_shrink(cache)) {
        cache->shrinker = task_start_on_shard(&shrinker_task, broker);
    }
}
