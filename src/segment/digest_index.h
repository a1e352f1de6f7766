/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Searches a segment's digest index (.digest), and restores segment metadata from it.
 *
 * Entries are ordered by offset, position and timestamp, so one binary search serves them all. A
 * corrupt entry is skipped, which only lengthens the verified scan from the previous one. May be
 * called from any thread.
 */
#ifndef SEGMENT_DIGEST_INDEX_H
#define SEGMENT_DIGEST_INDEX_H

#include "segment/chain.h"

/* A segment's open digest index. */
struct digest_index {
    struct io *io;
    struct io_file *digest;
    const struct segment_info *shape;
    bool is_cache_only; /* Read only from the page cache, without blocking. */
};

/* The field to search by. */
enum segment_key {
    SEGMENT_KEY_OFFSET,    /* Last entry at or before an offset. */
    SEGMENT_KEY_RECORD,    /* Last entry at or before a record offset. */
    SEGMENT_KEY_POSITION,  /* Last entry before a file position. */
    SEGMENT_KEY_TIMESTAMP, /* Last entry whose maximum timestamp is below a given time. */
};

/* The digest entries on either side of a search target. */
struct digest_range {
    /* Last index entry before the search target, or the segment's START entry. */
    struct digest_entry before;
    uint32_t slot;  /* Slot of that entry. */
    bool has_after; /* The search also found the index entry after the target (`after`). */
    struct digest_entry after; /* The index entry that follows `before`, or the segment's end. */
};

/** Find the entries around @value by @key. Returns PYR_ERR_CORRUPT if too many entries are
 * corrupt. */
MUST_CHECK enum pyr_err digest_index_floor(const struct digest_index *points,
                                           enum segment_key key,
                                           int64_t value,
                                           struct digest_range *ret_range,
                                           struct pyr_error *reterr);

/** Find the first .digest entry at or after @position, or else the segment's end. On input, *@slot
 * is the entry number to search from (0 if unknown); earlier entries are not considered. On output,
 * it is the number of the entry found. */
MUST_CHECK enum pyr_err digest_index_ceiling(const struct digest_index *points,
                                             uint32_t position,
                                             uint32_t *slot,
                                             struct digest_entry *ret_point,
                                             struct pyr_error *reterr);

/* Result of digest_index_restore. */
struct segment_restored {
    /* The segment's metadata, rebuilt from the valid .digest entries below `offset_limit`. The last
     * of those entries is left out; see digest_index_restore. */
    struct segment_info shape;
    uint32_t slots; /* Slots in the file. */
    bool is_valid;  /* All entries read were valid and in order. */
    bool has_end;   /* The .digest file has the entry that marks the end of a sealed segment. */
    struct digest_entry end; /* The entry that marks the end of a sealed segment, if any. */
};

/* A callback that receives each entry of a .digest file, in file order. */
struct digest_visitor {
    void (*on_entry)(struct digest_visitor *visit, const struct digest_entry *point);
};

/**
 * Restore a segment's metadata by reading its digest entries in order.
 *
 * Stops at the first corrupt entry or the first at or past @offset_limit. Adding the next batch
 * with segment_info_add_batch regenerates the last entry. @visit, if not NULL, is called for each
 * entry accepted.
 */
MUST_CHECK enum pyr_err digest_index_restore(const struct digest_index *points,
                                             int64_t offset_limit,
                                             struct digest_visitor *visit,
                                             struct segment_restored *ret_restored,
                                             struct pyr_error *reterr);

#endif /* SEGMENT_DIGEST_INDEX_H */
