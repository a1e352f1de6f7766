/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a node's configuration for a command, from a file, the environment and --set options.
 */
#ifndef COMMON_CONFIG_ARGS_H
#define COMMON_CONFIG_ARGS_H

#include "cli/common/args.h"
#include "server/load_config.h"

/**
 * Load the configuration from @file (may be NULL), the environment and @assignments ("key=value").
 *
 * On success, returns -1 and sets *@ret_settings, which the caller must free with settings_free.
 * Otherwise prints every error and returns the exit status.
 */
MUST_CHECK int config_args_load(const struct args_command *command,
                                const char *file,
                                const struct args_list *assignments,
                                struct settings **ret_settings);

/** Print what an acknowledgement guarantees under @config. Warnings about @config go to stderr. */
void config_args_describe(const struct config *config);

#endif /* COMMON_CONFIG_ARGS_H */
