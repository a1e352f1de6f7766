/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that clients are served while a replica is damaged or slow, and that the replica recovers.
 *
 * Covers node/replica/leadership.c, partition/replica/repair.c and
 * partition/replica/compaction_limit.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/shard/hosted_partition.h"
#include "partition/replica/internal.h"
#include "sim/cluster/client.h"

enum { NODES = 3, RECORD_BYTES = 3000 };

struct fixture {
    struct cluster_sim *cluster;
    struct log_id log;
    uint32_t record_count;
    bool drops_repairs; /* Responses to repair requests are lost. */
};

static bool on_peer_frame(void *ctx, int32_t, int32_t, struct bytes frame)
{
    return !((struct fixture *)ctx)->drops_repairs || frame.count < RECORD_BYTES;
}

static struct replica *replica_on(const struct fixture *fixture, int32_t number)
{
    return hosted_find(cluster_sim_broker(fixture->cluster, number, 0), &fixture->log)->replica;
}

/* Return the node that leads the partition, or -1. */
static int32_t leader_of(const struct fixture *fixture)
{
    for (int32_t number = 0; number < NODES; number++) {
        if (cluster_sim_is_up(fixture->cluster, number) &&
            hosted_find(cluster_sim_broker(fixture->cluster, number, 0), &fixture->log) &&
            replica_leads(replica_on(fixture, number), nullptr)) {
            return number;
        }
    }
    return -1;
}

/* Start a cluster with a topic that has @settings, and return its leader. */
static int32_t start(struct fixture *fixture, struct sim_settings settings)
{
    int32_t leader = -1;
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{1}},
                                                      .name = ask_text(ASK_TOPIC),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};
    sim_put_settings(&create, settings);
    *fixture = (struct fixture){0};
    fixture->cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = NODES,
                                                         .seed = case_seed(7),
                                                         .link_ns = 100000,
                                                         .timeout_ns = 250 * NS_PER_MS,
                                                         .on_peer_frame = on_peer_frame,
                                                         .ctx = fixture});
    cluster_sim_start_nodes(fixture->cluster, NODES);
    cluster_sim_run(fixture->cluster, 5 * NS_PER_S);
    CHECK_INT(ask_topic_change(fixture->cluster, NODES, &create), PYR_OK);
    cluster_sim_run(fixture->cluster, 2 * NS_PER_S);
    CHECK(ask_partition(fixture->cluster, 0, ASK_TOPIC, &fixture->log, &leader));
    return leader;
}

/* Produce @count records to @leader, one every @pause_ns. They have 64 different keys. */
static void produce(struct fixture *fixture, int32_t leader, int count, uint64_t pause_ns)
{
    static const uint8_t value[RECORD_BYTES];
    static uint8_t memory[RECORD_BYTES + 256];

    for (int index = 0; index < count; index++) {
        const uint8_t key = fixture->record_count++ % 64;
        const struct record record = {.key = {&key, 1}, .value = {value, sizeof value}};
        struct builder builder;
        builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
        struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        struct wire_message request = {.kind = WIRE_PRODUCE,
                                       .shard = ASK_SHARD,
                                       .payload = {batch.data, batch.count},
                                       .as.produce = {.log = fixture->log,
                                                      .acks = 2,
                                                      .timeout_ms = 5000,
                                                      .token = -1,
                                                      .expected_end = -1}};
        struct wire_message response;
        CHECK(cluster_sim_request(fixture->cluster, leader, &request, 9 * NS_PER_S, &response));
        CHECK_INT(response.as.produce_response.error, PYR_OK);
        cluster_sim_run(fixture->cluster, pause_ns);
    }
}

/* Fetch from the log start on the current leader, and return whether that brings records. */
static bool can_fetch(struct fixture *fixture)
{
    struct wire_message request = {.kind = WIRE_FETCH,
                                   .shard = ASK_SHARD,
                                   .as.fetch = {.log = fixture->log, .bytes_max = 65536}};
    struct wire_message response;
    int32_t leader = leader_of(fixture);
    CHECK(leader >= 0);
    CHECK(cluster_sim_request(fixture->cluster, leader, &request, 9 * NS_PER_S, &response));
    return response.as.fetch_response.error == PYR_OK && response.payload.count > RECORD_BYTES;
}

/* Put a bad sector into the first segment on node @number. */
static void break_sector(struct fixture *fixture, int32_t number)
{
    const struct partition *partition = replica_on(fixture, number)->partition;
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    dir_path(partition->shard->dir, partition->name, dir);
    segment_log_path(path, dir, 0);
    CHECK(sim_disk_break_sector(cluster_sim_disk(fixture->cluster, number), path, BLOCK_BYTES));
}

/* Restart the nodes one after another, which syncs their segments and empties their caches. */
static void restart_all(struct fixture *fixture)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_stop(fixture->cluster, number);
        while (cluster_sim_is_up(fixture->cluster, number)) {
            cluster_sim_run(fixture->cluster, 100 * NS_PER_MS);
        }
        cluster_sim_start(fixture->cluster, number);
        cluster_sim_run(fixture->cluster, 3 * NS_PER_S);
    }
}

/* Two of the three copies have a bad sector, and one of them is on the preferred leader. */
SLOW_TEST(healing, only_an_intact_replica_leads_until_the_others_are_repaired)
{
    struct fixture fixture;
    int32_t preferred = start(&fixture, (struct sim_settings){0});
    produce(&fixture, preferred, 20, 0);
    restart_all(&fixture);
    cluster_sim_run(fixture.cluster, 40 * NS_PER_S);
    CHECK_INT(leader_of(&fixture), preferred);
    int32_t intact = (preferred + 2) % NODES;
    fixture.drops_repairs = true;
    break_sector(&fixture, preferred);
    break_sector(&fixture, (preferred + 1) % NODES);

    for (int attempt = 0; !can_fetch(&fixture); attempt++) {
        CHECK(attempt < 2);
        cluster_sim_run(fixture.cluster, 2 * NS_PER_S);
    }

    int32_t epoch = replica_status(replica_on(&fixture, intact)).epoch;
    cluster_sim_run(fixture.cluster, 60 * NS_PER_S);
    CHECK_INT(leader_of(&fixture), intact);
    CHECK_INT(replica_status(replica_on(&fixture, intact)).epoch, epoch);

    fixture.drops_repairs = false;
    cluster_sim_run(fixture.cluster, 30 * NS_PER_S);
    CHECK_INT(leader_of(&fixture), preferred);
    CHECK(can_fetch(&fixture));
    cluster_sim_destroy(fixture.cluster);
}

SLOW_TEST(healing, lookup_by_time_starts_the_repair_of_a_bad_sector)
{
    struct fixture fixture;
    produce(&fixture, start(&fixture, (struct sim_settings){0}), 20, 0);
    restart_all(&fixture);
    int32_t leader = leader_of(&fixture);
    break_sector(&fixture, leader);
    struct wire_message request = {.kind = WIRE_FIND_OFFSET,
                                   .shard = ASK_SHARD,
                                   .as.find_offset = {.log = fixture.log, .at = 2}};
    struct wire_message response;

    CHECK(cluster_sim_request(fixture.cluster, leader, &request, 9 * NS_PER_S, &response));
    cluster_sim_run(fixture.cluster, NS_PER_S);

    CHECK_INT(replica_counts(replica_on(&fixture, leader))->repairs, 1);
    cluster_sim_destroy(fixture.cluster);
}

/* The follower sends the leader nothing while it waits for its disk. */
SLOW_TEST(healing, follower_with_a_slow_disk_copies_a_compacted_log_once)
{
    struct fixture fixture;
    int32_t leader = start(&fixture, (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                                           .max_compaction_lag_ms = 3000});
    int32_t slow = (leader + 1) % NODES;
    cluster_sim_crash(fixture.cluster, slow);
    produce(&fixture, leader, 100, 100 * NS_PER_MS);
    CHECK(replica_compacted_end(replica_on(&fixture, leader)) > 0);

    cluster_sim_start(fixture.cluster, slow);
    cluster_sim_slow_disk(fixture.cluster, slow, 4 * NS_PER_S); /* A job makes up to ten syncs. */
    produce(&fixture, leader, 600, 100 * NS_PER_MS);

    /* The disk's latency is random, so the follower can still be far behind. */
    const struct replica *follower = replica_on(&fixture, slow);
    int64_t end = replica_status(replica_on(&fixture, leader)).end;
    for (int seconds = 0; replica_status(follower).durable < end; seconds++) {
        CHECK(seconds < 120);
        cluster_sim_run(fixture.cluster, NS_PER_S);
    }
    CHECK_INT(replica_counts(follower)->installs, 1);
    CHECK_INT(replica_counts(follower)->installs_abandoned, 0);
    cluster_sim_destroy(fixture.cluster);
}
