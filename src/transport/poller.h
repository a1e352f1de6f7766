/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An edge-triggered epoll thread, which tells streams when to read and write.
 *
 * Each socket is registered once, so the only system calls are epoll_wait and the I/O itself. A
 * registration is called a watch. It has a callback, and one atomic word holds its state:
 *
 *      ready bits (in, out)    an edge arrived, or the last I/O transferred all it asked for
 *      wanted bits (in, out)   a read or write is waiting
 *      BUSY                    a thread is serving the watch, and will recheck the bits when done
 *
 * When a direction is both ready and wanted, the thread that set BUSY runs the callback. If a
 * caller wants a direction that is already ready, epoll will report no new edge. So unless BUSY is
 * set, the caller "kicks" the poller: it puts the watch on a list for the poller to serve.
 *
 * Another thread can take over the polling (poller_borrow): it waits for the epoll descriptor to
 * become readable and calls poller_poll_once. The poller's own thread sleeps until the transport
 * stops.
 *
 * Invariants:
 *   POLL-1  the `ready` callback of a watched file descriptor never runs on two threads at once
 *   POLL-2  if a socket operation has been requested and the socket is ready for it, the operation
 *           runs: no edge-triggered epoll event is lost
 *
 * Thread-safe. A watch must stay allocated until its pollers have stopped, because a stale event
 * can still point to it. It may be reopened in the meantime.
 */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

#include "base/err.h"

struct epoll_batch;
struct io;
struct poller;

/* The direction of an operation. */
enum watch_direction {
    WATCH_IN = 1,  /* Reading, or accepting. */
    WATCH_OUT = 2, /* Writing. */
};

struct watch {
    _Atomic(struct poller *) poller;
    int fd;
    /* Called when the socket is ready for the operation requested with watch_want. Each watch_want
     * requests one call. */
    void (*ready)(struct watch *watch, enum watch_direction direction);

    _Atomic uint32_t state;
    _Atomic bool is_kicked;
    struct watch *kicked_next;
};

/** Start a poller thread. The caller must call poller_stop and then poller_destroy. */
enum pyr_err poller_start(struct io *io, struct poller **ret_poller, struct pyr_error *reterr);

/** Stop and join the thread of @poller (NULL does nothing). All watches must be closed. */
void poller_stop(struct poller *poller);

/** Free the stopped @poller (NULL does nothing). */
void poller_destroy(struct poller *poller);

/** Take over polling from the poller's thread. Call poller_poll_once whenever the returned
 * descriptor is readable. */
int poller_borrow(struct poller *poller);

/** Return the batch in which the borrower may collect the events of the descriptor, or NULL until
 * the poller's thread has stopped polling. Stop collecting, and poll once, before poller_return. */
struct epoll_batch *poller_batch(struct poller *poller);

/** Handle pending events without blocking. Return false if the poller's thread has taken over
 * again. Only for the thread that called poller_borrow. */
bool poller_poll_once(struct poller *poller);

/** Undo poller_borrow, if it was called: the poller's own thread polls again. Waits for a running
 * poller_poll_once, so it must not be called from a `ready` callback. */
void poller_return(struct poller *poller);

/** Start watching the socket @fd. The caller must first set watch->poller and watch->ready. Return
 * 0 or an errno value. */
[[nodiscard]] int watch_open(struct watch *watch, int fd);

/** Let @poller (NULL does nothing) serve the open @watch from now on, unless the kernel lacks the
 * memory. The old poller still serves the events that it has already taken. Must not run
 * concurrently with watch_close. */
void watch_move(struct watch *watch, struct poller *poller);

/** Unregister the descriptor of @watch without closing it. No operation may be waiting. */
void watch_close(struct watch *watch);

/** Unregister like watch_close, even if an operation is waiting, and wait until `ready` is not
 * running. Must not be called on the poller's thread. */
void watch_stop(struct watch *watch);

/** Request one call of `ready` when @direction is possible. Thread-safe; does not block. */
void watch_want(struct watch *watch, enum watch_direction direction);

/** Clear the socket's ready flag for @direction before a read or write, so that an epoll event
 * during the call is not lost. Return the old flags, to be passed to watch_tried. */
uint32_t watch_try(struct watch *watch, enum watch_direction direction);

/** Call after a read or write that did not block. Mark the socket as ready again if the next call
 * may also succeed without waiting: the whole buffer was transferred (@is_all), or this was a read
 * and the peer had hung up. @previous_state is the result of the watch_try() before the I/O. */
void watch_tried(struct watch *watch,
                 enum watch_direction direction,
                 uint32_t previous_state,
                 bool is_all);
