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

enum { TURNS_MAX = 20000, EPOCH = 1025, PROMISE = 2050, BATCHES = 3, COMMITTED = 1 };

static struct shard_fixture life;

static void life_open(struct sim_disk *disk, uint64_t seed)
{
    shard_case_init(&life, disk, seed);
    life.mask = 0;
    assert_int_equal(shard_case_open(&life), PYR_OK);
}

static struct partition *replica_open(void)
{
    const struct partition_options options = {.policy = PARTITION_POLICY_ALWAYS,
                                              .is_cached = true,
                                              .is_replicated = true,
                                              .id = {.value = {7, 7}},
                                              .segment_bytes = 16 << 10};
    struct partition *replica = NULL;
    assert_int_equal(shard_partition_open(life.shard, NAME, &options, &replica, &life.error),
                     PYR_OK);
    return replica;
}

/* Append a one-record batch to @replica as a follower. */
static void follow(struct partition *replica)
{
    uint8_t data[CONTROL_BATCH_BYTES_MAX];
    const struct control control = {.type = CONTROL_CLOCK, .as.clock_ms = clock_now_ms(replica)};
    struct bytes_mut batch = control_build((struct bytes_mut){data, sizeof data}, &control, 0);
    size_t taken = 0;
    batch_set_offset_and_epoch(batch, replica->offset_end, EPOCH);
    assert_int_equal(partition_promise(replica, EPOCH, &life.error), PYR_OK);
    assert_int_equal(partition_append_follower(replica, (struct bytes){batch.data, batch.count}, 0,
                                               &taken, &life.error),
                     PYR_OK);
}

static void delete_now(void)
{
    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < TURNS_MAX; turn++) {
        err = shard_partition_delete(life.shard, NAME, &life.error);
        shard_case_tick(&life);
    }
    CHECK_INT(err, PYR_OK);
}

static void restore_now(void)
{
    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < TURNS_MAX; turn++) {
        err = shard_partition_restore(life.shard, NAME, NULL, &life.error);
        shard_case_tick(&life);
    }
    CHECK_INT(err, PYR_OK);
}

/* Check that @replica has the state in which it was deleted. */
static void replica_check(const struct partition *replica)
{
    CHECK_INT(replica->offset_end, BATCHES);
    CHECK_INT(replica->offset_durable, BATCHES);
    CHECK_INT(replica->offset_committed, COMMITTED);
    CHECK_INT(partition_promise_durable(replica), PROMISE);
}

/* Other replicas may have committed a batch based on this one's acknowledgement, so a restore must
 * bring it back. Deletion must also work when no leader is left to commit it. */
TEST(replica_delete, keeps_uncommitted_batches)
{
    for (int round = 0; round < 3; round++) {
        struct sim_disk *disk = sim_disk_create();
        life_open(disk, 5);
        struct partition *replica = replica_open();
        for (int batch = 0; batch < BATCHES; batch++) {
            follow(replica);
        }
        CHECK_INT(partition_commit_to(replica, COMMITTED, NULL), PYR_OK);
        CHECK_INT(partition_promise(replica, PROMISE, &life.error), PYR_OK);

        delete_now();
        shard_partition_release(replica);
        if (round > 0) {
            struct sim_disk *image =
                sim_disk_crash(disk, round == 1 ? SIM_CRASH_NONE : SIM_CRASH_ALL, 3);
            shard_case_end(&life);
            sim_disk_destroy(disk);
            disk = image;
            life_open(disk, 6);
        }
        restore_now();

        replica_check(replica_open());
        struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 4);
        shard_case_end(&life);
        life_open(image, 7);
        replica_check(replica_open());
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
    life_open(disk, 5);
    CHECK_INT(shard_partition_open(life.shard, NAME, &options, &replica, &life.error), PYR_OK);
    CHECK_INT(replica->assignment_epoch, 3);
    delete_now();
    shard_partition_release(replica);
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 3);
    shard_case_end(&life);
    sim_disk_destroy(disk);
    life_open(image, 6);

    shard_deleted_expire(life.shard, &options.id, 2);
    CHECK(!shard_deleted_first(life.shard)->is_expired);
    restore_now();
    CHECK_INT(replica_open()->assignment_epoch, 3);
    delete_now();
    shard_deleted_expire(life.shard, &options.id, 3);
    CHECK(shard_deleted_first(life.shard)->is_expired);
    CHECK_INT(shard_partition_restore(life.shard, NAME, NULL, &life.error), PYR_ERR_NOT_FOUND);
    shard_case_end(&life);
    sim_disk_destroy(image);
}
