/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The resources that must level off. Each day counts with the node that uses the most.
 */
#include <inttypes.h>

#include "io/budget.h"
#include "io/usage.h"
#include "sim/io/object_store.h"
#include "sim/year/year.h"
#include "tier/host/cache.h"

enum resource { MEMORY, DISK, LOGS, FILES, OBJECTS, RESTART_BYTES, RESTART_OPS, RESOURCE_COUNT };

static const struct {
    const char *name;
    uint64_t tolerance; /* By how much a later mean may exceed an earlier one. */
} resources[RESOURCE_COUNT] = {
    [MEMORY] = {"bytes of memory outside caches", 96 * KIB},
    [DISK] = {"bytes on the disk", 768 * KIB},
    [LOGS] = {"bytes in segments", 96 * KIB},
    [FILES] = {"files", 30},
    [OBJECTS] = {"objects in the store", 10},
    /* The means of two weeks differ by up to 1 MiB either way, depending on how full the WAL
     * was. */
    [RESTART_BYTES] = {"bytes read by a restart", 2 * MIB},
    [RESTART_OPS] = {"file operations of a restart", 1000},
};

static uint64_t peaks[YEAR_DAYS][RESOURCE_COUNT];

static void record(enum resource resource, uint64_t value)
{
    uint64_t *peak = &peaks[year_now_ms() / DAY_MS][resource];

    *peak = MAX(*peak, value);
}

static uint64_t segment_bytes(const struct sim_disk *disk)
{
    size_t count = sim_disk_file_count(disk);
    uint64_t total = 0;

    for (size_t index = 0; index < count; index++) {
        char path[256];
        int64_t bytes = sim_disk_file(disk, index, (struct bytes_mut){(void *)path, sizeof path});
        if (strstr(path, ".log")) {
            total += (uint64_t)bytes;
        }
    }
    return total;
}

void growth_start(void)
{
    memset(peaks, 0, sizeof peaks);
}

void growth_measure(void)
{
    for (int32_t node = 0; node < year.nodes; node++) {
        const struct sim_disk *disk = cluster_sim_disk(year.cluster, node);
        struct broker_shard *broker = cluster_sim_broker(year.cluster, node, 0);
        struct io *io = io_loop_io(broker_loop(broker));
        /* Light use takes months to fill the caches. The simulator checks their bounds (BGT-4). */
        uint64_t cached_bytes =
            usage_measure_memory(io, MEMORY_PART_WRITE_CACHE) + tier_cache_bytes(broker);

        record(MEMORY, budget_read(io).bytes - cached_bytes);
        record(DISK, YEAR_DISK_BYTES - (disk_blocks_free(disk) * BLOCK_BYTES));
        record(LOGS, segment_bytes(disk));
        record(FILES, sim_disk_file_count(disk));
    }
    record(OBJECTS, year.store->count);
}

void growth_measure_restart(void)
{
    const struct cluster_sim_costs costs = cluster_sim_costs(year.cluster);

    record(RESTART_BYTES, costs.read_bytes / (uint64_t)year.nodes);
    record(RESTART_OPS, costs.file_ops / (uint64_t)year.nodes);
}

/* Return the mean of the days that have a measurement, or 0 if none has. */
static uint64_t mean_of(enum resource resource, int first_day, int day_count)
{
    uint64_t sum = 0;
    uint64_t count = 0;

    for (int day = first_day; day < first_day + day_count; day++) {
        if (peaks[day][resource] > 0) {
            sum += peaks[day][resource];
            count++;
        }
    }
    return count > 0 ? sum / count : 0;
}

void growth_check(int earlier_day, int later_day, int day_count)
{
    for (enum resource resource = 0; resource < RESOURCE_COUNT; resource++) {
        uint64_t earlier = mean_of(resource, earlier_day, day_count);
        uint64_t later = mean_of(resource, later_day, day_count);

        print_message("# %s: %" PRIu64 " from day %d, %" PRIu64 " from day %d\n",
                      resources[resource].name, earlier, earlier_day, later, later_day);
        if (later > earlier + resources[resource].tolerance) {
            YEAR_FAIL("the number of %s does not level off", resources[resource].name);
        }
    }
}
