/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An in-memory, multi-version key-value table that mirrors a log. It has one writer and many
 * lock-free readers.
 *
 * The log is the source of truth, so a write takes three steps:
 *
 *     stage      Link a new entry in front of the key's previous version. Readers do not see it
 *                yet. Everything that can fail happens in this step.
 *     confirm    The log accepted the record, and its offset becomes the entry's version. If the
 *                log rejected it, the entry is rolled back instead.
 *     publish    The log has committed up to an offset, and versions below it become visible.
 *
 *     key ---> entry, version 90 ---> entry, version 17      published up to 60: readers get 17
 *
 * The visible offset advances by whole batches, so a reader never sees part of a batch. Once an
 * entry is visible, only readers pinned to an earlier offset can need the older versions. When none
 * does, the table queues them to be freed, along with the entry itself if it is a tombstone.
 *
 * Readers get pointers into the table. Each reader has a slot, a small struct that keeps its latest
 * result from being freed. A result is valid until the next call with the same slot, or until that
 * slot is released (kv/reclaim.h).
 *
 * Writer functions must be called by one thread at a time. Reader functions can be called from any
 * thread, each with its own slot. All memory comes from one pool. See docs/internals/kv.md.
 *
 * Invariants:
 *   KV-9  A reader sees each key's newest version below an offset limit. The limit is the offset up
 *         to which writes have been made visible or, if the reader is pinned to an earlier offset,
 *         that offset.
 *   KV-10  What readers see in a table equals the result of replaying its log up to the latest
 *          offset that has been made visible to them.
 *   KV-21  Any contents that a table has accepted can be loaded again with the same options. The
 *          memory that they take depends on their history, so a load is judged by their size alone,
 *          and each write must pass the same test.
 */
#pragma once

#include "base/err.h"
#include "base/log_id.h"
#include "kv/entry.h"
#include "kv/ordered_index.h"
#include "kv/queue.h"
#include "kv/reclaim.h"

struct kv_table;

/* One table in table.c has the rules of each kind. */
enum kv_table_kind : uint8_t {
    KV_TABLE_PLAIN,              /* Keeps all keys and values in memory. */
    KV_TABLE_CACHE,              /* Evicts keys; see kv_table_find_cold. */
    KV_TABLE_LARGER_THAN_MEMORY, /* Evicts values, but keeps their keys; see kv/values.h. */
    KV_TABLE_SERVED,             /* On a node: larger than memory, and allows kv_table_discard. */
    /* A secondary index, or other rows that belong to a primary table. It shares the primary's
     * memory limit and must be destroyed before the primary. It keeps old versions of its entries
     * while a reader of the primary still needs them. */
    KV_TABLE_INDEX,
};

struct kv_table_options {
    struct io *io;
    enum kv_table_kind kind;
    uint64_t seed;      /* Hash seed. Keep it secret to prevent collision attacks. */
    uint64_t bytes_max; /* Memory limit for the whole table. */
    bool is_ordered;    /* Also maintain an ordered index. */
    bool is_loading;    /* Apply KV-21 instead of the memory limit, until kv_table_end_load. */
    const char *name;   /* Names a cache in traces, and must outlive it. May be NULL. */
    struct log_id log;  /* For an engine: the table's log. */
    struct kv_table *primary; /* For KV_TABLE_INDEX, the primary table; otherwise NULL. */
};

/* A put or delete of one key. */
struct kv_change {
    struct bytes key;
    struct bytes value;
    bool is_deletion;
    int64_t expiry_ms; /* Expiry time on the expiry clock; 0 for never. */
    bool is_on_disk;   /* Internal: `value` is a summary (kv/values.h). */
    uint8_t frequency; /* Internal: how often the key is read. */
    bool has_offset;   /* Internal: the record is at `offset`, below the version (kv/pending.h). */
    int64_t offset;
};

struct kv_table_stat {
    uint64_t keys; /* Includes tombstones that have not been pruned. */
    uint64_t bytes;
    uint64_t cache_bytes; /* The part of `bytes` that eviction can free. */
    uint64_t bytes_max;
    uint64_t retired;    /* Unlinked allocations that await epoch-based reclamation. */
    int64_t visible_end; /* Readers see writes whose log offset is below this. */
    /* Cache counters: lookups that hit or missed, keys chosen for eviction, and times that a key
     * escaped eviction because it had been read. */
    uint64_t hits;
    uint64_t misses;
    uint64_t evicted;
    uint64_t reinserted;
    uint64_t bytes_target; /* Eviction keeps the cache's memory below this. */
    /* In a table that is larger than memory, `hits`, `misses` and `evicted` count values. */
    uint64_t values_on_disk;
    uint64_t values_admitted; /* Values that were cached after a read from the log. */
};

/** Create an empty table. The caller must free it with kv_table_destroy. Can fail with
 * PYR_ERR_NO_MEMORY. */
enum pyr_err kv_table_create(const struct kv_table_options *options,
                             struct kv_table **ret_table,
                             struct pyr_error *reterr);

/** Free @table, which invalidates all entries held by readers. Does nothing if @table is NULL. */
void kv_table_destroy(struct kv_table *table);

/* -- Writer -- */

/** Return the newest entry for @key, even if it is not visible yet, or NULL. The entry may be a
 * tombstone or expired; see kv_table_is_live. */
const struct kv_entry *kv_table_newest(const struct kv_table *table, struct bytes key);

/** Preallocate and prefault @bytes of memory, or as much as the table's limit allows. */
void kv_table_prefault(struct kv_table *table, uint64_t bytes);

/** Begin to enforce the memory limit of @table, which has the option is_loading and has been
 * pruned. Returns PYR_ERR_NO_MEMORY if no table with that limit could have accepted its
 * contents. */
enum pyr_err kv_table_end_load(struct kv_table *table, struct pyr_error *reterr);

/** Change the memory limit of @table, which must not be a cache. If the table already uses more, it
 * is full until it has shrunk. Cached values are evicted to keep it below @bytes_target. */
void kv_table_set_limit(struct kv_table *table, uint64_t bytes_max, uint64_t bytes_target);

/** Return the memory in use by the keys and indexes of @table, which eviction cannot free. */
uint64_t kv_table_key_bytes(const struct kv_table *table);

/** Return 0 if it is time to call kv_table_find_expired, and otherwise how long to wait before
 * asking again. Returns -1 if no key can expire before the next write. Thread-safe. */
int64_t kv_table_sweep_delay_ms(const struct kv_table *table);

/** Return whether kv_table_find_expired is in the middle of a pass over the keys. */
bool kv_table_is_in_expiry_pass(const struct kv_table *table);

/** Make the cache @table use only as much memory as it needs for a hit rate of @percent, but at
 * least a quarter of its limit. */
void kv_table_set_hit_target(struct kv_table *table, uint32_t percent);

/** Prefetch the hash bucket that a write to @key will access. */
void kv_table_prefetch(const struct kv_table *table, struct bytes key);

/** Return whether @entry is a live value: not NULL, not a tombstone and not expired.
 * Thread-safe. */
bool kv_table_is_live(const struct kv_table *table, const struct kv_entry *entry);

/** Return how long @entry, which a read has found, has left to live: at least 1 ms, or 0 if it
 * never expires. Thread-safe. */
int64_t kv_table_ttl_ms(const struct kv_table *table, const struct kv_entry *entry);

/**
 * Stage @change as the newest version of its key, invisible to readers. The key and value are
 * copied.
 *
 * Errors, which leave the table unchanged: PYR_ERR_TOO_LARGE if the key exceeds KV_KEY_BYTES_MAX or
 * the value exceeds BATCH_BYTES_MAX; PYR_ERR_NO_MEMORY if the table is full or allocation fails.
 */
enum pyr_err kv_table_stage(struct kv_table *table,
                            const struct kv_change *change,
                            struct kv_entry **ret_entry,
                            struct pyr_error *reterr);

/** Set the version of @entry, a pending write from kv_table_stage, to @version, the offset that the
 * log assigned to it. Entries must be confirmed in the order of the kv_table_stage calls. */
void kv_table_confirm(struct kv_table *table, struct kv_entry *entry, int64_t version);

/** Undo the pending write @entry. It must be the newest pending write from kv_table_stage. */
void kv_table_rollback(struct kv_table *table, struct kv_entry *entry);

/** Return the log offset below which writes are visible to readers. Thread-safe. */
int64_t kv_table_visible_end(const struct kv_table *table);

/** Return whether @table has an ordered index. Thread-safe. */
bool kv_table_is_ordered(const struct kv_table *table);

/** Make all versions below @offset_end visible. The visible offset never decreases. Thread-safe. */
void kv_table_publish(struct kv_table *table, int64_t offset_end);

/** Undo the confirmed writes from @version on, which must not be visible, newest first. Each one
 * decrements *@work_left, and the call stops at 0. Returns false if it runs out of memory. The
 * table, or its primary, must be of the kind KV_TABLE_SERVED. */
[[nodiscard]] bool kv_table_discard(struct kv_table *table, int64_t version, int64_t *work_left);

/** Check the next @group_count groups of keys for expiry (kv/expiry.h). Stores up to KV_SWEEP_MAX
 * expired entries in @ret_entries and returns their number. Repeated calls cycle through all keys.
 * The entries are valid until the next write. */
size_t kv_table_find_expired(struct kv_table *table,
                             int64_t group_count,
                             const struct kv_entry **ret_entries);

/**
 * Choose keys to evict if the cache @table is low on memory. Stores up to KV_SWEEP_MAX entries in
 * @ret_entries and returns their number. The caller deletes the keys.
 *
 * The victims are the oldest entries that were not read recently. No write may be in progress. The
 * results are valid until the next write.
 */
size_t kv_table_find_cold(struct kv_table *table, const struct kv_entry **ret_entries);

/** Remove the old versions and tombstones that no reader can need, and evict values if the table is
 * larger than memory. No write may be in progress (staged). */
void kv_table_prune(struct kv_table *table);

/** Like kv_table_prune, but decrement *@work_left for each entry, and stop at 0. */
void kv_table_prune_some(struct kv_table *table, int64_t *work_left);

/** Return whether the last write that found @table full was waiting for memory that a reader will
 * release when its current call returns. Thread-safe. */
bool kv_table_awaits_reader(const struct kv_table *table);

/** Return the lowest log offset at which a reader sees @table, or will see it in the future. */
int64_t kv_table_horizon(const struct kv_table *table);

/** Fill @ret_stat with the table's statistics. */
void kv_table_stat(const struct kv_table *table, struct kv_table_stat *ret_stat);

/* -- Readers -- */

/** Register a reader of @table and return its per-reader state, or NULL if there are already
 * KV_READERS_MAX readers. Free the state with kv_table_remove_reader. */
struct kv_reader_slot *kv_table_add_reader(struct kv_table *table);

/** Free a reader slot. */
void kv_table_remove_reader(struct kv_table *table, struct kv_reader_slot *slot);

/** Give the reader @slot a snapshot of @table as readers currently see it, and return the
 * snapshot's log offset. Old values that the snapshot needs are not freed until kv_table_unpin. */
int64_t kv_table_pin(struct kv_table *table, struct kv_reader_slot *slot);

/** Give the reader @slot a snapshot of @table at the same log offset as the snapshot of the reader
 * @other. @other must hold a snapshot of @table itself or of the table that @table is a secondary
 * index of, and must keep it for as long as @slot does. */
void kv_table_pin_same(struct kv_table *table,
                       struct kv_reader_slot *slot,
                       const struct kv_reader_slot *other);

/** Release the snapshot that the reader in @slot holds, if any. */
void kv_table_unpin(struct kv_table *table, struct kv_reader_slot *slot);

/** Return the committed entry for @key, or NULL. @slot is the calling reader's own state, and the
 * result is valid until the next call with that @slot. @key may point into the previous result. If
 * the table is a cache, this function and kv_table_get_group count hits and misses. */
const struct kv_entry *kv_table_get(const struct kv_table *table,
                                    struct kv_reader_slot *slot,
                                    struct bytes key);

/** Begin a series of kv_table_get_group calls for @count keys in all, whose results are protected
 * by epoch-based reclamation. Return the epoch to pass to kv_table_read_end. */
uint64_t kv_table_read_begin(const struct kv_table *table,
                             struct kv_reader_slot *slot,
                             size_t count);

/** Look up at most KV_GROUP @keys, store each entry or NULL in @ret_entries, and return the number
 * found. Call this between kv_table_read_begin and kv_table_read_end. */
size_t kv_table_get_group(const struct kv_table *table,
                          struct kv_reader_slot *slot,
                          const struct bytes *keys,
                          size_t count,
                          const struct kv_entry **ret_entries);

/** End a lock-free read. @slot is this reader's state, and @epoch is the value that
 * kv_table_read_begin returned. The entries found by this read stay valid for now, but those from
 * the reader's previous reads may be freed. */
void kv_table_read_end(const struct kv_table *table, struct kv_reader_slot *slot, uint64_t epoch);

/** Keep every entry that any reader of @table gets from now on valid, until @slot is released. The
 * table frees no memory meanwhile. */
void kv_table_keep_results(const struct kv_table *table, struct kv_reader_slot *slot);

/**
 * Return the visible entry nearest to @key in the direction that @mode selects, or NULL, and store
 * its position in @ret_cursor. The table must be ordered.
 *
 * @slot is the calling reader's state. The entry and the cursor are valid until the next call that
 * uses @slot. That call may be kv_table_step, to continue from the cursor.
 *
 * Each invisible key that is skipped decrements @slot->skips_left, which is unlimited unless the
 * caller lowers it. At 0, the result is NULL, but the cursor stays on the invisible key.
 */
const struct kv_entry *kv_table_seek(const struct kv_table *table,
                                     struct kv_reader_slot *slot,
                                     struct bytes key,
                                     enum kv_seek_mode mode,
                                     struct kv_cursor *ret_cursor);

/** Return the last visible entry, or NULL. Otherwise like kv_table_seek. */
const struct kv_entry *kv_table_last(const struct kv_table *table,
                                     struct kv_reader_slot *slot,
                                     struct kv_cursor *ret_cursor);

/** Move @cursor to the next committed entry (the previous one if @is_backward) and return that
 * entry. Returns NULL at the end, after which the cursor is invalid. */
const struct kv_entry *kv_table_step(const struct kv_table *table,
                                     struct kv_reader_slot *slot,
                                     struct kv_cursor *cursor,
                                     bool is_backward);

/** Release all entries returned to the reader that owns @slot, so that their memory can be
 * reclaimed. */
void kv_table_release(struct kv_reader_slot *slot);

/* The newest contents of a table. */
struct kv_live {
    uint64_t keys;  /* Includes expired keys that are not deleted yet. */
    uint64_t bytes; /* The size of the keys and values, including the values on disk. */
};

/** Return how much data @table holds. Writer only. */
struct kv_live kv_table_live(const struct kv_table *table);
