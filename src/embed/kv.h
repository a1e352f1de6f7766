/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internals of an embedded table, which combines a log with an engine (kv/engine.h).
 *
 * Writers are serialized by the table lock. A writer checks its conditions against the newest
 * state, even if uncommitted. It stages its changes (adds them, hidden from readers), starts the
 * append, and confirms the changes (gives them their log offsets). It releases the lock before
 * waiting for the commit, so that many writers share one fsync, and finally publishes the changes
 * to readers. Readers take no lock, not even to open, to pin or to scan an index.
 *
 *     lock | validate, stage, start append, confirm | unlock, wait for commit, publish
 *
 * A write that fails its condition because of an uncommitted change also waits for that change to
 * commit, so that a crash cannot invalidate the error it returns.
 *
 * Lock order: the table lock, then the store lock, which guards all logs in the data directory.
 *
 * A handle from pyr_kv_connect has only the field `served`. Each public function passes such a
 * handle on to client/table/served.h. Transactions, watch filters and scan limits work on both.
 *
 * Invariants:
 *   EMB-7  Readers of a table see only records that are as durable as the sync policy requires.
 */
#pragma once

#include <pthread.h>
#include <pyralog/kv.h>

#include "client/table/served.h"
#include "embed/kv_children.h"
#include "embed/log.h"
#include "io/fork_guard.h"
#include "io/mutex.h"
#include "kv/engine.h"
#include "partition/log/reader.h"

/* A table that is larger than memory writes batches of at most this size, because reading one value
 * from the log reads its whole batch. That is a little more than the distance between two entries
 * of a segment's index, so that a read finds its batch at such an entry. */
#define KV_BATCH_BYTES_TARGET ((size_t)(5 * KIB))

struct kv_loaded;

/* The state of kv_disk.c. Guarded by the table lock. */
struct kv_disk {
    uint64_t log_bytes;          /* The log's size when it was measured, plus the writes since. */
    uint64_t measured_bytes;     /* That size without those writes. */
    uint64_t preallocated_bytes; /* The disk space that the log held for future writes then. */
    uint64_t kept_bytes;         /* The excess that the last compaction at rest could not remove. */
    uint64_t interval_bytes;     /* The writes after which a snapshot is considered. */
    bool needs_snapshot;         /* Even the compacted log is much larger than a snapshot. */
    bool is_snapshot_requested;  /* The application may have asked for the present snapshot. */
    bool is_running;             /* The background thread has work. */
    bool is_closed;  /* The tombstones that closing writes must not start that thread. */
    bool has_thread; /* That thread was started and must be joined. */
    pthread_t thread;
    pthread_cond_t wake; /* Signaled when the table is being closed. */
};

struct pyr_kv {
    struct served_table *served; /* NULL for an embedded table. */
    bool is_view;                /* A read-only copy of a table, which never changes. */
    struct pyr_kv *base;         /* For a historical view, its table; otherwise NULL. */
    struct io *io;               /* Only for a view, which owns it unless it has a `base`. */
    const uint8_t *fork_mark;    /* Only for a view without a `base`; see io/fork_guard.h. */
    struct pyr_log *log;         /* NULL for a served table, its views, and read-only tables. */
    struct kv_table *table;      /* Same as engine.table. */
    bool is_cache;
    bool is_larger_than_memory;
    uint64_t memory_max; /* Memory limit of the table. */
    int64_t opened_at;   /* Log end offset when the table was opened. */
    bool waits_for_disk; /* Readers see a write only after it is on disk. */
    int64_t offset_end;  /* End offset of the last write. Guarded by the lock. */
    uint64_t accepted;   /* Changes accepted; `rejected` counts the rest. Guarded by `lock`. */
    uint64_t rejected;
    struct io_mutex lock; /* Guards writes to the table. */

    struct kv_engine engine;

    /* Snapshots; see kv_snapshot.c. The counters are guarded by `lock`. */
    pthread_mutex_t snapshot_lock; /* Allows one snapshot at a time. */
    int64_t offset_start;          /* Log start offset when the table was loaded. */
    /* True if the table reflects its whole log: no record was appended to the log without going
     * through the table. */
    bool is_complete;
    bool has_clock;           /* The log has been told to write clock records. */
    int64_t snapshot_version; /* Log offset at which replay starts after loading the snapshot. */
    uint64_t snapshot_bytes;  /* Size of the last snapshot. */
    uint64_t bytes_since_snapshot; /* Bytes written to the log since the last snapshot. */
    struct kv_disk disk;
    atomic_bool is_closing; /* Asks the background thread to stop. */
    struct list watches;    /* Those of its views too. Guarded by `lock`. */

    /* Set until the first write if `definition` is provisional. Changed under `lock`. */
    atomic_bool is_provisional;
    struct log_definition definition;
    _Atomic uint32_t child_counts[KV_CHILD_KINDS];
};

/* The batches that a reader has last read from a segment, which may have its next values too. */
struct kv_value_source {
    struct log_reader segments;
    struct segment_cursor cursor;
    int64_t offset_first;
};

struct pyr_kv_reader {
    const struct kv_table *table; /* Same as kv->table; saves a load on each lookup. */
    struct pyr_kv *kv;
    struct kv_reader_slot *slot; /* Keeps the entries that point lookups return from being freed. */
    struct kv_reader_slot *scan_slot; /* Keeps the entries that scans return from being freed. */
    int64_t pinned_end; /* The result of pyr_kv_pin, or -1 if the reader is not pinned. */
    struct kv_scan scan;
    struct pyr_error scan_error; /* Why the scan ended early, if it did. */
    struct kv_loaded *loaded;    /* Values that the last lookup has read from the log. */
    struct kv_loaded *scan_loaded;
    struct served_reader *served; /* NULL for an embedded table. */
    uint64_t scan_left;           /* Entries that the scan may still return. */
    bool is_keys_only;
    struct kv_value_source source;
};

/** Return the allocator and clock of @kv. */
static inline struct io *kv_io(const struct pyr_kv *kv)
{
    if (kv->is_view) {
        return kv->io;
    }
    return kv->served ? kv->served->client->io : kv->log->store->io;
}

/** Return the number of partitions of @kv. */
static inline uint32_t kv_partition_count(const struct pyr_kv *kv)
{
    return kv->served ? kv->served->partition_count : 1;
}

/** Return whether the error @err of a read of @kv only means that the call must be repeated. */
static inline bool kv_is_waiting(const struct pyr_kv *kv, enum pyr_err err)
{
    return err == PYR_ERR_TIMEOUT && kv->served && kv->served->is_polled;
}

/** Return PYR_ERR_INVALID unless @kv is polled and @delivered is a callback. */
enum pyr_err kv_check_write_start(const struct pyr_kv *kv,
                                  pyr_delivered *delivered,
                                  struct pyr_error *reterr);

/** Return PYR_OK, or PYR_ERR_FORKED in a child of the process that opened @kv. */
static inline enum pyr_err kv_check_fork(const struct pyr_kv *kv, struct pyr_error *reterr)
{
    kv = kv->base ? kv->base : kv;
    if (kv->is_view) {
        return fork_guard_is_owner(kv->fork_mark)
                   ? PYR_OK
                   : err_set(reterr, PYR_ERR_FORKED,
                             "the table was opened by the parent of this process; open it again");
    }
    return kv->served ? api_check_fork(kv->served->client, reterr)
                      : store_check_fork(kv->log->store, reterr);
}

/** Like kv_check_fork, but also return PYR_ERR_INVALID if @kv has no @partition. */
enum pyr_err kv_check_partition(const struct pyr_kv *kv,
                                uint32_t partition,
                                struct pyr_error *reterr);

/** Before the first write to a provisional table, save its definition and start compaction. The
 * caller holds no lock. */
enum pyr_err kv_confirm_definition(struct pyr_kv *kv, struct pyr_error *reterr);

/** Return @err, but PYR_ERR_TABLE_FULL in place of PYR_ERR_NO_MEMORY if the table's limit was the
 * reason. That is so if io_failed_allocations() is still @failures. */
enum pyr_err kv_explain_no_memory(struct io *io,
                                  uint64_t failures,
                                  enum pyr_err err,
                                  struct pyr_error *reterr);

/** Create a view that has no engine yet. Without a @base, it takes over @io if the call succeeds.
 * The caller must close it with pyr_kv_close. */
enum pyr_err kv_view_create(struct io *io,
                            struct pyr_kv *base,
                            struct pyr_kv **ret_view,
                            struct pyr_error *reterr);

/** Give @view an empty table for the records of @log. */
enum pyr_err kv_view_init_engine(struct pyr_kv *view,
                                 const struct pyr_kv_options *options,
                                 struct log_id log,
                                 struct pyr_error *reterr);

/** Acquire the table lock. */
#define kv_lock(kv) io_mutex_lock(&(kv)->lock)

/** Release the table lock. */
#define kv_unlock(kv) io_mutex_unlock(&(kv)->lock)

/** Convert @entry to the public struct pyr_kv_entry. */
static inline void kv_entry_export(const struct kv_entry *entry, struct pyr_kv_entry *ret_entry)
{
    ret_entry->key = entry->data;
    ret_entry->key_bytes = entry->key_bytes;
    ret_entry->value = entry->data + entry->key_bytes;
    ret_entry->value_bytes = entry->value_bytes;
    ret_entry->version = kv_entry_offset(entry);
}

/** Complete @result, from kv_entry_export, by reading its value from the log if it is on disk. The
 * value's memory is added to @list. If the reader that has @slot finds the key deleted meanwhile,
 * the value becomes NULL. The caller must not hold the table lock. */
enum pyr_err kv_load_value(struct pyr_kv_reader *reader,
                           const struct kv_reader_slot *slot,
                           struct kv_loaded **list,
                           struct pyr_kv_entry *result,
                           struct pyr_error *reterr);

/** Free the values in @list. */
void kv_loaded_free(struct pyr_kv *kv, struct kv_loaded **list);

/** Like pyr_kv_reader_open, for a reader that must not read from a replica that is behind. */
enum pyr_err kv_reader_open_current(struct pyr_kv *kv,
                                    struct pyr_kv_reader **ret_reader,
                                    struct pyr_error *reterr);

/** End the current scan of @reader, if any. */
void kv_reader_end_scan(struct pyr_kv_reader *reader);

/** Write like pyr_kv_write, but also fail with PYR_ERR_CONDITION if anything in the read set of
 * @call has changed. */
enum pyr_err kv_write_checked(struct pyr_kv *kv,
                              const struct kv_write_call *call,
                              struct pyr_receipt *ret_receipt,
                              struct pyr_error *reterr);

/** If it is time, start appending tombstones for some expired keys, without waiting for the commit.
 * Return when to call this again, as kv_table_sweep_delay_ms does. */
int64_t kv_delete_expired(struct pyr_kv *kv);

/** Delete the expired keys among the next few thousand, and wait until readers see that. Return
 * false at the end of a pass over all keys, or after an error. The caller holds no lock. */
bool kv_continue_expiry_pass(struct pyr_kv *kv);

/** Initialize the engine from the table's snapshot, with the indexes that @options lists. Returns
 * false, and leaves the engine zeroed, if there is no usable snapshot. */
bool kv_load_snapshot(struct pyr_kv *kv,
                      const struct kv_table_options *table_options,
                      const struct pyr_kv_options *options);

/** Write a snapshot like pyr_kv_snapshot. @is_requested says that the application has asked for it.
 * The caller holds no lock. */
enum pyr_err kv_write_snapshot(struct pyr_kv *kv, bool is_requested, struct pyr_error *reterr);

/** Remove the table's snapshot, if it has one, and let compaction remove the tombstones that were
 * written so far. The caller holds no lock. */
void kv_remove_snapshot(struct pyr_kv *kv);

/** Keep compaction from removing values that a reader may still load from the log. The caller holds
 * the table lock. */
void kv_limit_compaction(struct pyr_kv *kv);

/** Measure the files of the table, which has just been loaded, and start any work that is due. */
void kv_disk_on_open(struct pyr_kv *kv);

/** Count the engine's write, which was just appended, and start any background work that is due.
 * The caller holds the table lock. */
void kv_disk_on_write(struct pyr_kv *kv);

/** Stop the background work, then compact the log if it is oversized, and write a snapshot if that
 * is due. No other call may be in progress. */
void kv_disk_on_close(struct pyr_kv *kv);

/** Let compaction remove the tombstones below @offset, except those that a watch still needs. The
 * caller holds neither the table lock nor the store lock. */
void kv_purge_tombstones(struct pyr_kv *kv, int64_t offset);

/** Return the client's part of @watch, or NULL if its table is embedded. */
struct served_watch *kv_watch_served(const struct pyr_kv_watch *watch);
