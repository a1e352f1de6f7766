/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reconstructs a segment's files from what is known without them. The neighboring segments and the
 * checkpoint, or the open log, give the segment's two boundaries and its leader epochs.
 *
 *   - The index of a compacted segment is rebuilt from its .log. The running hashes from before the
 *     compaction are then known only at the two boundaries, as in a segment that was copied from
 *     other replicas.
 *   - A segment that cannot be reassembled (reassemble.h) becomes a lost segment. Its index has the
 *     true boundaries, and its .log holds only zeros. To all other code, that is a damaged segment
 *     whose gap covers all of its offsets (gap.h). The original files can be put back in its place.
 *
 * A replica with peers then copies a lost segment from them. All calls block.
 *
 * Invariants:
 *   SEG-21  A reconstructed segment has the offsets and the record offsets of the original.
 */
#pragma once

#include "record/batch.h"
#include "segment/log.h"

struct segment_writer;

/* What is known about a segment apart from its own files. */
struct segment_outline {
    struct io *io;
    const char *dir;
    struct log_id log;
    struct digest_entry start;
    struct digest_entry end;            /* With the running hash from before any compaction. */
    const struct segment_epoch *epochs; /* The newest ones of the whole log. */
    size_t epoch_count;
    bool is_compacted;   /* See segment_is_compacted(). */
    uint32_t generation; /* See segment/versions.h. */
};

/** Return the outline of the segment @info of an open log, which has @epochs. */
struct segment_outline segment_outline_of(struct io *io,
                                          const char *dir,
                                          const struct segment_info *info,
                                          const struct segment_epoch *epochs,
                                          size_t epoch_count);

/** Return the epochs that the batch at @offset, which lies within @outline, can have. */
struct epoch_range segment_outline_epochs(const struct segment_outline *outline, int64_t offset);

/** Return whether the epoch @row starts within @outline, and if so get its index entry. */
bool segment_outline_epoch_entry(const struct segment_outline *outline,
                                 size_t row,
                                 struct digest_entry *ret_entry);

/** Give the empty segment @info the format of a compacted one that has @outline. */
void segment_outline_reserve_history(const struct segment_outline *outline,
                                     struct segment_info *info);

/** Write the index entries that segment_outline_reserve_history() has reserved. */
enum pyr_err segment_outline_write_history(const struct segment_outline *outline,
                                           struct segment_writer *writer,
                                           struct pyr_error *reterr);

/** Durably rebuild the index files of a compacted segment, and describe it in @ret_info. Returns
 * PYR_ERR_CORRUPT, and changes nothing, if its .log is damaged or does not fit @outline. */
enum pyr_err segment_reconstruct_index(const struct segment_outline *outline,
                                       struct segment_info *ret_info,
                                       struct pyr_error *reterr);

/** Durably create a lost segment, and describe it in @ret_info. It ends before outline->end if one
 * segment cannot have that many offsets. A .log in its place is moved to quarantine/. */
enum pyr_err segment_reconstruct_lost(const struct segment_outline *outline,
                                      struct segment_info *ret_info,
                                      struct pyr_error *reterr);

/** Move the .log of the segment at @offset_base to quarantine/, and remove its index files. */
enum pyr_err segment_set_aside(struct io *io,
                               const char *dir,
                               int64_t offset_base,
                               struct pyr_error *reterr);

/* -- Recovery -- */

/** Find the state of @log at the segment boundary @offset, in the index of the segment that starts
 * there or in @point. Returns PYR_ERR_NOT_FOUND if neither has it. */
enum pyr_err segment_find_boundary(const struct segment_log *log,
                                   const struct recovery_point *point,
                                   int64_t offset,
                                   struct digest_entry *ret_boundary,
                                   struct pyr_error *reterr);

/** If the .log of the reconstructed segment at @offset_base has been replaced with an intact one,
 * remove the indexes, which describe the reconstruction. */
enum pyr_err segment_accept_original(const struct segment_log *log,
                                     int64_t offset_base,
                                     struct pyr_error *reterr);

/**
 * Find out where the sealed segment that begins at @start ends, and rebuild its index if that is
 * damaged or outdated, and the segment is compacted.
 *
 * *@offset_end is the base of the next segment that exists, and receives the end of this one. Any
 * other damage is left to the caller, which meets it when it opens the segment.
 */
enum pyr_err segment_reconstruct_sealed(const struct segment_log *log,
                                        const struct recovery_point *point,
                                        const struct digest_entry *start,
                                        int64_t *offset_end,
                                        struct pyr_error *reterr);
