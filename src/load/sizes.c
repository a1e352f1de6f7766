/* SPDX-License-Identifier: Apache-2.0 */
#include "load/sizes.h"

#include <string.h>

#include "base/assert.h"

enum {
    PART_BYTES = 64,
    WEIGHT_MAX = 1000000,
};

/* Add "BYTES" or "FIRST..LAST", with an optional ":WEIGHT", to @sizes. Modifies @text. */
static enum pyr_err part_parse(char *text,
                               struct parse_range range,
                               struct load_sizes *sizes,
                               struct pyr_error *reterr)
{
    const struct parse_range weights = {1, WEIGHT_MAX};
    int64_t weight = 1;
    char *colon = strchr(text, ':');
    ASSERT(sizes->count < LOAD_SIZES_MAX);
    if (colon) {
        *colon = '\0';
        TRY(parse_number(colon + 1, weights, &weight, reterr));
    }
    struct parse_range bytes = range;
    char *dots = strstr(text, "..");
    if (dots) {
        *dots = '\0';
    }
    TRY(parse_bytes(text, range, &bytes.min, reterr));
    TRY(parse_bytes(dots ? dots + 2 : text, bytes, &bytes.max, reterr));
    uint64_t before = sizes->count > 0 ? sizes->parts[sizes->count - 1].weight_end : 0;
    sizes->parts[sizes->count].bytes = bytes;
    sizes->parts[sizes->count].weight_end = before + (uint64_t)weight;
    sizes->count++;
    sizes->bytes_max = MAX(bytes.max, sizes->bytes_max);
    return PYR_OK;
}

enum pyr_err load_sizes_parse(const char *text,
                              struct parse_range range,
                              struct load_sizes *ret_sizes,
                              struct pyr_error *reterr)
{
    struct load_sizes sizes = {.count = 0};

    for (const char *at = text; at; at = strchr(at, ',')) {
        char part[PART_BYTES];
        at += *at == ',' ? 1 : 0;
        size_t bytes = strcspn(at, ",");
        if (bytes >= sizeof part || sizes.count == LOAD_SIZES_MAX) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "size list '%s' has more than %d entries, or an entry that is too long",
                           text, LOAD_SIZES_MAX);
        }
        memcpy(part, at, bytes);
        part[bytes] = '\0';
        TRY(part_parse(part, range, &sizes, reterr));
    }
    *ret_sizes = sizes;
    return PYR_OK;
}

int64_t load_sizes_sample(const struct load_sizes *sizes, struct prng *prng)
{
    ASSERT(sizes->count > 0);

    /* A fixed size, the usual case, needs no random number. */
    uint32_t part = 0;
    if (sizes->count > 1) {
        uint64_t drawn = prng_below(prng, sizes->parts[sizes->count - 1].weight_end);
        while (drawn >= sizes->parts[part].weight_end) {
            part++;
        }
    }
    struct parse_range bytes = sizes->parts[part].bytes;
    int64_t drawn = bytes.min == bytes.max ? bytes.min : prng_between(prng, bytes.min, bytes.max);
    ASSERT(drawn >= bytes.min); /* SIZ-1 */
    ASSERT(drawn <= bytes.max); /* SIZ-1 */
    return drawn;
}
