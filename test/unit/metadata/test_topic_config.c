/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of topic configurations (metadata/topic_settings.c), through the controller's operations.
 * Also covers wire/topic_config.c, wire/topic_row.c and record/table_indexes.c.
 * test/cluster/test_topic_settings.py covers the front ends, with admin/topic_json.c.
 */
#include <stdio.h>

#include "base/strbuf.h"
#include "lib/case.h"
#include "metadata/decommission.h"
#include "metadata/inheritance.h"
#include "metadata_case.h"
#include "record/partitioner.h"
#include "wire/topic_row.h"

struct config_case {
    struct fixture *fixture;
    struct controller_ctx ctx;
    enum request_part rejected;
    struct pyr_error error;
    struct cluster_topic topic;
};

static struct wire_config_change set(const char *name, const char *value)
{
    return (struct wire_config_change){bytes_of_text(name), bytes_of_text(value),
                                       TOPIC_CONFIG_ACTION_SET};
}

static struct wire_config_change with(enum topic_config_action action,
                                      const char *name,
                                      const char *value)
{
    return (struct wire_config_change){bytes_of_text(name), bytes_of_text(value), action};
}

static struct wire_config_change unset(const char *name)
{
    return with(TOPIC_CONFIG_ACTION_DELETE, name, "");
}

static void case_begin(struct config_case *test)
{
    *test = (struct config_case){.fixture = fixture_create(1, 5, 0)};
    test->ctx = fixture_controller_ctx(test->fixture);
    test->ctx.ret_rejected = &test->rejected;
}

static void set_default(struct config_case *test, enum topic_config key, int64_t number)
{
    test->ctx.defaults.is_set[key] = true;
    test->ctx.defaults.numbers[key] = number;
}

/* Commit @result, and read the topic back from its encoded record. */
static void commit(struct config_case *test, const struct controller_result *result)
{
    CHECK(fixture_commit(test->fixture, result));
    CHECK(metadata_image_topic(test->fixture->meta, &result->topic.id, &test->topic));
}

static enum pyr_err create(struct config_case *test, struct cluster_create_request creation)
{
    struct controller_result result;
    creation.name = creation.name ? creation.name : "orders";
    test->rejected = REQUEST_PART_NONE;
    enum pyr_err err = cluster_topic_create(&test->ctx, &creation, &result, &test->error);
    if (err == PYR_OK) {
        commit(test, &result);
    }
    return err;
}

static enum pyr_err alter(struct config_case *test, struct cluster_alter_request alteration)
{
    struct controller_result result;
    alteration.selector.topic = test->topic.id;
    test->rejected = REQUEST_PART_NONE;
    enum pyr_err err = cluster_topic_alter(&test->ctx, &alteration, &result, &test->error);
    if (err == PYR_OK) {
        commit(test, &result);
    }
    return err;
}

static enum pyr_err change(struct config_case *test, struct wire_config_change item)
{
    return alter(test, (struct cluster_alter_request){.configs = {&item, 1, false}});
}

#define CHECK_VALUE(test, key, expected) \
    CHECK_TEXT(topic_config_value(&(test)->topic, TOPIC_CONFIG_##key).text, expected)

/* A tool that reads all values and writes them back must succeed and change nothing. */
TEST(topic_config, accepts_the_values_that_it_reports)
{
    struct config_case test;
    static struct topic_config_value values[TOPIC_CONFIG_COUNT];
    struct wire_config_change items[TOPIC_CONFIG_COUNT];
    case_begin(&test);
    CHECK_INT(create(&test, (struct cluster_create_request){0}), PYR_OK);
    CHECK_INT(test.topic.overrides.bytes, 0);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct topic_config_info *info = topic_config_info(key);
        values[key] = topic_config_value(&test.topic, key);
        CHECK_TEXT(values[key].text, info->standard ? info->standard : "2");
        items[key] = set(info->name, values[key].text);
    }
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_MAX_MESSAGE_BYTES), BATCH_BYTES_MAX);

    struct cluster_alter_request all = {.configs = {items, TOPIC_CONFIG_COUNT, true}};
    CHECK_INT(alter(&test, all), PYR_OK);

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        CHECK_TEXT(topic_config_value(&test.topic, key).text, values[key].text);
        CHECK_INT(topic_config_override(&test.topic, key) != nullptr,
                  !topic_config_info(key)->is_internal);
    }
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_RETENTION_MS), 0);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_SEGMENT_MS), 0);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_MAX_COMPACTION_LAG_MS), 0);
    CHECK_INT(test.topic.initial_rules.voter_count, 0);
    all.configs.count = 0;
    CHECK_INT(alter(&test, all), PYR_OK);
    CHECK_INT(test.topic.overrides.bytes, 2); /* The empty pyralog.migration.source stays. */
    fixture_destroy(test.fixture);
}

TEST(topic_config, a_table_is_compacted_and_keeps_its_keys_in_place)
{
    struct config_case test;
    case_begin(&test);
    CHECK_INT(create(&test, (struct cluster_create_request){0}), PYR_OK);
    CHECK_INT(change(&test, set("pyralog.table", "true")), PYR_ERR_INVALID);
    CHECK_INT(change(&test, set("cleanup.policy", "compact")), PYR_OK);
    CHECK_INT(change(&test, set("pyralog.table.partitioner", "crc32")), PYR_OK);
    CHECK_VALUE(&test, TABLE, "false");
    CHECK_INT(change(&test, set("pyralog.table", "true")), PYR_OK);
    CHECK_INT(change(&test, set("pyralog.table.memory.bytes", "4096")), PYR_OK);

    const struct cluster_alter_request growth = {.partition_count = 2};
    CHECK_INT(alter(&test, growth), PYR_ERR_UNSUPPORTED);
    CHECK_INT(change(&test, unset("pyralog.table.partitioner")), PYR_ERR_INVALID);
    CHECK_INT(change(&test, set("cleanup.policy", "compact,delete")), PYR_ERR_INVALID);
    CHECK_VALUE(&test, TABLE, "true");
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_TABLE_PARTITIONER), PARTITIONER_CRC32);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_TABLE_MEMORY), 4096);

    CHECK_INT(change(&test, unset("pyralog.table")), PYR_OK);
    CHECK_INT(alter(&test, growth), PYR_OK);
    fixture_destroy(test.fixture);
}

TEST(topic_config, validates_the_indexes_of_a_table)
{
    static const char *const malformed[] = {
        "a",
        "a:",
        ":text",
        "a b:text",
        "a:float",
        "a:bytes",
        "a:bytes:0",
        "a:bytes:0:0",
        "a:bytes:-1:1",
        "a:bytes:0:1025",
        "a:bytes:0:1:2",
        ",a:text",
        "a:text,a:number",
        "a:text,b:text,c:text,d:text,e:text,f:text,g:text,h:text,i:text"};
    const char *valid = "city:text:customer.shipping_address.city, age:number,head:bytes:2:8";
    struct config_case test;
    struct table_indexes indexes;
    case_begin(&test);
    CHECK_INT(create(&test, (struct cluster_create_request){0}), PYR_OK);
    for (size_t index = 0; index < sizeof malformed / sizeof *malformed; index++) {
        CHECK_INT(change(&test, set("pyralog.table.indexes", malformed[index])), PYR_ERR_INVALID);
    }

    CHECK_INT(change(&test, set("pyralog.table.indexes", valid)), PYR_OK);

    const char *stored = topic_config_override(&test.topic, TOPIC_CONFIG_TABLE_INDEXES);
    CHECK_INT(table_indexes_parse(bytes_of_text(stored), &indexes, nullptr), PYR_OK);
    CHECK_INT(indexes.count, 3);
    CHECK_TEXT(indexes.items[0].name, "city");
    CHECK_TEXT(indexes.items[0].field, "customer.shipping_address.city");
    CHECK_INT(indexes.items[1].kind, PYR_KV_INDEX_NUMBER);
    CHECK_TEXT(indexes.items[1].field, "age");
    CHECK(indexes.items[2].first == 2 && indexes.items[2].bytes == 8);
    fixture_destroy(test.fixture);
}

/* Kafka's 0 is a real limit, while a setting of 0 means no limit or the default. */
TEST(topic_config, converts_values_to_settings)
{
    const struct wire_config_change items[] = {set("cleanup.policy", "delete, compact"),
                                               set("retention.ms", "0"),
                                               set("retention.bytes", "0"),
                                               set("segment.bytes", " 8192 "),
                                               set("segment.ms", "7"),
                                               set("min.compaction.lag.ms", "8"),
                                               set("max.compaction.lag.ms", "9"),
                                               set("delete.retention.ms", "0"),
                                               set("min.cleanable.dirty.ratio", "1e-3"),
                                               set("compression.type", "lz4"),
                                               set("pyralog.sync", "batch"),
                                               set("preallocate", "TRUE")};
    struct config_case test;
    case_begin(&test);

    CHECK_INT(create(&test, (struct cluster_create_request){.configs = {items, 12, false}}),
              PYR_OK);

    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_CLEANUP), TOPIC_CLEANUP_COMPACT_DELETE);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_RETENTION_MS), 1);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_RETENTION_BYTES), 1);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_SEGMENT_BYTES), 8192);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_SEGMENT_MS), 7);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_MIN_COMPACTION_LAG_MS), 8);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_MAX_COMPACTION_LAG_MS), 9);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_DELETE_RETENTION_MS), 1);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_DIRTY_RATIO), 1);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_COMPRESSION), BATCH_CODEC_LZ4);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_SYNC), PARTITION_POLICY_BATCH);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_SYNC_INTERVAL_MS),
              SYNC_INTERVAL_MS_DEFAULT);
    CHECK_VALUE(&test, CLEANUP, "delete,compact");
    CHECK_VALUE(&test, RETENTION_MS, "0");
    CHECK_VALUE(&test, PREALLOCATE, "true");
    CHECK_INT(change(&test, set("min.cleanable.dirty.ratio", "0.29")), PYR_OK);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_DIRTY_RATIO), 29);
    CHECK_INT(change(&test, set("compression.type", "uncompressed")), PYR_OK);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_COMPRESSION), BATCH_CODEC_NONE);
    fixture_destroy(test.fixture);
}

TEST(topic_config, explains_invalid_values)
{
    static const char *const cases[][3] = {
        {"retention.mss", "1", "unknown topic configuration 'retention.mss'"},
        {"retention.ms", "-2", "invalid retention.ms: '-2' is below -1"},
        {"segment.bytes", "100", "invalid segment.bytes: '100' is below 4096"},
        {"cleanup.policy", "compact,x",
         "invalid cleanup.policy: 'compact,x' is not a list of delete|compact"},
        {"preallocate", "yes", "invalid preallocate: 'yes' is not one of false|true"},
        {"min.cleanable.dirty.ratio", "nan",
         "invalid min.cleanable.dirty.ratio: 'nan' is not a number from 0 to 1"},
        {"leader.replication.throttled.replicas", "all",
         "invalid leader.replication.throttled.replicas: 'all' is not '*' or a list of "
         "partition:node pairs"},
        {"pyralog.write.quorum", "4",
         "pyralog.write.quorum (4) must not exceed the replication factor (3); set a lower write "
         "quorum in the same request"},
    };
    struct config_case test;
    case_begin(&test);
    CHECK_INT(create(&test, (struct cluster_create_request){0}), PYR_OK);
    for (size_t index = 0; index < sizeof cases / sizeof *cases; index++) {
        CHECK_INT(change(&test, set(cases[index][0], cases[index][1])), PYR_ERR_INVALID);
        CHECK_TEXT(test.error.message + strlen("topic 'orders': "), cases[index][2]);
        CHECK_INT(test.rejected, REQUEST_PART_CONFIG);
    }
    CHECK_INT(change(&test, with(TOPIC_CONFIG_ACTION_APPEND, "retention.ms", "1")),
              PYR_ERR_INVALID);
    CHECK_INT(change(&test, unset("added.in.a.later.kafka")), PYR_OK);
    const struct wire_config_change nul = {bytes_of_text("retention.ms"),
                                           {(const uint8_t *)"1\0002", 3},
                                           TOPIC_CONFIG_ACTION_SET};
    CHECK_INT(change(&test, nul), PYR_ERR_INVALID);
    fixture_destroy(test.fixture);
}

/* As in Kafka, a retention limit is kept but has no effect while the policy lacks `delete`. */
TEST(topic_config, applies_retention_only_with_the_delete_policy)
{
    struct config_case test;
    case_begin(&test);
    set_default(&test, TOPIC_CONFIG_RETENTION_BYTES, 5000);
    const struct wire_config_change items[] = {set("retention.ms", "1000"),
                                               set("cleanup.policy", "compact")};
    CHECK_INT(create(&test, (struct cluster_create_request){.configs = {items, 2, false}}), PYR_OK);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_RETENTION_MS) +
                  topic_config_number(&test.topic, TOPIC_CONFIG_RETENTION_BYTES),
              0);
    CHECK_VALUE(&test, RETENTION_MS, "1000");

    CHECK_INT(change(&test, with(TOPIC_CONFIG_ACTION_APPEND, "cleanup.policy", "delete,compact")),
              PYR_OK);
    CHECK_VALUE(&test, CLEANUP, "compact,delete");
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_RETENTION_MS), 1000);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_RETENTION_BYTES), 5000);

    CHECK_INT(change(&test, with(TOPIC_CONFIG_ACTION_SUBTRACT, "cleanup.policy", "delete,compact")),
              PYR_OK);
    CHECK_VALUE(&test, CLEANUP, "");
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_CLEANUP), TOPIC_CLEANUP_DELETE);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_RETENTION_MS), 0);

    CHECK_INT(change(&test, unset("cleanup.policy")), PYR_OK);
    CHECK_INT(topic_config_number(&test.topic, TOPIC_CONFIG_RETENTION_MS), 1000);
    fixture_destroy(test.fixture);
}

/* Checks TCF-2. */
TEST(topic_config, derives_the_write_quorum)
{
    static const struct {
        const char *name;
        const char *value; /* NULL deletes the override. */
        int32_t write_quorum;
    } steps[] = {
        {"min.insync.replicas", "1", 2},  {"min.insync.replicas", "3", 2},
        {"min.insync.replicas", "9", 2},  {"retention.ms", "5", 2},
        {"min.insync.replicas", "1", 2},  {"pyralog.write.quorum", "1", 1},
        {"min.insync.replicas", "2", 0},  {"pyralog.write.quorum", nullptr, 2},
        {"pyralog.write.quorum", "3", 3}, {"min.insync.replicas", nullptr, 3},
    };
    struct config_case test;
    case_begin(&test);
    CHECK_INT(create(&test, (struct cluster_create_request){0}), PYR_OK);
    for (size_t index = 0; index < sizeof steps / sizeof *steps; index++) {
        const char *name = steps[index].name;
        enum pyr_err err =
            change(&test, steps[index].value ? set(name, steps[index].value) : unset(name));
        CHECK_INT(err == PYR_OK ? test.topic.rules.write_quorum : 0, steps[index].write_quorum);
    }
    CHECK_INT(test.topic.initial_rules.write_quorum, 2);

    CHECK_INT(change(&test, unset("pyralog.write.quorum")), PYR_OK);
    CHECK_INT(change(&test, set("min.insync.replicas", "4")), PYR_OK);
    CHECK_INT(alter(&test, (struct cluster_alter_request){.replication_factor = 5}), PYR_OK);
    CHECK_INT(test.topic.rules.write_quorum, 3);
    CHECK_INT(topic_config_quorum_min(&test.topic), 4);
    CHECK(!topic_config_override(&test.topic, TOPIC_CONFIG_WRITE_QUORUM));
    fixture_destroy(test.fixture);
}

/* Move partition 0 to the first @count nodes. */
static enum pyr_err resize(struct config_case *test, int32_t count)
{
    const struct cluster_reassignment move = {.log = cluster_log_id(&test->topic.id, 0),
                                              .nodes = {{1}, {2}, {3}, {4}, {5}},
                                              .node_count = count,
                                              .may_resize = true};
    struct cluster_partition partition = {0};
    struct controller_result result;
    CHECK(metadata_image_partition_by_log(test->fixture->meta, &move.log, &partition));
    TRY(cluster_partition_reassign(&test->ctx, &move, partition.reassignments, &result, nullptr));
    commit(test, &result);
    return PYR_OK;
}

#define CHECK_REFUSED(test, item, text) \
    CHECK(change(test, item) == PYR_ERR_INVALID && strstr((test)->error.message, text))

TEST(topic_config, turns_tiering_on_and_off)
{
    static struct config_case test;
    const struct wire_config_change on = set("remote.storage.enable", "true");
    case_begin(&test);
    CHECK_INT(create(&test, (struct cluster_create_request){0}), PYR_OK);
    CHECK_REFUSED(&test, on, "storage.remote.url");
    test.ctx.has_store = true;
    CHECK_INT(change(&test, on), PYR_OK);
    CHECK_INT(change(&test, set("pyralog.remote.phase", "2")), PYR_OK);
    CHECK_INT(change(&test, set("pyralog.migration.source", "kafka")), PYR_OK);
    CHECK_INT(alter(&test, (struct cluster_alter_request){.configs = {&on, 1, true}}), PYR_OK);
    CHECK_VALUE(&test, MIGRATION_SOURCE, "kafka");
    CHECK_VALUE(&test, TIER_PHASE, "1");

    CHECK_REFUSED(&test, set("cleanup.policy", "compact,delete"), "stay local");
    CHECK_INT(change(&test, set("local.retention.ms", "10")), PYR_OK);
    CHECK_REFUSED(&test, set("retention.ms", "9"), "must not exceed");
    CHECK_REFUSED(&test, unset("remote.storage.enable"), "delete.on.disable");
    CHECK_INT(change(&test, set("remote.log.delete.on.disable", "true")), PYR_OK);
    CHECK_INT(change(&test, unset("remote.storage.enable")), PYR_OK);
    CHECK_VALUE(&test, TIER_PHASE, "2");
    fixture_destroy(test.fixture);
}

TEST(topic_config, attaches_a_topic_once_and_keeps_its_tombstone)
{
    static const char *const invalid[] = {"x", "000000000000000000000000:2:0:1",
                                          "ab0000000000000000000000:0:0:1",
                                          "ab0000000000000000000000:2:0:2"};
    static struct config_case test;
    static struct controller_result result;
    struct wire_config_change items[2] = {set("remote.storage.enable", "true")};
    const struct cluster_create_request creation = {.configs = {items, 2, false}};
    const struct cluster_topic_selector selector = {.name = "orders"};
    case_begin(&test);
    test.ctx.has_store = true;
    for (size_t index = 0; index < COUNT_OF(invalid); index++) {
        items[1] = set("pyralog.remote.source", invalid[index]);
        CHECK_INT(create(&test, creation), PYR_ERR_INVALID);
    }
    items[1] = set("pyralog.remote.source", "ab0000000000000000000000:2:0:1");
    CHECK_INT(create(&test, creation), PYR_OK);
    CHECK_INT(change(&test, unset("pyralog.remote.source")), PYR_OK);
    CHECK(test.topic.id.value[0] == 0xab && topic_source(&test.topic).generation == 2);

    CHECK_INT(cluster_topic_delete(&test.ctx, &selector, &result, nullptr), PYR_OK);
    for (int step = 0; step < 2; step++) {
        commit(&test, &result);
        CHECK_INT(create(&test, creation), PYR_ERR_EXISTS);
        test.ctx.now_ms += 2 * CLUSTER_TOMBSTONE_MS;
        CHECK_INT(cluster_purge_expired_topics(&test.ctx, 0, &result, nullptr), PYR_OK);
    }
    CHECK(result.batch.count == 0 && topic_state(&test.topic) == CLUSTER_TOPIC_PURGING);
    fixture_destroy(test.fixture);
}

TEST(topic_config, holds_for_resized_partitions)
{
    static struct config_case test;
    static struct controller_result result;
    const struct cluster_alter_request same = {.replication_factor = 3, .is_native = true};
    const struct cluster_alter_request shrink_all = {
        .replication_factor = 1,
        .assignment = {.nodes = (struct node_id[]){{1}, {2}},
                       .partition_count = 2,
                       .replica_count = 1}};
    case_begin(&test);
    CHECK_INT(create(&test, (struct cluster_create_request){.partition_count = 2}), PYR_OK);

    CHECK_INT(change(&test, set("min.insync.replicas", "2")), PYR_OK);
    CHECK_INT(resize(&test, 1), PYR_ERR_INVALID);
    CHECK_INT(alter(&test, shrink_all), PYR_ERR_INVALID);
    CHECK(strstr(test.error.message, "min.insync.replicas=2 cannot be met with 1 replica"));
    CHECK_INT(resize(&test, 2), PYR_OK);
    CHECK_INT(change(&test, set("min.insync.replicas", "3")), PYR_ERR_INVALID);
    CHECK_INT(resize(&test, 5), PYR_OK);
    CHECK_INT(
        cluster_node_decommission(&test.ctx, (struct node_id){5}, false, &result, &test.error),
        PYR_ERR_CONDITION);
    CHECK(strstr(test.error.message, "partition 'orders-0' has 5 replicas"));

    CHECK_INT(change(&test, set("pyralog.write.quorum", "3")), PYR_ERR_INVALID);
    CHECK_INT(alter(&test, same), PYR_OK);
    CHECK_INT(change(&test, set("pyralog.write.quorum", "3")), PYR_OK);
    CHECK_INT(resize(&test, 2), PYR_ERR_INVALID);
    fixture_destroy(test.fixture);
}

/* TCF-3 */
TEST(topic_config, inherits_the_configured_quorums_with_any_factor)
{
    static const struct {
        struct quorum_rules configured;
        struct quorum_rules expected;
    } cases[] = {
        {{3, 3, 1, false}, {3, 3, 1, false}}, {{3, 3, 1, false}, {2, 2, 2, false}},
        {{3, 3, 1, false}, {5, 3, 3, false}}, {{5, 5, 3, false}, {3, 3, 2, false}},
        {{5, 4, 2, false}, {4, 4, 3, false}}, {{5, 3, 3, false}, {3, 2, 2, false}},
        {{3, 1, 1, true}, {3, 1, 1, true}},   {{3, 1, 1, true}, {5, 3, 3, false}},
    };

    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        const struct quorum_rules *expected = &cases[index].expected;
        struct config_case test;
        case_begin(&test);
        test.ctx.defaults.rules = cases[index].configured;

        CHECK_INT(create(&test, (struct cluster_create_request){.replication_factor =
                                                                    expected->voter_count}),
                  PYR_OK);

        CHECK_INT(test.topic.rules.write_quorum, expected->write_quorum);
        CHECK_INT(test.topic.rules.read_quorum, expected->read_quorum);
        CHECK_INT(test.topic.rules.unclean_election, expected->unclean_election);
        enum pyr_err err = change(&test, set("unclean.leader.election.enable", "false"));
        CHECK_INT(err, expected->unclean_election ? PYR_ERR_INVALID : PYR_OK);
        fixture_destroy(test.fixture);
    }
}

/* A partition with its own replica count has majority quorums. */
TEST(topic_config, resizes_no_single_partition_below_the_configured_quorum)
{
    static const struct node_id nodes[] = {{1}, {2}, {3}};
    struct config_case test;
    struct controller_result result;
    case_begin(&test);
    test.ctx.defaults.rules = (struct quorum_rules){3, 3, 1, false};
    CHECK_INT(create(&test, (struct cluster_create_request){.partition_count = 2,
                                                            .replication_factor = 5}),
              PYR_OK);
    struct cluster_reassignment move = {.log = cluster_log_id(&test.topic.id, 0),
                                        .node_count = 3,
                                        .may_resize = true};
    memcpy(move.nodes, nodes, sizeof nodes);

    CHECK_INT(cluster_partition_reassign(&test.ctx, &move, 0, &result, &test.error),
              PYR_ERR_INVALID);

    CHECK(strstr(test.error.message, "needs the write quorum 3"));
    fixture_destroy(test.fixture);
}

/* Checks TCF-1. Native clients also send the values that they do not mean to change. */
TEST(topic_config, follows_native_changes)
{
    struct config_case test;
    case_begin(&test);
    set_default(&test, TOPIC_CONFIG_SEGMENT_BYTES, 8192);
    const struct wire_config_change initial[] = {
        topic_config_ensure(TOPIC_CONFIG_SEGMENT_BYTES, "8192"),
        topic_config_ensure(TOPIC_CONFIG_RETENTION_BYTES, "9000")};
    const struct cluster_create_request creation = {.is_native = true,
                                                    .configs = {initial, COUNT_OF(initial), false}};
    CHECK_INT(create(&test, creation), PYR_OK);
    CHECK(!topic_config_override(&test.topic, TOPIC_CONFIG_SEGMENT_BYTES));
    CHECK_VALUE(&test, SEGMENT_BYTES, "8192");
    CHECK_TEXT(topic_config_override(&test.topic, TOPIC_CONFIG_RETENTION_BYTES), "9000");
    CHECK_INT(change(&test, set("cleanup.policy", "compact")), PYR_OK);
    CHECK_INT(change(&test, set("delete.retention.ms", "0")), PYR_OK);
    CHECK_INT(change(&test, set("max.message.bytes", "100")), PYR_OK);
    CHECK_INT(change(&test, set("min.insync.replicas", "3")), PYR_OK);

    const struct wire_config_change later[] = {
        topic_config_ensure(TOPIC_CONFIG_WRITE_QUORUM, "1"),
        topic_config_ensure(TOPIC_CONFIG_CLEANUP, "delete"),
        topic_config_ensure(TOPIC_CONFIG_DELETE_RETENTION_MS, "1"),
        topic_config_ensure(TOPIC_CONFIG_DIRTY_RATIO, "0.07")};
    const struct cluster_alter_request alteration = {.is_native = true,
                                                     .configs = {later, COUNT_OF(later), false}};
    CHECK_INT(alter(&test, alteration), PYR_OK);

    CHECK_VALUE(&test, CLEANUP, "delete");
    CHECK_VALUE(&test, RETENTION_BYTES, "-1");
    CHECK_TEXT(topic_config_override(&test.topic, TOPIC_CONFIG_DIRTY_RATIO), "0.07");
    CHECK_TEXT(topic_config_override(&test.topic, TOPIC_CONFIG_WRITE_QUORUM), "1");
    CHECK_VALUE(&test, MIN_IN_SYNC, "1");
    CHECK_VALUE(&test, DELETE_RETENTION_MS, "0");
    CHECK_VALUE(&test, MAX_MESSAGE_BYTES, "100");
    fixture_destroy(test.fixture);
}

/* Let a new controller pass the defaults on, and return the number of topics that change. Its first
 * batch fails to commit. Covers metadata/inheritance.c. */
static uint32_t inherit(struct config_case *test)
{
    struct inheritance walk = {0};
    struct controller_result result;
    uint32_t total = 0;

    (void)inheritance_continue(&walk, &test->ctx, &result);
    for (int step = 0; step < 8; step++) {
        uint32_t count = inheritance_continue(&walk, &test->ctx, &result);
        if (count > 0) {
            commit(test, &result);
        }
        total += count;
    }
    return total;
}

TEST(topic_config, follows_the_defaults_unless_it_is_set)
{
    struct config_case test;
    case_begin(&test);
    set_default(&test, TOPIC_CONFIG_MAX_MESSAGE_BYTES, 100);
    CHECK_INT(create(&test, (struct cluster_create_request){0}), PYR_OK);
    CHECK_INT(change(&test, set("retention.bytes", "-1")), PYR_OK);
    CHECK_INT(inherit(&test), 0);

    set_default(&test, TOPIC_CONFIG_MAX_MESSAGE_BYTES, 200);
    set_default(&test, TOPIC_CONFIG_MIN_IN_SYNC, 3);
    set_default(&test, TOPIC_CONFIG_RETENTION_MS, 5000);
    set_default(&test, TOPIC_CONFIG_RETENTION_BYTES, 9000);
    CHECK_INT(inherit(&test), 1);
    CHECK_VALUE(&test, MAX_MESSAGE_BYTES, "200");
    CHECK_VALUE(&test, RETENTION_MS, "5000");
    CHECK_VALUE(&test, RETENTION_BYTES, "-1");
    CHECK_INT(topic_config_quorum_min(&test.topic), 3);
    CHECK(!topic_config_override(&test.topic, TOPIC_CONFIG_MAX_MESSAGE_BYTES));

    CHECK_INT(change(&test, set("max.message.bytes", "200")), PYR_OK);
    test.ctx.defaults = (struct topic_defaults){0};
    CHECK_INT(inherit(&test), 1);
    CHECK_VALUE(&test, MAX_MESSAGE_BYTES, "200");
    CHECK_VALUE(&test, RETENTION_MS, "-1");
    CHECK_INT(topic_config_quorum_min(&test.topic), 1);
    fixture_destroy(test.fixture);
}

TEST(topic_config, follows_no_default_that_conflicts)
{
    struct config_case test;
    case_begin(&test);
    set_default(&test, TOPIC_CONFIG_CLEANUP, TOPIC_CLEANUP_COMPACT);
    CHECK_INT(
        create(&test, (struct cluster_create_request){.name = OFFSETS_TOPIC, .is_internal = true}),
        PYR_OK);
    CHECK_INT(create(&test, (struct cluster_create_request){0}), PYR_OK);
    CHECK_INT(change(&test, set("pyralog.table", "true")), PYR_OK);

    set_default(&test, TOPIC_CONFIG_CLEANUP, TOPIC_CLEANUP_DELETE);
    set_default(&test, TOPIC_CONFIG_RETENTION_MS, 5000);
    set_default(&test, TOPIC_CONFIG_SEGMENT_BYTES, 8192);
    CHECK_INT(inherit(&test), 1);
    CHECK_VALUE(&test, CLEANUP, "compact");
    CHECK_VALUE(&test, RETENTION_MS, "-1");
    CHECK_VALUE(&test, SEGMENT_BYTES, "8192");
    fixture_destroy(test.fixture);
}

TEST(topic_config, follows_the_defaults_in_more_topics_than_one_step_checks)
{
    struct config_case test;
    char name[16];
    case_begin(&test);
    for (int number = 0; number <= INHERITANCE_TOPICS_PER_STEP; number++) {
        (void)snprintf(name, sizeof name, "t%d", number);
        CHECK_INT(create(&test, (struct cluster_create_request){.name = name}), PYR_OK);
    }
    set_default(&test, TOPIC_CONFIG_RETENTION_MS, 5000);
    CHECK_INT(inherit(&test), INHERITANCE_TOPICS_PER_STEP + 1);
    fixture_destroy(test.fixture);
}

TEST(topic_config, stores_a_long_throttle_list_as_a_wildcard)
{
    const char *name = "leader.replication.throttled.replicas";
    struct config_case test;
    char list[512];
    struct strbuf text = strbuf_of(list, sizeof list);
    for (int partition = 0; partition < 50; partition++) {
        strbuf_format(&text, "%d:1,", partition);
    }
    case_begin(&test);
    CHECK_INT(create(&test, (struct cluster_create_request){0}), PYR_OK);

    CHECK_INT(change(&test, set(name, "0:1, 0:2")), PYR_OK);
    CHECK_VALUE(&test, LEADER_THROTTLE, "0:1,0:2");
    CHECK_INT(change(&test, set(name, list)), PYR_OK);
    CHECK_VALUE(&test, LEADER_THROTTLE, "*");
    fixture_destroy(test.fixture);
}

/* -- Replica assignments -- */

static void check_replicas(const struct config_case *test, int32_t number, const char *expected)
{
    struct cluster_partition partition;
    char digits[REPLICATION_FACTOR_MAX + 1] = {0};
    CHECK(metadata_image_partition(test->fixture->meta, &test->topic.id, number, &partition));
    for (int32_t index = 0; index < partition.replica_count; index++) {
        digits[index] = (char)('0' + partition.replicas[index].node.value);
    }
    CHECK_TEXT(digits, expected);
}

TEST(cluster_assignment, places_replicas_as_the_client_asks)
{
    static const struct node_id nodes[] = {{5}, {1}, {4}, {2}, {3}, {1}, {1}, {9}};
    struct config_case test;
    case_begin(&test);
    struct cluster_create_request creation = {.partition_count = 2,
                                              .replication_factor = 3,
                                              .assignment = {2, 3, nodes + 1}};
    CHECK_INT(create(&test, creation), PYR_ERR_INVALID);
    CHECK_TEXT(test.error.message, "topic 'orders': cannot assign a replica to node 1: it is "
                                   "listed twice for one partition");
    CHECK_INT(test.rejected, REQUEST_PART_ASSIGNMENT);
    creation.assignment.nodes = nodes;
    CHECK_INT(create(&test, creation), PYR_OK);
    check_replicas(&test, 0, "514");
    check_replicas(&test, 1, "231");

    CHECK_INT(alter(&test, (struct cluster_alter_request){.replication_factor = 2,
                                                          .assignment = {2, 2, nodes}}),
              PYR_OK);
    check_replicas(&test, 1, "42");

    /* The new partition starts with three replicas, like the others did. */
    struct cluster_alter_request growth = {.partition_count = 3, .assignment = {1, 2, nodes + 6}};
    CHECK_INT(alter(&test, growth), PYR_ERR_INVALID);
    growth.assignment = (struct cluster_assignment){2, 2, nodes};
    CHECK_INT(alter(&test, growth), PYR_ERR_INVALID);
    growth.assignment = (struct cluster_assignment){1, 2, nodes + 3};
    CHECK_INT(alter(&test, growth), PYR_OK);
    check_replicas(&test, 2, "23");
    CHECK_INT(alter(&test, growth), PYR_ERR_INVALID);
    CHECK_INT(test.rejected, REQUEST_PART_PARTITIONS);
    fixture_destroy(test.fixture);
}

TEST(cluster_topic_name_check, allows_what_kafka_allows)
{
    static const char *const good[] = {"_schemas", "__debezium-heartbeat.x", ".a", "...",
                                       "__meta2"};
    static const char *const bad[] = {".", "..", "__offsets", "__consumer_offsets"};
    for (size_t index = 0; index < sizeof good / sizeof *good; index++) {
        CHECK_INT(cluster_topic_name_check(good[index], nullptr), PYR_OK);
    }
    for (size_t index = 0; index < sizeof bad / sizeof *bad; index++) {
        CHECK_INT(cluster_topic_name_check(bad[index], nullptr), PYR_ERR_INVALID);
    }
}

/* -- The reference page -- */

static void put_allowed(struct strbuf *page, const struct topic_config_info *info)
{
    if (info->choices) {
        strbuf_put(page, info->type == TOPIC_CONFIG_TYPE_LIST ? "a list of " : "");
        for (const char *at = info->choices; *at; at++) {
            strbuf_format(page, *at == '|' ? ", " : "%c", *at);
        }
    } else if (info->range.min == info->range.max) {
        strbuf_put(page, info->type == TOPIC_CONFIG_TYPE_LIST ? "a list" : "text");
    } else if (info->range.min == -INT64_MAX) {
        strbuf_put(page, "a number");
    } else if (info->range.max == INT64_MAX || info->range.max == INT32_MAX) {
        strbuf_format(page, "%lld or more", (long long)info->range.min);
    } else {
        strbuf_format(page, "%lld to %lld", (long long)info->range.min, (long long)info->range.max);
    }
}

static void put_note(struct strbuf *page, const char *prefix, const char *name)
{
    if (name) {
        strbuf_format(page, "%s%s`.", prefix, name);
    }
}

static void put_table(struct strbuf *page, enum topic_config_group group)
{
    strbuf_format(page, "\n## %s\n\n| name | values | default | %s |\n|---|---|---|---|\n",
                  topic_config_group_name(group),
                  group == TOPIC_CONFIG_GROUP_NO_EFFECT ? "note" : "meaning");
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct topic_config_info *info = topic_config_info(key);
        const char *standard = info->standard ? info->standard : "a majority";
        if (info->group != group || info->is_internal) {
            continue;
        }
        strbuf_format(page, "| `%s` | ", info->name);
        put_allowed(page, info);
        strbuf_format(page, " | %s | %s",
                      strcmp(standard, "9223372036854775807") == 0 ? "no limit" : standard,
                      info->help);
        if (info->required_words) {
            put_note(page, " Depends on `", topic_config_info(info->required_key)->name);
        }
        put_note(page, " Option: `--", info->flag);
        put_note(page, " Configured default: `", info->node_key);
        strbuf_put(page, " |\n");
    }
}

TEST(topic_config, reference_page_is_current)
{
    enum { PAGE_BYTES = 32768 };

    static const char begin[] = "<!-- configurations: begin -->\n";
    char *before = calloc(2, PAGE_BYTES);
    FILE *file = fopen(PAGE_PATH, "re");
    CHECK(before && file && fread(before, 1, PAGE_BYTES - 1, file) > 0 && fclose(file) == 0);
    const char *head_end = strstr(before, begin);
    const char *tail = strstr(before, "<!-- configurations: end -->");
    CHECK(head_end && tail);

    struct strbuf page = strbuf_of(before + PAGE_BYTES, PAGE_BYTES);
    strbuf_format(&page, "%.*s%s", (int)(head_end - before), before, begin);
    for (enum topic_config_group group = 0; group <= TOPIC_CONFIG_GROUP_NO_EFFECT; group++) {
        put_table(&page, group);
    }
    strbuf_format(&page, "\n%s", tail);

    if (getenv("PYRALOG_RECORD")) {
        file = fopen(PAGE_PATH, "we");
        CHECK(file && fputs(page.data, file) >= 0 && fclose(file) == 0);
    } else {
        CHECK_TEXT(before, page.data);
    }
    free(before);
}
