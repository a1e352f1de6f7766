/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/cluster_config.h"

#include <inttypes.h>

#include "base/checksum.h"
#include "config/validate.h"
#include "config/value.h"
#include "metadata/decommission.h"

enum { LISTED_SETTINGS_MAX = UINT8_MAX }; /* What a CONFIG_LIST_RESPONSE can hold. */

struct setting_row {
    const char *node_name;
    const char *kafka_name;
    int64_t least;

    enum { SHARED, PER_NODE } scope;
};

static const struct config_key *node_key(const char *name)
{
    return &config_table()->keys[config_index(name)];
}

static enum topic_config topic_key(enum cluster_config_key key)
{
    return (enum topic_config)(key - CLUSTER_CONFIG_TOPIC);
}

static struct setting_row row_of(enum cluster_config_key key)
{
    static const struct setting_row rows[] = {
#define CLUSTER_CONFIG(key, ...) {__VA_ARGS__},
#include "metadata/cluster_config.def"
    };
    if (key < CLUSTER_CONFIG_TOPIC) {
        return rows[key];
    }
    const struct topic_config_info *info = topic_config_info(topic_key(key));
    if (info->group == TOPIC_CONFIG_GROUP_NO_EFFECT) {
        return (struct setting_row){0};
    }
    return (struct setting_row){info->node_key, info->broker_name, 0, SHARED};
}

/* A node's configuration counts cleanup policies from 0, and a topic from TOPIC_CLEANUP_DELETE. */
static int64_t first_choice(enum cluster_config_key key)
{
    return key == cluster_config_key_of(TOPIC_CONFIG_CLEANUP) ? TOPIC_CLEANUP_DELETE : 0;
}

const char *cluster_config_name(enum cluster_config_key key, bool for_kafka)
{
    const struct setting_row row = row_of(key);
    return (for_kafka && row.kafka_name) || !row.node_name ? row.kafka_name : row.node_name;
}

bool cluster_config_is_per_node(enum cluster_config_key key)
{
    return row_of(key).scope == PER_NODE;
}

bool cluster_config_has_default(enum cluster_config_key key)
{
    return key >= CLUSTER_CONFIG_TOPIC || row_of(key).node_name;
}

enum topic_config_type cluster_config_type(enum cluster_config_key key)
{
    static const enum topic_config_type types[] = {
        [CONFIG_TYPE_NUMBER] = TOPIC_CONFIG_TYPE_INT,
        [CONFIG_TYPE_BYTES] = TOPIC_CONFIG_TYPE_LONG,
        [CONFIG_TYPE_MILLISECONDS] = TOPIC_CONFIG_TYPE_LONG,
        [CONFIG_TYPE_RATIO] = TOPIC_CONFIG_TYPE_DOUBLE,
        [CONFIG_TYPE_FLAG] = TOPIC_CONFIG_TYPE_BOOLEAN,
        [CONFIG_TYPE_CHOICE] = TOPIC_CONFIG_TYPE_STRING,
        [CONFIG_TYPE_TEXT] = TOPIC_CONFIG_TYPE_STRING,
    };

    if (key >= CLUSTER_CONFIG_TOPIC) {
        return topic_config_info(topic_key(key))->type;
    }
    const char *node_name = row_of(key).node_name;
    return node_name ? types[node_key(node_name)->type] : TOPIC_CONFIG_TYPE_LONG;
}

struct topic_config_value cluster_config_format(enum cluster_config_key key,
                                                int64_t number,
                                                bool for_kafka)
{
    const char *node_name = row_of(key).node_name;
    struct topic_config_value value = {""};
    struct strbuf text = strbuf_of(value.text, sizeof value.text);

    /* Kafka has choices that the node's configuration lacks, such as the codec "uncompressed". */
    bool has_node_syntax =
        node_name &&
        config_put_scalar(node_key(node_name), number - first_choice(key), !for_kafka, &text);
    if (key >= CLUSTER_CONFIG_TOPIC && (for_kafka || !has_node_syntax)) {
        return topic_config_format(topic_key(key), number);
    }
    if (!node_name) {
        strbuf_format(&text, "%" PRId64, number);
    }
    return value;
}

static bool is_named(struct bytes given, const char *name)
{
    return name && bytes_equal(given, bytes_of_text(name));
}

static enum pyr_err find_key(struct bytes name,
                             enum cluster_config_key *ret_key,
                             struct pyr_error *reterr)
{
    for (enum cluster_config_key key = 0; key < CLUSTER_CONFIG_COUNT; key++) {
        const struct setting_row row = row_of(key);
        if (is_named(name, row.node_name) || is_named(name, row.kafka_name) ||
            (row.node_name && is_named(name, node_key(row.node_name)->alias))) {
            *ret_key = key;
            return PYR_OK;
        }
    }
    if (config_find(config_table(), name, &(size_t){0})) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%s cannot be changed while the cluster runs; edit each node's "
                       "configuration file and restart the node",
                       topic_config_text(name).text);
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "'%.64s' is not a cluster setting; pyralog config list shows them",
                   topic_config_text(name).text);
}

bool cluster_config_exists(struct bytes name)
{
    return find_key(name, &(enum cluster_config_key){0}, nullptr) == PYR_OK;
}

/* Check the value of @setting, whose key is @key, and store it in @config. */
static enum pyr_err parse_into(struct cluster_config *config,
                               enum cluster_config_key key,
                               const struct cluster_setting *setting,
                               struct pyr_error *reterr)
{
    const struct setting_row row = row_of(key);
    int64_t number = 0;

    if (key == CLUSTER_CONFIG_KAFKA_ADDRESS) {
        if (!config_is_host_port(setting->value, 1) || config_is_wildcard(setting->value)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "found '%s'; allowed: a host and a port that clients can reach, such as "
                           "localhost:32771",
                           setting->value);
        }
        memcpy(config->kafka_address, setting->value, sizeof config->kafka_address);
        number = checksum_crc32c(0, bytes_of_text(setting->value));
    } else if (key >= CLUSTER_CONFIG_TOPIC && (setting->has_kafka_syntax || !row.node_name)) {
        TRY(topic_config_parse(topic_key(key), setting->value, &number, reterr));
    } else if (!row.node_name) {
        TRY(parse_number(setting->value, (struct parse_range){0, INT64_MAX}, &number, reterr));
    } else {
        TRY(config_parse_scalar(node_key(row.node_name), setting->value, &number, reterr));
        number += first_choice(key);
    }
    if (setting->value[0] == '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "the value is empty; unset the setting instead");
    }
    if (number < row.least) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "as a cluster setting, it must be at least %" PRId64, row.least);
    }
    config->is_set[key] = true;
    config->numbers[key] = number;
    return PYR_OK;
}

enum pyr_err cluster_config_translate(const char *name,
                                      const char *value,
                                      struct cluster_config_translation *ret_result,
                                      struct pyr_error *reterr)
{
    struct cluster_setting setting = {.has_kafka_syntax = true};
    struct cluster_config config = {0};
    enum cluster_config_key key = 0;

    if (find_key(bytes_of_text(name), &key, nullptr) != PYR_OK || !row_of(key).node_name ||
        !is_named(bytes_of_text(name), row_of(key).kafka_name)) {
        return PYR_ERR_NOT_FOUND;
    }
    struct strbuf text = strbuf_of(setting.value, sizeof setting.value);
    strbuf_put(&text, value);
    TRY(parse_into(&config, key, &setting, reterr));
    ret_result->key = row_of(key).node_name;
    ret_result->value = cluster_config_format(key, config.numbers[key], false);
    return PYR_OK;
}

struct cluster_config cluster_config_of_node(const struct config *node)
{
    struct cluster_config config = {0};

    for (enum cluster_config_key key = 0; key < CLUSTER_CONFIG_COUNT; key++) {
        if (row_of(key).node_name && key != CLUSTER_CONFIG_KAFKA_ADDRESS) {
            config.is_set[key] = true;
            config.numbers[key] =
                config_number(node_key(row_of(key).node_name), node) + first_choice(key);
        }
    }
    return config;
}

/* Return the record that deletes @key for @node, or for all nodes if that is 0. */
static struct metadata_record tombstone_of(enum cluster_config_key key, struct node_id node)
{
    struct metadata_record record = {.kind = METADATA_RECORD_SETTING,
                                     .is_tombstone = true,
                                     .as.setting = {.name = ""}};
    struct strbuf text = strbuf_of(record.as.setting.name, sizeof record.as.setting.name);

    strbuf_put(&text, key < CLUSTER_CONFIG_TOPIC ? cluster_config_name(key, false)
                                                 : topic_config_info(topic_key(key))->name);
    if (node.value != 0) {
        strbuf_format(&text, "@%" PRId32, node.value);
    }
    ASSERT(!text.is_truncated);
    return record;
}

/* Store the value of the record for @key and @node in @config, and return whether there is one. A
 * value that only a newer version understands is ignored. */
static bool load_record(const struct metadata_image *meta,
                        enum cluster_config_key key,
                        struct node_id node,
                        struct cluster_config *config)
{
    struct cluster_setting setting = tombstone_of(key, node).as.setting;

    return metadata_image_setting(meta, &setting) &&
           parse_into(config, key, &setting, nullptr) == PYR_OK;
}

static void load_key(const struct metadata_image *meta,
                     enum cluster_config_key key,
                     struct node_id node,
                     struct cluster_config *config)
{
    config->is_for_node[key] =
        node.value != 0 && cluster_config_is_per_node(key) && load_record(meta, key, node, config);
    if (!config->is_for_node[key] && cluster_config_name(key, false)) {
        (void)load_record(meta, key, (struct node_id){0}, config);
    }
}

struct cluster_config cluster_config_load(const struct metadata_image *meta, struct node_id node)
{
    struct cluster_config config = {0};

    for (enum cluster_config_key key = 0; key < CLUSTER_CONFIG_COUNT; key++) {
        load_key(meta, key, node, &config);
    }
    return config;
}

int64_t cluster_config_lookup(const struct metadata_image *meta,
                              struct node_id node,
                              enum cluster_config_key key,
                              int64_t otherwise)
{
    struct cluster_config config = {0};

    load_key(meta, key, node, &config);
    return cluster_config_or(&config, key, otherwise);
}

static struct bytes copy_name(struct region *region,
                              enum cluster_config_key key,
                              bool for_kafka,
                              struct node_id node)
{
    char name[CLUSTER_SETTING_BYTES_MAX + 1];
    struct strbuf text = strbuf_of(name, sizeof name);

    strbuf_put(&text, cluster_config_name(key, for_kafka));
    if (node.value != 0) {
        strbuf_format(&text, "@%" PRId32, node.value);
    }
    return region_copy(region, bytes_of_text(name));
}

/* Return true if the list of settings has a row for @key on @node, which is 0 for all nodes. */
static bool is_listed(const struct cluster_config *config,
                      enum cluster_config_key key,
                      struct node_id node)
{
    if (node.value != 0) {
        return config->is_for_node[key];
    }
    return cluster_config_name(key, false) &&
           (config->is_set[key] || cluster_config_has_default(key));
}

/* What cluster_config_list() was given, and the rows that it has so far. */
struct setting_list {
    const struct metadata_image *meta;
    const struct cluster_config *defaults;
    const char *kafka_address;
    struct region *region;
    struct wire_cluster_setting *rows;
    uint32_t count;
};

static void list_node(struct setting_list *list, struct node_id node)
{
    const struct cluster_config config = cluster_config_load(list->meta, node);

    for (enum cluster_config_key key = 0; key < CLUSTER_CONFIG_COUNT; key++) {
        if (!is_listed(&config, key, node) || list->count == LISTED_SETTINGS_MAX) {
            continue;
        }
        int64_t number = cluster_config_or(&config, key, list->defaults->numbers[key]);
        const struct topic_config_value value =
            key == CLUSTER_CONFIG_KAFKA_ADDRESS
                ? topic_config_text(bytes_of_text(list->kafka_address))
                : cluster_config_format(key, number, false);
        list->rows[list->count++] = (struct wire_cluster_setting){
            .name = copy_name(list->region, key, false, node),
            .kafka_name = copy_name(list->region, key, true, node),
            .value = region_copy(list->region, bytes_of_text(value.text)),
            .is_set = config.is_set[key],
            .is_topic_default = key >= CLUSTER_CONFIG_TOPIC};
    }
}

struct wire_config_response cluster_config_list(const struct metadata_image *meta,
                                                const struct cluster_config *defaults,
                                                const char *kafka_address,
                                                struct region *region)
{
    struct setting_list list = {.meta = meta,
                                .defaults = defaults,
                                .kafka_address = kafka_address,
                                .region = region,
                                .rows =
                                    region_alloc(region, LISTED_SETTINGS_MAX, sizeof *list.rows)};
    struct cluster_node node = {0}; /* Node 0 stands for all nodes. */

    for (bool has_node = list.rows != nullptr; has_node;
         has_node = metadata_image_next_node(meta, &node)) {
        list_node(&list, node.id);
    }
    return (struct wire_config_response){.settings = list.rows, .setting_count = list.count};
}

struct topic_defaults cluster_config_topic_defaults(const struct cluster_config *config,
                                                    struct topic_defaults defaults)
{
    for (enum cluster_config_key key = CLUSTER_CONFIG_TOPIC; key < CLUSTER_CONFIG_COUNT; key++) {
        if (config->is_set[key]) {
            defaults.is_set[topic_key(key)] = true;
            defaults.numbers[topic_key(key)] = config->numbers[key];
        }
    }
    if (defaults.numbers[TOPIC_CONFIG_MIN_IN_SYNC] == 0) { /* The node's way to leave it unset. */
        defaults.is_set[TOPIC_CONFIG_MIN_IN_SYNC] = false;
    }
    return defaults;
}

struct cluster_topic cluster_default_topic(const struct controller_ctx *ctx)
{
    const struct cluster_config config = cluster_config_load(ctx->meta, (struct node_id){0});
    const struct topic_defaults defaults = cluster_config_topic_defaults(&config, ctx->defaults);
    return topic_from_defaults(&defaults, cluster_active_node_count(ctx->meta));
}

/* Find the setting that @change names, and the node that it is for, which is 0 for all nodes. */
static enum pyr_err find_target(const struct metadata_image *meta,
                                const struct wire_config_change *change,
                                enum cluster_config_key *ret_key,
                                struct node_id *ret_node,
                                struct pyr_error *reterr)
{
    struct topic_config_value name = topic_config_text(change->name);
    char *suffix = strrchr(name.text, '@');
    int64_t node = 0;

    if (!suffix) {
        *ret_node = (struct node_id){0};
        return find_key(change->name, ret_key, reterr);
    }
    *suffix++ = '\0';
    TRY(find_key(bytes_of_text(name.text), ret_key, reterr));
    TRY_WRAP(parse_number(suffix, (struct parse_range){1, EPOCH_NODES - 1}, &node, reterr), reterr,
             "invalid node id for %s", name.text);
    if (!cluster_config_is_per_node(*ret_key)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%s cannot be set for one node; set it for all nodes (--entity-default)",
                       name.text);
    }
    *ret_node = (struct node_id){(int32_t)node};
    /* The setting of a node that has left the cluster can still be deleted. */
    if (change->action != TOPIC_CONFIG_ACTION_DELETE &&
        !metadata_image_node(meta, *ret_node, &(struct cluster_node){0})) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot set %s: the cluster has no node %" PRId64,
                       name.text, node);
    }
    return PYR_OK;
}

/* Add the record for @change to @result. If it is for all nodes, also apply it to @shared. */
static enum pyr_err apply_cluster_change(const struct metadata_image *meta,
                                         struct cluster_config *shared,
                                         const struct wire_config_change *change,
                                         struct controller_result *result,
                                         struct pyr_error *reterr)
{
    enum cluster_config_key key = 0;
    struct node_id node = {0};
    TRY(find_target(meta, change, &key, &node, reterr));
    struct metadata_record record = tombstone_of(key, node);
    struct cluster_setting *setting = &record.as.setting;
    struct cluster_config *config = node.value == 0 ? shared : &(struct cluster_config){0};

    config->is_set[key] = false;
    if (change->action == TOPIC_CONFIG_ACTION_DELETE) {
        return controller_result_add(result, &record, reterr);
    }
    if (change->action != TOPIC_CONFIG_ACTION_SET) {
        return err_set(reterr, PYR_ERR_INVALID, "a cluster setting can only be set or deleted");
    }
    if (change->value.count >= sizeof setting->value) {
        return err_set(reterr, PYR_ERR_INVALID, "the value of %s is longer than %d bytes",
                       topic_config_text(change->name).text, CLUSTER_SETTING_BYTES_MAX);
    }
    record.is_tombstone = false;
    setting->has_kafka_syntax = is_named(change->name, row_of(key).kafka_name);
    struct strbuf text = strbuf_of(setting->value, sizeof setting->value);
    strbuf_put(&text, topic_config_text(change->value).text);
    if (key == CLUSTER_CONFIG_MIGRATION_POLICY) { /* Kafka ignores the case of this one. */
        for (char *at = setting->value; *at; at++) {
            *at = (char)(*at >= 'A' && *at <= 'Z' ? *at - 'A' + 'a' : *at);
        }
    }
    if (parse_into(config, key, setting, reterr) != PYR_OK) {
        err_wrap(reterr, "invalid %s", topic_config_text(change->name).text);
        return PYR_ERR_INVALID;
    }
    return controller_result_add(result, &record, reterr);
}

/* Refuse defaults with which no topic could be created. */
static enum pyr_err check_topic_defaults(const struct controller_ctx *ctx,
                                         const struct cluster_config *config,
                                         struct pyr_error *reterr)
{
    const struct topic_defaults defaults = cluster_config_topic_defaults(config, ctx->defaults);
    const struct cluster_topic base =
        topic_from_defaults(&defaults, MAX(metadata_image_counts(ctx->meta).nodes, 1));
    struct cluster_topic topic = base;

    return topic_settings_change(
        &topic, &(struct topic_edit){.defaults = &base, .is_creation = true}, reterr);
}

/* Return the value that the cluster setting @key has on the controller's node. */
static int64_t value_in_effect(const struct controller_ctx *ctx,
                               const struct cluster_config *config,
                               enum cluster_config_key key,
                               int64_t otherwise)
{
    return cluster_config_or(config, key,
                             ctx->node_config ? cluster_config_or(ctx->node_config, key, otherwise)
                                              : otherwise);
}

/* Refuse a minimum session timeout that is above the maximum. */
static enum pyr_err check_bounds(const struct controller_ctx *ctx,
                                 const struct cluster_config *config,
                                 struct pyr_error *reterr)
{
    int64_t least = value_in_effect(ctx, config, CLUSTER_CONFIG_CLASSIC_SESSION_MS_MIN, 0);
    int64_t most = value_in_effect(ctx, config, CLUSTER_CONFIG_CLASSIC_SESSION_MS_MAX, INT64_MAX);

    if (least > most) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "groups.classic_session_ms_min (%" PRId64 ") must not exceed "
                       "groups.classic_session_ms_max (%" PRId64 "); change both in one request",
                       least, most);
    }
    return PYR_OK;
}

enum pyr_err cluster_config_alter(const struct controller_ctx *ctx,
                                  const struct request_id *id,
                                  struct topic_config_changes changes,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr)
{
    struct cluster_config config = cluster_config_load(ctx->meta, (struct node_id){0});
    int64_t old_address = cluster_config_or(&config, CLUSTER_CONFIG_KAFKA_ADDRESS, -1);
    TRY(cluster_begin_alteration(ctx, id, ret_result, reterr));
    if (ret_result->is_retry) {
        return PYR_OK;
    }
    for (enum cluster_config_key key = 0; key < CLUSTER_CONFIG_COUNT; key++) {
        if (changes.replaces_all && config.is_set[key]) {
            const struct wire_config_change reset =
                topic_config_pair(cluster_config_name(key, false), nullptr);
            TRY(apply_cluster_change(ctx->meta, &config, &reset, ret_result, reterr));
        }
    }
    for (uint32_t index = 0; index < changes.count; index++) {
        TRY(apply_cluster_change(ctx->meta, &config, &changes.items[index], ret_result, reterr));
    }
    if (cluster_config_or(&config, CLUSTER_CONFIG_KAFKA_ADDRESS, old_address) != old_address &&
        metadata_image_counts(ctx->meta).nodes > 1) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "network.kafka_advertised_address can be changed only in a cluster of one "
                       "node; edit each node's configuration and restart the node");
    }
    TRY(check_topic_defaults(ctx, &config, reterr));
    TRY(check_bounds(ctx, &config, reterr));
    TRY(cluster_expire_requests(ctx, ret_result, reterr));
    controller_result_finish(ret_result);
    return PYR_OK;
}
