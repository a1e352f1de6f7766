/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests repairing a corrupt segment with data from other replicas.
 *
 * Covers partition/replica/repair.c, segment/repair/repair.c and segment/repair/salvage.c.
 */
#include <errno.h>

#include "base/checksum.h"
#include "fault/override.h"
#include "fault/repair_case.h"
#include "fault/replica_sweep.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/replica/repair_internal.h"
#include "partition/shard/internal.h"
#include "segment/internal.h"
#include "segment/read.h"
#include "segment/repair/salvage.h"
#include "segment/repair/scrub.h"
#include "segment/tail.h"
#include "sim/io/damage.h"

/* SEG-15: repair restores the original bytes, on the leader and on followers. */
TEST(replica_repair, restores_corrupt_bytes)
{
    int leader = repair_case_begin();
    for (int number = 0; number < REPLICAS; number++) {
        repair_case_damage(number);
        int64_t offset = repair_case_find_damage(number);
        CHECK(offset > 0);

        partition_report_damage(trio.nodes[number].log, offset);
        repair_case_await_repair(number);

        CHECK_INT(repair_case_find_damage(number), -1);
    }
    trio_check_equal();
    CHECK_INT(trio_leader(), leader);
    trio_deinit();
}

TEST(replica_repair, gets_data_from_inline_logs)
{
    trio.inline_mask = 1U << 1 | 1U << 2;
    trio_init(2, 0);
    trio.inline_mask = 0;
    (void)trio_await_leader();
    trio_await_sync();
    trio_stop(0, false);
    trio_start(0);
    trio_await_sync();
    CHECK(trio.nodes[1].log->is_inline && trio.nodes[2].log->is_inline);
    repair_case_corrupt(0, BATCH_HEADER_BYTES, false);

    partition_report_damage(trio.nodes[0].log, repair_case_find_damage(0));

    repair_case_await_repair(0);
    CHECK_INT(repair_case_find_damage(0), -1);
    trio_check_equal();
    trio_deinit();
}

TEST(replica_repair, source_reports_its_own_damage)
{
    (void)repair_case_begin();
    repair_case_damage(0);
    repair_case_damage(1);

    partition_report_damage(trio.nodes[0].log, repair_case_find_damage(0));

    repair_case_await_repair(0);
    repair_case_await_repair(1);
    trio_check_equal();
    trio_deinit();
}

/* Return a checksum of the batches of replica @number, without its internal entries. Copying whole
 * segments replaces those with placeholders. */
static uint32_t records_checksum(int number)
{
    size_t count = 0;
    uint32_t checksum = 0;
    uint8_t *data = trio_read(number, &count);
    struct batch_header header;
    for (size_t at = 0; at < count; at += header.bytes) {
        CHECK_INT(batch_header_read((struct bytes){data + at, count - at}, &header, nullptr),
                  PYR_OK);
        if (batch_internal_count(data + at) == 0) {
            checksum = checksum_crc32c(checksum, (struct bytes){data + at, header.bytes});
        }
    }
    free(data);
    return checksum;
}

static void check_same_records(void)
{
    CHECK_INT(records_checksum(1), records_checksum(0));
    CHECK_INT(records_checksum(2), records_checksum(0));
}

/* Make the next @times reads of a sector in replica @number's first segment fail with EIO. */
static void break_sector(int number, uint64_t times)
{
    sim_fault_add(trio.nodes[number].fixture.sim,
                  &(struct sim_fault){.kind = SIM_READ,
                                      .name = "replica-0/00000000000000000000.log",
                                      .position_first = DAMAGE,
                                      .position_end = DAMAGE + 1,
                                      .times = times});
}

TEST(replica_repair, bad_sector_found_by_a_read_is_rewritten)
{
    (void)repair_case_begin();
    repair_case_damage(0);
    CHECK(sim_disk_break_sector(trio.nodes[1].disk, "/data/replica-0/00000000000000000000.log",
                                DAMAGE));

    partition_report_damage(trio.nodes[0].log, repair_case_find_damage(0));

    repair_case_await_repair(0);
    repair_case_await_repair(1);
    trio_check_equal();
    trio_deinit();
}

/* A sector that rewriting does not heal is left behind with its file. Repeated failures are what
 * makes the node report a problem that no other replica can help with. */
TEST(replica_repair, bad_sector_found_by_the_scrub_is_retried_while_it_lasts)
{
    (void)repair_case_begin();
    struct shard *shard = trio.nodes[0].log->shard;
    const struct replica_counts *counts = replica_counts(trio.nodes[0].replica);
    break_sector(0, UINT64_MAX);
    repair_case_damage(1);
    repair_case_damage(2);

    shard->options.scrub_bytes_per_s = 1 << 20;
    shard->options.scrub_interval_ns = UINT64_MAX / 2;
    shard->scrub.due_ns = 0;

    repair_case_await_count(&counts->repairs_failed, 1);
    repair_case_await_count(&counts->repairs_failed, 2);
    CHECK_INT(counts->repairs, 0);
    repair_case_damage(1); /* Flipping the bit again restores it. */
    repair_case_await_count(&counts->installs, 1);
    sim_faults_clear(trio.nodes[0].fixture.sim);
    repair_case_await_repair(2);
    check_same_records();
    trio_deinit();
}

/* Put a bad sector at @position of replica @number's file @name, or at its end if that is -1. */
static void break_file(int number, const char *name, int64_t position)
{
    struct test_replica *node = &trio.nodes[number];
    char path[PATH_BYTES_MAX];
    segment_path_join(path, "/data/replica-0", name);
    for (size_t index = 0; position < 0; index++) {
        char found[PATH_BYTES_MAX];
        int64_t bytes =
            sim_disk_file(node->disk, index, (struct bytes_mut){(uint8_t *)found, sizeof found});
        position = strcmp(found, path) == 0 ? bytes - 1 : -1;
    }
    if (!sim_disk_break_sector(node->disk, path, position)) {
        fail_msg("member %d has no byte %lld in %s", number, (long long)position, name);
    }
}

/* Start three replicas, and return a follower whose segments are synced. */
static int begin_synced(uint64_t segment_bytes)
{
    int one = (repair_case_begin_with(segment_bytes) + 1) % REPLICAS;
    trio_stop(one, false);
    trio_start(one);
    trio_await_sync();
    return one;
}

/* Check that replica @number is intact, also after more appends and a restart. */
static void check_healed(int number)
{
    trio_append_many(trio_await_leader(), RECORDS, 3);
    trio_await_sync();
    trio_stop(number, false);
    trio_start(number);
    trio_await_sync();
    CHECK_INT(repair_case_find_damage(number), -1);
    check_same_records();
    trio_deinit();
}

/* The sector is at the start, in the middle and at the end of a sealed and an active segment. */
TEST(replica_repair, rewrites_a_bad_sector_without_reading_it)
{
    for (int round = 0; round < 6; round++) {
        bool is_active = round >= 3;
        int one = begin_synced(is_active ? 64 * SEGMENT_BYTES : 2 * SEGMENT_BYTES);
        struct partition *log = trio.nodes[one].log;
        const struct replica_counts *counts = replica_counts(log->replica);
        int64_t last = is_active ? (int64_t)segment_log_end(log->segments).bytes - 1 : -1;
        const int64_t positions[] = {0, DAMAGE, last};
        break_file(one, FIRST_SEGMENT ".log", positions[round % 3]);

        partition_report_damage(log, 0);

        repair_case_await_repair(one);
        CHECK_INT(counts->repairs_failed + counts->installs, 0);
        check_healed(one);
    }
}

/* Write all records to the segments of replica @number and sync them, which must not fail. */
static void save_segments(int number)
{
    struct shard *shard = trio.nodes[number].log->shard;
    trio_await_sync();
    uint64_t count = shard->checkpoint.count + 2;

    for (int tick = 0; tick < GROUP_TICKS_MAX && shard->checkpoint.count < count; tick++) {
        shard_checkpoint_request(shard);
        trio_tick();
        CHECK_INT(shard_health(shard, nullptr), PYR_OK);
    }
    CHECK(shard->checkpoint.count >= count);
}

static int64_t active_file_bytes(int number, enum segment_kind kind)
{
    struct segment_log *log = trio.nodes[number].log->segments;
    struct segment_view view = {0};
    CHECK_INT(segment_log_view(log, 0, &view, nullptr), PYR_OK);
    int64_t bytes = segment_file_bytes(&view.info, kind);
    segment_log_view_release(log, &view);
    return bytes;
}

/* Check that the indexes of replica @number's first segment are as intact as its batches. */
static void check_indexes(int number)
{
    struct segment_log *log = trio.nodes[number].log->segments;
    struct io *io = trio.nodes[number].fixture.io;
    struct segment_scrub scrub = {0};
    CHECK_INT(segment_scrub_init(&scrub, io, READ_BYTES), PYR_OK);
    segment_scrub_start(&scrub, log, 0);
    while (segment_scrub_plan(&scrub, log, READ_BYTES)) {
        segment_scrub_run(&scrub);
        CHECK_INT(segment_scrub_apply(&scrub, log, nullptr), PYR_OK);
    }
    segment_scrub_deinit(&scrub, io);
}

/* SEG-19: no read has found the sector. It is in the last block of each file in turn, as that block
 * was loaded at startup or was written since. An append or the sealing of the segment meets it. */
SLOW_TEST(replica_repair, appends_to_an_unreadable_block)
{
    static const char *const names[] = {FIRST_SEGMENT ".log", FIRST_SEGMENT ".index",
                                        FIRST_SEGMENT ".timeindex", FIRST_SEGMENT ".digest"};
    const uint64_t later_ms = UINT64_C(1) << 44; /* Only rising timestamps extend the .timeindex. */

    for (int round = 0; round < 2 * SEGMENT_KIND_COUNT; round++) {
        enum segment_kind kind = (enum segment_kind)(round / 2);
        if (round % 2 == 1 && segment_kind_is_kafka_index(kind)) {
            continue; /* Entries added since startup are only in memory. */
        }
        int one = begin_synced(UINT64_C(64) * SEGMENT_BYTES);
        struct partition *log = trio.nodes[one].log;
        if (round % 2 == 1) {
            trio_append_many(trio_await_leader(), later_ms, 5);
            save_segments(one);
            CHECK(segment_log_close_at(log->segments, 0) > 0); /* Sealing changes these files. */
        }
        break_file(one, names[kind], active_file_bytes(one, kind) - 1);

        trio_append_many(trio_await_leader(), later_ms + 5, 5);
        save_segments(one);
        CHECK(segment_log_close_at(log->segments, 0) > 0);
        trio_append_many(trio_await_leader(), RECORDS, 3);
        save_segments(one);

        /* Kafka's indexes are written in whole blocks, so the bad sector is never noticed. */
        CHECK_INT(replica_counts(log->replica)->repairs, segment_kind_is_kafka_index(kind) ? 0 : 1);
        check_indexes(one);
        check_healed(one);
    }
}

/* A sync copies the last block of the .log into the .digest file and into the checkpoint. */
TEST(replica_repair, syncs_an_unreadable_block)
{
    int one = begin_synced(UINT64_C(64) * SEGMENT_BYTES);
    struct partition *log = trio.nodes[one].log;
    trio_append_many(trio_await_leader(), RECORDS, 3);
    trio_await_sync();
    trio_run(100);
    CHECK(log->offset_synced < log->offset_written);
    break_file(one, FIRST_SEGMENT ".log", active_file_bytes(one, SEGMENT_KIND_LOG) - 1);
    break_file(one, FIRST_SEGMENT ".digest", SEGMENT_TAIL_AT);

    save_segments(one);

    repair_case_await_repair(one);
    check_healed(one);
}

/* The page cache also fails reads that start some way after a bad sector. */
TEST(replica_repair, finds_a_bad_sector_before_the_failed_read)
{
    int one = begin_synced((uint64_t)64 * SEGMENT_BYTES);
    break_file(one, FIRST_SEGMENT ".log", DAMAGE);

    partition_report_damage(trio.nodes[one].log, RECORDS / 2);

    repair_case_await_repair(one);
    check_healed(one);
}

/* Without its index, a segment cannot be repaired in place. */
TEST(replica_repair, replaces_a_segment_with_an_unreadable_index)
{
    int one = begin_synced(SEGMENT_BYTES);
    break_file(one, FIRST_SEGMENT ".digest", -1);

    partition_report_damage(trio.nodes[one].log, 0);

    repair_case_await_repair(one);
    CHECK_INT(replica_counts(trio.nodes[one].replica)->installs, 1);
    check_healed(one);
}

SLOW_TEST(replica_repair, starts_with_a_bad_sector_in_any_file)
{
    static const char *const names[] = {FIRST_SEGMENT ".log",       FIRST_SEGMENT ".digest",
                                        FIRST_SEGMENT ".index",     FIRST_SEGMENT ".timeindex",
                                        SEGMENT_METADATA_FILE_NAME, SEGMENT_EPOCH_FILE_NAME};

    for (size_t round = 0; round < 4 * COUNT_OF(names); round++) {
        bool is_active = round % 2 == 0;
        int one = begin_synced(is_active ? 64 * SEGMENT_BYTES : 2 * SEGMENT_BYTES);
        trio_stop(one, false);
        /* Without a snapshot, the start reads the first segment. */
        (void)disk_remove(trio.nodes[one].disk, "/data/replica-0/replica.state");
        (void)disk_remove(trio.nodes[one].disk, "/data/replica-0/replica.state.copy");
        break_file(one, names[round / 4], round % 4 < 2 ? 0 : -1);

        trio_start(one);

        trio_await_sync();
        for (int tick = 0; trio.nodes[one].replica->damage >= 0; tick++) {
            CHECK(tick < GROUP_TICKS_MAX);
            trio_tick();
        }
        check_healed(one);
    }
}

/* The next start may succeed, so the error must not blame only the disk. */
TEST(replica_repair, reports_a_shortage_that_keeps_a_bad_sector_from_being_replaced)
{
    const struct sim_fault fault = {.kind = SIM_OPEN,
                                    .name = SEGMENT_PREPARED_FILE_NAME,
                                    .error = EMFILE};
    int one = begin_synced(SEGMENT_BYTES);
    struct shard_fixture *fixture = &trio.nodes[one].fixture;
    trio_stop(one, false);
    break_file(one, FIRST_SEGMENT ".digest", 0);
    shard_case_init(fixture, trio.nodes[one].disk, 1);
    sim_fault_add(fixture->sim, &fault);

    CHECK_INT(shard_case_open(fixture), PYR_ERR_NO_FILES);

    shard_case_end(fixture);
    trio_start(one);
    trio_await_sync();
    check_healed(one);
}

static void expect_no_salvage(struct io *io)
{
    bool is_replaced = true;

    CHECK_INT(segment_salvage(io, "/data/replica-0", 0, &is_replaced, nullptr), PYR_OK);
    CHECK(!is_replaced);
}

/* The data may be intact, so replacing the files with zeros would only do harm. */
TEST(replica_repair, replaces_no_file_on_a_failed_device)
{
    static const char *const names[] = {"replica-0/", FIRST_SEGMENT ".log"};
    int one = begin_synced(SEGMENT_BYTES);
    struct shard_fixture *fixture = &trio.nodes[one].fixture;

    for (size_t index = 0; index < COUNT_OF(names); index++) {
        const struct sim_fault fault = {.kind = SIM_READ,
                                        .name = names[index],
                                        .times = UINT64_MAX};
        sim_fault_add(fixture->sim, &fault);
        expect_no_salvage(fixture->io);
        sim_faults_clear(fixture->sim);
    }

    break_file(one, SEGMENT_METADATA_FILE_NAME, 0);
    break_file(one, SEGMENT_EPOCH_FILE_NAME, 0);
    expect_no_salvage(fixture->io);
    trio_deinit();
}

/* The last range of an idle log has no digest entry after it, but must still be repairable. */
TEST(replica_repair, repairs_up_to_the_last_block)
{
    int one = (repair_case_begin_with(UINT64_C(64) * SEGMENT_BYTES) + 1) % REPLICAS;
    trio_stop(one, false);
    trio_start(one);
    trio_await_sync();
    struct partition *log = trio.nodes[one].log;
    repair_case_corrupt(
        one, (int64_t)align_down(segment_log_end(log->segments).bytes, BLOCK_BYTES) - 1, false);
    int64_t offset = repair_case_find_damage(one);
    CHECK(offset > 0);

    partition_report_damage(log, offset);

    repair_case_await_repair(one);
    CHECK_INT(repair_case_find_damage(one), -1);
    CHECK_INT(replica_counts(log->replica)->repairs_failed, 0);
    trio_check_equal();
    trio_deinit();
}

/* The last block of an active segment cannot be rewritten, and an idle log never moves past it. */
TEST(replica_repair, closes_the_segment_to_repair_its_last_block)
{
    int one = (repair_case_begin_with(UINT64_C(64) * SEGMENT_BYTES) + 1) % REPLICAS;
    trio_stop(one, false);
    trio_start(one);
    trio_await_sync();
    struct partition *log = trio.nodes[one].log;
    CHECK(segment_log_end(log->segments).bytes % BLOCK_BYTES > 0);
    repair_case_corrupt(one, (int64_t)segment_log_end(log->segments).bytes - 1, false);
    int64_t offset = repair_case_find_damage(one);
    CHECK(offset > 0);

    partition_report_damage(log, offset);

    repair_case_await_repair(one);
    CHECK_INT(repair_case_find_damage(one), -1);
    trio_check_equal();
    trio_deinit();
}

/* The file is truncated while its node is down. */
TEST(replica_repair, restores_truncated_file)
{
    int one = (repair_case_begin() + 1) % REPLICAS;
    trio_stop(one, false);
    repair_case_corrupt(one, DAMAGE, true);

    trio_start(one);
    trio_await_sync();
    int64_t offset = repair_case_find_damage(one);
    CHECK(offset > 0);
    partition_report_damage(trio.nodes[one].log, offset);
    repair_case_await_repair(one);

    CHECK_INT(repair_case_find_damage(one), -1);
    trio_check_equal();
    trio_deinit();
}

/* Only the first corrupt offset is reported, so repair must continue into the following ranges by
 * itself. */
TEST(replica_repair, continues_with_next_range)
{
    int one = (repair_case_begin_with(UINT64_C(4) * SEGMENT_BYTES) + 1) % REPLICAS;
    for (int64_t range = 0; range < 3; range++) {
        repair_case_corrupt(one, 1 + range * SEGMENT_BYTES, false);
    }

    partition_report_damage(trio.nodes[one].log, 0);

    repair_case_await_count(&replica_counts(trio.nodes[one].replica)->repairs, 3);
    CHECK_INT(repair_case_find_damage(one), -1);
    trio_deinit();
}

/* If the disk drops the repair write, the repair counts as failed and is retried later. */
TEST(replica_repair, reads_back_what_it_wrote)
{
    int one = (repair_case_begin() + 1) % REPLICAS;
    const struct replica_counts *counts = replica_counts(trio.nodes[one].replica);
    const struct sim_fault lost = {.kind = SIM_WRITE,
                                   .name = "00000000000000000000.log",
                                   .nth = 1,
                                   .effect = SIM_LOST};
    repair_case_damage(one);
    sim_fault_add(trio.nodes[one].fixture.sim, &lost);

    partition_report_damage(trio.nodes[one].log, repair_case_find_damage(one));

    repair_case_await_count(&counts->repairs_failed, 1);
    CHECK_INT(counts->repairs, 0);
    repair_case_await_repair(one);
    CHECK_INT(repair_case_find_damage(one), -1);
    trio_deinit();
}

/* A peer must serve repair data even to an unknown replica, because the configuration records may
 * be corrupt on all replicas. */
TEST(replica_repair, serves_unknown_replica)
{
    int leader = repair_case_begin();
    int one = (leader + 1) % REPLICAS;
    trio_stop(one, false);
    trio.nodes[one].self.storage.value[1] ^= 1;
    repair_case_damage(one);
    trio_start(one);

    partition_report_damage(trio.nodes[one].log, repair_case_find_damage(one));

    repair_case_await_repair(one);
    CHECK_INT(repair_case_find_damage(one), -1);
    trio_deinit();
}

/* A repair response corrupted in transit is not written, and the request is repeated. */
TEST(replica_repair, rejects_corrupt_response)
{
    int one = (repair_case_begin() + 1) % REPLICAS;
    repair_case_damage(one);
    trio.corrupt_next = 1;
    partition_report_damage(trio.nodes[one].log, repair_case_find_damage(one));
    repair_case_await_repair(one);
    CHECK_INT(trio.corrupt_next, 0);
    /* No write was attempted. */
    CHECK_INT(replica_counts(trio.nodes[one].replica)->repairs_failed, 0);
    CHECK_INT(repair_case_find_damage(one), -1);
    trio_deinit();
}

static int lies_left;
static int lie_kind;

static void lie_about_range(struct peer_msg *msg)
{
    struct consensus_repair *response = &msg->message.as.repair;

    if (msg->message.kind != CONSENSUS_REPAIR_RESPONSE || msg->batches.count == 0 ||
        lies_left == 0) {
        return;
    }
    const int64_t ends[] = {INT64_MAX, response->offset_end + 1, response->offset_end,
                            response->offset, response->offset - 1};
    response->offset_end = ends[lie_kind];
    msg->batches.count /= 2;
    lies_left--;
}

/* A response whose range does not match its batches or the request costs only another request. */
TEST(replica_repair, survives_a_response_with_a_wrong_range)
{
    for (lie_kind = 0; lie_kind < 5; lie_kind++) {
        int one = (repair_case_begin() + 1) % REPLICAS;
        repair_case_damage(one);
        lies_left = 1;
        trio.tamper = lie_about_range;

        partition_report_damage(trio.nodes[one].log, repair_case_find_damage(one));

        repair_case_await_repair(one);
        CHECK_INT(lies_left, 0);
        CHECK_INT(replica_counts(trio.nodes[one].replica)->repairs_failed, 0);
        CHECK_INT(repair_case_find_damage(one), -1);
        trio_deinit();
    }
}

/* Repair is retried until some peer has an intact copy. */
TEST(replica_repair, retries_until_a_peer_is_intact)
{
    int leader = repair_case_begin();
    int one = (leader + 1) % REPLICAS;
    int other = (leader + 2) % REPLICAS;
    for (int number = 0; number < REPLICAS; number++) {
        repair_case_damage(number);
    }
    int64_t offset = repair_case_find_damage(one);
    partition_report_damage(trio.nodes[one].log, offset);
    trio_run(GROUP_TICKS_MAX / 4);
    CHECK_INT(replica_counts(trio.nodes[one].replica)->repairs, 0);
    CHECK_INT(repair_case_find_damage(one), offset);

    repair_case_damage(other); /* Flipping the bit again restores it. */
    CHECK_INT(repair_case_find_damage(other), -1);
    repair_case_await_repair(one);
    CHECK_INT(repair_case_find_damage(one), -1);
    trio_deinit();
}

/* The scan says nothing about the damage while it cannot open the segment. */
TEST(replica_repair, is_retried_after_a_lack_of_descriptors)
{
    struct test_replica *node = &trio.nodes[(repair_case_begin() + 1) % REPLICAS];
    repair_case_damage(node->number);
    int64_t offset = repair_case_find_damage(node->number);
    trio_stop(node->number, false);
    sim_damage_delete_wal(node->disk);
    trio_start(node->number);
    sim_fault_add(node->fixture.sim, &(struct sim_fault){.kind = SIM_OPEN,
                                                         .name = FIRST_SEGMENT,
                                                         .times = UINT64_MAX,
                                                         .error = EMFILE});

    partition_report_damage(node->log, offset);
    trio_run(100);

    CHECK(sim_fault_count(node->fixture.sim) > 0);
    CHECK_INT(node->replica->damage, offset);
    sim_faults_clear(node->fixture.sim);
    node->replica->repair_ns = 0;
    repair_case_await_repair(node->number);
    CHECK_INT(repair_case_find_damage(node->number), -1);
    trio_deinit();
}

/* Check the whole log of replica 0, and repair it. */
static bool step_check(void *, bool is_first)
{
    struct replica *replica = trio.nodes[0].replica;

    if (is_first) {
        replica_check_log(replica);
    }
    trio_tick();
    return replica->damage < 0 && !replica->is_config_unknown && !replica->damage_queue.has_marks;
}

static void check_is_repaired(void *)
{
    CHECK_INT(repair_case_find_damage(0), -1);
}

SLOW_TEST(replica_repair, finds_and_repairs_damage_whichever_allocation_fails)
{
    trio_append_many(trio_init_small(SEGMENT_BYTES), 0, 10);
    trio_await_sync();
    trio_stop_all();
    repair_case_damage(0);
    sim_damage_delete_wal(trio.nodes[0].disk);

    const struct trio_sweep_result result =
        trio_sweep_run(&(struct trio_sweep){.step = step_check, .check = check_is_repaired});

    CHECK(result.fault_count > 0 && result.stop_count == 0);
    trio_deinit();
}

static struct peer_msg held;

/* Keep the last replica's response that it lacks a batch in `held`, and drop it. */
static void hold_last_refusal(struct peer_msg *msg)
{
    if (msg->message.kind == CONSENSUS_REPAIR_RESPONSE && msg->message.as.repair.is_missing &&
        msg->envelope.from.node.value == REPLICAS) {
        held = *msg;
        msg->message.kind = CONSENSUS_MESSAGE_NONE;
    }
}

/* The segment is deleted just before the replica learns that all replicas lack its batch. */
TEST(replica_repair, ends_if_its_segment_is_deleted)
{
    struct replica_proposal proposal;
    struct replica *leader = trio.nodes[repair_case_begin()].replica;
    struct test_replica *node = &trio.nodes[1];
    for (int number = 0; number < REPLICAS; number++) {
        repair_case_damage(number);
        if (number != 1) {
            trio.nodes[number].replica->damage = repair_case_find_damage(number);
            trio.nodes[number].replica->repair_ns = UINT64_MAX;
        }
    }
    trio.tamper = hold_last_refusal;
    partition_report_damage(node->log, repair_case_find_damage(1));
    for (int round = 0; held.message.kind == CONSENSUS_MESSAGE_NONE; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
    }
    CHECK_INT(replica_delete_before(leader, RECORDS / 2, &proposal, nullptr), PYR_OK);
    for (int round = 0; segment_log_base(node->log->segments, 0).offset == 0; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
    }

    CHECK(node->replica->repair);
    CHECK_INT(replica_receive(node->replica, &held, nullptr), PYR_OK);

    CHECK(!node->replica->repair && !node->replica->loss);
    node->replica->repair_ns = 0;
    trio_run(200);
    CHECK_INT(node->replica->damage, -1);
    trio_deinit();
}

/* A replica that forgot its assignment epoch would be deleted as a leftover, with its votes. */
TEST(replica_repair, rewrites_partition_metadata)
{
    static const char dir[] = "/data/replica-0";
    static const char path[] = "/data/replica-0/" SEGMENT_METADATA_FILE_NAME;
    struct test_replica *node = &trio.nodes[0];
    struct replica_proposal proposal;
    char text[SEGMENT_METADATA_BYTES_MAX];
    trio_init(2, 0);
    CHECK_INT(trio_append(trio_await_leader(), 1, &proposal), PYR_OK);
    trio_await_sync();
    const struct segment_metadata metadata = {node->log->id, node->log->id, 5};
    int64_t bytes = (int64_t)segment_metadata_put(text, &metadata);

    node->log->assignment_epoch = 5; /* In the first round, the file lacks its last line. */
    for (int64_t position = -1; position <= bytes; position++) {
        if (position == bytes) {
            CHECK_INT(io_remove(node->fixture.io, path), 0);
        } else if (position >= 0) {
            CHECK(sim_disk_flip(node->disk, path, position, 0));
        }
        trio_stop(0, false);
        trio_start(0);
        CHECK(node->log->is_metadata_repaired);
        CHECK_INT(node->log->assignment_epoch, 5);
        CHECK_INT(node->log->offset_end, proposal.offset_end);
    }
    const struct segment_metadata intact[] = {metadata, {{{9}}, {{9}}, 5}};
    for (size_t index = 0; index < COUNT_OF(intact); index++) {
        bool is_repaired = true;
        CHECK_INT(segment_log_repair_metadata(node->fixture.io, dir, &intact[index], &is_repaired,
                                              nullptr),
                  PYR_OK);
        CHECK(!is_repaired);
    }
    trio_deinit();
}

/* -- Repairs that are held in one state -- */

static void drop_responses(struct peer_msg *msg)
{
    if (msg->message.kind == CONSENSUS_REPAIR_RESPONSE) {
        msg->message.kind = CONSENSUS_MESSAGE_NONE;
    }
}

/* Start a repair of the damage in @replica, and run until its first scan has ended. */
static struct replica_repair *await_scan(struct replica *replica)
{
    replica->damage = repair_case_find_damage(0);
    replica->repair_ns = 0;
    repair_step(replica);
    while (!replica->repair->is_done) {
        shard_case_tick(&trio.nodes[0].fixture);
    }
    return replica->repair;
}

/* Like await_scan(), but run until the repair waits for a response, which never comes. */
static struct replica_repair *await_request(struct replica *replica)
{
    struct replica_repair *repair = await_scan(replica);

    trio.tamper = drop_responses;
    for (int round = 0; repair->state != REPAIR_ASKING; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
    }
    return repair;
}

/* Start three replicas, and return the first, which is damaged. */
static struct replica *begin_damaged(void)
{
    (void)repair_case_begin();
    repair_case_damage(0);
    return trio.nodes[0].replica;
}

/* Give the repair of @replica a response for @offset to @offset_end. */
static void respond(struct replica *replica, int64_t offset, int64_t offset_end, struct bytes data)
{
    const struct peer_msg msg = {
        .envelope = trio.nodes[1].replica->consensus.self,
        .message = {.kind = CONSENSUS_REPAIR_RESPONSE,
                    .as.repair = {offset_end == offset ? REPAIR_SUBJECT_SNAPSHOT
                                                       : REPAIR_SUBJECT_RANGE,
                                  offset, .offset_end = offset_end}},
        .batches = data};

    repair_on_response(replica, &msg);
}

/* Respond with a peer's snapshot, without its last @cut_bytes. Return whether it was accepted. */
static bool is_snapshot_taken(struct replica *replica, size_t cut_bytes)
{
    size_t count = 0;
    uint8_t *data = replica_snapshot_encode(trio.nodes[1].replica, true, &count);

    respond(replica, replica->repair->next, replica->repair->next,
            (struct bytes){data, count - cut_bytes});
    io_free(trio.nodes[1].fixture.io, data);
    return replica->counts.configs_recovered > 0;
}

TEST(replica_repair, takes_only_a_response_that_fits_its_request)
{
    static const uint8_t zeros[2 * SEGMENT_BYTES];
    static struct file_write running = {.task.is_running = true};
    struct replica *replica = begin_damaged();
    struct replica_repair *repair = await_request(replica);
    int64_t end = repair->place.after.offset;

    respond(replica, repair->next + 1, end + 1, (struct bytes){zeros, 1});
    respond(replica, repair->next, end, (struct bytes){zeros, repair->space.count + 1});
    respond(replica, repair->next, end, (struct bytes){0});
    CHECK(repair->state == REPAIR_ASKING && repair->count == 0);

    replica->is_config_unknown = true;
    repair->place.after.offset = repair->next; /* That asks for a snapshot. */
    repair->holder_count = CONSENSUS_PEERS_MAX;
    CHECK(!is_snapshot_taken(replica, 1));
    CHECK_WITH(replica->partition->offset_start, INT64_MAX, !is_snapshot_taken(replica, 0));
    CHECK_WITH(replica->build, (void *)&running, !is_snapshot_taken(replica, 0));
    CHECK_WITH(replica->write, &running, !is_snapshot_taken(replica, 0));
    replica->is_config_unknown = false;

    /* The state has been built since the request. */
    segment_log_view_release(replica->partition->segments, &repair->view);
    repair->view = (struct segment_view){0};
    CHECK(!is_snapshot_taken(replica, 0) && repair->state == REPAIR_SEEKING);
    trio.tamper = nullptr;
    repair_case_await_repair(0);
    trio_deinit();
}

/* Let the job of @repair in @state end with @err, and return whether whole segments are copied. */
static bool is_replaced_after(struct replica_repair *repair,
                              enum repair_state state,
                              enum pyr_err err)
{
    struct replica *replica = repair->replica;

    io_free(trio.nodes[0].fixture.io, repair->space.data);
    repair->space = (struct bytes_mut){0};
    repair->state = state;
    repair->err = err;
    repair_step(replica);
    CHECK(!replica->repair);
    return replica->install != nullptr;
}

/* Leave @repair without open files, as if its job had been unable to open them. */
static void release_files(struct replica_repair *repair)
{
    segment_log_view_release(repair->replica->partition->segments, &repair->view);
    repair->view = (struct segment_view){0};
}

TEST(replica_repair, replaces_a_segment_only_for_a_lasting_fault_and_with_a_peer)
{
    struct replica *replica = begin_damaged();

    struct replica_repair *repair = await_request(replica);
    CHECK(!is_replaced_after(repair, REPAIR_WRITING, PYR_ERR_NO_MEMORY));
    repair = await_request(replica);
    CHECK_WITH(replica->consensus.peer_count, 1,
               !is_replaced_after(repair, REPAIR_WRITING, PYR_ERR_IO));
    repair = await_request(replica);
    release_files(repair);
    CHECK(!is_replaced_after(repair, REPAIR_FINDING, PYR_ERR_IO));
    repair = await_request(replica);
    release_files(repair);
    CHECK(is_replaced_after(repair, REPAIR_FINDING, PYR_ERR_NOT_FOUND));

    trio.tamper = nullptr;
    repair_case_await_repair(0);
    check_same_records();
    trio_deinit();
}

/* Continue after the scan of @repair. Return whether it regards the segment as still growing. */
static bool finds_growing_end(struct replica_repair *repair)
{
    repair_step(repair->replica);
    return repair->state == REPAIR_FINDING && repair->end == SEGMENT_REPAIR_END_GROWS;
}

/* Give up the repair of @replica during a write to its segment, which must therefore stay open. */
static void give_up_during_append(struct replica *replica)
{
    while (!replica->repair->is_done) {
        shard_case_tick(&trio.nodes[0].fixture);
    }
    CHECK(OVERRIDE(replica->partition->works[WORK_APPEND], true));
    repair_give_up(replica);
    CHECK(override_restore(replica->repair == nullptr));
}

TEST(replica_repair, leaves_the_last_block_alone_while_it_may_be_written)
{
    (void)repair_case_begin_with(MIB);
    save_segments(0);
    repair_case_damage(0);
    struct replica *replica = trio.nodes[0].replica;
    struct partition *log = replica->partition;

    struct replica_repair *repair = await_scan(replica);
    CHECK_WITH(log->works[WORK_APPEND], true, finds_growing_end(repair));
    give_up_during_append(replica);
    trio_deinit();
}

TEST(replica_repair, copes_with_the_deletion_of_its_segment_after_a_scan)
{
    struct replica *replica = begin_damaged();

    (void)await_scan(replica);
    CHECK(OVERRIDE(replica->partition->segments->count, 0));
    repair_step(replica);
    CHECK(override_restore(!replica->repair && replica->damage == -1));
    trio_deinit();
}
