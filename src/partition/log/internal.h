/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Log operations for use within src/partition.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/log/partition.h"
#include "partition/shard/internal.h"
#include "replication/message.h"

/** Return how far the commit offset of @partition lags behind @offset, encoded for the `commit_lag`
 * field of a WAL entry. Returns 0 for an unreplicated log. */
uint32_t append_commit_lag(const struct partition *partition, int64_t offset);

/** Record that @partition has lost WAL entries, so that its former log end is unknown. @lost_end is
 * an upper bound on that end. */
void lost_tail_set_unknown(struct partition *partition, struct consensus_lost_end lost_end);

/** For a log that has lost WAL entries, return an upper bound on the offset at which it ended
 * before. This is the highest bound that was passed to lost_tail_set_unknown(). */
struct consensus_lost_end lost_tail_bound(const struct partition *partition);

/** Return whether @partition has lost WAL entries, and does not know where its log ended. */
bool lost_tail_is_unknown(const struct partition *partition);

/** Forget where @partition ended before it lost data, so that its replica no longer has to catch up
 * to that offset. */
void lost_tail_forget(struct partition *partition);

/** Write the first WAL entry of a new replicated log, so that recovery finds the log. */
enum pyr_err promise_write_initial(struct partition *partition, struct pyr_error *reterr);

/** Return how soon the WAL must write or sync a batch of @epoch that arrived at @since_ns (0 means
 * now). This follows from the log's sync policy. As an exception, the first batch of an epoch in a
 * replicated log is synced at once, because nothing commits until then and the leader could lose
 * its leadership meanwhile. */
struct wal_need append_durability(const struct partition *partition,
                                  int32_t epoch,
                                  uint64_t since_ns);

/** Add one WAL entry for @batches. @first is the header of the first batch, @offset_end is the log
 * end after the last one, and @since_ns is when they arrived (0 means now). Several batches can
 * share an entry only if they are written directly to the segment (bypass.h); otherwise the result
 * is PYR_ERR_UNSUPPORTED. Other errors are those of wal_append(). */
enum pyr_err append_to_wal(struct partition *partition,
                           struct bytes batches,
                           const struct batch_header *first,
                           int64_t offset_end,
                           uint64_t since_ns,
                           struct pyr_error *reterr);

/** Append @entry to the WAL and to the shard's queue of unsynced entries. @entry records a new
 * epoch (Raft's currentTerm), a truncation, or the emptying of the log. @offset_end is the log end
 * after the entry. On error, nothing has changed. */
enum pyr_err append_state_entry(struct partition *partition,
                                struct wal_entry *entry,
                                int64_t offset_end,
                                struct pyr_error *reterr);

/** Truncate the cached part of the log at @offset. The batches from @offset on must not have been
 * flushed to a segment, and no flush of them may be in progress. */
void truncate_cache(struct partition *partition, int64_t offset);

/** Replay a WAL entry written by partition_reset(). */
enum pyr_err reset_replay(struct partition *partition,
                          const struct wal_entry *entry,
                          struct pyr_error *reterr);

/** Call while @partition is being opened. Detects whether its last segment holds nothing but a
 * clock record (see clock.c), so that retention does not keep rolling and deleting an idle log. */
void clock_start(struct partition *partition);

/** Return whether @partition must append a clock record (an entry with the current time; see
 * clock.c) before its next batch. That is so if the log uses clock records and its newest one is
 * over a second old. */
bool clock_is_due(struct partition *partition);

/** Record the current time in @partition by appending a clock record (see clock.c). No cache space
 * may be reserved for the log. Errors are those of partition_append(). */
enum pyr_err clock_append_record(struct partition *partition, struct pyr_error *reterr);

/** Record that the control batch just appended at @offset holds no user data, so that retention
 * does not start a deletion only to remove this batch. Each deletion appends a control batch
 * itself, so an idle log would otherwise keep deleting and appending forever. */
void clock_note_idle(struct partition *partition, int64_t offset);

/** Advance the log's clock to @clock_ms, a time that the leader recorded in the log. */
void clock_follow(struct partition *partition, int64_t clock_ms);

/** After a truncation, set the log's clock back to the newest time that the remaining batches
 * record. */
void clock_on_truncate(struct partition *partition);

/** Set the log's clock back to @clock_ms, the newest time that its batches record. The clock can be
 * ahead of the batches after recovery has dropped a damaged segment. */
void clock_rewind(struct partition *partition, int64_t clock_ms);

/** Set the clock of @partition, which was just emptied, to @clock_ms. */
void clock_reset(struct partition *partition, int64_t clock_ms);

/** Update the compaction progress of @partition after an attempt to start a compaction up to the
 * offset @limit. @err is the result of the attempt, and @has_work says whether a compaction has
 * started. */
void cleaned_on_start(struct partition *partition, int64_t limit, enum pyr_err err, bool has_work);

/** Update the compaction progress of @partition after a compaction has ended with @err. */
void cleaned_on_end(struct partition *partition,
                    const struct segment_compact_report *report,
                    enum pyr_err err);

/** Call after corrupt data in @partition was repaired, so that a failed compaction is retried at
 * once. */
void cleaned_on_repair(struct partition *partition);

/** Call when @partition has been emptied. Resets the offsets that track how far compaction may
 * drop, and has dropped, records without a key. */
void cleaned_on_reset(struct partition *partition);

/** Set how far @partition is compacted, after its segments were loaded, replaced or dropped. struct
 * partition_cleaned explains the offsets; @cleaned_to is its field `end`. */
void cleaned_on_install(struct partition *partition,
                        int64_t cleaned_to,
                        int64_t purged_to,
                        int64_t tombstones_purged_to);
