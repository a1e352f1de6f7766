/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Crash test for a key-value table backed by a log (KV-10, KV-14, KV-15).
 *
 * After a simulated power loss, the table is rebuilt from its snapshot file and the log, or from
 * the log alone. After every batch it must equal a plain replay of the log. The workload rolls and
 * compacts the log, writes during snapshots, and purges tombstones that a snapshot covers.
 *
 * The log comes from shard_case. The environment variable CRASH_IMAGES sets the number of crash
 * images.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/limits.h"
#include "fault/shard_case.h"
#include "kv/engine.h"
#include "kv/replay.h"
#include "kv/snapshot_format.h"
#include "lib/case.h"
#include "unit/kv/kv_case.h"

enum {
    KEYS_LOG = 3,
    ROUNDS = 260,
    COMPACT_EVERY = 20, /* Rounds between opportunities for compaction. */
    SAVE_EVERY = 200,   /* Rare, so that the log is compacted several times between snapshots. */
    SAVE_FIRST = 40,    /* Round of the first snapshot. */
    READ_BYTES = 64 << 10,
    IMAGES_DEFAULT = 6000,
    KEYS = 256,
    BLOCK_SMALL = 512,
};

#define TABLE_BYTES ((uint64_t)4 << 20)

/* A log, its table, and the offset up to which the log has been applied. */
struct owner {
    struct shard_fixture life;
    struct kv_table *table;
    int64_t offset;
    /* The table is comparable only from this offset on: the snapshot is fuzzy, and earlier records
     * may be compacted. */
    int64_t offset_consistent;
};

/* Open only the compacted log on @disk. */
static void begin(struct owner *owner, struct sim_disk *disk, uint64_t seed)
{
    shard_case_init(&owner->life, disk, seed);
    owner->life.mask = 1U << KEYS_LOG;
    assert_int_equal(shard_case_open(&owner->life), PYR_OK);
}

static struct kv_table *make_table(struct io *io, uint64_t seed)
{
    const struct kv_table_options options = {.io = io,
                                             .seed = seed,
                                             .bytes_max = TABLE_BYTES,
                                             .is_ordered = seed % 2 == 0};
    struct kv_table *table = nullptr;
    assert_int_equal(kv_table_create(&options, &table, nullptr), PYR_OK);
    return table;
}

static void path_of(const struct shard_fixture *life, char *path)
{
    char dir[PATH_BYTES_MAX];
    dir_path(&life->dir, shard_case_name(KEYS_LOG), dir);
    segment_path_join(path, dir, SEGMENT_TABLE_FILE_NAME);
}

static void expect_equal(struct kv_table *table, const struct kv_map *map)
{
    struct kv_reader_slot *seat = kv_table_add_reader(table);
    for (int number = 0; number < KEYS; number++) {
        uint8_t key = (uint8_t)number;
        struct kv_view view;
        const struct kv_entry *entry = kv_table_get(table, seat, (struct bytes){&key, 1});
        CHECK_INT(entry != nullptr, kv_map_get(map, (struct bytes){&key, 1}, &view));
        if (entry) {
            CHECK_INT(kv_entry_version(entry), view.version);
            CHECK(bytes_equal(kv_entry_value(entry), view.value));
        }
    }
    kv_table_remove_reader(table, seat);
}

/* Apply the batches in @run to the table and to @map, if not NULL. Compare the two after each new
 * batch. */
static void apply_batches(struct bytes run,
                          struct owner *owner,
                          struct kv_map *map,
                          int64_t *map_offset)
{
    while (run.count > 0) {
        struct batch_header header;
        struct pyr_error error = {0};
        assert_int_equal(batch_header_read(run, &header, &error), PYR_OK);
        struct bytes batch = {run.data, header.bytes};
        bool is_new = batch_offset_end(&header) > owner->offset;
        if (is_new) {
            struct kv_engine engine = {.table = owner->table};
            assert_int_equal(kv_engine_replay(&engine, batch, INT64_MAX, &owner->offset, &error),
                             PYR_OK);
        }
        if (map) {
            assert_int_equal(kv_map_replay(map, batch, map_offset, &error), PYR_OK);
        }
        if (map && is_new && owner->offset >= owner->offset_consistent) {
            expect_equal(owner->table, map);
        }
        run = (struct bytes){run.data + header.bytes, run.count - header.bytes};
    }
}

/* Apply the log from @offset to its high watermark. */
static void apply_log(struct owner *owner, int64_t offset, struct kv_map *map)
{
    static uint8_t buffer[READ_BYTES];
    struct partition *log = owner->life.logs[KEYS_LOG];
    struct segment_cursor cursor = {0};
    struct cache_cursor place = {0};
    int64_t map_offset = offset;
    while (offset < log->offset_committed) {
        struct partition_view view;
        struct pyr_error error = {0};
        assert_int_equal(partition_view_acquire(log, offset, &place, &view, &error), PYR_OK);
        struct segment_run run = {.offset_next = view.offset_next, .data = view.data};
        if (view.kind == PARTITION_VIEW_SEGMENT) {
            const struct segment_read want = {.offset = offset,
                                              .offset_end = view.offset_end,
                                              .bytes_max = sizeof buffer,
                                              .buffer = {buffer, sizeof buffer},
                                              .cursor = &cursor};
            assert_int_equal(segment_view_read(&view.segment, &want, &run, &error), PYR_OK);
        }
        apply_batches(run.data, owner, map, &map_offset);
        if (run.handle) {
            segment_handle_release(run.handle);
        }
        partition_view_release(log, &view);
        CHECK(run.offset_next > offset);
        offset = run.offset_next;
    }
}

/* Write a snapshot of the table, appending to the log between steps. */
static void save(struct owner *owner)
{
    char path[PATH_BYTES_MAX];
    struct kv_snapshot_writer saver;
    struct pyr_error error = {0};
    struct kv_reader_slot *seat = kv_table_add_reader(owner->table);
    path_of(&owner->life, path);
    assert_int_equal(kv_snapshot_writer_open(&saver, owner->table, seat, path, &error), PYR_OK);
    saver.block.count = BLOCK_SMALL;
    for (bool is_over = false; !is_over;) {
        assert_int_equal(kv_snapshot_writer_step(&saver, &is_over, &error), PYR_OK);
        assert_int_equal(shard_case_append(&owner->life, KEYS_LOG, 3), PYR_OK);
        assert_int_equal(shard_case_settle(&owner->life), PYR_OK);
        apply_log(owner, owner->offset, nullptr);
    }
    struct partition *log = owner->life.logs[KEYS_LOG];
    while (shard_case_acked(&owner->life, KEYS_LOG) < owner->offset) {
        shard_sync_start(owner->life.shard);
        shard_case_tick(&owner->life);
    }
    const struct kv_snapshot_position saved = {.log = log->id,
                                               .offset_start = log->offset_start,
                                               .offset = saver.offset,
                                               .offset_end = owner->offset};
    assert_int_equal(kv_snapshot_writer_finish(&saver, &saved, &error), PYR_OK);
    kv_snapshot_writer_close(&saver);
    kv_table_remove_reader(owner->table, seat);
    partition_purge_below(log, saved.offset);
}

/* Run the workload on @disk. Return the offset up to which tombstones were purged. */
static int64_t run_workload(struct owner *owner, struct sim_disk *disk)
{
    begin(owner, disk, 5);
    owner->table = make_table(owner->life.io, 1);
    for (uint64_t round = 1; round <= ROUNDS; round++) {
        assert_int_equal(shard_case_append(&owner->life, KEYS_LOG, 1 + round * round % 13), PYR_OK);
        assert_int_equal(shard_case_settle(&owner->life), PYR_OK);
        apply_log(owner, owner->offset, nullptr);
        if (round % SAVE_EVERY == SAVE_FIRST) {
            save(owner);
        }
        if (round % COMPACT_EVERY == 0) {
            sim_advance(owner->life.sim, RETENTION_CHECK_NS);
        }
    }
    int64_t purged_to = owner->life.logs[KEYS_LOG]->cleaned.purged_to;
    kv_table_destroy(owner->table);
    shard_case_crash(&owner->life);
    return purged_to;
}

/* Create the table and load its snapshot. Return whether a snapshot existed. */
static bool load(struct owner *owner, uint64_t seed)
{
    char path[PATH_BYTES_MAX];
    struct kv_snapshot_reader loader;
    struct pyr_error error = {0};
    path_of(&owner->life, path);
    owner->table = make_table(owner->life.io, seed);
    owner->offset = 0;
    const struct partition *log = owner->life.logs[KEYS_LOG];
    owner->offset_consistent = log->checkpoint.durable.segment;
    enum pyr_err err = kv_snapshot_reader_open(&loader, owner->life.io, path, &error);
    if (err != PYR_OK) {
        assert_int_equal(err, PYR_ERR_NOT_FOUND);
        return false;
    }
    CHECK(log_id_equal(&loader.header.position.log, &log->id));
    /* The snapshot covers only durable records. */
    CHECK(loader.header.position.offset_end <= log->offset_committed);
    CHECK(loader.header.position.offset >= log->checkpoint.durable.purge); /* KV-15 */
    assert_int_equal(kv_snapshot_reader_load(&loader, owner->table, &error), PYR_OK);
    owner->offset = loader.header.position.offset;
    if (loader.header.position.offset_end > owner->offset_consistent) {
        owner->offset_consistent = loader.header.position.offset_end;
    }
    kv_snapshot_reader_close(&loader);
    return true;
}

TEST(crash_kv, recovered_table_matches_log)
{
    static struct owner owner;
    struct sim_disk *disk = sim_disk_create();
    sim_record_start(disk);
    CHECK(run_workload(&owner, disk) > 0);
    sim_record_stop(disk);

    const char *text = getenv("CRASH_IMAGES");
    uint64_t images = text ? strtoull(text, nullptr, 10) : case_scale(IMAGES_DEFAULT);
    size_t events = sim_record_count(disk);
    uint64_t loaded = 0;
    for (uint64_t number = 0; number < images; number++) {
        uint64_t mark = 0;
        size_t event = (size_t)(number * 7919 % events);
        struct sim_disk *image =
            sim_record_image(disk, event, SIM_CRASH_RANDOM, case_seed(number), &mark);
        begin(&owner, image, 1 + number);
        loaded += load(&owner, number);
        struct kv_map map;
        kv_map_init(&map, owner.life.io, number, TABLE_BYTES);
        apply_log(&owner, owner.life.logs[KEYS_LOG]->offset_start, &map);
        expect_equal(owner.table, &map);
        CHECK(shard_case_check(&owner.life, KEYS_LOG, false));
        kv_map_clear(&map);
        kv_table_destroy(owner.table);
        shard_case_crash(&owner.life);
        sim_disk_destroy(image);
    }
    CHECK(loaded > images / 2);
    (void)printf("# %" PRIu64 " images of %zu events, %" PRIu64 " with a saved table\n", images,
                 events, loaded);
    sim_disk_destroy(disk);
}
