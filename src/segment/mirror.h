/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A mirrored log keeps a second copy of its segments in its own directory: <base>.log.copy, and for
 * a compacted segment also <base>.digest.copy. All other segment files can be rebuilt.
 *
 * An append writes its batches from memory to both files, and a sync covers both. A compaction
 * copies its output before the swap, which then renames both. Batches never bypass the WAL.
 *
 * Reads use only the first copy. repair/mirror_repair.h checks both, and restores a damaged one.
 */
#pragma once

#include "segment/log.h"

/* -- State (owner's thread only) -- */

/** Mirror the writes to @log, which was just opened, until segment_mirror_set() decides. */
void segment_mirror_resume(struct segment_log *log);

/** Set whether @log should be mirrored. Jobs then create or remove the copies. */
void segment_mirror_set(struct segment_log *log, bool is_wanted);

/** Return whether @log should be mirrored. */
bool segment_mirror_is_wanted(const struct segment_log *log);

/** Request a check of the segments that overlap [@offset, @offset_end). */
void segment_mirror_request_check(struct segment_log *log, int64_t offset, int64_t offset_end);

/* -- Writing. All calls block. -- */

/** Open the copy of the .log at @offset_base for writing, and create it if necessary. Returns an
 * errno value. The caller must close *@ret_file. */
[[nodiscard]] int segment_mirror_open_copy(struct io *io,
                                           const char *dir,
                                           int64_t offset_base,
                                           struct io_file **ret_file);

/** Write the batches that @job has selected to the copy, at @position. Fails
 * only with an error that can be retried, and otherwise sets job->needs_mirror_check. */
enum pyr_err segment_mirror_append(struct segment_append *job, int64_t position);

/** Sync the copy of the segment @info. Errors are as for segment_mirror_append(). */
enum pyr_err segment_mirror_sync(struct segment_sync *job, const struct segment_info *info);
