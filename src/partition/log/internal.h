/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Log operations for use within src/partition: WAL entries, the clock, and lost-tail tracking.
 *
 * Threads: only the thread that owns the shard.
 */
#ifndef LOG_INTERNAL_H
#define LOG_INTERNAL_H

#include "partition/log/partition.h"
#include "partition/shard/internal.h"

/** Return what the journal's entry about @offset says of the commit point. */
uint32_t append_commit_lag(const struct partition *partition, int64_t offset);

/** Begin to note how far the log of @state reached, which @partition is opened without the end of;
 * false without memory. */
bool lack_begin(struct partition *partition, const struct log_state *state);

/** Note that a batch stood there, which @partition may not have. */
void lack_append(struct partition *partition, int32_t epoch, int64_t offset, int64_t offset_end);

/** Note that the log was cut at @offset. */
void lack_cut(struct partition *partition, int64_t offset);

/** Note that the log was emptied, and went on at @place. */
void lack_restart(struct partition *partition, struct quorum_position place);

/** Say what @partition lacks, now that all is replayed. */
void lack_settle(struct partition *partition);

/** Give the memory back. */
void lack_end(struct partition *partition);

/** Tell the journal, with the first entry of a new replicated log, that it is there. */
MUST_CHECK enum pyr_err promise_first(struct partition *partition, struct pyr_error *reterr);

/** Translate the log's policy into what the journal is asked for, for a batch of @epoch that came
 * at
 * @since_ns (0: now). The first of an epoch in a replicated log is synced at once: nothing is
 * committed before it is, and its leader would be replaced meanwhile. */
struct wal_need append_need(const struct partition *partition, int32_t epoch, uint64_t since_ns);

/** Put an entry of state, a promise or a cut, into the journal, with a row in the ring that tells
 * when it is durable. @offset_end is the log's end behind it, @epoch the promise. PYR_ERR_BUSY,
 * PYR_ERR_DISK_FULL, PYR_ERR_FAILED: nothing has changed. */
MUST_CHECK enum pyr_err promise_journal(struct partition *partition,
                                        const struct wal_entry *entry,
                                        int64_t offset_end,
                                        struct pyr_error *reterr);

/** Cut the cache of @partition back to @offset, and all that goes by its end. Nothing at or past it
 * stands in a segment, or is being written. */
void truncate_cache(struct partition *partition, int64_t offset);

/** As partition_restart, for what a start finds of it in the journal. */
MUST_CHECK enum pyr_err restart_recover(struct partition *partition,
                                        const struct wal_entry *entry,
                                        struct pyr_error *reterr);

/** Begin @partition's clock at its newest stamp; @accepts_step: at the wall clock instead. */
void clock_begin(struct partition *partition, bool accepts_step);

/** Return what a stamp would say now: never below the newest. */
int64_t clock_now_ms(struct partition *partition);

/** Return whether @partition expires by time and its newest stamp is over a second old. */
bool clock_is_due(struct partition *partition);

/** Append a stamp. Nobody has room reserved. Errors as partition_append. */
MUST_CHECK enum pyr_err clock_stamp(struct partition *partition, struct pyr_error *reterr);

/** Note that what was appended last, from @offset on, is no reason for another stamp: a stamp, or
 * the word that the log begins later. */
void clock_note_idle(struct partition *partition, int64_t offset);

/** Let @partition go by the stamp @clock_ms, which came with a leader's batch. */
void clock_follow(struct partition *partition, int64_t clock_ms);

/** Let replicated @partition, whose tail was cut, go by the newest stamp that is left. */
void clock_cut(struct partition *partition);

/** Go by the clock @clock_ms, of the newest stamp that the log has, if @partition is ahead of it: a
 * segment may know a stamp that stands in the next one, which a start had to leave out (partition/log/lost_tail.c). */
void clock_settle(struct partition *partition, int64_t clock_ms);

/** Let replicated @partition, which was emptied, go by the stamp @clock_ms. */
void clock_restart(struct partition *partition, int64_t clock_ms);

#endif /* LOG_INTERNAL_H */
