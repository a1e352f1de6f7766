/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovers the logs that have lost WAL entries in a hole (wal/replay.h).
 *
 * A jump in a log's entry numbers shows that it has lost entries. Its next entry, or a summary,
 * says where the log ended after them. Recovery first looks for the missing batches in the
 * segments, which a flush may have written past the checkpoint. What else it does depends on
 * whether the log has another copy:
 *
 *   - A replica with peers keeps the part of its log that is certain, and gets the rest from the
 *     leader. It may also have lost a promise, so it asks all voters what it could have known
 *     (replication/rollback_check.c). If they have lost the batches too, the next leader appends a
 *     lost batch (replication/quorum_loss.c).
 *   - The only copy of a log gets lost batches (record/batch.h) for the missing offsets, and keeps
 *     the batches after them. Reads report those offsets as damaged.
 *
 * If nothing says where a log ended, it may have lost any number of entries. The only copy then
 * gives up one offset for each byte of the hole, unless it holds the node's own state.
 *
 * The outcome is checkpointed before the WAL takes new entries, so no hole is replayed twice.
 *
 * Invariants:
 *   HOL-1  A replica that may have lost a WAL entry takes no part in consensus until its peers have
 *          told it how far it could have got.
 *   HOL-2  A reader meets a lost batch only in a segment, and never in the write cache.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/shard/internal.h"

/** Return whether @partition has no other replica, as of the entry being replayed. */
bool holes_is_only_copy(const struct partition *partition);

/** Bring @partition, which has lost entries, to the state in which @entry found it. If @entry does
 * not say where the log ended, that waits for a later entry. Blocks. */
MUST_CHECK enum pyr_err holes_bridge(struct partition *partition,
                                     const struct wal_entry *entry,
                                     struct pyr_error *reterr);

/** Remember where @partition ended after the replayed @entry. */
void holes_note_log_end(struct partition *partition, const struct wal_entry *entry);

/** Append lost batches to @partition, which is the only copy, so that it reaches @end. */
MUST_CHECK enum pyr_err holes_append_lost(struct partition *partition,
                                          const struct wal_log_end *end,
                                          struct pyr_error *reterr);

/** Check whether replay has taken zeros for the end of the WAL, and if so add an unknown hole to
 * its results @found. A sole replica flushes only what the WAL has made durable, so its segments
 * hold more than the WAL only after such damage. Blocks. */
MUST_CHECK enum pyr_err holes_check_wal_end(struct shard *shard,
                                            struct wal_replay_report *found,
                                            struct pyr_error *reterr);

/** After the replay with the results @found, settle the logs of @shard that may have lost their
 * last entries. Then renew the WAL if it is damaged or a log was changed. Blocks. */
MUST_CHECK enum pyr_err holes_finish(struct shard *shard,
                                     const struct wal_replay_report *found,
                                     struct shard_report *report,
                                     struct pyr_error *reterr);
