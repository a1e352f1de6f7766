/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The persistent identity of a node and its cluster, read before any log is opened.
 *
 * The storage id is in the data directory's marker file. The rest is in pyralog.node:
 *
 *      "PNOD"  version (2)  state (1)  has peers (1)  incarnation (8)  cluster id (16)
 *      proposer's storage (16)  node (4)  voters (4): node (4), storage (16) each  CRC32C (4)
 *
 * A node joins a cluster only once; see controller/bootstrap.h. The incarnation counts process
 * starts and is made durable before it is sent, so peers can detect restarts. A node that joins an
 * existing cluster with a new disk starts from an incarnation that it cannot have used before.
 *
 * Invariants:
 *   NID-1  a node that belongs to a formed cluster never joins another one
 *   NID-2  no two starts of a node on the same data directory have the same incarnation (start
 *          count)
 *
 * Threads: one writer. Other threads may read the atomic fields, and all fields once the cluster is
 * formed. See docs/reference/formats/node.md.
 */
#ifndef NODE_IDENTITY_H
#define NODE_IDENTITY_H

#include "metadata/records.h"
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
    /* This node's replica of the metadata log has halted, so its metadata is stale (NOD-6). Not
     * persisted. */
    _Atomic bool is_metadata_stale;
    bool has_peers;      /* The node has been part of a cluster with other nodes. */
    struct node_id node; /* The node that owns the data directory. */
    struct cluster_id cluster;
    struct storage_id proposer; /* Storage id of the node that proposed the cluster. */
    uint32_t initial_voter_count;
    struct replica_id
        initial_voters[CLUSTER_SEED_NODES_MAX]; /* The initial voters, sorted by node id. */
};

/** Load the identity from @dir; a missing file yields a blank identity. Blocks. Fails with
 * PYR_ERR_CORRUPT, PYR_ERR_VERSION or PYR_ERR_IO. */
MUST_CHECK enum pyr_err identity_load(const struct dir *dir,
                                      struct identity *ret_identity,
                                      struct pyr_error *reterr);

/** Write @identity durably to @dir. Blocks. */
MUST_CHECK enum pyr_err identity_save(const struct dir *dir,
                                      const struct identity *identity,
                                      struct pyr_error *reterr);

/** Load the identity, increment its incarnation and save it (NID-2). @nodes is the configured
 * cluster size. Returns PYR_ERR_FOREIGN if @dir belongs to another node than @self. Blocks. */
MUST_CHECK enum pyr_err identity_start(const struct dir *dir,
                                       struct node_id self,
                                       uint32_t nodes,
                                       struct identity *ret_identity,
                                       struct pyr_error *reterr);

#endif /* NODE_IDENTITY_H */
