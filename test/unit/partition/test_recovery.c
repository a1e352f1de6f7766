/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests WAL replay in partition/recovery/recovery.c with hand-written entries that normal operation
 * does not produce. Also covers partition/recovery/replay_rules.c.
 */
#include "base/limits.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/shard/internal.h"
#include "partition/shard/shard.h"
#include "record/batch.h"
#include "record/builder.h"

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
    CHECK(strstr(life.error.message, "is not replicated") != NULL);
    shard_case_destroy(&life);
}

/* An append with a higher epoch would imply a truncation to its offset. */
TEST(recovery, refuses_to_overwrite_an_unreplicated_log)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    CHECK_INT(open_store(&life, disk, 0), PYR_OK);
    append_each(&life, 5);
    uint8_t space[BATCH_SPACE];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){space, sizeof space});
    struct record record = {.timestamp = 1, .value = {(const uint8_t *)"new", 3}};
    CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
    const struct batch_identity stamp = BATCH_IDENTITY_NONE;
    size_t bytes = builder_seal(&builder, &stamp).count;
    struct wal_entry entry = entry_above(life.logs[0], WAL_ENTRY_APPEND, 2);
    batch_set_offset_and_epoch((struct bytes_mut){space, bytes}, entry.offset, entry.epoch);
    entry.parts[0] = (struct bytes){space, BATCH_HEADER_BYTES};
    entry.parts[1] = (struct bytes){space + BATCH_HEADER_BYTES, bytes - BATCH_HEADER_BYTES};
    entry.checked_bytes = BATCH_HEADER_BYTES;
    write_entry_and_crash(&life, &entry);

    enum pyr_err err = open_store(&life, disk, 0);

    CHECK_INT(err, PYR_ERR_CORRUPT);
    CHECK(strstr(life.error.message, "is not replicated") != NULL);
    shard_case_destroy(&life);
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
    CHECK(strstr(life.error.message, "whose directory is missing") != NULL);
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
