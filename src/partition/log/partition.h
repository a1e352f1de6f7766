/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/log/partition - one log put together: cache, journal, segments and the commit line.
 *
 * Part of the path:  server, embed -> [partition] -> wal, segment, cache
 *
 * An append takes one offset range, one journal entry and a place in the cache; the journal makes
 * it durable, the commit rule moves the commit point, the flush brings it to its segment later.
 * There is one file per path, so that none of them becomes the place where everything meets:
 *
 *     append.c     reserve room, take offsets, journal, cache
 *     commit.c     the one rule that says what is committed
 *     epoch.c    replicated: no epoch below this one
 *     append_follower.c     replicated: a leader's batches as they are
 *     truncate.c   replicated: the tail that gives way
 *     reset.c    replicated: a log that lacks what is gone elsewhere goes on behind it
 *     read.c       where an offset's bytes are: in the cache or in a segment
 *     partition/shard/flush.c      cache to segments, in big writes, as background jobs
 *     partition/cleanup/retention.c  log start, deletion, compaction, the log's clock
 *     partition/recovery/recovery.c   what a start does with checkpoint, segments and journal
 *
 *     log start      written        durable       committed          end
 *        |-- segments --|----------- write cache ----------------------|
 *                       |-- journal covers from the checkpoint on -----|
 *
 * Invariants:
 *   PAR-1  offset_start <= offset_written <= offset_end, and no offset is used twice in an epoch
 *   PAR-2  a reader sees nothing at or past the commit point
 *   PAR-3  the commit point never moves back
 *   PAR-4  under the policy `always` the commit point of a log alone never passes what the journal
 *          has durable; that of a replica may: its quorum was others
 *   PAR-5  behind the checkpoint, the running numbers of a log's journal entries have no gap
 *   PAR-6  no two logs of a shard have the same id, or the same name
 *   PAR-8  a replicated log takes no batch of an epoch above its promise, or below its last batch's
 *   CMP-1  who reads a compacted log from its start to its end, or goes on from there, comes to the
 *          same keys as a fold over all that was ever appended, or is told that it does not
 *   PAR-9  the segments of a replicated log hold nothing that is not committed; so no cut, which is
 *          never below the commit point, touches a segment
 *
 * Threads: the shard's owner.   Memory: allocated when the log is opened, freed with the shard.
 */
#ifndef LOG_PARTITION_H
#define LOG_PARTITION_H

#include "partition/shard/shard.h"

/** Return the time by the log's clock: what a stamp would say now, never below the newest. */
int64_t partition_now_ms(struct partition *partition);

/* -- Append -- */

/**
 * Return room to build a batch of up to @bytes at the tail of @partition, at least that large.
 *
 * The room stays the caller's until partition_append or partition_unreserve. PYR_ERR_BUSY: wait for
 * the shard to make progress; PYR_ERR_DISK_FULL; PYR_ERR_FAILED; PYR_ERR_NO_MEMORY;
 * PYR_ERR_TOO_LARGE.
 */
MUST_CHECK enum pyr_err partition_reserve(struct partition *partition,
                                          size_t bytes,
                                          struct bytes_mut *ret_room,
                                          struct pyr_error *reterr);

/** Give the room back unused. */
void partition_unreserve(struct partition *partition);

/**
 * Append the batch of @bytes that was built in the reserved room: give it offsets and the epoch,
 * journal it.
 *
 * The batch is whole and sealed; @since_ns is when its first record came by the monotonic clock (0:
 * now), which the policy's interval counts from. *@ret_offset is its first offset. After an error
 * the room is still the caller's, and nothing was appended. PYR_ERR_BUSY as above.
 */
MUST_CHECK enum pyr_err partition_append(struct partition *partition,
                                         size_t bytes,
                                         uint64_t since_ns,
                                         int64_t *ret_offset,
                                         struct pyr_error *reterr);

/* -- Replicated: what a replica is told to do with its log -- */

/**
 * Promise that no epoch below @epoch is followed any more. Durable under every policy once
 * partition_promise_durable() says so. A promise that stands already is none.
 *
 * PYR_ERR_CONDITION below the promise that stands; PYR_ERR_BUSY: turn the wheel and call again;
 * PYR_ERR_DISK_FULL, PYR_ERR_FAILED, PYR_ERR_NOT_FOUND. After an error nothing has changed.
 */
MUST_CHECK enum pyr_err partition_promise(struct partition *partition,
                                          int32_t epoch,
                                          struct pyr_error *reterr);

/** Return the highest promise of @partition that is on stable storage. */
int32_t partition_promise_durable(const struct partition *partition);

/* A part of a log that one leader wrote. */
struct partition_stretch {
    int32_t epoch;
    int64_t offset;
    int64_t offset_end;
};

/**
 * Hold @batches, which came from outside, against @stretch, which they are said to be.
 *
 * PYR_ERR_CORRUPT: one is damaged; PYR_ERR_INVALID: they are something else.
 */
MUST_CHECK enum pyr_err partition_follow_check(const struct partition *partition,
                                               struct bytes batches,
                                               const struct partition_stretch *stretch,
                                               struct pyr_error *reterr);

/**
 * Append the batches of a leader, which partition_follow_check has accepted, as they are.
 *
 * They begin at the log's end and follow each other; their epochs are not above the promise and do
 * not fall (PAR-8). @since_ns as for partition_append. *@ret_bytes says, after an error too, how
 * many of the first bytes were taken: whole batches, each as if it had come alone.
 * PYR_ERR_CONDITION: the next does not belong here; else as partition_reserve and partition_append.
 */
MUST_CHECK enum pyr_err partition_follow(struct partition *partition,
                                         struct bytes batches,
                                         uint64_t since_ns,
                                         size_t *ret_bytes,
                                         struct pyr_error *reterr);

/**
 * Cut @partition back to @offset, which is where a batch begins, or the end.
 *
 * The cut is in the journal before what is appended next. PYR_ERR_CONDITION: @offset is below the
 * commit point; PYR_ERR_OUT_OF_RANGE: past the end; PYR_ERR_INVALID: inside a batch;
 * PYR_ERR_BUSY: turn the wheel and call again; else as
 * partition_promise. After an error nothing has changed.
 */
MUST_CHECK enum pyr_err partition_truncate(struct partition *partition,
                                           int64_t offset,
                                           struct pyr_error *reterr);

/* Where a log goes on that was emptied, and what is known of what came before. */
struct partition_head {
    int64_t offset;
    int32_t epoch;    /* Of the batch before. */
    uint64_t digest;  /* Of all batches before. */
    int64_t clock_ms; /* The log's clock. */
};

/** Return PYR_OK if @partition can be emptied now. Errors as partition_truncate. */
MUST_CHECK enum pyr_err partition_restart_check(struct partition *partition,
                                                struct pyr_error *reterr);

/** Empty @partition, and let it go on where @head says, above its commit point, as committed up to
 * there. Errors as partition_truncate: nothing has changed. */
MUST_CHECK enum pyr_err partition_restart(struct partition *partition,
                                          const struct partition_head *head,
                                          struct pyr_error *reterr);

/** Let the replicated @partition begin at @start, above its start so far and committed, as its
 * batches say: as partition_delete_before for others. */
void partition_begin_at(struct partition *partition, int64_t start);

/** Return up to where what @partition holds now is on stable storage. */
int64_t partition_durable_end(const struct partition *partition);

/* -- Read -- */

enum partition_view_kind {
    PARTITION_VIEW_NONE,    /* Nothing: the offset is the commit point. */
    PARTITION_VIEW_CACHE,   /* `data` holds the batches. */
    PARTITION_VIEW_SEGMENT, /* `segment` is for segment_view_read, on any thread. */
};

/* What a reader takes with it. */
struct partition_view {
    enum partition_view_kind kind;
    int64_t offset_end; /* The commit point: read no batch that ends past it (PAR-2). */

    /* Cache. */
    struct cache_chunk *chunk;
    struct bytes data;   /* Whole batches; the first holds the offset. */
    int64_t offset_next; /* Where to go on. */

    /* Segment. */
    struct segment_view segment;
};

/**
 * Take a view of @partition from @offset on. Gives: partition_view_release.
 *
 * @place is the reader's, zeroed at first: with it a read that goes on where the last one ended
 * finds its place in the cache at once.
 *
 * PYR_ERR_OUT_OF_RANGE below the log start or past the commit point.
 */
MUST_CHECK enum pyr_err partition_view_take(struct partition *partition,
                                            int64_t offset,
                                            struct cache_place *place,
                                            struct partition_view *ret_view,
                                            struct pyr_error *reterr);

/** Give @view back; a view of kind NONE is accepted. */
void partition_view_release(struct partition *partition, struct partition_view *view);

#endif /* LOG_PARTITION_H */
