/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Threading model of an embedded store: one lock, and a waiting caller drives the event loop.
 *
 * A shard (a set of logs with one WAL and one event loop) is single-threaded. In a server it has
 * its own thread; in an embedded store it is run by the thread that holds the store lock. An
 * appender that must wait for the disk does not hand off to another thread. It becomes the driver:
 * it calls io_loop_wait itself, with the lock released so that other threads can fill the next
 * batch. A single appender thus needs no context switch, and 64 appenders share one fsync.
 *
 * If there already is a driver, a waiter yields a few times before it sleeps. With many threads the
 * flush has usually finished by then, and a sleep and wakeup cost more than the rest of an append.
 *
 *     append: lock, encode the record, close the batch
 *       no driver:   drive: unlock, io_loop_wait, lock, io_loop_dispatch, shard_step,
 *                    close open batches, start the next flush, wake finished waiters
 *       otherwise:   yield, then sleep on a private semaphore until the wait is over
 *                    or this thread is asked to become the driver
 *
 * A background thread runs the timers, and becomes the driver for I/O that no caller waits for.
 * It polls a busy store periodically, so that appenders do not have to wake it.
 *
 * All calls except open and close are thread-safe.
 *
 * Invariants:
 *   EMB-1  At most one thread is in io_loop_wait.
 *   EMB-2  While I/O is in flight, one of three things is true: a thread is running the event loop,
 *          a thread has been asked to run it, or the background thread will check the loop within
 *          HOUSEKEEPER_POLL_NS.
 *   EMB-3  A waiter is woken exactly once.
 */
#pragma once

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "pyralog.h"

#include "base/list.h"
#include "embed/embed_limits.h"
#include "io/mutex.h"
#include "io/notifier.h"
#include "partition/lifecycle.h"
#include "stats/snapshot.h"
#include "trace/slow_log.h"

struct pyr_log;

/* The condition that a thread waits for. */
enum waiter_kind {
    WAITER_COMMITTED, /* Wait until the log is committed up to an offset. */
    WAITER_WRITTEN,   /* Wait until the log is written to the kernel up to an offset. */
    WAITER_DURABLE,   /* Wait until the log is on stable storage up to an offset. */
    WAITER_PROGRESS,  /* Wait until the shard completes work that may free space. */
};

/* A waiting thread. It lives on that thread's stack, and is linked into the store's list. */
struct waiter {
    enum waiter_kind kind;
    /* Normally a waiting thread runs the event loop if no other thread does. If true, this thread
     * only sleeps. Set for readers that wait for new records at the end of a log. */
    bool is_passive;
    struct pyr_log *log;
    struct shard *shard; /* The shard of `log`. If `log` is NULL, the caller sets this field. */
    int64_t offset_end;
    uint64_t progress; /* Value of shard_progress() when this thread began to wait. */
    /* For WAITER_DURABLE: a sync that covers all of the waiter's records has started. */
    bool is_sync_requested;
    /* The waiting thread is awake or was already signaled, so do not post its semaphore (EMB-3). */
    bool is_posted;
    atomic_bool is_done;     /* The wait is over, successfully or not. */
    enum pyr_err err;        /* The result of the wait. Written before is_done is set. */
    atomic_bool is_released; /* Set just before the final sem_post that wakes the waiting thread. */
    sem_t wake;
    /* If set, an event loop waits instead of a thread, and this is raised instead of `wake`. */
    struct notifier *notifier;
    struct list_node link; /* In the store's list of waiters. */
    struct waiter *next;   /* The next completed waiter to wake. */
};

/* The free disk space, as of the last store_measure_disk(). */
struct store_disk {
    int64_t free_bytes; /* Less the records that are still only in the write cache. */
    int64_t reserve_bytes;
    int64_t credit_bytes; /* How much may still be appended before the next measurement. */
};

struct pyr_store {
    struct io *io;
    struct io_loop *loop;
    struct shard **shards;           /* One per shard of the data directory; see store_shards.c. */
    struct stats_counters *counters; /* One per shard. */
    uint32_t shard_count;
    uint64_t opened_ns;
    struct slow_log *slow_log;
    uint64_t slow_ns; /* The threshold of the slow log, or UINT64_MAX. */
    struct dir dir;
    struct pyr_recovery recovery;
    char description[256];
    const uint8_t *fork_mark; /* A page that fork() wipes: 1 in the parent, 0 in a child. */

    /* Held while a log is opened, deleted or restored, so that a name keeps its directory and
     * definition meanwhile. It is taken before `lock`. */
    pthread_mutex_t catalog_lock;

    struct io_mutex lock; /* Guards the shards and all fields below. */
    pthread_cond_t housekeeper_wake;
    pthread_t housekeeper;
    bool is_cached; /* The write cache is enabled. */
    bool is_closing;
    bool is_driven;
    /* An asynchronous append has started since the background thread last checked. */
    bool has_async_appends;
    uint64_t iterations; /* Number of event loop iterations so far. */
    /* The event loop's iteration count when the background thread last checked it. */
    uint64_t housekeeper_iterations;
    uint64_t housekeeper_until_ns; /* When the background thread wakes; 0 while it is awake. */
    struct list waiters;
    struct list open_batches; /* The logs that have an open batch. */
    struct io_timer linger_timer;
    struct list logs; /* The open logs. */
    struct store_disk disk;
};

/** Acquire the store lock. */
#define store_lock(store) io_mutex_lock(&(store)->lock)

/** Release the store lock. */
#define store_unlock(store) io_mutex_unlock(&(store)->lock)

/** Acquire the catalog lock. */
static inline void store_lock_catalog(struct pyr_store *store)
{
    (void)pthread_mutex_lock(&store->catalog_lock);
}

/** Release the catalog lock. */
static inline void store_unlock_catalog(struct pyr_store *store)
{
    (void)pthread_mutex_unlock(&store->catalog_lock);
}

/** Return PYR_ERR_FORKED in a child of the process that opened @store, and PYR_OK otherwise.
 * Thread-safe. */
enum pyr_err store_check_fork(const struct pyr_store *store, struct pyr_error *reterr);

/** Return whether the condition of @waiter holds. The caller holds the store lock. */
bool waiter_is_ready(const struct waiter *waiter);

/**
 * Wait until the condition of @waiter holds, driving the event loop if no other thread is. The
 * caller holds the store lock, and this function releases it.
 *
 * The caller sets kind, is_passive, offset_end, and either log or shard. Returns PYR_ERR_TIMEOUT
 * once the monotonic clock passes @deadline_ns, or PYR_ERR_FAILED if the condition can never hold.
 */
enum pyr_err store_wait_unlock(struct pyr_store *store,
                               struct waiter *waiter,
                               uint64_t deadline_ns);

/** Wait briefly for @shard to free buffer space; the caller must then retry. The caller holds the
 * store lock, which is released while waiting. */
void store_wait_for_space(struct pyr_store *store, struct shard *shard);

/** Run one event loop iteration, waiting until @deadline_ns at most, and return whether it woke a
 * thread that was waiting on @store. No other thread may be running the event loop. The caller
 * holds the store lock, which is released while waiting. */
bool store_drive(struct pyr_store *store, uint64_t deadline_ns);

/** Return the monotonic time @timeout_ms from now, or IO_TIME_NEVER if it is negative. */
uint64_t store_deadline_ns(const struct pyr_store *store, int64_t timeout_ms);

/** Ensure that some thread will run the event loop for the I/O or timer that was just started
 * (EMB-2). The caller holds the store lock. */
void store_ensure_driver(struct pyr_store *store);

/* -- Disk space. The caller holds the store lock. -- */

/** Update store->disk, and tell the shards how much space they may use. */
void store_measure_disk(struct pyr_store *store);

/** Check that the disk has space for an append of @bytes, and compact the logs if not. The store
 * lock is released meanwhile. Returns PYR_ERR_DISK_FULL if that frees too little. */
enum pyr_err store_make_disk_space(struct pyr_store *store,
                                   size_t bytes,
                                   bool only_deletes,
                                   struct pyr_error *reterr);

/* -- Shards -- */

/** Open the data directory at @path and all its shards, resharding first if @options require it.
 * Blocks. The caller must call store_shards_close, even after an error. Returns the errors of
 * pyr_store_open. */
enum pyr_err store_shards_open(struct pyr_store *store,
                               const char *path,
                               const struct pyr_store_options *options,
                               struct pyr_error *reterr);

/** Close the shards of @store. Blocks. */
void store_shards_close(struct pyr_store *store);

/** Return the shard that owns the log named @name. */
struct shard *store_shard_of(const struct pyr_store *store, const char *name);
