/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests complete transports connected over loopback and in-process addresses.
 *
 * Covers transport/transport.c, transport/connection.c, transport/listener.c, transport/stream.c,
 * transport/nng_stream.c, transport/socket_stream.c, transport/socket_dial.c,
 * transport/socket_address.c, transport/peers.c and transport/housekeeper.c.
 */
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>

#include "base/prng.h"
#include "endpoint.h"
#include "io/testing.h"
#include "lib/case.h"
#include "transport/internal.h"

/* No timeout expires, even if the test gets no CPU for minutes. */
static const struct transport_limits defaults = {.idle_ms = 600 * 1000};

static const struct node_id node_two = {2};

/* Send a test frame on connection @id, and check that the result is @expected. */
static void send_frame(struct endpoint *endpoint,
                       struct connection_id id,
                       size_t count,
                       uint64_t number,
                       enum pyr_err expected)
{
    struct transport_buffer *frame = endpoint_frame(endpoint, count, TRANSPORT_BULK, number);
    CHECK(frame);
    CHECK_INT(transport_send_on(endpoint->transport, id, TRANSPORT_BULK, frame), expected);
    transport_buffer_release(frame);
}

/* Queue a deferred test frame on connection @id. */
static void send_frame_deferred(struct endpoint *endpoint,
                                struct connection_id id,
                                size_t count,
                                uint64_t number)
{
    struct transport_buffer *frame = endpoint_frame(endpoint, count, TRANSPORT_BULK, number);
    CHECK_INT(connection_send(transport_find(endpoint->transport, id.value), id.value,
                              TRANSPORT_BULK, frame, true),
              PYR_OK);
    transport_buffer_release(frame);
}

/* Add @node at @address as a peer, identifying as node @self. */
static void add_peer_as(struct endpoint *endpoint,
                        uint64_t self,
                        struct node_id node,
                        const char *address)
{
    struct transport_buffer *handshake = endpoint_frame(endpoint, 64, TRANSPORT_URGENT, self);
    struct pyr_error error;
    enum pyr_err err = transport_peer_add(endpoint->transport, node, address, handshake, &error);
    transport_buffer_release(handshake);
    CHECK_INT(err, PYR_OK);
}

/* Add node 2 at @address as a peer, identifying as node 1. */
static void add_peer(struct endpoint *endpoint, const char *address)
{
    add_peer_as(endpoint, 1, node_two, address);
}

/* -- Clients -- */

TEST(transport, carries_request_and_response)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    node->is_echo = true;
    struct connection_id id = endpoint_connect(client, endpoint_listen_open(node));

    send_frame(client, id, 100, 1, PYR_OK);
    endpoint_wait(client, ENDPOINT_FRAMES, 1);

    CHECK_INT(client->corrupt_frames, 0);
    CHECK_INT(client->bytes, 100);
    CHECK_INT(client->last_kind, TRANSPORT_SERVER);
    endpoint_destroy(client);
    endpoint_wait(node, ENDPOINT_CLOSED, 1);
    CHECK_TEXT(endpoint_reason(node), "closed by the other end");
    endpoint_destroy(node);
}

TEST(transport, keeps_every_frame_whole_and_in_order)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    struct prng prng = prng_of(case_seed(3), 0);
    uint64_t frame_count = case_scale(3000);
    uint64_t bytes = 0;
    node->is_echo = true;
    struct connection_id id = endpoint_connect(client, endpoint_listen_open(node));

    for (uint64_t i = 1; i <= frame_count; i++) {
        size_t count = 16 + prng_below(&prng, prng_chance(&prng, 1, 50) ? 2000000 : 3000);
        struct transport_buffer *frame = endpoint_frame(client, count, TRANSPORT_BULK, i);
        CHECK(frame);
        while (transport_send_on(client->transport, id, TRANSPORT_BULK, frame) == PYR_ERR_BUSY) {
            endpoint_wait(client, ENDPOINT_FRAMES, endpoint_count(client, ENDPOINT_FRAMES) + 1);
        }
        transport_buffer_release(frame);
        bytes += count;
    }
    endpoint_wait(client, ENDPOINT_FRAMES, frame_count);

    CHECK_INT(node->corrupt_frames + client->corrupt_frames, 0);
    CHECK_INT(node->out_of_order + client->out_of_order, 0); /* OUT-1 */
    CHECK_INT(client->bytes, bytes);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

TEST(transport, connects_over_inproc_and_ipc)
{
    char address[300];
    (void)snprintf(address, sizeof address, "ipc://%s/node.sock", case_dir());
    const char *addresses[] = {"inproc://node", address};

    for (size_t i = 0; i < 2; i++) {
        struct endpoint *node = endpoint_create(&defaults);
        struct endpoint *client = endpoint_create(&defaults);
        node->is_echo = true;
        CHECK_INT(transport_listen(endpoint_without_handshake(node), addresses[i], nullptr),
                  PYR_OK);
        CHECK_TEXT(transport_address(node->transport), addresses[i]);
        send_frame(client, endpoint_connect(client, addresses[i]), 70000, 1, PYR_OK);
        endpoint_wait(client, ENDPOINT_FRAMES, 1);
        CHECK_INT(client->corrupt_frames, 0);
        endpoint_destroy(client);
        endpoint_destroy(node);
    }
}

/* A name can resolve to several addresses, and only one may have a listener. */
TEST(transport, tries_each_address_of_a_name)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    char address[64];

    if (transport_listen(endpoint_without_handshake(node), "[::1]:0", nullptr) != PYR_OK) {
        endpoint_destroy(client);
        endpoint_destroy(node);
        case_skip("no IPv6 on this machine");
    }
    const char *port = strrchr(transport_address(node->transport), ':');
    (void)snprintf(address, sizeof address, "ip6-localhost%s", port);
    struct connection_id id;
    enum pyr_err err = transport_connect(client->transport, address, 60000, &id, nullptr);
    if (err == PYR_OK) {
        endpoint_wait(node, ENDPOINT_OPENED, 1);
    }
    endpoint_destroy(client);
    endpoint_destroy(node);
    if (err != PYR_OK) {
        case_skip("no name for ::1 on this machine");
    }
}

TEST(transport, names_the_address_that_is_in_use)
{
    struct endpoint *one = endpoint_create(&defaults);
    struct endpoint *two = endpoint_create(&defaults);
    struct pyr_error error;
    const char *address = endpoint_listen_open(one);

    CHECK_INT(transport_listen(endpoint_without_handshake(two), address, &error), PYR_ERR_EXISTS);
    CHECK(strstr(error.message, address));
    CHECK_TEXT(transport_address(two->transport), "");
    CHECK_INT(transport_listen(endpoint_without_handshake(two), "127.0.0.1:0", &error), PYR_OK);
    endpoint_destroy(two);
    endpoint_destroy(one);
}

TEST(transport, reports_refused_connection)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    struct connection_id id;
    struct pyr_error error;
    char address[64];
    (void)snprintf(address, sizeof address, "%s", endpoint_listen_open(node));
    endpoint_destroy(node);

    CHECK_INT(transport_connect(client->transport, address, 60000, &id, &error), PYR_ERR_NOT_FOUND);
    CHECK(strstr(error.message, address));
    CHECK_INT(transport_connect(client->transport, "nonsense", 60000, &id, &error),
              PYR_ERR_INVALID);
    endpoint_destroy(client);
}

TEST(transport, drains_send_queue_before_closing)
{
    /* No heartbeats: one that reaches the closed socket causes a TCP reset, which can discard the
     * last frames before a slow client has read them. The long timeout also extends the drain. */
    const struct transport_limits limits = {.idle_ms = 600000};
    struct endpoint *node = endpoint_create(&limits);
    struct endpoint *client = endpoint_create(&limits);
    struct connection_id id = endpoint_connect(client, endpoint_listen_open(node));
    endpoint_wait(node, ENDPOINT_OPENED, 1);

    for (uint64_t i = 1; i <= 20; i++) {
        send_frame(node, node->last_opened, 1000000, i, PYR_OK);
    }
    transport_close(node->transport, node->last_opened, "we are done");
    endpoint_wait(client, ENDPOINT_CLOSED, 1);
    endpoint_wait(node, ENDPOINT_CLOSED, 1);

    CHECK_INT(client->counts[ENDPOINT_FRAMES], 20);
    CHECK_INT(client->corrupt_frames + client->out_of_order, 0);
    CHECK_TEXT(endpoint_reason(node), "we are done");
    send_frame(client, id, 100, 1, PYR_ERR_CLOSED);
    transport_close(node->transport, node->last_opened, "again");
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* -- Backpressure -- */

TEST(transport, does_not_read_past_the_window)
{
    /* The node reads nothing until all frames are queued, which must not cause a write timeout. */
    const struct transport_limits limits = {.window_bytes = 1 << 20, .idle_ms = 120000};
    struct endpoint *node = endpoint_create(&limits);
    struct endpoint *client = endpoint_create(&limits);
    node->is_holding = true;
    struct connection_id id = endpoint_connect(client, endpoint_listen_open(node));

    for (uint64_t i = 1; i <= 200; i++) {
        send_frame(client, id, 100000, i, PYR_OK);
    }
    uint64_t released = 0;
    while (released < 200) {
        /* Each frame uses slightly more than 128 KiB of the window. */
        endpoint_wait(node, ENDPOINT_FRAMES, released + 1);
        CHECK(endpoint_count(node, ENDPOINT_FRAMES) <= released + 8);
        released += endpoint_release_held(node);
    }
    CHECK_INT(node->out_of_order + node->corrupt_frames, 0);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

TEST(transport, refuses_frames_when_the_send_queue_is_full)
{
    const struct transport_limits small = {.window_bytes = 1 << 16, .pending_bytes_max = 4 << 20};
    struct endpoint *node = endpoint_create(&small);
    struct endpoint *client = endpoint_create(&small);
    client->is_holding = true;
    (void)endpoint_connect(client, endpoint_listen_open(node));
    endpoint_wait(node, ENDPOINT_OPENED, 1);

    struct transport_buffer *frame = endpoint_frame(node, 100000, TRANSPORT_BULK, 1);
    enum pyr_err err = PYR_OK;
    for (uint32_t i = 0; i < 1000 && err == PYR_OK; i++) {
        err = transport_send_on(node->transport, node->last_opened, TRANSPORT_BULK, frame);
    }
    transport_buffer_release(frame);
    CHECK_INT(err, PYR_ERR_BUSY);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* Reading resumes once received buffers are released. */
TEST(transport, waits_for_memory)
{
    const struct transport_limits small = {
        .buffer_bytes_max = 1 << 20,
        .frame_bytes_max = 1 << 17,
    };
    struct endpoint *node = endpoint_create(&small);
    struct endpoint *client = endpoint_create(&defaults);
    node->is_holding = true;
    struct connection_id id = endpoint_connect(client, endpoint_listen_open(node));

    for (uint64_t i = 1; i <= 50; i++) {
        send_frame(client, id, 100000, i, PYR_OK);
    }
    /* Release nothing until the memory has run out, or this thread might keep up with the reads. */
    for (int waited_ms = 0; transport_read_counters(node->transport).acquires_refused == 0;
         waited_ms++) {
        CHECK(waited_ms < 120000);
        (void)poll(nullptr, 0, 1);
    }
    for (uint64_t released = 0; released < 50;) {
        endpoint_wait(node, ENDPOINT_FRAMES, released + 1);
        released += endpoint_release_held(node);
    }
    CHECK(transport_read_counters(node->transport).buffer_bytes_peak <= 1 << 20);
    CHECK_INT(node->out_of_order + node->corrupt_frames, 0);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

TEST(transport, enforces_connection_limit)
{
    const struct transport_limits two = {.connections_max = 2};
    struct endpoint *node = endpoint_create(&two);
    struct endpoint *client = endpoint_create(&defaults);
    const char *address = endpoint_listen_open(node);

    struct connection_id first = endpoint_connect(client, address);
    (void)endpoint_connect(client, address);
    endpoint_wait(node, ENDPOINT_OPENED, 2);
    (void)endpoint_connect(client, address);
    endpoint_wait(client, ENDPOINT_CLOSED, 1);
    CHECK_INT(endpoint_count(node, ENDPOINT_OPENED), 2);
    CHECK_INT(transport_read_counters(node->transport).refused, 1);

    transport_close(client->transport, first, "free a slot");
    endpoint_wait(node, ENDPOINT_CLOSED, 1);
    (void)endpoint_connect(client, address);
    endpoint_wait(node, ENDPOINT_OPENED, 3);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* -- Coalescing writes -- */

/* Small frames wait for a flush. A large frame is written at once, together with those before
 * it. */
TEST(flush, sends_deferred_frames_in_order)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    struct connection_id id = endpoint_connect(client, endpoint_listen_open(node));

    for (uint64_t i = 1; i <= 20; i++) {
        send_frame_deferred(client, id, 100, i);
    }
    CHECK_INT(transport_read_counters(client->transport).frames_sent, 0);
    transport_flush(client->transport, TRANSPORT_LANE_CONTROL);
    endpoint_wait(node, ENDPOINT_FRAMES, 20);
    send_frame_deferred(client, id, 100, 21);
    send_frame_deferred(client, id, 100000, 22);
    endpoint_wait(node, ENDPOINT_FRAMES, 22);
    send_frame_deferred(client, id, 100, 23);
    transport_close(client->transport, id, "that is all");
    endpoint_wait(node, ENDPOINT_CLOSED, 1);
    CHECK_INT(endpoint_count(node, ENDPOINT_FRAMES), 23);
    CHECK_INT(node->out_of_order + node->corrupt_frames, 0); /* OUT-1 */
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* Send a test frame whose last @count bytes are a separate payload, and overwrite that payload
 * afterward. Return whether the start of the payload was sent without a copy. */
static bool send_payload(struct endpoint *endpoint,
                         struct connection_id id,
                         size_t count,
                         uint64_t number)
{
    enum { HEAD_BYTES = 50 };
    struct transport_buffer *source =
        endpoint_frame(endpoint, HEAD_BYTES + count, TRANSPORT_BULK, number);
    struct transport_buffer *frame = transport_buffer_acquire(endpoint->transport, source->count);
    const struct bytes payload = {source->data + HEAD_BYTES, count};
    memset(frame->data, ~payload.data[0], frame->count);
    memcpy(frame->data, source->data, HEAD_BYTES);

    CHECK_INT(connection_send_with_payload(transport_find(endpoint->transport, id.value), id.value,
                                           TRANSPORT_BULK, frame, payload),
              PYR_OK);

    bool is_direct = frame->data[HEAD_BYTES] != payload.data[0];
    memset(source->data, 0, source->count);
    transport_buffer_release(source);
    transport_buffer_release(frame);
    return is_direct;
}

/* The socket accepts only a part of the largest payload, and the one after it has to wait. */
TEST(flush, sends_large_payloads_without_a_copy)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    struct connection_id id = endpoint_connect(client, endpoint_listen_open(node));
    uint64_t number = 0;
    uint32_t direct_count = 0;

    for (int round = 0; round < 4; round++) {
        direct_count += send_payload(client, id, 40000, ++number);
        CHECK(!send_payload(client, id, 100, ++number));
        (void)send_payload(client, id, 40000, ++number); /* Must not overtake the small frame. */
        endpoint_wait(node, ENDPOINT_FRAMES, number);
        (void)send_payload(client, id, 12 << 20, ++number);
        (void)send_payload(client, id, 40000, ++number);
        endpoint_wait(node, ENDPOINT_FRAMES, number);
    }

    CHECK(direct_count > 0);
    CHECK_INT(node->out_of_order + node->corrupt_frames, 0); /* OUT-1 */
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* Connections are flushed in order, so that the same one is not always last. */
TEST(flush, writes_oldest_connection_first)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    struct connection_id ids[8];
    const char *address = endpoint_listen_open(node);
    for (size_t i = 0; i < 8; i++) {
        ids[i] = endpoint_connect(client, address);
    }

    for (uint64_t i = 1; i <= 800; i++) {
        send_frame_deferred(client, ids[i % 8], 100, i);
        if (i % 8 == 0) {
            transport_flush(client->transport, TRANSPORT_LANE_CONTROL);
            endpoint_wait(node, ENDPOINT_FRAMES, i);
        }
    }
    CHECK_INT(node->corrupt_frames, 0);
    CHECK(node->out_of_order < 350); /* Reverse order would give 700; the kernel may swap a few. */
    endpoint_destroy(client);
    endpoint_destroy(node);
}

struct flusher {
    struct endpoint *client;
    struct endpoint *node;
    struct connection_id id;
    pthread_barrier_t *start;
};

/* Defer a frame and flush concurrently with the other thread, then wait for both frames. */
static void *flusher_run(void *arg)
{
    const struct flusher *flusher = arg;

    for (uint64_t i = 1; i <= case_scale(2000); i++) {
        (void)pthread_barrier_wait(flusher->start);
        send_frame_deferred(flusher->client, flusher->id, 100, i);
        transport_flush(flusher->client->transport, TRANSPORT_LANE_CONTROL);
        endpoint_wait(flusher->node, ENDPOINT_FRAMES, 2 * i);
    }
    return nullptr;
}

TEST(flush, concurrent_flushes_lose_no_frame)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    pthread_barrier_t start;
    pthread_t thread;
    (void)pthread_barrier_init(&start, nullptr, 2);
    struct flusher flusher = {.client = client, .node = node, .start = &start};
    flusher.id = endpoint_connect(client, endpoint_listen_open(node));

    CHECK_INT(pthread_create(&thread, nullptr, flusher_run, &flusher), 0);
    (void)flusher_run(&flusher);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK_INT(node->corrupt_frames, 0);
    (void)pthread_barrier_destroy(&start);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

struct reader {
    struct endpoint *endpoint;
    pthread_barrier_t borrowed;
};

/* Poll a transport inline, as the worker of a single-shard node does. */
static void *reader_run(void *ctx)
{
    struct reader *reader = ctx;
    struct transport *transport = reader->endpoint->transport;
    struct pollfd row = {.fd = transport_enable_inline_poll(transport, 0), .events = POLLIN};

    (void)pthread_barrier_wait(&reader->borrowed);
    while (row.fd >= 0 && transport_poll(transport, 0)) {
        CHECK(poll(&row, 1, 100) >= 0); /* Time out, so that the next call notices a stop. */
    }
    return nullptr;
}

/* No frame is lost when polling changes threads, and a stop does not wait for the inline poller. */
TEST(transport, supports_inline_polling)
{
    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *client = endpoint_create(&defaults);
    uint64_t frame_count = case_scale(2000);
    struct reader reader = {.endpoint = node};
    pthread_t thread;
    (void)pthread_barrier_init(&reader.borrowed, nullptr, 2);
    node->is_echo = true;
    const char *address = endpoint_listen_open(node);
    struct connection_id early = endpoint_connect(client, address);

    send_frame(client, early, 100, 1, PYR_OK);
    CHECK_INT(pthread_create(&thread, nullptr, reader_run, &reader), 0);
    (void)pthread_barrier_wait(&reader.borrowed);
    struct connection_id late = endpoint_connect(client, address);
    for (uint64_t i = 2; i <= frame_count; i++) {
        send_frame(client, i % 2 == 0 ? late : early, 100 + i % 5000, i, PYR_OK);
        endpoint_wait(client, ENDPOINT_FRAMES, i < 64 ? i : i - 63);
    }
    endpoint_wait(client, ENDPOINT_FRAMES, frame_count);
    CHECK_INT(node->corrupt_frames + client->corrupt_frames, 0);
    transport_stop(node->transport);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    endpoint_wait(client, ENDPOINT_CLOSED, 2);
    (void)pthread_barrier_destroy(&reader.borrowed);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* A worker thread may start only after the transport has been stopped. */
TEST(transport, refuses_inline_polling_after_stop)
{
    struct endpoint *node = endpoint_create(&defaults);
    (void)endpoint_listen_open(node);

    transport_stop(node->transport);
    CHECK_INT(transport_enable_inline_poll(node->transport, 0), -1);
    endpoint_destroy(node);
}

/* -- Peers -- */

TEST(transport, connects_to_peer_with_handshake)
{
    struct endpoint *one = endpoint_create(&defaults);
    struct endpoint *two = endpoint_create(&defaults);
    add_peer(one, endpoint_listen(two));
    endpoint_wait(one, ENDPOINT_OPENED, 1);
    endpoint_wait(two, ENDPOINT_OPENED, 1);
    CHECK_INT(two->last_node.value, 1);
    CHECK_INT(two->last_kind, TRANSPORT_PEER_IN);
    CHECK_INT(one->last_node.value, 2);

    struct transport_buffer *frame = endpoint_frame(one, 5000, TRANSPORT_ACK, 7);
    CHECK_INT(transport_send(one->transport, node_two, TRANSPORT_ACK, frame), PYR_OK);
    CHECK_INT(transport_send(one->transport, (struct node_id){3}, TRANSPORT_ACK, frame),
              PYR_ERR_NOT_FOUND);
    transport_buffer_release(frame);
    endpoint_wait(two, ENDPOINT_FRAMES, 1);
    CHECK_INT(two->corrupt_frames, 0);
    CHECK_INT(two->last_number[TRANSPORT_ACK], 7);
    endpoint_destroy(one);
    endpoint_destroy(two);
}

TEST(transport, reconnects_after_peer_restart)
{
    const struct transport_limits quick = {.retry_ms_max = 50};
    struct endpoint *one = endpoint_create(&quick);
    struct endpoint *two = endpoint_create(&defaults);
    struct transport_peer_counters counters;
    char address[64];
    (void)snprintf(address, sizeof address, "%s", endpoint_listen(two));
    add_peer(one, address);

    for (uint64_t round = 1; round <= 3; round++) {
        endpoint_wait(one, ENDPOINT_OPENED, round);
        endpoint_wait(two, ENDPOINT_OPENED, 1);
        endpoint_destroy(two);
        endpoint_wait(one, ENDPOINT_CLOSED, round);
        endpoint_wait(one, ENDPOINT_FAILURES, round); /* Reported once per outage. */
        CHECK(transport_peer_is_gone(one->transport, node_two));
        two = endpoint_create(&defaults);
        CHECK_INT(transport_listen(two->transport, address, nullptr), PYR_OK);
    }
    endpoint_wait(one, ENDPOINT_OPENED, 4);
    endpoint_wait(two, ENDPOINT_OPENED, 1);
    CHECK_INT(endpoint_count(one, ENDPOINT_FAILURES), 3);
    CHECK(!transport_peer_is_gone(one->transport, node_two));
    CHECK(transport_read_peer_counters(one->transport, node_two, &counters));
    CHECK(counters.is_open);
    CHECK_INT(counters.opens, 4);
    CHECK(counters.failures >= 3);
    endpoint_destroy(one);
    endpoint_destroy(two);
}

/* An incoming connection from the peer cancels the backoff. */
TEST(transport, reconnects_immediately_when_peer_connects)
{
    const struct transport_limits long_backoff = {.retry_ms_min = 3600000, .retry_ms_max = 3600000};
    struct endpoint *one = endpoint_create(&long_backoff);
    struct endpoint *two = endpoint_create(&defaults);
    char address[64];
    (void)snprintf(address, sizeof address, "%s", endpoint_listen(two));
    endpoint_destroy(two);
    add_peer(one, address);
    endpoint_wait(one, ENDPOINT_FAILURES, 1);

    two = endpoint_create(&defaults);
    CHECK_INT(transport_listen(two->transport, address, nullptr), PYR_OK);
    add_peer_as(two, 2, (struct node_id){1}, endpoint_listen(one));
    endpoint_wait(one, ENDPOINT_OPENED, 2); /* One in each direction. */
    endpoint_wait(two, ENDPOINT_OPENED, 2);
    endpoint_destroy(one);
    endpoint_destroy(two);
}

/* The rejection reason is reported, and retries are rejected too. */
TEST(transport, rejects_handshake_with_reason)
{
    const struct transport_limits quick = {.retry_ms_max = 50};
    struct endpoint *one = endpoint_create(&quick);
    struct endpoint *two = endpoint_create(&defaults);
    two->refuses = true;
    add_peer(one, endpoint_listen(two));

    endpoint_wait(two, ENDPOINT_HANDSHAKES, 3);
    endpoint_wait(two, ENDPOINT_FAILURES, 2);
    endpoint_wait(one, ENDPOINT_CLOSED, 2);
    CHECK_TEXT(endpoint_reason(two), "you are of another cluster");
    CHECK_INT(endpoint_count(two, ENDPOINT_OPENED), 0);
    endpoint_destroy(one);
    endpoint_destroy(two);
}

TEST(transport, keeps_the_first_address_of_a_peer)
{
    struct endpoint *one = endpoint_create(&defaults);
    struct endpoint *two = endpoint_create(&defaults);
    struct pyr_error error;
    struct transport_buffer *frame = endpoint_frame(one, 100, TRANSPORT_BULK, 1);
    CHECK_INT(transport_send(one->transport, node_two, TRANSPORT_BULK, frame), PYR_ERR_NOT_FOUND);
    add_peer(one, endpoint_listen(two));
    endpoint_wait(two, ENDPOINT_OPENED, 1);
    CHECK_INT(transport_peer_add(one->transport, node_two, "127.0.0.1:1", frame, &error),
              PYR_ERR_EXISTS);

    endpoint_wait(one, ENDPOINT_OPENED, 1);
    CHECK_INT(transport_send(one->transport, node_two, TRANSPORT_BULK, frame), PYR_OK);
    transport_buffer_release(frame);
    endpoint_wait(two, ENDPOINT_FRAMES, 1);
    endpoint_destroy(one);
    endpoint_destroy(two);
}

/* -- Idle timeout -- */

SLOW_TEST(transport, heartbeats_keep_idle_connection_open)
{
    const struct transport_limits short_idle = {.idle_ms = 1000};
    struct endpoint *node = endpoint_create(&short_idle);
    struct endpoint *client = endpoint_create(&short_idle);
    (void)endpoint_connect(client, endpoint_listen_open(node));
    endpoint_wait(node, ENDPOINT_OPENED, 1);

    /* Five 4-byte heartbeats take longer than the idle timeout. */
    while (transport_read_counters(node->transport).bytes_received < 20) {
        (void)sched_yield();
    }
    CHECK_INT(endpoint_count(node, ENDPOINT_CLOSED), 0);
    CHECK_INT(endpoint_count(client, ENDPOINT_CLOSED), 0);
    CHECK_INT(endpoint_count(node, ENDPOINT_FRAMES), 0);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* -- Creation -- */

TEST(transport, create_cleans_up_after_allocation_failure)
{
    struct io *io = nullptr;
    struct transport *transport = nullptr;
    struct pyr_error error;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, &error), PYR_OK);
    struct transport_options options = {.io = io, .callbacks = {.on_frame = endpoint_on_frame}};

    enum pyr_err err = PYR_ERR_NO_MEMORY;
    for (uint64_t nth = 1; err != PYR_OK; nth++) {
        io_testing_fail_allocation(io, nth);
        err = transport_create(&options, &transport, &error);
        CHECK(err == PYR_OK || err == PYR_ERR_NO_MEMORY);
        CHECK(nth < 20);
    }
    transport_destroy(transport);
    transport_destroy(nullptr);
    options.limits.frame_bytes_max = 100;
    CHECK_INT(transport_create(&options, &transport, &error), PYR_ERR_INVALID);
    io_destroy(io);
}
