/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests transport/send_queue.c: priorities, limits and partial writes.
 */
#include <stdio.h>

#include "base/endian.h"
#include "lib/case.h"
#include "raw_socket.h"

#define SENT_BYTES_MAX (8 << 20)

static const struct send_queue queue_empty;
static const struct batch batch_empty;

/* Queue a frame of @count bytes, filled with @msg. */
static enum pyr_err push(struct transport *transport,
                         struct send_queue *queue,
                         enum transport_priority priority,
                         size_t count,
                         char msg,
                         uint64_t bytes_max)
{
    struct transport_buffer *frame = transport_buffer_acquire(transport, count);
    CHECK(frame);
    memset(frame->data, msg, count);
    enum pyr_err err = send_queue_push(queue, transport->io, priority, frame, 0, bytes_max);
    transport_buffer_release(frame);
    return err;
}

/* Write the spans of @batch to @sent in chunks of up to @step bytes, and return the total. */
static size_t write_spans(struct batch *batch, size_t step, uint8_t *sent)
{
    size_t count = 0;
    bool is_done = false;

    while (!is_done) {
        struct bytes span = batch->spans[batch->span_next];
        size_t taken = span.count < step ? span.count : step;
        memcpy(sent + count, span.data, taken);
        count += taken;
        is_done = batch_written(batch, taken);
    }
    return count;
}

/* Drain @queue to @sent in chunks of up to @step bytes, and return the total. */
static size_t write_all(struct transport *transport,
                        struct send_queue *queue,
                        size_t step,
                        uint8_t *sent)
{
    struct batch batch = batch_empty;
    size_t count = 0;

    while (send_queue_fill(queue, &batch) > 0) {
        while (batch_build_spans(&batch, &transport->lanes[0].pool)) {
            count += write_spans(&batch, step, sent + count);
        }
    }
    return count;
}

/* A vote that is delayed behind bulk data can cause an election. */
TEST(send_queue, sends_by_priority_then_in_order)
{
    struct transport *transport = bare_create(1 << 20);
    struct send_queue queue = queue_empty;
    static uint8_t sent[SENT_BYTES_MAX];

    static const struct {
        enum transport_priority priority;
        char msg;
    } pushes[] = {{TRANSPORT_BULK, 'f'},   {TRANSPORT_ACK, 'c'}, {TRANSPORT_BULK, 'g'},
                  {TRANSPORT_URGENT, 'a'}, {TRANSPORT_ACK, 'd'}, {TRANSPORT_URGENT, 'b'}};

    for (size_t i = 0; i < sizeof pushes / sizeof pushes[0]; i++) {
        CHECK_INT(push(transport, &queue, pushes[i].priority, 1, pushes[i].msg, 1 << 20), PYR_OK);
    }
    CHECK_INT(write_all(transport, &queue, SIZE_MAX, sent), 6);
    CHECK_BYTES(sent, "abcdfg", 6);
    send_queue_deinit(&queue, transport->io);
    bare_destroy(transport);
}

/* A partial write can end anywhere in a span. */
TEST(send_queue, handles_partial_writes)
{
    struct transport *transport = bare_create(32 << 20);
    struct prng prng = prng_of(case_seed(7), 0);
    static uint8_t pushed[SENT_BYTES_MAX];
    static uint8_t sent[SENT_BYTES_MAX];

    for (uint64_t round = 0; round < case_scale(100); round++) {
        struct send_queue queue = queue_empty;
        size_t count = 0;
        uint64_t frame_count = prng_below(&prng, 400);
        for (uint64_t i = 0; i < frame_count; i++) {
            /* Mostly small frames, which get coalesced. */
            size_t bytes = 1 + prng_below(&prng, prng_chance(&prng, 1, 20) ? 40000 : 200);
            char msg = (char)('a' + i % 26);
            CHECK_INT(push(transport, &queue, TRANSPORT_BULK, bytes, msg, 16 << 20), PYR_OK);
            memset(pushed + count, msg, bytes);
            count += bytes;
        }
        size_t step = 1 + prng_below(&prng, 5000);
        CHECK_INT(write_all(transport, &queue, step, sent), count);
        CHECK_BYTES(sent, pushed, count); /* OUT-1 */
        send_queue_deinit(&queue, transport->io);
    }
    bare_destroy(transport);
}

/* A stalled follower must not exhaust memory, but its heartbeats must still be accepted. */
TEST(send_queue, reserves_space_for_higher_priorities)
{
    struct transport *transport = bare_create(1 << 20);
    struct send_queue queue = queue_empty;
    struct batch batch = batch_empty;

    /* One frame always fits. */
    CHECK_INT(push(transport, &queue, TRANSPORT_BULK, 1000, 'a', 800), PYR_OK);
    CHECK_INT(push(transport, &queue, TRANSPORT_BULK, 100, 'b', 1050), PYR_ERR_BUSY); /* OUT-2 */
    CHECK_INT(push(transport, &queue, TRANSPORT_ACK, 100, 'c', 1050), PYR_OK);
    CHECK_INT(push(transport, &queue, TRANSPORT_ACK, 100, 'd', 1050), PYR_ERR_BUSY);
    CHECK_INT(push(transport, &queue, TRANSPORT_URGENT, 100, 'e', 1050), PYR_OK);
    CHECK_INT(queue.count, 3);

    CHECK_INT(send_queue_drop(&queue, &batch), 3);
    send_queue_deinit(&queue, transport->io);
    bare_destroy(transport);
}

TEST(send_queue, drop_counts_partly_written_frames)
{
    struct transport *transport = bare_create(1 << 20);
    struct send_queue queue = queue_empty;
    struct batch batch = batch_empty;

    for (uint32_t i = 0; i < 12; i++) {
        CHECK_INT(push(transport, &queue, TRANSPORT_BULK, 3000, 'a', 1 << 20), PYR_OK);
    }
    CHECK(send_queue_fill(&queue, &batch) == 36000);
    CHECK(batch_build_spans(&batch, &transport->lanes[0].pool));
    CHECK_INT(batch.span_count, BATCH_SPANS_MAX);
    CHECK(!batch_written(&batch, 3001));
    CHECK_INT(push(transport, &queue, TRANSPORT_ACK, 100, 'b', 1 << 20), PYR_OK);

    CHECK_INT(send_queue_drop(&queue, &batch), 12);
    CHECK_INT(transport->lanes[0].pool.in_use_count, 0);
    send_queue_deinit(&queue, transport->io);
    bare_destroy(transport);
}
