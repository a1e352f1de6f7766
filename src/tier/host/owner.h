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
 * A shard runs one ownership check at a time, and all tasks that wait share its result. The checks
 * are numbered, so a task can ask for one that has started after some event.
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
#include "node/feature/task.h"
#include "stats/snapshot.h"

/* The error of a bound cluster whose store has no owner. The argument is the store's URL. */
#define TIER_WRONG_STORE                                                                       \
    "storage.remote.url does not hold this cluster's data: %s has no owner; check that it is " \
    "mounted, and is the same store as before on all nodes"

/* The longest delay before work that needs the object store is retried. */
#define TIER_RETRY_NS_MAX UINT64_C(8000000000)

/* The ownership checks of a shard. */
struct tier_owner {
    struct task *check;        /* The one after `ended_count`, or NULL if none is running. */
    struct task_queue waiting; /* For that check. */
    uint64_t ended_count;      /* Also the number of the last check, because they count from 1. */

    /* The result of the last check. */
    uint64_t ended_ns;
    struct pyr_error error;          /* PYR_OK if this cluster owns the prefix. */
    enum problem_cause cause;        /* Set if only an operator can correct the error. */
    uint32_t generation;             /* Of the highest claim. */
    bool is_registered[EPOCH_NODES]; /* By node id. */
};

/** Return the number of the first check that starts after this call. */
uint64_t tier_owner_next_check(const struct broker_shard *broker);

/** Return the number of the last check if its result is recent, or else that of the next to end. */
uint64_t tier_owner_recent_check(const struct broker_shard *broker);

/** Wait until check @number has ended, and start checks as necessary. Return TASK_NEXT and set
 * *@ret_generation if the last check has found that this cluster owns the prefix, or else fail. */
enum task_result tier_owner_confirm(struct task *task, uint64_t number, uint32_t *ret_generation);

/** Succeed if the last check found all replicas of @hosted registered in this node's store,
 * and if the cluster is bound to the store or @hosted is no longer tiered. */
enum pyr_err tier_owner_check_replicas(const struct hosted_partition *hosted,
                                       struct pyr_error *reterr);
