/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/controller/bootstrap - a cluster is formed once, by all nodes of its configuration, blank and awake.
 *
 *      lowest node                                     each other one
 *      knows the storage of every seat
 *      draws the cluster's id, PROPOSED on its disk
 *           ------------- FORM: id, seats ---------->  PROPOSED on its disk
 *           <------------ FORM_ANSWER ---------------
 *      all have answered: FORMED on its disk
 *           ------------- FORMED ------------------->  FORMED on its disk
 *
 * From then on everybody can open the metadata log: its id follows from the cluster's, its first
 * voters are the seats. A node that fell between two steps goes on where its disk says. The lowest
 * one repeats the proposal that it kept; whoever keeps a proposal repeats its answer, to which any
 * node of a formed cluster says FORMED.
 *
 * A node that keeps a proposal is blank towards the same proposer, whatever id it draws next, and
 * towards no other: where the proposer's storage is gone for good, an operator has to empty the
 * folders, since nobody can know whether the cluster was opened.
 *
 * A node that comes to a formed cluster with an empty folder, since its disk was lost, say, belongs
 * to it, too. It asks all seats; whoever belongs to the cluster says FORMED. It does not vote for
 * that: the metadata log was made with the storages that formed the cluster, and its members are
 * changed when the controller has seen the new one.
 *
 *      blank: FORM_ANSWER to nothing -----------> any node of the cluster
 *      FORMED on its disk <------ FORMED --------
 *
 * One that keeps a proposal may be told so by a seat of that very proposal: since that one belongs
 * to another cluster, it never agrees, and what was proposed is never formed.
 *
 * Invariants:
 *   FRM-1  a cluster is formed only of storages that were all blank, or had its own proposal
 *   FRM-2  nobody opens the metadata log before all seats have the proposal durably
 *
 * Threads: station 0's owner.   Reference: docs/internals/node.md.
 */
#ifndef CONTROLLER_BOOTSTRAP_H
#define CONTROLLER_BOOTSTRAP_H

#include "node/internal.h"

struct formation {
    struct station *station;
    uint64_t next_ns;                     /* When to say it again. */
    bool has_answered[CLUSTER_SEATS_MAX]; /* By seat: it has the proposal. */
    uint32_t told_missing; /* How many seats people were told to be missing; 0: nothing was. */
};

/** Do what is due. Return whether the node belongs to a formed cluster. Blocks when it writes. */
bool formation_step(struct formation *formation);

/** Return the PYR_ERR_BUSY error that names the nodes an unformed cluster is waiting for. */
struct pyr_error bootstrap_pending_error(const struct station *shard);

/** Take @message: FORM, FORM_ANSWER or FORMED. Blocks when it writes. */
void formation_take(struct formation *formation, const struct wire_message *message);

#endif /* CONTROLLER_BOOTSTRAP_H */
