/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests which WAL directories a store refuses, and with what advice: partition/datadir/wal_dir.c.
 */
#include <errno.h>
#include <stdio.h>

#include "base/strbuf.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/datadir/ballast.h"
#include "partition/datadir/wal_dir.h"
#include "partition/offline/offline.h"

static struct shard_fixture life;

static void life_init(struct sim_disk *disk)
{
    shard_case_init(&life, disk, 5);
    life.mask = 1;
    life.wal_path = "/wal";
}

/* Create a store with 10 records whose WAL is in /wal, and prepare its next start. */
static void begin(void)
{
    life_init(sim_disk_create());
    CHECK_INT(shard_case_open(&life), PYR_OK);
    shard_case_fill(&life, 0, 1);
    shard_case_crash(&life);
    life_init(life.disk);
}

static void expect_refusal(enum pyr_err err, const char *text)
{
    CHECK_INT(shard_case_open(&life), err);
    CHECK(strstr(life.error.message, text));
}

static enum pyr_err try_offline(void)
{
    struct offline offline;

    enum pyr_err err = offline_open_in(life.io, "/data", &offline, &life.error);
    CHECK(err != PYR_OK || offline.logs[0].offset_end == 10);
    offline_close(&offline);
    return err;
}

/* Check that the refusal has done no harm. */
static void end(void)
{
    shard_case_crash(&life);
    life_init(life.disk);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    CHECK_INT(life.logs[0]->offset_end, 10);
    shard_case_destroy(&life);
}

/* Replace both copies of the marker file in /wal with @text, to which a checksum is added. */
static void replace_marker(char *text)
{
    static const char *const paths[] = {"/wal/" WAL_DIR_MARKER_NAME,
                                        "/wal/" WAL_DIR_MARKER_NAME ".copy"};
    const struct bytes data = marker_add_checksum(text);

    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        CHECK(sim_disk_truncate(life.disk, paths[index], 0));
        CHECK(sim_disk_poke(life.disk, paths[index], 0, data));
    }
}

/* Nobody may be advised to give up a WAL that is only too new. */
TEST(wal_dir, of_a_newer_version_is_refused)
{
    char text[DIR_MARKER_BYTES_MAX] = "pyralog-waldir 2\n";
    begin();
    replace_marker(text);

    expect_refusal(PYR_ERR_VERSION, "newer version");

    CHECK(!strstr(life.error.message, "--accept-loss"));
    CHECK_INT(try_offline(), PYR_ERR_VERSION);
    shard_case_destroy(&life);
}

#define ID "00112233445566778899aabbccddeeff"

TEST(wal_dir, whose_marker_lacks_a_line_is_refused)
{
    static const char *const lines[] = {"pyralog-waldir 1\n", "storage " ID "\n", "wal-id " ID "\n",
                                        "wal-counter 2\n", "data-path-crc 0\n"};
    begin();

    for (size_t missing = 0; missing < COUNT_OF(lines); missing++) {
        char text[DIR_MARKER_BYTES_MAX];
        struct strbuf buffer = strbuf_of(text, sizeof text);
        for (size_t index = 0; index < COUNT_OF(lines); index++) {
            strbuf_format(&buffer, "%s", index == missing ? "" : lines[index]);
        }
        replace_marker(text);

        expect_refusal(PYR_ERR_FOREIGN, "is damaged");

        shard_case_end(&life);
        life_init(life.disk);
    }
    shard_case_destroy(&life);
}

/* The path becomes a line of the marker file. */
TEST(wal_dir, needs_a_short_absolute_path_on_one_line)
{
    static const char *const paths[] = {"wal", "/" ID ID ID ID ID ID ID ID, "/wal\nwal-id"};

    for (size_t row = 0; row < COUNT_OF(paths); row++) {
        life_init(sim_disk_create());
        life.wal_path = paths[row];
        expect_refusal(PYR_ERR_INVALID, "storage.wal.dir");
        shard_case_destroy(&life);
    }
}

/* A new node on a slow disk lowers its shard count before it has any WAL. */
TEST(wal_dir, is_not_yet_moved_if_only_the_shard_count_changes)
{
    const struct dir_options options = {.path = "/data", .shards = 2, .wal_path = "/wal"};
    life_init(sim_disk_create());
    CHECK_INT(io_loop_create(life.io, &(struct io_loop_options){.ops_max = 8}, &life.loop), 0);
    CHECK_INT(dir_open(life.loop, &options, &life.dir, nullptr), PYR_OK);

    CHECK_INT(dir_set_shards(&life.dir, 1, life.dir.wal_generation, nullptr), PYR_OK);

    CHECK(life.dir.is_moving_wal && !dir_has_wal_dir(&life.dir));
    dir_close(&life.dir);
    shard_case_destroy(&life);
}

TEST(wal_dir, without_the_files_of_a_shard_still_lets_the_checkpoint_be_read)
{
    struct offline offline;
    begin();
    CHECK_INT(shard_case_open(&life), PYR_OK);
    shard_case_end(&life);
    life_init(life.disk);
    CHECK_INT(io_rename(life.io, "/wal/2.0", "/aside"), 0);

    CHECK_INT(offline_open_in(life.io, "/data", &offline, nullptr), PYR_OK);

    CHECK_INT(offline.logs[0].offset_end, 10);
    offline_close(&offline);
    shard_case_destroy(&life);
}

/* FLD-7 */
TEST(wal_dir, that_the_store_has_left_is_refused)
{
    char storage_id[DIR_ID_DIGITS + 1];
    char text[DIR_MARKER_BYTES_MAX];
    begin();
    CHECK_INT(shard_case_open(&life), PYR_OK);
    dir_id_format(life.dir.storage_id, storage_id);
    (void)snprintf(text, sizeof text,
                   "pyralog-waldir 1\nstorage %s\nwal-id %s\nwal-counter %u\ndata-path-crc 0\n",
                   storage_id, storage_id, life.dir.wal_dir.counter);
    shard_case_end(&life);
    life_init(life.disk);
    replace_marker(text);

    expect_refusal(PYR_ERR_FOREIGN, "the WAL has been moved or replaced since");

    shard_case_destroy(&life);
}

/* A copy of a data directory shares the WAL directory with the original. */
TEST(wal_dir, in_use_is_refused)
{
    struct io_file *lock = nullptr;
    struct io_loop *loop = nullptr;
    begin();
    CHECK_INT(io_loop_create(life.io, &(struct io_loop_options){.ops_max = 8}, &loop), 0);
    CHECK_INT(marked_dir_lock(loop, "/wal", &lock, nullptr), PYR_OK);
    io_loop_destroy(loop);

    CHECK_INT(try_offline(), PYR_ERR_LOCKED);
    CHECK(strstr(life.error.message, "stop the original's node first"));
    expect_refusal(PYR_ERR_LOCKED, "/wal");

    io_close(life.io, lock);
    end();
}

TEST(wal_dir, on_a_read_only_device_can_only_be_read)
{
    const struct sim_fault read_only = {.kind = SIM_LOCK,
                                        .name = "/wal/" DIR_LOCK_NAME,
                                        .times = UINT64_MAX,
                                        .error = EROFS};
    begin();
    sim_fault_add(life.sim, &read_only);

    CHECK_INT(try_offline(), PYR_OK);
    expect_refusal(err_from_errno(EROFS), "copy the WAL directory to another one");

    end();
}

TEST(wal_dir, is_refused_by_an_embedded_store)
{
    begin();
    life.wal_path = nullptr;

    expect_refusal(PYR_ERR_UNSUPPORTED, "keeps its WAL in '/wal'");

    end();
}

TEST(wal_dir, is_not_moved_by_a_copy_of_the_data_directory)
{
    const struct dir_options options = {.path = "/copy", .wal_path = "/other"};
    begin();
    CHECK_INT(io_rename(life.io, "/data", "/copy"), 0);
    CHECK_INT(io_loop_create(life.io, &(struct io_loop_options){.ops_max = 8}, &life.loop), 0);

    CHECK_INT(dir_open(life.loop, &options, &life.dir, &life.error), PYR_ERR_FOREIGN);

    CHECK(strstr(life.error.message, "start once with storage.wal.dir=/wal"));
    CHECK_INT(io_rename(life.io, "/copy", "/data"), 0);
    end();
}

/* A copy-on-write file system needs space even to overwrite the marker file in place. */
TEST(wal_dir, start_releases_the_ballast_on_a_full_disk)
{
    struct sim_fault full = {.kind = SIM_WRITE, .name = DIR_MARKER_NAME, .error = ENOSPC};
    begin();
    CHECK_INT(shard_case_open(&life), PYR_OK);
    ballast_resize(&life.dir, BLOCK_BYTES);
    CHECK_INT(ballast_bytes(&life.dir), BLOCK_BYTES);

    for (full.times = 1; ballast_bytes(&life.dir) > 0; full.times++) {
        CHECK(full.times < 10);
        shard_case_end(&life);
        life_init(life.disk);
        sim_fault_add(life.sim, &full);
        CHECK_INT(shard_case_open(&life), PYR_OK);
    }

    end();
}

TEST(ballast, is_left_alone_if_it_cannot_be_opened_or_truncated)
{
    begin();
    CHECK_INT(shard_case_open(&life), PYR_OK);
    ballast_resize(&life.dir, BLOCK_BYTES);
    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_OPEN, .name = "ballast"});
    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_TRUNCATE, .name = "ballast"});

    ballast_resize(&life.dir, 0);
    ballast_resize(&life.dir, 0);

    CHECK_INT(ballast_bytes(&life.dir), BLOCK_BYTES);
    end();
}
