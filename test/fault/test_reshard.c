/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests changing the shard count from 1 to 3 to 2, with a power loss or an error at each step. The
 * data directory must open with either the old or the new count, and keep every acknowledged
 * record.
 *
 * Both kinds of test start from a one-shard store that crashed with many records only in its WAL:
 *
 *   power loss: reshard to 3, append, crash, reshard to 2, append; then verify an image of each
 *   event
 *   error:      reshard to 3 while the n-th operation fails; reopen, verify, append; lose power;
 *               verify
 *
 * The second kind also models kill -9: the next process builds on unsynced changes in the page
 * cache before the power fails.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "fault/shard_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/reshard.h"
#include "partition/shard/internal.h"

enum {
    MARKS_MAX = 256,
    BASE_ROUNDS = 60,
    ROUNDS = 12,
    CRASH_VARIANTS = 12, /* Number of crash variants. A normal run uses one per event. */
    VARIANT_STEP = 5,    /* Coprime with the number of variants, so that all get used. */
    TRIALS_OF_KIND = 12, /* Maximum number of failures injected per kind of operation. */
    TRIALS_ALLOCATION = 40,
};

/* Expected state from a mark on: the acknowledged offsets and the two valid shard counts. */
struct expected {
    int64_t acked[SHARD_CASE_LOGS];
    uint32_t shards_before;
    uint32_t shards_after;
};

struct ledger {
    size_t count;
    struct expected entries[MARKS_MAX];
};

static void ledger_mark(struct ledger *ledger,
                        struct sim_disk *disk,
                        const int64_t *acked,
                        uint32_t before,
                        uint32_t after)
{
    assert_true(ledger->count < MARKS_MAX);
    struct expected *expected = &ledger->entries[ledger->count];
    memcpy(expected->acked, acked, sizeof expected->acked);
    expected->shards_before = before;
    expected->shards_after = after;
    sim_record_mark(disk, ledger->count++);
}

/* Append to all logs in turn; @ledger may be NULL. */
static void run_workload(struct shard_fixture *fixture, uint64_t rounds, struct ledger *ledger)
{
    uint32_t shards = fixture->dir.shards;
    int64_t acked[SHARD_CASE_LOGS];
    for (uint64_t round = 0; round < rounds; round++) {
        size_t index = (size_t)(round % SHARD_CASE_LOGS);
        assert_int_equal(shard_case_append(fixture, index, 1 + (size_t)(round * round % 13)),
                         PYR_OK);
        shard_case_tick(fixture);
        if (ledger) {
            shard_case_save_acked(fixture, acked);
            ledger_mark(ledger, fixture->disk, acked, shards, shards);
        }
    }
}

static enum pyr_err open_with_shards(struct shard_fixture *fixture,
                                     struct sim_disk *disk,
                                     uint32_t shards,
                                     uint64_t seed)
{
    shard_case_init(fixture, disk, seed);
    fixture->shards_wanted = shards;
    return shard_case_open(fixture);
}

/* Create a one-shard store that crashed under load, and set @acked to its acknowledged offsets. */
static struct sim_disk *base_make(int64_t *acked)
{
    static struct shard_fixture fixture;
    struct sim_disk *disk = sim_disk_create();
    assert_int_equal(open_with_shards(&fixture, disk, 1, 3), PYR_OK);
    run_workload(&fixture, BASE_ROUNDS, nullptr);
    struct partition *log = fixture.logs[2];
    assert_int_equal(partition_delete_before(log, log->offset_committed / 2, &fixture.error),
                     PYR_OK);
    shard_case_end(&fixture);
    assert_int_equal(open_with_shards(&fixture, disk, 0, 4), PYR_OK);
    run_workload(&fixture, BASE_ROUNDS, nullptr);
    shard_case_save_acked(&fixture, acked);
    shard_case_crash(&fixture);
    return disk;
}

/* Record the I/O of both shard count changes on @disk. */
static void changes_record(struct sim_disk *disk, int64_t *acked, struct ledger *ledger)
{
    static struct shard_fixture fixture;
    ledger->count = 0;
    sim_record_start(disk);
    ledger_mark(ledger, disk, acked, 1, 3);
    assert_int_equal(open_with_shards(&fixture, disk, 3, 5), PYR_OK);
    CHECK_INT(fixture.dir.shards, 3);
    shard_case_save_acked(&fixture, acked);
    ledger_mark(ledger, disk, acked, 3, 3);
    run_workload(&fixture, ROUNDS, ledger);
    shard_case_save_acked(&fixture, acked);
    shard_case_crash(&fixture);
    ledger_mark(ledger, disk, acked, 3, 2);
    assert_int_equal(open_with_shards(&fixture, disk, 2, 6), PYR_OK);
    CHECK_INT(fixture.dir.shards, 2);
    shard_case_save_acked(&fixture, acked);
    ledger_mark(ledger, disk, acked, 2, 2);
    run_workload(&fixture, ROUNDS, ledger);
    shard_case_end(&fixture);
    sim_record_stop(disk);
}

/* Return whether wal/ holds exactly one WAL of the current generation per shard. */
static bool check_wals(struct shard_fixture *fixture)
{
    struct io_entries entries;
    char prefix[32];
    int prefix_bytes = snprintf(prefix, sizeof prefix, "%" PRIu32 ".", fixture->dir.wal_generation);
    if (io_list(fixture->io, "/data/wal", &entries) != 0) {
        return false;
    }
    bool is_good = entries.count == fixture->dir.shards;
    for (size_t index = 0; index < entries.count; index++) {
        is_good &= strncmp(entries.rows[index].name, prefix, (size_t)prefix_bytes) == 0;
    }
    io_entries_free(fixture->io, &entries);
    if (!is_good) {
        err_fill(&fixture->error, PYR_ERR_CORRUPT, "wal/ has missing or unexpected WALs");
    }
    return is_good;
}

/* Verify all logs, and that they reach the @acked offsets. */
static bool check_logs(struct shard_fixture *fixture, const int64_t *acked)
{
    return shard_case_check_acked(fixture, acked) && check_wals(fixture);
}

/* Append to each log, and read that back. */
static bool append_and_check(struct shard_fixture *fixture)
{
    bool is_good = true;
    for (size_t index = 0; is_good && index < SHARD_CASE_LOGS; index++) {
        fixture->salt = 2;
        is_good = shard_case_append(fixture, index, 3) == PYR_OK;
    }
    is_good = is_good && shard_case_settle(fixture) == PYR_OK;
    for (size_t index = 0; is_good && index < SHARD_CASE_LOGS; index++) {
        is_good = shard_case_check_from(fixture, index, fixture->ends[index], false);
    }
    return is_good;
}

/* Open @image with @wanted shards (0 keeps the count) and verify it against @expected. */
static bool check_image(struct sim_disk *image,
                        const struct expected *expected,
                        uint32_t wanted,
                        uint64_t seed,
                        struct pyr_error *error)
{
    static struct shard_fixture fixture;
    bool is_good = open_with_shards(&fixture, image, wanted, seed) == PYR_OK;
    uint32_t found = fixture.dir.shards;
    if (is_good && wanted == 0 && found != expected->shards_before &&
        found != expected->shards_after) {
        err_fill(&fixture.error, PYR_ERR_CORRUPT, "%" PRIu32 " shards", found);
        is_good = false;
    }
    is_good = is_good && (wanted == 0 || found == wanted);
    is_good = is_good && check_logs(&fixture, expected->acked);
    is_good = is_good && append_and_check(&fixture);
    *error = fixture.error;
    shard_case_crash(&fixture);
    return is_good;
}

/* RSH-1: after a power loss at any point, the directory opens with either count, can be resharded
 * again, and has every acknowledged record. */
TEST(reshard, crash_at_every_point_loses_nothing)
{
    static struct ledger ledger;
    int64_t acked[SHARD_CASE_LOGS];
    struct sim_disk *disk = base_make(acked);
    changes_record(disk, acked, &ledger);
    size_t events = sim_record_count(disk);
    uint64_t images = case_scale(events);
    uint64_t step = case_step();

    uint64_t done = 0;
    for (uint64_t number = 0; done < images; number += step, done++) {
        size_t event = (size_t)(number % events);
        uint64_t seed = (event + number / events * VARIANT_STEP) % CRASH_VARIANTS;
        uint64_t mark = 0;
        struct sim_disk *image =
            sim_record_image(disk, event, shard_case_crash_of(seed), case_seed(seed), &mark);
        uint32_t wanted = (uint32_t)(number % 7 % 4); /* 0 (unchanged), 1, 2 or 3. */
        struct pyr_error error;
        bool is_good = check_image(image, &ledger.entries[mark], wanted, 1 + number, &error);
        if (!is_good) {
            (void)printf(
                "# image %" PRIu64 ", wanted %" PRIu32 ": crash after event %zu of %zu (%s): %s\n",
                number, wanted, event, events, sim_record_text(disk, event), error.message);
        }
        CHECK(is_good);
        sim_disk_destroy(image);
    }
    (void)printf("# %" PRIu64 " images of %zu events\n", done, events);
    sim_disk_destroy(disk);
}

/* -- Errors -- */

/* One resharding attempt with an injected fault. */
struct trial {
    const struct sim_disk *base;
    const int64_t *acked;
    struct sim_fault fault;                /* No I/O fault if nth is 0. */
    uint64_t allocation;                   /* Number of the allocation to fail, or 0. */
    uint64_t counts[SIM_KIND_END];         /* Result: I/O operations by kind. */
    uint64_t allocations;                  /* Result: number of allocations. */
    enum pyr_err err;                      /* Result of opening. */
    char text[PYR_ERROR_MESSAGE_MAX + 64]; /* Description of the failure. */
};

/* Check that the next process recovers everything from @disk, and that its own appends survive any
 * power loss (FLD-4). */
static bool check_reopened(struct trial *trial, struct sim_disk *disk)
{
    static struct shard_fixture fixture;

    static const enum sim_crash crashes[] = {SIM_CRASH_NONE, SIM_CRASH_DATA, SIM_CRASH_NAMES};
    struct expected expected = {.shards_before = 1, .shards_after = 3};
    bool is_good = open_with_shards(&fixture, disk, 0, 9) == PYR_OK;
    is_good = is_good && check_logs(&fixture, trial->acked) && append_and_check(&fixture);
    shard_case_save_acked(&fixture, expected.acked);
    expected.shards_before = expected.shards_after = fixture.dir.shards;
    int64_t ends[SHARD_CASE_LOGS];
    memcpy(ends, fixture.ends, sizeof ends);
    struct sim_disk *images[sizeof crashes / sizeof *crashes];
    for (size_t at = 0; at < sizeof crashes / sizeof *crashes; at++) {
        images[at] = sim_disk_crash(disk, crashes[at], 0);
    }
    (void)snprintf(trial->text, sizeof trial->text, "opened again: %s", fixture.error.message);
    shard_case_crash(&fixture);
    for (size_t at = 0; at < sizeof crashes / sizeof *crashes; at++) {
        if (is_good) {
            is_good = open_with_shards(&fixture, images[at], 0, 10) == PYR_OK;
            is_good = is_good && fixture.dir.shards == expected.shards_after;
            fixture.salt = 2;
            memcpy(fixture.ends, ends, sizeof ends);
            is_good = is_good && check_logs(&fixture, expected.acked);
            (void)snprintf(trial->text, sizeof trial->text, "after crash %zu: %s", at,
                           fixture.error.message);
            shard_case_crash(&fixture);
        }
        sim_disk_destroy(images[at]);
    }
    return is_good;
}

static bool trial_run(struct trial *trial)
{
    static struct shard_fixture fixture;
    struct sim_disk *disk = sim_disk_copy(trial->base);
    shard_case_init(&fixture, disk, 8);
    fixture.shards_wanted = 3;
    if (trial->fault.nth > 0) {
        sim_fault_add(fixture.sim, &trial->fault);
    }
    uint64_t before = io_testing_allocations(fixture.io);
    io_testing_fail_allocation(fixture.io, trial->allocation);
    trial->err = shard_case_open(&fixture);
    bool is_good = trial->err == PYR_OK || fixture.error.message[0] != '\0';
    for (int kind = 0; kind < SIM_KIND_END; kind++) {
        trial->counts[kind] = sim_count(fixture.sim, (enum sim_kind)kind);
    }
    trial->allocations = io_testing_allocations(fixture.io) - before;
    sim_faults_clear(fixture.sim);
    shard_case_crash(&fixture);
    if (!is_good || fixture.allocations_live != 0) {
        (void)snprintf(trial->text, sizeof trial->text, "empty error message or memory leak");
        is_good = false;
    }
    is_good = is_good && check_reopened(trial, disk);
    sim_disk_destroy(disk);
    return is_good;
}

static uint64_t step_of(uint64_t count, uint64_t trials)
{
    return (1 + count / trials) * case_step();
}

/* Return whether operations of @kind are resharding steps, which are tested exhaustively. */
static bool is_step(int kind)
{
    return kind == SIM_RENAME || kind == SIM_SYNC_DIR || kind == SIM_MAKE_DIR;
}

/* Number of runs, and of runs in which opening failed. */
struct tally {
    uint64_t runs;
    uint64_t refused;
};

/* Fail operations of @kind with @error, one per run. */
static void every_nth(const struct trial *plain, int kind, int error, struct tally *tally)
{
    uint64_t count = plain->counts[kind];
    uint64_t step = step_of(count, is_step(kind) ? count + 1 : TRIALS_OF_KIND);
    for (uint64_t nth = 1; nth <= count; nth += step) {
        struct trial trial = {.base = plain->base, .acked = plain->acked};
        trial.fault = (struct sim_fault){.kind = (enum sim_kind)kind,
                                         .nth = nth,
                                         .effect = SIM_FAIL,
                                         .error = error,
                                         .times = error == ENOSPC ? 3 : 1};
        bool is_good = trial_run(&trial);
        if (!is_good) {
            (void)printf("# kind %d, operation %" PRIu64 ": %s\n", kind, nth, trial.text);
        }
        CHECK(is_good);
        tally->runs++;
        tally->refused += trial.err != PYR_OK;
    }
}

static void every_operation(int error)
{
    int64_t acked[SHARD_CASE_LOGS];
    struct sim_disk *base = base_make(acked);
    struct trial plain = {.base = base, .acked = acked};
    struct tally tally = {0};
    CHECK(trial_run(&plain));
    for (int kind = 0; kind < SIM_KIND_END; kind++) {
        every_nth(&plain, kind, error, &tally);
    }
    (void)printf("# %" PRIu64 " runs, %" PRIu64 " refused\n", tally.runs, tally.refused);
    CHECK(tally.refused > 0);
    sim_disk_destroy(base);
}

/* Resharding is atomic under I/O errors, and under a kill followed by a power loss. */
TEST(reshard, is_atomic_under_eio)
{
    every_operation(EIO);
}

TEST(reshard, is_atomic_under_enospc)
{
    every_operation(ENOSPC);
}

TEST(reshard, is_atomic_under_allocation_failure)
{
    int64_t acked[SHARD_CASE_LOGS];
    struct sim_disk *base = base_make(acked);
    struct trial plain = {.base = base, .acked = acked};
    CHECK(trial_run(&plain));
    uint64_t step = step_of(plain.allocations, TRIALS_ALLOCATION);
    uint64_t refused = 0;

    for (uint64_t nth = 1; nth <= plain.allocations; nth += step) {
        struct trial trial = {.base = base, .acked = acked, .allocation = nth};
        bool is_good = trial_run(&trial);
        if (!is_good) {
            (void)printf("# allocation %" PRIu64 ": %s\n", nth, trial.text);
        }
        CHECK(is_good);
        refused += trial.err != PYR_OK;
    }

    CHECK(refused > 0);
    sim_disk_destroy(base);
}
