/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bench/contender - the same questions to each store of keys and values, ours and its rivals.
 *
 * Each contender is a program that tells how it opens, puts, gets and scans; the cases are here:
 * the same keys (16 bytes), values (100 bytes), order and clocks for all. bench/run starts the
 * programs in turns. The case "mix" has values of 100 B to 10 KB and two threads that get, put and
 * scan, "large values" some of 1 MiB whose bytes are all read.
 *
 * Keys are asked for all alike, or by "zipf": the n-th most wanted one 1/n^0.99 times as often as
 * the first. The draws are made before the clock runs.
 *
 * Reads are counted by the processor time of the reading thread, so that others on the machine are
 * not measured with it; writes by the clock, since other threads and the disk work for them.
 *
 * What would make a figure a lie: keys that are asked for in the order in which they were put (it
 * is a random one), a value that nobody looks at (its first byte is), a store that is still at work
 * with what was put (settle waits for it), keys that are not found (that ends the program).
 */
#ifndef BENCH_CONTENDER_H
#define BENCH_CONTENDER_H

#include <stdbool.h>

#include "bench.h"

#define CONTENDER_KEY_BYTES   ((size_t)16)
#define CONTENDER_VALUE_BYTES ((size_t)100)
#define CONTENDER_BATCH       64 /* Keys that are asked for at once. */

/* What a store is opened for. */
struct contender_plan {
    uint64_t keys;
    bool is_ordered;
    enum pyr_sync sync; /* Rivals know no `batch`: they sync under `always` alone. */
};

/* A store of keys and values. What it has not is NULL. */
struct contender {
    void *(*open)(const struct bench_options *options, struct contender_plan plan);
    void (*close)(void *store, const struct bench_options *options);
    void (*put)(void *store, const uint8_t *key, const uint8_t *value);
    void (*settle)(void *store); /* After the last put: wait for what still works on them. */
    void (*shut)(void *store);   /* Stop, and */
    void (*reopen)(void *store, const struct bench_options *options); /* start again. */
    uint64_t (*bytes)(void *store);                                   /* Of memory. */
    void *(*reader_open)(void *store);
    void (*reader_close)(void *reader);
    const uint8_t *(*get)(void *reader, const uint8_t *key); /* NULL: it is not there. */
    /* Return the sum of the first bytes of CONTENDER_BATCH values. */
    uint64_t (*get_batch)(void *reader, const uint8_t (*keys)[CONTENDER_KEY_BYTES]);
    uint64_t (*scan)(void *reader, bool is_back); /* All keys; return how many. */
    /* For many threads and values of any size: a put by itself; letting a reader see what is new;
     * up to @count keys from @key on, whose number is returned. */
    void (*put_alone)(void *store, const uint8_t *key, const uint8_t *value, size_t value_bytes);
    void (*refresh)(void *reader);
    uint64_t (*scan_some)(void *reader, const uint8_t *key, uint64_t count);
};

/** Run the cases that the command line asks for with @chosen, and return the exit status. */
int contender_main(int argument_count, char **arguments, const struct contender *chosen);

#endif /* BENCH_CONTENDER_H */
