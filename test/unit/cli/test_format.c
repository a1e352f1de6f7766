/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests number and time formatting. Covers admin/format.c.
 */
#include "admin/format.h"
#include "lib/case.h"

TEST(format_count, puts_a_comma_at_each_thousand)
{
    CHECK_TEXT(format_count(0).text, "0");
    CHECK_TEXT(format_count(999).text, "999");
    CHECK_TEXT(format_count(1000).text, "1,000");
    CHECK_TEXT(format_count(1234567).text, "1,234,567");
    CHECK_TEXT(format_count(UINT64_MAX).text, "18,446,744,073,709,551,615");
}

TEST(format_rate, keeps_the_fraction_of_a_low_rate)
{
    CHECK_TEXT(format_rate(0).text, "0");
    CHECK_TEXT(format_rate(1.0 / 30).text, "0.033");
    CHECK_TEXT(format_rate(2.5).text, "2.5");
    CHECK_TEXT(format_rate(9.99).text, "10");
    CHECK_TEXT(format_rate(1234.5).text, "1,234");
}

TEST(format_bytes, picks_a_suitable_unit)
{
    CHECK_TEXT(format_bytes(0).text, "0 B");
    CHECK_TEXT(format_bytes(1023).text, "1023 B");
    CHECK_TEXT(format_bytes(1536).text, "1.5 KiB");
    CHECK_TEXT(format_bytes(64 << 20).text, "64.0 MiB");
    CHECK_TEXT(format_bytes(UINT64_MAX).text, "16.0 EiB");
}

TEST(format_duration, keeps_about_three_digits)
{
    CHECK_TEXT(format_duration(0).text, "0 ns");
    CHECK_TEXT(format_duration(61234).text, "61.2 us");
    CHECK_TEXT(format_duration(2100000).text, "2.10 ms");
    CHECK_TEXT(format_duration(UINT64_C(3600000000000)).text, "3600 s");
}

TEST(format_span, drops_insignificant_units)
{
    CHECK_TEXT(format_span(0).text, "0.0 s");
    CHECK_TEXT(format_span(9900).text, "9.9 s");
    CHECK_TEXT(format_span(119999).text, "119 s");
    CHECK_TEXT(format_span(120000).text, "2 min");
    CHECK_TEXT(format_span(7500000).text, "2 h 5 min");
    CHECK_TEXT(format_span(UINT64_C(400000000)).text, "5 days");
}

/* A line is never broken between a number and its unit. */
TEST(format_wrapped, breaks_lines_at_blanks)
{
    char text[256] = "";
    FILE *file = fmemopen(text, sizeof text, "w");
    CHECK(file != nullptr);

    format_wrapped(file,
                   "a line that is as long as a terminal is wide, and no longer, ends before 42 s",
                   4, 4);

    CHECK_INT(fclose(file), 0);
    CHECK_TEXT(text, "a line that is as long as a terminal is wide, and no longer, ends before\n"
                     "    42 s\n");
}

TEST(format_time, is_utc_with_milliseconds)
{
    CHECK_TEXT(format_time(0).text, "1970-01-01T00:00:00.000Z");
    CHECK_TEXT(format_time(INT64_C(1795260000123)).text, "2026-11-21T11:20:00.123Z");
    CHECK_TEXT(format_time(-1).text, "-");
    CHECK_TEXT(format_time(INT64_MAX).text, "292278994-08-17T07:12:55.807Z");
}

TEST(format_bar, stays_within_its_columns)
{
    CHECK_TEXT(format_bar(1, 2, 10).text, "#####");
    CHECK_TEXT(format_bar(3, 2, 4).text, "####");
    CHECK_TEXT(format_bar(1, 0, 4).text, "");
}
