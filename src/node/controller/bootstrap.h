/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster bootstrap: a two-phase protocol that runs once and needs all configured nodes to be up
 * and empty.
 *
 *      node with the lowest id                         every other node
 *      picks a cluster id, persists PROPOSED
 *           ---------- FORM: id, voters ------------>  persists PROPOSED
 *           <--------- FORM_ANSWER ------------------
 *      when all have responded, persists FORMED
 *           ---------- FORMED ---------------------->  persists FORMED
 *
 * Each node can then open the metadata log, whose id derives from the cluster id. After a crash, a
 * node resumes from its persisted state: the proposer resends its proposal, the others resend their
 * response, and any node of a formed cluster replies FORMED.
 *
 * A node that has accepted a proposal accepts a new one only from the same proposer. If the
 * proposer's disk is lost, an operator must empty all data directories, because no node can tell
 * whether the cluster was formed.
 *
 * A node with an empty data directory, for example after a disk replacement, sends FORM_ANSWER to
 * all configured nodes and joins if one replies FORMED. It does not vote until the controller has
 * added its new storage id to the metadata log. A node with a pending proposal may also join this
 * way if the reply comes from a voter of that proposal, which proves that the proposal can never
 * succeed.
 *
 * Invariants:
 *   FRM-1  a cluster is formed only from storages that were empty or held its own proposal
 *   FRM-2  no node opens the metadata log before all initial voters have persisted the proposal
 *
 * Threads: shard 0's thread only. See docs/internals/node.md.
 */
#ifndef CONTROLLER_BOOTSTRAP_H
#define CONTROLLER_BOOTSTRAP_H

#include "node/internal.h"

struct formation {
    struct station *station;
    uint64_t next_ns; /* Time of the next retransmission. */
    /* Whether each initial voter has accepted the proposal. */
    bool has_answered[CLUSTER_SEATS_MAX];
    uint32_t told_missing; /* Number of missing nodes last logged. */
};

/** Advance the bootstrap. Return whether the cluster is formed. Blocks while writing the identity
 * file. */
bool formation_step(struct formation *formation);

/** Return the PYR_ERR_BUSY error that names the nodes an unformed cluster is waiting for. */
struct pyr_error bootstrap_pending_error(const struct station *shard);

/** Handle a FORM, FORM_ANSWER or FORMED message. Blocks while writing the identity file. */
void formation_take(struct formation *formation, const struct wire_message *message);

#endif /* CONTROLLER_BOOTSTRAP_H */
