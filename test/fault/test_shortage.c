/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a lack of memory or file descriptors during recovery is never mistaken for damage.
 *
 * Each case prepares a disk that needs some kind of recovery. The store and the offline tools then
 * open it with one shortage at a time. They must either report that shortage, or find the same logs
 * as without it. So must the next start after a failed one.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/checksum.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "fault/shard_case.h"
#include "io/by_path.h"
#include "io/memory.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/cleanup/trash.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "partition/log/loss_scan.h"
#include "partition/offline/offline.h"
#include "partition/shard/internal.h"
#include "partition/state/config_history.h"
#include "record/control.h"
#include "sim/io/damage.h"
#include "sim/io/sweep.h"

enum { SUMMARY_BYTES = 1024, EPOCH = 1025, LARGE = 50, BYPASS_BYTES = 8 << 10 };

#define WAL_FILE_BYTES (64 * KIB)

#define WAL_PATH     "/data/wal/1.0/00000000.wal"
#define SEGMENT_PATH "/data/orders-0/00000000000000000000"

static struct shard_fixture life;

/* The settings that a case may change. */
struct settings {
    uint64_t cache_bytes_max;
    uint64_t bypass_bytes;
    uint32_t inline_from;
    const char *wal_path;
    /* The WAL has lost its end, so recovery skips offsets. A repeated one may skip them again. */
    bool skips_margin;
    /* A short test run fails only some of the opens and reads, and repeats only some starts. */
    bool is_sampled;
};

/* Prepare a store that opens no log, and flushes only when it must. */
static void life_init(struct sim_disk *disk, const struct settings *settings)
{
    shard_case_init(&life, disk, 1);
    life.mask = 0;
    life.buffer_time_ns = 3600 * NS_PER_S;
    life.wal_file_bytes = WAL_FILE_BYTES;
    life.wal_files_max = 16;
    life.cache_bytes_max = settings->cache_bytes_max;
    life.bypass_bytes = settings->bypass_bytes;
    life.inline_from = settings->inline_from;
    life.wal_path = settings->wal_path;
}

/* Create a store with the logs in @mask. */
static struct sim_disk *life_begin(const struct settings *settings, uint32_t mask)
{
    life_init(sim_disk_create(), settings);
    life.mask = mask;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    return life.disk;
}

static void append(size_t index, size_t records)
{
    CHECK_INT(shard_case_append(&life, index, records), PYR_OK);
    CHECK_INT(shard_case_settle(&life), PYR_OK);
}

/* -- The sweeps -- */

/* Describe the logs of the open store, and return the sum of their end offsets. The digests tell
 * placeholders from records. */
static int64_t summarize_store(const struct settings *settings, char *summary)
{
    struct strbuf text = strbuf_of(summary, SUMMARY_BYTES);
    struct shard *shard = life.shard;
    int64_t ends = 0;

    CHECK_INT(shard_save(shard, &life.error), PYR_OK);
    strbuf_format(&text, "%d deleted, %d in quarantine", (int)shard_partitions_deleted(shard),
                  (int)io_dir_count(life.io, "/data/quarantine"));
    for (const struct partition *log = shard->partitions; log; log = log->next) {
        strbuf_format(&text, "; %s: lost tail %d", log->name, lost_tail_is_unknown(log));
        if (!settings->skips_margin) {
            strbuf_format(&text, ", end %" PRId64 ", digest %" PRIx64, log->offset_end,
                          segment_log_end(log->segments).digest);
            strbuf_format(
                &text, ", last block %" PRIx32,
                checksum_crc32c(0, (struct bytes){log->flush.tail, log->flush.tail_bytes}));
        }
        ends += log->offset_end;
    }
    return ends;
}

static void summarize_offline(const struct offline *offline, char *summary)
{
    struct strbuf text = strbuf_of(summary, SUMMARY_BYTES);

    strbuf_format(&text, "corrupt %d", offline->wals[0].end.is_corrupt);
    for (size_t index = 0; index < offline->log_count; index++) {
        const struct offline_log *log = &offline->logs[index];
        strbuf_format(&text, "; %s: end %" PRId64 ", %d segments, %zu batches, dir %d, gap %d",
                      log->name, log->offset_end, (int)log->segments, log->batch_count,
                      log->has_dir, log->has_gap);
    }
}

static void check_shortage(const struct sim_sweep *sweep, enum pyr_err err, const char *message)
{
    /* A reassembly that stops during its swap fails with PYR_ERR_IO, whatever the cause. */
    bool names_shortage = strstr(message, "memory") || strstr(message, strerror(EMFILE));
    if (!(err_is_shortage(err) || (err == PYR_ERR_IO && names_shortage)) || message[0] == '\0') {
        fail_msg("%s %" PRIu64 ": %s: %s", sweep->name, sweep->nth, err_text(err), message);
    }
}

static void check_summary(const struct sim_sweep *sweep, const char *found, const char *expected)
{
    if (strcmp(found, expected) != 0) {
        fail_msg("%s %" PRIu64 ": found '%s' instead of '%s'", sweep->name, sweep->nth, found,
                 expected);
    }
}

static void sweep_offline(struct sim_disk *disk, uint64_t file_step)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    char expected[SUMMARY_BYTES];
    char found[SUMMARY_BYTES];
    struct offline offline;

    CHECK_INT(offline_open_batches(sim_io(sim), "/data", &offline, nullptr), PYR_OK);
    summarize_offline(&offline, expected);
    offline_close(&offline);
    for (struct sim_sweep sweep = {.file_step = file_step}; sim_sweep_next(&sweep);) {
        struct pyr_error error = {0};
        sim_sweep_arm(&sweep, sim);
        enum pyr_err err = offline_open_batches(sim_io(sim), "/data", &offline, &error);
        sim_sweep_disarm(&sweep, sim);
        if (err == PYR_OK) {
            summarize_offline(&offline, found);
            check_summary(&sweep, found, expected);
        } else {
            check_shortage(&sweep, err, error.message);
        }
        offline_close(&offline);
        CHECK_INT(io_testing_allocations_live(sim_io(sim)), 0);
    }
    sim_destroy(sim);
}

static void life_crash(void)
{
    shard_case_crash(&life);
    CHECK_INT(life.allocations_live, 0);
}

/* Open copies of @base with @settings and each shortage in turn. Frees @base. */
static void sweep_recovery(struct sim_disk *base, const struct settings *settings)
{
    char expected[SUMMARY_BYTES];
    char found[SUMMARY_BYTES];
    const uint64_t file_step = settings->is_sampled ? case_step() : 1;

    life_init(sim_disk_copy(base), settings);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    const int64_t ends = summarize_store(settings, expected);
    shard_case_destroy(&life);
    for (struct sim_sweep sweep = {.file_step = file_step}; sim_sweep_next(&sweep);) {
        life_init(sim_disk_copy(base), settings);
        sim_sweep_arm(&sweep, life.sim);
        enum pyr_err err = shard_case_open(&life);
        sim_sweep_disarm(&sweep, life.sim);
        if (err != PYR_OK) {
            check_shortage(&sweep, err, life.error.message);
            life_crash();
        }
        if (err != PYR_OK && sweep.nth % file_step != 0) {
            sim_disk_destroy(life.disk);
            continue;
        }
        if (err != PYR_OK) {
            life_init(life.disk, settings);
            CHECK_INT(shard_case_open(&life), PYR_OK);
        }
        const int64_t found_ends = summarize_store(settings, found);
        CHECK(found_ends >= ends && found_ends <= 2 * ends);
        check_summary(&sweep, found, expected);
        life_crash();
        sim_disk_destroy(life.disk);
    }
    sweep_offline(base, file_step);
    sim_disk_destroy(base);
}

/* -- The cases -- */

TEST(shortage, while_the_replay_must_flush)
{
    struct sim_disk *disk = life_begin(&(struct settings){.cache_bytes_max = MIB}, 1);
    for (int count = 0; count < 4; count++) {
        append(0, 30);
    }
    life_crash();
    CHECK(sim_disk_flip(disk, WAL_PATH, 20, 2)); /* One copy of the header needs a repair. */

    sweep_recovery(disk,
                   &(struct settings){.cache_bytes_max = CACHE_CHUNKS_MIN * CACHE_CHUNK_BYTES_MIN});
}

/* Append and commit a configuration of one voter. */
static void follow_config(struct partition *replica)
{
    const struct config_history_row row = {
        .config = {.rules = {.voter_count = 1, .write_quorum = 1, .read_quorum = 1},
                   .voters[0] = {.node = {1}, .storage = {{1}}}}};
    uint8_t text[CONTROL_CONFIG_BYTES_MAX];
    uint8_t memory[CONTROL_CONFIG_BATCH_BYTES_MAX];
    const struct control control = {
        .type = CONTROL_CONFIG,
        .as.config = {text, config_history_write(&row, (struct bytes_mut){text, sizeof text})}};
    const struct bytes_mut batch =
        control_build((struct bytes_mut){memory, sizeof memory}, &control, 1);

    batch_set_offset_and_epoch(batch, replica->offset_end, EPOCH);
    CHECK_INT(partition_promise(replica, EPOCH, nullptr), PYR_OK);
    CHECK_INT(partition_append_follower(replica, (struct bytes){batch.data, batch.count}, 0,
                                        &(size_t){0}, nullptr),
              PYR_OK);
    CHECK_INT(partition_commit_to(replica, replica->offset_end, nullptr), PYR_OK);
}

/* The checkpoint has the configuration and the first clock record, and the WAL the second one. */
TEST(shortage, while_uncommitted_batches_are_loaded)
{
    const struct settings settings = {0};
    struct sim_disk *disk = life_begin(&settings, 0);
    struct partition *replica = shard_case_open_replica(&life);
    follow_config(replica);
    shard_case_follow_clock(replica, EPOCH, 1);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    shard_case_follow_clock(replica, EPOCH + 1, 2);
    shard_case_run(&life, 20);
    life_crash();

    sweep_recovery(disk, &settings);
}

/* The checkpoint has copied a damaged last block, which was then repaired in the segment. */
TEST(shortage, while_the_last_block_is_compared_with_the_checkpoint)
{
    const struct settings settings = {0};
    struct sim_disk *disk = life_begin(&settings, 0);
    struct partition *replica = shard_case_open_replica(&life);
    follow_config(replica);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    replica->flush.tail[replica->flush.tail_bytes - 1] ^= 1;
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    life_crash();

    sweep_recovery(disk, &settings);
}

TEST(shortage, while_a_torn_last_block_is_restored)
{
    const struct settings settings = {0};
    struct sim_disk *disk = life_begin(&settings, 1);
    append(0, 1);
    shard_case_end(&life);
    CHECK(sim_disk_flip(disk, SEGMENT_PATH ".log", 70, 3));

    sweep_recovery(disk, &settings);
}

/* The checkpoint still lists the restored log as deleted, so only its state file describes it. */
TEST(shortage, while_deleted_and_restored_logs_are_found)
{
    const struct settings settings = {0};
    struct sim_disk *disk = life_begin(&settings, 3);
    for (size_t index = 0; index < 2; index++) {
        append(index, 5);
        CHECK_INT(shard_case_delete(&life, shard_case_name(index)), PYR_OK);
        shard_partition_release(life.logs[index]);
        life.logs[index] = nullptr;
    }
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    CHECK_INT(shard_case_restore(&life, shard_case_name(0), nullptr), PYR_OK);
    life_crash();

    sweep_recovery(disk, &settings);
}

/* Without its partition.metadata, a deleted log would be quarantined, and a live one refused. */
TEST(shortage, while_the_metadata_of_a_log_is_repaired)
{
    const struct settings settings = {0};

    for (int is_deleted = 0; is_deleted < 2; is_deleted++) {
        char name[DELETED_NAME_BYTES_MAX] = "replica-0";
        char path[PATH_BYTES_MAX];
        struct sim_disk *disk = life_begin(&settings, 0);
        struct partition *replica = shard_case_open_replica(&life);
        follow_config(replica);
        if (is_deleted) {
            deleted_name_format(replica->name, &replica->id, name);
            CHECK_INT(shard_case_delete(&life, replica->name), PYR_OK);
        }
        shard_case_end(&life);
        (void)snprintf(path, sizeof path, "/data/%s/" SEGMENT_METADATA_FILE_NAME, name);
        CHECK(sim_disk_truncate(disk, path, 3));

        sweep_recovery(disk, &settings);
    }
}

/* The log is its only copy, so recovery replaces the lost batch and renews the WAL. */
TEST(shortage, while_a_hole_in_the_wal_is_passed)
{
    const struct settings settings = {0};
    struct sim_disk *disk = life_begin(&settings, 1);
    append(0, 3);
    int64_t position = (int64_t)(wal_durable_position(life.shard->wal) % WAL_FILE_BYTES);
    for (int count = 0; count < 3; count++) {
        append(0, 3);
    }
    life_crash();
    CHECK(sim_disk_flip(disk, WAL_PATH, position + 150, 2));

    sweep_recovery(disk, &settings);
}

/* The log is its only copy. It needs a directory for the placeholder of what it may have lost. */
TEST(shortage, while_a_truncated_wal_with_an_inline_log_is_renewed)
{
    const struct settings settings = {.inline_from = 1, .skips_margin = true};
    struct sim_disk *disk = life_begin(&settings, 0);
    struct partition *replica = shard_case_open_replica(&life);
    segment_log_set_only_copy(replica->segments, true);
    shard_case_follow_clock(replica, EPOCH, 1);
    CHECK_INT(partition_commit_to(replica, replica->offset_end, nullptr), PYR_OK);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    shard_case_follow_clock(replica, EPOCH, 2);
    shard_case_run(&life, 30);
    CHECK(replica->is_inline);
    int64_t position = (int64_t)(wal_durable_position(life.shard->wal) % WAL_FILE_BYTES);
    life_crash();
    CHECK(sim_disk_truncate(disk, WAL_PATH, position));

    sweep_recovery(disk, &settings);
}

/* The WAL still has the batch that the segment has lost. */
TEST(shortage, while_a_segment_is_reassembled)
{
    const struct settings settings = {.is_sampled = true};
    struct sim_disk *disk = life_begin(&settings, 1);
    for (int count = 0; count < 4; count++) {
        append(0, 8);
    }
    shard_case_end(&life);
    CHECK(sim_disk_flip(disk, SEGMENT_PATH ".log", 100, 3));
    sim_damage_delete(disk, SEGMENT_PATH ".digest");

    sweep_recovery(disk, &settings);
}

/* Create a store whose last batch has bypassed the WAL, and return where that batch is. */
static struct sim_disk *bypass_begin(const struct settings *settings, int64_t *ret_position)
{
    struct sim_disk *disk = life_begin(settings, 1);
    struct partition_options options = life.logs[0]->options;
    options.segment_bytes = MIB;
    partition_update_options(life.logs[0], &options);
    for (int round = 0; round < 2; round++) {
        append(0, LARGE);
        CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    }
    *ret_position = bypass_position(life.logs[0]);
    append(0, LARGE);
    return disk;
}

TEST(shortage, while_batches_that_bypassed_the_wal_are_replayed)
{
    const struct settings settings = {.bypass_bytes = BYPASS_BYTES, .cache_bytes_max = 4 * MIB};
    struct sim_disk *disk = bypass_begin(&settings, &(int64_t){0});
    life_crash();

    sweep_recovery(disk, &settings);
}

/* The reassembly moves the file that has the last batch to quarantine. */
SLOW_TEST(shortage, while_bypassed_batches_are_read_from_quarantine)
{
    const struct settings settings = {.bypass_bytes = BYPASS_BYTES, .cache_bytes_max = 4 * MIB};
    int64_t position = 0;
    struct sim_disk *disk = bypass_begin(&settings, &position);
    life_crash();
    CHECK(sim_disk_flip(disk, SEGMENT_PATH ".log", position - 8 * KIB, 3));
    CHECK(sim_disk_flip(disk, SEGMENT_PATH ".digest", 20, 3));

    sweep_recovery(disk, &settings);
}

TEST(shortage, while_the_wal_is_moved)
{
    struct sim_disk *disk = life_begin(&(struct settings){.wal_path = "/old"}, 1);
    append(0, 3);
    shard_case_end(&life);

    sweep_recovery(disk, &(struct settings){.wal_path = "/new", .is_sampled = true});
}

/* The operator must not be advised to give up the WAL because its old place is empty. */
TEST(shortage, while_the_wal_is_found_in_another_place)
{
    struct sim_disk *disk = life_begin(&(struct settings){.wal_path = "/old"}, 1);
    append(0, 3);
    shard_case_end(&life);
    CHECK_INT(disk_rename(disk, "/old", "/new"), 0);

    sweep_recovery(disk, &(struct settings){.wal_path = "/new", .is_sampled = true});
}

/* A directory that the start has created again must be synced, and known to have been lost. */
TEST(shortage, while_a_lost_directory_is_synced)
{
    const struct settings settings = {0};
    struct sim_disk *disk = life_begin(&settings, 0);
    follow_config(shard_case_open_replica(&life));
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    life_crash();
    sim_damage_delete_tree(disk, "/data/replica-0");

    bool has_failed = true;
    for (uint64_t nth = 1; has_failed; nth++) {
        life_init(sim_disk_copy(disk), &settings);
        sim_fault_add(life.sim,
                      &(struct sim_fault){.kind = SIM_SYNC_DIR, .nth = nth, .error = EMFILE});
        CHECK(shard_case_open(&life) != PYR_OK || life.shard->partitions->has_lost_dir);
        has_failed = sim_fault_count(life.sim) > 0;
        life_crash();
        sim_disk_destroy(life.disk);
    }
    sim_disk_destroy(disk);
}

/* The offline tools would report the segment as missing. */
TEST(shortage, while_the_segments_are_listed)
{
    struct offline offline;
    struct sim_disk *disk = life_begin(&(struct settings){0}, 1);
    append(0, 3);
    shard_case_end(&life);
    life_init(disk, &(struct settings){0});
    sim_fault_add(life.sim, &(struct sim_fault){SIM_STAT, SEGMENT_PATH ".log", .error = ENOMEM});

    CHECK_INT(offline_open_in(life.io, "/data", &offline, nullptr), PYR_ERR_NO_MEMORY);

    shard_case_destroy(&life);
    CHECK_INT(life.allocations_live, 0);
}

/* -- After the start -- */

TEST(shortage, while_a_shard_is_saved_is_transient)
{
    const struct settings settings = {.bypass_bytes = BYPASS_BYTES, .cache_bytes_max = 4 * MIB};

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        (void)bypass_begin(&settings, &(int64_t){0});
        sim_sweep_arm(&sweep, life.sim);
        enum pyr_err err = shard_save(life.shard, &life.error);
        sim_sweep_disarm(&sweep, life.sim);
        if (err != PYR_OK) {
            check_shortage(&sweep, err, life.error.message);
            (void)shard_case_idle(&life, 2);
            CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
        }
        CHECK_INT(life.logs[0]->offset_synced, 3 * LARGE);
        life_crash();
        sim_disk_destroy(life.disk);
    }
}

/* The WAL has a copy of the damaged batch, so an operator must not be asked to accept its loss. */
TEST(shortage, while_a_segment_is_scanned_is_no_loss)
{
    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct sim_disk *disk = life_begin(&(struct settings){0}, 1);
        struct loss_scan scan;
        append(0, 8);
        append(0, 8);
        CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
        CHECK(sim_disk_flip(disk, SEGMENT_PATH ".log", 100, 3));
        CHECK_INT(loss_scan_begin(life.logs[0], 0, &scan, nullptr), PYR_OK);

        sim_sweep_arm(&sweep, life.sim);
        enum pyr_err err = loss_scan_run(&scan, MIB, &life.error);
        sim_sweep_disarm(&sweep, life.sim);

        if (err != PYR_OK) {
            check_shortage(&sweep, err, life.error.message);
            CHECK_INT(loss_scan_run(&scan, MIB, nullptr), PYR_OK);
        }
        CHECK_INT(scan.found.record_count, 0);
        loss_scan_end(life.logs[0], &scan);
        life_crash();
        sim_disk_destroy(disk);
    }
}

TEST(shortage, only_delays_the_drop_of_lost_records)
{
    struct sim_disk *disk = life_begin(&(struct settings){0}, 1);
    struct partition *log = life.logs[0];
    struct loss_scan scan;
    append(0, 8);
    append(0, 8);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    CHECK(sim_disk_flip(disk, SEGMENT_PATH ".log", 100, 3));
    CHECK_INT(loss_scan_begin(log, 0, &scan, nullptr), PYR_OK);
    scan.wal_offset = INT64_MAX;
    CHECK_INT(loss_scan_run(&scan, MIB, nullptr), PYR_OK);
    loss_scan_end(log, &scan);
    for (int turn = 0; !loss_prepare_drop(log, scan.offset_end); turn++) {
        CHECK(turn < 1000);
        shard_case_tick(&life);
    }
    struct loss_drop drop = {.permission.accepted = scan.found};

    io_testing_fail_allocation(life.io, 1);
    loss_request_drop(log, &drop);
    (void)shard_case_idle(&life, 10);

    CHECK_INT(io_failed_allocations(life.io), 1);
    CHECK(drop.is_done);
    CHECK_INT(drop.error.code, PYR_OK);
    CHECK(shard_case_check_from(&life, 0, 8, false));
    shard_case_destroy(&life);
}
