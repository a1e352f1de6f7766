/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the replica driver with three replicas on simulated disks: decisions of the consensus core
 * must be applied to the log, and log events must be reported back to the core. Each test exercises
 * one path deliberately; test/sim covers random network faults and crashes.
 *
 * Covers partition/replica/replica.c, partition/replica/receive.c, partition/replica/scheduler.c,
 * partition/replica/effects.c, partition/replica/replicator.c, partition/replica/propose.c,
 * partition/shard/backpressure.c, partition/replica/quarantine_tail.c,
 * partition/replica/read_index.c, partition/replica/epoch_cache.c, partition/log/reader.c and
 * partition/replica/peer_read.c.
 */
#include <inttypes.h>
#include <stdio.h>

#include "fault/replica_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/log/reader.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "record/control.h"

/* -- The cases -- */

static void nothing_send(void *, const struct replica_id *, const struct peer_msg *)
{
}

/* The basic path: elect a leader, append, commit on all replicas, and keep the record when all of
 * them crash. */
TEST(replica, replicates_an_append)
{
    trio_init(2, 0);
    struct replica_proposal proposal = {0};
    int leader = trio_await_leader();

    enum pyr_err err = trio_append(leader, 1, &proposal);
    CHECK_INT(err, PYR_OK);
    CHECK_INT(replica_commit_status(trio.nodes[leader].replica, &proposal), COMMIT_STATUS_PENDING);
    trio_await_sync();

    CHECK_INT(replica_commit_status(trio.nodes[leader].replica, &proposal),
              COMMIT_STATUS_COMMITTED);
    CHECK(replica_lease_holds(trio.nodes[leader].replica));
    CHECK_INT(trio_append((leader + 1) % REPLICAS, 2, &proposal), PYR_ERR_NOT_LEADER);
    trio_check_equal();
    int64_t committed = trio.nodes[leader].log->offset_committed;
    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, true);
    }
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
    (void)trio_await_leader();
    trio_await_sync();
    /* The new leader added an epoch start batch. */
    CHECK(trio.nodes[0].log->offset_committed > committed);
    trio_check_equal();
    trio_deinit();
}

/* The monotonic clock stops during a system suspend, while the other replicas may elect a new
 * leader. */
TEST(replica, suspend_invalidates_lease)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica *replica = trio.nodes[leader].replica;
    trio_await_sync();
    CHECK(replica_lease_holds(replica));

    sim_suspend(trio.nodes[leader].fixture.sim, UINT64_C(3600000000000));

    CHECK(!replica_lease_holds(replica));
    CHECK(!replica_lease_holds(replica)); /* The lease stays invalid on a second check. */
    for (int patience = 0; !replica_lease_holds(replica); patience++) {
        CHECK(patience < 10000);
        trio_tick();
    }
    trio_deinit();
}

/* Many small appends cost one message per follower and tick, not one per append. */
TEST(replica, coalesces_appends_per_tick)
{
    enum { ROUNDS = 8, APPENDS = 8, CHUNKS = 5 };

    trio_init(2, 4 << 20);
    int leader = trio_await_leader();
    trio_await_sync();
    struct replica_proposal proposal = {0};
    const struct replica_counts *counts = replica_counts(trio.nodes[leader].replica);
    uint64_t before = counts->batch_msgs_sent;

    for (uint64_t round = 0; round < ROUNDS; round++) {
        /* An append that finds the WAL full would tick while it waits. */
        while (trio.nodes[leader].fixture.shard->checkpoint.state != SHARD_CHECKPOINT_IDLE) {
            trio_tick();
        }
        uint64_t sent = counts->batch_msgs_sent;
        for (uint64_t value = 0; value < APPENDS; value++) {
            assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
        }
        CHECK_INT(counts->batch_msgs_sent, sent);
        replica_step(trio.nodes[leader].replica);
        CHECK(counts->batch_msgs_sent >= sent + REPLICAS - 1);
        trio_await_sync();
    }

    /* Batches that span two cache chunks need two messages. */
    CHECK(counts->batch_msgs_sent - before <= UINT64_C(2) * (ROUNDS + CHUNKS));
    trio_check_equal();
    trio_deinit();
}

/* Build an APPEND message from @from to @to, with a newer epoch and one batch at @offset. */
static struct peer_msg build_newer_epoch_append(int from,
                                                int to,
                                                int64_t offset,
                                                struct bytes_mut space)
{
    const struct consensus *consensus = replica_consensus(trio.nodes[to].replica);
    const struct control control = {.type = CONTROL_CLOCK, .as.clock_ms = 1};
    const struct replica_id *leader = &trio.config.voters[from];
    struct bytes_mut built = control_build(space, &control, 1);
    int32_t epoch = 0;
    assert_int_equal(epoch_next(consensus->promised_epoch, leader->node, &epoch), PYR_OK);
    batch_set_offset_and_epoch(built, offset, epoch);
    return (struct peer_msg){
        .envelope = {.log = consensus->self.log, .from = *leader, .incarnation = 1, .boot_id = 1},
        .message = {.kind = CONSENSUS_APPEND,
                    .epoch = epoch,
                    .promised_epoch = epoch,
                    .as.batches = {.before = {epochs_before(&consensus->epochs, offset), offset},
                                   .epoch = epoch,
                                   .offset_end = offset + 1}},
        .batches = {built.data, built.count}};
}

/* Reserving space can append a clock record even if the reservation is then canceled. If the next
 * message deposes the leader, the consensus core must already know of that record in order to
 * truncate it (MEM-1). */
TEST(replica, truncates_unreported_clock_record)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    struct test_replica *node = &trio.nodes[leader];
    while (partition_now_ms(node->log) <
           node->log->clock.newest_ms + 2 * CLOCK_RECORD_INTERVAL_MS) {
        trio_tick();
    }
    int64_t offset_end = node->log->offset_end;
    uint8_t data[CONTROL_BATCH_BYTES_MAX];
    struct bytes_mut space;
    struct peer_msg msg = build_newer_epoch_append((leader + 1) % REPLICAS, leader, offset_end,
                                                   (struct bytes_mut){data, sizeof data});

    assert_int_equal(replica_reserve(node->replica, 100, &space, nullptr), PYR_OK);
    replica_unreserve(node->replica);
    CHECK_INT(node->log->offset_end, offset_end + 1);
    enum pyr_err err = replica_receive(node->replica, &msg, nullptr);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(replica_health(node->replica, nullptr), PYR_OK);
    CHECK_INT(replica_counts(node->replica)->truncations, 1);
    CHECK_INT(node->log->offset_end, offset_end + 1);
    CHECK_INT(node->log->epoch_last, msg.message.epoch);
    trio_deinit();
}

/* Let a newer leader overwrite @offset on replica @number. Return the replica's error. */
static const char *overwrite_committed(int number, int64_t offset)
{
    static struct pyr_error error;
    uint8_t data[CONTROL_BATCH_BYTES_MAX];
    struct test_replica *node = &trio.nodes[number];
    int64_t offset_end = node->log->offset_end;
    const struct peer_msg msg = build_newer_epoch_append((number + 1) % REPLICAS, number, offset,
                                                         (struct bytes_mut){data, sizeof data});

    CHECK(offset < node->log->offset_committed);
    IGNORE_ERROR(replica_receive(node->replica, &msg, nullptr), "the replica's health is checked");
    CHECK(replica_health(node->replica, &error) != PYR_OK);
    CHECK_INT(node->log->offset_end, offset_end); /* RPL-4 */
    return error.message;
}

/* The replica stops, and says which of its records the others lack, even if they are on disk. */
TEST(replica, reports_the_committed_records_that_a_leader_lacks)
{
    struct replica_proposal last = {0};
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_append_many(leader, 0, 4);
    assert_int_equal(trio_append(leader, 4, &last), PYR_OK);
    trio_await_sync();
    for (int number = 0; number < REPLICAS; number++) {
        shard_flush_request(trio.nodes[number].fixture.shard);
    }
    trio_run(100);
    CHECK(trio.nodes[0].log->offset_written > last.offset);

    CHECK(strstr(overwrite_committed(0, 0), "5 records from offset 0 on"));
    CHECK(strstr(overwrite_committed(1, last.offset), "1 record from offset 4 on"));
    trio_deinit();
}

TEST(replica, reports_that_a_leader_lacks_only_internal_entries)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_append_many(leader, 0, 2);
    trio_await_sync();
    int64_t offset = trio.nodes[leader].log->offset_end;
    (void)trio_elect_next(leader);
    while (trio.nodes[leader].log->offset_committed == offset) {
        trio_tick();
    }

    CHECK(strstr(overwrite_committed(leader, offset), "at offset 2; they lack none"));
    trio_deinit();
}

/* An isolated leader's appends are truncated from its WAL and cache, and reported as lost. */
TEST(replica, truncates_divergent_tail)
{
    trio_init(2, 0);
    struct replica_proposal kept = {0};
    struct replica_proposal lost = {0};
    int old = trio_await_leader();
    assert_int_equal(trio_append(old, 1, &kept), PYR_OK);
    trio_await_sync();

    trio.nodes[old].is_isolated = true;
    assert_int_equal(trio_append(old, 2, &lost), PYR_OK);
    CHECK_INT(replica_commit_status(trio.nodes[old].replica, &lost), COMMIT_STATUS_PENDING);
    int new = trio_await_leader();
    CHECK(new != old);
    assert_int_equal(trio_append(new, 4, &kept), PYR_OK);
    trio.nodes[old].is_isolated = false;
    trio_await_sync();

    CHECK_INT(replica_commit_status(trio.nodes[old].replica, &lost), COMMIT_STATUS_LOST);
    CHECK_INT(replica_commit_status(trio.nodes[new].replica, &kept), COMMIT_STATUS_COMMITTED);
    CHECK(replica_counts(trio.nodes[old].replica)->truncations > 0);
    trio_check_equal();
    trio_stop(old, true); /* The truncation must survive a crash. */
    trio_start(old);
    trio_await_sync();
    trio_check_equal();
    trio_deinit();
}

/* Return the size of the first quarantined file on @disk, or -1 if there is none. */
static int64_t quarantined_bytes(const struct sim_disk *disk)
{
    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        char path[PATH_BYTES_MAX];
        int64_t bytes =
            sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, "/quarantine/")) {
            return bytes;
        }
    }
    return -1;
}

/* With write quorum 1, a record on one disk is acknowledged but is not readable until two have it.
 * If an unclean election loses it, the replica that had it quarantines and counts it. */
TEST(replica, quarantines_tail_after_unclean_election)
{
    trio_init_unclean();
    struct replica_proposal kept = {0};
    struct replica_proposal lost = {0};
    int old = trio_await_leader();
    assert_int_equal(trio_append(old, 1, &kept), PYR_OK);
    trio_await_sync();

    trio.nodes[old].is_isolated = true;
    assert_int_equal(trio_append(old, 2, &lost), PYR_OK);
    trio_run(100);
    CHECK_INT(replica_commit_status(trio.nodes[old].replica, &lost), COMMIT_STATUS_ACKNOWLEDGED);
    CHECK(trio.nodes[old].log->offset_committed <= lost.offset);
    int new = trio_await_leader();
    CHECK(new != old);
    assert_int_equal(trio_append(new, 4, &kept), PYR_OK);
    CHECK_INT(quarantined_bytes(trio.nodes[old].disk), -1);
    trio.nodes[old].is_isolated = false;
    trio_await_sync();

    CHECK_INT(replica_commit_status(trio.nodes[old].replica, &lost), COMMIT_STATUS_LOST);
    CHECK_INT(replica_counts(trio.nodes[old].replica)->records_quarantined, 1);
    CHECK(quarantined_bytes(trio.nodes[old].disk) > 0);
    CHECK_INT(replica_counts(trio.nodes[new].replica)->records_quarantined, 0);
    CHECK_INT(trio.nodes[old].log->quarantined, 1);
    trio_stop(old, false);
    trio_start(old);
    CHECK_INT(trio.nodes[old].log->quarantined, 1); /* The count survives a restart. */
    trio_await_sync();
    trio_check_equal();
    trio_deinit();
}

/* An append's status must be resolved even if the log never again reaches its offset: once a newer
 * epoch has committed, no record of an older epoch can follow. */
TEST(replica, reports_lost_appends_beyond_idle_log_end)
{
    trio_init(2, 0);
    struct replica_proposal first = {0};
    struct replica_proposal far = {0};
    int old = trio_await_leader();
    trio_await_sync();

    trio.nodes[old].is_isolated = true;
    assert_int_equal(trio_append(old, 8, &first), PYR_OK);
    assert_int_equal(trio_append(old, 1, &far), PYR_OK);
    int new = trio_await_leader();
    CHECK(new != old);
    trio.nodes[old].is_isolated = false;
    trio_await_sync();

    CHECK(trio.nodes[old].log->offset_end <= far.offset);
    CHECK_INT(replica_commit_status(trio.nodes[old].replica, &first), COMMIT_STATUS_LOST);
    CHECK_INT(replica_commit_status(trio.nodes[old].replica, &far), COMMIT_STATUS_LOST);
    trio_deinit();
}

TEST(replica, reports_committed_and_lost_appends_after_a_leader_change)
{
    trio_init(2, 0);
    struct replica_proposal proposals[8] = {0};
    int old = trio_await_leader();
    struct replica *replica = trio.nodes[old].replica;
    for (uint64_t index = 0; index < 8; index++) {
        trio.nodes[old].is_isolated = index >= 5;
        assert_int_equal(trio_append(old, index, &proposals[index]), PYR_OK);
        while (index == 4 &&
               replica_commit_status(replica, &proposals[4]) == COMMIT_STATUS_PENDING) {
            trio_tick();
        }
    }
    CHECK_INT(replica_commit_status(replica, &proposals[5]), COMMIT_STATUS_PENDING);
    (void)trio_await_leader();
    trio.nodes[old].is_isolated = false;
    trio_await_sync();

    for (int index = 0; index < 8; index++) {
        CHECK_INT(replica_commit_status(replica, &proposals[index]),
                  index < 5 ? COMMIT_STATUS_COMMITTED : COMMIT_STATUS_LOST);
    }
    trio_deinit();
}

/* A batch under construction when leadership is lost must not be appended in the new leader's
 * epoch. */
TEST(replica, leadership_loss_cancels_reservation)
{
    trio_init(2, 0);
    int old = trio_await_leader();
    struct bytes_mut space;
    struct replica_proposal proposal = {0};
    trio.nodes[old].is_isolated = true;
    assert_int_equal(trio_append(old, 1, &proposal), PYR_OK);
    assert_int_equal(replica_reserve(trio.nodes[old].replica, 100, &space, nullptr), PYR_OK);
    (void)trio_await_leader();

    trio.nodes[old].is_isolated = false;
    trio_await_sync();

    CHECK_INT(replica_append(trio.nodes[old].replica, 100, 0, &proposal, nullptr),
              PYR_ERR_NOT_LEADER);
    for (int leader = trio_leader(); leader != old; leader = trio_elect_next(leader)) {
    }
    CHECK_INT(replica_append(trio.nodes[old].replica, 100, 0, &proposal, nullptr),
              PYR_ERR_NOT_LEADER);
    trio_check_equal();
    trio_deinit();
}

/* The leader reads from segments when a follower needs records that have left the cache. */
TEST(replica, replicates_from_segments)
{
    trio_init(2, 128 << 10);
    int leader = trio_await_leader();
    int late = (leader + 1) % REPLICAS;
    trio_stop(late, false);
    struct replica_proposal proposal = {0};
    for (uint64_t value = 0; value < 200; value++) {
        assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
    }

    trio_start(late);
    trio_await_sync();

    CHECK(replica_counts(trio.nodes[trio_leader()].replica)->segment_reads > 0);
    CHECK_INT(replica_counts(trio.nodes[trio_leader()].replica)->segment_read_errors, 0);
    CHECK(replica_counts(trio.nodes[late].replica)->appends > 0);
    trio_check_equal();
    trio_deinit();
}

TEST(log_reader, grows_its_buffer_for_a_larger_batch)
{
    static const uint8_t data[3 * BLOCK_BYTES];
    const struct record record = {.value = {data, sizeof data}};
    trio_init(2, 128 << 10);
    int leader = trio_await_leader();
    struct partition *log = trio.nodes[leader].log;
    struct replica_proposal first = {0};
    struct replica_proposal other = {0};
    assert_int_equal(trio_append_record(leader, &record, &first), PYR_OK);
    while (log->offset_written < first.offset_end) {
        assert_int_equal(trio_append(leader, 0, &other), PYR_OK);
    }

    for (int is_direct = 0; is_direct < 2; is_direct++) {
        struct log_reader reader = {.buffer_bytes_min = 1, .bypasses_page_cache = is_direct};
        const struct segment_read want = {.offset = first.offset,
                                          .offset_end = INT64_MAX,
                                          .bytes_max = 1};
        struct segment_view view;
        assert_int_equal(segment_log_view(log->segments, first.offset, &view, nullptr), PYR_OK);
        CHECK_INT(log_reader_read(&reader, &view, want, nullptr), PYR_OK);
        CHECK(reader.run.data.count > sizeof data);
        CHECK_INT(reader.run.offset_next, first.offset_end);
        log_reader_deinit(&reader);
        segment_log_view_release(log->segments, &view);
    }
    trio_deinit();
}

/* Restart a follower that lags far behind and return how often its catch-up was throttled. With
 * @is_loaded, the leader keeps appending. */
static uint64_t count_catch_up_pauses(bool is_loaded)
{
    enum { MISSED = 3000 };

    trio_init(2, 128 << 10);
    int leader = trio_await_leader();
    int late = (leader + 1) % REPLICAS;
    struct replica_proposal proposal = {0};
    trio_stop(late, false);
    for (uint64_t value = 0; value < MISSED; value++) {
        assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
    }
    trio_await_sync();
    const struct shard_fixture *fixture = &trio.nodes[leader].fixture;
    for (uint64_t end_ns = io_now_mono_ns(fixture->io) + UINT64_C(1000000000);
         !is_loaded && io_now_mono_ns(fixture->io) < end_ns;) {
        trio_tick();
    }

    trio_start(late);
    bool knew_it = false;
    for (int round = 0; trio.nodes[late].log->offset_end < MISSED; round++) {
        assert_true(round < GROUP_TICKS_MAX);
        knew_it |= trio.nodes[late].log->offset_awaited >= MISSED;
        if (is_loaded &&
            replica_commit_status(trio.nodes[leader].replica, &proposal) != COMMIT_STATUS_PENDING) {
            assert_int_equal(trio_append(leader, 0, &proposal), PYR_OK);
        }
        trio_tick();
    }
    trio_await_sync();
    CHECK(knew_it);
    CHECK_INT(trio.nodes[late].log->offset_awaited, 0);
    uint64_t rests = replica_counts(trio.nodes[leader].replica)->throttles;
    trio_deinit();
    return rests;
}

/* Catch-up is throttled only in favor of client appends (PAC-1). */
TEST(replica, throttles_catch_up_only_under_load)
{
    CHECK(count_catch_up_pauses(true) > 0);
    CHECK_INT(count_catch_up_pauses(false), 0);
}

/* A pause that a learner has earned at 1000 bytes per second only ever gets shorter. */
TEST(replica, shortens_a_pause_when_the_copy_rate_rises)
{
    static const struct {
        uint32_t bytes_per_s;
        uint64_t pause_ns;
    } rows[] = {{0, 0}, {500, 8000}, {1000, 8000}, {4000, 2000}};

    const struct node_id learner = {9};
    trio_init(2, 0);
    struct replica *replica = trio.nodes[0].replica;
    uint64_t now_ns = replica_now_ns(replica);
    replica_set_copy_rates(replica, &(struct copy_rates){.rows = {{learner, 1000}}});

    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        const struct copy_rates rates = {.rows = {{learner, rows[index].bytes_per_s}}};
        CHECK_INT(replicator_rescale_ns(replica, learner, now_ns + 8000, &rates) - now_ns,
                  rows[index].pause_ns);
    }
    trio_deinit();
}

TEST(replica, refuses_a_quorum_read_if_the_quorums_do_not_overlap)
{
    struct replica_read read = {0};
    trio_init_unclean();
    struct replica *replica = trio.nodes[trio_await_leader()].replica;

    CHECK_INT(replica_read_start(replica, &read, nullptr), PYR_ERR_UNSUPPORTED);

    trio_deinit();
}

/* A follower with a full cache frees space by applying the high watermark from the same message. */
TEST(replica, resumes_after_cache_is_full)
{
    trio_init(3, 64 << 10);
    int leader = trio_await_leader();
    struct replica_proposal proposal = {0};
    uint64_t waits = 0;
    for (uint64_t value = 0; value < 300; value++) {
        assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
    }
    trio_await_sync();

    for (int number = 0; number < REPLICAS; number++) {
        waits += replica_counts(trio.nodes[number].replica)->deferrals;
        CHECK_INT(replica_health(trio.nodes[number].replica, nullptr), PYR_OK);
    }
    (void)printf("# waited %" PRIu64 " times\n", waits);
    CHECK_INT(replica_commit_status(trio.nodes[leader].replica, &proposal),
              COMMIT_STATUS_COMMITTED);
    trio_check_equal();
    trio_deinit();
}

/* A quorum read at a follower sees all earlier acknowledged writes, and does not complete while no
 * quorum is reachable. */
TEST(replica, reads_by_quorum_at_a_follower)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    int other = (leader + 1) % REPLICAS;
    struct replica_proposal proposal = {0};
    struct replica_read read;
    assert_int_equal(trio_append(leader, 1, &proposal), PYR_OK);
    while (replica_commit_status(trio.nodes[leader].replica, &proposal) == COMMIT_STATUS_PENDING) {
        trio_tick();
    }

    assert_int_equal(replica_read_start(trio.nodes[other].replica, &read, nullptr), PYR_OK);
    CHECK_INT(replica_read_step(trio.nodes[other].replica, &read), QUORUM_READ_ASKING);
    while (replica_read_step(trio.nodes[other].replica, &read) != QUORUM_READ_DONE) {
        trio_tick();
    }
    replica_read_end(trio.nodes[other].replica, &read);

    CHECK(trio.nodes[other].log->offset_committed >= proposal.offset_end);
    trio.nodes[leader].is_isolated = true;
    trio.nodes[(leader + 2) % REPLICAS].is_isolated = true;
    assert_int_equal(replica_read_start(trio.nodes[other].replica, &read, nullptr), PYR_OK);
    for (int turn = 0; turn < 200; turn++) {
        trio_tick();
        CHECK_INT(replica_read_step(trio.nodes[other].replica, &read), QUORUM_READ_ASKING);
    }
    replica_read_end(trio.nodes[other].replica, &read);
    trio_deinit();
}

/* Run a quorum read at @replica, and return the number of responses that it received. */
static int read_by_quorum(struct replica *replica)
{
    struct replica_read read;
    int responses = 0;
    assert_int_equal(replica_read_start(replica, &read, nullptr), PYR_OK);
    for (int turn = 0; replica_read_step(replica, &read) != QUORUM_READ_DONE; turn++) {
        CHECK(turn < 10000);
        trio_tick();
    }
    trio_await_sync();
    for (int32_t number = 0; number < REPLICAS; number++) {
        responses += number != replica->consensus.number &&
                     !quorum_read_needs_response(&read.inner, &replica->consensus, number);
    }
    replica_read_end(replica, &read);
    return responses;
}

TEST(replica, quorum_read_asks_only_the_voters_that_it_needs)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica *replica = trio.nodes[leader].replica;
    trio_await_sync();
    CHECK_INT(read_by_quorum(replica), 2);
    CHECK_INT(read_by_quorum(replica), 1);

    for (int cut = 1; cut < REPLICAS; cut++) { /* One of these is the voter that it prefers. */
        trio.nodes[(leader + cut) % REPLICAS].is_isolated = true;
        CHECK_INT(read_by_quorum(replica), 1);
        trio.nodes[(leader + cut) % REPLICAS].is_isolated = false;
    }
    trio_deinit();
}

/* A lagging follower can learn the high watermark before its log has space for the records. A read
 * must wait until the log has them. */
TEST(replica, no_stale_read_while_cache_is_full)
{
    trio_init(2, 64 << 10);
    trio.segment_bytes = 4 << 20; /* One segment read can then exceed the cache size. */
    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, false);
        trio_start(number);
    }
    int leader = trio_await_leader();
    int late = (leader + 1) % REPLICAS;
    trio_stop(late, false);
    struct replica_proposal proposal = {0};
    for (uint64_t value = 0; value < 60; value++) {
        assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
    }
    while (replica_commit_status(trio.nodes[leader].replica, &proposal) == COMMIT_STATUS_PENDING) {
        trio_tick();
    }
    trio_start(late);

    for (int count = 0; count < 20; count++) {
        struct replica *replica = trio.nodes[late].replica;
        struct replica_read read;
        assert_int_equal(replica_read_start(replica, &read, nullptr), PYR_OK);
        while (replica_read_step(replica, &read) != QUORUM_READ_DONE) {
            trio_tick();
        }
        replica_read_end(replica, &read);
        CHECK(trio.nodes[late].log->offset_committed >= proposal.offset_end);
        trio_tick();
    }

    CHECK(replica_counts(trio.nodes[late].replica)->deferrals > 0);
    trio_deinit();
}

/* A follower that is waiting for cache space must still vote, because only a new leader's commit
 * can free that space. */
TEST(replica, votes_while_cache_is_full)
{
    trio_init(2, 1 << 20);
    int leader = trio_await_leader();
    trio_await_sync();
    int small = (leader + 1) % REPLICAS;
    int third = (leader + 2) % REPLICAS;
    struct replica_proposal proposal = {0};
    trio_stop(small, false);
    trio_stop(third, false);
    trio.cache_bytes = 64 << 10;
    trio_start(small);
    trio_run(50);
    for (uint64_t value = 0; value < 16; value++) {
        assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
    }

    for (int turn = 0; turn < 2000 && replica_counts(trio.nodes[small].replica)->deferrals == 0;
         turn++) {
        trio_tick();
    }
    CHECK(replica_counts(trio.nodes[small].replica)->deferrals > 0);
    trio_stop(leader, true);
    trio_start(third);

    int next = trio_await_leader();
    CHECK(next != leader);
    CHECK_INT(trio_append(next, 99, &proposal), PYR_OK);
    trio_await_sync();
    trio_start(leader);
    trio_await_sync();
    trio_check_equal();
    trio_deinit();
}

/* Uncommitted records must be recovered and replicated even if they exceed the new cache limit. The
 * caches shrink back to the limit afterward. */
TEST(replica, starts_with_a_smaller_cache_than_it_needs)
{
    trio_init(2, 1 << 20);
    int leader = trio_await_leader();
    trio_await_sync();
    struct replica_proposal proposal = {0};
    trio_stop((leader + 1) % REPLICAS, false);
    trio_stop((leader + 2) % REPLICAS, false);
    for (uint64_t value = 0; value < 60; value++) {
        assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
    }
    for (int turn = 0; turn < 20; turn++) {
        trio_tick(); /* Let the leader sync its WAL. */
    }
    int64_t end = trio.nodes[leader].log->offset_end;

    trio_stop(leader, true);
    trio.cache_bytes = 64 << 10;
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }

    CHECK_INT(trio.nodes[leader].log->offset_end, end);
    trio_await_sync();
    trio_check_equal();
    for (int turn = 0; turn < 3000; turn++) {
        trio_tick(); /* Let the caches flush. */
    }
    for (int number = 0; number < REPLICAS; number++) {
        CHECK_INT(trio.nodes[number].fixture.shard->cache.bytes_max, 64 << 10);
    }
    trio_deinit();
}

/* A read barrier confirms leadership without relying on clocks, using heartbeats sent after the
 * read started. An isolated leader never passes it. */
TEST(replica, reads_behind_a_barrier)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    uint64_t since_ns = io_now_mono_ns(trio.nodes[leader].fixture.io);

    CHECK(!replica_barrier_holds(trio.nodes[leader].replica, since_ns + 1));
    trio_run(50);
    CHECK(replica_barrier_holds(trio.nodes[leader].replica, since_ns + 1));

    trio.nodes[leader].is_isolated = true;
    since_ns = io_now_mono_ns(trio.nodes[leader].fixture.io);
    for (int turn = 0; turn < 500; turn++) {
        trio_tick();
        CHECK(!replica_barrier_holds(trio.nodes[leader].replica, since_ns + 1));
    }
    trio_deinit();
}

/* Replicas poll for heartbeats so that a node can host thousands. The lease must hold, commits must
 * propagate, and an idle replica must run only once or twice per election timeout. */
TEST(replica, idle_replica_rarely_runs)
{
    trio_init_polling(2);
    int leader = trio_await_leader();
    struct replica_proposal proposal = {0};
    assert_int_equal(trio_append(leader, 1, &proposal), PYR_OK);
    trio_await_sync();
    int32_t epoch = 0;
    CHECK(replica_leads(trio.nodes[leader].replica, &epoch));
    uint64_t steps[REPLICAS];
    uint32_t changes[REPLICAS];
    for (int number = 0; number < REPLICAS; number++) {
        steps[number] = replica_counts(trio.nodes[number].replica)->steps;
        changes[number] = trio.nodes[number].changes;
    }

    for (int turn = 0; turn < 3000; turn++) { /* One second, or 20 election timeouts. */
        trio_tick();
        CHECK(replica_lease_holds(trio.nodes[leader].replica));
    }

    int32_t epoch_now = 0;
    CHECK(replica_leads(trio.nodes[leader].replica, &epoch_now));
    CHECK_INT(epoch_now, epoch);
    for (int number = 0; number < REPLICAS; number++) {
        uint64_t count = replica_counts(trio.nodes[number].replica)->steps - steps[number];
        CHECK(count > 0 && count < (number == leader ? 100 : 50));
        CHECK_INT(trio.nodes[number].changes, changes[number]);
    }
    trio_deinit();
}

/* A follower must poll for recent heartbeats before it votes, because the leader's lease may rely
 * on them (MEM-5). */
TEST(replica, polls_heartbeats_before_voting)
{
    trio_init_polling(2);
    int leader = trio_await_leader();
    int away = (leader + 1) % REPLICAS;
    trio_await_sync();
    int32_t epoch = 0;
    CHECK(replica_leads(trio.nodes[leader].replica, &epoch));

    for (int time = 0; time < 20; time++) {
        trio.nodes[away].is_isolated = true;
        trio_run(400 + 7 * time);
        CHECK(replica_consensus(trio.nodes[away].replica)->role == CONSENSUS_CANDIDATE);
        trio.nodes[away].is_isolated = false;
        trio.nodes[away].drops_heartbeats =
            true; /* It requests votes but receives no heartbeats. */
        trio_run(600);
        trio.nodes[away].drops_heartbeats = false;
    }

    int32_t epoch_now = 0;
    CHECK(replica_leads(trio.nodes[leader].replica, &epoch_now));
    CHECK_INT(epoch_now, epoch);
    trio_deinit();
}

/* MEM-5 also covers the heartbeats that were confirmed while an append waited for cache space. */
TEST(replica, polls_heartbeats_before_voting_while_cache_is_full)
{
    trio_init_polling(2);
    int leader = trio_await_leader();
    trio_await_sync();
    struct test_replica *small = &trio.nodes[(leader + 1) % REPLICAS];
    struct replica_proposal proposal = {0};
    trio_stop(small->number, false);
    trio.cache_bytes = 64 << 10;
    trio_start(small->number);
    trio_run(50);
    sim_disk_set_space(small->disk, 0); /* The cache cannot drain. */
    for (uint64_t turn = 0; turn < 2000 && !replica_has_deferred(small->replica); turn++) {
        CHECK(turn % 10 != 0 || trio_append(leader, turn, &proposal) == PYR_OK);
        trio_tick();
    }
    const struct consensus *consensus = replica_consensus(small->replica);
    int32_t epoch = consensus->promised_epoch;
    CHECK(replica_follows(small->replica, &trio.nodes[leader].self, epoch));
    shard_case_tick(&small->fixture); /* Time passes, and another heartbeat arrives. */
    small->heard[leader].time_ns = io_now_mono_ns(small->fixture.io);
    CHECK(replica_has_deferred(small->replica));
    CHECK(consensus->leader_contact_ns < small->heard[leader].time_ns);

    const struct peer_msg prevote = {.message = {.kind = CONSENSUS_PREVOTE, .epoch = epoch + 1}};
    enum pyr_err err = replica_receive(small->replica, &prevote, nullptr);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(consensus->leader_contact_ns, small->heard[leader].time_ns);

    /* The follower also keeps a commit offset that it cannot apply yet. */
    int64_t end = consensus->follower.leader_commit + 1;
    CHECK(replica_on_heartbeat(small->replica, &trio.nodes[leader].self, epoch, end));
    CHECK_INT(consensus->follower.leader_commit, end);
    trio_stop(small->number, true);
    trio_deinit();
}

/* A message may arrive before the replica has noticed that its store failed. The replica must fail
 * with the store's error rather than abort the process. */
TEST(replica, fails_on_message_after_store_failure)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    struct test_replica *node = &trio.nodes[(leader + 1) % REPLICAS];
    struct pyr_error error = {0};
    err_fill(&error, PYR_ERR_IO, "the disk is gone");
    struct replica_proposal proposal = {0};
    shard_fail(node->fixture.shard, &error);

    assert_int_equal(trio_append(leader, 1, &proposal), PYR_OK);
    replica_step(trio.nodes[leader].replica);
    for (uint32_t index = 0; index < trio.msg_count; index++) {
        if (trio.msgs[index].to == node->number) {
            enum pyr_err err = replica_receive(node->replica, &trio.msgs[index].msg, nullptr);
            CHECK(err == PYR_OK || err == PYR_ERR_FAILED);
        }
    }

    CHECK_INT(replica_health(node->replica, &error), PYR_ERR_FAILED);
    CHECK(strstr(error.message, "the disk is gone"));
    trio_stop(node->number, true);
    trio_await_sync();
    trio_deinit();
}

/* MEM-3: a batch corrupted in transit is rejected and sent again. */
TEST(replica, refuses_damaged_batches)
{
    trio_init(3, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    trio.corrupt_next = 3;
    struct replica_proposal proposal = {0};

    assert_int_equal(trio_append(leader, 1, &proposal), PYR_OK);
    trio_await_sync();

    uint64_t bad = 0;
    for (int number = 0; number < REPLICAS; number++) {
        bad += replica_counts(trio.nodes[number].replica)->msgs_bad;
    }
    CHECK_INT(bad, 3);
    trio_check_equal();
    trio_deinit();
}

/* If an allocation fails, opening a replica leaks nothing and leaves the log unchanged. */
TEST(replica, open_survives_allocation_failure)
{
    trio_init(2, 0);
    trio_await_sync();
    struct test_replica *node = &trio.nodes[0];
    const struct replica_options options = {.config = &trio.config,
                                            .self = trio.config.voters[0],
                                            .timeout_ns = 1000000,
                                            .send = nothing_send};
    replica_stop(node->replica);
    replica_close(node->replica);
    uint64_t live = io_testing_allocations_live(node->fixture.io);
    enum pyr_err err = PYR_ERR_NO_MEMORY;
    uint64_t failures = 0;

    while (err == PYR_ERR_NO_MEMORY) {
        CHECK_INT(io_testing_allocations_live(node->fixture.io), live);
        io_testing_fail_allocation(node->fixture.io, ++failures);
        err = replica_open(node->log, &options, &node->replica, nullptr);
    }
    io_testing_fail_allocation(node->fixture.io, 0);

    CHECK_INT(err, PYR_OK);
    CHECK(failures > 4);
    CHECK(replica_consensus(node->replica)->committed > 0);
    trio_deinit();
}

/* A replicated log cannot be opened as an unreplicated one, under another id, or with unsupported
 * options. */
TEST(replica, rejects_incompatible_open_options)
{
    trio_init(2, 0);
    trio_await_sync();
    trio_stop(0, false);
    struct shard_fixture *fixture = &trio.nodes[0].fixture;
    shard_case_open_logs(fixture, trio.nodes[0].disk, 5, 0);
    struct partition *log = nullptr;
    struct partition_options options = {.is_cached = true};

    enum pyr_err alone = shard_partition_open(fixture->shard, "replica-0", &options, &log, nullptr);
    options.is_replicated = true;
    enum pyr_err foreign =
        shard_partition_open(fixture->shard, "replica-0", &options, &log, nullptr);
    options.id.value[0] = 7;
    options.id.value[1] = 7;
    options.policy = PARTITION_POLICY_OS;
    enum pyr_err unsynced =
        shard_partition_open(fixture->shard, "replica-0", &options, &log, nullptr);
    options.policy = PARTITION_POLICY_ALWAYS;
    options.is_cached = false;
    enum pyr_err uncached =
        shard_partition_open(fixture->shard, "replica-0", &options, &log, nullptr);

    CHECK_INT(alone, PYR_ERR_INVALID);
    CHECK_INT(foreign, PYR_ERR_FOREIGN);
    CHECK_INT(unsynced, PYR_ERR_UNSUPPORTED);
    CHECK_INT(uncached, PYR_ERR_UNSUPPORTED);
    shard_case_end(fixture);
    trio_deinit();
}

/* A deleted and restored replica keeps its uncommitted batches, which commit once there is a
 * quorum. */
TEST(replica, restore_keeps_uncommitted_batches)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    trio_await_sync();
    struct test_replica *node = &trio.nodes[leader];
    struct shard *shard = node->fixture.shard;
    trio_stop((leader + 1) % REPLICAS, true);
    trio_stop((leader + 2) % REPLICAS, true);
    struct replica_proposal proposal = {0};
    for (uint64_t value = 0; value < 10; value++) {
        assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
    }
    CHECK_INT(shard_partition_delete(shard, "replica-0", nullptr), PYR_ERR_BUSY);
    replica_stop(node->replica);
    while (!replica_is_idle(node->replica)) {
        shard_case_tick(&node->fixture);
    }
    replica_close(node->replica);
    node->replica = nullptr;
    shard_partition_release(node->log);

    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < GROUP_TICKS_MAX; turn++) {
        err = shard_partition_delete(shard, "replica-0", nullptr);
        shard_case_tick(&node->fixture);
    }
    CHECK_INT(err, PYR_OK);
    err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < GROUP_TICKS_MAX; turn++) {
        err = shard_partition_restore(shard, "replica-0", nullptr, nullptr);
        shard_case_tick(&node->fixture);
    }
    CHECK_INT(err, PYR_OK);
    shard_case_end(&node->fixture);
    trio_start(leader);
    trio_start((leader + 1) % REPLICAS);

    CHECK_INT(node->log->offset_end, proposal.offset_end);
    CHECK(node->log->offset_committed < proposal.offset_end);
    CHECK_INT(trio_await_leader(), leader);
    trio_await_sync();
    CHECK_INT(replica_commit_status(node->replica, &proposal), COMMIT_STATUS_COMMITTED);
    trio_check_equal();
    trio_deinit();
}
