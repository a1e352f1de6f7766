/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rebuilds the logs of a shard at startup from the checkpoint, the segments and the WAL.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/shard/internal.h"

/** Recover the logs of @shard from the checkpoint, the segments and the WAL. Blocks. */
enum pyr_err recovery_run(struct shard *shard,
                          struct shard_report *report,
                          struct pyr_error *reterr);

/** Append @batch, which recovery has found and which must start at the end of @partition, to the
 * write cache. It may be followed by the batches that continue it. Blocks. */
enum pyr_err recovery_append(struct partition *partition,
                             struct bytes batch,
                             struct pyr_error *reterr);

/** Remove the replayed batches of @partition from @offset on, which must be uncommitted. */
void recovery_truncate(struct partition *partition, int64_t offset);

/** Return whether the payload of a WAL entry is an intact batch; see wal_verify_fn. */
bool recovery_verify(void *ctx, const struct wal_replay_entry *entry);

/** Inspect the log directories that the shard's checkpoint file does not list. Open a log that is
 * empty, or that was restored after deletion. Leave any other valid log for WAL replay. Move a
 * directory without valid log metadata to the quarantine directory. Blocks. */
enum pyr_err orphans_find(struct shard *shard,
                          struct shard_report *report,
                          struct pyr_error *reterr);

/** Add @orphan, a log directory that the checkpoint does not list, to the shard as an empty log for
 * WAL replay to rebuild. Blocks. @ret_partition may be NULL. */
enum pyr_err orphans_add(struct shard *shard,
                         struct shard_orphan *orphan,
                         struct shard_report *report,
                         struct partition **ret_partition,
                         struct pyr_error *reterr);

/** Add to the shard, as an empty log, each log directory that neither the checkpoint nor the
 * replayed WAL mentions. Call this if part of the WAL is corrupt, because that part may have held
 * the entries of those logs. */
enum pyr_err orphans_add_rest(struct shard *shard,
                              struct shard_report *report,
                              struct pyr_error *reterr);

/** Quarantine the log directories that neither the checkpoint nor the WAL mentions. Blocks. */
enum pyr_err orphans_quarantine_rest(struct shard *shard,
                                     struct shard_report *report,
                                     struct pyr_error *reterr);

/** Load the uncommitted @batches of a checkpoint entry into the cache, raising its limit if
 * necessary. Returns PYR_ERR_CORRUPT if they do not continue the segments, or PYR_ERR_NO_MEMORY. */
enum pyr_err recovery_load_uncommitted(struct partition *partition,
                                       struct bytes batches,
                                       struct pyr_error *reterr);

/** If recovery had to raise the cache limit to fit uncommitted batches, raise it a little further.
 * Those batches cannot be committed and flushed until a new leader appends a batch of its own,
 * which needs cache space too. */
void recovery_add_cache_headroom(struct shard *shard);

/** Set *@ret_has to whether the log directory @path contains segment files. Blocks; any thread. */
enum pyr_err dir_has_segments(struct io *io,
                              const char *path,
                              bool *ret_has,
                              struct pyr_error *reterr);
