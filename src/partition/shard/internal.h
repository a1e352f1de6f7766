/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shard's private state, and the functions shared within src/partition.
 *
 * Threads: only the thread that owns the shard.
 */
#pragma once

#include "base/list.h"
#include "partition/cache/prefault.h"
#include "partition/shard/inline_log.h"
#include "partition/shard/jobs.h"
#include "partition/shard/segment_memory.h"
#include "partition/shard/shard.h"
#include "partition/shard/throttle.h"
#include "record/batch.h"
#include "wal/wal.h"

/* The phases of a checkpoint; see checkpoint.c. */
enum shard_checkpoint_state {
    SHARD_CHECKPOINT_IDLE,
    SHARD_CHECKPOINT_FLUSHING,
    SHARD_CHECKPOINT_WRITING,
};

/* A log directory that the checkpoint does not list; see partition/recovery/orphans.c. */
struct shard_orphan {
    struct log_id id;
    /* Recovery has already opened this log, removed its directory, or moved it to quarantine. */
    bool is_known;
    bool is_invalid; /* Not a valid log directory. */
    bool has_state;  /* Has a deleted.state file: the log was deleted and then restored. */
    /* The log directory contains segment files. Recovery then opens the log from the state saved in
     * deleted.state (see has_state), or else when WAL replay finds an entry for the log. */
    bool has_segments;
    char name[LOG_NAME_BYTES_MAX];
};

struct shard_orphans {
    struct shard_orphan *rows;
    size_t count;
};

/* How far the background scan for corruption (the scrub) has come. It visits the logs in id
 * order. */
struct scrub_position {
    struct log_id log;
    int64_t offset; /* The next offset whose checksums are to be verified. */
};

/* State of the scrub, a background scan of the stored logs for corruption. */
struct shard_scrub {
    struct segment_scrub inner;
    /* The log that is being scanned for corruption, if a scan is in progress. */
    struct partition *partition;
    bool is_in_pass;
    bool is_running;      /* A background job is scanning part of a log for corruption. */
    uint64_t due_ns;      /* When the corruption scan next runs, or IO_TIME_NEVER. */
    uint64_t step_ns;     /* When the scrub's last step started. */
    uint64_t pass_due_ns; /* Earliest start of the next scrub pass. */
    struct io_timer timer;
    struct shard_scrub_report report;
    size_t step_bytes; /* Bytes that each step of the current scan for corruption reads. */
    /* `position` is valid: a scan of all logs is in progress, or was in progress when the shard
     * last closed. */
    bool has_position;
    struct scrub_position position;
};

/* The search for files that something else has deleted (cleanup/deleted_files.c). */
struct shard_file_watch {
    uint64_t wal_position; /* The WAL's end position when its files were last checked. */
    uint64_t wal_next_ns;  /* The earliest time at which the WAL's files are checked again. */
    uint64_t list_next_ns; /* The earliest time at which the next pass over the logs begins. */
    struct partition *list_next; /* The log that the pass has reached; NULL between passes. */
    /* After the loss of a WAL: when the shard fails at the latest, or 0. */
    uint64_t stop_ns;
    /* `checkpoint.count` once the final checkpoint is complete, or 0 if none is awaited. */
    uint64_t final_count;
};

/* The log that has waited longest for space in the write cache or the WAL, and therefore gets the
 * next free space (shard/backpressure.c). */
struct space_turn {
    struct log_id log;
    uint64_t since_ns;   /* When the log began to wait. */
    uint64_t expires_ns; /* The turn ends at this time, unless the log asks for space again. */
};

/* The log that has waited longest for space in the write cache, and what it needs. */
struct cache_turn {
    struct space_turn holder;
    uint64_t bytes; /* The cache space that the waiting batch needs. */
    /* The waiting batch may exceed the cache's size limit once nothing is left to flush. */
    bool may_exceed;
};

/* State of the progress file, which saves across restarts when each log was deleted and how far the
 * background scan for corruption has come. See cleanup/progress_file.h. */
struct shard_progress_file {
    bool may_exist;
    /* Signal: the file is out of date, because a log was deleted or a scan for corruption has
     * finished since it was written. */
    bool is_stale;
    /* The file may still list a log as deleted although that log has been restored. */
    bool may_list_live_logs;
    bool is_running; /* A job is writing the file. */
    uint64_t due_ns; /* When to write the file next; 0 if there is nothing to save. */
    struct io_timer timer;
};

/* The state of compaction; see partition/cleanup/compaction.c. */
struct shard_cleaner {
    /* How far behind compaction is, from 0 to BACKLOG_FULL, for the log that is furthest behind. It
     * rises once a log has grown to more than twice its compacted size. */
    uint32_t backlog;
    struct partition *logs[COMPACTIONS_MAX]; /* The logs that have a compaction in progress. */
    uint32_t running;                        /* The number of entries in `logs`. */
    bool has_waiting;  /* True if some log may be due for a compaction that has not started. */
    uint64_t position; /* The WAL position when the shard last looked for logs to compact. */
    /* The count of completed checkpoints when the shard last looked for logs to compact. */
    uint64_t checkpoints;
    /* When compaction next needs a check, as when a log's max_compaction_lag_ms or tombstone
     * retention expires; IO_TIME_NEVER if never. */
    uint64_t wake_ns;
    uint64_t resume_ns; /* The compaction rate limit allows no more work before this time. */
    /* Until this time, every log with new records is compacted in order to free disk space; 0 if
     * that was not requested. */
    uint64_t hurry_end_ns;
    struct pyr_error error; /* The error of the most recent compaction that failed. */
};

/* A shard limits how many replicas may act on an expired timeout at once, for example by starting
 * an election. The others wait in this queue. See partition/replica/timeout_queue.c. */
struct turn_queue {
    struct list first_tries;
    struct list retries;
    uint32_t taken_count;
};

/* The segment reads of the replicas. See partition/replica/read_queue.h. */
struct shard_read_queue {
    struct list waiting; /* The reads that wait for memory, in the order in which they start. */
    uint32_t running_count;
    uint64_t bytes; /* The size of the buffers of the running and the finished reads. */
};

struct shard_flush {
    struct list dirty; /* The logs that have batches to write to segments. */
    uint64_t bytes;    /* Bytes that are ready to be written to segments, summed over all logs. */
    /* A flush was requested because an append had to wait for cache space. `requested_ns` is the
     * time of the latest such request. */
    bool is_requested;
    uint64_t requested_ns;
    struct io_timer timer;
    /* The shard's WAL end position at the last flush step, to detect new appends. */
    uint64_t appended_seen;
    /* Number of segment writes and syncs in a row that failed for lack of memory or file
     * descriptors. `shortage_retry_ns` is when to try again. */
    uint32_t shortage_count;
    uint64_t shortage_retry_ns;
};

struct shard_checkpoint {
    enum shard_checkpoint_state state;
    uint64_t position;      /* The WAL position that the checkpoint in progress covers. */
    struct partition *next; /* The next log that must be flushed for the running checkpoint. */
    uint64_t retry_ns;
    uint64_t start_ns;
    /* The running checkpoint may spread its I/O over this many bytes of appends, and this time. */
    uint64_t spread_bytes;
    uint64_t spread_ns;
    uint64_t paced_ns; /* A checkpoint that is not urgent does not start before this time. */
    /* Deadline for the next checkpoint, so that no append goes too long without one; 0 if nothing
     * was appended since the last checkpoint. */
    uint64_t deadline_ns;
    bool is_wanted; /* A checkpoint that is not urgent has been requested. */
    bool is_requested;
    /* The WAL has refused an entry, and a checkpoint would let it reuse a file instead of growing.
     * That checkpoint is skipped if it would have to store many uncommitted batches. */
    bool is_wal_busy;
    /* The running or the requested checkpoint must run at full speed, instead of spreading its I/O
     * over `spread_ns`. */
    bool is_urgent;
    uint64_t count; /* Checkpoints completed since the shard was opened. */
    /* Signal: bytes written directly to segments, instead of to the WAL, since the last checkpoint
     * began. */
    uint64_t bypassed_bytes;
    /* Bytes that were written to the WAL although they could have gone directly to a segment. A
     * segment accepts such direct writes only after a checkpoint has recorded it (PAR-12). */
    uint64_t bypass_missed_bytes;
    /* Signal: the size of the batches that the newest checkpoint stores. Recovery adds those that
     * it loads. */
    uint64_t stored_bytes;
};

/* The length of WAL files that follow the load. */
struct shard_wal_load {
    uint64_t file_bytes; /* The length to which files may grow; 0 if they do not follow the load. */
    uint64_t wanted_bytes; /* The length that the highest load of this period calls for. */
    uint64_t period_end_ns;
    bool needs_period; /* Files may have to shrink, so even an idle shard must end the period. */
    struct io_timer timer;
    uint64_t sample_ns;        /* When the current measurement of the load began. */
    uint64_t sample_bytes;     /* The bytes that the WAL had written by then. */
    uint64_t checkpoint_bytes; /* The same, when the load last called for a checkpoint. */
};

struct shard_inline_logs {
    uint32_t count;
    struct list creations; /* Logs that wait for a job to create their directory. */
    struct io_timer timer;
    uint64_t retry_ns; /* After a failure, no directory is created before this time. */
    /* Signal: the shard's write cache has run out of space since the last step of the event
     * loop. */
    bool is_cache_short;
};

struct shard_retention {
    uint64_t removal_start_ns; /* When the current pass of segment removals began. */
    bool has_removals;         /* Signal: some log has segments to remove. */
    /* The log at which the search for removable segments continues; may be NULL. */
    struct partition *removal_next;
};

/* A shard: one event loop, one WAL, and the logs that share them. Besides the file that owns each
 * field, startup code may set its initial value. Built by: lifecycle.c and recovery/. */
struct shard {
    /* Owner: lifecycle.c. Only that file assigns the next fields, as the shard opens and closes. */
    struct io *io;
    struct io_loop *loop;
    struct dir *dir;
    struct shard_options options;
    struct wal *wal;
    struct prefault prefault;
    bool is_recovering;
    bool is_stopping;
    char describe[192];

    /* Owner: shard/shard.c. Only that file assigns the next fields: the set of logs, the unsynced
     * WAL entries, and the shard's health. */
    struct partition *partitions;
    struct partition *by_id[SHARD_LOG_BUCKETS];
    struct partition *by_name[SHARD_LOG_BUCKETS];
    uint32_t partition_count;
    struct partition_pending *pending; /* A ring of WAL entries that are not durable (SHD-2). */
    uint32_t pending_first;
    uint32_t pending_count;
    /* When the queue of unsynced WAL entries last became non-empty, or last had an entry synced. */
    uint64_t pending_since_ns;
    uint64_t position_end; /* WAL position after the last entry. */
    uint64_t durable_seen; /* The WAL's durable position at the last step. */
    /* How many buffers the WAL had freed, in total, at the shard's last step. */
    uint64_t released_seen;
    /* Signal: incremented whenever space is freed or an offset advances, so that blocked callers
     * know when to retry. */
    uint64_t progress;
    struct file_cache files;
    /* The size of the disk, or 0 if it is unknown. shard_set_space() sets this field and the next
     * three. */
    uint64_t disk_total_bytes;
    uint64_t disk_reserve_bytes;
    /* This shard's share of the free space outside the reserve, or 0 if that is unknown. */
    uint64_t disk_spare_bytes;
    bool is_space_low;
    struct pyr_error failure; /* Why the shard failed; the code is PYR_OK while it is healthy. */

    /* Owner: shard/flush.c. Only that file assigns the next fields, which track writes to segments
     * and whether the disk is full. */
    struct shard_flush flush;
    /* The disk is full. Appends to unreplicated logs fail until a segment write or a checkpoint
     * succeeds. */
    bool is_disk_full;
    char disk_full_reason[256];
    uint64_t disk_full_ns; /* When the disk became full. */
    uint64_t disk_retry_ns;

    /* Owner: shard/segment_memory.c. Memory in which full segments keep the last blocks of their
     * files. The next checkpoint frees it. */
    uint64_t full_tail_bytes;

    /* Owner: shard/commit.c. Only that file assigns the next fields, which schedule the writes of
     * commit offsets to the WAL. */
    struct list commits; /* Logs whose latest commit offset is not in the WAL yet, oldest first. */
    struct io_timer commit_timer;

    /* Owner: shard/idle_timer.c. Only that file assigns the next fields, which wake an idle shard
     * to check for retention and compaction work. */
    struct io_timer idle_timer;
    /* The shard's activity counter (`progress`) when `idle_timer` was last set. */
    uint64_t idle_progress;
    uint64_t check_due_ns; /* Earliest time of the next check for retention and compaction work. */
    bool needs_check;      /* Signal: check for retention and compaction work as soon as allowed. */

    /* Owner: shard/backpressure.c. When the cache is short of space, only one follower at a time
     * may add uncommitted batches of earlier epochs. `catch_up_log` is that follower's log.
     * `catch_up_ns` is when it last asked for cache space, or 0 if no log is chosen. */
    struct log_id catch_up_log;
    uint64_t catch_up_ns;
    struct cache_turn cache_turn;
    struct space_turn wal_turn; /* Which log gets the next free cache space. */

    /* Owner: replica/scheduler.c. Only that file assigns the next fields, which decide when each
     * replica runs. */
    struct list scheduled; /* Replicas that have events to process. */
    struct list blocked;   /* Replicas that wait for cache or WAL space. */
    /* Wakes the event loop again if some scheduled replicas did not get to run in this
     * iteration. */
    struct io_timer step_timer;
    /* Total time that the machine has been suspended (asleep), as of the last check of a leader
     * lease. */
    uint64_t slept_ns;
    uint64_t woke_ns; /* When the machine was last found to have been suspended, or 0. */

    /* Owner: cleanup/trash.c. Deleted logs whose files are kept for a grace period, during which
     * they can be restored. */
    struct deleted *deleted;
    /* When the shard began removing the files of deleted logs whose grace period has ended, or
     * 0. */
    uint64_t deleted_pass_ns;
    uint32_t deleted_count;
    /* The deleted log whose files are being removed, or else the one whose grace period ends first.
     * NULL means that it must be looked up again. */
    struct deleted *deleted_soonest;
    struct io_timer deleted_timer;

    /* Owner: delete.c. Only that file assigns the next fields, as logs are deleted and restored. */
    struct list deleted_held; /* Deleted logs that still have an open handle. */
    struct log_move *moves;   /* The logs that are being deleted, or restored after a deletion. */

    /* Owner: open.c. The number of logs that are being created, and how many of them start without
     * a directory. */
    uint32_t creating_count;
    uint32_t creating_inline_count;

    /* Owner: shard/checkpoint.c. The running checkpoint, and the requests for the next one. */
    struct shard_checkpoint checkpoint;
    struct shard_wal_load wal_load; /* Owner: shard/wal_load.c. */
    /* Owner: shard/inline_log.c. Tracks the logs that are so small that they have no directory
     * yet. */
    struct shard_inline_logs inline_logs;
    /* Owner: shard/jobs.c. Until this time, background jobs run without I/O throttling. */
    uint64_t hurry_until_ns;
    /* Owner: shard/throttle.c. Limits the rate of sends to followers that are catching up. */
    struct throttle throttle;
    /* Owner: replica/replica.c. Buffer in which a consensus state machine returns the actions that
     * it requests. All replicas of the shard share it. */
    struct replica_effect *effects;
    /* Owner: replica/damage_report.c. Number of corrupt log ranges that have been repaired. */
    uint64_t repairs;
    /* Owner: replica/timeout_queue.c. Limits how many replicas run an election at once. */
    struct turn_queue election_turns;
    /* Owner: replica/timeout_queue.c. Limits how many leaders run their periodic quorum check at
     * once. */
    struct turn_queue leader_turns;
    /* Owner: replica/read_queue.c. Limits the memory of the segment reads of the replicas. */
    struct shard_read_queue read_queue;
    /* Owner: cleanup/retention.c. Progress of the removal of old segments. */
    struct shard_retention retention;
    /* Owner: cleanup/compaction.c. The running compactions, and when to start more. */
    struct shard_cleaner cleaner;
    /* Owner: cleanup/scrub.c. State of the background scan for corruption. */
    struct shard_scrub scrub;
    /* Owner: cleanup/deleted_files.c. */
    struct shard_file_watch file_watch;
    /* Owner: cleanup/progress_file.c. State of the file that saves the progress of background
     * cleanup across restarts. */
    struct shard_progress_file progress_file;
    /* Owner: cleanup/clock_file.c. A background job is saving the clock that retention uses
     * (io/expiry_clock.h). */
    bool is_saving_clock;
    /* Owner: recovery/orphans.c. Log directories that startup found but the checkpoint does not
     * list. */
    struct shard_orphans orphans;

    /* Shared. Any file may assign the next fields. */
    struct shard_counters counters; /* Any file may update these; see stats/metrics.def. */
    struct cache cache;
    struct work works[SHARD_JOBS_MAX];
};

/** Fill in the log id and number of @entry, and add it to the WAL. Errors are those of
 * wal_append(), and change nothing. */
enum pyr_err partition_wal_append(struct partition *partition,
                                  struct wal_entry *entry,
                                  struct wal_need need,
                                  struct pyr_error *reterr);

/** Return PYR_ERR_BUSY if the shard's queue of WAL entries that are not yet durable is full. */
enum pyr_err pending_check(const struct shard *shard, struct pyr_error *reterr);

/** Add the WAL entry that was just written for @partition to the shard's queue of entries that are
 * not yet durable. Once it is synced, the log is durable up to @offset_end. */
void pending_push(struct partition *partition, int64_t offset_end);

/** Call after truncating @partition. Lowers the end offsets of its unsynced WAL entries to the new
 * log end, so that syncing them does not mark later appends as durable. @has_cut_bypass says that
 * the truncation removed batches which were written directly to the segment (log/bypass.h). */
void pending_on_truncate(struct partition *partition, bool has_cut_bypass);

/** Call when @partition is reset, which discards all its data. Sets the end offsets of the log's
 * unsynced WAL entries to @durable, so that syncing them does not mark the discarded data as
 * durable. If @is_new, the shard's last WAL entry is the one for this reset, and is left
 * unchanged. */
void pending_on_reset(struct partition *partition, int64_t durable, bool is_new);

/** Advance the durable and commit offsets for every pending append that the WAL has synced. */
void pending_pop_durable(struct shard *shard);

/** Schedule the replica of @partition, if it has one. */
void shard_wake_replica(const struct partition *partition);

/** Return how long appends have been waiting for the disk to complete a write or sync of the WAL.
 * Returns 0 if no append is waiting, or if the appends only wait for their sync interval. */
uint64_t shard_waiting_ns(const struct shard *shard);

/** Add @partition to the shard's list of logs with unflushed data. */
void shard_dirty(struct shard *shard, struct partition *partition);

/** Return whether each committed batch of @partition is flushed and synced at once, so that it does
 * not depend on the WAL alone. */
static inline bool flush_is_immediate(const struct partition *partition)
{
    return partition->is_metadata && segment_log_is_only_copy(partition->segments);
}

/** Return the offset up to which committed appends to @partition may be acknowledged. This is
 * normally INT64_MAX, meaning no limit. But a cluster metadata log without other replicas must not
 * depend on the WAL alone, so its limit is the end of its synced segments (FLU-1). */
int64_t flush_acknowledgeable_end(const struct partition *partition);

/** Return the first of the shard's logs that have unflushed data, or NULL. */
struct partition *dirty_first(const struct shard *shard);

/** Allocate the buffer that @partition needs for flushes, once a log that started without a
 * directory gets one. Returns false if out of memory. */
bool flush_allocate(struct partition *partition);

/** Reset the flush state of @partition, because all its segments were replaced. They now end at
 * @offset, and @clock_ms is the newest time recorded in them for retention. */
void flush_on_reset(struct partition *partition, int64_t offset, int64_t clock_ms);

/** Update the flush state of @partition, because its segments below @offset were replaced with
 * copies from other replicas. */
void flush_on_install(struct partition *partition, int64_t offset);

/** A log records the current time among its batches, for retention. The flush state of @partition
 * tracks the newest such time in the segments. Lower that time to @clock_ms. */
void flush_rewind_clock(struct partition *partition, int64_t clock_ms);

/** Return the offset up to which @partition may be written to segment files (PAR-9). */
int64_t flush_end(const struct partition *partition);

/** Return PYR_ERR_BUSY if @bytes more would exceed the limits on replicated data not yet in
 * segments. @slack scales those limits: it is 1 for a leader and higher for a follower, which must
 * be able to accept everything its leader holds. */
enum pyr_err uncommitted_check(struct partition *partition,
                               size_t bytes,
                               uint64_t slack,
                               struct pyr_error *reterr);

/** Reserve @bytes at the end of @partition, as cache_reserve() does. Also returns PYR_ERR_BUSY if
 * the space must be left to a log that has waited longer. */
enum pyr_err backpressure_reserve(struct partition *partition,
                                  size_t bytes,
                                  bool is_follower,
                                  struct bytes_mut *ret_space);

/** Return PYR_ERR_BUSY if a large batch of @partition must leave the WAL to a log that has waited
 * longer. Pass the final result of the batch's WAL append to backpressure_on_wal_result(). */
enum pyr_err backpressure_check_wal(const struct partition *partition, struct pyr_error *reterr);

/** Record that the WAL append of a large batch of @partition has returned @err. After PYR_ERR_BUSY,
 * the log keeps its place among the waiting ones. That place depends on @since_ns, the time at
 * which the batch arrived (0 means now). */
void backpressure_on_wal_result(struct partition *partition, uint64_t since_ns, enum pyr_err err);

/** Call when the follower @partition has received a batch of the current epoch. When the cache is
 * short of space, only one log at a time may add batches of earlier epochs (backpressure.c). If
 * that log is @partition, let another log take over. */
void uncommitted_release_turn(struct partition *partition);

/** Raise the cache limit to fit a batch of @bytes that @partition needs in order to commit. Returns
 * false if a flush can free space instead, or if the limit is already sufficient or at its
 * maximum. */
bool uncommitted_grow_cache(struct partition *partition, size_t bytes);

/** Lower a temporarily raised cache limit back to the configured one, if the unflushed data
 * fits. */
void uncommitted_shrink_cache(struct shard *shard);

/** Record the commit offset of the replicated @partition in the WAL. Recovery must keep data in
 * memory until it knows that the data is committed, so this limits the memory that recovery
 * needs. */
void commit_write_entry(struct partition *partition);

/** Write the commit offset of each replicated log to the WAL, if it advanced at least
 * options.buffer_time_ns ago and no flush has recorded it since. This is needed only while flushes
 * are delayed, or if the log has no directory. Otherwise the log is about to be flushed, and the
 * flush records the commit offset. */
void shard_commit_step(struct shard *shard);

/** Return how many committed bytes are deliberately left in the cache so that later flushes to
 * segments are larger. These bytes count neither toward the limits on uncommitted data nor as a
 * flush backlog. */
uint64_t flush_deferred_bytes(const struct shard *shard);

/** Request that all data that is unflushed now be written to segments as soon as possible, without
 * waiting for options.buffer_time_ns. */
void flush_request(struct shard *shard);

/** Call when the write cache is full. Calls flush_request(). Also, a few of the logs that are still
 * too small to have a directory get one, so that they can be flushed too. */
void shard_flush_request(struct shard *shard);

/** Request a checkpoint if @err indicates that the WAL is full. While the disk has space, skip a
 * checkpoint that would have to store many uncommitted batches. */
void shard_checkpoint_on_wal_full(struct shard *shard, enum pyr_err err);

/** Return an unused job slot, or NULL if all are busy. */
struct work *shard_work_free(struct shard *shard);

/** Start @timer for @due_ns, unless it is set to fire sooner. */
void shard_wake_by(struct shard *shard, struct io_timer *timer, uint64_t due_ns);

/** Make the WAL of @shard follow its load. */
void wal_load_start(struct shard *shard);

/** Adjust the length of the WAL's files, and request the checkpoints that go with it. */
void wal_load_step(struct shard *shard);

/** Limit the WAL's files to their length without load, and stop adjusting it. */
void wal_load_stop(struct shard *shard);

/** Schedule the shard's first retention and compaction check. */
void shard_idle_start(struct shard *shard);

/** Return whether the periodic check for retention and compaction is due. If so, the caller must
 * run it and then call shard_check_done(). */
bool shard_check_begin(struct shard *shard, uint64_t now_ns);

/** Wake the shard for its next retention and compaction check as soon as one is allowed. */
void shard_check_soon(struct shard *shard);

/** Record that a retention and compaction check has finished, and that the next is needed at
 * @due_ns. */
void shard_check_done(struct shard *shard, uint64_t due_ns);

/** Schedule a retention and compaction check if the shard has been active since the last one. */
void shard_idle_step(struct shard *shard);

/** Return the offset below which compaction may remove transaction markers, once the next
 * checkpoint has durably recorded that offset. The limit for tombstones is the same or lower. */
int64_t checkpoint_purge_offset(const struct partition *partition);

/** Fill @state with the checkpoint entry of @partition, which must have been flushed as far as the
 * checkpoint requires. @state points into @partition. */
void checkpoint_entry_fill(const struct partition *partition, struct log_state *state);

/** Encode @state, from checkpoint_entry_fill(), at @data. Append the batches of @partition that the
 * checkpoint must store because they are not yet in synced segments. Returns the size, which equals
 * checkpoint_entry_bytes(). */
size_t checkpoint_entry_write(const struct partition *partition,
                              const struct log_state *state,
                              uint8_t *data);

/** Make the checkpoint cover all WAL entries that @partition has now: record its log end offset and
 * its last WAL entry as the target. */
void checkpoint_cover(struct partition *partition);

/** Call after @partition has switched to segments that were copied from other replicas. The offsets
 * below which compaction may have removed tombstones and transaction markers normally become
 * durable through a checkpoint. Here the switch has already saved them in the file install.state,
 * so mark them as durable now. */
void checkpoint_on_install(struct partition *partition);

/** Request a checkpoint that sets or clears the log's flag for "may have acknowledged writes before
 * fsync". */
void checkpoint_set_relaxed_ack(struct partition *partition, bool is_wanted);

/** Fail the shard permanently because of @error. */
void shard_fail(struct shard *shard, const struct pyr_error *error);

/** Like shard_health(), but first check the data directory. Writes to the WAL's open files would
 * succeed without it. */
enum pyr_err shard_admit_write(struct shard *shard, struct pyr_error *reterr);

/** Enter the disk-full state because of @error: reject appends to unreplicated logs, keep the
 * cached data, and retry the writes later. */
void shard_disk_full(struct shard *shard, const struct pyr_error *error);

/** Leave the disk-full state after a successful write. */
void shard_disk_has_space(struct shard *shard);

/** Apply the results of the shard's finished background jobs, of every kind. Then start to flush
 * the logs whose cached data is old or large enough, or must make way for new appends. */
void shard_flush_step(struct shard *shard);

/** Return how far behind the flushes to segments are, from 0 to BACKLOG_FULL. The disk scheduler
 * gives them more of the disk's time as this rises. */
uint32_t flush_backlog(const struct shard *shard, uint64_t now_ns);

/** Set up the free job slot @work to write the cached batches of @partition to its segments.
 * Returns false if no such write can start now. */
bool flush_plan_append(struct partition *partition, struct work *work);

/** Set up the free job slot @work to fsync the segments of @partition. Returns false if no such
 * sync is needed or can start now. */
bool flush_plan_sync(struct partition *partition, struct work *work);

/** Roll the idle, unreplicated @partition if its active segment is too old. A replicated log does
 * not need this: its leader appends an entry with the current time, and the log rolls when that
 * entry is flushed. */
void flush_roll_idle(struct partition *partition);

/** Roll the idle, unreplicated @partition to a new segment, whatever the age of the active one. */
void flush_roll_now(struct partition *partition);

/** Apply the result of the finished background job @work, and mark @work as free for reuse. */
void flush_apply(struct work *work);

/** Return whether segment writes and fsyncs are paused, because the disk is full or because memory
 * or file descriptors have run out. */
bool flush_is_paused(const struct shard *shard, uint64_t now_ns);

/** Return PYR_ERR_NO_MEMORY if so many flushes in a row have failed for lack of memory or file
 * descriptors that a blocking caller should stop waiting. The shard itself keeps retrying. */
enum pyr_err flush_check_shortage(const struct shard *shard, struct pyr_error *reterr);

/** Drop the cached batches of @partition, which must all be flushed. */
void partition_drop_cache(struct partition *partition);

/** Sync the segments of @partition now, without running the event loop. */
enum pyr_err flush_sync_now(struct shard *shard,
                            struct partition *partition,
                            struct pyr_error *reterr);

/** During recovery, flush and sync all logs, and start the WAL over with a checkpoint of them
 * (wal_renew()). Blocks. */
enum pyr_err checkpoint_renew_wal(struct shard *shard, struct pyr_error *reterr);

/** Fill in the fields of the WAL @entry that describe @partition, such as the log id and the log
 * end. This does not set the entry's number. */
void partition_describe_entry(const struct partition *partition, struct wal_entry *entry);

/** Handle the result @err of a job that wrote the segments of @partition, and return whether it is
 * PYR_OK. A full disk or a lack of memory pauses further jobs, and most other errors fail the shard
 * with @error. */
bool flush_check_result(struct partition *partition,
                        enum pyr_err err,
                        const struct pyr_error *error);

/** Fail the shard of @partition with advice, because of @error: something else has deleted or
 * truncated a file of a segment that is not sealed. */
void flush_fail_for_missing_file(struct partition *partition, const struct pyr_error *error);

/** Start a sync of @partition if it has rolled past a segment that is not sealed yet. */
void flush_seal_rolled(struct partition *partition);

/** Update the flush state of @partition, because the files of its segment at @base were lost and
 * have been replaced with a placeholder. */
void flush_on_lost_segment(struct partition *partition, int64_t base);

/** Take the next step toward having the segments of @partition synced up to @offset: start a flush
 * or an fsync. Returns false if neither could start. */
bool flush_advance(struct partition *partition, int64_t offset);

/** Return whether the segments of @partition are synced up to the committed @offset. Also returns
 * true if no segment can be written, as on a full disk. Otherwise this starts the next flush or
 * sync, and the caller must ask again soon. */
bool flush_hasten_sync(struct partition *partition, int64_t offset);

/** Write the cached batches of @partition to segments now, without running the event loop. */
enum pyr_err flush_now(struct shard *shard, struct partition *partition, struct pyr_error *reterr);

/** Let the running checkpoint take its share of the job slots. Under overload, flushes would
 * otherwise take every slot until the WAL is full, and all appends would then stop for seconds. */
void checkpoint_claim_jobs(struct shard *shard, uint64_t now_ns);

/** Advance the current checkpoint, or start one if it is due. */
void shard_checkpoint_step(struct shard *shard);

/** Request a checkpoint that is not urgent. If many logs need a sync, it starts later, and its I/O
 * is spread over time. */
void checkpoint_request_paced(struct shard *shard);

/** Record that @bytes of @partition had to be written to the WAL instead of directly to the active
 * segment. A segment accepts direct writes only after a checkpoint has recorded it (PAR-12), so
 * this requests a checkpoint once enough such bytes have added up. */
void checkpoint_on_missed_bypass(struct partition *partition, size_t bytes);

/** Return how far behind the running checkpoint is, from 0 to BACKLOG_FULL. The disk scheduler
 * gives it more of the disk's time as this rises. */
uint32_t checkpoint_backlog(const struct shard *shard, uint64_t now_ns);

/** Return the log with @id, or NULL. */
struct partition *logs_find(struct shard *shard, const struct log_id *id);

/** Return the log called @name, or NULL. */
struct partition *logs_find_by_name(struct shard *shard, const char *name);

/** Add @partition to the shard, which takes ownership. Its id and name must be unique. */
void logs_add(struct shard *shard, struct partition *partition);

/** Remove @partition from the shard's set of logs. */
void logs_remove(struct shard *shard, struct partition *partition);

/** Record that @partition is durable in the WAL up to @offset_end. */
void partition_commit_durable(struct partition *partition, int64_t offset_end);

/** Complete the append of @batch to @partition. The caller has already built the batch in reserved
 * cache space and added it to the WAL. */
void partition_commit_appended(struct partition *partition,
                               struct bytes batch,
                               const struct batch_header *header);

/** Drop the cached batches from @offset on. None of them may be flushed or being flushed. */
void partition_commit_truncated(struct partition *partition, int64_t offset);

/** Call after the contents of @partition were discarded or replaced. Drops all its cached batches,
 * and moves its log end and commit offset to @end, where the segments now end. @durable becomes its
 * durable offset. */
void partition_commit_reset(struct partition *partition,
                            struct quorum_position end,
                            int64_t durable);

/** Raise the log start offset to @start. @record_start is the same position as clients see it, not
 * counting internal entries. The next checkpoint makes the change durable. */
void partition_advance_start(struct partition *partition,
                             int64_t start,
                             struct record_offset record_start);

/** Update the commit offset after a segment write or sync. */
void partition_commit_written(struct partition *partition);
