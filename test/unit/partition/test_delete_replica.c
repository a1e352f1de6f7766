/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests deleting and restoring replicas that have uncommitted batches: partition/delete.c.
 */
#include "base/limits.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/cleanup/trash.h"
#include "partition/log/internal.h"
#include "record/control.h"

#define NAME "replica-0"

enum { EPOCH = 1025, PROMISE = 2050, BATCHES = 3, COMMITTED = 1 };

static struct shard_fixture life;

/* Check that @replica has the state in which it was deleted. */
static void replica_check(const struct partition *replica)
{
    CHECK_INT(replica->offset_end, BATCHES);
    CHECK_INT(replica->offset_durable, BATCHES);
    CHECK_INT(replica->offset_committed, COMMITTED);
    CHECK_INT(replica->epoch_durable, PROMISE);
}

/* Other replicas may have committed a batch based on this one's acknowledgement, so a restore must
 * bring it back. Deletion must also work when no leader is left to commit it. */
TEST(replica_delete, keeps_uncommitted_batches)
{
    for (int round = 0; round < 3; round++) {
        struct sim_disk *disk = sim_disk_create();
        shard_case_open_logs(&life, disk, 5, 0);
        struct partition *replica = shard_case_open_replica(&life);
        for (int batch = 0; batch < BATCHES; batch++) {
            shard_case_follow_clock(replica, EPOCH, partition_now_ms(replica));
        }
        CHECK_INT(partition_commit_to(replica, COMMITTED, NULL), PYR_OK);
        CHECK_INT(partition_promise(replica, PROMISE, &life.error), PYR_OK);

        CHECK_INT(shard_case_delete(&life, NAME), PYR_OK);
        shard_partition_release(replica);
        if (round > 0) {
            struct sim_disk *image =
                sim_disk_crash(disk, round == 1 ? SIM_CRASH_NONE : SIM_CRASH_ALL, 3);
            shard_case_end(&life);
            sim_disk_destroy(disk);
            disk = image;
            shard_case_open_logs(&life, disk, 6, 0);
        }
        CHECK_INT(shard_case_restore(&life, NAME, NULL), PYR_OK);

        replica_check(shard_case_open_replica(&life));
        struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 4);
        shard_case_end(&life);
        shard_case_open_logs(&life, image, 7, 0);
        replica_check(shard_case_open_replica(&life));
        shard_case_end(&life);
        CHECK_INT(life.allocations_live, 0);
        sim_disk_destroy(image);
        sim_disk_destroy(disk);
    }
}

/* The assignment epoch survives deletion, and a request to expire an older assignment is
 * ignored. */
TEST(replica_delete, expires_only_for_its_assignment_epoch)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *replica = NULL;
    const struct partition_options options = {.policy = PARTITION_POLICY_ALWAYS,
                                              .is_cached = true,
                                              .is_replicated = true,
                                              .id = {.value = {7, 7}},
                                              .assignment_epoch = 3,
                                              .segment_bytes = 16 << 10};
    shard_case_open_logs(&life, disk, 5, 0);
    CHECK_INT(shard_partition_open(life.shard, NAME, &options, &replica, &life.error), PYR_OK);
    CHECK_INT(replica->assignment_epoch, 3);
    CHECK_INT(shard_case_delete(&life, NAME), PYR_OK);
    shard_partition_release(replica);
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 3);
    shard_case_end(&life);
    sim_disk_destroy(disk);
    shard_case_open_logs(&life, image, 6, 0);

    shard_deleted_expire(life.shard, &options.id, 2);
    CHECK(!shard_deleted_first(life.shard)->is_expired);
    CHECK_INT(shard_case_restore(&life, NAME, NULL), PYR_OK);
    CHECK_INT(shard_case_open_replica(&life)->assignment_epoch, 3);
    CHECK_INT(shard_case_delete(&life, NAME), PYR_OK);
    shard_deleted_expire(life.shard, &options.id, 3);
    CHECK(shard_deleted_first(life.shard)->is_expired);
    CHECK_INT(shard_partition_restore(life.shard, NAME, NULL, &life.error), PYR_ERR_NOT_FOUND);
    shard_case_end(&life);
    sim_disk_destroy(image);
}
