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
#include "node/service/metadata_view.h"
#include "share/host/leader.h"

ASSERT_STATIC(sizeof(struct group_op) <= OP_BLOCK_BYTES, "a peer's call can be a group operation");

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
    int64_t *row_end = &groups->shares.row_ends[hash % SHARE_ROW_BUCKETS];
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
    groups->shares.archiving_end = has_archiving ? log_end(groups) : groups->shares.archiving_end;
    return is_handled;
}

void share_state_start(struct hosted_partition *hosted, struct op *op)
{
    struct group_op *call = (struct group_op *)op;

    call->group = call->args.share_state.group;
    group_enqueue(hosted, op, groups_share_state);
}

/* -- Dead letters that no leader is writing -- */

static void ignore_result(struct op *op)
{
    (void)op;
}

/* If the state in @row has dead letters to write, make the partition's leader load it. */
static void remind_leader(struct groups *groups,
                          struct bytes group,
                          const struct wire_group_offset *row)
{
    struct broker_shard *broker = groups->hosted->broker;
    const struct log_id log = cluster_log_id(&row->topic, row->partition);
    const struct metadata_view *view = service_metadata(broker);
    bool is_deleted = view_is_ready(view) && view->is_current && !view_partition_by_log(view, &log);
    struct share_record record;
    bool has_archiving = false;

    if (!find_record(groups, group, row, &record) ||
        !share_runs_check(record.start, record.runs, &has_archiving) || !has_archiving) {
        return;
    }
    /* Repeat the search for dead letters even if the topic is deleted: it may be restored. */
    if (!(is_deleted && MUTANT(dead_letter_search_ends))) {
        groups->shares.clean_end = 0;
    }
    struct message_op *call =
        is_deleted ? NULL : share_call_create(broker, OP_SHARE_END, &log, ignore_result, NULL);
    if (call) {
        call->args.share_end = (struct wire_share_end){log, group};
        leader_call_start(call);
    }
}

/* Search the next row or group. Return false at the end of the table. */
static bool search_next(struct groups *groups)
{
    struct share_store *store = &groups->shares;
    struct bytes group = bytes_of_text(store->group);

    if (group.count > 0 && offsets_group_kind(groups->offsets, group) == GROUP_KIND_SHARE &&
        offsets_next(groups->offsets, group, &store->row)) {
        remind_leader(groups, group, &store->row);
        return true;
    }
    bool has_next = offsets_group_next(groups->offsets, &group);
    string_copy(has_next ? group : bytes_of_text(""), store->group, sizeof store->group);
    store->row = (struct wire_group_offset){.partition = -1};
    return has_next;
}

void share_state_step(struct groups *groups)
{
    enum { ROWS_PER_CHECK = 16 };

    struct share_store *store = &groups->shares;
    struct broker_shard *broker = groups->hosted->broker;
    bool is_searching = store->group[0] != 0;

    if (!is_searching && store->clean_end <= store->archiving_end &&
        store->search_ns <= broker->now_ns) {
        is_searching = true;
        store->clean_end = offsets_end(groups->offsets) + 1;
        store->search_ns = broker->now_ns + SHARE_CHECK_NS;
    }
    for (uint32_t count = 1; is_searching && search_next(groups); count++) {
        if (count % ROWS_PER_CHECK == 0 && backlog_slice_is_over(broker)) {
            hosted_wake(groups->hosted);
            return;
        }
    }
    if (store->clean_end <= store->archiving_end) {
        hosted_wake_at(groups->host.hosted, store->search_ns);
    }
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
                              : groups_write_offsets(groups, op, rows, count, NULL);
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
    struct group_op *op;
    int64_t *lags;
    uint32_t next; /* The first row that no lane has taken. */
    uint32_t call_count;
    uint64_t deadline_ns;
};

/* One of the concurrent calls of a query. */
struct lag_lane {
    struct lag_query *query;
    uint32_t index;
};

static void on_end(struct op *op);

/* Start the call for the next row that has state and a leader. Return false if there is none. */
static bool ask_next(struct broker_shard *broker, struct lag_lane *lane)
{
    struct lag_query *query = lane->query;
    const struct wire_offsets_response *result = &query->op->result.offsets_response;
    struct message_op *call = NULL;

    while (!call && query->next < result->offset_count && query->deadline_ns > broker->now_ns &&
           !broker->is_halted) {
        lane->index = query->next++;
        const struct wire_group_offset *row = &result->offsets[lane->index];
        const struct view_partition *partition =
            view_partition(view_topic_by_id(service_metadata(broker), &row->topic), row->partition);
        if (row->offset >= 0 && partition && view_leader(partition).node.value != 0) {
            call = share_call_create(broker, OP_SHARE_END, &partition->log, on_end, lane);
        }
    }
    if (call) {
        call->op.timeout_ms = (uint32_t)((query->deadline_ns - broker->now_ns) / NS_PER_MS);
        call->args.share_end.log = call->op.log;
        query->call_count++;
        leader_call_start(call);
    }
    return call != NULL;
}

static void on_end(struct op *op)
{
    struct lag_lane *lane = op->ctx;
    struct lag_query *query = lane->query;
    const struct wire_group_offset *row = &query->op->result.offsets_response.offsets[lane->index];

    if (op->status == STATUS_OK) {
        int64_t count = ((struct message_op *)op)->result.find_offset_response.offset - row->offset;
        query->lags[lane->index] = count > row->finished ? count - row->finished : 0;
    }
    query->call_count--;
    if (!ask_next(op->origin, lane) && query->call_count == 0) {
        op_complete(op->origin, &query->op->op, STATUS_OK);
    }
}

static bool groups_share_describe(struct groups *groups, struct group_op *op)
{
    enum { LANES_MAX = 64, QUERY_MS = 2000 };

    struct broker_shard *broker = groups->hosted->broker;
    const struct group_presence group = groups_presence(groups, op->group);

    if (group.exists && group.kind != GROUP_KIND_SHARE) {
        return answer(groups, op, STATUS_GROUP_WRONG_KIND);
    }
    groups_find_offsets(groups, op);
    uint32_t count = op->result.offsets_response.offset_count;
    int64_t *lags = region_alloc(&op->op.results, count, sizeof *lags);
    struct lag_lane *lanes = region_alloc(&op->op.results, LANES_MAX, sizeof *lanes);
    struct lag_query *query = region_alloc(&op->op.results, 1, sizeof *query);
    if (!lags || !lanes || !query) {
        return answer(groups, op, STATUS_NO_MEMORY);
    }
    ((struct share_describe_op *)op)->lags = memset(lags, UINT8_MAX, count * sizeof *lags); /* -1 */
    *query = (struct lag_query){.op = op,
                                .lags = lags,
                                .deadline_ns = broker->now_ns + (QUERY_MS * NS_PER_MS)};
    for (uint32_t index = 0; index < LANES_MAX; index++) {
        lanes[index].query = query;
        (void)ask_next(broker, &lanes[index]);
    }
    return query->call_count > 0 || answer(groups, op, STATUS_OK);
}

void share_describe_start(struct hosted_partition *hosted, struct op *op)
{
    group_enqueue(hosted, op, groups_share_describe);
}
