/* SPDX-License-Identifier: Apache-2.0 */
#include "server/dispatch.h"

#include <string.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "node/peer/node_heartbeat.h"
#include "node/shard/feature_level.h"
#include "quorum/epoch.h"
#include "security/tls_session.h"
#include "server/server_limits.h"
#include "transport/address.h"
#include "wire/messages.h"

/* Buffer sizes for encoding and decoding a handshake. */
enum { HANDSHAKE_BYTES = 2048, DECODE_BYTES = 256 };

/* Handshake rejections that are further apart than this count as separate incidents. While a peer
 * keeps rejecting this node, reconnection attempts come at much shorter intervals. */
#define REJECTION_GAP_NS (NS_PER_MS * 3 * TRANSPORT_RETRY_MS_MAX_DEFAULT)

/* A running shard completes an iteration at least once a second. */
#define STALLED_NS (2 * NS_PER_S)

/* Ignore a send error: the protocol tolerates lost frames, and the transport counts them. */
static void ignore_send_error(enum pyr_err err)
{
    ASSERT(err != PYR_ERR_INVALID);
}

/* -- Handshakes -- */

static struct network_peer *peer_of(struct network *network, struct node_id node)
{
    ASSERT(epoch_node_is_valid(node));
    return &network->peers[node.value];
}

/* Check that @node is configured or was added, and has not been removed since. */
static enum pyr_err check_member(struct network *network,
                                 struct node_id node,
                                 struct pyr_error *reterr)
{
    enum peer_state state =
        epoch_node_is_valid(node) ? peer_of(network, node)->state : PEER_UNKNOWN;
    if (state == PEER_CONFIGURED || state == PEER_ADDED) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_FOREIGN, "node %d %s; add it with pyralog cluster add",
                   node.value,
                   state == PEER_REMOVED ? "was removed from the cluster"
                                         : "is not listed in node.cluster_nodes");
}

/* Count a new connection from @sender. Fail if another process is already connected under the same
 * node id. */
static enum pyr_err claim_node_id(struct network *network,
                                  const struct frame_sender *sender,
                                  struct pyr_error *reterr)
{
    struct network_peer *peer = peer_of(network, sender->node);
    (void)pthread_mutex_lock(&network->lock);
    bool is_same_storage = storage_id_equal(&peer->storage, &sender->storage);
    bool is_taken =
        peer->connection_count > 0 && (!is_same_storage || peer->boot_id != sender->boot_id);
    if (!is_taken) {
        peer->connection_count++;
        peer->storage = sender->storage;
        peer->boot_id = sender->boot_id;
    }
    (void)pthread_mutex_unlock(&network->lock);
    if (is_taken && is_same_storage) {
        return err_set(reterr, PYR_ERR_EXISTS,
                       "node id %d is in use by another process with the same data directory or a "
                       "copy of it: stop one of them, unless the node has only just restarted",
                       sender->node.value);
    }
    if (is_taken) {
        return err_set(reterr, PYR_ERR_EXISTS,
                       "node id %d is in use by a running node with a different data directory: "
                       "correct node.node_id, or stop that node before replacing it",
                       sender->node.value);
    }
    return PYR_OK;
}

static void release_node_id(struct network *network, struct node_id node)
{
    (void)pthread_mutex_lock(&network->lock);
    peer_of(network, node)->connection_count--;
    (void)pthread_mutex_unlock(&network->lock);
}

static enum pyr_err validate_handshake(struct network *network,
                                       const struct tls_session *tls,
                                       const struct wire_message *hello,
                                       struct pyr_error *reterr)
{
    const struct config_node *config = network->config;
    struct bytes name = hello->as.hello.cluster_name;
    int32_t node = hello->sender.node.value;
    if (tls) {
        TRY(tls_check_node(tls, node, reterr));
    }
    if (!bytes_equal(name, bytes_of_text(config->cluster_name))) {
        return err_set(reterr, PYR_ERR_FOREIGN, "the peer belongs to cluster '%.*s', not '%s'",
                       (int)name.count, (const char *)name.data, config->cluster_name);
    }
    if (node == config->node_id) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "both nodes have id %d: node.node_id must be unique", node);
    }
    TRY(wire_version_check("the connecting node", hello->as.hello.version_min,
                           hello->as.hello.version_max, reterr));
    enum pyr_err err = check_member(network, hello->sender.node, reterr);
    if (err != PYR_OK) {
        broker_on_unknown_peer(network->node, &hello->sender);
        return err;
    }
    if (!feature_level_admits(network->node, hello->as.hello.version_max)) {
        return err_set(reterr, PYR_ERR_VERSION,
                       "node %d is too old for the cluster's feature level %d; upgrade it", node,
                       (int)network->node->identity->feature_level);
    }
    return claim_node_id(network, &hello->sender, reterr);
}

/* Send a handshake response that carries @error. It has the oldest protocol version, which every
 * peer can decode. */
static void send_rejection(const struct network *network,
                           struct connection_id connection,
                           const struct pyr_error *error)
{
    struct wire_message response = {
        .kind = WIRE_HELLO,
        .version = WIRE_VERSION_BASE,
        .sender.node = network->node->self.node,
        .as.hello = {.error = error->code, .message = bytes_of_text(error->message)}};
    struct transport_buffer *frame =
        transport_buffer_acquire(network->transport, wire_head_bytes(&response));
    size_t bytes = 0;
    if (frame && wire_encode(&response, (struct bytes_mut){frame->data, frame->count}, &bytes,
                             nullptr) == PYR_OK) {
        ignore_send_error(transport_send_on(network->transport, connection, TRANSPORT_ACK, frame));
    }
    transport_buffer_release(frame);
}

static uint32_t lane_of_shard(uint32_t index)
{
    return TRANSPORT_LANE_CONTROL + 1 + index;
}

/* Give @worker a copy of @frame. Return false if memory runs out or its mailbox is full. */
static bool post_copy(const struct network *network, struct worker *worker, struct bytes frame)
{
    /* Use the worker's own pool. All shards would otherwise release their heartbeats to one. */
    uint32_t lane = lane_of_shard((uint32_t)(worker - network->workers));
    struct transport_buffer *copy = transport_lane_acquire(network->transport, lane, frame.count);
    if (!copy) {
        return false;
    }
    memcpy(copy->data, frame.data, frame.count);
    return worker_post_peer(worker, copy);
}

/* Give each shard a copy of the handshake @frame. A shard that did not get one would ignore the
 * peer's heartbeats for as long as the connection lasts. */
static enum pyr_err broadcast_handshake(struct network *network,
                                        struct bytes frame,
                                        struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < network->worker_count; index++) {
        if (!post_copy(network, &network->workers[index], frame)) {
            return err_set(reterr, PYR_ERR_BUSY,
                           "this node is too busy; the peer will connect again");
        }
    }
    return PYR_OK;
}

/* Accept the connection @from, whose valid handshake @frame asks for @lane. */
static enum pyr_err accept_connection(struct network *network,
                                      const struct transport_from *from,
                                      const struct transport_buffer *frame,
                                      uint32_t lane,
                                      struct pyr_error *reterr)
{
    if (lane == TRANSPORT_LANE_CONTROL) {
        return broadcast_handshake(network, (struct bytes){frame->data, frame->count}, reterr);
    }
    /* The peer may still assume the shard count from before this node was restarted. */
    lane = (lane - 1) % network->worker_count + 1;
    if (transport_assign_lane(network->transport, from->connection, lane)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_BUSY,
                   "too many connections between shards; the peer will use its control "
                   "connection");
}

static enum pyr_err on_handshake(void *ctx,
                                 const struct transport_from *from,
                                 const struct transport_buffer *frame,
                                 struct node_id *ret_node,
                                 struct pyr_error *reterr)
{
    struct network *network = ctx;
    struct wire_message hello;
    alignas(max_align_t) uint8_t memory[DECODE_BYTES];
    struct wire_arena space = {.data = memory, .bytes = sizeof memory};
    ASSERT(from->kind == TRANSPORT_PEER_IN);
    struct pyr_error error;
    enum pyr_err err =
        wire_decode((struct bytes){frame->data, frame->count}, &space, &hello, &error);
    if (err == PYR_OK && hello.kind != WIRE_HELLO) {
        return err_set(reterr, PYR_ERR_CORRUPT, "expected a handshake, but received %s",
                       wire_kind_name(hello.kind));
    }
    if (err == PYR_OK) {
        err = validate_handshake(network, from->tls, &hello, &error);
    }
    if (err != PYR_OK) {
        send_rejection(network, from->connection, &error);
        return err_set(reterr, err, "%s", error.message);
    }
    err = accept_connection(network, from, frame, hello.shard, reterr);
    if (err != PYR_OK) {
        release_node_id(network, hello.sender.node);
        return err;
    }
    network->was_reached = true;
    *ret_node = hello.sender.node;
    return PYR_OK;
}

/* Called when peer @node rejects the handshake because another process uses this node's id. This
 * process exits if the rejections last longer than SERVER_DUPLICATE_ID_MS. But a member of the
 * cluster that its peers connect to keeps running, because the other process is then at the wrong
 * address. */
static void on_id_in_use(struct network *network, struct node_id node, const char *reason)
{
    struct network_peer *peer = peer_of(network, node);
    (void)pthread_mutex_lock(&network->lock);
    uint64_t now_ns = io_now_mono_ns(network->io);
    if (peer->rejected_last_ns == 0 || now_ns - peer->rejected_last_ns > REJECTION_GAP_NS) {
        peer->rejected_first_ns = now_ns;
    }
    peer->rejected_last_ns = now_ns;
    bool is_lasting = now_ns - peer->rejected_first_ns > SERVER_DUPLICATE_ID_MS * NS_PER_MS;
    (void)pthread_mutex_unlock(&network->lock);
    bool is_rightful = network->node->identity->state == IDENTITY_FORMED && network->was_reached;
    if (is_lasting && !is_rightful) {
        LOG(network->logger, LOGGER_ERROR, "duplicate_node_id", LOGGER_NUMBER("peer", node.value),
            LOGGER_STRING("reason", reason), LOGGER_STRING("action", "this process exits"));
        network->failed(network->failed_ctx);
    }
}

/* Log the reason and close the connection if the peer rejected this node's handshake. */
static void on_rejection(struct network *network,
                         const struct transport_from *from,
                         const struct transport_buffer *frame)
{
    struct wire_message hello;
    alignas(max_align_t) uint8_t memory[DECODE_BYTES];
    struct wire_arena space = {.data = memory, .bytes = sizeof memory};
    char words[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(words, sizeof words);
    if (wire_decode((struct bytes){frame->data, frame->count}, &space, &hello, nullptr) == PYR_OK &&
        hello.as.hello.error != PYR_OK) {
        strbuf_put_bytes(&text, hello.as.hello.message);
        LOG(network->logger, LOGGER_WARNING, "refused_by_peer",
            LOGGER_NUMBER("peer", from->node.value), LOGGER_STRING("address", from->address),
            LOGGER_STRING("reason", words));
        transport_close(network->transport, from->connection, "the peer rejected the handshake");
        if (hello.as.hello.error == PYR_ERR_EXISTS) {
            on_id_in_use(network, from->node, words);
        }
    }
}

/* -- Frames -- */

/* Check that the authenticated peer @from does not send @frame in the name of another node. */
static enum pyr_err check_sender(const struct transport_from *from,
                                 const struct transport_buffer *frame,
                                 struct pyr_error *reterr)
{
    struct frame opened;
    TRY(frame_open((struct bytes){frame->data, frame->count}, &opened, reterr));
    if (opened.sender.node.value != from->node.value) {
        return err_set(reterr, PYR_ERR_FOREIGN, "node %d sent a message in the name of node %d",
                       from->node.value, opened.sender.node.value);
    }
    return PYR_OK;
}

static bool is_stalled(const struct network *network, const struct worker *worker)
{
    return worker->iteration_ns + STALLED_NS < io_now_mono_ns(network->io);
}

/* Give a copy of @part, which came in a node heartbeat, to the thread of @shard. */
static void post_heartbeat(void *ctx, uint32_t shard, struct bytes part)
{
    struct network *network = ctx;
    struct worker *worker = &network->workers[shard % network->worker_count];
    if (!is_stalled(network, worker)) {
        (void)post_copy(network, worker, part);
    }
}

static void on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame)
{
    struct network *network = ctx;
    struct frame_header header;
    struct pyr_error error;
    if (frame_peek((struct bytes){frame->data, frame->count}, frame->count, &header, &error) !=
            PYR_OK ||
        check_member(network, from->node, &error) != PYR_OK ||
        (from->tls && check_sender(from, frame, &error) != PYR_OK)) {
        transport_close(network->transport, from->connection, error.message);
    } else if (header.kind == WIRE_HELLO) {
        /* Only outgoing connections get a handshake response. */
        if (from->kind == TRANSPORT_PEER_OUT) {
            on_rejection(network, from, frame);
        }
    } else if (header.kind == WIRE_NODE_HEARTBEAT) {
        if (node_heartbeat_split((struct bytes){frame->data, frame->count}, post_heartbeat, network,
                                 &error) != PYR_OK) {
            transport_close(network->transport, from->connection, error.message);
        }
    } else {
        struct worker *worker = &network->workers[header.shard % network->worker_count];
        bool is_heartbeat = header.kind == WIRE_HEARTBEAT || header.kind == WIRE_HEARTBEAT_RESPONSE;
        if (!is_heartbeat || !is_stalled(network, worker)) {
            (void)worker_post_peer(worker, frame);
            return;
        }
    }
    transport_buffer_release(frame);
}

/* -- Connection events -- */

/* Return the handshake for a connection to @peer_lane, or NULL if out of memory. */
static struct transport_buffer *encode_handshake(const struct network *network, uint32_t peer_lane)
{
    struct transport_buffer *buffer = transport_buffer_acquire(network->transport, HANDSHAKE_BYTES);
    if (buffer) {
        buffer->count = (uint32_t)broker_handshake(network->node, peer_lane,
                                                   (struct bytes_mut){buffer->data, buffer->count});
    }
    return buffer;
}

static void on_open(void *ctx, const struct transport_from *from)
{
    const struct network *network = ctx;
    if (from->kind == TRANSPORT_PEER_OUT && from->lane == TRANSPORT_LANE_CONTROL) {
        LOG(network->logger, LOGGER_INFO, "peer_connected", LOGGER_NUMBER("peer", from->node.value),
            LOGGER_STRING("address", from->address));
    }
}

static void on_closed(void *ctx, const struct transport_from *from, const char *reason)
{
    struct network *network = ctx;
    if (from->kind == TRANSPORT_PEER_IN) {
        release_node_id(network, from->node);
    } else if (from->lane == TRANSPORT_LANE_CONTROL) {
        LOG(network->logger, LOGGER_WARNING, "peer_lost", LOGGER_NUMBER("peer", from->node.value),
            LOGGER_STRING("address", from->address), LOGGER_STRING("reason", reason));
        /* This node may have joined since the last handshake, which then had no cluster id. The
         * peer needs that id if it has lost its disk (FRM-4). */
        struct transport_buffer *handshake = encode_handshake(network, TRANSPORT_LANE_CONTROL);
        if (handshake) {
            transport_peer_set_handshake(network->transport, from->node, handshake);
        }
    }
}

static void on_connect_failed(void *ctx, const struct transport_from *from, const char *reason)
{
    const struct network *network = ctx;
    if (from->kind == TRANSPORT_PEER_OUT) {
        LOG(network->logger, LOGGER_WARNING, "peer_unreachable",
            LOGGER_NUMBER("peer", from->node.value), LOGGER_STRING("address", from->address),
            LOGGER_STRING("reason", reason));
    } else {
        LOG(network->logger, LOGGER_WARNING, "connection_refused",
            LOGGER_STRING("address", from->address), LOGGER_STRING("reason", reason));
    }
}

/* -- Host callbacks for shards -- */

static bool buffer_acquire(void *ctx, size_t bytes, struct send_buffer *ret_space)
{
    const struct network_shard *shard = ctx;
    struct transport_buffer *buffer =
        transport_lane_acquire(shard->network->transport, shard->lane, bytes);
    if (!buffer) {
        return false;
    }
    *ret_space = (struct send_buffer){.bytes = {buffer->data, bytes}, .handle = buffer};
    return true;
}

static void buffer_release(void *, const struct send_buffer *space)
{
    transport_buffer_release(space->handle);
}

static bool add_route(const struct network *network, struct transport_route route)
{
    struct transport_buffer *handshake = encode_handshake(network, route.peer_lane);
    bool is_added = handshake && transport_route_add(network->transport, route, handshake);
    transport_buffer_release(handshake);
    return is_added;
}

static void peer_send(void *ctx,
                      struct node_id node,
                      enum broker_priority priority,
                      const struct send_buffer *space)
{
    static const enum transport_priority priorities[] = {
        [BROKER_PRIORITY_LIVE] = TRANSPORT_URGENT,
        [BROKER_PRIORITY_ACK] = TRANSPORT_ACK,
        [BROKER_PRIORITY_DATA] = TRANSPORT_BULK,
    };
    const struct network_shard *shard = ctx;
    struct transport *transport = shard->network->transport;
    struct transport_buffer *buffer = space->handle;
    ASSERT(space->bytes.count <= buffer->count);
    buffer->count = (uint32_t)space->bytes.count;
    const struct transport_route route = {.node = node,
                                          .lane = space->peer_shard < 0 ? TRANSPORT_LANE_CONTROL
                                                                        : shard->lane,
                                          .peer_lane = (uint32_t)(space->peer_shard + 1)};
    ASSERT(priority <= BROKER_PRIORITY_DATA);
    enum pyr_err err =
        transport_send_deferred(transport, route, priorities[priority], buffer, space->payload);
    if (err == PYR_ERR_NOT_FOUND && space->peer_shard >= 0 && add_route(shard->network, route)) {
        err =
            transport_send_deferred(transport, route, priorities[priority], buffer, space->payload);
    }
    ignore_send_error(err);
    transport_buffer_release(buffer);
}

static enum pyr_err peer_set(void *ctx,
                             struct node_id node,
                             const char *address,
                             struct pyr_error *reterr)
{
    struct network *network = ((const struct network_shard *)ctx)->network;
    struct transport_buffer *handshake = encode_handshake(network, TRANSPORT_LANE_CONTROL);
    if (!handshake) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the handshake");
    }
    (void)pthread_mutex_lock(&network->lock);
    peer_of(network, node)->state = address[0] ? PEER_ADDED : PEER_REMOVED;
    enum pyr_err err = transport_peer_set(network->transport, node, address, handshake, reterr);
    (void)pthread_mutex_unlock(&network->lock);
    transport_buffer_release(handshake);
    return err;
}

static enum pyr_err check_address(const char *address, struct pyr_error *reterr)
{
    return address_parse(address, &(struct address){0}, reterr);
}

static bool peer_is_gone(void *ctx, struct node_id node)
{
    const struct network_shard *shard = ctx;
    return transport_peer_is_gone(shard->network->transport, node);
}

static void frame_release(void *, void *handle)
{
    transport_buffer_release(handle);
}

static bool post_shard_msg(void *ctx, uint32_t index, struct shard_msg *msg)
{
    const struct network *network = ((const struct network_shard *)ctx)->network;
    ASSERT(index < network->worker_count);
    return worker_post_shard_msg(&network->workers[index], msg);
}

static void log_event(void *ctx, enum event_level level, const char *event, const char *words)
{
    static const enum logger_level levels[] = {[EVENT_INFO] = LOGGER_INFO,
                                               [EVENT_WARNING] = LOGGER_WARNING,
                                               [EVENT_FAILURE] = LOGGER_WARNING,
                                               [EVENT_ERROR] = LOGGER_ERROR};
    const struct network_shard *shard = ctx;
    LOG(shard->network->logger, levels[level], event, LOGGER_STRING("text", words));
}

struct broker_env network_broker_env(struct network *network, uint32_t index)
{
    network->shards[index] =
        (struct network_shard){.network = network, .lane = lane_of_shard(index)};
    return (struct broker_env){.ctx = &network->shards[index],
                               .buffer_acquire = buffer_acquire,
                               .buffer_release = buffer_release,
                               .peer_send = peer_send,
                               .peer_set = peer_set,
                               .check_address = check_address,
                               .peer_is_gone = peer_is_gone,
                               .frame_release = frame_release,
                               .post_shard_msg = post_shard_msg,
                               .log_event = log_event};
}

/* -- Opening and closing -- */

/* The enum values must match the order of the choices for the network backend setting. */
static_assert(TRANSPORT_BACKEND_SOCKET == 0, "socket|nng");
static_assert(TRANSPORT_BACKEND_NNG == 1, "socket|nng");

enum pyr_err network_open(struct network *network, struct pyr_error *reterr)
{
    /* The windows keep the buffers within a small budget. The limit on all buffers stays high,
     * because a follower must accept any frame that its leader sends. */
    uint64_t window_bytes =
        MIN(TRANSPORT_WINDOW_BYTES_DEFAULT, budget_fraction(network->io, FRACTION_PEER_WINDOW));
    /* Each peer takes a connection for each of its shards, and a control connection. */
    uint32_t connections = (network->worker_count + 1) * CONFIG_NODES_MAX;
    const struct transport_options options = {
        .io = network->io,
        .backend = (enum transport_backend)network->config->network_backend,
        .limits = {.window_bytes = window_bytes,
                   .pending_bytes_max = window_bytes,
                   .connections_max =
                       MIN(MAX(connections, TRANSPORT_OUTBOUND_MIN), TRANSPORT_CONNECTIONS_MAX),
                   .files_reserved = network->files_reserved},
        .shard_count = network->worker_count,
        .tls = network->tls,
        .callbacks = {.ctx = network,
                      .on_handshake = on_handshake,
                      .on_open = on_open,
                      .on_frame = on_frame,
                      .on_closed = on_closed,
                      .on_connect_failed = on_connect_failed}};
    network->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    for (size_t index = 0; index < network->config->cluster_nodes.count; index++) {
        network->peers[network->config->cluster_nodes.nodes[index].id].state = PEER_CONFIGURED;
    }
    return transport_create(&options, &network->transport, reterr);
}

static enum pyr_err peers_add(struct network *network, struct pyr_error *reterr)
{
    const struct config_nodes *nodes = &network->config->cluster_nodes;
    struct transport_buffer *handshake = encode_handshake(network, TRANSPORT_LANE_CONTROL);
    enum pyr_err err = PYR_OK;
    if (!handshake) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the handshake");
    }
    (void)pthread_mutex_lock(&network->lock);
    for (size_t index = 0; index < nodes->count && err == PYR_OK; index++) {
        struct node_id node = {(int32_t)nodes->nodes[index].id};
        if (node.value != network->config->node_id &&
            peer_of(network, node)->state == PEER_CONFIGURED) {
            err = transport_peer_add(network->transport, node, nodes->nodes[index].address,
                                     handshake, reterr);
        }
    }
    (void)pthread_mutex_unlock(&network->lock);
    transport_buffer_release(handshake);
    if (err != PYR_OK) {
        err_wrap(reterr, "node.cluster_nodes");
    }
    return err;
}

enum pyr_err network_start(struct network *network, struct pyr_error *reterr)
{
    TRY_WRAP(transport_listen(network->transport, network->config->peer_address, reterr), reterr,
             "network.peer_address");
    return peers_add(network, reterr);
}
