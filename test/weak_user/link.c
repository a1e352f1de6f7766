/* SPDX-License-Identifier: Apache-2.0 */
#include "weak_user/link.h"

#include <stdio.h>

#include "lib/case.h"

/* The memory of the clients must outlive every node. */
static struct io *client_io(void)
{
    static struct io *io;
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};

    CHECK(io || io_create(&options, &io, nullptr) == PYR_OK);
    return io;
}

void *link_alloc(struct link *link, size_t count, size_t bytes)
{
    void *memory = region_alloc(&link->region, count, bytes);
    CHECK(memory);
    return memory;
}

/* -- Responses -- */

static bool is_denial(int64_t code)
{
    return (code >= KAFKA_TOPIC_AUTHORIZATION_FAILED &&
            code <= KAFKA_CLUSTER_AUTHORIZATION_FAILED) ||
           code == KAFKA_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
}

static void take_kafka_response(struct link *link, struct bytes frame)
{
    struct kafka_walk walk;

    CHECK_INT(kafka_decode_response(frame, &link->header, &link->region, &link->kafka, nullptr),
              PYR_OK);
    link->outcome = OUTCOME_SUCCESS;
    kafka_walk_start(&walk, kafka_api_of(link->header.key)->response, link->header.version,
                     &link->kafka);
    while (link->outcome == OUTCOME_SUCCESS && kafka_walk_next(&walk)) {
        bool is_code = walk.field && strstr(walk.field->name, "error_code");
        int64_t code = is_code ? kafka_number_get(walk.field, walk.value) : KAFKA_NONE;
        if (code != KAFKA_NONE) {
            link->outcome = is_denial(code) ? OUTCOME_DENIED : OUTCOME_FAILURE;
            (void)snprintf(link->error, sizeof link->error, "Kafka error %d", (int)code);
        }
    }
}

static void take_native_response(struct link *link, struct bytes frame)
{
    const struct wire_outcome *result = &link->native.as.outcome;
    size_t arena_bytes = WIRE_ARENA_FACTOR * frame.count;
    struct wire_arena arena = {link_alloc(link, 1, arena_bytes), arena_bytes, 0};

    CHECK_INT(wire_decode(frame, &arena, &link->native, nullptr), PYR_OK);
    if (link->native.kind == WIRE_THROTTLED) {
        return;
    }
    link->outcome = result->error == PYR_ERR_DENIED ? OUTCOME_DENIED : OUTCOME_FAILURE;
    link->outcome = result->error == PYR_OK ? OUTCOME_SUCCESS : link->outcome;
    (void)snprintf(link->error, sizeof link->error, "%.*s", (int)result->message.count,
                   result->message.count > 0 ? (const char *)result->message.data : "");
}

void link_on_frame(void *ctx, struct bytes frame)
{
    struct link *link = ctx;

    if (link->is_waiting) {
        (link->is_kafka ? take_kafka_response
                        : take_native_response)(link, region_copy(&link->region, frame));
        link->is_waiting = link->outcome == OUTCOME_NONE;
    }
}

void link_on_close(void *ctx)
{
    struct link *link = ctx;

    if (link->is_waiting) {
        (void)snprintf(link->error, sizeof link->error, "the node closed the connection");
    }
    link->handle = nullptr;
    link->is_waiting = false;
}

/* -- Requests -- */

static void send_frame(struct link *link, struct bytes frame)
{
    link->outcome = OUTCOME_NONE;
    link->is_waiting = link->handle != nullptr;
    (void)snprintf(link->error, sizeof link->error, "no response");
    if (link->handle) {
        site_send(link, frame);
    }
    region_clear(&link->region);
}

void link_send_kafka(struct link *link,
                     int16_t key,
                     int16_t version,
                     const union kafka_request *request)
{
    struct kafka_frame frame;

    link->header = (struct kafka_header){key, version, link->header.correlation_id + 1,
                                         bytes_of_text(link->user)};
    CHECK_INT(kafka_encode_request(&link->header, request, &link->region, &frame, nullptr), PYR_OK);
    CHECK_INT(frame.piece_count, 1);
    send_frame(link, frame.pieces[0]);
}

void link_send_native(struct link *link, struct wire_message request)
{
    request.version = WIRE_VERSION;
    request.correlation = (uint64_t)++link->header.correlation_id;
    size_t bytes = wire_head_bytes(&request);
    uint8_t *data = link_alloc(link, 1, bytes + request.payload.count);

    CHECK_INT(wire_encode(&request, (struct bytes_mut){data, bytes}, &bytes, nullptr), PYR_OK);
    if (request.payload.count > 0) {
        memcpy(data + bytes, request.payload.data, request.payload.count);
    }
    send_frame(link, (struct bytes){data, bytes + request.payload.count});
}

bool link_wait(struct link *link, uint64_t deadline_ns)
{
    while (link->is_waiting && site_now_ns() < deadline_ns) {
        site_run();
    }
    if (link->is_waiting) {
        link_close(link);
    }
    return link->outcome == OUTCOME_SUCCESS;
}

/* -- Logins -- */

static bool log_in(struct link *link)
{
    const struct bytes mechanism = bytes_of_text("PLAIN");
    uint64_t deadline_ns = site_now_ns() + site.patience_ns;
    char text[64];
    int count = snprintf(text, sizeof text, "%c%s%c" PASSWORD, 0, link->user, 0);
    const struct bytes secret = {(const uint8_t *)text, (size_t)count};

    if (!link->is_kafka) {
        link_send_native(
            link, (struct wire_message){.kind = WIRE_LOGIN, .as.login = {mechanism, secret, {0}}});
        return link_wait(link, deadline_ns);
    }
    link_send_kafka(link, KAFKA_API_SaslHandshake, 1,
                    &(union kafka_request){.sasl_handshake = {mechanism}});
    if (link_wait(link, deadline_ns)) {
        link_send_kafka(link, KAFKA_API_SaslAuthenticate, 2,
                        &(union kafka_request){.sasl_authenticate = {secret}});
    }
    return link_wait(link, deadline_ns);
}

bool link_open(struct link *link)
{
    if (link->handle) {
        return true;
    }
    link->region.io = client_io();
    link->region.bytes_max = SIZE_MAX;
    link->outcome = OUTCOME_NONE;
    (void)snprintf(link->error, sizeof link->error, "cannot connect");
    if (!site_connect(link) || !log_in(link)) {
        link_close(link);
    }
    return link->handle != nullptr;
}

void link_close(struct link *link)
{
    if (link->handle) {
        site_disconnect(link);
    }
    link->handle = nullptr;
    link->is_waiting = false;
    region_clear(&link->region);
}
