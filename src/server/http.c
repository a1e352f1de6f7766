/* SPDX-License-Identifier: Apache-2.0 */
/*
 * If an HTTP response body does not fit its buffer, it is rendered again into a buffer twice as
 * large. A body stays in memory until the client has read it, so the total size of all bodies is
 * limited. Beyond that limit, the server responds with 503.
 */
#include "server/http.h"

#include <errno.h>
#include <microhttpd.h>
#include <netdb.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "server/dashboard.h"

enum { BACKLOG = 1024, TIMEOUT_S = 10, PORT_BYTES = 16 };

/* Content Security Policy: the dashboard loads nothing external. */
#define DASHBOARD_POLICY                                                                      \
    "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src " \
    "'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'"

struct http {
    struct http_options options;
    struct MHD_Daemon *daemon;
    struct endpoint_snapshot snapshot;
    uint64_t page_bytes; /* Total size of the pages not yet sent. */
    char address[CONFIG_TEXT_BYTES_MAX];
    /* The open connections, ordered by when they connected or last sent a complete request. */
    struct MHD_Connection *connections[HTTP_CONNECTIONS_MAX];
    size_t connection_count;
};

/* A rendered response body. */
struct page {
    struct http *http;
    size_t capacity;
    char data[];
};

/* Renders a response body. */
typedef void (*page_put)(struct http *http, const struct server_info *info, struct strbuf *text);

/* -- Connections -- */

static void connections_remove(struct http *http, const struct MHD_Connection *connection)
{
    size_t count = 0;
    for (size_t index = 0; index < http->connection_count; index++) {
        if (http->connections[index] != connection) {
            http->connections[count++] = http->connections[index];
        }
    }
    http->connection_count = count;
}

/* Mark @connection as the most recently active. If the connection table is then full, close the
 * least recently active connection, so that slow clients cannot lock out health checks. */
static void connections_touch(struct http *http, struct MHD_Connection *connection)
{
    connections_remove(http, connection);
    http->connections[http->connection_count++] = connection;
    if (http->connection_count < HTTP_CONNECTIONS_MAX) {
        return;
    }
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(http->connections[0], MHD_CONNECTION_INFO_CONNECTION_FD);
    if (info) {
        (void)shutdown(info->connect_fd, SHUT_RDWR); /* libmicrohttpd sees the end and closes it. */
    }
    connections_remove(http, http->connections[0]);
}

static void on_connection(void *ctx,
                          struct MHD_Connection *connection,
                          void **connection_ctx,
                          enum MHD_ConnectionNotificationCode code)
{
    (void)connection_ctx;
    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        connections_touch(ctx, connection);
    } else {
        connections_remove(ctx, connection);
    }
}

/* -- Pages -- */

static void put_status(struct http *http, const struct server_info *info, struct strbuf *text)
{
    endpoint_put_status(&http->snapshot, info, text);
}

static void put_metrics(struct http *http, const struct server_info *info, struct strbuf *text)
{
    endpoint_put_metrics(&http->snapshot, info, text);
}

static void page_free(void *ctx)
{
    struct page *page = ctx;
    ASSERT(page->http->page_bytes >= page->capacity);
    page->http->page_bytes -= page->capacity;
    free(page);
}

/* Render a page with @put. The returned text has no data if memory runs out. */
static struct strbuf page_make(struct http *http, page_put put, struct page **ret_page)
{
    struct server_info info = {.node = 0};
    http->options.get_info(http->options.ctx, &info);
    endpoint_snapshot(http->options.stats, &http->snapshot);
    for (size_t capacity = HTTP_PAGE_BYTES_MIN; http->page_bytes + capacity <= HTTP_PAGES_BYTES_MAX;
         capacity *= 2) {
        struct page *page = malloc(sizeof *page + capacity);
        if (!page) {
            break;
        }
        *page = (struct page){.http = http, .capacity = capacity};
        http->page_bytes += capacity;
        struct strbuf text = strbuf_of(page->data, capacity);
        put(http, &info, &text);
        if (!text.is_truncated) {
            *ret_page = page;
            return text;
        }
        page_free(page);
    }
    return (struct strbuf){.data = NULL};
}

/* -- Responses -- */

struct response {
    unsigned int code;
    const char *kind;   /* Content-Type. */
    const char *policy; /* Content-Security-Policy, or NULL. */
};

/* Send and release @response. */
static enum MHD_Result send_response(struct MHD_Connection *connection,
                                     struct MHD_Response *response,
                                     const struct response *reply)
{
    if (!response) {
        return MHD_NO;
    }
    bool is_complete =
        MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, reply->kind) == MHD_YES &&
        MHD_add_response_header(response, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store") == MHD_YES &&
        MHD_add_response_header(response, "X-Content-Type-Options", "nosniff") == MHD_YES &&
        (!reply->policy ||
         MHD_add_response_header(response, "Content-Security-Policy", reply->policy) == MHD_YES);
    enum MHD_Result result =
        is_complete ? MHD_queue_response(connection, reply->code, response) : MHD_NO;
    MHD_destroy_response(response);
    return result;
}

/* Respond with one line of plain text. */
static enum MHD_Result respond_text(struct MHD_Connection *connection,
                                    unsigned int code,
                                    const char *words)
{
    char capacity[PYR_ERROR_MESSAGE_MAX];
    struct strbuf text = strbuf_of(capacity, sizeof capacity);
    strbuf_format(&text, "%s\n", words);
    struct MHD_Response *response =
        MHD_create_response_from_buffer(text.count, capacity, MHD_RESPMEM_MUST_COPY);
    return send_response(connection, response,
                         &(struct response){.code = code, .kind = "text/plain; charset=utf-8"});
}

static enum MHD_Result respond_page(struct http *http,
                                    struct MHD_Connection *connection,
                                    page_put put,
                                    const char *kind)
{
    struct page *page = NULL;
    struct strbuf text = page_make(http, put, &page);
    if (!text.data) {
        return respond_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE,
                            "too many concurrent requests, or out of memory");
    }
    struct MHD_Response *response = MHD_create_response_from_buffer_with_free_callback_cls(
        text.count, text.data, page_free, page);
    if (!response) {
        page_free(page);
    }
    return send_response(connection, response,
                         &(struct response){.code = MHD_HTTP_OK, .kind = kind});
}

static enum MHD_Result respond_dashboard(struct MHD_Connection *connection)
{
    struct MHD_Response *response = MHD_create_response_from_buffer(
        dashboard_bytes, bytes_unconst(dashboard_page), MHD_RESPMEM_PERSISTENT);
    return send_response(connection, response,
                         &(struct response){.code = MHD_HTTP_OK,
                                            .kind = "text/html; charset=utf-8",
                                            .policy = DASHBOARD_POLICY});
}

/* Respond "ok", or 503 with @problem if it is not NULL. */
static enum MHD_Result respond_probe(struct MHD_Connection *connection, const char *problem)
{
    return respond_text(connection, problem ? MHD_HTTP_SERVICE_UNAVAILABLE : MHD_HTTP_OK,
                        problem ? problem : "ok");
}

static enum MHD_Result route_request(struct http *http,
                                     struct MHD_Connection *connection,
                                     const char *path)
{
    if (strcmp(path, "/") == 0) {
        return respond_dashboard(connection);
    }
    if (strcmp(path, "/status") == 0) {
        return respond_page(http, connection, put_status, "application/json");
    }
    if (strcmp(path, "/metrics") == 0) {
        return respond_page(http, connection, put_metrics, "text/plain; version=0.0.4");
    }
    if (strcmp(path, "/health") == 0) {
        return respond_probe(connection, http->options.health(http->options.ctx));
    }
    if (strcmp(path, "/ready") == 0) {
        struct server_info info = {.node = 0};
        http->options.get_info(http->options.ctx, &info);
        endpoint_snapshot(http->options.stats, &http->snapshot);
        return respond_probe(connection, endpoint_unready_reason(&http->snapshot, &info));
    }
    return respond_text(connection, MHD_HTTP_NOT_FOUND,
                        "not found; try /, /status, /metrics, /health or /ready");
}

/* NOLINTNEXTLINE(readability-function-size): the parameters are libmicrohttpd's. */
static enum MHD_Result response(void *ctx,
                                struct MHD_Connection *connection,
                                const char *path,
                                const char *method,
                                const char *version,
                                const char *upload,
                                size_t *upload_bytes,
                                void **request)
{
    (void)version;
    (void)upload;
    *upload_bytes = 0; /* Discard the request body. */
    (void)request;
    connections_touch(ctx, connection);
    bool is_read =
        strcmp(method, MHD_HTTP_METHOD_GET) == 0 || strcmp(method, MHD_HTTP_METHOD_HEAD) == 0;
    return is_read ? route_request(ctx, connection, path)
                   : respond_text(connection, MHD_HTTP_METHOD_NOT_ALLOWED,
                                  "only GET and HEAD are allowed");
}

/* -- Listening -- */

/* Split "host:port" or "[::1]:port". Return false if it is malformed. */
static bool address_split(const char *address, char *host, char *port)
{
    const char *colon = strrchr(address, ':');
    if (!colon || colon == address || strlen(colon + 1) >= PORT_BYTES || colon[1] == '\0') {
        return false;
    }
    bool has_brackets = address[0] == '[' && colon[-1] == ']';
    struct bytes name = {(const uint8_t *)address, (size_t)(colon - address)};
    if (has_brackets) {
        name = (struct bytes){name.data + 1, name.count - 2};
    }
    struct strbuf host_text = strbuf_of(host, CONFIG_TEXT_BYTES_MAX);
    struct strbuf port_text = strbuf_of(port, PORT_BYTES);
    strbuf_put_bytes(&host_text, name);
    strbuf_put(&port_text, colon + 1);
    return !host_text.is_truncated && name.count > 0;
}

/* Listen at @at. Return the socket, or -1 with errno. */
static int socket_listen(const struct addrinfo *at)
{
    int one = 1;
    int file = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (file < 0) {
        return -1;
    }
    bool is_listening = setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one) == 0 &&
                        bind(file, at->ai_addr, at->ai_addrlen) == 0 && listen(file, BACKLOG) == 0;
    if (!is_listening) {
        int error = errno;
        (void)close(file);
        errno = error;
        return -1;
    }
    return file;
}

/* Store the bound address of @file in @http. */
static void store_address(struct http *http, int file)
{
    struct sockaddr_storage at = {.ss_family = AF_UNSPEC};
    socklen_t bytes = sizeof at;
    char host[CONFIG_TEXT_BYTES_MAX - PORT_BYTES];
    char port[PORT_BYTES];
    struct strbuf text = strbuf_of(http->address, sizeof http->address);
    bool is_known = getsockname(file, (struct sockaddr *)&at, &bytes) == 0 &&
                    getnameinfo((const struct sockaddr *)&at, bytes, host, sizeof host, port,
                                sizeof port, NI_NUMERICHOST | NI_NUMERICSERV) == 0;
    if (is_known) {
        strbuf_format(&text, strchr(host, ':') ? "[%s]:%s" : "%s:%s", host, port);
    }
    ASSERT(!text.is_truncated);
}

/* Listen on the first usable address that @address resolves to. */
static enum pyr_err http_listen(const char *address, int *ret_file, struct pyr_error *reterr)
{
    char host[CONFIG_TEXT_BYTES_MAX];
    char port[PORT_BYTES];
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    if (!address_split(address, host, port)) {
        return err_set(reterr, PYR_ERR_INVALID, "invalid address '%s': expected host:port",
                       address);
    }
    int problem = getaddrinfo(host, port, &hints, &found);
    if (problem != 0) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s': %s", address, gai_strerror(problem));
    }
    int file = -1;
    for (const struct addrinfo *at = found; at && file < 0; at = at->ai_next) {
        file = socket_listen(at);
    }
    int error = errno;
    freeaddrinfo(found);
    if (file < 0 && error == EADDRINUSE) {
        return err_set(reterr, PYR_ERR_EXISTS, "'%s' is in use by another program", address);
    }
    if (file < 0) {
        return err_set_errno(reterr, error, "listen at '%s'", address);
    }
    *ret_file = file;
    return PYR_OK;
}

enum pyr_err http_open(const struct http_options *options,
                       struct http **ret_http,
                       struct pyr_error *reterr)
{
    int file = -1;
    ASSERT(options->get_info && options->health);
    enum pyr_err err = http_listen(options->address, &file, reterr);
    if (err != PYR_OK) {
        return err;
    }
    struct http *http = io_alloc(options->io, sizeof *http, _Alignof(struct http));
    if (!http) {
        (void)close(file);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting the HTTP server");
    }
    http->options = *options;
    store_address(http, file);
    http->daemon = MHD_start_daemon(
        MHD_USE_AUTO_INTERNAL_THREAD, 0, NULL, NULL, response, http, MHD_OPTION_LISTEN_SOCKET, file,
        MHD_OPTION_CONNECTION_LIMIT, (unsigned int)HTTP_CONNECTIONS_MAX,
        MHD_OPTION_CONNECTION_TIMEOUT, (unsigned int)TIMEOUT_S, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
        (size_t)HTTP_CONNECTION_BYTES_MAX, MHD_OPTION_NOTIFY_CONNECTION, on_connection, http,
        MHD_OPTION_END);
    if (!http->daemon) {
        (void)close(file);
        io_free(options->io, http);
        return err_set(reterr, PYR_ERR_IO, "cannot start the HTTP server at '%s'",
                       options->address);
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
    MHD_stop_daemon(http->daemon); /* Also closes the socket. */
    ASSERT(http->page_bytes == 0);
    io_free(http->options.io, http);
}
