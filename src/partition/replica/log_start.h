/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Functions with which a node frees disk space by deleting a replicated log's oldest segments.
 */
#pragma once

#include "partition/replica/replica.h"
#include "segment/remove.h"

/** Return the size and age of the segments of @replica, for choosing what to delete when disk space
 * is low. Segments that are about to be deleted anyway are ignored. For @oldest_bytes_min, see
 * segment_log_extent(). */
struct segment_extent replica_extent(const struct replica *replica, int64_t oldest_bytes_min);

/** Return how much older the first data in the segments @extent is than the log's last append, or 0
 * if that is unknown. */
int64_t replica_extent_age_ms(const struct replica *replica, const struct segment_extent *extent);

/** On the leader, propose to delete all records before a segment boundary. Replicas roll at
 * different offsets, and the boundary may come from another replica. It is given twice: @offset
 * counts the log's internal entries, and @record_offset, the offset that clients see, does not.
 * Sets *@ret_count to the number of records that this call deletes, which is 0 if their deletion
 * was proposed earlier. The errors are those of replica_delete_before(). */
enum pyr_err replica_delete_segments(struct replica *replica,
                                     int64_t offset,
                                     struct record_offset record_offset,
                                     int64_t *ret_count,
                                     struct pyr_error *reterr);
