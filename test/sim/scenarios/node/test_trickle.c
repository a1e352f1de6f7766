/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of what a single node with default settings writes to its WAL under a very light load.
 *
 * Covers the empty flushes of wal/wal.c, long sync intervals, and commits of unchanged offsets.
 */
#include "base/time_units.h"
#include "config/keys.h"
#include "group/group_limits.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/shard/internal.h"
#include "sim/cluster/client.h"
#include "sim/cluster/group_clients.h"

#define MS      NS_PER_MS
#define S       NS_PER_S
#define WEEK_NS (S * 7 * 24 * 3600)

static struct {
    struct config_loaded defaults;
    struct cluster_sim *cluster;
    struct log_id log;
    struct readers readers;
} gateway;

static void ignore_trickle_response(void *, const struct wire_message *)
{
}

/* Start a node with a topic that has @settings. */
static void start_gateway(struct sim_settings settings)
{
    struct config_target target = config_init(&gateway.defaults);
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{1}},
                                                      .name = ask_text(ASK_TOPIC),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};
    config_defaults(&target);
    gateway.cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = 1,
                                                         .link_ns = MS / 5,
                                                         .config = &gateway.defaults.config,
                                                         .on_response = ignore_trickle_response});
    cluster_sim_start_nodes(gateway.cluster, 1);
    sim_put_settings(&create, settings);
    CHECK_INT(ask_topic_change(gateway.cluster, 1, &create), PYR_OK);
    cluster_sim_run(gateway.cluster, 20 * S);
    CHECK(ask_partition(gateway.cluster, 0, ASK_TOPIC, &gateway.log, &(int32_t){0}));
}

static struct wal_counters wal_counts(void)
{
    struct wal_counters counters;

    wal_counters(cluster_sim_broker(gateway.cluster, 0, 0)->shard->wal, &counters);
    return counters;
}

/* Produce @count records, with a pause of @pause_ns after each. */
static void produce_slowly(int count, uint64_t pause_ns)
{
    for (int index = 0; index < count; index++) {
        CHECK_INT(ask_produce(gateway.cluster, 0, &gateway.log, "a").error, PYR_OK);
        cluster_sim_run(gateway.cluster, pause_ns);
    }
}

TEST(trickle, takes_one_block_per_write_and_one_at_its_end)
{
    start_gateway((struct sim_settings){0});
    produce_slowly(2, 100 * MS);
    const struct wal_counters before = wal_counts();

    produce_slowly(50, 100 * MS);
    CHECK_INT(wal_counts().bytes_written - before.bytes_written, 50 * BLOCK_BYTES);
    produce_slowly(1, WAL_TRICKLE_NS + 10 * MS);
    CHECK_INT(wal_counts().flushes - before.flushes, 52);
    cluster_sim_destroy(gateway.cluster);
}

/* The third block holds the commit offset, and needs no proof itself. */
TEST(trickle, leaves_a_lone_write_its_quick_proof)
{
    start_gateway((struct sim_settings){0});
    produce_slowly(5, 100 * MS);
    cluster_sim_run(gateway.cluster, 10 * S);
    const struct wal_counters before = wal_counts();

    produce_slowly(1, (WAL_IDLE_MS_DEFAULT + 1) * MS);
    CHECK_INT(wal_counts().flushes_empty - before.flushes_empty, 1);
    cluster_sim_run(gateway.cluster, 10 * S);
    CHECK_INT(wal_counts().flushes - before.flushes, 3);
    cluster_sim_destroy(gateway.cluster);
}

/* Return the high watermark that a fetch reports, which may wait @wait_ms for new records. */
static int64_t fetched_end(uint32_t wait_ms)
{
    struct wire_message response;
    struct wire_message fetch = {.kind = WIRE_FETCH,
                                 .as.fetch = {.log = gateway.log,
                                              .bytes_max = 65536,
                                              .level = WIRE_LEVEL_LEADER,
                                              .wait_ms = wait_ms}};

    CHECK(cluster_sim_request(gateway.cluster, 0, &fetch, S, &response));
    CHECK_INT(response.as.fetch_response.error, PYR_OK);
    return response.as.fetch_response.offset_committed;
}

static const struct sim_settings long_interval = {.sync = PARTITION_POLICY_BATCH,
                                                  .sync_interval_ms = 10000};

TEST(trickle, is_synced_once_per_long_interval_beside_a_consumer)
{
    start_gateway(long_interval);
    produce_slowly(105, 100 * MS);
    const struct wal_counters before = wal_counts();

    for (int64_t half_second = 0; half_second < 62; half_second++) {
        CHECK(fetched_end(1) >= 5 * half_second);
        produce_slowly(5, 100 * MS);
    }
    CHECK_INT(wal_counts().flushes - before.flushes, 3);
    cluster_sim_destroy(gateway.cluster);
}

TEST(trickle, cuts_a_long_interval_short_for_a_query_a_deletion_or_a_stop)
{
    start_gateway(long_interval);
    produce_slowly(1, 0);
    CHECK_INT(fetched_end(1), 0);
    CHECK_INT(fetched_end(0), 1);

    struct wire_message response;
    struct wire_message delete = {
        .kind = WIRE_LOG_TRIM,
        .as.log_trim = {.log = gateway.log, .offset = 1, .timeout_ms = 5000}};
    CHECK(cluster_sim_request(gateway.cluster, 0, &delete, 2 * S, &response));
    CHECK_INT(response.as.log_response.error, PYR_OK);

    produce_slowly(1, 0);
    cluster_sim_stop(gateway.cluster, 0);
    cluster_sim_run(gateway.cluster, 3 * S);
    CHECK(!cluster_sim_is_up(gateway.cluster, 0));
    cluster_sim_start(gateway.cluster, 0);
    cluster_sim_run(gateway.cluster, 3 * S);
    CHECK_INT(ask_produce(gateway.cluster, 0, &gateway.log, "a").offset, 2);
    cluster_sim_destroy(gateway.cluster);
}

/* -- Offsets -- */

static struct wire_message commit_of(const struct wire_group_offset *row)
{
    return (struct wire_message){.kind = WIRE_OFFSETS_COMMIT,
                                 .correlation = CLUSTER_SIM_POSTED + 1,
                                 .as.offsets = {.log = gateway.readers.log,
                                                .group = ask_text(gateway.readers.group),
                                                .offsets = row,
                                                .offset_count = 1}};
}

/* Commit @row, and return whether that wrote to the WAL. */
static bool commit_writes(const struct wire_group_offset *row)
{
    struct wire_message request = commit_of(row);
    struct wire_message response;
    uint64_t before = wal_counts().entries;

    CHECK(readers_ask(&gateway.readers, &request, &response));
    CHECK_INT(response.as.offsets_response.error, PYR_OK);
    cluster_sim_run(gateway.cluster, 3 * S);
    return wal_counts().entries > before;
}

static struct wire_group_offset start_group(void)
{
    start_gateway((struct sim_settings){0});
    readers_begin(&gateway.readers, gateway.cluster, 1, "orders-app");
    const struct wire_group_offset row = {.topic = gateway.readers.topic, .offset = 5};
    CHECK(commit_writes(&row));
    return row;
}

TEST(trickle, writes_only_offsets_that_have_changed)
{
    struct wire_group_offset row = start_group();
    CHECK(!commit_writes(&row));
    row.metadata = ask_text("host 7");
    CHECK(commit_writes(&row));
    row.epoch++;
    CHECK(commit_writes(&row));
    CHECK(!commit_writes(&row));

    /* The stored offset is about to change, so the commit that restores it is no repetition. */
    const struct wire_group_offset later = {.topic = row.topic, .offset = 6};
    struct wire_message request = commit_of(&later);
    cluster_sim_slow_disk(gateway.cluster, 0, 100 * MS);
    cluster_sim_post(gateway.cluster, 0, &request);
    (void)commit_writes(&row);
    CHECK_INT(readers_offset(&gateway.readers, 0), 5);
    cluster_sim_destroy(gateway.cluster);
}

static void age_offsets(uint64_t ns)
{
    cluster_sim_suspend(gateway.cluster, 0, ns);
    cluster_sim_run(gateway.cluster, GROUP_EXPIRY_CHECK_NS + S);
}

TEST(trickle, keeps_repeated_offsets_for_the_whole_retention_time)
{
    const uint64_t renewal_ns = WEEK_NS / GROUP_RENEWALS_PER_RETENTION;
    const struct wire_group_offset row = start_group();

    age_offsets(renewal_ns);
    CHECK(commit_writes(&row));
    age_offsets(renewal_ns - 60 * S);
    CHECK(!commit_writes(&row));
    age_offsets(WEEK_NS - 60 * S);
    CHECK_INT(readers_offset(&gateway.readers, 0), 5);
    gateway.readers.committed[0] = -1;
    age_offsets(renewal_ns);
    CHECK_INT(readers_offset(&gateway.readers, 0), -1);
    cluster_sim_destroy(gateway.cluster);
}
