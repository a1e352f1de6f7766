/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests membership changes: partition/replica/reconfigure.c and partition/state/config_history.c.
 *
 * test/sim/cluster covers membership changes under random faults.
 */
#include "fault/replica_case.h"
#include "lib/case.h"

/* Request configuration @wanted from the current leader until it takes effect. */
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

/* Return the configuration in which replica @number has its new storage id. */
static struct quorum_config replaced(int number)
{
    struct quorum_config wanted = members.config;
    wanted.voters[number] = members.nodes[number].self;
    return wanted;
}

/* A replica with a replaced disk catches up as a learner and becomes a voter. The new configuration
 * survives crashes and clean restarts. */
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
    members_stop(0, true); /* The quorum now needs the new voter. */
    CHECK_INT(members_append(members_lead_wait(), 99, &proposal), PYR_OK);
    members_level_wait();
    members_check();
    members_end();
}

/* A learner that is down is not promoted (MEM-7), and appends continue without it. */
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

/* Truncating a configuration record restores the previous configuration (MBS-1). */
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
    members.nodes[lead].is_cut = true; /* The record has not been replicated yet. */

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

/* An invalid change returns a specific error and has no effect. */
TEST(config, refuses_what_cannot_be)
{
    members_begin(2, 0);
    int lead = members_lead_wait();
    members_level_wait();
    struct member *member = members.nodes[lead].member;
    struct member *other = members.nodes[(lead + 1) % MEMBERS].member;
    struct quorum_config wanted = members.config;
    struct pyr_error error;

    /* Already the current configuration. */
    CHECK_INT(member_change(member, &wanted, -1, &error), PYR_OK);
    wanted.rules.write_quorum = 3;
    CHECK_INT(member_change(other, &wanted, -1, &error), PYR_ERR_NOT_LEADER);
    CHECK_INT(member_change(member, &wanted, 7, &error), PYR_ERR_CONDITION);
    CHECK_TEXT(error.message, "log 'replica-0': its configuration ends at offset 0, not at 7");
    wanted.rules.write_quorum = 4;
    CHECK_INT(member_change(member, &wanted, 0, &error), PYR_ERR_INVALID);
    CHECK_INT(config_of(lead).offset_end, 0);
    members_end();
}

/* Shrinks to one voter, removing the leader, then grows back with a different write quorum. */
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
