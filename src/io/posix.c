/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The portable event loop backend: worker threads that call pread and pwritev2.
 *
 * Each loop has one FIFO queue and a few workers. With `helps_while_waiting`, the thread that calls
 * io_loop_wait() executes the oldest operation itself. A single appender's durable write is then
 * one system call on its own thread. That saves two context switches, which cost about as much as
 * the write on a fast device.
 *
 *      thread in io_loop_wait()    what io_submit() does with helps_while_waiting
 *      none                        nothing: the submitter is about to wait and will execute it
 *      busy with an operation      signals a worker
 *      asleep                      wakes the thread, which executes the operation
 *
 * A background operation is executed by the job pool instead, so it never delays the others.
 *
 * A loop that watches descriptors sleeps in ppoll. If it collects the events of the last one
 * (epoll_batch.h), it adds its eventfd and the other descriptors to that epoll set, and sleeps
 * there.
 *
 * Errors are reported in the operation; only EINTR is retried.
 *
 * Threads: the queue has its own lock, since the submitter and the waiter may be different threads.
 */
#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <pthread.h>
#include <semaphore.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "io/epoll_batch.h"
#include "io/loop.h"
#include "io/mutex.h"
#include "io/system.h"

/* The index of the watch in whose epoll set the loop can sleep. */
enum { HOST_WATCH = IO_WATCHES_MAX - 1 };

/* What the thread in io_loop_wait is doing. */
enum waiter_state {
    WAITER_NONE, /* No thread is waiting. */
    /* The thread is executing an operation, or is entering or leaving io_loop_wait. */
    WAITER_BUSY,
    WAITER_ASLEEP, /* Asleep, or about to check the queue once more and sleep. */
};

struct posix_loop {
    struct io_loop base;
    bool helps;
    /* An eventfd that wakes the thread waiting in this event loop. It is -1 until the loop is first
     * asked to watch a file descriptor. */
    _Atomic int wake_fd;
    int host_fd;                /* The epoll set that has `wake_fd`, or -1. */
    int nested_fds[HOST_WATCH]; /* The other watched descriptors in that set, or -1. */
    bool lacks_epoll_wait;      /* The kernel has refused to sleep in that set. */
    /* Idle workers sleep here. A condition variable would cost each wake-up another system call. */
    sem_t arrived;

    struct io_mutex lock; /* Guards all below. */
    struct io_op *first;  /* Queued operations, oldest first. */
    struct io_op *last;
    enum waiter_state waiter;
    uint32_t queued_count;
    uint32_t workers_idle;
    uint32_t workers_woken; /* Those that were woken, and have yet to look at the queue. */
    bool is_stopping;
    uint32_t worker_count;
    pthread_t workers[IO_WORKERS_MAX];
};

static struct posix_loop *posix_of(struct io_loop *loop)
{
    return container_of(loop, struct posix_loop, base);
}

/* -- Execution -- */

static int perform_write(struct io *io, const struct io_op *op, size_t *ret_count)
{
    const struct bytes span = {.data = op->data, .count = op->count};

    if (!op->is_durable || !op->syncs_separately) {
        return io->ops->write_at(io, op->file, span, op->position, op->is_durable, ret_count);
    }
    TRY_ERRNO(io->ops->write_at(io, op->file, span, op->position, false, ret_count));
    return io->ops->sync(io, op->file); /* IO-2 */
}

/* Make the system call for @op, and store its result in @op. */
static void perform(struct io_op *op)
{
    struct io *io = op->file->io;
    size_t count = 0;
    int error = 0;

    switch (op->kind) {
    case IO_OP_READ: {
        struct bytes_mut span = {.data = op->data, .count = op->count};
        error = io->ops->read_at(io, op->file, span, op->position, &count);
        break;
    }
    case IO_OP_WRITE:
        error = perform_write(io, op, &count);
        break;
    case IO_OP_SYNC:
        error = io->ops->sync(io, op->file);
        break;
    case IO_OP_WRITE_BACK:
        count = op->count;
        error = io->ops->write_back(io, op->file, op->position, (int64_t)count);
        break;
    }
    op->error = error;
    op->count_done = error == 0 ? count : 0;
}

static void execute(struct posix_loop *loop, struct io_op *op)
{
    perform(op);
    loop_op_completed(&loop->base, op, op->error, op->count_done);
}

static void background_run(struct io_job *job)
{
    perform(job->ctx);
}

static void background_done(struct io_job *job)
{
    struct io_op *op = job->ctx;
    loop_op_completed(job->loop, op, op->error, op->count_done);
}

/* Take the oldest operation, or NULL. The lock is held. */
static struct io_op *queue_pop(struct posix_loop *loop)
{
    struct io_op *op = loop->first;

    if (op) {
        loop->first = op->next;
        loop->last = loop->first ? loop->last : nullptr;
        op->next = nullptr;
        loop->queued_count--;
    }
    return op;
}

/* Release the lock, and wake a worker if a queued operation has none yet. */
static void unlock_and_wake_worker(struct posix_loop *loop)
{
    bool must_wake = loop->queued_count > loop->workers_woken && loop->workers_idle > 0;

    if (must_wake) {
        loop->workers_idle--;
        loop->workers_woken++;
    }
    io_mutex_unlock(&loop->lock);
    if (must_wake) {
        (void)sem_post(&loop->arrived);
    }
}

/* Sleep until this worker is woken. The caller holds the lock, which is released meanwhile. */
static void wait_for_work(struct posix_loop *loop)
{
    loop->workers_idle++;
    io_mutex_unlock(&loop->lock);
    while (sem_wait(&loop->arrived) != 0) {
        ASSERT(errno == EINTR);
    }
    io_mutex_lock(&loop->lock);
    loop->workers_woken--;
}

static void *worker_run(void *ctx)
{
    struct posix_loop *loop = ctx;

    io_mutex_lock(&loop->lock);
    while (!loop->is_stopping || loop->first) {
        struct io_op *op = queue_pop(loop);
        if (!op) {
            wait_for_work(loop);
            continue;
        }
        unlock_and_wake_worker(loop); /* Each woken worker wakes the next if work remains. */
        execute(loop, op);
        io_mutex_lock(&loop->lock);
    }
    io_mutex_unlock(&loop->lock);
    return nullptr;
}

/* -- Creating and destroying -- */

static void posix_loop_destroy(struct io_loop *base)
{
    struct posix_loop *loop = posix_of(base);

    loop_deinit(base);
    io_mutex_lock(&loop->lock);
    ASSERT(!loop->first); /* IO-1 */
    loop->is_stopping = true;
    for (; loop->workers_idle > 0; loop->workers_idle--) {
        loop->workers_woken++;
        (void)sem_post(&loop->arrived);
    }
    io_mutex_unlock(&loop->lock);
    for (uint32_t index = 0; index < loop->worker_count; index++) {
        (void)pthread_join(loop->workers[index], nullptr);
    }
    if (loop->wake_fd >= 0) {
        (void)close(loop->wake_fd);
    }
    (void)sem_destroy(&loop->arrived);
    io_mutex_deinit(&loop->lock);
    io_free(base->io, loop);
}

static int posix_loop_create(struct io *io,
                             const struct io_loop_options *options,
                             struct io_loop **ret_loop)
{
    struct posix_loop *loop = io_alloc(io, sizeof *loop, alignof(struct posix_loop));
    if (!loop) {
        return ENOMEM;
    }
    loop_init(&loop->base, io);
    loop->helps = options->helps_while_waiting;
    loop->wake_fd = -1;
    loop->host_fd = -1;
    for (size_t index = 0; index < HOST_WATCH; index++) {
        loop->nested_fds[index] = -1;
    }
    io_mutex_init(&loop->lock, io, USAGE_SITE_EVENT_LOOP);
    (void)sem_init(&loop->arrived, 0, 0);

    uint32_t wanted = MIN(options->ops_max, IO_WORKERS_MAX);
    for (uint32_t index = 0; index < wanted; index++) {
        int error = kernel_thread_start(&loop->workers[index], "pyr-io", worker_run, loop);
        if (error != 0) {
            posix_loop_destroy(&loop->base);
            return error;
        }
        loop->worker_count++;
    }
    *ret_loop = &loop->base;
    return 0;
}

/* -- Submitting -- */

static void posix_submit(struct io_loop *base, struct io_op *op)
{
    struct posix_loop *loop = posix_of(base);
    if (op->is_background) {
        op->job = (struct io_job){.run = background_run, .done = background_done, .ctx = op};
        io_job_start(base, &op->job);
        return;
    }

    io_mutex_lock(&loop->lock);
    if (loop->last) {
        loop->last->next = op;
    } else {
        loop->first = op;
    }
    loop->last = op;
    loop->queued_count++;
    bool wake_waiter = loop->helps && loop->waiter == WAITER_ASLEEP;
    if (!loop->helps || loop->waiter == WAITER_BUSY) {
        unlock_and_wake_worker(loop);
    } else {
        io_mutex_unlock(&loop->lock);
    }
    if (wake_waiter) {
        loop_notify(base);
    }
}

static void posix_flush(struct io_loop *base)
{
    struct posix_loop *loop = posix_of(base);

    io_mutex_lock(&loop->lock);
    unlock_and_wake_worker(loop);
}

/* -- Sleeping in a watched epoll set -- */

/* Replace the descriptor *@added in the epoll set @host by @fd. Either may be -1. */
static bool replace_in_set(int host, int *added, int fd, uint64_t tag)
{
    struct epoll_event event = {.events = EPOLLIN, .data.u64 = tag};

    if (*added >= 0 && *added != fd) {
        (void)epoll_ctl(host, EPOLL_CTL_DEL, *added, nullptr);
        *added = -1;
    }
    if (*added != fd && epoll_ctl(host, EPOLL_CTL_ADD, fd, &event) == 0) {
        *added = fd;
    }
    return *added == fd;
}

/* Add everything that ends a sleep to the epoll set @host. Return false if the kernel refuses. */
static bool join_set(struct posix_loop *loop, int host)
{
    if (loop->host_fd < 0) {
        /* The eventfd need not be read, because each write produces an edge. */
        struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.u64 = LOOP_EVENT_IGNORED};
        if (epoll_ctl(host, EPOLL_CTL_ADD, loop->wake_fd, &event) != 0) {
            return false;
        }
        loop->host_fd = host;
    }
    for (uint32_t index = 0; index < HOST_WATCH; index++) {
        int fd = loop->base.watches[index].fd;
        if (!replace_in_set(host, &loop->nested_fds[index], fd, LOOP_EVENT_WATCH + index)) {
            return false;
        }
    }
    return true;
}

static void leave_set(struct posix_loop *loop)
{
    if (loop->host_fd < 0) {
        return;
    }
    for (uint32_t index = 0; index < HOST_WATCH; index++) {
        (void)replace_in_set(loop->host_fd, &loop->nested_fds[index], -1, 0);
    }
    (void)epoll_ctl(loop->host_fd, EPOLL_CTL_DEL, loop->wake_fd, nullptr);
    loop->host_fd = -1;
}

static void posix_end_collecting(struct io_loop *loop, uint32_t index)
{
    if (index == HOST_WATCH) {
        leave_set(posix_of(loop));
    }
}

/* Sleep until @until_ns, and collect the events of HOST_WATCH. Return false if that is
 * impossible. */
static bool sleep_collecting(struct posix_loop *loop, uint64_t until_ns)
{
    struct loop_watch *watches = loop->base.watches;
    struct epoll_batch *batch = watches[HOST_WATCH].batch;
    if (!batch || watches[HOST_WATCH].fd < 0 || loop->lacks_epoll_wait) {
        return false;
    }
    ASSERT(batch->count == 0); /* IO-13 */

    int count = -1;
    if (join_set(loop, watches[HOST_WATCH].fd)) {
        count =
            kernel_epoll_wait_until(loop->host_fd, batch->events, EPOLL_BATCH_EVENTS_MAX, until_ns);
    }
    if (count < 0 && errno == EINTR) {
        return true;
    }
    if (count < 0) {
        loop->lacks_epoll_wait = true;
        leave_set(loop);
        return false;
    }
    batch->count = (uint32_t)count;
    batch->is_current = true;
    for (uint32_t index = 0; index < IO_WATCHES_MAX; index++) {
        watches[index].is_quiet = watches[index].fd >= 0;
    }
    for (uint32_t row = 0; row < batch->count; row++) {
        uint64_t tag = batch->events[row].data.u64;
        if (tag >= LOOP_EVENT_WATCH && tag < LOOP_EVENT_TAGS) {
            watches[tag - LOOP_EVENT_WATCH].is_quiet = false;
        }
    }
    return true;
}

/* -- Waiting -- */

/* Sleep until @until_ns, or until a wake-up clears the flag loop->sleeper. This uses a futex
 * instead of a condition variable because io_loop_wake() may run in a signal handler. */
static void sleep_until(struct io_loop *loop, uint64_t until_ns)
{
    if (sleep_collecting(posix_of(loop), until_ns)) {
        return;
    }
    if (posix_of(loop)->wake_fd >= 0) {
        kernel_sleep_watching(posix_of(loop)->wake_fd, loop->watches, until_ns);
        return;
    }

    struct timespec until = {.tv_sec = (time_t)(until_ns / NS_PER_S),
                             .tv_nsec = (long)(until_ns % NS_PER_S)};

    /* The caller checks again after EINTR, EAGAIN or a timeout. */
    (void)syscall(SYS_futex, &loop->sleeper, FUTEX_WAIT_BITSET_PRIVATE, 1,
                  until_ns == IO_TIME_NEVER ? nullptr : &until, nullptr, FUTEX_BITSET_MATCH_ANY);
}

static void posix_kick(struct io_loop *loop)
{
    int wake_fd = atomic_load(&posix_of(loop)->wake_fd);
    uint64_t one = 1;

    if (wake_fd >= 0) {
        IGNORE_ERROR(write(wake_fd, &one, sizeof one),
                     "if the counter is full, a wake-up is pending");
        return;
    }
    (void)syscall(SYS_futex, &loop->sleeper, FUTEX_WAKE_PRIVATE, INT_MAX, nullptr, nullptr, 0);
}

/* Execute the oldest operation on this thread, unless events are pending or the deadline has
 * passed. Return whether one was executed. */
static bool execute_inline(struct posix_loop *loop, uint64_t deadline_ns)
{
    if (!loop->helps || loop_has_events(&loop->base) ||
        (deadline_ns != IO_TIME_NEVER && deadline_ns <= io_now_mono_ns(loop->base.io))) {
        return false;
    }
    io_mutex_lock(&loop->lock);
    struct io_op *op = queue_pop(loop);
    loop->waiter = WAITER_BUSY;
    unlock_and_wake_worker(loop);
    if (op) {
        execute(loop, op);
    }
    return op != nullptr;
}

static void posix_wait(struct io_loop *base, uint64_t deadline_ns)
{
    struct posix_loop *loop = posix_of(base);

    if (!execute_inline(loop, deadline_ns)) {
        io_mutex_lock(&loop->lock);
        loop->waiter = WAITER_ASLEEP;
        bool must_sleep = loop_sleep_begin(base, deadline_ns);
        bool has_work = loop->helps && loop->first;
        unlock_and_wake_worker(loop);
        if (must_sleep && !has_work) {
            sleep_until(base, loop_sleep_deadline_ns(base, deadline_ns));
        }
        loop_sleep_end(base);
        (void)execute_inline(loop, deadline_ns);
    }

    io_mutex_lock(&loop->lock);
    loop->waiter = WAITER_NONE;
    /* Wake a worker for operations that were submitted while this thread was leaving the wait. */
    unlock_and_wake_worker(loop);
}

static int posix_prepare_watch(struct io_loop *base)
{
    struct posix_loop *loop = posix_of(base);

    if (loop->wake_fd < 0) {
        int wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        if (wake_fd < 0) {
            return errno;
        }
        atomic_store(&loop->wake_fd, wake_fd);
    }
    return 0;
}

static void posix_reap(struct io_loop *)
{
    /* execute() has already added each operation to the completed list. */
}

const struct io_ops posix_ops = {
    .loop_create = posix_loop_create,
    .loop_destroy = posix_loop_destroy,
    .submit = posix_submit,
    .flush = posix_flush,
    .wait = posix_wait,
    .reap = posix_reap,
    .kick = posix_kick,
    .prepare_watch = posix_prepare_watch,
    .end_collecting = posix_end_collecting,
};
