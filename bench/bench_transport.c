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
#include "transport/transport.h"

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
static struct transport *fars[CARRIERS];
static struct transport_buffer *far_ack;

static void far_on_frame(void *ctx,
                         const struct transport_from *from,
                         struct transport_buffer *frame)
{
    struct transport **far = ctx;
    if (frame->data[4] != SINK) {
        struct transport_buffer *answer = frame->data[4] == ACK ? far_ack : frame;
        enum pyr_err err = transport_answer(*far, from->connection, TRANSPORT_BULK, answer);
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
static void far_plain_serve(int fd, uint8_t *frame)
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
        if (frame[4] == ACK && !socket_write(fd, far_ack->data, ACK_BYTES)) {
            return;
        }
    }
}

static void *far_plain(void *arg)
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
        far_plain_serve(fd, frame);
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
                              enum transport_carrier carrier)
{
    struct io *io = NULL;
    struct transport *transport = NULL;
    struct pyr_error error;
    bench_must(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, &error), &error,
               "io");
    struct transport_options options = {.io = io,
                                        .carrier = carrier,
                                        .callbacks = {.ctx = ctx, .on_frame = on_frame}};
    bench_must(transport_create(&options, &transport, &error), &error, "transport");
    return transport;
}

/* Write the listening addresses to @port_fd, then serve until @until_fd is closed. */
static _Noreturn void far_run(int port_fd, int until_fd)
{
    int listener = -1;
    pthread_t thread;
    char text[300];
    struct pyr_error error;
    uint16_t port = plain_listen(&listener);
    for (uint32_t i = 0; i < CARRIERS; i++) {
        fars[i] = make(far_on_frame, &fars[i], TRANSPORT_CARRIER_NNG + i);
        bench_must(transport_listen(fars[i], TRANSPORT_CLIENT, "127.0.0.1:0", &error), &error,
                   "listen");
    }
    far_ack = transport_buffer_acquire(fars[0], ACK_BYTES);
    memset(far_ack->data, ACK, ACK_BYTES);
    put_le32(far_ack->data, ACK_BYTES - 4);
    if (pthread_create(&thread, NULL, far_plain, &listener) != 0) {
        bench_fail("cannot create a thread");
    }
    int count = snprintf(text, sizeof text, "%u %s %s\n", port,
                         transport_address(fars[0], TRANSPORT_CLIENT),
                         transport_address(fars[1], TRANSPORT_CLIENT));
    (void)socket_write(port_fd, (const uint8_t *)text, (size_t)count);
    (void)close(port_fd);
    while (read(until_fd, text, 1) > 0) {
    }
    _exit(0);
}

/* -- Client process -- */

struct near {
    int plain; /* The plain TCP socket. */
    struct transport *transport;
    struct connection_id id;
    struct transport_buffer *frame; /* The frame that both methods send. */
    bool gathers;                   /* The transport may coalesce writes. */
    sem_t is_done;

    /* Used by the callback during round trips. */
    uint64_t sent_ns;
    uint64_t until_ns;
    struct histogram *latency;
};

static void near_send(struct near *near, struct transport_buffer *frame)
{
    enum pyr_err err = near->gathers
                           ? transport_answer_soon(near->transport, near->id, TRANSPORT_BULK, frame)
                           : transport_answer(near->transport, near->id, TRANSPORT_BULK, frame);
    if (err != PYR_OK) {
        bench_fail("the connection is closed or its send queue is full");
    }
}

static void near_on_frame(void *ctx,
                          const struct transport_from *from,
                          struct transport_buffer *frame)
{
    struct near *near = ctx;
    uint64_t now_ns = bench_now_ns();
    bool is_ack = frame->data[4] == ACK;
    (void)from;

    transport_buffer_release(frame);
    if (is_ack) {
        (void)sem_post(&near->is_done);
        return;
    }
    histogram_record(near->latency, now_ns - near->sent_ns, 1);
    if (now_ns >= near->until_ns) {
        (void)sem_post(&near->is_done);
        return;
    }
    near->sent_ns = bench_now_ns();
    near_send(near, near->frame);
}

/* The listening addresses that the server process reported. */
static char far_ports[300];

/* Fork the server process. Call this before creating threads. */
static void far_begin(void)
{
    int ports[2];
    int until[2];
    if (pipe(ports) != 0 || pipe(until) != 0) {
        bench_fail("cannot create a pipe");
    }
    if (fork() == 0) {
        (void)close(until[1]);
        far_run(ports[1], until[0]);
    }
    (void)close(ports[1]);
    (void)close(until[0]);
    size_t count = 0;
    while (count < sizeof far_ports - 1 && read(ports[0], far_ports + count, 1) == 1) {
        count++;
    }
    far_ports[strcspn(far_ports, "\n")] = 0;
    (void)close(ports[0]);
}

/* Connect to the server by plain TCP and by the transport, to send frames of @bytes. */
static struct near *near_begin(enum transport_carrier carrier, size_t bytes)
{
    struct pyr_error error;
    struct near *near = calloc(1, sizeof *near);
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int on = 1;
    const char *first = strchr(far_ports, ' ');
    const char *second = first ? strchr(first + 1, ' ') : NULL;
    char address[sizeof far_ports];
    if (!second) {
        bench_fail("the other process did not start");
    }
    (void)snprintf(address, sizeof address, "%s",
                   (carrier == TRANSPORT_CARRIER_NNG ? first : second) + 1);
    address[strcspn(address, " ")] = 0;
    to.sin_port = htons((uint16_t)strtoul(far_ports, NULL, 10));
    near->plain = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (connect(near->plain, (struct sockaddr *)&to, sizeof to) != 0) {
        bench_fail("cannot connect to the server process");
    }
    (void)setsockopt(near->plain, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    (void)sem_init(&near->is_done, 0, 0);
    near->transport = make(near_on_frame, near, carrier);
    bench_must(transport_connect(near->transport, address, 10000, &near->id, &error), &error,
               "connect");
    near->frame = transport_buffer_acquire(near->transport, bytes);
    memset(near->frame->data, SINK, bytes);
    put_le32(near->frame->data, (uint32_t)bytes - 4);
    return near;
}

/* Close the connections, so that the server is idle for the next case. */
static void near_end(struct near *near)
{
    (void)close(near->plain);
    transport_buffer_release(near->frame);
    transport_destroy(near->transport);
    free(near);
}

/* -- The cases -- */

/* Time round trips on the plain socket for one round. */
static void plain_trips(struct near *near, uint8_t *back, struct histogram *latency)
{
    uint32_t bytes = near->frame->count;
    uint64_t sent_ns = bench_now_ns();
    uint64_t until_ns = sent_ns + TURN_NS;

    while (sent_ns < until_ns) {
        if (!socket_write(near->plain, near->frame->data, bytes) ||
            !socket_read(near->plain, back, bytes)) {
            bench_fail("the plain connection is gone");
        }
        histogram_record(latency, bench_now_ns() - sent_ns, 1);
        sent_ns = bench_now_ns();
    }
}

static void round_trip(const char *name,
                       const struct bench_options *options,
                       enum transport_carrier carrier,
                       size_t bytes)
{
    struct near *near = near_begin(carrier, bytes);
    struct histogram *plain = bench_histogram();
    uint8_t *back = bench_memory(2 * MIB);
    near->latency = bench_histogram();
    near->frame->data[4] = ECHO;

    uint64_t start_ns = bench_begin();
    uint64_t end_ns = start_ns + (uint64_t)(options->seconds * 1e9);
    while (bench_now_ns() < end_ns) {
        plain_trips(near, back, plain);
        near->until_ns = bench_now_ns() + TURN_NS;
        near->sent_ns = bench_now_ns();
        near_send(near, near->frame);
        (void)sem_wait(&near->is_done);
    }
    (void)bench_end(start_ns);
    bench_print(&(struct bench_figure){
        .name = name,
        .value = (double)histogram_percentile(near->latency, 50) / 1e3,
        .unit = "us",
        .latency = near->latency,
        .against = "plain TCP",
        .against_value = (double)histogram_percentile(plain, 50) / 1e3,
    });
    free(back);
    free(plain);
    free(near->latency);
    near_end(near);
}

/* Send @count frames by the plain socket and wait until the last has arrived. */
static uint64_t plain_turn(struct near *near, uint32_t count)
{
    uint8_t back[ACK_BYTES];
    uint64_t start_ns = bench_now_ns();
    uint32_t bytes = near->frame->count;

    for (uint32_t i = 0; i < count; i++) {
        near->frame->data[4] = i + 1 < count ? SINK : ACK;
        if (!socket_write(near->plain, near->frame->data, bytes)) {
            bench_fail("the plain connection is gone");
        }
    }
    if (!socket_read(near->plain, back, sizeof back)) {
        bench_fail("the plain connection is gone");
    }
    return bench_now_ns() - start_ns;
}

/* Send @count frames through the transport, requesting periodic acknowledgements, and wait for the
 * last. */
static uint64_t near_turn(struct near *near, uint32_t count, struct transport_buffer *marked)
{
    uint64_t start_ns = bench_now_ns();
    uint32_t stride = FLIGHT_BYTES / near->frame->count;
    uint32_t waiting = 0;

    for (uint32_t i = 1; i <= count; i++) {
        bool is_marked = i % stride == 0 || i == count;
        near_send(near, is_marked ? marked : near->frame);
        waiting += is_marked;
        if (i % ROW == 0 || is_marked) {
            transport_flush(near->transport);
        }
        if (waiting > FLIGHTS) {
            (void)sem_wait(&near->is_done);
            waiting--;
        }
    }
    for (; waiting > 0; waiting--) {
        (void)sem_wait(&near->is_done);
    }
    return bench_now_ns() - start_ns;
}

/* Measure one-way throughput with frames of @bytes, sent singly or coalesced. */
static void throughput(const char *name,
                       const struct bench_options *options,
                       size_t bytes,
                       bool is_in_rows)
{
    struct near *near = near_begin(TRANSPORT_CARRIER_SOCKET, bytes);
    near->gathers = is_in_rows;
    uint32_t count = TURN_BYTES / (uint32_t)bytes;
    uint64_t plain_ns = 0;
    uint64_t near_ns = 0;
    uint64_t frames = 0;
    count = count < FRAMES_MAX ? count : FRAMES_MAX;
    struct transport_buffer *marked = transport_buffer_acquire(near->transport, bytes);
    memcpy(marked->data, near->frame->data, bytes);
    marked->data[4] = ACK;

    uint64_t start_ns = bench_begin();
    uint64_t end_ns = start_ns + (uint64_t)(options->seconds * 1e9);
    while (bench_now_ns() < end_ns) {
        plain_ns += plain_turn(near, count);
        near->frame->data[4] = SINK;
        near_ns += near_turn(near, count, marked);
        frames += count;
    }
    (void)bench_end(start_ns);
    bench_print(&(struct bench_figure){
        .name = name,
        .value = bench_rate(frames * bytes, near_ns),
        .unit = "bytes/s",
        .against = "plain TCP",
        .against_value = bench_rate(frames * bytes, plain_ns),
    });
    transport_buffer_release(marked);
    near_end(near);
}

#define CASES(suffix, bytes)                                                               \
    static void round_trip_##suffix(const char *name, const struct bench_options *options) \
    {                                                                                      \
        round_trip(name, options, TRANSPORT_CARRIER_SOCKET, bytes);                        \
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
    round_trip(name, options, TRANSPORT_CARRIER_NNG, 64);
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
    far_begin();
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
