/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the table of a node's parts. */
#include "io/budget.h"
#include "lib/case.h"

TEST(memory_parts, a_file_belongs_to_the_first_part_that_lists_it)
{
    CHECK_INT(memory_part_of("../src/partition/cache/cache.c"), MEMORY_PART_WRITE_CACHE);
    CHECK_INT(memory_part_of("../src/partition/open.c"), MEMORY_PART_PARTITION);
    CHECK_INT(memory_part_of("src/txn/host/partition.c"), MEMORY_PART_TRANSACTION);
    CHECK_INT(memory_part_of("/usr/src/wal/src/schema/client/decoder.c"), MEMORY_PART_SCHEMA);
    CHECK_INT(memory_part_of("../test/sim/io/loop.c"), MEMORY_PART_OTHER);
}

/* BGT-5, with the most shards that a node has by default. */
TEST(memory_parts, the_sum_fits_into_every_budget)
{
    for (uint64_t budget = BUDGET_BYTES_MIN; budget <= (uint64_t)(64 * GIB); budget += 16 * MIB) {
        uint32_t shards = (uint32_t)MAX(budget / (128 * MIB), 1);
        uint64_t sum = budget_state_ceiling(budget) + memory_fraction_of(budget, FRACTION_KERNEL);

        for (size_t part = 0; part < MEMORY_PART_COUNT; part++) {
            sum += memory_part_bound(part, budget, shards).steady_bytes;
        }
        assert_in_range(sum, 0, budget);
    }
}

TEST(memory_parts, only_the_charges_of_its_own_uses_let_a_part_grow)
{
    struct budget_totals totals = {.bytes_max = 128 * MIB, .shards = 1};
    uint64_t before = memory_part_allowance(MEMORY_PART_GROUP, &totals);

    totals.uses[MEMORY_GROUPS] = 1000;
    totals.uses[MEMORY_PRODUCERS] = 20;

    CHECK_INT(memory_part_allowance(MEMORY_PART_GROUP, &totals), before + 1000);
}
