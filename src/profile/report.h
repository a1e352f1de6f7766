/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a table of stacks as a pprof profile, an SVG flame graph or collapsed stacks.
 *
 * All three are made from one report: a copy of the table in which addresses are replaced by
 * function names, and stacks are sorted and merged. Reading the output needs no binary.
 */
#pragma once

#include "base/err.h"
#include "profile/stacks.h"
#include "pyralog/profile.h"

/* What the values of a table mean. The strings are written without escaping. */
struct profile_info {
    const char *title; /* "CPU profile" */

    struct {
        const char *name; /* As in pprof: "samples", "inuse_space". NULL ends the list. */
        const char *unit; /* "count", "bytes" or "nanoseconds". */
    } values[PROFILE_VALUES_MAX];

    uint32_t shown; /* The value that flame graphs and collapsed stacks show. */
    int64_t period; /* The sampling period, in the unit of the last value. */
    int64_t start_ms, duration_ms;
};

/** Write @table to @out. Other threads may add to the table meanwhile. Negative values count as
 * zero. Fails with PYR_ERR_IO if @out does not take all of the output. */
enum pyr_err profile_write(const struct profile_table *table,
                           const struct profile_info *info,
                           enum pyr_profile_format format,
                           FILE *out,
                           struct pyr_error *reterr);

/* -- Between the files of this module -- */

struct profile_sample {
    int64_t values[PROFILE_VALUES_MAX];
    uint32_t depth;
    uintptr_t frames[PROFILE_DEPTH_MAX + 1]; /* Indexes into the names, outermost frame first. */
};

struct profile_report {
    const struct profile_info *info;
    struct profile_sample *samples; /* Sorted by their frames. */
    size_t sample_count;
    const char **names; /* Sorted and distinct; printable ASCII without any of ;<>&"'. */
    size_t name_count;
};

/** Write @report as a gzipped pprof message. Return false if out of memory. */
bool profile_write_pprof(const struct profile_report *report, FILE *out);

/** Write @report as an SVG flame graph, which has no scripts and refers to no other file. */
void profile_write_svg(const struct profile_report *report, FILE *out);
