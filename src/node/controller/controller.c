/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller, which runs on the leader of the metadata log and makes one metadata change at a
 * time.
 *
 * Each request or periodic task is evaluated against the metadata image. The resulting records are
 * appended only if the log has not grown meanwhile; otherwise the request is evaluated again. The
 * response and the next change wait until the records are committed and applied (DCN-1 in
 * metadata/result.h). Periodic tasks register the cluster and its nodes, allocate producer ids,
 * advance reassignments and purge deleted topics.
 */
#include <stdio.h>
#include <string.h>

#include "base/time_units.h"
#include "group/offsets.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "node/reassignment.h"

#define PERIODIC_NS UINT64_C(1000000000)

/* -- Inputs -- */

static void update_unreachable_nodes(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    struct cluster_node node = {0};

    while (metadata_image_next_node(manager->meta, &node)) {
        const struct peer *peer = broker_find_peer(broker, node.id);
        bool is_self = node_id_equal(node.id, broker->node->self.node);
        manager->is_unreachable[node.id.value] = !is_self && !(peer && peer_is_alive(peer));
    }
}

/* Mark nodes that have been down long enough to have their replicas replaced. A new controller
 * restarts the timers. */
static void update_lost_nodes(struct metadata_manager *manager)
{
    const struct broker_shard *broker = manager->broker;
    uint64_t grace_ns = broker->node->replace_after_ns;

    manager->has_down_timers = true;
    for (int32_t node = 1; node < EPOCH_NODES; node++) {
        uint64_t *silent_ns = &manager->unreachable_ns[node];
        *silent_ns = !manager->is_unreachable[node] ? 0
                     : *silent_ns == 0              ? broker->now_ns
                                                    : *silent_ns;
        manager->is_lost[node] =
            grace_ns > 0 && *silent_ns > 0 && broker->now_ns - *silent_ns >= grace_ns;
    }
}

static struct controller_ctx make_context(struct metadata_manager *manager)
{
    update_unreachable_nodes(manager);

    return (struct controller_ctx){
        .meta = manager->meta,
        .prng = &manager->broker->prng,
        .now_ms = partition_now_ms(manager->log->partition),
        .is_unresponsive = manager->is_unreachable,
        .requests_max = manager->broker->node->requests_max,
        .memory = {manager->memory, CLUSTER_DECISION_BYTES_MAX},
    };
}

static struct request_id request_id_of(const struct wire_uuid *uuid)
{
    struct request_id id;
    memcpy(id.value, uuid->value, REQUEST_ID_BYTES);
    return id;
}

static struct cluster_settings settings_of(const struct wire_settings *settings)
{
    return (struct cluster_settings){
        .policy = (enum partition_policy)settings->sync,
        .interval_ms = settings->sync_interval_ms,
        .compression =
            (enum batch_codec)(settings->compression > 0 ? settings->compression - 1 : 0),
        .cleanup = (enum pyr_cleanup)settings->cleanup_policy,
        .compaction = {settings->min_compaction_lag_ms, settings->max_compaction_lag_ms,
                       settings->tombstone_retention_ms, settings->dirty_percent},
        .segment_bytes = settings->segment_bytes,
        .retention_ms = settings->retention_ms,
        .retention_bytes = settings->retention_bytes};
}

static struct quorum_rules rules_of(const struct wire_settings *settings)
{
    return (struct quorum_rules){.voter_count = (int32_t)settings->replication_factor,
                                 .write_quorum = (int32_t)settings->write_quorum,
                                 .read_quorum = (int32_t)settings->read_quorum,
                                 .unclean_election = settings->unclean_election};
}

static uint64_t or_default(uint64_t value, uint64_t fallback)
{
    return value > 0 ? value : fallback;
}

/* Fill unset topic settings from this node's defaults. Quorum sizes depend on each other, so their
 * defaults apply only if none is set. */
static void apply_topic_defaults(const struct broker_node *node,
                                 const struct wire_settings *args,
                                 struct cluster_create_request *creation)
{
    const struct cluster_settings *defaults = &node->topic_settings;
    struct cluster_settings *settings = &creation->settings;

    if (args->replication_factor == 0 && args->write_quorum == 0 && args->read_quorum == 0 &&
        !args->unclean_election) {
        creation->rules = node->topic_rules;
    }
    if (args->sync == PYR_SYNC_DEFAULT) {
        settings->policy = defaults->policy;
    }
    if (settings->policy != PARTITION_POLICY_ALWAYS && args->sync_interval_ms == 0) {
        settings->interval_ms = defaults->interval_ms;
    }
    settings->compression = args->compression > 0 ? settings->compression : defaults->compression;
    settings->segment_bytes = or_default(args->segment_bytes, defaults->segment_bytes);
    settings->segment_age_ms = defaults->segment_age_ms;
    settings->cleanup = (enum pyr_cleanup)or_default(args->cleanup_policy, defaults->cleanup);
    if (settings->cleanup != PYR_CLEANUP_COMPACT) {
        settings->retention_ms = or_default(args->retention_ms, defaults->retention_ms);
        settings->retention_bytes = or_default(args->retention_bytes, defaults->retention_bytes);
    }
    settings->retention_ms *= settings->retention_ms != PYR_FOREVER;
    settings->retention_bytes *= settings->retention_bytes != PYR_FOREVER;
    settings->compaction = (struct pyr_compaction){
        or_default(args->min_compaction_lag_ms, defaults->compaction.min_lag_ms),
        or_default(args->max_compaction_lag_ms, defaults->compaction.max_lag_ms),
        or_default(args->tombstone_retention_ms, defaults->compaction.tombstone_retention_ms),
        (uint32_t)or_default(args->dirty_percent, defaults->compaction.dirty_percent)};
}

/* Build a topic selector from an id or a name. The name is copied to @text. */
static struct cluster_topic_selector topic_selector(const struct wire_uuid *request,
                                                    const struct wire_uuid *topic,
                                                    struct bytes name,
                                                    char *text)
{
    struct cluster_topic_selector choice = {.request = request_id_of(request), .name = text};
    ASSERT(name.count <= TOPIC_NAME_BYTES_MAX);

    memcpy(choice.topic.value, topic->value, TOPIC_ID_BYTES);
    string_copy(name, text, TOPIC_NAME_BYTES_MAX + 1);
    return choice;
}

static enum pyr_err evaluate_request(struct metadata_manager *manager,
                                     const struct wire_message *message,
                                     struct pyr_error *reterr)
{
    const struct controller_ctx ctx = make_context(manager);
    struct controller_result *decision = &manager->change;
    char name[TOPIC_NAME_BYTES_MAX + 1];

    if (message->kind == WIRE_TOPIC_CREATE) {
        const struct wire_topic_create *create = &message->as.topic_create;
        string_copy(create->name, name, sizeof name);
        struct cluster_create_request creation = {.request = request_id_of(&create->request),
                                                  .name = name,
                                                  .partition_count =
                                                      (int32_t)create->partition_count,
                                                  .rules = rules_of(&create->settings),
                                                  .settings = settings_of(&create->settings)};
        apply_topic_defaults(manager->broker->node, &create->settings, &creation);
        /* `__offsets` is created when the first consumer group needs it, and has fixed settings. */
        if (strcmp(name, OFFSETS_TOPIC) == 0) {
            creation = (struct cluster_create_request){.request = creation.request,
                                                       .name = name,
                                                       .is_internal = true,
                                                       .partition_count = OFFSETS_PARTITIONS,
                                                       .settings.cleanup = PYR_CLEANUP_COMPACT};
            /* Zero, the default, except in tests that want the log compacted early. */
            creation.settings.segment_bytes = manager->broker->node->metadata_segment_bytes;
        }
        return cluster_topic_create(&ctx, &creation, decision, reterr);
    }
    if (message->kind == WIRE_PARTITION_MOVE) {
        const struct wire_partition_move *args = &message->as.partition_move;
        struct cluster_reassignment move = {.log = args->log,
                                            .node_count = (int32_t)args->node_count};
        if (args->node_count > REPLICATION_FACTOR_MAX) {
            return err_set(reterr, PYR_ERR_INVALID, "%u nodes given, but at most %d are supported",
                           args->node_count, REPLICATION_FACTOR_MAX);
        }
        for (uint32_t index = 0; index < args->node_count; index++) {
            move.nodes[index] = args->nodes[index].node;
        }
        return cluster_partition_reassign(&ctx, &move, args->moves, decision, reterr);
    }
    if (message->kind == WIRE_NODE_LEAVE) {
        return cluster_node_decommission(&ctx, message->as.node_leave.node,
                                         message->as.node_leave.is_back, decision, reterr);
    }
    if (message->kind == WIRE_TOPIC_ALTER) {
        const struct wire_topic_alter *alter = &message->as.topic_alter;
        const struct cluster_alter_request alteration = {
            .selector = topic_selector(&alter->request, &alter->topic, (struct bytes){0}, name),
            .version = alter->version,
            .partition_count = (int32_t)alter->partition_count,
            .rules = rules_of(&alter->settings),
            .settings = settings_of(&alter->settings),
            .keeps_compression = alter->settings.compression == 0};
        return cluster_topic_alter(&ctx, &alteration, decision, reterr);
    }
    const struct wire_topic_selector *args = &message->as.topic_selector;
    const struct cluster_topic_selector choice =
        topic_selector(&args->request, &args->topic, args->name, name);
    return message->kind == WIRE_TOPIC_DELETE
               ? cluster_topic_delete(&ctx, &choice, decision, reterr)
               : cluster_topic_restore(&ctx, &choice, decision, reterr);
}

/* -- Periodic tasks -- */

/* Build the metadata record that registers the configured node @seed, using the details from its
 * handshake. The batch is empty if no handshake has arrived. */
static enum pyr_err register_node(struct metadata_manager *manager,
                                  const struct controller_ctx *ctx,
                                  const struct seed_node *seed)
{
    struct broker_shard *broker = manager->broker;
    const struct broker_node *self = broker->node;
    const struct peer *peer = broker_find_peer(broker, seed->node);
    struct cluster_node node = {.id = seed->node};
    bool is_self = node_id_equal(seed->node, self->self.node);
    if (!is_self && !peer) {
        manager->change.batch.count = 0;
        return PYR_OK;
    }
    node.storage = is_self ? self->self.storage : peer->member.storage;
    node.shard_count = (int32_t)(is_self ? self->dir->shards : peer->shard_count);
    memcpy(node.peer_address, seed->address, sizeof node.peer_address);
    (void)snprintf(node.client_address, sizeof node.client_address, "%s",
                   is_self ? self->client_address : peer->client_address);
    (void)snprintf(node.kafka_address, sizeof node.kafka_address, "%s",
                   is_self ? self->kafka_address : peer->kafka_address);
    (void)snprintf(node.rack, sizeof node.rack, "%s", is_self ? self->rack : peer->rack);
    return cluster_node_register(ctx, &node, &manager->change, NULL);
}

/* Build a record for the first node whose registration changed. The batch is empty if none did. */
static void register_changed_node(struct metadata_manager *manager,
                                  const struct controller_ctx *ctx)
{
    const struct broker_node *node = manager->broker->node;

    manager->change.batch.count = 0;
    for (uint32_t seed = 0; seed < node->seed_count && manager->change.batch.count == 0; seed++) {
        if (register_node(manager, ctx, &node->seeds[seed]) != PYR_OK) {
            manager->change.batch.count = 0; /* Skip this node. */
        }
    }
}

static enum pyr_err complete_reassignments(struct metadata_manager *manager,
                                           struct pyr_error *reterr)
{
    const struct controller_ctx ctx = make_context(manager);
    uint32_t count = manager->completed_move_count;
    ASSERT(count <= COMPLETED_MOVES_MAX);

    /* If this change fails, the partition leaders repeat their reports. */
    manager->completed_move_count = 0;
    return cluster_complete_reassignments(&ctx, manager->completed_moves, count, &manager->change,
                                          reterr);
}

/* Build the record for one request for producer ids. If the change fails, the node asks again. */
static enum pyr_err allocate_producer_ids(struct metadata_manager *manager,
                                          const struct controller_ctx *ctx,
                                          struct pyr_error *reterr)
{
    struct producer_ids *ids = &manager->producer_ids;
    int64_t wall_ms = io_now_wall_ms(manager->broker->io);
    enum pyr_err err = PYR_OK;

    while (err == PYR_OK && manager->change.batch.count == 0 && ids->request_count > 0) {
        const struct cluster_producer_block *wanted = &ids->requests[--ids->request_count];
        err = cluster_allocate_producer_ids(ctx, wanted->node, wanted->nonce, wall_ms,
                                            &manager->change, reterr);
    }
    return err;
}

/* Move replicas off decommissioned or lost nodes, and unregister nodes that have left. */
static enum pyr_err drain_nodes(struct metadata_manager *manager, struct pyr_error *reterr)
{
    const struct broker_node *self = manager->broker->node;
    const struct controller_ctx ctx = make_context(manager);
    struct node_id seeds[CLUSTER_SEED_NODES_MAX];
    ASSERT(self->seed_count <= CLUSTER_SEED_NODES_MAX);

    update_lost_nodes(manager);
    cluster_drain_nodes(&ctx, manager->is_lost, &manager->change);
    if (manager->change.batch.count > 0) {
        return PYR_OK;
    }
    for (uint32_t seed = 0; seed < self->seed_count; seed++) {
        seeds[seed] = self->seeds[seed].node;
    }
    return cluster_remove_drained_nodes(&ctx, seeds, self->seed_count, &manager->change, reterr);
}

/* Build the records of the first periodic task that has work. Return false if none has. */
static bool evaluate_periodic_tasks(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    const struct broker_node *node = broker->node;
    const struct controller_ctx ctx = make_context(manager);
    struct cluster_identity self = {.id = node->identity->cluster};
    (void)snprintf(self.name, sizeof self.name, "%s", node->cluster_name);
    struct pyr_error error;
    enum pyr_err err = cluster_bootstrap(&ctx, &self, &manager->change, &error);
    if (err != PYR_OK) {
        broker_log(broker, "controller_error", "%s", error.message);
        return false;
    }
    if (manager->change.batch.count == 0) {
        register_changed_node(manager, &ctx);
    }
    err = allocate_producer_ids(manager, &ctx, &error);
    if (err == PYR_OK && manager->change.batch.count == 0) {
        err = complete_reassignments(manager, &error);
    }
    if (err == PYR_OK && manager->change.batch.count == 0) {
        err = drain_nodes(manager, &error);
    }
    if (err == PYR_OK && manager->change.batch.count == 0) {
        err = cluster_purge_expired_topics(&ctx, (int64_t)(node->delete_grace_ns / NS_PER_MS),
                                           &manager->change, &error);
    }
    return err == PYR_OK && manager->change.batch.count > 0;
}

/* -- Metadata changes -- */

/* Append the prepared batch. On PYR_ERR_BUSY, evaluate the change again later (DCN-1). */
static enum pyr_err append_change(struct metadata_manager *manager, struct pyr_error *reterr)
{
    const struct controller_result *decision = &manager->change;
    ASSERT(!manager->has_pending_change);

    return hosted_append(manager->log, decision->batch, decision->expected_end,
                         &manager->append_result, reterr);
}

static void send_topic_response(struct metadata_manager *manager, struct request *request)
{
    struct wire_message response = {.kind = (enum wire_kind)((int)request->kind + 1)};
    memcpy(response.as.topic_response.topic.value, manager->change.topic.id.value, TOPIC_ID_BYTES);
    request_respond(manager->broker, request, &response);
}

/* Check the outcome of the pending change. Return whether the next one can start. */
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
    struct request *request = manager->pending_request;
    manager->has_pending_change = false;
    manager->pending_request = NULL;
    if (request && fate == COMMIT_STATUS_COMMITTED) {
        send_topic_response(manager, request);
    } else if (request) {
        /* The change did not commit. Requeue the request, to be evaluated again or rejected. */
        queue_push(&manager->admin_requests, request);
    }
    return true;
}

static void reject_not_controller(struct metadata_manager *manager)
{
    const struct pyr_error error = {.code = PYR_ERR_NOT_LEADER,
                                    .message = "this node is not the controller"};
    queue_fail_all(manager->broker, &manager->admin_requests, &error, hosted_leader(manager->log));
}

/* Return whether the in-memory metadata includes everything committed before @request arrived. A
 * successful change needs no such check, because its append is conditional (DCN-1). A rejection
 * appends nothing, so without this check a new or deposed controller could report an existing topic
 * as missing. */
static bool image_is_current(const struct metadata_manager *manager, const struct request *request)
{
    struct replica *replica = manager->log->replica;

    bool is_new = replica_lease_holds(replica) || replica_barrier_holds(replica, request->since_ns);
    return is_new && metadata_image_end(manager->meta) >= manager->log->partition->offset_committed;
}

/* Process the first queued request. Return false if it must be retried later. */
static bool process_next_request(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    struct request *request = manager->admin_requests.first;
    struct wire_message message;
    struct pyr_error error;
    bool is_read = broker_decode(broker, &request->frame, &message);
    ASSERT(is_read); /* Cannot fail: the frame was decoded successfully when it arrived. */
    enum pyr_err err = evaluate_request(manager, &message, &error);
    bool is_early = false;
    if (err != PYR_OK && !image_is_current(manager, request)) {
        is_early = true;
        err = err_set(&error, PYR_ERR_BUSY,
                      "timed out waiting for a quorum to confirm the controller");
    } else if (err == PYR_OK && manager->change.batch.count > 0) {
        err = append_change(manager, &error);
        manager->has_pending_change = err == PYR_OK;
        is_early = err == PYR_ERR_BUSY;
    }
    if (is_early && request->deadline_ns > broker->now_ns) {
        return false;
    }
    (void)queue_pop(&manager->admin_requests);
    if (err != PYR_OK) {
        request_fail(broker, request, &error, hosted_leader(manager->log));
    } else if (manager->has_pending_change) {
        manager->pending_request = request;
    } else {
        /* There is nothing to append: the change is already in effect. */
        send_topic_response(manager, request);
    }
    return true;
}

/* Append records for the nodes whose registration changed. Return true if topic requests must wait
 * for those records. Without that wait, a replica could be placed on a disk that was replaced, and
 * a two-replica partition would never start. */
static bool append_registrations(struct metadata_manager *manager)
{
    const struct controller_ctx ctx = make_context(manager);
    struct pyr_error error;
    ASSERT(!manager->has_pending_change);

    register_changed_node(manager, &ctx);
    bool has_changes = manager->change.batch.count > 0;
    manager->has_pending_change = has_changes && append_change(manager, &error) == PYR_OK;
    return has_changes;
}

static void expire_requests(struct metadata_manager *manager)
{
    const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                    .message =
                                        "not all nodes have registered with the controller yet"};

    while (manager->admin_requests.first &&
           manager->admin_requests.first->deadline_ns <= manager->broker->now_ns) {
        request_fail(manager->broker, queue_pop(&manager->admin_requests), &error,
                     (struct node_id){0});
    }
}

/* Run a periodic task if one is due. Return whether it appended records. */
static bool run_periodic_task(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    struct pyr_error error;
    ASSERT(!manager->has_pending_change);

    if (manager->periodic_ns > broker->now_ns) {
        return false;
    }
    reassignment_update_metadata_log(manager);
    bool has_task = evaluate_periodic_tasks(manager);
    manager->has_pending_change = has_task && append_change(manager, &error) == PYR_OK;
    manager->periodic_ns = broker->now_ns + (manager->has_pending_change ? 0 : PERIODIC_NS);
    return manager->has_pending_change;
}

void controller_step(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    int32_t epoch = 0;
    if (!poll_pending_change(manager)) {
        return;
    }
    if (!replica_leads(manager->log->replica, &epoch)) {
        if (manager->has_down_timers) {
            memset(manager->unreachable_ns, 0, sizeof manager->unreachable_ns);
            manager->has_down_timers = false;
        }
        reject_not_controller(manager);
        return;
    }
    /* Until all nodes are registered, a new topic would get too few replicas. */
    bool has_all_nodes = metadata_image_counts(manager->meta).nodes >= broker->node->seed_count &&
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

void controller_enqueue(struct metadata_manager *manager,
                        struct request *request,
                        const struct wire_message *message)
{
    ASSERT(request->kind == message->kind);

    /* Reject a topic name that contains a NUL byte: it would be cut short and match another
     * topic. */
    bool is_selector = message->kind == WIRE_TOPIC_DELETE || message->kind == WIRE_TOPIC_RESTORE;
    struct bytes name = message->kind == WIRE_TOPIC_CREATE ? message->as.topic_create.name
                        : is_selector                      ? message->as.topic_selector.name
                                                           : (struct bytes){0};
    if (name.count > 0 && memchr(name.data, 0, name.count)) {
        const struct pyr_error error = {.code = PYR_ERR_INVALID,
                                        .message = "a topic name must not contain a NUL byte"};
        request_fail(manager->broker, request, &error, (struct node_id){0});
        return;
    }
    uint32_t timeout_ms =
        message->kind == WIRE_TOPIC_CREATE     ? message->as.topic_create.timeout_ms
        : message->kind == WIRE_TOPIC_ALTER    ? message->as.topic_alter.timeout_ms
        : message->kind == WIRE_PARTITION_MOVE ? message->as.partition_move.timeout_ms
        : message->kind == WIRE_NODE_LEAVE     ? message->as.node_leave.timeout_ms
                                               : message->as.topic_selector.timeout_ms;
    request->deadline_ns = request_until_ns(request, timeout_ms);
    queue_push(&manager->admin_requests, request);
    if (manager->log) {
        hosted_wake(manager->log);
    }
}
