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
static size_t stream_put(uint8_t *stream, size_t end, uint32_t count, uint8_t letter)
{
    CHECK(end + count <= STREAM_BYTES_MAX);
    put_le32(stream + end, count - INBOX_LENGTH_BYTES);
    memset(stream + end + INBOX_LENGTH_BYTES, letter, count - INBOX_LENGTH_BYTES);
    return end + count;
}

/* Simulate a read of up to @count bytes of @stream, and return the bytes read. */
static size_t stream_read_into(struct inbox *inbox, const uint8_t *stream, size_t count)
{
    struct bytes_mut spans[INBOX_SPANS_MAX];
    uint32_t span_count = inbox_spans(inbox, spans);
    size_t done = 0;

    for (uint32_t i = 0; i < span_count && done < count; i++) {
        size_t taken = spans[i].count < count - done ? spans[i].count : count - done;
        memcpy(spans[i].data, stream + done, taken);
        done += taken;
    }
    inbox_arrived(inbox, done);
    return done;
}

/* Generate up to 100 frames and heartbeats, and return their total size. */
static size_t stream_make(struct prng *prng, uint8_t *stream)
{
    size_t end = 0;
    uint32_t frame_count = (uint32_t)prng_below(prng, 100);

    for (uint32_t i = 0; i < frame_count; i++) {
        bool is_beat = prng_chance(prng, 1, 10);
        uint64_t more = prng_below(prng, prng_chance(prng, 1, 10) ? 100000 : 300);
        end = stream_put(stream, end, is_beat ? 4 : 5 + (uint32_t)more, (uint8_t)i);
    }
    return end;
}

/* Skip the heartbeats at @position, and return the start of the next frame. */
static size_t stream_skip(const uint8_t *stream, size_t position, size_t end)
{
    while (position < end && get_le32(stream + position) == 0) {
        position += INBOX_LENGTH_BYTES;
    }
    return position;
}

/* Drain @inbox, comparing its frames with @stream from @position. Return the new position. */
static size_t inbox_empty(struct inbox *inbox, const uint8_t *stream, size_t position, size_t end)
{
    struct transport_buffer *frame = NULL;
    uint64_t bytes = 0;

    while (inbox_next(inbox, LONGEST_BYTES, &frame, &bytes) == INBOX_FRAME) {
        position = stream_skip(stream, position, end);
        CHECK_BYTES(frame->data, stream + position, frame->count); /* INB-1 */
        position += frame->count;
        transport_buffer_release(frame);
    }
    return position;
}

/* Reads may end inside a length prefix or a frame, or span many frames. */
TEST(frame_reader, gives_the_frames_that_were_sent_however_the_stream_is_cut)
{
    struct transport *transport = bare_create(64 << 20);
    struct prng prng = prng_of(11, 0);
    static uint8_t stream[STREAM_BYTES_MAX];
    static struct inbox inbox;

    for (uint64_t round = 0; round < case_scale(200); round++) {
        size_t end = stream_make(&prng, stream);
        uint64_t step = 1 + prng_below(&prng, prng_chance(&prng, 1, 2) ? 200000 : 700);
        size_t position = 0;
        size_t handed_out = 0;

        inbox_init(&inbox, &transport->pool);
        while (position < end) {
            uint64_t count = 1 + prng_below(&prng, step);
            count = count < end - position ? count : end - position;
            position += stream_read_into(&inbox, stream + position, count);
            handed_out = inbox_empty(&inbox, stream, handed_out, end);
        }
        CHECK_INT(stream_skip(stream, handed_out, end), end);
        inbox_deinit(&inbox);
    }
    bare_destroy(transport);
}

/* A few bytes of input must not cause a huge allocation. */
TEST(frame_reader, judges_a_length_before_it_takes_memory)
{
    struct transport *transport = bare_create(1 << 20);
    static const uint32_t lengths[] = {LONGEST_BYTES - 3, 1U << 31, UINT32_MAX};
    static struct inbox inbox;

    for (size_t i = 0; i < sizeof lengths / sizeof lengths[0]; i++) {
        uint8_t stream[4];
        struct transport_buffer *frame = NULL;
        uint64_t bytes = 0;
        put_le32(stream, lengths[i]);
        inbox_init(&inbox, &transport->pool);
        CHECK_INT(stream_read_into(&inbox, stream, sizeof stream), 4);
        CHECK_INT(inbox_next(&inbox, LONGEST_BYTES, &frame, &bytes), INBOX_BAD); /* INB-2 TRP-2 */
        CHECK_INT(bytes, (uint64_t)lengths[i] + 4);
        CHECK_INT(transport->pool.bytes, 0);
        inbox_deinit(&inbox);
    }
    bare_destroy(transport);
}

TEST(frame_reader, goes_on_where_memory_was_missing)
{
    struct transport *transport = bare_create(8 << 10);
    static uint8_t stream[STREAM_BYTES_MAX];
    static struct inbox inbox;
    struct transport_buffer *frame = NULL;
    uint64_t bytes = 0;
    size_t end = stream_put(stream, 0, 2000, 'a');
    end = stream_put(stream, end, 100, 'b');
    struct transport_buffer *other = transport_buffer_acquire(transport, 4200);
    struct transport_buffer *another = transport_buffer_acquire(transport, 2200);

    inbox_init(&inbox, &transport->pool);
    CHECK_INT(stream_read_into(&inbox, stream, end), end);
    CHECK_INT(inbox_next(&inbox, LONGEST_BYTES, &frame, &bytes), INBOX_NO_MEMORY);
    transport_buffer_release(other);
    transport_buffer_release(another);

    CHECK_INT(inbox_next(&inbox, LONGEST_BYTES, &frame, &bytes), INBOX_FRAME);
    CHECK_INT(frame->count, 2000);
    CHECK_BYTES(frame->data, stream, 2000);
    transport_buffer_release(frame);
    CHECK_INT(inbox_next(&inbox, LONGEST_BYTES, &frame, &bytes), INBOX_FRAME);
    CHECK_INT(frame->data[50], 'b');
    transport_buffer_release(frame);
    CHECK_INT(inbox_next(&inbox, LONGEST_BYTES, &frame, &bytes), INBOX_EMPTY);
    inbox_deinit(&inbox);
    bare_destroy(transport);
}

TEST(frame_reader, has_a_large_basin_only_while_reads_are_large)
{
    struct transport *transport = bare_create(1 << 20);
    static uint8_t stream[STREAM_BYTES_MAX];
    static struct inbox inbox;
    struct transport_buffer *frame = NULL;
    uint64_t bytes = 0;
    size_t end = stream_put(stream, 0, 4, 0);
    while (end < 20000) {
        end = stream_put(stream, end, 4, 0);
    }

    inbox_init(&inbox, &transport->pool);
    size_t position = stream_read_into(&inbox, stream, end);
    CHECK_INT(position, TRANSPORT_READ_BYTES_QUIET);
    CHECK_INT(inbox_next(&inbox, LONGEST_BYTES, &frame, &bytes), INBOX_EMPTY);
    CHECK_INT(stream_read_into(&inbox, stream + position, end - position), end - position);
    CHECK(inbox.large);
    for (uint32_t i = 0; i < 100; i++) {
        CHECK_INT(inbox_next(&inbox, LONGEST_BYTES, &frame, &bytes), INBOX_EMPTY);
        CHECK_INT(stream_read_into(&inbox, stream, 4), 4);
    }
    CHECK(!inbox.large);
    inbox_deinit(&inbox);
    bare_destroy(transport);
}
