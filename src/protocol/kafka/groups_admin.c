/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DescribeGroups, DeleteGroups and ListGroups.
 */
#include "base/own_topics.h"
#include "protocol/kafka/groups.h"

struct bytes kafka_group_state_name(enum group_kind kind, enum group_state state)
{
    static const char *const names[] = {[GROUP_STATE_EMPTY] = "Empty",
                                        [GROUP_STATE_PREPARING_REBALANCE] = "PreparingRebalance",
                                        [GROUP_STATE_COMPLETING_REBALANCE] = "CompletingRebalance",
                                        [GROUP_STATE_STABLE] = "Stable"};
    static const char *const newer_names[] = {"Empty", "Assigning", "Reconciling", "Stable"};

    return bytes_of_text(kind == GROUP_KIND_CLASSIC ? names[state] : newer_names[state]);
}

struct bytes kafka_group_not_found(struct kafka_call *call, struct bytes group)
{
    return kafka_format(call, "Group %.*s not found.", (int)group.count, group.data);
}

/* -- DescribeGroups -- */

static void describe_failed(struct kafka_call *call,
                            struct kafka_describe_groups_response_group *result,
                            int16_t error)
{
    result->error_code = error;
    if (error == KAFKA_GROUP_ID_NOT_FOUND || error == KAFKA_INVALID_GROUP_ID) {
        result->error_code = call->version >= 6 ? KAFKA_GROUP_ID_NOT_FOUND : KAFKA_NONE;
        result->error_message = kafka_group_not_found(call, result->group_id);
        result->group_state = bytes_of_text("Dead");
    }
}

static void on_described(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_describe_groups_response_group *result = ctx;
    const struct group_op *describe = (const struct group_op *)op;

    if (op->status != STATUS_OK) {
        describe_failed(call, result, kafka_group_error(op));
        return;
    }
    if (describe->view.kind == GROUP_KIND_SHARE) {
        describe_failed(call, result, KAFKA_GROUP_ID_NOT_FOUND);
        service_release(op);
        return;
    }
    /* As in Kafka, report the group's assignment protocol and the members' metadata and assignments
     * only while the group is Stable. Unlike Kafka, show a KIP-848 group too, for older tools. */
    bool is_stable =
        describe->view.state == GROUP_STATE_STABLE || describe->view.kind != GROUP_KIND_CLASSIC;
    result->group_state = kafka_group_state_name(GROUP_KIND_CLASSIC, describe->view.state);
    result->protocol_type = kafka_copy(call, describe->view.type);
    if (is_stable) {
        result->protocol_data = kafka_copy(call, describe->view.protocol);
    }
    struct kafka_describe_groups_response_member *rows =
        KAFKA_ROWS(call, result, members, describe->member_count);
    for (uint32_t index = 0; index < describe->member_count; index++) {
        const struct group_member_view *member = &describe->members[index];
        rows[index].member_id = kafka_copy(call, member->member);
        rows[index].client_id = kafka_copy(call, member->client);
        rows[index].client_host =
            kafka_format(call, "/%.*s", (int)member->host.count, member->host.data);
        if (member->instance.count > 0) {
            rows[index].group_instance_id = kafka_copy(call, member->instance);
        }
        if (is_stable) {
            rows[index].member_metadata = kafka_copy(call, member->metadata);
            rows[index].member_assignment = kafka_copy(call, member->assignment);
        }
    }
    service_release(op);
}

void kafka_handle_describe_groups(struct kafka_call *call)
{
    const struct kafka_describe_groups_request *request = &call->request.describe_groups;

    KAFKA_ROWS(call, &call->response.describe_groups, groups, request->groups_count);
    for (uint32_t index = 0; index < request->groups_count; index++) {
        struct kafka_describe_groups_response_group *result =
            &call->response.describe_groups.groups[index];
        int16_t error = KAFKA_NONE;
        struct group_op *describe =
            kafka_group_op(call, OP_GROUP_DESCRIBE, request->groups[index], &error);

        result->group_id = request->groups[index];
        if (request->include_authorized_operations) {
            result->authorized_operations =
                (int32_t)session_operations(call->session, ACL_GROUP, result->group_id);
        }
        if (describe) {
            kafka_submit(call, &describe->op, on_described, result);
        } else {
            describe_failed(call, result, error);
        }
    }
}

/* -- DeleteGroups -- */

void kafka_handle_delete_groups(struct kafka_call *call)
{
    uint32_t count = call->request.delete_groups.groups_names_count;

    KAFKA_ROWS(call, &call->response.delete_groups, results, count);
    for (uint32_t index = 0; index < count; index++) {
        struct kafka_delete_groups_result *result = &call->response.delete_groups.results[index];

        result->group_id = call->request.delete_groups.groups_names[index];
        struct group_op *deletion =
            kafka_group_op(call, OP_GROUP_DELETE, result->group_id, &result->error_code);
        if (deletion) {
            kafka_submit(call, &deletion->op, kafka_store_group_error, &result->error_code);
        } else if (result->error_code == KAFKA_INVALID_GROUP_ID) {
            result->error_code = KAFKA_GROUP_ID_NOT_FOUND;
        }
    }
}

/* -- ListGroups. Each node lists the groups that it coordinates, and clients ask all nodes. -- */

/* One request for a page of groups. call->state points to the newest. */
struct page {
    struct group_op list;
    struct page *previous;
};

/* Compare @text with @name, which consists of ASCII letters, ignoring case. */
static bool is_same_name(struct bytes text, struct bytes name)
{
    bool is_same = text.count == name.count;

    for (size_t index = 0; index < name.count && is_same; index++) {
        is_same = ((text.data[index] ^ name.data[index]) & ~('a' - 'A')) == 0;
    }
    return is_same;
}

/* Return whether the filter of @count @names is empty or contains @name, ignoring case. */
static bool passes_filter(const struct bytes *names, uint32_t count, struct bytes name)
{
    bool is_found = count == 0;

    for (uint32_t index = 0; index < count && !is_found; index++) {
        is_found = is_same_name(names[index], name);
    }
    return is_found;
}

static struct page *page_create(struct kafka_call *call, struct log_id log, uint32_t shard_key)
{
    struct page *page = KAFKA_NEW(call, struct page, 1);

    page->list.op.kind = OP_GROUP_LIST;
    page->list.op.log = log;
    page->list.op.shard_key = shard_key;
    page->previous = call->state;
    call->state = page;
    return page;
}

static void on_page(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct wire_group_list_response *list =
        &((struct group_op *)ctx)->result.group_list_response;

    if (op->status == STATUS_OK && list->has_more) {
        struct page *page = page_create(call, op->log, op->shard_key);
        page->list.args.group_list.after = list->groups[list->group_count - 1].group;
        kafka_submit(call, &page->list.op, on_page, &page->list);
    } else if (op->status == STATUS_BUSY || op->status == STATUS_TIMEOUT ||
               op->status == STATUS_NO_MEMORY) {
        /* These failures are temporary, so make the client retry. Any other failure is ignored: it
         * means that this node does not coordinate the groups in this `__offsets` partition. */
        call->response.list_groups.error_code = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
    }
}

static void list_pages(struct kafka_call *call)
{
    const struct kafka_list_groups_request *request = &call->request.list_groups;
    struct kafka_list_groups_response *response = &call->response.list_groups;
    bool is_wanted[GROUP_KIND_SHARE + 1][GROUP_STATE_STABLE + 1];
    size_t count_max = 0;

    if (response->error_code != KAFKA_NONE) {
        return;
    }
    for (enum group_kind kind = 0; kind <= GROUP_KIND_SHARE; kind++) {
        for (enum group_state state = 0; state <= GROUP_STATE_STABLE; state++) {
            is_wanted[kind][state] =
                passes_filter(request->types_filter, request->types_filter_count,
                              group_kind_name(kind)) &&
                passes_filter(request->states_filter, request->states_filter_count,
                              kafka_group_state_name(kind, state));
        }
    }
    for (const struct page *page = call->state; page; page = page->previous) {
        count_max += page->list.result.group_list_response.group_count;
    }
    KAFKA_RESERVE(call, response, groups, count_max);
    for (const struct page *page = call->state; page; page = page->previous) {
        const struct wire_group_list_response *list = &page->list.result.group_list_response;
        for (uint32_t index = 0; index < list->group_count; index++) {
            const struct wire_group_row *group = &list->groups[index];
            bool is_empty = bytes_equal(group->group, bytes_of_text(KAFKA_EMPTY_GROUP));
            response->groups[response->groups_count] = (struct kafka_list_groups_response_group){
                is_empty ? bytes_of_text("") : group->group, group->type,
                kafka_group_state_name(group->kind, group->state), group_kind_name(group->kind)};
            response->groups_count += is_wanted[group->kind][group->state];
        }
    }
}

void kafka_handle_list_groups(struct kafka_call *call)
{
    const struct metadata_view *view = service_metadata(call->broker);
    const struct view_topic *topic = kafka_offsets_topic(view);

    if (!view_is_ready(view)) {
        call->response.list_groups.error_code = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
        return;
    }
    for (int32_t number = 0; topic && number < topic->topic.partition_count; number++) {
        const struct view_partition *partition = &topic->partitions[number];
        struct page *page = page_create(call, partition->log, partition->shard_key);
        kafka_submit(call, &page->list.op, on_page, &page->list);
    }
    kafka_then(call, list_pages);
}
