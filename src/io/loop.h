/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The event loop code that all backends share: completion delivery, timers, mailboxes and sleeping.
 *
 * A loop has two roles. The owner (one thread at a time, under the caller's lock) submits
 * operations, starts timers and dispatches. The waiter (one thread at a time, without that lock)
 * sleeps in io_loop_wait(). Other threads (notifiers) publish events in atomic fields of the loop.
 * The waiter sets the `sleeper` flag and then checks for events; a notifier publishes its event and
 * then checks the flag. At least one of them sees the other's write, so no wake-up is lost. A
 * notifier makes a system call only if the flag is set:
 *
 *      waiter                               notifier
 *      sleeper = 1                          publish the event
 *      any events? -> yes: do not sleep     sleeper was 1? -> sleeper = 0, wake the waiter
 *      sleep until sleeper is 0
 *
 * Completed operations and finished jobs are lock-free stacks. They are taken whole, which avoids
 * the ABA problem, and reversed at delivery.
 *
 * The owner may consume an event and destroy the loop while the notifier is still checking
 * `sleeper`. To prevent a use after free, `notifiers` counts the threads that are notifying, and
 * destruction waits for the count to reach 0. The loop's own threads need not be counted, because
 * destruction joins them.
 *
 * Invariants:
 *   IO-5  A thread that waits in the event loop never sleeps through an event, whether the event
 *         arrives before or during its sleep.
 *   IO-6  A timer never fires before its deadline or after it is stopped, and fires at most once
 *         per start.
 *
 * Memory: each backend's loop embeds this struct as its first member.
 */
#pragma once

#include <stdatomic.h>

#include "base/list.h"
#include "io/io.h"

struct epoll_batch;
struct job_pool;

/* A descriptor that was passed to io_loop_watch. */
struct loop_watch {
    int fd;                    /* -1: none. */
    bool is_quiet;             /* It was not readable when the last wait ended. */
    struct epoll_batch *batch; /* See io_loop_collect. May be NULL. */
};

/* The data of an epoll event that is not a pointer of the descriptor's owner. */
enum {
    LOOP_EVENT_IGNORED,
    LOOP_EVENT_WATCH, /* Plus the index of a watch whose descriptor is readable. */
    LOOP_EVENT_TAGS = LOOP_EVENT_WATCH + IO_WATCHES_MAX,
};

struct io_loop {
    struct io *io;
    struct job_pool *pool; /* Runs this loop's jobs. NULL in the simulator, and without jobs. */
    struct job_pool *removal_pool; /* See io_loop_options.has_removal_thread. May be NULL. */

    /* Any thread. */
    _Atomic(struct io_op *) completed;      /* Newest first. */
    _Atomic(struct io_job *) jobs_finished; /* Newest first. */
    atomic_bool has_mail;                   /* A mailbox of the loop may hold an item. */
    atomic_bool is_woken;                   /* io_loop_wake was called since the last wait. */
    _Atomic uint32_t sleeper;   /* 1 while the thread in io_loop_wait sleeps, or is about to. */
    _Atomic uint32_t notifiers; /* Threads that are notifying the loop right now. */

    /* Written by the loop's owner thread, read by the thread in io_loop_wait. */
    _Atomic uint64_t timer_next_ns; /* The earliest deadline; IO_TIME_NEVER without timers. */

    /* Owner only. */
    struct io_timer *timers; /* Root of the heap. */
    uint64_t timer_order;    /* Number of timer starts so far. */
    struct list mailboxes;
    size_t pending; /* Started operations and jobs whose completion callback has not run yet. */
    bool is_dispatching;

    /* Written by the owner while no thread waits, and by the waiter. */
    struct loop_watch watches[IO_WATCHES_MAX];

    /* Waiter only. */
    atomic_bool is_waiting; /* A thread is inside io_loop_wait. */
};

/** Set up the common part @loop for @io. */
void loop_init(struct io_loop *loop, struct io *io);

/** Assert that @loop is idle, and wait until no thread is still notifying it. */
void loop_deinit(struct io_loop *loop);

/** Add @op with its result to the completed operations, and wake the thread in io_loop_wait.
 * Thread-safe. */
void loop_op_completed(struct io_loop *loop, struct io_op *op, int error, size_t count_done);

/** Add @job to the finished jobs, and wake the thread in io_loop_wait. Thread-safe. */
void loop_job_finished(struct io_loop *loop, struct io_job *job);

/** Keep @loop from being destroyed until loop_unpin(). Thread-safe. */
void loop_pin(struct io_loop *loop);

/** Release a reference taken by loop_pin(), which kept @loop from being destroyed. The calling
 * thread must not touch @loop afterward. */
void loop_unpin(struct io_loop *loop);

/** Record that a mailbox of @loop holds an item, and wake the thread in io_loop_wait.
 * Thread-safe. */
void loop_mail_arrived(struct io_loop *loop);

/** Wake the thread that is asleep in io_loop_wait, if any. Thread-safe and async-signal-safe. */
void loop_notify(struct io_loop *loop);

/** Mark the thread in io_loop_wait as sleeping. Return false instead if an event is pending, or if
 * @deadline_ns or a timer is due. Only that thread may call this. */
[[nodiscard]] bool loop_sleep_begin(struct io_loop *loop, uint64_t deadline_ns);

/** Return when the thread in io_loop_wait must wake up: at @deadline_ns or the first timer,
 * whichever is earlier. */
uint64_t loop_sleep_deadline_ns(struct io_loop *loop, uint64_t deadline_ns);

/** Mark the thread that waits on @loop as awake again. Only that thread may call this. */
void loop_sleep_end(struct io_loop *loop);

/** Return whether @loop has I/O completions, finished jobs or mailbox items to deliver. Any thread
 * may call this. */
bool loop_has_events(struct io_loop *loop);
