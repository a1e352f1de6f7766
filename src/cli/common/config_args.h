/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/common/config_args - a node's configuration as commands take it: a file, --set, the environment.
 *
 * Threads: the one that calls.
 */
#ifndef COMMON_CONFIG_ARGS_H
#define COMMON_CONFIG_ARGS_H

#include "cli/common/args.h"
#include "server/load_config.h"

/**
 * Load @file (NULL: none), this program's environment and @assignments ("key=value").
 *
 * Returns -1 with the configuration in *@ret_settings (gives: settings_free), or the exit status
 * after all that is wrong was printed, a line each.
 */
MUST_CHECK int typed_config_load(const struct args_command *command,
                                 const char *file,
                                 const struct args_list *assignments,
                                 struct settings **ret_settings);

#endif /* COMMON_CONFIG_ARGS_H */
