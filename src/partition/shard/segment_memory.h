/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the segments of a log within the memory budget (io/budget.h), without refusing producers.
 *
 * Each replica charges the memory for its segments to the budget of the user who owns the topic.
 * Segments may use at most half of what the owner has available, so that the other half remains for
 * producers and groups. Beyond that, the owner's logs defer their rolls: the active segment grows
 * as if segment.bytes and segment.ms were not set. Each replica decides for itself, because
 * replicas need not roll at the same offsets.
 *
 * Retention and compaction work only on segments that have rolled. So however short memory is, a
 * log may roll until it has SEGMENTS_GUARANTEED uncompacted segments. It rolls again once older
 * segments are gone.
 *
 * A full segment also keeps the last blocks of its files in memory until the next checkpoint
 * (segment/tail.h). A shard requests a checkpoint when these blocks take too much memory.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/shard/shard.h"

/** Set the size and the age at which @partition rolls its active segment. Each segment takes
 * memory, so a roll may come later if the user who owns the topic is short of memory budget. */
void segment_memory_set_limits(struct partition *partition, struct roll_limits limits);

/** Charge the memory for the segments of @partition to the topic's owner, and decide whether the
 * log must defer its next roll to save memory. Call this after the segments have changed, and
 * periodically. */
void segment_memory_update(struct partition *partition);

/** Check that the memory budget of the user who owns the topic allows appending a batch that is
 * restored from a backup. The batch ends at @offset_end. It may skip so many offsets that the log
 * must start new segments, which take memory. Fails with PYR_ERR_TOO_LARGE. */
enum pyr_err segment_memory_admit_gaps(const struct partition *partition,
                                       int64_t offset_end,
                                       struct pyr_error *reterr);

/** Give the memory that was charged for the segments of @partition back to the budget. */
void segment_memory_release(struct partition *partition);
