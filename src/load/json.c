/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The JSON and CSV reports. Add fields but never rename one, and document each in
 * docs/reference/load-results.md.
 */
#include "cli/common/json.h"

#include <inttypes.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "admin/format.h"
#include "load/report.h"

/* From one point of the latency percentile plot to the next, the fraction of slower requests
 * shrinks by this factor, 10^-0.1. That gives ten points from p90 to p99, ten more to p99.9,
 * etc. */
#define CURVE_STEP 0.7943282347242815

/* Print [percentile, latency] pairs for the latency plot. The points get denser toward the tail. */
static void print_curve(FILE *out, const struct histogram *latency)
{
    double tail = 1;
    for (int step = 0; tail * (double)latency->count >= 1; step++) {
        double percent = 100 * (1 - tail);
        (void)fprintf(out, "%s[%.6g,%" PRIu64 "]", step > 0 ? "," : "", percent,
                      histogram_percentile(latency, percent));
        tail *= CURVE_STEP;
    }
}

static void print_latency(FILE *out, const struct histogram *latency)
{
    static const struct {
        const char *name;
        double percent;
    } rows[] = {
        {"p50", 50}, {"p90", 90}, {"p99", 99}, {"p99.9", 99.9}, {"p99.99", 99.99},
    };

    (void)fprintf(out, "\"latency_ns\":{\"count\":%" PRIu64 ",\"min\":%" PRIu64 ",\"mean\":%.0f",
                  latency->count, latency->min, histogram_mean(latency));
    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        (void)fprintf(out, ",\"%s\":%" PRIu64, rows[index].name,
                      histogram_percentile(latency, rows[index].percent));
    }
    (void)fprintf(out, ",\"max\":%" PRIu64 ",\"curve\":[", latency->max);
    print_curve(out, latency);
    (void)fprintf(out, "]}");
}

static void print_tally(FILE *out, const char *name, const struct load_totals *tally)
{
    double seconds = tally_seconds(tally);

    (void)fprintf(out,
                  ",\"%s\":{\"seconds\":%.6f,\"operations\":%" PRIu64 ",\"records\":%" PRIu64
                  ",\"bytes\":%" PRIu64 ",\"records_per_second\":%.1f,\"bytes_per_second\":%.1f,",
                  name, seconds, tally->latency.count, tally->records, tally->bytes,
                  seconds > 0 ? (double)tally->records / seconds : 0,
                  seconds > 0 ? (double)tally->bytes / seconds : 0);
    print_latency(out, &tally->latency);
    (void)fprintf(out, ",\"over_time\":[");
    for (uint64_t index = 0; index < tally_sample_count(tally); index++) {
        const struct load_sample *sample = tally_sample(tally, index);
        (void)fprintf(out,
                      "%s{\"end_ns\":%" PRIu64 ",\"duration_ns\":%" PRIu64 ",\"records\":%" PRIu64
                      ",\"bytes\":%" PRIu64 ",\"p50_ns\":%" PRIu64 ",\"p99_ns\":%" PRIu64
                      ",\"max_ns\":%" PRIu64 "}",
                      index > 0 ? "," : "", sample->end_ns, sample->duration_ns, sample->records,
                      sample->bytes, sample->p50_ns, sample->p99_ns, sample->max_ns);
    }
    (void)fprintf(out, "]}");
}

static void print_field(FILE *out, const char *name, const char *value)
{
    (void)fprintf(out, ",\"%s\":", name);
    json_string_to(out, bytes_of_text(value));
}

static void print_options(FILE *out, const struct load_options *options)
{
    static const char *const acks[] = {"all", "leader", "none"};
    static const char *const levels[] = {"leader", "local", "quorum"};

    (void)fprintf(out, ",\"options\":{\"mode\":\"%s\"", load_mode_name(options));
    print_field(out, "size", options->sizes_text);
    print_field(out, "topic", options->topic);
    (void)fprintf(out,
                  ",\"record_bytes\":%" PRId64 ",\"batch\":%" PRId64 ",\"threads\":%" PRId64
                  ",\"readers\":%" PRId64 ",\"async\":%" PRId64 ",\"rate\":%" PRId64
                  ",\"partitions\":%" PRId64 ",\"keys\":%" PRId64 ",\"warmup_ns\":%" PRId64
                  ",\"duration_ns\":%" PRId64 ",\"count\":%" PRId64 ",\"order\":\"%s\"",
                  options->record_bytes, options->batch, options->threads, options->readers,
                  options->async_max, options->rate, options->partitions, options->keys,
                  options->warmup_ns, options->duration_ns, options->count,
                  options->order == LOAD_ORDER_RANDOM ? "random" : "sequential");
    if (options->cluster) {
        print_field(out, "cluster", options->cluster);
        (void)fprintf(out, ",\"acks\":\"%s\",\"level\":\"%s\"", acks[options->acks],
                      levels[options->level]);
    }
    (void)fprintf(out, ",\"compression\":\"%s\"}",
                  options->compression == PYR_COMPRESSION_LZ4 ? "lz4" : "none");
}

/* Print the start time, command line and machine of the run. */
static void print_environment(FILE *out, const struct load_report *report)
{
    struct utsname system = {.sysname = "unknown"};
    const struct load_options *options = report->options;
    const struct load_stats *stats = report->stats;
    (void)uname(&system);

    print_field(out, "started", format_time(stats->started_ms).text);
    (void)fprintf(out, ",\"command\":[");
    for (int index = 0; index < options->word_count; index++) {
        (void)fputs(index > 0 ? "," : "", out);
        json_string_to(out, bytes_of_text(options->words[index]));
    }
    (void)fprintf(out, "],\"machine\":{\"processors\":%ld,\"memory_bytes\":%" PRId64,
                  sysconf(_SC_NPROCESSORS_ONLN),
                  (int64_t)sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
    print_field(out, "system", system.sysname);
    print_field(out, "release", system.release);
    (void)fprintf(out, "}");
    print_field(out, "files", stats->description.place);
    print_field(out, "sync", stats->description.sync);
    if (load_writer_count(options) > 0) {
        print_field(out, "acknowledged", stats->description.acknowledged);
    }
}

static void print_recovery(FILE *out, const struct pyr_recovery *recovery)
{
    (void)fprintf(
        out,
        ",\"recovery\":{\"was_clean\":%s,\"duration_us\":%" PRIu64 ",\"partitions\":%" PRIu32
        ",\"segments\":%" PRIu64 ",\"batches\":%" PRIu64 ",\"records\":%" PRIu64
        ",\"bytes_scanned\":%" PRIu64 ",\"bytes_truncated\":%" PRIu64
        ",\"indexes_rebuilt\":%" PRIu64 ",\"quarantined\":%" PRIu64,
        recovery->was_clean ? "true" : "false", recovery->duration_us, recovery->partitions,
        recovery->segments, recovery->batches, recovery->records, recovery->bytes_scanned,
        recovery->bytes_truncated, recovery->indexes_rebuilt, recovery->quarantined);
    print_field(out, "truncate_reason", recovery->truncate_reason);
    (void)fprintf(out, "}");
}

static void print_verify(FILE *out, const struct verify_report *verify)
{
    (void)fprintf(out,
                  ",\"verify\":{\"passed\":%s,\"interrupted\":%s,\"records\":%" PRIu64
                  ",\"bytes\":%" PRIu64 ",\"streams\":%" PRIu64 ",\"acked\":%" PRIu64
                  ",\"beyond\":%" PRIu64 ",\"others\":%" PRIu64 ",\"missing\":%" PRIu64
                  ",\"gaps\":%" PRIu64 ",\"repeated\":%" PRIu64 ",\"misplaced\":%" PRIu64
                  ",\"damaged\":%" PRIu64 ",\"foreign\":%" PRIu64 ",\"duration_ns\":%" PRIu64,
                  verify_has_passed(verify) ? "true" : "false", verify->signal ? "true" : "false",
                  verify->records, verify->bytes, verify->streams, verify->acked, verify->beyond,
                  verify->others, verify->missing, verify->gaps, verify->repeated,
                  verify->misplaced, verify->damaged, verify->foreign, verify->duration_ns);
    print_field(out, "first_problem", verify->first_problem);
    (void)fprintf(out, ",\"expired\":%" PRIu64 "}", verify->expired);
}

static void print_soak(FILE *out, const struct soak *soak)
{
    (void)fprintf(out, ",\"soak\":{\"verdict\":\"%s\",\"trends\":[", soak_verdict(soak));
    for (size_t index = 0; index < soak->trend_count; index++) {
        const struct soak_trend *trend = &soak->trends[index];
        (void)fprintf(out,
                      "%s{\"name\":\"%s\",\"unit\":\"%s\",\"early\":%" PRIu64 ",\"late\":%" PRIu64
                      ",\"failed\":%s}",
                      index > 0 ? "," : "", trend->name, trend->is_memory ? "bytes" : "ns",
                      trend->early, trend->late, trend->has_failed ? "true" : "false");
    }
    (void)fprintf(out, "]}");
}

void report_json(const struct load_report *report, FILE *out)
{
    const struct load_result *result = report->result;

    (void)fprintf(out, "{\"program\":\"pyralog-load\",\"format\":1");
    print_field(out, "version", pyr_version());
    print_options(out, report->options);
    if (result) {
        print_environment(out, report);
        (void)fprintf(out, ",\"interrupted\":%s,\"unacknowledged\":%lld",
                      result->was_interrupted ? "true" : "false",
                      atomic_load(&report->stats->unacknowledged));
        if (load_writer_count(report->options) > 0) {
            print_tally(out, "append", &result->tallies[LANE_ROLE_WRITER]);
        }
        if (load_reader_count(report->options) > 0) {
            print_tally(out, "read", &result->tallies[LANE_ROLE_READER]);
        }
    }
    if (report->recovery) {
        print_recovery(out, report->recovery);
    }
    if (report->verify) {
        print_verify(out, report->verify);
    }
    if (report->soak) {
        print_soak(out, report->soak);
    }
    (void)fprintf(out, "}\n");
}

/* -- CSV -- */

void report_csv(const struct load_report *report, FILE *out)
{
    static const char *const names[] = {[LANE_ROLE_WRITER] = "append", [LANE_ROLE_READER] = "read"};

    (void)fprintf(out, "role,end_s,duration_s,records,bytes,records_per_second,bytes_per_second,"
                       "p50_us,p99_us,max_us\n");
    for (int role = 0; role < LANE_ROLE_COUNT; role++) {
        const struct load_totals *tally = &report->result->tallies[role];
        for (uint64_t index = 0; index < tally_sample_count(tally); index++) {
            const struct load_sample *sample = tally_sample(tally, index);
            double seconds = (double)sample->duration_ns / 1e9;
            (void)fprintf(out, "%s,%.3f,%.3f,%" PRIu64 ",%" PRIu64 ",%.1f,%.1f,%.3f,%.3f,%.3f\n",
                          names[role], (double)sample->end_ns / 1e9, seconds, sample->records,
                          sample->bytes, (double)sample->records / seconds,
                          (double)sample->bytes / seconds, (double)sample->p50_ns / 1e3,
                          (double)sample->p99_ns / 1e3, (double)sample->max_ns / 1e3);
        }
    }
}
