/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a node needs to free disk space by deleting a replicated log's oldest segments.
 */
#pragma once

#include "partition/replica/replica.h"
#include "segment/remove.h"

/** Summarize the oldest segments of @replica with segment_log_extent(), ignoring those that a
 * pending deletion will remove anyway. */
struct segment_extent replica_extent(const struct replica *replica, int64_t oldest_bytes_min);

/** Return the time between the start of @extent and the last append, or 0 if that is unknown. */
int64_t replica_extent_age_ms(const struct replica *replica, const struct segment_extent *extent);

/** On the leader, propose to delete all records before a segment boundary, which may be that of
 * another replica. The boundary is given both as the raw @offset and as @record_offset. Set
 * *@ret_count to the number of records that this call deletes, which is 0 if their deletion was
 * proposed earlier. The errors are those of replica_delete_before(). */
MUST_CHECK enum pyr_err replica_delete_segments(struct replica *replica,
                                                int64_t offset,
                                                struct record_offset record_offset,
                                                int64_t *ret_count,
                                                struct pyr_error *reterr);
