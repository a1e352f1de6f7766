/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The two modes of pyralog-sim: run one seed in detail, or sweep a range of seeds in worker
 * processes. All functions block.
 */
#pragma once

#include "sim/runner/options.h"

/** Run one seed, print its result, and return the exit status. */
int sim_run_one(const struct args_command *command, const struct sim_options *options);

/** Print the command line for @seed, then rerun it in a child process to print its history. */
void sim_print_history(const struct args_command *command,
                       const struct sim_options *options,
                       uint64_t seed);

/** Run the requested seeds that are not yet done, print the totals, and return the exit status. A
 * signal stops the sweep and reports the seeds completed so far. */
int sim_run_sweep(const struct args_command *command, const struct sim_options *options);
