/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/cluster/status_parse - what a shard says of itself (src/node/service/status.c), put where it belongs in a
 * view.
 *
 * What a field does not say, since an older node has none, is zero.
 */
#include <cjson/cJSON.h>
#include <string.h>

#include "base/assert.h"
#include "cli/cluster/snapshot.h"

/* -- Fields -- */

static uint64_t number_of(const cJSON *object, const char *name)
{
    const cJSON *field = cJSON_GetObjectItemCaseSensitive(object, name);
    ASSERT(name != NULL);
    return cJSON_IsNumber(field) && field->valuedouble > 0 ? (uint64_t)field->valuedouble : 0;
}

static bool flag_of(const cJSON *object, const char *name)
{
    ASSERT(name != NULL);
    return cJSON_IsTrue(cJSON_GetObjectItemCaseSensitive(object, name));
}

/* Copy the text @name of @object to @ret_text, which has @bytes_max; without it that is empty. */
static void text_take(const cJSON *object, const char *name, char *ret_text, size_t bytes_max)
{
    const cJSON *field = cJSON_GetObjectItemCaseSensitive(object, name);
    ASSERT(bytes_max > 0);
    (void)snprintf(ret_text, bytes_max, "%s", cJSON_IsString(field) ? field->valuestring : "");
}

/* Add the times @name of @object to @sum. */
static void times_take(const cJSON *object, const char *name, struct histogram *sum)
{
    const cJSON *times = cJSON_GetObjectItemCaseSensitive(object, name);
    const cJSON *bucket = NULL;
    ASSERT(sum != NULL);
    cJSON_ArrayForEach(bucket, cJSON_GetObjectItemCaseSensitive(times, "buckets"))
    {
        const cJSON *last = cJSON_GetArrayItem(bucket, 0);
        const cJSON *count = cJSON_GetArrayItem(bucket, 1);
        if (cJSON_IsNumber(last) && cJSON_IsNumber(count) && last->valuedouble >= 0 &&
            count->valuedouble >= 1) {
            histogram_record(sum, (uint64_t)last->valuedouble, (uint64_t)count->valuedouble);
        }
    }
}

/* -- Parts of the answer -- */

static uint64_t more_of(uint64_t one, uint64_t other)
{
    return one > other ? one : other;
}

static void journal_take(const cJSON *shard, struct view_node *node)
{
    const cJSON *journal = cJSON_GetObjectItemCaseSensitive(shard, "journal");
    uint64_t cache_bytes = number_of(shard, "cache_bytes");
    ASSERT(node->row != NULL);
    node->flushing_ms = more_of(node->flushing_ms, number_of(journal, "waiting_ms"));
    node->full_ms = more_of(node->full_ms, number_of(journal, "full_ms"));
    if (cache_bytes >= node->cache_bytes) {
        node->cache_bytes = cache_bytes;
        node->cache_bytes_max = number_of(shard, "cache_bytes_max");
    }
    times_take(journal, "flush_ns", &node->work.flush_ns);
}

static void requests_take(const cJSON *shard, struct view_node *node)
{
    const cJSON *requests = cJSON_GetObjectItemCaseSensitive(shard, "requests");
    const cJSON *produce = cJSON_GetObjectItemCaseSensitive(requests, "produce");
    const cJSON *fetch = cJSON_GetObjectItemCaseSensitive(requests, "fetch");
    struct view_work *work = &node->work;
    ASSERT(node->row != NULL);
    node->waiting += number_of(shard, "requests_waiting");
    work->records_in += number_of(produce, "records");
    work->bytes_in += number_of(produce, "bytes");
    work->bytes_out += number_of(fetch, "bytes");
    work->failed += number_of(produce, "failed") + number_of(fetch, "failed");
    times_take(produce, "latency_ns", &work->produce_ns);
    times_take(fetch, "latency_ns", &work->fetch_ns);
}

/* Return where @node says what it knows of its way to @id, or NULL. */
static struct view_peer *peer_find(struct view_node *node, struct node_id id)
{
    uint32_t index = 0;
    ASSERT(node->peer_count <= CONFIG_NODES_MAX);
    while (index < node->peer_count && !node_id_equal(node->peers[index].node, id)) {
        index++;
    }
    if (index == CONFIG_NODES_MAX) {
        return NULL;
    }
    if (index == node->peer_count) {
        node->peers[node->peer_count++] = (struct view_peer){.node = id, .is_live = true};
    }
    return &node->peers[index];
}

static void peers_take(const cJSON *shard, struct view_node *node)
{
    const cJSON *row = NULL;
    ASSERT(node->row != NULL);
    cJSON_ArrayForEach(row, cJSON_GetObjectItemCaseSensitive(shard, "peers"))
    {
        struct node_id id = {(int32_t)number_of(row, "node")};
        struct view_peer *peer = peer_find(node, id);
        if (peer) {
            peer->is_live = peer->is_live && flag_of(row, "is_live");
            peer->silent_ms = more_of(peer->silent_ms, number_of(row, "silent_ms"));
            peer->round_trip_ns = more_of(peer->round_trip_ns, number_of(row, "round_trip_ns"));
        }
    }
}

/* -- Replicas -- */

static enum view_role role_of(const cJSON *row)
{
    static const char *const names[] = {"follower", "candidate", "leader"};
    char name[16];
    size_t role = 0;
    text_take(row, "role", name, sizeof name);
    while (role < sizeof names / sizeof *names && strcmp(name, names[role]) != 0) {
        role++;
    }
    ASSERT(role <= VIEW_ROLE_STOPPED);
    return (enum view_role)role;
}

static void replica_take(const cJSON *row, struct view_replica *replica)
{
    ASSERT(replica->node.value > 0);
    replica->has_answer = true;
    replica->is_joining = number_of(row, "joins") > 0;
    replica->is_suspect = number_of(row, "suspect") > 0;
    replica->awaited.value = (int32_t)number_of(row, "awaits");
    replica->is_changing = number_of(row, "changes") > 0;
    replica->is_unconfirmed = number_of(row, "unconfirmed") > 0;
    replica->role = role_of(row);
    replica->leader.value = (int32_t)number_of(row, "leader");
    replica->epoch = (int32_t)number_of(row, "epoch");
    replica->start = (int64_t)number_of(row, "start");
    replica->committed = (int64_t)number_of(row, "commit");
    replica->end = (int64_t)number_of(row, "end");
    replica->since_ms = number_of(row, "since_ms");
    replica->failed_elections = (uint32_t)number_of(row, "failed_elections");
    replica->aside = number_of(row, "quarantine");
    text_take(row, "error", replica->error, sizeof replica->error);
}

static void replicas_take(const cJSON *shard, const struct view *view, const struct view_node *node)
{
    const cJSON *row = NULL;
    ASSERT(view->by_name != NULL);
    cJSON_ArrayForEach(row, cJSON_GetObjectItemCaseSensitive(shard, "partitions"))
    {
        char name[LOG_NAME_BYTES_MAX];
        text_take(row, "log", name, sizeof name);
        const struct view_partition *partition = view_partition(view, name);
        struct view_replica *replica = partition ? view_replica(partition, node->row->node) : NULL;
        if (replica) { /* Else its topic was not asked for, or is new. */
            replica_take(row, replica);
        }
    }
}

uint32_t view_take(struct view *view, struct view_node *node, struct bytes json, char *ret_next)
{
    cJSON *shard = cJSON_ParseWithLength((const char *)json.data, json.count);
    uint32_t shards = (uint32_t)number_of(shard, "shards");
    bool is_later = *ret_next != '\0'; /* Another page: the shard itself is known. */
    ASSERT(node->row != NULL);
    if (shards > 0 && shards <= FOLDER_SHARDS_MAX) {
        text_take(shard, "next", ret_next, WIRE_NAME_BYTES_MAX);
        if (!is_later) {
            node->is_stopping = flag_of(shard, "is_stopping");
            node->work.now_ns = more_of(node->work.now_ns, number_of(shard, "now_ns"));
            node->wall_ms = number_of(shard, "wall_ms");
            node->aside += number_of(shard, "quarantine");
            journal_take(shard, node);
            requests_take(shard, node);
            peers_take(shard, node);
        }
        replicas_take(shard, view, node);
    }
    cJSON_Delete(shard);
    return shards <= FOLDER_SHARDS_MAX ? shards : 0;
}
