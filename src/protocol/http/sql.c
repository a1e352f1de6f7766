/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/sql.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/time_units.h"
#include "client/admin/slow_queries.h"
#include "io/system.h"
#include "protocol/http/api.h"
#include "protocol/http/body.h"
#include "security/credential.h"

enum {
    RUN_MS_DEFAULT = 30000,
    RUN_MS_MAX = 300000,
    GRACE_MS = 2000, /* For a worker to start, or to report its statement and exit. */
    WORKER_POLL_MS = 50,
};

struct worker {
    struct sql_job job;
    const char *statement;
    pid_t pid;
    int socket;
    struct pyr_error outcome;
    size_t outcome_bytes; /* The part of `outcome` that has arrived. */
    char buffer[16 << 10];
};

static enum pyr_err prepare_job(struct http_request *request,
                                struct worker *worker,
                                struct pyr_error *reterr)
{
    const struct http_api *api = request->ctx;
    const struct client_login login = client_login_of(request->client->client);
    const char *const texts[SQL_JOB_BODY] = {
        api->client_address, login.user,        login.password,      login.mechanism,   login.token,
        login.caller,        api->tls_files.ca, api->tls_files.cert, api->tls_files.key};
    struct strbuf job = strbuf_of(worker->job.texts, sizeof worker->job.texts);

    worker->statement = body_take_text(request->state, "statement", reterr);
    const cJSON *parameters = body_take(request->state, "parameters", cJSON_Array, reterr);
    int64_t timeout_ms =
        body_take_int(request->state, "timeout_ms", (struct parse_range){1, RUN_MS_MAX}, reterr);
    TRY(body_finish(request->state, reterr));
    worker->job.timeout_ms = timeout_ms < 0 ? RUN_MS_DEFAULT : (uint64_t)timeout_ms;
    for (size_t index = 0; index < COUNT_OF(texts); index++) {
        const char *text = texts[index] ? texts[index] : "";
        strbuf_put_bytes(&job, (struct bytes){(const uint8_t *)text, strlen(text) + 1});
    }
    strbuf_put_bytes(&job, request->body);
    if (job.is_truncated || request->body.count > SQL_STATEMENT_BYTES_MAX ||
        cJSON_GetArraySize(parameters) > SQL_PARAMETERS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "an SQL request may have at most %d bytes and %d parameters",
                       SQL_STATEMENT_BYTES_MAX, SQL_PARAMETERS_MAX);
    }
    return PYR_OK;
}

static enum pyr_err worker_start(struct worker *worker, struct pyr_error *reterr)
{
    char *const words[] = {(char[]){"pyralog"}, (char[]){"sql"}, (char[]){"--http-worker"}, NULL};
    posix_spawn_file_actions_t actions;
    int ends[2];

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
        return err_set_errno(reterr, errno, "cannot create a socket for an SQL worker");
    }
    (void)posix_spawn_file_actions_init(&actions);
    int error = posix_spawn_file_actions_adddup2(&actions, ends[1], STDIN_FILENO);
    error = error ? error : posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
    error =
        error ? error : posix_spawn(&worker->pid, "/proc/self/exe", &actions, NULL, words, environ);
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)close(ends[1]);
    if (error != 0) {
        (void)close(ends[0]);
        return err_set_errno(reterr, error, "cannot start an SQL worker");
    }
    worker->socket = ends[0];
    if (send(ends[0], &worker->job, sizeof worker->job, MSG_NOSIGNAL) != sizeof worker->job) {
        (void)shutdown(ends[0], SHUT_WR); /* The worker reports the incomplete job. */
    }
    return PYR_OK;
}

/* Wait briefly for output of @worker, and copy it to @out. Return false at its end. */
static bool worker_read(struct worker *worker, FILE *out)
{
    if (poll(&(struct pollfd){.fd = worker->socket, .events = POLLIN}, 1, WORKER_POLL_MS) <= 0) {
        return true;
    }
    ssize_t bytes = recv(worker->socket, worker->buffer, sizeof worker->buffer, 0);
    if (bytes <= 0) {
        return false;
    }
    size_t head = MIN((size_t)bytes, sizeof worker->outcome - worker->outcome_bytes);
    memcpy((char *)&worker->outcome + worker->outcome_bytes, worker->buffer, head);
    worker->outcome_bytes += head;
    (void)fwrite(worker->buffer + head, 1, (size_t)bytes - head, out);
    return true;
}

/* Copy the response of @worker. Return false if time runs out or the node stops before its end. */
static bool worker_await(struct worker *worker, struct http_request *request)
{
    struct http_api *api = request->ctx;
    uint64_t end_ns = kernel_now_mono_ns(NULL) + worker->job.timeout_ms * NS_PER_MS;

    while (worker_read(worker, request->out)) {
        uint64_t now_ns = kernel_now_mono_ns(NULL);
        if (now_ns < end_ns && !http_sleep(request, 0)) {
            (void)shutdown(worker->socket, SHUT_WR);
            end_ns = now_ns;
        }
        (void)pthread_mutex_lock(&api->lock);
        bool is_stopping = api->is_stopping;
        (void)pthread_mutex_unlock(&api->lock);
        if (is_stopping || now_ns > end_ns + (uint64_t)GRACE_MS * NS_PER_MS) {
            return false;
        }
    }
    return true;
}

static enum pyr_err worker_run(struct worker *worker,
                               struct http_request *request,
                               struct pyr_error *reterr)
{
    uint64_t start_ns = kernel_now_mono_ns(NULL);
    int status = 0;

    TRY(worker_start(worker, reterr));
    bool has_ended = worker_await(worker, request);
    if (!has_ended) {
        (void)kill(worker->pid, SIGKILL);
    }
    (void)close(worker->socket);
    while (waitpid(worker->pid, &status, 0) < 0 && errno == EINTR) {
    }
    if (worker->outcome_bytes < sizeof worker->outcome) { /* The worker has not logged its run. */
        struct pyr_sql_profile profile = {.runs = 1, .failures = 1};
        profile.execution_ns = profile.max_ns = kernel_now_mono_ns(NULL) - start_ns;
        query_remove_literals(worker->statement, false, profile.statement,
                              sizeof profile.statement);
        client_report_query(request->client, &profile);
    } else if (has_ended && status == 0) {
        *reterr = worker->outcome;
        return reterr->code;
    }
    if (!has_ended) {
        return err_set(reterr, PYR_ERR_TIMEOUT, SQL_TIMEOUT_TEXT, (int)worker->job.timeout_ms);
    }
    return err_set(reterr, PYR_ERR_FAILED,
                   "the SQL worker ended with wait status %d; try the statement with pyralog sql",
                   status);
}

/* Return a slot for the statement of @request, or NULL. One user may have half of the slots. */
static const char **take_slot(struct http_request *request)
{
    struct http_api *api = request->ctx;
    const char **slot = NULL;
    size_t own_count = 0;

    (void)pthread_mutex_lock(&api->lock);
    for (size_t index = 0; index < HTTP_SQL_WORKERS_MAX; index++) {
        const char *user = api->sql_users[index];
        slot = user ? slot : &api->sql_users[index];
        own_count += user && request->user && strcmp(user, request->user) == 0;
    }
    slot = own_count < HTTP_SQL_WORKERS_MAX / 2 ? slot : NULL;
    if (slot) {
        *slot = request->user ? request->user : "";
    }
    (void)pthread_mutex_unlock(&api->lock);
    return slot;
}

static enum pyr_err run_job(struct worker *worker,
                            struct http_request *request,
                            struct pyr_error *reterr)
{
    struct http_api *api = request->ctx;

    TRY(prepare_job(request, worker, reterr));
    const char **slot = take_slot(request);
    if (!slot) {
        request->status = 429;
        return err_set(reterr, PYR_ERR_BUSY,
                       "a node runs at most %d SQL statements at once, and %d for one user; retry",
                       HTTP_SQL_WORKERS_MAX, HTTP_SQL_WORKERS_MAX / 2);
    }
    enum pyr_err err = worker_run(worker, request, reterr);
    (void)pthread_mutex_lock(&api->lock);
    *slot = NULL;
    (void)pthread_mutex_unlock(&api->lock);
    return err;
}

static enum pyr_err post_statement(struct http_request *request, struct pyr_error *reterr)
{
    struct worker *worker = calloc(1, sizeof *worker);
    if (!worker) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an SQL statement");
    }
    enum pyr_err err = run_job(worker, request, reterr);
    secret_erase(&worker->job, sizeof worker->job);
    free(worker);
    return err;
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
    {.pattern = NULL},
};
