/* SPDX-License-Identifier: Apache-2.0 */
/*
 * segment/direct_reader - a .log read past the page cache, a stretch at a time.
 *
 * Part of the path:  scrub, feed -> read -> [stage] -> file
 *
 * Who looks for damage wants the bytes that are on the disk, not those that memory remembers of
 * them, and must not push what readers need out of that memory. The stage reads large aligned
 * stretches directly into a buffer of its own, and the small reads of a walk are copied out of it.
 * Where the file system knows no direct reads it goes through the page cache.
 *
 * Who passes once through much of a log, for a follower, does not care where the bytes come from.
 * It takes what the page cache has, but adds nothing to it: pages that are fresh, and the kernel's
 * reading ahead, keep a disk from its journal for longer than the same buffer again and again.
 *
 *      .log     |-----------[ stretch of the stage ]----------------|
 *      reads                  [hdr]  [hdr][ run    ]
 *
 * What it holds stays true from step to step, since what lies below a segment's end never changes:
 * nothing above the end that it was told is ever taken from a stretch.
 *
 * Threads: one at a time.   Memory: the buffer, from io_alloc.
 */
#ifndef SEGMENT_DIRECT_READER_H
#define SEGMENT_DIRECT_READER_H

#include "segment/read.h"

/* What a stretch needs more than a run, to be filled once: a block in front, a header behind. */
#define SEGMENT_STAGE_SLACK_BYTES ((size_t)2 * BLOCK_BYTES)

struct segment_stage {
    struct io_file *file;    /* While open. */
    struct bytes_mut buffer; /* Whole blocks, aligned to them. */
    uint64_t serial;         /* Of the segment that the stretch is of; 0: none. */
    int64_t position;        /* Of the stretch in the file. */
    size_t count;            /* Its bytes, */
    int64_t position_end;    /* none of them at or past this. */
    uint64_t bytes_read;     /* From files so far. */
    bool takes_cached;       /* What the page cache has is read from there. */
};

/** Open the .log of @view behind @stage, and let @view read through it. Blocks. Gives:
 * segment_stage_close. Errors as segment_view_open. */
MUST_CHECK enum pyr_err segment_stage_open(struct segment_stage *stage,
                                           struct segment_view *view,
                                           struct pyr_error *reterr);

/** Close the file (one that is not open is accepted); the stretch stays. Blocks. */
void segment_stage_close(struct segment_stage *stage, struct io *io);

/** Read @span at @position; *@ret_count is short only where the file, or what may be read of it,
 * ends. Blocks. Returns 0 or an errno value. */
MUST_CHECK int segment_stage_read(struct segment_stage *stage,
                                  struct io *io,
                                  struct bytes_mut span,
                                  int64_t position,
                                  size_t *ret_count);

/** As segment_view_read, but what is not in the page cache does not get there: it comes through
 * @stretch, of whole blocks and aligned to them. Blocks. */
MUST_CHECK enum pyr_err segment_stage_read_once(struct segment_view *view,
                                                const struct segment_read *want,
                                                struct bytes_mut stretch,
                                                struct segment_run *ret_run,
                                                struct pyr_error *reterr);

/** Read @span at @position of the .log of @view, as its fields say: through its stage, out of
 * memory only, or whatever it takes. Returns and errors as segment_stage_read and io_read_resident.
 */
MUST_CHECK int segment_view_bytes(const struct segment_view *view,
                                  struct bytes_mut span,
                                  int64_t position,
                                  size_t *ret_count);

#endif /* SEGMENT_DIRECT_READER_H */
