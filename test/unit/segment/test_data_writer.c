/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the writes of segment/data_writer.c and segment/write_buffer.c on each I/O backend.
 */
#include <errno.h>

#include "base/limits.h"
#include "io/full_io.h"
#include "lib/case.h"
#include "log_case.h"
#include "segment/write_buffer.h"
#include "sim/io/io.h"
#include "unit/io/backend.h"

enum { BUFFER_BYTES = 3 * BLOCK_BYTES, FILE_BYTES = 16 * BLOCK_BYTES, BEFORE = 'b' };

/* A file with existing data, and a writer positioned after it. */
struct fixture {
    struct io *io;
    const char *path;
    struct io_file *file;
    struct io_file *direct;
    uint8_t *buffer;
    struct data_writer start; /* The settings and position of the next append. */
};

static void setup(struct fixture *fixture, int64_t position)
{
    static uint8_t before[FILE_BYTES];
    memset(before, BEFORE, sizeof before);
    *fixture = (struct fixture){.io = backend_create(&(struct backend_options){0})};
    fixture->path = backend_path(backend_dir(fixture->io), "stream");
    uint32_t flags = IO_OPEN_READ | IO_OPEN_WRITE;
    CHECK_INT(io_open(fixture->io, fixture->path, flags | IO_OPEN_CREATE, &fixture->file), 0);
    struct bytes data = {.data = before, .count = (size_t)position};
    CHECK_INT(io_write_whole(fixture->io, fixture->file, data, 0, false), 0);
    CHECK_INT(io_open(fixture->io, fixture->path, flags | IO_OPEN_DIRECT, &fixture->direct), 0);
    fixture->buffer = io_alloc(fixture->io, BUFFER_BYTES, BLOCK_BYTES);
    assert_non_null(fixture->buffer);
    memset(fixture->buffer, '?', BUFFER_BYTES); /* Stale data from an earlier use. */
    fixture->start = (struct data_writer){.io = fixture->io,
                                          .file = fixture->file,
                                          .direct = fixture->direct,
                                          .buffer = {fixture->buffer, BUFFER_BYTES},
                                          .position = position};
}

/* Append the @count @parts. Every step is first tried without blocking, as on an event loop. */
static int append(struct fixture *fixture, const struct bytes *parts, size_t count)
{
    struct data_writer writer = fixture->start;
    struct io_transfer transfer = {0};
    writer.parts = parts;
    writer.end = writer.position;
    for (size_t index = 0; index < count; index++) {
        writer.end += (int64_t)parts[index].count;
    }
    enum segment_step step = SEGMENT_STEP_IO;
    while (step != SEGMENT_STEP_DONE) {
        step = data_writer_step(&writer, &transfer, step == SEGMENT_STEP_BLOCK);
        if (step == SEGMENT_STEP_IO) {
            io_transfer_run(&transfer);
        }
    }
    fixture->start.position = writer.position;
    return writer.error;
}

static void teardown(struct fixture *fixture)
{
    io_free(fixture->io, fixture->buffer);
    io_close(fixture->io, fixture->direct);
    io_close(fixture->io, fixture->file);
    io_destroy(fixture->io);
}

/* Write @pieces pieces of @bytes each, and verify the whole file. */
static bool writes_correctly(int64_t position, size_t bytes, size_t pieces, bool is_padded)
{
    struct fixture fixture;
    static uint8_t data[FILE_BYTES];
    setup(&fixture, position);
    size_t total = bytes * pieces;
    for (size_t index = 0; index < total; index++) {
        data[index] = (uint8_t)(1 + index % 251);
    }
    const struct bytes parts[] = {{data, bytes}, {data + bytes, bytes}, {data + 2 * bytes, bytes}};
    fixture.start.is_padded = is_padded;
    int errnum = append(&fixture, parts, pieces);

    size_t end = (size_t)position + total;
    bool is_good = errnum == 0 && fixture.start.position == (int64_t)end;
    size_t count = 0;
    uint8_t *on_disk = log_case_load(fixture.io, fixture.path, &count);
    is_good = is_good && count == (is_padded ? align_up(end, BLOCK_BYTES) : end);
    for (size_t index = end; is_good && index < count; index++) {
        is_good = on_disk[index] == 0;
    }
    for (size_t index = 0; is_good && index < (size_t)position; index++) {
        is_good = on_disk[index] == BEFORE; /* SEG-12 */
    }
    is_good = is_good && memcmp(on_disk + position, data, total) == 0;
    free(on_disk);
    teardown(&fixture);
    return is_good;
}

/* Covers start positions and write sizes around the block and buffer sizes. */
TEST(data_writer, writes_any_amount_at_any_position)
{
    static const int64_t positions[] = {0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 700};
    static const size_t counts[] = {1, 700, BLOCK_BYTES, 3000, BUFFER_BYTES, BUFFER_BYTES + 5};
    for (size_t at = 0; at < sizeof positions / sizeof positions[0]; at++) {
        for (size_t piece = 0; piece < sizeof counts / sizeof counts[0]; piece++) {
            CHECK(writes_correctly(positions[at], counts[piece], 1, false));
            CHECK(writes_correctly(positions[at], counts[piece], 3, false));
            CHECK(writes_correctly(positions[at], counts[piece], 3, true));
        }
    }
}

TEST(data_writer, continues_after_a_mid_block_flush)
{
    struct fixture fixture;
    static uint8_t data[2 * BLOCK_BYTES];
    memset(data, 'x', sizeof data);
    setup(&fixture, 10);

    for (int round = 0; round < 3; round++) {
        struct bytes part = {.data = data, .count = sizeof data - 100};
        CHECK_INT(append(&fixture, &part, 1), 0);
    }

    size_t count = 0;
    uint8_t *on_disk = log_case_load(fixture.io, fixture.path, &count);
    CHECK_INT(count, 10 + 3 * (sizeof data - 100));
    for (size_t index = 0; index < count; index++) {
        CHECK_INT(on_disk[index], index < 10 ? BEFORE : 'x');
    }
    free(on_disk);
    teardown(&fixture);
}

TEST(data_writer, writes_each_part_in_place_with_one_write)
{
    static uint8_t data[] = "abcdefghi";
    struct fixture fixture;
    setup(&fixture, 1);
    fixture.start.direct = nullptr;
    uint64_t writes = backend_is_real() ? 0 : sim_count(sim_of(fixture.io), SIM_WRITE);

    CHECK_INT(append(&fixture, (struct bytes[]){{data, 4}, {data + 5, 4}}, 2), 0);

    CHECK_INT(fixture.buffer[0], '?');
    CHECK(backend_is_real() || sim_count(sim_of(fixture.io), SIM_WRITE) == writes + 2);
    size_t count = 0;
    uint8_t *on_disk = log_case_load(fixture.io, fixture.path, &count);
    CHECK(count == 9 && memcmp(on_disk, "babcdfghi", count) == 0);
    free(on_disk);
    teardown(&fixture);
}

/* SEG-16. A failed writeback loses data, so even ENOSPC must be reported as EIO. */
TEST(write_buffer, writes_back_each_complete_chunk)
{
    static uint8_t data[SEGMENT_WRITE_BACK_BYTES];
    struct fixture fixture;
    struct write_buffer stream;
    setup(&fixture, 10);
    write_buffer_init(&stream, fixture.io, fixture.file, 10);

    CHECK_INT(write_buffer_put(&stream, (struct bytes){data, sizeof data}), 0);
    for (int round = 0; round < 5; round++) {
        CHECK_INT(write_buffer_put(&stream, (struct bytes){data, sizeof data / 2}), 0);
        CHECK_INT(write_buffer_flush(&stream), 0);
    }

    if (!backend_is_real()) {
        struct sim *sim = sim_of(fixture.io);
        CHECK_INT(sim_count(sim, SIM_WRITE_BACK), 3);
        sim_fault_add(sim, &(struct sim_fault){.kind = SIM_WRITE_BACK, .error = ENOSPC});
        CHECK_INT(write_buffer_put(&stream, (struct bytes){data, sizeof data}), EIO);
    }
    write_buffer_deinit(&stream);
    teardown(&fixture);
}

/* SEG-16. The last, incomplete chunk is written back if the next append uses direct I/O. */
TEST(data_writer, writes_back_each_chunk)
{
    static uint8_t data[2 * SEGMENT_WRITE_BACK_BYTES];
    struct fixture fixture;
    setup(&fixture, 10);
    fixture.start.direct = nullptr;

    CHECK_INT(append(&fixture, &(struct bytes){data, sizeof data}, 1), 0);
    for (int round = 0; round < 3; round++) {
        CHECK_INT(append(&fixture, &(struct bytes){data, sizeof data / 4}, 1), 0);
    }
    CHECK(backend_is_real() || sim_count(sim_of(fixture.io), SIM_WRITE_BACK) == 3);
    fixture.start.direct = fixture.direct;
    fixture.start.follows_buffered = true;
    CHECK_INT(append(&fixture, &(struct bytes){data, sizeof data}, 1), 0);

    if (!backend_is_real()) {
        struct sim *sim = sim_of(fixture.io);
        CHECK_INT(sim_count(sim, SIM_WRITE_BACK), 4);
        sim_fault_add(sim, &(struct sim_fault){.kind = SIM_WRITE_BACK, .error = ENOSPC});
        fixture.start.direct = nullptr;
        CHECK_INT(append(&fixture, &(struct bytes){data, sizeof data}, 1), EIO);
    }
    teardown(&fixture);
}

/* SEG-19: a padded write must read its first block. A buffered write that fails although its block
 * is readable has another cause. */
TEST(data_writer, uses_the_tail_only_for_an_unreadable_block)
{
    static uint8_t tail[700];
    const struct bytes data = {tail, sizeof tail};
    struct fixture fixture;
    if (backend_is_real()) {
        return;
    }
    memset(tail, 't', sizeof tail);
    setup(&fixture, sizeof tail);
    fixture.start.tail = tail;
    fixture.start.tail_end = sizeof tail;

    sim_fault_add(sim_of(fixture.io), &(struct sim_fault){.kind = SIM_WRITE});
    CHECK_INT(append(&fixture, &data, 1), EIO);

    fixture.start.position = sizeof tail;
    fixture.start.is_padded = true;
    sim_fault_add(sim_of(fixture.io), &(struct sim_fault){.kind = SIM_READ});
    CHECK_INT(append(&fixture, &data, 1), 0);

    size_t count = 0;
    uint8_t *on_disk = log_case_load(fixture.io, fixture.path, &count);
    CHECK(count == BLOCK_BYTES && memcmp(on_disk, tail, sizeof tail) == 0);
    free(on_disk);
    teardown(&fixture);
}

TEST(data_writer, falls_back_if_a_direct_write_is_rejected)
{
    static uint8_t data[2 * BUFFER_BYTES];
    struct fixture fixture;
    memset(data, 'x', sizeof data);
    setup(&fixture, 0);
    if (!backend_is_real()) {
        sim_fault_add(sim_of(fixture.io), &(struct sim_fault){.kind = SIM_WRITE, .error = EINVAL});
    }

    CHECK_INT(append(&fixture, &(struct bytes){data, sizeof data}, 1), 0);

    size_t count = 0;
    uint8_t *on_disk = log_case_load(fixture.io, fixture.path, &count);
    CHECK(count == sizeof data && memcmp(on_disk, data, count) == 0);
    free(on_disk);
    teardown(&fixture);
}

/* Large batches use direct I/O, or buffered I/O if the file system lacks it. */
TEST(data_writer, writes_large_batches)
{
    for (int without = 0; without < 2; without++) {
        struct log_case log;
        struct io *io = backend_create(&(struct backend_options){.without_direct = without == 1});
        char *dir = strdup(backend_path(backend_dir(io), "topic-0"));
        log_case_init(&log, io, dir, 1 << 20);
        CHECK_INT(log_case_open(&log), PYR_OK);
        log.value_bytes = 100 << 10;

        CHECK_INT(log_case_append(&log, 1), PYR_OK);
        CHECK_INT(log.files.buffer_count, 1); /* The batch was large enough for direct I/O. */
        CHECK_INT(log_case_append(&log, 7), PYR_OK);
        CHECK_INT(log_case_sync(&log), PYR_OK);

        CHECK_INT(log_case_read(&log, 0, 1 << 20), 24);
        log_case_close(&log);
        CHECK_INT(log_case_open(&log), PYR_OK);
        CHECK_INT(log_case_read(&log, 0, 1 << 20), 24);
        log_case_close(&log);
        free(dir);
        io_destroy(io);
    }
}

/* A padded write must never go through the page cache, or invent the start of its block. */
TEST(data_writer, fails_if_it_has_no_safe_way_to_write)
{
    static uint8_t tail[700];

    static const struct {
        struct sim_fault fault;
        bool is_padded;
        bool has_rewritten;
    } rows[] = {
        {{.kind = SIM_WRITE, .error = EINVAL}, false, false}, /* The first write is buffered. */
        {{.kind = SIM_WRITE, .error = EINVAL}, true, false},
        {{.kind = SIM_READ, .error = EIO}, true, true},
    };
    const struct bytes data = {tail, sizeof tail};
    struct fixture fixture;

    for (size_t row = 0; row < COUNT_OF(rows) && !backend_is_real(); row++) {
        setup(&fixture, sizeof tail);
        fixture.start.tail = tail;
        fixture.start.tail_end = sizeof tail;
        fixture.start.is_padded = rows[row].is_padded;
        fixture.start.has_rewritten = rows[row].has_rewritten;
        sim_fault_add(sim_of(fixture.io), &rows[row].fault);
        CHECK_INT(append(&fixture, &data, 1), rows[row].fault.error);
        teardown(&fixture);
    }

    setup(&fixture, 10);
    fixture.start.position = 20; /* The file was truncated. */
    fixture.start.is_padded = true;
    CHECK_INT(append(&fixture, &data, 1), EIO);
    teardown(&fixture);
}
