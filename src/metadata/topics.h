/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Controller operations on topics: create, alter, delete and restore.
 *
 *            create           delete            grace period           a month
 *     (none) ------> ACTIVE ---------> DELETED --------------> PURGED ---------> (none)
 *                      ^                  |
 *                      +---- restore -----+
 *
 * An active topic has a unique name. A deleted topic is no longer served but keeps its data; its
 * name is free at once, so a script can delete and recreate it. A purged topic has no partition
 * metadata, and any node that still has one of its logs may remove that log. Time alone changes no
 * state: when the grace period or the month is over, the controller writes a record that does.
 *
 * Requests are idempotent. A client that gets no response retries with the same request id,
 * possibly at another controller. The request's result is stored in the same batch as the change,
 * so a retry sees both or neither. It never creates a second topic or deletes a newer topic of the
 * same name.
 *
 * Invariants:
 *   TOP-1  No two active topics have the same name.
 *   TOP-2  A retried request changes nothing and returns the original result.
 *   TOP-3  The metadata records for a topic's partitions are written in the same batch that creates
 *          the topic or adds those partitions. They are deleted in the batch that permanently
 *          removes the topic.
 *   TOP-4  A topic's owner is the account that created it, and never changes.
 *
 * Threads: the controller's thread. The functions are pure: the same image, request, time and
 * random generator produce the same batch.
 */
#pragma once

#include "base/own_topics.h"
#include "base/prng.h"
#include "metadata/result.h"
#include "metadata/topic_settings.h"

/* The part of a request that made the controller reject it. */
enum request_part {
    REQUEST_PART_NONE,
    REQUEST_PART_NAME,
    REQUEST_PART_PARTITIONS,
    REQUEST_PART_REPLICATION_FACTOR,
    REQUEST_PART_ASSIGNMENT,
    REQUEST_PART_CONFIG,
};

/* The inputs of a controller operation. */
struct controller_ctx {
    /* The committed cluster metadata, held in memory; see metadata/result.h. */
    const struct metadata_image *meta;
    struct prng *prng;
    int64_t now_ms; /* Current time by the metadata log's clock, which ignores wall-clock jumps. */
    /* Minimum number of other nodes with which each node should share partitions; 0 selects the
     * default (metadata/placement.h). */
    int32_t scatter_width;
    /* Nodes that are not responding. EPOCH_NODES elements, indexed by node id; may be NULL. */
    const bool *is_unresponsive;
    /* Returns the last known leader epoch of @log, or EPOCH_NONE. May be NULL. */
    int32_t (*leader_epoch)(const void *leaders, const struct log_id *log);
    /* Returns the node that has announced that it leads @log, or node 0. May be NULL. */
    struct node_id (*leader)(const void *leaders, const struct log_id *log);
    const void *leaders;
    /* Number of request results kept for retries; 0 means CLUSTER_REQUESTS_MAX. */
    uint32_t requests_max;
    uint64_t budget_bytes;   /* The smallest memory budget of any node, or 0 for no limit. */
    bool has_store;          /* This node has an object store. */
    struct bytes_mut memory; /* Buffer for the batch, of CLUSTER_DECISION_BYTES_MAX bytes. */
    /* The node's defaults for the settings that a topic has not set. */
    struct topic_defaults defaults;
    const struct cluster_config *node_config; /* The node's own settings. May be NULL. */
    struct account_viewer requester;          /* The client that gets the error messages. */
    /* Optional output: which field of a topic request (name, partition count, ...) caused the
     * request to be rejected. */
    enum request_part *ret_rejected;
};

/* Replicas that a client has chosen for consecutive partitions. */
struct cluster_assignment {
    uint32_t partition_count; /* 0 if the controller chooses. */
    uint32_t replica_count;
    const struct node_id *nodes; /* The replicas of each partition, preferred leader first. */
};

/* A request to create a topic. A count of zero selects the default. */
struct cluster_create_request {
    struct request_id request;
    const char *name;
    /* An internal topic such as `__offsets`, which users cannot alter or delete. */
    bool is_internal;
    struct cluster_owner owner;
    int32_t partition_count;
    int32_t replication_factor;
    bool unclean_election;
    bool is_native; /* For these two, see struct topic_edit. */
    struct topic_config_changes configs;
    struct cluster_assignment assignment;
};

/* Identifies a request and the topic that it applies to. */
struct cluster_topic_selector {
    struct request_id request;
    struct topic_id topic; /* If all zeros, the topic is selected by name. */
    const char *name;
};

/* A request to alter a topic. A count of zero is left unchanged. Only a native request may
 * repeat the current partition count. */
struct cluster_alter_request {
    struct cluster_topic_selector selector;
    uint64_t version; /* The expected version of the topic, or 0 for any. */
    int32_t partition_count;
    int32_t replication_factor;
    bool is_native; /* For these two, see struct topic_edit. */
    struct topic_config_changes configs;
    /* The replicas of the added partitions. If the request changes the replication factor instead,
     * the new replicas of all partitions. */
    struct cluster_assignment assignment;
};

/* The name under which Kafka clients see OFFSETS_TOPIC; see protocol/kafka/consumer_offsets.h. */
#define OFFSETS_KAFKA_TOPIC "__consumer_offsets"

/* Partitions of `__offsets`. Groups in the same partition share a coordinator. */
#define OFFSETS_PARTITIONS 16

/** Return the default replication factor and quorums of topics. */
struct quorum_rules cluster_default_rules(const struct controller_ctx *ctx);

/** Return whether the topic @name has coordinators. Any user may create it and look it up. */
bool cluster_topic_has_coordinators(struct bytes name);

/** Return whether only nodes may create and write the topic @name. That is so for the cluster's own
 * topics except the schema registry, and for the names of Kafka's internal topics. */
bool cluster_topic_is_internal(struct bytes name);

/** Validate a topic name: 1 to 249 letters, digits, '.', '_' or '-'. It must not be "." or "..", or
 * the name of an internal topic. Fails with PYR_ERR_INVALID. */
enum pyr_err cluster_topic_name_check(const char *name, struct pyr_error *reterr);

/**
 * Create a topic and place its partitions.
 *
 * PYR_ERR_INVALID: the name, counts or quorums are invalid, or the cluster has too few nodes.
 * PYR_ERR_EXISTS: the name is taken. PYR_ERR_TOO_LARGE: the cluster has reached its topic or
 * partition limit. PYR_ERR_UNSUPPORTED: this version does not implement a setting.
 */
enum pyr_err cluster_topic_create(const struct controller_ctx *ctx,
                                  const struct cluster_create_request *creation,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr);

/**
 * Change a topic's settings, quorums or partition count.
 *
 * PYR_ERR_NOT_FOUND: no such active topic. PYR_ERR_INVALID: a value is invalid, or the request adds
 * partitions to a migration's copy without repeating pyralog.migration.source. PYR_ERR_CONDITION:
 * the topic's version has changed. PYR_ERR_UNSUPPORTED: the request reduces the partition count or
 * changes unclean_election.
 */
enum pyr_err cluster_topic_alter(const struct controller_ctx *ctx,
                                 const struct cluster_alter_request *alteration,
                                 struct controller_result *ret_result,
                                 struct pyr_error *reterr);

/** Apply @resets to @topic, and return true. Return false and change nothing if the result would be
 * invalid, or have another write quorum. */
bool cluster_topic_try_reset(const struct controller_ctx *ctx,
                             struct cluster_topic *topic,
                             struct topic_config_changes resets);

/** Give the cluster's own topic @name at least three replicas and at least the configured factor
 * and write quorum, as far as the cluster has nodes.
 * No batch is stored in @ret_result if there is nothing to do, or if too few nodes are up. */
void cluster_replicate_internal_topic(const struct controller_ctx *ctx,
                                      const char *name,
                                      struct controller_result *ret_result);

/** Delete the topic selected by @selector. PYR_ERR_NOT_FOUND: no such active topic. */
enum pyr_err cluster_topic_delete(const struct controller_ctx *ctx,
                                  const struct cluster_topic_selector *selector,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr);

/**
 * Restore a deleted topic. A name selects the most recently deleted one.
 *
 * PYR_ERR_NOT_FOUND: there is none, or its grace period has ended. PYR_ERR_EXISTS: another topic
 * now has the name.
 */
enum pyr_err cluster_topic_restore(const struct controller_ctx *ctx,
                                   const struct cluster_topic_selector *selector,
                                   struct controller_result *ret_result,
                                   struct pyr_error *reterr);

/**
 * Purge one topic that was deleted at least @grace_ms ago: remove its partitions from the metadata,
 * so that nodes may remove its data. Alternatively, remove the last metadata record of one topic
 * that was purged at least CLUSTER_TOMBSTONE_MS ago.
 *
 * The controller calls this periodically. The result has no batch if nothing is due.
 */
enum pyr_err cluster_purge_expired_topics(const struct controller_ctx *ctx,
                                          int64_t grace_ms,
                                          struct controller_result *ret_result,
                                          struct pyr_error *reterr);

/** Add tombstones to @result for the oldest request results (kept to deduplicate retries), if there
 * are too many. They expire by count rather than age, because the clock may jump while a client is
 * waiting for its response. */
enum pyr_err cluster_expire_requests(const struct controller_ctx *ctx,
                                     struct controller_result *result,
                                     struct pyr_error *reterr);

/** Build a result whose batch holds only @record, or that has no batch if @record is NULL. */
enum pyr_err cluster_write_record(const struct controller_ctx *ctx,
                                  const struct metadata_record *record,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr);

/** Start @ret_result for a change that concerns no topic. It records the request @id, or has
 * `is_retry` set if that request has already been applied. */
enum pyr_err cluster_begin_alteration(const struct controller_ctx *ctx,
                                      const struct request_id *id,
                                      struct controller_result *ret_result,
                                      struct pyr_error *reterr);
