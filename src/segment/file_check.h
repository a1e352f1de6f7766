/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notices that something else has deleted or truncated the files of an open log.
 *
 * Each append and sync first checks its segments' files by name, and so does a scrub that has met
 * damage. If one is missing or short, the log requests a pass of jobs that creates the files again
 * (repair/recreate.h).
 *
 * Invariants:
 *   SEG-22  A node's sync fails if a .log or .digest that it covers was missing or short when it
 *           began, so no checkpoint relies on a file that only a descriptor keeps alive.
 */
#pragma once

#include "segment/log.h"

/** Return the minimum size of the .log or the .digest of the segment @info. The .log must also
 * reach @pinned_end. */
int64_t segment_required_bytes(const struct segment_info *info,
                               enum segment_kind kind,
                               uint32_t pinned_end);

/** Return PYR_ERR_NOT_FOUND if the .log or the .digest of the segment @info in @dir is missing or
 * short. The .log must also reach @pinned_end. Blocks. */
enum pyr_err segment_check_files(struct io *io,
                                 const char *dir,
                                 const struct segment_info *info,
                                 uint32_t pinned_end,
                                 struct pyr_error *reterr);

/** Request a pass over @log, unless one is in progress. */
void segment_recreate_request(struct segment_log *log);

/** Return whether a pass over @log is requested or in progress. */
bool segment_recreate_is_due(const struct segment_log *log);
