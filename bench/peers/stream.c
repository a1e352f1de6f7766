/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the throughput and latency of another streaming system.
 *
 * Each connection keeps a window of records in flight. Only acknowledged records count, and the
 * first second is excluded. bench/run --row=streams starts the server and sets these variables:
 *
 *   PYRALOG_PEER=redis    or nats, rabbit
 *   PYRALOG_PEER_PORT=6379
 */
#include "peers/stream.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/parse.h"

enum {
    LINKS_MAX = 64,
    WAIT_MS = 60000,
    PIECE = 100, /* Records per send in the bulk case. */
    READ_RECORDS = 1000000,
};

#define RESPONSE_SPACE ((size_t)4 * MIB)
#define WARM_NS        UINT64_C(1000000000)

struct load {
    uint32_t links;
    uint32_t window; /* Records in flight per connection. */
    uint32_t piece;  /* Records per send. */
};

struct run {
    const struct stream_peer *peer;
    struct load load;
    struct histogram *latency;
    uint64_t counted_from_ns;
    uint64_t acked; /* Records acknowledged since counted_from_ns. */
    struct stream_link links[LINKS_MAX];
    uint64_t sent_ns[LINKS_MAX][STREAM_WINDOW_MAX];
};

/* -- A connection -- */

const uint8_t *stream_value(void)
{
    static const uint8_t value[STREAM_VALUE_BYTES] = "a record of a hundred bytes";
    return value;
}

uint8_t *stream_put_line(uint8_t *at)
{
    memcpy(at, stream_value(), STREAM_VALUE_BYTES);
    at[STREAM_VALUE_BYTES] = '\r';
    at[STREAM_VALUE_BYTES + 1] = '\n';
    return at + STREAM_VALUE_BYTES + 2;
}

void stream_send(const struct stream_link *link, const void *data, size_t bytes)
{
    const uint8_t *from = data;
    for (size_t sent = 0; sent < bytes;) {
        ssize_t count = send(link->fd, from + sent, bytes - sent, MSG_NOSIGNAL);
        if (count <= 0) {
            bench_fail("send: %s", strerror(errno));
        }
        sent += (size_t)count;
    }
}

void stream_send_text(const struct stream_link *link, const char *format, ...)
{
    char text[KIB];
    va_list arguments;
    va_start(arguments, format);
    int bytes = vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    ASSERT(bytes > 0);
    ASSERT((size_t)bytes < sizeof text);
    stream_send(link, text, (size_t)bytes);
}

struct bytes stream_receive(struct stream_link *link)
{
    if (link->used > 0) {
        memmove(link->responses, link->responses + link->used, link->received_bytes - link->used);
        link->received_bytes -= link->used;
        link->used = 0;
    }
    if (link->received_bytes == RESPONSE_SPACE) {
        bench_fail("a response is larger than %zu bytes", RESPONSE_SPACE);
    }
    ssize_t count = recv(link->fd, link->responses + link->received_bytes,
                         RESPONSE_SPACE - link->received_bytes, 0);
    if (count <= 0) {
        bench_fail("no response: %s",
                   count == 0 ? "the server has closed the connection" : strerror(errno));
    }
    link->received_bytes += (size_t)count;
    return (struct bytes){link->responses, link->received_bytes};
}

struct bytes stream_need(struct stream_link *link, size_t bytes)
{
    while (link->received_bytes - link->used < bytes) {
        (void)stream_receive(link);
    }
    return (struct bytes){link->responses + link->used, link->received_bytes - link->used};
}

struct bytes stream_line(struct stream_link *link)
{
    struct bytes received = stream_need(link, 1);
    const uint8_t *end = memchr(received.data, '\n', received.count);
    while (!end) {
        (void)stream_receive(link);
        received = stream_need(link, 1);
        end = memchr(received.data, '\n', received.count);
    }
    size_t bytes = (size_t)(end - received.data);
    link->used += bytes + 1;
    return (struct bytes){received.data, bytes > 0 ? bytes - 1 : 0};
}

uint64_t stream_number(struct bytes text)
{
    uint64_t number = 0;
    for (size_t at = 0; at < text.count && text.data[at] >= '0' && text.data[at] <= '9'; at++) {
        number = number * 10 + (uint64_t)(text.data[at] - '0');
    }
    return number;
}

static void link_open(const struct stream_peer *peer, struct stream_link *link, uint32_t number)
{
    const char *port = getenv("PYRALOG_PEER_PORT");
    int64_t value = 0;
    struct pyr_error error;
    bench_must(parse_number(port ? port : "", (struct parse_range){1, UINT16_MAX}, &value, &error),
               &error, "PYRALOG_PEER_PORT");
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_port = htons((uint16_t)value),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const struct timeval patience = {.tv_sec = WAIT_MS / 1000};
    int on = 1;
    *link = (struct stream_link){.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0),
                                 .number = number,
                                 .responses = malloc(RESPONSE_SPACE),
                                 .out = malloc((size_t)STREAM_WINDOW_MAX * STREAM_RECORD_BYTES)};
    if (!link->responses || !link->out) {
        bench_fail("no memory for connection %u", number);
    }
    if (link->fd < 0 || connect(link->fd, (const struct sockaddr *)&to, sizeof to) != 0 ||
        setsockopt(link->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
        setsockopt(link->fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience) != 0) {
        bench_fail("port %s: %s", port, strerror(errno));
    }
    peer->handshake(link);
}

static void link_close(struct stream_link *link)
{
    (void)close(link->fd);
    free(link->responses);
    free(link->out);
}

/* -- Appending -- */

/* Fill the window, in multiples of the send size. */
static void send_more(struct run *run, struct stream_link *link)
{
    uint64_t space = run->load.window - (link->sent - link->acked);
    uint32_t count = (uint32_t)(space / run->load.piece) * run->load.piece;
    if (count == 0) {
        return;
    }
    uint64_t now_ns = bench_now_ns();
    for (uint32_t index = 0; index < count; index++) {
        run->sent_ns[link->number][(link->sent + index) % STREAM_WINDOW_MAX] = now_ns;
    }
    size_t bytes = run->peer->put(link, link->out, link->sent, count);
    ASSERT(bytes <= (size_t)count * STREAM_RECORD_BYTES);
    link->sent += count;
    stream_send(link, link->out, bytes);
}

/* Record that the next @count records of @link were acknowledged at @now_ns. */
static void record_acks(struct run *run, struct stream_link *link, uint32_t count, uint64_t now_ns)
{
    bool is_counted = now_ns >= run->counted_from_ns;
    for (uint32_t index = 0; index < count && is_counted; index++) {
        uint64_t place = (link->acked + index) % STREAM_WINDOW_MAX;
        histogram_record(run->latency, now_ns - run->sent_ns[link->number][place], 1);
    }
    run->acked += is_counted ? count : 0;
    link->acked += count;
    ASSERT(link->acked <= link->sent);
}

/* Receive and handle all complete responses. */
static void receive_responses(struct run *run, struct stream_link *link)
{
    struct bytes received = stream_receive(link);
    uint64_t now_ns = bench_now_ns();
    size_t bytes = 0;
    do {
        uint32_t acked = 0;
        bytes = run->peer->parse_response(
            link, (struct bytes){received.data + link->used, received.count - link->used}, &acked);
        link->used += bytes;
        record_acks(run, link, acked, now_ns);
    } while (bytes > 0);
}

/* Handle the responses on each readable connection, and refill its window. */
static void handle_readable(struct run *run, const struct pollfd *pollers)
{
    for (uint32_t index = 0; index < run->load.links; index++) {
        if (pollers[index].revents != 0) {
            receive_responses(run, &run->links[index]);
            send_more(run, &run->links[index]);
        }
    }
}

static void links_serve(struct run *run, uint64_t end_ns, uint64_t records_max)
{
    struct pollfd pollers[LINKS_MAX];
    for (uint32_t index = 0; index < run->load.links; index++) {
        pollers[index] = (struct pollfd){.fd = run->links[index].fd, .events = POLLIN};
        send_more(run, &run->links[index]);
    }
    while (bench_now_ns() < end_ns && run->links[0].acked < records_max) {
        if (poll(pollers, run->load.links, WAIT_MS) <= 0) {
            bench_fail("no response within %d ms", WAIT_MS);
        }
        handle_readable(run, pollers);
    }
}

static const struct stream_peer *peer_chosen(void)
{
    enum { PEERS = 3 };
    static const struct stream_peer *const peers[PEERS] = {&stream_redis, &stream_nats,
                                                           &stream_rabbit};
    const char *name = getenv("PYRALOG_PEER");
    for (size_t index = 0; name && index < PEERS; index++) {
        if (strcmp(peers[index]->name, name) == 0) {
            return peers[index];
        }
    }
    bench_fail("PYRALOG_PEER is not redis, nats or rabbit: bench/run --row=streams sets it");
}

/* Open all connections of @load and create the stream. */
static struct run *run_open(struct load load)
{
    static struct run run;
    run = (struct run){.peer = peer_chosen(),
                       .load = load,
                       .latency = bench_histogram(),
                       .counted_from_ns = UINT64_MAX};
    for (uint32_t index = 0; index < load.links; index++) {
        link_open(run.peer, &run.links[index], index);
        if (index == 0 && run.peer->create) {
            run.peer->create(&run.links[0]);
        }
        if (run.peer->declare) {
            run.peer->declare(&run.links[index]);
        }
    }
    return &run;
}

static void run_close(struct run *run)
{
    for (uint32_t index = 0; index < run->load.links; index++) {
        link_close(&run->links[index]);
    }
    free(run->latency);
}

static void measure(const char *name, const struct bench_options *options, struct load load)
{
    struct run *run = run_open(load);
    links_serve(run, bench_now_ns() + WARM_NS, UINT64_MAX);
    run->counted_from_ns = bench_begin();
    links_serve(run, run->counted_from_ns + (uint64_t)(options->seconds * 1e9), UINT64_MAX);
    uint64_t span_ns = bench_end(run->counted_from_ns);
    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(run->acked, span_ns),
                                       .unit = "records/s",
                                       .latency = run->latency});
    run_close(run);
}

/* -- Cases -- */

static void one(const char *name, const struct bench_options *options)
{
    measure(name, options, (struct load){.links = 1, .window = 1, .piece = 1});
}

static void many(const char *name, const struct bench_options *options)
{
    measure(name, options, (struct load){.links = LINKS_MAX, .window = 1, .piece = 1});
}

static void bulk(const char *name, const struct bench_options *options)
{
    measure(name, options, (struct load){.links = 1, .window = 8000, .piece = PIECE});
}

/* Read a million records again and again. */
static void sequential(const char *name, const struct bench_options *options)
{
    struct run *run = run_open((struct load){.links = 1, .window = 8000, .piece = PIECE});
    links_serve(run, UINT64_MAX, READ_RECORDS);
    uint64_t records = 0;
    uint64_t begin_ns = bench_begin();
    uint64_t end_ns = begin_ns + (uint64_t)(options->seconds * 1e9);
    while (bench_now_ns() < end_ns) {
        struct stream_link reader;
        link_open(run->peer, &reader, 1);
        uint64_t bytes = run->peer->read(&reader, READ_RECORDS);
        if (bytes < (uint64_t)READ_RECORDS * STREAM_VALUE_BYTES) {
            bench_fail("read %lu bytes, not all that were appended", (unsigned long)bytes);
        }
        link_close(&reader);
        records += READ_RECORDS;
    }
    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(records, bench_end(begin_ns)),
                                       .unit = "records/s"});
    run_close(run);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"1 producer", one},
        {"64 producers", many},
        {"8000 records in flight", bulk},
        {"sequential read", sequential},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
