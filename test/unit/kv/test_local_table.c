/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the single-threaded table wrapper, using the skip list map as the model.
 */
#include "base/prng.h"
#include "io/testing.h"
#include "kv/local_table.h"
#include "kv/skiplist.h"
#include "lib/case.h"

/* Check that @rows matches @map, both by iteration and by lookup. */
static void check_matches_map(const struct kv_local_table *rows, const struct kv_map *map)
{
    struct kv_view view = {0};
    const struct kv_entry *entry = kv_local_table_after(rows, view.key);
    while (kv_map_after(map, view.key, &view)) {
        CHECK(entry && entry == kv_local_table_get(rows, view.key));
        CHECK(entry && bytes_equal(kv_entry_value(entry), view.value));
        CHECK(entry && kv_entry_version(entry) == view.version);
        entry = kv_local_table_after(rows, view.key);
    }
    CHECK(!entry);
}

/* Apply @change to @rows with the @nth allocation failing, and to @map if that succeeded. */
static bool change_both(struct kv_local_table *rows,
                        struct kv_map *map,
                        const struct kv_change *change,
                        int64_t version,
                        uint64_t nth)
{
    io_testing_fail_allocation(map->io, nth);
    enum pyr_err err = kv_local_table_apply(rows, change, version, nullptr);
    io_testing_fail_allocation(map->io, 0);
    if (err != PYR_OK) {
        CHECK_INT(err, PYR_ERR_NO_MEMORY);
    } else if (change->is_deletion) {
        (void)kv_map_delete(map, change->key);
        CHECK(!kv_local_table_get(rows, change->key));
    } else {
        CHECK_INT(kv_map_put(map, change->key, change->value, version, nullptr), PYR_OK);
    }
    return err == PYR_OK;
}

/* The test writes ten times the memory limit, so overwritten values must be freed. A failed
 * allocation must change nothing. */
TEST(kv_local_table, matches_the_map_model)
{
    enum { KEYS = 40, STEPS = 30000 };

    static const uint8_t value[2048] = {1, 2, 3};
    struct io *io = nullptr;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);
    struct prng prng = prng_of(case_seed(1), 0);
    struct kv_local_table rows;
    struct kv_map map;
    kv_local_table_init(&rows, io, 1, 2 * MIB);
    kv_map_init(&map, io, 1, UINT64_MAX);
    uint64_t failures = 0;

    for (int64_t step = 0; step < STEPS; step++) {
        uint8_t key = (uint8_t)prng_below(&prng, KEYS);
        const struct kv_change change = {.key = {&key, 1},
                                         .value = {value, 512 * prng_below(&prng, 5)},
                                         .is_deletion = prng_chance(&prng, 1, 3)};
        for (uint64_t nth = 1; !change_both(&rows, &map, &change, step / 3, nth); nth++) {
            CHECK(++failures < 100);
            check_matches_map(&rows, &map);
        }
        check_matches_map(&rows, &map);
    }
    for (uint8_t key = 0; key < (uint8_t)KEYS; key++) {
        const struct kv_change change = {.key = {&key, 1}, .is_deletion = true};
        CHECK(change_both(&rows, &map, &change, STEPS, 0));
    }

    CHECK(failures > 0);
    CHECK_INT(rows.bytes, 0);
    kv_local_table_clear(&rows);
    CHECK_INT(io_testing_allocations_live(io), 0);
    io_destroy(io);
}
