/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/report_files - where results go besides the screen: files, and comparisons with kept ones.
 *
 * The page is report.html, which is in the program; the results stand in it as JSON, and a
 * script of its own draws them. It needs nothing from elsewhere and can be sent to others as it is.
 *
 * Threads: the one that calls.
 */
#ifndef LOAD_REPORT_FILES_H
#define LOAD_REPORT_FILES_H

#include "load/report.h"

/* The exit status when --fail-over is exceeded. */
enum { RESULTS_STATUS_WORSE = 4 };

/* The page, as the build put it into the program. */
extern const size_t load_bytes;
extern const unsigned char load_page[];

/** See whether the files of --report can be written and that of --baseline be read, before a load
 * that may take hours. */
MUST_CHECK enum pyr_err results_prepare(const struct load_options *options,
                                        struct pyr_error *reterr);

/** Write @report to the files of --report. */
MUST_CHECK enum pyr_err results_write(const struct load_report *report, struct pyr_error *reterr);

/** Hold @report against --baseline: print the comparison, unless stdout is for JSON, and what got
 * worse; *@ret_status is 0 or RESULTS_STATUS_WORSE. */
MUST_CHECK enum pyr_err results_judge(const struct load_report *report,
                                      int *ret_status,
                                      struct pyr_error *reterr);

/** Compare the two results that --compare names, and return the exit status. */
int results_compare(const struct load_options *options);

#endif /* LOAD_REPORT_FILES_H */
