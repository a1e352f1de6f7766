/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shares a node's memory for served tables among its replicas, according to what they use.
 *
 * Nothing is reserved. A replica may use seven eighths of what the other replicas leave, so the
 * largest replicas reach their limit first, while smaller ones can still grow. Only the keys of the
 * others count against a replica's keys, because cached values are evicted to make space.
 *
 * Invariants:
 *   TBL-5  the memory limit of a served table only refuses new writes; a replica applies the
 *          records in its log as long as the machine has memory for them
 *
 * Reference: A. Choudhury and E. Hahne, "Dynamic queue length thresholds for shared-memory packet
 * switches", 1998.
 */
#pragma once

#include "kv/table.h"

/* A replica may use this much memory, whatever the others use. */
#define TABLE_MEMORY_BYTES_MIN ((uint64_t)(2 * MIB))

/* All threads of a node share this. */
struct table_pool {
    uint64_t bytes_max;         /* limits.table_bytes. */
    uint64_t machine_bytes_max; /* The machine's memory that nothing but tables may need. */
    _Atomic uint64_t bytes;
    _Atomic uint64_t key_bytes; /* The part of `bytes` that eviction cannot free. */
};

/* The memory of one replica. The owner sets the first three fields. */
struct table_memory {
    struct table_pool *pool;
    uint64_t topic_bytes_max; /* The topic's own limit, or 0. */
    uint64_t empty_bytes;     /* The size of the empty engine, which the pool does not count. */

    uint64_t bytes; /* This replica's part of the pool's counters. */
    uint64_t key_bytes;

    uint64_t cache_bytes_max; /* Values are evicted above this size. */
    uint64_t bytes_max;       /* New keys are refused above this size. */
    /* Like `bytes_max`, but not below what the table has accepted, so that a table whose limit has
     * fallen still takes overwrites and deletions. */
    uint64_t accepted_bytes;
    uint64_t machine_bytes_max; /* The log cannot be applied above this size. */
};

/** Report the size of @keys to the pool, recompute the limits, and call table_memory_lift_limit.
 * Pass NULL once the engine is gone. */
void table_memory_update(struct table_memory *memory, struct kv_table *keys);

/** Limit @keys for a client's put (if @has_value) or deletion of @key. Returns PYR_ERR_NO_MEMORY if
 * the key is new and the table is full. The caller must then call table_memory_lift_limit. */
MUST_CHECK enum pyr_err table_memory_limit_change(const struct table_memory *memory,
                                                  struct kv_table *keys,
                                                  struct bytes key,
                                                  bool has_value);

/** Note that the table has taken records without a limit. The next table_memory_update counts all
 * of its keys as accepted. */
static inline void table_memory_accept_all(struct table_memory *memory)
{
    memory->accepted_bytes = UINT64_MAX;
}

/** Return how much memory the pending writes of Kafka transactions may use. */
static inline uint64_t table_memory_pending_max(const struct table_memory *memory)
{
    return MAX(memory->bytes_max / 4, TABLE_MEMORY_BYTES_MIN / 2);
}

/** Let @keys grow for changes that cannot be refused (TBL-5). */
void table_memory_lift_limit(const struct table_memory *memory, struct kv_table *keys);
