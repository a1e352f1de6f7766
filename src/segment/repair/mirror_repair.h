/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the two copies of a mirrored log (segment/mirror.h), and restores one from the other.
 *
 * The first copy is verified, and restored if necessary, before the log is opened. While the log is
 * open, a check verifies both copies of one segment at a time, and restores the damaged one. The
 * same check creates the copies when mirroring is turned on.
 *
 * A log that is not mirrored runs the same job after damage was found in a segment. It then
 * restores only what follows from the other files and from memory (reconstruct.h).
 *
 * The job first turns deleted or truncated files of a sealed segment into ordinary damage. It fills
 * them up with zeros, or creates a lost segment if neither the .log nor the .digest is left. If the
 * segment is not sealed, or its directory is gone, the log fails, and only recovery can go on.
 *
 * Invariants:
 *   SEG-20  A segment file is replaced with a copy only after that copy has been verified, in its
 *           new place, against the segment's metadata in memory or, at startup, against the other
 *           one of the segment's .log and .digest. So damage never spreads, and a copy from before
 *           a compaction never brings records back. Only if both of these files are
 *           damaged do the second copies take their place, and recovery then checks them against
 *           the neighboring segments and the checkpoint.
 */
#pragma once

#include "segment/mirror.h"

/* -- Startup -- */

/* What the checkpoint says about a log that is about to be opened. */
struct mirror_startup {
    struct io *io;
    const char *dir;
    struct log_id log;
    int64_t offset_start;
    int64_t first_segment;  /* The base of the segment that holds `offset_start`. */
    struct segment_end end; /* The recovery point. Its `epoch` and `internal_count` are unused. */
    struct bytes tail;      /* The used part of the block in which `end` lies. */
    bool has_copies;        /* Result: the log was mirrored. */
    bool has_repaired;      /* Result: a damaged file was restored. */
};

/** Restore the damaged files of a closed log that have an intact copy. Other damage is left to
 * segment_log_open(). Fails if memory, descriptors or disk space are short. Blocks. */
enum pyr_err segment_mirror_restore(struct mirror_startup *startup, struct pyr_error *reterr);

/* -- The job -- */

/* A job that checks one segment, or removes all copies. Callers may read only its results. */
struct segment_mirror_job {
    /* Input, after segment_mirror_plan(): recovery would replay the WAL from this offset. */
    int64_t checkpoint_end;
    struct io *io;
    const char *dir; /* Owned by the log. */
    bool removes_copies;
    bool is_mirrored;
    struct segment_epoch *epochs; /* Owned: a copy of the log's epochs. */
    size_t epoch_count;
    struct segment_info info;
    bool is_sealed;
    bool is_copy_new;        /* A missing or outdated copy is expected, and is not damage. */
    bool has_replaced_files; /* Result: files were replaced, so open descriptors are stale. */
    bool has_failed_sync;
    enum pyr_err err;
    struct pyr_error error;
    bool has_lost_batches; /* Result: the .log was missing or short. */
    bool needs_recovery;   /* Result: files are missing that an open log cannot do without. */
    bool has_repaired;     /* Result: a damaged file was restored. */
    bool is_intact;        /* Result: all files of the segment `info` are intact now. */
};

/** Return whether a job is running or segment_mirror_plan() has work to do. */
bool segment_mirror_is_due(const struct segment_log *log);

/** Prepare @job. Returns false if there is no work, or if another job of @log is running. Until
 * segment_mirror_apply(), no other job starts, but reads continue. */
bool segment_mirror_plan(struct segment_log *log, struct segment_mirror_job *job);

/** Run @job. Blocks; any thread. */
void segment_mirror_run(struct segment_mirror_job *job);

/** Apply the result of @job. After an error, the next job repeats the work. A segment without an
 * intact copy is not an error. PYR_ERR_BUSY means that the job waits for a checkpoint. */
enum pyr_err segment_mirror_apply(struct segment_log *log,
                                  struct segment_mirror_job *job,
                                  struct pyr_error *reterr);

/* -- Compaction -- */

/** Copy and verify the synced *.cleaned files of the segment @info, for segment_swap(). Blocks. */
enum pyr_err segment_mirror_stage(struct io *io,
                                  const char *dir,
                                  const struct segment_info *info,
                                  struct pyr_error *reterr);
