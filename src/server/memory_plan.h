/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/memory_plan - what the node will take of memory at most, before it takes any.
 *
 * Part of the path:  configuration, host -> [memory_plan] -> refused at start, or shards
 *
 * Every pool, cache and window has a bound, and here they are added up. A node whose plan is above
 * what the machine gives would run well for weeks and then be killed under load; so it is refused
 * at start, with the sum. Most of it is taken only as it is needed: an idle node has little of it.
 *
 * Invariants:
 *   PLN-1  The plan's total is the sum of its pools, and nothing starts with a total above the
 * bound.
 *
 * Threads: pure functions.   Memory: the caller's.
 */
#ifndef SERVER_MEMORY_PLAN_H
#define SERVER_MEMORY_PLAN_H

#include "base/err.h"
#include "config/keys.h"
#include "server/resources.h"

/* One pool, cache or window, or all of their kind. */
struct memory_pool {
    const char *name; /* One word. */
    uint64_t bytes;
};

#define MEMORY_POOLS_MAX 16

struct memory_plan {
    struct memory_pool pools[MEMORY_POOLS_MAX];
    size_t count;
    uint64_t total;
};

/** Return what a node with @config and @shards shards takes at most. */
struct memory_plan memory_plan(const struct config *config, uint32_t shards);

/** Return PYR_OK if @plan fits into @host, else PYR_ERR_NO_MEMORY with the sum, the bound, and the
 * key to lower. */
MUST_CHECK enum pyr_err memory_plan_check(const struct memory_plan *plan,
                                          const struct host *host,
                                          struct pyr_error *reterr);

/** Put the pools of @plan, "cache 256 MiB + journals 25 MiB + ...". */
void memory_plan_put(const struct memory_plan *plan, struct text *text);

#endif /* SERVER_MEMORY_PLAN_H */
