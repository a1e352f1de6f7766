/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What throughput and latency do a node's clients see?
 *
 * Connections to one log's leader each keep some batches in flight, and send another after each
 * response. One thread drives them all, to leave the CPU to the node. A single producer on one
 * node is compared with one durable write plus one round trip. Other cases also run against a bare
 * server or replicator (bare.h). The first second is not counted, and each response's durable
 * replica count is checked.
 *
 * bench/cluster/nodes.py starts the nodes and sets these variables:
 *
 *   PYRALOG_NODE=127.0.0.1:9192    the leader
 *   PYRALOG_LOG=<32 hex digits>    the partition's log id
 *   PYRALOG_SHARD_KEY=123          the partition's shard key
 *   PYRALOG_PROCESSES=11,12,13     the process ids of the nodes
 *   PYRALOG_COPIES=3               the number of replicas on this device
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "cluster/bare.h"
#include "common/bench.h"
#include "common/device.h"
#include "record/builder.h"
#include "wire/messages.h"

enum {
    CLIENTS_MAX = 64,
    WINDOW = 8,
    VALUE_BYTES = 100,
    BATCH_SPACE = 160 * KIB,
    RESPONSE_SPACE = 8 * KIB,
    SETTLE_SECONDS = 3, /* The write cache reaches the segments within this time. */
    ACKS_ALL = 2,
    TIMEOUT_MS = 30000,
    HEX = 16,
    PINGS = 2000,
    WRITES = 500,
    WRITE_BYTES = 4096,
};

#define NS_A_MS     UINT64_C(1000000)
#define NS_A_SECOND UINT64_C(1000000000)
#define WARM_NS     NS_A_SECOND

/* The workload of a case. */
struct load {
    uint32_t clients;
    uint32_t records; /* Records per batch. */
    uint32_t window;  /* Batches in flight per connection. */
    uint64_t pace_ns; /* Interval between a connection's batches; 0 sends after each response. */
};

/* One connection. A request's correlation id is its index in sent_ns. */
struct client {
    int fd;
    struct log_id log;
    uint32_t shard_key;
    size_t received_bytes; /* Bytes in the receive buffer. */
    uint64_t sent_ns[WINDOW];
    uint64_t due_ns;   /* When rate-limited: the scheduled time of the next batch. */
    bool is_idle;      /* No request is in flight. */
    size_t send_bytes; /* Bytes in the send buffer. */
    uint8_t responses[RESPONSE_SPACE];
    uint8_t requests[BATCH_SPACE + KIB];
};

struct run {
    struct bytes batch;
    uint64_t pace_ns;
    struct histogram *latency;
    uint64_t counted_from_ns;
    uint64_t response_count; /* Responses since counted_from_ns. */
    uint64_t pongs;
    struct client clients[CLIENTS_MAX];
};

static uint64_t responses_total; /* Includes those that arrive during a warm-up. */

static void set_partition(struct client *client)
{
    const char *digits = bench_setting("PYRALOG_LOG");
    if (strlen(digits) != 2 * sizeof client->log.value) {
        bench_fail("PYRALOG_LOG: '%s' is not a log id", digits);
    }
    for (size_t at = 0; at < sizeof client->log.value; at++) {
        const char pair[] = {digits[2 * at], digits[2 * at + 1], '\0'};
        client->log.value[at] = (uint8_t)strtoul(pair, nullptr, HEX);
    }
    client->shard_key = (uint32_t)strtoul(bench_setting("PYRALOG_SHARD_KEY"), nullptr, 10);
}

/* Connect to @address, "127.0.0.1:9192". */
static int connect_to(const char *address)
{
    char host[INET_ADDRSTRLEN] = "";
    const char *port = strrchr(address, ':');
    if (!port || (size_t)(port - address) >= sizeof host) {
        bench_fail("PYRALOG_NODE: '%s' is not host:port", address);
    }
    memcpy(host, address, (size_t)(port - address));
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_port = htons((uint16_t)strtoul(port + 1, nullptr, 10))};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int on = 1;
    if (fd < 0 || inet_pton(AF_INET, host, &to.sin_addr) != 1 ||
        connect(fd, (const struct sockaddr *)&to, sizeof to) != 0 ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0) {
        bench_fail("%s: %s", address, strerror(errno));
    }
    return fd;
}

/* Add @message, whose payload is at most BATCH_SPACE bytes, to the send buffer of @client. */
static void queue_message(struct client *client, const struct wire_message *message)
{
    struct pyr_error error;
    size_t bytes = 0;
    ASSERT(client->send_bytes + KIB + message->payload.count <= sizeof client->requests);
    bench_must(wire_encode(message, (struct bytes_mut){client->requests + client->send_bytes, KIB},
                           &bytes, &error),
               &error, "encode");
    if (message->payload.count > 0) {
        memcpy(client->requests + client->send_bytes + bytes, message->payload.data,
               message->payload.count);
    }
    client->send_bytes += bytes + message->payload.count;
}

static void send_all(struct client *client)
{
    for (size_t sent = 0; sent < client->send_bytes;) {
        ssize_t count =
            send(client->fd, client->requests + sent, client->send_bytes - sent, MSG_NOSIGNAL);
        if (count < 0) {
            bench_fail("send: %s", strerror(errno));
        }
        sent += (size_t)count;
    }
    client->send_bytes = 0;
}

static void issue_request(struct run *run, struct client *client, uint64_t slot)
{
    struct wire_message message = {.version = WIRE_VERSION_MIN,
                                   .shard = client->shard_key,
                                   .correlation = slot};
    client->sent_ns[slot] = bench_now_ns();
    message.kind = WIRE_PRODUCE;
    message.payload = run->batch;
    message.as.produce = (struct wire_produce){.log = client->log,
                                               .acks = ACKS_ALL,
                                               .timeout_ms = TIMEOUT_MS,
                                               .token = -1,
                                               .expected_end = -1};
    queue_message(client, &message);
    send_all(client);
}

/* Return whether @message is a produce response. Exit if it reports a failure. */
static bool is_response(const struct wire_message *message)
{
    const struct wire_produce_response *response = &message->as.produce_response;
    if (message->kind != WIRE_PRODUCE_RESPONSE) {
        return false;
    }
    if (response->error != PYR_OK || response->replicas_durable == 0) {
        bench_fail("produce: error %d, %u durable copies: %.*s", (int)response->error,
                   response->replicas_durable, (int)response->message.count,
                   (const char *)response->message.data);
    }
    return true;
}

/* Count the response in @frame and issue the next request. */
static void handle_response(struct run *run, struct client *client, struct bytes frame)
{
    struct wire_arena space = {0};
    struct wire_message message;
    struct pyr_error error;
    bench_must(wire_decode(frame, &space, &message, &error), &error, "decode");
    run->pongs += message.kind == WIRE_PONG;
    if (!is_response(&message)) {
        return; /* A response to the hello or to a ping. */
    }
    ASSERT(message.correlation < WINDOW);
    client->is_idle = true;
    responses_total++;
    uint64_t now_ns = bench_now_ns();
    if (now_ns >= run->counted_from_ns) {
        histogram_record(run->latency, now_ns - client->sent_ns[message.correlation], 1);
        run->response_count++;
    }
    if (run->pace_ns == 0) {
        issue_request(run, client, message.correlation);
    }
}

/* Receive and handle all complete responses. */
static void receive_responses(struct run *run, struct client *client)
{
    ssize_t count = recv(client->fd, client->responses + client->received_bytes,
                         RESPONSE_SPACE - client->received_bytes, 0);
    if (count <= 0) {
        bench_fail("the node has closed the connection: %s", strerror(errno));
    }
    client->received_bytes += (size_t)count;
    size_t at = 0;
    while (client->received_bytes - at >= sizeof(uint32_t)) {
        uint32_t rest = 0;
        memcpy(&rest, client->responses + at, sizeof rest);
        size_t bytes = sizeof rest + rest;
        if (bytes > client->received_bytes - at) {
            break;
        }
        if (rest > 0) { /* An empty frame is a keepalive. */
            handle_response(run, client, (struct bytes){client->responses + at, bytes});
        }
        at += bytes;
    }
    memmove(client->responses, client->responses + at, client->received_bytes - at);
    client->received_bytes -= at;
}

/* Build a batch of @records records in static memory. */
static struct bytes batch_of(uint32_t records)
{
    static uint8_t memory[BATCH_SPACE];
    static const uint8_t value[VALUE_BYTES] = "a record of a hundred bytes";
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    struct builder builder;
    struct pyr_error error;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    for (uint32_t index = 0; index < records; index++) {
        struct record record = {.timestamp = (int64_t)now.tv_sec * 1000,
                                .value = {value, sizeof value}};
        bench_must(builder_add(&builder, &record, &error), &error, "batch");
    }
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    struct bytes_mut batch = builder_seal(&builder, &stamp);
    return (struct bytes){batch.data, batch.count};
}

/* Send the batches that are due, and return the time until the next one. Latency is measured from
 * the scheduled time. */
static uint64_t send_due_batches(struct run *run, uint32_t count)
{
    uint64_t now_ns = bench_now_ns();
    uint64_t next_ns = now_ns + WARM_NS;
    for (uint32_t index = 0; index < count; index++) {
        struct client *client = &run->clients[index];
        if (client->is_idle && client->due_ns <= now_ns) {
            client->is_idle = false;
            issue_request(run, client, 0);
            client->sent_ns[0] = client->due_ns;
            client->due_ns += run->pace_ns;
        }
        next_ns = client->is_idle && client->due_ns < next_ns ? client->due_ns : next_ns;
    }
    return next_ns > now_ns ? next_ns - now_ns : 0;
}

static void poll_clients(struct run *run, int epoll, uint32_t count)
{
    struct epoll_event events[CLIENTS_MAX];
    uint64_t wait_ns =
        run->pace_ns > 0 ? send_due_batches(run, count) : (uint64_t)TIMEOUT_MS * NS_A_MS;
    const struct timespec wait = {.tv_sec = (time_t)(wait_ns / NS_A_SECOND),
                                  .tv_nsec = (long)(wait_ns % NS_A_SECOND)};
    int ready = epoll_pwait2(epoll, events, CLIENTS_MAX, &wait, nullptr);
    if (ready <= 0 && run->pace_ns == 0) {
        bench_fail("no response within %d ms", TIMEOUT_MS);
    }
    for (int index = 0; index < ready; index++) {
        receive_responses(run, events[index].data.ptr);
    }
}

static void clients_serve(struct run *run, const struct load *load, uint64_t end_ns)
{
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    for (uint32_t index = 0; index < load->clients; index++) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &run->clients[index]};
        if (epoll_ctl(epoll, EPOLL_CTL_ADD, run->clients[index].fd, &event) != 0) {
            bench_fail("epoll: %s", strerror(errno));
        }
    }
    while (bench_now_ns() < end_ns) {
        poll_clients(run, epoll, load->clients);
    }
    (void)close(epoll);
}

static void client_open(struct run *run, uint32_t index)
{
    run->clients[index].fd = connect_to(bench_setting("PYRALOG_NODE"));
    queue_message(&run->clients[index],
                  &(struct wire_message){
                      .kind = WIRE_CLIENT_HELLO,
                      .version = WIRE_VERSION_MIN,
                      .as.client_hello = {.version_min = 1, .version_max = WIRE_VERSION_MIN}});
    send_all(&run->clients[index]);
}

/* Run @load and return the acknowledged records per second. Record each batch's latency in
 * @latency. */
static double load_run(const struct bench_options *options,
                       struct load load,
                       struct histogram *latency)
{
    static struct run run;
    memset(&run, 0, sizeof run); /* A compound literal of this size would overflow the stack. */
    run.batch = batch_of(load.records);
    run.pace_ns = load.pace_ns;
    run.latency = latency;
    run.counted_from_ns = UINT64_MAX;
    for (uint32_t index = 0; index < load.clients; index++) {
        client_open(&run, index);
        set_partition(&run.clients[index]);
        run.clients[index].due_ns = bench_now_ns() + load.pace_ns * index / load.clients;
        run.clients[index].is_idle = true;
        for (uint32_t slot = 0; slot < load.window && load.pace_ns == 0; slot++) {
            issue_request(&run, &run.clients[index], slot);
        }
    }
    uint64_t span_ns = (uint64_t)(options->seconds * 1e9);
    clients_serve(&run, &load, bench_now_ns() + WARM_NS);
    run.counted_from_ns = bench_begin();
    clients_serve(&run, &load, run.counted_from_ns + span_ns);
    span_ns = bench_end(run.counted_from_ns);
    for (uint32_t index = 0; index < load.clients; index++) {
        (void)close(run.clients[index].fd);
    }
    return bench_rate(run.response_count * load.records, span_ns);
}

static void measure(const char *name, const struct bench_options *options, struct load load)
{
    struct histogram *latency = bench_histogram();
    double rate = load_run(options, load, latency);
    bench_print(&(struct bench_result){.name = name,
                                       .value = rate,
                                       .unit = "records/s",
                                       .sync = "always",
                                       .latency = latency});
    free(latency);
}

/* -- Cases -- */

/* Return the median ping round-trip time. */
static uint64_t ping_ns(void)
{
    static struct run run;
    struct client *client = &run.clients[0];
    struct histogram *times = bench_histogram();
    client_open(&run, 0);
    for (int count = 0; count < PINGS; count++) {
        uint64_t begin_ns = bench_now_ns();
        queue_message(client,
                      &(struct wire_message){.kind = WIRE_PING, .version = WIRE_VERSION_MIN});
        send_all(client);
        run.pongs = 0;
        while (run.pongs == 0) {
            receive_responses(&run, client);
        }
        histogram_record(times, bench_now_ns() - begin_ns, 1);
    }
    uint64_t median_ns = histogram_percentile(times, 50);
    (void)close(client->fd);
    free(times);
    return median_ns;
}

/* Return the median time of a durable write to the device. */
static uint64_t write_ns(const struct bench_options *options)
{
    struct device device;
    struct histogram *times = bench_histogram();
    device_open(&device, options);
    for (int count = 0; count < WRITES; count++) {
        histogram_record(times, device_write(&device, WRITE_BYTES), 1);
    }
    uint64_t found_ns = histogram_percentile(times, 50);
    device_close(&device, options);
    free(times);
    return found_ns;
}

static const struct load one_producer = {.clients = 1, .records = 1, .window = 1};

static void one(const char *name, const struct bench_options *options)
{
    struct histogram *latency = bench_histogram();
    struct bench_result figure = {.name = name,
                                  .unit = "records/s",
                                  .sync = "always",
                                  .latency = latency};
    figure.value = load_run(options, one_producer, latency);
    bench_print(&figure);
    figure.name = "1 producer, p50";
    figure.value = (double)histogram_percentile(latency, 50) / 1e3;
    figure.unit = "us";
    if (strcmp(bench_setting("PYRALOG_COPIES"), "1") == 0) {
        figure.against = "device write + round trip";
        figure.against_value = (double)(write_ns(options) + ping_ns()) / 1e3;
    }
    bench_print(&figure);
    free(latency);
}

static void one_latency(const char *name, const struct bench_options *options)
{
    struct histogram *latency = bench_histogram();
    (void)load_run(options, one_producer, latency);
    bench_print(&(struct bench_result){.name = name,
                                       .value = (double)histogram_percentile(latency, 50) / 1e3,
                                       .unit = "us"});
    free(latency);
}

/* Print the number of all appended records, for system_calls.py. */
static void count_records(const char *name, const struct bench_options *options, uint64_t pace_ns)
{
    struct histogram *latency = bench_histogram();
    struct load load = one_producer;
    load.pace_ns = pace_ns;
    (void)load_run(options, load, latency);
    bench_print(
        &(struct bench_result){.name = name, .value = (double)responses_total, .unit = "records"});
    free(latency);
}

static void one_count(const char *name, const struct bench_options *options)
{
    count_records(name, options, 0);
}

/* This pace keeps the nodes from going idle, so their timers run as under load. */
static void one_slow_count(const char *name, const struct bench_options *options)
{
    count_records(name, options, 12 * NS_A_MS);
}

static void many(const char *name, const struct bench_options *options)
{
    measure(name, options, (struct load){.clients = CLIENTS_MAX, .records = 1, .window = 1});
}

static void batches(const char *name, const struct bench_options *options)
{
    measure(name, options, (struct load){.clients = 1, .records = 100, .window = WINDOW});
}

static void large_batches(const char *name, const struct bench_options *options)
{
    const struct load load = {.clients = 1, .records = 1000, .window = WINDOW};
    measure(name, options, load);
}

/* Run @run_case against the minimal processes of bare.h, for an upper bound. */
static void run_bare(const char *name,
                     const struct bench_options *options,
                     void (*run_case)(const char *name, const struct bench_options *options),
                     bool writes_new_blocks)
{
    struct bare bare = {.replicas = strstr(name, "replicator") ? BARE_REPLICAS_MAX : 1,
                        .writes_new_blocks = writes_new_blocks};
    bare_start(&bare, options);
    if (setenv("PYRALOG_NODE", bare.address, 1) != 0 ||
        setenv("PYRALOG_LOG", "00000000000000000000000000000000", 1) != 0 ||
        setenv("PYRALOG_SHARD_KEY", "0", 1) != 0) {
        bench_fail("setenv: %s", strerror(errno));
    }
    run_case(name, options);
    bare_stop(&bare);
}

static void one_bare(const char *name, const struct bench_options *options)
{
    run_bare(name, options, one_latency, false);
}

static void many_bare(const char *name, const struct bench_options *options)
{
    run_bare(name, options, many, false);
}

static void batches_bare(const char *name, const struct bench_options *options)
{
    run_bare(name, options, batches, true);
}

static void large_batches_bare(const char *name, const struct bench_options *options)
{
    run_bare(name, options, large_batches, true);
}

/* Measure the nodes' CPU time per record at a fixed rate, so that all runs batch alike. */
static void server_cpu(const char *name, const struct bench_options *options)
{
    const struct load load = {.clients = CLIENTS_MAX,
                              .records = 1,
                              .window = 1,
                              .pace_ns = 4 * NS_A_MS};
    struct histogram *latency = bench_histogram();
    (void)load_run(&(struct bench_options){0}, load, latency); /* Warm up. */
    uint64_t begin_ns = bench_now_ns();
    double cpu_ns = (double)bench_server_cpu_ns();
    double rate = load_run(options, load, latency);
    double cores = ((double)bench_server_cpu_ns() - cpu_ns) / (double)(bench_now_ns() - begin_ns);
    bench_print(&(struct bench_result){.name = name,
                                       .value = cores / rate * 1e6,
                                       .unit = "us",
                                       .sync = "always"});
    free(latency);
}

/* Return the bytes that the only node has sent to the device so far. */
static double node_written_bytes(void)
{
    return (double)bench_io_counter(bench_setting("PYRALOG_PROCESSES"), "write_bytes:");
}

/* Measure the write amplification of large batches. */
static void device_bytes(const char *name, const struct bench_options *options)
{
    const struct load load = {.clients = 1, .records = 1000, .window = WINDOW};
    struct histogram *latency = bench_histogram();
    (void)sleep(SETTLE_SECONDS);
    double before = node_written_bytes();
    uint64_t first = responses_total;
    (void)load_run(options, load, latency);
    (void)sleep(SETTLE_SECONDS);
    double appended = (double)((responses_total - first) * batch_of(load.records).count);
    bench_print(&(struct bench_result){.name = name,
                                       .value = (node_written_bytes() - before) / appended,
                                       .unit = "bytes per byte",
                                       .sync = "always"});
    free(latency);
}

static void device_flushes(const char *name, const struct bench_options *options)
{
    const struct load load = {.clients = 1, .records = 1000, .window = WINDOW};
    struct histogram *latency = bench_histogram();
    uint64_t before = device_flush_count(options);
    uint64_t first = responses_total;
    (void)load_run(options, load, latency);
    uint64_t flushes = device_flush_count(options) - before;
    bench_print(&(struct bench_result){.name = name,
                                       .value = (double)flushes / (double)(responses_total - first),
                                       .unit = "flushes",
                                       .sync = "always"});
    free(latency);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"1 producer", one},
        {"1 producer, a bare replicator", one_bare},
        {"records of 1 producer", one_count},
        {"records of 1 slow producer", one_slow_count},
        {"64 producers", many},
        {"64 producers, a bare server", many_bare},
        {"batches of 100, 8 in flight", batches},
        {"batches of 100, 8 in flight, a bare server", batches_bare},
        {"batches of 100, 8 in flight, a bare replicator", batches_bare},
        {"batches of 1000, 8 in flight", large_batches},
        {"batches of 1000, 8 in flight, a bare server", large_batches_bare},
        {"batches of 1000, 8 in flight, a bare replicator", large_batches_bare},
        {"server CPU per record", server_cpu},
        {"device bytes per byte appended", device_bytes},
        {"cache flushes per batch", device_flushes},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
