/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests transport/poller.c: no readiness edge is lost under any interleaving.
 */
#include <pthread.h>
#include <sched.h>
#include <sys/socket.h>
#include <unistd.h>

#include "io/io.h"
#include "lib/case.h"
#include "transport/poller.h"

/* One end of a socket pair, which reads one byte at a time. */
struct taker {
    struct watch watch;
    _Atomic uint64_t taken;
    _Atomic uint32_t inside; /* Threads in `ready`. */
    _Atomic uint32_t overlaps;
};

static void taker_ready(struct watch *watch, enum watch_what what)
{
    struct taker *taker = container_of(watch, struct taker, watch);
    char byte = 0;
    taker->overlaps += taker->inside++ > 0;
    CHECK_INT(what, WATCH_IN);

    uint32_t word = watch_try(watch, WATCH_IN);
    ssize_t count = recv(watch->fd, &byte, 1, MSG_DONTWAIT);
    if (count == 1) {
        watch_tried(watch, WATCH_IN, word, true);
    }
    taker->inside--;
    if (count == 1) {
        taker->taken++; /* Another thread may now request the next byte. */
    } else {
        watch_want(watch, WATCH_IN);
    }
}

/* Send bytes in groups of one to three. */
static void *giver_run(void *arg)
{
    const int *fd = arg;

    for (uint64_t i = 0; i < case_scale(20000); i++) {
        CHECK_INT(send(*fd, "abc", 1 + i % 3, 0), 1 + i % 3);
    }
    return NULL;
}

/* The two threads race, so edges, requests and reads occur in every order. A lost edge would hang
 * the test. */
TEST(poller, loses_no_edge)
{
    struct io *io = NULL;
    struct taker taker = {.watch.ready = taker_ready};
    int fds[2];
    pthread_t giver;
    uint64_t total = 0;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, NULL), PYR_OK);
    CHECK_INT(poller_start(io, &taker.watch.poller, NULL), PYR_OK);
    CHECK_INT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds), 0);
    CHECK_INT(watch_open(&taker.watch, fds[0]), 0);
    for (uint64_t i = 0; i < case_scale(20000); i++) {
        total += 1 + i % 3;
    }

    CHECK_INT(pthread_create(&giver, NULL, giver_run, &fds[1]), 0);
    for (uint64_t i = 1; i <= total; i++) {
        watch_want(&taker.watch, WATCH_IN);
        while (taker.taken < i) { /* POLL-2 */
            (void)sched_yield();
        }
    }
    CHECK_INT(pthread_join(giver, NULL), 0);
    CHECK_INT(taker.overlaps, 0); /* POLL-1 */
    watch_stop(&taker.watch);
    poller_stop(taker.watch.poller);
    poller_destroy(taker.watch.poller);
    poller_stop(NULL);
    poller_destroy(NULL);
    io_destroy(io);
    (void)close(fds[0]);
    (void)close(fds[1]);
}

/* No callback runs after watch_stop, even if a requested read is ready. */
TEST(poller, leaves_a_stopped_watch_alone)
{
    struct io *io = NULL;
    struct taker taker = {.watch.ready = taker_ready};
    int fds[2];
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, NULL), PYR_OK);
    CHECK_INT(poller_start(io, &taker.watch.poller, NULL), PYR_OK);

    for (uint64_t i = 0; i < case_scale(500); i++) {
        CHECK_INT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds), 0);
        CHECK_INT(watch_open(&taker.watch, fds[0]), 0);
        watch_want(&taker.watch, WATCH_IN);
        CHECK_INT(send(fds[1], "a", 1, 0), 1);
        watch_stop(&taker.watch);
        uint64_t taken = taker.taken;
        (void)close(fds[0]);
        (void)close(fds[1]);
        CHECK_INT(taker.taken, taken);
        CHECK_INT(taker.inside, 0);
    }
    poller_stop(taker.watch.poller);
    poller_destroy(taker.watch.poller);
    io_destroy(io);
}
