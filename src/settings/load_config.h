/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a node's configuration from the file, the environment and --set options.
 */
#pragma once

#include "config/errors.h"
#include "config/keys.h"
#include "metadata/topic_settings.h"

/* Configuration sources; later ones take precedence. */
struct settings_sources {
    const char *const *defaults;    /* NULL-terminated array of "key=value"; may be NULL. */
    const char *file;               /* May be NULL. */
    const char *const *environment; /* NULL-terminated array of "NAME=value". */
    const char *const *assignments; /* "key=value" strings from --set. */
    size_t assignment_count;
    bool has_kafka_variables; /* Apply the KAFKA_* variables too, before the PYRALOG_* ones. */
};

/* A loaded configuration and its validation errors. */
struct settings {
    struct config_loaded loaded;
    struct config_target target;
    struct config_problems problems;
    char file_name[PATH_BYTES_MAX];
    uint8_t file_text[CONFIG_FILE_BYTES_MAX + 1]; /* One extra byte detects an oversized file. */
    size_t file_bytes;
    char ignored_variables[2048]; /* The KAFKA_* variables that have no effect. */
};

/**
 * Load and validate the configuration from @sources. The caller must free it with settings_free.
 *
 * On PYR_ERR_INVALID, @reterr has the first validation error and *@ret_settings is still set, so
 * that the caller can list the others. On other errors it is not set.
 */
enum pyr_err settings_load(const struct settings_sources *sources,
                           struct settings **ret_settings,
                           struct pyr_error *reterr);

/** Return the defaults for topics that @config gives. */
struct topic_defaults settings_topic_defaults(const struct config *config);

/* Messages for the operator that describe a valid configuration and warn about its risks. */
struct settings_notes {
    char acknowledgement[PYR_ERROR_MESSAGE_MAX]; /* What an acknowledgement means by default. */
    char warnings[2][PYR_ERROR_MESSAGE_MAX];
    size_t warning_count;
};

/** Describe the valid @config. */
void settings_describe(const struct config *config, struct settings_notes *ret_notes);

/** Free @settings. NULL does nothing. */
void settings_free(struct settings *settings);
