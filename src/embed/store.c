/* SPDX-License-Identifier: Apache-2.0 */
#include "embed/store.h"

#include <errno.h>
#include <sched.h>
#include <time.h>

#include "base/assert.h"
#include "embed/log.h"
#include "io/fork_guard.h"

enum pyr_err store_check_fork(const struct pyr_store *store, struct pyr_error *reterr)
{
    if (!fork_guard_is_owner(store->fork_mark)) {
        return err_set(reterr, PYR_ERR_FORKED,
                       "this store was opened before fork() and cannot be used in the child; open "
                       "it after the fork, in only one process");
    }
    return PYR_OK;
}

/* -- Waiters -- */

bool waiter_is_ready(const struct waiter *waiter)
{
    bool is_writer = waiter->kind != WAITER_PROGRESS && !waiter->is_passive;
    if (is_writer && !shard_confirm_dir(waiter->log->partition->shard)) {
        return false; /* FLD-5 */
    }
    switch (waiter->kind) {
    case WAITER_COMMITTED:
        /* Stop waiting if the log was deleted; the caller's next call reports that. */
        return waiter->log->partition->offset_committed >= waiter->offset_end ||
               waiter->log->partition->is_deleted;
    case WAITER_WRITTEN:
        return waiter->log->partition->offset_end >= waiter->offset_end &&
               shard_written_position(waiter->log->partition->shard) >=
                   waiter->log->partition->position_end;
    case WAITER_DURABLE:
        return waiter->log->partition->offset_durable >= waiter->offset_end;
    case WAITER_PROGRESS:
        return shard_progress(waiter->shard) != waiter->progress;
    }
    ASSERT(false);
    return false;
}

/* Return whether the waiting thread @waiter must fail because the disk is full. A full disk can
 * make the log discard its newest, unwritten batch. A thread waiting for an append in that batch
 * fails. A thread waiting for a sync (WAITER_DURABLE) fails only if the log still holds a batch
 * that the WAL has no space for. */
static bool waiter_hit_disk_full(struct waiter *waiter)
{
    if (waiter->kind == WAITER_PROGRESS || waiter->is_passive) {
        return false;
    }
    int64_t next = log_offset_next(waiter->log);
    if (waiter->kind == WAITER_DURABLE && waiter->offset_end > next) {
        waiter->offset_end = next;
    }
    if (waiter->kind == WAITER_DURABLE && log_is_blocked_on_disk_full(waiter->log)) {
        return true;
    }
    return waiter->offset_end > next;
}

/* Complete @waiter with the result @err. If it is asleep, prepend it to the list @to_wake. Returns
 * the new list head. Setting is_done must be the last access, because the waiter can then
 * return. */
static struct waiter *waiter_complete(struct waiter *waiter,
                                      enum pyr_err err,
                                      struct waiter *to_wake)
{
    list_remove(&waiter->link);
    waiter->err = err;
    if (waiter->notifier) {
        notifier_raise(waiter->notifier);
    } else if (!waiter->is_posted) { /* EMB-3 */
        waiter->is_posted = true;
        waiter->next = to_wake;
        to_wake = waiter;
    }
    atomic_store_explicit(&waiter->is_done, true, memory_order_release);
    return to_wake;
}

/* Complete all waiters whose condition holds or never will. Returns the sleeping ones, linked by
 * `next`, for the caller to wake after releasing the lock. The others see is_done on their own. */
static struct waiter *waiters_complete_ready(struct pyr_store *store)
{
    struct waiter *to_wake = nullptr;
    LIST_FOREACH (node, &store->waiters) {
        struct waiter *waiter = container_of(node, struct waiter, link);
        bool is_disk_full = waiter_hit_disk_full(waiter);
        bool is_ready = waiter_is_ready(waiter);
        enum pyr_err health = shard_health(waiter->shard, nullptr);
        if (is_ready || is_disk_full || health != PYR_OK) {
            enum pyr_err reason = health != PYR_OK ? health : PYR_ERR_DISK_FULL;
            to_wake = waiter_complete(waiter, is_ready ? PYR_OK : reason, to_wake);
        }
    }
    return to_wake;
}

/* A sync covers only the records that are in the WAL when it starts. Start another sync for waiters
 * whose records reached the WAL later. With the sync policy `os`, nothing else would sync them. */
static void waiters_request_sync(struct pyr_store *store)
{
    ASSERT(store->is_driven);

    LIST_FOREACH (node, &store->waiters) {
        struct waiter *waiter = container_of(node, struct waiter, link);
        if (waiter->kind == WAITER_DURABLE && !waiter->is_sync_requested &&
            waiter->log->partition->offset_end >= waiter->offset_end) {
            waiter->is_sync_requested = true;
            shard_sync_start(waiter->shard);
        }
    }
}

/* Wake the waiters returned by waiters_complete_ready (EMB-3). Called without the lock, so that
 * they do not block on it. */
static void waiters_post(struct waiter *to_wake)
{
    while (to_wake) {
        struct waiter *next = to_wake->next;
        ASSERT(to_wake->is_posted); /* EMB-3 */
        atomic_store_explicit(&to_wake->is_released, true, memory_order_release);
        int error = sem_post(&to_wake->wake);
        ASSERT(error == 0);
        to_wake = next;
    }
}

/* -- Driving the event loop -- */

void store_ensure_driver(struct pyr_store *store)
{
    if (store->is_driven) {
        return;
    }
    LIST_FOREACH (node, &store->waiters) {
        struct waiter *waiter = container_of(node, struct waiter, link);
        if (waiter->is_passive) {
            continue;
        }
        if (!waiter->is_posted) {
            waiter->is_posted = true;
            int error = sem_post(&waiter->wake);
            ASSERT(error == 0);
        }
        return; /* The woken thread will run the event loop next (EMB-2). */
    }
    if (store->housekeeper_until_ns == 0) {
        return; /* The background thread is already awake. */
    }
    uint64_t needed_ns = io_loop_timer_ns(store->loop);
    if (io_loop_pending(store->loop) > 0 || store->has_async_appends) {
        uint64_t next_check_ns = io_now_mono_ns(store->io) + HOUSEKEEPER_POLL_NS;
        needed_ns = MIN(next_check_ns, needed_ns);
    }
    if (needed_ns < store->housekeeper_until_ns) {
        store->housekeeper_until_ns = 0;
        int error = pthread_cond_signal(&store->housekeeper_wake);
        ASSERT(error == 0);
    }
}

/* Starts the next WAL flush before waking the threads whose waits have completed, so that the disk
 * is not idle during the wakeups. */
bool store_drive(struct pyr_store *store, uint64_t deadline_ns)
{
    ASSERT(!store->is_driven); /* EMB-1 */

    store->is_driven = true;
    store->iterations++;
    store_unlock(store);
    io_loop_wait(store->loop, deadline_ns);
    store_lock(store);
    (void)io_loop_dispatch(store->loop);
    for (uint32_t index = 0; index < store->shard_count; index++) {
        shard_step(store->shards[index]);
    }
    log_seal_ready(store, SEAL_TRIGGER_TICK);
    log_discard_on_disk_full(store);
    waiters_request_sync(store);
    io_loop_flush(store->loop);
    struct waiter *to_wake = waiters_complete_ready(store);
    if (to_wake) {
        store_unlock(store);
        waiters_post(to_wake);
        store_lock(store);
    }
    store->is_driven = false;
    return to_wake;
}

/* Sleep on the waiter's semaphore. Returns false on timeout. */
static bool waiter_sleep(struct waiter *waiter, uint64_t deadline_ns)
{
    const struct timespec until = {.tv_sec = (time_t)(deadline_ns / 1000000000),
                                   .tv_nsec = (long)(deadline_ns % 1000000000)};
    for (;;) {
        int result = deadline_ns == IO_TIME_NEVER
                         ? sem_wait(&waiter->wake)
                         : sem_clockwait(&waiter->wake, CLOCK_MONOTONIC, &until);
        if (result == 0) {
            /* ThreadSanitizer does not model sem_clockwait, so make the ordering explicit. */
            (void)atomic_load_explicit(&waiter->is_released, memory_order_acquire);
            return true;
        }
        if (errno == ETIMEDOUT) {
            return false;
        }
        ASSERT(errno == EINTR);
    }
}

/* Yield the CPU a few times, and return whether @waiter became done meanwhile. When many threads
 * share a WAL write, this usually avoids a sleep and wakeup, which cost more than the rest of an
 * append. The caller must not hold the store lock, and must set waiter->is_posted so that no other
 * thread tries to wake this one. */
static bool waiter_spin(const struct pyr_store *store, struct waiter *waiter, uint64_t deadline_ns)
{
    uint64_t now_ns = io_now_mono_ns(store->io);
    uint64_t end_ns = MIN(deadline_ns, now_ns + SPIN_NS);
    for (int attempt = 0; attempt < SPIN_YIELDS && now_ns < end_ns; attempt++) {
        (void)sched_yield();
        if (atomic_load_explicit(&waiter->is_done, memory_order_acquire)) {
            return true;
        }
        now_ns = io_now_mono_ns(store->io);
    }
    return false;
}

enum pyr_err store_wait_unlock(struct pyr_store *store, struct waiter *waiter, uint64_t deadline_ns)
{
    int error = sem_init(&waiter->wake, 0, 0);
    ASSERT(error == 0);
    waiter->shard = waiter->log ? waiter->log->partition->shard : waiter->shard;
    waiter->progress = shard_progress(waiter->shard);
    atomic_init(&waiter->is_done, false);
    atomic_init(&waiter->is_released, false);
    waiter->is_posted = false;
    waiter->err = PYR_OK;
    list_push_back(&store->waiters, &waiter->link);

    if (store->is_driven && !waiter->is_passive) {
        waiter->is_posted = true;
        store_unlock(store);
        if (waiter_spin(store, waiter, deadline_ns)) {
            (void)sem_destroy(&waiter->wake);
            return waiter->err;
        }
        store_lock(store);
    }
    bool is_timed_out = false;
    while (!atomic_load_explicit(&waiter->is_done, memory_order_acquire) && !is_timed_out) {
        if (!store->is_driven && !waiter->is_passive) {
            waiter->is_posted = true;
            (void)store_drive(store, deadline_ns);
            waiter->is_posted = false;
            is_timed_out = deadline_ns != IO_TIME_NEVER && io_now_mono_ns(store->io) >= deadline_ns;
            continue;
        }
        waiter->is_posted = false;
        store_unlock(store);
        is_timed_out = !waiter_sleep(waiter, deadline_ns);
        if (atomic_load_explicit(&waiter->is_done, memory_order_acquire) && !is_timed_out) {
            (void)sem_destroy(&waiter->wake);
            return waiter->err;
        }
        store_lock(store);
    }

    enum pyr_err err = PYR_ERR_TIMEOUT;
    if (atomic_load_explicit(&waiter->is_done, memory_order_acquire)) {
        err = waiter->err;
    } else {
        list_remove(&waiter->link);
    }
    store_ensure_driver(store);
    store_unlock(store);
    if (is_timed_out && err != PYR_ERR_TIMEOUT && waiter->is_posted) {
        /* The wait completed just as it timed out; consume the pending sem_post. */
        (void)waiter_sleep(waiter, IO_TIME_NEVER);
    }
    (void)sem_destroy(&waiter->wake);
    return err;
}

void store_wait_for_space(struct pyr_store *store, struct shard *shard)
{
    shard_step(shard); /* Start the segment write or checkpoint that will free space. */
    shard_kick(shard);
    struct waiter waiter = {.kind = WAITER_PROGRESS, .shard = shard};
    uint64_t deadline_ns = io_now_mono_ns(store->io) + SPACE_RETRY_NS;
    IGNORE_ERROR(store_wait_unlock(store, &waiter, deadline_ns), "the caller retries in any case");
    store_lock(store);
}
