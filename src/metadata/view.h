/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata view: the cluster's nodes, topics, partitions and leaders, readable on every shard
 * without locks.
 *
 * Shard 0 publishes a new view whenever it has applied a change to the metadata image. A view is
 * immutable and shares its unchanged topics with the previous one. Only the leader of a partition
 * and the liveness of a node change in place, so read those once and keep the result.
 *
 *     const struct metadata_view *view = service_metadata(broker);
 *     const struct view_topic *topic = view_topic_by_name(view, name);
 *     const struct view_partition *partition = view_partition(topic, number);
 *     if (!partition) {
 *         ...it does not exist, or this node cannot tell because view_is_ready is false...
 *     }
 *
 * Invariants:
 *   VIW-1  a view and everything that it points to stay valid until the shard that asked for it
 *          returns to its event loop
 *   VIW-2  a metadata change is in the view before this node reports that it has been applied
 *
 * Threads: any shard.
 */
#pragma once

#include <stdatomic.h>

#include "metadata/cluster_config.h"
#include "metadata/records.h"

/* A reassignment keeps the old replicas until the new ones have caught up. */
#define VIEW_REPLICAS_MAX (2 * REPLICATION_FACTOR_MAX)

struct view_partition {
    struct log_id log;
    _Atomic uint64_t leader; /* Private; see view_leader. */
    /* The last high watermark that a leader reported. It changes in place, and is for metrics. */
    _Atomic int64_t high_watermark;
    uint32_t shard_key;     /* Selects the shard that handles this partition. */
    uint32_t reassignments; /* The number of reassignments so far. */
    /* The target replicas come first in `replicas`, starting with the preferred leader. The
     * replicas that a reassignment in progress removes follow them. */
    struct node_id replicas[VIEW_REPLICAS_MAX];
    uint8_t replica_count;
    uint8_t removing_count;
    uint8_t adding; /* Bit i is set if a reassignment in progress adds replicas[i]. */
    bool is_reassigning;
};

/* A topic in the read-only copy of the cluster metadata, which omits deleted topics. */
struct view_topic {
    struct cluster_topic topic;
    struct bytes name;                 /* Points to topic.name. */
    struct view_partition *partitions; /* topic.partition_count elements, indexed by number. */
    /* The topic took its round_floor from a deleted topic of the same name, and started empty. So
     * only that topic or its predecessors can have had a leader epoch up to the floor. */
    bool starts_above_floor;
    uint64_t grown_ns; /* When this node learned of the topic's newest partitions. */
};

/* What this node knows about the leader of a partition. */
struct view_leader {
    struct node_id node; /* 0 if the partition has no leader. */
    /* The epoch of the latest known leader, even if it no longer leads; 0 if none is known. See
     * LTB-2 in peer/leaders.h. */
    int32_t epoch;
    uint32_t in_sync; /* Bit i is set if replicas[i] is in sync. */
};

/* A leader's announcement to all nodes of its epoch and the partition's in-sync replicas. */
struct leader_report {
    struct log_id log;
    int32_t epoch;   /* The leader epoch. Its low 10 bits are the leader's node id. */
    bool is_leading; /* False once the node has stepped down. */
    uint8_t in_sync_count;
    uint16_t in_sync[VIEW_REPLICAS_MAX]; /* Node ids, including the leader's. The rest are 0. */
    int64_t high_watermark;              /* A record offset, as of the leader's last check. */
};

struct metadata_view {
    struct cluster_id cluster; /* All zeros until the cluster has formed. */
    /* NULL if this copy of the cluster metadata may be served to clients. Otherwise the copy may
     * lack existing topics, and this string explains why. */
    const char *not_ready;
    /* This node is connected to the controller and has caught up with it since connecting. If so, a
     * topic missing from this copy of the metadata does not exist, or was only just created. */
    bool is_current;
    struct node_id controller; /* 0 if this node knows of none. */
    /* This node has received the metadata log up to `received_end`, and this struct reflects it up
     * to `applied_end`. The records in between may be committed without this node knowing it
     * yet. */
    int64_t received_end;
    int64_t applied_end;

    const struct cluster_node *nodes; /* Sorted by id. */
    /* Indexed like `nodes`: how many replicas each node hosts, including those of deleted
     * topics. */
    const uint32_t *replica_counts;
    const struct cluster_listeners *listeners; /* Indexed like `nodes`. */
    uint32_t node_count;
    const struct view_topic *const *topics; /* Sorted by name. */
    uint32_t topic_count;
    uint32_t partition_count; /* The total over all topics. */

    struct access_table access; /* All credentials, quotas and ACLs. */
    bool has_quotas;

    const struct cluster_group_config *const *group_configs; /* Sorted by group. */
    uint32_t group_config_count;

    struct cluster_config config;        /* The cluster settings that apply to this node. */
    struct cluster_config shared_config; /* Only those that are set for all nodes. */
    uint32_t config_version;             /* Changes whenever `config` may have changed. */
    bool is_bound_to_store;              /* See TIR-8 in tier/host/owner.h. */
    uint32_t store_generation; /* The highest with which the cluster has owned a store, or 0. */
};

/** Return whether @view, a read-only copy of the cluster metadata, may be served to clients. */
static inline bool view_is_ready(const struct metadata_view *view)
{
    return !view->not_ready;
}

/** Return the topic called @name, which is untrusted input, or NULL. */
const struct view_topic *view_topic_by_name(const struct metadata_view *view, struct bytes name);

/** Return the name under which Kafka clients see the topic @name. view_topic_by_name takes both. */
struct bytes view_kafka_name(struct bytes name);

/** Return the topic with @id, or NULL. */
const struct view_topic *view_topic_by_id(const struct metadata_view *view,
                                          const struct topic_id *id);

/** Return partition @number of @topic, or NULL if @topic is NULL or has no such partition. */
static inline const struct view_partition *view_partition(const struct view_topic *topic,
                                                          int32_t number)
{
    bool exists = topic && number >= 0 && number < topic->topic.partition_count;
    return exists ? &topic->partitions[number] : nullptr;
}

/** Return the partition whose log is @log, or NULL. */
const struct view_partition *view_partition_by_log(const struct metadata_view *view,
                                                   const struct log_id *log);

/** Return the leader and the in-sync replicas of @partition. */
struct view_leader view_leader(const struct view_partition *partition);

/** Return the settings of the untrusted @group, whose overrides may be empty. */
struct cluster_group_config view_group_config(const struct metadata_view *view, struct bytes group);

/** Return the index of the first element of `group_configs` whose group sorts after @group. */
uint32_t view_group_config_after(const struct metadata_view *view, struct bytes group);

/** Return node @id, or NULL. */
const struct cluster_node *view_node(const struct metadata_view *view, struct node_id id);

/** Return where the Kafka clients of a node must connect, if the node has @registered this address.
 * In a cluster of one node, a cluster setting can replace it. */
static inline const char *view_kafka_address(const struct metadata_view *view,
                                             const char *registered)
{
    bool is_replaced = view->config.is_set[CLUSTER_CONFIG_KAFKA_ADDRESS] && view->node_count == 1;

    return is_replaced && registered[0] ? view->config.kafka_address : registered;
}

/** Return whether @id is this node or a node that it has recently heard from. */
bool view_node_is_alive(const struct metadata_view *view, struct node_id id);

/** Return whether @partition lacks a leader, although enough of its nodes are up to elect one. */
bool view_is_electing(const struct metadata_view *view, const struct view_partition *partition);

/** Return whether @id is this node, or a node that Kafka clients are told about. That includes a
 * node that has been silent for some seconds, but not one that is stopping. */
bool view_node_is_listed(const struct metadata_view *view, struct node_id id);

/** Return whether a Kafka client may be sent to node @id, because it is alive and listed. */
bool view_node_is_serving(const struct metadata_view *view, struct node_id id);
