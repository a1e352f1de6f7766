/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Simulates a power loss at every I/O event of a workload that rolls segments, recycles WAL files,
 * checkpoints, deletes, compacts, truncates and reopens. From each crash image the shard must
 * recover every acknowledged record and no invented one, and accept new appends.
 *
 * The environment variable CRASH_IMAGES overrides the number of images. They are spread evenly over
 * the events, and a random subset of unsynced sectors and directory entries survives in each.
 *
 *      run 1 --crash--> image --open, verify, append, verify--> ok
 *                         \--> run 2 --crash--> image --open, verify--> ok
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/limits.h"
#include "fault/shard_case.h"
#include "lib/case.h"

enum {
    RUNS = 4,
    ROUNDS = 45,
    MARKS_MAX = 4096,
    IMAGES_DEFAULT = 100000,
    AGAIN_IMAGES_OF_ONE = 40, /* Number of crash images taken of each second run. */
    AGAIN_ONE_IN = 10,        /* One in this many images is of a second run. */
};

/* The acknowledged offset of each log at each mark of a recording. */
struct ledger {
    size_t count;
    int64_t acked[MARKS_MAX][SHARD_CASE_LOGS];
};

static void ledger_mark(struct ledger *ledger, const struct shard_fixture *fixture)
{
    assert_true(ledger->count < MARKS_MAX);
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        ledger->acked[ledger->count][index] = shard_case_acked(fixture, index);
    }
    sim_record_mark(fixture->disk, ledger->count++);
}

/* Append batches of various sizes to all logs, delete old records, and let compaction run. */
static void run_workload(struct shard_fixture *fixture, struct ledger *ledger, uint64_t rounds)
{
    for (uint64_t round = 0; round < rounds; round++) {
        size_t index = (size_t)(round * 7 % 10) % SHARD_CASE_LOGS;
        size_t count = 1 + (size_t)(round * round % 13);
        assert_int_equal(shard_case_append(fixture, index, count), PYR_OK);
        if (round % 3 == 0) {
            assert_int_equal(shard_case_append(fixture, 3, 1 + count / 2), PYR_OK);
        }
        shard_case_tick(fixture);
        ledger_mark(ledger, fixture);
        if (round % 15 == 14) {
            struct partition *log = fixture->logs[round % SHARD_CASE_LOGS];
            assert_int_equal(shard_case_settle(fixture), PYR_OK);
            ledger_mark(ledger, fixture);
            int64_t half = (log->offset_start + log->offset_committed) / 2;
            assert_int_equal(partition_delete_before(log, half, &fixture->error), PYR_OK);
            sim_advance(fixture->sim, RETENTION_CHECK_NS);
        }
    }
    shard_case_run(fixture, 30);
    assert_int_equal(shard_case_settle(fixture), PYR_OK);
    ledger_mark(ledger, fixture);
}

/* Record several runs on @disk. All but one end with a clean shutdown. */
static void workload_record(struct sim_disk *disk, struct ledger *ledger)
{
    static struct shard_fixture fixture;
    uint64_t compacted = 0;
    sim_record_start(disk);
    memset(ledger->acked[0], 0, sizeof ledger->acked[0]);
    sim_record_mark(disk, ledger->count++);
    for (uint64_t part = 0; part < RUNS; part++) {
        assert_int_equal(shard_case_begin(&fixture, disk, 11 + part), PYR_OK);
        ledger_mark(ledger, &fixture);
        run_workload(&fixture, ledger, ROUNDS);
        compacted += fixture.logs[3]->compaction.records_dropped;
        for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
            CHECK(shard_case_check(&fixture, index, false));
        }
        if (part == 1) {
            shard_case_crash(&fixture);
        } else {
            shard_case_end(&fixture);
        }
    }
    sim_record_stop(disk);
    CHECK(compacted > 0);
}

/* Recover from @image, verify it against @acked, and append to it. */
static bool check_image(struct sim_disk *image,
                        const int64_t *acked,
                        uint64_t seed,
                        struct pyr_error *error)
{
    static struct shard_fixture fixture;
    bool is_good = shard_case_begin(&fixture, image, seed) == PYR_OK;
    is_good = is_good && shard_case_check_acked(&fixture, acked);
    for (size_t index = 0; is_good && index < SHARD_CASE_LOGS; index++) {
        fixture.salt = 2;
        is_good = shard_case_append(&fixture, index, 3) == PYR_OK;
    }
    is_good = is_good && shard_case_settle(&fixture) == PYR_OK;
    for (size_t index = 0; is_good && index < SHARD_CASE_LOGS; index++) {
        is_good = shard_case_check_from(&fixture, index, fixture.ends[index], false);
    }
    *error = fixture.error;
    if (is_good && seed % 8 == 0) {
        shard_case_end(&fixture);
    } else {
        shard_case_crash(&fixture);
    }
    return is_good;
}

static uint64_t images_wanted(void)
{
    const char *text = getenv("CRASH_IMAGES");
    return text ? strtoull(text, nullptr, 10) : case_scale(IMAGES_DEFAULT);
}

static uint64_t first_image_wanted(void)
{
    const char *text = getenv("CRASH_FIRST");
    return text ? strtoull(text, nullptr, 10) : 0;
}

static void image_report(const struct sim_disk *disk,
                         uint64_t number,
                         size_t event,
                         const struct pyr_error *error)
{
    for (size_t at = 0; getenv("CRASH_EVENTS") && at <= event + 2 && at < sim_record_count(disk);
         at++) {
        (void)printf("#   %zu %s\n", at, sim_record_text(disk, at));
    }
    (void)printf("# image %" PRIu64 ": crash after event %zu of %zu (%s): %s\n", number, event,
                 sim_record_count(disk), sim_record_text(disk, event), error->message);
}

TEST(crash, at_every_point_loses_nothing_acknowledged)
{
    static struct ledger ledger;
    struct sim_disk *disk = sim_disk_create();
    ledger.count = 0;
    workload_record(disk, &ledger);
    size_t events = sim_record_count(disk);
    uint64_t images = images_wanted() - images_wanted() / AGAIN_ONE_IN;
    CHECK(events > 1000);

    uint64_t done = 0;
    for (uint64_t number = first_image_wanted(); number < images; number++, done++) {
        size_t event = (size_t)(number % events);
        uint64_t seed = number / events;
        uint64_t mark = 0;
        struct sim_disk *image =
            sim_record_image(disk, event, shard_case_crash_of(seed), case_seed(seed), &mark);
        struct pyr_error error;
        bool is_good = check_image(image, ledger.acked[mark], 1 + number, &error);
        if (!is_good) {
            image_report(disk, number, event, &error);
        }
        CHECK(is_good);
        sim_disk_destroy(image);
    }
    (void)printf("# %" PRIu64 " images of %zu events\n", done, events);
    sim_disk_destroy(disk);
}

/* Verify crash images of a second run, including crashes during its recovery. @ends are the log
 * ends that it recovered. */
static void check_second_run(const struct sim_disk *disk,
                             const struct ledger *ledger,
                             const int64_t *ends,
                             uint64_t number)
{
    static struct shard_fixture fixture;
    size_t events = sim_record_count(disk);
    for (uint64_t at = 0; at < AGAIN_IMAGES_OF_ONE; at++) {
        size_t event = (size_t)((at * 7919 + number * 31) % events);
        uint64_t mark = 0;
        struct sim_disk *image =
            sim_record_image(disk, event, shard_case_crash_of(at % 12), case_seed(at), &mark);
        bool is_good = shard_case_begin(&fixture, image, number + at) == PYR_OK;
        fixture.salt = 2;
        for (size_t index = 0; is_good && index < SHARD_CASE_LOGS; index++) {
            fixture.ends[index] = ends[index];
        }
        is_good = is_good && shard_case_check_acked(&fixture, ledger->acked[mark]);
        if (!is_good) {
            (void)printf("# second run after image %" PRIu64 ":\n", number);
            image_report(disk, at, event, &fixture.error);
        }
        CHECK(is_good);
        shard_case_crash(&fixture);
        sim_disk_destroy(image);
    }
}

/* After a second crash, records that the first recovery kept must remain, and those it dropped must
 * not reappear. Torn WAL entries of the two runs must not mix. */
SLOW_TEST(crash, second_crash_keeps_recovered_records)
{
    static struct ledger first;
    static struct ledger second;
    static struct shard_fixture fixture;
    struct sim_disk *disk = sim_disk_create();
    first.count = 0;
    workload_record(disk, &first);
    size_t events = sim_record_count(disk);
    uint64_t runs = 1 + images_wanted() / AGAIN_ONE_IN / AGAIN_IMAGES_OF_ONE;

    uint64_t done = 0;
    for (uint64_t number = first_image_wanted(); number < runs; number++, done++) {
        uint64_t mark = 0;
        size_t event = (size_t)(number * 104729 % events);
        struct sim_disk *image =
            sim_record_image(disk, event, SIM_CRASH_RANDOM, case_seed(number), &mark);
        sim_record_start(image);
        memcpy(second.acked[0], first.acked[mark], sizeof second.acked[0]);
        second.count = 1;
        sim_record_mark(image, 0);
        assert_int_equal(shard_case_begin(&fixture, image, 77 + number), PYR_OK);
        fixture.salt = 2;
        ledger_mark(&second, &fixture);
        run_workload(&fixture, &second, 12);
        sim_record_stop(image);
        int64_t ends[SHARD_CASE_LOGS];
        memcpy(ends, fixture.ends, sizeof ends);
        shard_case_crash(&fixture);
        check_second_run(image, &second, ends, number);
        sim_disk_destroy(image);
    }
    (void)printf("# %" PRIu64 " images of %" PRIu64 " second runs\n", done * AGAIN_IMAGES_OF_ONE,
                 done);
    sim_disk_destroy(disk);
}
