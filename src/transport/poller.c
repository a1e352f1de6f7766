/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/poller.h"

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/assert.h"
#include "io/epoll_batch.h"
#include "io/io.h"
#include "io/mutex.h"
#include "io/system.h"
#include "transport/transport_limits.h"

/* Bits of watch.state. The low bits (enum watch_direction) say whether the socket is ready to read
 * or write. The same bits shifted left say which of those a caller is waiting for. */
#define READY_MASK UINT32_C(0x03)
#define WANT_SHIFT 2
#define HUNG_UP    UINT32_C(0x10) /* The peer hung up; a read will report it. */
#define BUSY       UINT32_C(0x20)
/* The watch is stopped; its `ready` callback must no longer be called. */
#define STOPPED UINT32_C(0x40)

/* Maximum consecutive callbacks for one socket before other sockets are served. */
#define TURNS_MAX 16

struct poller {
    struct io *io;
    int epoll;
    struct watch wake; /* An eventfd that only interrupts epoll_wait. */
    pthread_t thread;
    _Atomic bool is_stopping;
    /* The polling thread is asleep or about to be, so a thread that queues work for it must also
     * wake it through the eventfd. */
    _Atomic bool is_asleep;
    _Atomic(struct watch *) kicked;

    struct io_mutex lock; /* Held during poller_poll_once. Guards the fields below. */
    pthread_cond_t returned;
    _Atomic bool is_borrowed;
    _Atomic bool is_parked;   /* The poller's own thread has stopped polling for the borrower. */
    struct epoll_batch batch; /* The borrower's. */
};

/* -- Queuing watches for the polling thread -- */

static void poller_wake(struct poller *poller)
{
    const uint64_t one = 1;

    if (atomic_exchange(&poller->is_asleep, false)) {
        ssize_t count = write(poller->wake.fd, &one, sizeof one);
        ASSERT(count == sizeof one);
    }
}

/* Queue @watch for the polling thread. */
static void watch_kick(struct watch *watch)
{
    struct poller *poller = watch->poller;

    if (atomic_exchange(&watch->is_kicked, true)) {
        return; /* Already queued for the polling thread, which will see the latest state. */
    }
    struct watch *next = atomic_load(&poller->kicked);
    do {
        watch->kicked_next = next;
    } while (!atomic_compare_exchange_weak(&poller->kicked, &next, watch));
    poller_wake(poller);
}

/* -- Readiness -- */

/* Return the operations (read, write) that are requested on @watch and for which its socket is
 * ready. If there are none, clear the BUSY flag and return 0. */
static uint32_t watch_next(struct watch *watch)
{
    uint32_t state = atomic_load(&watch->state);
    ASSERT((state & BUSY) != 0);

    do {
        uint32_t due = state & (state >> WANT_SHIFT) & READY_MASK;
        if (due != 0 && (state & STOPPED) == 0) {
            return due;
        }
    } while (!atomic_compare_exchange_weak(&watch->state, &state, state & ~BUSY)); /* POLL-2 */
    return 0;
}

/* Mark the socket as readable or writable according to @edges, and call `ready` for each direction
 * that is both requested and possible. */
static void watch_dispatch(struct watch *watch, uint32_t edges)
{
    if ((atomic_fetch_or(&watch->state, edges | BUSY) & BUSY) != 0) {
        /* POLL-1: another thread is handling this socket and will see the new events before it
         * finishes. */
        return;
    }
    for (uint32_t turns = 0; turns < TURNS_MAX; turns++) {
        uint32_t due = watch_next(watch);
        if (due == 0) {
            return;
        }
        enum watch_direction what = (due & WATCH_OUT) != 0 ? WATCH_OUT : WATCH_IN;
        (void)atomic_fetch_and(&watch->state, ~((uint32_t)what << WANT_SHIFT));
        watch->ready(watch, what);
    }
    uint32_t before = atomic_fetch_and(&watch->state, ~BUSY);
    ASSERT((before & BUSY) != 0); /* POLL-1 */
    watch_kick(watch);
}

void watch_want(struct watch *watch, enum watch_direction direction)
{
    uint32_t before = atomic_fetch_or(&watch->state, (uint32_t)direction << WANT_SHIFT);
    ASSERT((before & ((uint32_t)direction << WANT_SHIFT)) == 0);

    if ((before & direction) != 0 && (before & BUSY) == 0) {
        watch_kick(watch);
    }
}

uint32_t watch_try(struct watch *watch, enum watch_direction direction)
{
    uint32_t gone = direction == WATCH_IN ? WATCH_IN | HUNG_UP : WATCH_OUT;

    return atomic_fetch_and(&watch->state, ~gone);
}

void watch_tried(struct watch *watch,
                 enum watch_direction direction,
                 uint32_t previous_state,
                 bool is_all)
{
    uint32_t ended = direction == WATCH_IN ? previous_state & HUNG_UP : 0;

    if (is_all || ended != 0) {
        (void)atomic_fetch_or(&watch->state, (uint32_t)direction | ended);
    }
}

/* -- Opening and closing -- */

static int watch_register(struct watch *watch, const struct poller *poller)
{
    struct epoll_event event = {
        .events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
        .data.ptr = watch,
    };
    return epoll_ctl(poller->epoll, EPOLL_CTL_ADD, watch->fd, &event) == 0 ? 0 : errno;
}

static void watch_unregister(const struct watch *watch, const struct poller *poller)
{
    int result = epoll_ctl(poller->epoll, EPOLL_CTL_DEL, watch->fd, nullptr);
    ASSERT(result == 0);
}

int watch_open(struct watch *watch, int fd)
{
    ASSERT(fd >= 0);

    /* Clear all flags but BUSY: a thread may still be in the callback for the old descriptor. */
    (void)atomic_fetch_and(&watch->state, BUSY);
    watch->fd = fd;
    return watch_register(watch, watch->poller);
}

void watch_move(struct watch *watch, struct poller *poller)
{
    /* POLL-2: a new registration reports every direction that is ready. */
    if (poller && poller != watch->poller && watch_register(watch, poller) == 0) {
        watch_unregister(watch, atomic_exchange(&watch->poller, poller));
    }
}

void watch_close(struct watch *watch)
{
    ASSERT(watch->fd >= 0);

    watch_unregister(watch, watch->poller);
    watch->fd = -1;
}

void watch_stop(struct watch *watch)
{
    uint32_t state = atomic_fetch_or(&watch->state, STOPPED);
    ASSERT((state & STOPPED) == 0);

    while ((atomic_load(&watch->state) & BUSY) != 0) {
        (void)sched_yield(); /* The running callback finishes soon. */
    }
    watch_close(watch);
}

/* -- The thread -- */

static uint32_t edges_of(uint32_t events)
{
    uint32_t edges = 0;

    if ((events & (EPOLLIN | EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0) {
        edges |= WATCH_IN;
    }
    if ((events & (EPOLLOUT | EPOLLHUP | EPOLLERR)) != 0) {
        edges |= WATCH_OUT;
    }
    if ((events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0) {
        edges |= HUNG_UP;
    }
    return edges;
}

/* Run the callbacks of the watched sockets that were queued for the polling thread. */
static void poller_serve_kicks(struct poller *poller)
{
    struct watch *watch = atomic_exchange(&poller->kicked, nullptr);

    while (watch) {
        struct watch *next = watch->kicked_next;
        ASSERT(watch->is_kicked);
        atomic_store(&watch->is_kicked, false);
        watch_dispatch(watch, 0);
        watch = next;
    }
}

/* Wait for epoll events and return their count. Do not sleep if a socket is already queued for
 * service in poller->kicked. */
static uint32_t poller_wait(struct poller *poller, struct epoll_event *events)
{
    atomic_store(&poller->is_asleep, true);
    bool is_awake = atomic_load(&poller->kicked) || atomic_load(&poller->is_stopping) ||
                    atomic_load(&poller->is_borrowed);
    int count = epoll_wait(poller->epoll, events, POLLER_EVENTS_MAX, is_awake ? 0 : -1);
    ASSERT(count >= 0 || errno == EINTR);
    return count > 0 ? (uint32_t)count : 0;
}

static void poller_serve(struct poller *poller, const struct epoll_event *events, uint32_t count)
{
    atomic_store(&poller->is_asleep, false);
    for (uint32_t i = 0; i < count; i++) {
        if (epoll_event_has_pointer(&events[i])) {
            watch_dispatch(events[i].data.ptr, edges_of(events[i].events));
        }
    }
    poller_serve_kicks(poller);
}

/* Sleep while another thread does the polling. */
static void poller_park(struct poller *poller)
{
    io_mutex_lock(&poller->lock);
    while (poller->is_borrowed) {
        atomic_store(&poller->is_parked, true);
        io_mutex_wait(&poller->lock, &poller->returned, IO_TIME_NEVER);
    }
    atomic_store(&poller->is_parked, false);
    io_mutex_unlock(&poller->lock);
}

static void *poller_run(void *arg)
{
    struct poller *poller = arg;
    struct epoll_event events[POLLER_EVENTS_MAX];

    while (!atomic_load(&poller->is_stopping)) {
        if (atomic_load(&poller->is_borrowed)) {
            poller_park(poller);
        }
        poller_serve(poller, events, poller_wait(poller, events));
    }
    return nullptr;
}

/* -- Polling on another thread -- */

int poller_borrow(struct poller *poller)
{
    ASSERT(!poller->is_borrowed);

    atomic_store(&poller->is_borrowed, true);
    poller_wake(poller);
    return poller->epoll;
}

struct epoll_batch *poller_batch(struct poller *poller)
{
    return atomic_load(&poller->is_parked) ? &poller->batch : nullptr;
}

bool poller_poll_once(struct poller *poller)
{
    io_mutex_lock(&poller->lock);
    bool is_borrowed = poller->is_borrowed;
    /* POLL-2: a caller that was stalled during poller_return may have collected more events. */
    if (is_borrowed || poller->batch.count > 0) {
        struct epoll_event events[EPOLL_BATCH_EVENTS_MAX];
        poller_serve(poller, events, epoll_batch_take(&poller->batch, poller->epoll, events));
        /* The caller is polling in place of the poller thread and is about to sleep. From here on,
         * new work must wake the caller. */
        atomic_store(&poller->is_asleep, true);
        if (atomic_load(&poller->kicked) || !is_borrowed) {
            poller_wake(poller);
        }
    }
    io_mutex_unlock(&poller->lock);
    return is_borrowed;
}

void poller_return(struct poller *poller)
{
    io_mutex_lock(&poller->lock);
    poller->is_borrowed = false;
    (void)pthread_cond_signal(&poller->returned);
    io_mutex_unlock(&poller->lock);
}

void poller_destroy(struct poller *poller)
{
    if (!poller) {
        return;
    }
    ASSERT(poller->is_stopping);
    (void)pthread_cond_destroy(&poller->returned);
    io_mutex_deinit(&poller->lock);
    if (poller->wake.fd >= 0) {
        (void)close(poller->wake.fd);
    }
    if (poller->epoll >= 0) {
        (void)close(poller->epoll);
    }
    io_free(poller->io, poller);
}

enum pyr_err poller_start(struct io *io, struct poller **ret_poller, struct pyr_error *reterr)
{
    struct poller *poller = io_alloc(io, sizeof *poller, alignof(struct poller));
    if (!poller) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a socket poller");
    }
    /* The eventfd is never read; each write produces an edge. */
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.ptr = &poller->wake};

    poller->io = io;
    io_mutex_init(&poller->lock, io, USAGE_SITE_POLLER);
    (void)pthread_cond_init(&poller->returned, nullptr);
    poller->epoll = epoll_create1(EPOLL_CLOEXEC);
    poller->wake.fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    bool is_made = poller->epoll >= 0 && poller->wake.fd >= 0 &&
                   epoll_ctl(poller->epoll, EPOLL_CTL_ADD, poller->wake.fd, &event) == 0;
    int error =
        is_made ? kernel_thread_start(&poller->thread, "pyr-poller", poller_run, poller) : errno;
    if (error != 0) {
        poller->is_stopping = true;
        poller_destroy(poller);
        return err_set_errno(reterr, error, "start the socket poller");
    }
    *ret_poller = poller;
    return PYR_OK;
}

void poller_stop(struct poller *poller)
{
    if (!poller) {
        return;
    }
    atomic_store(&poller->is_stopping, true);
    poller_return(poller);
    poller_wake(poller);
    int error = pthread_join(poller->thread, nullptr);
    ASSERT(error == 0);
}
