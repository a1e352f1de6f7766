/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How fast is an embedded log, and what is the effect of each of its options?
 *
 * This program has the cases that pyralog-load cannot measure: those in which its checksum of each
 * record would cost as much as the operation, and those that need an option or a statistic that it
 * does not expose. A case is a measurement, followed by the settings of a new store:
 *
 *     bench_log --case='append: sync=os write_through=true'
 *
 * Under `batch` and `os`, some appends are still in memory when timing stops, as those policies
 * allow. Reads come from segments in a warm page cache, and verify checksums.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/macros.h"
#include "base/parse.h"
#include "base/prng.h"
#include "common/team.h"
#include "log/embedded.h"

enum { PACED_APPENDS = 2000, PACED_WARM_UP_APPENDS = 100, PACE_US = 1000 };

#define BYTES_PER_MIB     (1024.0 * 1024.0)
#define WARM_MEMORY_BYTES ((size_t)512 << 20)

/* One store and its workload. */
struct trial {
    const struct bench_options *options;
    struct embedded_options wanted;
    struct embedded embedded;
    uint64_t fill; /* Bytes of values to append before the measurement, or as the burst. */
    bool is_warm;  /* Allocate the whole write cache and WAL first. */
    bool is_text;  /* Values resemble server log lines instead of random bytes. */
    bool has_keys; /* Each record of a batch has a distinct key. */
};

/* -- Settings -- */

#define FIELD(path) offsetof(struct trial, path), sizeof(((struct trial *)NULL)->path)

static const struct setting {
    const char *name;
    size_t position;
    size_t bytes;
} settings[] = {
    {"fill", FIELD(fill)},
    {"is_warm", FIELD(is_warm)},
    {"is_text", FIELD(is_text)},
    {"has_keys", FIELD(has_keys)},
    {"batch", FIELD(wanted.record_count)},
    {"value_bytes", FIELD(wanted.record_bytes)},
    {"backend", FIELD(wanted.store.backend)},
    {"cache_enabled", FIELD(wanted.store.cache_enabled)},
    {"cache_max_size", FIELD(wanted.store.cache_max_size)},
    {"max_buffer_time_ms", FIELD(wanted.store.max_buffer_time_ms)},
    {"wal_file_bytes", FIELD(wanted.store.wal_file_bytes)},
    {"wal_files_max", FIELD(wanted.store.wal_files_max)},
    {"scrub_bytes_per_s", FIELD(wanted.store.scrub_bytes_per_s)},
    {"scrub_interval_ms", FIELD(wanted.store.scrub_interval_ms)},
    {"sync", FIELD(wanted.log.sync)},
    {"sync_interval_ms", FIELD(wanted.log.sync_interval_ms)},
    {"write_through", FIELD(wanted.log.write_through)},
    {"sync_on_write", FIELD(wanted.log.sync_on_write)},
    {"use_mmap", FIELD(wanted.log.use_mmap)},
    {"is_compacted", FIELD(wanted.log.is_compacted)},
    {"compression", FIELD(wanted.log.compression)},
    {"segment_bytes", FIELD(wanted.log.segment_bytes)},
    {"segment_ms", FIELD(wanted.log.segment_ms)},
    {"retention_ms", FIELD(wanted.log.retention_ms)},
    {"retention_bytes", FIELD(wanted.log.retention_bytes)},
};

/* Return the value of @text, which is a word, a number or a size such as 4MiB. */
static uint64_t parse_value(const char *text)
{
    static const struct {
        const char *word;
        uint64_t value;
    } words[] = {
        {"false", false},
        {"true", true},
        {"batch", PYR_SYNC_BATCH},
        {"os", PYR_SYNC_OS},
        {"posix", PYR_BACKEND_POSIX},
        {"lz4", PYR_COMPRESSION_LZ4},
    };

    for (size_t index = 0; index < COUNT_OF(words); index++) {
        if (strcmp(text, words[index].word) == 0) {
            return words[index].value;
        }
    }
    int64_t value = 0;
    struct pyr_error error;
    bench_must(parse_bytes(text, (struct parse_range){0, INT64_MAX}, &value, &error), &error, text);
    return (uint64_t)value;
}

static void apply_setting(struct trial *trial, const char *name, uint64_t value)
{
    for (size_t index = 0; index < COUNT_OF(settings); index++) {
        const struct setting *setting = &settings[index];
        if (strcmp(setting->name, name) != 0) {
            continue;
        }
        uint8_t *field = (uint8_t *)trial + setting->position;
        if (setting->bytes == sizeof(bool)) {
            *field = value != 0;
        } else if (setting->bytes == sizeof(uint32_t)) {
            memcpy(field, &(uint32_t){(uint32_t)value}, sizeof(uint32_t));
        } else {
            memcpy(field, &value, sizeof value);
        }
        return;
    }
    bench_fail("--case: there is no setting '%s'", name);
}

static struct trial parse_trial(const struct bench_options *options)
{
    struct trial trial = {.options = options, .wanted = embedded_defaults(PYR_SYNC_ALWAYS)};
    char text[512];
    (void)snprintf(text, sizeof text, "%s", options->settings);
    char *rest = NULL;
    for (char *name = strtok_r(text, " ", &rest); name; name = strtok_r(NULL, " ", &rest)) {
        char *equals = strchr(name, '=');
        if (!equals) {
            bench_fail("--case: '%s' is not NAME=VALUE", name);
        }
        *equals = '\0';
        apply_setting(&trial, name, parse_value(equals + 1));
    }
    return trial;
}

/* -- The store -- */

/* Replace the random values with log lines in which every seventh character is a random digit. */
static void make_text(struct embedded *embedded)
{
    static const char line[] = "2026-11-21T12:00:00Z node-3 GET /orders/7312 200 ";
    for (size_t at = 0; at < embedded->record_count * embedded->record_bytes; at++) {
        uint8_t digit = (uint8_t)('0' + embedded->values[at] % 10);
        embedded->values[at] = at % 7 == 0 ? digit : (uint8_t)line[at % (sizeof line - 1)];
    }
}

static struct trial open_trial(const struct bench_options *options)
{
    struct trial trial = parse_trial(options);
    struct embedded *embedded = &trial.embedded;
    embedded_open(embedded, options, &trial.wanted);
    if (trial.is_text) {
        make_text(embedded);
    }
    for (size_t index = 0; trial.has_keys && index < embedded->record_count; index++) {
        embedded->records[index].key = embedded->records[index].value;
        embedded->records[index].key_bytes = sizeof(uint64_t);
    }
    if (trial.is_warm) {
        embedded_warm(embedded, options, WARM_MEMORY_BYTES);
    } else {
        bench_warm_memory(options, WARM_MEMORY_BYTES);
    }
    return trial;
}

static void close_trial(struct trial *trial)
{
    embedded_close(&trial->embedded, trial->options, &trial->wanted);
}

/* Close and open the store, which moves the records from the write cache to the segments. */
static void reopen(struct trial *trial)
{
    embedded_close_keeping_files(&trial->embedded);
    embedded_reopen(&trial->embedded, trial->options, &trial->wanted);
}

static uint64_t batch_bytes(const struct trial *trial)
{
    return trial->wanted.record_count * trial->wanted.record_bytes;
}

static void fill(struct trial *trial)
{
    for (uint64_t bytes = 0; bytes < trial->fill; bytes += batch_bytes(trial)) {
        embedded_append(&trial->embedded);
    }
}

static void sync_log(struct trial *trial)
{
    struct pyr_error error;
    bench_must(pyr_log_sync(trial->embedded.log, &error), &error, "sync");
}

static struct pyr_log_stat log_stat(struct trial *trial)
{
    struct pyr_log_stat stat;
    pyr_log_stat(trial->embedded.log, &stat);
    return stat;
}

static void print(const struct trial *trial, const char *name, double value, const char *unit)
{
    const char *sync = embedded_sync_name(trial->wanted.log.sync);
    bench_print(&(struct bench_result){.name = name, .value = value, .unit = unit, .sync = sync});
}

/* Repeat @step for the measurement time. Print its median latency, and its rate given that it
 * handles @records records. Return the steps per second. */
static double repeat(const struct trial *trial, team_step step, void *ctx, uint64_t records)
{
    struct histogram *latency = bench_histogram();
    struct team_options team = {.members = 1, .seconds = 0.1, .step = step, .ctx = ctx};
    (void)team_run(&team, latency); /* Warm up. */
    histogram_clear(latency);
    team.seconds = trial->options->seconds;
    uint64_t spent_ns = team_run(&team, latency);
    double rate = bench_rate(latency->count, spent_ns);
    bench_print(&(struct bench_result){.name = "rate",
                                       .value = rate * (double)records,
                                       .unit = "records/s",
                                       .sync = embedded_sync_name(trial->wanted.log.sync),
                                       .latency = latency});
    print(trial, "p50", (double)histogram_percentile(latency, 50) / 1e3, "us");
    free(latency);
    return rate;
}

/* -- Appending -- */

static void append_step(void *ctx, uint64_t member, uint64_t round)
{
    (void)member;
    (void)round;
    embedded_append(ctx);
}

static void measure_appends(const char *name, const struct bench_options *options)
{
    (void)name;
    struct trial trial = open_trial(options);
    double rate = repeat(&trial, append_step, &trial.embedded, trial.wanted.record_count);
    print(&trial, "bandwidth", rate * (double)batch_bytes(&trial), "bytes/s");
    close_trial(&trial);
}

static void measure_burst(const char *name, const struct bench_options *options)
{
    (void)name;
    struct trial trial = open_trial(options);
    uint64_t begin_ns = bench_begin();
    fill(&trial);
    print(&trial, "bandwidth", bench_rate(trial.fill, bench_end(begin_ns)), "bytes/s");
    sync_log(&trial);
    print(&trial, "cache memory", (double)log_stat(&trial).cache_bytes / BYTES_PER_MIB, "MiB");
    reopen(&trial);
    print(&trial, "segments", (double)log_stat(&trial).segments, "segments");
    close_trial(&trial);
}

/* Append @count records, one per millisecond. Return the most that were unsynced at once. */
static int64_t append_paced(struct trial *trial, int count)
{
    int64_t unsynced_max = 0;
    for (int append = 0; append < count; append++) {
        struct pyr_error error;
        (void)usleep(PACE_US);
        bench_must(pyr_log_append(trial->embedded.log, trial->embedded.records, NULL, &error),
                   &error, "append");
        struct pyr_log_stat stat = log_stat(trial);
        unsynced_max = MAX(unsynced_max, stat.offset_end - stat.offset_durable);
    }
    return unsynced_max;
}

/* Fill the log, and then append slowly for two seconds while the background work runs. */
static void measure_paced(const char *name, const struct bench_options *options)
{
    (void)name;
    struct trial trial = open_trial(options);
    fill(&trial);
    sync_log(&trial);
    (void)append_paced(&trial, PACED_WARM_UP_APPENDS);
    uint64_t calls = bench_io_counter("self", "syscw:"); /* Excludes writes through io_uring. */
    uint64_t begin_ns = bench_begin();
    int64_t unsynced_max = append_paced(&trial, PACED_APPENDS);
    calls = bench_io_counter("self", "syscw:") - calls;
    print(&trial, "write calls", bench_rate(calls, bench_end(begin_ns)), "calls/s");
    print(&trial, "unsynced", (double)unsynced_max, "records");
    print(&trial, "segments", (double)log_stat(&trial).segments, "segments");
    print(&trial, "log size", (double)log_stat(&trial).bytes / BYTES_PER_MIB, "MiB");
    close_trial(&trial);
}

static void fill_and_die(const struct bench_options *options)
{
    struct trial trial = open_trial(options);
    fill(&trial);
    (void)raise(SIGKILL);
}

static void measure_recovery(const char *name, const struct bench_options *options)
{
    (void)name;
    bench_crash(options, fill_and_die);
    struct trial trial = parse_trial(options);
    uint64_t begin_ns = bench_begin();
    embedded_reopen(&trial.embedded, options, &trial.wanted);
    print(&trial, "time", (double)bench_end(begin_ns) / 1e6, "ms");
    close_trial(&trial);
}

/* -- Reading -- */

struct reading {
    struct pyr_reader *reader;
    int64_t offset_end;
    uint64_t pass_bytes; /* Size of the batches that the last pass over the log has read. */
    struct prng prng;
};

static void seek(struct reading *reading, int64_t offset)
{
    struct pyr_error error;
    bench_must(pyr_reader_seek(reading->reader, offset, &error), &error, "seek");
}

/* Read @count records from the offset @first, and touch each value. */
static void read_records(struct reading *reading, int64_t first, int64_t count)
{
    seek(reading, first);
    uint64_t sum = 0;
    for (int64_t offset = first; offset < first + count; offset++) {
        struct pyr_record record;
        struct pyr_error error;
        bench_must(pyr_reader_next(reading->reader, 0, &record, &error), &error, "read");
        if (record.offset != offset) {
            bench_fail("expected offset %lld, read %lld", (long long)offset,
                       (long long)record.offset);
        }
        sum += *(const uint8_t *)record.value;
    }
    bench_use(sum);
}

static void read_all_step(void *ctx, uint64_t member, uint64_t round)
{
    (void)member;
    (void)round;
    struct reading *reading = ctx;
    read_records(reading, 0, reading->offset_end);
}

static void read_random_step(void *ctx, uint64_t member, uint64_t round)
{
    (void)member;
    (void)round;
    struct reading *reading = ctx;
    read_records(reading, prng_between(&reading->prng, 0, reading->offset_end - 1), 1);
}

static void read_batches_step(void *ctx, uint64_t member, uint64_t round)
{
    (void)member;
    (void)round;
    struct reading *reading = ctx;
    seek(reading, 0);
    reading->pass_bytes = 0;
    while (pyr_reader_position(reading->reader).offset < reading->offset_end) {
        const void *data = NULL;
        size_t bytes = 0;
        struct pyr_error error;
        bench_must(pyr_reader_next_bytes(reading->reader, 0, &data, &bytes, &error), &error,
                   "read");
        bench_use(((const uint8_t *)data)[bytes - 1]);
        reading->pass_bytes += bytes;
    }
}

static void measure_reads(const char *name, const struct bench_options *options)
{
    struct trial trial = open_trial(options);
    if (trial.fill == 0) {
        bench_fail("--case: '%s' needs records to read; add the setting fill=SIZE", name);
    }
    fill(&trial);
    reopen(&trial);
    struct reading reading = {.offset_end = log_stat(&trial).offset_end, .prng = prng_of(1, 1)};
    struct pyr_error error;
    bench_must(pyr_reader_open(trial.embedded.log, 0, &reading.reader, &error), &error,
               "open a reader");
    read_batches_step(&reading, 0, 0); /* Warms the page cache, and the mapping if there is one. */
    if (strcmp(name, "read at random") == 0) {
        (void)repeat(&trial, read_random_step, &reading, 1);
    } else {
        team_step step = strcmp(name, "read batches") == 0 ? read_batches_step : read_all_step;
        double rate = repeat(&trial, step, &reading, (uint64_t)reading.offset_end);
        print(&trial, "bandwidth", rate * (double)reading.pass_bytes, "bytes/s");
    }
    pyr_reader_close(reading.reader);
    close_trial(&trial);
}

/* Let the background scrub run for a second. */
static void measure_scrub(const char *name, const struct bench_options *options)
{
    (void)name;
    struct trial trial = open_trial(options);
    fill(&trial);
    reopen(&trial);
    (void)sleep(1);
    struct pyr_store_stat stat;
    pyr_store_stat(trial.embedded.store, &stat);
    print(&trial, "bandwidth", (double)stat.scrub_bytes, "bytes/s");
    print(&trial, "passes", (double)stat.scrub_passes, "passes");
    close_trial(&trial);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"append", measure_appends},       {"burst", measure_burst},
        {"paced", measure_paced},          {"recovery", measure_recovery},
        {"read records", measure_reads},   {"read batches", measure_reads},
        {"read at random", measure_reads}, {"scrub", measure_scrub},
    };
    return bench_main(argument_count, arguments, cases, COUNT_OF(cases));
}
