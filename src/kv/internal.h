/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The definition of struct kv_table, shared by the files that implement it. Other modules use
 * only the two halves of kv_table_get, to inline the first.
 */
#pragma once

#include "kv/defragment.h"
#include "kv/expiry.h"
#include "kv/hash.h"
#include "kv/hash_index.h"
#include "kv/table.h"
#include "kv/values.h"

/* The version limit of a reader that sees the latest data rather than a pinned snapshot. */
#define KV_NOT_PINNED INT64_MAX

/* State for resizing a cache toward a target hit rate; see cache.c. */
struct kv_cache_tuner {
    uint32_t percent; /* Target hit rate; 0 disables resizing. */
    /* How many keys had been considered for eviction when the hit rate was last checked. */
    uint64_t examined;
    uint64_t hits; /* Hit and miss counts when resizing the cache was last considered. */
    uint64_t misses;
};

#define KV_FREQUENCY_MAX 15U

/* The state of the value cache; see values.c. */
struct kv_values {
    uint64_t cached; /* Entries in pages that have not been retired. */
    uint64_t cached_bytes;
    uint64_t on_disk;
    uint64_t admitted;
    uint64_t allocated_bytes; /* Since the last call of kv_values_make_space. */
    uint64_t period_misses;
    uint32_t victim_frequency; /* Values that are read at most this often are evicted. */
    uint32_t field_count;
    struct kv_field fields[KV_FIELDS_MAX];
    uint8_t summary[sizeof(uint32_t) + KV_FIELDS_MAX * (sizeof(uint16_t) + KV_FIELD_BYTES_MAX)];
};

enum kv_eviction : uint8_t { KV_EVICTS_NOTHING, KV_EVICTS_KEYS, KV_EVICTS_VALUES };

/* How the kinds of table differ. */
struct kv_rules {
    uint32_t key_bytes_max;
    /* A table that evicts counts its lookups, and keeps the entries that it can evict in pages. */
    enum kv_eviction eviction;
    uint8_t spare_bytes; /* Allocated with the first version of a key, beyond its size. */
    bool may_shrink;     /* A full table accepts a smaller value for a key, from its reserve. */
    /* An index follows its primary table in the remaining two. */
    bool limits_overdraft; /* Puts fail while the table exceeds KV_POOL_OVERDRAFT_BYTES. */
    bool can_discard; /* `prune_queue` also holds all other entries that are not visible yet. */
};

struct kv_table {
    /* `visible_end` has its own cache line: every reader loads it, and every write updates it. */
    /* Versions below this are visible to readers. */
    alignas(KV_CACHE_LINE) _Atomic int64_t visible_end;

    alignas(KV_CACHE_LINE) struct io *io;
    uint64_t seed;
    struct kv_index index;
    struct kv_order order;
    bool is_ordered;
    bool is_order_deferred; /* The table is being loaded, and becomes ordered at the end. */
    struct kv_rules rules;
    struct kv_live live;
    struct kv_table *primary; /* The table itself, unless it is an index. */
    /* Caches only: why keys were removed, by key hash, to explain later misses; see cache.c. */
    _Atomic uint16_t *removed;
    size_t removed_count;
    const char *name;
    struct kv_values *values; /* NULL unless the table evicts values. */
    _Atomic uint32_t period;  /* Read frequencies are halved each time that this advances. */

    /* Only the writing thread uses this and the following fields. */
    alignas(KV_CACHE_LINE) struct kv_pool pool;
    /* Holds the entries that can be evicted. */
    struct kv_pages pages;
    /* Entries whose older versions have yet to be freed, in version order. */
    struct kv_queue prune_queue;
    bool is_version_half_pruned; /* Pruning has stopped between two entries of one version. */
    uint32_t staged; /* Number of writes that are in the table but not yet accepted by the log. */
    struct kv_expiry expiry;
    uint64_t evicted;    /* Keys chosen for eviction. */
    uint64_t reinserted; /* Times that a key escaped eviction because it had been read. */
    /* In a primary table: the least memory that its entries and those of its indexes need
     * (KV-21). */
    uint64_t data_bytes;
    struct kv_defragment defragment;
    struct kv_cache_tuner tuner;
    struct usage_source source;

    struct kv_epochs epochs;
};

/** Return whether @table evicts keys or values. */
static inline bool kv_table_evicts(const struct kv_table *table)
{
    return table->rules.eviction != KV_EVICTS_NOTHING;
}

/** Return the reader's visibility limit: it may see only writes whose log offset is below it. Call
 * this before looking up a key. If the lookup came first, a concurrent write could replace the
 * value found and then raise the limit, and the reader would return a value that is stale at that
 * limit. */
static inline int64_t kv_table_limit(const struct kv_table *table,
                                     const struct kv_reader_slot *slot)
{
    int64_t visible_end = atomic_load_explicit(&table->visible_end, memory_order_acquire);
    int64_t limit = atomic_load_explicit(&slot->limit, memory_order_relaxed);
    return MIN(limit, visible_end);
}

/** Do the common case of kv_table_get without a function call, so that the CPU can overlap
 * consecutive lookups (see kv/bucket.h): @key is short or medium and is found at the first try, its
 * entry is plain and visible, and the reader has already published the current epoch. Return the
 * entry and store its version in @ret_version. In any other case, return NULL; the caller must then
 * call kv_table_get_slow. */
static inline __attribute__((always_inline)) const struct kv_entry *kv_table_get_fast(
    const struct kv_table *table,
    struct kv_reader_slot *slot,
    struct bytes key,
    int64_t *ret_version)
{
    kv_epochs_set_reading(slot);
    bool is_short = kv_is_short(key);
    if (!(is_short || kv_is_medium(key)) || !kv_epochs_is_current(&table->epochs, slot)) {
        return nullptr;
    }
    int64_t limit = kv_table_limit(table, slot);
    uint64_t hash = is_short ? kv_hash_short(table->seed, key) : kv_hash_medium(table->seed, key);
    const struct kv_entry *entry = kv_index_first_candidate(&table->index, hash, key);
    if (!entry) {
        return nullptr;
    }
    *ret_version = kv_entry_version(entry);
    if (!kv_entry_is_plain(entry, key.count) || *ret_version >= limit) {
        return nullptr;
    }
    if (is_short ? !kv_entry_short_key_equals(entry, key)
                 : !kv_entry_medium_key_equals(entry, key)) {
        return nullptr;
    }
    kv_epochs_set_result(slot, entry);
    return entry;
}

/** Like kv_table_get, for a lookup that kv_table_get_fast could not do. */
const struct kv_entry *kv_table_get_slow(const struct kv_table *table,
                                         struct kv_reader_slot *slot,
                                         struct bytes key);

/** @entry heads the list of a key's versions, or is NULL. Return the newest version whose log
 * offset is below @limit, or NULL if that version is missing, a tombstone or expired. The caller
 * must get @limit (kv_table_limit) before it looks up @entry; otherwise it could miss a concurrent
 * write that is below @limit. */
const struct kv_entry *kv_table_visible_version(const struct kv_table *table,
                                                const struct kv_entry *entry,
                                                int64_t limit);

/* Maximum number of allocations that the rollback of one change queues for deferred freeing: the
 * entry itself, two merged subtables, and nodes of the ordered index. */
#define KV_RETIRED_PER_CHANGE (3 + KV_ORDER_RETIRED_MAX)

/** Set up the lookup statistics of a cache. Return false if out of memory. */
[[nodiscard]] bool kv_table_init_lookups(struct kv_table *table, const char *name);

/** Count a cache lookup of the key with @hash: a hit on @entry, or a miss if @entry is NULL.
 * @newest is the key's entry in the index, or NULL. */
void kv_table_count_use(const struct kv_table *table,
                        struct kv_reader_slot *slot,
                        uint64_t hash,
                        const struct kv_entry *newest,
                        const struct kv_entry *entry);

/** Create the entry for @change, linked to the previous version @older (or NULL). Returns NULL if
 * out of memory. With @use_reserve, the entry may exceed the table's limit (KV-5). */
struct kv_entry *kv_table_make_entry(struct kv_table *table,
                                     const struct kv_change *change,
                                     struct kv_entry *older,
                                     bool use_reserve);

/** Report that the primary @table is full, with its size and limit, and name a snapshot that keeps
 * old values in it. Returns PYR_ERR_NO_MEMORY. */
enum pyr_err kv_table_fail_full(const struct kv_table *table, struct pyr_error *reterr);

/** Count @entry as added to @table (@sign is 1) or as removed from it (@sign is -1). */
void kv_table_count_entry(struct kv_table *table, const struct kv_entry *entry, int sign);

/** Return whether @entry can be moved in memory: it has no older version and is not in the queue of
 * entries whose older versions await freeing. */
bool kv_table_is_movable(const struct kv_table *table, const struct kv_entry *entry);

/** Set up the value cache of @table. Return false if out of memory. */
[[nodiscard]] bool kv_values_init(struct kv_table *table);

/** Like kv_table_make_entry, but leave the value on disk unless the value cache admits it. */
struct kv_entry *kv_values_make_entry(struct kv_table *table,
                                      const struct kv_change *change,
                                      struct kv_entry *older);

/** Return how often the key of @entry (may be NULL) was read recently. Thread-safe. */
uint8_t kv_values_frequency(const struct kv_table *table, const struct kv_entry *entry);

/** Set the read frequency of @entry, up to KV_FREQUENCY_MAX. Thread-safe. */
void kv_values_set_frequency(const struct kv_table *table,
                             const struct kv_entry *entry,
                             uint32_t frequency);

/** Return a hash of the fields in the summaries of @table, or 0 if it has no value cache. */
uint32_t kv_values_fingerprint(const struct kv_table *table);

/** Return whether the untrusted @summary is well formed for @table. */
bool kv_values_is_summary(const struct kv_table *table, struct bytes summary);

/** Replace the entry @from with @to in the hash index and, if there is one, the ordered index. The
 * two entries have the same key, whose hash is @hash. */
void kv_table_replace(struct kv_table *table,
                      uint64_t hash,
                      struct kv_entry *from,
                      struct kv_entry *to);

/** Queue the already unlinked @entry to be freed once no reader references it. The caller must have
 * reserved queue space. */
void kv_table_retire(struct kv_table *table, struct kv_entry *entry);

/**
 * Insert a key and value from a snapshot, with the given @version. @hash is the key's hash.
 *
 * The table must have no readers and no writes in progress. Returns PYR_ERR_CORRUPT if the key
 * already exists, or PYR_ERR_NO_MEMORY.
 */
enum pyr_err kv_table_restore(struct kv_table *table,
                              uint64_t hash,
                              const struct kv_change *change,
                              int64_t version);

/** Remove @key, which has @hash, from @table, which has no readers and no old versions. Returns
 * false if out of memory. */
bool kv_table_forget(struct kv_table *table, uint64_t hash, struct bytes key);
