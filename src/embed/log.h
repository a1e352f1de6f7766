/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internals of an open embedded log: its open batch, and when that batch is sealed.
 *
 * Records appended while the WAL is busy are collected in one open batch, built in place at the
 * tail of the write cache. Sealing gives the batch its checksum, offsets and WAL entry. With the
 * sync policy `always`, a batch is sealed as soon as the WAL can start a write. With `batch` and
 * `os`, it is sealed when it is full or old enough. An explicit sync seals it in all cases.
 *
 * As an exception under `always`, an asynchronous append lingers briefly even if the WAL is idle.
 * Otherwise a burst of appends would cost two fsyncs: one for the first append, and one for the
 * rest. A multi-record append never spans two WAL entries, so that it is atomic. If it exceeds
 * gather_bytes_max, it is built as several continued batches (record/batch.h) that are sealed
 * together.
 *
 *      log end                  next offset
 *        |  record  record  record  |
 *        +------- open batch -------+
 *
 * Offsets are assigned when a record enters the open batch. Once one of them has been returned to a
 * caller, the batch is never dropped.
 *
 * All state is guarded by the store lock, with one exception. A table whose writes do not wait for
 * the WAL gets its open batch on loan, and then appends to it under the log's own lock. It takes
 * the store lock only once per batch, so the writers of different tables run in parallel. The
 * holder of the store lock recalls the batch before it changes or seals it.
 *
 * Invariants:
 *   EMB-4  An offset that was returned to a caller is never used for a different record.
 *   EMB-6  A read that starts after an append was acknowledged sees that append.
 */
#pragma once

#include "embed/catalog.h"
#include "embed/compress.h"
#include "embed/store.h"
#include "record/builder.h"

struct pyr_log {
    struct pyr_store *store;
    struct partition *partition;
    uint32_t number;                /* Partition number, for receipts. */
    struct pyr_log_options options; /* With the stored options and the defaults filled in. */
    struct list_node store_link;    /* In the store's list of open logs. */
    _Atomic uint32_t reader_count;  /* Readers from pyr_reader_open. */
    bool owns_store;
    bool is_table; /* An open table owns the log, which therefore accepts records without a key. */
    bool is_repairing;       /* A thread is in pyr_log_repair(). */
    size_t gather_bytes_max; /* If not 0, the size limit of a batch; a larger append is divided. */

    /* The open batch. */
    struct builder builder;
    struct compressor compressor;
    bool is_sealed;            /* The batch is sealed, but the WAL has not accepted it yet. */
    size_t sealed_bytes;       /* This includes any continued batches before the open one. */
    int64_t continued_records; /* The records of those batches. */
    enum pyr_err seal_err;     /* Result of the last attempt to submit the batch to the WAL. */
    /* A caller has been given an offset in the open batch, so the batch must not be dropped
     * (EMB-4). */
    bool has_returned_offset;
    struct list_node link; /* In the store's list of logs with an open batch. */
    uint64_t batch_opened_ns;

    /* Guards `builder` while it is on loan. No other lock may be taken while this one is held. */
    pthread_mutex_t loan_lock;
    bool is_on_loan;               /* Written under both locks, so either is enough to read it. */
    struct pyr_receipt loan_start; /* An empty receipt at the first offset of the batch. */
};

/** Return whether @log has an open batch: cache space is reserved and the builder is active. */
static inline bool log_has_open_batch(const struct pyr_log *log)
{
    return list_is_linked(&log->link);
}

/** Format the name @topic-@partition into @ret_name, which holds LOG_NAME_BYTES_MAX bytes. Returns
 * PYR_ERR_INVALID if it is too long. */
enum pyr_err log_format_name(const char *topic,
                             uint32_t partition,
                             char *ret_name,
                             struct pyr_error *reterr);

/** Return PYR_ERR_INVALID if @options are not valid in @store. */
enum pyr_err log_options_check(const struct pyr_store *store,
                               const struct pyr_log_options *options,
                               struct pyr_error *reterr);

/** Open or create the log of @request with exactly the valid @options, whatever its definition
 * says. The caller must close it with log_close. It holds the catalog lock, unless no other thread
 * uses @store. */
enum pyr_err log_attach(struct pyr_store *store,
                        const struct log_request *request,
                        const struct pyr_log_options *options,
                        struct pyr_log **ret_log,
                        struct pyr_error *reterr);

/** Save @definition for the log of @request. If it only records what an earlier version did not, a
 * full disk is no error, and a later open saves it. */
enum pyr_err log_save_definition(struct pyr_store *store,
                                 const struct log_request *request,
                                 const struct log_definition *definition,
                                 struct pyr_error *reterr);

/** Close @log, which may be NULL, like pyr_log_close, but without checking what still uses it. */
enum pyr_err log_close(struct pyr_log *log, struct pyr_error *reterr);

/** Return PYR_ERR_INVALID if @log was opened with for_repair. */
enum pyr_err log_check_writable(const struct pyr_log *log, struct pyr_error *reterr);

/** Like pyr_reader_open, for a reader that the table of @log closes before it closes the log. */
enum pyr_err log_open_own_reader(struct pyr_log *log,
                                 int64_t offset,
                                 struct pyr_reader **ret_reader,
                                 struct pyr_error *reterr);

/** Return the next offset to be assigned. The caller holds the store lock. If the open batch is on
 * loan, the offset may advance even so. */
int64_t log_offset_next(struct pyr_log *log);

/**
 * Close the batch that @log is filling and submit it to the WAL. The caller holds the store lock.
 *
 * On PYR_ERR_BUSY or PYR_ERR_DISK_FULL, the batch is kept and retried later. Can also fail with
 * PYR_ERR_FAILED.
 */
enum pyr_err log_seal(struct pyr_log *log, struct pyr_error *reterr);

/** Wait until all records below @offset_end are as durable as the sync policy requires. The caller
 * holds the store lock, and this function releases it. Returns the errors of store_wait_unlock,
 * with a message. */
enum pyr_err log_wait_ack_unlock(struct pyr_log *log,
                                 int64_t offset_end,
                                 uint64_t deadline_ns,
                                 struct pyr_error *reterr);

/** Discard the open batch of @log after a failure. The caller holds the store lock. */
void log_discard_batch(struct pyr_log *log);

/** Discard the batches that cannot be written to the WAL because the disk is full, except those
 * with a record whose offset was already returned to the application: that append must not fail.
 * The caller holds the store lock. Before releasing it, the caller must check whether any thread
 * that is waiting for an append can now be woken. */
void log_discard_on_disk_full(struct pyr_store *store);

/** Return whether @log has a batch that is closed to new records but cannot be written to the WAL
 * because the disk is full. The caller holds the store's mutex. */
bool log_is_blocked_on_disk_full(const struct pyr_log *log);

/** Close the batch that is being filled, so that its records become readable (EMB-6). This is
 * needed only if the sync policy lets appends return before they reach the disk; otherwise it does
 * nothing. If the WAL is full, this waits for space, unless the disk is full too. The caller holds
 * the store lock, which is released during the wait. */
void log_flush_for_readers(struct pyr_log *log);

/** Make the new @reader fail instead of missing a purged tombstone, even at the log start. */
void log_reader_require_tombstones(struct pyr_reader *reader);

/** Handle a read of @log that has failed with PYR_ERR_CORRUPT at @offset. Return PYR_OK if the WAL
 * had a copy, so that the read can be repeated. Otherwise say in @reterr which records are damaged,
 * if that can be told. Blocks. The caller does not hold the store lock. */
enum pyr_err log_restore_gap(struct pyr_log *log, int64_t offset, struct pyr_error *reterr);

/** Open the backup at @path, and its copy of @log. The caller must pass *@ret_copy to log_close,
 * which closes the backup too. Returns PYR_ERR_FOREIGN if the backup has no such copy. */
enum pyr_err log_open_backup(const struct pyr_log *log,
                             const char *path,
                             struct pyr_log **ret_copy,
                             struct pyr_error *reterr);

/* The event that prompts a check for which batches to seal (close to new records and send to the
 * WAL). */
enum seal_trigger {
    SEAL_TRIGGER_TICK, /* Event loop iteration: close only the batches that are due to be sent. */
    /* A caller is about to block on its append, so close the batch without lingering. */
    SEAL_TRIGGER_WAITER,
    SEAL_TRIGGER_SYNC, /* Explicit sync: seal every batch. */
};

/** Finish (seal) the batches being built in @store, so that they take no more records, and start a
 * WAL flush. @trigger decides which batches are due. The caller holds the store lock. */
void log_seal_ready(struct pyr_store *store, enum seal_trigger trigger);
