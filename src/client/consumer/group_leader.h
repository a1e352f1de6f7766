/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes every member's partition assignment. The group leader does this after it receives the
 * GROUP_JOIN response, and sends the result in its GROUP_SYNC request.
 *
 * Members may subscribe to different topics. A topic that does not exist counts as having no
 * partitions.
 */
#pragma once

#include "client/client.h"

/* Kafka's name of the sticky assignor for members that keep their partitions during a rebalance. */
#define ASSIGNOR_COOPERATIVE "cooperative-sticky"

/* A wait for the metadata of topics; the arguments of client_topic_poll. */
struct group_lookup {
    struct client_topic_wait wait; /* Its deadline is 0 if no lookup is in progress. */
    struct client_timer timer;
};

/* The assignments for a GROUP_SYNC request. */
struct group_assignments {
    /* The assignment of each member. The IDs point into the join response. */
    struct wire_group_assignment *rows;
    uint32_t count;
    uint8_t *texts;
    /* The members' topics, sorted by name. They stay open while their metadata is awaited. */
    struct client_topic **topics;
    uint32_t topic_count;
};

/** Call client_topic_poll for @topic, and return PYR_ERR_TIMEOUT if the wait is not over. */
enum pyr_err group_lookup_poll(struct client *client,
                               struct group_lookup *lookup,
                               struct client_topic *topic,
                               struct pyr_error *reterr);

/** Assign partitions to the members of @response, with the assignor that it names. @assignments
 * must be zeroed before the first call, and freed with group_assignments_free even after an error.
 * PYR_ERR_UNSUPPORTED: unknown assignor. Other errors are those of group_lookup_poll; after
 * PYR_ERR_TIMEOUT, call again with the same arguments. */
enum pyr_err group_assignments_compute(struct client *client,
                                       const struct wire_group_join_response *response,
                                       struct group_lookup *lookup,
                                       struct group_assignments *assignments,
                                       struct pyr_error *reterr);

/** Free the contents of @group_assignments, which may be zeroed. */
void group_assignments_free(struct client *client, struct group_assignments *group_assignments);
