/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/bare.h"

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
#include "common/device.h"
#include "wire/messages.h"

enum { CALLERS_MAX = 128, REQUEST_SPACE = 4 * KIB, RESPONSE_SPACE = 512 };

struct connection {
    int fd;
    size_t received;      /* Bytes received into `request`. */
    uint64_t correlation; /* Correlation id of the pending append. */
    uint8_t request[REQUEST_SPACE];
};

struct server {
    int listener;
    int epoll;
    struct device device;
    struct connection *waiting[CALLERS_MAX]; /* Connections waiting for the next write. */
    uint32_t waiting_count;
    size_t bytes; /* Total size of their requests. */
    uint32_t caller_count;
    struct connection connections[CALLERS_MAX];
};

static void watch(const struct server *server, int fd, struct connection *connection)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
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
    struct connection *connection = &server->connections[server->caller_count++];
    connection->fd = fd;
    watch(server, fd, connection);
}

/* Read from @connection. Appends are queued for the next write; a hello gets no response. */
static void receive_requests(struct server *server, struct connection *connection)
{
    ssize_t count = recv(connection->fd, connection->request + connection->received,
                         REQUEST_SPACE - connection->received, 0);
    if (count <= 0) {
        (void)close(connection->fd); /* This also removes it from epoll. */
        return;
    }
    connection->received += (size_t)count;
    size_t at = 0;
    struct frame_header header;
    struct pyr_error error;
    while (connection->received - at >= FRAME_HEADER_BYTES) {
        struct bytes rest = {connection->request + at, connection->received - at};
        bench_must(frame_peek(rest, REQUEST_SPACE, &header, &error), &error, "a request");
        if (header.bytes > rest.count) {
            break;
        }
        if (header.kind == WIRE_PRODUCE) {
            connection->correlation = header.correlation;
            server->waiting[server->waiting_count++] = connection;
            server->bytes += header.bytes;
        }
        at += header.bytes;
    }
    memmove(connection->request, connection->request + at, connection->received - at);
    connection->received -= at;
}

static void send_response(const struct connection *connection)
{
    uint8_t frame[RESPONSE_SPACE];
    size_t bytes = 0;
    struct pyr_error error;
    const struct wire_message message = {
        .kind = WIRE_PRODUCE_RESPONSE,
        .version = WIRE_VERSION_MIN,
        .correlation = connection->correlation,
        .as.produce_response = {.replicas_in_memory = 1, .replicas_durable = 1}};
    bench_must(wire_encode(&message, (struct bytes_mut){frame, sizeof frame}, &bytes, &error),
               &error, "encode response");
    (void)send(connection->fd, frame, bytes, MSG_NOSIGNAL); /* The client may have disconnected. */
}

static void poll_connections(struct server *server)
{
    struct epoll_event events[CALLERS_MAX];
    int ready = epoll_wait(server->epoll, events, CALLERS_MAX, -1);
    for (int index = 0; index < ready; index++) {
        struct connection *connection = events[index].data.ptr;
        if (connection) {
            receive_requests(server, connection);
        } else {
            accept_one(server);
        }
    }
}

/* Serve until the process is killed. */
static _Noreturn void serve(struct server *server)
{
    for (;;) {
        poll_connections(server);
        if (server->waiting_count > 0) {
            size_t blocks = (server->bytes + BLOCK_BYTES - 1) / BLOCK_BYTES;
            (void)device_write(&server->device, blocks * BLOCK_BYTES);
        }
        for (uint32_t index = 0; index < server->waiting_count; index++) {
            send_response(server->waiting[index]);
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
