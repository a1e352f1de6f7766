/* SPDX-License-Identifier: Apache-2.0 */
#include "io/memory_parts.h"

#include <string.h>

#include "base/assert.h"
#include "io/budget.h"

/* The table's fractions are counted in units, of which the whole budget has this many. */
enum { BUDGET_UNITS = 4096 };

enum { PART_SOURCES_MAX = 4 };

#define UNITS(name) (BUDGET_UNITS / FRACTION_##name)
#define USE(name)   (1U << MEMORY_##name)
#define FRACTION(...)

static const struct part_row {
    const char *name;
    uint64_t node_kib;
    uint64_t shard_kib;
    uint64_t steady_units;
    uint64_t burst_units;
    uint32_t uses; /* A bit for each enum memory_use. */
    const char *sources[PART_SOURCES_MAX];
} part_rows[MEMORY_PART_COUNT] = {

#define MEMORY_PART(id, name, node_kib, shard_kib, steady, burst, uses, ...) \
    {name, node_kib, shard_kib, steady, burst, uses, {__VA_ARGS__}},
#include "io/memory_parts.def"
#undef MEMORY_PART
};

#undef FRACTION
#undef UNITS
#undef USE

static bool part_lists_path(enum memory_part part, const char *path)
{
    const char *const *sources = part_rows[part].sources;

    for (size_t index = 0; index < PART_SOURCES_MAX && sources[index]; index++) {
        if (strncmp(path, sources[index], strlen(sources[index])) == 0) {
            return true;
        }
    }
    return false;
}

enum memory_part memory_part_of(const char *file)
{
    /* The project itself may be in a directory that is called src. */
    const char *path = file;
    for (const char *found = strstr(path, "src/"); found; found = strstr(path, "src/")) {
        path = found + strlen("src/");
    }
    for (enum memory_part part = 0; part < MEMORY_PART_COUNT; part++) {
        if (part_lists_path(part, path)) {
            return part;
        }
    }
    return MEMORY_PART_OTHER;
}

const char *memory_part_name(size_t part)
{
    return part_rows[part].name;
}

struct memory_bound memory_part_bound(size_t part, uint64_t budget_bytes, uint32_t shards)
{
    ASSERT(part < MEMORY_PART_COUNT);

    const struct part_row *row = &part_rows[part];
    uint64_t fixed_bytes = (row->node_kib + (shards * row->shard_kib)) * KIB;
    uint64_t unit_bytes = budget_bytes / BUDGET_UNITS;

    return (struct memory_bound){.steady_bytes = fixed_bytes + (row->steady_units * unit_bytes),
                                 .burst_bytes = row->burst_units * unit_bytes};
}

uint64_t memory_part_allowance(size_t part, const struct budget_totals *totals)
{
    const struct memory_bound bound = memory_part_bound(part, totals->bytes_max, totals->shards);
    uint64_t bytes = bound.steady_bytes + bound.burst_bytes;

    for (enum memory_use use = 0; use < MEMORY_USE_COUNT; use++) {
        if (part_rows[part].uses & (1U << use)) {
            bytes += totals->uses[use];
        }
    }
    return bytes;
}
