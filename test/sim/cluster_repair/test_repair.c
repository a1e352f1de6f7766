/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs seeds of the repair profile. To see the history of a failing one, run
 * `pyralog-sim --simulator=repair --seed=SEED`.
 */
#include <inttypes.h>

#include "lib/case.h"
#include "sim/cluster_repair/profile.h"

enum { SEEDS = 160 };

static void run_seed(uint64_t seed, struct fuzz_result *ret_result)
{
    repair_profile_run(REPAIR_MODE_FULL, seed, nullptr, ret_result);
    if (ret_result->is_violated) {
        fail_msg("seed %" PRIu64 ": %s", seed, ret_result->violation);
    }
}

static bool has_all_damage(const uint64_t *counts)
{
    for (int count = FUZZ_COUNT_damage_flips; count <= FUZZ_COUNT_records_lost; count++) {
        if (counts[count] == 0) {
            return false;
        }
    }
    return true;
}

TEST(repair_profile, loses_only_records_without_a_copy_and_says_so)
{
    uint64_t counts[FUZZ_COUNT_END] = {0};

    for (uint64_t seed = 1; seed <= case_scale(SEEDS) || (seed <= SEEDS && !has_all_damage(counts));
         seed++) {
        struct fuzz_result result;
        run_seed(case_seed(seed), &result);
        for (int count = 0; count < FUZZ_COUNT_END; count++) {
            counts[count] += result.counts[count];
        }
    }
    for (int count = FUZZ_COUNT_damage_flips; count <= FUZZ_COUNT_records_lost; count++) {
        print_message("%s: %" PRIu64 "\n", fuzz_count_name((enum fuzz_count)count), counts[count]);
    }
    CHECK_REACHED(has_all_damage(counts));
    CHECK_REACHED(counts[FUZZ_COUNT_repairs] > 0);
}

SLOW_TEST(repair_profile, repeats_a_seed_frame_for_frame)
{
    for (uint64_t seed = 1; seed <= case_scale(SEEDS / 30); seed++) {
        struct fuzz_result first;
        struct fuzz_result again;

        run_seed(case_seed(seed), &first);
        run_seed(case_seed(seed), &again);

        CHECK(first.hash == again.hash);
        CHECK_BYTES(first.counts, again.counts, sizeof first.counts);
    }
}
