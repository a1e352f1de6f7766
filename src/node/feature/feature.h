/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Features: everything that a node does beyond replicating, producing and fetching.
 *
 * A feature is one constant struct feature, which its own directory defines and which one row in
 * features/features.def names. The node knows a feature only through that struct, and also works
 * with no feature at all. CONTRIBUTING.md has a recipe for adding one.
 *
 * The node allocates a feature's private state: one block for each shard, and one for each
 * partition for which the feature calls feature_create_state().
 *
 * A feature's partition hooks run only for the partitions that have such a block, so a partition
 * does not pay for features that it does not use. The features' hooks run in the order of the rows
 * in features.def, and in reverse order when closing. Every hook is optional. No hook blocks: a
 * feature waits in tasks (task.h), or sets a timer and checks again in `poll`.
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
    /* The handlers of the operations that wire/ops.def lists for this feature. */
    const struct op_handler *handlers;
    size_t handler_count;

    /* -- Shards -- */

    /* The size of the feature's state for one shard. The state starts zeroed. */
    size_t shard_bytes;
    void (*open_shard)(struct broker_shard *broker, void *state);
    /** Free what @state points to. All replicas are closed, and all tasks are freed. */
    void (*close_shard)(struct broker_shard *broker, void *state);
    /** Called about once a second. The feature may raise warnings (shard/health.h). */
    void (*check_health)(struct broker_shard *broker, void *state);
    /** Add the feature's statistics to @rows. Return false if the feature has not finished; it is
     * then called again before the statistics are published. */
    bool (*report_shard)(struct broker_shard *broker, void *state, struct stats_rows *rows);
    /** Fill in the feature's fields of the status of a shard, for a user who may see them. */
    void (*describe_shard)(const struct broker_shard *broker,
                           const void *state,
                           struct reported_shard *shard);

    /* -- The cluster metadata, on shard 0 -- */

    /** Called on every node whenever the metadata or the controller may have changed. */
    void (*poll_metadata)(struct broker_shard *broker);
    /** Called on the controller about once a second. The feature may build one metadata @change.
     * The change may fail to commit, so the feature must build it again on each call until the
     * metadata shows it. */
    enum pyr_err (*maintain_metadata)(struct broker_shard *broker,
                                      const struct controller_ctx *ctx,
                                      struct controller_result *change,
                                      struct pyr_error *reterr);

    /* -- Partitions -- */

    /* The size of the feature's private state for one partition; see feature_create_state. */
    size_t partition_bytes;
    /** Called for every replica that opens. After a failure, the node retries the whole opening. */
    enum pyr_err (*open)(struct hosted_partition *hosted, struct pyr_error *reterr);
    /** Called for every replica after `open`, and whenever its topic's settings may have changed.
     * The replica is partition @number of @topic, which is valid only during the call. After a
     * failure, the node calls it again later. The metadata log has no topic, and gets no call. */
    enum pyr_err (*configure)(struct hosted_partition *hosted,
                              const struct cluster_topic *topic,
                              int32_t number,
                              struct pyr_error *reterr);
    /** Called after each event of the replica, such as an append or a commit. Return true if the
     * feature is waiting for a resource of the whole shard, such as cache space. The node then
     * calls this again when such a resource becomes available; see hosted_partition.h. */
    bool (*poll)(struct hosted_partition *hosted, void *state);
    /** Fail the operations that wait on the closing replica. May be called repeatedly. */
    void (*stop)(struct hosted_partition *hosted, void *state);
    /** Free what @state points to. The replica has no tasks, and no reads in progress. */
    void (*close)(struct hosted_partition *hosted, void *state);
    /** Add the feature's statistics for this replica to the shard's @summary. */
    void (*report)(const struct hosted_partition *hosted,
                   const void *state,
                   struct stats_summary *summary);
    /** Fill in the feature's fields of the status of a replica. */
    void (*describe)(const struct hosted_partition *hosted,
                     const void *state,
                     struct reported_replica *replica);
    /** Return the free disk space that the feature needs to save the replica's state. */
    int64_t (*snapshot_space_bytes)(const void *state);
    /** Return whether the damaged records of the replica may be given up now. A feature that says
     * no calls damage_accept_by_setting() when it is ready. */
    bool (*allows_loss)(const struct hosted_partition *hosted, const void *state);

    /* -- The path of a read -- */

    /* The callbacks that read records which are no longer on the local disk, but in the object
     * store (data/remote_log.h). At most one feature may set this. */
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
    /** Called when a producer's batch has been validated. Return false to let the node append it as
     * usual. To return true, the feature must either call produce_append itself or refuse the
     * batch, and set *@ret_status to the result. With STATUS_BUSY, the write stays queued and is
     * tried again; see append_fn. */
    bool (*append_batch)(struct hosted_partition *hosted,
                         void *state,
                         struct produce_op *produce,
                         enum status *ret_status,
                         struct pyr_error *reterr);
    /** Called between two queued client writes, so that the feature can append its own entries
     * without waiting for the queue to drain. */
    void (*between_writes)(struct hosted_partition *hosted, void *state);
};

/* -- For features -- */

/** Return the state that @feature keeps for the shard @broker. The node must be running
 * @feature. */
void *feature_shard_state(const struct broker_shard *broker, const struct feature *feature);

/** Return the state that @feature keeps for the partition @hosted, or NULL if it keeps none. */
void *feature_state(const struct hosted_partition *hosted, const struct feature *feature);

/** Return the state that @feature keeps for the partition @hosted, allocating it zeroed if there is
 * none. The node frees it after the `close` hook. If memory runs out, return NULL and set
 * @reterr. */
void *feature_create_state(struct hosted_partition *hosted,
                           const struct feature *feature,
                           struct pyr_error *reterr);

/** Free the state that @feature keeps for @hosted, without calling its `close` hook. The `poll`
 * hook may call this. */
void feature_free_state(struct hosted_partition *hosted, const struct feature *feature);

/* -- For the node. Each function calls the hook of the same name for all features. -- */

/** Register each feature's operation handlers, allocate its state for @broker, and call its
 * `open_shard` hook. Return false if out of memory. */
bool features_open_shard(struct broker_shard *broker);

/** Call each feature's `close_shard` hook, and free its state for @broker. */
void features_close_shard(struct broker_shard *broker);

/** Call each feature's `check_health` hook, in which it may raise warnings. */
void features_check_health(struct broker_shard *broker);

/** Let each feature add its statistics to @rows. Return false if a feature has not finished, so
 * that the caller must call again. */
bool features_report_shard(struct broker_shard *broker, struct stats_rows *rows);

/** Let each feature fill in its fields of the status report @shard. */
void features_describe_shard(const struct broker_shard *broker, struct reported_shard *shard);

/** Tell each feature that the cluster metadata or the controller may have changed. */
void features_poll_metadata(struct broker_shard *broker);

/** On the controller, let the features propose a change to the cluster metadata. @change must be
 * empty. Stop at the first feature that fills it in. */
enum pyr_err features_maintain_metadata(struct broker_shard *broker,
                                        const struct controller_ctx *ctx,
                                        struct controller_result *change,
                                        struct pyr_error *reterr);

/** Call each feature's `open` hook for the new replica @hosted. After a failure, the caller must
 * still call features_close. */
enum pyr_err features_open(struct hosted_partition *hosted, struct pyr_error *reterr);

/** Pass the settings of @topic to each feature, for the replica @hosted of its partition @number.
 * Stop at the first feature that fails. */
enum pyr_err features_configure(struct hosted_partition *hosted,
                                const struct cluster_topic *topic,
                                int32_t number,
                                struct pyr_error *reterr);

/** Call the `poll` hook of each feature that has state for @hosted. Return whether any of them is
 * waiting for a resource of the whole shard. */
bool features_poll(struct hosted_partition *hosted);

/** Return whether every feature allows giving up the damaged records of @hosted now. */
bool features_allow_loss(const struct hosted_partition *hosted);

/** Make the features fail the operations that wait on the closing replica @hosted, and end its
 * tasks. */
void features_stop(struct hosted_partition *hosted);

/** Call each feature's `close` hook for @hosted, and free its state for that partition. */
void features_close(struct hosted_partition *hosted);

/** Let each feature add its statistics for the replica @hosted to the shard's @summary. */
void features_report(const struct hosted_partition *hosted, struct stats_summary *summary);

/** Let each feature fill in its fields of @replica, the status report of @hosted. */
void features_describe(const struct hosted_partition *hosted, struct reported_replica *replica);

/** Return the most free disk space that any feature needs to save a snapshot of its state for
 * @hosted. */
int64_t features_snapshot_space_bytes(const struct hosted_partition *hosted);

/** Offer the write @produce to the features before it is queued. Return whether one of them has
 * taken it over. */
bool features_admit_write(struct hosted_partition *hosted, struct produce_op *produce);

/** Let each feature check the write @produce before it is appended. Return the first status other
 * than STATUS_OK, or STATUS_OK if all features accept the write. */
enum status features_check_write(struct hosted_partition *hosted,
                                 struct produce_op *produce,
                                 struct pyr_error *reterr);

/** Offer the validated batch of @produce to the features. Return true if one of them takes over the
 * append, whose result is then in *@ret_status. */
bool features_append_batch(struct hosted_partition *hosted,
                           struct produce_op *produce,
                           enum status *ret_status,
                           struct pyr_error *reterr);

/** Let the features append their own entries to @hosted between two queued client writes. */
void features_between_writes(struct hosted_partition *hosted);
