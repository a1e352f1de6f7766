/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of topic settings, and the syntax of their values.
 *
 * Every interface carries a setting as a name and a text, such as retention.ms=60000, with Kafka's
 * names and syntax. The code that applies a setting uses the number that the text stands for:
 *
 *     an integer          itself; see also enum topic_config_zero
 *     a ratio             the percentage
 *     one of some words   the position of the word in `choices`
 *     a list of words     a bit mask of their positions
 *
 * Threads: pure functions.
 */
#pragma once

#include "base/parse.h"
#include "wire/messages.h"

/* How a topic discards old records; Kafka's cleanup.policy. */
enum topic_cleanup {
    TOPIC_CLEANUP_DEFAULT = 0,        /* The cluster's default; in a change, the present policy. */
    TOPIC_CLEANUP_DELETE = 1,         /* Delete the oldest records beyond the retention limits. */
    TOPIC_CLEANUP_COMPACT = 2,        /* Keep the latest record of each key. */
    TOPIC_CLEANUP_COMPACT_DELETE = 3, /* Compact, and also apply the retention limits. */
};

enum topic_config {

#define TOPIC_CONFIG(key, ...) TOPIC_CONFIG_##key,
#include "wire/topic_config.def"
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

/* How the CLI's flags and the console read and show a value. */
enum topic_config_unit {
    TOPIC_CONFIG_UNIT_TEXT,
    TOPIC_CONFIG_UNIT_N,
    TOPIC_CONFIG_UNIT_TIME, /* The value is in milliseconds. */
    TOPIC_CONFIG_UNIT_BYTES,
    TOPIC_CONFIG_UNIT_RATIO,
};

/* The heading under which the console and the reference page list a setting. */
enum topic_config_group {
    TOPIC_CONFIG_GROUP_DURABILITY,
    TOPIC_CONFIG_GROUP_RETENTION,
    TOPIC_CONFIG_GROUP_COMPACTION,
    TOPIC_CONFIG_GROUP_RECORDS,
    TOPIC_CONFIG_GROUP_TABLE,
    TOPIC_CONFIG_GROUP_NO_EFFECT, /* Stored and reported, because Kafka's tools set it. */
};

/* What the number 0 means. If it has a special meaning, the text "0" stands for the number 1. */
enum topic_config_zero {
    TOPIC_CONFIG_ZERO_PLAIN,
    TOPIC_CONFIG_ZERO_UNLIMITED, /* The built-in default must be Kafka's text for no limit. */
    TOPIC_CONFIG_ZERO_DEFAULT,
};

/* A row of topic_config.def. */
struct topic_config_info {
    const char *name;
    enum topic_config_type type;
    enum topic_config_unit unit;
    struct parse_range range; /* The allowed values of a number. */
    const char *choices;      /* The allowed words, separated by '|', or NULL. */
    /* The built-in default. NULL for a quorum size, which defaults to a majority of replicas. */
    const char *standard;
    enum topic_config_group group;
    const char *flag; /* The CLI option without its dashes, or NULL. */
    const char *help;

    /* The optional fields. */
    const char *broker_name; /* The name under which Kafka reports the default for all topics. */
    const char *node_key;    /* The key of config/keys.def that replaces the built-in default. */
    /* ONLY_WITH: the setting has an effect only if `required_key` has one of `required_words`. */
    const char *required_words;
    enum topic_config required_key;
    enum topic_config_zero zero;
    bool is_obsolete; /* Kafka's APIs report the setting only if it is set. */
    bool is_internal; /* Users cannot alter the setting, and do not see it. */
};

/* A value as text. It is returned by value, so that its `text` can be a printf argument. */
struct topic_config_value {
    char text[TABLE_INDEXES_BYTES_MAX + 1];
};

/* The numbers are those of Kafka's IncrementalAlterConfigs, which lacks the last action. */
enum topic_config_action {
    TOPIC_CONFIG_ACTION_SET,
    TOPIC_CONFIG_ACTION_DELETE,   /* Return to the default. */
    TOPIC_CONFIG_ACTION_APPEND,   /* Add items to a list. */
    TOPIC_CONFIG_ACTION_SUBTRACT, /* Remove items from a list. */
    /* Set the value unless it is already in effect, so that a default stays a default. */
    TOPIC_CONFIG_ACTION_ENSURE,
};

struct topic_config_changes {
    const struct wire_config_change *items;
    uint32_t count;
    bool replaces_all; /* Delete the overrides that `items` does not name. */
};

/** Return the description of @key. */
const struct topic_config_info *topic_config_info(enum topic_config key);

/** Return the title of @group. */
const char *topic_config_group_name(enum topic_config_group group);

/** Return the key of the setting @name, or TOPIC_CONFIG_COUNT if there is none. */
enum topic_config topic_config_find(struct bytes name);

/** Return whether one of the @changes is for @key. */
bool topic_config_is_named(const struct topic_config_changes *changes, enum topic_config key);

/** Return whether @change gives a value to a setting that never has an effect. */
bool topic_config_is_ignored(const struct wire_config_change *change);

/** Return the change that sets @name to @value, or resets it if @value is NULL. It points to
 * both. */
struct wire_config_change topic_config_pair(const char *name, const char *value);

/** Return the change with TOPIC_CONFIG_ACTION_ENSURE for @key and @value, to which it points. */
struct wire_config_change topic_config_ensure(enum topic_config key, const char *value);

/** Return a copy of @text, truncated if it is longer than any valid value. */
struct topic_config_value topic_config_text(struct bytes text);

/** Check @text as a value of @key, and store its number, which is 0 for free text. Fails with
 * PYR_ERR_INVALID. */
enum pyr_err topic_config_parse(enum topic_config key,
                                const char *text,
                                int64_t *ret_number,
                                struct pyr_error *reterr);

/** The inverse of topic_config_parse. An invalid @number yields an invalid text. */
struct topic_config_value topic_config_format(enum topic_config key, int64_t number);

/** Apply the untrusted @change, which is not a deletion, to @value, the text of @key. Fails with
 * PYR_ERR_INVALID if the result is not a valid value. */
enum pyr_err topic_config_edit(enum topic_config key,
                               const struct wire_config_change *change,
                               struct topic_config_value *value,
                               struct pyr_error *reterr);
