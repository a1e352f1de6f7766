/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/scenarios/node/loss_workload.h"

#include "base/time_units.h"
#include "lib/case.h"
#include "txn/host/coordinator.h"

/* Send @request, with a few retries. Return whether it has succeeded. */
static bool ask_kafka(struct workload *load, const struct sim_txn_request *request, int attempts)
{
    for (int attempt = 0; attempt < attempts; attempt++) {
        cluster_sim_run(load->fixture.cluster, attempt > 0 ? 100 * NS_PER_MS : 0);
        if (txn_client_call(&load->client, request) == KAFKA_NONE) {
            return true;
        }
    }
    return false;
}

/* Send a request of @writer that starts a new producer epoch. */
static bool renew_writer(struct workload *load, struct writer *writer, int16_t api)
{
    writer->request.api = api;
    if (!ask_kafka(load, &writer->request, 30)) {
        return false;
    }
    writer->request.producer = load->client.response.producer;
    writer->request.epoch = load->client.response.epoch;
    writer->request.sequence = 0;
    return true;
}

void init_writer(struct workload *load, uint32_t index)
{
    static const char *const ids[WRITERS] = {"a", "b", "c"};
    struct writer *writer = &load->writers[index];

    *writer = (struct writer){.request = {.id = ids[index],
                                          .producer = -1,
                                          .epoch = -1,
                                          .is_v2 = true,
                                          .timeout_ms = 600000,
                                          .record_count = 1}};
    CHECK(renew_writer(load, writer, KAFKA_API_InitProducerId));
}

void write_record(struct workload *load, struct writer *writer)
{
    uint32_t number = ++load->count;
    CHECK(number < TXN_RECORDS_MAX);

    writer->first = writer->first > 0 ? writer->first : number;
    writer->request.api = KAFKA_API_Produce;
    writer->request.records[0] = (struct sim_txn_record){.number = number};
    writer->has_failed = !ask_kafka(load, &writer->request, 10);
    writer->request.sequence++;
    load->records[number].first = writer->first;
}

void end_transaction(struct workload *load, struct writer *writer, bool is_commit)
{
    writer->request.is_commit = is_commit;
    if (!renew_writer(load, writer, KAFKA_API_EndTxn)) {
        CHECK(load->fixture.has_fenced); /* TXC-5 */
        writer->has_failed = true;
        return;
    }
    for (uint32_t number = writer->first; number <= load->count; number++) {
        if (load->records[number].first == writer->first) {
            load->records[number].is_committed = is_commit;
        }
    }
    writer->first = 0;
}

void run_writers(struct workload *load, int steps, uint64_t abort_percent)
{
    for (int step = 0; step < steps; step++) {
        uint64_t index = prng_below(&load->prng, 40) == 0 ? WRITERS - 1 : (uint64_t)step % 2;
        struct writer *writer = &load->writers[index];
        if (writer->has_failed) {
            continue;
        }
        if (writer->first > 0 && prng_below(&load->prng, 3) == 0) {
            end_transaction(load, writer, prng_below(&load->prng, 100) >= abort_percent);
        } else {
            write_record(load, writer);
        }
    }
}

static void note_read_records(struct workload *load, const struct sim_txn_response *read)
{
    for (uint32_t index = 0; index < read->record_count; index++) {
        if (read->records[index].number == 0) {
            continue; /* It is not from a transaction. */
        }
        struct written *record = &load->records[read->records[index].number];
        CHECK(record->is_committed); /* LOS-2 */
        record->offset = read->records[index].offset;
    }
}

int64_t read_committed(struct workload *load, int64_t offset, int32_t bytes_max)
{
    const struct sim_txn_response *read = &load->client.response;
    struct sim_txn_request fetch = {.api = KAFKA_API_Fetch, .offset = -1, .bytes_max = bytes_max};

    for (; offset > fetch.offset; offset = read->offset) {
        fetch.offset = offset;
        if (!ask_kafka(load, &fetch, 1)) {
            return offset;
        }
        note_read_records(load, read);
    }
    return -1;
}

uint32_t count_missing(struct workload *load)
{
    uint32_t count = 0;

    for (uint32_t number = 1; number <= load->count; number++) {
        load->records[number].offset = -1;
    }
    CHECK_INT(read_committed(load, 0, 2 * BLOCK_BYTES), -1);
    CHECK_INT(load->client.response.stable, load->client.response.high_watermark);
    for (uint32_t number = 1; number <= load->count; number++) {
        bool is_missing = load->records[number].is_committed && load->records[number].offset < 0;
        CHECK(!is_missing || number <= load->damaged_count);
        count += is_missing;
    }
    return count;
}

void workload_start_topic(struct workload *load, uint64_t seed, struct sim_settings settings)
{
    *load = (struct workload){.prng = prng_of(seed, 0)};
    fixture_start(&load->fixture, txn_client_topic(SIM_TXN_LEFT), settings);
    CHECK_INT(ask_create(load->fixture.cluster, 1, TXN_TOPIC, 2), PYR_OK);
    fixture_run_s(&load->fixture, 2);
    load->client =
        (struct txn_client){.cluster = load->fixture.cluster, .nodes = 1, .prng = prng_of(1, 0)};
    for (uint32_t index = 0; index < WRITERS; index++) {
        init_writer(load, index);
    }
}

void workload_start(struct workload *load, uint64_t seed)
{
    workload_start_topic(load, seed, (struct sim_settings){0});
}

void workload_finish(struct workload *load, uint64_t abort_percent)
{
    struct fixture *fixture = &load->fixture;
    int64_t lost_count = 0;

    run_writers(load, 12, abort_percent);
    for (uint32_t index = 0; index < WRITERS; index++) {
        if (load->writers[index].first > 0 && !load->writers[index].has_failed) {
            end_transaction(load, &load->writers[index], true);
        }
    }
    for (int64_t failed = read_committed(load, 0, 1); failed >= 0 && failed < TXN_STEPS;) {
        failed = read_committed(load, failed + 1, 1);
    }
    for (int turn = 0; turn < 3; turn++) { /* A read finds the next damaged segment. */
        (void)read_committed(load, 0, MIB);
        lost_count += fixture_accept_loss(fixture);
    }
    load->damaged_count = load->count;
    for (uint32_t index = 0; index < WRITERS; index++) {
        init_writer(load, index);
        for (int turn = 0; turn < 2; turn++) {
            write_record(load, &load->writers[index]);
            end_transaction(load, &load->writers[index], turn == 1);
        }
    }
    fixture_run_s(fixture, 1);
    uint32_t missing_count = count_missing(load);
    CHECK(missing_count <= lost_count || fixture->has_aborted);
    cluster_sim_crash(fixture->cluster, 0);
    fixture_resume(fixture);
    CHECK_INT(count_missing(load), missing_count);
    txn_client_deinit(&load->client);
    cluster_sim_destroy(fixture->cluster);
}
