/* SPDX-License-Identifier: Apache-2.0 */
/*
 * segment/repair - a damaged stretch of a segment is written anew, with what another copy has there.
 *
 * Part of the path:  damage -> [find] -> another replica's batches -> [write] -> the same file
 *
 *      point            damage            point
 *   ----|--------|=======x==|==========|----|-----      between two stored points
 *     digest                              digest        from here to there, no other bytes fit
 *
 * The points around the damage say at which offset, position and digest the stretch begins and
 * ends. So whoever has the same log may give the batches, and nobody has to be believed: they are
 * written only if they fill the stretch to the byte, and the chain over them leads from the one
 * digest to the other. The file gets back the bytes that it had, in their place.
 *
 * Not for what compaction has written: there each copy has bytes of its own. Nor for the last block
 * of a segment that is written to: a stretch that reaches into it is proven as a whole, and written
 * up to there.
 *
 * Invariants:
 *   SEG-15  Bytes of a segment are replaced only by those that its points prove to have stood
 * there.
 *
 * Threads: any; all calls block.   Memory: for a moment, a stretch.
 */
#ifndef SEGMENT_REPAIR_H
#define SEGMENT_REPAIR_H

#include "segment/log.h"

/* What has to be fetched: whole batches from the one offset to the other. */
struct segment_mend {
    struct segment_point before;
    struct segment_point behind;
    uint32_t position_end; /* So far they are written: all, or up to the block that appends own. */
};

/** Find the stretch of @view around the batch that holds @offset. @is_written: the segment is the
 * last, and may be written to. PYR_ERR_UNSUPPORTED: it cannot be mended so; others as
 * segment_view_read. */
MUST_CHECK enum pyr_err segment_mend_find(struct segment_view *view,
                                          int64_t offset,
                                          bool is_written,
                                          struct segment_mend *ret_mend,
                                          struct pyr_error *reterr);

/** Write @batches in the place of @mend, durably. PYR_ERR_INVALID: they are not what stood there,
 * and nothing was written. */
MUST_CHECK enum pyr_err segment_mend_write(struct segment_view *view,
                                           const struct segment_mend *mend,
                                           struct bytes batches,
                                           struct pyr_error *reterr);

/** Return whether the last block before @end, of a segment in @folder that is not open, is proven
 * to be as it was written. Of @end, offset, position and digest count. A copy of that block may be
 * one of damage, which was mended since. */
bool segment_mend_is_whole(struct io *io,
                           const char *folder,
                           const struct segment_identity *identity,
                           const struct segment_point *end);

#endif /* SEGMENT_REPAIR_H */
