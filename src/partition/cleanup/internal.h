/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The background steps of retention, compaction and scrubbing, for use within src/partition.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/cleanup/cleanup.h"
#include "partition/shard/internal.h"

/** Start the expiry clock, the time by which data ages (io/expiry_clock.h), after @shard has been
 * recovered. The clock resumes no earlier than the newest time that the shard's logs have
 * recorded. */
void shard_clock_start(struct shard *shard);

/** Start a background job that saves the expiry clock (io/expiry_clock.h) to its file, if a save is
 * due. Only shard 0 saves the clock. */
void shard_clock_check(struct shard *shard);

/** Save the expiry clock (io/expiry_clock.h) to its file when @shard closes. Errors are ignored.
 * Blocks. */
void shard_clock_stop(struct shard *shard);

/** Apply retention if a check is due, and start removing expired segments. */
void shard_retention_step(struct shard *shard);

/** Convert an age or byte @limit to a signed value, saturating at INT64_MAX. */
int64_t retention_limit(uint64_t limit);

/** Return the age limit @limit_ms plus a safety margin, or 0 if there is no limit. A record's age
 * is measured from the last time that the log recorded before it (log/clock.c), and the log records
 * the time only every CLOCK_RECORD_INTERVAL_MS. The margin is one such interval, so that no record
 * expires early. */
int64_t retention_age_ms(uint64_t limit_ms);

/** Start and advance compactions. If @is_check_due is true, also check which logs need
 * compaction. */
void shard_compaction_step(struct shard *shard, bool is_check_due);

/** Abort the compaction of @partition, if any. No step of it may be running. */
void compaction_stop(struct partition *partition);

/** Schedule the first pass of the scrub, the background scan for corruption, if it is enabled. */
void shard_scrub_start(struct shard *shard);

/** Abort the scrub and free its memory. No scrub job may be running. */
void shard_scrub_stop(struct shard *shard);

/** Start the next read of the scrub, the background scan for corruption, if it is due. */
void shard_scrub_step(struct shard *shard);

/** Make the scrub skip @partition, which is being removed from the shard. */
void scrub_skip_log(struct partition *partition);

/** Set the log and the offset at which the scrub resumes, for example after a restart. */
void scrub_set_position(struct shard *shard, struct scrub_position position);

/** Make the search for expired segments skip @partition, which is being removed. */
void retention_skip_log(const struct partition *partition);

/** Call after the rate limit of compaction has changed. Ends any pause that the old limit
 * caused. */
void compaction_on_rate_change(struct shard *shard);

/** Call after the rate limit of the scrub has changed. Ends any pause that the old limit caused. */
void scrub_on_rate_change(struct shard *shard);

/** On a node, look for files that something else has deleted, and stop if a WAL file is one. */
void shard_deleted_files_step(struct shard *shard);

/** Make the search for deleted files skip @partition, which is being removed. */
void deleted_files_skip_log(const struct partition *partition);
