/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the hostile part of a request in a process of its own, `pyralog http-worker`.
 *
 * A worker has its own memory limit, can be killed, and cannot crash the node. It is confined
 * (server/process/sandbox.h) and holds no secret: if it needs the cluster, it uses a relay
 * (client/relay.h), which logs in as the caller.
 *
 * The worker's standard input and output are one socket. The node sends a struct worker_header and
 * the job, and shuts down its side to cancel it. The worker sends a struct pyr_error, and then the
 * result. Both run the same executable, even if an upgrade has replaced its file.
 *
 * All the memory that a worker may use counts against the budget and the caller's account while it
 * runs. When memory or slots run out, requests wait (queue.h). Short jobs simply end, but the
 * account that has the most workers loses a long job if others need its place. An account's only
 * worker is never stopped.
 */
#pragma once

#include "protocol/http/queue.h"
#include "schema/codec/outbuf.h"

struct http_api;

enum worker_kind { WORKER_SQL, WORKER_SCHEMA, WORKER_KIND_COUNT };

/* For each kind. Workers compete for the CPU, and each occupies one of the server's requests. */
enum { HTTP_WORKERS_MAX = 8 };

enum { WORKER_RELAY_FD = 3, WORKER_SERVICE_FD, WORKER_FD_END };

struct worker_pool {
    struct http_queue queue; /* Its lock guards the pool, and the charges of all workers. */
    /* The waiting worker that is collecting its memory bit by bit, or NULL. */
    struct http_ticket *collector;
};

struct worker_header {
    uint64_t timeout_ms;
    uint64_t memory_bytes; /* What the worker may allocate once it has started. */
    uint64_t job_bytes;
    bool has_service;
    char addresses[1024];
};

struct worker_call {
    enum worker_kind kind;
    struct bytes job;
    uint64_t timeout_ms;   /* For the wait, and again for the job. */
    struct outbuf *result; /* NULL: the result is the response to the request. */
    /* If set, it answers what the worker has sent to WORKER_SERVICE_FD, or returns false. */
    bool (*serve)(struct http_request *request, int socket);

    bool is_cut_short; /* Set if the worker started, but ended without an outcome. */
};

/** Run @call for @request, and return the worker's outcome. The other errors are PYR_ERR_BUSY,
 * which also sets the status, PYR_ERR_TIMEOUT, and PYR_ERR_FAILED if the worker crashed. */
enum pyr_err worker_call_run(struct http_api *api,
                             struct http_request *request,
                             struct worker_call *call,
                             struct pyr_error *reterr);

/** Send all of @data to a worker's @socket, and return whether that succeeded. */
bool worker_send(int socket, struct bytes data);
