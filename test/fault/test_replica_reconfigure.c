/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests membership changes: partition/replica/reconfigure.c and partition/state/config_history.c.
 *
 * test/sim/cluster covers membership changes under random faults.
 */
#include "fault/override.h"
#include "fault/replica_sweep.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/replica/read_queue.h"
#include "partition/replica/repair_internal.h"
#include "partition/shard/flushed_config.h"

/* Request configuration @wanted from the current leader until it takes effect. */
static void change_wait(const struct quorum_config *wanted)
{
    enum pyr_err err = PYR_ERR_BUSY;
    for (int round = 0; round < GROUP_TICKS_MAX && err != PYR_OK; round++) {
        int leader = trio_leader();
        if (leader >= 0) {
            err = replica_reconfigure(trio.nodes[leader].replica, wanted, -1, nullptr);
        }
        trio_tick();
    }
    CHECK_INT(err, PYR_OK);
}

static struct replica_config config_of(int number)
{
    struct replica_config config;
    replica_config(trio.nodes[number].replica, &config);
    return config;
}

/* Return the configuration in which replica @number has its new storage id. */
static struct quorum_config replaced(int number)
{
    struct quorum_config wanted = trio.config;
    wanted.voters[number] = trio.nodes[number].self;
    return wanted;
}

/* A replica with a replaced disk catches up as a learner and becomes a voter. The new configuration
 * survives crashes and clean restarts. */
TEST(config, readmits_replica_with_new_disk)
{
    trio_init(2, 0);
    trio.state_save_bytes = 4096;
    struct replica_proposal proposal = {0};
    for (uint64_t value = 0; value < 20; value++) {
        CHECK_INT(trio_append(trio_await_leader(), value, &proposal), PYR_OK);
    }
    trio_stop(2, true);
    trio_replace_disk(2);
    trio_start(2);
    const struct quorum_config wanted = replaced(2);

    change_wait(&wanted);
    trio_await_sync();

    for (int attempt = 0; attempt < 2; attempt++) {
        for (int number = 0; number < REPLICAS; number++) {
            struct replica_config config = config_of(number);
            CHECK(!config.is_changing);
            CHECK(replica_id_equal(&config.config.voters[2], &trio.nodes[2].self));
            CHECK_INT(config.config.learner_count, 0);
            trio_stop(number, attempt == 0);
            trio_start(number);
        }
        (void)trio_await_leader();
        trio_await_sync();
    }
    trio_stop(0, true); /* The quorum now needs the new voter. */
    CHECK_INT(trio_append(trio_await_leader(), 99, &proposal), PYR_OK);
    trio_await_sync();
    trio_check_equal();
    trio_deinit();
}

/* A learner that is down is not promoted (MEM-7), and appends continue without it. */
TEST(config, does_not_promote_absent_learner)
{
    trio_init(2, 0);
    (void)trio_await_leader();
    trio_await_sync();
    trio_stop(2, true);
    trio_replace_disk(2);
    const struct quorum_config wanted = replaced(2);
    struct replica_proposal proposal = {0};

    for (int round = 0; round < 500; round++) {
        int leader = trio_leader();
        if (leader >= 0) {
            CHECK_INT(replica_reconfigure(trio.nodes[leader].replica, &wanted, -1, nullptr),
                      PYR_ERR_BUSY);
        }
        trio_tick();
    }

    int leader = trio_await_leader();
    CHECK(!config_of(leader).is_changing);
    CHECK_INT(config_of(leader).config.learner_count, 1);
    CHECK_INT(trio_append(leader, 1, &proposal), PYR_OK);
    trio_await_sync();
    trio_start(2);
    change_wait(&wanted);
    trio_deinit();
}

/* The leader is still reading a segment for a learner when the change is canceled. The read must
 * stay allocated until it finishes. */
TEST(config, removes_a_learner_during_a_segment_read)
{
    trio_init(2, 128 << 10);
    int late = (trio_await_leader() + 1) % REPLICAS;
    trio_await_sync();
    trio_stop(late, true);
    trio_replace_disk(late);
    trio_start(late);
    trio_run(500);
    int leader = trio_await_leader();
    const struct quorum_config before = trio.config;
    struct replica *replica = trio.nodes[leader].replica;
    struct shard *shard = trio.nodes[leader].fixture.shard;
    trio_append_many(leader, 0, 60);
    shard->read_queue.running_count++; /* The read has to wait for another log's. */
    shard->read_queue.bytes += REPLICA_READS_BYTES_MAX;
    const struct quorum_config wanted = replaced(late);
    for (int round = 0; round < GROUP_TICKS_MAX && replica->reads == 0; round++) {
        CHECK_INT(replica_reconfigure(replica, &wanted, -1, nullptr), PYR_ERR_BUSY);
        trio_tick();
    }

    change_wait(&before);

    CHECK(replica->orphaned_reads);
    shard->read_queue.running_count--;
    shard->read_queue.bytes -= REPLICA_READS_BYTES_MAX;
    read_queue_start_waiting(shard);
    for (int round = 0; round < GROUP_TICKS_MAX && replica->orphaned_reads; round++) {
        trio_tick();
    }
    CHECK(!replica->orphaned_reads);
    change_wait(&wanted);
    trio_await_sync();
    trio_check_equal();
    trio_deinit();
    CHECK_INT(trio.nodes[leader].fixture.allocations_live, 0);
}

/* The configuration record would take the space in which a client's batch is being built. */
TEST(config, waits_for_an_append_that_is_under_way)
{
    struct bytes_mut space;
    struct pyr_error error = {0};
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    struct replica *replica = trio.nodes[leader].replica;
    struct quorum_config wanted = trio.config;
    wanted.rules.write_quorum = 3;
    CHECK_INT(replica_reserve(replica, 100, &space, nullptr), PYR_OK);

    for (int round = 0; round < 500 && !strstr(error.message, "append is under way"); round++) {
        trio_tick();
        CHECK_INT(replica_reconfigure(replica, &wanted, -1, &error), PYR_ERR_BUSY);
    }

    CHECK(strstr(error.message, "append is under way"));
    CHECK(!config_of(leader).is_changing);
    replica_unreserve(replica);
    change_wait(&wanted);
    trio_deinit();
}

/* Truncating a configuration record restores the previous configuration (MBS-1). */
TEST(config, reverts_on_truncation)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    struct quorum_config wanted = trio.config;
    wanted.rules.write_quorum = 3;

    for (int round = 0; round < 500 && !config_of(leader).is_changing; round++) {
        trio_tick();
        CHECK_INT(replica_reconfigure(trio.nodes[leader].replica, &wanted, -1, nullptr),
                  PYR_ERR_BUSY);
    }
    trio.nodes[leader].is_isolated = true; /* The record has not been replicated yet. */

    CHECK(config_of(leader).is_changing);
    CHECK_INT(replica_consensus(trio.nodes[leader].replica)->set.half_count, 2);
    struct replica_proposal proposal = {0};
    CHECK_INT(trio_append(trio_await_leader(), 1, &proposal), PYR_OK);
    trio.nodes[leader].is_isolated = false;
    trio_await_sync();
    CHECK(!config_of(leader).is_changing);
    CHECK_INT(config_of(leader).config.rules.write_quorum, 2);
    CHECK_INT(replica_consensus(trio.nodes[leader].replica)->set.half_count, 1);
    trio_deinit();
}

/* An invalid change returns a specific error and has no effect. */
TEST(config, rejects_invalid_changes)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    struct replica *replica = trio.nodes[leader].replica;
    struct replica *other = trio.nodes[(leader + 1) % REPLICAS].replica;
    struct quorum_config wanted = trio.config;
    struct pyr_error error;

    /* Already the current configuration. */
    CHECK_INT(replica_reconfigure(replica, &wanted, -1, &error), PYR_OK);
    wanted.rules.write_quorum = 3;
    CHECK_INT(replica_reconfigure(other, &wanted, -1, &error), PYR_ERR_NOT_LEADER);
    CHECK_INT(replica_reconfigure(replica, &wanted, 7, &error), PYR_ERR_CONDITION);
    CHECK_TEXT(error.message,
               "log 'replica-0': the latest membership record ends at offset 0, not at the "
               "expected 7");
    wanted.rules.write_quorum = 4;
    CHECK_INT(replica_reconfigure(replica, &wanted, 0, &error), PYR_ERR_INVALID);
    CHECK_INT(config_of(leader).offset_end, 0);
    trio_deinit();
}

/* Shrinks to one voter, removing the leader, then grows back with a different write quorum. */
TEST(config, shrinks_and_grows)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct quorum_config one = {.rules = {1, 1, 1, false}};
    one.voters[0] = trio.nodes[(leader + 1) % REPLICAS].self;
    struct quorum_config all = trio.config;
    all.rules.write_quorum = 3;
    struct replica_proposal proposal = {0};

    change_wait(&one);
    int last = (leader + 1) % REPLICAS;
    for (int round = 0; round < GROUP_TICKS_MAX && trio_leader() != last; round++) {
        trio_tick();
    }
    CHECK_INT(trio_append(last, 1, &proposal), PYR_OK);
    change_wait(&all);
    CHECK_INT(trio_append(trio_await_leader(), 2, &proposal), PYR_OK);
    trio_await_sync();

    trio_check_equal();
    trio_deinit();
}

/* Start three replicas with 40 records, and stop them. Replica 2 then gets an empty disk. */
static void prepare_replacement(void)
{
    trio_init(2, 64 << 10);
    trio_append_many(trio_await_leader(), 0, 40);
    trio_await_sync();
    trio_stop_all();
    trio_replace_disk(2);
}

static bool step_replacement(void *ctx, bool)
{
    int leader = trio_leader();

    trio_tick();
    return leader >= 0 &&
           replica_reconfigure(trio.nodes[leader].replica, ctx, -1, nullptr) == PYR_OK;
}

static void check_replacement(void *ctx)
{
    trio_await_sync();
    trio_check_equal();
    for (int number = 0; number < REPLICAS; number++) {
        CHECK(replica_has_config(trio.nodes[number].replica, ctx));
    }
}

/* One of the two voters leads, and reads its segments for the learner. */
TEST(config, changes_whichever_allocation_fails)
{
    prepare_replacement();
    struct quorum_config wanted = replaced(2);

    for (int number = 0; number < 2; number++) {
        const struct trio_sweep_result result =
            trio_sweep_run(&(struct trio_sweep){.number = number,
                                                .step = step_replacement,
                                                .check = check_replacement,
                                                .ctx = &wanted});
        CHECK(result.fault_count > 0 && result.stop_count == 0);
    }
    trio_deinit();
}

/* Start the replicas, and run until the leader has added the new disk as a learner. */
static int add_learner(const struct copy_rates *rates)
{
    const struct quorum_config wanted = replaced(2);
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
    int leader = trio_await_leader();
    replica_set_copy_rates(trio.nodes[leader].replica, rates);
    for (int round = 0; config_of(leader).config.learner_count == 0; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
        CHECK_INT(replica_reconfigure(trio.nodes[leader].replica, &wanted, -1, nullptr),
                  PYR_ERR_BUSY);
    }
    return leader;
}

/* A learner with a rate limit does not get the first messages for free, as other followers do. */
TEST(config, feeds_a_learner_at_its_rate)
{
    prepare_replacement();
    int leader = add_learner(&(struct copy_rates){.rows = {{trio.nodes[2].self.node, 1}}});

    trio_run(1000);

    CHECK_INT(replica_counts(trio.nodes[2].replica)->appends, 1);
    const struct copy_rates higher = {.rows = {{trio.nodes[2].self.node, 1000}}};
    replica_set_copy_rates(trio.nodes[leader].replica, &higher);
    trio_run(1000);
    CHECK_INT(replica_counts(trio.nodes[2].replica)->appends, 2);
    replica_set_copy_rates(trio.nodes[leader].replica, &(struct copy_rates){0});
    trio_await_sync();
    trio_deinit();
}

/* With the learner, the configuration has more peers than the initial one. */
TEST(config, is_loaded_whichever_allocation_fails)
{
    prepare_replacement();
    struct test_replica *node = &trio.nodes[add_learner(&(struct copy_rates){0})];
    trio_await_sync();
    struct replica_options options = node->replica->options;
    options.config = &trio.config;
    while (!replica_is_idle(node->replica)) {
        trio_tick();
    }
    replica_close(node->replica);

    enum pyr_err err = PYR_ERR_NO_MEMORY;
    for (uint64_t nth = 1; err == PYR_ERR_NO_MEMORY; nth++) {
        io_testing_fail_allocation(node->fixture.io, nth);
        err = replica_open(node->log, &options, &node->replica, nullptr);
    }
    io_testing_fail_allocation(node->fixture.io, 0);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(config_of(node->number).config.learner_count, 1);
    trio_deinit();
    CHECK_INT(node->fixture.allocations_live, 0);
}

TEST(config, waits_while_too_many_appends_are_unsynced)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    trio_run(100);
    struct shard *shard = trio.nodes[leader].fixture.shard;
    struct quorum_config wanted = trio.config;
    wanted.rules.write_quorum = 3;

    shard->pending_count += SHARD_PENDING_MAX;
    CHECK_INT(replica_reconfigure(trio.nodes[leader].replica, &wanted, -1, nullptr), PYR_ERR_BUSY);
    shard->pending_count -= SHARD_PENDING_MAX;

    CHECK(!config_of(leader).is_changing && !cache_is_reserved(&trio.nodes[leader].log->cached));
    change_wait(&wanted);
    trio_deinit();
}

static struct replica_id absent_member(int32_t number)
{
    return (struct replica_id){.node = {REPLICAS + 1 + number}, .storage = {{9, (uint8_t)number}}};
}

/* All slots are taken, the last one by a learner that is to become a voter too. */
TEST(config, lends_a_new_voter_the_slot_of_a_permanent_learner)
{
    trio_init(2, 0);
    struct quorum_config wanted = trio.config;
    for (wanted.learner_count = 0; wanted.learner_count < QUORUM_LEARNERS_MAX;
         wanted.learner_count++) {
        wanted.learners[wanted.learner_count] = absent_member(wanted.learner_count);
    }
    change_wait(&wanted);
    int leader = trio_leader();
    struct replica *replica = trio.nodes[leader].replica;
    CHECK_WITH(wanted.learners[0], absent_member(20), !replica_has_config(replica, &wanted));
    CHECK_WITH(wanted.rules.unclean_election, true, !replica_has_config(replica, &wanted));

    wanted.voters[3] = wanted.learners[--wanted.learner_count];
    wanted.voters[4] = absent_member(20);
    wanted.rules = (struct quorum_rules){5, 3, 3, false};
    CHECK_INT(replica_reconfigure(replica, &wanted, config_of(leader).offset_end, nullptr),
              PYR_ERR_BUSY);

    const struct quorum_config now = config_of(leader).config;
    CHECK(replica_id_equal(&now.learners[QUORUM_LEARNERS_MAX - 1], &wanted.voters[3]));
    CHECK(replica_id_equal(&now.learners[QUORUM_LEARNERS_MAX - 2], &wanted.voters[4]));
    trio_deinit();
}

/* Run until the checkpoint of @log would store a configuration. */
static void await_synced_config(struct partition *log)
{
    for (int round = 0; flushed_config_synced(log).count == 0; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        shard_checkpoint_request(log->shard);
        trio_tick();
    }
}

/* The leader cannot append the final configuration, so the joint one stays the newest. */
TEST(config, is_taken_from_the_checkpoint_during_a_change)
{
    static struct replica_repair repair;
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica *replica = trio.nodes[leader].replica;
    struct quorum_config wanted = trio.config;
    wanted.rules = (struct quorum_rules){2, 2, 1, false};
    wanted.voters[2] = (struct replica_id){0};
    for (int round = 0; !config_of(leader).is_changing; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
        CHECK_INT(replica_reconfigure(replica, &wanted, -1, nullptr), PYR_ERR_BUSY);
    }
    CHECK_INT(replica_reserve(replica, 100, &(struct bytes_mut){0}, nullptr), PYR_OK);
    await_synced_config(replica->partition);
    /* A flush copies the batch before it has written it. */
    CHECK(flushed_config_written(replica->partition).count > 0);
    CHECK_WITH(replica->partition->offset_written, 0,
               flushed_config_written(replica->partition).count == 0);

    repair.replica = replica;
    CHECK(OVERRIDE(replica->is_config_unknown, true));
    repair_list_holders(&repair);
    CHECK(override_restore(repair.holder_count == REPLICAS));
    struct config_history_row *newest = &replica->membership.rows[replica->membership.count - 1];

    /* The checkpoint holds another kind of batch. */
    const union {
        const uint8_t *synced;
        uint8_t *data;
    } batch = {flushed_config_synced(replica->partition).data};

    CHECK(OVERRIDE(batch.data[BATCH_ATTRIBUTES_POSITION + 1], 0) &&
          OVERRIDE(replica->is_config_unknown, true));
    repair.holder_count = 0;
    repair_list_holders(&repair);
    CHECK(override_restore(repair.holder_count == REPLICAS));

    /* The new voters list this disk under another node. */
    const struct replica_id misplaced = {{9}, replica->options.self.storage};
    CHECK(OVERRIDE(replica->membership.changes, replica->configured + 1) &&
          OVERRIDE(replica->configured, replica->configured));
    CHECK_WITH(newest->next.voters[leader % 2], misplaced,
               OVERRIDE(replica->peers_max, REPLICAS + 1) &&
                   config_event(replica).has_node_id_mismatch);
    replica_unreserve(replica);
    trio_deinit();
}

TEST(config, restores_the_quorums_only_if_it_can_append)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    trio_run(100);
    struct replica *replica = trio.nodes[leader].replica;
    struct consensus *consensus = &replica->consensus;
    bool *const obstacles[] = {&replica->is_stopping, &replica->has_reserved};
    consensus->forced.excluded[0] = trio.nodes[2].self;

    for (size_t index = 0; index < COUNT_OF(obstacles); index++) {
        CHECK(OVERRIDE(consensus->forced.excluded_count, 1) &&
              OVERRIDE(consensus->set.halves[0].voter_count, 2) &&
              OVERRIDE(*obstacles[index], true));
        replica_restore_quorums(replica, 0);
        CHECK(override_restore(consensus_uncounted_voters(consensus) != 0 &&
                               !config_of(leader).is_changing));
    }
    trio_deinit();
}
