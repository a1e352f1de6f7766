/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/jobs.h"

#include "base/assert.h"
#include "segment/internal.h"

/* Sets of jobs, with one bit for each. */
enum {
    JOBS_APPEND = 1 << SEGMENT_JOB_APPEND,
    JOBS_SYNC = 1 << SEGMENT_JOB_SYNC,
    JOBS_PREPARE = 1 << SEGMENT_JOB_PREPARE,
    JOBS_REMOVE = 1 << SEGMENT_JOB_REMOVE,
    JOBS_COMPACT = 1 << SEGMENT_JOB_COMPACT,
    JOBS_REPLACING = 1 << SEGMENT_JOB_CHECK | 1 << SEGMENT_JOB_INSTALL,
    JOBS_ALL = (1 << SEGMENT_JOB_COUNT) - 1,
};

/* For each job, the running jobs that keep it from starting. */
static const uint32_t job_waits_for[SEGMENT_JOB_COUNT] = {
    [SEGMENT_JOB_APPEND] = JOBS_REPLACING | JOBS_APPEND,
    [SEGMENT_JOB_SYNC] = JOBS_REPLACING | JOBS_SYNC,
    /* A running append may be about to use the file that the previous job has prepared. */
    [SEGMENT_JOB_PREPARE] = JOBS_REPLACING | JOBS_PREPARE | JOBS_APPEND,
    [SEGMENT_JOB_REMOVE] = JOBS_REPLACING | JOBS_REMOVE,
    [SEGMENT_JOB_COMPACT] = JOBS_REPLACING | JOBS_COMPACT,
    [SEGMENT_JOB_CHECK] = JOBS_ALL,
    [SEGMENT_JOB_INSTALL] = JOBS_ALL,
    [SEGMENT_JOB_RESET] = JOBS_ALL,
    /* The caller stops a compaction between two of its steps, when it uses no files. */
    [SEGMENT_JOB_RENAME] = JOBS_ALL & ~JOBS_COMPACT,
};

bool segment_job_may_start(const struct segment_log *log, enum segment_job job)
{
    return (log->running_jobs & job_waits_for[job]) == 0;
}

enum pyr_err segment_job_check(const struct segment_log *log,
                               enum segment_job job,
                               struct pyr_error *reterr)
{
    if (!segment_job_may_start(log, job)) {
        return err_set(reterr, PYR_ERR_BUSY, "another operation on '%s' is in progress", log->dir);
    }
    return PYR_OK;
}

void segment_job_begin(struct segment_log *log, enum segment_job job)
{
    ASSERT(job < SEGMENT_JOB_RESET);
    ASSERT(segment_job_may_start(log, job));

    log->running_jobs |= UINT32_C(1) << job;
    bool is_alone = __builtin_popcount(log->running_jobs) == 1;
    ASSERT(is_alone || (log->running_jobs & JOBS_REPLACING) == 0); /* SEG-23 */
}

void segment_job_end(struct segment_log *log, enum segment_job job)
{
    ASSERT(segment_job_is_running(log, job));

    log->running_jobs &= ~(UINT32_C(1) << job);
}

bool segment_job_is_running(const struct segment_log *log, enum segment_job job)
{
    return (log->running_jobs >> job & 1) != 0;
}
