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

enum { RECORDS = 150, SEGMENT_BYTES = 8192, LONG_TURNS = 8000, DIGEST_START = 40 };

static void append(int lead, uint64_t first, uint64_t count)
{
    struct member_proposal proposal;
    for (uint64_t value = first; value < first + count; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
        members_turn();
    }
}

/* Write a checkpoint on replica @number that records the current end of its segments. */
static void checkpoint(int number)
{
    struct shard *shard = members.nodes[number].life.shard;
    /* A checkpoint in progress has an older end. */
    while (shard->checkpoint_state != SHARD_CHECKPOINT_IDLE) {
        members_turn();
    }
    uint64_t before = shard->checkpoints;
    shard_checkpoint_request(shard);
    for (int round = 0; round < MEMBERS_ROUNDS_MAX && shard->checkpoints == before; round++) {
        members_turn();
    }
    CHECK(shard->checkpoints > before);
}

/* Start three in-sync replicas with small segments and return the leader. */
static int begin(void)
{
    int lead = members_begin_small(SEGMENT_BYTES);
    append(lead, 0, RECORDS);
    members_level_wait();
    return lead;
}

/* Flip a bit in replica @number's file whose path contains @name, at @position or, if negative, a
 * quarter of the way in. */
static void flip(int number, const char *name, int64_t position)
{
    struct sim_disk *disk = members.nodes[number].disk;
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

TEST(replica_lost_tail, starts_without_its_newest_segment_and_is_given_it_back)
{
    int lead = begin();
    int one = (lead + 1) % MEMBERS;
    checkpoint(one);
    int64_t base = segment_log_synced(members.nodes[one].log->segments).segment;
    CHECK(base > 0);
    members_stop(one, true);
    damage(one, base);

    members_start(one); /* The leader still considers this replica in sync. */
    CHECK_INT(members.nodes[one].log->offset_end, base);
    CHECK(members.nodes[one].log->had.end > base);
    members_level_wait();
    checkpoint(one);
    CHECK_INT(member_health(members.nodes[one].member, NULL), PYR_OK);
    members_check();

    members_stop(one, true);
    members_start(one);
    CHECK_INT(members.nodes[one].log->had.end, 0);
    members_level_wait();
    members_end();
}

/* A checkpoint copies the last block from the segment file, including any corruption. After the
 * file is repaired, recovery must not restore the corrupt copy. */
TEST(replica_lost_tail, keeps_a_last_block_that_is_better_than_its_copy)
{
    int one = (begin() + 1) % MEMBERS;
    checkpoint(one);
    struct partition *log = members.nodes[one].log;
    int64_t end = log->offset_synced;
    CHECK(log->tail_bytes > 0);
    uint8_t good = log->tail[log->tail_bytes - 1];
    log->tail[log->tail_bytes - 1] ^= 1;
    checkpoint(one);
    CHECK_INT(log->offset_synced, end);
    members_stop(one, true);

    members_start(one);

    log = members.nodes[one].log;
    CHECK_INT(log->offset_synced, end);
    CHECK_INT(log->tail[log->tail_bytes - 1], good); /* The file's version wins. */
    members_level_wait();
    members_check();
    members_end();
}

/* Committed records are on two replicas, one down and one corrupt. No leader may be elected until
 * the first returns. */
TEST(replica_lost_tail, elects_nobody_who_has_less_than_it_had)
{
    int lead = begin();
    int one = (lead + 1) % MEMBERS;
    int behind = (lead + 2) % MEMBERS;
    members.nodes[behind].is_cut = true;
    /* Leaves two batches in the newest segment; the checkpoint has a copy of only one. */
    append(lead, RECORDS, 11);
    struct member_proposal proposal;
    assert_int_equal(members_append(lead, RECORDS + 11, &proposal), PYR_OK);
    while (members.nodes[one].log->offset_committed < proposal.offset_end) {
        members_turn();
    }
    checkpoint(one);
    int64_t base = segment_log_synced(members.nodes[one].log->segments).segment;
    for (int number = 0; number < MEMBERS; number++) {
        members_stop(number, true);
    }
    damage(one, base);

    /* The second start learns of the lost tail from the checkpoint. */
    for (int life = 0; life < 2; life++) {
        members_start(one);
        members_start(behind);
        CHECK_INT(members.nodes[one].log->offset_end, base);
        for (int turn = 0; turn < LONG_TURNS; turn++) {
            members_turn();
            CHECK_INT(members_lead(), -1);
        }
        members_stop(one, true);
        members_stop(behind, true);
    }
    for (int number = 0; number < MEMBERS; number++) {
        members_start(number);
    }
    (void)members_lead_wait();
    members_level_wait();
    CHECK(members.nodes[behind].log->offset_committed >= proposal.offset_end);
    members_check();
    members_end();
}
