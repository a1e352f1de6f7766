/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The start of a replicated log: moved everywhere, kept by starts, and what becomes of who lacks
 * what lies below.
 *
 * This covers partition/replica/log_start.c, partition/replica/install_snapshot.c, partition/replica/repair.c,
 * partition/log/reset.c and segment/reset.c.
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

/* Start three members with small segments and a raised token, and let @records be appended. */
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

/* Delete what is below @offset, and wait until all that are up begin there. */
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

/* Wait until all have removed the segments that lie whole below their start. */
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

/* All come to hold the same and to know the same, the token among it. */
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

/* STR-1, STR-2: what is below goes everywhere, what it said stays known, also by a start. */
TEST(member_start, moves_everywhere_and_keeps_what_is_known)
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

/* Nobody says so but the leader, and of nothing that is not committed. */
TEST(member_start, is_the_leaders_to_say)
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

/* Stop one, let the others go on and lose what it lacks; return the one, which is down. */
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

/* RPL-10: who lacks what is gone begins anew where the others do, and is level then; the journal
 * knows it, with the checkpoint from before and with a later one. */
TEST(member_start, passes_one_that_is_away_and_begins_anew)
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

/* A full disk has no room for what comes with the new begin. The core knows of that already, and
 * the log does not, until there is room. */
TEST(member_start, begins_anew_when_its_full_disk_has_room)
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

/* The journal alone knows of it, until a checkpoint does: a crash in between brings it back. */
TEST(member_start, begins_anew_once_though_it_falls_at_once)
{
    int lead = begin(RECORDS);
    int away = leave_behind(lead);
    members_start(away);
    node_of(away)->life.shard->checkpoint_retry_ns = UINT64_MAX; /* None is made. */
    struct partition *log = node_of(away)->log;
    for (int round = 0; round < MEMBERS_ROUNDS_MAX &&
                        (log->offset_durable <= log->offset_start || log->offset_start == 0);
         round++) {
        members_turn();
    }
    CHECK_INT(member_counts(node_of(away)->member)->restarts, 1);
    CHECK(log->start_durable < log->offset_start); /* No checkpoint has it. */
    int64_t end = log->offset_durable;

    members_stop(away, true);
    members_start(away);

    CHECK(node_of(away)->log->offset_end >= end);
    members_level_wait();
    CHECK_INT(member_counts(node_of(away)->member)->restarts, 0);
    folds_check(lead);
    members_end();
}

/* What had begun anew leads, when the others fall, and has all of it. */
TEST(member_start, lets_lead_who_began_anew)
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

/* By retention the start waits for the slowest, for as long as it may. */
TEST(member_start, waits_for_the_slowest_by_retention)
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
    node->member->start_waits_ns -= START_WAIT_NS + 1; /* Long ago. */
    CHECK_INT(member_start_limit(node->member, wanted), wanted);
    members_start(away);
    members_level_wait();
    CHECK_INT(member_start_limit(node->member, wanted), wanted);
    CHECK_INT(node->member->start_waits_ns, 0);
    members_end();
}

/* -- Who cannot read who its members are -- */

/* Flip a bit in the middle of the file of member @number whose name ends with @name. */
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

/* Let quorum reads ask all: another configuration than the log began with. */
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

/* BLD-1: where the records that say who the members are cannot be read, and are gone everywhere
 * else, it is told what came of them; its log is what it was, until its leader has it begin anew.
 *
 *      all         members, in the first segment; 150 records
 *      one         falls, and its first segment is damaged
 *      the others  150 records more, and they begin behind all that it has
 *      one         starts, and cannot know who is to be believed
 *      another     "gone, but these are the members"
 *      one         goes by them, with the log that it had
 *      the leader  "what you lack is gone: begin here" */
TEST(member_start, tells_the_members_to_who_cannot_read_them)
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
    CHECK(!member_has_config(node_of(one)->member, &members.config)); /* Whoever may ask. */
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

/* The same where only the snapshot knew them. One bit of that small file must not cost a node all
 * of its disk. */
TEST(member_start, replaces_a_snapshot_that_is_damaged)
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

/* The same where the end of its log is needed: it has acknowledged what only the leader has, too.
 * Were it emptied, the next two to elect somebody would have lost that.
 *
 *      leader, one     begin behind the first segment; one has no checkpoint that says so
 *      leader, one     10 records more, committed; behind is cut off
 *      one             falls, with damage in that segment; starts, and is told
 *      leader          falls
 *      one, behind     elect one, which has the 10 records */
TEST(member_start, keeps_the_end_of_a_log_whose_begin_cannot_be_read)
{
    int lead = begin(RECORDS);
    int one = (lead + 1) % MEMBERS;
    int behind = (lead + 2) % MEMBERS;
    while (node_of(one)->life.shard->checkpoint_state != SHARD_CHECKPOINT_IDLE) {
        members_turn();
    }
    node_of(one)->life.shard->checkpoint_retry_ns = UINT64_MAX; /* None is made. */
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
