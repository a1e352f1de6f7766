/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What does a durable write cost on the raw device? This is the reference for all durable appends.
 *
 * It writes three sizes to a preallocated file (device.h), one write at a time.
 *
 * File systems without O_DIRECT are rejected. Results are too good on a device whose volatile cache
 * ignores flushes.
 */
#include <stdlib.h>

#include "common/bench.h"
#include "common/device.h"

enum { WARM_UP_WRITES = 50 };

#define KIB_BYTES ((size_t)1024)

static void one_outstanding(const char *name, const struct bench_options *options, size_t bytes)
{
    struct device device;
    device_open(&device, options);
    for (int write = 0; write < WARM_UP_WRITES; write++) {
        (void)device_write(&device, bytes);
    }

    struct histogram *latency = bench_histogram();
    uint64_t limit_ns = (uint64_t)(options->seconds * 1e9);
    uint64_t start_ns = bench_begin();
    while (bench_now_ns() - start_ns < limit_ns) {
        histogram_record(latency, device_write(&device, bytes), 1);
    }
    uint64_t spent_ns = bench_end(start_ns);

    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(latency->count * bytes, spent_ns),
                                       .unit = "bytes/s",
                                       .sync = "always",
                                       .latency = latency});
    bench_print(&(struct bench_result){.name = "rate",
                                       .value = bench_rate(latency->count, spent_ns),
                                       .unit = "writes/s"});
    free(latency);
    device_close(&device, options);
}

static void one_4_kib(const char *name, const struct bench_options *options)
{
    one_outstanding(name, options, 4 * KIB_BYTES);
}

/* The size of a batch of 1000 records of 100 bytes. */
static void one_108_kib(const char *name, const struct bench_options *options)
{
    one_outstanding(name, options, 108 * KIB_BYTES);
}

static void one_1_mib(const char *name, const struct bench_options *options)
{
    one_outstanding(name, options, 1024 * KIB_BYTES);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"durable 4 KiB, 1 outstanding", one_4_kib},
        {"durable 108 KiB, 1 outstanding", one_108_kib},
        {"durable 1 MiB, 1 outstanding", one_1_mib},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
