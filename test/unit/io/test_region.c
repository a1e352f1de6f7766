/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the region allocator.
 */
#include "io/region.h"
#include "lib/case.h"
#include "sim/io/io.h"

TEST(region, keeps_allocations_apart_and_within_its_limit)
{
    enum { LIMIT = 100000, BYTES = 100 };

    static uint8_t *parts[LIMIT / BYTES];
    struct sim_disk *disk = sim_disk_create();
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct region region = {.io = sim_io(sim), .bytes_max = LIMIT};
    size_t count = 0;

    CHECK(region_alloc(&region, 0, BYTES));
    while ((parts[count] = region_alloc(&region, BYTES, 1)) != nullptr) {
        CHECK((uintptr_t)parts[count] % alignof(max_align_t) == 0 && parts[count][0] == 0);
        memset(parts[count], (int)count, BYTES);
        count++;
    }
    CHECK(region.has_failed && region.bytes <= LIMIT && count > LIMIT / BYTES * 3 / 4);
    for (size_t index = 0; index < count; index++) {
        CHECK(parts[index][0] == (uint8_t)index && parts[index][BYTES - 1] == (uint8_t)index);
    }

    region_clear(&region);
    CHECK(!region.has_failed && region.bytes == 0);
    CHECK(bytes_equal(region_copy(&region, bytes_of_text("abc")), bytes_of_text("abc")));
    CHECK(!region_copy(&region, (struct bytes){0}).data);
    CHECK(!region_alloc(&region, SIZE_MAX / 2 + 2, 2)); /* The product overflows. */
    region_clear(&region);
    sim_destroy(sim);
    sim_disk_destroy(disk);
}
