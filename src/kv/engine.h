/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The key-value engine: a table, its secondary indexes, and the rules for changing them. Embedded
 * stores and nodes both run it. It starts no threads and does no I/O. Its host owns the log, and
 * drives each write through these steps:
 *
 *     kv_engine_begin
 *     kv_engine_check_key, kv_engine_check_range     validate a transaction's read set
 *     kv_engine_stage, kv_engine_stage_add           check conditions and add hidden changes
 *     (the host appends write.records to the log)
 *     kv_engine_confirm or kv_engine_rollback
 *     kv_engine_publish                              later, once the records are committed
 *
 * Conditions and read sets are checked against the newest state, which includes uncommitted writes.
 * A crash could undo those, so the host must not report any result, even a failed condition, before
 * the log has committed up to write.depends_on_end.
 *
 * A read set describes what a transaction saw, so the engine keeps no state for an open
 * transaction. If all of it is still true at commit, the transaction could have run at that very
 * moment. Transactions are thus serialized in log order, which prevents lost updates, write skew
 * and phantoms.
 *
 * Unless a function says otherwise, the host must call it from one thread at a time. Other threads
 * can read `table` meanwhile, as kv/table.h describes, and call the kv_scan functions.
 *
 * Invariants:
 *   KV-18  A transaction's writes are appended to the log only if every key and range that it read
 *          still has the contents that the transaction saw.
 */
#pragma once

#include "kv/secondary_index.h"
#include "pyralog/kv.h"
#include "record/iterator.h"

struct kv_staged;

/* The write in progress. The host may read the fields before `staged` until it ends the write. */
struct kv_engine_write {
    /* The records to append. They point into the staged keys and values, which the host must keep
     * valid. A change that has no effect, such as deleting a missing key, has no record. */
    struct pyr_record *records;
    size_t record_count;
    uint64_t bytes;         /* Approximate size of the records. */
    int64_t depends_on_end; /* The outcome depends on versions below this one. */
    int64_t now_ms;
    int64_t ttl_start_ms;     /* The expiry clock when the write first needed it, or 0. */
    struct kv_staged *staged; /* One element for each record. */
    size_t capacity;
};

/* The host may read the fields, but only the engine changes them. */
struct kv_engine {
    struct io *io;
    struct log_id log;
    struct kv_table *table;
    struct kv_secondary indexes[KV_FIELDS_MAX];
    struct pyr_kv_index definitions[KV_FIELDS_MAX];
    uint32_t index_count;
    char *strings; /* Storage for the names and fields of `definitions`. */
    struct kv_engine_write write;
    struct kv_table *pending; /* The writes of open Kafka transactions, or NULL (kv/pending.h). */
    uint8_t *pending_key;     /* Space for one key of `pending`. */
};

/* A range of keys that a transaction has read. */
struct kv_seen_range {
    struct bytes first;   /* Inclusive lower bound. */
    struct bytes end;     /* Exclusive upper bound; unbounded if empty. */
    uint64_t key_count;   /* Number of keys found, not counting the transaction's own writes. */
    int64_t version_end;  /* Every part of the range was read at this version or a later one. */
    uint64_t *skips_left; /* If not NULL, counts down the dead keys that the check may visit. */
};

/* A scan in progress. Zero it before its first use. Only the engine changes the fields. */
struct kv_scan {
    struct kv_engine *engine;
    struct kv_reader_slot *slot;
    const struct kv_secondary *index; /* The secondary index being scanned, or NULL. */
    struct kv_reader_slot *index_slot;
    struct kv_cursor cursor;
    struct bytes first; /* The bounds and the resume position, as keys of the scanned table. */
    struct bytes end;
    struct bytes after;
    uint8_t *buffer; /* Storage for bounds that had to be computed. */
    bool is_backward;
    bool is_active;
    bool has_started; /* The entry at the cursor has been returned. */
    bool has_pinned;  /* The scan has pinned `slot`, and must unpin it. */
};

/**
 * Initialize the zeroed @engine with an empty table and @index_count secondary @indexes, whose
 * definitions are copied. The caller must call kv_engine_deinit, even after an error.
 *
 * Errors: PYR_ERR_INVALID for a bad index definition; PYR_ERR_NO_MEMORY.
 */
enum pyr_err kv_engine_init(struct kv_engine *engine,
                            const struct kv_table_options *options,
                            const struct pyr_kv_index *indexes,
                            size_t index_count,
                            struct pyr_error *reterr);

/** Free the contents of @engine and zero it. Safe on a zeroed struct. */
void kv_engine_deinit(struct kv_engine *engine);

/** Fill the empty indexes, after a snapshot has been loaded into the table. After
 * PYR_ERR_NO_MEMORY, the engine must be discarded. */
enum pyr_err kv_engine_build_indexes(struct kv_engine *engine, struct pyr_error *reterr);

/** End the load of an engine whose table has the option is_loading; see kv_table_end_load. */
enum pyr_err kv_engine_end_load(struct kv_engine *engine, struct pyr_error *reterr);

/* -- Writing -- */

/** Begin a write of at most @change_count changes, whose records get the timestamp @now_ms. Unless
 * this fails with PYR_ERR_NO_MEMORY, the caller must end the write with kv_engine_confirm or
 * kv_engine_rollback. After an error in any of the steps between, only a rollback is allowed. */
enum pyr_err kv_engine_begin(struct kv_engine *engine,
                             size_t change_count,
                             int64_t now_ms,
                             struct pyr_error *reterr);

/** Fail with PYR_ERR_CONDITION unless @key still has @version, where -1 means that the key does not
 * exist. Call this before staging any change. */
enum pyr_err kv_engine_check_key(struct kv_engine *engine,
                                 struct bytes key,
                                 int64_t version,
                                 struct pyr_error *reterr);

/** Like kv_engine_check_key, for a range of an ordered table. Visits at most one live key more than
 * @seen->key_count, so a host can bound the work by limiting that count and @seen->skips_left. */
enum pyr_err kv_engine_check_range(struct kv_engine *engine,
                                   const struct kv_seen_range *seen,
                                   struct pyr_error *reterr);

/** Check that @change is well formed. Errors: PYR_ERR_INVALID, PYR_ERR_TOO_LARGE. */
enum pyr_err kv_change_validate(const struct pyr_kv_change *change, struct pyr_error *reterr);

/** Validate @change, check its condition, and stage it. Errors: PYR_ERR_INVALID; PYR_ERR_TOO_LARGE;
 * PYR_ERR_CONDITION; PYR_ERR_NO_MEMORY if the table is full. */
enum pyr_err kv_engine_stage(struct kv_engine *engine,
                             const struct pyr_kv_change *change,
                             struct pyr_error *reterr);

/** Like kv_engine_stage, but deleting a missing key has a record too, so the offsets of the write
 * do not show whether the key existed. */
enum pyr_err kv_engine_stage_blind(struct kv_engine *engine,
                                   const struct pyr_kv_change *change,
                                   struct pyr_error *reterr);

/**
 * Stage an increment by @amount of the counter at the key of @change, whose value is ignored. The
 * TTL of @change applies only to a new counter; an existing one keeps its expiry time.
 *
 * Errors: those of kv_engine_stage; PYR_ERR_INVALID if the current value is not a counter;
 * PYR_ERR_OUT_OF_RANGE if the sum would overflow.
 */
enum pyr_err kv_engine_stage_add(struct kv_engine *engine,
                                 const struct pyr_kv_change *change,
                                 int64_t amount,
                                 int64_t *ret_sum,
                                 struct pyr_error *reterr);

/** End the write: the log has accepted its records, and the first one has @version. */
void kv_engine_confirm(struct kv_engine *engine, int64_t version);

/** End the write and undo its changes. */
void kv_engine_rollback(struct kv_engine *engine);

/**
 * Check the next @group_count groups of keys for expiry, or choose keys to evict from a full cache.
 * If any must be deleted, begin a write that stages their tombstones, and return true. Repeated
 * calls cycle through all keys. No write may be in progress.
 */
bool kv_engine_begin_sweep(struct kv_engine *engine, int64_t group_count);

/** Like kv_engine_begin_sweep, but never evict. */
bool kv_engine_begin_expiry(struct kv_engine *engine, int64_t group_count);

/** Make all versions below @version_end visible to readers. Thread-safe. */
void kv_engine_publish(struct kv_engine *engine, int64_t version_end);

/** Free the old versions that no reader can need, and defragment (kv/defragment.h). No write may be
 * in progress. Hosts call this regularly, such as before each write or after each commit. */
void kv_engine_prune(struct kv_engine *engine);

/** Like kv_engine_prune, but decrement *@work_left for each entry, and stop at 0. */
void kv_engine_prune_some(struct kv_engine *engine, int64_t *work_left);

/** Undo the unpublished changes from @version on, as a deposed leader must. The table must be a
 * KV_TABLE_SERVED, and no write may be in progress. Each entry decrements *@work_left. If that
 * reaches 0, or after PYR_ERR_NO_MEMORY, readers are unaffected, but the call must be repeated
 * before the next change. */
enum pyr_err kv_engine_discard(struct kv_engine *engine,
                               int64_t version,
                               int64_t *work_left,
                               struct pyr_error *reterr);

/* -- Applying records of the log -- */

/** Convert @record to @ret_change, which points into it. Returns false if tables ignore the record,
 * because it has no key or a key that is too large. */
bool kv_change_of_record(const struct kv_engine *engine,
                         const struct record_view *record,
                         struct kv_change *ret_change);

/** Apply @change at @version without publishing it. Versions must not decrease, and no write may be
 * in progress. Can fail with PYR_ERR_NO_MEMORY, which leaves the table unchanged. */
enum pyr_err kv_engine_apply_change(struct kv_engine *engine,
                                    const struct kv_change *change,
                                    int64_t version,
                                    struct pyr_error *reterr);

/** Like kv_engine_apply_change, for a @record that is not part of an open Kafka transaction. */
enum pyr_err kv_engine_apply(struct kv_engine *engine,
                             const struct record_view *record,
                             int64_t version,
                             struct pyr_error *reterr);

/**
 * Apply and publish the records of @batches from *@offset_end up to @limit, which may be inside a
 * batch, and advance *@offset_end past them. A record's version is its offset. Parts of a batch are
 * published early to save memory, so the table must have no readers.
 *
 * After an error, of kv_engine_apply or kv_replay_end, the engine must be discarded.
 */
enum pyr_err kv_engine_replay(struct kv_engine *engine,
                              struct bytes batches,
                              int64_t limit,
                              int64_t *offset_end,
                              struct pyr_error *reterr);

/* -- Reading -- */

/** Return the published, live entry of @key, or NULL. It is valid until the engine is next changed
 * or pruned. Threads other than the writer use kv_table_get instead. */
const struct kv_entry *kv_engine_get(const struct kv_engine *engine, struct bytes key);

/**
 * Start a scan of @range, and end the previous use of @scan. Only the bounds, `after`, is_backward
 * and `index` of @range are used, and the memory that they point to must outlive the scan. @slot
 * comes from kv_table_add_reader, and keeps the results valid until kv_table_release.
 *
 * Errors: PYR_ERR_UNSUPPORTED if the table is not ordered; PYR_ERR_NOT_FOUND if there is no such
 * index; PYR_ERR_INVALID for a bad bound; PYR_ERR_BUSY; PYR_ERR_NO_MEMORY.
 */
enum pyr_err kv_scan_begin(struct kv_scan *scan,
                           struct kv_engine *engine,
                           struct kv_reader_slot *slot,
                           const struct pyr_kv_range *range,
                           struct pyr_error *reterr);

/** Narrow the bounds *@first and *@end (unbounded if empty) to the keys that start with @prefix.
 * @out has space for a copy of @prefix. The bounds may point into either afterward. */
void kv_bounds_apply_prefix(struct bytes *first,
                            struct bytes *end,
                            struct bytes prefix,
                            uint8_t *out);

/** Return the next published entry of the table, or NULL at the end. The entry is valid until the
 * next call. The result is also NULL once the scan has used up its slot's skips_left, but the scan
 * then stays active and has a position. */
const struct kv_entry *kv_scan_next(struct kv_scan *scan);

/** Return the position of the entry that kv_scan_next just returned, for use as `after`. It is
 * valid for as long as the entry. If there is no such entry, its data is NULL. */
struct bytes kv_scan_position(const struct kv_scan *scan);

/** Estimate the number of entries within the bounds of @scan, which has not advanced. A small range
 * is counted exactly. */
uint64_t kv_scan_estimate(const struct kv_scan *scan);

/** End @scan and free its memory. Safe on a zeroed struct. */
void kv_scan_end(struct kv_scan *scan);

/* -- Loading a whole log -- */

/** Prepare the new @engine, whose table has the option is_loading, for kv_bulk_load. It must have
 * no readers until kv_bulk_load_finish. */
void kv_bulk_load_begin(struct kv_engine *engine);

/** Like kv_engine_replay, but faster. The checksums of @batches must have been verified. After an
 * error, @engine must be discarded. */
enum pyr_err kv_bulk_load(struct kv_engine *engine,
                          struct bytes batches,
                          int64_t *offset_end,
                          struct pyr_error *reterr);

/** Build the indexes, and publish the records below @offset_end. An ordered table briefly needs 16
 * bytes per key beyond its limit. After PYR_ERR_NO_MEMORY, @engine must be discarded. */
enum pyr_err kv_bulk_load_finish(struct kv_engine *engine,
                                 int64_t offset_end,
                                 struct pyr_error *reterr);
