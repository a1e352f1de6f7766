/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes a node's worst-case memory use by adding up the limits of all pools and caches.
 *
 * A node whose total exceeds the available memory might run for weeks and then be killed under
 * load, so it refuses to start instead. Most of the memory is allocated on demand; an idle node
 * uses little.
 *
 * Invariants:
 *   PLN-1  A node's planned memory use is the sum of its memory pools, and the node never starts if
 *          that sum exceeds the memory limit.
 */
#pragma once

#include "base/err.h"
#include "config/keys.h"
#include "server/resources.h"

/* One category of memory use. */
struct memory_pool {
    const char *name; /* One word. */
    uint64_t bytes;
};

#define MEMORY_POOLS_MAX 16

struct memory_plan {
    struct memory_pool pools[MEMORY_POOLS_MAX];
    size_t count;
    uint64_t total;
    uint64_t remote_bytes;     /* storage.remote.memory_bytes, or its default for this host. */
    uint64_t table_bytes;      /* limits.table_bytes, or its default for this host. */
    uint64_t table_pool_bytes; /* The part of `total` that is for tables. */
    uint64_t spare_bytes;      /* The host's memory that no pool other than the tables needs. */
};

/** Return the worst-case memory use of a node with @config and @shards shards on @host. */
struct memory_plan memory_plan(const struct config *config,
                               uint32_t shards,
                               const struct host *host);

/** Check that @plan fits @host. The PYR_ERR_NO_MEMORY message has the total, the limit and the
 * setting to lower. */
MUST_CHECK enum pyr_err memory_plan_check(const struct memory_plan *plan,
                                          const struct host *host,
                                          struct pyr_error *reterr);

/** Write the pools of @plan as "cache 256 MiB + wal 25 MiB + ...". */
void memory_plan_put(const struct memory_plan *plan, struct strbuf *text);
