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

/* -- Responses -- */

static void answer_send(struct station *station, uint64_t connection, struct wire_message *answer)
{
    ASSERT(answer->kind != WIRE_NO_KIND);
    ASSERT(!wire_is_peer(answer->kind));

    struct station_room room;
    size_t head = wire_head_bytes(answer);
    if (!station->world.room_take(station->world.ctx, head + answer->payload.count, &room)) {
        return; /* The client will time out and retry. */
    }
    struct pyr_error error;
    enum pyr_err err = wire_encode(answer, room.bytes, &head, &error);
    ASSERT(err == PYR_OK); /* Responses are built within the protocol limits. */
    if (answer->payload.count > 0) {
        memcpy(room.bytes.data + head, answer->payload.data, answer->payload.count);
    }
    room.bytes.count = head + answer->payload.count;
    station->world.client_send(station->world.ctx, connection, &room);
}

void client_greet(struct station *station, uint64_t connection, const struct wire_message *message)
{
    ASSERT(message->kind == WIRE_CLIENT_HELLO || message->kind == WIRE_PING);

    struct wire_message answer = {.kind = (enum wire_kind)((int)message->kind + 1),
                                  .version = message->version,
                                  .correlation = message->correlation};
    if (message->kind == WIRE_PING) {
        answer.as.ping = message->as.ping;
        answer_send(station, connection, &answer);
        return;
    }
    const struct wire_client_hello *hello = &message->as.client_hello;
    struct wire_client_hello_answer *body = &answer.as.client_hello_answer;
    const struct station_node *node = station->node;
    body->node = node->self.node;
    body->version = wire_version_common(hello->version_least, hello->version_most);
    if (body->version == 0) {
        body->error = PYR_ERR_VERSION;
        body->message = string_bytes("the client and this node have no protocol version in common");
    }
    if (node->identity->state == IDENTITY_FORMED) {
        memcpy(body->cluster.value, node->identity->cluster.value, CLUSTER_ID_BYTES);
    }
    answer_send(station, connection, &answer);
}

/* Build the error response to a request of @kind, with @leader as a retry hint. */
static struct wire_message refusal_of(enum wire_kind kind,
                                      const struct pyr_error *error,
                                      struct node_id leader)
{
    ASSERT(error->code != PYR_OK);

    struct bytes text = {(const uint8_t *)error->message, strlen(error->message)};
    struct wire_message answer = {.kind = (enum wire_kind)((int)kind + 1)};
    switch ((uint32_t)kind) {
    case WIRE_PRODUCE:
        answer.as.produce_answer = (struct wire_produce_answer){.error = error->code,
                                                                .message = text,
                                                                .offset = -1,
                                                                .offset_end = -1,
                                                                .leader = leader};
        break;
    case WIRE_FETCH:
        answer.as.fetch_answer = (struct wire_fetch_answer){.error = error->code,
                                                            .message = text,
                                                            .leader = leader,
                                                            .offset_start = -1};
        break;
    case WIRE_FIND_OFFSET:
        answer.as.find_offset_answer = (struct wire_find_offset_answer){.error = error->code,
                                                                        .message = text,
                                                                        .leader = leader,
                                                                        .offset = -1};
        break;
    case WIRE_RAISE_TOKEN:
    case WIRE_LEADER_MOVE:
    case WIRE_VOTERS_BURY:
    case WIRE_LOG_TRIM:
        answer.as.log_answer =
            (struct wire_log_answer){.error = error->code, .message = text, .leader = leader};
        break;
    case WIRE_PRODUCER_ID:
        answer.as.producer_id_answer =
            (struct wire_producer_id_answer){.error = error->code, .message = text, .producer = -1};
        break;
    case WIRE_METADATA:
        answer.as.metadata_answer =
            (struct wire_metadata_answer){.error = error->code, .message = text};
        break;
    case WIRE_NODE_STATUS:
        answer.as.node_status_answer =
            (struct wire_node_status_answer){.error = error->code, .message = text};
        break;
    default:
        if (kind > WIRE_TOPIC_ALTER && kind < WIRE_PARTITION_MOVE) {
            return group_refusal(kind, WIRE_VERDICT_DONE, error, leader);
        }
        ASSERT(kind >= WIRE_TOPIC_CREATE);
        answer.as.topic_answer =
            (struct wire_topic_answer){.error = error->code, .message = text, .controller = leader};
        break;
    }
    return answer;
}

/* -- Requests -- */

struct request *request_take(struct station *station,
                             uint64_t connection,
                             const struct station_frame *frame,
                             const struct wire_message *message)
{
    ASSERT(station->request_count <= REQUESTS_MAX);

    struct request *request = station->free_requests;
    if (request) {
        station->free_requests = request->next;
    } else if (station->request_count < REQUESTS_MAX) {
        request = io_alloc(station->io, sizeof *request, _Alignof(struct request));
    }
    if (!request) {
        const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                        .message = "too many pending requests on this node"};
        struct wire_message answer = refusal_of(message->kind, &error, (struct node_id){0});
        answer.version = message->version;
        answer.correlation = message->correlation;
        answer_send(station, connection, &answer);
        station->world.frame_release(station->world.ctx, frame->handle); /* NOD-1 */
        return NULL;
    }
    *request = (struct request){.connection = connection,
                                .correlation = message->correlation,
                                .since_ns = station->now_ns,
                                .deadline_ns = UINT64_MAX,
                                .frame = *frame,
                                .kind = message->kind,
                                .version = message->version};
    station->request_count++;
    return request;
}

uint64_t request_until_ns(const struct request *request, uint32_t wait_ms)
{
    uint32_t most_ms = wait_ms < REQUEST_MS_MAX ? wait_ms : REQUEST_MS_MAX;
    return request->since_ns + (most_ms * NS_PER_MS);
}

bool station_is_crowded(const struct station *station)
{
    return station->request_count > REQUESTS_MAX / 2;
}

void request_drop(struct station *station, struct request *request)
{
    ASSERT(station->request_count > 0);

    station->world.frame_release(station->world.ctx, request->frame.handle); /* NOD-1 */
    request->frame.handle = NULL;
    station->request_count--;
    request->next = station->free_requests;
    station->free_requests = request;
}

void request_answer(struct station *station, struct request *request, struct wire_message *answer)
{
    ASSERT((int)answer->kind == (int)request->kind + 1);

    answer->version = request->version;
    answer->correlation = request->correlation;
    station_count(station, request, answer);
    answer_send(station, request->connection, answer);
    request_drop(station, request);
}

void request_refuse(struct station *station,
                    struct request *request,
                    const struct pyr_error *error,
                    struct node_id leader)
{
    ASSERT(error->code != PYR_OK);

    struct wire_message answer = refusal_of(request->kind, error, leader);
    request_answer(station, request, &answer);
}

/* Return the log that @message addresses, or NULL. */
static const struct log_id *request_log(const struct wire_message *message)
{
    ASSERT(!wire_is_peer(message->kind));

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
    case WIRE_VOTERS_BURY:
        return &message->as.voters_bury.log;
    case WIRE_LOG_TRIM:
        return &message->as.log_trim.log;
    default:
        return group_log(message);
    }
}

/* Return why @resident cannot serve a request of @kind, or PYR_OK. A sole voter has no peer to tell
 * it that the log was reassigned, so it must wait for current metadata. Meanwhile it still serves
 * offset lookups, which local readers need to start. */
static enum pyr_err stopped_why(const struct resident *resident,
                                enum wire_kind kind,
                                struct pyr_error *reterr)
{
    const struct replica *replica = member_replica(resident->member);

    if (replica->role == REPLICA_STOPPED) {
        return member_health(resident->member, reterr);
    }
    if (replica->set.member_count == 1 &&
        resident->station->node->identity->is_adrift) { /* NOD-6 */
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s': this disk has lost cluster metadata, so the log may have moved "
                       "to another node; see 'pyralog why'",
                       resident->partition->name);
    }
    if (resident_is_unconfirmed(resident) && kind != WIRE_FIND_OFFSET) { /* NOD-7 */
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s': waiting for the controller to confirm that this node still owns "
                       "the only replica; see 'pyralog why'",
                       resident->partition->name);
    }
    return PYR_OK;
}

/* Fail @request and return true if @resident cannot serve it. The error is NOT_LEADER, so that the
 * client tries another replica. Local reads and forced reconfiguration are always allowed. */
static bool stopped_refuse(struct resident *resident,
                           struct request *request,
                           const struct wire_message *message)
{
    struct pyr_error error;
    ASSERT(request->kind == message->kind);

    bool is_its_own = request->kind == WIRE_VOTERS_BURY ||
                      (request->kind == WIRE_FETCH && message->as.fetch.level == WIRE_LEVEL_LOCAL);
    if (is_its_own || stopped_why(resident, request->kind, &error) == PYR_OK) {
        return false;
    }
    (void)err_recode(&error, PYR_ERR_NOT_LEADER);
    request_refuse(resident->station, request, &error, (struct node_id){0});
    return true;
}

static void resident_begin(struct resident *resident,
                           struct request *request,
                           const struct wire_message *message)
{
    if (stopped_refuse(resident, request, message)) {
        return;
    }
    switch ((uint32_t)request->kind) {
    case WIRE_PRODUCE:
        request->as.produce.asked = message->as.produce;
        request->as.produce.batch = message->payload;
        produce_begin(resident, request);
        return;
    case WIRE_FETCH:
        request->as.fetch.asked = message->as.fetch;
        fetch_begin(resident, request);
        return;
    case WIRE_FIND_OFFSET:
        request->as.find = message->as.find_offset;
        find_begin(resident, request);
        return;
    case WIRE_RAISE_TOKEN:
        request->as.produce.asked =
            (struct wire_produce){.token = message->as.raise_token.token,
                                  .timeout_ms = message->as.raise_token.timeout_ms};
        control_begin(resident, request);
        return;
    case WIRE_LOG_TRIM:
        request->as.produce.asked =
            (struct wire_produce){.expected_end = message->as.log_trim.offset,
                                  .timeout_ms = message->as.log_trim.timeout_ms};
        control_begin(resident, request);
        return;
    case WIRE_LEADER_MOVE:
        leader_move(resident, request, message->as.leader_move.node);
        return;
    case WIRE_VOTERS_BURY:
        voters_bury(resident, request, &message->as.voters_bury);
        return;
    default:
        group_begin(resident, request);
        return;
    }
}

/* Return whether a client request would write to an internal log. A foreign or missing record would
 * permanently break its state machine on all replicas. */
static bool is_meddling(enum wire_kind kind, const struct resident *resident)
{
    ASSERT(resident->partition);

    return (kind == WIRE_PRODUCE || kind == WIRE_RAISE_TOKEN || kind == WIRE_LOG_TRIM) &&
           strncmp(resident->partition->name, "__", 2) == 0;
}

void request_begin(struct station *station,
                   struct request *request,
                   const struct wire_message *message)
{
    ASSERT(request->kind == message->kind);

    if (request->kind == WIRE_NODE_STATUS) { /* Also served during shutdown. */
        status_answer(station, request, message->as.node_status.subject);
        return;
    }
    const struct log_id *log = request_log(message);
    struct resident *resident = log ? resident_find(station, log) : NULL;
    struct pyr_error error = {0};
    if (station->is_stopping) {
        (void)err_set(&error, PYR_ERR_NOT_LEADER, "the node is stopping");
    } else if (log && !resident) {
        (void)err_set(&error, PYR_ERR_NOT_FOUND, "this node has no replica of that log");
    } else if (!log && !station->office) {
        (void)err_set(&error, PYR_ERR_INVALID, "%s must be sent to shard 0",
                      wire_kind_name(request->kind));
    } else if (resident && is_meddling(request->kind, resident)) {
        (void)err_set(&error, PYR_ERR_INVALID,
                      "log '%s' is internal and cannot be written by clients",
                      resident->partition->name);
    }
    if (error.code != PYR_OK) {
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    if (resident) {
        resident_begin(resident, request, message);
    } else {
        office_begin(station->office, request, message);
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

struct request *queue_pop(struct request_queue *queue)
{
    struct request *request = queue->first;

    queue->first = request->next;
    queue->last = queue->first ? queue->last : NULL;
    request->next = NULL;
    return request;
}

void queue_refuse(struct station *station,
                  struct request_queue *queue,
                  const struct pyr_error *error,
                  struct node_id leader)
{
    ASSERT(error->code != PYR_OK);

    while (queue->first) {
        request_refuse(station, queue_pop(queue), error, leader);
    }
}
