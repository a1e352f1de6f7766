/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The process in which a node runs a statement (protocol/http/sql.h).
 */
#include <math.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/time_units.h"
#include "cli/data/sql.h"
#include "cli/http_worker.h"
#include "client/admin/slow_queries.h"
#include "io/system.h"
#include "protocol/http/body.h"
#include "protocol/http/schemas.h"
#include "protocol/http/sql.h"
#include "server/process/sandbox.h"
#include "sql/schemas.h"

enum { RESULT_MIB_MAX = 8, SQLITE_MIB_MAX = 64 };

struct worker {
    struct worker_header header;
    struct bytes job;
    uint64_t sqlite_mib;
    uint64_t result_mib;
    cJSON *body;
    uint64_t deadline_ns;
    struct pyr_client *client;
    struct pyr_sql *sql;
    struct pyr_sql_result result;
};

static bool on_worker_progress(void *ctx, uint64_t, uint64_t)
{
    const struct worker *worker = ctx;

    return kernel_now_mono_ns(nullptr) < worker->deadline_ns &&
           poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, 0) <= 0;
}

static enum pyr_err read_job(struct worker *worker, struct pyr_error *reterr)
{
    TRY(http_worker_read_job(&worker->header, &worker->job, reterr));
    /* The other half is for the buffers of scans, which SQLite does not count. */
    worker->sqlite_mib = MIN(worker->header.memory_bytes / MIB / 2, SQLITE_MIB_MAX);
    worker->result_mib = MIN(worker->sqlite_mib / 4, RESULT_MIB_MAX);
    return PYR_OK;
}

/* Have SQLite read /dev/urandom and the time zone while it still can. */
static void load_system_files(void)
{
    struct pyr_sql *sql = nullptr;
    struct pyr_sql_statement *statement = nullptr;
    struct pyr_sql_result result;

    if (pyr_sql_open(nullptr, nullptr, &sql, nullptr) == PYR_OK &&
        pyr_sql_prepare(sql, "SELECT random(), time('now', 'localtime')", &statement, nullptr) ==
            PYR_OK) {
        IGNORE_ERROR(pyr_sql_execute(statement, nullptr, 0, &result, nullptr),
                     "only the files that SQLite opens matter");
    }
    pyr_sql_finalize(statement);
    IGNORE_ERROR(pyr_sql_close(sql, nullptr), "no statement is left");
}

/* A worker cannot reach an external schema registry, so the node asks it. */
static enum pyr_err fetch_from_node(void *,
                                    const struct schema_query *query,
                                    int32_t *ret_id,
                                    struct outbuf *out,
                                    struct pyr_error *reterr)
{
    struct layout_response response;

    if (query->subject) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "the SQL worker looks schemas up only by id");
    }
    if (!worker_send(WORKER_SERVICE_FD,
                     (struct bytes){(const uint8_t *)&query->id, sizeof query->id}) ||
        recv(WORKER_SERVICE_FD, &response, sizeof response, MSG_WAITALL) != sizeof response ||
        (response.layout_bytes > 0 &&
         (!outbuf_grow(out, response.layout_bytes) ||
          recv(WORKER_SERVICE_FD, out->data + out->count, response.layout_bytes, MSG_WAITALL) !=
              response.layout_bytes))) {
        (void)shutdown(WORKER_SERVICE_FD, SHUT_RDWR);
        return err_set(reterr, PYR_ERR_IO, "the SQL worker cannot get a schema from the node");
    }
    out->count += response.layout_bytes;
    *ret_id = response.id;
    return response.error.code == PYR_OK
               ? PYR_OK
               : err_set(reterr, response.error.code, "%s", response.error.message);
}

/* Open the session, and confine the process. It has not looked at the request yet. */
static enum pyr_err open_session(struct worker *worker, struct pyr_error *reterr)
{
    const struct worker_header *job = &worker->header;
    const struct client_login login = {.relay = WORKER_RELAY_FD};
    const struct pyr_sql_options limits = {.result_bytes_max = worker->result_mib * MIB,
                                           .on_progress = on_worker_progress,
                                           .ctx = worker};
    struct pyr_client_options options = {0};
    struct sandbox sandbox;

    options.name = "http-sql";
    load_system_files();
    TRY(sandbox_enter(WORKER_FD_END, &sandbox, reterr));
    TRY(api_client_open(job->addresses, &options, &login, nullptr, &worker->client, reterr));
    TRY(pyr_sql_open(worker->client, &limits, &worker->sql, reterr));
    if (job->has_service) {
        sql_use_schemas(worker->sql, (struct schema_source){.fetch = fetch_from_node});
    }
    TRY(pyr_sql_limit_memory(worker->sql, (int64_t)(worker->sqlite_mib * MIB), reterr));
    return sandbox_seal(&sandbox, job->memory_bytes, reterr);
}

static struct pyr_sql_value parameter_of(const cJSON *item)
{
    double number = cJSON_IsTrue(item) ? 1 : item->valuedouble;

    if (cJSON_IsString(item)) {
        return (struct pyr_sql_value){.type = PYR_SQL_TEXT,
                                      .data = item->valuestring,
                                      .bytes = strlen(item->valuestring)};
    }
    if (fabs(number) > 0x1p53 || number != (double)(int64_t)number) {
        return (struct pyr_sql_value){.type = PYR_SQL_REAL, .real = number};
    }
    return (struct pyr_sql_value){.type = cJSON_IsNull(item) ? PYR_SQL_NULL : PYR_SQL_INTEGER,
                                  .integer = (int64_t)number};
}

static enum pyr_err run_job(struct worker *worker, struct pyr_error *reterr)
{
    struct pyr_sql_value parameters[SQL_PARAMETERS_MAX] = {0};
    struct pyr_sql_statement *statement = nullptr;
    size_t count = 0;

    TRY(read_job(worker, reterr));
    TRY(open_session(worker, reterr));
    TRY(body_parse_text("the request body", worker->job, &worker->body, reterr));
    const char *text = body_take_text(worker->body, "statement", reterr);
    const cJSON *list = body_take(worker->body, "parameters", cJSON_Array, reterr);
    TRY(reterr->code);
    for (const cJSON *item = list ? list->child : nullptr; item && count < SQL_PARAMETERS_MAX;
         item = item->next) {
        if (cJSON_IsArray(item) || cJSON_IsObject(item)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "a parameter must be a string, a number, true, false or null");
        }
        parameters[count++] = parameter_of(item);
    }
    worker->deadline_ns = kernel_now_mono_ns(nullptr) + worker->header.timeout_ms * NS_PER_MS;
    enum pyr_err err = pyr_sql_prepare(worker->sql, text, &statement, reterr);
    if (err == PYR_OK) {
        err = pyr_sql_execute(statement, parameters, count, &worker->result, reterr);
    }
    pyr_sql_finalize(statement);
    if (err == PYR_ERR_CANCELED && !on_worker_progress(worker, 0, 0)) {
        return err_set(reterr, PYR_ERR_TIMEOUT, SQL_TIMEOUT_TEXT, (int)worker->header.timeout_ms);
    }
    if (err == PYR_ERR_NO_MEMORY || err == PYR_ERR_TOO_LARGE) {
        return err_set(
            reterr, PYR_ERR_TOO_LARGE,
            "this statement could use %d MiB of memory on the node, and return %d MiB; select "
            "or sort fewer rows, or use pyralog sql",
            (int)worker->sqlite_mib, (int)worker->result_mib);
    }
    return err;
}

[[noreturn]] void sql_worker_run(void)
{
    struct worker worker = {.deadline_ns = UINT64_MAX};
    const struct pyr_sql_result *result = &worker.result;
    struct pyr_error outcome = {.code = PYR_OK};

    (void)prctl(PR_SET_NAME, "pyr-sql");
    outcome.code = run_job(&worker, &outcome);
    (void)fwrite(&outcome, sizeof outcome, 1, stdout);
    if (outcome.code == PYR_OK) {
        struct json json = json_start(stdout);
        sql_put_array(&json, "columns", result->columns, result->column_count);
        json_begin_array(&json, "rows");
        for (size_t row = 0; row < result->row_count; row++) {
            sql_put_array(&json, nullptr, &result->values[row * result->column_count],
                          result->column_count);
        }
        json_end(&json);
        if (result->note) {
            json_put_text(&json, "note", result->note);
        }
        query_put_json(&json, "profile", pyr_sql_last_profile(worker.sql));
        json_finish(&json);
    }
    (void)fflush(stdout);
    IGNORE_ERROR(pyr_sql_close(worker.sql, nullptr), "no statement is left");
    api_client_close(worker.client);
    _exit(EXIT_SUCCESS);
}
