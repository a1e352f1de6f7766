/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/sql.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/time_units.h"
#include "client/admin/slow_queries.h"
#include "client/api.h"
#include "client/relay.h"
#include "io/budget.h"
#include "io/system.h"
#include "protocol/http/api.h"
#include "protocol/http/body.h"

enum {
    RUN_MS_DEFAULT = 30000,
    RUN_MS_MAX = 300000,
    GRACE_MS = 2000, /* For a worker to start, or to report its statement and exit. */
    WORKER_POLL_MS = 50,
};

/* The memory of a worker, including what it needs to start and what its relay needs. */
#define WORKER_BYTES_MIN   ((uint64_t)(12 * MIB))
#define WORKER_BYTES_MAX   ((uint64_t)(388 * MIB))
#define WORKER_START_BYTES ((uint64_t)(4 * MIB))

enum worker_end { WORKER_RUNNING, WORKER_EXITED, WORKER_TIMED_OUT, WORKER_DISPLACED };

struct worker {
    struct http_api *api;
    struct http_request *request;
    struct sql_job job;
    const char *statement;
    char user[ACCOUNT_NAME_BYTES_MAX]; /* The name of `account`, for messages. */
    uint32_t account;
    struct sql_slot *slot; /* Another worker may take it over. */
    uint64_t charged_bytes;
    struct relay *relay;
    pid_t pid;
    int socket;
    struct pyr_error outcome;
    size_t outcome_bytes; /* The part of `outcome` that has arrived. */
    char buffer[16 << 10];
};

static enum pyr_err prepare_job(struct worker *worker, struct pyr_error *reterr)
{
    const struct http_request *request = worker->request;
    struct sql_job *job = &worker->job;

    worker->statement = body_take_text(request->state, "statement", reterr);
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
    job->timeout_ms = timeout_ms < 0 ? RUN_MS_DEFAULT : (uint64_t)timeout_ms;
    (void)snprintf(job->addresses, sizeof job->addresses, "%s", worker->api->client_address);
    memcpy(job->body, request->body.data, request->body.count);
    return PYR_OK;
}

/* -- Sharing the slots and the memory -- */

static void find_account(struct worker *worker)
{
    const struct http_request *request = worker->request;
    const char *colon = strrchr(request->address, ':');
    struct bytes name = bytes_of_text(request->user ? request->user : request->address);

    if (!request->user && colon) {
        name.count = (size_t)(colon - request->address);
    }
    worker->account = budget_account_of(name);
    (void)snprintf(worker->user, sizeof worker->user, "%.*s", (int)name.count,
                   (const char *)name.data);
}

static size_t count_slots(const struct http_api *api, uint32_t account)
{
    size_t count = 0;

    for (size_t index = 0; index < HTTP_SQL_WORKERS_MAX; index++) {
        count += api->sql_slots[index].worker && api->sql_slots[index].account == account;
    }
    return count;
}

/* Return a free slot, or else one of the account that has the most, if that leaves it no fewer than
 * @account. Otherwise return NULL. */
static struct sql_slot *choose_slot(struct http_api *api, uint32_t account)
{
    struct sql_slot *chosen = NULL;
    size_t count_min = count_slots(api, account) + 2;

    for (struct sql_slot *slot = api->sql_slots; slot < api->sql_slots + HTTP_SQL_WORKERS_MAX;
         slot++) {
        if (!slot->worker) {
            return slot;
        }
        size_t count = count_slots(api, slot->account);
        if (count >= count_min) {
            chosen = slot;
            count_min = count;
        }
    }
    return chosen;
}

static void set_charge(struct worker *worker, uint64_t bytes)
{
    struct io *io = worker->api->io;
    int64_t change = (int64_t)bytes - (int64_t)worker->charged_bytes;

    if (change != 0) {
        budget_charge(io, worker->account, MEMORY_WORKERS, change);
        budget_name_account(io, worker->account, bytes_of_text(worker->user));
        budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, change);
        worker->charged_bytes = bytes;
    }
}

/* A worker takes a quarter of what its user may, so that the statement's own reads, and the
 * user's other clients, still fit. */
static bool take_memory(struct worker *worker)
{
    struct io *io = worker->api->io;

    (void)pthread_mutex_lock(&worker->api->lock);
    if (budget_admits(io, worker->account, MEMORY_WORKERS, WORKER_BYTES_MIN)) {
        uint64_t bytes = budget_available(io, worker->account, MEMORY_WORKERS) / 4;
        set_charge(worker, MAX(MIN(bytes, WORKER_BYTES_MAX), WORKER_BYTES_MIN));
        worker->job.memory_bytes = worker->charged_bytes - WORKER_START_BYTES;
    }
    (void)pthread_mutex_unlock(&worker->api->lock);
    return worker->charged_bytes > 0;
}

static enum pyr_err admit_worker(struct worker *worker, struct pyr_error *reterr)
{
    struct http_api *api = worker->api;

    (void)pthread_mutex_lock(&api->lock);
    worker->slot = choose_slot(api, worker->account);
    if (worker->slot) {
        *worker->slot = (struct sql_slot){worker, worker->account};
    }
    (void)pthread_mutex_unlock(&api->lock);
    if (!worker->slot) {
        return err_set(reterr, PYR_ERR_BUSY, "a node runs at most %d SQL statements at once; retry",
                       HTTP_SQL_WORKERS_MAX);
    }
    /* After a refusal, caches and larger accounts make space. */
    for (int waited_ms = 0; !take_memory(worker); waited_ms += WORKER_POLL_MS) {
        if (waited_ms >= GRACE_MS || !http_sleep(worker->request, WORKER_POLL_MS)) {
            return err_set(reterr, PYR_ERR_BUSY,
                           "the node has no memory for another SQL statement of '%s'; retry, raise "
                           "limits.memory, or use pyralog sql",
                           worker->user);
        }
    }
    return PYR_OK;
}

static void release_worker(struct worker *worker)
{
    set_charge(worker, 0);
    (void)pthread_mutex_lock(&worker->api->lock);
    if (worker->slot && worker->slot->worker == worker) {
        worker->slot->worker = NULL;
    }
    (void)pthread_mutex_unlock(&worker->api->lock);
}

/* -- The process -- */

/* The environment may hold secrets, such as the keys of the object store. A worker gets only what
 * it needs to load its libraries and to convert local times. */
static void filter_environment(char *ret_kept[static 3])
{
    size_t count = 0;

    for (char **entry = environ; *entry && count < 2; entry++) {
        if (strncmp(*entry, "LD_LIBRARY_PATH=", strlen("LD_LIBRARY_PATH=")) == 0 ||
            strncmp(*entry, "TZ=", strlen("TZ=")) == 0) {
            ret_kept[count++] = *entry;
        }
    }
    ret_kept[count] = NULL;
}

/* Return 0 or an errno value. Unlike fork, posix_spawn does not copy the node's page tables. */
static int spawn_worker(int job_fd, int relay_fd, pid_t *ret_pid)
{
    char *const words[] = {(char[]){"pyralog"}, (char[]){"sql"}, (char[]){"--http-worker"}, NULL};
    char *environment[3];
    posix_spawn_file_actions_t actions;

    filter_environment(environment);
    (void)posix_spawn_file_actions_init(&actions);
    int error = posix_spawn_file_actions_adddup2(&actions, job_fd, STDIN_FILENO);
    error = error ? error : posix_spawn_file_actions_adddup2(&actions, job_fd, STDOUT_FILENO);
    error = error ? error : posix_spawn_file_actions_adddup2(&actions, relay_fd, SQL_RELAY_FD);
    /* A worker must not write to the node's log. */
    error =
        error ? error
              : posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
    error =
        error ? error : posix_spawn(ret_pid, "/proc/self/exe", &actions, NULL, words, environment);
    (void)posix_spawn_file_actions_destroy(&actions);
    return error;
}

static enum pyr_err worker_start(struct worker *worker, struct pyr_error *reterr)
{
    int ends[2] = {-1, -1};
    int relay_end = -1;

    TRY(relay_open(worker->api->io, worker->request->client->client, &worker->relay, &relay_end,
                   reterr));
    int error = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0
                    ? spawn_worker(ends[1], relay_end, &worker->pid)
                    : errno;
    (void)close(relay_end);
    (void)close(ends[1]);
    if (error != 0) {
        (void)close(ends[0]);
        relay_close(worker->relay);
        return err_set_errno(reterr, error, "cannot start an SQL worker");
    }
    worker->socket = ends[0];
    if (send(ends[0], &worker->job, sizeof worker->job, MSG_NOSIGNAL) != sizeof worker->job) {
        (void)shutdown(ends[0], SHUT_WR); /* The worker reports the incomplete job. */
    }
    return PYR_OK;
}

/* Wait briefly for @worker, serve its relay, and copy its output. Return false at its end. */
static bool worker_read(struct worker *worker)
{
    struct pollfd waits[] = {{.fd = worker->socket, .events = POLLIN},
                             {.fd = relay_fd(worker->relay), .events = POLLIN}};

    (void)poll(waits, COUNT_OF(waits), WORKER_POLL_MS);
    if (waits[1].revents != 0) {
        relay_serve(worker->relay);
    }
    if (waits[0].revents == 0) {
        return true;
    }
    ssize_t bytes = recv(worker->socket, worker->buffer, sizeof worker->buffer, 0);
    if (bytes <= 0) {
        return false;
    }
    size_t head = MIN((size_t)bytes, sizeof worker->outcome - worker->outcome_bytes);
    memcpy((char *)&worker->outcome + worker->outcome_bytes, worker->buffer, head);
    worker->outcome_bytes += head;
    (void)fwrite(worker->buffer + head, 1, (size_t)bytes - head, worker->request->out);
    return true;
}

/* Return why @worker must be killed now, or WORKER_RUNNING. */
static enum worker_end check_worker(struct worker *worker)
{
    struct http_api *api = worker->api;
    enum worker_end end = WORKER_RUNNING;

    (void)pthread_mutex_lock(&api->lock);
    if (api->is_stopping) {
        end = WORKER_TIMED_OUT;
    } else if (worker->slot->worker != worker ||
               budget_excess(api->io, worker->account, MEMORY_WORKERS) > 0) {
        end = WORKER_DISPLACED;
        set_charge(worker, 0); /* At once, so that the user's other workers survive. */
    }
    (void)pthread_mutex_unlock(&api->lock);
    return end;
}

/* Copy the response of @worker, until it exits or must be killed. */
static enum worker_end worker_await(struct worker *worker)
{
    uint64_t end_ns = kernel_now_mono_ns(NULL) + worker->job.timeout_ms * NS_PER_MS;

    while (worker_read(worker)) {
        uint64_t now_ns = kernel_now_mono_ns(NULL);
        if (now_ns < end_ns && !http_sleep(worker->request, 0)) {
            (void)shutdown(worker->socket, SHUT_WR);
            end_ns = now_ns;
        }
        enum worker_end end = now_ns > end_ns + (uint64_t)GRACE_MS * NS_PER_MS
                                  ? WORKER_TIMED_OUT
                                  : check_worker(worker);
        if (end != WORKER_RUNNING) {
            return end;
        }
    }
    return WORKER_EXITED;
}

/* The worker may have been taken over, so its outcome is untrusted. */
static enum pyr_err take_outcome(const struct worker *worker, struct pyr_error *reterr)
{
    const struct pyr_error *outcome = &worker->outcome;

    if (outcome->code == PYR_OK) {
        return PYR_OK;
    }
    return err_set(reterr, outcome->code, "%.*s", (int)sizeof outcome->message - 1,
                   outcome->message);
}

static enum pyr_err worker_run(struct worker *worker, struct pyr_error *reterr)
{
    uint64_t start_ns = kernel_now_mono_ns(NULL);
    int status = 0;

    TRY(worker_start(worker, reterr));
    enum worker_end end = worker_await(worker);
    /* A worker that has only closed its output must not stay. One that exits keeps its status. */
    (void)kill(worker->pid, SIGKILL);
    (void)close(worker->socket);
    while (waitpid(worker->pid, &status, 0) < 0 && errno == EINTR) {
    }
    relay_close(worker->relay);
    if (worker->outcome_bytes < sizeof worker->outcome) { /* The worker has not logged its run. */
        struct pyr_sql_profile profile = {.runs = 1, .failures = 1};
        profile.execution_ns = profile.max_ns = kernel_now_mono_ns(NULL) - start_ns;
        query_remove_literals(worker->statement, false, profile.statement,
                              sizeof profile.statement);
        client_report_query(worker->request->client, &profile);
    } else if (end == WORKER_EXITED && status == 0) {
        return take_outcome(worker, reterr);
    }
    if (end == WORKER_TIMED_OUT) {
        return err_set(reterr, PYR_ERR_TIMEOUT, SQL_TIMEOUT_TEXT, (int)worker->job.timeout_ms);
    }
    if (end == WORKER_DISPLACED) {
        worker->request->status = 429;
        return err_set(reterr, PYR_ERR_BUSY,
                       "the statement was stopped because '%s' holds more than its share of the "
                       "node's SQL workers or memory; retry, or use pyralog sql",
                       worker->user);
    }
    return err_set(reterr, PYR_ERR_FAILED,
                   "the SQL worker ended with wait status %d; try the statement with pyralog sql",
                   status);
}

static enum pyr_err run_job(struct worker *worker, struct pyr_error *reterr)
{
    TRY(prepare_job(worker, reterr));
    find_account(worker);
    enum pyr_err err = admit_worker(worker, reterr);
    if (err == PYR_OK) {
        err = worker_run(worker, reterr);
    } else {
        worker->request->status = 429;
    }
    release_worker(worker);
    return err;
}

/* -- Routes -- */

static enum pyr_err post_statement(struct http_request *request, struct pyr_error *reterr)
{
    struct worker *worker = calloc(1, sizeof *worker);
    if (!worker) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an SQL statement");
    }
    worker->api = request->ctx;
    worker->request = request;
    enum pyr_err err = run_job(worker, reterr);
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
