/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the results of an operation into its response. Arrays are built in the shard's `rows`
 * buffer, and encoded at once.
 */
#include <string.h>

#include "protocol/native/request.h"

ASSERT_STATIC(PYR_ERROR_MESSAGE_MAX <= WIRE_MESSAGE_BYTES_MAX, "every error fits in a response");
ASSERT_STATIC((WIRE_OFFSETS_MAX + 1) * sizeof(struct wire_group_offset) <= BROKER_ROWS_BYTES &&
                  WIRE_GROUPS_MAX * sizeof(struct wire_group_row) <= BROKER_ROWS_BYTES &&
                  GROUP_MEMBERS_MAX * sizeof(struct wire_group_member) <= BROKER_ROWS_BYTES,
              "the arrays of a response fit the buffer");

/* The fields with which most responses start. */
#define OUTCOME(op) .error = status_error((op)->status), .message = bytes_of_text((op)->message)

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
                                              .offset = produce->offset,
                                              .offset_end = produce->offset_end,
                                              .replicas_in_memory = produce->replicas_in_memory,
                                              .replicas_durable = produce->replicas_durable,
                                              .is_old_duplicate = produce->is_old_duplicate};
    }
    /* The producer must know whether a failed batch used up its sequence numbers. A conditional
     * append that fails because the log does not end at the expected offset does use them up; an
     * out-of-order batch does not. To tell the producer which happened, `offset_end` is set for the
     * expected-offset error only, and is -1 for all other errors. */
    return (struct wire_produce_response){
        OUTCOME(op), .leader = op->leader, .offset = -1,
        .offset_end = op->status == STATUS_UNEXPECTED_END ? produce->bounds.committed : -1,
        .resume_position = op->status == STATUS_UNKNOWN_PRODUCER ? produce->resume_position : 0};
}

static struct wire_fetch_response fetch_out(const struct fetch_op *fetch)
{
    bool is_ok = fetch->op.status == STATUS_OK;

    return (struct wire_fetch_response){
        OUTCOME(&fetch->op),
        .leader = fetch->op.leader,
        .offset_start = fetch->bounds.start,
        .offset_committed = fetch->bounds.committed,
        .offset_end = fetch->bounds.end,
        .offset_next = is_ok ? fetch->offset_next : 0,
        .has_diverged = fetch->has_diverged,
        .divergence = {fetch->divergence.epoch, fetch->divergence.offset},
        .cleaned_to = is_ok ? fetch->cleaned_to : 0};
}

/* -- Tables -- */

static struct wire_table_write_response table_write_out(const struct table_write_op *write)
{
    const struct produce_op *produce = &write->produce;
    bool is_unknown =
        produce->response.result == REPLICA_UNKNOWN && produce->op.status == STATUS_BUSY;

    return (struct wire_table_write_response){
        OUTCOME(&produce->op),
        .leader = produce->op.leader,
        .sequence_next = write->is_final ? write->sequence_next : -1,
        .resume_position = is_unknown ? produce->resume_position : 0,
        .epoch = produce->epoch,
        .offset = produce->offset,
        .offset_end = produce->offset_end,
        .replicas_in_memory = produce->replicas_in_memory,
        .replicas_durable = produce->replicas_durable,
        .sum = write->sum};
}

static void table_read_out(const struct native_request *request, struct wire_message *response)
{
    const struct table_read_op *read = &request->as.table_read;
    const struct op *op = &read->op;

    if (request->kind == WIRE_TABLE_STAT) {
        response->as.table_stat_response =
            op->status == STATUS_OK
                ? read->result.stat
                : (struct wire_table_stat_response){OUTCOME(op), .leader = op->leader};
    } else {
        response->as.table_entries =
            op->status == STATUS_OK
                ? read->result.entries
                : (struct wire_table_entries){OUTCOME(op), .leader = op->leader};
    }
}

/* -- Groups -- */

static uint8_t verdict_of(enum status status)
{
    static const uint8_t verdicts[STATUS_COUNT] = {
        [STATUS_GROUP_PENDING] = WIRE_VERDICT_WAIT,
        [STATUS_GROUP_REBALANCING] = WIRE_VERDICT_REJOIN,
        [STATUS_GROUP_UNKNOWN_MEMBER] = WIRE_VERDICT_NO_MEMBER,
        [STATUS_GROUP_STALE_GENERATION] = WIRE_VERDICT_OLD,
        [STATUS_GROUP_FENCED] = WIRE_VERDICT_FENCED,
        [STATUS_GROUP_NO_COMMON_PROTOCOL] = WIRE_VERDICT_PROTOCOL,
        [STATUS_GROUP_INVALID_TIMEOUT] = WIRE_VERDICT_SESSION,
        [STATUS_GROUP_FULL] = WIRE_VERDICT_FULL,
        [STATUS_GROUP_NOT_EMPTY] = WIRE_VERDICT_HAS_MEMBERS,
        [STATUS_GROUP_NOT_FOUND] = WIRE_VERDICT_NO_GROUP};
    return verdicts[status];
}

#define GROUP_OUTCOME(op) OUTCOME(op), .leader = (op)->leader, .verdict = verdict_of((op)->status)

static const struct wire_group_member *members_out(const struct group_op *group)
{
    struct wire_group_member *rows = (void *)group->op.origin->rows;

    for (uint32_t index = 0; index < group->member_count; index++) {
        const struct group_member_view *member = &group->members[index];
        rows[index] = (struct wire_group_member){.member = member->member,
                                                 .instance = member->instance,
                                                 .client = member->client,
                                                 .metadata = member->metadata,
                                                 .assignment = member->assignment};
    }
    return rows;
}

static const struct wire_group_offset *offsets_out(const struct group_op *group)
{
    struct wire_group_offset *rows = (void *)group->op.origin->rows;
    ASSERT(group->committed_count <= WIRE_OFFSETS_MAX + 1);

    for (uint32_t index = 0; index < group->committed_count; index++) {
        const struct group_offset *row = &group->committed[index];
        rows[index] = (struct wire_group_offset){.partition = (uint32_t)row->partition,
                                                 .offset = row->offset,
                                                 .epoch = row->epoch,
                                                 .metadata = row->metadata};
        memcpy(rows[index].topic.value, row->topic.value, TOPIC_ID_BYTES);
    }
    return rows;
}

static const struct wire_group_row *groups_out(const struct group_op *group)
{
    struct wire_group_row *rows = (void *)group->op.origin->rows;
    ASSERT(group->group_count <= WIRE_GROUPS_MAX);

    for (uint32_t index = 0; index < group->group_count; index++) {
        const struct group_summary *row = &group->groups[index];
        rows[index] = (struct wire_group_row){.group = row->group,
                                              .type = row->type,
                                              .state = (uint8_t)row->state,
                                              .members = row->member_count};
    }
    return rows;
}

static void group_out(const struct native_request *request, struct wire_message *response)
{
    static const struct group_op failed = {.op.status = STATUS_OK};
    const struct op *op = &request->as.op;
    /* A failed operation may have partial results. */
    struct group_op group = op->status == STATUS_OK ? request->as.group : failed;
    group.op.origin = op->origin;

    switch ((uint32_t)request->kind) {
    case WIRE_OFFSETS_COMMIT:
    case WIRE_OFFSETS_FETCH:
        response->as.offsets_response =
            (struct wire_offsets_response){GROUP_OUTCOME(op), .offsets = offsets_out(&group),
                                           .offset_count = group.committed_count};
        break;
    case WIRE_GROUP_JOIN:
        response->as.group_join_response = (struct wire_group_join_response){
            GROUP_OUTCOME(op),
            .generation = group.view.generation,
            .protocol = group.view.protocol,
            .group_leader = group.view.leader,
            .has_assignment = group.view.state == GROUP_STATE_STABLE,
            .members = members_out(&group),
            .member_count = group.member_count};
        break;
    case WIRE_GROUP_SYNC:
        response->as.group_sync_response =
            (struct wire_group_sync_response){GROUP_OUTCOME(op), .assignment = group.assignment};
        break;
    case WIRE_GROUP_LIST:
        response->as.group_list_response = (struct wire_group_list_response){
            OUTCOME(op), .leader = op->leader, .groups = groups_out(&group),
            .group_count = group.group_count, .has_more = group.has_more};
        break;
    case WIRE_GROUP_DESCRIBE:
        response->as.group_describe_response =
            (struct wire_group_describe_response){GROUP_OUTCOME(op),
                                                  .state = (uint8_t)group.view.state,
                                                  .generation = group.view.generation,
                                                  .type = group.view.type,
                                                  .protocol = group.view.protocol,
                                                  .group_leader = group.view.leader,
                                                  .members = members_out(&group),
                                                  .member_count = group.member_count};
        break;
    default:
        response->as.group_response = (struct wire_group_response){GROUP_OUTCOME(op)};
        break;
    }
}

/* -- Access control -- */

static void access_out(const struct native_request *request, struct wire_message *response)
{
    const struct op *op = &request->as.op;
    const struct access_list_op *list = &request->as.access_list;
    struct wire_access_response *body = &response->as.access_response;

    if (request->kind == WIRE_LOGIN) {
        response->as.login_response =
            (struct wire_login_response){OUTCOME(op), .reply = request->as.login.reply,
                                         .is_complete = request->as.login.is_complete};
        return;
    }
    *body = (struct wire_access_response){OUTCOME(op), .controller = op->leader};
    if (op->status == STATUS_OK && request->kind == WIRE_ACCESS_ALTER) {
        body->metadata_end = request->as.topic.metadata_end;
    } else if (op->status == STATUS_OK) {
        body->metadata_end = list->metadata_end;
        body->user = bytes_of_text(op->session->user ? op->session->user : "");
        body->cluster_operations = list->cluster_operations;
        body->rows = list->table.entries;
        body->row_count = list->table.count;
    }
}

/* -- Responses -- */

static struct wire_node_add_response node_add_out(const struct op *op)
{
    struct wire_node_add_response out = {OUTCOME(op), .controller = op->leader};
    if (op->status != STATUS_OK) { /* The client may have no permission to see the rest. */
        return out;
    }
    const struct access_control *access = op->origin->node->access;
    const struct metadata_view *view = service_metadata(op->origin);
    struct wire_peer *rows = (void *)op->origin->rows;

    for (; out.node_count < view->node_count; out.node_count++) {
        const struct cluster_node *node = &view->nodes[out.node_count];
        rows[out.node_count] = (struct wire_peer){node->id, 0, bytes_of_text(node->peer_address)};
    }
    out.nodes = rows;
    out.cluster_name = bytes_of_text(op->origin->node->cluster_name);
    if (access) {
        out.has_tls = access->has_tls;
        out.requires_cert = access->requires_cert;
        out.has_auth = access->is_enabled;
        out.has_admin_file = access->has_admin;
        out.super_users = bytes_of_text(access->super_users ? access->super_users : "");
    }
    return out;
}

static void result_out(const struct native_request *request, struct wire_message *response)
{
    const struct op *op = &request->as.op;
    bool is_ok = op->status == STATUS_OK;

    switch ((uint32_t)request->kind) {
    case WIRE_PRODUCE:
        response->as.produce_response = produce_out(&request->as.produce);
        break;
    case WIRE_FETCH:
        response->as.fetch_response = fetch_out(&request->as.fetch);
        response->payload.count = request->as.fetch.bytes;
        break;
    case WIRE_FIND_OFFSET:
        response->as.find_offset_response = (struct wire_find_offset_response){
            OUTCOME(op), .leader = op->leader, .offset = is_ok ? request->as.find.offset : -1,
            .timestamp_ms = is_ok ? request->as.find.timestamp_ms : 0};
        break;
    case WIRE_TABLE_READ:
    case WIRE_TABLE_SCAN:
    case WIRE_TABLE_STAT:
        table_read_out(request, response);
        break;
    case WIRE_TABLE_WRITE:
        response->as.table_write_response = table_write_out(&request->as.table_write);
        break;
    case WIRE_RAISE_TOKEN:
    case WIRE_LEADER_MOVE:
    case WIRE_FORCE_RECONFIGURE:
    case WIRE_LOG_TRIM:
        response->as.log_response = (struct wire_log_response){OUTCOME(op), .leader = op->leader};
        break;
    case WIRE_PRODUCER_ID:
        response->as.producer_id_response = (struct wire_producer_id_response){
            OUTCOME(op), .producer = is_ok ? request->as.producer_id.producer : -1,
            .epoch = is_ok ? request->as.producer_id.epoch : 0};
        break;
    case WIRE_METADATA: /* Only for failures; a successful response is already encoded. */
        response->as.metadata_response = (struct wire_metadata_response){OUTCOME(op)};
        break;
    case WIRE_NODE_STATUS:
        response->as.node_status_response =
            (struct wire_node_status_response){OUTCOME(op), .json = request->as.status.json};
        break;
    case WIRE_NODE_ADD:
        response->as.node_add_response = node_add_out(op);
        break;
    case WIRE_TOPIC_CREATE:
    case WIRE_TOPIC_ALTER:
    case WIRE_TOPIC_DELETE:
    case WIRE_TOPIC_RESTORE:
    case WIRE_PARTITION_MOVE:
    case WIRE_NODE_LEAVE:
        response->as.topic_response =
            (struct wire_topic_response){OUTCOME(op), .controller = op->leader};
        if (is_ok && request->kind <= WIRE_TOPIC_ALTER) {
            memcpy(response->as.topic_response.topic.value, request->as.topic.topic.value,
                   TOPIC_ID_BYTES);
        }
        break;
    default:
        (request->kind >= WIRE_LOGIN ? access_out : group_out)(request, response);
        break;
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
    if (wire_encode(response, head, &head.count, NULL) == PYR_OK) {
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
    enum pyr_err err = wire_encode(response, head, &head.count, NULL);
    ASSERT(err == PYR_OK);
    request->head = head;
}

void native_encode_result(struct native_request *request)
{
    /* If the results cannot be encoded, the operation fails, and the second attempt encodes that
     * error. */
    for (int attempt = 0; attempt < 2 && request->head.count == 0; attempt++) {
        struct wire_message response = {0};
        result_out(request, &response);
        native_encode(request, &response);
    }
}
