/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The node list: the nodes that this node connects to and accepts, with their peer addresses.
 *
 * The list starts as `node.cluster_nodes`. Each node that was added, moved or removed has a record
 * in the metadata log, which overrides the configuration. The record's version counts the changes
 * for that node id, and the highest version wins.
 *
 * A node may need an added node in order to read the metadata log at all, because that node may be
 * the controller. So the list has two more sources of committed records. The file pyralog.peers
 * holds the records that this node knew before it restarted. In addition, each peer sends all its
 * records until this node acknowledges them. See decision 0057.
 *
 * Threads: shard 0's thread only.
 */
#pragma once

#include "metadata/topics.h"
#include "node/internal.h"

struct node_list {
    /* The nodes, indexed by id. A node is in the list if it has an address. Version 0 means that
     * the entry comes from the configuration. */
    struct cluster_peer nodes[EPOCH_NODES];
    /* The version of the whole list: the sum of the entries' versions, so it grows with every
     * change. */
    uint64_t version;
    uint64_t saved_version; /* The last `version` saved to disk and given to the transport. */
    /* The value of cluster_counts.peer_versions when this list was last updated from the in-memory
     * metadata. A different value means that a node has changed. */
    uint32_t image_version;
    uint64_t next_ns; /* When to send the list, or retry saving it. */
    struct file_write *write;
};

/** Load the list of the cluster's nodes from the configuration and from the file pyralog.peers.
 * Blocks. */
enum pyr_err node_list_open(struct metadata_manager *manager, struct pyr_error *reterr);

/** Update the list of the cluster's nodes from the metadata. If it has changed, tell the transport
 * which nodes to connect to, save the list in the file pyralog.peers, and send it to the peers. */
void node_list_step(struct metadata_manager *manager);

/** Handle an ADDED_NODES message, in which a peer sends the added, moved and removed nodes that it
 * knows, or the response that acknowledges such a message. */
void node_list_on_message(struct metadata_manager *manager, const struct wire_message *message);

/** Return whether the controller must wait for configured nodes to register. It never does once a
 * node has been added or removed, because the configuration may be out of date from then on. */
bool node_list_awaits_nodes(const struct metadata_manager *manager);

/** Add a node to the cluster, or change its address. */
controller_op_fn node_list_add;

/** Start or cancel the decommissioning of a node. */
controller_op_fn node_list_decommission;

/** On the controller, look for a decommissioned node that no longer has replicas, and build the
 * records that remove it in manager->change. A node that is listed in node.cluster_nodes is removed
 * only after it has been stopped. */
enum pyr_err node_list_remove_drained(struct metadata_manager *manager,
                                      const struct controller_ctx *ctx,
                                      struct pyr_error *reterr);

/** Update the target replica set of the metadata log, if this node leads it. */
void reassignment_update_metadata_log(struct metadata_manager *manager);
