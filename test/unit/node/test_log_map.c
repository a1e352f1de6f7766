/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the hash table of log ids with an array, while it grows, shrinks and becomes empty.
 */
#include "base/assert.h"
#include "base/endian.h"
#include "base/prng.h"
#include "lib/case.h"
#include "node/peer/log_map.h"

enum { LOGS = 200, ROUNDS = 6, ROUND_STEPS = 1000 };

static struct log_id log_of(uint32_t number)
{
    struct log_id log = {{(uint8_t)(number % 7)}};
    put_be32(log.value + LOG_ID_TOPIC_BYTES, number);
    return log;
}

/* Add or remove log @number, unless that is done already. */
static void change(struct log_map *map, uint32_t number, bool is_wanted)
{
    const struct log_id log = log_of(number);
    bool is_there = log_map_find(map, &log) != nullptr;

    if (is_wanted && !is_there) {
        uint32_t *value = log_map_add(map, &log);
        ASSERT(value);
        CHECK_INT(*value, 0);
        *value = number + 1;
    } else if (!is_wanted && is_there) {
        log_map_remove(map, &log);
    }
}

static void check_contents(const struct log_map *map, const bool *model)
{
    uint32_t count = 0;
    for (uint32_t number = 0; number < LOGS; number++) {
        const struct log_id log = log_of(number);
        const uint32_t *value = log_map_find(map, &log);
        CHECK_INT(value ? *value : 0, model[number] ? number + 1 : 0);
        count += model[number];
    }
    CHECK_INT(map->count, count);
}

TEST(log_map, matches_an_array)
{
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    struct log_map map = {.value_bytes = sizeof(uint32_t)};
    struct prng prng = prng_of(case_seed(1), 0);
    bool model[LOGS] = {false};
    CHECK_INT(io_create(&options, &map.io, nullptr), PYR_OK);

    for (uint32_t step = 0; step < ROUNDS * ROUND_STEPS; step++) {
        uint32_t number = (uint32_t)prng_below(&prng, LOGS);
        model[number] = prng_chance(&prng, step / ROUND_STEPS % 2 == 0 ? 9 : 1, 10);
        change(&map, number, model[number]);
        if (step % 16 == 0) {
            check_contents(&map, model);
        }
    }
    for (uint32_t number = 0; number < LOGS; number++) {
        change(&map, number, false);
    }

    CHECK(!map.slots);
    io_destroy(map.io);
}
