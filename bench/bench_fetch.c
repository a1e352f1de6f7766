/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What are the read throughput and single-record latency of a running node?
 *
 * The client library fills a log with a million records in batches of 1000, then reads it
 * repeatedly, verifying each batch's checksum and touching the last byte of each value. Single
 * reads use a log of one-record batches, since a node sends whole batches, and are compared with a
 * ping round trip. bench/nodes.py starts the node, as for bench_node.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/prng.h"
#include "bench.h"
#include "client/consumer/fetcher.h"
#include "client/producer/partition_producer.h"
#include "io/io.h"

enum {
    VALUE_BYTES = 100,
    BATCH_RECORDS = 1000,
    BATCHES = 1000,
    SINGLES = 20000,
    IN_FLIGHT = 8,
    WAIT_MS = 60000,
    PINGS = 2000,
    LEVEL_LEADER = 1,
};

#define BATCH_SPACE ((size_t)BATCH_RECORDS * 128 + 128)

struct run {
    struct io *io;
    struct client *client;
    struct client_topic *topic;
    struct client_partition *partition;
    int64_t offset_end; /* Log end offset. */
    uint64_t bytes;     /* Bytes read as whole batches. */
};

static void run_open(struct run *run)
{
    struct pyr_error error;
    const char *address = getenv("PYRALOG_NODE");
    if (!address) {
        bench_fail("PYRALOG_NODE is not set: bench/run --row=P5 starts a node and sets it");
    }
    bench_must(io_create(&(struct io_options){0}, &run->io, &error), &error, "io");
    bench_must(client_open(&(struct client_options){.io = run->io, .addresses = address},
                           &run->client, &error),
               &error, "client");
    bench_must(client_topic_open(run->client, "bench", WAIT_MS, &run->topic, &error), &error,
               "topic");
    run->partition = client_topic_partition(run->client, run->topic, 0);
}

static void run_close(struct run *run)
{
    client_topic_close(run->client, run->topic);
    client_close(run->client);
    io_destroy(run->io);
}

/* Append @batches of @records each. */
static void fill(struct run *run, int batches, int records)
{
    static const uint8_t value[VALUE_BYTES] = "a record of a hundred bytes";
    struct client_producer *producer = NULL;
    struct pyr_error error;
    bench_must(client_producer_open(run->client,
                                    &(struct client_producer_options){.partition = run->partition},
                                    &producer, &error),
               &error, "producer");
    for (int batch_number = 0; batch_number < batches; batch_number++) {
        struct client_batch batch;
        bench_must(client_batch_begin(run->client, BATCH_SPACE, &batch, &error), &error, "batch");
        for (int index = 0; index < records; index++) {
            const struct record record = {.timestamp = 1, .value = {value, sizeof value}};
            bench_must(builder_add(&batch.builder, &record, &error), &error, "record");
        }
        bench_must(client_produce(producer, &batch, NULL, &error), &error, "produce");
    }
    client_producer_close(producer);
    bench_must(client_find_offset(run->client, run->partition, CLIENT_POSITION_END, 0,
                                  &run->offset_end, &error),
               &error, "find the end");
}

static struct client_reader *reader_open(struct run *run)
{
    const struct client_reader_options options = {.partition = run->partition,
                                                  .offset_end = run->offset_end};
    struct client_reader *reader = NULL;
    struct pyr_error error;
    bench_must(client_reader_open(run->client, &options, &reader, &error), &error, "reader");
    return reader;
}

/* Read the log once, record by record, and return the count. */
static uint64_t read_records(struct run *run)
{
    struct client_reader *reader = reader_open(run);
    struct record_view view;
    struct pyr_error error;
    uint64_t records = 0;
    enum pyr_err err = client_reader_next(reader, WAIT_MS, &view, &error);
    while (err == PYR_OK) {
        bench_use(view.value.data[view.value.count - 1]);
        records++;
        err = client_reader_next(reader, WAIT_MS, &view, &error);
    }
    if (err != PYR_ERR_NOT_FOUND) {
        bench_must(err, &error, "read");
    }
    client_reader_close(reader);
    return records;
}

/* Read the log once, as whole batches. */
static uint64_t read_batches(struct run *run)
{
    struct client_reader *reader = reader_open(run);
    struct pyr_error error;
    while (client_reader_offset(reader) < run->offset_end) {
        struct bytes batches;
        bench_must(client_reader_batches(reader, WAIT_MS, &batches, &error), &error, "read");
        bench_use(batches.data[batches.count - 1]);
        run->bytes += batches.count;
    }
    uint64_t records = (uint64_t)client_reader_offset(reader);
    client_reader_close(reader);
    return records;
}

static void measure(const char *name,
                    const struct bench_options *options,
                    uint64_t (*read)(struct run *run))
{
    struct run run = {0};
    run_open(&run);
    fill(&run, BATCHES, BATCH_RECORDS);
    (void)read(&run); /* Warm up. */
    run.bytes = 0;
    uint64_t records = 0;
    uint64_t begin_ns = bench_begin();
    uint64_t end_ns = begin_ns + (uint64_t)(options->seconds * 1e9);
    while (bench_now_ns() < end_ns) {
        uint64_t more = read(&run);
        if (more < (uint64_t)BATCHES * BATCH_RECORDS) {
            bench_fail("read %" PRIu64 " records, not all that were appended", more);
        }
        records += more;
    }
    bench_print(&(struct bench_result){
        .name = name,
        .value = bench_rate(run.bytes > 0 ? run.bytes : records, bench_end(begin_ns)),
        .unit = run.bytes > 0 ? "bytes/s" : "records/s"});
    run_close(&run);
}

static void sequential(const char *name, const struct bench_options *options)
{
    measure(name, options, read_records);
}

static void whole(const char *name, const struct bench_options *options)
{
    measure(name, options, read_batches);
}

/* Send @message to the leader and return the response time. */
static uint64_t time_request(struct run *run, struct wire_message *message)
{
    struct client_call call = {.target = CLIENT_LEADER,
                               .partition = run->partition,
                               .is_idempotent = true};
    struct pyr_error error;
    uint64_t begin_ns = bench_now_ns();
    bench_must(client_call_sync(run->client, &call, message, NULL, &error), &error, "ask");
    uint64_t took_ns = bench_now_ns() - begin_ns;
    client_call_release(run->client, &call);
    return took_ns;
}

/* Read one record at a time, at random offsets. */
static void single(const char *name, const struct bench_options *options)
{
    struct run run = {0};
    struct prng prng = prng_of(1, 1);
    struct histogram *reads = bench_histogram();
    struct histogram *pings = bench_histogram();
    run_open(&run);
    fill(&run, SINGLES, 1);
    struct wire_message ping = {.kind = WIRE_PING};
    for (int count = 0; count < PINGS; count++) {
        histogram_record(pings, time_request(&run, &ping), 1);
    }
    uint64_t begin_ns = bench_begin();
    uint64_t end_ns = begin_ns + (uint64_t)(options->seconds * 1e9);
    while (bench_now_ns() < end_ns) {
        struct wire_message fetch = {
            .kind = WIRE_FETCH,
            .as.fetch = {.log = client_partition_log(run.client, run.partition),
                         .offset = prng_between(&prng, 0, SINGLES - 1),
                         .bytes_max = 1,
                         .level = LEVEL_LEADER}};
        histogram_record(reads, time_request(&run, &fetch), 1);
    }
    (void)bench_end(begin_ns);
    bench_print(
        &(struct bench_result){.name = name,
                               .value = (double)histogram_percentile(reads, 50) / 1e3,
                               .unit = "us",
                               .latency = reads,
                               .against = "round trip",
                               .against_value = (double)histogram_percentile(pings, 50) / 1e3});
    free(reads);
    free(pings);
    run_close(&run);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"sequential read", sequential},
        {"sequential read, whole batches", whole},
        {"single read", single},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
