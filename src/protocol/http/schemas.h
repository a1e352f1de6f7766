/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decoding and encoding with schemas in the HTTP API.
 *
 * Each request has a decoder of its own, so it is charged for the layouts that it uses, and sees
 * only those that its user may. They come from the cluster's registry, or else from an external
 * one, whose schemas are compiled in a worker (worker.h).
 *
 * The context of the requests must be a struct http_api.
 */
#pragma once

#include <cjson/cJSON.h>

#include "protocol/http/api.h"
#include "schema/client/decoder.h"

enum { SCHEMA_CHECK_MS = 10000 };

/* What an SQL worker sends to WORKER_SERVICE_FD is a struct schema_id. This is the response. */
struct layout_response {
    struct pyr_error error;
    int32_t id;
    uint32_t layout_bytes; /* They follow. */
};

/** Make @api use the external registry at @url, unless that is empty. The arguments must outlive
 * it. Fails with PYR_ERR_INVALID if @login_file or @ca_file, which may be empty, cannot be used. */
enum pyr_err http_use_registry(struct http_api *api,
                               const char *url,
                               const char *login_file,
                               const char *ca_file,
                               struct pyr_error *reterr);

/** Give @request a decoder, unless it has one or its query has raw=true. */
enum pyr_err http_schemas_open(struct http_request *request, struct pyr_error *reterr);

/** Return the decoder of @request, or NULL. */
struct decoder *http_decoder(const struct http_request *request);

/** Take the fields of @body that name schemas, as body.h describes. Return the decoder that then
 * encodes with them, or NULL if there are none. */
struct decoder *http_take_schemas(struct http_request *request,
                                  cJSON *body,
                                  bool has_keys,
                                  struct pyr_error *error);

/** The `serve` of an SQL worker: send it a layout from the external registry. */
bool http_serve_layout(struct http_request *request, int socket);

/** Fail with PYR_ERR_BUSY if a field of @request was left undecoded for lack of memory. */
enum pyr_err http_schemas_check(const struct http_request *request, struct pyr_error *reterr);

/** Free the decoder of @request, if it has one. */
void http_schemas_close(struct http_request *request);
