/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shard's private state, and the functions shared within src/partition.
 *
 * Threads: only the thread that owns the shard.
 */
#ifndef SHARD_INTERNAL_H
#define SHARD_INTERNAL_H

#include "base/list.h"
#include "partition/cache/prefault.h"
#include "partition/shard/inline_log.h"
#include "partition/shard/jobs.h"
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
};

/* The scrub position. Logs are scrubbed in id order. */
struct scrub_position {
    struct log_id log;
    int64_t offset; /* The next offset for the scrub to verify. */
};

/* State of the hints file (partition/cleanup/hints.h). It saves two things across restarts: how far
 * the background corruption scan has got, and how long each deleted log has waited for removal. */
struct shard_hints {
    bool may_exist; /* The file may exist. */
    /* The file that saves the progress of the background corruption scan must be rewritten: either
     * the last write failed, or the scan that the file describes has since finished. */
    bool is_stale;
    /* A deleted log is kept for a while so that it can be restored, and a file records how long
     * each has waited. True if that file may still list a log that has since been restored or
     * permanently removed. */
    bool may_list_live_logs;
    /* A job is saving the scrub's progress and how long each deleted log has awaited removal. */
    bool is_running;
    /* When to next write the file that saves two things across restarts: how far the background
     * corruption scan has come, and how long each deleted log has waited for removal. 0 if there is
     * nothing to save. */
    uint64_t due_ns;
    struct io_timer timer;

    /* `position` holds the scrub's progress, loaded at startup or set by the current pass. */
    bool has_position;
    struct scrub_position position;
};

/* The state of compaction; see partition/cleanup/compaction.c. */
struct shard_cleaner {
    struct partition *logs[COMPACTIONS_MAX]; /* The logs that have a compaction in progress. */
    uint32_t running;                        /* The number of entries in `logs`. */
    bool has_waiting;     /* True if some log may be due for a compaction that has not started. */
    uint64_t position;    /* The WAL position at the last check. */
    uint64_t checkpoints; /* The number of checkpoints at the last check. */
    /* When compaction next needs a check, as when a log's max_lag_ms or tombstone retention
     * expires; IO_TIME_NEVER if never. */
    uint64_t wake_ns;
    uint64_t resume_ns;     /* The compaction rate limit allows no more work before this time. */
    uint64_t hurry_end_ns;  /* When shard_hurry_compaction() expires, or 0. */
    struct pyr_error error; /* Why the latest failed compaction failed. */
};

/* The replicas that wait to act on a consensus timeout; see partition/replica/turns.c. */
struct turn_queue {
    struct list first_tries;
    struct list retries;
    uint32_t taken_count;
};

struct shard {
    struct io *io;
    struct io_loop *loop;
    struct dir *dir;
    struct shard_options options;
    struct wal *wal;
    struct cache cache;
    struct prefault prefault;
    struct file_cache files;
    struct shard_orphans orphans; /* Used while opening. */
    struct partition *partitions;
    struct partition *by_id[SHARD_LOG_BUCKETS]; /* See shard.c. */
    struct partition *by_name[SHARD_LOG_BUCKETS];
    uint32_t partition_count;
    uint32_t creating_count; /* New logs whose directories are being created. */

    /* The pending queue: a ring of WAL entries that are not durable yet (SHD-2). */
    struct partition_pending *pending;
    uint32_t pending_first;
    uint32_t pending_count;
    /* When the queue of unsynced WAL entries last became non-empty or made progress. */
    uint64_t pending_since_ns;

    uint64_t position_end; /* WAL position after the last append. */
    uint64_t progress;
    uint64_t durable_seen; /* The WAL's durable position at the last step. */

    /* Head of the list of logs that have batches to write to segments; see flush.c. */
    struct partition *dirty_first;
    struct partition *dirty_last;
    struct work works[SHARD_JOBS_MAX];
    bool is_flush_requested; /* An append is waiting for cache space; flush now. */
    struct io_timer flush_timer;
    uint64_t appended_seen; /* The last observed `position_end`. */
    uint64_t appended_ns;   /* When `position_end` last changed. */

    /* Inline logs; see inline_log.h. */
    uint32_t inline_count;
    struct list inline_creations; /* Logs that wait for a job to create their directory. */
    struct list inline_commits;   /* Logs whose commit offset is not in the WAL, oldest first. */
    struct io_timer inline_timer;
    uint64_t inline_retry_ns; /* After a failure, no directory is created before this time. */
    bool is_cache_short;      /* The whole cache lacked space since the last step. */

    enum shard_checkpoint_state checkpoint_state;
    uint64_t checkpoint_position;
    /* The next log that the checkpoint in progress needs flushed. */
    struct partition *checkpoint_next;
    uint64_t checkpoint_retry_ns;
    bool is_checkpoint_requested;
    uint64_t checkpoints;
    /* Since the last checkpoint began: the bytes that bypassed the WAL, and those that would have
     * if there had been a checkpoint (PAR-12). */
    uint64_t bypassed_bytes;
    uint64_t bypass_missed_bytes;

    struct shard_cleaner cleaner;
    struct shard_scrub scrub;
    struct shard_counters counters; /* Any file may update these; see stats/metrics.def. */
    struct shard_hints hints;

    /* Output array of the consensus state machine, shared by all replicas; allocated lazily. */
    struct replica_effect *effects;
    struct list scheduled;      /* Replicas that have events to process. */
    struct list blocked;        /* Replicas that wait for cache or WAL space. */
    struct io_timer step_timer; /* Wakes the event loop if not all replicas could run. */
    struct throttle throttle;   /* Throttles followers that are catching up. */
    struct turn_queue election_turns;
    struct turn_queue leader_turns;

    struct deleted
        *deleted; /* Deleted logs in their grace period; see partition/cleanup/trash.h. */
    uint32_t deleted_count;
    struct io_timer deleted_timer;
    struct partition *deleted_held; /* Deleted logs that still have an open handle. */
    struct log_move *moves; /* Deletions and restores in progress; see partition/delete.c. */

    int64_t agreed_offset_ms;       /* See shard_set_agreed_clock(). */
    uint64_t retention_due_ns;      /* Earliest time of the next retention and compaction check. */
    bool has_removals;              /* Some log has segments to remove. */
    struct partition *removal_next; /* Where the search for those logs continues; may be NULL. */

    /* Wakes an idle shard; see idle_timer.c. */
    struct io_timer idle_timer;
    /* The shard's activity counter (`progress`) when idle_timer was last set. */
    uint64_t idle_progress;
    bool needs_check; /* Check retention and compaction as soon as allowed. */

    uint64_t disk_total_bytes; /* This field and the next come from shard_set_space(). */
    bool is_space_low;
    uint64_t disk_full_ns; /* When the disk became full. */
    struct log_id
        /* Only one log at a time may exceed the cache limit in order to catch up with its leader.
         * This is that log. */
        catch_up_log;
    /* When the lagging replica `catch_up_log` last asked to exceed the cache limit; 0 if there is
     * no such replica. */
    uint64_t catch_up_ns;
    bool is_disk_full; /* Appends fail until a segment write or checkpoint succeeds. */
    char disk_full_reason[256];
    uint64_t disk_retry_ns;

    /* Total time that the machine had spent suspended, as of the last leader lease check. */
    uint64_t slept_ns;
    uint64_t woke_ns; /* When a suspend was last detected, or 0. */

    bool is_recovering;
    bool is_stopping;
    struct pyr_error failure; /* Why the shard failed; the code is PYR_OK while it is healthy. */
    char describe[192];
};

/** Add an append to the queue of those that await a WAL sync. The queue must not be full. */
void shard_pending_push(struct shard *shard,
                        struct partition *partition,
                        uint64_t position,
                        int64_t offset_end);

/** Advance the durable and commit offsets for every pending append that the WAL has synced. */
void pending_pop_durable(struct shard *shard);

/** Schedule the replica of @partition, if it has one. */
void shard_wake_replica(const struct partition *partition);

/** Return how long pending appends have waited without WAL progress. */
uint64_t shard_waiting_ns(const struct shard *shard);

/** Add @partition to the shard's list of logs with unflushed data. */
void shard_dirty(struct shard *shard, struct partition *partition);

/** Remove @partition from the shard's list of logs with unflushed data. */
void dirty_unlink(struct partition *partition);

/** Return the offset up to which @partition may be written to segment files (PAR-9). */
int64_t flush_end(const struct partition *partition);

/** Return PYR_ERR_BUSY if @bytes more would exceed the limits on replicated data not yet in
 * segments. @slack scales those limits: it is 1 for a leader and higher for a follower, which must
 * be able to accept everything its leader holds. */
MUST_CHECK enum pyr_err uncommitted_check(struct partition *partition,
                                          size_t bytes,
                                          uint64_t slack,
                                          struct pyr_error *reterr);

/** When the write cache is short of space, lagging logs take turns using it to catch up. End the
 * turn of @partition, if it has the turn. Call this once @partition has received a batch of the
 * current leader epoch. */
void uncommitted_release_turn(struct partition *partition);

/** Raise the cache limit to fit a batch of @bytes that @partition needs in order to commit. Returns
 * false if a flush can free space instead, or if the limit is already sufficient or at its
 * maximum. */
bool uncommitted_grow_cache(struct partition *partition, size_t bytes);

/** Lower a temporarily raised cache limit back to the configured one, if the unflushed data
 * fits. */
void uncommitted_shrink_cache(struct shard *shard);

/** Record in the WAL that everything in the segment files of the replicated @partition is
 * committed. Recovery must keep data in memory until it knows that the data is committed, so this
 * limits the memory that recovery needs. */
void commit_write_entry(struct partition *partition);

/** Request an immediate flush, because an append is waiting for cache space. */
void shard_flush_request(struct shard *shard);

/** Request a checkpoint if @err indicates that the WAL is full. */
void shard_checkpoint_on_wal_full(struct shard *shard, enum pyr_err err);

/** Return an unused entry of the shard's fixed array of background jobs, or NULL if all are
 * busy. */
struct work *shard_work_free(struct shard *shard);

/** Schedule the shard's first retention and compaction check. */
void shard_idle_start(struct shard *shard);

/** Stop the idle timer. */
void shard_idle_stop(struct shard *shard);

/** Wake the shard for a maintenance check as soon as one is allowed. */
void shard_check_soon(struct shard *shard);

/** Record that a maintenance check finished and that the next is needed at @due_ns. */
void shard_check_done(struct shard *shard, uint64_t due_ns);

/** Schedule a retention and compaction check if the shard has been active since the last one. */
void shard_idle_step(struct shard *shard);

/** Return the offset below which tombstones may be purged once the next checkpoint is durable. */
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

/** Encode the checkpoint entries of all logs. The caller must free ret_body->data with
 * io_free(). */
MUST_CHECK enum pyr_err checkpoint_body_build(struct shard *shard, struct bytes_mut *ret_body);

/** Fail the shard permanently because of @error. */
void shard_fail(struct shard *shard, const struct pyr_error *error);

/** Enter the disk-full state because of @error: reject appends, keep buffered data, and retry
 * later. */
void shard_disk_full(struct shard *shard, const struct pyr_error *error);

/** Leave the disk-full state after a successful write. */
void shard_disk_has_space(struct shard *shard);

/** Start the writes to segments that are due. */
void shard_flush_step(struct shard *shard);

/** Set the timer to when the next write to a segment is due. */
void shard_flush_timer(struct shard *shard);

/** Set up @work, an unused background job, to write the cached batches of @partition to a segment.
 * Returns false if no such write can start now. */
bool flush_plan_append(struct partition *partition, struct work *work);

/** Prepare a job in the unused @work that syncs the segments of @partition. Returns false if no
 * sync can start. */
bool flush_plan_sync(struct partition *partition, struct work *work);

/** Start a new segment in the idle, unreplicated @partition if the active one is too old. A
 * replicated log needs no such call: its leader appends a control batch with the current time when
 * a segment gets too old, and writing that batch starts the new segment. */
void flush_roll_idle(struct partition *partition);

/** Apply the result of the finished background job @work, and mark @work as free for reuse. */
void flush_apply(struct work *work);

/** Write the cached batches of @partition to segments now, without running the event loop. */
MUST_CHECK enum pyr_err flush_now(struct shard *shard,
                                  struct partition *partition,
                                  struct pyr_error *reterr);

/** Advance the current checkpoint, or start one if it is due. */
void shard_checkpoint_step(struct shard *shard);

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

/** Advance the log end to @offset_end after an append. */
void partition_commit_appended(struct partition *partition, int64_t offset_end);

/** Update the commit offset after a segment write or sync. */
void partition_commit_written(struct partition *partition);

#endif /* SHARD_INTERNAL_H */
