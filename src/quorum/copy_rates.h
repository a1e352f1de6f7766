/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rates at which the new replicas of a reassignment may copy the log.
 */
#pragma once

#include "base/limits.h"
#include "base/node_id.h"

/* Zero-initialize it for no limits. */
struct copy_rates {
    struct copy_rate {
        struct node_id node; /* The node of a new replica, or 0 in an unused row. */
        uint32_t bytes_per_s;
    } rows[REPLICATION_FACTOR_MAX];
};

/** Return the bytes per second that @rates allows the replica on @node, or 0 for no limit. */
static inline uint32_t copy_rate_of(const struct copy_rates *rates, struct node_id node)
{
    for (int index = 0; index < REPLICATION_FACTOR_MAX; index++) {
        if (node_id_equal(rates->rows[index].node, node)) {
            return rates->rows[index].bytes_per_s;
        }
    }
    return 0;
}
