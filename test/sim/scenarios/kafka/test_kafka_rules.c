/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the rules for producers and readers that Kafka's clients rely on.
 *
 * Covers node/controller/producer_ids.c and kv/time_search.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "record/compress.h"
#include "sim/cluster/client.h"

enum { NODES = 3 };

/* A cluster with one partition. */
struct fixture {
    struct cluster_sim *cluster;
    struct log_id log;
    int32_t leader;
};

static struct fixture fixture_open(uint64_t seed)
{
    struct fixture fixture = {.cluster = cluster_sim_bootstrap(NODES, seed)};
    struct wire_message create = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.name = ask_text(ASK_TOPIC), .partition_count = 1, .timeout_ms = 5000}};
    sim_put_settings(&create, (struct sim_settings){.segment_bytes = 64 * KIB});
    CHECK_INT(ask_topic_change(fixture.cluster, NODES, &create), PYR_OK);
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    CHECK(ask_partition(fixture.cluster, 0, ASK_TOPIC, &fixture.log, &fixture.leader));
    CHECK(fixture.leader >= 0);
    return fixture;
}

static struct wire_message ask(struct fixture *fixture, int32_t number, struct wire_message request)
{
    struct wire_message response;
    request.shard = request.kind == WIRE_METADATA ? 0 : ASK_SHARD;
    CHECK(cluster_sim_request(fixture->cluster, number, &request, 6 * NS_PER_S, &response));
    return response;
}

/* Crash all nodes, start them again, and wait for a leader. */
static void restart_all(struct fixture *fixture)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(fixture->cluster, number);
    }
    cluster_sim_start_nodes(fixture->cluster, NODES);
    cluster_sim_run(fixture->cluster, 10 * NS_PER_S);
    CHECK(ask_partition(fixture->cluster, 0, ASK_TOPIC, &fixture->log, &fixture->leader));
}

/* -- Producers -- */

/* PID-1. The clocks go back before each restart, so only the metadata log prevents reuse. */
TEST(kafka_rules, producer_ids_rise_across_restarts)
{
    struct fixture fixture = fixture_open(1);
    int64_t highest = -1;

    for (int32_t round = 0; round < NODES; round++) {
        for (int32_t number = 0; number < NODES; number++) {
            CHECK(ask_producer_id(fixture.cluster, number) > highest);
        }
        int64_t last = -1;
        for (int32_t count = 0; count < 2 * PRODUCER_BLOCK_IDS; count++) {
            int64_t id = ask_producer_id(fixture.cluster, round);
            CHECK(id > last);
            last = id;
        }
        highest = last;
        for (int32_t number = 0; number < NODES; number++) {
            cluster_sim_step_clock(fixture.cluster, number, -3600000);
        }
        restart_all(&fixture);
    }
    /* A node that has its block needs no controller. */
    cluster_sim_crash(fixture.cluster, 1);
    cluster_sim_crash(fixture.cluster, 2);
    CHECK(ask_producer_id(fixture.cluster, 0) > highest);
    cluster_sim_destroy(fixture.cluster);
}

/* Nodes ask for their blocks with the same operation, in a leader call. */
TEST(kafka_rules, allocates_producer_ids_once_for_each_request)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(1, 22);
    struct wire_message request = {.kind = WIRE_ALLOCATE_IDS, .as.producer_block.nonce = 7};
    struct wire_message response;
    struct cluster_producer_block blocks[2];

    CHECK(ask_producer_id(cluster, 0) >= 0);
    CHECK(cluster_sim_request(cluster, 0, &request, NS_PER_S, &response));
    CHECK_INT(response.as.outcome.error, PYR_ERR_INVALID);
    request.as.producer_block.node.value = 2;
    for (size_t index = 0; index < COUNT_OF(blocks); index++) {
        CHECK(cluster_sim_request(cluster, 0, &request, NS_PER_S, &response));
        CHECK(metadata_image_producer_block(cluster_sim_broker(cluster, 0, 0)->manager->meta,
                                            request.as.producer_block.node, &blocks[index]));
    }
    CHECK_INT(blocks[1].first, blocks[0].first);
    cluster_sim_destroy(cluster);
}

/* If a metadata log that lost its records repeated producer IDs, a new producer's batches would be
 * acknowledged as duplicates and never stored. */
TEST(kafka_rules, issues_new_producer_ids_after_a_rollback)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(1, 22);
    int64_t producer = ask_producer_id(cluster, 0);

    cluster_sim_run(cluster, NS_PER_S);
    cluster_sim_crash(cluster, 0);
    cluster_sim_disk_replace(cluster, 0);
    cluster_sim_start(cluster, 0);

    CHECK(ask_producer_id(cluster, 0) > producer);
    cluster_sim_destroy(cluster);
}

TEST(kafka_rules, unknown_producer_starts_anywhere)
{
    struct fixture fixture = fixture_open(2);
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    stamp.producer_id = 7;
    stamp.producer_epoch = 0;

    for (int32_t count = 0; count <= PRODUCER_BATCHES_REMEMBERED; count++) {
        stamp.base_sequence = 500 + count;
        struct wire_produce_response receipt =
            ask_produce_as(fixture.cluster, fixture.leader, &fixture.log, "a", &stamp, -1);
        CHECK_INT(receipt.error, PYR_OK);
        CHECK(receipt.offset >= 0);
    }
    for (stamp.base_sequence = 500; stamp.base_sequence <= 501; stamp.base_sequence++) {
        struct wire_produce_response receipt =
            ask_produce_as(fixture.cluster, fixture.leader, &fixture.log, "a", &stamp, -1);
        CHECK_INT(receipt.error, PYR_OK);
        CHECK_INT(receipt.is_old_duplicate, stamp.base_sequence == 500);
    }
    cluster_sim_destroy(fixture.cluster);
}

/* Produce @record as the batch of producer 7 with @sequence, several times at once so that some
 * comparisons must wait. Return the last offset, or the negated error. */
static int64_t produce_record(struct fixture *fixture, int32_t sequence, struct record record)
{
    uint8_t memory[KIB];
    struct builder builder;
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    stamp.producer_id = 7;
    stamp.producer_epoch = 0;
    stamp.base_sequence = sequence;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &stamp);

    struct wire_message request = {.kind = WIRE_PRODUCE,
                                   .shard = ASK_SHARD,
                                   .correlation = CLUSTER_SIM_POSTED,
                                   .payload = {batch.data, batch.count},
                                   .as.produce = {.log = fixture->log,
                                                  .acks = ACKS_ALL,
                                                  .timeout_ms = 5000,
                                                  .token = -1,
                                                  .expected_end = -1}};
    for (int count = 0; count < 4; count++) {
        cluster_sim_post(fixture->cluster, fixture->leader, &request);
    }
    struct wire_produce_response receipt =
        ask(fixture, fixture->leader, request).as.produce_response;
    return receipt.error == PYR_OK ? receipt.offset : -(int64_t)receipt.error;
}

static void alter_topic(struct fixture *fixture, uint8_t id, const char *settings)
{
    struct wire_config_change changes[SIM_SETTINGS_MAX];
    int32_t partition = 0;
    struct wire_message request = {
        .kind = WIRE_TOPIC_ALTER,
        .as.topic_alter = {.request = {{9, id}},
                           .timeout_ms = 5000,
                           .configs = changes,
                           .config_count = sim_parse_settings(settings, changes)}};
    const struct topic_id topic = cluster_log_topic(&fixture->log, &partition);
    memcpy(request.as.topic_alter.topic.value, topic.value, sizeof topic.value);
    CHECK_INT(ask_topic_change(fixture->cluster, NODES, &request), PYR_OK);
    cluster_sim_run(fixture->cluster, NS_PER_S);
}

/* DUP-1. The leader stores the second batch compressed and with its own time. After the restart,
 * the originals are only in a segment. */
TEST(kafka_rules, duplicate_must_have_the_same_records)
{
    static const uint8_t zeros[500];
    const struct record record = {.timestamp = 1, .value = {zeros, sizeof zeros}};
    const struct record later = {.timestamp = 2, .value = record.value};
    const struct record others[] = {
        {.timestamp = 1, .value = {zeros, sizeof zeros - 1}},
        {.timestamp = 1, .key = {zeros, 0}, .value = record.value},
        {.timestamp = 1, .key = record.value},
        {.timestamp = 1,
         .value = record.value,
         .headers = &(struct record_header){.key = {zeros, 1}},
         .header_count = 1},
    };
    struct fixture fixture = fixture_open(3);
    CHECK_INT(produce_record(&fixture, 0, record), 0);
    alter_topic(&fixture, 1, "compression.type=lz4 message.timestamp.type=LogAppendTime");
    CHECK_INT(produce_record(&fixture, 1, record), 1);
    alter_topic(&fixture, 2, "compression.type=gzip");

    for (int round = 0; round < 2; round++) {
        for (int32_t sequence = 0; sequence < 2; sequence++) {
            CHECK_INT(produce_record(&fixture, sequence, record), sequence);
            CHECK_INT(produce_record(&fixture, sequence, later), sequence);
            for (size_t index = 0; index < COUNT_OF(others); index++) {
                CHECK_INT(produce_record(&fixture, sequence, others[index]), -PYR_ERR_CONDITION);
            }
        }
        for (int32_t number = 0; number < NODES; number++) {
            cluster_sim_stop(fixture.cluster, number);
        }
        cluster_sim_run(fixture.cluster, 30 * NS_PER_S);
        cluster_sim_start_nodes(fixture.cluster, NODES);
        cluster_sim_run(fixture.cluster, 10 * NS_PER_S);
        CHECK(ask_partition(fixture.cluster, 0, ASK_TOPIC, &fixture.log, &fixture.leader));
    }
    CHECK_INT(produce_record(&fixture, 2, record), 2);
    cluster_sim_destroy(fixture.cluster);
}

/* -- Readers -- */

static struct wire_message fetch(struct fixture *fixture, int64_t offset, int32_t epoch)
{
    return ask(fixture, fixture->leader,
               (struct wire_message){
                   .kind = WIRE_FETCH,
                   .as.fetch = {.log = fixture->log,
                                .offset = offset,
                                .epoch = epoch,
                                .bytes_max = 1000,
                                .wait_ms = 20,
                                .level = epoch > 0 ? WIRE_LEVEL_LEADER : WIRE_LEVEL_LOCAL}});
}

TEST(kafka_rules, fetch_above_the_high_watermark_is_empty)
{
    struct fixture fixture = fixture_open(3);
    int32_t epoch = ask_produce(fixture.cluster, fixture.leader, &fixture.log, "a").epoch;
    cluster_sim_pause(fixture.cluster, (fixture.leader + 1) % NODES, true);
    cluster_sim_pause(fixture.cluster, (fixture.leader + 2) % NODES, true);
    ask_post(fixture.cluster, fixture.leader, &fixture.log, "b");
    cluster_sim_run(fixture.cluster, 10 * NS_PER_MS);
    struct wire_fetch_response bounds = fetch(&fixture, 0, 0).as.fetch_response;
    CHECK(bounds.offset_committed < bounds.offset_end);

    for (int32_t known = 0; known <= epoch; known += epoch) {
        uint64_t since_ns = cluster_sim_now_ns(fixture.cluster);
        struct wire_message response = fetch(&fixture, bounds.offset_end, known);
        CHECK_INT(response.as.fetch_response.error, PYR_OK);
        CHECK_INT(response.payload.count, 0);
        CHECK(cluster_sim_now_ns(fixture.cluster) >= since_ns + 20 * NS_PER_MS);
        CHECK_INT(fetch(&fixture, bounds.offset_end + 1, known).as.fetch_response.error,
                  PYR_ERR_OUT_OF_RANGE);
    }
    CHECK(fetch(&fixture, bounds.offset_end, epoch + 1).as.fetch_response.has_diverged);
    cluster_sim_destroy(fixture.cluster);
}

enum { BATCHES = 40, BATCH_RECORDS = 5, RECORDS = BATCHES * BATCH_RECORDS, VALUE_BYTES = 2000 };

/* Timestamps mostly rise, but every third record is older than its predecessors. */
static int64_t timestamp_of(int32_t number)
{
    return 1000 + 10 * number - (number % 3 == 2 ? 75 : 0);
}

/* Append batch @index, compressed if @index is odd, and return its offset. */
static int64_t append_batch(struct fixture *fixture, int32_t index)
{
    static const uint8_t value[VALUE_BYTES];
    static uint8_t plain[2 * BATCH_RECORDS * VALUE_BYTES];
    static uint8_t packed[sizeof plain];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){plain, sizeof plain});
    for (int32_t count = 0; count < BATCH_RECORDS; count++) {
        const struct record record = {.timestamp = timestamp_of(index * BATCH_RECORDS + count),
                                      .value = {value, sizeof value}};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    struct bytes_mut batch = {packed + BATCH_HEADER_BYTES, sizeof packed - BATCH_HEADER_BYTES};
    if (index % 2 == 1) {
        size_t bytes = compress_encode_workspace_bytes();
        const struct bytes_mut workspace = {malloc(bytes), bytes};
        bytes = compress_records(BATCH_CODEC_LZ4, builder_records(&builder), workspace, batch);
        CHECK(bytes > 0);
        free(workspace.data);
        batch = (struct bytes_mut){packed, BATCH_HEADER_BYTES + bytes};
        builder_seal_compressed(&builder, &BATCH_IDENTITY_NONE, BATCH_CODEC_LZ4, batch);
    } else {
        batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    }
    const struct wire_message request = {.kind = WIRE_PRODUCE,
                                         .payload = {batch.data, batch.count},
                                         .as.produce = {.log = fixture->log,
                                                        .acks = 2,
                                                        .timeout_ms = 5000,
                                                        .token = -1,
                                                        .expected_end = -1}};
    struct wire_produce_response receipt =
        ask(fixture, fixture->leader, request).as.produce_response;
    CHECK_INT(receipt.error, PYR_OK);
    return receipt.offset;
}

static struct wire_find_offset_response find(struct fixture *fixture,
                                             int32_t number,
                                             uint8_t at,
                                             int64_t timestamp_ms)
{
    const struct wire_message request = {.kind = WIRE_FIND_OFFSET,
                                         .as.find_offset = {fixture->log, at, timestamp_ms, false}};
    return ask(fixture, number, request).as.find_offset_response;
}

/* Compare lookups with a linear search over the records from @first on, which have @offsets. */
static void check_lookups(struct fixture *fixture, const int64_t *offsets, int32_t first)
{
    int64_t end = find(fixture, fixture->leader, 1, 0).offset;

    for (int64_t timestamp_ms = 900; timestamp_ms < 1020 + 10 * RECORDS; timestamp_ms += 5) {
        int32_t number = first;
        while (number < RECORDS && timestamp_of(number) < timestamp_ms) {
            number++;
        }
        struct wire_find_offset_response found = find(fixture, fixture->leader, 2, timestamp_ms);
        CHECK_INT(found.error, PYR_OK);
        CHECK_INT(found.offset, number < RECORDS ? offsets[number] : end);
        CHECK_INT(found.timestamp_ms, number < RECORDS ? timestamp_of(number) : -1);
    }
}

/* Lookups go through the cache, then through segments, then past records that were trimmed. */
TEST(kafka_rules, lookup_by_time_finds_the_exact_record)
{
    enum { TRIMMED = 77 };

    struct fixture fixture = fixture_open(4);
    int64_t offsets[RECORDS];
    for (int32_t number = 0; number < RECORDS; number++) {
        offsets[number] = number % BATCH_RECORDS > 0
                              ? offsets[number - 1] + 1
                              : append_batch(&fixture, number / BATCH_RECORDS);
    }
    check_lookups(&fixture, offsets, 0);
    struct wire_find_offset_response refused = find(&fixture, (fixture.leader + 1) % NODES, 2, 0);
    CHECK_INT(refused.error, PYR_ERR_NOT_LEADER);
    CHECK_INT(refused.leader.value, fixture.leader + 1);

    cluster_sim_run(fixture.cluster, 60 * NS_PER_S);
    restart_all(&fixture);
    check_lookups(&fixture, offsets, 0);

    const struct wire_message trim = {
        .kind = WIRE_LOG_TRIM,
        .as.log_trim = {.log = fixture.log, .offset = offsets[TRIMMED], .timeout_ms = 5000}};
    CHECK_INT(ask(&fixture, fixture.leader, trim).as.log_response.error, PYR_OK);
    int64_t start = find(&fixture, fixture.leader, 0, 0).offset;
    int32_t first = 0;
    while (offsets[first] < start) {
        first++;
    }
    CHECK(first > 0);
    check_lookups(&fixture, offsets, first);
    cluster_sim_destroy(fixture.cluster);
}

/* A candidate raises its promised epoch before it has won. Metadata must not report that epoch. */
TEST(kafka_rules, metadata_reports_the_epoch_of_a_leader)
{
    struct fixture fixture = fixture_open(5);
    int32_t epoch = ask_produce(fixture.cluster, fixture.leader, &fixture.log, "a").epoch;
    int32_t follower = (fixture.leader + 1) % NODES;
    const struct wire_message metadata = {.kind = WIRE_METADATA};
    struct wire_partition seen = {.epoch = epoch};

    cluster_sim_crash(fixture.cluster, fixture.leader);
    for (int32_t tries = 0; tries < 100000 && seen.epoch == epoch; tries++) {
        seen = ask(&fixture, follower, metadata).as.metadata_response.topics[0].partitions[0];
    }
    CHECK(seen.epoch > epoch);
    CHECK(seen.leader.value != 0);
    CHECK_INT(ask_produce(fixture.cluster, seen.leader.value - 1, &fixture.log, "b").epoch,
              seen.epoch);
    cluster_sim_destroy(fixture.cluster);
}
