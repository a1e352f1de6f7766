/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovers the logs that have lost WAL entries in a hole: a damaged part of the WAL that replay has
 * to skip (wal/replay.h).
 *
 * A jump in a log's entry numbers shows that it has lost entries. The log's next entry, or a
 * summary entry that the WAL wrote for it, says where the log ended after the lost entries.
 * Recovery first looks for the missing batches in the segments, which a flush may have written past
 * the checkpoint. The next step depends on whether the log has another copy (hole_rules.h):
 *
 *   - A replica with peers keeps the part of its log that is certain, and gets the rest from the
 *     leader. It may also have lost a promised epoch, so it asks all voters which epochs and
 *     offsets it may have reached (replication/rollback_check.c). If they have lost the batches
 *     too, the next leader appends a placeholder for them, called a lost batch
 *     (replication/quorum_loss.c).
 *   - The only copy of a log gets lost batches (record/batch.h) for the missing offsets, and keeps
 *     the batches after them. Reads report those offsets as damaged.
 *   - The only copy of one of a node's internal topics ends at the hole, as if the WAL did.
 *
 * If nothing says where a log ended, it may have lost any number of entries. The only copy then
 * skips one offset for each byte of the hole, so that no offset is used twice. The logs of a node's
 * internal topics skip none.
 *
 * The outcome is checkpointed before the WAL takes new entries, so no hole is replayed twice.
 *
 * Invariants:
 *   HOL-1  A replica that may have lost a WAL entry takes no part in consensus until its peers have
 *          told it which epoch and offset it may have reached.
 *   HOL-2  A lost batch (the placeholder for lost records) is only ever read from a segment, and
 *          never from the write cache.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/shard/internal.h"

/** Return whether @partition had no other replica at the point that WAL replay has reached. */
bool holes_is_only_copy(const struct partition *partition);

/** Call before each WAL @entry of @partition is replayed. If earlier entries are lost and @entry
 * says where the log ended after them, this extends the log toward that end. Blocks. */
enum pyr_err holes_bridge(struct partition *partition,
                          const struct wal_entry *entry,
                          struct pyr_error *reterr);

/** During WAL replay, record the log end that @partition had after the WAL entry @entry. */
void holes_note_log_end(struct partition *partition, const struct wal_entry *entry);

/** Extend @partition, which has no other replica, up to @end with placeholder batches that mark the
 * missing offsets as lost. */
enum pyr_err holes_append_lost(struct partition *partition,
                               const struct wal_log_end *end,
                               struct pyr_error *reterr);

/** Check whether WAL replay stopped early, because it mistook a zeroed region for the end of the
 * WAL. If so, record in the replay results @found that an unknown number of entries is lost. The
 * check looks for a log with a single replica whose segments hold more than was replayed. That
 * cannot otherwise happen, because such a log flushes only batches that are durable in the WAL.
 * Blocks. */
enum pyr_err holes_check_wal_end(struct shard *shard,
                                 struct wal_replay_report *found,
                                 struct pyr_error *reterr);

/** Call after WAL replay, whose results are @found. For each log of @shard that may have lost its
 * last WAL entries, decide where the log now ends. If the WAL is corrupt or a log had to be
 * changed, also write a checkpoint, so that the corrupt part of the WAL is never replayed again.
 * Blocks. */
enum pyr_err holes_finish(struct shard *shard,
                          const struct wal_replay_report *found,
                          struct shard_report *report,
                          struct pyr_error *reterr);
