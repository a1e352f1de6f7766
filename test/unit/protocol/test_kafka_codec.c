/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests Kafka's codec: protocol/kafka/decode.c, protocol/kafka/encode.c and
 * protocol/kafka/layout.c. The frames in testdata/golden.txt come from another implementation.
 */
#include <stdio.h>

#include "generate.h"
#include "lib/case.h"
#include "protocol/protocol_limits.h"

enum { LINE_BYTES = 1024 };

/* A request or a response. */
struct message {
    struct kafka_header header;
    bool is_request;
    union kafka_request request;
    union kafka_response response;
};

static struct region region;
static struct pyr_error error;

static void begin(void)
{
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    region = (struct region){.bytes_max = 128 * MIB};
    CHECK_INT(io_create(&options, &region.io, nullptr), PYR_OK);
}

static void end(void)
{
    region_clear(&region);
    io_destroy(region.io);
}

static struct bytes from_hex(const char *hex)
{
    uint8_t *data = region_alloc(&region, strlen(hex), 1);
    size_t count = 0;
    for (hex += strspn(hex, " \n"); *hex; hex += 2 + strspn(hex + 2, " \n")) {
        data[count++] = (uint8_t)strtoul((char[]){hex[0], hex[1], 0}, nullptr, 16);
    }
    return (struct bytes){data, count};
}

static enum pyr_err decode(struct bytes frame, struct message *message)
{
    if (!message->is_request) {
        return kafka_decode_response(frame, &message->header, &region, &message->response, &error);
    }
    enum pyr_err err = kafka_decode_header(frame, &message->header, &error);
    return err != PYR_OK ? err : kafka_decode_request(frame, &region, &message->request, &error);
}

static struct bytes encode(const struct message *message)
{
    struct kafka_frame frame = {0};
    CHECK_INT(
        message->is_request
            ? kafka_encode_request(&message->header, &message->request, &region, &frame, nullptr)
            : kafka_encode_response(&message->header, &message->response, &region, &frame, nullptr),
        PYR_OK);
    return kafka_join(&frame, &region);
}

static void check_same(struct bytes actual, struct bytes expected)
{
    CHECK_INT(actual.count, expected.count);
    CHECK_BYTES(actual.data, expected.data, expected.count);
}

static int16_t key_of(const char *name)
{
    int16_t key = 0;
    while (!kafka_api_of(key) || strcmp(kafka_api_of(key)->name, name) != 0) {
        CHECK(++key < KAFKA_API_KEY_END);
    }
    return key;
}

/* Decode the golden frames, and return the last one whose line starts with @start. */
static struct message golden(const char *start)
{
    FILE *file = fopen(TESTDATA "/golden.txt", "r");
    char line[LINE_BYTES];
    CHECK(file && fgets(line, sizeof line, file));
    struct message found = {0};
    while (fgets(line, sizeof line, file)) {
        bool matches = strncmp(line, start, strlen(start)) == 0;
        char *rest = line;
        struct message message = {.header.key = key_of(strsep(&rest, " ")),
                                  .header.correlation_id = 1};
        message.header.version = (int16_t)strtol(strsep(&rest, " "), nullptr, 10);
        message.is_request = strcmp(strsep(&rest, " "), "request") == 0;
        struct bytes frame = from_hex(rest);
        CHECK_INT(decode(frame, &message), PYR_OK);
        check_same(encode(&message), frame);
        found = matches ? message : found;
    }
    CHECK_INT(fclose(file), 0);
    CHECK_INT(found.header.correlation_id, 1);
    return found;
}

TEST(kafka_codec, reproduces_the_golden_frames_and_reads_their_values)
{
    begin();

    struct message produce = golden("Produce 9 request");
    struct kafka_fetch_request fetch = golden("Fetch 11 request").request.fetch;
    struct kafka_metadata_request all = golden("Metadata 1 request").request.metadata;
    struct kafka_metadata_response metadata = golden("Metadata 12 response").response.metadata;

    check_same(produce.header.client_id, bytes_of_text("c"));
    CHECK(!produce.request.produce.transactional_id.data);
    CHECK_INT(produce.request.produce.acks, -1);
    CHECK_INT(produce.request.produce.timeout_ms, 30000);
    CHECK_INT(produce.request.produce.topic_data[0].partition_data[0].records.count, 92);
    CHECK_INT(fetch.max_wait_ms, 500);
    CHECK_INT(fetch.topics[0].partitions[0].fetch_offset, 100);
    CHECK_INT(fetch.topics[0].partitions[0].current_leader_epoch, 5);
    CHECK_INT(fetch.topics[0].partitions[0].last_fetched_epoch, -1); /* Not in version 11. */
    CHECK(fetch.forgotten_topics_data && fetch.forgotten_topics_data_count == 0);
    CHECK(!all.topics && all.allow_auto_topic_creation);
    CHECK_INT(metadata.brokers[0].port, 9092);
    CHECK_INT(metadata.topics[0].partitions[0].leader_epoch, 5);
    CHECK_INT(metadata.topics[0].partitions[0].isr_nodes[0], 1);
    end();
}

static void round_trip(struct prng *prng,
                       const struct kafka_api *api,
                       int16_t version,
                       bool is_request)
{
    const struct kafka_generator generator = {.prng = prng, .region = &region};
    struct message message = {.header = {api->key, version, (int32_t)prng_next(prng), {0}},
                              .is_request = is_request};
    struct message decoded = message;
    kafka_generate(&generator, api->request, version, &message.request);
    kafka_generate(&generator, api->response, version, &message.response);
    struct bytes frame = encode(&message);

    CHECK_INT(decode(frame, &decoded), PYR_OK);
    check_same(encode(&decoded), frame);
    frame.count = prng_below(prng, frame.count);
    CHECK_INT(decode(frame, &decoded), PYR_ERR_CORRUPT);
    region_clear(&region);
}

/* KAF-4. */
TEST(kafka_codec, round_trips_every_message_in_every_version_and_rejects_its_prefixes)
{
    begin();
    struct prng prng = prng_of(case_seed(1), 0);
    for (int32_t key = 0; key < KAFKA_API_KEY_END; key++) {
        const struct kafka_api *api = kafka_api_of(key);
        uint64_t count = api ? case_scale(400) : 0;
        for (uint64_t round = 0; round < count; round++) {
            uint64_t versions = (uint64_t)(api->version_last - api->version_first) + 1;
            round_trip(&prng, api, (int16_t)(api->version_first + (int)(round / 2 % versions)),
                       round % 2 == 0);
        }
    }
    end();
}

TEST(kafka_decode_request, names_the_malformed_field)
{
    static const struct {
        const char *hex;
        const char *message;
    } cases[] = {
        {"0003 0001 00000001 0005 63", "field 'header' extends past the end of the frame"},
        {"0003 0000 00000001 ffff ffffffff", "field 'topics' must not be null (at byte 18 of 18)"},
        {"0003 0001 00000001 ffff 7fffffff", "field 'topics' extends past the end of the frame"},
        {"0003 0001 00000001 ffff 00000001 ffff", "field 'name' must not be null"},
        {"0003 0009 00000001 ffff 00 8080808080 00", "field 'topics' has a varint of more than 5"},
        {"0003 0009 00000001 ffff 00 00 000000 ffffffff0f", "field 'tagged_fields' extends past"},
        {"0003 000e 00000001 ffff", "this node supports only versions 0 to 13"},
        {"0047 0000 00000001 ffff", "this node does not support that API"},
        {"ffff 0000 00000001 ffff", "this node does not support that API"},
    };

    begin();
    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        char hex[LINE_BYTES];
        (void)snprintf(hex, sizeof hex, "00000000 %s", cases[index].hex);

        CHECK(decode(from_hex(hex), &(struct message){.is_request = true}) != PYR_OK);

        error.message[strlen(cases[index].message)] = 0;
        CHECK_TEXT(error.message, cases[index].message);
    }
    end();
}

TEST(kafka_decode_request, skips_unknown_tags_and_trailing_bytes)
{
    begin();
    struct message message = {.is_request = true};
    /* Metadata v9, with a tag in the header and two tags in the topic "t". */
    struct bytes frame = from_hex("00000000 0003 0009 00000001 ffff 01 07 01 aa"
                                  "02 0274 02 00 00 05 02 bbbb 00 00 01 00 cccccc");

    CHECK_INT(decode(frame, &message), PYR_OK);

    check_same(message.request.metadata.topics[0].name, bytes_of_text("t"));
    CHECK(!message.request.metadata.allow_auto_topic_creation);
    CHECK(message.request.metadata.include_topic_authorized_operations);
    end();
}

/* KAF-3. */
TEST(kafka_decode_request, limits_the_elements_and_the_memory)
{
    begin();
    struct message message = {.header = {.key = KAFKA_API_DeleteGroups, .version = 2},
                              .is_request = true};
    struct bytes *names = region_alloc(&region, KAFKA_ELEMENTS_MAX + 1, sizeof *names);
    message.request.delete_groups = (struct kafka_delete_groups_request){names, KAFKA_ELEMENTS_MAX};
    struct bytes largest = encode(&message);
    message.request.delete_groups.groups_names_count++;

    CHECK_INT(decode(encode(&message), &message), PYR_ERR_TOO_LARGE);
    CHECK_INT(decode(largest, &message), PYR_OK);
    region.bytes_max = region.bytes;
    CHECK_INT(decode(largest, &message), PYR_ERR_NO_MEMORY);
    end();
}

TEST(kafka_encode_response, refers_to_the_records_and_rejects_what_does_not_fit)
{
    begin();
    struct message message = golden("Fetch 12 response");
    struct kafka_fetch_response_topic *topic = message.response.fetch.responses;
    struct bytes pieces[] = {bytes_of_text("first"), bytes_of_text("second")};
    topic->partitions[0].records = (struct kafka_records){pieces, 2};
    struct kafka_frame frame = {0};

    CHECK_INT(kafka_encode_response(&message.header, &message.response, &region, &frame, nullptr),
              PYR_OK);
    CHECK_INT(frame.piece_count, 4);
    CHECK(frame.pieces[1].data == pieces[0].data && frame.pieces[2].data == pieces[1].data);

    pieces[0].count = INT32_MAX;
    CHECK_INT(kafka_encode_response(&message.header, &message.response, &region, &frame, nullptr),
              PYR_ERR_TOO_LARGE);
    pieces[0].count = 1;
    topic->topic.count = INT16_MAX + 1;
    CHECK_INT(kafka_encode_response(&message.header, &message.response, &region, &frame, &error),
              PYR_ERR_TOO_LARGE);
    CHECK_TEXT(error.message, "field 'topic' is longer than 32,767 bytes");
    end();
}

TEST(kafka_rows_create, gives_every_row_its_defaults)
{
    begin();
    struct kafka_fetch_response_topic topic;

    topic.partitions = kafka_rows_create(&region, KAFKA_STRUCT_OF(&topic, partitions), 3);

    CHECK_INT(topic.partitions[2].high_watermark, -1);
    CHECK_INT(topic.partitions[2].preferred_read_replica, -1);
    CHECK_INT(topic.partitions[2].error_code, KAFKA_NONE);
    end();
}
