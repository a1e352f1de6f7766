/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life cycle of a client request, from frame to response.
 *
 * A request holds its frame, and so its share of the client's flow-control window, until the
 * response is sent. A client that sends too fast is therefore no longer read, and pending requests
 * are bounded in bytes as well as in number.
 *
 * Long polls may use at most half of the request slots, each for at most a minute. They cannot
 * starve producers, and they expire soon after their client disconnects.
 */
#include <string.h>

#include "base/time_units.h"
#include "node/controller/metadata_manager.h"
#include "node/service/group_host.h"

ASSERT_STATIC(PYR_ERROR_MESSAGE_MAX <= WIRE_MESSAGE_BYTES_MAX, "every error fits in a response");

/* -- Responses -- */

/* Acquire a buffer for @response. If memory is short, the client must not be left to time out: a
 * fetch response is changed into an error that the client retries, and as a last resort the client
 * is disconnected and false is returned. */
static bool response_buffer_acquire(struct broker_shard *broker,
                                    uint64_t connection,
                                    struct wire_message *response,
                                    struct send_buffer *ret_buffer)
{
    static const struct pyr_error error = {
        .code = PYR_ERR_BUSY,
        .message = "the node has no memory for the response; retry, or raise limits.network_bytes"};
    const struct broker_env *env = &broker->env;
    size_t bytes = wire_head_bytes(response) + response->payload.count;

    if (env->buffer_acquire(env->ctx, bytes, true, ret_buffer)) {
        return true;
    }
    if (response->kind == WIRE_FETCH_RESPONSE && response->payload.count > 0) {
        response->payload = (struct bytes){0};
        response->as.fetch_response.error = error.code;
        response->as.fetch_response.message = string_bytes(error.message);
        if (env->buffer_acquire(env->ctx, wire_head_bytes(response), true, ret_buffer)) {
            return true;
        }
    }
    if (env->client_reject) {
        env->client_reject(env->ctx, connection, &error);
    }
    return false;
}

static void send_response(struct broker_shard *broker,
                          uint64_t connection,
                          struct wire_message *response,
                          const struct segment_run *run)
{
    ASSERT(!wire_is_peer(response->kind));

    struct send_buffer buffer;
    size_t head = 0;
    if (!response_buffer_acquire(broker, connection, response, &buffer)) {
        return;
    }
    struct pyr_error error;
    enum pyr_err err = wire_encode(response, buffer.bytes, &head, &error);
    ASSERT(err == PYR_OK); /* request_respond has checked the protocol's limits. */
    if (run && response->payload.count > 0) { /* If memory was short, the payload is gone. */
        (void)batches_export(run->data, run->internal_count, buffer.bytes.data + head);
    }
    buffer.bytes.count = head + response->payload.count;
    broker->env.client_send(broker->env.ctx, connection, &buffer);
}

void handle_client_hello(struct broker_shard *broker,
                         uint64_t connection,
                         const struct wire_message *message)
{
    ASSERT(message->kind == WIRE_CLIENT_HELLO || message->kind == WIRE_PING);

    struct wire_message response = {.kind = (enum wire_kind)((int)message->kind + 1),
                                    .version = message->version,
                                    .correlation = message->correlation};
    if (message->kind == WIRE_PING) {
        response.as.ping = message->as.ping;
        send_response(broker, connection, &response, NULL);
        return;
    }
    const struct wire_client_hello *hello = &message->as.client_hello;
    struct wire_client_hello_response *body = &response.as.client_hello_response;
    const struct broker_node *node = broker->node;
    body->node = node->self.node;
    body->version = wire_version_common(hello->version_min, hello->version_max);
    if (body->version == 0) {
        body->error = PYR_ERR_VERSION;
        body->message = string_bytes("the client and this node have no protocol version in common");
    }
    if (node->identity->state == IDENTITY_FORMED) {
        memcpy(body->cluster.value, node->identity->cluster.value, CLUSTER_ID_BYTES);
    }
    send_response(broker, connection, &response, NULL);
}

/* Build the error response to a request of @kind, with @leader as a retry hint. */
static struct wire_message error_response(enum wire_kind kind,
                                          const struct pyr_error *error,
                                          struct node_id leader)
{
    struct bytes text = {(const uint8_t *)error->message, strlen(error->message)};
    struct wire_message response = {.kind = (enum wire_kind)((int)kind + 1)};
    switch ((uint32_t)kind) {
    case WIRE_PRODUCE:
        response.as.produce_response = (struct wire_produce_response){.error = error->code,
                                                                      .message = text,
                                                                      .offset = -1,
                                                                      .offset_end = -1,
                                                                      .leader = leader};
        break;
    case WIRE_FETCH:
        response.as.fetch_response = (struct wire_fetch_response){.error = error->code,
                                                                  .message = text,
                                                                  .leader = leader,
                                                                  .offset_start = -1};
        break;
    case WIRE_FIND_OFFSET:
        response.as.find_offset_response = (struct wire_find_offset_response){.error = error->code,
                                                                              .message = text,
                                                                              .leader = leader,
                                                                              .offset = -1};
        break;
    case WIRE_RAISE_TOKEN:
    case WIRE_LEADER_MOVE:
    case WIRE_FORCE_RECONFIGURE:
    case WIRE_LOG_TRIM:
        response.as.log_response =
            (struct wire_log_response){.error = error->code, .message = text, .leader = leader};
        break;
    case WIRE_PRODUCER_ID:
        response.as.producer_id_response = (struct wire_producer_id_response){.error = error->code,
                                                                              .message = text,
                                                                              .producer = -1};
        break;
    case WIRE_METADATA:
        response.as.metadata_response =
            (struct wire_metadata_response){.error = error->code, .message = text};
        break;
    case WIRE_NODE_STATUS:
        response.as.node_status_response =
            (struct wire_node_status_response){.error = error->code, .message = text};
        break;
    default:
        if (kind > WIRE_TOPIC_ALTER && kind < WIRE_PARTITION_MOVE) {
            return group_make_response(kind, GROUP_OK, error, leader);
        }
        ASSERT(kind >= WIRE_TOPIC_CREATE);
        response.as.topic_response = (struct wire_topic_response){.error = error->code,
                                                                  .message = text,
                                                                  .controller = leader};
        break;
    }
    return response;
}

/* -- Requests -- */

struct request *request_create(struct broker_shard *broker,
                               uint64_t connection,
                               const struct broker_frame *frame,
                               const struct wire_message *message)
{
    struct request *request = broker->free_requests;
    if (request) {
        broker->free_requests = request->next;
    } else if (broker->request_count < REQUESTS_MAX) {
        request = io_alloc(broker->io, sizeof *request, _Alignof(struct request));
    }
    if (!request) {
        const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                        .message = "too many pending requests on this node"};
        struct wire_message response = error_response(message->kind, &error, (struct node_id){0});
        response.version = message->version;
        response.correlation = message->correlation;
        send_response(broker, connection, &response, NULL);
        broker->env.frame_release(broker->env.ctx, frame->handle); /* NOD-1 */
        return NULL;
    }
    *request = (struct request){.connection = connection,
                                .correlation = message->correlation,
                                .since_ns = broker->now_ns,
                                .deadline_ns = UINT64_MAX,
                                .frame = *frame,
                                .kind = message->kind,
                                .version = message->version};
    broker->request_count++;
    return request;
}

uint64_t request_until_ns(const struct request *request, uint32_t wait_ms)
{
    uint32_t most_ms = wait_ms < REQUEST_MS_MAX ? wait_ms : REQUEST_MS_MAX;
    return request->since_ns + (most_ms * NS_PER_MS);
}

bool broker_is_overloaded(const struct broker_shard *broker)
{
    return broker->request_count > REQUESTS_MAX / 2;
}

void request_drop(struct broker_shard *broker, struct request *request)
{
    ASSERT(broker->request_count > 0);

    broker->env.frame_release(broker->env.ctx, request->frame.handle); /* NOD-1 */
    request->frame.handle = NULL;
    broker->request_count--;
    request->next = broker->free_requests;
    broker->free_requests = request;
}

void request_respond_batches(struct broker_shard *broker,
                             struct request *request,
                             struct wire_message *response,
                             const struct segment_run *run)
{
    ASSERT((int)response->kind == (int)request->kind + 1);

    /* PRODUCE and FETCH responses always fit the protocol's limits. The others grow with the
     * request or with stored data, so they must be checked. */
    bool is_bounded = request->kind == WIRE_PRODUCE || request->kind == WIRE_FETCH;
    struct pyr_error error;
    response->version = request->version;
    if (!is_bounded && wire_check_limits(response, &error) != PYR_OK) {
        err_wrap(&error, "the response is too large; request fewer items at a time");
        *response = error_response(request->kind, &error, (struct node_id){0});
        response->version = request->version;
    }
    response->correlation = request->correlation;
    broker_count_response(broker, request, response);
    send_response(broker, request->connection, response, run);
    request_drop(broker, request);
}

void request_respond(struct broker_shard *broker,
                     struct request *request,
                     struct wire_message *response)
{
    ASSERT(response->payload.count == 0);

    request_respond_batches(broker, request, response, NULL);
}

void request_fail(struct broker_shard *broker,
                  struct request *request,
                  const struct pyr_error *error,
                  struct node_id leader)
{
    ASSERT(error->code != PYR_OK);

    struct wire_message response = error_response(request->kind, error, leader);
    request_respond(broker, request, &response);
}

/* Return the log that @message addresses, or NULL. */
static const struct log_id *request_log(const struct wire_message *message)
{
    switch ((uint32_t)message->kind) {
    case WIRE_PRODUCE:
        return &message->as.produce.log;
    case WIRE_FETCH:
        return &message->as.fetch.log;
    case WIRE_FIND_OFFSET:
        return &message->as.find_offset.log;
    case WIRE_RAISE_TOKEN:
        return &message->as.raise_token.log;
    case WIRE_LEADER_MOVE:
        return &message->as.leader_move.log;
    case WIRE_FORCE_RECONFIGURE:
        return &message->as.force_reconfigure.log;
    case WIRE_LOG_TRIM:
        return &message->as.log_trim.log;
    default:
        return group_log(message);
    }
}

/* Return PYR_OK if @hosted can serve a request of @kind, or else the reason. A sole voter has no
 * peer to tell it that the log was reassigned, so it serves requests only once the node's metadata
 * is current. Offset lookups are exempt, because local readers need them to start. */
static enum pyr_err check_available(const struct hosted_partition *hosted,
                                    enum wire_kind kind,
                                    struct pyr_error *reterr)
{
    const struct consensus *consensus = replica_consensus(hosted->replica);

    if (consensus->role == CONSENSUS_STOPPED) {
        return replica_health(hosted->replica, reterr);
    }
    if (consensus->set.member_count == 1 &&
        hosted->broker->node->identity->is_metadata_stale) { /* NOD-6 */
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s': this disk has lost cluster metadata, so the log may have moved "
                       "to another node; see 'pyralog why'",
                       hosted->partition->name);
    }
    if (hosted_is_unconfirmed(hosted) && kind != WIRE_FIND_OFFSET) { /* NOD-7 */
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s': waiting for the controller to confirm that this node still owns "
                       "the only replica; see 'pyralog why'",
                       hosted->partition->name);
    }
    return PYR_OK;
}

/* Fail @request and return true if @hosted cannot serve it. The error is NOT_LEADER, so
 * that the client tries another replica. Local reads and forced reconfiguration are always
 * allowed. */
static bool reject_if_unavailable(struct hosted_partition *hosted,
                                  struct request *request,
                                  const struct wire_message *message)
{
    struct pyr_error error;

    bool is_its_own = request->kind == WIRE_FORCE_RECONFIGURE ||
                      (request->kind == WIRE_FETCH && message->as.fetch.level == WIRE_LEVEL_LOCAL);
    if (is_its_own || check_available(hosted, request->kind, &error) == PYR_OK) {
        return false;
    }
    (void)err_recode(&error, PYR_ERR_NOT_LEADER);
    request_fail(hosted->broker, request, &error, (struct node_id){0});
    return true;
}

static void dispatch_to_partition(struct hosted_partition *hosted,
                                  struct request *request,
                                  const struct wire_message *message)
{
    if (reject_if_unavailable(hosted, request, message)) {
        return;
    }
    switch ((uint32_t)request->kind) {
    case WIRE_PRODUCE:
        request->as.produce.args = message->as.produce;
        request->as.produce.batch = message->payload;
        produce_start(hosted, request);
        return;
    case WIRE_FETCH:
        request->as.fetch.args = message->as.fetch;
        fetch_start(hosted, request);
        return;
    case WIRE_FIND_OFFSET:
        request->as.find = message->as.find_offset;
        list_offsets_start(hosted, request);
        return;
    case WIRE_RAISE_TOKEN:
        request->as.produce.args =
            (struct wire_produce){.token = message->as.raise_token.token,
                                  .timeout_ms = message->as.raise_token.timeout_ms};
        control_request_start(hosted, request);
        return;
    case WIRE_LOG_TRIM:
        request->as.produce.args =
            (struct wire_produce){.expected_end = message->as.log_trim.offset,
                                  .timeout_ms = message->as.log_trim.timeout_ms};
        control_request_start(hosted, request);
        return;
    case WIRE_LEADER_MOVE:
        handle_leader_move(hosted, request, message->as.leader_move.node);
        return;
    case WIRE_FORCE_RECONFIGURE:
        handle_force_reconfigure(hosted, request, &message->as.force_reconfigure);
        return;
    default:
        group_enqueue(hosted, request);
        return;
    }
}

/* Return whether a client request would write to an internal log. Adding or trimming records there
 * would permanently break the log's state machine on all replicas. */
static bool writes_internal_log(enum wire_kind kind, const struct hosted_partition *hosted)
{
    return (kind == WIRE_PRODUCE || kind == WIRE_RAISE_TOKEN || kind == WIRE_LOG_TRIM) &&
           strncmp(hosted->partition->name, "__", 2) == 0;
}

void request_dispatch(struct broker_shard *broker,
                      struct request *request,
                      const struct wire_message *message)
{
    ASSERT(request->kind == message->kind);

    if (request->kind == WIRE_NODE_STATUS) { /* Also served during shutdown. */
        handle_node_status(broker, request, message->as.node_status.subject);
        return;
    }
    const struct log_id *log = request_log(message);
    struct hosted_partition *hosted = log ? hosted_find(broker, log) : NULL;
    struct pyr_error error = {0};
    if (broker->is_stopping) {
        (void)err_set(&error, PYR_ERR_NOT_LEADER, "the node is stopping");
    } else if (log && !hosted) {
        /* The replica may be about to open. Only the controller knows that a log does not exist. */
        (void)err_set(&error, PYR_ERR_NOT_LEADER, "this node has no open replica of that log");
    } else if (!log && !broker->manager) {
        (void)err_set(&error, PYR_ERR_INVALID, "%s must be sent to shard 0",
                      wire_kind_name(request->kind));
    } else if (hosted && writes_internal_log(request->kind, hosted)) {
        (void)err_set(&error, PYR_ERR_INVALID,
                      "log '%s' is internal and cannot be written by clients",
                      hosted->partition->name);
    }
    if (error.code != PYR_OK) {
        request_fail(broker, request, &error, (struct node_id){0});
        return;
    }
    if (hosted) {
        dispatch_to_partition(hosted, request, message);
    } else {
        manager_handle_request(broker->manager, request, message);
    }
}

/* -- Queues -- */

void queue_push(struct request_queue *queue, struct request *request)
{
    ASSERT(!queue->first == !queue->last);

    request->next = NULL;
    if (queue->last) {
        queue->last->next = request;
    } else {
        queue->first = request;
    }
    queue->last = request;
}

void queue_prepend(struct request_queue *queue, struct request_queue front)
{
    if (front.first) {
        front.last->next = queue->first;
        queue->first = front.first;
        queue->last = queue->last ? queue->last : front.last;
    }
}

struct request *queue_pop(struct request_queue *queue)
{
    struct request *request = queue->first;

    queue->first = request->next;
    queue->last = queue->first ? queue->last : NULL;
    request->next = NULL;
    return request;
}

void queue_fail_all(struct broker_shard *broker,
                    struct request_queue *queue,
                    const struct pyr_error *error,
                    struct node_id leader)
{
    while (queue->first) {
        request_fail(broker, queue_pop(queue), error, leader);
    }
}
