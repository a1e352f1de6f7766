/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The APIs that list, describe and alter configurations. The topic configurations are those of
 * wire/topic_config.h. The broker defaults are the settings of metadata/cluster_config.h.
 */
#include <inttypes.h>

#include "node/broker_shard.h"
#include "node/service/settings.h"
#include "protocol/kafka/admin.h"
#include "protocol/kafka/broker_facts.h"

enum {
    RESOURCE_TOPIC = 2,
    RESOURCE_BROKER = 4,
    RESOURCE_BROKER_LOGGER = 8,
    RESOURCE_CLIENT_METRICS = 16,
    RESOURCE_GROUP = 32,
    BROKER_CONFIGS_MAX = CLUSTER_CONFIG_COUNT + KAFKA_FACTS_MAX,
    ALTER_TIMEOUT_MS = 25000, /* AlterConfigs has no timeout field; Java clients wait 30 s. */
};

/* Return whether @name, the name of a broker resource, means this node or all nodes. */
static bool check_broker(struct kafka_call *call, struct bytes name, struct kafka_outcome outcome)
{
    int32_t self = broker_node_of(call->broker)->self.node.value;

    if (name.count == 0 || bytes_equal(name, kafka_format(call, "%" PRId32, self))) {
        return true;
    }
    *outcome.code = KAFKA_INVALID_REQUEST;
    *outcome.message =
        kafka_format(call,
                     "this is broker %" PRId32
                     "; to access another broker's configuration, send the request to that broker",
                     self);
    return false;
}

static void reject_resource_type(struct kafka_outcome outcome)
{
    kafka_reject(outcome, KAFKA_INVALID_REQUEST,
                 "Pyralog has configurations only for topics, brokers and groups");
}

/* -- DescribeConfigs -- */

bool kafka_config_source(const struct cluster_topic *topic,
                         enum topic_config key,
                         int8_t *ret_source)
{
    const struct topic_config_info *info = topic_config_info(key);
    bool is_built_in = info->standard
                           ? strcmp(topic_config_value(topic, key).text, info->standard) == 0
                           : topic_config_number(topic, key) == topic->rules.voter_count / 2 + 1;

    *ret_source = (int8_t)(topic_config_override(topic, key) ? KAFKA_SOURCE_TOPIC
                           : is_built_in                     ? KAFKA_SOURCE_BUILT_IN
                                                             : KAFKA_SOURCE_NODE);
    return !info->is_internal && (!info->is_obsolete || *ret_source == KAFKA_SOURCE_TOPIC);
}

/* One resource that is being described. */
struct description {
    struct kafka_call *call;
    const struct kafka_describe_configs_resource *resource;
    struct kafka_describe_configs_result *result;
};

/* Add the configuration @name to the DescribeConfigs response, with a copy of @value, and return
 * the new entry. Return NULL if the client did not ask for @name. */
static struct kafka_describe_configs_config *add_config(const struct description *description,
                                                        const char *name,
                                                        struct bytes value,
                                                        enum topic_config_type type)
{
    const struct kafka_describe_configs_resource *resource = description->resource;
    struct kafka_describe_configs_result *result = description->result;
    bool is_wanted = resource->configuration_keys_count == 0;

    for (uint32_t index = 0; !is_wanted && index < resource->configuration_keys_count; index++) {
        is_wanted = bytes_equal(resource->configuration_keys[index], bytes_of_text(name));
    }
    if (!is_wanted) {
        return nullptr;
    }
    ASSERT(result->configs_count < BROKER_CONFIGS_MAX);
    struct kafka_describe_configs_config *config = &result->configs[result->configs_count++];
    config->name = bytes_of_text(name);
    config->value = kafka_copy(description->call, value);
    config->config_type = (int8_t)type;
    config->config_source = KAFKA_SOURCE_NODE;
    config->read_only = resource->resource_type != RESOURCE_TOPIC;
    return config;
}

/* List the values that @config would fall back to, starting with the one in use. */
static void add_synonyms(struct kafka_call *call,
                         struct kafka_describe_configs_config *config,
                         const struct topic_config_info *info)
{
    struct kafka_describe_configs_synonym *rows = KAFKA_ROWS(call, config, synonyms, 2);
    struct bytes broker_name = bytes_of_text(info->broker_name ? info->broker_name : info->name);
    bool is_own =
        config->config_source == KAFKA_SOURCE_TOPIC || config->config_source == KAFKA_SOURCE_GROUP;

    rows[0].name = is_own ? config->name : broker_name;
    rows[0].value = config->value;
    rows[0].source = config->config_source;
    rows[1].name = broker_name;
    rows[1].value = bytes_of_text(info->standard ? info->standard : "");
    rows[1].source = KAFKA_SOURCE_BUILT_IN;
    config->synonyms_count = info->standard && rows[0].source != KAFKA_SOURCE_BUILT_IN ? 2 : 1;
}

/* Add the configurations of @topic to the response. If the resource is a broker, @topic holds the
 * node's defaults. */
static void describe_topic(const struct description *description, const struct cluster_topic *topic)
{
    const struct kafka_describe_configs_request *request =
        &description->call->request.describe_configs;
    const struct cluster_config *cluster = &service_metadata(description->call->broker)->config;
    bool is_broker = description->resource->resource_type == RESOURCE_BROKER;

    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct topic_config_info *info = topic_config_info(key);
        const char *name = is_broker ? info->broker_name : info->name;
        int8_t source = 0;
        if (is_broker && cluster->is_set[cluster_config_key_of(key)]) {
            continue; /* describe_broker adds it. */
        }
        if (!name || !kafka_config_source(topic, key, &source)) {
            continue;
        }
        struct kafka_describe_configs_config *config = add_config(
            description, name, bytes_of_text(topic_config_value(topic, key).text), info->type);
        if (!config) {
            continue;
        }
        const enum cluster_config_key setting = cluster_config_key_of(key);
        config->config_source = source;
        config->read_only = is_broker && !cluster_config_name(setting, true);
        if (request->include_synonyms) {
            add_synonyms(description->call, config, info);
        }
        if (request->include_documentation) {
            config->documentation = kafka_format(
                description->call, "%s%s",
                info->group != TOPIC_CONFIG_GROUP_NO_EFFECT ? "" : "Has no effect in Pyralog. ",
                info->help);
        }
    }
}

/* Add the cluster setting @key, which is @value. */
static void describe_setting(const struct description *description,
                             const struct cluster_config *stored,
                             enum cluster_config_key key,
                             const char *value)
{
    struct kafka_call *call = description->call;
    struct kafka_describe_configs_config *config =
        add_config(description, cluster_config_name(key, true), bytes_of_text(value),
                   cluster_config_type(key));

    if (!config) {
        return;
    }
    config->read_only = false;
    if (stored->is_set[key]) {
        config->config_source =
            stored->is_for_node[key] ? KAFKA_SOURCE_BROKER : KAFKA_SOURCE_CLUSTER;
    }
    if (call->request.describe_configs.include_synonyms) {
        *KAFKA_ROWS(call, config, synonyms, 1) = (struct kafka_describe_configs_synonym){
            config->name, config->value, config->config_source};
    }
}

/* Add the cluster settings that are set for all nodes. */
static void describe_all_brokers(const struct description *description)
{
    const struct cluster_config *shared =
        &service_metadata(description->call->broker)->shared_config;

    for (enum cluster_config_key key = 0; key < CLUSTER_CONFIG_COUNT; key++) {
        if (shared->is_set[key] && key == CLUSTER_CONFIG_KAFKA_ADDRESS) {
            describe_setting(description, shared, key, shared->kafka_address);
        } else if (shared->is_set[key]) {
            describe_setting(description, shared, key,
                             cluster_config_format(key, shared->numbers[key], true).text);
        }
    }
}

static void describe_broker(const struct description *description)
{
    struct kafka_call *call = description->call;
    const struct cluster_config *stored = &service_metadata(call->broker)->config;
    const struct cluster_topic defaults = service_default_topic(call->broker);
    const struct kafka_facts *facts = kafka_broker_facts(call, &defaults);

    describe_topic(description, &defaults);
    for (enum cluster_config_key key = 0; key < CLUSTER_CONFIG_COUNT; key++) {
        /* describe_topic has added the topic defaults that are not set. */
        if (stored->is_set[key] ||
            (key < CLUSTER_CONFIG_TOPIC && cluster_config_has_default(key))) {
            describe_setting(description, stored, key,
                             service_setting_text(call->broker, key, true).text);
        }
    }
    for (uint32_t index = 0; index < facts->count; index++) {
        const struct kafka_fact *fact = &facts->rows[index];
        add_config(description, fact->name, fact->value, fact->type);
    }
}

/* As in Kafka, a numeric group setting takes its default from the broker setting "group.NAME". */
static void add_group_synonyms(struct kafka_call *call,
                               struct kafka_describe_configs_config *config,
                               uint32_t key)
{
    const struct group_config defaults = service_group_config(call->broker, bytes_of_text(""));
    const struct group_setting setting = group_config_describe(&defaults, (struct bytes){0}, key);
    struct topic_config_info info = {.name = setting.name};

    if (setting.type == TOPIC_CONFIG_TYPE_INT) {
        info.broker_name = (const char *)kafka_format(call, "group.%s", setting.name).data;
        info.standard = (const char *)kafka_format(call, "%s", setting.value.text).data;
    }
    add_synonyms(call, config, &info);
}

static void describe_group(const struct description *description)
{
    struct kafka_call *call = description->call;
    const struct metadata_view *view = service_metadata(call->broker);
    struct kafka_outcome outcome = KAFKA_OUTCOME(description->result);
    struct bytes name = description->resource->resource_name;
    const struct group_config config = service_group_config(call->broker, name);

    if (!kafka_check(call, OP_GROUP_CONFIG_LIST, name, outcome)) {
        return;
    }
    if (name.count == 0) {
        kafka_reject(outcome, KAFKA_INVALID_REQUEST, "the name of the group must not be empty");
        return;
    }
    if (!view_is_ready(view)) {
        kafka_report_missing(call, outcome);
        return;
    }
    KAFKA_RESERVE(call, description->result, configs, GROUP_CONFIG_COUNT);
    for (uint32_t key = 0; key < GROUP_CONFIG_COUNT; key++) {
        const struct group_setting setting =
            group_config_describe(&config, view_group_config(view, name).overrides, key);
        struct kafka_describe_configs_config *row =
            add_config(description, setting.name, bytes_of_text(setting.value.text), setting.type);
        if (row) {
            row->read_only = false;
            row->config_source = setting.is_set ? KAFKA_SOURCE_GROUP : KAFKA_SOURCE_BUILT_IN;
        }
        if (row && call->request.describe_configs.include_synonyms) {
            add_group_synonyms(call, row, key);
        }
    }
}

static void describe_resource(const struct description *description)
{
    struct kafka_call *call = description->call;
    struct kafka_outcome outcome = KAFKA_OUTCOME(description->result);
    struct bytes name = description->resource->resource_name;
    int8_t type = description->resource->resource_type;
    const struct view_topic *topic =
        type == RESOURCE_TOPIC ? view_topic_by_name(service_metadata(call->broker), name) : nullptr;
    bool is_broker = type == RESOURCE_BROKER && check_broker(call, name, outcome);

    enum op_kind kind = type == RESOURCE_TOPIC ? OP_TOPIC_CONFIG_LIST : OP_CONFIG_LIST;
    if (!kafka_check(call, kind, name, outcome)) {
        return;
    }
    if (topic || is_broker) {
        KAFKA_RESERVE(call, description->result, configs,
                      topic ? TOPIC_CONFIG_COUNT : BROKER_CONFIGS_MAX);
    }
    if (topic) {
        describe_topic(description, &topic->topic);
    } else if (is_broker && name.count == 0) {
        describe_all_brokers(description);
    } else if (is_broker) {
        describe_broker(description);
    } else if (type == RESOURCE_TOPIC) {
        if (cluster_topic_is_internal(name) || kafka_check_name(call, name, outcome)) {
            kafka_report_missing(call, outcome);
        }
    } else if (type != RESOURCE_BROKER && type != RESOURCE_BROKER_LOGGER) {
        reject_resource_type(outcome);
    }
}

static void describe_resources(struct kafka_call *call)
{
    const struct kafka_describe_configs_request *request = &call->request.describe_configs;
    struct kafka_describe_configs_result *results =
        KAFKA_ROWS(call, &call->response.describe_configs, results, request->resources_count);

    for (uint32_t index = 0; index < request->resources_count; index++) {
        results[index].resource_type = request->resources[index].resource_type;
        results[index].resource_name = request->resources[index].resource_name;
        const struct description description = {call, &request->resources[index], &results[index]};
        if (results[index].resource_type == RESOURCE_GROUP) {
            describe_group(&description);
        } else {
            describe_resource(&description);
        }
    }
}

static void describe_in_turn(struct kafka_call *call)
{
    kafka_run_large(call, describe_resources);
}

void kafka_handle_describe_configs(struct kafka_call *call)
{
    kafka_await_metadata(call, describe_in_turn);
}

/* -- ListConfigResources -- */

static void list_resources(struct kafka_call *call)
{
    enum {
        ALL_TYPES = RESOURCE_TOPIC | RESOURCE_BROKER | RESOURCE_BROKER_LOGGER |
                    RESOURCE_CLIENT_METRICS | RESOURCE_GROUP
    };

    const struct kafka_list_config_resources_request *request =
        &call->request.list_config_resources;
    struct kafka_list_config_resources_response *response = &call->response.list_config_resources;
    const struct metadata_view *view = service_metadata(call->broker);
    /* Each type is one bit. Version 0 lists only client metrics, which Pyralog does not have. */
    unsigned types = call->version > 0 && request->resource_types_count == 0 ? ALL_TYPES : 0;

    response->error_code = kafka_authorize(call, OP_CONFIG_LIST, (struct bytes){0});
    if (!view->is_current) {
        response->error_code = KAFKA_REQUEST_TIMED_OUT;
    }
    for (uint32_t index = 0; index < request->resource_types_count; index++) {
        uint8_t type = (uint8_t)request->resource_types[index];
        if (response->error_code == KAFKA_NONE &&
            (!(type & ALL_TYPES) || __builtin_popcount(type) != 1)) {
            response->error_code = KAFKA_UNSUPPORTED_VERSION;
        }
        types |= type;
    }
    if (response->error_code != KAFKA_NONE) {
        return;
    }
    struct kafka_config_resource *row =
        KAFKA_RESERVE(call, response, config_resources,
                      view->topic_count + view->node_count + view->group_config_count);
    for (uint32_t index = 0; (types & RESOURCE_TOPIC) && index < view->topic_count; index++) {
        *row++ = (struct kafka_config_resource){
            kafka_copy(call, view_kafka_name(view->topics[index]->name)), RESOURCE_TOPIC};
    }
    for (uint32_t index = 0; (types & RESOURCE_BROKER) && index < view->node_count; index++) {
        *row++ = (struct kafka_config_resource){
            kafka_format(call, "%" PRId32, view->nodes[index].id.value), RESOURCE_BROKER};
    }
    for (uint32_t index = 0; (types & RESOURCE_GROUP) && index < view->group_config_count;
         index++) {
        *row++ = (struct kafka_config_resource){kafka_copy(call, view->group_configs[index]->group),
                                                RESOURCE_GROUP};
    }
    response->config_resources_count = (uint32_t)(row - response->config_resources);
}

static void list_in_turn(struct kafka_call *call)
{
    kafka_run_large(call, list_resources);
}

void kafka_handle_list_config_resources(struct kafka_call *call)
{
    kafka_await_metadata(call, list_in_turn);
}

/* -- AlterConfigs and IncrementalAlterConfigs -- */

static bool check_changes(struct kafka_call *call,
                          const struct topic_config_changes *changes,
                          struct kafka_outcome outcome)
{
    struct bytes *names = KAFKA_NEW(call, struct bytes, changes->count);

    for (uint32_t index = 0; index < changes->count; index++) {
        const struct wire_config_change *item = &changes->items[index];
        names[index] = item->name;
        if (item->action > TOPIC_CONFIG_ACTION_SUBTRACT) {
            return kafka_reject(outcome, KAFKA_INVALID_REQUEST, "unknown configuration operation");
        }
        if (!item->value.data && item->action != TOPIC_CONFIG_ACTION_DELETE) {
            return kafka_reject(outcome, KAFKA_INVALID_REQUEST,
                                "the value of a configuration must not be null");
        }
    }
    const uint32_t *counts = kafka_count_keys(call, names, changes->count);
    for (uint32_t index = 0; index < changes->count; index++) {
        if (counts[index] != 1) {
            return kafka_reject(outcome, KAFKA_INVALID_REQUEST,
                                "the request names a configuration more than once");
        }
    }
    return true;
}

/* Return @changes to a resource of @type without the deletions of unknown settings. Those succeed
 * in Kafka, and tools that remove settings from whole clusters rely on that. */
static struct topic_config_changes without_unknown_deletions(struct kafka_call *call,
                                                             int8_t type,
                                                             struct topic_config_changes changes)
{
    struct wire_config_change *items = KAFKA_NEW(call, struct wire_config_change, changes.count);
    uint32_t count = 0;

    for (uint32_t index = 0; index < changes.count; index++) {
        const struct wire_config_change *change = &changes.items[index];
        bool is_unknown =
            (type == RESOURCE_TOPIC && topic_config_find(change->name) == TOPIC_CONFIG_COUNT) ||
            (type == RESOURCE_BROKER && !cluster_config_exists(change->name));
        if (!is_unknown || change->action != TOPIC_CONFIG_ACTION_DELETE) {
            items[count++] = *change;
        }
    }
    return (struct topic_config_changes){items, count, changes.replaces_all};
}

/* Return @changes to the settings of the one broker @id as changes to cluster settings. */
static struct topic_config_changes changes_for_broker(struct kafka_call *call,
                                                      const struct topic_config_changes *changes,
                                                      struct bytes id)
{
    struct wire_config_change *items =
        KAFKA_NEW(call, struct wire_config_change, CLUSTER_CONFIG_TOPIC + changes->count);
    uint32_t count = 0;

    for (enum cluster_config_key key = 0; key < CLUSTER_CONFIG_TOPIC; key++) {
        if (changes->replaces_all && cluster_config_is_per_node(key)) {
            items[count++] = topic_config_pair(cluster_config_name(key, true), nullptr);
        }
    }
    for (uint32_t index = 0; index < changes->count; index++) {
        items[count++] = changes->items[index];
    }
    for (uint32_t index = 0; index < count; index++) {
        items[index].name = kafka_format(call, "%s@%s", topic_config_text(items[index].name).text,
                                         topic_config_text(id).text);
    }
    return (struct topic_config_changes){.items = items, .count = count};
}

static void on_altered(struct kafka_call *, struct op *op, void *ctx)
{
    struct kafka_alter_configs_result *result = ctx;

    kafka_report(KAFKA_OUTCOME(result), (const struct topic_op *)op);
    if (result->resource_type == RESOURCE_BROKER && result->error_code == KAFKA_INVALID_CONFIG) {
        result->error_code = KAFKA_INVALID_REQUEST; /* As in Kafka. */
    }
}

static void alter_resource(struct kafka_call *call,
                           struct kafka_alter_configs_result *result,
                           struct topic_config_changes changes,
                           bool is_dry_run)
{
    struct kafka_outcome outcome = KAFKA_OUTCOME(result);
    struct bytes name = result->resource_name;
    struct topic_op *op = nullptr;

    changes = without_unknown_deletions(call, result->resource_type, changes);
    if (result->resource_type == RESOURCE_GROUP) {
        op = kafka_topic_op(call, OP_GROUP_CONFIG_ALTER, (struct bytes){0}, ALTER_TIMEOUT_MS);
        op->args.group = name;
    } else if (result->resource_type == RESOURCE_BROKER) {
        changes = name.count > 0 ? changes_for_broker(call, &changes, name) : changes;
        op = kafka_topic_op(call, OP_CONFIG_ALTER, (struct bytes){0}, ALTER_TIMEOUT_MS);
    } else if (result->resource_type != RESOURCE_TOPIC) {
        if (kafka_check(call, OP_CONFIG_ALTER, (struct bytes){0}, outcome)) {
            reject_resource_type(outcome);
        }
    } else if (kafka_check_name(call, name, outcome)) {
        op = kafka_topic_op(call, OP_TOPIC_ALTER, name, ALTER_TIMEOUT_MS);
    }
    if (op) {
        op->args.configs = changes.items;
        op->args.config_count = changes.count;
        op->args.replaces_configs = changes.replaces_all;
        op->args.is_dry_run = is_dry_run;
        kafka_submit(call, &op->op, on_altered, result);
    }
}

/* Apply changes[i] to the resource that results[i] names, for each of the @count resources. */
static void alter_resources(struct kafka_call *call,
                            struct kafka_alter_configs_result *results,
                            const struct topic_config_changes *changes,
                            uint32_t count,
                            bool is_dry_run)
{
    struct bytes *keys = KAFKA_NEW(call, struct bytes, count);

    for (uint32_t index = 0; index < count; index++) {
        struct bytes name = results[index].resource_name;
        keys[index] = kafka_format(call, "%d %.*s", results[index].resource_type, (int)name.count,
                                   (const char *)name.data);
    }
    const uint32_t *counts = kafka_count_keys(call, keys, count);
    for (uint32_t index = 0; index < count; index++) {
        struct kafka_alter_configs_result *result = &results[index];
        struct kafka_outcome outcome = KAFKA_OUTCOME(result);
        if (counts[index] != 1) {
            kafka_reject(outcome, KAFKA_INVALID_REQUEST,
                         "the request names the resource more than once");
        } else if (check_changes(call, &changes[index], outcome)) {
            alter_resource(call, result, changes[index], is_dry_run);
        }
    }
}

void kafka_handle_alter_configs(struct kafka_call *call)
{
    const struct kafka_alter_configs_request *request = &call->request.alter_configs;
    uint32_t count = request->resources_count;
    struct kafka_alter_configs_result *results =
        KAFKA_ROWS(call, &call->response.alter_configs, responses, count);
    struct topic_config_changes *changes = KAFKA_NEW(call, struct topic_config_changes, count);

    for (uint32_t index = 0; index < count; index++) {
        const struct kafka_alter_configs_resource *resource = &request->resources[index];
        struct wire_config_change *items =
            KAFKA_NEW(call, struct wire_config_change, resource->configs_count);
        for (uint32_t item = 0; item < resource->configs_count; item++) {
            items[item].name = resource->configs[item].name;
            items[item].value = resource->configs[item].value;
        }
        changes[index] = (struct topic_config_changes){items, resource->configs_count, true};
        results[index].resource_type = resource->resource_type;
        results[index].resource_name = resource->resource_name;
    }
    alter_resources(call, results, changes, count, request->validate_only);
}

void kafka_handle_incremental_alter_configs(struct kafka_call *call)
{
    const struct kafka_incremental_alter_configs_request *request =
        &call->request.incremental_alter_configs;
    uint32_t count = request->resources_count;
    struct kafka_alter_configs_result *results =
        KAFKA_ROWS(call, &call->response.incremental_alter_configs, responses, count);
    struct topic_config_changes *changes = KAFKA_NEW(call, struct topic_config_changes, count);

    for (uint32_t index = 0; index < count; index++) {
        const struct kafka_incremental_alter_configs_resource *resource =
            &request->resources[index];
        struct wire_config_change *items =
            KAFKA_NEW(call, struct wire_config_change, resource->configs_count);
        for (uint32_t item = 0; item < resource->configs_count; item++) {
            const struct kafka_incremental_alter_configs_config *row = &resource->configs[item];
            items[item] =
                (struct wire_config_change){row->name, row->value, (uint8_t)row->config_operation};
        }
        changes[index] = (struct topic_config_changes){items, resource->configs_count, false};
        results[index].resource_type = resource->resource_type;
        results[index].resource_name = resource->resource_name;
    }
    alter_resources(call, results, changes, count, request->validate_only);
}
