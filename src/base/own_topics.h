/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topics in which a cluster keeps its own state.
 *
 * Only these exact names count. Any other topic is a user's, even if its name starts with "__", as
 * Debezium's and MirrorMaker's do. So is every log of an embedded store.
 */
#pragma once

#include "base/bytes.h"

#define METADATA_TOPIC "__meta"    /* Topics, nodes, users and ACLs. */
#define OFFSETS_TOPIC  "__offsets" /* Committed offsets, and the state of groups. */
#define TXN_TOPIC      "__transaction_state"
/* The table of the schema registry. Unlike the other three, it is backed up, and clients create and
 * write it. */
#define REGISTRY_TOPIC "__schemas"

/* Kafka lets the empty group id have offsets, but no members. They are stored under this name. */
#define KAFKA_EMPTY_GROUP "__empty_group_id"

enum own_topic {
    OWN_TOPIC_NONE, /* A user's topic. */
    OWN_TOPIC_METADATA,
    OWN_TOPIC_REGISTRY,
    OWN_TOPIC_OFFSETS,
    OWN_TOPIC_TXN,
};

/** Return which of the cluster's own topics is called @name. */
enum own_topic own_topic_by_name(struct bytes name);

/** Return which of the cluster's own topics the log @name, "<topic>-<partition>", belongs to. */
enum own_topic own_topic_by_log_name(const char *name);

/** Return whether the topic @name holds the cluster's own state. Lists leave such a topic out, its
 * replica count follows the size of the cluster, and none of its records may be dropped. */
static inline bool topic_is_own(struct bytes name)
{
    return own_topic_by_name(name) != OWN_TOPIC_NONE;
}

/** Return whether @topic holds what administrators have defined, and no client can send again. */
static inline bool own_topic_is_metadata(enum own_topic topic)
{
    return topic == OWN_TOPIC_METADATA || topic == OWN_TOPIC_REGISTRY;
}
