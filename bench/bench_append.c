/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What are the embedded log's append throughput and latency under each sync policy?
 *
 * Records are 100 bytes. A single appender under `always` alternates with raw device writes, 64 at
 * a time, so that both see the same device conditions. bench/run alternates the other cases with
 * RocksDB. Latency runs from the call until the policy's guarantee holds. An outstanding append has
 * been started but is not yet known to be durable.
 *
 * Under `batch` and `os`, some appends are still in memory when timing stops, as those policies
 * allow; each run uses a new store.
 */
#include <stdlib.h>

#include "base/limits.h"
#include "bench.h"
#include "device.h"
#include "embedded.h"
#include "team.h"

enum { TURN_WRITES = 64, OUTSTANDING = 64, APPENDERS = 64, BATCH_RECORDS = 1000, BATCHES_OUT = 8 };

#define WARM_MEMORY_BYTES ((size_t)512 << 20)

static uint64_t limit_ns(const struct bench_options *options)
{
    return (uint64_t)(options->seconds * 1e9);
}

/* -- One appender compared with the raw device -- */

static uint64_t append_timed(struct embedded *embedded)
{
    uint64_t start_ns = bench_now_ns();
    embedded_append(embedded);
    return bench_now_ns() - start_ns;
}

static void always_one(const char *name, const struct bench_options *options)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_ALWAYS);
    struct embedded embedded;
    embedded_open(&embedded, options, &wanted);
    struct device device;
    device_open(&device, options);
    struct histogram *ours = bench_histogram();
    struct histogram *raw = bench_histogram();
    embedded_warm(&embedded, options, WARM_MEMORY_BYTES);

    uint64_t start_ns = bench_begin();
    for (int turn = 0; bench_now_ns() - start_ns < limit_ns(options); turn++) {
        if (turn == 1) { /* Discard the warm-up round. */
            histogram_clear(ours);
            histogram_clear(raw);
        }
        for (int write = 0; write < TURN_WRITES; write++) {
            histogram_record(ours, append_timed(&embedded), 1);
        }
        for (int write = 0; write < TURN_WRITES; write++) {
            histogram_record(raw, device_write(&device, BLOCK_BYTES), 1);
        }
    }
    (void)bench_end(start_ns);

    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(ours->count, ours->sum),
                                       .unit = "records/s",
                                       .sync = "always",
                                       .latency = ours,
                                       .against = "raw device write, 4 KiB",
                                       .against_value = bench_rate(raw->count, raw->sum)});
    free(ours);
    free(raw);
    device_close(&device, options);
    embedded_close(&embedded, options, &wanted);
}

/* -- Blocking appenders -- */

static void append_step(void *ctx, uint64_t member, uint64_t round)
{
    (void)member;
    (void)round;
    embedded_append(ctx);
}

static void run_team(const char *name,
                     const struct bench_options *options,
                     const struct embedded_options *wanted,
                     uint64_t members)
{
    struct embedded embedded;
    embedded_open(&embedded, options, wanted);
    struct histogram *latency = bench_histogram();
    embedded_warm(&embedded, options, WARM_MEMORY_BYTES);
    struct team_options team = {.members = members,
                                .seconds = options->seconds,
                                .step = append_step,
                                .ctx = &embedded};
    uint64_t spent_ns = team_run(&team, latency);
    uint64_t records = latency->count * wanted->record_count;
    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(records, spent_ns),
                                       .unit = "records/s",
                                       .sync = embedded_sync_name(wanted->log.sync),
                                       .latency = latency});
    free(latency);
    embedded_close(&embedded, options, wanted);
}

static void always_one_alone(const char *name, const struct bench_options *options)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_ALWAYS);
    run_team(name, options, &wanted, 1);
}

static void always_many(const char *name, const struct bench_options *options)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_ALWAYS);
    run_team(name, options, &wanted, APPENDERS);
}

static void always_batches(const char *name, const struct bench_options *options)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_ALWAYS);
    wanted.record_count = BATCH_RECORDS;
    run_team(name, options, &wanted, 1);
}

static void batch_5_ms(const char *name, const struct bench_options *options)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_BATCH);
    wanted.log.sync_interval_ms = 5;
    run_team(name, options, &wanted, 1);
}

static void os_gathered(const char *name, const struct bench_options *options)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_OS);
    run_team(name, options, &wanted, 1);
}

static void os_at_once(const char *name, const struct bench_options *options)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_OS);
    wanted.log.write_through = true;
    run_team(name, options, &wanted, 1);
}

/* -- Pipelined appends -- */

struct pending_append {
    uint64_t start_ns;
    int64_t offset_end;
};

/* Ring buffer of one thread's outstanding appends, oldest first. */
struct window {
    struct pending_append appends[OUTSTANDING];
    size_t appends_max;
    uint64_t first;
    uint64_t end;
};

static void window_wait_oldest(struct window *window,
                               struct embedded *embedded,
                               struct histogram *latency)
{
    const struct pending_append *oldest = &window->appends[window->first % window->appends_max];
    struct pyr_error error;
    bench_must(pyr_log_wait(embedded->log, oldest->offset_end, -1, &error), &error, "wait");
    histogram_record(latency, bench_now_ns() - oldest->start_ns, 1);
    window->first++;
}

static void window_start(struct window *window, struct embedded *embedded)
{
    struct pending_append *next = &window->appends[window->end % window->appends_max];
    struct pyr_receipt receipt;
    struct pyr_error error;
    next->start_ns = bench_now_ns();
    bench_must(pyr_log_append_start(embedded->log, embedded->records, embedded->record_count,
                                    &receipt, &error),
               &error, "append");
    next->offset_end = receipt.offset_end;
    window->end++;
}

static void run_window(const char *name,
                       const struct bench_options *options,
                       const struct embedded_options *wanted,
                       size_t appends_max)
{
    struct embedded embedded;
    embedded_open(&embedded, options, wanted);
    struct histogram *latency = bench_histogram();
    struct window window = {.appends_max = appends_max};
    embedded_warm(&embedded, options, WARM_MEMORY_BYTES);

    uint64_t start_ns = bench_begin();
    uint64_t spent_ns = 0;
    while (spent_ns < limit_ns(options)) {
        if (window.end - window.first == window.appends_max) {
            window_wait_oldest(&window, &embedded, latency);
        }
        window_start(&window, &embedded);
        spent_ns = bench_now_ns() - start_ns;
    }
    while (window.first < window.end) {
        window_wait_oldest(&window, &embedded, latency);
    }
    spent_ns = bench_end(start_ns);

    bench_print(
        &(struct bench_result){.name = name,
                               .value = bench_rate(latency->count * wanted->record_count, spent_ns),
                               .unit = "records/s",
                               .sync = embedded_sync_name(wanted->log.sync),
                               .latency = latency});
    free(latency);
    embedded_close(&embedded, options, wanted);
}

static void always_outstanding(const char *name, const struct bench_options *options)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_ALWAYS);
    run_window(name, options, &wanted, OUTSTANDING);
}

static void always_batches_outstanding(const char *name, const struct bench_options *options)
{
    struct embedded_options wanted = embedded_defaults(PYR_SYNC_ALWAYS);
    wanted.record_count = BATCH_RECORDS;
    run_window(name, options, &wanted, BATCHES_OUT);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"always, 1 appender, 100 B", always_one},
        {"always, 1 appender, 100 B, alone", always_one_alone},
        {"always, 64 blocking appenders, 100 B", always_many},
        {"always, 64 appends outstanding, 100 B", always_outstanding},
        {"always, batches of 1000, 100 B", always_batches},
        {"always, batches of 1000, 8 outstanding, 100 B", always_batches_outstanding},
        {"batch 5 ms, 1 appender, 100 B", batch_5_ms},
        {"os, gathered, 1 appender, 100 B", os_gathered},
        {"os, handed over at once, 1 appender, 100 B", os_at_once},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
