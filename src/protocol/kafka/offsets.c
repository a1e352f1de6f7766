/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The APIs that find or move offsets in a partition: ListOffsets, OffsetForLeaderEpoch and
 * DeleteRecords. Only a partition's leader serves them.
 */
#include "config/config_limits.h"
#include "node/service/partition_ops.h"
#include "protocol/kafka/call.h"

/* The replica id with which tools ask a follower for its offsets. */
enum { REPLICA_ID_DEBUGGING = -2 };

enum { VERSION_OFFSET_NOT_AVAILABLE = 5 };

/* Return an operation that looks up an offset in partition @index of @topic, or NULL with
 * *@ret_error set to a Kafka error code. */
static struct find_offset_op *new_lookup(struct kafka_call *call,
                                         struct bytes topic,
                                         int32_t index,
                                         int32_t leader_epoch,
                                         int16_t *ret_error)
{
    struct find_offset_op *find = KAFKA_NEW(call, struct find_offset_op, 1);

    find->op.kind = OP_FIND_OFFSET;
    find->op.timeout_ms = REQUEST_MS_MAX;
    find->op.leader_epoch = leader_epoch;
    find->op.has_leader_epoch = leader_epoch != -1;
    find->needs_leader = true;
    *ret_error = kafka_route(call, &find->op, topic, index);
    return *ret_error == KAFKA_NONE ? find : nullptr;
}

/* -- ListOffsets -- */

/* The negative timestamps that name an offset, and the version that introduced each. */
static const struct {
    int64_t timestamp;
    int16_t version;
    enum offset_query query;
} named_offsets[] = {
    {-1, 1, OFFSET_END},         {-2, 1, OFFSET_START},         {-3, 7, OFFSET_MAX_TIMESTAMP},
    {-4, 8, OFFSET_LOCAL_START}, {-5, 9, OFFSET_LAST_UPLOADED}, {-6, 11, OFFSET_UPLOADED_END},
};

static void on_offset(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct find_offset_op *find = container_of(op, struct find_offset_op, op);
    struct kafka_list_offsets_response_partition *row = ctx;

    row->error_code = kafka_error_of(op->status);
    if (row->error_code == KAFKA_OFFSET_NOT_AVAILABLE &&
        call->version < VERSION_OFFSET_NOT_AVAILABLE) {
        row->error_code = KAFKA_LEADER_NOT_AVAILABLE;
    }
    bool needs_record = find->query == OFFSET_AT_TIME || find->query == OFFSET_MAX_TIMESTAMP;
    if (op->status == STATUS_OK && (!needs_record || find->timestamp_ms >= 0)) {
        row->offset = find->offset.value;
        row->timestamp = find->timestamp_ms;
        row->leader_epoch = find->epoch;
    }
}

static void list_offset(struct kafka_call *call,
                        struct bytes topic,
                        const struct kafka_list_offsets_request_partition *wanted,
                        struct kafka_list_offsets_response_partition *row)
{
    enum offset_query query = OFFSET_AT_TIME;

    for (size_t index = 0; index < COUNT_OF(named_offsets); index++) {
        if (wanted->timestamp == named_offsets[index].timestamp &&
            call->version >= named_offsets[index].version) {
            query = named_offsets[index].query;
        }
    }
    row->partition_index = wanted->partition_index;
    if (query == OFFSET_AT_TIME && wanted->timestamp < 0) {
        row->error_code = KAFKA_UNSUPPORTED_VERSION;
        return;
    }
    struct find_offset_op *find = new_lookup(call, topic, wanted->partition_index,
                                             wanted->current_leader_epoch, &row->error_code);
    if (find) {
        find->query = query;
        find->isolation = call->request.list_offsets.isolation_level == KAFKA_READ_COMMITTED
                              ? ISOLATION_COMMITTED
                              : ISOLATION_UNCOMMITTED;
        find->timestamp_ms = wanted->timestamp;
        find->needs_leader = call->request.list_offsets.replica_id != REPLICA_ID_DEBUGGING;
        kafka_submit(call, &find->op, on_offset, row);
    }
}

void kafka_handle_list_offsets(struct kafka_call *call)
{
    const struct kafka_list_offsets_request *request = &call->request.list_offsets;
    struct kafka_list_offsets_response_topic *topics =
        KAFKA_ROWS(call, &call->response.list_offsets, topics, request->topics_count);

    for (uint32_t t = 0; t < request->topics_count; t++) {
        const struct kafka_list_offsets_request_topic *topic = &request->topics[t];
        struct kafka_list_offsets_response_partition *rows =
            KAFKA_ROWS(call, &topics[t], partitions, topic->partitions_count);
        topics[t].name = topic->name;
        for (uint32_t p = 0; p < topic->partitions_count; p++) {
            list_offset(call, topic->name, &topic->partitions[p], &rows[p]);
        }
    }
}

/* -- OffsetForLeaderEpoch -- */

static void on_epoch_end(struct kafka_call *, struct op *op, void *ctx)
{
    const struct find_offset_op *find = container_of(op, struct find_offset_op, op);
    struct kafka_offset_for_leader_epoch_response_partition *row = ctx;

    row->error_code = kafka_error_of(op->status);
    if (op->status == STATUS_OK) {
        row->leader_epoch = find->epoch;
        row->end_offset = find->offset.value;
    }
}

static void find_epoch_end(struct kafka_call *call,
                           struct bytes topic,
                           const struct kafka_offset_for_leader_epoch_request_partition *wanted,
                           struct kafka_offset_for_leader_epoch_response_partition *row)
{
    struct find_offset_op *find =
        new_lookup(call, topic, wanted->partition, wanted->current_leader_epoch, &row->error_code);

    row->partition = wanted->partition;
    if (find) {
        find->query = OFFSET_EPOCH_END;
        find->epoch = wanted->leader_epoch;
        kafka_submit(call, &find->op, on_epoch_end, row);
    }
}

void kafka_handle_offset_for_leader_epoch(struct kafka_call *call)
{
    const struct kafka_offset_for_leader_epoch_request *request =
        &call->request.offset_for_leader_epoch;
    struct kafka_offset_for_leader_epoch_response_topic *topics =
        KAFKA_ROWS(call, &call->response.offset_for_leader_epoch, topics, request->topics_count);

    for (uint32_t t = 0; t < request->topics_count; t++) {
        const struct kafka_offset_for_leader_epoch_request_topic *topic = &request->topics[t];
        struct kafka_offset_for_leader_epoch_response_partition *rows =
            KAFKA_ROWS(call, &topics[t], partitions, topic->partitions_count);
        topics[t].topic = topic->topic;
        for (uint32_t p = 0; p < topic->partitions_count; p++) {
            find_epoch_end(call, topic->topic, &topic->partitions[p], &rows[p]);
        }
    }
}

/* -- DeleteRecords -- */

/* Shorter DeleteRecords timeouts are raised to this value. Clients may send 0, which works in Kafka
 * if the partition has one replica. In Pyralog it would always time out, because the request must
 * wait for a log write even then. */
enum { DELETE_RECORDS_MS_MIN = 5000 };

static void on_records_deleted(struct kafka_call *, struct op *op, void *ctx)
{
    struct kafka_delete_records_response_partition *row = ctx;

    row->error_code = kafka_error_of(op->status);
    if (op->status == STATUS_OK) {
        row->low_watermark = container_of(op, struct produce_op, op)->bounds.start.value;
    }
}

static void delete_records(struct kafka_call *call,
                           struct bytes topic,
                           int64_t before,
                           struct kafka_delete_records_response_partition *row)
{
    struct produce_op *deletion = KAFKA_NEW(call, struct produce_op, 1);

    deletion->op.kind = OP_DELETE_RECORDS;
    row->error_code = kafka_route(call, &deletion->op, topic, row->partition_index);
    if (row->error_code != KAFKA_NONE) {
        return;
    }
    int32_t timeout_ms = call->request.delete_records.timeout_ms;
    deletion->op.timeout_ms = kafka_remaining_ms(call, MAX(timeout_ms, DELETE_RECORDS_MS_MIN));
    deletion->delete_before.value = before;
    kafka_submit(call, &deletion->op, on_records_deleted, row);
}

void kafka_handle_delete_records(struct kafka_call *call)
{
    const struct kafka_delete_records_request *request = &call->request.delete_records;
    struct kafka_delete_records_response_topic *topics =
        KAFKA_ROWS(call, &call->response.delete_records, topics, request->topics_count);

    for (uint32_t t = 0; t < request->topics_count; t++) {
        const struct kafka_delete_records_request_topic *topic = &request->topics[t];
        struct kafka_delete_records_response_partition *rows =
            KAFKA_ROWS(call, &topics[t], partitions, topic->partitions_count);
        topics[t].name = topic->name;
        for (uint32_t p = 0; p < topic->partitions_count; p++) {
            rows[p].partition_index = topic->partitions[p].partition_index;
            delete_records(call, topic->name, topic->partitions[p].offset, &rows[p]);
        }
    }
}
