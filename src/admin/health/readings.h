/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recommends changes to the configuration, the hosts or the clients of a cluster.
 *
 * A reading of a node is its /metrics page, with the numbers of /debug/config and /debug/host
 * appended in the same "name value" form. The caller takes two readings some seconds apart, and the
 * rules in doctor_rules.def compare them. A rule whose numbers are missing finds nothing.
 *
 * Threads: no shared state; the calls block. Memory: heap.
 */
#pragma once

#include <stdio.h>

#include "admin/health/diagnosis.h"
#include "admin/http_auth.h"
#include "config/config_limits.h"

enum { DOCTOR_NODES_MAX = CONFIG_NODES_MAX, DOCTOR_SECONDS_MAX = 60, DOCTOR_TIMEOUT_MS = 10000 };

struct doctor_node {
    int32_t id;             /* 0 if unknown. */
    struct http_port port;  /* The node holds a reference to the TLS context. */
    struct pyr_error error; /* Why the node cannot be read; PYR_OK if it can. */
    char *before;
    char *after;
    char store_url[CONFIG_TEXT_BYTES_MAX];
    int32_t store_id;                        /* Equal on nodes that share a store; 0 if unknown. */
    char store_error[PYR_ERROR_MESSAGE_MAX]; /* Why the node cannot use its object store. */
};

/* Starts zeroed. The caller must call doctor_release. */
struct doctor {
    struct doctor_node nodes[DOCTOR_NODES_MAX];
    uint32_t count;
    struct finding *findings; /* Set by doctor_examine. */
    uint32_t finding_count;
};

/** Add the nodes of the cluster, up to DOCTOR_NODES_MAX. Returns the errors of view_open. */
MUST_CHECK enum pyr_err doctor_add_cluster(struct doctor *doctor,
                                           struct client *client,
                                           struct pyr_error *reterr);

/** Take the next reading of every node, and record the error of a node that cannot be read. */
void doctor_read(struct doctor *doctor);

/** Take the next reading of @node from the file @path, which holds only metrics. */
MUST_CHECK enum pyr_err doctor_load(struct doctor_node *node,
                                    const char *path,
                                    struct pyr_error *reterr);

/** Return the time between the two readings of @node, in seconds. */
double doctor_seconds(const struct doctor_node *node);

/** Apply the rules to the last two readings. Call it once. Fails with PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err doctor_examine(struct doctor *doctor, struct pyr_error *reterr);

/** Write the findings of an examination that took @seconds. */
void doctor_put_json(FILE *out, const struct doctor *doctor, int64_t seconds);

/** Free the readings and findings of @doctor. */
void doctor_release(struct doctor *doctor);
