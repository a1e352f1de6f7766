/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The public functions of background maintenance: retention, compaction, and the scrub, which scans
 * all segments for corruption.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/log/partition.h"
#include "partition/shard/shard.h"

/** Fill @ret_report with the statistics of the scrub, the background scan for corruption. */
void shard_scrub_report(const struct shard *shard, struct shard_scrub_report *ret_report);

/** Return the error message of the latest failed compaction. */
const char *shard_compaction_error(const struct shard *shard);

/** Advance the log start offset to @offset. Reads below it fail at once, and whole segments below
 * it are removed after the next checkpoint. Returns PYR_ERR_OUT_OF_RANGE if @offset is past the
 * commit offset. */
enum pyr_err partition_delete_before(struct partition *partition,
                                     int64_t offset,
                                     struct pyr_error *reterr);

/** For the next few seconds, compact every log that has new records, to free disk space. */
void shard_hurry_compaction(struct shard *shard);

/** Work toward sealing the segments of the unreplicated @partition below @offset_end, which frees
 * their preallocated space. Return true if that is done, or has failed. Until then, the caller must
 * call this again whenever the shard has made progress. */
bool partition_poll_roll(struct partition *partition, int64_t offset_end);

/** Like partition_poll_roll, but also compact those segments, and remove the tombstones that
 * partition_purge_below() allows. */
bool partition_poll_compaction(struct partition *partition, int64_t offset_end);

/** Return whether @shard has a compacted log. */
bool shard_has_compacted_log(const struct shard *shard);

/** Like partition_poll_compaction, for all records of all compacted logs of @shard. */
bool shard_poll_compactions(struct shard *shard);
