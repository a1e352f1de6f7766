/* SPDX-License-Identifier: Apache-2.0 */
#include "server/process/memory_plan.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/divisor.h"
#include "config/config_limits.h"
#include "io/budget.h"
#include "partition/partition_limits.h"

/* By default, a node has a shard for each this much of its budget. It works with far less. */
#define SHARD_BYTES_USUAL ((uint64_t)(128 * MIB))
#define SHARD_BYTES_MIN   ((uint64_t)(32 * MIB))

/* The same for its disk budget, because even the smallest WAL takes a dozen MiB. */
#define SHARD_DISK_BYTES ((uint64_t)GIB)

/* A larger write cache than this per core, or than CACHE_BYTES_DEFAULT, gains no throughput. */
#define CACHE_BYTES_PER_CORE ((uint64_t)(64 * MIB))

static_assert(MEMORY_BYTES_MIN == BUDGET_BYTES_MIN, "limits.memory has the budget's minimum");

/* A control group is meant for the node alone. A machine also runs other programs, and a process
 * needs far more address space than memory. */
static uint64_t default_budget(const struct host *host)
{
    uint64_t bytes = host->memory_bytes / (host->memory_source == HOST_CGROUP ? 1 : 2);

    return MAX(align_down(bytes, MIB), BUDGET_BYTES_MIN);
}

/* A topic's partitions take the shards in turn. Tools assign their leaders to the nodes in turn
 * too, so if the two counts had a common divisor, each node would lead on only a part of its
 * shards. */
static uint32_t default_shards(uint64_t fitting, uint32_t node_count)
{
    uint32_t shards = (uint32_t)MIN(MAX(fitting, 1), STORE_SHARDS_MAX);

    while (greatest_common_divisor(shards, MAX(node_count, 1)) > 1) {
        shards--;
    }
    return shards;
}

struct memory_plan memory_plan(const struct config *config, const struct host *host)
{
    const struct config_node *node = &config->node;
    struct memory_plan plan = {.bytes_max = (uint64_t)node->memory_bytes_max,
                               .source = "limits.memory",
                               .cache_bytes = (uint64_t)node->cache_max_size};

    if (plan.bytes_max == 0) {
        plan.bytes_max = default_budget(host);
        plan.source = host->memory_source == HOST_CGROUP     ? "the control group's limit"
                      : host->memory_source == HOST_PHYSICAL ? "half of the physical memory"
                                                             : "half of ulimit -v";
    }
    uint64_t fitting = MIN(host->cores - 1, plan.bytes_max / SHARD_BYTES_USUAL);
    plan.shards = default_shards(fitting, (uint32_t)node->cluster_nodes.count);
    if (plan.cache_bytes == 0) {
        uint64_t useful = MAX(host->cores * CACHE_BYTES_PER_CORE, CACHE_BYTES_DEFAULT);
        plan.cache_bytes =
            MIN(useful, align_down(memory_fraction_of(plan.bytes_max, FRACTION_WRITE_CACHE), MIB));
    }
    return plan;
}

uint32_t memory_plan_new_shards(const struct memory_plan *plan,
                                const struct config_node *node,
                                uint64_t volume_bytes,
                                uint64_t wal_volume_bytes)
{
    if (node->shards > 0) {
        return (uint32_t)node->shards;
    }
    uint64_t fitting = plan->shards;
    if (volume_bytes > 0) {
        fitting = MIN(fitting, volume_bytes / SHARD_DISK_BYTES);
    }
    if (wal_volume_bytes > 0) {
        fitting = MIN(fitting, wal_volume_bytes / SHARD_DISK_BYTES);
    }
    if (node->disk_bytes_max > 0) {
        fitting = MIN(fitting, (uint64_t)node->disk_bytes_max / SHARD_DISK_BYTES);
    }
    return default_shards(fitting, (uint32_t)node->cluster_nodes.count);
}

static bool has_memory_for_shards(const struct memory_plan *plan, uint32_t shards)
{
    return shards <= plan->bytes_max / SHARD_BYTES_MIN;
}

uint32_t memory_plan_fit_shards(const struct memory_plan *plan, uint32_t stored_shards)
{
    return has_memory_for_shards(plan, stored_shards) ? stored_shards : plan->shards;
}

enum pyr_err memory_plan_check(const struct memory_plan *plan,
                               const struct host *host,
                               uint32_t shards,
                               struct pyr_error *reterr)
{
    uint64_t mib = plan->bytes_max / MIB;

    if (host->memory_bytes < BUDGET_BYTES_MIN) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "a node needs at least %" PRIu64 " MiB of memory, but %s is %" PRIu64
                       " MiB; raise that",
                       BUDGET_BYTES_MIN / MIB, host_source_name(host->memory_source),
                       host->memory_bytes / MIB);
    }
    if (plan->bytes_max > host->memory_bytes) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "limits.memory is %" PRIu64 " MiB, but %s is only %" PRIu64
                       " MiB; lower limits.memory, or remove it to use the default",
                       mib, host_source_name(host->memory_source), host->memory_bytes / MIB);
    }
    if (plan->cache_bytes > memory_fraction_of(plan->bytes_max, FRACTION_WRITE_CACHE_MAX)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "storage.cache_config.max_size is %" PRIu64
                       " MiB, more than a quarter of the memory budget of %" PRIu64
                       " MiB (%s); remove the setting to use the default, or raise limits.memory",
                       plan->cache_bytes / MIB, mib, plan->source);
    }
    if (!has_memory_for_shards(plan, shards)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "%" PRIu32 " shards need %" PRIu64
                       " MiB of memory, but the budget is %" PRIu64
                       " MiB (%s); set storage.shards=%" PRIu32 ", or raise limits.memory",
                       shards, shards * SHARD_BYTES_MIN / MIB, mib, plan->source, plan->shards);
    }
    return PYR_OK;
}
