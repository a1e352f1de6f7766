/* SPDX-License-Identifier: Apache-2.0 */
#include "load/report.h"

#include <inttypes.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/time_units.h"

enum {
    ROWS_MAX = 12, /* Rows of the throughput chart. */
    BAR_COLUMNS = 30,
};

/* Shorter samples are too noisy to chart. */
#define SAMPLE_NS_MIN 250000000

/* -- The workload -- */

void report_target(const struct load_options *options, const struct target_description *words)
{
    (void)printf("  %s %s\n", options->cluster ? "cluster   " : "storage   ", words->place);
    (void)printf("  policy     %s\n", words->policy);
    if (options->mode != LOAD_MODE_READ) {
        (void)printf("  acked      %s\n", words->acknowledged);
    }
}

void report_workload(const struct load_options *options, const struct target_description *words)
{
    uint64_t threads = (uint64_t)options->threads;
    if (options->mode == LOAD_MODE_READ) {
        (void)printf("read: %s, %s", plural(threads, "thread").text,
                     options->order == LOAD_ORDER_RANDOM ? "at random offsets" : "sequentially");
        if (options->batch > 1) {
            (void)printf(", measured in batches of %" PRId64 " records", options->batch);
        }
    } else {
        bool is_fixed =
            options->sizes.count == 1 && options->sizes.parts[0].bytes.min == options->record_bytes;
        (void)printf("append: %s, records of %s", plural(threads, "thread").text,
                     is_fixed ? format_bytes((uint64_t)options->record_bytes).text
                              : options->sizes_text);
        if (options->batch > 1) {
            (void)printf(", %" PRId64 " per append", options->batch);
        }
        if (options->async_max > 0) {
            (void)printf(", %" PRId64 " appends in flight per thread", options->async_max);
        }
    }
    if (options->partitions > 1) {
        (void)printf(", %s partitions", format_count((uint64_t)options->partitions).text);
    }
    if (options->rate > 0) {
        (void)printf(", target rate %s records/s", format_count((uint64_t)options->rate).text);
    }
    (void)printf("\n");
    report_target(options, words);
}

/* -- Results -- */

void report_tally(const struct load_totals *tally)
{
    double seconds = tally_seconds(tally);
    double rate = tally_rate(tally, tally->records);
    double bytes = tally_rate(tally, tally->bytes);
    const struct histogram *latency = &tally->latency;

    (void)printf("  throughput %s records/s, %s/s  (%s records in %.1f s)\n",
                 format_rate(rate).text, format_bytes((uint64_t)bytes).text,
                 format_count(tally->records).text, seconds);
    if (latency->count == 0) {
        return;
    }
    (void)printf("  latency    p50 %s, p90 %s, p99 %s, p99.9 %s, p99.99 %s, max %s\n",
                 format_duration(histogram_percentile(latency, 50)).text,
                 format_duration(histogram_percentile(latency, 90)).text,
                 format_duration(histogram_percentile(latency, 99)).text,
                 format_duration(histogram_percentile(latency, 99.9)).text,
                 format_duration(histogram_percentile(latency, 99.99)).text,
                 format_duration(latency->max).text);
}

/* Merge the samples from @first up to @end. */
static struct load_sample samples_join(const struct load_totals *tally,
                                       uint64_t first,
                                       uint64_t end)
{
    ASSERT(first < end);

    struct load_sample joined = {.end_ns = 0};
    for (uint64_t index = first; index < end; index++) {
        const struct load_sample *sample = &tally->samples[index];
        joined.end_ns = sample->end_ns;
        joined.duration_ns += sample->duration_ns;
        joined.records += sample->records;
        joined.max_ns = MAX(sample->max_ns, joined.max_ns);
    }
    return joined;
}

void report_over_time(const struct load_totals *tally, const char *unit)
{
    uint64_t count = tally->sample_count;
    if (count < 3) {
        return;
    }
    uint64_t step = (count + ROWS_MAX - 1) / ROWS_MAX;
    double best = 0;
    for (uint64_t first = 0; first < count; first += step) {
        struct load_sample row = samples_join(tally, first, MIN(first + step, count));
        double rate = (double)row.records / (double)row.duration_ns;
        if (row.duration_ns < SAMPLE_NS_MIN) {
            continue;
        }
        best = MAX(rate, best);
    }
    (void)printf("  over time\n");
    for (uint64_t first = 0; first < count; first += step) {
        struct load_sample row = samples_join(tally, first, MIN(first + step, count));
        double rate = (double)row.records / (double)row.duration_ns;
        if (row.duration_ns < SAMPLE_NS_MIN) {
            continue;
        }
        (void)printf("    %5.0f s  %12s %s/s  max %8s  %s\n", (double)row.end_ns / NS_PER_S,
                     format_rate(rate * NS_PER_S).text, unit, format_duration(row.max_ns).text,
                     format_bar(rate, best, BAR_COLUMNS).text);
    }
}

void report_recovery(const struct pyr_recovery *recovery)
{
    (void)printf("  %s; recovery took %s\n",
                 recovery->was_clean ? "the last shutdown was clean"
                                     : "the last shutdown was a crash",
                 format_duration(recovery->duration_us * 1000).text);
    (void)printf("  %s, %s; %s read: replayed %s in %s from the WAL\n",
                 plural(recovery->partitions, "log").text,
                 plural(recovery->segments, "segment").text,
                 format_bytes(recovery->bytes_scanned).text,
                 plural(recovery->records, "record").text, plural(recovery->batches, "batch").text);
    if (recovery->bytes_truncated > 0) {
        (void)printf("  truncated %s of torn writes; none of it was acknowledged\n",
                     format_bytes(recovery->bytes_truncated).text);
    }
    if (recovery->truncate_reason[0]) {
        (void)printf("  (%s)\n", recovery->truncate_reason);
    }
    if (recovery->indexes_rebuilt > 0) {
        (void)printf("  %s index%s rebuilt\n", format_count(recovery->indexes_rebuilt).text,
                     recovery->indexes_rebuilt == 1 ? " was" : "es were");
    }
    if (recovery->quarantined > 0) {
        (void)printf("  moved %s of unknown origin to quarantine/\n",
                     plural(recovery->quarantined, "file").text);
    }
}

static void verify_count(uint64_t count, const char *what)
{
    if (count > 0) {
        (void)printf("  %s %s\n", format_count(count).text, what);
    }
}

void report_verify(const struct verify_report *verify)
{
    (void)printf("  %s records, %s, read back in %s\n", format_count(verify->records).text,
                 format_bytes(verify->bytes).text, format_duration(verify->duration_ns).text);
    if (verify->signal) {
        (void)printf("  interrupted: the verification is incomplete\n");
        return;
    }
    if (verify_has_passed(verify)) {
        (void)printf("  %s acknowledged: none missing, repeated, out of order or changed\n",
                     format_count(verify->acked).text);
        verify_count(verify->expired, "of them were NOT CHECKED: retention deleted them first");
        verify_count(verify->beyond,
                     "more records are intact and in order, but the run ended before they were "
                     "acknowledged");
        verify_count(verify->others,
                     "records from other pyralog-load runs are intact and in order");
        return;
    }
    verify_count(verify->missing, "acknowledged records are MISSING");
    verify_count(verify->gaps, "gaps in a writer's sequence numbers");
    verify_count(verify->repeated, "records are repeated or out of order");
    verify_count(verify->misplaced, "records are not at their acknowledged offset");
    verify_count(verify->damaged, "records are corrupt");
    verify_count(verify->foreign, "records were not written by pyralog-load");
    (void)printf("  first problem: %s\n", verify->first_problem);
}

static void report_interrupted(const struct load_report *report)
{
    long long unanswered = atomic_load(&report->stats->unacknowledged);
    (void)printf("  interrupted");
    if (unanswered > 0) {
        (void)printf("; %s appends were not acknowledged", format_count((uint64_t)unanswered).text);
    }
    (void)printf("%s\n",
                 report->options->must_verify && !report->verify ? "; nothing was verified" : "");
}

static void report_soak(const struct soak *soak, const struct load_options *options)
{
    (void)printf("soak: %s", soak_verdict(soak));
    if (soak->trend_count == 0) {
        (void)printf("; memory growth and latency drift need a run of at least %s\n",
                     format_span((uint64_t)options->soak_after_ns / NS_PER_MS).text);
        return;
    }
    (void)printf("; medians of the second and the last quarter of the run\n");
    for (const struct soak_trend *trend = soak->trends; trend < soak->trends + soak->trend_count;
         trend++) {
        struct formatted (*show)(uint64_t) = trend->is_memory ? format_bytes : format_duration;
        const char *problem = trend->is_memory ? "  GROWTH" : "  DRIFT";
        if (trend->early == 0) {
            (void)printf("  %-18s too few samples\n", trend->name);
        } else {
            (void)printf("  %-18s %9s -> %9s  %+.1f%%%s\n", trend->name, show(trend->early).text,
                         show(trend->late).text,
                         100 * ((double)trend->late / (double)trend->early - 1),
                         trend->has_failed ? problem : "");
        }
    }
}

static void report_operation(const char *name,
                             const struct histogram *latency,
                             const struct load_totals *tally)
{
    (void)printf("  %-10s %12s %10s %10s %10s %10s\n", name,
                 format_rate(tally_rate(tally, latency->count)).text,
                 format_duration(histogram_percentile(latency, 50)).text,
                 format_duration(histogram_percentile(latency, 99)).text,
                 format_duration(histogram_percentile(latency, 99.9)).text,
                 format_duration(latency->max).text);
}

static void report_table(const struct load_report *report)
{
    const struct load_options *options = report->options;
    const struct load_totals *tally = &report->result->tallies[LANE_ROLE_WRITER];
    const struct kv_result *table = report->table;

    (void)printf("mix %s over %s keys, %s, %s: %s operations/s\n",
                 load_mixes[options->table - 1].name, format_count(table->keys).text,
                 load_skew_names[options->skew], plural((uint64_t)options->threads, "thread").text,
                 format_rate(tally_rate(tally, tally->records)).text);
    report_target(options, &report->stats->description);
    (void)printf("  %-10s %12s %10s %10s %10s %10s\n", "", "ops/s", "p50", "p99", "p99.9", "max");
    for (int op = 0; op < LOAD_OP_COUNT; op++) {
        if (table->latencies[op].count > 0) {
            report_operation(load_op_names[op], &table->latencies[op], tally);
        }
    }
    uint64_t lookups = table->stat.hits + table->stat.misses;
    if (lookups > 0) {
        (void)printf("  cache hit rate %.1f %%, with %s keys\n",
                     100 * (double)table->stat.hits / (double)lookups,
                     format_count(table->stat.keys).text);
    }
    report_over_time(tally, "operations");
}

static void report_log(const struct load_report *report)
{
    const struct load_options *options = report->options;
    const struct load_totals *writers = &report->result->tallies[LANE_ROLE_WRITER];
    const struct load_totals *readers = &report->result->tallies[LANE_ROLE_READER];
    bool is_read = options->mode == LOAD_MODE_READ;

    report_workload(options, &report->stats->description);
    report_tally(is_read ? readers : writers);
    report_over_time(is_read ? readers : writers, "records");
    if (options->mode == LOAD_MODE_MIXED) {
        (void)printf("read: %s; latency is from append to arrival\n",
                     plural((uint64_t)options->readers, "thread").text);
        report_tally(readers);
    }
}

void report_print(const struct load_report *report)
{
    const struct load_options *options = report->options;

    if (options->is_json) {
        report_json(report, stdout);
        return;
    }
    if (report->table) {
        report_table(report);
    } else if (report->result) {
        report_log(report);
    }
    if (report->result && report->result->was_interrupted) {
        report_interrupted(report);
    }
    if (report->recovery && !report->result) {
        (void)printf("recovery:\n");
        report_recovery(report->recovery);
    }
    if (report->verify) {
        (void)printf("verify:\n");
        report_verify(report->verify);
    }
    if (report->soak) {
        report_soak(report->soak, options);
    }
}
