/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests changing the shard count of a data directory: partition/reshard.c. Crashes and I/O errors
 * are covered by fault/test_reshard.c.
 */
#include "base/limits.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/reshard.h"
#include "partition/shard/internal.h"

static enum pyr_err try_open_store(struct shard_fixture *life,
                                   struct sim_disk *disk,
                                   uint32_t shards)
{
    shard_case_init(life, disk, 3);
    life->shards_wanted = shards;
    return shard_case_open(life);
}

static void open_store(struct shard_fixture *life, struct sim_disk *disk, uint32_t shards)
{
    enum pyr_err err = try_open_store(life, disk, shards);
    if (err != PYR_OK) {
        (void)print_message("# %s\n", life->error.message);
    }
    assert_int_equal(err, PYR_OK);
}

static void append_to_all(struct shard_fixture *life, size_t count)
{
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        CHECK_INT(shard_case_append(life, index, count), PYR_OK);
    }
    CHECK_INT(shard_case_settle(life), PYR_OK);
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        while (life->logs[index]->offset_committed < life->logs[index]->offset_end) {
            shard_case_tick(life);
        }
    }
}

/* Return a disk after a power failure, with records of all logs in the WALs of @shards shards. */
static struct sim_disk *disk_with(uint32_t shards)
{
    static struct shard_fixture life;
    struct sim_disk *disk = sim_disk_create();
    open_store(&life, disk, shards);
    append_to_all(&life, 20);
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_ALL, 0);
    shard_case_crash(&life);
    sim_disk_destroy(disk);
    return image;
}

TEST(reshard_run, keeps_every_record_from_1_to_3_to_2)
{
    static const uint32_t numbers[] = {3, 2, 1};
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(1);
    int64_t end = 20;

    for (size_t at = 0; at < sizeof numbers / sizeof *numbers; at++) {
        open_store(&life, disk, numbers[at]);
        CHECK_INT(life.dir.shards, numbers[at]);
        CHECK_INT(life.dir.wal_generation, 2 + at);
        append_to_all(&life, 5);
        end += 5;
        for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
            CHECK(shard_case_check(&life, index, false));
            CHECK_INT(life.logs[index]->offset_committed, end);
        }
        shard_case_end(&life);
    }

    sim_disk_destroy(disk);
}

/* Requesting 0 shards keeps the stored count. */
TEST(reshard_run, keeps_the_stored_shard_count)
{
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(3);

    open_store(&life, disk, 0);

    CHECK_INT(life.dir.shards, 3);
    CHECK_INT(life.dir.wal_generation, 1);
    shard_case_destroy(&life);
}

/* RSH-3: each log is in exactly the shard that its name maps to. */
TEST(reshard_run, spreads_the_logs_by_their_names)
{
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(1);

    open_store(&life, disk, 3);

    uint32_t logs = 0;
    for (uint32_t index = 0; index < 3; index++) {
        const struct partition *at = life.shards[index]->partitions;
        for (; at; at = at->next, logs++) {
            CHECK_INT(dir_shard_of(at->name, 3), index);
        }
        CHECK(life.shards[index]->partition_count < SHARD_CASE_LOGS);
    }
    CHECK_INT(logs, SHARD_CASE_LOGS);
    shard_case_destroy(&life);
}

/* The recovery statistics of the old shards must survive their closing. */
TEST(reshard_run, reports_what_the_old_shards_replayed)
{
    static struct shard_fixture plain;
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(1);
    struct sim_disk *copy = sim_disk_copy(disk);
    open_store(&plain, copy, 0);
    shard_case_crash(&plain);

    open_store(&life, disk, 3);

    CHECK(!life.report.was_clean);
    CHECK(plain.report.batches > 0);
    CHECK_INT(life.report.batches, plain.report.batches);
    CHECK_INT(life.report.records, plain.report.records);
    CHECK_INT(life.report.partitions, SHARD_CASE_LOGS);
    shard_case_end(&life);
    sim_disk_destroy(copy);
    sim_disk_destroy(disk);
}

TEST(reshard_run, refuses_more_shards_than_the_limit_and_changes_nothing)
{
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(1);

    enum pyr_err err = try_open_store(&life, disk, DIR_SHARDS_MAX + 1);

    CHECK_INT(err, PYR_ERR_INVALID);
    CHECK(strstr(life.error.message, "above 1024") != nullptr);
    shard_case_crash(&life);
    open_store(&life, disk, 0);
    CHECK_INT(life.dir.shards, 1);
    CHECK_INT(life.dir.wal_generation, 1);
    shard_case_destroy(&life);
}

TEST(reshard_run, keeps_the_old_count_on_a_full_disk)
{
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(1);
    open_store(&life, disk, 0); /* Flushes everything to segments. */
    shard_case_end(&life);
    sim_disk_set_space(disk, 40);

    enum pyr_err err = try_open_store(&life, disk, 4);

    CHECK_INT(err, PYR_ERR_DISK_FULL);
    shard_case_crash(&life);
    open_store(&life, disk, 0);
    CHECK_INT(life.dir.shards, 1);
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        CHECK(shard_case_check(&life, index, false));
        CHECK_INT(life.logs[index]->offset_committed, 20);
    }
    shard_case_destroy(&life);
}

static void file_put(struct shard_fixture *life, const char *path)
{
    struct io_file *file = nullptr;
    CHECK_INT(io_open(life->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file), 0);
    io_close(life->io, file);
}

static bool is_there(struct shard_fixture *life, const char *path)
{
    struct io_stat stat;
    return io_stat(life->io, path, &stat) == 0;
}

/* An interrupted first open leaves WALs but no logs, so the count can simply be set. */
TEST(reshard_run, sets_the_count_of_an_unfinished_store)
{
    static struct shard_fixture life;
    struct sim_disk *disk = sim_disk_create();
    shard_case_init(&life, disk, 3);
    CHECK_INT(io_loop_create(life.io, &(struct io_loop_options){.ops_max = 8}, &life.loop), 0);
    const struct dir_options options = {.path = "/data"};
    const struct shard_options shard_options = {.dir = &life.dir,
                                                .cache_bytes_max = CACHE_BYTES_MIN,
                                                .wal_file_bytes = 65536};
    CHECK_INT(dir_open(life.loop, &options, &life.dir, &life.error), PYR_OK);
    CHECK_INT(shard_open(life.loop, &shard_options, &life.shards[0], &life.report, &life.error),
              PYR_OK);
    shard_case_crash(&life);

    open_store(&life, disk, 3);

    CHECK_INT(life.dir.shards, 3);
    CHECK(!is_there(&life, "/data/wal/1.0"));
    CHECK(!is_there(&life, "/data/quarantine"));
    append_to_all(&life, 5);
    shard_case_end(&life);
    open_store(&life, disk, 0);
    CHECK_INT(life.dir.shards, 3);
    CHECK_INT(life.logs[0]->offset_committed, 5);
    shard_case_destroy(&life);
}

/* RSH-2: a file that a repair left in a WAL directory may be the only copy of its data. */
TEST(reshard_remove_old_wals, removes_only_wal_files)
{
    static const char *const foreign[] = {
        "/data/wal/x.0", "/data/wal/1.x",
        "/data/wal/1.0000000000000000000000000000000000000000000000000000000000000000"};
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(2);
    open_store(&life, disk, 0);
    file_put(&life, "/data/wal/1.1/00000000.wal.damaged");
    file_put(&life, "/data/wal/notes");
    CHECK_INT(io_create_dir(life.io, "/data/wal/0.0"), 0);
    file_put(&life, "/data/wal/0.0/00000009.new");
    file_put(&life, "/data/wal/1.0/notes");
    file_put(&life, "/data/wal/1.0/notes.new");
    file_put(&life, "/data/wal/1.1/other");
    for (size_t index = 0; index < COUNT_OF(foreign); index++) {
        CHECK_INT(io_create_dir(life.io, foreign[index]), 0);
    }
    shard_case_end(&life);

    open_store(&life, disk, 3);

    CHECK(!is_there(&life, "/data/wal/1.0"));
    CHECK(!is_there(&life, "/data/wal/1.1/00000000.wal"));
    CHECK(!is_there(&life, "/data/wal/1.1/checkpoint"));
    CHECK(is_there(&life, "/data/wal/1.1/00000000.wal.damaged"));
    CHECK(is_there(&life, "/data/wal/notes"));
    CHECK(!is_there(&life, "/data/wal/0.0"));
    CHECK(is_there(&life, "/data/wal/1.1/other"));
    for (size_t index = 0; index < COUNT_OF(foreign); index++) {
        CHECK(is_there(&life, foreign[index]));
    }
    CHECK(is_there(&life, "/data/wal/2.0/checkpoint"));
    shard_case_destroy(&life);
}

/* Leftovers of an earlier attempt must not be mistaken for the new generation. */
TEST(reshard_run, picks_an_unused_wal_generation)
{
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(1);
    open_store(&life, disk, 0);
    CHECK_INT(io_create_dir(life.io, "/data/wal/7.0"), 0);
    file_put(&life, "/data/wal/7.0/kept");
    shard_case_end(&life);

    open_store(&life, disk, 2);

    CHECK_INT(life.dir.wal_generation, 8);
    CHECK(is_there(&life, "/data/wal/7.0/kept"));
    shard_case_destroy(&life);
}

TEST(reshard_run, does_not_wrap_the_wal_generation)
{
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(1);
    open_store(&life, disk, 0);
    CHECK_INT(io_create_dir(life.io, "/data/wal/4294967295.0"), 0);
    file_put(&life, "/data/wal/4294967295.0/kept");
    shard_case_end(&life);

    CHECK_INT(try_open_store(&life, disk, 2), PYR_ERR_INVALID);

    CHECK(strstr(life.error.message, "the highest WAL number is in use"));
    CHECK_INT(life.dir.shards, 1);
    shard_case_destroy(&life);
}

TEST(reshard_run, keeps_the_size_of_the_wal_files_unless_it_is_set)
{
    static struct shard_fixture life;
    struct wal_usage usage;
    struct sim_disk *disk = disk_with(1);
    shard_case_init(&life, disk, 3);
    CHECK_INT(io_loop_create(life.io, &(struct io_loop_options){.ops_max = 64}, &life.loop), 0);
    CHECK_INT(dir_open(life.loop, &(struct dir_options){.path = "/data"}, &life.dir, nullptr),
              PYR_OK);
    const struct shard_options options = {.dir = &life.dir, .cache_bytes_max = CACHE_BYTES_MIN};

    CHECK_INT(reshard_run(life.loop, &options, DIR_SHARDS_MAX + 1, &life.report, nullptr),
              PYR_ERR_INVALID);
    CHECK_INT(reshard_run(life.loop, &options, 2, &life.report, nullptr), PYR_OK);

    shard_case_end(&life);
    open_store(&life, disk, 0);
    wal_usage(life.shards[1]->wal, &usage);
    CHECK_INT(usage.file_bytes, 64 * KIB);
    shard_case_destroy(&life);
}

/* RSH-3: a hand-edited marker file is detected before a log gets a second WAL. */
TEST(recovery_run, refuses_an_entry_of_another_shard)
{
    static struct shard_fixture life;
    struct sim_disk *disk = disk_with(1);
    open_store(&life, disk, 0);
    shard_case_end(&life);
    shard_case_init(&life, disk, 3);
    CHECK_INT(io_loop_create(life.io, &(struct io_loop_options){.ops_max = 8}, &life.loop), 0);
    const struct dir_options options = {.path = "/data"};
    CHECK_INT(dir_open(life.loop, &options, &life.dir, &life.error), PYR_OK);
    CHECK_INT(dir_set_shards(&life.dir, 3, 2, &life.error), PYR_OK);
    CHECK_INT(io_rename(life.io, "/data/wal/1.0", "/data/wal/2.0"), 0);
    shard_case_end(&life);

    enum pyr_err err = try_open_store(&life, disk, 0);

    CHECK_INT(err, PYR_ERR_CORRUPT);
    CHECK(strstr(life.error.message, "the checkpoint of shard 0 names log") != nullptr);
    shard_case_crash(&life);
    sim_disk_destroy(disk);
}

/* The last write is the one that stops the new WAL, after its checkpoint has succeeded. */
TEST(reshard_run, keeps_the_old_shards_if_any_write_of_a_new_wal_fails)
{
    static struct shard_fixture life;
    shard_case_open_logs(&life, sim_disk_create(), 3, 0);
    shard_case_end(&life);

    for (uint64_t nth = 1; life.dir.shards == 1; nth++) {
        shard_case_init(&life, life.disk, 3);
        life.mask = 0;
        life.shards_wanted = 2;
        sim_fault_add(life.sim,
                      &(struct sim_fault){SIM_WRITE, "wal/2.1/", .nth = nth, .times = UINT64_MAX});
        enum pyr_err err = shard_case_open(&life);
        CHECK(err != PYR_OK || life.dir.shards == 2);
        shard_case_crash(&life);
    }
    sim_disk_destroy(life.disk);
}
