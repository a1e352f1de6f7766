/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Searches a segment's .digest file, and restores segment metadata from it. The file is a sparse
 * index whose entries also hold a running hash (digest) of the log's batches.
 *
 * Offset, file position and timestamp all grow from entry to entry, so a binary search can use any
 * of them. A corrupt entry is skipped; the reader then scans the log from the entry before it. May
 * be called from any thread.
 */
#pragma once

#include "segment/chain.h"

/* A segment's open digest index. */
struct digest_index {
    struct io *io;
    struct io_file *digest;
    const struct segment_info *info;
    struct io_miss *miss; /* As in struct segment_view. */
    /* The index cannot be rebuilt, because the .log has gaps. A search then passes whole blocks of
     * corrupt or unreadable entries, where it would otherwise fail to start a repair. */
    bool is_irreparable;
};

/* The field to search by. */
enum segment_key {
    SEGMENT_KEY_OFFSET,    /* Last entry at or before an offset. */
    SEGMENT_KEY_RECORD,    /* Last entry at or before a record offset. */
    SEGMENT_KEY_POSITION,  /* Last entry before a file position. */
    SEGMENT_KEY_ABORTS,    /* Last entry with at most a given number of aborts before it. */
    SEGMENT_KEY_TIMESTAMP, /* Last entry with only records older than a given time before it. */
};

/* The result of searching a segment's checksum index (its .digest file): the entries on either side
 * of the search target. */
struct digest_range {
    /* Last index entry before the search target or, if there is none, the entry that marks the
     * start of the segment. */
    struct digest_entry before;
    uint32_t slot;  /* Slot of that entry. */
    bool has_after; /* The search also found the index entry after the target (`after`). */
    struct digest_entry after; /* The index entry that follows `before`, or the segment's end. */
    uint32_t after_slot;
};

/** Search the segment's checksum index (.digest) for the entries just before and after @value. @key
 * says whether @value is an offset, a file position or a timestamp. Returns PYR_ERR_CORRUPT if too
 * many entries are corrupt. */
enum pyr_err digest_index_floor(const struct digest_index *points,
                                enum segment_key key,
                                int64_t value,
                                struct digest_range *ret_range,
                                struct pyr_error *reterr);

/** Search the segment's checksum index (.digest) for the first entry at or after byte @position. If
 * there is none, the result is the segment's end. On input, *@slot is the entry number at which to
 * start searching (0 if unknown). On output, it is the number of the entry found. */
enum pyr_err digest_index_ceiling(const struct digest_index *points,
                                  uint32_t position,
                                  uint32_t *slot,
                                  struct digest_entry *ret_point,
                                  struct pyr_error *reterr);

/* Result of digest_index_restore. */
struct segment_restored {
    /* The segment's metadata, rebuilt from the valid entries of its index (.digest file) below
     * `offset_limit`. It describes the segment as ending just before the batch that the last of
     * these entries points to. That entry is left out; adding the batch again recreates it. */
    struct segment_info info;
    uint32_t slots; /* Slots in the file. */
    bool is_valid;  /* All entries read were valid and in order. */
    /* The checksum index (.digest file) has the entry that marks the end of a sealed segment. */
    bool has_end;
    struct digest_entry end; /* The entry that marks the end of a sealed segment, if any. */
};

/* A callback that receives each entry of a segment's checksum index (.digest), in file order. */
struct digest_visitor {
    void (*on_entry)(struct digest_visitor *visit, const struct digest_entry *point);
};

/**
 * Restore a segment's metadata from its .digest file, an index of offsets and running hashes.
 *
 * Each index entry points to a batch. Entries are accepted in order until one is corrupt or reaches
 * @offset_limit, and each accepted entry is passed to @visit, if not NULL. The restored metadata
 * ends just before the batch that the last accepted entry points to. The caller continues from that
 * batch with segment_info_add_batch, which recreates the entry.
 */
enum pyr_err digest_index_restore(const struct digest_index *points,
                                  int64_t offset_limit,
                                  struct digest_visitor *visit,
                                  struct segment_restored *ret_restored,
                                  struct pyr_error *reterr);

/** Pass the entries that a compacted segment keeps from before its compaction to @visit. Returns
 * 0, ENOMSG if it had to skip a corrupt entry, or the errno value of a failed read. */
[[nodiscard]] int digest_index_visit_history(const struct digest_index *points,
                                             struct digest_visitor *visit);

/** Read entry @slot of the file @digest. Returns 0, ENOMSG if the entry is missing or corrupt, or
 * the errno value of a failed read. */
[[nodiscard]] int digest_entry_read(struct io *io,
                                    struct io_file *digest,
                                    const struct segment_identity *identity,
                                    uint32_t slot,
                                    struct digest_entry *ret_entry);

/** Return whether @entry is provably from another version of the segment @info: it lies past the
 * end, or at the end with another hash. */
bool digest_index_is_stale(const struct segment_info *info, const struct digest_entry *entry);
