/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes every member's partition assignment. The group leader does this after it receives the
 * GROUP_JOIN response, and sends the result in its GROUP_SYNC request.
 *
 * Members may subscribe to different topics. A topic that does not exist counts as having no
 * partitions. Thread-safe; blocks for the metadata of topics that are not open yet.
 */
#pragma once

#include "client/client.h"

/* Kafka's name of the sticky assignor for members that keep their partitions during a rebalance. */
#define ASSIGNOR_COOPERATIVE "cooperative-sticky"

/* The assignments for a GROUP_SYNC request. */
struct group_assignments {
    /* The assignment of each member. The IDs point into the join response. */
    struct wire_group_assignment *rows;
    uint32_t count;
    uint8_t *texts;
};

/** Assign partitions to the members of @response, with the assignor that it names. The caller must
 * free the result with group_assignments_free. PYR_ERR_UNSUPPORTED: unknown assignor. Other errors
 * are those of client_topic_open. */
MUST_CHECK enum pyr_err group_assignments_compute(struct client *client,
                                                  const struct wire_group_join_response *response,
                                                  struct group_assignments *ret_assignments,
                                                  struct pyr_error *reterr);

/** Free the contents of @group_assignments, which may be zeroed. */
void group_assignments_free(struct client *client, struct group_assignments *group_assignments);
