/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member whose newest segment is damaged starts without it, and is given back what it had.
 *
 * This covers partition/log/lost_tail.c, and what replication/rollback_check.c makes of it.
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

/* Have a checkpoint of member @number say how far its segments reach by now. */
static void checkpoint(int number)
{
    struct shard *shard = members.nodes[number].life.shard;
    while (shard->checkpoint_state != SHARD_CHECKPOINT_IDLE) { /* That one says less. */
        members_turn();
    }
    uint64_t before = shard->checkpoints;
    shard_checkpoint_request(shard);
    for (int round = 0; round < MEMBERS_ROUNDS_MAX && shard->checkpoints == before; round++) {
        members_turn();
    }
    CHECK(shard->checkpoints > before);
}

/* Start three members with small segments, all of them level, and return who leads. */
static int begin(void)
{
    int lead = members_begin_small(SEGMENT_BYTES);
    append(lead, 0, RECORDS);
    members_level_wait();
    return lead;
}

/* Flip a bit of the file of member @number whose name ends with @name: at @position, or in the
 * middle. */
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

/* Damage the segment at @base of member @number, and what says how it begins, so that a start reads
 * all of it. */
static void damage(int number, int64_t base)
{
    char name[64];
    (void)snprintf(name, sizeof name, "replica-0/%020" PRId64 ".log", base);
    flip(number, name, -1);
    (void)snprintf(name, sizeof name, "replica-0/%020" PRId64 ".digest", base);
    flip(number, name, DIGEST_START);
}

TEST(member_lack, starts_without_its_newest_segment_and_is_given_it_back)
{
    int lead = begin();
    int one = (lead + 1) % MEMBERS;
    checkpoint(one);
    int64_t base = segment_log_synced(members.nodes[one].log->segments).segment;
    CHECK(base > 0);
    members_stop(one, true);
    damage(one, base);

    members_start(one); /* The leader has lived on, and believes that it has all. */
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

/* A checkpoint's copy of the last block is read from the file, with whatever damage is there. Once
 * that is mended, no start may put it back. */
TEST(member_lack, keeps_a_last_block_that_is_better_than_its_copy)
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
    CHECK_INT(log->tail[log->tail_bytes - 1], good); /* As it stands in the file. */
    members_level_wait();
    members_check();
    members_end();
}

/* What is committed stands on two disks, of which one is away and the other damaged: nobody leads
 * before the first is back. */
TEST(member_lack, elects_nobody_who_has_less_than_it_had)
{
    int lead = begin();
    int one = (lead + 1) % MEMBERS;
    int behind = (lead + 2) % MEMBERS;
    members.nodes[behind].is_cut = true;
    append(lead, RECORDS, 11); /* The newest segment has two: a checkpoint has a copy of one. */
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

    for (int life = 0; life < 2; life++) { /* The second one knows it from the checkpoint. */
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
