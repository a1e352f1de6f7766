/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the replica simulator on random and regression seeds, and checks that it is deterministic.
 *
 * This covers partition/replica/replica.c and the layers below it.
 */
#include <inttypes.h>
#include <stdio.h>

#include "lib/case.h"
#include "sim/replica/sim.h"

enum { SEEDS = 60, SEEDS_TWICE = 5, SEEDS_TABLES = 4, SEEDS_RELAXED = 10, TABLE_KEYS = 30 };

/* Run @options, and fail the test on a violation. */
static struct world_result run_result(const struct world_options *options)
{
    struct world_result result;
    world_run(options, &result);
    if (result.verdict != WORLD_GOOD) {
        fail_msg("seed %" PRIu64 ": %s", options->seed, result.violation);
    }
    return result;
}

/* Like run_result(), but return whether the run is counted. */
static bool run(const struct world_options *options)
{
    struct world_result result = run_result(options);
    return world_result_is_counted(&result);
}

static bool run_seed(uint64_t seed)
{
    struct world_options options;
    world_options_draw(seed, &options);
    return run(&options);
}

/* To see the history of a failing seed, run `pyralog-sim --simulator=replica --seed=SEED`. */
TEST(world, keeps_guarantees_under_random_faults)
{
    uint64_t seeds = case_scale(SEEDS);
    uint64_t counted = 0;
    uint64_t seed = 0;
    /* The share of counted runs varies too much among the few seeds of a shortened test, so that
     * test takes further seeds until it has enough counted runs. */
    while (seed < seeds || (seed < SEEDS && counted * 10 < seeds * 7)) {
        counted += run_seed(case_seed(++seed));
    }
    (void)printf("# %" PRIu64 " seeds, %" PRIu64 " counted\n", seed, counted);
    CHECK_REACHED(counted * 10 >= seeds * 7);
}

/* KV-10, KV-14: each replica's table matches the clients' writes, whether loaded from a snapshot or
 * rebuilt from the log. */
SLOW_TEST(world, tables_match_client_writes)
{
    uint64_t tables = 0;
    uint64_t loaded = 0;
    for (uint64_t seed = 1; seed <= SEEDS_TABLES; seed++) {
        struct world_options options;
        world_options_draw(case_seed(seed), &options);
        options.keys = TABLE_KEYS;
        struct world_result result = run_result(&options);
        tables += result.counts[WORLD_COUNT_tables];
        loaded += result.counts[WORLD_COUNT_tables_loaded];
    }
    CHECK_REACHED(loaded > 0);
    CHECK_REACHED(tables > loaded);
}

/* INL-1. Few and small records keep the logs inline while the first faults happen. */
SLOW_TEST(world, restarts_inline_logs)
{
    uint64_t starts = 0;
    for (uint64_t seed = 1; seed <= SEEDS_TABLES; seed++) {
        struct world_options options;
        world_options_draw(case_seed(seed), &options);
        options.logs = WORLD_LOGS_MAX;
        options.keys = 0;
        options.records_max = 1;
        options.value_bytes_max = 16;
        options.think_ns = 4 * options.timeout_ns;
        options.acknowledged_wanted = 100;
        starts += run_result(&options).counts[WORLD_COUNT_inline_starts];
    }
    (void)printf("# %" PRIu64 " restarts of inline logs\n", starts);
    CHECK_REACHED(starts > 0);
}

/* Checks that bad writes and quorum loss really occur in these runs. */
SLOW_TEST(world, survives_bad_writes_and_quorum_loss)
{
    uint64_t wrong = 0;
    uint64_t quorum_losses = 0;
    for (uint64_t seed = 1; seed <= SEEDS_TABLES; seed++) {
        struct world_options options;
        world_options_draw(case_seed(seed), &options);
        options.weights[WORLD_FAULT_lost_write] = 20;
        options.weights[WORLD_FAULT_misdirected_write] = 20;
        options.weights[WORLD_FAULT_swap_disks] = 2;
        options.quorum_loss = 1;
        struct world_result result = run_result(&options);
        wrong += result.counts[WORLD_COUNT_bad_writes];
        quorum_losses += result.counts[WORLD_COUNT_quorum_losses];
    }
    CHECK_REACHED(wrong > 0);
    CHECK_REACHED(quorum_losses > 0);
}

SLOW_TEST(world, repairs_disjoint_corruption)
{
    uint64_t corruptions = 0;
    for (uint64_t seed = 1; seed <= SEEDS_TABLES; seed++) {
        struct world_options options;
        world_options_draw(case_seed(seed), &options);
        options.weights[WORLD_FAULT_disjoint_corruption] = 15;
        corruptions += run_result(&options).counts[WORLD_COUNT_disjoint_corruptions];
    }
    CHECK_REACHED(corruptions > 0);
}

/* RPL-12: a write acknowledged before fsync is not lost while any replica still holds it. */
SLOW_TEST(world, keeps_what_was_acknowledged_from_memory)
{
    uint64_t early = 0;
    uint64_t suspects = 0;
    for (uint64_t seed = 1; seed < SEEDS_RELAXED; seed++) {
        struct world_options options;
        world_options_draw(case_seed(seed), &options);
        options.sync_ns = options.timeout_ns / 4;
        options.weights[WORLD_FAULT_stale_election] = 20;
        options.weights[WORLD_FAULT_quick_restart] = 20;
        struct world_result result = run_result(&options);
        early += result.counts[WORLD_COUNT_early_acks];
        suspects += result.counts[WORLD_COUNT_recovering];
    }
    CHECK_REACHED(early > 0);
    CHECK_REACHED(suspects > 0);
}

/* Regression seeds in which no leader could be elected. */
SLOW_TEST(world, recovering_replicas_do_not_block_elections)
{
    static const uint64_t seeds[] = {
        4417, /* A promoted learner ignored a forced reconfiguration. */
        4687, /* Replicas waited for the log end of a removed leader. */
    };

    for (size_t index = 0; index < sizeof seeds / sizeof seeds[0]; index++) {
        struct world_options options;
        world_options_draw(seeds[index], &options);
        options.sync_ns = 5 * WORLD_MS;
        options.retention_ns = 0;
        (void)run(&options);
    }
}

/* No record expires early, even when wall clocks jump by years. */
SLOW_TEST(world, lets_records_expire_by_the_logs_clock)
{
    uint64_t expiries = 0;
    for (uint64_t seed = 1; seed <= SEEDS_TABLES; seed++) {
        struct world_options options;
        world_options_draw(case_seed(seed), &options);
        options.retention_ns = WORLD_S;
        options.retention_bytes = 0;
        options.deletes = 0;
        options.keys = 0;
        options.weights[WORLD_FAULT_clock_jump_years] = 10;
        expiries += run_result(&options).counts[WORLD_COUNT_expiries];
    }
    CHECK_REACHED(expiries > 0);
}

/* Draw @seed without relaxed acknowledgement or time-based retention. */
static struct world_options options_synced(uint64_t seed)
{
    struct world_options options;
    world_options_draw(seed, &options);
    options.sync_ns = 0;
    options.retention_ns = 0;
    return options;
}

/* Like options_synced(), and also without the faults from lost_write on. */
static struct world_options options_of_old(uint64_t seed)
{
    struct world_options options = options_synced(seed);
    for (int fault = WORLD_FAULT_lost_write; fault < WORLD_FAULT_END; fault++) {
        options.weights[fault] = 0;
    }
    return options;
}

/* Seeds that once failed, with the cause. */
TEST(world, passes_early_regression_seeds)
{
    static const struct {
        uint64_t seed;
        bool keeps_disks; /* No disk faults or membership changes. */
        const char *reason;
    } rows[] = {
        {16771, false, "the cache evicted a written chunk that followed an empty one"},
        {21834, false, "the same"},
        {23068, false, "the checker ignored writes to a disk after its rollback"},
        {33579, false,
         "two replicas waited for a log that no leader would have, then elected the older disk"},
        {70457, true, "the checker assumed a truncation that a failed replica had not applied"},
    };

    for (size_t row = 0; row < sizeof rows / sizeof rows[0]; row += case_step()) {
        struct world_options options = options_of_old(rows[row].seed);
        for (int fault = WORLD_FAULT_reconfigure; rows[row].keeps_disks && fault < WORLD_FAULT_END;
             fault++) {
            options.weights[fault] = 0;
        }
        print_message("%s\n", rows[row].reason);
        (void)run(&options);
    }
}

/* Regression seeds that need all disk faults. */
SLOW_TEST(world, passes_disk_regression_seeds)
{
    static const uint64_t seeds[] = {
        3847, /* Recovery overwrote a repaired block with corrupt data. */
        9234, /* A swapped disk considered itself removed, and led. */
    };

    for (size_t index = 0; index < sizeof seeds / sizeof seeds[0]; index += case_step()) {
        const struct world_options options = options_synced(seeds[index]);
        (void)run(&options);
    }
}

/* Regression seeds that use the current draw unchanged. */
TEST(world, passes_recent_regression_seeds)
{
    static const uint64_t seeds[] = {
        26803,  /* The checker found no replica of a batch 64 epochs old. */
        95255,  /* The checker attributed a truncation to the wrong log. */
        105377, /* A preallocated WAL file with one bad header broke the next start. */
        133624, /* The same, with silent loss of durable data. */
        161446, /* A disk from when its node was the only voter participated. */
        171669, /* The checker assumed that a failed replica had reset its log. */
        172625, /* As 161446, without learners. */
    };

    for (size_t index = 0; index < sizeof seeds / sizeof seeds[0]; index += case_step()) {
        struct world_options options;
        world_options_draw(seeds[index], &options);
        (void)run(&options);
    }
}

/* Regression seeds, with a higher weight for the fault that broke them. */
TEST(world, passes_rollback_regression_seeds)
{
    static const struct {
        uint64_t seed;
        uint32_t roll_back;
        uint32_t lost_disk;
    } rows[] = {
        {7, 30, 0},   /* After a power cut, two stale replicas formed a quorum. */
        {29, 30, 0},  /* A quorum read trusted a replica that had lost its tail. */
        {186, 20, 5}, /* A rolled-back disk asked only the members that it knew. */
    };

    for (size_t index = 0; index < sizeof rows / sizeof rows[0]; index += case_step()) {
        struct world_options options = options_of_old(rows[index].seed);
        options.weights[WORLD_FAULT_roll_back] = rows[index].roll_back;
        options.weights[WORLD_FAULT_lost_disk] += rows[index].lost_disk;
        (void)run(&options);
    }
}

/* Seed 20 draws old nodes, which do not support the rollback check. */
TEST(world, disables_old_nodes_with_rollbacks)
{
    struct world_options options;
    world_options_draw(20, &options);
    options.weights[WORLD_FAULT_roll_back] = 8;

    (void)run(&options);
}

/* Determinism is what makes violations reproducible. */
TEST(world, repeats_a_seed_event_for_event)
{
    for (uint64_t seed = 1; seed <= case_scale(SEEDS_TWICE); seed++) {
        struct world_options options;
        struct world_result first;
        struct world_result again;
        world_options_draw(seed, &options);

        world_run(&options, &first);
        world_run(&options, &again);

        CHECK(first.hash == again.hash);
        CHECK_BYTES(first.counts, again.counts, sizeof first.counts);
    }
}
