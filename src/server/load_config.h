/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/load_config - the configuration that a node runs with, from all places that have a say.
 *
 * Part of the path:  file, environment, --set -> [settings] -> memory_plan, server
 *
 * Threads: one owner.   Memory: one block, from settings_load.
 */
#ifndef SERVER_LOAD_CONFIG_H
#define SERVER_LOAD_CONFIG_H

#include "config/errors.h"
#include "config/keys.h"

/* What has a say; later ones win. */
struct settings_sources {
    const char *file;               /* NULL: none. */
    const char *const *environment; /* "NAME=value", NULL at the end. */
    const char *const *assignments; /* "key=value", of --set. */
    size_t assignment_count;
};

/* A configuration that was loaded; the problems, if it is not sound. */
struct settings {
    struct config_loaded loaded;
    struct config_target target;
    struct config_problems problems;
    char file_name[PATH_BYTES_MAX];
};

/**
 * Load the configuration of a node from @sources, which are borrowed.
 *
 * PYR_ERR_INVALID if it has problems, the first of which is in @reterr; then, too, *@ret_settings
 * is set, for the others. Otherwise, without it: PYR_ERR_IO and its like name the file. Gives:
 * settings_free.
 */
MUST_CHECK enum pyr_err settings_load(const struct settings_sources *sources,
                                      struct settings **ret_settings,
                                      struct pyr_error *reterr);

/** Free @settings. NULL does nothing. */
void settings_free(struct settings *settings);

#endif /* SERVER_LOAD_CONFIG_H */
