/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Derives a node's memory budget (io/budget.h) from its settings and its host, and the sizes that
 * follow from the budget.
 */
#pragma once

#include "base/err.h"
#include "config/keys.h"
#include "server/process/resources.h"

struct memory_plan {
    uint64_t bytes_max;   /* limits.memory, or its default for this host. */
    const char *source;   /* Where that comes from, for messages. */
    uint32_t shards;      /* The default number of shards, if the disk is large. */
    uint64_t cache_bytes; /* storage.cache_config.max_size, or its default for this budget. */
};

/** Return the plan of a node with @config on @host. */
struct memory_plan memory_plan(const struct config *config, const struct host *host);

/** Return the number of shards for a new data directory of @node, on a file system of
 * @volume_bytes. Its WAL directory is on one of @wal_volume_bytes. Either is 0 if unknown. */
uint32_t memory_plan_new_shards(const struct memory_plan *plan,
                                const struct config_node *node,
                                uint64_t volume_bytes,
                                uint64_t wal_volume_bytes);

/** Return how many shards a node runs if storage.shards is not set and its data directory has
 * @stored_shards: that number if the budget allows it, and otherwise the default. */
uint32_t memory_plan_fit_shards(const struct memory_plan *plan, uint32_t stored_shards);

/** Check that @plan fits @host, and that it has enough memory for @shards. The error says which
 * setting to change. */
enum pyr_err memory_plan_check(const struct memory_plan *plan,
                               const struct host *host,
                               uint32_t shards,
                               struct pyr_error *reterr);
