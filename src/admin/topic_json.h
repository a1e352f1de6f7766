/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A topic's settings as JSON, for the CLI and the HTTP API.
 */
#pragma once

#include "base/json.h"
#include "wire/topic_row.h"

/** Return the name of the top-level JSON field of a topic that shows the setting @key, or NULL if
 * the setting appears only in the objects "configs" or "table". */
const char *topic_json_name(enum topic_config key);

/** Write the JSON field "configs", with the settings that were set explicitly on @topic, and the
 * field "configs_without_effect", which names those of them that have no effect. */
void topic_put_configs(struct json *json, const struct wire_topic *topic);

/** Write the JSON field "default_configs", with the settings for which @topic uses the default. */
void topic_put_default_configs(struct json *json, const struct wire_topic *topic);

/** Write an object with the JSON Schema of each topic setting, ordered by category. The web console
 * builds its settings form from these. */
void topic_put_schemas(struct json *json);
