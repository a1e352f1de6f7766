/* SPDX-License-Identifier: Apache-2.0 */
#include "io/mutex.h"

#include <errno.h>

#include "base/time_units.h"
#include "io/system.h"

/* A site records the stack of this many waits, and from then on of one wait in this many. */
#define SAMPLE_INTERVAL 64

/* A thread that finds a table's lock taken watches it for WATCH_NS. It may then sleep for
 * BACK_OFF_NS, and try to take the lock for WATCH_NS again. */
#define WATCH_NS    (4 * NS_PER_US)
#define BACK_OFF_NS (100 * NS_PER_US)

static void add_acquisitions(struct usage_source *source, struct usage *usage)
{
    struct io_mutex *mutex = container_of(source, struct io_mutex, source);
    usage_add(&usage->sites[mutex->site].acquisitions, mutex->acquisitions);
}

void io_mutex_init(struct io_mutex *mutex, struct io *io, enum usage_site site)
{
    *mutex = (struct io_mutex){.holder = "", .io = io, .site = site};
    pthread_mutexattr_t attributes;
    (void)pthread_mutexattr_init(&attributes);
    if (site == USAGE_SITE_STORE) {
        /* This lock is held for less than a microsecond at a time, so spin before sleeping. */
        (void)pthread_mutexattr_settype(&attributes, PTHREAD_MUTEX_ADAPTIVE_NP);
    }
    (void)pthread_mutex_init(&mutex->mutex, &attributes);
    (void)pthread_mutexattr_destroy(&attributes);
    mutex->source.add = add_acquisitions;
    usage_register(io, &mutex->source);
}

void io_mutex_deinit(struct io_mutex *mutex)
{
    if (mutex->io) {
        usage_unregister(mutex->io, &mutex->source);
        (void)pthread_mutex_destroy(&mutex->mutex);
    }
}

/* Return the edge from @waiter to the holder of @mutex, or NULL if the wait graph is full. */
static struct usage_edge *find_edge(struct io_mutex *mutex, const char *waiter)
{
    const uint64_t multiplier = UINT64_C(0x9e3779b97f4a7c15);
    const char *holder = atomic_load_explicit(&mutex->holder, memory_order_relaxed);
    uint64_t key = ((uintptr_t)waiter * multiplier + (uintptr_t)holder) * multiplier + mutex->site;
    struct usage_edge *edges = usage_of(mutex->io)->edges;
    for (uint64_t probe = 0; probe < USAGE_EDGES_MAX; probe++) {
        struct usage_edge *edge = &edges[((key >> 48) + probe) % USAGE_EDGES_MAX];
        uint64_t found = edge->key;
        if (found == 0 && atomic_compare_exchange_strong(&edge->key, &found, key)) {
            edge->site = mutex->site;
            edge->waiter = waiter;
            edge->holder = holder;
            edge->is_ready = true;
            return edge;
        }
        if (found == key) {
            return edge;
        }
    }
    return nullptr;
}

/* Sleep if another thread is taking @mutex again and again, and then take the lock from it. Return
 * whether that has succeeded. Blocking on the lock instead would cost that thread a futex call at
 * each release, and each change of owner would move the guarded data to another core. The caller
 * backs off only once per acquisition, which bounds the added delay. */
static bool back_off_and_lock(struct io_mutex *mutex)
{
    static const struct timespec delay = {.tv_nsec = BACK_OFF_NS};

    uint64_t before = atomic_load_explicit(&mutex->acquisitions, memory_order_relaxed);
    uint64_t until_ns = kernel_now_mono_ns(mutex->io) + WATCH_NS;
    while (kernel_now_mono_ns(mutex->io) < until_ns) {
        /* Polling the lock here would take its cache line away from the holder. */
    }
    if (atomic_load_explicit(&mutex->acquisitions, memory_order_relaxed) - before < 2) {
        return false;
    }
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &delay, nullptr);
    until_ns = kernel_now_mono_ns(mutex->io) + WATCH_NS;
    while (kernel_now_mono_ns(mutex->io) < until_ns) {
        if (pthread_mutex_trylock(&mutex->mutex) == 0) {
            return true;
        }
    }
    return false;
}

void io_mutex_lock_contended(struct io_mutex *mutex, const char *caller)
{
    struct usage_waits *site = &usage_of(mutex->io)->shared.sites[mutex->site];
    struct usage_edge *edge = find_edge(mutex, caller);
    uint64_t number = usage_add(&site->started, 1);
    int64_t weight = number < SAMPLE_INTERVAL ? 1 : SAMPLE_INTERVAL;
    struct usage_sampler *sampler = usage_of(mutex->io)->sampler;
    _Atomic int64_t *stack = nullptr;
    if (sampler && number % (uint64_t)weight == 0) {
        stack =
            sampler->find(sampler, true, usage_site_name(mutex->site), __builtin_frame_address(0));
    }

    uint64_t start_ns = io_now_mono_ns(mutex->io);
    if (mutex->site != USAGE_SITE_TABLE || !back_off_and_lock(mutex)) {
        int error = pthread_mutex_lock(&mutex->mutex);
        ASSERT(error == 0);
    }
    uint64_t wait_ns = io_now_mono_ns(mutex->io) - start_ns;

    usage_time(&site->wait, &site->wait, wait_ns);
    if (edge) {
        usage_add(&edge->waits, 1);
        usage_add(&edge->total_ns, wait_ns);
    }
    if (stack) {
        stack[0] += weight;
        stack[1] += weight * (int64_t)wait_ns;
    }
}

void io_mutex_wait(struct io_mutex *mutex, pthread_cond_t *condition, uint64_t until_ns)
{
    const char *holder = atomic_load_explicit(&mutex->holder, memory_order_relaxed);
    const struct timespec until = {(time_t)(until_ns / NS_PER_S), (long)(until_ns % NS_PER_S)};
    int error = until_ns == IO_TIME_NEVER
                    ? pthread_cond_wait(condition, &mutex->mutex)
                    : pthread_cond_timedwait(condition, &mutex->mutex, &until);
    ASSERT(error == 0 || error == ETIMEDOUT);
    atomic_store_explicit(&mutex->holder, holder, memory_order_relaxed);
}
