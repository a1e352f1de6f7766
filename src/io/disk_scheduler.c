/* SPDX-License-Identifier: Apache-2.0 */
#include "io/disk_scheduler.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "io/full_io.h"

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

static uint64_t estimate_of(const struct disk_scheduler *scheduler)
{
    uint64_t measured = scheduler ? atomic_load(&scheduler->bytes_per_s) : 0;
    return measured > 0 ? measured : DISK_FAST_BYTES_PER_S;
}

bool disk_scheduler_is_slow(const struct disk_scheduler *scheduler)
{
    return estimate_of(scheduler) < DISK_SLOW_BYTES_PER_S;
}

uint64_t disk_scheduler_bytes_per_s(const struct disk_scheduler *scheduler)
{
    return MIN(estimate_of(scheduler), DISK_BYTES_PER_S_MAX);
}

/* The estimate moves by a limited fraction, so that one stall cannot spoil it. It rises faster than
 * it falls, and settles among the faster writes, which have not waited for others or for a core. */
void disk_scheduler_on_write(struct disk_scheduler *scheduler, uint64_t bytes, uint64_t spent_ns)
{
    if (bytes < DISK_STEP_BYTES_MIN) {
        return; /* It shows the device's latency, and not its speed. */
    }
    uint64_t rate = estimate_of(scheduler);
    uint64_t sample = bytes * NS_PER_S / MAX(spent_ns, 1U);
    uint64_t lowest = MAX(rate - (rate / 16), DISK_BYTES_PER_S_MIN);
    uint64_t highest = MIN(rate + (rate / 4), DISK_FAST_BYTES_PER_S);
    rate = MAX(sample, lowest);
    rate = MIN(rate, highest);
    atomic_store(&scheduler->bytes_per_s, rate); /* Another shard's update may be lost. */
}

static bool has_all_trials(const struct disk_scheduler *scheduler)
{
    return scheduler->separate.count >= DISK_SYNC_TRIALS;
}

bool disk_scheduler_is_trial(const struct disk_scheduler *scheduler, uint64_t bytes)
{
    if (!scheduler || bytes >= DISK_STEP_BYTES_MIN) {
        return false;
    }
    bool is_flag_fast =
        scheduler->with_flag.count > 0 && scheduler->with_flag.fastest_ns < DISK_SYNC_SLOW_NS;
    return !is_flag_fast && !has_all_trials(scheduler);
}

void disk_scheduler_on_trial(struct disk_scheduler *scheduler,
                             bool syncs_separately,
                             uint64_t spent_ns)
{
    struct sync_trials *trials = syncs_separately ? &scheduler->separate : &scheduler->with_flag;

    if (trials->count++ == 0 || spent_ns < trials->fastest_ns) {
        trials->fastest_ns = spent_ns; /* Another shard's update may be lost. */
    }
}

bool disk_scheduler_syncs_separately(const struct disk_scheduler *scheduler, uint64_t bytes)
{
    if (disk_scheduler_is_trial(scheduler, bytes)) {
        return scheduler->separate.count + DISK_SYNC_TRIALS <= scheduler->with_flag.count;
    }
    /* A separate sync costs a second request, and also waits for the device's other writes. */
    return scheduler && has_all_trials(scheduler) &&
           scheduler->separate.fastest_ns < scheduler->with_flag.fastest_ns * 2 / 3;
}

void disk_scheduler_probe(struct disk_scheduler *scheduler, struct io *io, const char *path)
{
    /* The estimate needs a dozen writes to fall from fast to slow. */
    enum { WRITE_COUNT = 16, WRITE_BYTES = 1 << 20 };

    struct io_file *file = nullptr;
    uint8_t *data = io_alloc(io, WRITE_BYTES, BLOCK_BYTES);
    int error =
        data ? io_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_DIRECT, &file) : ENOMEM;

    if (error == 0) {
        error = io_remove(io, path);
    }
    for (int64_t index = 0; error == 0 && index < WRITE_COUNT; index++) {
        memset(data, (int)index + 1, WRITE_BYTES); /* Some devices skip zeros. */
        uint64_t start_ns = io_now_mono_ns(io);
        error =
            io_write_whole(io, file, (struct bytes){data, WRITE_BYTES}, index * WRITE_BYTES, true);
        if (error == 0) {
            disk_scheduler_on_write(scheduler, WRITE_BYTES, io_now_mono_ns(io) - start_ns);
        }
    }
    io_close(io, file);
    io_free(io, data);
}

uint64_t disk_scheduler_step_bytes(const struct disk_scheduler *scheduler)
{
    uint64_t most = disk_scheduler_bytes_per_s(scheduler) * DISK_STEP_NS / NS_PER_S;
    uint64_t bytes = DISK_STEP_BYTES_MIN;
    while (2 * bytes <= most) {
        bytes *= 2;
    }
    return bytes;
}

uint32_t disk_scheduler_backlog_by_age(const struct disk_scheduler *scheduler,
                                       uint64_t age_ns,
                                       uint64_t limit_ns)
{
    return backlog_of(age_ns,
                      limit_ns * (DISK_BYTES_PER_S_MAX / disk_scheduler_bytes_per_s(scheduler)));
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
    uint64_t rate = disk_scheduler_bytes_per_s(scheduler);
    uint64_t busy_ns = MIN(cost_bytes, rate) * NS_PER_S / rate;
    uint64_t slot_ns = shorten(shorten(DISK_SLOT_FACTOR * busy_ns, backlog), backlog);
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
