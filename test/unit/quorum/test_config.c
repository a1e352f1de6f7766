/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of configuration validation (quorum/config.c).
 */
#include "generate.h"
#include "lib/case.h"
#include "quorum/config.h"

/* Return the validation error message for @config, or "". */
static const char *verdict(const struct quorum_config *config)
{
    static struct pyr_error error;
    error = (struct pyr_error){0};
    enum pyr_err err = quorum_config_check(config, &error);
    CHECK_INT(err, error.message[0] ? PYR_ERR_INVALID : PYR_OK);
    return error.message;
}

/* QUO-6: a node or disk that is listed twice would be counted twice. */
TEST(quorum_config_check, refuses_whoever_stands_there_twice)
{
    struct quorum_config config = draw_config("ABC", 2);
    CHECK_TEXT(verdict(&config), "");

    config = draw_config("ABA", 2);
    CHECK_TEXT(verdict(&config), "voters: node 1 is listed twice");

    config = draw_config("ABa", 2); /* The same node with another disk. */
    CHECK_TEXT(verdict(&config), "voters: node 1 is listed twice");

    config = draw_config("ABC", 2);
    config.voters[2].storage = config.voters[0].storage;
    CHECK_TEXT(verdict(&config), "voters: nodes 1 and 3 have the same storage id");

    config = draw_config("ABC", 2);
    config.learner_count = 1;
    config.learners[0] = draw_member('C');
    CHECK_TEXT(verdict(&config), "learners: nodes 3 and 3 have the same storage id");

    config.learner_count = 2;
    config.learners[0] = draw_member('D');
    config.learners[1] = draw_member('d');
    CHECK_TEXT(verdict(&config), "learners: node 4 is listed twice");
}

/* A node with a new disk catches up as a learner while its old disk is still a voter. */
TEST(quorum_config_check, lets_a_voters_node_learn_under_another_storage)
{
    struct quorum_config config = draw_config("ABC", 2);
    config.learner_count = 2;
    config.learners[0] = draw_member('c');
    config.learners[1] = draw_member('D');

    CHECK_TEXT(verdict(&config), "");
}

TEST(quorum_config_check, says_what_is_wrong_with_a_member)
{
    struct quorum_config config = draw_config("ABC", 2);
    config.voters[1].node.value = 0;
    CHECK_TEXT(verdict(&config), "voter 0: node id must be between 1 and 1023");

    config.voters[1].node.value = 1024;
    CHECK_TEXT(verdict(&config), "voter 1024: node id must be between 1 and 1023");

    config = draw_config("ABC", 2);
    config.voters[2].storage = (struct storage_id){{0}};
    CHECK_TEXT(verdict(&config), "voter 3 has no storage id");

    config = draw_config("ABC", 2);
    config.learner_count = 1;
    CHECK_TEXT(verdict(&config), "learner 0: node id must be between 1 and 1023");

    config.learner_count = QUORUM_LEARNERS_MAX + 1;
    CHECK_TEXT(verdict(&config), "10 learners: the count must be between 0 and 9");

    config.learner_count = -1;
    CHECK_TEXT(verdict(&config), "-1 learners: the count must be between 0 and 9");

    config = draw_config("", 1);
    CHECK_TEXT(verdict(&config), "0 voters: at least 1 is required");
}

TEST(quorum_member_equal, wants_node_and_storage)
{
    struct quorum_member left = draw_member('A');
    struct quorum_member other_storage = draw_member('a');
    struct quorum_member other_node = draw_member('B');
    struct quorum_member same = draw_member('A');
    other_node.storage = left.storage;

    CHECK(quorum_member_equal(&left, &same));
    CHECK(!quorum_member_equal(&left, &other_storage));
    CHECK(!quorum_member_equal(&left, &other_node));
}
