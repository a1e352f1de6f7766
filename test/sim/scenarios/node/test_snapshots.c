/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests nodes that are reverted to snapshots, with and without their memory.
 *
 * Covers replication/rollback_check.c, replication/divergence.c, partition/replica/log_hash.c and
 * BEA-4 in node/peer/heartbeat.c.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "record/builder.h"
#include "sim/cluster/client.h"

enum { NODES = 3, TEXT_BYTES = 4096 };

struct scene {
    struct cluster_sim *cluster;
    struct log_id log;
    struct sim_disk *disks[NODES]; /* Snapshots without memory. */
    char exit_message[512];
    char records[TEXT_BYTES]; /* The values that were acknowledged, one character each. */
};

static void note_exit(void *ctx, int32_t, const struct pyr_error *error)
{
    struct scene *scene = ctx;

    (void)snprintf(scene->exit_message, sizeof scene->exit_message, "%s", error->message);
}

static void wait_s(struct scene *scene, uint64_t seconds)
{
    cluster_sim_run(scene->cluster, seconds * NS_PER_S);
}

static struct replica *replica_on(struct scene *scene, int32_t number)
{
    struct hosted_partition *hosted =
        hosted_find(cluster_sim_broker(scene->cluster, number, 0), &scene->log);

    return hosted ? hosted->replica : nullptr;
}

/* Return why the replica on node @number has stopped, or "". */
static const char *failure_of(struct scene *scene, int32_t number)
{
    const struct replica *replica = replica_on(scene, number);

    return replica->failure.code == PYR_OK ? "" : replica->failure.message;
}

static bool health_mentions(struct scene *scene, int32_t number, const char *text)
{
    const struct health *health = &cluster_sim_broker(scene->cluster, number, 0)->health;

    for (uint32_t index = 0; index < health->count; index++) {
        if (strstr(health->series[index].error, text)) {
            return true;
        }
    }
    return false;
}

static int32_t await_leader(struct scene *scene)
{
    for (int turn = 0; turn < 40 * NODES; turn++) {
        int32_t number = turn % NODES;
        if (cluster_sim_is_up(scene->cluster, number) && replica_on(scene, number) &&
            consensus_is_established(&replica_on(scene, number)->consensus)) {
            return number;
        }
        wait_s(scene, number == NODES - 1);
    }
    fail_msg("there is no leader");
    return -1;
}

static void append(struct scene *scene, char mark, size_t count)
{
    size_t end = strlen(scene->records);

    for (size_t index = 0; index < count; index++) {
        const char value[] = {mark, '\0'};
        CHECK_INT(ask_append(scene->cluster, NODES, &scene->log, value), end);
        scene->records[end++] = mark;
    }
    scene->records[end] = '\0';
    wait_s(scene, 2);
}

/* Check that the partition takes writes, and that the leader has what was acknowledged. */
static void expect_records(struct scene *scene)
{
    char text[TEXT_BYTES];

    append(scene, 'z', 1);
    ask_read(scene->cluster, await_leader(scene), &scene->log, text);
    CHECK_TEXT(text, scene->records);
}

static void scene_start(struct scene *scene, uint64_t seed)
{
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{1}},
                                                      .name = ask_text(ASK_TOPIC),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};

    sim_put_settings(&create, (struct sim_settings){.segment_bytes = 4 * KIB});
    *scene = (struct scene){0};
    scene->cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = NODES,
                                      .seed = case_seed(seed),
                                      .takes_snapshots = true,
                                      .is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr,
                                      .on_exit = note_exit,
                                      .ctx = scene});
    cluster_sim_start_nodes(scene->cluster, NODES);
    wait_s(scene, 5);
    CHECK_INT(ask_topic_change(scene->cluster, NODES, &create), PYR_OK);
    wait_s(scene, 2);
    CHECK(ask_partition(scene->cluster, 0, ASK_TOPIC, &scene->log, &(int32_t){0}));
    append(scene, 'a', 5);
}

static void scene_end(struct scene *scene)
{
    cluster_sim_destroy(scene->cluster);
    for (int32_t number = 0; number < NODES; number++) {
        sim_disk_destroy(scene->disks[number]);
    }
}

static void crash_all(struct scene *scene)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(scene->cluster, number);
    }
}

/* -- With memory -- */

static void revert(struct scene *scene, int32_t number)
{
    cluster_sim_crash(scene->cluster, number);
    cluster_sim_revert(scene->cluster, number);
}

static void restart(struct scene *scene, int32_t number)
{
    cluster_sim_crash(scene->cluster, number);
    cluster_sim_start(scene->cluster, number);
    wait_s(scene, 5);
}

/* BEA-4 */
TEST(snapshots, a_reverted_process_exits_and_its_next_start_finds_the_loss)
{
    for (int32_t turn = 0; turn < 2 * NODES; turn++) {
        struct scene scene;
        int32_t number = turn % NODES;
        bool has_lost = turn >= NODES;
        scene_start(&scene, 1);
        CHECK(cluster_sim_snapshot(scene.cluster, number));
        append(&scene, 'b', has_lost ? 10 : 0);
        wait_s(&scene, 20);

        revert(&scene, number);
        cluster_sim_run(scene.cluster, NS_PER_S / 2);

        CHECK(!cluster_sim_is_up(scene.cluster, number));
        CHECK(strstr(scene.exit_message, "reverted to a snapshot"));
        cluster_sim_start(scene.cluster, number);
        wait_s(&scene, 10);
        CHECK_INT(strstr(failure_of(&scene, number), "has lost acknowledged") != nullptr, has_lost);
        expect_records(&scene);
        scene_end(&scene);
    }
}

/* BEA-4 */
TEST(snapshots, a_reverted_process_exits_although_its_node_has_restarted_since)
{
    for (int32_t number = 0; number < NODES; number++) {
        struct scene scene;
        scene_start(&scene, 2);
        CHECK(cluster_sim_snapshot(scene.cluster, number));
        restart(&scene, number);
        append(&scene, 'b', 10);

        revert(&scene, number);
        wait_s(&scene, 3);

        CHECK(strstr(scene.exit_message, "reverted to a snapshot"));
        cluster_sim_start(scene.cluster, number);
        wait_s(&scene, 10);
        CHECK(strstr(failure_of(&scene, number), "has lost acknowledged writes"));
        expect_records(&scene);
        scene_end(&scene);
    }
}

/* BEA-4 */
TEST(snapshots, a_reverted_process_exits_although_its_peers_have_restarted_while_it_ran)
{
    struct scene scene;
    scene_start(&scene, 13);
    CHECK(cluster_sim_snapshot(scene.cluster, 0));
    restart(&scene, 1);
    restart(&scene, 2);

    revert(&scene, 0);
    wait_s(&scene, 1);

    CHECK(strstr(scene.exit_message, "reverted to a snapshot"));
    scene_end(&scene);
}

/* BEA-4. The reverted process soon sends a heartbeat with the same number, but an older offset. */
TEST(snapshots, a_reverted_process_exits_although_only_one_heartbeat_has_followed)
{
    struct scene scene;
    scene_start(&scene, 12);
    int32_t leader = await_leader(&scene);
    CHECK(cluster_sim_snapshot(scene.cluster, leader));
    CHECK_INT(ask_produce(scene.cluster, leader, &scene.log, "b").offset, 5);
    const struct replica *follower = replica_on(&scene, (leader + 1) % NODES);
    while (replica_status(follower).committed < replica_status(replica_on(&scene, leader)).end) {
        cluster_sim_run(scene.cluster, NS_PER_MS);
    }

    revert(&scene, leader);
    wait_s(&scene, 2);

    CHECK(strstr(scene.exit_message, "reverted to a snapshot"));
    scene_end(&scene);
}

/* RPL-11. The peers have restarted, and so have forgotten the heartbeats. */
TEST(snapshots, a_running_replica_stops_if_a_peer_has_seen_more_of_it)
{
    struct scene scene;
    scene_start(&scene, 2);
    int32_t leader = await_leader(&scene);
    CHECK(cluster_sim_snapshot(scene.cluster, leader));
    append(&scene, 'b', 10);
    cluster_sim_crash(scene.cluster, leader);
    restart(&scene, (leader + 1) % NODES);
    restart(&scene, (leader + 2) % NODES);

    cluster_sim_revert(scene.cluster, leader);
    wait_s(&scene, 3);

    CHECK_TEXT(scene.exit_message, "");
    CHECK(strstr(failure_of(&scene, leader), "has lost acknowledged writes"));
    expect_records(&scene);
    scene_end(&scene);
}

/* PID-1 */
TEST(snapshots, a_reverted_process_hands_out_no_producer_id)
{
    for (int32_t turn = 0; turn < 2 * NODES; turn++) {
        struct scene scene;
        struct wire_message request = {.kind = WIRE_PRODUCER_ID, .as.producer_id.producer = -1};
        struct wire_message response;
        int32_t number = turn % NODES;
        scene_start(&scene, 11);
        CHECK(cluster_sim_snapshot(scene.cluster, number));
        CHECK(ask_producer_id(scene.cluster, number) >= 0);
        wait_s(&scene, 2);
        if (turn >= NODES) {
            restart(&scene, number);
        }

        revert(&scene, number);
        bool has_response =
            cluster_sim_request(scene.cluster, number, &request, NS_PER_S, &response);

        CHECK(!has_response || response.as.producer_id_response.error != PYR_OK);
        scene_end(&scene);
    }
}

/* Send node @number a batch of @count records, without waiting for the response. */
static void post_batch(struct scene *scene, int32_t number, int count)
{
    uint8_t memory[256];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    for (int index = 0; index < count; index++) {
        const struct record record = {.timestamp = 1, .value = ask_text("c")};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    const struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    struct wire_message request = {.kind = WIRE_PRODUCE,
                                   .shard = ASK_SHARD,
                                   .correlation = CLUSTER_SIM_POSTED,
                                   .payload = {batch.data, batch.count},
                                   .as.produce = {.log = scene->log,
                                                  .acks = 2,
                                                  .timeout_ms = 5000,
                                                  .token = -1,
                                                  .expected_end = -1}};

    cluster_sim_post(scene->cluster, number, &request);
}

/* The leader writes before it hears from a peer, and its batch spans the followers' log end. */
TEST(snapshots, a_reverted_leader_does_not_stop_its_intact_followers)
{
    struct scene scene;
    scene_start(&scene, 10);
    int32_t leader = await_leader(&scene);
    CHECK(cluster_sim_snapshot(scene.cluster, leader));
    CHECK_INT(ask_produce(scene.cluster, leader, &scene.log, "b").offset, 5);
    scene.records[5] = 'b';
    cluster_sim_run(scene.cluster, 5 * NS_PER_MS);

    revert(&scene, leader);
    post_batch(&scene, leader, 2);
    wait_s(&scene, 10);

    CHECK_TEXT(failure_of(&scene, (leader + 1) % NODES), "");
    CHECK_TEXT(failure_of(&scene, (leader + 2) % NODES), "");
    expect_records(&scene);
    scene_end(&scene);
}

/* The reverted leader continues its epoch with the follower that was away, and then goes down. */
TEST(snapshots, a_difference_that_no_quorum_can_settle_is_reported)
{
    struct scene scene;
    scene_start(&scene, 11);
    int32_t leader = await_leader(&scene);
    int32_t intact = (leader + 1) % NODES;
    int32_t away = (leader + 2) % NODES;
    CHECK(cluster_sim_snapshot(scene.cluster, leader));
    cluster_sim_cut(scene.cluster, leader, away, true);
    CHECK_INT(ask_produce(scene.cluster, leader, &scene.log, "b").offset, 5);
    cluster_sim_crash(scene.cluster, intact);
    revert(&scene, leader);
    cluster_sim_cut(scene.cluster, leader, away, false);
    post_batch(&scene, leader, 1);
    wait_s(&scene, 1);

    cluster_sim_crash(scene.cluster, leader);
    cluster_sim_start(scene.cluster, intact);
    wait_s(&scene, 10);

    const char *expected = "has other records than the leader from offset";
    CHECK(health_mentions(&scene, intact, expected) || health_mentions(&scene, away, expected));
    scene_end(&scene);
}

/* Only the leader and the reverted follower had the records, and the leader is down. */
TEST(snapshots, a_loss_that_nobody_could_know_is_reported_at_the_first_contact)
{
    struct scene scene;
    scene_start(&scene, 3);
    int32_t leader = await_leader(&scene);
    int32_t reverted = (leader + 1) % NODES;
    int32_t away = (leader + 2) % NODES;
    CHECK(cluster_sim_snapshot(scene.cluster, reverted));
    cluster_sim_crash(scene.cluster, away);
    append(&scene, 'b', 10);
    cluster_sim_crash(scene.cluster, leader);
    revert(&scene, reverted);
    cluster_sim_start(scene.cluster, away);
    scene.records[5] = '\0';
    (void)await_leader(&scene);
    append(&scene, 'c', 3);

    cluster_sim_start(scene.cluster, leader);
    wait_s(&scene, 3);

    CHECK(strstr(failure_of(&scene, leader), "without this one's 10 records from offset 5 on"));
    expect_records(&scene);
    scene_end(&scene);
}

/* -- Without memory -- */

static void take_cold_snapshots(struct scene *scene)
{
    crash_all(scene);
    for (int32_t number = 0; number < NODES; number++) {
        scene->disks[number] = sim_disk_copy(cluster_sim_disk(scene->cluster, number));
    }
    cluster_sim_start_nodes(scene->cluster, NODES);
    (void)await_leader(scene);
}

static void start_reverted(struct scene *scene, int32_t number)
{
    cluster_sim_disk_restore(scene->cluster, number, scene->disks[number]);
    cluster_sim_start(scene->cluster, number);
}

/* Delete all records, and wait until the log start has moved. */
static void trim(struct scene *scene)
{
    const int64_t end = (int64_t)strlen(scene->records);
    struct wire_message request = {
        .kind = WIRE_LOG_TRIM,
        .as.log_trim = {.log = scene->log, .offset = end, .timeout_ms = 5000}};
    struct wire_message response;

    CHECK(cluster_sim_request(scene->cluster, await_leader(scene), &request, 9 * NS_PER_S,
                              &response));
    CHECK_INT(response.as.outcome.error, PYR_OK);
    wait_s(scene, UINT64_C(16) * 60); /* The leader waits that long for a follower. */
    CHECK(replica_on(scene, await_leader(scene))->consensus.log_start.end > 20);
}

/* What the reverted nodes do after their writes. */
enum sequel { SEQUEL_NONE, SEQUEL_TRIM, SEQUEL_TRIM_AND_ELECTION };

/* Revert all nodes but @intact, which has seen @elections more of them, and write @count records
 * before it returns. Return whether the others have used its last epoch again. */
static bool check_reverted_majority(int32_t intact, int elections, size_t count, enum sequel sequel)
{
    struct scene scene;
    scene_start(&scene, 4 + (uint64_t)elections);
    take_cold_snapshots(&scene);
    for (int turn = 0; turn < elections; turn++) {
        restart(&scene, await_leader(&scene));
    }
    append(&scene, 'b', 10);
    int32_t old_epoch = replica_on(&scene, intact)->partition->epoch_last;
    crash_all(&scene);
    start_reverted(&scene, (intact + 1) % NODES);
    start_reverted(&scene, (intact + 2) % NODES);
    scene.records[5] = '\0';
    bool is_reused = replica_on(&scene, await_leader(&scene))->partition->epoch_last == old_epoch;
    append(&scene, 'c', count);
    if (sequel != SEQUEL_NONE) {
        trim(&scene);
    }
    if (sequel == SEQUEL_TRIM_AND_ELECTION) {
        restart(&scene, await_leader(&scene));
    }

    cluster_sim_start(scene.cluster, intact);
    wait_s(&scene, 20);

    if (sequel == SEQUEL_TRIM_AND_ELECTION) {
        const struct broker_shard *broker = cluster_sim_broker(scene.cluster, intact, 0);
        CHECK(broker->node->identity->is_metadata_stale);
        CHECK_INT(partition_record_bounds(replica_on(&scene, intact)->partition).start.value, 0);
        CHECK_INT(partition_record_bounds(replica_on(&scene, intact)->partition).end.value, 15);
    } else {
        CHECK(strstr(failure_of(&scene, intact), "without this one's 10 records from offset 5 on"));
    }
    CHECK_TEXT(failure_of(&scene, (intact + 1) % NODES), "");
    CHECK_TEXT(failure_of(&scene, (intact + 2) % NODES), "");
    if (sequel != SEQUEL_NONE) {
        append(&scene, 'z', 1);
    } else {
        expect_records(&scene);
    }
    scene_end(&scene);
    return is_reused;
}

/* RPL-13, RPL-14 */
TEST(snapshots, an_intact_node_that_starts_last_stops_and_the_others_go_on)
{
    static const size_t counts[] = {0, 3, 10, 30};
    int reused_count = 0;

    for (int32_t turn = 0; turn < NODES * 3 * 4; turn += (int32_t)MIN(case_step(), 5)) {
        reused_count +=
            check_reverted_majority(turn % NODES, turn / NODES % 3, counts[turn / 9], SEQUEL_NONE);
    }
    CHECK_REACHED(reused_count > 0);
}

/* RPL-4, OFC-3 */
SLOW_TEST(snapshots, an_intact_node_keeps_its_log_although_the_others_have_deleted_those_offsets)
{
    int reused_count = 0;

    for (int32_t turn = 0; turn < NODES * 2; turn++) {
        enum sequel sequel = turn % 2 == 0 ? SEQUEL_TRIM : SEQUEL_TRIM_AND_ELECTION;
        reused_count += check_reverted_majority(turn % NODES, turn / NODES, 100, sequel);
    }
    CHECK_REACHED(reused_count > 0);
}

TEST(snapshots, a_whole_cluster_returns_to_a_snapshot_in_any_order)
{
    for (int32_t turn = 0; turn < 2 * NODES; turn++) {
        struct scene scene;
        scene_start(&scene, 9);
        take_cold_snapshots(&scene);
        append(&scene, 'b', 10);
        crash_all(&scene);
        scene.records[5] = '\0';

        for (int32_t step = 0; step < NODES; step++) {
            start_reverted(&scene, (turn + step * (turn < NODES ? 1 : 2)) % NODES);
            wait_s(&scene, 15);
        }

        expect_records(&scene);
        for (int32_t number = 0; number < NODES; number++) {
            CHECK_TEXT(failure_of(&scene, number), "");
        }
        scene_end(&scene);
    }
}
