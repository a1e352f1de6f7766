/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the bounded string builder and JSON escaping.
 */
#include "base/json.h"
#include "base/prng.h"
#include "base/strbuf.h"
#include "lib/case.h"

/* TXT-1. */
TEST(text, never_overflows_its_buffer)
{
    char buffer[24];
    for (size_t space = 1; space < sizeof buffer; space++) {
        memset(buffer, '#', sizeof buffer);
        struct strbuf text = strbuf_of(buffer, space);
        for (int round = 0; round < 5; round++) {
            strbuf_put(&text, "ab");
            CHECK_INT(strlen(buffer), text.count);
            strbuf_format(&text, "%d", 100 + round);
            CHECK_INT(strlen(buffer), text.count);
            json_put_string(&(struct json){.text = &text}, nullptr, bytes_of_text("\n\x01"));
            CHECK_INT(strlen(buffer), text.count);
        }
        CHECK(text.is_truncated);
        CHECK_INT(buffer[space], '#');
    }
}

TEST(text, appends_nothing_after_truncation)
{
    char buffer[8];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);

    strbuf_put(&text, "12345678901");
    strbuf_put(&text, "x");
    strbuf_format(&text, "y");

    CHECK_TEXT(buffer, "1234567");
    CHECK(text.is_truncated);
    strbuf_clear(&text);
    CHECK_TEXT(buffer, "");
    CHECK(!text.is_truncated);
}

/* An exact fit is not truncation. */
TEST(text, fills_its_buffer_to_the_last_byte)
{
    char buffer[8];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);

    strbuf_format(&text, "%s", "123");
    strbuf_put(&text, "4567");

    CHECK_TEXT(buffer, "1234567");
    CHECK(!text.is_truncated);
}

/* Required escapes and invalid UTF-8. */
TEST(json_put_string, escapes_what_json_cannot_hold)
{
    static const struct {
        const char *value;
        const char *expected;
    } rows[] = {
        {"", "\"\""},
        {"plain", "\"plain\""},
        {"a\"b\\c", "\"a\\\"b\\\\c\""},
        {"\n\t\r\x01\x7F", "\"\\n\\t\\u000d\\u0001\\u007f\""},
        {"gr\xC3\xBC\xC3\x9F \xE2\x82\xAC \xF0\x9F\x90\x8D",
         "\"gr\xC3\xBC\xC3\x9F \xE2\x82\xAC \xF0\x9F\x90\x8D\""},
        {"\xFF", "\"\\ufffd\""},
        {"a\xC3", "\"a\\ufffd\""},                                /* Truncated character. */
        {"\xC0\xAF", "\"\\ufffd\\ufffd\""},                       /* Overlong. */
        {"\xE0\x80\xAF", "\"\\ufffd\\ufffd\\ufffd\""},            /* Overlong. */
        {"\xED\xA0\x80", "\"\\ufffd\\ufffd\\ufffd\""},            /* A surrogate. */
        {"\xF4\x90\x80\x80", "\"\\ufffd\\ufffd\\ufffd\\ufffd\""}, /* Above U+10FFFF. */
        {"\xE2\x28\xA1", "\"\\ufffd(\\ufffd\""},
    };

    for (size_t index = 0; index < sizeof rows / sizeof rows[0]; index++) {
        char buffer[128];
        struct strbuf text = strbuf_of(buffer, sizeof buffer);
        json_put_string(&(struct json){.text = &text}, nullptr, bytes_of_text(rows[index].value));
        CHECK_TEXT(buffer, rows[index].expected);
        CHECK(!text.is_truncated);
    }
}

TEST(json_put_string, escapes_nul_bytes)
{
    char buffer[32];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);

    json_put_string(&(struct json){.text = &text}, nullptr,
                    (struct bytes){(const uint8_t *)"a\0b", 3});

    CHECK_TEXT(buffer, "\"a\\u0000b\"");
}

TEST(json_put_string, leaves_out_a_string_that_does_not_fit)
{
    char buffer[12];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);

    strbuf_put(&text, "x:");
    json_put_string(&(struct json){.text = &text}, nullptr, bytes_of_text("123456789"));

    CHECK_TEXT(buffer, "x:");
    CHECK(text.is_truncated);
}

TEST(plural, agrees_with_the_count)
{
    CHECK_TEXT(plural(0, "replica").text, "0 replicas");
    CHECK_TEXT(plural(1, "replica").text, "1 replica");
    CHECK_TEXT(plural(1, "batch").text, "1 batch");
    CHECK_TEXT(plural(1024, "batch").text, "1,024 batches");
}
