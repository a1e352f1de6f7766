/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the encoding and validation of metadata records (metadata/records.c).
 */
#include <stdio.h>

#include "base/prng.h"
#include "lib/case.h"
#include "metadata/records.h"

static struct bytes key_of(const struct cluster_record *record)
{
    return (struct bytes){record->key, record->key_bytes};
}

static struct bytes value_of(const struct cluster_record *record)
{
    return (struct bytes){record->value_bytes > 0 ? record->value : NULL, record->value_bytes};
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
static struct cluster_fact sample(enum cluster_kind kind)
{
    struct cluster_fact fact = {.kind = kind};
    struct topic_id topic = {{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}};
    if (kind == CLUSTER_KIND_CLUSTER) {
        fact.as.self = (struct cluster_self){.id = {{7, 8}}, .name = "home"};
    } else if (kind == CLUSTER_KIND_NODE) {
        fact.as.node = (struct cluster_node){.id = {258},
                                             .storage = {{9}},
                                             .shard_count = 4,
                                             .peer_address = "a:1",
                                             .client_address = "b:2",
                                             .rack = "r"};
    } else if (kind == CLUSTER_KIND_TOPIC) {
        fact.as.topic = (struct cluster_topic){.id = topic,
                                               .name = "orders",
                                               .partition_count = 3,
                                               .rules = {3, 2, 2, true},
                                               .settings = {.policy = PARTITION_POLICY_BATCH,
                                                            .interval_ms = 5,
                                                            .hand_over_at_once = true,
                                                            .is_compacted = true,
                                                            .segment_bytes = 6,
                                                            .segment_age_ms = 7,
                                                            .retention_ms = 8,
                                                            .retention_bytes = 9},
                                               .state = CLUSTER_TOPIC_DELETED,
                                               .since_ms = 10};
    } else if (kind == CLUSTER_KIND_PARTITION) {
        fact.as.partition = (struct cluster_partition){.topic = topic,
                                                       .number = 5,
                                                       .log = cluster_log_id(&topic, 5),
                                                       .is_opened = true,
                                                       .replica_count = 2,
                                                       .replicas = {{{1}, {{1}}}, {{2}, {{2}}}}};
    } else {
        fact.as.request = (struct cluster_request){.id = {{3, 1}},
                                                   .action = CLUSTER_ACTION_DELETE,
                                                   .topic = topic,
                                                   .time_ms = 11};
    }
    return fact;
}

/* FCT-1: the encoding must stay the same across versions. */
TEST(cluster_facts, have_the_bytes_that_the_format_says)
{
    static const struct {
        enum cluster_kind kind;
        const char *key;
        const char *value;
    } cases[] = {
        {CLUSTER_KIND_CLUSTER, "01",
         "01"
         "07080000000000000000000000000000"
         "0400686f6d65"},
        {CLUSTER_KIND_NODE, "020102",
         "01"
         "09000000000000000000000000000000"
         "04000000"
         "0300613a31"
         "0300623a32"
         "010072"},
        {CLUSTER_KIND_TOPIC,
         "03"
         "0102030405060708090a0b0c00000000",
         "01"
         "06006f7264657273"
         "03000000"
         "03020201"
         "01"
         "05000000"
         "0101"
         "0600000000000000"
         "0700000000000000"
         "0800000000000000"
         "0900000000000000"
         "02"
         "0a00000000000000"},
        {CLUSTER_KIND_PARTITION,
         "04"
         "0102030405060708090a0b0c00000000"
         "00000005",
         "01"
         "01"
         "02"
         "01000000"
         "01000000000000000000000000000000"
         "02000000"
         "02000000000000000000000000000000"},
        {CLUSTER_KIND_REQUEST,
         "05"
         "03010000000000000000000000000000",
         "01"
         "03"
         "0102030405060708090a0b0c00000000"
         "0b00000000000000"},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct cluster_fact fact = sample(cases[index].kind);
        struct cluster_record record;
        cluster_fact_write(&fact, &record);

        char text[2 * CLUSTER_VALUE_BYTES_MAX + 1];
        CHECK_TEXT(hex_of(key_of(&record), text, sizeof text), cases[index].key);
        CHECK_TEXT(hex_of(value_of(&record), text, sizeof text), cases[index].value);
        struct cluster_fact again;
        CHECK_INT(cluster_fact_read(key_of(&record), value_of(&record), &again, NULL), PYR_OK);
        struct cluster_record copy;
        cluster_fact_write(&again, &copy);
        CHECK(bytes_equal(key_of(&copy), key_of(&record)));
        CHECK(bytes_equal(value_of(&copy), value_of(&record)));
    }
}

/* FCT-1, for a reassigned partition. */
TEST(cluster_facts, say_who_left)
{
    struct cluster_fact fact = sample(CLUSTER_KIND_PARTITION);
    struct cluster_partition *partition = &fact.as.partition;
    partition->first_count = 1;
    partition->first[0] = (struct quorum_member){{3}, {{3}}};
    partition->moves = 258;
    partition->is_settled = true;
    partition->left_count = 1;
    partition->left[0] = (struct quorum_member){{4}, {{4}}};
    struct cluster_record record;
    char text[2 * CLUSTER_VALUE_BYTES_MAX + 1];
    cluster_fact_write(&fact, &record);

    CHECK_TEXT(hex_of(value_of(&record), text, sizeof text), "03"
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
                                                             "01"
                                                             "04000000"
                                                             "04000000000000000000000000000000");
    struct cluster_fact again;
    CHECK_INT(cluster_fact_read(key_of(&record), value_of(&record), &again, NULL), PYR_OK);
    CHECK_INT(again.as.partition.moves, 258);
    CHECK_INT(again.as.partition.left[0].node.value, 4);
}

TEST(cluster_facts, can_be_taken_back)
{
    struct cluster_fact fact = sample(CLUSTER_KIND_PARTITION);
    fact.is_retracted = true;
    struct cluster_record record;
    cluster_fact_write(&fact, &record);

    struct cluster_fact again;
    CHECK_INT(cluster_fact_read(key_of(&record), value_of(&record), &again, NULL), PYR_OK);

    CHECK(again.is_retracted);
    CHECK_INT(again.as.partition.number, 5);
    CHECK(log_id_equal(&again.as.partition.log, &fact.as.partition.log));
}

/* A newer version of a known kind is rejected, and an unknown kind is ignored. */
TEST(cluster_facts, of_a_newer_program_are_refused_or_passed_over)
{
    struct cluster_fact fact = sample(CLUSTER_KIND_NODE);
    struct cluster_record record;
    cluster_fact_write(&fact, &record);
    record.value[0] = 3;
    struct pyr_error error = {0};

    enum pyr_err newer = cluster_fact_read(key_of(&record), value_of(&record), &fact, &error);
    record.key[0] = 77;
    enum pyr_err unknown = cluster_fact_read(key_of(&record), value_of(&record), &fact, NULL);

    CHECK_INT(newer, PYR_ERR_VERSION);
    CHECK_TEXT(error.message, "metadata record of kind 2 has version 3, but this build supports "
                              "only up to 2; upgrade this node");
    CHECK_INT(unknown, PYR_OK);
    CHECK_INT(fact.kind, CLUSTER_KIND_NONE);
}

/* FCT-1: a corrupted value is either rejected or decodes to a record that can be encoded again. */
TEST(cluster_facts, read_any_bytes_safely)
{
    struct prng prng = prng_of(5, 0);
    uint64_t read_count = 0;
    for (uint64_t round = 0; round < case_scale(100000); round++) {
        struct cluster_fact fact = sample((enum cluster_kind)prng_between(&prng, 1, 5));
        struct cluster_record record;
        cluster_fact_write(&fact, &record);
        size_t place = prng_below(&prng, record.value_bytes);
        record.value[place] = (uint8_t)prng_next(&prng);
        if (prng_chance(&prng, 1, 4)) {
            record.value_bytes = 1 + prng_below(&prng, record.value_bytes);
        }
        uint8_t *exact = malloc(record.value_bytes);
        memcpy(exact, record.value, record.value_bytes);
        struct bytes value = {exact, record.value_bytes};

        if (cluster_fact_read(key_of(&record), value, &fact, NULL) == PYR_OK) {
            struct cluster_record copy;
            cluster_fact_write(&fact, &copy);
            CHECK_INT(copy.value_bytes, record.value_bytes);
            read_count++;
        }
        free(exact);
    }
    CHECK(read_count > 0);
}

TEST(cluster_log_id, tells_topic_and_partition)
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
