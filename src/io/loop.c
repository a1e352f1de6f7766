/* SPDX-License-Identifier: Apache-2.0 */
#include "io/loop.h"

#include <errno.h>
#include <sched.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/epoll_batch.h"
#include "io/job_pool.h"
#include "io/mailbox.h"
#include "io/ops.h"
#include "io/timers.h"
#include "io/turn.h"

void loop_init(struct io_loop *loop, struct io *io)
{
    *loop = (struct io_loop){.io = io};
    atomic_init(&loop->timer_next_ns, IO_TIME_NEVER);
    for (size_t index = 0; index < IO_WATCHES_MAX; index++) {
        loop->watches[index].fd = -1;
    }
}

void loop_deinit(struct io_loop *loop)
{
    /* Spin: the notifying threads have published their events and will finish within a few
     * instructions. */
    while (atomic_load(&loop->notifiers) > 0) {
        (void)sched_yield();
    }
    ASSERT(loop->pending == 0); /* IO-1 */
    ASSERT(!loop->timers);
    ASSERT(list_is_empty(&loop->mailboxes));
    ASSERT(!atomic_load(&loop->is_waiting));
    ASSERT(!loop->is_dispatching);
    for (size_t index = 0; index < IO_WATCHES_MAX; index++) {
        ASSERT(!loop->watches[index].batch);
    }
}

/* -- Notification -- */

void loop_notify(struct io_loop *loop)
{
    /* IO-5: the caller has already published its event, with sequential consistency. So either the
     * waiting thread saw the event before sleeping, or this thread sees that it is asleep. */
    if (atomic_load(&loop->sleeper) != 0 && atomic_exchange(&loop->sleeper, 0) != 0) {
        int errno_before = errno; /* A signal handler must preserve errno. */
        loop->io->ops->kick(loop);
        errno = errno_before;
    }
}

void loop_op_completed(struct io_loop *loop, struct io_op *op, int error, size_t count_done)
{
    ASSERT(error >= 0);
    ASSERT(count_done <= op->count);

    enum usage_op kind = op->kind == IO_OP_READ ? USAGE_OP_READ : USAGE_OP_SYNC;
    if (op->kind == IO_OP_WRITE) {
        kind = op->is_durable ? USAGE_OP_WRITE_SYNC : USAGE_OP_WRITE;
    } else if (op->kind == IO_OP_WRITE_BACK) {
        kind = USAGE_OP_WRITEBACK;
    } else if (op->kind == IO_OP_SYNC && op->is_background) {
        usage_add(&usage_local(loop->io)->syncs, error == 0);
    }
    op->error = usage_count_op(loop->io, op->file->kind, kind, op->submitted_ns, count_done, error);
    op->count_done = count_done;
    op->next = atomic_load_explicit(&loop->completed, memory_order_relaxed);
    while (!atomic_compare_exchange_weak(&loop->completed, &op->next, op)) {
    }
    loop_notify(loop);
}

void loop_job_finished(struct io_loop *loop, struct io_job *job)
{
    ASSERT(job->loop == loop);

    loop_pin(loop);
    job->next = atomic_load_explicit(&loop->jobs_finished, memory_order_relaxed);
    while (!atomic_compare_exchange_weak(&loop->jobs_finished, &job->next, job)) {
    }
    loop_notify(loop);
    loop_unpin(loop);
}

void loop_pin(struct io_loop *loop)
{
    (void)atomic_fetch_add(&loop->notifiers, 1);
}

void loop_unpin(struct io_loop *loop)
{
    uint32_t before = atomic_fetch_sub(&loop->notifiers, 1);
    ASSERT(before > 0);
}

void loop_mail_arrived(struct io_loop *loop)
{
    atomic_store(&loop->has_mail, true);
    loop_notify(loop);
}

bool loop_has_events(struct io_loop *loop)
{
    return atomic_load(&loop->completed) || atomic_load(&loop->jobs_finished) ||
           atomic_load(&loop->has_mail);
}

/* -- Sleep -- */

uint64_t loop_sleep_deadline_ns(struct io_loop *loop, uint64_t deadline_ns)
{
    uint64_t timer_ns = atomic_load(&loop->timer_next_ns);

    return MIN(timer_ns, deadline_ns);
}

static bool has_collected_events(const struct loop_watch *watch)
{
    return watch->batch && watch->batch->count > 0;
}

bool loop_sleep_begin(struct io_loop *loop, uint64_t deadline_ns)
{
    ASSERT(atomic_load(&loop->is_waiting));

    atomic_store(&loop->sleeper, 1);
    bool must_sleep = !loop_has_events(loop) && !atomic_load(&loop->is_woken); /* IO-5 */
    for (size_t index = 0; index < IO_WATCHES_MAX; index++) {
        const struct loop_watch *watch = &loop->watches[index];
        if (watch->fd >= 0 && has_collected_events(watch)) {
            must_sleep = false; /* IO-13 */
        }
    }
    if (must_sleep) {
        uint64_t until_ns = loop_sleep_deadline_ns(loop, deadline_ns);
        must_sleep = until_ns == IO_TIME_NEVER || until_ns > io_now_mono_ns(loop->io);
    }
    if (!must_sleep) {
        atomic_store(&loop->sleeper, 0);
    }
    return must_sleep;
}

void loop_sleep_end(struct io_loop *loop)
{
    atomic_store(&loop->sleeper, 0);
}

/* -- The calls of io.h -- */

int io_loop_create(struct io *io, const struct io_loop_options *options, struct io_loop **ret_loop)
{
    ASSERT(options->ops_max <= IO_OPS_MAX);

    struct io_loop *loop = nullptr;
    int error = io->ops->loop_create(io, options, &loop);
    if (error == 0 && io->job_threads > 0) {
        error = pool_create(io, io->job_threads, &loop->pool);
    }
    if (error == 0 && loop->pool && options->has_removal_thread) {
        error = pool_create(io, 1, &loop->removal_pool);
    }
    if (error != 0) {
        io_loop_destroy(loop);
        return error;
    }
    *ret_loop = loop;
    return 0;
}

void io_loop_destroy(struct io_loop *loop)
{
    if (loop) {
        pool_destroy(loop->pool);
        pool_destroy(loop->removal_pool);
        loop->io->ops->loop_destroy(loop);
    }
}

struct io *io_loop_io(struct io_loop *loop)
{
    return loop->io;
}

void io_submit(struct io_loop *loop, struct io_op *op)
{
    ASSERT(op->file->io == loop->io);
    ASSERT(op->position >= 0);
    if (op->kind == IO_OP_SYNC) {
        ASSERT(op->count == 0);
    } else {
        ASSERT(op->data || op->kind == IO_OP_WRITE_BACK);
        ASSERT(op->count > 0);
    }

    op->error = 0;
    op->count_done = 0;
    op->next = nullptr;
    op->submitted_ns = io_now_mono_ns(loop->io);
    loop->pending++;
    loop->io->ops->submit(loop, op);
}

void io_loop_flush(struct io_loop *loop)
{
    loop->io->ops->flush(loop);
}

void io_loop_wait(struct io_loop *loop, uint64_t deadline_ns)
{
    bool was_waiting = atomic_exchange(&loop->is_waiting, true);
    ASSERT(!was_waiting);

    io_turn_count_blocking(__func__, "");
    for (size_t index = 0; index < IO_WATCHES_MAX; index++) {
        loop->watches[index].is_quiet = false;
    }
    loop->io->ops->wait(loop, deadline_ns);
    /* Store only when needed, to keep the cache line shared. */
    if (atomic_load_explicit(&loop->is_woken, memory_order_relaxed)) {
        atomic_store(&loop->is_woken, false);
    }
    atomic_store(&loop->is_waiting, false);
}

void io_loop_wake(struct io_loop *loop)
{
    atomic_store(&loop->is_woken, true);
    loop_notify(loop);
}

int io_loop_watch(struct io_loop *loop, uint32_t index, int fd)
{
    ASSERT(!atomic_load(&loop->is_waiting));
    ASSERT(index < IO_WATCHES_MAX);

    TRY_ERRNO(loop->io->ops->prepare_watch ? loop->io->ops->prepare_watch(loop) : ENOTSUP);
    loop->watches[index].fd = fd;
    return 0;
}

void io_loop_collect(struct io_loop *loop, uint32_t index, struct epoll_batch *batch)
{
    ASSERT(!atomic_load(&loop->is_waiting));
    ASSERT(index < IO_WATCHES_MAX);

    struct loop_watch *watch = &loop->watches[index];
    if (watch->batch && watch->batch != batch) {
        loop->io->ops->end_collecting(loop, index);
        watch->is_quiet = false;
    }
    watch->batch = batch;
}

bool io_loop_may_read(const struct io_loop *loop, uint32_t index)
{
    return !loop->watches[index].is_quiet || has_collected_events(&loop->watches[index]);
}

uint64_t io_loop_timer_ns(const struct io_loop *loop)
{
    return atomic_load(&loop->timer_next_ns);
}

size_t io_loop_pending(const struct io_loop *loop)
{
    return loop->pending;
}

void io_job_start(struct io_loop *loop, struct io_job *job)
{
    ASSERT(job->run);

    job->loop = loop;
    job->next = nullptr;
    loop->pending++;
    loop->io->ops->job_start(loop, job);
}

/* -- Timers -- */

static void timer_next_set(struct io_loop *loop)
{
    uint64_t next_ns = loop->timers ? loop->timers->deadline_ns : IO_TIME_NEVER;
    uint64_t before_ns = atomic_load_explicit(&loop->timer_next_ns, memory_order_relaxed);

    if (next_ns != before_ns) {
        atomic_store(&loop->timer_next_ns, next_ns);
    }
    if (next_ns < before_ns) {
        /* Wake the thread in io_loop_wait, which may be sleeping past the new deadline. */
        loop_notify(loop);
    }
}

void io_timer_start(struct io_loop *loop, struct io_timer *timer, uint64_t deadline_ns)
{
    if (timer->is_started) {
        timers_remove(&loop->timers, timer);
    }
    timer->deadline_ns = deadline_ns;
    timer->order = loop->timer_order++;
    timers_add(&loop->timers, timer);
    timer_next_set(loop);
}

void io_timer_stop(struct io_loop *loop, struct io_timer *timer)
{
    if (timer->is_started) {
        timers_remove(&loop->timers, timer);
        timer_next_set(loop);
    }
}

/* -- Delivery -- */

static size_t deliver_completed(struct io_loop *loop)
{
    if (!atomic_load_explicit(&loop->completed, memory_order_relaxed)) {
        return 0;
    }

    struct io_op *oldest = nullptr;
    struct io_op *op = atomic_exchange(&loop->completed, nullptr);
    while (op) {
        struct io_op *next = op->next;
        op->next = oldest;
        oldest = op;
        op = next;
    }

    size_t count = 0;
    while (oldest) {
        op = oldest;
        oldest = op->next;
        op->next = nullptr;
        ASSERT(loop->pending > 0); /* IO-1 */
        loop->pending--;
        count++;
        op->complete(op); /* The submitter may free the operation from here on. */
    }
    return count;
}

static size_t deliver_jobs(struct io_loop *loop)
{
    if (!atomic_load_explicit(&loop->jobs_finished, memory_order_relaxed)) {
        return 0;
    }

    struct io_job *oldest = nullptr;
    struct io_job *job = atomic_exchange(&loop->jobs_finished, nullptr);
    while (job) {
        struct io_job *next = job->next;
        job->next = oldest;
        oldest = job;
        job = next;
    }

    size_t count = 0;
    while (oldest) {
        job = oldest;
        oldest = job->next;
        job->next = nullptr;
        ASSERT(loop->pending > 0); /* IO-1 */
        loop->pending--;
        count++;
        job->done(job);
    }
    return count;
}

/* Fire due timers. A timer restarted from a callback waits for the next dispatch, so that an
 * always-due timer cannot cause an endless loop. */
static size_t deliver_timers(struct io_loop *loop)
{
    if (!loop->timers) {
        return 0;
    }

    size_t count = 0;
    uint64_t now_ns = io_now_mono_ns(loop->io);
    uint64_t order_end = loop->timer_order;
    while (loop->timers && loop->timers->deadline_ns <= now_ns && loop->timers->order < order_end) {
        struct io_timer *timer = loop->timers;
        timers_remove(&loop->timers, timer);
        timer_next_set(loop);
        ASSERT(!timer->is_started); /* IO-6 */
        count++;
        if (timer->fire) { /* A timer without a callback only wakes the loop. */
            timer->fire(timer);
        }
    }
    return count;
}

static size_t deliver_mail(struct io_loop *loop)
{
    if (!atomic_load_explicit(&loop->has_mail, memory_order_relaxed)) {
        return 0;
    }

    /* Clear the flag before draining, so that a concurrent post sets it again. */
    atomic_store(&loop->has_mail, false);
    size_t count = 0;
    LIST_FOREACH (node, &loop->mailboxes) {
        count += mailbox_deliver(container_of(node, struct io_mailbox, link));
    }
    return count;
}

size_t io_loop_dispatch(struct io_loop *loop)
{
    ASSERT(!loop->is_dispatching);

    loop->is_dispatching = true;
    loop->io->ops->reap(loop);
    size_t count = deliver_completed(loop);
    count += deliver_jobs(loop);
    count += deliver_timers(loop);
    io_turn_end_phase("handling completed I/O and timers");
    count += deliver_mail(loop);
    io_turn_end_phase("handling messages from other nodes and shards");
    loop->is_dispatching = false;
    return count;
}
