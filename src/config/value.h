/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses, range-checks and formats a single configuration value.
 *
 * A setter that fails leaves the field unchanged; use config_put_allowed to describe the valid
 * values. Nothing here allocates.
 */
#pragma once

#include "base/err.h"
#include "base/json.h"
#include "config/keys.h"

/** Set the field of @key in @values to its default. */
void config_value_default(const struct config_key *key, void *values);

/** Set the numeric @key (CONFIG_TYPE_NUMBER, _BYTES or _MILLISECONDS) in @values. Return false if
 * @number is not allowed. */
bool config_set_number(const struct config_key *key, void *values, int64_t number);

/** Set a boolean. Return false if @key has another type. */
bool config_set_flag(const struct config_key *key, void *values, bool flag);

/** Set @key from a JSON string: a choice, a string, or a number with a unit. Return false if it is
 * invalid. */
bool config_set_string(const struct config_key *key, void *values, const char *text);

/** Like config_set_string, for a @text that neither contains a NUL nor ends with one. */
bool config_set_bytes(const struct config_key *key, void *values, struct bytes text);

/** Set a key of any type from command-line syntax: true, 16, 64MiB, a word, or a comma-separated
 * list. Return false if @text is invalid. */
bool config_parse_value(const struct config_key *key, void *values, const char *text);

/** Write the value of @key as @name. */
void config_put_json(const struct config_key *key,
                     const void *values,
                     struct json *json,
                     const char *name);

/** Append the value of @key as JSON: true, 16, "64MiB", [1, 2]. */
void config_put_value(const struct config_key *key, const void *values, struct strbuf *text);

/** Append a description of the values that @key allows, such as "true or false". */
void config_put_allowed(const struct config_key *key, struct strbuf *text);

/** Append a description of the values that @key allows, in command-line syntax. */
void config_put_allowed_cli(const struct config_key *key, struct strbuf *text);

/** Pop the next word from @rest, a '|'-separated list. Return false at the end. */
bool config_next_choice(struct bytes *rest, struct bytes *ret_word);

/** Parse @text, in command-line syntax, as the number of the scalar @key. Fails with
 * PYR_ERR_INVALID. */
enum pyr_err config_parse_scalar(const struct config_key *key,
                                 const char *text,
                                 int64_t *ret_number,
                                 struct pyr_error *reterr);

/** The inverse of config_parse_scalar. Return false if @key has no choice with that @number. */
bool config_put_scalar(const struct config_key *key,
                       int64_t number,
                       bool with_unit,
                       struct strbuf *text);
