/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adapts an imported topic to this cluster, which may have fewer nodes and no object store.
 */
#pragma once

#include "client/admin/topics.h"

/** Return the number of nodes in @cluster that can take new replicas. */
uint32_t import_count_nodes(const struct wire_metadata_response *cluster);

/** Return the replication factor for an imported topic whose original has @original replicas. That
 * is @requested, unless it is 0. Otherwise it is @original, but at most @node_count. */
uint32_t import_choose_replicas(uint32_t requested, uint32_t original, uint32_t node_count);

/** Create the topic that @change describes if @creates, and otherwise alter it. If the cluster
 * refuses only the setting remote.storage.enable, apply the other settings, and store the reason in
 * @ret_refusal. In all other cases, the code of @ret_refusal is PYR_OK. */
enum pyr_err import_apply_change(struct client *client,
                                 struct client_topic_change *change,
                                 bool creates,
                                 struct pyr_error *ret_refusal,
                                 struct pyr_error *reterr);
