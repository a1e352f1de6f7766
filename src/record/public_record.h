/* SPDX-License-Identifier: Apache-2.0 */
/*
 * record/public_record - records as programs give and get them: struct pyr_record, and ours.
 *
 * Part of the path:  program -> [given] -> builder;   walk -> [given] -> program
 *
 * The log inside a program and the client of a cluster take the same struct, refuse the same
 * mistakes with the same words, and hand out the same views.
 *
 * Threads: pure functions.   Memory: views lie where the record lies.
 */
#ifndef RECORD_PUBLIC_RECORD_H
#define RECORD_PUBLIC_RECORD_H

#include "base/limits.h"
#include "record/builder.h"
#include "record/iterator.h"

/* How large a batch may be, and what says so, for people. */
struct given_limit {
    size_t bytes_max;
    const char *reason;
};

/**
 * Check @count records that a program gave, and tell in @ret_bytes how large a batch of them can
 * become, its header included.
 *
 * PYR_ERR_INVALID: there is none, or one that could not be stored as it is.
 * PYR_ERR_TOO_LARGE: one has too many headers, or the batch would be above @limit.
 */
MUST_CHECK enum pyr_err given_check(const struct pyr_record *records,
                                    size_t count,
                                    const struct given_limit *limit,
                                    size_t *ret_bytes,
                                    struct pyr_error *reterr);

/** Add @record, which was checked, with its headers; one without a time gets @now_ms. As
 * builder_add. */
MUST_CHECK enum pyr_err given_add(struct builder *builder,
                                  const struct pyr_record *record,
                                  int64_t now_ms,
                                  struct pyr_error *reterr);

/** Return @view as programs see it. @headers has room for @view's, or for RECORD_HEADERS_MAX, which
 * is the most that is shown; it is kept as long as the result is used. */
struct pyr_record given_view(const struct record_view *view, struct pyr_header *headers);

#endif /* RECORD_PUBLIC_RECORD_H */
