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

    /* The arguments, as the message that forwards them. The forwarder sets `action`, `request`,
     * `author`, `log` and the account. On the controller, `topic` becomes the id of the changed
     * topic. */
    struct wire_metadata_change args;

    /* True if the client finds the controller and retries by itself, so the operation is never
     * forwarded. A node that is not the controller then fails it with STATUS_NOT_LEADER. The
     * controller responds without waiting for new partitions to have leaders. OP_TOPIC_RESTORE and
     * the arguments below require this flag. */
    bool is_direct;
    uint64_t bytes_per_s; /* See struct cluster_reassignment. */
    uint64_t version;     /* The version that the altered topic must have, or 0 for any. */
    bool unclean_election;
    bool is_native; /* See struct topic_edit. */

    /* Results. */
    const struct cluster_topic *result; /* The topic after the change; NULL if there is none. */
    enum request_part rejected;

    /* Private to the forwarder. */
    struct message_op *call; /* The call to the controller, while it is in progress. */
    int64_t metadata_end; /* The controller's answer was based on the metadata below this offset. */
    int32_t led_count;    /* Index of the first partition that may still be electing a leader. */
};

struct log_usage {
    struct log_id log;
    uint64_t bytes;
};

/* OP_LOG_USAGE: the size of each replica on the shard that `op.shard_key` selects. */
struct log_usage_op {
    struct op op;
    struct log_usage *logs;
    uint32_t count;
};

/* OP_METADATA: calls `read` on the shard that `op.shard_key` selects. A response that describes the
 * whole cluster takes long to build, so the operation may wait in the shard's queue of expensive
 * work, as a fetch does. */
struct metadata_op {
    struct op op;
    void (*read)(struct metadata_op *op, struct broker_shard *broker); /* May set op.status. */
};
