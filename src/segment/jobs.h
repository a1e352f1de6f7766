/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which jobs of a log (log.h) may run at the same time. One table in jobs.c has the rules.
 *
 * Invariants:
 *   SEG-23  A job that replaces a log's files never runs together with another job of that log.
 *
 * Threads: the log owner's thread.
 */
#pragma once

#include "base/err.h"

struct segment_log;

enum segment_job {
    SEGMENT_JOB_APPEND,
    SEGMENT_JOB_SYNC,
    SEGMENT_JOB_PREPARE, /* Preallocates the next segment's file. */
    SEGMENT_JOB_REMOVE,  /* Deletes segments that are no longer in the log. */
    SEGMENT_JOB_COMPACT,
    SEGMENT_JOB_CHECK,   /* Restores files from their second copies (repair/mirror_repair.h). */
    SEGMENT_JOB_INSTALL, /* Replaces segments with copies from peers (install.h). */
    /* The remaining two take no time on the owner's thread, so they are never running. */
    SEGMENT_JOB_RESET,  /* Empties the log. */
    SEGMENT_JOB_RENAME, /* Ends all writes, so that the directory can be renamed. */
    SEGMENT_JOB_COUNT,
};

/** Return whether the running jobs of @log allow @job to start. */
bool segment_job_may_start(const struct segment_log *log, enum segment_job job);

/** Like segment_job_may_start(), but return PYR_ERR_BUSY if @job must wait. */
enum pyr_err segment_job_check(const struct segment_log *log,
                               enum segment_job job,
                               struct pyr_error *reterr);

/** Record that @job has been planned. It must be allowed to start. */
void segment_job_begin(struct segment_log *log, enum segment_job job);

/** Record that the running @job has been applied. */
void segment_job_end(struct segment_log *log, enum segment_job job);

/** Return whether @job has begun, and has not ended yet. */
bool segment_job_is_running(const struct segment_log *log, enum segment_job job);
