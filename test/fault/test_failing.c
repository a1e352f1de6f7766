/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fails the n-th I/O operation of each kind, and the n-th allocation, for every n, while a store
 * opens and runs a workload.
 *
 * Acceptable outcomes are a descriptive error from open, a failed shard that still serves reads,
 * PYR_ERR_DISK_FULL until space is available, or no effect. The test fails on an assertion, a hang,
 * a memory leak, or the loss of an acknowledged record, whether immediately, after a crash, or
 * after closing.
 *
 *      base disk --copy--> inject fault, open, run, verify --+--crash--> open, verify
 *                                                            +--close--> open, verify
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/limits.h"
#include "fault/shard_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/shard/internal.h"

enum {
    ROUNDS = 24,
};

/* The result of one run with a fault. */
struct outcome {
    enum pyr_err open_err;
    enum pyr_err work_err; /* The workload's first error. */
    int64_t acked[SHARD_CASE_LOGS];
    uint64_t counts[SIM_KIND_END];
    uint64_t allocations;
    uint64_t faults;
};

/* Outcome counts for the summary line. */
struct tally {
    uint64_t runs;
    uint64_t refused;
    uint64_t failed;
    uint64_t full;
    uint64_t memory;
    uint64_t unseen;
};

static const char *const kind_names[SIM_KIND_END] = {
    "open",   "read",  "write",          "sync", "allocate", "truncate", "map",       "rename",
    "remove", "mkdir", "sync directory", "list", "stat",     "lock",     "write back"};

/* The fault to inject in one run. */
struct trial {
    const struct sim_disk *base;
    struct sim_fault fault; /* No I/O fault if nth is 0. */
    uint64_t allocation;    /* Number of the allocation to fail, or 0. */
    const char *text;
    uint64_t number;
};

static bool report_failure(const struct trial *trial,
                           const char *what,
                           const struct pyr_error *error)
{
    (void)printf("# %s, %s %" PRIu64 ": %s: %s\n", trial->text,
                 trial->allocation ? "allocation" : kind_names[trial->fault.kind], trial->number,
                 what, error->message);
    return false;
}

static void record_acked(const struct shard_fixture *fixture, struct outcome *outcome)
{
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        int64_t acked = shard_case_acked(fixture, index);
        outcome->acked[index] = acked > outcome->acked[index] ? acked : outcome->acked[index];
    }
}

/* Return whether @err is an acceptable result of the workload. */
static bool is_legal(enum pyr_err err)
{
    return err == PYR_OK || err == PYR_ERR_FAILED || err == PYR_ERR_DISK_FULL ||
           err_is_shortage(err) || err == PYR_ERR_BUSY;
}

/* Append, delete and advance time, continuing after errors. */
static bool work(struct shard_fixture *fixture, struct outcome *outcome)
{
    bool is_good = true;
    for (uint64_t round = 0; round < ROUNDS && is_good; round++) {
        size_t index = (size_t)(round % SHARD_CASE_LOGS);
        enum pyr_err err = shard_case_append(fixture, index, 1 + (size_t)(round * round % 13));
        is_good = is_legal(err);
        outcome->work_err = outcome->work_err == PYR_OK ? err : outcome->work_err;
        shard_case_tick(fixture);
        record_acked(fixture, outcome);
        if (round % 8 == 7) {
            struct partition *log = fixture->logs[round / 8];
            int64_t half = (log->offset_start + log->offset_committed) / 2;
            is_good = is_good && partition_delete_before(log, half, &fixture->error) == PYR_OK;
            sim_advance(fixture->sim, RETENTION_CHECK_NS);
            shard_checkpoint_request(fixture->shard);
        }
    }
    shard_sync_start(fixture->shard);
    enum pyr_err err = PYR_OK;
    for (int turn = 0; turn < 60 && err == PYR_OK; turn++) {
        shard_case_tick(fixture);
        err = shard_health(fixture->shard, &fixture->error);
    }
    outcome->work_err = outcome->work_err == PYR_OK ? err : outcome->work_err;
    record_acked(fixture, outcome);
    return is_good && is_legal(err);
}

/* Reopen @disk without faults, verify it against @acked, and append to it. */
static bool check_reopened(const struct trial *trial,
                           const char *when,
                           struct sim_disk *disk,
                           const int64_t *acked)
{
    static struct shard_fixture fixture;
    if (shard_case_begin(&fixture, disk, 1000 + trial->number) != PYR_OK) {
        (void)report_failure(trial, when, &fixture.error);
        shard_case_crash(&fixture);
        return false;
    }
    bool is_good = true;
    for (size_t index = 0; is_good && index < SHARD_CASE_LOGS; index++) {
        if (fixture.logs[index]->offset_committed < acked[index]) {
            err_fill(&fixture.error, PYR_ERR_CORRUPT,
                     "log %zu ends at %" PRId64 ", and %" PRId64 " was acknowledged", index,
                     fixture.logs[index]->offset_committed, acked[index]);
            is_good = false;
        }
        is_good = is_good && shard_case_check(&fixture, index, false);
        is_good = is_good && shard_case_append(&fixture, index, 2) == PYR_OK;
    }
    is_good = is_good && shard_case_settle(&fixture) == PYR_OK;
    if (!is_good) {
        (void)report_failure(trial, when, &fixture.error);
    }
    shard_case_crash(&fixture);
    return is_good;
}

/* Check that every log either reads correctly or reports a resource error. */
static bool check_reads(const struct trial *trial, struct shard_fixture *fixture)
{
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        fixture->error = (struct pyr_error){0};
        bool is_good = shard_case_check(fixture, index, false);
        bool may_fail = fixture->error.code == PYR_ERR_IO || err_is_shortage(fixture->error.code) ||
                        fixture->error.code == PYR_ERR_DISK_FULL;
        if (!is_good && !may_fail) {
            return report_failure(trial, "reading", &fixture->error);
        }
    }
    return true;
}

/* ENOSPC may fail a shard only on a synchronous WAL write, where it cannot be told apart from a
 * failed fsync (docs/reference/durability.md). EMFILE must never fail a shard. */
static bool failure_is_legal(const struct trial *trial, const struct shard_fixture *fixture)
{
    if (trial->fault.nth == 0 || !fixture->shard ||
        shard_health(fixture->shard, nullptr) == PYR_OK) {
        return true;
    }
    if (trial->fault.error != ENOSPC) {
        return trial->fault.error != EMFILE;
    }
    return trial->fault.kind == SIM_WRITE && strstr(fixture->shard->failure.message, ".wal'");
}

static bool trial_run(const struct trial *trial, struct outcome *outcome)
{
    static struct shard_fixture fixture;
    struct sim_disk *disk = sim_disk_copy(trial->base);
    *outcome = (struct outcome){0};
    shard_case_init(&fixture, disk, 5);
    if (trial->fault.nth > 0) {
        sim_fault_add(fixture.sim, &trial->fault);
    }
    uint64_t before = io_testing_allocations(fixture.io);
    io_testing_fail_allocation(fixture.io, trial->allocation);
    outcome->open_err = shard_case_open(&fixture);
    bool is_good = outcome->open_err == PYR_OK || fixture.error.message[0] != '\0';
    if (trial->fault.effect == SIM_SHORT && outcome->open_err != PYR_OK) {
        is_good = report_failure(trial, "opening", &fixture.error);
    }
    if (outcome->open_err == PYR_OK) {
        is_good = work(&fixture, outcome);
        is_good = is_good && (trial->fault.effect != SIM_SHORT || outcome->work_err == PYR_OK);
        is_good = is_good || report_failure(trial, "working", &fixture.error);
        is_good = is_good && check_reads(trial, &fixture);
    }
    if (is_good && !failure_is_legal(trial, &fixture)) {
        is_good =
            report_failure(trial, "shard failed for lack of a resource", &fixture.shard->failure);
    }
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_RANDOM, case_seed(trial->number));
    for (int kind = 0; kind < SIM_KIND_END; kind++) {
        outcome->counts[kind] = sim_count(fixture.sim, (enum sim_kind)kind);
    }
    outcome->allocations = io_testing_allocations(fixture.io) - before;
    outcome->faults = sim_fault_count(fixture.sim);
    shard_case_end(&fixture);
    if (fixture.allocations_live != 0) {
        is_good = report_failure(trial, "memory leak", &fixture.error);
    }
    is_good = is_good && check_reopened(trial, "after a crash", image, outcome->acked);
    sim_disk_destroy(image);
    image = sim_disk_crash(disk, SIM_CRASH_NONE, trial->number);
    is_good = is_good && check_reopened(trial, "after closing", image, outcome->acked);
    sim_disk_destroy(image);
    sim_disk_destroy(disk);
    return is_good;
}

static void tally_add(struct tally *tally, const struct outcome *outcome)
{
    tally->runs++;
    tally->refused += outcome->open_err != PYR_OK;
    tally->failed += outcome->work_err == PYR_ERR_FAILED;
    tally->full += outcome->work_err == PYR_ERR_DISK_FULL;
    tally->memory += err_is_shortage(outcome->work_err);
    tally->unseen += outcome->open_err == PYR_OK && outcome->work_err == PYR_OK;
}

static void tally_print(const char *text, const struct tally *tally)
{
    (void)printf("# %s: %" PRIu64 " runs: %" PRIu64 " refused to open, %" PRIu64 " failed, %" PRIu64
                 " full, %" PRIu64 " without memory, %" PRIu64 " unseen\n",
                 text, tally->runs, tally->refused, tally->failed, tally->full, tally->memory,
                 tally->unseen);
}

/* Create a used disk: one clean run, then a crash that leaves many records only in the WAL. */
static struct sim_disk *base_make(void)
{
    static struct shard_fixture fixture;
    struct outcome outcome = {0};
    struct sim_disk *disk = sim_disk_create();
    for (uint64_t part = 0; part < 2; part++) {
        assert_int_equal(shard_case_begin(&fixture, disk, 3 + part), PYR_OK);
        assert_true(work(&fixture, &outcome));
        assert_int_equal(outcome.work_err, PYR_OK);
        if (part == 0) {
            shard_case_end(&fixture);
        } else {
            shard_case_crash(&fixture);
        }
    }
    return disk;
}

/* For each n up to @count, run @trial with @fault injected into the n-th operation of @kind. */
static bool every_nth(struct trial *trial,
                      const struct sim_fault *fault,
                      enum sim_kind kind,
                      uint64_t count,
                      struct tally *tally)
{
    bool is_good = true;
    uint64_t step = 1 + count / (1 + case_scale(count));
    for (uint64_t nth = 1; nth <= count; nth += step) {
        struct outcome outcome;
        trial->fault = *fault;
        trial->fault.kind = kind;
        trial->fault.nth = trial->number = nth;
        is_good &= trial_run(trial, &outcome);
        tally_add(tally, &outcome);
    }
    return is_good;
}

/* Inject @fault into every operation of the kinds in the bitmask @kinds, one run per operation. */
static void every_operation(const char *text, const struct sim_fault *fault, uint32_t kinds)
{
    struct sim_disk *empty = sim_disk_create();
    struct sim_disk *base = base_make();
    struct tally tally = {0};
    bool is_good = true;
    for (int past = 0; past < 2; past++) {
        struct trial trial = {.base = past ? base : empty, .text = text};
        struct outcome plain;
        CHECK(trial_run(&trial, &plain));
        for (int kind = 0; kind < SIM_KIND_END; kind++) {
            uint64_t count = (kinds & (1U << kind)) ? plain.counts[kind] : 0;
            is_good &= every_nth(&trial, fault, (enum sim_kind)kind, count, &tally);
        }
    }
    tally_print(text, &tally);
    CHECK(is_good);
    sim_disk_destroy(base);
    sim_disk_destroy(empty);
}

#define ALL_KINDS ((1U << SIM_KIND_END) - 1)

TEST(failing, transient_eio_loses_nothing)
{
    every_operation("EIO once", &(struct sim_fault){.effect = SIM_FAIL, .error = EIO}, ALL_KINDS);
}

TEST(failing, permanent_eio_loses_nothing)
{
    every_operation("permanent EIO",
                    &(struct sim_fault){.effect = SIM_FAIL, .error = EIO, .times = UINT64_MAX},
                    ALL_KINDS);
}

TEST(failing, transient_enospc_loses_nothing)
{
    every_operation("ENOSPC thrice",
                    &(struct sim_fault){.effect = SIM_FAIL, .error = ENOSPC, .times = 3},
                    1U << SIM_WRITE | 1U << SIM_ALLOCATE | 1U << SIM_OPEN | 1U << SIM_RENAME |
                        1U << SIM_TRUNCATE | 1U << SIM_MAKE_DIR);
}

/* IO-11 */
TEST(failing, lack_of_descriptors_fails_no_shard)
{
    every_operation("EMFILE thrice",
                    &(struct sim_fault){.effect = SIM_FAIL, .error = EMFILE, .times = 3},
                    1U << SIM_OPEN | 1U << SIM_LIST | 1U << SIM_SYNC_DIR);
}

/* The shard must still close, and the WAL must have all that it could not write to segments. */
TEST(failing, lasting_lack_of_descriptors_loses_nothing)
{
    struct sim_disk *empty = sim_disk_create();
    struct trial trial = {.base = empty, .text = "permanent EMFILE"};
    struct outcome outcome;
    CHECK(trial_run(&trial, &outcome));

    trial.fault = (struct sim_fault){.kind = SIM_OPEN,
                                     .nth = outcome.counts[SIM_OPEN] * 9 / 10,
                                     .times = UINT64_MAX,
                                     .error = EMFILE};
    CHECK(trial_run(&trial, &outcome));

    CHECK(outcome.open_err == PYR_OK && outcome.faults > 1);
    sim_disk_destroy(empty);
}

/* The kernel may transfer fewer bytes than requested at any time, which is not an error. */
TEST(failing, short_transfers_have_no_effect)
{
    every_operation("short", &(struct sim_fault){.effect = SIM_SHORT, .times = 2},
                    1U << SIM_WRITE | 1U << SIM_READ);
}

/* An allocation failure must not cause a crash, a leak or data loss. */
TEST(failing, allocations_lose_nothing)
{
    struct sim_disk *empty = sim_disk_create();
    struct sim_disk *base = base_make();
    struct tally tally = {0};
    bool is_good = true;
    for (int past = 0; past < 2; past++) {
        struct trial trial = {.base = past ? base : empty, .text = "memory"};
        struct outcome plain;
        CHECK(trial_run(&trial, &plain));
        uint64_t step = 1 + plain.allocations / (1 + case_scale(plain.allocations));
        for (uint64_t nth = 1; nth <= plain.allocations; nth += step) {
            struct outcome outcome;
            trial.allocation = trial.number = nth;
            is_good &= trial_run(&trial, &outcome);
            tally_add(&tally, &outcome);
        }
    }
    tally_print("memory", &tally);
    CHECK(is_good);
    sim_disk_destroy(base);
    sim_disk_destroy(empty);
}
