/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How many instructions does a record cost? This program sends a fixed sequence of Kafka requests
 * to three simulated nodes, and instructions.py counts with Callgrind. The count says nothing about
 * the kernel, the transport, or cache misses.
 *
 *     bench_instructions PARTITIONS MILLISECONDS
 *
 * Every 5 ms of virtual time, an idempotent producer writes one record of 1,000 bytes to each of
 * the next 25 partitions, with one request for each leader. Two consumers read all partitions, each
 * with a fetch session on every node. The load runs twice for the given time: first to warm up, and
 * then while Callgrind counts. The program prints how many records the second run has written, and
 * fails unless both consumers have read every record.
 */
#include <stdio.h>
#include <stdlib.h>
#include <valgrind/callgrind.h>

#include "base/time_units.h"
#include "metadata/view_publisher.h"
#include "node/shard/metadata_view.h"
#include "record/builder.h"
#include "sim/cluster/kafka_client.h"

enum {
    NODES = 3,
    CONSUMERS = 2,
    PARTITIONS_MAX = 10000,
    VALUE_BYTES = 1000,
    ROUND_RECORDS = 25,
    ROUND_MS = 5,
    PRODUCE_VERSION = 11,
    FETCH_VERSION = 16,
};

#define TOPIC "orders"

struct consumer {
    struct kafka_client client;
    struct workload *workload;
    int32_t session_id;
    int32_t session_epoch;
    uint32_t changed_count;
    struct kafka_fetch_request_partition changed[PARTITIONS_MAX]; /* For the next request. */
};

struct workload {
    struct cluster_sim *cluster;
    int32_t partition_count;
    struct kafka_uuid topic_id;
    struct view_leader leaders[PARTITIONS_MAX];
    struct kafka_client producers[NODES];
    struct consumer consumers[CONSUMERS][NODES];
    int64_t sent_count;
    int64_t acknowledged_count;
    int64_t read_count;
};

static void on_close(void *)
{
    ASSERT(false);
}

/* -- The producer -- */

static void on_produced(void *ctx, const struct kafka_header *, union kafka_response *all)
{
    struct workload *workload = ctx;
    const struct kafka_produce_response_topic *topic = all->produce.responses;

    for (uint32_t index = 0; index < topic->partition_responses_count; index++) {
        ASSERT(topic->partition_responses[index].error_code == KAFKA_NONE);
        workload->acknowledged_count++;
    }
}

static struct bytes build_batch(struct kafka_client *client, int32_t sequence)
{
    static const uint8_t value[VALUE_BYTES];
    const size_t bytes = 2 * sizeof value;
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    struct builder builder;

    identity.producer_id = 1;
    identity.producer_epoch = 0;
    identity.base_sequence = sequence;
    builder_init(&builder, (struct bytes_mut){region_alloc(&client->region, bytes, 1), bytes});
    enum pyr_err err = builder_add(
        &builder, &(struct record){.timestamp = 1, .value = {value, sizeof value}}, nullptr);
    ASSERT(err == PYR_OK);
    const struct bytes_mut batch = builder_seal(&builder, &identity);
    return (struct bytes){batch.data, batch.count};
}

/* Send node @number its records of the next round. */
static void produce(struct workload *workload, int32_t number)
{
    struct kafka_client *client = &workload->producers[number];
    struct kafka_produce_request_partition rows[ROUND_RECORDS];
    struct kafka_produce_request_topic topic = {.name = bytes_of_text(TOPIC),
                                                .partition_data = rows};

    for (int64_t at = workload->sent_count; at < workload->sent_count + ROUND_RECORDS; at++) {
        int32_t partition = (int32_t)(at % workload->partition_count);
        if (workload->leaders[partition].node.value == number + 1) {
            rows[topic.partition_data_count++] = (struct kafka_produce_request_partition){
                partition, build_batch(client, (int32_t)(at / workload->partition_count))};
        }
    }
    const union kafka_request request = {
        .produce = {.acks = -1, .timeout_ms = 30000, .topic_data = &topic, .topic_data_count = 1}};
    if (topic.partition_data_count > 0) {
        kafka_client_send(client, KAFKA_API_Produce, PRODUCE_VERSION, &request);
    }
}

static void run_rounds(struct workload *workload, int64_t duration_ms)
{
    for (int64_t round = 0; round < duration_ms / ROUND_MS; round++) {
        for (int32_t number = 0; number < NODES; number++) {
            produce(workload, number);
        }
        workload->sent_count += ROUND_RECORDS;
        cluster_sim_run(workload->cluster, ROUND_MS * NS_PER_MS);
    }
}

/* -- The consumers -- */

static void seek(struct consumer *consumer, int32_t partition, int64_t offset)
{
    consumer->changed[consumer->changed_count++] = (struct kafka_fetch_request_partition){
        .partition = partition,
        .current_leader_epoch = consumer->workload->leaders[partition].epoch,
        .fetch_offset = offset,
        .last_fetched_epoch = -1,
        .partition_max_bytes = MIB};
}

static void fetch(struct consumer *consumer)
{
    struct kafka_fetch_request_topic topic = {.topic_id = consumer->workload->topic_id,
                                              .partitions = consumer->changed,
                                              .partitions_count = consumer->changed_count};
    const union kafka_request request = {.fetch = {.replica_id = -1,
                                                   .max_wait_ms = 500,
                                                   .min_bytes = 1,
                                                   .max_bytes = 50 * MIB,
                                                   .session_id = consumer->session_id,
                                                   .session_epoch = consumer->session_epoch++,
                                                   .topics = &topic,
                                                   .topics_count = consumer->changed_count > 0}};
    kafka_client_send(&consumer->client, KAFKA_API_Fetch, FETCH_VERSION, &request);
    consumer->changed_count = 0;
}

static void consume(struct consumer *consumer, const struct kafka_fetch_response_partition *row)
{
    int64_t offset_next = -1;
    ASSERT(row->error_code == KAFKA_NONE);

    for (struct batch_iter iter = {.rest = row->records.pieces[0]}; batch_iter_next(&iter);) {
        offset_next = iter.header.base_offset + 1;
        consumer->workload->read_count++;
    }
    if (offset_next >= 0) {
        seek(consumer, row->partition_index, offset_next);
    }
}

static void on_fetched(void *ctx, const struct kafka_header *, union kafka_response *all)
{
    struct consumer *consumer = ctx;
    const struct kafka_fetch_response *response = &all->fetch;
    ASSERT(response->error_code == KAFKA_NONE && response->session_id != 0);

    consumer->session_id = response->session_id;
    for (uint32_t t = 0; t < response->responses_count; t++) {
        for (uint32_t p = 0; p < response->responses[t].partitions_count; p++) {
            consume(consumer, &response->responses[t].partitions[p]);
        }
    }
    fetch(consumer);
}

/* -- The cluster -- */

static void create_topic(struct workload *workload)
{
    struct cluster_sim *cluster = workload->cluster;
    const struct view_topic *topic = nullptr;

    for (int32_t number = 0; !topic; number++) {
        struct wire_message response;
        struct wire_message request = {
            .kind = WIRE_TOPIC_CREATE,
            .as.topic_create = {.name = bytes_of_text(TOPIC),
                                .partition_count = (uint32_t)workload->partition_count,
                                .timeout_ms = 5000}};
        ASSERT(number < NODES);
        (void)cluster_sim_request(cluster, number, &request, 10 * NS_PER_S, &response);
        cluster_sim_run(cluster, 10 * NS_PER_S);
        topic = view_topic_by_name(service_metadata(cluster_sim_broker(cluster, 0, 0)),
                                   bytes_of_text(TOPIC));
    }
    for (int32_t number = 0; number < workload->partition_count; number++) {
        workload->leaders[number] = view_leader(&topic->partitions[number]);
        ASSERT(workload->leaders[number].node.value > 0);
    }
    memcpy(workload->topic_id.value,
           cluster_log_topic(&topic->partitions[0].log, &(int32_t){0}).value, TOPIC_ID_BYTES);
}

static void start_consumer(struct workload *workload, struct consumer *consumer, int32_t number)
{
    consumer->workload = workload;
    consumer->client =
        (struct kafka_client){.on_response = on_fetched, .on_close = on_close, .ctx = consumer};
    (void)kafka_client_connect(&consumer->client, workload->cluster, number, 0);
    for (int32_t partition = 0; partition < workload->partition_count; partition++) {
        if (workload->leaders[partition].node.value == number + 1) {
            seek(consumer, partition, 0);
        }
    }
    fetch(consumer);
}

static void start(struct workload *workload)
{
    workload->cluster = cluster_sim_create(&(struct cluster_sim_options){.nodes = NODES,
                                                                         .seed = 1,
                                                                         .cache_bytes = 256 * MIB,
                                                                         .inline_from = 128,
                                                                         .reads_bursts = true});
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_start(workload->cluster, number);
        /* With a constant latency, frames that are sent together arrive together. */
        cluster_sim_slow(workload->cluster, number, NS_PER_MS / 10);
    }
    cluster_sim_run(workload->cluster, 5 * NS_PER_S);
    create_topic(workload);
    for (int32_t number = 0; number < NODES; number++) {
        struct kafka_client *producer = &workload->producers[number];
        *producer = (struct kafka_client){.on_response = on_produced,
                                          .on_close = on_close,
                                          .ctx = workload};
        (void)kafka_client_connect(producer, workload->cluster, number, 0);
        for (int32_t index = 0; index < CONSUMERS; index++) {
            start_consumer(workload, &workload->consumers[index][number], number);
        }
    }
}

int main(int argc, char **argv)
{
    static struct workload workload;
    long partitions = argc == 3 ? strtol(argv[1], nullptr, 10) : 0;
    long duration_ms = argc == 3 ? strtol(argv[2], nullptr, 10) : 0;

    if (partitions < ROUND_RECORDS || partitions > PARTITIONS_MAX || duration_ms < ROUND_MS) {
        (void)fprintf(stderr, "usage: bench_instructions PARTITIONS MILLISECONDS\n");
        return 2;
    }
    workload.partition_count = (int32_t)partitions;
    start(&workload);
    run_rounds(&workload, duration_ms);
    int64_t sent_before = workload.sent_count;

    CALLGRIND_START_INSTRUMENTATION;
    run_rounds(&workload, duration_ms);
    CALLGRIND_STOP_INSTRUMENTATION;

    cluster_sim_run(workload.cluster, NS_PER_S / 10);
    ASSERT(workload.acknowledged_count == workload.sent_count);
    ASSERT(workload.read_count == CONSUMERS * workload.sent_count);
    (void)printf("%lld\n", (long long)(workload.sent_count - sent_before));
    return 0;
}
