/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How does the background scrubber affect median and p99.9 append latency?
 *
 * One store with a 256 MiB log is reopened repeatedly, with the scrubber alternately on and off.
 * Two concurrent stores would not work, because they would share the device. The run fails if the
 * scrubber reads at less than half its configured rate.
 */
#include <stdlib.h>

#include "bench.h"
#include "config/config_limits.h"
#include "embedded.h"

enum {
    TURNS = 8,             /* Rounds per side. */
    WARM_UP_APPENDS = 200, /* After each opening. */
    FILL_RECORDS = 64,
};

#define FILL_BYTES        ((size_t)256 << 20)
#define FILL_RECORD_BYTES ((size_t)16 << 10)
#define SEGMENT_BYTES     (UINT64_C(32) << 20)
#define PACE_FAST         (UINT64_C(32) << 20)
#define NS_A_US           1e3

/* One side: with the scrub or without. */
struct side {
    struct embedded_options wanted;
    struct histogram *latency;
    uint64_t scrubbed_bytes;
    uint64_t open_ns; /* Total time that the store was open. */
};

static struct side side_make(enum pyr_sync sync, uint64_t scrub_bytes_per_s)
{
    struct side side = {.wanted = embedded_defaults(sync), .latency = bench_histogram()};
    side.wanted.name = "scrub";
    side.wanted.log.segment_max_size = SEGMENT_BYTES;
    side.wanted.store.scrub_bytes_per_s = scrub_bytes_per_s;
    side.wanted.store.scrub_interval_ms = 0; /* Scrub continuously. */
    return side;
}

/* Append FILL_BYTES for the scrubber to read. */
static void fill(struct embedded *embedded)
{
    uint8_t *value = bench_memory(FILL_RECORD_BYTES);
    struct pyr_record records[FILL_RECORDS];
    struct pyr_error error;
    for (size_t index = 0; index < FILL_RECORDS; index++) {
        records[index] = (struct pyr_record){.value = value, .value_bytes = FILL_RECORD_BYTES};
    }
    for (size_t done = 0; done < FILL_BYTES; done += FILL_RECORDS * FILL_RECORD_BYTES) {
        bench_must(pyr_log_append_batch(embedded->log, records, FILL_RECORDS, NULL, &error), &error,
                   "append");
    }
    free(value);
}

/* Open the store with the options of @side, and append for @limit_ns. */
static void side_turn(struct side *side, const struct bench_options *options, uint64_t limit_ns)
{
    struct embedded embedded;
    embedded_reopen(&embedded, options, &side->wanted);
    uint64_t opened_ns = bench_now_ns();
    for (int append = 0; append < WARM_UP_APPENDS; append++) {
        embedded_append(&embedded);
    }
    uint64_t start_ns = bench_begin();
    uint64_t now_ns = start_ns;
    while (now_ns - start_ns < limit_ns) {
        uint64_t begin_ns = now_ns;
        embedded_append(&embedded);
        now_ns = bench_now_ns();
        histogram_record(side->latency, now_ns - begin_ns, 1);
    }
    (void)bench_end(start_ns);
    struct pyr_store_stat stat;
    pyr_store_stat(embedded.store, &stat);
    if (stat.scrub_corruptions + stat.scrub_errors > 0) {
        bench_fail("the scrub found damage: %s", stat.scrub_first_error);
    }
    side->scrubbed_bytes += stat.scrub_bytes;
    side->open_ns += bench_now_ns() - opened_ns;
    embedded_close_keeping_files(&embedded);
}

static void print(const char *name,
                  const struct side *side,
                  const struct side *without,
                  double percentile)
{
    bench_print(&(struct bench_result){
        .name = name,
        .value = (double)histogram_percentile(side->latency, percentile) / NS_A_US,
        .unit = "us",
        .sync = embedded_sync_name(side->wanted.log.sync),
        .latency = side->latency,
        .against = "the same without scrub",
        .against_value = (double)histogram_percentile(without->latency, percentile) / NS_A_US});
}

static void run(const char *name,
                const char *name_p999,
                const struct bench_options *options,
                uint64_t pace)
{
    struct side scrubbed = side_make(PYR_SYNC_ALWAYS, pace);
    struct side without = side_make(PYR_SYNC_ALWAYS, 0);
    struct embedded embedded;
    embedded_open(&embedded, options, &without.wanted);
    fill(&embedded);
    embedded_close_keeping_files(
        &embedded); /* Closing syncs the data to segments, which the scrubber reads. */
    uint64_t limit_ns = (uint64_t)(options->seconds * 1e9 / (2 * TURNS));
    for (int turn = 0; turn < TURNS; turn++) {
        side_turn(&scrubbed, options, limit_ns);
        side_turn(&without, options, limit_ns);
    }
    double rate = bench_rate(scrubbed.scrubbed_bytes, scrubbed.open_ns);
    if (2 * rate < (double)pace || without.scrubbed_bytes > 0) {
        bench_fail("the scrubber read %.0f bytes/s (expected %.0f), and %.0f bytes while disabled",
                   rate, (double)pace, (double)without.scrubbed_bytes);
    }
    print(name, &scrubbed, &without, 50);
    print(name_p999, &scrubbed, &without, 99.9);
    free(scrubbed.latency);
    free(without.latency);
    bench_remove(options, scrubbed.wanted.name);
}

static void usual(const char *name, const struct bench_options *options)
{
    run(name, "always, p99.9 under a scrub of 4 MiB/s", options, SCRUB_BYTES_PER_S_DEFAULT);
}

static void fast(const char *name, const struct bench_options *options)
{
    run(name, "always, p99.9 under a scrub of 32 MiB/s", options, PACE_FAST);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"always, median append under a scrub of 4 MiB/s", usual},
        {"always, median append under a scrub of 32 MiB/s", fast},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
