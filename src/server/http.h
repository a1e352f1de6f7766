/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The node's read-only HTTP server.
 *
 *      /          the dashboard, which polls /status
 *      /status    node status as JSON
 *      /metrics   Prometheus metrics
 *      /health    liveness probe: 200 unless a shard has failed or requests are stalled
 *      /ready     readiness probe: 200, or 503 with the reason
 *
 * libmicrohttpd serves them on its own thread. Connections are limited in number, memory and time,
 * and at the limit a new connection replaces the least recently active one, so slow clients are
 * harmless. Responses are built from statistics snapshots
 * (stats/snapshot.h) and never involve a shard.
 *
 * Threads: open and close from one thread; the callbacks run on the HTTP thread.
 */
#ifndef SERVER_HTTP_H
#define SERVER_HTTP_H

#include "io/io.h"
#include "server/endpoints.h"

struct http;

struct http_options {
    struct io *io;
    const char *address; /* "host:port"; port 0 picks a free port. */
    struct stats *stats;
    void *ctx; /* Passed to the callbacks. */
    /** Fill the zeroed @ret_info. Its pointers must stay valid until the next call. */
    void (*get_info)(void *ctx, struct server_info *ret_info);
    /** Return NULL if the process is healthy, or else the reason. */
    const char *(*health)(void *ctx);
};

/** Start serving. Fails with PYR_ERR_EXISTS if the port is in use, or PYR_ERR_INVALID for a bad
 * address. The caller must call http_close. */
MUST_CHECK enum pyr_err http_open(const struct http_options *options,
                                  struct http **ret_http,
                                  struct pyr_error *reterr);

/** Return the listening address, such as "127.0.0.1:9194". It is valid as long as @http. */
const char *http_address(const struct http *http);

/** Stop serving and free @http, which may be NULL. */
void http_close(struct http *http);

#endif /* SERVER_HTTP_H */
