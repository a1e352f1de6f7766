/* SPDX-License-Identifier: Apache-2.0 */
/*
 * HTTP routes: the interface between the HTTP server (server/http/http.h) and the handlers of its
 * pages.
 *
 * A handler runs on its connection's own thread, concurrently with other handlers, and may block.
 * It writes the response body to `out`. If it returns an error, the server discards that body and
 * responds with {"error": {"code", "message"}}.
 *
 * No web page of another origin can use a route, except a probe or a scrape (route_check_access).
 *
 * With auth.enabled, a route needs a login unless its kind says otherwise, and also the permission
 * to describe the cluster unless its table says otherwise. See login.h.
 */
#pragma once

#include <stdio.h>

#include "base/bytes.h"
#include "base/err.h"
#include "io/account.h"

struct http_login;
struct http_logins;
struct http_schemas;
struct pyr_client;
struct reader_budget;

enum {
    HTTP_TARGET_BYTES_MAX = 4096,
    HTTP_ARGS_MAX = 3,
    HTTP_QUERY_MAX = 16,
    HTTP_ADDRESS_BYTES = 64
};

#define HTTP_JSON   "application/json"
#define HTTP_EVENTS "text/event-stream"
#define HTTP_TEXT   "text/plain; charset=utf-8"

struct http_request {
    const char *method;              /* "GET" for a HEAD request too. */
    const char *path;                /* Percent-encoded, without the query. */
    const char *args[HTTP_ARGS_MAX]; /* The decoded {x} parts of the path. */
    struct bytes body;
    const char *last_event_id; /* The header with which a client resumes a stream, or NULL. */
    void *ctx;                 /* The context of the route's table. */
    struct pyr_client *client; /* For the routes of the API: a client of the cluster. */
    const struct reader_budget *budget; /* Every consumer of the request must use it. */
    /* Like `budget`, but a charge waits a few seconds for memory. */
    const struct reader_budget *patient_budget;
    struct http_schemas *schemas; /* See schemas.h. The server frees it. */

    FILE *out;                /* The response body. Writes fail once it is too large. */
    const char *content_type; /* Initially that of the route. */
    const char *policy;       /* Content-Security-Policy. The default allows no scripts. */
    unsigned status;          /* Initially 200. After an error, it is kept if it is 400 or more. */

    char set_cookie[192]; /* The Set-Cookie header, or empty. */

    /* To stream a response, a handler sets `next`. Whenever `out` has been sent, the server calls
     * it to write more, until it returns false. It should return within a second. */
    bool (*next)(struct http_request *request);
    /* If set, the server calls `release` when the request is over, even after an error. */
    void (*release)(void *state);
    void *state;

    /* Set by login.c. */
    struct http_login *login; /* NULL if the request needs no login. */
    const char *user;         /* The user of `login`, or NULL. */
    /* One bit for each enum acl_operation that the user may perform. */
    uint32_t cluster_operations;

    /* Set by the server and by route_parse. */
    uint64_t account;          /* That of the user or, without a login, of the client's host. */
    struct account_name owner; /* The name of `account`. */
    int socket;
    char address[HTTP_ADDRESS_BYTES]; /* The client's "host:port". */
    const char *authorization;        /* This header and the next are NULL if they are absent. */
    const char *cookies;
    char target[HTTP_TARGET_BYTES_MAX]; /* The path and query as the client sent them. */
    char parsed[2 * HTTP_TARGET_BYTES_MAX];
    const char *query[HTTP_QUERY_MAX][2]; /* Names and values. */
};

/* The number of concurrent requests is limited separately for each kind of route. */
enum http_route_kind {
    HTTP_ROUTE_NORMAL,
    HTTP_ROUTE_LONG,   /* May run for many seconds, like a profile or a tail. */
    HTTP_ROUTE_SCRAPE, /* Waits only for its login. Served to any origin and under any host name. */
    /* The remaining kinds need no login, and never wait. */
    HTTP_ROUTE_PROBE,  /* Served to any origin and under any host name. */
    HTTP_ROUTE_STATIC, /* A file of the console. */
};

/* A table of routes ends with a zeroed row. */
struct http_route {
    const char *method;
    /* A path in which {x} matches one segment, and a final {x...} matches the rest. */
    const char *pattern;
    const char *content_type;
    enum pyr_err (*handle)(struct http_request *request, struct pyr_error *reterr);
    enum http_route_kind kind;
};

/** Return the decoded value of the query parameter @name, or NULL if it is absent. */
const char *http_query(const struct http_request *request, const char *name);

/** Parse the query parameter @name into *@value, which keeps its default if @name is absent.
 * PYR_ERR_INVALID: the parameter is not an integer from @min to @max. */
enum pyr_err http_query_int(const struct http_request *request,
                            const char *name,
                            int64_t min,
                            int64_t max,
                            int64_t *value,
                            struct pyr_error *reterr);

/** Wait for @ms, which may be 0. Return false as soon as the node stops or the client has gone. */
bool http_sleep(const struct http_request *request, uint32_t ms);

/** Write @error to @out as a JSON object. */
void http_put_error(FILE *out, const struct pyr_error *error);

/* -- For the server -- */

struct http_table {
    const struct http_route *routes; /* NULL if the table is unused. */
    void *ctx;
    /* If set, it runs before each handler of the table. */
    enum pyr_err (*prepare)(struct http_request *request, struct pyr_error *reterr);
    /* Any user may call the handlers, because they act only through the request's client. */
    bool is_for_any_user;
    bool has_changes; /* Every route that is not a GET makes an administrative change. */
    /* If set, it replaces http_put_error. */
    void (*put_error)(struct http_request *request, const struct pyr_error *error);
};

/* The request headers that decide about access. Each is NULL if it is absent. */
struct route_headers {
    const char *host;
    const char *origin;
    const char *fetch_site; /* Sec-Fetch-Site. */
    const char *content_type;
    const char *user_agent;
};

/** Return HTTP_JSON if the response's @type is a kind of JSON, and the header @accept asks only for
 * plain JSON. Otherwise return @type. Both may be NULL. */
const char *route_choose_type(const char *type, const char *accept);

/** Set the path and query of @request from its target. PYR_ERR_INVALID: it is malformed. */
enum pyr_err route_parse(struct http_request *request, struct pyr_error *reterr);

/** Return the row of @routes for @request and set its args, or return NULL. If only the method is
 * wrong, also set the status to 405. */
const struct http_route *route_find(const struct http_route *routes, struct http_request *request);

/** Reject @request, and set its status, if a web page of another origin may have sent it. @hosts
 * lists the node's host names, separated by commas; a port after a name is ignored. */
enum pyr_err route_check_access(struct http_request *request,
                                const struct route_headers *headers,
                                const char *hosts,
                                struct pyr_error *reterr);

/** Return the HTTP status for @err. */
unsigned route_status_of(enum pyr_err err);
