/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests WAL replay in partition/recovery/recovery.c with hand-written entries that normal operation
 * does not produce. Also covers partition/recovery/replay_rules.c.
 */
#include <errno.h>

#include "base/limits.h"
#include "fault/shard_case.h"
#include "io/ops.h"
#include "lib/case.h"
#include "partition/log/wal_cursor.h"
#include "partition/offline/offline.h"
#include "partition/recovery/recovery.h"
#include "partition/shard/internal.h"
#include "partition/shard/shard.h"
#include "record/batch.h"
#include "record/builder.h"
#include "sim/io/damage.h"

enum { HOUR_NS_LOW = 3600, BATCH_SPACE = 4096 };

static const uint64_t hour_ns = HOUR_NS_LOW * UINT64_C(1000000000);

/* Open a store that flushes only when its cache is full. */
static enum pyr_err open_store(struct shard_fixture *life,
                               struct sim_disk *disk,
                               uint64_t cache_bytes)
{
    shard_case_init(life, disk, 5);
    life->cache_bytes_max = cache_bytes;
    life->buffer_time_ns = hour_ns;
    life->wal_files_max = 16;
    enum pyr_err err = shard_case_open(life);
    if (err != PYR_OK) {
        (void)print_message("# %s\n", life->error.message);
    }
    return err;
}

/* Append @count one-record batches to log 0 and wait until they are durable. */
static void append_each(struct shard_fixture *life, int count)
{
    for (int index = 0; index < count; index++) {
        CHECK_INT(shard_case_append(life, 0, 1), PYR_OK);
    }
    CHECK_INT(shard_case_settle(life), PYR_OK);
}

/* Write @entry to the WAL and crash once it is durable. */
static void write_entry_and_crash(struct shard_fixture *life, const struct wal_entry *entry)
{
    const struct wal_need need = {.kind = WAL_NEED_DURABLE_NOW};
    struct wal *wal = life->shard->wal;
    uint64_t position = 0;
    CHECK_INT(wal_append(wal, entry, need, &position, &life->error), PYR_OK);
    while (wal_durable_position(wal) < position) {
        shard_case_tick(life);
    }
    shard_case_crash(life);
}

/* Return a WAL entry for @log at @offset, with the next higher epoch. */
static struct wal_entry entry_above(const struct partition *log,
                                    enum wal_entry_kind kind,
                                    int64_t offset)
{
    return (struct wal_entry){.kind = kind,
                              .log = log->id,
                              .offset = offset,
                              .epoch = log->epoch + 1,
                              .number = log->entry_number + 1};
}

TEST(recovery, refuses_to_truncate_an_unreplicated_log)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    CHECK_INT(open_store(&life, disk, 0), PYR_OK);
    append_each(&life, 5);
    const struct wal_entry entry = entry_above(life.logs[0], WAL_ENTRY_TRUNCATE, 3);
    write_entry_and_crash(&life, &entry);

    enum pyr_err err = open_store(&life, disk, 0);

    CHECK_INT(err, PYR_ERR_CORRUPT);
    CHECK(strstr(life.error.message, "is not replicated") != nullptr);
    shard_case_destroy(&life);
}

/* Build a batch of one record in @space, and return its size. */
static size_t build_batch(struct bytes_mut space, bool is_continued)
{
    struct builder builder;
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    const struct record record = {.timestamp = 1, .value = {(const uint8_t *)"new", 3}};

    if (is_continued) {
        stamp.base_sequence = BATCH_SEQUENCE_CONTINUED;
    }
    builder_init(&builder, space);
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    return builder_seal(&builder, &stamp).count;
}

/* Return what the offline tools find for the log @name on @disk. Its pointers are invalid. */
static struct offline_log inspect_log(struct sim_disk *disk, const char *name)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct offline offline;

    CHECK_INT(offline_open_batches(sim_io(sim), "/data", &offline, nullptr), PYR_OK);
    const struct offline_log log = *offline_log_find(&offline, name, nullptr);
    offline_close(&offline);
    sim_destroy(sim);
    return log;
}

/* The log has 5 records. The offline tools must notice what recovery refuses. */
TEST(recovery, refuses_an_append_that_does_not_continue_the_log)
{
    static const struct {
        int64_t offset;
        uint64_t entries_skipped;
        const char *message;
    } rows[] = {
        {2, 0, "is not replicated"}, /* The higher epoch would imply a truncation. */
        {6, 0, "the WAL continues at offset 6, but the log ends at 5"},
        {5, 1, "the WAL has entry 8 after entry 6"},
    };

    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        uint8_t space[BATCH_SPACE];
        CHECK_INT(open_store(&life, disk, 0), PYR_OK);
        append_each(&life, 5);
        size_t bytes = build_batch((struct bytes_mut){space, sizeof space}, false);
        struct wal_entry entry = entry_above(life.logs[0], WAL_ENTRY_APPEND, rows[index].offset);
        batch_set_offset_and_epoch((struct bytes_mut){space, bytes}, entry.offset, entry.epoch);
        entry.number += rows[index].entries_skipped;
        entry.parts[0] = (struct bytes){space, BATCH_HEADER_BYTES};
        entry.parts[1] = (struct bytes){space + BATCH_HEADER_BYTES, bytes - BATCH_HEADER_BYTES};
        entry.checked_bytes = BATCH_HEADER_BYTES;
        write_entry_and_crash(&life, &entry);
        CHECK(inspect_log(disk, shard_case_name(0)).has_gap);

        enum pyr_err err = open_store(&life, disk, 0);

        CHECK_INT(err, PYR_ERR_CORRUPT);
        CHECK(strstr(life.error.message, rows[index].message) != nullptr);
        shard_case_destroy(&life);
    }
}

/* The offline tools must notice what recovery refuses. */
TEST(recovery, refuses_a_reset_without_its_payload_or_below_the_commit_offset)
{
    static const uint8_t payload[24];

    for (size_t has_payload = 0; has_payload < 2; has_payload++) {
        struct shard_fixture life;
        shard_case_open_logs(&life, sim_disk_create(), 5, 0);
        struct partition *replica = shard_case_open_replica(&life);
        shard_case_follow_clock(replica, 1025, 1);
        CHECK_INT(partition_commit_to(replica, 1, nullptr), PYR_OK);
        CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
        struct wal_entry entry = entry_above(replica, WAL_ENTRY_RESTART, has_payload ? 0 : 9);
        entry.parts[0] = (struct bytes){payload, has_payload * sizeof payload};
        entry.checked_bytes = (uint32_t)entry.parts[0].count;
        write_entry_and_crash(&life, &entry);
        CHECK(inspect_log(life.disk, "replica-0").has_gap);

        enum pyr_err err = open_store(&life, life.disk, 0);

        CHECK_INT(err, PYR_ERR_CORRUPT);
        CHECK(strstr(life.error.message, "restart the log at offset") != nullptr);
        shard_case_destroy(&life);
    }
}

/* The offline tools must notice what recovery refuses. */
TEST(recovery, refuses_saved_batches_that_do_not_continue_the_log)
{
    struct shard_fixture life;
    uint8_t space[BATCH_SPACE];
    shard_case_open_logs(&life, sim_disk_create(), 5, 0);
    struct partition *replica = shard_case_open_replica(&life);
    const size_t bytes = build_batch((struct bytes_mut){space, sizeof space}, false);

    for (size_t missing = 0; missing < 2; missing++) { /* A wrong offset, and then a short batch. */
        const struct log_state state = {.cached = {space, bytes - missing}};
        struct offline_log log = {.io = life.io};
        batch_set_offset_and_epoch((struct bytes_mut){space, bytes}, missing == 0, 1025);

        CHECK_INT(recovery_load_uncommitted(replica, state.cached, nullptr), PYR_ERR_CORRUPT);
        CHECK_INT(offline_log_init(&log, &state, nullptr), PYR_OK);

        CHECK(log.has_gap);
        CHECK_INT(log.offset_end, 0);
        CHECK_INT(replica->offset_end, 0);
    }
    shard_case_destroy(&life);
}

/* No other directory may take the place of a shard's WAL. */
TEST(offline_open, refuses_the_wal_of_another_shard)
{
    struct shard_fixture life;
    struct offline offline;
    shard_case_init(&life, sim_disk_create(), 5);
    life.mask = 0;
    life.shards_wanted = 2;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    shard_case_end(&life);
    CHECK_INT(disk_rename(life.disk, "/data/wal/1.0", "/aside"), 0);
    CHECK_INT(disk_rename(life.disk, "/data/wal/1.1", "/data/wal/1.0"), 0);
    shard_case_init(&life, life.disk, 6);

    CHECK_INT(offline_open_in(life.io, "/data", &offline, nullptr), PYR_ERR_FOREIGN);

    shard_case_destroy(&life);
}

/* The segments can still be read, so neither is an error for the offline tools. */
TEST(offline_open, reports_a_renamed_log_and_a_corrupt_checkpoint)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    struct offline offline;
    shard_case_open_logs(&life, disk, 5, 1);
    append_each(&life, 1);
    shard_case_end(&life);
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});

    CHECK_INT(disk_rename(disk, "/data/orders-0", "/data/other-0"), 0);
    CHECK_INT(offline_open_in(sim_io(sim), "/data", &offline, nullptr), PYR_OK);
    CHECK_TEXT(offline_log_find(&offline, "other-0", nullptr)->name_wanted, "orders-0");
    CHECK(!offline.wals[0].end.is_corrupt);
    offline_close(&offline);

    CHECK(sim_disk_flip(disk, "/data/wal/1.0/checkpoint", 100, 1));
    CHECK(sim_disk_flip(disk, "/data/wal/1.0/checkpoint.copy", 100, 1));
    CHECK_INT(offline_open_in(sim_io(sim), "/data", &offline, nullptr), PYR_OK);
    CHECK(offline.wals[0].end.is_corrupt);
    CHECK(!offline_log_find(&offline, "other-0", nullptr)->has_row);
    offline_close(&offline);
    sim_destroy(sim);
    sim_disk_destroy(disk);
}

/* PAR-14: the batches share one WAL entry. A repair looks for them one at a time. */
TEST(recovery, finds_each_batch_of_an_atomic_append)
{
    enum { BATCHES = 3 };

    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    struct bytes_mut space;
    size_t bytes = 0;
    int64_t first = 0;
    CHECK_INT(open_store(&life, disk, 0), PYR_OK);
    CHECK_INT(partition_reserve(life.logs[0], BATCH_SPACE, &space, nullptr), PYR_OK);
    for (int count = 1; count <= BATCHES; count++) {
        const struct bytes_mut rest = {space.data + bytes, space.count - bytes};
        bytes += build_batch(rest, count < BATCHES);
    }
    CHECK_INT(partition_append(life.logs[0], bytes, 0, &first, nullptr), PYR_OK);
    append_each(&life, 1);

    struct wal_cursor cursor = {.dir = &life.dir, .log = life.logs[0]->id};
    for (int64_t offset = 0; offset <= BATCHES; offset++) {
        const struct bytes batch = wal_cursor_find(&cursor, offset);
        struct batch_header header;
        CHECK_INT(batch_read_verified(batch, &header, nullptr), PYR_OK);
        CHECK_INT(header.base_offset, offset);
        CHECK_INT(header.bytes, batch.count);
    }
    CHECK_INT(wal_cursor_find(&cursor, BATCHES + 1).count, 0);
    wal_cursor_close(&cursor);
    shard_case_crash(&life);

    const struct offline_log log = inspect_log(disk, shard_case_name(0));
    CHECK(!log.has_gap);
    CHECK_INT(log.batch_count, BATCHES + 1);
    CHECK_INT(log.offset_end, BATCHES + 1);
    sim_disk_destroy(disk);
}

/* Return how many records of all logs are in segments. */
static int64_t written_in_all(const struct shard_fixture *life)
{
    int64_t written = 0;
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        written += life->logs[index]->offset_written;
    }
    return written;
}

/* The cache may have been larger when the WAL was written. The excess is flushed during replay. */
TEST(recovery, replays_more_than_the_cache_holds)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    CHECK_INT(open_store(&life, disk, 1 << 20), PYR_OK);
    static const size_t cached[] = {6, 0, 1, 2, 3};

    enum { CACHED = sizeof cached / sizeof cached[0] };

    for (size_t index = 0; index < (size_t)2 * CACHED; index++) {
        CHECK_INT(shard_case_append(&life, cached[index % CACHED], 30), PYR_OK);
        shard_case_tick(&life); /* Avoid blocked appends, which would request a checkpoint. */
    }
    /* The log with policy `os` was written first, so it is durable too. */
    for (size_t index = 1; index < CACHED; index++) {
        const struct partition *log = life.logs[cached[index]];
        while (log->offset_durable < log->offset_end) {
            shard_case_tick(&life);
        }
    }
    CHECK_INT(written_in_all(&life), 0); /* Nothing has been flushed. */
    shard_case_crash(&life);

    enum pyr_err err = open_store(&life, disk, CACHE_CHUNKS_MIN * CACHE_CHUNK_BYTES_MIN);

    CHECK_INT(err, PYR_OK);
    CHECK(written_in_all(&life) > 0);
    for (size_t index = 0; index < CACHED; index++) {
        CHECK_INT(life.logs[cached[index]]->offset_end, 60);
        CHECK(shard_case_check(&life, cached[index], false));
    }
    shard_case_destroy(&life);
}

/* Nothing can be flushed, so the cache has to exceed its limit. */
TEST(recovery, replays_more_than_the_cache_holds_on_a_full_disk)
{
    enum { CACHE_BYTES = CACHE_CHUNKS_MIN * CACHE_CHUNK_BYTES_MIN, BATCHES = 10 };

    const struct sim_fault full = {.kind = SIM_WRITE,
                                   .name = "orders-0",
                                   .times = UINT64_MAX,
                                   .error = ENOSPC};
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    CHECK_INT(open_store(&life, disk, 1 << 20), PYR_OK);
    sim_fault_add(life.sim, &full);
    for (int count = 0; count < BATCHES; count++) {
        CHECK_INT(shard_case_append(&life, 0, 30), PYR_OK);
        shard_case_run(&life, 10);
    }
    CHECK_INT(life.logs[0]->offset_durable, 30 * BATCHES);
    CHECK(life.shard->cache.bytes_unwritten > CACHE_BYTES);
    shard_case_crash(&life);
    shard_case_init(&life, disk, 6);
    life.cache_bytes_max = CACHE_BYTES;
    life.wal_files_max = 16;
    life.mask = 1;
    sim_fault_add(life.sim, &full);

    CHECK_INT(shard_case_open(&life), PYR_OK);

    CHECK_INT(life.logs[0]->offset_end, 30 * BATCHES);
    CHECK(shard_case_check(&life, 0, false));
    sim_faults_clear(life.sim);
    shard_case_destroy(&life);
}

TEST(recovery, refuses_entries_of_a_log_whose_directory_is_missing)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    CHECK_INT(open_store(&life, disk, 0), PYR_OK);
    append_each(&life, 1);
    struct wal_entry entry = entry_above(life.logs[0], WAL_ENTRY_TRUNCATE, 0);
    entry.log.value[0] ^= 0xff;
    write_entry_and_crash(&life, &entry);

    enum pyr_err err = open_store(&life, disk, 0);

    CHECK_INT(err, PYR_ERR_CORRUPT);
    CHECK(strstr(life.error.message, "whose directory is missing") != nullptr);
    shard_case_destroy(&life);
}

TEST(recovery, reports_a_reference_to_nothing_as_lost)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    CHECK_INT(open_store(&life, disk, 0), PYR_OK);
    append_each(&life, 1);
    struct wal_entry entry = entry_above(life.logs[0], WAL_ENTRY_APPEND_INDIRECT, 1);
    entry.segment.offset_end = entry.offset + 1;
    write_entry_and_crash(&life, &entry);

    enum pyr_err err = open_store(&life, disk, 0);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(life.logs[0]->offset_end, entry.segment.offset_end);
    CHECK(!shard_case_check(&life, 0, false));
    CHECK_INT(life.error.code, PYR_ERR_CORRUPT);
    shard_case_destroy(&life);
}

/* Write an entry for two batches of one record each, from @offset on, that have bypassed the WAL.
 * Their only whole block is all zeros, so it needs no segment. */
static void write_reference_and_crash(struct shard_fixture *life, int64_t offset)
{
    enum { HEAD_BYTES = 200 };

    static const uint8_t zeros[BLOCK_BYTES + HEAD_BYTES];
    uint8_t space[2 * BLOCK_BYTES];
    struct builder builder;
    struct wal_entry entry = entry_above(life->logs[0], WAL_ENTRY_APPEND_INDIRECT, offset);
    size_t bytes = 0;

    for (size_t index = 0; index < 2; index++) {
        builder_init(&builder, (struct bytes_mut){space + bytes, sizeof space - bytes});
        const struct record record = {.value = {zeros, index * sizeof zeros}};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
        const struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        batch_set_offset_and_epoch(batch, offset + (int64_t)index, entry.epoch);
        bytes += batch.count;
    }
    entry.segment =
        (struct wal_segment_ref){offset, BLOCK_BYTES - HEAD_BYTES, (uint32_t)bytes, offset + 2};
    entry.parts[0] = (struct bytes){space, HEAD_BYTES};
    entry.parts[1] =
        (struct bytes){space + HEAD_BYTES + BLOCK_BYTES, bytes - HEAD_BYTES - BLOCK_BYTES};
    write_entry_and_crash(life, &entry);
}

TEST(recovery, skips_the_bypassed_batches_that_the_log_already_has)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    CHECK_INT(open_store(&life, disk, 0), PYR_OK);
    append_each(&life, 5);
    write_reference_and_crash(&life, 4);

    CHECK_INT(open_store(&life, disk, 0), PYR_OK);

    CHECK_INT(life.logs[0]->offset_end, 6);
    CHECK_INT(life.report.logs_with_loss, 0);
    shard_case_destroy(&life);
}

TEST(recovery, refuses_bypassed_batches_that_do_not_continue_the_log)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    CHECK_INT(open_store(&life, disk, 0), PYR_OK);
    append_each(&life, 5);
    write_reference_and_crash(&life, 6);

    CHECK_INT(open_store(&life, disk, 0), PYR_ERR_CORRUPT);

    CHECK(strstr(life.error.message, "the WAL continues at offset 6, but the log ends at 5"));
    shard_case_destroy(&life);
}

/* The batches are misplaced, or missing and not to be taken from quarantine/. */
TEST(recovery, leaves_bypassed_batches_to_the_peers_of_a_replica)
{
    for (int is_missing = 0; is_missing < 2; is_missing++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        shard_case_open_logs(&life, disk, 5, 0);
        life.logs[0] = shard_case_open_replica(&life);
        CHECK_INT(disk_make(disk, "/data/replica-0/odd", false, &(uint32_t){0}), 0);
        struct wal_entry entry = entry_above(life.logs[0], WAL_ENTRY_APPEND_INDIRECT, 0);
        entry.segment.offset_end = 1;
        if (is_missing) {
            write_entry_and_crash(&life, &entry);
        } else {
            write_reference_and_crash(&life, 0);
        }

        shard_case_open_logs(&life, disk, 6, 0);

        const struct partition *replica = shard_case_open_replica(&life);
        CHECK(replica->quarantined == 1 && replica->offset_end == 0 && replica->holes.needs_peers);
        shard_case_destroy(&life);
    }
}

/* Write a checkpoint that lists log 0 twice, and crash. Its body is cut after @bytes_max. */
static void write_checkpoint_and_crash(struct shard_fixture *life, size_t bytes_max)
{
    uint8_t body[BLOCK_BYTES];
    struct log_state state;
    struct wal *wal = life->shard->wal;
    size_t bytes = checkpoint_header_bytes();

    CHECK_INT(shard_save(life->shard, nullptr), PYR_OK);
    checkpoint_header_encode(body, 2);
    checkpoint_entry_fill(life->logs[0], &state);
    for (int copy = 0; copy < 2; copy++) {
        bytes += checkpoint_entry_write(life->logs[0], &state, body + bytes);
    }
    CHECK_INT(wal_checkpoint_begin(wal, (struct bytes){body, MIN(bytes, bytes_max)},
                                   wal_durable_position(wal), nullptr),
              PYR_OK);
    while (wal_checkpoint_is_running(wal)) {
        shard_case_tick(life);
    }
    shard_case_crash(life);
}

TEST(recovery, refuses_a_checkpoint_that_lists_a_log_twice_or_is_truncated)
{
    static const struct {
        size_t bytes_max;
        const char *message;
    } rows[] = {{SIZE_MAX, "there are two logs called"}, {20, "is truncated"}, {8, "bad magic"}};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        struct shard_fixture life;
        struct offline offline;
        shard_case_open_logs(&life, sim_disk_create(), 5, 1);
        write_checkpoint_and_crash(&life, rows[row].bytes_max);
        shard_case_init(&life, life.disk, 5);
        CHECK_INT(offline_open_in(life.io, "/data", &offline, nullptr),
                  row == 0 ? PYR_OK : PYR_ERR_CORRUPT);
        offline_close(&offline);

        CHECK_INT(shard_case_open(&life), PYR_ERR_CORRUPT);

        CHECK(strstr(life.error.message, rows[row].message));
        shard_case_destroy(&life);
    }
}

static const struct io_ops *real_ops;
static struct sim_disk *truncated_disk;
static uint64_t reads_left; /* Until the one that finds its file truncated. */

static int read_truncated(struct io *io,
                          struct io_file *file,
                          struct bytes_mut span,
                          int64_t position,
                          size_t *ret_count)
{
    if (span.count < BLOCK_BYTES && position == 0 && --reads_left == 0) {
        (void)sim_disk_truncate(truncated_disk, "/data/orders-0/00000000000000000000.log", 1);
    }
    return real_ops->read_at(io, file, span, position, ret_count);
}

/* Fail each open, or cut each read short, until that hits the last block of a lost segment. */
static void fail_read_of_last_block(bool is_short)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    bool is_reached = false;
    shard_case_open_logs(&life, disk, 5, 1);
    shard_case_fill(&life, 0, 3);
    shard_case_end(&life);
    CHECK_INT(disk_remove(disk, "/data/orders-0/00000000000000000000.log"), 0);
    CHECK_INT(disk_remove(disk, "/data/orders-0/00000000000000000000.digest"), 0);
    sim_damage_delete_wal(disk);

    for (uint64_t nth = 1; !is_reached; nth++) {
        CHECK(nth < 100);
        shard_case_init(&life, sim_disk_crash(disk, SIM_CRASH_ALL, 0), 5);
        life.mask = 1;
        real_ops = life.io->ops;
        struct io_ops ops = *real_ops;
        if (is_short) {
            ops.read_at = read_truncated;
            truncated_disk = life.disk;
            reads_left = nth;
        } else {
            sim_fault_add(life.sim,
                          &(struct sim_fault){SIM_OPEN, ".log", .nth = nth, .error = EMFILE});
        }
        life.io->ops = &ops;

        enum pyr_err err = shard_case_open(&life);

        life.io->ops = real_ops;
        CHECK(err == PYR_OK || err_is_shortage(err) || is_short);
        is_reached = err != PYR_OK && strstr(life.error.message, "cannot read the end of");
        shard_case_destroy(&life);
        CHECK_INT(life.allocations_live, 0);
    }
    sim_disk_destroy(disk);
}

/* The checkpoint has no copy of the last block of the segment that replaces the deleted one. */
TEST(recovery, fails_if_it_cannot_read_the_last_block_of_a_lost_segment)
{
    fail_read_of_last_block(false);
    fail_read_of_last_block(true);
}

/* The entry that named a log may have been in the hole, but no entry has the number 0. */
TEST(recovery, skips_the_entries_of_an_unknown_log_after_a_hole)
{
    for (int is_known = 0; is_known < 2; is_known++) {
        struct shard_fixture life;
        shard_case_open_logs(&life, sim_disk_create(), 5, 1);
        append_each(&life, 1);
        int64_t position = (int64_t)wal_durable_position(life.shard->wal) % (64 * KIB);
        append_each(&life, 1);
        append_each(&life, 1);
        struct wal_entry entry = {WAL_ENTRY_CLOCK, .log = life.logs[0]->id};
        entry.log.value[0] ^= !is_known;
        write_entry_and_crash(&life, &entry);
        CHECK(sim_disk_flip(life.disk, "/data/wal/1.0/00000000.wal", position + 150, 2));

        shard_case_init(&life, life.disk, 6);
        life.mask = 1;

        CHECK_INT(shard_case_open(&life), is_known ? PYR_ERR_CORRUPT : PYR_OK);

        CHECK(is_known || life.logs[0]->offset_end == 3);
        shard_case_destroy(&life);
    }
}

/* No checksum would cover the extra bytes. */
TEST(recovery_verify, refuses_bytes_after_the_batch)
{
    uint8_t space[BATCH_SPACE] = {0};
    const size_t bytes = build_batch((struct bytes_mut){space, sizeof space}, false);

    for (size_t extra = 0; extra < 2; extra++) {
        const struct wal_replay_entry entry = {.entry.parts[0] = {space, bytes + extra}};
        CHECK_INT(recovery_verify(nullptr, &entry), extra == 0);
    }
}

TEST(offline_log, takes_neither_a_damaged_batch_nor_a_commit_offset_past_its_end)
{
    uint8_t space[BATCH_SPACE];
    const size_t bytes = build_batch((struct bytes_mut){space, sizeof space}, false);
    const struct log_state state = {.is_replicated = true,
                                    .cached = {space, bytes},
                                    .inline_committed = 1};
    struct offline_log log = {0};
    space[bytes - 2] ^= 1;

    CHECK_INT(offline_log_init(&log, &state, nullptr), PYR_OK);

    CHECK(log.has_gap && log.offset_end == 0 && log.offset_committed == 0);
}

TEST(offline_log, counts_only_the_internal_entries_before_an_offset)
{
    struct segment_epoch epochs[] = {{1025, 0, 1}, {2050, 5, 2}};
    const struct offline_log log = {.epochs = epochs, .epoch_count = 2};

    CHECK_INT(offline_record_offset(&log, 5), 4);
    CHECK_INT(offline_record_offset(&log, 6), 4);
}

TEST(offline_open, refuses_the_wal_of_another_store_and_skips_the_quarantine)
{
    struct shard_fixture life;
    struct offline offline;
    shard_case_open_logs(&life, sim_disk_create(), 5, 1);
    shard_case_end(&life);
    CHECK_INT(disk_rename(life.disk, "/data", "/other"), 0);
    shard_case_open_logs(&life, life.disk, 6, 0);
    shard_case_end(&life);
    shard_case_init(&life, life.disk, 7);
    CHECK_INT(io_rename(life.io, "/other/orders-0", "/data/quarantine"), 0);
    CHECK_INT(offline_open_in(life.io, "/data", &offline, nullptr), PYR_OK);
    CHECK_INT(offline.log_count, 0);
    offline_close(&offline);
    CHECK_INT(io_rename(life.io, "/data/wal", "/aside"), 0);
    CHECK_INT(io_rename(life.io, "/other/wal", "/data/wal"), 0);

    CHECK_INT(offline_open_in(life.io, "/data", &offline, nullptr), PYR_ERR_FOREIGN);

    shard_case_destroy(&life);
}

/* The logs are examined in the order of their names: audit-0, orders-0 and orders-1. */
TEST(offline_open, reports_the_first_reference_to_a_missing_batch)
{
    struct shard_fixture life;
    struct offline offline;
    shard_case_open_logs(&life, sim_disk_create(), 5, 15);
    for (size_t index = 0; index < 3; index++) {
        struct wal_entry entry = entry_above(life.logs[index], WAL_ENTRY_APPEND_INDIRECT, 0);
        entry.segment = (struct wal_segment_ref){.count = BLOCK_BYTES, .offset_end = 1};
        CHECK_INT(wal_append(life.shard->wal, &entry,
                             (struct wal_need){.kind = WAL_NEED_DURABLE_NOW}, &(uint64_t){0},
                             nullptr),
                  PYR_OK);
        shard_case_fill(&life, 3, 1);
        shard_case_fill(&life, 3, 1);
    }
    shard_case_crash(&life);
    shard_case_init(&life, life.disk, 6);

    CHECK_INT(offline_open_in(life.io, "/data", &offline, nullptr), PYR_OK);

    CHECK(strstr(offline.wals[0].missing.reason, "orders-0"));
    offline_close(&offline);
    shard_case_destroy(&life);
}

/* The WAL's checksum is valid, so a repair must not crash on the entry. */
TEST(wal_cursor, returns_an_append_that_is_no_batch_whole)
{
    struct shard_fixture life;
    shard_case_open_logs(&life, sim_disk_create(), 5, 1);
    struct wal_entry entry = entry_above(life.logs[0], WAL_ENTRY_APPEND, 0);
    entry.parts[0] = bytes_of_text("no batch");
    entry.checked_bytes = (uint32_t)entry.parts[0].count;
    CHECK_INT(wal_append(life.shard->wal, &entry, (struct wal_need){.kind = WAL_NEED_DURABLE_NOW},
                         &(uint64_t){0}, nullptr),
              PYR_OK);
    shard_case_run(&life, 10);
    struct wal_cursor cursor = {.dir = &life.dir, .log = entry.log};

    CHECK(wal_cursor_next(&cursor));

    CHECK(bytes_equal(cursor.append.parts[0], entry.parts[0]));
    wal_cursor_close(&cursor);
    shard_case_destroy(&life);
}

/* FLU-1: the metadata log is flushed at once, so it cannot stand in as an inline log. */
TEST(recovery, recreates_the_directory_of_a_new_metadata_log)
{
    const struct partition_options options = {.is_cached = true,
                                              .is_replicated = true,
                                              .id = {{7}}};
    struct shard_fixture life;
    struct partition *log = nullptr;
    shard_case_open_logs(&life, sim_disk_create(), 5, 0);
    struct shard_options shard_options = life.shard->options;
    CHECK_INT(shard_partition_open(life.shard, "__meta-0", &options, &log, nullptr), PYR_OK);
    shard_case_follow_clock(log, 1025, 1);
    shard_case_run(&life, 10);
    shard_fail(life.shard, &(struct pyr_error){.code = PYR_ERR_IO, .message = "crash"});
    shard_close(life.shard);
    sim_damage_delete_tree(life.disk, "/data/__meta-0");
    life.dir.is_node = true;

    CHECK_INT(shard_open(life.loop, &shard_options, &life.shards[0], &life.report, nullptr),
              PYR_OK);

    log = life.shards[0]->partitions;
    CHECK(log->has_lost_dir && !log->is_inline && log->offset_end == 1);
    shard_case_destroy(&life);
}
