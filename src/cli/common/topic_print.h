/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints a topic's settings as text or JSON.
 */
#ifndef COMMON_TOPIC_PRINT_H
#define COMMON_TOPIC_PRINT_H

#include "wire/messages.h"

/* Sync policy names, indexed by policy number. */
#define TOPIC_SYNC_COUNT 3
extern const char *const topic_sync_names[TOPIC_SYNC_COUNT];

/* Names of the cleanup policies. The first is the name of PYR_CLEANUP_DELETE. */
#define TOPIC_CLEANUP_COUNT 3
extern const char *const topic_cleanup_names[TOPIC_CLEANUP_COUNT];

/** Print the settings of @topic as text. */
void topic_put_text(const struct wire_topic *topic);

/** Print the settings of @topic as a JSON object, left unclosed so that the caller can add
 * fields. */
void topic_put_json(const struct wire_topic *topic);

/** Return the name of the sync policy of @topic. */
const char *topic_sync(const struct wire_topic *topic);

/** Return whether the cluster created @topic for its own use. */
bool topic_is_internal(const struct wire_topic *topic);

#endif /* COMMON_TOPIC_PRINT_H */
