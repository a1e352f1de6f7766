/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/report - what a load came to: text for people, one JSON object for programs.
 *
 * The JSON is a contract: "format" is 1, fields are only ever added, times are in nanoseconds
 * (names end in _ns) or seconds, amounts in bytes. pyralog-load(1) lists them.
 *
 * Threads: the one that calls; prints to stdout.
 */
#ifndef LOAD_REPORT_H
#define LOAD_REPORT_H

#include <stdio.h>

#include "load/stats.h"
#include "load/verify.h"

/* All that can be reported; NULL is left out. */
struct load_report {
    const struct load_options *options;
    const struct load_result *result; /* NULL: nothing was loaded. */
    const struct load_board *board;   /* Of that. */
    const struct pyr_recovery *recovery;
    const struct verify_report *verify;
};

/** Print @report for people. */
void report_text(const struct load_report *report);

/** Print @report to @out as one JSON object on one line. */
void report_json(const struct load_report *report, FILE *out);

/** Print @report to @out as CSV: a line of names, then one a second and role. */
void report_csv(const struct load_report *report, FILE *out);

/** Print one role's line of rate and one of latency, each after @indent. */
void report_tally(const struct load_tally *tally, const char *indent);

/** Print the throughput of each second, or of equal runs of seconds. */
void report_over_time(const struct load_tally *tally, const char *indent);

/** Print what a recovery found, after @indent. */
void report_recovery(const struct pyr_recovery *recovery, const char *indent);

/** Print what a verification found, after @indent. */
void report_verify(const struct verify_report *verify, const char *indent);

/** Print what is appended, or read, and how. */
void report_work(const struct load_options *options, const struct target_words *words);

#endif /* LOAD_REPORT_H */
