/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adapts an imported topic to this cluster, which may have fewer nodes and no object store.
 */
#pragma once

#include "admin/snapshot.h"
#include "client/admin/topics.h"

/** Return the replication factor for an imported topic whose original has @original replicas. That
 * is @requested, unless it is 0. Otherwise it is @original, but at most @node_count. */
uint32_t import_choose_replicas(uint32_t requested, uint32_t original, uint32_t node_count);

/** Return the write quorum that an imported topic with @count replicas must set, or 0 if the
 * cluster's @defaults give it as much. Its original has @original replicas and the @write_quorum,
 * which is 0 if it is not known. */
uint32_t import_choose_write_quorum(struct quorum_rules defaults,
                                    uint32_t count,
                                    uint32_t original,
                                    uint32_t write_quorum);

/** Create the topic that @change describes if @creates, and otherwise alter it. If the cluster
 * refuses only the setting remote.storage.enable, apply the other settings, and store the reason in
 * @ret_refusal. In all other cases, the code of @ret_refusal is PYR_OK. */
enum pyr_err import_apply_change(struct client *client,
                                 struct client_topic_change *change,
                                 bool creates,
                                 struct pyr_error *ret_refusal,
                                 struct pyr_error *reterr);
