/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The regular expressions with which KIP-848 consumers subscribe. Kafka specifies RE2's syntax,
 * which PCRE2 includes. PCRE2's DFA matcher reads a name once and never backtracks. The constructs
 * that would make it start a nested match are refused, as they are by RE2.
 */
#pragma once

#include "base/err.h"
#include "io/region.h"

struct topic_regex;

/** Compile the untrusted @pattern into @region. Fails with PYR_ERR_INVALID or PYR_ERR_NO_MEMORY. */
enum pyr_err topic_regex_compile(struct bytes pattern,
                                 struct region *region,
                                 struct topic_regex **ret_regex,
                                 struct pyr_error *reterr);

/** Find out whether @regex matches the whole of @name. Fails with PYR_ERR_INVALID if that takes
 * more than REGEX_STATES_MAX states. */
enum pyr_err topic_regex_match(struct topic_regex *regex,
                               struct bytes name,
                               bool *ret_matches,
                               struct pyr_error *reterr);
