/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fits the replicas of served tables into the node's memory budget (io/budget.h).
 *
 * Keys, indexes and pending writes are state. A record does not say which user wrote it, so the
 * topic's owner pays for them. Nothing is reserved: an owner's largest tables become full first,
 * while its smaller ones can still grow. Values that can be evicted are a cache.
 *
 * Invariants:
 *   TBL-5  the memory limit of a served table only refuses new writes; a replica applies the
 *          records in its log as long as that leaves the node enough memory to serve requests
 */
#pragma once

#include "kv/table.h"

/* A topic's own limit is never below this. */
#define TABLE_MEMORY_BYTES_MIN ((uint64_t)(2 * MIB))

/* The memory of one replica. The owner sets the first three fields. */
struct table_memory {
    struct io *io;
    uint64_t account;
    uint64_t topic_bytes_max; /* The topic's own limit, or 0. */

    /* What a feature that knows who wrote the keys has charged for them. The table may use that
     * much, and `account` pays only for the rest. */
    uint64_t prepaid_bytes;

    uint64_t key_bytes;     /* Eviction cannot free them. */
    uint64_t charged_bytes; /* The part of `key_bytes` that is charged as MEMORY_TABLES. */
    uint64_t value_bytes;   /* Charged as MEMORY_CACHES. */

    uint64_t cache_bytes_max; /* Values are evicted above this size. */
    uint64_t bytes_max;       /* New keys are refused above this size. */
    /* Like `bytes_max`, but not below what the table has accepted, so that a table whose limit has
     * fallen still takes overwrites and deletions. */
    uint64_t accepted_bytes;
    /* The table is being built from records for which no leader has checked its limit. */
    bool is_unadmitted;
    bool accepts_all;         /* See table_memory_accept_all. */
    uint64_t apply_bytes_max; /* The log cannot be applied above this size. */
};

/** Charge the size of @keys to the budget, recompute the limits, and call table_memory_lift_limit.
 * Pass NULL once the engine is gone. This takes the budget's lock. */
void table_memory_refresh(struct table_memory *memory, struct kv_table *keys);

/** Call table_memory_refresh if the size of @keys has changed. */
void table_memory_update(struct table_memory *memory, struct kv_table *keys);

/** Limit @keys for a client's put (if @has_value) or deletion of @key. Returns PYR_ERR_NO_MEMORY if
 * the key is new and the table is full. The caller must then call table_memory_lift_limit. */
enum pyr_err table_memory_limit_change(const struct table_memory *memory,
                                       struct kv_table *keys,
                                       struct bytes key,
                                       bool has_value);

/** Note that the table has taken records without a limit. The next table_memory_refresh counts all
 * of its keys as accepted. */
static inline void table_memory_accept_all(struct table_memory *memory)
{
    memory->accepts_all = true;
}

/** Return how much memory the pending writes of Kafka transactions may use. */
uint64_t table_memory_pending_max(const struct table_memory *memory);

/** Let @keys grow for changes that cannot be refused (TBL-5). */
void table_memory_lift_limit(const struct table_memory *memory, struct kv_table *keys);
