/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the lanes of a transport are independent of each other.
 */
#include <poll.h>
#include <unistd.h>

#include "endpoint.h"
#include "lib/case.h"
#include "transport/internal.h"

enum { FRAME_BYTES = 64 << 10, SHARDS = 2 };

static const struct node_id node_two = {2};

struct pair {
    struct endpoint *sender;
    struct endpoint *receiver;
};

/* Return two endpoints with a control connection between them. */
static struct pair pair_create(const struct transport_limits *limits)
{
    struct pair pair = {endpoint_create_sharded(limits, SHARDS),
                        endpoint_create_sharded(limits, SHARDS)};
    struct transport_buffer *handshake = endpoint_frame(pair.sender, 64, TRANSPORT_URGENT, 1);
    CHECK_INT(transport_peer_add(pair.sender->transport, node_two, endpoint_listen(pair.receiver),
                                 handshake, nullptr),
              PYR_OK);
    transport_buffer_release(handshake);
    endpoint_wait(pair.sender, ENDPOINT_OPENED, 1);
    endpoint_wait(pair.receiver, ENDPOINT_OPENED, 1);
    return pair;
}

static void pair_destroy(struct pair pair)
{
    endpoint_destroy(pair.sender);
    endpoint_destroy(pair.receiver);
}

static struct transport_route route_of(uint32_t lane)
{
    return (struct transport_route){.node = node_two, .lane = lane, .peer_lane = lane};
}

static void add_route(struct pair pair, uint32_t lane)
{
    struct transport_buffer *handshake =
        endpoint_frame(pair.sender, 64, TRANSPORT_URGENT, (uint64_t)lane << 32 | 1);
    CHECK(transport_route_add(pair.sender->transport, route_of(lane), handshake));
    transport_buffer_release(handshake);
}

static struct link *link_of(struct pair pair, uint32_t lane)
{
    struct link *control = pair.sender->transport->links[node_two.value];
    return lane == TRANSPORT_LANE_CONTROL ? control : control->lanes[lane];
}

static void open_route(struct pair pair, uint32_t lane)
{
    add_route(pair, lane);
    while (!link_of(pair, lane)->is_accepted) {
        (void)usleep(1000);
    }
}

static enum pyr_err send_on_lane(struct pair pair, uint32_t lane, size_t count)
{
    struct transport *transport = pair.sender->transport;
    struct transport_buffer *frame = transport_lane_acquire(transport, lane, count);
    CHECK(frame);
    endpoint_fill_frame(frame, TRANSPORT_BULK, 1);
    enum pyr_err err = transport_send_deferred(transport, route_of(lane), TRANSPORT_BULK, frame,
                                               (struct bytes){0});
    transport_buffer_release(frame);
    transport_flush(transport, lane);
    return err;
}

/* Send a frame on @lane, and wait until the receiver has it on @lane_expected. */
static void check_delivery(struct pair pair, uint32_t lane, uint32_t lane_expected)
{
    const struct lane *receiving = &pair.receiver->transport->lanes[lane_expected];
    uint64_t before = receiving->frames_received;
    CHECK_INT(send_on_lane(pair, lane, 100), PYR_OK);
    for (int waited_ms = 0; receiving->frames_received == before; waited_ms++) {
        CHECK(waited_ms < 60000);
        (void)usleep(1000);
    }
}

/* Return the acquisitions of all locks that belong to the other lanes than @lane. */
static uint64_t other_acquisitions(const struct transport *transport, uint32_t lane)
{
    uint64_t count = 0;
    for (uint32_t other = 0; other < transport->lane_count; other++) {
        for (uint32_t i = 0; i < POOL_CLASSES && other != lane; i++) {
            count += transport->lanes[other].pool.classes[i].lock.acquisitions;
        }
    }
    for (uint32_t i = 0; i < transport->slots_max && transport->slots[i]; i++) {
        const struct connection *connection = transport->slots[i];
        count += connection->lane->index != lane ? connection->lock.acquisitions : 0;
    }
    return count + transport->lock.acquisitions;
}

/* TRP-4. The long idle timeout keeps the housekeeper asleep, once it has opened the routes. */
TEST(lanes, share_no_lock)
{
    enum { FRAMES = 500 };
    struct pair pair = pair_create(&(struct transport_limits){.idle_ms = 3600 * 1000});
    open_route(pair, 1);
    open_route(pair, 2);

    uint64_t sender_before = other_acquisitions(pair.sender->transport, 2);
    uint64_t receiver_before = other_acquisitions(pair.receiver->transport, 2);
    for (uint64_t i = 1; i <= FRAMES; i++) {
        CHECK_INT(send_on_lane(pair, 2, 100), PYR_OK);
        endpoint_wait(pair.receiver, ENDPOINT_FRAMES, i);
    }
    CHECK(other_acquisitions(pair.sender->transport, 2) - sender_before < FRAMES / 2);
    CHECK(other_acquisitions(pair.receiver->transport, 2) - receiver_before < FRAMES / 2);
    pair_destroy(pair);
}

TEST(lanes, stalled_lane_blocks_no_other)
{
    const struct transport_limits limits = {.window_bytes = FRAME_BYTES, .idle_ms = 600 * 1000};
    struct pair pair = pair_create(&limits);
    pair.receiver->is_holding = true;
    open_route(pair, 1);
    CHECK_INT(send_on_lane(pair, 1, FRAME_BYTES), PYR_OK);
    endpoint_wait(pair.receiver, ENDPOINT_FRAMES, 1);
    CHECK_INT(send_on_lane(pair, 1, FRAME_BYTES), PYR_OK);
    check_delivery(pair, TRANSPORT_LANE_CONTROL, TRANSPORT_LANE_CONTROL);

    /* No new connection may inherit the full receive window of the stalled one. */
    transport_close(pair.receiver->transport, pair.receiver->last_opened, "test");
    endpoint_wait(pair.receiver, ENDPOINT_OPENED, 3);
    endpoint_wait(pair.receiver, ENDPOINT_CLOSED, 1);
    open_route(pair, 2);
    check_delivery(pair, 2, 2);
    pair_destroy(pair);
}

/* This thread acts as the shard of lane 1. */
TEST(lanes, only_its_shard_reads_a_lane)
{
    struct pair pair = pair_create(&(struct transport_limits){.idle_ms = 600 * 1000});
    struct transport *transport = pair.receiver->transport;
    struct pollfd ready = {.fd = transport_enable_inline_poll(transport, 1), .events = POLLIN};
    CHECK(ready.fd >= 0);
    open_route(pair, 1);
    endpoint_wait(pair.receiver, ENDPOINT_OPENED, 2);
    (void)pthread_mutex_lock(&pair.receiver->lock);
    const struct connection_id id = pair.receiver->last_opened;
    (void)pthread_mutex_unlock(&pair.receiver->lock);
    CHECK(transport_find(transport, id.value)->stream.watch.poller == transport->lanes[1].poller);
    CHECK_INT(send_on_lane(pair, 1, 100), PYR_OK);
    while (transport->lanes[1].frames_received == 0) {
        CHECK(poll(&ready, 1, 10) >= 0 && transport_poll(transport, 1));
    }

    /* The shard stalls. The other lanes still work, and its connection can still be closed. */
    open_route(pair, 2);
    check_delivery(pair, 2, 2);
    check_delivery(pair, TRANSPORT_LANE_CONTROL, TRANSPORT_LANE_CONTROL);
    transport_close(transport, id, "test");
    transport_wake(transport);
    endpoint_wait(pair.receiver, ENDPOINT_CLOSED, 1);
    pair_destroy(pair);
}

TEST(lanes, rejected_route_uses_the_control_connection)
{
    struct pair pair = pair_create(&(struct transport_limits){.connections_max = 4});
    CHECK_INT(send_on_lane(pair, 1, 100), PYR_ERR_NOT_FOUND);
    open_route(pair, 1);
    add_route(pair, 2);
    endpoint_wait(pair.receiver, ENDPOINT_FAILURES, 2);

    check_delivery(pair, 1, 1);
    check_delivery(pair, 2, TRANSPORT_LANE_CONTROL);
    pair_destroy(pair);
}

TEST(lanes, routes_reconnect_with_the_control_connection)
{
    struct pair pair = pair_create(&(struct transport_limits){0});
    struct connection_id control = pair.receiver->last_opened;
    open_route(pair, 1);

    transport_close(pair.receiver->transport, control, "test");
    endpoint_wait(pair.receiver, ENDPOINT_OPENED, 4);
    while (!link_of(pair, 1)->is_accepted) {
        (void)usleep(1000);
    }
    check_delivery(pair, 1, 1);
    pair_destroy(pair);
}

/* With a short idle timeout, a stall may also close the control connection, and lose a frame. */
SLOW_TEST(lanes, unused_route_is_closed_until_its_next_frame)
{
    struct pair pair = pair_create(&(struct transport_limits){.idle_ms = 500});
    const struct lane *receiving = &pair.receiver->transport->lanes[1];
    open_route(pair, 1);

    for (int waited_ms = 0; link_of(pair, 1)->connection != 0; waited_ms++) {
        CHECK(waited_ms < 60000);
        (void)usleep(1000);
    }
    uint64_t before = receiving->frames_received;
    for (int waited_ms = 0; receiving->frames_received < before + 2; waited_ms++) {
        CHECK(waited_ms < 60000);
        enum pyr_err err = send_on_lane(pair, 1, 100);
        CHECK(err == PYR_OK || err == PYR_ERR_CLOSED);
        (void)usleep(1000);
    }
    pair_destroy(pair);
}

/* While memory is short, the queues of all shards to a stuck peer hold no more than one may. */
TEST(lanes, divide_the_send_queue_limit_when_memory_is_short)
{
    const struct transport_limits limits = {.window_bytes = FRAME_BYTES,
                                            .pending_bytes_max = 4 << 20,
                                            .idle_ms = 600 * 1000};
    struct pair pair = pair_create(&limits);
    struct transport_peer_counters counters;
    pair.receiver->is_holding = true;
    open_route(pair, 1);

    pair.sender->transport->budget.bytes += TRANSPORT_BUFFER_BYTES_DEFAULT / 2;
    while (send_on_lane(pair, 1, FRAME_BYTES) == PYR_OK) {
    }
    CHECK(transport_read_peer_counters(pair.sender->transport, node_two, &counters));
    CHECK(counters.bytes_queued <= limits.pending_bytes_max / SHARDS);
    pair.sender->transport->budget.bytes -= TRANSPORT_BUFFER_BYTES_DEFAULT / 2;
    CHECK_INT(send_on_lane(pair, 1, FRAME_BYTES), PYR_OK);
    pair_destroy(pair);
}

TEST(lanes, one_lane_cannot_take_all_memory_for_received_frames)
{
    const struct transport_limits limits = {.buffer_bytes_max = 8 << 20,
                                            .frame_bytes_max = 1 << 20};
    struct endpoint *endpoint = endpoint_create_sharded(&limits, SHARDS);
    struct lane *lanes = endpoint->transport->lanes;
    struct transport_buffer *frame = nullptr;

    for (uint32_t lane = 1; lane <= SHARDS; lane++) {
        endpoint->held[endpoint->held_count] =
            pool_acquire(&lanes[lane].pool, limits.frame_bytes_max, POOL_RECEIVED);
        CHECK(endpoint->held[endpoint->held_count++]);
        while ((frame = pool_acquire(&lanes[lane].pool, FRAME_BYTES, POOL_RECEIVED))) {
            endpoint->held[endpoint->held_count++] = frame;
        }
    }
    frame = pool_acquire(&lanes[TRANSPORT_LANE_CONTROL].pool, FRAME_BYTES, POOL_RECEIVED);
    CHECK(frame);
    transport_buffer_release(frame);
    CHECK(endpoint->transport->budget.bytes <= limits.buffer_bytes_max / 2);

    /* A large buffer frees the cached buffers of every lane. */
    (void)endpoint_release_held(endpoint);
    frame = transport_buffer_acquire(endpoint->transport, limits.buffer_bytes_max - 4096);
    CHECK(frame); /* POOL-1 */
    transport_buffer_release(frame);
    endpoint_destroy(endpoint);
}
