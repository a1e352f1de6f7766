/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts between topic settings and struct wire_settings.
 *
 * Each of the most common settings has a typed field in messages, backups, JSON and struct
 * pyr_topic_options, and all of them convert here. The list is closed: a new setting travels only
 * as a name and a text.
 *
 * Threads: pure functions.
 */
#pragma once

#include "wire/topic_config.h"

/** Return the name of the field for @key, which backups also use, or NULL if it has none. */
const char *topic_field_name(enum topic_config key);

/** Return the name of the JSON field for @key, or NULL. It has the words of the setting's name. */
const char *topic_field_json_name(enum topic_config key);

/** Return the numeric field for @key as it is encoded. */
uint64_t topic_field_get(const struct wire_settings *fields, enum topic_config key);

/** Store @encoded in the numeric field for @key. */
void topic_field_put(struct wire_settings *fields, enum topic_config key, uint64_t encoded);

/** Store the setting's @number in the field for @key, or its @text if the field is not numeric. */
void topic_field_encode(struct wire_settings *fields,
                        enum topic_config key,
                        int64_t number,
                        struct bytes text);

/** Return whether the @fields of a TOPIC_CREATE (if @is_creation) or of another message give a
 * value for @key. If so, store it in @ret_value. */
bool topic_field_decode(const struct wire_settings *fields,
                        enum topic_config key,
                        bool is_creation,
                        struct topic_config_value *ret_value);

/* One setting of a topic, as clients show it. */
struct topic_setting {
    struct topic_config_value value;
    bool is_set; /* The value was set on the topic, and is not a default. */
    bool has_effect;
};

/** Return the setting @key of @topic, a row of a METADATA response. */
struct topic_setting topic_setting_of(const struct wire_topic *topic, enum topic_config key);
