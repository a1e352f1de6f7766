/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles METADATA from the local metadata image.
 */
#include <string.h>

#include "node/controller/metadata_manager.h"
#include "protocol/native/request.h"

/* The arrays of one response, all in a single allocation. */
struct rows {
    struct wire_node *nodes;
    struct cluster_node *node_texts;
    struct wire_topic *topics;
    struct cluster_topic *topic_texts;
    struct wire_partition *partitions;
    struct wire_replica_node *replicas;
    uint32_t node_count;
    uint32_t topic_count;
    uint32_t partition_count;
    uint32_t replica_count;
};

/* Allocate @count elements of @bytes each from *@place, and add their size to *@total. If *@place
 * is NULL, only add the size. */
static void *rows_carve(uint8_t **place, size_t *total, size_t count, size_t bytes)
{
    size_t taken = (size_t)align_up(count * bytes, _Alignof(max_align_t));
    uint8_t *first = *place;
    *total += taken;
    if (*place) {
        *place += taken;
    }
    return first;
}

/* Point the arrays of @rows into @memory, and return their total size in bytes. Pass NULL for
 * @memory to learn the size before allocating. */
static size_t rows_layout(struct rows *rows, uint8_t *memory)
{
    size_t total = 0;
    rows->nodes = rows_carve(&memory, &total, rows->node_count, sizeof *rows->nodes);
    rows->node_texts = rows_carve(&memory, &total, rows->node_count, sizeof *rows->node_texts);
    rows->topics = rows_carve(&memory, &total, rows->topic_count, sizeof *rows->topics);
    rows->topic_texts = rows_carve(&memory, &total, rows->topic_count, sizeof *rows->topic_texts);
    rows->partitions = rows_carve(&memory, &total, rows->partition_count, sizeof *rows->partitions);
    rows->replicas = rows_carve(&memory, &total, rows->replica_count, sizeof *rows->replicas);
    return total;
}

/* -- Topics -- */

static struct wire_settings settings_out(const struct cluster_topic *topic)
{
    const struct pyr_compaction *compaction = &topic->settings.compaction;
    return (struct wire_settings){.replication_factor = (uint32_t)topic->rules.voter_count,
                                  .write_quorum = (uint32_t)topic->rules.write_quorum,
                                  .read_quorum = (uint32_t)topic->rules.read_quorum,
                                  .unclean_election = topic->rules.unclean_election,
                                  .sync = (uint8_t)topic->settings.policy,
                                  .sync_interval_ms = topic->settings.interval_ms,
                                  .compression = (uint8_t)(topic->settings.compression + 1),
                                  .segment_bytes = topic->settings.segment_bytes,
                                  .retention_ms = topic->settings.retention_ms,
                                  .retention_bytes = topic->settings.retention_bytes,
                                  .cleanup_policy = (uint8_t)topic->settings.cleanup,
                                  .min_compaction_lag_ms = compaction->min_lag_ms,
                                  .max_compaction_lag_ms = compaction->max_lag_ms,
                                  .tombstone_retention_ms = compaction->tombstone_retention_ms,
                                  .dirty_percent = compaction->dirty_percent};
}

/* Add the replicas that are being removed from @partition. */
static void leaving_add(struct wire_partition *row,
                        const struct cluster_partition *partition,
                        struct rows *rows)
{
    row->leavings = rows->replicas + rows->replica_count;
    row->leaving_count = row->is_moving ? (uint32_t)partition->removed_count : 0;
    for (uint32_t index = 0; index < row->leaving_count; index++) {
        rows->replicas[rows->replica_count++].node = partition->removed[index].node;
    }
}

static void partitions_add(const struct metadata_manager *manager,
                           struct wire_topic *topic,
                           struct rows *rows)
{
    struct cluster_partition partition = {.number = -1};
    memcpy(partition.topic.value, topic->topic.value, TOPIC_ID_BYTES);
    topic->partitions = rows->partitions + rows->partition_count;
    while (metadata_image_next_partition(manager->meta, &partition)) {
        const struct view_partition *known =
            view_partition_by_log(service_metadata(manager->broker), &partition.log);
        struct view_leader lead = known ? view_leader(known) : (struct view_leader){0};
        struct wire_partition *row = &rows->partitions[rows->partition_count++];
        *row = (struct wire_partition){.number = (uint32_t)partition.number,
                                       .log = partition.log,
                                       .leader = lead.node,
                                       .epoch = lead.epoch,
                                       .replicas = rows->replicas + rows->replica_count,
                                       .replica_count = (uint32_t)partition.replica_count,
                                       .moves = partition.reassignments,
                                       .is_moving = cluster_partition_is_reassigning(&partition)};
        for (int32_t replica = 0; replica < partition.replica_count; replica++) {
            rows->replicas[rows->replica_count++].node = partition.replicas[replica].node;
        }
        leaving_add(row, &partition, rows);
        topic->partition_count++;
    }
}

/* Count the replicas that are being removed from @topic's partitions. */
static uint32_t leaving_count(const struct metadata_manager *manager,
                              const struct cluster_topic *topic)
{
    struct cluster_partition partition = {.topic = topic->id, .number = -1};
    uint32_t count = 0;

    bool has_moving = metadata_image_counts(manager->meta).partitions_moving > 0;
    while (has_moving && metadata_image_next_partition(manager->meta, &partition)) {
        count +=
            cluster_partition_is_reassigning(&partition) ? (uint32_t)partition.removed_count : 0;
    }
    return count;
}

/* Add @topic to @rows, or only count it if they are not allocated yet. */
static void topic_add(const struct metadata_manager *manager,
                      const struct cluster_topic *topic,
                      struct rows *rows)
{
    ASSERT(topic->state == CLUSTER_TOPIC_ACTIVE);

    if (!rows->topics) {
        rows->topic_count++;
        rows->partition_count += (uint32_t)topic->partition_count;
        rows->replica_count += (uint32_t)(topic->partition_count * topic->rules.voter_count);
        rows->replica_count += leaving_count(manager, topic);
        return;
    }
    struct cluster_topic *text = &rows->topic_texts[rows->topic_count];
    struct wire_topic *row = &rows->topics[rows->topic_count++];
    *text = *topic;
    *row = (struct wire_topic){.name = string_bytes(text->name),
                               .version = topic->version,
                               .settings = settings_out(topic)};
    memcpy(row->topic.value, topic->id.value, TOPIC_ID_BYTES);
    partitions_add(manager, row, rows);
}

/* Add the requested topics to @rows, or only count them if @rows is not allocated yet. An empty
 * list requests all topics. Stop once there are more partitions than a cluster can have. */
static void topics_add(const struct metadata_manager *manager,
                       const struct wire_metadata *args,
                       struct rows *rows)
{
    struct cluster_topic topic = {0};
    while (args->topic_count == 0 && metadata_image_next_topic(manager->meta, &topic)) {
        topic_add(manager, &topic, rows);
    }
    for (uint32_t index = 0;
         index < args->topic_count && rows->partition_count <= CLUSTER_PARTITIONS_MAX; index++) {
        struct bytes name = args->topics[index].name;
        char text[TOPIC_NAME_BYTES_MAX + 1];
        string_copy(name, text, sizeof text);
        if (strlen(text) == name.count &&
            metadata_image_topic_by_name(manager->meta, text, &topic)) {
            topic_add(manager, &topic, rows);
            continue;
        }
        if (rows->topics) {
            rows->topics[rows->topic_count] =
                (struct wire_topic){.error = PYR_ERR_NOT_FOUND, .name = name};
        }
        rows->topic_count++;
    }
}

/* -- Nodes -- */

static void nodes_add(const struct metadata_manager *manager, struct rows *rows)
{
    struct cluster_node node = {0};
    while (metadata_image_next_node(manager->meta, &node)) {
        struct cluster_node *text = &rows->node_texts[rows->node_count];
        *text = node;
        rows->nodes[rows->node_count++] =
            (struct wire_node){.node = node.id,
                               .address = string_bytes(text->client_address),
                               .rack = string_bytes(text->rack),
                               .is_leaving = node.is_decommissioning,
                               .held = metadata_image_node_load(manager->meta, node.id).hosted};
    }
}

/* Return the node to report as controller. This node names itself only after applying all records
 * from before its epoch, because clients trust the controller when it says that a topic does not
 * exist. If @rows report a missing topic, this node must also hold the leader lease; otherwise a
 * newer controller may have created the topic. */
static struct node_id controller_of(const struct metadata_manager *manager, const struct rows *rows)
{
    if (!manager->log) {
        return (struct node_id){0};
    }
    const struct consensus *consensus = replica_consensus(manager->log->replica);
    bool has_missing = false;
    for (uint32_t index = 0; index < rows->topic_count; index++) {
        has_missing |= rows->topics[index].error != PYR_OK;
    }
    bool may_be_stale = consensus->role == CONSENSUS_LEADER &&
                        (consensus->epoch_start_offset < 0 ||
                         metadata_image_end(manager->meta) <= consensus->epoch_start_offset ||
                         (has_missing && !replica_lease_holds(manager->log->replica)));
    if (may_be_stale) {
        return (struct node_id){0};
    }
    return hosted_leader(manager->log);
}

static void refuse(struct metadata_op *op, const struct pyr_error *error)
{
    op->op.status = status_of(error->code);
    op_set_message(&op->op, error->message);
}

void native_read_metadata(struct metadata_op *op, struct broker_shard *broker)
{
    struct native_request *request = op->op.ctx;
    const struct metadata_manager *manager = broker->manager;
    /* NOD-6: this node's metadata replica has halted and will never be updated. */
    if (broker->node->identity->is_metadata_stale) {
        const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                        .message =
                                            "this node's disk has lost metadata; ask another node"};
        refuse(op, &error);
        return;
    }
    if (bootstrap_is_pending(broker->node)) {
        const struct pyr_error error = bootstrap_pending_error(broker);
        refuse(op, &error);
        return;
    }
    struct rows rows = {.node_count = metadata_image_counts(manager->meta).nodes};
    /* Until this node has caught up on the metadata log (after a disk replacement, say), a response
     * would omit existing topics. */
    if (metadata_image_end(manager->meta) < manager->known_end || rows.node_count == 0) {
        const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                        .message = "the node has not loaded the cluster metadata "
                                                   "yet; check that a majority of the nodes is up"};
        refuse(op, &error);
        return;
    }
    topics_add(manager, &request->as.metadata.args, &rows);
    if (rows.partition_count > CLUSTER_PARTITIONS_MAX) {
        const struct pyr_error error = {.code = PYR_ERR_TOO_LARGE,
                                        .message = "the response would list more partitions than "
                                                   "a cluster can have: name each topic only once"};
        refuse(op, &error);
        return;
    }
    size_t bytes = rows_layout(&rows, NULL);
    uint8_t *memory = io_alloc(broker->io, bytes + 1, _Alignof(max_align_t));
    if (!memory) {
        const struct pyr_error error = {.code = PYR_ERR_NO_MEMORY,
                                        .message = "out of memory building the metadata response"};
        refuse(op, &error);
        return;
    }
    (void)rows_layout(&rows, memory);
    rows.node_count = rows.topic_count = rows.partition_count = rows.replica_count = 0;
    nodes_add(manager, &rows);
    topics_add(manager, &request->as.metadata.args, &rows);
    struct wire_message response = {
        .kind = WIRE_METADATA_RESPONSE,
        .as.metadata_response = {.controller = controller_of(manager, &rows),
                                 .nodes = rows.nodes,
                                 .node_count = rows.node_count,
                                 .topics = rows.topics,
                                 .topic_count = rows.topic_count}};
    memcpy(response.as.metadata_response.cluster.value, broker->node->identity->cluster.value,
           CLUSTER_ID_BYTES);
    native_encode(request, &response);
    io_free(broker->io, memory);
}
