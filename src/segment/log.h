/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A partition's log on disk: its list of segments and the operations on them.
 *
 * The owner (the event loop thread) holds all in-memory state and never blocks. Each file operation
 * is three calls on a caller-provided job struct:
 *
 *   plan    owner       copies its inputs into the job, or returns PYR_ERR_BUSY
 *   run     any thread  does the blocking I/O; touches only the job
 *   apply   owner       updates the log; must follow every successful plan
 *
 * An append or a sync can run in steps instead, which leave the data writes and the fsyncs of the
 * active segment to the caller's event loop.
 *
 * jobs.h decides which jobs may run at the same time. Any number of readers may run with them,
 * except during an install.
 *
 * The log end is what has been written to the files; the synced end is what is durable and goes
 * into the next checkpoint as the recovery point. After a crash, opening the log truncates to the
 * recovery point or, if allowed, keeps valid batches beyond it.
 *
 * A job that fails on a full disk, or for lack of memory or file descriptors (both are
 * PYR_ERR_NO_MEMORY), changes nothing and can be retried. Corruption is reported as
 * PYR_ERR_CORRUPT, never returned as data. See docs/internals/segment.md.
 *
 * Invariants:
 *   SEG-6  After a failed write or sync, the log rejects all appends and syncs. Reads
 *          continue. The only exception is a write into an unreadable block (SEG-19).
 *   SEG-7  Each segment starts at the offset where the previous one ends, and continues that
 *          segment's running hash of the log's batches.
 *   SEG-8  The offset up to which a log's segments count as synced is never beyond the log end. It
 *          also never moves past a full segment until that segment is sealed.
 */
#pragma once

#include "io/io.h"
#include "record/offset.h"
#include "segment/data_writer.h"
#include "segment/file_cache.h"
#include "segment/segment.h"

struct segment_log;
struct direct_reader;
struct segment_copies;

/* Optional protection against SIGBUS when a memory-mapped segment cannot be read. An application
 * that embeds the library does not get it, because the library installs no signal handlers
 * (docs/reference/durability.md). */
struct segment_guard {
    /** Fill @to from the mapped memory @from, stopping at the first unreadable page. Return the
     * number of bytes copied. Thread-safe. */
    size_t (*copy)(const struct segment_guard *guard, struct bytes_mut to, const uint8_t *from);
};

struct segment_log_options {
    struct io *io;            /* Must outlive the log. */
    struct file_cache *files; /* Shared cache of open files; must outlive the log. */
    const char *dir;          /* Copied. */
    struct log_id log;        /* The expected log id. */
    /* Maximum segment size. 0 or a value above SEGMENT_BYTES_MAX means SEGMENT_BYTES_MAX. */
    int64_t segment_bytes_max;
    /* Age at which a segment rolls, measured by the clock_ms argument of segment_append_plan. 0
     * means unlimited. */
    int64_t segment_age_max_ms;
    uint32_t epochs_max; /* Leader epochs to remember; 0: SEGMENT_EPOCHS_MAX. */
    bool use_mmap;       /* Read through mmap. */
    /* Optional SIGBUS protection for reads of mapped files; must outlive the log. */
    const struct segment_guard *guard;
};

/* The segment boundaries that a checkpoint records, because damaged indexes could lose them. */
enum segment_boundary {
    BOUNDARY_FIRST,       /* The start of the segment that holds the log start offset. */
    BOUNDARY_UNCOMPACTED, /* The start of the segment that follows the last compacted one. */
    BOUNDARY_END,         /* The recovery point. */
    BOUNDARY_COUNT,
};

/* The input to a log's recovery: the offset range that the checkpoint or WAL says is durable, and
 * options. */
struct recovery_point {
    int64_t offset_start; /* Log start offset. Segments entirely below it are deleted. */
    int64_t offset_end; /* Recovery requires all data below this offset to be present and intact. */
    /* The log was emptied to restart at offset_end (segment_log_reset), so existing files are
     * obsolete. */
    bool is_reset;
    /* If true, recovery checks that the log's running hash and leader epoch at offset_end equal
     * `digest` and `epoch`. */
    bool has_end_digest;
    uint64_t digest;
    int32_t epoch;
    int64_t internal_count; /* Internal entries before offset_end. */
    int64_t timestamp_max;  /* As in struct segment_end, or 0 if it is unknown. */
    /* The time to assign to batches whose index entries have to be rebuilt. It is 0 for a
     * replicated log, because such a log records the time in its own control batches. */
    int64_t clock_ms;
    bool has_empty_segment; /* A new segment was started at offset_end; keep it, even if empty. */
    /* If a sealed segment's .log file is short or missing, extend it to its expected size, so that
     * it can be repaired from another replica. */
    bool may_repair;
    /* The log's state at some boundaries. Those that are unknown have the offset 0. */
    struct digest_entry boundaries[BOUNDARY_COUNT];
    bool is_only_copy; /* No other replica could supply a segment again. */
    bool has_damage;   /* The log had damage that it could not repair. */
    /* The size of the .log file at offset_end, the base offset of that segment, and the log's
     * epochs. With these, recovery keeps a damaged segment, and reconstructs a missing one. */
    uint32_t position;
    int64_t segment_base;
    const struct segment_epoch *epochs;
    size_t epoch_count;
    const struct segment_copies *copies; /* Required with `boundaries`. */
    int64_t cleaned_to;                  /* Compaction has processed the offsets below this one. */
    struct bytes versions;               /* From segment_log_versions(). */
    /* Leave the bytes past the recovery point in the file, because WAL replay may need them
     * (segment/bypass.h). The caller calls segment_log_trim() afterward. */
    bool keeps_tail;
    bool has_no_dir; /* The log is empty, and the caller creates its directory before appending. */
};

/* Recovery statistics. */
struct segment_report {
    uint64_t segments;
    uint64_t batches;         /* Batches that recovery read and found valid. */
    uint64_t records;         /* Records in the valid batches. */
    uint64_t bytes_scanned;   /* Bytes of .log files read. */
    uint64_t bytes_truncated; /* Bytes cut off after the last valid batch. */
    uint64_t indexes_rebuilt;
    /* Files deleted for being below the log start, past its end, or left by interrupted jobs. */
    uint64_t files_removed;
    uint64_t quarantined;      /* Unrecognized files moved to quarantine/. */
    char quarantined_name[64]; /* Name of the first quarantined file. */
    uint64_t quarantine_total; /* Total files in quarantine/. */
    uint32_t stale_count; /* Segments that went there because they were outdated (versions.h). */
    char truncate_reason[160]; /* Reason for the truncation; empty if none. */
    uint32_t assignment_epoch; /* Assignment epoch from partition.metadata. */
    int64_t offset_damaged;    /* Offset of damaged batches that recovery left in place, or -1. */
    bool has_reassembled;      /* A segment was written again, and has lost nothing. */
};

/* The end of a log, as saved in a checkpoint to serve as the recovery point. */
struct segment_end {
    int64_t segment;        /* Base offset of the segment. */
    uint32_t bytes;         /* Size of the last segment's .log file. */
    int64_t offset;         /* The offset after the last record. */
    uint64_t digest;        /* Running hash of every batch ever appended. */
    int32_t epoch;          /* Epoch of the last batch; -1 if none. */
    int64_t internal_count; /* Internal entries before `offset`. */
    int64_t timestamp_max;  /* The highest record timestamp in the last segment. */
};

/** Durably create a log directory and its metadata file. The parent directory must exist. Blocks.
 * Returns PYR_ERR_EXISTS if the log directory already exists. */
enum pyr_err segment_log_create(struct io *io,
                                const char *dir,
                                const struct segment_metadata *metadata,
                                struct pyr_error *reterr);

/** Rewrite partition.metadata in @dir as @expected if it is damaged or missing, and set
 * *@ret_is_repaired to whether that happened. The intact file of another log is left alone. Fails
 * only if memory or file descriptors are short. Blocks. */
enum pyr_err segment_log_repair_metadata(struct io *io,
                                         const char *dir,
                                         const struct segment_metadata *expected,
                                         bool *ret_is_repaired,
                                         struct pyr_error *reterr);

/** Read partition.metadata in @dir. Blocks. Returns PYR_ERR_NOT_FOUND if it is missing. */
enum pyr_err segment_log_identify(struct io *io,
                                  const char *dir,
                                  struct segment_metadata *ret_metadata,
                                  struct pyr_error *reterr);

/** Trim the active segment's preallocated space, complete its Kafka indexes, and close @log (may be
 * NULL), without syncing. All background jobs must have finished, and readers must have released
 * their segments. Blocks. */
void segment_log_close(struct segment_log *log);

/* -- State (owner's thread only) -- */

/** Set the maximum segment size and age for future appends, and whether future reads use mmap. */
void segment_log_configure(struct segment_log *log,
                           int64_t segment_bytes_max,
                           int64_t segment_age_max_ms,
                           bool use_mmap);

/** Set whether @log has no other replica. If so, reads return the intact batches around damage. */
void segment_log_set_only_copy(struct segment_log *log, bool is_only_copy);

/** Return what segment_log_set_only_copy() has set, or else what @log was opened with. */
bool segment_log_is_only_copy(const struct segment_log *log);

/** Return whether @log has a sealed segment. */
bool segment_log_has_sealed(const struct segment_log *log);

/** Return whether @log has rolled past a segment that no sync has sealed yet. */
bool segment_log_awaits_seal(const struct segment_log *log);

/** Return whether the log's directory can be renamed: no job is running and no reader has yet to
 * open a segment file by name. */
bool segment_log_is_idle(const struct segment_log *log);

/** Stop all writes to the directory, including at close, because it is being renamed. Open files
 * remain readable. */
void segment_log_detach(struct segment_log *log);

/** Advance the log start offset to @offset, at most the log end. The caller must persist the new
 * start offset before it begins to delete the segments below that offset. */
void segment_log_set_start(struct segment_log *log, int64_t offset);

/** Return the time of the latest append to the last segment, or 0 if there are no segments. This is
 * the time of its last batch; see segment_append_plan(). */
int64_t segment_log_clock(const struct segment_log *log);

/** Return the end of the batches written to segment files. */
struct segment_end segment_log_end(const struct segment_log *log);

/** Return the end of the durable batches. */
struct segment_end segment_log_synced(const struct segment_log *log);

/** Return the end of the last segment that compaction has rewritten, or 0. All later batches are
 * as they were appended. */
int64_t segment_log_cleaned_end(const struct segment_log *log);

/** Return the end of the last segment of @log for which segment_is_compacted() holds, or 0. */
int64_t segment_compacted_end(const struct segment_log *log);

/** Return a positive number that changes whenever a segment of the open @log is rewritten, or
 * replaced with a copy from other replicas. */
uint64_t segment_log_rewrite_id(const struct segment_log *log);

/** Stop appending to the segment that holds @offset, and return its end, or the next end that is
 * not an estimate (repair/reconstruct.h). Returns 0 if no segment holds @offset. No append may be
 * running. */
int64_t segment_log_close_at(struct segment_log *log, int64_t offset);

/** Start a new segment with the next append, or as soon as SEG-18 allows. */
void segment_log_roll_soon(struct segment_log *log);

/** Return about how much disk space @log has allocated for future appends. */
uint64_t segment_log_preallocated_bytes(const struct segment_log *log);

/** Return the number of segments. */
size_t segment_log_segments(const struct segment_log *log);

/** Return the number of segments that end after @offset. */
size_t segment_log_segments_from(const struct segment_log *log, int64_t offset);

/* The memory of a log that grows with its segments and epochs. */
struct segment_usage {
    uint64_t table_bytes;       /* The list of segments and the epoch table. */
    uint64_t active_tail_bytes; /* The last blocks of the newest segment (segment/tail.h). */
    uint64_t full_tail_bytes;   /* Those of all other segments. A sync frees them. */
    size_t epoch_count;
};

/** Return the memory of @log, in constant time. */
struct segment_usage segment_log_usage(const struct segment_log *log);

/** Return the total size of all segments. */
uint64_t segment_log_bytes(const struct segment_log *log);

/* An estimate of the part of a log from one record on. */
struct log_suffix {
    uint64_t bytes;
    int64_t clock_ms; /* The record was written by this time on the log's clock; 0: unknown. */
};

/** Estimate the data from @offset on, as if the records of a segment had equal sizes. */
struct log_suffix segment_log_suffix(const struct segment_log *log, struct record_offset offset);

/** Return an upper bound on the timestamps before @offset; INT64_MAX if some are not written. */
int64_t segment_log_timestamp_before(const struct segment_log *log, struct record_offset offset);

/** Return the record offset at which the segment that holds the raw @offset ends so far. */
struct record_offset segment_log_segment_end(const struct segment_log *log, int64_t offset);

/** Return the base offset of the segment that holds or will hold @offset. */
int64_t segment_log_segment_of(const struct segment_log *log, int64_t offset);

/** Return the offset, the leader epoch and the running hash of all earlier batches, as of the start
 * of the segment that holds or will hold @offset. */
struct segment_end segment_log_base(const struct segment_log *log, int64_t offset);

/** Return the log's state at the start of the segment that holds or will hold @offset. */
struct digest_entry segment_log_boundary(const struct segment_log *log, int64_t offset);

/** Convert the raw @offset to the offset that users see. Raw offsets count control entries, such as
 * leader changes, as well as records. partition_record_offset() calls this for offsets that are not
 * in the write cache. */
struct record_offset segment_log_record_offset(const struct segment_log *log, int64_t offset);

/** Return a raw offset from which to scan forward for the record at @record_offset. The result is
 * in that record's segment. Raw offsets count both records and control entries, such as leader
 * changes; @record_offset, which users see, counts only records. */
int64_t segment_log_raw_floor(const struct segment_log *log, struct record_offset record_offset);

/** Return PYR_OK if segment_log_reset may be called now. Otherwise returns PYR_ERR_BUSY (another
 * operation on the log is in progress), PYR_ERR_NO_MEMORY or PYR_ERR_FAILED. */
enum pyr_err segment_log_reset_check(struct segment_log *log, struct pyr_error *reterr);

/**
 * Empty the log and continue at @new_start, which must not be below the log end (Kafka's
 * truncateFullyAndStartAt).
 *
 * The old files are deleted only after the caller has advanced and persisted the log start offset.
 */
void segment_log_reset(struct segment_log *log, const struct segment_end *new_start);

/** Return the log's newest epochs, in ascending order. They are valid until the log changes. */
const struct segment_epoch *segment_log_epochs(const struct segment_log *log, size_t *ret_count);

/** Return the offset from which segment_log_epochs() is complete. It has only the newest epochs,
 * and after a copy from another replica possibly none. */
int64_t segment_log_epochs_start(const struct segment_log *log);

/** Return the most epochs that segment_log_epochs() can have. */
size_t segment_log_epochs_max(const struct segment_log *log);

/** Cut the preallocated or stale bytes off the active segment. Blocks. */
enum pyr_err segment_log_trim(struct segment_log *log, struct pyr_error *reterr);

/* -- Append -- */

/* An append job. Only its results are public. */
struct segment_append {
    struct io *io;
    const char *dir;          /* Owned by the log. */
    struct segment_info info; /* Copy of the target segment's metadata. */
    /* The caller may set this after planning: do not stop at a continued batch (record/batch.h). */
    bool keeps_appends_whole;
    struct segment *new_segment;   /* The new segment, if this append rolls. */
    struct segment_handle *handle; /* Writable. */
    const struct bytes *parts;
    size_t part_count;
    int64_t bytes_max;
    int64_t age_max_ms;
    int64_t allocate_bytes_max;
    struct bytes_mut buffer;  /* Write buffer for direct I/O; NULL if direct I/O is not used. */
    bool has_prepared;        /* A preallocated file is available. */
    bool took_prepared;       /* The job has used or removed that file. */
    bool is_full;             /* The segment is full; the next append must start a new one. */
    uint32_t pinned_end;      /* The segment must not end before this position (SEG-18). */
    bool expects_bypass;      /* Batches may bypass the WAL while the job runs. */
    struct write_skip *skips; /* Blocks that bypassed the WAL. */
    size_t skip_count;
    bool checks_files; /* See segment/file_check.h. */
    bool is_mirrored;
    bool needs_mirror_check; /* One of the segment's two copies seems damaged. */
    bool is_started;
    struct io_file *direct; /* The .log, opened for direct I/O, or NULL. */
    struct data_writer data;
    const uint8_t *tails; /* The segment's last blocks before the append (segment/tail.h). */
    uint8_t *tails_next;  /* Owned: the same after the append. */
    struct segment_epoch epochs[SEGMENT_APPEND_EPOCHS_MAX]; /* Epochs that start in this append. */
    uint32_t epoch_count;
    enum pyr_err err;
    struct pyr_error error;
    int64_t offset_end;   /* Result: the new log end offset. */
    uint64_t bytes_taken; /* Result: input bytes consumed. */
    bool is_cut_short;    /* Result: some input was left for the next append. */
    int64_t clock_ms;     /* Result: the time of the last batch that was appended. */
    bool has_rewritten;   /* Result: the job has rewritten an unreadable block. */
};

/**
 * Prepare @job to append @parts at the log end. @clock_ms is recorded as the time of the batches,
 * until a clock record among them holds a later time.
 *
 * Each part holds whole batches with offsets and epochs assigned, and must stay valid until
 * segment_append_apply(). An append writes to only one segment, so it might not take all of the
 * batches. Returns PYR_ERR_FAILED, PYR_ERR_BUSY or PYR_ERR_NO_MEMORY on failure.
 */
enum pyr_err segment_append_plan(struct segment_log *log,
                                 struct segment_append *job,
                                 const struct bytes *parts,
                                 size_t part_count,
                                 int64_t clock_ms,
                                 struct pyr_error *reterr);

/** Take the next step of @job; any thread. The first step opens the files, and builds and writes
 * the indexes. @transfer and @may_block are as for data_writer_step(). */
enum segment_step segment_append_step(struct segment_append *job,
                                      struct io_transfer *transfer,
                                      bool may_block);

/** Take all steps of @job. Blocks; any thread. */
void segment_append_run(struct segment_append *job);

/** Apply the append's result. On failure the log end is unchanged. PYR_ERR_DISK_FULL and
 * PYR_ERR_NO_MEMORY are retryable. PYR_ERR_INVALID means that the batches do not continue the log.
 * Other errors are permanent (SEG-6). */
enum pyr_err segment_append_apply(struct segment_log *log,
                                  struct segment_append *job,
                                  struct pyr_error *reterr);

/* -- Preallocation -- */

/* A preallocation job. All fields are private. */
struct segment_prepare {
    struct io *io;
    const char *dir; /* Owned by the log. */
    int64_t bytes;
    int error;
};

/** Plan to preallocate the next segment file. Returns false if none is needed. */
bool segment_prepare_plan(struct segment_log *log, struct segment_prepare *job);

/** Create and preallocate the next segment's file. Blocks; any thread. */
void segment_prepare_run(struct segment_prepare *job);

/** Update @log after @job has preallocated the next segment's file. If the job failed, the append
 * that needs the file creates it instead. */
void segment_prepare_apply(struct segment_log *log, struct segment_prepare *job);

/* -- Sync -- */

/* A job that fsyncs segments. Callers may read only its results. */
struct segment_sync {
    struct io *io;
    const char *dir; /* Owned by the log. */
    /* The segments to sync: the full ones, then the active one. */
    struct segment_info infos[SEGMENT_SYNC_SEGMENTS_MAX];
    struct segment_handle *handles[SEGMENT_SYNC_SEGMENTS_MAX];
    /* The last blocks of the full segments, which nothing changes or deletes during the job. */
    const uint8_t *full_tails[SEGMENT_SYNC_SEGMENTS_MAX];
    uint32_t count;
    uint32_t full_count; /* Number of FULL segments. */
    bool is_started;
    uint32_t fsync_count; /* Files of the active segment whose fsync has started. */
    bool syncs_dir;
    bool checks_files; /* See segment/file_check.h. */
    bool is_mirrored;
    bool needs_mirror_check; /* One of a segment's two copies seems damaged. */
    /* Each sync backs up the log's last, partly filled disk block in case of a torn write,
     * alternating between two locations. This counter selects the location. */
    uint32_t tail_sequence;
    /* Leader epochs to write; NULL if leader-epoch-checkpoint is up to date. */
    struct segment_epoch *epochs;
    size_t epoch_count;
    enum pyr_err err;
    struct pyr_error error;
    struct segment_end end; /* Result: the position up to which the log is synced. */
    /* Result: the used part of the .log's block in which `end` lies, if `count` is not 0. */
    uint8_t tail[BLOCK_BYTES];
    bool has_rewritten; /* Result: the job has rewritten an unreadable block. */
};

/** Prepare @job, which will fsync all written data and finalize (seal) the segments that the log
 * has rolled past. Returns PYR_ERR_FAILED, PYR_ERR_BUSY or PYR_ERR_NO_MEMORY on failure. */
enum pyr_err segment_sync_plan(struct segment_log *log,
                               struct segment_sync *job,
                               struct pyr_error *reterr);

/** Take the next step of @job, like segment_append_step(). The step that returns SEGMENT_STEP_DONE
 * always runs with @may_block. */
enum segment_step segment_sync_step(struct segment_sync *job,
                                    struct io_transfer *transfer,
                                    bool may_block);

/** Take all steps of @job. Blocks; any thread. */
void segment_sync_run(struct segment_sync *job);

/** Advance the log's synced end after the sync @job. One job syncs a limited number of segments, so
 * another may be needed to reach the log end. PYR_ERR_DISK_FULL and PYR_ERR_NO_MEMORY are
 * retryable; other errors are permanent (SEG-6). */
enum pyr_err segment_sync_apply(struct segment_log *log,
                                struct segment_sync *job,
                                struct pyr_error *reterr);

/* -- Reader views -- */

/* A view is a reference to a segment, with a copy of its metadata, for reading on another thread.
 * Release it promptly. A view taken while the segment's files are closed must open them by name, so
 * compaction of the segment waits until that view is released. To keep data longer,
 * keep the file handle that a read returns instead. */
struct segment_view {
    struct segment *segment; /* Accessed only on the owner's thread. */
    struct segment_handle *handle;
    uint64_t serial; /* Identifies the segment within its log, to detect stale read cursors. */
    struct segment_info info;
    struct io *io;
    const char *dir; /* Owned by the log. */
    const struct segment_guard *guard;
    struct direct_reader *direct_reader; /* If set, reads use direct I/O through this reader. */
    bool use_mmap;
    bool was_open;
    bool is_active;   /* The segment accepted appends when the view was taken. */
    bool passes_gaps; /* A read that meets damage returns what is intact (gap.h). */
    bool has_gaps;    /* As in struct segment_damage. */
    /* If set, a read never waits for the disk. It fails, and notes the missing range here. */
    struct io_miss *miss;
};

/** Take a read reference to the segment that holds @offset, or to the next segment if @offset is in
 * a gap. Release it with segment_log_view_release. Returns PYR_ERR_OUT_OF_RANGE if @offset is
 * outside the log. */
enum pyr_err segment_log_view(struct segment_log *log,
                              int64_t offset,
                              struct segment_view *ret_view,
                              struct pyr_error *reterr);

/** Return whether the files of @log are being replaced (install.h). */
bool segment_log_is_installing(const struct segment_log *log);

/** Take a read reference to a segment like segment_log_view, but allow offsets below the log start
 * within the first segment. Used for replication. */
enum pyr_err segment_log_view_retained(struct segment_log *log,
                                       int64_t offset,
                                       struct segment_view *ret_view,
                                       struct pyr_error *reterr);

/** Create a read view, like segment_log_view, of the first segment that has a timestamp at or after
 * @timestamp_ms. PYR_ERR_NOT_FOUND if none has. */
enum pyr_err segment_log_view_time(struct segment_log *log,
                                   int64_t timestamp_ms,
                                   struct segment_view *ret_view,
                                   struct pyr_error *reterr);

/** Return whether a background job, such as compaction, has claimed the segment of @offset. */
bool segment_log_is_claimed(const struct segment_log *log, int64_t offset);

/** Take a read reference (view) to the first segment that overlaps [@offset, @offset_end) and that
 * no background job has claimed. Returns false if there is none. The reader will open the segment's
 * files by name, so renaming them is blocked until the view is released (SEG-3). */
bool segment_log_view_unopened(struct segment_log *log,
                               int64_t offset,
                               int64_t offset_end,
                               struct segment_view *ret_view);

/** Return whether the segment that a reader references through @view has been removed, or replaced
 * by compaction, since the reader took that reference. */
bool segment_view_is_stale(const struct segment_view *view);

/** Release @view, a reader's reference to a segment, and put any files that it opened in the file
 * cache. Results already read stay valid, because they hold their own references to the files. */
void segment_log_view_release(struct segment_log *log, struct segment_view *view);
