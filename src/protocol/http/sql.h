/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SQL over HTTP. Each statement runs in a worker (worker.h), whose job is the request's body.
 *
 * SQLite cannot interrupt a function call, and one call of instr() or LIKE can take hours. Its
 * memory limit also applies to a whole process.
 */
#pragma once

#include "protocol/http/route.h"

enum { SQL_PARAMETERS_MAX = 64, SQL_STATEMENT_BYTES_MAX = 64 << 10 };

#define SQL_TIMEOUT_TEXT \
    "the statement exceeded its limit of %d ms; raise timeout_ms, or use pyralog sql"

/* The context of these routes is a struct http_api. They need http_api_prepare. */
extern const struct http_route http_sql_routes[];
