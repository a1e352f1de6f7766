/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares two saved results of pyralog-load: their figures, their options, and what regressed.
 *
 * The comparison uses only the JSON form, even for a run that has just ended, so files from older
 * versions remain comparable.
 *
 * Invariants:
 *   KPT-1  When two benchmark results are compared, only throughput, p50 latency and p99 latency
 *          can fail the comparison, because higher percentiles vary too much between runs.
 */
#pragma once

#include <stdio.h>

#include "base/err.h"

struct cJSON;

/* A parsed result. */
struct saved_result {
    const char *name; /* The file name, or a label. */
    char *text;
    struct cJSON *root;
};

/** Read the result file at @path, which must outlive the result. The caller must call
 * saved_result_free(). Return PYR_ERR_INVALID if the file is not a result of pyralog-load. */
enum pyr_err saved_result_read(const char *path,
                               struct saved_result *ret_result,
                               struct pyr_error *reterr);

/** Parse the JSON @text as a result called @name, and take ownership of @text. Otherwise like
 * saved_result_read(). */
enum pyr_err saved_result_parse(const char *name,
                                char *text,
                                struct saved_result *ret_result,
                                struct pyr_error *reterr);

/** Free the memory of @saved_result, which may be zeroed. */
void saved_result_free(struct saved_result *saved_result);

/** Return the records per second, or with @is_latency the inverse of p99, of the readers if there
 * are any and otherwise of the writers or the table. Return 0 if nothing was measured. */
double saved_result_score(const struct saved_result *result, bool is_latency);

/** Return PYR_ERR_INVALID unless @before and @now both measured appends, reads or a table. */
enum pyr_err saved_result_check_comparable(const struct saved_result *before,
                                           const struct saved_result *now,
                                           struct pyr_error *reterr);

/** Print the figures of @before and @now side by side, and the options that differ. */
void saved_result_compare(const struct saved_result *before,
                          const struct saved_result *now,
                          FILE *out);

/** Return how many figures in @now regressed by more than @worse_max percent, and list them in the
 * buffer @text. */
int saved_result_count_regressions(const struct saved_result *before,
                                   const struct saved_result *now,
                                   double worse_max,
                                   char *text,
                                   size_t text_bytes);
