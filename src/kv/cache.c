/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/cache - what a table lets go of by itself: values whose time is over, and what a cache has no
 * room for. And memory that is made ready.
 *
 * The entries of a cache lie in pages, in the order in which they came (kv/cache_pages). The oldest page
 * is gone through, and what somebody has asked for since it came, or was met here last, is moved to
 * the newest page and has to be asked for again; of the rest the keys are to be deleted. That is
 * done by who has the log, with records like any other: so whoever folds the log comes to the same.
 *
 * A key that is put and never asked for is gone after one round. One that is asked for often stays
 * for up to KV_USES_MAX rounds of silence. In a test with a million keys, asked for by zipf 0.99,
 * that found more than letting go of the least recently used: 59.3 % against 57.3 % with room for a
 * hundredth of them, 82.7 % against 81.4 % with room for a sixth.
 *
 * A cache with an aim decides about its size while it is short of room, whenever readers have asked
 * often enough to tell: a step more if they found less than the aim, a step less if they missed no
 * more than half of what it allows.
 *
 * Threads: the writer's; kv_table_count_use is for readers.
 */
#include "base/mutant.h"
#include "kv/hash.h"
#include "kv/internal.h"

enum {
    AIM_LEAST_SHARE = 4,
    AIM_LOOKS = 64,  /* Between two sums over the seats, which their readers write. */
    AIM_ASKS = 4096, /* Tell a share to within a hundredth. */
    PERCENT = 100,
};

void kv_table_count_use(struct kv_seat *seat, const struct kv_entry *entry)
{
    ASSERT(seat);
    _Atomic uint64_t *count = entry ? &seat->hits : &seat->misses; /* Nobody else writes there. */
    uint64_t before = atomic_load_explicit(count, memory_order_relaxed);
    atomic_store_explicit(count, before + 1, memory_order_relaxed);
    if (entry) {
        _Atomic uint8_t *uses = kv_entry_uses(entry);
        uint8_t known = atomic_load_explicit(uses, memory_order_relaxed);
        if (known < KV_USES_MAX) { /* One of two at the same time may go uncounted. */
            atomic_store_explicit(uses, known + 1, memory_order_relaxed);
        }
    }
}

/* Return whether @entry is what its key is now, and nothing is still to be done about it: no reader
 * can ask for what was before, and the table keeps no note of it. */
static bool is_settled(const struct kv_table *table, const struct kv_entry *entry)
{
    ASSERT(table->staged == 0);
    const struct kv_queued *row = kv_queue_first(&table->unsettled);
    return !kv_entry_before(entry) && (!row || kv_entry_version(entry) < row->number);
}

/* Copy @entry, whose key has @hash, to the newest page, where it has @uses left. False: there is no
 * memory. */
static bool move(struct kv_table *table, uint64_t hash, struct kv_entry *entry, uint8_t uses)
{
    ASSERT(is_settled(table, entry));
    ASSERT(uses <= KV_USES_MAX);
    size_t bytes = kv_entry_bytes(entry);
    struct kv_entry *copy = kv_epochs_reserve(&table->epochs, 1 + KV_RETIRED_A_CHANGE)
                                ? kv_pages_take(&table->pages, bytes, true)
                                : NULL;
    if (!copy) {
        return false;
    }
    size_t at = sizeof *entry + entry->key_bytes + entry->value_bytes; /* Readers write there. */
    memcpy(copy, entry, at);
    atomic_init(kv_entry_uses(copy), uses);
    memcpy((uint8_t *)copy + at + 1, (const uint8_t *)entry + at + 1, bytes - at - 1);
    table->ending += copy->has_end; /* As much as the old one takes away. */
    kv_table_replace(table, hash, entry, copy);
    kv_table_retire(table, entry);
    return true;
}

/* Look at the next entry of the oldest page, and return it if its key is to go. @keeps_all: none
 * is. *@ret_is_over: there is none on that page. */
static const struct kv_entry *look(struct kv_table *table, bool keeps_all, bool *ret_is_over)
{
    struct kv_entry *entry = kv_pages_step(&table->pages);
    *ret_is_over = !entry;
    uint64_t hash = entry ? kv_hash(table->seed, kv_entry_key(entry)) : 0;
    if (!entry || kv_index_find(&table->index, hash, kv_entry_key(entry)) != entry) {
        return NULL; /* It was replaced or deleted before. */
    }
    uint8_t uses = atomic_load_explicit(kv_entry_uses(entry), memory_order_relaxed);
    if (!keeps_all && (uses == 0 || MUTANT(kv_forgets_what_is_used))) {
        return entry;
    }
    if (is_settled(table, entry) && move(table, hash, entry, uses - !keeps_all)) {
        table->spared += !keeps_all;
    }
    return NULL; /* What could not be moved is met again. */
}

/* Let @table want @bytes, as far as it may. */
static void want(struct kv_table *table, uint64_t bytes)
{
    uint64_t most = table->pool.bytes_max;
    uint64_t least = most / AIM_LEAST_SHARE;
    ASSERT(table->aim.percent > 0);
    table->pages.bytes_wanted = bytes < least ? least : bytes < most ? bytes : most;
}

void kv_table_aim(struct kv_table *table, uint32_t percent)
{
    ASSERT(table->pages.pool);
    ASSERT(percent <= PERCENT);
    table->aim.percent = percent;
    want(table, table->pool.bytes + table->pool.bytes_max / AIM_LEAST_SHARE);
}

/* Take a step toward the size that the aim of @table needs, if it is time to. */
static void adapt(struct kv_table *table)
{
    struct kv_aim *aim = &table->aim;
    ASSERT(aim->looked <= table->evicted + table->spared);
    if (aim->percent == 0 || table->evicted + table->spared < aim->looked + AIM_LOOKS) {
        return;
    }
    aim->looked = table->evicted + table->spared;
    struct kv_table_stat stat;
    kv_table_stat(table, &stat);
    uint64_t missed = stat.misses - aim->misses;
    uint64_t asked = stat.hits - aim->hits + missed;
    if (asked < AIM_ASKS) {
        return;
    }
    aim->hits = stat.hits;
    aim->misses = stat.misses;
    uint64_t allowed = asked * (PERCENT - aim->percent) / PERCENT;
    uint64_t step = stat.bytes_max / KV_PAGES_SHARE;
    if (missed > allowed) {
        want(table, stat.bytes_wanted + step);
    } else if (missed <= allowed / 2) {
        want(table, stat.bytes_wanted - step);
    }
    if (stat.bytes > table->pages.bytes_wanted) {
        kv_pages_trim(&table->pages);
    }
}

size_t kv_table_find_cold(struct kv_table *table, const struct kv_entry **ret_entries)
{
    ASSERT(table->staged == 0);
    size_t found = 0;
    /* While a reader is pinned, what it was given stays where it is, and nothing would be free. */
    bool is_due = table->pages.pool && table->pinned == 0 && kv_pages_are_short(&table->pages);
    for (int looks = 0; is_due && looks < KV_CACHE_LOOKS_MAX && found < KV_SWEEP_MAX; looks++) {
        bool is_over = false;
        const struct kv_entry *entry = look(table, false, &is_over);
        if (entry) {
            ret_entries[found++] = entry;
        }
    }
    table->evicted += found;
    adapt(table);
    return found;
}

size_t kv_table_find_over(struct kv_table *table, const struct kv_entry **ret_entries)
{
    ASSERT(table->staged == 0);
    struct kv_entry *entries[KV_WALK_MAX];
    size_t found = 0;
    if (table->ending == 0) {
        return 0;
    }
    if (table->sweep.is_over) {
        table->sweep = (struct kv_walk){0};
    }
    size_t count = kv_index_walk(&table->index, &table->sweep, entries);
    for (size_t index = 0; index < count; index++) {
        __builtin_prefetch(entries[index]);
    }
    for (size_t index = 0; index < count && found < KV_SWEEP_MAX; index++) {
        const struct kv_entry *entry = entries[index];
        if (entry->has_end && !kv_table_is_there(table, entry)) {
            ret_entries[found++] = entry;
        }
    }
    return found;
}

void kv_table_warm(struct kv_table *table, uint64_t bytes)
{
    ASSERT(table->io);
    if (table->pages.pool) {
        kv_pages_warm(&table->pages, bytes);
    } else {
        kv_pool_warm(&table->pool, bytes);
    }
}

bool kv_table_pack(struct kv_table *table)
{
    ASSERT(table->staged == 0);
    if (!table->pages.pool) {
        return false;
    }
    uint64_t pages = table->pages.count; /* Each of them once at the most. */
    for (; pages > 0 && kv_pages_are_short(&table->pages); pages--) {
        bool is_over = false;
        while (!is_over) {
            (void)look(table, true, &is_over);
        }
        kv_epochs_turn(&table->epochs, true);
    }
    return !kv_pages_are_short(&table->pages);
}
