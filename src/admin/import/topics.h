/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adapts an imported topic to this cluster, which may have fewer nodes and no object store.
 */
#pragma once

#include "client/admin/topics.h"

/** Return the number of nodes in @cluster that can take new replicas. */
uint32_t import_count_nodes(const struct wire_metadata_response *cluster);

/** Return the replication factor for a topic that had @original: @requested unless that is 0, and
 * else as many of the original replicas as @node_count allows. */
uint32_t import_choose_replicas(uint32_t requested, uint32_t original, uint32_t node_count);

/** Create the topic of @change if @creates, and else alter it. If the cluster refuses only its
 * remote.storage.enable, apply the rest, and store the reason in @ret_refusal. Otherwise the code
 * of @ret_refusal is PYR_OK. */
MUST_CHECK enum pyr_err import_apply_change(struct client *client,
                                            struct client_topic_change *change,
                                            bool creates,
                                            struct pyr_error *ret_refusal,
                                            struct pyr_error *reterr);
