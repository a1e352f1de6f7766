/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests for the virtual disk: crash images and injected faults. Every crash test relies on this
 * disk being at least as harsh as a real one.
 */
#include <errno.h>

#include "base/limits.h"
#include "io/full_io.h"
#include "io/io.h"
#include "lib/case.h"
#include "sim/io/io.h"

#define RW (IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE)

enum { SEEDS = 200 };

/* -- Helpers -- */

struct fixture {
    struct sim_disk *disk;
    struct sim *sim;
    struct io *io;
    struct io_file *file;
};

/* Create a disk with a fully durable file "/a" of two blocks of 'o'. */
static struct fixture fixture_create(void)
{
    struct fixture fixture = {.disk = sim_disk_create()};
    fixture.sim = sim_create(&(struct sim_options){.disk = fixture.disk, .seed = 1});
    fixture.io = sim_io(fixture.sim);
    static uint8_t data[2 * BLOCK_BYTES];
    memset(data, 'o', sizeof data);
    CHECK_INT(io_open(fixture.io, "/a", RW, &fixture.file), 0);
    CHECK_INT(io_sync_dir(fixture.io, "/"), 0);
    CHECK_INT(io_write_whole(fixture.io, fixture.file, (struct bytes){data, sizeof data}, 0, true),
              0);
    CHECK(!sim_disk_is_dirty(fixture.disk, "/a"));
    return fixture;
}

static void fixture_destroy(struct fixture *fixture)
{
    io_close(fixture->io, fixture->file);
    sim_destroy(fixture->sim);
    sim_disk_destroy(fixture->disk);
}

static void fill(struct fixture *fixture, char byte, int64_t position, size_t count, bool durable)
{
    static uint8_t data[2 * BLOCK_BYTES];
    memset(data, byte, count);
    CHECK_INT(
        io_write_whole(fixture->io, fixture->file, (struct bytes){data, count}, position, durable),
        0);
}

/* Read all of @path on @disk. Return its length, or -1 if it does not exist. */
static int64_t slurp(struct sim_disk *disk, const char *path, uint8_t *data, size_t space)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct io_file *file = nullptr;
    size_t count = 0;
    if (io_open(sim_io(sim), path, IO_OPEN_READ, &file) != 0) {
        sim_destroy(sim);
        return -1;
    }
    CHECK_INT(io_read_whole(sim_io(sim), file, (struct bytes_mut){data, space}, 0, &count), 0);
    io_close(sim_io(sim), file);
    sim_destroy(sim);
    return (int64_t)count;
}

static size_t count_bytes_equal(const uint8_t *data, size_t count, uint8_t byte)
{
    size_t found = 0;
    for (size_t index = 0; index < count; index++) {
        found += data[index] == byte;
    }
    return found;
}

/* -- Crashes: file data -- */

TEST(sim_crash, never_loses_a_durable_write)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[2 * BLOCK_BYTES];
    fill(&fixture, 'u', BLOCK_BYTES, BLOCK_BYTES, false);
    fill(&fixture, 'd', 0, BLOCK_BYTES, true);
    fill(&fixture, 'e', BLOCK_BYTES, SECTOR_BYTES, true);

    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_RANDOM, seed);
        CHECK_INT(slurp(image, "/a", data, sizeof data), 2 * BLOCK_BYTES);
        CHECK_INT(count_bytes_equal(data, BLOCK_BYTES, 'd'), BLOCK_BYTES);
        CHECK_INT(count_bytes_equal(data + BLOCK_BYTES, SECTOR_BYTES, 'e'), SECTOR_BYTES);
        sim_disk_destroy(image);
    }
    fixture_destroy(&fixture);
}

TEST(sim_crash, tears_an_unflushed_write_at_sectors_and_sometimes_leaves_garbage)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[2 * BLOCK_BYTES];
    int whole = 0;
    int none = 0;
    int torn = 0;
    int garbage = 0;
    fill(&fixture, 'n', 0, BLOCK_BYTES, false);

    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_RANDOM, seed);
        CHECK_INT(slurp(image, "/a", data, sizeof data), 2 * BLOCK_BYTES);
        CHECK_INT(count_bytes_equal(data + BLOCK_BYTES, BLOCK_BYTES, 'o'), BLOCK_BYTES);
        size_t new = 0;
        size_t old = 0;
        for (size_t at = 0; at < BLOCK_BYTES; at += SECTOR_BYTES) {
            new += count_bytes_equal(data + at, SECTOR_BYTES, 'n') == SECTOR_BYTES;
            old += count_bytes_equal(data + at, SECTOR_BYTES, 'o') == SECTOR_BYTES;
        }
        whole += new == 8;
        none += old == 8;
        torn += new > 0 && old > 0;
        garbage += new + old < 8;
        sim_disk_destroy(image);
    }

    CHECK(whole > 0 && none > 0 && torn > 0 && garbage > 0);
    fixture_destroy(&fixture);
}

TEST(sim_crash, keeps_what_a_sync_covered)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[3 * BLOCK_BYTES];
    fill(&fixture, 's', BLOCK_BYTES, (size_t)2 * BLOCK_BYTES, false);
    CHECK_INT(io_sync(fixture.io, fixture.file), 0);
    fill(&fixture, 'u', 0, 100, false);

    struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_NONE, 1);

    CHECK_INT(slurp(image, "/a", data, sizeof data), 3 * BLOCK_BYTES);
    CHECK_INT(count_bytes_equal(data, BLOCK_BYTES, 'o'), BLOCK_BYTES);
    CHECK_INT(count_bytes_equal(data + BLOCK_BYTES, (size_t)2 * BLOCK_BYTES, 's'),
              (size_t)2 * BLOCK_BYTES);
    sim_disk_destroy(image);
    fixture_destroy(&fixture);
}

/* IO-4: after a failed sync, reads still see the data and the next sync succeeds, but a crash loses
 * it. This is why a failed sync is fatal. */
TEST(sim_fault, failed_sync_loses_data_and_the_next_one_lies)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[2 * BLOCK_BYTES];
    fill(&fixture, 'n', 0, BLOCK_BYTES, false);
    sim_fault_add(fixture.sim, &(struct sim_fault){.kind = SIM_SYNC});

    CHECK_INT(io_sync(fixture.io, fixture.file), EIO);
    CHECK_INT(io_sync(fixture.io, fixture.file), 0);

    size_t count = 0;
    CHECK_INT(io_read_whole(fixture.io, fixture.file, (struct bytes_mut){data, 1}, 0, &count), 0);
    CHECK_INT(data[0], 'n');
    struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_ALL, 1);
    CHECK_INT(slurp(image, "/a", data, sizeof data), 2 * BLOCK_BYTES);
    CHECK_INT(count_bytes_equal(data, BLOCK_BYTES, 'o'), BLOCK_BYTES);
    sim_disk_destroy(image);
    fixture_destroy(&fixture);
}

/* A file's length and its data reach the disk independently. */
TEST(sim_crash, may_lose_an_unsynced_length)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[4 * BLOCK_BYTES];
    bool was_short = false;
    bool was_long = false;
    bool had_zeros = false;
    fill(&fixture, 'x', (int64_t)2 * BLOCK_BYTES, BLOCK_BYTES, false);

    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_RANDOM, seed);
        int64_t bytes = slurp(image, "/a", data, sizeof data);
        CHECK(bytes == (int64_t)2 * BLOCK_BYTES || bytes == (int64_t)3 * BLOCK_BYTES);
        was_short = was_short || bytes == (int64_t)2 * BLOCK_BYTES;
        was_long = was_long || bytes == (int64_t)3 * BLOCK_BYTES;
        had_zeros = had_zeros || (bytes == (int64_t)3 * BLOCK_BYTES &&
                                  count_bytes_equal(data + (size_t)2 * BLOCK_BYTES, BLOCK_BYTES,
                                                    0) == BLOCK_BYTES);
        sim_disk_destroy(image);
    }

    CHECK(was_short && was_long && had_zeros);
    fixture_destroy(&fixture);
}

/* A durable write that extends the file also makes the new length durable. */
TEST(sim_crash, keeps_the_length_of_a_durable_write)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[4 * BLOCK_BYTES];
    fill(&fixture, 'u', (int64_t)2 * BLOCK_BYTES, 10, false);
    fill(&fixture, 'd', (int64_t)3 * BLOCK_BYTES, 10, true);

    struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_NONE, 1);

    CHECK_INT(slurp(image, "/a", data, sizeof data), 3 * BLOCK_BYTES + 10);
    CHECK_INT(count_bytes_equal(data + (size_t)3 * BLOCK_BYTES, 10, 'd'), 10);
    CHECK_INT(count_bytes_equal(data + (size_t)2 * BLOCK_BYTES, BLOCK_BYTES, 0), BLOCK_BYTES);
    sim_disk_destroy(image);
    fixture_destroy(&fixture);
}

/* -- Crashes: directory entries -- */

/* Syncing the file alone does not make its name durable. */
TEST(sim_crash, may_lose_a_new_name_until_its_directory_is_synced)
{
    struct fixture fixture = fixture_create();
    struct io_file *file = nullptr;
    uint8_t data[10];
    CHECK_INT(io_open(fixture.io, "/b", RW, &file), 0);
    CHECK_INT(io_write_whole(fixture.io, file, bytes_of_text("b"), 0, true), 0);
    CHECK_INT(io_sync(fixture.io, file), 0);
    io_close(fixture.io, file);

    struct sim_disk *before = sim_disk_crash(fixture.disk, SIM_CRASH_NONE, 1);
    struct sim_disk *lucky = sim_disk_crash(fixture.disk, SIM_CRASH_ALL, 1);
    CHECK_INT(io_sync_dir(fixture.io, "/"), 0);
    struct sim_disk *after = sim_disk_crash(fixture.disk, SIM_CRASH_NONE, 1);

    CHECK_INT(slurp(before, "/b", data, 10), -1);
    CHECK_INT(slurp(lucky, "/b", data, 10), 1);
    CHECK_INT(slurp(after, "/b", data, 10), 1);
    sim_disk_destroy(before);
    sim_disk_destroy(lucky);
    sim_disk_destroy(after);
    fixture_destroy(&fixture);
}

TEST(sim_crash, loses_names_and_data_independently)
{
    struct fixture fixture = fixture_create();
    struct io_file *file = nullptr;
    static uint8_t data[BLOCK_BYTES];
    CHECK_INT(io_open(fixture.io, "/b", RW, &file), 0);
    CHECK_INT(io_sync(fixture.io, file), 0);
    CHECK_INT(io_sync_dir(fixture.io, "/"), 0);
    CHECK_INT(io_write_whole(fixture.io, file, bytes_of_text("b"), 0, false), 0);
    CHECK_INT(io_rename(fixture.io, "/b", "/c"), 0);

    struct sim_disk *names_lost = sim_disk_crash(fixture.disk, SIM_CRASH_DATA, 1);
    struct sim_disk *bytes_lost = sim_disk_crash(fixture.disk, SIM_CRASH_NAMES, 1);

    CHECK_INT(slurp(names_lost, "/b", data, sizeof data), 1);
    CHECK_INT(slurp(names_lost, "/c", data, sizeof data), -1);
    CHECK_INT(slurp(bytes_lost, "/b", data, sizeof data), -1);
    CHECK(slurp(bytes_lost, "/c", data, sizeof data) >= 0);
    CHECK(data[0] != 'b' || slurp(bytes_lost, "/c", data, sizeof data) == 0);
    io_close(fixture.io, file);
    sim_disk_destroy(names_lost);
    sim_disk_destroy(bytes_lost);
    fixture_destroy(&fixture);
}

/* After a rename over an existing name, the name refers to the old or the new file. Changes to
 * different names survive independently. */
TEST(sim_crash, keeps_renames_atomic_but_unordered)
{
    struct fixture fixture = fixture_create();
    static const char *const made[] = {"/new", "/c", "/d"};
    for (int index = 0; index < 3; index++) {
        struct io_file *file = nullptr;
        CHECK_INT(io_open(fixture.io, made[index], RW, &file), 0);
        CHECK_INT(io_write_whole(fixture.io, file, bytes_of_text("new"), 0, true), 0);
        io_close(fixture.io, file);
    }
    CHECK_INT(io_rename(fixture.io, "/new", "/a"), 0);
    int seen[2][2][2] = {0};
    static uint8_t data[2 * BLOCK_BYTES];

    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_RANDOM, seed);
        int64_t bytes = slurp(image, "/a", data, sizeof data);
        CHECK(bytes == 3 || bytes == (int64_t)2 * BLOCK_BYTES);
        int has_new = bytes == 3;
        seen[has_new][slurp(image, "/c", data, 3) > 0][slurp(image, "/d", data, 3) > 0] = 1;
        sim_disk_destroy(image);
    }

    for (int index = 0; index < 8; index++) {
        CHECK_INT(seen[index >> 2][index >> 1 & 1][index & 1], 1);
    }
    fixture_destroy(&fixture);
}

/* A removed file may reappear until its directory is synced. */
TEST(sim_crash, may_bring_back_a_removed_file)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[2 * BLOCK_BYTES];
    CHECK_INT(io_remove(fixture.io, "/a"), 0);

    struct sim_disk *before = sim_disk_crash(fixture.disk, SIM_CRASH_NONE, 1);
    CHECK_INT(io_sync_dir(fixture.io, "/"), 0);
    struct sim_disk *after = sim_disk_crash(fixture.disk, SIM_CRASH_NONE, 1);

    CHECK_INT(slurp(before, "/a", data, sizeof data), 2 * BLOCK_BYTES);
    CHECK_INT(slurp(after, "/a", data, sizeof data), -1);
    sim_disk_destroy(before);
    sim_disk_destroy(after);
    fixture_destroy(&fixture);
}

/* -- Writes in flight -- */

static void count_completion(struct io_op *op)
{
    int *count = op->ctx;
    (*count)++;
}

TEST(sim_crash, tears_a_durable_write_in_flight)
{
    struct fixture fixture = fixture_create();
    struct io_loop *loop = nullptr;
    CHECK_INT(io_loop_create(fixture.io, &(struct io_loop_options){.ops_max = 4}, &loop), 0);
    static uint8_t new[BLOCK_BYTES];
    memset(new, 'n', sizeof new);
    int count = 0;
    struct io_op op = {.kind = IO_OP_WRITE,
                       .is_durable = true,
                       .file = fixture.file,
                       .data = new,
                       .count = sizeof new,
                       .complete = count_completion,
                       .ctx = &count};
    static uint8_t data[2 * BLOCK_BYTES];
    int torn = 0;

    sim_record_start(fixture.disk);
    io_submit(loop, &op);
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_SECTORS, seed);
        CHECK_INT(slurp(image, "/a", data, sizeof data), 2 * BLOCK_BYTES);
        size_t found = count_bytes_equal(data, BLOCK_BYTES, 'n');
        CHECK_INT(found % SECTOR_BYTES, 0);
        torn += found > 0 && found < BLOCK_BYTES;
        sim_disk_destroy(image);
    }
    io_loop_wait(loop, IO_TIME_NEVER);
    (void)io_loop_dispatch(loop);
    sim_record_mark(fixture.disk, 1);

    CHECK(torn > SEEDS / 2);
    CHECK_INT(count, 1);
    CHECK_INT(sim_record_count(fixture.disk), 3);
    uint64_t mark = 0;
    struct sim_disk *image = sim_record_image(fixture.disk, 2, SIM_CRASH_NONE, 1, &mark);
    CHECK_INT(mark, 1);
    CHECK_INT(slurp(image, "/a", data, sizeof data), 2 * BLOCK_BYTES);
    CHECK_INT(count_bytes_equal(data, BLOCK_BYTES, 'n'), BLOCK_BYTES);
    sim_disk_destroy(image);
    image = sim_record_image(fixture.disk, 0, SIM_CRASH_ALL, 1, &mark);
    CHECK_INT(mark, 0);
    CHECK_INT(slurp(image, "/a", data, sizeof data), 2 * BLOCK_BYTES);
    CHECK_INT(count_bytes_equal(data, BLOCK_BYTES, 'o'), BLOCK_BYTES);
    sim_disk_destroy(image);
    io_loop_destroy(loop);
    fixture_destroy(&fixture);
}

static void change_buffer_in_flight(void *)
{
    struct fixture fixture = fixture_create();
    struct io_loop *loop = nullptr;
    CHECK_INT(io_loop_create(fixture.io, &(struct io_loop_options){.ops_max = 4}, &loop), 0);
    static uint8_t data[BLOCK_BYTES] = {0};
    int count = 0;
    struct io_op op = {.kind = IO_OP_WRITE,
                       .file = fixture.file,
                       .data = data,
                       .count = sizeof data,
                       .complete = count_completion,
                       .ctx = &count};
    io_submit(loop, &op);
    data[77] = 1;
    io_loop_wait(loop, IO_TIME_NEVER);
}

/* The kernel owns the buffer until the write completes. */
TEST(sim_io, aborts_when_a_buffer_is_changed_in_flight)
{
    EXPECT_ABORT(change_buffer_in_flight, nullptr);
}

/* IO-3: completions may arrive out of submission order. */
TEST(sim_io, completes_out_of_order)
{
    struct fixture fixture = fixture_create();
    struct io_loop *loop = nullptr;
    CHECK_INT(io_loop_create(fixture.io, &(struct io_loop_options){.ops_max = 16}, &loop), 0);

    enum { OPS = 16 };
    struct io_op ops[OPS];
    uint8_t data[OPS] = {0};
    int count = 0;
    for (int index = 0; index < OPS; index++) {
        ops[index] = (struct io_op){.kind = IO_OP_WRITE,
                                    .file = fixture.file,
                                    .data = &data[index],
                                    .count = 1,
                                    .position = index,
                                    .complete = count_completion,
                                    .ctx = &count};
        io_submit(loop, &ops[index]);
    }

    io_loop_wait(loop, IO_TIME_NEVER);
    CHECK_INT(io_loop_dispatch(loop), 1);
    bool was_first = ops[0].count_done == 1;
    while (io_loop_pending(loop) > 0) {
        io_loop_wait(loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(loop);
    }

    CHECK(!was_first);
    CHECK_INT(count, OPS);
    io_loop_destroy(loop);
    fixture_destroy(&fixture);
}

/* -- Faults -- */

TEST(sim_fault, fails_the_nth_write_of_the_named_file)
{
    struct fixture fixture = fixture_create();
    struct io_file *other = nullptr;
    CHECK_INT(io_open(fixture.io, "/other", RW, &other), 0);
    struct bytes one = bytes_of_text("1");
    sim_fault_add(fixture.sim,
                  &(struct sim_fault){.kind = SIM_WRITE, .name = "/a", .nth = 2, .error = ENOSPC});

    CHECK_INT(io_write_whole(fixture.io, fixture.file, one, 0, false), 0);
    CHECK_INT(io_write_whole(fixture.io, other, one, 0, false), 0);
    CHECK_INT(io_write_whole(fixture.io, fixture.file, one, 0, false), ENOSPC);
    CHECK_INT(io_write_whole(fixture.io, fixture.file, one, 0, false), 0);

    CHECK_INT(sim_fault_count(fixture.sim), 1);
    CHECK_INT(sim_count(fixture.sim, SIM_WRITE), 5);
    io_close(fixture.io, other);
    fixture_destroy(&fixture);
}

TEST(sim_fault, only_a_write_of_the_whole_block_heals_a_bad_sector)
{
    static uint8_t data[2 * BLOCK_BYTES];
    const struct bytes_mut byte = {data, 1};
    struct fixture fixture = fixture_create();
    struct io *io = fixture.io;
    CHECK_INT(io_write_whole(io, fixture.file, (struct bytes){data, sizeof data}, 0, false), 0);

    CHECK(sim_disk_break_sector(fixture.disk, "/a", BLOCK_BYTES + 1000));

    CHECK_INT(io_read_exact(io, fixture.file, byte, BLOCK_BYTES - 1), 0);
    CHECK_INT(io_read_exact(io, fixture.file, byte, BLOCK_BYTES), EIO);
    CHECK_INT(io_truncate(io, fixture.file, BLOCK_BYTES + 1), ENODATA);
    const struct bytes block = {data, BLOCK_BYTES};
    CHECK_INT(io_write_whole(io, fixture.file, block, BLOCK_BYTES - 1, false), EILSEQ);
    CHECK_INT(io_write_whole(io, fixture.file, block, BLOCK_BYTES, false), 0);
    CHECK_INT(io_read_exact(io, fixture.file, byte, BLOCK_BYTES), 0);
    fixture_destroy(&fixture);
}

TEST(sim_fault, a_file_that_loses_its_end_loses_the_bad_sector_there)
{
    static uint8_t data[2 * BLOCK_BYTES];
    struct fixture fixture = fixture_create();
    struct io *io = fixture.io;
    size_t count = 0;
    CHECK_INT(io_write_whole(io, fixture.file, (struct bytes){data, sizeof data}, 0, true), 0);
    CHECK(sim_disk_break_sector(fixture.disk, "/a", BLOCK_BYTES));
    const struct bytes_mut byte = {data, 1};

    CHECK(sim_disk_truncate(fixture.disk, "/a", BLOCK_BYTES + 1));
    CHECK_INT(io_read_whole(io, fixture.file, byte, BLOCK_BYTES, &count), EIO);

    CHECK(sim_disk_truncate(fixture.disk, "/a", BLOCK_BYTES));
    CHECK_INT(io_read_whole(io, fixture.file, byte, BLOCK_BYTES, &count), 0);
    CHECK_INT(count, 0);
    fixture_destroy(&fixture);
}

TEST(io_read_around_damage, passes_a_bad_block_with_any_error_or_stops_there)
{
    enum { FILE_BYTES = (3 * BLOCK_BYTES) + 100, START = 10, ERROR_KINDS = 5 };

    static uint8_t data[4 * BLOCK_BYTES];
    const struct bytes_mut span = {data, sizeof data};
    struct fixture fixture = fixture_create();
    struct io_file *direct = nullptr;
    struct io_salvage salvage;
    memset(data, 'x', sizeof data);
    CHECK_INT(io_write_whole(fixture.io, fixture.file, (struct bytes){data, FILE_BYTES}, 0, true),
              0);
    CHECK(sim_disk_break_sector(fixture.disk, "/a", BLOCK_BYTES));
    CHECK_INT(io_open(fixture.io, "/a", IO_OPEN_READ | IO_OPEN_DIRECT, &direct), 0);

    for (int round = 0; round < ERROR_KINDS; round++) {
        memset(data, '?', sizeof data);
        CHECK_INT(io_read_around_damage(direct, span, START, 1, &salvage), 0);

        CHECK_INT(salvage.count, FILE_BYTES - START);
        CHECK_INT(salvage.bad_count, 1);
        for (size_t at = START; at < sizeof data + START; at++) {
            bool is_readable = at < FILE_BYTES && at / BLOCK_BYTES != 1;
            CHECK_INT(data[at - START], is_readable ? 'x' : 0);
        }
    }
    CHECK_INT(io_read_around_damage(direct, span, START, 0, &salvage), 0);
    CHECK_INT(salvage.count, BLOCK_BYTES - START);
    CHECK_INT(salvage.stop_error, ENODATA);
    io_close(fixture.io, direct);
    fixture_destroy(&fixture);
}

/* IO-10: a short write is resumed from a block boundary until it is complete. */
TEST(sim_fault, short_writes_are_resumed_to_the_last_byte)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[2 * BLOCK_BYTES];
    sim_fault_add(fixture.sim,
                  &(struct sim_fault){.kind = SIM_WRITE, .effect = SIM_SHORT, .times = 3});

    fill(&fixture, 'n', 0, (size_t)2 * BLOCK_BYTES, true);

    struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_NONE, 1);
    CHECK_INT(slurp(image, "/a", data, sizeof data), 2 * BLOCK_BYTES);
    CHECK_INT(count_bytes_equal(data, sizeof data, 'n'), sizeof data);
    sim_disk_destroy(image);
    fixture_destroy(&fixture);
}

/* IO-10: repeated short reads in the middle of a file are an error, not end of file. */
TEST(sim_fault, short_reads_never_look_like_the_end_of_the_file)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[2 * BLOCK_BYTES];
    size_t count = 0;
    struct bytes_mut span = {data, sizeof data};
    sim_fault_add(fixture.sim,
                  &(struct sim_fault){.kind = SIM_READ, .effect = SIM_SHORT, .times = 2});
    CHECK_INT(io_read_whole(fixture.io, fixture.file, span, 0, &count), 0);
    CHECK_INT(count, 2 * BLOCK_BYTES);
    sim_faults_clear(fixture.sim);
    sim_fault_add(fixture.sim,
                  &(struct sim_fault){.kind = SIM_READ, .effect = SIM_SHORT, .times = UINT64_MAX});

    span.count = (size_t)2 * SECTOR_BYTES;
    CHECK_INT(io_read_whole(fixture.io, fixture.file, span, 0, &count), EIO);
    fixture_destroy(&fixture);
}

TEST(sim_fault, silent_write_faults_report_success)
{
    static const enum sim_effect effects[] = {SIM_LOST, SIM_MISDIRECTED, SIM_FLIP};

    for (size_t index = 0; index < 3; index++) {
        struct fixture fixture = fixture_create();
        static uint8_t data[2 * BLOCK_BYTES];
        sim_fault_add(fixture.sim,
                      &(struct sim_fault){.kind = SIM_WRITE, .effect = effects[index]});

        fill(&fixture, 'n', 0, BLOCK_BYTES, true);

        struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_ALL, 1);
        CHECK_INT(slurp(image, "/a", data, sizeof data), 2 * BLOCK_BYTES);
        size_t here = count_bytes_equal(data, BLOCK_BYTES, 'n');
        size_t there = count_bytes_equal(data + BLOCK_BYTES, BLOCK_BYTES, 'n');
        CHECK_INT(here, effects[index] == SIM_FLIP ? BLOCK_BYTES - 1 : 0);
        CHECK_INT(there, effects[index] == SIM_MISDIRECTED ? BLOCK_BYTES : 0);
        sim_disk_destroy(image);
        fixture_destroy(&fixture);
    }
}

/* A full disk rejects new blocks but accepts overwrites and writes to reserved space. Truncation
 * frees space. */
TEST(sim_disk, runs_full_at_the_nth_block)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[2 * BLOCK_BYTES] = {0};
    struct bytes two = {data, sizeof data};
    size_t count = 0;
    CHECK_INT(io_allocate(fixture.io, fixture.file, (int64_t)3 * BLOCK_BYTES), 0);
    sim_disk_set_space(fixture.disk, 1);

    CHECK_INT(io_write_at(fixture.io, fixture.file, two, BLOCK_BYTES, true, &count), 0);
    CHECK_INT(count, 2 * BLOCK_BYTES);
    CHECK_INT(io_write_at(fixture.io, fixture.file, two, (int64_t)3 * BLOCK_BYTES, true, &count),
              0);
    CHECK_INT(count, BLOCK_BYTES);
    CHECK_INT(io_write_at(fixture.io, fixture.file, two, (int64_t)4 * BLOCK_BYTES, true, &count),
              ENOSPC);
    CHECK_INT(io_truncate(fixture.io, fixture.file, BLOCK_BYTES), 0);
    CHECK_INT(io_write_at(fixture.io, fixture.file, two, BLOCK_BYTES, true, &count), 0);
    CHECK_INT(count, 2 * BLOCK_BYTES);
    fixture_destroy(&fixture);
}

TEST(sim_disk, can_be_rolled_back_to_a_copy)
{
    struct fixture fixture = fixture_create();
    static uint8_t data[2 * BLOCK_BYTES];
    struct sim_disk *earlier = sim_disk_copy(fixture.disk);

    fill(&fixture, 'n', 0, BLOCK_BYTES, true);

    CHECK_INT(slurp(earlier, "/a", data, sizeof data), 2 * BLOCK_BYTES);
    CHECK_INT(count_bytes_equal(data, sizeof data, 'o'), sizeof data);
    sim_disk_destroy(earlier);
    fixture_destroy(&fixture);
}

TEST(sim_disk, lists_its_files_and_can_be_damaged)
{
    struct fixture fixture = fixture_create();
    uint8_t path[64];
    static uint8_t data[2 * BLOCK_BYTES];
    struct io_file *file = nullptr;
    CHECK_INT(io_create_dir(fixture.io, "/f"), 0);
    CHECK_INT(io_create_dir(fixture.io, "/f/g"), 0);
    CHECK_INT(io_open(fixture.io, "/f/g/h", RW, &file), 0);
    io_close(fixture.io, file);

    CHECK_INT(sim_disk_file_count(fixture.disk), 2);
    CHECK_INT(sim_disk_file(fixture.disk, 0, (struct bytes_mut){path, 64}), 2 * BLOCK_BYTES);
    CHECK_TEXT((char *)path, "/a");
    CHECK_INT(sim_disk_file(fixture.disk, 1, (struct bytes_mut){path, 64}), 0);
    CHECK_TEXT((char *)path, "/f/g/h");
    CHECK(sim_disk_flip(fixture.disk, "/a", 5, 0));
    CHECK(!sim_disk_flip(fixture.disk, "/a", (int64_t)2 * BLOCK_BYTES, 0));
    CHECK(sim_disk_truncate(fixture.disk, "/a", 6));

    CHECK_INT(slurp(fixture.disk, "/a", data, sizeof data), 6);
    CHECK_BYTES(data, "ooooon", 6);
    fixture_destroy(&fixture);
}

/* -- Determinism -- */

static uint64_t run_trace(uint64_t seed)
{
    struct sim_disk *disk = sim_disk_create();
    struct sim_chances chances = {.short_transfer = 300000, .slow = 100000, .lost_write = 50000};
    struct sim *sim =
        sim_create(&(struct sim_options){.disk = disk, .seed = seed, .chances = chances});
    struct io_file *file = nullptr;
    struct io_loop *loop = nullptr;
    CHECK_INT(io_open(sim_io(sim), "/a", RW, &file), 0);
    CHECK_INT(io_loop_create(sim_io(sim), &(struct io_loop_options){.ops_max = 3}, &loop), 0);
    struct io_op ops[20];
    static uint8_t data[BLOCK_BYTES] = {0};
    int count = 0;
    for (int index = 0; index < 20; index++) {
        ops[index] = (struct io_op){.kind = IO_OP_WRITE,
                                    .file = file,
                                    .data = data,
                                    .count = BLOCK_BYTES,
                                    .position = (int64_t)index * BLOCK_BYTES,
                                    .complete = count_completion,
                                    .ctx = &count};
        io_submit(loop, &ops[index]);
    }
    while (io_loop_pending(loop) > 0) {
        io_loop_wait(loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(loop);
    }
    uint64_t trace = sim_trace(sim);
    io_close(sim_io(sim), file);
    io_loop_destroy(loop);
    sim_destroy(sim);
    sim_disk_destroy(disk);
    return trace;
}

TEST(sim_io, repeats_a_run_from_its_seed)
{
    CHECK(run_trace(5) == run_trace(5));
    CHECK(run_trace(5) != run_trace(6));
}

static void wait_for_nothing(void *)
{
    struct fixture fixture = fixture_create();
    struct io_loop *loop = nullptr;
    CHECK_INT(io_loop_create(fixture.io, &(struct io_loop_options){.ops_max = 3}, &loop), 0);
    io_loop_wait(loop, IO_TIME_NEVER);
}

/* A hang is detected immediately, without a timeout. */
TEST(sim_io, aborts_on_a_wait_that_nothing_can_end)
{
    EXPECT_ABORT(wait_for_nothing, nullptr);
}
