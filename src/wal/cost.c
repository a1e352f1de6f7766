/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the device, to decide whether small batches are worth gathering for the bypass.
 *
 * The bypass saves bandwidth, but takes several writes in sequence and a request for each log. It
 * pays if the time of a large flush comes from its size rather than from the device's latency, and
 * if the bypass has taken less time per byte than two copies would.
 *
 * The time of a flush runs from its first write, or from the end of the previous one if that
 * is later, so flushes that overlap are not counted twice.
 */
#include "base/time_units.h"
#include "wal/internal.h"

static uint64_t bytes_of_flush(const struct wal_flush *flush)
{
    return (uint64_t)flush->used + flush->bypass_bytes;
}

/* Return how long @bytes take at the average @cost, which must have been measured. */
static uint64_t time_for_bytes(const struct wal_cost *cost, uint64_t bytes)
{
    return cost->ns * KIB / cost->bytes * bytes / KIB;
}

/* Add a flush to the moving average @cost. */
static void add_cost(struct wal_cost *cost, uint64_t bytes, uint64_t duration_ns)
{
    if (cost->bytes == 0) {
        *cost = (struct wal_cost){duration_ns, bytes};
    }
    cost->ns = (cost->ns * (WAL_COST_FLUSHES - 1) + duration_ns) / WAL_COST_FLUSHES;
    cost->bytes = (cost->bytes * (WAL_COST_FLUSHES - 1) + bytes) / WAL_COST_FLUSHES;
}

static void add_bypass_cost(struct wal_costs *costs, uint64_t bytes, uint64_t duration_ns)
{
    if (costs->copied.bytes > 0) {
        /* One stall must not end the runs, because only runs could then correct the average. */
        uint64_t copy_ns = time_for_bytes(&costs->copied, bytes);
        duration_ns = MIN(duration_ns, 4 * copy_ns);
        if (costs->bypassed.bytes == 0) {
            costs->bypassed = (struct wal_cost){copy_ns, bytes};
        }
    }
    add_cost(&costs->bypassed, bytes, duration_ns);
}

void wal_cost_record(struct wal *wal, const struct wal_flush *flush)
{
    struct wal_costs *costs = &wal->costs;
    uint64_t bytes = bytes_of_flush(flush);

    if (!flush->needs_durable || wal->options.large_flush_bytes == 0) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(wal->io);
    uint64_t latency_ns = now_ns - flush->first_write_ns;
    uint64_t duration_ns = MIN(latency_ns, now_ns - costs->end_ns);
    costs->end_ns = now_ns;
    if (costs->latency_ns == 0 || latency_ns < costs->latency_ns) {
        costs->latency_ns = latency_ns;
    }
    if (bytes < wal->options.large_flush_bytes) {
        return;
    }
    if (flush->bypass_bytes > flush->used) {
        add_bypass_cost(costs, bytes, duration_ns);
    } else {
        add_cost(&costs->copied, bytes, duration_ns);
        /* Forget a slow bypass little by little, so that it is tried again. */
        costs->bypassed.ns -= costs->bypassed.ns / WAL_COST_RETRY_FLUSHES;
    }
}

bool wal_is_bypass_cheaper(const struct wal *wal)
{
    const struct wal_cost *copied = &wal->costs.copied;
    const struct wal_cost *bypassed = &wal->costs.bypassed;

    bool is_bandwidth_the_limit = copied->bytes > 0 && copied->ns >= 2 * wal->costs.latency_ns;
    if (!is_bandwidth_the_limit) {
        return false;
    }
    return bypassed->ns <= 2 * time_for_bytes(copied, bypassed->bytes);
}

uint64_t wal_cost_group_bytes(const struct wal *wal)
{
    const struct wal_cost *cost = &wal->costs.bypassed;
    uint64_t unit = wal->options.flush_bytes_target;
    uint64_t bytes = cost->bytes * WAL_GROUP_MS * NS_PER_MS / MAX(cost->ns, 1);

    return MIN(MAX(bytes, WAL_GROUP_SHARE_MIN * unit), WAL_GROUP_SHARE_MAX * unit);
}

uint64_t wal_large_writes_end(const struct wal *wal, uint64_t *ret_bytes)
{
    uint64_t bytes = 0;
    uint64_t end = 0;

    for (const struct wal_flush *flush = wal->order_first; flush; flush = flush->next) {
        bool has_started = flush->first_write_ns != 0 || flush->state == WAL_FLUSH_STATE_QUEUED;
        if (has_started) {
            bytes += bytes_of_flush(flush);
            end = flush->header.position + flush->used;
        }
    }
    *ret_bytes = bytes;
    return bytes >= wal->options.large_flush_bytes ? end : 0;
}
