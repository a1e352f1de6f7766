/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Members of a replicated log, each with a real shard on a simulated disk of its own, and letters
 * carried by hand between them.
 *
 * This covers partition/replica/replica.c, partition/replica/receive.c, partition/replica/scheduler.c,
 * partition/replica/effects.c, partition/replica/replicator.c, partition/replica/propose.c, partition/shard/backpressure.c,
 * partition/replica/quarantine_tail.c, partition/replica/read_index.c and
 * partition/replica/epoch_cache.c: what the core decides is really done to the log, and what becomes of
 * the log is really told. What a network and crashes do to it is the simulator's business
 * (test/sim); here each way is walked once, on purpose.
 *
 * Also covers partition/log/reader.c and partition/replica/peer_read.c.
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

/* The whole way once: elected, appended, durable on two, committed on three, and so after all of
 * them fell and came back. */
TEST(member, takes_an_append_to_all_disks)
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
    CHECK(members.nodes[0].log->offset_committed > committed); /* And an opening batch. */
    members_check();
    members_end();
}

/* The clock of a machine that is suspended stands still, and the others elect meanwhile. */
TEST(member, believes_in_no_lease_from_before_a_suspend)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    struct member *member = members.nodes[lead].member;
    members_level_wait();
    CHECK(member_lease_holds(member));

    sim_suspend(members.nodes[lead].life.sim, UINT64_C(3600000000000));

    CHECK(!member_lease_holds(member));
    CHECK(!member_lease_holds(member)); /* Nor when it is asked again. */
    for (int patience = 0; !member_lease_holds(member); patience++) {
        CHECK(patience < 10000);
        members_turn();
    }
    members_end();
}

/* Many clients with small batches cost a follower one letter a turn, not one each. */
TEST(member, sends_what_a_turn_appends_in_one_letter)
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

    /* What ends one chunk of the cache and begins the next goes in two. */
    CHECK(counts->letters_fed - before <= UINT64_C(2) * (ROUNDS + CHUNKS));
    members_check();
    members_end();
}

/* Build a letter in which @from leads a new epoch, and has one batch where @to's log ended at
 * @offset. */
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

/* A stamp of the log's clock comes with the room for a batch, which is then not appended; and the
 * next that the leader hears ends its lead. Its core has to know of the stamp by then, or would not
 * have it cut (MEM-1). */
TEST(member, cuts_a_stamp_that_its_core_was_not_told_of)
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

/* What a leader appended while nobody heard it gives way, in journal and cache, and its fate says
 * so. */
TEST(member, cuts_what_a_newer_leader_does_not_have)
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
    members_stop(old, true); /* The cut is in the journal. */
    members_start(old);
    members_level_wait();
    members_check();
    members_end();
}

/* Return the bytes of the first file in a quarantine of @disk, -1 if there is none. */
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

/* W = 1 with unclean elections: what one disk has is acknowledged, and nobody reads it before two
 * have it. An election that misses it loses no more than that, and it is in the quarantine of who
 * had it, and counted there. */
TEST(member, puts_aside_what_an_unclean_election_has_missed)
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
    CHECK_INT(members.nodes[old].log->aside, 1); /* Also for who looks later. */
    members_level_wait();
    members_check();
    members_end();
}

/* Whoever waits for the fate of an append must not wait for ever in a log to which nobody appends
 * any more: behind what is committed of a newer epoch nothing older can stand. */
TEST(member, knows_the_fate_of_what_lay_behind_the_end_of_a_quiet_log)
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

TEST(member, reports_committed_and_lost_appends_after_a_leader_change)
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

/* A batch that is being built when the lead is lost must not go into the log of another's epoch. */
TEST(member, takes_the_room_back_with_the_lead)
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

/* A follower that was away gets from the segments what the leader's cache has no more. */
TEST(member, feeds_a_late_follower_from_segments)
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

/* Let a follower that lacks much come back; return the rests until it is level. With @is_loaded the
 * leader appends meanwhile. */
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

/* Who is behind gives way to appends, and to nothing else (PAC-1). */
TEST(member, paces_a_late_follower_only_while_others_append)
{
    CHECK(rests_of_return(true) > 0);
    CHECK_INT(rests_of_return(false), 0);
}

/* A follower whose cache is smaller than what comes makes room by the commit that came with it. */
TEST(member, waits_for_room_and_goes_on)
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

/* A read at a follower sees what was acknowledged before it began, also right after a failover, and
 * says nothing while a quorum is out of reach. */
TEST(member, reads_by_quorum_at_a_follower)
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

/* The core of a late follower knows what is committed before its log has room for it: a read is
 * done when the log shows it. */
TEST(member, reads_nothing_old_while_its_log_waits_for_room)
{
    members_begin(2, 64 << 10);
    members.segment_bytes = 4 << 20; /* One read may bring more than the cache takes. */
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

/* Who waits for room gives its vote all the same: the leader whose commit would make room has
 * fallen, and two of three must find another. */
TEST(member, elects_while_it_waits_for_room)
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

/* What is not committed has to be kept at a start, however little memory the node has now; and the
 * others take it, however little they have, since nothing is committed before. Then their caches
 * are as small again as they were asked to be. */
TEST(member, starts_with_a_smaller_cache_than_it_needs)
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
        members_turn(); /* Durable at home. */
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
        members_turn(); /* All of it is written. */
    }
    for (int number = 0; number < MEMBERS; number++) {
        CHECK_INT(members.nodes[number].life.shard->cache.bytes_max, 64 << 10);
    }
    members_end();
}

/* Without a clock: a round of beats sent after the read began says that it still leads; one who is
 * cut off never gets it. */
TEST(member, reads_behind_a_barrier)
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

/* Thousands of members are told of beats by being let ask for them: a lease holds, a commit is
 * known everywhere, and a log in which nothing happens takes a step or two a timeout. */
TEST(member, asks_for_beats_and_is_left_alone_otherwise)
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

    for (int turn = 0; turn < 3000; turn++) { /* A second: 20 timeouts. */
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

/* Between two of its times a follower has not heard of the newest beats, and its leader may be
 * serving reads because they were confirmed: whoever asks for a vote then is refused (MEM-5). */
TEST(member, asks_for_beats_before_it_votes)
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
        members.nodes[away].is_deaf = true; /* It asks, and hears no beat. */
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

/* A leader without space takes nothing, although others have room: it lets one of them lead. */
TEST(member, hands_over_when_its_disk_is_full)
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

/* A letter may come when the store has failed and nobody has told the member: it fails, with the
 * store's reason, and the process goes on. */
TEST(member, fails_when_a_letter_finds_its_store_failed)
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

/* MEM-3: a batch that lost a bit on its way is not followed, and comes again. */
TEST(member, refuses_damaged_batches)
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

/* Without memory a member is not opened, nothing is left behind, and the next try finds the log as
 * it was. */
TEST(member, is_opened_whole_or_not_at_all)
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

/* A replica is one, or it is not: a log opened as the other would be written by two. */
TEST(member, is_not_opened_alone_or_as_another_log)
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

/* A replica is taken away from a node and comes back, with batches that nobody else has, nor has
 * committed: they are there again, and are committed when there is a quorum. */
TEST(member, comes_back_from_its_deletion_with_all_it_had)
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
