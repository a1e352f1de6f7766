/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/decommission - a node is to hold nothing any more: what it has goes to the others.
 *
 * Part of the path:  operator, a node that is gone for long -> [drain] -> moves -> __meta
 *
 *      staying --- leave ---> leaving, holds 40 --> ... --> leaving, holds 0 --- not configured
 * ---> forgotten ^                        |
 *         +--------- back ---------+
 *
 * That a node is leaving stands in its fact, so whoever is the controller goes on. It chooses for
 * one partition after the other who takes the place of the node, and has few on their way at once:
 * each is copied whole. A partition without a quorum is left alone, as is one of a deleted topic:
 * nobody leads it, and its data go with it.
 *
 * Who takes a place: not a node that has a copy, leaves or is silent. Of the others one in a rack
 * in which no other copy stands, and of these who holds least.
 *
 * Invariants:
 *   DRN-1  No node leaves that a topic needs to have as many copies as it says
 *
 * Threads: the controller's. Pure.
 */
#ifndef METADATA_DECOMMISSION_H
#define METADATA_DECOMMISSION_H

#include "metadata/reassignment.h"

/** Return how many nodes of @meta are not leaving. */
uint32_t cluster_nodes_staying(const struct cluster_meta *meta);

/**
 * Decide that @node leaves, or, with @is_back, that it stays. Without a batch it is so already.
 *
 * PYR_ERR_NOT_FOUND: there is no such node; PYR_ERR_CONDITION: too few would stay (DRN-1).
 */
MUST_CHECK enum pyr_err cluster_node_leave(const struct cluster_desk *desk,
                                           struct node_id node,
                                           bool is_back,
                                           struct cluster_decision *ret_decision,
                                           struct pyr_error *reterr);

/** Decide on the next partitions that go from leaving nodes, and from those in @is_lost (by node
 * id, EPOCH_NODES of them), to others. Without a batch there is nothing to do just now. */
void cluster_drain(const struct cluster_desk *desk,
                   const bool *is_lost,
                   struct cluster_decision *ret_decision);

/**
 * Add to @decision that the partitions of @topic get as many copies as it says, if they have
 * others: new ones as above, and of those there are, first the silent ones go, then the last.
 *
 * PYR_ERR_INVALID: there are not so many nodes; PYR_ERR_BUSY: one is changing too much already.
 */
MUST_CHECK enum pyr_err cluster_topic_resize(const struct cluster_desk *desk,
                                             const struct cluster_topic *topic,
                                             struct cluster_decision *decision,
                                             struct pyr_error *reterr);

/** Decide on forgetting a node that has left, holds nothing and is none of the @count @seats of the
 * configuration. */
MUST_CHECK enum pyr_err cluster_node_forget(const struct cluster_desk *desk,
                                            const struct node_id *seats,
                                            uint32_t count,
                                            struct cluster_decision *ret_decision,
                                            struct pyr_error *reterr);

#endif /* METADATA_DECOMMISSION_H */
