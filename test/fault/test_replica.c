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
#include "partition/shard/internal.h"
#include "record/control.h"

/* -- The cases -- */

static void nothing_send(void *ctx,
                         const struct quorum_member *to,
                         const struct member_letter *letter)
{
    (void)ctx;
    (void)to;
    (void)letter;
}

/* The basic path: elect a leader, append, commit on all replicas, and keep the record when all of
 * them crash. */
TEST(replica, takes_an_append_to_all_disks)
{
    members_begin(2, 0);
    struct member_proposal proposal = {0};
    int lead = members_lead_wait();

    enum pyr_err err = members_append(lead, 1, &proposal);
    CHECK_INT(err, PYR_OK);
    CHECK_INT(member_fate(members.nodes[lead].member, &proposal), MEMBER_FATE_OPEN);
    members_level_wait();

    CHECK_INT(member_fate(members.nodes[lead].member, &proposal), MEMBER_FATE_COMMITTED);
    CHECK(member_lease_holds(members.nodes[lead].member));
    CHECK_INT(members_append((lead + 1) % MEMBERS, 2, &proposal), PYR_ERR_NOT_LEADER);
    members_check();
    int64_t committed = members.nodes[lead].log->offset_committed;
    for (int number = 0; number < MEMBERS; number++) {
        members_stop(number, true);
    }
    for (int number = 0; number < MEMBERS; number++) {
        members_start(number);
    }
    (void)members_lead_wait();
    members_level_wait();
    /* The new leader added an epoch start batch. */
    CHECK(members.nodes[0].log->offset_committed > committed);
    members_check();
    members_end();
}

/* The monotonic clock stops during a system suspend, while the other replicas may elect a new
 * leader. */
TEST(replica, believes_in_no_lease_from_before_a_suspend)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    struct member *member = members.nodes[lead].member;
    members_level_wait();
    CHECK(member_lease_holds(member));

    sim_suspend(members.nodes[lead].life.sim, UINT64_C(3600000000000));

    CHECK(!member_lease_holds(member));
    CHECK(!member_lease_holds(member)); /* The lease stays invalid on a second check. */
    for (int patience = 0; !member_lease_holds(member); patience++) {
        CHECK(patience < 10000);
        members_turn();
    }
    members_end();
}

/* Many small appends cost one message per follower and tick, not one per append. */
TEST(replica, sends_what_a_turn_appends_in_one_letter)
{
    enum { ROUNDS = 8, APPENDS = 8, CHUNKS = 5 };

    members_begin(2, 4 << 20);
    int lead = members_lead_wait();
    members_level_wait();
    struct member_proposal proposal = {0};
    const struct member_counts *counts = member_counts(members.nodes[lead].member);
    uint64_t before = counts->letters_fed;

    for (uint64_t round = 0; round < ROUNDS; round++) {
        uint64_t sent = counts->letters_fed;
        for (uint64_t value = 0; value < APPENDS; value++) {
            assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
        }
        CHECK_INT(counts->letters_fed, sent);
        member_step(members.nodes[lead].member);
        CHECK(counts->letters_fed >= sent + MEMBERS - 1);
        members_level_wait();
    }

    /* Batches that span two cache chunks need two messages. */
    CHECK(counts->letters_fed - before <= UINT64_C(2) * (ROUNDS + CHUNKS));
    members_check();
    members_end();
}

/* Build an APPEND message from @from to @to, with a newer epoch and one batch at @offset. */
static struct member_letter letter_of_newer(int from, int to, int64_t offset, struct bytes_mut room)
{
    const struct replica *replica = member_replica(members.nodes[to].member);
    const struct control control = {.type = CONTROL_CLOCK, .as.clock_ms = 1};
    const struct quorum_member *leader = &members.config.voters[from];
    struct bytes_mut built = control_build(room, &control, 1);
    int32_t epoch = 0;
    assert_int_equal(epoch_next(replica->promise, leader->node, &epoch), PYR_OK);
    batch_set_offset_and_epoch(built, offset, epoch);
    return (struct member_letter){
        .envelope = {.log = replica->self.log, .from = *leader, .incarnation = 1, .run = 1},
        .message = {.kind = REPLICA_APPEND,
                    .epoch = epoch,
                    .promise = epoch,
                    .as.batches = {.before = {epochs_before(&replica->epochs, offset), offset},
                                   .epoch = epoch,
                                   .offset_end = offset + 1}},
        .batches = {built.data, built.count}};
}

/* Reserving space can append a clock record even if the reservation is then canceled. If the next
 * message deposes the leader, the consensus core must already know of that record in order to
 * truncate it (MEM-1). */
TEST(replica, cuts_a_stamp_that_its_core_was_not_told_of)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    members_level_wait();
    struct member_node *node = &members.nodes[lead];
    while (partition_now_ms(node->log) < node->log->clock_ms + 2 * CLOCK_STAMP_MS) {
        members_turn();
    }
    int64_t offset_end = node->log->offset_end;
    uint8_t data[CONTROL_BATCH_BYTES_MAX];
    struct bytes_mut room;
    struct member_letter letter = letter_of_newer((lead + 1) % MEMBERS, lead, offset_end,
                                                  (struct bytes_mut){data, sizeof data});

    assert_int_equal(member_reserve(node->member, 100, &room, NULL), PYR_OK);
    member_unreserve(node->member);
    CHECK_INT(node->log->offset_end, offset_end + 1);
    enum pyr_err err = member_receive(node->member, &letter, NULL);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(member_health(node->member, NULL), PYR_OK);
    CHECK_INT(member_counts(node->member)->cuts, 1);
    CHECK_INT(node->log->offset_end, offset_end + 1);
    CHECK_INT(node->log->epoch_last, letter.message.epoch);
    members_level_wait();
    members_check();
    members_end();
}

/* An isolated leader's appends are truncated from its WAL and cache, and reported as lost. */
TEST(replica, cuts_what_a_newer_leader_does_not_have)
{
    members_begin(2, 0);
    struct member_proposal kept = {0};
    struct member_proposal lost = {0};
    int old = members_lead_wait();
    assert_int_equal(members_append(old, 1, &kept), PYR_OK);
    members_level_wait();

    members.nodes[old].is_cut = true;
    assert_int_equal(members_append(old, 2, &lost), PYR_OK);
    CHECK_INT(member_fate(members.nodes[old].member, &lost), MEMBER_FATE_OPEN);
    int new = members_lead_wait();
    CHECK(new != old);
    assert_int_equal(members_append(new, 4, &kept), PYR_OK);
    members.nodes[old].is_cut = false;
    members_level_wait();

    CHECK_INT(member_fate(members.nodes[old].member, &lost), MEMBER_FATE_LOST);
    CHECK_INT(member_fate(members.nodes[new].member, &kept), MEMBER_FATE_COMMITTED);
    CHECK(member_counts(members.nodes[old].member)->cuts > 0);
    members_check();
    members_stop(old, true); /* The truncation must survive a crash. */
    members_start(old);
    members_level_wait();
    members_check();
    members_end();
}

/* Return the size of the first quarantined file on @disk, or -1 if there is none. */
static int64_t set_aside_bytes(const struct sim_disk *disk)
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
TEST(replica, puts_aside_what_an_unclean_election_has_missed)
{
    members_begin_unclean();
    struct member_proposal kept = {0};
    struct member_proposal lost = {0};
    int old = members_lead_wait();
    assert_int_equal(members_append(old, 1, &kept), PYR_OK);
    members_level_wait();

    members.nodes[old].is_cut = true;
    assert_int_equal(members_append(old, 2, &lost), PYR_OK);
    for (int turn = 0; turn < 100; turn++) {
        members_turn();
    }
    CHECK_INT(member_fate(members.nodes[old].member, &lost), MEMBER_FATE_ACKNOWLEDGED);
    CHECK(members.nodes[old].log->offset_committed <= lost.offset);
    int new = members_lead_wait();
    CHECK(new != old);
    assert_int_equal(members_append(new, 4, &kept), PYR_OK);
    CHECK_INT(set_aside_bytes(members.nodes[old].disk), -1);
    members.nodes[old].is_cut = false;
    members_level_wait();

    CHECK_INT(member_fate(members.nodes[old].member, &lost), MEMBER_FATE_LOST);
    CHECK_INT(member_counts(members.nodes[old].member)->set_aside, 1);
    CHECK(set_aside_bytes(members.nodes[old].disk) > 0);
    CHECK_INT(member_counts(members.nodes[new].member)->set_aside, 0);
    CHECK_INT(members.nodes[old].log->aside, 1);
    members_stop(old, false);
    members_start(old);
    CHECK_INT(members.nodes[old].log->aside, 1); /* The count survives a restart. */
    members_level_wait();
    members_check();
    members_end();
}

/* An append's status must be resolved even if the log never again reaches its offset: once a newer
 * epoch has committed, no record of an older epoch can follow. */
TEST(replica, knows_the_fate_of_what_lay_behind_the_end_of_a_quiet_log)
{
    members_begin(2, 0);
    struct member_proposal first = {0};
    struct member_proposal far = {0};
    int old = members_lead_wait();
    members_level_wait();

    members.nodes[old].is_cut = true;
    assert_int_equal(members_append(old, 8, &first), PYR_OK);
    assert_int_equal(members_append(old, 1, &far), PYR_OK);
    int new = members_lead_wait();
    CHECK(new != old);
    members.nodes[old].is_cut = false;
    members_level_wait();

    CHECK(members.nodes[old].log->offset_end <= far.offset);
    CHECK_INT(member_fate(members.nodes[old].member, &first), MEMBER_FATE_LOST);
    CHECK_INT(member_fate(members.nodes[old].member, &far), MEMBER_FATE_LOST);
    members_end();
}

TEST(replica, reports_committed_and_lost_appends_after_a_leader_change)
{
    members_begin(2, 0);
    struct member_proposal proposals[8] = {0};
    int old = members_lead_wait();
    struct member *member = members.nodes[old].member;
    for (uint64_t index = 0; index < 8; index++) {
        members.nodes[old].is_cut = index >= 5;
        assert_int_equal(members_append(old, index, &proposals[index]), PYR_OK);
        while (index == 4 && member_fate(member, &proposals[4]) == MEMBER_FATE_OPEN) {
            members_turn();
        }
    }
    CHECK_INT(member_fate(member, &proposals[5]), MEMBER_FATE_OPEN);
    (void)members_lead_wait();
    members.nodes[old].is_cut = false;
    members_level_wait();

    for (int index = 0; index < 8; index++) {
        CHECK_INT(member_fate(member, &proposals[index]),
                  index < 5 ? MEMBER_FATE_COMMITTED : MEMBER_FATE_LOST);
    }
    members_end();
}

/* A batch under construction when leadership is lost must not be appended in the new leader's
 * epoch. */
TEST(replica, takes_the_room_back_with_the_lead)
{
    members_begin(2, 0);
    int old = members_lead_wait();
    struct bytes_mut room;
    struct member_proposal proposal = {0};
    members.nodes[old].is_cut = true;
    assert_int_equal(members_append(old, 1, &proposal), PYR_OK);
    assert_int_equal(member_reserve(members.nodes[old].member, 100, &room, NULL), PYR_OK);
    (void)members_lead_wait();

    members.nodes[old].is_cut = false;
    members_level_wait();

    CHECK_INT(member_append(members.nodes[old].member, 100, 0, &proposal, NULL),
              PYR_ERR_NOT_LEADER);
    members_check();
    members_end();
}

/* The leader reads from segments when a follower needs records that have left the cache. */
TEST(replica, feeds_a_late_follower_from_segments)
{
    members_begin(2, 128 << 10);
    int lead = members_lead_wait();
    int late = (lead + 1) % MEMBERS;
    members_stop(late, false);
    struct member_proposal proposal = {0};
    for (uint64_t value = 0; value < 200; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
    }

    members_start(late);
    members_level_wait();

    CHECK(member_counts(members.nodes[members_lead()].member)->segment_reads > 0);
    CHECK_INT(member_counts(members.nodes[members_lead()].member)->segment_read_errors, 0);
    CHECK(member_counts(members.nodes[late].member)->appends > 0);
    members_check();
    members_end();
}

TEST(log_reader, grows_its_buffer_for_a_larger_batch)
{
    static const uint8_t data[3 * BLOCK_BYTES];
    const struct record record = {.value = {data, sizeof data}};
    members_begin(2, 128 << 10);
    int lead = members_lead_wait();
    struct partition *log = members.nodes[lead].log;
    struct member_proposal first = {0};
    struct member_proposal other = {0};
    assert_int_equal(members_append_record(lead, &record, &first), PYR_OK);
    while (log->offset_written < first.offset_end) {
        assert_int_equal(members_append(lead, 0, &other), PYR_OK);
    }

    for (int is_direct = 0; is_direct < 2; is_direct++) {
        struct log_reader reader = {.buffer_bytes_min = 1, .bypasses_page_cache = is_direct};
        const struct segment_read want = {.offset = first.offset,
                                          .offset_end = INT64_MAX,
                                          .bytes_max = 1};
        struct segment_view view;
        assert_int_equal(segment_log_view(log->segments, first.offset, &view, NULL), PYR_OK);
        CHECK_INT(log_reader_read(&reader, &view, want, NULL), PYR_OK);
        CHECK(reader.run.data.count > sizeof data);
        CHECK_INT(reader.run.offset_next, first.offset_end);
        log_reader_deinit(&reader);
        segment_log_view_release(log->segments, &view);
    }
    members_end();
}

/* Restart a follower that lags far behind and return how often its catch-up was throttled. With
 * @is_loaded, the leader keeps appending. */
static uint64_t rests_of_return(bool is_loaded)
{
    enum { MISSED = 3000 };

    members_begin(2, 128 << 10);
    int lead = members_lead_wait();
    int late = (lead + 1) % MEMBERS;
    struct member_proposal proposal = {0};
    members_stop(late, false);
    for (uint64_t value = 0; value < MISSED; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
    }
    members_level_wait();
    const struct shard_life *life = &members.nodes[lead].life;
    for (uint64_t end_ns = io_now_mono_ns(life->io) + UINT64_C(1000000000);
         !is_loaded && io_now_mono_ns(life->io) < end_ns;) {
        members_turn();
    }

    members_start(late);
    bool knew_it = false;
    for (int round = 0; members.nodes[late].log->offset_end < MISSED; round++) {
        assert_true(round < MEMBERS_ROUNDS_MAX);
        knew_it |= members.nodes[late].log->offset_awaited >= MISSED;
        if (is_loaded && member_fate(members.nodes[lead].member, &proposal) != MEMBER_FATE_OPEN) {
            assert_int_equal(members_append(lead, 0, &proposal), PYR_OK);
        }
        members_turn();
    }
    members_level_wait();
    CHECK(knew_it);
    CHECK_INT(members.nodes[late].log->offset_awaited, 0);
    uint64_t rests = member_counts(members.nodes[lead].member)->rests;
    members_end();
    return rests;
}

/* Catch-up is throttled only in favor of client appends (PAC-1). */
TEST(replica, paces_a_late_follower_only_while_others_append)
{
    CHECK(rests_of_return(true) > 0);
    CHECK_INT(rests_of_return(false), 0);
}

/* A follower with a full cache frees space by applying the high watermark from the same message. */
TEST(replica, waits_for_room_and_goes_on)
{
    members_begin(3, 64 << 10);
    int lead = members_lead_wait();
    struct member_proposal proposal = {0};
    uint64_t waits = 0;
    for (uint64_t value = 0; value < 300; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
    }
    members_level_wait();

    for (int number = 0; number < MEMBERS; number++) {
        waits += member_counts(members.nodes[number].member)->waits;
        CHECK_INT(member_health(members.nodes[number].member, NULL), PYR_OK);
    }
    (void)printf("# waited %" PRIu64 " times\n", waits);
    CHECK_INT(member_fate(members.nodes[lead].member, &proposal), MEMBER_FATE_COMMITTED);
    members_check();
    members_end();
}

/* A quorum read at a follower sees all earlier acknowledged writes, and does not complete while no
 * quorum is reachable. */
TEST(replica, reads_by_quorum_at_a_follower)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    int other = (lead + 1) % MEMBERS;
    struct member_proposal proposal = {0};
    struct member_read read;
    assert_int_equal(members_append(lead, 1, &proposal), PYR_OK);
    while (member_fate(members.nodes[lead].member, &proposal) == MEMBER_FATE_OPEN) {
        members_turn();
    }

    assert_int_equal(member_read_begin(members.nodes[other].member, &read, NULL), PYR_OK);
    CHECK_INT(member_read_step(members.nodes[other].member, &read), READS_ASKING);
    while (member_read_step(members.nodes[other].member, &read) != READS_DONE) {
        members_turn();
    }
    member_read_end(members.nodes[other].member, &read);

    CHECK(members.nodes[other].log->offset_committed >= proposal.offset_end);
    members.nodes[lead].is_cut = true;
    members.nodes[(lead + 2) % MEMBERS].is_cut = true;
    assert_int_equal(member_read_begin(members.nodes[other].member, &read, NULL), PYR_OK);
    for (int turn = 0; turn < 200; turn++) {
        members_turn();
        CHECK_INT(member_read_step(members.nodes[other].member, &read), READS_ASKING);
    }
    member_read_end(members.nodes[other].member, &read);
    members_end();
}

/* A lagging follower can learn the high watermark before its log has space for the records. A read
 * must wait until the log has them. */
TEST(replica, reads_nothing_old_while_its_log_waits_for_room)
{
    members_begin(2, 64 << 10);
    members.segment_bytes = 4 << 20; /* One segment read can then exceed the cache size. */
    for (int number = 0; number < MEMBERS; number++) {
        members_stop(number, false);
        members_start(number);
    }
    int lead = members_lead_wait();
    int late = (lead + 1) % MEMBERS;
    members_stop(late, false);
    struct member_proposal proposal = {0};
    for (uint64_t value = 0; value < 60; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
    }
    while (member_fate(members.nodes[lead].member, &proposal) == MEMBER_FATE_OPEN) {
        members_turn();
    }
    members_start(late);

    for (int count = 0; count < 20; count++) {
        struct member *member = members.nodes[late].member;
        struct member_read read;
        assert_int_equal(member_read_begin(member, &read, NULL), PYR_OK);
        while (member_read_step(member, &read) != READS_DONE) {
            members_turn();
        }
        member_read_end(member, &read);
        CHECK(members.nodes[late].log->offset_committed >= proposal.offset_end);
        members_turn();
    }

    CHECK(member_counts(members.nodes[late].member)->waits > 0);
    members_end();
}

/* A follower that is waiting for cache space must still vote, because only a new leader's commit
 * can free that space. */
TEST(replica, elects_while_it_waits_for_room)
{
    members_begin(2, 1 << 20);
    int lead = members_lead_wait();
    members_level_wait();
    int small = (lead + 1) % MEMBERS;
    int third = (lead + 2) % MEMBERS;
    struct member_proposal proposal = {0};
    members_stop(small, false);
    members_stop(third, false);
    members.cache_bytes = 64 << 10;
    members_start(small);
    for (int turn = 0; turn < 50; turn++) {
        members_turn();
    }
    for (uint64_t value = 0; value < 16; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
    }

    for (int turn = 0; turn < 2000 && member_counts(members.nodes[small].member)->waits == 0;
         turn++) {
        members_turn();
    }
    CHECK(member_counts(members.nodes[small].member)->waits > 0);
    members_stop(lead, true);
    members_start(third);

    int next = members_lead_wait();
    CHECK(next != lead);
    CHECK_INT(members_append(next, 99, &proposal), PYR_OK);
    members_level_wait();
    members_start(lead);
    members_level_wait();
    members_check();
    members_end();
}

/* Uncommitted records must be recovered and replicated even if they exceed the new cache limit. The
 * caches shrink back to the limit afterward. */
TEST(replica, starts_with_a_smaller_cache_than_it_needs)
{
    members_begin(2, 1 << 20);
    int lead = members_lead_wait();
    members_level_wait();
    struct member_proposal proposal = {0};
    members_stop((lead + 1) % MEMBERS, false);
    members_stop((lead + 2) % MEMBERS, false);
    for (uint64_t value = 0; value < 60; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
    }
    for (int turn = 0; turn < 20; turn++) {
        members_turn(); /* Let the leader sync its WAL. */
    }
    int64_t end = members.nodes[lead].log->offset_end;

    members_stop(lead, true);
    members.cache_bytes = 64 << 10;
    for (int number = 0; number < MEMBERS; number++) {
        members_start(number);
    }

    CHECK_INT(members.nodes[lead].log->offset_end, end);
    members_level_wait();
    members_check();
    for (int turn = 0; turn < 3000; turn++) {
        members_turn(); /* Let the caches flush. */
    }
    for (int number = 0; number < MEMBERS; number++) {
        CHECK_INT(members.nodes[number].life.shard->cache.bytes_max, 64 << 10);
    }
    members_end();
}

/* A read barrier confirms leadership without relying on clocks, using heartbeats sent after the
 * read started. An isolated leader never passes it. */
TEST(replica, reads_behind_a_barrier)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    members_level_wait();
    uint64_t since_ns = io_now_mono_ns(members.nodes[lead].life.io);

    CHECK(!member_barrier_holds(members.nodes[lead].member, since_ns + 1));
    for (int turn = 0; turn < 50; turn++) {
        members_turn();
    }
    CHECK(member_barrier_holds(members.nodes[lead].member, since_ns + 1));

    members.nodes[lead].is_cut = true;
    since_ns = io_now_mono_ns(members.nodes[lead].life.io);
    for (int turn = 0; turn < 500; turn++) {
        members_turn();
        CHECK(!member_barrier_holds(members.nodes[lead].member, since_ns + 1));
    }
    members_end();
}

/* Replicas poll for heartbeats so that a node can host thousands. The lease must hold, commits must
 * propagate, and an idle replica must run only once or twice per election timeout. */
TEST(replica, asks_for_beats_and_is_left_alone_otherwise)
{
    members_begin_asking(2);
    int lead = members_lead_wait();
    struct member_proposal proposal = {0};
    assert_int_equal(members_append(lead, 1, &proposal), PYR_OK);
    members_level_wait();
    int32_t epoch = 0;
    CHECK(member_leads(members.nodes[lead].member, &epoch));
    uint64_t steps[MEMBERS];
    uint32_t changes[MEMBERS];
    for (int number = 0; number < MEMBERS; number++) {
        steps[number] = member_counts(members.nodes[number].member)->steps;
        changes[number] = members.nodes[number].changes;
    }

    for (int turn = 0; turn < 3000; turn++) { /* One second, or 20 election timeouts. */
        members_turn();
        CHECK(member_lease_holds(members.nodes[lead].member));
    }

    int32_t epoch_now = 0;
    CHECK(member_leads(members.nodes[lead].member, &epoch_now));
    CHECK_INT(epoch_now, epoch);
    for (int number = 0; number < MEMBERS; number++) {
        uint64_t count = member_counts(members.nodes[number].member)->steps - steps[number];
        CHECK(count > 0 && count < (number == lead ? 100 : 50));
        CHECK_INT(members.nodes[number].changes, changes[number]);
    }
    members_end();
}

/* A follower must poll for recent heartbeats before it votes, because the leader's lease may rely
 * on them (MEM-5). */
TEST(replica, asks_for_beats_before_it_votes)
{
    members_begin_asking(2);
    int lead = members_lead_wait();
    int away = (lead + 1) % MEMBERS;
    members_level_wait();
    int32_t epoch = 0;
    CHECK(member_leads(members.nodes[lead].member, &epoch));

    for (int time = 0; time < 20; time++) {
        members.nodes[away].is_cut = true;
        for (int turn = 0; turn < 400 + 7 * time; turn++) {
            members_turn();
        }
        CHECK(member_replica(members.nodes[away].member)->role == REPLICA_CANDIDATE);
        members.nodes[away].is_cut = false;
        members.nodes[away].is_deaf = true; /* It requests votes but receives no heartbeats. */
        for (int turn = 0; turn < 600; turn++) {
            members_turn();
        }
        members.nodes[away].is_deaf = false;
    }

    int32_t epoch_now = 0;
    CHECK(member_leads(members.nodes[lead].member, &epoch_now));
    CHECK_INT(epoch_now, epoch);
    members_end();
}

TEST(replica, hands_over_when_its_disk_is_full)
{
    members_begin(2, 0);
    int old = members_lead_wait();
    struct member_proposal proposal = {0};
    sim_disk_set_space(members.nodes[old].disk, 0);

    for (int turn = 0; turn < 5000 && members_lead() == old; turn++) {
        if (turn < 20) {
            enum pyr_err err = members_append(old, (uint64_t)turn, &proposal);
            CHECK(err == PYR_OK || err == PYR_ERR_DISK_FULL || err == PYR_ERR_NOT_LEADER);
        }
        members_turn();
    }
    int new = members_lead_wait();

    CHECK(new != old);
    CHECK_INT(members_append(new, 99, &proposal), PYR_OK);
    for (int turn = 0;
         turn < 5000 && member_fate(members.nodes[new].member, &proposal) == MEMBER_FATE_OPEN;
         turn++) {
        members_turn();
    }
    CHECK_INT(member_fate(members.nodes[new].member, &proposal), MEMBER_FATE_COMMITTED);
    sim_disk_set_space(members.nodes[old].disk, UINT64_MAX);
    members_level_wait();
    members_check();
    members_end();
}

/* A message may arrive before the replica has noticed that its store failed. The replica must fail
 * with the store's error rather than abort the process. */
TEST(replica, fails_when_a_letter_finds_its_store_failed)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    members_level_wait();
    struct member_node *node = &members.nodes[(lead + 1) % MEMBERS];
    struct pyr_error error = {0};
    (void)err_set(&error, PYR_ERR_IO, "the disk is gone");
    struct member_proposal proposal = {0};
    shard_fail(node->life.shard, &error);

    assert_int_equal(members_append(lead, 1, &proposal), PYR_OK);
    member_step(members.nodes[lead].member);
    for (uint32_t index = 0; index < members.letter_count; index++) {
        if (members.letters[index].to == node->number) {
            enum pyr_err err = member_receive(node->member, &members.letters[index].letter, NULL);
            CHECK(err == PYR_OK || err == PYR_ERR_FAILED);
        }
    }

    CHECK_INT(member_health(node->member, &error), PYR_ERR_FAILED);
    CHECK(strstr(error.message, "the disk is gone"));
    members_stop(node->number, true);
    members_level_wait();
    members_end();
}

/* MEM-3: a batch corrupted in transit is rejected and sent again. */
TEST(replica, refuses_damaged_batches)
{
    members_begin(3, 0);
    int lead = members_lead_wait();
    members_level_wait();
    members.corrupt_next = 3;
    struct member_proposal proposal = {0};

    assert_int_equal(members_append(lead, 1, &proposal), PYR_OK);
    members_level_wait();

    uint64_t bad = 0;
    for (int number = 0; number < MEMBERS; number++) {
        bad += member_counts(members.nodes[number].member)->letters_bad;
    }
    CHECK_INT(bad, 3);
    members_check();
    members_end();
}

/* If an allocation fails, opening a replica leaks nothing and leaves the log unchanged. */
TEST(replica, is_opened_whole_or_not_at_all)
{
    members_begin(2, 0);
    members_level_wait();
    struct member_node *node = &members.nodes[0];
    const struct member_options options = {.config = &members.config,
                                           .self = members.config.voters[0],
                                           .timeout_ns = 1000000,
                                           .send = nothing_send};
    member_stop(node->member);
    member_close(node->member);
    uint64_t live = io_testing_allocations_live(node->life.io);
    enum pyr_err err = PYR_ERR_NO_MEMORY;
    uint64_t failures = 0;

    while (err == PYR_ERR_NO_MEMORY) {
        CHECK_INT(io_testing_allocations_live(node->life.io), live);
        io_testing_fail_allocation(node->life.io, ++failures);
        err = member_open(node->log, &options, &node->member, NULL);
    }
    io_testing_fail_allocation(node->life.io, 0);

    CHECK_INT(err, PYR_OK);
    CHECK(failures > 4);
    CHECK(member_replica(node->member)->committed > 0);
    members_end();
}

/* A replicated log cannot be opened as an unreplicated one, under another id, or with unsupported
 * options. */
TEST(replica, is_not_opened_alone_or_as_another_log)
{
    members_begin(2, 0);
    members_level_wait();
    members_stop(0, false);
    struct shard_life *life = &members.nodes[0].life;
    shard_case_init(life, members.nodes[0].disk, 5);
    life->mask = 0;
    assert_int_equal(shard_case_open(life), PYR_OK);
    struct partition *log = NULL;
    struct partition_options options = {.is_cached = true};

    enum pyr_err alone = shard_partition_open(life->shard, "replica-0", &options, &log, NULL);
    options.is_replicated = true;
    enum pyr_err foreign = shard_partition_open(life->shard, "replica-0", &options, &log, NULL);
    options.id.value[0] = 7;
    options.id.value[1] = 7;
    options.policy = PARTITION_POLICY_OS;
    enum pyr_err unsynced = shard_partition_open(life->shard, "replica-0", &options, &log, NULL);
    options.policy = PARTITION_POLICY_ALWAYS;
    options.is_cached = false;
    enum pyr_err uncached = shard_partition_open(life->shard, "replica-0", &options, &log, NULL);

    CHECK_INT(alone, PYR_ERR_INVALID);
    CHECK_INT(foreign, PYR_ERR_FOREIGN);
    CHECK_INT(unsynced, PYR_ERR_UNSUPPORTED);
    CHECK_INT(uncached, PYR_ERR_UNSUPPORTED);
    shard_case_end(life);
    members_end();
}

/* A deleted and restored replica keeps its uncommitted batches, which commit once there is a
 * quorum. */
TEST(replica, comes_back_from_its_deletion_with_all_it_had)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    members_level_wait();
    struct member_node *node = &members.nodes[lead];
    struct shard *shard = node->life.shard;
    members_stop((lead + 1) % MEMBERS, true);
    members_stop((lead + 2) % MEMBERS, true);
    struct member_proposal proposal = {0};
    for (uint64_t value = 0; value < 10; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
    }
    CHECK_INT(shard_partition_delete(shard, "replica-0", NULL), PYR_ERR_BUSY);
    member_stop(node->member);
    while (!member_is_quiet(node->member)) {
        shard_case_turn(&node->life);
    }
    member_close(node->member);
    node->member = NULL;
    shard_partition_release(node->log);

    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < MEMBERS_ROUNDS_MAX; turn++) {
        err = shard_partition_delete(shard, "replica-0", NULL);
        shard_case_turn(&node->life);
    }
    CHECK_INT(err, PYR_OK);
    err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < MEMBERS_ROUNDS_MAX; turn++) {
        err = shard_partition_restore(shard, "replica-0", NULL, NULL);
        shard_case_turn(&node->life);
    }
    CHECK_INT(err, PYR_OK);
    shard_case_end(&node->life);
    members_start(lead);
    members_start((lead + 1) % MEMBERS);

    CHECK_INT(node->log->offset_end, proposal.offset_end);
    CHECK(node->log->offset_committed < proposal.offset_end);
    CHECK_INT(members_lead_wait(), lead);
    members_level_wait();
    CHECK_INT(member_fate(node->member, &proposal), MEMBER_FATE_COMMITTED);
    members_check();
    members_end();
}
