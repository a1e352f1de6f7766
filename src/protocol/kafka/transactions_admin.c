/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The APIs with which operators inspect and abort transactions: ListTransactions,
 * DescribeTransactions, DescribeProducers and WriteTxnMarkers.
 */
#include <stdlib.h>

#include "group/group_limits.h"
#include "group/topic_regex.h"
#include "protocol/kafka/session.h"
#include "protocol/kafka/transactions.h"

enum { PARTITION_WAIT_MS = 10000, MATCH_PAUSE_MS = 2 };

/* -- ListTransactions. Each node lists the ids that it coordinates, and clients ask all nodes. --
 */

struct listing {
    uint32_t states;   /* Bit i is set if the client wants enum txn_state i. */
    uint32_t capacity; /* Of the response's array. */
    struct topic_regex *pattern;
    uint32_t matched_count; /* The rows below this index match the pattern. */
};

static int compare_producers(const void *left, const void *right)
{
    return (*(const int64_t *)left > *(const int64_t *)right) -
           (*(const int64_t *)left < *(const int64_t *)right);
}

/* Add @row to the response if it passes the request's filters. */
static void list_row(struct kafka_call *call, const struct wire_txn_row *row)
{
    const struct kafka_list_transactions_request *request = &call->request.list_transactions;
    struct kafka_list_transactions_response *response = &call->response.list_transactions;
    struct listing *listing = call->state;

    /* In Kafka, an id that has had no transaction passes every filter on the duration. */
    bool is_too_young = row->state != TXN_EMPTY && row->age_ms <= request->duration_filter;

    if (!(listing->states >> row->state & 1) || is_too_young ||
        (request->producer_id_filters_count > 0 &&
         !bsearch(&row->producer, request->producer_id_filters, request->producer_id_filters_count,
                  sizeof(int64_t), compare_producers))) {
        return;
    }
    if (response->transaction_states_count == listing->capacity) {
        size_t bytes = listing->capacity * sizeof *response->transaction_states;
        response->transaction_states =
            memcpy(kafka_alloc(call, 2, bytes), response->transaction_states, bytes);
        listing->capacity *= 2;
    }
    struct bytes id = kafka_copy(call, row->id);
    response->transaction_states[response->transaction_states_count++] =
        (struct kafka_listed_transaction){id, row->producer,
                                          bytes_of_text(txn_state_name(row->state))};
}

static struct message_op *txn_page_create(struct kafka_call *call,
                                          struct log_id log,
                                          uint32_t shard_key)
{
    struct message_op *page = KAFKA_NEW(call, struct message_op, 1);

    page->op.kind = OP_TXN_LIST;
    page->op.log = log;
    page->op.shard_key = shard_key;
    return page;
}

static void on_txn_page(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct wire_txn_rows *page = ctx;

    for (uint32_t index = 0; op->status == STATUS_OK && index < page->row_count; index++) {
        list_row(call, &page->rows[index]);
    }
    if (op->status == STATUS_OK && page->resume.count > 0) {
        struct message_op *next = txn_page_create(call, op->log, op->shard_key);
        next->args.txn_list.after = kafka_copy(call, page->resume);
        kafka_submit(call, &next->op, on_txn_page, &next->result.txn_rows);
    } else if (op->status == STATUS_BUSY || op->status == STATUS_TIMEOUT ||
               op->status == STATUS_NO_MEMORY) {
        /* Any other failure means that this node is not the coordinator. */
        call->response.list_transactions.error_code = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
    }
    service_release(op);
}

/* Return the bit of the state called @name, or 0 if Kafka has no such state. */
static uint32_t state_bit(struct bytes name)
{
    for (unsigned state = 0; state < TXN_STATE_COUNT; state++) {
        if (bytes_equal(name, bytes_of_text(txn_state_name(state)))) {
            return 1U << state;
        }
    }
    bool is_unused = bytes_equal(name, bytes_of_text("Dead")) ||
                     bytes_equal(name, bytes_of_text("PrepareEpochFence"));
    return is_unused ? 1U << TXN_STATE_COUNT : 0;
}

/* Remove the ids that do not match the pattern, with pauses for the shard's other work. */
static void apply_pattern(struct kafka_call *call)
{
    struct kafka_list_transactions_response *response = &call->response.list_transactions;
    struct kafka_listed_transaction *rows = response->transaction_states;
    struct listing *listing = call->state;
    struct io *io = call_state_of(call)->region.io;
    uint64_t end_ns = io_now_mono_ns(io) + REGEX_SLICE_NS;

    while (listing->matched_count < response->transaction_states_count) {
        bool matches = false;
        if (io_now_mono_ns(io) > end_ns) {
            kafka_sleep(call, MATCH_PAUSE_MS, apply_pattern);
            return;
        }
        if (topic_regex_match(listing->pattern, rows[listing->matched_count].transactional_id,
                              &matches, nullptr) != PYR_OK) {
            response->error_code = KAFKA_INVALID_REGULAR_EXPRESSION;
            response->transaction_states_count = 0;
        } else if (matches) {
            listing->matched_count++;
        } else {
            rows[listing->matched_count] = rows[--response->transaction_states_count];
        }
    }
}

void kafka_handle_list_transactions(struct kafka_call *call)
{
    const struct kafka_list_transactions_request *request = &call->request.list_transactions;
    struct kafka_list_transactions_response *response = &call->response.list_transactions;
    const struct metadata_view *view = service_metadata(call->broker);
    const struct view_topic *topic = view_topic_by_name(view, bytes_of_text(TXN_TOPIC));

    if (!view_is_ready(view)) {
        response->error_code = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
        return;
    }
    struct listing *listing = KAFKA_NEW(call, struct listing, 1);
    struct bytes *unknown = KAFKA_NEW(call, struct bytes, request->state_filters_count);
    *listing = (struct listing){request->state_filters_count > 0 ? 0 : UINT32_MAX, .capacity = 1};
    call->state = listing;
    if (request->transactional_id_pattern.count > 0) {
        call_charge(call_state_of(call));
        enum pyr_err err =
            topic_regex_compile(request->transactional_id_pattern, &call_state_of(call)->region,
                                &listing->pattern, nullptr);
        if (err != PYR_OK) {
            response->error_code = err == PYR_ERR_INVALID ? KAFKA_INVALID_REGULAR_EXPRESSION
                                                          : KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
            return;
        }
        kafka_then(call, apply_pattern);
    }
    response->unknown_state_filters = unknown;
    KAFKA_RESERVE(call, response, transaction_states, listing->capacity);
    for (uint32_t index = 0; index < request->state_filters_count; index++) {
        uint32_t bit = state_bit(request->state_filters[index]);
        listing->states |= bit;
        if (bit == 0) {
            unknown[response->unknown_state_filters_count++] = request->state_filters[index];
        }
    }
    qsort(bytes_unconst(request->producer_id_filters), request->producer_id_filters_count,
          sizeof(int64_t), compare_producers);
    for (int32_t number = 0; topic && number < topic->topic.partition_count; number++) {
        const struct view_partition *partition = &topic->partitions[number];
        struct message_op *page = txn_page_create(call, partition->log, partition->shard_key);
        kafka_submit(call, &page->op, on_txn_page, &page->result.txn_rows);
    }
}

/* -- DescribeTransactions -- */

/* Group the partitions of @row, which are sorted by topic, into the topics of @result. */
static void list_partitions(struct kafka_call *call,
                            const struct wire_txn_row *row,
                            struct kafka_described_transaction *result)
{
    struct kafka_topic_partitions *topics =
        KAFKA_RESERVE(call, result, topics, row->partition_count);
    int32_t *number = KAFKA_NEW(call, int32_t, row->partition_count);
    const struct view_topic *previous = nullptr;

    for (uint32_t index = 0; index < row->partition_count; index++) {
        const struct topic_id id = cluster_log_topic(&row->partitions[index].log, number);
        const struct view_topic *topic = view_topic_by_id(service_metadata(call->broker), &id);
        if (!topic) {
            continue;
        }
        if (topic != previous) {
            topics[result->topics_count].name = kafka_copy(call, view_kafka_name(topic->name));
            topics[result->topics_count++].partition_indexes = number;
        }
        topics[result->topics_count - 1].partition_indexes_count++;
        previous = topic;
        number++;
    }
}

static void on_transaction_described(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct wire_txn_row *row = ((struct message_op *)op)->result.txn_rows.rows;
    struct kafka_described_transaction *result = ctx;

    result->error_code = kafka_txn_error(call, op);
    if (op->status == STATUS_OK) {
        result->transaction_state = bytes_of_text(txn_state_name(row->state));
        result->transaction_timeout_ms = row->timeout_ms;
        result->transaction_start_time_ms = row->start_ms;
        result->producer_id = row->producer;
        result->producer_epoch = (int16_t)row->epoch;
        list_partitions(call, row, result);
    }
    service_release(op);
}

void kafka_handle_describe_transactions(struct kafka_call *call)
{
    uint32_t count = call->request.describe_transactions.transactional_ids_count;
    struct kafka_described_transaction *results =
        KAFKA_ROWS(call, &call->response.describe_transactions, transaction_states, count);

    for (uint32_t index = 0; index < count; index++) {
        struct kafka_described_transaction *result = &results[index];
        result->transactional_id = call->request.describe_transactions.transactional_ids[index];
        struct message_op *describe =
            kafka_txn_op(call, OP_TXN_DESCRIBE, result->transactional_id, &result->error_code);
        if (describe) {
            kafka_submit(call, &describe->op, on_transaction_described, result);
        }
    }
}

/* -- DescribeProducers -- */

static void on_producers(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct wire_producer_list_response *list =
        &((struct message_op *)op)->result.producer_list_response;
    struct kafka_describe_producers_response_partition *result = ctx;

    result->error_code = kafka_error_of(op->status);
    result->error_message = kafka_copy(call, kafka_message_of(op));
    KAFKA_ROWS(call, result, active_producers, op->status == STATUS_OK ? list->row_count : 0);
    for (uint32_t index = 0; index < result->active_producers_count; index++) {
        const struct wire_producer_row *row = &list->rows[index];
        result->active_producers[index] =
            (struct kafka_producer_state){.producer_id = row->producer,
                                          .producer_epoch = row->epoch,
                                          .last_sequence = row->last_sequence,
                                          .last_timestamp = row->last_timestamp_ms,
                                          .coordinator_epoch = row->coordinator_epoch,
                                          .current_txn_start_offset = row->open_offset};
    }
    service_release(op);
}

static void describe_producers(struct kafka_call *call,
                               const struct kafka_topic_partitions *wanted,
                               struct kafka_describe_producers_response_topic *result)
{
    result->name = wanted->name;
    KAFKA_ROWS(call, result, partitions, wanted->partition_indexes_count);
    for (uint32_t index = 0; index < wanted->partition_indexes_count; index++) {
        struct kafka_describe_producers_response_partition *row = &result->partitions[index];
        struct message_op *list = KAFKA_NEW(call, struct message_op, 1);
        list->op.kind = OP_PRODUCER_LIST;
        list->op.timeout_ms = PARTITION_WAIT_MS;
        row->partition_index = wanted->partition_indexes[index];
        row->error_code = kafka_route(call, &list->op, wanted->name, row->partition_index);
        if (row->error_code == KAFKA_NONE) {
            kafka_submit(call, &list->op, on_producers, row);
        }
    }
}

void kafka_handle_describe_producers(struct kafka_call *call)
{
    const struct kafka_describe_producers_request *request = &call->request.describe_producers;
    struct kafka_describe_producers_response_topic *results =
        KAFKA_ROWS(call, &call->response.describe_producers, topics, request->topics_count);

    for (uint32_t at = 0; at < request->topics_count; at++) {
        describe_producers(call, &request->topics[at], &results[at]);
    }
}

/* -- WriteTxnMarkers. The leader accepts only aborts from a client. -- */

static void on_marker_written(struct kafka_call *, struct op *op, void *ctx)
{
    *(int16_t *)ctx = kafka_error_of(op->status);
}

static void write_markers(struct kafka_call *call,
                          const struct kafka_txn_marker *marker,
                          const struct kafka_topic_partitions *wanted,
                          struct kafka_topic_errors *result)
{
    int16_t refusal = kafka_authorize(call, OP_TXN_MARKER, (struct bytes){0});

    result->name = wanted->name;
    KAFKA_ROWS(call, result, partitions, wanted->partition_indexes_count);
    for (uint32_t index = 0; index < wanted->partition_indexes_count; index++) {
        struct kafka_partition_error *row = &result->partitions[index];
        struct message_op *write = KAFKA_NEW(call, struct message_op, 1);
        write->op.kind = OP_TXN_MARKER;
        write->op.timeout_ms = PARTITION_WAIT_MS;
        write->args.txn_marker =
            (struct wire_txn_marker){.producer = marker->producer_id,
                                     .epoch = marker->producer_epoch,
                                     .coordinator_epoch = marker->coordinator_epoch,
                                     .is_commit = marker->transaction_result};
        row->partition_index = wanted->partition_indexes[index];
        row->error_code = refusal;
        if (refusal == KAFKA_NONE) {
            row->error_code = kafka_route(call, &write->op, wanted->name, row->partition_index);
        }
        if (row->error_code == KAFKA_NONE) {
            kafka_submit(call, &write->op, on_marker_written, &row->error_code);
        }
    }
}

void kafka_handle_write_txn_markers(struct kafka_call *call)
{
    const struct kafka_write_txn_markers_request *request = &call->request.write_txn_markers;
    struct kafka_txn_marker_result *results =
        KAFKA_ROWS(call, &call->response.write_txn_markers, markers, request->markers_count);

    for (uint32_t index = 0; index < request->markers_count; index++) {
        const struct kafka_txn_marker *marker = &request->markers[index];
        results[index].producer_id = marker->producer_id;
        KAFKA_ROWS(call, &results[index], topics, marker->topics_count);
        for (uint32_t at = 0; at < marker->topics_count; at++) {
            write_markers(call, marker, &marker->topics[at], &results[index].topics[at]);
        }
    }
}
