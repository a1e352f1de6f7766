/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a node needs to free disk space by deleting a replicated log's oldest segments.
 */
#pragma once

#include "partition/replica/replica.h"
#include "segment/remove.h"

/** Call segment_log_extent() for the segments of @replica that remain after any pending trim. */
struct segment_extent replica_extent(const struct replica *replica, int64_t oldest_bytes_min);

/** Return the time between the start of @extent and the last append, or 0 if that is unknown. */
int64_t replica_extent_age_ms(const struct replica *replica, const struct segment_extent *extent);

/** Propose to delete everything before a segment boundary of any replica, unless that is under way.
 * The boundary is at the raw @offset, which is @record_offset. Set @ret_count to the number of
 * records that this call deletes. The errors are those of replica_delete_before(). */
MUST_CHECK enum pyr_err replica_delete_segments(struct replica *replica,
                                                int64_t offset,
                                                struct record_offset record_offset,
                                                int64_t *ret_count,
                                                struct pyr_error *reterr);
