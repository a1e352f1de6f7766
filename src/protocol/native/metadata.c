/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the response to a METADATA request from this node's copy of the cluster metadata. */
#include <string.h>

#include "kv/entry.h"
#include "metadata/topics.h"
#include "node/internal.h"
#include "node/shard/metadata_view.h"
#include "protocol/native/request.h"

/* The response points to the cached metadata's arrays of node ids instead of copying them. */
static_assert(sizeof(struct wire_replica_node) == sizeof(struct node_id), "layouts must match");

/* Fill the quorums and the `configs` of @row. */
static void settings_out(struct region *rows,
                         const struct cluster_topic *topic,
                         struct wire_topic *row)
{
    struct wire_config_change found[TOPIC_CONFIG_COUNT];
    uint32_t count = 0;

    row->replication_factor = (uint32_t)topic->rules.voter_count;
    row->write_quorum = (uint32_t)topic->rules.write_quorum;
    row->read_quorum = (uint32_t)topic->rules.read_quorum;
    row->unclean_election = topic->rules.unclean_election;
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const char *text = topic_config_override(topic, key);
        if (text) {
            found[count++] = topic_config_pair(topic_config_info(key)->name, text);
        } else if (topic_config_has_configured_default(topic, key)) {
            const struct topic_config_value value = topic_config_value(topic, key);
            found[count] = topic_config_ensure(key, "");
            found[count++].value = region_copy(rows, bytes_of_text(value.text));
        }
    }
    struct wire_config_change *configs =
        count > 0 ? region_alloc(rows, count, sizeof *configs) : nullptr;
    if (configs) {
        row->configs = memcpy(configs, found, count * sizeof *configs);
        row->config_count = count;
    }
}

static void topic_fill(struct region *rows, const struct view_topic *topic, struct wire_topic *row)
{
    uint32_t count = (uint32_t)topic->topic.partition_count;
    struct wire_partition *partitions = region_alloc(rows, count, sizeof *partitions);

    *row = (struct wire_topic){.name = topic->name,
                               .version = topic->topic.version,
                               .partitions = partitions,
                               .partition_count = count};
    memcpy(row->topic.value, topic->topic.id.value, TOPIC_ID_BYTES);
    settings_out(rows, &topic->topic, row);
    for (uint32_t number = 0; partitions && number < count; number++) {
        const struct view_partition *partition = &topic->partitions[number];
        const struct wire_replica_node *replicas = (const void *)partition->replicas;
        const struct view_leader leader = view_leader(partition);
        partitions[number] =
            (struct wire_partition){.number = number,
                                    .log = partition->log,
                                    .leader = leader.node,
                                    .epoch = leader.epoch,
                                    .replicas = replicas,
                                    .replica_count = partition->replica_count,
                                    .leavings = replicas + partition->replica_count,
                                    .leaving_count = partition->removing_count,
                                    .moves = partition->reassignments,
                                    .is_moving = partition->is_reassigning};
    }
}

/* Every client needs to find the coordinators of its groups and transactions. */
static bool is_visible(const struct op *op, struct broker_shard *broker, struct bytes name)
{
    return cluster_topic_has_coordinators(name) || session_sees_topic(op->session, broker, name);
}

/* Return the topic called @name. If it is missing or hidden, describe that in @row. */
static const struct view_topic *find_topic(const struct op *op,
                                           struct broker_shard *broker,
                                           struct bytes name,
                                           struct wire_topic *row)
{
    const struct metadata_view *view = service_metadata(broker);
    bool is_hidden = !is_visible(op, broker, name);

    *row = (struct wire_topic){.name = name};
    row->error = is_hidden && view->is_current ? PYR_ERR_DENIED : PYR_ERR_NOT_FOUND;
    const struct view_topic *topic = is_hidden ? nullptr : view_topic_by_name(view, name);
    return topic && bytes_equal(topic->name, name) ? topic : nullptr; /* Only Kafka has an alias. */
}

/* An empty list in @args stands for all topics. */
static void response_fill(struct region *rows,
                          struct broker_shard *broker,
                          const struct native_metadata *request,
                          struct wire_metadata_response *response)
{
    const struct metadata_view *view = service_metadata(broker);
    const struct wire_metadata *args = &request->args;
    const struct account_viewer viewer = op_viewer(&request->op.op, broker);
    uint32_t count = args->topic_count > 0 ? args->topic_count : view->topic_count;
    struct wire_node *nodes = region_alloc(rows, view->node_count, sizeof *nodes);
    struct wire_topic *topics = region_alloc(rows, count, sizeof *topics);
    const struct quorum_rules defaults =
        topic_default_rules(&broker_node_of(broker)->topic_defaults, view->node_count);

    *response =
        (struct wire_metadata_response){.controller = view->controller,
                                        .nodes = nodes,
                                        .node_count = view->node_count,
                                        .topics = topics,
                                        .replication_factor = (uint32_t)defaults.voter_count,
                                        .write_quorum = (uint32_t)defaults.write_quorum};
    memcpy(response->cluster.value, view->cluster.value, CLUSTER_ID_BYTES);
    for (uint32_t index = 0; nodes && index < view->node_count; index++) {
        const struct cluster_node *node = &view->nodes[index];
        nodes[index] = (struct wire_node){.node = node->id,
                                          .address = bytes_of_text(node->client_address),
                                          .rack = bytes_of_text(node->rack),
                                          .is_leaving = node->is_decommissioning,
                                          .held = view->replica_counts[index]};
    }
    for (uint32_t index = 0;
         topics && index < count && response->topic_count < args->page_count_max; index++) {
        struct wire_topic *row = &topics[response->topic_count];
        const struct view_topic *topic = nullptr;
        if (args->topic_count > 0) {
            topic = find_topic(&request->op.op, broker, args->topics[index].name, row);
        } else if (kv_compare(view->topics[index]->name, request->after) > 0 &&
                   session_sees_topic(request->op.op.session, broker, view->topics[index]->name)) {
            topic = view->topics[index];
        }
        if (topic) {
            uint64_t account = topic_account(&topic->topic);
            topic_fill(rows, topic, row);
            row->account = account_is_visible(account, viewer) ? account : ACCOUNT_NODE;
        }
        if (topic || args->topic_count > 0) {
            response->topic_count++;
        }
    }
}

/* Return how many partitions the topics named in @args have, and whether one of them is missing.
 * With @op, a topic that is hidden from its client counts as missing. */
static uint64_t partitions_count(struct broker_shard *broker,
                                 const struct op *op,
                                 const struct wire_metadata *args,
                                 bool *ret_has_missing)
{
    uint64_t count = 0;

    *ret_has_missing = false;
    for (uint32_t index = 0; index < args->topic_count; index++) {
        struct bytes name = args->topics[index].name;
        const struct view_topic *topic = !op || is_visible(op, broker, name)
                                             ? view_topic_by_name(service_metadata(broker), name)
                                             : nullptr;
        count += topic ? (uint64_t)topic->topic.partition_count : 0;
        *ret_has_missing |= !topic;
    }
    return count;
}

static void refuse(struct metadata_op *op, enum status status, const char *message)
{
    op->op.status = status;
    op_set_message(&op->op, message);
}

static void read_metadata(struct metadata_op *op, struct broker_shard *broker)
{
    struct native_request *request = op->op.ctx;
    const struct wire_metadata *args = &request->as.metadata.args;
    const struct metadata_view *view = service_metadata(broker);
    struct wire_message response = {.kind = WIRE_METADATA_RESPONSE};
    struct region rows = {.io = op->op.results.io, .bytes_max = SIZE_MAX};
    bool has_missing = false;

    if (!view_is_ready(view)) {
        refuse(op, STATUS_BUSY, view->not_ready);
        return;
    }
    if (partitions_count(broker, &op->op, args, &has_missing) > CLUSTER_PARTITIONS_MAX) {
        refuse(op, STATUS_TOO_LARGE,
               "the response would list more partitions than a cluster can have: name each topic "
               "only once");
        return;
    }
    response_fill(&rows, broker, &request->as.metadata, &response.as.metadata_response);
    /* Clients trust the controller when it says that a topic does not exist, so this node names
     * itself as the controller only while it holds the leader lease. */
    if (has_missing && node_id_equal(view->controller, broker_node_of(broker)->self.node) &&
        !service_controller_has_lease(broker)) {
        response.as.metadata_response.controller.value = 0;
    }
    if (rows.has_failed) {
        refuse(op, STATUS_NO_MEMORY, "out of memory building the metadata response");
    } else {
        native_encode(request, &response);
    }
    region_clear(&rows);
}

void native_metadata_in(struct native_metadata *metadata,
                        struct broker_shard *broker,
                        const struct wire_metadata *args)
{
    struct op *op = &metadata->op.op;
    bool has_missing = false;

    (void)partitions_count(broker, nullptr, args, &has_missing);
    /* Only a controller that holds its leader lease can be sure that a topic does not exist, and
     * only shard 0 can check that lease. */
    op->shard_key = has_missing ? 0 : broker_index(broker);
    metadata->op.read = read_metadata;
    metadata->args = *args;
    metadata->args.page_count_max = UINT32_MAX;
    if (args->page_count_max > 0) {
        metadata->args = (struct wire_metadata){.page_count_max = args->page_count_max};
        metadata->after = args->topic_count > 0 ? args->topics[0].name : (struct bytes){0};
    }
}
