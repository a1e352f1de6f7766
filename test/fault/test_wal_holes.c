/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that logs without another copy recover from damage to any part of the WAL, and what a
 * replica keeps before it asks its peers. Covers partition/recovery/holes.c.
 */
#include <stdio.h>

#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/log/internal.h"
#include "wal/internal.h"

enum { BATCH_RECORDS = 3, ROUNDS = 5, LOGS = 3, IDLE_TURNS = 60, WAL_FILE_BYTES = 256 << 10 };

enum damage { FLIPPED, UNREADABLE, ZEROED, DAMAGE_END };

#define FIRST_FILE "/data/wal/1.0/00000000.wal"

/* A crashed store. Each of its WAL writes has at most one batch. */
struct store {
    struct sim_disk *disk;
    int64_t acked[SHARD_CASE_LOGS];
    int64_t wal_end; /* In FIRST_FILE. */
};

static struct shard_fixture fixture;

static enum pyr_err open_store(struct sim_disk *disk, uint64_t buffer_time_ns)
{
    shard_case_init(&fixture, disk, 1);
    fixture.mask = (1U << LOGS) - 1;
    fixture.is_small = true; /* The segments roll. */
    fixture.wal_file_bytes = WAL_FILE_BYTES;
    fixture.cache_bytes_max = 4 * MIB;
    fixture.buffer_time_ns = buffer_time_ns;
    return shard_case_open(&fixture);
}

static void append_rounds(void)
{
    for (size_t turn = 0; turn < (size_t)ROUNDS * LOGS; turn++) {
        CHECK_INT(shard_case_append(&fixture, turn % LOGS, BATCH_RECORDS), PYR_OK);
        CHECK_INT(shard_case_settle(&fixture), PYR_OK);
    }
    shard_case_run(&fixture, IDLE_TURNS);
}

/* With @is_flushed, the batches are also in their segments, past the checkpoint. */
static struct store store_make(bool has_checkpoint, bool is_flushed)
{
    struct store store = {.disk = sim_disk_create()};
    CHECK_INT(open_store(store.disk, is_flushed ? 0 : UINT64_C(3600000000000)), PYR_OK);
    if (has_checkpoint) {
        append_rounds();
        CHECK_INT(shard_save(fixture.shard, nullptr), PYR_OK);
    }
    append_rounds();
    shard_case_save_acked(&fixture, store.acked);
    store.wal_end = (int64_t)(wal_durable_position(fixture.shard->wal) % WAL_FILE_BYTES);
    struct sim_disk *image = sim_disk_crash(store.disk, SIM_CRASH_ALL, 1);
    shard_case_crash(&fixture);
    sim_disk_destroy(store.disk);
    store.disk = image;
    return store;
}

/* Return how many acknowledged records of log @index cannot be read. None may be wrong. */
static int64_t count_unreadable(size_t index, int64_t acked)
{
    struct partition *log = fixture.logs[index];
    int64_t count = 0;
    CHECK(log->offset_end >= acked); /* No offset is reused. */
    CHECK_INT(log->offset_committed, log->offset_end);
    for (int64_t offset = 0; offset < acked; offset += BATCH_RECORDS) {
        log->offset_committed = offset + BATCH_RECORDS; /* The check reads up to there. */
        if (!shard_case_check_from(&fixture, index, offset, false)) {
            CHECK_INT(fixture.error.code, PYR_ERR_CORRUPT);
            count += BATCH_RECORDS;
        }
    }
    log->offset_committed = log->offset_end;
    return count;
}

/* Recover @disk twice, append, and return how many records it has lost. Frees @disk. */
static int64_t count_lost(const struct store *store, struct sim_disk *disk, bool is_exact)
{
    int64_t lost[2] = {0};
    for (int start = 0; start < 2; start++) {
        CHECK_INT(open_store(disk, 0), PYR_OK);
        CHECK(start == 0 || fixture.report.damage[0] == '\0');
        for (size_t index = 0; index < LOGS; index++) {
            lost[start] += count_unreadable(index, store->acked[index]);
            CHECK(!is_exact || start > 0 || fixture.ends[index] == store->acked[index]);
            CHECK_INT(shard_case_append(&fixture, index, BATCH_RECORDS), PYR_OK);
        }
        CHECK_INT(shard_case_settle(&fixture), PYR_OK);
        shard_case_crash(&fixture);
    }
    sim_disk_destroy(disk);
    CHECK_INT(lost[1], lost[0]);
    return lost[0];
}

static struct sim_disk *damaged_copy(const struct store *store,
                                     enum damage damage,
                                     int64_t position)
{
    static const uint8_t zeros[BLOCK_BYTES];
    struct sim_disk *disk = sim_disk_copy(store->disk);
    if (damage == FLIPPED) {
        CHECK(sim_disk_flip(disk, FIRST_FILE, position + 150, 2));
    } else if (damage == UNREADABLE) {
        CHECK(sim_disk_break_sector(disk, FIRST_FILE, position));
    } else {
        CHECK(sim_disk_poke(disk, FIRST_FILE, position, (struct bytes){zeros, sizeof zeros}));
    }
    return disk;
}

/* Damage the blocks of the WAL one at a time, and return the most records that one has cost. */
static int64_t damage_each_block(bool has_checkpoint, bool is_flushed)
{
    struct store store = store_make(has_checkpoint, is_flushed);
    int64_t lost_max = 0;
    int64_t blocks = store.wal_end / BLOCK_BYTES + 2;
    for (int64_t turn = 0; turn < blocks * DAMAGE_END; turn += case_step() > 1 ? 4 : 1) {
        struct sim_disk *disk =
            damaged_copy(&store, (enum damage)(turn % DAMAGE_END), turn / DAMAGE_END * BLOCK_BYTES);
        int64_t lost = count_lost(&store, disk, true);
        lost_max = MAX(lost, lost_max);
    }
    sim_disk_destroy(store.disk);
    return lost_max;
}

TEST(wal_holes, cost_nothing_if_the_batches_are_in_the_segments)
{
    CHECK_INT(damage_each_block(false, true), 0);
    CHECK_INT(damage_each_block(true, true), 0);
}

/* HOL-2: a lost batch in the write cache would be read without an error. */
TEST(wal_holes, cost_only_the_damaged_batch)
{
    CHECK_INT(damage_each_block(false, false), BATCH_RECORDS);
    CHECK_INT(damage_each_block(true, false), BATCH_RECORDS);
}

/* Nothing says where the logs ended, so each reports a gap after its last known record. */
TEST(wal_holes, at_the_end_keep_the_segments_and_are_reported)
{
    for (int variant = 0; variant < 8; variant++) {
        bool is_flushed = variant % 2 == 1;
        struct store store = store_make(variant / 2 % 2 == 1, is_flushed);
        if (variant < 4) {
            CHECK_INT(disk_remove(store.disk, FIRST_FILE), 0);
        } else {
            CHECK(sim_disk_truncate(store.disk, FIRST_FILE,
                                    store.wal_end - 5 * (int64_t)BLOCK_BYTES - 1));
        }
        struct sim_disk *copy = sim_disk_copy(store.disk);
        CHECK_INT(open_store(copy, 0), PYR_OK);
        CHECK_INT(fixture.report.logs_with_loss, LOGS);
        CHECK(!shard_case_check(&fixture, 0, false));
        shard_case_destroy(&fixture);

        CHECK_INT(count_lost(&store, store.disk, false) == 0, is_flushed);
    }
}

/* Return whether the WAL has gone on to its highest-numbered file since the last checkpoint. No gap
 * in the numbers shows the loss of that file. */
static bool is_in_last_file(const struct wal *wal)
{
    uint64_t resume_generation = wal_generation_of(&wal->identity, wal->resume.position);

    return wal->active->slot + 1 == wal->files.count && !wal->is_preparing &&
           wal->active->generation > resume_generation;
}

TEST(wal_holes, from_a_deleted_file_that_the_same_run_created_are_reported)
{
    char path[PATH_BYTES_MAX];
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(open_store(disk, UINT64_C(3600000000000)), PYR_OK);
    const struct wal *wal = fixture.shard->wal;
    for (int turn = 0; !is_in_last_file(wal); turn++) {
        CHECK(turn < 200);
        append_rounds();
    }
    wal_files_path(&wal->files, wal->active->slot, path);
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_ALL, 1);
    shard_case_crash(&fixture);
    sim_disk_destroy(disk);

    CHECK_INT(disk_remove(image, path), 0);

    CHECK_INT(open_store(image, 0), PYR_OK);
    CHECK_INT(fixture.report.logs_with_loss, LOGS);
    shard_case_destroy(&fixture);
}

TEST(wal_holes, do_not_arise_from_unused_space_or_after_a_clean_stop)
{
    struct store store = store_make(true, false);
    struct sim_disk *disk = sim_disk_copy(store.disk);
    CHECK(sim_disk_truncate(disk, FIRST_FILE, store.wal_end + 2 * (int64_t)BLOCK_BYTES));
    CHECK_INT(count_lost(&store, disk, true), 0);

    CHECK_INT(open_store(store.disk, 0), PYR_OK);
    shard_case_end(&fixture);
    for (int slot = 0; slot < 3; slot++) {
        char path[64];
        (void)snprintf(path, sizeof path, "/data/wal/1.0/%08d.wal", slot);
        disk = sim_disk_copy(store.disk);
        CHECK_INT(disk_remove(disk, path), 0);
        CHECK_INT(count_lost(&store, disk, true), 0);
    }
    sim_disk_destroy(store.disk);
}

TEST(wal_holes, cost_no_more_if_recovery_crashes)
{
    struct store store = store_make(true, false);
    struct sim_disk *disk = damaged_copy(&store, ZEROED, store.wal_end - 4 * (int64_t)BLOCK_BYTES);
    sim_record_start(disk);
    CHECK_INT(open_store(disk, 0), PYR_OK);
    CHECK_INT(fixture.report.logs_with_loss, 1);
    sim_record_stop(disk);
    shard_case_crash(&fixture);

    for (size_t event = 0; event < sim_record_count(disk); event += case_step() > 1 ? 3 : 1) {
        uint64_t mark = 0;
        struct sim_disk *image =
            sim_record_image(disk, event, SIM_CRASH_RANDOM, case_seed(event), &mark);
        CHECK_INT(count_lost(&store, image, true), BATCH_RECORDS);
    }
    sim_disk_destroy(disk);
    sim_disk_destroy(store.disk);
}

/* -- Replicated logs -- */

enum { EPOCH = 1025 };

static struct partition *replica;

static void replica_begin(bool is_only_copy, uint64_t buffer_time_ns)
{
    CHECK_INT(open_store(sim_disk_create(), buffer_time_ns), PYR_OK);
    replica = shard_case_open_replica(&fixture);
    segment_log_set_only_copy(replica->segments, is_only_copy);
    CHECK_INT(partition_promise(replica, EPOCH, nullptr), PYR_OK);
}

/* Finish the current WAL write, and return where the next one starts in FIRST_FILE. */
static int64_t next_write(void)
{
    CHECK_INT(shard_case_settle(&fixture), PYR_OK);
    shard_case_run(&fixture, IDLE_TURNS);
    return (int64_t)(wal_durable_position(fixture.shard->wal) % WAL_FILE_BYTES);
}

static void follow_record(void)
{
    uint8_t data[1024];
    size_t taken = 0;
    size_t bytes = shard_case_build(&fixture, 0, 0, 1, (struct bytes_mut){data, sizeof data});

    batch_set_offset_and_epoch((struct bytes_mut){data, bytes}, replica->offset_end, EPOCH);
    CHECK_INT(partition_append_follower(replica, (struct bytes){data, bytes}, 0, &taken, nullptr),
              PYR_OK);
}

static void follow_committed_record(void)
{
    follow_record();
    CHECK_INT(partition_commit_to(replica, replica->offset_end, nullptr), PYR_OK);
}

/* Crash, zero FIRST_FILE from @first up to @end, and recover. */
static void recover_with_hole(int64_t first, int64_t end)
{
    static const uint8_t zeros[BLOCK_BYTES];
    (void)next_write();
    struct sim_disk *image = sim_disk_crash(fixture.disk, SIM_CRASH_ALL, 1);
    shard_case_crash(&fixture);
    sim_disk_destroy(fixture.disk);

    for (int64_t at = first; at < end; at += BLOCK_BYTES) {
        CHECK(sim_disk_poke(image, FIRST_FILE, at, (struct bytes){zeros, sizeof zeros}));
    }
    CHECK_INT(open_store(image, 0), PYR_OK);
    replica = shard_case_open_replica(&fixture);
}

/* The hole has replaced the uncommitted batch at offset 1. The truncation after the hole does not
 * reach that batch, and says nothing about it. */
TEST(wal_holes, before_a_truncation_cost_a_replica_its_uncommitted_batches)
{
    replica_begin(false, UINT64_C(3600000000000));
    follow_committed_record();
    follow_record();
    int64_t first = next_write();
    CHECK_INT(partition_truncate(replica, 1, nullptr), PYR_OK);
    shard_case_follow_clock(replica, EPOCH + 1, 1);
    shard_case_follow_clock(replica, EPOCH + 1, 2);
    int64_t end = next_write();
    CHECK_INT(partition_truncate(replica, 2, nullptr), PYR_OK);
    (void)next_write();

    recover_with_hole(first, end);

    CHECK_INT(replica->offset_end, 1);
    CHECK(lost_tail_is_unknown(replica)); /* HOL-1 */
    CHECK(lost_tail_bound(replica).offset >= 2);
    shard_case_destroy(&fixture);
}

/* HOL-1: the bound from the first loss still holds, although the second is known to be smaller. */
TEST(wal_holes, never_lower_the_bound_of_an_earlier_loss)
{
    replica_begin(false, 0);
    lost_tail_set_unknown(replica, (struct consensus_lost_end){.offset = 1000, .is_margin = true});
    CHECK_INT(shard_save(fixture.shard, nullptr), PYR_OK);
    follow_committed_record();
    int64_t first = next_write();
    follow_record();
    int64_t end = next_write();
    follow_record();

    recover_with_hole(first, end);

    CHECK_INT(replica->offset_end, 1);
    CHECK_INT(lost_tail_bound(replica).offset, 1000);
    CHECK(lost_tail_bound(replica).is_margin);
    shard_case_destroy(&fixture);
}

/* Consumers' offsets do not count the internal entry, so a placeholder must stand in for it. */
TEST(wal_holes, keep_the_record_offsets_of_an_only_replica)
{
    replica_begin(true, UINT64_C(3600000000000));
    follow_committed_record();
    int64_t first = next_write();
    follow_committed_record();
    shard_case_follow_clock(replica, EPOCH, 1);
    follow_committed_record();
    int64_t end = next_write();
    follow_committed_record();

    recover_with_hole(first, end);

    CHECK_INT(replica->offset_end, 5);
    CHECK_INT(partition_record_bounds(replica).end.value, 4);
    CHECK_INT(fixture.report.logs_with_loss, 1);
    shard_case_destroy(&fixture);
}

/* HOL-2. The log gains peers after the hole, and they have not committed its last batch. */
TEST(wal_holes, from_before_a_replica_had_peers_make_it_ask_them)
{
    replica_begin(true, UINT64_C(3600000000000));
    follow_committed_record();
    int64_t first = next_write();
    follow_committed_record();
    int64_t end = next_write();
    follow_committed_record();
    segment_log_set_only_copy(replica->segments, false);
    follow_record();

    recover_with_hole(first, end);

    CHECK_INT(replica->offset_committed, 3);
    CHECK_INT(replica->offset_end, 3);
    CHECK(lost_tail_is_unknown(replica));
    CHECK(lost_tail_bound(replica).offset >= 4);
    shard_case_destroy(&fixture);
}

/* The zeros look like the end of the WAL. Only the segments show that it was longer, and then the
 * other logs may have lost records too. */
TEST(wal_holes, that_look_like_the_end_are_revealed_by_an_only_replica)
{
    replica_begin(true, 0);
    follow_committed_record();
    int64_t first = next_write();
    follow_committed_record();
    (void)next_write();
    CHECK_INT(replica->offset_written, 2);

    recover_with_hole(first, WAL_FILE_BYTES);

    CHECK(replica->offset_end > 2); /* No offset is reused. */
    CHECK_INT(fixture.report.logs_with_loss, LOGS + 1);
    CHECK(strstr(fixture.report.damage, "the WAL has lost its end"));
    shard_case_destroy(&fixture);
}
