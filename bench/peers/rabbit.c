/* SPDX-License-Identifier: Apache-2.0 */
/*
 * RabbitMQ stream protocol client: publishes with a confirmation per record, and reads whole
 * chunks, touching each record.
 *
 * Reference: https://github.com/rabbitmq/rabbitmq-server, deps/rabbitmq_stream/docs/PROTOCOL.adoc
 */
#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "peers/stream.h"

enum {
    KEY_DECLARE = 0x01,
    KEY_PUBLISH = 0x02,
    KEY_CONFIRM = 0x03,
    KEY_PUBLISH_ERROR = 0x04,
    KEY_SUBSCRIBE = 0x07,
    KEY_DELIVER = 0x08,
    KEY_CREDIT = 0x09,
    KEY_CREATE = 0x0d,
    KEY_PROPERTIES = 0x11,
    KEY_HANDSHAKE = 0x12,
    KEY_AUTHENTICATE = 0x13,
    KEY_TUNE = 0x14,
    KEY_OPEN = 0x15,
    KEY_RESPONSE = 0x8000,
    CODE_OK = 1,
    FRAME_BYTES_MAX = 1 << 20,
    FRAME_RECORDS = 100,
    CREDIT = 10, /* Chunks in flight. */
    CHUNK_HEAD = 48,
    CHUNK_RECORDS_AT = 2,
    SMALL_BYTES = 256,
};

/* A small frame being built. */
struct frame {
    uint8_t data[SMALL_BYTES];
    size_t bytes;
};

static void put8(struct frame *frame, uint8_t value)
{
    ASSERT(frame->bytes < sizeof frame->data);
    frame->data[frame->bytes++] = value;
}

static void put16(struct frame *frame, uint16_t value)
{
    put_be16(frame->data + frame->bytes, value);
    frame->bytes += sizeof value;
    ASSERT(frame->bytes <= sizeof frame->data);
}

static void put32(struct frame *frame, uint32_t value)
{
    put_be32(frame->data + frame->bytes, value);
    frame->bytes += sizeof value;
    ASSERT(frame->bytes <= sizeof frame->data);
}

static void put_text(struct frame *frame, const char *text)
{
    size_t bytes = strlen(text);
    put16(frame, (uint16_t)bytes);
    ASSERT(frame->bytes + bytes <= sizeof frame->data);
    memcpy(frame->data + frame->bytes, text, bytes);
    frame->bytes += bytes;
}

/* Start a frame. Requests get a constant correlation id. */
static struct frame frame_of(uint16_t key, bool is_request)
{
    struct frame frame = {.bytes = sizeof(uint32_t)};
    put16(&frame, key);
    put16(&frame, 1); /* Version. */
    if (is_request) {
        put32(&frame, 1);
    }
    return frame;
}

static void frame_send(const struct stream_link *link, struct frame *frame)
{
    ASSERT(frame->bytes > sizeof(uint32_t));
    put_be32(frame->data, (uint32_t)(frame->bytes - sizeof(uint32_t)));
    stream_send(link, frame->data, frame->bytes);
}

/* Consume the next frame and return it without its length. It is valid until the next receive. */
static struct bytes frame_take(struct stream_link *link)
{
    size_t bytes = get_be32(stream_need(link, sizeof(uint32_t)).data);
    struct bytes received = stream_need(link, sizeof(uint32_t) + bytes);
    ASSERT(bytes >= sizeof(uint32_t));
    link->used += sizeof(uint32_t) + bytes;
    return (struct bytes){received.data + sizeof(uint32_t), bytes};
}

/* Wait for the response to @key, and exit unless it is OK. */
static void expect(struct stream_link *link, uint16_t key)
{
    struct bytes frame = frame_take(link);
    while (get_be16(frame.data) != (key | KEY_RESPONSE)) {
        frame = frame_take(link);
    }
    ASSERT(frame.count >= 10);
    if (get_be16(frame.data + 8) != CODE_OK) {
        bench_fail("rabbit: request %u was refused: %u", key, get_be16(frame.data + 8));
    }
}

static void greet(struct stream_link *link)
{
    static const char secret[] = "\0guest\0guest";
    struct frame frame = frame_of(KEY_PROPERTIES, true);
    put32(&frame, 0);
    frame_send(link, &frame);
    expect(link, KEY_PROPERTIES);
    frame = frame_of(KEY_HANDSHAKE, true);
    frame_send(link, &frame);
    expect(link, KEY_HANDSHAKE);
    frame = frame_of(KEY_AUTHENTICATE, true);
    put_text(&frame, "PLAIN");
    put32(&frame, sizeof secret - 1);
    memcpy(frame.data + frame.bytes, secret, sizeof secret - 1);
    frame.bytes += sizeof secret - 1;
    frame_send(link, &frame);
    expect(link, KEY_AUTHENTICATE);
    while (get_be16(frame_take(link).data) != KEY_TUNE) {
    }
    frame = frame_of(KEY_TUNE, false);
    put32(&frame, FRAME_BYTES_MAX);
    put32(&frame, 0); /* Disable heartbeats. */
    frame_send(link, &frame);
    frame = frame_of(KEY_OPEN, true);
    put_text(&frame, "/");
    frame_send(link, &frame);
    expect(link, KEY_OPEN);
}

static void create(struct stream_link *link)
{
    struct frame frame = frame_of(KEY_CREATE, true);
    put_text(&frame, "s");
    put32(&frame, 0);
    frame_send(link, &frame);
    expect(link, KEY_CREATE);
}

static void declare(struct stream_link *link)
{
    struct frame frame = frame_of(KEY_DECLARE, true);
    put8(&frame, 1);
    put_text(&frame, "");
    put_text(&frame, "s");
    frame_send(link, &frame);
    expect(link, KEY_DECLARE);
}

/* A frame: length, key, version, publisher, count; then a number, a length and a value each. */
static size_t put(struct stream_link *link, uint8_t *out, uint64_t first, uint32_t count)
{
    uint8_t *at = out;
    ASSERT(link->fd >= 0);
    for (uint32_t done = 0; done < count;) {
        uint32_t records = count - done < FRAME_RECORDS ? count - done : FRAME_RECORDS;
        uint8_t *begin = at;
        put_be16(at + 4, KEY_PUBLISH);
        put_be16(at + 6, 1);
        at[8] = 1;
        put_be32(at + 9, records);
        at += 13;
        for (uint32_t index = 0; index < records; index++) {
            put_be64(at, first + done + index);
            put_be32(at + 8, STREAM_VALUE_BYTES);
            memcpy(at + 12, stream_value(), STREAM_VALUE_BYTES);
            at += 12 + STREAM_VALUE_BYTES;
        }
        put_be32(begin, (uint32_t)(at - begin - 4));
        done += records;
    }
    return (size_t)(at - out);
}

static size_t take(struct stream_link *link, struct bytes responses, uint32_t *ret_acked)
{
    if (responses.count < sizeof(uint32_t)) {
        return 0;
    }
    size_t bytes = sizeof(uint32_t) + get_be32(responses.data);
    if (bytes > responses.count) {
        return 0;
    }
    uint16_t key = get_be16(responses.data + 4);
    if (key == KEY_PUBLISH_ERROR) {
        bench_fail("rabbit, connection %u: a record was refused", link->number);
    }
    if (key == KEY_CONFIRM) {
        *ret_acked = get_be32(responses.data + 9);
    }
    return bytes;
}

/* Touch each record in @chunk, and return the total size of the values. */
static uint64_t chunk_read(struct bytes chunk, uint64_t *ret_records)
{
    uint64_t bytes = 0;
    uint32_t records = get_be16(chunk.data + CHUNK_RECORDS_AT);
    const uint8_t *at = chunk.data + CHUNK_HEAD;
    for (uint32_t index = 0; index < records; index++) {
        uint32_t value = get_be32(at);
        at += sizeof value + value;
        bench_use(at[-1]);
        bytes += value;
    }
    ASSERT(at <= chunk.data + chunk.count);
    *ret_records = records;
    return bytes;
}

static uint64_t stream_read(struct stream_link *link, uint64_t count)
{
    struct frame frame = frame_of(KEY_SUBSCRIBE, true);
    put8(&frame, 1);
    put_text(&frame, "s");
    put16(&frame, 1); /* Start at the first record. */
    put16(&frame, CREDIT);
    put32(&frame, 0);
    frame_send(link, &frame);
    uint64_t bytes = 0;
    for (uint64_t done = 0; done < count;) {
        struct bytes received = frame_take(link);
        if (get_be16(received.data) != KEY_DELIVER) {
            continue;
        }
        uint64_t records = 0;
        uint64_t more = chunk_read((struct bytes){received.data + 5, received.count - 5}, &records);
        bytes += more;
        done += records;
        frame = frame_of(KEY_CREDIT, false);
        put8(&frame, 1);
        put16(&frame, 1);
        frame_send(link, &frame);
    }
    return bytes;
}

const struct stream_peer stream_rabbit = {.name = "rabbit",
                                          .handshake = greet,
                                          .create = create,
                                          .declare = declare,
                                          .put = put,
                                          .parse_response = take,
                                          .read = stream_read};
