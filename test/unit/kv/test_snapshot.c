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

struct life {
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

static struct kv_table *make_table(struct life *life, uint64_t seed, bool is_ordered)
{
    const struct kv_table_options options = {.io = life->io,
                                             .seed = seed,
                                             .bytes_max = TABLE_BYTES,
                                             .is_ordered = is_ordered};
    struct kv_table *table = NULL;
    CHECK_INT(kv_table_create(&options, &table, NULL), PYR_OK);
    return table;
}

static struct life *make_life(struct sim_disk *disk, uint64_t seed, bool is_ordered)
{
    struct life *life = calloc(1, sizeof *life);
    CHECK(life);
    life->sim = sim_create(&(struct sim_options){.disk = disk, .seed = seed});
    life->io = sim_io(life->sim);
    life->table = make_table(life, seed, is_ordered);
    life->log = calloc(CHANGES_MAX, sizeof *life->log);
    CHECK(life->log);
    life->prng = prng_of(seed, 0);
    for (uint32_t key = 0; key < KEYS_MAX; key++) {
        life->newest[key] = -1;
    }
    (void)!io_make_folder(life->io, "/log");
    return life;
}

static void end_life(struct life *life)
{
    kv_table_destroy(life->table);
    sim_destroy(life->sim);
    free(life->log);
    free(life);
}

static void fold(struct life *life, struct kv_table *table, int64_t offset)
{
    uint8_t key[24];
    uint8_t value[VALUE_MAX];
    const struct change *said = &life->log[offset];
    const struct kv_change change = {.key = key_of(said->key, key),
                                     .value = value_of(offset, value),
                                     .is_deletion = said->is_deletion,
                                     .end_ms = offset % 5 == 0 ? INT64_MAX - offset : 0};
    struct kv_entry *entry = NULL;
    CHECK_INT(kv_table_stage(table, &change, &entry, NULL), PYR_OK);
    if (prng_below(&life->prng, 16) == 0) { /* Simulate an append that fails once. */
        kv_table_revoke(table, entry);
        CHECK_INT(kv_table_stage(table, &change, &entry, NULL), PYR_OK);
    }
    kv_table_confirm(table, entry, offset);
}

/* Append @count random changes to the first @keys keys, and occasionally publish and prune. */
static void work(struct life *life, int count, uint32_t keys)
{
    for (int round = 0; round < count; round++) {
        int64_t offset = life->offset_end++;
        CHECK(offset < CHANGES_MAX);
        struct change *said = &life->log[offset];
        said->key = (uint32_t)prng_below(&life->prng, keys);
        said->is_deletion = prng_below(&life->prng, 4) == 0;
        life->newest[said->key] = offset;
        fold(life, life->table, offset);
        if (prng_below(&life->prng, 8) == 0) {
            kv_table_show(life->table, life->offset_end);
            kv_table_settle(life->table);
        }
    }
}

static struct kv_saved_place place_of(const struct life *life, const struct kv_saver *saver)
{
    return (struct kv_saved_place){.log = {.value = {7}},
                                   .offset = saver->offset,
                                   .offset_end = life->offset_end,
                                   .epoch = 3,
                                   .crc = 4};
}

/* Write a snapshot, making @count changes after each step. Returns the snapshot's offset. */
static int64_t save(struct life *life, int count, uint32_t keys)
{
    struct kv_saver saver;
    struct pyr_error error = {0};
    struct kv_seat *seat = kv_table_join(life->table);
    CHECK_INT(kv_saver_open(&saver, life->table, seat, FILE_PATH, &error), PYR_OK);
    saver.block.count = BLOCK_SMALL;
    bool is_over = false;
    while (!is_over) {
        CHECK_INT(kv_saver_step(&saver, &is_over, &error), PYR_OK);
        work(life, count, keys);
    }
    kv_table_show(life->table, life->offset_end);
    const struct kv_saved_place place = place_of(life, &saver);
    CHECK_INT(kv_saver_end(&saver, &place, &error), PYR_OK);
    kv_saver_close(&saver);
    kv_table_leave(life->table, seat);
    return place.offset;
}

/* Check that @table has the newest value of each key. */
static void expect_all(const struct life *life, struct kv_table *table)
{
    struct kv_seat *seat = kv_table_join(table);
    for (uint32_t key = 0; key < KEYS_MAX; key++) {
        uint8_t data[24];
        uint8_t value[VALUE_MAX];
        int64_t newest = life->newest[key];
        const struct kv_entry *entry = kv_table_get(table, seat, key_of(key, data));
        CHECK_INT(entry != NULL, newest >= 0 && !life->log[newest].is_deletion);
        if (entry) {
            CHECK_INT(kv_entry_version(entry), newest);
            CHECK(bytes_equal(kv_entry_value(entry), value_of(newest, value)));
            CHECK_INT(entry->has_end, newest % 5 == 0);
        }
    }
    kv_table_leave(table, seat);
}

/* Check that the snapshot plus the log's tail matches the whole log. */
static void expect_loaded(struct life *life, bool is_ordered)
{
    struct kv_loader loader;
    struct pyr_error error = {0};
    CHECK_INT(kv_loader_open(&loader, life->io, FILE_PATH, &error), PYR_OK);
    struct kv_table *table = make_table(life, loader.head.seed, is_ordered);
    CHECK_INT(kv_loader_fill(&loader, table, &error), PYR_OK);
    for (int64_t offset = loader.head.place.offset; offset < life->offset_end; offset++) {
        fold(life, table, offset);
    }
    kv_table_show(table, life->offset_end);
    kv_table_settle(table);
    expect_all(life, table);
    kv_loader_close(&loader);
    kv_table_destroy(table);
}

/* Keys change and the index splits between snapshot steps. Snapshots of ordered and unordered
 * tables are interchangeable (KV-13, KV-14). */
TEST(kv_saved, is_what_the_log_says_however_much_is_written_meanwhile)
{
    for (uint64_t seed = 1; seed <= case_scale(8); seed++) {
        struct sim_disk *disk = sim_disk_create();
        struct life *life = make_life(disk, seed, seed % 2 == 0);
        uint32_t keys = seed % 4 < 2 ? KEYS_MAX : KEYS_MAX / 8;
        work(life, KEYS_MAX / 4, keys / 2);
        int64_t first = save(life, 200, keys);
        expect_loaded(life, seed % 3 == 0);
        work(life, 1000, keys);
        CHECK(save(life, 0, keys) > first);
        expect_loaded(life, seed % 2 == 0);
        end_life(life);
        sim_disk_destroy(disk);
    }
}

/* A crash at any point leaves either the old or the new snapshot. */
TEST(kv_saved, is_replaced_whole_or_not_at_all)
{
    enum { CHANGES = 600, KEYS = 300 };

    struct sim_disk *disk = sim_disk_create();
    struct life *life = make_life(disk, 5, false);
    CHECK_INT(io_sync_folder(life->io, "/"), 0);
    work(life, CHANGES, KEYS);
    int64_t first = save(life, 0, KEYS);
    work(life, CHANGES, KEYS);
    sim_record_start(disk);
    int64_t second = save(life, 0, KEYS);
    sim_record_stop(disk);

    int older = 0;
    int newer = 0;
    size_t events = sim_record_count(disk);
    for (uint64_t number = 0; number < events * 20; number++) {
        uint64_t mark = 0;
        struct sim_disk *image =
            sim_record_image(disk, number % events, SIM_CRASH_RANDOM, number, &mark);
        struct sim *sim = sim_create(&(struct sim_options){.disk = image, .seed = number});
        struct kv_loader loader;
        struct pyr_error error = {0};
        CHECK_INT(kv_loader_open(&loader, sim_io(sim), FILE_PATH, &error), PYR_OK);
        struct kv_table *table = NULL;
        const struct kv_table_options options = {.io = sim_io(sim), .bytes_max = TABLE_BYTES};
        CHECK_INT(kv_table_create(&options, &table, NULL), PYR_OK);
        CHECK_INT(kv_loader_fill(&loader, table, &error), PYR_OK);
        older += loader.head.place.offset == first;
        newer += loader.head.place.offset == second;
        kv_loader_close(&loader);
        kv_table_destroy(table);
        sim_destroy(sim);
        sim_disk_destroy(image);
    }
    CHECK(older > 0);
    CHECK(newer > 0);
    CHECK_INT(older + newer, (int)(events * 20));
    end_life(life);
    sim_disk_destroy(disk);
}

/* Flips one bit in each byte in turn, and finally truncates the file. */
TEST(kv_saved, is_refused_when_damaged)
{
    enum { CHANGES = 60, KEYS = 30 };

    struct sim_disk *disk = sim_disk_create();
    struct life *life = make_life(disk, 6, true);
    work(life, CHANGES, KEYS);
    (void)save(life, 0, KEYS);
    struct kv_loader loader;
    CHECK_INT(kv_loader_open(&loader, life->io, FILE_PATH, NULL), PYR_OK);
    int64_t bytes = loader.head.bytes;
    kv_loader_close(&loader);
    for (int64_t position = 0; position <= bytes; position++) {
        bool is_cut = position == bytes;
        CHECK(is_cut ? sim_disk_cut(disk, FILE_PATH, bytes - 1)
                     : sim_disk_flip(disk, FILE_PATH, position, (uint32_t)position % 8));
        struct kv_table *table = make_table(life, 1, true);
        enum pyr_err err = kv_loader_open(&loader, life->io, FILE_PATH, NULL);
        if (err == PYR_OK) {
            err = kv_loader_fill(&loader, table, NULL);
            kv_loader_close(&loader);
        }
        CHECK(err == PYR_ERR_CORRUPT || err == PYR_ERR_VERSION);
        kv_table_destroy(table);
        if (!is_cut) {
            CHECK(sim_disk_flip(disk, FILE_PATH, position, (uint32_t)position % 8));
        }
    }
    end_life(life);
    sim_disk_destroy(disk);
}

/* The previous snapshot is kept, and the temporary file is removed. */
TEST(kv_saved, leaves_nothing_behind_when_it_fails)
{
    static const enum sim_kind kinds[] = {SIM_WRITE, SIM_SYNC, SIM_RENAME, SIM_OPEN};

    struct sim_disk *disk = sim_disk_create();
    struct life *life = make_life(disk, 7, false);
    work(life, 2000, 1000);
    (void)save(life, 0, 1000);
    size_t files = sim_disk_file_count(disk);
    for (size_t kind = 0; kind < sizeof kinds / sizeof kinds[0]; kind++) {
        const struct sim_fault fault = {.kind = kinds[kind], .name = "table.new", .nth = 1};
        sim_fault_add(life->sim, &fault);
        struct kv_saver saver;
        struct kv_seat *seat = kv_table_join(life->table);
        enum pyr_err err = kv_saver_open(&saver, life->table, seat, FILE_PATH, NULL);
        for (bool is_over = false; err == PYR_OK && !is_over;) {
            err = kv_saver_step(&saver, &is_over, NULL);
        }
        const struct kv_saved_place place = place_of(life, &saver);
        if (err == PYR_OK) {
            err = kv_saver_end(&saver, &place, NULL);
        }
        CHECK_INT(err, PYR_ERR_IO);
        kv_saver_close(&saver);
        kv_table_leave(life->table, seat);
        CHECK_INT(sim_disk_file_count(disk), files);
        expect_loaded(life, false);
    }
    end_life(life);
    sim_disk_destroy(disk);
}
