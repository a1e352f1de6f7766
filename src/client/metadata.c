/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's cache of topic metadata: partitions, replicas and leaders.
 *
 * Most leader changes are learned from NOT_LEADER responses, which name the new leader. A full
 * refresh covers all open topics in one request. It runs after a topic is opened, a log is reported
 * missing, or a response names an unknown node, and also periodically to discover new partitions.
 *
 * Only the controller can confirm that a topic does not exist, because other nodes may lag.
 */
#include <string.h>

#include "base/checksum.h"
#include "client/internal.h"

uint32_t client_shard(const char *topic, uint32_t number)
{
    return checksum_crc32c(0, bytes_of_text(topic)) + number;
}

/* -- Applying responses -- */

/* Return whether @row shows that the topic was deleted and recreated under the same name. */
static bool topic_was_recreated(const struct client_topic *topic, const struct wire_topic *row)
{
    return topic->partition_count > 0 && row->partition_count > 0 &&
           memcmp(topic->partitions[0].partition->log.value, row->partitions[0].log.value,
                  LOG_ID_TOPIC_BYTES) != 0;
}

/* Update a partition from @row. Return false if out of memory. */
static bool partition_update(struct client *client,
                             struct client_topic *topic,
                             uint32_t index,
                             const struct wire_partition *row)
{
    struct client_partition *partition = topic->partitions[index].partition;
    ASSERT(row->replica_count <= WIRE_REPLICAS_MAX);

    if (!partition) {
        partition = io_alloc(client->io, sizeof *partition, _Alignof(struct client_partition));
        if (!partition) {
            return false;
        }
        partition->topic = topic;
        partition->number = index;
        partition->key = client_shard(topic->name, index);
        topic->partitions[index].partition = partition;
    }
    partition->log = row->log;
    partition->replica_count = row->replica_count;
    for (uint32_t replica = 0; replica < row->replica_count; replica++) {
        partition->replicas[replica] = row->replicas[replica].node.value;
    }
    if (row->leader.value != 0) {
        partition->leader = row->leader.value;
    }
    return true;
}

static void topic_update(struct client *client,
                         struct client_topic *topic,
                         const struct wire_topic *row)
{
    ASSERT(row->partition_count <= WIRE_PARTITIONS_MAX);

    if (row->partition_count > topic->capacity) {
        struct partition_slot *partitions = io_alloc(
            client->io, row->partition_count * sizeof *partitions, _Alignof(struct partition_slot));
        if (!partitions) {
            return; /* A later refresh retries. */
        }
        if (topic->capacity > 0) {
            memcpy(partitions, topic->partitions, topic->capacity * sizeof *partitions);
        }
        io_free(client->io, topic->partitions);
        topic->partitions = partitions;
        topic->capacity = row->partition_count;
    }
    bool is_new = topic_was_recreated(topic, row);
    bool is_complete = row->partition_count > 0;
    for (uint32_t index = 0; index < row->partition_count && is_complete; index++) {
        const struct wire_partition *partition = &row->partitions[index];
        is_complete =
            partition->number == index && partition_update(client, topic, index, partition);
    }
    /* The partition count only grows unless the topic was recreated; a lower count is stale. */
    if (is_complete && (is_new || row->partition_count > topic->partition_count)) {
        topic->partition_count = row->partition_count;
    }
    topic->is_known = is_complete;
    topic->is_missing = false;
}

static struct client_topic *topic_find(struct client *client, struct bytes name)
{
    struct client_topic *topic = client->topics;
    while (topic && !bytes_equal(bytes_of_text(topic->name), name)) {
        topic = topic->next;
    }
    return topic;
}

/* Return whether the metadata response came from the controller. The caller must hold the lock. */
static bool is_from_controller(struct client *client, const struct client_call *call)
{
    int32_t controller = call->response.as.metadata_response.controller.value;
    const struct client_link *link = links_find(client, controller, call->lane);
    ASSERT(call->response.kind == WIRE_METADATA_RESPONSE);
    return link && link->connection == call->connection;
}

static void metadata_apply(struct client *client, const struct client_call *call)
{
    const struct wire_metadata_response *response = &call->response.as.metadata_response;
    for (uint32_t index = 0; index < response->node_count; index++) {
        links_set_address(client, response->nodes[index].node.value,
                          response->nodes[index].address);
    }
    bool is_authoritative = is_from_controller(client, call);
    client->controller = response->controller.value;
    for (uint32_t index = 0; index < response->topic_count; index++) {
        const struct wire_topic *row = &response->topics[index];
        struct client_topic *topic = topic_find(client, row->name);
        if (topic && row->error == PYR_OK) {
            topic_update(client, topic, row);
        } else if (topic && is_authoritative) {
            topic->is_missing = true;
        }
        bool is_settled = !topic || topic->is_known || topic->is_missing;
        client->is_stale = client->is_stale || !is_settled;
    }
}

static void refresh_done(struct client_call *call)
{
    struct client *client = call->ctx;

    client_lock(client);
    ASSERT(client->is_refreshing);
    if (call->error.code == PYR_OK) {
        metadata_apply(client, call);
    } else {
        client->is_stale = true;
        client->last_error = call->error;
    }
    /* Release the response before the next refresh reuses the call. */
    client_call_release(client, call);
    client->is_refreshing = false;
    client->refresh_ns = io_now_mono_ns(client->io) + CLIENT_REFRESH_NS;
    client_wake(client);
    (void)pthread_cond_broadcast(&client->progress);
    client_unlock(client);
}

/* Return whether a metadata response lacks a requested topic and may be stale, because it was meant
 * to come from the controller but did not. */
static bool is_possibly_stale(struct client *client,
                              const struct client_call *call,
                              const struct wire_message *message)
{
    const struct wire_metadata_response *response = &call->response.as.metadata_response;
    bool is_missing = response->topic_count < message->as.metadata.topic_count;

    for (uint32_t index = 0; index < response->topic_count; index++) {
        is_missing |= response->topics[index].error != PYR_OK;
    }
    if (!is_missing || call->target != CLIENT_CONTROLLER) {
        return false;
    }
    client_lock(client);
    bool is_sure = is_from_controller(client, call);
    client_unlock(client);
    return !is_sure;
}

enum pyr_err client_fetch_metadata(struct client *client,
                                   struct client_call *call,
                                   const struct wire_message *message,
                                   struct pyr_error *reterr)
{
    const struct timespec pause = {.tv_nsec = (long)CLIENT_REFRESH_NS};
    const struct client_call asked = *call;
    uint64_t until_ns = io_now_mono_ns(client->io) + CLIENT_MISSING_NS;
    ASSERT(message->kind == WIRE_METADATA);

    struct wire_message request = *message;
    enum pyr_err err = client_call_sync(client, call, &request, NULL, reterr);
    while (err == PYR_OK && is_possibly_stale(client, call, message) &&
           io_now_mono_ns(client->io) < until_ns) {
        client_call_release(client, call);
        (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, NULL);
        *call = asked;
        request = *message;
        err = client_call_sync(client, call, &request, NULL, reterr);
    }
    return err;
}

/* Request metadata for @names, releasing the lock meanwhile. */
static void refresh_start(struct client *client, struct wire_topic_name *names, uint32_t count)
{
    struct wire_message message = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = names, .topic_count = count}};
    struct pyr_error error;
    ASSERT(client->is_refreshing);

    client->refresh = (struct client_call){
        .target = CLIENT_CONTROLLER,
        .is_idempotent = true,
        .deadline_ns = io_now_mono_ns(client->io) + CLIENT_RESEND_NS,
        .done = refresh_done,
        .ctx = client,
    };
    client_unlock(client);
    enum pyr_err err = client_call_start(client, &client->refresh, &message, NULL, &error);
    client_lock(client);
    if (err != PYR_OK) {
        client->is_refreshing = false;
        client->is_stale = true;
        client->refresh_ns = io_now_mono_ns(client->io) + CLIENT_REFRESH_NS;
    }
}

/* Copy @name to *@place and advance the pointer. */
static struct bytes name_copy(const char *name, uint8_t **place)
{
    const struct bytes copy = {*place, strlen(name)};
    ASSERT(copy.count <= TOPIC_NAME_BYTES_MAX);

    memcpy(*place, name, copy.count);
    *place += copy.count;
    return copy;
}

bool topics_refresh(struct client *client, uint64_t now_ns, uint64_t *ret_next_ns)
{
    uint32_t count = 1;

    uint64_t due_ns = client->last_refresh_ns + CLIENT_TOPICS_NS;
    if (client->topics && due_ns <= now_ns) {
        client->is_stale = true;
    } else if (client->topics) {
        *ret_next_ns = due_ns < *ret_next_ns ? due_ns : *ret_next_ns;
    }
    if (!client->is_stale || client->is_refreshing) {
        return false;
    }
    if (client->refresh_ns > now_ns) {
        *ret_next_ns = client->refresh_ns < *ret_next_ns ? client->refresh_ns : *ret_next_ns;
        return false;
    }
    for (const struct client_topic *topic = client->topics; topic; topic = topic->next) {
        count++;
    }
    /* Copy the names, because topics may be closed while the lock is released. */
    size_t row_bytes = sizeof(struct wire_topic_name) + TOPIC_NAME_BYTES_MAX;
    struct wire_topic_name *names =
        io_alloc(client->io, count * row_bytes, _Alignof(struct wire_topic_name));
    client->refresh_ns = now_ns + CLIENT_REFRESH_NS;
    if (!names) {
        return false;
    }
    uint8_t *texts = (uint8_t *)(names + count);
    count = 0;
    for (const struct client_topic *topic = client->topics; topic; topic = topic->next) {
        names[count++].name = name_copy(topic->name, &texts);
    }
    if (count == 0) { /* Ask for a nonexistent topic, to get only the nodes. */
        names[count++].name = bytes_of_text("-");
    }
    client->is_stale = false;
    client->is_refreshing = true;
    client->last_refresh_ns = now_ns;
    refresh_start(client, names, count);
    io_free(client->io, names);
    return true;
}

/* -- Opening and closing -- */

/* Find or create the topic @name and take a reference, under the lock. Return NULL if out of
 * memory. */
static struct client_topic *topic_retain(struct client *client, const char *name)
{
    struct client_topic *topic = topic_find(client, bytes_of_text(name));
    if (!topic) {
        topic = io_alloc(client->io, sizeof *topic, _Alignof(struct client_topic));
        if (!topic) {
            return NULL;
        }
        memcpy(topic->name, name, strlen(name));
        topic->next = client->topics;
        client->topics = topic;
    }
    topic->ref_count++;
    return topic;
}

/* Drop a reference to @topic, under the lock. */
static void topic_release(struct client *client, struct client_topic *topic)
{
    ASSERT(topic->ref_count > 0);

    if (--topic->ref_count > 0) {
        return;
    }
    struct client_topic **at = &client->topics;
    while (*at && *at != topic) {
        at = &(*at)->next;
    }
    *at = topic->next;
    for (uint32_t index = 0; index < topic->capacity; index++) {
        io_free(client->io, topic->partitions[index].partition);
    }
    io_free(client->io, topic->partitions);
    io_free(client->io, topic);
}

/* Report why the wait for @topic timed out, under the lock. */
static enum pyr_err topic_timeout_error(struct client *client,
                                        const struct client_topic *topic,
                                        struct pyr_error *reterr)
{
    if (links_check_addresses(client, reterr) != PYR_OK) {
        return PYR_ERR_IO;
    }
    enum pyr_err err = client->last_error.code;
    return err != PYR_OK && err != PYR_ERR_TIMEOUT
               ? err_set(reterr, err, "%s", client->last_error.message)
               : err_set(reterr, PYR_ERR_BUSY,
                         "no node returned metadata for topic '%s': has the cluster "
                         "formed, and are enough nodes up?",
                         topic->name);
}

/* Wait until @topic is known, or known to be missing, under the lock. */
static enum pyr_err topic_await(struct client *client,
                                struct client_topic *topic,
                                uint64_t deadline_ns,
                                struct pyr_error *reterr)
{
    const struct timespec until = {.tv_sec = (time_t)(deadline_ns / (1000 * NS_PER_MS)),
                                   .tv_nsec = (long)(deadline_ns % (1000 * NS_PER_MS))};
    ASSERT(topic->ref_count > 0);

    while (!topic->is_known && !topic->is_missing) {
        client->is_stale = true;
        client_wake(client);
        if (pthread_cond_timedwait(&client->progress, &client->lock, &until) != 0) {
            return topic_timeout_error(client, topic, reterr);
        }
    }
    return topic->is_missing
               ? err_set(reterr, PYR_ERR_NOT_FOUND, "there is no topic '%s'", topic->name)
               : PYR_OK;
}

enum pyr_err client_topics_open(struct client *client,
                                const char *const *names,
                                uint32_t count,
                                uint32_t timeout_ms,
                                struct client_topic **ret_topics,
                                struct pyr_error *reterr)
{
    uint64_t deadline_ns = client_deadline_ns(client, timeout_ms);
    uint32_t held = 0;
    enum pyr_err err = PYR_OK;

    client_lock(client);
    for (; held < count && err == PYR_OK; held += err == PYR_OK) {
        size_t bytes = strlen(names[held]);
        bool is_name = bytes > 0 && bytes <= TOPIC_NAME_BYTES_MAX;
        struct client_topic *topic = is_name ? topic_retain(client, names[held]) : NULL;
        if (topic) {
            topic->is_missing = false; /* The topic may have been created since the last lookup. */
            ret_topics[held] = topic;
        } else {
            err = is_name ? err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a topic")
                          : err_set(reterr, PYR_ERR_INVALID,
                                    "topic name must be 1 to %d bytes long, not %zu",
                                    TOPIC_NAME_BYTES_MAX, bytes);
        }
    }
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        ASSERT(ret_topics[index]);
        err = topic_await(client, ret_topics[index], deadline_ns, reterr);
    }
    while (err != PYR_OK && held > 0) {
        topic_release(client, ret_topics[--held]);
    }
    client_unlock(client);
    return err;
}

enum pyr_err client_topic_open(struct client *client,
                               const char *name,
                               uint32_t timeout_ms,
                               struct client_topic **ret_topic,
                               struct pyr_error *reterr)
{
    struct client_topic *topic = NULL;
    enum pyr_err err = client_topics_open(client, &name, 1, timeout_ms, &topic, reterr);

    if (err == PYR_OK) {
        *ret_topic = topic;
    }
    return err;
}

void client_topic_close(struct client *client, struct client_topic *topic)
{
    if (!topic) {
        return;
    }
    client_lock(client);
    topic_release(client, topic);
    client_unlock(client);
}

void client_topics_refresh(struct client *client)
{
    client_lock(client);
    client->is_stale = client->is_stale || client->topics;
    client_wake(client);
    client_unlock(client);
}

const char *client_topic_name(const struct client_topic *topic)
{
    return topic->name;
}

uint32_t client_topic_partitions(struct client *client, struct client_topic *topic)
{
    client_lock(client);
    uint32_t count = topic->partition_count;
    ASSERT(count > 0);
    client_unlock(client);
    return count;
}

struct client_partition *client_topic_partition(struct client *client,
                                                struct client_topic *topic,
                                                uint32_t number)
{
    client_lock(client);
    /* A recreated topic may have fewer partitions than the caller saw. */
    ASSERT(number < topic->capacity);
    struct client_partition *partition = topic->partitions[number].partition;
    client_unlock(client);
    return partition;
}

struct log_id client_partition_log(struct client *client, const struct client_partition *partition)
{
    client_lock(client);
    struct log_id log = partition->log;
    client_unlock(client);
    return log;
}
