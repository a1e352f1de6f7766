/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Binds the cluster to its object store (TIR-8 in owner.h).
 *
 * Once any topic is tiered, every node runs ownership checks until one succeeds, which also
 * registers the node in the store. The controller then records in the metadata that the cluster is
 * bound, and ends the binding when no topic is tiered any more.
 */
#pragma once

#include "metadata/topics.h"
#include "node/broker_shard.h"

struct tier_binding {
    struct task *registration; /* Runs while the node needs to register, or NULL. */
    bool is_registered;        /* A check since the last binding ended has succeeded. */
    uint32_t generation;       /* Of the last claim that this node has confirmed. */
    uint64_t first_check;      /* The first ownership check since the last binding ended. */
    bool was_bound;            /* At the last poll. */

    /* The ends of the metadata at which the node had nothing to do. */
    int64_t registration_end;
    int64_t record_end;
};

/** Register this node in the store if a topic needs that. */
void tier_binding_poll(struct broker_shard *broker);

/** Build the metadata @change, if one is due, that binds the cluster to its store or ends that. */
enum pyr_err tier_update_binding(struct broker_shard *broker,
                                 const struct controller_ctx *ctx,
                                 struct controller_result *change,
                                 struct pyr_error *reterr);
