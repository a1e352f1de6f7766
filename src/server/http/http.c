/* SPDX-License-Identifier: Apache-2.0 */
#include "server/http/http.h"

#include <errno.h>
#include <microhttpd.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "io/budget.h"
#include "io/process.h"
#include "node/service/access_ops.h"
#include "protocol/http/authorization.h"
#include "protocol/http/body.h"
#include "protocol/http/login.h"
#include "protocol/http/schemas.h"
#include "server/http/http_internal.h"

enum { TIMEOUT_S = 10, RESPONSE_HEADER_BYTES = KIB };

/* An estimate for each connection: libmicrohttpd's buffers, the thread's stack, the exchange, and
 * small bodies. */
enum { CONNECTION_BYTES = 80 * KIB };

/* Concurrent requests of each kind. The remaining connections are left for probes. */
static const uint32_t requests_max[] = {[HTTP_ROUTE_NORMAL] = 48,
                                        [HTTP_ROUTE_LONG] = 16,
                                        [HTTP_ROUTE_SCRAPE] = 8};

#define DEFAULT_POLICY "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"

void http_log_warning(struct logger *logger, const char *event, const char *text)
{
    LOG(logger, LOGGER_WARNING, event, LOGGER_STRING("text", text));
}

/* -- Connections -- */

static struct socket_address remote_address_of(struct MHD_Connection *connection)
{
    const struct sockaddr *from =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
    struct socket_address remote = {
        .bytes = from->sa_family == AF_INET6 ? sizeof(struct sockaddr_in6) : sizeof *from};
    memcpy(&remote.storage, from, remote.bytes);
    return remote;
}

/* Return @address without its port. */
static struct bytes host_of(const char *address)
{
    const char *colon = strrchr(address, ':');

    return (struct bytes){(const uint8_t *)address, colon ? (size_t)(colon - address) : 0};
}

static uint64_t host_account_of(struct MHD_Connection *connection)
{
    const struct socket_address remote = remote_address_of(connection);
    char address[HTTP_ADDRESS_BYTES];
    socket_address_text(&remote, address, sizeof address);
    return account_of_host(host_of(address));
}

/* Add @bytes, which may be negative, to what the client's host holds for @connection. */
static void charge_host(struct http *http, struct MHD_Connection *connection, int64_t bytes)
{
    budget_charge(http->options.io, host_account_of(connection), MEMORY_SESSIONS, bytes);
    budget_count_external(http->options.io, MEMORY_EXTERNAL_LIBRARIES, bytes);
}

static bool connections_remove(struct http *http, const struct MHD_Connection *connection)
{
    size_t count = 0;
    for (size_t index = 0; index < http->connection_count; index++) {
        if (http->connections[index].connection != connection) {
            http->connections[count++] = http->connections[index];
        }
    }
    bool was_listed = count < http->connection_count;
    http->connection_count = count;
    return was_listed;
}

/* Return the least recently active connection of the host that has the most. */
static struct MHD_Connection *connections_choose_victim(const struct http *http)
{
    struct MHD_Connection *victim = nullptr;
    size_t count_max = 0;
    for (size_t first = 0; first + count_max < http->connection_count; first++) {
        size_t count = 0;
        for (size_t index = first; index < http->connection_count; index++) {
            count += http->connections[index].account == http->connections[first].account;
        }
        if (count > count_max) {
            count_max = count;
            victim = http->connections[first].connection;
        }
    }
    return victim;
}

/* Mark @connection as the most recently active. If the connection table is then full, close another
 * connection, so that slow clients cannot lock out health checks. */
static void connections_touch(struct http *http, struct MHD_Connection *connection)
{
    (void)connections_remove(http, connection);
    http->connections[http->connection_count++] =
        (struct listed_connection){connection, host_account_of(connection)};
    if (http->connection_count + http->busy_count < HTTP_CONNECTIONS_MAX) {
        return;
    }
    struct MHD_Connection *victim = connections_choose_victim(http);
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(victim, MHD_CONNECTION_INFO_CONNECTION_FD);
    if (info) {
        (void)shutdown(info->connect_fd, SHUT_RDWR); /* libmicrohttpd sees the end and closes it. */
    }
    (void)connections_remove(http, victim);
}

/* libmicrohttpd closes the new connection unless this returns MHD_YES. */
static enum MHD_Result on_accept_policy(void *ctx, const struct sockaddr *, socklen_t)
{
    struct http *http = ctx;
    if (process_lacks_files(http->options.files_reserved)) {
        http->refusal = "too many open files; close some connections, or raise ulimit -n";
        return MHD_NO;
    }
    return MHD_YES;
}

/* Put the socket of the new @connection on the budget. Return NULL, and end the connection, if out
 * of memory. */
static struct socket_memory *charge_socket(struct http *http, struct MHD_Connection *connection)
{
    int fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    const struct socket_address remote = remote_address_of(connection);
    struct socket_memory *memory = socket_set_add(http->options.sockets, fd, &remote);
    if (!memory) {
        (void)shutdown(fd, SHUT_RDWR);
    }
    return memory;
}

static void on_connection(void *ctx,
                          struct MHD_Connection *connection,
                          void **connection_ctx,
                          enum MHD_ConnectionNotificationCode code)
{
    struct http *http = ctx;
    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        *connection_ctx = charge_socket(http, connection);
    } else {
        socket_set_remove(http->options.sockets, *connection_ctx);
    }
    (void)pthread_mutex_lock(&http->lock);
    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        charge_host(http, connection, CONNECTION_BYTES);
        connections_touch(http, connection);
    } else {
        charge_host(http, connection, -CONNECTION_BYTES);
        (void)connections_remove(http, connection);
    }
    (void)pthread_mutex_unlock(&http->lock);
}

/* Set whether the time until the next call counts as inactivity of the client. */
static void set_timeout(struct MHD_Connection *connection, bool is_on)
{
    (void)MHD_set_connection_option(connection, MHD_CONNECTION_OPTION_TIMEOUT,
                                    is_on ? (unsigned)TIMEOUT_S : 0U);
}

/* -- Handlers -- */

/* A user gets at most three quarters of the handlers that other users leave. */
static bool try_admit_handler(struct http_queue *queue, struct http_ticket *ticket)
{
    struct exchange *exchange = container_of(ticket, struct exchange, handler_ticket);
    size_t own_count = http_queue_account_count(queue, ticket);
    size_t free_count = requests_max[exchange->route->kind] - queue->admitted_count;

    exchange->is_over_share =
        exchange->request.user && own_count > 0 && own_count >= (own_count + free_count) * 3 / 4;
    return free_count > 0 && !exchange->is_over_share;
}

static enum pyr_err refuse_handler(struct exchange *exchange, struct pyr_error *reterr)
{
    if (exchange->is_over_share) {
        exchange->request.status = MHD_HTTP_TOO_MANY_REQUESTS;
        return err_set(reterr, PYR_ERR_BUSY,
                       "user '%s' has too many concurrent HTTP requests; send fewer at a time",
                       exchange->request.user);
    }
    exchange->http->refusal = "too many concurrent HTTP requests; spread them over more nodes";
    return err_set(reterr, PYR_ERR_BUSY, "too many concurrent HTTP requests; retry");
}

/* Wait until the handler of @exchange may run. */
static enum pyr_err exchange_admit(struct exchange *exchange,
                                   struct MHD_Connection *connection,
                                   struct pyr_error *reterr)
{
    struct http *http = exchange->http;
    const struct http_route *route = exchange->route;
    (void)pthread_mutex_lock(&http->lock);
    if (connections_remove(http, connection)) {
        connections_touch(http, connection);
    }
    (void)pthread_mutex_unlock(&http->lock);
    if (route->kind >= HTTP_ROUTE_SCRAPE && !exchange->request.login) { /* It never blocks. */
        return PYR_OK;
    }
    /* Streams do not end by themselves, so one stream would wait for the others in vain. */
    bool is_stream = route->content_type && strcmp(route->content_type, HTTP_EVENTS) == 0;
    struct http_queue *queue = &http->handlers[route->kind];
    struct http_ticket *ticket = &exchange->handler_ticket;
    *ticket = (struct http_ticket){.request = &exchange->request, .try_admit = try_admit_handler};
    if (!http_queue_enter(queue, ticket, is_stream ? 0 : HTTP_QUEUE_WAIT_MS)) {
        return refuse_handler(exchange, reterr);
    }
    (void)pthread_mutex_lock(&http->lock);
    bool is_open = connections_remove(http, connection);
    if (is_open) {
        http->busy_count++;
    }
    (void)pthread_mutex_unlock(&http->lock);
    if (!is_open) {
        http_queue_leave(queue, ticket);
        return refuse_handler(exchange, reterr);
    }
    return PYR_OK;
}

/* Undo exchange_admit, if that is still necessary. */
static void exchange_dismiss(struct exchange *exchange, struct MHD_Connection *connection)
{
    struct http *http = exchange->http;
    if (!exchange->handler_ticket.is_admitted) {
        return;
    }
    (void)pthread_mutex_lock(&http->lock);
    http->busy_count--;
    connections_touch(http, connection);
    (void)pthread_mutex_unlock(&http->lock);
    http_queue_leave(&http->handlers[exchange->route->kind], &exchange->handler_ticket);
}

/* -- Requests -- */

/* Allocate the exchange for a request line. libmicrohttpd shows the undecoded @target only here. */
static void *on_target(void *ctx, const char *target, struct MHD_Connection *connection)
{
    struct socket_memory *socket =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
    if (!socket) {
        return nullptr;
    }
    struct exchange *exchange = calloc(1, sizeof *exchange);
    if (!exchange) {
        return nullptr;
    }
    struct http_request *request = &exchange->request;
    exchange->http = ctx;
    exchange->socket = socket;
    exchange->upload.exchange = exchange->page.exchange = exchange;
    exchange->budget = (struct reader_budget){http_charge, exchange};
    request->budget = &exchange->budget;
    exchange->patient_budget = (struct reader_budget){http_charge_patiently, exchange};
    request->patient_budget = &exchange->patient_budget;
    request->out =
        fopencookie(&exchange->page, "w", (cookie_io_functions_t){.write = http_body_write});
    if (!request->out) {
        free(exchange);
        return nullptr;
    }
    request->socket =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    if (snprintf(request->target, sizeof request->target, "%s", target) >= HTTP_TARGET_BYTES_MAX) {
        request->status = MHD_HTTP_URI_TOO_LONG;
        err_fill(&exchange->error, PYR_ERR_TOO_LARGE, "the URL is too long (maximum %d bytes)",
                 HTTP_TARGET_BYTES_MAX - 1);
    }
    (void)pthread_mutex_lock(&exchange->http->lock);
    list_push_back(&exchange->http->exchanges, &exchange->link);
    (void)pthread_mutex_unlock(&exchange->http->lock);
    return exchange;
}

static void on_completed(void *,
                         struct MHD_Connection *connection,
                         void **request_ctx,
                         enum MHD_RequestTerminationCode)
{
    struct exchange *exchange = *request_ctx;
    if (!exchange) {
        return;
    }
    if (exchange->request.release) {
        exchange->request.release(exchange->request.state);
    }
    http_schemas_close(&exchange->request);
    exchange_dismiss(exchange, connection);
    http_login_end(exchange->http->options.logins, &exchange->request);
    (void)fclose(exchange->request.out);
    http_body_clear(&exchange->upload);
    http_body_clear(&exchange->page);
    http_queue_leave(&exchange->http->uploads, &exchange->upload_ticket);
    (void)pthread_mutex_lock(&exchange->http->lock);
    list_remove(&exchange->link);
    (void)pthread_mutex_unlock(&exchange->http->lock);
    free(exchange);
    *request_ctx = nullptr;
}

static const char *header_of(struct MHD_Connection *connection, const char *name)
{
    return MHD_lookup_connection_value(connection, MHD_HEADER_KIND, name);
}

static void store_remote_address(struct http_request *request, struct MHD_Connection *connection)
{
    const struct socket_address remote = remote_address_of(connection);
    socket_address_text(&remote, request->address, sizeof request->address);
}

static void store_account(struct http_request *request)
{
    const struct bytes name =
        request->user ? bytes_of_text(request->user) : host_of(request->address);

    request->account = request->user ? account_of_user(name) : account_of_host(name);
    request->owner = account_name_of(name);
}

/* Log @request in. If a node has forwarded it, it gets the address of that node's client. */
static enum pyr_err log_in(struct http *http,
                           struct http_request *request,
                           struct MHD_Connection *connection,
                           struct pyr_error *reterr)
{
    (void)pthread_mutex_lock(&http->lock);
    bool is_node = http->relay && tls_relay_is_node(http->relay, request->socket);
    (void)pthread_mutex_unlock(&http->lock);
    request->authorization = header_of(connection, "Authorization");
    request->cookies = header_of(connection, "Cookie");
    if (is_node && request->authorization) { /* ACC-4 */
        request->authorization =
            http_forwarded_parse(request->authorization, request->address, sizeof request->address);
    }
    return http_login_begin(http->options.logins, request, reterr);
}

/* Find the route, check the headers and log in, before the request body is read. */
static enum pyr_err exchange_start(struct exchange *exchange,
                                   struct MHD_Connection *connection,
                                   struct pyr_error *reterr)
{
    const struct http_options *options = &exchange->http->options;
    struct http_request *request = &exchange->request;
    if (route_parse(request, reterr) != PYR_OK) {
        return PYR_ERR_INVALID;
    }
    for (size_t index = 0; index < HTTP_TABLES_MAX && !exchange->route; index++) {
        exchange->table = &options->tables[index];
        exchange->route = route_find(exchange->table->routes, request);
        request->ctx = exchange->table->ctx;
        if (request->status == MHD_HTTP_METHOD_NOT_ALLOWED && exchange->table->put_error) {
            break; /* The path is this table's, so the error has its form. */
        }
    }
    if (!exchange->route && request->status == MHD_HTTP_METHOD_NOT_ALLOWED) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "%.16s is not allowed for %s", request->method,
                       request->path);
    }
    if (!exchange->route) {
        exchange->table = nullptr;
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "no such page; try /, /status, /metrics or /api/v1/openapi.json");
    }
    const struct route_headers headers = {.host = header_of(connection, "Host"),
                                          .origin = header_of(connection, "Origin"),
                                          .fetch_site = header_of(connection, "Sec-Fetch-Site"),
                                          .content_type = header_of(connection, "Content-Type"),
                                          .user_agent = header_of(connection, "User-Agent")};
    enum http_route_kind kind = exchange->route->kind;
    store_remote_address(request, connection);
    enum pyr_err err = PYR_OK;
    if (kind != HTTP_ROUTE_PROBE && kind != HTTP_ROUTE_SCRAPE) {
        err = route_check_access(request, &headers, options->hosts, reterr);
    }
    if (err == PYR_OK && options->logins && kind != HTTP_ROUTE_PROBE && kind != HTTP_ROUTE_STATIC) {
        err = log_in(exchange->http, request, connection, reterr);
    }
    (void)pthread_mutex_lock(&exchange->http->lock);
    if (exchange->http->relay && (request->login || !options->logins)) {
        tls_relay_refund(exchange->http->relay, request->socket);
    }
    (void)pthread_mutex_unlock(&exchange->http->lock);
    store_account(request);
    if (err == PYR_OK) {
        http_upload_admit(exchange, header_of(connection, "Content-Length"));
    }
    return err;
}

/* Without logins, all requests share one client, so the service layer audits their changes with the
 * node's address. Add a line that has the caller's. */
static enum pyr_err run_handler(struct exchange *exchange, struct pyr_error *reterr)
{
    const struct access_control *access = exchange->http->options.access;
    struct http_request *request = &exchange->request;
    const struct http_table *table = exchange->table;
    if (request->login) {
        /* The other routes show or act on this node, without an operation that would check. */
        const struct acl_action status = op_permission(OP_NODE_STATUS, (struct bytes){0});
        TRY(http_login_check(exchange->http->options.logins, request,
                             table->is_for_any_user ? 0 : status.operation, reterr));
    }
    if (table->prepare) {
        TRY(table->prepare(request, reterr));
    }
    bool is_audited = access && access->audit && !request->login && exchange->table->has_changes &&
                      strcmp(request->method, "GET") != 0;
    if (is_audited) {
        TRY(audit_admit_change(access, true, reterr));
    }
    enum pyr_err err = exchange->route->handle(request, reterr);
    if (is_audited && (err == PYR_OK || err == PYR_ERR_OUTCOME_UNKNOWN)) {
        char text[2 * PYR_ERROR_MESSAGE_MAX];
        (void)snprintf(text, sizeof text, "HTTP %.16s %.400s%s", request->method, request->path,
                       err == PYR_OK ? "" : " (the outcome is unknown)");
        access->audit(access->ctx, AUDIT_CHANGE, "", request->address, text);
    }
    return err;
}

static enum pyr_err exchange_handle(struct exchange *exchange,
                                    struct MHD_Connection *connection,
                                    struct pyr_error *reterr)
{
    struct http_request *request = &exchange->request;
    struct body *upload = &exchange->upload;
    request->body = (struct bytes){(const uint8_t *)upload->data, upload->count};
    TRY(exchange_admit(exchange, connection, reterr));
    if (upload->is_truncated || !http_body_charge(upload, (UPLOAD_COPIES * upload->count) +
                                                              body_tree_bytes(request->body))) {
        exchange_dismiss(exchange, connection);
        return err_set(reterr, PYR_ERR_BUSY,
                       "the request does not fit into the memory that is free for this user; "
                       "retry, or raise limits.memory");
    }
    request->last_event_id = header_of(connection, "Last-Event-ID");
    request->content_type = exchange->route->content_type;
    enum pyr_err err = run_handler(exchange, reterr);
    (void)fflush(request->out);
    if (!request->next) { /* A client that reads slowly does not keep its place. */
        exchange_dismiss(exchange, connection);
        err = http_schemas_check(request, reterr) == PYR_OK ? err : PYR_ERR_BUSY;
        http_schemas_close(request);
    }
    if (err == PYR_OK && exchange->page.is_truncated) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the response exceeds %zu MiB, or the memory that is free for this user; "
                       "retry, ask for less data, or raise limits.memory",
                       http_body_bytes_max(exchange->http) / MIB);
    }
    return err;
}

/* -- Responses -- */

static ssize_t on_read(void *ctx, uint64_t, char *buffer, size_t bytes_max)
{
    struct exchange *exchange = ctx;
    struct http_request *request = &exchange->request;
    while (exchange->sent_bytes == exchange->page.count) {
        if (!request->next || !http_sleep(request, 0)) {
            return MHD_CONTENT_READER_END_OF_STREAM;
        }
        http_body_clear(&exchange->page);
        exchange->sent_bytes = 0;
        exchange->is_running = true;
        request->next = request->next(request) ? request->next : nullptr;
        (void)fflush(request->out);
        exchange->events_ns = io_now_mono_ns(exchange->http->options.io);
        exchange->is_running = false;
        if (exchange->page.is_truncated) {
            return MHD_CONTENT_READER_END_WITH_ERROR;
        }
    }
    size_t left = exchange->page.count - exchange->sent_bytes;
    size_t bytes = MIN(left, bytes_max);
    memcpy(buffer, exchange->page.data + exchange->sent_bytes, bytes);
    exchange->sent_bytes += bytes;
    http_count_progress(exchange, bytes);
    socket_memory_before_write(exchange->socket, bytes);
    return (ssize_t)bytes;
}

static enum MHD_Result exchange_respond(struct exchange *exchange,
                                        struct MHD_Connection *connection)
{
    struct http_request *request = &exchange->request;
    if (exchange->error.code != PYR_OK) {
        http_body_clear(&exchange->page);
        clearerr(request->out);
        request->next = nullptr;
        request->content_type = HTTP_JSON;
        if (request->status < MHD_HTTP_BAD_REQUEST) {
            request->status = route_status_of(exchange->error.code);
        }
        if (exchange->table && exchange->table->put_error) {
            exchange->table->put_error(request, &exchange->error);
        } else {
            http_put_error(request->out, &exchange->error);
        }
        (void)fflush(request->out);
        if (exchange->http->options.logins) {
            http_login_audit(exchange->http->options.logins, request, &exchange->error);
        }
    }
    request->content_type =
        route_choose_type(request->content_type, header_of(connection, "Accept"));
    /* A browser would answer Basic with a dialog of its own, and then offer no way to log out. */
    const char *challenge = header_of(connection, "Sec-Fetch-Site") ? "Bearer realm=\"pyralog\""
                                                                    : "Basic realm=\"pyralog\"";
    const char *const headers[][2] = {
        {"Content-Type", request->content_type ? request->content_type : HTTP_TEXT},
        {"Content-Security-Policy", request->policy ? request->policy : DEFAULT_POLICY},
        {"WWW-Authenticate", request->status == MHD_HTTP_UNAUTHORIZED ? challenge : ""},
        {"Set-Cookie", request->set_cookie},
        {"Cache-Control", "no-store"},
        {"X-Content-Type-Options", "nosniff"}};
    struct MHD_Response *response =
        MHD_create_response_from_callback(request->next ? MHD_SIZE_UNKNOWN : exchange->page.count,
                                          HTTP_PAGE_BYTES_MIN, on_read, exchange, nullptr);
    enum MHD_Result result = response ? MHD_YES : MHD_NO;
    for (size_t index = 0; index < COUNT_OF(headers) && result == MHD_YES; index++) {
        if (headers[index][1][0]) {
            result = MHD_add_response_header(response, headers[index][0], headers[index][1]);
        }
    }
    if (result == MHD_YES) {
        socket_memory_before_write(exchange->socket, RESPONSE_HEADER_BYTES);
        result = MHD_queue_response(connection, request->status, response);
    }
    MHD_destroy_response(response);
    return result;
}

/* libmicrohttpd calls this after the headers, for each part of the body, and at the end. */
/* NOLINTNEXTLINE(readability-function-size): the parameters are libmicrohttpd's. */
static enum MHD_Result on_request(void *,
                                  struct MHD_Connection *connection,
                                  const char *,
                                  const char *method,
                                  const char *,
                                  const char *upload,
                                  size_t *upload_bytes,
                                  void **request_ctx)
{
    struct exchange *exchange = *request_ctx;
    if (!exchange) {
        return MHD_NO;
    }
    struct pyr_error *error = &exchange->error;
    if (!exchange->is_started) {
        exchange->is_started = true;
        exchange->request.method = strcmp(method, "HEAD") == 0 ? "GET" : method;
        if (error->code == PYR_OK) {
            set_timeout(connection, false);
            error->code = exchange_start(exchange, connection, error);
            set_timeout(connection, true);
        }
        return MHD_YES;
    }
    exchange->is_running = true;
    if (*upload_bytes == 0) {
        if (error->code == PYR_OK) {
            set_timeout(connection, false);
            error->code = exchange_handle(exchange, connection, error);
            set_timeout(connection, true);
        }
        exchange->is_running = false;
        return exchange_respond(exchange, connection);
    }
    socket_memory_after_read(exchange->socket, *upload_bytes);
    http_count_progress(exchange, *upload_bytes);
    /* The body of a rejected request is discarded, so that the client can read the error. */
    if (error->code == PYR_OK && exchange->upload.count + *upload_bytes > BODY_BYTES_MAX) {
        err_fill(error, PYR_ERR_TOO_LARGE, "the request body is too large (maximum %d bytes)",
                 BODY_BYTES_MAX);
        http_body_clear(&exchange->upload);
    } else if (error->code == PYR_OK && strcmp(exchange->request.method, "GET") != 0) {
        (void)http_body_write(&exchange->upload, upload, *upload_bytes);
    }
    exchange->is_running = false;
    *upload_bytes = 0;
    return MHD_YES;
}

/* -- Listening -- */

/* Listen on the first usable address that @address resolves to. */
static enum pyr_err http_listen(const char *address, int *ret_file, struct pyr_error *reterr)
{
    struct socket_addresses found;
    const char *colon = strrchr(address, ':');
    if (!colon || colon == address || colon[1] == '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "invalid address '%s': expected host:port",
                       address);
    }
    int error = socket_resolve_tcp(address, AF_UNSPEC, &found);
    if (error != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s': %s", address, socket_error_text(error));
    }
    for (uint32_t index = 0; index < found.count; index++) {
        error = socket_open_at(&found.addresses[index], true, ret_file);
        if (error == 0) {
            return PYR_OK;
        }
    }
    if (error == EADDRINUSE) {
        return err_set(reterr, PYR_ERR_EXISTS, "'%s' is in use by another program", address);
    }
    return err_set_errno(reterr, error, "listen at '%s'", address);
}

static void on_relayed(void *ctx, int fd, const struct socket_address *remote)
{
    const struct http *http = ctx;
    const struct sockaddr *address = (const struct sockaddr *)&remote->storage;
    (void)MHD_add_connection(http->daemon, fd, address, remote->bytes); /* Always takes @fd. */
}

enum pyr_err http_open(const struct http_options *options,
                       struct http **ret_http,
                       struct pyr_error *reterr)
{
    int file = -1;
    TRY(http_listen(options->address, &file, reterr));
    struct http *http = io_alloc(options->io, sizeof *http, alignof(struct http));
    if (!http) {
        (void)close(file);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting the HTTP server");
    }
    http->options = *options;
    socket_memory_prepare_listener(options->io, file);
    const struct socket_address bound = socket_local_address(file);
    socket_address_text(&bound, http->address, sizeof http->address);
    (void)pthread_mutex_init(&http->lock, nullptr);
    (void)pthread_mutex_init(&http->uploads.lock, nullptr);
    for (size_t kind = 0; kind < COUNT_OF(http->handlers); kind++) {
        (void)pthread_mutex_init(&http->handlers[kind].lock, nullptr);
    }
    errno = 0;
    /* libmicrohttpd's own limit is higher, because it counts connections that are being closed. */
    http->daemon = MHD_start_daemon(
        MHD_USE_THREAD_PER_CONNECTION | MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC |
            (options->tls ? MHD_USE_NO_LISTEN_SOCKET : 0),
        0, on_accept_policy, http, on_request, nullptr, MHD_OPTION_CONNECTION_LIMIT,
        2U * HTTP_CONNECTIONS_MAX, MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)TIMEOUT_S,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)HTTP_CONNECTION_BYTES_MAX,
        MHD_OPTION_NOTIFY_CONNECTION, on_connection, http, MHD_OPTION_URI_LOG_CALLBACK, on_target,
        http, MHD_OPTION_NOTIFY_COMPLETED, on_completed, nullptr,
        options->tls ? MHD_OPTION_END : MHD_OPTION_LISTEN_SOCKET, file, MHD_OPTION_END);
    int error = http->daemon ? 0 : errno;
    const struct tls_relay_options relay = {.io = options->io,
                                            .sockets = options->sockets,
                                            .logger = options->logger,
                                            .tls = options->tls,
                                            .requires_cert = options->requires_cert,
                                            .accepts_cert = options->logins != nullptr,
                                            .handshake_rate = options->handshake_rate,
                                            .files_reserved = options->files_reserved,
                                            .listener = file,
                                            .on_accept = on_relayed,
                                            .ctx = http};
    (void)pthread_mutex_lock(&http->lock);
    if (http->daemon && options->tls) {
        error = tls_relay_open(&relay, &http->relay);
    }
    (void)pthread_mutex_unlock(&http->lock);
    if (http->daemon && error != 0) {
        MHD_stop_daemon(http->daemon);
        http->daemon = nullptr;
    }
    if (!http->daemon) {
        (void)close(file);
        io_free(options->io, http);
        return err_set_errno(reterr, error > 0 ? error : EIO,
                             "cannot start the HTTP server at '%s'", options->address);
    }
    *ret_http = http;
    return PYR_OK;
}

const char *http_address(const struct http *http)
{
    return http->address;
}

void http_close(struct http *http)
{
    if (!http) {
        return;
    }
    (void)pthread_mutex_lock(&http->lock);
    struct tls_relay *relay = http->relay;
    http->relay = nullptr; /* Handlers may still be running. */
    (void)pthread_mutex_unlock(&http->lock);
    tls_relay_close(relay);
    MHD_stop_daemon(http->daemon); /* Shuts down every socket, and joins the threads. */
    (void)pthread_mutex_destroy(&http->lock);
    io_free(http->options.io, http);
}
