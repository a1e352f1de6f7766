/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests batches that bypass the WAL: partition/log/bypass.c, segment/bypass.c and wal/bypass.c.
 * The replicated log has no replica. The test plays the leader, so that it can truncate and commit
 * at any moment.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/prng.h"
#include "fault/shard_case.h"
#include "io/full_io.h"
#include "lib/case.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "partition/offline/offline.h"
#include "partition/shard/internal.h"
#include "record/builder.h"
#include "segment/bypass.h"
#include "sim/io/damage.h"
#include "wal/internal.h"

enum {
    LARGE = 50, /* Records; about 15 KiB. */
    SMALL = 3,
    BATCHES_MAX = 2048,
    STEPS = 160,
    SEGMENT_BYTES = 512 << 10,
    TICKS_MAX = 10000,
    SLOW_WRITE_NS = 100000000,
};

#define SEGMENT_PATH "/data/log-0/00000000000000000000.log"

struct rig {
    struct shard_fixture fixture;
    struct partition *log;
    struct partition_options options;
    int64_t ends[BATCHES_MAX]; /* The end offsets of the batches that this run has appended. */
    size_t count;
    int64_t floor; /* The log must reach this offset after a crash. */
};

static void rig_init(struct rig *rig, struct sim_disk *disk, bool is_replicated, uint64_t seed)
{
    *rig = (struct rig){.options = {.policy = PARTITION_POLICY_ALWAYS,
                                    .is_cached = true,
                                    .is_replicated = is_replicated,
                                    .id = {.value = {7}},
                                    .segment_bytes = SEGMENT_BYTES}};
    struct shard_fixture *fixture = &rig->fixture;
    shard_case_init(fixture, disk, seed);
    fixture->mask = 0;
    fixture->bypass_bytes = 8 * KIB;
    fixture->cache_bytes_max = 4 * MIB;
    fixture->wal_files_max = 16;
}

static enum pyr_err rig_start(struct rig *rig)
{
    struct shard_fixture *fixture = &rig->fixture;
    enum pyr_err err = shard_case_open(fixture);
    while (err == PYR_OK &&
           (err = shard_partition_open(fixture->shard, "log-0", &rig->options, &rig->log,
                                       &fixture->error)) == PYR_ERR_BUSY) {
        shard_case_tick(fixture);
        err = PYR_OK;
    }
    fixture->logs[0] = rig->log;
    return err;
}

static enum pyr_err rig_open(struct rig *rig,
                             struct sim_disk *disk,
                             bool is_replicated,
                             uint64_t seed)
{
    rig_init(rig, disk, is_replicated, seed);
    return rig_start(rig);
}

/* Run the event loop once, and tell the recording what is now acknowledged. */
static void tick(struct rig *rig)
{
    shard_case_tick(&rig->fixture);
    rig->floor = rig->log->offset_durable;
    sim_record_mark(rig->fixture.disk, (uint64_t)rig->floor);
}

/* Append @batches batches of @records each. Several arrive as committed, in one message. */
static void append(struct rig *rig, size_t records, size_t batches)
{
    static uint8_t memory[128 << 10];
    struct partition *log = rig->log;
    struct bytes rest = {memory, 0};
    int64_t offset = log->offset_end;
    for (size_t index = 0; index < batches; index++, offset += (int64_t)records) {
        struct bytes_mut space = {memory + rest.count, sizeof memory - rest.count};
        space.count = shard_case_build(&rig->fixture, 0, offset, records, space);
        batch_set_offset_and_epoch(space, offset, log->epoch);
        rest.count += space.count;
        CHECK(rig->count < BATCHES_MAX);
        rig->ends[rig->count++] = offset + (int64_t)records;
    }
    log->offset_awaited = batches > 1 ? offset : 0;
    for (int turn = 0; log->offset_end < offset; turn++) {
        size_t taken = 0;
        enum pyr_err err = log->is_replicated
                               ? partition_append_follower(log, rest, 0, &taken, nullptr)
                               : shard_case_append(&rig->fixture, 0, records);
        CHECK((err == PYR_OK || err == PYR_ERR_BUSY) && turn < TICKS_MAX);
        rest = (struct bytes){rest.data + taken, rest.count - taken};
        if (err != PYR_OK) {
            tick(rig);
        }
    }
}

static void commit(struct rig *rig, int64_t offset)
{
    if (rig->log->is_replicated) {
        CHECK_INT(partition_commit_to(rig->log, offset, nullptr), PYR_OK);
    }
}

/* Remove the last @count batches, as far as they are uncommitted, and start a new epoch. */
static void truncate_batches(struct rig *rig, size_t count)
{
    while (count-- > 0 && rig->count > 1 &&
           rig->ends[rig->count - 2] >= rig->log->offset_committed) {
        rig->count--;
    }
    int64_t offset = rig->ends[rig->count - 1];
    sim_record_mark(rig->fixture.disk, (uint64_t)(offset < rig->floor ? offset : rig->floor));
    while (partition_promise(rig->log, rig->log->epoch + 1, nullptr) == PYR_ERR_BUSY ||
           partition_truncate(rig->log, offset, nullptr) == PYR_ERR_BUSY) {
        shard_case_tick(&rig->fixture);
    }
    CHECK_INT(rig->log->offset_end, offset);
}

static void save(struct rig *rig)
{
    commit(rig, rig->log->offset_end);
    CHECK_INT(shard_save(rig->fixture.shard, nullptr), PYR_OK);
}

static uint64_t bypassed(const struct rig *rig)
{
    struct wal_counters counters;
    wal_counters(rig->fixture.shard->wal, &counters);
    return counters.bytes_bypassed;
}

/* Open a new log, and prepare it so that the next large batch bypasses the WAL. */
static void rig_prepare(struct rig *rig, struct sim_disk *disk, bool is_replicated)
{
    CHECK_INT(rig_open(rig, disk, is_replicated, 1), PYR_OK);
    for (int round = 0; round < 2; round++) {
        append(rig, LARGE, 1);
        save(rig);
    }
}

static void set_segment_bytes(struct rig *rig, uint64_t bytes)
{
    rig->options.segment_bytes = bytes;
    partition_update_options(rig->log, &rig->options);
}

static void random_step(struct rig *rig, struct prng *prng)
{
    uint64_t choice = prng_below(prng, 100);
    if (choice < 45) {
        append(rig, LARGE - 20 + prng_below(prng, 40), 1);
    } else if (choice < 55) {
        append(rig, SMALL, 1);
    } else if (choice < 63) {
        append(rig, SMALL, 20);
        commit(rig, rig->log->offset_end - (int64_t)prng_below(prng, 20) * SMALL);
        tick(rig);
        commit(rig, rig->log->offset_end);
    } else if (choice < 80) {
        commit(rig, rig->ends[rig->count - 1 - prng_below(prng, rig->count < 4 ? rig->count : 4)]);
        shard_flush_request(rig->fixture.shard);
    } else if (choice < 90 && rig->log->is_replicated) {
        truncate_batches(rig, 1 + prng_below(prng, 3));
    } else if (choice >= 90 && choice < 96) {
        shard_checkpoint_request(rig->fixture.shard);
    } else if (choice >= 96) {
        set_segment_bytes(rig, choice == 99 ? SEGMENT_BYTES / 16 : SEGMENT_BYTES);
    }
    for (uint64_t turns = prng_below(prng, 4); turns > 0; turns--) {
        tick(rig);
    }
}

/* Return the end of the log according to the offline tools, or -1 if they report damage. */
static int64_t offline_end(struct sim_disk *disk)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct offline offline;
    CHECK_INT(offline_open_in(sim_io(sim), "/data", &offline, nullptr), PYR_OK);
    const struct offline_log *log = offline_log_find(&offline, "log-0", nullptr);
    int64_t end = offline.wals[0].end.is_corrupt || log->has_gap ? -1 : log->offset_end;
    offline_close(&offline);
    sim_destroy(sim);
    return end;
}

/* Recover @image and verify it. Then flush the recovered batches into small segments, and return
 * what a crash in the middle of that leaves. */
static struct sim_disk *check_image(struct sim_disk *image,
                                    bool is_replicated,
                                    int64_t *floor,
                                    uint64_t seed)
{
    static struct rig rig;
    int64_t end = offline_end(image);
    if (rig_open(&rig, image, is_replicated, seed) != PYR_OK) {
        fail_msg("%s", rig.fixture.error.message);
    }
    CHECK_INT(rig.log->offset_end, end);
    CHECK(end >= *floor);
    *floor = end;
    set_segment_bytes(&rig, SEGMENT_BYTES / 16);
    commit(&rig, seed % 2 == 0 ? end : (rig.log->offset_committed + end) / 2);
    shard_checkpoint_request(rig.fixture.shard);
    for (uint64_t turn = 0; turn < seed % 7; turn++) {
        shard_case_tick(&rig.fixture);
    }
    struct sim_disk *next = sim_disk_crash(image, SIM_CRASH_RANDOM, case_seed(seed));
    save(&rig);
    shard_case_end(&rig.fixture);
    CHECK_INT(rig_open(&rig, image, is_replicated, seed), PYR_OK); /* Now from the segments. */
    CHECK_INT(rig.log->offset_committed, end);
    CHECK(shard_case_check(&rig.fixture, 0, false));
    shard_case_end(&rig.fixture);
    return next;
}

/* PAR-12, PAR-13, SEG-18, WAL-10 */
TEST(bypass, power_loss_at_any_point_loses_nothing_durable)
{
    static struct rig rig;
    uint64_t images = 0;
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct sim_disk *disk = sim_disk_create();
        struct prng prng = prng_of(case_seed(seed), 0);
        bool is_replicated = seed % 3 != 0;
        rig_prepare(&rig, disk, is_replicated);
        sim_record_start(disk);
        tick(&rig);
        for (int step = 0; step < STEPS; step++) {
            random_step(&rig, &prng);
        }
        sim_record_stop(disk);
        CHECK_REACHED(bypassed(&rig) > 50 * KIB);
        shard_case_crash(&rig.fixture);
        CHECK_INT(rig.fixture.allocations_live, 0);
        size_t events = sim_record_count(disk);
        for (size_t event = 1; event < events;
             event += 1 + prng_below(&prng, 1000 / case_scale(100)), images++) {
            uint64_t mark = 0;
            struct sim_disk *image =
                sim_record_image(disk, event, SIM_CRASH_RANDOM, case_seed(images), &mark);
            int64_t floor = (int64_t)mark;
            struct sim_disk *second = check_image(image, is_replicated, &floor, images);
            sim_disk_destroy(check_image(second, is_replicated, &floor, images));
            sim_disk_destroy(second);
            sim_disk_destroy(image);
        }
        sim_disk_destroy(disk);
    }
    (void)printf("# %" PRIu64 " images\n", images);
}

/* SEG-22: the flush would skip the blocks that were lost with the file, or with its end. */
TEST(bypass, a_node_fails_if_the_blocks_of_a_segment_were_deleted_or_truncated)
{
    static struct rig rig;
    for (int round = 0; round < 2; round++) {
        struct sim_disk *disk = sim_disk_create();
        struct pyr_error error;
        rig_prepare(&rig, disk, true);
        rig.fixture.shard->files.checks_files = true;
        uint64_t before = bypassed(&rig);
        append(&rig, LARGE, 1);
        CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
        CHECK(bypassed(&rig) > before);

        if (round == 0) {
            CHECK_INT(io_remove(rig.fixture.io, SEGMENT_PATH), 0);
        } else {
            CHECK(sim_disk_truncate(disk, SEGMENT_PATH, segment_log_end(rig.log->segments).bytes));
        }
        commit(&rig, rig.log->offset_end);

        CHECK_INT(shard_save(rig.fixture.shard, &error), PYR_ERR_FAILED);
        CHECK(strstr(error.message, "was deleted or truncated. Make sure"));
        shard_case_crash(&rig.fixture);
        sim_disk_destroy(disk);
    }
}

/* SEG-22: no append follows the deletion, so only the sync can notice it. */
TEST(bypass, a_checkpoint_does_not_rely_on_a_deleted_file)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, true);
    rig.fixture.shard->files.checks_files = true;
    append(&rig, LARGE, 1);
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
    commit(&rig, rig.log->offset_end);
    CHECK_INT(flush_now(rig.fixture.shard, rig.log, nullptr), PYR_OK);
    CHECK(rig.log->offset_synced < rig.log->offset_written);
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    dir_path(rig.fixture.shard->dir, rig.log->name, dir);
    segment_path(path, dir, 0, SEGMENT_KIND_DIGEST, SEGMENT_SUFFIX_NONE);

    CHECK_INT(io_remove(rig.fixture.io, path), 0);

    CHECK_INT(shard_save(rig.fixture.shard, nullptr), PYR_ERR_FAILED);
    int64_t floor = rig.log->offset_end;
    shard_case_crash(&rig.fixture);
    sim_disk_destroy(check_image(disk, true, &floor, 0));
    sim_disk_destroy(disk);
}

/* PAR-12: until a checkpoint covers a new segment, recovery may discard its file. */
TEST(bypass, new_segment_waits_for_a_checkpoint)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(rig_open(&rig, disk, true, 1), PYR_OK);
    for (int round = 0; round < 3; round++) {
        CHECK_INT(flush_now(rig.fixture.shard, rig.log, nullptr), PYR_OK);
        append(&rig, LARGE, 1);
        CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
        commit(&rig, rig.log->offset_end);
    }
    int64_t floor = rig.log->offset_end;
    shard_case_crash(&rig.fixture);

    for (uint64_t seed = 0; seed < 8; seed++) {
        struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_RANDOM, case_seed(seed));
        sim_disk_destroy(check_image(image, true, &floor, seed));
        sim_disk_destroy(image);
    }
    sim_disk_destroy(disk);
}

/* Append 60 times @batches batches of @records, and return the bytes written per 100 appended. */
static uint64_t written_percent(bool is_replicated, size_t records, size_t batches)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, is_replicated);
    set_segment_bytes(&rig, 8 * MIB);
    uint64_t written = 0;
    uint64_t appended = 0;
    for (int round = 0; round < 100; round++) {
        if (round == 40) { /* The WAL has grown, and the segment has space allocated. */
            save(&rig);
            written = sim_write_bytes(rig.fixture.sim);
            appended = rig.log->appends_bytes;
        }
        append(&rig, records, batches);
        CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
        commit(&rig, rig.log->offset_end);
        shard_flush_request(rig.fixture.shard);
    }
    save(&rig);
    written = sim_write_bytes(rig.fixture.sim) - written;
    appended = rig.log->appends_bytes - appended;
    shard_case_end(&rig.fixture);
    sim_disk_destroy(disk);
    (void)printf("# %" PRIu64 " bytes written for %" PRIu64 "\n", written, appended);
    return 100 * written / appended;
}

TEST(bypass, large_batches_and_catching_up_are_written_once)
{
    CHECK(written_percent(false, 100, 1) < 170);
    CHECK(written_percent(true, 100, 1) < 170);
    CHECK(written_percent(true, 5, 20) < 170);
}

/* Every WAL write of @rig is durable, so it flushes the device's cache, as an fsync does. */
static uint64_t cache_flushes(const struct rig *rig)
{
    struct wal_counters counters;
    wal_counters(rig->fixture.shard->wal, &counters);
    return counters.flushes + sim_count(rig->fixture.sim, SIM_SYNC);
}

/* The producer's batches arrive one by one, not in the groups in which they are acknowledged. */
TEST(bypass, eight_large_batches_in_flight_share_their_syncs)
{
    enum { RECORDS = 360 /* About 110 KB. */, IN_FLIGHT = 8, WARM_UP = 32, BATCHES = 128 };
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_init(&rig, disk, true, 1);
    rig.fixture.wal_file_bytes = MIB;
    rig.fixture.cache_bytes_max = 64 * MIB;
    rig.options.segment_bytes = 64 * MIB;
    CHECK_INT(rig_start(&rig), PYR_OK);
    for (int batch = 0; batch < WARM_UP; batch++) { /* The segment gets its space allocated. */
        append(&rig, RECORDS, 1);
        save(&rig);
    }
    int64_t offset = rig.log->offset_end;
    uint64_t flushes = cache_flushes(&rig);
    uint64_t bytes = bypassed(&rig);

    for (int batch = 0; batch < BATCHES; batch++) {
        while (rig.log->offset_end - rig.log->offset_durable >= (int64_t)IN_FLIGHT * RECORDS) {
            tick(&rig);
        }
        commit(&rig, rig.log->offset_durable);
        append(&rig, RECORDS, 1);
        tick(&rig);
    }

    flushes = cache_flushes(&rig) - flushes;
    uint64_t batches = (uint64_t)(rig.log->offset_durable - offset) / RECORDS;
    (void)printf("# %" PRIu64 " cache flushes for %" PRIu64 " batches\n", flushes, batches);
    CHECK(2 * flushes <= batches);
    CHECK(bypassed(&rig) - bytes > 100 * KIB * BATCHES);
    shard_case_destroy(&rig.fixture);
}

/* With storage.wal.dir, such a flush says nothing about the speed of the WAL's device. */
TEST(bypass, flush_of_mostly_bypassed_batches_measures_the_device_of_the_segments)
{
    enum { RECORDS = 360 /* About 110 KB. */, WARM_UP = 12 };
    static struct rig rig;
    struct disk_scheduler wal_device = {0};
    rig_init(&rig, sim_disk_create(), true, 1);
    rig.fixture.wal_file_bytes = MIB;
    rig.fixture.cache_bytes_max = 64 * MIB;
    rig.options.segment_bytes = 64 * MIB;
    CHECK_INT(rig_start(&rig), PYR_OK);
    for (int batch = 0; batch < WARM_UP; batch++) { /* The segment gets its space allocated. */
        append(&rig, RECORDS, 1);
        save(&rig);
    }
    struct wal *wal = rig.fixture.shard->wal;
    struct disk_scheduler *segment_device = wal->options.segment_scheduler;
    wal->options.scheduler = &wal_device;
    segment_device->bytes_per_s = 0;

    for (int batch = 0; batch < 4; batch++) {
        append(&rig, RECORDS, 1);
    }
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);

    CHECK(segment_device->bytes_per_s > 0);
    CHECK_INT(wal_device.bytes_per_s, 0);
    shard_case_destroy(&rig.fixture);
}

/* A replica leaves both batches to its leader. The only copy loses just the damaged one. */
TEST(bypass, damaged_batch_costs_only_its_own_records)
{
    static struct rig rig;
    for (int is_replicated = 0; is_replicated < 2; is_replicated++) {
        struct sim_disk *disk = sim_disk_create();
        rig_prepare(&rig, disk, is_replicated);
        int64_t offset = rig.log->offset_end;
        int64_t position = bypass_position(rig.log);
        append(&rig, LARGE, 1);
        append(&rig, LARGE, 1);
        CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
        shard_case_crash(&rig.fixture);
        CHECK(sim_disk_flip(disk, SEGMENT_PATH, position + 8 * KIB, 3));

        CHECK_INT(offline_end(disk), -1);

        CHECK_INT(rig_open(&rig, disk, is_replicated, 3), PYR_OK);

        CHECK(strstr(rig.fixture.report.damage, "bypassed the WAL"));
        CHECK_INT(lost_tail_is_unknown(rig.log), is_replicated);
        CHECK_INT(rig.log->offset_end, is_replicated ? offset : offset + LARGE + LARGE);
        CHECK_INT(shard_case_check(&rig.fixture, 0, false), is_replicated);
        CHECK(shard_case_check_from(&rig.fixture, 0, offset + LARGE, false));
        shard_case_end(&rig.fixture);
        sim_disk_destroy(disk);
    }
}

TEST(bypass, batches_past_the_checkpoint_survive_the_reassembly_of_their_segment)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, false);
    int64_t offset = rig.log->offset_end;
    int64_t position = bypass_position(rig.log);
    append(&rig, LARGE, 1);
    append(&rig, LARGE, 1);
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
    shard_case_crash(&rig.fixture);
    CHECK(sim_disk_flip(disk, SEGMENT_PATH, position - 8 * KIB, 3));
    CHECK(sim_disk_flip(disk, "/data/log-0/00000000000000000000.digest", 20, 3));

    for (int turn = 0; turn < 2; turn++) {
        CHECK_INT(rig_open(&rig, disk, false, 3), PYR_OK);
        CHECK_INT(rig.log->offset_end, offset + LARGE + LARGE);
        CHECK(shard_case_check_from(&rig.fixture, 0, offset, false));
        shard_case_end(&rig.fixture);
    }
    sim_disk_destroy(disk);
}

/* The file in quarantine is the last place that could have had the first batch. */
TEST(bypass, batch_that_is_damaged_in_quarantine_too_is_lost)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, false);
    int64_t offset = rig.log->offset_end;
    int64_t position = bypass_position(rig.log);
    append(&rig, LARGE, 1);
    append(&rig, LARGE, 1);
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
    shard_case_crash(&rig.fixture);
    CHECK(sim_disk_flip(disk, SEGMENT_PATH, position - 8 * KIB, 3));
    CHECK(sim_disk_flip(disk, SEGMENT_PATH, position + 8 * KIB, 3));
    CHECK(sim_disk_flip(disk, "/data/log-0/00000000000000000000.digest", 20, 3));

    CHECK_INT(rig_open(&rig, disk, false, 3), PYR_OK);

    CHECK(!shard_case_check_from(&rig.fixture, 0, offset, false));
    CHECK(shard_case_check_from(&rig.fixture, 0, offset + LARGE, false));
    CHECK_INT(rig.log->offset_end, offset + LARGE + LARGE);
    shard_case_destroy(&rig.fixture);
    CHECK_INT(rig.fixture.allocations_live, 0);
}

/* Without the WAL, these batches may be uncommitted, so a checkpoint would have to store them. */
TEST(bypass, replica_adopts_no_more_batches_than_a_checkpoint_can_store)
{
    static uint8_t value[MIB];
    static uint8_t memory[sizeof value + BLOCK_BYTES];
    static struct rig rig;
    struct builder builder;
    struct io_file *file = nullptr;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, true);
    int64_t end = rig.log->offset_end;
    int64_t position = bypass_position(rig.log);
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &(struct record){.value = {value, sizeof value}}, nullptr),
              PYR_OK);
    const struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    int32_t epoch = rig.log->epoch;
    shard_case_crash(&rig.fixture);
    struct io *io = sim_io(sim_create(&(struct sim_options){.disk = disk}));
    CHECK_INT(io_open(io, SEGMENT_PATH, IO_OPEN_WRITE, &file), 0);
    for (int64_t index = 0; index < (int64_t)(UNCOMMITTED_BYTES_MAX / sizeof value); index++) {
        batch_set_offset_and_epoch(batch, end + index, epoch);
        CHECK_INT(
            io_write_whole(io, file, (struct bytes){batch.data, batch.count}, position, false), 0);
        position += (int64_t)batch.count;
    }
    io_close(io, file);
    io_destroy(io);
    sim_damage_delete_wal(disk);

    CHECK_INT(rig_open(&rig, disk, true, 3), PYR_OK);

    CHECK_INT(rig.log->offset_end, end);
    CHECK(lost_tail_is_unknown(rig.log));
    shard_case_destroy(&rig.fixture);
}

TEST(bypass, failed_write_or_sync_is_not_acknowledged)
{
    static struct rig rig;
    for (enum sim_kind kind = SIM_WRITE; kind <= SIM_SYNC; kind++) {
        struct sim_disk *disk = sim_disk_create();
        rig_prepare(&rig, disk, false);
        int64_t offset = rig.log->offset_end;
        sim_fault_add(rig.fixture.sim, &(struct sim_fault){.kind = kind, .name = SEGMENT_PATH});
        append(&rig, LARGE, 1);

        CHECK_INT(shard_case_settle(&rig.fixture), PYR_ERR_FAILED);
        CHECK_INT(rig.log->offset_committed, offset);
        shard_case_end(&rig.fixture);
        CHECK_INT(rig.fixture.allocations_live, 0);
        /* Until a power cut, reads can still see the blocks whose sync has failed. */
        struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
        CHECK_INT(offline_end(image), offset);
        sim_disk_destroy(image);
        sim_disk_destroy(disk);
    }
}

/* Delay the next write to a file whose path contains @name. */
static void delay_write(struct rig *rig, const char *name)
{
    sim_fault_add(rig->fixture.sim, &(struct sim_fault){.kind = SIM_WRITE,
                                                        .name = name,
                                                        .effect = SIM_SLOW,
                                                        .delay_ns = SLOW_WRITE_NS});
}

/* The other replicas can commit a batch before this one has written it. */
TEST(bypass, slow_write_delays_the_wal_and_the_flush)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, true);
    int64_t offset = rig.log->offset_end;
    delay_write(&rig, SEGMENT_PATH);
    append(&rig, LARGE, 1);
    commit(&rig, rig.log->offset_end);
    for (int turn = 0; turn < 50; turn++) {
        tick(&rig);
    }
    CHECK_INT(rig.log->offset_durable, offset); /* WAL-10 */
    CHECK_INT(rig.log->offset_written, offset); /* PAR-13 */
    save(&rig);
    CHECK_INT(rig.log->offset_synced, offset + LARGE);
    shard_case_end(&rig.fixture);
    sim_disk_destroy(disk);
}

TEST(bypass, flush_does_not_write_the_blocks_that_batches_share)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, true);
    for (int batch = 0; batch < 12; batch++) {
        append(&rig, LARGE, 1);
    }
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
    commit(&rig, rig.log->offset_end);
    uint64_t writes = sim_count(rig.fixture.sim, SIM_WRITE);

    CHECK_INT(flush_now(rig.fixture.shard, rig.log, nullptr), PYR_OK);

    /* The first block and the .digest file, and then both again for the newest batch. */
    CHECK_INT(sim_count(rig.fixture.sim, SIM_WRITE) - writes, 4);
    save(&rig);
    shard_case_end(&rig.fixture);
    CHECK_INT(rig_open(&rig, disk, true, 2), PYR_OK);
    CHECK(shard_case_check(&rig.fixture, 0, false));
    shard_case_end(&rig.fixture);
    sim_disk_destroy(disk);
}

/* PAR-13 */
TEST(bypass, slow_write_delays_the_flush_of_the_batch_that_shares_its_block)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, true);
    append(&rig, LARGE, 1);
    append(&rig, LARGE, 1);
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
    int64_t offset = rig.log->offset_end;
    delay_write(&rig, SEGMENT_PATH);
    append(&rig, LARGE, 1);
    commit(&rig, rig.log->offset_end);
    for (int turn = 0; turn < 50; turn++) {
        shard_flush_request(rig.fixture.shard);
        tick(&rig);
    }
    CHECK_INT(rig.log->offset_durable, offset);
    CHECK_INT(rig.log->offset_written, offset - LARGE);
    save(&rig);
    CHECK_INT(rig.log->offset_synced, offset + LARGE);
    shard_case_end(&rig.fixture);
    sim_disk_destroy(disk);
}

TEST(bypass, recovered_batch_does_not_share_its_block)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, true);
    append(&rig, LARGE, 1);
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
    CHECK(segment_bypass_lead(rig.log->segments, bypass_position(rig.log)) > 0);
    shard_case_crash(&rig.fixture);

    CHECK_INT(rig_open(&rig, disk, true, 2), PYR_OK);

    CHECK_INT(segment_bypass_lead(rig.log->segments, bypass_position(rig.log)), 0);
    shard_case_end(&rig.fixture);
    sim_disk_destroy(disk);
}

/* Also leave the WAL idle, and near the start of a file so that the next write stays in it. */
static void rig_prepare_idle(struct rig *rig, struct sim_disk *disk, bool is_replicated)
{
    rig_prepare(rig, disk, is_replicated);
    struct wal_usage usage;
    do {
        append(rig, SMALL, 1);
        shard_case_run(&rig->fixture, 50);
        wal_usage(rig->fixture.shard->wal, &usage);
    } while (usage.position_end % usage.file_bytes > usage.file_bytes / 3);
}

TEST(bypass, lone_batch_waits_for_one_write)
{
    static struct rig rig;
    for (int is_replicated = 0; is_replicated < 2; is_replicated++) {
        struct sim_disk *disk = sim_disk_create();
        rig_prepare_idle(&rig, disk, is_replicated);
        uint64_t start_ns = io_now_mono_ns(rig.fixture.io);
        uint64_t bytes = bypassed(&rig);
        delay_write(&rig, SEGMENT_PATH);
        delay_write(&rig, "/wal/");

        append(&rig, LARGE, 1);
        CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);

        CHECK_INT((io_now_mono_ns(rig.fixture.io) - start_ns) / SLOW_WRITE_NS, 1);
        CHECK(bypassed(&rig) > bytes);
        shard_case_destroy(&rig.fixture);
    }
}

/* WAL-10: the entry reaches the disk and its blocks do not, while another append waits. */
TEST(bypass, torn_lone_batch_is_discarded_for_good)
{
    static struct rig rig;
    for (int round = 0; round < 4; round++) {
        bool is_replicated = round % 2 == 1;
        struct sim_disk *disk = sim_disk_create();
        rig_prepare_idle(&rig, disk, is_replicated);
        int64_t offset = rig.log->offset_end;
        delay_write(&rig, SEGMENT_PATH);
        append(&rig, LARGE, 1);
        shard_case_run(&rig.fixture, 10);
        append(&rig, SMALL, 1);
        shard_case_run(&rig.fixture, 10);
        disk = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
        shard_case_destroy(&rig.fixture);

        CHECK_INT(offline_end(disk), offset);
        CHECK_INT(rig_open(&rig, disk, is_replicated, 2), PYR_OK);
        CHECK_INT(rig.log->offset_end, offset);
        CHECK(strstr(rig.fixture.report.truncate_reason, "torn write"));
        if (round >= 2) {
            append(&rig, SMALL, 1);
            CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
            offset += SMALL;
        }
        disk = sim_disk_crash(disk, SIM_CRASH_NONE, 2);
        shard_case_destroy(&rig.fixture);

        CHECK_INT(rig_open(&rig, disk, is_replicated, 3), PYR_OK);
        CHECK_INT(rig.log->offset_end, offset);
        CHECK(!strstr(rig.fixture.report.truncate_reason, "torn write"));
        shard_case_destroy(&rig.fixture);
    }
}

/* Any later WAL write proves that the blocks were durable: the one after an idle period, or an
 * append that was submitted while the batch's entry was still in flight. */
TEST(bypass, damaged_lone_batch_is_not_taken_for_torn)
{
    static struct rig rig;
    for (int is_idle = 0; is_idle < 2; is_idle++) {
        struct sim_disk *disk = sim_disk_create();
        rig_prepare_idle(&rig, disk, true);
        int64_t position = bypass_position(rig.log);
        delay_write(&rig, "/wal/");
        append(&rig, LARGE, 1);
        shard_case_run(&rig.fixture, is_idle ? 200 : 10);
        if (!is_idle) {
            append(&rig, SMALL, 1);
            CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
        }
        disk = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
        shard_case_destroy(&rig.fixture);
        CHECK(sim_disk_flip(disk, SEGMENT_PATH, position + 8 * KIB, 3));

        CHECK_INT(offline_end(disk), -1);
        CHECK_INT(rig_open(&rig, disk, true, 2), PYR_OK);
        CHECK(lost_tail_is_unknown(rig.log));
        shard_case_destroy(&rig.fixture);
    }
}

/* A killed process can leave blocks that are readable, but not durable. */
TEST(bypass, recovery_makes_the_last_blocks_durable)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare(&rig, disk, true);
    int64_t position = bypass_position(rig.log) + 8 * KIB;
    append(&rig, LARGE, 1);
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
    int64_t offset = rig.log->offset_end;
    struct io *io = rig.fixture.io;
    struct io_file *file = nullptr;
    uint8_t byte = 0;
    CHECK_INT(io_open(io, SEGMENT_PATH, IO_OPEN_READ | IO_OPEN_WRITE, &file), 0);
    CHECK_INT(io_read_exact(io, file, (struct bytes_mut){&byte, 1}, position), 0);
    CHECK(sim_disk_flip(disk, SEGMENT_PATH, position, 3));
    CHECK_INT(io_write_whole(io, file, (struct bytes){&byte, 1}, position, false), 0);
    io_close(io, file);
    shard_case_crash(&rig.fixture);

    CHECK_INT(rig_open(&rig, disk, true, 2), PYR_OK);

    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
    CHECK_INT(offline_end(image), offset);
    sim_disk_destroy(image);
    shard_case_destroy(&rig.fixture);
}

/* A failed sync forgets its blocks, although reads still see them. The next sync succeeds without
 * writing them. */
TEST(bypass, recovery_writes_the_blocks_of_a_failed_sync_again)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare_idle(&rig, disk, false);
    int64_t offset = rig.log->offset_end + LARGE;
    sim_fault_add(rig.fixture.sim, &(struct sim_fault){.kind = SIM_SYNC, .name = SEGMENT_PATH});
    append(&rig, LARGE, 1);
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_ERR_FAILED);
    shard_case_end(&rig.fixture);

    CHECK_INT(rig_open(&rig, disk, false, 2), PYR_OK);

    CHECK_INT(rig.log->offset_committed, offset);
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
    CHECK_INT(offline_end(image), offset);
    sim_disk_destroy(image);
    shard_case_destroy(&rig.fixture);
}

/* A write may destroy its sectors, so recovery must leave durable blocks alone. */
TEST(bypass, power_loss_during_recovery_keeps_the_last_batch)
{
    static struct rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_prepare_idle(&rig, disk, false);
    append(&rig, LARGE, 1);
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
    int64_t offset = rig.log->offset_end;
    shard_case_crash(&rig.fixture);

    sim_record_start(disk);
    CHECK_INT(rig_open(&rig, disk, false, 2), PYR_OK);
    sim_record_stop(disk);

    for (size_t event = 0; event < sim_record_count(disk); event++) {
        /* Only one crash in eight leaves garbage. */
        uint64_t seed_count = strstr(sim_record_text(disk, event), "begin write") ? 40 : 1;
        for (uint64_t seed = 0; seed < seed_count; seed++) {
            struct sim_disk *image =
                sim_record_image(disk, event, SIM_CRASH_RANDOM, seed, &(uint64_t){0});
            CHECK_INT(offline_end(image), offset);
            sim_disk_destroy(image);
        }
    }
    shard_case_destroy(&rig.fixture);
}

/* Zeros in place of missing blocks would pass this batch's checksum. The flush would then skip
 * blocks that the file does not have. */
TEST(bypass, a_batch_of_zeros_is_not_in_place_if_its_file_is_too_short)
{
    static struct rig rig;
    static const uint8_t zeros[16 * KIB];
    static uint8_t memory[32 * KIB];
    struct sim_disk *disk = sim_disk_create();
    struct builder builder;
    size_t taken = 0;
    rig_prepare(&rig, disk, true);
    int64_t offset = rig.log->offset_end;
    int64_t position = bypass_position(rig.log);
    uint64_t before = bypassed(&rig);

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &(struct record){.value = {zeros, sizeof zeros}}, nullptr),
              PYR_OK);
    const struct bytes batch = {memory, builder_seal(&builder, &BATCH_IDENTITY_NONE).count};
    batch_set_offset_and_epoch((struct bytes_mut){memory, batch.count}, offset, rig.log->epoch);
    CHECK_INT(partition_append_follower(rig.log, batch, 0, &taken, nullptr), PYR_OK);
    CHECK_INT(shard_case_settle(&rig.fixture), PYR_OK);
    CHECK(bypassed(&rig) > before);
    shard_case_crash(&rig.fixture);
    CHECK(sim_disk_truncate(disk, SEGMENT_PATH, position));

    CHECK_INT(rig_open(&rig, disk, true, 3), PYR_OK);

    rig.fixture.shard->files.checks_files = true;
    save(&rig);
    CHECK_INT(rig.log->offset_end, offset);
    shard_case_destroy(&rig.fixture);
}
