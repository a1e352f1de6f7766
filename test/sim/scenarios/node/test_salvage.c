/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a partition shrinks to its leader for a salvage, and then grows again.
 *
 * Covers node/replica/salvage.c, metadata/salvage.c and partition/replica/shrink.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/shrink.h"
#include "sim/scenarios/node/shared_loss_fixture.h"

enum { DAMAGED = 2 };

/* Start three nodes that have all found the same damaged record. Return the leader. */
static int32_t start_damaged(struct scene *scene)
{
    scene_start(scene, NODES);
    flip_everywhere(scene, DAMAGED);
    (void)fetch_record(scene, DAMAGED);
    wait_s(scene, 15);
    return await_leader(scene);
}

/* Have the leader ask the controller for a salvage, but do not accept the loss yet. */
static void request_salvage(struct scene *scene)
{
    const struct wire_message accept = {.kind = WIRE_ACCEPT_LOSS, .as.accept_loss.log = scene->log};

    CHECK_INT(ask_leader(scene, accept).as.accept_loss_response.record_count, 0);
}

static uint32_t count_quarantined_segments(struct scene *scene, int32_t number)
{
    struct sim_disk *disk = cluster_sim_disk(scene->cluster, number);
    char path[PATH_BYTES_MAX];
    uint32_t count = 0;

    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        count += strstr(path, "quarantine/") && strstr(path, ".log");
    }
    return count;
}

/* SLV-1, SLV-3 */
TEST(salvage, quarantines_the_followers_and_takes_no_writes_until_they_are_back)
{
    struct scene scene;
    int32_t keeper = start_damaged(&scene);

    request_salvage(&scene);
    wait_s(&scene, 10);

    CHECK(replica_is_sole(replica_on(&scene, keeper)));
    CHECK(try_append(&scene) != PYR_OK);
    expect_records(&scene, RECORD(DAMAGED), 0);
    for (int32_t number = 0; number < NODES; number++) {
        CHECK_INT(count_quarantined_segments(&scene, number) > 0, number != keeper);
    }

    accept_losses(&scene);
    append_record(&scene);
    expect_healed(&scene, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

/* The node could otherwise return with the old log, and be elected. */
TEST(salvage, waits_for_a_node_that_has_not_retired_its_replica)
{
    struct scene scene;
    int32_t keeper = start_damaged(&scene);
    int32_t absent = (keeper + 1) % NODES;

    request_salvage(&scene);
    cluster_sim_crash(scene.cluster, absent);
    wait_s(&scene, 30);

    CHECK(is_in_salvage(&scene) && !replica_is_sole(replica_on(&scene, keeper)));
    cluster_sim_start(scene.cluster, absent);
    accept_losses(&scene);
    expect_healed(&scene, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

/* Crash the nodes in the bit mask @nodes, counted from the keeper, @ms after the request. */
static void check_crash(uint32_t nodes, uint64_t ms)
{
    struct scene scene;
    int32_t keeper = start_damaged(&scene);
    request_salvage(&scene);
    cluster_sim_run(scene.cluster, ms * NS_PER_MS);

    for (int32_t step = 0; step < NODES; step++) {
        if ((nodes >> step & 1) != 0) {
            cluster_sim_crash(scene.cluster, (keeper + step) % NODES);
        }
    }
    wait_s(&scene, 5);
    for (int32_t number = 0; number < NODES; number++) {
        if (!cluster_sim_is_up(scene.cluster, number)) {
            cluster_sim_start(scene.cluster, number);
        }
    }

    accept_losses(&scene);
    expect_healed(&scene, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

SLOW_TEST(salvage, ends_after_a_crash_at_any_moment)
{
    for (uint64_t ms = 0; ms < 4000; ms = (2 * ms) + 1) {
        for (uint32_t nodes = 1; nodes <= ALL_NODES; nodes += 2 * (uint32_t)case_step()) {
            check_crash(nodes, ms);
        }
    }
}

/* SLV-2. The request of a leader arrives after the others have elected a new one, which has
 * committed a record that the keeper lacks. */
TEST(salvage, keeps_the_records_of_a_later_leader)
{
    struct scene scene;
    int32_t keeper = start_damaged(&scene);
    const struct hosted_partition *hosted =
        hosted_find(cluster_sim_broker(scene.cluster, keeper, 0), &scene.log);
    struct wire_message request = {.kind = WIRE_PARTITION_SALVAGE,
                                   .as.partition_salvage = {.log = scene.log,
                                                            .phase = SALVAGE_SHRINKING,
                                                            .epoch = hosted->partition->epoch,
                                                            .keeper = hosted->self.storage}};
    cluster_sim_crash(scene.cluster, keeper);
    wait_s(&scene, 10);
    append_record(&scene);

    CHECK_INT(ask_topic_change(scene.cluster, NODES, &request), PYR_OK);
    wait_s(&scene, 10);
    cluster_sim_start(scene.cluster, keeper);

    accept_losses(&scene);
    expect_healed(&scene, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

/* The move waits until the leader has given up the records, and then takes even that replica. */
TEST(salvage, lets_a_move_that_begins_meanwhile_finish_afterward)
{
    struct scene scene;
    scene_start(&scene, NODES + 1);
    for (int32_t number = 0; number < scene.nodes; number++) {
        flip_record(&scene, number, DAMAGED);
    }
    (void)fetch_record(&scene, DAMAGED);
    wait_s(&scene, 15);
    int32_t keeper = await_leader(&scene);
    struct wire_message leave = {.kind = WIRE_NODE_LEAVE,
                                 .as.node_leave = {.node = {keeper + 1}, .timeout_ms = 2000}};
    request_salvage(&scene);
    cluster_sim_run(scene.cluster, 100 * NS_PER_MS);

    CHECK_INT(ask_topic_change(scene.cluster, scene.nodes, &leave), PYR_OK);

    wait_s(&scene, 20);
    accept_losses(&scene);
    CHECK(await_leader(&scene) != keeper && replica_on(&scene, scene.bystander));
    append_record(&scene);
    expect_records(&scene, 0, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

/* The followers still have the records, in the segment of the gap and in another one. */
TEST(salvage, first_repairs_what_has_rotted_on_the_leader_since_its_scan)
{
    struct scene scene;
    int32_t keeper = start_damaged(&scene);
    flip_record(&scene, keeper, DAMAGED + 12);
    flip_record(&scene, keeper, DAMAGED + 30);

    accept_losses(&scene);

    expect_healed(&scene, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

TEST(salvage, is_done_when_a_write_quorum_has_a_copy_and_no_sooner)
{
    struct scene scene;
    int32_t keeper = start_damaged(&scene);
    request_salvage(&scene);
    wait_s(&scene, 10);
    cluster_sim_crash(scene.cluster, (keeper + 1) % NODES);

    accept_losses(&scene);

    CHECK(!replica_is_sole(replica_on(&scene, keeper)));
    append_record(&scene);
    cluster_sim_start(scene.cluster, (keeper + 1) % NODES);
    expect_healed(&scene, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

/* It would otherwise take effect only after a fill, and delete the filled records. */
TEST(salvage, must_come_before_a_trim_if_the_state_is_blocked)
{
    struct scene scene;
    scene_start(&scene, NODES);
    flip_everywhere(&scene, DAMAGED);
    restart_without_snapshots(&scene);
    wait_s(&scene, 15);
    const struct wire_message trim = {
        .kind = WIRE_LOG_TRIM,
        .as.log_trim = {.log = scene.log, .offset = DAMAGED + 1, .timeout_ms = 1000}};

    CHECK_INT(ask_leader(&scene, trim).as.outcome.error, PYR_ERR_CORRUPT);

    fill_losses(&scene);
    expect_healed(&scene, 0);
    cluster_sim_destroy(scene.cluster);
}
