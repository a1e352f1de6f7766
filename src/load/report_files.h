/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes results to report files and compares them with saved results.
 *
 * The HTML report is report.html, which is embedded in the program. The results are inserted as
 * JSON and drawn by an inline script, so the file is self-contained.
 */
#pragma once

#include "load/report.h"

/* The exit status when performance is worse than the baseline by more than the allowed percentage
 * (--fail-over=PERCENT). */
enum { RESULTS_STATUS_REGRESSED = 4 };

/** Check that the --report files can be written and the --baseline file can be read, before a run
 * that may take hours. */
enum pyr_err results_prepare(const struct load_options *options, struct pyr_error *reterr);

/** Write @report to the files of --report. */
enum pyr_err results_write(const struct load_report *report, struct pyr_error *reterr);

/** Compare @report with --baseline and print the result, unless stdout is used for JSON. Set
 * *@ret_status to 0 or RESULTS_STATUS_REGRESSED. */
enum pyr_err results_check_baseline(const struct load_report *report,
                                    int *ret_status,
                                    struct pyr_error *reterr);

/** Compare the two results in options->compared. If there is only one, just write its report. */
enum pyr_err results_compare(struct cli_session *session, struct pyr_error *reterr);
