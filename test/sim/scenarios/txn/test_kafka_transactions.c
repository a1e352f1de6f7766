/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the responses of Kafka's transaction APIs, version by version, on one simulated node.
 *
 * Covers protocol/kafka/transactions.c, protocol/kafka/transactions_admin.c and group/pending.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "record/builder.h"
#include "sim/cluster/client.h"
#include "sim/cluster/kafka_client.h"
#include "unit/protocol/generate.h"
#include "wire/txn.h"

#define GROUP "workers"

enum { TIMEOUT_MS = 60000, UNSTABLE = -KAFKA_UNSTABLE_OFFSET_COMMIT };

/* -- Fixture -- */

struct peer {
    struct kafka_client client;
    struct region kept; /* Holds all responses until the test ends. */
    union kafka_response response;
};

struct producer {
    struct bytes name;
    int64_t id;
    int16_t epoch;
    int32_t sequence;
};

static struct cluster_sim *cluster;
static struct peer writer;
static struct peer reader;

static void on_response(void *ctx,
                        const struct kafka_header *header,
                        union kafka_response *response)
{
    struct peer *peer = ctx;
    struct kafka_frame frame;
    peer->kept.io = peer->client.region.io;
    peer->kept.bytes_max = SIZE_MAX;
    CHECK_INT(kafka_encode_response(header, response, &peer->kept, &frame, nullptr), PYR_OK);
    CHECK_INT(kafka_decode_response(kafka_join(&frame, &peer->kept), header, &peer->kept,
                                    &peer->response, nullptr),
              PYR_OK);
}

static void on_close(void *)
{
}

static const union kafka_response *await(struct peer *peer)
{
    for (int turn = 0; turn < 100 && peer->client.pending_count > 0; turn++) {
        cluster_sim_run(cluster, 100 * NS_PER_MS);
    }
    CHECK(peer->client.connection && peer->client.pending_count == 0);
    return &peer->response;
}

#define SEND(peer, Name, name, version, ...)                     \
    kafka_client_send(&(peer).client, KAFKA_API_##Name, version, \
                      &(union kafka_request){.name = {__VA_ARGS__}})
#define ASK(Name, name, version, ...) \
    (SEND(writer, Name, name, version, __VA_ARGS__), &await(&writer)->name)
#define AS(producer)                                                   \
    .transactional_id = (producer).name, .producer_id = (producer).id, \
    .producer_epoch = (producer).epoch

static void find_coordinator(int8_t type)
{
    CHECK_INT(ASK(FindCoordinator, find_coordinator, 3, .key = ask_text(GROUP), .key_type = type)
                  ->error_code,
              KAFKA_NONE);
    cluster_sim_run(cluster, 3 * NS_PER_S);
}

static void connect_peers(void)
{
    writer = (struct peer){.client = {on_response, on_close, .ctx = &writer}};
    reader = (struct peer){.client = {on_response, on_close, .ctx = &reader}};
    CHECK(kafka_client_connect(&writer.client, cluster, 0, 0));
    CHECK(kafka_client_connect(&reader.client, cluster, 0, 0));
}

static void start(void)
{
    cluster = cluster_sim_bootstrap(1, 1);
    connect_peers();
    struct kafka_create_topics_request_topic topic = {.name = ask_text(ASK_TOPIC),
                                                      .num_partitions = 1,
                                                      .replication_factor = 1};
    CHECK_INT(
        ASK(CreateTopics, create_topics, 7, .topics = &topic, .topics_count = 1, .timeout_ms = 5000)
            ->topics->error_code,
        KAFKA_NONE);
    find_coordinator(1);
}

static void stop(void)
{
    cluster_sim_destroy(cluster);
    region_clear(&writer.kept);
    region_clear(&reader.kept);
    kafka_client_deinit(&writer.client);
    kafka_client_deinit(&reader.client);
}

/* -- Requests -- */

/* Partition 0 exists, and partition 1 does not. */
static struct kafka_topic_partitions *partitions(uint32_t count)
{
    static const int32_t numbers[] = {0, 1};
    static struct kafka_topic_partitions topic;
    topic = (struct kafka_topic_partitions){ask_text(ASK_TOPIC), numbers, count};
    return &topic;
}

static int16_t init(struct producer producer, int16_t version, int32_t timeout_ms)
{
    return ASK(InitProducerId, init_producer_id, version, AS(producer),
               .transaction_timeout_ms = timeout_ms)
        ->error_code;
}

static struct producer new_producer(const char *name)
{
    struct producer producer = {ask_text(name), -1, -1, 0};
    CHECK_INT(init(producer, 5, TIMEOUT_MS), KAFKA_NONE);
    producer.id = writer.response.init_producer_id.producer_id;
    producer.epoch = writer.response.init_producer_id.producer_epoch;
    return producer;
}

static const struct kafka_partition_error *add(struct producer producer,
                                               int16_t version,
                                               uint32_t count)
{
    return ASK(AddPartitionsToTxn, add_partitions_to_txn, version, AS(producer),
               .topics = partitions(count), .topics_count = 1)
        ->topics->partitions;
}

static int16_t add_offsets(struct producer producer, int16_t version)
{
    return ASK(AddOffsetsToTxn, add_offsets_to_txn, version, AS(producer),
               .group_id = ask_text(GROUP))
        ->error_code;
}

static int16_t end(struct producer *producer, int16_t version, bool commits)
{
    const struct kafka_end_txn_response *response =
        ASK(EndTxn, end_txn, version, AS(*producer), .committed = commits);
    if (response->producer_id >= 0) {
        *producer =
            (struct producer){producer->name, response->producer_id, response->producer_epoch, 0};
    }
    return response->error_code;
}

static int16_t produce_at(struct producer *producer, int16_t version, int64_t timestamp_ms)
{
    uint8_t memory[256];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    const struct record record = {.timestamp = timestamp_ms, .value = ask_text("paid")};
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(
        &builder, &(struct batch_identity){producer->id, producer->epoch, producer->sequence,
                                           .is_transactional = true});
    struct kafka_produce_request_partition row = {0, {batch.data, batch.count}};
    struct kafka_produce_request_topic topic = {ask_text(ASK_TOPIC), {{0}}, {&row}, 1};
    int16_t error = ASK(Produce, produce, version, .transactional_id = producer->name, .acks = -1,
                        .timeout_ms = 5000, .topic_data = &topic, .topic_data_count = 1)
                        ->responses->partition_responses->error_code;
    producer->sequence += error == KAFKA_NONE;
    return error;
}

static int16_t produce(struct producer *producer, int16_t version)
{
    return produce_at(producer, version, 0);
}

static int64_t offset_at(int64_t timestamp_ms, int8_t isolation)
{
    struct kafka_list_offsets_request_partition row = {0, -1, timestamp_ms};
    struct kafka_list_offsets_request_topic topic = {ask_text(ASK_TOPIC), {&row}, 1};
    const struct kafka_list_offsets_response_partition *found =
        ASK(ListOffsets, list_offsets, 7, .replica_id = -1, .isolation_level = isolation,
            .topics = &topic, .topics_count = 1)
            ->topics->partitions;
    CHECK_INT(found->error_code, KAFKA_NONE);
    return found->offset;
}

static int16_t send_offset(struct producer producer,
                           int16_t version,
                           int32_t generation,
                           int64_t offset)
{
    struct kafka_txn_offset_commit_request_partition row = {.committed_offset = offset};
    struct kafka_txn_offset_commit_request_topic topic = {.name = ask_text(ASK_TOPIC),
                                                          .partitions = &row,
                                                          .partitions_count = 1};
    return ASK(TxnOffsetCommit, txn_offset_commit, version, AS(producer),
               .group_id = ask_text(GROUP), .generation_id_or_member_epoch = generation,
               .topics = &topic, .topics_count = 1)
        ->topics->partitions->error_code;
}

static void commit_offset(int64_t offset)
{
    struct kafka_offset_commit_request_partition row = {.committed_offset = offset};
    struct kafka_offset_commit_request_topic topic = {ask_text(ASK_TOPIC), {{0}}, {&row}, 1};
    CHECK_INT(ASK(OffsetCommit, offset_commit, 8, .group_id = ask_text(GROUP), .topics = &topic,
                  .topics_count = 1)
                  ->topics->partitions->error_code,
              KAFKA_NONE);
}

/* Return the group's offset, or the negated error code. */
static int64_t group_offset(bool requires_stable)
{
    const struct kafka_offset_fetch_response_partition *row =
        ASK(OffsetFetch, offset_fetch, 7, .group_id = ask_text(GROUP),
            .topics = &(struct kafka_offset_fetch_request_topic){ask_text(ASK_TOPIC),
                                                                 {{0}},
                                                                 &(int32_t){0},
                                                                 1},
            .topics_count = 1, .require_stable = requires_stable)
            ->topics->partitions;
    return row->error_code != KAFKA_NONE ? -row->error_code : row->committed_offset;
}

/* Start a committed read from offset 0, with the session epoch @epoch. */
static void send_fetch(int32_t epoch, int32_t min_bytes)
{
    struct kafka_fetch_request_partition row = {.current_leader_epoch = -1,
                                                .partition_max_bytes = 1 << 20};
    struct kafka_fetch_request_topic topic = {.topic = ask_text(ASK_TOPIC),
                                              .partitions = &row,
                                              .partitions_count = 1};
    SEND(reader, Fetch, fetch, 12, .max_wait_ms = 5000, .min_bytes = min_bytes,
         .max_bytes = 1 << 20, .isolation_level = 1, .session_id = reader.response.fetch.session_id,
         .session_epoch = epoch, .topics = &topic, .topics_count = epoch <= 0);
}

/* -- Cases -- */

TEST(kafka_transactions, refuse_invalid_requests)
{
    static const uint8_t long_id[WIRE_TXN_ID_BYTES_MAX + 1];
    start();
    struct producer producer = new_producer("a");
    struct producer other = {producer.name, producer.id + 1, 0, 0};

    CHECK_INT(init(producer, 5, 0), KAFKA_INVALID_TRANSACTION_TIMEOUT);
    CHECK_INT(init(producer, 5, INT32_MAX), KAFKA_INVALID_TRANSACTION_TIMEOUT);
    CHECK_INT(init((struct producer){.name = {long_id, 0}}, 5, 1), KAFKA_INVALID_REQUEST);
    CHECK_INT(init((struct producer){.name = {long_id, sizeof long_id}}, 5, 1),
              KAFKA_INVALID_REQUEST);
    CHECK_INT(add(other, 3, 1)->error_code, KAFKA_INVALID_PRODUCER_ID_MAPPING);
    CHECK_INT(produce(&other, 12), KAFKA_INVALID_PRODUCER_ID_MAPPING);
    CHECK_INT(add(producer, 3, 2)[0].error_code, KAFKA_OPERATION_NOT_ATTEMPTED);
    CHECK_INT(add(producer, 3, 2)[1].error_code, KAFKA_UNKNOWN_TOPIC_OR_PARTITION);
    CHECK_INT(end(&producer, 4, true), KAFKA_INVALID_TXN_STATE);
    CHECK_INT(produce(&producer, 10), KAFKA_INVALID_TXN_STATE);
    CHECK_INT(produce(&producer, 11), KAFKA_TRANSACTION_ABORTABLE);
    find_coordinator(0);
    CHECK_INT(send_offset(producer, 3, -1, 1), KAFKA_INVALID_TXN_STATE);
    CHECK_INT(send_offset(producer, 4, -1, 1), KAFKA_TRANSACTION_ABORTABLE);
    stop();
}

TEST(kafka_transactions, start_at_sequence_zero)
{
    start();
    struct producer producer = new_producer("a");
    struct producer ahead = {producer.name, producer.id, producer.epoch, 1};

    CHECK_INT(produce(&ahead, 12), KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER);
    CHECK_INT(produce(&ahead, 11), KAFKA_UNKNOWN_PRODUCER_ID);
    CHECK_INT(writer.response.produce.responses->partition_responses->log_start_offset, 0);
    CHECK_INT(produce(&producer, 11), KAFKA_NONE);
    CHECK_INT(produce(&ahead, 11), KAFKA_NONE);
    stop();
}

TEST(kafka_transactions, fence_with_the_code_that_each_version_has)
{
    start();
    struct producer old = new_producer("a");
    CHECK_INT(add_offsets(old, 4), KAFKA_NONE); /* This creates `__offsets`. */
    find_coordinator(0);
    CHECK(new_producer("a").epoch > old.epoch);

    for (int16_t version = 1; version <= 2; version++) {
        int16_t code = version == 2 ? KAFKA_PRODUCER_FENCED : KAFKA_INVALID_PRODUCER_EPOCH;
        CHECK_INT(init(old, (int16_t)(version + 2), TIMEOUT_MS), code);
        CHECK_INT(add(old, version, 1)->error_code, code);
        CHECK_INT(add_offsets(old, version), code);
        CHECK_INT(end(&old, version, true), code);
    }
    CHECK_INT(produce(&old, 12), KAFKA_INVALID_PRODUCER_EPOCH);
    CHECK_INT(send_offset(old, 5, -1, 1), KAFKA_INVALID_PRODUCER_EPOCH);
    stop();
}

TEST(kafka_transactions, offer_version_2)
{
    start();
    const struct kafka_api_versions_response *response =
        ASK(ApiVersions, api_versions, 3, .client_software_name = ask_text("test"),
            .client_software_version = ask_text("1"));

    CHECK(*response->finalized_features_epoch >= 0);
    CHECK(bytes_equal(response->finalized_features->name, ask_text("transaction.version")));
    CHECK_INT(response->finalized_features->max_version_level, 2);
    stop();
}

TEST(kafka_transactions, hide_unstable_records_from_a_lookup_by_time)
{
    enum { UNCOMMITTED, COMMITTED };

    const int64_t time_ms = INT64_C(4000000000000); /* Later than the markers. */
    start();
    struct producer one = new_producer("a");
    struct producer two = new_producer("b");
    CHECK_INT(produce_at(&one, 12, time_ms), KAFKA_NONE);
    CHECK_INT(produce_at(&two, 12, time_ms + 1), KAFKA_NONE);
    CHECK_INT(produce_at(&one, 12, time_ms + 2), KAFKA_NONE);
    CHECK_INT(offset_at(time_ms, COMMITTED), -1);

    CHECK_INT(end(&one, 5, true), KAFKA_NONE);
    for (int64_t offset = 0; offset <= 2; offset++) {
        CHECK_INT(offset_at(time_ms + offset, UNCOMMITTED), offset);
        CHECK_INT(offset_at(time_ms + offset, COMMITTED), offset == 0 ? 0 : -1);
    }

    CHECK_INT(end(&two, 5, false), KAFKA_NONE);
    CHECK_INT(offset_at(time_ms + 2, COMMITTED), 2);
    CHECK_INT(offset_at(time_ms + 3, COMMITTED), -1);
    stop();
}

TEST(kafka_transactions, keep_offsets_pending_until_the_marker)
{
    start();
    find_coordinator(0);
    struct producer producer = new_producer("a");
    CHECK_INT(send_offset(producer, 5, 3, 1), KAFKA_ILLEGAL_GENERATION);
    commit_offset(1);
    CHECK_INT(send_offset(producer, 5, 3, 1), KAFKA_UNKNOWN_MEMBER_ID);

    for (int commits = 0; commits <= 1; commits++) {
        CHECK_INT(send_offset(producer, 5, -1, 6), KAFKA_NONE);
        CHECK_INT(send_offset(producer, 5, -1, 7), KAFKA_NONE);
        CHECK_INT(group_offset(false), 1);
        CHECK_INT(group_offset(true), UNSTABLE);
        CHECK_INT(end(&producer, 5, commits), KAFKA_NONE);
        CHECK_INT(group_offset(true), commits ? 7 : 1);
    }
    stop();
}

/* GRP-8 */
TEST(kafka_transactions, apply_the_last_offset_in_the_log)
{
    const struct bytes group = ask_text(GROUP);
    start();
    find_coordinator(0);
    struct producer one = new_producer("a");
    struct producer two = new_producer("b");

    CHECK_INT(send_offset(one, 5, -1, 1), KAFKA_NONE);
    CHECK_INT(ASK(DeleteGroups, delete_groups, 2, &group, 1)->results->error_code, KAFKA_NONE);
    CHECK_INT(end(&one, 5, true), KAFKA_NONE);
    CHECK_INT(group_offset(true), -1);

    CHECK_INT(send_offset(one, 5, -1, 2), KAFKA_NONE);
    commit_offset(3);
    CHECK_INT(end(&one, 5, true), KAFKA_NONE);
    CHECK_INT(group_offset(true), 3);

    for (int is_reversed = 0; is_reversed <= 1; is_reversed++) {
        CHECK_INT(send_offset(one, 5, -1, 4), KAFKA_NONE);
        CHECK_INT(send_offset(two, 5, -1, 5 + is_reversed), KAFKA_NONE);
        CHECK_INT(end(is_reversed ? &two : &one, 5, true), KAFKA_NONE);
        CHECK_INT(end(is_reversed ? &one : &two, 5, true), KAFKA_NONE);
        CHECK_INT(group_offset(true), 5 + is_reversed);
    }
    stop();
}

TEST(kafka_transactions, wake_an_idle_fetch_session_at_the_commit)
{
    start();
    struct producer producer = new_producer("a");
    CHECK_INT(produce(&producer, 12), KAFKA_NONE);
    send_fetch(0, 0);
    const struct kafka_fetch_response_partition *row = await(&reader)->fetch.responses->partitions;
    CHECK(row->high_watermark == 1 && row->last_stable_offset == 0);
    CHECK_INT(row->records.pieces->count, 0);
    send_fetch(1, 0);
    CHECK_INT(await(&reader)->fetch.responses_count, 0);
    send_fetch(2, 1);

    CHECK_INT(end(&producer, 5, true), KAFKA_NONE);

    CHECK_INT(reader.client.pending_count, 0);
    row = reader.response.fetch.responses->partitions;
    CHECK(row->last_stable_offset == 2 && row->records.pieces->count > 0);
    stop();
}

TEST(kafka_transactions, list_an_abort_once_in_a_fetch_that_reads_twice)
{
    start();
    struct producer one = new_producer("a");
    struct producer two = new_producer("b");
    send_fetch(-1, 1 << 19);
    CHECK(produce(&one, 12) == KAFKA_NONE && produce(&two, 12) == KAFKA_NONE);
    CHECK_INT(produce(&one, 12), KAFKA_NONE);
    CHECK(end(&one, 5, false) == KAFKA_NONE && end(&two, 5, false) == KAFKA_NONE);

    const struct kafka_fetch_response_partition *row = await(&reader)->fetch.responses->partitions;

    CHECK_INT(row->aborted_transactions_count, 2);
    CHECK_INT(row->aborted_transactions[0].producer_id, one.id);
    CHECK_INT(row->aborted_transactions[1].first_offset, 1);
    stop();
}

TEST(kafka_transactions, are_listed_and_described)
{
    const struct bytes names[] = {ask_text("Ongoing"), ask_text("unknown")};
    start();
    struct producer producer = new_producer("Ongoing");
    const int64_t ids[] = {new_producer("b").id, new_producer("c").id, -1};
    CHECK_INT(produce(&producer, 12), KAFKA_NONE);

    const struct kafka_list_transactions_response *list =
        ASK(ListTransactions, list_transactions, 0, 0);
    CHECK_INT(list->transaction_states_count, 3);
    list = ASK(ListTransactions, list_transactions, 1, names, 2, .duration_filter = -1);
    CHECK(list->transaction_states_count == 1 && list->unknown_state_filters_count == 1);
    CHECK_INT(list->transaction_states->producer_id, producer.id);
    list = ASK(ListTransactions, list_transactions, 1, nullptr, 0, ids, 3, -1, {0});
    CHECK_INT(list->transaction_states_count, 2);
    list = ASK(ListTransactions, list_transactions, 1, .duration_filter = 10);
    CHECK_INT(list->transaction_states_count, 3);
    list = ASK(ListTransactions, list_transactions, 1, .duration_filter = INT32_MAX);
    CHECK_INT(list->transaction_states_count, 2); /* Those that have had no transaction. */

    const struct kafka_described_transaction *rows =
        ASK(DescribeTransactions, describe_transactions, 0, names, 2)->transaction_states;
    CHECK(bytes_equal(rows[0].transaction_state, names[0]) && rows[0].topics_count == 1);
    CHECK(bytes_equal(rows[0].topics->name, ask_text(ASK_TOPIC)));
    CHECK_INT(rows[0].transaction_timeout_ms, TIMEOUT_MS);
    CHECK_INT(rows[1].error_code, KAFKA_TRANSACTIONAL_ID_NOT_FOUND);
    stop();
}

TEST(kafka_transactions, can_be_aborted_but_not_committed_by_an_operator)
{
    start();
    struct producer producer = new_producer("a");
    CHECK_INT(produce(&producer, 12), KAFKA_NONE);

    for (int commits = 1; commits >= 0; commits--) {
        struct kafka_txn_marker marker = {
            producer.id, producer.epoch, commits, {partitions(1)}, 1, 0, 0};
        int16_t error = ASK(WriteTxnMarkers, write_txn_markers, 1, {&marker}, 1)
                            ->markers->topics->partitions->error_code;
        const struct kafka_producer_state *state =
            ASK(DescribeProducers, describe_producers, 0, {partitions(1)}, 1)
                ->topics->partitions->active_producers;
        CHECK_INT(error != KAFKA_NONE, commits);
        CHECK_INT(state->current_txn_start_offset, commits ? 0 : -1);
    }
    stop();
}
