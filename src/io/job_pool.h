/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The thread pool that runs the background jobs of one event loop. Each loop has its own, so shards
 * share no lock here, and the slow jobs of one shard do not hold up those of another.
 *
 * Urgent jobs start before the others, which get at most three quarters of the threads, so that a
 * read does not wait behind fsyncs. They in turn keep one thread, so that reads cannot starve them.
 * Within each class, jobs start in order. A pool thread calls job->run(), then the job's loop calls
 * job->done(). Pool threads block all signals. The pool is destroyed with its loop, which
 * is drained by then.
 *
 * Threads: any thread may call pool_push(). Memory: jobs belong to their submitter.
 */
#pragma once

#include "io/io.h"

struct job_pool;

/** Create a pool of @thread_count threads. Return 0 or an errno value. */
[[nodiscard]] int pool_create(struct io *io, uint32_t thread_count, struct job_pool **ret_pool);

/** Join the threads of @pool and free it. Queued jobs run first. @pool may be NULL. */
void pool_destroy(struct job_pool *pool);

/** Queue @job. It must stay valid until its done() callback runs. A job without that callback is
 * not reported to its loop, and may free itself. */
void pool_push(struct job_pool *pool, struct io_job *job);
