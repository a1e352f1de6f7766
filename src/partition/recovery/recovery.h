/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rebuilds the logs of a shard at startup from the checkpoint, the segments and the WAL.
 *
 * Threads: only the thread that owns the shard.
 */
#ifndef RECOVERY_RECOVERY_H
#define RECOVERY_RECOVERY_H

#include "partition/shard/internal.h"

/** Bring the logs of @shard back from checkpoint, segments and journal. Blocks. */
MUST_CHECK enum pyr_err recovery_run(struct shard *shard,
                                     struct shard_report *report,
                                     struct pyr_error *reterr);

/** Return whether the payload of a journal entry is a whole batch; see wal_verify_fn. */
bool recovery_verify(void *ctx, const struct wal_replay_entry *entry);

/** Look at the folders that no row names: open those of logs that are empty or were restored, move
 * away what is no log, and note the rest. Blocks. */
MUST_CHECK enum pyr_err strangers_find(struct shard *shard,
                                       struct shard_report *report,
                                       struct pyr_error *reterr);

/** Add the log of @stranger, whose segments the journal brings again, to the shard as an empty one.
 * Blocks. @ret_partition may be NULL. */
MUST_CHECK enum pyr_err strangers_add(struct shard *shard,
                                      struct shard_stranger *stranger,
                                      struct shard_report *report,
                                      struct partition **ret_partition,
                                      struct pyr_error *reterr);

/** Decide on those that the journal did not name either. Blocks. */
MUST_CHECK enum pyr_err strangers_settle(struct shard *shard,
                                         struct shard_report *report,
                                         struct pyr_error *reterr);

/** Put @batches, which a row has of the replicated @partition beyond its segments, into the cache,
 * which becomes larger if it has to. PYR_ERR_CORRUPT: they do not follow on those;
 * PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err recovery_cached(struct partition *partition,
                                        struct bytes batches,
                                        struct pyr_error *reterr);

/** Leave room in a cache that recovery_cached, or a start, has made larger: who leads a log has to
 * append to it before anything in it can be committed, and so leave. */
void recovery_settle_cache(struct shard *shard);

#endif /* RECOVERY_RECOVERY_H */
