/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller, which runs on the leader of the metadata log and makes one metadata change at a
 * time.
 *
 * Each request or periodic task is evaluated against the metadata image. The resulting records are
 * appended only if the log has not grown meanwhile; otherwise the request is evaluated again. The
 * response and the next change wait until the records are committed and applied (DCN-1 in
 * metadata/result.h). Periodic tasks register the cluster and its nodes, advance reassignments,
 * replicate `__offsets`, purge deleted topics and pass changed defaults on to the topics.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/time_units.h"
#include "metadata/access.h"
#include "metadata/lost_partition.h"
#include "metadata/salvage.h"
#include "metadata/topics.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"
#include "node/replica/reassignment.h"
#include "node/service/settings.h"
#include "node/shard/feature_level.h"
#include "wire/txn.h"

#define PERIODIC_NS UINT64_C(1000000000)

/* -- Inputs -- */

/* Mark the nodes that have been down for so long that their replicas must be moved to other nodes.
 * The downtime counts from when this node became the controller at the earliest. */
static void update_lost_nodes(struct metadata_manager *manager)
{
    const struct broker_shard *broker = manager->broker;
    uint64_t grace_ns =
        (uint64_t)service_setting(manager->broker, CLUSTER_CONFIG_REPLACE_AFTER_MS) * NS_PER_MS;

    manager->has_down_timers = true;
    for (int32_t node = 1; node < EPOCH_NODES; node++) {
        uint64_t *silent_ns = &manager->unreachable_ns[node];
        if (!manager->is_unreachable[node]) {
            *silent_ns = 0;
        } else if (*silent_ns == 0) {
            *silent_ns = broker->now_ns;
        }
        manager->is_lost[node] =
            grace_ns > 0 && *silent_ns > 0 && broker->now_ns - *silent_ns >= grace_ns;
    }
}

static int32_t leader_epoch(const void *broker, const struct log_id *log)
{
    return leaders_find(broker, log).epoch;
}

static struct node_id announced_leader(const void *broker, const struct log_id *log)
{
    const struct leader_report report = leaders_find(broker, log);

    return report.is_leading ? epoch_node(report.epoch) : (struct node_id){0};
}

static struct controller_ctx make_context(struct metadata_manager *manager)
{
    struct cluster_node node = {0};
    while (metadata_image_next_node(manager->meta, &node)) {
        const struct peer *peer = broker_find_peer(manager->broker, node.id);
        bool is_self = node_id_equal(node.id, manager->broker->node->self.node);
        manager->is_unreachable[node.id.value] = !is_self && !(peer && peer_is_alive(peer));
    }

    return (struct controller_ctx){
        .meta = manager->meta,
        .prng = &manager->broker->prng,
        .now_ms = partition_now_ms(manager->log->partition),
        .is_unresponsive = manager->is_unreachable,
        .leader_epoch = leader_epoch,
        .leader = announced_leader,
        .leaders = manager->broker,
        .requests_max = manager->broker->node->requests_max,
        .budget_bytes = budget_cluster_limit(manager->broker->io),
        .has_store = manager->broker->node->remote.store != nullptr,
        .memory = {manager->memory, CLUSTER_DECISION_BYTES_MAX},
        .defaults = manager->broker->node->topic_defaults,
        .node_config = &manager->broker->node->config,
    };
}

static struct request_id request_of(const struct wire_metadata_change *args)
{
    struct request_id id;
    memcpy(id.value, args->request.value, REQUEST_ID_BYTES);
    return id;
}

static struct cluster_owner requester_of(const struct wire_metadata_change *args)
{
    return (struct cluster_owner){args->account, account_name_of(args->account_name)};
}

enum pyr_err controller_change_topic(struct metadata_manager *manager,
                                     const struct controller_ctx *ctx,
                                     struct op *op,
                                     struct pyr_error *reterr)
{
    const struct topic_op *topic = (struct topic_op *)op;
    const struct wire_metadata_change *args = &topic->args;
    uint32_t width = args->assignment_width;
    char name[TOPIC_NAME_BYTES_MAX + 1];
    const struct cluster_topic_selector selector = {request_of(args), args->topic, name};
    const struct topic_config_changes configs = {args->configs, args->config_count,
                                                 args->replaces_configs};
    const struct cluster_assignment assignment = {width > 0 ? args->assigned_count / width : 0,
                                                  width, (const void *)args->assigneds};
    static_assert(sizeof *args->assigneds == sizeof *assignment.nodes, "a row is only a node id");

    string_copy(args->name, name, sizeof name);
    /* The internal topics of the group and transaction coordinators are created when a client first
     * needs them. Their settings are fixed. */
    if (op->kind == OP_TOPIC_CREATE && cluster_topic_has_coordinators(bytes_of_text(name))) {
        static_assert(TXN_PARTITIONS == OFFSETS_PARTITIONS, "both topics have the same settings");
        /* The segment size is the default, except in tests that want the log compacted early. */
        const struct topic_config_value segment_bytes = topic_config_format(
            TOPIC_CONFIG_SEGMENT_BYTES, (int64_t)manager->broker->node->metadata_segment_bytes);
        const struct wire_config_change fixed[] = {
            topic_config_ensure(TOPIC_CONFIG_CLEANUP, "compact"),
            topic_config_ensure(TOPIC_CONFIG_SEGMENT_BYTES, segment_bytes.text)};
        const struct cluster_create_request creation = {
            .request = selector.request,
            .name = name,
            .is_internal = true,
            .partition_count = OFFSETS_PARTITIONS,
            .configs = {.items = fixed, .count = COUNT_OF(fixed)}};
        return cluster_topic_create(ctx, &creation, &manager->change, reterr);
    }
    if (op->kind == OP_TOPIC_CREATE) {
        const struct cluster_create_request creation = {.request = selector.request,
                                                        .name = name,
                                                        .owner = requester_of(args),
                                                        .partition_count = args->partition_count,
                                                        .replication_factor =
                                                            args->replication_factor,
                                                        .unclean_election = topic->unclean_election,
                                                        .is_native = topic->is_native,
                                                        .configs = configs,
                                                        .assignment = assignment};
        return cluster_topic_create(ctx, &creation, &manager->change, reterr);
    }
    if (op->kind == OP_TOPIC_ALTER) {
        const struct cluster_alter_request alteration = {.selector = selector,
                                                         .version = topic->version,
                                                         .partition_count = args->partition_count,
                                                         .replication_factor =
                                                             args->replication_factor,
                                                         .is_native = topic->is_native,
                                                         .configs = configs,
                                                         .assignment = assignment};
        return cluster_topic_alter(ctx, &alteration, &manager->change, reterr);
    }
    if (op->kind == OP_TOPIC_DELETE) {
        return cluster_topic_delete(ctx, &selector, &manager->change, reterr);
    }
    return cluster_topic_restore(ctx, &selector, &manager->change, reterr);
}

enum pyr_err controller_reassign(struct metadata_manager *manager,
                                 const struct controller_ctx *ctx,
                                 struct op *op,
                                 struct pyr_error *reterr)
{
    struct topic_op *topic = (struct topic_op *)op;
    uint32_t count = topic->args.assigned_count;
    struct cluster_reassignment move = {.log = op->log,
                                        .node_count = (int32_t)count,
                                        .bytes_per_s = topic->bytes_per_s,
                                        .may_resize = topic->args.may_resize};
    if (count > REPLICATION_FACTOR_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "%u replicas given, but the maximum is %d", count,
                       REPLICATION_FACTOR_MAX);
    }
    for (uint32_t index = 0; index < count; index++) {
        move.nodes[index] = topic->args.assigneds[index].node;
    }
    enum pyr_err err =
        cluster_partition_reassign(ctx, &move, topic->args.reassignments, &manager->change, reterr);
    if (err == PYR_ERR_INVALID || err == PYR_ERR_BUSY) {
        topic->rejected = REQUEST_PART_ASSIGNMENT;
    }
    return err;
}

enum pyr_err controller_recreate_partition(struct metadata_manager *manager,
                                           const struct controller_ctx *ctx,
                                           struct op *op,
                                           struct pyr_error *reterr)
{
    const struct wire_partition_recreate *args =
        &((struct message_op *)op)->args.partition_recreate;

    TRY(cluster_partition_recreate(ctx, &args->log, args->moves, &manager->change, reterr));
    if (manager->change.batch.count > 0 && leaders_find(manager->broker, &args->log).is_leading) {
        return err_set(reterr, PYR_ERR_CONDITION, "the partition already has a leader");
    }
    return PYR_OK;
}

enum pyr_err controller_salvage_partition(struct metadata_manager *manager,
                                          const struct controller_ctx *ctx,
                                          struct op *op,
                                          struct pyr_error *reterr)
{
    const struct wire_partition_salvage *args = &((struct message_op *)op)->args.partition_salvage;
    const struct cluster_salvage_step step = {.log = args->log,
                                              .phase = (enum salvage_phase)args->phase,
                                              .epoch = args->epoch,
                                              .keeper = args->keeper,
                                              .moves = args->moves};

    return cluster_partition_salvage(ctx, &step, &manager->change, reterr);
}

enum pyr_err controller_change_access(struct metadata_manager *manager,
                                      const struct controller_ctx *ctx,
                                      struct op *op,
                                      struct pyr_error *reterr)
{
    const struct wire_metadata_change *args = &((struct topic_op *)op)->args;
    const struct request_id request = request_of(args);
    const struct access_table changes = {args->changes, args->change_count};
    return cluster_access_alter(ctx, &request, changes, &manager->change, reterr);
}

enum pyr_err controller_change_config(struct metadata_manager *manager,
                                      const struct controller_ctx *ctx,
                                      struct op *op,
                                      struct pyr_error *reterr)
{
    const struct wire_metadata_change *args = &((struct topic_op *)op)->args;
    const struct request_id request = request_of(args);
    const struct topic_config_changes changes = {args->configs, args->config_count,
                                                 args->replaces_configs};
    enum pyr_err err;
    if (op->kind == OP_GROUP_CONFIG_ALTER) {
        const struct group_alteration alteration = {
            args->group, changes, args->author, requester_of(args),
            service_group_config(manager->broker, args->group)};
        TRY(group_name_check(args->group, reterr));
        err = group_config_alter(ctx, &request, &alteration, &manager->change, reterr);
    } else {
        err = cluster_config_alter(ctx, &request, changes, &manager->change, reterr);
        /* A changed cluster setting may be the default of topic settings. Run the periodic task
         * that updates the topics without delay. */
        manager->periodic_ns = 0;
    }
    if (err == PYR_ERR_INVALID) {
        *ctx->ret_rejected = REQUEST_PART_CONFIG;
    }
    return err;
}

static void answer_default_queries(struct metadata_manager *manager, struct message_op *op)
{
    const struct wire_config_list *request = &op->args.config_list;
    const struct controller_ctx ctx = make_context(manager);
    struct wire_default_answer *answers =
        region_alloc(&op->op.results, request->question_count, sizeof *answers);

    for (uint32_t index = 0; answers && index < request->question_count; index++) {
        enum topic_config key = topic_config_find(request->questions[index].name);
        answers[index].is_kept =
            key != TOPIC_CONFIG_COUNT &&
            inheritance_keeps_value(&ctx, &request->questions[index].topic, key);
        op->result.config_response.answer_count++;
    }
    op->result.config_response.answers = answers;
}

void controller_list_config(struct broker_shard *broker, struct op *op)
{
    struct wire_config_response *result = &((struct message_op *)op)->result.config_response;

    if (!settings_check_controller(broker, op)) {
        return;
    }
    struct cluster_config defaults = broker->node->config;
    const struct cluster_topic topic = service_default_topic(broker);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        defaults.numbers[cluster_config_key_of(key)] = topic_config_number(&topic, key);
    }
    *result = cluster_config_list(broker->manager->meta, &defaults, service_kafka_address(broker),
                                  &op->results);
    answer_default_queries(broker->manager, (struct message_op *)op);
    op_complete(broker, op, STATUS_OK);
}

/* Return @op as a struct topic_op, or NULL if it is of another kind. */
static struct topic_op *as_topic_op(struct op *op)
{
    ASSERT(op);
    return op_rules_of(op)->is_forwardable ? (struct topic_op *)op : nullptr;
}

/* Log the quorums of the topic that is being changed, unless it has the @configured factor. */
static void log_chosen_quorums(struct metadata_manager *manager, struct quorum_rules configured)
{
    const struct cluster_topic *topic = &manager->change.topic;

    if (topic->rules.voter_count != configured.voter_count) {
        broker_log(manager->broker, "topic_quorums",
                   "topic '%s' gets %s, write quorum %" PRId32 " and read quorum %" PRId32
                   "; the default is %s and write quorum %" PRId32,
                   topic->name, plural((uint64_t)topic->rules.voter_count, "replica").text,
                   topic->rules.write_quorum, topic->rules.read_quorum,
                   plural((uint64_t)configured.voter_count, "replica").text,
                   configured.write_quorum);
    }
}

static enum pyr_err evaluate_request(struct metadata_manager *manager,
                                     struct op *op,
                                     struct pyr_error *reterr)
{
    struct controller_ctx ctx = make_context(manager);
    struct topic_op *topic = as_topic_op(op);

    if (topic) {
        topic->rejected = REQUEST_PART_NONE;
        ctx.ret_rejected = &topic->rejected;
        ctx.requester = (struct account_viewer){topic->args.account, topic->args.sees_owners};
    }
    enum pyr_err err = op_handler_of(manager->broker, op)->evaluate(manager, &ctx, op, reterr);
    if (topic && topic->args.is_dry_run) {
        manager->change.batch.count = 0;
    }
    if (err == PYR_OK && topic && topic->args.replication_factor != 0 &&
        manager->change.batch.count > 0) {
        log_chosen_quorums(manager, cluster_default_rules(&ctx));
    }
    return err;
}

/* -- Periodic tasks -- */

/* Build, in manager->change, the metadata record that registers the node @entry with the
 * details from its handshake. Builds no record if that handshake has not arrived. */
static enum pyr_err register_node(struct metadata_manager *manager,
                                  const struct controller_ctx *ctx,
                                  const struct cluster_peer *entry)
{
    struct broker_shard *broker = manager->broker;
    const struct broker_node *self = broker->node;
    const struct peer *peer = broker_find_peer(broker, entry->id);
    struct cluster_node node = {.id = entry->id};
    bool is_self = node_id_equal(entry->id, self->self.node);
    if (!is_self && !peer) {
        return PYR_OK;
    }
    /* Once the list of nodes has been changed at runtime, the other nodes' configuration files may
     * lack this node. So register a new node only if it was added at runtime too. Also wait until
     * it has acknowledged the current list. Until then, the stored handshake may come from a
     * removed node that had the same id. */
    uint64_t version = manager->node_list.version;
    bool lacks_confirmation =
        peer && version > 0 && (entry->version == 0 || peer->node_list_version != version);
    if (lacks_confirmation &&
        !metadata_image_node(ctx->meta, entry->id, &(struct cluster_node){0})) {
        return PYR_OK;
    }
    node.storage = is_self ? self->self.storage : peer->member.storage;
    node.shard_count = (int32_t)(is_self ? self->dir->shards : peer->shard_count);
    memcpy(node.peer_address, entry->address, sizeof node.peer_address);
    (void)snprintf(node.client_address, sizeof node.client_address, "%s",
                   is_self ? self->client_address : peer->client_address);
    (void)snprintf(node.kafka_address, sizeof node.kafka_address, "%s",
                   is_self ? self->kafka_address : peer->kafka_address);
    (void)snprintf(node.rack, sizeof node.rack, "%s", is_self ? self->rack : peer->rack);
    TRY(cluster_node_register(ctx, &node, &manager->change, nullptr));
    return manager->change.batch.count > 0 ? PYR_OK : listeners_register(manager, ctx, node.id);
}

/* Build a record for the first node whose registration changed. The batch is empty if none did. */
static void register_changed_node(struct metadata_manager *manager,
                                  const struct controller_ctx *ctx)
{
    manager->change.batch.count = 0;
    for (int32_t id = 1; id < EPOCH_NODES && manager->change.batch.count == 0; id++) {
        const struct cluster_peer *entry = &manager->node_list.nodes[id];
        if (entry->address[0] && register_node(manager, ctx, entry) != PYR_OK) {
            manager->change.batch.count = 0; /* Skip this node. */
        }
    }
}

/* Purge a deleted topic when its grace period is over, or earlier if a node is short of space. */
static enum pyr_err purge_topics(struct metadata_manager *manager,
                                 const struct controller_ctx *ctx,
                                 struct pyr_error *reterr)
{
    struct broker_shard *broker = manager->broker;
    struct node_id low = disk_space_find_low_node(broker);
    int64_t grace_ms = service_setting(broker, CLUSTER_CONFIG_DELETE_GRACE_MS);
    struct cluster_topic topic;
    if (low.value != 0 && metadata_image_oldest_topic(ctx->meta, CLUSTER_TOPIC_DELETED, &topic) &&
        topic.since_ms <= ctx->now_ms) {
        grace_ms = 0;
        broker_log_warning(
            broker, "topic_purged",
            "node %d is low on disk space, so the deleted topic '%s' is removed now and "
            "cannot be restored",
            low.value, topic.name);
    }
    return cluster_purge_expired_topics(ctx, grace_ms, &manager->change, reterr);
}

static void apply_topic_defaults(struct metadata_manager *manager, const struct controller_ctx *ctx)
{
    uint32_t count = inheritance_continue(&manager->inheritance, ctx, &manager->change);

    if (count > 0) {
        broker_log(manager->broker, "topic_defaults_applied",
                   "applying changed defaults to %s, including '%s'", plural(count, "topic").text,
                   manager->change.topic.name);
    }
}

static enum pyr_err evaluate_maintenance(struct metadata_manager *manager,
                                         const struct controller_ctx *ctx,
                                         struct pyr_error *reterr)
{
    if (manager->change.batch.count == 0) {
        /* Clear the reports of finished reassignments now, although the metadata change that
         * records them may fail to commit. If it does, the partitions' leaders send their reports
         * again. */
        uint32_t count = manager->completed_move_count;
        manager->completed_move_count = 0;
        TRY(cluster_complete_reassignments(ctx, manager->completed_moves, count, &manager->change,
                                           reterr));
    }
    if (manager->change.batch.count == 0) {
        update_lost_nodes(manager);
        cluster_drain_nodes(ctx, manager->is_lost, &manager->change);
    }
    if (manager->change.batch.count == 0) {
        TRY(node_list_remove_drained(manager, ctx, reterr));
    }
    if (manager->change.batch.count == 0) {
        cluster_replicate_internal_topic(ctx, OFFSETS_TOPIC, &manager->change);
    }
    if (manager->change.batch.count == 0) {
        cluster_replicate_internal_topic(ctx, TXN_TOPIC, &manager->change);
    }
    if (manager->change.batch.count == 0) {
        TRY(purge_topics(manager, ctx, reterr));
    }
    if (manager->change.batch.count == 0) {
        TRY(features_maintain_metadata(manager->broker, ctx, &manager->change, reterr));
    }
    if (manager->change.batch.count == 0) {
        apply_topic_defaults(manager, ctx);
    }
    return PYR_OK;
}

/* Run the controller's periodic tasks in order until one produces records for the metadata log.
 * Return false if none does. */
static bool evaluate_periodic_tasks(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    const struct broker_node *node = broker->node;
    const struct controller_ctx ctx = make_context(manager);
    struct cluster_identity self = {.id = node->identity->cluster,
                                    .feature_level = feature_level_of_peers(manager)};
    (void)snprintf(self.name, sizeof self.name, "%s", node->cluster_name);
    struct pyr_error error;
    enum pyr_err err = cluster_bootstrap(&ctx, &self, &manager->change, &error);
    if (err != PYR_OK) {
        broker_log_failure(broker, "controller_error", "%s", error.message);
        return false;
    }
    if (manager->change.batch.count == 0) {
        register_changed_node(manager, &ctx);
    }
    return evaluate_maintenance(manager, &ctx, &error) == PYR_OK && manager->change.batch.count > 0;
}

/* -- Metadata changes -- */

/* Append the batch in manager->change to the metadata log. On PYR_ERR_BUSY, the caller must compute
 * the batch again later, from the metadata that is current by then (DCN-1). */
static enum pyr_err append_change(struct metadata_manager *manager, struct pyr_error *reterr)
{
    const struct controller_result *decision = &manager->change;
    ASSERT(!manager->has_pending_change);

    return hosted_append(manager->log, decision->batch, decision->expected_end,
                         &manager->append_result, reterr);
}

void topic_op_set_result(struct topic_op *op, const struct cluster_topic *topic)
{
    struct cluster_topic *copy = region_alloc(&op->op.results, 1, sizeof *copy);

    op->result = copy ? memcpy(copy, topic, sizeof *copy) : nullptr;
}

static void complete_request(struct metadata_manager *manager, struct op *op)
{
    struct topic_op *topic = as_topic_op(op);

    if (topic) {
        topic->args.topic = manager->change.topic.id;
        topic->metadata_end = metadata_image_end(manager->meta);
    }
    /* A retried request may refer to a topic that is no longer in the metadata. Then
     * partition_count is 0, and only the topic id is returned. */
    if (topic && manager->change.topic.partition_count > 0) {
        topic_op_set_result(topic, &manager->change.topic);
    }
    /* Write the requested topic settings that have no effect to the server log, because Kafka's
     * responses have no field for a warning. */
    for (uint32_t index = 0; topic && !topic->args.is_dry_run && index < topic->args.config_count;
         index++) {
        const struct wire_config_change *change = &topic->args.configs[index];
        if (topic_config_is_ignored(change)) {
            broker_log_warning(manager->broker, "setting_ignored",
                               "topic '%s': %s has no effect in Pyralog",
                               manager->change.topic.name, topic_config_text(change->name).text);
        }
    }
    op_complete(manager->broker, op, STATUS_OK);
}

/* Check whether the metadata change in progress has been committed and applied, or lost, and handle
 * its request accordingly. Return whether the next change can start. */
static bool poll_pending_change(struct metadata_manager *manager)
{
    ASSERT(manager->has_pending_change || !manager->pending_request);

    if (!manager->has_pending_change) {
        return true;
    }
    enum replica_commit_status fate =
        replica_response_status(manager->log->replica, &manager->append_result);
    bool is_applied =
        metadata_image_end(manager->meta) >= manager->append_result.proposal.offset_end;
    if (fate == COMMIT_STATUS_PENDING || (fate == COMMIT_STATUS_COMMITTED && !is_applied)) {
        return false;
    }
    struct op *op = manager->pending_request;
    manager->has_pending_change = false;
    manager->pending_request = nullptr;
    if (op && fate == COMMIT_STATUS_COMMITTED) {
        complete_request(manager, op);
    } else if (op) {
        /* The change did not commit. Requeue the request, to be evaluated again or rejected. */
        queue_push(&manager->admin_requests, op);
    }
    return true;
}

/* Return whether the in-memory metadata includes everything committed before @op arrived. Check
 * this before rejecting @op, or a new or deposed controller could report an existing topic as
 * missing. An accepted change needs no check: if the metadata was stale, its append to the metadata
 * log fails (DCN-1). */
static bool image_is_current(const struct metadata_manager *manager, const struct op *op)
{
    struct replica *replica = manager->log->replica;

    bool is_new = replica_lease_holds(replica) || replica_barrier_holds(replica, op->since_ns);
    return is_new &&
           metadata_image_end(manager->meta) >= replica_status(manager->log->replica).committed;
}

/* Process the first queued request. Return false if it must be retried later. */
static bool process_next_request(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    struct op *op = manager->admin_requests.first;
    struct pyr_error error;
    enum pyr_err err = evaluate_request(manager, op, &error);
    bool is_early = false;
    if (err != PYR_OK && !image_is_current(manager, op)) {
        is_early = true;
        struct topic_op *topic = as_topic_op(op);
        if (topic) {
            topic->rejected = REQUEST_PART_NONE;
        }
        err = err_set(&error, PYR_ERR_BUSY,
                      "timed out waiting for a quorum to confirm that this node is the controller");
    } else if (err == PYR_OK && manager->change.batch.count > 0) {
        err = append_change(manager, &error);
        manager->has_pending_change = err == PYR_OK;
        is_early = err == PYR_ERR_BUSY;
    }
    if (is_early && op->deadline_ns > broker->now_ns) {
        return false;
    }
    (void)queue_pop(&manager->admin_requests);
    if (err != PYR_OK) {
        op_fail(broker, op, &error, hosted_leader(manager->log));
    } else if (manager->has_pending_change) {
        manager->pending_request = op;
    } else {
        /* There is nothing to append: the change is already in effect. */
        complete_request(manager, op);
    }
    return true;
}

/* Append a metadata record for the first node whose registration has changed, for example because
 * its disk was replaced. Return true if there is such a node. Requests to create topics must then
 * wait, or a new partition could be assigned to the old disk. If that partition had two replicas,
 * it would never reach a quorum. */
static bool append_registrations(struct metadata_manager *manager)
{
    const struct controller_ctx ctx = make_context(manager);
    ASSERT(!manager->has_pending_change);

    register_changed_node(manager, &ctx);
    bool has_changes = manager->change.batch.count > 0;
    manager->has_pending_change = has_changes && append_change(manager, nullptr) == PYR_OK;
    return has_changes;
}

static void expire_requests(struct metadata_manager *manager)
{
    while (manager->admin_requests.first &&
           manager->admin_requests.first->deadline_ns <= manager->broker->now_ns) {
        op_fail_as(manager->broker, queue_pop(&manager->admin_requests), STATUS_BUSY,
                   "not all nodes have registered with the controller yet");
    }
}

/* Run the periodic tasks if manager->periodic_ns has been reached. Return whether one of them
 * appended records. */
static bool run_periodic_task(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    ASSERT(!manager->has_pending_change);

    if (manager->periodic_ns > broker->now_ns) {
        return false;
    }
    reassignment_update_metadata_log(manager);
    bool has_task = evaluate_periodic_tasks(manager);
    manager->has_pending_change = has_task && append_change(manager, nullptr) == PYR_OK;
    /* A newly elected controller may get here before it has applied the first log entry of its
     * epoch. Its append to the metadata log then fails. In that case, run the periodic tasks again
     * at once, instead of after the usual interval. */
    bool is_starting = has_task && (manager_controller(manager).value == 0 ||
                                    metadata_image_counts(manager->meta).nodes == 0);
    bool runs_again_at_once = manager->has_pending_change || is_starting;
    manager->periodic_ns = broker->now_ns + (runs_again_at_once ? 0 : PERIODIC_NS);
    return manager->has_pending_change;
}

/* Fail the queued admin requests, because this node is not the controller. A request whose change
 * is already appended keeps waiting until its deadline: only the new controller knows the outcome,
 * and it may be unreachable. */
static void step_as_follower(struct metadata_manager *manager)
{
    struct op *op = manager->pending_request;

    if (manager->has_down_timers) {
        memset(manager->unreachable_ns, 0, sizeof manager->unreachable_ns);
        manager->has_down_timers = false;
    }
    if (op && op->deadline_ns <= manager->broker->now_ns) {
        manager->pending_request = nullptr;
        op_fail_as(manager->broker, op, STATUS_TIMEOUT,
                   "this node is no longer the controller; the change may still be applied");
    }
    queue_fail_all(manager->broker, &manager->admin_requests, STATUS_NOT_LEADER,
                   "this node is not the controller", hosted_leader(manager->log));
}

void controller_step(struct metadata_manager *manager)
{
    bool is_idle = poll_pending_change(manager);

    if (is_idle) {
        features_poll_metadata(manager->broker);
    }
    if (!replica_leads(manager->log->replica, nullptr)) {
        step_as_follower(manager);
        return;
    }
    if (!is_idle) {
        return;
    }
    /* Until all configured nodes are registered, a new topic would get too few replicas. */
    bool has_all_nodes = !node_list_awaits_nodes(manager) &&
                         !(manager->admin_requests.first && append_registrations(manager));
    if (!has_all_nodes) {
        expire_requests(manager);
    }
    /* Alternate between periodic tasks and requests, so that neither starves. */
    bool is_turn =
        !manager->has_pending_change && !(manager->was_periodic && manager->admin_requests.first);
    manager->was_periodic = is_turn && run_periodic_task(manager);
    while (has_all_nodes && manager->admin_requests.first && !manager->has_pending_change) {
        if (!process_next_request(manager)) {
            return;
        }
    }
}

void controller_enqueue(struct broker_shard *broker, struct op *op)
{
    struct metadata_manager *manager = broker->manager;
    const struct topic_op *topic = as_topic_op(op);
    struct bytes name = topic ? topic->args.name : (struct bytes){0};

    /* Reject a topic name that is too long or contains a NUL. It would be truncated later, and
     * could then match a different topic. */
    if (name.count > TOPIC_NAME_BYTES_MAX || (name.count > 0 && memchr(name.data, 0, name.count))) {
        op_fail_as(broker, op, STATUS_INVALID_REQUEST,
                   "a topic name must not contain a NUL byte or be longer than 249 bytes");
        return;
    }
    op->deadline_ns = op_timeout_ns(op);
    queue_push(&manager->admin_requests, op);
    if (manager->log) {
        hosted_wake(manager->log);
    }
}

void manager_on_reassigned(struct metadata_manager *manager,
                           const struct log_id *log,
                           uint32_t move)
{
    if (!manager->log) {
        return;
    }
    if (replica_leads(manager->log->replica, nullptr)) {
        /* If the list is full, drop the report; the leader will repeat it. */
        bool has_space = manager->completed_move_count < COMPLETED_MOVES_MAX;
        if (has_space) {
            manager->completed_moves[manager->completed_move_count++] =
                (struct cluster_reassignment_done){*log, move};
            manager->periodic_ns = 0;
        }
        return;
    }
    struct node_id controller = hosted_leader(manager->log);
    if (broker_find_peer(manager->broker, controller)) {
        struct wire_message message = {.kind = WIRE_REASSIGNMENT_DONE,
                                       .as.reassignment_done = {*log, move}};
        broker_send(manager->broker, controller, BROKER_PRIORITY_DATA, &message);
    }
}
