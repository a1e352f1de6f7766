/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata manager, which runs on shard 0 of every node.
 *
 * It applies committed records of `__meta` to the metadata image (metadata/image.h), tells the
 * shards which replicas to start and stop, and publishes a read-only copy of the metadata to all
 * shards. The metadata log is an ordinary replicated log held by the configured nodes. Its leader
 * is the controller; see controller.c.
 *
 * Invariants:
 *   OFC-1  only committed metadata records are acted on
 *   OFC-2  a node keeps trying to notify its shards of a metadata change until every affected shard
 *          has received the notification
 *   OFC-3  a node never creates, deletes or replaces a log while its metadata may be out of date.
 *          Otherwise it could recreate a replica that it had deleted, with the old identity but
 *          none of the data, or give up records that a reverted majority has forgotten
 *
 * Threads: shard 0's thread only.
 */
#pragma once

#include "metadata/decommission.h"
#include "metadata/inheritance.h"
#include "metadata/move_throttle.h"
#include "metadata/nodes.h"
#include "node/controller/bootstrap.h"
#include "node/controller/forwarder.h"
#include "node/controller/node_list.h"
#include "node/shard/applier.h"
#include "node/shard/shard_msg.h"

/* Maximum number of completed reassignments that the controller records in one batch of the
 * metadata log. */
#define COMPLETED_MOVES_MAX 64

/* The maximum number of members of the metadata log: its voters and its learners. */
#define METADATA_MEMBERS_MAX (METADATA_VOTERS_MAX + QUORUM_LEARNERS_MAX)

/* The metadata manager scans partitions to tell the shards which replicas to start or stop. This is
 * the kind of scan in progress. */
enum manager_walk {
    MANAGER_WALK_NONE,
    MANAGER_WALK_TOPIC, /* Scanning all partitions of a topic that has changed. */
    /* Scanning all of this node's partitions, after it missed some metadata changes. */
    MANAGER_WALK_HELD,
    MANAGER_WALK_MOVING, /* Scanning this node's partitions to update reassignment throttles. */
};

/* The producer ids that this node hands out; see producer_ids.c. */
struct producer_ids {
    int64_t next; /* The next unused producer id in this node's current block of ids. */
    int64_t end;
    /* The number of blocks of producer ids that this node has received since startup. */
    uint64_t block_count;
    uint64_t retry_ns;        /* Earliest time to ask the controller again. */
    bool is_calling;          /* A request for a block is in flight. */
    struct op_queue requests; /* Producers that wait for a new id, in arrival order. */
};

struct metadata_manager {
    struct broker_shard *broker;
    struct bootstrap bootstrap;
    struct metadata_image *meta;
    struct hosted_partition *log; /* The replica of __meta; NULL before the cluster is formed. */
    /* Reads the metadata log, and applies its records to the in-memory metadata (`meta`). */
    struct applier applier;
    /* An allocation failed partway through a change to the in-memory cluster metadata (`meta`).
     * Only a restart repairs that, so broker_health makes the process exit. */
    bool has_partial_change;

    /* The following fields track which metadata changes the shards have been told of (OFC-2). */
    /* Sequence number of the next metadata change to send to the shards. If a scan of partitions is
     * in progress (see `walk`), that scan finishes first. */
    uint64_t seen;
    enum manager_walk walk; /* The scan in progress. */
    struct cluster_partition walked;
    struct move_counts moves;
    struct shard_msg *undelivered; /* Message to resend because the shard's mailbox was full. */
    /* Memory for the next message, or NULL. It is allocated before `seen` or `walked` advances, so
     * that a failed allocation skips no partition. */
    struct shard_msg *spare_msg;
    bool is_current; /* All metadata records committed before startup have been applied. */
    /* The offset up to which this node must apply the metadata log, while it rebuilds the in-memory
     * metadata, before it serves requests for topics. INT64_MAX means that the node must first
     * catch up with the controller. */
    int64_t known_end;

    struct producer_ids producer_ids;
    struct forwarder forwarder;
    struct node_list node_list;
    uint64_t listeners_ns; /* When this node next compares its listeners with the metadata. */

    /* Controller state. */
    struct op_queue admin_requests; /* Admin requests in arrival order. */
    bool has_pending_change;        /* A metadata change is appended but not yet applied. */
    /* The request waiting for the pending metadata change, or NULL. */
    struct op *pending_request;
    struct controller_result change;
    struct replica_response append_result; /* Result of appending the change. */
    /* The buffer in which a metadata change is built as one batch. Its size is
     * CLUSTER_DECISION_BYTES_MAX. */
    uint8_t *memory;
    bool is_unreachable[EPOCH_NODES]; /* Nodes that were unreachable at the last check. */
    /* For each node id: the node has been unreachable for longer than replace_after_ms, so its
     * replicas may be moved to other nodes. */
    bool is_lost[EPOCH_NODES];
    uint64_t unreachable_ns[EPOCH_NODES]; /* When each node became unreachable. */
    /* True if this node, as controller, is timing how long other nodes have been unreachable. The
     * timers (`unreachable_ns`) must be cleared when it stops being controller. */
    bool has_down_timers;
    uint64_t periodic_ns; /* When periodic tasks run next. */
    bool was_periodic;    /* The last metadata change came from a periodic task, not a request. */
    struct inheritance inheritance;
    uint32_t completed_move_count; /* Completed reassignments not yet recorded. */
    struct cluster_reassignment_done completed_moves[COMPLETED_MOVES_MAX];
    uint64_t open_ns; /* When to try again to open the metadata log after a failure. */
};

/* -- metadata_manager.c -- */

/** Create the metadata manager of shard 0. The caller must free it with manager_close. */
enum pyr_err manager_open(struct broker_shard *broker, struct pyr_error *reterr);

/** Free @manager (NULL does nothing). */
void manager_close(struct metadata_manager *manager);

/** Fail the pending admin requests and stop using the replica of the metadata log, which has
 * closed. */
void manager_forget_log(struct broker_shard *broker);

/** Return the controller's state if @broker is shard 0, and all zeros on any other shard. */
struct controller_state manager_controller_state(struct broker_shard *broker);

/** Run pending work. Return true if work remains that no event will trigger, so the caller must
 * poll. */
bool manager_step(struct metadata_manager *manager);

/** Return a membership configuration for the metadata log with the @count @members. Only the first
 * @staying members, which are not being decommissioned, can be voters; the rest become learners. */
struct quorum_config manager_config(const struct replica_id *members,
                                    uint32_t count,
                                    uint32_t staying);

/** Fail all admin operations, because the node is stopping. */
void manager_fail_requests(struct metadata_manager *manager);

/** Handle @msg, in which a shard asks whether one of its logs is still needed. Tell the shard to
 * remove the log if its topic was permanently deleted or the replica has moved to another node. */
void manager_on_stray_check(struct metadata_manager *manager, struct shard_msg *msg);

/** Return the controller's node id, or 0 if none is known. If this node leads the metadata log, it
 * counts as the controller only once it has applied all records from earlier epochs. */
struct node_id manager_controller(const struct metadata_manager *manager);

/** Return whether this node's in-memory metadata includes everything that was committed before the
 * current controller was elected, and all that this node knows to be committed since. */
bool manager_is_caught_up(const struct metadata_manager *manager);

/* -- upgrade.c -- */

/** Return the highest feature level that this node and all peers that have connected support. */
enum feature_level feature_level_of_peers(const struct metadata_manager *manager);

/** If the cluster metadata has a higher feature level than this node uses, adopt that level and
 * schedule saving it in the identity file. */
void feature_level_step(struct metadata_manager *manager);

/** On the controller, build the record that raises the cluster's feature level to the highest that
 * this version supports. Fails if a node is down or runs an older version. */
controller_op_fn feature_level_raise;

/* -- producer_ids.c -- */

/** Run OP_PRODUCER_ID, which gives a producer a new id, or the next epoch of its current id. */
void producer_id_start(struct broker_shard *broker, struct op *op);

/** Answer the producers that wait for an id. If this node is running out of ids, ask the controller
 * for a new block, or switch to that block once it has been committed. */
void producer_ids_step(struct metadata_manager *manager);

/** On the controller, build the metadata record that assigns a new block of producer ids to the
 * node that has sent @op (OP_ALLOCATE_IDS). */
enum pyr_err producer_ids_allocate(struct metadata_manager *manager,
                                   const struct controller_ctx *ctx,
                                   struct op *op,
                                   struct pyr_error *reterr);

/* -- listeners.c -- */

/** Send this node's named Kafka listeners to the controller if the cluster metadata lists different
 * ones for this node. */
void listeners_step(struct metadata_manager *manager);

/** Remember the Kafka listeners that a peer announces in the LISTENERS @message, so that the
 * controller can register them. */
void listeners_on_message(struct metadata_manager *manager, const struct wire_message *message);

/** If the Kafka listeners of node @id have changed, build the metadata record that registers them
 * in manager->change. */
enum pyr_err listeners_register(struct metadata_manager *manager,
                                const struct controller_ctx *ctx,
                                struct node_id id);

/* -- controller.c -- */

/** Queue an admin request for the controller. */
void controller_enqueue(struct broker_shard *broker, struct op *op);

/** Create, alter, delete or restore a topic. */
controller_op_fn controller_change_topic;

/** Start moving a partition to other nodes. */
controller_op_fn controller_reassign;

/** Give an empty log to a partition that has lost all of its replicas. */
controller_op_fn controller_recreate_partition;
controller_op_fn controller_salvage_partition;

/** Store or delete credentials, quotas and ACLs. */
controller_op_fn controller_change_access;
controller_op_fn controller_change_config;

/** Run OP_CONFIG_LIST, which lists the cluster settings. It fails on any node but the
 * controller. */
void controller_list_config(struct broker_shard *broker, struct op *op);

/** Give @op a copy of @topic as its result. */
void topic_op_set_result(struct topic_op *op, const struct cluster_topic *topic);

/** Do the controller's pending work: finish the metadata change in progress, and start the next
 * admin request or periodic task. On any other node, fail the queued requests. */
void controller_step(struct metadata_manager *manager);

/** Handle a leader's report that the reassignment of @log with the sequence number @move has
 * finished. If this node is the controller, queue the report. Otherwise forward it to the
 * controller. */
void manager_on_reassigned(struct metadata_manager *manager,
                           const struct log_id *log,
                           uint32_t move);
