/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of Kafka transactions from end to end on a simulated cluster: one scenario for each of the
 * main rules, and the random workload of workload_txn.c.
 *
 * The scenarios name each record by one character, so that what a reader sees is a string.
 */
#include <inttypes.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "sim/cluster/client.h"
#include "sim/cluster/txn_client.h"
#include "sim/cluster_fuzz/fuzz.h"
#include "txn/host/coordinator.h"

enum { NODES = 3, TIMEOUT_MS = 600000, ATTEMPTS_MAX = 200, TEXT_BYTES = 256 };

enum { SEEDS = 3, SEEDS_MAX = 20 };

enum protocol_version { V1, V2 };

/* -- Fixture -- */

static struct {
    struct cluster_sim *cluster;
    struct txn_client client;
    struct txn_client other; /* A second connection. */
} fixture;

struct test_producer {
    struct sim_txn_request request; /* The last one, with the current producer id and epoch. */
    int32_t sequences[SIM_TXN_LOGS];
};

static void run_ms(uint64_t ms)
{
    cluster_sim_run(fixture.cluster, ms * NS_PER_MS);
}

/* Give the running @cluster topics with @replicas each, or the default if that is 0. */
static void start_on(struct cluster_sim *cluster, int32_t nodes, uint32_t replicas)
{
    fixture.cluster = cluster;
    fixture.client =
        (struct txn_client){.cluster = fixture.cluster, .nodes = nodes, .prng = prng_of(1, 1)};
    fixture.other = fixture.client;
    for (uint32_t log = 0; log < SIM_TXN_LOGS; log++) {
        const struct sim_settings settings = {.replication_factor = replicas,
                                              .segment_bytes = 4 * KIB,
                                              .tombstone_retention_ms = 1000,
                                              .dirty_percent = 1};
        struct wire_message request = txn_client_create_request(log, settings);
        CHECK_INT(ask_topic_change(fixture.cluster, nodes, &request), PYR_OK);
    }
}

static void start_with(int32_t nodes, uint32_t replicas)
{
    start_on(cluster_sim_bootstrap(nodes, 1), nodes, replicas);
}

static void start(int32_t nodes)
{
    start_with(nodes, 0);
}

static void stop(void)
{
    cluster_sim_destroy(fixture.cluster);
    txn_client_deinit(&fixture.client);
    txn_client_deinit(&fixture.other);
}

/* Cut the power of all nodes, and start them again. */
static void restart_all(void)
{
    for (int32_t number = 0; number < fixture.client.nodes; number++) {
        if (cluster_sim_is_up(fixture.cluster, number)) {
            cluster_sim_crash(fixture.cluster, number);
        }
    }
    cluster_sim_start_nodes(fixture.cluster, fixture.client.nodes);
    run_ms(5000);
}

/* -- Requests -- */

static int16_t await(struct txn_client *client)
{
    while (client->is_busy) {
        cluster_sim_run(fixture.cluster, NS_PER_MS / 10);
        txn_client_poll(client);
    }
    return client->response.error;
}

static int16_t send_once(struct txn_client *client, const struct sim_txn_request *request)
{
    txn_client_send(client, request);
    return await(client);
}

/* Send @request until its result is final. Old request versions have other codes for two errors,
 * which are returned as the new ones. */
static int ask(const struct sim_txn_request *request)
{
    int16_t error = send_once(&fixture.client, request);
    for (int attempt = 0; attempt < ATTEMPTS_MAX && txn_client_is_retriable(error) &&
                          error != KAFKA_UNSTABLE_OFFSET_COMMIT;
         attempt++) {
        run_ms(100);
        error = send_once(&fixture.client, request);
    }
    if (error == KAFKA_INVALID_TXN_STATE && request->api != KAFKA_API_EndTxn) {
        return KAFKA_TRANSACTION_ABORTABLE;
    }
    return error == KAFKA_INVALID_PRODUCER_EPOCH ? KAFKA_PRODUCER_FENCED : error;
}

static int call(struct test_producer *producer, int16_t api)
{
    const struct sim_txn_response *response = &fixture.client.response;
    producer->request.api = api;
    int error = ask(&producer->request);
    if (error == KAFKA_NONE && response->producer >= 0) {
        producer->request.producer = response->producer;
        producer->request.epoch = response->epoch;
        memset(producer->sequences, 0, sizeof producer->sequences);
    }
    return error;
}

static struct test_producer init(const char *id, enum protocol_version version, int32_t timeout_ms)
{
    struct test_producer producer = {.request = {.id = id,
                                                 .producer = -1,
                                                 .epoch = -1,
                                                 .is_v2 = version == V2,
                                                 .timeout_ms = timeout_ms}};
    CHECK_INT(call(&producer, KAFKA_API_InitProducerId), KAFKA_NONE);
    return producer;
}

/* Return the Produce request for the next record of @producer in @log. */
static struct sim_txn_request next_batch(const struct test_producer *producer,
                                         enum sim_txn_log log,
                                         uint32_t key,
                                         char name)
{
    struct sim_txn_request request = producer->request;
    request.api = KAFKA_API_Produce;
    request.log = log;
    request.sequence = producer->sequences[log];
    request.record_count = 1;
    request.records[0] = (struct sim_txn_record){.number = (uint32_t)name, .key = key};
    return request;
}

static void put(struct test_producer *producer, enum sim_txn_log log, uint32_t key, char name)
{
    producer->request = next_batch(producer, log, key, name);
    if (producer->request.id && !producer->request.is_v2) {
        CHECK_INT(call(producer, KAFKA_API_AddPartitionsToTxn), KAFKA_NONE);
    }
    CHECK_INT(call(producer, KAFKA_API_Produce), KAFKA_NONE);
    producer->sequences[log]++;
}

/* Fill some segments of @log with plain records that readers ignore, and wait for the flush and the
 * cleaner. */
static void fill(enum sim_txn_log log)
{
    for (int index = 0; index < 60; index++) {
        put(&(struct test_producer){0}, log, SIM_TXN_KEYS - 1, '.');
        run_ms(100);
    }
    run_ms(20000);
}

static void put_offset(struct test_producer *producer, int64_t offset)
{
    producer->request.log = SIM_TXN_LEFT;
    producer->request.offset = offset;
    if (!producer->request.is_v2) {
        CHECK_INT(call(producer, KAFKA_API_AddOffsetsToTxn), KAFKA_NONE);
    }
    CHECK_INT(call(producer, KAFKA_API_TxnOffsetCommit), KAFKA_NONE);
}

static int try_end(struct test_producer *producer, bool is_commit)
{
    producer->request.is_commit = is_commit;
    return call(producer, KAFKA_API_EndTxn);
}

/* End the transaction of @producer, and wait for the markers. */
static void end(struct test_producer *producer, bool is_commit)
{
    CHECK_INT(try_end(producer, is_commit), KAFKA_NONE);
    run_ms(100);
}

/* -- Readers -- */

/* Return the result of the ListOffsets or OffsetFetch @api, or the negated error code. */
static int64_t offset_of(int16_t api)
{
    int error = ask(&(struct sim_txn_request){.api = api, .log = SIM_TXN_LEFT});
    return error == KAFKA_NONE ? fixture.client.response.offset : -error;
}

static void append_names(char *text, const struct sim_txn_response *read)
{
    size_t count = strlen(text);
    CHECK(count + read->record_count < TEXT_BYTES);
    for (uint32_t index = 0; index < read->record_count; index++) {
        text[count] = (char)read->records[index].number;
        count += text[count] != '.';
    }
    text[count] = '\0';
}

/* Send a native fetch at @offset, or a table scan if that is -1, to the leader of @log. */
static struct wire_message ask_native(enum sim_txn_log log, int64_t offset)
{
    const struct view_partition *partition = txn_client_route(
        &fixture.client, &(struct sim_txn_request){.api = KAFKA_API_Fetch, .log = log});
    struct wire_message response;
    struct wire_message request = {.kind = offset < 0 ? WIRE_TABLE_SCAN : WIRE_FETCH,
                                   .shard = partition->shard_key};
    if (offset < 0) {
        request.as.table_scan = (struct wire_table_scan){
            .query = {.log = partition->log, .level = WIRE_LEVEL_LEADER, .timeout_ms = 1000}};
    } else {
        request.as.fetch = (struct wire_fetch){.log = partition->log,
                                               .offset = offset,
                                               .bytes_max = MIB,
                                               .cleaned_to = INT64_MAX};
    }
    CHECK(cluster_sim_request(fixture.cluster, view_leader(partition).node.value - 1, &request,
                              NS_PER_S, &response));
    CHECK_INT(offset < 0 ? response.as.table_entries.error : response.as.fetch_response.error,
              PYR_OK);
    return response;
}

static void consume_kafka(enum sim_txn_log log, int32_t bytes_max, char *text)
{
    const struct sim_txn_response *read = &fixture.client.response;
    struct sim_txn_request request = {.api = KAFKA_API_Fetch, .log = log, .bytes_max = bytes_max};
    text[0] = '\0';
    for (bool has_advanced = true; has_advanced; request.offset = read->offset) {
        CHECK_INT(ask(&request), KAFKA_NONE);
        append_names(text, read);
        has_advanced = read->offset > request.offset;
    }
    CHECK_INT(read->offset, read->stable);
}

/* Return the committed records of @log, followed by '|' if an open transaction holds readers back.
 * Kafka consumers with large and with small fetches, and a native one, must all agree. */
static const char *consume(enum sim_txn_log log)
{
    static char text[TEXT_BYTES + 1];
    char again[TEXT_BYTES];
    struct sim_txn_response *read = &fixture.client.response;
    consume_kafka(log, MIB, text);
    consume_kafka(log, 1, again);
    CHECK_TEXT(again, text);
    again[0] = '\0';
    for (int64_t offset = 0; offset < read->stable;) {
        const struct wire_message response = ask_native(log, offset);
        txn_client_consume(read, response.payload, offset, nullptr);
        append_names(again, read);
        CHECK(response.as.fetch_response.offset_next > offset);
        offset = response.as.fetch_response.offset_next;
    }
    CHECK_TEXT(again, text);
    if (read->stable < read->high_watermark) {
        memcpy(text + strlen(text), "|", sizeof "|");
    }
    return text;
}

/* Return the values of the table, in the order of their keys. */
static const char *scan_table(void)
{
    static char text[TEXT_BYTES];
    const struct wire_message response = ask_native(SIM_TXN_TABLE, -1);
    text[0] = '\0';
    txn_client_take_rows(&fixture.client.response, &response.as.table_entries);
    append_names(text, &fixture.client.response);
    return text;
}

/* -- Isolation -- */

TEST(transactions, readers_see_only_committed_records)
{
    start(1);
    struct test_producer one = init("one", V1, TIMEOUT_MS);
    struct test_producer two = init("two", V2, TIMEOUT_MS);
    put(&one, SIM_TXN_LEFT, 0, 'a');
    put(&two, SIM_TXN_LEFT, 0, 'X');
    put(&one, SIM_TXN_LEFT, 0, 'b');
    put(&one, SIM_TXN_RIGHT, 0, 'c');
    CHECK_TEXT(consume(SIM_TXN_LEFT), "|");

    end(&one, true);
    CHECK_TEXT(consume(SIM_TXN_LEFT), "a|");
    CHECK_TEXT(consume(SIM_TXN_RIGHT), "c");
    CHECK_INT(offset_of(KAFKA_API_ListOffsets), 1);

    end(&two, false);
    put(&two, SIM_TXN_LEFT, 0, 'd');
    end(&two, true);
    CHECK_TEXT(consume(SIM_TXN_LEFT), "abd");
    stop();
}

/* The short transaction is aborted first, so the search for the long one must go on past it. */
TEST(transactions, abort_is_found_in_a_later_segment)
{
    start(1);
    struct test_producer slow = init("slow", V1, TIMEOUT_MS);
    struct test_producer fast = init("fast", V1, TIMEOUT_MS);
    put(&slow, SIM_TXN_LEFT, 0, 'X');
    put(&fast, SIM_TXN_LEFT, 0, 'Y');
    end(&fast, false);
    put(&fast, SIM_TXN_LEFT, 0, 'a');
    end(&fast, true);
    fill(SIM_TXN_LEFT);
    end(&slow, false);
    CHECK_TEXT(consume(SIM_TXN_LEFT), "a");

    fill(SIM_TXN_LEFT);
    restart_all();
    CHECK_TEXT(consume(SIM_TXN_LEFT), "a");
    stop();
}

TEST(transactions, commit_wakes_a_waiting_fetch)
{
    start(1);
    struct test_producer producer = init("one", V2, TIMEOUT_MS);
    put(&producer, SIM_TXN_LEFT, 0, 'a');
    txn_client_send(
        &fixture.other,
        &(struct sim_txn_request){.api = KAFKA_API_Fetch, .bytes_max = MIB, .timeout_ms = 2000});
    run_ms(100);
    CHECK(fixture.other.is_busy);

    end(&producer, true);

    CHECK_INT(fixture.other.response.record_count, 1);
    stop();
}

TEST(transactions, offsets_are_pending_until_the_end)
{
    start(1);
    for (enum protocol_version version = V1; version <= V2; version++) {
        struct test_producer producer = init("one", version, TIMEOUT_MS);
        put_offset(&producer, 10 + version);
        CHECK_INT(offset_of(KAFKA_API_OffsetFetch), -KAFKA_UNSTABLE_OFFSET_COMMIT);
        end(&producer, true);
        CHECK_INT(offset_of(KAFKA_API_OffsetFetch), 10 + version);

        put_offset(&producer, 20);
        end(&producer, false);
        CHECK_INT(offset_of(KAFKA_API_OffsetFetch), 10 + version);
    }
    stop();
}

/* Neither an aborted nor an open write may replace the committed value of its key. */
TEST(transactions, compaction_keeps_the_committed_value)
{
    start(1);
    struct test_producer producer = init("one", V1, TIMEOUT_MS);
    put(&producer, SIM_TXN_TABLE, 0, 'a');
    put(&producer, SIM_TXN_TABLE, 0, 'b');
    put(&producer, SIM_TXN_TABLE, 1, 'c');
    CHECK_TEXT(scan_table(), "");
    end(&producer, true);
    put(&producer, SIM_TXN_TABLE, 0, 'X');
    end(&producer, false);
    fill(SIM_TXN_TABLE);
    CHECK_TEXT(consume(SIM_TXN_TABLE), "bc");

    put(&producer, SIM_TXN_TABLE, 1, 'Y');
    fill(SIM_TXN_TABLE);
    CHECK_TEXT(consume(SIM_TXN_TABLE), "bc|");
    CHECK_TEXT(scan_table(), "bc");

    end(&producer, false);
    fill(SIM_TXN_TABLE);
    restart_all();
    CHECK_TEXT(consume(SIM_TXN_TABLE), "bc");
    CHECK_TEXT(scan_table(), "bc");
    stop();
}

/* -- Fencing and late requests -- */

TEST(transactions, new_producer_fences_the_old_one)
{
    start(1);
    for (enum protocol_version version = V1; version <= V2; version++) {
        struct test_producer zombie = init("one", version, TIMEOUT_MS);
        put(&zombie, SIM_TXN_LEFT, 0, 'X');
        struct test_producer successor = init("one", version, TIMEOUT_MS);
        put(&successor, SIM_TXN_LEFT, 0, 'a');

        const struct sim_txn_request batch = next_batch(&zombie, SIM_TXN_RIGHT, 0, 'Y');
        CHECK_INT(ask(&batch), KAFKA_PRODUCER_FENCED);
        CHECK_INT(try_end(&zombie, false), KAFKA_PRODUCER_FENCED);
        CHECK_INT(call(&zombie, KAFKA_API_InitProducerId), KAFKA_PRODUCER_FENCED);
        end(&successor, true);
    }
    CHECK_TEXT(consume(SIM_TXN_LEFT), "aa");
    CHECK_TEXT(consume(SIM_TXN_RIGHT), "");
    stop();
}

/* Without a new epoch, the producer could go on and commit the second half of its transaction. */
TEST(transactions, timeout_aborts_and_fences)
{
    start(1);
    struct test_producer producer = init("one", V1, 5000);
    put(&producer, SIM_TXN_LEFT, 0, 'X');
    run_ms(3000);
    CHECK_TEXT(consume(SIM_TXN_LEFT), "|");

    run_ms(5000);

    CHECK_TEXT(consume(SIM_TXN_LEFT), "");
    CHECK_INT(call(&producer, KAFKA_API_AddPartitionsToTxn), KAFKA_PRODUCER_FENCED);
    CHECK_INT(try_end(&producer, true), KAFKA_PRODUCER_FENCED);
    stop();
}

TEST(transactions, late_produce_opens_no_transaction)
{
    start(1);
    for (enum protocol_version version = V1; version <= V2; version++) {
        struct test_producer producer = init("one", version, TIMEOUT_MS);
        put(&producer, SIM_TXN_LEFT, 0, 'X');
        const struct sim_txn_request late = next_batch(&producer, SIM_TXN_LEFT, 0, 'Y');
        end(&producer, false);
        put(&producer, SIM_TXN_RIGHT, 0, 'a');

        CHECK_INT(ask(&late), version == V1 ? KAFKA_TRANSACTION_ABORTABLE : KAFKA_PRODUCER_FENCED);

        end(&producer, true);
        CHECK_TEXT(consume(SIM_TXN_LEFT), "");
    }
    stop();
}

/* Version 2 recognizes the late request by its epoch, and version 1 by its older connection. */
TEST(transactions, late_commit_spares_the_next_transaction)
{
    start(1);
    for (enum protocol_version version = V1; version <= V2; version++) {
        struct test_producer producer = init("one", version, TIMEOUT_MS);
        put(&producer, SIM_TXN_LEFT, 0, 'a');
        CHECK_INT(send_once(&fixture.other, &producer.request), KAFKA_NONE);
        struct sim_txn_request late = producer.request;
        late.api = KAFKA_API_EndTxn;
        late.is_commit = true;
        kafka_client_disconnect(&fixture.client.kafka);
        end(&producer, true);
        put(&producer, SIM_TXN_RIGHT, 0, 'X');

        CHECK(send_once(&fixture.other, &late) != KAFKA_NONE);

        end(&producer, false);
    }
    CHECK_TEXT(consume(SIM_TXN_LEFT), "aa");
    CHECK_TEXT(consume(SIM_TXN_RIGHT), "");
    stop();
}

/* -- Failover -- */

TEST(transactions, open_transaction_survives_a_power_cut)
{
    start(NODES);
    struct test_producer producer = init("one", V1, TIMEOUT_MS);
    put(&producer, SIM_TXN_LEFT, 0, 'a');
    put(&producer, SIM_TXN_TABLE, 0, 'b');
    put_offset(&producer, 7);
    fill(SIM_TXN_LEFT);

    restart_all();

    CHECK_TEXT(consume(SIM_TXN_LEFT), "|");
    CHECK_INT(offset_of(KAFKA_API_OffsetFetch), -KAFKA_UNSTABLE_OFFSET_COMMIT);
    end(&producer, true);
    CHECK_TEXT(consume(SIM_TXN_LEFT), "a");
    CHECK_TEXT(scan_table(), "b");
    CHECK_INT(offset_of(KAFKA_API_OffsetFetch), 7);
    stop();
}

/* Delete or restore the topics of SIM_TXN_LEFT and SIM_TXN_TABLE. */
static void change_topics_now(enum wire_kind kind)
{
    static const enum sim_txn_log logs[] = {SIM_TXN_LEFT, SIM_TXN_TABLE};

    static uint8_t request = 100;
    for (size_t index = 0; index < sizeof logs / sizeof *logs; index++) {
        CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, kind, txn_client_topic(logs[index]),
                                        request++),
                  PYR_OK);
    }
}

static void change_topics(enum wire_kind kind)
{
    change_topics_now(kind);
    run_ms(3000);
}

static void end_while_deleted(struct test_producer *producer, bool is_commit)
{
    change_topics(WIRE_TOPIC_DELETE);
    end(producer, is_commit);
    run_ms(3000);
    change_topics(WIRE_TOPIC_RESTORE);
}

TEST(transactions, stays_aborted_if_it_ended_while_its_topic_was_deleted)
{
    for (enum protocol_version version = V1; version <= V2; version++) {
        start(NODES);
        struct test_producer producer = init("one", version, TIMEOUT_MS);
        put(&producer, SIM_TXN_LEFT, 0, 'X');
        put(&producer, SIM_TXN_TABLE, 0, 'X');
        end_while_deleted(&producer, false);
        restart_all();
        put(&producer, SIM_TXN_LEFT, 0, 'a');
        put(&producer, SIM_TXN_TABLE, 1, 'a');
        put(&producer, SIM_TXN_RIGHT, 0, 'a');
        put_offset(&producer, 7);

        /* A transaction that outlasts the deletion loses nothing. */
        change_topics(WIRE_TOPIC_DELETE);
        change_topics(WIRE_TOPIC_RESTORE);
        put(&producer, SIM_TXN_LEFT, 0, 'b');
        end(&producer, true);
        CHECK_TEXT(consume(SIM_TXN_LEFT), "ab");
        CHECK_TEXT(scan_table(), "a");
        CHECK_INT(offset_of(KAFKA_API_OffsetFetch), 7);

        /* The next transaction sends the restored topic only a marker. */
        put(&producer, SIM_TXN_RIGHT, 0, 'b');
        put(&producer, SIM_TXN_LEFT, 0, 'Y');
        end_while_deleted(&producer, false);
        CHECK_INT(call(&producer, KAFKA_API_AddPartitionsToTxn), KAFKA_NONE);
        put(&producer, SIM_TXN_RIGHT, 0, 'c');
        end(&producer, true);
        CHECK_TEXT(consume(SIM_TXN_LEFT), "ab");
        CHECK_TEXT(consume(SIM_TXN_RIGHT), "ac");
        stop();
    }
}

/* Neither a restart nor later transactions of the producer may overtake the commit. */
SLOW_TEST(transactions, commit_reaches_a_topic_that_is_restored)
{
    for (enum protocol_version version = V1; version <= V2; version++) {
        start(NODES);
        struct test_producer producer = init("one", version, TIMEOUT_MS);
        put(&producer, SIM_TXN_LEFT, 0, 'a');
        put(&producer, SIM_TXN_TABLE, 0, 'a');
        put(&producer, SIM_TXN_RIGHT, 0, 'a');
        change_topics(WIRE_TOPIC_DELETE);
        end(&producer, true);
        put(&producer, SIM_TXN_RIGHT, 0, 'X');
        end(&producer, false);
        restart_all();

        change_topics_now(WIRE_TOPIC_RESTORE);
        put(&producer, SIM_TXN_LEFT, 0, 'Y');
        end(&producer, false);

        run_ms(3000);
        CHECK_TEXT(consume(SIM_TXN_LEFT), "a");
        CHECK_TEXT(scan_table(), "a");
        CHECK_TEXT(consume(SIM_TXN_RIGHT), "a");
        stop();
    }
}

/* Return whether the coordinator of @id on the only node has a remainder. */
static bool has_remainder(const char *id)
{
    struct broker_shard *broker = cluster_sim_broker(fixture.cluster, 0, 0);
    const struct log_id *log = &txn_coordinator_of(service_metadata(broker), ask_text(id))->log;
    const struct txn_host *txns = txn_host_of(hosted_find(broker, log));

    return txn_table_next(&txns->table, &(struct txn_cursor){.order = TXN_ORDER_REMAINDERS});
}

TEST(transactions, commit_is_given_up_when_its_topic_cannot_be_restored)
{
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = 1,
                                                         .shards = {1},
                                                         .grace_ns = 10 * NS_PER_S});
    cluster_sim_start_nodes(cluster, 1);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    start_on(cluster, 1, 0);
    struct test_producer producer = init("one", V2, TIMEOUT_MS);
    put(&producer, SIM_TXN_LEFT, 0, 'a');
    change_topics(WIRE_TOPIC_DELETE);
    end(&producer, true);

    run_ms(8000);
    CHECK(has_remainder("one"));
    run_ms(5000);
    CHECK(!has_remainder("one"));
    stop();
}

/* Delete or restore the topic of @log at node @controller, and let the change spread. */
static void change_topic_at(int32_t controller, enum wire_kind kind, enum sim_txn_log log)
{
    struct wire_message response;
    struct wire_message request = {.kind = kind,
                                   .as.topic_selector = {.request = {{(uint8_t)kind, 1}},
                                                         .name = ask_text(txn_client_topic(log)),
                                                         .timeout_ms = 1000}};
    CHECK(cluster_sim_request(fixture.cluster, controller, &request, NS_PER_S, &response));
    CHECK_INT(response.as.outcome.error, PYR_OK);
    run_ms(100);
}

/* The partition's leader is cut off from the controller, and takes a while to notice. */
TEST(transactions, commit_survives_a_leader_that_missed_a_deletion)
{
    start_with(NODES, 1);
    run_ms(3000);
    int32_t controller =
        service_metadata(cluster_sim_broker(fixture.cluster, 0, 0))->controller.value - 1;
    struct sim_txn_request fetch = {.api = KAFKA_API_Fetch};
    while (ask(&fetch) != KAFKA_NONE || fixture.client.node == controller) {
        fetch.log++;
        CHECK(fetch.log < SIM_TXN_LOGS);
    }
    int32_t leader = fixture.client.node;
    char id[] = "a";
    struct test_producer producer = init(id, V1, TIMEOUT_MS);
    while (fixture.client.node == leader || fixture.client.node == controller) {
        CHECK(id[0]++ < 'z');
        producer = init(id, V1, TIMEOUT_MS);
    }
    put(&producer, fetch.log, 0, 'X');
    cluster_sim_cut(fixture.cluster, controller, leader, true);
    change_topic_at(controller, WIRE_TOPIC_DELETE, fetch.log);
    end(&producer, false);
    change_topic_at(controller, WIRE_TOPIC_RESTORE, fetch.log);

    put(&producer, fetch.log, 1, 'a');

    cluster_sim_cut(fixture.cluster, controller, leader, false);
    end(&producer, true);
    run_ms(5000);
    CHECK_TEXT(consume(fetch.log), "a");
    stop();
}

/* Return a partition that the coordinator of @producer does not lead, and its leader. */
static enum sim_txn_log find_remote_log(struct test_producer *producer, int32_t *ret_leader)
{
    CHECK_INT(call(producer, KAFKA_API_InitProducerId), KAFKA_NONE);
    int32_t coordinator = fixture.client.node;
    struct sim_txn_request request = {.api = KAFKA_API_Fetch};
    while (ask(&request) != KAFKA_NONE || fixture.client.node == coordinator) {
        request.log++;
        CHECK(request.log < SIM_TXN_LOGS);
    }
    *ret_leader = fixture.client.node;
    return request.log;
}

/* The partition's leader is down, so the first coordinator cannot write the marker. */
TEST(transactions, next_coordinator_completes_a_commit)
{
    for (enum protocol_version version = V1; version <= V2; version++) {
        start(NODES);
        int32_t leader = 0;
        struct test_producer producer = init("one", version, TIMEOUT_MS);
        enum sim_txn_log log = find_remote_log(&producer, &leader);
        put(&producer, log, 0, 'a');
        struct test_producer restored = producer;
        cluster_sim_crash(fixture.cluster, leader);
        CHECK_INT(try_end(&producer, true), KAFKA_NONE);

        restart_all();

        CHECK_TEXT(consume(log), "a");
        CHECK_INT(try_end(&restored, false), KAFKA_INVALID_TXN_STATE);
        CHECK_INT(try_end(&restored, true), KAFKA_NONE);
        CHECK_INT(restored.request.epoch, producer.request.epoch);
        stop();
    }
}

TEST(transactions, marker_waits_for_an_offline_partition)
{
    start_with(NODES, 1);
    int32_t leader = 0;
    struct test_producer producer = init("one", V1, TIMEOUT_MS);
    enum sim_txn_log log = find_remote_log(&producer, &leader);
    put(&producer, log, 0, 'a');
    cluster_sim_crash(fixture.cluster, leader);
    end(&producer, true);
    run_ms(10000);

    cluster_sim_start(fixture.cluster, leader);
    run_ms(5000);

    CHECK_TEXT(consume(log), "a");
    stop();
}

TEST(transactions, commit_reaches_a_topic_that_was_deleted_while_offline)
{
    start_with(NODES, 1);
    int32_t leader = 0;
    struct test_producer producer = init("one", V1, TIMEOUT_MS);
    enum sim_txn_log log = find_remote_log(&producer, &leader);
    const char *topic = txn_client_topic(log);
    put(&producer, log, 0, 'a');
    cluster_sim_crash(fixture.cluster, leader);
    end(&producer, true);
    run_ms(3000);
    CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, WIRE_TOPIC_DELETE, topic, 90), PYR_OK);
    run_ms(5000);

    CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, WIRE_TOPIC_RESTORE, topic, 91), PYR_OK);

    run_ms(1000);
    producer.request.api = KAFKA_API_AddPartitionsToTxn;
    producer.request.log = log;
    CHECK_INT(send_once(&fixture.client, &producer.request),
              KAFKA_CONCURRENT_TRANSACTIONS); /* TXC-4 */
    cluster_sim_start(fixture.cluster, leader);
    run_ms(5000);
    CHECK_INT(ask(&producer.request), KAFKA_NONE);
    CHECK_TEXT(consume(log), "a");
    stop();
}

/* The isolated coordinator still has its lease, but its successor never learns of the commit. */
TEST(transactions, commit_needs_a_quorum)
{
    start(NODES);
    struct test_producer producer = init("one", V2, TIMEOUT_MS);
    int32_t coordinator = fixture.client.node;
    put(&producer, SIM_TXN_LEFT, 0, 'X');
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_cut(fixture.cluster, coordinator, number, true);
    }
    producer.request.api = KAFKA_API_EndTxn;
    producer.request.is_commit = true;

    CHECK(txn_client_is_retriable(send_once(&fixture.client, &producer.request)));

    cluster_sim_crash(fixture.cluster, coordinator);
    run_ms(5000);
    end(&producer, false);
    CHECK_TEXT(consume(SIM_TXN_LEFT), "");
    stop();
}

/* -- Reused sequence numbers (PRD-11) -- */

/* Send @batch in several versions of Produce. None may get a retriable error, not even from a new
 * leader, which answers a sequence gap with one. */
static void check_reused(const struct sim_txn_request *batch)
{
    for (int attempt = 0; attempt < 8; attempt++) {
        CHECK(txn_client_is_reuse_error(send_once(&fixture.client, batch)));
    }
}

/* librdkafka does this if it has missed the acknowledgment. */
TEST(transactions, aborted_batch_has_no_duplicate)
{
    start(NODES);
    for (enum sim_txn_log log = SIM_TXN_LEFT; log <= SIM_TXN_TABLE; log += SIM_TXN_TABLE) {
        struct test_producer producer = init("one", V1, TIMEOUT_MS);
        put(&producer, log, 0, 'a');
        struct sim_txn_request batch = producer.request;
        restart_all();
        CHECK_INT(ask(&batch), KAFKA_NONE);
        end(&producer, false);

        CHECK_INT(call(&producer, KAFKA_API_AddPartitionsToTxn), KAFKA_NONE);
        check_reused(&batch);
        restart_all();
        check_reused(&batch);
        batch.record_count = 2;
        check_reused(&batch);

        CHECK_INT(call(&producer, KAFKA_API_InitProducerId), KAFKA_NONE);
        put(&producer, log, 0, 'a');
        end(&producer, true);
        CHECK_TEXT(consume(log), "a");
    }
    stop();
}

/* The log has missed the marker, so the transaction still seems open. */
TEST(transactions, batch_aborted_while_its_topic_was_deleted_has_no_duplicate)
{
    start(NODES);
    struct test_producer producer = init("one", V1, TIMEOUT_MS);
    put(&producer, SIM_TXN_LEFT, 0, 'X');
    const struct sim_txn_request batch = producer.request;
    end_while_deleted(&producer, false);

    CHECK_INT(call(&producer, KAFKA_API_AddPartitionsToTxn), KAFKA_NONE);
    check_reused(&batch);
    stop();
}

/* -- The random workload -- */

static bool covers_transactions(const uint64_t *counts)
{
    for (int count = FUZZ_COUNT_txn_commits_v1; count <= FUZZ_COUNT_txn_table_scans; count++) {
        if (counts[count] == 0) {
            return false;
        }
    }
    return true;
}

/* Run transactions with the faults of @seed, or without faults for seed 0, and add to @counts.
 * Return the number of pauses. */
static uint64_t run_seed(uint64_t seed, uint64_t *counts)
{
    struct fuzz_options options;
    struct fuzz_result result;
    fuzz_options_draw(case_seed(seed), &options);
    fuzz_options_add_transactions(&options);
    options.txn_segment_bytes = 4 * KIB;
    options.txn_retention_bytes = seed % 2 == 0 ? 1 : options.txn_retention_bytes;
    options.txn_deletes_topic = seed % 2 == 1;
    options.txn_uses_up_epochs = true;
    options.txn_has_fetch_sessions = true;
    options.weights[FUZZ_FAULT_pause] = 20;
    options.requests_max = 0;
    options.admins = 0;
    options.writers = 0;
    options.kafka_writers = 0;
    options.table_clients = 0;
    options.has_members = false;
    options.is_long = false;
    if (seed == 0) {
        options.is_early = false;
        options.fault_phase_ns = 0;
        options.has_quorum_loss = false;
    }
    print_message("seed %" PRIu64 "\n", seed);

    fuzz_run(&options, &result);

    CHECK_TEXT(result.violation, "");
    for (int count = 0; count < FUZZ_COUNT_END; count++) {
        counts[count] += result.counts[count];
    }
    return result.faults[FUZZ_FAULT_pause];
}

SLOW_TEST(transactions, random_workload_is_exactly_once)
{
    uint64_t counts[FUZZ_COUNT_END] = {0};
    uint64_t pauses = 0;
    for (uint64_t seed = 0; seed <= case_scale(SEEDS) ||
                            (seed <= SEEDS_MAX && (pauses == 0 || !covers_transactions(counts)));
         seed++) {
        pauses += run_seed(seed, counts);
    }
    for (int count = FUZZ_COUNT_txn_commits_v1; count <= FUZZ_COUNT_txn_table_scans; count++) {
        print_message("%s: %" PRIu64 "\n", fuzz_count_name((enum fuzz_count)count), counts[count]);
    }
    CHECK_REACHED(pauses > 0 && covers_transactions(counts));
}
