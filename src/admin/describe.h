/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Describes a cluster in JSON, for both the CLI's --json and the HTTP API. The view_put_* functions
 * add fields to a JSON object that the caller has opened. The functions that list items print a
 * text table to @out if their @json is NULL.
 */
#pragma once

#include <stdio.h>

#include "pyralog.h"

#include "admin/listing.h"
#include "admin/snapshot.h"
#include "admin/topic_json.h"
#include "record/batch.h"

/** Return whether @topic uses tiered storage. */
bool topic_is_tiered(const struct wire_topic *topic);

/** Return the name of the sync policy of @topic. */
const char *topic_sync(const struct wire_topic *topic);

/** Return the codec with which the leaders of @topic compress batches. */
enum batch_codec topic_codec(const struct wire_topic *topic);

/** Add the name and settings of @topic to the JSON object that is open in @json. */
void topic_put_json(struct json *json, const struct wire_topic *topic);

/** Write the JSON field "partitions". Internal topics are left out
 * if @view hides them. */
void view_put_partitions(struct json *json, const struct view *view);

/* Health counts for a set of partitions. */
struct tally {
    uint32_t partitions;
    uint32_t online;
    uint32_t failing;          /* Partitions for which requests or background work keep failing. */
    int64_t max_lag;           /* Largest lag of any replica; -1 if the lag of one is unknown. */
    uint32_t under_replicated; /* Partitions with a replica that is down, joining or failed. */
    /* A partition's leader did not report, so `records` and `bytes` are incomplete. */
    bool are_sums_unknown;
    int64_t records;
    uint64_t bytes; /* Size of the leaders' segments. */
};

/** Add @partition to the health counts in @tally. */
void tally_add(struct tally *tally, const struct snapshot_partition *partition);

/** Return the health counts of the partitions of @topic, which start at index @first in @view. */
struct tally tally_of_topic(const struct view *view,
                            const struct wire_topic *topic,
                            uint32_t first);

/** Write the settings, health and partitions of a topic as JSON fields. @view must have been opened
 * for that one topic. */
void view_put_topic(struct json *json, const struct view *view);

/** Write the settings and health of the topics that @view lists. */
void view_put_topics(struct json *json, const struct view *view);

/** List the nodes of @view. */
void view_list_nodes(FILE *out, struct json *json, const struct view *view);

/** Write the nodes and the health of the listed topics of @view. */
void view_put_cluster(struct json *json, const struct view *view);

/** Begin a listing of consumer groups. */
struct listing groups_begin(FILE *out, struct json *json);

/** Add @group to the @listing from groups_begin. A negative @lag is left out, and so is a
 * @stuck_ms of 0. */
void group_put_entry(struct listing listing,
                     const struct pyr_group_entry *group,
                     int64_t lag,
                     int64_t stuck_ms);

/** Return the longest time for which @group has been stuck in a partition of @topic (NULL for any
 * topic), or 0. */
int64_t group_stuck_ms(const struct pyr_group *group, const char *topic);

/** Return the partition after @previous (NULL for the first) in which a record waits for @group, or
 * NULL. Those in which the group is stuck come first, and then those with older records. */
const struct pyr_group_partition *group_next_waiting(const struct pyr_group *group,
                                                     const struct pyr_group_partition *previous);

/** Add the members and offsets of the @group called @name to the open object of @json. */
void group_put_json(struct json *json, const char *name, const struct pyr_group *group);

/** Write the members and offsets of the @group called @name. */
void group_describe(FILE *out, bool is_json, const char *name, const struct pyr_group *group);
