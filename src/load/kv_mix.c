/* SPDX-License-Identifier: Apache-2.0 */
#include "load/kv_mix.h"

#include <math.h>

#include "base/assert.h"

#define THETA 0.99

/* Beyond this many keys, the Zipf distribution's normalizing sum is approximated by an integral. */
enum { SUMMED_MAX = 10000 };

const char *const load_op_names[LOAD_OP_COUNT] = {"get", "put", "insert", "scan", "change"};
const char *const load_skew_names[LOAD_SKEW_COUNT] = {"zipf", "uniform"};

const struct load_mix load_mixes[] = {
    {"a", {50, 50, 0, 0, 0}, false}, /* Update heavy. */
    {"b", {95, 5, 0, 0, 0}, false},  /* Read mostly. */
    {"c", {100, 0, 0, 0, 0}, false}, /* Read only. */
    {"d", {95, 0, 5, 0, 0}, true},   /* Read latest. */
    {"e", {0, 0, 5, 95, 0}, false},  /* Short ranges. */
    {"f", {50, 0, 0, 0, 50}, false}, /* Read-modify-write. */
    {"mixed", {50, 25, 0, 25, 0}, false}, {nullptr, {0}, false},
};

/* Return the sum of 1/n^THETA for n from 1 to @count. */
static double zeta_of(uint64_t count)
{
    double sum = 0;
    uint64_t summed = MIN(count, SUMMED_MAX);
    for (uint64_t number = 1; number <= summed; number++) {
        sum += 1 / pow((double)number, THETA);
    }
    double from = (double)summed + 0.5;
    double to = (double)count + 0.5;
    return sum + (pow(to, 1 - THETA) - pow(from, 1 - THETA)) / (1 - THETA);
}

struct load_generator load_generator_of(const struct load_mix *mix,
                                        enum load_skew skew,
                                        uint64_t keys,
                                        uint64_t seed)
{
    ASSERT(keys >= 2);
    struct load_generator generator = {.mix = mix,
                                       .prng = prng_of(seed, 0),
                                       .skew = skew,
                                       .keys = keys};
    generator.zeta = zeta_of(keys);
    generator.eta = (1 - pow(2.0 / (double)keys, 1 - THETA)) / (1 - zeta_of(2) / generator.zeta);
    return generator;
}

enum load_op load_next_op(struct load_generator *generator)
{
    uint64_t left = prng_below(&generator->prng, 100);
    int op = 0;
    while (left >= generator->mix->percent[op]) {
        left -= generator->mix->percent[op++];
        ASSERT(op < LOAD_OP_COUNT);
    }
    return (enum load_op)op;
}

/* Pick a random key and return its popularity rank. With the Zipf distribution, rank 0 is the most
 * likely; with the uniform distribution, all ranks are equally likely. */
static uint64_t rank_of(struct load_generator *generator)
{
    if (generator->skew == LOAD_SKEW_UNIFORM) {
        return prng_below(&generator->prng, generator->keys);
    }
    double unit = prng_unit(&generator->prng);
    double part = unit * generator->zeta;
    if (part < 1) {
        return 0;
    }
    if (part < 1 + pow(0.5, THETA)) {
        return 1;
    }
    double rank =
        (double)generator->keys * pow(generator->eta * unit - generator->eta + 1, 1 / (1 - THETA));
    return rank < (double)generator->keys ? (uint64_t)rank : generator->keys - 1;
}

uint64_t load_next_key(struct load_generator *generator, uint64_t keys)
{
    ASSERT(keys >= generator->keys);
    uint64_t rank = rank_of(generator);
    return generator->mix->is_latest ? keys - 1 - rank : rank;
}

void load_key_put(uint64_t number, char out[LOAD_KEY_BYTES])
{
    static const char digits[] = "0123456789abcdef";
    /* An odd multiplier keeps keys distinct. */
    uint64_t scattered = (number + 1) * UINT64_C(0x9e3779b97f4a7c15);
    static_assert(LOAD_KEY_BYTES == 2 * sizeof scattered,
                  "a key is a 64-bit number in hexadecimal");
    for (int index = LOAD_KEY_BYTES - 1; index >= 0; index--) {
        out[index] = digits[scattered & 15];
        scattered >>= 4;
    }
}
