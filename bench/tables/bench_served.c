/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How many gets and puts per second does a served table handle, compared with etcd and Redis?
 *
 * One client serves all three systems, and only the encoding differs. One thread drives the
 * connections, each of which has one request in flight to the leader. The table holds 10,240 keys
 * of 16 bytes with values of 100 bytes, and keys are chosen uniformly. Every response is checked.
 * The time to fill the table and the following half second are not counted.
 *
 * A put is acknowledged after fsync by a majority. With several nodes, Pyralog reads at the level
 * `quorum`, which confirms the leadership as etcd's default (linearizable) read does.
 *
 * bench/cluster/nodes.py starts the servers and sets these variables:
 *
 *   PYRALOG_PEER=etcd              or redis; not set for Pyralog
 *   PYRALOG_NODE=127.0.0.1:9192    the leader
 *   PYRALOG_LOG=<32 hex digits>    for Pyralog, the log id of the table's only partition
 *   PYRALOG_COPIES=3               for Pyralog, the number of replicas
 *
 * References: RFC 9113 (HTTP/2), RFC 7541 (HPACK), gRPC's PROTOCOL-HTTP2.md and etcd's rpc.proto.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/endian.h"
#include "base/prng.h"
#include "common/bench.h"
#include "wire/messages.h"

enum {
    CLIENTS_MAX = 64,
    KEYS = 160 * CLIENTS_MAX,
    KEY_BYTES = 16,
    VALUE_BYTES = 100,
    BUFFER_BYTES = 4096,
    TIMEOUT_MS = 30000,
    WARM_NS = 500000000,
};

static const uint8_t value[VALUE_BYTES] = "a value of a hundred bytes";

struct connection {
    int fd;
    bool is_get;
    bool is_answered; /* The response to the latest request is complete. */
    bool has_data;    /* etcd: the response has a message; an error has none. */
    uint32_t requests;
    uint64_t sent_ns;
    struct wire_table_query query;
    struct wire_table_write write;
    size_t in_bytes;
    size_t out_bytes;
    uint8_t in[BUFFER_BYTES];
    uint8_t out[BUFFER_BYTES];
};

struct protocol {
    /* Queue the handshake, and set is_answered unless requests must wait for its response. */
    void (*greet)(struct connection *connection);
    void (*request)(struct connection *connection, const uint8_t *key);
    /* Handle the frame at the start of @in and return its size, or 0 if it is incomplete. */
    size_t (*parse)(struct connection *connection, struct bytes in);
};

static void queue(struct connection *connection, const void *data, size_t bytes)
{
    memcpy(connection->out + connection->out_bytes, data, bytes);
    connection->out_bytes += bytes;
}

#define QUEUE_TEXT(connection, text) queue(connection, text, sizeof(text) - 1)

/* -- Pyralog -- */

static void native_queue(struct connection *connection, struct wire_message *message)
{
    const struct bytes_mut space = {connection->out + connection->out_bytes,
                                    BUFFER_BYTES - connection->out_bytes};
    struct pyr_error error;
    size_t bytes = 0;
    message->version = WIRE_VERSION_MIN;
    bench_must(wire_encode(message, space, &bytes, &error), &error, "encode");
    connection->out_bytes += bytes;
}

static void native_greet(struct connection *connection)
{
    const char *digits = bench_setting("PYRALOG_LOG");
    struct log_id log = {0};
    for (size_t at = 0; at < sizeof log.value && strlen(digits) == 2 * sizeof log.value; at++) {
        const char pair[] = {digits[2 * at], digits[2 * at + 1], '\0'};
        log.value[at] = (uint8_t)strtoul(pair, nullptr, 16);
    }
    bool is_alone = strcmp(bench_setting("PYRALOG_COPIES"), "1") == 0;
    connection->query =
        (struct wire_table_query){.log = log,
                                  .level = is_alone ? WIRE_LEVEL_LEADER : WIRE_LEVEL_QUORUM,
                                  .timeout_ms = TIMEOUT_MS};
    connection->write = (struct wire_table_write){.log = log, .timeout_ms = TIMEOUT_MS};
    native_queue(connection,
                 &(struct wire_message){
                     .kind = WIRE_CLIENT_HELLO,
                     .as.client_hello = {.version_min = 1, .version_max = WIRE_VERSION_MIN}});
    native_queue(connection,
                 &(struct wire_message){.kind = WIRE_PRODUCER_ID, .as.producer_id.producer = -1});
}

static void native_request(struct connection *connection, const uint8_t *key)
{
    struct wire_table_key wanted = {{key, KEY_BYTES}};
    struct wire_table_change change = {.key = wanted.key, .value = {value, sizeof value}};
    struct wire_message message = {.kind = connection->is_get ? WIRE_TABLE_READ : WIRE_TABLE_WRITE,
                                   .correlation = connection->requests};
    if (connection->is_get) {
        message.as.table_read =
            (struct wire_table_read){.query = connection->query, .keys = &wanted, .key_count = 1};
    } else {
        message.as.table_write = connection->write;
        message.as.table_write.changes = &change;
        message.as.table_write.change_count = 1;
    }
    native_queue(connection, &message);
}

static void native_must(enum pyr_err err, struct bytes message)
{
    if (err != PYR_OK) {
        bench_fail("%s: %.*s", err_name(err), (int)message.count, (const char *)message.data);
    }
}

static size_t native_parse(struct connection *connection, struct bytes in)
{
    size_t bytes = sizeof(uint32_t) + (in.count < sizeof(uint32_t) ? 0 : get_le32(in.data));
    if (bytes > in.count || bytes == sizeof(uint32_t)) { /* An empty frame is a keepalive. */
        return bytes > in.count ? 0 : bytes;
    }
    struct wire_table_entry rows[2];
    struct wire_arena arena = {.data = (uint8_t *)rows, .bytes = sizeof rows};
    struct wire_message message;
    struct pyr_error error;
    bench_must(wire_decode((struct bytes){in.data, bytes}, &arena, &message, &error), &error,
               "decode");
    const struct wire_table_entries *read = &message.as.table_entries;
    const struct wire_table_write_response *written = &message.as.table_write_response;
    const struct wire_producer_id_response *id = &message.as.producer_id_response;
    if (message.kind == WIRE_TABLE_READ_RESPONSE) {
        native_must(read->error, read->message);
        if (read->row_count != 1 || read->rows[0].value.count != VALUE_BYTES) {
            bench_fail("a stored key was not found");
        }
    } else if (message.kind == WIRE_TABLE_WRITE_RESPONSE) {
        native_must(written->error, written->message);
        if (written->replicas_durable < (connection->query.level == WIRE_LEVEL_QUORUM ? 2 : 1)) {
            bench_fail("a put was acknowledged before a majority had synced it");
        }
        connection->write.sequence = written->sequence_next;
    } else if (message.kind == WIRE_PRODUCER_ID_RESPONSE) {
        native_must(id->error, id->message);
        connection->write.producer = id->producer;
        connection->write.epoch = id->epoch;
    } else {
        return bytes;
    }
    connection->is_answered = true;
    return bytes;
}

/* -- Redis -- */

static void redis_greet(struct connection *connection)
{
    connection->is_answered = true;
}

static void redis_request(struct connection *connection, const uint8_t *key)
{
    const char *head =
        connection->is_get ? "*2\r\n$3\r\nGET\r\n$16\r\n" : "*3\r\n$3\r\nSET\r\n$16\r\n";
    queue(connection, head, strlen(head));
    queue(connection, key, KEY_BYTES);
    if (!connection->is_get) {
        QUEUE_TEXT(connection, "\r\n$100\r\n");
        queue(connection, value, sizeof value);
    }
    QUEUE_TEXT(connection, "\r\n");
}

static size_t redis_parse(struct connection *connection, struct bytes in)
{
    const char *head = connection->is_get ? "$100\r\n" : "+OK\r\n";
    size_t head_bytes = strlen(head);
    if (memcmp(in.data, head, in.count < head_bytes ? in.count : head_bytes) != 0) {
        bench_fail("redis: %.*s", (int)in.count, (const char *)in.data);
    }
    size_t bytes = head_bytes + (connection->is_get ? VALUE_BYTES + 2 : 0);
    connection->is_answered = bytes <= in.count;
    return connection->is_answered ? bytes : 0;
}

/* -- etcd: gRPC over HTTP/2 -- */

enum { H2_DATA, H2_HEADERS, H2_RESET = 3, H2_SETTINGS, H2_PING = 6, H2_GOAWAY, H2_WINDOW };

enum { H2_END_STREAM = 1, H2_ACK = 1, H2_END_HEADERS = 4, H2_HEAD_BYTES = 9 };

/* Start a frame with @bytes of payload. Data and headers belong to the current request's stream. */
static void h2_frame(struct connection *connection, uint8_t type, uint8_t flags, size_t bytes)
{
    uint8_t head[H2_HEAD_BYTES];
    put_be32(head, (uint32_t)bytes << 8 | type);
    head[4] = flags;
    put_be32(head + 5, type <= H2_HEADERS ? 2 * connection->requests + 1 : 0);
    queue(connection, head, sizeof head);
}

/* The window of 2 GiB lasts for ten million responses on each connection. */
static void etcd_greet(struct connection *connection)
{
    QUEUE_TEXT(connection, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    h2_frame(connection, H2_SETTINGS, 0, 0);
    h2_frame(connection, H2_WINDOW, 0, 4);
    QUEUE_TEXT(connection, "\x7f\xff\x00\x00");
}

/* The first request of a connection adds its headers to the HPACK table, and later ones refer to
 * them. A connection therefore sends only gets or only puts. */
#define ETCD_HEADERS(path) \
    "\x83\x86\x44" path "\x41\004etcd\x5f\020application/grpc\x40\002te\010trailers"

static void etcd_request(struct connection *connection, const uint8_t *key)
{
    const char *first = connection->is_get ? ETCD_HEADERS("\026/etcdserverpb.KV/Range")
                                           : ETCD_HEADERS("\024/etcdserverpb.KV/Put");
    const char *headers = connection->requests == 0 ? first : "\x83\x86\xc1\xc0\xbf\xbe";
    h2_frame(connection, H2_HEADERS, H2_END_HEADERS, strlen(headers));
    queue(connection, headers, strlen(headers));
    /* gRPC's length prefix, and then field 1 (the key) and for a put field 2 (the value). */
    uint8_t bytes = 2 + KEY_BYTES + (connection->is_get ? 0 : 2 + VALUE_BYTES);
    h2_frame(connection, H2_DATA, H2_END_STREAM, 5U + bytes);
    queue(connection, (const uint8_t[]){0, 0, 0, 0, bytes, 0x0a, KEY_BYTES}, 7);
    queue(connection, key, KEY_BYTES);
    if (!connection->is_get) {
        queue(connection, (const uint8_t[]){0x12, VALUE_BYTES}, 2);
        queue(connection, value, sizeof value);
    }
    connection->has_data = false;
}

static size_t etcd_parse(struct connection *connection, struct bytes in)
{
    size_t bytes = in.count < H2_HEAD_BYTES ? 0 : get_be32(in.data) >> 8;
    if (H2_HEAD_BYTES + bytes > in.count) {
        return 0;
    }
    const uint8_t *payload = in.data + H2_HEAD_BYTES;
    uint8_t type = in.data[3];
    bool is_flagged = (in.data[4] & H2_END_STREAM) != 0; /* Or H2_ACK. */
    bool is_end = type == H2_HEADERS && is_flagged;
    if (type == H2_RESET || type == H2_GOAWAY || (is_end && !connection->has_data)) {
        bench_fail("etcd: the request failed or the key was not found (frame type %d)", type);
    }
    if (type == H2_DATA) {
        connection->has_data |= !connection->is_get || memmem(payload, bytes, value, sizeof value);
    } else if ((type == H2_SETTINGS || type == H2_PING) && !is_flagged) {
        h2_frame(connection, type, H2_ACK, type == H2_PING ? bytes : 0);
        queue(connection, payload, type == H2_PING ? bytes : 0);
    }
    /* The handshake ends when the server acknowledges the client's settings. */
    connection->is_answered |= is_end || (type == H2_SETTINGS && is_flagged);
    return H2_HEAD_BYTES + bytes;
}

/* -- The load -- */

struct run {
    const struct protocol *protocol;
    uint32_t clients;
    bool is_get;
    bool is_filling; /* Put each key once, in order. */
    uint64_t sent;
    uint32_t idle; /* Connections that have nothing more to send. */
    struct prng prng;
    uint64_t counted_from_ns;
    struct histogram *latency;
    int epoll;
    struct connection connections[CLIENTS_MAX];
};

static const struct protocol *protocol_chosen(void)
{
    static const struct protocol native = {native_greet, native_request, native_parse};
    static const struct protocol redis = {redis_greet, redis_request, redis_parse};
    static const struct protocol etcd = {etcd_greet, etcd_request, etcd_parse};
    const char *name = getenv("PYRALOG_PEER");
    return !name ? &native : strcmp(name, "etcd") == 0 ? &etcd : &redis;
}

/* Record the latest response of @connection, if it is complete, and send the next request. */
static void advance(struct run *run, struct connection *connection)
{
    uint64_t now_ns = bench_now_ns();
    if (connection->is_answered && run->is_filling && run->sent == KEYS) {
        run->idle++;
    } else if (connection->is_answered) {
        if (now_ns >= run->counted_from_ns) {
            histogram_record(run->latency, now_ns - connection->sent_ns, 1);
        }
        uint8_t key[KEY_BYTES] = "key-";
        put_be64(key + KEY_BYTES / 2, run->is_filling ? run->sent : prng_below(&run->prng, KEYS));
        run->protocol->request(connection, key);
        connection->sent_ns = now_ns;
        connection->requests++;
        run->sent++;
    }
    connection->is_answered = false;
    if (connection->out_bytes > 0 && send(connection->fd, connection->out, connection->out_bytes,
                                          MSG_NOSIGNAL) != (ssize_t)connection->out_bytes) {
        bench_fail("send: %s", strerror(errno));
    }
    connection->out_bytes = 0;
}

static void receive(const struct run *run, struct connection *connection)
{
    ssize_t count = recv(connection->fd, connection->in + connection->in_bytes,
                         BUFFER_BYTES - connection->in_bytes, 0);
    if (count <= 0) {
        bench_fail("the server has closed the connection");
    }
    struct bytes in = {connection->in, connection->in_bytes + (size_t)count};
    for (size_t bytes = 1; bytes > 0 && in.count > 0;) {
        bytes = run->protocol->parse(connection, in);
        in = (struct bytes){in.data + bytes, in.count - bytes};
    }
    memmove(connection->in, in.data, in.count);
    connection->in_bytes = in.count;
}

/* Serve the connections until @end_ns, or until all of them are idle. */
static void serve(struct run *run, uint64_t end_ns)
{
    while (bench_now_ns() < end_ns && run->idle < run->clients) {
        struct epoll_event events[CLIENTS_MAX];
        int ready = epoll_wait(run->epoll, events, CLIENTS_MAX, TIMEOUT_MS);
        if (ready <= 0) {
            bench_fail("no response within %d ms", TIMEOUT_MS);
        }
        for (int index = 0; index < ready; index++) {
            receive(run, events[index].data.ptr);
            advance(run, events[index].data.ptr);
        }
    }
}

static void run_open(struct run *run)
{
    const char *port = strrchr(bench_setting("PYRALOG_NODE"), ':');
    const struct sockaddr_in to = {.sin_family = AF_INET,
                                   .sin_port =
                                       htons((uint16_t)strtoul(port ? port + 1 : "", nullptr, 10)),
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    run->protocol = protocol_chosen();
    run->prng = prng_of(1, 1);
    run->counted_from_ns = UINT64_MAX;
    run->epoll = epoll_create1(EPOLL_CLOEXEC);
    for (uint32_t index = 0; index < run->clients; index++) {
        struct connection *connection = &run->connections[index];
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
        int on = 1;
        connection->is_get = run->is_get;
        connection->fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (connection->fd < 0 ||
            connect(connection->fd, (const struct sockaddr *)&to, sizeof to) != 0 ||
            setsockopt(connection->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
            epoll_ctl(run->epoll, EPOLL_CTL_ADD, connection->fd, &event) != 0) {
            bench_fail("%s: %s", bench_setting("PYRALOG_NODE"), strerror(errno));
        }
        run->protocol->greet(connection);
        advance(run, connection);
    }
}

static void run_close(struct run *run)
{
    for (uint32_t index = 0; index < run->clients; index++) {
        (void)close(run->connections[index].fd);
    }
    (void)close(run->epoll);
    memset(run, 0, sizeof *run);
}

/* Run the case @name, such as "get, 64 clients". */
static void measure(const char *name, const struct bench_options *options)
{
    static struct run run;
    run.clients = CLIENTS_MAX;
    run.is_filling = true;
    run_open(&run);
    serve(&run, UINT64_MAX);
    run_close(&run);

    struct histogram *latency = bench_histogram();
    run.is_get = name[0] == 'g';
    run.clients = (uint32_t)strtoul(name + strlen("get, "), nullptr, 10);
    run.latency = latency;
    run_open(&run);
    serve(&run, bench_now_ns() + WARM_NS);
    run.counted_from_ns = bench_begin();
    serve(&run, run.counted_from_ns + (uint64_t)(options->seconds * 1e9));
    double rate = bench_rate(latency->count, bench_end(run.counted_from_ns));
    bench_print(&(struct bench_result){.name = name,
                                       .value = rate,
                                       .unit = "operations/s",
                                       .sync = "always",
                                       .latency = latency});
    run_close(&run);
    free(latency);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"get, 1 client", measure},
        {"get, 64 clients", measure},
        {"put, 1 client", measure},
        {"put, 64 clients", measure},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
