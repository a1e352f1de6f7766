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
    bool is_known;   /* Already opened or quarantined. */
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

/* The scrub position. Logs are scrubbed in id order. */
struct scrub_position {
    struct log_id log;
    int64_t offset; /* The next offset for the scrub to verify. */
};

/* State of the scrub, a background scan of the stored logs for corruption. */
struct shard_scrub {
    struct segment_scrub inner;
    struct partition *partition; /* The log being scrubbed, during a pass. */
    bool is_in_pass;
    bool is_running;      /* A background job is scrubbing part of a log. */
    uint64_t due_ns;      /* When the corruption scan next runs, or IO_TIME_NEVER. */
    uint64_t step_ns;     /* When the scrub's last step started. */
    uint64_t pass_due_ns; /* Earliest start of the next scrub pass. */
    struct io_timer timer;
    struct shard_scrub_report report;
    size_t step_bytes; /* Bytes that each step of this pass reads. */
    bool has_position; /* A pass is in progress, or was when the shard last closed. */
    struct scrub_position position;
};

/* The schedule for wal_check_files(). */
struct shard_wal_check {
    uint64_t position; /* The end of the WAL at the last check. */
    uint64_t next_ns;  /* The earliest time of the next check. */
};

/* See cleanup/progress_file.h. */
struct shard_progress_file {
    bool may_exist;
    bool is_stale;           /* Signal: the file lacks a deleted log or the end of a scrub pass. */
    bool may_list_live_logs; /* The file may list a log that is no longer in the trash. */
    bool is_running;         /* A job is writing the file. */
    uint64_t due_ns;         /* When to write it next; 0 if there is nothing to save. */
    struct io_timer timer;
};

/* The state of compaction; see partition/cleanup/compaction.c. */
struct shard_cleaner {
    uint32_t backlog; /* How far a log has grown beyond twice its compacted size. */
    struct partition *logs[COMPACTIONS_MAX]; /* The logs that have a compaction in progress. */
    uint32_t running;                        /* The number of entries in `logs`. */
    bool has_waiting;     /* True if some log may be due for a compaction that has not started. */
    uint64_t position;    /* The WAL position at the last check. */
    uint64_t checkpoints; /* The number of checkpoints at the last check. */
    /* When compaction next needs a check, as when a log's max_compaction_lag_ms or tombstone
     * retention expires; IO_TIME_NEVER if never. */
    uint64_t wake_ns;
    uint64_t resume_ns;     /* The compaction rate limit allows no more work before this time. */
    uint64_t hurry_end_ns;  /* When shard_hurry_compaction() expires, or 0. */
    struct pyr_error error; /* Why the latest failed compaction failed. */
};

/* The replicas that wait to act on a consensus timeout; see partition/replica/timeout_queue.c. */
struct turn_queue {
    struct list first_tries;
    struct list retries;
    uint32_t taken_count;
};

struct shard_flush {
    struct list dirty; /* The logs that have batches to write to segments. */
    uint64_t bytes; /* The sum of `flush.bytes`; cache.active_logs counts the logs that have any. */
    bool is_requested; /* An append has waited for cache space, most recently at `requested_ns`. */
    uint64_t requested_ns;
    struct io_timer timer;
    uint64_t appended_seen; /* The last observed `position_end`. */
    /* Number of consecutive appends and syncs that lacked memory or file descriptors, and when to
     * try again. */
    uint32_t shortage_count;
    uint64_t shortage_retry_ns;
};

struct shard_checkpoint {
    enum shard_checkpoint_state state;
    uint64_t position;      /* The WAL position that the checkpoint in progress covers. */
    struct partition *next; /* The next log that it needs flushed. */
    uint64_t retry_ns;
    uint64_t start_ns;
    uint64_t wal_file_bytes;
    uint64_t spread_ns;   /* The running checkpoint may spread its I/O over this time. */
    uint64_t paced_ns;    /* A paced request waits at least until this time. */
    uint64_t deadline_ns; /* When the next checkpoint is due by age; 0 if nothing was appended. */
    bool is_wanted;       /* See checkpoint_request_paced(). */
    bool is_requested;
    bool is_urgent;          /* A caller waits for the running or the requested checkpoint. */
    uint64_t count;          /* Checkpoints completed since the shard was opened. */
    uint64_t bypassed_bytes; /* Signal: bytes that bypassed the WAL since the last one began. */
    /* Bytes that went through the WAL only because a bypass needs another checkpoint first
     * (PAR-12). */
    uint64_t bypass_missed_bytes;
};

/* See log/runs.h. */
enum runs_state {
    RUNS_IDLE,
    RUNS_WRITING,
    RUNS_WAITING,
    RUNS_CLOSING,
};

struct shard_runs {
    enum runs_state state;
    struct list open; /* The logs that have an open run, oldest first. */
    uint32_t count;
    uint64_t bytes;
    bool has_candidate;     /* A batch that could have opened a run has gone to the WAL instead. */
    bool is_wal_full;       /* The last attempt to close a run has failed on a full disk. */
    uint64_t write_end;     /* The WAL position at which the large write in progress ends. */
    uint64_t write_ns;      /* When that write started. */
    uint64_t written_bytes; /* The size of that write. */
    /* When RUNS_WAITING ends. It ends earlier if `bytes` reaches `expected_bytes`. */
    uint64_t deadline_ns;
    uint64_t expected_bytes;
    struct io_timer timer;
};

struct shard_inline_logs {
    uint32_t count;
    struct list creations; /* Logs that wait for a job to create their directory. */
    struct io_timer timer;
    uint64_t retry_ns;   /* After a failure, no directory is created before this time. */
    bool is_cache_short; /* Signal: the whole cache lacked space since the last step. */
};

struct shard_retention {
    uint64_t removal_start_ns;      /* When the current pass of segment removals began. */
    bool has_removals;              /* Signal: some log has segments to remove. */
    struct partition *removal_next; /* Where the search for those logs continues; may be NULL. */
};

/* Built by: lifecycle.c and recovery/. */
struct shard {
    /* Owner: lifecycle.c. */
    struct io *io;
    struct io_loop *loop;
    struct dir *dir;
    struct shard_options options;
    struct wal *wal;
    struct prefault prefault;
    bool is_recovering;
    bool is_stopping;
    char describe[192];

    /* Owner: shard/shard.c. */
    struct partition *partitions;
    struct partition *by_id[SHARD_LOG_BUCKETS];
    struct partition *by_name[SHARD_LOG_BUCKETS];
    uint32_t partition_count;
    struct partition_pending *pending; /* A ring of WAL entries that are not durable (SHD-2). */
    uint32_t pending_first;
    uint32_t pending_count;
    uint64_t pending_since_ns; /* When that queue last became non-empty or made progress. */
    uint64_t position_end;     /* WAL position after the last entry. */
    uint64_t durable_seen;     /* The WAL's durable position at the last step. */
    uint64_t released_seen;    /* wal_released_buffers() at the last step. */
    uint64_t progress;         /* Signal: see shard_progress(). */
    struct file_cache files;
    uint64_t disk_total_bytes; /* This field and the next two come from shard_set_space(). */
    uint64_t disk_reserve_bytes;
    bool is_space_low;
    struct pyr_error failure; /* Why the shard failed; the code is PYR_OK while it is healthy. */

    /* Owner: shard/flush.c. */
    struct shard_flush flush;
    bool is_disk_full; /* Appends fail until a segment write or checkpoint succeeds. */
    char disk_full_reason[256];
    uint64_t disk_full_ns; /* When the disk became full. */
    uint64_t disk_retry_ns;

    /* Owner: shard/segment_memory.c. */
    uint64_t full_tail_bytes; /* The memory that sealing all full segments would free. */

    /* Owner: shard/commit.c. */
    struct list commits; /* Logs whose commit offset is not in the WAL, oldest first. */
    struct io_timer commit_timer;

    /* Owner: shard/idle_timer.c. */
    struct io_timer idle_timer;
    uint64_t idle_progress; /* The value of `progress` when the timer was last set. */
    uint64_t check_due_ns;  /* Earliest time of the next maintenance check. */
    bool needs_check;       /* Signal: run that check as soon as allowed. */

    /* Owner: shard/backpressure.c. */
    struct log_id catch_up_log; /* The log whose turn it is to catch up. */
    uint64_t catch_up_ns;       /* When it last asked for space; 0 if no log has the turn. */

    /* Owner: replica/scheduler.c. */
    struct list scheduled;      /* Replicas that have events to process. */
    struct list blocked;        /* Replicas that wait for cache or WAL space. */
    struct io_timer step_timer; /* Wakes the event loop if not all replicas could run. */
    uint64_t slept_ns;          /* The machine's total time in suspend, at the last lease check. */
    uint64_t woke_ns;           /* When a suspend was last detected, or 0. */

    /* Owner: cleanup/trash.c. Deleted logs in their grace period. */
    struct deleted *deleted;
    uint64_t deleted_pass_ns; /* When the removal of the logs that are due began, or 0. */
    uint32_t deleted_count;
    /* The deleted log that is being removed or is due first, or NULL to search for it again. */
    struct deleted *deleted_soonest;
    struct io_timer deleted_timer;

    /* Owner: delete.c. */
    struct list deleted_held; /* Deleted logs that still have an open handle. */
    struct log_move *moves;   /* Deletions and restores in progress. */

    /* Owner: open.c. Creations in progress. */
    uint32_t creating_count;
    uint32_t creating_inline_count;

    struct shard_checkpoint checkpoint;       /* Owner: shard/checkpoint.c. */
    struct shard_inline_logs inline_logs;     /* Owner: shard/inline_log.c. */
    struct shard_runs runs;                   /* Owner: log/runs.c. */
    uint64_t hurry_until_ns;                  /* Owner: shard/jobs.c. */
    struct throttle throttle;                 /* Owner: shard/throttle.c. */
    struct replica_effect *effects;           /* Owner: replica/replica.c. See consensus_start. */
    uint64_t repairs;                         /* Owner: replica/repair.c. */
    struct turn_queue election_turns;         /* Owner: replica/timeout_queue.c. */
    struct turn_queue leader_turns;           /* Owner: replica/timeout_queue.c. */
    struct shard_retention retention;         /* Owner: cleanup/retention.c. */
    struct shard_cleaner cleaner;             /* Owner: cleanup/compaction.c. */
    struct shard_scrub scrub;                 /* Owner: cleanup/scrub.c. */
    struct shard_wal_check wal_check;         /* Owner: cleanup/lost_files.c. */
    struct shard_progress_file progress_file; /* Owner: cleanup/progress_file.c. */
    bool is_saving_clock;                     /* Owner: cleanup/clock_file.c. */
    struct shard_orphans orphans;             /* Owner: recovery/orphans.c. */

    bool is_recreating; /* Owner: cleanup/lost_files.c. A log may await its deleted files. */

    /* Shared. */
    struct shard_counters counters; /* Any file may update these; see stats/metrics.def. */
    struct cache cache;
    struct work works[SHARD_JOBS_MAX];
};

/** Fill in the log id and number of @entry, and add it to the WAL. Errors are those of
 * wal_append(), and change nothing. */
MUST_CHECK enum pyr_err partition_wal_append(struct partition *partition,
                                             struct wal_entry *entry,
                                             struct wal_need need,
                                             struct pyr_error *reterr);

/** Return PYR_ERR_BUSY if the shard's queue of WAL entries that are not yet durable is full. */
MUST_CHECK enum pyr_err pending_check(const struct shard *shard, struct pyr_error *reterr);

/** Add the WAL entry that was just written for @partition to the shard's queue of entries that are
 * not yet durable. Once it is synced, the log is durable up to @offset_end. */
void pending_push(struct partition *partition, int64_t offset_end);

/** Call after truncating @partition. Lowers the end offsets of its unsynced WAL entries to the new
 * log end, so that syncing them does not mark later appends as durable. @has_cut_bypass says that
 * the truncation removed batches which were written directly to the segment (log/bypass.h). */
void pending_on_truncate(struct partition *partition, bool has_cut_bypass);

/** Call when all data of @partition is being discarded. Sets the end offsets of its unsynced WAL
 * entries to @durable. If @is_new, the shard's last entry records the reset itself and is left
 * unchanged. */
void pending_on_reset(struct partition *partition, int64_t durable, bool is_new);

/** Advance the durable and commit offsets for every pending append that the WAL has synced. */
void pending_pop_durable(struct shard *shard);

/** Schedule the replica of @partition, if it has one. */
void shard_wake_replica(const struct partition *partition);

/** Return how long the oldest unsynced appends have waited since the WAL last made any durable, or
 * 0 if none is waiting. */
uint64_t shard_waiting_ns(const struct shard *shard);

/** Add @partition to the shard's list of logs with unflushed data. */
void shard_dirty(struct shard *shard, struct partition *partition);

/** Return whether @name is the log of a node's cluster metadata (topics, users and ACLs) or of its
 * schemas. */
bool flush_log_is_metadata(const struct shard *shard, const char *name);

/** Return whether each committed batch of @partition is flushed and synced at once, so that it does
 * not depend on the WAL alone. */
static inline bool flush_is_immediate(const struct partition *partition)
{
    return partition->is_metadata && segment_log_is_only_copy(partition->segments);
}

/** Return the offset up to which committed appends to @partition may be acknowledged. This is
 * normally INT64_MAX. For the only copy of a node's metadata, it is the end of the synced segments
 * (FLU-1). */
int64_t flush_acknowledgeable_end(const struct partition *partition);

/** Return the first of the shard's logs that have unflushed data, or NULL. */
struct partition *dirty_first(const struct shard *shard);

/** Allocate the buffer that @partition needs for flushes, once a log that started without a
 * directory gets one. Returns false if out of memory. */
bool flush_allocate(struct partition *partition);

/** Reset the flush state of @partition, because all its segments were replaced. They now end at
 * @offset, and the newest time that they record is @clock_ms. */
void flush_on_reset(struct partition *partition, int64_t offset, int64_t clock_ms);

/** Update the flush state of @partition, because its segments below @offset were replaced with
 * copies from other replicas. */
void flush_on_install(struct partition *partition, int64_t offset);

/** Lower the newest time that the segments of @partition are known to record to @clock_ms. */
void flush_rewind_clock(struct partition *partition, int64_t clock_ms);

/** Return the offset up to which @partition may be written to segment files (PAR-9). */
int64_t flush_end(const struct partition *partition);

/** Return PYR_ERR_BUSY if @bytes more would exceed the limits on replicated data not yet in
 * segments. @slack scales those limits: it is 1 for a leader and higher for a follower, which must
 * be able to accept everything its leader holds. */
MUST_CHECK enum pyr_err uncommitted_check(struct partition *partition,
                                          size_t bytes,
                                          uint64_t slack,
                                          struct pyr_error *reterr);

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
 * options.buffer_time_ns ago and no flush has recorded it since. */
void shard_commit_step(struct shard *shard);

/** Return the committed bytes that stay unflushed only to make the flushes larger. Neither the
 * limits on uncommitted data nor the disk scheduler count them. */
uint64_t flush_deferred_bytes(const struct shard *shard);

/** Make all logs that have unflushed data now due for a flush to their segments. */
void flush_request(struct shard *shard);

/** Like flush_request(), for when the write cache is full. Logs without a directory also get one,
 * so that their data can be flushed too. */
void shard_flush_request(struct shard *shard);

/** Request a checkpoint if @err indicates that the WAL is full. */
void shard_checkpoint_on_wal_full(struct shard *shard, enum pyr_err err);

/** Return an unused job slot, or NULL if all are busy. */
struct work *shard_work_free(struct shard *shard);

/** Start @timer for @due_ns, unless it is set to fire sooner. */
void shard_wake_by(struct shard *shard, struct io_timer *timer, uint64_t due_ns);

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

/** Return the offset below which compaction may remove tombstones and transaction markers, once the
 * next checkpoint has durably recorded that offset. */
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

/** Set the current end of @partition, and its last WAL entry, as the point that the checkpoint must
 * cover. */
void checkpoint_cover(struct partition *partition);

/** Call after switching to segments that were copied from peers. Marks the offsets below which they
 * lack tombstones and markers (partition->cleaned) as durable without a checkpoint, because the
 * file install.state has recorded them. */
void checkpoint_on_install(struct partition *partition);

/** Request a checkpoint that sets or clears the log's flag for "may have acknowledged writes before
 * fsync". */
void checkpoint_set_relaxed_ack(struct partition *partition, bool is_wanted);

/** Fail the shard permanently because of @error. */
void shard_fail(struct shard *shard, const struct pyr_error *error);

/** Enter the disk-full state because of @error: reject appends, keep buffered data, and retry
 * later. */
void shard_disk_full(struct shard *shard, const struct pyr_error *error);

/** Leave the disk-full state after a successful write. */
void shard_disk_has_space(struct shard *shard);

/** Start the writes to segments that are due. */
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

/** Roll the idle, unreplicated @partition if its active segment is too old. A replicated log rolls
 * when its leader's next clock record is flushed. */
void flush_roll_idle(struct partition *partition);

/** Roll the idle, unreplicated @partition to a new segment, whatever the age of the active one. */
void flush_roll_now(struct partition *partition);

/** Apply the result of the finished background job @work, and mark @work as free for reuse. */
void flush_apply(struct work *work);

/** Return whether appends to segments and syncs must wait, after a full disk or a lack of memory or
 * file descriptors. */
bool flush_is_paused(const struct shard *shard, uint64_t now_ns);

/** Return PYR_ERR_NO_MEMORY if memory or file descriptors have been lacking for so many attempts
 * that a blocking caller should stop waiting. The shard itself keeps retrying. */
MUST_CHECK enum pyr_err flush_check_shortage(const struct shard *shard, struct pyr_error *reterr);

/** Drop the cached batches of @partition, which must all be flushed. */
void partition_drop_cache(struct partition *partition);

/** Sync the segments of @partition now, without running the event loop. */
MUST_CHECK enum pyr_err flush_sync_now(struct shard *shard,
                                       struct partition *partition,
                                       struct pyr_error *reterr);

/** During recovery, flush and sync all logs, and start the WAL over with a checkpoint of them
 * (wal_renew()). Blocks. */
MUST_CHECK enum pyr_err checkpoint_renew_wal(struct shard *shard, struct pyr_error *reterr);

/** Return whether @partition belongs to one of a node's internal topics. */
static inline bool partition_holds_node_state(const struct partition *partition)
{
    return partition->shard->dir->is_node && strncmp(partition->name, "__", 2) == 0;
}

/** Fill in the fields of the WAL @entry that describe @partition, such as the log id and the log
 * end. This does not set the entry's number. */
void partition_describe_entry(const struct partition *partition, struct wal_entry *entry);

/** Handle the result @err of a job that wrote the segments of @partition, and return whether it is
 * PYR_OK. A full disk or a lack of memory pauses further jobs, and most other errors fail the shard
 * with @error. */
bool flush_check_result(struct partition *partition,
                        enum pyr_err err,
                        const struct pyr_error *error);

/** Update the flush state of @partition, because the files of its segment at @base were lost and
 * have been replaced with a placeholder. */
void flush_on_lost_segment(struct partition *partition, int64_t base);

/** Start the next flush or sync that @partition needs to be synced up to @offset. Returns false if
 * none could start. */
bool flush_advance(struct partition *partition, int64_t offset);

/** Return whether the segments of @partition are synced up to the committed @offset. Also returns
 * true if no segment can be written, as on a full disk. Otherwise this starts the next flush or
 * sync, and the caller must ask again soon. */
bool flush_hasten_sync(struct partition *partition, int64_t offset);

/** Write the cached batches of @partition to segments now, without running the event loop. */
MUST_CHECK enum pyr_err flush_now(struct shard *shard,
                                  struct partition *partition,
                                  struct pyr_error *reterr);

/** Advance the current checkpoint, or start one if it is due. */
void shard_checkpoint_step(struct shard *shard);

/** Request a checkpoint that is not urgent. If many logs need a sync, it starts later, and its I/O
 * is spread over time. */
void checkpoint_request_paced(struct shard *shard);

/** Record that @bytes of @partition could have been written directly to the active segment, but
 * went through the WAL because no checkpoint has reached that segment yet (PAR-12). Requests a
 * checkpoint once enough such bytes have added up. */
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

/** Add @batch, which is in the reserved cache space and in the WAL, to the log. */
void partition_commit_appended(struct partition *partition,
                               struct bytes batch,
                               const struct batch_header *header);

/** Drop the cached batches from @offset on. None of them may be flushed or being flushed. */
void partition_commit_truncated(struct partition *partition, int64_t offset);

/** After a reset of @partition, drop all its cached batches, and move its log end and commit offset
 * to @end, where the segments now end. @durable becomes its durable offset. */
void partition_commit_reset(struct partition *partition,
                            struct quorum_position end,
                            int64_t durable);

/** Raise the log start to @start and @record_start. The next checkpoint makes it durable. */
void partition_advance_start(struct partition *partition,
                             int64_t start,
                             struct record_offset record_start);

/** Update the commit offset after a segment write or sync. */
void partition_commit_written(struct partition *partition);
