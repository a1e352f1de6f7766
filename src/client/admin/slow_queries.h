/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pyralog's SQL runs in the client. This file reports a slow statement to a node's log of slow
 * queries, and reads that log from every node (trace/query_log.h).
 */
#pragma once

#include "base/json.h"
#include "client/api.h"
#include "trace/query_log.h"

/** Send @profile, the timings of a slow SQL statement, to any node. This tries only once, ignores
 * errors, and blocks for up to a second. */
void client_report_query(struct pyr_client *client, const struct pyr_sql_profile *profile);

/** Return the total time that @client, which may be NULL, has spent on successful logins. */
uint64_t client_logins_ns(struct pyr_client *client);

/** Write the statistics of one SQL statement, @profile, to @json as the object @name. */
void query_put_json(struct json *json, const char *name, const struct pyr_sql_profile *profile);

/** Print @top, the list of the slowest SQL statements, to @out as one JSON object. */
void query_print_top(FILE *out, const struct pyr_sql_top *top);
