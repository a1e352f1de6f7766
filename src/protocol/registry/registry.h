/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The schema registry's REST API, which is Confluent's. Every node serves it on its HTTP port.
 *
 * A node keeps no state for it. The handlers read and write the table REGISTRY_TOPIC
 * (schema/codec/keys.h) with the node's own identity, after they have checked the caller's ACLs on
 * subjects. Schemas are parsed and compared in a worker (protocol/http/worker.h).
 *
 * Invariants:
 *   REG-1  an id stands for one schema, and is not used again unless an import forces that
 */
#pragma once

#include <semaphore.h>

#include "node/shard/node.h"
#include "protocol/http/api.h"

/* The context of the routes. */
struct registry {
    struct http_api *api;
    const struct access_control *access;
    struct pyr_client *client; /* The node's own. The lock of `api` guards it. */

    struct http_queue changes; /* These two are for storage.c. */
    struct http_queue commits;

    /* For compiler.c. */
    struct schema_compiler compiler;
    pthread_t thread;
    bool has_thread;
    sem_t wakeup;
    _Atomic bool is_closing;
};

extern const struct http_route registry_routes[];

/** Initialize the zeroed @registry, and offer its compiler to @node. The caller must call
 * registry_close, even after an error. */
enum pyr_err registry_open(struct registry *registry,
                           struct http_api *api,
                           struct broker_node *node,
                           struct pyr_error *reterr);

/** The `prepare` of the routes. */
enum pyr_err registry_prepare(struct http_request *request, struct pyr_error *reterr);

/** The `put_error` of the routes. */
void registry_put_error(struct http_request *request, const struct pyr_error *error);

/** Make the running handlers fail soon. Call http_api_stop first. */
void registry_stop(struct registry *registry);

/** Stop the compiler and close the client of @registry. No handler or shard may be running. */
void registry_close(struct registry *registry);
