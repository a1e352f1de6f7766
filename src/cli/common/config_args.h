/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a node's configuration for a command, from a file, the environment and --set options.
 */
#pragma once

#include "cli/common/args.h"
#include "server/load_config.h"

/**
 * Load the configuration from @file (may be NULL), the environment and @assignments ("key=value").
 *
 * The caller must free *@ret_settings with settings_free. If there are several errors, returns the
 * last one and prints the others.
 */
MUST_CHECK enum pyr_err config_args_load(const struct args_command *command,
                                         const char *file,
                                         const struct args_list *assignments,
                                         struct settings **ret_settings,
                                         struct pyr_error *reterr);

/** Print what an acknowledgement guarantees under @config. Warnings about @config go to stderr. */
void config_args_describe(const struct config *config);
