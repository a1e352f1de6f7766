/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whole clusters under a virtual time: what was promised is kept, and a seed is a run.
 *
 * This covers partition/replica/replica.c among all that is below it.
 */
#include <inttypes.h>
#include <stdio.h>

#include "lib/case.h"
#include "sim/replica/sim.h"

enum { SEEDS = 60, SEEDS_TWICE = 5, SEEDS_TABLES = 4, SEEDS_HASTY = 10, TABLE_KEYS = 30 };

/* Run the seed of @options, which must be good. */
static struct world_result run_result(const struct world_options *options)
{
    struct world_result result;
    world_run(options, &result);
    if (result.verdict != WORLD_GOOD) {
        fail_msg("seed %" PRIu64 ": %s", options->seed, result.violation);
    }
    return result;
}

/* As run_result; return whether it counts. */
static bool run(const struct world_options *options)
{
    struct world_result result = run_result(options);
    return world_result_counts(&result);
}

static bool run_seed(uint64_t seed)
{
    struct world_options options;
    world_options_draw(seed, &options);
    return run(&options);
}

/* A seed that fails is repeated, with its history, by `world SEED -h`. */
TEST(world, keeps_its_promises_in_all_weathers)
{
    uint64_t seeds = case_scale(SEEDS);
    uint64_t counted = 0;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        counted += run_seed(seed);
    }
    (void)printf("# %" PRIu64 " seeds, %" PRIu64 " of which count\n", seeds, counted);
    CHECK(counted * 10 >= seeds * 7);
}

/* A table on each replica says what clients wrote, whatever becomes of the log; some are made of
 * what was saved of them, and some begin anew. KV-10, KV-14 */
TEST(world, has_tables_that_say_what_clients_wrote)
{
    uint64_t tables = 0;
    uint64_t loaded = 0;
    for (uint64_t seed = 1; seed <= SEEDS_TABLES; seed++) {
        struct world_options options;
        world_options_draw(seed, &options);
        options.keys = TABLE_KEYS;
        struct world_result result = run_result(&options);
        tables += result.counts[WORLD_COUNT_tables];
        loaded += result.counts[WORLD_COUNT_tables_loaded];
    }
    CHECK(loaded > 0);
    CHECK(tables > loaded);
}

/* Disks that err, disks in the wrong machine and ends beyond what is promised do come about. */
TEST(world, meets_the_worst_of_disks)
{
    uint64_t wrong = 0;
    uint64_t ruins = 0;
    for (uint64_t seed = 1; seed <= SEEDS_TABLES; seed++) {
        struct world_options options;
        world_options_draw(seed, &options);
        options.weights[WORLD_FAULT_lost_write] = 20;
        options.weights[WORLD_FAULT_misdirected_write] = 20;
        options.weights[WORLD_FAULT_swap_disks] = 2;
        options.quorum_loss = 1;
        struct world_result result = run_result(&options);
        wrong += result.counts[WORLD_COUNT_bad_writes];
        ruins += result.counts[WORLD_COUNT_quorum_losses];
    }
    CHECK(wrong > 0);
    CHECK(ruins > 0);
}

/* No copy is whole, and all are again. */
TEST(world, mends_logs_of_which_every_copy_is_damaged)
{
    uint64_t helices = 0;
    for (uint64_t seed = 1; seed <= SEEDS_TABLES; seed++) {
        struct world_options options;
        world_options_draw(seed, &options);
        options.weights[WORLD_FAULT_disjoint_corruption] = 15;
        helices += run_result(&options).counts[WORLD_COUNT_disjoint_corruptions];
    }
    CHECK(helices > 0);
}

/* Replicas answer before they sync, fall, and lose nothing that one of them still has. RPL-12 */
TEST(world, keeps_what_was_acknowledged_from_memory)
{
    uint64_t early = 0;
    uint64_t suspects = 0;
    for (uint64_t seed = 1; seed < SEEDS_HASTY; seed++) {
        struct world_options options;
        world_options_draw(seed, &options);
        options.sync_ns = options.timeout_ns / 4;
        options.weights[WORLD_FAULT_stale_election] = 20;
        options.weights[WORLD_FAULT_quick_restart] = 20;
        struct world_result result = run_result(&options);
        early += result.counts[WORLD_COUNT_early_acks];
        suspects += result.counts[WORLD_COUNT_recovering];
    }
    CHECK(early > 0);
    CHECK(suspects > 0);
}

/* Seeds in which nobody led any more, once. */
TEST(world, lets_no_suspect_wait_in_vain)
{
    static const uint64_t seeds[] = {
        4417, /* A learner that had been made a voter took no order. */
        4687, /* A leader that had left had others wait for the end of its log. */
    };

    for (size_t index = 0; index < sizeof seeds / sizeof seeds[0]; index++) {
        struct world_options options;
        world_options_draw(seeds[index], &options);
        options.sync_ns = 5 * WORLD_MS;
        options.retention_ns = 0;
        (void)run(&options);
    }
}

/* Wall clocks jump by years, and no record goes before its time. */
TEST(world, lets_records_expire_by_the_logs_clock)
{
    uint64_t expiries = 0;
    for (uint64_t seed = 1; seed <= SEEDS_TABLES; seed++) {
        struct world_options options;
        world_options_draw(seed, &options);
        options.retention_ns = WORLD_S;
        options.retention_bytes = 0;
        options.deletes = 0;
        options.keys = 0;
        options.weights[WORLD_FAULT_clock_jump_years] = 10;
        expiries += run_result(&options).counts[WORLD_COUNT_expiries];
    }
    CHECK(expiries > 0);
}

/* Draw @seed as it was before anything was acknowledged from memory, or expired. */
static struct world_options options_synced(uint64_t seed)
{
    struct world_options options;
    world_options_draw(seed, &options);
    options.sync_ns = 0;
    options.retention_ns = 0;
    return options;
}

/* Likewise, and before writes erred and disks were exchanged. */
static struct world_options options_of_old(uint64_t seed)
{
    struct world_options options = options_synced(seed);
    for (int fault = WORLD_FAULT_lost_write; fault < WORLD_FAULT_END; fault++) {
        options.weights[fault] = 0;
    }
    return options;
}

/* Seeds that were bad once, and why. */
TEST(world, keeps_what_was_mended)
{
    static const struct {
        uint64_t seed;
        bool keeps_disks; /* None forgets anything, and members stay. */
        const char *reason;
    } rows[] = {
        {16771, false, "the cache gave up a written chunk in front of which stood an empty one"},
        {21834, false, "the same"},
        {23068, false, "the judge forgot what a disk had taken after it was put back"},
        {33579, false,
         "two waited for a log with which nobody would lead, then elected the older disk"},
        {70457, true, "the judge believed in a cut that a failed replica had not made"},
    };

    for (size_t row = 0; row < sizeof rows / sizeof rows[0]; row++) {
        struct world_options options = options_of_old(rows[row].seed);
        for (int fault = WORLD_FAULT_reconfigure; rows[row].keeps_disks && fault < WORLD_FAULT_END;
             fault++) {
            options.weights[fault] = 0;
        }
        print_message("%s\n", rows[row].reason);
        (void)run(&options);
    }
}

/* Likewise, with all the faults that they are drawn with. */
TEST(world, keeps_what_was_mended_of_disks)
{
    static const uint64_t seeds[] = {
        3847, /* A start put a copy of damage over the block that was mended. */
        9234, /* A disk in the wrong machine took itself for struck off, and led. */
    };

    for (size_t index = 0; index < sizeof seeds / sizeof seeds[0]; index++) {
        const struct world_options options = options_synced(seeds[index]);
        (void)run(&options);
    }
}

/* Likewise, as they are drawn today. */
TEST(world, keeps_what_was_mended_lately)
{
    static const uint64_t seeds[] = {
        26803,  /* The judge found no copy of a batch that was 64 epochs old. */
        95255,  /* The judge took a cut of one log for that of another. */
        105377, /* A spare of the journal with one bad header was passed over: no next start. */
        133624, /* The same, and what was durable was gone without a word. */
        161446, /* A disk from when its node was the only voter, beside learners, took part. */
        171669, /* The judge believed that a failed replica had emptied its log. */
        172625, /* As 161446, without learners. */
    };

    for (size_t index = 0; index < sizeof seeds / sizeof seeds[0]; index++) {
        struct world_options options;
        world_options_draw(seeds[index], &options);
        (void)run(&options);
    }
}

/* Seeds that were violated once, with more of the trouble that did it. */
TEST(world, keeps_its_promises_where_it_did_not)
{
    static const struct {
        uint64_t seed;
        uint32_t roll_back;
        uint32_t lost_disk;
    } rows[] = {
        {7, 30, 0},   /* A power cut, and two elect who have less than the third. */
        {29, 30, 0},  /* A quorum read believes a replica that has lost its end. */
        {186, 20, 5}, /* An older disk asks only the members that it knows. */
    };

    for (size_t index = 0; index < sizeof rows / sizeof rows[0]; index++) {
        struct world_options options = options_of_old(rows[index].seed);
        options.weights[WORLD_FAULT_roll_back] = rows[index].roll_back;
        options.weights[WORLD_FAULT_lost_disk] += rows[index].lost_disk;
        (void)run(&options);
    }
}

/* Seed 20 draws old nodes, which cannot say what they have heard of a disk. */
TEST(world, does_without_old_nodes_where_disks_are_to_forget)
{
    struct world_options options;
    world_options_draw(20, &options);
    options.weights[WORLD_FAULT_roll_back] = 8;

    (void)run(&options);
}

/* Without this, no violation could be looked at twice. */
TEST(world, repeats_a_seed_event_for_event)
{
    for (uint64_t seed = 1; seed <= SEEDS_TWICE; seed++) {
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
