/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the transport against misbehaving sockets (partial frames, resets, silence) and heavy
 * concurrency.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/endian.h"
#include "base/prng.h"
#include "endpoint.h"
#include "lib/case.h"

#define THREADS 4

/* No timeout expires, even if the test gets no CPU for minutes. */
static const struct transport_limits defaults = {.idle_ms = 600 * 1000};

/* Connect the plain socket @fd to @address, "127.0.0.1:port". */
static void plain_connect_by(int fd, const char *address)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    to.sin_port = htons((uint16_t)strtoul(strrchr(address, ':') + 1, nullptr, 10));
    CHECK_INT(connect(fd, (const struct sockaddr *)&to, sizeof to), 0);
}

/* Start a nonblocking connect to @address. */
static int plain_try(const char *address)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    to.sin_port = htons((uint16_t)strtoul(strrchr(address, ':') + 1, nullptr, 10));
    CHECK(connect(fd, (const struct sockaddr *)&to, sizeof to) == 0 || errno == EINPROGRESS);
    return fd;
}

static int plain_connect(const char *address)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(fd >= 0);
    plain_connect_by(fd, address);
    return fd;
}

/* Close @fd with a TCP reset. */
static void plain_reset(int fd)
{
    struct linger now = {.l_onoff = 1, .l_linger = 0};
    CHECK_INT(setsockopt(fd, SOL_SOCKET, SO_LINGER, &now, sizeof now), 0);
    (void)close(fd);
}

/* Send only the length prefix of a frame of @count bytes. */
static void plain_send_length(int fd, uint32_t count)
{
    uint8_t length[4];
    put_le32(length, count);
    CHECK_INT(send(fd, length, sizeof length, MSG_NOSIGNAL), sizeof length);
}

/* With nng's SP sockets, one badly timed disconnect can kill a listener permanently. */
TEST(stress, listener_survives_aborted_connections)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    const char *address = endpoint_listen_open(node);
    node->is_echo = true;

    for (uint64_t i = 0; i < case_scale(1000); i++) {
        int fd = plain_connect(address);
        if (i % 4 == 0) {
            plain_send_length(fd, 100);
        }
        if (i % 4 == 1) {
            CHECK_INT(shutdown(fd, SHUT_WR), 0);
        }
        if (i % 2 == 0) {
            (void)close(fd);
        } else {
            plain_reset(fd);
        }
    }
    struct connection_id id = endpoint_connect(client, address);
    struct transport_buffer *frame = endpoint_frame(client, 100, TRANSPORT_BULK, 1);
    CHECK_INT(transport_send_on(client->transport, id, TRANSPORT_BULK, frame), PYR_OK);
    transport_buffer_release(frame);
    endpoint_wait(client, ENDPOINT_FRAMES, 1);
    endpoint_wait(node, ENDPOINT_FRAMES, 1); /* The node counts a frame after echoing it. */
    CHECK_INT(endpoint_count(node, ENDPOINT_FRAMES), 1);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* Accepting resumes by itself once file descriptors are available again. */
TEST(stress, listener_survives_descriptor_exhaustion)
{
    const struct transport_limits quick = {.idle_ms = 400};
    struct endpoint *node = endpoint_create(&quick);
    const char *address = endpoint_listen_open(node);
    struct rlimit before;
    CHECK_INT(getrlimit(RLIMIT_NOFILE, &before), 0);
    int early = plain_connect(address);
    endpoint_wait(node, ENDPOINT_OPENED, 1);
    int late = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    struct rlimit none = {.rlim_cur = 0, .rlim_max = before.rlim_max};
    CHECK_INT(setrlimit(RLIMIT_NOFILE, &none), 0);
    plain_connect_by(late, address);
    endpoint_wait(node, ENDPOINT_CLOSED,
                  1); /* Use the first connection's idle timeout as a delay. */
    uint64_t opened = endpoint_count(node, ENDPOINT_OPENED);
    CHECK_INT(setrlimit(RLIMIT_NOFILE, &before), 0);

    CHECK_INT(opened, 1);
    endpoint_wait(node, ENDPOINT_OPENED, 2);
    (void)close(early);
    (void)close(late);
    endpoint_destroy(node);
}

TEST(stress, oversized_frame_allocates_nothing)
{
    struct endpoint *node = endpoint_create(&defaults);
    const char *address = endpoint_listen_open(node);
    uint64_t before = transport_read_counters(node->transport).buffer_bytes;

    int fd = plain_connect(address);
    plain_send_length(fd, UINT32_MAX);
    endpoint_wait(node, ENDPOINT_CLOSED, 1);
    CHECK(strstr(endpoint_reason(node), "announced a frame of 4294967299 bytes"));
    CHECK_INT(transport_read_counters(node->transport).buffer_bytes_peak, before); /* TRP-2 */
    char reply[256];
    CHECK(recv(fd, reply, sizeof reply, 0) <= 0);
    (void)close(fd);
    endpoint_destroy(node);
}

TEST(stress, peer_port_drops_large_frames_without_handshake)
{
    struct endpoint *node = endpoint_create(&(struct transport_limits){.idle_ms = 600000});

    int greedy = plain_connect(endpoint_listen(node));
    plain_send_length(greedy, 1 << 20);
    endpoint_wait(node, ENDPOINT_FAILURES, 1);
    CHECK(strstr(endpoint_reason(node), "too long"));
    CHECK_INT(endpoint_count(node, ENDPOINT_OPENED), 0);
    (void)close(greedy);
    endpoint_destroy(node);
}

TEST(stress, peer_port_drops_silent_clients_without_handshake)
{
    const struct transport_limits short_idle = {.idle_ms = 200};
    struct endpoint *node = endpoint_create(&short_idle);

    int silent = plain_connect(endpoint_listen(node));
    endpoint_wait(node, ENDPOINT_FAILURES, 1);
    CHECK_INT(endpoint_count(node, ENDPOINT_OPENED), 0);
    CHECK_INT(endpoint_count(node, ENDPOINT_CLOSED), 0);
    (void)close(silent);
    endpoint_destroy(node);
}

/* A partial frame is never delivered, and a stalled sender is disconnected. */
TEST(stress, partial_frames_are_not_delivered)
{
    const struct transport_limits short_idle = {.idle_ms = 200};
    struct endpoint *node = endpoint_create(&short_idle);
    const char *address = endpoint_listen_open(node);

    int broken = plain_connect(address);
    plain_send_length(broken, 1000);
    (void)close(broken);
    endpoint_wait(node, ENDPOINT_CLOSED, 1);
    int silent = plain_connect(address);
    plain_send_length(silent, 1000);
    endpoint_wait(node, ENDPOINT_CLOSED, 2);
    CHECK(strstr(endpoint_reason(node), "idle timeout"));
    CHECK_INT(endpoint_count(node, ENDPOINT_FRAMES), 0);
    (void)close(silent);
    endpoint_destroy(node);
}

/* A proxy that cuts each connection after a random number of bytes. */
struct relay {
    int listener;
    const char *target;
    uint64_t cuts; /* Connections to cut; the next one stays open. */
};

/* Forward in both directions until one end closes or @first has sent @bytes. */
static void relay_forward(int first, int second, uint64_t bytes)
{
    uint8_t data[4096];
    struct pollfd ends[2] = {{.fd = first, .events = POLLIN}, {.fd = second, .events = POLLIN}};

    while (bytes > 0 && poll(ends, 2, -1) > 0) {
        uint32_t from = ends[0].revents != 0 ? 0 : 1;
        size_t space = from == 0 && bytes < sizeof data ? bytes : sizeof data;
        ssize_t count = recv(ends[from].fd, data, space, 0);
        if (count <= 0 || send(ends[1 - from].fd, data, (size_t)count, MSG_NOSIGNAL) != count) {
            return;
        }
        bytes -= from == 0 ? (uint64_t)count : 0;
    }
}

static void *relay_run(void *arg)
{
    const struct relay *relay = arg;
    struct prng prng = prng_of(case_seed(5), 0);

    for (uint64_t i = 0; i <= relay->cuts; i++) {
        int first = accept(relay->listener, nullptr, nullptr);
        int second = plain_connect(relay->target);
        relay_forward(first, second, i < relay->cuts ? 1 + prng_below(&prng, 300000) : UINT64_MAX);
        if (i % 2 == 0) {
            (void)close(first);
            (void)close(second);
        } else {
            plain_reset(first);
            plain_reset(second);
        }
    }
    return nullptr;
}

/* Listen on a plain socket, and write its address to @address. */
static int plain_listen(char *address, size_t address_bytes)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t at_bytes = sizeof at;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK_INT(bind(fd, (const struct sockaddr *)&at, sizeof at), 0);
    CHECK_INT(listen(fd, 16), 0);
    CHECK_INT(getsockname(fd, (struct sockaddr *)&at, &at_bytes), 0);
    (void)snprintf(address, address_bytes, "127.0.0.1:%u", ntohs(at.sin_port));
    return fd;
}

/* Check that connecting to the unresponsive @address times out. */
static void check_connect_times_out(struct endpoint *endpoint, const char *address)
{
    struct connection_id id;
    CHECK_INT(transport_connect(endpoint->transport, address, 100, &id, nullptr), PYR_ERR_TIMEOUT);
}

struct slow_dial {
    struct endpoint *endpoint;
    const char *address;
    pthread_t thread;
    enum pyr_err err;
};

static void *slow_dial_run(void *ctx)
{
    struct slow_dial *dial = ctx;
    struct connection_id id;

    dial->err = transport_connect(dial->endpoint->transport, dial->address, 60000, &id, nullptr);
    return nullptr;
}

/* Start several dials to a port that drops their first SYN, and then accepts or refuses them. */
static void check_slow_dials(bool is_accepted)
{
    struct endpoint *endpoint = endpoint_create(&defaults);
    struct slow_dial dials[12];
    char address[64];
    int listener = plain_listen(address, sizeof address);
    CHECK_INT(listen(listener, 0), 0);
    int waiting = plain_connect(address); /* This fills the backlog. */

    for (size_t i = 0; i < COUNT_OF(dials); i++) {
        dials[i] = (struct slow_dial){.endpoint = endpoint, .address = address};
        CHECK_INT(pthread_create(&dials[i].thread, nullptr, slow_dial_run, &dials[i]), 0);
        (void)usleep(10000);
    }
    CHECK_INT(is_accepted ? listen(listener, 64) : shutdown(listener, SHUT_RDWR), 0);
    for (size_t i = 0; i < COUNT_OF(dials); i++) {
        CHECK_INT(pthread_join(dials[i].thread, nullptr), 0);
        CHECK_INT(dials[i].err, is_accepted ? PYR_OK : PYR_ERR_NOT_FOUND);
    }
    endpoint_destroy(endpoint);
    (void)close(waiting);
    (void)close(listener);
}

/* On loopback, a connection is usually established at once. On a network it never is, and nng
 * sometimes reports its dial as complete too early. */
SLOW_TEST(stress, dial_waits_for_a_slow_connection)
{
    check_slow_dials(true);
    check_slow_dials(false);
}

/* Connections to a listener with a full backlog neither succeed nor fail. A timeout or a
 * shutdown must each end the attempt. */
TEST(stress, unresponsive_port_does_not_block)
{
    struct endpoint *endpoint = endpoint_create(&defaults);
    char address[64];
    int waiting[3];
    int listener = plain_listen(address, sizeof address);
    CHECK_INT(listen(listener, 0), 0);
    for (uint32_t i = 0; i < 3; i++) {
        waiting[i] = plain_try(address);
    }

    check_connect_times_out(endpoint, address);
    struct transport_buffer *handshake = endpoint_frame(endpoint, 64, TRANSPORT_URGENT, 1);
    for (int32_t node = 2; node <= 3; node++) {
        CHECK_INT(transport_peer_add(endpoint->transport, (struct node_id){node}, address,
                                     handshake, nullptr),
                  PYR_OK);
    }
    transport_buffer_release(handshake);
    check_connect_times_out(endpoint, address);
    endpoint_destroy(endpoint);
    (void)close(listener);
    for (uint32_t i = 0; i < 3; i++) {
        (void)close(waiting[i]);
    }
}

/* Send up to @count_max frames to node 2, stopping when connection number @connection is lost.
 * The link can reconnect between two sends, and then no send fails. */
static void send_until_cut(struct endpoint *endpoint, uint64_t connection, uint64_t count_max)
{
    enum pyr_err err = PYR_OK;

    for (uint64_t i = 1; i <= count_max && err != PYR_ERR_CLOSED; i++) {
        if (endpoint_count(endpoint, ENDPOINT_OPENED) > connection) {
            return;
        }
        struct transport_buffer *frame =
            endpoint_frame(endpoint, 16 + i * 7919 % 40000, TRANSPORT_BULK, i);
        do {
            err = transport_send(endpoint->transport, (struct node_id){2}, TRANSPORT_BULK, frame);
        } while (err == PYR_ERR_BUSY && sched_yield() == 0);
        transport_buffer_release(frame);
    }
}

/* A truncated frame is neither delivered nor joined to the next connection's data. */
TEST(stress, cut_connections_deliver_only_whole_frames)
{
    const struct transport_limits quick = {.retry_ms_max = 50};
    struct endpoint *one = endpoint_create(&quick);
    struct endpoint *two = endpoint_create(&defaults);
    char address[64];
    pthread_t thread;
    struct relay relay = {
        .listener = plain_listen(address, sizeof address),
        .target = endpoint_listen(two),
        .cuts = case_scale(30),
    };
    CHECK_INT(pthread_create(&thread, nullptr, relay_run, &relay), 0);
    struct transport_buffer *handshake = endpoint_frame(one, 64, TRANSPORT_URGENT, 1);
    CHECK_INT(transport_peer_add(one->transport, (struct node_id){2}, address, handshake, nullptr),
              PYR_OK);
    transport_buffer_release(handshake);

    for (uint64_t cut = 1; cut <= relay.cuts; cut++) {
        endpoint_wait(one, ENDPOINT_OPENED, cut);
        send_until_cut(one, cut, UINT64_MAX);
    }
    endpoint_wait(one, ENDPOINT_OPENED, relay.cuts + 1);
    uint64_t before = endpoint_count(two, ENDPOINT_FRAMES);
    send_until_cut(one, relay.cuts + 1, 100);
    endpoint_wait(two, ENDPOINT_FRAMES, before + 100);

    endpoint_destroy(one);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    (void)close(relay.listener);
    CHECK_INT(two->corrupt_frames, 0); /* INB-1 */
    endpoint_destroy(two);
}

struct churner {
    struct endpoint *client;
    const char *address;
    uint64_t seed;
};

/* Repeatedly connect, send some frames and disconnect. */
static void *churner_run(void *arg)
{
    const struct churner *churner = arg;
    struct prng prng = prng_of(case_seed(churner->seed), 0);
    struct transport *transport = churner->client->transport;

    for (uint64_t i = 0; i < case_scale(200); i++) {
        struct connection_id id;
        if (transport_connect(transport, churner->address, 60000, &id, nullptr) != PYR_OK) {
            continue; /* Hitting the connection limit is acceptable. */
        }
        uint64_t frame_count = prng_below(&prng, 5);
        for (uint64_t j = 0; j < frame_count; j++) {
            struct transport_buffer *frame = endpoint_frame(
                churner->client, 16 + prng_below(&prng, 50000), TRANSPORT_BULK, j + 1);
            IGNORE_ERROR(transport_send_on(transport, id, TRANSPORT_BULK, frame),
                         "it may be closed already");
            transport_buffer_release(frame);
        }
        transport_close(transport, id, "enough");
    }
    return nullptr;
}

/* After concurrent connects and a stop, every on_open has a matching on_closed. */
TEST(stress, connection_churn_closes_every_connection)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    struct churner churners[THREADS];
    pthread_t threads[THREADS];
    node->is_echo = true;
    const char *address = endpoint_listen_open(node);

    for (uint32_t i = 0; i < THREADS; i++) {
        churners[i] = (struct churner){.client = client, .address = address, .seed = i};
        CHECK_INT(pthread_create(&threads[i], nullptr, churner_run, &churners[i]), 0);
    }
    for (uint32_t i = 0; i < THREADS; i++) {
        CHECK_INT(pthread_join(threads[i], nullptr), 0);
    }
    transport_stop(client->transport);
    transport_stop(node->transport);
    CHECK_INT(client->counts[ENDPOINT_OPENED], client->counts[ENDPOINT_CLOSED]); /* TRP-1 */
    CHECK_INT(node->counts[ENDPOINT_OPENED], node->counts[ENDPOINT_CLOSED]);
    CHECK_INT(node->corrupt_frames + client->corrupt_frames, 0);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* Send to node 2 until the transport stops. */
static void *sender_run(void *arg)
{
    struct endpoint *endpoint = arg;
    struct transport_buffer *frame = endpoint_frame(endpoint, 1000, TRANSPORT_BULK, 1);
    enum pyr_err err = PYR_OK;

    endpoint_wait(endpoint, ENDPOINT_OPENED, 1);
    while (err == PYR_OK || err == PYR_ERR_BUSY) {
        err = transport_send(endpoint->transport, (struct node_id){2}, TRANSPORT_BULK, frame);
    }
    transport_buffer_release(frame);
    return nullptr;
}

TEST(stress, stop_does_not_wait_for_senders)
{
    struct endpoint *one = endpoint_create(&defaults);
    struct endpoint *two = endpoint_create(&defaults);
    pthread_t threads[THREADS];
    struct transport_buffer *handshake = endpoint_frame(one, 64, TRANSPORT_URGENT, 1);
    CHECK_INT(transport_peer_add(one->transport, (struct node_id){2}, endpoint_listen(two),
                                 handshake, nullptr),
              PYR_OK);
    transport_buffer_release(handshake);

    for (uint32_t i = 0; i < THREADS; i++) {
        CHECK_INT(pthread_create(&threads[i], nullptr, sender_run, one), 0);
    }
    endpoint_wait(two, ENDPOINT_FRAMES, case_scale(10000));
    transport_stop(one->transport); /* TRP-3 */
    for (uint32_t i = 0; i < THREADS; i++) {
        CHECK_INT(pthread_join(threads[i], nullptr), 0);
    }
    endpoint_wait(two, ENDPOINT_CLOSED, 1);
    CHECK_INT(two->corrupt_frames, 0);
    endpoint_destroy(one);
    endpoint_destroy(two);
}
