/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes of members, by hand: partition/replica/reconfigure.c, and partition/state/config_history.c behind it.
 *
 * What becomes of them when everything breaks is the simulator's business (test/sim/cluster).
 */
#include "fault/replica_case.h"
#include "lib/case.h"

/* Turn until the log has the configuration @wanted, whoever leads. */
static void change_wait(const struct quorum_config *wanted)
{
    enum pyr_err err = PYR_ERR_BUSY;
    for (int round = 0; round < MEMBERS_ROUNDS_MAX && err != PYR_OK; round++) {
        int lead = members_lead();
        if (lead >= 0) {
            err = member_change(members.nodes[lead].member, wanted, -1, NULL);
        }
        members_turn();
    }
    CHECK_INT(err, PYR_OK);
}

static struct member_config config_of(int number)
{
    struct member_config config;
    member_config(members.nodes[number].member, &config);
    return config;
}

/* Return what is wanted once the disk of member @number is another. */
static struct quorum_config replaced(int number)
{
    struct quorum_config wanted = members.config;
    wanted.voters[number] = members.nodes[number].self;
    return wanted;
}

/* A disk is emptied: its node learns, votes, and is as good as the one before; and all know it
 * after they fell, from a snapshot and without. */
TEST(config, takes_an_emptied_disk_back)
{
    members_begin(2, 0);
    members.fold_save_bytes = 4096;
    struct member_proposal proposal = {0};
    for (uint64_t value = 0; value < 20; value++) {
        CHECK_INT(members_append(members_lead_wait(), value, &proposal), PYR_OK);
    }
    members_stop(2, true);
    members_disk_replace(2);
    members_start(2);
    const struct quorum_config wanted = replaced(2);

    change_wait(&wanted);
    members_level_wait();

    for (int life = 0; life < 2; life++) {
        for (int number = 0; number < MEMBERS; number++) {
            struct member_config config = config_of(number);
            CHECK(!config.is_changing);
            CHECK(quorum_member_equal(&config.config.voters[2], &members.nodes[2].self));
            CHECK_INT(config.config.learner_count, 0);
            members_stop(number, life == 0);
            members_start(number);
        }
        (void)members_lead_wait();
        members_level_wait();
    }
    members_stop(0, true); /* Now the new one is needed. */
    CHECK_INT(members_append(members_lead_wait(), 99, &proposal), PYR_OK);
    members_level_wait();
    members_check();
    members_end();
}

/* Who does not come along is not made a voter (MEM-7), and the log goes on without it. */
TEST(config, makes_no_voter_of_who_is_not_there)
{
    members_begin(2, 0);
    (void)members_lead_wait();
    members_level_wait();
    members_stop(2, true);
    members_disk_replace(2);
    const struct quorum_config wanted = replaced(2);
    struct member_proposal proposal = {0};

    for (int round = 0; round < 500; round++) {
        int lead = members_lead();
        if (lead >= 0) {
            CHECK_INT(member_change(members.nodes[lead].member, &wanted, -1, NULL), PYR_ERR_BUSY);
        }
        members_turn();
    }

    int lead = members_lead_wait();
    CHECK(!config_of(lead).is_changing);
    CHECK_INT(config_of(lead).config.learner_count, 1);
    CHECK_INT(members_append(lead, 1, &proposal), PYR_OK);
    members_level_wait();
    members_start(2);
    change_wait(&wanted);
    members_end();
}

/* A configuration that is cut was never there (MBS-1): the one before is gone by again. */
TEST(config, goes_back_with_a_cut)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    members_level_wait();
    struct quorum_config wanted = members.config;
    wanted.rules.write_quorum = 3;

    for (int round = 0; round < 500 && !config_of(lead).is_changing; round++) {
        members_turn();
        CHECK_INT(member_change(members.nodes[lead].member, &wanted, -1, NULL), PYR_ERR_BUSY);
    }
    members.nodes[lead].is_cut = true; /* Before anybody was sent it. */

    CHECK(config_of(lead).is_changing);
    CHECK_INT(member_replica(members.nodes[lead].member)->set.half_count, 2);
    struct member_proposal proposal = {0};
    CHECK_INT(members_append(members_lead_wait(), 1, &proposal), PYR_OK);
    members.nodes[lead].is_cut = false;
    members_level_wait();
    CHECK(!config_of(lead).is_changing);
    CHECK_INT(config_of(lead).config.rules.write_quorum, 2);
    CHECK_INT(member_replica(members.nodes[lead].member)->set.half_count, 1);
    members_end();
}

/* Each refusal says what is wrong, and changes nothing. */
TEST(config, refuses_what_cannot_be)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    members_level_wait();
    struct member *member = members.nodes[lead].member;
    struct member *other = members.nodes[(lead + 1) % MEMBERS].member;
    struct quorum_config wanted = members.config;
    struct pyr_error error;

    CHECK_INT(member_change(member, &wanted, -1, &error), PYR_OK); /* It is that. */
    wanted.rules.write_quorum = 3;
    CHECK_INT(member_change(other, &wanted, -1, &error), PYR_ERR_NOT_LEADER);
    CHECK_INT(member_change(member, &wanted, 7, &error), PYR_ERR_CONDITION);
    CHECK_TEXT(error.message, "log 'replica-0': its configuration ends at offset 0, not at 7");
    wanted.rules.write_quorum = 4;
    CHECK_INT(member_change(member, &wanted, 0, &error), PYR_ERR_INVALID);
    CHECK_INT(config_of(lead).offset_end, 0);
    members_end();
}

/* Members go and come, the leader too, and another W: what is wanted in the end is there. */
TEST(config, changes_everything_in_turn)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    struct quorum_config one = {.rules = {1, 1, 1, false}};
    one.voters[0] = members.nodes[(lead + 1) % MEMBERS].self;
    struct quorum_config all = members.config;
    all.rules.write_quorum = 3;
    struct member_proposal proposal = {0};

    change_wait(&one);
    int last = (lead + 1) % MEMBERS;
    for (int round = 0; round < MEMBERS_ROUNDS_MAX && members_lead() != last; round++) {
        members_turn();
    }
    CHECK_INT(members_append(last, 1, &proposal), PYR_OK);
    change_wait(&all);
    CHECK_INT(members_append(members_lead_wait(), 2, &proposal), PYR_OK);
    members_level_wait();

    members_check();
    members_end();
}
