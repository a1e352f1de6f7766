/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/table.h"

#include <inttypes.h>

#include "base/mutant.h"
#include "io/expiry_clock.h"
#include "kv/internal.h"

enum {
    /* Maximum allocations that adding one entry can queue for deferred freeing: split hash
     * subtables, their directories, and B-tree nodes. */
    RETIRED_PER_STAGE = 2 * KV_INDEX_DEPTH_MAX + KV_ORDER_RETIRED_MAX,
};

static const struct kv_rules rules_of_kind[] = {
    [KV_TABLE_PLAIN] = {.key_bytes_max = KV_KEY_BYTES_MAX,
                        .eviction = KV_EVICTS_NOTHING,
                        .may_shrink = true,
                        .limits_overdraft = true},
    /* Its puts allocate pages, which have no reserve. */
    [KV_TABLE_CACHE] = {.key_bytes_max = KV_KEY_BYTES_MAX,
                        .eviction = KV_EVICTS_KEYS,
                        .limits_overdraft = true},
    [KV_TABLE_LARGER_THAN_MEMORY] = {.key_bytes_max = KV_KEY_BYTES_MAX,
                                     .eviction = KV_EVICTS_VALUES,
                                     .may_shrink = true,
                                     .limits_overdraft = true},
    /* Its limit moves, so its host decides which writes to accept (table/memory.c). It must accept
     * overwrites when it is full. An overwrite adds a link to the older version, and spare space
     * for that link keeps both entries in the same size class. */
    [KV_TABLE_SERVED] = {.key_bytes_max = KV_KEY_BYTES_MAX,
                         .eviction = KV_EVICTS_VALUES,
                         .spare_bytes = sizeof(void *),
                         .can_discard = true},
    /* Its keys consist of a field and a key of the primary table. */
    [KV_TABLE_INDEX] = {.key_bytes_max = KV_FIELD_BYTES_MAX + KV_KEY_BYTES_MAX,
                        .eviction = KV_EVICTS_NOTHING},
};

/* -- Lifecycle -- */

/* Allocate what the new @table needs while it is empty. Return false if out of memory. */
static bool allocate_parts(struct kv_table *table, const char *name)
{
    if (!kv_index_init(&table->index, &table->pool, &table->epochs)) {
        return false;
    }
    if (table->rules.eviction == KV_EVICTS_VALUES && !kv_values_init(table)) {
        return false;
    }
    if (kv_table_evicts(table) && !kv_table_init_lookups(table, name)) {
        return false;
    }
    return !table->is_ordered || kv_order_init(&table->order, &table->pool, &table->epochs);
}

enum pyr_err kv_table_create(const struct kv_table_options *options,
                             struct kv_table **ret_table,
                             struct pyr_error *reterr)
{
    ASSERT((options->kind == KV_TABLE_INDEX) == (options->primary != nullptr));

    struct kv_table *table = io_alloc(options->io, sizeof *table, alignof(struct kv_table));
    if (!table) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while creating a table");
    }
    table->io = options->io;
    table->seed = options->seed;
    table->is_ordered = options->is_ordered;
    table->rules = rules_of_kind[options->kind];
    table->primary = options->primary ? options->primary : table;
    kv_expiry_init(&table->expiry, options->io);
    kv_pool_init(&table->pool, options->io, options->bytes_max);
    table->pool.loaded_bytes = options->is_loading ? UINT64_MAX : 0;
    if (options->primary) {
        kv_pool_set_parent(&table->pool, &options->primary->pool);
    }
    if (kv_table_evicts(table)) {
        kv_pages_init(&table->pages, &table->pool);
    }
    kv_epochs_init(&table->epochs, &table->pool, &table->pages);
    table->prune_queue = (struct kv_queue){.pool = &table->pool};
    atomic_init(&table->visible_end, 0);
    if (!allocate_parts(table, options->name)) {
        kv_table_destroy(table);
        return err_set(
            reterr, PYR_ERR_NO_MEMORY,
            "cannot allocate an empty table: out of memory, or its memory limit of %" PRIu64
            " bytes is too low",
            options->bytes_max);
    }
    *ret_table = table;
    return PYR_OK;
}

void kv_table_destroy(struct kv_table *table)
{
    if (table) {
        usage_unregister(table->io, &table->source);
        kv_expiry_deinit(&table->expiry);
        io_free(table->io, table->removed);
        io_free(table->io, table->values);
        kv_epochs_deinit(&table->epochs);
        kv_pages_deinit(&table->pages);
        kv_pool_deinit(&table->pool);
        io_free(table->io, table);
    }
}

/* -- Writer -- */

const struct kv_entry *kv_table_newest(const struct kv_table *table, struct bytes key)
{
    return kv_index_find(&table->index, kv_hash(table->seed, key), key);
}

void kv_table_prefetch(const struct kv_table *table, struct bytes key)
{
    kv_index_prefetch(&table->index, kv_hash(table->seed, key));
}

/* Return whether @table can leave a value of @bytes on disk. */
static bool can_evict_value(const struct kv_table *table, size_t bytes)
{
    return table->rules.eviction == KV_EVICTS_VALUES && bytes > KV_VALUE_BYTES_RESIDENT;
}

/* KV-21: return the least memory that a key of @key_bytes needs in @table, with a value of
 * @value_bytes. This must not depend on the table's history. */
static uint64_t data_bytes_of(const struct kv_table *table, size_t key_bytes, size_t value_bytes)
{
    size_t resident_bytes = can_evict_value(table, value_bytes) ? 0 : value_bytes;
    size_t bytes = sizeof(struct kv_entry) + key_bytes + resident_bytes;
    return align_up(bytes, sizeof(struct kv_entry)) + sizeof(void *);
}

/* KV-21: return whether the data of @table stays within its limit with the put @change. */
static bool fits_limit(const struct kv_table *table, const struct kv_change *change)
{
    const struct kv_table *primary = table->primary;
    if (primary->rules.limits_overdraft &&
        kv_pool_is_overdrawn(&primary->pool, KV_POOL_OVERDRAFT_BYTES)) {
        return false;
    }
    size_t value_bytes = change->is_on_disk ? get_le32(change->value.data) : change->value.count;
    uint64_t bytes = primary->data_bytes + data_bytes_of(table, change->key.count, value_bytes);
    bool is_loading = primary->pool.loaded_bytes == UINT64_MAX;
    if (is_loading) {
        /* Compaction may have removed the records that shrank some values of a snapshot. Until a
         * load reaches their last records, it holds parts of two states, each within the limit. */
        return bytes / 2 <= primary->pool.bytes_max;
    }
    return bytes <= primary->pool.bytes_max;
}

void kv_table_count_entry(struct kv_table *table, const struct kv_entry *entry, int sign)
{
    if (!entry->is_deleted) {
        table->primary->data_bytes +=
            (uint64_t)sign * data_bytes_of(table, entry->key_bytes, kv_entry_value_bytes(entry));
    }
    if (table->values && entry->is_on_disk) {
        table->values->on_disk += (uint64_t)sign;
    } else if (table->values && entry->has_uses) {
        table->values->cached += (uint64_t)sign;
        table->values->cached_bytes +=
            (uint64_t)sign * align_up(kv_entry_bytes(entry), sizeof *entry);
    }
}

/* Return whether the entry for @change takes part in eviction. Tombstones are short-lived and would
 * leave holes in the pages of a cache, so they always come from table->pool. */
static bool is_evictable(const struct kv_table *table, const struct kv_change *change)
{
    if (change->is_deletion) {
        return false;
    }
    return table->rules.eviction == KV_EVICTS_KEYS || change->is_on_disk ||
           can_evict_value(table, change->value.count);
}

struct kv_entry *kv_table_make_entry(struct kv_table *table,
                                     const struct kv_change *change,
                                     struct kv_entry *older,
                                     bool use_reserve)
{
    size_t value_bytes = change->is_deletion ? 0 : change->value.count;
    bool has_uses = is_evictable(table, change);
    size_t bytes = align_up(change->key.count + value_bytes + has_uses, sizeof(uint64_t));
    size_t expiry_at = bytes + (older ? sizeof(void *) : 0);
    size_t total_bytes = sizeof(struct kv_entry) + expiry_at +
                         (change->expiry_ms != 0 ? sizeof(int64_t) : 0) +
                         (change->has_offset ? sizeof(int64_t) : 0);
    size_t spare_bytes = older ? 0 : table->rules.spare_bytes;
    struct kv_entry *entry =
        has_uses && !change->is_on_disk
            ? kv_pages_alloc(&table->pages, total_bytes, use_reserve)
            : kv_pool_alloc(&table->pool, total_bytes + spare_bytes, use_reserve);
    if (!entry) {
        return nullptr;
    }
    atomic_init(&entry->version, KV_VERSION_NONE);
    entry->value_bytes = (uint32_t)value_bytes;
    entry->key_bytes = (uint32_t)change->key.count & KV_KEY_BYTES_MASK;
    entry->is_deleted = change->is_deletion;
    entry->has_older = older != nullptr;
    entry->has_expiry = change->expiry_ms != 0;
    entry->has_uses = has_uses;
    entry->is_on_disk = change->is_on_disk;
    entry->has_offset = change->has_offset;
    if (change->has_offset) {
        memcpy((uint8_t *)entry + total_bytes - sizeof(int64_t), &change->offset, sizeof(int64_t));
    }
    if (has_uses) {
        atomic_init(kv_entry_uses(entry), 0);
        kv_values_set_frequency(table, entry, change->frequency);
    }
    if (change->key.count > 0) {
        memcpy(entry->data, change->key.data, change->key.count);
    }
    if (value_bytes > 0) {
        memcpy(entry->data + change->key.count, change->value.data, value_bytes);
    }
    if (older) {
        atomic_init(kv_entry_older_link(entry), older);
    }
    kv_table_count_entry(table, entry, 1);
    if (change->expiry_ms != 0) {
        memcpy(entry->data + expiry_at, &change->expiry_ms, sizeof change->expiry_ms);
    }
    return entry;
}

/* Return whether @change replaces @older with a smaller value, for which the reserve has space. */
static bool may_shrink(const struct kv_table *table,
                       const struct kv_change *change,
                       const struct kv_entry *older)
{
    bool is_smaller =
        older && !older->is_deleted && change->value.count < kv_entry_value_bytes(older);
    if (!is_smaller || !table->rules.may_shrink || is_evictable(table, change)) {
        return false;
    }
    uint64_t bytes = data_bytes_of(table, change->key.count, change->value.count);
    return bytes < data_bytes_of(table, older->key_bytes, kv_entry_value_bytes(older)) &&
           bytes <= KV_POOL_OVERDRAFT_BYTES &&
           !kv_pool_is_overdrawn(&table->pool, KV_POOL_SHRINK_BYTES - bytes);
}

/* Create the entry for a write. A tombstone or a smaller value eventually frees memory, so it may
 * exceed the limit. */
static struct kv_entry *make_entry(struct kv_table *table,
                                   const struct kv_change *change,
                                   struct kv_entry *older)
{
    bool use_reserve = change->is_deletion || may_shrink(table, change, older);
    if (!use_reserve && !fits_limit(table, change)) {
        return nullptr;
    }
    struct kv_entry *entry =
        table->rules.eviction == KV_EVICTS_VALUES && is_evictable(table, change)
            ? kv_values_make_entry(table, change, older)
            : kv_table_make_entry(table, change, older, use_reserve);
    struct kv_values *values = table->primary->values;
    if (values && entry) {
        values->allocated_bytes += kv_entry_bytes(entry);
    }
    return entry;
}

static enum pyr_err check_change(const struct kv_table *table,
                                 const struct kv_change *change,
                                 struct pyr_error *reterr)
{
    ASSERT(change->value.data || change->value.count == 0);

    size_t key_bytes_max = table->rules.key_bytes_max;
    if (change->key.count > key_bytes_max) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "key of %zu bytes exceeds the limit of %zu bytes",
                       change->key.count, key_bytes_max);
    }
    if (change->value.count > (size_t)BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "value of %zu bytes exceeds the maximum record size", change->value.count);
    }
    return PYR_OK;
}

/* Reserve space for one more pending write in the queues of table entries to be freed later. When
 * the log accepts or rejects the write, entries are added to these queues, and that step must not
 * fail. */
static bool reserve(struct kv_table *table)
{
    ASSERT(table->staged < UINT32_MAX / KV_RETIRED_PER_CHANGE / 2);
    uint32_t staged = table->staged + 1;
    return kv_queue_reserve(&table->prune_queue, staged) &&
           kv_epochs_reserve(&table->epochs, staged * KV_RETIRED_PER_CHANGE + RETIRED_PER_STAGE);
}

/* Call this whenever @entry becomes the newest version of its key (KV-32). */
static void track_expiry(struct kv_table *table, uint64_t hash, const struct kv_entry *entry)
{
    if (entry->has_expiry) {
        kv_expiry_add(&table->expiry, hash, kv_entry_expiry_ms(entry));
    }
}

/* Count @entry as the newest version of its key (@sign is 1), or no longer (@sign is -1). */
static void count_live(struct kv_table *table, const struct kv_entry *entry, int sign)
{
    if (!entry->is_deleted) {
        table->live.keys += (uint64_t)sign;
        table->live.bytes += (uint64_t)sign * (entry->key_bytes + kv_entry_value_bytes(entry));
    }
}

struct kv_live kv_table_live(const struct kv_table *table)
{
    return table->live;
}

void kv_table_replace(struct kv_table *table,
                      uint64_t hash,
                      struct kv_entry *from,
                      struct kv_entry *to)
{
    ASSERT(from != to);
    track_expiry(table, hash, to);
    count_live(table, from, -1);
    count_live(table, to, 1);
    kv_index_replace(&table->index, hash, from, to);
    if (table->is_ordered) {
        kv_order_replace(&table->order, from, to);
    }
}

void kv_table_retire(struct kv_table *table, struct kv_entry *entry)
{
    kv_table_count_entry(table, entry, -1);
    size_t bytes = (size_t)entry->key_bytes + entry->value_bytes;
    if (kv_entry_is_paged(entry)) {
        kv_epochs_retire_paged(&table->epochs, entry, bytes);
    } else {
        kv_epochs_retire(&table->epochs, entry, bytes);
    }
}

/* Insert @entry for a new key. If out of memory, disposes of the entry and returns false. */
static bool add_to_indexes(struct kv_table *table, uint64_t hash, struct kv_entry *entry)
{
    ASSERT(!entry->has_older);
    track_expiry(table, hash, entry);
    if (!kv_index_add(&table->index, hash, entry)) {
        kv_table_count_entry(table, entry, -1);
        if (kv_entry_is_paged(entry)) {
            kv_pages_free(&table->pages, entry, false);
        } else {
            kv_pool_free(&table->pool, entry);
        }
        return false;
    }
    if (table->is_ordered && !kv_order_add(&table->order, entry)) {
        kv_index_remove(&table->index, hash, entry);
        /* Defer freeing the entry: a reader may have seen it in the hash index (KV-6). */
        kv_table_retire(table, entry);
        return false;
    }
    count_live(table, entry, 1);
    return true;
}

static void remove_from_indexes(struct kv_table *table, struct kv_entry *entry)
{
    count_live(table, entry, -1);
    kv_index_remove(&table->index, kv_hash(table->seed, kv_entry_key(entry)), entry);
    if (table->is_ordered) {
        kv_order_remove(&table->order, entry);
    }
}

/* Create the entry for @change and make it the newest version of its key. Returns NULL, with no
 * change, if out of memory. */
static struct kv_entry *stage(struct kv_table *table, const struct kv_change *change)
{
    uint64_t hash = kv_hash(table->seed, change->key);
    struct kv_entry *older = kv_index_find(&table->index, hash, change->key);
    struct kv_entry *entry = reserve(table) ? make_entry(table, change, older) : nullptr;
    if (entry && older) {
        kv_table_replace(table, hash, older, entry);
    } else if (entry && !add_to_indexes(table, hash, entry)) {
        return nullptr;
    }
    return entry;
}

enum pyr_err kv_table_fail_full(const struct kv_table *table, struct pyr_error *reterr)
{
    uint64_t bytes = kv_pool_total_bytes(&table->pool);
    int64_t visible_end = kv_table_visible_end(table);
    int64_t horizon = kv_table_horizon(table);
    if (horizon < visible_end) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "the table is full: it uses %" PRIu64 " of %" PRIu64
                       " bytes, and a snapshot at version %" PRId64
                       " keeps the values that %" PRId64
                       " later changes have replaced; unpin its reader, or end its transaction or "
                       "index scan",
                       bytes, table->pool.bytes_max, horizon, visible_end - horizon);
    }
    return err_set(reterr, PYR_ERR_NO_MEMORY,
                   "the table is full, or the system is out of memory: the table uses %" PRIu64
                   " of %" PRIu64 " bytes",
                   bytes, table->pool.bytes_max);
}

enum pyr_err kv_table_stage(struct kv_table *table,
                            const struct kv_change *change,
                            struct kv_entry **ret_entry,
                            struct pyr_error *reterr)
{
    TRY(check_change(table, change, reterr));
    kv_epochs_collect(&table->epochs, false);
    struct kv_entry *entry = stage(table, change);
    if (!entry) {
        /* Retry: readers may have finished with memory that is waiting to be freed. */
        kv_epochs_collect_all(&table->epochs);
        kv_pages_trim(&table->primary->pages);
        entry = stage(table, change);
    }
    if (!entry) {
        table->primary->defragment.is_urgent = true;
        return kv_table_fail_full(table->primary, reterr);
    }
    table->staged++;
    *ret_entry = entry;
    return PYR_OK;
}

enum pyr_err kv_table_restore(struct kv_table *table,
                              uint64_t hash,
                              const struct kv_change *change,
                              int64_t version)
{
    ASSERT(!change->is_deletion);
    ASSERT(version < KV_VERSION_NONE);
    if (kv_index_find(&table->index, hash, change->key)) {
        return PYR_ERR_CORRUPT; /* KV-8 */
    }
    kv_epochs_collect(&table->epochs, false);
    if (table->rules.eviction == KV_EVICTS_VALUES) {
        kv_values_make_space(table, 0);
        kv_pages_trim(&table->pages);
    }
    struct kv_entry *entry = reserve(table) ? make_entry(table, change, nullptr) : nullptr;
    if (!entry) {
        return PYR_ERR_NO_MEMORY;
    }
    atomic_store_explicit(&entry->version, version, memory_order_release);
    return add_to_indexes(table, hash, entry) ? PYR_OK : PYR_ERR_NO_MEMORY;
}

bool kv_table_forget(struct kv_table *table, uint64_t hash, struct bytes key)
{
    struct kv_entry *entry = kv_index_find(&table->index, hash, key);
    if (!entry) {
        return true;
    }
    ASSERT(!kv_entry_previous(entry));
    kv_epochs_collect(&table->epochs, false);
    if (!kv_epochs_reserve(&table->epochs, 1 + KV_RETIRED_PER_CHANGE)) {
        return false;
    }
    kv_defragment_pay(&table->defragment, kv_entry_bytes(entry));
    remove_from_indexes(table, entry);
    kv_table_retire(table, entry);
    return true;
}

void kv_table_confirm(struct kv_table *table, struct kv_entry *entry, int64_t version)
{
    ASSERT(table->staged > 0);
    ASSERT(kv_entry_version(entry) == KV_VERSION_NONE);
    ASSERT(version >= atomic_load_explicit(&table->visible_end, memory_order_relaxed)); /* KV-9 */

    atomic_store_explicit(&entry->version, version, memory_order_release);
    table->staged--;
    if (MUTANT(kv_shows_confirmed)) {
        kv_table_publish(table, version + 1);
    }
    const struct kv_table *primary = table->primary;
    bool is_discardable = primary->rules.can_discard && version >= kv_table_visible_end(primary);
    if (entry->is_deleted || entry->has_older || is_discardable) {
        kv_queue_push(&table->prune_queue, entry, version);
    }
}

/* Remove @entry, the newest version of its key, and make the previous version the newest again. */
static void unlink_newest(struct kv_table *table, struct kv_entry *entry)
{
    struct kv_entry *older = kv_entry_previous(entry);
    if (older) {
        kv_table_replace(table, kv_hash(table->seed, kv_entry_key(entry)), entry, older);
    } else {
        remove_from_indexes(table, entry);
    }
    kv_table_retire(table, entry);
}

void kv_table_rollback(struct kv_table *table, struct kv_entry *entry)
{
    ASSERT(table->staged > 0);
    ASSERT(kv_entry_version(entry) == KV_VERSION_NONE);
    unlink_newest(table, entry);
    table->staged--;
}

bool kv_table_discard(struct kv_table *table, int64_t version, int64_t *work_left)
{
    ASSERT(version >= kv_table_visible_end(table));
    ASSERT(table->staged == 0);
    ASSERT(table->primary->rules.can_discard);
    /* The loop below tells by an entry's version whether it has been pruned. */
    if (table->is_version_half_pruned) {
        kv_table_prune_some(table, work_left);
    }
    if (table->is_version_half_pruned) {
        return *work_left <= 0;
    }
    const struct kv_queue_item *item = kv_queue_last(&table->prune_queue);
    while (item && item->number >= version && *work_left > 0) {
        (*work_left)--;
        kv_epochs_collect(&table->epochs, false);
        if (!kv_epochs_reserve(&table->epochs, 2 * KV_RETIRED_PER_CHANGE)) {
            return false;
        }
        struct kv_entry *older = kv_entry_previous(item->pointer);
        unlink_newest(table, item->pointer);
        /* Pruning has passed over a tombstone that was not the newest version at the time. */
        if (older && older->is_deleted &&
            kv_entry_version(older) < kv_queue_first(&table->prune_queue)->number) {
            unlink_newest(table, older);
        }
        kv_queue_pop_last(&table->prune_queue);
        item = kv_queue_last(&table->prune_queue);
    }
    return true;
}

int64_t kv_table_visible_end(const struct kv_table *table)
{
    return atomic_load_explicit(&table->visible_end, memory_order_acquire);
}

bool kv_table_is_ordered(const struct kv_table *table)
{
    return table->is_ordered;
}

void kv_table_publish(struct kv_table *table, int64_t offset_end)
{
    ASSERT(offset_end >= 0);
    int64_t visible_end = atomic_load_explicit(&table->visible_end, memory_order_relaxed);
    while (visible_end < offset_end &&
           !atomic_compare_exchange_weak_explicit(&table->visible_end, &visible_end, offset_end,
                                                  memory_order_acq_rel, memory_order_relaxed)) {
    }
}

/* The order of the loads matters; see kv_table_pin. */
int64_t kv_table_horizon(const struct kv_table *table)
{
    int64_t offset = atomic_load(&table->visible_end);
    if (atomic_load(&table->epochs.pinned) == 0 || MUTANT(kv_settles_pinned)) {
        return offset;
    }
    uint32_t slot_count = atomic_load(&table->epochs.slots_used);
    for (uint32_t index = 0; index < slot_count; index++) {
        int64_t limit = atomic_load(&table->epochs.slots[index].limit);
        offset = MIN(limit, offset);
    }
    return offset;
}

/* Now that every reader can see @entry, schedule the previous version of its key to be freed. Also
 * remove @entry itself if it is a tombstone and the key's newest version. */
static void prune_entry(struct kv_table *table, struct kv_entry *entry)
{
    ASSERT(kv_entry_version(entry) < KV_VERSION_NONE);
    struct kv_entry *older = kv_entry_previous(entry);
    if (older) {
        /* Old versions are removed oldest first, so `older` has no predecessor left. */
        ASSERT(!kv_entry_previous(older));
        atomic_store_explicit(kv_entry_older_link(entry), nullptr, memory_order_release);
        kv_defragment_pay(&table->defragment, kv_entry_bytes(older));
        kv_table_retire(table, older);
    }
    if (entry->is_deleted &&
        (MUTANT(kv_settles_covered) || kv_table_newest(table, kv_entry_key(entry)) == entry)) {
        remove_from_indexes(table, entry);
        kv_table_retire(table, entry);
    }
}

void kv_table_prune(struct kv_table *table)
{
    kv_table_prune_some(table, &(int64_t){INT64_MAX});
}

void kv_table_prune_some(struct kv_table *table, int64_t *work_left)
{
    /* Pruning frees old versions of keys. No write may be in progress, because rolling it back
     * would need the version that it replaced. */
    ASSERT(table->staged == 0);

    /* Readers of a secondary index also hold a snapshot of its primary table. */
    int64_t offset = kv_table_horizon(table->primary);
    const struct kv_queue_item *item = kv_queue_first(&table->prune_queue);
    while (item && *work_left > 0 && item->number < offset &&
           kv_epochs_reserve(&table->epochs, 1 + KV_RETIRED_PER_CHANGE)) {
        struct kv_entry *entry = item->pointer;
        int64_t version = item->number;
        kv_queue_pop(&table->prune_queue);
        prune_entry(table, entry);
        if (--*work_left == 0) { /* Otherwise the next write would free all entries at once. */
            kv_epochs_collect(&table->epochs, false);
        }
        item = kv_queue_first(&table->prune_queue);
        table->is_version_half_pruned = item && item->number == version;
    }
    if (table->rules.eviction == KV_EVICTS_VALUES) {
        kv_values_make_space(table, 0);
    }
}

enum pyr_err kv_table_end_load(struct kv_table *table, struct pyr_error *reterr)
{
    table->pool.loaded_bytes = kv_pool_total_bytes(&table->pool);
    if (table->data_bytes > table->pool.bytes_max) { /* KV-21 */
        return kv_table_fail_full(table, reterr);
    }
    return PYR_OK;
}

bool kv_table_awaits_reader(const struct kv_table *table)
{
    return atomic_load_explicit(&table->epochs.awaits_reader, memory_order_relaxed);
}

void kv_table_set_limit(struct kv_table *table, uint64_t bytes_max, uint64_t bytes_target)
{
    table->pool.bytes_max = bytes_max;
    table->pages.bytes_target = bytes_target;
}

uint64_t kv_table_key_bytes(const struct kv_table *table)
{
    return table->pool.bytes_used;
}

int64_t kv_table_sweep_delay_ms(const struct kv_table *table)
{
    int64_t sweep_ms = atomic_load_explicit(&table->expiry.sweep_ms, memory_order_relaxed);
    if (sweep_ms == KV_EXPIRY_NEVER) {
        return -1;
    }
    int64_t delay_ms = sweep_ms - expiry_clock_now_ms(table->io);
    return delay_ms <= 0 ? 0 : MIN(delay_ms, KV_SWEEP_DELAY_MS_MAX);
}

bool kv_table_is_in_expiry_pass(const struct kv_table *table)
{
    return table->expiry.next_group > 0 &&
           table->expiry.earliest_ms <= expiry_clock_now_ms(table->io);
}

void kv_table_stat(const struct kv_table *table, struct kv_table_stat *ret_stat)
{
    *ret_stat = (struct kv_table_stat){
        .keys = table->index.count,
        .bytes = kv_pool_total_bytes(&table->pool),
        .cache_bytes = table->pool.bytes_external,
        .bytes_max = table->pool.bytes_max,
        .retired = table->epochs.retired.count,
        .visible_end = atomic_load_explicit(&table->visible_end, memory_order_relaxed),
        .evicted = table->evicted,
        .reinserted = table->reinserted,
        .bytes_target = table->pages.bytes_target,
        .values_on_disk = table->values ? table->values->on_disk : 0,
        .values_admitted = table->values ? table->values->admitted : 0,
    };
    for (uint32_t index = 0; index < table->epochs.slots_used; index++) {
        const struct kv_reader_slot *slot = &table->epochs.slots[index];
        ret_stat->hits += slot->lookups[USAGE_OUTCOME_HIT];
        ret_stat->misses += slot->lookups[USAGE_OUTCOME_ABSENT] +
                            slot->lookups[USAGE_OUTCOME_EVICTED] +
                            slot->lookups[USAGE_OUTCOME_EXPIRED];
    }
}

/* -- Readers -- */

bool kv_table_is_live(const struct kv_table *table, const struct kv_entry *entry)
{
    return entry && !entry->is_deleted &&
           (!entry->has_expiry || expiry_clock_now_ms(table->io) < kv_entry_expiry_ms(entry));
}

int64_t kv_table_ttl_ms(const struct kv_table *table, const struct kv_entry *entry)
{
    if (!entry->has_expiry) {
        return 0;
    }
    int64_t ttl_ms = kv_entry_expiry_ms(entry) - expiry_clock_now_ms(table->io);
    return MAX(ttl_ms, 1);
}

const struct kv_entry *kv_table_visible_version(const struct kv_table *table,
                                                const struct kv_entry *entry,
                                                int64_t limit)
{
    ASSERT(limit >= 0);
    while (entry && kv_entry_version(entry) >= limit) { /* KV-9 */
        const struct kv_entry *older = kv_entry_previous(entry);
        if (!older && entry->has_older) {
            /* The reader sees only versions below `limit`, so it needs an older value of this key,
             * but the writer has advanced `visible_end` and dropped those values. Use the new
             * `visible_end` as the limit. Restart from the key's newest entry, because entries
             * newer than this one may now be visible too. */
            limit = atomic_load_explicit(&table->visible_end, memory_order_acquire);
            older = kv_table_newest(table, kv_entry_key(entry));
        }
        entry = older;
    }
    return kv_table_is_live(table, entry) ? entry : nullptr;
}

__attribute__((noinline)) const struct kv_entry *kv_table_get_slow(const struct kv_table *table,
                                                                   struct kv_reader_slot *slot,
                                                                   struct bytes key)
{
    uint64_t hash = kv_hash(table->seed, key);
    uint64_t epoch = kv_epochs_read_begin(&table->epochs, slot);
    int64_t limit = kv_table_limit(table, slot);
    const struct kv_entry *newest = kv_index_search(&table->index, hash, key);
    const struct kv_entry *entry = kv_table_visible_version(table, newest, limit);
    if (kv_table_evicts(table)) {
        kv_table_count_use(table, slot, hash, newest, entry);
    }
    kv_epochs_read_end(slot, epoch, entry);
    return entry;
}

const struct kv_entry *kv_table_get(const struct kv_table *table,
                                    struct kv_reader_slot *slot,
                                    struct bytes key)
{
    int64_t version = 0;
    const struct kv_entry *entry = kv_table_get_fast(table, slot, key, &version);
    return entry ? entry : kv_table_get_slow(table, slot, key);
}

/* Makes three passes over @keys: to prefetch their buckets, to prefetch their entries, and to do
 * the lookups. The CPU cache misses of different keys then overlap. */
size_t kv_table_get_group(const struct kv_table *table,
                          struct kv_reader_slot *slot,
                          const struct bytes *keys,
                          size_t count,
                          const struct kv_entry **ret_entries)
{
    ASSERT(count <= KV_GROUP);

    int64_t limit = kv_table_limit(table, slot);
    uint64_t hashes[KV_GROUP];
    for (size_t index = 0; index < count; index++) {
        hashes[index] = kv_hash(table->seed, keys[index]);
        kv_index_prefetch(&table->index, hashes[index]);
    }
    for (size_t index = 0; index < count; index++) {
        __builtin_prefetch(kv_index_first_candidate(&table->index, hashes[index], keys[index]));
    }
    size_t found = 0;
    for (size_t index = 0; index < count; index++) {
        const struct kv_entry *entry = kv_index_find(&table->index, hashes[index], keys[index]);
        bool is_done =
            entry && kv_entry_is_plain(entry, keys[index].count) && kv_entry_version(entry) < limit;
        ret_entries[index] = is_done ? entry : kv_table_visible_version(table, entry, limit);
        found += ret_entries[index] != nullptr;
        if (kv_table_evicts(table)) {
            kv_table_count_use(table, slot, hashes[index], entry, ret_entries[index]);
        }
    }
    kv_epochs_list_add(&table->epochs, slot, ret_entries, count);
    return found;
}

uint64_t kv_table_read_begin(const struct kv_table *table,
                             struct kv_reader_slot *slot,
                             size_t count)
{
    return kv_epochs_list_begin(&table->epochs, slot, count);
}

void kv_table_read_end(const struct kv_table *table, struct kv_reader_slot *slot, uint64_t epoch)
{
    ASSERT(epoch < KV_EPOCH_IDLE);
    kv_epochs_list_end(&table->epochs, slot, epoch);
}

void kv_table_keep_results(const struct kv_table *table, struct kv_reader_slot *slot)
{
    kv_epochs_keep_results(&table->epochs, slot);
}

void kv_table_release(struct kv_reader_slot *slot)
{
    kv_epochs_set_idle(slot);
}

/* -- Reader slots -- */

struct kv_reader_slot *kv_table_add_reader(struct kv_table *table)
{
    struct kv_reader_slot *slot = kv_epochs_register(&table->epochs);
    if (slot) {
        atomic_store_explicit(&slot->limit, KV_NOT_PINNED, memory_order_release);
        slot->skips_left = UINT64_MAX;
    }
    return slot;
}

void kv_table_remove_reader(struct kv_table *table, struct kv_reader_slot *slot)
{
    kv_table_unpin(table, slot);
    kv_epochs_unregister(&table->epochs, slot);
}

static void set_limit(struct kv_table *table, struct kv_reader_slot *slot, int64_t limit)
{
    if (atomic_exchange(&slot->limit, limit) == KV_NOT_PINNED) {
        (void)atomic_fetch_add(&table->epochs.pinned, 1);
    }
}

/* The writer loads visible_end and then the limits, and a reader stores its limit and then loads
 * visible_end again, all with seq_cst. So either the writer sees the limit, or it prunes only below
 * the result of the reader's second load (KV-9). */
int64_t kv_table_pin(struct kv_table *table, struct kv_reader_slot *slot)
{
    set_limit(table, slot, kv_table_visible_end(table));
    int64_t visible_end = atomic_load(&table->visible_end);
    atomic_store_explicit(&slot->limit, visible_end, memory_order_release);
    return visible_end;
}

void kv_table_pin_same(struct kv_table *table,
                       struct kv_reader_slot *slot,
                       const struct kv_reader_slot *other)
{
    ASSERT(other->limit != KV_NOT_PINNED);
    set_limit(table, slot, other->limit);
}

void kv_table_unpin(struct kv_table *table, struct kv_reader_slot *slot)
{
    if (slot->limit != KV_NOT_PINNED) {
        atomic_store_explicit(&slot->limit, KV_NOT_PINNED, memory_order_release);
        uint32_t before = atomic_fetch_sub(&table->epochs.pinned, 1);
        ASSERT(before > 0);
    }
}
