/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests environment and --set overrides: precedence, errors and ignored variables.
 */
#include "config/config_case.h"
#include "config/docgen.h"
#include "config/override.h"
#include "lib/case.h"

static struct config_case one;

static void check_origin(const char *path, const char *expected)
{
    char buffer[64];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    size_t index = 0;
    CHECK(config_find(one.target.table, bytes_of_text(path), &index));
    config_put_origin(&one.target, index, &text);
    CHECK_TEXT(text.data, expected);
}

TEST(config_override, takes_precedence_over_environment_and_file)
{
    static const char *const environment[] = {
        "HOME=/root", "PYRALOG_STORAGE_SHARDS=3", "PYRALOG_STORAGE_WAL_FILES_MAX=5",
        "PYRALOG_STORAGE_CACHE_CONFIG_MAX_SIZE=1MiB", nullptr};
    config_case_init(&one);
    config_case_read(&one, "{\"storage\": {\"shards\": 2, \"must_exist\": true}}");
    config_apply_environment(&one.target, environment, &one.problems);
    config_override(&one.target, "storage.wal.files_max=6", &one.problems);
    config_override(&one.target, "storage.wal.files_max=7", &one.problems);

    config_case_check(&one, nullptr);
    CHECK_INT(one.loaded.config.node.shards, 3);
    CHECK_INT(one.loaded.config.shard.wal_files_max, 7);
    CHECK_INT(one.loaded.config.node.cache_max_size, MIB);
    CHECK(one.loaded.config.node.must_exist);
    check_origin("storage.shards", "environment");
    check_origin("storage.wal.files_max", "--set");
    check_origin("storage.must_exist", "c.json:1:41");
    check_origin("storage.backend", "default");
}

/* The output of `config print`. */
TEST(config_put_values, shows_each_value_with_its_origin)
{
    static const char *const environment[] = {"PYRALOG_STORAGE_SHARDS=3", nullptr};
    static char buffer[16384];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    config_case_init(&one);
    config_case_read(&one, "{\"storage\": {\"backend\": \"posix\"}}");
    config_apply_environment(&one.target, environment, &one.problems);
    config_override(&one.target, "storage.must_exist=true", &one.problems);
    config_put_values(&one.target, &text);

    static const char some[] = "storage.backend = \"posix\"  (c.json:1:25)\n"
                               "storage.must_exist = true  (--set)\n"
                               "storage.shards = 3  (PYRALOG_STORAGE_SHARDS)\n"
                               "storage.pin_shards = false  (default)\n"
                               "storage.reserve_bytes = \"0B\"  (default)\n";
    CHECK(!text.is_truncated);
    CHECK(strstr(text.data, some) != nullptr);
}

/* Silently ignoring a misspelled variable would mislead the operator. */
TEST(config_apply_environment, rejects_invalid_and_unknown_variables)
{
    static const struct {
        const char *variable;
        const char *problem;
    } cases[] = {
        {"PYRALOG_STORAGE_SHARDS=", "PYRALOG_STORAGE_SHARDS: found ''; allowed: a whole number "
                                    "from 0 to 64"},
        {"PYRALOG_STORAGE_SHARDS=65", "PYRALOG_STORAGE_SHARDS: found '65'; allowed: a whole "
                                      "number from 0 to 64"},
        {"PYRALOG_STORAGE_MUST_EXIST=yes",
         "PYRALOG_STORAGE_MUST_EXIST: found 'yes'; allowed: true or false"},
        {"PYRALOG_STORAGE_SHRADS=1", "PYRALOG_STORAGE_SHRADS: unknown variable; did you mean "
                                     "'PYRALOG_STORAGE_SHARDS'?"},
        {"PYRALOG_TOPICS_X=1",
         "PYRALOG_TOPICS_X: unknown variable; docs/reference/configuration.md has all "
         "keys"},
        {"PYRALOG_MUTANT=none", nullptr},
        {"PYRALOG_STORAGE=1", nullptr},
        {"PYRALOG_STORAGE_SHARDS", nullptr},
        {"pyralog_storage_shards=1", nullptr},
        {"XPYRALOG_STORAGE_SHARDS=1", nullptr},
    };

    for (size_t index = 0; index < sizeof cases / sizeof *cases; index++) {
        const char *const environment[] = {cases[index].variable, nullptr};
        config_case_init(&one);
        config_apply_environment(&one.target, environment, &one.problems);
        config_case_check(&one, cases[index].problem);
        CHECK_INT(one.loaded.config.node.shards, 0);
    }
}

TEST(config_override, rejects_invalid_and_unknown_keys)
{
    static const struct {
        const char *assignment;
        const char *problem;
    } cases[] = {
        {"storage.shards", "--set: 'storage.shards' has no '='; allowed: key=value"},
        {"", "--set: '' has no '='; allowed: key=value"},
        {"storage.shards=x", "--set: storage.shards: found 'x'; allowed: a whole number from 0 to "
                             "64"},
        {"storage.shards= 1", "--set: storage.shards: found ' 1'; allowed: a whole number from 0 "
                              "to 64"},
        {"storage.shrads=1", "--set: storage.shrads: unknown key; did you mean 'storage.shards'?"},
        {"shards=1", "--set: shards: unknown key; did you mean 'storage.shards'?"},
        {"storage=1", "--set: storage: is a section, not a key; set one of its keys with "
                      "section.key=value"},
        {"xyz.key=1", "--set: xyz.key: unknown key; docs/reference/configuration.md has all keys"},
        {"=1", "--set: : unknown key; docs/reference/configuration.md has all keys"},
        {"topics.defaults.sync=\"os\"", "--set: topics.defaults.sync: found '\"os\"'; allowed: "
                                        "\"always\", \"batch\" or \"os\""},
        {"node.cluster_nodes=[1, 2]",
         "--set: node.cluster_nodes: found '[1, 2]'; allowed: up to 255 nodes with commas between, "
         "such as 1,2,3 or 1=a:9193,2=b:9193,3=c:9193, numbered from 1 to 255"},
    };

    for (size_t index = 0; index < sizeof cases / sizeof *cases; index++) {
        config_case_init(&one);
        config_override(&one.target, cases[index].assignment, &one.problems);
        config_case_check(&one, cases[index].problem);
        CHECK_INT(one.loaded.config.node.shards, 0);
    }
}

/* A suggestion would name groups.share_session_ms_min, which has the opposite effect. */
TEST(config_override, says_that_a_key_was_removed)
{
    static const char *const environment[] = {"PYRALOG_GROUPS_SHARE_SESSION_MS_MAX=9000", nullptr};

    config_case_init(&one);
    config_apply_environment(&one.target, environment, &one.problems);
    config_case_check(&one, "PYRALOG_GROUPS_SHARE_SESSION_MS_MAX: unknown variable; version 0.4.0 "
                            "removed it, so delete it");
    config_case_init(&one);
    config_override(&one.target, "groups.share_session_ms_max=9000", &one.problems);
    config_case_check(&one,
                      "--set: groups.share_session_ms_max: unknown key; version 0.4.0 removed "
                      "it, so delete it");
}
