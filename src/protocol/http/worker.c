/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/worker.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/time_units.h"
#include "client/api.h"
#include "client/relay.h"
#include "io/budget.h"
#include "io/system.h"
#include "protocol/http/api.h"

enum {
    GRACE_MS = 2000, /* For a worker to finish a short job, or to report its statement and exit. */
    WORKER_POLL_MS = 50,
};

/* The memory of a worker, including what it needs to start and what its relay needs. */
#define WORKER_BYTES_MIN   ((uint64_t)(12 * MIB))
#define WORKER_BYTES_MAX   ((uint64_t)(388 * MIB))
#define WORKER_START_BYTES ((uint64_t)(4 * MIB))

/* What a waiting worker leaves to the other requests of its account. */
#define WORKER_SPARED_BYTES ((uint64_t)(2 * MIB))

static const struct {
    const char *command;
    const char *job;    /* What a worker does, for messages. */
    const char *advice; /* What else the user can do. */
    bool uses_cluster;
} kinds[WORKER_KIND_COUNT] = {
    [WORKER_SQL] = {"sql", "SQL statement", "use pyralog sql", .uses_cluster = true},
    [WORKER_SCHEMA] = {"schema", "schema check", "send fewer schemas at a time",
                       .uses_cluster = false},
};

enum worker_end {
    WORKER_RUNNING,
    WORKER_EXITED,
    WORKER_TIMED_OUT,
    WORKER_DISPLACED,
    WORKER_NODE_STOPS
};

struct worker {
    struct http_api *api;
    struct http_request *request;
    struct worker_call *call;
    struct worker_header header;
    struct http_ticket ticket;
    bool lacks_slot; /* Why the worker waits; otherwise it lacks memory. */
    bool is_displaced;
    bool is_squeezed; /* It would have had much more memory without the other requests. */
    uint64_t admitted_ns;
    uint64_t charged_bytes;
    struct relay *relay;
    pid_t pid;
    int socket;
    int service; /* The node's end of WORKER_SERVICE_FD, or -1. */
    struct pyr_error outcome;
    size_t outcome_bytes; /* The part of `outcome` that has arrived. */
    uint8_t buffer[16 << 10];
};

/* -- Sharing the slots and the memory. The caller holds the queue's lock. -- */

static struct worker *worker_of(struct http_ticket *ticket)
{
    return container_of(ticket, struct worker, ticket);
}

static void set_charge(struct worker *worker, uint64_t bytes)
{
    const struct http_request *request = worker->request;
    struct io *io = worker->api->io;
    int64_t change = (int64_t)bytes - (int64_t)worker->charged_bytes;

    budget_charge(io, request->account, MEMORY_WORKERS, change);
    budget_name_account(io, request->account, bytes_of_text(request->owner.text));
    budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, change);
    worker->charged_bytes = bytes;
}

/* A worker takes a quarter of what its user may, so that the statement's own reads, and the user's
 * other clients, still fit.
 *
 * Busy clients take memory as soon as it is free, so that much may never be free at once. Unless a
 * running worker will hand over its memory, one waiting worker therefore keeps what it can get. */
static bool take_memory(struct worker_pool *pool, struct worker *worker)
{
    struct io *io = worker->api->io;
    uint64_t account = worker->request->account;
    struct worker *collector = pool->collector ? worker_of(pool->collector) : worker;
    uint64_t collected_bytes = collector->charged_bytes;

    set_charge(collector, 0); /* Any worker may start with that memory. */
    pool->collector = nullptr;
    uint64_t available = budget_available(io, account, MEMORY_WORKERS);
    if (budget_admits(io, account, MEMORY_WORKERS, WORKER_BYTES_MIN)) {
        uint64_t busy_bytes =
            budget_read(io).uses[MEMORY_REQUESTS] + budget_read(io).uses[MEMORY_WORKERS];
        uint64_t idle_share = MIN((available + busy_bytes) / 4, WORKER_BYTES_MAX);
        set_charge(worker, MAX(MIN(available / 4, WORKER_BYTES_MAX), WORKER_BYTES_MIN));
        worker->is_squeezed = idle_share > worker->charged_bytes + (worker->charged_bytes / 4);
        worker->header.memory_bytes = worker->charged_bytes - WORKER_START_BYTES;
        return true;
    }
    if (pool->queue.admitted_count > 0) {
        return false;
    }
    available -= MIN(available, WORKER_SPARED_BYTES);
    if (collector == worker || available > collected_bytes) {
        collector = worker;
        collected_bytes = available;
    }
    set_charge(collector, collected_bytes);
    pool->collector = &collector->ticket;
    return false;
}

static bool try_admit_worker(struct http_queue *queue, struct http_ticket *ticket)
{
    struct worker *worker = worker_of(ticket);
    size_t count = 0;

    LIST_FOREACH (link, &queue->admitted) {
        if (container_of(link, struct worker, ticket.link)->call->kind == worker->call->kind) {
            count++;
        }
    }
    worker->lacks_slot = count >= HTTP_WORKERS_MAX;
    return !worker->lacks_slot && take_memory(&worker->api->workers, worker);
}

/* Return whether @worker, which has run for a while, must give up its slot and its memory. */
static bool must_give_way(const struct http_queue *queue, const struct worker *worker)
{
    struct io *io = worker->api->io;
    uint64_t account = worker->request->account;
    size_t count = http_queue_account_count(queue, &worker->ticket);

    if (count == 1) {
        return false;
    }
    LIST_FOREACH (link, &queue->admitted) {
        const struct worker *other = container_of(link, struct worker, ticket.link);
        if (other->is_displaced || http_queue_account_count(queue, &other->ticket) > count) {
            return false; /* Stopping that one may be enough. */
        }
    }
    LIST_FOREACH (link, &queue->waiting) {
        const struct worker *other = container_of(link, struct worker, ticket.link);
        bool has_fewer = http_queue_account_count(queue, &other->ticket) + 2 <= count;
        /* An account that has filled its share with requests must end those instead. */
        uint64_t request_bytes = budget_held(io, other->request->account, MEMORY_REQUESTS);
        if (has_fewer && (other->lacks_slot || request_bytes < worker->charged_bytes)) {
            return true;
        }
    }
    /* Requests end by themselves, so they are no reason to stop a worker. */
    return budget_excess(io, account, MEMORY_WORKERS) > budget_read(io).uses[MEMORY_REQUESTS];
}

/* -- Waiting -- */

static enum pyr_err admit_worker(struct worker *worker, struct pyr_error *reterr)
{
    const struct worker_call *call = worker->call;

    worker->ticket =
        (struct http_ticket){.request = worker->request, .try_admit = try_admit_worker};
    if (http_queue_enter(&worker->api->workers.queue, &worker->ticket, call->timeout_ms)) {
        worker->admitted_ns = kernel_now_mono_ns(nullptr);
        return PYR_OK;
    }
    if (worker->lacks_slot) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "timed out after %d ms: a node runs at most %d %ss at once; retry",
                       (int)call->timeout_ms, HTTP_WORKERS_MAX, kinds[call->kind].job);
    }
    return err_set(reterr, PYR_ERR_BUSY,
                   "timed out after %d ms: the node has no memory for another %s of '%s'; retry, "
                   "raise limits.memory, or %s",
                   (int)call->timeout_ms, kinds[call->kind].job, worker->request->owner.text,
                   kinds[call->kind].advice);
}

static void release_worker(struct worker *worker)
{
    struct worker_pool *pool = &worker->api->workers;

    (void)pthread_mutex_lock(&pool->queue.lock);
    set_charge(worker, 0);
    if (pool->collector == &worker->ticket) {
        pool->collector = nullptr;
    }
    (void)pthread_mutex_unlock(&pool->queue.lock);
    http_queue_leave(&pool->queue, &worker->ticket);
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
    ret_kept[count] = nullptr;
}

/* Start a worker whose descriptors are @fds; a negative one stands for /dev/null. Return
 * 0 or an errno value. Unlike fork, posix_spawn does not copy the node's page tables. */
static int spawn_worker(enum worker_kind kind, const int fds[static WORKER_FD_END], pid_t *ret_pid)
{
    char *const words[] = {(char[]){"pyralog"}, (char[]){"http-worker"},
                           bytes_unconst(kinds[kind].command), nullptr};
    char *environment[3];
    int copies[WORKER_FD_END];
    posix_spawn_file_actions_t actions;
    int error = 0;

    filter_environment(environment);
    (void)posix_spawn_file_actions_init(&actions);
    for (int fd = 0; fd < WORKER_FD_END; fd++) {
        /* One of @fds may have the number that another is about to get. */
        copies[fd] = fds[fd] < 0 ? -1 : fcntl(fds[fd], F_DUPFD_CLOEXEC, WORKER_FD_END);
        error = error ? error
                : fds[fd] < 0
                    ? posix_spawn_file_actions_addopen(&actions, fd, "/dev/null", O_RDWR, 0)
                : copies[fd] < 0 ? errno
                                 : posix_spawn_file_actions_adddup2(&actions, copies[fd], fd);
    }
    error = error ? error
                  : posix_spawn(ret_pid, "/proc/self/exe", &actions, nullptr, words, environment);
    (void)posix_spawn_file_actions_destroy(&actions);
    for (int fd = 0; fd < WORKER_FD_END; fd++) {
        (void)close(copies[fd]);
    }
    return error;
}

bool worker_send(int socket, struct bytes data)
{
    while (data.count > 0) {
        ssize_t bytes = send(socket, data.data, data.count, MSG_NOSIGNAL);
        if (bytes < 0 && errno != EINTR) {
            return false;
        }
        data = bytes_after(data, (size_t)MAX(bytes, 0));
    }
    return true;
}

static enum pyr_err worker_start(struct worker *worker, struct pyr_error *reterr)
{
    const struct worker_call *call = worker->call;
    int ends[2] = {-1, -1};
    int service_ends[2] = {-1, -1};
    int relay_end = -1;

    if (kinds[call->kind].uses_cluster) {
        TRY(relay_open(worker->api->io, worker->request->client->client, &worker->relay, &relay_end,
                       reterr));
    }
    bool has_sockets =
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0 &&
        (!call->serve || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, service_ends) == 0);
    /* A worker must not write to the node's log. */
    const int fds[WORKER_FD_END] = {ends[1], ends[1], -1, relay_end, service_ends[1]};
    int error = has_sockets ? spawn_worker(call->kind, fds, &worker->pid) : errno;
    (void)close(relay_end);
    (void)close(ends[1]);
    (void)close(service_ends[1]);
    worker->socket = ends[0];
    worker->service = service_ends[0];
    if (error != 0) {
        return err_set_errno(reterr, error, "cannot start a worker for the %s",
                             kinds[call->kind].job);
    }
    /* The worker reads its whole job before it looks at any of it, so this does not block for
     * long. */
    if (!worker_send(worker->socket,
                     (struct bytes){(const uint8_t *)&worker->header, sizeof worker->header}) ||
        !worker_send(worker->socket, call->job)) {
        (void)shutdown(worker->socket, SHUT_WR); /* The worker reports the incomplete job. */
    }
    return PYR_OK;
}

/* Wait briefly for @worker, serve it, and copy its output. Return false at its end. */
static bool worker_read(struct worker *worker)
{
    const struct worker_call *call = worker->call;
    struct pollfd waits[] = {{.fd = worker->socket, .events = POLLIN},
                             {.fd = worker->relay ? relay_fd(worker->relay) : -1, .events = POLLIN},
                             {.fd = worker->service, .events = POLLIN}};

    (void)poll(waits, COUNT_OF(waits), WORKER_POLL_MS);
    if (waits[1].revents != 0) {
        relay_serve(worker->relay);
    }
    if (waits[2].revents != 0 && !call->serve(worker->request, worker->service)) {
        (void)close(worker->service);
        worker->service = -1;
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
    if (call->result) {
        outbuf_put(call->result, (struct bytes){worker->buffer + head, (size_t)bytes - head});
    } else {
        (void)fwrite(worker->buffer + head, 1, (size_t)bytes - head, worker->request->out);
    }
    return true;
}

/* Return why @worker must be killed now, or WORKER_RUNNING. */
static enum worker_end check_worker(struct worker *worker)
{
    struct http_api *api = worker->api;
    struct http_queue *queue = &api->workers.queue;

    (void)pthread_mutex_lock(&api->lock);
    bool is_stopping = api->is_stopping;
    (void)pthread_mutex_unlock(&api->lock);
    if (is_stopping) {
        return WORKER_NODE_STOPS;
    }
    if (kernel_now_mono_ns(nullptr) < worker->admitted_ns + ((uint64_t)GRACE_MS * NS_PER_MS)) {
        return WORKER_RUNNING;
    }
    (void)pthread_mutex_lock(&queue->lock);
    worker->is_displaced = must_give_way(queue, worker);
    (void)pthread_mutex_unlock(&queue->lock);
    return worker->is_displaced ? WORKER_DISPLACED : WORKER_RUNNING;
}

/* Copy the response of @worker, until it exits or must be killed. */
static enum worker_end worker_await(struct worker *worker)
{
    uint64_t end_ns = kernel_now_mono_ns(nullptr) + worker->header.timeout_ms * NS_PER_MS;

    while (worker_read(worker)) {
        uint64_t now_ns = kernel_now_mono_ns(nullptr);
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
    /* A serializer does not retry a schema that is called too large. */
    if (outcome->code == PYR_ERR_TOO_LARGE && worker->call->kind == WORKER_SCHEMA &&
        worker->is_squeezed) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "other requests hold the memory that the schema check needs; retry");
    }
    return err_set(reterr, outcome->code, "%.*s", (int)sizeof outcome->message - 1,
                   outcome->message);
}

/* Tell the client and the node's log that @worker has ended by itself, with the wait @status. */
static enum pyr_err report_death(const struct worker *worker, int status, struct pyr_error *reterr)
{
    const char *job = kinds[worker->call->kind].job;
    const char *owner = worker->request->owner.text;

    if (WIFSIGNALED(status)) {
        err_fill(reterr, PYR_ERR_FAILED,
                 "the worker of the %s of '%s' was ended by signal %d; retry, and if that "
                 "happens again, look for an OOM kill or a crash in the node's kernel log",
                 job, owner, WTERMSIG(status));
    } else {
        err_fill(reterr, PYR_ERR_FAILED, "the worker of the %s of '%s' exited early with status %d",
                 job, owner, WEXITSTATUS(status));
    }
    http_api_warn(worker->api, "worker_died", reterr->message);
    return PYR_ERR_FAILED;
}

static enum pyr_err supervise_worker(struct worker *worker, struct pyr_error *reterr)
{
    struct worker_call *call = worker->call;
    const char *job = kinds[call->kind].job;
    int status = 0;

    TRY(worker_start(worker, reterr));
    enum worker_end end = worker_await(worker);
    /* A worker that has only closed its output must not stay. One that exits keeps its status. */
    (void)kill(worker->pid, SIGKILL);
    while (waitpid(worker->pid, &status, 0) < 0 && errno == EINTR) {
    }
    call->is_cut_short = worker->outcome_bytes < sizeof worker->outcome;
    if (!call->is_cut_short && end == WORKER_EXITED && status == 0) {
        return take_outcome(worker, reterr);
    }
    if (end == WORKER_NODE_STOPS) {
        return err_set(reterr, PYR_ERR_CLOSED, "the node is stopping");
    }
    if (end == WORKER_TIMED_OUT) {
        return err_set(reterr, PYR_ERR_TIMEOUT, "the %s exceeded its limit of %d ms", job,
                       (int)call->timeout_ms);
    }
    if (end == WORKER_DISPLACED) {
        worker->request->status = 429;
        return err_set(reterr, PYR_ERR_BUSY,
                       "the %s was stopped because '%s' holds more than its share of the "
                       "node's workers or memory; retry, or %s",
                       job, worker->request->owner.text, kinds[call->kind].advice);
    }
    return report_death(worker, status, reterr);
}

enum pyr_err worker_call_run(struct http_api *api,
                             struct http_request *request,
                             struct worker_call *call,
                             struct pyr_error *reterr)
{
    struct worker *worker = io_alloc(api->io, sizeof *worker, alignof(struct worker));

    if (!worker) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a worker");
    }
    worker->api = api;
    worker->request = request;
    worker->call = call;
    worker->socket = worker->service = -1;
    worker->header.timeout_ms = call->timeout_ms;
    worker->header.job_bytes = call->job.count;
    worker->header.has_service = call->serve != nullptr;
    (void)snprintf(worker->header.addresses, sizeof worker->header.addresses, "%s",
                   api->client_address);

    enum pyr_err err = admit_worker(worker, reterr);
    if (err == PYR_OK) {
        err = supervise_worker(worker, reterr);
    } else {
        request->status = 429;
    }
    (void)close(worker->socket);
    (void)close(worker->service);
    if (worker->relay) {
        relay_close(worker->relay);
    }
    release_worker(worker);
    io_free(api->io, worker);
    return err;
}
