/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a replica with a corrupt newest segment starts without it and recovers the records
 * from the leader.
 *
 * Covers partition/log/lost_tail.c and its handling in replication/rollback_check.c.
 */
#include <inttypes.h>
#include <stdio.h>

#include "fault/replica_case.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

enum { RECORDS = 150, SEGMENT_BYTES = 8192, LONG_TICKS = 8000, DIGEST_START = 40 };

/* Write a checkpoint on replica @number that records the current end of its segments. */
static void checkpoint(int number)
{
    struct shard *shard = trio.nodes[number].fixture.shard;
    /* A checkpoint in progress has an older end. */
    while (shard->checkpoint.state != SHARD_CHECKPOINT_IDLE) {
        trio_tick();
    }
    uint64_t before = shard->checkpoint.count;
    shard_checkpoint_request(shard);
    for (int round = 0; round < GROUP_TICKS_MAX && shard->checkpoint.count == before; round++) {
        trio_tick();
    }
    CHECK(shard->checkpoint.count > before);
}

/* Start three in-sync replicas with small segments and return the leader. */
static int begin(void)
{
    int leader = trio_init_small(SEGMENT_BYTES);
    trio_append_many(leader, 0, RECORDS);
    trio_await_sync();
    return leader;
}

/* Flip a bit in replica @number's file whose path contains @name, at @position or, if negative, a
 * quarter of the way in. */
static void flip(int number, const char *name, int64_t position)
{
    struct sim_disk *disk = trio.nodes[number].disk;
    char path[PATH_BYTES_MAX];
    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        int64_t bytes =
            sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, name)) {
            CHECK(sim_disk_flip(disk, path, position < 0 ? bytes / 4 : position, 3));
            return;
        }
    }
    fail_msg("member %d has no %s", number, name);
}

/* Corrupt the segment at @base on replica @number. Corrupt its digest file too, so that startup
 * scans the whole segment. */
static void damage(int number, int64_t base)
{
    char name[64];
    (void)snprintf(name, sizeof name, "replica-0/%020" PRId64 ".log", base);
    flip(number, name, -1);
    (void)snprintf(name, sizeof name, "replica-0/%020" PRId64 ".digest", base);
    flip(number, name, DIGEST_START);
}

TEST(replica_lost_tail, recovers_newest_segment_from_leader)
{
    int leader = begin();
    int one = (leader + 1) % REPLICAS;
    checkpoint(one);
    int64_t base = segment_log_synced(trio.nodes[one].log->segments).segment;
    CHECK(base > 0);
    trio_stop(one, true);
    damage(one, base);

    trio_start(one); /* The leader still considers this replica in sync. */
    CHECK_INT(trio.nodes[one].log->offset_end, base);
    CHECK(trio.nodes[one].log->previous_log_end.end > base);
    trio_await_sync();
    checkpoint(one);
    CHECK_INT(replica_health(trio.nodes[one].replica, NULL), PYR_OK);
    trio_check_equal();

    trio_stop(one, true);
    trio_start(one);
    CHECK_INT(trio.nodes[one].log->previous_log_end.end, 0);
    trio_await_sync();
    trio_deinit();
}

/* A checkpoint copies the last block from the segment file, including any corruption. After the
 * file is repaired, recovery must not restore the corrupt copy. */
TEST(replica_lost_tail, prefers_valid_block_to_corrupt_checkpoint_copy)
{
    int one = (begin() + 1) % REPLICAS;
    checkpoint(one);
    struct partition *log = trio.nodes[one].log;
    int64_t end = log->offset_synced;
    CHECK(log->flush.tail_bytes > 0);
    uint8_t good = log->flush.tail[log->flush.tail_bytes - 1];
    log->flush.tail[log->flush.tail_bytes - 1] ^= 1;
    checkpoint(one);
    CHECK_INT(log->offset_synced, end);
    trio_stop(one, true);

    trio_start(one);

    log = trio.nodes[one].log;
    CHECK_INT(log->offset_synced, end);
    CHECK_INT(log->flush.tail[log->flush.tail_bytes - 1], good); /* The file's version wins. */
    trio_await_sync();
    trio_check_equal();
    trio_deinit();
}

/* Committed records are on two replicas, one down and one corrupt. No leader may be elected until
 * the first returns. */
TEST(replica_lost_tail, blocks_election_that_would_lose_records)
{
    int leader = begin();
    int one = (leader + 1) % REPLICAS;
    int behind = (leader + 2) % REPLICAS;
    trio.nodes[behind].is_isolated = true;
    /* Leaves two batches in the newest segment; the checkpoint has a copy of only one. */
    trio_append_many(leader, RECORDS, 11);
    struct replica_proposal proposal;
    assert_int_equal(trio_append(leader, RECORDS + 11, &proposal), PYR_OK);
    while (trio.nodes[one].log->offset_committed < proposal.offset_end) {
        trio_tick();
    }
    checkpoint(one);
    int64_t base = segment_log_synced(trio.nodes[one].log->segments).segment;
    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, true);
    }
    damage(one, base);

    /* The second start learns of the lost tail from the checkpoint. */
    for (int attempt = 0; attempt < 2; attempt++) {
        trio_start(one);
        trio_start(behind);
        CHECK_INT(trio.nodes[one].log->offset_end, base);
        for (int turn = 0; turn < LONG_TICKS; turn++) {
            trio_tick();
            CHECK_INT(trio_leader(), -1);
        }
        trio_stop(one, true);
        trio_stop(behind, true);
    }
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
    (void)trio_await_leader();
    trio_await_sync();
    CHECK(trio.nodes[behind].log->offset_committed >= proposal.offset_end);
    trio_check_equal();
    trio_deinit();
}
