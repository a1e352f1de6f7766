/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/reassignment - partitions go to other nodes: what is decided, and when who left may forget.
 *
 * Part of the path:  operator, chore -> [moves] -> __meta -> node/reassignment -> the log itself
 *
 *      replicas 1 2 3                                                            left
 *          | move to 1 2 4
 *          v
 *      replicas 1 2 4   3 is needed: its log may say that it votes               3
 *          | who leads tells that the log has the members 1 2 4, committed
 *          v
 *      replicas 1 2 4   settled: 3 removes its copy                              3
 *
 * Here stands who should hold a partition; who does is said by its log, whose leader changes it
 * step by step (partition/replica/replica.h). A move may be changed while it is under way, to other nodes or
 * back: who left in it comes back as who it was.
 *
 * STAYS. A node that removed its copy has forgotten what it promised and acknowledged. If it got
 * the log back under the name it had, a replica that was away all the while could be elected by it,
 * with an old log and the members of old. So it comes back as another member, as if it had another
 * disk: each stay of a log at a node has the number of the move that brought it (base/node_id.h).
 *
 * Invariants:
 *   MOV-1  Who left keeps its copy until the log is committed to have others
 *   MOV-2  Who removed its copy is never a member under the same name again
 *
 * Threads: the controller's. Pure.
 */
#ifndef METADATA_REASSIGNMENT_H
#define METADATA_REASSIGNMENT_H

#include "metadata/topics.h"

/* Who should hold a partition from now on. */
struct cluster_move {
    struct log_id log;
    int32_t node_count;
    struct node_id nodes[REPLICATION_FACTOR_MAX]; /* The first should lead. */
};

/** Let @partition be held by the @count @nodes. Return whether that is news. PYR_ERR_INVALID: a
 * node is not known, or named twice; PYR_ERR_BUSY: too many are on their way out of it already. */
MUST_CHECK enum pyr_err cluster_partition_assign(const struct cluster_meta *meta,
                                                 const struct node_id *nodes,
                                                 int32_t count,
                                                 struct cluster_partition *partition,
                                                 struct pyr_error *reterr);

/** Return PYR_OK if as many of those who hold @partition, of @topic, answer as a change of its
 * members needs, and all who are to come by @move; else PYR_ERR_BUSY. */
MUST_CHECK enum pyr_err cluster_partition_may_move(const struct cluster_desk *desk,
                                                   const struct cluster_topic *topic,
                                                   const struct cluster_partition *partition,
                                                   const struct cluster_move *move,
                                                   struct pyr_error *reterr);

/**
 * Decide on @move, of a partition that has moved @moves times. Without a batch it is so already.
 *
 * PYR_ERR_NOT_FOUND: no topic that is alive has that log; PYR_ERR_INVALID: these cannot hold it;
 * PYR_ERR_CONDITION: it has moved since; PYR_ERR_BUSY: not while so many nodes are silent (see
 * struct cluster_desk).
 */
MUST_CHECK enum pyr_err cluster_partition_move(const struct cluster_desk *desk,
                                               const struct cluster_move *move,
                                               uint32_t moves,
                                               struct cluster_decision *ret_decision,
                                               struct pyr_error *reterr);

/* The log of a partition has the members that it got in a move. */
struct cluster_arrival {
    struct log_id log;
    uint32_t move; /* Its number. */
};

/** Decide on the @count @arrivals, of which some may be old news. */
MUST_CHECK enum pyr_err cluster_partitions_settle(const struct cluster_desk *desk,
                                                  const struct cluster_arrival *arrivals,
                                                  uint32_t count,
                                                  struct cluster_decision *ret_decision,
                                                  struct pyr_error *reterr);

/** Return as whom the node @self should hold @partition, or did until its last move; NULL: as
 * nobody. *@ret_is_over: it is not needed any more. Borrows. */
const struct quorum_member *cluster_partition_holder(const struct cluster_partition *partition,
                                                     struct node_id self,
                                                     bool *ret_is_over);

#endif /* METADATA_REASSIGNMENT_H */
