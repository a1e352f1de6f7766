/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a copy of the newest membership configuration batch in a replica's segments, which goes
 * into each checkpoint. Batches after the recovery point are in the WAL or the checkpoint anyway.
 * Damage to a segment therefore never makes a replica fall back to an older configuration.
 *
 * The flush collects the batches, because it also runs while no replica is open. A log that is
 * reset forgets them: the snapshot that the reset has saved, twice, then holds the configuration.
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

/** Keep the configuration batches among @batches, which are about to be written to the segments of
 * @partition or were in its checkpoint. Repeated batches are ignored. Returns false if out of
 * memory. */
MUST_CHECK bool flushed_config_add(struct partition *partition, struct bytes batches);

/** Return the newest configuration batch in the synced segments of @partition. It is empty if there
 * is none, and valid until the next flush or reset. */
struct bytes flushed_config_synced(const struct partition *partition);

/** Forget and free all configuration batches of @partition. */
void flushed_config_clear(struct partition *partition);

/** Return the number of batches that are kept for @partition. Each is one allocation. */
size_t flushed_config_count(const struct partition *partition);
