/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests server/memory_plan.c: the plan follows the configuration, and is rejected if it is too
 * large.
 */
#include "lib/case.h"
#include "server/memory_plan.h"

static struct config_loaded loaded;

static uint64_t pool_bytes(const struct memory_plan *plan, const char *name)
{
    for (size_t index = 0; index < plan->count; index++) {
        if (strcmp(plan->pools[index].name, name) == 0) {
            return plan->pools[index].bytes;
        }
    }
    return 0;
}

/* PLN-1: raising a limit raises the total. */
TEST(memory_plan, adds_up_what_is_configured)
{
    const struct host host = {.memory_bytes = (uint64_t)16 << 30};
    (void)config_init(&loaded);
    struct memory_plan before = memory_plan(&loaded.config, 1, &host);
    uint64_t sum = 0;
    for (size_t index = 0; index < before.count; index++) {
        sum += before.pools[index].bytes;
    }
    CHECK_INT(before.total, sum);
    CHECK_INT(pool_bytes(&before, "cache"), CACHE_BYTES_DEFAULT);

    loaded.config.node.cache_max_size += MIB;
    loaded.config.node.network_bytes_max += 2 * MIB;
    struct memory_plan after = memory_plan(&loaded.config, 1, &host);
    CHECK_INT(after.total - before.total, 4 * MIB); /* The working memory grows by 1 MiB. */

    struct memory_plan two = memory_plan(&loaded.config, 2, &host);
    CHECK_INT(pool_bytes(&two, "wal"), 2 * pool_bytes(&after, "wal"));
    CHECK_INT(pool_bytes(&two, "cache"), pool_bytes(&after, "cache"));
}

TEST(memory_plan, is_refused_with_its_sum_if_it_does_not_fit)
{
    struct pyr_error error;
    struct host host = {.memory_bytes = (uint64_t)512 * MIB, .memory_source = HOST_CGROUP};
    struct memory_plan plan = {.pools = {{"cache", (uint64_t)256 * MIB},
                                         {"log", 256 * KIB},
                                         {"network", (uint64_t)256 * MIB}},
                               .count = 3,
                               .total = (uint64_t)512 * MIB + 256 * KIB};

    CHECK_INT(memory_plan_check(&plan, &host, &error), PYR_ERR_NO_MEMORY);
    CHECK_TEXT(
        error.message,
        "the node may use 512 MiB of memory, above the 512 MiB of the control group's limit: lower "
        "storage.cache_config.max_size (cache 256 MiB + log 256 KiB + network 256 MiB)");
    host.memory_bytes = plan.total;
    CHECK_INT(memory_plan_check(&plan, &host, &error), PYR_OK);
}

TEST(memory_plan, gives_tables_a_quarter_of_the_memory_if_that_fits)
{
    struct host host = {.memory_bytes = (uint64_t)16 << 30};
    (void)config_init(&loaded);
    struct memory_plan plan = memory_plan(&loaded.config, 1, &host);
    CHECK_INT(plan.table_bytes, host.memory_bytes / 4);

    host.memory_bytes -= plan.spare_bytes - (100 * MIB);
    plan = memory_plan(&loaded.config, 1, &host);
    CHECK_INT(plan.table_bytes, 80 * MIB);
    CHECK_INT(memory_plan_check(&plan, &host, NULL), PYR_OK);
}
