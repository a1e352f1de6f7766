/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A native client's connection: framing, the handshake, and the life cycle of its requests.
 */
#include <string.h>

#include "base/endian.h"
#include "protocol/native/request.h"
#include "transport/transport_limits.h"

static_assert(sizeof(struct native_request) <= OP_BLOCK_BYTES, "a request fits the service's pool");

enum {
    LENGTH_BYTES = 4,
    KIND_POSITION = 6, /* See wire/frame.h. */
    /* A request of a few bytes can ask for megabytes of metadata or offsets. A session starts no
     * further request of that sort while this many are running or have an unsent response. */
    LARGE_RESPONSES_MAX = 4,
    /* A client is told of pauses this long, or it would take the node for unresponsive. */
    ANNOUNCED_PAUSE_MS = 100,
};

struct protocol_session {
    struct session session;
    const struct protocol_host *host;
    void *connection;
    uint32_t references; /* One for each request, and one until the connection closes. */
    uint32_t large_count;
    struct list waiting;   /* Requests that wait because of LARGE_RESPONSES_MAX. */
    uint64_t announced_ns; /* The end of the last pause that the client was told of. */
    uint8_t version;       /* The version that the handshake chose, or 0. */
    bool is_closed;
};

/* -- Framing -- */

static enum pyr_err frame_bytes(const uint8_t *prefix, size_t *ret_bytes, struct pyr_error *reterr)
{
    uint32_t rest = get_le32(prefix);

    if (rest > FRAME_BYTES_MAX - LENGTH_BYTES) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "frame of %u bytes exceeds the limit of %u", rest,
                       FRAME_BYTES_MAX);
    }
    if (rest < FRAME_HEADER_BYTES - LENGTH_BYTES) {
        return err_set(reterr, PYR_ERR_CORRUPT, "invalid frame: %u bytes are too few for a header",
                       rest + LENGTH_BYTES);
    }
    *ret_bytes = (size_t)rest + LENGTH_BYTES;
    return PYR_OK;
}

/* Return a handshake response that carries @error. It has the oldest protocol version, which every
 * client can decode. */
static struct wire_message rejection_of(const struct broker_node *node,
                                        const struct pyr_error *error)
{
    return (struct wire_message){
        .kind = WIRE_CLIENT_HELLO_RESPONSE,
        .version = WIRE_VERSION_BASE,
        .as.client_hello_response = {.error = error->code,
                                     .message = bytes_of_text(error->message),
                                     .node = node->self.node}};
}

static size_t encode_error(const struct broker_node *node,
                           const struct pyr_error *error,
                           struct bytes_mut out)
{
    const struct wire_message response = rejection_of(node, error);
    size_t bytes = 0;

    return wire_encode(&response, out, &bytes, nullptr) == PYR_OK ? bytes : 0;
}

/* -- Responses -- */

static void session_unreference(struct protocol_session *session)
{
    if (--session->references == 0) {
        const struct protocol_host *host = session->host;
        void *connection = session->connection;
        session_deinit(&session->session);
        io_free(session->session.broker->io, session);
        host->closed(connection); /* FRO-1 */
    }
}

/* Charge the connection for @request itself, and for @bytes that it holds apart from that. */
static void request_charge(struct native_request *request, size_t bytes)
{
    int64_t before = request->charged_bytes;

    request->charged_bytes = (uint32_t)(OP_BLOCK_BYTES + bytes);
    request->session->host->charge(request->session->connection, request->charged_bytes - before);
}

static void request_start(struct native_request *request)
{
    struct protocol_session *session = request->session;

    if (request->is_large) {
        session->large_count++;
    }
    service_submit(&session->session, &request->as.op);
}

static void request_free(struct native_request *request)
{
    struct protocol_session *session = request->session;

    if (request->is_large) {
        session->large_count--;
    }
    if (request->is_large && !list_is_empty(&session->waiting)) {
        request_start(container_of(list_pop_front(&session->waiting), struct native_request, link));
    }
    if (request->head.data != request->head_space) {
        io_free(session->session.broker->io, request->head.data);
    }
    session->host->charge(session->connection, -(int64_t)request->charged_bytes);
    service_op_destroy(&request->as.op);
    session_unreference(session);
}

static void response_release(struct response *response)
{
    request_free(container_of(response, struct native_request, response));
}

/* Point request->response at the encoded response fields and, for a fetch, the record batches that
 * follow them. Return false if memory runs out. */
static bool response_assemble(struct native_request *request)
{
    const struct fetch_op *fetch = request->kind == WIRE_FETCH ? &request->as.fetch : nullptr;
    uint32_t count = 1 + (fetch ? fetch->piece_count : 0);
    struct bytes *pieces = count <= NATIVE_PIECES
                               ? request->pieces
                               : region_alloc(&request->as.op.results, count, sizeof *pieces);
    if (!pieces || request->head.count == 0) {
        return false;
    }
    pieces[0] = (struct bytes){request->head.data, request->head.count};
    if (fetch && count > 1) {
        memcpy(&pieces[1], fetch->pieces, fetch->piece_count * sizeof *pieces);
    }
    request->response = (struct response){.pieces = pieces,
                                          .piece_count = count,
                                          .bytes = request->head.count + (fetch ? fetch->bytes : 0),
                                          .release = response_release};
    return true;
}

static void disconnect_for_memory(struct protocol_session *session)
{
    session->host->disconnect(session->connection, "the node has no memory for the response");
}

/* Release the frame of @request, and send its encoded response if it @has_response. This may end
 * the session. */
static void request_finish(struct native_request *request, bool has_response)
{
    struct protocol_session *session = request->session;

    session->host->frame_release(session->connection, &request->frame); /* FRO-1 */
    if (has_response && response_assemble(request)) {
        size_t head_bytes = request->head.data != request->head_space ? request->head.count : 0;
        request_charge(request, head_bytes + service_result_bytes(&request->as.op));
        session->host->send(session->connection, &request->response);
        return;
    }
    if (has_response) {
        disconnect_for_memory(session); /* The client must not be left to time out. */
    }
    request_free(request);
}

/* If the server is about to stop reading because of a quota, tell the client for how long. */
static void announce_pause(struct protocol_session *session)
{
    const struct session *service = &session->session;
    uint32_t pause_ms =
        service->resume_ns > session->announced_ns ? session_throttle_ms(service) : 0;
    struct native_request *notice =
        pause_ms >= ANNOUNCED_PAUSE_MS && !session->is_closed
            ? (struct native_request *)service_op_create(service->broker)
            : nullptr;
    if (!notice) {
        return;
    }
    struct wire_message message = {.as.throttled.pause_ms = pause_ms};
    session->references++;
    session->announced_ns = service->resume_ns;
    notice->session = session;
    notice->kind = WIRE_THROTTLED - 1; /* A response has the kind after that of its request. */
    notice->version = WIRE_VERSION_MIN;
    native_encode(notice, &message);
    (void)response_assemble(notice); /* It is small enough to need no memory. */
    session->host->send(session->connection, &notice->response);
}

static void on_op_done(struct op *op)
{
    struct native_request *request = op->ctx;
    bool has_response = !request->session->is_closed && native_has_response(request);

    if (has_response) {
        native_encode_result(request);
    }
    announce_pause(request->session);
    if (op->kind != OP_LOGIN || op->status == STATUS_OK || !has_response) {
        request_finish(request, has_response);
        return;
    }
    /* The session outlives the request, because its connection is still open. */
    struct protocol_session *session = request->session;
    request_finish(request, true);
    session->host->disconnect(session->connection, "the login has failed");
}

/* -- Requests -- */

/* Respond to a CLIENT_HELLO or a PING immediately; neither needs a partition or the controller. */
static void respond_at_once(struct native_request *request, const struct wire_message *message)
{
    const struct broker_node *node = request->session->session.broker->node;
    struct wire_message response = {0};
    struct wire_client_hello_response *body = &response.as.client_hello_response;

    if (message->kind == WIRE_PING) {
        response.as.ping = message->as.ping;
    } else {
        body->node = node->self.node;
        body->version = wire_version_common(message->as.client_hello.version_min,
                                            message->as.client_hello.version_max);
        request->session->version = (uint8_t)body->version;
        if (node->identity->state == IDENTITY_FORMED) {
            memcpy(body->cluster.value, node->identity->cluster.value, CLUSTER_ID_BYTES);
        }
    }
    native_encode(request, &response);
    request_finish(request, true);
}

/* Tell the client that its frame is invalid, and close the connection. */
static void reject_frame(struct native_request *request, const struct pyr_error *error)
{
    struct protocol_session *session = request->session;
    struct wire_message response = rejection_of(session->session.broker->node, error);

    request->kind = WIRE_CLIENT_HELLO;
    request->version = response.version;
    native_encode(request, &response);
    request_finish(request, true);
    session->host->disconnect(session->connection, error->message);
}

static enum pyr_err decode_request(struct broker_shard *broker,
                                   struct bytes frame,
                                   struct wire_message *ret_message,
                                   struct pyr_error *reterr)
{
    struct wire_arena space = {.data = broker->scratch, .bytes = BROKER_SCRATCH_BYTES};
    TRY(wire_decode(frame, &space, ret_message, reterr));

    enum wire_kind kind = ret_message->kind;
    if (kind != WIRE_CLIENT_HELLO && kind != WIRE_PING && !wire_op_of(kind)) {
        return err_set(reterr, PYR_ERR_INVALID, "received %s, which is not a client request",
                       wire_kind_name(ret_message->kind));
    }
    if (kind == WIRE_CLIENT_HELLO) {
        const struct wire_client_hello *hello = &ret_message->as.client_hello;
        return wire_version_check("the client", hello->version_min, hello->version_max, reterr);
    }
    return PYR_OK;
}

static void request_admit(struct native_request *request)
{
    struct protocol_session *session = request->session;

    request->as.op.done = on_op_done;
    request->as.op.ctx = request;
    request_charge(request, request->as.op.results.bytes); /* The arrays of its arguments. */
    request->is_large = op_rules_of(&request->as.op)->is_large;
    if (!request->is_large || session->large_count < LARGE_RESPONSES_MAX) {
        request_start(request);
        return;
    }
    request->as.op.timer.stage = TRACE_QUEUE;
    list_push_back(&session->waiting, &request->link);
}

static bool session_admit(struct protocol_session *session,
                          const uint8_t head[PROTOCOL_HEAD_BYTES],
                          uint32_t bytes)
{
    uint16_t kind = get_le16(head + KIND_POSITION);
    bool is_admitted = (kind != WIRE_PRODUCE && kind != WIRE_TABLE_WRITE) ||
                       session_take_turn(&session->session, QUOTA_PRODUCE_BYTES, bytes, 0);

    if (!is_admitted) {
        announce_pause(session);
    }
    return is_admitted;
}

static void session_receive(struct protocol_session *session, const struct broker_frame *frame)
{
    struct broker_shard *broker = session->session.broker;
    struct native_request *request = (struct native_request *)service_op_create(broker);
    struct wire_message message;
    struct pyr_error error;

    if (!request) {
        session->host->frame_release(session->connection, frame);
        disconnect_for_memory(session);
        return;
    }
    session->references++;
    request->session = session;
    request->frame = *frame;
    request->as.op.timer.start_ns = io_now_mono_ns(broker->io);
    if (decode_request(broker, frame->bytes, &message, &error) != PYR_OK) {
        reject_frame(request, &error);
        return;
    }
    request->kind = (uint16_t)message.kind;
    /* Clients send the oldest version that has a request's fields, but a response may have more. */
    request->version = MAX(session->version, message.version);
    request->correlation = message.correlation;
    session_charge(&session->session, QUOTA_REQUESTS, 1);
    if (message.kind == WIRE_CLIENT_HELLO || message.kind == WIRE_PING) {
        respond_at_once(request, &message);
    } else if (native_to_op(request, &message, &error) == PYR_OK) {
        request_admit(request);
    } else {
        request->as.op.status = status_of(error.code);
        request->as.op.message = error.message;
        native_encode_result(request);
        request_finish(request, true);
    }
    announce_pause(session);
}

/* -- Sessions -- */

static struct protocol_session *session_open(struct broker_shard *broker,
                                             const struct protocol_host *host,
                                             void *connection,
                                             const char *address)
{
    struct protocol_session *session =
        io_alloc(broker->io, sizeof *session, alignof(struct protocol_session));

    if (session) {
        session_init(&session->session, broker, address);
        session->host = host;
        session->connection = connection;
        session->references = 1;
    }
    return session;
}

static struct session *service_session(struct protocol_session *session)
{
    return &session->session;
}

static void session_give_way(struct protocol_session *session)
{
    session_end_reads(&session->session);
}

static void session_close(struct protocol_session *session)
{
    session->is_closed = true;
    for (struct list_node *node; (node = list_pop_front(&session->waiting));) {
        struct native_request *request = container_of(node, struct native_request, link);
        /* The request never started, so large_count does not include it. */
        request->is_large = false;
        request_finish(request, false);
    }
    session_cancel(&session->session);
    session_unreference(session);
}

static const uint8_t keepalive[LENGTH_BYTES] = {0};

const struct protocol protocol_native = {.name = "native",
                                         .prefix_bytes = LENGTH_BYTES,
                                         .frame_bytes = frame_bytes,
                                         .keepalive = {keepalive, sizeof keepalive},
                                         .idle_ms = TRANSPORT_IDLE_MS_DEFAULT,
                                         .encode_error = encode_error,
                                         .open = session_open,
                                         .service_session = service_session,
                                         .admit = session_admit,
                                         .receive = session_receive,
                                         .give_way = session_give_way,
                                         .close = session_close};
