/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests settings/load_config.c and settings/kafka_variables.c with a file, the environment and
 * --set.
 */
#include <stdio.h>

#include "lib/case.h"
#include "settings/load_config.h"

/* Write @text to a temporary file and return its name. */
static const char *file_with(const char *text, char name[512])
{
    (void)snprintf(name, 512, "%s/node.json", case_dir());
    FILE *file = fopen(name, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
    return name;
}

/* --set overrides the environment, which overrides the file. */
TEST(settings, follow_source_precedence)
{
    static const char *const environment[] = {"PYRALOG_NODE_RACK=b", "PYRALOG_LOG_LEVEL=debug",
                                              nullptr};
    static const char *const assignments[] = {"log.level=error", "node.node_id=3"};
    char name[512];
    struct settings_sources sources = {
        .file = file_with("{\"node\": {\"rack\": \"a\", \"cluster_nodes\": [1, 3]}}", name),
        .environment = environment,
        .assignments = assignments,
        .assignment_count = 2};
    struct settings *settings = nullptr;

    CHECK_INT(settings_load(&sources, &settings, nullptr), PYR_OK);

    const struct config_node *node = &settings->loaded.config.node;
    CHECK_TEXT(node->rack, "b");
    CHECK_INT(node->log_level, 3);
    CHECK_INT(node->node_id, 3);
    CHECK_TEXT(node->peer_address, "127.0.0.1:9213");
    settings_free(settings);
}

TEST(settings, accept_an_alias_from_every_source)
{
    static const char *const environment[] = {"PYRALOG_STORAGE_SEGMENT_CONFIG_MAX_SIZE=65536",
                                              nullptr};
    static const char *const assignments[] = {"storage.segment_config.max_size=64KiB"};
    char name[512];
    const struct settings_sources sources[] = {
        {.file = file_with("{\"storage\": {\"segment_config\": {\"max_size\": 65536}}}", name)},
        {.environment = environment},
        {.assignments = assignments, .assignment_count = 1}};

    for (size_t index = 0; index < COUNT_OF(sources); index++) {
        struct settings *settings = nullptr;
        CHECK_INT(settings_load(&sources[index], &settings, nullptr), PYR_OK);
        CHECK_INT(settings->loaded.config.topic.segment_bytes, 65536);
        settings_free(settings);
    }
}

/* One run reports the errors from all sources. */
TEST(settings, report_all_errors)
{
    static const char *const assignments[] = {"node.node_id=0"};
    char name[512];
    char first[600];
    struct settings_sources sources = {
        .file = file_with("{\"nod\": 1, \"log\": {\"level\": \"loud\"}}", name),
        .assignments = assignments,
        .assignment_count = 1};
    struct settings *settings = nullptr;
    struct pyr_error error;

    CHECK_INT(settings_load(&sources, &settings, &error), PYR_ERR_INVALID);

    CHECK_INT(settings->problems.count, 3);
    (void)snprintf(first, sizeof first, "%s:1:2: nod: unknown key; did you mean 'node'?", name);
    CHECK(strncmp(error.message, first, strlen(first)) == 0);
    settings_free(settings);
}

/* A missing file is an error, not an empty configuration. */
TEST(settings, name_the_file_that_is_missing)
{
    struct settings_sources sources = {.file = "/nowhere/node.json"};
    struct settings *settings = nullptr;
    struct pyr_error error;

    CHECK_INT(settings_load(&sources, &settings, &error), PYR_ERR_NOT_FOUND);

    CHECK_TEXT(error.message,
               "open the configuration '/nowhere/node.json': No such file or directory");
    CHECK(settings == nullptr);
}

/* -- The variables of Kafka's image (settings/kafka_variables.c) -- */

static struct settings *load_kafka(const char *const *environment, enum pyr_err expected)
{
    static const char *const image[] = {"network.allow_insecure=true", nullptr};
    const struct settings_sources sources = {.defaults = image,
                                             .environment = environment,
                                             .has_kafka_variables = true};
    struct settings *settings = nullptr;

    CHECK_INT(settings_load(&sources, &settings, nullptr), expected);
    return settings;
}

TEST(kafka_variables, describe_one_node_of_a_cluster)
{
    static const char *const environment[] = {
        "KAFKA_NODE_ID=2",
        "KAFKA_PROCESS_ROLES=broker,controller",
        "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093, 3@c:9093",
        "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
        "KAFKA_LISTENERS=CONTROLLER://:9093,PLAINTEXT://:19092,HOST://0.0.0.0:9092",
        "KAFKA_ADVERTISED_LISTENERS=HOST://localhost:39092,PLAINTEXT://b:19092",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,HOST:PLAINTEXT",
        "KAFKA_HEAP_OPTS=-Xmx1G",
        "KAFKA_LOG_LEVEL=TRACE",
        nullptr};

    struct settings *settings = load_kafka(environment, PYR_OK);

    const struct config_node *node = &settings->loaded.config.node;
    CHECK(node->node_id == 2 && node->cluster_nodes.count == 3 && node->kafka_listeners.count == 1);
    CHECK_TEXT(node->cluster_nodes.nodes[2].address, "c:9093");
    CHECK_TEXT(node->peer_address, "0.0.0.0:9093");
    CHECK_TEXT(node->advertised_address, "b:9192");
    CHECK_TEXT(node->kafka_address, "0.0.0.0:19092");
    CHECK_TEXT(node->kafka_advertised_address, "b:19092");
    CHECK_TEXT(node->kafka_listeners.listeners[0].advertised_address, "localhost:39092");
    CHECK_TEXT(settings->ignored_variables, "KAFKA_HEAP_OPTS, KAFKA_LOG_LEVEL");
    settings_free(settings);
}

TEST(kafka_variables, keep_the_units_and_the_precedence_of_kafka)
{
    static const char *const environment[] = {"KAFKA_LOG_RETENTION_MS=5000",
                                              "KAFKA_LOG_RETENTION_HOURS=2",
                                              "KAFKA_LOG_RETENTION_BYTES=-1",
                                              "KAFKA_LOG_CLEANER_MIN_CLEANABLE_RATIO=0.25",
                                              "KAFKA_NUM_PARTITIONS=3",
                                              "PYRALOG_KAFKA_DEFAULT_PARTITIONS=4",
                                              "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:1234",
                                              nullptr};

    struct settings *all = load_kafka(environment, PYR_OK);
    struct settings *hours = load_kafka(environment + 1, PYR_OK);

    const struct config *config = &all->loaded.config;
    CHECK_INT(config->topic.retention_ms, 5000);
    CHECK_INT(hours->loaded.config.topic.retention_ms, 7200000);
    CHECK(config->topic.retention_bytes == 0 && config->topic.dirty_percent == 25);
    CHECK_INT(config->node.topic_partitions, 4);
    CHECK_TEXT(config->node.kafka_address, "0.0.0.0:1234");
    settings_free(all);
    settings_free(hours);
}

TEST(kafka_variables, set_the_defaults_of_topics)
{
    static const char *const environment[] = {
        "KAFKA_MESSAGE_MAX_BYTES=50000000", "KAFKA_MIN_INSYNC_REPLICAS=3",
        "KAFKA_LOG_MESSAGE_TIMESTAMP_TYPE=LogAppendTime", nullptr};
    struct settings *settings = load_kafka(environment, PYR_OK);
    struct settings *plain = load_kafka(environment + 3, PYR_OK);

    struct topic_defaults defaults = settings_topic_defaults(&settings->loaded.config);
    struct cluster_topic topic = topic_from_defaults(&defaults, 3);
    CHECK_INT(topic_config_number(&topic, TOPIC_CONFIG_MAX_MESSAGE_BYTES), 50000000);
    CHECK_INT(topic_batch_bytes_max(&topic), BATCH_BYTES_MAX);
    CHECK_INT(topic_config_quorum_min(&topic), 3);
    CHECK_TEXT(topic_config_value(&topic, TOPIC_CONFIG_TIMESTAMP_TYPE).text, "LogAppendTime");
    CHECK_TEXT(settings->ignored_variables, "");

    defaults = settings_topic_defaults(&plain->loaded.config);
    CHECK_INT(topic_from_defaults(&defaults, 3).overrides.bytes, 0);
    settings_free(settings);
    settings_free(plain);
}

TEST(kafka_variables, accept_zookeeper_only_for_a_single_node)
{
    static const char *const environment[] = {"KAFKA_BROKER_ID=2", "KAFKA_ZOOKEEPER_CONNECT=z:2181",
                                              "KAFKA_AUTO_CREATE_TOPICS_ENABLE=FALSE", nullptr};

    settings_free(load_kafka(environment, PYR_ERR_INVALID));
    settings_free(load_kafka(environment + 1, PYR_OK));
}

TEST(kafka_variables, accept_a_high_id_only_for_a_single_node)
{
    static const char *const environment[] = {"KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093",
                                              "KAFKA_NODE_ID=1001", nullptr};

    settings_free(load_kafka(environment, PYR_ERR_INVALID));
    settings_free(load_kafka(environment + 1, PYR_OK));
}

TEST(kafka_variables, refuse_a_scheme_in_an_advertised_address)
{
    const char *variable = "PYRALOG_NETWORK_KAFKA_ADVERTISED_ADDRESS=PLAINTEXT://a:1";

    settings_free(load_kafka((const char *[]){variable, nullptr}, PYR_ERR_INVALID));
}

TEST(kafka_variables, refuse_what_cannot_be_translated)
{
    static const char *const refused[] = {"KAFKA_LISTENERS=SASL_SSL://:9092",
                                          "KAFKA_LISTENERS=,://",
                                          "KAFKA_PROCESS_ROLES=controller",
                                          "KAFKA_CONTROLLER_QUORUM_VOTERS=,@",
                                          "KAFKA_NUM_PARTITIONS=many",
                                          "KAFKA_LOG_RETENTION_HOURS=x",
                                          "KAFKA_CFG_LISTENERS=SASL_SSL://:9092",
                                          "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:1,b:1"};

    for (size_t index = 0; index < COUNT_OF(refused); index++) {
        struct settings *settings =
            load_kafka((const char *[]){refused[index], nullptr}, PYR_ERR_INVALID);
        CHECK(strncmp(settings->problems.list[0].message, refused[index],
                      strcspn(refused[index], "=")) == 0);
        settings_free(settings);
    }
}
