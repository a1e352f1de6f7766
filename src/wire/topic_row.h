/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the settings of a topic from its row in a METADATA response.
 *
 * The row lists the settings that were set on the topic, and the inherited defaults that differ
 * from the built-in ones. Every other setting has its built-in default.
 *
 * Threads: pure functions.
 */
#pragma once

#include "wire/topic_config.h"

/* One setting of a topic, as clients show it. */
struct topic_setting {
    struct topic_config_value value;
    bool is_set; /* The value was set on the topic, and is not a default. */
    bool has_effect;
};

/** Return the setting @key of @topic. */
struct topic_setting topic_setting_of(const struct wire_topic *topic, enum topic_config key);

/** Return the number (topic_config.h) that is in effect for @key, which must be a setting without
 * negative numbers. It is 0 for a value that this version cannot parse. */
uint64_t topic_number_of(const struct wire_topic *topic, enum topic_config key);

/** Return whether the cleanup policy of @topic includes `compact`. */
bool topic_is_compacted(const struct wire_topic *topic);

/** Return whether @topic is served as a table. */
bool topic_is_table(const struct wire_topic *topic);
