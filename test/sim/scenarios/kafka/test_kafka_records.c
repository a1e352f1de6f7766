/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the cases of Kafka's Produce and Fetch that depend on exact timing, on a simulated node.
 *
 * Covers protocol/kafka/produce.c, protocol/kafka/fetch.c, protocol/kafka/offsets.c,
 * protocol/kafka/fetch_session.c, protocol/kafka/hash_set.c and protocol/kafka/route.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/replica/leadership.h"
#include "node/shard/metadata_view.h"
#include "partition/replica/internal.h"
#include "partition/state/producers.h"
#include "record/builder.h"
#include "sim/cluster/client.h"
#include "sim/cluster/kafka_client.h"

enum { BATCH_BYTES = 256, WAIT_MS = 5000, PARTITIONS_MAX = 24 };

/* A connection, and a summary of its last response. */
struct connection {
    struct kafka_client client;
    struct cluster_sim *cluster;
    bool has_response;
    int16_t error;
    int64_t offset; /* The produced offset, the listed offset, or the end of the fetched batches. */
    int32_t record_count;
    size_t bytes;
    size_t first_bytes; /* Of the first partition of a fetch. */
    uint32_t partition_count;
    int64_t log_start;
    struct kafka_current_leader leader; /* The hint for partition 0. */

    /* The consumer's side of a fetch session. */
    struct kafka_fetch_request next;
    struct kafka_uuid topic_id;
    int16_t version;
    int32_t leader_epoch;
    int64_t positions[PARTITIONS_MAX];
    uint32_t changed; /* Bit i is set if the next fetch names partition i. */
};

static void add_batches(struct connection *connection, const struct kafka_records *records)
{
    for (uint32_t piece = 0; piece < records->piece_count; piece++) {
        struct bytes rest = records->pieces[piece];
        connection->bytes += rest.count;
        while (rest.count > 0) {
            struct batch_header header;
            CHECK_INT(batch_header_read(rest, &header, nullptr), PYR_OK);
            CHECK_INT(batch_verify(rest, &header, nullptr), PYR_OK);
            connection->offset = batch_offset_end(&header);
            connection->record_count += header.record_count;
            rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes};
        }
    }
}

static void add_hint(struct connection *connection,
                     const struct kafka_current_leader *leader,
                     const struct kafka_metadata_response_broker *endpoints,
                     uint32_t count)
{
    int found = 0;
    connection->leader = leader ? *leader : (struct kafka_current_leader){0};
    for (uint32_t index = 0; index < count; index++) {
        CHECK_INT(endpoints[index].port, 9092);
        CHECK_INT(endpoints[index].host.data[strlen("node")], '0' + endpoints[index].node_id);
        found += endpoints[index].node_id == connection->leader.leader_id;
    }
    CHECK_INT(found, leader != nullptr);
}

static void on_fetch(struct connection *connection, const struct kafka_fetch_response *response)
{
    CHECK(response->responses_count <= 1);
    connection->error = response->error_code;
    connection->partition_count =
        response->responses_count > 0 ? response->responses->partitions_count : 0;
    if (response->error_code == KAFKA_NONE) {
        connection->next.session_id = response->session_id;
        connection->next.session_epoch++;
    }
    for (uint32_t index = 0; index < connection->partition_count; index++) {
        const struct kafka_fetch_response_partition *row = &response->responses->partitions[index];
        connection->error = row->error_code;
        connection->log_start = row->log_start_offset;
        add_batches(connection, &row->records);
        connection->first_bytes = index == 0 ? connection->bytes : connection->first_bytes;
        if (row->records.pieces[0].count > 0) {
            connection->positions[row->partition_index] = connection->offset;
            connection->changed |= 1U << row->partition_index;
        }
        if (row->partition_index == 0) {
            add_hint(connection, row->current_leader, response->node_endpoints,
                     response->node_endpoints_count);
        }
    }
}

static void on_response(void *ctx,
                        const struct kafka_header *header,
                        union kafka_response *response)
{
    struct connection *connection = ctx;
    connection->has_response = true;
    connection->bytes = 0;
    connection->record_count = 0;
    connection->offset = -1;
    if (header->key == KAFKA_API_Produce) {
        connection->error = response->produce.responses->partition_responses->error_code;
        connection->offset = response->produce.responses->partition_responses->base_offset;
        add_hint(connection, response->produce.responses->partition_responses->current_leader,
                 response->produce.node_endpoints, response->produce.node_endpoints_count);
    } else if (header->key == KAFKA_API_ListOffsets) {
        connection->error = response->list_offsets.topics->partitions->error_code;
        connection->offset = response->list_offsets.topics->partitions->offset;
    } else {
        on_fetch(connection, &response->fetch);
    }
}

static void on_close(void *)
{
    fail_msg("the node closed the connection");
}

static void connect_to(struct connection *connection, struct cluster_sim *cluster)
{
    *connection = (struct connection){
        .client = {.on_response = on_response, .on_close = on_close, .ctx = connection},
        .cluster = cluster};
    CHECK(kafka_client_connect(&connection->client, cluster, 0, 0));
}

static void close_all(struct connection *connections, size_t count)
{
    struct cluster_sim *cluster = connections->cluster;
    for (size_t index = 0; index < count; index++) {
        kafka_client_disconnect(&connections[index].client);
    }
    cluster_sim_destroy(cluster);
    for (size_t index = 0; index < count; index++) {
        kafka_client_deinit(&connections[index].client);
    }
}

/* Send @request, and give the node 100 ms to respond. */
static void send_request(struct connection *connection,
                         int16_t key,
                         int16_t version,
                         const union kafka_request *request)
{
    connection->has_response = false;
    kafka_client_send(&connection->client, key, version, request);
    cluster_sim_run(connection->cluster, 100 * NS_PER_MS);
}

static void create_partitions(struct cluster_sim *cluster,
                              int32_t count,
                              struct sim_settings settings)
{
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.name = ask_text(ASK_TOPIC),
                                                      .partition_count = (uint32_t)count,
                                                      .timeout_ms = WAIT_MS}};
    sim_put_settings(&create, settings);
    CHECK_INT(ask_topic_change(cluster, cluster_sim_broker(cluster, 0, 0)->peer_count > 0 ? 3 : 1,
                               &create),
              PYR_OK);
    cluster_sim_run(cluster, 5 * NS_PER_S);
}

static void create_topic(struct cluster_sim *cluster, struct sim_settings settings)
{
    create_partitions(cluster, 2, settings);
}

/* Produce a tombstone to @partition, as an idempotent producer unless @sequence is -1. */
static int16_t produce(struct connection *connection, int32_t partition, int32_t sequence)
{
    uint8_t memory[BATCH_BYTES];
    struct builder builder;
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    if (sequence >= 0) {
        identity.producer_id = 7;
        identity.producer_epoch = 0;
        identity.base_sequence = sequence;
    }
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(
        builder_add(&builder, &(struct record){.timestamp = 1, .key = ask_text("k")}, nullptr),
        PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &identity);
    struct kafka_produce_request_partition row = {partition, {batch.data, batch.count}};
    struct kafka_produce_request_topic topic = {.name = ask_text(ASK_TOPIC),
                                                .partition_data = &row,
                                                .partition_data_count = 1};
    const union kafka_request request = {.produce = {.acks = -1,
                                                     .timeout_ms = WAIT_MS,
                                                     .topic_data = &topic,
                                                     .topic_data_count = 1}};
    send_request(connection, KAFKA_API_Produce, 10, &request);
    for (int waited_ms = 0; !connection->has_response && waited_ms < WAIT_MS; waited_ms++) {
        cluster_sim_run(connection->cluster, NS_PER_MS);
    }
    CHECK(connection->has_response);
    return connection->error;
}

/* Fetch the partitions whose numbers are the digits of @partitions from offset 0. */
static void fetch_with(struct connection *connection,
                       const char *partitions,
                       int32_t partition_max_bytes,
                       struct kafka_fetch_request request)
{
    struct kafka_fetch_request_partition rows[8];
    struct kafka_fetch_request_topic topic = {.topic = ask_text(ASK_TOPIC), .partitions = rows};
    for (; *partitions; partitions++) {
        rows[topic.partitions_count++] =
            (struct kafka_fetch_request_partition){.partition = *partitions - '0',
                                                   .current_leader_epoch = -1,
                                                   .partition_max_bytes = partition_max_bytes};
    }
    request.max_wait_ms = WAIT_MS;
    request.topics = &topic;
    request.topics_count = 1;
    send_request(connection, KAFKA_API_Fetch, 12, &(union kafka_request){.fetch = request});
}

static void fetch(struct connection *connection, int32_t min_bytes)
{
    fetch_with(connection, "01", MIB,
               (struct kafka_fetch_request){.min_bytes = min_bytes, .max_bytes = MIB});
}

/* Make node @number the leader of partition 0. */
static void move_leader(struct cluster_sim *cluster, int32_t number)
{
    struct log_id log;
    int32_t leader = -1;
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
    for (uint32_t shard = 0; shard < cluster_sim_shard_count(cluster, leader); shard++) {
        leadership_on_request(cluster_sim_broker(cluster, leader, shard),
                              &(struct wire_leader_move){.log = log, .node = {number + 1}});
    }
    cluster_sim_run(cluster, NS_PER_S);
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
    CHECK_INT(leader, number);
}

TEST(kafka_records, second_batch_does_not_overtake_a_refused_first_one)
{
    struct connection connection;
    connect_to(&connection, cluster_sim_bootstrap(1, 1));
    cluster_sim_run(connection.cluster, 5 * NS_PER_S);
    CHECK_INT(produce(&connection, 0, 0), KAFKA_UNKNOWN_TOPIC_OR_PARTITION);
    create_topic(connection.cluster, (struct sim_settings){0});

    CHECK_INT(produce(&connection, 0, 1), KAFKA_NOT_LEADER_OR_FOLLOWER);

    for (int32_t sequence = 0; sequence <= PRODUCER_BATCHES_REMEMBERED; sequence++) {
        CHECK_INT(produce(&connection, 0, sequence), KAFKA_NONE);
        CHECK_INT(connection.offset, sequence);
    }
    CHECK_INT(produce(&connection, 0, 1), KAFKA_NONE); /* A retry gets its original offset. */
    CHECK_INT(connection.offset, 1);
    CHECK_INT(produce(&connection, 0, 0), KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER);
    CHECK_INT(produce(&connection, 1, 500), KAFKA_NONE); /* No first batch was refused here. */
    close_all(&connection, 1);
}

TEST(kafka_records, remembers_every_refused_first_batch)
{
    enum { REFUSED_COUNT = 500 };
    struct connection connection;
    connect_to(&connection, cluster_sim_bootstrap(1, 1));
    cluster_sim_run(connection.cluster, 5 * NS_PER_S);
    for (int32_t partition = 0; partition < REFUSED_COUNT; partition++) {
        CHECK_INT(produce(&connection, partition, 0), KAFKA_UNKNOWN_TOPIC_OR_PARTITION);
    }
    create_partitions(connection.cluster, PARTITIONS_MAX, (struct sim_settings){0});

    for (int32_t partition = 0; partition < PARTITIONS_MAX; partition++) {
        CHECK(produce(&connection, partition, 1) != KAFKA_NONE);
        CHECK_INT(produce(&connection, partition, 0), KAFKA_NONE);
        CHECK_INT(connection.offset, 0);
    }
    close_all(&connection, 1);
}

/* librdkafka answers OUT_OF_ORDER_SEQUENCE_NUMBER by resending its batches in a new epoch. */
TEST(kafka_records, gap_after_a_refused_batch_is_retriable)
{
    struct connection connection;
    connect_to(&connection, cluster_sim_bootstrap(3, 6));
    struct cluster_sim *cluster = connection.cluster;
    create_topic(cluster, (struct sim_settings){0});
    move_leader(cluster, 0);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    CHECK_INT(produce(&connection, 0, 0), KAFKA_NONE);
    CHECK_INT(produce(&connection, 0, 2), KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER);
    CHECK_INT(produce(&connection, PARTITIONS_MAX, 1), KAFKA_UNKNOWN_TOPIC_OR_PARTITION);

    CHECK_INT(produce(&connection, 0, 2), KAFKA_NOT_LEADER_OR_FOLLOWER);

    CHECK_INT(produce(&connection, 0, 1), KAFKA_NONE);
    CHECK_INT(produce(&connection, 0, 2), KAFKA_NONE);
    CHECK_INT(connection.offset, 2);
    /* A producer that has really skipped a batch finds out, however often it retries. */
    for (int tries = 0; produce(&connection, 0, 9) != KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER; tries++) {
        assert_true(tries < 200);
    }
    close_all(&connection, 1);
}

TEST(kafka_records, gap_at_a_new_leader_is_retriable)
{
    struct connection connection;
    connect_to(&connection, cluster_sim_bootstrap(3, 6));
    struct cluster_sim *cluster = connection.cluster;
    create_topic(cluster, (struct sim_settings){0});
    move_leader(cluster, 0);
    CHECK_INT(produce(&connection, 0, 0), KAFKA_NONE);
    move_leader(cluster, 1);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    move_leader(cluster, 0);

    /* The producer sent batch 1 to the previous leader, so this connection has refused nothing. */
    CHECK_INT(produce(&connection, 0, 2), KAFKA_NOT_LEADER_OR_FOLLOWER);

    CHECK_INT(produce(&connection, 0, 1), KAFKA_NONE);
    CHECK_INT(produce(&connection, 0, 2), KAFKA_NONE);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    CHECK_INT(produce(&connection, 0, 9), KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER);
    close_all(&connection, 1);
}

TEST(kafka_records, min_bytes_counts_all_partitions)
{
    struct connection both[2];
    struct connection *consumer = &both[1];
    connect_to(&both[0], cluster_sim_bootstrap(1, 2));
    connect_to(consumer, both[0].cluster);
    create_topic(consumer->cluster, (struct sim_settings){0});

    fetch(consumer, 5 * BATCH_HEADER_BYTES + 1); /* More than four of these batches. */
    for (int32_t count = 0; count < 5; count++) {
        CHECK(!consumer->has_response);
        CHECK_INT(produce(&both[0], count % 2, -1), KAFKA_NONE);
    }
    CHECK(consumer->has_response);
    CHECK_INT(consumer->record_count, 5);

    fetch(consumer, (int32_t)consumer->bytes + 1);
    cluster_sim_run(consumer->cluster, (WAIT_MS - 200) * NS_PER_MS);
    CHECK(!consumer->has_response);
    cluster_sim_run(consumer->cluster, 200 * NS_PER_MS);
    CHECK(consumer->has_response);
    CHECK_INT(consumer->record_count, 5);
    close_all(both, 2);
}

TEST(kafka_records, answers_a_repeated_partition_once)
{
    struct connection connection;
    connect_to(&connection, cluster_sim_bootstrap(1, 4));
    create_topic(connection.cluster, (struct sim_settings){0});
    CHECK_INT(produce(&connection, 0, -1), KAFKA_NONE);

    fetch_with(&connection, "001010", MIB, (struct kafka_fetch_request){.max_bytes = MIB});

    CHECK_INT(connection.partition_count, 2);
    CHECK_INT(connection.record_count, 1);
    close_all(&connection, 1);
}

TEST(kafka_records, first_partition_exceeds_the_limits_on_any_shard)
{
    enum { SHARDS = 4 };
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = 5,
                                                         .link_ns = NS_PER_MS / 5,
                                                         .shards = {SHARDS}});
    struct connection connections[SHARDS];
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    create_topic(cluster, (struct sim_settings){0});

    for (uint32_t shard = 0; shard < SHARDS; shard++) {
        struct connection *connection = &connections[shard];
        connect_to(connection, cluster);
        kafka_client_disconnect(&connection->client);
        CHECK(kafka_client_connect(&connection->client, cluster, 0, shard));
        CHECK_INT(produce(connection, 0, -1), KAFKA_NONE);
        CHECK_INT(produce(connection, 1, -1), KAFKA_NONE);
        for (int order = 0; order < 2; order++) {
            fetch_with(connection, order == 0 ? "01" : "10", 1,
                       (struct kafka_fetch_request){.min_bytes = 1, .max_bytes = 1});
            CHECK(connection->first_bytes > 0);
            CHECK_INT(connection->record_count, 1);
        }
    }
    close_all(connections, SHARDS);
}

/* Kafka Streams and Connect wait until their position has reached the end offset, and
 * some clients advance only over records. */
TEST(kafka_records, compaction_keeps_a_tombstone_that_ends_the_log)
{
    struct connection connection;
    connect_to(&connection, cluster_sim_bootstrap(1, 3));
    create_topic(connection.cluster, (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                                           .max_compaction_lag_ms = 1000,
                                                           .tombstone_retention_ms = 1000});
    for (int32_t count = 0; count < 3; count++) {
        CHECK_INT(produce(&connection, 0, -1), KAFKA_NONE);
    }
    cluster_sim_run(connection.cluster, 600 * NS_PER_S);

    fetch(&connection, 1);

    CHECK(connection.has_response);
    CHECK_INT(connection.error, KAFKA_NONE);
    CHECK_INT(connection.record_count, 1);
    CHECK_INT(connection.offset, 3);
    struct kafka_list_offsets_request_partition row = {.current_leader_epoch = -1, .timestamp = -1};
    struct kafka_list_offsets_request_topic topic = {.name = ask_text(ASK_TOPIC),
                                                     .partitions = &row,
                                                     .partitions_count = 1};
    send_request(&connection, KAFKA_API_ListOffsets, 8,
                 &(union kafka_request){.list_offsets = {.topics = &topic, .topics_count = 1}});
    CHECK_INT(connection.offset, 3);
    close_all(&connection, 1);
}

TEST(kafka_records, fetch_continues_past_a_segment_that_compaction_has_emptied)
{
    struct connection connection;
    connect_to(&connection, cluster_sim_bootstrap(1, 7));
    create_topic(connection.cluster, (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                                           .max_compaction_lag_ms = 60000,
                                                           .tombstone_retention_ms = 1000});
    CHECK_INT(produce(&connection, 0, -1), KAFKA_NONE);
    cluster_sim_run(connection.cluster, 70 * NS_PER_S);
    CHECK_INT(produce(&connection, 0, -1), KAFKA_NONE);
    cluster_sim_run(connection.cluster, 20 * NS_PER_S);

    fetch(&connection, 1);

    CHECK_INT(connection.record_count, 1);
    CHECK_INT(connection.offset, 2);
    close_all(&connection, 1);
}

TEST(kafka_records, native_trim_follows_the_cleanup_policy)
{
    for (int policy = TOPIC_CLEANUP_DELETE; policy <= TOPIC_CLEANUP_COMPACT + 1; policy++) {
        struct connection connection;
        struct wire_message trim = {.kind = WIRE_LOG_TRIM,
                                    .shard = ASK_SHARD,
                                    .as.log_trim = {.offset = 1, .timeout_ms = WAIT_MS}};
        struct wire_message response;
        int32_t leader = -1;
        connect_to(&connection, cluster_sim_bootstrap(1, 8));
        create_topic(connection.cluster, (struct sim_settings){.cleanup_policy = (uint8_t)policy});
        CHECK_INT(produce(&connection, 0, -1), KAFKA_NONE);
        CHECK(ask_partition(connection.cluster, 0, ASK_TOPIC, &trim.as.log_trim.log, &leader));

        CHECK(cluster_sim_request(connection.cluster, leader, &trim, 6 * NS_PER_S, &response));

        fetch(&connection, 1);
        CHECK_INT(connection.record_count, policy == TOPIC_CLEANUP_COMPACT);
        close_all(&connection, 1);
    }
}

/* -- Fetch sessions -- */

enum { SESSION_SHARDS = 3 };

static struct broker_shard *shard_of(const struct connection *connection)
{
    return cluster_sim_broker(connection->cluster, 0, 0);
}

static const struct view_topic *topic_of(const struct connection *connection)
{
    return view_topic_by_name(service_metadata(shard_of(connection)), ask_text(ASK_TOPIC));
}

/* Send the next fetch of the session, which names the partitions whose positions have changed. */
static void poll_session(struct connection *consumer, int32_t wait_ms)
{
    struct kafka_fetch_request_partition rows[PARTITIONS_MAX];
    struct kafka_fetch_request_topic topic = {.topic = ask_text(ASK_TOPIC),
                                              .topic_id = consumer->topic_id,
                                              .partitions = rows};
    union kafka_request request = {.fetch = consumer->next};
    for (int32_t index = 0; index < PARTITIONS_MAX; index++) {
        if (consumer->changed >> index & 1) {
            rows[topic.partitions_count++] = (struct kafka_fetch_request_partition){
                .partition = index,
                .current_leader_epoch = consumer->leader_epoch,
                .fetch_offset = consumer->positions[index],
                .partition_max_bytes = MIB};
        }
    }
    consumer->changed = 0;
    consumer->next.forgotten_topics_data_count = 0;
    request.fetch.max_wait_ms = wait_ms;
    request.fetch.topics = &topic;
    request.fetch.topics_count = topic.partitions_count > 0;
    send_request(consumer, KAFKA_API_Fetch, consumer->version, &request);
}

/* Open a session for the first @count partitions, and poll until they are idle. */
static void open_session(struct connection *consumer, int16_t version, int32_t count)
{
    memcpy(consumer->topic_id.value, topic_of(consumer)->topic.id.value, TOPIC_ID_BYTES);
    consumer->version = version;
    consumer->leader_epoch = -1;
    consumer->changed = (1U << count) - 1;
    consumer->next = (struct kafka_fetch_request){.min_bytes = 1, .max_bytes = MIB};
    poll_session(consumer, 0);
    CHECK(consumer->next.session_id != 0);
    CHECK_INT(consumer->partition_count, count);
    poll_session(consumer, 0);
    CHECK_INT(consumer->partition_count, 0);
}

/* Connect a producer and a consumer to a node with several shards, and return the consumer. */
static struct connection *start_session(struct connection both[2], int16_t version, int32_t count)
{
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = 9,
                                                         .link_ns = NS_PER_MS / 5,
                                                         .shards = {SESSION_SHARDS}});
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    create_partitions(cluster, count, (struct sim_settings){0});
    connect_to(&both[0], cluster);
    connect_to(&both[1], cluster);
    open_session(&both[1], version, count);
    return &both[1];
}

TEST(fetch_session, an_idle_partition_costs_no_operation)
{
    struct connection both[2];
    struct connection *consumer = start_session(both, 16, PARTITIONS_MAX);
    const struct service *service = &shard_of(consumer)->service;
    uint64_t before = service->submitted_count;

    poll_session(consumer, 50);
    CHECK(consumer->has_response && consumer->partition_count == 0);
    CHECK_INT(service->submitted_count - before, 0);

    for (uint64_t count = 1; count <= 10; count++) {
        poll_session(consumer, WAIT_MS);
        CHECK_INT(produce(both, 7, -1), KAFKA_NONE);
        CHECK(consumer->has_response && consumer->partition_count == 1);
        /* A write and a read. Watches return the first two records, after which the partition
         * counts as busy. The first watch had started before. */
        CHECK_INT(service->submitted_count - before, (2 * count) - 1);
    }
    CHECK_INT(service->fetch_sessions.partition_count, PARTITIONS_MAX);
    poll_session(consumer, WAIT_MS);
    kafka_client_disconnect(&consumer->client);
    cluster_sim_run(consumer->cluster, 100 * NS_PER_MS);
    CHECK_INT(service->pending_count, 0);
    CHECK_INT(service->fetch_sessions.session_count + service->fetch_sessions.partition_count, 0);
    close_all(both, 2);
}

TEST(fetch_session, a_sparse_record_costs_one_operation)
{
    enum { COUNT = 3 };
    struct connection both[2];
    struct connection *consumer = start_session(both, 16, COUNT);
    const struct service *service = &shard_of(consumer)->service;
    uint64_t before = service->submitted_count;

    for (int32_t index = 0; index < 3 * COUNT; index++) {
        poll_session(consumer, WAIT_MS);
        CHECK_INT(produce(both, index % COUNT, -1), KAFKA_NONE);
        CHECK(consumer->has_response && consumer->record_count == 1);
        /* A write, and the watch that the next fetch starts. */
        CHECK_INT(service->submitted_count - before, (2 * index) + 1);
    }
    CHECK_INT(produce(both, COUNT - 1, -1), KAFKA_NONE); /* Before its watch starts. */
    poll_session(consumer, WAIT_MS);
    CHECK(consumer->has_response && consumer->record_count == 1);
    close_all(both, 2);
}

TEST(fetch_session, idle_partitions_of_all_shards_count_toward_min_bytes)
{
    struct connection both[2];
    struct connection *consumer = start_session(both, 7, 6);
    for (int count = 0; count < 15; count++) { /* The watches expire in this time. */
        poll_session(consumer, WAIT_MS);
        cluster_sim_run(consumer->cluster, (WAIT_MS - 200) * NS_PER_MS);
        CHECK(!consumer->has_response);
        cluster_sim_run(consumer->cluster, 200 * NS_PER_MS);
        CHECK(consumer->has_response && consumer->partition_count == 0);
    }
    CHECK_INT(produce(both, 0, -1), KAFKA_NONE); /* Between two fetches. */
    consumer->next.min_bytes = 5 * BATCH_HEADER_BYTES + 1;

    poll_session(consumer, WAIT_MS);

    for (int32_t partition = 1; partition < 5; partition++) {
        CHECK(!consumer->has_response);
        CHECK_INT(produce(both, partition, -1), KAFKA_NONE);
    }
    CHECK(consumer->has_response && consumer->record_count == 5);
    close_all(both, 2);
}

TEST(fetch_session, partitions_take_turns_under_max_bytes)
{
    enum { COUNT = 6, ROUNDS = 3 };
    struct connection both[2];
    struct connection *consumer = start_session(both, 12, COUNT);
    for (int32_t index = 0; index < COUNT * ROUNDS; index++) {
        CHECK_INT(produce(both, index % COUNT, -1), KAFKA_NONE);
    }
    consumer->next.max_bytes = 1;

    for (int32_t index = 0; index < COUNT * ROUNDS; index++) {
        poll_session(consumer, WAIT_MS);
        CHECK_INT(consumer->record_count, 1);
        CHECK_INT(consumer->positions[index % COUNT], index / COUNT + 1);
    }
    close_all(both, 2);
}

TEST(fetch_session, checks_the_id_the_epoch_and_the_version)
{
    struct connection both[2];
    struct connection *consumer = start_session(both, 13, 2);
    const struct kafka_fetch_request next = consumer->next;

    both->next = next;
    both->version = 13;
    poll_session(both, 0);
    CHECK_INT(both->error, KAFKA_FETCH_SESSION_ID_NOT_FOUND);
    consumer->next.session_epoch--;
    poll_session(consumer, 0);
    CHECK_INT(consumer->error, KAFKA_INVALID_FETCH_SESSION_EPOCH);
    consumer->next = next;
    consumer->version = 12;
    poll_session(consumer, 0);
    CHECK_INT(consumer->error, KAFKA_FETCH_SESSION_TOPIC_ID_ERROR);
    open_session(consumer, 12, 2);
    int32_t id = consumer->next.session_id;
    consumer->next = next;
    poll_session(consumer, 0);
    CHECK_INT(consumer->error, KAFKA_FETCH_SESSION_ID_NOT_FOUND);
    consumer->next = (struct kafka_fetch_request){.session_id = id, .session_epoch = -1};
    poll_session(consumer, 0);
    CHECK_INT(shard_of(consumer)->service.fetch_sessions.session_count, 0);
    close_all(both, 2);
}

TEST(fetch_session, follows_forgotten_partitions_seeks_and_the_log_start)
{
    struct connection both[2];
    struct connection *consumer = start_session(both, 12, 2);
    struct kafka_forgotten_topic forgotten = {.topic = ask_text(ASK_TOPIC),
                                              .partitions = (int32_t[]){1, 1, 99},
                                              .partitions_count = 3};
    struct wire_message trim = {.kind = WIRE_LOG_TRIM,
                                .shard = ASK_SHARD,
                                .as.log_trim = {.log = topic_of(consumer)->partitions->log,
                                                .offset = 1,
                                                .timeout_ms = WAIT_MS}};
    struct wire_message response;
    consumer->next.forgotten_topics_data = &forgotten;
    consumer->next.forgotten_topics_data_count = 1;
    poll_session(consumer, WAIT_MS);
    CHECK_INT(produce(both, 1, -1), KAFKA_NONE);
    CHECK(!consumer->has_response);
    CHECK_INT(produce(both, 0, -1), KAFKA_NONE);
    poll_session(consumer, 0);

    CHECK(cluster_sim_request(consumer->cluster, 0, &trim, 6 * NS_PER_S, &response));
    poll_session(consumer, 50);
    CHECK(consumer->partition_count == 1 && consumer->log_start == 1);

    consumer->positions[0] = 0;
    consumer->changed = 1;
    for (int count = 0; count < 2; count++) {
        poll_session(consumer, WAIT_MS);
        CHECK(consumer->has_response && consumer->error == KAFKA_OFFSET_OUT_OF_RANGE);
    }
    close_all(both, 2);
}

TEST(fetch_session, finds_a_recreated_topic_by_name_but_not_by_id)
{
    for (int16_t version = 12; version <= 13; version++) {
        struct connection both[2];
        struct connection *consumer = start_session(both, version, 2);
        poll_session(consumer, 10 * WAIT_MS);

        CHECK_INT(ask_delete_or_restore(consumer->cluster, 1, WIRE_TOPIC_DELETE, ASK_TOPIC, 1),
                  PYR_OK);

        cluster_sim_run(consumer->cluster, NS_PER_S);
        CHECK_INT(consumer->error,
                  version == 12 ? KAFKA_UNKNOWN_TOPIC_OR_PARTITION : KAFKA_UNKNOWN_TOPIC_ID);
        create_topic(consumer->cluster, (struct sim_settings){0});
        CHECK_INT(produce(both, 1, -1), KAFKA_NONE);
        poll_session(consumer, 0);
        CHECK_INT(consumer->record_count, version == 12);
        CHECK_INT(consumer->error, version == 12 ? KAFKA_NONE : KAFKA_UNKNOWN_TOPIC_ID);
        close_all(both, 2);
    }
}

TEST(fetch_session, a_follower_serves_records_but_leaves_an_offset_out_of_range_to_the_leader)
{
    struct connection client;
    connect_to(&client, cluster_sim_bootstrap(3, 6));
    create_topic(client.cluster, (struct sim_settings){0});
    move_leader(client.cluster, 0);
    CHECK_INT(produce(&client, 0, -1), KAFKA_NONE);
    move_leader(client.cluster, 1);

    open_session(&client, 16, 1);

    CHECK_INT(client.positions[0], 1);
    client.positions[0] = 100;
    client.changed = 1;
    poll_session(&client, WAIT_MS);
    CHECK_INT(client.error, KAFKA_NOT_LEADER_OR_FOLLOWER);
    close_all(&client, 1);
}

/* A stopped replica never hears of the next epoch, so it cannot fence the consumer by itself. */
TEST(fetch_session, a_former_leader_whose_replica_has_stopped_names_the_new_leader)
{
    struct connection client;
    connect_to(&client, cluster_sim_bootstrap(3, 6));
    create_topic(client.cluster, (struct sim_settings){0});
    move_leader(client.cluster, 0);
    open_session(&client, 16, 1);
    const struct log_id log = topic_of(&client)->partitions[0].log;
    client.leader_epoch = view_leader(topic_of(&client)->partitions).epoch;

    for (uint32_t shard = 0; shard < cluster_sim_shard_count(client.cluster, 0); shard++) {
        struct hosted_partition *hosted =
            hosted_find(cluster_sim_broker(client.cluster, 0, shard), &log);
        if (hosted) {
            replica_fail(hosted->replica, &(struct pyr_error){.code = PYR_ERR_CORRUPT});
        }
    }
    cluster_sim_run(client.cluster, 5 * NS_PER_S);
    client.changed = 1;
    poll_session(&client, WAIT_MS);

    CHECK_INT(client.error, KAFKA_NOT_LEADER_OR_FOLLOWER);
    CHECK(client.leader.leader_id > 1 && client.leader.leader_epoch > client.leader_epoch);
    close_all(&client, 1);
}

TEST(fetch_session, a_leader_change_ends_the_wait_and_errors_name_the_new_leader)
{
    struct connection client;
    connect_to(&client, cluster_sim_bootstrap(3, 6));
    create_topic(client.cluster, (struct sim_settings){0});
    move_leader(client.cluster, 0);
    open_session(&client, 16, 1);
    poll_session(&client, WAIT_MS);

    move_leader(client.cluster, 1);

    int32_t epoch = view_leader(topic_of(&client)->partitions).epoch;
    CHECK_INT(client.error, KAFKA_NOT_LEADER_OR_FOLLOWER);
    client.leader_epoch = epoch - 1;
    client.changed = 1;
    poll_session(&client, WAIT_MS);
    CHECK(client.leader.leader_id == 2 && client.leader.leader_epoch == epoch);
    CHECK_INT(produce(&client, 0, -1), KAFKA_NOT_LEADER_OR_FOLLOWER);
    CHECK(client.leader.leader_id == 2 && client.leader.leader_epoch == epoch);
    move_leader(client.cluster, 0);
    client.leader_epoch = epoch;
    client.changed = 1;
    poll_session(&client, WAIT_MS);
    CHECK_INT(client.error, KAFKA_FENCED_LEADER_EPOCH);
    CHECK(client.leader.leader_id == 1 && client.leader.leader_epoch > epoch);
    close_all(&client, 1);
}
