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
 *          from its first WAL entry. The checkpoint and the WAL then hold all of its batches, or
 *          else a reset, which shows that a directory was lost.
 *
 * Threads: the shard's thread. See docs/internals/decisions/0052-inline-logs.md.
 */
#pragma once

#include "partition/shard/partition.h"

struct wal_entry;

/** Return whether the new log @name with @options should start inline, provided that no
 * directory has its name. */
bool inline_is_allowed(const struct shard *shard,
                       const char *name,
                       const struct partition_options *options);

/** Return whether @entry is the first WAL entry of a replica, and has its name. If so, set
 * *@ret_state to the state of an inline log before that entry. */
bool inline_entry_decode(const struct wal_entry *entry, struct log_state *ret_state);

/** Durably create the directory of the log that @state names. If @may_exist, accept a directory
 * that already holds this log. Blocks; any thread. */
MUST_CHECK enum pyr_err log_create_dir(const struct shard *shard,
                                       const struct log_state *state,
                                       bool may_exist,
                                       struct pyr_error *reterr);

/** Call log_create_dir() for the inline @partition, which stays inline. Blocks; any thread. */
MUST_CHECK enum pyr_err inline_create_dir(const struct partition *partition,
                                          struct pyr_error *reterr);

/** Note that the inline @partition has got records. If they have no other replica, a checkpoint
 * must name the log soon. Otherwise the log would vanish with the WAL, and start again as new. */
void inline_on_records(struct partition *partition);

/** Start creating the directory of @partition, if it is inline. */
void inline_request_dir(struct partition *partition);

/** Create the directory of @partition now, if one was requested. For recovery. Blocks. */
MUST_CHECK enum pyr_err inline_create_now(struct partition *partition, struct pyr_error *reterr);

/** Return PYR_OK if @partition has a directory. Otherwise request one and return PYR_ERR_BUSY. */
MUST_CHECK enum pyr_err partition_require_dir(struct partition *partition,
                                              struct pyr_error *reterr);

/** Return the time on the log's clock at which the records of the inline @partition must be in a
 * segment, so that they can expire or be compacted, or INT64_MAX. */
int64_t inline_end_ms(const struct partition *partition);

/** Start the directory creations that are due. */
void shard_inline_step(struct shard *shard);

/** Record that the inline @partition was added to its shard, or removed from it. */
void inline_count_log(struct partition *partition, bool is_added);
