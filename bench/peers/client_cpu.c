/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How much CPU time does an application spend per record with Pyralog's client, and with
 * librdkafka?
 *
 * Each case runs with one library and then with the other, against the same nodes, on new topics.
 * It counts the user and system time of all threads of this process, after the library has
 * connected.
 *
 * Both producers are idempotent, wait for all replicas, copy each record, linger for 5 ms, fill
 * batches of up to 1 MB (64 KiB with a pace), and report each record to a callback on the
 * application's thread. Both consumers are in a group, and verify checksums. A paced case subtracts
 * the time of its own loop.
 *
 *   PYRALOG_NODE=127.0.0.1:9192         a node's port for native clients
 *   PYRALOG_BOOTSTRAP=127.0.0.1:9092    its Kafka port
 */
#include <librdkafka/rdkafka.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/macros.h"
#include "base/time_units.h"
#include "common/bench.h"

enum {
    LINGER_MS = 5,
    VALUE_BYTES_MAX = 1000,
    CONSUMED_AT_ONCE = 500,
    TIMEOUT_MS = 60000,
    IDLE_SECONDS_MIN = 10,
};

struct load {
    uint32_t partitions; /* With more than one, records have keys. */
    uint32_t value_bytes;
    uint32_t records_per_s; /* The pace, or else the number of records for each of --seconds. */
    bool is_paced;
    bool is_serial; /* One record is in flight, and does not linger. */
};

/* An application, with the handles of the library that it uses. */
struct application {
    const struct library *library;
    struct load load;
    char topic[64];
    uint8_t *value;
    uint64_t started;
    uint64_t acknowledged;

    struct pyr_client *client;
    struct pyr_producer *producer;
    struct pyr_consumer *consumer;
    rd_kafka_t *kafka_producer;
    rd_kafka_topic_t *kafka_topic;
    rd_kafka_t *kafka_consumer;
};

struct library {
    const char *name;
    void (*open_producer)(struct application *application);
    /* Start a record. Return false if the producer is full. */
    bool (*start)(struct application *application, const struct pyr_record *record);
    void (*poll)(struct application *application, int timeout_ms);
    void (*open_consumer)(struct application *application);
    /* Read the next records, and return their number. */
    uint64_t (*consume)(struct application *application, int timeout_ms);
    void (*close)(struct application *application);
};

/* -- Pyralog -- */

static struct pyr_client *native_client(struct application *application)
{
    struct pyr_error error;
    if (!application->client) {
        bench_must(
            pyr_client_open(bench_setting("PYRALOG_NODE"), nullptr, &application->client, &error),
            &error, "open a client");
    }
    return application->client;
}

static void native_open_producer(struct application *application)
{
    struct pyr_producer_options options = {0};
    struct pyr_error error;
    options.is_polled = true;
    options.linger_ms = application->load.is_serial ? PYR_OFF : LINGER_MS;
    options.batch_bytes = application->load.is_paced ? 65536 : 1000000;
    bench_must(pyr_producer_open(native_client(application), application->topic, &options,
                                 &application->producer, &error),
               &error, "open a producer");
}

static void native_on_delivery(void *ctx, const struct pyr_receipt *, const struct pyr_error *error)
{
    struct application *application = ctx;
    bench_must(error->code, error, "append");
    application->acknowledged++;
}

static bool native_start(struct application *application, const struct pyr_record *record)
{
    struct pyr_error error;
    enum pyr_err err = pyr_producer_start(application->producer, PYR_PARTITION_ANY, record,
                                          native_on_delivery, application, &error);
    bench_must(err == PYR_ERR_BUSY ? PYR_OK : err, &error, "start an append");
    return err == PYR_OK;
}

static void native_poll(struct application *application, int timeout_ms)
{
    struct pyr_error error;
    bench_must(pyr_producer_poll(application->producer, timeout_ms, &error), &error, "poll");
}

static void native_open_consumer(struct application *application)
{
    const char *topic = application->topic;
    struct pyr_group_options options = {0};
    struct pyr_error error;
    options.topics = &topic;
    options.topic_count = 1;
    bench_must(
        pyr_consumer_open(native_client(application), nullptr, &application->consumer, &error),
        &error, "open a consumer");
    bench_must(pyr_consumer_join(application->consumer, topic, &options, &error), &error, "join");
}

static uint64_t native_consume(struct application *application, int timeout_ms)
{
    struct pyr_batch batch = {0};
    struct pyr_error error;
    uint64_t bytes = 0;
    enum pyr_err err = pyr_consumer_poll(application->consumer, timeout_ms, &batch, &error);
    bench_must(err == PYR_ERR_TIMEOUT ? PYR_OK : err, &error, "consume");
    for (size_t index = 0; index < batch.record_count; index++) {
        bytes += batch.records[index].value_bytes;
    }
    return bytes / application->load.value_bytes;
}

static void native_close(struct application *application)
{
    struct pyr_error error;
    bench_must(pyr_consumer_close(application->consumer, &error), &error, "close a consumer");
    bench_must(pyr_producer_close(application->producer, &error), &error, "close a producer");
    bench_must(pyr_client_close(application->client, &error), &error, "close a client");
    application->consumer = nullptr;
    application->producer = nullptr;
    application->client = nullptr;
}

/* -- librdkafka -- */

static void kafka_on_delivery(rd_kafka_t *client, const rd_kafka_message_t *message, void *ctx)
{
    struct application *application = ctx;
    if (message->err) {
        bench_fail("%s: %s", rd_kafka_name(client), rd_kafka_err2str(message->err));
    }
    application->acknowledged++;
}

/* Create a client with the @count pairs of names and values in @settings. */
static rd_kafka_t *kafka_client(struct application *application,
                                rd_kafka_type_t type,
                                const char *settings[][2],
                                size_t count)
{
    char problem[256] = "";
    rd_kafka_conf_t *config = rd_kafka_conf_new();
    for (size_t index = 0; index < count; index++) {
        if (rd_kafka_conf_set(config, settings[index][0], settings[index][1], problem,
                              sizeof problem) != RD_KAFKA_CONF_OK) {
            bench_fail("%s: %s", settings[index][0], problem);
        }
    }
    if (type == RD_KAFKA_PRODUCER) {
        rd_kafka_conf_set_dr_msg_cb(config, kafka_on_delivery);
    }
    rd_kafka_conf_set_opaque(config, application);
    rd_kafka_t *client = rd_kafka_new(type, config, problem, sizeof problem);
    if (!client) {
        bench_fail("librdkafka: %s", problem);
    }
    return client;
}

static void kafka_open_producer(struct application *application)
{
    const char *settings[][2] = {{"bootstrap.servers", bench_setting("PYRALOG_BOOTSTRAP")},
                                 {"socket.nagle.disable", "true"},
                                 {"enable.idempotence", "true"},
                                 {"partitioner", "murmur2_random"},
                                 {"queue.buffering.max.kbytes", "32768"},
                                 {"batch.size", application->load.is_paced ? "65536" : "1000000"},
                                 {"linger.ms", application->load.is_serial ? "0" : "5"}};
    application->kafka_producer =
        kafka_client(application, RD_KAFKA_PRODUCER, settings, COUNT_OF(settings));
    application->kafka_topic =
        rd_kafka_topic_new(application->kafka_producer, application->topic, nullptr);
}

static bool kafka_start(struct application *application, const struct pyr_record *record)
{
    if (rd_kafka_produce(application->kafka_topic, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_COPY,
                         application->value, record->value_bytes, record->key, record->key_bytes,
                         nullptr) == 0) {
        return true;
    }
    if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) {
        bench_fail("produce: %s", rd_kafka_err2str(rd_kafka_last_error()));
    }
    return false;
}

static void kafka_poll(struct application *application, int timeout_ms)
{
    (void)rd_kafka_poll(application->kafka_producer, timeout_ms);
}

static void kafka_open_consumer(struct application *application)
{
    const char *settings[][2] = {{"bootstrap.servers", bench_setting("PYRALOG_BOOTSTRAP")},
                                 {"socket.nagle.disable", "true"},
                                 {"group.id", application->topic},
                                 {"auto.offset.reset", "earliest"},
                                 {"check.crcs", "true"}};
    rd_kafka_t *client = kafka_client(application, RD_KAFKA_CONSUMER, settings, COUNT_OF(settings));
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    (void)rd_kafka_topic_partition_list_add(topics, application->topic, RD_KAFKA_PARTITION_UA);
    if (rd_kafka_poll_set_consumer(client) || rd_kafka_subscribe(client, topics)) {
        bench_fail("cannot subscribe to '%s'", application->topic);
    }
    rd_kafka_topic_partition_list_destroy(topics);
    application->kafka_consumer = client;
}

static uint64_t kafka_consume(struct application *application, int timeout_ms)
{
    uint64_t bytes = 0;
    for (int count = 0; count < CONSUMED_AT_ONCE; count++) {
        rd_kafka_message_t *message =
            rd_kafka_consumer_poll(application->kafka_consumer, count == 0 ? timeout_ms : 0);
        if (!message) {
            break;
        }
        if (message->err) {
            bench_fail("consume: %s", rd_kafka_message_errstr(message));
        }
        bytes += message->len;
        rd_kafka_message_destroy(message);
    }
    return bytes / application->load.value_bytes;
}

static void kafka_close(struct application *application)
{
    if (application->kafka_consumer) {
        (void)rd_kafka_consumer_close(application->kafka_consumer);
        rd_kafka_destroy(application->kafka_consumer);
    }
    if (application->kafka_producer) {
        rd_kafka_topic_destroy(application->kafka_topic);
        rd_kafka_destroy(application->kafka_producer);
    }
    application->kafka_consumer = nullptr;
    application->kafka_producer = nullptr;
}

static const struct library native = {"Pyralog",   native_open_producer, native_start,
                                      native_poll, native_open_consumer, native_consume,
                                      native_close};
static const struct library kafka = {"librdkafka", kafka_open_producer, kafka_start,
                                     kafka_poll,   kafka_open_consumer, kafka_consume,
                                     kafka_close};

/* -- The application -- */

static uint64_t cpu_ns(void)
{
    struct timespec time;
    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time);
    return ((uint64_t)time.tv_sec * NS_PER_S) + (uint64_t)time.tv_nsec;
}

static void sleep_until(uint64_t time_ns)
{
    const struct timespec time = {(time_t)(time_ns / NS_PER_S), (long)(time_ns % NS_PER_S)};
    (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, nullptr);
}

static void start_record(struct application *application)
{
    const uint64_t key = application->started++;
    bool has_key = application->load.partitions > 1;
    const struct pyr_record record = {.key = has_key ? &key : nullptr,
                                      .key_bytes = has_key ? sizeof key : 0,
                                      .value = application->value,
                                      .value_bytes = application->load.value_bytes};
    while (!application->library->start(application, &record)) {
        application->library->poll(application, TIMEOUT_MS);
    }
}

static void await_acknowledgements(struct application *application)
{
    while (application->acknowledged < application->started) {
        application->library->poll(application, TIMEOUT_MS);
    }
}

/* Produce @count records. A paced application starts those of one millisecond together. */
static void produce(struct application *application, uint64_t count)
{
    const struct load *load = &application->load;
    uint64_t step = load->is_paced ? load->records_per_s / 1000 : 1000;
    uint64_t due_ns = bench_now_ns();

    for (uint64_t number = 1; number <= count; number++) {
        start_record(application);
        if (load->is_serial) {
            await_acknowledgements(application);
        }
        if (load->is_serial || number % step != 0) {
            continue;
        }
        if (load->is_paced) {
            due_ns += NS_PER_MS;
            sleep_until(due_ns);
        }
        application->library->poll(application, 0);
    }
    await_acknowledgements(application);
}

/* Open a producer, and wait until it has its connections. */
static void open_producer(struct application *application)
{
    application->library->open_producer(application);
    for (uint32_t number = 0; number < 10 * application->load.partitions; number++) {
        start_record(application);
    }
    await_acknowledgements(application);
}

/* Consume at least @count records, and return their number. */
static uint64_t consume(struct application *application, uint64_t count)
{
    uint64_t consumed = 0;
    while (consumed < count) {
        consumed += application->library->consume(application, TIMEOUT_MS);
    }
    return consumed;
}

/* -- Measurements -- */

/* Return the CPU time of a loop that only wakes every millisecond, for @seconds. */
static uint64_t pacing_cpu_ns(double seconds)
{
    uint64_t before_ns = cpu_ns();
    uint64_t begin_ns = bench_now_ns();
    for (uint64_t ms = 1; (double)ms <= 1000 * seconds; ms++) {
        sleep_until(begin_ns + (ms * NS_PER_MS));
    }
    return cpu_ns() - before_ns;
}

static double measure_producer(struct application *application, double seconds)
{
    uint64_t count = (uint64_t)(application->load.records_per_s * seconds);
    uint64_t pacing_ns = application->load.is_paced ? pacing_cpu_ns(seconds) : 0;
    open_producer(application);

    uint64_t before_ns = cpu_ns();
    produce(application, count);
    return ((double)(cpu_ns() - before_ns) - (double)pacing_ns) / (double)count;
}

/* Another process produces with Pyralog's client: beforehand, or meanwhile if there is a pace. */
static double measure_consumer(struct application *application, double seconds)
{
    uint64_t count = (uint64_t)(application->load.records_per_s * seconds);
    bool is_paced = application->load.is_paced;
    pid_t child = fork();
    if (child == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        application->library = &native;
        open_producer(application);
        produce(application, is_paced ? UINT64_MAX : count);
        _exit(0);
    }
    if (child < 0 || (!is_paced && waitpid(child, nullptr, 0) != child)) {
        bench_fail("cannot run a producer in another process");
    }
    /* A library may prefetch a whole backlog before it returns the first record, so this counts
     * from the start. With a pace, it counts once the consumer has joined and caught up. */
    uint64_t before_ns = cpu_ns();
    application->library->open_consumer(application);
    if (is_paced) {
        (void)consume(application, 1);
        for (uint64_t end_ns = bench_now_ns() + NS_PER_S; bench_now_ns() < end_ns;) {
            (void)consume(application, 1);
        }
        before_ns = cpu_ns();
    }
    count = consume(application, count);
    uint64_t used_ns = cpu_ns() - before_ns;
    if (is_paced) {
        (void)kill(child, SIGKILL);
        (void)waitpid(child, nullptr, 0);
    }
    return (double)used_ns / (double)count;
}

/* Return the percentage of a core that an open producer and a waiting consumer use. */
static double measure_idle(struct application *application, double seconds)
{
    open_producer(application);
    application->library->open_consumer(application);
    (void)consume(application, application->started);

    uint64_t before_ns = cpu_ns();
    uint64_t begin_ns = bench_now_ns();
    int timeout_ms = (int)(1000 * MAX(seconds, (double)IDLE_SECONDS_MIN));
    while (bench_now_ns() - begin_ns < (uint64_t)timeout_ms * NS_PER_MS) {
        (void)application->library->consume(application, timeout_ms);
    }
    return 100 * (double)(cpu_ns() - before_ns) / (double)(bench_now_ns() - begin_ns);
}

typedef double measure_fn(struct application *application, double seconds);

static double measure_on_new_topic(const struct library *library,
                                   struct load load,
                                   measure_fn *measure,
                                   double seconds)
{
    struct application application = {library, load, .value = bench_memory(VALUE_BYTES_MAX)};
    struct pyr_topic_options options = {0};
    struct pyr_error error;
    options.partitions = load.partitions;
    (void)snprintf(application.topic, sizeof application.topic, "%s-%llu", library->name,
                   (unsigned long long)bench_now_ns());
    bench_must(pyr_topic_create(native_client(&application), application.topic, &options, &error),
               &error, "create a topic");
    native_close(&application);

    double value = measure(&application, seconds);

    library->close(&application);
    bench_must(pyr_topic_delete(native_client(&application), application.topic, &error), &error,
               "delete a topic");
    native_close(&application);
    free(application.value);
    return value;
}

static void compare(const char *name,
                    const struct bench_options *options,
                    measure_fn *measure,
                    struct load load)
{
    double ours = measure_on_new_topic(&native, load, measure, options->seconds);
    double theirs = measure_on_new_topic(&kafka, load, measure, options->seconds);
    bench_print(
        &(struct bench_result){.name = name,
                               .value = ours,
                               .unit = measure == measure_idle ? "% of a core" : "ns/record",
                               .sync = "always",
                               .against = kafka.name,
                               .against_value = theirs});
}

/* The name of a case selects its measurement and its load. */
static void run_case(const char *name, const struct bench_options *options)
{
    struct load load = {.partitions = strstr(name, "16 partitions") ? 16 : 1};
    load.value_bytes = strstr(name, "1 KB") ? 1000 : 100;
    load.is_paced = strstr(name, "5,000 records/s") != nullptr;
    load.is_serial = strstr(name, "one at a time") != nullptr;
    load.records_per_s = load.is_paced || load.is_serial ? 5000 : 100000000 / load.value_bytes;

    if (strstr(name, "produce")) {
        compare(name, options, measure_producer, load);
    } else {
        compare(name, options, strstr(name, "idle") ? measure_idle : measure_consumer, load);
    }
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"produce 100 B, 16 partitions", run_case},
        {"produce 1 KB", run_case},
        {"produce 1 KB at 5,000 records/s", run_case},
        {"produce 1 KB at 5,000 records/s, 16 partitions", run_case},
        {"produce 100 B, one at a time", run_case},
        {"consume 100 B, 16 partitions", run_case},
        {"consume 1 KB", run_case},
        {"consume 1 KB at 5,000 records/s", run_case},
        {"consume 1 KB at 5,000 records/s, 16 partitions", run_case},
        {"idle, 16 partitions", run_case},
    };
    return bench_main(argument_count, arguments, cases, COUNT_OF(cases));
}
