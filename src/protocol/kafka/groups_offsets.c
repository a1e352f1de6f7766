/* SPDX-License-Identifier: Apache-2.0 */
/*
 * OffsetCommit, TxnOffsetCommit, OffsetDelete and OffsetFetch. Kafka's clients name topics, but
 * offsets are stored by topic id. The offsets of a deleted topic therefore disappear at once, a new
 * topic with the same name starts without offsets, and a restored topic gets its offsets back.
 */
#include <string.h>

#include "node/service/admin_ops.h"
#include "protocol/kafka/groups.h"
#include "protocol/kafka/transactions.h"

/* How long OffsetFetch waits for the controller to confirm this node's metadata. */
enum { CONFIRM_MS = 2000 };

enum {
    OFFSETS_VERSION_MEMBER_EPOCH = 9,
    OFFSETS_VERSION_TOPIC_IDS = 10,
    TXN_OFFSETS_VERSION_TXN_V2 = 5,
    TXN_OFFSETS_VERSION_TOPIC_IDS = 6, /* This version also has the errors of KIP-848. */
};

/* -- OffsetCommit, TxnOffsetCommit and OffsetDelete -- */

/* Initialize @row, a group's offset entry, for partition @number of the topic @name. Return
 * KAFKA_NONE, or an error code if the client may not read the topic or there is no such
 * partition. @name is null for an unknown topic id. */
static int16_t row_init(struct kafka_call *call,
                        struct wire_group_offset *row,
                        struct bytes name,
                        int32_t number)
{
    const struct view_topic *topic = view_topic_by_name(service_metadata(call->broker), name);
    int16_t refusal = (int16_t)(name.data ? kafka_authorize(call, OP_FETCH, name)
                                          : KAFKA_UNKNOWN_TOPIC_OR_PARTITION);

    if (refusal != KAFKA_NONE) {
        return refusal;
    }
    if (!view_partition(topic, number)) {
        return KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
    }
    *row = (struct wire_group_offset){.topic = topic->topic.id, .partition = number};
    return KAFKA_NONE;
}

/* Report @error for all partitions of an OffsetCommit, except those whose error is @kept. */
static void fail_commit(struct kafka_call *call, int16_t error, int16_t kept)
{
    const struct kafka_offset_commit_response *response = call->state;

    for (uint32_t topic = 0; topic < response->topics_count; topic++) {
        struct kafka_partition_error *rows = response->topics[topic].partitions;
        for (uint32_t index = 0; index < response->topics[topic].partitions_count; index++) {
            rows[index].error_code = (int16_t)(rows[index].error_code == kept ? kept : error);
        }
    }
}

/* Report UNKNOWN_TOPIC_ID for the topics whose ids were not found. */
static void report_unknown_ids(const struct kafka_offset_commit_response *response)
{
    for (uint32_t at = 0; at < response->topics_count; at++) {
        const struct kafka_topic_errors *topic = &response->topics[at];
        for (uint32_t index = 0; !topic->name.data && index < topic->partitions_count; index++) {
            int16_t *error = &topic->partitions[index].error_code;
            *error = (int16_t)(*error == KAFKA_UNKNOWN_TOPIC_OR_PARTITION ? KAFKA_UNKNOWN_TOPIC_ID
                                                                          : *error);
        }
    }
}

static void on_committed(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct group_op *commit = ctx;
    int16_t error = kafka_txn_error(call, op);
    bool has_newer_errors =
        call->version >=
        (commit->txn.id.count > 0 ? TXN_OFFSETS_VERSION_TOPIC_IDS : OFFSETS_VERSION_MEMBER_EPOCH);

    if (op->status == STATUS_GROUP_NOT_EMPTY) {
        error = KAFKA_UNKNOWN_MEMBER_ID;
    } else if (op->status == STATUS_GROUP_STALE_EPOCH && !has_newer_errors) {
        error = KAFKA_ILLEGAL_GENERATION;
    } else if (op->status == STATUS_GROUP_UNKNOWN_MEMBER && !commit->group_exists) {
        error = has_newer_errors ? KAFKA_GROUP_ID_NOT_FOUND : KAFKA_ILLEGAL_GENERATION;
    }
    if (error != KAFKA_NONE) {
        fail_commit(call, error,
                    error == KAFKA_GROUP_AUTHORIZATION_FAILED ? KAFKA_GROUP_AUTHORIZATION_FAILED
                                                              : KAFKA_UNKNOWN_TOPIC_OR_PARTITION);
    }
    /* Java's consumer commits before it gives up a deleted topic. After UNKNOWN_TOPIC_ID, it would
     * retry until the rebalance times out. */
    if (!commit->holds_deleted_topic) {
        report_unknown_ids(call->state);
    }
}

/* Process one topic, @wanted, of an OffsetCommit request. Put each partition's error code in
 * @result and the valid offsets in @rows. Return the number of valid offsets. */
static uint32_t add_commits(struct kafka_call *call,
                            const struct kafka_offset_commit_request_topic *wanted,
                            bool has_topic_ids,
                            struct kafka_topic_errors *result,
                            struct wire_group_offset *rows)
{
    struct kafka_partition_error *errors =
        KAFKA_ROWS(call, result, partitions, wanted->partitions_count);
    uint32_t count = 0;

    result->name = has_topic_ids ? kafka_name_of_id(call, wanted->topic_id) : wanted->name;
    result->topic_id = wanted->topic_id;
    for (uint32_t index = 0; index < wanted->partitions_count; index++) {
        const struct kafka_offset_commit_request_partition *given = &wanted->partitions[index];
        int16_t error = row_init(call, &rows[count], result->name, given->partition_index);
        if (error == KAFKA_NONE && given->committed_metadata.count > OFFSETS_METADATA_BYTES_MAX) {
            error = KAFKA_OFFSET_METADATA_TOO_LARGE;
        }
        errors[index] = (struct kafka_partition_error){given->partition_index, error};
        rows[count].offset = MAX(given->committed_offset, -1);
        rows[count].epoch = MAX(0, given->committed_leader_epoch);
        rows[count].metadata = given->committed_metadata;
        if (error == KAFKA_NONE) {
            count++;
        }
    }
    return count;
}

/* Serve @request, as a part of the transaction @txn unless that is NULL. */
static void commit_offsets(struct kafka_call *call,
                           const struct kafka_offset_commit_request *request,
                           const struct txn_write *txn,
                           struct kafka_offset_commit_response *response)
{
    struct kafka_topic_errors *results = KAFKA_ROWS(call, response, topics, request->topics_count);
    bool has_topic_ids =
        call->version >= (txn ? TXN_OFFSETS_VERSION_TOPIC_IDS : OFFSETS_VERSION_TOPIC_IDS);
    size_t count_max = 0;
    uint32_t count = 0;

    for (uint32_t index = 0; index < request->topics_count; index++) {
        count_max += request->topics[index].partitions_count;
    }
    struct wire_group_offset *rows = KAFKA_NEW(call, struct wire_group_offset, count_max);
    for (uint32_t index = 0; index < request->topics_count; index++) {
        count += add_commits(call, &request->topics[index], has_topic_ids, &results[index],
                             &rows[count]);
    }
    int16_t error = KAFKA_NONE;
    struct group_op *commit = kafka_group_op(call, OP_OFFSETS_COMMIT, request->group_id, &error);
    if (commit && txn) {
        bool is_valid = txn->id.count > 0 && txn->id.count <= WIRE_TXN_ID_BYTES_MAX;
        error = is_valid ? KAFKA_NONE : KAFKA_INVALID_REQUEST;
        commit->txn = *txn;
    }
    call->state = response;
    if (!commit || error != KAFKA_NONE) {
        fail_commit(call, error, error);
        return;
    }
    commit->member = request->member_id;
    commit->instance = request->group_instance_id;
    commit->generation = request->generation_id_or_member_epoch;
    commit->has_member_epoch = txn || call->version >= OFFSETS_VERSION_MEMBER_EPOCH;
    commit->args.offsets.offsets = rows;
    commit->args.offsets.offset_count = count;
    kafka_submit(call, &commit->op, on_committed, commit);
}

void kafka_handle_offset_commit(struct kafka_call *call)
{
    commit_offsets(call, &call->request.offset_commit, nullptr, &call->response.offset_commit);
}

void kafka_handle_txn_offset_commit(struct kafka_call *call)
{
    const struct kafka_txn_offset_commit_request *request = &call->request.txn_offset_commit;
    const struct txn_write txn = {.id = request->transactional_id,
                                  .producer_id = request->producer_id,
                                  .producer_epoch = request->producer_epoch,
                                  .adds_partition = call->version >= TXN_OFFSETS_VERSION_TXN_V2};
    struct kafka_offset_commit_request plain = {.group_id = request->group_id,
                                                .generation_id_or_member_epoch =
                                                    request->generation_id_or_member_epoch,
                                                .member_id = request->member_id,
                                                .group_instance_id = request->group_instance_id};
    struct kafka_offset_commit_response *response =
        kafka_alloc_rows(call, KAFKA_STRUCT_offset_commit_response, 1);

    KAFKA_ROWS(call, &plain, topics, request->topics_count);
    for (uint32_t at = 0; at < request->topics_count; at++) {
        const struct kafka_txn_offset_commit_request_topic *topic = &request->topics[at];
        struct kafka_offset_commit_request_partition *rows =
            KAFKA_ROWS(call, &plain.topics[at], partitions, topic->partitions_count);
        plain.topics[at].name = topic->name;
        plain.topics[at].topic_id = topic->topic_id;
        for (uint32_t index = 0; index < topic->partitions_count; index++) {
            rows[index].partition_index = topic->partitions[index].partition_index;
            rows[index].committed_offset = topic->partitions[index].committed_offset;
            rows[index].committed_leader_epoch = topic->partitions[index].committed_leader_epoch;
            rows[index].committed_metadata = topic->partitions[index].committed_metadata;
        }
    }
    commit_offsets(call, &plain, &txn, response);
    /* The two responses share their partitions, which get their final errors later. */
    struct kafka_txn_offset_commit_response_topic *results =
        KAFKA_ROWS(call, &call->response.txn_offset_commit, topics, response->topics_count);
    for (uint32_t at = 0; at < response->topics_count; at++) {
        results[at].name = request->topics[at].name;
        results[at].topic_id = request->topics[at].topic_id;
        results[at].partitions = response->topics[at].partitions;
        results[at].partitions_count = response->topics[at].partitions_count;
    }
}

/* Set the error GROUP_SUBSCRIBED_TO_TOPIC on each partition of @topic whose offset was kept because
 * the group still subscribes to it. Each partition that has no error yet consumes one element of
 * the array @is_subscribed. Return a pointer to the first unused element. */
static const bool *report_kept(struct kafka_topic_errors *topic, const bool *is_subscribed)
{
    for (uint32_t index = 0; index < topic->partitions_count; index++) {
        if (topic->partitions[index].error_code == KAFKA_NONE && *is_subscribed++) {
            topic->partitions[index].error_code = KAFKA_GROUP_SUBSCRIBED_TO_TOPIC;
        }
    }
    return is_subscribed;
}

static void on_offsets_deleted(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_offset_delete_response *response = &call->response.offset_delete;
    const struct group_op *deletion = ctx;
    const bool *is_subscribed = deletion->is_subscribed;

    response->error_code = kafka_group_error(op);
    response->topics_count = op->status == STATUS_OK ? response->topics_count : 0;
    for (uint32_t index = 0; index < response->topics_count; index++) {
        is_subscribed = report_kept(&response->topics[index], is_subscribed);
    }
}

void kafka_handle_offset_delete(struct kafka_call *call)
{
    const struct kafka_offset_delete_request *request = &call->request.offset_delete;
    struct kafka_offset_delete_response *response = &call->response.offset_delete;
    struct group_op *deletion =
        kafka_group_op(call, OP_OFFSETS_DELETE, request->group_id, &response->error_code);
    size_t count_max = 0;

    if (!deletion) {
        return;
    }
    for (uint32_t index = 0; index < request->topics_count; index++) {
        count_max += request->topics[index].partitions_count;
    }
    struct wire_group_offset *rows = KAFKA_NEW(call, struct wire_group_offset, count_max);
    struct kafka_topic_errors *results = KAFKA_ROWS(call, response, topics, request->topics_count);
    for (uint32_t at = 0; at < request->topics_count; at++) {
        const struct kafka_offset_delete_request_topic *wanted = &request->topics[at];
        struct kafka_partition_error *errors =
            KAFKA_ROWS(call, &results[at], partitions, wanted->partitions_count);
        results[at].name = wanted->name;
        for (uint32_t index = 0; index < wanted->partitions_count; index++) {
            int32_t number = wanted->partitions[index].partition_index;
            errors[index].partition_index = number;
            errors[index].error_code =
                row_init(call, &rows[deletion->args.offsets.offset_count], wanted->name, number);
            deletion->args.offsets.offset_count += errors[index].error_code == KAFKA_NONE;
        }
    }
    deletion->args.offsets.offsets = rows;
    kafka_submit(call, &deletion->op, on_offsets_deleted, deletion);
}

/* -- OffsetFetch. The single group of a request before version 8 is handled as an array. -- */

/* Fill @result from @row, the group's committed offset for one partition (NULL if it has none). */
static void fill_offset(struct kafka_call *call,
                        struct kafka_offset_fetch_response_partition *result,
                        const struct wire_group_offset *row)
{
    result->metadata = bytes_of_text("");
    if (!row) {
        return;
    }
    if (row->offset == GROUP_OFFSET_UNSTABLE) {
        result->error_code = KAFKA_UNSTABLE_OFFSET_COMMIT;
        return;
    }
    result->committed_offset = row->offset;
    /* No leader has epoch 0, which stands for an unknown epoch in `__offsets`. */
    result->committed_leader_epoch = row->epoch > 0 ? row->epoch : -1;
    if (row->metadata.count > 0) {
        result->metadata = kafka_copy(call, row->metadata);
    }
}

/* Add the partitions requested in @wanted to @result. @rows holds their committed offsets in the
 * same order, or is NULL if there are no offsets to report. */
static void list_requested(struct kafka_call *call,
                           const struct kafka_offset_fetch_request_group *wanted,
                           struct kafka_offset_fetch_response_group *result,
                           const struct wire_group_offset *rows)
{
    struct kafka_offset_fetch_response_topic *topics =
        KAFKA_ROWS(call, result, topics, wanted->topics_count);

    for (uint32_t at = 0; at < wanted->topics_count; at++) {
        const struct kafka_offset_fetch_request_topic *topic = &wanted->topics[at];
        struct kafka_offset_fetch_response_partition *partitions =
            KAFKA_ROWS(call, &topics[at], partitions, topic->partition_indexes_count);
        int16_t error = result->error_code;
        if (error == KAFKA_NONE && !topic->name.data) {
            error = KAFKA_UNKNOWN_TOPIC_ID;
        } else if (error == KAFKA_NONE) {
            error = kafka_authorize(call, OP_METADATA, topic->name);
        }
        if (error == KAFKA_NOT_LEADER_OR_FOLLOWER) { /* This node's ACLs may be out of date. */
            error = result->error_code = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
        }
        topics[at].name = topic->name;
        topics[at].topic_id = topic->topic_id;
        for (uint32_t index = 0; index < topic->partition_indexes_count; index++) {
            partitions[index].partition_index = topic->partition_indexes[index];
            partitions[index].error_code = error;
            fill_offset(call, &partitions[index], rows);
            rows = rows ? rows + 1 : nullptr;
        }
    }
}

/* As in Kafka, list the topics that are unknown or forbidden after the others. */
static void move_refused_last(struct kafka_call *call,
                              struct kafka_offset_fetch_response_group *result)
{
    struct kafka_offset_fetch_response_topic *refused =
        KAFKA_NEW(call, struct kafka_offset_fetch_response_topic, result->topics_count);
    uint32_t refused_count = 0;

    for (uint32_t index = 0; index < result->topics_count; index++) {
        const struct kafka_offset_fetch_response_topic *topic = &result->topics[index];
        int error = topic->partitions_count > 0 ? topic->partitions->error_code : KAFKA_NONE;
        if (error == KAFKA_UNKNOWN_TOPIC_ID || error == KAFKA_TOPIC_AUTHORIZATION_FAILED) {
            refused[refused_count++] = *topic;
        } else {
            result->topics[index - refused_count] = *topic;
        }
    }
    memcpy(result->topics + result->topics_count - refused_count, refused,
           refused_count * sizeof *refused);
}

/* List all offsets in the result of @fetch, which are sorted by topic, except those of deleted
 * topics. */
static void list_all(struct kafka_call *call,
                     const struct group_op *fetch,
                     struct kafka_offset_fetch_response_group *result)
{
    const struct wire_group_offset *rows = fetch->result.offsets_response.offsets;
    uint32_t row_count = fetch->result.offsets_response.offset_count;
    KAFKA_RESERVE(call, result, topics, row_count);
    for (uint32_t first = 0, end = 0; first < row_count; first = end) {
        while (end < row_count &&
               memcmp(&rows[end].topic, &rows[first].topic, sizeof rows->topic) == 0) {
            end++;
        }
        const struct view_topic *topic =
            view_topic_by_id(service_metadata(call->broker), &rows[first].topic);
        if (!topic) {
            continue;
        }
        struct kafka_offset_fetch_response_topic *listed = &result->topics[result->topics_count++];
        listed->name = kafka_copy(call, view_kafka_name(topic->name));
        memcpy(listed->topic_id.value, topic->topic.id.value, TOPIC_ID_BYTES);
        KAFKA_ROWS(call, listed, partitions, end - first);
        for (uint32_t index = first; index < end; index++) {
            listed->partitions[index - first].partition_index = rows[index].partition;
            fill_offset(call, &listed->partitions[index - first], &rows[index]);
        }
    }
}

/* Complete @result, whose error code is set. @fetch is NULL if there are no offsets to report. */
static void finish_fetch(struct kafka_call *call,
                         struct kafka_offset_fetch_response_group *result,
                         const struct group_op *fetch)
{
    struct kafka_offset_fetch_response *response = &call->response.offset_fetch;
    const struct kafka_offset_fetch_request_group *wanted =
        &call->request.offset_fetch.groups[result - response->groups];

    if (fetch && !wanted->topics) {
        list_all(call, fetch, result);
    } else if (result->error_code == KAFKA_NONE || call->version < 2) {
        /* Version 1 has no field for the group's error, and reports it for each partition. */
        list_requested(call, wanted, result,
                       fetch ? fetch->result.offsets_response.offsets : nullptr);
        move_refused_last(call, result);
    }
    if (call->version < 8) {
        response->error_code = result->error_code;
        response->topics = result->topics;
        response->topics_count = result->topics_count;
    }
}

/* The state of an OffsetFetch for one group. */
struct group_fetch {
    const struct kafka_offset_fetch_request_group *wanted;
    struct kafka_offset_fetch_response_group *result;
    struct wire_group_offset *rows; /* One for each requested partition. */
    uint32_t row_count;
    bool is_confirmed; /* The metadata view has all topics that existed when the call started. */
};

static void submit_fetch(struct kafka_call *call, struct group_fetch *group);

/* Fill @group->rows, one element per requested partition, by looking up the current id of each
 * requested topic name. Return whether any topic id differs from the one stored before. */
static bool resolve_topics(struct kafka_call *call, struct group_fetch *group)
{
    struct wire_group_offset *row = group->rows;
    bool has_changed = false;

    for (uint32_t at = 0; at < group->wanted->topics_count; at++) {
        struct kafka_offset_fetch_request_topic *named = &group->wanted->topics[at];
        if (call->version >= OFFSETS_VERSION_TOPIC_IDS) {
            named->name = kafka_name_of_id(call, named->topic_id);
        }
        const struct view_topic *topic =
            kafka_may(call, OP_METADATA, named->name)
                ? view_topic_by_name(service_metadata(call->broker), named->name)
                : nullptr;
        const struct topic_id id = topic ? topic->topic.id : (struct topic_id){0};
        for (uint32_t index = 0; index < named->partition_indexes_count; index++, row++) {
            /* This node's metadata may lag, so do not check that the partition exists. For an
             * unknown topic or a negative number, look up partition -1, which never has a committed
             * offset. */
            int32_t number = named->partition_indexes[index];
            has_changed |= memcmp(&row->topic, &id, sizeof id) != 0;
            *row = (struct wire_group_offset){.topic = id,
                                              .partition = topic && number >= 0 ? number : -1};
        }
    }
    return has_changed;
}

static void on_confirmed(struct kafka_call *call, struct op *op, void *ctx)
{
    struct group_fetch *group = ctx;

    group->is_confirmed = op->status == STATUS_NOT_FOUND;
    if (group->is_confirmed) {
        submit_fetch(call, group);
    } else {
        group->result->error_code = KAFKA_NOT_COORDINATOR;
        finish_fetch(call, group->result, nullptr);
    }
}

static void on_offsets_fetched(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct group_op *fetch = op->status == STATUS_OK ? (const struct group_op *)op : nullptr;
    struct group_fetch *group = ctx;

    if (fetch && fetch->view.kind == GROUP_KIND_SHARE) {
        fetch = nullptr; /* Its rows are not committed offsets. */
    }
    if (fetch && !group->is_confirmed &&
        (fetch->has_unknown_topic || resolve_topics(call, group))) {
        /* The group may have offsets in a new topic that this node does not know yet. Reporting no
         * offsets would make the consumer reset its position, so refresh the metadata first. To do
         * that, send the controller a dummy request (alter a topic with no name). The error
         * response is delivered only after this node's metadata has caught up (FWD-1). */
        struct topic_op *probe = KAFKA_NEW(call, struct topic_op, 1);
        probe->op.kind = OP_TOPIC_ALTER;
        probe->op.timeout_ms = CONFIRM_MS;
        probe->args.is_dry_run = true;
        kafka_submit(call, &probe->op, on_confirmed, group);
    } else {
        group->result->error_code = kafka_group_error(op);
        finish_fetch(call, group->result, fetch);
    }
    service_release(op);
}

static void submit_fetch(struct kafka_call *call, struct group_fetch *group)
{
    int16_t error = KAFKA_NONE;
    struct group_op *fetch =
        kafka_group_op(call, OP_OFFSETS_FETCH, group->wanted->group_id, &error);

    (void)resolve_topics(call, group);
    if (!fetch) {
        /* A group with an invalid name is like any other group that does not exist. */
        group->result->error_code = (int16_t)(error == KAFKA_INVALID_GROUP_ID ? KAFKA_NONE : error);
        finish_fetch(call, group->result, nullptr);
        return;
    }
    fetch->member = group->wanted->member_id;
    fetch->generation = group->wanted->member_epoch;
    fetch->has_member_epoch = fetch->member.data || fetch->generation >= 0;
    fetch->requires_stable = call->request.offset_fetch.require_stable;
    fetch->args.offsets.offsets = group->rows;
    fetch->args.offsets.offset_count = group->row_count;
    kafka_submit(call, &fetch->op, on_offsets_fetched, group);
}

void kafka_handle_offset_fetch(struct kafka_call *call)
{
    struct kafka_offset_fetch_request *request = &call->request.offset_fetch;

    if (call->version < 8) {
        KAFKA_ROWS(call, request, groups, 1);
        request->groups->group_id = request->group_id;
        request->groups->topics = request->topics;
        request->groups->topics_count = request->topics_count;
    }
    KAFKA_ROWS(call, &call->response.offset_fetch, groups, request->groups_count);
    for (uint32_t index = 0; index < request->groups_count; index++) {
        struct group_fetch *group = KAFKA_NEW(call, struct group_fetch, 1);
        group->wanted = &request->groups[index];
        group->result = &call->response.offset_fetch.groups[index];
        group->result->group_id = group->wanted->group_id;
        for (uint32_t at = 0; at < group->wanted->topics_count; at++) {
            group->row_count += group->wanted->topics[at].partition_indexes_count;
        }
        group->rows = KAFKA_NEW(call, struct wire_group_offset, group->row_count);
        submit_fetch(call, group);
    }
}
