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
        return &message->as.group_call.log;
    default:
        ASSERT(message->kind < WIRE_GROUP_JOIN || message->kind > WIRE_GROUP_DELETE_ANSWER);
        return NULL;
    }
}

/* Return the error message for @verdict, or NULL if it is not an error. */
static const char *verdict_text(enum wire_verdict verdict)
{
    switch (verdict) {
    case WIRE_VERDICT_DONE:
    case WIRE_VERDICT_WAIT:
        return NULL;
    case WIRE_VERDICT_REJOIN:
        return "the group is rebalancing: rejoin";
    case WIRE_VERDICT_NO_MEMBER:
        return "the group has no such member";
    case WIRE_VERDICT_OLD:
        return "the group is in another generation";
    case WIRE_VERDICT_FENCED:
        return "fenced by another member with the same instance id";
    case WIRE_VERDICT_PROTOCOL:
        return "none of these protocols is supported by the group's members";
    case WIRE_VERDICT_SESSION:
        return "the session timeout is out of range";
    case WIRE_VERDICT_FULL:
        return "the group has reached its member or storage limit";
    case WIRE_VERDICT_HAS_MEMBERS:
        return "the group has members";
    case WIRE_VERDICT_NO_GROUP:
        return "there is no such group";
    }
    ASSERT(false);
    return NULL;
}

struct wire_message group_refusal(enum wire_kind kind,
                                  enum wire_verdict verdict,
                                  const struct pyr_error *error,
                                  struct node_id leader)
{
#define OUTCOME(row) \
    ((struct row){.error = err, .message = text, .leader = leader, .verdict = (uint8_t)verdict})
    struct wire_message answer = {.kind = (enum wire_kind)((int)kind + 1)};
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
        answer.as.offsets_answer = OUTCOME(wire_offsets_answer);
        break;
    case WIRE_GROUP_JOIN:
        answer.as.group_join_answer = OUTCOME(wire_group_join_answer);
        break;
    case WIRE_GROUP_SYNC:
        answer.as.group_sync_answer = OUTCOME(wire_group_sync_answer);
        break;
    case WIRE_GROUP_LIST:
        answer.as.group_list_answer =
            (struct wire_group_list_answer){.error = err, .message = text, .leader = leader};
        break;
    case WIRE_GROUP_DESCRIBE:
        answer.as.group_describe_answer = OUTCOME(wire_group_describe_answer);
        break;
    default:
        ASSERT(kind >= WIRE_GROUP_HEARTBEAT && kind <= WIRE_GROUP_DELETE);
        answer.as.group_answer = OUTCOME(wire_group_answer);
        break;
    }
    return answer;
#undef OUTCOME
}

void group_begin(struct resident *resident, struct request *request)
{
    struct groups *groups = resident->groups;
    struct pyr_error error;
    ASSERT(request->kind >= WIRE_OFFSETS_COMMIT);

    if (!groups) {
        (void)err_set(&error, PYR_ERR_INVALID, "log '%s' does not store consumer groups",
                      resident->partition->name);
        request_refuse(resident->station, request, &error, (struct node_id){0});
        return;
    }
    request->deadline_ns = request->since_ns + GROUP_ANSWER_NS;
    queue_push(&groups->held, request);
    resident_wake(resident);
}

/* -- Join and sync responses -- */

static void joined_fill(const struct groups *groups,
                        const struct wire_group_join *join,
                        struct wire_group_join_answer *body)
{
    const struct group *group = coordinator_find(groups->coordinator, join->group);
    struct wire_group_member *members =
        (struct wire_group_member *)(void *)groups->resident->station->rows;
    ASSERT(group);

    const struct group_view view = group_look(group);
    body->generation = view.generation;
    body->protocol = view.protocol;
    body->chief = view.chief;
    body->is_shared = view.state == GROUP_STATE_STABLE;
    if (bytes_equal(view.chief, join->member)) {
        group_members(group, members);
        body->members = members;
        body->member_count = view.member_count;
    }
}

static void synced_fill(const struct groups *groups,
                        const struct wire_group_sync *sync,
                        struct wire_group_sync_answer *body)
{
    const struct group *group = coordinator_find(groups->coordinator, sync->group);
    struct wire_group_member member = {0};
    ASSERT(group);

    bool is_found = group_member_find(group, sync->member, &member);
    ASSERT(is_found);
    body->assignment = member.assignment;
}

void group_answer(struct groups *groups, struct request *request)
{
    struct station *station = groups->resident->station;
    enum wire_verdict verdict = request->as.group.wait.verdict;
    const struct pyr_error none = {0};
    struct wire_message answer = group_refusal(request->kind, verdict, &none, (struct node_id){0});
    struct wire_message asked;
    bool is_member = request->kind == WIRE_GROUP_JOIN || request->kind == WIRE_GROUP_SYNC;
    if (is_member && verdict == WIRE_VERDICT_DONE) {
        bool is_read = station_decode(station, &request->frame, &asked);
        ASSERT(is_read); /* It was decoded successfully before. */
        if (request->kind == WIRE_GROUP_JOIN) {
            joined_fill(groups, &asked.as.group_join, &answer.as.group_join_answer);
        } else {
            synced_fill(groups, &asked.as.group_sync, &answer.as.group_sync_answer);
        }
    }
    request_answer(station, request, &answer);
}

/* -- Offsets -- */

/* Append @batch and respond to @request once it commits. Return false to retry. */
static bool append_for(struct groups *groups,
                       struct request *request,
                       const struct offsets_batch *batch)
{
    struct pyr_error error;
    ASSERT(request->as.group.wait.verdict == WIRE_VERDICT_DONE);

    if (batch->batch.count == 0) {
        group_answer(groups, request);
        return true;
    }
    enum pyr_err err = resident_append(groups->resident, batch->batch, batch->expected_end,
                                       &request->as.group.answer, &error);
    if (err == PYR_OK) {
        queue_push(&groups->committing, request);
    } else if (err != PYR_ERR_BUSY) {
        request_refuse(groups->resident->station, request, &error,
                       resident_leader(groups->resident));
    }
    return err != PYR_ERR_BUSY;
}

/* Store the offsets of a validated commit. Return false to retry. */
static bool offsets_keep(struct groups *groups,
                         struct request *request,
                         const struct wire_offsets *asked)
{
    struct station *station = groups->resident->station;
    struct group_offset *rows = (struct group_offset *)(void *)station->rows;
    size_t bytes = OFFSETS_BATCH_HEAD_BYTES;
    ASSERT(asked->offset_count * sizeof *rows <= STATION_ROWS_BYTES);

    for (uint32_t index = 0; index < asked->offset_count; index++) {
        const struct wire_group_offset *row = &asked->offsets[index];
        rows[index] = (struct group_offset){.partition = (int32_t)row->partition,
                                            .offset = row->offset,
                                            .metadata = row->metadata};
        memcpy(rows[index].topic.value, row->topic.value, TOPIC_ID_BYTES);
        bytes += OFFSETS_ROW_HEAD_BYTES + asked->group.count + row->metadata.count;
    }
    const struct group_commit commit = {.group = asked->group,
                                        .rows = rows,
                                        .row_count = asked->offset_count,
                                        .now_ms = partition_now_ms(groups->resident->partition)};
    struct offsets_batch batch = {0};
    struct pyr_error error;
    uint8_t *memory = io_alloc_raw(station->io, bytes, 1);
    enum pyr_err err = memory
                           ? offsets_commit(groups->offsets, &commit,
                                            (struct bytes_mut){memory, bytes}, &batch, &error)
                           : err_set(&error, PYR_ERR_NO_MEMORY, "out of memory committing offsets");
    bool is_taken = true;
    if (err == PYR_OK) {
        is_taken = append_for(groups, request, &batch);
    } else {
        request_refuse(station, request, &error, (struct node_id){0});
    }
    io_free(station->io, memory);
    return is_taken;
}

static void offset_put(struct wire_group_offset *rows,
                       uint32_t *count,
                       const struct group_offset *row)
{
    ASSERT(*count < WIRE_OFFSETS_MAX);

    struct wire_group_offset *place = &rows[(*count)++];
    *place = (struct wire_group_offset){.partition = (uint32_t)row->partition,
                                        .offset = row->offset,
                                        .metadata = row->metadata};
    memcpy(place->topic.value, row->topic.value, TOPIC_ID_BYTES);
}

/* Respond with the requested offsets (GRP-6). */
static void offsets_tell(struct groups *groups,
                         struct request *request,
                         const struct wire_offsets *asked)
{
    struct station *station = groups->resident->station;
    struct wire_group_offset *rows = (struct wire_group_offset *)(void *)station->rows;
    uint32_t count = 0;
    struct group_offset row = {.partition = -1};
    ASSERT(WIRE_OFFSETS_MAX * sizeof *rows <= STATION_ROWS_BYTES);

    while (asked->offset_count == 0 && count < WIRE_OFFSETS_MAX &&
           offsets_next(groups->offsets, asked->group, &row)) {
        offset_put(rows, &count, &row);
    }
    for (uint32_t index = 0; index < asked->offset_count; index++) {
        row = (struct group_offset){.partition = (int32_t)asked->offsets[index].partition};
        memcpy(row.topic.value, asked->offsets[index].topic.value, TOPIC_ID_BYTES);
        row.offset = offsets_find(groups->offsets, asked->group, &row) ? row.offset : -1;
        offset_put(rows, &count, &row);
    }
    struct wire_message answer = {.kind = WIRE_OFFSETS_FETCH_ANSWER,
                                  .version = request->version,
                                  .as.offsets_answer = {.offsets = rows, .offset_count = count}};
    if (wire_head_bytes(&answer) > FRAME_FIELDS_BYTES_MAX) {
        const struct pyr_error large = {
            .code = PYR_ERR_TOO_LARGE,
            .message =
                "the offset metadata is too large for one response: request fewer partitions"};
        request_refuse(station, request, &large, (struct node_id){0});
        return;
    }
    request_answer(station, request, &answer);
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
        const struct group_view view = group_look(group);
        row->type = view.type;
        row->state = (uint8_t)view.state;
        row->members = view.member_count;
    } else if (offsets_members(groups->offsets, name, &record) &&
               group_record_head(record, &head, NULL) == PYR_OK) {
        row->type = head.type;
        row->state = head.state;
        row->members = head.members; /* Zero unless loading the group ran out of memory. */
    }
}

/* Respond with the groups whose names sort after @after. */
static void groups_list(struct groups *groups, struct request *request, struct bytes after)
{
    struct wire_group_row *rows = (struct wire_group_row *)(void *)groups->resident->station->rows;
    struct wire_message answer = {.kind = WIRE_GROUP_LIST_ANSWER};
    struct wire_group_list_answer *body = &answer.as.group_list_answer;
    struct bytes name = after;
    ASSERT(WIRE_GROUPS_MAX * sizeof *rows <= STATION_ROWS_BYTES);

    while (body->group_count < WIRE_GROUPS_MAX && offsets_group_next(groups->offsets, &name)) {
        group_row_fill(groups, name, &rows[body->group_count++]);
    }
    body->groups = rows;
    body->has_more = body->group_count == WIRE_GROUPS_MAX;
    request_answer(groups->resident->station, request, &answer);
}

static void group_describe(struct groups *groups, struct request *request, struct bytes name)
{
    struct wire_group_member *members =
        (struct wire_group_member *)(void *)groups->resident->station->rows;
    const struct group *group = coordinator_find(groups->coordinator, name);
    struct group_offset row = {.partition = -1};
    struct group_record_head head = {0};
    struct bytes record;
    struct wire_message answer = {.kind = WIRE_GROUP_DESCRIBE_ANSWER};
    struct wire_group_describe_answer *body = &answer.as.group_describe_answer;
    ASSERT(GROUP_MEMBERS_MAX * sizeof *members <= STATION_ROWS_BYTES);

    if (group) {
        const struct group_view view = group_look(group);
        group_members(group, members);
        *body = (struct wire_group_describe_answer){.state = (uint8_t)view.state,
                                                    .generation = view.generation,
                                                    .type = view.type,
                                                    .protocol = view.protocol,
                                                    .chief = view.chief,
                                                    .members = members,
                                                    .member_count = view.member_count};
    } else if (offsets_members(groups->offsets, name, &record) &&
               group_record_head(record, &head, NULL) == PYR_OK) {
        *body =
            (struct wire_group_describe_answer){.generation = head.generation, .type = head.type};
    } else if (!offsets_next(groups->offsets, name, &row)) {
        request->as.group.wait.verdict = WIRE_VERDICT_NO_GROUP;
        group_answer(groups, request);
        return;
    }
    request_answer(groups->resident->station, request, &answer);
}

/* Delete the group @name. Return false to retry. */
static bool group_delete(struct groups *groups, struct request *request, struct bytes name)
{
    struct resident *resident = groups->resident;
    struct io *io = resident->station->io;
    const struct group *group = coordinator_find(groups->coordinator, name);
    struct group_wait *wait = &request->as.group.wait;
    ASSERT(request->kind == WIRE_GROUP_DELETE);

    if (group && group_look(group).member_count == 0) {
        return false; /* The last member just left, and the record is being written. */
    }
    if (group) {
        wait->verdict = WIRE_VERDICT_HAS_MEMBERS;
        group_answer(groups, request);
        return true;
    }
    struct pyr_error error;
    struct offsets_batch batch = {0};
    uint8_t *memory = io_alloc_raw(io, OFFSETS_BATCH_BYTES_MAX, 1);
    enum pyr_err err =
        memory ? offsets_forget(groups->offsets, name, partition_now_ms(resident->partition),
                                (struct bytes_mut){memory, OFFSETS_BATCH_BYTES_MAX}, &batch, &error)
               : err_set(&error, PYR_ERR_NO_MEMORY, "out of memory deleting a group");
    bool is_taken = true;
    wait->verdict = batch.batch.count > 0 ? WIRE_VERDICT_DONE : WIRE_VERDICT_NO_GROUP;
    if (err != PYR_OK) {
        request_refuse(resident->station, request, &error, (struct node_id){0});
    } else if (batch.batch.count == 0) {
        group_answer(groups, request);
    } else {
        is_taken = append_for(groups, request, &batch);
    }
    io_free(io, memory);
    return is_taken;
}

/* -- Dispatch; handlers return false to be retried -- */

/* Load group @name into the coordinator if it has a record. */
static void group_recall(struct groups *groups, struct bytes name)
{
    struct bytes record;
    struct pyr_error error;
    ASSERT(groups->epoch != 0);

    if (offsets_members(groups->offsets, name, &record) &&
        coordinator_load(groups->coordinator, name, record, groups->resident->station->now_ns,
                         &error) != PYR_OK) {
        station_tell(groups->resident->station, "group_lost", "%s", error.message);
    }
}

static bool join_take(struct groups *groups,
                      struct request *request,
                      const struct wire_group_join *join)
{
    struct group_wait *wait = &request->as.group.wait;
    uint64_t now_ns = groups->resident->station->now_ns;
    const struct group_joining joining = {.who = {.group = join->group,
                                                  .member = join->member,
                                                  .instance = join->instance,
                                                  .now_ns = now_ns},
                                          .is_new = join->is_new,
                                          .client = join->client,
                                          .session_ms = join->session_ms,
                                          .rebalance_ms = join->rebalance_ms,
                                          .type = join->type,
                                          .protocols = join->protocols,
                                          .protocol_count = join->protocol_count};
    ASSERT(request->kind == WIRE_GROUP_JOIN);

    if (join->is_new && offsets_is_full(groups->offsets)) {
        wait->verdict = WIRE_VERDICT_FULL;
        return true;
    }
    group_recall(groups, join->group); /* GRP-3 */
    return coordinator_join(groups->coordinator, &joining, wait);
}

static bool call_take(struct groups *groups,
                      struct request *request,
                      const struct wire_group_call *call)
{
    struct group_wait *wait = &request->as.group.wait;
    const struct group_caller who = {.group = call->group,
                                     .member = call->member,
                                     .instance = call->instance,
                                     .generation = call->generation,
                                     .now_ns = groups->resident->station->now_ns};
    ASSERT(request->kind == WIRE_GROUP_HEARTBEAT || request->kind == WIRE_GROUP_LEAVE);

    return request->kind == WIRE_GROUP_LEAVE
               ? coordinator_leave(groups->coordinator, &who, wait)
               : coordinator_heartbeat(groups->coordinator, &who, wait);
}

static bool member_take(struct groups *groups,
                        struct request *request,
                        const struct wire_message *message)
{
    uint64_t now_ns = groups->resident->station->now_ns;
    struct group_wait *wait = &request->as.group.wait;
    uint32_t wait_ms = 0;
    bool is_taken = false;
    ASSERT(request->kind == message->kind);

    if (message->kind == WIRE_GROUP_JOIN) {
        wait_ms = message->as.group_join.wait_ms;
        is_taken = join_take(groups, request, &message->as.group_join);
    } else if (message->kind == WIRE_GROUP_SYNC) {
        const struct wire_group_sync *sync = &message->as.group_sync;
        const struct group_caller who = {.group = sync->group,
                                         .member = sync->member,
                                         .instance = sync->instance,
                                         .generation = sync->generation,
                                         .now_ns = now_ns};
        wait_ms = sync->wait_ms;
        is_taken =
            coordinator_sync(groups->coordinator, &who, sync->shares, sync->share_count, wait);
    } else {
        is_taken = call_take(groups, request, &message->as.group_call);
    }
    if (is_taken && wait->verdict == WIRE_VERDICT_WAIT) {
        bool may_wait = !station_is_crowded(groups->resident->station);
        request->deadline_ns = request_until_ns(request, may_wait ? wait_ms : 0);
        groups_wait(groups, request);
    } else if (is_taken) {
        group_answer(groups, request);
    }
    return is_taken;
}

static bool commit_take(struct groups *groups,
                        struct request *request,
                        const struct wire_offsets *asked)
{
    const struct group_caller who = {.group = asked->group,
                                     .member = asked->member,
                                     .instance = asked->instance,
                                     .generation = asked->generation,
                                     .now_ns = groups->resident->station->now_ns};
    ASSERT(request->kind == WIRE_OFFSETS_COMMIT);

    if (!coordinator_commit(groups->coordinator, &who, &request->as.group.wait)) {
        return false;
    }
    if (request->as.group.wait.verdict != WIRE_VERDICT_DONE) {
        group_answer(groups, request);
        return true;
    }
    return offsets_keep(groups, request, asked);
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
        return message->as.group_call.group;
    }
}

bool group_take(struct groups *groups, struct request *request)
{
    struct station *station = groups->resident->station;
    struct wire_message message;
    struct pyr_error error;
    bool is_read = station_decode(station, &request->frame, &message);
    ASSERT(is_read); /* It was decoded successfully before. */

    if (message.kind == WIRE_GROUP_LIST) {
        groups_list(groups, request, message.as.group_list.after);
        return true;
    }
    struct bytes name = group_named(&message);
    if (offsets_group_check(name, &error) != PYR_OK) {
        request_refuse(station, request, &error, (struct node_id){0});
        return true;
    }
    switch ((uint32_t)message.kind) {
    case WIRE_OFFSETS_COMMIT:
        return commit_take(groups, request, &message.as.offsets);
    case WIRE_OFFSETS_FETCH:
        offsets_tell(groups, request, &message.as.offsets);
        return true;
    case WIRE_GROUP_DESCRIBE:
        group_describe(groups, request, name);
        return true;
    case WIRE_GROUP_DELETE:
        return group_delete(groups, request, name);
    default:
        return member_take(groups, request, &message);
    }
}
