/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What does a librdkafka client get from a cluster, and how much of the servers' CPU does it use?
 *
 * The same program runs against Pyralog and against Apache Kafka. Producers use acks=all, and are
 * idempotent except in the paced case. Only acknowledged records count, and the first second is not
 * counted. kafka.py creates the topic and sets these variables:
 *
 *   PYRALOG_BOOTSTRAP=127.0.0.1:9092    the cluster
 *   PYRALOG_TOPIC=bench                 the topic
 *   PYRALOG_PROCESSES=101,102,103       the process ids of the servers, if they are known
 */
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdlib.h>
#include <time.h>

#include "base/limits.h"
#include "common/bench.h"

enum {
    PRODUCERS_MAX = 32,
    SMALL_BYTES = 100,
    LARGE_BYTES = 1000,
    PACED_RECORDS_PER_S = 20000,
    CONSUMED_AT_ONCE = 500,
    TIMEOUT_MS = 120000,
};

#define NS_A_SECOND UINT64_C(1000000000)

/* The workload of a case. */
struct load {
    uint32_t producers;
    uint32_t value_bytes;
    uint32_t in_flight_max; /* Unacknowledged records per producer. */
    uint64_t pace_ns;       /* The interval between records, or 0 to send as fast as possible. */
    const char *linger_ms;
    const char *batch_records; /* NULL for the default. */
};

/* One producer and its thread. */
struct producer {
    struct load load;
    rd_kafka_t *client;
    rd_kafka_topic_t *topic;
    pthread_t thread;
    uint8_t *value;
    uint32_t in_flight;
    uint64_t acknowledged_count; /* Including the records that are not counted for the rate. */
    uint64_t counted_from_ns, end_ns;
    struct histogram *latency; /* Of the records that were acknowledged between these times. */
};

static void sleep_until(uint64_t time_ns)
{
    const struct timespec time = {(time_t)(time_ns / NS_A_SECOND), (long)(time_ns % NS_A_SECOND)};
    (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, nullptr);
}

static void configure(rd_kafka_conf_t *config, const char *name, const char *value)
{
    char problem[256];
    if (rd_kafka_conf_set(config, name, value, problem, sizeof problem) != RD_KAFKA_CONF_OK) {
        bench_fail("%s: %s", name, problem);
    }
}

/* Create a client from @config, which it takes over. */
static rd_kafka_t *client_open(rd_kafka_type_t type, rd_kafka_conf_t *config)
{
    char problem[256];
    configure(config, "bootstrap.servers", bench_setting("PYRALOG_BOOTSTRAP"));
    configure(config, "socket.nagle.disable", "true");
    rd_kafka_t *client = rd_kafka_new(type, config, problem, sizeof problem);
    if (!client) {
        bench_fail("librdkafka: %s", problem);
    }
    return client;
}

/* -- Producing -- */

/* A record's opaque pointer is the time from which its latency is measured. */
static void on_delivery(rd_kafka_t *client, const rd_kafka_message_t *message, void *context)
{
    struct producer *producer = context;
    uint64_t now_ns = bench_now_ns();
    if (message->err) {
        bench_fail("%s: %s", rd_kafka_name(client), rd_kafka_err2str(message->err));
    }
    producer->in_flight--;
    producer->acknowledged_count++;
    if (now_ns >= producer->counted_from_ns && now_ns < producer->end_ns) {
        histogram_record(producer->latency, now_ns - (uintptr_t)message->_private, 1);
    }
}

static void send_record(struct producer *producer, uint64_t due_ns)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): librdkafka has only a pointer for user data. */
    void *opaque = (void *)(uintptr_t)due_ns;
    if (rd_kafka_produce(producer->topic, RD_KAFKA_PARTITION_UA, 0, producer->value,
                         producer->load.value_bytes, nullptr, 0, opaque) != 0) {
        bench_fail("produce: %s", rd_kafka_err2str(rd_kafka_last_error()));
    }
    producer->in_flight++;
}

static void flush(struct producer *producer)
{
    if (rd_kafka_flush(producer->client, TIMEOUT_MS)) {
        bench_fail("no acknowledgement within %d ms", TIMEOUT_MS);
    }
}

/* Send one record, so that the producer is connected and has an id before the measurement. */
static void producer_open(struct producer *producer, struct load load)
{
    *producer = (struct producer){.load = load,
                                  .value = bench_memory(load.value_bytes),
                                  .latency = bench_histogram()};
    rd_kafka_conf_t *config = rd_kafka_conf_new();
    /* An idempotent librdkafka spins while five records of a partition are in flight. With a pace,
     * its latency would mostly be that of the client. */
    configure(config, "enable.idempotence", load.pace_ns > 0 ? "false" : "true");
    configure(config, "acks", "all");
    configure(config, "linger.ms", load.linger_ms);
    if (load.batch_records) {
        configure(config, "batch.num.messages", load.batch_records);
    }
    rd_kafka_conf_set_dr_msg_cb(config, on_delivery);
    rd_kafka_conf_set_opaque(config, producer);
    producer->client = client_open(RD_KAFKA_PRODUCER, config);
    producer->topic = rd_kafka_topic_new(producer->client, bench_setting("PYRALOG_TOPIC"), nullptr);
    send_record(producer, 0);
}

static void producer_close(struct producer *producer)
{
    rd_kafka_topic_destroy(producer->topic);
    rd_kafka_destroy(producer->client);
    free(producer->value);
    free(producer->latency);
}

/* With a pace, latency is measured from the time at which a record was due. */
static void *producer_run(void *context)
{
    struct producer *producer = context;
    const struct load *load = &producer->load;
    uint64_t due_ns = bench_now_ns();
    for (uint64_t now_ns = due_ns; now_ns < producer->end_ns; now_ns = bench_now_ns()) {
        if (producer->in_flight == load->in_flight_max) {
            (void)rd_kafka_poll(producer->client, TIMEOUT_MS);
        } else if (load->pace_ns == 0) {
            send_record(producer, now_ns);
        } else if (due_ns <= now_ns) {
            send_record(producer, due_ns);
            due_ns += load->pace_ns;
        } else {
            sleep_until(due_ns);
            (void)rd_kafka_poll(producer->client, 0);
        }
    }
    flush(producer);
    return nullptr;
}

static void produce(const char *name, const struct bench_options *options, struct load load)
{
    static struct producer producers[PRODUCERS_MAX];
    struct producer *end = producers + load.producers;
    for (struct producer *one = producers; one < end; one++) {
        producer_open(one, load);
    }
    for (struct producer *one = producers; one < end; one++) {
        flush(one);
    }
    uint64_t start_ns = bench_now_ns();
    uint64_t from_ns = start_ns + NS_A_SECOND;
    uint64_t span_ns = (uint64_t)(options->seconds * 1e9);
    for (struct producer *one = producers; one < end; one++) {
        one->counted_from_ns = from_ns;
        one->end_ns = from_ns + span_ns;
        if (pthread_create(&one->thread, nullptr, producer_run, one) != 0) {
            bench_fail("cannot start a thread");
        }
    }
    sleep_until(from_ns);
    uint64_t before_ns = bench_server_cpu_ns();
    sleep_until(from_ns + span_ns);
    uint64_t cpu_ns = bench_server_cpu_ns() - before_ns;

    struct histogram *latency = bench_histogram();
    uint64_t acknowledged_count = 0;
    for (struct producer *one = producers; one < end; one++) {
        (void)pthread_join(one->thread, nullptr);
        acknowledged_count += one->acknowledged_count;
        histogram_merge(latency, one->latency);
        producer_close(one);
    }
    if (latency->count == 0) {
        bench_fail("no record was acknowledged during the measurement");
    }
    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(latency->count, span_ns),
                                       .unit = "records/s",
                                       .latency = latency});
    bench_print(&(struct bench_result){.name = "server CPU",
                                       .value = (double)cpu_ns / (double)latency->count,
                                       .unit = "ns/record"});
    bench_print(&(struct bench_result){.name = "all records",
                                       .value = (double)acknowledged_count,
                                       .unit = "records"});
    bench_print(&(struct bench_result){.name = "total time",
                                       .value = (double)(bench_now_ns() - start_ns) / 1e9,
                                       .unit = "s"});
    free(latency);
}

static void one_producer(const char *name, const struct bench_options *options)
{
    produce(name, options, (struct load){1, SMALL_BYTES, 1, .linger_ms = "0"});
}

static void many_producers(const char *name, const struct bench_options *options)
{
    produce(name, options, (struct load){PRODUCERS_MAX, SMALL_BYTES, 1, .linger_ms = "0"});
}

/* The limits are just below librdkafka's default queue of 100,000 records. */
static void bulk_small(const char *name, const struct bench_options *options)
{
    produce(name, options, (struct load){1, SMALL_BYTES, 90000, .linger_ms = "5"});
}

static void bulk_large(const char *name, const struct bench_options *options)
{
    produce(name, options, (struct load){1, LARGE_BYTES, 90000, .linger_ms = "5"});
}

/* A batch is sent as soon as it is full, and the next one is filled after its acknowledgement. */
static void one_batch(const char *name, const struct bench_options *options)
{
    produce(name, options,
            (struct load){1, SMALL_BYTES, 1000, .linger_ms = "100", .batch_records = "1000"});
}

static void paced(const char *name, const struct bench_options *options)
{
    produce(
        name, options,
        (struct load){1, LARGE_BYTES, 90000, NS_A_SECOND / PACED_RECORDS_PER_S, .linger_ms = "0"});
}

/* -- Consuming -- */

/* Return the number of value bytes in the next records, and set @ret_is_last at the end. */
static uint64_t consume_some(rd_kafka_topic_t *topic, bool *ret_is_last)
{
    uint64_t bytes = 0;
    for (int count = 0; count < CONSUMED_AT_ONCE && !*ret_is_last; count++) {
        rd_kafka_message_t *message = rd_kafka_consume(topic, 0, TIMEOUT_MS);
        if (!message) {
            bench_fail("no record within %d ms", TIMEOUT_MS);
        }
        *ret_is_last = message->err == RD_KAFKA_RESP_ERR__PARTITION_EOF;
        if (message->err && !*ret_is_last) {
            bench_fail("consume: %s", rd_kafka_message_errstr(message));
        }
        bytes += message->err ? 0 : message->len;
        rd_kafka_message_destroy(message);
    }
    return bytes;
}

/* Read partition 0 once, from its first record to its last. */
static void consume(const char *name, const struct bench_options *)
{
    rd_kafka_conf_t *config = rd_kafka_conf_new();
    configure(config, "enable.partition.eof", "true");
    configure(config, "fetch.wait.max.ms", "1");
    /* With the default limits, librdkafka pauses for a second whenever its queue is full. */
    configure(config, "queued.min.messages", "10000000");
    configure(config, "queued.max.messages.kbytes", "2000000");
    rd_kafka_t *client = client_open(RD_KAFKA_CONSUMER, config);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(client, bench_setting("PYRALOG_TOPIC"), nullptr);
    int64_t first = 0;
    int64_t end = 0;
    /* The query also connects to the leader before the measurement. */
    if (rd_kafka_query_watermark_offsets(client, bench_setting("PYRALOG_TOPIC"), 0, &first, &end,
                                         TIMEOUT_MS) ||
        rd_kafka_consume_start(topic, 0, first) != 0) {
        bench_fail("cannot start to consume '%s'", bench_setting("PYRALOG_TOPIC"));
    }
    uint64_t before_ns = bench_server_cpu_ns();
    uint64_t begin_ns = bench_now_ns();
    uint64_t bytes = 0;
    for (bool is_last = false; !is_last;) {
        bytes += consume_some(topic, &is_last);
    }
    double rate = bench_rate(bytes, bench_now_ns() - begin_ns);
    uint64_t cpu_ns = bench_server_cpu_ns() - before_ns;
    bench_print(&(struct bench_result){.name = name, .value = rate, .unit = "bytes/s"});
    bench_print(&(struct bench_result){.name = "server CPU",
                                       .value = (double)cpu_ns / (double)bytes,
                                       .unit = "ns/byte"});
    (void)rd_kafka_consume_stop(topic, 0);
    rd_kafka_topic_destroy(topic);
    rd_kafka_destroy(client);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"1 producer", one_producer}, {"32 producers", many_producers}, {"bulk, 100 B", bulk_small},
        {"bulk, 1 KB", bulk_large},   {"20,000 records/s", paced},      {"one batch", one_batch},
        {"consume", consume},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
