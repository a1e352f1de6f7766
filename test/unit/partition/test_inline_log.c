/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests when an inline log gets its directory, and that a lost directory is noticed.
 * test/fault/test_crash_log.c covers crashes.
 */
#include <errno.h>

#include "base/time_units.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/log/internal.h"
#include "record/control.h"
#include "sim/io/sweep.h"

#define NAME "replica-0"
#define PATH "/data/" NAME

enum { TURNS = 200, EPOCH = 1025, ASSIGNMENT = 3 };

static struct shard_fixture life;
static struct partition *replica;
static struct partition_options options;

static enum pyr_err life_open(struct sim_disk *disk, uint32_t shards)
{
    shard_case_init(&life, disk, 5);
    life.mask = 0;
    life.inline_from = 1;
    life.shards_wanted = shards;
    enum pyr_err err = shard_case_open(&life);
    struct shard *shard = life.shards[dir_shard_of(NAME, shards)];
    return err == PYR_OK ? shard_partition_open(shard, NAME, &options, &replica, nullptr) : err;
}

static void run(void)
{
    shard_case_run(&life, TURNS);
}

/* Append and commit a batch of one small record. */
static void append(void)
{
    struct bytes_mut space;
    int64_t offset = 0;
    CHECK_INT(partition_reserve(replica, 1024, &space, nullptr), PYR_OK);
    size_t bytes = shard_case_build(&life, 0, replica->offset_end, 1, space);
    CHECK_INT(partition_append(replica, bytes, 0, &offset, nullptr), PYR_OK);
    CHECK_INT(partition_commit_to(replica, replica->offset_end, nullptr), PYR_OK);
}

static bool has_dir(void)
{
    struct io_stat stat;
    return io_stat(life.io, PATH, &stat) != ENOENT;
}

/* Create an inline log with one record. */
static struct sim_disk *begin(uint64_t segment_age_ms)
{
    struct sim_disk *disk = sim_disk_create();
    options = (struct partition_options){.is_cached = true,
                                         .is_replicated = true,
                                         .id = {.value = {7, 7}},
                                         .assignment_epoch = ASSIGNMENT,
                                         .segment_age_ms = segment_age_ms};
    CHECK_INT(life_open(disk, 1), PYR_OK);
    CHECK_INT(partition_promise(replica, EPOCH, nullptr), PYR_OK);
    append();
    run();
    CHECK(!has_dir());
    return disk;
}

static void end(struct sim_disk *disk)
{
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}

/* The state comes first from the WAL, then from a checkpoint, and then from another shard's. */
TEST(inline_log, survives_restarts_and_resharding)
{
    struct sim_disk *disk = begin(0);
    shard_case_crash(&life);
    for (uint32_t round = 0; round < 3; round++) {
        CHECK_INT(life_open(disk, round < 2 ? 1 : 3), PYR_OK);
        CHECK(replica->is_inline && !has_dir());
        CHECK_INT(replica->offset_committed, 1);
        CHECK_INT(replica->epoch, EPOCH);
        CHECK_INT(replica->assignment_epoch, ASSIGNMENT);
        shard_case_end(&life);
    }
    sim_disk_destroy(disk);
}

TEST(inline_log, ends_when_it_outgrows_a_block)
{
    struct sim_disk *disk = begin(0);
    sim_disk_set_space(disk, 0);
    while (replica->cached.bytes <= BLOCK_BYTES) {
        append();
    }
    run();
    CHECK(replica->is_inline);
    CHECK_INT(shard_space(life.shard, nullptr), PYR_ERR_DISK_FULL);

    sim_disk_set_space(disk, UINT64_MAX);
    CHECK_INT(shard_health(life.shard, nullptr), PYR_OK);
    for (int turn = 0; turn < 100 * TURNS && replica->offset_written == 0; turn++) {
        shard_case_tick(&life);
    }
    CHECK_INT(replica->offset_written, replica->offset_end);
    CHECK_INT(shard_space(life.shard, nullptr), PYR_OK);
    end(disk);
}

TEST(inline_log, ends_when_the_cache_is_short)
{
    struct sim_disk *disk = begin(0);
    shard_flush_request(life.shard);
    run();
    CHECK_INT(replica->offset_written, 1);
    end(disk);
}

/* Retention removes only segments that have rolled. */
TEST(inline_log, ends_at_the_segment_age)
{
    struct sim_disk *disk = begin(100000);
    uint64_t start_ns = io_now_mono_ns(life.io);
    while (!has_dir() && io_now_mono_ns(life.io) < start_ns + 200 * NS_PER_S) {
        io_loop_wait(life.loop, start_ns + 200 * NS_PER_S);
        shard_case_tick(&life);
    }
    uint64_t seconds = (io_now_mono_ns(life.io) - start_ns) / NS_PER_S;
    CHECK(seconds >= 95 && seconds <= 105);
    end(disk);
}

TEST(inline_log, uses_a_directory_that_is_newer_than_the_checkpoint)
{
    struct sim_disk *disk = begin(0);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    CHECK_INT(partition_require_dir(replica, nullptr), PYR_ERR_BUSY);
    run();
    shard_case_crash(&life);

    CHECK_INT(life_open(disk, 1), PYR_OK);

    CHECK(!replica->is_inline);
    end(disk);
}

/* A log cannot be inline beside a directory of its name, which the next startup would open. */
TEST(inline_log, is_not_created_if_its_directory_exists)
{
    struct sim_disk *disk = begin(0);
    struct partition *other = nullptr;
    options.id.value[0]++;
    CHECK_INT(disk_make(disk, "/data/other-0", true, &(uint32_t){0}), 0);

    enum pyr_err err = shard_partition_open(life.shard, "other-0", &options, &other, &life.error);

    CHECK_INT(err, PYR_OK);
    CHECK(!other->is_inline);
    end(disk);
}

/* An attempt can fail after it has created the directory, for example for lack of memory. */
TEST(inline_log, uses_the_directory_of_an_earlier_attempt)
{
    struct sim_disk *disk = begin(0);
    CHECK_INT(inline_create_dir(replica, nullptr), PYR_OK);

    shard_flush_request(life.shard);
    run();

    CHECK(!replica->is_inline);
    CHECK_INT(replica->offset_written, 1);
    end(disk);
}

TEST(inline_log, gets_its_directory_after_any_shortage)
{
    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct sim_disk *disk = begin(0);
        CHECK_INT(inline_create_dir(replica, nullptr), PYR_OK);
        inline_request_dir(replica);

        sim_sweep_arm(&sweep, life.sim);
        shard_inline_step(life.shard);
        (void)shard_case_idle(&life, 1);
        sim_sweep_disarm(&sweep, life.sim);
        (void)shard_case_idle(&life, 3);

        CHECK(!replica->is_inline);
        CHECK_INT(shard_health(life.shard, nullptr), PYR_OK);
        end(disk);
    }
}

/* The deletion creates the directory itself. */
TEST(inline_log, requests_no_directory_while_it_is_being_deleted)
{
    struct sim_disk *disk = begin(0);
    replica->is_deleting = true;

    inline_request_dir(replica);

    CHECK(!replica->wants_dir);
    replica->is_deleting = false;
    end(disk);
}

/* Append an internal entry that records no time, as the start of an epoch does. */
static void follow_token(void)
{
    uint8_t data[CONTROL_BATCH_BYTES_MAX];
    const struct bytes_mut batch = control_build((struct bytes_mut){data, sizeof data},
                                                 &(struct control){.type = CONTROL_TOKEN}, 0);

    batch_set_offset_and_epoch(batch, replica->offset_end, EPOCH);
    CHECK_INT(partition_append_follower(replica, (struct bytes){data, batch.count}, 0, &(size_t){0},
                                        nullptr),
              PYR_OK);
}

TEST(inline_log, counts_its_age_from_the_first_time_before_its_records)
{
    /* The recorded time, the end, and the number of records. Many go to another cache chunk. */
    static const int64_t rows[][3] = {{5000, 5100, 1},
                                      {0, 100, 1},
                                      {0, 100, 15},
                                      {INT64_MAX - 1, 0, 1}};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        static uint8_t data[4 * BLOCK_BYTES];
        shard_case_open_logs(&life, sim_disk_create(), 5, 0);
        life.shard->options.inline_from = 1;
        replica = shard_case_open_replica(&life);
        replica->options.segment_age_ms = 100;
        CHECK_INT(partition_promise(replica, EPOCH, nullptr), PYR_OK);
        follow_token();
        if (rows[row][0] > 0) {
            shard_case_follow_clock(replica, EPOCH, rows[row][0]);
        }
        const size_t bytes = shard_case_build(&life, 0, 0, (size_t)rows[row][2],
                                              (struct bytes_mut){data, sizeof data});
        batch_set_offset_and_epoch((struct bytes_mut){data, bytes}, replica->offset_end, EPOCH);
        CHECK_INT(partition_append_follower(replica, (struct bytes){data, bytes}, 0, &(size_t){0},
                                            nullptr),
                  PYR_OK);

        CHECK_INT(inline_end_ms(replica), rows[row][1]);

        replica->options.segment_bytes = BLOCK_BYTES - 1;
        CHECK_INT(inline_end_ms(replica), 0);
        end(life.disk);
    }
}

TEST(inline_log, does_not_use_the_directory_of_another_log)
{
    const struct segment_metadata other = {.log = {{1}}, .topic = {{1}}};
    struct sim_disk *disk = begin(0);
    CHECK_INT(segment_log_create(life.io, PATH, &other, nullptr), PYR_OK);

    shard_flush_request(life.shard);
    run();

    CHECK(replica->is_inline);
    CHECK_INT(shard_health(life.shard, &life.error), PYR_ERR_FAILED);
    CHECK(strstr(life.error.message, "cannot create log '" NAME "'"));
    end(disk);
}

/* INL-1. The directory is lost after a checkpoint, or after a reset that only the WAL records. */
TEST(inline_log, is_not_confused_with_a_lost_directory)
{
    for (int round = 0; round < 2; round++) {
        struct sim_disk *disk = begin(0);
        const struct partition_reset_point head = {.offset = 9, .epoch = EPOCH};
        CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
        CHECK_INT(partition_reset(replica, &head, nullptr), PYR_ERR_BUSY);
        run();
        if (round == 0) {
            CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
        } else {
            CHECK_INT(partition_reset(replica, &head, nullptr), PYR_OK);
            life.shard->checkpoint.is_requested = false;
            run();
        }
        CHECK_INT(io_rename(life.io, PATH, "/lost"), 0);
        shard_case_crash(&life);

        CHECK_INT(life_open(disk, 1), PYR_OK);
        CHECK(!replica->is_inline && replica->has_lost_dir);
        CHECK_INT(replica->offset_end, round == 0 ? 1 : head.offset);
        end(disk);
    }
}

/* INL-1. A log that was never inline loses its directory before any checkpoint lists it. */
TEST(inline_log, stands_in_for_a_new_log_that_has_lost_its_directory)
{
    struct sim_disk *disk = sim_disk_create();
    options = (struct partition_options){.is_cached = true,
                                         .is_replicated = true,
                                         .id = {.value = {7, 7}},
                                         .assignment_epoch = ASSIGNMENT};
    shard_case_init(&life, disk, 5);
    life.mask = 0;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    CHECK_INT(shard_partition_open(life.shard, NAME, &options, &replica, nullptr), PYR_OK);
    CHECK_INT(partition_promise(replica, EPOCH, nullptr), PYR_OK);
    for (int count = 0; count < 100; count++) { /* More than an inline log holds. */
        append();
    }
    run();
    int64_t offset_end = replica->offset_end;
    CHECK_INT(life.shard->checkpoint.count, 0);
    CHECK_INT(io_rename(life.io, PATH, "/lost"), 0);
    shard_case_crash(&life);

    CHECK_INT(life_open(disk, 1), PYR_OK);
    run();

    CHECK(has_dir());
    CHECK_INT(replica->offset_end, offset_end);
    CHECK_INT(replica->epoch, EPOCH);
    CHECK_INT(replica->assignment_epoch, ASSIGNMENT);
    end(disk);
}
