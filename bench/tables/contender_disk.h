/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cases of contender.h that are about a store's files. They time all operations by wall time.
 */
#pragma once

#include "tables/contender.h"

typedef void (*contender_step_fn)(const struct contender *contender,
                                  const struct bench_options *options);

/** Run @step in a new process, which may kill itself. This process must never have opened the
 * store, because the child would lack the threads that RocksDB keeps. */
void contender_run_in_child(contender_step_fn step,
                            const struct contender *contender,
                            const struct bench_options *options);

/** Measure puts that survive a kill of the process, without fsync. */
void contender_write_through(const struct contender *contender,
                             const struct bench_options *options);

/** Measure the disk space of a closed store, and the time to open it after a kill and a close. Uses
 * contender_run_in_child. */
void contender_space(const struct contender *contender, const struct bench_options *options);

/** Measure reads of a table with values of 1 KiB that is four times as large as its memory. It
 * is loaded in random order, with @batch_keys keys in each write. */
void contender_larger_than_memory(const struct contender *contender,
                                  const struct bench_options *options,
                                  size_t batch_keys);
