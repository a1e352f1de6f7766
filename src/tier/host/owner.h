/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ensures that only one cluster writes to a prefix of the object store.
 *
 * A cluster claims the prefix by creating the key owner/GENERATION, which holds its id. The highest
 * generation owns the prefix. Only `pyralog cluster attach` raises the generation.
 *
 * One URL can name different stores on different nodes, so each node also registers with a key. The
 * first claim needs a majority of the nodes, and an upload needs all of the partition's replicas.
 *
 * Invariants:
 *   TIR-6  A manifest is committed only if an ownership check that started after its upload
 *          succeeds. A cluster that attaches claims first and lists afterward, so it sees every
 *          manifest that the former owner will ever commit.
 *   TIR-8  Records are uploaded only while the metadata says that the cluster is bound to its
 *          store, and a bound cluster claims no store. It stays bound while any topic is tiered.
 */
#pragma once

#include "node/broker_shard.h"
#include "stats/snapshot.h"

/* The error of a bound cluster whose store has no owner. The argument is the store's URL. */
#define TIER_WRONG_STORE                                                                       \
    "storage.remote.url does not hold this cluster's data: %s has no owner; check that it is " \
    "mounted, and is the same store as before on all nodes"

/** Succeed if a check that started after @since_ns found that this cluster owns the prefix.
 * PYR_ERR_BUSY: a check is running; set a timer and call again. PYR_ERR_FOREIGN: another cluster
 * owns it, or none. PYR_ERR_UNSUPPORTED: this node has no store. Other errors are the store's. */
MUST_CHECK enum pyr_err tier_owner_confirm(struct broker_shard *broker,
                                           uint64_t since_ns,
                                           uint32_t *ret_generation,
                                           struct pyr_error *reterr);

/** Succeed if the last check found all replicas of @hosted registered in this node's store,
 * and if the cluster is bound to the store or @hosted is no longer tiered. */
MUST_CHECK enum pyr_err tier_owner_check_replicas(const struct hosted_partition *hosted,
                                                  struct pyr_error *reterr);

/** Return the `since_ns` that accepts a check from the last ten seconds. */
uint64_t tier_owner_recent_ns(const struct broker_shard *broker);

/** Return the cause of the failure of the last check, or CAUSE_UNKNOWN. */
enum problem_cause tier_owner_cause(const struct broker_shard *broker);

/** Free the shard's state. No request may be in flight. */
void tier_owner_close(struct broker_shard *broker);
