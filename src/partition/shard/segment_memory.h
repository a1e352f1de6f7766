/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the segments of a log within the memory budget (io/budget.h), without refusing producers.
 *
 * Each replica charges its segments to the topic's owner. The owner is short of memory once its
 * segments take as much as it has left, so the other half remains for its producers and groups.
 * Its logs then defer their rolls: the active segment grows as if segment.bytes and segment.ms were
 * not set. Each replica decides for itself, because replicas need not roll at the same offsets.
 *
 * Retention and compaction work only on segments that have rolled. So a log may always have
 * SEGMENTS_GUARANTEED segments that are not compacted, and rolls again once older ones are gone.
 *
 * A full segment also keeps the last blocks of its files until a checkpoint seals it
 * (segment/tail.h). A shard requests a checkpoint when they add up.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/shard/shard.h"

/** Make @partition roll at @limits, as far as its owner's memory allows. */
void segment_memory_set_limits(struct partition *partition, struct roll_limits limits);

/** Charge the current segments of @partition, and decide whether it defers its next roll. Call this
 * after the segments have changed, and periodically. */
void segment_memory_update(struct partition *partition);

/** Check that @partition may take a restored batch that ends at @offset_end. Its offsets may have
 * gaps, which force rolls that cannot be deferred. Fails with PYR_ERR_TOO_LARGE. */
MUST_CHECK enum pyr_err segment_memory_admit_gaps(const struct partition *partition,
                                                  int64_t offset_end,
                                                  struct pyr_error *reterr);

/** Release the charge of @partition. */
void segment_memory_release(struct partition *partition);
