/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a compaction, which compact.c, compact_run.c and compact_gaps.c share.
 */
#pragma once

#include "segment/compaction/compact.h"
#include "segment/compaction/compact_filter.h"
#include "segment/internal.h"
#include "segment/repair/lost_markers.h"
#include "segment/writer.h"

enum phase {
    PHASE_ABORTS,
    PHASE_BUILD_MAP,
    PHASE_MARKERS,
    PHASE_OPEN,
    PHASE_WRITE,
    PHASE_FREE,
    PHASE_DONE,
};

/* Input segments that are merged into one output segment. */
struct group {
    struct segment_view views[SEGMENT_COMPACT_INPUTS_MAX];
    struct segment *inputs[SEGMENT_COMPACT_INPUTS_MAX];
    uint32_t count;
    /* The merged segment. Allocated early, so that adding it to the log cannot fail. */
    struct segment *output;
    struct segment_info info;
    struct segment_writer writer;
    uint32_t input; /* Index of the input being read. */
    int64_t offset; /* Next offset to read. */
    struct segment_cursor cursor;
    /* The number of undecodable batches that compaction had found before this group. */
    uint64_t undecodable_before;
    /* The group needs an output. False while its only input has shown nothing to drop. */
    bool must_rewrite;
    bool is_done; /* Compaction of this group of segments has finished. */
    /* The renames that swap in the compacted segment have failed partway. */
    bool is_swapping;
};

struct segment_compact {
    struct segment_log *log;
    struct io *io;
    const char *dir;
    struct segment_compact_options options;
    enum phase phase;
    struct segment_rewrite rewrite;
    struct bytes_mut buffer;
    struct segment_view view; /* The segment being read for the key-to-offset map, if any. */
    struct segment_cursor cursor;
    /* The key-to-offset map holds all keys from offset_clean up to this offset. */
    int64_t mapped_end;
    bool is_full;       /* The offset map, or the list of aborts, is full. */
    uint64_t work_end;  /* The current step ends when rewrite.work_bytes reaches this. */
    int64_t group_next; /* Base offset of the next group of segments to merge. */
    struct group group;
    int64_t step_bytes;
    /* The removed .log files of the group whose blocks are not freed yet. */
    struct io_file *shrinking[SEGMENT_COMPACT_INPUTS_MAX];
    uint32_t shrinking_count;
    struct digest_entry *history;
    uint32_t history_count;
    size_t history_capacity;
    int64_t
        epochs_start; /* The history leaves out the leader epochs that start before this offset. */
    bool drops_gaps;  /* The options had `drop`, of which this is a copy. */
    struct segment_drop drop;
    struct segment_epoch *epochs; /* With `drops_gaps`: a copy of the log's, if memory allowed. */
    size_t epoch_count;
    uint8_t *copies;              /* The buffer into which drop.copies points. */
    uint8_t *file_copies;         /* The batches last read from the fill file. */
    int64_t file_position;        /* Where they end in that file. */
    struct bytes_mut next_copies; /* The unused rest of one of those two buffers. */
    struct lost_markers lost_markers;
    struct segment_gap_file gap_file;
    struct segment_compact_report report;
    enum pyr_err err;
    struct pyr_error error;
};

/* -- compact_gaps.c, for a compaction that drops gaps. Any thread. -- */

/** Return whether the current group is the segment whose gaps are to be dropped. */
bool compact_has_accepted_gaps(const struct segment_compact *compact);

/** Set *@ret_kept to the intact @batch as the output must have it. That is no bytes if its
 * transaction has lost its outcome. Fails only with PYR_ERR_NO_MEMORY. */
enum pyr_err compact_settle_batch(struct segment_compact *compact,
                                  struct bytes batch,
                                  struct bytes *ret_kept);

/** Put an empty batch in the place of @batch, whose transaction has lost its outcome. */
enum pyr_err compact_drop_unmarked_batch(struct segment_compact *compact,
                                         struct bytes batch,
                                         int64_t internal_count);

/** Replace the gap at which a read of @view has failed. */
enum pyr_err compact_drop_gap(struct segment_compact *compact, struct segment_view *view);

/** Do what must be durable before a segment loses its gaps. */
enum pyr_err compact_prepare_to_drop_gaps(struct segment_compact *compact);
