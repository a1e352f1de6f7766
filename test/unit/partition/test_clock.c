/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that replicas with the same batches have the same log clock, regardless of wall clocks and
 * truncations. Covers partition/log/clock.c, partition/shard/flush.c and
 * partition/state/clock_record.c.
 */
#include "base/limits.h"
#include "fault/shard_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/log/internal.h"
#include "record/control.h"
#include "segment/internal.h"

#define HOUR_MS INT64_C(3600000)

static struct shard_fixture life;

/* Open the replica on @disk, with no other log in its shard. */
static struct partition *replica_open(struct sim_disk *disk, uint64_t seed)
{
    shard_case_open_logs(&life, disk, seed, 0);
    return shard_case_open_replica(&life);
}

static void turn(int turns)
{
    shard_case_run(&life, turns);
}

/* Otherwise replicas would roll their segments at different offsets. */
TEST(clock_replica, uses_only_the_leaders_clock_records)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *replica = replica_open(disk, 1);
    int64_t stamp_ms = partition_now_ms(replica) - 100 * HOUR_MS;

    shard_case_follow_clock(replica, 1025, stamp_ms);

    CHECK_INT(replica->clock.newest_ms, stamp_ms);
    shard_case_destroy(&life);
}

TEST(clock_replica, does_not_advance_without_memory_for_its_record)
{
    struct partition *replica = replica_open(sim_disk_create(), 1);
    CHECK_INT(partition_promise(replica, 1025, nullptr), PYR_OK);

    io_testing_fail_allocation(life.io, 1);
    CHECK(clock_append_record(replica, nullptr) != PYR_OK);
    CHECK_INT(replica->clock.newest_ms, 0);

    CHECK_INT(clock_append_record(replica, nullptr), PYR_OK);
    CHECK_INT(replica->clock.newest_ms, partition_now_ms(replica));
    shard_case_destroy(&life);
}

/* An uncommitted clock record may come from a leader whose clock was hours ahead. */
TEST(clock_replica, rewinds_on_truncation)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *replica = replica_open(disk, 2);
    int64_t stamp_ms = partition_now_ms(replica);
    shard_case_follow_clock(replica, 1025, stamp_ms);
    shard_case_follow_clock(replica, 1025, stamp_ms + 1000);
    shard_case_follow_clock(replica, 1025, stamp_ms + 50 * HOUR_MS);

    CHECK_INT(partition_truncate(replica, 2, nullptr), PYR_OK);

    CHECK_INT(replica->clock.newest_ms, stamp_ms + 1000);
    CHECK(partition_now_ms(replica) < stamp_ms + HOUR_MS);
    shard_case_destroy(&life);
}

/* Flushed but unsynced batches can be lost in a crash. If the checkpoint kept their time, this
 * replica would expire data that others keep. */
TEST(clock_replica, is_checkpointed_as_of_the_synced_end)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *replica = replica_open(disk, 5);
    int64_t stamp_ms = partition_now_ms(replica);
    struct log_state row;
    shard_case_follow_clock(replica, 1025, stamp_ms);
    CHECK_INT(partition_commit_to(replica, 1, nullptr), PYR_OK);
    shard_checkpoint_request(life.shard);
    turn(100);
    CHECK_INT(replica->offset_synced, 1);
    shard_case_follow_clock(replica, 1025, stamp_ms + HOUR_MS);
    CHECK_INT(partition_commit_to(replica, 2, nullptr), PYR_OK);
    turn(100);
    CHECK_INT(replica->offset_written, 2);
    CHECK_INT(replica->offset_synced, 1);

    checkpoint_entry_fill(replica, &row);

    CHECK_INT(row.offset_end, 1);
    CHECK_INT(row.clock_ms, stamp_ms);
    shard_case_destroy(&life);
}

/* The remaining record is in a segment, and the truncated one in a checkpoint that precedes the
 * truncation. */
TEST(clock_replica, survives_a_restart)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *replica = replica_open(disk, 3);
    int64_t stamp_ms = partition_now_ms(replica);
    shard_case_follow_clock(replica, 1025, stamp_ms);
    CHECK_INT(partition_commit_to(replica, 1, nullptr), PYR_OK);
    turn(100);
    CHECK_INT(replica->offset_written, 1);
    shard_case_follow_clock(replica, 1025, stamp_ms + 50 * HOUR_MS);
    shard_checkpoint_request(life.shard);
    turn(100);
    CHECK_INT(partition_truncate(replica, 1, nullptr), PYR_OK);
    CHECK_INT(replica->clock.newest_ms, stamp_ms);
    turn(100);
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
    shard_case_end(&life);

    replica = replica_open(image, 4);

    CHECK_INT(replica->offset_end, 1);
    CHECK_INT(replica->clock.newest_ms, stamp_ms);
    shard_case_end(&life);
    sim_disk_destroy(image);
    sim_disk_destroy(disk);
}

/* If the newest segment is lost, the log uses the previous segment's clock, which must not include
 * later records. */
TEST(clock_replica, is_stored_exactly_in_each_segment)
{
    enum { STAMPS = 250 };

    struct sim_disk *disk = sim_disk_create();
    struct partition *replica = replica_open(disk, 6);
    int64_t stamp_ms = partition_now_ms(replica);
    for (int index = 0; index < STAMPS; index++) {
        shard_case_follow_clock(replica, 1025, stamp_ms + index);
        CHECK_INT(partition_commit_to(replica, index + 1, nullptr), PYR_OK);
    }
    for (int patience = 0; replica->offset_written < STAMPS; patience++) {
        CHECK(patience < 100 * STAMPS);
        turn(1);
    }

    CHECK(replica->segments->count > 1);
    for (uint32_t index = 0; index < replica->segments->count; index++) {
        const struct digest_entry *end = &replica->segments->rows[index]->info.end;
        CHECK_INT(end->clock_ms, stamp_ms + end->offset - 1);
    }
    shard_case_destroy(&life);
}

/* The checkpoint's copy of the last block may be stale, and no checksum covers a batch's offset. */
TEST(clock_start, recognizes_only_a_segment_that_is_one_clock_record)
{
    struct partition *replica = replica_open(sim_disk_create(), 1);
    shard_case_follow_clock(replica, 1025, 1);
    CHECK_INT(partition_commit_to(replica, 1, nullptr), PYR_OK);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);

    /* More bytes follow the record. */
    replica->flush.tail_bytes++;
    replica->segments->rows[0]->info.end.position++;
    clock_start(replica);
    CHECK_INT(replica->clock.idle_end, 0);
    replica->flush.tail_bytes--;
    replica->segments->rows[0]->info.end.position--;

    for (int is_intact = 0; is_intact < 2; is_intact++) {
        replica->clock.idle_end = 0;
        replica->flush.tail[7] = !is_intact;
        clock_start(replica);
        clock_start(replica);
        CHECK_INT(replica->clock.idle_end, is_intact);
    }
    shard_case_destroy(&life);
}
