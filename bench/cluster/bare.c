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

enum {
    CONNECTIONS_MAX = 128,
    RECEIVE_SPACE = MIB,
    RESPONSE_SPACE = 512,
    REQUESTS_MAX = 16384, /* More than fit into RECEIVE_SPACE. */
};

struct connection {
    int fd;
    uint64_t response_count; /* To a follower: the requests that it has made durable. */
    size_t received;         /* Bytes received into `frames`. */
    uint8_t frames[RECEIVE_SPACE];
};

struct request {
    const struct connection *connection;
    uint64_t correlation;
};

struct server {
    int listener;
    int epoll;
    struct device device;
    struct request requests[REQUESTS_MAX]; /* A ring of those that have no response yet. */
    uint64_t request_count;
    uint64_t response_count;
    size_t unwritten_bytes;
    uint32_t follower_count; /* The first connections lead to the followers. */
    uint32_t connection_count;
    struct connection connections[CONNECTIONS_MAX];
};

static void watch(const struct server *server, int fd, struct connection *connection)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
    if (epoll_ctl(server->epoll, EPOLL_CTL_ADD, fd, &event) != 0) {
        bench_fail("epoll: %s", strerror(errno));
    }
}

static void add_connection(struct server *server, int fd)
{
    const int on = 1;
    if (fd < 0 || server->connection_count == CONNECTIONS_MAX ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0) {
        bench_fail("the bare server cannot add another connection");
    }
    struct connection *connection = &server->connections[server->connection_count++];
    connection->fd = fd;
    watch(server, fd, connection);
}

/* Read from @connection. Appends are queued for the next write; a hello gets no response. */
static void receive_frames(struct server *server, struct connection *connection)
{
    ssize_t count = recv(connection->fd, connection->frames + connection->received,
                         RECEIVE_SPACE - connection->received, 0);
    if (count <= 0) {
        (void)close(connection->fd); /* This also removes it from epoll. */
        return;
    }
    connection->received += (size_t)count;
    uint64_t request_count = server->request_count;
    size_t at = 0;
    struct frame_header header;
    struct pyr_error error;
    while (connection->received - at >= FRAME_HEADER_BYTES) {
        struct bytes rest = {connection->frames + at, connection->received - at};
        bench_must(frame_peek(rest, RECEIVE_SPACE, &header, &error), &error, "a request");
        if (header.bytes > rest.count) {
            break;
        }
        if (header.kind == WIRE_PRODUCE) {
            ASSERT(server->request_count - server->response_count < REQUESTS_MAX);
            server->requests[server->request_count++ % REQUESTS_MAX] =
                (struct request){connection, header.correlation};
            server->unwritten_bytes += header.bytes;
        } else if (header.kind == WIRE_PRODUCE_RESPONSE) {
            connection->response_count++;
        }
        at += header.bytes;
    }
    bool has_requests = server->request_count > request_count;
    for (uint32_t index = 0; has_requests && index < server->follower_count; index++) {
        (void)send(server->connections[index].fd, connection->frames, at, MSG_NOSIGNAL);
    }
    memmove(connection->frames, connection->frames + at, connection->received - at);
    connection->received -= at;
}

static void send_response(const struct request *request)
{
    uint8_t frame[RESPONSE_SPACE];
    size_t bytes = 0;
    struct pyr_error error;
    const struct wire_message message = {
        .kind = WIRE_PRODUCE_RESPONSE,
        .version = WIRE_VERSION_MIN,
        .correlation = request->correlation,
        .as.produce_response = {.replicas_in_memory = 1, .replicas_durable = 1}};
    bench_must(wire_encode(&message, (struct bytes_mut){frame, sizeof frame}, &bytes, &error),
               &error, "encode response");
    /* The client may have disconnected. */
    (void)send(request->connection->fd, frame, bytes, MSG_NOSIGNAL);
}

static void poll_connections(struct server *server)
{
    struct epoll_event events[CONNECTIONS_MAX];
    int ready = epoll_wait(server->epoll, events, CONNECTIONS_MAX, -1);
    for (int index = 0; index < ready; index++) {
        struct connection *connection = events[index].data.ptr;
        if (connection) {
            receive_frames(server, connection);
        } else {
            add_connection(server, accept4(server->listener, nullptr, nullptr, SOCK_CLOEXEC));
        }
    }
}

static void write_requests(struct server *server)
{
    size_t bytes = (size_t)align_up(server->unwritten_bytes, BLOCK_BYTES);
    while (bytes > 0) {
        size_t part = MIN(bytes, DEVICE_WRITE_BYTES_MAX);
        (void)device_write(&server->device, part);
        bytes -= part;
    }
    server->unwritten_bytes = 0;
}

/* Serve until the process is killed. */
[[noreturn]] static void serve(struct server *server)
{
    for (;;) {
        poll_connections(server);
        write_requests(server);
        uint64_t committed = server->follower_count == 0 ? server->request_count : 0;
        for (uint32_t index = 0; index < server->follower_count; index++) {
            committed = MAX(server->connections[index].response_count, committed);
        }
        while (server->response_count < committed) {
            send_response(&server->requests[server->response_count++ % REQUESTS_MAX]);
        }
    }
}

/* Serve @listener and @device in this process, and replicate to the @count @followers. */
[[noreturn]] static void run_replica(int listener,
                                     const struct device *device,
                                     const struct sockaddr_in *followers,
                                     uint32_t count)
{
    static struct server server;

    (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* Exit with the parent. */
    server.listener = listener;
    server.epoll = epoll_create1(EPOLL_CLOEXEC);
    server.device = *device;
    server.follower_count = count;
    watch(&server, listener, nullptr);
    for (uint32_t index = 0; index < count; index++) {
        int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (connect(fd, (const struct sockaddr *)&followers[index], sizeof *followers) != 0) {
            bench_fail("connect to a bare follower: %s", strerror(errno));
        }
        add_connection(&server, fd);
    }
    serve(&server);
}

static int listen_on_loopback(struct sockaddr_in *ret_address)
{
    socklen_t bytes = sizeof *ret_address;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    *ret_address =
        (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    if (fd < 0 || bind(fd, (const struct sockaddr *)ret_address, bytes) != 0 ||
        listen(fd, CONNECTIONS_MAX) != 0 ||
        getsockname(fd, (struct sockaddr *)ret_address, &bytes) != 0) {
        bench_fail("the bare server: %s", strerror(errno));
    }
    return fd;
}

void bare_start(struct bare *bare, const struct bench_options *options)
{
    struct sockaddr_in addresses[BARE_REPLICAS_MAX];
    uint32_t leader = bare->replicas - 1;
    ASSERT(leader < BARE_REPLICAS_MAX);

    for (uint32_t index = 0; index <= leader; index++) {
        int listener = listen_on_loopback(&addresses[index]);
        struct device device;
        if (bare->writes_new_blocks) {
            device_open_new(&device, options);
        } else {
            device_open(&device, options);
        }
        bare->processes[index] = fork();
        if (bare->processes[index] == 0) {
            run_replica(listener, &device, addresses, index == leader ? leader : 0);
        }
        if (bare->processes[index] < 0) {
            bench_fail("fork: %s", strerror(errno));
        }
        (void)close(listener);
        device_close(&device, options); /* The child keeps the unlinked file open. */
    }
    (void)snprintf(bare->address, sizeof bare->address, "127.0.0.1:%u",
                   ntohs(addresses[leader].sin_port));
}

void bare_stop(const struct bare *bare)
{
    for (uint32_t index = 0; index < bare->replicas; index++) {
        ASSERT(bare->processes[index] > 0);
        (void)kill(bare->processes[index], SIGKILL);
        (void)waitpid(bare->processes[index], nullptr, 0);
    }
}
