/* SPDX-License-Identifier: Apache-2.0 */
#include "io/system.h"

#include <errno.h>
#include <linux/membarrier.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "io/affinity.h"
#include "io/file_posix.h"
#include "io/job_pool.h"
#include "io/loop.h"

/* The scheduler time slice that kernel_set_time_slice requests for a thread. It only needs to be
 * below the kernel's default for machines with two or more cores; going lower gains nothing. */
#define SHORT_SLICE_NS UINT64_C(1000000)

/* The first version of the kernel's struct sched_attr, which only new C libraries declare. */
struct sched_attributes {
    uint32_t bytes;
    uint32_t policy;
    uint64_t flags;
    int32_t nice;
    uint32_t priority;
    uint64_t slice_ns; /* 0: the default. */
    uint64_t deadline_ns;
    uint64_t period_ns;
};

/* -- Backend operations -- */

uint64_t kernel_now_mono_ns(struct io *)
{
    struct timespec now;

    int result = clock_gettime(CLOCK_MONOTONIC, &now);
    ASSERT(result == 0);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

static uint64_t kernel_now_boot_ns(struct io *)
{
    struct timespec now;

    int result = clock_gettime(CLOCK_BOOTTIME, &now);
    ASSERT(result == 0);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

int64_t kernel_now_wall_ms(struct io *)
{
    struct timespec now;

    int result = clock_gettime(CLOCK_REALTIME, &now);
    ASSERT(result == 0);
    return (int64_t)now.tv_sec * MS_PER_S + now.tv_nsec / NS_PER_MS;
}

static uint64_t ns_until(uint64_t until_ns)
{
    uint64_t now_ns = kernel_now_mono_ns(nullptr);

    return until_ns > now_ns ? until_ns - now_ns : 0;
}

/* Wait like ppoll(), which ignores the descriptor -1. */
static int poll_until(struct pollfd *rows, size_t count, uint64_t until_ns)
{
    uint64_t left_ns = ns_until(until_ns);
    struct timespec left = {.tv_sec = (time_t)(left_ns / NS_PER_S),
                            .tv_nsec = (long)(left_ns % NS_PER_S)};

    return ppoll(rows, count, until_ns == IO_TIME_NEVER ? nullptr : &left, nullptr);
}

int kernel_epoll_wait_until(int fd, struct epoll_event *events, int count_max, uint64_t until_ns)
{
    uint64_t left_ns = ns_until(until_ns);
    /* The kernel's timespec has 64-bit fields on every architecture. */
    const int64_t left[] = {(int64_t)(left_ns / NS_PER_S), (int64_t)(left_ns % NS_PER_S)};

    /* Older C libraries have no wrapper. */
    return (int)syscall(SYS_epoll_pwait2, fd, events, count_max,
                        until_ns == IO_TIME_NEVER ? nullptr : left, nullptr, 0);
}

bool kernel_barrier_all_threads(void)
{
    if (syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED, 0, 0) == 0) {
        return true;
    }
    /* A process must register before its first barrier. */
    return syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED, 0, 0) == 0 &&
           syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED, 0, 0) == 0;
}

void kernel_sleep_until(uint64_t until_ns)
{
    (void)poll_until(nullptr, 0, until_ns);
}

void kernel_sleep_watching(int wake_fd, struct loop_watch *watches, uint64_t until_ns)
{
    struct pollfd rows[1 + IO_WATCHES_MAX] = {{.fd = wake_fd, .events = POLLIN}};
    uint64_t value = 0;

    for (size_t index = 0; index < IO_WATCHES_MAX; index++) {
        rows[1 + index] = (struct pollfd){.fd = watches[index].fd, .events = POLLIN};
    }
    if (poll_until(rows, COUNT_OF(rows), until_ns) < 0) {
        return;
    }
    for (size_t index = 0; index < IO_WATCHES_MAX; index++) {
        watches[index].is_quiet = watches[index].fd >= 0 && rows[1 + index].revents == 0;
    }
    if (rows[0].revents) {
        /* Does not block: poll reported the eventfd as readable. */
        IGNORE_ERROR(read(wake_fd, &value, sizeof value),
                     "a counter that stays set only ends the next wait early");
    }
}

static void kernel_job_start(struct io_loop *loop, struct io_job *job)
{
    pool_push(job->is_removal && loop->removal_pool ? loop->removal_pool : loop->pool, job);
}

static int create_unpinned(pthread_t *ret_thread, void *(*run)(void *ctx), void *ctx)
{
    const cpu_set_t *cores = affinity_before_pin();
    pthread_attr_t attributes;
    if (cores && pthread_attr_init(&attributes) == 0) {
        int error = pthread_attr_setaffinity_np(&attributes, sizeof *cores, cores);
        error = error != 0 ? error : pthread_create(ret_thread, &attributes, run, ctx);
        (void)pthread_attr_destroy(&attributes);
        if (error != EINVAL) { /* EINVAL: the cpuset has changed, and has none of these cores. */
            return error;
        }
    }
    return pthread_create(ret_thread, nullptr, run, ctx);
}

int kernel_thread_start(pthread_t *ret_thread, const char *name, void *(*run)(void *ctx), void *ctx)
{
    /* A new thread inherits this mask, so it can never receive a signal. SIGPROF stays as the
     * caller has it, since a profiler sends it to the thread that it samples. */
    sigset_t all;
    sigset_t before;
    (void)sigfillset(&all);
    (void)sigdelset(&all, SIGPROF);
    int error = pthread_sigmask(SIG_BLOCK, &all, &before);
    ASSERT(error == 0);
    error = create_unpinned(ret_thread, run, ctx);
    (void)pthread_sigmask(SIG_SETMASK, &before, nullptr);
    if (error == 0) {
        (void)pthread_setname_np(*ret_thread, name); /* Best effort. */
    }
    return error;
}

void kernel_set_time_slice(bool is_short)
{
    struct sched_attributes sched_attributes = {0};

    if (syscall(SYS_sched_getattr, 0, &sched_attributes, sizeof sched_attributes, 0) != 0 ||
        sched_attributes.policy != SCHED_OTHER) {
        return;
    }
    if (is_short ? sched_attributes.slice_ns > SHORT_SLICE_NS
                 : sched_attributes.slice_ns == SHORT_SLICE_NS) {
        sched_attributes.slice_ns = is_short ? SHORT_SLICE_NS : 0;
        (void)syscall(SYS_sched_setattr, 0, &sched_attributes, 0);
    }
}

/* -- Creating and destroying -- */

static void kernel_destroy(struct io *io)
{
    struct kernel *kernel = kernel_of(io);

    io_deinit(io);
    if (kernel->anchor_fd >= 0) {
        (void)close(kernel->anchor_fd);
    }
    (void)pthread_mutex_destroy(&kernel->probe_lock);
    free(kernel);
}

/* Use io_uring unless @is_posix. @refusal is the errno value that made io_uring unusable, or 0. */
static void set_backend(struct kernel *kernel, bool is_posix, int refusal)
{
    kernel->ops = is_posix ? posix_ops : uring_ops;
    kernel->ops.destroy = kernel_destroy;
    kernel->ops.now_mono_ns = kernel_now_mono_ns;
    kernel->ops.now_boot_ns = kernel_now_boot_ns;
    kernel->ops.now_wall_ms = kernel_now_wall_ms;
    kernel->ops.job_start = kernel_job_start;
    file_posix_set_ops(&kernel->ops);
    dir_posix_set_ops(&kernel->ops);

    char reason[64];
    struct strbuf text = strbuf_of(kernel->base.description, IO_DESCRIPTION_BYTES_MAX);
    strbuf_put(&text, is_posix ? "posix" : "uring");
    if (refusal != 0) {
        strbuf_format(&text, " (io_uring: %s)", strerror_r(refusal, reason, sizeof reason));
    }
}

enum pyr_err io_create(const struct io_options *options,
                       struct io **ret_io,
                       struct pyr_error *reterr)
{
    if (options->job_threads > IO_JOB_THREADS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "job_threads is %u, but must be at most %d",
                       options->job_threads, IO_JOB_THREADS_MAX);
    }
    if (options->block_bytes != 0 && (options->block_bytes & (options->block_bytes - 1)) != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "block_bytes is %u, but must be a power of two",
                       options->block_bytes);
    }
    int refusal = options->backend == IO_BACKEND_POSIX ? 0 : uring_probe();
    if (refusal != 0 && options->backend == IO_BACKEND_URING) {
        err_fill_errno(reterr, refusal, "use io_uring");
        /* Whatever made io_uring unavailable, report it as PYR_ERR_UNSUPPORTED. */
        return err_recode(reterr, PYR_ERR_UNSUPPORTED);
    }

    struct kernel *kernel = calloc(1, sizeof *kernel);
    if (!kernel) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "cannot create the I/O environment: out of memory");
    }
    io_init(&kernel->base, &kernel->ops, options->seed);
    kernel->base.usage.start_ns = kernel_now_mono_ns(&kernel->base);
    set_backend(kernel, options->backend == IO_BACKEND_POSIX || refusal != 0, refusal);
    kernel->anchor_fd = -1;
    kernel->without_direct = options->without_direct;
    kernel->block_bytes = options->block_bytes;
    atomic_init(&kernel->without_dsync, options->without_dsync);
    (void)pthread_mutex_init(&kernel->probe_lock, nullptr);

    uint32_t threads = options->job_threads > 0 ? options->job_threads : 1;
    kernel->base.job_threads = options->without_jobs ? 0 : threads;
    *ret_io = &kernel->base;
    return PYR_OK;
}

uint32_t io_user_id(void)
{
    return geteuid();
}
