/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/identity - what a node knows of itself and its cluster before any log is open.
 *
 * Part of the path:  data folder -> [identity] -> server, formation
 *
 * The marker of the data folder has the storage identity. Beside it lies pyralog.node:
 *
 *      "PNOD"  version (2)  state (1)  company (1)  incarnation (8)  cluster id (16)
 *      proposer's storage (16)  seats (4): node (4), storage (16) each          CRC32C (4)
 *
 * Which cluster a node belongs to is decided once, see controller/bootstrap.h. The incarnation counts the
 * starts, and is durable before anybody hears of it: so that peers tell an old start from a new
 * one. A node that joins a cluster which was formed without this storage counts on from a number
 * that no former life of it has had.
 *
 * Invariants:
 *   NID-1  a node that belongs to a formed cluster never belongs to another one
 *   NID-2  no two starts of one storage have the same incarnation
 *
 * Threads: one changes it. Others may read what is atomic, and all once it is formed.
 * Reference: docs/reference/formats/node.md.
 */
#ifndef NODE_IDENTITY_H
#define NODE_IDENTITY_H

#include "metadata/records.h"
#include "partition/datadir/datadir.h"

enum identity_state {
    IDENTITY_BLANK,    /* Of no cluster. */
    IDENTITY_PROPOSED, /* A cluster with this node was proposed, and perhaps formed. */
    IDENTITY_FORMED,
};

struct identity {
    _Atomic enum identity_state state;
    _Atomic uint64_t incarnation;
    _Atomic bool is_adrift; /* Its copy of the metadata has stopped (NOD-6). Of this start only. */
    bool has_company; /* It has run with other nodes, whether those formed the cluster or not. */
    struct cluster_id cluster;
    struct storage_id proposer; /* Whose proposal it is. */
    uint32_t seat_count;
    struct quorum_member seats[CLUSTER_SEATS_MAX]; /* Who formed it, by rising node number. */
};

/** Read what @folder has of its node; a folder without the file is one that never was a node.
 * PYR_ERR_CORRUPT, PYR_ERR_VERSION, PYR_ERR_IO. Blocks. */
MUST_CHECK enum pyr_err identity_load(const struct folder *folder,
                                      struct identity *ret_identity,
                                      struct pyr_error *reterr);

/** Make @identity what @folder has, durably. Blocks. */
MUST_CHECK enum pyr_err identity_save(const struct folder *folder,
                                      const struct identity *identity,
                                      struct pyr_error *reterr);

/** Load, count this start, as one of @nodes, and save (NID-2). Errors of both. Blocks. */
MUST_CHECK enum pyr_err identity_start(const struct folder *folder,
                                       uint32_t nodes,
                                       struct identity *ret_identity,
                                       struct pyr_error *reterr);

/** Refuse @identity, of a folder whose storage is that of @self, if it is known for another node's:
 * PYR_ERR_FOREIGN. Who came to the cluster later than it was formed is not known so. */
MUST_CHECK enum pyr_err identity_check(const struct identity *identity,
                                       const struct quorum_member *self,
                                       struct pyr_error *reterr);

#endif /* NODE_IDENTITY_H */
