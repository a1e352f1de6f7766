/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Binds consumer groups to the node: their operations, permissions and state.
 */
#include "group/host/coordinator.h"
#include "node/service/metadata_view.h"

/* -- Permissions -- */

struct bytes group_op_name(const struct op *op)
{
    return ((const struct group_op *)op)->group;
}

/* An unknown topic has no name that
 * an ACL could match, but its offsets tell nothing about any record, and cannot be committed. */
enum status group_authorize_offsets(const struct op *op,
                                    struct acl_action action,
                                    struct pyr_error *reterr)
{
    const struct wire_offsets *args = &((const struct group_op *)op)->args.offsets;
    enum acl_operation operation = action.operation == ACL_DESCRIBE ? ACL_DESCRIBE : ACL_READ;
    enum status status = op_check_acl(op, action, reterr);

    for (uint32_t index = 0; index < args->offset_count && status == STATUS_OK; index++) {
        const struct topic_id *id = &args->offsets[index].topic;
        const struct view_topic *topic = view_topic_by_id(service_metadata(op->origin), id);
        if (topic && (index == 0 || !topic_id_equal(id, &args->offsets[index - 1].topic))) {
            status =
                op_check_acl(op, (struct acl_action){operation, ACL_TOPIC, topic->name}, reterr);
        }
    }
    return status;
}

static enum status authorize_commit(const struct op *op,
                                    struct acl_action action,
                                    struct pyr_error *reterr)
{
    enum status status = op_check_txn_id(op, ((const struct group_op *)op)->txn.id, reterr);

    return status == STATUS_OK ? group_authorize_offsets(op, action, reterr) : status;
}

/* -- Operations -- */

static void start_group_op(struct hosted_partition *hosted, struct op *op)
{
    static group_process_fn *const processors[OP_KIND_COUNT] = {
        [OP_OFFSETS_COMMIT] = groups_commit_offsets,
        [OP_OFFSETS_FETCH] = groups_fetch_offsets,
        [OP_OFFSETS_DELETE] = groups_delete_offsets,
        [OP_GROUP_JOIN] = groups_serve_member,
        [OP_GROUP_SYNC] = groups_serve_member,
        [OP_GROUP_HEARTBEAT] = groups_serve_member,
        [OP_GROUP_LEAVE] = groups_serve_member,
        [OP_MEMBER_HEARTBEAT] = members_heartbeat,
        [OP_GROUP_LIST] = groups_list,
        [OP_GROUP_DESCRIBE] = groups_describe,
        [OP_GROUP_DELETE] = groups_delete,
    };
    ASSERT(processors[op->kind]);

    group_enqueue(hosted, op, processors[op->kind]);
}

#define ON_COORDINATOR .start_on = start_group_op, .resource_name = group_op_name

static const struct op_handler group_handlers[] = {
    {OP_OFFSETS_COMMIT, ON_COORDINATOR, .authorize = authorize_commit},
    {OP_OFFSETS_FETCH, ON_COORDINATOR, .authorize = group_authorize_offsets},
    {OP_OFFSETS_DELETE, ON_COORDINATOR, .authorize = group_authorize_offsets},
    {OP_GROUP_JOIN, ON_COORDINATOR, .cancel = group_cancel},
    {OP_GROUP_SYNC, ON_COORDINATOR, .cancel = group_cancel},
    {OP_GROUP_HEARTBEAT, ON_COORDINATOR},
    {OP_GROUP_LEAVE, ON_COORDINATOR},
    {OP_MEMBER_HEARTBEAT, ON_COORDINATOR},
    {OP_GROUP_LIST, ON_COORDINATOR},
    {OP_GROUP_DESCRIBE, ON_COORDINATOR},
    {OP_GROUP_DELETE, ON_COORDINATOR},
};

/* -- State -- */

struct groups *groups_of(const struct hosted_partition *hosted)
{
    return hosted->groups;
}

const struct feature group_feature = {
    .handlers = group_handlers,
    .handler_count = COUNT_OF(group_handlers),
};
