/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/shard/jobs - background work on a log's files: one slot per piece, planned, run, applied.
 *
 * The segment room splits each piece of file work into plan (owner), run (any thread) and apply
 * (owner). A slot carries one piece through these three: the owner plans and starts a job, the pool
 * runs it, the loop's dispatch marks the slot finished, and the shard's next step applies it. Slots
 * are few and fixed, so the number of files that are written at once is bounded.
 *
 *      FREE --plan--> RUNNING --job done--> FINISHED --apply--> FREE, or RUNNING with the next
 * piece
 *
 * Threads: the shard's owner; work_run on the pool.
 */
#ifndef SHARD_JOBS_H
#define SHARD_JOBS_H

#include "base/limits.h"
#include "segment/compact.h"
#include "segment/log.h"
#include "segment/remove.h"
#include "segment/scrub.h"

struct deleted;
struct partition;
struct shard;

enum work_state {
    WORK_STATE_FREE,
    WORK_STATE_RUNNING,
    WORK_STATE_FINISHED,
};

enum work_kind {
    WORK_APPEND,  /* A run of the cache to the segment. */
    WORK_SYNC,    /* What was written to stable storage. */
    WORK_PREPARE, /* The next segment's file. */
    WORK_REMOVE,  /* Segments below the log start. */
    WORK_COMPACT, /* One step of a compaction. */
    WORK_SCRUB,   /* One step of the scrub. */
    WORK_CLEAR,   /* The folder of a deleted log; of no partition, */
    WORK_NOTES,   /* and so are the shard's notes. */
    WORK_KINDS,
};

/* The parts of one append: pieces of chunks, each with a reference. */
struct work_parts {
    struct cache_chunk *chunks[FLUSH_PARTS_MAX];
    struct bytes spans[FLUSH_PARTS_MAX];
    size_t count;
    int64_t clock_ms;   /* The log's clock behind them; of a sync, behind what it covers. */
    bool ends_at_stamp; /* The next write begins with a stamp of the clock. */
};

/* WORK_CLEAR: removes the directory of a deleted log; see cleanup/trash.h. */
struct deleted_clear {
    struct io *io;
    const char *parent; /* The data folder. */
    char path[PATH_BYTES_MAX];
    struct deleted *deleted;
    int error;
};

/* WORK_NOTES: writes the shard's hints file; see cleanup/hints.h. */
struct notes_write {
    struct io *io;
    char folder[PATH_BYTES_MAX]; /* The journal's. */
    uint8_t *data;
    size_t count;
    enum pyr_err err;
};

struct work {
    struct io_job job;
    enum work_state state;
    enum work_kind kind;
    struct partition *partition;
    struct work_parts parts;
    uint8_t tail[BLOCK_BYTES]; /* WORK_SYNC, result: the last block, */
    uint32_t tail_bytes;       /* as far as it lies below the synced end, */
    int tail_error;            /* or an errno value. */

    /* Callbacks for the kinds of job that cleanup/ implements. */
    void (*run)(struct work *work); /* WORK_CLEAR and WORK_NOTES; called on a pool thread. */
    void (*apply)(struct shard *shard, struct work *work); /* Those two and WORK_SCRUB. */

    union {
        struct segment_append append;
        struct segment_sync sync;
        struct segment_prepare prepare;
        struct segment_removal removal;
        struct segment_compact *compact;
        struct segment_scrub *scrub;
        struct deleted_clear clear;
        struct notes_write notes;
    } as;
};

/** Start the planned piece of @work as a job on @loop. */
void work_start(struct work *work, struct io_loop *loop);

/** Carry out the planned piece of @work here and now. Blocks. For recovery and for closing. */
void work_run_now(struct work *work);

#endif /* SHARD_JOBS_H */
