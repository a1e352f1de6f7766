/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/nodes - the controller's decisions about the cluster itself and its nodes.
 *
 * Part of the path:  bootstrap, a node that starts -> [nodes] -> decision -> __meta
 *
 * The first leader of `__meta` writes who the cluster is, once. Each node tells the controller at
 * its start who it is and where it can be reached; only what is new becomes a record, so that a
 * restart costs nothing. A node that comes with another storage than before is the same name on an
 * empty disk: the partitions that it held are given to the new storage, some thousand a decision,
 * and in the end its row names it. What that means for their logs is their leaders' business: each
 * changes its members (partition/replica/replica.h).
 *
 * Threads: the controller's.
 */
#ifndef METADATA_NODES_H
#define METADATA_NODES_H

#include "metadata/topics.h"

/** Decide on who the cluster is. Without a batch it is said already. PYR_ERR_FOREIGN: it is another
 * one; PYR_ERR_INVALID: no id, or a name with no letter or too many. */
MUST_CHECK enum pyr_err cluster_form(const struct cluster_desk *desk,
                                     const struct cluster_self *self,
                                     struct cluster_decision *ret_decision,
                                     struct pyr_error *reterr);

/** Decide on what @node says of itself. Without a batch it is known. PYR_ERR_INVALID. */
MUST_CHECK enum pyr_err cluster_node_join(const struct cluster_desk *desk,
                                          const struct cluster_node *node,
                                          struct cluster_decision *ret_decision,
                                          struct pyr_error *reterr);

#endif /* METADATA_NODES_H */
