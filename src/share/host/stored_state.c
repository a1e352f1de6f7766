/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The group coordinator's side of share partitions: it stores their state for the partition leaders
 * (leader.h), and describes, resets and deletes it.
 *
 * The offsets table shows only applied records. So the coordinator decides about a row only while
 * no record that could change that row is in flight.
 */
#include <string.h>

#include "base/checksum.h"
#include "base/time_units.h"
#include "group/host/coordinator.h"
#include "group/share_record.h"
#include "metadata/topics.h"
#include "node/shard/metadata_view.h"
#include "share/host/leader.h"

static_assert(sizeof(struct group_op) <= OP_BLOCK_BYTES, "a peer's call can be a group operation");

enum { SHARE_ROW_BUCKETS = 256 };

/* What a coordinator keeps about the rows of share partitions during its epoch. It is also the task
 * that searches those rows for dead letters. */
struct share_store {
    struct task task;
    struct groups *groups;
    int64_t row_ends[SHARE_ROW_BUCKETS]; /* By a hash of the key: where the last write ends. */

    int64_t archiving_end; /* Where the last write of a row with dead letters ends. */
    int64_t searched_end;  /* The applied end when the last search began. */
    bool is_clean;         /* That search has found no dead letters. */
    uint64_t search_ns;    /* The earliest time for the next search. */
    char group[GROUP_NAME_BYTES_MAX + 1]; /* The position of the search. */
    struct wire_group_offset row;
};

static bool find_record(const struct groups *groups,
                        struct bytes group,
                        const struct wire_group_offset *row,
                        struct share_record *ret_record)
{
    struct bytes value;

    return offsets_row_value(groups->offsets, group, row, &value) &&
           share_record_read(value, ret_record);
}

static int64_t log_end(const struct groups *groups)
{
    return replica_status(groups->hosted->replica).end;
}

/* Complete @op with @status, and return true. */
static bool answer(const struct groups *groups, struct group_op *op, enum status status)
{
    op_complete(groups->hosted->broker, &op->op, status);
    return true;
}

/* -- Opening and saving -- */

static bool open_state(struct groups *groups, struct group_op *op, struct wire_group_offset row)
{
    const struct wire_share_state *args = &op->args.share_state;
    struct wire_share_state_response *result = &op->result.share_state_response;
    struct share_record record = {.start = args->start, .runs = bytes_of_text("")};
    bool is_stored = find_record(groups, op->group, &row, &record);

    /* Only members get new state, so that a late call cannot undo a deletion. */
    if (offsets_group_kind(groups->offsets, op->group) != GROUP_KIND_SHARE ||
        (!is_stored && groups_presence(groups, op->group).member_count == 0)) {
        return answer(groups, op, STATUS_GROUP_NOT_FOUND);
    }
    if (args->leader_epoch < record.leader_epoch) {
        op_set_message(&op->op, "a leader with a higher epoch has opened it; if the partition has "
                                "lost data, reset the group's offsets");
        return answer(groups, op, STATUS_SHARE_FENCED);
    }
    bool is_repeat = record.opener == args->opener;
    if (record.sequence == 0 && record.opener != 0 && MUTANT(share_start_unsaved)) {
        record.start = args->start;
    }
    /* No offset of this log is used twice, so neither is a state epoch, even after a deletion. */
    record.state_epoch = is_repeat ? record.state_epoch : log_end(groups);
    record.leader_epoch = args->leader_epoch;
    record.opener = args->opener;
    result->state_epoch = record.state_epoch;
    result->sequence = record.sequence;
    result->start = row.offset = record.start;
    if (!bytes_equal(result->runs, record.runs)) { /* An earlier attempt may have copied them. */
        result->runs = region_copy(&op->op.results, record.runs);
    }
    return is_repeat ? answer(groups, op, STATUS_OK)
                     : groups_write_offsets(groups, op, &row, 1, &record); /* SHR-3 */
}

static bool save_state(struct groups *groups, struct group_op *op, struct wire_group_offset row)
{
    const struct wire_share_state *args = &op->args.share_state;
    struct share_record record;

    if (!find_record(groups, op->group, &row, &record)) {
        return answer(groups, op, STATUS_SHARE_FENCED);
    }
    bool is_fenced = record.state_epoch != args->state_epoch || record.opener != args->opener;
    if ((is_fenced || args->sequence <= record.sequence) && !MUTANT(share_stale_save)) {
        return answer(groups, op, is_fenced ? STATUS_SHARE_FENCED : STATUS_OK); /* SHR-2 */
    }
    record.sequence = args->sequence;
    record.finished = args->finished;
    record.runs = args->runs;
    return groups_write_offsets(groups, op, &row, 1, &record);
}

static bool groups_share_state(struct groups *groups, struct group_op *op)
{
    const struct wire_share_state *args = &op->args.share_state;
    uint32_t hash = checksum_crc32c(checksum_crc32c(0, op->group),
                                    (struct bytes){args->partition.value, LOG_ID_BYTES});
    struct partition_shares *shares = feature_state(groups->hosted, &share_feature);
    if (!share_store_poll(groups->hosted, shares)) {
        return false;
    }
    struct share_store *store = shares->store;
    ASSERT(store->task.epoch == groups->host.epoch); /* Its offsets are from this epoch. */
    int64_t *row_end = &store->row_ends[hash % SHARE_ROW_BUCKETS];
    struct wire_group_offset row = {.offset = args->start};
    int64_t end = log_end(groups);
    bool has_archiving = false;

    if (offsets_end(groups->offsets) < MAX(*row_end, groups->barrier_end)) {
        return false;
    }
    if (args->opener == 0 || !share_runs_check(args->start, args->runs, &has_archiving)) {
        return answer(groups, op, STATUS_INVALID_REQUEST);
    }
    row.topic = cluster_log_topic(&args->partition, &row.partition);
    bool is_handled = args->is_open ? open_state(groups, op, row) : save_state(groups, op, row);
    *row_end = log_end(groups) > end ? log_end(groups) : *row_end;
    if (has_archiving) {
        store->archiving_end = log_end(groups);
        task_wake(&store->task);
    }
    return is_handled;
}

void share_state_start(struct hosted_partition *hosted, struct op *op)
{
    struct group_op *call = (struct group_op *)op;

    call->group = call->args.share_state.group;
    group_enqueue(hosted, op, groups_share_state);
}

/* -- Dead letters that no leader is writing -- */

/* If the state in the current row has dead letters to write, make the partition's leader load
 * it. */
static void remind_leader(struct share_store *store, struct bytes group)
{
    const struct log_id log = cluster_log_id(&store->row.topic, store->row.partition);
    const struct metadata_view *view = service_metadata(store->task.broker);
    bool is_deleted = view_is_ready(view) && view->is_current && !view_partition_by_log(view, &log);
    struct share_record record;
    bool has_archiving = false;

    if (!find_record(store->groups, group, &store->row, &record) ||
        !share_runs_check(record.start, record.runs, &has_archiving) || !has_archiving) {
        return;
    }
    /* Repeat the search for dead letters even if the topic is deleted: it may be restored. */
    if (!(is_deleted && MUTANT(dead_letter_search_ends))) {
        store->is_clean = false;
    }
    if (!is_deleted) { /* If the reminder fails, the next search sends another. */
        (void)task_call(&store->task, &(struct task_call){.kind = OP_SHARE_END,
                                                          .log = log,
                                                          .timeout_ms = SHARE_CALL_MS,
                                                          .args.share_end = {log, group}});
    }
}

/* Search the next row or group. Return false at the end of the table. */
static bool search_next(struct share_store *store)
{
    const struct offsets *offsets = store->groups->offsets;
    struct bytes group = bytes_of_text(store->group);

    if (group.count > 0 && offsets_group_kind(offsets, group) == GROUP_KIND_SHARE &&
        offsets_next(offsets, group, &store->row)) {
        remind_leader(store, group);
        return true;
    }
    bool has_next = offsets_group_next(offsets, &group);
    string_copy(has_next ? group : bytes_of_text(""), store->group, sizeof store->group);
    store->row = (struct wire_group_offset){.partition = -1};
    return has_next;
}

static enum task_result await_search(struct task *task)
{
    struct share_store *store = (struct share_store *)task;

    if (store->is_clean && store->archiving_end <= store->searched_end) {
        return TASK_WAIT;
    }
    if (store->search_ns > task->broker->now_ns) {
        return task_sleep(task, store->search_ns);
    }
    ASSERT(store->group[0] == '\0');
    store->is_clean = true;
    store->searched_end = offsets_end(store->groups->offsets);
    store->search_ns = task->broker->now_ns + SHARE_CHECK_NS;
    return TASK_NEXT;
}

static enum task_result search_rows(struct task *task)
{
    enum { ROWS_PER_CHECK = 16 };

    struct share_store *store = (struct share_store *)task;

    if (!coordinator_host_is_serving(
            &store->groups->host)) { /* The table is being rebuilt; start over afterward. */
        return TASK_DONE;
    }
    for (uint32_t count = 1; search_next(store); count++) {
        if (count % ROWS_PER_CHECK == 0 && backlog_slice_is_over(task->broker)) {
            task_wake(task);
            return TASK_WAIT;
        }
    }
    return TASK_NEXT;
}

static enum task_result end_search(struct task *)
{
    return TASK_REPEAT;
}

static void stop_store(struct task *task)
{
    struct partition_shares *shares = feature_state(task->hosted, &share_feature);
    ASSERT(&shares->store->task == task);

    shares->store = nullptr;
}

static const struct task_kind share_store_task = {
    .activity = "searching for dead letters",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct share_store),
    .steps = {await_search, search_rows, end_search},
    .stop = stop_store,
    .calls_max = SHARE_END_CALLS_MAX,
};

bool share_store_poll(struct hosted_partition *hosted, struct partition_shares *shares)
{
    struct groups *groups = shares->store ? nullptr : groups_of(hosted);

    if (!groups || !coordinator_host_is_serving(&groups->host)) {
        return true;
    }
    shares->store = task_start(&share_store_task, hosted);
    if (shares->store) {
        shares->store->groups = groups;
    }
    return shares->store != nullptr;
}

/* -- Resetting and deleting -- */

/* Delete all state in the topics that @op lists. */
static bool delete_topics(struct groups *groups, struct group_op *op)
{
    const struct wire_offsets *args = &op->args.offsets;
    struct wire_offsets_response *result = &op->result.offsets_response;
    /* Writes in flight can take a group slightly past its limit. */
    const uint32_t count_max = OFFSETS_GROUP_ROWS_MAX + SHARE_ROW_BUCKETS;
    uint32_t count = 0;

    region_clear(&op->op.results); /* Free the results of an earlier attempt. */
    struct wire_group_offset *topics =
        region_alloc(&op->op.results, args->offset_count, sizeof *topics);
    struct wire_group_offset *rows = region_alloc(&op->op.results, count_max, sizeof *rows);
    if (!topics || !rows) {
        return answer(groups, op, STATUS_NO_MEMORY);
    }
    *result = (struct wire_offsets_response){.offsets = topics};
    for (uint32_t index = 0; index < args->offset_count; index++) {
        const struct topic_id *topic = &args->offsets[index].topic;
        struct wire_group_offset row = {.topic = *topic};
        bool is_found = offsets_find(groups->offsets, op->group, &row) ||
                        offsets_next(groups->offsets, op->group, &row);
        if (is_found && topic_id_equal(&row.topic, topic)) {
            topics[result->offset_count++].topic = *topic;
        }
        while (is_found && topic_id_equal(&row.topic, topic) && count < count_max) {
            rows[count++] = row;
            is_found = offsets_next(groups->offsets, op->group, &row);
        }
    }
    return count == count_max ? answer(groups, op, STATUS_TOO_LARGE)
                              : groups_write_offsets(groups, op, rows, count, nullptr);
}

static bool has_internal_topic(const struct metadata_view *view, const struct wire_offsets *args)
{
    for (uint32_t index = 0; index < args->offset_count; index++) {
        const struct view_topic *topic = view_topic_by_id(view, &args->offsets[index].topic);
        if (topic && cluster_topic_is_internal(topic->name)) {
            return true;
        }
    }
    return false;
}

static bool groups_share_alter(struct groups *groups, struct group_op *op)
{
    struct broker_shard *broker = groups->hosted->broker;
    const struct group_presence group = groups_presence(groups, op->group);
    bool is_reset = op->op.kind == OP_SHARE_RESET;
    int64_t end = log_end(groups);

    if (offsets_end(groups->offsets) < MAX(groups->barrier_end, groups->growth_end) ||
        (group.is_saving && group.member_count == 0)) {
        return false;
    }
    if (group.exists ? group.kind != GROUP_KIND_SHARE : !is_reset) {
        return answer(groups, op, group.exists ? STATUS_GROUP_WRONG_KIND : STATUS_GROUP_NOT_FOUND);
    }
    if (is_reset && groups_evict_for_reset(groups, op)) {
        return false;
    }
    if (group.member_count > 0) {
        return answer(groups, op, STATUS_GROUP_NOT_EMPTY);
    }
    if (is_reset && has_internal_topic(service_metadata(broker), &op->args.offsets)) {
        op_set_message(&op->op, "a share group cannot read an internal topic");
        return answer(groups, op, STATUS_INVALID_REQUEST);
    }
    bool is_handled =
        is_reset ? groups_commit_existing(groups, op, &(struct share_record){.state_epoch = end})
                 : delete_topics(groups, op);
    groups->barrier_end = log_end(groups) > end ? log_end(groups) : groups->barrier_end;
    return is_handled;
}

void share_alter_start(struct hosted_partition *hosted, struct op *op)
{
    group_enqueue(hosted, op, groups_share_alter);
}

/* -- Describing -- */

/* Asks the leaders of the partitions in the result of `op` where their logs end. */
struct lag_query {
    struct task task;
    struct group_op *op;
    int64_t *lags;
    uint32_t next; /* The first row that has not been asked about. */
    uint64_t deadline_ns;
};

static void store_lag(struct lag_query *query, const struct message_op *response)
{
    int64_t *lag = response->op.ctx;
    const struct wire_group_offset *row =
        &query->op->result.offsets_response.offsets[lag - query->lags];

    ASSERT(lag >= query->lags && lag < query->lags + query->next);
    if (response->op.status == STATUS_OK) {
        int64_t count = response->result.find_offset_response.offset - row->offset;
        *lag = MAX(count - (int64_t)row->finished, 0);
    }
}

/* Ask about the row @index, if it has state and a leader. Otherwise its lag stays unknown. */
static void ask_leader(struct lag_query *query, uint32_t index)
{
    struct broker_shard *broker = query->task.broker;
    const struct wire_group_offset *row = &query->op->result.offsets_response.offsets[index];
    const struct view_partition *partition =
        view_partition(view_topic_by_id(service_metadata(broker), &row->topic), row->partition);

    if (row->offset < 0 || !partition || view_leader(partition).node.value == 0) {
        return;
    }
    const struct task_call call = {
        .kind = OP_SHARE_END,
        .log = partition->log,
        .timeout_ms = (uint32_t)((query->deadline_ns - broker->now_ns) / NS_PER_MS),
        .ctx = &query->lags[index],
        .args.share_end.log = partition->log};
    (void)task_call(&query->task, &call);
}

static enum task_result ask_leaders(struct task *task)
{
    enum { CONCURRENT_CALLS_MAX = 64 };

    struct lag_query *query = (struct lag_query *)task;
    uint32_t row_count = query->op->result.offsets_response.offset_count;
    const struct op *response;

    while ((response = task_response(task))) {
        store_lag(query, (const struct message_op *)response);
    }
    while (query->next < row_count && task->request_count < CONCURRENT_CALLS_MAX &&
           query->deadline_ns > task->broker->now_ns) {
        ask_leader(query, query->next++);
    }
    return task->request_count > 0 ? TASK_WAIT : TASK_DONE;
}

/* However the query ends, the client gets the lags that are known by then. */
static void stop_query(struct task *task)
{
    op_complete(task->broker, &((struct lag_query *)task)->op->op, STATUS_OK);
}

static const struct task_kind lag_query_task = {
    .activity = "measuring the lag of a share group",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct lag_query),
    .steps = {ask_leaders},
    .stop = stop_query,
    .calls_max = SHARE_END_CALLS_MAX,
};

static bool groups_share_describe(struct groups *groups, struct group_op *op)
{
    enum { QUERY_MS = 2000 };

    struct broker_shard *broker = groups->hosted->broker;
    const struct group_presence group = groups_presence(groups, op->group);

    if (group.exists && group.kind != GROUP_KIND_SHARE) {
        return answer(groups, op, STATUS_GROUP_WRONG_KIND);
    }
    groups_find_offsets(groups, op);
    uint32_t count = op->result.offsets_response.offset_count;
    int64_t *lags = region_alloc(&op->op.results, count, sizeof *lags);
    struct lag_query *query = lags ? task_start(&lag_query_task, groups->hosted) : nullptr;
    if (!query) {
        return answer(groups, op, STATUS_NO_MEMORY);
    }
    for (uint32_t index = 0; index < count; index++) {
        lags[index] = -1;
    }
    ((struct share_describe_op *)op)->lags = lags;
    query->op = op;
    query->lags = lags;
    query->deadline_ns = broker->now_ns + (QUERY_MS * NS_PER_MS);
    return true;
}

void share_describe_start(struct hosted_partition *hosted, struct op *op)
{
    group_enqueue(hosted, op, groups_share_describe);
}
