/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/txn_client.h"

#include <stdlib.h>

#include "base/endian.h"
#include "base/time_units.h"
#include "group/offsets.h"
#include "record/builder.h"
#include "record/iterator.h"
#include "record/partitioner.h"
#include "wire/txn.h"

enum {
    VALUE_BYTES = 200,
    PRODUCE_TIMEOUT_MS = 2000,
    READ_COMMITTED = 1,
    LATEST = -1,
    EARLIEST = -2
};

#define GROUP              "copiers"
#define ATTEMPT_TIMEOUT_NS (3 * NS_PER_S)

/* -- Topics and routing -- */

const char *txn_client_topic(enum sim_txn_log log)
{
    /* Disk faults aim at files whose names start with "topic". */
    static const char *const names[] = {"topic_left", "topic_right", "topic_compacted",
                                        "topic_table"};
    return names[log];
}

struct wire_message txn_client_create_request(enum sim_txn_log log, struct sim_settings settings)
{
    settings.cleanup_policy =
        log >= SIM_TXN_COMPACTED ? TOPIC_CLEANUP_COMPACT : TOPIC_CLEANUP_DELETE;
    settings.table = log == SIM_TXN_TABLE ? SIM_TABLE_ON : 0;
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{3, (uint8_t)log}},
                                                       .name = bytes_of_text(txn_client_topic(log)),
                                                       .partition_count = 1,
                                                       .timeout_ms = 500}};
    sim_put_settings(&request, settings);
    return request;
}

static bool is_for_partition(int16_t api)
{
    return api == KAFKA_API_Produce || api == KAFKA_API_Fetch || api == KAFKA_API_ListOffsets;
}

static bool is_for_group(int16_t api)
{
    return api == KAFKA_API_TxnOffsetCommit || api == KAFKA_API_OffsetFetch;
}

/* Return a random node, preferring one that is up. */
static int32_t draw_node(struct txn_client *client)
{
    int32_t number = (int32_t)prng_below(&client->prng, (uint64_t)client->nodes);
    for (int32_t left = client->nodes; left > 0 && !cluster_sim_is_up(client->cluster, number);
         left--) {
        number = (number + 1) % client->nodes;
    }
    return number;
}

const struct view_partition *txn_client_route(struct txn_client *client,
                                              const struct sim_txn_request *request)
{
    int32_t number = draw_node(client);
    if (!cluster_sim_is_up(client->cluster, number)) {
        return nullptr;
    }
    const char *topic = txn_client_topic(request->log);
    int32_t partition = 0;
    if (is_for_group(request->api)) {
        topic = OFFSETS_TOPIC;
        partition = offsets_partition(bytes_of_text(GROUP), OFFSETS_PARTITIONS);
    } else if (!is_for_partition(request->api)) {
        topic = TXN_TOPIC;
        partition = partitioner_partition(bytes_of_text(request->id), TXN_PARTITIONS);
    }
    const struct metadata_view *view =
        service_metadata(cluster_sim_broker(client->cluster, number, 0));
    return view_partition(view_topic_by_name(view, bytes_of_text(topic)), partition);
}

struct log_id txn_client_log_at(struct cluster_sim *cluster, int32_t number, enum sim_txn_log log)
{
    const struct view_partition *partition = nullptr;
    if (cluster_sim_is_up(cluster, number)) {
        const struct metadata_view *view = service_metadata(cluster_sim_broker(cluster, number, 0));
        partition =
            view_partition(view_topic_by_name(view, bytes_of_text(txn_client_topic(log))), 0);
    }
    return partition ? partition->log : (struct log_id){0};
}

/* -- Requests -- */

#define SEND(client, Name, name, version, ...)                     \
    kafka_client_send(&(client)->kafka, KAFKA_API_##Name, version, \
                      &(union kafka_request){.name = {__VA_ARGS__}})

#define PRODUCER_OF(request)                                                              \
    .transactional_id = bytes_of_text((request)->id), .producer_id = (request)->producer, \
    .producer_epoch = (request)->epoch

static int16_t draw_version(struct txn_client *client, int16_t first, int16_t last)
{
    return (int16_t)prng_between(&client->prng, first, last);
}

/* Return @v2 for a producer that speaks the second protocol, and otherwise an earlier version. */
static int16_t protocol_version(struct txn_client *client, int16_t v2)
{
    return (int16_t)(v2 - (client->request.is_v2 ? 0 : draw_version(client, 1, 4)));
}

static void send_batch(struct txn_client *client, uint32_t first, uint32_t count)
{
    const struct sim_txn_request *request = &client->request;
    static uint8_t value[VALUE_BYTES + SIM_TXN_PADDING_MAX];
    uint8_t memory[((SIM_TXN_PRODUCED_MAX + 1) * VALUE_BYTES) + SIM_TXN_PADDING_MAX];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    for (uint32_t index = first; index < first + count; index++) {
        const struct sim_txn_record *one = &request->records[index];
        uint8_t key = (uint8_t)('a' + one->key);
        size_t value_bytes = VALUE_BYTES + (index == 0 ? request->padding_bytes : 0);
        put_le32(value, one->number);
        struct record record = {.timestamp = one->number, .key = {&key, 1}};
        record.value = one->is_tombstone ? (struct bytes){0} : (struct bytes){value, value_bytes};
        enum pyr_err err = builder_add(&builder, &record, nullptr);
        ASSERT(err == PYR_OK);
    }
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    struct bytes id = {0};
    if (request->id) {
        id = bytes_of_text(request->id);
        identity.producer_id = request->producer;
        identity.producer_epoch = request->epoch;
        identity.base_sequence = request->sequence + (int32_t)first;
        identity.is_transactional = true;
    }
    struct bytes_mut batch = builder_seal(&builder, &identity);
    struct kafka_produce_request_partition partition = {.records = {batch.data, batch.count}};
    struct kafka_produce_request_topic topic = {.name =
                                                    bytes_of_text(txn_client_topic(request->log)),
                                                .partition_data = &partition,
                                                .partition_data_count = 1};
    SEND(client, Produce, produce, protocol_version(client, 12), .transactional_id = id, .acks = -1,
         .timeout_ms = PRODUCE_TIMEOUT_MS, .topic_data = &topic, .topic_data_count = 1);
}

static uint32_t records_per_batch(const struct sim_txn_request *request)
{
    return request->is_pipelined ? 1 : request->record_count;
}

static void send_fetch(struct txn_client *client, struct bytes name)
{
    const struct sim_txn_request *request = &client->request;
    struct sim_txn_session *session = &client->session;
    session->is_partition_omitted = session->epoch > 0 && session->offset == request->offset;
    session->offset = request->offset;
    struct kafka_fetch_request_partition partition = {.current_leader_epoch = -1,
                                                      .fetch_offset = request->offset,
                                                      .last_fetched_epoch = -1,
                                                      .partition_max_bytes = request->bytes_max};
    struct kafka_fetch_request_topic topic = {.topic = name,
                                              .partitions = &partition,
                                              .partitions_count = 1};
    SEND(client, Fetch, fetch, draw_version(client, client->has_session ? 7 : 4, 12),
         .replica_id = -1, .max_wait_ms = request->timeout_ms, .min_bytes = 1,
         .max_bytes = INT32_MAX, .isolation_level = READ_COMMITTED, .session_id = session->id,
         .session_epoch = client->has_session ? session->epoch : -1, .topics = &topic,
         .topics_count = !session->is_partition_omitted);
}

static void send_to_partition(struct txn_client *client, struct bytes name)
{
    const struct sim_txn_request *request = &client->request;
    if (request->api == KAFKA_API_Fetch) {
        send_fetch(client, name);
    } else if (request->api == KAFKA_API_ListOffsets) {
        struct kafka_list_offsets_request_partition partition = {
            0, -1, request->is_earliest ? EARLIEST : LATEST};
        struct kafka_list_offsets_request_topic topic = {.name = name,
                                                         .partitions = &partition,
                                                         .partitions_count = 1};
        SEND(client, ListOffsets, list_offsets, draw_version(client, 2, 8), .replica_id = -1,
             .isolation_level = READ_COMMITTED, .topics = &topic, .topics_count = 1);
    } else {
        for (uint32_t first = 0; first < request->record_count;
             first += records_per_batch(request)) {
            send_batch(client, first, records_per_batch(request));
        }
    }
}

static void send_to_coordinator(struct txn_client *client, struct bytes name)
{
    const struct sim_txn_request *request = &client->request;
    const struct bytes group = bytes_of_text(GROUP);
    struct kafka_topic_partitions topic = {name, &(int32_t){0}, 1};
    struct kafka_txn_offset_commit_request_partition offset = {.committed_offset = request->offset};
    struct kafka_txn_offset_commit_request_topic offsets = {.name = name,
                                                            .partitions = &offset,
                                                            .partitions_count = 1};
    switch (request->api) {
    case KAFKA_API_InitProducerId:
        SEND(client, InitProducerId, init_producer_id, draw_version(client, 3, 5),
             PRODUCER_OF(request), .transaction_timeout_ms = request->timeout_ms);
        break;
    case KAFKA_API_AddPartitionsToTxn:
        SEND(client, AddPartitionsToTxn, add_partitions_to_txn, draw_version(client, 0, 3),
             PRODUCER_OF(request), .topics = &topic, .topics_count = 1);
        break;
    case KAFKA_API_AddOffsetsToTxn:
        SEND(client, AddOffsetsToTxn, add_offsets_to_txn, draw_version(client, 0, 4),
             PRODUCER_OF(request), .group_id = group);
        break;
    case KAFKA_API_TxnOffsetCommit:
        SEND(client, TxnOffsetCommit, txn_offset_commit, protocol_version(client, 5),
             PRODUCER_OF(request), .group_id = group, .generation_id_or_member_epoch = -1,
             .topics = &offsets, .topics_count = 1);
        break;
    case KAFKA_API_EndTxn:
        SEND(client, EndTxn, end_txn, protocol_version(client, 5), PRODUCER_OF(request),
             .committed = request->is_commit);
        break;
    default:
        SEND(client, OffsetFetch, offset_fetch, 7, .group_id = group,
             .topics = &(struct kafka_offset_fetch_request_topic){topic.name,
                                                                  {{0}},
                                                                  topic.partition_indexes,
                                                                  1},
             .topics_count = 1, .require_stable = true);
    }
}

/* -- Responses -- */

static void add_record(struct sim_txn_response *response, struct sim_txn_record record)
{
    size_t count = response->record_count++;
    if ((count & (count + 1)) == 0) { /* The capacity doubles. */
        response->records = realloc(response->records, 2 * (count + 1) * sizeof record);
    }
    ASSERT(response->records);
    response->records[count] = record;
}

/* Apply the rule of Kafka's consumers to the batch with @header: a producer counts as aborted from
 * a listed offset up to its next abort marker, which uses up the entry in @row. */
static bool is_aborted(const struct kafka_fetch_response_partition *row,
                       const struct batch_header *header,
                       bool is_abort_marker)
{
    bool is_listed = false;
    for (uint32_t index = 0; row && index < row->aborted_transactions_count; index++) {
        struct kafka_aborted_transaction *entry = &row->aborted_transactions[index];
        if (entry->producer_id == header->producer_id &&
            entry->first_offset <= batch_offset_last(header)) {
            is_listed = true;
            entry->first_offset = is_abort_marker ? INT64_MAX : entry->first_offset;
        }
    }
    return is_listed && batch_is_transactional(header);
}

static void consume_batch(struct sim_txn_response *response,
                          const struct batch_iter *batch,
                          const struct kafka_fetch_response_partition *row)
{
    struct record_iter iter;
    struct record_view record;
    bool is_marker = batch_is_control(&batch->header);
    ASSERT(batch_verify(batch->data, &batch->header, nullptr) == PYR_OK);
    record_iter_init(&iter, &batch->header, batch_records(batch->data, &batch->header));
    while (record_iter_next(&iter, &record)) {
        ASSERT(record.key.count == (is_marker ? 4 : 1));
        bool is_abort_marker = is_marker && record.key.data[3] == 0;
        if (!is_aborted(row, &batch->header, is_abort_marker) && !is_marker &&
            record.offset >= response->offset) {
            add_record(response, (struct sim_txn_record){(uint32_t)record.timestamp,
                                                         (uint32_t)(record.key.data[0] - 'a'),
                                                         !record.value.data, record.offset});
        }
    }
    response->offset = MAX(response->offset, batch_offset_end(&batch->header));
}

void txn_client_consume(struct sim_txn_response *response,
                        struct bytes batches,
                        int64_t offset,
                        const struct kafka_fetch_response_partition *row)
{
    response->record_count = 0;
    response->offset = offset;
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        consume_batch(response, &iter, row);
    }
}

void txn_client_take_rows(struct sim_txn_response *response,
                          const struct wire_table_entries *entries)
{
    response->record_count = 0;
    for (uint32_t index = 0; index < entries->row_count; index++) {
        const struct wire_table_entry *row = &entries->rows[index];
        ASSERT(row->key.count == 1 && row->value.count == VALUE_BYTES);
        add_record(response, (struct sim_txn_record){get_le32(row->value.data),
                                                     (uint32_t)(row->key.data[0] - 'a'), false,
                                                     row->version});
    }
}

static int16_t take_produced(struct txn_client *client,
                             const struct kafka_produce_response_partition *row)
{
    ASSERT((row->error_code == KAFKA_NONE) == (row->base_offset >= 0));
    for (uint32_t index = 0;
         row->error_code == KAFKA_NONE && index < records_per_batch(&client->request); index++) {
        struct sim_txn_record record = client->request.records[client->response.record_count];
        record.offset = row->base_offset + index;
        add_record(&client->response, record);
    }
    return row->error_code;
}

static int16_t take_fetched(struct txn_client *client, const struct kafka_fetch_response *from)
{
    struct sim_txn_session *session = &client->session;
    ASSERT(from->error_code == KAFKA_NONE); /* There are too few sessions for an eviction. */
    ASSERT(from->responses_count == 1 || session->epoch > 0);
    const struct kafka_fetch_response_partition unchanged = {.last_stable_offset = session->stable,
                                                             .high_watermark =
                                                                 session->high_watermark,
                                                             .records = {&(struct bytes){0}, 1}};
    client->response.is_unchanged = from->responses_count == 0;
    const struct kafka_fetch_response_partition *row =
        client->response.is_unchanged ? &unchanged : from->responses->partitions;
    session->id = from->session_id;
    session->epoch = session->id != 0 ? session->epoch + 1 : 0;
    client->response.stable = session->stable = row->last_stable_offset;
    client->response.high_watermark = session->high_watermark = row->high_watermark;
    client->response.start = row->log_start_offset;
    txn_client_consume(&client->response, row->records.pieces[0], client->request.offset, row);
    return row->error_code;
}

/* Copy the results of @from, the response to a request for @api, and return its error code. */
static int16_t take_response(struct txn_client *client,
                             int16_t api,
                             const union kafka_response *from)
{
    struct sim_txn_response *response = &client->response;
    switch (api) {
    case KAFKA_API_InitProducerId:
        response->producer = from->init_producer_id.producer_id;
        response->epoch = from->init_producer_id.producer_epoch;
        return from->init_producer_id.error_code;
    case KAFKA_API_EndTxn:
        response->producer = from->end_txn.producer_id;
        response->epoch = from->end_txn.producer_epoch;
        return from->end_txn.error_code;
    case KAFKA_API_AddPartitionsToTxn:
        return from->add_partitions_to_txn.topics->partitions->error_code;
    case KAFKA_API_AddOffsetsToTxn:
        return from->add_offsets_to_txn.error_code;
    case KAFKA_API_TxnOffsetCommit:
        return from->txn_offset_commit.topics->partitions->error_code;
    case KAFKA_API_Produce:
        return take_produced(client, from->produce.responses->partition_responses);
    case KAFKA_API_Fetch:
        return take_fetched(client, &from->fetch);
    case KAFKA_API_ListOffsets:
        response->offset = from->list_offsets.topics->partitions->offset;
        return from->list_offsets.topics->partitions->error_code;
    case KAFKA_API_OffsetFetch:
        if (from->offset_fetch.error_code != KAFKA_NONE) {
            return from->offset_fetch.error_code;
        }
        response->offset = from->offset_fetch.topics->partitions->committed_offset;
        return from->offset_fetch.topics->partitions->error_code;
    default: /* FindCoordinator was sent in place of the request. */
        return (int16_t)(from->find_coordinator.error_code != KAFKA_NONE
                             ? from->find_coordinator.error_code
                             : KAFKA_NOT_COORDINATOR);
    }
}

static void finish(struct txn_client *client)
{
    const struct log_id log = txn_client_log_at(client->cluster, client->node, client->request.log);
    if (!log_id_equal(&log, &client->response.log)) {
        client->response.log = (struct log_id){0};
    }
    client->is_busy = false;
    if (client->on_done) {
        client->on_done(client->ctx);
    }
}

static void on_response(void *ctx,
                        const struct kafka_header *header,
                        union kafka_response *response)
{
    struct txn_client *client = ctx;
    if (client->response.error == KAFKA_NONE) { /* The first error of a pipeline counts. */
        client->response.error = take_response(client, header->key, response);
    }
    if (client->kafka.pending_count == 0) {
        finish(client);
    }
}

static void on_close(void *ctx)
{
    txn_client_poll(ctx);
}

/* -- The client -- */

void txn_client_send(struct txn_client *client, const struct sim_txn_request *request)
{
    ASSERT(!client->is_busy);
    client->is_busy = true;
    client->sent_ns = cluster_sim_now_ns(client->cluster);
    client->request = *request;
    client->response =
        (struct sim_txn_response){.producer = -1, .records = client->response.records};
    client->kafka.on_response = on_response;
    client->kafka.on_close = on_close;
    client->kafka.ctx = client;

    const struct view_partition *partition = txn_client_route(client, request);
    int32_t leader = partition ? view_leader(partition).node.value : 0;
    int32_t node = leader > 0 ? leader - 1 : draw_node(client);
    if (node != client->node) {
        kafka_client_disconnect(&client->kafka);
    }
    if (!client->kafka.connection) {
        client->session = (struct sim_txn_session){0};
    }
    client->node = node;
    client->response.log = txn_client_log_at(client->cluster, node, request->log);
    uint32_t shard = (uint32_t)prng_below(&client->prng, CLUSTER_SIM_SHARDS_MAX);
    if (!client->kafka.connection &&
        !kafka_client_connect(&client->kafka, client->cluster, node, shard)) {
        return;
    }
    const struct bytes topic = bytes_of_text(txn_client_topic(request->log));
    if (is_for_partition(request->api)) {
        send_to_partition(client, topic);
    } else if (partition) {
        send_to_coordinator(client, topic);
    } else { /* This creates the coordinator's topic. */
        bool is_group = is_for_group(request->api);
        SEND(client, FindCoordinator, find_coordinator, 3,
             .key = bytes_of_text(is_group ? GROUP : request->id), .key_type = (int8_t)!is_group);
    }
}

void txn_client_poll(struct txn_client *client)
{
    bool is_late = client->sent_ns + ATTEMPT_TIMEOUT_NS <= cluster_sim_now_ns(client->cluster);
    if (client->is_busy && (is_late || !client->kafka.connection)) {
        kafka_client_disconnect(&client->kafka);
        client->response.error = SIM_TXN_NO_RESPONSE;
        finish(client);
    }
}

int16_t txn_client_call(struct txn_client *client, const struct sim_txn_request *request)
{
    txn_client_send(client, request);
    while (client->is_busy) {
        cluster_sim_run(client->cluster, NS_PER_MS);
        txn_client_poll(client);
    }
    return client->response.error;
}

void txn_client_deinit(struct txn_client *client)
{
    kafka_client_deinit(&client->kafka);
    free(client->response.records);
}

bool txn_client_is_retriable(int16_t error)
{
    return error == SIM_TXN_NO_RESPONSE || error == KAFKA_UNKNOWN_TOPIC_OR_PARTITION ||
           error == KAFKA_LEADER_NOT_AVAILABLE || error == KAFKA_NOT_LEADER_OR_FOLLOWER ||
           error == KAFKA_REQUEST_TIMED_OUT || error == KAFKA_COORDINATOR_LOAD_IN_PROGRESS ||
           error == KAFKA_COORDINATOR_NOT_AVAILABLE || error == KAFKA_NOT_COORDINATOR ||
           error == KAFKA_NOT_ENOUGH_REPLICAS || error == KAFKA_CONCURRENT_TRANSACTIONS ||
           error == KAFKA_KAFKA_STORAGE_ERROR || error == KAFKA_OFFSET_NOT_AVAILABLE ||
           error == KAFKA_UNSTABLE_OFFSET_COMMIT;
}

bool txn_client_is_reuse_error(int16_t error)
{
    return error == KAFKA_UNKNOWN_PRODUCER_ID || error == KAFKA_TRANSACTION_ABORTABLE;
}
