/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of load/sizes.c: record size distributions.
 */
#include "lib/case.h"
#include "load/sizes.h"

static const struct parse_range range = {32, 1 << 20};

TEST(load_sizes, samples_parts_by_weight)
{
    struct load_sizes sizes;
    struct prng prng = prng_of(case_seed(1), 1);
    int small = 0;
    CHECK_INT(load_sizes_parse("100B:90,1KiB..64KiB:10", range, &sizes, nullptr), PYR_OK);
    CHECK_INT(sizes.bytes_max, 65536);

    for (int count = 0; count < 10000; count++) {
        int64_t bytes = load_sizes_sample(&sizes, &prng);
        CHECK(bytes == 100 || (bytes >= 1024 && bytes <= 65536)); /* SIZ-1 */
        small += bytes == 100 ? 1 : 0;
    }

    CHECK(small > 8800);
    CHECK(small < 9200);
}

TEST(load_sizes, accepts_a_fixed_size)
{
    struct load_sizes sizes;
    struct prng prng = prng_of(case_seed(1), 1);
    CHECK_INT(load_sizes_parse("100", range, &sizes, nullptr), PYR_OK);
    CHECK_INT(load_sizes_sample(&sizes, &prng), 100);
    CHECK_INT(sizes.bytes_max, 100);
}

/* A partly parsed distribution would measure the wrong workload. */
TEST(load_sizes, rejects_invalid_text)
{
    static const char *const texts[] = {"",           "31B",       "2MiB",    "100B..50B",
                                        "100B:0",     "100B:",     "100B,",   "100B..",
                                        "1B,2B,3B,4", "100B:1:2",  "..100B",  "100B;1KiB",
                                        "a",          "100B:half", "100B,,1", "100B..1KiB..2KiB"};
    struct load_sizes sizes = {.count = 77};
    for (size_t index = 0; index < sizeof texts / sizeof *texts; index++) {
        CHECK_INT(load_sizes_parse(texts[index], range, &sizes, nullptr), PYR_ERR_INVALID);
    }
    CHECK_INT(load_sizes_parse("40,41,42,43,44,45,46,47", range, &sizes, nullptr), PYR_OK);
    CHECK_INT(load_sizes_parse("40,41,42,43,44,45,46,47,48", range, &sizes, nullptr),
              PYR_ERR_INVALID);
}
