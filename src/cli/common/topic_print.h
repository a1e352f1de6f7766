/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/common/topic_print - what a topic is like, for people and for programs.
 *
 * Threads: the one that calls.
 */
#ifndef COMMON_TOPIC_PRINT_H
#define COMMON_TOPIC_PRINT_H

#include "wire/messages.h"

/* The names of sync policies, in the order of their numbers. */
#define TOPIC_SYNC_COUNT 3
extern const char *const topic_sync_names[TOPIC_SYNC_COUNT];

/** Print what @topic is like, some lines. Borrows. */
void topic_put_text(const struct wire_topic *topic);

/** Print the same as a JSON object that is left open, for more fields. Borrows. */
void topic_put_json(const struct wire_topic *topic);

/** Return the name of the sync policy of @topic. */
const char *topic_sync(const struct wire_topic *topic);

/** Return whether the cluster created @topic for its own use. Such names start with "__". */
bool topic_is_internal(const struct wire_topic *topic);

#endif /* COMMON_TOPIC_PRINT_H */
