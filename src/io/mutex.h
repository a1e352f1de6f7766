/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A mutex that counts its acquisitions and times its waits (io/usage.h).
 *
 * Without contention, the cost is two plain stores next to the lock word. A thread that must wait
 * does most of its bookkeeping before it has the lock, so that it delays no other thread.
 */
#pragma once

#include "base/assert.h"
#include "io/usage.h"

struct io_mutex {
    pthread_mutex_t mutex;
    _Atomic uint64_t acquisitions; /* Only the holder writes this field and the next. */
    _Atomic(const char *) holder;  /* The function that took the lock last. */
    struct io *io;
    enum usage_site site;
    struct usage_source source;
};

/** Initialize @mutex. The caller must call io_mutex_deinit() before it destroys @io. */
void io_mutex_init(struct io_mutex *mutex, struct io *io, enum usage_site site);

/** Destroy @mutex, which may also be zeroed. */
void io_mutex_deinit(struct io_mutex *mutex);

/** Acquire @mutex for the function @caller, after an attempt has failed. */
void io_mutex_lock_contended(struct io_mutex *mutex, const char *caller);

/** Count that the function @caller has just acquired @mutex. */
static inline void io_mutex_count(struct io_mutex *mutex, const char *caller)
{
    uint64_t count = atomic_load_explicit(&mutex->acquisitions, memory_order_relaxed);
    atomic_store_explicit(&mutex->acquisitions, count + 1, memory_order_relaxed);
    atomic_store_explicit(&mutex->holder, caller, memory_order_relaxed);
}

/** Acquire @mutex for the function @caller if it is free, and return whether it was. */
static inline bool io_mutex_try_lock_as(struct io_mutex *mutex, const char *caller)
{
    if (pthread_mutex_trylock(&mutex->mutex) != 0) {
        return false;
    }
    io_mutex_count(mutex, caller);
    return true;
}

/** Acquire @mutex for the function @caller. */
static inline void io_mutex_lock_as(struct io_mutex *mutex, const char *caller)
{
    if (!io_mutex_try_lock_as(mutex, caller)) {
        io_mutex_lock_contended(mutex, caller);
        io_mutex_count(mutex, caller);
    }
}

#define io_mutex_lock(mutex) io_mutex_lock_as(mutex, __func__)

/** Release @mutex. */
static inline void io_mutex_unlock(struct io_mutex *mutex)
{
    int error = pthread_mutex_unlock(&mutex->mutex);
    ASSERT(error == 0);
}

/** Release @mutex, wait for @condition or until @until_ns (which may be IO_TIME_NEVER) on the
 * condition's clock, and acquire @mutex again. This does not count as a wait for the lock. */
void io_mutex_wait(struct io_mutex *mutex, pthread_cond_t *condition, uint64_t until_ns);
