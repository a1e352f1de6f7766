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

#include "base/prng.h"
#include "endpoint.h"
#include "io/testing.h"
#include "lib/case.h"

static const struct transport_limits defaults = {0};

static const struct node_id node_two = {2};

/* Send a test frame on connection @id, and check that the result is @expected. */
static void answer(struct side *side,
                   struct connection_id id,
                   size_t count,
                   uint64_t number,
                   enum pyr_err expected)
{
    struct transport_buffer *frame = side_frame(side, count, TRANSPORT_BULK, number);
    CHECK(frame);
    CHECK_INT(transport_answer(side->transport, id, TRANSPORT_BULK, frame), expected);
    transport_buffer_release(frame);
}

/* Queue a deferred test frame on connection @id. */
static void answer_soon(struct side *side, struct connection_id id, size_t count, uint64_t number)
{
    struct transport_buffer *frame = side_frame(side, count, TRANSPORT_BULK, number);
    CHECK_INT(transport_answer_soon(side->transport, id, TRANSPORT_BULK, frame), PYR_OK);
    transport_buffer_release(frame);
}

/* Add @node at @address as a peer, identifying as node @self. */
static void add_peer_as(struct side *side, uint64_t self, struct node_id node, const char *address)
{
    struct transport_buffer *greeting = side_frame(side, 64, TRANSPORT_URGENT, self);
    struct pyr_error error;
    enum pyr_err err = transport_peer_add(side->transport, node, address, greeting, &error);
    transport_buffer_release(greeting);
    CHECK_INT(err, PYR_OK);
}

/* Add node 2 at @address as a peer, identifying as node 1. */
static void add_peer(struct side *side, const char *address)
{
    add_peer_as(side, 1, node_two, address);
}

/* -- Clients -- */

TEST(transport, carries_a_request_and_its_answer)
{
    struct side *node = side_create(&defaults);
    struct side *client = side_create(&defaults);
    node->is_echo = true;
    struct connection_id id = side_connect(client, side_listen(node, TRANSPORT_CLIENT));

    answer(client, id, 100, 1, PYR_OK);
    side_wait(client, SIDE_FRAMES, 1);

    CHECK_INT(client->damages, 0);
    CHECK_INT(client->bytes, 100);
    CHECK_INT(node->last_kind, TRANSPORT_CLIENT);
    side_destroy(client);
    side_wait(node, SIDE_CLOSED, 1);
    CHECK_TEXT(side_reason(node), "closed by the other end");
    side_destroy(node);
}

TEST(transport, keeps_every_frame_whole_and_in_order)
{
    struct side *node = side_create(&defaults);
    struct side *client = side_create(&defaults);
    struct prng prng = prng_of(3, 0);
    uint64_t frame_count = case_scale(3000);
    uint64_t bytes = 0;
    node->is_echo = true;
    struct connection_id id = side_connect(client, side_listen(node, TRANSPORT_CLIENT));

    for (uint64_t i = 1; i <= frame_count; i++) {
        size_t count = 16 + prng_below(&prng, prng_chance(&prng, 1, 50) ? 2000000 : 3000);
        struct transport_buffer *frame = side_frame(client, count, TRANSPORT_BULK, i);
        CHECK(frame);
        while (transport_answer(client->transport, id, TRANSPORT_BULK, frame) == PYR_ERR_BUSY) {
            side_wait(client, SIDE_FRAMES, side_count(client, SIDE_FRAMES) + 1);
        }
        transport_buffer_release(frame);
        bytes += count;
    }
    side_wait(client, SIDE_FRAMES, frame_count);

    CHECK_INT(node->damages + client->damages, 0);
    CHECK_INT(node->order_breaks + client->order_breaks, 0); /* OUT-1 */
    CHECK_INT(client->bytes, bytes);
    side_destroy(client);
    side_destroy(node);
}

TEST(transport, connects_within_the_process_and_the_machine)
{
    char address[300];
    (void)snprintf(address, sizeof address, "ipc://%s/node.sock", case_folder());
    const char *addresses[] = {"inproc://node", address};

    for (size_t i = 0; i < 2; i++) {
        struct side *node = side_create(&defaults);
        struct side *client = side_create(&defaults);
        node->is_echo = true;
        CHECK_INT(transport_listen(node->transport, TRANSPORT_CLIENT, addresses[i], NULL), PYR_OK);
        CHECK_TEXT(transport_address(node->transport, TRANSPORT_CLIENT), addresses[i]);
        answer(client, side_connect(client, addresses[i]), 70000, 1, PYR_OK);
        side_wait(client, SIDE_FRAMES, 1);
        CHECK_INT(client->damages, 0);
        side_destroy(client);
        side_destroy(node);
    }
}

/* A name can resolve to several addresses, and only one may have a listener. */
TEST(transport, tries_each_address_of_a_name)
{
    struct side *node = side_create(&defaults);
    struct side *client = side_create(&defaults);
    char address[64];

    if (transport_listen(node->transport, TRANSPORT_CLIENT, "[::1]:0", NULL) != PYR_OK) {
        side_destroy(client);
        side_destroy(node);
        case_skip("no IPv6 on this machine");
    }
    const char *port = strrchr(transport_address(node->transport, TRANSPORT_CLIENT), ':');
    (void)snprintf(address, sizeof address, "ip6-localhost%s", port);
    struct connection_id id;
    enum pyr_err err = transport_connect(client->transport, address, 60000, &id, NULL);
    if (err == PYR_OK) {
        side_wait(node, SIDE_OPENED, 1);
    }
    side_destroy(client);
    side_destroy(node);
    if (err != PYR_OK) {
        case_skip("no name for ::1 on this machine");
    }
}

TEST(transport, names_the_address_that_is_in_use)
{
    struct side *one = side_create(&defaults);
    struct side *two = side_create(&defaults);
    struct pyr_error error;
    const char *address = side_listen(one, TRANSPORT_CLIENT);

    CHECK_INT(transport_listen(two->transport, TRANSPORT_CLIENT, address, &error), PYR_ERR_EXISTS);
    CHECK(strstr(error.message, address));
    CHECK_TEXT(transport_address(two->transport, TRANSPORT_CLIENT), "");
    CHECK_INT(transport_listen(two->transport, TRANSPORT_CLIENT, "127.0.0.1:0", &error), PYR_OK);
    side_destroy(two);
    side_destroy(one);
}

TEST(transport, says_that_nobody_listens)
{
    struct side *node = side_create(&defaults);
    struct side *client = side_create(&defaults);
    struct connection_id id;
    struct pyr_error error;
    char address[64];
    (void)snprintf(address, sizeof address, "%s", side_listen(node, TRANSPORT_CLIENT));
    side_destroy(node);

    CHECK_INT(transport_connect(client->transport, address, 60000, &id, &error), PYR_ERR_IO);
    CHECK(strstr(error.message, address));
    CHECK_INT(transport_connect(client->transport, "nonsense", 60000, &id, &error),
              PYR_ERR_INVALID);
    side_destroy(client);
}

TEST(transport, sends_what_waits_before_it_closes)
{
    struct side *node = side_create(&defaults);
    struct side *client = side_create(&defaults);
    struct connection_id id = side_connect(client, side_listen(node, TRANSPORT_CLIENT));
    side_wait(node, SIDE_OPENED, 1);

    for (uint64_t i = 1; i <= 20; i++) {
        answer(node, node->last_opened, 1000000, i, PYR_OK);
    }
    transport_close(node->transport, node->last_opened, "we are done");
    side_wait(client, SIDE_CLOSED, 1);
    side_wait(node, SIDE_CLOSED, 1);

    CHECK_INT(client->counts[SIDE_FRAMES], 20);
    CHECK_INT(client->damages + client->order_breaks, 0);
    CHECK_TEXT(side_reason(node), "we are done");
    answer(client, id, 100, 1, PYR_ERR_CLOSED);
    transport_close(node->transport, node->last_opened, "again");
    side_destroy(client);
    side_destroy(node);
}

/* -- Backpressure -- */

TEST(transport, does_not_read_past_the_window)
{
    const struct transport_limits limits = {.window_bytes = 1 << 20};
    struct side *node = side_create(&limits);
    struct side *client = side_create(&defaults);
    node->is_holding = true;
    struct connection_id id = side_connect(client, side_listen(node, TRANSPORT_CLIENT));

    for (uint64_t i = 1; i <= 200; i++) {
        answer(client, id, 100000, i, PYR_OK);
    }
    uint64_t released = 0;
    while (released < 200) {
        /* Each frame uses slightly more than 128 KiB of the window. */
        side_wait(node, SIDE_FRAMES, released + 1);
        CHECK(side_count(node, SIDE_FRAMES) <= released + 8);
        released += side_let_go(node);
    }
    CHECK_INT(node->order_breaks + node->damages, 0);
    side_destroy(client);
    side_destroy(node);
}

TEST(transport, closes_a_client_that_does_not_read)
{
    const struct transport_limits small = {.window_bytes = 1 << 16, .pending_bytes_max = 4 << 20};
    struct side *node = side_create(&small);
    struct side *client = side_create(&small);
    client->is_holding = true;
    (void)side_connect(client, side_listen(node, TRANSPORT_CLIENT));
    side_wait(node, SIDE_OPENED, 1);

    struct transport_buffer *frame = side_frame(node, 100000, TRANSPORT_BULK, 1);
    enum pyr_err err = PYR_OK;
    for (uint32_t i = 0; i < 1000 && err == PYR_OK; i++) {
        err = transport_answer(node->transport, node->last_opened, TRANSPORT_BULK, frame);
    }
    transport_buffer_release(frame);
    CHECK_INT(err, PYR_ERR_BUSY);
    side_wait(node, SIDE_CLOSED, 1);
    CHECK(strstr(side_reason(node), "reads too slowly"));
    side_destroy(client);
    side_destroy(node);
}

/* Reading resumes once received buffers are released. */
TEST(transport, waits_for_memory)
{
    const struct transport_limits small = {
        .buffer_bytes_max = 1 << 20,
        .frame_bytes_max = 1 << 17,
    };
    struct side *node = side_create(&small);
    struct side *client = side_create(&defaults);
    node->is_holding = true;
    struct connection_id id = side_connect(client, side_listen(node, TRANSPORT_CLIENT));

    for (uint64_t i = 1; i <= 50; i++) {
        answer(client, id, 100000, i, PYR_OK);
    }
    for (uint64_t released = 0; released < 50;) {
        side_wait(node, SIDE_FRAMES, released + 1);
        released += side_let_go(node);
    }
    CHECK(transport_count(node->transport).acquires_refused > 0);
    CHECK(transport_count(node->transport).buffer_bytes_most <= 1 << 20);
    CHECK_INT(node->order_breaks + node->damages, 0);
    side_destroy(client);
    side_destroy(node);
}

TEST(transport, takes_no_more_connections_than_allowed)
{
    const struct transport_limits two = {.connections_max = 2};
    struct side *node = side_create(&two);
    struct side *client = side_create(&defaults);
    const char *address = side_listen(node, TRANSPORT_CLIENT);

    struct connection_id first = side_connect(client, address);
    (void)side_connect(client, address);
    side_wait(node, SIDE_OPENED, 2);
    (void)side_connect(client, address);
    side_wait(client, SIDE_CLOSED, 1);
    CHECK_INT(side_count(node, SIDE_OPENED), 2);
    CHECK_INT(transport_count(node->transport).refused, 1);

    transport_close(client->transport, first, "free a slot");
    side_wait(node, SIDE_CLOSED, 1);
    (void)side_connect(client, address);
    side_wait(node, SIDE_OPENED, 3);
    side_destroy(client);
    side_destroy(node);
}

/* -- Coalescing writes -- */

/* Small frames wait for a flush. A large frame is written at once, together with those before
 * it. */
TEST(flush, sends_what_was_left_in_its_order)
{
    struct side *node = side_create(&defaults);
    struct side *client = side_create(&defaults);
    struct connection_id id = side_connect(client, side_listen(node, TRANSPORT_CLIENT));

    for (uint64_t i = 1; i <= 20; i++) {
        answer_soon(client, id, 100, i);
    }
    CHECK_INT(transport_count(client->transport).frames_sent, 0);
    transport_flush(client->transport);
    side_wait(node, SIDE_FRAMES, 20);
    answer_soon(client, id, 100, 21);
    answer_soon(client, id, 100000, 22);
    side_wait(node, SIDE_FRAMES, 22);
    answer_soon(client, id, 100, 23);
    transport_close(client->transport, id, "that is all");
    side_wait(node, SIDE_CLOSED, 1);
    CHECK_INT(side_count(node, SIDE_FRAMES), 23);
    CHECK_INT(node->order_breaks + node->damages, 0); /* OUT-1 */
    side_destroy(client);
    side_destroy(node);
}

/* Connections are flushed in order, so that the same one is not always last. */
TEST(flush, begins_with_whom_was_left_first)
{
    if (side_carrier() == TRANSPORT_CARRIER_NNG) {
        case_skip("nng's threads deliver in any order");
    }
    struct side *node = side_create(&defaults);
    struct side *client = side_create(&defaults);
    struct connection_id ids[8];
    const char *address = side_listen(node, TRANSPORT_CLIENT);
    for (size_t i = 0; i < 8; i++) {
        ids[i] = side_connect(client, address);
    }

    for (uint64_t i = 1; i <= 800; i++) {
        answer_soon(client, ids[i % 8], 100, i);
        if (i % 8 == 0) {
            transport_flush(client->transport);
            side_wait(node, SIDE_FRAMES, i);
        }
    }
    CHECK_INT(node->damages, 0);
    CHECK(node->order_breaks < 350); /* Reverse order would give 700; the kernel may swap a few. */
    side_destroy(client);
    side_destroy(node);
}

struct rower {
    struct side *client;
    struct side *node;
    struct connection_id id;
    pthread_barrier_t *start;
};

/* Defer a frame and flush concurrently with the other thread, then wait for both frames. */
static void *rower_run(void *arg)
{
    const struct rower *rower = arg;

    for (uint64_t i = 1; i <= case_scale(2000); i++) {
        (void)pthread_barrier_wait(rower->start);
        answer_soon(rower->client, rower->id, 100, i);
        transport_flush(rower->client->transport);
        side_wait(rower->node, SIDE_FRAMES, 2 * i);
    }
    return NULL;
}

TEST(flush, by_two_threads_forgets_no_frame)
{
    struct side *node = side_create(&defaults);
    struct side *client = side_create(&defaults);
    pthread_barrier_t start;
    pthread_t thread;
    (void)pthread_barrier_init(&start, NULL, 2);
    struct rower rower = {.client = client, .node = node, .start = &start};
    rower.id = side_connect(client, side_listen(node, TRANSPORT_CLIENT));

    CHECK_INT(pthread_create(&thread, NULL, rower_run, &rower), 0);
    (void)rower_run(&rower);
    CHECK_INT(pthread_join(thread, NULL), 0);
    CHECK_INT(node->damages, 0);
    (void)pthread_barrier_destroy(&start);
    side_destroy(client);
    side_destroy(node);
}

struct reader {
    struct side *side;
    pthread_barrier_t borrowed;
};

/* Poll a transport inline, as the worker of a single-shard node does. */
static void *reader_run(void *ctx)
{
    struct reader *reader = ctx;
    struct transport *transport = reader->side->transport;
    struct pollfd row = {.fd = transport_borrow(transport), .events = POLLIN};

    (void)pthread_barrier_wait(&reader->borrowed);
    while (row.fd >= 0 && transport_turn(transport)) {
        CHECK(poll(&row, 1, 100) >= 0); /* Time out, so that the next call notices a stop. */
    }
    return NULL;
}

/* No frame is lost when polling changes threads, and a stop does not wait for the inline poller. */
TEST(transport, is_read_by_a_thread_that_borrows_the_work)
{
    struct side *node = side_create(&defaults);
    struct side *client = side_create(&defaults);
    uint64_t frame_count = case_scale(2000);
    struct reader reader = {.side = node};
    pthread_t thread;
    (void)pthread_barrier_init(&reader.borrowed, NULL, 2);
    node->is_echo = true;
    const char *address = side_listen(node, TRANSPORT_CLIENT);
    struct connection_id early = side_connect(client, address);

    answer(client, early, 100, 1, PYR_OK);
    CHECK_INT(pthread_create(&thread, NULL, reader_run, &reader), 0);
    (void)pthread_barrier_wait(&reader.borrowed);
    struct connection_id late = side_connect(client, address);
    for (uint64_t i = 2; i <= frame_count; i++) {
        answer(client, i % 2 == 0 ? late : early, 100 + i % 5000, i, PYR_OK);
        side_wait(client, SIDE_FRAMES, i < 64 ? i : i - 63);
    }
    side_wait(client, SIDE_FRAMES, frame_count);
    CHECK_INT(node->damages + client->damages, 0);
    transport_stop(node->transport);
    CHECK_INT(pthread_join(thread, NULL), 0);
    side_wait(client, SIDE_CLOSED, 2);
    (void)pthread_barrier_destroy(&reader.borrowed);
    side_destroy(client);
    side_destroy(node);
}

/* A worker thread may start only after the transport has been stopped. */
TEST(transport, lends_no_work_once_it_stops)
{
    struct side *node = side_create(&defaults);
    (void)side_listen(node, TRANSPORT_CLIENT);

    transport_stop(node->transport);
    CHECK_INT(transport_borrow(node->transport), -1);
    side_destroy(node);
}

/* -- Peers -- */

TEST(transport, connects_to_a_peer_and_greets_it)
{
    struct side *one = side_create(&defaults);
    struct side *two = side_create(&defaults);
    add_peer(one, side_listen(two, TRANSPORT_PEER_IN));
    side_wait(one, SIDE_OPENED, 1);
    side_wait(two, SIDE_OPENED, 1);
    CHECK_INT(two->last_node.value, 1);
    CHECK_INT(two->last_kind, TRANSPORT_PEER_IN);
    CHECK_INT(one->last_node.value, 2);

    struct transport_buffer *frame = side_frame(one, 5000, TRANSPORT_ACK, 7);
    CHECK_INT(transport_send(one->transport, node_two, TRANSPORT_ACK, frame), PYR_OK);
    CHECK_INT(transport_send(one->transport, (struct node_id){3}, TRANSPORT_ACK, frame),
              PYR_ERR_NOT_FOUND);
    transport_buffer_release(frame);
    side_wait(two, SIDE_FRAMES, 1);
    CHECK_INT(two->damages, 0);
    CHECK_INT(two->last_number[TRANSPORT_ACK], 7);
    side_destroy(one);
    side_destroy(two);
}

TEST(transport, opens_a_connection_anew_when_the_peer_comes_back)
{
    const struct transport_limits quick = {.retry_ms_max = 50};
    struct side *one = side_create(&quick);
    struct side *two = side_create(&defaults);
    struct transport_peer_counters counters;
    char address[64];
    (void)snprintf(address, sizeof address, "%s", side_listen(two, TRANSPORT_PEER_IN));
    add_peer(one, address);

    for (uint64_t round = 1; round <= 3; round++) {
        side_wait(one, SIDE_OPENED, round);
        side_wait(two, SIDE_OPENED, 1);
        side_destroy(two);
        side_wait(one, SIDE_CLOSED, round);
        side_wait(one, SIDE_TROUBLES, round); /* Reported once per outage. */
        CHECK(transport_peer_is_gone(one->transport, node_two));
        two = side_create(&defaults);
        CHECK_INT(transport_listen(two->transport, TRANSPORT_PEER_IN, address, NULL), PYR_OK);
    }
    side_wait(one, SIDE_OPENED, 4);
    side_wait(two, SIDE_OPENED, 1);
    CHECK_INT(side_count(one, SIDE_TROUBLES), 3);
    CHECK(!transport_peer_is_gone(one->transport, node_two));
    CHECK(transport_peer_count(one->transport, node_two, &counters));
    CHECK(counters.is_open);
    CHECK_INT(counters.opens, 4);
    CHECK(counters.failures >= 3);
    side_destroy(one);
    side_destroy(two);
}

/* An incoming connection from the peer cancels the backoff. */
TEST(transport, reaches_a_peer_that_speaks_to_it_at_once)
{
    const struct transport_limits patient = {.retry_ms_min = 3600000, .retry_ms_max = 3600000};
    struct side *one = side_create(&patient);
    struct side *two = side_create(&defaults);
    char address[64];
    (void)snprintf(address, sizeof address, "%s", side_listen(two, TRANSPORT_PEER_IN));
    side_destroy(two);
    add_peer(one, address);
    side_wait(one, SIDE_TROUBLES, 1);

    two = side_create(&defaults);
    CHECK_INT(transport_listen(two->transport, TRANSPORT_PEER_IN, address, NULL), PYR_OK);
    add_peer_as(two, 2, (struct node_id){1}, side_listen(one, TRANSPORT_PEER_IN));
    side_wait(one, SIDE_OPENED, 2); /* One in each direction. */
    side_wait(two, SIDE_OPENED, 2);
    side_destroy(one);
    side_destroy(two);
}

/* The rejection reason is reported, and retries are rejected too. */
TEST(transport, refuses_a_greeting_with_a_reason)
{
    const struct transport_limits quick = {.retry_ms_max = 50};
    struct side *one = side_create(&quick);
    struct side *two = side_create(&defaults);
    two->refuses = true;
    add_peer(one, side_listen(two, TRANSPORT_PEER_IN));

    side_wait(two, SIDE_GREETINGS, 3);
    side_wait(two, SIDE_TROUBLES, 2);
    side_wait(one, SIDE_CLOSED, 2);
    CHECK_TEXT(side_reason(two), "you are of another cluster");
    CHECK_INT(side_count(two, SIDE_OPENED), 0);
    side_destroy(one);
    side_destroy(two);
}

TEST(transport, forgets_a_peer_and_takes_it_again_elsewhere)
{
    struct side *one = side_create(&defaults);
    struct side *two = side_create(&defaults);
    struct side *new_two = side_create(&defaults);
    struct pyr_error error;
    struct transport_buffer *frame = side_frame(one, 100, TRANSPORT_BULK, 1);
    add_peer(one, side_listen(two, TRANSPORT_PEER_IN));
    side_wait(two, SIDE_OPENED, 1);
    CHECK_INT(transport_peer_add(one->transport, node_two, "127.0.0.1:1", frame, &error),
              PYR_ERR_EXISTS);

    transport_peer_remove(one->transport, node_two);
    CHECK_INT(transport_send(one->transport, node_two, TRANSPORT_BULK, frame), PYR_ERR_NOT_FOUND);
    add_peer(one, side_listen(new_two, TRANSPORT_PEER_IN));
    side_wait(two, SIDE_CLOSED, 1);
    side_wait(new_two, SIDE_OPENED, 1);
    side_wait(one, SIDE_OPENED, 2);
    CHECK_INT(transport_send(one->transport, node_two, TRANSPORT_BULK, frame), PYR_OK);
    transport_buffer_release(frame);
    side_wait(new_two, SIDE_FRAMES, 1);
    side_destroy(one);
    side_destroy(two);
    side_destroy(new_two);
}

/* -- Idle timeout -- */

TEST(transport, keeps_a_quiet_connection)
{
    const struct transport_limits impatient = {.idle_ms = 1000};
    struct side *node = side_create(&impatient);
    struct side *client = side_create(&impatient);
    (void)side_connect(client, side_listen(node, TRANSPORT_CLIENT));
    side_wait(node, SIDE_OPENED, 1);

    /* Five 4-byte heartbeats take longer than the idle timeout. */
    while (transport_count(node->transport).bytes_received < 20) {
        (void)sched_yield();
    }
    CHECK_INT(side_count(node, SIDE_CLOSED), 0);
    CHECK_INT(side_count(client, SIDE_CLOSED), 0);
    CHECK_INT(side_count(node, SIDE_FRAMES), 0);
    side_destroy(client);
    side_destroy(node);
}

/* -- Creation -- */

TEST(transport, is_created_whole_or_not_at_all)
{
    struct io *io = NULL;
    struct transport *transport = NULL;
    struct pyr_error error;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, &error), PYR_OK);
    struct transport_options options = {.io = io, .callbacks = {.on_frame = side_on_frame}};

    enum pyr_err err = PYR_ERR_NO_MEMORY;
    for (uint64_t nth = 1; err != PYR_OK; nth++) {
        io_testing_fail_allocation(io, nth);
        err = transport_create(&options, &transport, &error);
        CHECK(err == PYR_OK || err == PYR_ERR_NO_MEMORY);
        CHECK(nth < 20);
    }
    transport_destroy(transport);
    transport_destroy(NULL);
    options.limits.frame_bytes_max = 100;
    CHECK_INT(transport_create(&options, &transport, &error), PYR_ERR_INVALID);
    io_destroy(io);
}
