/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of configuration validation (quorum/config.c).
 */
#include "generate.h"
#include "lib/case.h"
#include "quorum/config.h"

/* Return the validation error message for @config, or "". */
static const char *error_of(const struct quorum_config *config)
{
    static struct pyr_error error;
    error = (struct pyr_error){0};
    enum pyr_err err = quorum_config_check(config, &error);
    CHECK_INT(err, error.message[0] ? PYR_ERR_INVALID : PYR_OK);
    return error.message;
}

/* QUO-6: a node or disk that is listed twice would be counted twice. */
TEST(quorum_config_check, rejects_duplicates)
{
    struct quorum_config config = make_config("ABC", 2);
    CHECK_TEXT(error_of(&config), "");

    config = make_config("ABA", 2);
    CHECK_TEXT(error_of(&config), "voters: node 1 is listed twice");

    config = make_config("ABa", 2); /* The same node with another disk. */
    CHECK_TEXT(error_of(&config), "voters: node 1 is listed twice");

    config = make_config("ABC", 2);
    config.voters[2].storage = config.voters[0].storage;
    CHECK_TEXT(error_of(&config), "voters: nodes 1 and 3 have the same data directory id");

    config = make_config("ABC", 2);
    config.learner_count = 1;
    config.learners[0] = make_member('C');
    CHECK_TEXT(error_of(&config), "learners: nodes 3 and 3 have the same data directory id");

    config.learner_count = 2;
    config.learners[0] = make_member('D');
    config.learners[1] = make_member('d');
    CHECK_TEXT(error_of(&config), "learners: node 4 is listed twice");
}

/* A node with a new disk catches up as a learner while its old disk is still a voter. */
TEST(quorum_config_check, allows_a_learner_on_a_voters_node)
{
    struct quorum_config config = make_config("ABC", 2);
    config.learner_count = 2;
    config.learners[0] = make_member('c');
    config.learners[1] = make_member('D');

    CHECK_TEXT(error_of(&config), "");
}

TEST(quorum_config_check, reports_invalid_members)
{
    struct quorum_config config = make_config("ABC", 2);
    config.voters[1].node.value = 0;
    CHECK_TEXT(error_of(&config), "voter 0: node id must be between 1 and 255");

    config.voters[1].node.value = 256;
    CHECK_TEXT(error_of(&config), "voter 256: node id must be between 1 and 255");

    config = make_config("ABC", 2);
    config.voters[2].storage = (struct storage_id){{0}};
    CHECK_TEXT(error_of(&config), "voter 3 has no storage id");

    config = make_config("ABC", 2);
    config.learner_count = 1;
    CHECK_TEXT(error_of(&config), "learner 0: node id must be between 1 and 255");

    config.learner_count = QUORUM_LEARNERS_MAX + 1;
    CHECK_TEXT(error_of(&config), "10 learners: the count must be between 0 and 9");

    config.learner_count = -1;
    CHECK_TEXT(error_of(&config), "-1 learners: the count must be between 0 and 9");

    config = make_config("", 1);
    CHECK_TEXT(error_of(&config), "0 voters: at least 1 is required");
}

TEST(replica_id_equal, compares_node_and_storage)
{
    struct replica_id left = make_member('A');
    struct replica_id other_storage = make_member('a');
    struct replica_id other_node = make_member('B');
    struct replica_id same = make_member('A');
    other_node.storage = left.storage;

    CHECK(replica_id_equal(&left, &same));
    CHECK(!replica_id_equal(&left, &other_storage));
    CHECK(!replica_id_equal(&left, &other_node));
}
