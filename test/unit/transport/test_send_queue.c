/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests transport/send_queue.c: priorities, limits and partial writes.
 */
#include <stdio.h>

#include "base/endian.h"
#include "lib/case.h"
#include "raw_socket.h"

#define SENT_BYTES_MAX (8 << 20)

static const struct outbox outbox_empty;
static const struct batch batch_empty;

/* Queue a frame of @count bytes, filled with @letter. */
static enum pyr_err push(struct transport *transport,
                         struct outbox *outbox,
                         enum transport_priority priority,
                         size_t count,
                         char letter,
                         uint64_t bytes_max)
{
    struct transport_buffer *frame = transport_buffer_acquire(transport, count);
    CHECK(frame);
    memset(frame->data, letter, count);
    enum pyr_err err = outbox_push(outbox, transport->io, priority, frame, 0, bytes_max);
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

/* Drain @outbox to @sent in chunks of up to @step bytes, and return the total. */
static size_t write_all(struct transport *transport,
                        struct outbox *outbox,
                        size_t step,
                        uint8_t *sent)
{
    struct batch batch = batch_empty;
    size_t count = 0;

    while (outbox_fill(outbox, &batch) > 0) {
        while (batch_pack(&batch, &transport->pool)) {
            count += write_spans(&batch, step, sent + count);
        }
    }
    return count;
}

/* A vote that is delayed behind bulk data can cause an election. */
TEST(send_queue, sends_the_urgent_first_and_each_kind_in_its_order)
{
    struct transport *transport = bare_create(1 << 20);
    struct outbox outbox = outbox_empty;
    static uint8_t sent[SENT_BYTES_MAX];

    static const struct {
        enum transport_priority priority;
        char letter;
    } pushes[] = {{TRANSPORT_BULK, 'f'},   {TRANSPORT_ACK, 'c'}, {TRANSPORT_BULK, 'g'},
                  {TRANSPORT_URGENT, 'a'}, {TRANSPORT_ACK, 'd'}, {TRANSPORT_URGENT, 'b'}};

    for (size_t i = 0; i < sizeof pushes / sizeof pushes[0]; i++) {
        CHECK_INT(push(transport, &outbox, pushes[i].priority, 1, pushes[i].letter, 1 << 20),
                  PYR_OK);
    }
    CHECK_INT(write_all(transport, &outbox, SIZE_MAX, sent), 6);
    CHECK_BYTES(sent, "abcdfg", 6);
    outbox_deinit(&outbox, transport->io);
    bare_destroy(transport);
}

/* A partial write can end anywhere in a span. */
TEST(send_queue, sends_every_byte_once_however_little_is_taken)
{
    struct transport *transport = bare_create(32 << 20);
    struct prng prng = prng_of(7, 0);
    static uint8_t pushed[SENT_BYTES_MAX];
    static uint8_t sent[SENT_BYTES_MAX];

    for (uint64_t round = 0; round < case_scale(100); round++) {
        struct outbox outbox = outbox_empty;
        size_t count = 0;
        uint64_t frame_count = prng_below(&prng, 400);
        for (uint64_t i = 0; i < frame_count; i++) {
            /* Mostly small frames, which get coalesced. */
            size_t bytes = 1 + prng_below(&prng, prng_chance(&prng, 1, 20) ? 40000 : 200);
            char letter = (char)('a' + i % 26);
            CHECK_INT(push(transport, &outbox, TRANSPORT_BULK, bytes, letter, 16 << 20), PYR_OK);
            memset(pushed + count, letter, bytes);
            count += bytes;
        }
        size_t step = 1 + prng_below(&prng, 5000);
        CHECK_INT(write_all(transport, &outbox, step, sent), count);
        CHECK_BYTES(sent, pushed, count); /* OUT-1 */
        outbox_deinit(&outbox, transport->io);
    }
    bare_destroy(transport);
}

/* A stalled follower must not exhaust memory, but its heartbeats must still be accepted. */
TEST(send_queue, refuses_bulk_before_what_is_urgent)
{
    struct transport *transport = bare_create(1 << 20);
    struct outbox outbox = outbox_empty;
    struct batch batch = batch_empty;

    /* One frame always fits. */
    CHECK_INT(push(transport, &outbox, TRANSPORT_BULK, 1000, 'a', 800), PYR_OK);
    CHECK_INT(push(transport, &outbox, TRANSPORT_BULK, 100, 'b', 1050), PYR_ERR_BUSY); /* OUT-2 */
    CHECK_INT(push(transport, &outbox, TRANSPORT_ACK, 100, 'c', 1050), PYR_OK);
    CHECK_INT(push(transport, &outbox, TRANSPORT_ACK, 100, 'd', 1050), PYR_ERR_BUSY);
    CHECK_INT(push(transport, &outbox, TRANSPORT_URGENT, 100, 'e', 1050), PYR_OK);
    CHECK_INT(outbox.count, 3);

    CHECK_INT(outbox_drop(&outbox, &batch), 3);
    outbox_deinit(&outbox, transport->io);
    bare_destroy(transport);
}

TEST(send_queue, drops_what_is_half_written_too)
{
    struct transport *transport = bare_create(1 << 20);
    struct outbox outbox = outbox_empty;
    struct batch batch = batch_empty;

    for (uint32_t i = 0; i < 12; i++) {
        CHECK_INT(push(transport, &outbox, TRANSPORT_BULK, 3000, 'a', 1 << 20), PYR_OK);
    }
    CHECK(outbox_fill(&outbox, &batch) == 36000);
    CHECK(batch_pack(&batch, &transport->pool));
    CHECK_INT(batch.span_count, BATCH_SPANS_MAX);
    CHECK(!batch_written(&batch, 3001));
    CHECK_INT(push(transport, &outbox, TRANSPORT_ACK, 100, 'b', 1 << 20), PYR_OK);

    CHECK_INT(outbox_drop(&outbox, &batch), 12);
    CHECK_INT(transport->pool.held, 0);
    outbox_deinit(&outbox, transport->io);
    bare_destroy(transport);
}
