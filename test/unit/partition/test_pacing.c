/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a shard spreads its background I/O, in simulated time: io/disk_scheduler.c and
 * partition/shard/jobs.c.
 */
#include "base/time_units.h"
#include "fault/shard_case.h"
#include "io/process.h"
#include "lib/case.h"
#include "partition/cleanup/cleanup.h"
#include "partition/cleanup/trash.h"
#include "partition/shard/internal.h"

#define MS ((uint64_t)NS_PER_MS)

enum {
    KEYED_LOG = 3,
    BURST_BYTES = 2 << 20,
    BYTES_PER_MS = DISK_BYTES_PER_S_MAX / DISK_SLOT_FACTOR / 1000
};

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

/* Report @count writes to a device that takes 1 ms for 16 KiB. */
static void write_to_card(struct disk_scheduler *disk, int count)
{
    for (int index = 0; index < count; index++) {
        uint64_t bytes = disk_scheduler_step_bytes(disk);
        disk_scheduler_on_write(disk, bytes, bytes / (16 << 10) * MS);
    }
}

TEST(disk_scheduler, follows_the_measured_speed)
{
    struct disk_scheduler disk = {0};
    CHECK_INT(disk_scheduler_step_bytes(&disk), 1 << 20);
    disk_scheduler_on_write(&disk, 1 << 20, 5000 * MS); /* One stall changes little. */
    CHECK_INT(disk_scheduler_step_bytes(&disk), 1 << 20);

    CHECK(!disk_scheduler_is_slow(&disk));

    write_to_card(&disk, 60);

    CHECK(disk_scheduler_is_slow(&disk));
    CHECK_INT(disk_scheduler_step_bytes(&disk), 128 << 10);
    disk_scheduler_on_append(&disk, 0);
    CHECK(disk_scheduler_reserve(&disk, 128 << 10, 0, 0) == 0);
    CHECK(disk.free_ns == 8 * MS * DISK_SLOT_FACTOR);
    CHECK_INT(disk_scheduler_backlog_by_age(&disk, 700 * MS, 1000 * MS), BACKLOG_FULL / 10);

    for (int index = 0; index < 15; index++) {
        disk_scheduler_on_write(&disk, 128 << 10, 0);
    }
    CHECK(disk_scheduler_bytes_per_s(&disk) == DISK_BYTES_PER_S_MAX);
    CHECK(!disk_scheduler_is_slow(&disk));
}

static struct partition *open_log(struct shard_fixture *fixture, uint64_t cache_bytes)
{
    shard_case_init(fixture, sim_disk_create(), 5);
    fixture->mask = 1U | 1U << KEYED_LOG;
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

TEST(pacing, a_slow_disk_gets_small_writes)
{
    static struct shard_fixture fixture;
    struct partition *log = open_log(&fixture, 256 << 20);
    const struct disk_scheduler *disk = &fixture.dir.scheduler;

    fixture.dir.scheduler.idle_ns = IO_TIME_NEVER;
    fixture.shard->files.direct_batch_bytes = UINT32_MAX;
    sim_set_latency(fixture.sim, 20 * MS, 20 * MS);
    while (disk_scheduler_step_bytes(disk) > DISK_STEP_BYTES_MIN) {
        append(&fixture, 50);
        CHECK(segment_log_end(log->segments).offset < 1000000);
    }

    int64_t offset = log->offset_written;
    while (log->offset_written == offset) { /* Finish the flush that began with larger writes. */
        append(&fixture, 50);
    }
    while (log->cached.bytes_unwritten < FLUSH_BYTES_TARGET) {
        append(&fixture, 50);
    }
    uint64_t write_backs = sim_count(fixture.sim, SIM_WRITE_BACK);
    uint64_t bytes = log->cached.bytes_unwritten;
    while (log->cached.bytes_unwritten >= FLUSH_BYTES_TARGET) {
        shard_case_tick(&fixture);
    }
    bytes -= log->cached.bytes_unwritten;
    CHECK(bytes > 0);
    CHECK(sim_count(fixture.sim, SIM_WRITE_BACK) - write_backs > bytes / DISK_STEP_BYTES_MIN / 2);
    CHECK(shard_case_check(&fixture, 0, false));
    shard_case_destroy(&fixture);
}

/* Append to log @index until it has a sealed segment of about BURST_BYTES. */
static void fill_segment(struct shard_fixture *fixture, size_t index)
{
    segment_log_configure(fixture->logs[index]->segments, BURST_BYTES, 0, false);
    while (segment_log_end(fixture->logs[index]->segments).segment == 0) {
        CHECK_INT(shard_case_append(fixture, index, 50), PYR_OK);
        CHECK_INT(shard_case_settle(fixture), PYR_OK);
        sim_advance(fixture->sim, MS);
    }
    CHECK_INT(shard_save(fixture->shard, nullptr), PYR_OK);
    shard_case_run(fixture, 200);
}

TEST(pacing, retention_frees_a_segment_in_steps)
{
    static struct shard_fixture fixture;
    struct partition *log = open_log(&fixture, 256 << 20);

    fill_segment(&fixture, 0);
    CHECK_INT(partition_delete_before(log, log->offset_committed, nullptr), PYR_OK);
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

/* Delete a log with one large segment, and run until its removal has started on a busy disk. */
static void start_removing_log(struct shard_fixture *fixture)
{
    struct log_id id = open_log(fixture, 256 << 20)->id;
    fill_segment(fixture, 0);
    shard_partition_release(fixture->logs[0]);
    CHECK_INT(shard_case_delete(fixture, shard_case_name(0)), PYR_OK);
    shard_case_run(fixture, 500);
    fixture->dir.scheduler.idle_ns = IO_TIME_NEVER;
    shard_deleted_expire(fixture->shard, &id, UINT32_MAX);
    uint64_t truncations = sim_count(fixture->sim, SIM_TRUNCATE);
    while (fixture->shard->deleted && sim_count(fixture->sim, SIM_TRUNCATE) == truncations) {
        shard_case_tick(fixture);
    }
    CHECK(fixture->shard->deleted);
}

TEST(pacing, a_deleted_log_is_freed_in_steps_unless_space_is_low)
{
    static struct shard_fixture fixture;

    for (int is_low = 0; is_low < 2; is_low++) {
        start_removing_log(&fixture);
        fixture.shard->is_space_low = is_low;
        uint64_t truncations = sim_count(fixture.sim, SIM_TRUNCATE);
        uint64_t start_ns = io_now_mono_ns(fixture.io);
        while (fixture.shard->deleted) {
            shard_case_tick(&fixture);
        }
        uint64_t spent_ns = io_now_mono_ns(fixture.io) - start_ns;
        truncations = sim_count(fixture.sim, SIM_TRUNCATE) - truncations;
        CHECK(is_low ? truncations == 0 : truncations >= BURST_BYTES / PACED_STEP_BYTES - 2);
        CHECK(is_low ? spent_ns < 2 * MS : spent_ns > 20 * MS);
        shard_case_destroy(&fixture);
    }
}

TEST(pacing, deleted_logs_cost_nothing_until_they_are_due)
{
    enum { COUNT = 20000 };
    static struct shard_fixture fixture;

    (void)open_log(&fixture, 1 << 20);
    fixture.shard->options.delete_grace_ns = 3600 * NS_PER_S;
    for (int count = 0; count < COUNT; count++) {
        CHECK(deleted_add(fixture.shard, "gone", &(struct log_id){{0xff}}));
    }
    uint64_t start_ns = process_thread_cpu_ns();
    for (int count = 0; count < 5 * COUNT; count++) {
        shard_deleted_step(fixture.shard);
    }
    CHECK(process_thread_cpu_ns() - start_ns < 2 * NS_PER_S); /* Normally about a millisecond. */
    deleted_free(fixture.shard);
    shard_case_destroy(&fixture);
}

TEST(pacing, shutdown_frees_a_deleted_log_at_once)
{
    static struct shard_fixture fixture;

    start_removing_log(&fixture);
    uint64_t start_ns = io_now_mono_ns(fixture.io);
    shard_close(fixture.shard);
    fixture.shards[0] = nullptr;
    CHECK(io_now_mono_ns(fixture.io) - start_ns < 2 * MS);
    shard_case_destroy(&fixture);
    CHECK_INT(fixture.allocations_live, 0);
}

/* Compact one large segment on a busy disk, and run until the output has replaced it. */
static struct partition *start_freeing_input(struct shard_fixture *fixture)
{
    (void)open_log(fixture, 256 << 20);
    struct partition *log = fixture->logs[KEYED_LOG];
    log->options.is_compacted = false;
    fill_segment(fixture, KEYED_LOG);
    log->options.is_compacted = true;
    fixture->dir.scheduler.idle_ns = IO_TIME_NEVER;
    while (log->cleaned.end == 0 &&
           !(log->compaction.job && segment_compact_is_freeing(log->compaction.job))) {
        shard_case_tick(fixture);
    }
    return log;
}

TEST(pacing, compaction_frees_its_input_in_steps)
{
    static struct shard_fixture fixture;
    struct partition *log = start_freeing_input(&fixture);

    uint64_t truncations = sim_count(fixture.sim, SIM_TRUNCATE);
    uint64_t start_ns = io_now_mono_ns(fixture.io);
    while (log->compaction.job) {
        shard_case_tick(&fixture);
    }
    CHECK(sim_count(fixture.sim, SIM_TRUNCATE) - truncations >= BURST_BYTES / PACED_STEP_BYTES - 1);
    CHECK(io_now_mono_ns(fixture.io) - start_ns > 20 * MS);
    CHECK(shard_case_check(&fixture, KEYED_LOG, false));
    shard_case_destroy(&fixture);

    (void)start_freeing_input(&fixture);
    shard_case_destroy(&fixture); /* The simulator asserts that no file stays open. */
}

/* Return the mean time of a lone append after the trials, on a disk with these extra latencies. */
static uint64_t settled_append_ns(uint64_t with_flag_ns, uint64_t separate_ns)
{
    enum { TRIALS = 3 * DISK_SYNC_TRIALS, MEASURED = 50 };

    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture fixture;
    uint64_t start_ns = 0;

    shard_case_init(&fixture, disk, 1);
    fixture.mask = 1;
    fixture.wal_file_bytes = MIB;
    sim_set_sync_latency(fixture.sim, with_flag_ns, separate_ns);
    CHECK_INT(shard_case_open(&fixture), PYR_OK);
    for (int round = 0; round < TRIALS + MEASURED; round++) {
        if (round == TRIALS) {
            start_ns = sim_now_ns(fixture.sim);
        }
        CHECK_INT(shard_case_append(&fixture, 0, 1), PYR_OK);
        CHECK_INT(shard_case_settle(&fixture), PYR_OK);
    }
    uint64_t mean_ns = (sim_now_ns(fixture.sim) - start_ns) / MEASURED;
    shard_case_end(&fixture);
    sim_disk_destroy(disk);
    return mean_ns;
}

/* The first figures are those reported for a consumer SSD. */
TEST(pacing, the_wal_makes_its_writes_durable_by_the_faster_method)
{
    CHECK(settled_append_ns(4000 * NS_PER_US, 1700 * NS_PER_US) < 2 * MS);
    CHECK(settled_append_ns(2500 * NS_PER_US, 4000 * NS_PER_US) < 3 * MS);
}
