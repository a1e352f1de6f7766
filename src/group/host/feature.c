/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Binds consumer groups to the node: their operations, permissions and state.
 */
#include "group/host/coordinator.h"
#include "io/budget.h"
#include "node/shard/metadata_view.h"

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
    {OP_LAG, .start_on = time_lag_start},
    {OP_GROUP_CONFIG_LIST, .start = group_settings_list_start},
};

/* -- State -- */

struct groups *groups_of(const struct hosted_partition *hosted)
{
    return feature_state(hosted, &group_feature);
}

static enum pyr_err open_group_partition(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    if (!hosted_is_of_topic(hosted, OFFSETS_TOPIC)) {
        return PYR_OK;
    }
    struct groups *groups = feature_create_state(hosted, &group_feature, reterr);
    if (!groups) {
        return PYR_ERR_NO_MEMORY;
    }
    struct group_shard *shard = feature_shard_state(hosted->broker, &group_feature);
    list_push_front(&shard->all, &groups->link);
    return coordinator_host_open(&groups->host, &group_coordinator, hosted, reterr);
}

static bool poll_group_partition(struct hosted_partition *, void *state)
{
    return coordinator_host_poll(state);
}

static void stop_group_partition(struct hosted_partition *, void *state)
{
    coordinator_host_stop(state);
}

static void close_group_partition(struct hosted_partition *, void *state)
{
    struct groups *groups = state;

    list_remove(&groups->link);
    coordinator_host_close(&groups->host);
}

static void open_group_shard(struct broker_shard *broker, void *state)
{
    struct group_shard *shard = state;
    uint64_t bytes_max =
        budget_fraction(broker->io, FRACTION_TIME_LAGS) / broker->node->dir->shards;

    kv_map_init(&shard->time_lags.samples, broker->io, broker->now_ns, bytes_max);
}

static void close_group_shard(struct broker_shard *, void *state)
{
    struct group_shard *shard = state;

    kv_map_clear(&shard->time_lags.samples);
}

static bool report_groups(struct broker_shard *broker, void *state, struct stats_rows *rows)
{
    return groups_report_lag(broker, state, rows);
}

const struct feature group_feature = {
    .handlers = group_handlers,
    .handler_count = COUNT_OF(group_handlers),
    .shard_bytes = sizeof(struct group_shard),
    .open_shard = open_group_shard,
    .close_shard = close_group_shard,
    .report_shard = report_groups,
    .partition_bytes = sizeof(struct groups),
    .open = open_group_partition,
    .poll = poll_group_partition,
    .stop = stop_group_partition,
    .close = close_group_partition,
};
