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
struct receiver {
    struct watch watch;
    _Atomic uint64_t taken;
    _Atomic uint32_t inside; /* Threads in `ready`. */
    _Atomic uint32_t overlaps;
};

static void receiver_ready(struct watch *watch, enum watch_direction what)
{
    struct receiver *receiver = container_of(watch, struct receiver, watch);
    char byte = 0;
    receiver->overlaps += receiver->inside++ > 0;
    CHECK_INT(what, WATCH_IN);

    uint32_t word = watch_try(watch, WATCH_IN);
    ssize_t count = recv(watch->fd, &byte, 1, MSG_DONTWAIT);
    if (count == 1) {
        watch_tried(watch, WATCH_IN, word, true);
    }
    receiver->inside--;
    if (count == 1) {
        receiver->taken++; /* Another thread may now request the next byte. */
    } else {
        watch_want(watch, WATCH_IN);
    }
}

/* Send bytes in groups of one to three. */
static void *sender_run(void *arg)
{
    const int *fd = arg;

    for (uint64_t i = 0; i < case_scale(20000); i++) {
        CHECK_INT(send(*fd, "abc", 1 + i % 3, 0), 1 + i % 3);
    }
    return nullptr;
}

/* The two threads race, so edges, requests and reads occur in every order. A lost edge would hang
 * the test. */
TEST(poller, loses_no_edge)
{
    struct io *io = nullptr;
    struct receiver receiver = {.watch.ready = receiver_ready};
    int fds[2];
    pthread_t sender;
    uint64_t total = 0;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);
    struct poller *poller = nullptr;
    CHECK_INT(poller_start(io, &poller, nullptr), PYR_OK);
    receiver.watch.poller = poller;
    CHECK_INT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds), 0);
    CHECK_INT(watch_open(&receiver.watch, fds[0]), 0);
    for (uint64_t i = 0; i < case_scale(20000); i++) {
        total += 1 + i % 3;
    }

    CHECK_INT(pthread_create(&sender, nullptr, sender_run, &fds[1]), 0);
    for (uint64_t i = 1; i <= total; i++) {
        watch_want(&receiver.watch, WATCH_IN);
        while (receiver.taken < i) { /* POLL-2 */
            (void)sched_yield();
        }
    }
    CHECK_INT(pthread_join(sender, nullptr), 0);
    CHECK_INT(receiver.overlaps, 0); /* POLL-1 */
    watch_stop(&receiver.watch);
    poller_stop(receiver.watch.poller);
    poller_destroy(receiver.watch.poller);
    poller_stop(nullptr);
    poller_destroy(nullptr);
    io_destroy(io);
    (void)close(fds[0]);
    (void)close(fds[1]);
}

/* No callback runs after watch_stop, even if a requested read is ready. */
TEST(poller, ignores_stopped_watch)
{
    struct io *io = nullptr;
    struct receiver receiver = {.watch.ready = receiver_ready};
    int fds[2];
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);
    struct poller *poller = nullptr;
    CHECK_INT(poller_start(io, &poller, nullptr), PYR_OK);
    receiver.watch.poller = poller;

    for (uint64_t i = 0; i < case_scale(500); i++) {
        CHECK_INT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds), 0);
        CHECK_INT(watch_open(&receiver.watch, fds[0]), 0);
        watch_want(&receiver.watch, WATCH_IN);
        CHECK_INT(send(fds[1], "a", 1, 0), 1);
        watch_stop(&receiver.watch);
        uint64_t taken = receiver.taken;
        (void)close(fds[0]);
        (void)close(fds[1]);
        CHECK_INT(receiver.taken, taken);
        CHECK_INT(receiver.inside, 0);
    }
    poller_stop(receiver.watch.poller);
    poller_destroy(receiver.watch.poller);
    io_destroy(io);
}
