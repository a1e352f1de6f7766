/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for printing JSON to stdout.
 */
#ifndef COMMON_JSON_H
#define COMMON_JSON_H

#include "admin/json.h"

/** Print @value to stdout, like json_string_to. */
static inline void json_string(struct bytes value)
{
    json_string_to(stdout, value);
}

/** Print a field to stdout, like json_field_to. */
static inline void json_field(bool is_next, const char *name, const char *value)
{
    json_field_to(stdout, is_next, name, value);
}

#endif /* COMMON_JSON_H */
