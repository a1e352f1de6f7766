/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cache eviction and memory prefaulting.
 *
 * A cache stores its entries in pages, in insertion order (kv/cache_pages.h), and evicts by FIFO
 * with reinsertion. Each entry counts its reads, up to KV_USES_MAX. Eviction scans the oldest page.
 * An entry with a nonzero count moves to the newest page, and its count is decremented. The other
 * keys are returned to the caller, which deletes them by appending ordinary tombstones to the log
 * that backs the cache. Replaying that log therefore gives the same contents.
 *
 * A key that is never read is evicted when it is first scanned. A frequently read key survives up
 * to KV_USES_MAX scans without a read. With a million keys and Zipf 0.99 reads, the hit rate is
 * better than LRU: 59.3% against 57.3% when 1/100 of the keys fit, and 82.7% against 81.4% when 1/6
 * fit.
 *
 * A cache with a target hit rate resizes itself while it is evicting, each time it has seen enough
 * lookups. It grows one step if the hit rate is below the target, and shrinks one step if there
 * were at most half as many misses as the target allows.
 *
 * To explain misses, a cache remembers the keys that it evicted or expired in a direct-mapped array
 * of short fingerprints. A key whose fingerprint has been overwritten counts as absent.
 *
 * Only the writer calls these functions, except for kv_table_count_use, which readers call.
 */
#include "base/mutant.h"
#include "kv/internal.h"

enum {
    TARGET_MIN_DIVISOR = 4,
    /* Number of eviction decisions between two checks of the hit and miss counters. */
    RESIZE_CHECK_INTERVAL = 64,
    RESIZE_LOOKUPS_MIN = 4096, /* Enough lookups to estimate the hit rate to within 1%. */
    PERCENT = 100,
    /* One fingerprint per this many bytes of the memory limit, which they do not count against. */
    BYTES_PER_FINGERPRINT = 256,
    FINGERPRINTS_MAX = 1 << 22,
};

static void add_lookups(struct usage_source *source, struct usage *usage)
{
    const struct kv_table *table = container_of(source, struct kv_table, source);
    for (size_t index = 0; index < KV_READERS_MAX; index++) {
        for (size_t outcome = 0; outcome <= USAGE_OUTCOME_EXPIRED; outcome++) {
            usage_add(&usage->caches[USAGE_CACHE_TABLE].lookups[outcome],
                      table->epochs.slots[index].lookups[outcome]);
        }
    }
}

bool kv_table_init_lookups(struct kv_table *table, const char *name)
{
    uint64_t count = table->pool.bytes_max / BYTES_PER_FINGERPRINT + 1;
    table->name = name ? name : "";
    table->source.add = add_lookups;
    usage_register(table->io, &table->source);
    if (table->values) {
        return true; /* Keys are never evicted, so a miss needs no explanation. */
    }
    table->removed_count = MIN(count, FINGERPRINTS_MAX);
    table->removed = io_alloc(table->io, table->removed_count * sizeof(uint16_t), sizeof(uint16_t));
    return table->removed;
}

/* Return the nonzero fingerprint of @hash. Its lowest bit is left free to mark an expired key. */
static uint16_t fingerprint_of(uint64_t hash)
{
    return (uint16_t)((hash >> 48 | 2) & ~1U);
}

static void remember_removal(struct kv_table *table, const struct kv_entry *entry, bool is_expired)
{
    if (table->removed) {
        uint64_t hash = kv_hash(table->seed, kv_entry_key(entry));
        atomic_store_explicit(&table->removed[hash % table->removed_count],
                              (uint16_t)(fingerprint_of(hash) | is_expired), memory_order_relaxed);
    }
}

static enum usage_outcome explain_miss(const struct kv_table *table,
                                       uint64_t hash,
                                       const struct kv_entry *newest)
{
    if (newest && !newest->is_deleted) {
        return kv_table_is_live(table, newest) ? USAGE_OUTCOME_ABSENT : USAGE_OUTCOME_EXPIRED;
    }
    uint16_t removed = table->removed[hash % table->removed_count];
    if ((removed & ~1U) != fingerprint_of(hash)) {
        return USAGE_OUTCOME_ABSENT;
    }
    return removed & 1 ? USAGE_OUTCOME_EXPIRED : USAGE_OUTCOME_EVICTED;
}

void kv_table_count_use(const struct kv_table *table,
                        struct kv_reader_slot *slot,
                        uint64_t hash,
                        const struct kv_entry *newest,
                        const struct kv_entry *entry)
{
    if (table->values && !(entry && entry->has_uses)) {
        return; /* The value cache has no part in this lookup. */
    }
    enum usage_outcome outcome = !entry              ? explain_miss(table, hash, newest)
                                 : entry->is_on_disk ? USAGE_OUTCOME_EVICTED
                                                     : USAGE_OUTCOME_HIT;
    usage_lookup(table->io, USAGE_CACHE_TABLE, outcome, table->name, hash,
                 entry ? kv_entry_value_bytes(entry) : 0);
    /* Only this reader writes the counter. */
    _Atomic uint64_t *count = &slot->lookups[outcome];
    uint64_t before = atomic_load_explicit(count, memory_order_relaxed);
    atomic_store_explicit(count, before + 1, memory_order_relaxed);
    if (table->values) {
        kv_values_set_frequency(table, entry, kv_values_frequency(table, entry) + 1U);
    } else if (entry) {
        _Atomic uint8_t *uses = kv_entry_uses(entry);
        uint8_t known = atomic_load_explicit(uses, memory_order_relaxed);
        if (known < KV_USES_MAX) { /* A race may lose an increment, which is harmless. */
            atomic_store_explicit(uses, known + 1, memory_order_relaxed);
        }
    }
}

/* Examine the next entry of the oldest page, and return it if it should be evicted. */
static const struct kv_entry *examine_next_entry(struct kv_table *table)
{
    struct kv_entry *entry = kv_pages_scan_next(&table->pages);
    if (!entry || kv_table_newest(table, kv_entry_key(entry)) != entry) {
        return nullptr; /* The entry has already been overwritten or deleted. */
    }
    uint8_t uses = atomic_load_explicit(kv_entry_uses(entry), memory_order_relaxed);
    if (uses == 0 || MUTANT(kv_evicts_hot_entries)) {
        return entry;
    }
    /* The entry is kept. If it cannot be moved to the newest memory page, it stays in the oldest
     * one, and the next eviction pass examines it again. */
    const struct kv_entry *copy = kv_table_move(table, entry);
    if (copy) {
        atomic_store_explicit(kv_entry_uses(copy), uses - 1, memory_order_relaxed);
        table->reinserted++;
    }
    return nullptr;
}

static void set_memory_target(struct kv_table *table, uint64_t bytes)
{
    uint64_t most = table->pool.bytes_max;
    uint64_t least = most / TARGET_MIN_DIVISOR;
    table->pages.bytes_target = bytes < least ? least : MIN(bytes, most);
}

void kv_table_set_hit_target(struct kv_table *table, uint32_t percent)
{
    ASSERT(kv_table_evicts(table));
    ASSERT(percent <= PERCENT);
    table->tuner.percent = percent;
    set_memory_target(table, table->pool.bytes + table->pool.bytes_max / TARGET_MIN_DIVISOR);
}

/* Once enough lookups have been counted, resize the cache one step toward its target hit rate. */
static void maybe_resize(struct kv_table *table)
{
    struct kv_cache_tuner *tuner = &table->tuner;
    ASSERT(tuner->examined <= table->evicted + table->reinserted);
    if (tuner->percent == 0 ||
        table->evicted + table->reinserted < tuner->examined + RESIZE_CHECK_INTERVAL) {
        return;
    }
    tuner->examined = table->evicted + table->reinserted;
    struct kv_table_stat stat;
    kv_table_stat(table, &stat);
    uint64_t missed = stat.misses - tuner->misses;
    uint64_t lookups = stat.hits - tuner->hits + missed;
    if (lookups < RESIZE_LOOKUPS_MIN) {
        return;
    }
    tuner->hits = stat.hits;
    tuner->misses = stat.misses;
    uint64_t allowed = lookups * (PERCENT - tuner->percent) / PERCENT;
    uint64_t step = stat.bytes_max / KV_PAGES_SHARE;
    if (missed > allowed) {
        set_memory_target(table, stat.bytes_target + step);
    } else if (missed <= allowed / 2) {
        set_memory_target(table, stat.bytes_target - step);
    }
    if (stat.bytes > table->pages.bytes_target) {
        kv_pages_trim(&table->pages);
    }
}

size_t kv_table_find_cold(struct kv_table *table, const struct kv_entry **ret_entries)
{
    ASSERT(table->staged == 0);
    size_t found = 0;
    /* While a reader holds a snapshot, entries cannot move and eviction would free nothing. */
    bool is_due =
        table->removed && table->epochs.pinned == 0 && kv_pages_need_eviction(&table->pages);
    for (int examined = 0; is_due && examined < KV_CACHE_SCAN_MAX && found < KV_SWEEP_MAX;
         examined++) {
        const struct kv_entry *entry = examine_next_entry(table);
        if (entry) {
            remember_removal(table, entry, false);
            ret_entries[found++] = entry;
        }
    }
    table->evicted += found;
    if (found > 0) {
        usage_add(&usage_local(table->io)->caches[USAGE_CACHE_TABLE].evictions, found);
    }
    maybe_resize(table);
    return found;
}

size_t kv_table_find_expired(struct kv_table *table,
                             int64_t group_count,
                             const struct kv_entry **ret_entries)
{
    ASSERT(table->staged == 0);
    size_t found = kv_expiry_find(&table->expiry, &table->index, group_count, ret_entries);
    for (size_t index = 0; index < found; index++) {
        remember_removal(table, ret_entries[index], true);
    }
    return found;
}

void kv_table_prefault(struct kv_table *table, uint64_t bytes)
{
    if (kv_table_evicts(table)) {
        kv_pages_prefault(&table->pages, bytes);
    } else {
        kv_pool_prefault(&table->pool, bytes);
    }
}
