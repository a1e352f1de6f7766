/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the public client, producer and consumer API against fake nodes with injected faults.
 *
 * Covers client/api.c, client/admin/topics.c, client/producer/accumulator.c,
 * client/producer/producer.c and client/consumer/consumer.c.
 */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "pyralog.h"

#include "lib/case.h"
#include "record/batch.h"
#include "unit/client/fake_node.h"

enum {
    WAIT_MS = 60000,
    THREADS = 4,
    RECORDS_EACH = 300,
    RECORD_BYTES_MAX = 32,
    LINGER_MS = 400,
};

/* -- Fixture -- */

struct fixture {
    struct fake_cluster *cluster;
    struct pyr_client *client;
    char addresses[2 * TRANSPORT_ADDRESS_BYTES_MAX];
};

static struct fixture fixture_open(void)
{
    struct fixture fixture = {.cluster = calloc(1, sizeof *fixture.cluster)};
    struct pyr_client_options options = {0};
    struct pyr_error error;
    CHECK(fixture.cluster != nullptr);
    fake_start(fixture.cluster);
    (void)snprintf(fixture.addresses, sizeof fixture.addresses, "%s,%s",
                   fixture.cluster->nodes[0].address, fixture.cluster->nodes[1].address);
    options.timeout_ms = WAIT_MS;
    CHECK_INT(pyr_client_open(fixture.addresses, &options, &fixture.client, &error), PYR_OK);
    return fixture;
}

static void fixture_close(struct fixture *fixture)
{
    CHECK_INT(pyr_client_close(fixture->client, nullptr), PYR_OK);
    fake_stop(fixture->cluster);
    free(fixture->cluster);
}

static struct pyr_producer *producer_open(struct fixture *fixture,
                                          const struct pyr_producer_options *options)
{
    struct pyr_producer *producer = nullptr;
    struct pyr_error error;
    CHECK_INT(pyr_producer_open(fixture->client, "orders", options, &producer, &error), PYR_OK);
    return producer;
}

static struct pyr_consumer *consumer_open(struct fixture *fixture, int64_t offset)
{
    struct pyr_consumer *consumer = nullptr;
    struct pyr_error error;
    CHECK_INT(pyr_consumer_open(fixture->client, nullptr, &consumer, &error), PYR_OK);
    CHECK_INT(pyr_consumer_assign(consumer, "orders", 0, offset, -1, &error), PYR_OK);
    return consumer;
}

/* Asynchronously append the text "@writer @number". */
static enum pyr_err start(struct pyr_producer *producer,
                          int writer,
                          int number,
                          pyr_delivered *delivered,
                          void *ctx)
{
    char text[RECORD_BYTES_MAX];
    int bytes = snprintf(text, sizeof text, "%d %d", writer, number);
    const struct pyr_record record = {.value = text, .value_bytes = (size_t)bytes};
    return pyr_producer_start(producer, PYR_PARTITION_ANY, &record, delivered, ctx, nullptr);
}

/* Check that the log has @count numbered records from each of @writers, once each and in order. */
static void check_log(struct fixture *fixture, int writers, int count)
{
    int next[THREADS] = {0};
    int seen = 0;
    struct pyr_batch batch = {0};
    struct pyr_consumer *consumer = consumer_open(fixture, 0);
    while (seen < writers * count) {
        CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
        for (size_t index = 0; index < batch.record_count; index++, seen++) {
            char text[RECORD_BYTES_MAX] = "";
            const struct pyr_record *record = &batch.records[index];
            memcpy(text, record->value, record->value_bytes);
            char *rest = nullptr;
            long writer = strtol(text, &rest, 10);
            CHECK_INT(strtol(rest, nullptr, 10), next[writer]++); /* PRO-2 */
            CHECK_INT(record->offset, seen);
        }
    }
    CHECK(batch.is_end);
    CHECK_INT(batch.offset_next, seen);
    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
}

/* -- Producers -- */

struct writer {
    struct pyr_producer *producer;
    int number;
    atomic_int callbacks; /* Delivery callbacks received. */
    atomic_int done;      /* Successful deliveries. */
};

static void writer_on_delivered(void *ctx,
                                const struct pyr_receipt *receipt,
                                const struct pyr_error *error)
{
    struct writer *writer = ctx;
    atomic_fetch_add(&writer->callbacks, 1);
    atomic_fetch_add(&writer->done, error->code == PYR_OK);
    CHECK(error->code != PYR_OK || receipt->replicas_durable == 2);
}

static void *writer_run(void *arg)
{
    struct writer *writer = arg;
    for (int number = 0; number < RECORDS_EACH; number++) {
        CHECK_INT(start(writer->producer, writer->number, number, writer_on_delivered, writer),
                  PYR_OK);
    }
    return nullptr;
}

/* Despite lost responses and connections, each record is stored once, in its thread's order, and
 * gets exactly one callback (PRO-1). */
TEST(producer, many_threads_lose_and_repeat_nothing)
{
    static const enum fake_outcome outcomes[] = {
        FAKE_DONE, FAKE_LOST_AFTER, FAKE_BUSY, FAKE_DONE,        FAKE_TIMED_OUT, FAKE_LOST_BEFORE,
        FAKE_DONE, FAKE_BUSY,       FAKE_BUSY, FAKE_LOST_BEFORE, FAKE_DONE,      FAKE_LOST_AFTER};
    struct fixture fixture = fixture_open();
    struct pyr_producer_options options = {.batch_records = 16};
    struct pyr_producer *producer = producer_open(&fixture, &options);
    struct writer writers[THREADS] = {{0}};
    pthread_t threads[THREADS];
    fake_set_outcomes(fixture.cluster, outcomes, sizeof outcomes / sizeof *outcomes);

    for (int index = 0; index < THREADS; index++) {
        writers[index].producer = producer;
        writers[index].number = index;
        CHECK_INT(pthread_create(&threads[index], nullptr, writer_run, &writers[index]), 0);
    }
    for (int index = 0; index < THREADS; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
    }
    CHECK_INT(pyr_producer_flush(producer, -1, nullptr), PYR_OK);

    for (int index = 0; index < THREADS; index++) {
        CHECK_INT(writers[index].callbacks, RECORDS_EACH);
        CHECK_INT(writers[index].done, RECORDS_EACH);
    }
    check_log(&fixture, THREADS, RECORDS_EACH);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

TEST(producer, lz4_batches_round_trip)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer_options options = {.compression = PYR_COMPRESSION_LZ4};
    options.linger_ms = WAIT_MS; /* Keep everything in one batch. */
    struct pyr_producer *producer = producer_open(&fixture, &options);
    struct batch_header header;

    for (int number = 0; number < RECORDS_EACH; number++) {
        char text[RECORD_BYTES_MAX];
        int bytes = snprintf(text, sizeof text, "0 %-28d", number); /* Spaces compress well. */
        const struct pyr_record record = {.value = text, .value_bytes = (size_t)bytes};
        CHECK_INT(pyr_producer_start(producer, 0, &record, nullptr, nullptr, nullptr), PYR_OK);
    }
    CHECK_INT(pyr_producer_flush(producer, -1, nullptr), PYR_OK);

    check_log(&fixture, 1, RECORDS_EACH);
    const struct bytes log = {fixture.cluster->log, fixture.cluster->log_bytes};
    CHECK_INT(batch_header_read(log, &header, nullptr), PYR_OK);
    CHECK_INT(header.record_count, RECORDS_EACH);
    CHECK_INT(batch_codec(&header), BATCH_CODEC_LZ4);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* A flush reports a failure once, and later appends succeed. */
TEST(producer, flush_reports_first_error)
{
    static const enum fake_outcome outcomes[] = {FAKE_REFUSED};
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    struct pyr_error error;
    fake_set_outcomes(fixture.cluster, outcomes, 1);

    CHECK_INT(start(producer, 0, 0, nullptr, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_flush(producer, -1, &error), PYR_ERR_TOO_LARGE);
    CHECK(strncmp(error.message, "orders-0", strlen("orders-0")) == 0);
    CHECK_INT(start(producer, 0, 0, nullptr, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_flush(producer, -1, nullptr), PYR_OK);

    check_log(&fixture, 1, 1);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Start the next append from the delivery callback. */
static void chain_on_delivered(void *ctx,
                               const struct pyr_receipt *receipt,
                               const struct pyr_error *error)
{
    struct writer *writer = ctx;
    int callbacks = atomic_fetch_add(&writer->callbacks, 1) + 1;
    CHECK_INT(error->code, PYR_OK);
    CHECK_INT(receipt->offset, callbacks - 1);
    if (callbacks < RECORDS_EACH) {
        CHECK_INT(start(writer->producer, 0, callbacks, chain_on_delivered, writer), PYR_OK);
    }
    /* Blocking here would stall the I/O thread. */
    CHECK_INT(pyr_producer_flush(writer->producer, -1, nullptr), PYR_ERR_INVALID);
}

/* A callback may start appends. A blocking call fails instead of hanging. */
TEST(producer, callback_may_start_appends)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    struct writer writer = {.producer = producer};

    CHECK_INT(start(producer, 0, 0, chain_on_delivered, &writer), PYR_OK);
    while (atomic_load(&writer.callbacks) < RECORDS_EACH) {
        CHECK_INT(pyr_producer_flush(producer, -1, nullptr), PYR_OK);
    }

    check_log(&fixture, 1, RECORDS_EACH);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Check that blocking calls on another producer are rejected. */
static void other_on_delivered(void *ctx,
                               const struct pyr_receipt *receipt,
                               const struct pyr_error *error)
{
    struct writer *writer = ctx;
    const struct pyr_record record = {.value = "0 0", .value_bytes = 3};
    CHECK_INT(receipt->offset, 0);
    CHECK_INT(error->code, PYR_OK);
    CHECK_INT(pyr_producer_append(writer->producer, 0, &record, nullptr, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_producer_flush(writer->producer, -1, nullptr), PYR_ERR_INVALID);
    atomic_fetch_add(&writer->callbacks, 1);
}

/* The callback thread serves all producers of a client. */
TEST(producer, callback_cannot_block_on_another_producer)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    struct writer other = {.producer = producer_open(&fixture, nullptr)};

    CHECK_INT(start(producer, 0, 0, other_on_delivered, &other), PYR_OK);
    CHECK_INT(pyr_producer_flush(producer, -1, nullptr), PYR_OK);

    CHECK_INT(atomic_load(&other.callbacks), 1);
    check_log(&fixture, 1, 1);
    CHECK_INT(pyr_producer_close(other.producer, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* A slow delivery callback, which keeps its batch counted as in flight. */
static void slow_on_delivered(void *ctx,
                              const struct pyr_receipt *receipt,
                              const struct pyr_error *error)
{
    (void)usleep(5 * LINGER_MS * 1000 / 4);
    writer_on_delivered(ctx, receipt, error);
}

/* A lingering batch is sent without a further append or flush, even if the previous batch was in
 * flight when the timer last ran. */
TEST(producer, lingering_batch_is_sent_without_flush)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer_options options = {.linger_ms = LINGER_MS,
                                           .batch_records = 2,
                                           .batches_max = 1};
    struct pyr_producer *producer = producer_open(&fixture, &options);
    struct writer writer = {.producer = producer};

    CHECK_INT(start(producer, 0, 0, slow_on_delivered, &writer), PYR_OK);
    CHECK_INT(start(producer, 0, 1, nullptr, nullptr),
              PYR_OK); /* Fills the batch, which is sent. */
    (void)usleep(LINGER_MS * 1000 / 2);
    CHECK_INT(start(producer, 0, 2, writer_on_delivered, &writer), PYR_OK);
    for (int attempt = 0; attempt < WAIT_MS / 10 && atomic_load(&writer.callbacks) < 2; attempt++) {
        (void)usleep(10000);
    }

    CHECK_INT(atomic_load(&writer.done), 2);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

SLOW_TEST(producer, linger_leaves_time_for_delivery)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer_options options = {.timeout_ms = 8000, .linger_ms = 8000};
    struct pyr_producer *producer = producer_open(&fixture, &options);
    struct writer writer = {.producer = producer};

    CHECK_INT(start(producer, 0, 0, writer_on_delivered, &writer), PYR_OK);
    for (int attempt = 0; attempt < WAIT_MS / 10 && atomic_load(&writer.callbacks) < 1; attempt++) {
        (void)usleep(10000);
    }

    CHECK_INT(atomic_load(&writer.done), 1);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Without a leader the buffer fills up. Appends fail by their deadline, and every accepted record
 * gets its callback. */
TEST(producer, is_bounded_and_never_hangs)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer_options options = {.memory_bytes_max = 4096,
                                           .batch_bytes = 1024,
                                           .timeout_ms = 300};
    options.disables_idempotence =
        true; /* The request for a producer id would have the same timeout. */
    struct pyr_producer *producer = producer_open(&fixture, &options);
    struct writer writer = {.producer = producer};
    int taken = 0;
    fake_set_leader(fixture.cluster, 0, true);

    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && taken < 3 * RECORDS_EACH) { /* Several times what fits. */
        struct pyr_producer_stats stat;
        err = start(producer, 0, taken, writer_on_delivered, &writer);
        pyr_producer_stat(producer, &stat);
        CHECK(stat.memory_bytes <= options.memory_bytes_max);
        taken += err == PYR_OK;
    }
    CHECK_INT(pyr_producer_flush(producer, -1, nullptr),
              PYR_OK); /* Errors went to the callbacks. */

    CHECK(err == PYR_ERR_BUSY || taken == 3 * RECORDS_EACH);
    CHECK_INT(atomic_load(&writer.callbacks), taken);
    CHECK_INT(atomic_load(&writer.done), 0);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

TEST(producer, reports_invalid_arguments)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    struct pyr_producer *missing = nullptr;
    struct pyr_error error;
    const struct pyr_record record = {.value = "a", .value_bytes = 1};
    const struct pyr_record large = {.value = "a", .value_bytes = BATCH_BYTES_MAX};

    CHECK_INT(pyr_producer_open(fixture.client, "fruit", nullptr, &missing, &error),
              PYR_ERR_NOT_FOUND);
    CHECK_TEXT(error.message, "there is no topic 'fruit'");
    CHECK_INT(pyr_producer_append(producer, 3, &record, nullptr, &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "topic 'orders' has partitions 0 to 0, not 3");
    CHECK_INT(pyr_producer_append(producer, 0, &large, nullptr, &error), PYR_ERR_TOO_LARGE);
    CHECK_INT(pyr_producer_append(producer, 0, nullptr, nullptr, &error), PYR_ERR_INVALID);
    CHECK_INT(pyr_producer_fence(producer, 0, &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "cannot fence: this producer has no token");

    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* A failed condition keeps the producer's epoch, but a sequence gap must start a new one. Otherwise
 * a producer that only appends conditionally would be rejected forever. */
TEST(producer, distinguishes_sequence_gap_from_failed_condition)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    const struct pyr_record record = {.value = "a", .value_bytes = 1};
    const struct pyr_append append = {.records = &record,
                                      .record_count = 1,
                                      .has_expected_end = true};
    fake_set_outcomes(fixture.cluster, &(enum fake_outcome){FAKE_CONDITION_FAILED}, 1);
    CHECK_INT(pyr_producer_append_batch(producer, 0, &append, nullptr, nullptr), PYR_ERR_CONDITION);
    CHECK_INT(pyr_producer_append_batch(producer, 0, &append, nullptr, nullptr), PYR_OK);

    (void)pthread_mutex_lock(&fixture.cluster->lock);
    int32_t epoch = fixture.cluster->producer_epoch;
    fixture.cluster->sequence_next--;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    CHECK_INT(epoch, 0);
    CHECK_INT(pyr_producer_append_batch(producer, 0, &append, nullptr, nullptr), PYR_ERR_CONDITION);
    CHECK_INT(pyr_producer_append_batch(producer, 0, &append, nullptr, nullptr), PYR_OK);

    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* -- Consumers -- */

TEST(consumer, returns_record_headers)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    const struct pyr_header headers[] = {
        {.key = "a", .key_bytes = 1, .value = "one", .value_bytes = 3},
        {.key = "b", .key_bytes = 1}};
    struct pyr_record records[100];
    struct pyr_batch batch;
    for (size_t index = 0; index < 100; index++) {
        records[index] =
            (struct pyr_record){.key = "", .headers = headers, .header_count = index % 3};
    }
    const struct pyr_append append = {.records = records, .record_count = 100};
    struct pyr_receipt receipt;
    CHECK_INT(pyr_producer_append_batch(producer, 0, &append, &receipt, nullptr), PYR_OK);
    CHECK_INT(receipt.offset_end, 100);

    struct pyr_consumer *consumer = consumer_open(&fixture, 0);
    CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);

    CHECK_INT(batch.record_count, 100);
    for (size_t index = 0; index < 100; index++) {
        const struct pyr_record *record = &batch.records[index];
        CHECK(record->key != nullptr);
        CHECK(record->value == nullptr);
        CHECK_INT(record->header_count, index % 3);
        CHECK(record->header_count < 1 || memcmp(record->headers[0].value, "one", 3) == 0);
        CHECK(record->header_count < 2 || record->headers[1].value == nullptr);
    }
    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* Both deleted records and an offset past the log end are reported as gaps. */
TEST(consumer, reports_gaps)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    const struct pyr_record record = {.value = "a", .value_bytes = 1};
    struct pyr_batch batch;
    for (int number = 0; number < 10; number++) {
        CHECK_INT(pyr_producer_append(producer, 0, &record, nullptr, nullptr), PYR_OK);
    }
    fixture.cluster->offset_start = 7;

    struct pyr_consumer *consumer = consumer_open(&fixture, 2);
    CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    CHECK_INT(batch.gap, PYR_GAP_DELETED);
    CHECK_INT(batch.gap_first, 2);
    CHECK_INT(batch.offset_next, 7);
    CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    CHECK_INT(batch.gap, PYR_GAP_NONE);
    CHECK_INT(batch.records[0].offset, 7);
    CHECK_INT(pyr_consumer_assign(consumer, "orders", PYR_PARTITION_ALL, 50, -1, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    CHECK_INT(batch.gap, PYR_GAP_LOST);
    CHECK_INT(batch.offset_next, 10);

    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

static const struct pyr_record one = {.value = "a", .value_bytes = 1};

/* Have @producer append ten records, and @consumer read them. */
static void produce_and_consume_ten(struct pyr_producer *producer, struct pyr_consumer *consumer)
{
    struct pyr_batch batch = {0};
    for (int number = 0; number < 10; number++) {
        CHECK_INT(pyr_producer_append(producer, 0, &one, nullptr, nullptr), PYR_OK);
    }
    while (batch.offset_next < 10) {
        CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    }
}

/* The log has the same length as before, but different records from offset 4. */
TEST(consumer, rewinds_to_divergence_point)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    struct pyr_consumer *consumer = consumer_open(&fixture, 0);
    struct pyr_batch batch = {0};
    produce_and_consume_ten(producer, consumer);

    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->diverged_at = 4;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    while (batch.gap == PYR_GAP_NONE) {
        CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    }
    CHECK_INT(batch.gap, PYR_GAP_LOST);
    CHECK_INT(batch.gap_first, 4);
    CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    CHECK_INT(batch.records[0].offset, 4);

    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* After the log loses records that were already read, as in an unclean election, reading resumes at
 * its new end. */
TEST(consumer, resumes_after_log_truncation)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    struct pyr_consumer *consumer = consumer_open(&fixture, 0);
    struct pyr_batch batch = {0};
    produce_and_consume_ten(producer, consumer);

    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->offset_end = 7;
    fixture.cluster->batch_count = 7;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    while (batch.gap == PYR_GAP_NONE) {
        CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    }
    CHECK_INT(batch.gap, PYR_GAP_LOST);
    CHECK_INT(batch.offset_next, 7);
    CHECK_INT(pyr_producer_append(producer, 0, &one, nullptr, nullptr), PYR_OK);
    while (batch.record_count == 0) {
        CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    }
    CHECK_INT(batch.records[0].offset, 7);

    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

static void *wake_run(void *arg)
{
    pyr_consumer_wake(arg);
    return nullptr;
}

TEST(consumer, can_be_paused_and_woken)
{
    struct fixture fixture = fixture_open();
    struct pyr_producer *producer = producer_open(&fixture, nullptr);
    const struct pyr_record record = {.value = "a", .value_bytes = 1};
    struct pyr_consumer *consumer = consumer_open(&fixture, PYR_READ_END);
    struct pyr_batch batch;
    pthread_t thread;
    CHECK_INT(pyr_producer_append(producer, 0, &record, nullptr, nullptr), PYR_OK);

    pyr_consumer_pause(consumer, "orders", 0);
    CHECK_INT(pyr_consumer_poll(consumer, 20, &batch, nullptr), PYR_ERR_TIMEOUT);
    CHECK_INT(pthread_create(&thread, nullptr, wake_run, consumer), 0);
    CHECK_INT(pyr_consumer_poll(consumer, -1, &batch, nullptr), PYR_ERR_CANCELED);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    pyr_consumer_resume(consumer, "orders", PYR_PARTITION_ALL);
    CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    CHECK_INT(batch.record_count, 1);
    pyr_consumer_unassign(consumer, "orders", 0);
    CHECK_INT(pyr_consumer_poll(consumer, 0, &batch, nullptr), PYR_ERR_TIMEOUT);

    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_close(producer, nullptr), PYR_OK);
    fixture_close(&fixture);
}

/* -- Clients -- */

/* After an election, a node's metadata may not include a topic that was just created. */
TEST(program, finds_newly_created_topic)
{
    struct fixture fixture = fixture_open();
    struct pyr_cluster *cluster = nullptr;
    struct pyr_error error;
    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->stale_metadata_count = 3;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);

    CHECK_INT(pyr_cluster_read(fixture.client, "orders", &cluster, &error), PYR_OK);

    CHECK_INT(cluster->topic_count, 1);
    pyr_cluster_free(cluster);
    fixture_close(&fixture);
}

TEST(program, reads_cluster_metadata)
{
    struct fixture fixture = fixture_open();
    struct pyr_cluster *cluster = nullptr;
    struct pyr_error error;

    CHECK_INT(pyr_cluster_read(fixture.client, "orders", &cluster, &error), PYR_OK);

    CHECK_INT(cluster->node_count, FAKE_NODES);
    CHECK_TEXT(cluster->nodes[1].address, fixture.cluster->nodes[1].address);
    CHECK_TEXT(cluster->topics[0].name, "orders");
    CHECK_INT(cluster->topics[0].partition_count, 1);
    CHECK_INT(cluster->topics[0].partitions[0].replicas[1], 2);
    pyr_cluster_free(cluster);
    CHECK_INT(pyr_cluster_read(fixture.client, "fruit", &cluster, &error), PYR_ERR_NOT_FOUND);
    CHECK_INT(pyr_topic_delete(fixture.client, "orders", &error), PYR_OK);
    CHECK_INT(pyr_topic_delete(fixture.client, "", &error), PYR_ERR_INVALID);
    fixture_close(&fixture);
}
