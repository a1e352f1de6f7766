/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests damage that two replicas share after the third has lost its disk. The replacement cannot
 * copy past the damage, so the lost replica remains a voter until the damage is resolved.
 *
 * Covers partition/replica/repair_fetch.c, partition/replica/install_segments.c and
 * metadata/nodes.c.
 */
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "sim/scenarios/node/shared_loss_fixture.h"

enum { REPLACED = NODES - 1, DAMAGED = 30 };

/* Crash all nodes, and empty one disk. On the others, damage a record in the segments, and also in
 * the WAL unless @has_wal_copy. */
static void lose_disk_and_record(struct scene *scene, bool has_wal_copy)
{
    scene_start(scene, NODES);
    crash_all(scene);
    cluster_sim_disk_replace(scene->cluster, REPLACED);
    for (int32_t number = 0; number < REPLACED; number++) {
        if (has_wal_copy) {
            flip_in_files(scene, number, DAMAGED, ".log");
        } else {
            flip_record(scene, number, DAMAGED);
        }
    }
}

/* Leave node 0 as the only one whose log reaches the record at RECORDS, and damage that record.
 * It is in the last segment, whose rewrite needs a commit. */
static void damage_longest_log(struct scene *scene)
{
    scene_start(scene, NODES);
    make_leader(scene, 0);
    stop_node(scene, 1);
    for (int count = 0; count < 7; count++) {
        append_record(scene);
    }
    wait_s(scene, 2);
    stop_node(scene, 0);
    cluster_sim_crash(scene->cluster, REPLACED);
    cluster_sim_disk_replace(scene->cluster, REPLACED);
    flip_record(scene, 0, RECORDS);

    start_all(scene);
    wait_s(scene, 30);
    CHECK(strstr(scene->message, "the record at offset 55,"));
}

/* Check that the partition takes writes, and serves all records but the damaged one. */
static void expect_gap(struct scene *scene)
{
    wait_s(scene, 30);
    append_record(scene);
    expect_records(scene, RECORD(DAMAGED), 0);
    CHECK(strstr(scene->message, "the record at offset 30,"));
}

/* Start four nodes, crash one that has a replica, and damage a record on all the others. Then begin
 * to remove the crashed node, and return its number. */
static int32_t remove_node_behind_damage(struct scene *scene)
{
    scene_start(scene, NODES + 1);
    int32_t removed = scene->bystander == NODES ? NODES - 1 : NODES;
    struct wire_message leave = {.kind = WIRE_NODE_LEAVE,
                                 .as.node_leave = {.node = {removed + 1}, .timeout_ms = 2000}};

    cluster_sim_crash(scene->cluster, removed);
    for (int32_t number = 0; number < scene->nodes; number++) {
        if (number != removed) {
            flip_record(scene, number, DAMAGED);
        }
    }
    wait_s(scene, 10);
    CHECK_INT(ask_topic_change(scene->cluster, scene->nodes, &leave), PYR_OK);
    wait_s(scene, 60);
    CHECK(replica_on(scene, scene->bystander));
    scene->bystander = removed;
    return removed;
}

/* Check that the loss cannot be accepted, because some replica has not responded. */
static void expect_accept_refused(struct scene *scene)
{
    const struct wire_message accept = {.kind = WIRE_ACCEPT_LOSS, .as.accept_loss.log = scene->log};

    CHECK_INT(ask_leader(scene, accept).as.outcome.error, PYR_ERR_UNSUPPORTED);
}

/* -- Tests -- */

TEST(shared_loss, a_lost_disk_does_not_block_the_copy_in_the_wal)
{
    struct scene scene;
    lose_disk_and_record(&scene, true);

    start_all(&scene);

    expect_healed(&scene, 0);
    cluster_sim_destroy(scene.cluster);
}

TEST(shared_loss, a_lost_disk_does_not_block_a_fill)
{
    struct scene scene;
    lose_disk_and_record(&scene, false);

    start_all(&scene);

    expect_gap(&scene);
    fill_losses(&scene);
    expect_healed(&scene, 0);
    cluster_sim_destroy(scene.cluster);
}

TEST(shared_loss, a_lost_disk_blocks_accepting_the_loss_only_while_its_node_is_down)
{
    struct scene scene;
    lose_disk_and_record(&scene, false);
    cluster_sim_start_nodes(scene.cluster, REPLACED);
    wait_s(&scene, 15);
    (void)fetch_record(&scene, DAMAGED);
    wait_s(&scene, 30);
    expect_accept_refused(&scene);

    cluster_sim_start(scene.cluster, REPLACED);

    expect_gap(&scene);
    accept_losses(&scene);
    expect_healed(&scene, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

TEST(shared_loss, is_accepted_although_no_follower_is_past_the_gap)
{
    struct scene scene;
    damage_longest_log(&scene);

    accept_losses(&scene);

    expect_healed(&scene, RECORD(RECORDS));
    cluster_sim_destroy(scene.cluster);
}

TEST(shared_loss, is_filled_although_no_follower_is_past_the_gap)
{
    struct scene scene;
    damage_longest_log(&scene);

    fill_losses(&scene);

    expect_healed(&scene, 0);
    cluster_sim_destroy(scene.cluster);
}

TEST(shared_loss, a_lost_disk_does_not_block_replicas_without_snapshots)
{
    struct scene scene;
    lose_disk_and_record(&scene, false);

    for (int32_t number = 0; number < REPLACED; number++) {
        delete_files(&scene, number, ASK_TOPIC "-0/" SNAPSHOT_FILE_NAME);
    }
    start_all(&scene);
    wait_s(&scene, 30);

    expect_records(&scene, RECORD(DAMAGED), 0);
    accept_losses(&scene);
    expect_healed(&scene, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

TEST(shared_loss, a_lost_disk_of_a_node_that_is_being_removed_does_not_block_accepting_the_loss)
{
    struct scene scene;
    int32_t removed = remove_node_behind_damage(&scene);
    expect_accept_refused(&scene);

    cluster_sim_disk_replace(scene.cluster, removed);
    cluster_sim_start(scene.cluster, removed);

    expect_gap(&scene);
    accept_losses(&scene);
    expect_healed(&scene, RECORD(DAMAGED));
    cluster_sim_destroy(scene.cluster);
}

TEST(shared_loss, a_lost_disk_of_a_node_that_is_being_removed_does_not_block_a_fill)
{
    struct scene scene;
    int32_t removed = remove_node_behind_damage(&scene);

    cluster_sim_disk_replace(scene.cluster, removed);
    cluster_sim_start(scene.cluster, removed);

    expect_gap(&scene);
    fill_losses(&scene);
    expect_healed(&scene, 0);
    cluster_sim_destroy(scene.cluster);
}

TEST(shared_loss, a_node_that_is_being_removed_supplies_the_record_if_it_kept_its_disk)
{
    struct scene scene;
    int32_t removed = remove_node_behind_damage(&scene);

    cluster_sim_start(scene.cluster, removed);

    expect_healed(&scene, 0);
    cluster_sim_destroy(scene.cluster);
}

TEST(shared_loss, a_node_that_is_being_removed_supplies_the_record_if_its_old_disk_returns)
{
    struct scene scene;
    int32_t removed = remove_node_behind_damage(&scene);
    struct sim_disk *old_disk = sim_disk_copy(cluster_sim_disk(scene.cluster, removed));
    cluster_sim_disk_replace(scene.cluster, removed);
    cluster_sim_start(scene.cluster, removed);
    expect_gap(&scene);

    stop_node(&scene, removed);
    cluster_sim_disk_restore(scene.cluster, removed, old_disk);
    cluster_sim_start(scene.cluster, removed);

    expect_healed(&scene, 0);
    sim_disk_destroy(old_disk);
    cluster_sim_destroy(scene.cluster);
}
