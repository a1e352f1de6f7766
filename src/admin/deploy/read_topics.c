/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the topics and tables of a deployment, and the items of KAFKA_CREATE_TOPICS.
 */
#include <stdio.h>

#include "admin/deploy/reader.h"
#include "client/admin/topics.h"
#include "metadata/topics.h"

static const struct parse_range partition_counts = {1, TOPIC_PARTITIONS_MAX};
static const struct parse_range replica_counts = {1, REPLICATION_FACTOR_MAX};

/* Validate the name and settings of @topic as the controller would, assuming that the cluster has
 * this node's defaults. */
static enum pyr_err check_declared_topic(const struct deployment_reader *reader,
                                         const struct declared_topic *topic,
                                         struct pyr_error *reterr)
{
    struct client_topic_change change;
    struct cluster_topic base =
        topic_from_defaults(&reader->sources->defaults, REPLICATION_FACTOR_DEFAULT);

    TRY(cluster_topic_name_check(topic->name, reterr));
    declared_topic_change(topic, &change);
    if (topic->replication_factor > 0) {
        base.rules = quorum_rules_inherit(base.rules, (int32_t)topic->replication_factor);
    }
    struct cluster_topic created = base;
    const struct topic_edit edit = {
        .defaults = &base,
        .configs = {.items = change.configs, .count = change.config_count},
        .is_native = true,
        .is_creation = true,
        .has_store = reader->sources->config->node.remote_url[0] != '\0'};
    return topic_settings_change(&created, &edit, reterr);
}

static enum pyr_err add_declared_topic(struct deployment_reader *reader,
                                       struct declared_topic *topic,
                                       struct pyr_error *reterr)
{
    struct declared_topic **end = &reader->deployment->topics;

    TRY_WRAP(check_declared_topic(reader, topic, reterr), reterr, "%s", topic->place);
    for (; *end; end = &(*end)->next) {
        if (strcmp((*end)->name, topic->name) == 0) {
            return err_set(reterr, PYR_ERR_INVALID, "%s: '%s' is already declared at %s",
                           topic->place, topic->name, (*end)->place);
        }
    }
    *end = topic;
    return PYR_OK;
}

/* Parse @text into *@count. An empty or NULL text gives 0, which selects the default. */
static enum pyr_err parse_count(const char *text,
                                struct parse_range range,
                                uint32_t *count,
                                struct pyr_error *reterr)
{
    int64_t number = 0;

    if (text && text[0]) {
        TRY(parse_number(text, range, &number, reterr));
    }
    *count = (uint32_t)number;
    return PYR_OK;
}

static enum pyr_err read_count(struct deployment_reader *reader,
                               const struct json_node *member,
                               struct parse_range range,
                               uint32_t *count,
                               struct pyr_error *reterr)
{
    if (!member) {
        return PYR_OK;
    }
    if (!json_is(member, JSON_NUMBER)) {
        return READER_REFUSE(reader, member, reterr, "expected a number");
    }
    enum pyr_err err = parse_count(reader_keep(reader, member->text), range, count, reterr);
    return reader_locate(reader, member, err, reterr);
}

static enum pyr_err read_configs(struct deployment_reader *reader,
                                 const struct json_node *configs,
                                 struct declared_topic *topic,
                                 struct pyr_error *reterr)
{
    if (configs) {
        TRY(reader_check_object(reader, configs, nullptr, reterr));
    }
    JSON_FOREACH (member, configs) {
        enum topic_config key = topic_config_find(member->name);
        if (key == TOPIC_CONFIG_COUNT || topic_config_info(key)->is_internal) {
            return READER_REFUSE(reader, member, reterr,
                                 "unknown setting; docs/reference/topic-configuration.md has all");
        }
        if (member->kind == JSON_NULL || member->kind >= JSON_ARRAY) {
            return READER_REFUSE(reader, member, reterr,
                                 "expected a string, a number, true or false");
        }
        topic->configs[key] = reader_keep(reader, member->text);
        enum pyr_err err = topic_config_parse(key, topic->configs[key], &(int64_t){0}, reterr);
        TRY(reader_locate(reader, member, err, reterr));
    }
    return PYR_OK;
}

static enum pyr_err read_declared_topic(struct deployment_reader *reader,
                                        const struct json_node *item,
                                        bool is_table,
                                        struct pyr_error *reterr)
{
    struct declared_topic *topic = reader_alloc(reader, sizeof *topic);

    TRY(reader_check_object(reader, item, "name, partition_count, replication_factor, configs",
                            reterr));
    TRY(reader_text(reader, item, "name", &topic->name, reterr));
    TRY(read_count(reader, json_get(item, "partition_count"), partition_counts,
                   &topic->partition_count, reterr));
    TRY(read_count(reader, json_get(item, "replication_factor"), replica_counts,
                   &topic->replication_factor, reterr));
    TRY(read_configs(reader, json_get(item, "configs"), topic, reterr));
    if (is_table) {
        topic->configs[TOPIC_CONFIG_TABLE] = "true";
    }
    topic->place = reader_place(reader, item);
    return add_declared_topic(reader, topic, reterr);
}

enum pyr_err declare_topic(struct deployment_reader *reader,
                           const struct json_node *item,
                           struct pyr_error *reterr)
{
    return read_declared_topic(reader, item, false, reterr);
}

enum pyr_err declare_table(struct deployment_reader *reader,
                           const struct json_node *item,
                           struct pyr_error *reterr)
{
    return read_declared_topic(reader, item, true, reterr);
}

enum pyr_err declare_kafka_topic(struct deployment_reader *reader,
                                 char *item,
                                 struct pyr_error *reterr)
{
    char place[CONFIG_TEXT_BYTES_MAX];

    item += strspn(item, WHITE_SPACE);
    for (size_t end = strlen(item); end > 0 && strchr(WHITE_SPACE, item[end - 1]); end--) {
        item[end - 1] = '\0';
    }
    if (!item[0]) {
        return PYR_OK;
    }
    (void)snprintf(place, sizeof place, "KAFKA_CREATE_TOPICS: '%s'", item);
    struct declared_topic *topic = reader_alloc(reader, sizeof *topic);
    topic->place = reader_keep(reader, bytes_of_text(place));
    topic->name = strsep(&item, ":");
    TRY_WRAP(parse_count(strsep(&item, ":"), partition_counts, &topic->partition_count, reterr),
             reterr, "%s: the partitions", place);
    TRY_WRAP(parse_count(strsep(&item, ":"), replica_counts, &topic->replication_factor, reterr),
             reterr, "%s: the replicas", place);
    topic->configs[TOPIC_CONFIG_CLEANUP] = item && item[0] ? item : nullptr;
    return add_declared_topic(reader, topic, reterr);
}

void declared_topic_change(const struct declared_topic *topic,
                           struct client_topic_change *ret_change)
{
    *ret_change = (struct client_topic_change){.name = topic->name,
                                               .partition_count = topic->partition_count,
                                               .replication_factor = topic->replication_factor};
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        if (topic->configs[key]) {
            client_topic_set(ret_change, key, topic->configs[key]);
        }
    }
}
