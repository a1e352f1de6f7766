/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Samples the stacks of all threads, with a CPU-time timer per thread that sends it SIGPROF.
 *
 * A thread that waits uses no CPU time, and so gets no signals. Linux checks these timers once per
 * scheduler tick; at higher rates, one signal counts as several samples. Each timer carries the
 * number of its sampler, so samplers with different rates can run at the same time. The signal
 * handler is installed only while a sampler is open.
 *
 * To limit its overhead, a sampler multiplies the period of its timers by a weight, and counts each
 * sample that many times. Samples that were taken at different rates can therefore be added up.
 *
 * Threads: one thread at a time may use a sampler.
 */
#pragma once

#include <time.h>

#include "base/err.h"
#include "profile/stacks.h"

#define SAMPLER_THREADS_MAX 2048 /* Further threads are not sampled. */

struct sampler {
    int slot;
    size_t thread_count;

    struct sampler_thread {
        int id;
        bool is_alive;
        timer_t timer;
    } threads[SAMPLER_THREADS_MAX];
};

/** Start sampling into @table, whose first two values count samples and nanoseconds. @sampler must
 * be zeroed. The caller must close it with sampler_close(). */
enum pyr_err sampler_open(struct sampler *sampler,
                          int64_t period_ns,
                          struct profile_table *table,
                          struct pyr_error *reterr);

/** Start timers for new threads and delete those of finished ones. Return 0 or an errno value. */
int sampler_scan_threads(struct sampler *sampler);

/** Count further samples in @table, or nowhere if it is NULL. On return, no signal handler uses the
 * previous table. */
void sampler_set_table(const struct sampler *sampler, struct profile_table *table);

/** Halve the rate, down to 1 Hz, if recent samples took more than @ppm_max millionths of the
 * CPU time. Double it, up to the initial rate, if they took less than a third of that. Does nothing
 * until there are enough new samples. */
void sampler_limit_overhead(const struct sampler *sampler, uint32_t ppm_max);

/** Return the initial rate divided by the current rate. Any thread may call this. */
uint32_t sampler_weight(const struct sampler *sampler);

/** Stop sampling. The caller may then free the table. */
void sampler_close(struct sampler *sampler);
