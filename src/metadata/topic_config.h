/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Topic configurations: a topic's settings under Kafka's names, with values as text.
 *
 * A topic stores its configuration in two forms. "Settings" are the parsed values that take effect
 * (the topic's fields `settings` and, for quorums, `rules`). "Overrides" are the names and text
 * values that were set explicitly, such as retention.ms=60000. Overrides let a Kafka client read
 * back exactly what it wrote, even if Pyralog ignores or rounds the value.
 *
 *     Kafka client    sets an override     topic_configs_change() updates the setting
 *     native client   changes a setting    topic_configs_record() updates the override
 *
 * topic_config.def lists the configuration names. A table's options exist only as overrides.
 *
 * Invariants:
 *   TCF-1  A topic's overrides and its settings agree, whichever of the two was changed last.
 *   TCF-2  Setting min.insync.replicas never makes the write quorum smaller than a majority.
 *
 * Threads: pure functions.
 */
#ifndef METADATA_TOPIC_CONFIG_H
#define METADATA_TOPIC_CONFIG_H

#include "base/parse.h"
#include "metadata/records.h"
#include "pyralog/client.h"
#include "record/table_indexes.h"

enum topic_config {

#define TOPIC_CONFIG(key, ...) TOPIC_CONFIG_##key,
#include "metadata/topic_config.def"
    TOPIC_CONFIG_COUNT
};

/* The numbers are those of Kafka's DescribeConfigs. */
enum topic_config_type {
    TOPIC_CONFIG_TYPE_BOOLEAN = 1,
    TOPIC_CONFIG_TYPE_STRING = 2,
    TOPIC_CONFIG_TYPE_INT = 3,
    TOPIC_CONFIG_TYPE_LONG = 5,
    TOPIC_CONFIG_TYPE_DOUBLE = 6,
    TOPIC_CONFIG_TYPE_LIST = 7,
};

enum topic_config_use {
    TOPIC_CONFIG_USE_EFFECTIVE,
    TOPIC_CONFIG_USE_STORED,
    TOPIC_CONFIG_USE_OBSOLETE,
};

/* A row of topic_config.def. */
struct topic_config_info {
    const char *name;
    enum topic_config_type type;
    enum topic_config_use use;
    struct parse_range range; /* The allowed values of a number. */
    /* The allowed words, separated by '|'; NULL if there is no such list. */
    const char *choices;
    /* The built-in default. NULL for a quorum size, which defaults to a majority of replicas. */
    const char *standard;
    const char *broker_name; /* May be NULL. */
    const char *help;
};

/* A value as text. It is returned by value, so that its `text` can be a printf argument. */
struct topic_config_value {
    char text[TABLE_INDEXES_BYTES_MAX + 1];
};

/* The numbers are those of Kafka's IncrementalAlterConfigs. */
enum topic_config_action {
    TOPIC_CONFIG_ACTION_SET,
    TOPIC_CONFIG_ACTION_DELETE,   /* Return to the default. */
    TOPIC_CONFIG_ACTION_APPEND,   /* Add items to a list. */
    TOPIC_CONFIG_ACTION_SUBTRACT, /* Remove items from a list. */
};

/* A requested change. All fields are untrusted. */
struct topic_config_change {
    struct bytes name;
    struct bytes value;
    enum topic_config_action action;
};

struct topic_config_changes {
    const struct topic_config_change *items;
    uint32_t count;
    bool replaces_all; /* Delete the overrides that `items` does not name. */
};

/** Return the description of @key. */
const struct topic_config_info *topic_config_info(enum topic_config key);

/** Return the text that @key was set to on @topic, or NULL. The result points into @topic. */
const char *topic_config_override(const struct cluster_topic *topic, enum topic_config key);

/** Return the value of @key on @topic: its override, or else the default that the topic uses. */
struct topic_config_value topic_config_value(const struct cluster_topic *topic,
                                             enum topic_config key);

/** Return the value of @key on @topic as a number. If the setting is an enumeration, return the
 * index of its value in the list of allowed values. */
int64_t topic_config_number(const struct cluster_topic *topic, enum topic_config key);

/**
 * Apply @changes to the config overrides (explicitly set values) of @topic, and update its quorum
 * sizes and other settings to match. Deleting an override restores the value in @defaults. The
 * caller must then validate the resulting quorum sizes and settings.
 *
 * PYR_ERR_INVALID: a name or a value is invalid. @topic is then partly changed.
 */
MUST_CHECK enum pyr_err topic_configs_change(struct cluster_topic *topic,
                                             const struct cluster_topic *defaults,
                                             const struct topic_config_changes *changes,
                                             struct pyr_error *reterr);

/** Call after changing the settings or quorum sizes of @topic; @before is the topic before the
 * change. Updates the topic's config overrides, the name=value text that Kafka clients read, to
 * match (TCF-1). PYR_ERR_INVALID: the overrides do not fit into the topic's metadata record. */
MUST_CHECK enum pyr_err topic_configs_record(struct cluster_topic *topic,
                                             const struct cluster_topic *before,
                                             struct pyr_error *reterr);

/** Return min.insync.replicas of @topic, capped at its replication factor; 1 if it is unset. */
int32_t topic_config_quorum_min(const struct cluster_topic *topic);

/* The table options of a topic; see struct pyr_table_options. */
struct topic_table {
    bool is_enabled;
    enum pyr_table_partitioner partitioner;
    uint64_t memory_bytes;
    const char *indexes; /* Never NULL. May point into the topic. */
};

/** Return the table options of @topic. */
struct topic_table topic_config_table(const struct cluster_topic *topic);

#endif /* METADATA_TOPIC_CONFIG_H */
