/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests work that a serving shard leaves to jobs. The simulator aborts if a shard blocks instead.
 */
#include "admin/inspect/cursor.h"
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/shard/internal.h"
#include "sim/cluster/client.h"
#include "sim/cluster/internal.h"

/* Start one node with one shard, and a topic that holds the record "a". */
static struct cluster_sim *start_with_topic(uint64_t seed, struct log_id *ret_log)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(1, seed);
    int32_t leader = 0;
    CHECK_INT(ask_create(cluster, 1, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, NS_PER_S);
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, ret_log, &leader));
    CHECK_INT(ask_produce(cluster, 0, ret_log, "a").offset, 0);
    return cluster;
}

/* Delete or restore the topic, and restart the node @steps events after its directory began to
 * move. */
static void interrupt_move(struct cluster_sim *cluster,
                           enum wire_kind kind,
                           int steps,
                           bool is_crash)
{
    struct shard *shard = cluster_sim_broker(cluster, 0, 0)->shard;
    struct wire_message request = {.kind = kind,
                                   .as.topic_selector = {.request = {{(uint8_t)kind}},
                                                         .name = ask_text(ASK_TOPIC),
                                                         .timeout_ms = 5000}};
    cluster_sim_slow_disk(cluster, 0, 50 * NS_PER_MS);
    /* The move may be over before the response, which waits for an fsync of the metadata. */
    CHECK(!cluster_sim_request(cluster, 0, &request, 0, &(struct wire_message){0}));
    uint64_t end_ns = cluster_sim_now_ns(cluster) + 10 * NS_PER_S;
    while (!shard->moves) {
        CHECK(cluster_sim_step(cluster, end_ns));
    }
    shard_checkpoint_request(shard);
    for (int step = 0; step < steps; step++) {
        (void)cluster_sim_step(cluster, end_ns);
    }
    (is_crash ? cluster_sim_crash : cluster_sim_stop)(cluster, 0);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * NS_PER_S);
}

TEST(background, deleting_a_large_topic_does_not_delay_a_new_one)
{
    enum { PARTITIONS = 200 };
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.name = ask_text("large"),
                                                      .partition_count = PARTITIONS,
                                                      .timeout_ms = 5000}};
    struct cluster_sim *cluster = cluster_sim_bootstrap(1, 1);
    const struct broker_shard *broker = cluster_sim_broker(cluster, 0, 0);
    CHECK_INT(ask_topic_change(cluster, 1, &create), PYR_OK);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    uint32_t hosted_count = broker->hosted_count;

    cluster_sim_slow_disk(cluster, 0, 50 * NS_PER_MS);
    CHECK_INT(ask_delete_or_restore(cluster, 1, WIRE_TOPIC_DELETE, "large", 2), PYR_OK);
    CHECK_INT(ask_create(cluster, 1, ASK_TOPIC, 3), PYR_OK);
    uint64_t end_ns = cluster_sim_now_ns(cluster) + 60 * NS_PER_S;
    while (!logs_find_by_name(broker->shard, ASK_TOPIC "-0")) {
        CHECK(cluster_sim_step(cluster, end_ns));
    }
    CHECK(broker->shard->deleted_count < PARTITIONS / 2);

    /* A restore must not overtake the deletion of the same log. */
    CHECK_INT(ask_delete_or_restore(cluster, 1, WIRE_TOPIC_RESTORE, "large", 4), PYR_OK);
    while (broker->replicas.first) {
        CHECK(cluster_sim_step(cluster, end_ns));
    }
    CHECK_INT(broker->hosted_count, hosted_count + 1);
    CHECK_INT(broker->replicas.start_count, 0);
    cluster_sim_destroy(cluster);
}

TEST(background, deletion_and_restore_survive_a_checkpoint_and_a_restart)
{
    for (int round = 0; round < 24; round++) {
        struct log_id log;
        char text[64] = "";
        struct cluster_sim *cluster = start_with_topic((uint64_t)round + 1, &log);

        interrupt_move(cluster, WIRE_TOPIC_DELETE, round / 2, round % 2 == 0);
        CHECK(!logs_find(cluster_sim_broker(cluster, 0, 0)->shard, &log));
        interrupt_move(cluster, WIRE_TOPIC_RESTORE, round / 2, round % 2 == 0);

        CHECK_INT(ask_produce(cluster, 0, &log, "b").offset, 1);
        ask_read(cluster, 0, &log, text);
        CHECK(strcmp(text, "ab") == 0);
        cluster_sim_destroy(cluster);
    }
}

TEST(background, offline_tools_read_a_batch_that_the_wal_has_compressed)
{
    char value[1000] = "";
    struct log_id log;
    struct cluster_sim *cluster = start_with_topic(1, &log);
    struct shard *shard = cluster_sim_broker(cluster, 0, 0)->shard;
    cluster_sim_run(cluster, 5 * NS_PER_S);
    shard->options.dir->scheduler.bytes_per_s = DISK_BYTES_PER_S_MAX; /* A slow disk. */
    struct wal_counters before;
    struct wal_counters after;
    wal_counters(shard->wal, &before);
    memset(value, 'x', sizeof value - 1);
    CHECK_INT(ask_produce(cluster, 0, &log, value).offset, 1);
    wal_counters(shard->wal, &after);
    CHECK(after.bytes_saved > before.bytes_saved);
    cluster_sim_crash(cluster, 0);

    struct sim *sim = sim_create(&(struct sim_options){.disk = cluster_sim_disk(cluster, 0)});
    struct offline offline;
    struct cursor cursor;
    struct cursor_batch batch = {0};
    CHECK_INT(offline_open_batches(sim_io(sim), "/data", &offline, nullptr), PYR_OK);
    cursor_open(&offline, offline_log_find(&offline, nullptr, &log), &cursor);
    bool is_found = false;
    while (cursor_next(&cursor, &batch)) {
        is_found = is_found || memmem(batch.data.data, batch.data.count, value, strlen(value));
    }

    CHECK_TEXT(cursor.fault, "");
    CHECK(is_found);
    cursor_close(&cursor);
    offline_close(&offline);
    sim_destroy(sim);
    cluster_sim_destroy(cluster);
}

TEST(background, compresses_a_large_batch)
{
    static uint8_t value[200 * KIB];
    static uint8_t memory[sizeof value + KIB];
    struct log_id log;
    struct builder builder;
    struct wire_message response;
    struct cluster_sim *cluster = start_with_topic(1, &log);
    struct broker_shard *broker = cluster_sim_broker(cluster, 0, 0);
    struct partition *partition = hosted_find(broker, &log)->partition;
    partition->options.compression = BATCH_CODEC_GZIP;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder,
                          &(struct record){.timestamp = 1, .value = {value, sizeof value}},
                          nullptr),
              PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);

    struct wire_message request = {
        .kind = WIRE_PRODUCE,
        .shard = ASK_SHARD,
        .payload = {batch.data, batch.count},
        .as.produce = {.log = log, .acks = 2, .timeout_ms = 5000, .token = -1, .expected_end = -1}};
    CHECK(cluster_sim_request(cluster, 0, &request, NS_PER_S, &response));
    cluster_sim_run(cluster, 5 * NS_PER_S);

    CHECK(!broker->compress_workspace.data); /* The shard has compressed nothing itself. */
    CHECK_INT(partition->offset_written, partition->offset_end);
    CHECK(segment_log_bytes(partition->segments) < BLOCK_BYTES);
    CHECK_INT(ask_produce(cluster, 0, &log, "b").offset, 2);
    cluster_sim_destroy(cluster);
}
