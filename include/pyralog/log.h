/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The embedded log API: stores, logs and readers that run inside the application, without a
 * network.
 */
#ifndef PYRALOG_LOG_H
#define PYRALOG_LOG_H

#include <pyralog/base.h>
#include <stdio.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * -- Embedded log --
 *
 * A store is a directory that holds one or more logs. Multiple threads can append to and read from
 * the same log. The library installs no signal handlers, changes no process-wide state, never
 * prints and never exits the process.
 *
 *     struct pyr_error error;
 *     struct pyr_log *log;
 *     if (pyr_log_open("./data", NULL, &log, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *         return 1;
 *     }
 *     struct pyr_record record = {.value = "hello", .value_bytes = 5};
 *     struct pyr_receipt receipt;
 *     if (pyr_log_append(log, &record, &receipt, &error) == PYR_OK) {
 *         printf("offset %lld, on stable storage: %u\n", (long long)receipt.offset,
 *                receipt.replicas_durable);
 *     }
 *     if (pyr_log_close(log, &error) != PYR_OK) {
 *         fprintf(stderr, "%s\n", error.message);
 *     }
 *
 * A store remembers whether each log is a table (kv.h), and the options that decide which of its
 * records are kept. Opening a log never changes them, unless replace_options is set. Retention and
 * compaction run in the background, for every log that has been opened since the store was, even if
 * the log has been closed again. Retention never deletes the active segment.
 *
 * Close a handle after those that were opened from it. Otherwise the close function returns
 * PYR_ERR_INVALID, says what is still open, and leaves the handle open. After any other result, the
 * handle is gone. Closing NULL does nothing. No other call on the handle may be in progress.
 *
 * An open store follows its directory if that is renamed, and ignores chdir(). The library's
 * threads block all signals. A forked child does not inherit the store's lock. There, every
 * function that can fail returns PYR_ERR_FORKED, except that an open reader of a table still sees
 * the keys in memory, and closing has no effect. A write that would exceed RLIMIT_FSIZE is treated
 * as a full disk, and does not raise SIGXFSZ.
 */

/* The I/O backend used to write files. */
enum pyr_backend {
    PYR_BACKEND_AUTO = 0,  /* io_uring if available, otherwise POSIX. */
    PYR_BACKEND_POSIX = 1, /* pwritev2. */
    PYR_BACKEND_URING = 2, /* io_uring; opening fails if it is unavailable. */
};

/* Options for pyr_store_open. In each field, 0 selects the default. */
struct pyr_store_options {
    enum pyr_backend backend;
    bool must_exist;        /* Fail with PYR_ERR_NOT_FOUND instead of creating a new store. */
    bool without_cache;     /* Write each append to its segment immediately. */
    bool accept_clock_step; /* Let past steps of the system clock age the data. */
    /* Size of the cache of recent appends, flushed or not. Default: 256 MiB. */
    uint64_t cache_bytes_max;
    /* Time until a cached append is flushed to its segment, or PYR_OFF for no delay. A shard with
     * many active logs waits this long for every 16 of them, up to 30 seconds. Default: 1000. */
    int32_t max_buffer_time_ms;
    uint32_t wal_files_max;  /* Maximum WAL files. Full files are checkpointed and reused. */
    uint64_t wal_file_bytes; /* Size of each WAL file. By default, the size follows the load. */
    /* Read rate of the background scrub, or PYR_OFF for no scrub. Default: 4 MiB per second. */
    int64_t scrub_bytes_per_s;
    /* Time between the starts of two scrub passes, or PYR_OFF for no pause. Default: a week. */
    int64_t scrub_interval_ms;
    uint64_t compaction_bytes_per_s; /* Read rate limit of compaction. Default: no limit. */
    int32_t slow_request_ms;         /* Threshold of the slow log, or PYR_OFF. Default: 100. */

    /* The store remembers the next two. 0 keeps the stored value, and any other replaces it. */

    /* Number of shards, each with its own WAL and a share of the logs. A new store has one. Another
     * number reshards the store; see pyr_store_open. */
    uint32_t shards;
    /* How long a deleted log can be restored, counting only time that the store is open, or PYR_OFF
     * for not at all. In a new store, this is an hour. */
    int64_t delete_grace_ms;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
};

/* Options for opening a log. In each field, 0 selects the default. */
struct pyr_log_options {
    enum pyr_sync sync;
    uint32_t sync_interval_ms; /* PYR_SYNC_BATCH: maximum time until a sync. Default: 5. */
    enum pyr_compression compression;
    bool write_through; /* PYR_SYNC_OS: write each append to the kernel before returning. */
    bool sync_on_write; /* Sync the segment before an append returns. Requires without_cache. */
    bool use_mmap;      /* Read with mmap. Risks SIGBUS if another process truncates the files. */
    bool must_exist;    /* Fail with PYR_ERR_NOT_FOUND instead of creating a new log. */
    /* Open an existing log, or the log of a table, only to read it, back it up or repair it.
     * Changes fail, the stored options are ignored, and no retention or compaction starts. */
    bool for_repair;
    const struct pyr_store_options *store; /* Store options for pyr_log_open, or NULL. */

    /* The store remembers the fields after the next one. For an existing log, 0 selects the stored
     * value, and a different value is refused with PYR_ERR_INVALID. */

    bool replace_options;     /* Replace all of the stored options, as if the log were new. */
    bool is_compacted;        /* Compact the log: keep only the latest record for each key. */
    uint64_t segment_bytes;   /* Maximum segment size, capped at 4 GiB - 1. Default: 1 GiB. */
    uint64_t segment_ms;      /* Roll the active segment at this age. Default: PYR_FOREVER. */
    uint64_t retention_ms;    /* Keep segments this long after an append. Default: PYR_FOREVER. */
    uint64_t retention_bytes; /* Delete the oldest segments above this. Default: PYR_FOREVER. */
    struct pyr_compaction compaction; /* Applies if is_compacted is set. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
};

/* A position in a log: the base offset of a segment, and the offset of a record in it. */
struct pyr_position {
    int64_t segment;
    int64_t offset;
};

/* A report of the recovery that ran when a store was opened. */
struct pyr_recovery {
    uint32_t partitions;
    uint64_t segments;        /* Segment files opened. */
    uint64_t batches;         /* Valid batches replayed from the WAL. */
    uint64_t records;         /* Records replayed from the WAL. */
    uint64_t bytes_scanned;   /* Bytes read from the WAL and from segments. */
    uint64_t bytes_truncated; /* Bytes of torn writes truncated. None had been acknowledged. */
    uint64_t indexes_rebuilt;
    uint64_t quarantined; /* Unexpected files moved to quarantine/. */
    uint64_t duration_us;
    bool was_clean;            /* The previous shutdown was clean. */
    char truncate_reason[160]; /* Why data was truncated; empty if none was. */
    /* Space for future fields. */
    uint64_t reserved[8];
};

/* Statistics of a log. */
struct pyr_log_stats {
    int64_t offset_first;     /* Log start offset. */
    int64_t offset_end;       /* Log end offset: the last appended offset plus one. */
    int64_t offset_committed; /* Records below this offset are visible to readers. */
    int64_t offset_durable;   /* Records below this offset are on stable storage. */
    int64_t segment;          /* Base offset of the active segment. */
    uint64_t segment_bytes;   /* Size of the active segment, including unflushed data. */
    uint64_t segments;
    uint64_t bytes; /* Total size of all segments. */
    uint64_t cache_bytes;
    uint64_t appends_waiting;   /* Number of times an append had to wait for buffer space. */
    bool has_failed;            /* An fsync failed; see pyr_log_append. */
    uint64_t scrub_passes;      /* Completed background scrub passes over this log. */
    uint64_t scrub_bytes;       /* Bytes read by the scrub. */
    uint64_t scrub_corruptions; /* Corrupt segments found by the scrub, counted once per pass. */
    uint64_t scrub_errors;      /* Segments that the scrub could not read. */
    int64_t corrupt_segment;    /* Base offset of the first corrupt or unreadable segment, or -1. */
    int64_t corrupt_offset;     /* First unreadable offset in corrupt_segment. */
    uint64_t compress_input_bytes; /* Bytes passed to the compressor since the log was opened. */
    /* Bytes stored for compress_input_bytes, including batches that were left uncompressed. */
    uint64_t compress_output_bytes;
    uint64_t compress_ns; /* CPU time spent compressing. */
    /* Space for future fields. */
    uint64_t reserved[16];
};

/* Statistics of a store, since it was opened. */
struct pyr_store_stats {
    uint64_t logs;
    uint32_t shards;
    uint64_t logs_deleted; /* Deleted logs that can still be restored. */
    /* Completed scrub passes over all logs. For the other scrub counters, see pyr_log_stats. */
    uint64_t scrub_passes;
    uint64_t scrub_bytes;
    uint64_t scrub_corruptions;
    uint64_t scrub_errors;
    /* Log, file, position and offset of the first corruption or read error that the scrub found;
     * empty if none. */
    char scrub_first_error[320];
    /* Space for future fields. */
    uint64_t reserved[16];
};

/* Options for pyr_log_repair. A zeroed struct selects the defaults. */
struct pyr_repair_options {
    const char *backup; /* The directory of a backup from pyr_log_backup, or NULL. */
    bool accept_loss;   /* Drop the damaged records of which there is no copy. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[8];
};

/* The result of pyr_log_repair. */
struct pyr_repair {
    int64_t records_filled; /* Damaged records that were taken from the backup. */
    int64_t records_lost;   /* Damaged records that were dropped. */
    int64_t offset_first;   /* The first dropped record, if there is one. */
    int64_t offset_end;     /* The offset after the last dropped record. */
    /* Space for future fields. */
    uint64_t reserved[8];
};

struct pyr_store;
struct pyr_log;
struct pyr_reader;

/**
 * Open the store in the directory @path, creating it if it does not exist. Blocks while it recovers
 * from a crash.
 *
 * @options may be NULL. The caller must close the store with pyr_store_close.
 *
 * If options->shards differs from the store's number of shards, the store is resharded: it is
 * recovered, all data is flushed to segments, new WALs are created, and the new number is stored
 * last. A crash leaves the store with the old or the new number, and with all of its records. An
 * error before the last step, such as PYR_ERR_DISK_FULL, leaves the store as it was. Resharding
 * restarts the grace periods of deleted logs and the current scrub pass.
 *
 * Errors that leave the directory unchanged:
 *   PYR_ERR_LOCKED       Another handle or process has the store open.
 *   PYR_ERR_CORRUPT      Acknowledged data cannot be read.
 *   PYR_ERR_FOREIGN      The directory contains something other than this kind of store.
 *   PYR_ERR_INVALID      More than 64 shards were requested.
 *   PYR_ERR_UNSUPPORTED  The store has more than 64 shards, and no other number was requested.
 */
PYR_API enum pyr_err pyr_store_open(const char *path,
                                    const struct pyr_store_options *options,
                                    struct pyr_store **ret_store,
                                    struct pyr_error *reterr);

/** Flush the cache and close @store. This loses no records, because closing a log or table has
 * synced it. Returns PYR_ERR_INVALID if one of those is still open. */
PYR_API enum pyr_err pyr_store_close(struct pyr_store *store, struct pyr_error *reterr);

/** Fill @ret_recovery with the report of the recovery that ran when @store was opened.
 * Thread-safe. */
PYR_API void pyr_store_recovery(struct pyr_store *store, struct pyr_recovery *ret_recovery);

/** Return a description of how @store writes, such as "uring, O_DIRECT, RWF_DSYNC". The string is
 * valid until the store is closed. */
PYR_API const char *pyr_store_describe(struct pyr_store *store);

/**
 * Fill @ret_stat with the statistics of @store, or with zeros in a forked child. Thread-safe.
 *
 * The background scrub periodically rereads all logs at a low rate, bypassing the page cache, to
 * detect corruption while another copy of the data may still exist. It only counts corruption and
 * does not modify any file. A reader that reaches corrupt data gets PYR_ERR_CORRUPT. The scrub
 * starts or resumes a minute after the store is opened, and pauses while appends wait for the disk.
 */
PYR_API void pyr_store_stat(struct pyr_store *store, struct pyr_store_stats *ret_stat);

/**
 * Write the metrics of @store to @out in the Prometheus text format, and flush @out. Thread-safe.
 *
 * The text is the same as a node's /metrics, without the metrics of requests, replication and
 * consumer groups. Returns PYR_ERR_IO if @out reports an error, or PYR_ERR_NO_MEMORY.
 */
PYR_API enum pyr_err pyr_store_write_metrics(struct pyr_store *store,
                                             FILE *out,
                                             struct pyr_error *reterr);

/**
 * Write the slow log of @store to @out, in the JSON of a node's /debug/slow. Thread-safe.
 *
 * The slow log lists the appends, table writes and syncs that waited for the disk for at least
 * slow_request_ms, and where that time went. Errors: those of pyr_store_write_metrics.
 */
PYR_API enum pyr_err pyr_store_write_slow_log(struct pyr_store *store,
                                              FILE *out,
                                              struct pyr_error *reterr);

/**
 * Open the log @topic-@partition in @store, creating it if it does not exist.
 *
 * @options may be NULL. The caller must close the log with pyr_log_close.
 *
 * Version 0.5.0 and earlier stored no options. Such a log keeps all of its records until it is
 * first opened with any of those options, which are then stored.
 *
 * Errors, none of which changes the log:
 *   PYR_ERR_LOCKED     The log is already open.
 *   PYR_ERR_NOT_FOUND  There is no such log, and must_exist or for_repair is set.
 *   PYR_ERR_INVALID    The log is a table, or an option is invalid or differs from the stored one.
 *   PYR_ERR_CORRUPT    The stored options are damaged. Give them again, with replace_options.
 */
PYR_API enum pyr_err pyr_store_open_log(struct pyr_store *store,
                                        const char *topic,
                                        uint32_t partition,
                                        const struct pyr_log_options *options,
                                        struct pyr_log **ret_log,
                                        struct pyr_error *reterr);

/**
 * Delete the log @topic-@partition. The deletion is immediate and durable, and the name can be
 * reused. Blocks. Thread-safe.
 *
 * The log's directory is renamed, and is removed after the store has been open for another
 * delete_grace_ms. Until then, pyr_store_restore_log can undo the deletion. If the log is open,
 * appends and reads on it return PYR_ERR_CLOSED, and the handle must still be closed. Records that
 * a reader has already returned stay valid.
 *
 * Errors: PYR_ERR_NOT_FOUND if there is no such log; PYR_ERR_LOCKED if it is open as a table;
 * PYR_ERR_DISK_FULL if its buffered records cannot be flushed. On error, the log is unchanged.
 */
PYR_API enum pyr_err pyr_store_delete_log(struct pyr_store *store,
                                          const char *topic,
                                          uint32_t partition,
                                          struct pyr_error *reterr);

/**
 * Restore the deleted log @topic-@partition with its records and options. For a dropped table, pass
 * its name and 0. Blocks. Thread-safe.
 *
 * If several logs with this name were deleted, @log_id selects one: it is the 32 hexadecimal digits
 * in the name of the log's directory. Otherwise @log_id may be NULL.
 *
 * Errors: PYR_ERR_EXISTS if the name is in use again; PYR_ERR_NOT_FOUND if there is no such deleted
 * log, or its grace period has ended; PYR_ERR_CONDITION if several logs match.
 */
PYR_API enum pyr_err pyr_store_restore_log(struct pyr_store *store,
                                           const char *topic,
                                           uint32_t partition,
                                           const char *log_id,
                                           struct pyr_error *reterr);

/** Open a store with a single log in the directory @path. This combines pyr_store_open and
 * pyr_store_open_log, and returns the errors of both. Closing the log also closes the store. */
PYR_API enum pyr_err pyr_log_open(const char *path,
                                  const struct pyr_log_options *options,
                                  struct pyr_log **ret_log,
                                  struct pyr_error *reterr);

/**
 * Sync all appended records and close @log. If the disk is full, this waits up to one second for
 * space. To wait longer, repeat pyr_log_sync first.
 *
 * Errors:
 *   PYR_ERR_INVALID  A reader is open, or @log belongs to a table. @log stays open.
 *   PYR_ERR_FAILED   @log is closed, but its last records could not be synced, and may be lost.
 *                    With the sync policies `batch` and `os`, they may have been acknowledged.
 */
PYR_API enum pyr_err pyr_log_close(struct pyr_log *log, struct pyr_error *reterr);

/** Return the store that contains @log. */
PYR_API struct pyr_store *pyr_log_store(struct pyr_log *log);

/**
 * Append one record, and wait until it is as durable as the log's sync policy requires.
 * @ret_receipt may be NULL. Thread-safe.
 *
 * Errors:
 *   PYR_ERR_TOO_LARGE  The batch exceeds 16 MiB.
 *   PYR_ERR_INVALID    A record is invalid, such as one without a key for a compacted log.
 *   PYR_ERR_DISK_FULL  Nothing was appended. Retry later.
 *   PYR_ERR_FAILED     An fsync failed, and the record may or may not be durable. Reads still work,
 *                      but appends fail until the store is closed and reopened.
 */
PYR_API enum pyr_err pyr_log_append(struct pyr_log *log,
                                    const struct pyr_record *record,
                                    struct pyr_receipt *ret_receipt,
                                    struct pyr_error *reterr);

/** Append @count records as one atomic batch: a crash keeps all of them or none. Otherwise like
 * pyr_log_append. */
PYR_API enum pyr_err pyr_log_append_batch(struct pyr_log *log,
                                          const struct pyr_record *records,
                                          size_t count,
                                          struct pyr_receipt *ret_receipt,
                                          struct pyr_error *reterr);

/**
 * Append like pyr_log_append_batch, but only if the log has no record at or after @expected_end.
 * Pass the offset_end of the last receipt, or the offset of the last record read plus one.
 *
 * Returns PYR_ERR_CONDITION if there is a newer record. In that case, read the new records (which
 * may not be committed yet) and decide whether to retry.
 */
PYR_API enum pyr_err pyr_log_append_if(struct pyr_log *log,
                                       int64_t expected_end,
                                       const struct pyr_record *records,
                                       size_t count,
                                       struct pyr_receipt *ret_receipt,
                                       struct pyr_error *reterr);

/** Append @count records as one batch, without waiting for them to become durable. The records are
 * copied. To wait for them, pass the receipt's offset_end to pyr_log_wait. Blocks only while the
 * log's buffer is full. Otherwise like pyr_log_append. */
PYR_API enum pyr_err pyr_log_append_start(struct pyr_log *log,
                                          const struct pyr_record *records,
                                          size_t count,
                                          struct pyr_receipt *ret_receipt,
                                          struct pyr_error *reterr);

/** Wait up to @timeout_ms (forever if negative) until all records below @offset_end are as durable
 * as the log's sync policy requires. Returns PYR_ERR_TIMEOUT on timeout, or PYR_ERR_FAILED if they
 * never will be. Thread-safe. */
PYR_API enum pyr_err pyr_log_wait(struct pyr_log *log,
                                  int64_t offset_end,
                                  int64_t timeout_ms,
                                  struct pyr_error *reterr);

/**
 * Sync all records appended so far to stable storage, regardless of the sync policy. Blocks.
 * Thread-safe.
 *
 * Returns PYR_ERR_DISK_FULL if some records are still only in memory. The message gives their
 * offsets, and the log keeps trying to write them.
 */
PYR_API enum pyr_err pyr_log_sync(struct pyr_log *log, struct pyr_error *reterr);

/** Fill @ret_stat with the statistics of @log. In a forked child, has_failed is set and all other
 * fields are zero. Thread-safe. */
PYR_API void pyr_log_stat(struct pyr_log *log, struct pyr_log_stats *ret_stat);

/** Advance the log start offset to @offset, and delete the segments that are entirely below it.
 * Takes effect immediately and is crash-safe. Returns PYR_ERR_OUT_OF_RANGE if @offset is past the
 * committed offset. Thread-safe. */
PYR_API enum pyr_err pyr_log_delete_before(struct pyr_log *log,
                                           int64_t offset,
                                           struct pyr_error *reterr);

/**
 * Copy @log, with its offsets, into the store in the directory @path, while other threads keep
 * using it. For a table, pass pyr_kv_log(). Blocks. Thread-safe.
 *
 * The store is created if needed, and can hold the copies of many logs. Only the records that the
 * copy lacks are copied, so calling this again updates a backup or resumes an interrupted one. On
 * success, the copy durably has every record that was appended before the call, and the same log
 * start offset and stored options. To restore, open that store in place of the original.
 *
 * Errors: those of pyr_store_open and pyr_log_append, and:
 *   PYR_ERR_FOREIGN       @path has a copy of a different log with the same name.
 *   PYR_ERR_OUT_OF_RANGE  Compaction has removed tombstones that the copy lacks; use a new
 *                         directory. Or records were deleted during the call; retry.
 */
PYR_API enum pyr_err pyr_log_backup(struct pyr_log *log,
                                    const char *path,
                                    struct pyr_error *reterr);

/**
 * Read all of @log, and repair its damage, while other threads keep using it. @options and
 * @ret_repair may be NULL. Blocks. Thread-safe.
 *
 * Damaged records are taken from the WAL if they are recent, and otherwise from options->backup.
 * With options->accept_loss, the others are dropped, and readers then skip their offsets. All other
 * records keep their offsets, and the damaged bytes are moved to the log's quarantine/ directory.
 * The disk needs space for a copy of one segment.
 *
 * To repair a table, close it, and open its log with pyr_store_open_log, with the table's name,
 * partition 0 and for_repair. A key whose latest record is dropped gets its previous value again.
 *
 * Errors: those of pyr_store_open for the backup, and:
 *   PYR_ERR_CORRUPT      Damaged records without a copy remain. The message gives their offsets.
 *   PYR_ERR_FOREIGN      The backup has no copy of this log.
 *   PYR_ERR_UNSUPPORTED  The damaged part was compacted, so the backup cannot be used for it. With
 *                        accept_loss, its damaged records are dropped instead. Most of a table's
 *                        log counts as compacted, even if no key was overwritten.
 *   PYR_ERR_LOCKED       @log belongs to an open table, or another thread is repairing it.
 */
PYR_API enum pyr_err pyr_log_repair(struct pyr_log *log,
                                    const struct pyr_repair_options *options,
                                    struct pyr_repair *ret_repair,
                                    struct pyr_error *reterr);

/** Find the first record with a timestamp at or after @timestamp_ms. If there is none,
 * @ret_position is the end of the log. */
PYR_API enum pyr_err pyr_log_find_time(struct pyr_log *log,
                                       int64_t timestamp_ms,
                                       struct pyr_position *ret_position,
                                       struct pyr_error *reterr);

/**
 * Open a reader at @offset, which may also be PYR_READ_FIRST or PYR_READ_END. The caller must close
 * it with pyr_reader_close. A reader is not thread-safe.
 *
 * Returns PYR_ERR_OUT_OF_RANGE if @offset is before the log start or past the log end, or in the
 * cases described at pyr_reader_next.
 */
PYR_API enum pyr_err pyr_reader_open(struct pyr_log *log,
                                     int64_t offset,
                                     struct pyr_reader **ret_reader,
                                     struct pyr_error *reterr);

/** Close @reader, which invalidates all records that it returned. Does nothing if @reader is
 * NULL. */
PYR_API void pyr_reader_close(struct pyr_reader *reader);

/**
 * Return the next record. At the end of the log, wait up to @timeout_ms for one (forever if
 * negative). @ret_record points into the reader's memory, and is valid until the next call on this
 * reader.
 *
 * Errors:
 *   PYR_ERR_TIMEOUT       No record arrived in time.
 *   PYR_ERR_CORRUPT       The next records are damaged; the message gives their offsets. The reader
 *                         stays before them. Seek past them, or call pyr_log_repair.
 *   PYR_ERR_OUT_OF_RANGE  The next records have been deleted. In a compacted log, this also occurs
 *                         if compaction removed tombstones for keys that the reader may have seen:
 *                         discard the derived state and seek to PYR_READ_FIRST.
 */
PYR_API enum pyr_err pyr_reader_next(struct pyr_reader *reader,
                                     int64_t timeout_ms,
                                     struct pyr_record *ret_record,
                                     struct pyr_error *reterr);

/** Return the next one or more complete record batches in Kafka's format, for applications that
 * parse or forward batches themselves. *@ret_data is valid until the next call on this reader.
 * Errors: those of pyr_reader_next. */
PYR_API enum pyr_err pyr_reader_next_bytes(struct pyr_reader *reader,
                                           int64_t timeout_ms,
                                           const void **ret_data,
                                           size_t *ret_bytes,
                                           struct pyr_error *reterr);

/** Move @reader to @offset. Accepts the same offsets and returns the same errors as
 * pyr_reader_open. */
PYR_API enum pyr_err pyr_reader_seek(struct pyr_reader *reader,
                                     int64_t offset,
                                     struct pyr_error *reterr);

/** Return the position of the next record that @reader will read. */
PYR_API struct pyr_position pyr_reader_position(const struct pyr_reader *reader);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_LOG_H */
