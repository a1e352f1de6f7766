/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a replica whose disk lost acknowledged writes is detected, even after all replicas
 * lose power.
 *
 * Covers partition/replica/peer_acks.c, and replication/rollback_check.c when no peer has a record
 * of the acknowledgements.
 */
#include "fault/replica_case.h"
#include "lib/case.h"
#include "partition/replica/internal.h"

enum {
    NOTES_TURNS = 3000, /* Enough for the commit hints to reach the WAL. */
    LATE_TURNS = 300,   /* Enough for the other replicas to campaign if they were allowed to. */
};

static void append(int lead, uint64_t first, uint64_t count)
{
    struct member_proposal proposal;
    for (uint64_t value = first; value < first + count; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
        members_turn();
    }
}

static struct sim_disk *disk_keep(int number)
{
    return sim_disk_crash(members.nodes[number].disk, SIM_CRASH_NONE, 0);
}

/* Crash all replicas, roll replica @number back to @disk, and restart them, @last after a delay. */
static void power_cut(int number, struct sim_disk *disk, int last)
{
    for (int node = 0; node < MEMBERS; node++) {
        members_stop(node, true);
    }
    sim_disk_destroy(members.nodes[number].disk);
    members.nodes[number].disk = disk;
    for (int node = 0; node < MEMBERS; node++) {
        if (node != last) {
            members_start(node);
        }
    }
    for (int turn = 0; turn < LATE_TURNS; turn++) {
        members_turn();
    }
    members_start(last);
}

/* RPL-11: the acknowledgements must be recovered from disk. */
TEST(replica_peer_acks, knows_after_a_power_cut_what_one_disk_had)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    int one = (lead + 1) % MEMBERS;
    append(lead, 0, 10);
    members_level_wait();
    struct sim_disk *before = disk_keep(one);
    append(lead, 10, 10);
    members_level_wait();
    for (int turn = 0; turn < NOTES_TURNS; turn++) {
        members_turn();
    }

    power_cut(one, before, lead);
    (void)members_lead_wait();
    for (int turn = 0; turn < NOTES_TURNS; turn++) {
        members_turn();
    }

    struct pyr_error error = {0};
    CHECK_INT(member_health(members.nodes[one].member, &error), PYR_ERR_CORRUPT);
    CHECK(strstr(error.message, "forgotten"));
    CHECK_INT(member_health(members.nodes[lead].member, &error), PYR_OK);
    members_end();
}

/* A very recent commit is in no persisted hint, so the only replica that still has it must be
 * elected. */
TEST(replica_peer_acks, waits_for_who_has_more_where_nobody_knows)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    int one = (lead + 1) % MEMBERS;
    int behind = (lead + 2) % MEMBERS;
    append(lead, 0, 10);
    members_level_wait();
    struct sim_disk *before = disk_keep(one);
    members.nodes[behind].is_cut = true;
    struct member_proposal proposal;
    assert_int_equal(members_append(lead, 10, &proposal), PYR_OK);
    while (member_fate(members.nodes[lead].member, &proposal) != MEMBER_FATE_COMMITTED) {
        members_turn();
    }

    power_cut(one, before, lead);
    CHECK_INT(members_lead_wait(), lead);
    members_level_wait();

    CHECK(partition_durable_end(members.nodes[one].log) >= proposal.offset_end);
    members_check();
    members_end();
}

/* Change the voters to @one and @other, and wait until the change is durable on @one. */
static void strike_off(int lead, int one, int other)
{
    const struct quorum_config wanted = {
        .rules = {.voter_count = 2, .write_quorum = 2, .read_quorum = 1},
        .voters = {members.nodes[one].self, members.nodes[other].self}};
    struct member_config config = {0};
    while (config.is_changing || config.config.rules.voter_count != 2 ||
           partition_durable_end(members.nodes[one].log) < config.offset_end) {
        enum pyr_err err = member_change(members.nodes[lead].member, &wanted, -1, NULL);
        CHECK(err == PYR_OK || err == PYR_ERR_BUSY);
        members_turn();
        member_config(members.nodes[one].member, &config);
    }
}

static void commit(int lead, uint64_t value)
{
    struct member_proposal proposal;
    assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
    while (member_fate(members.nodes[lead].member, &proposal) != MEMBER_FATE_COMMITTED) {
        members_turn();
    }
}

/* RPL-11: a removed leader keeps leading for a while, even after its removal is committed, so only
 * it knows what was acknowledged then. */
TEST(replica_peer_acks, asks_a_leader_that_leaves_what_one_disk_had)
{
    for (int known = 0; known < 2; known++) {
        members_begin(2, 0);
        int lead = members_lead_wait();
        int one = (lead + 1) % MEMBERS;
        append(lead, 0, 10);
        members_level_wait();
        strike_off(lead, one, (lead + 2) % MEMBERS);
        struct member_config config = {0};
        while (known > 0 && !config.is_committed) {
            members_turn();
            member_config(members.nodes[one].member, &config);
        }
        if (known > 0) { /* A clean shutdown persists the high watermark. */
            members_stop(one, false);
            members_start(one);
        }
        struct sim_disk *before = disk_keep(one);
        commit(lead, 10);

        members_stop(one, true);
        sim_disk_destroy(members.nodes[one].disk);
        members.nodes[one].disk = before;
        int32_t epoch;
        while (member_leads(members.nodes[lead].member, &epoch)) {
            members_turn();
        }
        members_start(one);
        for (int turn = 0; turn < LATE_TURNS; turn++) {
            members_turn();
        }

        struct pyr_error error = {0};
        CHECK_INT(member_health(members.nodes[one].member, &error), PYR_ERR_CORRUPT);
        CHECK(strstr(error.message, "forgotten"));
        members_end();
    }
}
