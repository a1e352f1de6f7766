/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/expiry.h"

#include "io/expiry_clock.h"

enum {
    TICK_MS = 64,       /* The unit of a group's time, whose 32 bits thus last for eight years. */
    GROUP_KEYS_MAX = 8, /* The array grows when the average group has more keys. */
    READ_COST = 32, /* Reading the keys of a group takes as long as skipping this many groups. */
    /* An idle table rests this long between two passes, which bounds their share of the CPU. */
    PASS_INTERVAL_MS = 100,
};

/* The time of a group in which no key expires. */
#define TICK_NEVER UINT32_MAX

static size_t count_groups(uint32_t depth)
{
    return (size_t)KV_BUCKETS << depth;
}

/* Convert @time_ms to the time of a group. Rounds down (KV-32). */
static uint32_t tick_of(const struct kv_expiry *expiry, int64_t time_ms)
{
    if (time_ms <= expiry->base_ms) {
        return 0;
    }
    return (uint32_t)MIN((time_ms - expiry->base_ms) / TICK_MS, TICK_NEVER - 1);
}

static void set_earliest(struct kv_expiry *expiry, int64_t earliest_ms)
{
    expiry->earliest_ms = earliest_ms;
    atomic_store_explicit(&expiry->sweep_ms,
                          MAX(earliest_ms, expiry->pass_end_ms + PASS_INTERVAL_MS),
                          memory_order_relaxed);
}

void kv_expiry_init(struct kv_expiry *expiry, struct io *io)
{
    *expiry = (struct kv_expiry){.io = io};
    set_earliest(expiry, KV_EXPIRY_NEVER);
}

void kv_expiry_deinit(struct kv_expiry *expiry)
{
    io_free(expiry->io, expiry->ticks);
}

void kv_expiry_add(struct kv_expiry *expiry, uint64_t hash, int64_t expiry_ms)
{
    if (expiry->ticks) {
        size_t range = (hash >> KV_HASH_SHIFT) >> (KV_INDEX_DEPTH_MAX - expiry->depth);
        uint32_t *tick = &expiry->ticks[(range * KV_BUCKETS) + (hash % KV_BUCKETS)];
        *tick = MIN(*tick, tick_of(expiry, expiry_ms));
    }
    expiry->pass_earliest_ms = MIN(expiry->pass_earliest_ms, expiry_ms);
    if (expiry_ms < expiry->earliest_ms) {
        set_earliest(expiry, expiry_ms);
    }
}

/* -- Passes -- */

/* Replace the array if its size no longer suits @key_count keys. All groups of a new array are due.
 * If memory is short, the old array stays. */
static void resize(struct kv_expiry *expiry, uint64_t key_count, int64_t now_ms)
{
    uint32_t depth = 0;
    while (depth < KV_INDEX_DEPTH_MAX && count_groups(depth) * GROUP_KEYS_MAX < key_count) {
        depth++;
    }
    if (expiry->ticks && (expiry->depth == depth || expiry->depth == depth + 1)) {
        return;
    }
    uint32_t *ticks = io_alloc(expiry->io, count_groups(depth) * sizeof *ticks, sizeof *ticks);
    if (ticks) {
        io_free(expiry->io, expiry->ticks);
        expiry->ticks = ticks;
        expiry->depth = depth;
        expiry->base_ms = now_ms;
    }
}

static void end_pass(struct kv_expiry *expiry, int64_t earliest_ms, int64_t now_ms)
{
    expiry->next_group = 0;
    expiry->pass_end_ms = now_ms;
    set_earliest(expiry, earliest_ms);
}

/* Return the tick at which @entry expires. If it has expired by @now_ms, add it to the *@count in
 * @expired, if there is space. */
static uint32_t read_entry(const struct kv_expiry *expiry,
                           const struct kv_entry *entry,
                           int64_t now_ms,
                           const struct kv_entry **expired,
                           size_t *count)
{
    if (!entry->has_expiry || entry->is_deleted) {
        return TICK_NEVER;
    }
    int64_t expiry_ms = kv_entry_expiry_ms(entry);
    if (expiry_ms <= now_ms && *count < KV_SWEEP_MAX) {
        expired[(*count)++] = entry;
    }
    return tick_of(expiry, expiry_ms);
}

/* Call read_entry() for each key of the next group, and return the time that the group should
 * have. */
static uint32_t read_group(const struct kv_expiry *expiry,
                           const struct kv_index *index,
                           int64_t now_ms,
                           const struct kv_entry **expired,
                           size_t *count)
{
    uint32_t prefixes = KV_HASH_PREFIX_END >> expiry->depth;
    uint32_t first = (uint32_t)(expiry->next_group / KV_BUCKETS) * prefixes;
    uint32_t home = (uint32_t)(expiry->next_group % KV_BUCKETS);
    struct kv_index_iter iter = {.first = first,
                                 .at = first,
                                 .end = first + prefixes,
                                 .home = home};
    uint32_t tick = TICK_NEVER;
    while (iter.home == home) {
        struct kv_entry *entries[KV_ITER_STEP_MAX];
        size_t entry_count = kv_index_iter_next(index, &iter, entries);
        for (size_t at = 0; at < entry_count; at++) {
            __builtin_prefetch(entries[at]);
        }
        for (size_t at = 0; at < entry_count; at++) {
            uint32_t entry_tick = read_entry(expiry, entries[at], now_ms, expired, count);
            tick = MIN(tick, entry_tick);
        }
    }
    return tick;
}

size_t kv_expiry_find(struct kv_expiry *expiry,
                      const struct kv_index *index,
                      int64_t group_count,
                      const struct kv_entry **ret_entries)
{
    if (expiry->earliest_ms == KV_EXPIRY_NEVER) {
        return 0;
    }
    int64_t now_ms = expiry_clock_now_ms(expiry->io);
    if (now_ms < expiry->earliest_ms) {
        return 0;
    }
    if (expiry->next_group == 0) {
        resize(expiry, index->count, now_ms);
        expiry->pass_earliest_ms = KV_EXPIRY_NEVER;
    }
    if (!expiry->ticks) {
        end_pass(expiry, expiry->earliest_ms, now_ms);
        return 0;
    }
    size_t end = count_groups(expiry->depth);
    uint32_t now = tick_of(expiry, now_ms);
    uint32_t earliest = TICK_NEVER;
    size_t found = 0;
    /* Stop while the expired keys of another group are still likely to fit. */
    for (; group_count > 0 && found <= KV_SWEEP_MAX / 2 && expiry->next_group < end;
         group_count--) {
        uint32_t *tick = &expiry->ticks[expiry->next_group];
        if (*tick <= now) {
            *tick = read_group(expiry, index, now_ms, ret_entries, &found);
            group_count -= READ_COST;
        }
        earliest = MIN(earliest, *tick);
        expiry->next_group++;
    }
    if (earliest != TICK_NEVER) {
        int64_t earliest_ms = expiry->base_ms + ((int64_t)earliest * TICK_MS);
        expiry->pass_earliest_ms = MIN(expiry->pass_earliest_ms, earliest_ms);
    }
    if (expiry->next_group == end) {
        end_pass(expiry, expiry->pass_earliest_ms, now_ms);
    }
    return found;
}
