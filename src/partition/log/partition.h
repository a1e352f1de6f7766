/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Operations on one log: append, follow a leader, truncate, reset and read.
 *
 * An append takes an offset range, a WAL entry and space in the write cache. The WAL makes it
 * durable, the commit offset then advances (partition/shard/commit.c), and a later flush writes it
 * to a segment (partition/shard/flush.c).
 *
 *     log start      written        durable       committed          end
 *        |-- segments --|----------- write cache ----------------------|
 *                       |-- the WAL covers all since the checkpoint ---|
 *
 * Invariants:
 *   PAR-1  neither a log's start offset (offset_start) nor the offset written to segments
 *          (offset_written) exceeds its end offset (offset_end). No offset is used twice in an
 *          epoch.
 *   PAR-2  a reader sees nothing at or past the commit offset
 *   PAR-3  the commit offset never decreases
 *   PAR-4  under sync policy `always`, an unreplicated log commits only records that are durable in
 *          its WAL. A replica may commit records that are not yet durable locally, because other
 *          nodes can form the write quorum
 *   PAR-5  each log numbers its WAL entries consecutively, and no number is missing from the
 *          entries that follow the checkpoint
 *   PAR-6  no two logs of a shard have the same id or the same name
 *   PAR-8  a replica rejects a batch whose epoch is higher than the replica's promised epoch
 *          (Raft's currentTerm), or lower than the epoch of the last batch in its log
 *   CMP-1  a reader that consumes a compacted log from its start ends up with the same keys as if
 *          it had applied every record ever appended. If that is not possible, the reader gets an
 *          error
 *   PAR-9  the segments of a replicated log hold only committed batches, so truncation never
 *          touches a segment
 *   PAR-14  the batches of one atomic append share a WAL entry, a cache chunk, a flush and a
 *           segment, so neither a checkpoint nor a crash falls between them
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/log/offsets.h"
#include "partition/shard/shard.h"

/** Return the current time for retention and expiry (io/expiry_clock.h), or the newest time stored
 * in the log if that is later. */
int64_t partition_now_ms(struct partition *partition);

/** Make @partition record the time of all further appends, even if its options do not require that.
 * After a crash, the clock for retention and expiry (io/expiry_clock.h) can then resume from the
 * last recorded time. */
void partition_require_clock(struct partition *partition);

/* -- Append -- */

/**
 * Reserve at least @bytes at the tail of @partition for building a batch.
 *
 * The caller must finish with partition_append() or partition_unreserve(). Errors: PYR_ERR_BUSY
 * (retry after the shard makes progress), PYR_ERR_DISK_FULL, PYR_ERR_FAILED, PYR_ERR_NO_MEMORY,
 * PYR_ERR_TOO_LARGE.
 */
enum pyr_err partition_reserve(struct partition *partition,
                               size_t bytes,
                               struct bytes_mut *ret_space,
                               struct pyr_error *reterr);

/** Release the space that partition_reserve() has reserved, without appending a batch. */
void partition_unreserve(struct partition *partition);

/**
 * Append the finished batch of @bytes that was built in the space from partition_reserve(): assign
 * its offsets and epoch, and add it to the WAL. In an unreplicated log, continued batches
 * (record/batch.h) may precede it within @bytes. *@ret_offset receives its first offset.
 *
 * @since_ns is the monotonic arrival time of its first record (0 means now); the sync interval
 * counts from then. On error nothing is appended and the space stays reserved. PYR_ERR_BUSY is as
 * for partition_reserve().
 */
enum pyr_err partition_append(struct partition *partition,
                              size_t bytes,
                              uint64_t since_ns,
                              int64_t *ret_offset,
                              struct pyr_error *reterr);

/** Submit the WAL writes that are due. Call after each group of appends. */
void shard_kick(struct shard *shard);

/** Start syncing everything appended so far, regardless of sync policies. */
void shard_sync_start(struct shard *shard);

/* -- Replicated logs -- */

/**
 * Promise to reject leaders with an epoch below @epoch, like raising currentTerm in Raft. The
 * promise is fsynced whatever the log's sync policy is; `epoch_durable` tells when that
 * is done. Repeating the current promise does nothing.
 *
 * Errors, which change nothing: PYR_ERR_CONDITION (below the current promise), PYR_ERR_BUSY (run
 * the event loop and retry), PYR_ERR_DISK_FULL, PYR_ERR_FAILED, PYR_ERR_NOT_FOUND.
 */
enum pyr_err partition_promise(struct partition *partition,
                               int32_t epoch,
                               struct pyr_error *reterr);

/* An offset range written in one epoch. */
struct partition_range {
    int32_t epoch;
    int64_t offset;
    int64_t offset_end;
};

/**
 * Check that the untrusted @batches cover exactly @range.
 *
 * Returns PYR_ERR_CORRUPT for a damaged batch and PYR_ERR_INVALID for a wrong epoch or offset.
 */
enum pyr_err partition_check_leader_batches(const struct partition *partition,
                                            struct bytes batches,
                                            const struct partition_range *range,
                                            struct pyr_error *reterr);

/**
 * Append a leader's batches unchanged. They must have passed partition_check_leader_batches().
 *
 * They must start at the log end, and their epochs must not decrease or exceed this replica's
 * current epoch (PAR-8); otherwise this returns PYR_ERR_CONDITION. *@ret_bytes receives the total
 * size of the batches that were appended, even on error. @since_ns is when the batches arrived
 * (0: now). Other errors are those of partition_reserve() and partition_append().
 */
enum pyr_err partition_append_follower(struct partition *partition,
                                       struct bytes batches,
                                       uint64_t since_ns,
                                       size_t *ret_bytes,
                                       struct pyr_error *reterr);

/**
 * Truncate @partition to @offset, which must be a batch boundary. The truncation precedes later
 * appends in the WAL.
 *
 * Errors, which change nothing: PYR_ERR_CONDITION (below the commit offset), PYR_ERR_OUT_OF_RANGE
 * (past the end), PYR_ERR_INVALID (inside a batch), and those of partition_promise().
 */
enum pyr_err partition_truncate(struct partition *partition,
                                int64_t offset,
                                struct pyr_error *reterr);

/* The offset at which a log restarts after partition_reset() has emptied it, and a summary of the
 * batches before that offset. */
struct partition_reset_point {
    int64_t offset;
    int32_t epoch;    /* Epoch of the batch just before `offset`. */
    uint64_t digest;  /* Digest of all preceding batches. */
    int64_t clock_ms; /* The newest time that the log has recorded for retention. */
    /* Number of log entries before `offset` that consumers never see, such as the start of a leader
     * epoch. */
    int64_t internal_count;
};

/** Return PYR_OK if partition_reset() can empty @partition now. Errors are those of
 * partition_truncate(). */
enum pyr_err partition_reset_check(struct partition *partition, struct pyr_error *reterr);

/** Empty @partition and restart it at head->offset. That offset must be above the current commit
 * offset, and becomes the new commit offset. Fails like partition_truncate(), changing nothing. */
enum pyr_err partition_reset(struct partition *partition,
                             const struct partition_reset_point *head,
                             struct pyr_error *reterr);

struct segment_install;

/** Switch @partition to the segment files that @install has copied from other replicas and made
 * durable. If they extend past the partition's commit offset, they replace the whole log, as in
 * partition_reset(). Call this after segment_install_apply(). */
void partition_install(struct partition *partition, const struct segment_install *install);

/* -- Read -- */

enum partition_view_kind {
    PARTITION_VIEW_NONE,  /* No data: the requested offset is the commit offset. */
    PARTITION_VIEW_CACHE, /* `data` holds the batches. */
    /* The data is on disk; read it with segment_view_read(), on any thread. */
    PARTITION_VIEW_SEGMENT,
};

/* A reference to log data that a reader can use on its own thread. */
struct partition_view {
    enum partition_view_kind kind;
    int64_t offset_end; /* The commit offset. Read no batch that ends past it (PAR-2). */

    /* For PARTITION_VIEW_CACHE. */
    struct cache_chunk *chunk;
    struct bytes data;   /* Whole batches; the first holds the offset. */
    int64_t offset_next; /* The offset to read next. */

    /* For PARTITION_VIEW_SEGMENT. */
    struct segment_view segment;
};

/**
 * Fill @ret_view with a reference to the committed batches of @partition from @offset on, in the
 * write cache or in a segment. The caller must release it with partition_view_release().
 *
 * @cursor is the reader's cursor, initially zeroed, which makes sequential cache reads fast.
 * Returns PYR_ERR_OUT_OF_RANGE below the log start or past the commit offset.
 */
enum pyr_err partition_view_acquire(struct partition *partition,
                                    int64_t offset,
                                    struct cache_cursor *cursor,
                                    struct partition_view *ret_view,
                                    struct pyr_error *reterr);

/** Release @view, a reader's reference to log data in the cache or in a segment. An empty view
 * (PARTITION_VIEW_NONE) is allowed. */
void partition_view_release(struct partition *partition, struct partition_view *view);

/*
 * A reader that has read a record must also see the tombstone that deletes it (CMP-1). But each
 * replica purges tombstones on its own schedule, and a reader may switch replicas. So each read
 * reports the offset up to which the log had been compacted, and the reader keeps the lowest such
 * offset in `cleaned_to`. Missing a tombstone below `cleaned_to` is harmless: compaction had
 * already removed the records that it deletes, so the reader never saw them.
 *
 * A reader that starts at the log start has seen no records, so its `cleaned_to` begins at
 * INT64_MAX. Any other reader may have seen any earlier record, so its `cleaned_to` begins at 0.
 */

/* How far compaction had progressed for the batches that one read returns. */
struct compaction_marks {
    /* The batches are compacted up to this offset: a record has been removed if a newer record with
     * the same key lies below this offset. */
    int64_t cleaned_to;
    /* Compaction may have removed tombstones and transaction markers below this offset. */
    int64_t purged_to;
    /* Size of the offset range just below `purged_to` in which compaction has removed only
     * transaction markers, and no tombstones. */
    int64_t marker_span;
};

/** Return the log's compaction progress, which a reader of @segment needs to detect that it missed
 * a removed tombstone. Call this right after taking the reference to @segment: a later call could
 * report compaction that the referenced data does not reflect. */
struct compaction_marks partition_compaction_marks(const struct partition *partition,
                                                   const struct segment_view *segment);

/** Return false if a reader that continues at @offset could miss a tombstone, because compaction
 * has removed it (CMP-1). @marks says how far the log was compacted when the batches at @offset
 * were read. *@cleaned_to is the lowest such compaction offset among the reader's earlier reads. On
 * success, it is updated to include this read. */
[[nodiscard]] bool compaction_marks_accept(struct compaction_marks marks,
                                           int64_t offset,
                                           int64_t *cleaned_to);

/** Return cached batches from @offset on, committed or not; see cache_slice(). */
struct bytes partition_cached_batches(const struct partition *partition, int64_t offset);

struct abort_search;

/** Search the write cache of @partition for transaction abort markers, and add them to @search.
 * Also lower search->offset_end to the start of the cache, so that only the segments remain to be
 * searched. */
void partition_search_cached_aborts(const struct partition *partition, struct abort_search *search);

/** Update the cache statistics after a lookup of @offset in the write cache. @bytes is the size of
 * the data found, or 0 for a miss. */
void partition_count_lookup(const struct partition *partition,
                            bool is_for_follower,
                            int64_t offset,
                            size_t bytes);

/** Acquire a reference to the committed batches from @offset on, as partition_view_acquire() does.
 * Return PYR_ERR_OUT_OF_RANGE if compaction may have removed the tombstone of a record that the
 * reader has already read; the reader must then restart at the log start. To detect that,
 * *@cleaned_to tracks how far the log had been compacted at the reader's earlier reads. The reader
 * must keep that value between calls. @cursor may be NULL. */
enum pyr_err partition_view_continue(struct partition *partition,
                                     int64_t offset,
                                     struct cache_cursor *cursor,
                                     int64_t *cleaned_to,
                                     struct partition_view *ret_view,
                                     struct pyr_error *reterr);

/** Like compaction_marks_accept(), but return PYR_ERR_OUT_OF_RANGE with a message. @offset is a raw
 * offset, and must be exact: a lower one would refuse a reader that has just read a tombstone. */
enum pyr_err partition_check_purged(const struct partition *partition,
                                    struct compaction_marks marks,
                                    int64_t offset,
                                    int64_t *cleaned_to,
                                    struct pyr_error *reterr);

/** Allow compaction to drop transaction markers, but not tombstones, below @offset. */
void partition_purge_markers_below(struct partition *partition, int64_t offset);

/** Allow compaction to drop tombstones below @offset, once the older records of their keys are
 * gone. This also allows it to drop the transaction markers below @offset. */
void partition_purge_below(struct partition *partition, int64_t offset);

/** Allow compaction to drop records without a key below @offset. The setting lasts until the
 * partition is closed. */
void partition_drop_keyless(struct partition *partition, int64_t offset);
