/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How fast does an embedded log take batches of 1 MiB, each of which is synced before the next?
 *
 * pyralog-load cannot measure this, because its checksum of each record would cost as much as the
 * append. The write cache and the WAL are fully allocated before the measurement, as they are in a
 * program that has run for a while.
 */
#include <stdlib.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/macros.h"
#include "common/bench.h"

/* The warm-up appends 1.5 times the default size of the write cache. */
enum { BATCH_RECORDS = 64, VALUE_BYTES = 16352, WARM_UP_BATCHES = 384 };

#define DIR_NAME          "pyralog"
#define BATCH_BYTES       ((size_t)BATCH_RECORDS * VALUE_BYTES)
#define WARM_MEMORY_BYTES ((size_t)512 << 20)
#define RETENTION_BYTES   (UINT64_C(2) << 30) /* The case writes gigabytes in seconds. */

static void append(struct pyr_log *log, const struct pyr_record *records)
{
    struct pyr_error error;
    bench_must(pyr_log_append_batch(log, records, BATCH_RECORDS, nullptr, &error), &error,
               "append");
}

/* Return the bytes per second that @log takes. */
static double append_rate(struct pyr_log *log, const struct bench_options *options)
{
    uint8_t *values = bench_memory(BATCH_BYTES);
    struct pyr_record records[BATCH_RECORDS];
    for (size_t index = 0; index < BATCH_RECORDS; index++) {
        records[index] =
            (struct pyr_record){.value = values + index * VALUE_BYTES, .value_bytes = VALUE_BYTES};
    }
    for (int batch = 0; batch < WARM_UP_BATCHES; batch++) {
        append(log, records);
    }
    (void)sleep(1); /* Let the write cache reach the segments. */
    bench_warm_memory(options, WARM_MEMORY_BYTES);

    uint64_t bytes = 0;
    uint64_t begin_ns = bench_begin();
    while ((double)(bench_now_ns() - begin_ns) < options->seconds * 1e9) {
        append(log, records);
        bytes += BATCH_BYTES;
    }
    double rate = bench_rate(bytes, bench_end(begin_ns));
    free(values);
    return rate;
}

static void large_batches(const char *name, const struct bench_options *options)
{
    char path[PATH_BYTES_MAX];
    bench_path(options, DIR_NAME, path, sizeof path);
    bench_remove(options, DIR_NAME);
    struct pyr_store_options store_options = {0};
    struct pyr_log_options log_options = {0};
    log_options.sync = PYR_SYNC_ALWAYS;
    log_options.retention_bytes = RETENTION_BYTES;

    struct pyr_store *store = nullptr;
    struct pyr_log *log = nullptr;
    struct pyr_error error;
    bench_must(pyr_store_open(path, &store_options, &store, &error), &error, "open");
    bench_must(pyr_store_open_log(store, "bench", 0, &log_options, &log, &error), &error, "open");
    bench_print(&(struct bench_result){.name = name,
                                       .value = append_rate(log, options),
                                       .unit = "bytes/s",
                                       .sync = "always"});
    bench_must(pyr_log_close(log, &error), &error, "close");
    bench_must(pyr_store_close(store, &error), &error, "close");
    bench_remove(options, DIR_NAME);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {{"batches of 1 MiB", large_batches}};
    return bench_main(argument_count, arguments, cases, COUNT_OF(cases));
}
