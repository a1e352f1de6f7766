/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a replica without its newest segment keeps its log end, and recovers the records
 * from its peers.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/checksum.h"
#include "fault/replica_case.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/replica/lost_batch.h"
#include "partition/shard/internal.h"
#include "sim/io/damage.h"

enum { RECORDS = 150, SEGMENT_BYTES = 8192, LONG_TICKS = 8000 };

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

/* Delete the segment at @base on replica @number, with its index. */
static void delete_segment(int number, int64_t base)
{
    char path[64];
    (void)snprintf(path, sizeof path, "/data/replica-0/%020" PRId64 ".log", base);
    CHECK_INT(disk_remove(trio.nodes[number].disk, path), 0);
    (void)snprintf(path, sizeof path, "/data/replica-0/%020" PRId64 ".digest", base);
    CHECK_INT(disk_remove(trio.nodes[number].disk, path), 0);
}

/* Delete the segment, and the old WAL files, which could restore it. The replica must have stopped
 * cleanly, or the missing files would count as a hole. */
static void damage(int number, int64_t base)
{
    delete_segment(number, base);
    sim_damage_delete_wal(trio.nodes[number].disk);
}

/* Copied segments have only placeholders for internal batches, so leave those out. */
static uint32_t checksum_records(int number)
{
    size_t count = 0;
    uint8_t *data = trio_read(number, &count);
    uint32_t checksum = 0;

    for (struct batch_iter iter = {.rest = {data, count}}; batch_iter_next(&iter);) {
        if (!batch_is_control(&iter.header)) {
            checksum = checksum_crc32c(checksum, iter.data);
        }
    }
    free(data);
    return checksum;
}

static void await_repair(int number)
{
    const struct replica *replica = trio.nodes[number].replica;

    for (int turn = 0; turn < 10 * LONG_TICKS && replica->counts.installs == 0; turn++) {
        trio_tick();
    }
    CHECK_INT(replica->counts.installs, 1);
}

TEST(replica_lost_tail, recovers_newest_segment_from_leader)
{
    int leader = begin();
    int one = (leader + 1) % REPLICAS;
    checkpoint(one);
    int64_t base = segment_log_synced(trio.nodes[one].log->segments).segment;
    CHECK(base > 0);
    trio_stop(one, false);
    damage(one, base);

    trio_start(one); /* The leader still considers this replica in sync. */
    CHECK_INT(trio.nodes[one].log->offset_end, trio.nodes[leader].log->offset_end);
    await_repair(one);
    trio_await_sync();
    checkpoint(one);
    CHECK_INT(replica_health(trio.nodes[one].replica, nullptr), PYR_OK);
    CHECK_INT(checksum_records(one), checksum_records(leader));

    trio_stop(one, true);
    trio_start(one);
    trio_await_sync();
    CHECK_INT(checksum_records(one), checksum_records(leader));
    trio_deinit();
}

/* The peers may have lost the segment too. */
TEST(replica_lost_tail, recovers_newest_segment_from_its_own_wal)
{
    int leader = begin();
    int one = (leader + 1) % REPLICAS;
    checkpoint(one);
    int64_t base = segment_log_synced(trio.nodes[one].log->segments).segment;
    trio_stop(one, true);
    delete_segment(one, base);

    trio_start(one);

    CHECK_INT(checksum_records(one), checksum_records(leader));
    trio_await_sync();
    CHECK_INT(trio.nodes[one].replica->counts.installs, 0);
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

/* Committed records are on two replicas, one down and one corrupt. The third must not be
 * elected. */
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
        trio_stop(number, number != one);
    }
    damage(one, base);

    /* The second start finds the lost segment that the first has created. */
    for (int attempt = 0; attempt < 2; attempt++) {
        trio_start(one);
        trio_start(behind);
        CHECK(trio.nodes[one].log->offset_end >= proposal.offset_end);
        for (int turn = 0; turn < LONG_TICKS; turn++) {
            trio_tick();
            CHECK(trio.nodes[behind].replica->consensus.role != CONSENSUS_LEADER);
        }
        trio_stop(one, true);
        trio_stop(behind, true);
    }
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
    await_repair(one);
    (void)trio_await_leader();
    trio_await_sync();
    CHECK(trio.nodes[behind].log->offset_committed >= proposal.offset_end);
    CHECK_INT(checksum_records(one), checksum_records(leader));
    CHECK_INT(checksum_records(behind), checksum_records(leader));
    trio_deinit();
}

/* A new leader retries the batch that stands for lost offsets, like any other deferred action. */
TEST(replica_lost_tail, appends_a_lost_batch_once_there_is_space)
{
    trio_init(2, 0);
    struct test_replica *node = &trio.nodes[trio_await_leader()];
    trio_await_sync();
    checkpoint(node->number);
    partition_drop_cache(node->log);
    struct shard *shard = node->fixture.shard;
    int64_t end = node->log->offset_end;
    node->replica->consensus.loss.skip_end.offset = end + 10;

    shard->cache.bytes += 2 * shard->cache.bytes_max;
    CHECK_INT(lost_batch_append(node->replica, nullptr), PYR_ERR_BUSY);
    shard->cache.bytes -= 2 * shard->cache.bytes_max;
    shard->pending_count += SHARD_PENDING_MAX;
    CHECK_INT(lost_batch_append(node->replica, nullptr), PYR_ERR_BUSY);
    shard->pending_count -= SHARD_PENDING_MAX;
    CHECK_INT(node->log->offset_end, end);

    CHECK_INT(lost_batch_append(node->replica, nullptr), PYR_OK);
    CHECK_INT(node->log->offset_end, end + 10);
    trio_deinit();
}
