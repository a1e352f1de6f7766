/* SPDX-License-Identifier: Apache-2.0 */
#include "fuzz/fake/cluster.h"

#include <stdlib.h>

#include "fuzz/fake/replace.h"
#include "io/io.h"
#include "metadata/records.h"
#include "record/batch.h"

enum { REQUESTS_MAX = 200, PARTITIONS_MAX = 4 };

static struct {
    struct pyr_client *client;
    uint32_t request_count;
    uint32_t partition_count; /* Of every topic. TOPIC_CREATE sets it. */
    struct client_timer timer;
} cluster;

/* The arrays of a METADATA response. */
struct metadata_rows {
    struct wire_topic topic;
    struct wire_config_change configs[2];
    struct wire_partition partitions[PARTITIONS_MAX];
    uint8_t name[TOPIC_NAME_BYTES_MAX];
};

REPLACE(client_call_start);
REPLACE(client_topic_open);
REPLACE(client_topic_await_leaders);

struct pyr_client *fake_cluster_reset(void)
{
    if (!cluster.client) {
        ASSERT(api_client_open("127.0.0.1:1", nullptr, &(struct client_login){0}, nullptr,
                               &cluster.client, nullptr) == PYR_OK);
    }
    cluster.client->session_count = 0;
    cluster.request_count = 0;
    cluster.partition_count = 2;
    return cluster.client;
}

/* Encode @message as the client does, and check that the result can be decoded. */
static enum pyr_err check_request(struct wire_message *message, struct pyr_error *reterr)
{
    message->version = wire_version_needed(message);
    size_t head = wire_head_bytes(message);
    size_t bytes = head + message->payload.count;
    uint8_t *frame = malloc(bytes);
    struct wire_arena arena = {malloc(head * WIRE_ARENA_FACTOR), head * WIRE_ARENA_FACTOR, 0};
    struct wire_message decoded;
    ASSERT(frame && arena.data);

    enum pyr_err err = wire_encode(message, (struct bytes_mut){frame, head}, &head, reterr);
    if (err == PYR_OK && message->payload.count > 0) {
        struct batch_header header;
        ASSERT(batch_read_verified(message->payload, &header, nullptr) == PYR_OK);
        memcpy(frame + head, message->payload.data, message->payload.count);
    }
    ASSERT(err != PYR_OK ||
           wire_decode((struct bytes){frame, bytes}, &arena, &decoded, nullptr) == PYR_OK);
    free(arena.data);
    free(frame);
    return err;
}

static bool starts_with(struct bytes name, const char *prefix)
{
    return name.count >= strlen(prefix) && memcmp(name.data, prefix, strlen(prefix)) == 0;
}

static void describe_topic(struct bytes name, struct metadata_rows *rows)
{
    static const struct wire_replica_node replica = {{1}};
    const struct topic_id id = {{1}};

    memcpy(rows->name, name.data, name.count);
    rows->configs[0] = topic_config_pair("cleanup.policy", "compact");
    rows->configs[1] =
        topic_config_pair("pyralog.table", starts_with(name, "table") ? "true" : "false");
    rows->topic =
        (struct wire_topic){.error = starts_with(name, "missing") ? PYR_ERR_NOT_FOUND : PYR_OK,
                            .name = {rows->name, name.count},
                            .replication_factor = 1,
                            .configs = rows->configs,
                            .config_count = COUNT_OF(rows->configs),
                            .partitions = rows->partitions,
                            .partition_count = cluster.partition_count};
    for (uint32_t number = 0; number < cluster.partition_count; number++) {
        rows->partitions[number] = (struct wire_partition){.number = number,
                                                           .log = cluster_log_id(&id, (int)number),
                                                           .leader = replica.node,
                                                           .replicas = &replica,
                                                           .replica_count = 1};
    }
}

static void respond_metadata(const struct wire_metadata *request, struct client_call *call)
{
    static const struct wire_node node = {.node = {1}, .address = {(const uint8_t *)"a:1", 3}};
    struct wire_metadata_response *response = &call->response.as.metadata_response;

    /* The client trusts a response that came over its link to the controller. The call has no
     * link, and the client has none to a controller that is not among the nodes. */
    *response = (struct wire_metadata_response){.controller = {2}, .nodes = &node, .node_count = 1};
    if (request->topic_count > 0 && request->topics[0].name.count > 0) {
        struct metadata_rows *rows =
            io_alloc(cluster.client->io, sizeof *rows, alignof(struct metadata_rows));
        ASSERT(rows);
        describe_topic(request->topics[0].name, rows);
        call->response_rows = rows;
        response->topics = &rows->topic;
        response->topic_count = 1;
    }
}

static enum pyr_err respond(const struct wire_message *request, struct client_call *call)
{
    if (++cluster.request_count > REQUESTS_MAX || request->kind == WIRE_NODE_STATUS) {
        return err_set(&call->error, PYR_ERR_DENIED, "the fake cluster refuses the request");
    }
    if (request->kind == WIRE_TOPIC_CREATE) {
        uint32_t count = request->as.topic_create.partition_count;
        if (count > PARTITIONS_MAX) {
            return err_set(&call->error, PYR_ERR_INVALID, "too many partitions");
        }
        cluster.partition_count = MAX(count, 1);
    }
    call->response.kind = request->kind + 1;
    if (request->kind == WIRE_FETCH) { /* Its response has the end of the log. */
        return err_set(&call->error, PYR_ERR_OUT_OF_RANGE, "the log is empty");
    }
    if (request->kind == WIRE_METADATA) {
        respond_metadata(&request->as.metadata, call);
    } else if (request->kind == WIRE_CLUSTER_UPGRADE) {
        call->response.as.cluster_upgrade_response.level = FEATURE_LEVEL_MAX;
    }
    return PYR_OK;
}

static void complete_later(struct client_timer *timer)
{
    struct client_call *call = timer->ctx;
    call->done(call);
}

enum pyr_err fake_client_call_start(struct client *client,
                                    struct client_call *call,
                                    struct wire_message *message,
                                    struct transport_buffer *frame,
                                    struct pyr_error *reterr)
{
    if (call->ctx == client) { /* The background refresh of metadata would race with the input. */
        return PYR_OK;
    }
    enum pyr_err err = check_request(message, reterr);
    transport_buffer_release(frame);
    TRY(err);
    memset(&call->response, 0, sizeof call->response);
    call->response.version = WIRE_VERSION;
    call->error.code = respond(message, call);
    if (frame) { /* A producer holds its lock, and waits for this one batch. */
        client_timer_stop(client, &cluster.timer);
        cluster.timer.run = complete_later;
        cluster.timer.ctx = call;
        client_timer_start(client, &cluster.timer, 0);
    } else {
        call->done(call);
    }
    return PYR_OK;
}

/* The real function waits for the background refresh. */
enum pyr_err fake_client_topic_open(struct client *client,
                                    const char *name,
                                    uint32_t,
                                    struct client_topic **ret_topic,
                                    struct pyr_error *reterr)
{
    struct client_call call;
    enum pyr_err err = client_topic_open_fresh(client, name, &call, ret_topic, reterr);

    client_call_release(client, &call);
    return err;
}

enum pyr_err fake_client_topic_await_leaders(struct client *, const char *, struct pyr_error *)
{
    return PYR_OK;
}
