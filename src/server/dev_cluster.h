/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A development cluster in one process, used by `pyralog dev`.
 *
 * Each node is a full server that talks to the others over loopback. Node N keeps its data in
 * nodeN/ and logs to nodeN.log. The first node uses three consecutive ports (clients, peers, HTTP),
 * and each further node's ports are ten higher.
 *
 * Threads: start and stop from one thread.
 */
#ifndef SERVER_DEV_CLUSTER_H
#define SERVER_DEV_CLUSTER_H

#include "base/err.h"

/* Enough to tolerate two failures. */
#define ENSEMBLE_NODES_MAX 5

struct ensemble;

struct ensemble_options {
    const char *folder;             /* Created if missing. */
    int64_t nodes;                  /* 1 to ENSEMBLE_NODES_MAX. */
    int64_t port;                   /* First port; 0 selects PORT_CLIENTS or any free range. */
    const char *const *assignments; /* "key=value" overrides for all nodes. */
    size_t assignment_count;
    void *ctx; /* Passed to `failed`. */
    /** Called from any thread when a node has failed and the process must exit. */
    void (*failed)(void *ctx);
};

/** Start all nodes and block until they listen. The caller must stop them with ensemble_stop; the
 * strings in @options must stay valid until then. */
MUST_CHECK enum pyr_err ensemble_start(const struct ensemble_options *options,
                                       struct ensemble **ret_ensemble,
                                       struct pyr_error *reterr);

/** Stop all nodes in parallel and free @ensemble. Blocks. Return false if one did not stop in time;
 * the process must then exit without cleanup. */
MUST_CHECK bool ensemble_stop(struct ensemble *ensemble);

/** Return the client address of node @index (zero-based). */
const char *ensemble_client_address(const struct ensemble *ensemble, int64_t index);

/** Return the HTTP address of node @index. */
const char *ensemble_http_address(const struct ensemble *ensemble, int64_t index);

#endif /* SERVER_DEV_CLUSTER_H */
