/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The readings of a deep diagnosis, and the advice that follows from them.
 *
 * A reading of a node is its /metrics page, with the numbers of /debug/config and /debug/host
 * appended in the same "name value" form. The measured rules in rules.def compare two readings. A
 * rule whose numbers are missing finds nothing.
 *
 * NODE_STATUS cannot replace these pages. A shard answers it, and must not block on /proc or on the
 * object store. Also, an embedded store has no port, and can only save its metrics to files.
 *
 * Threads: no shared state; the calls block. Memory: heap.
 */
#pragma once

#include "admin/health/findings.h"
#include "admin/http_auth.h"
#include "admin/snapshot.h"
#include "config/config_limits.h"

enum { READINGS_SECONDS = 5, READINGS_SECONDS_MAX = 60, READINGS_TIMEOUT_MS = 10000 };

struct node_readings {
    struct node_id id; /* The node's id; 0 if unknown. */
    /* The node's HTTP port. This struct holds a reference to its TLS context. */
    struct http_port port;
    struct pyr_error error; /* Why the node cannot be read; PYR_OK if it can. */
    char *before;
    char *after;
    char store_url[CONFIG_TEXT_BYTES_MAX];
    /* Identifies the object store, and is equal on nodes that share one; 0 if unknown. */
    int32_t store_id;
    char store_error[PYR_ERROR_MESSAGE_MAX]; /* Why the node cannot use its object store. */
};

struct readings {
    struct node_readings nodes[CONFIG_NODES_MAX];
    uint32_t count;
    uint32_t seconds; /* The time between the two readings. */
};

/** Create readings without nodes. The caller must free them with readings_destroy. */
MUST_CHECK enum pyr_err readings_create(struct readings **ret_readings, struct pyr_error *reterr);

/** Free @readings, which may be NULL. */
void readings_destroy(struct readings *readings);

/** Add the nodes of @view, with the credentials of @client. */
void readings_add_cluster(struct readings *readings,
                          struct client *client,
                          const struct view *view);

/** Add a node whose two readings are the metrics in the files @older and @newer. */
MUST_CHECK enum pyr_err readings_add_files(struct readings *readings,
                                           const char *older,
                                           const char *newer,
                                           struct pyr_error *reterr);

/** Take the next reading of every node, and record the error of a node that cannot be read. */
void readings_take(struct readings *readings);

/** Add the advice that follows from the last two readings to @findings. */
void readings_advise(struct readings *readings, struct findings *findings);
