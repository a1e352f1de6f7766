/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/log/compare - do two replicas agree?
 *
 * Threads: the one that calls.
 */
#ifndef LOG_COMPARE_H
#define LOG_COMPARE_H

#include <stdbool.h>

#include "cli/common/args.h"

/** Compare the stores in the folders @paths, two of them, and print where they differ. Returns the
 * exit status: that of damage if they do. */
int log_compare_run(const struct args_command *command, const char *const *paths, bool is_json);

#endif /* LOG_COMPARE_H */
