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
    HINT_TICKS = 3000, /* Enough for the commit hints to reach the WAL. */
    LATE_TICKS = 300,  /* Enough for the other replicas to campaign if they were allowed to. */
};

static struct sim_disk *snapshot_disk(int number)
{
    return sim_disk_crash(trio.nodes[number].disk, SIM_CRASH_NONE, 0);
}

/* Crash all replicas, roll replica @number back to @disk, and restart them, @last after a delay. */
static void power_cut(int number, struct sim_disk *disk, int last)
{
    for (int node = 0; node < REPLICAS; node++) {
        trio_stop(node, true);
    }
    sim_disk_destroy(trio.nodes[number].disk);
    trio.nodes[number].disk = disk;
    for (int node = 0; node < REPLICAS; node++) {
        if (node != last) {
            trio_start(node);
        }
    }
    trio_run(LATE_TICKS);
    trio_start(last);
}

/* RPL-11: the acknowledgements must be recovered from disk. */
TEST(replica_peer_acks, detects_rollback_after_power_loss)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    int one = (leader + 1) % REPLICAS;
    trio_append_many(leader, 0, 10);
    trio_await_sync();
    struct sim_disk *before = snapshot_disk(one);
    trio_append_many(leader, 10, 10);
    trio_await_sync();
    trio_run(HINT_TICKS);

    power_cut(one, before, leader);
    (void)trio_await_leader();
    trio_run(HINT_TICKS);

    struct pyr_error error = {0};
    CHECK_INT(replica_health(trio.nodes[one].replica, &error), PYR_ERR_CORRUPT);
    CHECK(strstr(error.message, "has lost acknowledged writes"));
    CHECK_INT(replica_health(trio.nodes[leader].replica, &error), PYR_OK);
    trio_deinit();
}

/* A very recent commit is in no persisted hint, so the only replica that still has it must be
 * elected. */
TEST(replica_peer_acks, waits_for_longest_log_without_hints)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    int one = (leader + 1) % REPLICAS;
    int behind = (leader + 2) % REPLICAS;
    trio_append_many(leader, 0, 10);
    trio_await_sync();
    struct sim_disk *before = snapshot_disk(one);
    trio.nodes[behind].is_isolated = true;
    struct replica_proposal proposal;
    assert_int_equal(trio_append(leader, 10, &proposal), PYR_OK);
    while (replica_commit_status(trio.nodes[leader].replica, &proposal) !=
           COMMIT_STATUS_COMMITTED) {
        trio_tick();
    }

    power_cut(one, before, leader);
    CHECK_INT(trio_await_leader(), leader);
    trio_await_sync();

    CHECK(trio.nodes[one].log->offset_durable >= proposal.offset_end);
    trio_check_equal();
    trio_deinit();
}

/* Change the voters to @one and @other, and wait until the change is durable on @one. */
static void remove_leader(int leader, int one, int other)
{
    const struct quorum_config wanted = {
        .rules = {.voter_count = 2, .write_quorum = 2, .read_quorum = 1},
        .voters = {trio.nodes[one].self, trio.nodes[other].self}};
    struct replica_config config = {0};
    while (config.is_changing || config.config.rules.voter_count != 2 ||
           trio.nodes[one].log->offset_durable < config.offset_end) {
        enum pyr_err err = replica_reconfigure(trio.nodes[leader].replica, &wanted, -1, nullptr);
        CHECK(err == PYR_OK || err == PYR_ERR_BUSY);
        trio_tick();
        replica_config(trio.nodes[one].replica, &config);
    }
}

static void commit(int leader, uint64_t value)
{
    struct replica_proposal proposal;
    assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
    while (replica_commit_status(trio.nodes[leader].replica, &proposal) !=
           COMMIT_STATUS_COMMITTED) {
        trio_tick();
    }
}

/* RPL-11: a removed leader keeps leading for a while, even after its removal is committed, so only
 * it knows what was acknowledged then. */
TEST(replica_peer_acks, removed_leader_detects_rollback)
{
    for (int known = 0; known < 2; known++) {
        trio_init(2, 0);
        int leader = trio_await_leader();
        int one = (leader + 1) % REPLICAS;
        trio_append_many(leader, 0, 10);
        trio_await_sync();
        remove_leader(leader, one, (leader + 2) % REPLICAS);
        struct replica_config config = {0};
        while (known > 0 && !config.is_committed) {
            trio_tick();
            replica_config(trio.nodes[one].replica, &config);
        }
        if (known > 0) { /* A clean shutdown persists the high watermark. */
            trio_stop(one, false);
            trio_start(one);
        }
        struct sim_disk *before = snapshot_disk(one);
        commit(leader, 10);

        trio_stop(one, true);
        sim_disk_destroy(trio.nodes[one].disk);
        trio.nodes[one].disk = before;
        int32_t epoch;
        while (replica_leads(trio.nodes[leader].replica, &epoch)) {
            trio_tick();
        }
        trio_start(one);
        trio_run(LATE_TICKS);

        struct pyr_error error = {0};
        CHECK_INT(replica_health(trio.nodes[one].replica, &error), PYR_ERR_CORRUPT);
        CHECK(strstr(error.message, "has lost acknowledged writes"));
        trio_deinit();
    }
}
