/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Client connections: makes the simulator a host of the front ends in src/protocol.
 *
 * Requests and responses travel as frames over the simulated links. An empty frame closes its
 * connection, so the close arrives after everything that was sent before it.
 */
#include <stdlib.h>
#include <string.h>

#include "base/time_units.h"
#include "node/service/service.h"
#include "sim/cluster/internal.h"

/* As in server/connection/channel_limits.h. */
enum { IDLE_BYTES = 1024, TICK_MS = 250, STALLED_TICKS_MAX = 4 };

/* -- The node's end -- */

/* Frames do not come from io_alloc(), so the budget must be told of them. */
static void count_frame(struct cluster_sim_connection *connection, int64_t bytes)
{
    budget_count_external(connection->memory.io, MEMORY_EXTERNAL_LIBRARIES, bytes);
    connection_memory_add(&connection->memory, bytes);
}

static struct session *service_of(const struct cluster_sim_connection *connection)
{
    return connection->client.protocol->service_session(connection->session);
}

static void send_to_client(struct cluster_sim_connection *connection, struct bytes_mut data)
{
    struct cluster_sim_node *node = connection->broker->node;
    links_send_on(node->cluster, connection, node->number, CLUSTER_SIM_CLIENT, data);
}

static struct bytes_mut response_join(const struct response *response)
{
    struct bytes_mut data = {malloc(response->bytes), 0};
    ASSERT(data.data);
    for (uint32_t index = 0; index < response->piece_count; index++) {
        struct bytes piece = response->pieces[index];
        ASSERT(piece.count <= response->bytes - data.count);
        memcpy(data.data + data.count, piece.data, piece.count);
        data.count += piece.count;
    }
    ASSERT(data.count == response->bytes);
    return data;
}

/* Copy the pieces only now, so that a piece that has changed or was freed since it was queued shows
 * up at the client. */
static void responses_flush(struct cluster_sim_connection *connection)
{
    while (connection->unsent && (!connection->is_stalled || !connection->session)) {
        struct response *response = connection->unsent;
        connection->unsent = response->next;
        if (connection->session) {
            send_to_client(connection, response_join(response)); /* FRO-2 */
        }
        response->release(response);
    }
}

static void host_send(void *ctx, struct response *response)
{
    struct cluster_sim_connection *connection = ctx;
    ASSERT(!connection->has_ended);
    response->next = nullptr;
    *(connection->unsent ? &connection->unsent_last->next : &connection->unsent) = response;
    connection->unsent_last = response;
    responses_flush(connection);
}

static void host_frame_release(void *ctx, const struct broker_frame *frame)
{
    struct cluster_sim_connection *connection = ctx;
    ASSERT(connection->frame_count > 0); /* FRO-1 */
    connection->frame_count--;
    count_frame(connection, -(int64_t)frame->bytes.count);
    links_frame_free(frame->handle);
}

static void host_disconnect(void *ctx, const char *reason)
{
    struct cluster_sim_connection *connection = ctx;
    connection->is_rejected = true;
    connection->broker->has_input = true;
    cluster_sim_log(connection->broker, EVENT_WARNING, "client_rejected", reason);
}

static void host_closed(void *ctx)
{
    struct cluster_sim_connection *connection = ctx;
    ASSERT(!connection->session && !connection->has_ended);
    ASSERT(connection->frame_count == 0 && !connection->unsent); /* FRO-1 */
    connection_memory_close(&connection->memory);
    connection->has_ended = true;
}

static void host_charge(void *ctx, int64_t bytes)
{
    connection_memory_add(&((struct cluster_sim_connection *)ctx)->memory, bytes);
}

static const struct protocol_host host = {.send = host_send,
                                          .frame_release = host_frame_release,
                                          .disconnect = host_disconnect,
                                          .closed = host_closed,
                                          .charge = host_charge};

static struct cluster_sim_frame *unread_pop(struct cluster_sim_connection *connection)
{
    struct cluster_sim_frame *frame = connection->unread;
    connection->unread = frame->next;
    return frame;
}

static void session_end(struct cluster_sim_connection *connection)
{
    struct protocol_session *session = connection->session;
    connection->session = nullptr;
    io_timer_stop(connection->broker->loop, &connection->tick);
    while (connection->unread) {
        links_frame_free(unread_pop(connection));
    }
    responses_flush(connection);
    connection->client.protocol->close(session);
    if (connection->client.on_close) {
        send_to_client(connection, (struct bytes_mut){0});
    }
}

static void frame_receive(struct cluster_sim_connection *connection,
                          struct cluster_sim_frame *frame)
{
    const struct protocol *protocol = connection->client.protocol;
    struct pyr_error error = {.message = "the client closed the connection"};
    size_t bytes = 0;
    if (frame->count == 0) {
        connection->is_rejected = true;
    } else if (frame->count < protocol->prefix_bytes ||
               protocol->frame_bytes(frame->data, &bytes, &error) != PYR_OK) {
        host_disconnect(connection, error.message);
    } else {
        ASSERT(bytes == frame->count);
        connection->frame_count++;
        count_frame(connection, (int64_t)frame->count);
        protocol->receive(connection->session,
                          &(struct broker_frame){{frame->data, frame->count}, frame});
        return;
    }
    links_frame_free(frame);
}

static bool may_read(struct cluster_sim_connection *connection)
{
    bool is_idle = connection->frame_count == 0 && !connection->unsent;

    if (connection->unread->count == 0) {
        return true;
    }
    connection_memory_follow(&connection->memory, service_of(connection));
    return (connection->frame_count == 0 || !service_is_overloaded(connection->broker->broker)) &&
           connection_memory_admits(&connection->memory, connection->unread->count, is_idle, 0);
}

/* Apply the rules of server/connection/reclaim.h, though not to the largest connection first. */
static void reclaim(struct cluster_sim_connection *connection)
{
    struct connection_memory *memory = &connection->memory;

    if (connection_memory_shortage(memory, connection->unread ? connection->unread->count : 0) ==
        0) {
        return;
    }
    connection->client.protocol->give_way(connection->session);
    if (connection->stalled_ticks > STALLED_TICKS_MAX ||
        (!connection->unsent && !session_is_writing(service_of(connection)) &&
         connection_memory_is_hoarding(memory, memory->bytes, 0))) {
        host_disconnect(connection, "the node is short of memory");
    }
}

static void on_tick(struct io_timer *timer)
{
    struct cluster_sim_connection *connection = timer->ctx;
    struct connection_memory *memory = &connection->memory;

    connection->stalled_ticks = connection->unsent ? connection->stalled_ticks + 1 : 0;
    connection_memory_follow(memory, service_of(connection));
    connection_memory_settle(memory);
    if (!connection->is_rejected) {
        reclaim(connection);
    }
    io_timer_start(connection->broker->loop, timer,
                   io_now_mono_ns(memory->io) + (TICK_MS * NS_PER_MS));
}

static void connection_read(struct cluster_sim_connection *connection)
{
    while (connection->unread && !connection->is_rejected && may_read(connection)) {
        frame_receive(connection, unread_pop(connection));
    }
    if (connection->is_rejected) {
        session_end(connection);
    }
    connection->broker->has_input |= connection->unread != nullptr;
}

void connections_read(struct cluster_sim_broker *broker)
{
    if (!broker->has_input) {
        return;
    }
    broker->has_input = false;
    for (struct cluster_sim_connection *one = broker->node->cluster->connections; one;
         one = one->next) {
        if (one->broker == broker && one->session) {
            connection_read(one);
        }
    }
}

void connections_close(struct cluster_sim_node *node)
{
    for (struct cluster_sim_connection *one = node->cluster->connections; one; one = one->next) {
        if (one->broker->node == node && one->session) {
            session_end(one);
        }
    }
}

void connections_free(struct cluster_sim *cluster)
{
    while (cluster->connections) {
        struct cluster_sim_connection *next = cluster->connections->next;
        ASSERT(cluster->connections->has_ended);
        free(cluster->connections);
        cluster->connections = next;
    }
}

void connection_deliver(struct cluster_sim_frame *frame)
{
    struct cluster_sim_connection *connection = frame->connection;
    const struct cluster_sim_client *client = &connection->client;
    if (frame->to != CLUSTER_SIM_CLIENT && connection->session) {
        frame->next = nullptr;
        *(connection->unread ? &connection->unread_last->next : &connection->unread) = frame;
        connection->unread_last = frame;
        cluster_sim_begin_turn(connection->broker);
        connection_read(connection);
        cluster_sim_step_broker(connection->broker, true);
        return;
    }
    if (frame->to == CLUSTER_SIM_CLIENT && !connection->is_closed) {
        connection->is_closed = frame->count == 0;
        if (connection->is_closed) {
            client->on_close(client->ctx);
        } else {
            client->on_frame(client->ctx, (struct bytes){frame->data, frame->count});
        }
    }
    links_frame_free(frame);
}

/* -- The client's end -- */

struct cluster_sim_connection *cluster_sim_connect(struct cluster_sim *cluster,
                                                   int32_t number,
                                                   const struct cluster_sim_client *client)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    if (!node->is_up) {
        return nullptr;
    }
    struct cluster_sim_connection *connection = calloc(1, sizeof *connection);
    ASSERT(connection);
    connection->client = *client;
    connection->broker = &node->brokers[client->shard % node->broker_count];
    connection->next = cluster->connections;
    cluster->connections = connection;
    connection->session =
        client->protocol->open(connection->broker->broker, &host, connection, "client:1024");
    ASSERT(connection->session);
    struct io *io = io_loop_io(connection->broker->loop);
    connection_memory_open(&connection->memory, io, session_host(service_of(connection)),
                           IDLE_BYTES);
    if (budget_limit(io) < BUDGET_UNLIMITED) {
        connection->tick = (struct io_timer){.fire = on_tick, .ctx = connection};
        io_timer_start(connection->broker->loop, &connection->tick,
                       io_now_mono_ns(io) + (TICK_MS * NS_PER_MS));
        node->is_stale = true;
    }
    return connection;
}

static void send_to_node(struct cluster_sim_connection *connection, struct bytes_mut data)
{
    struct cluster_sim_node *node = connection->broker->node;
    links_send_on(node->cluster, connection, CLUSTER_SIM_CLIENT, node->number, data);
}

void cluster_sim_send(struct cluster_sim_connection *connection, struct bytes frame)
{
    uint8_t *copy = malloc(frame.count);
    ASSERT(frame.count > 0 && copy);
    send_to_node(connection,
                 (struct bytes_mut){memcpy(copy, frame.data, frame.count), frame.count});
}

void cluster_sim_stall(struct cluster_sim_connection *connection, bool is_stalled)
{
    connection->is_stalled = is_stalled;
    connection->broker->node->is_stale = true;
    responses_flush(connection);
}

void cluster_sim_disconnect(struct cluster_sim_connection *connection)
{
    connection->is_closed = true;
    send_to_node(connection, (struct bytes_mut){0});
}

bool cluster_sim_has_ended(const struct cluster_sim_connection *connection)
{
    return connection->has_ended;
}
