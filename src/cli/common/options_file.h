/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a command's options from a JSON file, for a command that runs as a service.
 *
 *     {"to": "kafka1:9092", "topic": ["orders", "sensors.*"], "exactly_once": true}
 *
 * Each key is the long name of an option, with underscores for hyphens. The values go through the
 * same parser as the command line. The path of a file is relative to the directory of the JSON
 * file.
 */
#pragma once

#include "cli/common/session.h"

enum { OPTIONS_FILE_WORDS_MAX = 256 };

/* The options that a file has set. The command's options point into it. Starts zeroed. */
struct options_file {
    char *words[OPTIONS_FILE_WORDS_MAX];
    size_t word_count;
};

/** Parse the options of @session again, with those in the file at @path before its command line.
 * The caller must call options_file_free, even after an error. */
enum pyr_err options_file_apply(struct cli_session *session,
                                const char *path,
                                struct options_file *file,
                                struct pyr_error *reterr);

/** Free the words of @file. */
void options_file_free(struct options_file *file);
