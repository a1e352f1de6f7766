/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Executes the requests that commit, fetch and delete the offsets of a group.
 */
#include <string.h>

#include "group/host/coordinator.h"
#include "node/shard/metadata_view.h"
#include "txn/host/partition.h"

struct group_commit groups_commit_of(const struct groups *groups, const struct group_op *op)
{
    struct group_commit commit = {.group = op->group,
                                  .now_ms = partition_now_ms(groups->hosted->partition),
                                  .is_transactional = op->txn.id.count > 0,
                                  .producer_id = op->txn.producer_id};

    if (op->op.kind == OP_SHARE_STATE) { /* A node writes this on behalf of the group. */
        commit.owner = offsets_owner(groups->offsets, op->group);
        commit.owner_name = budget_account_name(groups->hosted->broker->io, commit.owner);
    } else {
        commit.owner = op->op.account;
        commit.owner_name = account_name_of(session_account_name(op->op.session));
    }
    return commit;
}

/* A group's offsets are counted in the applied log, so limit the growth that is in flight. */
static bool may_grow_now(struct groups *groups, size_t bytes)
{
    enum { GROWTH_BYTES_MAX = 256 << 10 };

    if (offsets_end(groups->offsets) >= groups->growth_end) {
        groups->growth_bytes = 0;
    }
    return bytes == 0 || groups->growth_bytes == 0 ||
           groups->growth_bytes + bytes <= GROWTH_BYTES_MAX;
}

bool groups_append_for(struct groups *groups,
                       struct group_op *op,
                       const struct offsets_batch *batch)
{
    struct pyr_error error;
    ASSERT(op->wait.result == GROUP_OK);
    ASSERT(coordinator_host_is_serving(&groups->host));

    if (batch->batch.count == 0 || op->op.is_dry_run) {
        group_respond(groups, op);
        return true;
    }
    if (!may_grow_now(groups, batch->added_bytes)) {
        return false;
    }
    enum status status = op->txn.id.count > 0
                             ? txn_append(groups->hosted, &op->txn, batch->batch,
                                          batch->expected_end, &op->response, &error)
                             : status_of(hosted_append(groups->hosted, batch->batch,
                                                       batch->expected_end, &op->response, &error));
    if (status == STATUS_OK && batch->added_bytes > 0) {
        coordinator_host_reserve(&groups->host, groups_commit_of(groups, op).owner,
                                 op->txn.id.count > 0 ? MEMORY_OPEN_TRANSACTIONS : MEMORY_OFFSETS,
                                 batch->added_bytes);
        groups->growth_bytes += batch->added_bytes;
        groups->growth_end = op->response.proposal.offset_end;
    }
    if (status == STATUS_OK) {
        groups_log_replaced_offsets(groups, op);
    }
    if (status == STATUS_OK && op->op.kind == OP_GROUP_DELETE) {
        groups->barrier_end = op->response.proposal.offset_end;
    }
    if (status == STATUS_OK && batch->is_partial) {
        return false; /* The next attempt deletes more. */
    }
    if (status == STATUS_OK) {
        queue_push(&groups->host.committing, &op->op);
    } else if (status != STATUS_BUSY) {
        op->op.leader = hosted_leader(groups->hosted);
        op_fail_as(groups->hosted->broker, &op->op, status, error.message);
    }
    return status != STATUS_BUSY;
}

/* Return the buffer size needed for the batch that stores or deletes the offsets in @commit. */
static size_t batch_bytes(const struct group_commit *commit)
{
    size_t bytes = OFFSETS_BATCH_HEAD_BYTES;

    for (size_t index = 0; index < commit->row_count; index++) {
        bytes += OFFSETS_ROW_HEAD_BYTES + commit->group.count + commit->rows[index].metadata.count;
    }
    return MIN(bytes, OFFSETS_BATCH_BYTES_MAX);
}

/* Make space in the consumer group @name by dropping some of its offsets for deleted topics. Such
 * offsets are normally kept in case the topic is restored. Return true if any were found; the
 * caller then retries its write. */
static bool drop_deleted_topics(struct groups *groups, struct bytes name)
{
    enum { DROPPED_ROWS_MAX = 512 };

    struct broker_shard *broker = groups->hosted->broker;
    const struct metadata_view *view = service_metadata(broker);
    struct wire_group_offset row = {.partition = -1};
    struct wire_group_offset *rows =
        view_is_ready(view) && view->is_current
            ? io_alloc(broker->io, DROPPED_ROWS_MAX * sizeof row, alignof(struct wire_group_offset))
            : nullptr;
    struct group_commit stale = {.group = name,
                                 .rows = rows,
                                 .now_ms = partition_now_ms(groups->hosted->partition)};

    while (rows && stale.row_count < DROPPED_ROWS_MAX &&
           offsets_next(groups->offsets, name, &row)) {
        if (!view_topic_by_id(view, &row.topic)) {
            rows[stale.row_count++] = row;
        }
    }
    struct bytes_mut memory = {.count = batch_bytes(&stale)};
    struct offsets_batch batch;
    struct replica_response response;
    memory.data = stale.row_count > 0 ? io_alloc_raw(broker->io, memory.count, 1) : nullptr;
    if (memory.data && offsets_delete(groups->offsets, &stale, memory, &batch, nullptr) == PYR_OK) {
        /* Append only if every batch in the log has been applied to the in-memory table of consumer
         * offsets. So a retry cannot append a duplicate while this batch is still waiting to be
         * applied. */
        IGNORE_ERROR(hosted_append(groups->hosted, batch.batch, offsets_end(groups->offsets),
                                   &response, nullptr),
                     "the next commit tries again");
    }
    io_free(broker->io, memory.data);
    io_free(broker->io, rows);
    return stale.row_count > 0;
}

/* Return whether @group already has @row, and no open transaction may change it. */
static bool is_offset_stored(const struct offsets *offsets,
                             struct bytes group,
                             const struct wire_group_offset *row)
{
    struct wire_group_offset stored = *row;

    return offsets_find(offsets, group, &stored) && stored.offset == row->offset &&
           stored.epoch == row->epoch && bytes_equal(stored.metadata, row->metadata) &&
           !offsets_is_pending(offsets, group, row);
}

/* Return whether @commit needs no record, as when an idle consumer repeats its offsets. */
static bool is_repeated_commit(const struct groups *groups, const struct group_commit *commit)
{
    const struct offsets *offsets = groups->offsets;
    bool is_applied = offsets_end(offsets) >= replica_status(groups->hosted->replica).end;
    int64_t age_ms = commit->now_ms - offsets_written_ms(offsets, commit->group);
    bool is_repeated = is_applied && !commit->is_transactional &&
                       age_ms < groups_renewal_ms(groups) &&
                       offsets_owner(offsets, commit->group) == commit->owner;

    for (size_t index = 0; is_repeated && index < commit->row_count; index++) {
        is_repeated = is_offset_stored(offsets, commit->group, &commit->rows[index]);
    }
    return is_repeated;
}

bool groups_write_offsets(struct groups *groups,
                          struct group_op *op,
                          const struct wire_group_offset *rows,
                          uint32_t count,
                          const struct share_record *share)
{
    struct broker_shard *broker = groups->hosted->broker;
    struct group_commit commit = groups_commit_of(groups, op);
    commit.rows = rows;
    commit.row_count = count;
    struct bytes_mut memory = {.count = batch_bytes(&commit)};
    struct offsets_batch batch = {0};
    struct pyr_error error;
    enum pyr_err err = PYR_OK;

    memory.count += share ? share_record_extra_bytes(share, count) : 0;
    memory.data = io_alloc_raw(broker->io, memory.count, 1);
    if (!memory.data) {
        err = err_set(&error, PYR_ERR_NO_MEMORY, "out of memory writing offsets");
    } else if (share) {
        err = share_record_store(groups->offsets, &commit, share, memory, &batch, &error);
    } else if (op->op.kind != OP_OFFSETS_COMMIT) {
        err = offsets_delete(groups->offsets, &commit, memory, &batch, &error);
    } else if (!is_repeated_commit(groups, &commit)) {
        err = offsets_commit(groups->offsets, &commit, memory, &batch, &error);
    }
    bool is_handled = true;
    if (err == PYR_OK) {
        is_handled = groups_append_for(groups, op, &batch);
    } else if (err == PYR_ERR_TOO_LARGE && drop_deleted_topics(groups, op->group)) {
        is_handled = false;
    } else if (err == PYR_ERR_BUSY) {
        is_handled = group_refuse(groups, op, GROUP_NO_SPACE, nullptr);
    } else {
        op_fail(broker, &op->op, &error, (struct node_id){0});
    }
    io_free(broker->io, memory.data);
    return is_handled;
}

bool groups_delete_offsets(struct groups *groups, struct group_op *op)
{
    const struct wire_offsets *args = &op->args.offsets;
    struct broker_shard *broker = groups->hosted->broker;
    const struct group *group = coordinator_find(groups->coordinator, op->group);
    bool has_members = group && group_get_description(group).member_count > 0;
    const struct membership *membership = groups_find_membership(groups, op->group);

    if (groups_presence(groups, op->group).kind == GROUP_KIND_SHARE) {
        return group_refuse(groups, op, GROUP_WRONG_KIND, nullptr);
    }
    if (has_members ? !group_has_consumers(group)
                    : !offsets_has_group(groups->offsets, op->group)) {
        return group_refuse(groups, op, has_members ? GROUP_NOT_EMPTY : GROUP_NOT_FOUND, nullptr);
    }
    region_clear(&op->op.results); /* Free the results of an earlier attempt. */
    op->is_subscribed = region_alloc(&op->op.results, args->offset_count, sizeof(bool));
    struct wire_group_offset *rows =
        region_alloc(&op->op.results, args->offset_count, sizeof *rows);
    struct group_topic *topics = region_alloc(&op->op.results, args->offset_count, sizeof *topics);
    struct bytes subscribed =
        membership ? target_topics(membership, &op->op.results) : (struct bytes){0};
    if (!op->is_subscribed || !rows || !topics || op->op.results.has_failed) {
        op_complete(broker, &op->op, STATUS_NO_MEMORY);
        return true;
    }
    uint32_t topic_count = 0;
    for (uint32_t index = 0; index < args->offset_count; index++) {
        const struct view_topic *topic =
            view_topic_by_id(service_metadata(broker), &args->offsets[index].topic);
        if (topic) {
            topics[topic_count++] = (struct group_topic){topic->name, &op->is_subscribed[index]};
        }
    }
    if (has_members) {
        group_find_subscribed(group, topics, topic_count);
    }
    uint32_t count = 0;
    for (uint32_t index = 0; index < args->offset_count; index++) {
        op->is_subscribed[index] |=
            member_set_find_topic(subscribed, &args->offsets[index].topic) != nullptr;
        if (!op->is_subscribed[index]) {
            rows[count++] = args->offsets[index];
        }
    }
    return groups_write_offsets(groups, op, rows, count, nullptr);
}

static bool has_unknown_topic(const struct groups *groups, struct bytes name)
{
    const struct metadata_view *view = service_metadata(groups->hosted->broker);
    struct wire_group_offset row = {.partition = -1};

    while (offsets_next(groups->offsets, name, &row)) {
        if (!view_topic_by_id(view, &row.topic)) {
            return true;
        }
        row.partition = INT32_MAX; /* Continue with the next topic. */
    }
    return false;
}

/* Advance @row to the group's next offset in a topic that the client of @op may describe. */
static bool next_visible_offset(const struct groups *groups,
                                const struct group_op *op,
                                struct wire_group_offset *row)
{
    struct broker_shard *broker = groups->hosted->broker;

    while (offsets_next(groups->offsets, op->group, row)) {
        const struct view_topic *topic = view_topic_by_id(service_metadata(broker), &row->topic);
        if (!topic || session_may(op->op.session, broker,
                                  (struct acl_action){ACL_DESCRIBE, ACL_TOPIC, topic->name})) {
            return true;
        }
        row->partition = INT32_MAX; /* Continue with the next topic. */
    }
    return false;
}

void groups_find_offsets(struct groups *groups, struct group_op *op)
{
    const struct wire_offsets *args = &op->args.offsets;
    bool is_listing = args->offset_count == 0 || args->page_count_max > 0;
    const struct wire_group_offset start =
        args->offset_count > 0 ? args->offsets[0] : (struct wire_group_offset){.partition = -1};
    struct wire_group_offset row = start;
    uint32_t count = is_listing ? 0 : args->offset_count;

    while (is_listing && (args->page_count_max == 0 || count < args->page_count_max) &&
           next_visible_offset(groups, op, &row)) {
        count++;
    }
    struct wire_group_offset *rows = region_alloc(&op->op.results, count, sizeof *rows);
    row = start;
    for (uint32_t index = 0; rows && index < count; index++) {
        if (is_listing && !next_visible_offset(groups, op, &row)) {
            count = index; /* An ACL has changed since they were counted. */
            break;
        }
        if (!is_listing) {
            row = (struct wire_group_offset){.topic = args->offsets[index].topic,
                                             .partition = args->offsets[index].partition};
            row.offset = offsets_find(groups->offsets, op->group, &row) ? row.offset : -1;
        }
        if (op->requires_stable && offsets_is_pending(groups->offsets, op->group, &row)) {
            row.offset = GROUP_OFFSET_UNSTABLE;
        }
        rows[index] = row;
        rows[index].stuck_s = groups_stuck_s(groups, op->group, &row);
        rows[index].metadata = region_copy(&op->op.results, row.metadata);
    }
    op->has_unknown_topic = has_unknown_topic(groups, op->group);
    op->result.offsets_response.offsets = rows;
    op->result.offsets_response.offset_count = rows ? count : 0;
}

bool groups_fetch_offsets(struct groups *groups, struct group_op *op)
{
    op->view.kind = groups_presence(groups, op->group).kind;
    if (op->has_member_epoch && op->view.kind == GROUP_KIND_CONSUMER) {
        const struct membership *group = groups_find_membership(groups, op->group);
        const struct membership_member *member =
            group ? membership_member(group, op->member, (struct bytes){0}) : nullptr;
        if (!member || member->record.epoch != op->generation) {
            return group_refuse(
                groups, op, member ? member_stale_result(&member->record) : GROUP_UNKNOWN_MEMBER,
                nullptr);
        }
    }
    groups_find_offsets(groups, op);
    op_complete(groups->hosted->broker, &op->op, STATUS_OK);
    return true;
}

static bool has_deleted_topic(const struct metadata_view *view, struct bytes set)
{
    for (uint32_t index = 0; index < member_set_count(set); index++) {
        const struct topic_id *id = &member_set_at(set, index)->topic;
        bool is_first =
            index == 0 || memcmp(id, &member_set_at(set, index - 1)->topic, sizeof *id) != 0;
        if (is_first && !view_topic_by_id(view, id)) {
            return true;
        }
    }
    return false;
}

/* Return the KIP-848 member that sent @op if it holds a partition of a deleted topic, or NULL. */
static const struct member_record *find_outdated_member(const struct groups *groups,
                                                        const struct group_op *op,
                                                        const struct metadata_view *view)
{
    const struct membership *group = groups_find_membership(groups, op->group);
    const struct membership_member *member =
        group ? membership_member(group, op->member, (struct bytes){0}) : nullptr;

    if (member && (has_deleted_topic(view, member->record.assigned) ||
                   has_deleted_topic(view, member->record.revoking))) {
        return &member->record;
    }
    return nullptr;
}

/* Return whether @row is a position in a deleted topic that had the name of @topic. Clients commit
 * by name, and librdkafka would resume there in the new topic. Restored and attached topics have
 * records below their floor, so for them only the assignment of the member @outdated can tell. */
static bool is_for_predecessor(const struct member_record *outdated,
                               const struct view_topic *topic,
                               const struct wire_group_offset *row)
{
    int32_t round = epoch_round(row->epoch);

    if (round == 0 || round > topic->topic.round_floor) {
        return false;
    }
    return topic->starts_above_floor ||
           (outdated && !member_set_find_topic(outdated->assigned, &row->topic) &&
            !member_set_find_topic(outdated->revoking, &row->topic));
}

bool groups_commit_existing(struct groups *groups,
                            struct group_op *op,
                            const struct share_record *share)
{
    const struct wire_offsets *args = &op->args.offsets;
    struct broker_shard *broker = groups->hosted->broker;
    const struct metadata_view *view = service_metadata(broker);
    const struct member_record *outdated = find_outdated_member(groups, op, view);
    const struct view_topic *allowed = nullptr;
    struct wire_group_offset *rows = io_alloc_raw(
        broker->io, (args->offset_count + 1) * sizeof *rows, alignof(struct wire_group_offset));
    uint32_t count = 0;
    bool is_handled = true;

    op->skipped = nullptr;
    op->holds_deleted_topic = outdated != nullptr;
    for (uint32_t index = 0; rows && index < args->offset_count; index++) {
        const struct wire_group_offset *row = &args->offsets[index];
        const struct view_topic *topic = view_topic_by_id(view, &row->topic);
        if (view_partition(topic, row->partition) &&
            (topic == allowed ||
             session_may(op->op.session, broker,
                         (struct acl_action){ACL_READ, ACL_TOPIC, topic->name}))) {
            allowed = topic;
            rows[count] = *row;
            /* A dropped offset succeeds, like one committed just before the topic's deletion. */
            count += !is_for_predecessor(outdated, topic, row);
        } else if (row->partition < 0) {
            rows[count++] = *row; /* This makes the whole commit invalid. */
        } else {
            op->skipped = row;
        }
    }
    if (!rows) {
        op_complete(broker, &op->op, STATUS_NO_MEMORY);
    } else if (op->skipped && (!view_is_ready(view) || !view->is_current ||
                               view->applied_end < view->received_end)) {
        op_fail_as(broker, &op->op, STATUS_BUSY,
                   "the coordinator does not know a partition of the commit, but it has not caught "
                   "up with the controller; retry");
    } else {
        is_handled = groups_write_offsets(groups, op, rows, count, share);
    }
    io_free(broker->io, rows);
    return is_handled;
}

/* Check a commit to the KIP-848 @group, which has members. */
static enum group_result check_commit(const struct membership *group,
                                      const struct group_caller *caller,
                                      const struct group_op *op)
{
    if (caller->member.count == 0 && caller->instance.count == 0 && caller->generation <= 0) {
        return caller->is_transactional ? GROUP_OK : GROUP_NOT_EMPTY;
    }
    const struct membership_member *member =
        membership_member(group, caller->member, (struct bytes){0});
    if (member && !member_is_classic(&member->record) && !op->has_member_epoch) {
        return GROUP_UNSUPPORTED;
    }
    return membership_check_commit(group, caller, op->args.offsets.offsets,
                                   op->args.offsets.offset_count);
}

bool groups_commit_offsets(struct groups *groups, struct group_op *op)
{
    const struct group_caller caller = group_caller_of(groups, op);
    const struct group_presence group = groups_presence(groups, op->group);
    const struct membership *membership = groups_find_membership(groups, op->group);

    if (offsets_end(groups->offsets) < groups->barrier_end ||
        (group.is_saving && group.member_count == 0)) {
        return false;
    }
    if (group.kind == GROUP_KIND_SHARE) {
        return group_refuse(groups, op, GROUP_WRONG_KIND, GROUP_ID_TAKEN);
    }
    if (groups_evict_for_reset(groups, op)) {
        return false;
    }
    if (membership && group.member_count > 0) {
        op->wait.result = check_commit(membership, &caller, op);
    } else if (!coordinator_validate_commit(groups->coordinator, &caller, &op->wait)) {
        return false;
    }
    op->group_exists = group.exists;
    if (op->wait.result != GROUP_OK) {
        group_respond(groups, op);
        return true;
    }
    /* One bad record holds up all partitions of its consumer. Once an operator has skipped it, the
     * records at the other offsets must not be reported as the next ones to skip. */
    if (group.member_count == 0 && !caller.is_transactional && !op->op.is_dry_run) {
        groups_end_stalls(groups, op->group);
    }
    return groups_commit_existing(groups, op, nullptr);
}
