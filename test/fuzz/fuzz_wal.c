/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes opening, replaying, inspecting and repairing a corrupt WAL.
 *
 * The input is a list of 6-byte mutations of a small valid WAL on a simulated disk. Each sets a
 * byte, copies a block, or recomputes the checksum of a flush header, entry or checkpoint, which a
 * fuzzer would not find by chance. There must be no hang or out-of-bounds access, and replay must
 * move forward or return an error. After a successful repair the WAL is reopened and appended to.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/limits.h"
#include "fuzz/fuzz.h"
#include "io/io.h"
#include "sim/io/io.h"
#include "wal/checkpoint.h"
#include "wal/inspect.h"

enum {
    FILE_BYTES = 64 << 10,
    CHANGE_BYTES = 6,
    CHANGES_MAX = 64,
    TICKS_MAX = 1000,
};

/* An open WAL and its simulated environment. */
struct fixture {
    struct sim *sim;
    struct io *io;
    struct io_loop *loop;
    struct wal *wal;
};

static const struct wal_identity identity = {.storage_id = {7},
                                             .shard = 1,
                                             .file_bytes = FILE_BYTES};

static enum pyr_err fixture_open(struct fixture *fixture, struct sim_disk *disk)
{
    *fixture = (struct fixture){.sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1})};
    fixture->io = sim_io(fixture->sim);
    int error =
        io_loop_create(fixture->io, &(struct io_loop_options){.ops_max = 8}, &fixture->loop);
    ASSERT(error == 0);
    struct wal_options options = {
        .dir = "/0",
        .storage_id = {7},
        .shard = 1,
        .may_create = true,
        .file_bytes = FILE_BYTES,
        .files_max = 2,
        .gather_count = 2,
    };
    enum pyr_err err = wal_open(fixture->loop, &options, &fixture->wal, nullptr);
    const struct wal_replay_entry *entry = nullptr;
    uint64_t position = 0;
    for (bool is_more = err == PYR_OK; is_more; is_more = err == PYR_OK && entry) {
        err = wal_replay_next(fixture->wal, &entry, nullptr);
        if (err == PYR_OK && entry) {
            ASSERT(entry->position_end > position); /* Replay never goes back. */
            position = entry->position_end;
        }
    }
    return err;
}

static void fixture_close(struct fixture *fixture)
{
    if (fixture->wal) {
        wal_stop(fixture->wal);
        for (int turn = 0; turn < TICKS_MAX && !wal_is_stopped(fixture->wal); turn++) {
            io_loop_wait(fixture->loop, io_now_mono_ns(fixture->io) + 1000000);
            (void)io_loop_dispatch(fixture->loop);
        }
        wal_destroy(fixture->wal);
    }
    io_loop_destroy(fixture->loop);
    sim_destroy(fixture->sim);
}

/* Append entries of several kinds and durability levels, and wait until they are written. */
static void append_entries(struct fixture *fixture)
{
    static const enum wal_entry_kind kinds[] = {
        WAL_ENTRY_APPEND, WAL_ENTRY_PROMISE,         WAL_ENTRY_APPEND, WAL_ENTRY_TRUNCATE,
        WAL_ENTRY_APPEND, WAL_ENTRY_APPEND_INDIRECT, WAL_ENTRY_APPEND, WAL_ENTRY_COMMIT};

    for (size_t index = 0; index < sizeof kinds / sizeof kinds[0]; index++) {
        struct wal_entry entry = {.kind = kinds[index], .number = index};
        entry.parts[0] = bytes_of_text("a payload of some bytes");
        entry.checked_bytes = index == 2 ? 7 : (uint32_t)entry.parts[0].count;
        struct wal_need need = {index == 4 ? WAL_NEED_WRITTEN_NOW : WAL_NEED_DURABLE_NOW, 0};
        uint64_t position = 0;
        enum pyr_err err = wal_append(fixture->wal, &entry, need, &position, nullptr);
        for (int turn = 0;
             turn < TICKS_MAX && err == PYR_OK && wal_written_position(fixture->wal) < position;
             turn++) {
            wal_kick(fixture->wal);
            io_loop_wait(fixture->loop, io_now_mono_ns(fixture->io) + 1000000);
            (void)io_loop_dispatch(fixture->loop);
        }
    }
}

/* Create a disk with a valid WAL. */
static struct sim_disk *wal_make(void)
{
    struct sim_disk *disk = sim_disk_create();
    struct fixture fixture;
    enum pyr_err err = fixture_open(&fixture, disk);
    ASSERT(err == PYR_OK);
    err = wal_start(fixture.wal, nullptr);
    ASSERT(err == PYR_OK);
    append_entries(&fixture);
    err = wal_checkpoint_begin(fixture.wal, bytes_of_text("body"), 0, nullptr);
    ASSERT(err == PYR_OK);
    for (int turn = 0; turn < TICKS_MAX && wal_checkpoint_is_running(fixture.wal); turn++) {
        io_loop_wait(fixture.loop, io_now_mono_ns(fixture.io) + 1000000);
        (void)io_loop_dispatch(fixture.loop);
    }
    fixture_close(&fixture);
    return disk;
}

/* -- Mutations -- */

static void flush_seal(uint8_t *file, uint32_t block)
{
    uint8_t *data = file + (size_t)block * BLOCK_BYTES;
    uint64_t seed = wal_flush_seed(&identity, 1);
    put_le64(data + 8, FILE_BYTES + (uint64_t)block * BLOCK_BYTES);
    put_le64(data + 64, checksum_hash64(seed, (struct bytes){data, 64}));
}

static void entry_seal(uint8_t *file, uint32_t block, uint32_t at)
{
    uint8_t *data = file + (size_t)block * BLOCK_BYTES;
    at = at / WAL_ENTRY_ALIGNMENT * WAL_ENTRY_ALIGNMENT % (BLOCK_BYTES - WAL_ENTRY_HEADER_BYTES);
    struct wal_flush_location place = {get_le64(data + 8), get_le64(data + 24),
                                       get_le64(data + 16)};
    if (place.position % BLOCK_BYTES != 0 || place.position < FILE_BYTES) {
        return;
    }
    uint32_t space = BLOCK_BYTES - WAL_ENTRY_HEADER_BYTES - at;
    uint32_t checked = get_le32(data + at + 56) % space;
    struct bytes covered = {data + at + 8, WAL_ENTRY_HEADER_BYTES - 8 + (size_t)checked};
    put_le64(data + at, checksum_hash64(wal_entry_seed(&identity, &place) + at, covered));
}

static void change_apply(uint8_t *file, uint8_t *checkpoint, const uint8_t *change)
{
    uint32_t block = change[1] % (FILE_BYTES / BLOCK_BYTES);
    uint32_t at = get_le16(change + 2) % BLOCK_BYTES;
    switch (change[0] % 6) {
    case 0:
    case 1:
        file[(size_t)block * BLOCK_BYTES + at] = change[4];
        break;
    case 2:
        flush_seal(file, block);
        break;
    case 3:
        entry_seal(file, block, at);
        break;
    case 4:
        memmove(file + (size_t)block * BLOCK_BYTES,
                file + (size_t)(change[4] % (FILE_BYTES / BLOCK_BYTES)) * BLOCK_BYTES, BLOCK_BYTES);
        break;
    default:
        checkpoint[WAL_DUAL_FILE_HEADER_BYTES + at % WAL_CHECKPOINT_HEADER_BYTES] = change[4];
        wal_dual_file_seal((struct bytes_mut){checkpoint, BLOCK_BYTES}, WAL_DUAL_FILE_CHECKPOINT,
                           &identity, WAL_CHECKPOINT_HEADER_BYTES + 4);
        break;
    }
}

static void slurp(struct sim_disk *disk, const char *path, uint8_t *data, size_t count)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct io_file *file = nullptr;
    int error = io_open(sim_io(sim), path, IO_OPEN_READ, &file);
    ASSERT(error == 0);
    size_t done = 0;
    error = io_read_at(sim_io(sim), file, (struct bytes_mut){data, count}, 0, &done);
    ASSERT(error == 0 && done == count);
    io_close(sim_io(sim), file);
    sim_destroy(sim);
}

/* -- Inspection and repair -- */

/* Iterate over all flushes and entries of @view, and return the final status. */
static enum pyr_err inspect_walk(struct wal_inspect *view)
{
    const struct wal_flush_header *header = nullptr;
    struct wal_inspect_entry entry;
    enum pyr_err err = PYR_OK;
    do {
        err = wal_inspect_flush(view, &header, nullptr);
        while (header && wal_inspect_entry(view, &entry)) {
            ASSERT(entry.entry.parts[0].count <= FILE_BYTES);
        }
    } while (header);
    return err;
}

/* Inspect the WAL on @disk. */
static void inspect(struct sim_disk *disk)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct wal_inspect *view = nullptr;
    enum pyr_err err = wal_inspect_open(sim_io(sim), "/0", "/0", nullptr, &view, nullptr);
    if (err == PYR_OK) {
        err = inspect_walk(view);
        ASSERT(err == PYR_OK || err == PYR_ERR_CORRUPT);
        struct wal_inspect_end end;
        wal_inspect_end(view, &end);
    }
    wal_inspect_close(view);
    sim_destroy(sim);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct sim_disk *good;
    static uint8_t file[FILE_BYTES];
    static uint8_t checkpoint[BLOCK_BYTES];
    good = good ? good : wal_make();
    slurp(good, "/0/00000000.wal", file, sizeof file);
    slurp(good, "/0/checkpoint", checkpoint, sizeof checkpoint);
    for (size_t index = 0; index < CHANGES_MAX && (index + 1) * CHANGE_BYTES <= count; index++) {
        change_apply(file, checkpoint, data + index * CHANGE_BYTES);
    }
    struct sim_disk *disk = sim_disk_copy(good);
    bool is_there =
        sim_disk_poke(disk, "/0/00000000.wal", 0, (struct bytes){file, sizeof file}) &&
        sim_disk_poke(disk, "/0/checkpoint", 0, (struct bytes){checkpoint, sizeof checkpoint});
    ASSERT(is_there);

    inspect(disk);
    struct fixture fixture;
    enum pyr_err err = fixture_open(&fixture, disk);
    if (err == PYR_OK && wal_is_damaged(fixture.wal)) {
        err = wal_renew(fixture.wal, bytes_of_text("body"), nullptr);
    }
    if (err == PYR_OK && wal_start(fixture.wal, nullptr) == PYR_OK) {
        append_entries(&fixture);
    }
    fixture_close(&fixture);
    sim_disk_destroy(disk);
    return 0;
}
