/* SPDX-License-Identifier: Apache-2.0 */
/*
 * segment/live_records - what still counts of a log's oldest records, gathered into new batches.
 *
 * Part of the path:  batches of a log -> [gather] -> batches for its end
 *
 * First the whole log is learnt, batch by batch: of each key of the oldest records, as many as the
 * map has room for, the newest offset. Then the oldest records are gone through again. One that is
 * the newest of its key, and has a value, is taken; so is one without a key, which nothing
 * replaces. What is left behind may go (partition/replica/copy_forward.h).
 *
 *     learn  |a b a c . . . . a . b . . . . . . . . .|      everything, to the log's end
 *     take   |. . . c . .|  end                             the oldest: c still counts
 *
 * What comes to the log between a take and the moment when the batch stands there is learnt as
 * well; `is_stale` then says whether the batch has a record that was replaced.
 *
 * Invariants:
 *   SEG-14  A batch that is not stale holds no record of a key that has a newer one below `learnt`.
 *
 * Threads: one at a time.   Memory: the map, and scratch from io_alloc.
 */
#ifndef SEGMENT_LIVE_RECORDS_H
#define SEGMENT_LIVE_RECORDS_H

#include "record/builder.h"
#include "segment/compact_filter.h"

enum { GATHER_BATCH_BYTES = 256 * 1024 }; /* Of a batch, but for one record that is larger. */

struct segment_gather {
    struct segment_rewrite rewrite; /* For its map, and for unpacking. */
    int64_t learnt;                 /* All below was learnt. */
    int64_t end;                    /* The keys of all records below are in the map. */
    bool is_closed;                 /* It takes no new ones: `end` stays. */
    bool has_passed;                /* A batch could not be read: nothing is sure of any key. */
    uint64_t records;               /* Below `end`, */
    uint64_t unkeyed;               /* and of those, without a key. */

    /* The batch that is being gathered. */
    int64_t from; /* It has what counts of [from, offset). */
    int64_t offset;
    bool is_full;
    bool is_stale;
    bool is_packed; /* Some of it was. */
    struct builder builder;
    struct bytes_mut built;
    struct bytes_mut packed;
    struct bytes_mut headers; /* Of one record. */
    struct bytes_mut workspace;
};

/** Set @gather up for a log that begins at @start, with @map_bytes for its keys. Gives:
 * segment_gather_deinit, after an error too. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_gather_init(struct segment_gather *gather,
                                            struct io *io,
                                            int64_t start,
                                            uint64_t map_bytes,
                                            uint64_t seed);

/** Free what @gather has; accepts a zeroed one. */
void segment_gather_deinit(struct segment_gather *gather);

/** Learn the verified @batches, which hold `learnt` and what follows. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_gather_learn(struct segment_gather *gather, struct bytes batches);

/** Return how many of the records below `end` may still count: one of each key. */
uint64_t segment_gather_counting(const struct segment_gather *gather);

/** Return whether those are at most half of them. */
bool segment_gather_is_worth_it(const struct segment_gather *gather);

/** Begin a batch at @offset. From the first one on, `end` stays. */
void segment_gather_begin(struct segment_gather *gather, int64_t offset);

/** Take what counts of the verified @batches, which hold `offset` and what follows, below `end`; as
 * much as there is room for, then `is_full`. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_gather_take(struct segment_gather *gather, struct bytes batches);

/** Return in *@ret_batch what was taken, as a batch that lives until the next is begun; without
 * bytes if that is nothing. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_gather_seal(struct segment_gather *gather, struct bytes *ret_batch);

#endif /* SEGMENT_LIVE_RECORDS_H */
