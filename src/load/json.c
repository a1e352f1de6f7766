/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The JSON and CSV reports. Add fields but never rename one, and document each in
 * docs/reference/load-results.md.
 */
#include "base/json.h"

#include <inttypes.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "admin/format.h"
#include "load/report.h"
#include "record/adaptive_compress.h"

/* From one point of the latency percentile plot to the next, the fraction of slower requests
 * shrinks by this factor, 10^-0.1. That gives ten points from p90 to p99, ten more to p99.9,
 * etc. */
#define CURVE_STEP 0.7943282347242815

/* Print [percentile, latency] pairs for the latency plot. The points get denser toward the tail. */
static void put_curve(struct json *json, const struct histogram *latency)
{
    double tail = 1;
    json_begin_array(json, "curve");
    while (tail * (double)latency->count >= 1) {
        double percent = 100 * (1 - tail);
        json_begin_array(json, nullptr);
        json_put_double(json, nullptr, percent, 8);
        json_put_uint(json, nullptr, histogram_percentile(latency, percent));
        json_end(json);
        tail *= CURVE_STEP;
    }
    json_end(json);
}

static void put_latency(struct json *json, const struct histogram *latency)
{
    static const struct {
        const char *name;
        double percent;
    } rows[] = {
        {"p50", 50}, {"p90", 90}, {"p99", 99}, {"p99.9", 99.9}, {"p99.99", 99.99},
    };

    json_begin_object(json, "latency_ns");
    json_put_uint(json, "count", latency->count);
    json_put_uint(json, "min", latency->min);
    json_put_double(json, "mean", histogram_mean(latency), 0);
    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        json_put_uint(json, rows[index].name, histogram_percentile(latency, rows[index].percent));
    }
    json_put_uint(json, "max", latency->max);
    put_curve(json, latency);
    json_end(json);
}

static void put_tally(struct json *json, const char *name, const struct load_totals *tally)
{
    json_begin_object(json, name);
    json_put_double(json, "seconds", tally_seconds(tally), 6);
    json_put_uint(json, "operations", tally->latency.count);
    json_put_uint(json, "records", tally->records);
    json_put_uint(json, "bytes", tally->bytes);
    json_put_double(json, "records_per_second", tally_rate(tally, tally->records), 3);
    json_put_double(json, "bytes_per_second", tally_rate(tally, tally->bytes), 1);
    put_latency(json, &tally->latency);
    json_begin_array(json, "over_time");
    for (uint64_t index = 0; index < tally->sample_count; index++) {
        const struct load_sample *sample = &tally->samples[index];
        json_begin_object(json, nullptr);
        json_put_uint(json, "end_ns", sample->end_ns);
        json_put_uint(json, "duration_ns", sample->duration_ns);
        json_put_uint(json, "records", sample->records);
        json_put_uint(json, "bytes", sample->bytes);
        json_put_uint(json, "p50_ns", sample->p50_ns);
        json_put_uint(json, "p99_ns", sample->p99_ns);
        json_put_uint(json, "max_ns", sample->max_ns);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

static void put_table(struct json *json, const struct load_report *report)
{
    const struct load_options *options = report->options;
    const struct load_totals *tally = &report->result->tallies[LANE_ROLE_WRITER];
    const struct kv_result *table = report->table;

    json_put_text(json, "table", load_mixes[options->table - 1].name);
    json_put_text(json, "skew", load_skew_names[options->skew]);
    json_put_int(json, "threads", options->threads);
    json_put_uint(json, "keys", table->keys);
    json_put_double(json, "operations_per_second", tally_rate(tally, tally->records), 1);
    put_tally(json, "all", tally);
    for (int op = 0; op < LOAD_OP_COUNT; op++) {
        const struct histogram *latency = &table->latencies[op];
        if (latency->count == 0) {
            continue;
        }
        json_begin_object(json, load_op_names[op]);
        json_put_uint(json, "operations", latency->count);
        json_put_double(json, "operations_per_second", tally_rate(tally, latency->count), 1);
        json_put_uint(json, "p50", histogram_percentile(latency, 50));
        json_put_uint(json, "p99", histogram_percentile(latency, 99));
        json_put_uint(json, "p99.9", histogram_percentile(latency, 99.9));
        json_put_uint(json, "max", latency->max);
        json_end(json);
    }
    if (table->is_cache) {
        json_put_uint(json, "hits", table->stat.hits);
        json_put_uint(json, "misses", table->stat.misses);
        json_put_uint(json, "evicted", table->stat.keys_evicted);
    }
}

static void put_options(struct json *json, const struct load_options *options)
{
    static const char *const acks[] = {"all", "leader", "none"};
    static const char *const levels[] = {"leader", "local", "quorum"};

    json_begin_object(json, "options");
    json_put_text(json, "mode", load_mode_name(options));
    json_put_text(json, "size", options->sizes_text);
    json_put_text(json, "topic", options->topic);
    json_put_int(json, "record_bytes", options->record_bytes);
    json_put_int(json, "batch", options->batch);
    json_put_int(json, "threads", options->threads);
    json_put_int(json, "readers", options->readers);
    json_put_int(json, "async", options->async_max);
    json_put_int(json, "rate", options->rate);
    json_put_int(json, "partitions", options->partitions);
    json_put_int(json, "keys", options->keys);
    json_put_int(json, "warmup_ns", options->warmup_ns);
    json_put_int(json, "duration_ns", options->duration_ns);
    json_put_int(json, "count", options->count);
    json_put_text(json, "order", options->order == LOAD_ORDER_RANDOM ? "random" : "sequential");
    if (options->table > 0) {
        json_put_text(json, "table", load_mixes[options->table - 1].name);
        json_put_text(json, "skew", load_skew_names[options->skew]);
        json_put_text(json, "preset", options->preset ? options->preset : "");
    }
    if (options->cluster) {
        json_put_text(json, "cluster", options->cluster);
        json_put_text(json, "acks", acks[options->acks]);
        json_put_text(json, "level", levels[options->level]);
    }
    json_put_text(json, "compression", adaptive_setting_names[options->compression]);
    json_end(json);
}

/* Print the start time, command line and machine of the run. */
static void put_environment(struct json *json, const struct load_report *report)
{
    struct utsname system = {.sysname = "unknown"};
    const struct load_options *options = report->options;
    const struct load_stats *stats = report->stats;
    (void)uname(&system);

    json_put_text(json, "started", format_time(stats->started_ms).text);
    json_begin_array(json, "command");
    for (const char *const *word = options->words; *word; word++) {
        json_put_text(json, nullptr, *word);
    }
    json_end(json);
    json_begin_object(json, "machine");
    json_put_int(json, "processors", sysconf(_SC_NPROCESSORS_ONLN));
    json_put_int(json, "memory_bytes", (int64_t)sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
    json_put_text(json, "system", system.sysname);
    json_put_text(json, "release", system.release);
    json_end(json);
    json_put_text(json, "files", stats->description.place);
    json_put_text(json, "sync", stats->description.sync);
    json_put_text(json, "policy", stats->description.policy);
    if (options->cluster) {
        json_put_uint(json, "replicas", stats->description.replicas);
        json_put_uint(json, "write_quorum", stats->description.write_quorum);
        json_put_uint(json, "read_quorum", stats->description.read_quorum);
    }
    if (load_writer_count(options) > 0) {
        json_put_text(json, "acknowledged", stats->description.acknowledged);
    }
}

static void put_recovery(struct json *json, const struct pyr_recovery *recovery)
{
    json_begin_object(json, "recovery");
    json_put_bool(json, "was_clean", recovery->was_clean);
    json_put_uint(json, "duration_us", recovery->duration_us);
    json_put_uint(json, "partitions", recovery->partitions);
    json_put_uint(json, "segments", recovery->segments);
    json_put_uint(json, "batches", recovery->batches);
    json_put_uint(json, "records", recovery->records);
    json_put_uint(json, "bytes_scanned", recovery->bytes_scanned);
    json_put_uint(json, "bytes_truncated", recovery->bytes_truncated);
    json_put_uint(json, "indexes_rebuilt", recovery->indexes_rebuilt);
    json_put_uint(json, "quarantined", recovery->quarantined);
    json_put_text(json, "truncate_reason", recovery->truncate_reason);
    json_end(json);
}

static void put_verify(struct json *json, const struct verify_report *verify)
{
    json_begin_object(json, "verify");
    json_put_bool(json, "passed", verify_has_passed(verify));
    json_put_bool(json, "interrupted", verify->signal != 0);
    json_put_uint(json, "records", verify->records);
    json_put_uint(json, "bytes", verify->bytes);
    json_put_uint(json, "streams", verify->streams);
    json_put_uint(json, "acked", verify->acked);
    json_put_uint(json, "beyond", verify->beyond);
    json_put_uint(json, "others", verify->others);
    json_put_uint(json, "missing", verify->missing);
    json_put_uint(json, "gaps", verify->gaps);
    json_put_uint(json, "repeated", verify->repeated);
    json_put_uint(json, "misplaced", verify->misplaced);
    json_put_uint(json, "damaged", verify->damaged);
    json_put_uint(json, "foreign", verify->foreign);
    json_put_uint(json, "duration_ns", verify->duration_ns);
    json_put_text(json, "first_problem", verify->first_problem);
    json_put_uint(json, "expired", verify->expired);
    json_end(json);
}

static void put_soak(struct json *json, const struct soak *soak)
{
    json_begin_object(json, "soak");
    json_put_text(json, "verdict", soak_verdict(soak));
    json_begin_array(json, "trends");
    for (size_t index = 0; index < soak->trend_count; index++) {
        const struct soak_trend *trend = &soak->trends[index];
        json_begin_object(json, nullptr);
        json_put_text(json, "name", trend->name);
        json_put_text(json, "unit", trend->is_memory ? "bytes" : "ns");
        json_put_uint(json, "early", trend->early);
        json_put_uint(json, "late", trend->late);
        json_put_bool(json, "failed", trend->has_failed);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

void report_json(const struct load_report *report, FILE *out)
{
    const struct load_result *result = report->result;

    struct json json = json_start(out);
    json_put_text(&json, "program", "pyralog-load");
    json_put_int(&json, "format", 1);
    json_put_text(&json, "version", pyr_version());
    put_options(&json, report->options);
    if (result) {
        put_environment(&json, report);
        json_put_bool(&json, "interrupted", result->was_interrupted);
        json_put_int(&json, "unacknowledged", atomic_load(&report->stats->unacknowledged));
        if (report->table) {
            put_table(&json, report);
        } else if (load_writer_count(report->options) > 0) {
            put_tally(&json, "append", &result->tallies[LANE_ROLE_WRITER]);
        }
        if (load_reader_count(report->options) > 0) {
            put_tally(&json, "read", &result->tallies[LANE_ROLE_READER]);
        }
    }
    if (report->recovery) {
        put_recovery(&json, report->recovery);
    }
    if (report->verify) {
        put_verify(&json, report->verify);
    }
    if (report->soak) {
        put_soak(&json, report->soak);
    }
    json_finish(&json);
}

/* -- CSV -- */

void report_csv(const struct load_report *report, FILE *out)
{
    const char *const names[] = {[LANE_ROLE_WRITER] = report->table ? "all" : "append",
                                 [LANE_ROLE_READER] = "read"};

    (void)fprintf(out, "role,end_s,duration_s,records,bytes,records_per_second,bytes_per_second,"
                       "p50_us,p99_us,max_us\n");
    for (int role = 0; role < LANE_ROLE_COUNT; role++) {
        const struct load_totals *tally = &report->result->tallies[role];
        for (uint64_t index = 0; index < tally->sample_count; index++) {
            const struct load_sample *sample = &tally->samples[index];
            double seconds = (double)sample->duration_ns / 1e9;
            (void)fprintf(out, "%s,%.3f,%.3f,%" PRIu64 ",%" PRIu64 ",%.1f,%.1f,%.3f,%.3f,%.3f\n",
                          names[role], (double)sample->end_ns / 1e9, seconds, sample->records,
                          sample->bytes, (double)sample->records / seconds,
                          (double)sample->bytes / seconds, (double)sample->p50_ns / 1e3,
                          (double)sample->p99_ns / 1e3, (double)sample->max_ns / 1e3);
        }
    }
}
