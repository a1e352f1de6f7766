/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Job slots for a shard's background file I/O.
 *
 * Each job is planned on the shard's thread, run on the thread pool, and applied by the next
 * shard_step(). Its slot goes from FREE to RUNNING to FINISHED and back. The fixed number of slots
 * bounds how many files are written at once.
 *
 * An append or a sync alternates between the thread pool and the shard's event loop, which performs
 * its data writes and fsyncs. A slot has at most one operation in flight, so flushes take at most
 * SHARD_JOBS_MAX of the loop's slots, and leave the rest to the WAL.
 *
 * Each step that uses the disk first waits for its turn (io/disk_scheduler.h).
 *
 * Threads: the shard's thread; work_run runs on the thread pool.
 */
#pragma once

#include "partition/partition_limits.h"
#include "segment/compaction/compact.h"
#include "segment/log.h"
#include "segment/remove.h"
#include "segment/repair/scrub.h"

struct deleted;
struct partition;
struct shard;

enum work_state {
    WORK_STATE_FREE,
    WORK_STATE_RUNNING,
    WORK_STATE_FINISHED,
};

enum work_kind {
    WORK_APPEND,  /* Flush cached batches to a segment. */
    WORK_SYNC,    /* Sync the flushed data. */
    WORK_PREPARE, /* Preallocate the next segment file. */
    WORK_REMOVE,  /* Remove segments below the log start. */
    WORK_COMPACT, /* One step of a compaction. */
    WORK_SCRUB,   /* One step of the background scan for corruption. */
    WORK_CLEAR,   /* Remove a deleted log's directory. A shard-wide job. */
    /* Save how far the scan for corruption has come, and when each restorable log was deleted. This
     * job belongs to no single log. */
    WORK_PROGRESS_FILE,
    /* Save the clock that retention uses (io/expiry_clock.h). This job belongs to no single log. */
    WORK_CLOCK_FILE,
    WORK_CREATE, /* Create the directory of a small log that has had none so far (inline_log.h). */
    WORK_LIST,   /* List a log's directory, to find deleted segments (cleanup/deleted_files.c). */
    WORK_KINDS,
};

/* The data of one write to a segment: byte ranges in cache chunks, with a reference held on each
 * chunk. */
struct work_parts {
    struct cache_chunk *chunks[FLUSH_PARTS_MAX];
    struct bytes spans[FLUSH_PARTS_MAX];
    size_t count;
    /* For a sync job: the newest time that the log has recorded, for retention, in the data being
     * synced. */
    int64_t clock_ms;
};

/* WORK_CLEAR: removes the directory of a deleted log; see cleanup/trash.h. */
struct deleted_clear {
    struct io *io;
    struct dir *parent; /* The data directory. */
    char path[PATH_BYTES_MAX];
    struct deleted *deleted;
    bool is_listed;
    struct io_entries entries; /* The contents of `path`. */
    size_t entry_next;
    struct io_file *shrinking; /* An unlinked file whose blocks are being freed, or NULL. */
    struct pyr_error error;
};

/* Input and result of the job that writes the shard's progress file, which keeps the progress of
 * background cleanup across restarts (cleanup/progress_file.h). */
struct progress_file_write {
    struct io *io;
    char dir[PATH_BYTES_MAX]; /* The WAL directory. */
    uint8_t *data;
    size_t count;
    enum pyr_err err;
};

/* Input and result of WORK_LIST. */
struct dir_listing {
    struct io *io;
    char path[PATH_BYTES_MAX];
    struct io_entries entries;
    int errnum;
};

struct work {
    struct shard *shard;
    struct io_job job;
    struct io_timer timer; /* Fires when the disk scheduler allows the next step. */
    /* What the job needs next, as returned by its last step on the thread pool. */
    enum segment_step step;
    /* The disk write or fsync that the event loop performs for this job. */
    struct io_transfer transfer;
    bool is_paced; /* The disk scheduler is throttling this job, so its next I/O should be small. */
    /* The cost of the job's next step in bytes, for the disk scheduler's rate limit. */
    uint64_t cost_bytes;
    uint64_t start_ns; /* When `transfer` was started. */
    /* Bytes that the next step of a compaction may read, or free on disk. */
    uint64_t compaction_bytes;
    int64_t removal_bytes; /* Bytes of disk space that the next step of a file removal may free. */
    enum work_state state;
    enum work_kind kind;
    struct partition *partition;
    struct work_parts parts;
    /* Output of a sync job: a copy of the partly filled disk block in which the synced data
     * ends. */
    uint8_t tail[BLOCK_BYTES];
    uint32_t tail_bytes;
    int tail_error; /* The errno from reading the segment's last partial block into `tail`, or 0. */
    /* The segment's last partial block could not be read from disk, so `tail` was filled from a
     * copy in memory. */
    bool is_tail_unreadable;

    /* Callbacks for the kinds of job that jobs.c does not implement itself. `run` does the work on
     * the thread pool, and sets `step` if it must be called again. `apply`, which may be NULL, then
     * handles the result on the shard's thread. */
    void (*run)(struct work *work);
    void (*apply)(struct shard *shard, struct work *work);

    union {
        struct segment_append append;
        struct dir_listing listing;
        struct segment_sync sync;
        struct segment_prepare prepare;
        struct segment_removal removal;
        struct segment_compact *compact;
        struct segment_scrub *scrub;
        struct deleted_clear clear;
        struct progress_file_write progress_file;
        struct pyr_error create;
        struct pyr_error clock_file;
    } as;
};

/** Assign the free job slot @work to a job of @kind for @partition. @partition is NULL for a job
 * that concerns the whole shard. */
void work_assign(struct work *work, enum work_kind kind, struct partition *partition);

/** Free the job slot @work, whose job has finished. */
void work_release(struct work *work);

/** Start the background job that has been set up in the slot @work of @shard. */
void work_start(struct work *work, struct shard *shard);

/** Let the background jobs of @shard run at full speed for a moment, because a caller is waiting
 * for them to finish. */
void shard_hurry(struct shard *shard);

/** The disk scheduler delays background jobs to keep append latency low. Start the delayed jobs of
 * @shard now if they have fallen too far behind. */
void shard_hurry_works(struct shard *shard);

/** Run the job that has been set up in @work on the calling thread, for recovery and shutdown.
 * Blocks. */
void work_run_now(struct work *work);

/** Report the result of a background job to the callback options.on_job. @job is a string constant
 * that names the job. @error is the error message, or NULL on success. A job that is retried must
 * report its success too. @partition is NULL for a job that concerns the whole shard. */
void shard_report_job(struct shard *shard,
                      const struct partition *partition,
                      const char *job,
                      const char *error);
