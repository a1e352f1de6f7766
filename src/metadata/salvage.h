/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller's part in the salvage of a replicated partition. Only a sole replica may give up
 * records, so the partition first shrinks to its leader, the keeper, and then grows again:
 *
 *     replicas 1 2 3
 *         | node 1 leads epoch E, and begins the salvage
 *     replicas 1 2' 3', shrinking in E    nodes 2 and 3 retire their replicas, and start empty ones
 *         | node 1 is the only member, and its log has no damage left
 *     replicas 1 2' 3', growing           an ordinary reassignment (reassignment.h)
 *         | the configuration 1 2' 3' is committed
 *     replicas 1 2' 3'
 *
 * node/replica/salvage.h has the nodes' part, and test/model/salvage.pml a model of both.
 *
 * Invariants:
 *   SLV-1  a salvage gives every replica but the keeper a new identity
 *
 * Threads: the controller's thread. Pure functions.
 */
#pragma once

#include "metadata/reassignment.h"

/* A request of the partition's leader. */
struct cluster_salvage_step {
    struct log_id log;
    enum salvage_phase phase; /* SALVAGE_SHRINKING begins a salvage, and SALVAGE_GROWING ends it. */
    int32_t epoch;            /* The leader's epoch or, at the end, that of the salvage. */
    struct storage_id keeper; /* The leader's identity on its node. */
    uint32_t moves;           /* As for cluster_partition_reassign(). */
};

/**
 * Store in @ret_result the batch that takes @step.
 *
 * PYR_ERR_NOT_FOUND: no active topic has that log. PYR_ERR_CONDITION: the request is outdated, or
 * is a retry. PYR_ERR_INVALID: it is malformed, or a node of the partition has left the cluster.
 * PYR_ERR_VERSION: the cluster's feature level is too low.
 */
enum pyr_err cluster_partition_salvage(const struct controller_ctx *ctx,
                                       const struct cluster_salvage_step *step,
                                       struct controller_result *ret_result,
                                       struct pyr_error *reterr);
