/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the log start offset of a replicated log: it advances on all replicas and survives
 * restarts, and a follower that falls behind it is reset.
 *
 * Covers partition/replica/log_start.c, partition/replica/install_snapshot.c,
 * partition/replica/repair.c, partition/log/reset.c, segment/file_write.c and segment/reset.c.
 */
#include <errno.h>

#include "fault/replica_sweep.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/replica/log_start.h"
#include "partition/replica/read_queue.h"
#include "partition/replica/tier.h"
#include "partition/shard/internal.h"
#include "sim/io/damage.h"

enum { RECORDS = 150, SEGMENT_BYTES = 4096, TOKEN = 42 };

static struct test_replica *node_of(int number)
{
    return &trio.nodes[number];
}

/* Start three replicas with small segments, set a fencing token, and append @records records.
 * Return the leader. */
static int begin(uint64_t records)
{
    int leader = trio_init_small(SEGMENT_BYTES);
    trio_stop_snapshots();
    trio_await_sync();
    struct replica_response response;
    assert_int_equal(replica_raise_token(node_of(leader)->replica, TOKEN, &response, nullptr),
                     PYR_OK);
    trio_append_many(leader, 0, records);
    trio_await_sync();
    return leader;
}

/* Delete the records below @offset, and wait until all live replicas start there. */
static void delete_before(int leader, int64_t offset)
{
    struct replica_proposal proposal;
    struct pyr_error error = {0};
    enum pyr_err err = PYR_ERR_BUSY;
    for (int round = 0; err == PYR_ERR_BUSY && round < GROUP_TICKS_MAX; round++) {
        err = replica_delete_before(node_of(leader)->replica, offset, &proposal, &error);
        trio_tick();
    }
    if (err != PYR_OK) {
        fail_msg("%s", error.message);
    }
    CHECK(proposal.offset_end > offset);
    for (int round = 0; round < GROUP_TICKS_MAX; round++) {
        bool is_there = true;
        for (int number = 0; number < REPLICAS; number++) {
            is_there &= !node_of(number)->replica || node_of(number)->log->offset_start == offset;
        }
        if (is_there) {
            return;
        }
        trio_tick();
    }
    fail_msg("the log does not begin at %lld everywhere", (long long)offset);
}

/* Wait until all replicas have deleted the segments entirely below their log start offset. */
static void segments_wait(void)
{
    for (int number = 0; number < REPLICAS; number++) {
        const struct partition *log = node_of(number)->log;
        for (int round = 0;
             node_of(number)->replica && round < GROUP_TICKS_MAX &&
             segment_log_base(log->segments, 0).offset < replica_first_position(log).end;
             round++) {
            trio_tick();
        }
        bool is_up = node_of(number)->replica != nullptr;
        CHECK(!is_up ||
              segment_log_base(log->segments, 0).offset == replica_first_position(log).end);
    }
}

static bool has_converged(int number, int leader)
{
    const struct test_replica *node = node_of(number);
    return !node->replica || (replica_partition_state(node->replica)->is_known &&
                              node->log->offset_start == node_of(leader)->log->offset_start);
}

/* Wait for the replicas to converge, and check that their logs and state machines match, including
 * the fencing token. */
static void check_replicas(int leader)
{
    const struct partition_state *first = replica_partition_state(node_of(leader)->replica);
    for (int number = 0; number < REPLICAS; number++) {
        for (int round = 0; round < GROUP_TICKS_MAX && !has_converged(number, leader); round++) {
            trio_tick();
        }
        assert_true(has_converged(number, leader));
    }
    trio_check_equal();
    CHECK_INT(first->conditions.token, TOKEN);
    for (int number = 0; number < REPLICAS; number++) {
        const struct test_replica *node = node_of(number);
        CHECK(!node->replica ||
              partition_state_equal(replica_partition_state(node->replica), first));
    }
}

/* STR-1, STR-2: all replicas delete the prefix but keep the state derived from it, even across a
 * crash. */
TEST(replica_log_start, advances_everywhere_and_keeps_state)
{
    int leader = begin(RECORDS);
    int64_t start = node_of(leader)->log->offset_committed / 2;

    delete_before(leader, start);
    segments_wait();

    struct cache_cursor place = {0};
    struct partition_view view;
    CHECK_INT(partition_view_acquire(node_of(leader)->log, start - 1, &place, &view, nullptr),
              PYR_ERR_OUT_OF_RANGE);
    check_replicas(leader);
    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, true);
    }
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
        CHECK_INT(node_of(number)->log->offset_start, start);
    }
    leader = trio_await_leader();
    trio_await_sync();
    check_replicas(leader);
    trio_deinit();
}

/* A request names the offset in both forms, and may be repeated. */
TEST(replica_log_start, is_advanced_once_and_only_if_both_offsets_agree)
{
    int leader = begin(5);
    struct replica *replica = node_of(leader)->replica;
    int64_t offset = node_of(leader)->log->offset_committed - 1;
    int64_t count = -1;

    CHECK_INT(replica_delete_segments(replica, offset, (struct record_offset){3}, &count, nullptr),
              PYR_ERR_OUT_OF_RANGE);
    for (int round = 0; round < 2; round++) {
        CHECK_INT(
            replica_delete_segments(replica, offset, (struct record_offset){4}, &count, nullptr),
            PYR_OK);
        CHECK_INT(count, round == 0 ? 4 : 0);
    }
    trio_deinit();
}

/* Only the leader can advance the log start offset, and not past the high watermark. */
TEST(replica_log_start, is_advanced_only_by_the_leader)
{
    int leader = begin(3);
    struct replica_proposal proposal;
    struct replica *replica = node_of(leader)->replica;
    int64_t committed = node_of(leader)->log->offset_committed;

    CHECK_INT(
        replica_delete_before(node_of((leader + 1) % REPLICAS)->replica, 1, &proposal, nullptr),
        PYR_ERR_NOT_LEADER);
    CHECK_INT(replica_delete_before(replica, committed + 1, &proposal, nullptr),
              PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(replica_delete_before(replica, 0, &proposal, nullptr), PYR_OK);
    CHECK_INT(proposal.offset_end, 0);
    CHECK_INT(node_of(leader)->log->offset_end, committed);
    trio_deinit();
}

/* A tiered log keeps its start in the record of its upload progress. */
TEST(replica_log_start, trims_a_tiered_log_only_forward)
{
    struct replica_proposal proposal;
    struct replica *replica = node_of(begin(20))->replica;
    CHECK_INT(replica_tier_start_phase(replica, TIER_FIRST_PHASE), PYR_OK);
    trio_await_sync();

    CHECK_INT(replica_trim(replica, (struct record_offset){10}, &proposal, nullptr), PYR_OK);
    CHECK(replica_has_pending_trim(replica));
    trio_await_sync();
    CHECK(!replica_has_pending_trim(replica));

    CHECK_INT(replica_trim(replica, (struct record_offset){5}, &proposal, nullptr), PYR_OK);
    CHECK_INT(proposal.offset_end, 0);
    CHECK_INT(partition_state_newest_mark(&replica->state)->start, 10);
    trio_deinit();
}

/* Crash a follower, then advance the log start past its log end. Return that follower. */
static int leave_behind(int leader)
{
    int away = (leader + 1) % REPLICAS;
    trio_stop(away, true);
    trio_append_many(leader, 0, RECORDS);
    trio_await_sync();
    delete_before(leader, node_of(leader)->log->offset_committed - 20);
    segments_wait();
    return away;
}

/* RPL-10: a follower behind the log start is reset and catches up. The reset survives crashes
 * before and after the next checkpoint. */
TEST(replica_log_start, resets_follower_behind_log_start)
{
    int leader = begin(RECORDS);
    int away = leave_behind(leader);

    trio_start(away);
    trio_await_sync();

    CHECK_INT(replica_counts(node_of(away)->replica)->resets, 1);
    check_replicas(leader);
    for (int round = 0; round < 3; round++) {
        trio_stop(away, true);
        trio_start(away);
        trio_await_sync();
        CHECK_INT(replica_counts(node_of(away)->replica)->resets, 0);
        check_replicas(leader);
        delete_before(leader, node_of(leader)->log->offset_committed - 10 + round);
    }
    segments_wait();
    trio_deinit();
}

/* The consensus core accepts the reset at once, but the log cannot apply it until the disk has
 * space. */
TEST(replica_log_start, reset_waits_for_disk_space)
{
    int leader = begin(RECORDS);
    int away = leave_behind(leader);
    trio_start(away);
    sim_disk_set_space(node_of(away)->disk, 0);

    for (int round = 0;
         round < GROUP_TICKS_MAX && replica_counts(node_of(away)->replica)->deferrals == 0;
         round++) {
        trio_tick();
    }
    CHECK(replica_counts(node_of(away)->replica)->deferrals > 0);
    CHECK_INT(replica_counts(node_of(away)->replica)->resets, 0);
    trio_run(100);
    sim_disk_set_space(node_of(away)->disk, UINT64_MAX);
    trio_await_sync();

    CHECK_INT(replica_counts(node_of(away)->replica)->resets, 1);
    check_replicas(leader);
    trio_deinit();
}

/* Until the next checkpoint, the reset is recorded only in the WAL and must be replayed after a
 * crash. */
TEST(replica_log_start, reset_survives_immediate_crash)
{
    int leader = begin(RECORDS);
    int away = leave_behind(leader);
    trio_start(away);
    node_of(away)->fixture.shard->checkpoint.retry_ns = UINT64_MAX; /* Disable checkpoints. */
    struct partition *log = node_of(away)->log;
    for (int round = 0; round < GROUP_TICKS_MAX &&
                        (log->offset_durable <= log->offset_start || log->offset_start == 0);
         round++) {
        trio_tick();
    }
    CHECK_INT(replica_counts(node_of(away)->replica)->resets, 1);
    CHECK(log->checkpoint.durable.start <
          log->offset_start); /* The reset is in no checkpoint yet. */
    int64_t end = log->offset_durable;

    trio_stop(away, true);
    trio_start(away);

    CHECK(node_of(away)->log->offset_end >= end);
    trio_await_sync();
    CHECK_INT(replica_counts(node_of(away)->replica)->resets, 0);
    check_replicas(leader);
    trio_deinit();
}

TEST(replica_log_start, reset_follower_can_become_leader)
{
    int leader = begin(RECORDS);
    int away = leave_behind(leader);
    trio_start(away);
    trio_await_sync();
    int64_t committed = node_of(away)->log->offset_committed;

    trio_stop(leader, true);
    for (int round = 0; round < GROUP_TICKS_MAX && trio_leader() != away; round++) {
        int other = trio_leader();
        if (other >= 0 && other != away) {
            replica_transfer_leadership(node_of(other)->replica, &trio.config.voters[away]);
        }
        trio_tick();
    }
    CHECK_INT(trio_leader(), away);
    trio_await_sync();

    CHECK(node_of(away)->log->offset_committed > committed);
    check_replicas(away);
    trio_start(leader);
    trio_await_sync();
    check_replicas(away);
    trio_deinit();
}

/* Retention waits for the slowest follower, up to a time limit. */
TEST(replica_log_start, waits_for_the_slowest_by_retention)
{
    int leader = begin(RECORDS);
    struct test_replica *node = node_of(leader);
    int away = (leader + 1) % REPLICAS;
    trio_stop(away, true);
    trio_append_many(leader, 0, RECORDS);
    trio_await_sync();
    int64_t wanted = node->log->offset_committed / 4 * 3;

    CHECK(replica_start_limit(node->replica, wanted) < wanted);
    node->replica->start_waits_ns -= START_WAIT_NS + 1; /* Expire the wait. */
    CHECK_INT(replica_start_limit(node->replica, wanted), wanted);
    trio_start(away);
    trio_await_sync();
    CHECK_INT(replica_start_limit(node->replica, wanted), wanted);
    CHECK_INT(node->replica->start_waits_ns, 0);
    trio_deinit();
}

/* -- Replicas that cannot read their configuration -- */

/* Flip a bit in the middle of replica @number's file whose path ends with @name. */
static void flip(int number, const char *name)
{
    struct sim_disk *disk = node_of(number)->disk;
    char path[PATH_BYTES_MAX];
    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        int64_t bytes =
            sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        const char *found = strstr(path, name);
        if (found && strcmp(found, name) == 0) {
            CHECK(sim_disk_flip(disk, path, bytes / 2, 3));
            return;
        }
    }
    fail_msg("member %d has no %s", number, name);
}

static bool is_config_unknown(int number)
{
    return node_of(number)->replica->is_config_unknown;
}

static void await_config(int number)
{
    for (int round = 0; round < GROUP_TICKS_MAX && is_config_unknown(number); round++) {
        trio_tick();
    }
    CHECK(!is_config_unknown(number));
    CHECK_INT(replica_counts(node_of(number)->replica)->configs_recovered, 1);
}

/* Change the read quorum, so that the configuration differs from the initial one. */
static void change_config(int leader)
{
    struct quorum_config wanted = trio.config;
    wanted.rules.read_quorum = REPLICAS;
    enum pyr_err err = PYR_ERR_BUSY;
    for (int round = 0; err == PYR_ERR_BUSY && round < GROUP_TICKS_MAX; round++) {
        err = replica_reconfigure(node_of(leader)->replica, &wanted, -1, nullptr);
        trio_tick();
    }
    CHECK_INT(err, PYR_OK);
}

/* BLD-1, MBS-3. The peers have deleted the batch that has the configuration. */
TEST(replica_log_start, takes_a_damaged_config_from_the_checkpoint)
{
    int leader = begin(0);
    change_config(leader);
    trio_append_many(leader, 0, RECORDS);
    trio_await_sync();
    int64_t end = node_of(leader)->log->offset_end;
    int one = leave_behind(leader);
    flip(one, "replica-0/00000000000000000000.log");

    trio_start(one);

    struct replica_config config;
    replica_config(node_of(one)->replica, &config);
    CHECK_INT(config.config.rules.read_quorum, REPLICAS);
    CHECK_INT(node_of(one)->log->offset_end, end);
    CHECK_INT(replica_counts(node_of(one)->replica)->resets, 0);

    trio_await_sync();
    CHECK_INT(replica_counts(node_of(one)->replica)->resets, 1);
    check_replicas(leader);
    trio_deinit();
}

/* Each copy of the snapshot is damaged in turn, so each start depends on the previous repair. */
TEST(replica_log_start, restores_a_snapshot_from_its_copy)
{
    static const char *const names[] = {"replica-0/replica.state", "replica-0/replica.state.copy"};
    int leader = begin(RECORDS);
    int one = (leader + 1) % REPLICAS;
    delete_before(leader, node_of(leader)->log->offset_committed);
    segments_wait();

    for (size_t round = 0; round < 3; round++) {
        trio_stop(one, true);
        flip(one, names[round % 2]);
        trio_start(one);
        CHECK(!is_config_unknown(one));
        trio_run(20);
        CHECK_INT(replica_counts(node_of(one)->replica)->snapshots_loaded, 1);
        CHECK_INT(replica_counts(node_of(one)->replica)->repairs, 1);
    }

    flip(one, names[0]);
    node_of(one)->log->wants_snapshot_check = true;
    shard_wake_replica(node_of(one)->log);
    trio_run(100);
    CHECK_INT(replica_counts(node_of(one)->replica)->repairs, 2);
    check_replicas(leader);
    trio_deinit();
}

/* MBS-3: no snapshot covers the configuration, and the second start has flushed none. */
TEST(replica_log_start, checkpoint_holds_the_newest_configuration)
{
    int leader = begin(10);
    int one = (leader + 1) % REPLICAS;
    change_config(leader);
    trio_append_many(leader, 10, RECORDS);
    trio_await_sync();
    for (int round = 0; round < 2; round++) {
        trio_stop(one, false);
        trio_start(one);
    }
    struct replica *replica = node_of(one)->replica;
    CHECK_INT(replica_counts(replica)->snapshots_loaded, 0);

    /* Open the replica as if its state had been built without the configuration batches. */
    replica->membership.count = 0;
    replica->membership.is_known = false;
    CHECK_INT(config_open(replica, nullptr), PYR_OK);

    struct replica_config config;
    replica_config(replica, &config);
    CHECK_INT(config.config.rules.read_quorum, REPLICAS);
    trio_deinit();
}

/* The configuration was only in a snapshot that is now corrupt. That must not force the operator to
 * wipe the node. */
TEST(replica_log_start, replaces_a_snapshot_that_is_damaged)
{
    int leader = begin(RECORDS);
    int one = (leader + 1) % REPLICAS;
    change_config(leader);
    delete_before(leader, node_of(leader)->log->offset_committed);
    segments_wait();
    trio_stop(one, false);
    flip(one, "replica-0/replica.state");
    flip(one, "replica-0/replica.state.copy");

    trio_start(one);
    CHECK(node_of(one)->log->offset_start > 0);
    CHECK(is_config_unknown(one));
    await_config(one);

    trio_await_sync();
    struct replica_config config;
    replica_config(node_of(one)->replica, &config);
    CHECK_INT(config.config.rules.read_quorum, REPLICAS);
    CHECK_INT(replica_counts(node_of(one)->replica)->resets, 0);
    check_replicas(leader);
    trio_deinit();
}

/* An open replica cannot ask for a peer's snapshot. Without a state, it could not lead. */
TEST(replica_log_start, rebuilds_without_a_snapshot_that_is_damaged_while_open)
{
    int leader = begin(RECORDS);
    int one = (leader + 1) % REPLICAS;
    delete_before(leader, node_of(leader)->log->offset_committed);
    segments_wait();
    struct replica *replica = node_of(one)->replica;
    flip(one, "replica-0/replica.state");
    flip(one, "replica-0/replica.state.copy");

    partition_state_clear(&replica->state);
    replica_schedule(replica);
    trio_run(1000);

    CHECK(replica->state.is_known);
    CHECK_INT(replica_counts(replica)->states_lost, 1);
    trio_deinit();
}

/* A trim to a record that is not cached stores a raw start before that record. The state converts
 * offsets for aborted transactions and for conditional appends. */
TEST(replica_log_start, counts_internal_entries_without_a_snapshot_after_a_trim)
{
    int64_t count = 0;
    int leader = begin(RECORDS);
    struct replica *replica = node_of(leader)->replica;
    CHECK_INT(replica_delete_segments(replica, 5, (struct record_offset){5}, &count, nullptr),
              PYR_OK);
    trio_run(1000);
    int64_t internal_count = replica->state.conditions.internal_count;
    flip(leader, "replica-0/replica.state");
    flip(leader, "replica-0/replica.state.copy");

    partition_state_clear(&replica->state);
    replica_schedule(replica);
    trio_run(1000);

    CHECK_INT(replica_counts(replica)->states_lost, 1);
    CHECK_INT(replica->state.conditions.internal_count, internal_count);
    trio_deinit();
}

/*
 * A replica that cannot read its configuration must keep its log, because it may be one of only two
 * with a committed record.
 *
 *   1. The log start advances past the first segment; replica `one` does not checkpoint this.
 *   2. The leader and `one` commit 10 records while `behind` is isolated.
 *   3. `one` crashes, restarts with that segment corrupt, and gets a snapshot from a peer.
 *   4. The leader crashes. `one` must be elected, with the 10 records.
 */
TEST(replica_log_start, keeps_tail_when_first_segment_is_corrupt)
{
    int leader = begin(RECORDS);
    int one = (leader + 1) % REPLICAS;
    int behind = (leader + 2) % REPLICAS;
    while (node_of(one)->fixture.shard->checkpoint.state != SHARD_CHECKPOINT_IDLE) {
        trio_tick();
    }
    node_of(one)->fixture.shard->checkpoint.retry_ns = UINT64_MAX; /* Disable checkpoints. */
    delete_before(leader, node_of(leader)->log->offset_committed / 2);
    node_of(behind)->is_isolated = true;
    struct replica_proposal proposal;
    for (uint64_t value = 0; value < 10; value++) {
        assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
    }
    while (replica_commit_status(node_of(leader)->replica, &proposal) != COMMIT_STATUS_COMMITTED) {
        trio_tick();
    }
    trio_stop(one, true);
    flip(one, "replica-0/00000000000000000000.log");
    flip(one, "replica-0/replica.state");
    flip(one, "replica-0/replica.state.copy");

    trio_start(one);
    CHECK_INT(node_of(one)->log->offset_start, 0);
    for (int round = 0; !node_of(one)->replica->state.is_known; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
    }
    CHECK(node_of(one)->log->offset_end >= proposal.offset_end);
    trio_stop(leader, true);
    node_of(behind)->is_isolated = false;

    CHECK_INT(trio_await_leader(), one);
    trio_await_sync();
    CHECK(node_of(behind)->log->offset_committed > proposal.offset_end);
    CHECK_INT(replica_counts(node_of(one)->replica)->resets, 0);
    check_replicas(one);
    trio_deinit();
}

/* An old snapshot cannot be brought up to date, because the batches after it are deleted. */
TEST(replica_log_start, ignores_a_snapshot_from_before_the_log_start)
{
    static const char *const paths[] = {"/data/replica-0/replica.state",
                                        "/data/replica-0/replica.state.copy"};
    int leader = begin(20);
    int one = (leader + 1) % REPLICAS;
    delete_before(leader, 5);
    struct bytes_mut old = sim_damage_read(node_of(one)->disk, paths[0]);
    trio_append_many(leader, 0, 20);
    trio_await_sync();
    delete_before(leader, node_of(leader)->log->offset_committed - 5);
    trio_stop(one, false);
    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        CHECK(sim_disk_truncate(node_of(one)->disk, paths[index], 0));
        CHECK(sim_disk_poke(node_of(one)->disk, paths[index], 0,
                            (struct bytes){old.data, old.count}));
    }
    free(old.data);

    trio_start(one);

    CHECK(is_config_unknown(one));
    await_config(one);
    trio_await_sync();
    check_replicas(leader);
    trio_deinit();
}

/* -- Failures -- */

/* Return whether the replica *@ctx has caught up with a leader. */
static bool step_catch_up(void *ctx, bool)
{
    const struct test_replica *node = node_of(*(int *)ctx);
    int leader = trio_leader();

    trio_tick();
    return leader >= 0 && node->log->offset_committed == node_of(leader)->log->offset_end &&
           node->replica->state.is_known;
}

static void check_catch_up(void *ctx)
{
    struct replica_config config;

    trio_await_sync();
    check_replicas(trio_leader());
    replica_config(node_of(*(int *)ctx)->replica, &config);
    CHECK_INT(config.config.rules.read_quorum, REPLICAS);
}

static struct trio_sweep_result sweep_catch_up(int number, const struct sim_fault *fault)
{
    return trio_sweep_run(&(struct trio_sweep){.number = number,
                                               .fault = fault,
                                               .step = step_catch_up,
                                               .check = check_catch_up,
                                               .ctx = &number});
}

/* Like begin(), with a configuration in the first segment. */
static int begin_reconfigured(void)
{
    int leader = begin(0);
    change_config(leader);
    trio_append_many(leader, 0, 10);
    trio_await_sync();
    return leader;
}

/* A replica stops if it cannot keep or write the snapshot that it has accepted. */
SLOW_TEST(replica_log_start, reset_survives_a_restart_after_any_failure)
{
    int away = leave_behind(begin_reconfigured());
    trio_stop_all();

    CHECK_INT(sweep_catch_up(away, nullptr).stop_count, 1);
    const struct sim_fault fault = {.kind = SIM_WRITE, .name = "replica.state"};
    CHECK(sweep_catch_up(away, &fault).stop_count > 0);
    trio_deinit();
}

/* Leave the replicas down, one of them without the snapshot of its trimmed log. Return that one. */
static int damage_config(void)
{
    int leader = begin_reconfigured();
    int one = (leader + 1) % REPLICAS;
    delete_before(leader, node_of(leader)->log->offset_committed - 5);
    trio_stop(one, false);
    trio_start(one);
    trio_stop_all();
    IGNORE_ERROR(disk_remove(node_of(one)->disk, "/data/replica-0/replica.state"),
                 "the file may not exist");
    IGNORE_ERROR(disk_remove(node_of(one)->disk, "/data/replica-0/replica.state.copy"),
                 "the file may not exist");
    return one;
}

TEST(replica_log_start, recovers_config_despite_a_lack_of_descriptors)
{
    const struct sim_fault fault = {.kind = SIM_OPEN, .name = "replica.state", .error = EMFILE};

    const struct trio_sweep_result result = sweep_catch_up(damage_config(), &fault);

    CHECK(result.fault_count > 0 && result.stop_count == 0);
    trio_deinit();
}

SLOW_TEST(replica_log_start, recovers_config_whichever_allocation_fails)
{
    CHECK_INT(sweep_catch_up(damage_config(), nullptr).stop_count, 0);
    trio_deinit();
}

/* BLD-1 */
TEST(replica_log_start, takes_no_part_until_it_has_the_snapshot_of_a_peer)
{
    int one = damage_config();
    trio_start((one + 1) % REPLICAS);
    trio_start((one + 2) % REPLICAS);
    trio_append_many(trio_await_leader(), 0, 3); /* Their snapshot will be ahead of its log. */
    trio_run(100);
    trio_start(one);
    CHECK(is_config_unknown(one));
    CHECK(!replica_has_config(node_of(one)->replica, &trio.config));
    const struct consensus_force_request order = {0};
    CHECK_INT(replica_force_reconfigure(node_of(one)->replica, &order, &(int64_t){0}, nullptr),
              PYR_ERR_BUSY);

    await_config(one);

    struct replica_config config;
    replica_config(node_of(one)->replica, &config);
    CHECK_INT(config.config.rules.read_quorum, REPLICAS);
    trio_run(1000);
    CHECK_INT(node_of(one)->replica->damage, -1);
    check_catch_up(&one);
    trio_deinit();
}

/* Make the reads of the shard of replica @number wait, as if another log had taken their memory. */
static void block_reads(int number, bool is_blocked)
{
    struct shard *shard = node_of(number)->fixture.shard;

    shard->read_queue.running_count = is_blocked;
    shard->read_queue.bytes = is_blocked ? REPLICA_READS_BYTES_MAX : 0;
}

/* Start replica @number, and begin a rebuild of its state that has to wait for a read. */
static void start_with_waiting_build(int number)
{
    struct test_replica *node = node_of(number);

    trio_start(number);
    partition_drop_cache(node->log);
    block_reads(number, true);
    partition_state_clear(&node->replica->state);
    for (int round = 0; list_is_empty(&node->fixture.shard->read_queue.waiting); round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
    }
}

TEST(replica_log_start, close_and_reset_cancel_a_rebuild_of_the_state)
{
    int leader = begin(20);
    trio_stop((leader + 1) % REPLICAS, false);
    int away = leave_behind(leader);
    struct test_replica *node = node_of(away);
    trio.runs_in_turns = true;

    start_with_waiting_build(away);
    replica_close(node->replica);
    node->replica = nullptr;
    CHECK(list_is_empty(&node->fixture.shard->read_queue.waiting));
    shard_case_crash(&node->fixture);
    CHECK_INT(node->fixture.allocations_live, 0);

    start_with_waiting_build(away);
    for (int round = 0; !replica_has_deferred(node->replica); round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
    }
    block_reads(away, false);
    trio_await_sync();
    CHECK_INT(replica_counts(node->replica)->resets, 1);
    check_replicas(leader);
    trio_deinit();
}

/* Otherwise the old state could overwrite the leader's snapshot. */
TEST(replica_log_start, reset_waits_for_a_snapshot_that_is_being_saved)
{
    int leader = begin(20);
    int away = leave_behind(leader);
    struct test_replica *node = node_of(away);
    trio_start(away);
    sim_set_latency(node->fixture.sim, 1000000000, 1000000000);
    io_testing_fail_allocation(node->fixture.io, 1);
    CHECK(!replica_snapshot_covers(node->replica, node->log->offset_committed));
    CHECK(replica_snapshot_is_idle(node->replica)); /* The caller asks again. */
    CHECK(!replica_snapshot_covers(node->replica, node->log->offset_committed));
    sim_set_latency(node->fixture.sim, 50000, 150000);

    while (!replica_snapshot_is_idle(node->replica)) {
        CHECK(!node->replica->write && node->replica->counts.resets == 0);
        trio_tick();
    }

    CHECK(replica_counts(node->replica)->deferrals > 0);
    trio_await_sync();
    trio_stop(away, true);
    trio_start(away);
    CHECK(!is_config_unknown(away));
    trio_await_sync();
    check_replicas(leader);
    trio_deinit();
}

/* -- Many elections -- */

/* Start three replicas, of which the first two have had one election a minute for ten years. */
static int begin_after_ten_years(void)
{
    trio_init(2, 0);
    node_of(2)->is_isolated = true;
    for (int number = 0; number < 2; number++) {
        consensus_set_epoch_floor(&node_of(number)->replica->consensus,
                                  epoch_of(10 * 366 * 24 * 60, node_of(number)->self.node));
    }
    int leader = trio_await_leader();
    node_of(2)->is_isolated = false;
    trio_await_sync();
    return leader;
}

TEST(replica_epochs, are_dropped_with_their_records)
{
    int leader = begin_after_ten_years();

    for (int election = 0; election < 20; election++) {
        leader = trio_elect_next(leader);
        trio_append_many(leader, 0, 8);
        trio_await_sync();
        delete_before(leader, node_of(leader)->log->offset_committed);
    }
    for (int number = 0; number < REPLICAS; number++) {
        CHECK(replica_status(node_of(number)->replica).epochs->count < 16);
    }
    trio_deinit();
}

/* Hold more elections than a log remembers, with records in each epoch. Return the last leader. */
static int forget_epochs(int leader)
{
    for (int election = 0; election < 2 * SEGMENT_EPOCHS_MAX; election++) {
        leader = trio_elect_next(leader);
        trio_append_many(leader, 0, 2);
        trio_await_sync();
    }
    for (int number = 0; number < REPLICAS; number++) {
        if (node_of(number)->replica) {
            trio_stop(number, false);
            trio_start(number);
        }
    }
    leader = trio_await_leader();
    trio_await_sync();
    return leader;
}

TEST(replica_epochs, are_bounded_while_their_records_stay)
{
    int leader = trio_init_small(SEGMENT_BYTES);

    for (int election = 0; election < 3 * SEGMENT_EPOCHS_MAX; election++) {
        leader = trio_elect_next(leader);
        trio_append_many(leader, 0, 4);
        trio_await_sync();
    }
    for (int number = 0; number < REPLICAS; number++) {
        size_t count = 0;
        (void)segment_log_epochs(node_of(number)->log->segments, &count);
        CHECK_INT(count, SEGMENT_EPOCHS_MAX);
        /* The table of the consensus state machine also has the epochs of unflushed batches. */
        CHECK(replica_status(node_of(number)->replica).epochs->count < 2 * SEGMENT_EPOCHS_MAX);
    }
    trio_deinit();
}

/* The deposed leader must truncate one batch, and keep all before it. */
TEST(replica_epochs, need_not_be_remembered_for_a_diverged_follower)
{
    struct replica_proposal lost;
    int away = begin(RECORDS);
    trio_await_sync();
    node_of(away)->is_isolated = true;
    assert_int_equal(trio_append(away, 1, &lost), PYR_OK);
    trio_run(10);
    trio_stop(away, false);
    int leader = forget_epochs(trio_await_leader());
    CHECK(epochs_is_forgotten(replica_status(node_of(leader)->replica).epochs, lost.offset_end));

    trio_start(away);
    CHECK_INT(node_of(away)->log->offset_end, lost.offset_end);
    trio_await_sync();

    trio_check_equal();
    CHECK_INT(replica_counts(node_of(away)->replica)->resets, 0);
    int64_t messages = (int64_t)replica_counts(node_of(leader)->replica)->batch_msgs_sent;
    CHECK(messages < node_of(leader)->log->offset_end - (RECORDS / 2));
    trio_deinit();
}
