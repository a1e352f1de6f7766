/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Features: everything that a node does beyond replicating, producing and fetching.
 *
 * A feature is one constant struct feature, which its own directory defines and which one row in
 * features/features.def names. The node knows a feature only through that struct, and also works
 * with no feature at all. CONTRIBUTING.md has a recipe for adding one.
 *
 * The node keeps a feature's private state, one block for each shard and one for each partition for
 * which the feature asks.
 *
 * The hooks of a partition run only if it has a block of the feature, so a partition does not pay
 * for features that it does not use. Hooks run in the order of the rows, except that closing goes
 * backward. Every hook is optional. No hook blocks: a feature waits in tasks (task.h), or sets a
 * timer and checks again in `poll`.
 *
 * Threads: the shard's thread.
 */
#pragma once

#include "node/service/op.h"
#include "node/shard/node.h"

struct cluster_topic;
struct controller_ctx;
struct controller_result;
struct produce_op;
struct remote_log;
struct reported_replica;
struct reported_shard;
struct stats_rows;
struct stats_summary;

struct feature {
    const struct op_handler *handlers; /* For the feature's rows in wire/ops.def. */
    size_t handler_count;

    /* -- Shards -- */

    size_t shard_bytes; /* The size of its state for a shard, which starts zeroed. */
    void (*open_shard)(struct broker_shard *broker, void *state);
    /** Free what @state points to. All replicas are closed, and all tasks are freed. */
    void (*close_shard)(struct broker_shard *broker, void *state);
    /** Called about once a second. It may raise warnings (shard/health.h). */
    void (*check_health)(struct broker_shard *broker, void *state);
    /** Add to the statistics in @rows. Return false to be called again before they are
     * published. */
    bool (*report_shard)(struct broker_shard *broker, void *state, struct stats_rows *rows);
    /** Fill in the feature's fields of the status of a shard, for a user who may see them. */
    void (*describe_shard)(const struct broker_shard *broker,
                           const void *state,
                           struct reported_shard *shard);

    /* -- The cluster metadata, on shard 0 -- */

    /** Called on every node whenever the metadata or the controller may have changed. */
    void (*poll_metadata)(struct broker_shard *broker);
    /** Called on the controller about once a second. It may build one metadata @change, which may
     * fail to commit, so the feature builds it until the metadata has it. */
    enum pyr_err (*maintain_metadata)(struct broker_shard *broker,
                                      const struct controller_ctx *ctx,
                                      struct controller_result *change,
                                      struct pyr_error *reterr);

    /* -- Partitions -- */

    size_t partition_bytes; /* The size of its state for a partition; see feature_create_state. */
    /** Called for every replica that opens. After a failure, the node retries the whole opening. */
    enum pyr_err (*open)(struct hosted_partition *hosted, struct pyr_error *reterr);
    /** Called for every replica after `open`, and whenever its topic's settings may have changed.
     * The replica is partition @number of @topic, which is valid only during the call. After a
     * failure, the node calls it again later. The metadata log has no topic, and gets no call. */
    enum pyr_err (*configure)(struct hosted_partition *hosted,
                              const struct cluster_topic *topic,
                              int32_t number,
                              struct pyr_error *reterr);
    /** Called after each event of the replica. Return whether the partition is blocked; see
     * hosted_partition.h. */
    bool (*poll)(struct hosted_partition *hosted, void *state);
    /** Fail the operations that wait on the closing replica. May be called repeatedly. */
    void (*stop)(struct hosted_partition *hosted, void *state);
    /** Free what @state points to. The replica has no tasks, and no reads in progress. */
    void (*close)(struct hosted_partition *hosted, void *state);
    /** Add the replica's share to the shard's @summary. */
    void (*report)(const struct hosted_partition *hosted,
                   const void *state,
                   struct stats_summary *summary);
    /** Fill in the feature's fields of the status of a replica. */
    void (*describe)(const struct hosted_partition *hosted,
                     const void *state,
                     struct reported_replica *replica);
    /** Return the free disk space that the feature needs to save the replica's state. */
    int64_t (*snapshot_space_bytes)(const void *state);

    /* -- The path of a read -- */

    /* Serves the records before the local start; see data/remote_log.h. One feature at most. */
    const struct remote_log *remote_log;

    /* -- The path of a write -- */

    /** Return true to take over @produce before it is queued. The feature then either completes it
     * or passes it to produce_enqueue. */
    bool (*admit_write)(struct hosted_partition *hosted, void *state, struct produce_op *produce);
    /** Check @produce, which is first in the write queue. Return STATUS_OK to let it proceed,
     * STATUS_BUSY to keep it in the queue, or another status to refuse it. For a producer's batch,
     * this runs before the records are validated, so that the feature can add rules to
     * produce->validation, and again afterward, so that it can act on the result. */
    enum status (*check_write)(struct hosted_partition *hosted,
                               void *state,
                               struct produce_op *produce,
                               struct pyr_error *reterr);
    /** Return true to append a producer's valid batch in place of the node. The feature calls
     * produce_append or refuses the batch, and sets *@ret_status as an append_fn would. */
    bool (*append_batch)(struct hosted_partition *hosted,
                         void *state,
                         struct produce_op *produce,
                         enum status *ret_status,
                         struct pyr_error *reterr);
    /** Called between two queued writes, so that the feature's own appends need not wait for
     * all. */
    void (*between_writes)(struct hosted_partition *hosted, void *state);
};

/* -- For features -- */

/** Return the state of @feature, which must be among the node's features, for @broker. */
void *feature_shard_state(const struct broker_shard *broker, const struct feature *feature);

/** Return the state of @feature for @hosted, or NULL if it has none. */
void *feature_state(const struct hosted_partition *hosted, const struct feature *feature);

/** Give @hosted a zeroed state of @feature, unless it has one, and return the state. The node frees
 * it after `close`. If memory runs out, return NULL and say so in @reterr. */
void *feature_create_state(struct hosted_partition *hosted,
                           const struct feature *feature,
                           struct pyr_error *reterr);

/** Free the state of @feature for @hosted, without calling `close`. `poll` may call this. */
void feature_free_state(struct hosted_partition *hosted, const struct feature *feature);

/* -- For the node. Each function calls the hook of the same name for all features. -- */

/** Also allocate the states and bind the handlers. Return false if out of memory. */
bool features_open_shard(struct broker_shard *broker);

/** Also free the states. */
void features_close_shard(struct broker_shard *broker);

/** Let the features raise their warnings. */
void features_check_health(struct broker_shard *broker);

/** Return whether all features have finished. */
bool features_report_shard(struct broker_shard *broker, struct stats_rows *rows);

/** Fill in @shard. */
void features_describe_shard(const struct broker_shard *broker, struct reported_shard *shard);

/** Let the features look at the metadata. */
void features_poll_metadata(struct broker_shard *broker);

/** Stop at the first feature that builds a @change, which must be empty. */
MUST_CHECK enum pyr_err features_maintain_metadata(struct broker_shard *broker,
                                                   const struct controller_ctx *ctx,
                                                   struct controller_result *change,
                                                   struct pyr_error *reterr);

/** After a failure, the caller must still call features_close. */
MUST_CHECK enum pyr_err features_open(struct hosted_partition *hosted, struct pyr_error *reterr);

/** Stop at the first failure. */
MUST_CHECK enum pyr_err features_configure(struct hosted_partition *hosted,
                                           const struct cluster_topic *topic,
                                           int32_t number,
                                           struct pyr_error *reterr);

/** Return whether any feature must be polled again soon. */
bool features_poll(struct hosted_partition *hosted);

/** Also end the tasks of @hosted. */
void features_stop(struct hosted_partition *hosted);

/** Also free the states. */
void features_close(struct hosted_partition *hosted);

/** Add to @summary. */
void features_report(const struct hosted_partition *hosted, struct stats_summary *summary);

/** Fill in @replica. */
void features_describe(const struct hosted_partition *hosted, struct reported_replica *replica);

/** Return the largest result. */
int64_t features_snapshot_space_bytes(const struct hosted_partition *hosted);

/** Return whether a feature has taken over @produce. */
bool features_admit_write(struct hosted_partition *hosted, struct produce_op *produce);

/** Return the first status that is not STATUS_OK, if any. */
enum status features_check_write(struct hosted_partition *hosted,
                                 struct produce_op *produce,
                                 struct pyr_error *reterr);

/** Stop at the first feature that takes over the append, and return whether one did. */
bool features_append_batch(struct hosted_partition *hosted,
                           struct produce_op *produce,
                           enum status *ret_status,
                           struct pyr_error *reterr);

/** Let the features append to @hosted. */
void features_between_writes(struct hosted_partition *hosted);
