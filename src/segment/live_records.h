/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the live records from the oldest part of a log into new batches, to be appended again
 * (partition/replica/copy_forward.h).
 *
 * The first pass reads the whole log and finds the latest offset of each key in the oldest part.
 * The second pass collects records that have no key, or that are the latest for their key and not
 * tombstones. Records appended in the meantime must be scanned too; `is_stale` then says whether a
 * collected record was overwritten. Not thread-safe.
 *
 * Invariants:
 *   SEG-14  Compaction collects live records (the latest for each key) into a batch. The batch is
 *           marked stale if one of its keys has a newer record in the part of the log scanned so
 *           far, which ends at `scanned_end`.
 */
#ifndef SEGMENT_LIVE_RECORDS_H
#define SEGMENT_LIVE_RECORDS_H

#include "record/builder.h"
#include "segment/compact_filter.h"

enum { GATHER_BATCH_BYTES = 256 * 1024 }; /* Maximum batch size, unless one record is larger. */

struct segment_gather {
    /* Provides the map from key to newest offset, and decompression. */
    struct segment_rewrite rewrite;
    int64_t scanned_end; /* Log offset up to which keys have been scanned. */
    int64_t end;         /* The key map covers all records below this offset. */
    bool is_closed; /* The key-to-offset map accepts no new keys, so `end` no longer advances. */
    /* A batch's records could not be examined, so the key-to-offset map is incomplete. */
    bool has_unfiltered_batch;
    uint64_t records; /* Records below `end`. */
    uint64_t unkeyed; /* Records below `end` that have no key. */

    /* The batch being built. */
    int64_t from; /* The output batch holds the live records in [from, offset). */
    int64_t offset;
    bool is_full;
    bool is_stale;
    bool is_compressed; /* Some input was compressed. */
    struct builder builder;
    struct bytes_mut built;
    struct bytes_mut compressed;
    struct bytes_mut headers; /* Scratch for one record's headers. */
    struct bytes_mut workspace;
};

/** Initialize @gather for a log that starts at @start, with @map_bytes for the offset map. Call
 * segment_gather_deinit even after PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_gather_init(struct segment_gather *gather,
                                            struct io *io,
                                            int64_t start,
                                            uint64_t map_bytes,
                                            uint64_t seed);

/** Free the buffers of @gather, which may be zeroed. */
void segment_gather_deinit(struct segment_gather *gather);

/** Scan the keys of the verified @batches, which continue from `scanned_end`. Fails only with
 * PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_gather_scan(struct segment_gather *gather, struct bytes batches);

/** Return an upper bound on the number of records below gather->end that compaction must keep. */
uint64_t segment_gather_live_count(const struct segment_gather *gather);

/** Return whether compaction is worthwhile, that is, whether it would keep at most half of the
 * records below gather->end. */
bool segment_gather_is_worth_it(const struct segment_gather *gather);

/** Start a new batch of live records, collected from @offset on. This fixes the end of the range
 * being compacted (gather->end). */
void segment_gather_start_batch(struct segment_gather *gather, int64_t offset);

/** Copy the live records below gather->end from the verified @batches into the output batch.
 * @batches must continue from gather->offset. Sets gather->is_full when the output is full. Fails
 * only with PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_gather_collect(struct segment_gather *gather, struct bytes batches);

/** Finish the output batch, which may be empty and is valid until the next one starts. Fails only
 * with PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err segment_gather_seal(struct segment_gather *gather, struct bytes *ret_batch);

#endif /* SEGMENT_LIVE_RECORDS_H */
