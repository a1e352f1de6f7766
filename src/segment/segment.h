/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One segment of a log: its metadata, state and open files.
 *
 * The metadata is a plain value that jobs copy, update on another thread and hand back. The file
 * handle is reference-counted, so readers survive deletion or compaction. The segment struct itself
 * belongs to the log owner's thread.
 *
 *   OPEN     the active segment; becomes FULL when the log rolls
 *   FULL     accepts no appends, may have preallocated space; a sync makes it SEALED
 *   SEALED   preallocated space removed, end of the data recorded in an index, all files synced
 *   CLEANED  created by compaction; like SEALED, but offsets may have gaps
 *   DELETED  files are being removed; only open handles remain
 *
 * Any segment can be deleted.
 *
 * Invariants:
 *   SEG-2  A segment makes only the state transitions listed above.
 *   SEG-3  A segment's files are not replaced while a read in progress still needs to
 *          open them.
 */
#pragma once

#include "base/list.h"
#include "io/io.h"
#include "record/batch.h"
#include "segment/damage.h"
#include "segment/format.h"
#include "segment/segment_limits.h"

struct segment_handle;

enum segment_state {
    SEGMENT_STATE_OPEN,
    SEGMENT_STATE_FULL,
    SEGMENT_STATE_SEALED,
    SEGMENT_STATE_CLEANED,
    SEGMENT_STATE_DELETED,
    SEGMENT_STATE_COUNT,
};

/* A segment's in-memory metadata. */
struct segment_info {
    struct segment_identity identity;
    bool is_cleaned;
    /* With `is_cleaned`: lost batches have replaced the segment's gaps, but it has all of its other
     * batches, including the internal ones. */
    bool is_salvaged;
    uint32_t generation; /* Which rewrite of the log has produced this segment (versions.h). */
    /* The log's offset, epoch and running hash just before the segment's first batch. */
    struct digest_entry start;
    /* The log's offset and running hash just after the segment's last batch. `end.position` is the
     * size of the valid data in the .log file. */
    struct digest_entry end;
    /* The log's running hash (a hash of all its batches so far) at the end of this segment, as it
     * was before any compaction. Equals end.digest if the segment was never compacted. */
    uint64_t history_digest;
    /* The segment's .digest file, a sparse index of checksums, needs a new entry, because the last
     * batch crossed an offset that is a multiple of SEGMENT_STRIDE_OFFSETS. */
    bool is_stride_due;
    /* For a compacted segment: how many entries of its .digest file (an index of the log's running
     * hash) were kept from before compaction. */
    uint32_t history_count;
    /* Number of entries in the segment's .digest file, an index that stores the log's running hash
     * at selected batches. Includes the entries kept from before compaction. */
    uint32_t entry_count;
    uint32_t index_count;    /* Entries of the .index. */
    uint32_t time_count;     /* Entries of the .timeindex. */
    int64_t time_last;       /* Last .timeindex timestamp; -1 if none. */
    uint32_t index_position; /* Position of the last indexed batch; 0 if none. */
    int64_t bytes_allocated; /* File size including preallocation, while OPEN. */
};

/* One segment of a log. */
struct segment {
    struct segment_info info;
    enum segment_state state;
    uint64_t serial;         /* Unique within the log; used to validate cursors. */
    uint32_t views;          /* Outstanding views. */
    uint32_t views_unopened; /* Readers that must still open the segment's files by name (SEG-3). */
    uint16_t tail_bytes;     /* The size of `tails`. */
    bool is_claimed;         /* A job is compacting or removing the segment. */
    /* Keeps the segment's files open for new readers while a compaction or removal job may be
     * renaming them. */
    struct segment_handle *pinned;
    struct segment_handle *handle; /* Cached handle, or NULL. */
    struct list_node lru_link;     /* In the handle cache's LRU list. */
    uint8_t *tails; /* While OPEN or FULL: the last blocks of its files (segment/tail.h). */
    struct segment_damage damage;
};

/** Change the state of @segment. The transition must be valid. */
void segment_state_set(struct segment *segment, enum segment_state state);

/** Allocate a segment, or return NULL if out of memory. Free it with segment_destroy. */
struct segment *segment_create(struct io *io,
                               const struct segment_info *info,
                               enum segment_state state);

/** Free @segment, which may be NULL. No reader may still refer to it, and its files must not be in
 * the cache of open files. */
void segment_destroy(struct io *io, struct segment *segment);

/** Return the size of the data in the file @kind of the segment @info. */
int64_t segment_file_bytes(const struct segment_info *info, enum segment_kind kind);

/** Return the metadata for a new, empty segment that starts at @end. */
struct segment_info segment_info_after(const struct log_id *log,
                                       const struct digest_entry *end,
                                       int64_t clock_ms);

/** Return whether @info describes a lost segment (repair/reconstruct.h). */
static inline bool segment_is_lost(const struct segment_info *info)
{
    return (info->start.kind & DIGEST_ENTRY_LOST) && !info->is_cleaned &&
           info->end.position == BATCH_HEADER_BYTES;
}

/** Return whether @info is a lost segment that ends only because it has the most offsets that a
 * segment can have. The original log had no boundary there. */
static inline bool segment_has_estimated_end(const struct segment_info *info)
{
    return segment_is_lost(info) && info->end.offset - info->start.offset == INT32_MAX;
}

/** Return whether the segment @info is lost, or was reassembled without its original hashes. */
static inline bool segment_is_reconstructed(const struct segment_info *info)
{
    return (info->start.kind & DIGEST_ENTRY_LOST) != 0;
}

/** Return whether compaction may have removed records from the segment @info. A reconstructed or
 * salvaged segment can have the same format only because its running hash has changed. */
static inline bool segment_is_compacted(const struct segment_info *info)
{
    return info->is_cleaned && !info->is_salvaged && !segment_is_reconstructed(info);
}
