/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The node's HTTP server. It serves tables of routes (protocol/http/route.h).
 *
 * libmicrohttpd runs a thread for each connection, so handlers may block. Connections are limited
 * in number, memory and time. At the limit, a new connection replaces one that has no running
 * handler, from the host that has the most. Running handlers have lower limits, beyond which
 * requests wait their turn, so neither slow clients nor slow handlers can lock out a health check.
 * One user gets only a share of the handlers, because a quota can make them wait long.
 *
 * A body stays in memory until the client has read it, so bodies and decompressed batches are
 * charged to the client's account (io/budget.h). When that is full, the server disconnects slow
 * clients that hold memory.
 *
 * Threads: open and close from one thread.
 */
#pragma once

#include "io/io.h"
#include "protocol/http/route.h"
#include "server/http/tls_relay.h"

enum { HTTP_TABLES_MAX = 10 };

struct access_control;
struct http;

/* Everything that the options point to must outlive the server. */
struct http_options {
    struct io *io;
    struct socket_set *sockets;
    const char *address;     /* "host:port"; port 0 picks a free port. */
    const char *hosts;       /* The node's host names; see route_check_access. */
    uint32_t files_reserved; /* See process_lacks_files(). */
    struct tls_context *tls; /* NULL: plaintext. The next three fields are used only with TLS. */
    bool requires_cert;
    uint32_t handshake_rate;
    struct logger *logger;
    struct http_logins *logins;          /* NULL: no request needs a login. */
    const struct access_control *access; /* Provides the audit log. May be NULL. */

    struct http_table tables[HTTP_TABLES_MAX];
};

/** Start serving. Fails with PYR_ERR_EXISTS if the port is in use, or PYR_ERR_INVALID for a bad
 * address. The caller must call http_close. */
enum pyr_err http_open(const struct http_options *options,
                       struct http **ret_http,
                       struct pyr_error *reterr);

/** Disconnect the slow clients of accounts that are over their share of the memory. Call this
 * often, from one thread. Return why a limit that all users share has refused a request since the
 * last call, or NULL. @http may be NULL. */
const char *http_step(struct http *http);

/** The `warn` of a struct http_api. */
void http_log_warning(struct logger *logger, const char *event, const char *text);

/** Return the listening address, such as "127.0.0.1:9194". It is valid as long as @http. */
const char *http_address(const struct http *http);

/** Stop serving, wait for the handlers, and free @http, which may be NULL. */
void http_close(struct http *http);
