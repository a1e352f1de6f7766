/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service operations that administer and describe the cluster. Only the controller changes
 * topics, replica assignments and nodes; another node answers STATUS_NOT_LEADER and names the
 * controller in `op.leader`. See service.h for the life cycle of an operation.
 */
#ifndef SERVICE_ADMIN_OPS_H
#define SERVICE_ADMIN_OPS_H

#include "metadata/records.h"
#include "node/service/service.h"

/* OP_TOPIC_CREATE, OP_TOPIC_ALTER, OP_TOPIC_DELETE and OP_TOPIC_RESTORE; see metadata/topics.h. */
struct topic_op {
    struct op op;

    /* Arguments. */
    struct request_id request;
    struct topic_id topic; /* If all zeros, `name` selects the topic. Also a result. */
    struct bytes name;

    /* Arguments of a creation, where zero selects the node's default, and of an alteration. */
    uint64_t version; /* The version that the altered topic must have, or 0 for any. */
    int32_t partition_count;
    struct quorum_rules rules;
    struct cluster_settings settings;
    bool has_policy;      /* Otherwise a new topic gets the node's default sync policy. */
    bool has_compression; /* Otherwise the codec is the node's default, or stays as it is. */
};

/* OP_REASSIGN and OP_FORCE_RECONFIGURE, for the partition `op.log`. After a forced reconfiguration,
 * `op.message` says how much of the log is known to be missing. */
struct replicas_op {
    struct op op;
    /* The target replicas with the preferred leader first, or the voters that are lost for good. */
    const struct node_id *nodes;
    uint32_t node_count;
    uint32_t reassignments; /* For OP_REASSIGN: how often the partition was reassigned before. */
};

/* OP_LEADER_MOVE, which makes `node` the leader of `op.log`, and OP_DECOMMISSION. */
struct node_op {
    struct op op;
    struct node_id node;
    bool is_undo; /* Cancel the decommissioning of the node. */
};

/* OP_NODE_STATUS: one page of the status of the shard that `op.shard_key` selects. */
struct node_status_op {
    struct op op;
    struct bytes cursor; /* Empty for the first page; then the "next" value of the previous page. */
    struct bytes json;   /* The result. */
};

/* OP_METADATA: calls `read` on the shard that `op.shard_key` selects. A response that describes the
 * whole cluster takes long to build, and this makes it take its turn among that shard's reads. */
struct metadata_op {
    struct op op;
    void (*read)(struct metadata_op *op, struct broker_shard *broker); /* May set op.status. */
};

#endif /* SERVICE_ADMIN_OPS_H */
