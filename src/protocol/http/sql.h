/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SQL over HTTP. Each statement runs in its own process, `pyralog sql --http-worker`.
 *
 * SQLite cannot interrupt a function call, and one call of instr() or LIKE can take hours. Its
 * memory limit also applies to a whole process. A worker has its own limit, can be killed, and
 * cannot crash the node. It is confined (server/sandbox.h) and holds no secret: it reaches the
 * cluster through a relay (client/relay.h), which logs in as the caller.
 *
 * The worker's standard input and output are one socket. The node sends a struct sql_job, and shuts
 * down its side to cancel the statement. The worker sends a struct pyr_error, and then the response
 * body. Both run the same executable, even if an upgrade has replaced its file.
 *
 * All the memory that a worker may use counts against the budget and the caller's account while it
 * runs. When memory or slots run out, the account that has the most loses a worker.
 */
#pragma once

#include "protocol/http/route.h"

enum { SQL_PARAMETERS_MAX = 64, SQL_STATEMENT_BYTES_MAX = 64 << 10, SQL_RELAY_FD = 3 };

#define SQL_TIMEOUT_TEXT \
    "the statement exceeded its limit of %d ms; raise timeout_ms, or use pyralog sql"

struct sql_job {
    uint64_t timeout_ms;
    uint64_t memory_bytes; /* What the worker may allocate once it has started. */
    char addresses[1024];
    char body[SQL_STATEMENT_BYTES_MAX + 1]; /* The request body, which the node has validated. */
};

/* The context of these routes is a struct http_api. They need http_api_prepare. */
extern const struct http_route http_sql_routes[];
