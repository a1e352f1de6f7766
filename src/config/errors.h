/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bounded list of configuration errors.
 *
 * Parsing continues after an error where possible, so that the operator can fix everything at once.
 * Example:
 *
 *   node.json:4:14: storage.shards: found 70; allowed: a whole number from 0 to 64
 *
 * Invariants:
 *   CFG-3  Every error is counted; the first CONFIG_PROBLEMS_MAX are stored, each as a single line.
 *
 * Not thread-safe. The list is too large for the stack.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "base/strbuf.h"
#include "config/config_limits.h"

/* One error message, without a trailing period. */
struct config_problem {
    char message[CONFIG_PROBLEM_BYTES_MAX];
};

/* All errors found in one configuration. Zero-initialize before use. */
struct config_problems {
    size_t count; /* Total found, including those not stored. */
    struct config_problem list[CONFIG_PROBLEMS_MAX];
};

/** Add a copy of @message to the list, truncating it if necessary. */
void config_problem_add(struct config_problems *problems, const struct strbuf *message);

/** Return the number of messages stored in @problems. */
size_t config_problems_stored(const struct config_problems *problems);

/** Return PYR_OK if the list is empty. Otherwise return PYR_ERR_INVALID, with the first message and
 * the number of others in @reterr. */
enum pyr_err config_problems_result(const struct config_problems *problems,
                                    struct pyr_error *reterr);

/** Append user input @bytes (valid UTF-8) for display on one line: control characters become '?',
 * and anything past CONFIG_SHOWN_BYTES_MAX becomes "...". */
void config_put_sanitized(struct strbuf *text, struct bytes bytes);
