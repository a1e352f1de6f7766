/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated network: frames in transit between nodes, and between nodes and clients.
 */
#include <stdlib.h>
#include <string.h>

#include "base/checksum.h"
#include "sim/cluster/internal.h"

#define DECODE_BUFFER_BYTES ((size_t)(8 * MIB))
#define BURST_NS            UINT64_C(10000000)

/* The arrival time of a frame held for a paused node. */
#define WAITING_NS (UINT64_MAX - 1)

enum { BURST_FRAMES_MAX = 20000 };

/* -- The heap -- */

void links_frame_free(struct cluster_sim_frame *frame)
{
    if (frame) {
        free(frame->data);
        free(frame);
    }
}

static bool is_before(const struct cluster_sim_frame *left, const struct cluster_sim_frame *right)
{
    return left->time_ns != right->time_ns ? left->time_ns < right->time_ns
                                           : left->order < right->order;
}

static void frames_push(struct cluster_sim *cluster, struct cluster_sim_frame *frame)
{
    size_t place = cluster->frame_count++;
    while (place > 0 && is_before(frame, cluster->frames[(place - 1) / 2])) {
        cluster->frames[place] = cluster->frames[(place - 1) / 2];
        place = (place - 1) / 2;
    }
    cluster->frames[place] = frame;
}

static struct cluster_sim_frame *frames_pop(struct cluster_sim *cluster)
{
    ASSERT(cluster->frame_count > 0);
    struct cluster_sim_frame *first = cluster->frames[0];
    struct cluster_sim_frame *last = cluster->frames[--cluster->frame_count];
    size_t place = 0;
    for (size_t child = 1; child < cluster->frame_count; child = 2 * place + 1) {
        if (child + 1 < cluster->frame_count &&
            is_before(cluster->frames[child + 1], cluster->frames[child])) {
            child++;
        }
        if (!is_before(cluster->frames[child], last)) {
            break;
        }
        cluster->frames[place] = cluster->frames[child];
        place = child;
    }
    cluster->frames[place] = last;
    return first;
}

void links_init(struct cluster_sim *cluster)
{
    cluster->decode_buffer = malloc(DECODE_BUFFER_BYTES);
    cluster->posted_buffer = malloc(DECODE_BUFFER_BYTES);
    ASSERT(cluster->decode_buffer && cluster->posted_buffer);
}

void links_deinit(struct cluster_sim *cluster)
{
    while (cluster->frame_count > 0) {
        links_frame_free(cluster->frames[--cluster->frame_count]);
    }
    links_frame_free(cluster->response);
    free(cluster->decode_buffer);
    free(cluster->posted_buffer);
}

void links_drop(struct cluster_sim *cluster, int32_t from, int32_t to)
{
    size_t count = cluster->frame_count;
    cluster->frame_count = 0; /* Kept frames are pushed to already visited slots. */
    for (size_t index = 0; index < count; index++) {
        struct cluster_sim_frame *frame = cluster->frames[index];
        if (frame->from == from && frame->to == to) {
            links_frame_free(frame);
        } else {
            frames_push(cluster, frame);
        }
    }
}

void links_resume(struct cluster_sim *cluster, int32_t number)
{
    size_t count = cluster->frame_count;
    cluster->frame_count = 0;
    for (size_t index = 0; index < count; index++) {
        struct cluster_sim_frame *frame = cluster->frames[index];
        bool has_waited = frame->to == number && frame->time_ns == WAITING_NS;
        frame->time_ns = has_waited ? cluster->now_ns : frame->time_ns;
        frames_push(cluster, frame);
    }
}

/* -- Sending -- */

void links_send_on(struct cluster_sim *cluster,
                   struct cluster_sim_connection *connection,
                   int32_t from,
                   int32_t to,
                   struct bytes_mut data)
{
    bool is_peer = from != CLUSTER_SIM_CLIENT && to != CLUSTER_SIM_CLIENT;
    bool is_lost = is_peer && cluster->is_cut[from][to];
    is_lost |= is_peer && cluster->options.refuses_unknown_nodes &&
               !(cluster->nodes[from].knows[to] && cluster->nodes[to].knows[from]);
    is_lost |= from != CLUSTER_SIM_CLIENT && cluster->nodes[from].is_crashed && data.count > 0;
    if (is_lost || cluster->frame_count == CLUSTER_SIM_FRAMES_MAX) {
        free(data.data);
        return;
    }
    struct cluster_sim_frame *frame = calloc(1, sizeof *frame);
    ASSERT(frame);
    uint64_t link_ns = cluster->options.link_ns;
    uint64_t slow_ns = (from == CLUSTER_SIM_CLIENT ? 0 : cluster->nodes[from].slow_ns) +
                       (to == CLUSTER_SIM_CLIENT ? 0 : cluster->nodes[to].slow_ns);
    uint64_t *last_ns = &cluster->last_ns[from + 1][to + 1];
    uint64_t time_ns =
        cluster->now_ns + link_ns + slow_ns + prng_below(&cluster->prng, link_ns + 1);
    *last_ns = time_ns > *last_ns ? time_ns : *last_ns;
    *frame = (struct cluster_sim_frame){.time_ns = *last_ns,
                                        .order = cluster->frame_order++,
                                        .from = from,
                                        .to = to,
                                        .count = data.count,
                                        .data = data.data,
                                        .connection = connection};
    frames_push(cluster, frame);
}

/* NOLINTNEXTLINE(readability-non-const-parameter): ownership of data is transferred. */
void links_send(struct cluster_sim *cluster, int32_t from, int32_t to, uint8_t *data, size_t count)
{
    links_send_on(cluster, nullptr, from, to, (struct bytes_mut){data, count});
}

void cluster_sim_inject(struct cluster_sim *cluster, int32_t from, int32_t to, struct bytes frame)
{
    uint8_t *copy = malloc(frame.count);
    ASSERT(copy);
    cluster->has_forged_frames = true;
    links_send(cluster, from, to, memcpy(copy, frame.data, frame.count), frame.count);
}

void cluster_sim_set_version(struct cluster_sim *cluster, int32_t number, uint8_t version)
{
    ASSERT(!cluster->nodes[number].is_up);
    cluster->nodes[number].versions_behind = WIRE_VERSION - version;
}

/* Lower the highest protocol version in @handshake by @versions, so that the receiver treats the
 * sender as an older release. */
static void downgrade_handshake(struct bytes_mut handshake, uint8_t versions)
{
    uint8_t copy[BLOCK_BYTES];
    struct wire_message message;
    size_t count = 0;
    memcpy(copy, handshake.data, handshake.count);
    enum pyr_err err = wire_decode((struct bytes){copy, handshake.count}, &(struct wire_arena){0},
                                   &message, nullptr);
    ASSERT(err == PYR_OK);
    message.as.hello.version_max = WIRE_VERSION - versions;
    err = wire_encode(&message, handshake, &count, nullptr);
    ASSERT(err == PYR_OK && count == handshake.count);
}

void links_handshake(struct cluster_sim *cluster, int32_t from, int32_t to)
{
    if (from == to || !cluster->nodes[from].is_up || !cluster->nodes[to].is_up) {
        return;
    }
    uint8_t *data = malloc(BLOCK_BYTES);
    size_t count =
        broker_handshake(&cluster->nodes[from].node, 0, (struct bytes_mut){data, BLOCK_BYTES});
    ASSERT(count > 0);
    if (cluster->options.refuses_unknown_nodes && !cluster->is_cut[from][to] &&
        cluster->nodes[from].knows[to] && !cluster->nodes[to].knows[from]) {
        struct frame hello;
        enum pyr_err err = frame_open((struct bytes){data, count}, &hello, nullptr);
        ASSERT(err == PYR_OK);
        broker_on_unknown_peer(&cluster->nodes[to].node, &hello.sender);
    }
    uint8_t one = cluster->nodes[from].versions_behind;
    uint8_t other = cluster->nodes[to].versions_behind;
    downgrade_handshake((struct bytes_mut){data, count}, one > other ? one : other);
    links_send(cluster, from, to, data, count);
}

void links_greet_all(struct cluster_sim *cluster, int32_t number)
{
    for (int32_t other = 0; other < cluster->options.nodes; other++) {
        if (!cluster->is_cut[number][other]) {
            links_handshake(cluster, other, number);
            links_handshake(cluster, number, other);
        }
    }
}

void cluster_sim_cut(struct cluster_sim *cluster, int32_t left, int32_t right, bool is_cut)
{
    if (left == right || cluster->is_cut[left][right] == is_cut) {
        return;
    }
    cluster->is_cut[left][right] = is_cut;
    cluster->is_cut[right][left] = is_cut;
    links_drop(cluster, left, right);
    links_drop(cluster, right, left);
    if (!is_cut) { /* A new connection. */
        links_handshake(cluster, left, right);
        links_handshake(cluster, right, left);
    }
}

void cluster_sim_send_native(struct cluster_sim_connection *connection,
                             const struct wire_message *request)
{
    size_t bytes = wire_head_bytes(request);
    uint8_t *data = malloc(bytes + request->payload.count);
    ASSERT(data);
    enum pyr_err err = wire_encode(request, (struct bytes_mut){data, bytes}, &bytes, nullptr);
    ASSERT(err == PYR_OK);
    if (request->payload.count > 0) {
        memcpy(data + bytes, request->payload.data, request->payload.count);
    }
    cluster_sim_send(connection, (struct bytes){data, bytes + request->payload.count});
    free(data);
}

static void on_response(void *ctx, struct bytes frame);

/* Send @request to node @number on the shared connection, which is opened if needed. */
static void request_send(struct cluster_sim *cluster,
                         int32_t number,
                         const struct wire_message *request)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    if (!node->connection || !node->connection->session) {
        const struct cluster_sim_client client = {.protocol = &protocol_native,
                                                  .shard = (uint32_t)node->node.boot_id,
                                                  .on_frame = on_response,
                                                  .ctx = cluster};
        node->connection = cluster_sim_connect(cluster, number, &client);
    }
    if (node->connection) {
        cluster_sim_send_native(node->connection, request);
    }
}

void cluster_sim_post(struct cluster_sim *cluster, int32_t number, struct wire_message *request)
{
    ASSERT(request->correlation >= CLUSTER_SIM_POSTED);
    request->version = WIRE_VERSION;
    request_send(cluster, number, request);
}

/* -- Delivery -- */

uint64_t links_next_ns(const struct cluster_sim *cluster)
{
    return cluster->frame_count > 0 ? cluster->frames[0]->time_ns : UINT64_MAX;
}

/* Deliver @frame to shard @index of @node. */
static void deliver_to_shard(struct cluster_sim_node *node,
                             uint32_t index,
                             struct cluster_sim_frame *frame)
{
    const struct broker_frame taken = {.bytes = {frame->data, frame->count}, .handle = frame};
    ASSERT(index < node->broker_count);
    if (node->brokers[index].is_stalled) {
        links_frame_free(frame);
        return;
    }
    node->held_frame_count++;
    cluster_sim_begin_turn(&node->brokers[index]);
    broker_on_peer_frame(node->brokers[index].broker, &taken);
    if (node->cluster->options.reads_bursts) {
        node->brokers[index].needs_step = true;
        sim_turn_end();
    } else {
        cluster_sim_step_broker(&node->brokers[index], true);
    }
}

/* Return a frame that holds a copy of @data. */
static struct cluster_sim_frame *frame_of(struct bytes data)
{
    struct cluster_sim_frame *copy = calloc(1, sizeof *copy);
    ASSERT(copy);
    copy->count = data.count;
    copy->data = malloc(data.count);
    ASSERT(copy->data);
    memcpy(copy->data, data.data, data.count);
    return copy;
}

static void deliver_heartbeat(void *ctx, uint32_t shard, struct bytes part)
{
    struct cluster_sim_node *node = ctx;
    deliver_to_shard(node, shard % node->broker_count, frame_of(part));
}

/* Pass a response on a shared connection to the waiting test. */
static void on_response(void *ctx, struct bytes frame)
{
    struct cluster_sim *cluster = ctx;
    struct wire_arena space = {.data = cluster->posted_buffer, .bytes = DECODE_BUFFER_BYTES};
    struct wire_message response;
    enum pyr_err err = wire_decode(frame, &space, &response, nullptr);
    ASSERT(err == PYR_OK);
    if (response.correlation == cluster->correlation) {
        links_frame_free(cluster->response);
        cluster->response = frame_of(frame);
    } else if (response.correlation >= CLUSTER_SIM_POSTED && cluster->options.on_response) {
        cluster->options.on_response(cluster->options.ctx, &response);
    }
}

void links_deliver(struct cluster_sim *cluster)
{
    struct cluster_sim_frame *frame = frames_pop(cluster);
    if (frame->to != CLUSTER_SIM_CLIENT && cluster->nodes[frame->to].is_paused) {
        frame->time_ns = WAITING_NS;
        frames_push(cluster, frame);
        return;
    }
    struct bytes data = {frame->data, frame->count};
    if (cluster->burst_ns + BURST_NS < cluster->now_ns) {
        cluster->burst_ns = cluster->now_ns;
        cluster->burst = 0;
    }
    cluster->burst++;
    /* Detect an endless loop. Nodes that start together send a few frames to all others. */
    uint32_t nodes = (uint32_t)cluster->options.nodes;
    ASSERT(cluster->burst < BURST_FRAMES_MAX + 8 * nodes * nodes);
    cluster->hash = checksum_hash64(cluster->hash ^ frame->time_ns, data);
    if (frame->to == CLUSTER_SIM_CLIENT) {
        connection_deliver(frame);
        return;
    }
    struct cluster_sim_node *node = &cluster->nodes[frame->to];
    if (!node->is_up) {
        links_frame_free(frame);
        return;
    }
    sim_set_now(node->sim, cluster->now_ns);
    node->is_stale = true;
    if (frame->connection) {
        connection_deliver(frame);
        return;
    }
    struct frame_header header;
    enum pyr_err err = frame_peek(data, FRAME_BYTES_MAX, &header, nullptr);
    ASSERT(err == PYR_OK);
    if (header.kind == WIRE_NODE_HEARTBEAT) {
        err = node_heartbeat_split(data, deliver_heartbeat, node, nullptr);
        ASSERT(err == PYR_OK || cluster->has_forged_frames);
        links_frame_free(frame);
        return;
    }
    if (header.kind != WIRE_HELLO) {
        deliver_to_shard(node, header.shard % node->broker_count, frame);
        return;
    }
    for (uint32_t index = 1; index < node->broker_count; index++) {
        deliver_to_shard(node, index, frame_of(data));
    }
    deliver_to_shard(node, 0, frame);
}

/* -- Synchronous requests -- */

bool cluster_sim_request(struct cluster_sim *cluster,
                         int32_t number,
                         struct wire_message *request,
                         uint64_t wait_ns,
                         struct wire_message *ret_response)
{
    request->version = WIRE_VERSION;
    request->correlation = ++cluster->request_count;
    links_frame_free(cluster->response);
    cluster->response = nullptr;
    cluster->correlation = request->correlation;
    request_send(cluster, number, request);
    uint64_t end_ns = cluster->now_ns + wait_ns;
    while (!cluster->response && cluster_sim_step(cluster, end_ns)) {
    }
    if (!cluster->response) {
        return false;
    }
    struct wire_arena space = {.data = cluster->decode_buffer, .bytes = DECODE_BUFFER_BYTES};
    enum pyr_err err =
        wire_decode((struct bytes){cluster->response->data, cluster->response->count}, &space,
                    ret_response, nullptr);
    ASSERT(err == PYR_OK);
    return true;
}
