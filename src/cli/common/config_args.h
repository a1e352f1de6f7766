/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a node's configuration for a command, from a file, the environment and --set options.
 */
#pragma once

#include "cli/common/args.h"
#include "settings/load_config.h"

/* The options with which a command names a node's configuration. */
struct config_args {
    const char *file; /* May be NULL. */
    const struct args_list *assignments;
    bool has_kafka_variables;
};

/**
 * Load the configuration from @args and the environment.
 *
 * The caller must free *@ret_settings with settings_free. If there are several errors, returns the
 * last one and prints the others.
 */
enum pyr_err config_args_load(const struct args_command *command,
                              struct config_args args,
                              struct settings **ret_settings,
                              struct pyr_error *reterr);

/** Print all of @problems but the last, and return that one. There must be at least one. */
enum pyr_err config_args_report(const struct args_command *command,
                                const struct config_problems *problems,
                                struct pyr_error *reterr);

/** Print what an acknowledgement guarantees under @config. Warnings about @config go to stderr. */
void config_args_describe(const struct config *config);
