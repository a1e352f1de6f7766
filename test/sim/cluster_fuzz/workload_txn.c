/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Producers that write to topics, a compacted topic and a table, and commit a group's offsets, in
 * Kafka transactions of both protocol versions. They commit, abort, stall beyond their timeout and
 * restart, and two of them share a transactional id. Any request may be delayed or repeated on
 * another connection. After the faults end, every producer must commit once more.
 *
 * Under version 1, a server cannot always tell which transaction a late request belongs to. So a
 * producer takes a new epoch after a transaction with an unacknowledged batch, as the Java client
 * does, and also if an EndTxn or TxnOffsetCommit may still be under way, or a batch for a topic
 * that may be created again.
 *
 * The exception imitates librdkafka: a producer sometimes ignores an acknowledgment, aborts, and
 * uses the same epoch and sequence numbers in its next transaction (PRD-11).
 */
#include "sim/cluster_fuzz/workload_txn.h"

#include <stdlib.h>

enum { WRITES_MAX = 4, TIMEOUT_MS = 5000, RETRY_MS = 100, RESTART_MS = 2000 };

static_assert(MODEL_TXN_RECORDS_MAX / MODEL_TXNS_MAX >= WRITES_MAX * SIM_TXN_PRODUCED_MAX,
              "the model has space for the records of every transaction");

static uint32_t below(struct fuzz_txns *txns, uint32_t end)
{
    return (uint32_t)prng_below(&txns->prng, end);
}

/* Return true once in @tries, but never after the faults have ended. */
static bool misbehaves(struct fuzz_txns *txns, uint32_t tries)
{
    return !txns->fuzz->is_draining && below(txns, tries) == 0;
}

/* Return a random time within the next @ms. */
static uint64_t within(struct fuzz_txns *txns, uint32_t ms)
{
    return cluster_sim_now_ns(txns->fuzz->cluster) + below(txns, ms) * NS_PER_MS;
}

const char *txn_workload_id(uint32_t index)
{
    static const char *const ids[FUZZ_TXN_IDS] = {"first", "second", "third"};
    return ids[index];
}

enum sim_txn_log txn_workload_input(uint32_t index)
{
    return index == SIM_TXN_RIGHT ? SIM_TXN_TABLE : index; /* A deleted topic loses its offsets. */
}

/* Return a number that keeps rising with the @epoch of @id when its @producer id is replaced. */
static int64_t total_epoch(const struct fuzz_txn_id *id, int64_t producer, int16_t epoch)
{
    return ((int64_t)txn_faults_generation(id, producer) << 16) + epoch;
}

void txn_workload_trace(const struct fuzz *fuzz, const char *name, const struct txn_client *client)
{
    const struct sim_txn_request *request = &client->request;
    const struct sim_txn_response *response = &client->response;
    bool has_written = request->api == KAFKA_API_Produce && response->record_count > 0;
    const char *outcome = request->is_commit ? "commit" : "abort";
    fuzz_trace(fuzz,
               "%s: %s %s on node %d (V%d, producer %lld.%d, sequence %d, offset %lld): error %d, "
               "offset %lld, %u records",
               name, kafka_api_of(request->api)->name,
               request->api == KAFKA_API_EndTxn ? outcome : txn_client_topic(request->log),
               client->node + 1, 1 + request->is_v2, (long long)request->producer, request->epoch,
               request->sequence, (long long)request->offset, response->error,
               (long long)(has_written ? response->records[0].offset : response->offset),
               response->record_count);
}

/* -- Choosing the next request -- */

/* Return whether the model has space for a transaction. Half of it is kept for the last ones. */
static bool may_begin(const struct fuzz_txns *txns)
{
    return txns->model.txn_count < MODEL_TXNS_MAX / (txns->fuzz->is_draining ? 1 : 2);
}

/* Fill the Produce @request with new records of transaction @txn. Unless @like is nullptr, they
 * have its keys and tombstones. A batch of tombstones then differs from @like only in its time. */
static void draw_records(struct fuzz_txns *txns,
                         uint32_t txn,
                         const struct sim_txn_request *like,
                         struct sim_txn_request *request)
{
    request->record_count = like ? like->record_count : 1 + below(txns, SIM_TXN_PRODUCED_MAX);
    for (uint32_t index = 0; index < request->record_count; index++) {
        struct sim_txn_record record = {.number = txns->model.record_count++, .offset = -1};
        record.key = below(txns, 1 + below(txns, SIM_TXN_KEYS)); /* The higher keys are rare. */
        record.is_tombstone = request->id && below(txns, 5) == 0;
        if (like) {
            record.key = like->records[index].key;
            record.is_tombstone = like->records[index].is_tombstone;
        }
        request->records[index] = record;
        txns->model.records[record.number] = (struct model_record){record, request->log, txn};
    }
}

/* Replace @producer with a new process, which knows only the transactional id. */
static void restart(struct fuzz_txn_producer *producer)
{
    producer->request = (struct sim_txn_request){.id = txn_workload_id(producer->id),
                                                 .producer = -1,
                                                 .epoch = -1,
                                                 .is_v2 = below(producer->txns, 2) == 0};
    producer->has_request = false;
    producer->is_open = false;
    producer->needs_epoch = true;
    producer->next_ns = within(producer->txns, RESTART_MS);
}

static void begin(struct fuzz_txns *txns, struct fuzz_txn_producer *producer)
{
    producer->is_open = true;
    producer->txn = txns->model.txn_count++;
    producer->writes_left = 1 + below(txns, WRITES_MAX);
    producer->added = producer->request.is_v2 ? UINT32_MAX : 0;
    producer->commits_offset = below(txns, 2) == 0;
    producer->must_abort = false;
    producer->request.offset = producer->txn;
    /* A record that is never removed lets the final check find out every outcome. */
    const struct fuzz_options *options = txns->fuzz->options;
    bool loses_records = options->txn_deletes_topic || options->txn_retention_bytes > 0;
    producer->request.log = loses_records ? SIM_TXN_LEFT : below(txns, SIM_TXN_COMPACTED);
    txns->model.txns[producer->txn].input = txn_workload_input(producer->id);
}

static int16_t prepare_end(struct fuzz_txns *txns, struct fuzz_txn_producer *producer)
{
    const struct fuzz_txn_id *id = &txns->ids[producer->id];
    producer->request.is_commit = !producer->must_abort && !misbehaves(txns, 4);
    if (!producer->request.is_commit) {
        txn_model_decide(&txns->model, producer->txn, MODEL_ABORTED, "its producer aborted it");
    } else if (total_epoch(id, producer->request.producer, producer->request.epoch) < id->epoch) {
        txn_model_decide(&txns->model, producer->txn, MODEL_ABORTED, "its producer was fenced");
    } else {
        txn_model_decide(&txns->model, producer->txn, MODEL_COMMITTING, "its commit was sent");
    }
    return KAFKA_API_EndTxn;
}

/* Return the batch that the next one of @producer should resemble, or nullptr. */
static const struct sim_txn_request *draw_pattern(struct fuzz_txns *txns,
                                                  const struct fuzz_txn_producer *producer)
{
    static const struct sim_txn_request repeatable = {.record_count = 1,
                                                      .records = {{.is_tombstone = true}}};
    const struct sim_txn_request *lost = &producer->unacknowledged[producer->request.log];

    if (lost->record_count > 0) {
        return below(txns, 8) != 0 ? lost : nullptr;
    }
    return !producer->request.is_v2 && misbehaves(txns, 6) ? &repeatable : nullptr;
}

/* Fill in the next request of @producer, and return its API. */
static int16_t prepare(struct fuzz_txns *txns, struct fuzz_txn_producer *producer)
{
    struct sim_txn_request *request = &producer->request;
    if (!producer->is_open && producer->needs_epoch) {
        request->timeout_ms = misbehaves(txns, 3) ? 1 + (int32_t)below(txns, 1000) : TIMEOUT_MS;
        return KAFKA_API_InitProducerId;
    }
    if (!producer->is_open && producer->needs_offset) {
        request->log = txn_workload_input(producer->id);
        return KAFKA_API_OffsetFetch;
    }
    if (!producer->is_open) {
        begin(txns, producer);
    }
    if (producer->must_abort || (producer->writes_left == 0 && !producer->commits_offset)) {
        return prepare_end(txns, producer);
    }
    if (producer->writes_left == 0) {
        request->log = txn_workload_input(producer->id);
        return (producer->added >> SIM_TXN_LOGS & 1) ? KAFKA_API_TxnOffsetCommit
                                                     : KAFKA_API_AddOffsetsToTxn;
    }
    if ((producer->added >> request->log & 1) == 0) {
        return KAFKA_API_AddPartitionsToTxn;
    }
    request->sequence = producer->sequences[request->log];
    request->is_pipelined = below(txns, 2) == 0;
    draw_records(txns, producer->txn, draw_pattern(txns, producer), request);
    return KAFKA_API_Produce;
}

/* -- Sending -- */

/* Note that the request of @producer may still arrive after its transaction has ended. */
static void expect_late_arrival(struct fuzz_txn_producer *producer)
{
    int16_t api = producer->request.api;
    bool may_reach_new_topic = api == KAFKA_API_Produce && producer->request.log == SIM_TXN_RIGHT &&
                               producer->request.sequence == 0 &&
                               producer->txns->fuzz->options->txn_deletes_topic;
    producer->needs_epoch |=
        !producer->request.is_v2 &&
        (api == KAFKA_API_EndTxn || api == KAFKA_API_TxnOffsetCommit || may_reach_new_topic);
}

/* Stop retrying the request of @producer, and recover as an application would. */
static void give_up(struct fuzz_txn_producer *producer)
{
    struct fuzz_txns *txns = producer->txns;
    producer->has_request = false;
    if (!producer->is_open || below(txns, 4) == 0) {
        restart(producer);
        return;
    }
    producer->must_abort = true;
    producer->is_open = producer->request.api != KAFKA_API_EndTxn;
    producer->needs_epoch |=
        !producer->is_open || !producer->request.is_v2 || txns->fuzz->is_draining;
}

static bool is_idle(const struct fuzz_txn_producer *producer)
{
    return !producer->has_request && !producer->is_open &&
           (producer->has_finished || !may_begin(producer->txns));
}

static void producer_step(struct fuzz_txns *txns, struct fuzz_txn_producer *producer)
{
    producer->has_finished &= txns->fuzz->is_draining;
    if (producer->client.is_busy || is_idle(producer) ||
        producer->next_ns > cluster_sim_now_ns(txns->fuzz->cluster)) {
        return;
    }
    if (!producer->has_request) {
        producer->request.api = prepare(txns, producer);
        producer->has_request = true;
    }
    struct fuzz_txn_late *late = &txns->late[below(txns, FUZZ_TXN_LATE_MAX)];
    if (late->due_ns == 0 && misbehaves(txns, 12)) {
        *late = (struct fuzz_txn_late){within(txns, 8U << below(txns, 9)), producer->request};
        expect_late_arrival(producer);
        if (below(txns, 4) == 0) { /* The late request is the only one. */
            give_up(producer);
            return;
        }
    }
    txn_client_send(&producer->client, &producer->request);
}

/* -- Responses -- */

static void take_epoch(struct fuzz_txns *txns, struct fuzz_txn_producer *producer)
{
    const struct sim_txn_response *response = &producer->client.response;
    struct sim_txn_request *request = &producer->request;
    struct fuzz_txn_id *id = &txns->ids[producer->id];
    int64_t epoch = total_epoch(id, response->producer, response->epoch);
    bool overflows = request->epoch == FUZZ_TXN_EPOCH_LAST;
    bool follows = epoch > total_epoch(id, request->producer, request->epoch) &&
                   (overflows ? response->epoch == 0 : response->producer == request->producer);
    txns->fuzz->result->counts[FUZZ_COUNT_txn_epoch_overflows] += overflows;
    if (response->epoch < 0 || response->epoch > FUZZ_TXN_EPOCH_LAST || /* TXC-2 */
        (request->producer >= 0 && !follows)) {
        fuzz_violate(txns->fuzz, "'%s' went from producer %lld.%d to %lld.%d", request->id,
                     (long long)request->producer, request->epoch, (long long)response->producer,
                     response->epoch);
    }
    request->producer = response->producer;
    request->epoch = response->epoch;
    id->epoch = MAX(id->epoch, epoch);
    memset(producer->sequences, 0, sizeof producer->sequences);
    memset(producer->unacknowledged, 0, sizeof producer->unacknowledged);
}

static void on_ended(struct fuzz_txns *txns, struct fuzz_txn_producer *producer)
{
    struct fuzz *fuzz = txns->fuzz;
    const struct sim_txn_request *request = &producer->request;
    if (request->is_commit) {
        txn_model_decide(&txns->model, producer->txn, MODEL_COMMITTED, "its commit succeeded");
        fuzz_count(fuzz, request->is_v2 ? FUZZ_COUNT_txn_commits_v2 : FUZZ_COUNT_txn_commits_v1);
        producer->has_finished = fuzz->is_draining;
    } else {
        fuzz_count(fuzz, FUZZ_COUNT_txn_aborts);
    }
    if (request->is_v2) {
        take_epoch(txns, producer);
    }
    producer->is_open = false;
    producer->needs_offset = below(txns, 5) == 0;
    if (below(txns, 2) == 0) { /* Otherwise, the next transaction races with the markers. */
        producer->next_ns = within(txns, fuzz->options->txn_think_ms);
    }
}

static void on_success(struct fuzz_txns *txns, struct fuzz_txn_producer *producer)
{
    struct sim_txn_request *request = &producer->request;
    producer->has_request = false;
    switch (request->api) {
    case KAFKA_API_InitProducerId:
        take_epoch(txns, producer);
        producer->needs_epoch = false;
        producer->needs_offset = true;
        break;
    case KAFKA_API_OffsetFetch:
        txn_model_check_offset(&txns->model, &producer->client);
        producer->needs_offset = false;
        break;
    case KAFKA_API_AddPartitionsToTxn:
        producer->added |= 1U << request->log;
        break;
    case KAFKA_API_AddOffsetsToTxn:
        producer->added |= 1U << SIM_TXN_LOGS;
        break;
    case KAFKA_API_Produce:
        producer->sequences[request->log] += (int32_t)request->record_count;
        producer->writes_left--;
        request->log = SIM_TXN_RIGHT + below(txns, SIM_TXN_LOGS + 1); /* That one twice as often. */
        request->log %= SIM_TXN_LOGS;
        break;
    case KAFKA_API_TxnOffsetCommit:
        txns->model.txns[producer->txn].offset_ns = cluster_sim_now_ns(txns->fuzz->cluster);
        producer->commits_offset = false;
        fuzz_count(txns->fuzz, FUZZ_COUNT_txn_offsets);
        break;
    default:
        on_ended(txns, producer);
    }
}

/* Return whether @producer acts as if the success of its request had not reached it. It prefers a
 * batch that it can repeat exactly, which only the end of its transaction tells from a retry. */
static bool loses_acknowledgment(struct fuzz_txns *txns, const struct fuzz_txn_producer *producer)
{
    const struct sim_txn_request *request = &producer->request;
    bool is_repeatable = request->record_count == 1 && request->records[0].is_tombstone;

    return request->api == KAFKA_API_Produce && !request->is_v2 &&
           misbehaves(txns, is_repeatable ? 2 : 20);
}

/* Note which log has responded to a batch of @producer for the topic that may be deleted. */
static void track_right_log(struct fuzz_txn_producer *producer)
{
    const struct sim_txn_request *request = &producer->request;
    const struct sim_txn_response *response = &producer->client.response;
    if (request->api == KAFKA_API_Produce && request->log == SIM_TXN_RIGHT &&
        !txn_client_is_retriable(response->error)) {
        bool is_same = request->sequence == 0 || log_id_equal(&producer->right_log, &response->log);
        producer->right_log = is_same ? response->log : (struct log_id){0};
    }
}

/* Return whether the batch of @producer may get @error because a deleted topic has earlier ones. */
static bool has_lost_sequence(const struct fuzz_txn_producer *producer, int16_t error)
{
    const struct sim_txn_request *request = &producer->request;
    return request->api == KAFKA_API_Produce && request->log == SIM_TXN_RIGHT &&
           producer->txns->right.delete_count > 0 &&
           log_id_equal(&producer->right_log, &(struct log_id){0}) &&
           (error == KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER || error == KAFKA_UNKNOWN_PRODUCER_ID);
}

static void on_rejected(struct fuzz_txns *txns, struct fuzz_txn_producer *producer, int16_t error)
{
    const struct sim_txn_request *request = &producer->request;
    const struct fuzz_txn_id *id = &txns->ids[producer->id];
    bool is_replaced = error == KAFKA_INVALID_PRODUCER_ID_MAPPING &&
                       txn_faults_generation(id, request->producer) < id->aged_count;
    bool is_table_full = error == KAFKA_POLICY_VIOLATION && request->api == KAFKA_API_Produce &&
                         request->log == SIM_TXN_TABLE && memory_was_full(txns->fuzz);
    bool is_reused = txn_client_is_reuse_error(error) && request->api == KAFKA_API_Produce &&
                     producer->unacknowledged[request->log].record_count > 0;
    if (is_reused) {
        fuzz_count(txns->fuzz, FUZZ_COUNT_txn_sequences_reused);
    } else if (has_lost_sequence(producer, error)) {
        fuzz_count(txns->fuzz, FUZZ_COUNT_txn_sequences_lost);
    } else if (error == KAFKA_PRODUCER_FENCED || error == KAFKA_INVALID_PRODUCER_EPOCH ||
               is_replaced) {
        fuzz_count(txns->fuzz, FUZZ_COUNT_txn_fenced); /* An earlier attempt may have committed. */
    } else if (producer->is_open &&
               (error == KAFKA_INVALID_TXN_STATE || error == KAFKA_TRANSACTION_ABORTABLE)) {
        txn_model_decide(&txns->model, producer->txn, MODEL_ABORTED,
                         "its producer was told that it had failed");
    } else if (!is_table_full) {
        fuzz_violate(txns->fuzz, "'%s': %s failed with Kafka's error %d", request->id,
                     kafka_api_of(request->api)->name, error);
    }
    give_up(producer);
}

static void place_records(struct fuzz_txns *txns, const struct txn_client *client)
{
    bool is_current = txn_faults_is_current(txns, client->request.log, &client->response.log);
    for (uint32_t index = 0; is_current && index < client->response.record_count; index++) {
        (void)txn_model_place(&txns->model, client->request.log, &client->response.records[index]);
    }
}

static void on_producer_done(void *ctx)
{
    struct fuzz_txn_producer *producer = ctx;
    struct fuzz_txns *txns = producer->txns;
    int16_t error = producer->client.response.error;
    txn_workload_trace(txns->fuzz, producer->request.id, &producer->client);
    place_records(txns, &producer->client);
    track_right_log(producer);
    if (error == SIM_TXN_NO_RESPONSE) {
        expect_late_arrival(producer);
    }
    if (error == KAFKA_NONE && loses_acknowledgment(txns, producer)) {
        producer->unacknowledged[producer->request.log] = producer->request;
        producer->has_request = false;
        producer->must_abort = true;
    } else if (error == KAFKA_NONE) {
        on_success(txns, producer);
    } else if (txn_client_is_retriable(error)) {
        producer->next_ns = within(txns, RETRY_MS);
    } else {
        on_rejected(txns, producer, error);
    }
    if (misbehaves(txns, 100)) {
        give_up(producer);
    } else if (misbehaves(txns, 8)) {
        producer->next_ns = within(txns, 8U << below(txns, 9));
    }
    producer_step(txns, producer);
}

/* -- Late requests, and writes outside of transactions -- */

static void on_late_done(void *ctx)
{
    struct fuzz_txns *txns = ctx;
    txn_workload_trace(txns->fuzz, "late request", &txns->late_client);
    place_records(txns, &txns->late_client);
    fuzz_count(txns->fuzz, FUZZ_COUNT_txn_late_requests);
}

static void late_step(struct fuzz_txns *txns)
{
    txn_client_poll(&txns->late_client);
    for (uint32_t index = 0; index < FUZZ_TXN_LATE_MAX && !txns->late_client.is_busy; index++) {
        struct fuzz_txn_late *late = &txns->late[index];
        if (late->due_ns > 0 && late->due_ns <= cluster_sim_now_ns(txns->fuzz->cluster)) {
            late->due_ns = 0;
            txn_client_send(&txns->late_client, &late->request);
        }
    }
}

static void on_plain_done(void *ctx)
{
    struct fuzz_txns *txns = ctx;
    const struct txn_client *client = &txns->plain_client;
    txn_workload_trace(txns->fuzz, "plain producer", client);
    if (client->response.error == KAFKA_NONE && !txns->fuzz->options->is_relaxed) {
        place_records(txns, client);
        txn_model_decide(&txns->model, (uint32_t)client->request.offset, MODEL_COMMITTED,
                         "it is a plain batch that was acknowledged");
    }
}

/* The model treats a plain batch, which is sent only once, as a transaction of its own. */
static void plain_step(struct fuzz_txns *txns)
{
    txn_client_poll(&txns->plain_client);
    if (!txns->plain_client.is_busy && may_begin(txns) && misbehaves(txns, 20)) {
        uint32_t txn = txns->model.txn_count++;
        struct sim_txn_request request = {.api = KAFKA_API_Produce,
                                          .log = below(txns, SIM_TXN_LOGS),
                                          .offset = txn};
        draw_records(txns, txn, nullptr, &request);
        txns->model.txns[txn].outcome = MODEL_COMMITTING;
        txn_client_send(&txns->plain_client, &request);
    }
}

/* -- The workload -- */

static struct txn_client client_of(struct fuzz_txns *txns, void (*on_done)(void *ctx), void *ctx)
{
    return (struct txn_client){.cluster = txns->fuzz->cluster,
                               .nodes = txns->fuzz->options->nodes,
                               .prng = prng_of(prng_next(&txns->prng), 0),
                               .on_done = on_done,
                               .ctx = ctx};
}

void txn_workload_init(struct fuzz *fuzz)
{
    static const uint32_t ids[FUZZ_TXN_PRODUCERS_MAX] = {0, 1, 0, 2};
    if (fuzz->options->txn_producers == 0) {
        return;
    }
    struct fuzz_txns *txns = calloc(1, sizeof *txns);
    ASSERT(txns);
    fuzz->txns = txns;
    txns->fuzz = fuzz;
    txns->model.fuzz = fuzz;
    txns->prng = prng_of(fuzz->options->seed, 200);
    txns->late_client = client_of(txns, on_late_done, txns);
    txns->plain_client = client_of(txns, on_plain_done, txns);
    for (uint32_t index = 0; index < COUNT_OF(txns->consumer.clients); index++) {
        txns->consumer.clients[index] = client_of(txns, txn_readers_on_consumed, txns);
        txns->consumer.clients[index].has_session = fuzz->options->txn_has_fetch_sessions;
    }
    txns->consumer.client = txns->consumer.clients;
    txns->reader.call.client = CLIENT_TXN_READER;
    for (uint32_t index = 0; index < FUZZ_TXN_PRODUCERS_MAX; index++) {
        struct fuzz_txn_producer *producer = &txns->producers[index];
        producer->txns = txns;
        producer->id = ids[index];
        producer->client = client_of(txns, on_producer_done, producer);
        restart(producer);
    }
}

void txn_workload_deinit(struct fuzz *fuzz)
{
    struct fuzz_txns *txns = fuzz->txns;
    if (!txns) {
        return;
    }
    for (uint32_t index = 0; index < FUZZ_TXN_PRODUCERS_MAX; index++) {
        txn_client_deinit(&txns->producers[index].client);
    }
    txn_client_deinit(&txns->late_client);
    txn_client_deinit(&txns->plain_client);
    for (uint32_t index = 0; index < COUNT_OF(txns->consumer.clients); index++) {
        txn_client_deinit(&txns->consumer.clients[index]);
    }
    free(txns->reader.read.records);
    free(txns);
}

void txn_workload_step(struct fuzz *fuzz)
{
    struct fuzz_txns *txns = fuzz->txns;
    if (txns && txns->topic_count == SIM_TXN_LOGS) {
        txn_faults_step(txns);
        for (uint32_t index = 0; index < fuzz->options->txn_producers; index++) {
            txn_client_poll(&txns->producers[index].client);
            producer_step(txns, &txns->producers[index]);
        }
        late_step(txns);
        plain_step(txns);
    }
    if (txns) {
        txn_readers_step(txns);
    }
}

bool txn_workload_is_idle(const struct fuzz_txns *txns)
{
    bool are_idle = txns->fuzz->is_draining && !txns->right.is_missing &&
                    !txns->late_client.is_busy && !txns->plain_client.is_busy;
    for (uint32_t index = 0; index < txns->fuzz->options->txn_producers; index++) {
        are_idle &= is_idle(&txns->producers[index]);
    }
    for (uint32_t index = 0; index < FUZZ_TXN_LATE_MAX; index++) {
        are_idle &= txns->late[index].due_ns == 0;
    }
    return are_idle;
}
