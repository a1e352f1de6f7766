/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster settings: node settings that are changed for all nodes while they run.
 *
 * The metadata log stores them, and they take precedence over each node's configuration. They are
 * the rows of cluster_config.def, followed by the defaults of the topic settings. A setting has a
 * name in the node's configuration, a name in Kafka's, or both. The name selects the syntax of the
 * value: an hour is topics.defaults.retention_ms=1h, or log.retention.ms=3600000.
 *
 * A name with a suffix, such as log.level@3, sets the value for that node alone, and takes
 * precedence over the value for all nodes. Only some settings allow that.
 *
 * Threads: pure functions.
 */
#pragma once

#include "config/keys.h"
#include "io/region.h"
#include "metadata/topics.h"

enum cluster_config_key {

#define CLUSTER_CONFIG(key, ...) CLUSTER_CONFIG_##key,
#include "metadata/cluster_config.def"
    CLUSTER_CONFIG_TOPIC, /* The first of the defaults of topic settings. */
    CLUSTER_CONFIG_COUNT = (int)CLUSTER_CONFIG_TOPIC + (int)TOPIC_CONFIG_COUNT
};

/** Return the cluster setting that is the default of the topic setting @key. */
static inline enum cluster_config_key cluster_config_key_of(enum topic_config key)
{
    return (enum cluster_config_key)((int)CLUSTER_CONFIG_TOPIC + (int)key);
}

/* Values by key. Topic defaults have the numbers of wire/topic_config.h. */
struct cluster_config {
    bool is_set[CLUSTER_CONFIG_COUNT];
    bool is_for_node[CLUSTER_CONFIG_COUNT]; /* The value was set for one node alone. */
    int64_t numbers[CLUSTER_CONFIG_COUNT];
    /* The only value that is a text. A container learns its published port only after its start.
     * Its number is a checksum, so that a change of the text changes the number too. */
    char kafka_address[CLUSTER_SETTING_BYTES_MAX + 1];
};

/** Return the value of @key in @config, or @otherwise if it is not set. */
static inline int64_t cluster_config_or(const struct cluster_config *config,
                                        enum cluster_config_key key,
                                        int64_t otherwise)
{
    return config->is_set[key] ? config->numbers[key] : otherwise;
}

/** Return the name of @key, preferring Kafka's if @for_kafka. Return NULL for a topic setting whose
 * default cannot be changed. */
const char *cluster_config_name(enum cluster_config_key key, bool for_kafka);

/** Return whether @name names a cluster setting. @name is untrusted, and has no node suffix. */
bool cluster_config_exists(struct bytes name);

/** Return whether @key has a value even if it is not set: that of the node's configuration. */
bool cluster_config_has_default(enum cluster_config_key key);

/** Return whether @key can be set for one node alone. */
bool cluster_config_is_per_node(enum cluster_config_key key);

/** Return the type under which Kafka's APIs report @key. */
enum topic_config_type cluster_config_type(enum cluster_config_key key);

/** Return @number as a value for the name that cluster_config_name returns. */
struct topic_config_value cluster_config_format(enum cluster_config_key key,
                                                int64_t number,
                                                bool for_kafka);

/* A key of the node's configuration, and a value in its syntax. */
struct cluster_config_translation {
    const char *key;
    struct topic_config_value value;
};

/** Translate @value of Kafka's broker setting @name. Fails with PYR_ERR_NOT_FOUND, and no message,
 * if no key of the node corresponds to it. */
enum pyr_err cluster_config_translate(const char *name,
                                      const char *value,
                                      struct cluster_config_translation *ret_result,
                                      struct pyr_error *reterr);

/** Return the values that the node configuration @node has for the cluster settings. */
struct cluster_config cluster_config_of_node(const struct config *node);

/** Return the settings that @meta has for @node. With node 0, return those for all nodes. */
struct cluster_config cluster_config_load(const struct metadata_image *meta, struct node_id node);

/** Return the one value of @key that cluster_config_load would, or @otherwise if it is not set. */
int64_t cluster_config_lookup(const struct metadata_image *meta,
                              struct node_id node,
                              enum cluster_config_key key,
                              int64_t otherwise);

/** Return the settings for all nodes, with the values of @defaults where @meta has none, and then
 * those for single nodes. @kafka_address is the one in effect. The rows are allocated from @region,
 * which notes a failure. */
struct wire_config_response cluster_config_list(const struct metadata_image *meta,
                                                const struct cluster_config *defaults,
                                                const char *kafka_address,
                                                struct region *region);

/** Return @defaults, overridden by those that are set in @config. */
struct topic_defaults cluster_config_topic_defaults(const struct cluster_config *config,
                                                    struct topic_defaults defaults);

/** Return a nameless topic with the settings that the controller gives to a new topic. */
struct cluster_topic cluster_default_topic(const struct controller_ctx *ctx);

/** Make all of the untrusted @changes, or none. A retry of the request @id changes nothing. Fails
 * with PYR_ERR_INVALID, or with PYR_ERR_UNSUPPORTED for a codec that is not built in. */
enum pyr_err cluster_config_alter(const struct controller_ctx *ctx,
                                  const struct request_id *id,
                                  struct topic_config_changes changes,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr);
