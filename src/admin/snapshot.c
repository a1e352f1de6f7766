/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches the status of every node, in rounds of parallel requests. The first round asks shard 0 of
 * each node, which reports the node's shard count. Later rounds ask the other shards, and fetch the
 * remaining pages of any status that did not fit in one response.
 */
#include "admin/snapshot.h"

#include <cjson/cJSON.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "io/io.h"
#include "metadata/records.h"
#include "metadata/topics.h"
#include "stats/metrics.h"

/* -- Parsing a shard's status -- */

/* Return the numeric or boolean JSON field @name of @object, multiplied by @unit. A missing field
 * reads as zero. */
static uint64_t number_of(const cJSON *object, const char *name, uint64_t unit)
{
    const cJSON *field = cJSON_GetObjectItemCaseSensitive(object, name);
    double value = cJSON_GetNumberValue(field) * (double)unit;
    if (value > 0 && value < (double)INT64_MAX) {
        return (uint64_t)value;
    }
    return cJSON_IsTrue(field) ? 1 : 0;
}

/* Copy the string field @name to @ret_text; a missing field gives "". */
static void copy_string(const cJSON *object, const char *name, char *ret_text, size_t bytes_max)
{
    const cJSON *field = cJSON_GetObjectItemCaseSensitive(object, name);
    (void)snprintf(ret_text, bytes_max, "%s", cJSON_IsString(field) ? field->valuestring : "");
}

/* Merge the latency histogram @name of @object into @sum. */
static void merge_histogram(const cJSON *object, const char *name, struct histogram *sum)
{
    const cJSON *times = cJSON_GetObjectItemCaseSensitive(object, name);
    const cJSON *bucket = nullptr;
    cJSON_ArrayForEach(bucket, cJSON_GetObjectItemCaseSensitive(times, "buckets"))
    {
        const cJSON *last = cJSON_GetArrayItem(bucket, 0);
        const cJSON *count = cJSON_GetArrayItem(bucket, 1);
        bool has_numbers = cJSON_IsNumber(last) && cJSON_IsNumber(count);
        if (has_numbers && last->valuedouble >= 0 && count->valuedouble >= 1) {
            histogram_record(sum, (uint64_t)last->valuedouble, (uint64_t)count->valuedouble);
        }
    }
}

/* Parse the replica role in the field @name of @object. A role that this version does not know
 * counts as stopped. */
static enum reported_role role_of(const cJSON *object, const char *name)
{
    char text[16];
    enum reported_role role = REPORTED_FOLLOWER;
    copy_string(object, name, text, sizeof text);
    while (role < REPORTED_STOPPED && strcmp(text, reported_role_names[role]) != 0) {
        role++;
    }
    return role;
}

static void merge_number(const struct metric *field, void *object, uint64_t value)
{
    void *member = (char *)object + field->offset;
    uint64_t before = metric_get(field, object);
    const uint64_t merged[] = {[MERGE_LAST] = value,
                               [MERGE_SUM] = before + value,
                               [MERGE_MAX] = MAX(before, value),
                               [MERGE_MIN] = MIN(before, value)};
    if (field->bytes == sizeof(bool)) {
        *(bool *)member = merged[field->merge] != 0;
    } else if (field->bytes == sizeof(uint32_t)) {
        *(uint32_t *)member = (uint32_t)merged[field->merge];
    } else {
        *(uint64_t *)member = merged[field->merge];
    }
}

/* Merge the @fields of @json into the struct @object. This is the reverse of metrics_put_wire. */
static void merge_fields(const cJSON *json,
                         const struct metric *fields,
                         enum metric_section section,
                         void *object)
{
    for (const struct metric *field = fields; field->help; field++) {
        void *member = (char *)object + field->offset;
        const char *key = metric_wire_key(field, section);
        /* A text field that is merged with MERGE_MAX keeps the first non-empty value among the
         * node's shards. */
        bool has_text =
            field->storage == METRIC_CHARS && field->merge == MERGE_MAX && *(char *)member;
        if (!key || has_text) {
            continue;
        }
        if (field->storage == METRIC_HISTOGRAM) {
            merge_histogram(json, key, member);
        } else if (field->storage == METRIC_CHARS) {
            copy_string(json, key, member, field->bytes);
        } else if (field->is_role) {
            merge_number(field, object, role_of(json, key));
        } else {
            merge_number(field, object, number_of(json, key, metric_wire_unit(field)));
        }
    }
}

static void merge_counters(const cJSON *shard, struct stats_counters *counters)
{
    const cJSON *requests = cJSON_GetObjectItem(shard, "requests");
    merge_fields(shard, metric_cluster_table, SECTION_MAIN, counters);
    merge_fields(shard, metric_shard_table, SECTION_MAIN, counters);
    merge_fields(shard, metric_shard_table, SECTION_PUBLIC, counters);
    merge_fields(cJSON_GetObjectItem(shard, "wal"), metric_shard_table, SECTION_WAL, counters);
    for (enum stats_request kind = 0; kind < STATS_REQUEST_COUNT; kind++) {
        merge_fields(cJSON_GetObjectItem(requests, stats_request_name(kind)), metric_request_table,
                     SECTION_MAIN, &counters->requests[kind]);
    }
}

static void parse_peers(const cJSON *shard, const struct view *view, struct view_node *node)
{
    struct stats_cluster *cluster = &node->counters.cluster;
    const cJSON *row = nullptr;
    cJSON_ArrayForEach(row, cJSON_GetObjectItemCaseSensitive(shard, "peers"))
    {
        struct node_id id = {(int32_t)number_of(row, "node", 1)};
        uint32_t index = stats_find_link(cluster, id);
        struct view_node *other = view_find_node(view, id);
        if (other && other->listed_address[0] == '\0') {
            copy_string(row, "address", other->listed_address, sizeof other->listed_address);
        }
        if (index == cluster->link_count && index < CONFIG_NODES_MAX) {
            cluster->links[cluster->link_count++].is_live =
                true; /* The link counts as live until a shard reports otherwise. */
        }
        if (index < cluster->link_count) {
            merge_fields(row, metric_link_table, SECTION_MAIN, &cluster->links[index]);
        }
    }
}

static void parse_problems(const cJSON *shard, const struct view *view, struct view_node *node)
{
    const cJSON *row = nullptr;
    cJSON_ArrayForEach(row, cJSON_GetObjectItemCaseSensitive(shard, "problems"))
    {
        char name[LOG_NAME_BYTES_MAX];
        copy_string(row, "log", name, sizeof name);
        struct snapshot_partition *partition = view_find_partition(view, name);
        if (partition) {
            partition->is_failing = true;
        }
        if (node->problem_count == VIEW_PROBLEMS_MAX) {
            node->status.omits_problems = true;
        } else if (partition || name[0] == '\0') {
            struct view_problem *problem = &node->problems[node->problem_count++];
            problem->partition = partition;
            merge_fields(row, metric_problem_table, SECTION_MAIN, &problem->status);
        }
    }
}

/* -- Replicas -- */

/* Take the partition's list of voters from the status @row of @replica, unless a more reliable
 * replica has already supplied it. The most reliable is the leader with the highest epoch or,
 * without a leader, the replica with the longest log. */
static void parse_voters(const cJSON *row, const struct view_replica *replica, struct view *view)
{
    struct snapshot_partition *partition = &view->partitions[replica->partition - view->partitions];
    const cJSON *voters = cJSON_GetObjectItemCaseSensitive(row, "voters");
    int count = cJSON_GetArraySize(voters);
    uint64_t rank = replica->status.role == REPORTED_LEADER
                        ? (uint64_t)INT64_MAX + (uint32_t)replica->status.epoch
                        : (uint64_t)replica->status.end;
    if (count == 0 || rank < partition->voters_rank) {
        return;
    }
    partition->voters_rank = rank;
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        partition->replicas[index].is_voter = false;
    }
    for (int index = 0; index < count; index++) {
        const struct node_id node = {cJSON_GetArrayItem(voters, index)->valueint};
        struct view_replica *voter = view_replica(partition, node);
        if (voter) {
            voter->is_voter = true;
        }
        if (partition == view->meta && index < METADATA_VOTERS_MAX) {
            view->voters[index] = node;
            view->voter_count = (uint32_t)index + 1;
        }
    }
}

const struct view_replica *view_voter(const struct snapshot_partition *partition, uint32_t index)
{
    const struct view_replica *replicas = partition->replicas;
    int32_t earlier = 0; /* The nth incoming replica replaces the nth outgoing voter. */
    bool is_assigned = index < partition->row->replica_count;
    for (uint32_t at = 0; at < index; at++) {
        if (at >= partition->row->replica_count || !replicas[at].is_voter) {
            earlier++;
        }
    }
    for (uint32_t at = partition->row->replica_count; at < partition->all_replica_count; at++) {
        if ((!is_assigned || !replicas[index].is_voter) && replicas[at].is_voter && earlier == 0) {
            return &replicas[at];
        }
        if (replicas[at].is_voter) {
            earlier--;
        }
    }
    return &replicas[index];
}

uint32_t view_voter_count(const struct snapshot_partition *partition)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        if (partition->replicas[index].is_voter) {
            count++;
        }
    }
    return MAX(count, partition->row->replica_count);
}

/* Record that @node has a replica of the partition @name, which the metadata does not list. */
static void add_unlisted(struct view_node *node, const char *name)
{
    const char *dash = strrchr(name, '-');
    const struct bytes topic = {(const uint8_t *)name, dash ? (size_t)(dash - name) : strlen(name)};

    for (uint32_t index = 0; index < node->unlisted_count; index++) {
        if (bytes_equal(bytes_of_text(node->unlisted[index]), topic)) {
            return;
        }
    }
    if (node->unlisted_count < VIEW_UNLISTED_MAX) {
        (void)snprintf(node->unlisted[node->unlisted_count++], sizeof node->unlisted[0], "%.*s",
                       (int)topic.count, name);
    } else {
        node->omits_unlisted = true;
    }
}

static void parse_replicas(const cJSON *shard, struct view *view, struct view_node *node)
{
    const cJSON *row = nullptr;
    cJSON_ArrayForEach(row, cJSON_GetObjectItemCaseSensitive(shard, "partitions"))
    {
        char name[LOG_NAME_BYTES_MAX];
        copy_string(row, "log", name, sizeof name);
        const struct snapshot_partition *partition = view_find_partition(view, name);
        struct view_replica *replica =
            partition ? view_replica(partition, node->row->node) : nullptr;
        if (!partition) {
            add_unlisted(node, name);
        } else if (replica) {
            replica->has_response = true;
            merge_fields(row, metric_replica_table, SECTION_MAIN, &replica->status);
            replica->cannot_write = node->counters.storage.full_ns > 0 ||
                                    node->counters.storage.waiting_ns >= VIEW_HANG_NS;
            parse_voters(row, replica, view);
        }
    }
}

uint32_t view_merge_status(struct view *view,
                           struct view_node *node,
                           struct bytes json,
                           char *ret_next)
{
    cJSON *shard = cJSON_ParseWithLength((const char *)json.data, json.count);
    uint32_t shards = (uint32_t)number_of(shard, "shards", 1);
    /* A shard's status is paginated; pages after the first only list more replicas. */
    bool is_later = *ret_next != '\0';
    bool is_valid = shards > 0 && shards <= DIR_SHARDS_MAX;
    if (!is_valid) {
        cJSON_Delete(shard);
        return 0;
    }
    copy_string(shard, "next", ret_next, WIRE_NAME_BYTES_MAX);
    if (!is_later) {
        merge_fields(shard, metric_header_table, SECTION_MAIN, &node->status);
        merge_counters(shard, &node->counters);
        if (node->status.is_filtered) {
            view->is_filtered = true;
        }
        parse_peers(shard, view, node);
        parse_problems(shard, view, node);
    }
    parse_replicas(shard, view, node);
    cJSON_Delete(shard);
    return shards;
}

enum {
    IN_FLIGHT_MAX = 256,  /* Concurrent requests; below the client's limit. */
    CONTROLLER_MS = 3000, /* Timeout for the metadata request to the controller. */
};

/* -- Metadata -- */

enum pyr_err view_get_metadata(struct client *client,
                               enum client_target target,
                               uint32_t timeout_ms,
                               const char *name,
                               struct client_call *ret_call,
                               struct pyr_error *reterr)
{
    *ret_call = (struct client_call){.target = target,
                                     .deadline_ns = client_deadline_ns(client, timeout_ms)};
    enum pyr_err err = client_get_metadata(client, name, ret_call, reterr);
    if (err == PYR_ERR_NOT_FOUND && name) {
        return err_set(reterr, err, "topic '%s' not found; see pyralog topic list", name);
    }
    return err;
}

/* Request metadata for @name from the controller, falling back to any node. */
static enum pyr_err request_metadata(struct client *client,
                                     const char *name,
                                     struct view *view,
                                     struct pyr_error *reterr)
{
    uint32_t timeout_ms = client_request_timeout_ms(client);
    enum pyr_err err = view_get_metadata(client, CLIENT_CONTROLLER, MIN(timeout_ms, CONTROLLER_MS),
                                         name, &view->call, reterr);
    view->has_controller =
        err != PYR_ERR_BUSY && err != PYR_ERR_TIMEOUT && err != PYR_ERR_NOT_LEADER;
    if (!view->has_controller) {
        client_call_release(client, &view->call);
        err = view_get_metadata(client, CLIENT_ANY, 0, name, &view->call, reterr);
    }
    TRY(err);
    view->response = &view->call.response.as.metadata_response;
    if (view->response->node_count == 0) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the node that responded has no cluster metadata yet; retry");
    }
    return PYR_OK;
}

/* Add the partition of @topic that @row describes, with its replicas, to the cluster snapshot
 * @view. */
static struct snapshot_partition *add_partition(struct view *view,
                                                uint32_t number,
                                                const struct wire_topic *topic,
                                                const struct wire_partition *row)
{
    struct snapshot_partition *partition = &view->partitions[number];
    struct view_replica *replicas = &view->replicas[view->replica_count];
    *partition = (struct snapshot_partition){.topic = topic, .row = row, .replicas = replicas};
    (void)snprintf(partition->name, sizeof partition->name, "%.*s-%" PRIu32, (int)topic->name.count,
                   (const char *)topic->name.data, row->number);
    partition->all_replica_count = row->replica_count + row->leaving_count;
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        bool is_leaving = index >= row->replica_count;
        replicas[index].partition = partition;
        replicas[index].node =
            is_leaving ? row->leavings[index - row->replica_count].node : row->replicas[index].node;
    }
    view->replica_count += partition->all_replica_count;
    view->by_name[number] = number;
    return partition;
}

/* Append the metadata log, which every node hosts, as the last partition. */
static void add_metadata_log(struct view *view)
{
    const struct wire_metadata_response *response = view->response;
    uint32_t nodes = MIN(response->node_count, CONFIG_NODES_MAX);
    for (uint32_t index = 0; index < nodes; index++) {
        view->meta_nodes[index].node = response->nodes[index].node;
    }
    view->meta_topic = (struct wire_topic){.name = bytes_of_text(METADATA_TOPIC)};
    struct cluster_id cluster;
    memcpy(cluster.value, response->cluster.value, sizeof cluster.value);
    view->meta_row = (struct wire_partition){.log = cluster_metadata_log_id(&cluster),
                                             .replicas = view->meta_nodes,
                                             .replica_count = nodes};
    view->meta = add_partition(view, view->partition_count, &view->meta_topic, &view->meta_row);
}

/* Move the voters of the metadata log to the front of its replicas, and set its quorum sizes. */
static void resolve_voters(struct view *view)
{
    struct view_replica *replicas = view->meta->replicas;
    uint32_t count = 0;
    for (uint32_t index = 0; index < view->meta->all_replica_count; index++) {
        struct view_replica replica = replicas[index];
        /* If no node has reported the voters, assume the nodes with the lowest IDs. */
        if (replica.is_voter || (view->voter_count == 0 && index < METADATA_VOTERS_MAX)) {
            /* If a voter's node reports that it is a learner, its disk was replaced. The vote
             * belongs to the lost disk, so show the replica as still joining. */
            replica.status.is_joining |= replica.status.is_learner;
            replicas[index] = replicas[count];
            replicas[count] = replica;
            view->meta_nodes[count++].node = replica.node;
        }
    }
    uint32_t voters = view->voter_count > 0 ? view->voter_count : count;
    view->meta_row.replica_count = count;
    view->meta_topic.replication_factor = voters;
    view->meta_topic.write_quorum = voters / 2 + 1;
    view->meta_topic.read_quorum = voters / 2 + 1;
}

static int names_compare(const void *left, const void *right, void *partitions)
{
    const struct snapshot_partition *rows = partitions;
    return strcmp(rows[*(const uint32_t *)left].name, rows[*(const uint32_t *)right].name);
}

/* Build the node, partition and replica arrays. Return false if out of memory. */
static bool build_view(struct view *view)
{
    const struct wire_metadata_response *response = view->response;
    size_t partitions = 1;
    /* Reserve one replica of the metadata log per node, plus one so that the size is never 0. */
    size_t replicas = response->node_count + (size_t)1;
    for (uint32_t index = 0; index < response->topic_count; index++) {
        const struct wire_topic *topic = &response->topics[index];
        partitions += topic->partition_count;
        for (uint32_t number = 0; number < topic->partition_count; number++) {
            const struct wire_partition *row = &topic->partitions[number];
            replicas += row->replica_count + (size_t)row->leaving_count;
        }
    }
    view->nodes = calloc(response->node_count + 1, sizeof *view->nodes);
    view->partitions = calloc(partitions, sizeof *view->partitions);
    view->replicas = calloc(replicas, sizeof *view->replicas);
    view->by_name = calloc(partitions, sizeof *view->by_name);
    if (!view->nodes || !view->partitions || !view->replicas || !view->by_name) {
        return false;
    }
    for (uint32_t index = 0; index < response->node_count; index++) {
        view->nodes[index].row = &response->nodes[index];
    }
    for (uint32_t index = 0; index < response->topic_count; index++) {
        const struct wire_topic *topic = &response->topics[index];
        for (uint32_t number = 0; number < topic->partition_count; number++) {
            (void)add_partition(view, view->partition_count++, topic, &topic->partitions[number]);
        }
    }
    add_metadata_log(view);
    qsort_r(view->by_name, partitions, sizeof *view->by_name, names_compare, view->partitions);
    return true;
}

/* -- Node status -- */

/* A status request to one shard. */
struct request {
    struct view_node *node;
    uint32_t shard;
    /* The cursor of the page to request; empty for the first page. */
    char subject[WIRE_NAME_BYTES_MAX];
};

/* A set of status requests that are sent to the nodes together. */
struct requests {
    struct request *rows;
    size_t count;
    size_t capacity;
};

/* Queue a request. Return false if out of memory. */
static bool add_request(struct requests *requests,
                        struct view_node *node,
                        uint32_t shard,
                        const char *subject)
{
    if (requests->count == requests->capacity) {
        size_t capacity = 2 * requests->capacity + 1;
        struct request *rows = realloc(requests->rows, capacity * sizeof *rows);
        if (!rows) {
            return false;
        }
        requests->rows = rows;
        requests->capacity = capacity;
    }
    struct request *request = &requests->rows[requests->count++];
    *request = (struct request){.node = node, .shard = shard};
    (void)snprintf(request->subject, sizeof request->subject, "%s", subject);
    return true;
}

static struct client_request build_request(struct client *client,
                                           struct node_id node,
                                           uint32_t shard,
                                           const char *subject)
{
    return (struct client_request){
        .call = {.target = CLIENT_NODE,
                 .node = node,
                 .is_idempotent = true,
                 .deadline_ns = client_deadline_ns(client, VIEW_NODE_MS)},
        .message = {.kind = WIRE_NODE_STATUS,
                    .shard = shard,
                    .as.node_status.subject = bytes_of_text(subject)}};
}

/* Process the result of @call for @request, and add follow-up requests to @next. */
static void handle_response(struct view *view,
                            struct request *request,
                            const struct client_call *call,
                            struct requests *next)
{
    struct view_node *node = request->node;
    const struct wire_message *response = &call->response;
    bool is_first = request->shard == 0 && request->subject[0] == '\0';
    uint32_t shards = 0;
    if (response->kind == WIRE_NODE_STATUS_RESPONSE && call->error.code == PYR_OK) {
        shards =
            view_merge_status(view, node, response->as.node_status_response.json, request->subject);
    }
    if (shards == 0) {
        node->shards_unresponsive++;
        (void)snprintf(node->trouble, sizeof node->trouble, "%s", call->error.message);
        return;
    }
    node->is_up = true;
    for (uint32_t shard = 1; is_first && shard < shards; shard++) {
        if (!add_request(next, node, shard, "")) {
            node->shards_unresponsive++;
        }
    }
    bool has_next_page = request->subject[0] != '\0';
    if (has_next_page && !add_request(next, node, request->shard, request->subject)) {
        node->shards_unresponsive++;
    }
}

/* Send the status @requests in parallel, and add follow-up requests to @next. */
static void send_round(struct client *client,
                       struct view *view,
                       struct requests *requests,
                       struct requests *next)
{
    struct client_request *asked = calloc(IN_FLIGHT_MAX, sizeof *asked);
    for (size_t first = 0; asked && first < requests->count; first += IN_FLIGHT_MAX) {
        uint32_t count = (uint32_t)MIN(requests->count - first, IN_FLIGHT_MAX);
        struct request *rows = &requests->rows[first];
        for (uint32_t index = 0; index < count; index++) {
            asked[index] = build_request(client, rows[index].node->row->node, rows[index].shard,
                                         rows[index].subject);
        }
        client_call_sync_all(client, asked, count);
        for (uint32_t index = 0; index < count; index++) {
            handle_response(view, &rows[index], &asked[index].call, next);
            client_call_release(client, &asked[index].call);
        }
    }
    free(asked);
}

static void query_nodes(struct client *client, struct view *view)
{
    struct requests requests = {.count = 0};
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        (void)add_request(&requests, &view->nodes[index], 0, "");
    }
    while (requests.count > 0) {
        struct requests next = {.count = 0};
        send_round(client, view, &requests, &next);
        free(requests.rows);
        requests = next;
    }
    free(requests.rows);
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        view->nodes[index].refusal = client_refusal_of(client, view->nodes[index].row->node);
    }
}

enum pyr_err view_find_http_address(struct client *client,
                                    struct node_id id,
                                    char *ret_address,
                                    struct pyr_error *reterr)
{
    /* Request the metadata first, so that the client learns the nodes' addresses. Asking for the
     * topic "-", which does not exist, keeps the response small. */
    struct wire_topic_name no_topic = {.name = bytes_of_text("-")};
    struct client_request asked = {
        .call = {.target = CLIENT_ANY, .is_idempotent = true},
        .message = {.kind = WIRE_METADATA, .as.metadata = {.topics = &no_topic, .topic_count = 1}}};
    enum pyr_err err = client_call_sync(client, &asked.call, &asked.message, nullptr, reterr);
    const struct wire_metadata_response *response = &asked.call.response.as.metadata_response;
    bool is_known = false;
    for (uint32_t index = 0; err == PYR_OK && index < response->node_count; index++) {
        if (node_id_equal(response->nodes[index].node, id)) {
            is_known = true;
        }
    }
    client_call_release(client, &asked.call);
    if (!is_known) {
        TRY(err);
        return err_set(reterr, PYR_ERR_NOT_FOUND, "the cluster has no node %" PRId32, id.value);
    }
    asked = build_request(client, id, 0, "");
    err = client_call_sync(client, &asked.call, &asked.message, nullptr, reterr);
    if (err == PYR_OK) {
        struct bytes json = asked.call.response.as.node_status_response.json;
        cJSON *shard = cJSON_ParseWithLength((const char *)json.data, json.count);
        copy_string(shard, "http_address", ret_address, ADDRESS_BYTES_MAX + 1);
        cJSON_Delete(shard);
    } else {
        err_wrap(reterr, "node %" PRId32 " does not respond", id.value);
    }
    client_call_release(client, &asked.call);
    return err;
}

uint32_t metadata_count_active_nodes(const struct wire_metadata_response *cluster)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < cluster->node_count; index++) {
        if (!cluster->nodes[index].is_leaving) {
            count++;
        }
    }
    return count;
}

struct quorum_rules metadata_default_rules(const struct wire_metadata_response *cluster)
{
    return (struct quorum_rules){.voter_count = (int32_t)cluster->replication_factor,
                                 .write_quorum = (int32_t)cluster->write_quorum};
}

const struct reported_peer *node_find_peer(const struct view_node *node, struct node_id other)
{
    const struct stats_cluster *cluster = &node->counters.cluster;
    uint32_t index = stats_find_link(cluster, other);
    return index < cluster->link_count ? &cluster->links[index] : nullptr;
}

bool node_sees_peer(const struct view_node *node, struct node_id other)
{
    const struct reported_peer *peer = node_find_peer(node, other);
    return peer && peer->is_live;
}

/* Return whether @replica names a leader that is unreachable or says that it is not the leader. A
 * replica that cannot start elections keeps naming its old leader. */
static bool has_stale_leader(const struct view *view, const struct view_replica *replica)
{
    const struct view_replica *leader = view_replica(replica->partition, replica->status.leader);
    const struct view_node *node = view_find_node(view, replica->node);
    const struct view_node *leader_node = view_find_node(view, replica->status.leader);
    if (leader && leader->has_response) {
        bool cannot_lead = leader->status.is_joining || leader->status.role == REPORTED_STOPPED;
        bool is_up_to_date = leader->status.epoch >= replica->status.epoch;
        return leader->status.role != REPORTED_LEADER && (cannot_lead || is_up_to_date);
    }
    bool is_replica_missing =
        leader && leader_node && leader_node->is_up && leader_node->shards_unresponsive == 0;
    bool is_unreachable = node && !node_sees_peer(node, replica->status.leader);
    return is_replica_missing || is_unreachable;
}

/* Determine the leader of @partition; the highest epoch wins. */
static void resolve_leader(const struct view *view, struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < partition->all_replica_count; index++) {
        struct view_replica *replica = &partition->replicas[index];
        struct view_node *node = view_find_node(view, replica->node);
        replica->is_up = node && node->is_up;
        if (replica->status.leader.value > 0 && replica->status.epoch > partition->epoch &&
            !has_stale_leader(view, replica)) {
            partition->leader = replica->status.leader;
            partition->epoch = replica->status.epoch;
        }
        if (node && partition != view->meta) {
            node->replicas++;
        }
    }
    struct view_node *leader_node = view_find_node(view, partition->leader);
    if (leader_node && partition != view->meta) {
        leader_node->leads++;
    }
}

/* -- Opening and closing -- */

enum pyr_err view_open(struct client *client,
                       const char *name,
                       struct view **ret_view,
                       struct pyr_error *reterr)
{
    struct view *view = calloc(1, sizeof *view);
    if (!view) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the cluster snapshot");
    }
    enum pyr_err err = request_metadata(client, name, view, reterr);
    bool is_built = err == PYR_OK && build_view(view);
    if (err == PYR_OK && !is_built) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the partition list");
    }
    if (!is_built) {
        view_close(client, view);
        return err;
    }
    view->time_ns = io_now_mono_ns(client_io(client));
    query_nodes(client, view);
    resolve_voters(view);
    for (uint32_t index = 0; index <= view->partition_count; index++) {
        resolve_leader(view, &view->partitions[index]);
    }
    *ret_view = view;
    return PYR_OK;
}

void view_close(struct client *client, struct view *view)
{
    if (!view) {
        return;
    }
    client_call_release(client, &view->call);
    free(view->nodes);
    free(view->partitions);
    free(view->replicas);
    free(view->by_name);
    free(view);
}

/* -- Lookups -- */

struct view_node *view_find_node(const struct view *view, struct node_id id)
{
    uint32_t index = 0;
    while (index < view->response->node_count &&
           !node_id_equal(view->response->nodes[index].node, id)) {
        index++;
    }
    return index < view->response->node_count ? &view->nodes[index] : nullptr;
}

struct snapshot_partition *view_find_partition(const struct view *view, const char *name)
{
    size_t first = 0;
    size_t end = (size_t)view->partition_count + 1;
    while (first < end) {
        size_t middle = (first + end) / 2;
        struct snapshot_partition *partition = &view->partitions[view->by_name[middle]];
        int order = strcmp(name, partition->name);
        if (order == 0) {
            return partition;
        }
        if (order > 0) {
            first = middle + 1;
        } else {
            end = middle;
        }
    }
    return nullptr;
}

struct view_replica *view_replica(const struct snapshot_partition *partition, struct node_id id)
{
    uint32_t index = 0;
    while (index < partition->all_replica_count &&
           !node_id_equal(partition->replicas[index].node, id)) {
        index++;
    }
    return index < partition->all_replica_count ? &partition->replicas[index] : nullptr;
}

enum pyr_err view_scope(const struct view *view,
                        const char *name,
                        uint32_t *ret_first,
                        uint32_t *ret_count,
                        struct pyr_error *reterr)
{
    const struct snapshot_partition *partition = view_find_partition(view, name);
    struct bytes topic = bytes_of_text(name);
    uint32_t first = 0;
    while (first < view->partition_count &&
           !bytes_equal(view->partitions[first].topic->name, topic)) {
        first++;
    }
    uint32_t end = first;
    while (end < view->partition_count && bytes_equal(view->partitions[end].topic->name, topic)) {
        end++;
    }
    if (first == end && partition) {
        first = (uint32_t)(partition - view->partitions);
        end = first + 1;
    }
    if (first == end) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "topic or partition '%s' not found; see pyralog topic list", name);
    }
    *ret_first = first;
    *ret_count = end - first;
    return PYR_OK;
}

const struct view_replica *view_find_leader(const struct snapshot_partition *partition)
{
    const struct view_replica *replica = view_replica(partition, partition->leader);
    return replica && replica->has_response ? replica : nullptr;
}

int64_t view_lag(const struct snapshot_partition *partition, const struct view_replica *replica)
{
    const struct view_replica *leader = view_find_leader(partition);
    if (!leader || !replica->has_response) {
        return -1;
    }
    return replica->status.end < leader->status.end ? leader->status.end - replica->status.end : 0;
}

bool view_lists(const struct view *view, const struct wire_topic *topic)
{
    return !view->hides_internal || !topic_is_own(topic->name);
}

bool view_may_vote(const struct view *view, struct node_id id)
{
    const struct view_replica *leader = view_find_leader(view->meta);
    bool may_vote = !leader || leader->status.is_changing || node_id_equal(leader->node, id);
    for (uint32_t index = 0; index < view->voter_count; index++) {
        if (node_id_equal(view->voters[index], id)) {
            may_vote = true;
        }
    }
    return may_vote;
}
