/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles METADATA from the local metadata image. A node knows the leaders only of partitions that
 * it hosts; for others, the client asks one of the replicas.
 */
#include <string.h>

#include "node/controller/metadata_manager.h"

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

/* Carve @count elements of @bytes from *@place and add their size to *@total. If *@place is NULL,
 * only count. */
static void *rows_take(uint8_t **place, size_t *total, size_t count, size_t bytes)
{
    size_t taken = (size_t)align_up(count * bytes, _Alignof(max_align_t));
    uint8_t *first = *place;
    *total += taken;
    if (*place) {
        *place += taken;
    }
    return first;
}

/* Lay out @rows in @memory, which may be NULL, and return the size. */
static size_t rows_lay(struct rows *rows, uint8_t *memory)
{
    ASSERT(rows->replica_count >= rows->partition_count);

    size_t total = 0;
    rows->nodes = rows_take(&memory, &total, rows->node_count, sizeof *rows->nodes);
    rows->node_texts = rows_take(&memory, &total, rows->node_count, sizeof *rows->node_texts);
    rows->topics = rows_take(&memory, &total, rows->topic_count, sizeof *rows->topics);
    rows->topic_texts = rows_take(&memory, &total, rows->topic_count, sizeof *rows->topic_texts);
    rows->partitions = rows_take(&memory, &total, rows->partition_count, sizeof *rows->partitions);
    rows->replicas = rows_take(&memory, &total, rows->replica_count, sizeof *rows->replicas);
    return total;
}

/* -- Topics -- */

static struct wire_settings settings_out(const struct cluster_topic *topic)
{
    return (struct wire_settings){.replication_factor = (uint32_t)topic->rules.voter_count,
                                  .write_quorum = (uint32_t)topic->rules.write_quorum,
                                  .read_quorum = (uint32_t)topic->rules.read_quorum,
                                  .unclean_election = topic->rules.unclean_election,
                                  .sync = (uint8_t)topic->settings.policy,
                                  .sync_interval_ms = topic->settings.interval_ms,
                                  .segment_bytes = topic->settings.segment_bytes,
                                  .retention_ms = topic->settings.retention_ms,
                                  .retention_bytes = topic->settings.retention_bytes,
                                  .is_compacted = topic->settings.is_compacted};
}

/* Add the replicas that are being removed from @partition. */
static void leaving_add(struct wire_partition *row,
                        const struct cluster_partition *partition,
                        struct rows *rows)
{
    ASSERT(row->leaving_count == 0);

    row->leavings = rows->replicas + rows->replica_count;
    row->leaving_count = row->is_moving ? (uint32_t)partition->left_count : 0;
    for (uint32_t index = 0; index < row->leaving_count; index++) {
        rows->replicas[rows->replica_count++].node = partition->left[index].node;
    }
}

static void partitions_add(const struct office *office, struct wire_topic *topic, struct rows *rows)
{
    ASSERT(rows->partitions);
    ASSERT(topic->partition_count == 0);

    struct cluster_partition partition = {.number = -1};
    memcpy(partition.topic.value, topic->topic.value, TOPIC_ID_BYTES);
    topic->partitions = rows->partitions + rows->partition_count;
    while (cluster_meta_partition_next(office->meta, &partition)) {
        struct office_lead lead = office_leader(office, &partition.log);
        struct wire_partition *row = &rows->partitions[rows->partition_count++];
        *row = (struct wire_partition){.number = (uint32_t)partition.number,
                                       .log = partition.log,
                                       .leader = {lead.node},
                                       .epoch = lead.epoch,
                                       .replicas = rows->replicas + rows->replica_count,
                                       .replica_count = (uint32_t)partition.replica_count,
                                       .moves = partition.moves,
                                       .is_moving = cluster_partition_is_moving(&partition)};
        for (int32_t replica = 0; replica < partition.replica_count; replica++) {
            rows->replicas[rows->replica_count++].node = partition.replicas[replica].node;
        }
        leaving_add(row, &partition, rows);
        topic->partition_count++;
    }
}

/* Count the replicas that are being removed from @topic's partitions. */
static uint32_t leaving_count(const struct office *office, const struct cluster_topic *topic)
{
    struct cluster_partition partition = {.topic = topic->id, .number = -1};
    uint32_t count = 0;

    bool has_moving = cluster_meta_counts(office->meta).partitions_moving > 0;
    while (has_moving && cluster_meta_partition_next(office->meta, &partition)) {
        count += cluster_partition_is_moving(&partition) ? (uint32_t)partition.left_count : 0;
    }
    return count;
}

/* Add @topic to @rows, or only count it if they are not allocated yet. */
static void topic_add(const struct office *office,
                      const struct cluster_topic *topic,
                      struct rows *rows)
{
    ASSERT(topic->state == CLUSTER_TOPIC_ALIVE);

    if (!rows->topics) {
        rows->topic_count++;
        rows->partition_count += (uint32_t)topic->partition_count;
        rows->replica_count += (uint32_t)(topic->partition_count * topic->rules.voter_count);
        rows->replica_count += leaving_count(office, topic);
        return;
    }
    struct cluster_topic *text = &rows->topic_texts[rows->topic_count];
    struct wire_topic *row = &rows->topics[rows->topic_count++];
    *text = *topic;
    *row = (struct wire_topic){.name = string_bytes(text->name),
                               .version = topic->version,
                               .settings = settings_out(topic)};
    memcpy(row->topic.value, topic->id.value, TOPIC_ID_BYTES);
    partitions_add(office, row, rows);
}

/* Add or count the requested topics; an empty list means all. */
static void topics_add(const struct office *office,
                       const struct wire_metadata *asked,
                       struct rows *rows)
{
    ASSERT(asked->topic_count == 0 || asked->topics);

    struct cluster_topic topic = {0};
    while (asked->topic_count == 0 && cluster_meta_topic_next(office->meta, &topic)) {
        topic_add(office, &topic, rows);
    }
    for (uint32_t index = 0; index < asked->topic_count; index++) {
        struct bytes name = asked->topics[index].name;
        char text[TOPIC_NAME_BYTES_MAX + 1];
        memcpy(text, name.data, name.count);
        text[name.count] = '\0';
        if (cluster_meta_topic_named(office->meta, text, &topic)) {
            topic_add(office, &topic, rows);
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

static void nodes_add(const struct office *office, struct rows *rows)
{
    ASSERT(rows->nodes);
    ASSERT(rows->node_count == 0);

    struct cluster_node node = {0};
    while (cluster_meta_node_next(office->meta, &node)) {
        struct cluster_node *text = &rows->node_texts[rows->node_count];
        *text = node;
        rows->nodes[rows->node_count++] =
            (struct wire_node){.node = node.id,
                               .address = string_bytes(text->client_address),
                               .rack = string_bytes(text->rack),
                               .is_leaving = node.is_leaving,
                               .held = cluster_meta_load(office->meta, node.id).held};
    }
}

/* Return the controller. This node names itself only after applying all earlier records, because
 * clients trust the controller when it says that a topic does not exist. */
static struct node_id controller_of(const struct office *office)
{
    if (!office->log) {
        return (struct node_id){0};
    }
    const struct replica *replica = member_replica(office->log->member);
    bool is_new = replica->role == REPLICA_LEADER &&
                  (replica->opening < 0 || cluster_meta_end(office->meta) <= replica->opening);
    if (is_new) {
        return (struct node_id){0};
    }
    return resident_leader(office->log);
}

void catalog_answer(struct office *office,
                    struct request *request,
                    const struct wire_message *message)
{
    ASSERT(message->kind == WIRE_METADATA);
    ASSERT(request->kind == WIRE_METADATA);

    struct station *station = office->station;
    if (station->node->identity->is_adrift) { /* NOD-6: its metadata will never be updated. */
        const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                        .message =
                                            "this node's disk has lost metadata; ask another node"};
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    if (station->node->identity->state != IDENTITY_FORMED) {
        const struct pyr_error error = bootstrap_pending_error(station);
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    struct rows rows = {.node_count = cluster_meta_counts(office->meta).nodes};
    /* An incomplete image would omit existing topics, for example after a disk replacement. */
    if (cluster_meta_end(office->meta) < office->known_end || rows.node_count == 0) {
        const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                        .message = "the node has not loaded the cluster metadata "
                                                   "yet; check that a majority of the nodes is up"};
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    topics_add(office, &message->as.metadata, &rows);
    size_t bytes = rows_lay(&rows, NULL);
    uint8_t *memory = io_alloc(station->io, bytes + 1, _Alignof(max_align_t));
    if (!memory) {
        const struct pyr_error error = {.code = PYR_ERR_NO_MEMORY,
                                        .message = "out of memory building the metadata response"};
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    (void)rows_lay(&rows, memory);
    rows.node_count = rows.topic_count = rows.partition_count = rows.replica_count = 0;
    nodes_add(office, &rows);
    topics_add(office, &message->as.metadata, &rows);
    struct wire_message answer = {.kind = WIRE_METADATA_ANSWER,
                                  .as.metadata_answer = {.controller = controller_of(office),
                                                         .nodes = rows.nodes,
                                                         .node_count = rows.node_count,
                                                         .topics = rows.topics,
                                                         .topic_count = rows.topic_count}};
    memcpy(answer.as.metadata_answer.cluster.value, station->node->identity->cluster.value,
           CLUSTER_ID_BYTES);
    request_answer(station, request, &answer);
    io_free(station->io, memory);
}
