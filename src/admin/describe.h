/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Describes a cluster in JSON, for both the CLI's --json and the HTTP API.
 */
#ifndef ADMIN_DESCRIBE_H
#define ADMIN_DESCRIBE_H

#include <stdio.h>

#include "admin/snapshot.h"
#include "record/batch.h"

/* Sync policy names, indexed by policy number. */
#define TOPIC_SYNC_COUNT 3
extern const char *const topic_sync_names[TOPIC_SYNC_COUNT];

/* Names of the cleanup policies. The first is the name of PYR_CLEANUP_DELETE. */
#define TOPIC_CLEANUP_COUNT 3
extern const char *const topic_cleanup_names[TOPIC_CLEANUP_COUNT];

/** Return the name of the sync policy of @topic. */
const char *topic_sync(const struct wire_topic *topic);

/** Return the codec that the topic @settings select. */
enum batch_codec topic_codec(const struct wire_settings *settings);

/** Write the settings of @topic as a JSON object, left unclosed so that the caller can add
 * fields. */
void topic_put_json(FILE *out, const struct wire_topic *topic);

/** Write the JSON field "partitions" and close the enclosing object. Internal topics are left out
 * if @view hides them. */
void view_put_partitions(FILE *out, const struct view *view);

#endif /* ADMIN_DESCRIBE_H */
