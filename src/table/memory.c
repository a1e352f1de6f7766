/* SPDX-License-Identifier: Apache-2.0 */
#include "table/memory.h"

/* Change a replica's part *@own of *@total to @bytes, and return the part of the other replicas. */
static uint64_t update_total(_Atomic uint64_t *total, uint64_t *own, uint64_t bytes)
{
    if (bytes != *own) {
        atomic_fetch_add_explicit(total, bytes - *own, memory_order_relaxed);
        *own = bytes;
    }
    return atomic_load_explicit(total, memory_order_relaxed) - bytes;
}

static uint64_t share(uint64_t pool_bytes, uint64_t other_bytes)
{
    uint64_t left = pool_bytes - MIN(pool_bytes, other_bytes);

    return MAX(left - (left / 8), TABLE_MEMORY_BYTES_MIN);
}

void table_memory_update(struct table_memory *memory, struct kv_table *keys)
{
    struct table_pool *pool = memory->pool;
    struct kv_table_stat stat = {0};

    if (keys) {
        kv_table_stat(keys, &stat);
    }
    uint64_t key_bytes = stat.bytes - stat.cache_bytes;
    uint64_t uncounted = MIN(key_bytes, memory->empty_bytes);
    uint64_t others = update_total(&pool->bytes, &memory->bytes, stat.bytes - uncounted);
    uint64_t other_keys = update_total(&pool->key_bytes, &memory->key_bytes, key_bytes - uncounted);

    memory->bytes_max = share(pool->bytes_max, other_keys);
    if (memory->topic_bytes_max > 0) {
        memory->bytes_max =
            MIN(memory->bytes_max, MAX(memory->topic_bytes_max, TABLE_MEMORY_BYTES_MIN));
    }
    memory->cache_bytes_max = MIN(memory->bytes_max, share(pool->bytes_max, others));
    memory->accepted_bytes = MAX(memory->bytes_max, MIN(memory->accepted_bytes, key_bytes));
    memory->machine_bytes_max = MAX(share(pool->machine_bytes_max, other_keys),
                                    memory->bytes_max + (memory->bytes_max / 4));
    if (keys) {
        table_memory_lift_limit(memory, keys);
    }
}

enum pyr_err table_memory_limit_change(const struct table_memory *memory,
                                       struct kv_table *keys,
                                       struct bytes key,
                                       bool has_value)
{
    if (!has_value || kv_table_newest(keys, key)) { /* This needs memory until it commits. */
        kv_table_set_limit(keys, memory->accepted_bytes + (memory->accepted_bytes / 8),
                           memory->cache_bytes_max);
        return PYR_OK;
    }
    kv_table_set_limit(keys, memory->bytes_max, memory->cache_bytes_max);
    /* New keys must not take over the memory that earlier overwrites have allocated and freed. */
    return kv_table_key_bytes(keys) >= memory->bytes_max ? PYR_ERR_NO_MEMORY : PYR_OK;
}

void table_memory_lift_limit(const struct table_memory *memory, struct kv_table *keys)
{
    kv_table_set_limit(keys, memory->machine_bytes_max, memory->cache_bytes_max);
}
