/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of the HTTP API that reads and writes served tables, under /api/v1/tables. Each request
 * connects to its table through the API's shared client, so nothing is kept between requests.
 */
#pragma once

#include "pyralog.h"

#include "protocol/http/route.h"

/* The context of these routes is a struct http_api. */
extern const struct http_route http_table_routes[];

/** Like http_api_prepare, and also connect to the table that the path of @request names. */
enum pyr_err http_table_prepare(struct http_request *request, struct pyr_error *reterr);

/** Open a watch of @range in @kv at @position, which is "start", "end", or a comma-separated list
 * with one version for each partition. `pyralog kv watch` takes the same positions. */
enum pyr_err http_table_watch_open(struct pyr_kv *kv,
                                   const struct pyr_kv_range *range,
                                   const char *position,
                                   struct pyr_kv_watch **ret_watch,
                                   struct pyr_error *reterr);
