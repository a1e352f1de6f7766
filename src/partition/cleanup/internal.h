/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The background steps of retention, compaction and scrubbing, for use within src/partition.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/cleanup/cleanup.h"
#include "partition/shard/internal.h"

/** Let the expiry clock resume after the clock records of the recovered @shard. */
void shard_clock_start(struct shard *shard);

/** Start saving the expiry clock if that is due. */
void shard_clock_check(struct shard *shard);

/** Save the expiry clock when @shard closes. Errors are ignored. Blocks. */
void shard_clock_stop(struct shard *shard);

/** Apply retention if a check is due, and start removing expired segments. */
void shard_retention_step(struct shard *shard);

/** Convert an age or byte @limit to a signed value, saturating at INT64_MAX. */
int64_t retention_limit(uint64_t limit);

/** Return @limit_ms plus a margin, because a record's age counts from the clock record before
 * it. */
int64_t retention_age_ms(uint64_t limit_ms);

/** Start and advance compactions. If @is_check_due is true, also check which logs need
 * compaction. */
void shard_compaction_step(struct shard *shard, bool is_check_due);

/** Abort the compaction of @partition, if any. No step of it may be running. */
void compaction_stop(struct partition *partition);

/** Schedule the first scrub pass, if scrubbing is enabled. */
void shard_scrub_start(struct shard *shard);

/** Abort the scrub and free its memory. No scrub job may be running. */
void shard_scrub_stop(struct shard *shard);

/** Take the next step of the scrub, if it is due. */
void shard_scrub_step(struct shard *shard);

/** Make the scrub skip @partition, which is being removed from the shard. */
void scrub_skip_log(struct partition *partition);

/** Make the scrub continue at @position. */
void scrub_set_position(struct shard *shard, struct scrub_position position);

/** Make the search for expired segments skip @partition, which is being removed. */
void retention_skip_log(const struct partition *partition);

/** End any pause that the previous rate limit of compaction has imposed. */
void compaction_on_rate_change(struct shard *shard);

/** End any pause that the previous rate limit of the scrub has imposed. */
void scrub_on_rate_change(struct shard *shard);

/** Start the jobs that recreate deleted or truncated files. */
void shard_lost_files_step(struct shard *shard);
