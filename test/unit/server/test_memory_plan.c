/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests server/process/memory_plan.c: the budget follows the host, and other sizes follow the
 * budget.
 */
#include "lib/case.h"
#include "server/process/memory_plan.h"

static struct config_loaded loaded;

static struct memory_plan plan_for(uint32_t cores, int64_t bytes, enum host_source source)
{
    const struct host host = {(uint64_t)bytes, source, cores, .files_max = 0};

    return memory_plan(&loaded.config, &host);
}

/* Return the error of a node with @shards in a control group of @bytes, or "". */
static const char *error_for(int64_t bytes, uint32_t shards)
{
    static struct pyr_error error;
    const struct host host = {.memory_bytes = (uint64_t)bytes,
                              .memory_source = HOST_CGROUP,
                              .cores = 16};
    const struct memory_plan plan = memory_plan(&loaded.config, &host);

    return memory_plan_check(&plan, &host, shards, &error) == PYR_OK ? "" : error.message;
}

TEST(memory_plan, takes_a_control_group_or_half_of_a_machine)
{
    (void)config_init(&loaded);
    CHECK_INT(plan_for(2, 128 * MIB, HOST_CGROUP).bytes_max, 128 * MIB);
    CHECK_INT(plan_for(2, 8 * GIB, HOST_PHYSICAL).bytes_max, 4 * GIB);
    CHECK_INT(plan_for(2, 64 * MIB, HOST_PHYSICAL).bytes_max, 48 * MIB);

    loaded.config.node.memory_bytes_max = 100 * MIB;
    CHECK_INT(plan_for(2, 128 * MIB, HOST_CGROUP).bytes_max, 100 * MIB);
}

/* Return on how many of its @shards a node leads, if it leads one partition in every @nodes. */
static int count_leading_shards(uint32_t nodes, uint32_t shards)
{
    uint64_t used = 0;

    for (uint32_t partition = 0; partition < nodes * shards; partition += nodes) {
        used |= UINT64_C(1) << (partition % shards);
    }
    return __builtin_popcountll(used);
}

TEST(memory_plan, puts_round_robin_leaders_on_all_shards)
{
    (void)config_init(&loaded);
    for (uint32_t nodes = 1; nodes <= 12; nodes++) {
        for (uint32_t cores = 2; cores <= STORE_SHARDS_MAX; cores++) {
            loaded.config.node.cluster_nodes.count = nodes;
            uint32_t shards = plan_for(cores, 64 * GIB, HOST_CGROUP).shards;
            CHECK_INT(count_leading_shards(nodes, shards), shards);
            CHECK(shards < cores && shards + 4 >= cores);
        }
    }
}

TEST(memory_plan, sizes_the_shards_and_the_cache_by_cores_and_memory)
{
    (void)config_init(&loaded);
    CHECK_INT(plan_for(1, 64 * GIB, HOST_CGROUP).shards, 1);
    CHECK_INT(plan_for(16, 64 * GIB, HOST_CGROUP).shards, 15);
    CHECK_INT(plan_for(16, 512 * MIB, HOST_CGROUP).shards, 4);
    CHECK_INT(plan_for(16, 64 * MIB, HOST_CGROUP).shards, 1);

    CHECK_INT(plan_for(2, 64 * GIB, HOST_CGROUP).cache_bytes, 256 * MIB);
    CHECK_INT(plan_for(16, 64 * GIB, HOST_CGROUP).cache_bytes, GIB);
    CHECK_INT(plan_for(16, 128 * MIB, HOST_CGROUP).cache_bytes, 16 * MIB);
}

TEST(memory_plan, keeps_the_stored_shards_only_if_they_fit)
{
    (void)config_init(&loaded);
    const struct memory_plan plan = plan_for(8, 256 * MIB, HOST_CGROUP);
    CHECK_INT(memory_plan_fit_shards(&plan, 1), 1);
    CHECK_INT(memory_plan_fit_shards(&plan, 8), 8);
    CHECK_INT(memory_plan_fit_shards(&plan, 9), 2);

    for (int64_t bytes = 48 * MIB; bytes <= 4 * GIB; bytes += 16 * MIB) {
        const struct memory_plan smaller = plan_for(16, bytes, HOST_CGROUP);
        CHECK_TEXT(error_for(bytes, memory_plan_fit_shards(&smaller, STORE_SHARDS_MAX)), "");
    }
}

TEST(memory_plan, says_what_to_change_if_the_budget_is_too_small)
{
    (void)config_init(&loaded);
    CHECK_TEXT(error_for(64 * MIB, 1), "");
    CHECK(strstr(error_for(32 * MIB, 1), "at least 48 MiB of memory, but the control group's"));
    CHECK(strstr(error_for(256 * MIB, 15), "set storage.shards=2"));

    loaded.config.node.cache_max_size = 256 * MIB;
    CHECK(strstr(error_for(512 * MIB, 1), "storage.cache_config.max_size is 256 MiB"));
    loaded.config.node.memory_bytes_max = GIB;
    CHECK(strstr(error_for(512 * MIB, 1), "lower limits.memory"));
    CHECK_TEXT(error_for(GIB, 1), "");
}

TEST(memory_plan, gives_a_small_disk_few_shards)
{
    const struct memory_plan plan = {.shards = 15};
    struct config_node node = {0};

    CHECK_INT(memory_plan_new_shards(&plan, &node, 256 * MIB, 0), 1);
    CHECK_INT(memory_plan_new_shards(&plan, &node, 100 * GIB, 0), 15);
    CHECK_INT(memory_plan_new_shards(&plan, &node, 100 * GIB, 3 * GIB), 3);
    node.disk_bytes_max = 2 * GIB;
    CHECK_INT(memory_plan_new_shards(&plan, &node, 100 * GIB, 0), 2);
    node.shards = 7;
    CHECK_INT(memory_plan_new_shards(&plan, &node, 256 * MIB, 0), 7);
}
