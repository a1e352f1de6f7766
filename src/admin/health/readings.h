/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the metrics and settings of the nodes for a deep diagnosis, and derives tuning advice
 * from them.
 *
 * A reading of a node is its /metrics page, with the numbers of /debug/config and /debug/host
 * appended in the same "name value" form. The measured rules in rules.def compare two readings. The
 * later one also has the series `delay_cause` (delays.h). A rule whose numbers are missing finds
 * nothing.
 *
 * The NODE_STATUS request cannot replace these pages, because a shard answers that request, and a
 * shard must not read that many files, or wait for the object store. Also, an embedded store has no
 * port, and can only save its metrics to files.
 *
 * Threads: no shared state; the calls block. Memory: heap.
 */
#pragma once

#include "admin/health/findings.h"
#include "admin/snapshot.h"
#include "client/http_auth.h"
#include "config/config_limits.h"

enum { READINGS_SECONDS = 5, READINGS_SECONDS_MAX = 60 };

struct node_readings {
    struct node_id id; /* The node's id; 0 if unknown. */
    /* The node's HTTP port. This struct holds a reference to its TLS context. */
    struct http_port port;
    uint64_t limit_ns;      /* The monotonic time by which all requests must end; 0: none. */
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
    uint32_t seconds; /* The time between the two samples of the nodes' metrics. */
};

/** Allocate an empty set of node metrics (struct readings). The caller must free it with
 * readings_destroy. */
enum pyr_err readings_create(struct readings **ret_readings, struct pyr_error *reterr);

/** Free @readings, which may be NULL. */
void readings_destroy(struct readings *readings);

/** Add the nodes of @view to those whose metrics @readings collects. Their HTTP ports are called
 * with the credentials of @client. */
void readings_add_cluster(struct readings *readings,
                          struct client *client,
                          const struct view *view);

/** Add a node to @readings whose earlier and later metrics were saved in the files @older and
 * @newer. */
enum pyr_err readings_add_files(struct readings *readings,
                                const char *older,
                                const char *newer,
                                struct pyr_error *reterr);

/** Fetch the page @path from the HTTP port of @node, like http_port_get. */
enum pyr_err readings_get_page(const struct node_readings *node,
                               const char *path,
                               struct http_page *ret_page,
                               struct pyr_error *reterr);

/** Fetch the current metrics and settings of every node in @readings, and keep the previous ones
 * for comparison. If a node cannot be read, its `error` is set. */
void readings_take(struct readings *readings);

/** Return the value of @operand for @node, or NaN if the node does not report it. */
double readings_evaluate(const struct node_readings *node, const struct rule_operand *operand);

/** Compare the last two sets of metrics of each node, and add the resulting advice to @findings. */
void readings_advise(struct readings *readings, struct findings *findings);
