/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests compaction of a replicated log: each replica compacts its own segments, and copies those of
 * its peers when it needs batches that are gone. Logs are compared with each key's newest record.
 *
 * Covers partition/replica/compaction_limit.c, partition/replica/install_segments.c and
 * segment/install.c.
 */
#include "fault/compaction_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/cleanup/cleanup.h"
#include "partition/log/offsets.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

/* Stop a follower that has the cold keys. Then delete half of them, and purge the tombstones. */
static int leave_follower_behind(struct written *keys, int leader)
{
    int away = (leader + 1) % REPLICAS;
    put_cold_keys(keys, leader, false);
    trio_await_sync();
    trio_stop(away, true);
    put_cold_keys(keys, leader, true);
    write_until_past(keys, leader, &node_of(leader)->log->cleaned.purged_to);
    return away;
}

/* Return the number of batches that replica @number stores below @offset. */
static int64_t batches_below(int number, int64_t offset)
{
    size_t count = 0;
    int64_t batches = 0;
    uint8_t *data = trio_read(number, &count);
    struct batch_header header;
    for (size_t at = 0; at < count; at += header.bytes) {
        assert_int_equal(batch_header_read((struct bytes){data + at, count - at}, &header, nullptr),
                         PYR_OK);
        batches += header.base_offset < offset;
    }
    free(data);
    return batches;
}

/* Otherwise a compacted log would grow for as long as it is written to. */
TEST(replica_compaction, removes_internal_entries_and_keeps_record_offsets)
{
    struct written keys;
    struct replica_response response;
    int leader = begin(&keys);
    struct partition *log = node_of(leader)->log;
    for (int64_t token = 0; token < 500; token++) {
        TICK_UNTIL(replica_raise_token(node_of(leader)->replica, token, &response, nullptr) ==
                   PYR_OK);
        put(&keys, leader, (uint8_t)(token % KEYS_HOT), false);
        tick();
    }
    int64_t end = log->offset_end;
    int64_t internal_count = log->cached.internal_count;

    write_until_past(&keys, leader, &log->cleaned.end);

    trio_stop(leader, true);
    trio_start(leader);
    log = node_of(leader)->log;
    CHECK(internal_count > 500 && log->cached.internal_count >= internal_count);
    CHECK(batches_below(leader, end) <= INT64_C(3) * KEYS_HOT);
    (void)trio_await_leader();
    check_replicas(&keys);
    trio_deinit();
}

/* CMP-4: the log shrinks on every replica, and their state survives a restart. */
TEST(replica_compaction, keeps_offsets_and_state)
{
    struct written keys;
    int leader = begin(&keys);
    put_cold_keys(&keys, leader, false);
    for (int round = 0; round < 2 * REPLICAS; round++) {
        write_until_past(&keys, leader, &node_of(round % REPLICAS)->log->cleaned.end);
    }
    trio_await_sync();

    for (int number = 0; number < REPLICAS; number++) {
        const struct partition *log = node_of(number)->log;
        CHECK(segment_log_bytes(log->segments) < (uint64_t)log->offset_end * VALUE_BYTES);
        CHECK(node_of(number)->replica->snapshot_offset >= segment_log_cleaned_end(log->segments));
        CHECK_INT(replica_counts(node_of(number)->replica)->installs, 0);
        trio_stop(number, true);
        trio_start(number);
    }
    put(&keys, trio_await_leader(), 0, false);
    check_replicas(&keys);
    trio_deinit();
}

/* CMP-2: a follower that missed deletions replaces its log, and acknowledges nothing before. */
TEST(replica_compaction, follower_installs_segments)
{
    struct written keys;
    int leader = begin(&keys);
    int away = leave_follower_behind(&keys, leader);
    int64_t matched = replica_consensus(node_of(leader)->replica)->matches[away];

    trio_start(away);
    for (int round = 0; replica_counts(node_of(away)->replica)->installs == 0; round++) {
        assert_true(round < GROUP_TICKS_MAX);
        CHECK(replica_consensus(node_of(leader)->replica)->matches[away] <= matched);
        tick();
    }

    check_replicas(&keys);
    TICK_UNTIL(!node_of(away)->log->has_install_file);
    CHECK_INT(replica_counts(node_of(away)->replica)->installs, 1);
    trio_deinit();
}

/* SEG-17: the follower crashes ever later after it has started to commit an install. */
TEST(replica_compaction, install_survives_crashes)
{
    struct written keys;
    int leader = begin(&keys);
    int away = leave_follower_behind(&keys, leader);
    struct test_replica *node = node_of(away);
    int finished = 0;

    for (int delay = 0; delay < CRASH_POINTS; delay++) {
        trio_start(away);
        TICK_UNTIL(install_is_committing(node->replica));
        for (int round = 0; round < delay; round++) {
            tick();
        }
        trio_stop(away, true);
        trio_start(away);
        finished += node->log->has_install_file;
        CHECK_INT(node->log->damage_offset, -1); /* Recovery found no damage. */
        check_replicas(&keys);
        trio_stop(away, true);
        put(&keys, leader, 0, false);
        write_until_past(&keys, leader, &node_of(leader)->log->cleaned.end);
    }
    CHECK(finished > 0 && finished < CRASH_POINTS);
    trio_deinit();
}

/* No checkpoint describes the copied segments yet, so install.state must supply the boundaries. */
TEST(replica_compaction, repairs_a_copied_segment_that_is_lost_before_the_next_checkpoint)
{
    static const enum segment_kind kinds[] = {SEGMENT_KIND_LOG, SEGMENT_KIND_DIGEST};
    struct written keys;
    int leader = begin(&keys);
    int away = leave_follower_behind(&keys, leader);
    struct test_replica *node = node_of(away);
    char path[PATH_BYTES_MAX];

    trio_start(away);
    TICK_UNTIL(node->log->has_install_file);
    int64_t end = node->log->offset_end;
    CHECK(node->log->checkpoint.written.end < end);
    trio_stop(away, true);
    trio_start(away); /* This finishes the renaming. */
    trio_stop(away, true);
    for (size_t index = 0; index < COUNT_OF(kinds); index++) {
        segment_path(path, "/data/replica-0", 0, kinds[index], SEGMENT_SUFFIX_NONE);
        CHECK_INT(disk_remove(node->disk, path), 0);
    }

    trio_start(away);

    CHECK(node->log->has_install_file);
    CHECK_INT(node->log->offset_end, end);
    TICK_UNTIL(replica_counts(node->replica)->installs == 1);
    check_replicas(&keys);
    trio_deinit();
}

/* Otherwise the follower would tell lagging readers that they have missed tombstones. */
TEST(replica_compaction, install_keeps_purged_markers_apart_after_a_crash)
{
    struct written keys;
    int leader = begin(&keys);
    int away = leave_follower_behind(&keys, leader);
    struct test_replica *node = node_of(away);

    trio_start(away);
    for (int round = 0; !node->log->has_install_file; round++) {
        assert_true(round < GROUP_TICKS_MAX);
        for (int step = 1; step <= 2; step++) { /* Pretend that the peers purged only markers. */
            node_of((away + step) % 3)->log->cleaned.tombstones_purged_to = 0;
        }
        tick();
    }
    trio_stop(away, true);
    trio_start(away);

    CHECK(node->log->has_install_file && node->log->cleaned.purged_to > 0);
    CHECK_INT(node->log->cleaned.tombstones_purged_to, 0);
    trio_deinit();
}

/* Return the number of internal entries before the first record that a reader of @log gets. */
static int64_t first_internal_count(struct partition *log)
{
    static uint8_t buffer[4 * SEGMENT_BYTES];
    struct partition_view view;
    struct segment_run run;
    CHECK_INT(
        partition_view_acquire(log, log->offset_start, &(struct cache_cursor){0}, &view, nullptr),
        PYR_OK);
    const struct segment_read want = {.offset = log->offset_start,
                                      .offset_end = view.offset_end,
                                      .buffer = {buffer, sizeof buffer}};
    CHECK_INT(segment_view_read(&view.segment, &want, &run, nullptr), PYR_OK);
    int64_t count = run.internal_count;
    count += run.data.count > 0 ? batch_internal_count(run.data.data) : 0;
    segment_handle_release(run.handle);
    partition_view_release(log, &view);
    return count;
}

/* OFS-1: a copy skips the batches below the log start, among them the start of the first epoch. */
TEST(replica_compaction, install_keeps_record_offsets)
{
    struct written keys;
    struct replica_proposal proposal;
    int leader = begin(&keys);
    int away = leave_follower_behind(&keys, leader);
    struct partition *log = node_of(leader)->log;
    TICK_UNTIL(replica_delete_before(node_of(leader)->replica, 3, &proposal, nullptr) == PYR_OK);
    TICK_UNTIL(log->offset_start == 3);

    trio_start(away);
    TICK_UNTIL(replica_counts(node_of(away)->replica)->installs > 0);
    trio_await_sync();

    struct record_bounds bounds = partition_record_bounds(node_of(away)->log);
    CHECK_INT(bounds.start.value, partition_record_bounds(log).start.value);
    CHECK_INT(bounds.end.value, partition_record_bounds(log).end.value);
    CHECK_INT(first_internal_count(node_of(away)->log), first_internal_count(log));
    trio_deinit();
}

/* The leader does not compact past a follower that is up, until its wait expires. */
TEST(replica_compaction, leader_waits_for_follower)
{
    struct written keys;
    int leader = begin(&keys);
    struct replica *replica = node_of(leader)->replica;
    int slow = (leader + 1) % REPLICAS;
    write_until_past(&keys, leader, &node_of(leader)->log->cleaned.end);
    trio_await_sync();
    int64_t end = node_of(slow)->log->offset_end;
    node_of(slow)->is_isolated = true;

    for (int round = 0; round < 600; round++) {
        replica->streams[slow].heard_ns = io_now_mono_ns(node_of(leader)->fixture.io);
        put(&keys, leader, 0, false);
        tick();
    }
    CHECK(node_of(leader)->log->cleaned.end <= end);
    replica->options.start_wait_ns = 1;
    for (int round = 0; node_of(leader)->log->cleaned.end <= end; round++) {
        assert_true(round < GROUP_TICKS_MAX);
        replica->streams[slow].heard_ns = io_now_mono_ns(node_of(leader)->fixture.io);
        tick();
    }

    node_of(slow)->is_isolated = false;
    check_replicas(&keys);
    CHECK_INT(replica_counts(node_of(slow)->replica)->installs, 1);
    trio_deinit();
}

/* Flip a bit at @position of a file of the segment of replica @number that holds @offset. */
static void flip(int number, int64_t offset, enum segment_kind kind, int64_t position)
{
    struct partition *log = node_of(number)->log;
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    dir_path(log->shard->dir, log->name, dir);
    segment_path(path, dir, segment_log_segment_of(log->segments, offset), kind,
                 SEGMENT_SUFFIX_NONE);
    assert_true(sim_disk_flip(node_of(number)->disk, path, position, 0));
}

/* Every replica, including the leader, is damaged in another compacted segment. */
TEST(replica_compaction, repairs_compacted_segments)
{
    struct written keys;
    int leader = begin(&keys);
    put_cold_keys(&keys, leader, false);
    for (int number = 0; number < REPLICAS; number++) {
        write_until_past(&keys, leader, &node_of(number)->log->cleaned.end);
    }
    trio_await_sync();
    for (int round = 0; round < 500; round++) {
        tick();
    }

    for (int number = 0; number < REPLICAS; number++) {
        int64_t offset = keys.newest[KEYS_HOT + 60 * number];
        flip(number, offset, SEGMENT_KIND_LOG, 1000);
        partition_report_damage(node_of(number)->log,
                                segment_log_segment_of(node_of(number)->log->segments, offset));
    }
    for (int number = 0; number < REPLICAS; number++) {
        TICK_UNTIL(replica_counts(node_of(number)->replica)->repairs > 0);
    }

    CHECK_INT(trio_leader(), leader);
    check_replicas(&keys);
    trio_deinit();
}

/* Nothing but a follower's compaction reads the damaged file. */
TEST(replica_compaction, reports_damage)
{
    for (int is_digest = 0; is_digest < 2; is_digest++) {
        struct written keys;
        int leader = begin(&keys);
        int damaged = (leader + 1) % REPLICAS;
        struct partition *log = node_of(damaged)->log;
        put(&keys, leader, KEYS_HOT, false); /* Makes compaction rewrite the first segment. */
        put_cold_keys(&keys, leader, false);
        write_until_past(&keys, leader, &log->cleaned.end);
        TICK_UNTIL(!log->compaction.job);
        flip(damaged, 0, is_digest ? SEGMENT_KIND_DIGEST : SEGMENT_KIND_LOG,
             is_digest ? digest_entry_position(0) + 3 : 1000);

        put_cold_keys(&keys, leader, true);
        TICK_UNTIL(replica_counts(node_of(damaged)->replica)->repairs > 0);

        write_until_past(&keys, leader, &log->cleaned.purged_to);
        check_replicas(&keys);
        trio_deinit();
    }
}

TEST(replica_compaction, replaces_a_segment_with_a_bad_sector)
{
    struct written keys;
    int leader = begin(&keys);
    struct test_replica *node = node_of((leader + 1) % REPLICAS);
    put(&keys, leader, KEYS_HOT, false);
    put_cold_keys(&keys, leader, false);
    write_until_past(&keys, leader, &node->log->cleaned.end);
    TICK_UNTIL(!node->log->compaction.job);
    CHECK(sim_disk_break_sector(node->disk, "/data/replica-0/00000000000000000000.log", 0));

    put_cold_keys(&keys, leader, true);
    TICK_UNTIL(replica_counts(node->replica)->repairs > 0);

    CHECK_INT(replica_counts(node->replica)->installs, 1);
    check_replicas(&keys);
    trio_deinit();
}

/* CMP-5: a reader may get deleted values from the stuck replica, and the rest from another one. */
SLOW_TEST(replica_compaction, stuck_replica_keeps_tombstones_everywhere)
{
    struct written keys;
    int leader = begin(&keys);
    struct partition *stuck = node_of((leader + 1) % REPLICAS)->log;
    struct partition *other = node_of((leader + 2) % REPLICAS)->log;
    stuck->is_compaction_paused = true;
    put_cold_keys(&keys, leader, false);
    put_cold_keys(&keys, leader, true);

    for (int round = 0; round < 20; round++) {
        write_until_past(&keys, leader, &other->cleaned.end);
    }

    CHECK_INT(other->cleaned.purged_to, 0);
    CHECK_INT(node_of(leader)->log->cleaned.purged_to, 0);
    stuck->is_compaction_paused = false;
    write_until_past(&keys, leader, &other->cleaned.purged_to);
    check_replicas(&keys);
    trio_deinit();
}

/* CMP-1: a replica that has not compacted yet is damaged where its tombstones are, and its peers
 * have purged them. Its own older values must not be combined with the peers' later batches. */
TEST(replica_compaction, repair_keeps_keys_deleted)
{
    struct written keys;
    int leader = begin(&keys);
    struct replica *replica = node_of(0)->replica;
    node_of(0)->log->is_compaction_paused = true;
    put_cold_keys(&keys, leader, false);
    write_until_past(&keys, leader, &node_of(1)->log->cleaned.end);
    int64_t first_tombstone = node_of(leader)->log->offset_end;
    put_cold_keys(&keys, leader, true);
    for (int number = 1; number < REPLICAS; number++) {
        /* Purge as if replica 0 had been down for too long. */
        struct partition *log = node_of(number)->log;
        write_until_past(&keys, leader, &log->cleaned.end);
        partition_purge_below(log, log->cleaned.end);
        while (log->cleaned.purged_to < log->cleaned.purge_wanted) {
            write_until_past(&keys, leader, &log->cleaned.end);
        }
        TICK_UNTIL(!log->compaction.job);
    }
    shard_checkpoint_request(node_of(0)->fixture.shard);
    TICK_UNTIL(node_of(0)->log->offset_synced == node_of(0)->log->offset_end);

    flip(0, first_tombstone, SEGMENT_KIND_LOG, 100);
    partition_report_damage(node_of(0)->log,
                            segment_log_segment_of(node_of(0)->log->segments, first_tombstone));
    for (int round = 0; replica->counts.repairs == 0; round++) {
        assert_true(round < GROUP_TICKS_MAX);
        replica->repair_ns = 0;
        tick();
    }

    trio_stop(0, false); /* The cache may still hold the original batches. */
    trio_start(0);
    put(&keys, trio_await_leader(), 0, false);
    check_replicas(&keys);
    trio_deinit();
}

/* The entry for the first epoch of a compacted segment is damaged. The replica starts, and never
 * has a wrong epoch for an offset. */
TEST(replica_compaction, starts_with_damaged_digest_file)
{
    struct written keys;
    int leader = begin(&keys);
    int32_t epoch = replica_consensus(node_of(leader)->replica)->promised_epoch;
    trio_await_sync();
    trio_stop(leader, false); /* The segment gets a second epoch, whose entry stays intact. */
    trio_start(leader);
    leader = trio_await_leader();
    int other = (leader + 1) % REPLICAS;
    write_until_past(&keys, leader, &node_of(other)->log->cleaned.purged_to);
    trio_await_sync();
    int64_t end = node_of(leader)->log->offset_end;

    flip(other, 0, SEGMENT_KIND_DIGEST, digest_entry_position(0) + 3);
    trio_stop(other, false);
    trio_start(other);

    const struct epoch_table *epochs = &replica_consensus(node_of(other)->replica)->epochs;
    CHECK(epochs->offset_end == 0 || epochs_before(epochs, 1) == epoch);
    TICK_UNTIL(node_of(other)->log->offset_committed >= end);
    CHECK_INT(epochs_before(epochs, 1), epoch);
    check_replicas(&keys);
    trio_deinit();
}

/* Hold more elections than a log remembers, and compact their batches. Return the last leader. */
static int compact_many_epochs(struct written *keys, int leader)
{
    for (int election = 0; election < 2 * SEGMENT_EPOCHS_MAX; election++) {
        leader = trio_elect_next(leader);
        put(keys, leader, (uint8_t)(KEYS_HOT + election), false);
        trio_await_sync();
    }
    write_until_past(keys, leader, &node_of(leader)->log->cleaned.purged_to);
    return leader;
}

/* Check that the epoch table of replica @number agrees with its batches wherever it has a row. */
static void check_epochs(int number)
{
    const struct epoch_table *epochs = replica_status(node_of(number)->replica).epochs;
    size_t count = 0;
    uint8_t *data = trio_read(number, &count);

    CHECK(epochs_is_forgotten(epochs, 1));
    for (struct batch_iter iter = {.rest = {data, count}}; batch_iter_next(&iter);) {
        int64_t end = batch_offset_end(&iter.header);
        if (iter.header.record_count > 0 && !epochs_is_forgotten(epochs, end)) {
            CHECK_INT(epochs_before(epochs, end), iter.header.epoch);
        }
    }
    free(data);
}

TEST(replica_compaction, copies_segments_whose_epochs_are_forgotten)
{
    struct written keys;
    int leader = begin(&keys);
    int away = leave_follower_behind(&keys, leader);
    leader = compact_many_epochs(&keys, leader);

    trio_start(away);
    TICK_UNTIL(node_of(away)->log->offset_committed == node_of(leader)->log->offset_end);
    CHECK_INT(replica_counts(node_of(away)->replica)->installs, 1);
    check_replicas(&keys);
    check_epochs(away);

    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, true);
        trio_start(number);
        check_replicas(&keys);
        check_epochs(number);
    }
    trio_deinit();
}
