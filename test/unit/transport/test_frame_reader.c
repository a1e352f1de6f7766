/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests transport/frame_reader.c: frames are reassembled however the stream is split.
 */
#include "base/endian.h"
#include "lib/case.h"
#include "raw_socket.h"

#define STREAM_BYTES_MAX (4 << 20)
#define LONGEST_BYTES    (256 << 10)

/* Append a frame of @count bytes to the stream, which ends at @end; return its new end. */
static size_t stream_put(uint8_t *stream, size_t end, uint32_t count, uint8_t msg)
{
    CHECK(end + count <= STREAM_BYTES_MAX);
    put_le32(stream + end, count - FRAME_READER_PREFIX_BYTES);
    memset(stream + end + FRAME_READER_PREFIX_BYTES, msg, count - FRAME_READER_PREFIX_BYTES);
    return end + count;
}

/* Simulate a read of up to @count bytes of @stream, and return the bytes read. */
static size_t stream_read_into(struct frame_reader *reader, const uint8_t *stream, size_t count)
{
    struct bytes_mut spans[FRAME_READER_SPANS_MAX];
    uint32_t span_count = frame_reader_spans(reader, spans);
    size_t done = 0;

    for (uint32_t i = 0; i < span_count && done < count; i++) {
        size_t taken = spans[i].count < count - done ? spans[i].count : count - done;
        memcpy(spans[i].data, stream + done, taken);
        done += taken;
    }
    frame_reader_advance(reader, done);
    return done;
}

/* Generate up to 100 frames and heartbeats, and return their total size. */
static size_t stream_make(struct prng *prng, uint8_t *stream)
{
    size_t end = 0;
    uint32_t frame_count = (uint32_t)prng_below(prng, 100);

    for (uint32_t i = 0; i < frame_count; i++) {
        bool is_heartbeat = prng_chance(prng, 1, 10);
        uint64_t more = prng_below(prng, prng_chance(prng, 1, 10) ? 100000 : 300);
        end = stream_put(stream, end, is_heartbeat ? 4 : 5 + (uint32_t)more, (uint8_t)i);
    }
    return end;
}

/* Skip the heartbeats at @position, and return the start of the next frame. */
static size_t stream_skip(const uint8_t *stream, size_t position, size_t end)
{
    while (position < end && get_le32(stream + position) == 0) {
        position += FRAME_READER_PREFIX_BYTES;
    }
    return position;
}

/* Drain @reader, comparing its frames with @stream from @position. Return the new
 * position. */
static size_t reader_drain(struct frame_reader *reader,
                           const uint8_t *stream,
                           size_t position,
                           size_t end)
{
    struct transport_buffer *frame = nullptr;
    uint64_t bytes = 0;

    while (frame_reader_next(reader, LONGEST_BYTES, &frame, &bytes) == FRAME_READER_FRAME) {
        position = stream_skip(stream, position, end);
        CHECK_BYTES(frame->data, stream + position, frame->count); /* INB-1 */
        position += frame->count;
        transport_buffer_release(frame);
    }
    return position;
}

/* Reads may end inside a length prefix or a frame, or span many frames. */
TEST(frame_reader, reassembles_frames_from_any_split)
{
    struct transport *transport = bare_create(96 << 20);
    struct prng prng = prng_of(case_seed(11), 0);
    static uint8_t stream[STREAM_BYTES_MAX];
    static struct frame_reader reader;

    for (uint64_t round = 0; round < case_scale(200); round++) {
        size_t end = stream_make(&prng, stream);
        uint64_t step = 1 + prng_below(&prng, prng_chance(&prng, 1, 2) ? 200000 : 700);
        size_t position = 0;
        size_t handed_out = 0;

        frame_reader_init(&reader, &transport->lanes[0].pool);
        while (position < end) {
            uint64_t count = 1 + prng_below(&prng, step);
            count = count < end - position ? count : end - position;
            position += stream_read_into(&reader, stream + position, count);
            handed_out = reader_drain(&reader, stream, handed_out, end);
        }
        CHECK_INT(stream_skip(stream, handed_out, end), end);
        frame_reader_deinit(&reader);
    }
    bare_destroy(transport);
}

/* A few bytes of input must not cause a huge allocation. */
TEST(frame_reader, validates_prefix_before_allocating)
{
    struct transport *transport = bare_create(1 << 20);
    static const uint32_t lengths[] = {LONGEST_BYTES - 3, 1U << 31, UINT32_MAX};
    static struct frame_reader reader;

    for (size_t i = 0; i < sizeof lengths / sizeof lengths[0]; i++) {
        uint8_t stream[4];
        struct transport_buffer *frame = nullptr;
        uint64_t bytes = 0;
        put_le32(stream, lengths[i]);
        frame_reader_init(&reader, &transport->lanes[0].pool);
        CHECK_INT(stream_read_into(&reader, stream, sizeof stream), 4);
        CHECK_INT(frame_reader_next(&reader, LONGEST_BYTES, &frame, &bytes),
                  FRAME_READER_TOO_LONG); /* INB-2 TRP-2 */
        CHECK_INT(bytes, (uint64_t)lengths[i] + 4);
        CHECK_INT(transport->budget.bytes, 0);
        frame_reader_deinit(&reader);
    }
    bare_destroy(transport);
}

TEST(frame_reader, resumes_after_out_of_memory)
{
    struct transport *transport = bare_create(8 << 10);
    static uint8_t stream[STREAM_BYTES_MAX];
    static struct frame_reader reader;
    struct transport_buffer *frame = nullptr;
    uint64_t bytes = 0;
    size_t end = stream_put(stream, 0, 2000, 'a');
    end = stream_put(stream, end, 100, 'b');
    struct transport_buffer *other = transport_buffer_acquire(transport, 4200);
    struct transport_buffer *another = transport_buffer_acquire(transport, 2200);

    frame_reader_init(&reader, &transport->lanes[0].pool);
    CHECK_INT(stream_read_into(&reader, stream, end), end);
    CHECK_INT(frame_reader_next(&reader, LONGEST_BYTES, &frame, &bytes), FRAME_READER_NO_MEMORY);
    transport_buffer_release(other);
    transport_buffer_release(another);

    CHECK_INT(frame_reader_next(&reader, LONGEST_BYTES, &frame, &bytes), FRAME_READER_FRAME);
    CHECK_INT(frame->count, 2000);
    CHECK_BYTES(frame->data, stream, 2000);
    transport_buffer_release(frame);
    CHECK_INT(frame_reader_next(&reader, LONGEST_BYTES, &frame, &bytes), FRAME_READER_FRAME);
    CHECK_INT(frame->data[50], 'b');
    transport_buffer_release(frame);
    CHECK_INT(frame_reader_next(&reader, LONGEST_BYTES, &frame, &bytes), FRAME_READER_EMPTY);
    frame_reader_deinit(&reader);
    bare_destroy(transport);
}

TEST(frame_reader, keeps_large_buffer_only_while_reads_are_large)
{
    struct transport *transport = bare_create(1 << 20);
    static uint8_t stream[STREAM_BYTES_MAX];
    static struct frame_reader reader;
    struct transport_buffer *frame = nullptr;
    uint64_t bytes = 0;
    size_t end = stream_put(stream, 0, 4, 0);
    while (end < 20000) {
        end = stream_put(stream, end, 4, 0);
    }

    frame_reader_init(&reader, &transport->lanes[0].pool);
    size_t position = stream_read_into(&reader, stream, end);
    CHECK_INT(position, TRANSPORT_READ_BYTES_QUIET);
    CHECK_INT(frame_reader_next(&reader, LONGEST_BYTES, &frame, &bytes), FRAME_READER_EMPTY);
    CHECK_INT(stream_read_into(&reader, stream + position, end - position), end - position);
    CHECK(reader.large);
    for (uint32_t i = 0; i < 100; i++) {
        CHECK_INT(frame_reader_next(&reader, LONGEST_BYTES, &frame, &bytes), FRAME_READER_EMPTY);
        CHECK_INT(stream_read_into(&reader, stream, 4), 4);
    }
    CHECK(!reader.large);
    frame_reader_deinit(&reader);
    bare_destroy(transport);
}
