/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the background scrub on a simulated disk: partition/cleanup/scrub.c, with
 * segment/repair/scrub.c and direct_reader.c.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/limits.h"
#include "config/config_limits.h"
#include "fault/shard_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/shard/internal.h"

enum {
    SECOND_NS = 1000000000,
    TURNS_MAX = 20000,
};

/* -- Helpers -- */

/* Open the logs in @mask on a shard that scrubs continuously at @rate bytes per second. */
static void open_store(struct shard_fixture *life,
                       struct sim_disk *disk,
                       uint64_t rate,
                       uint32_t mask)
{
    shard_case_init(life, disk, 5);
    life->scrub_bytes_per_s = rate;
    life->mask = mask;
    assert_int_equal(shard_case_open(life), PYR_OK);
}

static void fill(struct shard_fixture *life, size_t log, int rounds)
{
    shard_case_fill(life, log, rounds);
    shard_checkpoint_request(life->shard); /* The scrub reads only synced data. */
    shard_case_run(life, 60);
}

static struct shard_scrub_report report_of(const struct shard_fixture *life)
{
    struct shard_scrub_report report;
    shard_scrub_report(life->shard, &report);
    return report;
}

/* Run until @count more passes have completed. */
static void run_passes(struct shard_fixture *life, uint64_t count)
{
    uint64_t goal = report_of(life).passes + count;
    for (int turn = 0; report_of(life).passes < goal; turn++) {
        CHECK(turn < TURNS_MAX);
        shard_case_tick(life);
    }
}

/* Return the path of segment @number of log @index. */
static const char *log_path(const struct shard_fixture *life, size_t index, int number, char *path)
{
    int64_t base = 0;
    struct segment_view view;
    for (int at = 0; at <= number; at++) {
        CHECK_INT(segment_log_view(life->logs[index]->segments, base, &view, nullptr), PYR_OK);
        (void)snprintf(path, PATH_BYTES_MAX, "/data/%s/%020" PRId64 ".log", shard_case_name(index),
                       view.info.identity.offset_base);
        base = view.info.end.offset;
        segment_log_view_release(life->logs[index]->segments, &view);
    }
    return path;
}

/* -- Settings -- */

TEST(scrub, starts_when_it_is_given_a_rate)
{
    struct shard_fixture life;
    open_store(&life, sim_disk_create(), 0, 1);
    fill(&life, 0, 3);
    CHECK_INT(report_of(&life).passes, 0);

    shard_set_rates(life.shard, 0, 10 * MIB);

    run_passes(&life, 1);
    shard_case_destroy(&life);
}

/* -- Detection -- */

TEST(scrub, reads_everything_that_is_synced)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk, 100 << 20, UINT32_MAX);
    fill(&life, 0, 40);
    fill(&life, 2, 20);
    CHECK(segment_log_segments(life.logs[0]->segments) > 3);
    run_passes(&life, 1);
    struct shard_scrub_report before = report_of(&life);

    run_passes(&life, 1);

    struct shard_scrub_report after = report_of(&life);
    uint64_t bytes =
        segment_log_bytes(life.logs[0]->segments) + segment_log_bytes(life.logs[2]->segments);
    CHECK(after.bytes - before.bytes >= bytes);
    CHECK_INT(after.damages, 0);
    CHECK_INT(after.errors, 0);
    CHECK_TEXT(after.first, "");
    CHECK(life.logs[0]->scrub.passes >= 2);
    CHECK_INT(life.logs[0]->damage_segment, -1);
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}

/* Damage in a closed or the active segment is reported with its location, and the log keeps
 * accepting appends. */
TEST(scrub, finds_damage_within_one_pass)
{
    for (int number = 0; number < 4; number += 3) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        open_store(&life, disk, 100 << 20, 1);
        fill(&life, 0, 30);
        int segment = number == 0 ? 1 : (int)segment_log_segments(life.logs[0]->segments) - 1;
        char path[PATH_BYTES_MAX];
        run_passes(&life, 1);
        CHECK_INT(report_of(&life).damages, 0);

        CHECK(sim_disk_flip(disk, log_path(&life, 0, segment, path), 300, 3));
        run_passes(&life, 2); /* The first pass may already be past the damage. */

        struct shard_scrub_report report = report_of(&life);
        CHECK(report.damages >= 1 && report.damages <= 2);
        CHECK(strstr(report.first, path));
        CHECK(strstr(report.first, "orders-0"));
        CHECK_INT(life.logs[0]->scrub.damages, report.damages);
        CHECK_INT(life.logs[0]->damage_segment, strtoll(strrchr(path, '/') + 1, nullptr, 10));
        CHECK(life.logs[0]->damage_offset >= life.logs[0]->damage_segment);
        CHECK_INT(shard_case_append(&life, 0, 1), PYR_OK);
        CHECK_INT(shard_case_settle(&life), PYR_OK);
        shard_case_destroy(&life);
    }
}

/* The scrub must check the disk's contents, not the page cache's. */
TEST(scrub, reads_past_the_page_cache)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk, 100 << 20, 1);
    fill(&life, 0, 30);
    run_passes(&life, 1);

    sim_set_stale(life.sim, ".log");
    run_passes(&life, 2);

    CHECK_INT(report_of(&life).damages, 0);
    sim_set_stale(life.sim, nullptr);
    shard_case_destroy(&life);
}

/* A failed read is counted and reported, and the pass continues. */
TEST(scrub, counts_reads_that_fail)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk, 100 << 20, 1);
    fill(&life, 0, 30);
    run_passes(&life, 1);

    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_READ, .name = ".log", .times = 1});
    run_passes(&life, 2);

    struct shard_scrub_report report = report_of(&life);
    CHECK_INT(report.errors, 1);
    CHECK_INT(report.damages, 0);
    CHECK(strstr(report.first, ".log"));
    CHECK_INT(shard_health(life.shard, nullptr), PYR_OK);
    shard_case_destroy(&life);
}

/* -- Scheduling -- */

TEST(scrub, keeps_its_rate)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk, 64 << 10, 1);
    fill(&life, 0, 60);
    uint64_t begin_ns = io_now_mono_ns(life.io);
    uint64_t begin_bytes = report_of(&life).bytes;

    while (io_now_mono_ns(life.io) - begin_ns < 20 * (uint64_t)SECOND_NS) {
        shard_case_tick(&life);
    }

    uint64_t read = report_of(&life).bytes - begin_bytes;
    CHECK(read <= (20 * 64 << 10) + 2 * SCRUB_STEP_BYTES);
    CHECK(read >= 10 * 64 << 10);
    shard_case_destroy(&life);
}

/* The passes follow each other at once, as they do if one takes longer than the interval. */
TEST(scrub, takes_a_tenth_of_the_time_of_a_slow_disk)
{
    struct shard_fixture life;
    open_store(&life, sim_disk_create(), SCRUB_BYTES_PER_S_DEFAULT, 1);
    fill(&life, 0, 30);
    run_passes(&life, 1);
    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_READ,
                                                .name = ".log",
                                                .times = UINT64_MAX,
                                                .effect = SIM_SLOW,
                                                .delay_ns = SECOND_NS / 20});
    uint64_t begin_ns = io_now_mono_ns(life.io);

    run_passes(&life, 1);

    uint64_t busy_ns = segment_log_segments(life.logs[0]->segments) * (SECOND_NS / 20);
    CHECK(io_now_mono_ns(life.io) - begin_ns >= 10 * busy_ns);
    shard_case_destroy(&life);
}

/* A rate of 0 disables the scrub; otherwise passes start on schedule. */
TEST(scrub, starts_on_schedule)
{
    struct sim_disk *disk = sim_disk_create();
    for (int rate = 0; rate < 2; rate++) {
        struct shard_fixture life;
        shard_case_init(&life, disk, 5);
        life.scrub_bytes_per_s = rate == 0 ? 0 : 100 << 20;
        life.scrub_interval_ns = 3600 * (uint64_t)SECOND_NS;
        CHECK_INT(shard_case_open(&life), PYR_OK);
        fill(&life, 0, 10);

        CHECK_INT(report_of(&life).bytes, 0);
        sim_advance(life.sim, SCRUB_FIRST_NS);
        shard_case_run(&life, 300);

        CHECK_INT(report_of(&life).passes, rate);
        uint64_t bytes = report_of(&life).bytes;
        CHECK((bytes > 0) == (rate == 1));
        sim_advance(life.sim, 3000 * (uint64_t)SECOND_NS);
        shard_case_run(&life, 300);
        CHECK_INT(report_of(&life).passes, rate);
        sim_advance(life.sim, 600 * (uint64_t)SECOND_NS);
        shard_case_run(&life, 300);
        CHECK_INT(report_of(&life).passes, 2 * rate);
        shard_case_end(&life);
    }
    sim_disk_destroy(disk);
}

TEST(scrub, pauses_on_a_full_disk)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk, 100 << 20, 1);
    fill(&life, 0, 30);
    struct pyr_error error = {.code = PYR_ERR_DISK_FULL, .message = "full"};

    shard_disk_full(life.shard, &error);
    life.shard->disk_retry_ns = UINT64_MAX;
    shard_case_tick(&life);
    uint64_t bytes = report_of(&life).bytes;
    shard_case_run(&life, 500);

    CHECK_INT(report_of(&life).bytes, bytes);
    shard_disk_has_space(life.shard);
    run_passes(&life, 1);
    CHECK(report_of(&life).bytes > bytes);
    shard_case_destroy(&life);
}

/* -- Concurrent changes -- */

/* Compaction, retention and appends during a pass are not reported as damage. */
TEST(scrub, tolerates_concurrent_changes)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk, 100 << 20, UINT32_MAX);
    for (int round = 0; round < 200; round++) {
        CHECK_INT(shard_case_append(&life, 0, 10), PYR_OK);
        CHECK_INT(shard_case_append(&life, 3, 10), PYR_OK);
        if (round % 20 == 19) {
            struct partition *log = life.logs[0];
            CHECK_INT(partition_delete_before(log, log->offset_committed, nullptr), PYR_OK);
        }
        sim_advance(life.sim, SECOND_NS / 20);
        shard_case_run(&life, 8);
    }
    run_passes(&life, 1);

    struct shard_scrub_report report = report_of(&life);
    CHECK_TEXT(report.first, "");
    CHECK_INT(report.damages + report.errors, 0);
    CHECK(report.passes > 3);
    CHECK(life.logs[3]->compaction.records_dropped > 0);
    CHECK(life.logs[0]->checkpoint.durable.start > 0);
    CHECK(shard_case_check(&life, 3, false));
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}

/* Closing the shard at any point of a pass leaks nothing. */
TEST(scrub, ends_with_the_shard)
{
    for (int turns = 0; turns < 12; turns++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        open_store(&life, disk, 1 << 20, 1);
        fill(&life, 0, 20);
        run_passes(&life, 1);
        shard_case_run(&life, turns);

        shard_case_end(&life);

        CHECK_INT(life.allocations_live, 0);
        sim_disk_destroy(disk);
    }
}

TEST(scrub, retries_after_allocation_failures)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk, 100 << 20, 1);
    fill(&life, 0, 20);
    run_passes(&life, 1);

    for (uint64_t nth = 1; nth < 12; nth++) {
        io_testing_fail_allocation(life.io, nth);
        shard_case_run(&life, 200);
    }
    io_testing_fail_allocation(life.io, 0);

    run_passes(&life, 1);
    CHECK_INT(report_of(&life).damages + report_of(&life).errors, 0);
    CHECK_INT(shard_health(life.shard, nullptr), PYR_OK);
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}

/* Open a store with two filled logs, and run until a scrub job of the first one is running. */
static void begin_pass(struct shard_fixture *life)
{
    open_store(life, sim_disk_create(), 0, 3);
    fill(life, 0, 2);
    fill(life, 1, 2);
    shard_set_rates(life->shard, 0, 1 << 30);
    for (int turn = 0; !life->shard->scrub.is_running; turn++) {
        CHECK(turn < TURNS_MAX);
        shard_case_tick(life);
    }
}

TEST(scrub, pauses_within_a_pass_while_its_rate_is_zero)
{
    struct shard_fixture life;
    begin_pass(&life);

    shard_set_rates(life.shard, 0, 0);
    (void)shard_case_idle(&life, 10);
    CHECK_INT(report_of(&life).passes, 0);
    shard_set_rates(life.shard, 0, 1 << 30);

    run_passes(&life, 1);
    const uint64_t due_ns = life.shard->scrub.due_ns;
    shard_set_rates(life.shard, 0, 1 << 20);
    CHECK_INT(life.shard->scrub.due_ns, due_ns); /* A new rate does not start another pass. */
    shard_case_destroy(&life);
}

/* A deletion waits until the log has no jobs. */
TEST(scrub, starts_no_job_on_a_log_that_is_being_deleted)
{
    struct shard_fixture life;
    begin_pass(&life);
    struct partition *first = life.shard->scrub.partition;
    struct partition *second = life.logs[first == life.logs[0]];

    first->is_deleting = true;
    second->is_deleting = true;
    (void)shard_case_idle(&life, 1);
    CHECK(life.shard->scrub.partition == first);
    first->is_deleting = false;
    run_passes(&life, 1);

    CHECK_INT(second->scrub.bytes, 0);
    second->is_deleting = false;
    shard_case_destroy(&life);
}

TEST(scrub, keeps_to_a_low_rate_in_a_shortage)
{
    struct shard_fixture life;
    begin_pass(&life);
    shard_set_rates(life.shard, 0, SCRUB_COST_BYTES_MIN);
    sim_fault_add(life.sim,
                  &(struct sim_fault){SIM_OPEN, ".log", .times = UINT64_MAX, .error = EMFILE});

    (void)shard_case_idle(&life, 10);

    assert_in_range(sim_fault_count(life.sim), 1, 20);
    CHECK_INT(report_of(&life).errors, 0);
    sim_faults_clear(life.sim);
    shard_case_destroy(&life);
}
