/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Configuration overrides from the environment and the command line.
 *
 * The environment overrides the file, and the command line overrides both. A key's variable is
 * PYRALOG_ plus its path in uppercase with '_' for '.', such as PYRALOG_STORAGE_WAL_FILES_MAX. An
 * unknown variable within a known section is an error; other PYRALOG_ variables are ignored.
 */
#pragma once

#include "config/errors.h"
#include "config/keys.h"

/** Append the name of the environment variable for @key. */
void config_put_variable(const struct config_key *key, struct strbuf *text);

/* A value for a key that exists. */
struct config_assignment {
    struct bytes path;
    const char *value;
    enum config_source source;
};

/** Apply @assignment, or else add a problem that starts with the text in @where. */
void config_assign(struct config_target *target,
                   struct config_assignment assignment,
                   struct strbuf *where,
                   struct config_problems *problems);

/** Apply overrides from @environment, a NULL-terminated array of "NAME=value" strings. */
void config_apply_environment(struct config_target *target,
                              const char *const *environment,
                              struct config_problems *problems);

/** Apply one --set option. @assignment has the form "key=value". */
void config_override(struct config_target *target,
                     const char *assignment,
                     struct config_problems *problems);
