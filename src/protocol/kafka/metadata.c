/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles Kafka's Metadata request, including automatic topic creation,
 * DescribeTopicPartitions and DescribeCluster.
 *
 * A client trusts the metadata from any node, and keeps asking the same node while their connection
 * lasts. A node may have stale metadata if it is starting or has lost contact with the controller.
 * Such a node waits briefly for current metadata. If none arrives, it responds with the list of all
 * nodes and closes the connection, so that the client asks another node. It never says or implies
 * that a topic does not exist.
 */
#include <stdlib.h>
#include <string.h>

#include "base/time_units.h"
#include "group/offsets.h"
#include "kv/entry.h"
#include "metadata/kafka_cluster_id.h"
#include "metadata/topics.h"
#include "node/broker_shard.h"
#include "node/service/admin_ops.h"
#include "node/service/settings.h"
#include "node/shard/metadata_view.h"
#include "protocol/kafka/groups.h"
#include "protocol/kafka/session.h"
#include "protocol/protocol_limits.h"

enum {
    FIRST_VERSION_WITH_IDS = 12,
    FIRST_VERSION_WITH_LISTENER_ERROR = 6,
    ENDPOINT_BROKER = 1,
    ENDPOINT_CONTROLLER = 2,
    CREATION_POLL_MS = 5,
};

/* A topic that the request names. */
struct wanted {
    struct bytes name; /* Null if no topic has the requested id. */
    struct kafka_uuid id;
    int16_t error; /* Error code to report instead of the topic, or 0. */
    bool is_new;   /* True if this call or a concurrent one has created the topic. */
};

struct lookup {
    bool is_all;
    bool with_operations;        /* Report what the client may do with each topic. */
    bool hides_offline_replicas; /* Clients of Metadata 0 fail on a replica that is not listed. */
    struct wanted *topics;
    uint32_t topic_count;
    uint32_t awaited; /* The new topics before this index have leaders. */
};

/* -- Nodes -- */

static struct bytes cluster_id_of(struct kafka_call *call, const struct metadata_view *view)
{
    uint8_t *text = KAFKA_NEW(call, uint8_t, KAFKA_CLUSTER_ID_BYTES);
    kafka_put_cluster_id(view->cluster.value, text);
    return (struct bytes){text, KAFKA_CLUSTER_ID_BYTES};
}

/* Return the address of the client's listener on @node. It is empty if @node has none. */
static struct bytes address_of(struct kafka_call *call, const struct cluster_node *node)
{
    if (!call->session->listener) {
        return bytes_of_text(
            view_kafka_address(service_metadata(call->broker), node->kafka_address));
    }
    const char *name = call->session->listener->name;
    const struct metadata_view *view = service_metadata(call->broker);
    const struct cluster_node *current =
        view_node(view, node->id); /* @node may be of an older view. */
    for (const char *at = current ? view->listeners[current - view->nodes].text : ""; *at;) {
        struct bytes entry = {(const uint8_t *)at, strcspn(at, ",")};
        if (strncmp(at, name, strlen(name)) == 0 && strncmp(at + strlen(name), "://", 3) == 0) {
            return bytes_after(entry, strlen(name) + 3);
        }
        at += entry.count + (at[entry.count] == ',');
    }
    return bytes_of_text("");
}

bool kafka_node_is_listed(struct kafka_call *call, const struct cluster_node *node)
{
    return node && address_of(call, node).count > 0;
}

static bool is_listed(struct kafka_call *call,
                      const struct metadata_view *view,
                      const struct cluster_node *node)
{
    return kafka_node_is_listed(call, node) &&
           (!view->is_current || view_node_is_listed(view, node->id));
}

/* Return whether a response may name @node as a leader or as the controller. */
static bool is_serving(struct kafka_call *call,
                       const struct metadata_view *view,
                       const struct cluster_node *node)
{
    return kafka_node_is_listed(call, node) &&
           (!view->is_current || view_node_is_serving(view, node->id));
}

static void broker_fill(struct kafka_call *call,
                        const struct cluster_node *node,
                        struct kafka_metadata_response_broker *row)
{
    row->node_id = node->id.value;
    kafka_node_address(call, node, &row->host, &row->port);
    row->rack = node->rack[0] ? kafka_copy(call, bytes_of_text(node->rack)) : row->rack;
}

struct kafka_current_leader *kafka_leader_hint(struct kafka_call *call,
                                               const struct op *op,
                                               int16_t code,
                                               struct kafka_metadata_response_broker **endpoints,
                                               uint32_t *endpoint_count)
{
    const struct metadata_view *view = service_metadata(call->broker);
    const struct view_partition *partition = view_partition_by_log(view, &op->log);
    if (!partition || (code != KAFKA_NOT_LEADER_OR_FOLLOWER && code != KAFKA_FENCED_LEADER_EPOCH)) {
        return nullptr;
    }
    struct view_leader leader = view_leader(partition);
    if (op->current_epoch > leader.epoch) { /* A replica learns of its new leader first. */
        leader = (struct view_leader){.node = op->leader, .epoch = op->current_epoch};
    }
    /* Some clients follow a hint without a delay, so it must not lead to the same error. */
    const struct cluster_node *node = view_node(view, leader.node);
    bool is_self = node_id_equal(leader.node, broker_node_of(call->broker)->self.node);
    bool is_useful = code == KAFKA_FENCED_LEADER_EPOCH
                         ? leader.epoch > op->leader_epoch
                         : !is_self && leader.epoch >= op->leader_epoch;
    if (!is_useful || !is_serving(call, view, node)) {
        return nullptr;
    }
    struct kafka_current_leader *hint = KAFKA_NEW(call, struct kafka_current_leader, 1);
    *hint = (struct kafka_current_leader){leader.node.value, leader.epoch};
    for (uint32_t index = 0; index < *endpoint_count; index++) {
        if ((*endpoints)[index].node_id == hint->leader_id) {
            return hint;
        }
    }
    struct kafka_metadata_response_broker *rows =
        kafka_alloc_rows(call, KAFKA_STRUCT_metadata_response_broker, *endpoint_count + 1);
    for (uint32_t index = 0; index < *endpoint_count; index++) {
        rows[index] = (*endpoints)[index];
    }
    broker_fill(call, node, &rows[(*endpoint_count)++]);
    *endpoints = rows;
    return hint;
}

/* List the brokers in @response, and choose the one that clients send admin requests to. */
static void brokers_fill(struct kafka_call *call,
                         const struct metadata_view *view,
                         struct kafka_metadata_response *response)
{
    struct kafka_metadata_response_broker *rows =
        KAFKA_RESERVE(call, response, brokers, view->node_count);

    response->cluster_id = cluster_id_of(call, view);
    for (uint32_t index = 0; index < view->node_count; index++) {
        const struct cluster_node *node = &view->nodes[index];
        if (is_listed(call, view, node)) {
            broker_fill(call, node, &rows[response->brokers_count++]);
        }
    }
    /* If no controller is listed, name this node. Every node forwards admin requests, and clients
     * send none without a controller. */
    bool has_controller = is_serving(call, view, view_node(view, view->controller));
    response->controller_id =
        (has_controller ? view->controller : broker_node_of(call->broker)->self.node).value;
}

void kafka_node_address(struct kafka_call *call,
                        const struct cluster_node *node,
                        struct bytes *ret_host,
                        int32_t *ret_port)
{
    struct bytes host = address_of(call, node);
    const char *colon = memrchr(host.data, ':', host.count);

    host.count = colon ? (size_t)(colon - (const char *)host.data) : 0;
    if (host.count > 2 && host.data[0] == '[') { /* An IPv6 address. */
        host = (struct bytes){host.data + 1, host.count - 2};
    }
    *ret_host = kafka_copy(call, host);
    *ret_port = colon ? (uint16_t)strtoul(colon + 1, nullptr, 10) : -1;
}

/* Return the address of the client's listener on this node, or no bytes if it is not known yet. */
static struct bytes own_address(struct kafka_call *call)
{
    const struct cluster_node *self =
        view_node(service_metadata(call->broker), broker_node_of(call->broker)->self.node);

    return self ? address_of(call, self) : (struct bytes){0};
}

void kafka_note_arrival(struct kafka_call *call)
{
    const struct bytes address = own_address(call);

    if (address.count > 0) {
        call_state_of(call)->session->has_arrived = true;
        referrals_on_arrival(call->broker, address);
    }
}

void kafka_note_referral(struct kafka_call *call, struct node_id id)
{
    if (node_id_equal(id, broker_node_of(call->broker)->self.node)) {
        referrals_add(call->broker, &call_state_of(call)->session->referrals, own_address(call));
    }
}

/* Return whether to send the response. If @view, this node's metadata, is stale, close the
 * connection so that the client asks another node. The stale response is still sent before the
 * close, unless no metadata is loaded yet or @implies_absence is set. That flag means that the
 * client would take a topic missing from the response as nonexistent. */
static bool may_respond(struct kafka_call *call,
                        const struct metadata_view *view,
                        bool implies_absence)
{
    if (view->is_current) {
        return true;
    }
    kafka_disconnect(call, view->not_ready ? view->not_ready
                                           : "this node is not in contact with the controller, so "
                                             "the client should ask another node");
    call->has_no_response = implies_absence || !view_is_ready(view);
    return !call->has_no_response;
}

/* -- Topics -- */

static void partition_fill(struct kafka_call *call,
                           const struct metadata_view *view,
                           const struct view_partition *partition,
                           struct kafka_metadata_response_partition *row)
{
    const struct view_leader leader = view_leader(partition);
    const struct cluster_node *node = view_node(view, leader.node);
    size_t count = (size_t)partition->replica_count + partition->removing_count;
    int32_t *replicas = KAFKA_NEW(call, int32_t, 3 * count);
    int32_t *in_sync = replicas + count;
    int32_t *offline = in_sync + count;

    for (size_t index = 0; index < count; index++) {
        struct node_id replica = partition->replicas[index];
        if (((const struct lookup *)call->state)->hides_offline_replicas &&
            !is_listed(call, view, view_node(view, replica))) {
            row->error_code = KAFKA_REPLICA_NOT_AVAILABLE;
            continue;
        }
        replicas[row->replica_nodes_count++] = replica.value;
        /* As in Kafka, a node that has stopped is out of sync at once. Its leader notices later. */
        bool has_stopped = view->is_current && !view_node_is_listed(view, replica);
        if ((leader.in_sync >> index & 1) != 0 && !has_stopped) {
            in_sync[row->isr_nodes_count++] = replica.value;
        } else if (!view_node_is_alive(view, replica)) {
            offline[row->offline_replicas_count++] = replica.value;
        }
    }
    row->replica_nodes = replicas;
    row->isr_nodes = in_sync;
    row->offline_replicas = offline;
    row->leader_epoch = leader.epoch > 0 ? leader.epoch : -1;
    if (is_serving(call, view, node)) {
        row->leader_id = leader.node.value;
        return;
    }
    bool lacks_listener = node && !kafka_node_is_listed(call, node) &&
                          call->version >= FIRST_VERSION_WITH_LISTENER_ERROR;
    row->error_code = lacks_listener ? KAFKA_LISTENER_NOT_FOUND : KAFKA_LEADER_NOT_AVAILABLE;
}

static void topic_fill(struct kafka_call *call,
                       const struct metadata_view *view,
                       const struct view_topic *topic,
                       struct kafka_metadata_response_topic *row)
{
    struct kafka_metadata_response_partition *partitions =
        KAFKA_ROWS(call, row, partitions, topic->topic.partition_count);

    row->name = kafka_copy(call, view_kafka_name(topic->name));
    memcpy(row->topic_id.value, topic->topic.id.value, TOPIC_ID_BYTES);
    row->is_internal = topic_is_own(topic->name);
    if (((const struct lookup *)call->state)->with_operations) {
        row->topic_authorized_operations =
            (int32_t)session_operations(call->session, ACL_TOPIC, topic->name);
    }
    for (int32_t number = 0; number < topic->topic.partition_count; number++) {
        partitions[number].partition_index = number;
        partition_fill(call, view, &topic->partitions[number], &partitions[number]);
    }
}

static bool is_creatable(struct bytes name)
{
    char text[TOPIC_NAME_BYTES_MAX + 1] = {0};

    if (name.count >= sizeof text) {
        return false;
    }
    memcpy(text, name.data, name.count);
    return strlen(text) == name.count && cluster_topic_name_check(text, nullptr) == PYR_OK;
}

/* Return the Kafka error code for the requested topic @wanted, which is missing from the cluster
 * metadata in @view. */
static int16_t missing_error(const struct metadata_view *view, const struct wanted *wanted)
{
    if (wanted->error != KAFKA_NONE) {
        return wanted->error;
    }
    /* Clients cannot create Kafka's internal topics, such as __share_group_state. But tools ask
     * whether they exist, so report a missing one as unknown, not as an invalid name. */
    if (wanted->name.data && !cluster_topic_is_internal(wanted->name) &&
        !is_creatable(wanted->name)) {
        return KAFKA_INVALID_TOPIC_EXCEPTION;
    }
    if (!view->is_current || wanted->is_new) {
        return KAFKA_LEADER_NOT_AVAILABLE;
    }
    return wanted->name.data ? KAFKA_UNKNOWN_TOPIC_OR_PARTITION : KAFKA_UNKNOWN_TOPIC_ID;
}

static void wanted_fill(struct kafka_call *call,
                        const struct metadata_view *view,
                        const struct wanted *wanted,
                        struct kafka_metadata_response_topic *row)
{
    const struct view_topic *topic =
        wanted->name.data ? view_topic_by_name(view, wanted->name) : nullptr;
    int16_t refusal = KAFKA_NONE;
    if (wanted->name.data) {
        refusal = kafka_authorize(call, OP_METADATA, wanted->name);
    }
    if (topic && refusal == KAFKA_NONE && wanted->error == KAFKA_NONE &&
        bytes_equal(wanted->name, view_kafka_name(topic->name))) {
        topic_fill(call, view, topic, row);
        return;
    }
    row->error_code = (int16_t)(refusal != KAFKA_NONE ? refusal : missing_error(view, wanted));
    row->name = wanted->name;
    row->topic_id = wanted->id;
}

/* Return whether @leader leads all partitions of @topic. */
static bool leads_whole_topic(struct node_id leader,
                              const struct kafka_metadata_response_topic *topic)
{
    for (uint32_t index = 0; index < topic->partitions_count; index++) {
        const struct kafka_metadata_response_partition *row = &topic->partitions[index];
        if (row->error_code != KAFKA_NONE || row->leader_id != leader.value) {
            return false;
        }
    }
    return topic->error_code == KAFKA_NONE;
}

/* Return the node that leads all partitions in @response, or the id 0 if there is none. A client
 * that is told of a missing topic or leader has a reason of its own to ask again. */
static struct node_id only_leader(const struct kafka_metadata_response *response)
{
    if (response->topics_count == 0 || response->topics[0].partitions_count == 0) {
        return (struct node_id){0};
    }
    const struct node_id leader = {response->topics[0].partitions[0].leader_id};

    for (uint32_t index = 0; index < response->topics_count; index++) {
        if (!leads_whole_topic(leader, &response->topics[index])) {
            return (struct node_id){0};
        }
    }
    return leader;
}

static void respond(struct kafka_call *call)
{
    const struct metadata_view *view = service_metadata(call->broker);
    struct kafka_metadata_response *response = &call->response.metadata;
    const struct lookup *lookup = call->state;

    if (!may_respond(call, view, lookup->is_all)) {
        return;
    }
    brokers_fill(call, view, response);
    if (call->request.metadata.include_cluster_authorized_operations) {
        response->cluster_authorized_operations =
            (int32_t)session_operations(call->session, ACL_CLUSTER, (struct bytes){0});
    }
    struct kafka_metadata_response_topic *rows = KAFKA_ROWS(
        call, response, topics, lookup->is_all ? view->topic_count : lookup->topic_count);
    response->topics_count = lookup->topic_count;
    for (uint32_t index = 0; lookup->is_all && index < view->topic_count; index++) {
        if (kafka_may(call, OP_METADATA, view->topics[index]->name)) {
            topic_fill(call, view, view->topics[index], &rows[response->topics_count++]);
        }
    }
    for (uint32_t index = 0; index < lookup->topic_count; index++) {
        wanted_fill(call, view, &lookup->topics[index], &rows[index]);
    }
    if (!lookup->is_all) {
        kafka_note_referral(call, only_leader(response));
    }
}

/* -- Creating topics -- */

static bool has_leaders(const struct view_topic *topic)
{
    int32_t number = 0;

    while (view_partition(topic, number) && view_leader(&topic->partitions[number]).node.value) {
        number++;
    }
    return topic && number == topic->topic.partition_count;
}

/* Return whether @topic, which may be NULL, has new partitions that are still electing a leader. */
static bool lacks_first_leader(struct kafka_call *call,
                               const struct metadata_view *view,
                               const struct view_topic *topic)
{
    if (!topic || !view->is_current) {
        return false;
    }
    uint64_t now_ns = io_now_mono_ns(broker_node_of(call->broker)->dir->io);
    bool is_new = now_ns < topic->grown_ns + (KAFKA_FIRST_LEADER_WAIT_MS * NS_PER_MS);
    if (!is_new || kafka_remaining_ms(call, KAFKA_FIRST_LEADER_WAIT_MS) == 0 ||
        !kafka_may(call, OP_METADATA, topic->name)) {
        return false;
    }
    for (int32_t number = topic->topic.partition_count - 1; number >= 0; number--) {
        if (view_is_electing(view, &topic->partitions[number])) {
            return true;
        }
    }
    return false;
}

/* Kafka names a partition's leader when it creates the partition, so clients do not expect a new
 * topic without one. Here the replicas elect it, and each node learns the result at its own
 * time. */
static bool awaits_first_leaders(struct kafka_call *call)
{
    const struct metadata_view *view = service_metadata(call->broker);
    const struct lookup *lookup = call->state;
    uint32_t count = lookup->is_all ? view->topic_count : lookup->topic_count;

    for (uint32_t index = 0; index < count; index++) {
        const struct view_topic *topic = lookup->is_all
                                             ? view->topics[index]
                                             : view_topic_by_name(view, lookup->topics[index].name);
        if (lacks_first_leader(call, view, topic)) {
            return true;
        }
    }
    return false;
}

/* Some clients do not retry LEADER_NOT_AVAILABLE, so wait until the new topics accept writes. */
static void await_leaders(struct kafka_call *call)
{
    const struct metadata_view *view = service_metadata(call->broker);
    struct lookup *lookup = call->state;

    for (; lookup->awaited < lookup->topic_count; lookup->awaited++) {
        const struct wanted *wanted = &lookup->topics[lookup->awaited];
        if (wanted->is_new && !has_leaders(view_topic_by_name(view, wanted->name)) &&
            kafka_remaining_ms(call, KAFKA_AUTO_CREATE_MS) > 0) {
            kafka_sleep(call, CREATION_POLL_MS, await_leaders);
            return;
        }
    }
    if (awaits_first_leaders(call)) {
        kafka_sleep(call, CREATION_POLL_MS, await_leaders);
        return;
    }
    kafka_run_large(call, respond);
}

static void on_auto_created(struct kafka_call *, struct op *op, void *ctx)
{
    struct wanted *wanted = ctx;
    const struct cluster_topic *topic = ((const struct topic_op *)op)->result;
    enum pyr_err err = status_error(op->status);

    wanted->is_new = err == PYR_OK || err == PYR_ERR_EXISTS;
    if (!wanted->is_new) {
        bool is_final = err == PYR_ERR_INVALID || err == PYR_ERR_TOO_LARGE || err == PYR_ERR_DENIED;
        wanted->error =
            (int16_t)(is_final ? kafka_error_of(op->status) : KAFKA_LEADER_NOT_AVAILABLE);
    } else if (topic && topic->round_floor > 0) {
        /* The topic replaces a deleted one, which the client may still know. Report the deletion
         * first, or the client would take the new topic for the old one. */
        wanted->error = KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
    }
}

static void create_missing(struct kafka_call *call, const struct metadata_view *view)
{
    const struct lookup *lookup = call->state;
    uint32_t count = 0;

    for (uint32_t index = 0; index < lookup->topic_count; index++) {
        struct wanted *wanted = &lookup->topics[index];
        if (!wanted->name.data || view_topic_by_name(view, wanted->name) ||
            !is_creatable(wanted->name) || !kafka_may(call, OP_METADATA, wanted->name)) {
            continue;
        }
        if (count++ >= KAFKA_AUTO_CREATE_TOPICS_MAX) {
            /* The topic is created when the client retries. */
            wanted->error = KAFKA_LEADER_NOT_AVAILABLE;
            continue;
        }
        struct topic_op *create = KAFKA_NEW(call, struct topic_op, 1);
        create->op.kind = OP_TOPIC_CREATE;
        create->op.timeout_ms = kafka_remaining_ms(call, KAFKA_AUTO_CREATE_MS);
        create->args.name = wanted->name;
        create->args.partition_count =
            (int32_t)service_setting(call->broker, CLUSTER_CONFIG_PARTITIONS);
        kafka_submit(call, &create->op, on_auto_created, wanted);
    }
}

/* A lag monitor may start before the first group, and must still find __consumer_offsets. */
static void create_offsets_topic(struct kafka_call *call)
{
    const struct lookup *lookup = call->state;

    for (uint32_t index = 0; index < lookup->topic_count; index++) {
        struct wanted *wanted = &lookup->topics[index];
        if (bytes_equal(wanted->name, bytes_of_text(OFFSETS_KAFKA_TOPIC)) &&
            kafka_may(call, OP_METADATA, wanted->name)) {
            wanted->is_new = kafka_create_internal_topic(call, OFFSETS_TOPIC) != nullptr;
            return;
        }
    }
}

/* -- Requests -- */

static int wanted_compare(const void *left, const void *right)
{
    const struct wanted *one = left;
    const struct wanted *other = right;
    int order = kv_compare(one->name, other->name);
    return order != 0 ? order : memcmp(&one->id, &other->id, sizeof one->id);
}

/* Sort the first @count topics of @lookup, and remove duplicates. */
static void sort_topics(struct lookup *lookup, uint32_t count)
{
    struct wanted *topics = lookup->topics;

    qsort(topics, count, sizeof *topics, wanted_compare);
    for (uint32_t index = 0; index < count; index++) {
        if (index == 0 || wanted_compare(&topics[lookup->topic_count - 1], &topics[index]) != 0) {
            topics[lookup->topic_count++] = topics[index];
        }
    }
}

static bool has_id(const struct kafka_metadata_request_topic *topic)
{
    return memcmp(&topic->topic_id, &(struct kafka_uuid){0}, sizeof topic->topic_id) != 0;
}

/* Turn topic ids into names and remove duplicates. Otherwise a small request that repeats a topic
 * could get a response larger than the metadata of the whole cluster. */
static void resolve(struct kafka_call *call)
{
    const struct kafka_metadata_request *request = &call->request.metadata;
    const struct metadata_view *view = service_metadata(call->broker);
    struct lookup *lookup = call->state = KAFKA_NEW(call, struct lookup, 1);
    struct wanted *topics = lookup->topics = KAFKA_NEW(call, struct wanted, request->topics_count);

    lookup->with_operations = request->include_topic_authorized_operations;
    lookup->hides_offline_replicas = call->version == 0;
    lookup->is_all = !request->topics || (call->version == 0 && request->topics_count == 0);
    for (uint32_t index = 0; request->topics && index < request->topics_count; index++) {
        const struct kafka_metadata_request_topic *named = &request->topics[index];
        struct topic_id id;
        memcpy(id.value, named->topic_id.value, TOPIC_ID_BYTES);
        const struct view_topic *topic = has_id(named) ? view_topic_by_id(view, &id) : nullptr;
        if (topic && kafka_may(call, OP_METADATA, topic->name)) {
            topics[index].name = kafka_copy(call, view_kafka_name(topic->name));
        } else if (has_id(named)) {
            topics[index].error = topic ? KAFKA_TOPIC_AUTHORIZATION_FAILED : KAFKA_NONE;
            topics[index].id = named->topic_id;
        } else {
            topics[index].name = named->name;
        }
    }
    sort_topics(lookup, request->topics_count);
    if (request->allow_auto_topic_creation &&
        service_setting(call->broker, CLUSTER_CONFIG_AUTO_CREATE) && view->is_current) {
        create_missing(call, view);
    }
    if (view->is_current) {
        create_offsets_topic(call);
    }
    kafka_then(call, await_leaders);
}

void kafka_handle_metadata(struct kafka_call *call)
{
    const struct kafka_metadata_request *request = &call->request.metadata;
    bool is_valid = true;

    /* Versions 10 and 11 have a field for the topic id, but must not use it. */
    for (uint32_t index = 0; index < request->topics_count; index++) {
        is_valid &= call->version >= FIRST_VERSION_WITH_IDS ||
                    (request->topics[index].name.data && !has_id(&request->topics[index]));
    }
    if (is_valid) {
        kafka_await_metadata(call, resolve);
        return;
    }
    struct kafka_metadata_response_topic *rows =
        KAFKA_ROWS(call, &call->response.metadata, topics, request->topics_count);
    for (uint32_t index = 0; index < request->topics_count; index++) {
        rows[index].error_code = KAFKA_INVALID_REQUEST;
        rows[index].name = request->topics[index].name;
        rows[index].topic_id = request->topics[index].topic_id;
    }
}

/* -- DescribeTopicPartitions -- */

/* Select the topics from @first on. Return false if the request has names, but not that one. */
static bool select_page(struct kafka_call *call,
                        const struct metadata_view *view,
                        struct bytes first)
{
    const struct kafka_describe_topic_partitions_request *request =
        &call->request.describe_topic_partitions;
    struct lookup *lookup = call->state;
    uint32_t count_max = lookup->is_all ? view->topic_count : request->topics_count;
    bool has_first = lookup->is_all || !request->cursor;
    uint32_t count = 0;

    lookup->topics = KAFKA_NEW(call, struct wanted, count_max);
    for (uint32_t index = 0; index < count_max; index++) {
        struct bytes name = lookup->is_all ? view_kafka_name(view->topics[index]->name)
                                           : request->topics[index].name;
        has_first |= bytes_equal(name, first);
        if (kv_compare(name, first) >= 0 &&
            (!lookup->is_all || kafka_may(call, OP_METADATA, name))) {
            lookup->topics[count++].name = kafka_copy(call, name);
        }
    }
    sort_topics(lookup, count);
    return has_first;
}

/* Make @row a copy of @topic with @count of its partitions, starting at @first. */
static void page_fill(struct kafka_call *call,
                      const struct kafka_metadata_response_topic *topic,
                      uint32_t first,
                      uint32_t count,
                      struct kafka_paged_topic *row)
{
    *row = (struct kafka_paged_topic){
        topic->error_code, topic->name, topic->topic_id, topic->is_internal,
        .topic_authorized_operations = topic->topic_authorized_operations};
    KAFKA_ROWS(call, row, partitions, count);
    for (uint32_t index = 0; index < count; index++) {
        const struct kafka_metadata_response_partition *one = &topic->partitions[first + index];
        row->partitions[index] = (struct kafka_paged_partition){
            .partition_index = one->partition_index,
            .leader_id = one->leader_id,
            .leader_epoch = one->leader_epoch,
            .replica_nodes = one->replica_nodes,
            .replica_nodes_count = one->replica_nodes_count,
            .isr_nodes = one->isr_nodes,
            .isr_nodes_count = one->isr_nodes_count,
            .eligible_leader_replicas = one->replica_nodes, /* Empty: Java fails on null. */
            .last_known_elr = one->replica_nodes,
            .offline_replicas = one->offline_replicas,
            .offline_replicas_count = one->offline_replicas_count};
    }
}

static void describe_page(struct kafka_call *call)
{
    const struct kafka_describe_topic_partitions_request *request =
        &call->request.describe_topic_partitions;
    struct kafka_describe_topic_partitions_response *response =
        &call->response.describe_topic_partitions;
    const struct metadata_view *view = service_metadata(call->broker);
    const struct kafka_partition_cursor start =
        request->cursor ? *request->cursor : (struct kafka_partition_cursor){bytes_of_text(""), 0};
    struct lookup *lookup = call->state = KAFKA_NEW(call, struct lookup, 1);
    uint32_t left = (uint32_t)MAX(request->response_partition_limit, 1);

    left = MIN(left, (uint32_t)KAFKA_PAGE_PARTITIONS_MAX);
    lookup->is_all = request->topics_count == 0;
    if (!may_respond(call, view, lookup->is_all)) {
        return;
    }
    if (start.partition_index < 0 || !select_page(call, view, start.topic_name)) {
        KAFKA_ROWS(call, response, topics, request->topics_count);
        for (uint32_t index = 0; index < request->topics_count; index++) {
            response->topics[index].error_code = KAFKA_INVALID_REQUEST;
            response->topics[index].name = request->topics[index].name;
        }
        return;
    }
    KAFKA_RESERVE(call, response, topics, lookup->topic_count);
    for (uint32_t index = 0; index < lookup->topic_count && !response->next_cursor; index++) {
        struct kafka_metadata_response_topic topic = {0};
        wanted_fill(call, view, &lookup->topics[index], &topic);
        topic.topic_authorized_operations =
            (int32_t)session_operations(call->session, ACL_TOPIC, topic.name);
        uint32_t first = bytes_equal(topic.name, start.topic_name)
                             ? MIN((uint32_t)start.partition_index, topic.partitions_count)
                             : 0;
        uint32_t count = MIN(topic.partitions_count - first, left);
        if (left > 0) {
            page_fill(call, &topic, first, count, &response->topics[response->topics_count++]);
        }
        if (left == 0 || first + count < topic.partitions_count) {
            *KAFKA_ROWS(call, response, next_cursor, 1) =
                (struct kafka_partition_cursor){topic.name, (int32_t)(first + count)};
        }
        left -= count;
    }
}

static void describe_page_in_turn(struct kafka_call *call)
{
    const struct kafka_describe_topic_partitions_request *request =
        &call->request.describe_topic_partitions;
    const struct metadata_view *view = service_metadata(call->broker);

    for (uint32_t index = 0; index < request->topics_count; index++) {
        if (lacks_first_leader(call, view, view_topic_by_name(view, request->topics[index].name))) {
            kafka_sleep(call, CREATION_POLL_MS, describe_page_in_turn);
            return;
        }
    }
    kafka_run_large(call, describe_page);
}

void kafka_handle_describe_topic_partitions(struct kafka_call *call)
{
    kafka_await_metadata(call, describe_page_in_turn);
}

/* -- DescribeCluster -- */

static void describe_cluster(struct kafka_call *call)
{
    const struct metadata_view *view = service_metadata(call->broker);
    struct kafka_describe_cluster_response *response = &call->response.describe_cluster;
    struct kafka_metadata_response cluster = {0};

    if (!may_respond(call, view, false)) {
        return;
    }
    brokers_fill(call, view, &cluster);
    response->cluster_id = cluster.cluster_id;
    response->controller_id = cluster.controller_id;
    KAFKA_RESERVE(call, response, brokers, view->node_count);
    for (uint32_t index = 0; index < view->node_count; index++) {
        const struct cluster_node *node = &view->nodes[index];
        struct kafka_metadata_response_broker row = {0};
        /* If all are listed anyway, even a node without the controller can say what it sees. */
        bool lists_all = call->request.describe_cluster.include_fenced_brokers;
        bool is_fenced = lists_all && !view_node_is_listed(view, node->id);
        if (lists_all ? kafka_node_is_listed(call, node) : is_listed(call, view, node)) {
            broker_fill(call, node, &row);
            response->brokers[response->brokers_count++] =
                (struct kafka_describe_cluster_response_broker){row.node_id, row.host, row.port,
                                                                row.rack, is_fenced};
        }
    }
    if (call->request.describe_cluster.include_cluster_authorized_operations) {
        response->cluster_authorized_operations =
            (int32_t)session_operations(call->session, ACL_CLUSTER, (struct bytes){0});
    }
}

void kafka_handle_describe_cluster(struct kafka_call *call)
{
    struct kafka_describe_cluster_response *response = &call->response.describe_cluster;
    int8_t type = call->request.describe_cluster.endpoint_type;

    /* Every node serves the controller's APIs, so it can stand for one in bootstrap.controllers. */
    if (type == ENDPOINT_BROKER || type == ENDPOINT_CONTROLLER) {
        response->endpoint_type = type;
        kafka_await_metadata(call, describe_cluster);
        return;
    }
    response->error_code = KAFKA_UNSUPPORTED_ENDPOINT_TYPE;
    response->error_message = kafka_format(
        call, "endpoint type %d is unknown: ask for brokers (1) or controllers (2)", type);
}
