/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads what the fuzzer's transactions have written, and reports it to the model in model_txn.h.
 *
 * A Kafka consumer follows the leaders, and often seeks back into the middle of old transactions. A
 * native client fetches from any replica and scans the table. After the faults end, the consumer
 * must reach every high watermark and get stable offsets. Finally, every replica is read in full.
 */
#include <stdlib.h>

#include "node/internal.h"
#include "node/shard/hosted_partition.h"
#include "partition/replica/transactions.h"
#include "sim/cluster_fuzz/workload_txn.h"

enum { FETCH_BYTES = 8192, WAIT_MS = 100, SCAN_TIMEOUT_MS = 500, FINAL_SCANS_MAX = 60 };

/* The consumer has one task for each partition, and one for each of the group's offsets. */
enum { TASKS = SIM_TXN_LOGS + FUZZ_TXN_IDS };

/* A fetch session can miss a new stable offset in a response that is under way, and in one whose
 * wait ends during the read. */
enum { STALE_FETCHES_MAX = 2 };

#define THINK_NS (100 * NS_PER_MS)

/* -- The Kafka consumer -- */

static void consumer_step(struct fuzz_txns *txns, struct fuzz_txn_consumer *consumer)
{
    struct prng *prng = &txns->prng;
    bool is_final = txn_workload_is_idle(txns);
    txn_client_poll(consumer->client);
    consumer->finished = is_final ? consumer->finished : 0;
    if (consumer->client->is_busy || consumer->finished == TASKS ||
        consumer->next_ns > cluster_sim_now_ns(txns->fuzz->cluster)) {
        return;
    }
    uint32_t task = is_final ? consumer->finished : (uint32_t)prng_below(prng, TASKS);
    struct sim_txn_request request = {
        .api = task < SIM_TXN_LOGS ? KAFKA_API_Fetch : KAFKA_API_OffsetFetch,
        .log = task < SIM_TXN_LOGS ? task : txn_workload_input(task - SIM_TXN_LOGS)};
    request.offset = consumer->offsets[request.log];
    if (!is_final && prng_chance(prng, 1, 3)) {
        request.offset = prng_between(prng, 0, request.offset);
    }
    request.bytes_max = (int32_t)prng_below(prng, FETCH_BYTES);
    request.timeout_ms = (int32_t)prng_below(prng, WAIT_MS);
    if (task == SIM_TXN_RIGHT && consumer->refused_end > 0) {
        request.api = KAFKA_API_ListOffsets;
        request.is_earliest = true;
    }
    consumer->client = &consumer->clients[MIN(task, (uint32_t)SIM_TXN_LOGS)];
    consumer->is_final = is_final;
    txn_client_send(consumer->client, &request);
}

/* Return whether the fetch session has told @consumer of its node's stable offset. */
static bool check_session(struct fuzz *fuzz, struct fuzz_txn_consumer *consumer)
{
    const struct txn_client *client = consumer->client;
    const struct sim_txn_response *read = &client->response;
    const struct hosted_partition *hosted = txn_faults_replica(fuzz, client->node, &read->log);
    uint32_t *count = &consumer->stale_counts[client->request.log];
    struct offset_pair stable;
    bool is_stale = read->is_unchanged && hosted &&
                    replica_stable_offset(hosted->replica, &stable) &&
                    stable.record.value > read->stable;
    *count = is_stale ? *count + 1 : 0;
    if (*count > STALE_FETCHES_MAX) {
        fuzz_violate(fuzz, "'%s': a fetch session is stuck at stable offset %lld",
                     txn_client_topic(client->request.log), (long long)read->stable);
    }
    if (client->session.is_partition_omitted && read->record_count > 0) {
        fuzz_count(fuzz, FUZZ_COUNT_txn_session_wakeups);
    }
    return !is_stale;
}

/* Continue at the log start offset, which must explain why a fetch was out of range. */
static void reset_offset(struct fuzz *fuzz, struct fuzz_txn_consumer *consumer)
{
    int64_t start = consumer->client->response.offset;
    if (start < consumer->refused_end) {
        fuzz_violate(fuzz, "offset %lld was out of range, but the log starts at %lld",
                     (long long)consumer->refused_end - 1, (long long)start);
    }
    fuzz_count(fuzz, FUZZ_COUNT_txn_offset_resets);
    consumer->offsets[SIM_TXN_RIGHT] = start;
    consumer->refused_end = 0;
}

/* Check a successful fetch, and return whether it has reached the high watermark. */
static bool on_fetched(struct fuzz_txns *txns, struct fuzz_txn_consumer *consumer)
{
    const struct sim_txn_request *request = &consumer->client->request;
    const struct sim_txn_response *read = &consumer->client->response;
    bool has_advanced = read->offset > request->offset;
    /* A fetch does not wait for the object store, or for memory, beyond its timeout. */
    bool may_be_empty =
        (txns->fuzz->tier && request->log < SIM_TXN_COMPACTED) ||
        memory_was_shrunk(txns->fuzz, consumer->client->node, consumer->client->sent_ns);
    if (read->stable > read->high_watermark ||
        (has_advanced ? read->offset > read->stable
                      : read->offset < read->stable && !may_be_empty)) {
        fuzz_violate(
            txns->fuzz,
            "'%s': a fetch went from %lld to %lld, with stable offset %lld and high watermark %lld",
            txn_client_topic(request->log), (long long)request->offset, (long long)read->offset,
            (long long)read->stable, (long long)read->high_watermark);
    }
    txn_model_check_range(&txns->model, request->log, request->offset, read);
    txns->fuzz->result->counts[FUZZ_COUNT_txn_records_read] += read->record_count;
    consumer->offsets[request->log] = MAX(consumer->offsets[request->log], read->offset);
    if (request->log == SIM_TXN_TABLE) {
        consumer->table_stable = read->stable;
        consumer->table_high_watermark = read->high_watermark;
    }
    (void)txn_faults_accept_start(txns->fuzz, &read->log, read->start);
    return check_session(txns->fuzz, consumer) && read->offset == read->high_watermark;
}

void txn_readers_on_consumed(void *ctx)
{
    struct fuzz_txns *txns = ctx;
    struct fuzz_txn_consumer *consumer = &txns->consumer;
    const struct txn_client *client = consumer->client;
    int16_t error = client->response.error;
    txn_workload_trace(txns->fuzz, "consumer", client);
    consumer->next_ns = cluster_sim_now_ns(txns->fuzz->cluster) + prng_below(&txns->prng, THINK_NS);
    if (!txn_faults_is_current(txns, client->request.log, &client->response.log) &&
        (error == KAFKA_NONE || error == KAFKA_OFFSET_OUT_OF_RANGE)) {
        txn_model_check_committed(&txns->model, &client->response);
    } else if (error == KAFKA_OFFSET_OUT_OF_RANGE && client->request.log == SIM_TXN_RIGHT &&
               txns->fuzz->options->txn_retention_bytes > 0) {
        consumer->refused_end = client->request.offset + 1;
    } else if (error == KAFKA_NONE && client->request.is_earliest) {
        reset_offset(txns->fuzz, consumer);
    } else if (error == KAFKA_NONE && client->request.api == KAFKA_API_Fetch) {
        consumer->finished += on_fetched(txns, consumer) && consumer->is_final;
    } else if (error == KAFKA_NONE) {
        txn_model_check_offset(&txns->model, client);
        consumer->finished += consumer->is_final;
    } else if (!txn_client_is_retriable(error)) {
        fuzz_violate(txns->fuzz, "a read_committed consumer's %s failed with Kafka's error %d",
                     kafka_api_of(client->request.api)->name, error);
    }
}

/* -- The native client -- */

static struct wire_message create_request(const struct fuzz_txns *txns)
{
    const struct fuzz_options *options = txns->fuzz->options;
    enum sim_txn_log log = txns->right.is_missing ? SIM_TXN_RIGHT : txns->topic_count;
    const struct sim_settings settings = {
        .sync = options->is_relaxed ? PARTITION_POLICY_BATCH : 0,
        .segment_bytes = options->txn_segment_bytes,
        .tombstone_retention_ms = options->txn_tombstone_ms,
        .retention_bytes = log == SIM_TXN_RIGHT ? options->txn_retention_bytes : 0,
        .dirty_percent = 10};
    struct wire_message request = txn_client_create_request(log, settings);
    request.as.topic_create.request.value[2] = txns->right.delete_count;
    return request;
}

/* Return a scan of the table that includes everything that the consumer has found stable. */
static struct wire_message scan_request(const struct fuzz_txns *txns,
                                        const struct log_id *log,
                                        uint32_t key)
{
    const struct wire_table_query query = {.log = *log,
                                           .version_min = txns->consumer.table_high_watermark,
                                           .timeout_ms = SCAN_TIMEOUT_MS};
    return (
        struct wire_message){.kind = WIRE_TABLE_SCAN, .shard = key, .as.table_scan.query = query};
}

/* Choose the next request of @reader. Return false if there is none. */
static bool reader_prepare(struct fuzz_txns *txns, struct fuzz_txn_reader *reader)
{
    static const int16_t targets[] = {KAFKA_API_Fetch, KAFKA_API_EndTxn, KAFKA_API_OffsetFetch};
    struct prng *prng = &txns->prng;
    reader->call.node = NO_NODE;
    if (txns->topic_count < SIM_TXN_LOGS || txns->right.is_missing) {
        reader->request = create_request(txns);
        return true;
    }
    if (txn_faults_draw_deletion(txns, &reader->request)) {
        return true;
    }
    bool moves = prng_chance(prng, 1, 15);
    bool scans = prng_chance(prng, 1, 3);
    struct sim_txn_request target = {.api =
                                         targets[moves ? prng_below(prng, COUNT_OF(targets)) : 0]};
    target.id = txn_workload_id((uint32_t)prng_below(prng, FUZZ_TXN_IDS));
    target.log = scans ? SIM_TXN_TABLE : (uint32_t)prng_below(prng, SIM_TXN_LOGS);
    const struct view_partition *partition = txn_client_route(txns->consumer.client, &target);
    /* A node that replays compacted metadata may know a topic before its replicas. */
    if (!partition || partition->replica_count == 0 || txns->fuzz->is_draining) {
        return false;
    }
    struct node_id replica = partition->replicas[prng_below(prng, partition->replica_count)];
    reader->call.node = (moves ? view_leader(partition).node : replica).value - 1;
    reader->log = target.log;
    reader->stable = txns->consumer.table_stable;
    reader->request = scan_request(txns, &partition->log, partition->shard_key);
    if (moves) {
        reader->request.kind = WIRE_LEADER_MOVE;
        reader->request.as.leader_move =
            (struct wire_leader_move){.log = partition->log, .node = replica};
    } else if (!scans) {
        int64_t end = txns->consumer.offsets[target.log];
        int64_t offset = end - prng_between(prng, 0, end >> prng_below(prng, 4));
        reader->request.kind = WIRE_FETCH;
        reader->request.as.fetch =
            (struct wire_fetch){.log = partition->log,
                                .offset = offset,
                                .bytes_max = 1 + (uint32_t)prng_below(prng, FETCH_BYTES),
                                .cleaned_to = INT64_MAX};
    }
    return true;
}

static void check_scan(struct fuzz_txns *txns,
                       const struct wire_table_entries *entries,
                       int64_t stable)
{
    ASSERT(!entries->has_more);
    fuzz_trace(txns->fuzz, "reader: the table has %u rows at version %lld", entries->row_count,
               (long long)entries->version_end);
    txn_client_take_rows(&txns->reader.read, entries);
    txn_model_check_keys(&txns->model, SIM_TXN_TABLE, stable, &txns->reader.read);
    fuzz_count(txns->fuzz, FUZZ_COUNT_txn_table_scans);
}

static void on_topic_changed(struct fuzz_txns *txns, const struct wire_topic_response *response)
{
    struct fuzz_txn_reader *reader = &txns->reader;
    bool is_deletion = reader->request.kind == WIRE_TOPIC_DELETE;
    if (response->error != PYR_OK &&
        response->error != (is_deletion ? PYR_ERR_NOT_FOUND : PYR_ERR_EXISTS)) {
        call_open(txns->fuzz, &reader->call, NS_PER_S);
        call_retry(txns->fuzz, &reader->call, response->controller);
    } else if (is_deletion) {
        fuzz_trace(txns->fuzz, "'%s' is deleted", txn_client_topic(SIM_TXN_RIGHT));
        fuzz_count(txns->fuzz, FUZZ_COUNT_txn_topic_deletions);
        reader->next_ns += prng_below(&txns->prng, NS_PER_S >> prng_below(&txns->prng, 4));
    } else {
        txns->topic_count += !txns->right.is_missing;
        txns->right.is_missing = false;
    }
}

/* Errors are ignored here, because the final check requires every replica to be readable. */
void txn_readers_on_response(struct fuzz *fuzz, const struct wire_message *message)
{
    struct fuzz_txns *txns = fuzz->txns;
    struct fuzz_txn_reader *reader = &txns->reader;
    if (!call_matches(&reader->call, message)) {
        return;
    }
    reader->call.is_open = false;
    reader->next_ns = cluster_sim_now_ns(fuzz->cluster) + prng_below(&txns->prng, THINK_NS);
    if (reader->request.kind == WIRE_TOPIC_CREATE || reader->request.kind == WIRE_TOPIC_DELETE) {
        on_topic_changed(txns, &message->as.topic_response);
    } else if (reader->request.kind == WIRE_TABLE_SCAN &&
               message->as.table_entries.error == PYR_OK) {
        check_scan(txns, &message->as.table_entries, reader->stable);
    } else if (reader->request.kind == WIRE_FETCH && message->as.fetch_response.error == PYR_OK) {
        int64_t offset = reader->request.as.fetch.offset;
        txn_client_consume(&reader->read, message->payload, offset, nullptr);
        reader->read.offset = message->as.fetch_response.offset_next;
        fuzz_trace(fuzz, "reader: '%s' has %u records from %lld to %lld",
                   txn_client_topic(reader->log), reader->read.record_count, (long long)offset,
                   (long long)reader->read.offset);
        if (txn_faults_is_current(txns, reader->log, &reader->request.as.fetch.log)) {
            txn_model_check_range(&txns->model, reader->log, offset, &reader->read);
        } else {
            txn_model_check_committed(&txns->model, &reader->read);
        }
    }
}

void txn_readers_step(struct fuzz_txns *txns)
{
    struct fuzz_txn_reader *reader = &txns->reader;
    if (!reader->call.is_open && reader->next_ns <= cluster_sim_now_ns(txns->fuzz->cluster) &&
        reader_prepare(txns, reader)) {
        fuzz_trace(txns->fuzz, "reader: request of kind %d to node %d", (int)reader->request.kind,
                   reader->call.node + 1);
        call_open(txns->fuzz, &reader->call, NS_PER_S);
    }
    if (reader->call.is_open && reader->request.kind == WIRE_TOPIC_CREATE) {
        reader->request = create_request(txns); /* Other workloads have replaced its settings. */
    }
    call_send(txns->fuzz, &reader->call, &reader->request);
    if (txns->topic_count == SIM_TXN_LOGS) {
        consumer_step(txns, &txns->consumer);
    }
}

/* -- The final checks -- */

const char *txn_readers_pending(const struct fuzz *fuzz)
{
    const struct fuzz_txns *txns = fuzz->txns;
    if (!txns || (txns->consumer.finished == TASKS && !txns->reader.call.is_open)) {
        return nullptr;
    }
    if (!txn_workload_is_idle(txns)) {
        return "a transactional producer cannot commit";
    }
    return txns->consumer.finished < SIM_TXN_LOGS
               ? "a read_committed consumer cannot reach the high watermark"
               : "a group's offsets are not stable";
}

static void verify_table(struct fuzz_txns *txns, int32_t number, struct wire_message *request)
{
    struct cluster_sim *cluster = txns->fuzz->cluster;
    for (int attempt = 0; attempt < FINAL_SCANS_MAX; attempt++) {
        struct wire_message response;
        if (cluster_sim_request(cluster, number, request, NS_PER_S, &response) &&
            response.as.table_entries.error == PYR_OK) {
            check_scan(txns, &response.as.table_entries, INT64_MAX);
            return;
        }
        cluster_sim_run(cluster, NS_PER_S / 2);
    }
    fuzz_violate(txns->fuzz, "node %d cannot scan the table that transactions write to",
                 number + 1);
}

static void verify_replica(struct fuzz_txns *txns,
                           enum sim_txn_log log,
                           const struct view_partition *partition,
                           int32_t number)
{
    struct sim_txn_response *read = &txns->reader.read;
    struct bytes_mut batches = {0};
    fuzz_trace(txns->fuzz, "the final read of '%s' on node %d", txn_client_topic(log), number + 1);
    if (!checker_read_log(txns->fuzz, number, &partition->log, partition->shard_key, &batches)) {
        return;
    }
    txn_client_consume(read, (struct bytes){batches.data, batches.count}, 0, nullptr);
    free(batches.data);
    read->offset = INT64_MAX;
    int64_t start = log == SIM_TXN_RIGHT ? txns->right.start : 0;
    txn_model_check_range(&txns->model, log, start, read);
    if (start == 0) {
        txn_model_check_keys(&txns->model, log, INT64_MAX, read);
    }
    if (log == SIM_TXN_TABLE) {
        struct wire_message request = scan_request(txns, &partition->log, partition->shard_key);
        verify_table(txns, number, &request);
    }
}

void checker_verify_transactions(struct fuzz *fuzz)
{
    for (uint32_t log = 0; fuzz->txns && log < SIM_TXN_LOGS && !fuzz->result->is_violated; log++) {
        const struct sim_txn_request target = {.api = KAFKA_API_Fetch, .log = log};
        const struct view_partition partition =
            *txn_client_route(fuzz->txns->consumer.client, &target);
        for (uint32_t index = 0; index < partition.replica_count; index++) {
            verify_replica(fuzz->txns, log, &partition, partition.replicas[index].value - 1);
        }
    }
}
