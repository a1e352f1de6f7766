/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The clients: producers with and without transactions, a read_committed consumer, a reader of the
 * table, and an admin who trims a log and moves leaders. No record is sent twice.
 */
#include <inttypes.h>

#include "partition/datadir/datadir.h"
#include "sim/cluster_repair/internal.h"
#include "wire/txn.h"

enum { ATTEMPTS_MAX = 100 };

/* -- Requests -- */

static void change_metadata(struct run *run, struct wire_message request)
{
    struct wire_message response;

    for (int32_t attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        if (cluster_sim_request(run->cluster, attempt % run->nodes, &request, NS_PER_S,
                                &response) &&
            response.as.outcome.error == PYR_OK) {
            return;
        }
        cluster_sim_run(run->cluster, 100 * NS_PER_MS);
    }
    run_violate(run, "the cluster does not form");
}

void clients_begin(struct run *run)
{
    static const char *const ids[RUN_WRITERS] = {"a", "b", "c", "d", "e", "f", "g", "h"};
    const struct wire_config_change accept = {.name = bytes_of_text("storage.accept_loss"),
                                              .value = bytes_of_text("true")};

    for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
        struct sim_settings settings = {.segment_bytes = (uint64_t)(4 * KIB)
                                                         << prng_below(&run->prng, 4)};
        if (log >= SIM_TXN_COMPACTED) {
            settings.tombstone_retention_ms = run_chance(run, 50) ? 5000 : 0;
            settings.dirty_percent = run_chance(run, 50) ? 1 : 50;
        }
        change_metadata(run, txn_client_create_request(log, settings));
    }
    change_metadata(run, (struct wire_message){.kind = WIRE_TOPIC_CREATE,
                                               .as.topic_create = {.request = {{4}},
                                                                   .name = bytes_of_text(TXN_TOPIC),
                                                                   .timeout_ms = 500}});
    if (run->accepts_losses) {
        change_metadata(run, (struct wire_message){.kind = WIRE_CONFIG_ALTER,
                                                   .as.config_alter = {.request = {{5}},
                                                                       .timeout_ms = 500,
                                                                       .configs = &accept,
                                                                       .config_count = 1}});
    }
    for (uint32_t index = 0; index < RUN_WRITERS; index++) {
        run->writers[index].request = (struct sim_txn_request){.id = ids[index],
                                                               .producer = -1,
                                                               .is_v2 = true,
                                                               .timeout_ms = 3000000,
                                                               .log = index % SIM_TXN_LOGS};
    }
    cluster_sim_run(run->cluster, 2 * NS_PER_S);
}

enum pyr_err clients_ask(struct run *run,
                         enum sim_txn_log log,
                         struct wire_message *request,
                         struct log_id *ret_log,
                         struct wire_message *ret_response)
{
    const struct sim_txn_request fetch = {.api = KAFKA_API_Fetch, .log = log};
    const struct view_partition *partition = txn_client_route(&run->client, &fetch);
    int32_t leader = partition ? view_leader(partition).node.value - 1 : -1;

    if (leader < 0 || !cluster_sim_is_up(run->cluster, leader)) {
        return PYR_ERR_NOT_LEADER;
    }
    *ret_log = partition->log;
    if (!cluster_sim_request(run->cluster, leader, request, 3 * NS_PER_S, ret_response)) {
        return PYR_ERR_TIMEOUT;
    }
    return ret_response->as.outcome.error;
}

void clients_move_leader(struct run *run, enum sim_txn_log log, int32_t number)
{
    struct wire_message response;
    struct wire_message request = {.kind = WIRE_LEADER_MOVE, .as.leader_move.node = {number + 1}};

    if (clients_ask(run, log, &request, &request.as.leader_move.log, &response) == PYR_OK) {
        run_trace(run, "move the leader of %s to node %d", txn_client_topic(log), number + 1);
        RUN_COUNT(run, leader_transfers);
    }
}

static void trim_log(struct run *run, enum sim_txn_log log)
{
    struct run_log *state = &run->logs[log];
    struct wire_message response;
    struct wire_message request = {.kind = WIRE_LOG_TRIM, .as.log_trim.timeout_ms = 1000};

    state->start = prng_between(&run->prng, state->start, (state->start + state->end) / 2);
    request.as.log_trim.offset = state->start;
    enum pyr_err err = clients_ask(run, log, &request, &request.as.log_trim.log, &response);
    run_trace(run, "trim %s to %" PRId64 ": error %d", txn_client_topic(log), state->start, err);
}

/* -- Writes -- */

static struct run_txn *add_txn(struct run *run, const struct sim_txn_request *request)
{
    ASSERT(run->txn_count < RUN_RECORDS_MAX);
    run->txns[run->txn_count] =
        (struct run_txn){.producer = request->producer, .epoch = request->epoch};
    return &run->txns[run->txn_count++];
}

/* Send a batch of new records for @txn. Return whether it was acknowledged. */
static bool produce(struct run *run, struct sim_txn_request *request, struct run_txn *txn)
{
    const struct sim_txn_response *response = &run->client.response;
    bool is_large = request->log != SIM_TXN_TABLE && run_chance(run, run->large_percent);

    request->api = KAFKA_API_Produce;
    request->padding_bytes = is_large ? SIM_TXN_PADDING_MAX : 0;
    request->record_count = (uint32_t)prng_between(&run->prng, 1, SIM_TXN_PRODUCED_MAX);
    for (uint32_t index = 0; index < request->record_count; index++) {
        ASSERT(run->record_count < RUN_RECORDS_MAX);
        struct run_record *record = &run->records[run->record_count];
        *record = (struct run_record){.log = request->log, .txn = txn, .offset = -1};
        record->key = (uint32_t)prng_below(&run->prng, SIM_TXN_KEYS);
        record->is_tombstone = request->log >= SIM_TXN_COMPACTED && run_chance(run, 15);
        request->records[index] =
            (struct sim_txn_record){run->record_count++, record->key, record->is_tombstone, 0};
    }
    int16_t error = txn_client_call(&run->client, request);
    run_trace(run, "%s writes %u records from #%u to %s: offset %" PRId64 ", error %d",
              request->id ? request->id : "a client", request->record_count,
              request->records[0].number, txn_client_topic(request->log),
              response->record_count > 0 ? response->records[0].offset : -1, error);
    for (uint32_t index = 0; index < response->record_count; index++) {
        const struct sim_txn_record *acked = &response->records[index];
        oracle_on_ack(run, &run->records[acked->number], acked->offset);
    }
    request->sequence += (int32_t)request->record_count;
    run->result->counts[FUZZ_COUNT_written] += error == KAFKA_NONE;
    return error == KAFKA_NONE;
}

static void write_without_txn(struct run *run, enum sim_txn_log log)
{
    struct sim_txn_request request = {.producer = -1, .log = log};
    struct run_txn *txn = add_txn(run, &request);

    txn->outcome = OUTCOME_UNKNOWN;
    if (produce(run, &request, txn)) {
        txn->outcome = OUTCOME_COMMITTED;
    }
}

/* Send InitProducerId or EndTxn, either of which ends the transaction of @writer. */
static bool renew_epoch(struct run *run, struct run_writer *writer, int16_t api)
{
    struct sim_txn_request *request = &writer->request;

    request->api = api;
    if (api == KAFKA_API_InitProducerId) {
        request->producer = -1;
        request->epoch = -1;
    }
    int16_t error = txn_client_call(&run->client, request);
    for (int attempt = 0; attempt < 3 && error == KAFKA_CONCURRENT_TRANSACTIONS; attempt++) {
        cluster_sim_run(run->cluster, 20 * NS_PER_MS);
        error = txn_client_call(&run->client, request);
    }
    const char *verb = request->is_commit ? "commits" : "aborts";
    run_trace(run, "%s %s: error %d", request->id, api == KAFKA_API_EndTxn ? verb : "restarts",
              error);
    request->producer = error == KAFKA_NONE ? run->client.response.producer : -1;
    request->epoch = run->client.response.epoch;
    request->sequence = 0;
    writer->txn = nullptr;
    return error == KAFKA_NONE;
}

static bool write_in_txn(struct run *run, struct run_writer *writer)
{
    if (writer->request.producer < 0 && !renew_epoch(run, writer, KAFKA_API_InitProducerId)) {
        return false;
    }
    if (!writer->txn) {
        writer->txn = add_txn(run, &writer->request);
    }
    if (!produce(run, &writer->request, writer->txn)) {
        (void)renew_epoch(run, writer, KAFKA_API_InitProducerId);
        return false;
    }
    return true;
}

static bool end_txn(struct run *run, struct run_writer *writer, bool is_commit)
{
    struct run_txn *txn = writer->txn;

    writer->request.is_commit = is_commit;
    if (!is_commit) {
        RUN_COUNT(run, txn_aborts);
        return renew_epoch(run, writer, KAFKA_API_EndTxn);
    }
    txn->outcome = OUTCOME_UNKNOWN;
    if (!renew_epoch(run, writer, KAFKA_API_EndTxn)) {
        return false;
    }
    txn->outcome = OUTCOME_COMMITTED;
    RUN_COUNT(run, txn_commits_v2);
    return true;
}

bool clients_abort_all(struct run *run)
{
    bool is_done = true;

    for (uint32_t index = 0; index < RUN_WRITERS; index++) {
        struct run_writer *writer = &run->writers[index];
        if (writer->txn || writer->request.producer < 0) {
            is_done &= renew_epoch(run, writer, KAFKA_API_InitProducerId);
        }
    }
    return is_done;
}

bool clients_commit_all(struct run *run)
{
    bool is_done = true;

    for (uint32_t index = 0; index < RUN_WRITERS; index++) {
        struct run_writer *writer = &run->writers[index];
        is_done &= write_in_txn(run, writer) && end_txn(run, writer, true);
    }
    return is_done;
}

/* -- Reads -- */

static int16_t fetch(struct run *run, enum sim_txn_log log, int64_t offset)
{
    const struct sim_txn_response *response = &run->client.response;
    const struct sim_txn_request request = {.api = KAFKA_API_Fetch,
                                            .log = log,
                                            .offset = offset,
                                            .bytes_max =
                                                1 + (int32_t)run_draw_scale(run, 64 * KIB)};

    int16_t error = txn_client_call(&run->client, &request);
    run_trace(run, "fetch %s from node %d, offsets %" PRId64 " to before %" PRId64 ": error %d",
              txn_client_topic(log), run->client.node + 1, offset, response->offset, error);
    run->result->counts[FUZZ_COUNT_reads_at_gaps] += error == KAFKA_CORRUPT_MESSAGE;
    if (error == KAFKA_NONE) {
        RUN_COUNT(run, read);
        oracle_on_fetch(run);
    }
    return error;
}

/* Return the first offset after @offset that a record of @log is known to have, or INT64_MAX. */
static int64_t next_record(const struct run *run, enum sim_txn_log log, int64_t offset)
{
    int64_t next = INT64_MAX;

    for (uint32_t number = 0; number < run->record_count; number++) {
        const struct run_record *record = &run->records[number];
        if (record->log == log && record->offset > offset) {
            next = MIN(next, record->offset);
        }
    }
    return next;
}

bool clients_read_all(struct run *run, enum sim_txn_log log)
{
    const struct sim_txn_response *response = &run->client.response;
    bool is_intact = true;

    for (int64_t offset = run->logs[log].start; offset < INT64_MAX;) {
        int16_t error = fetch(run, log, offset);
        if (error == KAFKA_CORRUPT_MESSAGE) {
            is_intact = false;
            offset = next_record(run, log, offset + (int64_t)run_draw_scale(run, 20));
        } else if (error == KAFKA_NONE && response->offset > offset) {
            offset = response->offset;
        } else {
            return is_intact && error == KAFKA_NONE && offset >= run->logs[log].end;
        }
    }
    return false;
}

bool clients_scan_table(struct run *run)
{
    struct wire_message response;
    struct wire_message request = {
        .kind = WIRE_TABLE_SCAN,
        .as.table_scan.query = {.level = WIRE_LEVEL_LEADER, .timeout_ms = 1000}};

    enum pyr_err err =
        clients_ask(run, SIM_TXN_TABLE, &request, &request.as.table_scan.query.log, &response);
    run_trace(run, "scan the table: error %d", err);
    if (err == PYR_OK) {
        txn_client_take_rows(&run->client.response, &response.as.table_entries);
        RUN_COUNT(run, txn_table_scans);
        oracle_on_table(run);
    }
    return err == PYR_OK;
}

/* -- The mix -- */

static void send_request(struct run *run)
{
    uint64_t choice = prng_below(&run->prng, 100);
    struct run_writer *writer = &run->writers[prng_below(&run->prng, RUN_WRITERS)];
    enum sim_txn_log log = writer->request.log;

    if (choice < 20 && writer->txn) {
        (void)end_txn(run, writer, !run_chance(run, run->abort_percent));
    } else if (choice < 55 && log != SIM_TXN_RIGHT) {
        (void)write_in_txn(run, writer);
    } else if (choice < 85) {
        write_without_txn(run, log);
    } else if (choice < 94) {
        (void)fetch(run, log, prng_between(&run->prng, run->logs[log].start, run->logs[log].end));
    } else if (choice < 96) {
        (void)clients_read_all(run, log);
    } else if (choice < 98) {
        (void)clients_scan_table(run);
    } else if (choice < 99 && log < SIM_TXN_COMPACTED) {
        trim_log(run, log);
    } else if (run->nodes > 1) {
        clients_move_leader(run, log, (int32_t)prng_below(&run->prng, (uint64_t)run->nodes));
    }
}

void clients_run(struct run *run, uint64_t count)
{
    uint64_t pause_ns = 1 + run_draw_scale(run, 100 * NS_PER_MS);

    for (; count > 0 && !run->is_over; count--) {
        send_request(run);
        cluster_sim_run(run->cluster, prng_below(&run->prng, pause_ns));
    }
}
