/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests fuzzy snapshots on the simulated disk. A snapshot plus the log's tail must reproduce the
 * table, whenever keys changed during the snapshot (KV-14). A crash must leave the old or the new
 * snapshot intact, and any corruption must be detected.
 *
 * Covers kv/snapshot_write.c, kv/snapshot_read.c and the iterator of kv/hash_index.c.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/endian.h"
#include "base/prng.h"
#include "kv/snapshot_format.h"
#include "lib/case.h"
#include "sim/io/io.h"

#define FILE_PATH   "/log/table"
#define TABLE_BYTES ((uint64_t)64 << 20)

enum {
    KEYS_MAX = 40000,
    VALUE_MAX = 60,
    CHANGES_MAX = 400000,
    BLOCK_SMALL = 2048, /* Makes a snapshot take many steps. */
};

/* -- A model log: one change per offset -- */

struct change {
    uint32_t key;
    bool is_deletion;
};

struct fixture {
    struct sim *sim;
    struct io *io;
    struct kv_table *table;
    struct prng prng;
    struct change *log;
    int64_t offset_end;
    int64_t newest[KEYS_MAX]; /* Offset of each key's last record, or -1. */
};

static struct bytes key_of(uint32_t number, uint8_t data[24])
{
    size_t bytes = number % 3 == 0 ? 24 : 12;
    memset(data, 'k', 24);
    put_be32(data, number * UINT32_C(2654435761));
    put_be32(data + 4, number);
    return (struct bytes){data, bytes};
}

/* Return the unique value that the record at @offset writes. */
static struct bytes value_of(int64_t offset, uint8_t data[VALUE_MAX])
{
    memset(data, (int)(offset % 251), VALUE_MAX);
    put_be64(data, (uint64_t)offset);
    return (struct bytes){data, 8 + (size_t)(offset % (VALUE_MAX - 8))};
}

static struct kv_table *make_table(struct fixture *fixture, uint64_t seed, bool is_ordered)
{
    const struct kv_table_options options = {.io = fixture->io,
                                             .seed = seed,
                                             .bytes_max = TABLE_BYTES,
                                             .is_ordered = is_ordered};
    struct kv_table *table = nullptr;
    CHECK_INT(kv_table_create(&options, &table, nullptr), PYR_OK);
    return table;
}

static struct fixture *make_fixture(struct sim_disk *disk, uint64_t seed, bool is_ordered)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    CHECK(fixture);
    fixture->sim = sim_create(&(struct sim_options){.disk = disk, .seed = seed});
    fixture->io = sim_io(fixture->sim);
    fixture->table = make_table(fixture, seed, is_ordered);
    fixture->log = calloc(CHANGES_MAX, sizeof *fixture->log);
    CHECK(fixture->log);
    fixture->prng = prng_of(case_seed(seed), 0);
    for (uint32_t key = 0; key < KEYS_MAX; key++) {
        fixture->newest[key] = -1;
    }
    IGNORE_ERROR(io_create_dir(fixture->io, "/log"), "the directory may exist");
    return fixture;
}

static void free_fixture(struct fixture *fixture)
{
    kv_table_destroy(fixture->table);
    sim_destroy(fixture->sim);
    free(fixture->log);
    free(fixture);
}

static void apply_record(struct fixture *fixture, struct kv_table *table, int64_t offset)
{
    uint8_t key[24];
    uint8_t value[VALUE_MAX];
    const struct change *logged = &fixture->log[offset];
    const struct kv_change change = {.key = key_of(logged->key, key),
                                     .value = value_of(offset, value),
                                     .is_deletion = logged->is_deletion,
                                     .expiry_ms = offset % 5 == 0 ? INT64_MAX - offset : 0};
    struct kv_entry *entry = nullptr;
    CHECK_INT(kv_table_stage(table, &change, &entry, nullptr), PYR_OK);
    if (prng_below(&fixture->prng, 16) == 0) { /* Simulate an append that fails once. */
        kv_table_rollback(table, entry);
        CHECK_INT(kv_table_stage(table, &change, &entry, nullptr), PYR_OK);
    }
    kv_table_confirm(table, entry, offset);
}

/* Append @count random changes to the first @keys keys, and occasionally publish and prune. */
static void write_changes(struct fixture *fixture, int count, uint32_t keys)
{
    for (int round = 0; round < count; round++) {
        int64_t offset = fixture->offset_end++;
        CHECK(offset < CHANGES_MAX);
        struct change *logged = &fixture->log[offset];
        logged->key = (uint32_t)prng_below(&fixture->prng, keys);
        logged->is_deletion = prng_below(&fixture->prng, 4) == 0;
        fixture->newest[logged->key] = offset;
        apply_record(fixture, fixture->table, offset);
        if (prng_below(&fixture->prng, 8) == 0) {
            kv_table_publish(fixture->table, fixture->offset_end);
            kv_table_prune(fixture->table);
        }
    }
}

static struct kv_snapshot_position position_of(const struct fixture *fixture,
                                               const struct kv_snapshot_writer *writer)
{
    return (struct kv_snapshot_position){.log = {.value = {7}},
                                         .offset = writer->offset,
                                         .offset_end = fixture->offset_end,
                                         .epoch = 3,
                                         .crc = 4};
}

/* Write a snapshot, making @count changes after each step. Returns the snapshot's offset. */
static int64_t write_snapshot(struct fixture *fixture, int count, uint32_t keys)
{
    struct kv_snapshot_writer writer;
    struct pyr_error error = {0};
    struct kv_reader_slot *slot = kv_table_add_reader(fixture->table);
    CHECK_INT(kv_snapshot_writer_open(&writer, fixture->table, slot, FILE_PATH, &error), PYR_OK);
    writer.block_bytes = BLOCK_SMALL;
    bool is_done = false;
    while (!is_done) {
        CHECK_INT(kv_snapshot_writer_step(&writer, &is_done, &error), PYR_OK);
        write_changes(fixture, count, keys);
    }
    kv_table_publish(fixture->table, fixture->offset_end);
    const struct kv_snapshot_position position = position_of(fixture, &writer);
    CHECK_INT(kv_snapshot_writer_finish(&writer, &position, &error), PYR_OK);
    kv_snapshot_writer_close(&writer);
    kv_table_remove_reader(fixture->table, slot);
    return position.offset;
}

/* Check that @table has the newest value of each key. */
static void expect_all(const struct fixture *fixture, struct kv_table *table)
{
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    for (uint32_t key = 0; key < KEYS_MAX; key++) {
        uint8_t data[24];
        uint8_t value[VALUE_MAX];
        int64_t newest = fixture->newest[key];
        const struct kv_entry *entry = kv_table_get(table, slot, key_of(key, data));
        CHECK_INT(entry != nullptr, newest >= 0 && !fixture->log[newest].is_deletion);
        if (entry) {
            CHECK_INT(kv_entry_version(entry), newest);
            CHECK(bytes_equal(kv_entry_value(entry), value_of(newest, value)));
            CHECK_INT(entry->has_expiry, newest % 5 == 0);
        }
    }
    kv_table_remove_reader(table, slot);
}

/* Check that the snapshot plus the log's tail matches the whole log. */
static void expect_loaded(struct fixture *fixture, bool is_ordered)
{
    struct kv_snapshot_reader reader;
    struct pyr_error error = {0};
    CHECK_INT(kv_snapshot_reader_open(&reader, fixture->io, FILE_PATH, &error), PYR_OK);
    struct kv_table *table = make_table(fixture, reader.header.seed, is_ordered);
    CHECK_INT(kv_snapshot_reader_load(&reader, table, &error), PYR_OK);
    for (int64_t offset = reader.header.position.offset; offset < fixture->offset_end; offset++) {
        apply_record(fixture, table, offset);
    }
    kv_table_publish(table, fixture->offset_end);
    kv_table_prune(table);
    expect_all(fixture, table);
    kv_snapshot_reader_close(&reader);
    kv_table_destroy(table);
}

/* Keys change and the index splits between snapshot steps. Snapshots of ordered and unordered
 * tables are interchangeable (KV-13, KV-14). */
TEST(kv_snapshot, matches_the_log_despite_concurrent_writes)
{
    for (uint64_t seed = 1; seed <= case_scale(8); seed++) {
        struct sim_disk *disk = sim_disk_create();
        struct fixture *fixture = make_fixture(disk, seed, seed % 2 == 0);
        uint32_t keys = seed % 4 < 2 ? KEYS_MAX : KEYS_MAX / 8;
        write_changes(fixture, KEYS_MAX / 4, keys / 2);
        int64_t first = write_snapshot(fixture, 200, keys);
        expect_loaded(fixture, seed % 3 == 0);
        write_changes(fixture, 1000, keys);
        CHECK(write_snapshot(fixture, 0, keys) > first);
        expect_loaded(fixture, seed % 2 == 0);
        free_fixture(fixture);
        sim_disk_destroy(disk);
    }
}

/* A crash at any point leaves either the old or the new snapshot. */
TEST(kv_snapshot, is_replaced_atomically)
{
    enum { CHANGES = 600, KEYS = 300 };

    struct sim_disk *disk = sim_disk_create();
    struct fixture *fixture = make_fixture(disk, 5, false);
    CHECK_INT(io_sync_dir(fixture->io, "/"), 0);
    write_changes(fixture, CHANGES, KEYS);
    int64_t first = write_snapshot(fixture, 0, KEYS);
    write_changes(fixture, CHANGES, KEYS);
    sim_record_start(disk);
    int64_t second = write_snapshot(fixture, 0, KEYS);
    sim_record_stop(disk);

    int older = 0;
    int newer = 0;
    size_t events = sim_record_count(disk);
    for (uint64_t number = 0; number < events * 20; number++) {
        uint64_t mark = 0;
        struct sim_disk *image =
            sim_record_image(disk, number % events, SIM_CRASH_RANDOM, case_seed(number), &mark);
        struct sim *sim = sim_create(&(struct sim_options){.disk = image, .seed = number});
        struct kv_snapshot_reader reader;
        struct pyr_error error = {0};
        CHECK_INT(kv_snapshot_reader_open(&reader, sim_io(sim), FILE_PATH, &error), PYR_OK);
        struct kv_table *table = nullptr;
        const struct kv_table_options options = {.io = sim_io(sim), .bytes_max = TABLE_BYTES};
        CHECK_INT(kv_table_create(&options, &table, nullptr), PYR_OK);
        CHECK_INT(kv_snapshot_reader_load(&reader, table, &error), PYR_OK);
        older += reader.header.position.offset == first;
        newer += reader.header.position.offset == second;
        kv_snapshot_reader_close(&reader);
        kv_table_destroy(table);
        sim_destroy(sim);
        sim_disk_destroy(image);
    }
    CHECK(older > 0);
    CHECK(newer > 0);
    CHECK_INT(older + newer, (int)(events * 20));
    free_fixture(fixture);
    sim_disk_destroy(disk);
}

/* Flips one bit in each byte in turn, and finally truncates the file. */
TEST(kv_snapshot, is_rejected_when_corrupt)
{
    enum { CHANGES = 60, KEYS = 30 };

    struct sim_disk *disk = sim_disk_create();
    struct fixture *fixture = make_fixture(disk, 6, true);
    write_changes(fixture, CHANGES, KEYS);
    (void)write_snapshot(fixture, 0, KEYS);
    struct kv_snapshot_reader reader;
    CHECK_INT(kv_snapshot_reader_open(&reader, fixture->io, FILE_PATH, nullptr), PYR_OK);
    int64_t bytes = reader.header.bytes;
    kv_snapshot_reader_close(&reader);
    for (int64_t position = 0; position <= bytes; position++) {
        bool is_truncated = position == bytes;
        CHECK(is_truncated ? sim_disk_truncate(disk, FILE_PATH, bytes - 1)
                           : sim_disk_flip(disk, FILE_PATH, position, (uint32_t)position % 8));
        struct kv_table *table = make_table(fixture, 1, true);
        enum pyr_err err = kv_snapshot_reader_open(&reader, fixture->io, FILE_PATH, nullptr);
        if (err == PYR_OK) {
            err = kv_snapshot_reader_load(&reader, table, nullptr);
            kv_snapshot_reader_close(&reader);
        }
        CHECK(err == PYR_ERR_CORRUPT || err == PYR_ERR_VERSION);
        kv_table_destroy(table);
        if (!is_truncated) {
            CHECK(sim_disk_flip(disk, FILE_PATH, position, (uint32_t)position % 8));
        }
    }
    free_fixture(fixture);
    sim_disk_destroy(disk);
}

/* The previous snapshot is kept, and the temporary file is removed. */
TEST(kv_snapshot, cleans_up_after_an_io_error)
{
    static const enum sim_kind kinds[] = {SIM_WRITE, SIM_SYNC, SIM_RENAME, SIM_OPEN};

    struct sim_disk *disk = sim_disk_create();
    struct fixture *fixture = make_fixture(disk, 7, false);
    write_changes(fixture, 2000, 1000);
    (void)write_snapshot(fixture, 0, 1000);
    size_t files = sim_disk_file_count(disk);
    for (size_t kind = 0; kind < sizeof kinds / sizeof kinds[0]; kind++) {
        const struct sim_fault fault = {.kind = kinds[kind], .name = "table.new", .nth = 1};
        sim_fault_add(fixture->sim, &fault);
        struct kv_snapshot_writer writer;
        struct kv_reader_slot *slot = kv_table_add_reader(fixture->table);
        enum pyr_err err =
            kv_snapshot_writer_open(&writer, fixture->table, slot, FILE_PATH, nullptr);
        for (bool is_done = false; err == PYR_OK && !is_done;) {
            err = kv_snapshot_writer_step(&writer, &is_done, nullptr);
        }
        const struct kv_snapshot_position position = position_of(fixture, &writer);
        if (err == PYR_OK) {
            err = kv_snapshot_writer_finish(&writer, &position, nullptr);
        }
        CHECK_INT(err, PYR_ERR_IO);
        kv_snapshot_writer_close(&writer);
        kv_table_remove_reader(fixture->table, slot);
        CHECK_INT(sim_disk_file_count(disk), files);
        expect_loaded(fixture, false);
    }
    free_fixture(fixture);
    sim_disk_destroy(disk);
}
