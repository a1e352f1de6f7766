/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The write-ahead log (WAL). Each shard has one, which makes the appends of all its partitions
 * durable together.
 *
 * The WAL is a sequence of flushes: block-aligned writes that each hold a group of entries. Its
 * files are allocated before use and recycled after a checkpoint, so a commit never changes a
 * file's length. wal_append() copies an entry into the flush that is gathering
 * entries, and wal_kick() submits flushes to the device. While `depth` flushes are in flight the
 * next one keeps gathering, which gives group commit without a timer.
 *
 *   wal_append -> gathering --close--> queued --submit--> in flight --complete--> written
 *                                                         and, in WAL order, durable
 *
 * A WAL position is the file's sequence number (generation) times the file size, plus the offset in
 * the file. Positions only increase. The run number counts the starts of the WAL. A checkpoint
 * durably saves the caller's state (its "body"), so that older entries are no longer needed.
 *
 * Usage:
 *   1. wal_open(); it creates a missing WAL but otherwise only reads.
 *   2. wal_replay_next() until it returns no entry.
 *   3. wal_renew() if wal_is_damaged(), then wal_start(), which durably increments the run number.
 *   4. wal_append() and wal_kick(). After each io_loop_dispatch(), check wal_state(),
 *      wal_written_position() and wal_durable_position().
 *   5. wal_checkpoint_begin() when wal_usage() shows that files should be freed.
 *   6. wal_stop(), dispatch until wal_is_stopped(), then wal_destroy().
 *
 *               wal_start             wal_stop               last flush durable
 *   REPLAYING ------------> OPEN ----------------> STOPPING --------------------> CLOSED
 *       |                    |                        |
 *       | wal_stop           | write or sync fails    | write or sync fails
 *       v                    v                        v
 *     CLOSED              FAILED <--------------------+
 *
 * Only OPEN accepts appends. FAILED is permanent: the positions stop advancing, though operations
 * in flight may still complete.
 *
 * An append returns PYR_ERR_BUSY if no preallocated space or buffer is available, and
 * PYR_ERR_DISK_FULL if space cannot be preallocated. Two files are reserved for state entries
 * (truncate, promised epoch, log reset) and checkpoint marks, so that a full WAL can still be
 * emptied.
 *
 * Invariants:
 *   WAL-1  wal_durable_position() advances past an entry only after the flush (group-commit write)
 *          that holds the entry, and all earlier flushes, are on stable storage.
 *   WAL-2  Once a flush (one group-commit write) is durable, it is not overwritten until its WAL
 *          file is recycled.
 *   WAL-3  Flushes (group-commit writes to the WAL) form a chain. Each flush has the next sequence
 *          number, directly follows the previous flush or starts the next file, and holds the
 *          checksum of the previous flush's header.
 *   WAL-4  After the first failed write or sync, nothing is acknowledged or retried.
 *   WAL-5  A file is reused only after a checkpoint covers all its entries and the WAL entry that
 *          records this checkpoint is durable.
 *   WAL-6  An empty flush is followed by another one only to mark a clean shutdown.
 *   WAL-7  Each start of the process increments a counter, the run number. The new number is
 *          durable before any flush (group-commit write to the WAL) that carries it is written.
 *   WAL-8  Two files stay reserved for truncations, epoch changes and checkpoint markers; data
 *          appends never use them.
 *   WAL-9  Replay returns the appended entries in order. If it misses one that is recorded as
 *          durable, either by the checkpoint or by the durable_upto field in the header of a flush,
 *          it reports a hole, and the WAL does not start until wal_renew().
 *   WAL-10  The blocks that a flush refers to are durable before the flush counts as written, and
 *           before the next flush is submitted. Unless wal_flush_overlaps() holds, they are also
 *           durable before the flush itself is submitted.
 *
 * Threads: the loop's owner makes every call. Memory: allocated in wal_open(), except for a
 * checkpoint's copy of its body. Reference: docs/internals/wal.md, docs/reference/formats/wal.md.
 */
#pragma once

#include "base/assert.h"
#include "base/bytes.h"
#include "base/err.h"
#include "base/log_id.h"
#include "io/disk_scheduler.h"
#include "stats/counters.h"
#include "wal/wal_limits.h"

struct io;
struct io_file;
struct io_loop;
struct wal;

#define WAL_STORAGE_ID_BYTES 16

enum wal_state {
    WAL_STATE_REPLAYING,
    WAL_STATE_OPEN,
    WAL_STATE_STOPPING,
    WAL_STATE_CLOSED,
    WAL_STATE_FAILED,
};

/* Types of WAL entry. The values are part of the file format. */
enum wal_entry_kind {
    WAL_ENTRY_APPEND = 1,          /* The bytes of a batch. */
    WAL_ENTRY_APPEND_INDIRECT = 2, /* Batches whose whole blocks are in a segment. */
    WAL_ENTRY_TRUNCATE = 3,        /* Truncates the log at `offset`. */
    WAL_ENTRY_PROMISE = 4,         /* The replica rejects leaders with an epoch below `epoch`. */
    /* Records that a checkpoint was written. The WAL appends this entry itself. */
    WAL_ENTRY_CHECKPOINT = 5,
    WAL_ENTRY_COMMIT = 6,  /* Records the commit offset of a log that ends at `offset`. */
    WAL_ENTRY_RESTART = 7, /* Resets a replicated log: it is empty and continues at `offset`. */
    /* Records that the time is now `offset` milliseconds, for an unreplicated log. Retention
     * measures age by these recorded times, not by the wall clock. */
    WAL_ENTRY_CLOCK = 8,
    /* Says that a log ended at `offset` and `epoch` after its entry `number`. The WAL writes these
     * itself (summary.h), and replay returns them only after a hole. */
    WAL_ENTRY_SUMMARY = 9,
    WAL_ENTRY_PADDING = 10, /* Separates the two copies of a doubled entry. */
};

/* Maximum payload of a WAL entry other than an append. Such payloads are copied, because the next
 * WAL write repeats these entries for redundancy. It fits a u32 and the longest log name. */
#define WAL_STATE_PAYLOAD_BYTES_MAX 264

/** Return whether an entry of @kind truncates a log, resets it, or raises the lowest leader epoch
 * that the replica accepts. Such entries are rare and small. They are synced at once and repeated
 * in the next WAL write, so that they can be recovered if the first copy is damaged. */
static inline bool wal_kind_is_state(enum wal_entry_kind kind)
{
    return kind == WAL_ENTRY_TRUNCATE || kind == WAL_ENTRY_PROMISE || kind == WAL_ENTRY_RESTART;
}

/* The location of the batches of an indirect entry. Their whole disk blocks are in a segment file,
 * and the bytes before and after those blocks are the entry's payload. */
struct wal_segment_ref {
    int64_t segment_base; /* The segment's first offset, which names its file. */
    int64_t position;     /* Byte position of the first batch in the segment file. */
    uint32_t count;       /* Length in bytes, including the payload. */
    int64_t offset_end;   /* The offset after the last batch. */
};

/* Whole blocks to write durably along with the entry that refers to them (WAL-10). */
struct wal_blocks {
    struct io_file *file;  /* Opened for direct I/O. The WAL closes it if the append succeeds. */
    struct bytes parts[2]; /* Borrowed. Together they are a whole number of blocks. */
    int64_t position;
};

/* Where a log ends. */
struct wal_log_end {
    int64_t offset;
    int32_t epoch;           /* Of the last batch. */
    uint16_t internal_count; /* See struct wal_entry. */
};

/* An entry to append. Fields that its kind does not use are zero. */
struct wal_entry {
    enum wal_entry_kind kind;
    struct log_id log;
    int64_t offset; /* An append's base offset, or the log's new end after a truncation or reset. */
    /* For an append, the batch's epoch. For a promise, the promised epoch. For a log reset
     * (RESTART), the epoch of the batch before `offset`. */
    int32_t epoch;
    uint64_t number; /* Per-log entry sequence number. */
    /* 1 + (`offset` - the high watermark at the time of the append); 0 if the log is not
     * replicated. See wal_entry_commit(). */
    uint32_t commit_lag;
    /* The low bits of the number of internal batches before `offset`. Recovery needs them to give
     * the records after a hole their record offsets. */
    uint16_t internal_count;
    bool is_doubled;   /* Write this append twice, so that it survives the loss of any one block. */
    bool is_only_copy; /* The log has no other replica. */
    struct bytes parts[2]; /* The payload's header and body; borrowed. */
    /* For append entries: length of the payload prefix that the entry checksum covers. The rest has
     * its own checksum. */
    uint32_t checked_bytes;
    struct wal_segment_ref segment; /* Indirect appends only. */
    struct wal_blocks blocks;       /* Indirect appends only; not filled in by replay. */
    struct wal_log_end end;         /* After this entry, for summaries; not filled in by replay. */
};

/** Return the commit_lag field for an entry at @offset: one plus its distance from the high
 * watermark @committed, capped at UINT32_MAX. */
static inline uint32_t wal_commit_lag(int64_t offset, int64_t committed)
{
    ASSERT(committed <= offset);

    return offset - committed < (int64_t)UINT32_MAX - 1 ? 1 + (uint32_t)(offset - committed)
                                                        : UINT32_MAX;
}

/** Return the high watermark recorded in @entry, or -1 if it has none. */
static inline int64_t wal_entry_commit(const struct wal_entry *entry)
{
    bool is_recorded = entry->commit_lag > 0 && entry->commit_lag < UINT32_MAX;
    return is_recorded ? entry->offset + 1 - (int64_t)entry->commit_lag : -1;
}

/* How durable a WAL entry must become, and by when. Entries that truncate a log, reset it or raise
 * its leader epoch ignore this and are always synced at once. */
enum wal_need_kind {
    WAL_NEED_DURABLE_NOW, /* Sync policy `always`. */
    WAL_NEED_DURABLE_BY,  /* Sync policy `batch`: the durable write starts by the deadline. */
    WAL_NEED_WRITTEN_BY,  /* Sync policy `os`: a non-durable write starts by the deadline. */
    /* Sync policy `os` with no delay: the entry is in the page cache when wal_append() returns. The
     * entry survives a process crash only once all earlier WAL writes have completed too;
     * wal_written_position() tells how far they have completed. If no file descriptor is free, the
     * caller must wait for the entry's own write in the same way. */
    WAL_NEED_WRITTEN_NOW,
};

struct wal_need {
    enum wal_need_kind kind;
    uint64_t deadline_ns; /* Monotonic time; for WAL_NEED_DURABLE_BY and WAL_NEED_WRITTEN_BY. */
};

/* A replayed entry. It is valid until the next wal_replay_next(). */
struct wal_replay_entry {
    struct wal_entry entry; /* parts[0] is the whole payload; parts[1] is empty. */
    uint64_t position;      /* WAL position of its first byte. */
    uint64_t position_end;  /* WAL position of the entry's end, as wal_append() returned it. */
    uint64_t run;           /* The run number (count of WAL starts) when the entry was written. */
    bool follows_hole;      /* Earlier entries may be missing. */
    bool is_repeat;         /* The second copy of a promise, whose first may have been in a hole. */
};

/** Return whether the payload of @entry passes its own checksum. Replay calls this for each append
 * whose payload is not fully covered by the WAL's checksum. */
typedef bool (*wal_verify_fn)(void *ctx, const struct wal_replay_entry *entry);

struct histogram;

struct wal_options {
    struct disk_scheduler *scheduler; /* Knows the device's speed. May be NULL. */
    /* Knows the speed of the segments' device; NULL: `scheduler`. */
    struct disk_scheduler *segment_scheduler;
    const char *dir;            /* The directory of the `*.wal` files; its parent must exist. */
    const char *checkpoint_dir; /* The same for `checkpoint` and `run`; NULL: `dir`. */
    uint8_t storage_id[WAL_STORAGE_ID_BYTES]; /* ID of the data directory; seeds every checksum. */
    uint32_t shard;
    bool may_create; /* Create the WAL if it is missing, instead of failing. */
    /* Full size of a file, a multiple of BLOCK_BYTES; 0: the default. Ignored for an existing
     * WAL. */
    uint64_t file_bytes;
    /* New files start at this length and grow in multiples of it, to save disk space. A
     * multiple of 64 KiB; 0 means WAL_FILE_BYTES_INITIAL. */
    uint64_t file_bytes_initial;
    /* Maximum number of WAL files, not counting the WAL_FILES_RESERVED spares; 0: the default. */
    uint32_t files_max;
    uint32_t depth;              /* Maximum WAL writes in flight; 0: the default. */
    uint32_t gather_count;       /* Number of WAL write buffers; 0: the default. */
    uint32_t flush_bytes_target; /* Submit a WAL write at this size; 0: the default. */
    /* Largest payload; 0: the largest that fits in a WAL file, up to BATCH_BYTES_MAX. */
    uint32_t entry_bytes_max;
    /* After this idle time, write an empty WAL block to record that all earlier writes are durable;
     * 0: the default. */
    uint64_t idle_ns;
    /* Histogram of WAL write latencies; must outlive the WAL. May be NULL. */
    struct histogram *flush_ns;
    bool without_direct; /* For tests: use the page cache instead of O_DIRECT. */
    /* Verifies payloads that have their own checksum. May be NULL if the entry checksum always
     * covers the whole payload. */
    wal_verify_fn verify;
    void *verify_ctx;
};

/* What WAL replay found after the last valid write. */
enum wal_cut {
    WAL_CUT_NONE, /* Nothing follows the last valid WAL write. */
    WAL_CUT_TORN, /* An incomplete write, not known to be durable, was discarded. */
    /* Only stale WAL writes, left by an earlier crash, follow the last valid one. */
    WAL_CUT_LEFTOVER,
};

struct wal_replay_report {
    /* Number of valid WAL writes since the checkpoint, including those without entries. */
    uint64_t flushes;
    uint64_t entries; /* Entries returned. */
    uint64_t bytes_scanned;
    uint64_t bytes_truncated; /* Bytes that replay discarded from the end of the WAL. */
    uint64_t position;        /* WAL position of the next write. */
    uint64_t run;   /* The run number (count of WAL starts) in the last valid WAL write. */
    bool was_clean; /* The last WAL write records a clean shutdown. */
    /* The last WAL write is from version 0.4.0, in which batches of any size could bypass the
     * WAL. */
    bool may_bypass_small_batches;
    enum wal_cut cut;
    /* Why replay discarded the WAL's tail, with file and position; empty if it did not. */
    char truncate_reason[160];
    uint64_t holes; /* Damaged ranges that replay has skipped. */
    /* The end of the last hole that no summary describes, or 0. A log may have lost entries if its
     * last one lies before this position. */
    uint64_t unknown_end;
    uint64_t unknown_bytes; /* The size of those holes. */
    char damage[200];       /* The first damage found, with its file; empty if there is none. */
};

struct wal_usage {
    uint64_t position_oldest; /* Replay would begin here. */
    uint64_t position_end;    /* Position of the next WAL write. */
    uint64_t file_bytes;
    uint32_t files_used; /* Files that a replay would read. */
    /* Number of empty preallocated files. This includes two reserved files (WAL_FILES_RESERVED),
     * which appends cannot use, so that a checkpoint can still be written when the WAL is full. */
    uint32_t files_ready;
    uint32_t files_max; /* The limit that the WAL was opened with. */
};

/**
 * Open or create the WAL in options->dir and prepare it for replay. Existing files are synced
 * before they are read. The caller must free the WAL with wal_destroy(). Blocks.
 *
 * Errors include PYR_ERR_CORRUPT (the checkpoint is missing or damaged), PYR_ERR_FOREIGN (a file
 * belongs to another data directory or shard), PYR_ERR_VERSION, and PYR_ERR_UNSUPPORTED (the
 * device's block size exceeds BLOCK_BYTES).
 */
enum pyr_err wal_open(struct io_loop *loop,
                      const struct wal_options *options,
                      struct wal **ret_wal,
                      struct pyr_error *reterr);

/** Return the body of the checkpoint at which replay starts; empty for a new WAL. It is valid until
 * wal_start(). */
struct bytes wal_checkpoint_body(const struct wal *wal);

/**
 * Return the next entry in WAL order, or NULL at the end. Blocks.
 *
 * The entry has been verified, and is valid until the next call. The caller decides which entries
 * supersede others, for example after a truncation.
 *
 * Replay skips a hole: a damaged range that was durable. It returns the entries in it that are
 * intact, and afterward the summaries that say where the logs ended.
 */
enum pyr_err wal_replay_next(struct wal *wal,
                             const struct wal_replay_entry **ret_entry,
                             struct pyr_error *reterr);

/** Report that the blocks of the indirect entry that was just replayed are damaged. If a crash may
 * have interrupted their write, set *@ret_is_torn and end the WAL before the entry. The entry's
 * payload becomes invalid. Blocks. */
enum pyr_err wal_discard_if_torn(struct wal *wal, bool *ret_is_torn, struct pyr_error *reterr);

/** Write the path of the file that holds @entry to @path, and return the entry's offset in that
 * file. @entry must be the last one that wal_replay_next() returned. */
int64_t wal_replay_locate(const struct wal *wal,
                          const struct wal_replay_entry *entry,
                          char path[PATH_BYTES_MAX]);

/** Have wal_renew() keep the file of the entry being replayed, like a damaged one. */
void wal_replay_keep_file(struct wal *wal);

/** Fill @ret_report with the results of replay. It is complete once replay has ended. */
void wal_replay_report(const struct wal *wal, struct wal_replay_report *ret_report);

/** Return whether replay, which must have ended, found damage. */
bool wal_is_damaged(const struct wal *wal);

/** Leave the replayed entries behind: write a checkpoint with @body that covers them all, and
 * continue in a fresh file. Damaged files are kept under the name `*.damaged`. Blocks. */
enum pyr_err wal_renew(struct wal *wal, struct bytes body, struct pyr_error *reterr);

/** Tell @wal, after replay, where the log of the replayed @entry now ends. Later summaries then
 * cover the replayed flushes too. Call this for every log that replay has returned. */
void wal_note_log_end(struct wal *wal, const struct wal_entry *entry);

/** Durably increment the run number (the count of WAL starts) and start accepting appends (WAL-7).
 * Replay must have ended. Returns PYR_ERR_CORRUPT if wal_is_damaged(). Blocks. */
enum pyr_err wal_start(struct wal *wal, struct pyr_error *reterr);

/**
 * Copy @entry into the buffer for the next WAL write (flush).
 *
 * *@ret_position receives the WAL position of the entry's end. The entry is written once
 * wal_written_position() reaches it, and synced once wal_durable_position() does. @need says which
 * is required, and by when. Nothing is submitted before wal_kick(), unless a buffer fills up.
 *
 * After an error nothing was appended. PYR_ERR_BUSY means that no space or buffer is ready: run the
 * event loop and retry. Other errors: PYR_ERR_DISK_FULL, PYR_ERR_TOO_LARGE, PYR_ERR_FAILED,
 * PYR_ERR_CLOSED, and PYR_ERR_NO_MEMORY for an entry that is larger than a flush.
 */
enum pyr_err wal_append(struct wal *wal,
                        const struct wal_entry *entry,
                        struct wal_need need,
                        uint64_t *ret_position,
                        struct pyr_error *reterr);

/** Submit the WAL writes that are due, and set a timer for the rest. Call this once after a group
 * of appends. */
void wal_kick(struct wal *wal);

/** While @is_low_space is true, do not create or grow WAL files. Any freed disk space is then left
 * for segment files, because writing segments lets the WAL recycle its own files. */
void wal_set_low_space(struct wal *wal, bool is_low_space);

/** Let @wal compress batches while its device is slow. Version 0.4.0 cannot replay those. */
void wal_allow_compression(struct wal *wal);

/** Let the files of @wal grow only to @limit_bytes, a multiple of WAL_GROWTH_UNIT_BYTES, unless an
 * entry needs more. Files above @oversize_bytes shrink to that limit. */
void wal_limit_files(struct wal *wal, uint64_t limit_bytes, uint64_t oversize_bytes);

/** Return whether a file is too long, and cannot shrink because replay needs it. That takes up to
 * two checkpoints: the WAL leaves the file with the first, and the second frees it. */
bool wal_needs_checkpoint_to_shrink(const struct wal *wal);

/** Tell @wal that its part of the disk has @bytes free. Its files then keep to a small share of
 * that, unless an entry needs more, and shrink as the disk fills. */
void wal_set_free_space(struct wal *wal, uint64_t bytes);

/** Return whether @wal is still shrinking files after a change of their limit or a checkpoint. It
 * is not while it waits to retry a failed resize. */
bool wal_is_shrinking(const struct wal *wal);

/** Return whether fewer than `depth` WAL writes are in flight, so that a new one would be submitted
 * at once. While this is false, callers can keep batching. */
bool wal_can_flush(const struct wal *wal);

/** Give the pages of the write buffers back to the kernel. Returns false, having done nothing, if a
 * buffer is in use: the buffers share huge pages, which must not be split. */
bool wal_discard_buffers(struct wal *wal);

/** Start making everything appended so far durable, and return the position to wait for. */
uint64_t wal_sync(struct wal *wal);

/** Return how often a buffer has become free although no WAL write has completed. An append that
 * failed with PYR_ERR_BUSY may then succeed. */
uint64_t wal_released_buffers(const struct wal *wal);

/** Return the WAL position up to which all writes have completed, durably or not. */
uint64_t wal_written_position(const struct wal *wal);

/** Return the WAL position up to which everything is on stable storage (WAL-1). */
uint64_t wal_durable_position(const struct wal *wal);

/** Return when the oldest durable write that has completed since the last call was submitted.
 * Return 0 if there is none, or if latency is not measured. */
uint64_t wal_take_sync_start_ns(struct wal *wal);

/** Return how long the disk has had the oldest write or sync that is not complete, or 0 if there is
 * none. The time that entries wait for their sync interval does not count. */
uint64_t wal_busy_ns(const struct wal *wal);

/** Return the state. If the WAL has failed and @ret_reason is not NULL, store the cause there. */
enum wal_state wal_state(const struct wal *wal, struct pyr_error *ret_reason);

/** Start looking for files that were deleted or truncated. Finding one abandons the WAL. */
void wal_check_files(struct wal *wal);

/** Make all further appends return PYR_ERR_BUSY, except those of commit entries. The caller should
 * write a final checkpoint (wal_set_final_position()), and close the WAL. */
void wal_abandon(struct wal *wal);

/** Return whether the WAL was abandoned, by the caller or by a check of its files. */
bool wal_is_abandoned(const struct wal *wal);

/** Fill @ret_usage with the WAL's current space usage. */
void wal_usage(const struct wal *wal, struct wal_usage *ret_usage);

/** Fill @ret_counters with the totals since wal_open(). */
void wal_counters(const struct wal *wal, struct wal_counters *ret_counters);

/** Return the largest payload that an entry may have. */
uint64_t wal_entry_bytes_max(const struct wal *wal);

/** Return whether an indirect entry may refer to @bytes of batches. */
bool wal_can_bypass(const struct wal *wal, uint64_t bytes);

/** Return a description of the write mode, for logs. The caller must not free it. */
const char *wal_describe(const struct wal *wal);

/**
 * Start a checkpoint that replaces every entry ending at or below @position.
 *
 * Those entries must be in synced segments or in @body, which is copied. Older files are recycled
 * once the checkpoint and the WAL entry that records it are durable. Errors: PYR_ERR_BUSY (a
 * checkpoint is running), PYR_ERR_TOO_LARGE, PYR_ERR_NO_MEMORY, PYR_ERR_FAILED, PYR_ERR_CLOSED.
 */
enum pyr_err wal_checkpoint_begin(struct wal *wal,
                                  struct bytes body,
                                  uint64_t position,
                                  struct pyr_error *reterr);

/** Announce that only commit entries will follow @position in this run. A checkpoint that covers
 * @position records that, so that the next replay can do without the WAL's files. */
void wal_set_final_position(struct wal *wal, uint64_t position);

/** Return whether a checkpoint is running. */
bool wal_checkpoint_is_running(const struct wal *wal);

/** Return the result of the last finished checkpoint. After PYR_ERR_DISK_FULL or PYR_ERR_NO_MEMORY
 * the caller may try again later. */
enum pyr_err wal_checkpoint_result(const struct wal *wal, struct pyr_error *reterr);

/** Start a clean shutdown: reject new appends, make the existing ones durable, and write a final
 * marker that records the clean shutdown. The caller must then run the event loop until
 * wal_is_stopped() returns true. */
void wal_stop(struct wal *wal);

/** Return whether the WAL is closed, or has failed and has no operations in flight. */
bool wal_is_stopped(const struct wal *wal);

/** Close the files and free @wal, which may be NULL. Either wal_start() has not succeeded yet, or
 * wal_is_stopped() must be true. Blocks. */
void wal_destroy(struct wal *wal);
