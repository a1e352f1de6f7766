/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a replica with a damaged WAL heals from its peers, and does not vote on what it may
 * have lost (HOL-1).
 */
#include <stdio.h>

#include "fault/replica_case.h"
#include "lib/case.h"
#include "partition/log/internal.h"
#include "partition/replica/internal.h"

enum { RECORDS = 10, LONG_TICKS = 8000, SETTLE_TICKS = 300, WAL_FILES_MAX_HERE = 6 };

static uint64_t wal_end(int number)
{
    return wal_durable_position(trio.nodes[number].fixture.shard->wal);
}

/* Crash replica @number, and return a disk that has all its writes. */
static struct sim_disk *crash(int number)
{
    struct test_replica *node = &trio.nodes[number];
    struct sim_disk *image = sim_disk_crash(node->disk, SIM_CRASH_ALL, 1);
    trio_stop(number, true);
    sim_disk_destroy(node->disk);
    node->disk = image;
    return image;
}

/* Crash replica @number, and zero its WAL from the position @first up to @end. */
static void crash_with_hole(int number, uint64_t first, uint64_t end)
{
    static const uint8_t zeros[BLOCK_BYTES];
    struct wal_usage usage;
    char path[64];
    wal_usage(trio.nodes[number].fixture.shard->wal, &usage);
    struct sim_disk *disk = crash(number);

    for (uint64_t at = first; at < end; at += BLOCK_BYTES) {
        /* No file has been recycled yet, so generations and file numbers correspond. */
        (void)snprintf(path, sizeof path, "/data/wal/1.0/%08d.wal",
                       (int)(at / usage.file_bytes - 1));
        CHECK(sim_disk_poke(disk, path, (int64_t)(at % usage.file_bytes),
                            (struct bytes){zeros, sizeof zeros}));
    }
}

/* Crash replica @number, and delete all its WAL files. */
static void crash_without_wal(int number)
{
    struct sim_disk *disk = crash(number);
    for (int slot = 0; slot < WAL_FILES_MAX_HERE; slot++) {
        char path[64];
        (void)snprintf(path, sizeof path, "/data/wal/1.0/%08d.wal", slot);
        (void)disk_remove(disk, path);
    }
}

static void checkpoint(int number)
{
    struct shard *shard = trio.nodes[number].fixture.shard;
    shard_checkpoint_request(shard);
    while (shard->checkpoint.is_requested || shard->checkpoint.state != SHARD_CHECKPOINT_IDLE) {
        trio_tick();
    }
}

static int begin(void)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_append_many(leader, 0, 1);
    trio_await_sync();
    return leader;
}

static void check_healed(int number)
{
    trio_append_many(trio_await_leader(), 1000, 1);
    trio_await_sync();
    trio_run(SETTLE_TICKS);
    CHECK_INT(replica_health(trio.nodes[number].replica, nullptr), PYR_OK);
    CHECK(!lost_tail_is_unknown(trio.nodes[number].log));
    trio_check_equal();
}

TEST(replica_holes, heal_on_a_follower_and_on_the_leader)
{
    for (int variant = 0; variant < 4; variant++) {
        int leader = begin();
        int victim = (leader + variant % 2) % REPLICAS;
        uint64_t first = wal_end(victim);
        trio_append_many(leader, 1, RECORDS);
        trio_await_sync();
        if (variant < 2) {
            crash_with_hole(victim, first, first + BLOCK_BYTES);
        } else {
            checkpoint(victim);
            trio_append_many(leader, 100, RECORDS);
            crash_without_wal(victim);
        }

        trio_start(victim);

        CHECK(lost_tail_is_unknown(trio.nodes[victim].log));
        check_healed(victim);
        trio_deinit();
    }
}

/* A committed record is on two replicas. One has lost it, and the other is down. */
TEST(replica_holes, block_an_election_that_would_lose_records)
{
    int leader = begin();
    int victim = (leader + 1) % REPLICAS;
    int behind = (leader + 2) % REPLICAS;
    checkpoint(victim);
    trio.nodes[behind].is_isolated = true;
    trio_append_many(leader, 1, RECORDS);
    int64_t end = trio.nodes[leader].log->offset_end;
    while (trio.nodes[leader].log->offset_committed < end) {
        trio_tick();
    }
    crash_without_wal(victim);
    (void)crash(leader);
    trio.nodes[behind].is_isolated = false;

    for (int attempt = 0; attempt < 2; attempt++) { /* The second learns it from the checkpoint. */
        trio_start(victim);
        for (int turn = 0; turn < LONG_TICKS; turn++) {
            trio_tick();
            CHECK_INT(trio_leader(), -1);
        }
        (void)crash(victim);
    }
    trio_start(victim);
    trio_start(leader);
    check_healed(victim);
    CHECK(trio.nodes[behind].log->offset_committed > end);
    trio_deinit();
}

/* Elect a leader without replica @old, and return it. */
static int elect_without(int old)
{
    trio.nodes[old].is_isolated = true;
    for (int turn = 0; turn < GROUP_TICKS_MAX * REPLICAS; turn++) {
        int number = turn % REPLICAS;
        if (number == 0) {
            trio_tick();
        }
        if (number != old && trio.nodes[number].replica->consensus.role == CONSENSUS_LEADER) {
            return number;
        }
    }
    fail_msg("no leader was elected");
    return -1;
}

/* Without its promise, the voter would accept batches from the deposed leader. */
TEST(replica_holes, do_not_take_back_a_vote)
{
    int old = begin();
    checkpoint((old + 1) % REPLICAS);
    checkpoint((old + 2) % REPLICAS);
    int leader = elect_without(old);
    int voter = REPLICAS - old - leader;
    int32_t epoch = trio.nodes[voter].log->epoch;
    crash_without_wal(voter);
    (void)crash(leader);
    trio.nodes[old].is_isolated = false;

    trio_start(voter);
    trio_start(leader);

    CHECK(trio.nodes[voter].log->epoch < epoch);
    while (trio.nodes[voter].replica->consensus.rollback.is_checking) {
        trio_tick();
    }
    CHECK(trio.nodes[voter].replica->consensus.promised_epoch >= epoch);
    check_healed(voter);
    trio_deinit();
}

/* The hole has the truncation of a deposed leader's batch, and the batches that replaced it. */
TEST(replica_holes, do_not_bring_back_truncated_batches)
{
    int old = begin();
    trio.nodes[old].is_isolated = true;
    trio_append_many(old, 500, 1);
    int leader = elect_without(old);
    trio_run(SETTLE_TICKS);
    uint64_t first = wal_end(old);
    trio.nodes[old].is_isolated = false;
    trio_await_sync();
    trio_run(SETTLE_TICKS);
    uint64_t end = wal_end(old);
    trio_append_many(leader, 1, 2);
    trio_await_sync();
    crash_with_hole(old, first, end);

    trio_start(old);

    check_healed(old);
    trio_deinit();
}
