/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How does segment rolling affect append latency?
 *
 * Two stores alternate, 64 batches at a time. One rolls a segment every few hundred appends and the
 * other never does. Appends reach the segments within 20 ms, so rolls overlap with appends. The run
 * fails if there were too few rolls.
 *
 * The first result is the difference in maximum latency. The second is the rolling store's p99.9,
 * compared with a raw write of the same size (direct and durable under `always`, a plain pwrite
 * under `os`). A single stall affects only one side, so use the median of several runs.
 */
#include <stdlib.h>

#include "base/limits.h"
#include "common/bench.h"
#include "common/device.h"
#include "log/embedded.h"

enum {
    TURN_APPENDS = 64,
    BATCH_RECORDS = 100,
    ROTATIONS_MIN = 4,
    WARM_UP_TURNS = 4,
    BUFFER_TIME_MS = 20
};

/* About 400 batches of 100 records. */
#define SEGMENT_BYTES (UINT64_C(4) << 20)
/* 100 records of 100 bytes as a batch, in whole blocks. */
#define BARE_BYTES        ((size_t)3 * BLOCK_BYTES)
#define NS_A_MS           1e6
#define WARM_MEMORY_BYTES ((size_t)512 << 20)

/* Result names and reference write for one sync policy. */
struct scenario {
    enum pyr_sync sync;
    const char *name_worst;
    const char *name_p999;
    const char *name_bare;
    uint64_t (*write)(struct device *device, size_t bytes_count);
};

/* The raw-write reference. */
struct bare {
    struct device device;
    uint64_t (*write)(struct device *device, size_t bytes_count);
    struct histogram *latency;
};

/* One of the two stores. */
struct side {
    struct embedded_options wanted;
    struct embedded embedded;
    struct histogram *latency;
};

static void side_open(struct side *side,
                      const struct bench_options *options,
                      const char *name,
                      enum pyr_sync sync,
                      uint64_t segment_bytes)
{
    side->wanted = embedded_defaults(sync);
    side->wanted.name = name;
    side->wanted.record_count = BATCH_RECORDS;
    side->wanted.log.segment_bytes = segment_bytes;
    side->wanted.store.max_buffer_time_ms = BUFFER_TIME_MS;
    side->wanted.log.retention_bytes = 0;
    embedded_open(&side->embedded, options, &side->wanted);
    side->latency = bench_histogram();
}

static void side_turn(struct side *side)
{
    uint64_t now_ns = bench_now_ns();
    for (int append = 0; append < TURN_APPENDS; append++) {
        uint64_t begin_ns = now_ns;
        embedded_append(&side->embedded);
        now_ns = bench_now_ns();
        histogram_record(side->latency, now_ns - begin_ns, 1);
    }
}

/* Time raw writes of a batch's size, with the same durability. */
static void bare_turn(struct bare *bare)
{
    for (int write = 0; write < TURN_APPENDS; write++) {
        histogram_record(bare->latency, bare->write(&bare->device, BARE_BYTES), 1);
    }
}

static void side_close(struct side *side, const struct bench_options *options)
{
    free(side->latency);
    embedded_close(&side->embedded, options, &side->wanted);
}

static void print(const struct scenario *scenario,
                  const struct side *rolling,
                  const struct side *steady,
                  const struct bare *bare)
{
    double worse_ns = (double)rolling->latency->max - (double)steady->latency->max;
    bench_print(&(struct bench_result){.name = scenario->name_worst,
                                       .value = worse_ns / NS_A_MS,
                                       .unit = "ms",
                                       .sync = embedded_sync_name(scenario->sync),
                                       .latency = rolling->latency});
    bench_print(&(struct bench_result){
        .name = scenario->name_p999,
        .value = (double)histogram_percentile(rolling->latency, 99.9) / NS_A_MS,
        .unit = "ms",
        .sync = embedded_sync_name(scenario->sync),
        .latency = rolling->latency,
        .against = scenario->name_bare,
        .against_value = (double)histogram_percentile(bare->latency, 99.9) / NS_A_MS});
}

static void run(const struct bench_options *options, const struct scenario *scenario)
{
    struct side rolling;
    struct side steady;
    struct bare bare = {.write = scenario->write, .latency = bench_histogram()};
    enum pyr_sync sync = scenario->sync;
    side_open(&rolling, options, "rolling", sync, SEGMENT_BYTES);
    side_open(&steady, options, "steady", sync, (uint64_t)SEGMENT_BYTES_MAX);

    embedded_warm(&rolling.embedded, options, WARM_MEMORY_BYTES);
    embedded_warm(&steady.embedded, options, WARM_MEMORY_BYTES);
    device_open(&bare.device, options);
    uint64_t limit_ns = (uint64_t)(options->seconds * 1e9);
    uint64_t start_ns = bench_begin();
    for (int turn = 0; bench_now_ns() - start_ns < limit_ns; turn++) {
        if (turn == WARM_UP_TURNS) {
            histogram_clear(rolling.latency);
            histogram_clear(steady.latency);
            histogram_clear(bare.latency);
        }
        side_turn(&rolling);
        side_turn(&steady);
        bare_turn(&bare);
    }
    (void)bench_end(start_ns);

    struct pyr_log_stat stat;
    pyr_log_stat(rolling.embedded.log, &stat);
    if (stat.segments < ROTATIONS_MIN) {
        bench_fail("there were only %llu segments, of %llu bytes, after %llu appends",
                   (unsigned long long)stat.segments, (unsigned long long)stat.bytes,
                   (unsigned long long)rolling.latency->count);
    }
    print(scenario, &rolling, &steady, &bare);
    side_close(&rolling, options);
    side_close(&steady, options);
    device_close(&bare.device, options);
    free(bare.latency);
}

static void always(const char *name, const struct bench_options *options)
{
    run(options, &(struct scenario){.sync = PYR_SYNC_ALWAYS,
                                    .name_worst = name,
                                    .name_p999 = "always, p99.9 with rotation",
                                    .name_bare = "raw device write, 12 KiB, p99.9",
                                    .write = device_write});
}

static void os(const char *name, const struct bench_options *options)
{
    run(options, &(struct scenario){.sync = PYR_SYNC_OS,
                                    .name_worst = name,
                                    .name_p999 = "os, p99.9 with rotation",
                                    .name_bare = "pwrite, 12 KiB, p99.9",
                                    .write = device_write_cached});
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"always, worst append with rotation above without", always},
        {"os, worst append with rotation above without", os},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
