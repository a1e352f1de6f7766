/* SPDX-License-Identifier: Apache-2.0 */
#include "io/job_pool.h"

#include <errno.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/loop.h"
#include "io/mutex.h"
#include "io/system.h"

/* Jobs that no thread has taken, oldest first. */
struct job_queue {
    struct io_job *first;
    struct io_job *last;
};

struct job_pool {
    struct io *io;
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

/* Remove the oldest job of @queue that may start now, or return NULL. Bulk jobs are skipped while
 * bulk_count_max of them are running. */
static struct io_job *queue_take(struct job_pool *pool, struct job_queue *queue)
{
    struct io_job *before = nullptr;
    struct io_job **link = &queue->first;
    while (*link && (*link)->is_bulk && pool->bulk_count == pool->bulk_count_max) {
        before = *link;
        link = &before->next;
    }
    struct io_job *job = *link;
    if (job) {
        *link = job->next;
        queue->last = job->next ? queue->last : before;
        pool->bulk_count += job->is_bulk;
        if (!job->is_urgent) {
            pool->background_count++;
        }
        job->next = nullptr;
    }
    return job;
}

static struct io_job *pool_dequeue(struct job_pool *pool)
{
    /* Bulk jobs do not count here, because they may run for long. */
    bool is_starved = pool->background_count == pool->bulk_count;
    struct io_job *job = is_starved ? queue_take(pool, &pool->background) : nullptr;
    job = job ? job : queue_take(pool, &pool->urgent);
    if (!job && pool->background_count < pool->background_count_max) {
        job = queue_take(pool, &pool->background);
    }
    return job;
}

/* Wait for a job, or return NULL when the pool stops. @last is a copy of the thread's last job. */
static struct io_job *pool_take(struct job_pool *pool, const struct io_job *last)
{
    io_mutex_lock(&pool->lock);
    pool->bulk_count -= last->is_bulk;
    if (!last->is_urgent) {
        pool->background_count--;
    }
    struct io_job *job = pool_dequeue(pool);
    while (!job && !pool->is_stopping) {
        io_mutex_wait(&pool->lock, &pool->arrived, IO_TIME_NEVER);
        job = pool_dequeue(pool);
    }
    if (job && job->is_urgent && pool->background.first) {
        (void)pthread_cond_signal(&pool->arrived); /* This thread may have made way for that job. */
    }
    io_mutex_unlock(&pool->lock);
    return job;
}

static void *pool_run(void *ctx)
{
    struct job_pool *pool = ctx;

    kernel_set_time_slice(false); /* Let request-handling threads preempt long jobs. */
    struct io_job last = {.is_urgent = true};
    for (struct io_job *job = pool_take(pool, &last); job; job = pool_take(pool, &last)) {
        last = (struct io_job){.is_bulk = job->is_bulk, .is_urgent = job->is_urgent};
        usage_dequeue(job->loop->io, USAGE_SITE_JOB_QUEUE, job->queued_ns);
        bool is_detached = !job->done;
        job->run(job);
        if (!is_detached) {
            loop_job_finished(job->loop, job);
        }
    }
    return nullptr;
}

int pool_create(struct io *io, uint32_t thread_count, struct job_pool **ret_pool)
{
    ASSERT(thread_count <= IO_JOB_THREADS_MAX);

    struct job_pool *pool = io_alloc(io, sizeof *pool, alignof(struct job_pool));
    if (!pool) {
        return ENOMEM;
    }
    *pool = (struct job_pool){.io = io,
                              .bulk_count_max = thread_count > 1 ? thread_count / 2 : 1,
                              .background_count_max = thread_count - thread_count / 4};
    io_mutex_init(&pool->lock, io, USAGE_SITE_JOB_POOL);
    (void)pthread_cond_init(&pool->arrived, nullptr);
    for (uint32_t index = 0; index < thread_count; index++) {
        int error = kernel_thread_start(&pool->threads[index], "pyr-job", pool_run, pool);
        if (error != 0) {
            pool_destroy(pool);
            return error;
        }
        pool->thread_count++;
    }
    *ret_pool = pool;
    return 0;
}

void pool_destroy(struct job_pool *pool)
{
    if (!pool) {
        return;
    }
    io_mutex_lock(&pool->lock);
    ASSERT(!pool->is_stopping);
    pool->is_stopping = true;
    (void)pthread_cond_broadcast(&pool->arrived);
    io_mutex_unlock(&pool->lock);

    for (uint32_t index = 0; index < pool->thread_count; index++) {
        (void)pthread_join(pool->threads[index], nullptr);
    }
    ASSERT(!pool->urgent.first && !pool->background.first); /* IO-1: no job is dropped. */
    (void)pthread_cond_destroy(&pool->arrived);
    io_mutex_deinit(&pool->lock);
    io_free(pool->io, pool);
}

void pool_push(struct job_pool *pool, struct io_job *job)
{
    ASSERT(pool);
    ASSERT(job->run);
    ASSERT(!job->is_bulk || !job->is_urgent);

    job->next = nullptr;
    job->queued_ns = io_now_mono_ns(job->loop->io);
    io_mutex_lock(&pool->lock);
    ASSERT(!pool->is_stopping);
    struct job_queue *queue = job->is_urgent ? &pool->urgent : &pool->background;
    *(queue->last ? &queue->last->next : &queue->first) = job;
    queue->last = job;
    (void)pthread_cond_signal(&pool->arrived);
    io_mutex_unlock(&pool->lock);
}
