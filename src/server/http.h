/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/http - the node's pages: what people and monitors read, and nothing that changes anything.
 *
 *      /          the dashboard, which reads /status each second
 *      /status    everything the shards know, as JSON
 *      /metrics   the same for Prometheus
 *      /health    200 while the process is sound: restart it if not
 *      /ready     200 while it can serve, 503 and the reason otherwise: send it no clients
 *
 * libmicrohttpd serves them on a thread of its own. Connections are bounded in number, in memory
 * and in time, so that a scraper that forgets to read costs nothing but its place. Pages are made
 * of the board (stats/snapshot.h): no request reaches a shard.
 *
 * Threads: http_open and http_close one; the options' calls come from the server's own thread.
 * Memory: a page at a time, HTTP_PAGE_BYTES_MAX at most.
 */
#ifndef SERVER_HTTP_H
#define SERVER_HTTP_H

#include "io/io.h"
#include "server/endpoints.h"

struct http;

struct http_options {
    struct io *io;
    const char *address; /* "host:port"; port 0 takes a free one. Borrowed. */
    struct board *board;
    void *ctx; /* The first argument of the calls. */
    /** Fill @ret_facts, zeros so far. What it points to lasts until the next call. */
    void (*facts)(void *ctx, struct pages_facts *ret_facts);
    /** Return NULL while the process is sound, else a sentence. */
    const char *(*health)(void *ctx);
};

/** Listen and serve. PYR_ERR_EXISTS if the port is in use, PYR_ERR_INVALID for an address that is
 * none. Gives: http_close. */
MUST_CHECK enum pyr_err http_open(const struct http_options *options,
                                  struct http **ret_http,
                                  struct pyr_error *reterr);

/** Return where @http listens, "127.0.0.1:9194". Lasts as long as @http. */
const char *http_address(const struct http *http);

/** Stop serving and close. NULL does nothing. */
void http_close(struct http *http);

#endif /* SERVER_HTTP_H */
