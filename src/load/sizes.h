/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Distributions of record sizes, as given with --size:
 *
 *     100B                     every value has 100 bytes
 *     100B..4KiB               uniform between 100 and 4096 bytes
 *     100B:90,1KiB..64KiB:10   90% have 100 bytes, and 10% are uniform in the range
 *
 * Invariants:
 *   SIZ-1  A generated size lies within one of the given parts.
 */
#pragma once

#include "base/parse.h"
#include "base/prng.h"

/* Maximum number of comma-separated sizes or ranges in the --size option. */
enum { LOAD_SIZES_MAX = 8 };

struct load_sizes {
    struct {
        struct parse_range bytes;
        uint64_t weight_end; /* The cumulative weight. */
    } parts[LOAD_SIZES_MAX];

    uint32_t count;
    int64_t bytes_max; /* The largest possible size. */
};

/** Parse @text. Return PYR_ERR_INVALID if it is malformed or has a size outside @range. */
enum pyr_err load_sizes_parse(const char *text,
                              struct parse_range range,
                              struct load_sizes *ret_sizes,
                              struct pyr_error *reterr);

/** Return a random record size. */
int64_t load_sizes_sample(const struct load_sizes *sizes, struct prng *prng);
