/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The persistent identity of a node and its cluster, read before any log is opened.
 *
 * The storage id, which identifies the data directory, is in the file pyralog.store. The rest is in
 * pyralog.node (sizes in bytes; the proposer is the node that proposed forming the cluster):
 *
 *      "PNOD"  version (2)  state (1)  has peers (1)  incarnation (8)  cluster id (16)
 *      proposer's storage (16)  node (4)  voters (4): node (4), storage (16) each  CRC32C (4)
 *
 * A node joins a cluster only once; see controller/bootstrap.h. The incarnation counts process
 * starts and is made durable before it is sent, so peers can detect restarts. A node whose disk was
 * replaced has lost that count, so it derives a higher one from the wall clock when it rejoins.
 *
 * Invariants:
 *   NID-1  a node that belongs to a formed cluster never joins another one
 *   NID-2  no two starts of a node on the same data directory have the same incarnation (start
 *          count)
 *
 * Threads: one writer. Other threads may read the atomic fields, and all fields once the cluster is
 * formed. See docs/reference/formats/node.md.
 */
#pragma once

#include "metadata/records.h"
#include "node/node_limits.h"
#include "partition/datadir/datadir.h"

enum identity_state {
    IDENTITY_BLANK, /* Not part of a cluster. */
    /* The node has accepted a proposal to form a cluster, but does not know whether it formed. */
    IDENTITY_PROPOSED,
    IDENTITY_FORMED,
};

struct identity {
    _Atomic enum identity_state state;
    _Atomic uint64_t incarnation;
    /* The cluster's feature level, which decides which formats the nodes may write
     * (feature_level.h). The identity file stores it as the file's format version, which is the
     * level plus one. */
    _Atomic enum feature_level feature_level;
    /* This node's replica of the metadata log has halted, so its metadata is stale (NOD-6). Not
     * persisted. */
    _Atomic bool is_metadata_stale;
    /* Number of nodes that this node knows of, including itself (controller/node_list.h). Not
     * persisted. */
    _Atomic uint32_t node_count;
    /* The id of a member of this cluster that tried to connect while this node believed that it was
     * the only member; 0 if there was none. Such an attempt suggests that this node's data is out
     * of date (FRM-4). Any thread may set this. Not persisted. */
    _Atomic int32_t refused_node;
    bool has_peers;      /* The node has been part of a cluster with other nodes. */
    struct node_id node; /* The node that owns the data directory. */
    struct cluster_id cluster;
    /* Disk id of the node that proposed forming the cluster at its first start. */
    struct storage_id proposer;
    uint32_t initial_voter_count;
    struct replica_id initial_voters[CLUSTER_FOUNDERS_MAX]; /* Sorted by node id. */
};

/** Load the ids of this node and its cluster from the pyralog.node file in @dir. If the file is
 * missing, the node is not part of a cluster yet (IDENTITY_BLANK). Blocks. Fails with
 * PYR_ERR_CORRUPT, PYR_ERR_VERSION or PYR_ERR_IO. */
enum pyr_err identity_load(const struct dir *dir,
                           struct identity *ret_identity,
                           struct pyr_error *reterr);

/** Write @identity durably to @dir. Blocks. */
enum pyr_err identity_save(const struct dir *dir,
                           const struct identity *identity,
                           struct pyr_error *reterr);

struct file_write;

/** Like identity_save(), but write the file in the background, so that the shard keeps serving
 * requests. Call this repeatedly with the same @slot, as described for file_write_poll(). */
enum pyr_err identity_save_poll(struct file_write **slot,
                                struct io_loop *loop,
                                const struct dir *dir,
                                const struct identity *identity,
                                struct pyr_error *reterr);

/** Load the node's identity file, increment its incarnation (the count of process starts) and save
 * it (NID-2). @nodes is the configured cluster size. Returns PYR_ERR_FOREIGN if @dir belongs to a
 * node other than @self. Blocks. */
enum pyr_err identity_start(struct dir *dir,
                            struct node_id self,
                            uint32_t nodes,
                            struct identity *ret_identity,
                            struct pyr_error *reterr);
