/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/placement - which nodes hold a new partition, and which of them should lead it.
 *
 * Part of the path:  topics: a topic is created -> [placement] -> the partitions' replicas
 *
 * Three wishes. Replicas of one partition stand in as many racks as can be. Nodes hold equally much
 * and lead equally much. And few sets of nodes exist whose death together loses something: if each
 * of 100,000 partitions took any three of 1,000 nodes, then almost any three that die would have
 * one of them for themselves; if partitions share groups, few triples matter.
 *
 *     at random                 in groups
 *     1 2 3   4 5 6   7 8 9     1 2 3   4 5 6   7 8 9       node 1 with {2, 3} and {4, 7}:
 *     1 4 8   2 6 7   ...       1 4 7   2 5 8   3 6 9       scatter width 4
 *
 * One group a node would be best for that, but then only two nodes could help to restore a dead
 * one. The scatter width says with how many others a node shares partitions at least: enough to
 * restore it quickly, no more than that (docs/internals/placement.md has numbers).
 *
 * Each partition goes to the node that holds least: into the group of it that holds least, or,
 * while the node has fewer partners than the scatter width, into a new group with nodes that it
 * does not know yet. Groups are not kept anywhere: they are what the partitions there are say.
 *
 * Invariants:
 *   PLC-1  The replicas of a partition are on different nodes, and on no fewer racks than can be
 *   PLC-2  A new group is made only for a node that has fewer partners than the scatter width, or
 *          if it holds clearly less than any that there is
 *
 * Threads: one owner.   Memory: about a MiB while it is used.
 * Reference: A. Cidon and others, "Copysets: reducing the frequency of data loss in cloud storage",
 * 2013.
 */
#ifndef METADATA_PLACEMENT_H
#define METADATA_PLACEMENT_H

#include "base/prng.h"
#include "metadata/image.h"

struct placement;

/** Make a placement of @replica_count replicas a partition, with no nodes yet. @scatter_width 0 is
 * the default. Gives: placement_destroy. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err placement_create(struct io *io,
                                         int32_t replica_count,
                                         int32_t scatter_width,
                                         struct placement **ret_placement,
                                         struct pyr_error *reterr);

/** Free @placement (NULL does nothing). */
void placement_destroy(struct placement *placement);

/** Add node @id, which has @load already and stands in @rack; "" is a rack of its own. All nodes
 * are added before the first group. */
void placement_add_node(struct placement *placement,
                        struct node_id id,
                        const char *rack,
                        struct cluster_load load);

/** Add a group that is in use. One that does not fit the nodes and racks there are is passed over.
 */
void placement_add_group(struct placement *placement, const struct cluster_group *group);

/**
 * Choose who holds the next partition: as many nodes as it has replicas, into @ret_nodes, the one
 * that should lead it first. They count as given.
 *
 * PYR_ERR_INVALID: there are fewer nodes.
 */
MUST_CHECK enum pyr_err placement_choose(struct placement *placement,
                                         struct prng *prng,
                                         struct node_id *ret_nodes,
                                         struct pyr_error *reterr);

/** Return how many groups there are. */
uint32_t placement_groups(const struct placement *placement);

#endif /* METADATA_PLACEMENT_H */
