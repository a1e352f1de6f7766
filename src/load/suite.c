/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog-load --suite: five ordinary runs, shown beside reference figures from other hardware.
 *
 * The reference does not say how many requests were in flight. Each workload takes the number that
 * its reference figures imply by Little's law: requests per second times p50.
 */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "load/progress.h"
#include "load/report.h"
#include "load/run.h"

#define REFERENCE_HARDWARE "AWS c5.2xlarge or equivalent"

/* A write workload ends early once it has appended this much, to limit the disk space. */
#define WRITTEN_BYTES_MAX (INT64_C(1) << 30)

struct suite_row {
    const char *title;
    const char *name;  /* In JSON and in the names of reports. */
    const char *topic; /* Follows the value of --topic. */
    enum load_mode mode;
    enum load_order order;
    int64_t batch;
    int64_t threads;

    struct {
        uint64_t records_per_second;
        uint64_t p50_us;
        uint64_t p99_us;
    } reference;
};

/* A node reads whole batches, so single records are read from the topic of single writes. */
/* clang-format off */
static const struct suite_row suite_rows[] = {
    {"write, single", "write-single", "single", LOAD_MODE_APPEND, LOAD_ORDER_SEQUENTIAL,
     1, 30, {100000, 300, 800}},
    {"write, batch 100", "write-100", "batches", LOAD_MODE_APPEND, LOAD_ORDER_SEQUENTIAL,
     100, 8, {1000000, 800, 1200}},
    {"write, batch 1000", "write-1000", "batches", LOAD_MODE_APPEND, LOAD_ORDER_SEQUENTIAL,
     LOAD_SUITE_BATCH_MAX, 10, {5000000, 2000, 5000}},
    {"read, single", "read-single", "single", LOAD_MODE_READ, LOAD_ORDER_RANDOM,
     1, 20, {200000, 100, 300}},
    {"read, sequential", "read-sequential", "batches", LOAD_MODE_READ, LOAD_ORDER_SEQUENTIAL,
     1000, 5, {10000000, 500, 1000}},
};

/* clang-format on */

static enum pyr_err measure_row(const struct load_options *given,
                                const struct suite_row *row,
                                int signal_fd,
                                struct load_summary *ret_summary,
                                struct pyr_error *reterr)
{
    struct load_options options = *given;
    char topic[2 * LOG_NAME_BYTES_MAX]; /* A name that is too long must stay so. */
    char (*reports)[PATH_MAX] = calloc(given->reports.count + 1, sizeof *reports);
    if (!reports) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the names of the reports");
    }
    (void)snprintf(topic, sizeof topic, "%s-%s", given->topic, row->topic);
    options.topic = topic;
    options.mode = row->mode;
    options.order = row->order;
    options.batch = row->batch;
    options.threads = row->threads;
    if (row->mode == LOAD_MODE_APPEND) {
        options.count = WRITTEN_BYTES_MAX / options.record_bytes;
    }
    for (size_t index = 0; index < given->reports.count; index++) {
        const char *path = given->reports.texts[index];
        const char *extension = strrchr(path, '.');
        (void)snprintf(reports[index], sizeof reports[index], "%.*s-%s%s", (int)(extension - path),
                       path, row->name, extension);
        options.reports.texts[index] = reports[index];
    }
    enum pyr_err err = load_measure(&options, signal_fd, ret_summary, reterr);
    free(reports);
    TRY_WRAP(err, reterr, "%s", row->name);
    return PYR_OK;
}

static void print_heading(const struct load_options *options, const struct load_summary *summary)
{
    (void)printf("suite: records of %s, up to %s for each workload\n", options->sizes_text,
                 format_duration((uint64_t)options->duration_ns).text);
    report_target(options, &summary->description);
    (void)printf("\n%-27s%-34s%s\n", "", "  MEASURED", "  REFERENCE");
    (void)printf("%-18s %7s %11s %9s %9s    %11s %7s %7s\n", "WORKLOAD", "THREADS", "RECORDS/S",
                 "P50", "P99", "RECORDS/S", "P50", "P99");
}

static void print_suite_row(const struct suite_row *row, const struct load_summary *summary)
{
    (void)printf("%-18s %7d %11s %9s %9s    %11s %4.1f ms %4.1f ms\n", row->title,
                 (int)row->threads, format_rate(summary->records_per_second).text,
                 format_duration(summary->p50_ns).text, format_duration(summary->p99_ns).text,
                 format_count(row->reference.records_per_second).text,
                 (double)row->reference.p50_us / 1000, (double)row->reference.p99_us / 1000);
    (void)fflush(stdout);
}

static void put_suite(struct json *json, const struct load_summary *summaries)
{
    json_put_text(json, "program", "pyralog-load");
    json_put_int(json, "format", 1);
    json_put_text(json, "version", pyr_version());
    json_put_text(json, "reference_hardware", REFERENCE_HARDWARE);
    json_begin_array(json, "suite");
    for (size_t index = 0; index < COUNT_OF(suite_rows); index++) {
        const struct suite_row *row = &suite_rows[index];
        json_begin_object(json, nullptr);
        json_put_text(json, "name", row->name);
        json_put_int(json, "batch", row->batch);
        json_put_int(json, "threads", row->threads);
        json_put_text(json, "policy", summaries[index].description.policy);
        json_put_double(json, "records_per_second", summaries[index].records_per_second, 3);
        json_put_uint(json, "p50_ns", summaries[index].p50_ns);
        json_put_uint(json, "p99_ns", summaries[index].p99_ns);
        json_begin_object(json, "reference");
        json_put_uint(json, "records_per_second", row->reference.records_per_second);
        json_put_uint(json, "p50_ns", row->reference.p50_us * 1000);
        json_put_uint(json, "p99_ns", row->reference.p99_us * 1000);
        json_end(json);
        json_end(json);
    }
    json_end(json);
}

enum pyr_err load_suite(struct cli_session *session, struct pyr_error *reterr)
{
    const struct load_options *options = session->options;
    struct load_summary summaries[COUNT_OF(suite_rows)] = {0};
    int signal_fd = watch_signals_block();

    for (size_t index = 0; index < COUNT_OF(suite_rows); index++) {
        const struct load_summary *summary = &summaries[index];
        TRY(measure_row(options, &suite_rows[index], signal_fd, &summaries[index], reterr));
        if (options->is_json) {
            continue;
        }
        if (index == 0) {
            print_heading(options, summary);
        }
        print_suite_row(&suite_rows[index], summary);
        if (strcmp(summary->description.policy, summaries[0].description.policy) != 0) {
            (void)printf("  with another policy: %s\n", summary->description.policy);
        }
    }
    if (options->is_json) {
        session->is_json = true;
        put_suite(cli_json(session), summaries);
        return PYR_OK;
    }
    (void)printf("\nLatency is per batch; a sequential read is a batch of 1,000 records.\n"
                 "The reference figures are for other hardware (" REFERENCE_HARDWARE "),\n"
                 "and name no record size, sync policy or quorum.\n"
                 "The records remain in the %s %s-single and %s-batches.\n",
                 options->cluster ? "topics" : "logs", options->topic, options->topic);
    return PYR_OK;
}
