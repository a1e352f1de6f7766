/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates the registry's table, for the first change or import.
 */
#pragma once

#include "client/admin/topics.h"
#include "metadata/topics.h"

/** Create the table REGISTRY_TOPIC, unless it exists. */
static inline enum pyr_err registry_table_create(struct client *client, struct pyr_error *reterr)
{
    struct client_topic_change change = {.name = REGISTRY_TOPIC,
                                         .partition_count = 1,
                                         .may_exist = true};

    /* The cluster's defaults for topics must not weaken the registry. */
    client_topic_set(&change, TOPIC_CONFIG_TABLE, "true");
    client_topic_set(&change, TOPIC_CONFIG_CLEANUP, "compact");
    client_topic_set(&change, TOPIC_CONFIG_SYNC, "always");
    client_topic_set_number(&change, TOPIC_CONFIG_MAX_MESSAGE_BYTES, MIB);
    return client_topic_create(client, &change, reterr);
}
