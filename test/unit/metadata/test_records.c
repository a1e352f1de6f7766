/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the encoding and validation of metadata records (metadata/records.c).
 */
#include <stdio.h>

#include "base/prng.h"
#include "lib/case.h"
#include "metadata/records.h"

static struct bytes key_of(const struct metadata_encoded_record *record)
{
    return (struct bytes){record->key, record->key_bytes};
}

static struct bytes value_of(const struct metadata_encoded_record *record)
{
    return (struct bytes){record->value_bytes > 0 ? record->value : nullptr, record->value_bytes};
}

static const char *hex_of(struct bytes data, char *text, size_t text_bytes)
{
    CHECK(2 * data.count < text_bytes);
    text[0] = 0;
    for (size_t index = 0; index < data.count; index++) {
        (void)snprintf(text + 2 * index, 3, "%02x", data.data[index]);
    }
    return text;
}

/* Return a record of @kind with every field set. */
static struct metadata_record sample(enum metadata_record_kind kind)
{
    struct metadata_record decoded = {.kind = kind};
    struct topic_id topic = {{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}};
    if (kind == METADATA_RECORD_CLUSTER) {
        decoded.as.self = (struct cluster_identity){.id = {{7, 8}}, .name = "home"};
    } else if (kind == METADATA_RECORD_NODE) {
        decoded.as.node = (struct cluster_node){.id = {254},
                                                .storage = {{9}},
                                                .shard_count = 4,
                                                .peer_address = "a:1",
                                                .client_address = "b:2",
                                                .rack = "r"};
    } else if (kind == METADATA_RECORD_TOPIC) {
        decoded.as.topic = (struct cluster_topic){
            .id = topic,
            .name = "orders",
            .owner = {0x8807060504030201, {"ann"}},
            .partition_count = 3,
            .rules = {3, 2, 2, true},
            .numbers = {PARTITION_POLICY_BATCH, 5, BATCH_CODEC_GZIP, TOPIC_CLEANUP_COMPACT_DELETE,
                        6, 7, 8, 9, 11, 12, 13, 14},
            .state = CLUSTER_TOPIC_DELETED,
            .since_ms = 10};
    } else if (kind == METADATA_RECORD_GROUP_CONFIG) {
        static const uint8_t overrides[] = {3, '7', 0};
        decoded.as.group_config =
            (struct cluster_group_config){.group = bytes_of_text("g"),
                                          .overrides = {overrides, sizeof overrides},
                                          .author = bytes_of_text("b@c"),
                                          .owner = {0x8807060504030201, {"ann"}}};
    } else if (kind == METADATA_RECORD_PARTITION) {
        decoded.as.partition = (struct cluster_partition){.topic = topic,
                                                          .number = 5,
                                                          .log = cluster_log_id(&topic, 5),
                                                          .rate_code = 1,
                                                          .replica_count = 2,
                                                          .replicas = {{{1}, {{1}}}, {{2}, {{2}}}}};
    } else {
        decoded.as.request = (struct cluster_request){.id = {{3, 1}},
                                                      .action = CLUSTER_ACTION_DELETE,
                                                      .topic = topic,
                                                      .time_ms = 11};
    }
    return decoded;
}

static const struct {
    enum metadata_record_kind kind;
    const char *key;
    const char *value;
} cases[] = {
    {METADATA_RECORD_CLUSTER, "01",
     "01"
     "07080000000000000000000000000000"
     "0400686f6d65"},
    {METADATA_RECORD_NODE, "0200fe",
     "01"
     "09000000000000000000000000000000"
     "04000000"
     "0300613a31"
     "0300623a32"
     "010072"
     "00"
     "0000"},
    {METADATA_RECORD_TOPIC,
     "03"
     "0102030405060708090a0b0c00000000",
     "01"
     "06006f7264657273"
     "0102030405060788"
     "0300616e6e"
     "03000000"
     "03020201"
     "01"
     "05000000"
     "0103"
     "0600000000000000070000000000000008000000000000000900000000000000"
     "0b000000000000000c000000000000000d00000000000000"
     "0e000000"
     "02"
     "0a00000000000000"
     "00000000"
     "00000000"
     "00"},
    {METADATA_RECORD_PARTITION,
     "04"
     "0102030405060708090a0b0c00000000"
     "00000005",
     "01"
     "01"
     "02"
     "01000000"
     "01000000000000000000000000000000"
     "02000000"
     "02000000000000000000000000000000"
     "00"
     "00000000"
     "00"
     "00"},
    {METADATA_RECORD_GROUP_CONFIG, "0b67",
     "01"
     "0102030405060788"
     "0300616e6e"
     "0000000000000000"
     "0300624063"
     "033700"},
    {METADATA_RECORD_REQUEST,
     "05"
     "03010000000000000000000000000000",
     "01"
     "03"
     "0102030405060708090a0b0c00000000"
     "0b00000000000000"},
};

/* FCT-1: the encoding must stay the same across versions. */
TEST(metadata_records, match_the_documented_format)
{
    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct metadata_record decoded = sample(cases[index].kind);
        struct metadata_encoded_record record;
        metadata_record_encode(&decoded, &record);

        char text[2 * CLUSTER_VALUE_BYTES_MAX + 1];
        CHECK_TEXT(hex_of(key_of(&record), text, sizeof text), cases[index].key);
        CHECK_TEXT(hex_of(value_of(&record), text, sizeof text), cases[index].value);
        struct metadata_record again;
        CHECK_INT(metadata_record_decode(key_of(&record), value_of(&record), &again, nullptr),
                  PYR_OK);
        struct metadata_encoded_record copy;
        metadata_record_encode(&again, &copy);
        CHECK(bytes_equal(key_of(&copy), key_of(&record)));
        CHECK(bytes_equal(value_of(&copy), value_of(&record)));
    }
}

/* FCT-1, for a reassigned partition. */
TEST(metadata_records, encode_the_reassignment_state)
{
    struct metadata_record decoded = sample(METADATA_RECORD_PARTITION);
    struct cluster_partition *partition = &decoded.as.partition;
    partition->initial_count = 1;
    partition->initial[0] = (struct replica_id){{3}, {{3}}};
    partition->reassignments = 258;
    partition->is_reassignment_done = true;
    partition->removed_count = 1;
    partition->removed[0] = (struct replica_id){{4}, {{4}}};
    struct metadata_encoded_record record;
    char text[2 * CLUSTER_VALUE_BYTES_MAX + 1];
    metadata_record_encode(&decoded, &record);

    CHECK_TEXT(hex_of(value_of(&record), text, sizeof text), "01"
                                                             "01"
                                                             "02"
                                                             "01000000"
                                                             "01000000000000000000000000000000"
                                                             "02000000"
                                                             "02000000000000000000000000000000"
                                                             "01"
                                                             "03000000"
                                                             "03000000000000000000000000000000"
                                                             "02010000"
                                                             "01"
                                                             "01"
                                                             "04000000"
                                                             "04000000000000000000000000000000");
    struct metadata_record again;
    CHECK_INT(metadata_record_decode(key_of(&record), value_of(&record), &again, nullptr), PYR_OK);
    CHECK_INT(again.as.partition.reassignments, 258);
    CHECK_INT(again.as.partition.removed[0].node.value, 4);
}

/* FCT-1, for a node with a Kafka listener. */
TEST(metadata_records, encode_the_kafka_address)
{
    struct metadata_record decoded = sample(METADATA_RECORD_NODE);
    decoded.as.node.is_decommissioning = true;
    memcpy(decoded.as.node.kafka_address, "c:3", 4);
    struct metadata_encoded_record record;
    char text[2 * CLUSTER_VALUE_BYTES_MAX + 1];
    metadata_record_encode(&decoded, &record);

    CHECK_TEXT(hex_of(value_of(&record), text, sizeof text), "01"
                                                             "09000000000000000000000000000000"
                                                             "04000000"
                                                             "0300613a31"
                                                             "0300623a32"
                                                             "010072"
                                                             "01"
                                                             "0300633a33");
    struct metadata_record again;
    CHECK_INT(metadata_record_decode(key_of(&record), value_of(&record), &again, nullptr), PYR_OK);
    CHECK_TEXT(again.as.node.kafka_address, "c:3");
    CHECK(again.as.node.is_decommissioning);
}

/* FCT-1, for a topic with overrides. */
TEST(metadata_records, encode_the_overrides)
{
    struct metadata_record decoded = sample(METADATA_RECORD_TOPIC);
    decoded.as.topic.overrides = (struct topic_overrides){6, {0, 0, 3, '4', '2', 0}};
    decoded.as.topic.initial_rules = (struct quorum_rules){3, 2, 2, false};
    struct metadata_encoded_record record;
    char text[2 * CLUSTER_VALUE_BYTES_MAX + 1];
    metadata_record_encode(&decoded, &record);

    CHECK_TEXT(
        hex_of((struct bytes){record.value + record.value_bytes - 15, 15}, text, sizeof text),
        "06000000"
        "000003343200"
        "01"
        "03020200");
    CHECK_INT(metadata_record_decode(key_of(&record), value_of(&record), &decoded, nullptr),
              PYR_OK);
    CHECK_TEXT(decoded.as.topic.overrides.data + 3, "42");
    CHECK_INT(decoded.as.topic.initial_rules.voter_count, 3);

    record.value[record.value_bytes - 6] = '1'; /* The last text has no end. */
    CHECK_INT(metadata_record_decode(key_of(&record), value_of(&record), &decoded, nullptr),
              PYR_ERR_CORRUPT);
}

TEST(metadata_records, keep_their_key_in_a_tombstone)
{
    struct metadata_record decoded = sample(METADATA_RECORD_PARTITION);
    decoded.is_tombstone = true;
    struct metadata_encoded_record record;
    metadata_record_encode(&decoded, &record);

    struct metadata_record again;
    CHECK_INT(metadata_record_decode(key_of(&record), value_of(&record), &again, nullptr), PYR_OK);

    CHECK(again.is_tombstone);
    CHECK_INT(again.as.partition.number, 5);
    CHECK(log_id_equal(&again.as.partition.log, &decoded.as.partition.log));
}

/* A newer version of a known kind is rejected, and an unknown kind is ignored. */
TEST(metadata_records, from_a_newer_version_are_rejected_or_ignored)
{
    struct metadata_record decoded = sample(METADATA_RECORD_NODE);
    struct metadata_encoded_record record;
    metadata_record_encode(&decoded, &record);
    record.value[0] = 2;
    struct pyr_error error = {0};

    enum pyr_err newer =
        metadata_record_decode(key_of(&record), value_of(&record), &decoded, &error);
    record.key[0] = 77;
    enum pyr_err unknown =
        metadata_record_decode(key_of(&record), value_of(&record), &decoded, nullptr);

    CHECK_INT(newer, PYR_ERR_VERSION);
    CHECK_TEXT(error.message, "metadata record of kind 2 has version 2, but this build supports "
                              "only up to 1; upgrade this node");
    CHECK_INT(unknown, PYR_OK);
    CHECK_INT(decoded.kind, METADATA_RECORD_UNKNOWN);
}

/* FCT-1: a corrupted value is either rejected or decodes to a record that can be encoded again. */
TEST(metadata_records, decode_corrupt_values_safely)
{
    struct prng prng = prng_of(case_seed(5), 0);
    uint64_t read_count = 0;
    for (uint64_t round = 0; round < case_scale(100000); round++) {
        struct metadata_record decoded =
            sample((enum metadata_record_kind)prng_between(&prng, 1, 5));
        struct metadata_encoded_record record;
        metadata_record_encode(&decoded, &record);
        size_t place = prng_below(&prng, record.value_bytes);
        record.value[place] = (uint8_t)prng_next(&prng);
        if (prng_chance(&prng, 1, 4)) {
            record.value_bytes = 1 + prng_below(&prng, record.value_bytes);
        }
        uint8_t *exact = malloc(record.value_bytes);
        memcpy(exact, record.value, record.value_bytes);
        struct bytes value = {exact, record.value_bytes};

        if (metadata_record_decode(key_of(&record), value, &decoded, nullptr) == PYR_OK) {
            struct metadata_encoded_record copy;
            metadata_record_encode(&decoded, &copy);
            CHECK_INT(copy.value_bytes, record.value_bytes);
            read_count++;
        }
        free(exact);
    }
    CHECK(read_count > 0);
}

TEST(cluster_log_id, encodes_topic_and_partition)
{
    struct topic_id topic = {{1, 2, 3}};
    struct log_id log = cluster_log_id(&topic, TOPIC_PARTITIONS_MAX - 1);

    int32_t number = 0;
    struct topic_id again = cluster_log_topic(&log, &number);
    int32_t other = 0;
    struct log_id foreign = {{1, 2, 3}};
    (void)cluster_log_topic(&foreign, &other);

    CHECK(topic_id_equal(&again, &topic));
    CHECK_INT(number, TOPIC_PARTITIONS_MAX - 1);
    CHECK_INT(other, -1);
}
