/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/sql.h"

#include <stdlib.h>

#include "client/admin/slow_queries.h"
#include "client/api.h"
#include "io/system.h"
#include "protocol/http/api.h"
#include "protocol/http/body.h"
#include "protocol/http/schemas.h"

enum { RUN_MS_DEFAULT = 30000, RUN_MS_MAX = 300000 };

/* Log the run of a worker that could not do so itself. */
static void report_killed(struct http_request *request, const char *statement, uint64_t start_ns)
{
    struct pyr_sql_profile profile = {.runs = 1, .failures = 1};

    profile.execution_ns = profile.max_ns = kernel_now_mono_ns(nullptr) - start_ns;
    query_remove_literals(statement, false, profile.statement, sizeof profile.statement);
    client_report_query(request->client, &profile);
}

static enum pyr_err post_statement(struct http_request *request, struct pyr_error *reterr)
{
    struct http_api *api = request->ctx;
    const char *statement = body_take_text(request->state, "statement", reterr);
    const cJSON *parameters = body_take(request->state, "parameters", cJSON_Array, reterr);
    int64_t timeout_ms =
        body_take_int(request->state, "timeout_ms", (struct parse_range){1, RUN_MS_MAX}, reterr);

    TRY(body_finish(request->state, reterr));
    if (request->body.count > SQL_STATEMENT_BYTES_MAX ||
        cJSON_GetArraySize(parameters) > SQL_PARAMETERS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "an SQL request may have at most %d bytes and %d parameters",
                       SQL_STATEMENT_BYTES_MAX, SQL_PARAMETERS_MAX);
    }
    struct worker_call call = {.kind = WORKER_SQL,
                               .job = request->body,
                               .timeout_ms = timeout_ms < 0 ? RUN_MS_DEFAULT : (uint64_t)timeout_ms,
                               .serve = api->registry.url ? http_serve_layout : nullptr};
    uint64_t start_ns = kernel_now_mono_ns(nullptr);
    enum pyr_err err = worker_call_run(api, request, &call, reterr);
    if (call.is_cut_short) {
        report_killed(request, statement, start_ns);
    }
    return call.is_cut_short && err == PYR_ERR_TIMEOUT
               ? err_set(reterr, err, SQL_TIMEOUT_TEXT, (int)call.timeout_ms)
               : err;
}

static enum pyr_err get_slow_queries(struct http_request *request, struct pyr_error *reterr)
{
    struct pyr_sql_top *top = request->state = malloc(sizeof *top);
    request->release = free;
    if (!top) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the slow queries");
    }
    TRY(pyr_sql_cluster_top(request->client, top, reterr));
    query_print_top(request->out, top);
    return PYR_OK;
}

const struct http_route http_sql_routes[] = {
    {"POST", "/api/v1/sql", HTTP_JSON, post_statement, HTTP_ROUTE_LONG},
    {"GET", "/api/v1/sql/slow", HTTP_JSON, get_slow_queries, HTTP_ROUTE_NORMAL},
    {.pattern = nullptr},
};
