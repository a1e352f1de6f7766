/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notices that something else has deleted or truncated the files of an open log.
 *
 * A node's appends and syncs first check their segments' files by name, and fail the log if one is
 * missing or short. The files of a sealed segment are found missing by a read, by the scrub or in a
 * listing of the directory. That requests a check of the segment, which turns the deletion into
 * ordinary damage (repair/mirror_repair.h).
 *
 * Invariants:
 *   SEG-22  A node's sync fails if a .log or .digest that it covers was missing or short when it
 *           began, so no checkpoint relies on a file that only a descriptor keeps alive.
 */
#pragma once

#include "segment/log.h"

/** Return the minimum size of the .log or the .digest of the segment @info. */
int64_t segment_required_bytes(const struct segment_info *info, enum segment_kind kind);

/** Return PYR_ERR_NOT_FOUND if the .log or the .digest of the segment @info in @dir is missing or
 * short. The .log must also reach @pinned_end. Blocks. */
enum pyr_err segment_check_files(struct io *io,
                                 const char *dir,
                                 const struct segment_info *info,
                                 uint32_t pinned_end,
                                 struct pyr_error *reterr);

/** Request a check of each sealed segment of @log whose .log or .digest is not among @entries, a
 * listing of its directory. An outdated listing causes only a needless check. */
void segment_check_listing(struct segment_log *log, const struct io_entries *entries);
