/* SPDX-License-Identifier: Apache-2.0 */
/*
 * JoinGroup, SyncGroup, Heartbeat and LeaveGroup: the requests of a group's members.
 */
#include "protocol/kafka/groups.h"

void kafka_store_group_error(struct kafka_call *, struct op *op, void *ctx)
{
    *(int16_t *)ctx = kafka_group_error(op);
}

/* -- JoinGroup -- */

static void on_joined(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_join_group_response *response = &call->response.join_group;
    const struct group_op *join = ctx;

    response->error_code = kafka_group_error(op);
    if (op->status == STATUS_OK || op->status == STATUS_GROUP_ID_RESERVED) {
        response->member_id = join->member;
    } else if (join->view.kind == GROUP_KIND_CONSUMER) { /* Kafka repeats no id in this case. */
        response->member_id = bytes_of_text("");
    }
    if (op->status != STATUS_OK) {
        return;
    }
    response->generation_id = join->view.generation;
    response->protocol_type = join->view.type;
    response->protocol_name = join->view.protocol;
    response->leader = join->view.leader;
    /* A static member that restarts as the group leader must not compute assignments, because the
     * other members keep theirs. Versions before 9 lack skip_assignment, so the response names a
     * different leader instead. */
    response->skip_assignment =
        join->view.state == GROUP_STATE_STABLE && bytes_equal(join->view.leader, join->member);
    if (response->skip_assignment && call->version < 9) {
        response->leader = join->instance;
        response->skip_assignment = false;
        return;
    }
    struct kafka_join_group_response_member *rows =
        KAFKA_ROWS(call, response, members, join->member_count);
    for (uint32_t index = 0; index < join->member_count; index++) {
        const struct group_member_view *member = &join->members[index];
        rows[index].member_id = member->member;
        rows[index].group_instance_id =
            member->instance.count ? member->instance : (struct bytes){0};
        rows[index].metadata = member->metadata;
    }
}

void kafka_handle_join_group(struct kafka_call *call)
{
    const struct kafka_join_group_request *request = &call->request.join_group;
    struct kafka_join_group_response *response = &call->response.join_group;
    struct group_op *join =
        kafka_group_op(call, OP_GROUP_JOIN, request->group_id, &response->error_code);

    response->member_id = request->member_id;
    if (!join) {
        return;
    }
    struct wire_group_protocol *protocols =
        KAFKA_NEW(call, struct wire_group_protocol, request->protocols_count);
    for (uint32_t index = 0; index < request->protocols_count; index++) {
        protocols[index] = (struct wire_group_protocol){request->protocols[index].name,
                                                        request->protocols[index].metadata};
    }
    join->op.has_no_timeout = true;
    join->member = request->member_id;
    join->instance = request->group_instance_id;
    join->only_reserves_id =
        join->member.count == 0 && join->instance.count == 0 && call->version >= 4;
    int32_t rebalance_ms = request->rebalance_timeout_ms;
    join->args.group_join = (struct wire_group_join){
        .is_new = join->member.count == 0,
        .client = call->client_id,
        .session_ms = (uint32_t)request->session_timeout_ms,
        .rebalance_ms = (uint32_t)(rebalance_ms < 0 ? request->session_timeout_ms : rebalance_ms),
        .type = request->protocol_type,
        .protocols = protocols,
        .protocol_count = request->protocols_count};
    kafka_submit(call, &join->op, on_joined, join);
}

/* -- SyncGroup -- */

static void on_synced(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_sync_group_response *response = &call->response.sync_group;
    const struct group_op *sync = ctx;

    response->error_code = kafka_group_error(op);
    if (op->status == STATUS_OK) {
        response->protocol_type = sync->type;
        response->protocol_name = sync->protocol;
        response->assignment = sync->result.group_sync_response.assignment;
    }
}

void kafka_handle_sync_group(struct kafka_call *call)
{
    const struct kafka_sync_group_request *request = &call->request.sync_group;
    int16_t *error = &call->response.sync_group.error_code;

    if (call->version >= 5 && (!request->protocol_type.data || !request->protocol_name.data)) {
        *error = KAFKA_INCONSISTENT_GROUP_PROTOCOL;
        return;
    }
    /* Only the group leader's assignments are used, but any request can wait here for long. */
    if (request->assignments_count > GROUP_MEMBERS_MAX) {
        *error = KAFKA_GROUP_MAX_SIZE_REACHED;
        return;
    }
    struct group_op *sync = kafka_group_op(call, OP_GROUP_SYNC, request->group_id, error);
    if (!sync) {
        return;
    }
    struct wire_group_assignment *rows =
        KAFKA_NEW(call, struct wire_group_assignment, request->assignments_count);
    for (uint32_t index = 0; index < request->assignments_count; index++) {
        rows[index] = (struct wire_group_assignment){request->assignments[index].member_id,
                                                     request->assignments[index].assignment};
    }
    sync->op.has_no_timeout = true;
    sync->member = request->member_id;
    sync->instance = request->group_instance_id;
    sync->generation = request->generation_id;
    if (call->version >= 5) {
        sync->type = request->protocol_type;
        sync->protocol = request->protocol_name;
    }
    sync->args.group_sync.shares = rows;
    sync->args.group_sync.share_count = request->assignments_count;
    kafka_submit(call, &sync->op, on_synced, sync);
}

/* -- Heartbeat and LeaveGroup -- */

void kafka_handle_heartbeat(struct kafka_call *call)
{
    const struct kafka_heartbeat_request *request = &call->request.heartbeat;
    int16_t *error = &call->response.heartbeat.error_code;
    struct group_op *heartbeat = kafka_group_op(call, OP_GROUP_HEARTBEAT, request->group_id, error);

    if (heartbeat) {
        heartbeat->member = request->member_id;
        heartbeat->instance = request->group_instance_id;
        heartbeat->generation = request->generation_id;
        kafka_submit(call, &heartbeat->op, kafka_store_group_error, error);
    }
}

/* Report @error for one member in a LeaveGroup response. An error that concerns the whole group
 * becomes the response's top-level error, and the per-member results are dropped. */
static void report_leave(struct kafka_call *call,
                         struct kafka_leave_group_response_member *row,
                         int16_t error)
{
    struct kafka_leave_group_response *response = &call->response.leave_group;

    row->error_code = error;
    if (error != KAFKA_NONE && error != KAFKA_UNKNOWN_MEMBER_ID &&
        error != KAFKA_FENCED_INSTANCE_ID) {
        response->error_code = error;
        response->members_count = 0;
    }
}

static void on_left(struct kafka_call *call, struct op *op, void *ctx)
{
    report_leave(call, ctx, kafka_group_error(op));
}

static void start_leave(struct kafka_call *call, uint32_t index)
{
    const struct kafka_leave_group_request *request = &call->request.leave_group;
    struct kafka_leave_group_response_member *row = &call->response.leave_group.members[index];
    int16_t error = KAFKA_NONE;
    struct group_op *leave = kafka_group_op(call, OP_GROUP_LEAVE, request->group_id, &error);

    if (!leave) {
        report_leave(call, row, error);
        return;
    }
    leave->member = row->member_id = request->members[index].member_id;
    leave->instance = row->group_instance_id = request->members[index].group_instance_id;
    kafka_submit(call, &leave->op, on_left, row);
}

void kafka_handle_leave_group(struct kafka_call *call)
{
    const struct kafka_leave_group_request *request = &call->request.leave_group;
    struct kafka_leave_group_response *response = &call->response.leave_group;

    if (call->version >= 3) {
        KAFKA_ROWS(call, response, members, request->members_count);
        for (uint32_t index = 0; index < request->members_count; index++) {
            start_leave(call, index);
        }
        return;
    }
    struct group_op *leave =
        kafka_group_op(call, OP_GROUP_LEAVE, request->group_id, &response->error_code);
    if (leave) {
        leave->member = request->member_id;
        kafka_submit(call, &leave->op, kafka_store_group_error, &response->error_code);
    }
}
