/* SPDX-License-Identifier: Apache-2.0 */
#include "bare.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "device.h"
#include "wire/messages.h"

enum { CALLERS_MAX = 128, REQUEST_ROOM = 4 * KIB, ANSWER_ROOM = 512 };

struct caller {
    int fd;
    size_t heard;         /* Bytes received into `request`. */
    uint64_t correlation; /* Correlation id of the pending append. */
    uint8_t request[REQUEST_ROOM];
};

struct server {
    int listener;
    int epoll;
    struct device device;
    struct caller *waiting[CALLERS_MAX]; /* Connections waiting for the next write. */
    uint32_t waiting_count;
    size_t bytes; /* Total size of their requests. */
    uint32_t caller_count;
    struct caller callers[CALLERS_MAX];
};

static void watch(const struct server *server, int fd, struct caller *caller)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = caller};
    if (epoll_ctl(server->epoll, EPOLL_CTL_ADD, fd, &event) != 0) {
        bench_fail("epoll: %s", strerror(errno));
    }
}

static void accept_one(struct server *server)
{
    const int on = 1;
    int fd = accept4(server->listener, NULL, NULL, SOCK_CLOEXEC);
    if (fd < 0 || server->caller_count == CALLERS_MAX ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0) {
        bench_fail("the minimal server cannot accept another connection");
    }
    struct caller *caller = &server->callers[server->caller_count++];
    caller->fd = fd;
    watch(server, fd, caller);
}

/* Read from @caller. Appends are queued for the next write; a hello gets no response. */
static void hear(struct server *server, struct caller *caller)
{
    ssize_t count =
        recv(caller->fd, caller->request + caller->heard, REQUEST_ROOM - caller->heard, 0);
    if (count <= 0) {
        (void)close(caller->fd); /* This also removes it from epoll. */
        return;
    }
    caller->heard += (size_t)count;
    size_t at = 0;
    struct frame_header header;
    struct pyr_error error;
    while (caller->heard - at >= FRAME_HEADER_BYTES) {
        struct bytes rest = {caller->request + at, caller->heard - at};
        bench_must(frame_peek(rest, REQUEST_ROOM, &header, &error), &error, "a request");
        if (header.bytes > rest.count) {
            break;
        }
        if (header.kind == WIRE_PRODUCE) {
            caller->correlation = header.correlation;
            server->waiting[server->waiting_count++] = caller;
            server->bytes += header.bytes;
        }
        at += header.bytes;
    }
    memmove(caller->request, caller->request + at, caller->heard - at);
    caller->heard -= at;
}

static void answer(const struct caller *caller)
{
    uint8_t frame[ANSWER_ROOM];
    size_t bytes = 0;
    struct pyr_error error;
    const struct wire_message message = {
        .kind = WIRE_PRODUCE_ANSWER,
        .version = WIRE_VERSION_LEAST,
        .correlation = caller->correlation,
        .as.produce_answer = {.copies_memory = 1, .copies_durable = 1}};
    bench_must(wire_encode(&message, (struct bytes_mut){frame, sizeof frame}, &bytes, &error),
               &error, "encode response");
    (void)send(caller->fd, frame, bytes, MSG_NOSIGNAL); /* The client may have disconnected. */
}

static void gather(struct server *server)
{
    struct epoll_event events[CALLERS_MAX];
    int ready = epoll_wait(server->epoll, events, CALLERS_MAX, -1);
    for (int index = 0; index < ready; index++) {
        struct caller *caller = events[index].data.ptr;
        if (caller) {
            hear(server, caller);
        } else {
            accept_one(server);
        }
    }
}

/* Serve until the process is killed. */
static _Noreturn void serve(struct server *server)
{
    for (;;) {
        gather(server);
        if (server->waiting_count > 0) {
            size_t blocks = (server->bytes + BLOCK_BYTES - 1) / BLOCK_BYTES;
            (void)device_write(&server->device, blocks * BLOCK_BYTES);
        }
        for (uint32_t index = 0; index < server->waiting_count; index++) {
            answer(server->waiting[index]);
        }
        server->waiting_count = 0;
        server->bytes = 0;
    }
}

void bare_start(struct bare *bare, const struct bench_options *options)
{
    static struct server server;
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t bytes = sizeof at;
    server.listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    server.epoll = epoll_create1(EPOLL_CLOEXEC);
    if (server.listener < 0 || server.epoll < 0 ||
        bind(server.listener, (const struct sockaddr *)&at, sizeof at) != 0 ||
        listen(server.listener, CALLERS_MAX) != 0 ||
        getsockname(server.listener, (struct sockaddr *)&at, &bytes) != 0) {
        bench_fail("the bare server: %s", strerror(errno));
    }
    watch(&server, server.listener, NULL);
    device_open(&server.device, options);
    (void)snprintf(bare->address, sizeof bare->address, "127.0.0.1:%u", ntohs(at.sin_port));
    bare->process = fork();
    if (bare->process == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* Exit with the parent. */
        serve(&server);
    }
    if (bare->process < 0) {
        bench_fail("fork: %s", strerror(errno));
    }
    (void)close(server.listener);
    (void)close(server.epoll);
    (void)close(server.device.fd);
    (void)close(server.device.fd_cached);
    free(server.device.buffer);
}

void bare_stop(const struct bare *bare, const struct bench_options *options)
{
    ASSERT(bare->process > 0);
    (void)kill(bare->process, SIGKILL);
    (void)waitpid(bare->process, NULL, 0);
    bench_remove(options, "device");
}
