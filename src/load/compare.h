/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/compare - results that were kept, and one held against the other.
 *
 *     before.json --\
 *                    >-- the same figures side by side, what was run differently, what got worse
 *     after.json  --/
 *
 * Only the JSON is looked at, also for a load that has just ended: what can be compared is what was
 * kept, and files of older versions stay good.
 *
 * Invariants:
 *   KPT-1  Only throughput, p50 and p99 can fail a comparison: what few operations decide differs
 *          from run to run.
 *
 * Threads: the one that calls.   Memory: the heap.
 */
#ifndef LOAD_COMPARE_H
#define LOAD_COMPARE_H

#include <stdio.h>

#include "base/err.h"

struct cJSON;

/* One result. */
struct kept {
    const char *name; /* Of its file, or what stands for it. */
    char *text;
    struct cJSON *root;
};

/** Read the file at @path, whose name is kept. Gives: kept_free. PYR_ERR_INVALID: it is no result
 * of a load. */
MUST_CHECK enum pyr_err kept_read(const char *path,
                                  struct kept *ret_kept,
                                  struct pyr_error *reterr);

/** Take @text, the JSON of a result, which is called @name. Gives: kept_free. As kept_read. */
MUST_CHECK enum pyr_err kept_take(const char *name,
                                  char *text,
                                  struct kept *ret_kept,
                                  struct pyr_error *reterr);

/** Free what @kept holds; zeroed it is accepted. */
void kept_free(struct kept *kept);

/** Print the figures of @before and @now side by side, and what was run differently. */
void kept_compare(const struct kept *before, const struct kept *now, FILE *out);

/** Return how many figures are worse in @now by more than @worse_max percent, and name them in
 * @text, which has @text_bytes. */
int kept_worse(const struct kept *before,
               const struct kept *now,
               double worse_max,
               char *text,
               size_t text_bytes);

#endif /* LOAD_COMPARE_H */
