/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of load/compare.c: regressions are detected, and noise in the far tail is ignored.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/case.h"
#include "load/compare.h"

static struct saved_result result_of(const char *name, double rate, int p50, int p99, int max)
{
    char *text = nullptr;
    struct saved_result kept;
    CHECK(asprintf(&text,
                   "{\"program\":\"pyralog-load\",\"format\":1,\"options\":{\"threads\":%d},"
                   "\"append\":{\"records_per_second\":%g,\"latency_ns\":{\"p50\":%d,\"p99\":%d,"
                   "\"max\":%d}}}",
                   (int)rate, rate, p50, p99, max) > 0);
    CHECK_INT(saved_result_parse(name, text, &kept, nullptr), PYR_OK);
    return kept;
}

TEST(saved_result, lists_regressions)
{
    struct saved_result before = result_of("before", 1000, 100, 200, 1000);
    struct saved_result now = result_of("now", 890, 100, 250, 5000);
    char text[256] = "";

    CHECK_INT(saved_result_count_regressions(&before, &now, 10, text, sizeof text), 2);
    CHECK_TEXT(text, "append records/s 890, was 1,000 (-11.0%); append p99 250 ns, was 200 ns "
                     "(+25.0%)");
    CHECK_INT(saved_result_count_regressions(&before, &now, 20, text, sizeof text), 1);
    CHECK_INT(saved_result_count_regressions(&before, &now, 30, text, sizeof text), 0); /* KPT-1 */
    CHECK_INT(saved_result_count_regressions(&now, &before, 0, text, sizeof text), 0);
    saved_result_free(&before);
    saved_result_free(&now);
}

TEST(saved_result, shows_rates_below_one_per_second)
{
    struct saved_result before = result_of("before", 2.5, 100, 200, 1000);
    struct saved_result now = result_of("now", 0.25, 100, 200, 1000);
    char text[256] = "";

    CHECK_INT(saved_result_count_regressions(&before, &now, 10, text, sizeof text), 1);
    CHECK(strstr(text, "append records/s 0.25, was 2.5 ") != nullptr);
    saved_result_free(&before);
    saved_result_free(&now);
}

/* A comparison must show that the two runs had different options. */
TEST(saved_result, shows_differing_options)
{
    struct saved_result before = result_of("before.json", 1000, 100, 200, 1000);
    struct saved_result now = result_of("now.json", 500, 100, 4000, 1000);
    char *text = nullptr;
    size_t bytes = 0;
    FILE *memory = open_memstream(&text, &bytes);
    CHECK(memory != nullptr);

    saved_result_compare(&before, &now, memory);

    CHECK_INT(fclose(memory), 0);
    CHECK(strstr(text, "threads      1000 in A, 500 in B\n") != nullptr);
    CHECK(strstr(text, "  records/s             1,000              500     -50.0%  worse\n") !=
          nullptr);
    CHECK(strstr(text, "  p99                  200 ns          4.00 us       x 20  worse\n") !=
          nullptr);
    CHECK(strstr(text, "p50                  100 ns           100 ns      +0.0%\n") != nullptr);
    free(text);
    saved_result_free(&before);
    saved_result_free(&now);
}

/* Any JSON file may be named by mistake. */
TEST(saved_result, rejects_other_json)
{
    static const char *const texts[] = {
        "",
        "{}",
        "[1]",
        "{\"program\":\"pyralog-load\",\"format\":1}",
        "{\"program\":\"pyralog-load\",\"format\":2,\"append\":{}}",
        "{\"program\":\"other\",\"format\":1,\"append\":{}}",
        "{\"program\":\"pyralog-load\",\"format\":1,\"append\":{}",
    };
    for (size_t index = 0; index < sizeof texts / sizeof *texts; index++) {
        struct saved_result kept = {.name = "untouched"};
        struct pyr_error error;
        char *text = strdup(texts[index]);
        CHECK(text != nullptr);
        CHECK_INT(saved_result_parse("x.json", text, &kept, &error), PYR_ERR_INVALID);
        CHECK_TEXT(error.message,
                   "'x.json' is not a pyralog-load result; save one with --report=FILE.json");
        CHECK_TEXT(kept.name, "untouched");
    }
}
