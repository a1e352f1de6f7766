/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests deleting and restoring replicas that have uncommitted batches: partition/delete.c.
 */
#include "base/limits.h"
#include "fault/shard_case.h"
#include "io/testing.h"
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
        CHECK_INT(partition_commit_to(replica, COMMITTED, nullptr), PYR_OK);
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
        CHECK_INT(shard_case_restore(&life, NAME, nullptr), PYR_OK);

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

/* Create a replica with @count batches, most of them uncommitted, and delete it. The shard also has
 * log 0, and flushes only when its cache is short. */
static void delete_new_replica(int count)
{
    shard_case_init(&life, sim_disk_create(), 5);
    life.mask = 1;
    life.buffer_time_ns = UINT64_C(3600000000000);
    life.wal_file_bytes = 512 * KIB;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    struct partition *replica = shard_case_open_replica(&life);
    for (int batch = 0; batch < count; batch++) {
        shard_case_follow_clock(replica, EPOCH, partition_now_ms(replica));
    }
    CHECK_INT(partition_commit_to(replica, COMMITTED, nullptr), PYR_OK);
    CHECK_INT(partition_promise(replica, PROMISE, &life.error), PYR_OK);
    CHECK_INT(shard_case_delete(&life, NAME), PYR_OK);
    shard_partition_release(replica);
    shard_case_run(&life, 50);
}

/* The directory is in place by the time that the shard refuses the log, and must be moved back. */
TEST(replica_delete, undoes_a_restore_that_the_shard_refuses)
{
    struct io_stat stat;
    delete_new_replica(BATCHES);
    uint32_t count = life.shard->partition_count;
    life.shard->partition_count = SHARD_PARTITIONS_MAX;

    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; turn < 1000 && !strstr(life.error.message, "holds at most"); turn++) {
        life.shard->partition_count = count;
        shard_case_tick(&life);
        life.shard->partition_count = SHARD_PARTITIONS_MAX;
        err = shard_partition_restore(life.shard, NAME, nullptr, &life.error);
    }
    life.shard->partition_count = count;

    CHECK_INT(err, PYR_ERR_BUSY);
    CHECK(strstr(life.error.message, "holds at most"));
    CHECK(io_stat(life.io, "/data/" NAME, &stat) != 0);
    CHECK_INT(shard_case_restore(&life, NAME, nullptr), PYR_OK);
    replica_check(shard_case_open_replica(&life));
    shard_case_destroy(&life);
    CHECK_INT(life.allocations_live, 0);
}

/* The restore waits until a flush has made space for the uncommitted batches. */
TEST(replica_delete, flushes_the_cache_for_a_restore)
{
    enum { COUNT = 100 };

    delete_new_replica(COUNT);
    const struct cache *cache = &life.shard->cache;
    uint64_t nearly_half = cache->bytes_max / 2 - (uint64_t)COUNT * BATCH_HEADER_BYTES;
    for (int turn = 0; cache->bytes_unwritten < nearly_half; turn++) {
        struct bytes_mut space;
        CHECK(turn < 1000);
        CHECK_INT(partition_reserve(life.logs[0], BLOCK_BYTES, &space, nullptr), PYR_OK);
        size_t bytes = shard_case_build(&life, 0, life.logs[0]->offset_end, 5, space);
        CHECK_INT(partition_append(life.logs[0], bytes, 0, &(int64_t){0}, nullptr), PYR_OK);
        shard_case_tick(&life);
    }

    CHECK_INT(shard_case_restore(&life, NAME, nullptr), PYR_OK);

    CHECK(cache->bytes_unwritten <= cache->bytes_max / 2);
    CHECK_INT(shard_case_open_replica(&life)->offset_end, COUNT);
    shard_case_destroy(&life);
}

/* The assignment epoch survives deletion, and a request to expire an older assignment is
 * ignored. */
TEST(replica_delete, expires_only_for_its_assignment_epoch)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *replica = nullptr;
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
    CHECK_INT(shard_case_restore(&life, NAME, nullptr), PYR_OK);
    CHECK_INT(shard_case_open_replica(&life)->assignment_epoch, 3);
    CHECK_INT(shard_case_delete(&life, NAME), PYR_OK);
    shard_deleted_expire(life.shard, &options.id, 3);
    CHECK(shard_deleted_first(life.shard)->is_expired);
    CHECK_INT(shard_partition_restore(life.shard, NAME, nullptr, &life.error), PYR_ERR_NOT_FOUND);
    shard_case_end(&life);
    sim_disk_destroy(image);
}
