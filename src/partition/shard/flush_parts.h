/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The batches that one flush writes to a segment. flush.c decides when it does so.
 */
#pragma once

#include "partition/shard/internal.h"

/** Return the offset up to which @partition can be written to its segments right now (PAR-13). */
int64_t flush_write_end(const struct partition *partition);

/** Return the largest segment size that this disk allows, regardless of the log's settings. Space
 * is freed only in whole segments, so the active segments of all logs together must take only a
 * small part of the disk. */
uint64_t flush_segment_bytes_max(const struct partition *partition);

/** Take references to the cached batches for one segment write. There must be at least one. */
void flush_parts_acquire(struct partition *partition, size_t bytes_max, struct work_parts *parts);

/** Return the time that the log had recorded, for retention, as of the first batch in @parts. The
 * segment write finds later times in the control batches within @parts. */
int64_t flush_parts_clock(const struct partition *partition, const struct work_parts *parts);

/** Release the references of flush_parts_acquire(), and leave @parts empty. */
void flush_parts_release(struct work_parts *parts);
