/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A membership configuration: the voters, the learners and the quorum sizes.
 *
 * A configuration is stored as a control batch in the partition's own log, so replicas with the
 * same log prefix have the same configuration.
 *
 * A member is identified by node id and storage id together. A node that comes back with an empty
 * disk has lost its promised epoch and the records it acknowledged. If it could vote under its node
 * id alone, write quorums that it was part of would silently lose a member. With its new storage id
 * it is a non-member until a membership change adds it.
 *
 * Voters must fail independently, so no two of them share a node or a storage id. A learner
 * replicates the log but counts toward no quorum. It may share a node id with a voter, which lets a
 * node with a new disk catch up while its old disk is still listed.
 *
 * Invariants:
 *   QUO-6  In a validated configuration, no two voters share a node id and no two members share a
 *          storage id.
 *
 * Threads: pure functions.   Memory: plain values owned by the caller.
 */
#pragma once

#include <stdint.h>

#include "base/err.h"
#include "base/limits.h"
#include "base/node_id.h"
#include "quorum/sizes.h"

/* A replica's identity. */
struct replica_id {
    struct node_id node;
    struct storage_id storage;
};

/* A membership configuration: voters, learners and quorum sizes. Unused elements are zero. */
struct quorum_config {
    struct quorum_rules rules; /* rules.voter_count is the number of elements used in `voters`. */
    int32_t learner_count;     /* From 0 to QUORUM_LEARNERS_MAX. */
    struct replica_id voters[QUORUM_VOTERS_MAX];
    struct replica_id learners[QUORUM_LEARNERS_MAX];
};

/** Return whether @left and @right have the same node id and storage id. */
static inline bool replica_id_equal(const struct replica_id *left, const struct replica_id *right)
{
    return node_id_equal(left->node, right->node) &&
           storage_id_equal(&left->storage, &right->storage);
}

/**
 * Validate @config.
 *
 * PYR_ERR_INVALID: invalid quorum sizes (see quorum_rules_check), a learner count or node id out of
 * range, a member without a storage id (the random id of its data directory), or a duplicate node
 * id or storage id.
 */
enum pyr_err quorum_config_check(const struct quorum_config *config, struct pyr_error *reterr);
