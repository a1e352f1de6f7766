/* SPDX-License-Identifier: Apache-2.0 */
#include "endpoint.h"

#include <stdio.h>
#include <time.h>

#include "base/endian.h"
#include "lib/case.h"
#include "transport/internal.h"

/* Generous, because the machine may be heavily loaded. */
#define TIMEOUT_S 60

#define FRAME_BYTES_MIN 16

static void record_event(struct endpoint *endpoint, enum endpoint_event event)
{
    endpoint->counts[event]++;
    (void)pthread_cond_broadcast(&endpoint->changed);
}

/* Return whether @frame matches the pattern that endpoint_frame writes. */
static bool frame_is_intact(const struct transport_buffer *frame)
{
    uint64_t number = get_le64(frame->data + 4);

    if (get_le32(frame->data) != frame->count - 4 || get_le32(frame->data + 12) >= 3) {
        return false;
    }
    for (uint32_t i = FRAME_BYTES_MIN; i < frame->count; i++) {
        if (frame->data[i] != (uint8_t)(number + i)) {
            return false;
        }
    }
    return true;
}

/* Check @frame for corruption and reordering. */
static void frame_check(struct endpoint *endpoint, const struct transport_buffer *frame)
{
    uint64_t number = get_le64(frame->data + 4);
    uint32_t priority = get_le32(frame->data + 12);

    endpoint->bytes += frame->count;
    if (!frame_is_intact(frame)) {
        endpoint->corrupt_frames++;
        return;
    }
    if (number <= endpoint->last_number[priority]) {
        endpoint->out_of_order++;
    }
    endpoint->last_number[priority] = number;
}

static enum pyr_err on_handshake(void *ctx,
                                 const struct transport_from *from,
                                 const struct transport_buffer *frame,
                                 struct node_id *ret_node,
                                 struct pyr_error *reterr)
{
    struct endpoint *endpoint = ctx;
    uint32_t lane = get_le32(frame->data + 8);

    (void)pthread_mutex_lock(&endpoint->lock);
    endpoint->corrupt_frames += !frame_is_intact(frame);
    record_event(endpoint, ENDPOINT_HANDSHAKES);
    (void)pthread_mutex_unlock(&endpoint->lock);
    if (endpoint->refuses) {
        return err_set(reterr, PYR_ERR_FOREIGN, "you are of another cluster");
    }
    if (lane > 0 && !transport_assign_lane(endpoint->transport, from->connection, lane)) {
        return err_set(reterr, PYR_ERR_BUSY, "too many connections");
    }
    *ret_node = (struct node_id){(int32_t)get_le64(frame->data + 4)};
    return PYR_OK;
}

static void on_open(void *ctx, const struct transport_from *from)
{
    struct endpoint *endpoint = ctx;

    (void)pthread_mutex_lock(&endpoint->lock);
    endpoint->last_opened = from->connection;
    endpoint->last_node = from->node;
    endpoint->last_kind = from->kind;
    record_event(endpoint, ENDPOINT_OPENED);
    (void)pthread_mutex_unlock(&endpoint->lock);
}

static void on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame)
{
    struct endpoint *endpoint = ctx;

    if (endpoint->is_echo) {
        IGNORE_ERROR(
            transport_send_on(endpoint->transport, from->connection, TRANSPORT_BULK, frame),
            "the other end may be gone");
    }
    (void)pthread_mutex_lock(&endpoint->lock);
    frame_check(endpoint, frame);
    bool is_kept = endpoint->is_holding && endpoint->held_count < ENDPOINT_HELD_MAX;
    if (is_kept) {
        endpoint->held[endpoint->held_count++] = frame;
    }
    record_event(endpoint, ENDPOINT_FRAMES);
    (void)pthread_mutex_unlock(&endpoint->lock);
    if (!is_kept) {
        transport_buffer_release(frame);
    }
}

static void on_closed(void *ctx, const struct transport_from *, const char *reason)
{
    struct endpoint *endpoint = ctx;

    (void)pthread_mutex_lock(&endpoint->lock);
    (void)snprintf(endpoint->reason, sizeof endpoint->reason, "%s", reason);
    record_event(endpoint, ENDPOINT_CLOSED);
    (void)pthread_mutex_unlock(&endpoint->lock);
}

static void on_connect_failed(void *ctx, const struct transport_from *, const char *reason)
{
    struct endpoint *endpoint = ctx;

    (void)pthread_mutex_lock(&endpoint->lock);
    (void)snprintf(endpoint->reason, sizeof endpoint->reason, "%s", reason);
    record_event(endpoint, ENDPOINT_FAILURES);
    (void)pthread_mutex_unlock(&endpoint->lock);
}

enum transport_backend endpoint_backend(void)
{
    const char *name = getenv("PYRALOG_TEST_CARRIER");
    return name && strcmp(name, "nng") == 0 ? TRANSPORT_BACKEND_NNG : TRANSPORT_BACKEND_SOCKET;
}

struct endpoint *endpoint_create(const struct transport_limits *limits)
{
    return endpoint_create_sharded(limits, 0);
}

struct endpoint *endpoint_create_sharded(const struct transport_limits *limits,
                                         uint32_t shard_count)
{
    struct endpoint *endpoint = calloc(1, sizeof *endpoint);
    struct pyr_error error;
    CHECK(endpoint);
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX, .seed = 1}, &endpoint->io,
                        &error),
              PYR_OK);
    (void)pthread_mutex_init(&endpoint->lock, nullptr);
    (void)pthread_cond_init(&endpoint->changed, nullptr);

    struct transport_options options = {
        .io = endpoint->io,
        .backend = endpoint_backend(),
        .limits = *limits,
        .shard_count = shard_count,
        .callbacks =
            {
                .ctx = endpoint,
                .on_handshake = on_handshake,
                .on_open = on_open,
                .on_frame = on_frame,
                .on_closed = on_closed,
                .on_connect_failed = on_connect_failed,
            },
    };
    enum pyr_err err = transport_create(&options, &endpoint->transport, &error);
    if (err != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
    }
    CHECK_INT(err, PYR_OK);
    return endpoint;
}

void endpoint_destroy(struct endpoint *endpoint)
{
    transport_stop(endpoint->transport);
    (void)endpoint_release_held(endpoint);
    transport_destroy(endpoint->transport);
    io_destroy(endpoint->io);
    (void)pthread_cond_destroy(&endpoint->changed);
    (void)pthread_mutex_destroy(&endpoint->lock);
    free(endpoint);
}

struct transport *endpoint_without_handshake(struct endpoint *endpoint)
{
    endpoint->transport->callbacks.on_handshake = nullptr;
    return endpoint->transport;
}

const char *endpoint_listen_open(struct endpoint *endpoint)
{
    (void)endpoint_without_handshake(endpoint);
    return endpoint_listen(endpoint);
}

const char *endpoint_listen(struct endpoint *endpoint)
{
    struct pyr_error error;
    enum pyr_err err = transport_listen(endpoint->transport, "127.0.0.1:0", &error);
    CHECK_INT(err, PYR_OK);
    return transport_address(endpoint->transport);
}

struct connection_id endpoint_connect(struct endpoint *endpoint, const char *address)
{
    struct connection_id id = {0};
    struct pyr_error error;
    enum pyr_err err =
        transport_connect(endpoint->transport, address, TIMEOUT_S * 1000, &id, &error);
    if (err != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
    }
    CHECK_INT(err, PYR_OK);
    return id;
}

void endpoint_wait(struct endpoint *endpoint, enum endpoint_event event, uint64_t count)
{
    struct timespec until;
    (void)clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += TIMEOUT_S;

    (void)pthread_mutex_lock(&endpoint->lock);
    int error = 0;
    while (endpoint->counts[event] < count && error == 0) {
        error = pthread_cond_timedwait(&endpoint->changed, &endpoint->lock, &until);
    }
    uint64_t reached = endpoint->counts[event];
    if (reached < count) {
        (void)fprintf(stderr,
                      "%llu opened, %llu closed, %llu frames, %llu troubles; the last reason: %s\n",
                      (unsigned long long)endpoint->counts[ENDPOINT_OPENED],
                      (unsigned long long)endpoint->counts[ENDPOINT_CLOSED],
                      (unsigned long long)endpoint->counts[ENDPOINT_FRAMES],
                      (unsigned long long)endpoint->counts[ENDPOINT_FAILURES], endpoint->reason);
    }
    (void)pthread_mutex_unlock(&endpoint->lock);
    CHECK(reached >= count);
}

uint64_t endpoint_count(struct endpoint *endpoint, enum endpoint_event event)
{
    (void)pthread_mutex_lock(&endpoint->lock);
    uint64_t count = endpoint->counts[event];
    (void)pthread_mutex_unlock(&endpoint->lock);
    return count;
}

const char *endpoint_reason(struct endpoint *endpoint)
{
    (void)pthread_mutex_lock(&endpoint->lock);
    memcpy(endpoint->reason_copy, endpoint->reason, sizeof endpoint->reason_copy);
    (void)pthread_mutex_unlock(&endpoint->lock);
    return endpoint->reason_copy;
}

void endpoint_fill_frame(struct transport_buffer *frame,
                         enum transport_priority priority,
                         uint64_t number)
{
    put_le32(frame->data, frame->count - 4);
    put_le64(frame->data + 4, number);
    put_le32(frame->data + 12, priority);
    for (size_t i = FRAME_BYTES_MIN; i < frame->count; i++) {
        frame->data[i] = (uint8_t)(number + i);
    }
}

struct transport_buffer *endpoint_frame(struct endpoint *endpoint,
                                        size_t count,
                                        enum transport_priority priority,
                                        uint64_t number)
{
    CHECK(count >= FRAME_BYTES_MIN);
    struct transport_buffer *frame = transport_buffer_acquire(endpoint->transport, count);
    if (frame) {
        endpoint_fill_frame(frame, priority, number);
    }
    return frame;
}

void endpoint_on_frame(void *, const struct transport_from *, struct transport_buffer *frame)
{
    transport_buffer_release(frame);
}

uint32_t endpoint_release_held(struct endpoint *endpoint)
{
    (void)pthread_mutex_lock(&endpoint->lock);
    uint32_t count = endpoint->held_count;
    (void)pthread_mutex_unlock(&endpoint->lock);

    for (uint32_t i = 0; i < count; i++) {
        (void)pthread_mutex_lock(&endpoint->lock);
        struct transport_buffer *frame = endpoint->held[--endpoint->held_count];
        (void)pthread_mutex_unlock(&endpoint->lock);
        transport_buffer_release(frame);
    }
    return count;
}
