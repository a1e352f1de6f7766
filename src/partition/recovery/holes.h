/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovers the logs that have lost WAL entries in a hole: a damaged part of the WAL that replay has
 * to skip (wal/replay.h).
 *
 * A jump in a log's entry numbers shows that it has lost entries. The log's next entry, or a
 * summary entry that the WAL wrote for it, says where the log ended after the lost entries.
 * Recovery first looks for the missing batches in the segments, which a flush may have written past
 * the checkpoint. The next step depends on whether the log has another copy:
 *
 *   - A replica with peers keeps the part of its log that is certain, and gets the rest from the
 *     leader. It may also have lost a promised epoch, so it asks all voters which epochs and
 *     offsets it may have reached (replication/rollback_check.c). If they have lost the batches
 *     too, the next leader appends a placeholder for them, called a lost batch
 *     (replication/quorum_loss.c).
 *   - The only copy of a log gets lost batches (record/batch.h) for the missing offsets, and keeps
 *     the batches after them. Reads report those offsets as damaged.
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

/** Return whether @partition has no other replica, as of the entry being replayed. */
bool holes_is_only_copy(const struct partition *partition);

/** Call when replay finds that WAL entries of @partition before @entry are lost. Brings the log to
 * the end that @entry implies, as far as possible, with batches from its segment files or with
 * placeholders for lost records. If @entry does not say where the log ended, this does nothing, and
 * the caller repeats the call with the next entry. Blocks. */
MUST_CHECK enum pyr_err holes_bridge(struct partition *partition,
                                     const struct wal_entry *entry,
                                     struct pyr_error *reterr);

/** Remember where @partition ended after the replayed @entry. */
void holes_note_log_end(struct partition *partition, const struct wal_entry *entry);

/** Extend @partition, which has no other replica, up to @end with placeholder batches that mark the
 * missing offsets as lost. */
MUST_CHECK enum pyr_err holes_append_lost(struct partition *partition,
                                          const struct wal_log_end *end,
                                          struct pyr_error *reterr);

/** Check whether replay mistook a zeroed part of the WAL for its end. If so, record in the replay
 * results @found that an unknown number of entries is lost. A log without other replicas flushes
 * only batches that are durable in the WAL, so such damage is the only way for its segments to hold
 * more than the WAL. Blocks. */
MUST_CHECK enum pyr_err holes_check_wal_end(struct shard *shard,
                                            struct wal_replay_report *found,
                                            struct pyr_error *reterr);

/** Call after WAL replay, whose results are @found. Decides where each log of @shard ends if its
 * last WAL entries may be lost. If the WAL is damaged or a log had to be changed, also writes a
 * checkpoint, so that the damage is never replayed again. Blocks. */
MUST_CHECK enum pyr_err holes_finish(struct shard *shard,
                                     const struct wal_replay_report *found,
                                     struct shard_report *report,
                                     struct pyr_error *reterr);
