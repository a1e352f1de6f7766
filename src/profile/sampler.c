/* SPDX-License-Identifier: Apache-2.0 */
#include "profile/sampler.h"

#include <dirent.h>
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/checksum.h"
#include "base/time_units.h"
#include "io/process.h"
#include "io/system.h"

#define SAMPLERS_MAX 8

/* The overhead is averaged over at least this many signals. */
#define OVERHEAD_SIGNALS_MIN 16
/* An estimate of the kernel's time to deliver a signal, which the handler cannot measure. */
#define SIGNAL_DELIVERY_NS 2000

#if defined(__x86_64__)
#define CONTEXT_ADDRESS(context) ((context)->uc_mcontext.gregs[REG_RIP])
#define CONTEXT_FRAME(context)   ((context)->uc_mcontext.gregs[REG_RBP])
#elif defined(__aarch64__)
#define CONTEXT_ADDRESS(context) ((context)->uc_mcontext.pc)
#define CONTEXT_FRAME(context)   ((context)->uc_mcontext.regs[29])
#else /* Samples show only the thread. */
#define CONTEXT_ADDRESS(context) ((void)(context), 0)
#define CONTEXT_FRAME(context)   0
#endif

/* Global, because a signal handler belongs to the process and takes no context argument. */
static struct {
    pthread_mutex_t lock; /* Held to take or release a slot, never by the handler. */
    int open_count;
    struct sigaction previous;

    struct slot {
        int64_t period_ns; /* 0 if the slot is free. */
        struct profile_table *_Atomic table;
        atomic_int handler_count; /* Handlers that may be using the table. */
        _Atomic uint32_t weight;
        /* Totals since the overhead was last checked. */
        _Atomic int64_t signal_count;
        _Atomic int64_t sampled_ns;
        _Atomic int64_t overhead_ns;
    } slots[SAMPLERS_MAX];
} samplers = {.lock = PTHREAD_MUTEX_INITIALIZER};

static void on_sigprof(int, siginfo_t *info, void *context)
{
    if (info->si_code != SI_TIMER || (unsigned)info->si_value.sival_int >= SAMPLERS_MAX) {
        return;
    }
    int saved_errno = errno;
    struct slot *slot = &samplers.slots[info->si_value.sival_int];
    atomic_fetch_add(&slot->handler_count, 1);
    struct profile_table *table = atomic_load(&slot->table);
    if (table) {
        int64_t start_ns = (int64_t)process_thread_cpu_ns();
        const ucontext_t *interrupted = context;
        struct profile_stack stack = {.depth = 1,
                                      .addresses = {(uintptr_t)CONTEXT_ADDRESS(interrupted)}};
        (void)syscall(SYS_prctl, PR_GET_NAME, stack.label); /* Writes at most 16 bytes. */
        profile_stack_walk(&stack, (uintptr_t)CONTEXT_FRAME(interrupted));
        struct profile_row *row = profile_table_find(table, &stack);
        int64_t count = ((int64_t)info->si_overrun + 1) * atomic_load(&slot->weight);
        atomic_fetch_add(&row->values[0], count);
        atomic_fetch_add(&row->values[1], count * slot->period_ns);
        atomic_fetch_add(&slot->overhead_ns,
                         (int64_t)process_thread_cpu_ns() - start_ns + SIGNAL_DELIVERY_NS);
        atomic_fetch_add(&slot->sampled_ns, count * slot->period_ns);
        atomic_fetch_add(&slot->signal_count, 1);
    }
    atomic_fetch_sub(&slot->handler_count, 1);
    errno = saved_errno;
}

/* Give @sampler a slot, and install the handler if it is the first. The caller holds the lock. */
static enum pyr_err take_slot(struct sampler *sampler, int64_t period_ns, struct pyr_error *reterr)
{
    if (samplers.open_count == SAMPLERS_MAX) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "%d CPU profiles are already being recorded; retry when one has finished",
                       SAMPLERS_MAX);
    }
    if (samplers.open_count == 0) {
        (void)sigaction(SIGPROF, nullptr, &samplers.previous);
        if (samplers.previous.sa_handler != SIG_DFL && samplers.previous.sa_handler != SIG_IGN) {
            return err_set(reterr, PYR_ERR_EXISTS,
                           "SIGPROF already has a handler; turn off the other profiler");
        }
        struct sigaction action = {.sa_sigaction = on_sigprof, .sa_flags = SA_SIGINFO | SA_RESTART};
        (void)sigfillset(&action.sa_mask); /* No other handler may jump out of this one. */
        (void)sigaction(SIGPROF, &action, nullptr);
    }
    while (samplers.slots[sampler->slot].period_ns != 0) {
        sampler->slot++;
    }
    struct slot *slot = &samplers.slots[sampler->slot];
    slot->period_ns = period_ns;
    atomic_store(&slot->weight, 1);
    atomic_store(&slot->signal_count, 0);
    atomic_store(&slot->sampled_ns, 0);
    atomic_store(&slot->overhead_ns, 0);
    samplers.open_count++;
    return PYR_OK;
}

enum pyr_err sampler_open(struct sampler *sampler,
                          int64_t period_ns,
                          struct profile_table *table,
                          struct pyr_error *reterr)
{
    (void)pthread_mutex_lock(&samplers.lock);
    enum pyr_err err = take_slot(sampler, period_ns, reterr);
    (void)pthread_mutex_unlock(&samplers.lock);
    TRY(err);
    sampler_set_table(sampler, table);
    int error = sampler_scan_threads(sampler);
    if (error != 0) {
        sampler_close(sampler);
        return err_set_errno(reterr, error, "start a CPU timer for each thread in /proc/self/task");
    }
    return PYR_OK;
}

static void set_timer(const struct sampler *sampler, const struct sampler_thread *thread)
{
    /* With a random first expiry, a thread that runs for less than a period gets its fair share. */
    int64_t period_ns = samplers.slots[sampler->slot].period_ns * sampler_weight(sampler);
    uint64_t noise = checksum_hash64(kernel_now_mono_ns(nullptr), bytes_of_text(""));
    int64_t first_ns = 1 + (int64_t)(noise % (uint64_t)period_ns);
    const struct itimerspec times = {.it_interval = {period_ns / NS_PER_S, period_ns % NS_PER_S},
                                     .it_value = {first_ns / NS_PER_S, first_ns % NS_PER_S}};
    (void)timer_settime(thread->timer, 0, &times, nullptr); /* Fails only if the thread is gone. */
}

/* Mark thread @id as alive, and start a timer for it if it has none. */
static int watch_thread(struct sampler *sampler, int id)
{
    struct sampler_thread *thread = sampler->threads;
    for (; thread < sampler->threads + sampler->thread_count; thread++) {
        if (thread->id == id) {
            thread->is_alive = true;
            return 0;
        }
    }
    if (sampler->thread_count == SAMPLER_THREADS_MAX) {
        return 0;
    }
    /* The kernel's name for a thread's CPU clock; pthread_getcpuclockid() needs a pthread_t. */
    clockid_t clock_id = (clockid_t)(~(unsigned)id << 3 | 6);
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID,
                             .sigev_signo = SIGPROF,
                             .sigev_value.sival_int = sampler->slot,
                             ._sigev_un._tid = id};
    *thread = (struct sampler_thread){.id = id, .is_alive = true};
    if (timer_create(clock_id, &event, &thread->timer) != 0) {
        return errno == EINVAL ? 0 : errno; /* EINVAL: the thread has just finished. */
    }
    sampler->thread_count++;
    set_timer(sampler, thread);
    return 0;
}

/* Delete the timers of threads that are not marked as alive, and clear the marks. */
static void sweep_threads(struct sampler *sampler)
{
    for (size_t index = sampler->thread_count; index-- > 0;) {
        struct sampler_thread *thread = &sampler->threads[index];
        if (!thread->is_alive) {
            (void)timer_delete(thread->timer);
            *thread = sampler->threads[--sampler->thread_count];
        }
        thread->is_alive = false;
    }
}

int sampler_scan_threads(struct sampler *sampler)
{
    DIR *tasks = opendir("/proc/self/task");
    if (!tasks) {
        return errno;
    }
    int error = 0;
    for (struct dirent *entry = readdir(tasks); entry; entry = readdir(tasks)) {
        int id = (int)strtol(entry->d_name, nullptr, 10);
        int result = id > 0 ? watch_thread(sampler, id) : 0;
        error = error != 0 ? error : result;
    }
    (void)closedir(tasks);
    sweep_threads(sampler);
    return error;
}

void sampler_set_table(const struct sampler *sampler, struct profile_table *table)
{
    struct slot *slot = &samplers.slots[sampler->slot];
    atomic_store(&slot->table, table);
    while (atomic_load(&slot->handler_count) != 0) {
        (void)sched_yield();
    }
}

uint32_t sampler_weight(const struct sampler *sampler)
{
    return atomic_load(&samplers.slots[sampler->slot].weight);
}

void sampler_limit_overhead(const struct sampler *sampler, uint32_t ppm_max)
{
    struct slot *slot = &samplers.slots[sampler->slot];
    if (atomic_load(&slot->signal_count) < OVERHEAD_SIGNALS_MIN) {
        return;
    }
    atomic_store(&slot->signal_count, 0);
    int64_t allowed_ns = atomic_exchange(&slot->sampled_ns, 0) / 1000000 * ppm_max;
    int64_t overhead_ns = atomic_exchange(&slot->overhead_ns, 0);
    uint32_t weight = sampler_weight(sampler);
    if (overhead_ns > allowed_ns && slot->period_ns * weight * 2 <= NS_PER_S) {
        atomic_store(&slot->weight, weight * 2);
    } else if (overhead_ns < allowed_ns / 3 && weight > 1) {
        atomic_store(&slot->weight, weight / 2);
    } else {
        return;
    }
    for (size_t index = 0; index < sampler->thread_count; index++) {
        set_timer(sampler, &sampler->threads[index]);
    }
}

void sampler_close(struct sampler *sampler)
{
    sweep_threads(sampler);
    sampler_set_table(sampler, nullptr);
    (void)pthread_mutex_lock(&samplers.lock);
    samplers.slots[sampler->slot].period_ns = 0;
    if (--samplers.open_count == 0) {
        /* Ignoring the signal discards pending ones, whose default action ends the process. */
        (void)sigaction(SIGPROF, &(struct sigaction){.sa_handler = SIG_IGN}, nullptr);
        (void)sigaction(SIGPROF, &samplers.previous, nullptr);
    }
    (void)pthread_mutex_unlock(&samplers.lock);
}
