/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Produce and InitProducerId. Each partition of a request becomes one operation, and its batch is
 * stored as the client sent it.
 *
 * As in Kafka, an idempotent producer that a partition does not know may start at any sequence
 * number. That alone would let a new producer's second batch overtake a first one that was refused,
 * for example because the node was not the leader yet. Each connection therefore remembers the
 * producers whose first batch (sequence 0) is pending or has failed. Later batches of such a
 * producer are rejected unless the partition already has a batch from it.
 *
 * If one batch is refused, the next one in the pipeline may find a sequence gap. librdkafka answers
 * OUT_OF_ORDER_SEQUENCE_NUMBER by resending its batches in a new producer epoch, which duplicates
 * those that were committed, and old versions stop with a fatal error. So a gap gets a retriable
 * error for a while after a retriable refusal on the same connection. The same holds after a leader
 * change, because another node may have refused or lost the earlier batch.
 */
#include "base/checksum.h"
#include "base/endian.h"
#include "config/config_limits.h"
#include "metadata/records.h"
#include "node/peer/peer_memory.h"
#include "node/service/client_memory.h"
#include "node/service/partition_ops.h"
#include "protocol/kafka/session.h"
#include "protocol/kafka/transactions.h"
#include "record/batch.h"

enum {
    VERSION_RECORD_BATCH = 3,
    VERSION_STORAGE_ERROR = 4,
    VERSION_ZSTD = 7,
    VERSION_TXN_V2 = 12,
    VERSION_TOPIC_IDS = 13
};

/* How long InitProducerId waits for a node that has just started to get its block of ids. */
enum { PRODUCER_ID_WAIT_MS = 2000, PRODUCER_ID_RETRY_MS = 20 };

/* A sequence gap gets a retriable error for this long after a refused batch or a leader change. */
#define PIPELINE_NS UINT64_C(10000000000)

struct partition_write {
    struct produce_op produce;
    const struct kafka_produce_response_topic *topic; /* Its name is null if its id is unknown. */
    /* Hashes of the producer id and the partition, by the topic's name and by its id, since a
     * client may switch between the two. Both are 0 if the batch needs no tracking. */
    uint64_t writers[2];
};

/* -- First batches -- */

/* Without memory, the connection closes, and the client resends its batches in order. */
static void remember_first_batch(struct kafka_call *call, uint64_t writer)
{
    struct call_state *state = call_state_of(call);
    struct kafka_session *session = state->session;
    struct hash_set *set = &session->first_batches;
    struct io *io = state->region.io;
    size_t bytes = hash_set_bytes(set);
    size_t bytes_max =
        session_request_limit(io, &session->service, bytes, client_request_bytes_max(io));

    if (!hash_set_add(set, io, writer, bytes_max)) {
        longjmp(*state->on_no_memory, 1);
    }
    session->host->charge(session->connection, (int64_t)(hash_set_bytes(set) - bytes));
}

static void forget_first_batch(struct kafka_call *call, const struct partition_write *write)
{
    if (write->writers[0] == 0) {
        return;
    }
    struct kafka_session *session = call_state_of(call)->session;
    struct hash_set *set = &session->first_batches;
    size_t bytes = hash_set_bytes(set);

    for (size_t at = 0; at < COUNT_OF(write->writers); at++) {
        hash_set_remove(set, io_loop_io(session->loop), write->writers[at]);
    }
    session->host->charge(session->connection, -(int64_t)(bytes - hash_set_bytes(set)));
}

static uint64_t hash_writer(uint64_t seed, struct bytes topic)
{
    uint64_t hash = checksum_hash64(seed, topic);

    return MAX(hash, 1);
}

/* Keep a producer's later batches from overtaking its first one (sequence 0). If @write is a first
 * batch, remember it. If the producer's first batch is still pending or has failed, set `is_strict`
 * on @write, so that the log rejects it unless the log already knows the producer. */
static void track_first_batch(struct kafka_call *call, struct partition_write *write, int32_t index)
{
    const uint8_t *batch = write->produce.batch.data;
    int64_t producer = (int64_t)get_be64(batch + BATCH_PRODUCER_ID_POSITION);
    bool is_first = get_be32(batch + BATCH_BASE_SEQUENCE_POSITION) == 0;
    const struct hash_set *set = &call_state_of(call)->session->first_batches;
    if (producer < 0 || (!is_first && set->count == 0)) {
        return;
    }
    /* The set's address is a seed that the client does not know. */
    const int64_t key[] = {producer, index};
    uint64_t hash =
        checksum_hash64((uintptr_t)set, (struct bytes){(const uint8_t *)key, sizeof key});
    const struct bytes name = write->topic->name;
    const struct topic_id routed = cluster_log_topic(&write->produce.op.log, &index);
    const struct bytes id = {name.data ? routed.value : write->topic->topic_id.value,
                             TOPIC_ID_BYTES};
    uint64_t *writers = write->writers;
    writers[1] = hash_writer(hash, id);
    writers[0] = name.data ? hash_writer(hash, name) : writers[1];
    if (is_first) {
        remember_first_batch(call, writers[0]);
    } else {
        write->produce.is_strict =
            hash_set_contains(set, writers[0]) || hash_set_contains(set, writers[1]);
    }
}

/* -- Produce -- */

static bool is_retriable(int16_t code)
{
    return code == KAFKA_NOT_LEADER_OR_FOLLOWER || code == KAFKA_UNKNOWN_TOPIC_OR_PARTITION ||
           code == KAFKA_REQUEST_TIMED_OUT || code == KAFKA_NOT_ENOUGH_REPLICAS ||
           code == KAFKA_KAFKA_STORAGE_ERROR || code == KAFKA_CONCURRENT_TRANSACTIONS ||
           code == KAFKA_UNKNOWN_TOPIC_ID;
}

static void fail_partition(struct kafka_call *call,
                           const struct partition_write *write,
                           struct kafka_produce_response_partition *row,
                           struct bytes message)
{
    struct kafka_session *session = call_state_of(call)->session;
    const struct op *op = &write->produce.op;
    bool is_gap =
        op->status == STATUS_OUT_OF_ORDER_SEQUENCE || op->status == STATUS_UNKNOWN_PRODUCER;
    uint64_t cause_ns = MAX(session->refused_ns, write->produce.takeover_ns);

    if (is_gap && cause_ns > 0 && op->since_ns < cause_ns + PIPELINE_NS) {
        row->error_code = KAFKA_NOT_LEADER_OR_FOLLOWER;
        message = bytes_of_text("an earlier batch is missing; resend the batches in order");
    } else if (is_retriable(row->error_code)) {
        session->refused_ns = io_now_mono_ns(call_state_of(call)->region.io);
    }
    row->error_message = message;
    const struct invalid_records *invalid = write->produce.invalid;
    KAFKA_ROWS(call, row, record_errors, invalid ? invalid->count : 0);
    for (uint32_t at = 0; invalid && at < invalid->count; at++) {
        row->record_errors[at] = (struct kafka_produce_record_error){
            (int32_t)invalid->records[at].index,
            bytes_of_text(record_fault_text(invalid->records[at].fault))};
    }
    row->current_leader =
        kafka_leader_hint(call, op, row->error_code, &call->response.produce.node_endpoints,
                          &call->response.produce.node_endpoints_count);
    row->current_leader_count = row->current_leader != nullptr;
    if (call->has_no_response) {
        /* A producer with acks=0 gets no response, so only closing the connection makes it refresh
         * its metadata. */
        struct bytes name = write->topic->name.data ? write->topic->name : bytes_of_text("?");
        struct bytes reason = kafka_format(
            call,
            "a produce with acks=0 to partition %d of topic '%.*s' failed with error %d: %.*s",
            row->index, (int)name.count, (const char *)name.data, row->error_code,
            (int)message.count, message.data ? (const char *)message.data : "");
        kafka_disconnect(call, (const char *)reason.data);
    }
}

/* A V1 producer's sequence numbers continue across transactions, even if the topic was recreated.
 * UNKNOWN_PRODUCER_ID makes it abort and restart at 0 in a new epoch, whereas librdkafka treats
 * OUT_OF_ORDER_SEQUENCE_NUMBER as fatal. */
static bool must_restart_sequence(const struct produce_op *produce)
{
    return produce->op.status == STATUS_UNKNOWN_PRODUCER && produce->txn.id.count > 0 &&
           !produce->txn.adds_partition && !produce->is_strict;
}

/* Return the error for a batch with a reused sequence number. It must make the producer start a new
 * epoch, and must not be retriable: the next batch may fit the log's sequence, and librdkafka takes
 * its success as proof that all earlier batches were written. TRANSACTION_ABORTABLE is better if
 * the client knows it, because Java can answer UNKNOWN_PRODUCER_ID by restarting at 0 in the same
 * epoch. */
static int16_t reused_sequence_error(struct kafka_call *call, const struct produce_op *produce)
{
    bool knows_abortable =
        kafka_txn_downgrade(call, KAFKA_TRANSACTION_ABORTABLE) == KAFKA_TRANSACTION_ABORTABLE;

    return produce->txn.id.count > 0 && knows_abortable ? KAFKA_TRANSACTION_ABORTABLE
                                                        : KAFKA_UNKNOWN_PRODUCER_ID;
}

static void on_produced(struct kafka_call *call, struct op *op, void *ctx)
{
    struct partition_write *write = container_of(op, struct partition_write, produce.op);
    struct kafka_produce_response_partition *row = ctx;

    row->error_code = kafka_error_of(op->status);
    /* A duplicate so old that its offset is forgotten cannot be a retry: Kafka clients have at most
     * five batches in flight, and the partition remembers more than five per producer. Report it,
     * like a batch from an unknown producer, as out of order. */
    if (op->status == STATUS_UNKNOWN_PRODUCER ||
        (op->status == STATUS_OK && write->produce.is_old_duplicate)) {
        row->error_code = KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER;
    }
    if (must_restart_sequence(&write->produce)) {
        row->error_code = KAFKA_UNKNOWN_PRODUCER_ID;
    }
    if (op->status == STATUS_SEQUENCE_REUSED) {
        row->error_code = reused_sequence_error(call, &write->produce);
    }
    if (row->error_code == KAFKA_UNKNOWN_PRODUCER_ID) {
        /* Java would retry after -1, and renumber its batches after an offset past its last one. */
        row->log_start_offset = 0;
    }
    if (row->error_code == KAFKA_KAFKA_STORAGE_ERROR && call->version < VERSION_STORAGE_ERROR) {
        row->error_code = KAFKA_NOT_LEADER_OR_FOLLOWER;
    }
    if (row->error_code == KAFKA_COORDINATOR_NOT_AVAILABLE) { /* Old clients do not retry this. */
        row->error_code = KAFKA_NOT_ENOUGH_REPLICAS;
    }
    if (row->error_code != KAFKA_NONE) {
        row->error_code = kafka_txn_downgrade(call, row->error_code);
        fail_partition(call, write, row, kafka_message_of(op));
        return;
    }
    row->base_offset = write->produce.offset.value;
    row->log_append_time_ms = write->produce.append_time_ms;
    row->log_start_offset = write->produce.bounds.start.value;
    forget_first_batch(call, write);
}

/* Make the checks that are specific to Kafka's protocol. On failure, return the error code and set
 * *@ret_message. */
static int16_t check_request(const struct kafka_call *call,
                             struct bytes batch,
                             const char **ret_message)
{
    const struct kafka_produce_request *request = &call->request.produce;

    if (call->version < VERSION_RECORD_BATCH) {
        *ret_message = "message formats before Kafka 0.11 are not supported; upgrade the client";
        return KAFKA_UNSUPPORTED_VERSION;
    }
    if (request->acks < -1 || request->acks > 1) {
        *ret_message = "acks must be 0, 1 or -1 (all)";
        return KAFKA_INVALID_REQUIRED_ACKS;
    }
    if (batch.count < BATCH_HEADER_BYTES) {
        *ret_message = "the request has no complete record batch for this partition";
        return KAFKA_INVALID_RECORD;
    }
    uint16_t attributes = get_be16(batch.data + BATCH_ATTRIBUTES_POSITION);
    if (batch.data[BATCH_MAGIC_POSITION] < BATCH_MAGIC) {
        *ret_message = "message formats before Kafka 0.11 are not supported; upgrade the client";
        return KAFKA_INVALID_RECORD;
    }
    if ((attributes & BATCH_ATTRIBUTE_TRANSACTIONAL) &&
        (request->transactional_id.count == 0 ||
         request->transactional_id.count > WIRE_TXN_ID_BYTES_MAX)) {
        *ret_message = "the batch is transactional, but the request has no valid transactional id";
        return KAFKA_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    }
    if ((attributes & BATCH_ATTRIBUTE_CODEC_MASK) == BATCH_CODEC_ZSTD &&
        call->version < VERSION_ZSTD) {
        *ret_message = "zstd needs Produce version 7 or later";
        return KAFKA_UNSUPPORTED_COMPRESSION_TYPE;
    }
    return KAFKA_NONE;
}

/* Like check_request, for a batch that kafka_shorten_produce may have cut down to its header. */
static int16_t check_shortened(struct kafka_call *call,
                               struct bytes batch,
                               const char **ret_message)
{
    const struct bytes frame = call_state_of(call)->frame.bytes;

    if (batch.count > BATCH_HEADER_BYTES || get_be32(frame.data) < frame.count) {
        return KAFKA_NONE;
    }
    size_t bytes = (size_t)get_be32(batch.data + BATCH_LENGTH_POSITION) + BATCH_LENGTH_POSITION +
                   sizeof(int32_t);
    uint64_t bytes_max =
        MIN(BATCH_BYTES_MAX, peer_memory_batch_bytes_max(call_state_of(call)->region.io));
    if (bytes <= bytes_max) {
        *ret_message =
            "the batch did not fit into the node's buffer for one request; send it again";
        return KAFKA_NOT_ENOUGH_REPLICAS; /* Retriable, and implies that nothing was written. */
    }
    *ret_message =
        (const char *)kafka_format(
            call,
            "the batch has %zu bytes, but max.message.bytes is at most %d; send smaller batches",
            bytes, (int)bytes_max)
            .data;
    return KAFKA_MESSAGE_TOO_LARGE;
}

static void produce_partition(struct kafka_call *call,
                              const struct kafka_produce_response_topic *topic,
                              struct bytes batch,
                              struct kafka_produce_response_partition *row)
{
    static const enum acks acks[] = {ACKS_ALL, ACKS_NONE, ACKS_LEADER};
    const struct kafka_produce_request *request = &call->request.produce;
    struct partition_write *write = KAFKA_NEW(call, struct partition_write, 1);
    struct produce_op *produce = &write->produce;
    const char *message = "this node knows no such topic or partition";

    write->topic = topic;
    produce->op.kind = OP_PRODUCE;
    produce->batch = batch;
    row->error_code = check_request(call, batch, &message);
    if (row->error_code == KAFKA_NONE) {
        row->error_code =
            (int16_t)(topic->name.data ? kafka_route(call, &produce->op, topic->name, row->index)
                                       : KAFKA_UNKNOWN_TOPIC_ID);
        track_first_batch(call, write, row->index);
        message = row->error_code == KAFKA_TOPIC_AUTHORIZATION_FAILED
                      ? status_text(STATUS_TOPIC_DENIED)
                      : message;
    }
    if (row->error_code == KAFKA_NONE) {
        row->error_code = check_shortened(call, batch, &message);
    }
    if (row->error_code != KAFKA_NONE) {
        fail_partition(call, write, row, bytes_of_text(message));
        return;
    }
    /* Kafka applies the request's timeout only to the wait for other replicas. */
    produce->op.timeout_ms =
        request->acks == -1 ? kafka_remaining_ms(call, request->timeout_ms) : REQUEST_MS_MAX;
    produce->acks = acks[request->acks + 1];
    produce->token = produce->expected_end.value = -1;
    if (get_be16(batch.data + BATCH_ATTRIBUTES_POSITION) & BATCH_ATTRIBUTE_TRANSACTIONAL) {
        produce->txn.id = request->transactional_id;
        produce->txn.adds_partition = call->version >= VERSION_TXN_V2;
    }
    kafka_submit(call, &produce->op, on_produced, row);
}

void kafka_handle_produce(struct kafka_call *call)
{
    const struct kafka_produce_request *request = &call->request.produce;
    struct kafka_produce_response_topic *topics =
        KAFKA_ROWS(call, &call->response.produce, responses, request->topic_data_count);

    call->has_no_response = request->acks == 0;
    for (uint32_t t = 0; t < request->topic_data_count; t++) {
        const struct kafka_produce_request_topic *topic = &request->topic_data[t];
        struct kafka_produce_response_partition *rows =
            KAFKA_ROWS(call, &topics[t], partition_responses, topic->partition_data_count);
        topics[t].name = call->version >= VERSION_TOPIC_IDS
                             ? kafka_name_of_id(call, topic->topic_id)
                             : topic->name;
        topics[t].topic_id = topic->topic_id;
        for (uint32_t p = 0; p < topic->partition_data_count; p++) {
            rows[p].index = topic->partition_data[p].index;
            produce_partition(call, &topics[t], topic->partition_data[p].records, &rows[p]);
        }
    }
}

/* -- InitProducerId -- */

static void on_producer_id(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_init_producer_id_response *response = ctx;

    if (op->status == STATUS_OK) {
        response->producer_id = ((struct message_op *)op)->result.producer_id_response.producer;
        response->producer_epoch = 0;
    } else if (op->status == STATUS_CLUSTER_DENIED) {
        response->error_code = kafka_error_of(op->status);
    } else if (broker_node_of(call->broker)->identity->is_metadata_stale) { /* NOD-6 */
        /* A client repeats the request on the same connection for as long as that lasts. */
        response->error_code = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
        kafka_disconnect(call, "this node's replica of the metadata log has stopped, so the client "
                               "should ask another node for a producer id");
    } else if (kafka_remaining_ms(call, PRODUCER_ID_WAIT_MS) > 0) {
        kafka_sleep(call, PRODUCER_ID_RETRY_MS, kafka_handle_init_producer_id);
    } else {
        response->error_code = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
    }
}

void kafka_handle_init_producer_id(struct kafka_call *call)
{
    const struct kafka_init_producer_id_request *request = &call->request.init_producer_id;
    struct kafka_init_producer_id_response *response = &call->response.init_producer_id;

    response->producer_epoch = -1;
    if ((request->producer_id == -1) != (request->producer_epoch == -1)) {
        response->error_code = KAFKA_INVALID_REQUEST;
    } else if (request->transactional_id.data) {
        kafka_txn_init_producer(call);
    } else {
        struct message_op *id = KAFKA_NEW(call, struct message_op, 1);
        id->op.kind = OP_PRODUCER_ID;
        id->args.producer_id.producer = -1; /* Without transactions, the id is always a new one. */
        kafka_submit(call, &id->op, on_producer_id, response);
    }
}
