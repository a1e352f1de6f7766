/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the full options of one seed: the user's overrides plus the values drawn from the seed.
 *
 * Drawn values are adjusted to fit the overrides. With --nodes=3, a drawn write quorum of 4 becomes
 * 3; with --link-min=1s, a drawn maximum latency of 2 ms becomes 1 s. Only overrides can conflict
 * with each other, and that is reported before any seed runs.
 *
 * Invariants:
 *   SMP-1  The command line printed for a set of options reproduces exactly those options.
 */
#pragma once

#include "base/strbuf.h"
#include "sim/runner/options.h"

/**
 * Read the configuration file @path and use its quorum settings where @options has none set.
 *
 * Returns PYR_ERR_INVALID, with the first problem and its line, if the file is invalid.
 */
enum pyr_err sim_set_configure(struct sim_options *options,
                               const char *path,
                               struct pyr_error *reterr);

/**
 * Fill @ret_world with the full options of @seed.
 *
 * Returns PYR_ERR_INVALID if the user's quorum settings are invalid; that does not depend on the
 * seed.
 */
enum pyr_err sim_set_expand(const struct sim_options *options,
                            uint64_t seed,
                            struct world_options *ret_world,
                            struct pyr_error *reterr);

/** Return the value of option @number in @world. */
uint64_t sim_set_number(const struct world_options *world, enum sim_number number);

/** Print a multi-line command that reproduces @world, using the option names in @command. */
void sim_set_print(const struct args_command *command,
                   const struct world_options *world,
                   FILE *out);

/** Append the user's overrides (not seeds or files) to @text in a canonical order, each preceded
 * by a space. @text needs at most SIM_SET_OVERRIDES_BYTES. */
void sim_set_put_overrides(const struct args_command *command,
                           const struct sim_options *options,
                           struct strbuf *text);

/* Maximum output of sim_set_put_overrides(). */
enum { SIM_SET_OVERRIDES_BYTES = 8192 };
