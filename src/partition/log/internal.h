/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Log operations for use within src/partition. They write WAL entries, append records of the
 * current time (which retention uses to tell the age of data), and compute where a log ended before
 * recovery dropped a damaged last segment.
 *
 * Threads: only the thread that owns the shard.
 */
#ifndef LOG_INTERNAL_H
#define LOG_INTERNAL_H

#include "partition/log/partition.h"
#include "partition/shard/internal.h"

/** Return the commit lag (the distance from the commit offset to @offset) to store in a WAL
 * entry. */
uint32_t append_commit_lag(const struct partition *partition, int64_t offset);

/** Recovery has dropped the damaged last segment of @partition. Start computing where the log ended
 * before that loss, beginning with the log's @state as saved in the last checkpoint. Returns false
 * if out of memory. */
bool lost_tail_start(struct partition *partition, const struct log_state *state);

/** Note that WAL replay found a batch of @partition. If recovery has dropped the partition's
 * damaged last segment, these calls are used to compute where the log ended before that loss. */
void lost_tail_on_append(struct partition *partition,
                         int32_t epoch,
                         int64_t offset,
                         int64_t offset_end);

/** Note that WAL replay truncated the log at @offset. If recovery has dropped the partition's
 * damaged last segment, this call helps to compute where the log ended before that loss. */
void lost_tail_on_truncate(struct partition *partition, int64_t offset);

/** Note that WAL replay reset the log to @position. Used to compute where the log ended before
 * recovery dropped a damaged segment. */
void lost_tail_on_reset(struct partition *partition, struct quorum_position position);

/** Compute, after WAL replay, where @partition ended before its damaged segment was dropped. */
void lost_tail_finish(struct partition *partition);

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

/** Add one WAL entry for @batches, which arrived at @since_ns (0 means now), start with the header
 * @first and end at @offset_end. Several batches can share an entry only if they bypass the WAL;
 * otherwise the result is PYR_ERR_UNSUPPORTED. Other errors are those of wal_append(). */
MUST_CHECK enum pyr_err append_to_wal(struct partition *partition,
                                      struct bytes batches,
                                      const struct batch_header *first,
                                      int64_t offset_end,
                                      uint64_t since_ns,
                                      struct pyr_error *reterr);

/** Append a WAL entry that records a truncation or a promise to reject older leader epochs, and add
 * it to the shard's queue of entries that are not yet durable. @offset_end is the log end after the
 * entry. On PYR_ERR_BUSY, PYR_ERR_DISK_FULL or PYR_ERR_FAILED nothing has changed. */
MUST_CHECK enum pyr_err append_state_entry(struct partition *partition,
                                           struct wal_entry *entry,
                                           int64_t offset_end,
                                           struct pyr_error *reterr);

/** Truncate the write cache of @partition to @offset, and update the log's end offset, durable
 * offset and last epoch to match. No data from @offset onward may be in a segment or being
 * flushed. */
void truncate_cache(struct partition *partition, int64_t offset);

/** Replay a WAL entry written by partition_reset(). */
MUST_CHECK enum pyr_err reset_replay(struct partition *partition,
                                     const struct wal_entry *entry,
                                     struct pyr_error *reterr);

/** Start the clock that retention uses, at the newest time recorded in the log. If @accepts_step is
 * set, the clock may jump to the wall-clock time instead. */
void clock_start(struct partition *partition, bool accepts_step);

/** Return the time to store in the log now. It is never below the newest time stored there. */
int64_t clock_now_ms(struct partition *partition);

/** Return whether to record the current time in @partition's log. That is due if the log needs
 * timestamps (for retention, for example) and the last recorded time is over a second old. */
bool clock_is_due(struct partition *partition);

/** Append a control record that stores the current time. Must not be called while the log has write
 * cache space reserved for another batch. Errors are those of partition_append(). */
MUST_CHECK enum pyr_err clock_append_record(struct partition *partition, struct pyr_error *reterr);

/** Mark the control batch just appended at @offset as having no user data, so that retention does
 * not start a deletion just for this batch. Deleting old batches itself appends a control batch, so
 * without this mark an idle log would keep deleting and appending forever. */
void clock_note_idle(struct partition *partition, int64_t offset);

/** Advance the log's clock to @clock_ms, a time that the leader recorded in the log. */
void clock_follow(struct partition *partition, int64_t clock_ms);

/** After a truncation, set the clock by which retention measures ages back to the newest time that
 * is still recorded in the log. */
void clock_on_truncate(struct partition *partition);

/** Each log has a clock by which retention measures ages. If that clock is ahead of @clock_ms, the
 * newest time recorded in the log, set it back to @clock_ms. The clock can be ahead if it was read
 * from a damaged segment that recovery then dropped (partition/log/lost_tail.c). */
void clock_rewind(struct partition *partition, int64_t clock_ms);

/** Set the time that retention uses as "now" for this log to @clock_ms. Call this after the log's
 * contents were discarded by a reset. */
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

/** Adopt the compaction progress of segments that were copied from a peer. */
void cleaned_on_install(struct partition *partition, int64_t cleaned_to, int64_t purged_to);

#endif /* LOG_INTERNAL_H */
