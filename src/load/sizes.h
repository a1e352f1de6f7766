/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sizes - how large records are: all alike, or as they are in life.
 *
 *     100B                     each has 100 bytes
 *     100B..4KiB               any number of bytes from 100 to 4096, each as likely
 *     100B:90,1KiB..64KiB:10   of a hundred records ninety have 100 bytes, ten any of the rest
 *
 * Invariants:
 *   SIZ-1  A drawn number of bytes lies within one of the typed parts.
 *
 * Threads: plain values; each thread draws by its own generator.
 */
#ifndef LOAD_SIZES_H
#define LOAD_SIZES_H

#include "base/parse.h"
#include "base/prng.h"

/* Parts of one distribution. */
enum { LOAD_SIZES_MAX = 8 };

struct load_sizes {
    struct {
        struct parse_range bytes;
        uint64_t weight_end; /* The sum of the weights up to here. */
    } parts[LOAD_SIZES_MAX];

    uint32_t count;
    int64_t bytes_max; /* The largest that may be drawn. */
};

/** Read @text. PYR_ERR_INVALID: it is none of the above, or has a size outside of @range. */
MUST_CHECK enum pyr_err load_sizes_parse(const char *text,
                                         struct parse_range range,
                                         struct load_sizes *ret_sizes,
                                         struct pyr_error *reterr);

/** Draw the bytes of a record. */
int64_t load_sizes_draw(const struct load_sizes *sizes, struct prng *prng);

#endif /* LOAD_SIZES_H */
