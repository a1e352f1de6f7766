/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the log start offset of a replicated log: it advances on all replicas and survives
 * restarts, and a follower that falls behind it is reset.
 *
 * Covers partition/replica/log_start.c, partition/replica/install_snapshot.c,
 * partition/replica/repair.c, partition/log/reset.c and segment/reset.c.
 */
#include "fault/replica_case.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

enum { RECORDS = 150, SEGMENT_BYTES = 4096, TOKEN = 42 };

static struct member_node *node_of(int number)
{
    return &members.nodes[number];
}

/* Start three replicas with small segments, set a fencing token, and append @records records.
 * Return the leader. */
static int begin(uint64_t records)
{
    int lead = members_begin_small(SEGMENT_BYTES);
    members_level_wait();
    struct member_answer answer;
    assert_int_equal(member_raise_token(node_of(lead)->member, TOKEN, &answer, NULL), PYR_OK);
    struct member_proposal proposal;
    for (uint64_t value = 0; value < records; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
        members_turn();
    }
    members_level_wait();
    return lead;
}

/* Delete the records below @offset, and wait until all live replicas start there. */
static void delete_before(int lead, int64_t offset)
{
    struct member_proposal proposal;
    struct pyr_error error = {0};
    enum pyr_err err = PYR_ERR_BUSY;
    for (int round = 0; err == PYR_ERR_BUSY && round < MEMBERS_ROUNDS_MAX; round++) {
        err = member_delete_before(node_of(lead)->member, offset, &proposal, &error);
        members_turn();
    }
    if (err != PYR_OK) {
        fail_msg("%s", error.message);
    }
    CHECK(proposal.offset_end > offset);
    for (int round = 0; round < MEMBERS_ROUNDS_MAX; round++) {
        bool is_there = true;
        for (int number = 0; number < MEMBERS; number++) {
            is_there &= !node_of(number)->member || node_of(number)->log->offset_start == offset;
        }
        if (is_there) {
            return;
        }
        members_turn();
    }
    fail_msg("the log does not begin at %lld everywhere", (long long)offset);
}

/* Wait until all replicas have deleted the segments entirely below their log start offset. */
static void segments_wait(void)
{
    for (int number = 0; number < MEMBERS; number++) {
        const struct partition *log = node_of(number)->log;
        for (int round = 0; node_of(number)->member && round < MEMBERS_ROUNDS_MAX &&
                            segment_log_base(log->segments, 0).offset < member_floor(log).end;
             round++) {
            members_turn();
        }
        bool is_up = node_of(number)->member != NULL;
        CHECK(!is_up || segment_log_base(log->segments, 0).offset == member_floor(log).end);
    }
}

static bool is_alike(int number, int lead)
{
    const struct member_node *node = node_of(number);
    return !node->member || (member_fold(node->member)->is_known &&
                             node->log->offset_start == node_of(lead)->log->offset_start);
}

/* Wait for the replicas to converge, and check that their logs and state machines match, including
 * the fencing token. */
static void folds_check(int lead)
{
    const struct fold *first = member_fold(node_of(lead)->member);
    for (int number = 0; number < MEMBERS; number++) {
        for (int round = 0; round < MEMBERS_ROUNDS_MAX && !is_alike(number, lead); round++) {
            members_turn();
        }
        assert_true(is_alike(number, lead));
    }
    members_check();
    CHECK_INT(first->conditions.token, TOKEN);
    for (int number = 0; number < MEMBERS; number++) {
        const struct member_node *node = node_of(number);
        CHECK(!node->member || fold_equal(member_fold(node->member), first));
    }
}

/* STR-1, STR-2: all replicas delete the prefix but keep the state derived from it, even across a
 * crash. */
TEST(replica_log_start, moves_everywhere_and_keeps_what_is_known)
{
    int lead = begin(RECORDS);
    int64_t start = node_of(lead)->log->offset_committed / 2;

    delete_before(lead, start);
    segments_wait();

    struct cache_place place = {0};
    struct partition_view view;
    CHECK_INT(partition_view_take(node_of(lead)->log, start - 1, &place, &view, NULL),
              PYR_ERR_OUT_OF_RANGE);
    folds_check(lead);
    for (int number = 0; number < MEMBERS; number++) {
        members_stop(number, true);
    }
    for (int number = 0; number < MEMBERS; number++) {
        members_start(number);
        CHECK_INT(node_of(number)->log->offset_start, start);
    }
    lead = members_lead_wait();
    members_level_wait();
    folds_check(lead);
    members_end();
}

/* Only the leader can advance the log start offset, and not past the high watermark. */
TEST(replica_log_start, is_the_leaders_to_say)
{
    int lead = begin(3);
    struct member_proposal proposal;
    struct member *member = node_of(lead)->member;
    int64_t committed = node_of(lead)->log->offset_committed;

    CHECK_INT(member_delete_before(node_of((lead + 1) % MEMBERS)->member, 1, &proposal, NULL),
              PYR_ERR_NOT_LEADER);
    CHECK_INT(member_delete_before(member, committed + 1, &proposal, NULL), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(member_delete_before(member, 0, &proposal, NULL), PYR_OK);
    CHECK_INT(proposal.offset_end, 0);
    CHECK_INT(node_of(lead)->log->offset_end, committed);
    members_end();
}

/* Crash a follower, then advance the log start past its log end. Return that follower. */
static int leave_behind(int lead)
{
    int away = (lead + 1) % MEMBERS;
    members_stop(away, true);
    struct member_proposal proposal;
    for (uint64_t value = 0; value < RECORDS; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
        members_turn();
    }
    members_level_wait();
    delete_before(lead, node_of(lead)->log->offset_committed - 20);
    segments_wait();
    return away;
}

/* RPL-10: a follower behind the log start is reset and catches up. The reset survives crashes
 * before and after the next checkpoint. */
TEST(replica_log_start, passes_one_that_is_away_and_begins_anew)
{
    int lead = begin(RECORDS);
    int away = leave_behind(lead);

    members_start(away);
    members_level_wait();

    CHECK_INT(member_counts(node_of(away)->member)->restarts, 1);
    folds_check(lead);
    for (int round = 0; round < 3; round++) {
        members_stop(away, true);
        members_start(away);
        members_level_wait();
        CHECK_INT(member_counts(node_of(away)->member)->restarts, 0);
        folds_check(lead);
        delete_before(lead, node_of(lead)->log->offset_committed - 10 + round);
    }
    segments_wait();
    members_end();
}

/* The consensus core accepts the reset at once, but the log cannot apply it until the disk has
 * space. */
TEST(replica_log_start, begins_anew_when_its_full_disk_has_room)
{
    int lead = begin(RECORDS);
    int away = leave_behind(lead);
    members_start(away);
    sim_disk_set_space(node_of(away)->disk, 0);

    for (int round = 0;
         round < MEMBERS_ROUNDS_MAX && member_counts(node_of(away)->member)->waits == 0; round++) {
        members_turn();
    }
    CHECK(member_counts(node_of(away)->member)->waits > 0);
    CHECK_INT(member_counts(node_of(away)->member)->restarts, 0);
    for (int round = 0; round < 100; round++) {
        members_turn();
    }
    sim_disk_set_space(node_of(away)->disk, UINT64_MAX);
    members_level_wait();

    CHECK_INT(member_counts(node_of(away)->member)->restarts, 1);
    folds_check(lead);
    members_end();
}

/* Until the next checkpoint, the reset is recorded only in the WAL and must be replayed after a
 * crash. */
TEST(replica_log_start, begins_anew_once_though_it_falls_at_once)
{
    int lead = begin(RECORDS);
    int away = leave_behind(lead);
    members_start(away);
    node_of(away)->life.shard->checkpoint_retry_ns = UINT64_MAX; /* Disable checkpoints. */
    struct partition *log = node_of(away)->log;
    for (int round = 0; round < MEMBERS_ROUNDS_MAX &&
                        (log->offset_durable <= log->offset_start || log->offset_start == 0);
         round++) {
        members_turn();
    }
    CHECK_INT(member_counts(node_of(away)->member)->restarts, 1);
    CHECK(log->start_durable < log->offset_start); /* The reset is in no checkpoint yet. */
    int64_t end = log->offset_durable;

    members_stop(away, true);
    members_start(away);

    CHECK(node_of(away)->log->offset_end >= end);
    members_level_wait();
    CHECK_INT(member_counts(node_of(away)->member)->restarts, 0);
    folds_check(lead);
    members_end();
}

TEST(replica_log_start, lets_lead_who_began_anew)
{
    int lead = begin(RECORDS);
    int away = leave_behind(lead);
    members_start(away);
    members_level_wait();
    int64_t committed = node_of(away)->log->offset_committed;

    members_stop(lead, true);
    for (int round = 0; round < MEMBERS_ROUNDS_MAX && members_lead() != away; round++) {
        int other = members_lead();
        if (other >= 0 && other != away) {
            member_hand_over(node_of(other)->member, &members.config.voters[away]);
        }
        members_turn();
    }
    CHECK_INT(members_lead(), away);
    members_level_wait();

    CHECK(node_of(away)->log->offset_committed > committed);
    folds_check(away);
    members_start(lead);
    members_level_wait();
    folds_check(away);
    members_end();
}

/* Retention waits for the slowest follower, up to a time limit. */
TEST(replica_log_start, waits_for_the_slowest_by_retention)
{
    int lead = begin(RECORDS);
    struct member_node *node = node_of(lead);
    int away = (lead + 1) % MEMBERS;
    members_stop(away, true);
    struct member_proposal proposal;
    for (uint64_t value = 0; value < RECORDS; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
        members_turn();
    }
    members_level_wait();
    int64_t wanted = node->log->offset_committed / 4 * 3;

    CHECK(member_start_limit(node->member, wanted) < wanted);
    node->member->start_waits_ns -= START_WAIT_NS + 1; /* Expire the wait. */
    CHECK_INT(member_start_limit(node->member, wanted), wanted);
    members_start(away);
    members_level_wait();
    CHECK_INT(member_start_limit(node->member, wanted), wanted);
    CHECK_INT(node->member->start_waits_ns, 0);
    members_end();
}

/* -- Replicas that cannot read their configuration -- */

/* Flip a bit in the middle of replica @number's file whose path contains @name. */
static void flip(int number, const char *name)
{
    struct sim_disk *disk = node_of(number)->disk;
    char path[PATH_BYTES_MAX];
    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        int64_t bytes =
            sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, name)) {
            CHECK(sim_disk_flip(disk, path, bytes / 2, 3));
            return;
        }
    }
    fail_msg("member %d has no %s", number, name);
}

static bool is_blind(int number)
{
    return node_of(number)->member->is_blind;
}

static void told_wait(int number)
{
    for (int round = 0; round < MEMBERS_ROUNDS_MAX && is_blind(number); round++) {
        members_turn();
    }
    CHECK(!is_blind(number));
    CHECK_INT(member_counts(node_of(number)->member)->blind_told, 1);
}

/* Change the read quorum, so that the configuration differs from the initial one. */
static void members_change(int lead)
{
    struct quorum_config wanted = members.config;
    wanted.rules.read_quorum = MEMBERS;
    enum pyr_err err = PYR_ERR_BUSY;
    for (int round = 0; err == PYR_ERR_BUSY && round < MEMBERS_ROUNDS_MAX; round++) {
        err = member_change(node_of(lead)->member, &wanted, -1, NULL);
        members_turn();
    }
    CHECK_INT(err, PYR_OK);
}

/*
 * BLD-1: a replica whose configuration records are corrupt, and already deleted on its peers, gets
 * the configuration from a peer. Its log stays unchanged until the leader resets it.
 *
 *   1. All replicas store a configuration in their first segment, then 150 records.
 *   2. One crashes, and its first segment is corrupted.
 *   3. The others append 150 more records and advance the log start past its log end.
 *   4. It restarts without a configuration and receives one from a peer.
 *   5. The leader resets its log.
 */
TEST(replica_log_start, tells_the_members_to_who_cannot_read_them)
{
    int lead = begin(0);
    members_change(lead);
    struct member_proposal proposal;
    for (uint64_t value = 0; value < RECORDS; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
        members_turn();
    }
    members_level_wait();
    int64_t end = node_of(lead)->log->offset_end;
    int one = leave_behind(lead);
    flip(one, "replica-0/00000000000000000000.log");

    members_start(one);
    CHECK(is_blind(one));
    /* No configuration matches yet. */
    CHECK(!member_has_config(node_of(one)->member, &members.config));
    told_wait(one);

    struct member_config config;
    member_config(node_of(one)->member, &config);
    CHECK_INT(config.config.rules.read_quorum, MEMBERS);
    CHECK_INT(node_of(one)->log->offset_end, end);
    CHECK_INT(member_counts(node_of(one)->member)->restarts, 0);

    members_level_wait();
    CHECK_INT(member_counts(node_of(one)->member)->restarts, 1);
    folds_check(lead);
    members_end();
}

/* The configuration was only in a snapshot that is now corrupt. That must not force the operator to
 * wipe the node. */
TEST(replica_log_start, replaces_a_snapshot_that_is_damaged)
{
    int lead = begin(RECORDS);
    int one = (lead + 1) % MEMBERS;
    members_change(lead);
    delete_before(lead, node_of(lead)->log->offset_committed);
    segments_wait();
    members_stop(one, false);
    flip(one, "replica-0/fold");

    members_start(one);
    CHECK(node_of(one)->log->offset_start > 0);
    CHECK(is_blind(one));
    told_wait(one);

    members_level_wait();
    struct member_config config;
    member_config(node_of(one)->member, &config);
    CHECK_INT(config.config.rules.read_quorum, MEMBERS);
    CHECK_INT(member_counts(node_of(one)->member)->restarts, 0);
    folds_check(lead);
    members_end();
}

/*
 * A replica that cannot read its configuration must keep its log, because it may be one of only two
 * with a committed record.
 *
 *   1. The log start advances past the first segment; replica `one` does not checkpoint this.
 *   2. The leader and `one` commit 10 records while `behind` is isolated.
 *   3. `one` crashes, restarts with that segment corrupt, and gets the configuration from a peer.
 *   4. The leader crashes. `one` must be elected, with the 10 records.
 */
TEST(replica_log_start, keeps_the_end_of_a_log_whose_begin_cannot_be_read)
{
    int lead = begin(RECORDS);
    int one = (lead + 1) % MEMBERS;
    int behind = (lead + 2) % MEMBERS;
    while (node_of(one)->life.shard->checkpoint_state != SHARD_CHECKPOINT_IDLE) {
        members_turn();
    }
    node_of(one)->life.shard->checkpoint_retry_ns = UINT64_MAX; /* Disable checkpoints. */
    delete_before(lead, node_of(lead)->log->offset_committed / 2);
    node_of(behind)->is_cut = true;
    struct member_proposal proposal;
    for (uint64_t value = 0; value < 10; value++) {
        assert_int_equal(members_append(lead, value, &proposal), PYR_OK);
    }
    while (member_fate(node_of(lead)->member, &proposal) != MEMBER_FATE_COMMITTED) {
        members_turn();
    }
    members_stop(one, true);
    flip(one, "replica-0/00000000000000000000.log");
    flip(one, "replica-0/fold");

    members_start(one);
    CHECK_INT(node_of(one)->log->offset_start, 0);
    CHECK(is_blind(one));
    told_wait(one);
    CHECK(node_of(one)->log->offset_end >= proposal.offset_end);
    members_stop(lead, true);
    node_of(behind)->is_cut = false;

    CHECK_INT(members_lead_wait(), one);
    members_level_wait();
    CHECK(node_of(behind)->log->offset_committed > proposal.offset_end);
    CHECK_INT(member_counts(node_of(one)->member)->restarts, 0);
    folds_check(one);
    members_end();
}
