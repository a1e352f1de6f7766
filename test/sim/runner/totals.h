/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The running totals of a sweep, and the set of completed seeds.
 *
 * Completed seeds are stored as ascending, non-adjacent ranges. Only seeds that are running
 * concurrently finish out of order, and a resumed sweep fills the gaps first, so there are only
 * ever a few ranges.
 *
 * Invariants:
 *   SMP-2  No seed is counted twice.
 *
 * Not thread-safe.
 */
#pragma once

#include "base/err.h"
#include "sim/cluster_fuzz/fuzz.h"
#include "sim/replica/sim.h"

enum {
    SIM_EVENT_BUCKETS = 40,
    SIM_VIOLATIONS_KEPT = 100, /* Further violations are only counted. */
};

/* The result of one seed, as sent by its worker process. */
struct sim_outcome {
    uint64_t seed;
    /* Of its faults and counters, a seed of the cluster simulator sets only the event count. */
    struct world_result result;
    bool is_cluster;
    struct fuzz_result cluster; /* Set if is_cluster. */
    uint64_t processor_ns;
    bool was_repeated;    /* The seed was run twice. */
    bool is_unrepeatable; /* The two runs differed. */
};

/* An inclusive range of seeds. */
struct sim_range {
    uint64_t first;
    uint64_t last;
};

/* A failing seed and its violation message. */
struct sim_violation {
    uint64_t seed;
    char text[WORLD_VIOLATION_BYTES];
};

struct sim_tally {
    struct sim_range *ranges; /* Completed seeds. */
    size_t range_count;
    size_t range_capacity;
    uint64_t done;
    uint64_t cluster_done; /* Of those, seeds of the cluster simulator. */
    uint64_t counted;      /* Seeds that were demanding enough to count. */
    uint64_t repeated;
    uint64_t violated;
    struct sim_violation *violations; /* The first SIM_VIOLATIONS_KEPT. */
    size_t violation_count;
    uint64_t processor_ns;
    uint64_t wall_ns; /* Including earlier, resumed runs. */
    uint64_t virtual_ns;
    uint64_t heal_ns_max;
    uint64_t counts[WORLD_COUNT_END];
    uint64_t faults[WORLD_FAULT_END];
    uint64_t cluster_counts[FUZZ_COUNT_END];
    uint64_t cluster_faults[FUZZ_FAULT_END];
    uint64_t events[SIM_EVENT_BUCKETS]; /* Seeds with 2^n to 2^(n+1) - 1 events. */
};

/** Initialize @tally as empty. */
void sim_tally_init(struct sim_tally *tally);

/** Free the memory owned by @tally. */
void sim_tally_deinit(struct sim_tally *tally);

/** Return whether @seed is done. */
bool sim_tally_has(const struct sim_tally *tally, uint64_t seed);

/** Return the first seed at or above @seed that is not done. */
uint64_t sim_tally_next(const struct sim_tally *tally, uint64_t seed);

/** Mark the seeds in @range as done. None of them may be done already. */
void sim_tally_mark(struct sim_tally *tally, struct sim_range range);

/** Store a violation, copying @text, unless the list is full. */
void sim_tally_violation(struct sim_tally *tally, uint64_t seed, const char *text);

/** Add @outcome to the totals. Its seed must not be done already. */
void sim_tally_add(struct sim_tally *tally, const struct sim_outcome *outcome);
