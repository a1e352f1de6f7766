/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Log compaction: rewrites sealed segments to keep only the latest record of each key.
 *
 * The log's owner drives it in bounded steps, so it can be throttled or canceled:
 *
 *   segment_compact_create
 *   while (segment_compact_next() == SEGMENT_COMPACT_RUN)   on the owner's thread
 *       segment_compact_run(bytes)                          on any thread
 *   segment_compact_destroy
 *
 * It first maps each key in the uncompacted range to its latest offset, up to offset_limit or until
 * the map is full. It then filters groups of segments into new files, syncs them and swaps them in
 * (see remove.h). A segment that is not merged with another is read first, and nothing is written
 * for it unless it has something to drop. Readers keep using the files that they have open.
 *
 * Internal entries, such as epoch starts, are replaced by placeholders; see segment_writer_pad().
 * If a segment's last offset is removed, an empty batch takes it, so that the .log shows its end.
 *
 * Every segment stores running hashes of its batches. A compacted segment gets new hashes, and also
 * keeps those from before compaction, which replicas use to compare their logs.
 *
 * The same steps remove the damage from a log that has no other copy (gap.h). They then rewrite one
 * segment, keep all of its intact batches, and fill each gap with batches from a backup or with an
 * empty batch. The damaged bytes are saved in the log's quarantine directory.
 *
 * A transaction whose marker was in a gap is settled as in a compaction (lost_markers.h): its
 * batches are dropped too, or stop being transactional. Earlier segments with such batches are
 * rewritten first, so the gap still guards the others if the work is interrupted.
 */
#pragma once

#include "segment/repair/gap_repair.h"

struct abort_search;
struct segment_compact;

struct segment_compact_options {
    /* Start of the dirty range: `offset_end` of the previous compaction's report. */
    int64_t offset_clean;
    /* Compact only segments that end at or below this. Must not exceed the recovery point or the
     * last stable offset. */
    int64_t offset_limit;
    /* Tombstones below this offset may be dropped; 0 keeps them all. */
    int64_t purge_horizon;
    int64_t marker_horizon; /* If higher, replaces `purge_horizon` for transaction markers. */
    int64_t keyless_end;    /* Drop keyless records below this offset; 0 drops none. */
    uint64_t map_bytes;     /* Memory for the offset map. */
    uint64_t seed;          /* Random seed for the map's hash. */
    /* If true, compact the already compacted segments again, even if no segment is dirty. */
    bool is_forced;
    /* If set, drop the gaps of one segment instead. Only `offset_limit` then applies. */
    const struct segment_drop *drop;
};

/* How much of a log awaits compaction. The active segment counts as neither clean nor dirty. */
struct segment_dirty {
    uint64_t clean_bytes;
    uint64_t bytes;
    /* When the oldest uncompacted segment was started, according to the clock readings that the log
     * stores periodically (partition/log/clock.c). */
    int64_t since_ms;
};

struct segment_compact_report {
    int64_t offset_end;     /* Compaction scanned all keys below this offset. */
    int64_t tombstones_end; /* The offset after the last tombstone that remains, or 0. */
    int64_t markers_end;    /* The same for transaction markers and producers' empty batches. */
    uint64_t work_bytes;    /* Bytes read plus bytes decompressed. */
    uint64_t bytes_before;  /* Size of the input segments. */
    uint64_t bytes_after;
    uint64_t records_dropped;
    uint64_t tombstones_dropped;
    uint64_t batches_undecodable;  /* Kept unchanged; see compact_filter.h. */
    int64_t offset_damaged;        /* Where the compaction found damaged or missing input, or -1. */
    struct segment_loss lost;      /* The records of the gaps that no copy has filled. */
    int64_t filled_count;          /* The records of the gaps that copies have filled. */
    struct segment_lost_txns txns; /* When gaps are dropped. */
};

/* The caller's next action. */
enum segment_compact_step {
    SEGMENT_COMPACT_RUN, /* Call segment_compact_run. */
    /* A reader still needs to open segment files that compaction would replace. Try again later. */
    SEGMENT_COMPACT_WAIT,
    SEGMENT_COMPACT_DONE, /* The report is final. */
    /* See segment_compact_error. Segments that were already replaced stay compacted. */
    SEGMENT_COMPACT_FAILED,
};

/** Add up the sizes of the clean and the dirty segments of @log. Clean (already compacted) segments
 * end at or below @offset_clean. Dirty ones are the later segments, up to @offset_limit. */
struct segment_dirty segment_compact_dirty(const struct segment_log *log,
                                           int64_t offset_clean,
                                           int64_t offset_limit);

/** Start a compaction; free it with segment_compact_destroy. *@ret_compact is NULL if there is
 * nothing to do. Returns PYR_ERR_BUSY during another compaction or an install. */
enum pyr_err segment_compact_create(struct segment_log *log,
                                    const struct segment_compact_options *options,
                                    struct segment_compact **ret_compact,
                                    struct pyr_error *reterr);

/** Return the search for aborted transactions with which @compact begins. Before the first step,
 * the caller must add to it the part of the log that is not in the segments yet. */
struct abort_search *segment_compact_aborts(struct segment_compact *compact);

/** Apply the result of the last step and prepare the next one. */
enum segment_compact_step segment_compact_next(struct segment_compact *compact);

/** Return whether the next step frees the disk space of replaced segments. */
bool segment_compact_is_freeing(const struct segment_compact *compact);

/** Run one compaction step, which reads and decompresses, or frees, about @bytes bytes. Blocks; may
 * run on any thread. */
void segment_compact_run(struct segment_compact *compact, uint64_t bytes);

/** Return the statistics so far. */
struct segment_compact_report segment_compact_report(const struct segment_compact *compact);

/** Return the error that made the compaction fail. */
enum pyr_err segment_compact_error(const struct segment_compact *compact, struct pyr_error *reterr);

/** Free @compact (may be NULL) between steps, whether finished or not. Partial output is deleted
 * now or when the log is next opened. */
void segment_compact_destroy(struct segment_compact *compact);
