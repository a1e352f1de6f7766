/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts between topic settings and struct wire_settings.
 *
 * Version 0.1.0 had a typed field for each of the most common settings. Its messages, its backups,
 * its JSON and struct pyr_topic_options still have these fields, and all convert here. The list is
 * closed: a new setting travels only as a name and a text.
 *
 * Threads: pure functions.
 */
#pragma once

#include "wire/topic_config.h"

/** Return the name of the field for @key, which JSON and backups also use, or NULL if it has
 * none. */
const char *topic_field_name(enum topic_config key);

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

/** Move the `configs` of @create into its fields, for a node of version 0.1.0. PYR_ERR_UNSUPPORTED:
 * a setting has no field. PYR_ERR_INVALID: a value is invalid. */
MUST_CHECK enum pyr_err topic_fields_downgrade(struct wire_topic_create *create,
                                               struct pyr_error *reterr);

/* One setting of a topic, as clients show it. */
struct topic_setting {
    struct topic_config_value value;
    bool is_set; /* The value was set on the topic, and is not a default. */
    bool has_effect;
};

/** Return the setting @key of @topic, a row of a METADATA response. */
struct topic_setting topic_setting_of(const struct wire_topic *topic, enum topic_config key);
