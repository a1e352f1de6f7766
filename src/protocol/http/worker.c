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
    GRACE_MS = 2000, /* For a worker to start, or to report its statement and exit. */
    WORKER_POLL_MS = 50,
    SLOT_COUNT = WORKER_KIND_COUNT * HTTP_WORKERS_MAX,
};

/* The memory of a worker, including what it needs to start and what its relay needs. */
#define WORKER_BYTES_MIN   ((uint64_t)(12 * MIB))
#define WORKER_BYTES_MAX   ((uint64_t)(388 * MIB))
#define WORKER_START_BYTES ((uint64_t)(4 * MIB))

static const struct {
    const char *command;
    const char *job;    /* What a worker does, for messages. */
    const char *advice; /* What else the user can do. */
    bool uses_cluster;
    bool waits_for_slot;
} kinds[WORKER_KIND_COUNT] = {
    [WORKER_SQL] = {"sql", "SQL statement", "use pyralog sql", .uses_cluster = true},
    [WORKER_SCHEMA] = {"schema", "schema check", "send fewer schemas at a time",
                       .waits_for_slot = true},
};

enum worker_end { WORKER_RUNNING, WORKER_EXITED, WORKER_TIMED_OUT, WORKER_DISPLACED };

struct worker {
    struct http_api *api;
    struct http_request *request;
    struct worker_call *call;
    struct worker_header header;
    char user[ACCOUNT_NAME_BYTES_MAX]; /* The name of `account`, for messages. */
    uint64_t account;
    struct worker_slot *slot; /* Another worker may take it over. */
    uint64_t charged_bytes;
    struct relay *relay;
    pid_t pid;
    int socket;
    int service; /* The node's end of WORKER_SERVICE_FD, or -1. */
    struct pyr_error outcome;
    size_t outcome_bytes; /* The part of `outcome` that has arrived. */
    uint8_t buffer[16 << 10];
};

/* -- Sharing the slots and the memory -- */

static void find_account(struct worker *worker)
{
    const struct http_request *request = worker->request;
    const char *colon = strrchr(request->address, ':');
    struct bytes name = bytes_of_text(request->user ? request->user : request->address);

    if (!request->user && colon) {
        name.count = (size_t)(colon - request->address);
    }
    worker->account = request->user ? account_of_user(name) : account_of_host(name);
    (void)snprintf(worker->user, sizeof worker->user, "%.*s", (int)name.count,
                   (const char *)name.data);
}

static size_t count_slots(const struct worker_slot *slots, uint64_t account)
{
    size_t count = 0;

    for (size_t index = 0; index < HTTP_WORKERS_MAX; index++) {
        count += slots[index].worker && slots[index].account == account;
    }
    return count;
}

/* Return a free slot, or else one of the account that has the most, if that leaves it no fewer than
 * @account. Otherwise return NULL. */
static struct worker_slot *choose_slot(struct worker_slot *slots, uint64_t account)
{
    struct worker_slot *chosen = NULL;
    size_t count_min = count_slots(slots, account) + 2;

    for (struct worker_slot *slot = slots; slot < slots + HTTP_WORKERS_MAX; slot++) {
        if (!slot->worker) {
            return slot;
        }
        size_t count = count_slots(slots, slot->account);
        if (count >= count_min) {
            chosen = slot;
            count_min = count;
        }
    }
    return chosen;
}

static bool take_slot(struct worker *worker)
{
    struct http_api *api = worker->api;

    (void)pthread_mutex_lock(&api->lock);
    worker->slot = choose_slot(api->worker_slots[worker->call->kind], worker->account);
    if (worker->slot) {
        *worker->slot = (struct worker_slot){.worker = worker,
                                             .account = worker->account,
                                             .taken_ns = kernel_now_mono_ns(NULL)};
    }
    (void)pthread_mutex_unlock(&api->lock);
    return worker->slot != NULL;
}

/* The caller must hold the lock. */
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
    if (worker->slot && worker->slot->worker == worker) {
        worker->slot->bytes = bytes;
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
        worker->header.memory_bytes = worker->charged_bytes - WORKER_START_BYTES;
    }
    (void)pthread_mutex_unlock(&worker->api->lock);
    return worker->charged_bytes > 0;
}

static enum pyr_err admit_worker(struct worker *worker, struct pyr_error *reterr)
{
    enum worker_kind kind = worker->call->kind;
    uint64_t patience_ms = kinds[kind].waits_for_slot ? worker->call->timeout_ms : 0;
    uint64_t waited_ms = 0;

    for (; !take_slot(worker); waited_ms += WORKER_POLL_MS) {
        if (waited_ms >= patience_ms || !http_sleep(worker->request, WORKER_POLL_MS)) {
            return err_set(reterr, PYR_ERR_BUSY, "a node runs at most %d %ss at once; retry",
                           HTTP_WORKERS_MAX, kinds[kind].job);
        }
    }
    /* After a refusal, caches and larger accounts make space. */
    for (; !take_memory(worker); waited_ms += WORKER_POLL_MS) {
        if (waited_ms >= patience_ms + GRACE_MS || !http_sleep(worker->request, WORKER_POLL_MS)) {
            return err_set(reterr, PYR_ERR_BUSY,
                           "the node has no memory for another %s of '%s'; retry, raise "
                           "limits.memory, or %s",
                           kinds[kind].job, worker->user, kinds[kind].advice);
        }
    }
    return PYR_OK;
}

/* Return slot @index, treating the SQL slots and the schema slots as one array. */
static const struct worker_slot *slot_at(const struct http_api *api, size_t index)
{
    return &api->worker_slots[index / HTTP_WORKERS_MAX][index % HTTP_WORKERS_MAX];
}

static uint64_t sum_worker_bytes(const struct http_api *api, uint64_t account)
{
    uint64_t bytes = 0;

    for (size_t index = 0; index < SLOT_COUNT; index++) {
        const struct worker_slot *slot = slot_at(api, index);
        bytes += slot->account == account ? slot->bytes : 0;
    }
    return bytes;
}

static bool is_over_share(const struct http_api *api, const struct worker_slot *slot)
{
    return slot->bytes > 0 && budget_excess(api->io, slot->account, MEMORY_WORKERS) > 0;
}

/* Return whether the worker in @slot must give up its memory now. A sudden shortage puts several
 * accounts over their shares at once, although the memory of one worker may end it. The caller must
 * hold the lock. */
static bool must_give_way(const struct http_api *api, const struct worker_slot *slot)
{
    if (!is_over_share(api, slot)) {
        return false;
    }
    uint64_t own_bytes = sum_worker_bytes(api, slot->account);
    for (size_t index = 0; index < SLOT_COUNT; index++) {
        const struct worker_slot *other = slot_at(api, index);
        if (other->account == slot->account || !is_over_share(api, other)) {
            continue;
        }
        uint64_t bytes = sum_worker_bytes(api, other->account);
        if (bytes > own_bytes || (bytes == own_bytes && other->taken_ns < slot->taken_ns)) {
            return false;
        }
    }
    return true;
}

static void release_worker(struct worker *worker)
{
    (void)pthread_mutex_lock(&worker->api->lock);
    set_charge(worker, 0);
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

/* Start a worker whose descriptors are @fds; a negative one stands for /dev/null. Return
 * 0 or an errno value. Unlike fork, posix_spawn does not copy the node's page tables. */
static int spawn_worker(enum worker_kind kind, const int fds[static WORKER_FD_END], pid_t *ret_pid)
{
    char *const words[] = {(char[]){"pyralog"}, (char[]){"http-worker"},
                           bytes_unconst(kinds[kind].command), NULL};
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
    error =
        error ? error : posix_spawn(ret_pid, "/proc/self/exe", &actions, NULL, words, environment);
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
    enum worker_end end = WORKER_RUNNING;

    (void)pthread_mutex_lock(&api->lock);
    if (api->is_stopping) {
        end = WORKER_TIMED_OUT;
    } else if (worker->slot->worker != worker || must_give_way(api, worker->slot)) {
        end = WORKER_DISPLACED;
        set_charge(worker, 0); /* At once, so that the user's other workers survive. */
    }
    (void)pthread_mutex_unlock(&api->lock);
    return end;
}

/* Copy the response of @worker, until it exits or must be killed. */
static enum worker_end worker_await(struct worker *worker)
{
    uint64_t end_ns = kernel_now_mono_ns(NULL) + worker->header.timeout_ms * NS_PER_MS;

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
    if (end == WORKER_TIMED_OUT) {
        return err_set(reterr, PYR_ERR_TIMEOUT, "the %s exceeded its limit of %d ms", job,
                       (int)call->timeout_ms);
    }
    if (end == WORKER_DISPLACED) {
        worker->request->status = 429;
        return err_set(reterr, PYR_ERR_BUSY,
                       "the %s was stopped because '%s' holds more than its share of the "
                       "node's workers or memory; retry, or %s",
                       job, worker->user, kinds[call->kind].advice);
    }
    if (WIFSIGNALED(status)) {
        return err_set(reterr, PYR_ERR_FAILED,
                       "the worker of the %s was ended by signal %d; retry, and if that happens "
                       "again, look for an OOM kill or a crash in the kernel log of the node",
                       job, WTERMSIG(status));
    }
    return err_set(reterr, PYR_ERR_FAILED, "the worker of the %s exited early with status %d", job,
                   WEXITSTATUS(status));
}

enum pyr_err worker_call_run(struct http_api *api,
                             struct http_request *request,
                             struct worker_call *call,
                             struct pyr_error *reterr)
{
    struct worker *worker = io_alloc(api->io, sizeof *worker, _Alignof(struct worker));

    if (!worker) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a worker");
    }
    worker->api = api;
    worker->request = request;
    worker->call = call;
    worker->socket = worker->service = -1;
    worker->header.timeout_ms = call->timeout_ms;
    worker->header.job_bytes = call->job.count;
    worker->header.has_service = call->serve != NULL;
    (void)snprintf(worker->header.addresses, sizeof worker->header.addresses, "%s",
                   api->client_address);
    find_account(worker);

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
