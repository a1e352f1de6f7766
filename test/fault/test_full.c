/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a full disk: appends fail with PYR_ERR_DISK_FULL, reads continue, no acknowledged record is
 * lost, and appends resume when space is freed.
 *
 * This file tries many amounts of free space on the simulated disk. test_full_real.c tries one on a
 * real file system.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/shard/internal.h"

enum {
    BLOCKS_MAX = 400,
    ROUNDS = 40,
    RESUME_TRIES = 50,
};

struct tally {
    uint64_t runs;
    uint64_t refused;
    uint64_t full;
    uint64_t fitted;
};

static bool check_logs(struct shard_fixture *fixture, const int64_t *acked)
{
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        if (fixture->logs[index]->offset_committed < acked[index] ||
            !shard_case_check(fixture, index, false)) {
            (void)printf("# log %zu: %s\n", index, fixture->error.message);
            return false;
        }
    }
    return true;
}

/* Append until the disk is full. Return the first error other than PYR_ERR_BUSY. */
static enum pyr_err fill(struct shard_fixture *fixture)
{
    enum pyr_err err = PYR_OK;
    for (uint64_t round = 0; round < ROUNDS && err == PYR_OK; round++) {
        err = shard_case_append(fixture, (size_t)(round % SHARD_CASE_LOGS), 1 + (size_t)round % 12);
        shard_case_tick(fixture);
    }
    return err;
}

/* Return whether every log accepts an append within five simulated seconds. */
static bool resumes(struct shard_fixture *fixture)
{
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        enum pyr_err err = PYR_ERR_DISK_FULL;
        for (int tries = 0; err == PYR_ERR_DISK_FULL && tries < RESUME_TRIES; tries++) {
            sim_advance(fixture->sim, 100000000);
            shard_case_tick(fixture);
            err = shard_case_append(fixture, index, 2);
        }
        if (err != PYR_OK) {
            (void)printf("# does not resume: %s\n", fixture->error.message);
            return false;
        }
    }
    return shard_case_settle(fixture) == PYR_OK;
}

/* Run with @blocks free blocks. The limit is set after opening if @is_late, otherwise before. */
static bool run(uint64_t blocks, bool is_late, struct tally *tally)
{
    static struct shard_fixture fixture;
    int64_t acked[SHARD_CASE_LOGS] = {0};
    struct sim_disk *disk = sim_disk_create();
    tally->runs++;
    shard_case_init(&fixture, disk, 7 + blocks);
    if (!is_late) {
        sim_disk_set_space(disk, blocks);
    }
    enum pyr_err err = shard_case_open(&fixture);
    bool is_good = err == PYR_OK || (!is_late && err == PYR_ERR_DISK_FULL);
    tally->refused += err != PYR_OK;
    if (err == PYR_OK) {
        sim_disk_set_space(disk, is_late ? blocks : UINT64_MAX);
        err = fill(&fixture);
        tally->full += err == PYR_ERR_DISK_FULL;
        tally->fitted += err == PYR_OK;
        is_good = err == PYR_OK || err == PYR_ERR_DISK_FULL;
        shard_case_save_acked(&fixture, acked);
        is_good = is_good && check_logs(&fixture, acked);
        sim_disk_set_space(disk, UINT64_MAX);
        is_good = is_good && resumes(&fixture) && check_logs(&fixture, acked);
        shard_case_save_acked(&fixture, acked);
    }
    if (!is_good) {
        (void)printf("# space for %" PRIu64 " blocks %s opening: error %d: %s\n", blocks,
                     is_late ? "after" : "before", (int)err, fixture.error.message);
    }
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_RANDOM, case_seed(blocks));
    shard_case_end(&fixture);
    sim_disk_destroy(disk);
    sim_disk_set_space(image, UINT64_MAX);
    bool is_back = shard_case_begin(&fixture, image, 8) == PYR_OK && check_logs(&fixture, acked);
    if (!is_back) {
        (void)printf("# after a crash, %" PRIu64 " blocks: %s\n", blocks, fixture.error.message);
    }
    shard_case_crash(&fixture);
    sim_disk_destroy(image);
    return is_good && is_back;
}

/* The store recovers from a full disk no matter when it fills up. */
TEST(full, disk_rejects_appends_then_recovers)
{
    struct tally tally = {0};
    bool is_good = true;
    for (uint64_t blocks = 0; blocks < BLOCKS_MAX; blocks += case_step()) {
        is_good &= run(blocks, true, &tally);
        is_good &= run(blocks, false, &tally);
    }
    (void)printf("# %" PRIu64 " runs: %" PRIu64 " refused to open, %" PRIu64 " full, %" PRIu64
                 " fitted\n",
                 tally.runs, tally.refused, tally.full, tally.fitted);
    CHECK(is_good);
    CHECK(tally.full > 0);
    CHECK(tally.refused > 0);
}

/* If only checkpoints hit ENOSPC, the WAL fills up. Appends must then fail rather than wait forever
 * for a free WAL file, and resume once a checkpoint succeeds. */
TEST(full, checkpoint_enospc_rejects_appends)
{
    static struct shard_fixture fixture;
    int64_t acked[SHARD_CASE_LOGS] = {0};
    struct sim_disk *disk = sim_disk_create();
    assert_int_equal(shard_case_begin(&fixture, disk, 7), PYR_OK);
    const struct sim_fault fault = {.kind = SIM_WRITE,
                                    .name = "0/checkpoint",
                                    .times = UINT64_MAX,
                                    .effect = SIM_FAIL,
                                    .error = ENOSPC};
    sim_fault_add(fixture.sim, &fault);

    enum pyr_err err = PYR_OK;
    for (int tries = 0; tries < 10 && err == PYR_OK; tries++) {
        err = fill(&fixture);
    }

    assert_int_equal(err, PYR_ERR_DISK_FULL);
    shard_case_save_acked(&fixture, acked);
    CHECK(check_logs(&fixture, acked));
    sim_faults_clear(fixture.sim);
    CHECK(resumes(&fixture));
    CHECK(check_logs(&fixture, acked));
    shard_case_destroy(&fixture);
}
