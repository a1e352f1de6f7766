/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A topic's settings as JSON, for the CLI and the HTTP API.
 */
#pragma once

#include "base/json.h"
#include "wire/topic_row.h"

/** Return the name of the JSON field that shows the common setting @key as a number or word, or
 * NULL if the setting appears only in "configs" or "table". */
const char *topic_json_name(enum topic_config key);

/** Write the field "configs", the settings that were set on @topic, and
 * "configs_without_effect". */
void topic_put_configs(struct json *json, const struct wire_topic *topic);

/** Write the field "default_configs", the settings that were not set on @topic. */
void topic_put_default_configs(struct json *json, const struct wire_topic *topic);

/** Write an object with the JSON Schema of each setting, ordered by group. The console builds its
 * form from these. */
void topic_put_schemas(struct json *json);
