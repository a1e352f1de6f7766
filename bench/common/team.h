/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a function repeatedly on several threads for a fixed time, and records each call's latency.
 *
 * Threads: team_run() starts and joins the workers, which all start together.
 */
#pragma once

#include <stdint.h>

#include "common/bench.h"

/* Maximum number of worker threads. */
#define TEAM_MEMBERS_MAX 256

/* One operation. @member is the worker's index and @round counts its calls, both from 0. */
typedef void (*team_step)(void *ctx, uint64_t member, uint64_t round);

/* The workload. */
struct team_options {
    uint64_t members;
    double seconds;
    team_step step;
    void *ctx;
};

/** Run the workers, add each step's nanoseconds to @ret_latency, and return the elapsed
 * nanoseconds. */
uint64_t team_run(const struct team_options *options, struct histogram *ret_latency);
