/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles consumer group and offset requests. A request is decoded again on every attempt, because
 * it may wait for its group several times and only its frame is kept.
 */
#include <string.h>

#include "group/group_record.h"
#include "node/service/group_host.h"

/* -- Routing and errors -- */

const struct log_id *group_log(const struct wire_message *message)
{
    switch ((uint32_t)message->kind) {
    case WIRE_OFFSETS_COMMIT:
    case WIRE_OFFSETS_FETCH:
        return &message->as.offsets.log;
    case WIRE_GROUP_JOIN:
        return &message->as.group_join.log;
    case WIRE_GROUP_SYNC:
        return &message->as.group_sync.log;
    case WIRE_GROUP_LIST:
        return &message->as.group_list.log;
    case WIRE_GROUP_HEARTBEAT:
    case WIRE_GROUP_LEAVE:
    case WIRE_GROUP_DESCRIBE:
    case WIRE_GROUP_DELETE:
        return &message->as.group_request.log;
    default:
        ASSERT(message->kind < WIRE_GROUP_JOIN || message->kind > WIRE_GROUP_DELETE_RESPONSE);
        return NULL;
    }
}

/* Return the error message for @verdict, or NULL if it is not an error. */
static const char *verdict_text(enum group_result verdict)
{
    switch (verdict) {
    case GROUP_OK:
    case GROUP_PENDING:
        return NULL;
    case GROUP_REBALANCING:
        return "the group is rebalancing: rejoin";
    case GROUP_UNKNOWN_MEMBER:
        return "the group has no such member";
    case GROUP_STALE_GENERATION:
        return "the request's generation is not the group's current one: rejoin";
    case GROUP_FENCED:
        return "fenced by another member with the same instance id";
    case GROUP_NO_COMMON_PROTOCOL:
        return "none of these protocols is supported by the group's members";
    case GROUP_INVALID_TIMEOUT:
        return "the session timeout is out of range";
    case GROUP_FULL:
        return "the group has reached its member or storage limit";
    case GROUP_NOT_EMPTY:
        return "the group has members";
    case GROUP_NOT_FOUND:
        return "there is no such group";
    }
    ASSERT(false);
    return NULL;
}

struct wire_message group_make_response(enum wire_kind kind,
                                        enum group_result verdict,
                                        const struct pyr_error *error,
                                        struct node_id leader)
{
#define OUTCOME(row) \
    ((struct row){.error = err, .message = text, .leader = leader, .verdict = (uint8_t)verdict})
    struct wire_message response = {.kind = (enum wire_kind)((int)kind + 1)};
    const char *why = verdict_text(verdict);
    enum pyr_err err = why ? PYR_ERR_CONDITION : PYR_OK;
    struct bytes text = why ? string_bytes(why) : (struct bytes){0};
    if (error->code != PYR_OK) {
        err = error->code;
        text = string_bytes(error->message);
    }
    switch ((uint32_t)kind) {
    case WIRE_OFFSETS_COMMIT:
    case WIRE_OFFSETS_FETCH:
        response.as.offsets_response = OUTCOME(wire_offsets_response);
        break;
    case WIRE_GROUP_JOIN:
        response.as.group_join_response = OUTCOME(wire_group_join_response);
        break;
    case WIRE_GROUP_SYNC:
        response.as.group_sync_response = OUTCOME(wire_group_sync_response);
        break;
    case WIRE_GROUP_LIST:
        response.as.group_list_response =
            (struct wire_group_list_response){.error = err, .message = text, .leader = leader};
        break;
    case WIRE_GROUP_DESCRIBE:
        response.as.group_describe_response = OUTCOME(wire_group_describe_response);
        break;
    default:
        ASSERT(kind >= WIRE_GROUP_HEARTBEAT && kind <= WIRE_GROUP_DELETE);
        response.as.group_response = OUTCOME(wire_group_response);
        break;
    }
    return response;
#undef OUTCOME
}

void group_enqueue(struct hosted_partition *hosted, struct request *request)
{
    struct groups *groups = hosted->groups;
    struct pyr_error error;

    if (!groups) {
        (void)err_set(&error, PYR_ERR_INVALID, "log '%s' does not store consumer groups",
                      hosted->partition->name);
        request_fail(hosted->broker, request, &error, (struct node_id){0});
        return;
    }
    request->deadline_ns = request->since_ns + GROUP_RESPONSE_NS;
    queue_push(&groups->queued, request);
    hosted_wake(hosted);
}

/* -- Join and sync responses -- */

/* Return the members of @group in the shard's scratch space. */
static const struct wire_group_member *members_to_wire(struct broker_shard *broker,
                                                       const struct group *group)
{
    struct wire_group_member *rows = (struct wire_group_member *)(void *)broker->rows;
    struct group_member_view *views = (struct group_member_view *)(void *)&rows[GROUP_MEMBERS_MAX];

    group_members(group, views);
    for (uint32_t index = 0; index < group_get_description(group).member_count; index++) {
        rows[index] = (struct wire_group_member){.member = views[index].member,
                                                 .instance = views[index].instance,
                                                 .client = views[index].client,
                                                 .metadata = views[index].metadata,
                                                 .assignment = views[index].assignment};
    }
    return rows;
}

static void fill_join_response(const struct groups *groups,
                               const struct wire_group_join *join,
                               struct wire_group_join_response *body)
{
    const struct group *group = coordinator_find(groups->coordinator, join->group);
    ASSERT(group);

    const struct group_view view = group_get_description(group);
    body->generation = view.generation;
    body->protocol = view.protocol;
    body->group_leader = view.leader;
    body->has_assignment = view.state == GROUP_STATE_STABLE;
    if (bytes_equal(view.leader, join->member)) {
        body->members = members_to_wire(groups->hosted->broker, group);
        body->member_count = view.member_count;
    }
}

static void fill_sync_response(const struct groups *groups,
                               const struct wire_group_sync *sync,
                               struct wire_group_sync_response *body)
{
    const struct group *group = coordinator_find(groups->coordinator, sync->group);
    struct group_member_view member = {0};
    ASSERT(group);

    bool is_found = group_member_find(group, sync->member, &member);
    ASSERT(is_found);
    body->assignment = member.assignment;
}

void group_respond(struct groups *groups, struct request *request)
{
    struct broker_shard *broker = groups->hosted->broker;
    enum group_result verdict = request->as.group.wait.result;
    const struct pyr_error none = {0};
    struct wire_message response =
        group_make_response(request->kind, verdict, &none, (struct node_id){0});
    struct wire_message args;
    bool is_member = request->kind == WIRE_GROUP_JOIN || request->kind == WIRE_GROUP_SYNC;
    if (is_member && verdict == GROUP_OK) {
        bool is_read = broker_decode(broker, &request->frame, &args);
        ASSERT(is_read); /* Cannot fail: the frame was decoded successfully when it arrived. */
        if (request->kind == WIRE_GROUP_JOIN) {
            fill_join_response(groups, &args.as.group_join, &response.as.group_join_response);
        } else {
            fill_sync_response(groups, &args.as.group_sync, &response.as.group_sync_response);
        }
    }
    request_respond(broker, request, &response);
}

/* -- Offsets -- */

/* Append @batch and respond to @request once the batch commits. Return false if the log is busy and
 * the caller must retry. */
static bool append_for(struct groups *groups,
                       struct request *request,
                       const struct offsets_batch *batch)
{
    struct pyr_error error;
    ASSERT(request->as.group.wait.result == GROUP_OK);

    if (batch->batch.count == 0) {
        group_respond(groups, request);
        return true;
    }
    enum pyr_err err = hosted_append(groups->hosted, batch->batch, batch->expected_end,
                                     &request->as.group.response, &error);
    if (err == PYR_OK) {
        queue_push(&groups->committing, request);
    } else if (err != PYR_ERR_BUSY) {
        request_fail(groups->hosted->broker, request, &error, hosted_leader(groups->hosted));
    }
    return err != PYR_ERR_BUSY;
}

/* Append the consumer offsets of a validated offset commit request to the log. Return false if the
 * caller must retry. */
static bool store_offsets(struct groups *groups,
                          struct request *request,
                          const struct wire_offsets *args)
{
    struct broker_shard *broker = groups->hosted->broker;
    struct group_offset *rows = (struct group_offset *)(void *)broker->rows;
    size_t bytes = OFFSETS_BATCH_HEAD_BYTES;
    ASSERT(args->offset_count * sizeof *rows <= BROKER_ROWS_BYTES);

    for (uint32_t index = 0; index < args->offset_count; index++) {
        const struct wire_group_offset *row = &args->offsets[index];
        rows[index] = (struct group_offset){.partition = (int32_t)row->partition,
                                            .offset = row->offset,
                                            .epoch = row->epoch,
                                            .metadata = row->metadata};
        memcpy(rows[index].topic.value, row->topic.value, TOPIC_ID_BYTES);
        bytes += OFFSETS_ROW_HEAD_BYTES + args->group.count + row->metadata.count;
    }
    const struct group_commit commit = {.group = args->group,
                                        .rows = rows,
                                        .row_count = args->offset_count,
                                        .now_ms = partition_now_ms(groups->hosted->partition)};
    struct offsets_batch batch = {0};
    struct pyr_error error;
    uint8_t *memory = io_alloc_raw(broker->io, bytes, 1);
    enum pyr_err err = memory
                           ? offsets_commit(groups->offsets, &commit,
                                            (struct bytes_mut){memory, bytes}, &batch, &error)
                           : err_set(&error, PYR_ERR_NO_MEMORY, "out of memory committing offsets");
    bool is_handled = true;
    if (err == PYR_OK) {
        is_handled = append_for(groups, request, &batch);
    } else {
        request_fail(broker, request, &error, (struct node_id){0});
    }
    io_free(broker->io, memory);
    return is_handled;
}

static void offset_put(struct wire_group_offset *rows,
                       uint32_t *count,
                       const struct group_offset *row)
{
    ASSERT(*count < WIRE_OFFSETS_MAX);

    struct wire_group_offset *place = &rows[(*count)++];
    *place = (struct wire_group_offset){.partition = (uint32_t)row->partition,
                                        .offset = row->offset,
                                        .epoch = row->epoch,
                                        .metadata = row->metadata};
    memcpy(place->topic.value, row->topic.value, TOPIC_ID_BYTES);
}

/* Respond with the requested offsets (GRP-6). */
static void handle_offsets_fetch(struct groups *groups,
                                 struct request *request,
                                 const struct wire_offsets *args)
{
    struct broker_shard *broker = groups->hosted->broker;
    struct wire_group_offset *rows = (struct wire_group_offset *)(void *)broker->rows;
    uint32_t count = 0;
    struct group_offset row = {.partition = -1};
    ASSERT(WIRE_OFFSETS_MAX * sizeof *rows <= BROKER_ROWS_BYTES);

    while (args->offset_count == 0 && count < WIRE_OFFSETS_MAX &&
           offsets_next(groups->offsets, args->group, &row)) {
        offset_put(rows, &count, &row);
    }
    for (uint32_t index = 0; index < args->offset_count; index++) {
        row = (struct group_offset){.partition = (int32_t)args->offsets[index].partition};
        memcpy(row.topic.value, args->offsets[index].topic.value, TOPIC_ID_BYTES);
        row.offset = offsets_find(groups->offsets, args->group, &row) ? row.offset : -1;
        offset_put(rows, &count, &row);
    }
    struct wire_message response = {
        .kind = WIRE_OFFSETS_FETCH_RESPONSE,
        .as.offsets_response = {.offsets = rows, .offset_count = count}};
    request_respond(broker, request, &response);
}

/* -- Listing, describing and deleting -- */

static void group_row_fill(const struct groups *groups,
                           struct bytes name,
                           struct wire_group_row *row)
{
    const struct group *group = coordinator_find(groups->coordinator, name);
    struct bytes record;
    struct group_record_head head = {0};
    *row = (struct wire_group_row){.group = name};
    if (group) {
        const struct group_view view = group_get_description(group);
        row->type = view.type;
        row->state = (uint8_t)view.state;
        row->members = view.member_count;
    } else if (offsets_members(groups->offsets, name, &record) &&
               group_record_head(record, &head, NULL) == PYR_OK) {
        row->type = head.type;
        row->state = head.state;
        /* The stored member count is normally 0 here: a group with members would be loaded in the
         * coordinator, unless memory ran out. */
        row->members = head.members;
    }
}

/* Respond with the groups whose names sort after @after. */
static void groups_list(struct groups *groups, struct request *request, struct bytes after)
{
    struct wire_group_row *rows = (struct wire_group_row *)(void *)groups->hosted->broker->rows;
    struct wire_message response = {.kind = WIRE_GROUP_LIST_RESPONSE};
    struct wire_group_list_response *body = &response.as.group_list_response;
    struct bytes name = after;
    ASSERT(WIRE_GROUPS_MAX * sizeof *rows <= BROKER_ROWS_BYTES);

    while (body->group_count < WIRE_GROUPS_MAX && offsets_group_next(groups->offsets, &name)) {
        group_row_fill(groups, name, &rows[body->group_count++]);
    }
    body->groups = rows;
    body->has_more = body->group_count == WIRE_GROUPS_MAX;
    request_respond(groups->hosted->broker, request, &response);
}

static void group_describe(struct groups *groups, struct request *request, struct bytes name)
{
    const struct group *group = coordinator_find(groups->coordinator, name);
    struct group_offset row = {.partition = -1};
    struct group_record_head head = {0};
    struct bytes record;
    struct wire_message response = {.kind = WIRE_GROUP_DESCRIBE_RESPONSE};
    struct wire_group_describe_response *body = &response.as.group_describe_response;

    if (group) {
        const struct group_view view = group_get_description(group);
        const struct wire_group_member *members = members_to_wire(groups->hosted->broker, group);
        *body = (struct wire_group_describe_response){.state = (uint8_t)view.state,
                                                      .generation = view.generation,
                                                      .type = view.type,
                                                      .protocol = view.protocol,
                                                      .group_leader = view.leader,
                                                      .members = members,
                                                      .member_count = view.member_count};
    } else if (offsets_members(groups->offsets, name, &record) &&
               group_record_head(record, &head, NULL) == PYR_OK) {
        *body =
            (struct wire_group_describe_response){.generation = head.generation, .type = head.type};
    } else if (!offsets_next(groups->offsets, name, &row)) {
        request->as.group.wait.result = GROUP_NOT_FOUND;
        group_respond(groups, request);
        return;
    }
    request_respond(groups->hosted->broker, request, &response);
}

/* Handle @request to delete the consumer group @name. Return false if the caller must retry
 * later. */
static bool group_delete(struct groups *groups, struct request *request, struct bytes name)
{
    struct hosted_partition *hosted = groups->hosted;
    struct io *io = hosted->broker->io;
    const struct group *group = coordinator_find(groups->coordinator, name);
    struct group_wait *wait = &request->as.group.wait;

    if (group && group_get_description(group).member_count == 0) {
        /* Retry later: the last member just left, and the group's record is being written. */
        return false;
    }
    if (group) {
        wait->result = GROUP_NOT_EMPTY;
        group_respond(groups, request);
        return true;
    }
    struct pyr_error error;
    struct offsets_batch batch = {0};
    uint8_t *memory = io_alloc_raw(io, OFFSETS_BATCH_BYTES_MAX, 1);
    enum pyr_err err =
        memory ? offsets_delete_group(groups->offsets, name, partition_now_ms(hosted->partition),
                                      (struct bytes_mut){memory, OFFSETS_BATCH_BYTES_MAX}, &batch,
                                      &error)
               : err_set(&error, PYR_ERR_NO_MEMORY, "out of memory deleting a group");
    bool is_handled = true;
    wait->result = batch.batch.count > 0 ? GROUP_OK : GROUP_NOT_FOUND;
    if (err != PYR_OK) {
        request_fail(hosted->broker, request, &error, (struct node_id){0});
    } else if (batch.batch.count == 0) {
        group_respond(groups, request);
    } else {
        is_handled = append_for(groups, request, &batch);
    }
    io_free(io, memory);
    return is_handled;
}

/* -- Request dispatch; a handler returns false to retry the request later -- */

/* Load group @name into the coordinator if `__offsets` holds a membership record for it. */
static void load_group(struct groups *groups, struct bytes name)
{
    struct bytes record;
    struct pyr_error error;

    if (offsets_members(groups->offsets, name, &record) &&
        coordinator_load(groups->coordinator, name, record, groups->hosted->broker->now_ns,
                         &error) != PYR_OK) {
        broker_log(groups->hosted->broker, "group_lost", "%s", error.message);
    }
}

static bool handle_join(struct groups *groups,
                        struct request *request,
                        const struct wire_group_join *join)
{
    struct group_wait *wait = &request->as.group.wait;
    uint64_t now_ns = groups->hosted->broker->now_ns;
    struct group_protocol protocols[GROUP_PROTOCOLS_MAX];
    for (uint32_t index = 0; index < join->protocol_count; index++) {
        protocols[index] =
            (struct group_protocol){join->protocols[index].name, join->protocols[index].metadata};
    }
    const struct group_join_request joining = {.caller = {.group = join->group,
                                                          .member = join->member,
                                                          .instance = join->instance,
                                                          .now_ns = now_ns},
                                               .is_new = join->is_new,
                                               .client = join->client,
                                               .session_ms = join->session_ms,
                                               .rebalance_ms = join->rebalance_ms,
                                               .type = join->type,
                                               .protocols = protocols,
                                               .protocol_count = join->protocol_count};

    if (join->is_new && offsets_is_full(groups->offsets)) {
        wait->result = GROUP_FULL;
        return true;
    }
    load_group(groups, join->group); /* GRP-3 */
    return coordinator_join(groups->coordinator, &joining, wait);
}

static bool handle_heartbeat_or_leave(struct groups *groups,
                                      struct request *request,
                                      const struct wire_group_request *call)
{
    struct group_wait *wait = &request->as.group.wait;
    const struct group_caller caller = {.group = call->group,
                                        .member = call->member,
                                        .instance = call->instance,
                                        .generation = call->generation,
                                        .now_ns = groups->hosted->broker->now_ns};

    return request->kind == WIRE_GROUP_LEAVE
               ? coordinator_leave(groups->coordinator, &caller, wait)
               : coordinator_heartbeat(groups->coordinator, &caller, wait);
}

static bool handle_member_request(struct groups *groups,
                                  struct request *request,
                                  const struct wire_message *message)
{
    uint64_t now_ns = groups->hosted->broker->now_ns;
    struct group_wait *wait = &request->as.group.wait;
    uint32_t wait_ms = 0;
    bool is_handled = false;

    if (message->kind == WIRE_GROUP_JOIN) {
        wait_ms = message->as.group_join.wait_ms;
        is_handled = handle_join(groups, request, &message->as.group_join);
    } else if (message->kind == WIRE_GROUP_SYNC) {
        const struct wire_group_sync *sync = &message->as.group_sync;
        const struct group_caller caller = {.group = sync->group,
                                            .member = sync->member,
                                            .instance = sync->instance,
                                            .generation = sync->generation,
                                            .now_ns = now_ns};
        struct group_assignment *rows =
            (struct group_assignment *)(void *)groups->hosted->broker->rows;
        for (uint32_t index = 0; index < sync->share_count; index++) {
            rows[index] = (struct group_assignment){sync->shares[index].member,
                                                    sync->shares[index].assignment};
        }
        wait_ms = sync->wait_ms;
        is_handled = coordinator_sync(groups->coordinator, &caller, rows, sync->share_count, wait);
    } else {
        is_handled = handle_heartbeat_or_leave(groups, request, &message->as.group_request);
    }
    if (is_handled && wait->result == GROUP_PENDING) {
        bool may_wait = !broker_is_overloaded(groups->hosted->broker);
        request->deadline_ns = request_until_ns(request, may_wait ? wait_ms : 0);
        groups_wait(groups, request);
    } else if (is_handled) {
        group_respond(groups, request);
    }
    return is_handled;
}

static bool handle_offsets_commit(struct groups *groups,
                                  struct request *request,
                                  const struct wire_offsets *args)
{
    const struct group_caller caller = {.group = args->group,
                                        .member = args->member,
                                        .instance = args->instance,
                                        .generation = args->generation,
                                        .now_ns = groups->hosted->broker->now_ns};

    if (!coordinator_validate_commit(groups->coordinator, &caller, &request->as.group.wait)) {
        return false;
    }
    if (request->as.group.wait.result != GROUP_OK) {
        group_respond(groups, request);
        return true;
    }
    return store_offsets(groups, request, args);
}

static struct bytes group_named(const struct wire_message *message)
{
    switch ((uint32_t)message->kind) {
    case WIRE_OFFSETS_COMMIT:
    case WIRE_OFFSETS_FETCH:
        return message->as.offsets.group;
    case WIRE_GROUP_JOIN:
        return message->as.group_join.group;
    case WIRE_GROUP_SYNC:
        return message->as.group_sync.group;
    default:
        ASSERT(message->kind >= WIRE_GROUP_HEARTBEAT);
        return message->as.group_request.group;
    }
}

bool group_process(struct groups *groups, struct request *request)
{
    struct broker_shard *broker = groups->hosted->broker;
    struct wire_message message;
    struct pyr_error error;
    bool is_read = broker_decode(broker, &request->frame, &message);
    ASSERT(is_read); /* Cannot fail: the frame was decoded successfully when it arrived. */

    if (message.kind == WIRE_GROUP_LIST) {
        groups_list(groups, request, message.as.group_list.after);
        return true;
    }
    struct bytes name = group_named(&message);
    if (offsets_group_check(name, &error) != PYR_OK) {
        request_fail(broker, request, &error, (struct node_id){0});
        return true;
    }
    switch ((uint32_t)message.kind) {
    case WIRE_OFFSETS_COMMIT:
        return handle_offsets_commit(groups, request, &message.as.offsets);
    case WIRE_OFFSETS_FETCH:
        handle_offsets_fetch(groups, request, &message.as.offsets);
        return true;
    case WIRE_GROUP_DESCRIBE:
        group_describe(groups, request, name);
        return true;
    case WIRE_GROUP_DELETE:
        return group_delete(groups, request, name);
    default:
        return handle_member_request(groups, request, &message);
    }
}
