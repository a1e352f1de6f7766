/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests repairing a corrupt segment with data from other replicas.
 *
 * Covers partition/replica/repair.c and segment/repair.c.
 */
#include "fault/replica_case.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "segment/read.h"

enum { RECORDS = 150, SEGMENT_BYTES = 8192, DAMAGE = 5000, READ_BYTES = 64 << 10 };

/* Start three replicas with segments of @segment_bytes, append to them, and return the leader. */
static int begin_with(uint64_t segment_bytes)
{
    int lead = members_begin_small(segment_bytes);
    struct member_proposal proposal;
    for (uint64_t value = 0; value < RECORDS; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
        members_turn();
    }
    members_level_wait();
    return lead;
}

static int begin(void)
{
    return begin_with(SEGMENT_BYTES);
}

/* Flip a bit at @position of replica @number's first segment, or truncate the file there. */
static void harm(int number, int64_t position, bool is_cut)
{
    struct sim_disk *disk = members.nodes[number].disk;
    char path[PATH_BYTES_MAX];
    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, "replica-0/00000000000000000000.log")) {
            CHECK(is_cut ? sim_disk_cut(disk, path, position)
                         : sim_disk_flip(disk, path, position, 3));
            return;
        }
    }
    fail_msg("member %d has no first segment", number);
}

static void damage(int number)
{
    harm(number, DAMAGE, false);
}

/* Read replica @number's first segment from disk. Return the first corrupt offset, or -1. */
static int64_t damage_find(int number)
{
    static uint8_t buffer[READ_BYTES];
    struct segment_log *log = members.nodes[number].log->segments;
    int64_t offset = 0;
    enum pyr_err err = PYR_OK;
    struct segment_view view = {0};
    assert_int_equal(segment_log_view(log, 0, &view, NULL), PYR_OK);
    while (err == PYR_OK && offset < view.shape.end.offset) {
        struct segment_run run = {0};
        const struct segment_read want = {.offset = offset,
                                          .offset_end = view.shape.end.offset,
                                          .bytes_max = 1,
                                          .buffer = {buffer, sizeof buffer}};
        err = segment_view_read(&view, &want, &run, NULL);
        offset = err == PYR_OK ? run.offset_next : offset;
    }
    segment_log_view_release(log, &view);
    CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
    return err == PYR_OK ? -1 : offset;
}

/* Run until *@counter reaches @wanted. */
static void counted_wait(const uint64_t *counter, uint64_t wanted)
{
    for (int round = 0; round < 4 * MEMBERS_ROUNDS_MAX && *counter < wanted; round++) {
        members_turn();
    }
    CHECK_INT(*counter, wanted);
}

static void mended_wait(int number)
{
    counted_wait(&member_counts(members.nodes[number].member)->mends, 1);
}

/* SEG-15: repair restores the original bytes, on the leader and on followers. */
TEST(replica_repair, gives_back_what_a_disk_has_lost)
{
    int lead = begin();
    for (int number = 0; number < MEMBERS; number++) {
        damage(number);
        int64_t offset = damage_find(number);
        CHECK(offset > 0);

        partition_damaged(members.nodes[number].log, offset);
        mended_wait(number);

        CHECK_INT(damage_find(number), -1);
    }
    members_check();
    CHECK_INT(members_lead(), lead);
    members_end();
}

/* The last range of an idle log has no digest entry after it, but must still be repairable. */
TEST(replica_repair, mends_up_to_the_last_block)
{
    int one = (begin_with(UINT64_C(64) * SEGMENT_BYTES) + 1) % MEMBERS;
    members_stop(one, false);
    members_start(one);
    members_level_wait();
    struct partition *log = members.nodes[one].log;
    harm(one, (int64_t)align_down(segment_log_end(log->segments).bytes, BLOCK_BYTES) - 1, false);
    int64_t offset = damage_find(one);
    CHECK(offset > 0);

    partition_damaged(log, offset);

    mended_wait(one);
    CHECK_INT(damage_find(one), -1);
    members_check();
    members_end();
}

/* The file is truncated while its node is down. */
TEST(replica_repair, gives_back_the_end_of_a_file)
{
    int one = (begin() + 1) % MEMBERS;
    members_stop(one, false);
    harm(one, DAMAGE, true);

    members_start(one);
    members_level_wait();
    int64_t offset = damage_find(one);
    CHECK(offset > 0);
    partition_damaged(members.nodes[one].log, offset);
    mended_wait(one);

    CHECK_INT(damage_find(one), -1);
    members_check();
    members_end();
}

/* Only the first corrupt offset is reported, so repair must continue into the following ranges by
 * itself. */
TEST(replica_repair, goes_on_with_the_next_stretch)
{
    int one = (begin_with(UINT64_C(4) * SEGMENT_BYTES) + 1) % MEMBERS;
    for (int64_t stretch = 0; stretch < 3; stretch++) {
        harm(one, 1 + stretch * SEGMENT_BYTES, false);
    }

    partition_damaged(members.nodes[one].log, 0);

    counted_wait(&member_counts(members.nodes[one].member)->mends, 3);
    CHECK_INT(damage_find(one), -1);
    members_end();
}

/* If the disk drops the repair write, the repair counts as failed and is retried later. */
TEST(replica_repair, reads_back_what_it_wrote)
{
    int one = (begin() + 1) % MEMBERS;
    const struct member_counts *counts = member_counts(members.nodes[one].member);
    const struct sim_fault lost = {.kind = SIM_WRITE,
                                   .name = "00000000000000000000.log",
                                   .nth = 1,
                                   .effect = SIM_LOST};
    damage(one);
    sim_fault_add(members.nodes[one].life.sim, &lost);

    partition_damaged(members.nodes[one].log, damage_find(one));

    counted_wait(&counts->mends_vain, 1);
    CHECK_INT(counts->mends, 0);
    mended_wait(one);
    CHECK_INT(damage_find(one), -1);
    members_end();
}

/* A peer must serve repair data even to an unknown replica, because the configuration records may
 * be corrupt on all replicas. */
TEST(replica_repair, lends_to_whom_it_does_not_know)
{
    int lead = begin();
    int one = (lead + 1) % MEMBERS;
    members_stop(one, false);
    members.nodes[one].self.storage.value[1] ^= 1;
    damage(one);
    members_start(one);

    partition_damaged(members.nodes[one].log, damage_find(one));

    mended_wait(one);
    CHECK_INT(damage_find(one), -1);
    members_end();
}

/* A repair response corrupted in transit is not written, and the request is repeated. */
TEST(replica_repair, takes_nothing_that_did_not_stand_there)
{
    int one = (begin() + 1) % MEMBERS;
    damage(one);
    members.corrupt_next = 1;
    partition_damaged(members.nodes[one].log, damage_find(one));
    mended_wait(one);
    CHECK_INT(members.corrupt_next, 0);
    /* No write was attempted. */
    CHECK_INT(member_counts(members.nodes[one].member)->mends_vain, 0);
    CHECK_INT(damage_find(one), -1);
    members_end();
}

/* Repair is retried until some peer has an intact copy. */
TEST(replica_repair, waits_for_who_has_it)
{
    int lead = begin();
    int one = (lead + 1) % MEMBERS;
    int other = (lead + 2) % MEMBERS;
    for (int number = 0; number < MEMBERS; number++) {
        damage(number);
    }
    int64_t offset = damage_find(one);
    partition_damaged(members.nodes[one].log, offset);
    for (int round = 0; round < MEMBERS_ROUNDS_MAX / 4; round++) {
        members_turn();
    }
    CHECK_INT(member_counts(members.nodes[one].member)->mends, 0);
    CHECK_INT(damage_find(one), offset);

    damage(other); /* Flipping the bit again restores it. */
    CHECK_INT(damage_find(other), -1);
    mended_wait(one);
    CHECK_INT(damage_find(one), -1);
    members_end();
}
