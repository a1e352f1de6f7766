/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Generates the JSON Schema, the Markdown reference and a listing of current values from the table
 * that defines all configuration keys.
 *
 * The schema (draft 2020-12) rejects unknown keys. It checks each key alone; cross-key rules are in
 * config/validate.h. Output is truncated if the caller's buffer is too small.
 */
#pragma once

#include "config/keys.h"

/** Append the JSON Schema for @table and a newline to @text. */
void config_put_schema(const struct config_table *table, struct strbuf *text);

/** Append @table to @text as a Markdown table. */
void config_put_markdown(const struct config_table *table, struct strbuf *text);

/** Append one "key = value (origin)" line for each key of @target to @text. */
void config_put_values(const struct config_target *target, struct strbuf *text);
