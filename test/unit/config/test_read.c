/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests parsing of valid and invalid files, including the position and text of each error
 * (config/read.c, config/document.c, config/errors.c).
 */
#include <stdio.h>

#include "pyralog.h"

#include "config/config_case.h"
#include "config/read.h"
#include "lib/case.h"

static struct config_case one;

/* -- Bad files -- */

struct bad_file {
    const char *text;
    const char *problem;
};

#define VALUE "expected a value: \"text\", 16, true, false, {...} or [...]"

static const struct bad_file bad_files[] = {
    /* Invalid JSON. */
    {"", "c.json:1:1: the file is empty; expected a JSON object"},
    {" \n\n ", "c.json:3:2: the file is empty; expected a JSON object"},
    {"// nothing", "c.json:1:11: the file is empty; expected a JSON object"},
    {"\xEF\xBB\xBF{}",
     "c.json:1:1: the file starts with a byte order mark (BOM); save it as UTF-8 without a BOM"},
    {"{\"a\": \"\xC3\x28\"}", "c.json:1:8: invalid UTF-8; save the file as UTF-8 text"},
    {"{\n  \"\xC0\xAF\": 1}", "c.json:2:4: invalid UTF-8; save the file as UTF-8 text"},
    {"{\"\xED\xA0\x80\": 1}", "c.json:1:3: invalid UTF-8; save the file as UTF-8 text"},
    {"{\"\xF4\x90\x80\x80\": 1}", "c.json:1:3: invalid UTF-8; save the file as UTF-8 text"},
    {"{\"\xE2\x82", "c.json:1:3: invalid UTF-8; save the file as UTF-8 text"},
    {"{} {}", "c.json:1:4: found '{'; expected nothing more, because the JSON document has ended"},
    {"{}\nmore",
     "c.json:2:1: found 'more'; expected nothing more, because the JSON document has ended"},
    {"{", "c.json:1:2: the file ends too early; expected a key in double quotes"},
    {"{\"storage\"", "c.json:1:11: the file ends too early; expected ':' after the key"},
    {"{\"storage\":", "c.json:1:12: the file ends too early; expected a value"},
    {"{\"storage\": {}", "c.json:1:15: the file ends too early; expected ',' or '}'"},
    {"[1", "c.json:1:3: the file ends too early; expected ',' or ']'"},
    {"{\"a\" 1}", "c.json:1:6: found '1'; expected ':' after the key"},
    {"{\"a\": 1 \"b\": 2}", "c.json:1:9: found '\"'; expected ',' or '}'"},
    {"{\"a\": 1,}", "c.json:1:9: trailing comma; remove it"},
    {"[1,]", "c.json:1:4: trailing comma; remove it"},
    {"{,}", "c.json:1:2: found ','; expected a key in double quotes"},
    {"{storage: 1}", "c.json:1:2: found 'storage'; expected a key in double quotes"},
    {"{'a': 1}", "c.json:1:2: found '''; expected a key in double quotes"},
    {"{\"a\": 'b'}", "c.json:1:7: found '''; " VALUE},
    {"{\"a\": }", "c.json:1:7: found '}'; " VALUE},
    {"{\"a\": True}", "c.json:1:7: found 'True'; " VALUE},
    {"{\"a\": 007}", "c.json:1:7: found '007'; " VALUE},
    {"{\"a\": +1}", "c.json:1:7: found '+1'; " VALUE},
    {"{\"a\": 1.}", "c.json:1:7: found '1.'; " VALUE},
    {"{\"a\": .5}", "c.json:1:7: found '.5'; " VALUE},
    {"{\"a\": 1e}", "c.json:1:7: found '1e'; " VALUE},
    {"{\"a\": 0x10}", "c.json:1:7: found '0x10'; " VALUE},
    {"{\"a\": NaN}", "c.json:1:7: found 'NaN'; " VALUE},
    {"{\"a\": 64MiB}", "c.json:1:7: found '64MiB'; " VALUE},
    {"{\"a\": -}", "c.json:1:7: found '-'; " VALUE},
    {"{\"a\": 123456789012345678901234567890123}",
     "c.json:1:7: the number is too long (maximum 32 characters)"},
    {"{\"a\": [1}", "c.json:1:9: found '}'; expected ',' or ']'"},
    {"{\"a\": \"b\n\"}", "c.json:1:7: the string has no closing quote on this line"},
    {"{\"a\": \"b", "c.json:1:7: the string has no closing quote on this line"},
    {"{\"a\": \"b\tc\"}", "c.json:1:9: a control character in a string; write \\uXXXX"},
    {"{\"a\": \"\\x\"}",
     "c.json:1:8: an unknown escape; allowed: \\\" \\\\ \\/ \\b \\f \\n \\r \\t \\uXXXX"},
    {"{\"a\": \"\\u12G4\"}", "c.json:1:8: \\u must be followed by 4 hexadecimal digits"},
    {"{\"a\": \"\\u0000\"}", "c.json:1:8: a string must not contain \\u0000 (NUL)"},
    {"{\"a\": \"\\uD800\"}",
     "c.json:1:8: unpaired UTF-16 surrogate escape; write the character itself"},
    {"{\"a\": \"\\uDC00\\uD800\"}",
     "c.json:1:8: unpaired UTF-16 surrogate escape; write the character itself"},
    {"{\n/* old */\n}", "c.json:2:1: '/*' comments are not supported; use // instead"},
    {"{} # end", "c.json:1:4: '#' comments are not supported; use // instead"},
    {"[[[[[[[[[1]]]]]]]]]", "c.json:1:9: objects and lists are nested more than 8 levels deep"},
    /* Not a configuration. */
    {"[]", "c.json:1:1: found a list; allowed: an object, {...}"},
    {" 12", "c.json:1:2: found 12; allowed: an object, {...}"},
    {"null", "c.json:1:1: found null; allowed: an object, {...}"},
    {"{\"storage\": 5}", "c.json:1:13: storage: found 5; allowed: an object, {...}"},
    {"{\"storage\": {\"wal\": [1]}}",
     "c.json:1:21: storage.wal: found a list; allowed: an object, {...}"},
    /* Keys. */
    {"{\"storge\": {\"shards\": 1}}", "c.json:1:2: storge: unknown key; did you mean 'storage'?"},
    {"{\"storage\": {\n  \"shrads\": 1}}",
     "c.json:2:3: storage.shrads: unknown key; did you mean 'storage.shards'?"},
    {"{\"storage\": {\"cache_config\": {\"max_szie\": 1}}}",
     "c.json:1:31: storage.cache_config.max_szie: unknown key; did you mean "
     "'storage.cache_config.max_size'?"},
    {"{\"write_quorum\": 2}", "c.json:1:2: write_quorum: unknown key; did you mean "
                              "'replication.quorum.write_quorum'?"},
    {"{\"xyz\": {\"a\": 1, \"b\": 2}}",
     "c.json:1:2: xyz: unknown key; docs/reference/configuration.md has all keys"},
    {"{\"storage.shards\": 1}", "c.json:1:2: storage.shards: unknown key; key names cannot contain "
                                "dots, use nested objects for 'storage.shards'"},
    {"{\"\": 1}", "c.json:1:2: unknown key; docs/reference/configuration.md has all keys"},
    {"{\"Storage\": {}}", "c.json:1:2: Storage: unknown key; did you mean 'storage'?"},
    {"{\"x\\ny\\u001b[1m\": 1}",
     "c.json:1:2: x?y?[1m: unknown key; docs/reference/configuration.md has all keys"},
    {"{\"storage\": {\"shards\": 1,\n \"shards\": 2}}",
     "c.json:2:2: storage.shards: duplicate key; first set on line 1"},
    {"{\"storage\": {\"shards\": 1},\n\n \"storage\": {\"must_exist\": true}}",
     "c.json:3:2: storage: duplicate key; first set on line 1"},
    {"{\"storage\": {\"shards\": 1, \"shar\\u0064s\": 2}}",
     "c.json:1:27: storage.shards: duplicate key; first set on line 1"},
    {"{\"groups\": {\"share_session_ms_max\": 9000}}",
     "c.json:1:13: groups.share_session_ms_max: unknown key; version 0.4.0 removed it, so delete "
     "it"},
    /* Values. */
    {"{\"storage\": {\"shards\": 65}}",
     "c.json:1:24: storage.shards: found 65; allowed: a whole number from 0 to 64"},
    {"{\"storage\": {\"shards\": -1}}",
     "c.json:1:24: storage.shards: found -1; allowed: a whole number from 0 to 64"},
    {"{\"storage\": {\"shards\": 1.5}}",
     "c.json:1:24: storage.shards: found 1.5; allowed: a whole number from 0 to 64"},
    {"{\"storage\": {\"shards\": 1e1}}",
     "c.json:1:24: storage.shards: found 1e1; allowed: a whole number from 0 to 64"},
    {"{\"storage\": {\"shards\": \"4\"}}",
     "c.json:1:24: storage.shards: found \"4\"; allowed: a whole number from 0 to 64"},
    {"{\"storage\": {\"shards\": null}}",
     "c.json:1:24: storage.shards: found null; allowed: a whole number from 0 to 64"},
    {"{\"storage\": {\"shards\": true}}",
     "c.json:1:24: storage.shards: found true; allowed: a whole number from 0 to 64"},
    {"{\"storage\": {\"shards\": {\"a\": 1}}}",
     "c.json:1:24: storage.shards: found an object; allowed: a whole number from 0 to 64"},
    {"{\"storage\": {\"shards\": 99999999999999999999}}",
     "c.json:1:24: storage.shards: found 99999999999999999999; allowed: a whole number from 0 to "
     "64"},
    {"{\"storage\": {\"must_exist\": 1}}",
     "c.json:1:28: storage.must_exist: found 1; allowed: true or false"},
    {"{\"storage\": {\"must_exist\": \"true\"}}",
     "c.json:1:28: storage.must_exist: found \"true\"; allowed: true or false"},
    {"{\"storage\": {\"backend\": \"aio\"}}",
     "c.json:1:25: storage.backend: found \"aio\"; allowed: \"auto\", \"posix\" or \"uring\""},
    {"{\"storage\": {\"backend\": 1}}",
     "c.json:1:25: storage.backend: found 1; allowed: \"auto\", \"posix\" or \"uring\""},
    {"{\"storage\": {\"wal\": {\"file_bytes\": 65537}}}",
     "c.json:1:36: storage.wal.file_bytes: found 65537; allowed: bytes, such as 4096 or \"64MiB\", "
     "from 64KiB to 1GiB in steps of 4KiB"},
    {"{\"storage\": {\"wal\": {\"file_bytes\": \"64Mb\"}}}",
     "c.json:1:36: storage.wal.file_bytes: found \"64Mb\"; allowed: bytes, such as 4096 or "
     "\"64MiB\", from 64KiB to 1GiB in steps of 4KiB"},
    {"{\"storage\": {\"scrub\": {\"bytes_per_s\": 5}}}",
     "c.json:1:39: storage.scrub.bytes_per_s: found 5; allowed: 0, or bytes, such as 4096 or "
     "\"64MiB\", from 1KiB to 1TiB"},
    {"{\"topics\": {\"defaults\": {\"sync_interval_ms\": \"500us\"}}}",
     "c.json:1:46: topics.defaults.sync_interval_ms: found \"500us\"; allowed: a time in "
     "milliseconds, such as 10 or \"10ms\", from 1ms to 4294967295ms"},
    {"{\"topics\": {\"defaults\": {\"sync_interval_ms\": \"1500us\"}}}",
     "c.json:1:46: topics.defaults.sync_interval_ms: found \"1500us\"; allowed: a time in "
     "milliseconds, such as 10 or \"10ms\", from 1ms to 4294967295ms"},
    {"{\"topics\": {\"defaults\": {\"sync_interval_ms\": \"5\"}}}",
     "c.json:1:46: topics.defaults.sync_interval_ms: found \"5\"; allowed: a time in "
     "milliseconds, such as 10 or \"10ms\", from 1ms to 4294967295ms"},
    {"{\"topics\": {\"defaults\": {\"retention_ms\": -5}}}",
     "c.json:1:42: topics.defaults.retention_ms: found -5; allowed: -1, or a time in milliseconds, "
     "such "
     "as 10 or \"10ms\", at least 0ms"},
};

/* CFG-5. */
TEST(config_read, reports_position_key_and_allowed_values)
{
    for (size_t index = 0; index < sizeof bad_files / sizeof *bad_files; index++) {
        config_case_init(&one);
        static struct config before;
        memcpy(&before, &one.loaded.config, sizeof before);
        config_case_read(&one, bad_files[index].text);

        CHECK_TEXT(one.problems.list[0].message, bad_files[index].problem);
        CHECK_INT(one.problems.count, 1);
        /* The first of two duplicate keys was applied. */
        one.loaded.config.node.shards = before.node.shards;
        CHECK_BYTES(&before, &one.loaded.config, sizeof before);
    }
}

TEST(config_read, counts_columns_in_characters)
{
    config_case_init(&one);
    config_case_read(&one, "{\"\xC3\xA4\xE2\x82\xAC\": 1, \"storage\": {\"shards\": 65}}");

    CHECK_INT(one.problems.count, 2);
    CHECK_TEXT(one.problems.list[1].message,
               "c.json:1:33: storage.shards: found 65; allowed: a whole number from 0 to 64");
}

/* A NUL would hide the rest of the file from C string functions. */
TEST(config_read, refuses_a_zero_byte)
{
    static const char text[] = "{}\n\0{\"storage\": 1}";
    config_case_init(&one);
    config_case_read_bytes(&one, (struct bytes){(const uint8_t *)text, sizeof text - 1});

    config_case_check(&one, "c.json:2:1: unexpected NUL byte; save the file as UTF-8 text");
}

/* CFG-4: at the limits, and one past them. */
TEST(config_read, enforces_its_limits)
{
    static char text[CONFIG_FILE_BYTES_MAX + 1];
    memset(text, ' ', sizeof text);
    text[0] = '{';
    text[1] = '}';
    config_case_init(&one);
    config_case_read_bytes(&one, (struct bytes){(const uint8_t *)text, sizeof text - 1});
    config_case_check(&one, nullptr);
    config_case_read_bytes(&one, (struct bytes){(const uint8_t *)text, sizeof text});
    config_case_check(&one, "c.json:1:1: the file is too large; allowed: 65536 bytes");

    /* A list at the value limit, then one past it. */
    memset(text, '1', sizeof text);
    text[0] = '[';
    const size_t end = (size_t)CONFIG_VALUES_MAX * 2;
    for (size_t at = 2; at < end; at += 2) {
        text[at] = ',';
    }
    config_case_init(&one);
    text[end - 2] = ']';
    config_case_read_bytes(&one, (struct bytes){(const uint8_t *)text, end - 1});
    config_case_check(&one, "c.json:1:1: found a list; allowed: an object, {...}");
    config_case_init(&one);
    text[end - 2] = ',';
    text[end] = ']';
    config_case_read_bytes(&one, (struct bytes){(const uint8_t *)text, end + 1});
    config_case_check(&one, "c.json:1:8192: the file has too many values (maximum 4096)");
}

/* CFG-3. */
TEST(config_read, reports_all_problems_and_keeps_a_bounded_number)
{
    static char text[CONFIG_FILE_BYTES_MAX];
    struct strbuf file = strbuf_of(text, sizeof text);
    strbuf_put(&file, "{");
    for (int number = 0; number < CONFIG_PROBLEMS_MAX + 5; number++) {
        strbuf_format(&file, "\"zzzzzzzzz%d\": %d,\n", number, number);
    }
    strbuf_put(&file, "\"storage\": {\"shards\": 65, \"must_exist\": true}}");
    config_case_init(&one);
    config_case_read(&one, text);

    CHECK_INT(one.problems.count, CONFIG_PROBLEMS_MAX + 6);
    CHECK_INT(config_problems_stored(&one.problems), CONFIG_PROBLEMS_MAX);
    CHECK_TEXT(
        one.problems.list[CONFIG_PROBLEMS_MAX - 1].message,
        "c.json:32:1: zzzzzzzzz31: unknown key; docs/reference/configuration.md has all keys");
    CHECK(one.loaded.config.node.must_exist);
    struct pyr_error error = {0};
    CHECK_INT(config_problems_result(&one.problems, &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message,
               "c.json:1:2: zzzzzzzzz0: unknown key; docs/reference/configuration.md has all "
               "keys (and 37 more)");
    one.problems.count = 1;
    CHECK_INT(config_problems_result(&one.problems, &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message,
               "c.json:1:2: zzzzzzzzz0: unknown key; docs/reference/configuration.md has all keys");
    one.problems.count = 0;
    CHECK_INT(config_problems_result(&one.problems, &error), PYR_OK);
}

/* Truncation must not split a UTF-8 character. */
TEST(config_read, truncates_long_values_in_errors)
{
    config_case_init(&one);
    config_case_read(&one, "{\"storage\": {\"backend\": \"0123456789012345678901234567890123456789"
                           "012345\xE2\x82\xAC more\"}}");

    config_case_check(&one, "c.json:1:25: storage.backend: found \"0123456789012345678901234567890"
                            "123456789012345...; allowed: \"auto\", \"posix\" or \"uring\"");
}

/* An overlong key must not be truncated into a known one. */
TEST(config_read, rejects_an_overlong_key)
{
    static char text[4 * CONFIG_PATH_BYTES_MAX];
    struct strbuf file = strbuf_of(text, sizeof text);
    strbuf_put(&file, "{\"storage\": {\"");
    for (int index = 0; index < 3 * CONFIG_PATH_BYTES_MAX; index++) {
        strbuf_put(&file, "a");
    }
    strbuf_put(&file, "\": 1}}");
    config_case_init(&one);
    config_case_read(&one, text);

    config_case_check(&one, "c.json:1:14: storage.aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa...: "
                            "unknown key; docs/reference/configuration.md has all keys");
}

/* -- Good files -- */

TEST(config_read, records_values_and_their_positions)
{
    config_case_init(&one);
    config_case_read(&one, "// of a test\r\n{\n"
                           "  \"storage\": { // its \"comments\": {\n"
                           "    \"wal\": {\"file_bytes\": \"1MiB\", \"files_max\": 3},\n"
                           "    \"backend\": \"\\u0070osix\"\n  },\n"
                           "\t\"topics\": {\"defaults\": {\"sync\": \"batch\", "
                           "\"sync_interval_ms\": \"2s\"}}\n}\n// end");

    config_case_check(&one, nullptr);
    CHECK_INT(one.loaded.config.shard.wal_file_bytes, MIB);
    CHECK_INT(one.loaded.config.shard.wal_files_max, 3);
    CHECK_INT(one.loaded.config.node.backend, PYR_BACKEND_POSIX);
    CHECK_INT(one.loaded.config.topic.sync, PYR_SYNC_BATCH);
    CHECK_INT(one.loaded.config.topic.sync_interval_ms, 2000);
    static const char *const origins[][2] = {
        {"storage.wal.file_bytes", "c.json:4:27"},
        {"storage.wal.files_max", "c.json:4:48"},
        {"storage.backend", "c.json:5:16"},
        {"topics.defaults.sync", "c.json:7:34"},
        {"storage.shards", "default"},
    };
    for (size_t index = 0; index < sizeof origins / sizeof *origins; index++) {
        char buffer[64];
        struct strbuf text = strbuf_of(buffer, sizeof buffer);
        size_t row = 0;
        CHECK(config_find(one.target.table, bytes_of_text(origins[index][0]), &row));
        config_put_origin(&one.target, row, &text);
        CHECK_TEXT(text.data, origins[index][1]);
    }
}

/* A double has 53 bits, and would make this 9007199254740992. */
TEST(config_read, does_not_round_numbers)
{
    config_case_init(&one);
    config_case_read(&one, "{\"topics\": {\"defaults\": {\"retention_bytes\": 9007199254740993, "
                           "\"retention_ms\": 9223372036854775807}}}");

    config_case_check(&one, nullptr);
    CHECK(one.loaded.config.topic.retention_bytes == INT64_C(9007199254740993));
    CHECK(one.loaded.config.topic.retention_ms == INT64_MAX);
}

TEST(config_read, accepts_empty_sections)
{
    config_case_init(&one);
    config_case_read(&one, "{\"storage\": {}, \"replication\": {\"quorum\": {}}}");

    config_case_check(&one, nullptr);
}

/* -- Texts and lists -- */

TEST(config_read, accepts_strings)
{
    config_case_init_other(&one);
    CHECK_TEXT(one.other.name, "one");
    config_case_read(&one, "{\"node\": {\"name\": \"\\u00e4\\ud83d\\ude00\"}}");

    config_case_check(&one, nullptr);
    CHECK_TEXT(one.other.name, "\xC3\xA4\xF0\x9F\x98\x80");
}

TEST(config_read, rejects_invalid_strings)
{
    static const struct bad_file files[] = {
        {"{\"node\": {\"name\": \"\"}}",
         "c.json:1:19: node.name: found \"\"; allowed: a text of 1 to 8 bytes"},
        {"{\"node\": {\"name\": \"123456789\"}}",
         "c.json:1:19: node.name: found \"123456789\"; allowed: a text of 1 to 8 bytes"},
        {"{\"node\": {\"name\": [\"a\"]}}",
         "c.json:1:19: node.name: found a list; allowed: a text of 1 to 8 bytes"},
    };
    for (size_t index = 0; index < sizeof files / sizeof *files; index++) {
        config_case_init_other(&one);
        config_case_read(&one, files[index].text);
        config_case_check(&one, files[index].problem);
        CHECK_TEXT(one.other.name, "one");
    }
}
