/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Faults that only the transactional workload has: exhausted producer epochs, and the loss of the
 * records of SIM_TXN_RIGHT, either to retention or because the topic is deleted and created again.
 */
#include "node/internal.h"
#include "sim/cluster_fuzz/workload_txn.h"
#include "txn/host/coordinator.h"

enum { AGING_TICKS = 50, EPOCHS_LEFT_MAX = 4, DELETE_TIMEOUT_MS = 500 };

struct hosted_partition *txn_faults_replica(const struct fuzz *fuzz,
                                            int32_t number,
                                            const struct log_id *log)
{
    struct hosted_partition *hosted = nullptr;
    bool is_running =
        number >= 0 && cluster_sim_is_up(fuzz->cluster, number) && fuzz->pause_ns[number] == 0;
    for (uint32_t index = 0;
         is_running && !hosted && index < cluster_sim_shard_count(fuzz->cluster, number); index++) {
        hosted = hosted_find(cluster_sim_broker(fuzz->cluster, number, index), log);
    }
    return hosted && !hosted->is_closing ? hosted : nullptr;
}

/* -- Epoch overflow -- */

uint32_t txn_faults_generation(const struct fuzz_txn_id *id, int64_t producer)
{
    uint32_t index = 0;
    while (index < id->aged_count && id->aged[index] != producer) {
        index++;
    }
    return index;
}

static enum pyr_err append_batch(void *ctx, struct bytes_mut batch, int64_t *ret_end)
{
    struct replica_response response;
    TRY(hosted_append(ctx, batch, CONDITION_NONE, &response, nullptr));
    *ret_end = response.proposal.offset_end;
    return PYR_OK;
}

/* If transactional id @index is idle, store the state that some 32,000 restarts of its producer
 * would leave. Sending that many requests would take longer than the rest of the run. */
static void use_up_epochs(struct fuzz_txns *txns, uint32_t index)
{
    struct fuzz_txn_id *id = &txns->ids[index];
    const struct sim_txn_request target = {.api = KAFKA_API_EndTxn, .id = txn_workload_id(index)};
    const struct view_partition *partition = txn_client_route(&txns->plain_client, &target);
    if (!partition || id->aged_count == COUNT_OF(id->aged)) {
        return;
    }
    int32_t number = view_leader(partition).node.value - 1;
    struct hosted_partition *hosted = txn_faults_replica(txns->fuzz, number, &partition->log);
    struct txn_host *host = hosted ? txn_host_of(hosted) : nullptr;
    if (!host || !coordinator_host_is_serving(&host->host) ||
        host->host.epoch != replica_status(hosted->replica).epoch ||
        !txn_table_is_current(&host->table) ||
        txn_table_pending_end(&host->table, bytes_of_text(target.id)) > 0) {
        return;
    }
    struct txn txn = txn_table_latest(&host->table, bytes_of_text(target.id));
    if (txn.producer < 0 || txn_state_is_open(txn.state) ||
        txn_faults_generation(id, txn.producer) < id->aged_count) {
        return;
    }
    txn.state = TXN_EMPTY;
    txn.epoch = (int16_t)(FUZZ_TXN_EPOCH_LAST - prng_below(&txns->prng, EPOCHS_LEFT_MAX));
    txn.last_epoch = -1;
    txn.updated_ms = txn_table_now_ms(&host->table, cluster_sim_now_ns(txns->fuzz->cluster));
    cluster_sim_wake(txns->fuzz->cluster, number);
    if (txn_table_write(&host->table, &txn, 0, append_batch, hosted) == PYR_OK) {
        fuzz_trace(txns->fuzz, "%s: the epoch jumps to %d", target.id, txn.epoch);
        id->aged[id->aged_count++] = txn.producer;
        hosted_wake(hosted);
    }
}

/* -- Deletion and retention -- */

bool txn_faults_is_current(const struct fuzz_txns *txns,
                           enum sim_txn_log log,
                           const struct log_id *id)
{
    const struct fuzz_txn_topic *right = &txns->right;
    return log != SIM_TXN_RIGHT || right->delete_count == 0 ||
           log_id_equal(id, &right->logs[right->log_count - 1]);
}

/* Return whether a producer has written to SIM_TXN_RIGHT and may continue with that sequence. */
static bool is_in_use(const struct fuzz_txns *txns)
{
    bool is_used = false;
    for (uint32_t index = 0; index < FUZZ_TXN_PRODUCERS_MAX; index++) {
        const struct fuzz_txn_producer *producer = &txns->producers[index];
        is_used |= producer->sequences[SIM_TXN_RIGHT] > 0 && !producer->needs_epoch &&
                   txn_faults_is_current(txns, SIM_TXN_RIGHT, &producer->right_log);
    }
    return is_used;
}

bool txn_faults_draw_deletion(struct fuzz_txns *txns, struct wire_message *ret_request)
{
    struct fuzz_txn_topic *right = &txns->right;
    if (!txns->fuzz->options->txn_deletes_topic || txns->fuzz->is_draining ||
        right->log_count <= right->delete_count || right->log_count >= COUNT_OF(right->logs) / 2 ||
        !prng_chance(&txns->prng, 1, is_in_use(txns) ? 12 : 200)) {
        return false;
    }
    int32_t number = 0;
    const struct topic_id topic = cluster_log_topic(&right->logs[right->log_count - 1], &number);
    right->delete_count++;
    right->is_missing = true;
    *ret_request =
        (struct wire_message){.kind = WIRE_TOPIC_DELETE,
                              .as.topic_selector = {.request = {{4, right->delete_count}},
                                                    .timeout_ms = DELETE_TIMEOUT_MS}};
    memcpy(ret_request->as.topic_selector.topic.value, topic.value, TOPIC_ID_BYTES);
    return true;
}

/* Start over with an empty partition if node @number is the first to know a new topic. */
static void detect_new_topic(struct fuzz_txns *txns, int32_t number)
{
    struct fuzz_txn_topic *right = &txns->right;
    const struct log_id log = txn_client_log_at(txns->fuzz->cluster, number, SIM_TXN_RIGHT);
    for (uint32_t index = 0; index <= right->log_count; index++) { /* The last one is zero. */
        if (log_id_equal(&log, &right->logs[index])) {
            return;
        }
    }
    ASSERT(right->log_count + 1 < COUNT_OF(right->logs));
    fuzz_trace(txns->fuzz, "'%s' is a new topic", txn_client_topic(SIM_TXN_RIGHT));
    right->logs[right->log_count++] = log;
    right->start = 0;
    txns->consumer.offsets[SIM_TXN_RIGHT] = 0;
    txns->consumer.refused_end = 0;
    txns->consumer.finished = 0;
    txn_model_forget(&txns->model, SIM_TXN_RIGHT);
}

bool txn_faults_accept_start(struct fuzz *fuzz, const struct log_id *log, int64_t start)
{
    struct fuzz_txn_topic *right = fuzz->txns ? &fuzz->txns->right : nullptr;
    if (!right || fuzz->options->txn_retention_bytes == 0 || right->log_count == 0 ||
        !log_id_equal(log, &right->logs[right->log_count - 1])) {
        return false;
    }
    if (start > right->start && txn_model_spans(&fuzz->txns->model, SIM_TXN_RIGHT, start)) {
        fuzz_count(fuzz, FUZZ_COUNT_txn_cut_by_retention);
    }
    right->start = MAX(right->start, start);
    return true;
}

void txn_faults_step(struct fuzz_txns *txns)
{
    const struct fuzz *fuzz = txns->fuzz;
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        detect_new_topic(txns, number);
    }
    if (fuzz->options->txn_uses_up_epochs && !fuzz->is_draining &&
        prng_chance(&txns->prng, 1, AGING_TICKS)) {
        use_up_epochs(txns, (uint32_t)prng_below(&txns->prng, FUZZ_TXN_IDS));
    }
}
