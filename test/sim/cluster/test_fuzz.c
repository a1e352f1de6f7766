/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/test_storm - clusters whose topics change while everything breaks: seeds that must be good,
 * and a seed that must repeat.
 *
 * Covers src/node and src/cluster together; a seed that fails is told by `storm SEED`.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/case.h"
#include "sim/cluster/fuzz.h"

enum { SEEDS = 50, SEEDS_TWICE = 3, SEEDS_ALONE = 5 };

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

/* Run the storm of @options, which must be good. */
static void run_storm(const struct storm_options *options)
{
    struct storm_result result;
    storm_run(options, &result);
    if (result.is_violated) {
        fail_msg("seed %" PRIu64 ": %s", options->seed, result.violation);
    }
}

/* After any storm every node agrees, what was answered holds, nothing acknowledged is missing, and
 * each partition is where and led as it should be (TOP-1, TOP-2, TOP-3, OFC-1, OFC-2, DCN-1). */
TEST(storm, leaves_a_cluster_as_it_was_told)
{
    for (uint64_t seed = 1; seed <= case_scale(SEEDS); seed++) {
        struct storm_options options;
        storm_options_draw(seed, &options);
        run_storm(&options);
    }
}

/* Seeds that were bad once, and why. */
TEST(storm, keeps_what_was_mended)
{
    static const struct {
        uint64_t seed;
        const char *reason;
    } rows[] = {
        {3385, "a promise was taken back, since the checkpoint had it before the journal"},
        {10646, "the metadata log got no new member, while others waited for who learns from it"},
        {40060, "a replica was given up for good that a full disk had no room for"},
        {50247, "a node that started made logs anew of topics that were long gone"},
        {11095, "a log that was led was not asked about, though its topic was gone"},
        {4151, "a clock was held back, and the older of two deleted topics was restored"},
        {8623, "a disk was full while the log of the metadata was made, which never was then"},
        {5254, "a replica that all it knew had left helped nobody into the lead"},
    };

    for (size_t row = 0; row < sizeof rows / sizeof rows[0]; row++) {
        struct storm_options options;
        storm_options_draw(rows[row].seed, &options);
        options.is_hasty = false; /* As when they were found. */
        options.is_ruinous = false;
        print_message("%s\n", rows[row].reason);
        run_storm(&options);
    }
}

/* A node that starts leads before it has read its metadata again, if its disk is slow: what it
 * decides then must not stand (DCN-1). One node alone is in that state again and again. */
TEST(storm, decides_on_all_that_was_decided)
{
    for (uint64_t seed = 1; seed <= SEEDS_ALONE; seed++) {
        struct storm_options options;
        storm_options_draw(seed, &options);
        options.nodes = 1;
        options.admins = 3;
        options.writers = 0;
        options.think_ns = 20 * MS;
        options.grace_ns = 3600 * S;
        options.trouble_ns = 20 * S;
        options.fault_ns = 3 * S;
        options.life_ns = S;
        memset(options.weights, 0, sizeof options.weights);
        options.weights[STORM_FAULT_slow_start] = 1;
        run_storm(&options);
    }
}

/* Without this, no violation could be looked at twice. */
TEST(storm, repeats_a_seed_frame_for_frame)
{
    for (uint64_t seed = 1; seed <= SEEDS_TWICE; seed++) {
        struct storm_options options;
        struct storm_result first;
        struct storm_result again;
        storm_options_draw(seed, &options);

        storm_run(&options, &first);
        storm_run(&options, &again);

        CHECK(first.hash == again.hash);
        CHECK_BYTES(first.counts, again.counts, sizeof first.counts);
    }
}
