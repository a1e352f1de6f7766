/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Profiles of the memory, locks, file I/O and caches of one node or store, made from io/usage.h.
 *
 * A profile covers either the time since startup, or the difference between two readings of the
 * counters. Nothing is ever reset, so any number of profiles can run at the same time.
 */
#pragma once

#include "base/err.h"
#include "io/io.h"
#include "pyralog/profile.h"

#define PROFILE_SECONDS_MAX 3600

struct profile_request {
    struct io *io;
    enum pyr_profile_kind kind;
    enum pyr_profile_format format;
    bool is_flame_graph;  /* For locks as SVG: draw the waiting stacks instead of the heat map. */
    uint64_t duration_ms; /* 0 covers the time since startup. */
    bool (*sleep)(void *ctx, uint32_t ms); /* Returns false to cancel the profile. */
    void *ctx;
    FILE *out;
    /* Measures the process's resident memory. NULL if @io has no budget to report. */
    uint64_t (*anonymous_bytes)(void);
};

/** Sample the stacks that allocate memory or wait for locks, until @io is destroyed. Does nothing
 * if they are already sampled. */
enum pyr_err profile_sample_stacks(struct io *io, struct pyr_error *reterr);

/** Wait for the duration of @request, and write the profile. */
enum pyr_err profile_resources(const struct profile_request *request, struct pyr_error *reterr);

/* -- Between the files of this module -- */

struct json;
struct usage;

/** Write the budget and its largest accounts into the open object of @json. */
void profile_put_budget(const struct profile_request *request, struct json *json);

/** Print the same as text. */
void profile_print_budget(const struct profile_request *request);

/** Write the waits between the readings @before and @after as an SVG heat map. */
void profile_write_heat_map(const struct usage *before, const struct usage *after, FILE *out);

/** Write the lock waits of @io as a graph in the DOT language. */
void profile_write_wait_graph(struct io *io, FILE *out);
