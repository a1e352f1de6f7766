/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a copy of the newest membership configuration batch in a replica's segments, which goes
 * into each checkpoint. Batches after the recovery point are in the WAL or the checkpoint anyway.
 * Damage to a segment therefore never makes a replica fall back to an older configuration.
 *
 * The code that flushes the cache to segments collects these batches, because flushes also run
 * while no replica is open. A log that is reset from a leader's snapshot forgets them. The
 * snapshot, which is saved in two copies, then holds the configuration.
 *
 * Invariants:
 *   MBS-3  the newest configuration batch below a log's recovery point is also in the checkpoint
 *          entry that has this recovery point, or in the snapshot with which the log was last reset
 *
 * Threads: the shard's thread, or the job that opens the log.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

struct partition;

/** Copy any membership configuration batches among @batches, so that checkpoints can store the
 * newest one. @batches are about to be written to the segments of @partition, or come from its
 * checkpoint entry. Batches that were copied before are ignored. Returns false if out of memory. */
[[nodiscard]] bool flushed_config_add(struct partition *partition, struct bytes batches);

/** Return the newest configuration batch in the synced segments of @partition. It is empty if there
 * is none, and valid until the next flush or reset. */
struct bytes flushed_config_synced(const struct partition *partition);

/** Like flushed_config_synced(), for all that is written. A running flush does not count. */
struct bytes flushed_config_written(const struct partition *partition);

/** Forget and free all configuration batches of @partition. */
void flushed_config_clear(struct partition *partition);

/** Return how many membership configuration batches @partition has copied into memory. Each copy is
 * a separate allocation. */
size_t flushed_config_count(const struct partition *partition);
