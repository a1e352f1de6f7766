/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the replicas in two data directories.
 */
#ifndef LOG_COMPARE_H
#define LOG_COMPARE_H

#include <stdbool.h>

#include "cli/common/args.h"

/** Compare the two data directories in @paths and print the differences. Returns the exit status,
 * which is 3 (corrupt data) if they differ. */
int log_compare_run(const struct args_command *command, const char *const *paths, bool is_json);

#endif /* LOG_COMPARE_H */
