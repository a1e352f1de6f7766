/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/kv_mix - what is done to a table, and to which of its keys.
 *
 * The mixes are those of YCSB, which other stores are measured with, and one more. Keys are numbers
 * from 0 on, scattered over the order of the table by a bijection, so that those which are asked
 * for most do not lie side by side.
 *
 * Threads: each has its own struct load_draw; the rest is constant.
 * Reference: B. Cooper et al., "Benchmarking cloud serving systems with YCSB", 2010; J. Gray et
 * al., "Quickly generating billion-record synthetic databases", 1994, for the distribution.
 */
#ifndef LOAD_KV_MIX_H
#define LOAD_KV_MIX_H

#include "base/prng.h"

/* What can be done. */
enum load_act {
    LOAD_ACT_GET,
    LOAD_ACT_PUT,    /* Of a key that is there. */
    LOAD_ACT_INSERT, /* Of a new one. */
    LOAD_ACT_SCAN,   /* Up to LOAD_SCAN_MAX keys. */
    LOAD_ACT_CHANGE, /* A get and a put that depends on it, in a transaction. */
    LOAD_ACT_COUNT,
};

/* Which keys are asked for. */
enum load_skew {
    LOAD_SKEW_ZIPF,    /* The n-th most wanted one 1/n^0.99 times as often as the first. */
    LOAD_SKEW_UNIFORM, /* All alike. */
    LOAD_SKEW_COUNT,
};

enum { LOAD_SCAN_MAX = 100, LOAD_KEY_BYTES = 16 };

struct load_mix {
    const char *name;
    uint8_t percent[LOAD_ACT_COUNT]; /* 100 together. */
    bool is_latest;                  /* The newest keys are those which are wanted most. */
};

/* Draws of one thread. */
struct load_draw {
    const struct load_mix *mix;
    struct prng prng;
    enum load_skew skew;
    uint64_t keys; /* There were so many when the draws began. */
    double zeta;   /* What all are wanted together, */
    double eta;    /* and what follows from it. */
};

/** The mixes; the last has no name. */
extern const struct load_mix load_mixes[];

/** Return draws over @keys, at least 2, with @seed. */
struct load_draw load_draw_of(const struct load_mix *mix,
                              enum load_skew skew,
                              uint64_t keys,
                              uint64_t seed);

/** Return what is to be done next. */
enum load_act load_draw_act(struct load_draw *draw);

/** Return the number of a key, of @keys that are there by now. */
uint64_t load_draw_key(struct load_draw *draw, uint64_t keys);

/** Write the key of @number to @out. */
void load_key_put(uint64_t number, char out[LOAD_KEY_BYTES]);

#endif /* LOAD_KV_MIX_H */
