/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of voter indexes across one or two configurations (quorum/joint.c).
 */
#include "generate.h"
#include "lib/case.h"
#include "quorum/joint.h"

/* Return the voters of @set as labels, in index order. */
static const char *labels_of(const struct quorum_set *set)
{
    static char labels[QUORUM_MEMBERS_MAX + 1];
    for (int32_t member = 0; member < set->member_count; member++) {
        labels[member] = (char)set->members[member].storage.value[0];
    }
    labels[set->member_count] = 0;
    return labels;
}

/* The leader's per-peer arrays depend on this order. */
TEST(quorum_set_init, numbers_the_old_voters_first_and_then_the_new)
{
    struct quorum_config from = make_config("BAC", 2);
    struct quorum_config to = make_config("DCbA", 3);
    struct quorum_set set;

    quorum_set_init(&set, &from, nullptr);
    CHECK_TEXT(labels_of(&set), "BAC");
    CHECK_INT(set.half_count, 1);

    quorum_set_init(&set, &from, &to);
    CHECK_TEXT(labels_of(&set), "BACDb");
    CHECK_INT(set.half_count, 2);
    CHECK_INT(set.halves[1].voter_count, 4);
    CHECK_BYTES(set.halves[1].members, ((uint8_t[]){3, 2, 4, 1}), 4);
    CHECK_INT(set.halves[1].write_quorum, 3);
}

/* QUO-8: a voter whose disk was replaced has lost its promised epoch. */
TEST(quorum_set_find, matches_voters_by_node_and_storage)
{
    struct quorum_config config = make_config("ABC", 2);
    config.learner_count = 1;
    config.learners[0] = make_member('D');
    struct quorum_set set;
    quorum_set_init(&set, &config, nullptr);

    struct replica_id voter = make_member('C');
    struct replica_id replaced = make_member('c');
    struct replica_id learner = make_member('D');
    CHECK_INT(quorum_set_find(&set, &voter), 2);
    CHECK_INT(quorum_set_find(&set, &replaced), QUORUM_NO_MEMBER);
    CHECK_INT(quorum_set_find(&set, &learner), QUORUM_NO_MEMBER);
}

/* The largest case: nine voters are replaced by nine others. */
TEST(quorum_set_init, holds_two_disjoint_full_configurations)
{
    struct quorum_config from = make_config("ABCDEFGHI", 5);
    struct quorum_config to = make_config("JKLMNOPQR", 5);
    struct quorum_set set;

    quorum_set_init(&set, &from, &to);

    CHECK_INT(set.member_count, QUORUM_MEMBERS_MAX);
    CHECK_INT(set.halves[1].members[8], 17);
}

/* QUO-4: quorum reads need R + W > N in both configurations. */
TEST(quorum_set_reads_allowed, only_if_both_configurations_allow_them)
{
    struct quorum_config good = make_config("ABC", 2);
    struct quorum_config lossy = make_config("ABC", 1);
    lossy.rules.read_quorum = 1;
    lossy.rules.unclean_election = true;
    struct quorum_set set;

    quorum_set_init(&set, &good, nullptr);
    CHECK(quorum_set_reads_allowed(&set));
    quorum_set_init(&set, &lossy, nullptr);
    CHECK(!quorum_set_reads_allowed(&set));
    quorum_set_init(&set, &good, &lossy);
    CHECK(!quorum_set_reads_allowed(&set));
    quorum_set_init(&set, &lossy, &good);
    CHECK(!quorum_set_reads_allowed(&set));
}

static void init_unchecked(void *ctx)
{
    struct quorum_config config = make_config("AAB", 2);
    quorum_set_init(ctx, &config, nullptr);
}

TEST(quorum_set_init, aborts_on_an_invalid_configuration)
{
    struct quorum_set set;

    EXPECT_ABORT(init_unchecked, &set);
}

/* Return the fewest survivors that a write quorum of @rules can have, if @lost voters are gone. */
static int32_t fewest_copies(const struct quorum_rules *rules, uint32_t lost)
{
    int32_t fewest = rules->voter_count;

    for (uint32_t holders = 0; holders < 1U << rules->voter_count; holders++) {
        if (__builtin_popcount(holders) == rules->write_quorum) {
            fewest = MIN(fewest, __builtin_popcount(holders & ~lost));
        }
    }
    return fewest;
}

static void check_exclusion(const struct quorum_config *config, uint32_t lost)
{
    struct quorum_set set;
    quorum_set_init(&set, config, nullptr);
    enum quorum_disk_loss outcome = quorum_set_judge_loss(&set, lost);
    int32_t copies = fewest_copies(&config->rules, lost);
    int32_t survivors = config->rules.voter_count - __builtin_popcount(lost);

    CHECK_INT(outcome == QUORUM_DISK_LOSS_MAY_LOSE_RECORDS, copies == 0);
    if (copies == 0) {
        return;
    }
    CHECK_INT(quorum_set_exclude_voters(&set, lost), outcome == QUORUM_DISK_LOSS_BLOCKS_WRITES);
    const struct quorum_half *half = &set.halves[0];
    CHECK(half->prevote <= survivors);
    CHECK_INT(half->commit, MIN(config->rules.write_quorum, survivors));
    CHECK(half->election + copies > survivors);
    CHECK(half->read_quorum + copies > survivors);
}

static void check_every_exclusion(int32_t voters, int32_t write)
{
    const struct quorum_config config = make_config_from_mask((1U << voters) - 1, write);

    for (uint32_t lost = 0; lost < 1U << voters; lost++) {
        check_exclusion(&config, lost);
    }
}

/* QUO-16 */
TEST(quorum_set_exclude_voters, keeps_every_record_that_a_survivor_must_have)
{
    for (int32_t voters = 1; voters <= 5; voters++) {
        for (int32_t write = 1; write <= voters; write++) {
            check_every_exclusion(voters, write);
        }
    }
}

TEST(quorum_set_judge_loss, returns_the_worse_outcome_of_a_joint_configuration)
{
    const struct quorum_set set = make_quorum_set("AB", 2, "ACD", 2);

    CHECK_INT(quorum_set_judge_loss(&set, 0x4), QUORUM_DISK_LOSS_TOLERATED);
    CHECK_INT(quorum_set_judge_loss(&set, 0x2), QUORUM_DISK_LOSS_BLOCKS_WRITES);
    CHECK_INT(quorum_set_judge_loss(&set, 0xe), QUORUM_DISK_LOSS_MAY_LOSE_RECORDS);
}
