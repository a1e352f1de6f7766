/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internals of an embedded table, which combines a log with an in-memory kv_table.
 *
 * Writers are serialized by the table lock. A writer checks its conditions against the newest
 * state, even if uncommitted. It stages its changes (adds them, hidden from readers), starts the
 * append, and confirms the changes (gives them their log offsets). It releases the lock before
 * waiting for the commit, so that many writers share one fsync, and finally publishes the changes
 * to readers. Readers take no lock.
 *
 *     lock | validate, stage, start append, confirm | unlock, wait for commit, publish
 *
 * A write that fails its condition because of an uncommitted change also waits for that change to
 * commit, so that a crash cannot invalidate the error it returns.
 *
 * Lock order: the table lock, then the store lock, which guards all logs in the data directory.
 *
 * Invariants:
 *   EMB-7  Readers of a table see only records that are as durable as the sync policy requires.
 */
#ifndef EMBED_KV_H
#define EMBED_KV_H

#include <pthread.h>
#include <pyralog/kv.h>

#include "embed/log.h"
#include "io/mutex.h"
#include "kv/secondary_index.h"
#include "kv/table.h"

struct pyr_kv {
    struct pyr_log *log;
    struct kv_table *table;
    bool is_cache;
    uint64_t memory_max; /* Memory limit of the table. */
    bool is_historical;  /* This is a read-only view of a table at a past version. */
    int64_t opened_at;   /* Log end offset when the table was opened. */
    bool waits_for_disk; /* Readers see a write only after it is on disk. */
    int64_t offset_end;  /* End offset of the last write. Guarded by the lock. */
    uint64_t accepted;   /* Changes accepted; `rejected` counts the rest. Guarded by `lock`. */
    uint64_t rejected;
    struct io_mutex lock; /* Guards writes to the table, and the registration of its readers. */

    /* Secondary indexes; see kv_secondary.c. */
    struct kv_secondary secondaries[KV_FIELDS_MAX];
    const char *names[KV_FIELDS_MAX];
    uint32_t secondary_count;
    char *index_strings; /* Storage for the index names and field paths. */

    /* Snapshots; see kv_snapshot.c. The counters are guarded by `lock`. */
    pthread_mutex_t snapshot_lock; /* Allows one snapshot at a time. */
    int64_t offset_start;          /* Log start offset when the table was loaded. */
    /* True if the table reflects its whole log: no record was appended to the log without going
     * through the table. */
    bool is_complete;
    int64_t snapshot_version; /* Log offset at which replay starts after loading the snapshot. */
    uint64_t snapshot_bytes;  /* Size of the last snapshot. */
    uint64_t bytes_since_snapshot; /* Bytes written to the log since the last snapshot. */
    pthread_t snapshot_thread;
    bool has_snapshot_thread;    /* The snapshot thread was started and must be joined. */
    atomic_bool is_snapshotting; /* The snapshot thread is running. */
    atomic_bool is_closing;      /* Asks the snapshot thread to stop. */
};

struct pyr_kv_reader {
    const struct kv_table *table; /* Same as kv->table; saves a load on each lookup. */
    struct pyr_kv *kv;
    struct kv_reader_slot *slot; /* Keeps the entries that point lookups return from being freed. */
    struct kv_reader_slot *scan_slot; /* Keeps the entries that scans return from being freed. */
    bool is_pinned;

    /* Scan state; see kv_scan.c. */
    struct kv_cursor cursor;
    struct pyr_kv_range range;
    bool has_started; /* The scan has already returned the entry at its cursor. */
    bool is_scanning;
    uint8_t *prefix_end; /* Smallest key above all keys with the prefix, or NULL. */
    size_t prefix_end_bytes;
    const struct kv_secondary *secondary; /* The secondary index being scanned, or NULL. */
    /* Keeps the entries of the secondary index from being freed during the scan. */
    struct kv_reader_slot *secondary_slot;
    uint8_t *secondary_range; /* The range's bounds, encoded as index keys. */
    /* True if the secondary index scan took its own snapshot of the table, because the reader did
     * not already hold one. */
    bool is_scan_pinned;
};

/* The read set of a transaction; see kv_txn.h. */
struct kv_read_set;

/** Acquire the table lock. */
#define kv_lock(kv) io_mutex_lock(&(kv)->lock)

/** Release the table lock. */
#define kv_unlock(kv) io_mutex_unlock(&(kv)->lock)

/** Account for an append of about @bytes to the table's log, at the offsets given in @receipt, and
 * start a snapshot if one is due. The caller holds the table lock. */
void kv_on_append(struct pyr_kv *kv, const struct pyr_receipt *receipt, uint64_t bytes);

/** Check the next few keys and delete those that have expired, or evict cold keys from a full
 * cache. Returns whether any tombstones were appended; they take effect once the log has committed
 * up to kv->offset_end. The caller holds the table lock, and must not be in the middle of a write
 * to the table. */
bool kv_expire_or_evict(struct pyr_kv *kv);

/** Convert @entry to the public struct pyr_kv_entry. */
static inline void kv_entry_export(const struct kv_entry *entry, struct pyr_kv_entry *ret_entry)
{
    ret_entry->key = entry->data;
    ret_entry->key_bytes = entry->key_bytes;
    ret_entry->value = entry->data + entry->key_bytes;
    ret_entry->value_bytes = entry->value_bytes;
    ret_entry->version = kv_entry_version(entry);
}

/** Make all writes with log offsets below @offset_end visible to readers of the table and its
 * indexes. Thread-safe. */
void kv_publish(struct pyr_kv *kv, int64_t offset_end);

/** Free the old versions of keys that no reader can still need, in the table and its indexes. The
 * caller must hold the table lock. Every tentative write (kv_table_stage) must already have been
 * confirmed or rolled back. */
void kv_prune(struct pyr_kv *kv);

/* -- Secondary indexes (the caller holds the table lock) -- */

/** Build the indexes listed in @options from the table's current contents. The caller must call
 * kv_indexes_close, even after an error. Returns PYR_ERR_INVALID for a bad index definition, or
 * PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err kv_indexes_open(struct pyr_kv *kv,
                                        const struct pyr_kv_options *options,
                                        struct pyr_error *reterr);

/** Free the indexes. Call this before destroying the table. */
void kv_indexes_close(struct pyr_kv *kv);

/** Tentatively apply @change to all secondary indexes. @older is the key's newest entry before the
 * change, or NULL. @ret_staged has one element per index, and must be rolled back even after an
 * error. */
MUST_CHECK enum pyr_err kv_indexes_stage(struct pyr_kv *kv,
                                         const struct kv_entry *older,
                                         const struct kv_change *change,
                                         struct kv_secondary_staged *ret_staged,
                                         struct pyr_error *reterr);

/** Give the pending secondary index entries in @staged their @version, the log offset of the
 * write. */
void kv_indexes_confirm(struct pyr_kv *kv,
                        const struct kv_secondary_staged *staged,
                        int64_t version);

/** Roll back the index entries in @staged, which must be the most recently staged ones. */
void kv_indexes_rollback(struct pyr_kv *kv, const struct kv_secondary_staged *staged);

/* -- Scans -- */

/** End the current scan of @reader, if any. The caller must not hold the table lock. */
void kv_scan_end(struct pyr_kv_reader *reader);

/** Return the inclusive lower bound of the current scan. */
struct bytes kv_range_first(const struct pyr_kv_reader *reader);

/** Return the key at which the current scan ends (exclusive). An empty key means that the scan has
 * no upper bound. */
struct bytes kv_range_end(const struct pyr_kv_reader *reader);

/** Write like pyr_kv_write, but also fail with PYR_ERR_CONDITION if anything in the read set @reads
 * (which may be NULL) has changed. */
MUST_CHECK enum pyr_err kv_write_checked(struct pyr_kv *kv,
                                         const struct kv_read_set *reads,
                                         const struct pyr_kv_write *writes,
                                         size_t count,
                                         struct pyr_receipt *ret_receipt,
                                         struct pyr_error *reterr);

/** Load the table from its snapshot. Returns false if there is no usable snapshot. */
bool kv_load_snapshot(struct pyr_kv *kv, const struct kv_table_options *options);

/** Start a background snapshot if enough has been written since the last one. The caller holds the
 * table lock. */
void kv_snapshot_if_due(struct pyr_kv *kv);

/** Cancel any background snapshot, and write a final snapshot if enough was written to the log
 * since the last one. No other call may be in progress. */
void kv_snapshot_on_close(struct pyr_kv *kv);

#endif /* EMBED_KV_H */
