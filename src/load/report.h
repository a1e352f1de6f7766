/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints the results of a run as text, JSON or CSV.
 *
 * The JSON format is stable: "format" is 1, and fields are only added. Times are in nanoseconds if
 * the name ends in _ns, and otherwise in seconds. See docs/reference/load-results.md.
 */
#pragma once

#include <stdio.h>

#include "load/kv_workload.h"
#include "load/soak.h"

/* The contents of a report. NULL parts are omitted. */
struct load_report {
    const struct load_options *options;
    const struct load_result *result; /* NULL if no load was generated. */
    const struct load_stats *stats;
    const struct kv_result *table;
    const struct pyr_recovery *recovery;
    const struct verify_report *verify;
    const struct soak *soak;
};

/** Print @report as text, or as JSON with --json. */
void report_print(const struct load_report *report);

/** Print @report to @out as one JSON object on one line. */
void report_json(const struct load_report *report, FILE *out);

/** Print @report to @out as CSV: a header, then for each second one row per role (writers,
 * readers, or the threads of a table workload). */
void report_csv(const struct load_report *report, FILE *out);

/** Print the throughput and latency lines for the writers or the readers. */
void report_tally(const struct load_totals *tally);

/** Print a bar chart of the throughput over time, in @unit per second. */
void report_over_time(const struct load_totals *tally, const char *unit);

/** Print what a recovery found. */
void report_recovery(const struct pyr_recovery *recovery);

/** Print what a verification found. */
void report_verify(const struct verify_report *verify);

/** Print the place, the policy and the acknowledgement guarantee of the target. */
void report_target(const struct load_options *options, const struct target_description *words);

/** Print a description of the workload and its target. */
void report_workload(const struct load_options *options, const struct target_description *words);
