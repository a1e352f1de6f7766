/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests wire/encode.c and wire/decode.c: round trips of all messages, and invalid input.
 */
#include "generate.h"
#include "lib/case.h"
#include "wire/schema.h"

enum {
    SPACE_BYTES = 1 << 20,
    ROUNDS = 200,
    KINDS_END = 256,
    FLIPS = 100000,
    AT_VERSION = 4,
    AT_KIND = 6
};

static uint64_t drawn_space[SPACE_BYTES / sizeof(uint64_t)];
static uint64_t read_space[SPACE_BYTES / sizeof(uint64_t)];
static uint8_t frame_data[SPACE_BYTES];

/* Encode @message with its payload into frame_data. */
static struct bytes encode(const struct wire_message *message)
{
    size_t bytes = 0;
    enum pyr_err err =
        wire_encode(message, (struct bytes_mut){frame_data, sizeof frame_data}, &bytes, nullptr);
    CHECK_INT(err, PYR_OK);
    CHECK_INT(bytes, wire_head_bytes(message));
    if (message->payload.count > 0) {
        memcpy(frame_data + bytes, message->payload.data, message->payload.count);
    }
    return (struct bytes){frame_data, bytes + message->payload.count};
}

/* WIR-3: every kind round-trips in every version. */
TEST(wire_messages, round_trip)
{
    uint32_t kinds = 0;
    for (uint32_t kind = 0; kind < KINDS_END; kind++) {
        const struct wire_kind_row *row = wire_kind_row(kind);
        kinds += row != nullptr;
        for (uint32_t round = 0; row && round < ROUNDS; round++) {
            struct prng prng = prng_of(case_seed(round), kind);
            uint8_t version =
                (uint8_t)prng_between(&prng, MAX(row->since, WIRE_VERSION_MIN), WIRE_VERSION);
            struct wire_arena arena = {(uint8_t *)drawn_space, sizeof drawn_space, 0};
            struct wire_message message;
            random_message(&prng, kind, version, &arena, &message);

            struct bytes frame = encode(&message);
            struct wire_arena space = {(uint8_t *)read_space, sizeof read_space, 0};
            struct wire_message decoded;
            enum pyr_err err = wire_decode(frame, &space, &decoded, nullptr);

            CHECK_INT(err, PYR_OK);
            CHECK(messages_equal(&message, &decoded, version));
            CHECK_INT(decoded.version, version);
            CHECK_INT(decoded.shard, message.shard);
            CHECK_INT(decoded.correlation, message.correlation);
            CHECK(bytes_equal(decoded.payload, message.payload));
            CHECK_INT(decoded.sender.boot_id, message.sender.boot_id);
            CHECK_INT(decoded.sender.incarnation, message.sender.incarnation);
            CHECK_INT(decoded.sender.node.value, message.sender.node.value);
            CHECK_BYTES(&decoded.sender.cluster, &message.sender.cluster, sizeof(struct wire_uuid));
            CHECK(storage_id_equal(&decoded.sender.storage, &message.sender.storage));
            CHECK(space.used <= frame.count * WIRE_ARENA_FACTOR);
        }
    }
    CHECK(kinds > 40);
}

/* Check that re-encoding @decoded yields exactly @frame. */
static void check_reencoding(struct bytes frame, const struct wire_message *decoded)
{
    static uint8_t again[SPACE_BYTES];
    size_t bytes = 0;
    enum pyr_err err =
        wire_encode(decoded, (struct bytes_mut){again, sizeof again}, &bytes, nullptr);
    CHECK_INT(err, PYR_OK);
    CHECK_INT(bytes + decoded->payload.count, frame.count);
    CHECK_BYTES(again, frame.data, bytes);
}

/* The payload is excluded, because batches have their own checksums. */
TEST(wire_decode, rejects_every_bit_flip_and_truncation)
{
    for (uint32_t kind = 0; kind < KINDS_END; kind++) {
        if (!wire_kind_row(kind)) {
            continue;
        }
        struct prng prng = prng_of(case_seed(1), kind);
        struct wire_arena arena = {(uint8_t *)drawn_space, sizeof drawn_space, 0};
        struct wire_message message;
        random_message(&prng, kind, WIRE_VERSION, &arena, &message);
        struct bytes frame = encode(&message);
        struct wire_arena space = {(uint8_t *)read_space, sizeof read_space, 0};
        size_t head = frame.count - message.payload.count;

        for (size_t bit = 0; bit < head * 8; bit++) {
            frame_data[bit / 8] ^= (uint8_t)(1U << bit % 8);
            CHECK(wire_decode(frame, &space, &message, nullptr) != PYR_OK);
            frame_data[bit / 8] ^= (uint8_t)(1U << bit % 8);
        }
        for (size_t count = 0; count < frame.count; count++) {
            struct bytes early = {frame.data, count};
            CHECK_INT(wire_decode(early, &space, &message, nullptr), PYR_ERR_CORRUPT);
        }
        CHECK_INT(wire_decode(frame, &space, &message, nullptr), PYR_OK);
    }
}

/* WIR-4: corrupt fields with a valid checksum yield either a valid message or an error that names
 * the kind. */
TEST(wire_decode, survives_corrupt_fields_with_a_valid_checksum)
{
    uint32_t taken = 0;
    uint32_t refused = 0;
    for (uint64_t seed = 0; seed < case_scale(FLIPS); seed++) {
        struct prng prng = prng_of(case_seed(seed), 0);
        uint32_t kind = (uint32_t)prng_below(&prng, KINDS_END);
        if (!wire_kind_row(kind)) {
            continue;
        }
        struct wire_arena arena = {(uint8_t *)drawn_space, sizeof drawn_space, 0};
        struct wire_message message;
        random_message(&prng, kind, WIRE_VERSION, &arena, &message);
        struct bytes frame = encode(&message);
        frame_data[FRAME_HEADER_BYTES + prng_below(&prng, frame.count - FRAME_HEADER_BYTES)] ^=
            (uint8_t)(1U << prng_below(&prng, 8));
        fix_checksum((struct bytes_mut){frame_data, frame.count});
        struct wire_arena space = {(uint8_t *)read_space, frame.count * WIRE_ARENA_FACTOR, 0};
        struct pyr_error error = {0};

        enum pyr_err err = wire_decode(frame, &space, &message, &error);

        CHECK(space.used <= space.bytes);
        if (err == PYR_OK) {
            taken++;
            check_reencoding(frame, &message);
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
TEST(wire_decode, reports_unknown_versions_and_kinds)
{
    const struct wire_message message = {.kind = WIRE_PING, .version = 1};
    struct bytes frame = encode(&message);
    struct bytes_mut changed = {frame_data, frame.count};
    struct wire_arena arena = {(uint8_t *)read_space, sizeof read_space, 0};
    struct wire_message decoded;
    struct pyr_error error;

    frame_data[AT_VERSION] = WIRE_VERSION + 1;
    fix_checksum(changed);
    CHECK_INT(wire_decode(frame, &arena, &decoded, &error), PYR_ERR_VERSION);

    frame_data[AT_VERSION] = 1;
    frame_data[AT_KIND] = 250;
    fix_checksum(changed);
    CHECK_INT(wire_decode(frame, &arena, &decoded, &error), PYR_ERR_UNSUPPORTED);
    CHECK_TEXT(error.message, "unknown message kind 250");
}

/* Implementations in other languages could interpret a flag of 2 differently. */
TEST(wire_decode, refuses_flags_that_are_neither_0_nor_1)
{
    const struct wire_message message = {.kind = WIRE_VOTE_RESPONSE, .version = 1};
    struct bytes frame = encode(&message);
    struct wire_arena arena = {(uint8_t *)read_space, sizeof read_space, 0};
    struct wire_message decoded;
    struct pyr_error error;

    frame_data[frame.count - 1] = 2;
    fix_checksum((struct bytes_mut){frame_data, frame.count});

    CHECK_INT(wire_decode(frame, &arena, &decoded, &error), PYR_ERR_CORRUPT);
    CHECK_TEXT(error.message, "VOTE_RESPONSE: is_margin: corrupt data at 42 of 43 bytes");
}

/* A peer message without a sender is invalid. */
TEST(wire_decode, rejects_a_peer_kind_without_sender)
{
    const struct wire_message ping = {.kind = WIRE_PING, .version = 1};
    struct bytes frame = encode(&ping);
    struct wire_arena arena = {(uint8_t *)read_space, sizeof read_space, 0};
    struct wire_message decoded;

    frame_data[AT_KIND] = WIRE_PEER_PING;
    fix_checksum((struct bytes_mut){frame_data, frame.count});

    CHECK_INT(wire_decode(frame, &arena, &decoded, nullptr), PYR_ERR_CORRUPT);
}

TEST(wire_encode, rejects_invalid_messages)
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
    CHECK_INT(wire_encode(&message, out, &bytes, nullptr), PYR_OK);
    out.count = bytes - 1;
    CHECK_INT(wire_encode(&message, out, &bytes, nullptr), PYR_ERR_TOO_LARGE);

    out.count = sizeof frame_data;
    message.payload = bytes_of_text("batches");
    CHECK_INT(wire_encode(&message, out, &bytes, nullptr), PYR_ERR_INVALID);

    message.payload.count = 0;
    message.version = WIRE_VERSION + 1;
    CHECK_INT(wire_encode(&message, out, &bytes, nullptr), PYR_ERR_VERSION);
}

TEST(wire_decode, fails_when_the_arena_is_too_small)
{
    const struct wire_topic_name topics[3] = {{bytes_of_text("a")}, {bytes_of_text("b")}};
    const struct wire_message message = {.kind = WIRE_METADATA,
                                         .version = 1,
                                         .as.metadata = {.topics = topics, .topic_count = 3}};
    struct bytes frame = encode(&message);
    struct wire_arena arena = {(uint8_t *)read_space, sizeof topics, 0};
    struct wire_message decoded;

    CHECK_INT(wire_decode(frame, &arena, &decoded, nullptr), PYR_OK);
    CHECK_INT(wire_decode(frame, &arena, &decoded, nullptr), PYR_ERR_TOO_LARGE);
}

/* The largest METADATA response has the most topics and partitions, each with the most replicas and
 * in the middle of a reassignment. */
TEST(wire_check_limits, allows_the_metadata_of_the_largest_cluster)
{
    enum { PER_TOPIC = CLUSTER_PARTITIONS_MAX / CLUSTER_TOPICS_MAX, AVERAGE_NAME_BYTES = 150 };

    static const uint8_t name[TOPIC_NAME_BYTES_MAX];
    static const struct wire_config_change config = {.value = {name, sizeof name}};
    static struct wire_replica_node nodes[REPLICATION_FACTOR_MAX];
    static struct wire_partition partitions[PER_TOPIC];
    static struct wire_topic topics[CLUSTER_TOPICS_MAX];
    for (size_t index = 0; index < PER_TOPIC; index++) {
        partitions[index] = (struct wire_partition){.replicas = nodes,
                                                    .replica_count = REPLICATION_FACTOR_MAX,
                                                    .leavings = nodes,
                                                    .leaving_count = REPLICATION_FACTOR_MAX};
    }
    for (size_t index = 0; index < CLUSTER_TOPICS_MAX; index++) {
        topics[index] = (struct wire_topic){.name = {name, AVERAGE_NAME_BYTES},
                                            .partitions = partitions,
                                            .partition_count = PER_TOPIC};
    }
    const struct wire_message message = {
        .kind = WIRE_METADATA_RESPONSE,
        .version = WIRE_VERSION,
        .as.metadata_response = {.topics = topics, .topic_count = CLUSTER_TOPICS_MAX}};
    CHECK_INT(wire_check_limits(&message, nullptr), PYR_OK);

    topics[0].name.count = TOPIC_NAME_BYTES_MAX + 1;
    CHECK_INT(wire_check_limits(&message, nullptr), PYR_ERR_TOO_LARGE);
    for (size_t index = 0; index < CLUSTER_TOPICS_MAX; index++) {
        topics[index].name.count = TOPIC_NAME_BYTES_MAX;
        topics[index].configs = &config;
        topics[index].config_count = 1;
    }
    CHECK_INT(wire_check_limits(&message, nullptr), PYR_ERR_TOO_LARGE);
}
