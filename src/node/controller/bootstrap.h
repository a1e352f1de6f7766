/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster bootstrap: a two-phase protocol that runs once and needs all configured nodes to be up
 * and empty.
 *
 *      node with the lowest id                         every other node
 *      picks a cluster id, persists PROPOSED
 *           ---------- BOOTSTRAP: id, voters ------------>  persists PROPOSED
 *           <--------- BOOTSTRAP_RESPONSE ------------------
 *      when all have responded, persists FORMED
 *           ---------- BOOTSTRAP_DONE ---------------------->  persists FORMED
 *
 * Only the first CLUSTER_FOUNDERS_MAX nodes take part. Any further node joins the cluster once it
 * is formed, like a node whose disk was replaced.
 *
 * Each node can then open the metadata log, whose id derives from the cluster id. After a crash, a
 * node resumes from its persisted state: the proposer resends its proposal, the others resend their
 * response, and any node of a formed cluster replies BOOTSTRAP_DONE.
 *
 * A node that has accepted a proposal accepts a new one only from the same proposer. If the
 * proposer's disk is lost, an operator must empty all data directories, because no node can tell
 * whether the cluster was formed.
 *
 * A node with an empty data directory, for example after a disk replacement, sends
 * BOOTSTRAP_RESPONSE to all configured nodes and joins if one replies BOOTSTRAP_DONE. It does not
 * vote until the controller has added the id of its new disk to the metadata log. A node that has
 * accepted a proposal may also join this way, if one of the proposed voters replies BOOTSTRAP_DONE
 * with a different cluster id. The proposal needs every voter, and that one already belongs to
 * another cluster, so the proposal can never succeed.
 *
 * A node that has always run alone, and now finds more nodes in its configuration, also waits for
 * all of them. Either the cluster is growing, or the directory is a backup from before it grew.
 * Only the other nodes can tell which (replication/rollback_check.c).
 *
 * If nodes were added to a single node, its configuration may still list no others. With an empty
 * disk or an old backup, it would then run a second cluster. The other nodes keep connecting to it,
 * so it waits for their handshakes when it starts, and exits if one arrives.
 *
 * Invariants:
 *   FRM-1  a new cluster is formed only from nodes whose data directories are empty, or hold
 *          nothing more than an earlier, unfinished attempt to form this cluster
 *   FRM-2  no node opens the metadata log before all initial voters have persisted the proposal to
 *          form the cluster
 *   FRM-3  a node that has always been alone does not open the metadata log until it reaches every
 *          other configured node
 *   FRM-4  a node that could have peers but knows of none gives them time to connect before it
 *          opens the metadata log, and exits if one does
 *
 * Threads: shard 0's thread only. See docs/internals/node.md.
 */
#pragma once

#include "node/internal.h"

struct bootstrap {
    struct broker_shard *broker;
    uint64_t next_ns; /* Time of the next retransmission. */
    /* Whether each initial voter has accepted the proposed cluster id and list of voters. */
    bool has_accepted[CLUSTER_FOUNDERS_MAX];
    /* The node knows of no peers, and is waiting at startup in case some connect to it (FRM-4). */
    bool awaits_peers;
    /* How many nodes were missing when this node last logged that it is waiting to form the
     * cluster. */
    uint32_t logged_missing;
    struct file_write *write;
    /* The cluster's feature level (like Kafka's metadata.version) has risen, and the new level is
     * not yet saved in this node's identity file. */
    bool has_unsaved_level;
};

/** Advance the bootstrap. Return whether the metadata log may be opened. Blocks while writing
 * the identity file. */
bool bootstrap_step(struct bootstrap *bootstrap);

/** Return whether the node must still wait for other nodes before it opens the metadata log. */
bool bootstrap_is_pending(const struct bootstrap *bootstrap);

/** Update the node's identity file if it is out of date. Once the metadata log has other voters,
 * the file records that this node has peers. At later starts, the node then need not wait until all
 * of them are reachable (FRM-3). The file also records the cluster's feature level. */
void bootstrap_update_identity(struct bootstrap *bootstrap);

/** Fail if this node believes that it is the only node, but another node of its cluster has tried
 * to connect. That means that this node's data directory is empty or out of date (FRM-4). */
enum pyr_err bootstrap_check_alone(const struct broker_shard *broker, struct pyr_error *reterr);

/** Return the PYR_ERR_BUSY error that names the nodes an unformed cluster is waiting for. */
struct pyr_error bootstrap_pending_error(const struct broker_shard *shard);

/** Handle a BOOTSTRAP, BOOTSTRAP_RESPONSE or BOOTSTRAP_DONE message. Blocks while writing the
 * identity file. */
void bootstrap_on_message(struct bootstrap *bootstrap, const struct wire_message *message);
