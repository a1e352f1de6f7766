/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Repairs a corrupt range of a segment in place, with batches from another replica.
 *
 * The segment's .digest index stores the offset, file position and running hash of the log at both
 * ends of the range. So the other replica need not be trusted: its batches are written only if they
 * fill the range exactly and reproduce the hash stored for its end.
 *
 * A disk heals a bad sector when it is overwritten. But a file system reads a block before it
 * changes a part of it, which would fail. So a range never starts or ends in an unreadable block.
 *
 * Compacted segments differ between replicas, so they are replaced instead (install.h). A repair
 * never overwrites the active segment's last, partly filled disk block. If the damage lies there,
 * the caller must roll the segment and repair it again. All calls block and may run on any thread.
 *
 * Invariants:
 *   SEG-15  Bytes in a segment are overwritten only with an exact copy of what was first written
 *           there. The hashes in the segment's checksummed offset index (.digest) prove that the
 *           copy is exact.
 */
#pragma once

#include "segment/log.h"

/* A corrupt range of a segment, to be fetched from another replica. It is bounded by two entries of
 * the segment's sparse index (.digest file). */
struct segment_repair {
    struct digest_entry before;
    struct digest_entry after;
    /* Byte position in the .log file at which the repair stops writing. This is the end of the
     * range, or earlier if the range reaches into the active segment's last, partly filled disk
     * block, which a repair must not overwrite. */
    uint32_t position_end;
    /* The range ends with the file, in an unreadable block. The repair fills that block with zeros
     * in order to write all of it, and then truncates the file again. */
    bool is_padded;
};

/* What may happen to the end of a segment while it is repaired. */
enum segment_repair_end {
    SEGMENT_REPAIR_END_GROWS, /* Batches may be appended. */
    SEGMENT_REPAIR_END_FINAL, /* The segment is closed. */
};

/** Find the range to repair around @offset. Returns
 * PYR_ERR_UNSUPPORTED if it cannot be repaired; other errors as for segment_view_read. */
enum pyr_err segment_repair_find(struct segment_view *view,
                                 int64_t offset,
                                 enum segment_repair_end end,
                                 struct segment_repair *ret_repair,
                                 struct pyr_error *reterr);

/** Durably overwrite the corrupt range @repair with @batches. Returns PYR_ERR_INVALID, and writes
 * nothing, if @batches do not match the hash stored when the range was first written. */
enum pyr_err segment_repair_write(struct segment_view *view,
                                  const struct segment_repair *repair,
                                  struct bytes batches,
                                  struct pyr_error *reterr);

/** Return PYR_OK if a segment's last disk block before @end matches its checksum. Opens the
 * segment's files itself. Recovery calls this before it undoes a torn write by restoring the block
 * from a copy in the checkpoint. It leaves an intact block alone, because the block may have been
 * repaired after the checkpoint copied it, and the copy would then be corrupt. */
enum pyr_err segment_tail_verify(struct io *io,
                                 const char *dir,
                                 const struct segment_identity *identity,
                                 const struct digest_entry *end,
                                 struct pyr_error *reterr);
