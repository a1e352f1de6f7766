/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How do the transport's latency and throughput compare with plain TCP?
 *
 * A second process responds over loopback, both through the transport and through a blocking
 * socket. The two alternate every few milliseconds, with the same frames and with Nagle's algorithm
 * off. A round trip ends when the whole response has arrived; the transport sends the next frame
 * from its callback, as a node does. Throughput is one-way, until the last frame is acknowledged.
 * The socket backend is used except in the nng case.
 */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/endian.h"
#include "base/limits.h"
#include "bench.h"
#include "io/io.h"
#include "transport/internal.h"

/* The byte after a frame's length makes the server echo it, discard it, or acknowledge it. */
enum { ECHO = 1, SINK = 2, ACK = 3 };

#define ACK_BYTES 64

/* Duration of each side's round. */
#define TURN_NS UINT64_C(20000000)

#define FRAMES_MAX 20000

/* At most FLIGHTS windows of FLIGHT_BYTES are in flight. */
#define FLIGHTS      2
#define FLIGHT_BYTES ((uint32_t)(8 * MIB))

#define TURN_BYTES ((uint32_t)(64 * MIB))

/* Frames sent between flushes when writes are coalesced. */
#define ROW 64

/* -- Server process -- */

/* One transport per backend, nng first. */
#define CARRIERS 2
static struct transport *servers[CARRIERS];
static struct transport_buffer *server_ack;

static void on_server_frame(void *ctx,
                            const struct transport_from *from,
                            struct transport_buffer *frame)
{
    struct transport **server = ctx;
    if (frame->data[4] != SINK) {
        struct transport_buffer *response = frame->data[4] == ACK ? server_ack : frame;
        enum pyr_err err = transport_send_on(*server, from->connection, TRANSPORT_BULK, response);
        (void)err; /* The client may have disconnected. */
    }
    transport_buffer_release(frame);
}

/* Read exactly @bytes; return false on end of file or error. */
static bool socket_read(int fd, uint8_t *data, size_t bytes)
{
    while (bytes > 0) {
        ssize_t count = read(fd, data, bytes);
        if (count <= 0) {
            return false;
        }
        data += count;
        bytes -= (size_t)count;
    }
    return true;
}

static bool socket_write(int fd, const uint8_t *data, size_t bytes)
{
    while (bytes > 0) {
        ssize_t count = write(fd, data, bytes);
        if (count <= 0) {
            return false;
        }
        data += count;
        bytes -= (size_t)count;
    }
    return true;
}

/* Serve the plain connection @fd until it closes. Assume that each frame is as long as the previous
 * one, so that it takes one read. */
static void serve_plain_connection(int fd, uint8_t *frame)
{
    size_t known = 4;

    while (socket_read(fd, frame, known)) {
        size_t bytes = get_le32(frame) + 4;
        if (!socket_read(fd, frame + known, bytes - known)) {
            return;
        }
        known = bytes;
        if (frame[4] == ECHO && !socket_write(fd, frame, bytes)) {
            return;
        }
        if (frame[4] == ACK && !socket_write(fd, server_ack->data, ACK_BYTES)) {
            return;
        }
    }
}

static void *run_plain_server(void *arg)
{
    int listener = *(int *)arg;
    uint8_t *frame = bench_memory(2 * MIB);

    for (;;) {
        int on = 1;
        int fd = accept(listener, NULL, NULL);
        if (fd < 0) {
            bench_fail("accept failed on the plain socket");
        }
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        serve_plain_connection(fd, frame);
        (void)close(fd);
    }
    return NULL;
}

static uint16_t plain_listen(int *ret_fd)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t at_bytes = sizeof at;
    *ret_fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (bind(*ret_fd, (struct sockaddr *)&at, sizeof at) != 0 || listen(*ret_fd, 8) != 0 ||
        getsockname(*ret_fd, (struct sockaddr *)&at, &at_bytes) != 0) {
        bench_fail("cannot listen on the plain socket");
    }
    return ntohs(at.sin_port);
}

static struct transport *make(void (*on_frame)(void *,
                                               const struct transport_from *,
                                               struct transport_buffer *),
                              void *ctx,
                              enum transport_backend backend)
{
    struct io *io = NULL;
    struct transport *transport = NULL;
    struct pyr_error error;
    bench_must(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, &error), &error,
               "io");
    struct transport_options options = {.io = io,
                                        .backend = backend,
                                        .callbacks = {.ctx = ctx, .on_frame = on_frame}};
    bench_must(transport_create(&options, &transport, &error), &error, "transport");
    return transport;
}

/* Write the listening addresses to @port_fd, then serve until @until_fd is closed. */
static _Noreturn void run_server(int port_fd, int until_fd)
{
    int listener = -1;
    pthread_t thread;
    char text[300];
    struct pyr_error error;
    uint16_t port = plain_listen(&listener);
    for (uint32_t i = 0; i < CARRIERS; i++) {
        servers[i] = make(on_server_frame, &servers[i],
                          i == 0 ? TRANSPORT_BACKEND_NNG : TRANSPORT_BACKEND_SOCKET);
        bench_must(transport_listen(servers[i], "127.0.0.1:0", &error), &error, "listen");
    }
    server_ack = transport_buffer_acquire(servers[0], ACK_BYTES);
    memset(server_ack->data, ACK, ACK_BYTES);
    put_le32(server_ack->data, ACK_BYTES - 4);
    if (pthread_create(&thread, NULL, run_plain_server, &listener) != 0) {
        bench_fail("cannot create a thread");
    }
    int count = snprintf(text, sizeof text, "%u %s %s\n", port, transport_address(servers[0]),
                         transport_address(servers[1]));
    (void)socket_write(port_fd, (const uint8_t *)text, (size_t)count);
    (void)close(port_fd);
    while (read(until_fd, text, 1) > 0) {
    }
    _exit(0);
}

/* -- Client process -- */

struct client {
    int plain; /* The plain TCP socket. */
    struct transport *transport;
    struct connection_id id;
    struct transport_buffer *frame; /* The frame that both methods send. */
    bool coalesces;                 /* The transport may coalesce writes. */
    sem_t is_done;

    /* Used by the callback during round trips. */
    uint64_t sent_ns;
    uint64_t until_ns;
    struct histogram *latency;
};

static void send_frame(struct client *client, struct transport_buffer *frame)
{
    enum pyr_err err =
        client->coalesces ? connection_send(transport_find(client->transport, client->id.value),
                                            client->id.value, TRANSPORT_BULK, frame, true)
                          : transport_send_on(client->transport, client->id, TRANSPORT_BULK, frame);
    if (err != PYR_OK) {
        bench_fail("the connection is closed or its send queue is full");
    }
}

static void on_client_frame(void *ctx,
                            const struct transport_from *from,
                            struct transport_buffer *frame)
{
    struct client *client = ctx;
    uint64_t now_ns = bench_now_ns();
    bool is_ack = frame->data[4] == ACK;
    (void)from;

    transport_buffer_release(frame);
    if (is_ack) {
        (void)sem_post(&client->is_done);
        return;
    }
    histogram_record(client->latency, now_ns - client->sent_ns, 1);
    if (now_ns >= client->until_ns) {
        (void)sem_post(&client->is_done);
        return;
    }
    client->sent_ns = bench_now_ns();
    send_frame(client, client->frame);
}

/* The listening addresses that the server process reported. */
static char server_ports[300];

/* Fork the server process. Call this before creating threads. */
static void start_server(void)
{
    int ports[2];
    int until[2];
    if (pipe(ports) != 0 || pipe(until) != 0) {
        bench_fail("cannot create a pipe");
    }
    if (fork() == 0) {
        (void)close(until[1]);
        run_server(ports[1], until[0]);
    }
    (void)close(ports[1]);
    (void)close(until[0]);
    size_t count = 0;
    while (count < sizeof server_ports - 1 && read(ports[0], server_ports + count, 1) == 1) {
        count++;
    }
    server_ports[strcspn(server_ports, "\n")] = 0;
    (void)close(ports[0]);
}

/* Connect to the server by plain TCP and by the transport, to send frames of @bytes. */
static struct client *connect_client(enum transport_backend backend, size_t bytes)
{
    struct pyr_error error;
    struct client *client = calloc(1, sizeof *client);
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int on = 1;
    const char *first = strchr(server_ports, ' ');
    const char *second = first ? strchr(first + 1, ' ') : NULL;
    char address[sizeof server_ports];
    if (!second) {
        bench_fail("the other process did not start");
    }
    (void)snprintf(address, sizeof address, "%s",
                   (backend == TRANSPORT_BACKEND_NNG ? first : second) + 1);
    address[strcspn(address, " ")] = 0;
    to.sin_port = htons((uint16_t)strtoul(server_ports, NULL, 10));
    client->plain = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (connect(client->plain, (struct sockaddr *)&to, sizeof to) != 0) {
        bench_fail("cannot connect to the server process");
    }
    (void)setsockopt(client->plain, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    (void)sem_init(&client->is_done, 0, 0);
    client->transport = make(on_client_frame, client, backend);
    bench_must(transport_connect(client->transport, address, 10000, &client->id, &error), &error,
               "connect");
    client->frame = transport_buffer_acquire(client->transport, bytes);
    memset(client->frame->data, SINK, bytes);
    put_le32(client->frame->data, (uint32_t)bytes - 4);
    return client;
}

/* Close the connections, so that the server is idle for the next case. */
static void close_client(struct client *client)
{
    (void)close(client->plain);
    transport_buffer_release(client->frame);
    transport_destroy(client->transport);
    free(client);
}

/* -- The cases -- */

/* Time round trips on the plain socket for one round. */
static void plain_trips(struct client *client, uint8_t *back, struct histogram *latency)
{
    uint32_t bytes = client->frame->count;
    uint64_t sent_ns = bench_now_ns();
    uint64_t until_ns = sent_ns + TURN_NS;

    while (sent_ns < until_ns) {
        if (!socket_write(client->plain, client->frame->data, bytes) ||
            !socket_read(client->plain, back, bytes)) {
            bench_fail("the plain connection is gone");
        }
        histogram_record(latency, bench_now_ns() - sent_ns, 1);
        sent_ns = bench_now_ns();
    }
}

static void round_trip(const char *name,
                       const struct bench_options *options,
                       enum transport_backend backend,
                       size_t bytes)
{
    struct client *client = connect_client(backend, bytes);
    struct histogram *plain = bench_histogram();
    uint8_t *back = bench_memory(2 * MIB);
    client->latency = bench_histogram();
    client->frame->data[4] = ECHO;

    uint64_t start_ns = bench_begin();
    uint64_t end_ns = start_ns + (uint64_t)(options->seconds * 1e9);
    while (bench_now_ns() < end_ns) {
        plain_trips(client, back, plain);
        client->until_ns = bench_now_ns() + TURN_NS;
        client->sent_ns = bench_now_ns();
        send_frame(client, client->frame);
        (void)sem_wait(&client->is_done);
    }
    (void)bench_end(start_ns);
    bench_print(&(struct bench_result){
        .name = name,
        .value = (double)histogram_percentile(client->latency, 50) / 1e3,
        .unit = "us",
        .latency = client->latency,
        .against = "plain TCP",
        .against_value = (double)histogram_percentile(plain, 50) / 1e3,
    });
    free(back);
    free(plain);
    free(client->latency);
    close_client(client);
}

/* Send @count frames by the plain socket and wait until the last has arrived. */
static uint64_t plain_turn(struct client *client, uint32_t count)
{
    uint8_t back[ACK_BYTES];
    uint64_t start_ns = bench_now_ns();
    uint32_t bytes = client->frame->count;

    for (uint32_t i = 0; i < count; i++) {
        client->frame->data[4] = i + 1 < count ? SINK : ACK;
        if (!socket_write(client->plain, client->frame->data, bytes)) {
            bench_fail("the plain connection is gone");
        }
    }
    if (!socket_read(client->plain, back, sizeof back)) {
        bench_fail("the plain connection is gone");
    }
    return bench_now_ns() - start_ns;
}

/* Send @count frames through the transport, requesting periodic acknowledgements, and wait for the
 * last. */
static uint64_t transport_turn(struct client *client,
                               uint32_t count,
                               struct transport_buffer *marked)
{
    uint64_t start_ns = bench_now_ns();
    uint32_t stride = FLIGHT_BYTES / client->frame->count;
    uint32_t waiting = 0;

    for (uint32_t i = 1; i <= count; i++) {
        bool is_marked = i % stride == 0 || i == count;
        send_frame(client, is_marked ? marked : client->frame);
        waiting += is_marked;
        if (i % ROW == 0 || is_marked) {
            transport_flush(client->transport, TRANSPORT_LANE_CONTROL);
        }
        if (waiting > FLIGHTS) {
            (void)sem_wait(&client->is_done);
            waiting--;
        }
    }
    for (; waiting > 0; waiting--) {
        (void)sem_wait(&client->is_done);
    }
    return bench_now_ns() - start_ns;
}

/* Measure one-way throughput with frames of @bytes, sent singly or coalesced. */
static void throughput(const char *name,
                       const struct bench_options *options,
                       size_t bytes,
                       bool is_coalesced)
{
    struct client *client = connect_client(TRANSPORT_BACKEND_SOCKET, bytes);
    client->coalesces = is_coalesced;
    uint32_t count = TURN_BYTES / (uint32_t)bytes;
    uint64_t plain_ns = 0;
    uint64_t transport_ns = 0;
    uint64_t frames = 0;
    count = count < FRAMES_MAX ? count : FRAMES_MAX;
    struct transport_buffer *marked = transport_buffer_acquire(client->transport, bytes);
    memcpy(marked->data, client->frame->data, bytes);
    marked->data[4] = ACK;

    uint64_t start_ns = bench_begin();
    uint64_t end_ns = start_ns + (uint64_t)(options->seconds * 1e9);
    while (bench_now_ns() < end_ns) {
        plain_ns += plain_turn(client, count);
        client->frame->data[4] = SINK;
        transport_ns += transport_turn(client, count, marked);
        frames += count;
    }
    (void)bench_end(start_ns);
    bench_print(&(struct bench_result){
        .name = name,
        .value = bench_rate(frames * bytes, transport_ns),
        .unit = "bytes/s",
        .against = "plain TCP",
        .against_value = bench_rate(frames * bytes, plain_ns),
    });
    transport_buffer_release(marked);
    close_client(client);
}

#define CASES(suffix, bytes)                                                               \
    static void round_trip_##suffix(const char *name, const struct bench_options *options) \
    {                                                                                      \
        round_trip(name, options, TRANSPORT_BACKEND_SOCKET, bytes);                        \
    }                                                                                      \
    static void throughput_##suffix(const char *name, const struct bench_options *options) \
    {                                                                                      \
        throughput(name, options, bytes, false);                                           \
    }

CASES(64, 64)
CASES(4k, 4 * KIB)
CASES(64k, 64 * KIB)
CASES(1m, 1 * MIB)

static void round_trip_nng(const char *name, const struct bench_options *options)
{
    round_trip(name, options, TRANSPORT_BACKEND_NNG, 64);
}

static void throughput_rows(const char *name, const struct bench_options *options)
{
    throughput(name, options, 64, true);
}

static const struct bench_case cases[] = {
    {"round trip, 64 B", round_trip_64},  {"round trip, 64 B, by nng", round_trip_nng},
    {"round trip, 4 KiB", round_trip_4k}, {"round trip, 64 KiB", round_trip_64k},
    {"round trip, 1 MiB", round_trip_1m}, {"throughput, 64 B", throughput_64},
    {"throughput, 4 KiB", throughput_4k}, {"throughput, 64 KiB", throughput_64k},
    {"throughput, 1 MiB", throughput_1m}, {"throughput, 64 B in rows of 64", throughput_rows},
};

int main(int argument_count, char **arguments)
{
    start_server();
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
