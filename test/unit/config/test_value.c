/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests parsing and formatting of single values.
 */
#include "config/config_case.h"
#include "config/value.h"
#include "lib/case.h"

static struct config_case one;

static void check_shown(const char *path, const char *typed, const char *shown)
{
    char buffer[128];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    size_t index = 0;
    CHECK(config_find(one.target.table, bytes_of_text(path), &index));
    CHECK(config_parse_value(&one.target.table->keys[index], one.target.values, typed));
    config_put_value(&one.target.table->keys[index], one.target.values, &text);
    CHECK_TEXT(text.data, shown);
}

TEST(config_value, is_printed_as_json)
{
    config_case_init(&one);
    check_shown("storage.cache_config.max_size", "65536", "\"64KiB\"");
    check_shown("storage.cache_config.max_size", "65537", "\"65537B\"");
    check_shown("storage.cache_config.max_size", "3TiB", "\"3TiB\"");
    check_shown("storage.cache_config.max_size", "2048TiB", "\"2048TiB\"");
    check_shown("topics.defaults.retention_bytes", "0", "\"0B\"");
    check_shown("topics.defaults.retention_ms", "24h", "\"24h\"");
    check_shown("topics.defaults.retention_ms", "7", "\"7ms\"");
    check_shown("topics.defaults.retention_ms", "1500", "\"1500ms\"");
    check_shown("topics.defaults.retention_ms", "90000", "\"90s\"");
    check_shown("topics.defaults.retention_ms", "120s", "\"2m\"");
    check_shown("storage.shards", "007", "7");
    check_shown("storage.must_exist", "true", "true");
    check_shown("topics.defaults.sync", "os", "\"os\"");
    config_case_init_other(&one);
    check_shown("node.name", "a\"b", "\"a\\\"b\"");
}

static void set_bad_default(void *ctx)
{
    struct config_key key = *(const struct config_key *)ctx;
    key.default_number = 65;
    config_value_default(&key, &one.loaded.config);
}

/* CFG-1: an out-of-range default is a bug in keys.def. */
TEST(config_value, asserts_that_a_default_is_allowed)
{
    size_t index = 0;
    CHECK(config_find(config_table(), bytes_of_text("storage.shards"), &index));
    struct config_key key = config_table()->keys[index];
    EXPECT_ABORT(set_bad_default, &key);
}
