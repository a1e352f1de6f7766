/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests wire/encode.c and wire/decode.c: round trips of all messages, and invalid input.
 */
#include "generate.h"
#include "lib/case.h"
#include "wire/schema.h"

enum {
    ROOM_BYTES = 1 << 20,
    ROUNDS = 200,
    KINDS_END = 256,
    FLIPS = 100000,
    AT_VERSION = 4,
    AT_KIND = 6
};

static uint64_t drawn_room[ROOM_BYTES / sizeof(uint64_t)];
static uint64_t read_room[ROOM_BYTES / sizeof(uint64_t)];
static uint8_t frame_data[ROOM_BYTES];

/* Encode @message with its payload into frame_data. */
static struct bytes encode(const struct wire_message *message)
{
    size_t bytes = 0;
    enum pyr_err err =
        wire_encode(message, (struct bytes_mut){frame_data, sizeof frame_data}, &bytes, NULL);
    CHECK_INT(err, PYR_OK);
    CHECK_INT(bytes, wire_head_bytes(message));
    if (message->payload.count > 0) {
        memcpy(frame_data + bytes, message->payload.data, message->payload.count);
    }
    return (struct bytes){frame_data, bytes + message->payload.count};
}

/* WIR-3: every kind round-trips in every version. */
TEST(wire_messages, come_back_as_they_went)
{
    uint32_t kinds = 0;
    for (uint32_t kind = 0; kind < KINDS_END; kind++) {
        const struct wire_kind_row *row = wire_kind_row(kind);
        kinds += row != NULL;
        for (uint32_t round = 0; row && round < ROUNDS; round++) {
            struct prng prng = prng_of(round, kind);
            uint8_t version = (uint8_t)prng_between(&prng, row->since, WIRE_VERSION);
            struct wire_room room = {(uint8_t *)drawn_room, sizeof drawn_room, 0};
            struct wire_message message;
            draw_message(&prng, kind, version, &room, &message);

            struct bytes frame = encode(&message);
            struct wire_room space = {(uint8_t *)read_room, sizeof read_room, 0};
            struct wire_message heard;
            enum pyr_err err = wire_decode(frame, &space, &heard, NULL);

            CHECK_INT(err, PYR_OK);
            CHECK(draw_equal(&message, &heard, version));
            CHECK_INT(heard.version, version);
            CHECK_INT(heard.shard, message.shard);
            CHECK_INT(heard.correlation, message.correlation);
            CHECK(bytes_equal(heard.payload, message.payload));
            CHECK_INT(heard.sender.run, message.sender.run);
            CHECK_INT(heard.sender.incarnation, message.sender.incarnation);
            CHECK_INT(heard.sender.node.value, message.sender.node.value);
            CHECK_BYTES(&heard.sender.cluster, &message.sender.cluster, sizeof(struct wire_uuid));
            CHECK(storage_id_equal(&heard.sender.storage, &message.sender.storage));
            CHECK(space.used <= frame.count * WIRE_ROOM_FACTOR);
        }
    }
    CHECK(kinds > 40);
}

/* Check that re-encoding @heard yields exactly @frame. */
static void check_same_again(struct bytes frame, const struct wire_message *heard)
{
    static uint8_t again[ROOM_BYTES];
    size_t bytes = 0;
    enum pyr_err err = wire_encode(heard, (struct bytes_mut){again, sizeof again}, &bytes, NULL);
    CHECK_INT(err, PYR_OK);
    CHECK_INT(bytes + heard->payload.count, frame.count);
    CHECK_BYTES(again, frame.data, bytes);
}

/* The payload is excluded, because batches have their own checksums. */
TEST(wire_decode, refuses_each_flip_and_each_end)
{
    for (uint32_t kind = 0; kind < KINDS_END; kind++) {
        if (!wire_kind_row(kind)) {
            continue;
        }
        struct prng prng = prng_of(1, kind);
        struct wire_room room = {(uint8_t *)drawn_room, sizeof drawn_room, 0};
        struct wire_message message;
        draw_message(&prng, kind, WIRE_VERSION, &room, &message);
        struct bytes frame = encode(&message);
        struct wire_room space = {(uint8_t *)read_room, sizeof read_room, 0};
        size_t head = frame.count - message.payload.count;

        for (size_t bit = 0; bit < head * 8; bit++) {
            frame_data[bit / 8] ^= (uint8_t)(1U << bit % 8);
            CHECK(wire_decode(frame, &space, &message, NULL) != PYR_OK);
            frame_data[bit / 8] ^= (uint8_t)(1U << bit % 8);
        }
        for (size_t count = 0; count < frame.count; count++) {
            struct bytes early = {frame.data, count};
            CHECK_INT(wire_decode(early, &space, &message, NULL), PYR_ERR_CORRUPT);
        }
        CHECK_INT(wire_decode(frame, &space, &message, NULL), PYR_OK);
    }
}

/* WIR-4: corrupt fields with a valid checksum yield either a valid message or an error that names
 * the kind. */
TEST(wire_decode, takes_anything_with_a_good_checksum_as_message_or_error)
{
    uint32_t taken = 0;
    uint32_t refused = 0;
    for (uint64_t seed = 0; seed < case_scale(FLIPS); seed++) {
        struct prng prng = prng_of(seed, 0);
        uint32_t kind = (uint32_t)prng_below(&prng, KINDS_END);
        if (!wire_kind_row(kind)) {
            continue;
        }
        struct wire_room room = {(uint8_t *)drawn_room, sizeof drawn_room, 0};
        struct wire_message message;
        draw_message(&prng, kind, WIRE_VERSION, &room, &message);
        struct bytes frame = encode(&message);
        frame_data[FRAME_HEADER_BYTES + prng_below(&prng, frame.count - FRAME_HEADER_BYTES)] ^=
            (uint8_t)(1U << prng_below(&prng, 8));
        draw_seal((struct bytes_mut){frame_data, frame.count});
        struct wire_room space = {(uint8_t *)read_room, frame.count * WIRE_ROOM_FACTOR, 0};
        struct pyr_error error = {0};

        enum pyr_err err = wire_decode(frame, &space, &message, &error);

        CHECK(space.used <= space.bytes);
        if (err == PYR_OK) {
            taken++;
            check_same_again(frame, &message);
        } else {
            refused++;
            CHECK_INT(err, PYR_ERR_CORRUPT);
            CHECK(strstr(error.message, wire_kind_name(kind)));
        }
    }
    CHECK(taken > 0);
    CHECK(refused > 0);
}

/* Distinct errors let a newer peer fall back to a common version. */
TEST(wire_decode, names_versions_and_kinds_that_it_does_not_know)
{
    const struct wire_message message = {.kind = WIRE_PING, .version = 1};
    struct bytes frame = encode(&message);
    struct bytes_mut changed = {frame_data, frame.count};
    struct wire_room room = {(uint8_t *)read_room, sizeof read_room, 0};
    struct wire_message heard;
    struct pyr_error error;

    frame_data[AT_VERSION] = WIRE_VERSION + 1;
    draw_seal(changed);
    CHECK_INT(wire_decode(frame, &room, &heard, &error), PYR_ERR_VERSION);

    frame_data[AT_VERSION] = 1;
    frame_data[AT_KIND] = 250;
    draw_seal(changed);
    CHECK_INT(wire_decode(frame, &room, &heard, &error), PYR_ERR_UNSUPPORTED);
    CHECK_TEXT(error.message, "unknown message kind 250");
}

/* Implementations in other languages could interpret a flag of 2 differently. */
TEST(wire_decode, refuses_flags_that_are_neither_0_nor_1)
{
    const struct wire_message message = {.kind = WIRE_VOTE_ANSWER, .version = 1};
    struct bytes frame = encode(&message);
    struct wire_room room = {(uint8_t *)read_room, sizeof read_room, 0};
    struct wire_message heard;
    struct pyr_error error;

    frame_data[frame.count - 1] = 2;
    draw_seal((struct bytes_mut){frame_data, frame.count});

    CHECK_INT(wire_decode(frame, &room, &heard, &error), PYR_ERR_CORRUPT);
    CHECK_TEXT(error.message, "VOTE_ANSWER: is_removed: corrupt data at 33 of 34 bytes");
}

/* A peer message without a sender is invalid. */
TEST(wire_decode, refuses_a_client_that_says_it_is_a_node)
{
    const struct wire_message ping = {.kind = WIRE_PING, .version = 1};
    struct bytes frame = encode(&ping);
    struct wire_room room = {(uint8_t *)read_room, sizeof read_room, 0};
    struct wire_message heard;

    frame_data[AT_KIND] = WIRE_PEER_PING;
    draw_seal((struct bytes_mut){frame_data, frame.count});

    CHECK_INT(wire_decode(frame, &room, &heard, NULL), PYR_ERR_CORRUPT);
}

TEST(wire_encode, refuses_what_nobody_could_read)
{
    static char name[TOPIC_NAME_BYTES_MAX + 2];
    memset(name, 'n', sizeof name - 1);
    struct wire_message message = {.kind = WIRE_TOPIC_CREATE,
                                   .version = 1,
                                   .as.topic_create = {.name = bytes_of_text(name)}};
    struct bytes_mut out = {frame_data, sizeof frame_data};
    size_t bytes = 0;
    struct pyr_error error;

    CHECK_INT(wire_encode(&message, out, &bytes, &error), PYR_ERR_TOO_LARGE);
    CHECK_TEXT(error.message, "TOPIC_CREATE: name: length 250 exceeds the limit of 249");

    message.as.topic_create.name.count--;
    CHECK_INT(wire_encode(&message, out, &bytes, NULL), PYR_OK);
    out.count = bytes - 1;
    CHECK_INT(wire_encode(&message, out, &bytes, NULL), PYR_ERR_TOO_LARGE);

    out.count = sizeof frame_data;
    message.payload = bytes_of_text("batches");
    CHECK_INT(wire_encode(&message, out, &bytes, NULL), PYR_ERR_INVALID);

    message.payload.count = 0;
    message.version = WIRE_VERSION + 1;
    CHECK_INT(wire_encode(&message, out, &bytes, NULL), PYR_ERR_VERSION);
}

TEST(wire_decode, says_when_the_room_is_too_small)
{
    const struct wire_topic_name topics[3] = {{bytes_of_text("a")}, {bytes_of_text("b")}};
    const struct wire_message message = {.kind = WIRE_METADATA,
                                         .version = 1,
                                         .as.metadata = {.topics = topics, .topic_count = 3}};
    struct bytes frame = encode(&message);
    struct wire_room room = {(uint8_t *)read_room, sizeof topics, 0};
    struct wire_message heard;

    CHECK_INT(wire_decode(frame, &room, &heard, NULL), PYR_OK);
    CHECK_INT(wire_decode(frame, &room, &heard, NULL), PYR_ERR_TOO_LARGE);
}
