/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists the current version of each rewritten segment, so that recovery can reject older files.
 *
 * Compaction, a salvage and a copy from other replicas all rewrite segments. The previous
 * files are still valid in themselves, and an operator may put them back from a copy of the disk.
 * Their records would then return without the tombstones and markers that applied to them.
 *
 * Each rewrite therefore has a generation, which is higher than all earlier ones of its log. It is
 * stored in the new segment's .digest, and the checkpoint stores the list. A segment can be newer
 * than the checkpoint, but never older. If the files do not tell their generation, because the
 * index is damaged or version 0.4.0 wrote it, their size and offsets decide.
 *
 * A segment that is reconstructed (repair/reconstruct.h) is no new version. It keeps the generation
 * of the original, whose files can thus still be put back.
 *
 * Invariants:
 *   SEG-25  Recovery opens no segment that is older than its version in the checkpoint.
 *
 * All offsets are raw. Threads: the log owner's thread.
 */
#pragma once

#include "segment/log.h"

/** Return the list of @log as the checkpoint stores it. It is valid until the segments change. */
struct bytes segment_log_versions(const struct segment_log *log);

/* -- For this module -- */

/** Return whether the segment @info, whose files agree with each other, is older than the one that
 * the list @versions has in its place. */
bool segment_is_stale(struct bytes versions, const struct segment_info *info);

/** Start the empty list of @log with the @encoded one of a checkpoint. */
enum pyr_err segment_versions_load(struct segment_log *log, struct bytes encoded);

/** Reserve capacity for @count more versions. */
enum pyr_err segment_versions_reserve(struct segment_log *log, size_t count);

/** Make the segment @info the current version of its offsets. If it is compacted, capacity must be
 * reserved. */
void segment_versions_note(struct segment_log *log, const struct segment_info *info);

/** Forget the versions that have any of the offsets from @offset to @offset_end. */
void segment_versions_forget(struct segment_log *log, int64_t offset, int64_t offset_end);

/** Return the generation for a segment that is reconstructed from @offset to @offset_end. */
uint32_t segment_versions_generation(const struct segment_log *log,
                                     int64_t offset,
                                     int64_t offset_end);

/** Find out whether the .log at @offset_base may be from before a rewrite. Blocks. */
enum pyr_err segment_versions_check(const struct segment_log *log,
                                    int64_t offset_base,
                                    bool *ret_is_stale,
                                    struct pyr_error *reterr);
