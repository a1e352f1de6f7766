/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/defragment.h"

#include "base/mutant.h"
#include "kv/internal.h"

enum {
    /* Costs, in units of one visited key. */
    MOVE_COST = 8,
    BYTES_PER_COST = 32,
    LEAF_COST = 16,
    COST_PER_WORK = 16, /* The cost of pruning one entry. */
    /* Credit accumulates up to this much before it is used, so that most writes do nothing here. */
    CREDIT_MIN = 1024,

    /* A pass begins once holes take this part of the memory. Overwrites refill the holes of slabs,
     * but not those of pages, which are therefore allowed more. */
    POOL_DIVISOR = 3,
    PAGES_DIVISOR = 2,
    NEAR_LIMIT_DIVISOR = 8,
};

bool kv_table_is_movable(const struct kv_table *table, const struct kv_entry *entry)
{
    ASSERT(table->staged == 0);
    const struct kv_queue_item *item = kv_queue_first(&table->prune_queue);
    return !kv_entry_previous(entry) && (!item || kv_entry_version(entry) < item->number);
}

const struct kv_entry *kv_table_move(struct kv_table *table, struct kv_entry *entry)
{
    if (!kv_table_is_movable(table, entry) || !kv_epochs_reserve(&table->epochs, 1)) {
        return nullptr;
    }
    size_t bytes = kv_entry_bytes(entry);
    struct kv_entry *copy = kv_entry_is_paged(entry)
                                ? kv_pages_alloc(&table->pages, bytes, true)
                                : kv_pool_alloc_if_draining(&table->pool, entry);
    if (!copy) {
        return nullptr;
    }
    /* Readers update the use count concurrently, so it is copied by itself. */
    size_t at = sizeof *entry + entry->key_bytes + entry->value_bytes;
    memcpy(copy, entry, at);
    if (entry->has_uses) {
        atomic_init(kv_entry_uses(copy),
                    atomic_load_explicit(kv_entry_uses(entry), memory_order_relaxed));
        at++;
    }
    memcpy((uint8_t *)copy + at, (const uint8_t *)entry + at, bytes - at);
    kv_table_count_entry(table, copy, 1);
    kv_table_replace(table, kv_hash(table->seed, kv_entry_key(entry)), entry, copy);
    kv_table_retire(table, entry);
    return copy;
}

/* -- When to begin a pass -- */

static bool has_sparse_pages(const struct kv_table *table)
{
    const struct kv_pages *pages = &table->pages;
    bool is_full =
        table->defragment.is_urgent || kv_pool_total_bytes(&table->pool) > table->pool.bytes_max;
    uint64_t divisor = is_full ? NEAR_LIMIT_DIVISOR : PAGES_DIVISOR;
    uint64_t hole_bytes = pages->filled_bytes - pages->live_bytes;
    return hole_bytes > (pages->filled_bytes / divisor) + pages->page_bytes;
}

static bool has_sparse_pool(const struct kv_table *table)
{
    const struct kv_pool *pool = &table->pool;
    const struct kv_table *primary = table->primary;
    uint64_t limit =
        kv_table_evicts(primary) ? primary->pages.bytes_target : primary->pool.bytes_max;
    bool is_urgent = table->defragment.is_urgent;
    uint64_t divisor = POOL_DIVISOR;
    if (is_urgent) {
        divisor = KV_DRAIN_SHARE; /* KV-20 */
    } else if (kv_pool_total_bytes(pool) > limit - (limit / NEAR_LIMIT_DIVISOR)) {
        divisor = NEAR_LIMIT_DIVISOR;
    }
    return kv_pool_waste_bytes(pool, is_urgent) > pool->chunk_bytes / divisor;
}

/* Begin a pass if one is due, and return whether it was. */
static bool begin_if_due(struct kv_table *table)
{
    struct kv_defragment *state = &table->defragment;
    state->bytes_before = table->pool.bytes;
    state->pages_left = has_sparse_pages(table) ? table->pages.count : 0;
    state->iter = (struct kv_index_iter){.is_done = true};
    if (has_sparse_pool(table) && kv_pool_drain_begin(&table->pool, state->is_urgent)) {
        state->iter.is_done = false;
    }
    if (state->pages_left == 0 && state->iter.is_done) {
        return false;
    }
    state->phase = KV_DEFRAGMENT_PAGES;
    return true;
}

/* -- The steps of a pass. Each returns its cost. -- */

static int64_t move_entry(struct kv_table *table, struct kv_entry *entry)
{
    const struct kv_entry *copy = kv_table_move(table, entry);
    return copy ? MOVE_COST + (int64_t)(kv_entry_bytes(copy) / BYTES_PER_COST) : 0;
}

static int64_t step_pages(struct kv_table *table)
{
    struct kv_defragment *state = &table->defragment;
    if (state->pages_left == 0 || !has_sparse_pages(table)) {
        state->phase = state->iter.is_done ? KV_DEFRAGMENT_WAITING : KV_DEFRAGMENT_ENTRIES;
        return 1;
    }
    struct kv_entry *entry =
        kv_pages_skip_dense(&table->pages) ? nullptr : kv_pages_scan_next(&table->pages);
    if (!entry) {
        state->pages_left--;
        return 1;
    }
    bool is_newest = kv_table_newest(table, kv_entry_key(entry)) == entry;
    return MOVE_COST + (is_newest ? move_entry(table, entry) : 0);
}

static int64_t step_entries(struct kv_table *table)
{
    struct kv_defragment *state = &table->defragment;
    struct kv_entry *entries[KV_ITER_STEP_MAX];
    size_t count = kv_index_iter_next(&table->index, &state->iter, entries);
    int64_t cost = 1 + (int64_t)count;
    for (size_t index = 0; index < count; index++) {
        /* Without pages, the entry's address is enough, which saves a cache miss. */
        bool is_paged = kv_table_evicts(table) && kv_entry_is_paged(entries[index]);
        if (!is_paged && kv_pool_is_draining(&table->pool, entries[index])) {
            cost += move_entry(table, entries[index]);
        }
    }
    kv_index_defragment(&table->index, &state->iter);
    if (state->iter.is_done) {
        kv_queue_defragment(&table->prune_queue);
        kv_queue_defragment(&table->epochs.retired);
        state->phase = table->is_ordered ? KV_DEFRAGMENT_ORDER : KV_DEFRAGMENT_WAITING;
    }
    return cost;
}

static int64_t step_order(struct kv_table *table)
{
    if (!kv_order_defragment(&table->order)) {
        table->defragment.phase = KV_DEFRAGMENT_WAITING;
    }
    return LEAF_COST;
}

static int64_t take_step(struct kv_table *table)
{
    struct kv_defragment *state = &table->defragment;
    int64_t cost = 0;
    if (state->phase == KV_DEFRAGMENT_PAGES) {
        cost = step_pages(table);
    } else if (state->phase == KV_DEFRAGMENT_ENTRIES) {
        cost = step_entries(table);
    } else {
        cost = step_order(table);
    }
    if (state->phase == KV_DEFRAGMENT_WAITING) {
        state->epoch = kv_epochs_now(&table->epochs);
    }
    kv_epochs_collect(&table->epochs, false);
    return cost;
}

/* End the pass once the originals of the moved objects are freed, and return whether it has ended.
 * A full table cannot wait for that, because it needs the holes of the draining chunks. */
static bool finish_draining(struct kv_table *table)
{
    struct kv_defragment *state = &table->defragment;
    kv_epochs_collect(&table->epochs, true);
    if (!kv_epochs_is_freed(&table->epochs, state->epoch)) {
        kv_epochs_collect_all(&table->epochs);
    }
    if (!kv_epochs_is_freed(&table->epochs, state->epoch) && !state->is_urgent) {
        return false;
    }
    kv_pool_drain_end(&table->pool);
    state->phase = KV_DEFRAGMENT_IDLE;
    if (state->is_urgent) {
        kv_pages_trim(&table->pages);
    }
    return true;
}

/* Advance @table by one step, and return its cost, or 0 if there is nothing to do for now. */
static int64_t advance(struct kv_table *table)
{
    struct kv_defragment *state = &table->defragment;
    if (state->phase == KV_DEFRAGMENT_IDLE) {
        return begin_if_due(table) ? 1 : 0;
    }
    if (state->phase != KV_DEFRAGMENT_WAITING) {
        return take_step(table);
    }
    bool has_ended = finish_draining(table);
    return has_ended && table->pool.bytes < state->bytes_before ? 1 : 0;
}

void kv_table_defragment(struct kv_table *table, int64_t *work_left)
{
    struct kv_defragment *state = &table->defragment;
    state->credit += KV_DEFRAGMENT_CREDIT; /* So that inserts finish a pass too. */
    if ((state->credit < CREDIT_MIN && !state->is_urgent) || MUTANT(kv_keeps_holes)) {
        return;
    }
    kv_queue_trim(&table->prune_queue);
    kv_queue_trim(&table->epochs.retired);
    int64_t spent = 0;
    while ((state->credit > 0 || state->is_urgent) && *work_left > 0) {
        int64_t cost = advance(table);
        if (cost == 0) {
            state->credit = 0;
            state->is_urgent = false;
            return;
        }
        state->credit -= cost;
        spent += cost;
        *work_left -= spent / COST_PER_WORK;
        spent %= COST_PER_WORK;
    }
}
