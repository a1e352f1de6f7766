/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the loss of all WAL files of a node, with a crash at the worst moment. Damage to one file
 * is in test_damage_matrix.c.
 *
 * Covers wal/check.c and partition/cleanup/deleted_files.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/tier.h"
#include "sim/io/damage.h"
#include "sim/scenarios/node/damage_fixture.h"

static struct damage_fixture fixture;

static void expect_success(const char *failure)
{
    CHECK_TEXT(failure ? failure : "", "");
}

static void truncate_wal(struct sim_disk *disk)
{
    char path[PATH_BYTES_MAX];

    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, ".wal")) {
            CHECK(sim_disk_truncate(disk, path, 0));
        }
    }
}

/* Make the WAL of each node write, so that it checks its files, and wait until all have exited. */
static void write_until_exit(int32_t nodes)
{
    IGNORE_ERROR(ask_create(fixture.cluster, 1, "last", 209), "the node may exit first");
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    CHECK_INT(fixture.exit_count, nodes);
    fixture.exit_count = 0;
}

/* All nodes lose their files, so no replica can make up for another. */
static void lose_wal_while_running(int32_t nodes, void (*lose)(struct sim_disk *disk))
{
    damage_fixture_start(&fixture, nodes);
    expect_success(damage_fixture_write(&fixture));
    for (int32_t number = 0; number < nodes; number++) {
        struct shard *shard = broker_storage_shard(cluster_sim_broker(fixture.cluster, number, 0));
        shard_set_rates(shard, 0, 0); /* The next scrub is normally days away. */
        lose(cluster_sim_disk(fixture.cluster, number));
    }

    write_until_exit(nodes);

    cluster_sim_start_nodes(fixture.cluster, nodes);
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    expect_success(damage_fixture_write(&fixture));
    expect_success(damage_fixture_check(&fixture, false));
    CHECK_INT(fixture.exit_count, 0);
    damage_fixture_stop(&fixture);
}

TEST(lost_wal, a_running_node_saves_its_records_and_exits)
{
    lose_wal_while_running(1, sim_damage_delete_wal);
    lose_wal_while_running(1, truncate_wal);
}

SLOW_TEST(lost_wal, three_running_nodes_save_their_records_and_exit)
{
    lose_wal_while_running(3, sim_damage_delete_wal);
}

/* A crash can cost the newest changes, but the node must start, and take writes again. */
SLOW_TEST(lost_wal, a_crash_before_that_exit_does_not_stop_the_start)
{
    enum { IMAGES = 40 };
    struct sim_disk *images[IMAGES];
    damage_fixture_start(&fixture, 1);
    struct sim_disk *disk = cluster_sim_disk(fixture.cluster, 0);
    expect_success(damage_fixture_write(&fixture));
    sim_damage_delete_wal(disk);
    sim_record_start(disk);
    write_until_exit(1);
    sim_record_stop(disk);
    for (size_t index = 0; index < IMAGES; index++) {
        size_t event = index * sim_record_count(disk) / IMAGES;
        images[index] =
            sim_record_image(disk, event, SIM_CRASH_RANDOM, case_seed(event), &(uint64_t){0});
    }

    for (size_t index = 0; index < IMAGES; index++) {
        if (index > 0) {
            cluster_sim_crash(fixture.cluster, 0);
        }
        cluster_sim_disk_restore(fixture.cluster, 0, images[index]);
        cluster_sim_start(fixture.cluster, 0);
        cluster_sim_run(fixture.cluster, 3 * NS_PER_S);
        CHECK_INT(ask_create(fixture.cluster, 1, "new", 210), PYR_OK);
        sim_disk_destroy(images[index]);
    }
    CHECK_INT(fixture.exit_count, 0);
    damage_fixture_stop(&fixture);
}

static struct partition *tiered_log(void)
{
    return logs_find_by_name(broker_storage_shard(cluster_sim_broker(fixture.cluster, 0, 0)),
                             TIERED_TOPIC "-0");
}

TEST(lost_wal, uploaded_records_survive)
{
    damage_fixture_start(&fixture, 1);
    expect_success(damage_fixture_write(&fixture));
    while (replica_uploaded_end(tiered_log()->replica).value < fixture.round) {
        cluster_sim_run(fixture.cluster, NS_PER_MS);
    }
    const struct segment_end synced = segment_log_synced(tiered_log()->segments);
    CHECK_INT(synced.offset - synced.internal_count, fixture.round);

    cluster_sim_crash(fixture.cluster, 0);
    sim_damage_delete_wal(cluster_sim_disk(fixture.cluster, 0));
    cluster_sim_start(fixture.cluster, 0);
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);

    /* Only the safety margin after the last record is reported. */
    const struct segment_loss *loss = replica_loss(tiered_log()->replica);
    CHECK(loss);
    CHECK_INT(loss->first.value, fixture.round);
    damage_fixture_stop(&fixture);
}
