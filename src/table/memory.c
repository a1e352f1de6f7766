/* SPDX-License-Identifier: Apache-2.0 */
#include "table/memory.h"

#include "io/budget.h"

/* Even the smallest table has this much space for the changes that are not committed yet. */
#define CHANGE_BYTES_MIN ((uint64_t)(256 * KIB))

/* Return the size up to which the budget admits new keys. */
static uint64_t budget_bytes_max(const struct table_memory *memory)
{
    uint64_t available = budget_available(memory->io, memory->account, MEMORY_TABLES);
    uint64_t excess = available > 0 ? 0 : budget_excess(memory->io, memory->account, MEMORY_TABLES);
    /* The owner keeps some of its share, because a client that deletes keys is a new producer. */
    uint64_t kept = MIN(2 * budget_margin_bytes(memory->io), memory->charged_bytes / 4);

    /* A table that is beyond its share must not raise its limit by growing further. Deletions free
     * memory only for the same engine, which can always use half of what it has. */
    uint64_t share = memory->charged_bytes + available -
                     MIN(excess + kept, available + (memory->charged_bytes / 2));

    return memory->prepaid_bytes + (share / 9 * 8); /* Overwrites may take an eighth more. */
}

/* Return how much more a replica may take for its log: up to an eighth of the budget beyond the
 * ceiling for state. A leader never admits that much, but a restart with a lower budget can need
 * it. With more, the node could not serve the request that deletes the table. */
static uint64_t spare_bytes(struct io *io)
{
    const struct budget_totals totals = budget_read(io);
    uint64_t bytes_max =
        budget_state_ceiling(totals.bytes_max) + budget_fraction(io, FRACTION_STATE_EXCESS);

    return bytes_max - MIN(bytes_max, totals.state_bytes);
}

static struct kv_table_stat stat_of(const struct kv_table *keys)
{
    struct kv_table_stat stat = {0};

    if (keys) {
        kv_table_stat(keys, &stat);
    }
    return stat;
}

void table_memory_refresh(struct table_memory *memory, struct kv_table *keys)
{
    const struct kv_table_stat stat = stat_of(keys);
    uint64_t key_bytes = stat.bytes - stat.cache_bytes;
    uint64_t charged_bytes = key_bytes - MIN(memory->prepaid_bytes, key_bytes);

    budget_charge(memory->io, memory->account, MEMORY_TABLES,
                  (int64_t)charged_bytes - (int64_t)memory->charged_bytes);
    budget_charge(memory->io, ACCOUNT_NODE, MEMORY_CACHES,
                  (int64_t)stat.cache_bytes - (int64_t)memory->value_bytes);
    memory->key_bytes = key_bytes;
    memory->charged_bytes = charged_bytes;
    memory->value_bytes = stat.cache_bytes;

    uint64_t share_bytes = budget_bytes_max(memory);
    memory->bytes_max = share_bytes;
    if (memory->topic_bytes_max > 0) {
        memory->bytes_max =
            MIN(memory->bytes_max, MAX(memory->topic_bytes_max, TABLE_MEMORY_BYTES_MIN));
    }
    /* The eighth that a table leaves lets the node's other caches grow at its expense. */
    uint64_t value_bytes_max = budget_cache_bytes(memory->io, memory->value_bytes) / 8 * 7;
    memory->cache_bytes_max = MIN(memory->bytes_max, key_bytes + value_bytes_max);
    uint64_t accepted = memory->accepts_all ? key_bytes : MIN(memory->accepted_bytes, key_bytes);
    memory->accepted_bytes = MAX(memory->bytes_max, accepted);
    memory->accepts_all = false;
    memory->apply_bytes_max =
        memory->is_unadmitted ? share_bytes : stat.bytes + spare_bytes(memory->io);
    if (keys) {
        table_memory_lift_limit(memory, keys);
    }
}

void table_memory_update(struct table_memory *memory, struct kv_table *keys)
{
    const struct kv_table_stat stat = stat_of(keys);

    if (stat.cache_bytes != memory->value_bytes ||
        stat.bytes != memory->key_bytes + memory->value_bytes) {
        table_memory_refresh(memory, keys);
    }
}

enum pyr_err table_memory_limit_change(const struct table_memory *memory,
                                       struct kv_table *keys,
                                       struct bytes key,
                                       bool has_value)
{
    if (!has_value || kv_table_newest(keys, key)) { /* This needs memory until it commits. */
        uint64_t accepted = memory->accepted_bytes;
        kv_table_set_limit(keys, accepted + MAX(accepted / 8, CHANGE_BYTES_MIN),
                           memory->cache_bytes_max);
        return PYR_OK;
    }
    kv_table_set_limit(keys, memory->bytes_max, memory->cache_bytes_max);
    /* New keys must not take over the memory that earlier overwrites have allocated and freed. */
    return kv_table_key_bytes(keys) >= memory->bytes_max ? PYR_ERR_NO_MEMORY : PYR_OK;
}

uint64_t table_memory_pending_max(const struct table_memory *memory)
{
    return MAX(memory->bytes_max / 4,
               MIN(MIB, budget_fraction(memory->io, FRACTION_TABLE_CHANGES)));
}

void table_memory_lift_limit(const struct table_memory *memory, struct kv_table *keys)
{
    kv_table_set_limit(keys, memory->apply_bytes_max, memory->cache_bytes_max);
}
