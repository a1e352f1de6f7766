/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the results of an operation into its response. The result of a struct message_op is
 * already the response's body, so it needs no code here.
 */
#include <string.h>

#include "protocol/native/request.h"
#include "wire/schema.h"

static_assert(PYR_ERROR_MESSAGE_MAX <= WIRE_MESSAGE_BYTES_MAX, "every error fits in a response");
static_assert(GROUP_MEMBERS_MAX * sizeof(struct wire_group_member) <= BROKER_ROWS_BYTES,
              "the members of a group fit the shard's buffer");

/* -- Partitions -- */

bool native_has_response(const struct native_request *request)
{
    enum status status = request->as.op.status;
    /* With acks=0, the producer gets no response if its batch succeeded or was rejected by the
     * log's own checks (producer limit, append condition, fencing). Other errors are sent. */
    bool was_checked = status == STATUS_OK || status == STATUS_TOO_MANY_PRODUCERS ||
                       status_error(status) == PYR_ERR_CONDITION || status == STATUS_TOKEN_FENCED;

    return request->kind != WIRE_PRODUCE || request->as.produce.acks != ACKS_NONE || !was_checked;
}

static struct wire_produce_response produce_out(const struct produce_op *produce)
{
    const struct op *op = &produce->op;

    if (op->status == STATUS_OK) {
        return (struct wire_produce_response){.epoch = produce->epoch,
                                              .offset = produce->offset.value,
                                              .offset_end = produce->offset_end.value,
                                              .replicas_in_memory = produce->replicas_in_memory,
                                              .replicas_durable = produce->replicas_durable,
                                              .is_old_duplicate = produce->is_old_duplicate};
    }
    /* The producer must know whether a failed batch used up its sequence numbers. A conditional
     * append that fails because the log does not end at the expected offset does use them up; an
     * out-of-order batch does not. To tell the producer which happened, `offset_end` is set for the
     * expected-offset error only, and is -1 for all other errors. */
    return (struct wire_produce_response){
        .offset = -1,
        .offset_end = op->status == STATUS_UNEXPECTED_END ? produce->bounds.committed.value : -1,
        .resume_position = op->status == STATUS_UNKNOWN_PRODUCER ? produce->resume_position : 0};
}

static struct wire_fetch_response fetch_out(const struct fetch_op *fetch)
{
    bool is_ok = fetch->op.status == STATUS_OK;
    bool is_limited = fetch->isolation != ISOLATION_UNCOMMITTED && fetch->stable.value >= 0;

    return (struct wire_fetch_response){
        .offset_start = fetch->bounds.start.value,
        .offset_committed = is_limited ? fetch->stable.value : fetch->bounds.committed.value,
        .offset_end = fetch->bounds.end.value,
        .offset_next = is_ok ? fetch->offset_next.value : 0,
        .has_diverged = fetch->has_diverged,
        .divergence = {fetch->divergence.epoch, fetch->divergence.offset.value},
        .cleaned_to = is_ok ? fetch->cleaned_to : 0};
}

/* -- Tables -- */

static struct wire_table_write_response table_write_out(const struct table_write_op *write)
{
    const struct produce_op *produce = &write->produce;
    bool is_unknown =
        produce->response.result == REPLICA_UNKNOWN && produce->op.status == STATUS_BUSY;

    return (struct wire_table_write_response){
        .sequence_next = write->is_final ? write->sequence_next : -1,
        .resume_position = is_unknown ? produce->resume_position : 0,
        .epoch = produce->epoch,
        .offset = produce->offset.value,
        .offset_end = produce->offset_end.value,
        .replicas_in_memory = produce->replicas_in_memory,
        .replicas_durable = produce->replicas_durable,
        .sum = write->sum};
}

/* -- Groups -- */

static uint8_t verdict_of(enum status status)
{
    static_assert(STATUS_GROUP_NOT_FOUND - STATUS_GROUP_PENDING ==
                      WIRE_VERDICT_NO_GROUP - WIRE_VERDICT_WAIT,
                  "each verdict has a status");
    if (status < STATUS_GROUP_PENDING || status > STATUS_GROUP_NOT_FOUND) {
        return WIRE_VERDICT_DONE;
    }
    return (uint8_t)(WIRE_VERDICT_WAIT + (status - STATUS_GROUP_PENDING));
}

static const struct wire_group_member *members_out(const struct group_op *group)
{
    struct wire_group_member *rows = (void *)group->op.origin->rows;
    bool shows_hosts = group->op.kind == OP_GROUP_DESCRIBE;

    for (uint32_t index = 0; index < group->member_count; index++) {
        const struct group_member_view *member = &group->members[index];
        rows[index] =
            (struct wire_group_member){.member = member->member,
                                       .instance = member->instance,
                                       .client = member->client,
                                       .host = shows_hosts ? member->host : (struct bytes){0},
                                       .metadata = member->metadata,
                                       .assignment = member->assignment};
    }
    return rows;
}

/* -- Responses -- */

/* Set @body to the result of @request, whose operation has succeeded. */
static void success_out(const struct native_request *request, union wire_any *body)
{
    const struct group_op *group = &request->as.group;

    switch ((uint32_t)request->as.op.kind) {
    case OP_RAISE_TOKEN:
    case OP_DELETE_RECORDS:
    case OP_REASSIGN:
        break;
    case OP_FIND_OFFSET:
        body->find_offset_response.offset = request->as.find.offset.value;
        body->find_offset_response.timestamp_ms = request->as.find.timestamp_ms;
        break;
    case OP_GROUP_JOIN:
        body->group_join_response = (struct wire_group_join_response){
            .generation = group->view.generation,
            .protocol = group->view.protocol,
            .group_leader = group->view.leader,
            .has_assignment = group->view.state == GROUP_STATE_STABLE,
            .members = members_out(group),
            .member_count = group->member_count};
        break;
    case OP_GROUP_DESCRIBE:
        body->group_describe_response =
            (struct wire_group_describe_response){.state = (uint8_t)group->view.state,
                                                  .kind = (uint8_t)group->view.kind,
                                                  .generation = group->view.generation,
                                                  .type = group->view.type,
                                                  .protocol = group->view.protocol,
                                                  .group_leader = group->view.leader,
                                                  .members = members_out(group),
                                                  .member_count = group->member_count};
        break;
    case OP_ACCESS_ALTER:
        body->access_response.metadata_end = request->as.topic.metadata_end;
        break;
    default:
        if (op_rules_of(&request->as.op)->is_forwardable) {
            memcpy(body->topic_response.topic.value, request->as.topic.args.topic.value,
                   TOPIC_ID_BYTES);
        } else {
            *body = request->as.message.result;
        }
        break;
    }
}

static void result_out(const struct native_request *request, struct wire_message *response)
{
    const struct op *op = &request->as.op;

    /* These three operations have results even when they fail. */
    if (op->kind == OP_PRODUCE) {
        response->as.produce_response = produce_out(&request->as.produce);
    } else if (op->kind == OP_FETCH) {
        response->as.fetch_response = fetch_out(&request->as.fetch);
        response->payload.count = request->as.fetch.bytes;
    } else if (op->kind == OP_TABLE_WRITE) {
        response->as.table_write_response = table_write_out(&request->as.table_write);
    } else if (op->status == STATUS_OK) {
        success_out(request, &response->as);
    }
    response->as.outcome.error = status_error(op->status);
    response->as.outcome.message = bytes_of_text(op->message);

    struct node_id *leader = op->leader.value != 0 ? wire_leader_hint(response) : nullptr;
    uint8_t *verdict =
        op->status != STATUS_OK ? wire_field_find(response, "verdict", WIRE_TYPE_U8) : nullptr;
    if (leader) {
        *leader = op->leader;
    }
    if (verdict) {
        *verdict = verdict_of(op->status);
    }
}

void native_encode(struct native_request *request, struct wire_message *response)
{
    struct op *op = &request->as.op;
    struct bytes_mut head = {request->head_space, sizeof request->head_space};
    struct pyr_error error;

    response->kind = (enum wire_kind)((int)request->kind + 1);
    response->version = request->version;
    response->correlation = request->correlation;
    if (wire_encode(response, head, &head.count, nullptr) == PYR_OK) {
        request->head = head;
        return;
    }
    if (wire_check_limits(response, &error) != PYR_OK) {
        err_wrap(&error, "the response is too large; request fewer items at a time");
        op->status = STATUS_TOO_LARGE;
        op_set_message(op, error.message);
        op->message = op->message ? op->message : status_text(op->status);
        return;
    }
    head.count = wire_head_bytes(response);
    head.data = io_alloc_raw(op->results.io, head.count, 1);
    if (!head.data) {
        op->status = STATUS_NO_MEMORY;
        op->message = status_text(op->status);
        return;
    }
    enum pyr_err err = wire_encode(response, head, &head.count, nullptr);
    ASSERT(err == PYR_OK);
    request->head = head;
}

void native_encode_result(struct native_request *request)
{
    /* If the results cannot be encoded, the operation fails, and the second attempt encodes that
     * error. */
    for (int attempt = 0; attempt < 2 && request->head.count == 0; attempt++) {
        struct wire_message response;
        memset(&response, 0, sizeof response); /* An initializer may skip most of a union. */
        response.kind = (enum wire_kind)((int)request->kind + 1);
        result_out(request, &response);
        native_encode(request, &response);
    }
}
