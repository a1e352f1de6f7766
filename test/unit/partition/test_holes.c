/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests which batches partition/recovery/holes.c takes from a segment file that is written by hand.
 * fault/test_wal_holes.c covers whole recoveries.
 */
#include <errno.h>

#include "fault/shard_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/lifecycle.h"
#include "partition/log/internal.h"
#include "partition/recovery/holes.h"
#include "partition/recovery/replay_rules.h"
#include "record/builder.h"
#include "segment/writer.h"
#include "sim/io/sweep.h"
#include "wal/internal.h"

enum { EPOCH_BASE = 1024 };

static struct shard_fixture life;
static struct partition *replica;

/* Build a batch of one record for each character of @epochs. A digit stands for a small batch of
 * that epoch, and 'L' for a large one of epoch 2. The result is valid until the next call. */
static struct bytes build_batches(const char *epochs)
{
    static const uint8_t value[BLOCK_BYTES];
    static uint8_t data[2 * BLOCK_BYTES];
    size_t bytes = 0;

    for (int64_t offset = 0; epochs[offset]; offset++) {
        const bool is_large = epochs[offset] == 'L';
        struct builder builder;
        builder_init(&builder, (struct bytes_mut){data + bytes, sizeof data - bytes});
        const struct record record = {.value = {value, is_large ? sizeof value : 1}};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
        const struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        batch_set_offset_and_epoch(batch, offset,
                                   EPOCH_BASE + (is_large ? 2 : epochs[offset] - '0'));
        bytes += batch.count;
    }
    return (struct bytes){data, bytes};
}

/* Open a replica with the uncommitted batches @replayed, and a file with the batches @stored. */
static void begin(const char *replayed, const char *stored)
{
    char path[PATH_BYTES_MAX];

    shard_case_open_logs(&life, sim_disk_create(), 5, 0);
    replica = shard_case_open_replica(&life);
    CHECK_INT(partition_promise(replica, EPOCH_BASE + 9, nullptr), PYR_OK);
    CHECK_INT(partition_append_follower(replica, build_batches(replayed), 0, &(size_t){0}, nullptr),
              PYR_OK);
    shard_case_run(&life, 10);
    segment_path(path, "/data/replica-0", 0, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE);
    CHECK_INT(disk_make(life.disk, path, false, &(uint32_t){0}), 0);
    CHECK(sim_disk_poke(life.disk, path, 0, build_batches(stored)));
}

static void end(void)
{
    shard_case_crash(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(life.disk);
}

/* Replay an entry that follows a hole, after which the log ended at @offset in @epoch. */
static enum pyr_err bridge(int64_t offset, int32_t epoch)
{
    const struct wal_entry entry = {WAL_ENTRY_SUMMARY, .offset = offset,
                                    .epoch = EPOCH_BASE + epoch};

    replica->holes.has_gap = true;
    return holes_bridge(replica, &entry, nullptr);
}

TEST(holes, leave_a_replica_only_a_prefix_of_its_log)
{
    static const struct {
        const char *replayed;
        const char *stored;
        int64_t offset;
        int32_t epoch;
        int64_t kept;
    } rows[] = {
        {"", "12", 2, 2, 2},  {"", "21", 2, 2, 1}, /* The epoch falls. */
        {"", "12", 2, 1, 1},                       /* The log never had epoch 2. */
        {"", "1L", 2, 2, 1},                       /* No epoch starts with a large batch. */
        {"2", "11", 2, 2, 1},                      /* The stored batches were replaced. */
        {"11", "", 1, 1, 0},                       /* A lost entry has truncated the log. */
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        begin(rows[row].replayed, rows[row].stored);

        CHECK_INT(bridge(rows[row].offset, rows[row].epoch), PYR_OK);

        CHECK_INT(replica->offset_end, rows[row].kept);
        end();
    }
}

TEST(holes, stop_at_an_unreadable_batch)
{
    for (uint64_t nth = 1; nth <= 4; nth++) { /* Each batch is read after its header. */
        begin("", "11");
        sim_fault_add(life.sim, &(struct sim_fault){SIM_READ, .nth = nth, .times = UINT64_MAX});

        CHECK_INT(bridge(2, 1), PYR_OK);

        CHECK_INT(replica->offset_end, nth > 2);
        end();
    }
}

TEST(holes, do_not_take_a_shortage_for_the_end_of_the_stored_batches)
{
    enum { HAS_PEERS, NODE_STATE, ONLY_COPY, AT_WAL_END, ROWS };

    for (int row = 0; row < ROWS; row++) {
        for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
            begin("", "1");
            segment_log_set_only_copy(replica->segments, row != HAS_PEERS);
            replica->holds_node_state = row == NODE_STATE;

            sim_sweep_arm(&sweep, life.sim);
            enum pyr_err err =
                row == AT_WAL_END
                    ? holes_check_wal_end(life.shard, &(struct wal_replay_report){0}, nullptr)
                    : bridge(1, 1);
            sim_sweep_disarm(&sweep, life.sim);

            CHECK(err_is_shortage(err) || (err == PYR_OK && replica->offset_end == 1));
            CHECK_INT(replica->holes.lost_count, 0);
            end();
        }
    }
}

TEST(holes, are_not_filled_without_memory)
{
    for (uint16_t internal_count = 0; internal_count < 2; internal_count++) {
        const struct wal_log_end log_end = {1, EPOCH_BASE + 1, internal_count};
        begin("", "");
        io_testing_fail_allocation(life.io, 1);

        CHECK_INT(holes_append_lost(replica, &log_end, nullptr), PYR_ERR_NO_MEMORY);

        CHECK_INT(replica->offset_end, 0);
        end();
    }
}

TEST(holes, reveal_a_lost_end_of_the_wal_only_by_a_batch_that_was_flushed)
{
    enum { FLUSHED, END_UNKNOWN, OLD_VERSION, ROWS };

    for (int row = 0; row < ROWS; row++) {
        struct wal_replay_report found = {.may_bypass_small_batches = row == OLD_VERSION};
        begin("", "1");
        segment_log_set_only_copy(replica->segments, true);
        replica->holes.has_gap = row == END_UNKNOWN;

        CHECK_INT(holes_check_wal_end(life.shard, &found, nullptr), PYR_OK);

        CHECK_INT(found.unknown_end == UINT64_MAX, row == FLUSHED);
        end();
    }
}

/* Crash, and prepare the next start. */
static void restart(void)
{
    struct sim_disk *image = sim_disk_crash(life.disk, SIM_CRASH_ALL, 1);

    end();
    shard_case_init(&life, image, 6);
    life.mask = 0;
}

/* Batch 1 starts an epoch. It follows the replayed batch 0 only if the file has the same one. */
TEST(holes, at_the_end_let_a_new_epoch_follow_only_batches_that_are_certain)
{
    for (int is_same = 0; is_same < 2; is_same++) {
        begin("2", is_same ? "23" : "13");
        int64_t position = (int64_t)wal_durable_position(life.shard->wal);
        restart();
        CHECK(sim_disk_truncate(life.disk, "/data/wal/1.0/00000000.wal", position % (64 * KIB)));

        CHECK_INT(shard_case_open(&life), PYR_OK);

        CHECK_INT(life.shard->partitions->offset_end, 1 + is_same);
        end();
    }
}

/* The crash came between the write of a batch that bypasses the WAL and that of its entry. */
TEST(holes, are_not_reported_for_a_bypassed_batch_without_its_entry)
{
    for (int fails = 0; fails < 2; fails++) {
        begin("", "L");
        segment_log_set_only_copy(replica->segments, true);
        CHECK_INT(partition_promise(replica, EPOCH_BASE + 10, nullptr), PYR_OK);
        shard_case_run(&life, 10);
        restart();
        life.bypass_bytes = BLOCK_BYTES;
        if (fails) {
            sim_fault_add(life.sim,
                          &(struct sim_fault){SIM_WRITE, "replica-0", .times = UINT64_MAX});
        }

        CHECK_INT(shard_case_open(&life) != PYR_OK, fails);

        CHECK(!fails || strstr(life.error.message, "a crash has interrupted a write"));
        CHECK(fails || (life.shard->partitions->offset_end == 1 && !life.report.damage[0]));
        end();
    }
}

/* A log with peers gets its changes back, and an empty log has no place to record a loss. */
TEST(holes, in_the_state_of_a_node_mark_only_its_logs_without_peers)
{
    const struct partition_options options = {.is_cached = true};
    struct shard_report report = {0};
    struct partition *only = nullptr;
    begin("", "");
    CHECK_INT(shard_partition_open(life.shard, "only-0", &options, &only, nullptr), PYR_OK);
    life.shard->wal->replay.is_ended = true;
    replica->holds_node_state = only->holds_node_state = true;
    only->holes = (struct partition_holes){.has_gap = true, .ends_at_hole = true};

    CHECK_INT(holes_finish(life.shard, &(struct wal_replay_report){0}, &report, nullptr), PYR_OK);

    CHECK(report.may_lack_node_state && !replica->holes.may_lack_changes);
    CHECK_INT(only->loss_ms, 0);
    end();
}

/* End a replay that has @found holes, up to the checkpoint, which gets no memory. */
static struct shard_report finish_replay(struct wal_replay_report found)
{
    struct shard_report report = {0};

    life.shard->wal->replay.is_ended = life.shard->is_recovering = true;
    io_testing_fail_allocation(life.io, 1);
    CHECK_INT(holes_finish(life.shard, &found, &report, nullptr), PYR_ERR_NO_MEMORY);
    return report;
}

/* Only batches that recovery has adopted may be dropped to make the checkpoint fit. */
TEST(holes, keep_the_replayed_batches_of_a_replica_in_a_full_cache)
{
    begin("11", "");
    replica->is_bypass_missing = true;
    life.shard->cache.bytes_unwritten += UNCOMMITTED_BYTES_MAX;

    (void)finish_replay((struct wal_replay_report){0});

    life.shard->cache.bytes_unwritten -= UNCOMMITTED_BYTES_MAX;
    CHECK(replica->holes.needs_peers && replica->offset_end == 2);
    end();
}

TEST(holes, are_never_harmless_if_the_wal_has_lost_its_end)
{
    for (int is_lost = 0; is_lost < 2; is_lost++) {
        const struct wal_replay_report found = {.unknown_end = is_lost ? UINT64_MAX : 0};
        begin("", "");
        replica->holes.is_patched = replica->holes.is_patch_harmless = true;

        const struct shard_report report = finish_replay(found);

        CHECK_INT(report.damage[0] != '\0', is_lost);
        end();
    }
}

/* A later epoch has replaced the batches that the entry refers to. */
TEST(replay_decide, reads_no_bypassed_batches_of_an_earlier_epoch)
{
    for (int32_t epoch = 1; epoch <= 2; epoch++) {
        struct replay_log log = {.offset_end = 1, .epoch_last = 2, .is_replicated = true};
        const struct wal_entry entry = {WAL_ENTRY_APPEND_INDIRECT, .epoch = epoch, .number = 1,
                                        .segment.offset_end = 5};

        CHECK_INT(replay_decide(&log, &entry), epoch == 2 ? REPLAY_READ_SEGMENT : REPLAY_KEEP);
    }
}
