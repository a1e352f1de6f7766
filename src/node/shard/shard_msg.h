/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages between the shards of one node.
 *
 * Shard 0 sends SHARD_MSG_START_REPLICA and SHARD_MSG_STOP_REPLICA to the shard that a log's name
 * hashes to. In the other direction, shards report leader changes and finished reassignments to
 * shard 0, and ask it whether a local log is still needed. Messages are allocated with io_alloc,
 * passed through the receiver's queue, and freed by the receiver.
 */
#pragma once

#include "node/internal.h"

enum shard_msg_kind {
    SHARD_MSG_START_REPLICA,  /* Start a replica of the log on the receiving shard. */
    SHARD_MSG_STOP_REPLICA,   /* Delete the replica: its topic was deleted or it was reassigned. */
    SHARD_MSG_LEADER_CHANGED, /* Carries a report of a partition's leader. */
    SHARD_MSG_CHECK_STRAY,    /* Asks whether a local log was deleted or reassigned. */
    SHARD_MSG_REASSIGNED,     /* Reports that the log's reassignment is complete. */
    /* Wakes an idle shard, so that it releases its reference to an outdated copy of the cluster
     * metadata. */
    SHARD_MSG_RELEASE_VIEW,
    SHARD_MSG_OPS, /* Operations and results, between any two shards. */
};

struct shard_msg {
    enum shard_msg_kind kind;
    struct shard_msg *next; /* Queue link. */
    /* For SHARD_MSG_OPS: the linked list of operations and results that this message carries. */
    struct op_mail *mail;
    /* For starting or stopping a replica: earliest time to retry after a failure. */
    uint64_t retry_ns;
    struct log_id log;
    uint32_t from; /* CHECK_STRAY: the sending shard. */
    bool is_gone;  /* STOP_REPLICA: the log is deleted permanently and cannot be restored. */
    /* For STOP_REPLICA: the partition was reassigned to other nodes. options.assignment_epoch says
     * which assignment of the partition to this node has ended. If the local replica belongs to a
     * later assignment, the message is ignored. */
    bool has_moved;
    uint32_t move; /* Sequence number of the partition reassignment in progress, if any. */
    /* The log's name. Set for START_REPLICA, STOP_REPLICA and CHECK_STRAY. */
    char name[LOG_NAME_BYTES_MAX];

    /* Used only when starting a replica. */
    struct partition_options options;
    struct produce_limits limits;
    struct quorum_config config; /* Initial configuration; the log may hold a newer one. */
    struct quorum_config wanted; /* Target replica set. */
    struct salvage_target salvage;
    struct copy_rates copy_rates;
    /* A new replica starts its election rounds (Raft terms) above this value, so that its leader
     * epochs exceed those of a deleted topic with the same name. */
    int32_t round_floor;
    /* The replica must adopt `wanted` as its target replica set. Set if the partition's replicas or
     * quorum settings have ever changed, and the sender's metadata is up to date. */
    bool has_target;
    /* The sender's cluster metadata is up to date, so the log may be created if it is missing. */
    bool is_current;
    struct log_load *creation;        /* Log creation in progress, or NULL. */
    struct hosted_partition *opening; /* See hosted_open(). */

    struct leader_report leader; /* For LEADER_CHANGED. */
};

/* A message of the kind SHARD_MSG_START_REPLICA. Unlike the other kinds, it carries a copy of the
 * topic's metadata. Modules that attach to the replica, such as tiered storage, read their settings
 * from that copy. */
struct start_replica_msg {
    struct shard_msg msg;
    struct cluster_topic topic;
    int32_t number; /* The partition's number in the topic. */
};

/** Pass a copy of @contents to shard 0, which may be this shard. Return false on failure. */
bool shard_msg_send(struct broker_shard *broker, const struct shard_msg *contents);
