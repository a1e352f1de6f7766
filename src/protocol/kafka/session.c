/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/session.h"

#include "base/endian.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "node/service/client_memory.h"
#include "protocol/kafka/fetch_session.h"
#include "protocol/protocol_limits.h"

enum { REASON_BYTES_MAX = 512 };

/* A request is large if decoding it takes more memory than this: some 100 partitions. Serving it
 * takes up to 40 times as much. */
enum { SMALL_REQUEST_BYTES = 3 << 10 };

/* How long a call waits for memory before it starts anyway. The waiting calls hold memory
 * themselves, so without a limit they could wait for each other forever. */
#define CALL_MEMORY_WAIT_NS (10 * NS_PER_S)

static kafka_step_fn *const handlers[KAFKA_API_KEY_END] = {
#define API(key, Name, name, first, last, flexible, handler) [key] = (handler),
#include "protocol/kafka/apis.def"
};

kafka_step_fn *kafka_handler_of(int32_t key)
{
    return kafka_api_of(key) ? handlers[key] : nullptr;
}

/* -- Ending a connection -- */

void kafka_disconnect(struct kafka_call *call, const char *reason)
{
    struct call_state *state = call_state_of(call);
    struct kafka_session *session = state->session;
    state->disconnects = true;
    if (session->is_ending) {
        return;
    }
    session->is_ending = true;
    session->reason = io_alloc(state->region.io, REASON_BYTES_MAX, 1);
    if (!session->reason) {
        return;
    }
    struct strbuf text = strbuf_of(session->reason, REASON_BYTES_MAX);
    const struct kafka_api *api = kafka_api_of(state->header.key);
    if (api) {
        strbuf_format(&text, "%s v%d", api->name, state->header.version);
    } else {
        strbuf_format(&text, "API key %d", state->header.key);
    }
    strbuf_put(&text, " from client '");
    size_t count = call->client_id.count;
    strbuf_put_bytes(&text,
                     (struct bytes){call->client_id.data, MIN(count, KAFKA_LOGGED_NAME_BYTES)});
    strbuf_format(&text, "' (%s): %s",
                  session->software[0] ? session->software : "unknown software", reason);
    /* The client must not be able to break the log line. */
    for (size_t index = 0; index < text.count; index++) {
        if (text.data[index] < ' ' || text.data[index] > '~') {
            text.data[index] = '?';
        }
    }
}

static void reject(struct call_state *state, const char *reason)
{
    kafka_disconnect(&state->call, reason);
    call_abort(state);
}

/* Stop sending responses on @session and abort its requests, which stay queued until their
 * operations have completed. A write with acks=0 is not aborted, because its client need not stay
 * connected. */
static void mute(struct kafka_session *session)
{
    session->is_mute = true;
    session->waiting = nullptr;
    LIST_FOREACH (link, &session->calls) {
        struct call_state *state = container_of(link, struct call_state, link);
        if (!state->call.has_no_response) {
            call_abort(state);
        }
    }
    fetch_session_close(session);
}

static void disconnect(struct kafka_session *session)
{
    const char *reason = session->reason ? session->reason : "the node is out of memory";

    if (session->is_refused) {
        reason = "the client's IP address exceeds its connection_creation_rate quota";
    }
    mute(session);
    session->host->disconnect(session->connection, reason);
}

static void free_session_if_unused(struct kafka_session *session)
{
    if (!session->is_closed || session->call_count > 0 || session->watch_count > 0 ||
        session->is_advancing) {
        return;
    }
    const struct protocol_host *host = session->host;
    void *connection = session->connection;
    struct io *io = io_loop_io(session->loop);
    io_timer_stop(session->loop, &session->resume);
    share_closers_run(&session->share_closers);
    session_deinit(&session->service);
    host->charge(connection, -(int64_t)hash_set_bytes(&session->first_batches));
    hash_set_clear(&session->first_batches, io);
    io_free(io, session->reason);
    io_free(io, session);
    host->closed(connection);
}

/* -- Starting calls -- */

/* Return the call whose link is @link, or NULL for the end of the queue. */
static struct call_state *call_at(struct kafka_session *session, struct list_node *link)
{
    return link == &session->calls.sentinel ? nullptr : container_of(link, struct call_state, link);
}

/* Return whether the call @state can be served from the reserve. A Produce always can, because
 * queued ones may hold all of their account's share, and only running them frees it. */
static bool fits_reserve(const struct kafka_session *session, struct call_state *state)
{
    if (state->header.key == KAFKA_API_Produce) {
        return true;
    }
    if (state->is_large || session->unsent_bytes > 0 ||
        !budget_admits_reserve(state->region.io, CLIENT_SMALL_FRAME_BYTES)) {
        return false;
    }
    struct region trial = {.io = state->region.io, .bytes_max = SMALL_REQUEST_BYTES};
    state->is_large = kafka_decode_request(state->frame.bytes, &trial, &state->call.request,
                                           nullptr) == PYR_ERR_NO_MEMORY;
    region_clear(&trial);
    return !state->is_large;
}

/* Return whether there is memory to start @state. If not, try again later. */
static bool has_memory(struct kafka_session *session, struct call_state *state)
{
    struct io *io = state->region.io;
    if (session_memory_is_ready(io, &session->service) || fits_reserve(session, state)) {
        return true;
    }
    uint64_t now_ns = io_now_mono_ns(io);
    state->start_ns = state->start_ns > 0 ? state->start_ns : now_ns;
    if (now_ns - state->start_ns >= CALL_MEMORY_WAIT_NS) {
        return true;
    }
    io_timer_start(session->loop, &session->resume, now_ns + (KAFKA_MEMORY_POLL_MS * NS_PER_MS));
    return false;
}

/* Return whether the call @state may start (KAF-2). No call starts while too many response bytes
 * are unsent, because a small request can have a large response. */
static bool may_start(struct kafka_session *session, const struct call_state *state)
{
    if (session->is_ending || session->unsent_bytes > KAFKA_UNSENT_BYTES_MAX) {
        return false;
    }
    const struct call_state *previous = call_at(session, state->link.previous);
    return !previous || (state->header.key == KAFKA_API_Produce &&
                         previous->header.key == KAFKA_API_Produce && !previous->step);
}

/* Return why the client must log in before the call @state, or NULL. */
static const char *check_login(const struct call_state *state)
{
    const struct session *session = state->call.session;
    int16_t key = state->header.key;
    if (key == KAFKA_API_SaslHandshake || key == KAFKA_API_SaslAuthenticate) {
        return nullptr;
    }
    if (key != KAFKA_API_ApiVersions && !session_is_logged_in(session)) {
        session_refuse(session);
        return "this node requires a login; set sasl.mechanism, and a security.protocol with SASL, "
               "in the client";
    }
    /* A handshake that was sent in time may wait behind requests that a quota has delayed. */
    uint64_t grace_ns = session->resume_ns + NS_PER_S > session->expires_ns ? 60 * NS_PER_S : 0;
    bool has_expired =
        session->expires_ns != 0 && state->start_ns > session->expires_ns + grace_ns; /* ACC-5 */
    return has_expired ? "the login has expired, and the client did not reauthenticate" : nullptr;
}

/* Return whether clients send requests of the API @key to their bootstrap server. */
static bool is_bootstrap_api(int16_t key)
{
    return key == KAFKA_API_ApiVersions || key == KAFKA_API_SaslHandshake ||
           key == KAFKA_API_SaslAuthenticate || key == KAFKA_API_Metadata ||
           key == KAFKA_API_FindCoordinator || key == KAFKA_API_InitProducerId;
}

static void start(struct call_state *state)
{
    struct kafka_call *call = &state->call;
    state->is_bare = state->session->has_bare_sasl;
    if (state->is_bare) {
        state->header = (struct kafka_header){.key = KAFKA_API_SaslAuthenticate};
        call->client_id = bytes_of_text(""); /* It may be a part of a password. */
    }
    const struct kafka_api *api = kafka_api_of(state->header.key);
    state->start_ns = io_now_mono_ns(state->region.io);
    state->step = kafka_handler_of(state->header.key);
    if (!api || !state->step) {
        reject(state, "this node does not support that API; see docs/reference/kafka-apis.md");
        return;
    }
    const char *refusal = check_login(state);
    if (refusal) {
        reject(state, refusal);
        return;
    }
    if (!state->session->has_arrived && !is_bootstrap_api(state->header.key)) {
        kafka_note_arrival(call);
    }
    struct pyr_error error;
    call_charge(state);
    enum pyr_err err = PYR_OK;
    if (state->is_bare) {
        call->request.sasl_authenticate.auth_bytes =
            bytes_after(state->frame.bytes, KAFKA_PREFIX_BYTES);
    } else {
        err = kafka_decode_request(state->frame.bytes, &state->region, &call->request, &error);
    }
    call_charge(state);
    kafka_set_defaults(api->response, &call->response);
    if (err == PYR_ERR_UNSUPPORTED && api->key == KAFKA_API_ApiVersions) {
        /* Respond in version 0, which every client can parse. The response lists the versions to
         * try. */
        state->header.version = call->version = 0;
        call->response.api_versions.error_code = KAFKA_UNSUPPORTED_VERSION;
    } else if (err != PYR_OK) {
        reject(state, error.message);
    }
    call_run_steps(state);
}

/* -- Finishing calls -- */

static void free_call(struct call_state *state)
{
    state->session->call_count--;
    call_release(state);
    state->session->host->charge(state->session->connection, -(int64_t)sizeof *state);
    io_free(state->region.io, state);
}

static void on_resume(struct io_timer *timer)
{
    kafka_session_advance(timer->ctx);
}

/* If the next request was waiting for responses to be sent, start it from a timer. It cannot start
 * here, because the server may be in the middle of writing to the connection. */
static void on_response_sent(struct response *response)
{
    struct call_state *state = container_of(response, struct call_state, response);
    struct kafka_session *session = state->session;
    if (session->waiting && session->unsent_bytes > KAFKA_UNSENT_BYTES_MAX) {
        io_timer_start(session->loop, &session->resume, io_now_mono_ns(state->region.io));
    }
    session->unsent_bytes -= response->bytes;
    free_call(state);
    free_session_if_unused(session);
}

/* Tell the client for how long the server stops reading because of a quota (KIP-219). */
static void set_throttle_time(struct call_state *state)
{
    uint32_t throttle_ms = session_throttle_ms(state->call.session);
    const struct kafka_layout *layout = kafka_layout_of(kafka_api_of(state->header.key)->response);
    for (uint32_t index = 0; throttle_ms > 0 && index < layout->field_count; index++) {
        const struct kafka_field *field = &layout->fields[index];
        if (strcmp(field->name, "throttle_time_ms") == 0) {
            kafka_number_set(field, (uint8_t *)&state->call.response + field->at, throttle_ms);
        }
    }
}

static enum pyr_err encode_bare(struct call_state *state,
                                struct kafka_frame *ret_frame,
                                struct pyr_error *reterr)
{
    struct bytes message = state->call.response.sasl_authenticate.auth_bytes;
    struct bytes *pieces = region_alloc(&state->region, 2, sizeof *pieces);
    uint8_t *prefix = region_alloc(&state->region, KAFKA_PREFIX_BYTES, 1);
    if (!pieces || !prefix) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a SASL message");
    }
    put_be32(prefix, (uint32_t)message.count);
    pieces[0] = (struct bytes){prefix, KAFKA_PREFIX_BYTES};
    pieces[1] = message;
    *ret_frame = (struct kafka_frame){pieces, 2, KAFKA_PREFIX_BYTES + message.count};
    return PYR_OK;
}

/* Return whether there is a response to send. */
static bool encode_response(struct call_state *state)
{
    if (state->session->is_mute || state->is_aborted || state->call.has_no_response) {
        return false;
    }
    struct kafka_frame frame = {0};
    struct pyr_error error;
    /* A call that has come this far gets its response, even if its account is over its share. */
    state->region.bytes_max = MAX(state->region.bytes, client_request_bytes_max(state->region.io));
    set_throttle_time(state);
    enum pyr_err err;
    if (state->is_bare) {
        err = encode_bare(state, &frame, &error);
    } else {
        err = kafka_encode_response(&state->header, &state->call.response, &state->region, &frame,
                                    &error);
    }
    call_charge(state);
    if (err != PYR_OK) {
        err_wrap(&error, "cannot encode the response");
        kafka_disconnect(&state->call, error.message);
        return false;
    }
    state->response = (struct response){.pieces = frame.pieces,
                                        .piece_count = frame.piece_count,
                                        .bytes = frame.bytes,
                                        .release = on_response_sent};
    return true;
}

static void finish(struct call_state *state)
{
    struct kafka_session *session = state->session;
    bool has_response = encode_response(state);
    bool disconnects = state->disconnects && !session->is_mute;
    list_remove(&state->link);
    session->host->frame_release(session->connection, &state->frame);
    if (has_response) {
        session->unsent_bytes += state->response.bytes;
        session->host->send(session->connection, &state->response);
    } else {
        free_call(state);
    }
    if (disconnects) {
        disconnect(session);
    }
}

/* Finish, start or interrupt one call. Return false if there is nothing to do. */
static bool advance_once(struct kafka_session *session)
{
    struct call_state *first = call_at(session, session->calls.sentinel.next);
    struct call_state *waiting = session->waiting;
    if (first && first != waiting && call_is_finished(first)) {
        finish(first); /* KAF-1 */
    } else if (waiting && may_start(session, waiting) && has_memory(session, waiting)) {
        session->waiting = call_at(session, waiting->link.next);
        start(waiting);
    } else if (first && waiting && first->call.is_interruptible && !first->call.is_interrupted &&
               waiting->header.key != first->header.key) {
        /* End a waiting fetch early only if the request queued behind it is not another fetch.
         * Otherwise a client that always has two fetches in flight would poll in a busy loop. */
        call_interrupt(first);
    } else {
        return false;
    }
    return true;
}

void kafka_session_advance(struct kafka_session *session)
{
    session->is_advancing = true;
    while (advance_once(session)) {
    }
    session->is_advancing = false;
    free_session_if_unused(session);
}

/* -- The interface to the host -- */

/* Return what a client that starts with @prefix probably is, or NULL. */
static const char *guess_client(const uint8_t *prefix)
{
    static const char methods[][KAFKA_PREFIX_BYTES + 1] = {"GET ", "POST", "PUT ", "HEAD", "PRI "};
    if (prefix[0] == 0x16 && prefix[1] == 0x03) {
        return "the client speaks TLS, but this listener does not; "
               "set security.protocol=PLAINTEXT in the client";
    }
    for (size_t index = 0; index < COUNT_OF(methods); index++) {
        if (memcmp(prefix, methods[index], KAFKA_PREFIX_BYTES) == 0) {
            return "the client speaks HTTP, but this is the Kafka port; use the node's HTTP port";
        }
    }
    /* The native protocol starts with a small little-endian size. */
    if (prefix[1] < 2 && prefix[2] == 0 && prefix[3] == 0) {
        return "the client seems to speak Pyralog's native protocol, but this is the Kafka port; "
               "use the node's client port";
    }
    return nullptr;
}

static enum pyr_err frame_bytes(const uint8_t *prefix, size_t *ret_bytes, struct pyr_error *reterr)
{
    int32_t bytes = (int32_t)get_be32(prefix);
    if (bytes >= KAFKA_HEADER_BYTES_MIN && bytes <= KAFKA_REQUEST_BYTES_MAX) {
        *ret_bytes = KAFKA_PREFIX_BYTES + (size_t)bytes;
        return PYR_OK;
    }
    bool is_tiny = bytes >= 0 && bytes < KAFKA_HEADER_BYTES_MIN;
    const char *guess = is_tiny ? nullptr : guess_client(prefix);
    if (guess) {
        return err_set(reterr, PYR_ERR_CORRUPT, "%s", guess);
    }
    if (bytes > KAFKA_REQUEST_BYTES_MAX && bytes <= KAFKA_PRODUCE_BYTES_MAX) {
        *ret_bytes = KAFKA_PREFIX_BYTES + (size_t)bytes; /* See kafka_shorten_produce. */
        return PYR_OK;
    }
    return err_set(reterr, bytes > KAFKA_REQUEST_BYTES_MAX ? PYR_ERR_TOO_LARGE : PYR_ERR_CORRUPT,
                   "the request has a size of %d bytes, but a Kafka request must have %d to %d",
                   bytes, KAFKA_HEADER_BYTES_MIN, KAFKA_REQUEST_BYTES_MAX);
}

static struct protocol_session *session_open(struct broker_shard *broker,
                                             const struct protocol_host *host,
                                             void *connection,
                                             const char *address)
{
    struct io_loop *loop = broker_loop(broker);
    struct kafka_session *session =
        io_alloc(io_loop_io(loop), sizeof *session, alignof(struct kafka_session));
    if (!session) {
        return nullptr;
    }
    *session = (struct kafka_session){.loop = loop,
                                      .host = host,
                                      .connection = connection,
                                      .resume = {.fire = on_resume, .ctx = session}};
    session_init(&session->service, broker, address);
    session->service.can_reauthenticate = true;
    session->service.is_kafka = true;
    list_init(&session->calls);
    session->is_refused = !session_admit_connection(&session->service);
    return (struct protocol_session *)session;
}

static struct session *service_session(struct protocol_session *opaque)
{
    return &((struct kafka_session *)opaque)->service;
}

static bool session_admit(struct protocol_session *opaque,
                          const uint8_t head[PROTOCOL_HEAD_BYTES],
                          uint32_t bytes)
{
    return get_be16(head + KAFKA_PREFIX_BYTES) != KAFKA_API_Produce ||
           session_take_turn(service_session(opaque), QUOTA_PRODUCE_BYTES, bytes, 0);
}

static void session_receive(struct protocol_session *opaque, const struct broker_frame *frame)
{
    struct kafka_session *session = (struct kafka_session *)opaque;
    struct io *io = io_loop_io(session->loop);
    struct call_state *state = session->is_mute || session->is_refused
                                   ? nullptr
                                   : io_alloc(io, sizeof *state, alignof(struct call_state));
    if (!state) {
        session->host->frame_release(session->connection, frame);
        if (!session->is_mute) {
            disconnect(session);
            kafka_session_advance(session);
        }
        return;
    }
    /* If the header does not parse, queue the request anyway. The error is reported when the
     * request's turn comes, after the responses to earlier requests. */
    if (kafka_decode_header(frame->bytes, &state->header, nullptr) != PYR_OK) {
        state->header.key = (int16_t)get_be16(frame->bytes.data + KAFKA_PREFIX_BYTES);
    }
    if (!session->has_bare_sasl) {
        session_set_client_id(&session->service, state->header.client_id);
    }
    session_charge(&session->service, QUOTA_REQUESTS, 1);
    state->is_timed = session_has_quota(&session->service, QUOTA_REQUEST_NS);
    state->session = session;
    state->frame = *frame;
    state->region = (struct region){.io = io};
    state->call.version = state->header.version;
    state->call.client_id =
        state->header.client_id.data ? state->header.client_id : bytes_of_text("");
    state->call.session = &session->service;
    state->call.broker = session->service.broker;
    list_push_back(&session->calls, &state->link);
    session->call_count++;
    session->host->charge(session->connection, sizeof *state);
    session->waiting = session->waiting ? session->waiting : state;
    kafka_session_advance(session);
}

static void session_give_way(struct protocol_session *opaque)
{
    struct kafka_session *session = (struct kafka_session *)opaque;
    struct call_state *first = call_at(session, session->calls.sentinel.next);
    for (struct call_state *state = session->waiting; state;
         state = call_at(session, state->link.next)) {
        state->call.is_interrupted = true;
    }
    fetch_session_evict(session);
    if (first && first->call.is_interruptible && !first->call.is_interrupted) {
        call_interrupt(first);
        kafka_session_advance(session);
    }
}

static void session_close(struct protocol_session *opaque)
{
    struct kafka_session *session = (struct kafka_session *)opaque;
    /* Start the queued Produce calls, because a producer with acks=0 may close its connection right
     * after its last request. */
    for (struct call_state *state = session->waiting; state && !session->is_ending;
         state = call_at(session, state->link.next)) {
        if (state->header.key == KAFKA_API_Produce) {
            start(state);
        }
    }
    session->is_closed = true;
    mute(session);
    kafka_session_advance(session);
}

const struct protocol protocol_kafka = {
    .name = "kafka",
    .prefix_bytes = KAFKA_PREFIX_BYTES,
    .frame_bytes = frame_bytes,
    .shorten = kafka_shorten_produce,
    .idle_ms = KAFKA_IDLE_MS,
    .open = session_open,
    .service_session = service_session,
    .admit = session_admit,
    .receive = session_receive,
    .give_way = session_give_way,
    .close = session_close,
};
