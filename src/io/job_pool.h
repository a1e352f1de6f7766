/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The thread pool that runs background jobs.
 *
 * Urgent jobs start before the others, which get at most three quarters of the threads, so that a
 * read does not wait behind fsyncs. They in turn keep one thread, so that reads cannot starve them.
 * Within each class, jobs start in order. A pool thread calls job->run(), then the job's loop calls
 * job->done(). Pool threads block all signals. The pool is stopped only after all loops are
 * drained, so its queue is empty by then.
 *
 * Threads: any thread may call pool_push(). Memory: jobs belong to their submitter.
 */
#ifndef IO_JOB_POOL_H
#define IO_JOB_POOL_H

#include <pthread.h>

#include "base/limits.h"
#include "io/io.h"
#include "io/mutex.h"

/* Jobs that no thread has taken, oldest first. */
struct job_queue {
    struct io_job *first;
    struct io_job *last;
};

struct job_pool {
    struct io_mutex lock; /* Guards all below. */
    pthread_cond_t arrived;
    struct job_queue urgent;
    struct job_queue background;
    uint32_t background_count; /* Running jobs that are not urgent. */
    uint32_t background_count_max;
    bool is_stopping;
    uint32_t thread_count;
    uint32_t bulk_count; /* Running jobs that have is_bulk set. */
    uint32_t bulk_count_max;
    pthread_t threads[IO_JOB_THREADS_MAX];
};

/** Start @pool with @thread_count threads. Return 0 or an errno value. Undone by pool_stop. */
MUST_CHECK int pool_start(struct job_pool *pool, struct io *io, uint32_t thread_count);

/** Stop @pool when its queue is empty, and join its threads. */
void pool_stop(struct job_pool *pool);

/** Queue @job. It must stay valid until its done() callback runs. */
void pool_push(struct job_pool *pool, struct io_job *job);

#endif /* IO_JOB_POOL_H */
