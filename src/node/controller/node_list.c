/* SPDX-License-Identifier: Apache-2.0 */
#include "node/controller/node_list.h"

#include <inttypes.h>

#include "base/time_units.h"
#include "io/mirror.h"
#include "node/controller/metadata_manager.h"
#include "node/replica/reassignment.h"
#include "segment/file_write.h"

#define NODE_LIST_REPEAT_NS UINT64_C(500000000)

/* A decommissioned node is normally removed from the cluster once it has no replicas. If the
 * setting node.cluster_nodes still lists it, it must also have been down for this long. */
#define REMOVE_AFTER_NS (120 * NS_PER_S)

static void count_nodes(struct metadata_manager *manager)
{
    const struct broker_node *self = manager->broker->node;
    const struct node_list *list = &manager->node_list;
    uint32_t count = 1;

    for (int32_t id = 1; id < EPOCH_NODES; id++) {
        if (list->nodes[id].address[0] && id != self->self.node.value) {
            count++;
        }
    }
    self->identity->node_count = count;
}

/* Store @record, a committed change to one node's address, in the node list if it is newer than the
 * list's entry. */
static void merge_record(struct metadata_manager *manager, const struct cluster_peer *record)
{
    struct node_list *list = &manager->node_list;
    struct cluster_peer *entry = &list->nodes[record->id.value];

    if (record->version <= entry->version) {
        return;
    }
    bool has_moved =
        entry->address[0] && record->address[0] && strcmp(entry->address, record->address) != 0;
    list->version += record->version - entry->version;
    list->next_ns = 0;
    *entry = *record;
    count_nodes(manager);
    if (manager->log && has_moved) {
        broker_log(manager->broker, "node_address_changed", "node %" PRId32 " is now at %s",
                   entry->id.value, entry->address);
    } else if (manager->log) {
        /* Write no log message for the entries that are loaded at startup, before the metadata log
         * is open. */
        broker_log(manager->broker, entry->address[0] ? "node_added" : "node_removed",
                   "node %" PRId32 " was %s%s", entry->id.value,
                   entry->address[0] ? "added at " : "removed from the cluster", entry->address);
    }
}

static void merge_rows(struct metadata_manager *manager, const struct wire_added_nodes *body)
{
    for (uint32_t index = 0; index < body->node_count; index++) {
        const struct wire_peer *row = &body->nodes[index];
        struct cluster_peer record = {.id = row->node, .version = row->version};
        string_copy(row->address, record.address, sizeof record.address);
        if (epoch_node_is_valid(record.id)) {
            merge_record(manager, &record);
        }
    }
}

/* Merge @file, the contents of the copy of pyralog.peers at @path, into the node list. @ctx is the
 * metadata manager. */
static enum pyr_err merge_peers_file(void *ctx,
                                     struct bytes file,
                                     const char *path,
                                     struct pyr_error *reterr)
{
    struct metadata_manager *manager = ctx;
    struct wire_arena space = {.data = manager->broker->scratch, .bytes = BROKER_SCRATCH_BYTES};
    struct wire_message message;

    if (wire_decode(file, &space, &message, nullptr) != PYR_OK ||
        message.kind != WIRE_ADDED_NODES) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s' is corrupt and has no intact copy: delete both, and the node will get "
                       "their contents from the nodes in node.cluster_nodes",
                       path);
    }
    merge_rows(manager, &message.as.added_nodes);
    return PYR_OK;
}

enum pyr_err node_list_open(struct metadata_manager *manager, struct pyr_error *reterr)
{
    struct broker_shard *broker = manager->broker;
    const struct broker_node *self = broker->node;

    for (uint32_t seed = 0; seed < self->seed_count; seed++) {
        struct cluster_peer *entry = &manager->node_list.nodes[self->seeds[seed].node.value];
        entry->id = self->seeds[seed].node;
        memcpy(entry->address, self->seeds[seed].address, sizeof entry->address);
    }
    count_nodes(manager);
    const struct io_mirror mirror = {.io = broker->io,
                                     .dir = self->dir->path,
                                     .name = DIR_PEERS_NAME,
                                     .bytes_max = BROKER_SCRATCH_BYTES,
                                     .check = merge_peers_file,
                                     .ctx = manager};
    struct io_mirror_contents contents = {0};
    enum pyr_err err = io_mirror_read(&mirror, &contents, reterr);
    io_free(broker->io, contents.data.data);
    return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
}

/* Return the address at which to connect to @node, or "" if it was removed. */
static const char *address_of(const struct broker_shard *broker, struct node_id node)
{
    const struct broker_node *self = broker->node;
    const char *address = broker->manager->node_list.nodes[node.value].address;

    for (uint32_t seed = 0; self->prefers_seeds && address[0] && seed < self->seed_count; seed++) {
        if (node_id_equal(self->seeds[seed].node, node)) {
            return self->seeds[seed].address;
        }
    }
    return address;
}

/* Give the addresses of the nodes in the ADDED_NODES @message to the transport, and write the
 * message to the file pyralog.peers. */
static enum pyr_err save_node_list(struct broker_shard *broker,
                                   const struct wire_message *message,
                                   struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    size_t bytes = 0;

    for (uint32_t index = 0; index < message->as.added_nodes.node_count; index++) {
        struct node_id node = message->as.added_nodes.nodes[index].node;
        const char *address = address_of(broker, node);
        if (node_id_equal(node, broker->node->self.node)) {
            continue;
        }
        enum pyr_err peer_err = broker->env.peer_set(broker->env.ctx, node, address, reterr);
        if (err == PYR_OK) {
            err = peer_err;
        }
    }
    TRY(err);
    TRY(wire_encode(message, (struct bytes_mut){broker->scratch, BROKER_SCRATCH_BYTES}, &bytes,
                    reterr));
    const struct file_write_options options = {.loop = broker->loop,
                                               .dir = broker->node->dir->path,
                                               .name = DIR_PEERS_NAME,
                                               .is_mirrored = true};
    return file_write_poll(&broker->manager->node_list.write, &options,
                           (struct bytes){broker->scratch, bytes}, reterr);
}

/* Return an ADDED_NODES message that lists every node that was added, moved or removed. Its rows
 * are in broker->rows. */
static struct wire_message make_message(const struct metadata_manager *manager)
{
    struct wire_peer *rows = (struct wire_peer *)(void *)manager->broker->rows;
    uint32_t count = 0;

    for (int32_t id = 1; id < EPOCH_NODES; id++) {
        const struct cluster_peer *entry = &manager->node_list.nodes[id];
        if (entry->version > 0) {
            rows[count++] =
                (struct wire_peer){entry->id, entry->version, bytes_of_text(entry->address)};
        }
    }
    return (struct wire_message){.kind = WIRE_ADDED_NODES,
                                 .version = WIRE_VERSION_BASE,
                                 .correlation = manager->node_list.version,
                                 .sender.node = manager->broker->node->self.node,
                                 .as.added_nodes = {.nodes = rows, .node_count = count}};
}

void node_list_step(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    struct node_list *list = &manager->node_list;
    uint32_t image_version = metadata_image_counts(manager->meta).peer_versions;
    struct cluster_peer record;
    struct pyr_error error;

    for (int32_t id = 1; image_version != list->image_version && id < EPOCH_NODES; id++) {
        if (metadata_image_peer(manager->meta, (struct node_id){id}, &record)) {
            merge_record(manager, &record);
        }
    }
    list->image_version = image_version;
    if (list->version == 0 || list->next_ns > broker->now_ns ||
        file_write_is_running(list->write)) {
        return;
    }
    list->next_ns = broker->now_ns + NODE_LIST_REPEAT_NS;
    struct wire_message message = make_message(manager);
    if (list->saved_version == list->version ||
        save_node_list(broker, &message, &error) == PYR_OK) {
        list->saved_version = list->version;
    } else if (file_write_is_running(list->write)) {
        list->next_ns = 0;
        return;
    } else {
        broker_log_failure(broker, "node_list_error", "%s; will retry", error.message);
    }
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        const struct peer *peer = &broker->peers[index];
        if (peer->node_list_version != list->version &&
            list->nodes[peer->member.node.value].address[0]) {
            broker_send(broker, peer->member.node, BROKER_PRIORITY_DATA, &message);
        }
    }
}

void node_list_on_message(struct metadata_manager *manager, const struct wire_message *message)
{
    const struct identity *identity = manager->broker->node->identity;
    struct peer *peer = broker_find_peer(manager->broker, message->sender.node);

    if (!peer || identity->state != IDENTITY_FORMED ||
        memcmp(identity->cluster.value, message->sender.cluster.value, CLUSTER_ID_BYTES) != 0) {
        return;
    }
    if (message->kind == WIRE_ADDED_NODES_RESPONSE) {
        peer->node_list_version = message->correlation;
        return;
    }
    struct wire_message response = {.kind = WIRE_ADDED_NODES_RESPONSE,
                                    .correlation = message->correlation};
    merge_rows(manager, &message->as.added_nodes);
    broker_send(manager->broker, message->sender.node, BROKER_PRIORITY_DATA, &response);
}

/* -- The controller's decisions -- */

bool node_list_awaits_nodes(const struct metadata_manager *manager)
{
    return manager->node_list.version == 0 &&
           metadata_image_counts(manager->meta).nodes < manager->broker->node->seed_count;
}

/* Build the records that give node @id the peer @address, or remove the node if that is empty. */
static enum pyr_err build_change(struct metadata_manager *manager,
                                 const struct controller_ctx *ctx,
                                 struct node_id id,
                                 struct bytes address,
                                 struct pyr_error *reterr)
{
    struct metadata_record record = {
        .kind = METADATA_RECORD_PEER,
        .as.peer = {.id = id, .version = manager->node_list.nodes[id.value].version + 1}};

    string_copy(address, record.as.peer.address, sizeof record.as.peer.address);
    controller_result_init(&manager->change, ctx->meta, ctx->now_ms, ctx->memory);
    TRY(controller_result_add(&manager->change, &record, reterr));
    record = (struct metadata_record){.kind = METADATA_RECORD_NODE, .is_tombstone = true};
    if (address.count == 0 && metadata_image_node(ctx->meta, id, &record.as.node)) {
        TRY(controller_result_add(&manager->change, &record, reterr));
    }
    record.kind = METADATA_RECORD_LISTENERS;
    record.as.listeners = metadata_image_listeners(ctx->meta, id);
    if (address.count == 0 && record.as.listeners.text[0]) {
        TRY(controller_result_add(&manager->change, &record, reterr));
    }
    controller_result_finish(&manager->change);
    return PYR_OK;
}

/* Check that the node in the request @args can be added, or moved, to the address that the request
 * gives. */
static enum pyr_err check_addition(const struct metadata_manager *manager,
                                   const struct wire_node_add *args,
                                   struct pyr_error *reterr)
{
    const struct bytes address = args->address;
    uint32_t count = manager->broker->node->identity->node_count;
    char text[WIRE_ADDRESS_BYTES_MAX + 1];

    if (!manager->broker->node->can_grow) { /* FRM-4 */
        return err_set(reterr, PYR_ERR_CONDITION,
                       "this node has no address for other nodes: list it in node.cluster_nodes, "
                       "and restart it");
    }
    if (count >= CONFIG_NODES_MAX && !args->is_existing) {
        return err_set(reterr, PYR_ERR_CONDITION, "the cluster already has the maximum of %d nodes",
                       CONFIG_NODES_MAX);
    }
    string_copy(address, text, sizeof text);
    if (address.count == 0 || strlen(text) != address.count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "an address must not be empty or contain a NUL byte");
    }
    for (int32_t other = 1; other < EPOCH_NODES; other++) {
        if (other != args->node.value &&
            strcmp(text, manager->node_list.nodes[other].address) == 0) {
            return err_set(reterr, PYR_ERR_EXISTS, "node %" PRId32 " already has the address '%s'",
                           other, text);
        }
    }
    return manager->broker->env.check_address(text, reterr);
}

/* Return whether node @id was added to the cluster, but has not joined yet. */
static bool is_expected(const struct metadata_manager *manager, struct node_id id)
{
    const struct cluster_peer *entry =
        &manager->node_list.nodes[epoch_node_is_valid(id) ? id.value : 0];
    return entry->version > 0 && entry->address[0] &&
           !metadata_image_node(manager->meta, id, &(struct cluster_node){0});
}

/* Return whether the removal of node @id has ended. A repeated request for it then succeeds. */
static bool was_removed(const struct metadata_manager *manager, struct node_id id)
{
    const struct cluster_peer *entry =
        &manager->node_list.nodes[epoch_node_is_valid(id) ? id.value : 0];
    return entry->version > 0 && !entry->address[0] &&
           !metadata_image_node(manager->meta, id, &(struct cluster_node){0});
}

enum pyr_err node_list_decommission(struct metadata_manager *manager,
                                    const struct controller_ctx *ctx,
                                    struct op *op,
                                    struct pyr_error *reterr)
{
    const struct wire_node_leave *args = &((struct message_op *)op)->args.node_leave;

    if (is_expected(manager, args->node) && !args->is_back) {
        return build_change(manager, ctx, args->node, (struct bytes){0}, reterr);
    }
    if (was_removed(manager, args->node) && !args->is_back) {
        return cluster_write_record(ctx, nullptr, &manager->change, reterr);
    }
    return cluster_node_decommission(ctx, args->node, args->is_back, &manager->change, reterr);
}

/* Set the result of @op to the values that a new node needs in its configuration. */
static void describe_cluster(struct broker_shard *broker, struct message_op *op)
{
    const struct access_control *access = broker->node->access;
    const struct metadata_view *view = service_metadata(broker);
    struct wire_node_add_response *result = &op->result.node_add_response;

    /* The controller may evaluate a request more than once, so free any earlier result. */
    region_clear(&op->op.results);
    struct wire_peer *rows = region_alloc(&op->op.results, view->node_count, sizeof *rows);
    for (uint32_t index = 0; rows && index < view->node_count; index++) {
        rows[index].node = view->nodes[index].id;
        rows[index].address =
            region_copy(&op->op.results, bytes_of_text(view->nodes[index].peer_address));
    }
    result->nodes = rows;
    result->node_count = view->node_count;
    result->cluster_name = bytes_of_text(broker->node->cluster_name);
    if (access) {
        result->has_tls = access->has_tls;
        result->requires_cert = access->requires_cert;
        result->has_auth = access->is_enabled;
        result->has_admin_file = access->has_admin;
        result->super_users = bytes_of_text(access->super_users ? access->super_users : "");
    }
}

enum pyr_err node_list_add(struct metadata_manager *manager,
                           const struct controller_ctx *ctx,
                           struct op *op,
                           struct pyr_error *reterr)
{
    const struct wire_node_add *args = &((struct message_op *)op)->args.node_add;
    if (!epoch_node_is_valid(args->node)) {
        return err_set(reterr, PYR_ERR_INVALID, "a node id must be between 1 and %d",
                       EPOCH_NODES - 1);
    }
    const struct cluster_peer *entry = &manager->node_list.nodes[args->node.value];
    struct cluster_node node;
    bool has_joined = metadata_image_node(ctx->meta, args->node, &node);

    if (args->is_existing && !has_joined && !is_expected(manager, args->node)) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "the cluster has no node %" PRId32 "; add it with pyralog cluster add",
                       args->node.value);
    }
    /* The list already has the node if this is a retry, which can arrive after the node has joined,
     * or if this node's configuration was written before the addition. */
    bool is_listed = entry->address[0] != '\0';
    bool has_same_address = is_listed && bytes_equal(args->address, bytes_of_text(entry->address));
    bool is_retry =
        has_same_address && (!has_joined || (entry->version > 0 && !node.is_decommissioning));
    bool is_id_taken = has_joined || is_listed;
    if (is_id_taken && !is_retry && !args->is_existing) {
        return err_set(reterr, PYR_ERR_EXISTS,
                       "node %" PRId32 " is already in the cluster, at '%s'; choose another id, or "
                       "use pyralog cluster set-address",
                       args->node.value, has_joined ? node.peer_address : entry->address);
    }
    /* If this request repeats an addition that the node list already shows, skip the checks. Still
     * write the metadata record again, because only a successful append proves that this node's
     * list is up to date. */
    if (!is_retry) {
        TRY(check_addition(manager, args, reterr));
    }
    describe_cluster(manager->broker, (struct message_op *)op);
    return build_change(manager, ctx, args->node, args->address, reterr);
}

/* Return whether node @id is being decommissioned and can be removed: it is not a voter of the
 * metadata log, and holds no replica of a live topic. */
static bool is_drained(const struct metadata_manager *manager, struct node_id id)
{
    const struct quorum_set *voters = replica_status(manager->log->replica).voters;
    struct cluster_node node;
    bool is_needed = !metadata_image_node(manager->meta, id, &node) || !node.is_decommissioning ||
                     node_id_equal(id, manager->broker->node->self.node);

    for (int32_t index = 0; index < voters->member_count; index++) {
        if (node_id_equal(voters->members[index].node, id)) {
            is_needed = true;
        }
    }
    /* Replicas of deleted topics do not keep the node in the cluster, because they cannot be
     * reassigned. If such a topic is restored, they are replaced then. */
    struct cluster_partition hosted = {0};
    while (!is_needed && metadata_image_next_hosted(manager->meta, id, &hosted)) {
        struct cluster_topic topic;
        is_needed = !metadata_image_topic(manager->meta, &hosted.topic, &topic) ||
                    topic.state == CLUSTER_TOPIC_ACTIVE;
    }
    return !is_needed;
}

enum pyr_err node_list_remove_drained(struct metadata_manager *manager,
                                      const struct controller_ctx *ctx,
                                      struct pyr_error *reterr)
{
    struct cluster_node node = {0};
    while (metadata_image_next_node(manager->meta, &node)) {
        const struct cluster_peer *entry = &manager->node_list.nodes[node.id.value];
        uint64_t down_ns = manager->unreachable_ns[node.id.value];
        bool is_configured = entry->version == 0 && entry->address[0];
        bool has_stopped = down_ns > 0 && manager->broker->now_ns - down_ns >= REMOVE_AFTER_NS;
        if ((!is_configured || has_stopped) && is_drained(manager, node.id)) {
            return build_change(manager, ctx, node.id, (struct bytes){0}, reterr);
        }
    }
    return PYR_OK;
}

/* -- The metadata log -- */

void reassignment_update_metadata_log(struct metadata_manager *manager)
{
    struct replica_id members[METADATA_MEMBERS_MAX];

    /* Wait until the controller has applied the whole metadata log. Before that, it does not know
     * all nodes, and would remove the unknown ones from the log's voters. */
    if (!replica_leads(manager->log->replica, nullptr) || !manager_is_caught_up(manager)) {
        return;
    }
    /* List the nodes that are not being decommissioned first, so that a node that is leaving never
     * becomes a voter. */
    uint32_t count = 0;
    uint32_t staying = 0;
    for (uint32_t index = 0; index < 2 * EPOCH_NODES && count < METADATA_MEMBERS_MAX; index++) {
        const struct cluster_peer *entry = &manager->node_list.nodes[index % EPOCH_NODES];
        struct cluster_node node;
        bool is_second_pass = index >= EPOCH_NODES;
        bool has_joined = entry->address[0] && metadata_image_node(manager->meta, entry->id, &node);
        if (!has_joined && entry->address[0] && manager->node_list.version == 0) {
            return; /* A configured node has not registered yet. */
        }
        if (!has_joined || node.is_decommissioning != is_second_pass) {
            continue;
        }
        members[count++] = (struct replica_id){node.id, node.storage};
        if (!node.is_decommissioning) {
            staying++;
        }
    }
    if (staying == 0) {
        return;
    }
    const struct quorum_config wanted = manager_config(members, count, staying);
    reassignment_set_target(manager->log, &wanted, 0);
}
