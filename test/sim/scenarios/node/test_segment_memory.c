/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partition/shard/segment_memory.c. Most cases leave the nodes little memory for state, so
 * that a few dozen segments use it up.
 */

#include "base/checksum.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/shard/internal.h"
#include "sim/cluster/client.h"

enum { ACKS_RESTORE = 3 }; /* See `acks` in the produce request. */

enum { FREE_BYTES = 24 << 10, VALUE_BYTES = 3000, HALF_HOUR_MS = 1800000 };

static struct {
    struct cluster_sim *cluster;
    int32_t nodes;
    struct log_id log;
    int32_t leader;
} world;

/* Start @nodes nodes with a topic that has @settings: names and values in turn, and then NULL. */
static void begin(int32_t nodes, const char *const *settings)
{
    struct wire_config_change changes[4];
    struct wire_message creation = {.kind = WIRE_TOPIC_CREATE,
                                    .as.topic_create = {.name = ask_text(ASK_TOPIC),
                                                        .partition_count = 1,
                                                        .timeout_ms = 5000,
                                                        .configs = changes}};

    for (; *settings; settings += 2) {
        changes[creation.as.topic_create.config_count++] =
            topic_config_pair(settings[0], settings[1]);
    }
    world.nodes = nodes;
    world.cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = nodes,
                                      .seed = 1,
                                      .link_ns = NS_PER_MS / 10,
                                      .memory_bytes = {64 * MIB, 64 * MIB, 64 * MIB}});
    cluster_sim_start_nodes(world.cluster, nodes);
    CHECK_INT(ask_topic_change(world.cluster, nodes, &creation), PYR_OK);
    cluster_sim_run(world.cluster, 3 * NS_PER_S);
    CHECK(ask_partition(world.cluster, 0, ASK_TOPIC, &world.log, &world.leader));
}

static void leave_little_memory(void)
{
    for (int32_t node = 0; node < world.nodes; node++) {
        cluster_sim_fill_state(world.cluster, node, FREE_BYTES);
    }
}

static struct partition *log_on(int32_t node)
{
    cluster_sim_wake(world.cluster, node);
    return hosted_find(cluster_sim_broker(world.cluster, node, 0), &world.log)->partition;
}

static size_t segment_count(int32_t node)
{
    return segment_log_segments(log_on(node)->segments);
}

/* Write a record with a new key. Unless @gap is 0, restore it and skip that many offsets. */
static enum pyr_err write_record(int32_t gap)
{
    static const uint8_t value[VALUE_BYTES];
    uint8_t memory[VALUE_BYTES + 256];
    int64_t end =
        hosted_bounds(hosted_find(cluster_sim_broker(world.cluster, world.leader, 0), &world.log))
            .end.value;
    const struct record record = {.key = {(const uint8_t *)&end, sizeof end},
                                  .value = {value, sizeof value}};
    struct wire_message response;
    struct builder builder;

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    const struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    put_be32(memory + BATCH_ATTRIBUTES_POSITION + 2, (uint32_t)gap); /* The last offset delta. */
    put_be32(memory + BATCH_ATTRIBUTES_POSITION - 4,
             checksum_crc32c(
                 0, bytes_after((struct bytes){memory, batch.count}, BATCH_ATTRIBUTES_POSITION)));
    struct wire_message request = {.kind = WIRE_PRODUCE,
                                   .payload = {memory, batch.count},
                                   .as.produce = {.log = world.log,
                                                  .acks = gap > 0 ? ACKS_RESTORE : ACKS_ALL,
                                                  .timeout_ms = 5000,
                                                  .token = -1,
                                                  .expected_end = end}};
    CHECK(cluster_sim_request(world.cluster, world.leader, &request, 6 * NS_PER_S, &response));
    return (enum pyr_err)response.as.produce_response.error;
}

/* Write @count records. After each one, wait for its flush, and let @step_ms pass. */
static void write_slowly(int count, int64_t step_ms)
{
    for (int index = 0; index < count; index++) {
        CHECK_INT(write_record(0), PYR_OK);
        cluster_sim_run(world.cluster, NS_PER_S / 2);
        for (int32_t node = 0; node < world.nodes; node++) {
            cluster_sim_suspend(world.cluster, node, (uint64_t)step_ms * NS_PER_MS);
        }
    }
}

/* Check that the owner pays for the segments on @node, and still has memory for a producer. */
static void check_owner(int32_t node)
{
    const struct partition *log = log_on(node);
    uint64_t bytes = budget_held(log->shard->io, log->options.account, MEMORY_SEGMENTS);

    CHECK(bytes + SEGMENT_TABLES_PREPAID_BYTES >= segment_count(node) * sizeof(struct segment));
    CHECK(budget_admits(log->shard->io, log->options.account, MEMORY_PRODUCERS, FREE_BYTES / 8));
}

TEST(segment_memory, seals_full_segments_long_before_the_wal_is_full)
{
    begin(1, (const char *[]){"segment.bytes", "4096", nullptr});
    for (int index = 0; index < 120; index++) {
        write_slowly(1, 0);
        CHECK(log_on(0)->shard->full_tail_bytes < 270 * KIB);
    }
    CHECK(segment_count(0) >= 115);
    cluster_sim_destroy(world.cluster);
}

TEST(segment_memory, defers_rolls_on_every_replica_while_the_owner_is_short)
{
    begin(3, (const char *[]){"segment.bytes", "4096", nullptr});
    leave_little_memory();
    write_slowly(80, 0);
    int32_t follower = (world.leader + 1) % world.nodes;
    cluster_sim_crash(world.cluster, follower);
    cluster_sim_start(world.cluster, follower);
    cluster_sim_run(world.cluster, 3 * NS_PER_S);
    write_slowly(10, 0);
    for (int32_t node = 0; node < world.nodes; node++) {
        CHECK(segment_count(node) > 15 && segment_count(node) < 60);
        check_owner(node);
    }

    size_t count = segment_count(follower);
    for (int32_t node = 0; node < world.nodes; node++) {
        cluster_sim_free_state(world.cluster, node);
    }
    write_slowly(20, 0);
    CHECK(segment_count(follower) > count + 10);
    cluster_sim_destroy(world.cluster);
}

/* Without any memory, a record is kept for at most about twice the retention time of 20 steps. */
TEST(segment_memory, lets_retention_work_without_memory)
{
    begin(1, (const char *[]){"segment.ms", "3600000", "retention.ms", "36000000", nullptr});
    cluster_sim_fill_state(world.cluster, 0, 0);
    for (int64_t end = 1; end <= 150; end++) {
        write_slowly(1, HALF_HOUR_MS);
        CHECK(segment_count(0) <= SEGMENTS_GUARANTEED);
        CHECK(end - log_on(0)->record_start.value <= 50);
    }
    cluster_sim_destroy(world.cluster);
}

TEST(segment_memory, keeps_the_maximum_compaction_lag_without_memory)
{
    begin(1, (const char *[]){"cleanup.policy", "compact", "segment.bytes", "4096",
                              "max.compaction.lag.ms", "3600000", nullptr});
    write_slowly(20, HALF_HOUR_MS);
    CHECK(segment_count(0) >= 15);
    cluster_sim_fill_state(world.cluster, 0, 0);
    write_slowly(30, HALF_HOUR_MS);
    int64_t end = log_on(0)->offset_end;
    write_slowly(15, HALF_HOUR_MS);

    CHECK(log_on(0)->cleaned.end >= end);
    CHECK(segment_count(0) <= 2 * (size_t)SEGMENTS_GUARANTEED);
    cluster_sim_destroy(world.cluster);
}

TEST(segment_memory, refuses_gaps_that_force_more_segments_than_fit)
{
    enum pyr_err err = PYR_OK;
    int count = 0;

    begin(1, (const char *[]){nullptr});
    leave_little_memory();
    for (; count < 200 && err == PYR_OK; count++) {
        err = write_record(INT32_MAX - 1);
    }
    CHECK(count > 5);
    CHECK_INT(err, PYR_ERR_TOO_LARGE);
    CHECK_INT(write_record(0), PYR_OK);
    cluster_sim_destroy(world.cluster);
}

SLOW_TEST(segment_memory, takes_writes_for_a_year_of_hourly_segments)
{
    begin(1, (const char *[]){"segment.ms", "3600000", nullptr});
    /* That is the part of one in 100 partitions. */
    cluster_sim_fill_state(world.cluster, 0, 128 * KIB);
    write_slowly(365 * 48, HALF_HOUR_MS);
    check_owner(0);
    cluster_sim_crash(world.cluster, 0);
    cluster_sim_start(world.cluster, 0);
    cluster_sim_run(world.cluster, 5 * NS_PER_S);
    write_slowly(1, 0);
    check_owner(0);
    cluster_sim_destroy(world.cluster);
}
