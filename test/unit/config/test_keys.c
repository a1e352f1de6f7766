/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests each key's default, bounds and field, and that key names are unambiguous (config/keys.c).
 */
#include <stdio.h>

#include "pyralog.h"

#include "base/parse.h"
#include "config/config_case.h"
#include "config/override.h"
#include "config/value.h"
#include "lib/case.h"

/* An independent, hand-written description of a key. */
struct expected_key {
    const char *path;
    size_t offset;
    const char *initial; /* The default, as JSON. */
    const char *least;   /* Allowed. */
    const char *most;    /* Allowed, and not the default. */
    int64_t most_value;
    const char *below; /* Invalid value, or NULL if there is no short one. */
    const char *above; /* Likewise. */
};

#define AT(field)                   offsetof(struct config, field)
#define FLAG(initial, other, value) initial, "false", other, value, "1", "yes"

/* The numeric value of a string is its length; of a node list, its node count. */
#define LONG_TEXT "sixty-five-symbols-are-one-too-many-for-the-name-of-a-whole-cluster"

static const struct expected_key expected_keys[] = {
    {"node.node_id", AT(node.node_id), "1", "1", "255", 255, "0", "256"},
    {"node.data_dir", AT(node.data_dir), "\"pyralog-data\"", "a", "/var/lib/pyralog", 16, "",
     nullptr},
    {"node.cluster_nodes", AT(node.cluster_nodes), "[]", "", "1=a:1,2=[::1]:9193,255=c:3", 3, "0",
     "1,1"},
    {"node.prefer_configured_addresses", AT(node.prefer_configured_addresses),
     FLAG("false", "true", 1)},
    {"node.cluster_name", AT(node.cluster_name), "\"pyralog\"", "a", "west", 4, "", LONG_TEXT},
    {"node.rack", AT(node.rack), "\"\"", "", "r1", 2, nullptr, LONG_TEXT},
    {"node.deployment_file", AT(node.deployment_file), "\"\"", "", "a.json", 6, nullptr, nullptr},
    {"network.peer_address", AT(node.peer_address), "\"\"", "", "a:1", 3, nullptr, nullptr},
    {"network.client_address", AT(node.client_address), "\"\"", "", "a:1", 3, nullptr, nullptr},
    {"network.advertised_address", AT(node.advertised_address), "\"\"", "", "a:1", 3, nullptr,
     nullptr},
    {"network.kafka_address", AT(node.kafka_address), "\"\"", "", "a:1", 3, nullptr, nullptr},
    {"network.kafka_advertised_address", AT(node.kafka_advertised_address), "\"\"", "", "a:1", 3,
     nullptr, nullptr},
    {"network.kafka_listeners", AT(node.kafka_listeners), "[]", "", "[{},{},{},{},{},{},{}]", 7,
     "[{\"name\": \"a\"}, {\"port\": \"1\"}]", "[{},{},{},{},{},{},{},{}]"},
    {"network.http_address", AT(node.http_address), "\"\"", "", "a:1", 3, nullptr, nullptr},
    {"network.http_allowed_hosts", AT(node.http_allowed_hosts), "\"\"", "", "a,b", 3, nullptr,
     nullptr},
    {"network.allow_insecure", AT(node.allow_insecure), FLAG("false", "true", 1)},
    {"network.backend", AT(node.network_backend), "\"nng\"", "nng", "socket", 0, "", "tcp"},
    {"tls.cert_file", AT(node.tls_cert_file), "\"\"", "", "a.pem", 5, nullptr, nullptr},
    {"tls.key_file", AT(node.tls_key_file), "\"\"", "", "a.pem", 5, nullptr, nullptr},
    {"tls.ca_file", AT(node.tls_ca_file), "\"\"", "", "a.pem", 5, nullptr, nullptr},
    {"tls.require_client_cert", AT(node.tls_require_client_cert), FLAG("false", "true", 1)},
    {"auth.enabled", AT(node.auth_enabled), FLAG("false", "true", 1)},
    {"auth.super_users", AT(node.super_users), "\"admin\"", "", "a;b", 3, nullptr, nullptr},
    {"auth.admin_password_file", AT(node.admin_password_file), "\"\"", "", "a.txt", 5, nullptr,
     nullptr},
    {"auth.reauthenticate_ms", AT(node.reauthenticate_ms), "\"0ms\"", "0", "2147483647", INT32_MAX,
     "-1", "2147483648"},
    {"auth.oauth.jwks_url", AT(node.oauth_jwks_url), "\"\"", "", "ab", 2, nullptr, nullptr},
    {"auth.oauth.issuer", AT(node.oauth_issuer), "\"\"", "", "ab", 2, nullptr, nullptr},
    {"auth.oauth.audience", AT(node.oauth_audience), "\"\"", "", "ab", 2, nullptr, nullptr},
    {"auth.oauth.user_claim", AT(node.oauth_user_claim), "\"sub\"", "a", "ab", 2, "", nullptr},
    {"auth.oauth.ca_file", AT(node.oauth_ca_file), "\"\"", "", "ab", 2, nullptr, nullptr},
    {"schemas.registry_url", AT(node.registry_url), "\"\"", "", "http://a", 8, nullptr, nullptr},
    {"schemas.registry_login_file", AT(node.registry_login_file), "\"\"", "", "ab", 2, nullptr,
     nullptr},
    {"schemas.registry_ca_file", AT(node.registry_ca_file), "\"\"", "", "ab", 2, nullptr, nullptr},
    {"kafka.auto_create_topics", AT(node.auto_create_topics), FLAG("true", "false", 0)},
    {"kafka.default_partitions", AT(node.topic_partitions), "1", "1", "10000", 10000, "0", "10001"},
    {"kafka.delete_topics", AT(node.delete_topics), FLAG("true", "false", 0)},
    {"kafka.fetch_bytes_max", AT(node.fetch_bytes_max), "\"8MiB\"", "1KiB", "2147483647", INT32_MAX,
     "1023", "2GiB"},
    {"transactions.timeout_max_ms", AT(node.txn_timeout_max_ms), "\"1h\"", "1", "2147483647",
     INT32_MAX, "0", "2147483648"},
    {"groups.consumer_session_ms", AT(node.consumer_session_ms), "\"45s\"", "100", "30m", 1800000,
     "99", "1800001"},
    {"groups.consumer_heartbeat_ms", AT(node.consumer_heartbeat_ms), "\"5s\"", "50", "30m", 1800000,
     "49", "1800001"},
    {"groups.share_session_ms", AT(node.share_session_ms), "\"45s\"", "100", "30m", 1800000, "99",
     "1800001"},
    {"groups.share_heartbeat_ms", AT(node.share_heartbeat_ms), "\"5s\"", "50", "30m", 1800000, "49",
     "1800001"},
    {"groups.share_lock_ms", AT(node.share_lock_ms), "\"30s\"", "1000", "30m", 1800000, "999",
     "1800001"},
    {"groups.classic_session_ms_min", AT(node.classic_session_ms_min), "\"1s\"", "100",
     "2147483647", INT32_MAX, "99", "2147483648"},
    {"groups.classic_session_ms_max", AT(node.classic_session_ms_max), "\"30m\"", "100",
     "2147483647", INT32_MAX, "99", "2147483648"},
    {"groups.consumer_session_ms_min", AT(node.consumer_session_ms_min), "\"1s\"", "100", "1800000",
     1800000, "99", "1800001"},
    {"groups.consumer_heartbeat_ms_min", AT(node.consumer_heartbeat_ms_min), "\"50ms\"", "50",
     "30m", 1800000, "49", "31m"},
    {"groups.consumer_assignment_ms", AT(node.consumer_assignment_ms), "\"0ms\"", "0", "30m",
     1800000, "-1", "31m"},
    {"groups.share_session_ms_min", AT(node.share_session_ms_min), "\"1s\"", "100", "1800000",
     1800000, "99", "1800001"},
    {"groups.share_heartbeat_ms_min", AT(node.share_heartbeat_ms_min), "\"50ms\"", "50", "30m",
     1800000, "49", "31m"},
    {"groups.share_members_max", AT(node.share_members_max), "1024", "1", "1023", 1023, "0",
     "1025"},
    {"groups.share_assignment_ms", AT(node.share_assignment_ms), "\"0ms\"", "0", "30m", 1800000,
     "-1", "31m"},
    {"groups.share_deliveries_max", AT(node.share_deliveries_max), "5", "1", "25", 25, "0", "26"},
    {"groups.share_sessions_max", AT(node.share_sessions_max), "0", "0", "2147483647", INT32_MAX,
     "-1", "2147483648"},
    {"groups.classic_delay_ms", AT(node.classic_delay_ms), "\"200ms\"", "0", "30m", 1800000, "-1",
     "31m"},
    {"groups.offsets_retention_minutes", AT(node.offsets_retention_minutes), "10080", "1",
     "2147483647", INT32_MAX, "0", "2147483648"},
    {"groups.migration_policy", AT(node.migration_policy), "\"bidirectional\"", "upgrade",
     "disabled", 3, "never", "3"},
    {"groups.protocols", AT(node.group_protocols), "\"classic,consumer,share\"", "classic,share",
     "classic", 3, "share", "3"},
    {"limits.memory", AT(node.memory_bytes_max), "\"0B\"", "48MiB", "1024TiB", INT64_C(1) << 50,
     "50331647", "1125899906842625"},
    {"limits.disk", AT(node.disk_bytes_max), "\"0B\"", "64MiB", "1024TiB", INT64_C(1) << 50,
     "67108863", "1125899906842625"},
    {"limits.disk_policy", AT(node.disk_policy), "\"refuse\"", "refuse", "delete_oldest", 1,
     "delete", "1"},
    {"limits.connections", AT(node.connections_max), "16384", "1", "1000000", 1000000, "0",
     "1000001"},
    {"limits.connections_per_address", AT(node.host_connections_max), "0", "0", "1000000", 1000000,
     "-1", "1000001"},
    {"limits.handshakes_per_address", AT(node.host_handshake_rate), "10", "0", "1000000", 1000000,
     "-1", "1000001"},
    {"log.level", AT(node.log_level), "\"info\"", "debug", "error", 3, "", "fatal"},
    {"log.format", AT(node.log_format), "\"text\"", "text", "json", 1, "", "JSON"},
    {"log.file", AT(node.log_file), "\"\"", "", "a.log", 5, nullptr, nullptr},
    {"log.audit_file", AT(node.audit_file), "\"\"", "", "a.log", 5, nullptr, nullptr},
    {"tracing.slow_request_ms", AT(node.slow_request_ms), "\"100ms\"", "0", "60000", 60000, "-1",
     "60001"},
    {"tracing.otlp_url", AT(node.otlp_url), "\"\"", "", "http://a", 8, nullptr, nullptr},
    {"tracing.sample_one_in", AT(node.sample_one_in), "1000", "0", "4294967295", UINT32_MAX, "-1",
     "4294967296"},
    {"tracing.traces_per_s", AT(node.traces_per_s), "100", "1", "10000", 10000, "0", "10001"},
    {"profiling.directory", AT(node.profile_directory), "\"\"", "", "a", 1, nullptr, nullptr},
    {"profiling.url", AT(node.profile_url), "\"\"", "", "http://a", 8, nullptr, nullptr},
    {"profiling.hz", AT(node.profile_hz), "99", "1", "1000", 1000, "0", "1001"},
    {"profiling.overhead_max_ppm", AT(node.profile_overhead_max_ppm), "10000", "0", "1000000",
     1000000, "-1", "1000001"},
    {"profiling.interval_ms", AT(node.profile_interval_ms), "\"1m\"", "1000", "86400000", 86400000,
     "999", "86400001"},
    {"profiling.retention_ms", AT(node.profile_retention_ms), "\"168h\"", "0",
     "9223372036854775807", INT64_MAX, "-1", nullptr},
    {"storage.backend", AT(node.backend), "\"auto\"", "posix", "uring", PYR_BACKEND_URING, "",
     "aio"},
    {"storage.must_exist", AT(node.must_exist), FLAG("false", "true", 1)},
    {"storage.shards", AT(node.shards), "0", "0", "64", 64, "-1", "65"},
    {"storage.pin_shards", AT(node.pin_shards), FLAG("false", "true", 1)},
    {"storage.reserve_bytes", AT(node.reserve_bytes), "\"0B\"", "1048576", "1125899906842624",
     INT64_C(1125899906842624), "1048575", "1125899906842625"},
    {"storage.delete_grace_ms", AT(node.delete_grace_ms), "\"1h\"", "0", "31536000000",
     INT64_C(31536000000), "-1", "31536000001"},
    {"storage.accept_clock_step", AT(node.accept_clock_step), FLAG("false", "true", 1)},
    {"storage.cache_config.enabled", AT(node.cache_enabled), FLAG("true", "false", 0)},
    {"storage.cache_config.max_size", AT(node.cache_max_size), "\"0B\"", "64KiB", "1TiB",
     INT64_C(1) << 40, "65535", "9223372036854775808"},
    {"storage.cache_config.max_buffer_time_ms", AT(node.max_buffer_time_ms), "\"1s\"", "0",
     "4294967295", 4294967295, "-1", "4294967296"},
    {"storage.wal.dir", AT(node.wal_dir), "\"\"", "", "/wal", 4, nullptr, nullptr},
    {"storage.wal.file_bytes", AT(shard.wal_file_bytes), "\"64MiB\"", "64KiB", "1GiB", GIB, "61440",
     "1077936128"},
    {"storage.wal.files_max", AT(shard.wal_files_max), "16", "2", "1024", 1024, "1", "1025"},
    {"storage.wal.bypass_bytes", AT(shard.wal_bypass_bytes), "\"64KiB\"", "0", "16MiB", 16 << 20,
     "8191", "16777217"},
    {"storage.compaction.bytes_per_s", AT(node.compaction_bytes_per_s), "\"0B\"", "0", "1TiB",
     INT64_C(1) << 40, "1023", "1099511627777"},
    {"storage.scrub.bytes_per_s", AT(node.scrub_bytes_per_s), "\"4MiB\"", "0", "1TiB",
     INT64_C(1) << 40, "1023", "1025GiB"},
    {"storage.scrub.interval_ms", AT(node.scrub_interval_ms), "\"168h\"", "0ms", "31536000000ms",
     INT64_C(31536000000), "-1", "31536000001"},
    {"storage.accept_loss", AT(node.accept_loss), FLAG("false", "true", 1)},
    {"storage.remote.url", AT(node.remote_url), "\"\"", "", "s3://a", 6, nullptr, nullptr},
    {"storage.remote.endpoint", AT(node.remote_endpoint), "\"\"", "", "http://a", 8, nullptr,
     nullptr},
    {"storage.remote.region", AT(node.remote_region), "\"\"", "", "auto", 4, nullptr, nullptr},
    {"storage.remote.object_bytes", AT(node.remote_object_bytes), "\"16MiB\"", "4KiB", "128MiB",
     128 * MIB, "4095", "134217729"},
    {"storage.remote.upload_interval_ms", AT(node.remote_upload_interval_ms), "\"5m\"", "1ms",
     "31536000000ms", INT64_C(31536000000), "0", "31536000001"},
    {"storage.segment_config.use_mmap", AT(node.use_mmap), FLAG("false", "true", 1)},
    {"storage.segment_config.sync_on_write", AT(topic.sync_on_write), FLAG("false", "true", 1)},
    {"replication.quorum.replication_factor", AT(topic.replication_factor), "0", "0", "7", 7, "-1",
     "8"},
    {"replication.quorum.write_quorum", AT(topic.write_quorum), "0", "0", "7", 7, "-1", "8"},
    {"replication.quorum.read_quorum", AT(topic.read_quorum), "0", "0", "7", 7, "-1", "8"},
    {"replication.quorum.unclean_election", AT(topic.unclean_election), FLAG("false", "true", 1)},
    {"replication.election_timeout_ms", AT(node.election_timeout_ms), "\"250ms\"", "20", "60s",
     60000, "19", "60001"},
    {"replication.silence_timeout_ms", AT(node.silence_timeout_ms), "\"1500ms\"", "20", "60s",
     60000, "19", "60001"},
    {"replication.heartbeat_ms", AT(node.heartbeat_ms), "\"50ms\"", "1", "1m", 60000, "0", "60001"},
    {"replication.replace_after_ms", AT(node.replace_after_ms), "\"0ms\"", "0", "31536000000",
     INT64_C(31536000000), "-1", "31536000001"},
    {"replication.balance_leaders", AT(node.balance_leaders), FLAG("true", "false", 0)},
    {"topics.defaults.sync", AT(topic.sync), "\"always\"", "batch", "os", PYR_SYNC_OS, "none",
     "ALWAYS"},
    {"topics.defaults.sync_interval_ms", AT(topic.sync_interval_ms), "\"5ms\"", "1", "4294967295",
     4294967295, "0", "4294967296"},
    {"topics.defaults.cleanup_policy", AT(topic.cleanup_policy), "\"delete\"", "compact",
     "compact,delete", 2, "none", "delete,"},
    {"topics.defaults.min_compaction_lag_ms", AT(topic.min_compaction_lag_ms), "\"0ms\"", "0",
     "9223372036854775807", INT64_MAX, "-1", "9223372036854775808"},
    {"topics.defaults.max_compaction_lag_ms", AT(topic.max_compaction_lag_ms), "\"0ms\"", "0",
     "9223372036854775807", INT64_MAX, "-1", "9223372036854775808"},
    {"topics.defaults.delete_retention_ms", AT(topic.delete_retention_ms), "\"24h\"", "1",
     "9223372036854775807", INT64_MAX, "0", "9223372036854775808"},
    {"topics.defaults.min_cleanable_dirty_ratio", AT(topic.dirty_percent), "0.5", "0.01", "1", 100,
     "0", "1.01"},
    {"topics.defaults.compression_type", AT(topic.compression), "\"none\"", "producer", "zstd", 4,
     "brotli", "LZ4"},
    {"topics.defaults.max_message_bytes", AT(topic.max_message_bytes), "\"16MiB\"", "0",
     "2147483647", INT32_MAX, "-1", "2147483648"},
    {"topics.defaults.message_timestamp_type", AT(topic.timestamp_type), "\"CreateTime\"",
     "CreateTime", "LogAppendTime", 1, "Never", "createtime"},
    {"topics.defaults.min_insync_replicas", AT(topic.min_in_sync), "0", "0", "2147483647",
     INT32_MAX, "-1", "2147483648"},
    {"topics.defaults.segment_bytes", AT(topic.segment_bytes), "\"1GiB\"", "4KiB", "4GiB", 4 * GIB,
     "4095", "4294967297"},
    {"topics.defaults.segment_ms", AT(topic.segment_ms), "\"0ms\"", "0", "9223372036854775807",
     INT64_MAX, "-1", "9223372036854775808"},
    {"topics.defaults.retention_ms", AT(topic.retention_ms), "\"0ms\"", "-1", "9223372036854775807",
     INT64_MAX, "-2", "9223372036854775808"},
    {"topics.defaults.retention_bytes", AT(topic.retention_bytes), "\"0B\"", "-1",
     "9223372036854775807", INT64_MAX, "-2", "9223372036854775808"},
};

static struct config_case one;

/* Return the value of a field of the type of @key at @offset. */
static int64_t value_at(const struct config_key *key, size_t offset)
{
    const char *field = (const char *)&one.loaded.config + offset;
    if (key->type == CONFIG_TYPE_FLAG) {
        return *(const bool *)field ? 1 : 0;
    }
    if (key->type == CONFIG_TYPE_CHOICE) {
        return *(const uint32_t *)(const void *)field;
    }
    if (key->type == CONFIG_TYPE_TEXT) {
        return (int64_t)strlen(field);
    }
    if (key->type == CONFIG_TYPE_LISTENERS) {
        return (int64_t)((const struct config_listeners *)(const void *)field)->count;
    }
    if (key->type == CONFIG_TYPE_NODES) {
        return (int64_t)((const struct config_nodes *)(const void *)field)->count;
    }
    return *(const int64_t *)(const void *)field;
}

/* CFG-1. Also fails if a key is missing from the list above. */
TEST(config_keys, each_has_its_default_its_bounds_and_its_field)
{
    CHECK_INT(sizeof expected_keys / sizeof *expected_keys, CONFIG_KEY_COUNT);
    for (size_t index = 0; index < CONFIG_KEY_COUNT; index++) {
        const struct expected_key *expected = &expected_keys[index];
        const struct config_key *key = &config_table()->keys[index];
        char buffer[64];
        struct strbuf text = strbuf_of(buffer, sizeof buffer);
        config_case_init(&one);

        CHECK_TEXT(key->path, expected->path);
        config_put_value(key, one.target.values, &text);
        CHECK_TEXT(text.data, expected->initial);
        static struct config before;
        memcpy(&before, &one.loaded.config, sizeof before);
        CHECK(!expected->below || !config_parse_value(key, one.target.values, expected->below));
        CHECK(!expected->above || !config_parse_value(key, one.target.values, expected->above));
        CHECK_BYTES(&before, &one.loaded.config, sizeof before);
        CHECK(value_at(key, expected->offset) != expected->most_value);
        CHECK(config_parse_value(key, one.target.values, expected->least));
        CHECK(config_parse_value(key, one.target.values, expected->most));
        CHECK(value_at(key, expected->offset) == expected->most_value);
    }
}

/* CFG-2: a_b.c and a.b_c would share an environment variable, and a key cannot also be a
 * section. */
TEST(config_keys, are_unambiguous)
{
    const struct config_table *table = config_table();
    for (size_t left = 0; left < table->count; left++) {
        char left_buffer[CONFIG_PATH_BYTES_MAX * 2];
        struct strbuf left_text = strbuf_of(left_buffer, sizeof left_buffer);
        config_put_variable(&table->keys[left], &left_text);
        CHECK(strchr(table->keys[left].path, '.') != nullptr);
        CHECK(strlen(table->keys[left].path) < CONFIG_PATH_BYTES_MAX);
        CHECK(!config_is_section(table, bytes_of_text(table->keys[left].path)));
        for (size_t right = 0; right < left; right++) {
            char right_buffer[CONFIG_PATH_BYTES_MAX * 2];
            struct strbuf right_text = strbuf_of(right_buffer, sizeof right_buffer);
            config_put_variable(&table->keys[right], &right_text);
            CHECK(strcmp(left_text.data, right_text.data) != 0);
        }
    }
}

/* Check that the keys before @last that share the first @count bytes of @path are contiguous. */
static void check_contiguous(size_t last, const char *path, size_t count)
{
    bool has_left = false;
    for (size_t before = last; before > 0; before--) {
        bool is_in = strncmp(config_table()->keys[before - 1].path, path, count) == 0;
        CHECK(!(is_in && has_left));
        has_left = has_left || !is_in;
    }
}

/* A split section would appear twice in the schema. */
TEST(config_keys, are_grouped_by_section)
{
    for (size_t last = 0; last < CONFIG_KEY_COUNT; last++) {
        const char *path = config_table()->keys[last].path;
        for (const char *dot = strchr(path, '.'); dot; dot = strchr(dot + 1, '.')) {
            check_contiguous(last, path, (size_t)(dot - path) + 1);
        }
    }
}

TEST(config_keys, have_a_sentence_of_help)
{
    for (size_t index = 0; index < CONFIG_KEY_COUNT; index++) {
        const char *help = config_table()->keys[index].help;
        CHECK(help[0] >= 'A' && help[0] <= 'Z');
        CHECK(help[strlen(help) - 1] == '.');
    }
}

TEST(edit_distance, counts_insertions_deletions_and_substitutions)
{
    static const struct {
        const char *left;
        const char *right;
        size_t distance;
    } pairs[] = {{"", "", 0},        {"", "abc", 3},          {"abc", "", 3},
                 {"abc", "abc", 0},  {"abc", "abd", 1},       {"abc", "ac", 1},
                 {"abc", "xabc", 1}, {"shards", "shrads", 1}, {"kitten", "sitting", 3}};

    for (size_t index = 0; index < sizeof pairs / sizeof *pairs; index++) {
        CHECK_INT(
            edit_distance(bytes_of_text(pairs[index].left), bytes_of_text(pairs[index].right)),
            pairs[index].distance);
    }
}
