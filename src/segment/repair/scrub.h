/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Background scrubbing: finds corruption in an open log before a reader does.
 *
 * Each step verifies part of one segment through the normal read path, using direct I/O. On
 * reaching the end of a sealed segment, the scrubber also checks its index files. Segments that
 * are being compacted or deleted are skipped. The caller sets the pace. The
 * scrubber reports corruption but modifies nothing.
 */
#pragma once

#include "segment/direct_reader.h"
#include "segment/log.h"
#include "segment/read.h"

/* Scrubber state, for one log at a time. */
struct segment_scrub {
    int64_t offset;        /* Next offset to check. */
    int64_t offset_target; /* End of the written data when the scrub started. */
    /* Set this after segment_scrub_start() to begin that many bytes earlier in the same segment. */
    uint32_t rewind_bytes;
    struct segment_cursor cursor;

    /* The current step. */
    struct segment_view view;
    int64_t offset_end;      /* Offset at which to stop checking this segment. */
    uint64_t bytes_max;      /* Approximate number of bytes to verify in this step. */
    bool checks_index;       /* The segment is sealed, so check its indexes too. */
    struct bytes_mut buffer; /* Read buffer; grows to the largest batch. */
    struct direct_reader direct_reader;
    bool lacks_files; /* The step has failed, and a file is missing or short. */
    enum pyr_err err;
    struct pyr_error error;

    /* Results of a step. */
    uint64_t bytes;         /* Bytes that the step read and checked. */
    uint64_t batches;       /* Batches checked. */
    uint64_t duration_ns;   /* How long the step ran. */
    int64_t segment;        /* Base offset of the segment. */
    int64_t offset_corrupt; /* First unreadable offset, after PYR_ERR_CORRUPT or PYR_ERR_IO. */
};

/** Initialize @scrub with a read size of @read_bytes, a multiple of BLOCK_BYTES. Free it with
 * segment_scrub_deinit. May return PYR_ERR_NO_MEMORY. */
enum pyr_err segment_scrub_init(struct segment_scrub *scrub, struct io *io, size_t read_bytes);

/** Free the buffers of @scrub. An all-zero @scrub is allowed. No step may be in progress. */
void segment_scrub_deinit(struct segment_scrub *scrub, struct io *io);

/** Start scrubbing @log at @offset, or at its first segment if that is later. */
void segment_scrub_start(struct segment_scrub *scrub,
                         const struct segment_log *log,
                         int64_t offset);

/** Choose the next range of @log, about @bytes_max long, to check for corruption. Returns false
 * when the whole log has been checked. */
bool segment_scrub_plan(struct segment_scrub *scrub, struct segment_log *log, uint64_t bytes_max);

/** Read the range of the log that segment_scrub_plan() chose, and check it for corruption. Blocks.
 * May be called from any thread. */
void segment_scrub_run(struct segment_scrub *scrub);

/** Process the result of segment_scrub_run(). After PYR_ERR_CORRUPT or PYR_ERR_IO, the rest of the
 * segment is skipped. After PYR_ERR_NO_MEMORY, call segment_scrub_plan() again later. */
enum pyr_err segment_scrub_apply(struct segment_scrub *scrub,
                                 struct segment_log *log,
                                 struct pyr_error *reterr);
