/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP API under /api/v1, which openapi.json describes.
 *
 * The API serves the whole cluster from any node, so its handlers are clients of the cluster (see
 * decision 0036). They share one client, which the first request opens. With auth.enabled, each
 * request has a client of its own user instead (login.h).
 */
#pragma once

#include <pthread.h>

#include "base/node_id.h"
#include "protocol/http/worker.h"
#include "security/tls_context.h"
#include "transport/http_client.h"

struct client_login;
struct io;
struct logger;

/* A schema registry that the node uses instead of the cluster's own. */
struct external_registry {
    const char *url; /* NULL if there is none. */
    const char *ca_file;
    char authorization[HTTP_AUTHORIZATION_BYTES];
};

/* The context of the routes below. The caller sets the fields before `workers`, and calls
 * http_api_init. */
struct http_api {
    struct io *io;
    struct node_id node;        /* This node. */
    const char *client_address; /* One or two addresses at which this node reaches itself. */
    const char *http_address;   /* Where this node serves HTTP. */
    struct tls_context *tls;    /* The node's own; NULL without TLS. */
    bool needs_login;
    struct external_registry registry;
    /** Write a warning to the node's @logger. May be NULL. */
    void (*warn)(struct logger *logger, const char *event, const char *text);
    struct logger *logger;
    struct worker_pool workers;
    pthread_mutex_t lock; /* Guards the fields below. */
    struct pyr_client *client;
    bool is_stopping;
};

extern const struct http_route http_api_routes[];
extern const struct http_route http_record_routes[];

/* The routes that show the state of nodes, which not every user may see. */
extern const struct http_route http_node_routes[];

/** Initialize the locks of @api. */
void http_api_init(struct http_api *api);

/** Open a client for handlers that logs in with @login. The caller must close it. */
enum pyr_err http_api_open_client(const struct http_api *api,
                                  const struct client_login *login,
                                  struct pyr_client **ret_client,
                                  struct pyr_error *reterr);

/** Prepare @request for a handler: set its client, and parse its body into `state` (see body.h). */
enum pyr_err http_api_prepare(struct http_request *request, struct pyr_error *reterr);

/** Log @text as the warning @event, which must be a string constant. */
void http_api_warn(const struct http_api *api, const char *event, const char *text);

/** Make the running and future handlers of @api fail soon. */
void http_api_stop(struct http_api *api);

/** Close the client of @api. No handler may be running. */
void http_api_close(struct http_api *api);
