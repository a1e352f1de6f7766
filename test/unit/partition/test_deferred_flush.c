/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a shard with many lightly written logs defers its flushes and checkpoints:
 * partition/shard/flush.c, commit.c and checkpoint.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/log/internal.h"
#include "partition/shard/internal.h"

enum { DELAY_S = 4, LOGS = DELAY_S * FLUSH_LOGS_PER_BUFFER_TIME };

static struct shard_fixture crowd;
static struct partition *crowd_logs[LOGS];

static void crowd_open(struct sim_disk *disk, uint64_t cache_bytes)
{
    shard_case_init(&crowd, disk, 5);
    crowd.mask = 0;
    crowd.cache_bytes_max = cache_bytes;
    crowd.buffer_time_ns = NS_PER_S;
    crowd.wal_file_bytes = MIB;
    crowd.wal_files_max = 16;
    CHECK_INT(shard_case_open(&crowd), PYR_OK);
    for (int index = 0; index < LOGS; index++) {
        const struct partition_options options = {.policy = PARTITION_POLICY_ALWAYS,
                                                  .is_cached = true,
                                                  .is_replicated = true,
                                                  .id = {.value = {7, (uint8_t)index}}};
        char name[16];
        (void)snprintf(name, sizeof name, "log-%d", index);
        CHECK_INT(shard_partition_open(crowd.shard, name, &options, &crowd_logs[index], nullptr),
                  PYR_OK);
    }
}

/* Append a batch of about 1 KB to every log. No append may have to wait. */
static void crowd_append(bool commits)
{
    for (int index = 0; index < LOGS; index++) {
        struct partition *log = crowd_logs[index];
        uint8_t batch[BLOCK_BYTES];
        size_t bytes = shard_case_build(&crowd, 0, log->offset_end, 3,
                                        (struct bytes_mut){batch, sizeof batch});
        struct bytes_mut space;
        int64_t offset = 0;
        CHECK_INT(partition_reserve(log, bytes, &space, nullptr), PYR_OK);
        memcpy(space.data, batch, bytes);
        CHECK_INT(partition_append(log, bytes, 0, &offset, nullptr), PYR_OK);
        CHECK_INT(partition_commit_to(log, commits ? log->offset_end : 0, nullptr), PYR_OK);
    }
    CHECK_INT(shard_case_settle(&crowd), PYR_OK);
}

TEST(deferred_flush, comes_on_time_without_further_appends)
{
    crowd_open(sim_disk_create(), 16 * MIB);
    crowd_append(true);
    uint64_t committed_bytes = crowd.shard->cache.bytes_unwritten;
    crowd_append(false);

    (void)shard_case_idle(&crowd, DELAY_S - 1);
    CHECK_INT(flush_deferred_bytes(crowd.shard), committed_bytes);
    (void)shard_case_idle(&crowd, 2);

    CHECK_INT(crowd.shard->flush.bytes, 0);
    CHECK_INT(crowd.shard->cache.active_logs, 0);
    CHECK_INT(crowd_logs[LOGS - 1]->offset_written, 3);
    shard_case_destroy(&crowd);
}

TEST(deferred_flush, does_not_defer_the_commit_offset)
{
    struct sim_disk *disk = sim_disk_create();
    crowd_open(disk, 16 * MIB);
    crowd_append(true);
    for (int second = 1; second < DELAY_S; second++) {
        (void)shard_case_idle(&crowd, 1);
        shard_case_tick(&crowd); /* Lets the WAL submit its entries. */
    }
    CHECK_INT(crowd_logs[0]->offset_written, 0);
    disk = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
    shard_case_destroy(&crowd);

    crowd_open(disk, 16 * MIB);

    CHECK_INT(crowd_logs[0]->offset_committed, 3);
    CHECK_INT(crowd_logs[LOGS - 1]->offset_committed, 3);
    shard_case_destroy(&crowd);
}

/* The logs write twice the size of the cache, and would fill it with ever larger chunks. */
TEST(deferred_flush, leaves_space_in_a_small_cache)
{
    crowd_open(sim_disk_create(), MIB);
    for (int second = 0; second < 32; second++) {
        crowd_append(true);
        (void)shard_case_idle(&crowd, 1);
        CHECK(crowd.shard->flush.bytes <= MIB / FLUSH_DEFERRED_SHARE);
        CHECK(crowd_logs[0]->cached.bytes_unwritten == 0 ||
              crowd_logs[0]->cached.last->bytes_max <= MIB / 2 / (LOGS / 2));
    }
    shard_case_destroy(&crowd);
}

TEST(deferred_flush, ends_when_disk_space_is_low)
{
    crowd_open(sim_disk_create(), 16 * MIB);
    crowd_append(true);
    shard_set_space(crowd.shard, GIB, 0, MIB, true);

    (void)shard_case_idle(&crowd, 2);

    CHECK_INT(crowd.shard->cache.bytes_unwritten, 0);
    shard_case_destroy(&crowd);
}

TEST(paced_checkpoint, waits_for_many_changed_logs_unless_space_is_low)
{
    for (int is_low = 0; is_low < 2; is_low++) {
        crowd_open(sim_disk_create(), 16 * MIB);
        CHECK_INT(shard_save(crowd.shard, nullptr), PYR_OK);
        uint64_t count = crowd.shard->checkpoint.count;
        crowd_append(true);
        shard_set_space(crowd.shard, GIB, 0, GIB, is_low);

        checkpoint_request_paced(crowd.shard);
        (void)shard_case_idle(&crowd, LOGS / CHECKPOINT_LOGS_PER_S - 1);
        CHECK_INT(crowd.shard->checkpoint.count, count + (uint64_t)is_low);
        (void)shard_case_idle(&crowd, 3);

        CHECK_INT(crowd.shard->checkpoint.count, count + 1);
        shard_case_destroy(&crowd);
    }
}

/* Try to append one record to @log, which may have to wait. */
static void offer_record(struct partition *log)
{
    uint8_t batch[BLOCK_BYTES];
    size_t bytes =
        shard_case_build(&crowd, 0, log->offset_end, 1, (struct bytes_mut){batch, sizeof batch});
    struct bytes_mut space;
    int64_t offset = 0;

    if (partition_reserve(log, bytes, &space, nullptr) != PYR_OK) {
        return;
    }
    memcpy(space.data, batch, bytes);
    if (partition_append(log, bytes, 0, &offset, nullptr) != PYR_OK) {
        partition_unreserve(log);
    }
    CHECK_INT(partition_commit_to(log, log->offset_durable, nullptr), PYR_OK);
}

TEST(paced_checkpoint, ends_before_the_wal_is_full_although_flushes_want_every_job_slot)
{
    struct wal_usage usage;
    crowd_open(sim_disk_create(), 16 * MIB);
    CHECK_INT(shard_save(crowd.shard, nullptr), PYR_OK);
    uint64_t count = crowd.shard->checkpoint.count;
    crowd_append(true);
    shard_checkpoint_request(crowd.shard);

    for (int turn = 0; crowd.shard->checkpoint.count == count; turn++) {
        for (int index = 0; index < 4; index++) {
            offer_record(crowd_logs[(4 * turn + index) % LOGS]);
        }
        shard_flush_request(crowd.shard);
        shard_case_tick(&crowd);
        wal_usage(crowd.shard->wal, &usage);
        CHECK(usage.files_used < usage.files_max / 2);
    }
    shard_case_destroy(&crowd);
}
