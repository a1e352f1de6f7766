/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests when a load counts as fallen: server/connection/memory_release.c. cluster/test_network.py
 * checks the memory of a real node.
 */
#include "lib/case.h"
#include "server/connection/memory_release.h"

/* Return one bit per reading, set if the load had fallen. The @loads are in KiB. */
static uint32_t falls_of(const uint64_t *loads, uint32_t count)
{
    struct load_watch watch = {0};
    uint64_t total_bytes = 0;
    uint32_t falls = 0;
    for (uint32_t index = 0; index < count; index++) {
        total_bytes += loads[index] << 10;
        falls |= (uint32_t)load_watch_has_fallen(&watch, total_bytes) << index;
    }
    return falls;
}

TEST(load_watch, reports_each_sharp_fall_once)
{
    static const uint64_t loads[] = {400000, 9000, 9000, 9000, 9000, 10, 10, 0, 0, 0};

    CHECK_INT(falls_of(loads, 10), 1U << 2 | 1U << 6);
}

TEST(load_watch, ignores_pauses_and_small_loads)
{
    static const uint64_t uneven[] = {400000, 0, 400000, 0, 100000, 100000, 100000};
    static const uint64_t small[] = {900, 0, 0, 0};

    CHECK_INT(falls_of(uneven, 7), 0);
    CHECK_INT(falls_of(small, 4), 0);
}
