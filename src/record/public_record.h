/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates the public struct pyr_record, and converts it to and from the internal record types.
 *
 * The embedded log and the cluster client share this code, so they apply the same checks and report
 * the same errors. All functions are pure.
 */
#pragma once

#include "base/limits.h"
#include "record/builder.h"
#include "record/iterator.h"

/* The maximum batch size, and an explanation of it for error messages. */
struct public_record_limit {
    size_t bytes_max;
    const char *reason;
};

/**
 * Validate @count records from the application, and store in @ret_bytes an upper bound of the size
 * of a batch that contains them.
 *
 * Returns PYR_ERR_INVALID if there are no records or one is malformed, and PYR_ERR_TOO_LARGE if a
 * record has too many headers or the batch would exceed @limit.
 */
enum pyr_err public_record_check(const struct pyr_record *records,
                                 size_t count,
                                 const struct public_record_limit *limit,
                                 size_t *ret_bytes,
                                 struct pyr_error *reterr);

/** Add the validated @record to @builder, like builder_add. A timestamp of 0 is replaced by
 * @now_ms. */
enum pyr_err public_record_add(struct builder *builder,
                               const struct pyr_record *record,
                               int64_t now_ms,
                               struct pyr_error *reterr);

/** Convert @view to a struct pyr_record, without copying its data. At most @headers_max
 * headers are stored in @headers, which must be large enough and must outlive the result. */
struct pyr_record public_record_from_view(const struct record_view *view,
                                          struct pyr_header *headers,
                                          size_t headers_max);
