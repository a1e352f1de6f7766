/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Executes a rebalance plan.
 *
 * The engine requests a few reassignments at a time and polls for their completion. The controller
 * rejects a reassignment that is currently unsafe; it is retried later. Accepted reassignments
 * continue without this process, so a rebalance can be interrupted and planned again.
 *
 * The reporter receives struct rebalance_progress after each poll.
 */
#pragma once

#include "admin/engine.h"
#include "admin/rebalance/plan.h"

struct rebalance_options {
    int64_t concurrency; /* Maximum number of reassignments in progress. */
    int64_t bytes_per_s; /* The rate limit for all copies together, or 0 for no limit. */
};

struct rebalance_progress {
    uint32_t finished_count; /* Rows of the plan that are done or have failed. */
    uint32_t count;
};

/** Carry out the reassignments of @plan. Blocks until each row has `is_done` or an `error` set.
 * Fails only if the cluster's metadata cannot be read. */
enum pyr_err rebalance_execute(struct client *client,
                               struct plan *plan,
                               const struct rebalance_options *options,
                               struct reporter reporter,
                               struct pyr_error *reterr);
