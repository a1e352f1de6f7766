/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Log operations for use within src/partition.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "partition/log/partition.h"
#include "partition/log/runs.h"
#include "partition/shard/internal.h"
#include "replication/message.h"

/** Return the distance from the commit offset to @offset, as a WAL entry stores it. */
uint32_t append_commit_lag(const struct partition *partition, int64_t offset);

/** Start computing the previous log end from the checkpoint's @state; see lost_tail.c. Returns
 * false if out of memory. */
bool lost_tail_start(struct partition *partition, const struct log_state *state);

/** Apply a replayed batch to the previous log end. */
void lost_tail_on_append(struct partition *partition,
                         int32_t epoch,
                         int64_t offset,
                         int64_t offset_end);

/** Apply a truncation at @offset to the previous log end. */
void lost_tail_on_truncate(struct partition *partition, int64_t offset);

/** Apply a reset to @position to the previous log end. */
void lost_tail_on_reset(struct partition *partition, struct quorum_position position);

/** Compute, after WAL replay, where @partition ended before its damaged segment was dropped. */
void lost_tail_finish(struct partition *partition);

/** Record that @partition has lost WAL entries, and has reached at most @lost_end before. */
void lost_tail_set_unknown(struct partition *partition, struct consensus_lost_end lost_end);

/** Return the highest end that lost_tail_set_unknown() has recorded. */
struct consensus_lost_end lost_tail_bound(const struct partition *partition);

/** Return whether @partition has lost WAL entries, and does not know where its log ended. */
bool lost_tail_is_unknown(const struct partition *partition);

/** Stop waiting for the log to reach its previous end. */
void lost_tail_forget(struct partition *partition);

/** Free the tracking state. */
void lost_tail_free(struct partition *partition);

/** Write the first WAL entry of a new replicated log, so that recovery finds the log. */
MUST_CHECK enum pyr_err promise_write_initial(struct partition *partition,
                                              struct pyr_error *reterr);

/** Return the WAL durability requirement for a batch of @epoch that arrived at @since_ns (0 means
 * now). The first batch of an epoch in a replicated log is synced at once, because nothing commits
 * until then and the leader could lose its leadership meanwhile. */
struct wal_need append_durability(const struct partition *partition,
                                  int32_t epoch,
                                  uint64_t since_ns);

/** Return the WAL entry that holds @batches, which start with @first and end at @offset_end. */
struct wal_entry append_entry(const struct partition *partition,
                              struct bytes batches,
                              const struct batch_header *first,
                              int64_t offset_end);

/** Add one WAL entry for @batches, which arrived at @since_ns (0 means now), start with the header
 * @first and end at @offset_end. Several batches can share an entry only if they bypass the WAL;
 * otherwise the result is PYR_ERR_UNSUPPORTED. Other errors are those of wal_append(). */
MUST_CHECK enum pyr_err append_to_wal(struct partition *partition,
                                      struct bytes batches,
                                      const struct batch_header *first,
                                      int64_t offset_end,
                                      uint64_t since_ns,
                                      struct pyr_error *reterr);

/** Add a promise, truncation or reset to the WAL and the pending queue. @offset_end is the log end
 * after it. An error changes nothing. */
MUST_CHECK enum pyr_err append_state_entry(struct partition *partition,
                                           struct wal_entry *entry,
                                           int64_t offset_end,
                                           struct pyr_error *reterr);

/** Truncate the log in memory. No data from @offset on may be flushed or being flushed. */
void truncate_cache(struct partition *partition, int64_t offset);

/** Replay a WAL entry written by partition_reset(). */
MUST_CHECK enum pyr_err reset_replay(struct partition *partition,
                                     const struct wal_entry *entry,
                                     struct pyr_error *reterr);

/** Prepare the log, which is being opened, for writing clock records. */
void clock_start(struct partition *partition);

/** Return whether the log needs clock records, and its newest is over a second old. */
bool clock_is_due(struct partition *partition);

/** Append a clock record. No cache space may be reserved. Fails like partition_append(). */
MUST_CHECK enum pyr_err clock_append_record(struct partition *partition, struct pyr_error *reterr);

/** Mark the control batch just appended at @offset as having no user data, so that retention does
 * not start a deletion just for this batch. Deleting old batches itself appends a control batch, so
 * without this mark an idle log would keep deleting and appending forever. */
void clock_note_idle(struct partition *partition, int64_t offset);

/** Advance the log's clock to @clock_ms, a time that the leader recorded in the log. */
void clock_follow(struct partition *partition, int64_t clock_ms);

/** Set the clock back to the newest clock record that a truncation has left. */
void clock_on_truncate(struct partition *partition);

/** Set the clock back to @clock_ms, the newest clock record. It can be ahead after recovery has
 * dropped a damaged segment. */
void clock_rewind(struct partition *partition, int64_t clock_ms);

/** Set the clock of a log that was just emptied. */
void clock_reset(struct partition *partition, int64_t clock_ms);

/** Record an attempt to start a compaction up to @limit. */
void cleaned_on_start(struct partition *partition, int64_t limit, enum pyr_err err, bool has_work);

/** Record a compaction that has completed or failed. */
void cleaned_on_end(struct partition *partition,
                    const struct segment_compact_report *report,
                    enum pyr_err err);

/** Let a compaction that failed on damaged data run again. */
void cleaned_on_repair(struct partition *partition);

/** Record that the log was emptied. */
void cleaned_on_reset(struct partition *partition);

/** Set the compaction progress after segments were replaced or dropped. */
void cleaned_on_install(struct partition *partition,
                        int64_t cleaned_to,
                        int64_t purged_to,
                        int64_t tombstones_purged_to);
