/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's cache of topic metadata: partitions, replicas and leaders.
 *
 * Most leader changes are learned from NOT_LEADER responses, which name the new leader. A full
 * refresh covers all open topics in one request. It runs after a topic is opened or a response
 * names an unknown node, while a leader is unknown or unresponsive, and also periodically to
 * discover new partitions and a changed partitioner.
 *
 * Only the controller can confirm that a topic does not exist, because other nodes may lag.
 */
#include <inttypes.h>
#include <string.h>

#include "base/checksum.h"
#include "client/api.h"
#include "client/internal.h"
#include "io/grow.h"
#include "wire/topic_row.h"

uint32_t client_shard(const char *topic, uint32_t number)
{
    return checksum_crc32c(0, bytes_of_text(topic)) + number;
}

/* -- Applying responses -- */

/* Return whether @row shows that the topic was deleted and recreated under the same name. */
static bool topic_was_recreated(const struct client_topic *topic, const struct wire_topic *row)
{
    return topic->partition_count > 0 && row->partition_count > 0 &&
           memcmp(topic->partitions[0]->log.value, row->partitions[0].log.value,
                  LOG_ID_TOPIC_BYTES) != 0;
}

void partition_set_leader(struct client *client, struct client_partition *partition, int32_t leader)
{
    partition->leader = leader;
    if (leader == 0 || leader == partition->last_leader) {
        return;
    }
    if (partition->last_leader != 0) {
        client->counters.leader_changes++;
        logger_add(client, PYR_SEVERITY_INFO,
                   "the leader of %s-%" PRIu32 " changed from node %" PRId32 " to node %" PRId32,
                   partition->topic->name, partition->number, partition->last_leader, leader);
    }
    partition->last_leader = leader;
}

/* Update the client's metadata for partition @index of @topic from @row, an entry of a metadata
 * response. Return false if out of memory. */
static bool partition_update(struct client *client,
                             struct client_topic *topic,
                             uint32_t index,
                             const struct wire_partition *row)
{
    struct client_partition *partition = topic->partitions[index];
    ASSERT(row->replica_count <= WIRE_REPLICAS_MAX);

    if (!partition) {
        partition = io_alloc(client->io, sizeof *partition, alignof(struct client_partition));
        if (!partition) {
            return false;
        }
        partition->topic = topic;
        partition->number = index;
        partition->key = client_shard(topic->name, index);
        topic->partitions[index] = partition;
    }
    if (!log_id_equal(&partition->log, &row->log)) {
        partition->epoch = 0;
    }
    partition->log = row->log;
    partition->replica_count = row->replica_count;
    for (uint32_t replica = 0; replica < row->replica_count; replica++) {
        partition->replicas[replica] = row->replicas[replica].node.value;
    }
    if (row->leader.value != 0 && row->epoch >= partition->epoch) {
        partition_set_leader(client, partition, row->leader.value);
        partition->epoch = row->epoch;
    }
    return true;
}

static enum table_partitioner partitioner_of(const struct wire_topic *row)
{
    if (!topic_is_table(row)) {
        return PARTITIONER_MURMUR2;
    }
    return (enum table_partitioner)topic_number_of(row, TOPIC_CONFIG_TABLE_PARTITIONER);
}

/* Update @topic from @row. @is_authoritative says whether the controller has sent the row. */
static void topic_update(struct client *client,
                         struct client_topic *topic,
                         const struct wire_topic *row,
                         bool is_authoritative)
{
    ASSERT(row->partition_count <= WIRE_PARTITIONS_MAX);

    if (row->partition_count > topic->capacity) {
        if (!IO_RESIZE(client->io, &topic->partitions, topic->capacity, row->partition_count)) {
            return; /* Out of memory. A later metadata refresh tries again. */
        }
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
    bool is_newer = is_new || row->partition_count > topic->partition_count;
    if (is_complete && is_newer) {
        topic->partition_count = row->partition_count;
    }
    /* Another node than the controller may lag, and still report the previous partitioner. */
    if (is_complete && (is_newer || is_authoritative)) {
        topic->partitioner = partitioner_of(row);
    }
    /* The pause between refreshes is meant for retries, and must not delay opening the next
     * topic. */
    if (is_complete && !topic->is_known) {
        client->refresh_ns = 0;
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

/* Record the nodes and the controller in @response, and return whether the controller sent it. */
static bool nodes_apply(struct client *client,
                        const struct client_call *call,
                        const struct wire_metadata_response *response)
{
    for (uint32_t index = 0; index < response->node_count; index++) {
        links_set_address(client, response->nodes[index].node.value,
                          response->nodes[index].address);
    }
    client->controller = response->controller.value;
    return links_find(client, client->controller, call->lane) == call->link;
}

static void metadata_apply(struct client *client, const struct client_call *call)
{
    const struct wire_metadata_response *response = &call->response.as.metadata_response;
    bool is_authoritative = nodes_apply(client, call, response);

    for (uint32_t index = 0; index < response->topic_count; index++) {
        const struct wire_topic *row = &response->topics[index];
        struct client_topic *topic = topic_find(client, row->name);
        if (topic && !is_authoritative && topic_was_recreated(topic, row)) {
            /* The responding node may lag and still describe a deleted topic with the same name.
             * Ask the controller. */
            client->is_stale = true;
        } else if (topic && row->error == PYR_OK) {
            topic_update(client, topic, row, is_authoritative);
        } else if (topic && is_authoritative) {
            topic->is_missing = true;
            topic->is_denied = row->error == PYR_ERR_DENIED;
        }
        if (topic && is_authoritative) {
            topic->confirmed_ns = client->last_refresh_ns;
        }
        bool is_settled = !topic || topic->is_known || topic->is_missing;
        if (!is_settled) {
            client->is_stale = true;
        }
    }
}

void topics_notify(struct client *client)
{
    LIST_FOREACH (node, &client->timers) {
        struct client_timer *timer = container_of(node, struct client_timer, node);
        if (timer->awaits_metadata) {
            timer->due_ns = 0;
        }
    }
    client_wake(client);
    (void)pthread_cond_broadcast(&client->progress);
}

static void refresh_done(struct client_call *call)
{
    struct client *client = call->ctx;

    client_lock(client);
    ASSERT(client->is_refreshing);
    client->refresh_ns = io_now_mono_ns(client->io) + CLIENT_REFRESH_NS;
    if (call->error.code == PYR_OK) {
        metadata_apply(client, call);
    } else {
        client->is_stale = true;
        client->last_error = call->error;
        if (call->error.code == PYR_ERR_UNAUTHENTICATED ||
            call->error.code == PYR_ERR_UNSUPPORTED) {
            client->refused_ns = io_now_mono_ns(client->io);
        }
    }
    /* Release the response before the next refresh reuses the call. */
    client_call_release(client, call);
    client->is_refreshing = false;
    topics_notify(client);
    client_unlock(client);
}

bool metadata_is_inconclusive(struct client *client,
                              struct client_call *call,
                              const struct wire_metadata_response *response)
{
    /* Follow up to two redirects to the controller, because the first node may name one that was
     * just replaced. */
    enum { REDIRECTS_MAX = 2 };

    /* The background refresh is never repeated, because its response is useful even if it is out of
     * date. */
    if (call->target != CLIENT_CONTROLLER || call == &client->refresh) {
        return false;
    }
    if (response->error != PYR_OK || nodes_apply(client, call, response)) {
        return false;
    }
    for (uint32_t index = 0; index < response->topic_count; index++) {
        if (response->topics[index].error != PYR_OK) {
            return true;
        }
    }
    const struct client_link *controller = links_find(client, client->controller, call->lane);
    if (controller && !link_is_down(controller, io_now_mono_ns(client->io)) &&
        call->redirects < REDIRECTS_MAX) {
        call->redirects++;
        return true;
    }
    return call->needs_controller;
}

/* Request metadata for @names, releasing the lock meanwhile. */
static void refresh_start(struct client *client, struct wire_topic_name *names, uint32_t count)
{
    struct wire_message message = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = names, .topic_count = count}};

    client->refresh = (struct client_call){
        .target = client->refresh_node != 0 ? CLIENT_ANY : CLIENT_CONTROLLER,
        .node = {client->refresh_node},
        .is_idempotent = true,
        .deadline_ns = io_now_mono_ns(client->io) + CLIENT_RESEND_NS,
        .done = refresh_done,
        .ctx = client,
    };
    client->refresh_node = 0;
    client_unlock(client);
    enum pyr_err err = client_call_start(client, &client->refresh, &message, nullptr, nullptr);
    client_lock(client);
    if (err != PYR_OK) {
        client->is_refreshing = false;
        client->is_stale = true;
        client->refresh_ns = io_now_mono_ns(client->io) + CLIENT_REFRESH_NS;
    }
}

bool topics_refresh(struct client *client, uint64_t now_ns, uint64_t *ret_next_ns)
{
    uint32_t count = 1;

    uint64_t due_ns = client->last_refresh_ns + CLIENT_TOPICS_NS;
    if (client->topics && due_ns <= now_ns) {
        client->is_stale = true;
    } else if (client->topics) {
        *ret_next_ns = MIN(due_ns, *ret_next_ns);
    }
    if (!client->is_stale || client->is_refreshing) {
        return false;
    }
    if (client->refresh_ns > now_ns) {
        *ret_next_ns = MIN(client->refresh_ns, *ret_next_ns);
        return false;
    }
    for (const struct client_topic *topic = client->topics; topic; topic = topic->next) {
        count++;
    }
    /* Copy the names, because topics may be closed while the lock is released. */
    size_t row_bytes = sizeof(struct wire_topic_name) + TOPIC_NAME_BYTES_MAX;
    struct wire_topic_name *names =
        io_alloc(client->io, count * row_bytes, alignof(struct wire_topic_name));
    client->refresh_ns = now_ns + CLIENT_REFRESH_NS;
    if (!names) {
        return false;
    }
    uint8_t *texts = (uint8_t *)(names + count);
    count = 0;
    for (const struct client_topic *topic = client->topics; topic; topic = topic->next) {
        size_t bytes = strlen(topic->name);
        names[count++].name = (struct bytes){memcpy(texts, topic->name, bytes), bytes};
        texts += bytes;
    }
    if (count == 0) {
        /* No topic is open. Ask for a topic that does not exist, so that the response lists only
         * the nodes. */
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
        topic = io_alloc(client->io, sizeof *topic, alignof(struct client_topic));
        if (!topic) {
            return nullptr;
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
        io_free(client->io, topic->partitions[index]);
    }
    io_free(client->io, topic->partitions);
    io_free(client->io, topic);
}

/* Set @reterr to a message for the error @err, which a METADATA response has reported for the topic
 * @name. Return PYR_ERR_DENIED or PYR_ERR_NOT_FOUND. */
static enum pyr_err topic_error(enum pyr_err err, const char *name, struct pyr_error *reterr)
{
    if (err == PYR_ERR_DENIED) {
        return err_set(reterr, err,
                       "permission denied: the user has no ACL that allows access to topic '%s'",
                       name);
    }
    return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no topic '%s'", name);
}

/* Check that the successful @call describes the topic @name, for which it has asked. */
static enum pyr_err topic_check_response(const struct client_call *call,
                                         const char *name,
                                         struct pyr_error *reterr)
{
    const struct wire_metadata_response *response = &call->response.as.metadata_response;

    if (response->topic_count > 1) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "a node answered a request for topic '%s' with %" PRIu32 " topics", name,
                       response->topic_count);
    }
    enum pyr_err err = response->topic_count > 0 ? response->topics[0].error : PYR_ERR_NOT_FOUND;
    if (err != PYR_OK) {
        return topic_error(err, name, reterr);
    }
    return PYR_OK;
}

enum pyr_err client_get_metadata(struct client *client,
                                 const char *name,
                                 struct client_call *call,
                                 struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_METADATA, .as.metadata = {.topic_count = 0}};

    call->is_idempotent = true;
    if (!name) {
        return client_call_list(client, call, &message, reterr);
    }
    const struct wire_topic_name row = {bytes_of_text(name)};
    message.as.metadata = (struct wire_metadata){.topics = &row, .topic_count = 1};
    TRY(api_check_topic(name, reterr));
    TRY(client_call_sync(client, call, &message, nullptr, reterr));
    return topic_check_response(call, name, reterr);
}

/* Report why waiting for the metadata of @topic timed out. The caller holds the client's lock. */
static enum pyr_err topic_timeout_error(struct client *client,
                                        const struct client_topic *topic,
                                        struct pyr_error *reterr)
{
    TRY(client_check_aborted(client, reterr));
    TRY(links_check_addresses(client, reterr));
    enum pyr_err err = client->last_error.code;
    if (err != PYR_OK && err != PYR_ERR_TIMEOUT) {
        return err_set(reterr, err, "%s", client->last_error.message);
    }
    return err_set(reterr, PYR_ERR_BUSY,
                   "no node returned metadata for topic '%s': has the cluster "
                   "formed, and are enough nodes up?",
                   topic->name);
}

/* Return whether the client can stop waiting for the metadata of @topic. It can once the controller
 * has answered a metadata request that was sent at or after @since_ns. If @accepts_cached, it is
 * enough that the client knows the topic's partitions. */
static bool topic_is_resolved(const struct client_topic *topic,
                              uint64_t since_ns,
                              bool accepts_cached)
{
    if (!topic->is_known && !topic->is_missing) {
        return false;
    }
    if (accepts_cached && !topic->is_missing) {
        return true;
    }
    return topic->confirmed_ns >= since_ns;
}

/* Set `is_over` in @wait if @topic is resolved and exists, and otherwise request its metadata. The
 * caller holds the lock. */
static enum pyr_err topic_check(struct client *client,
                                const struct client_topic *topic,
                                struct client_topic_wait *wait,
                                bool accepts_cached,
                                struct pyr_error *reterr)
{
    ASSERT(topic->ref_count > 0);

    if (!topic_is_resolved(topic, wait->since_ns, accepts_cached)) {
        client->is_stale = true;
        client_wake(client);
        bool is_hopeless = client->is_aborted || client->refused_ns > wait->since_ns ||
                           io_now_mono_ns(client->io) >= wait->deadline_ns;
        return is_hopeless ? topic_timeout_error(client, topic, reterr) : PYR_OK;
    }
    if (topic->is_missing) {
        return topic_error(topic->is_denied ? PYR_ERR_DENIED : PYR_ERR_NOT_FOUND, topic->name,
                           reterr);
    }
    wait->is_over = true;
    return PYR_OK;
}

/* Wait for the controller's answer to a metadata request for @topic sent at or after @since_ns. If
 * @accepts_cached, return as soon as any node has reported the topic's partitions. The caller holds
 * the lock. */
static enum pyr_err topic_await(struct client *client,
                                struct client_topic *topic,
                                uint64_t since_ns,
                                uint64_t deadline_ns,
                                bool accepts_cached,
                                struct pyr_error *reterr)
{
    struct client_topic_wait wait = {.since_ns = since_ns, .deadline_ns = deadline_ns};

    TRY(topic_check(client, topic, &wait, accepts_cached, reterr));
    while (!wait.is_over) {
        (void)client_cond_wait(&client->progress, &client->lock, deadline_ns);
        TRY(topic_check(client, topic, &wait, accepts_cached, reterr));
    }
    return PYR_OK;
}

enum pyr_err client_topics_open(struct client *client,
                                const char *const *names,
                                uint32_t count,
                                uint32_t timeout_ms,
                                struct client_topic **ret_topics,
                                struct pyr_error *reterr)
{
    uint64_t deadline_ns = client_deadline_ns(client, timeout_ms);
    uint64_t since_ns = io_now_mono_ns(client->io);
    uint32_t held = 0;
    enum pyr_err err = PYR_OK;

    for (uint32_t index = 0; index < count; index++) {
        TRY(api_check_topic(names[index], reterr));
    }
    client_lock(client);
    for (; held < count; held++) {
        ret_topics[held] = topic_retain(client, names[held]);
        if (!ret_topics[held]) {
            err =
                err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening topic '%s'", names[held]);
            break;
        }
    }
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        ASSERT(ret_topics[index]);
        err = topic_await(client, ret_topics[index], since_ns, deadline_ns, true, reterr);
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
    struct client_topic *topic = nullptr;
    TRY(client_topics_open(client, &name, 1, timeout_ms, &topic, reterr));

    *ret_topic = topic;
    return PYR_OK;
}

enum pyr_err client_topic_open_nowait(struct client *client,
                                      const char *name,
                                      struct client_topic **ret_topic,
                                      struct pyr_error *reterr)
{
    TRY(api_check_topic(name, reterr));
    client_lock(client);
    struct client_topic *topic = topic_retain(client, name);
    client_unlock(client);
    if (!topic) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening topic '%s'", name);
    }
    *ret_topic = topic;
    return PYR_OK;
}

enum pyr_err client_topic_poll(struct client *client,
                               struct client_topic *topic,
                               struct client_topic_wait *wait,
                               struct client_timer *timer,
                               struct pyr_error *reterr)
{
    client_lock(client);
    enum pyr_err err = topic_check(client, topic, wait, true, reterr);
    if (err == PYR_OK && !wait->is_over) {
        timer->awaits_metadata = true;
        timer_schedule(client, timer, wait->deadline_ns);
    }
    client_unlock(client);
    return err;
}

enum pyr_err client_topic_open_from(struct client *client,
                                    const char *name,
                                    const struct client_call *call,
                                    struct client_topic **ret_topic,
                                    struct pyr_error *reterr)
{
    const struct wire_metadata_response *response = &call->response.as.metadata_response;
    struct client_topic *topic = nullptr;
    TRY(client_result(&call->error, reterr));
    TRY(topic_check_response(call, name, reterr));
    TRY(client_topic_open_nowait(client, name, &topic, reterr));

    client_lock(client);
    bool is_authoritative = nodes_apply(client, call, response);
    if (is_authoritative || !topic->is_known) {
        topic_update(client, topic, response->topics, is_authoritative);
    }
    bool is_known = topic->is_known;
    client_unlock(client);
    if (!is_known) {
        client_topic_close(client, topic);
        return err_set(reterr, PYR_ERR_BUSY,
                       "the metadata of topic '%s' is incomplete, or memory is short; retry", name);
    }
    *ret_topic = topic;
    return PYR_OK;
}

enum pyr_err client_topic_open_fresh(struct client *client,
                                     const char *name,
                                     struct client_call *ret_call,
                                     struct client_topic **ret_topic,
                                     struct pyr_error *reterr)
{
    TRY(api_fetch_metadata(client, name, ret_call, reterr));
    return client_topic_open_from(client, name, ret_call, ret_topic, reterr);
}

/* Wait until every partition of @topic has a leader, or until @deadline_ns. This asks for each
 * partition's end offset, because only a leader confirmed by a quorum answers that request. */
static enum pyr_err leaders_await(struct client *client,
                                  struct client_topic *topic,
                                  uint64_t deadline_ns,
                                  struct pyr_error *reterr)
{
    enum { PROBES_MAX = 128 };
    struct client_partition *partitions[PROBES_MAX];
    int64_t ends[PROBES_MAX];
    uint32_t total = client_topic_partitions(client, topic);

    for (uint32_t first = 0; first < total; first += PROBES_MAX) {
        uint32_t count = MIN(total - first, PROBES_MAX);
        uint64_t now_ns = io_now_mono_ns(client->io);
        uint64_t left_ms = deadline_ns > now_ns ? (deadline_ns - now_ns) / NS_PER_MS : 0;
        for (uint32_t index = 0; index < count; index++) {
            partitions[index] = client_topic_partition(client, topic, first + index);
        }
        /* Nothing can go on without the leaders, so they get all the time until a limit. */
        uint32_t timeout_ms = client_limit_ns(client) > 0 ? 0 : (uint32_t)left_ms + 1;
        TRY(client_find_ends(client, partitions, count, timeout_ms, ends, reterr));
        uint32_t index = 0;
        while (index < count && ends[index] >= 0) {
            index++;
        }
        if (index < count) {
            TRY(client_check_aborted(client, reterr));
            return err_set(reterr, PYR_ERR_OUTCOME_UNKNOWN,
                           "topic '%s' exists, but partition %" PRIu32 " of %" PRIu32
                           " has no leader after %" PRIu32
                           " ms; check that its nodes are up, or wait longer",
                           topic->name, first + index, total, client->timeout_ms);
        }
    }
    return PYR_OK;
}

enum pyr_err client_topic_await_leaders(struct client *client,
                                        const char *name,
                                        struct pyr_error *reterr)
{
    uint64_t since_ns = io_now_mono_ns(client->io);
    uint64_t deadline_ns = client_deadline_ns(client, 0);
    ASSERT(strlen(name) <= TOPIC_NAME_BYTES_MAX);

    client_lock(client);
    struct client_topic *topic = topic_retain(client, name);
    if (!topic) {
        client_unlock(client);
        return err_set(reterr, PYR_ERR_OUTCOME_UNKNOWN,
                       "topic '%s' exists, but the client has no memory to wait for its leaders",
                       name);
    }
    enum pyr_err err = topic_await(client, topic, since_ns, deadline_ns, false, reterr);
    client_unlock(client);
    if (err == PYR_OK) {
        err = leaders_await(client, topic, deadline_ns, reterr);
    }
    client_topic_close(client, topic);
    if (err == PYR_ERR_DENIED) {
        /* The topic was created. This user only lacks the permission to describe it. */
        return PYR_OK;
    }
    if (err == PYR_OK || err == PYR_ERR_OUTCOME_UNKNOWN || err == PYR_ERR_NOT_FOUND) {
        return err;
    }
    err_wrap(reterr, "topic '%s' exists, but may not accept appends yet", name);
    return err_recode(reterr, PYR_ERR_OUTCOME_UNKNOWN);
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

enum table_partitioner client_topic_partitioner(const struct client_topic *topic)
{
    return topic->partitioner;
}

struct client_partition *client_topic_partition(struct client *client,
                                                struct client_topic *topic,
                                                uint32_t number)
{
    client_lock(client);
    /* Check against the capacity, which never shrinks. The partition count can shrink after the
     * caller read it, if the topic is recreated. */
    ASSERT(number < topic->capacity);
    struct client_partition *partition = topic->partitions[number];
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
