/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests header parsing in wire/frame.c.
 */
#include "base/endian.h"
#include "lib/case.h"
#include "wire/messages.h"

enum { DATA_BYTES = 256, AT_FIELD_BYTES = 24 };

static uint8_t data[DATA_BYTES];

/* Encode a client PING into `data`. */
static struct bytes ping_make(void)
{
    const struct wire_message message = {.kind = WIRE_PING,
                                         .version = 1,
                                         .shard = 3,
                                         .correlation = 7,
                                         .as.ping = {.sent_ns = 9}};
    size_t bytes = 0;
    CHECK_INT(wire_encode(&message, (struct bytes_mut){data, sizeof data}, &bytes, nullptr),
              PYR_OK);
    return (struct bytes){data, bytes};
}

TEST(frame_peek, needs_only_the_header)
{
    struct bytes frame = ping_make();
    struct frame_header header;

    enum pyr_err err =
        frame_peek((struct bytes){data, FRAME_HEADER_BYTES}, FRAME_BYTES_MAX, &header, nullptr);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(header.bytes, frame.count);
    CHECK_INT(header.field_bytes, sizeof(uint64_t));
    CHECK_INT(header.kind, WIRE_PING);
    CHECK_INT(header.shard, 3);
    CHECK_INT(header.correlation, 7);
}

/* A forged length must be rejected before memory is allocated. */
TEST(frame_peek, rejects_frames_above_the_limit)
{
    struct bytes frame = ping_make();
    struct frame_header header;
    uint32_t bytes = (uint32_t)frame.count;

    CHECK_INT(frame_peek(frame, bytes, &header, nullptr), PYR_OK);
    CHECK_INT(frame_peek(frame, bytes - 1, &header, nullptr), PYR_ERR_TOO_LARGE);
    put_le32(data, UINT32_MAX);
    CHECK_INT(frame_peek(frame, FRAME_BYTES_MAX, &header, nullptr), PYR_ERR_TOO_LARGE);
}

/* WIR-1: inconsistent sizes are rejected before they are used. */
TEST(frame_peek, rejects_inconsistent_byte_counts)
{
    struct frame_header header;
    struct bytes frame = ping_make();
    put_le32(data + AT_FIELD_BYTES, (uint32_t)frame.count);
    CHECK_INT(frame_peek(frame, FRAME_BYTES_MAX, &header, nullptr), PYR_ERR_CORRUPT);

    frame = ping_make();
    put_le32(data, FRAME_HEADER_BYTES - sizeof(uint32_t) - 1);
    put_le32(data + AT_FIELD_BYTES, 0);
    CHECK_INT(frame_peek(frame, FRAME_BYTES_MAX, &header, nullptr), PYR_ERR_CORRUPT);

    static const struct {
        uint8_t at, value;
    } cases[] = {{4, 0}, {5, 2}, {5, 0x80}};

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        frame = ping_make();
        data[cases[index].at] = cases[index].value;
        CHECK_INT(frame_peek(frame, FRAME_BYTES_MAX, &header, nullptr), PYR_ERR_CORRUPT);
    }
}

/* HTTP and TLS clients may connect to the wrong port. */
TEST(frame_peek, refuses_other_protocols)
{
    static const char *const greetings[] = {"GET / HTTP/1.1\r\nHost: localhost:9192\r\n\r\n",
                                            "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03........."
                                            "................"};
    struct frame_header header;

    for (size_t index = 0; index < sizeof greetings / sizeof greetings[0]; index++) {
        struct bytes handshake = {(const uint8_t *)greetings[index], FRAME_HEADER_BYTES};
        CHECK(frame_peek(handshake, FRAME_BYTES_MAX, &header, nullptr) != PYR_OK);
    }
}
