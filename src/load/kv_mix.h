/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Operation mixes and key distributions for table workloads.
 *
 * The mixes are YCSB's workloads A to F, plus "mixed". Keys are numbered from 0 and scrambled by a
 * bijection, so that hot keys are not adjacent in key order. Each thread has its own struct
 * load_generator.
 *
 * References: B. Cooper et al., "Benchmarking cloud serving systems with YCSB", 2010; J. Gray et
 * al., "Quickly generating billion-record synthetic databases", 1994.
 */
#pragma once

#include "base/prng.h"

enum load_op {
    LOAD_OP_GET,
    LOAD_OP_PUT,    /* Overwrite an existing key. */
    LOAD_OP_INSERT, /* Add a new key. */
    LOAD_OP_SCAN,   /* Up to LOAD_SCAN_MAX keys. */
    LOAD_OP_MODIFY, /* A read-modify-write transaction. */
    LOAD_OP_COUNT,
};

/* The key distribution. */
enum load_skew : int64_t {
    LOAD_SKEW_ZIPF, /* The key of rank n is chosen with weight 1/n^0.99. */
    LOAD_SKEW_UNIFORM,
    LOAD_SKEW_COUNT,
};

enum { LOAD_SCAN_MAX = 100, LOAD_KEY_BYTES = 16 };

struct load_mix {
    const char *name;
    uint8_t percent[LOAD_OP_COUNT]; /* Sums to 100. */
    bool is_latest;                 /* The newest keys are accessed most often. */
};

/* One thread's generator of operations and keys. */
struct load_generator {
    const struct load_mix *mix;
    struct prng prng;
    enum load_skew skew;
    uint64_t keys; /* The initial number of keys. */
    double zeta;   /* The sum of all Zipf weights. */
    double eta;    /* The constant eta of the Zipf generator by Gray et al. */
};

/** The names of the operations and of the key distributions. */
extern const char *const load_op_names[LOAD_OP_COUNT];
extern const char *const load_skew_names[LOAD_SKEW_COUNT];

/** The workloads for key-value tables, each with its percentages of gets, puts and other
 * operations. An entry without a name ends the array. */
extern const struct load_mix load_mixes[];

/** Return a generator over @keys keys (at least 2). */
struct load_generator load_generator_of(const struct load_mix *mix,
                                        enum load_skew skew,
                                        uint64_t keys,
                                        uint64_t seed);

/** Return the next operation. */
enum load_op load_next_op(struct load_generator *generator);

/** Return the number of the next key to use, given that the table now has @keys keys. */
uint64_t load_next_key(struct load_generator *generator, uint64_t keys);

/** Write the key of @number to @out. */
void load_key_put(uint64_t number, char out[LOAD_KEY_BYTES]);
