/* SPDX-License-Identifier: Apache-2.0 */
#include "endpoint.h"

#include <stdio.h>
#include <time.h>

#include "base/endian.h"
#include "lib/case.h"

/* Generous, because the machine may be heavily loaded. */
#define PATIENCE_S 60

#define FRAME_BYTES_MIN 16

static void side_news(struct side *side, enum side_news news)
{
    side->counts[news]++;
    (void)pthread_cond_broadcast(&side->changed);
}

/* Return whether @frame matches the pattern that side_frame writes. */
static bool frame_is_whole(const struct transport_buffer *frame)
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
static void frame_judge(struct side *side, const struct transport_buffer *frame)
{
    uint64_t number = get_le64(frame->data + 4);
    uint32_t priority = get_le32(frame->data + 12);

    side->bytes += frame->count;
    if (!frame_is_whole(frame)) {
        side->damages++;
        return;
    }
    if (number <= side->last_number[priority]) {
        side->order_breaks++;
    }
    side->last_number[priority] = number;
}

static enum pyr_err on_greeting(void *ctx,
                                const struct transport_from *from,
                                const struct transport_buffer *frame,
                                struct node_id *ret_node,
                                struct pyr_error *reterr)
{
    struct side *side = ctx;
    (void)from;

    (void)pthread_mutex_lock(&side->lock);
    side->damages += !frame_is_whole(frame);
    side_news(side, SIDE_GREETINGS);
    (void)pthread_mutex_unlock(&side->lock);
    if (side->refuses) {
        return err_set(reterr, PYR_ERR_FOREIGN, "you are of another cluster");
    }
    *ret_node = (struct node_id){(int32_t)get_le64(frame->data + 4)};
    return PYR_OK;
}

static void on_open(void *ctx, const struct transport_from *from)
{
    struct side *side = ctx;

    (void)pthread_mutex_lock(&side->lock);
    side->last_opened = from->connection;
    side->last_node = from->node;
    side->last_kind = from->kind;
    side_news(side, SIDE_OPENED);
    (void)pthread_mutex_unlock(&side->lock);
}

static void on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame)
{
    struct side *side = ctx;

    if (side->is_echo) {
        enum pyr_err err =
            transport_answer(side->transport, from->connection, TRANSPORT_BULK, frame);
        (void)err; /* The other end may be gone. */
    }
    (void)pthread_mutex_lock(&side->lock);
    frame_judge(side, frame);
    bool is_kept = side->is_holding && side->held_count < SIDE_HELD_MAX;
    if (is_kept) {
        side->held[side->held_count++] = frame;
    }
    side_news(side, SIDE_FRAMES);
    (void)pthread_mutex_unlock(&side->lock);
    if (!is_kept) {
        transport_buffer_release(frame);
    }
}

static void on_closed(void *ctx, const struct transport_from *from, const char *reason)
{
    struct side *side = ctx;
    (void)from;

    (void)pthread_mutex_lock(&side->lock);
    (void)snprintf(side->reason, sizeof side->reason, "%s", reason);
    side_news(side, SIDE_CLOSED);
    (void)pthread_mutex_unlock(&side->lock);
}

static void on_trouble(void *ctx, const struct transport_from *from, const char *reason)
{
    struct side *side = ctx;
    (void)from;

    (void)pthread_mutex_lock(&side->lock);
    (void)snprintf(side->reason, sizeof side->reason, "%s", reason);
    side_news(side, SIDE_TROUBLES);
    (void)pthread_mutex_unlock(&side->lock);
}

enum transport_carrier side_carrier(void)
{
    static const char *const names[] = {
        [TRANSPORT_CARRIER_AUTO] = "auto",
        [TRANSPORT_CARRIER_NNG] = "nng",
        [TRANSPORT_CARRIER_SOCKET] = "socket",
    };
    const char *name = getenv("PYRALOG_TEST_CARRIER");
    enum transport_carrier carrier = TRANSPORT_CARRIER_AUTO;

    while (name && strcmp(name, names[carrier]) != 0) {
        CHECK(carrier < TRANSPORT_CARRIER_SOCKET);
        carrier++;
    }
    return carrier;
}

struct side *side_create(const struct transport_limits *limits)
{
    struct side *side = calloc(1, sizeof *side);
    struct pyr_error error;
    CHECK(side);
    CHECK_INT(
        io_create(&(struct io_options){.backend = IO_BACKEND_POSIX, .seed = 1}, &side->io, &error),
        PYR_OK);
    (void)pthread_mutex_init(&side->lock, NULL);
    (void)pthread_cond_init(&side->changed, NULL);

    struct transport_options options = {
        .io = side->io,
        .carrier = side_carrier(),
        .limits = *limits,
        .callbacks =
            {
                .ctx = side,
                .on_greeting = on_greeting,
                .on_open = on_open,
                .on_frame = on_frame,
                .on_closed = on_closed,
                .on_trouble = on_trouble,
            },
    };
    enum pyr_err err = transport_create(&options, &side->transport, &error);
    if (err != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
    }
    CHECK_INT(err, PYR_OK);
    return side;
}

void side_destroy(struct side *side)
{
    transport_stop(side->transport);
    (void)side_let_go(side);
    transport_destroy(side->transport);
    io_destroy(side->io);
    (void)pthread_cond_destroy(&side->changed);
    (void)pthread_mutex_destroy(&side->lock);
    free(side);
}

const char *side_listen(struct side *side, enum transport_kind kind)
{
    struct pyr_error error;
    enum pyr_err err = transport_listen(side->transport, kind, "127.0.0.1:0", &error);
    CHECK_INT(err, PYR_OK);
    return transport_address(side->transport, kind);
}

struct connection_id side_connect(struct side *side, const char *address)
{
    struct connection_id id = {0};
    struct pyr_error error;
    enum pyr_err err = transport_connect(side->transport, address, PATIENCE_S * 1000, &id, &error);
    if (err != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
    }
    CHECK_INT(err, PYR_OK);
    return id;
}

void side_wait(struct side *side, enum side_news news, uint64_t count)
{
    struct timespec until;
    (void)clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += PATIENCE_S;

    (void)pthread_mutex_lock(&side->lock);
    int error = 0;
    while (side->counts[news] < count && error == 0) {
        error = pthread_cond_timedwait(&side->changed, &side->lock, &until);
    }
    uint64_t reached = side->counts[news];
    if (reached < count) {
        (void)fprintf(stderr,
                      "%llu opened, %llu closed, %llu frames, %llu troubles; the last reason: %s\n",
                      (unsigned long long)side->counts[SIDE_OPENED],
                      (unsigned long long)side->counts[SIDE_CLOSED],
                      (unsigned long long)side->counts[SIDE_FRAMES],
                      (unsigned long long)side->counts[SIDE_TROUBLES], side->reason);
    }
    (void)pthread_mutex_unlock(&side->lock);
    CHECK(reached >= count);
}

uint64_t side_count(struct side *side, enum side_news news)
{
    (void)pthread_mutex_lock(&side->lock);
    uint64_t count = side->counts[news];
    (void)pthread_mutex_unlock(&side->lock);
    return count;
}

const char *side_reason(struct side *side)
{
    (void)pthread_mutex_lock(&side->lock);
    memcpy(side->reason_copy, side->reason, sizeof side->reason_copy);
    (void)pthread_mutex_unlock(&side->lock);
    return side->reason_copy;
}

struct transport_buffer *side_frame(struct side *side,
                                    size_t count,
                                    enum transport_priority priority,
                                    uint64_t number)
{
    CHECK(count >= FRAME_BYTES_MIN);
    struct transport_buffer *frame = transport_buffer_acquire(side->transport, count);
    if (!frame) {
        return NULL;
    }
    put_le32(frame->data, (uint32_t)count - 4);
    put_le64(frame->data + 4, number);
    put_le32(frame->data + 12, priority);
    for (size_t i = FRAME_BYTES_MIN; i < count; i++) {
        frame->data[i] = (uint8_t)(number + i);
    }
    return frame;
}

void side_on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame)
{
    (void)ctx;
    (void)from;
    transport_buffer_release(frame);
}

uint32_t side_let_go(struct side *side)
{
    (void)pthread_mutex_lock(&side->lock);
    uint32_t count = side->held_count;
    (void)pthread_mutex_unlock(&side->lock);

    for (uint32_t i = 0; i < count; i++) {
        (void)pthread_mutex_lock(&side->lock);
        struct transport_buffer *frame = side->held[--side->held_count];
        (void)pthread_mutex_unlock(&side->lock);
        transport_buffer_release(frame);
    }
    return count;
}
