/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses the contents of a configuration file, reporting each error with its line and column.
 *
 * A syntax error stops parsing. Unknown keys, duplicate keys and invalid values are all reported.
 *
 * Invariants:
 *   CFG-5  If a configuration value is rejected, the setting keeps its previous value and the
 *          record of where that value came from.
 */
#pragma once

#include "base/err.h"
#include "config/document.h"
#include "config/errors.h"
#include "config/keys.h"

/* The section that declares topics, users and so on. It has no keys; src/admin/deploy reads it. */
#define CONFIG_DEPLOYMENT "deployment"

/** Parse @input, the contents of @file_name, into @target, and add any errors to @problems.
 * @document is working memory, and holds the file's tree afterwards if the syntax is valid. */
void config_read(struct config_target *target,
                 const char *file_name,
                 struct bytes input,
                 struct config_document *document,
                 struct config_problems *problems);
