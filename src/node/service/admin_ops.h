/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service operations that administer and describe the cluster. Only the controller changes
 * topics, replica assignments and nodes. Any node accepts a struct topic_op and forwards it there;
 * see controller/forwarder.h. See service.h for the life cycle of an operation.
 */
#pragma once

#include "metadata/topics.h"
#include "node/service/service.h"

/* A request to change the cluster metadata: OP_TOPIC_CREATE, OP_TOPIC_ALTER, OP_TOPIC_DELETE,
 * OP_TOPIC_RESTORE (metadata/topics.h), OP_REASSIGN for the partition `op.log`, or any other
 * operation that wire/ops.def marks FORWARDABLE. The operation completes once this node's copy of
 * the cluster metadata shows the change and any new partitions have leaders. It stops waiting for
 * leaders when most of its timeout has passed. */
struct topic_op {
    struct op op;

    /* The arguments, in the form of the message that forwards them to the controller. The
     * forwarding code, not the caller, sets `action`, `request`, `author`, `log` and `account`. The
     * controller sets `topic` to the id of the topic that it has changed. */
    struct wire_metadata_change args;

    /* True if the client finds the controller and retries by itself, so the operation is never
     * forwarded. A node that is not the controller then fails it with STATUS_NOT_LEADER. The
     * controller responds without waiting for new partitions to have leaders. OP_TOPIC_RESTORE and
     * the arguments below require this flag. */
    bool is_direct;
    /* For a reassignment: the rate at which each new replica may copy data; 0 for no limit. */
    uint64_t bytes_per_s;
    /* Alter the topic only if its metadata still has this version; 0 for any version. */
    uint64_t version;
    bool unclean_election;
    /* The request uses Pyralog's native protocol, so the native rules apply where they differ from
     * Kafka's; see struct topic_edit. */
    bool is_native;

    /* Results. */
    const struct cluster_topic *result; /* The topic after the change; NULL if there is none. */
    enum request_part rejected;

    /* Private to the forwarder. */
    struct message_op *call; /* The call to the controller, while it is in progress. */
    /* The offset up to which the controller had applied the metadata log when it responded. */
    int64_t metadata_end;
    /* The topic's first `led_count` partitions need no more waiting; the later ones may still be
     * electing a leader. */
    int32_t led_count;
};

struct log_usage {
    struct log_id log;
    uint64_t bytes;
};

/* OP_LOG_USAGE: reports the disk usage of each replica on one shard. `op.shard_key` selects the
 * shard. */
struct log_usage_op {
    struct op op;
    struct log_usage *logs;
    uint32_t count;
};

/* OP_METADATA: reads the cluster metadata by calling the `read` callback on the shard that
 * `op.shard_key` selects. A description of the whole cluster takes long to build, so a busy shard
 * may queue this operation, as it does with fetches. */
struct metadata_op {
    struct op op;
    void (*read)(struct metadata_op *op, struct broker_shard *broker); /* May set op.status. */
};
