/* SPDX-License-Identifier: Apache-2.0 */
#include "io/disk_scheduler.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/time_units.h"

uint32_t backlog_of(uint64_t amount, uint64_t limit)
{
    return amount >= limit ? BACKLOG_FULL : (uint32_t)(amount * BACKLOG_FULL / limit);
}

void disk_scheduler_on_append(struct disk_scheduler *scheduler, uint64_t now_ns)
{
    /* Store rarely, so that the shards do not compete for the cache line. */
    if (atomic_load(&scheduler->idle_ns) < now_ns + DISK_IDLE_NS * 3 / 4) {
        atomic_store(&scheduler->idle_ns, now_ns + DISK_IDLE_NS);
    }
}

bool disk_scheduler_is_pacing(const struct disk_scheduler *scheduler,
                              uint32_t backlog,
                              uint64_t now_ns)
{
    return scheduler && backlog < BACKLOG_FULL && now_ns < atomic_load(&scheduler->idle_ns);
}

static uint64_t shorten(uint64_t duration_ns, uint32_t backlog)
{
    return duration_ns * (BACKLOG_FULL - backlog) / BACKLOG_FULL;
}

uint64_t disk_scheduler_reserve(struct disk_scheduler *scheduler,
                                uint64_t cost_bytes,
                                uint32_t backlog,
                                uint64_t now_ns)
{
    if (cost_bytes == 0 || !disk_scheduler_is_pacing(scheduler, backlog, now_ns)) {
        return now_ns;
    }
    uint64_t slot_ns = MIN(cost_bytes, DISK_BYTES_PER_S_MIN) * NS_PER_S / DISK_BYTES_PER_S_MIN;
    slot_ns = shorten(shorten(slot_ns, backlog), backlog);
    uint64_t free_ns = atomic_load(&scheduler->free_ns);
    uint64_t wait_ns = 0;
    do {
        wait_ns = MIN(MAX(free_ns, now_ns) - now_ns, DISK_WAIT_NS_MAX); /* SCH-1 */
    } while (
        !atomic_compare_exchange_weak(&scheduler->free_ns, &free_ns, now_ns + wait_ns + slot_ns));
    return now_ns + shorten(wait_ns, backlog);
}

void disk_scheduler_reset(struct disk_scheduler *scheduler)
{
    atomic_store(&scheduler->free_ns, 0);
}
