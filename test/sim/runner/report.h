/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The final output of pyralog-sim: the verdict line and the Markdown report.
 *
 * The verdict is the last line of output, and scripts may parse it:
 *
 *     2000 seeds, 1987 counted, no violation
 *     2 of 2000 seeds violated: 4711, 4720
 *     interrupted: 812 of 2000 seeds, 806 counted, no violation
 */
#pragma once

#include "base/strbuf.h"
#include "sim/runner/totals.h"

struct sim_report {
    const struct sim_tally *tally;
    const char *build;     /* From sim_put_build_id. */
    const char *overrides; /* From sim_set_put_overrides. */
    uint64_t seed_first;
    uint64_t seed_last;
    size_t jobs;
    bool is_timed; /* The run had a time limit, so it was not expected to complete the range. */
    bool was_interrupted;
};

/** Append the verdict line to @text. */
void sim_report_put_verdict(struct strbuf *text, const struct sim_report *report);

/** Return the exit status for @report. */
int sim_report_status(const struct sim_report *report);

/** Print a short summary of the totals. */
void sim_report_print(const struct sim_report *report, FILE *out);

/** Write the Markdown report to @path. */
enum pyr_err sim_report_write(const struct sim_report *report,
                              const char *path,
                              struct pyr_error *reterr);
