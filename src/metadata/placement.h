/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replica placement: chooses the nodes and the preferred leader of a new partition.
 *
 * It has three goals: spread each partition over as many racks as possible, balance replicas and
 * leaders across nodes, and keep the number of copysets small. A copyset is a set of nodes that
 * holds all replicas of some partition, so its simultaneous failure loses data. Random placement
 * creates about as many copysets as partitions; reusing copysets makes it far less likely that a
 * multi-node failure hits one.
 *
 * With one copyset per node, though, only two peers could help to rebuild a failed node. The
 * scatter width is the minimum number of other nodes (partners) with which a node shares
 * partitions. For example, a node in the copysets {1, 2, 3} and {1, 4, 7} has four partners.
 * docs/internals/placement.md quantifies the trade-off.
 *
 * Each partition goes to the node that leads the fewest, or that clearly lacks replicas. If that
 * node has fewer partners than the scatter width, it forms a new copyset with new partners;
 * otherwise its least loaded copyset is reused. Copysets are not stored, but derived from the
 * existing partitions.
 *
 * Invariants:
 *   PLC-1  The replicas of a partition are on distinct nodes and on as many racks as possible.
 *   PLC-2  A new copyset (a set of nodes that share a partition) is created in only two cases: a
 *          node shares partitions with fewer nodes than the scatter width requires, or the new
 *          copyset would be clearly less loaded than that node's existing ones.
 *
 * Threads: one owner.   Memory: about 1 MiB.
 * Reference: A. Cidon and others, "Copysets: reducing the frequency of data loss in cloud storage",
 * 2013.
 */
#pragma once

#include "base/prng.h"
#include "metadata/image.h"

struct placement;

/** Create the state for assigning @replica_count replicas per partition to nodes. It has no nodes
 * yet. @scatter_width is the minimum number of other nodes with which each node should share
 * partitions; 0 selects the default. Free it with placement_destroy(). Fails with
 * PYR_ERR_NO_MEMORY. */
enum pyr_err placement_create(struct io *io,
                              int32_t replica_count,
                              int32_t scatter_width,
                              struct placement **ret_placement,
                              struct pyr_error *reterr);

/** Free @placement, which may be NULL. */
void placement_destroy(struct placement *placement);

/** Add node @id with its current @load. An empty @rack puts the node in a rack of its own. Add all
 * nodes before calling placement_add_copyset. */
void placement_add_node(struct placement *placement,
                        struct node_id id,
                        const char *rack,
                        struct cluster_load load);

/** Add a copyset: the set of nodes that hold the replicas of an existing partition. The set is
 * ignored if its size differs from the replication factor being placed, if it has an unknown node,
 * or if it has too many nodes in one rack. */
void placement_add_copyset(struct placement *placement, const struct cluster_copyset *copyset);

/**
 * Choose the nodes for the next partition, and count the partition in those nodes' load.
 * @ret_nodes receives one node per replica, with the preferred leader first.
 *
 * PYR_ERR_INVALID: there are fewer nodes than replicas.
 */
enum pyr_err placement_choose(struct placement *placement,
                              struct prng *prng,
                              struct node_id *ret_nodes,
                              struct pyr_error *reterr);

/** Advance @prng to a state from which the next @count calls of placement_choose leave the nodes
 * evenly loaded, if a few tries find one. A single greedy pass can end a replica or two off, which
 * matters in a small topic. */
void placement_find_even_start(struct placement *placement, struct prng *prng, int32_t count);

/** Return the number of copysets. */
uint32_t placement_copyset_count(const struct placement *placement);
