/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests extracting indexed fields from JSON, and their order-preserving encoding (KV-16).
 *
 * Covers kv/field.c.
 */
#include "base/prng.h"
#include "kv/entry.h"
#include "kv/field.h"
#include "lib/case.h"

static struct bytes bytes_of(const char *text)
{
    return (struct bytes){(const uint8_t *)text, strlen(text)};
}

/* Check that the field at @path in @json encodes like the bound @given, or is absent if @given is
 * NULL. */
static void expect(enum pyr_kv_index_kind kind,
                   const char *path,
                   const char *json,
                   const char *given)
{
    const struct kv_field field = {.kind = kind, .path = bytes_of(path)};
    uint8_t found[KV_FIELD_BYTES_MAX];
    uint8_t wanted[KV_FIELD_BYTES_MAX];
    size_t wanted_bytes = 0;
    size_t bytes = kv_field_extract(&field, bytes_of(json), found);
    if (given) {
        CHECK_INT(
            kv_field_encode_bound(&field, bytes_of(given), false, wanted, &wanted_bytes, nullptr),
            PYR_OK);
    }
    CHECK_INT(bytes, wanted_bytes);
    CHECK_BYTES(found, wanted, bytes);
}

TEST(kv_field, is_found_in_json)
{
    expect(PYR_KV_INDEX_TEXT, "a", "{\"a\": \"x\"}", "x");
    expect(PYR_KV_INDEX_TEXT, "a", " { \"b\" : [1, {\"a\": \"no\"}, \"]}\"] , \"a\":\"x\\\"y\" }",
           "x\"y");
    expect(PYR_KV_INDEX_TEXT, "b.a", "{\"a\": {\"a\": \"no\"}, \"b\": {\"c\": 1, \"a\": \"x\"}}",
           "x");
    expect(PYR_KV_INDEX_TEXT, "\xc3\xa9", "{\"\\u00e9\": \"\\ud83d\\ude00\\n\"}",
           "\xf0\x9f\x98\x80\n");
    expect(PYR_KV_INDEX_TEXT, "a", "{\"a\": \"\\ud83d\"}", "\xef\xbf\xbd");
    expect(PYR_KV_INDEX_TEXT, "a", "{\"a\": \"\"}", "");
    expect(PYR_KV_INDEX_NUMBER, "a", "{\"b\": -1, \"a\": 17.50}", "17.5");
    expect(PYR_KV_INDEX_NUMBER, "a", "{\"a\": 1.750e+1}", "17.5");
    expect(PYR_KV_INDEX_NUMBER, "a", "{\"a\": -0.0e9}", "0");

    static const char *const without[] = {
        "",
        "x",
        "{}",
        "[]",
        "{\"a\"",
        "{\"a\":",
        "{\"a\": ",
        "{\"b\": \"x",
        "{\"a\": {}",
        "{\"a\": null",
        "{\"aa\": 1}",
        "{\"b\": {\"a\": 1}}",
        "{\"a\": [",
        "{\"a\" 1}",
        "{\"b\\",
        "{\"a\": -",
        "{\"a\": tr",
        "\"a\": 1",
    };
    for (size_t index = 0; index < sizeof without / sizeof without[0]; index++) {
        expect(PYR_KV_INDEX_TEXT, "a", without[index], nullptr);
        expect(PYR_KV_INDEX_NUMBER, "a", without[index], nullptr);
    }
    expect(PYR_KV_INDEX_TEXT, "a", "{\"a\": 1}", nullptr);
    expect(PYR_KV_INDEX_NUMBER, "a", "{\"a\": \"1\"}", nullptr);
}

/* Check that the encodings of @given ascend, whatever byte is appended to them. */
static void expect_ascending(enum pyr_kv_index_kind kind, const struct bytes *given, size_t count)
{
    static const uint8_t suffixes[] = {0, 1, 0x7f, 0xff};
    const struct kv_field field = {.kind = kind, .path = bytes_of("a")};
    uint8_t keys[2][KV_FIELD_BYTES_MAX + 1];
    size_t bytes[2] = {0};
    for (size_t index = 0; index + 1 < count; index++) {
        for (size_t side = 0; side < 2; side++) {
            CHECK_INT(kv_field_encode_bound(&field, given[index + side], false, keys[side],
                                            &bytes[side], nullptr),
                      PYR_OK);
        }
        for (size_t pair = 0; pair < 16; pair++) {
            keys[0][bytes[0]] = suffixes[pair / 4];
            keys[1][bytes[1]] = suffixes[pair % 4];
            CHECK(kv_compare((struct bytes){keys[0], bytes[0] + 1},
                             (struct bytes){keys[1], bytes[1] + 1}) < 0);
        }
    }
}

/* KV-16. */
TEST(kv_field, encoding_preserves_order)
{
    static const char *const numbers[] = {
        "-1e300", "-12346", "-12345.6", "-12345", "-2",     "-1.5",   "-1.25",
        "-1",     "-0.01",  "-1e-300",  "0",      "1e-300", "0.0015", "0.01",
        "0.1",    "1",      "1.25",     "1.5",    "2",      "9.99",   "10",
        "100",    "12345",  "12346",    "1e20",   "1e21",   "2e300",  "1e3000",
    };
    static const struct bytes texts[] = {
        {(const uint8_t *)"", 0},         {(const uint8_t *)"\0", 1},
        {(const uint8_t *)"\0\0", 2},     {(const uint8_t *)"\0\1", 2},
        {(const uint8_t *)"\1", 1},       {(const uint8_t *)"a", 1},
        {(const uint8_t *)"a\0", 2},      {(const uint8_t *)"a\0b", 3},
        {(const uint8_t *)"a\1", 2},      {(const uint8_t *)"ab", 2},
        {(const uint8_t *)"b", 1},        {(const uint8_t *)"\xff", 1},
        {(const uint8_t *)"\xff\xff", 2},
    };
    struct bytes given[sizeof numbers / sizeof numbers[0]];
    for (size_t index = 0; index < sizeof numbers / sizeof numbers[0]; index++) {
        given[index] = bytes_of(numbers[index]);
    }
    expect_ascending(PYR_KV_INDEX_NUMBER, given, sizeof numbers / sizeof numbers[0]);
    expect_ascending(PYR_KV_INDEX_TEXT, texts, sizeof texts / sizeof texts[0]);
}

TEST(kv_field, rejects_bad_numbers_and_truncates_long_text)
{
    struct kv_field field = {.kind = PYR_KV_INDEX_NUMBER, .path = bytes_of("a")};
    static const char *const invalid[] = {"", "-", "one", "1x", "1e", ".5", "1e99999", "1 "};
    uint8_t out[KV_FIELD_BYTES_MAX];
    size_t bytes = 0;
    for (size_t index = 0; index < sizeof invalid / sizeof invalid[0]; index++) {
        CHECK_INT(
            kv_field_encode_bound(&field, bytes_of(invalid[index]), false, out, &bytes, nullptr),
            PYR_ERR_INVALID);
    }
    CHECK_INT(kv_field_encode_bound(&field, bytes_of("1"), true, out, &bytes, nullptr),
              PYR_ERR_INVALID);

    static uint8_t zeros[2 * KV_TEXT_BYTES_MAX];
    field.kind = PYR_KV_INDEX_TEXT;
    CHECK_INT(kv_field_encode_bound(&field, (struct bytes){zeros, sizeof zeros}, false, out, &bytes,
                                    nullptr),
              PYR_OK);
    CHECK_INT(bytes, KV_FIELD_BYTES_MAX);
    field = (struct kv_field){.kind = PYR_KV_INDEX_BYTES, .first = 3, .bytes = 2};
    CHECK_INT(kv_field_extract(&field, bytes_of("abcd"), out), 0);
    CHECK_INT(kv_field_extract(&field, bytes_of("abcde"), out), 2);
    CHECK_BYTES(out, "de", 2);
    field.first = SIZE_MAX;
    CHECK_INT(kv_field_extract(&field, bytes_of("abcde"), out), 0);
}

TEST(kv_field, parses_random_bytes_safely)
{
    static const char alphabet[] = "{}[]\":,\\ua0-.e1 ";
    struct prng prng = prng_of(case_seed(1), 0);
    uint8_t out[KV_FIELD_BYTES_MAX];
    for (uint64_t turn = 0; turn < case_scale(20000); turn++) {
        size_t count = (size_t)prng_below(&prng, 40);
        /* Trimmed to the exact size below, so that ASan detects overreads. */
        uint8_t *value = malloc(count + 1);
        for (size_t index = 0; index < count; index++) {
            value[index] = (uint8_t)alphabet[prng_below(&prng, sizeof alphabet - 1)];
        }
        const struct kv_field field = {.kind =
                                           turn % 2 == 0 ? PYR_KV_INDEX_TEXT : PYR_KV_INDEX_NUMBER,
                                       .path = bytes_of("a")};
        value = realloc(value, count > 0 ? count : 1);
        CHECK(kv_field_extract(&field, (struct bytes){value, count}, out) <= sizeof out);
        free(value);
    }
}
