/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of load/kv_mix.c: the frequencies of operations and keys.
 */
#include "lib/case.h"
#include "load/kv_mix.h"

enum { DRAWS = 100000, KEYS = 1000, MORE_KEYS = 1500 };

TEST(load_mix, follows_its_percentages)
{
    for (const struct load_mix *mix = load_mixes; mix->name; mix++) {
        struct load_generator draw = load_generator_of(mix, LOAD_SKEW_ZIPF, KEYS, 1);
        int counts[LOAD_OP_COUNT] = {0};
        for (int number = 0; number < DRAWS; number++) {
            counts[load_next_op(&draw)]++;
        }
        for (int act = 0; act < LOAD_OP_COUNT; act++) {
            int wanted = mix->percent[act] * (DRAWS / 100);
            CHECK(abs(counts[act] - wanted) < DRAWS / 100);
        }
    }
}

/* Return how many of DRAWS samples select the key @wanted, in a table of @keys keys. */
static int count_of(struct load_generator draw, uint64_t keys, uint64_t wanted)
{
    int count = 0;
    for (int number = 0; number < DRAWS; number++) {
        uint64_t key = load_next_key(&draw, keys);
        CHECK(key < keys);
        count += key == wanted;
    }
    return count;
}

/* With 1000 keys, the hottest key has probability 0.1294 and the second half of that. In a "latest"
 * mix, the hottest key is the newest. */
TEST(load_mix, follows_the_zipf_distribution)
{
    struct load_generator draw = load_generator_of(&load_mixes[0], LOAD_SKEW_ZIPF, KEYS, 1);
    CHECK(abs(count_of(draw, KEYS, 0) - 12940) < 500);
    CHECK(abs(count_of(draw, KEYS, 1) - 6515) < 400);
    draw.skew = LOAD_SKEW_UNIFORM;
    CHECK(abs(count_of(draw, KEYS, 0) - DRAWS / KEYS) < 50);
    draw = load_generator_of(&load_mixes[3], LOAD_SKEW_ZIPF, KEYS, 1);
    CHECK(abs(count_of(draw, MORE_KEYS, MORE_KEYS - 1) - 12940) < 500);
}
