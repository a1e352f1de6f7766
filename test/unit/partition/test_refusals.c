/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what the entry points of a shard and its logs do in states that last only a moment, or that
 * end the shard. The states are set by hand.
 */
#include <errno.h>

#include "base/time_units.h"
#include "fault/override.h"
#include "fault/shard_case.h"
#include "io/testing.h"
#include "io/turn.h"
#include "lib/case.h"
#include "partition/cleanup/internal.h"
#include "partition/cleanup/progress_file.h"
#include "partition/collect_stats.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "partition/log/loss_scan.h"
#include "partition/log/offsets.h"
#include "partition/log/wal_cursor.h"
#include "partition/shard/flush_parts.h"
#include "segment/aborted.h"
#include "segment/internal.h"
#include "wal/internal.h"

enum { EPOCH = 1025 };

static struct shard_fixture life;
static struct shard *shard;
static struct partition *plain;   /* Has 10 records that are not flushed. */
static struct partition *replica; /* Has one uncommitted entry. */

static void begin(void)
{
    shard_case_init(&life, sim_disk_create(), 5);
    life.mask = 1;
    life.buffer_time_ns = 3600 * NS_PER_S;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    shard = life.shard;
    plain = life.logs[0];
    replica = shard_case_open_replica(&life);
    shard_case_follow_clock(replica, EPOCH, 1);
    shard_case_fill(&life, 0, 1);
}

static void end(void)
{
    shard_case_crash(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(life.disk);
}

/* Return two batches of one record. The first is at offset 1 in EPOCH, and the second at @offset in
 * @epoch. The result is valid until the next call. */
static struct bytes build_pair(int64_t offset, int32_t epoch)
{
    static uint8_t data[BLOCK_BYTES];
    const size_t bytes = shard_case_build(&life, 0, 0, 1, (struct bytes_mut){data, sizeof data});

    batch_set_offset_and_epoch((struct bytes_mut){data, bytes}, 1, EPOCH);
    memcpy(data + bytes, data, bytes);
    batch_set_offset_and_epoch((struct bytes_mut){data + bytes, bytes}, offset, epoch);
    return (struct bytes){data, 2 * bytes};
}

static enum pyr_err follow(struct bytes batches)
{
    return partition_append_follower(replica, batches, 0, &(size_t){0}, nullptr);
}

/* -- Changes to a log -- */

static void expect_changes_refused(enum pyr_err err)
{
    const struct partition_reset_point head = {.offset = 9, .epoch = EPOCH};

    CHECK_INT(partition_promise(replica, EPOCH + 1, nullptr), err);
    CHECK_INT(partition_truncate(replica, 0, nullptr), err);
    CHECK_INT(partition_reset(replica, &head, nullptr), err);
    CHECK_INT(follow(build_pair(2, EPOCH)), err);
    CHECK(replica->epoch == EPOCH && replica->offset_end == 1);
}

TEST(replica_log, refuses_changes_that_it_cannot_write_to_the_wal)
{
    begin();
    const uint32_t pending_count = shard->pending_count;
    shard->pending_count = SHARD_PENDING_MAX;
    expect_changes_refused(PYR_ERR_BUSY);
    shard->pending_count = pending_count;

    replica->is_deleting = true;
    expect_changes_refused(PYR_ERR_NOT_FOUND);

    shard_fail(shard, &(struct pyr_error){.code = PYR_ERR_IO, .message = "test"});
    expect_changes_refused(PYR_ERR_FAILED);
    CHECK_INT(shard_partition_open(shard, "new-0", &plain->options, &plain, nullptr),
              PYR_ERR_FAILED);
    CHECK_INT(shard_create_log_start(shard, "new-0", &plain->options, &(struct log_load *){nullptr},
                                     nullptr),
              PYR_ERR_FAILED);
    end();
}

/* PAR-8. The follower is catching up, so it tries to append both batches at once. */
TEST(replica_log, checks_each_batch_of_a_run)
{
    static const struct {
        int64_t offset;
        int32_t epoch;
    } rows[] = {{3, EPOCH}, {2, EPOCH + 1}};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        begin();
        const struct bytes batches = build_pair(rows[row].offset, rows[row].epoch);
        replica->offset_awaited = 100;

        CHECK(follow((struct bytes){batches.data, 10}) != PYR_OK);
        CHECK_INT(follow(batches), PYR_ERR_CONDITION);

        CHECK_INT(replica->offset_end, 2);
        end();
    }
}

/* A truncation within a run would rewrite a block that is the only copy of earlier batches. */
TEST(replica_log, gives_an_uncommitted_batch_its_own_wal_entry)
{
    begin();
    const uint64_t entry_number = replica->entry_number;
    shard->options.bypass_bytes = 1;
    replica->offset_awaited = 2;

    CHECK_INT(follow(build_pair(2, EPOCH)), PYR_OK);

    CHECK_INT(replica->entry_number, entry_number + 2);
    end();
}

TEST(log_delete, waits_for_the_progress_file)
{
    begin();
    CHECK_INT(shard_save(shard, nullptr), PYR_OK);
    shard_case_run(&life, 10);
    shard->progress_file.is_running = true;

    CHECK_INT(shard_partition_delete(shard, plain->name, nullptr), PYR_ERR_BUSY);

    shard->progress_file.is_running = false;
    CHECK_INT(shard_partition_delete(shard, plain->name, nullptr), PYR_OK);
    end();
}

TEST(log_delete, is_not_taken_for_a_restore_in_progress)
{
    struct io_turn turn;
    begin();
    for (int round = 0; !shard->moves; round++) {
        CHECK(round < 100);
        shard_case_tick(&life);
        io_turn_begin(&turn, life.loop);
        CHECK_INT(shard_partition_delete(shard, "orders-0", nullptr), PYR_ERR_BUSY);
        (void)io_turn_swap(nullptr);
    }

    CHECK_INT(shard_partition_restore(shard, "orders-0", nullptr, nullptr), PYR_ERR_NOT_FOUND);

    CHECK_INT(shard_case_delete(&life, "orders-0"), PYR_OK);
    end();
}

TEST(replica_log, refuses_a_negative_epoch_and_batches_past_the_declared_end)
{
    begin();
    const struct partition_range range = {EPOCH, .offset = 1, .offset_end = 2};
    CHECK_INT(partition_check_leader_batches(replica, build_pair(2, EPOCH), &range, nullptr),
              PYR_ERR_INVALID);
    CHECK_INT(partition_truncate(replica, 0, nullptr), PYR_OK);
    const struct bytes batches = build_pair(0, -1);

    CHECK_INT(follow(bytes_after(batches, batches.count / 2)), PYR_ERR_CONDITION);

    end();
}

TEST(log_open, refuses_a_log_of_the_other_kind)
{
    begin();
    shard_partition_release(plain);
    shard_partition_release(replica);

    CHECK_INT(shard_partition_open(shard, plain->name, &replica->options, &plain, nullptr),
              PYR_ERR_INVALID);
    CHECK_INT(shard_partition_open(shard, replica->name, &plain->options, &replica, nullptr),
              PYR_ERR_INVALID);

    end();
}

TEST(bypass, needs_the_write_cache)
{
    begin();
    shard->options.bypass_bytes = BLOCK_BYTES;
    CHECK(bypass_is_eligible(plain, BLOCK_BYTES));

    plain->options.is_cached = false;

    CHECK(!bypass_is_eligible(plain, BLOCK_BYTES));
    end();
}

/* -- Flushes -- */

TEST(flush_now, reports_why_it_stops)
{
    static const struct {
        struct sim_fault fault;
        enum pyr_err err;
    } rows[] = {
        {{SIM_WRITE, "orders-0", .times = UINT64_MAX}, PYR_ERR_FAILED},
        {{SIM_SYNC, "orders-0", .times = UINT64_MAX}, PYR_ERR_FAILED},
        {{SIM_OPEN, "orders-0", .times = UINT64_MAX, .error = EMFILE}, PYR_ERR_NO_MEMORY},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        begin();
        sim_fault_add(life.sim, &rows[row].fault);

        enum pyr_err err = flush_now(shard, plain, nullptr);

        CHECK_INT(err == PYR_OK ? flush_sync_now(shard, plain, nullptr) : err, rows[row].err);
        CHECK_INT(plain->offset_synced, 0);
        end();
    }
}

TEST(flush, is_not_awaited_or_started_if_it_cannot_run)
{
    begin();
    plain->is_metadata = true;
    segment_log_set_only_copy(plain->segments, true);
    CHECK_INT(flush_acknowledgeable_end(plain), 0);
    plain->is_inline = true;
    CHECK_INT(flush_acknowledgeable_end(plain), INT64_MAX);
    plain->is_inline = false;

    shard->is_disk_full = true;
    CHECK(flush_hasten_sync(plain, 10));
    shard->is_disk_full = false;

    /* A missing file fails the shard. */
    const struct pyr_error error = {.code = PYR_ERR_NOT_FOUND, .message = "test"};
    CHECK(!flush_check_result(plain, error.code, &error));
    CHECK_INT(shard_health(shard, nullptr), PYR_ERR_FAILED);
    CHECK(!flush_hasten_sync(plain, 10));
    CHECK(!plain->works[WORK_APPEND]);
    end();
}

TEST(flush_parts, end_where_a_write_is_exactly_full)
{
    static struct work_parts parts;
    begin();
    const size_t bytes = plain->cached.bytes_unwritten;
    shard_case_fill(&life, 0, 1);
    CHECK(plain->cached.first->next);

    flush_parts_acquire(plain, bytes, &parts);

    CHECK(parts.count == 1 && parts.spans[0].count == bytes);
    flush_parts_release(&parts);
    end();
}

TEST(abort_search, passes_the_empty_chunk_of_an_unfinished_append)
{
    struct abort_search search = {0};
    begin();
    plain->cached.abort_end = plain->offset_committed;
    CHECK_INT(partition_reserve(plain, 64 * KIB, &(struct bytes_mut){0}, nullptr), PYR_OK);
    CHECK_INT(plain->cached.last->bytes_used, 0);

    partition_search_cached_aborts(plain, &search);

    CHECK_INT(search.offset_end, 0);
    partition_unreserve(plain);
    end();
}

TEST(cache_chunk, is_not_scanned_past_its_last_batch)
{
    struct cache_cursor cursor = {0};
    begin();
    struct cache_chunk *chunk = replica->cached.last;

    CHECK_WITH(chunk->offset_end, 3, cache_chunk_batch_start(chunk, 2, &cursor) == 1);
    CHECK_WITH(chunk->internal_end, 3,
               OVERRIDE(replica->offset_end, 3) && partition_record_offset(replica, 2).value == 1);

    end();
}

TEST(flush_roll_now, waits_for_a_preallocation_and_for_memory)
{
    begin();
    CHECK_INT(flush_now(shard, plain, nullptr), PYR_OK);
    plain->works[WORK_PREPARE] = true;

    flush_roll_now(plain);

    CHECK(!plain->works[WORK_APPEND]);
    plain->works[WORK_PREPARE] = false;
    segment_log_roll_soon(plain->segments);
    io_testing_fail_allocation(life.io, 1);
    flush_roll_now(plain);
    CHECK(!plain->works[WORK_APPEND] && shard_health(shard, nullptr) == PYR_OK);
    end();
}

/* The checkpoint needs a copy of the last block. Only a node checks the files first. */
TEST(flush_sync_now, does_not_take_a_truncated_segment_for_synced)
{
    for (int is_node = 0; is_node < 2; is_node++) {
        begin();
        shard->files.checks_files = is_node;
        CHECK_INT(flush_now(shard, plain, nullptr), PYR_OK);

        CHECK(sim_disk_truncate(life.disk, "/data/orders-0/00000000000000000000.log", 10));

        CHECK(flush_sync_now(shard, plain, nullptr) != PYR_OK);

        CHECK_INT(plain->offset_synced, 0);
        CHECK_INT(shard_health(shard, nullptr), PYR_ERR_FAILED);
        end();
    }
}

/* Only a segment that is not sealed has its last block in memory. */
TEST(flush_sync_now, reads_the_last_block_of_a_sealed_segment_from_its_file)
{
    const char *const path = "/data/orders-0/00000000000000000000.log";

    for (int is_truncated = 0; is_truncated < 2; is_truncated++) {
        begin();
        CHECK_INT(flush_now(shard, plain, nullptr), PYR_OK);
        CHECK_INT(segment_log_close_at(plain->segments, 0), 10);
        CHECK_INT(flush_sync_now(shard, plain, nullptr), PYR_OK);
        plain->offset_synced = 0;
        plain->segments->mirror.is_on = shard->files.checks_files = true;
        CHECK(is_truncated ? sim_disk_truncate(life.disk, path, 10)
                           : sim_disk_break_sector(life.disk, path, 0));

        CHECK(flush_sync_now(shard, plain, nullptr) != PYR_OK);

        CHECK_INT(plain->offset_synced, 0);
        CHECK_INT(shard_health(shard, nullptr), PYR_ERR_FAILED);
        end();
    }
}

/* The kernel may have reported a writeback error to the write instead of the fsync. */
TEST(flush, takes_the_result_of_a_sync_only_after_that_of_a_write)
{
    begin();
    CHECK_INT(flush_now(shard, plain, nullptr), PYR_OK);
    struct work *work = shard_work_free(shard);
    CHECK(flush_plan_sync(plain, work));
    work_start(work, shard);

    for (int is_written = 0; is_written < 2; is_written++) {
        plain->works[WORK_APPEND] = !is_written;
        shard_case_run(&life, 20);
        CHECK_INT(plain->offset_synced, is_written ? 10 : 0);
    }
    end();
}

TEST(flush, fails_the_shard_after_a_paced_write_has_failed)
{
    begin();
    sim_fault_add(life.sim, &(struct sim_fault){SIM_WRITE, "000.log", .times = UINT64_MAX});
    struct work *work = shard_work_free(shard);
    CHECK(flush_plan_append(plain, work));
    work_start(work, shard);

    while (work->state == WORK_STATE_RUNNING) {
        work->is_paced = true;
        io_loop_wait(life.loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(life.loop);
    }
    shard_flush_step(shard);

    CHECK_INT(shard_health(shard, nullptr), PYR_ERR_FAILED);
    end();
}

TEST(shard_save, reports_a_full_disk_and_a_lasting_shortage)
{
    static const int errors[] = {ENOSPC, ENOMEM};

    for (size_t row = 0; row < COUNT_OF(errors); row++) {
        begin();
        sim_fault_add(life.sim, &(struct sim_fault){SIM_OPEN, "orders-0", .times = UINT64_MAX,
                                                    .error = errors[row]});

        CHECK_INT(shard_save(shard, nullptr), err_from_errno(errors[row]));

        end();
    }
}

TEST(checkpoint, is_not_delayed_on_a_full_disk_or_while_the_shard_stops)
{
    enum { HEALTHY, DISK_FULL, STOPPING, ROWS };

    for (int row = 0; row < ROWS; row++) {
        begin();
        shard->is_disk_full = row == DISK_FULL;
        shard->is_stopping = row == STOPPING;
        shard->checkpoint.paced_ns = IO_TIME_NEVER;
        shard->checkpoint.stored_bytes = 2 * CHECKPOINT_SLACK_BYTES;
        checkpoint_request_paced(shard);

        shard_checkpoint_step(shard);

        CHECK_INT(shard->checkpoint.state == SHARD_CHECKPOINT_IDLE, row == HEALTHY);
        shard->is_stopping = false;
        end();
    }
}

TEST(checkpoint, is_not_requested_for_a_wal_error_that_it_cannot_cure)
{
    begin();

    shard_checkpoint_on_wal_full(shard, PYR_ERR_TOO_LARGE);

    CHECK(!shard->checkpoint.is_requested && !shard->checkpoint.is_wal_busy);
    end();
}

/* -- Turns for space -- */

TEST(turn, ends_unless_its_log_asks_again)
{
    begin();
    const uint64_t now_ns = io_now_mono_ns(life.io);
    CHECK_INT(partition_promise(replica, EPOCH + 1, nullptr), PYR_OK);
    replica->cached.bytes_unwritten += 2 * UNCOMMITTED_IGNORED_BYTES;

    for (uint64_t is_valid = 0; is_valid < 2; is_valid++) {
        const enum pyr_err err = is_valid ? PYR_ERR_BUSY : PYR_OK;
        shard->wal_turn = (struct space_turn){.since_ns = 1, .expires_ns = now_ns + is_valid};
        shard->catch_up_log = (struct log_id){0};
        shard->catch_up_ns = now_ns - UNCOMMITTED_TURN_NS + is_valid;

        CHECK_INT(backpressure_check_wal(replica, nullptr), err);
        CHECK_INT(uncommitted_check(replica, 100 * KIB, UNCOMMITTED_FOLLOWER_SLACK, nullptr), err);
    }
    replica->cached.bytes_unwritten -= 2 * UNCOMMITTED_IGNORED_BYTES;
    end();
}

TEST(turn, holds_other_logs_back_only_while_a_flush_can_free_space)
{
    enum { CAN_FLUSH, SHORTAGE, DISK_FULL, ROWS };

    begin();
    for (int row = 0; row < ROWS; row++) {
        shard->cache_turn = (struct cache_turn){{.since_ns = 1, .expires_ns = IO_TIME_NEVER},
                                                .bytes = shard->cache.bytes_max};
        shard->flush.shortage_retry_ns = row == SHORTAGE ? IO_TIME_NEVER : 0;
        shard->is_disk_full = row == DISK_FULL;

        CHECK_INT(backpressure_reserve(replica, 100, false, &(struct bytes_mut){0}),
                  row == CAN_FLUSH ? PYR_ERR_BUSY : PYR_OK);

        partition_unreserve(replica);
    }
    end();
}

/* CCH-1 */
TEST(uncommitted, keeps_a_raised_limit_until_the_contents_fit)
{
    begin();
    const uint64_t raised = shard->cache.bytes_max;
    shard->options.cache_bytes_max = 4 * shard->cache.bytes_unwritten;

    uncommitted_shrink_cache(shard); /* The chunk of the plain log is mostly empty. */

    CHECK_INT(shard->cache.bytes_max, raised);
    end();
}

/* -- Background jobs -- */

static void change_slots(enum work_state from, enum work_state to)
{
    for (size_t index = 0; index < SHARD_JOBS_MAX; index++) {
        CHECK_INT(shard->works[index].state, from);
        shard->works[index].state = to;
    }
}

TEST(jobs, wait_for_a_free_slot)
{
    const struct partition_options options = {.is_cached = true, .is_replicated = true};
    struct partition *small = nullptr;
    begin();
    shard->options.inline_from = 1;
    CHECK_INT(shard_partition_open(shard, "small-0", &options, &small, nullptr), PYR_OK);
    inline_request_dir(small);
    shard->progress_file.is_stale = true;
    sim_step_wall(life.sim, 7200000);

    change_slots(WORK_STATE_FREE, WORK_STATE_RUNNING);
    for (int is_free = 0; is_free < 2; is_free++) {
        shard->progress_file.due_ns = 1;
        shard_clock_check(shard);
        shard_clock_check(shard);
        shard_progress_file_step(shard);
        shard_inline_step(shard);

        CHECK_INT(shard->is_saving_clock, is_free);
        CHECK_INT(shard->progress_file.is_running, is_free);
        CHECK_INT(small->works[WORK_CREATE], is_free);
        if (!is_free) {
            change_slots(WORK_STATE_RUNNING, WORK_STATE_FREE);
        }
    }
    shard_case_destroy(&life);
}

/* Let the slot before that of @work hold a job that has finished at once. */
static void finish_previous_slot(struct shard *owner, struct work *work)
{
    if (work > owner->works) {
        work_assign(work - 1, WORK_CLEAR, nullptr);
        work[-1].apply = finish_previous_slot;
        work[-1].state = WORK_STATE_FINISHED;
    }
}

TEST(jobs, that_finish_during_a_step_are_applied_in_the_next)
{
    begin();
    finish_previous_slot(shard, &shard->works[2]);

    shard_flush_step(shard);
    CHECK_INT(shard->works[0].state, WORK_STATE_FINISHED);
    shard_flush_step(shard);

    CHECK_INT(shard->works[0].state, WORK_STATE_FREE);
    end();
}

TEST(jobs, are_not_scheduled_while_the_shard_stops)
{
    begin();
    shard->is_stopping = true;
    shard->wal_load.file_bytes = 1;
    shard_set_rates(shard, 0, MIB);
    wal_load_step(shard);
    CHECK(!shard->scrub.timer.is_started && !shard->wal_load.timer.is_started);
    shard->is_stopping = false;
    shard->wal_load.file_bytes = 0;
    end();
}

/* Segments age only by the recorded times, so a log that has none must record one at once. */
TEST(retention, repeats_a_first_clock_record_that_was_refused)
{
    begin();
    plain->options.retention_ms = plain->options.local_retention_ms = 1000;
    plain->options.is_tiered = true;
    const enum wal_state state = shard->wal->state;

    for (int is_open = 0; is_open < 2; is_open++) {
        shard->wal->state = is_open ? state : WAL_STATE_FAILED;
        shard->check_due_ns = 0;
        shard_retention_step(shard);
        CHECK_INT(plain->clock.newest_ms > 0, is_open);
    }
    end();
}

TEST(loss_scan, needs_a_segment_that_is_not_being_written)
{
    struct loss_scan scan;
    begin();
    CHECK_INT(flush_now(shard, plain, nullptr), PYR_OK);

    CHECK(loss_scan_begin(plain, 99, &scan, nullptr) != PYR_OK);
    CHECK_WITH(plain->segments->bypass.pinned_end, 1,
               loss_scan_begin(plain, 0, &scan, nullptr) == PYR_ERR_BUSY);
    CHECK_INT(loss_scan_begin(plain, 0, &scan, nullptr), PYR_OK);
    CHECK_INT(loss_scan_run(&scan, 0, nullptr), PYR_OK);

    CHECK(!loss_scan_is_done(&scan));
    loss_scan_end(plain, &scan);
    end();
}

TEST(wal_cursor, stays_at_the_end_after_a_failed_open)
{
    begin();
    struct wal_cursor cursor = {.dir = &life.dir, .log = plain->id};
    io_testing_fail_allocation(life.io, 1);

    CHECK(!wal_cursor_next(&cursor));
    CHECK(!wal_cursor_next(&cursor));

    CHECK_INT(cursor.error.code, PYR_ERR_NO_MEMORY);
    wal_cursor_close(&cursor);
    end();
}

/* -- Statistics -- */

TEST(shard_stats, omit_a_log_that_is_being_deleted_or_does_not_fit)
{
    struct stats_rows rows = {0};
    struct shard_counters counters;
    begin();
    replica->is_deleting = true;
    io_testing_fail_allocation(life.io, 1);
    shard_disk_full(shard, &(struct pyr_error){0});
    sim_advance(life.sim, NS_PER_S);

    shard_collect_logs(shard, &rows);
    shard_collect_stats(shard, &(struct wal_counters){0}, &counters);

    CHECK(rows.partition_count == 0 && rows.summary.omitted == 1);
    CHECK_INT(counters.full_ns, NS_PER_S);
    end();
}

TEST(shard_report, keeps_the_first_damage)
{
    struct shard_report sum = {.damage = "first"};

    shard_report_add(&sum, &(struct shard_report){.damage = "second"});

    CHECK_TEXT(sum.damage, "first");
}
