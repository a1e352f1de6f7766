/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gathers a schema and all that it refers to, directly or not, for schema/parse/check.h.
 */
#pragma once

#include "schema/codec/json_tree.h"

enum { SCHEMA_DOCUMENTS_MAX = 256 };

/* Sets @ret_schema to a version of a subject, in the form of the REST API. It must stay valid. */
typedef enum pyr_err documents_load_fn(void *ctx,
                                       struct bytes subject,
                                       int64_t version,
                                       struct json_node **ret_schema,
                                       struct pyr_error *reterr);

/** Append the members "schemaType" and "documents" for @schema, which has the form of the REST
 * API. Fails with the errors of @load, or with PYR_ERR_INVALID. */
enum pyr_err documents_put(struct outbuf *out,
                           const struct json_node *schema,
                           documents_load_fn *load,
                           void *ctx,
                           struct pyr_error *reterr);
