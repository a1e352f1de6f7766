/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SQL over HTTP. Each statement runs in its own process, `pyralog sql --http-worker`.
 *
 * SQLite cannot interrupt a function call, and one call of instr() or LIKE can take hours. Its
 * memory limit also applies to a whole process. A worker has its own limit, can be killed, and
 * cannot crash the node. It is a client of the cluster that logs in as the caller.
 *
 * The worker's standard input and output are one socket. The node sends a struct sql_job, and shuts
 * down its side to cancel the statement. The worker sends a struct pyr_error, and then the response
 * body. Both run the same executable, even if an upgrade has replaced its file.
 */
#pragma once

#include "protocol/http/route.h"

enum { SQL_PARAMETERS_MAX = 64, SQL_STATEMENT_BYTES_MAX = 64 << 10 };

#define SQL_TIMEOUT_TEXT \
    "the statement exceeded its limit of %d ms; raise timeout_ms, or use pyralog sql"

enum sql_job_text {
    SQL_JOB_ADDRESS,
    SQL_JOB_USER,
    SQL_JOB_PASSWORD,
    SQL_JOB_MECHANISM,
    SQL_JOB_TOKEN,
    SQL_JOB_CALLER,
    SQL_JOB_CA,
    SQL_JOB_CERT,
    SQL_JOB_KEY,
    SQL_JOB_BODY, /* The request body, which the node has validated. */
    SQL_JOB_TEXTS
};

struct sql_job {
    uint64_t timeout_ms;
    char texts[SQL_STATEMENT_BYTES_MAX + (16 << 10)]; /* Each ends with a NUL; empty if absent. */
};

/* The context of these routes is a struct http_api. They need http_api_prepare. */
extern const struct http_route http_sql_routes[];
