/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inline logs: replicas that are so small that they have no directory yet.
 *
 * Creating and syncing the files of a log costs about six fsyncs and 20 KiB, which adds up on a
 * shard with thousands of nearly empty replicas. On such a shard, a new replica starts inline. Its
 * first WAL entry holds its name, and its batches stay in one block of the write cache. Each
 * checkpoint stores them, in the same way as the uncommitted batches of any replica.
 *
 * A background job creates the directory when the log outgrows that block, when the cache is short
 * of space, when its records are due for retention or compaction, or when the replica needs another
 * file. The log is then flushed like any other, and never becomes inline again.
 *
 * Invariants:
 *   INL-1  A log is opened without a directory only if the checkpoint says that it is inline, or
 *          from its first WAL entry. The checkpoint and the WAL then hold all of its batches. If
 *          the WAL holds a reset of the log instead, the log had a directory, which was lost.
 *
 * Threads: the shard's thread. See docs/internals/decisions/0052-inline-logs.md.
 */
#pragma once

#include "partition/shard/partition.h"

struct wal_entry;

/** Return whether the new log @name with @options should start inline, which means without a
 * directory. The caller must still check that no directory with that name exists. */
bool inline_is_allowed(const struct shard *shard,
                       const char *name,
                       const struct partition_options *options);

/** Return whether @entry is the first WAL entry of a replica, which holds the log's name. If so,
 * set *@ret_state to the state of an empty log that has no directory yet. WAL replay can then add
 * the log's batches. */
bool inline_entry_decode(const struct wal_entry *entry, struct log_state *ret_state);

/** Durably create the directory of the log that @state names. If @may_exist, accept a directory
 * that already holds this log. Blocks; any thread. */
enum pyr_err log_create_dir(const struct shard *shard,
                            const struct log_state *state,
                            bool may_exist,
                            struct pyr_error *reterr);

/** Create the directory of @partition, which has none. This does not change the partition's
 * state in memory, so is_inline stays set. Blocks; safe on any thread. */
enum pyr_err inline_create_dir(const struct partition *partition, struct pyr_error *reterr);

/** Call when records are appended to @partition, which has no directory yet. Requests a checkpoint
 * if no checkpoint lists the log yet. Until one does, only the WAL shows that the log exists. If
 * the WAL were lost, a log without other replicas would silently start again as an empty log. */
void inline_on_records(struct partition *partition);

/** Request a background job that creates the directory of @partition, if it has none yet. */
void inline_request_dir(struct partition *partition);

/** Create the directory of @partition now, if one was requested. For recovery. Blocks. */
enum pyr_err inline_create_now(struct partition *partition, struct pyr_error *reterr);

/** Return PYR_OK if @partition has a directory. Otherwise request one and return PYR_ERR_BUSY. */
enum pyr_err partition_require_dir(struct partition *partition, struct pyr_error *reterr);

/** Return the time by which a directory must be created for @partition, which has none yet.
 * Retention and compaction need one, because they work only on segment files. The result is a time
 * of partition_now_ms(), or INT64_MAX for never. */
int64_t inline_end_ms(const struct partition *partition);

/** Start the background jobs that create the directories requested with inline_request_dir(). */
void shard_inline_step(struct shard *shard);

/** Update the shard's count of logs that have no directory yet. @partition is such a log. It was
 * just added to the shard if @is_added, and otherwise removed from it. */
void inline_count_log(struct partition *partition, bool is_added);
