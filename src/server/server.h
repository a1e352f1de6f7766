/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/server - a node: its folder, its shards' threads, its connections and its pages.
 *
 * Part of the path:  pyralog serve, pyralog dev -> [server] -> worker, network, http
 *
 *      server_start   folder, identity, memory plan, transport; one shard after the other recovers;
 *                     then all work, and the node listens, connects and shows its pages
 *      server_stop    leaderships are handed over and answers sent; connections, stations and the
 *                     folder are closed
 *
 * Nothing here belongs to the whole process: signals, limits and the service manager are the
 * command's (cli/serve.c), so that several nodes can live in one, as in `pyralog dev`.
 *
 * Failure modes:   anything at start -> undone, with a message that names the key to change
 *                  a sync fails      -> `failed` is told: the process has to end at once, unclosed
 *
 * Threads: one that starts and stops.   Memory: as the plan says (server/memory_plan.h).
 */
#ifndef SERVER_SERVER_H
#define SERVER_SERVER_H

#include "config/keys.h"
#include "server/logger.h"
#include "server/resources.h"

struct server;

struct server_options {
    const struct config *config; /* Settled; kept until server_stop returned. */
    struct logger *logger;       /* Likewise. */
    struct host host;            /* What the node may take of the machine. */
    void *ctx;                   /* The first argument of `failed`. */
    /** The node cannot go on: the log has the reason. Called once, by a thread of its own. */
    void (*failed)(void *ctx);
};

/** Start a node, and return once it recovered what it has and listens. Blocks. Errors: whatever
 * keeps it from starting, in a sentence. Gives: server_stop. */
MUST_CHECK enum pyr_err server_start(const struct server_options *options,
                                     struct server **ret_server,
                                     struct pyr_error *reterr);

/** Stop @server within 10 s and free it. Return false if it was not done by then, or has failed:
 * then the process has to end as it is. */
MUST_CHECK bool server_stop(struct server *server);

/** Return the addresses of @server as they became, for people. They last as long as it. */
const char *server_client_address(const struct server *server);

/** Likewise, of the pages. */
const char *server_http_address(const struct server *server);

/** Return NULL if all shards of @server move, else a sentence. Any thread. */
const char *server_health(const struct server *server);

#endif /* SERVER_SERVER_H */
