/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/dev_cluster - a whole cluster in one process, for trying things out.
 *
 * Part of the path:  pyralog dev -> [ensemble] -> server, one a node
 *
 *      <folder>/node1, node2, ...     the data of each node
 *      <folder>/node1.log, ...        what each has to say
 *
 * They are whole nodes, that speak with each other over the network of this machine and keep what
 * they promise; only the machine they would share if it failed. The first listens for clients,
 * peers and requests for its pages at three ports in a row, each other ones ten further.
 *
 * Threads: one that starts and stops.   Memory: as each node's plan says (server/memory_plan.h).
 */
#ifndef SERVER_DEV_CLUSTER_H
#define SERVER_DEV_CLUSTER_H

#include "base/err.h"

/* More than tolerate two that fail help nobody to try things out. */
#define ENSEMBLE_NODES_MAX 5

struct ensemble;

struct ensemble_options {
    const char *folder;             /* Made if it is missing. */
    int64_t nodes;                  /* 1 to ENSEMBLE_NODES_MAX. */
    int64_t port;                   /* The first; 0: PORT_CLIENTS, or where ports are free. */
    const char *const *assignments; /* "key=value", for each node; they win. */
    size_t assignment_count;
    void *ctx; /* The first argument of `failed`. */
    /** A node cannot go on, and the process has to end. Any thread. */
    void (*failed)(void *ctx);
};

/** Start all nodes of @options, which is borrowed, and return once they listen. Errors: whatever
 * keeps one from starting, in a sentence. Gives: ensemble_stop. Blocks. */
MUST_CHECK enum pyr_err ensemble_start(const struct ensemble_options *options,
                                       struct ensemble **ret_ensemble,
                                       struct pyr_error *reterr);

/** Stop all nodes at once and free @ensemble. Return false if one was not done in time: then the
 * process has to end as it is. Blocks. */
MUST_CHECK bool ensemble_stop(struct ensemble *ensemble);

/** Return where clients reach the node @index of @ensemble, from 0 on. */
const char *ensemble_client_address(const struct ensemble *ensemble, int64_t index);

/** Return where it shows its pages. */
const char *ensemble_http_address(const struct ensemble *ensemble, int64_t index);

#endif /* SERVER_DEV_CLUSTER_H */
