/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a shard spreads its background I/O, in simulated time: io/disk_scheduler.c and
 * partition/shard/jobs.c.
 */
#include "base/time_units.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/cleanup/cleanup.h"
#include "partition/shard/internal.h"

#define MS ((uint64_t)NS_PER_MS)

enum { BURST_BYTES = 2 << 20, BYTES_PER_MS = DISK_BYTES_PER_S_MIN / 1000 };

TEST(disk_scheduler, spaces_steps_by_cost_and_backlog)
{
    struct disk_scheduler disk = {0};
    const uint64_t cost = (uint64_t)8 * BYTES_PER_MS;

    CHECK(disk_scheduler_reserve(&disk, cost, 0, 0) == 0 && disk.free_ns == 0);
    disk_scheduler_on_append(&disk, 0);
    CHECK(disk_scheduler_reserve(&disk, cost, 0, 0) == 0);
    CHECK(disk_scheduler_reserve(&disk, cost, 0, 0) == 8 * MS);
    CHECK(disk_scheduler_reserve(&disk, cost, BACKLOG_FULL / 2, 0) == 8 * MS);
    CHECK(disk_scheduler_reserve(&disk, UINT64_MAX, 0, 0) == 18 * MS);
    /* SCH-1 */
    CHECK(disk_scheduler_reserve(&disk, cost, 0, 0) == DISK_WAIT_NS_MAX);
    CHECK(disk_scheduler_reserve(&disk, cost, BACKLOG_FULL, 0) == 0);
    CHECK(disk_scheduler_reserve(&disk, cost, 0, DISK_IDLE_NS) == DISK_IDLE_NS);
}

static struct partition *open_log(struct shard_fixture *fixture, uint64_t cache_bytes)
{
    shard_case_init(fixture, sim_disk_create(), 5);
    fixture->mask = 1U;
    fixture->cache_bytes_max = cache_bytes;
    fixture->wal_files_max = 128;
    fixture->buffer_time_ns = 100000 * MS;
    CHECK_INT(shard_case_open(fixture), PYR_OK);
    sim_set_latency(fixture->sim, 1000, 2000);
    segment_log_configure(fixture->logs[0]->segments, BURST_BYTES, 0, false);
    return fixture->logs[0];
}

static void append(struct shard_fixture *fixture, size_t count)
{
    CHECK_INT(shard_case_append(fixture, 0, count), PYR_OK);
    CHECK_INT(shard_case_settle(fixture), PYR_OK);
}

/* Return how long the first flush of 1 MiB takes, just after an append. */
static uint64_t flush_ns(uint64_t cache_bytes, int64_t offset_awaited)
{
    static struct shard_fixture fixture;
    struct partition *log = open_log(&fixture, cache_bytes);

    log->offset_awaited = offset_awaited;
    while (!log->works[WORK_APPEND] && log->offset_written == 0) {
        append(&fixture, 50);
    }
    uint64_t start_ns = io_now_mono_ns(fixture.io);
    while (log->offset_written == 0) {
        shard_case_tick(&fixture);
    }
    uint64_t spent_ns = io_now_mono_ns(fixture.io) - start_ns;
    shard_case_destroy(&fixture);
    return spent_ns;
}

TEST(pacing, a_flush_speeds_up_with_its_backlog)
{
    uint64_t calm_ns = flush_ns(256 << 20, 0);
    uint64_t behind_ns = flush_ns(6 << 20, 0);

    CHECK(calm_ns > 20 * MS);
    CHECK(behind_ns > 2 * MS && behind_ns < calm_ns / 2);
    CHECK(flush_ns(3 << 20, 0) < 2 * MS);
    CHECK(flush_ns(256 << 20, INT64_MAX) < 2 * MS); /* A follower that is catching up. */
}

TEST(pacing, retention_frees_a_segment_in_steps)
{
    static struct shard_fixture fixture;
    struct partition *log = open_log(&fixture, 256 << 20);

    while (segment_log_end(log->segments).segment == 0) {
        append(&fixture, 50);
        sim_advance(fixture.sim, MS);
    }
    CHECK_INT(shard_save(fixture.shard, NULL), PYR_OK);
    shard_case_run(&fixture, 200);
    CHECK_INT(partition_delete_before(log, log->offset_committed, NULL), PYR_OK);
    while (!log->works[WORK_REMOVE]) {
        append(&fixture, 1);
        sim_advance(fixture.sim, MS);
    }
    uint64_t truncations = sim_count(fixture.sim, SIM_TRUNCATE);
    uint64_t start_ns = io_now_mono_ns(fixture.io);
    while (log->works[WORK_REMOVE]) {
        append(&fixture, 1);
        sim_advance(fixture.sim, MS);
    }
    CHECK(sim_count(fixture.sim, SIM_TRUNCATE) - truncations >= BURST_BYTES / PACED_STEP_BYTES - 1);
    CHECK(io_now_mono_ns(fixture.io) - start_ns > 20 * MS);
    shard_case_destroy(&fixture);
}
