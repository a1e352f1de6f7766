/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The background steps of retention, compaction and scrubbing, for use within src/partition.
 *
 * Threads: only the thread that owns the shard.
 */
#ifndef CLEANUP_INTERNAL_H
#define CLEANUP_INTERNAL_H

#include "partition/cleanup/cleanup.h"
#include "partition/shard/internal.h"

/** Look at the log starts if it is time, and start removals. */
void shard_retention_step(struct shard *shard);

/** Return @limit, of age or bytes, as segments take it: signed, and the highest for what is above.
 */
int64_t retention_limit(uint64_t limit);

/** Begin compactions that are due, if it is time to look, and run the next steps of those under
 * way. */
void shard_compaction_step(struct shard *shard, bool is_look_due);

/** Give up the compaction of @partition, if there is one. None of its steps is running. */
void compaction_stop(struct partition *partition);

/** Let the first pass of the scrub be due, if there are to be any. */
void shard_scrub_begin(struct shard *shard);

/** Give up the pass under way, and free what it holds. No step is running. */
void shard_scrub_end(struct shard *shard);

/** Take the next step of the scrub, if it is due. */
void shard_scrub_step(struct shard *shard);

/** Let the scrub go on with the log behind @partition, which is taken out of the shard. */
void scrub_forget(struct partition *partition);

#endif /* CLEANUP_INTERNAL_H */
