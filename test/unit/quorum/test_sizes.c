/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of quorum settings (quorum/sizes.c): validation and derived sizes.
 */
#include <stdio.h>

#include "generate.h"
#include "lib/case.h"
#include "quorum/sizes.h"

TEST(quorum_rules_check, reports_invalid_settings)
{
    static const struct {
        struct quorum_rules rules;
        const char *message; /* NULL if the settings are valid. */
    } cases[] = {
        {{0, 1, 1, false}, "0 voters: at least 1 is required"},
        {{-1, 1, 1, false}, "-1 voters: at least 1 is required"},
        {{10, 5, 6, false}, "10 voters: at most 9 are supported"},
        {{3, 0, 3, false}, "write_quorum 0 must be at least 1"},
        {{3, 4, 1, false}, "write_quorum 4 must not exceed the number of voters, 3"},
        {{3, 2, 0, false}, "read_quorum 0 must be at least 1"},
        {{3, 2, 4, true}, "read_quorum 4 must not exceed the number of voters, 3"},
        {{3, INT32_MAX, INT32_MAX, true},
         "write_quorum 2147483647 must not exceed the number of voters, 3"},
        {{3, 1, 1, false}, nullptr},
        {{4, 2, 2, false}, nullptr},
        {{3, 1, 1, true}, nullptr},
        {{1, 1, 1, false}, nullptr},
        {{3, 2, 2, false}, nullptr},
        {{3, 1, 3, false}, nullptr},
        {{3, 3, 1, false}, nullptr},
        {{9, 5, 5, false}, nullptr},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct pyr_error error = {0};
        enum pyr_err err = quorum_rules_check(&cases[index].rules, &error);
        CHECK_INT(err, cases[index].message ? PYR_ERR_INVALID : PYR_OK);
        CHECK_TEXT(error.message, cases[index].message ? cases[index].message : "");
    }
}

/* The table in docs/internals/quorum.md. */
TEST(quorum_rules, match_the_documented_table)
{
    static const struct {
        struct quorum_rules rules;
        int32_t election;
        int32_t prevote;
        int32_t lease;
        int32_t check_quorum;
        bool may_lose;
        bool reads_allowed;
    } cases[] = {
        /* Columns: {N, W, R, unclean}, E, pre-vote, lease, check-quorum, may lose, reads
         * allowed. */
        {{1, 1, 1, false}, 1, 1, 1, 1, false, true},
        {{2, 1, 2, false}, 2, 2, 1, 1, false, true},
        {{2, 2, 1, false}, 1, 2, 2, 2, false, true},
        {{3, 2, 2, false}, 2, 2, 2, 2, false, true},
        {{3, 1, 3, false}, 3, 3, 1, 1, false, true},
        {{3, 3, 1, false}, 1, 3, 3, 3, false, true},
        {{4, 3, 2, false}, 2, 3, 3, 3, false, true},
        {{5, 3, 3, false}, 3, 3, 3, 3, false, true},
        {{5, 4, 2, false}, 2, 4, 4, 4, false, true},
        {{5, 2, 4, false}, 4, 4, 2, 2, false, true},
        /* W + R <= N alone costs only the quorum reads. */
        {{3, 1, 1, false}, 3, 3, 1, 1, false, false},
        {{5, 2, 1, false}, 4, 4, 2, 2, false, false},
        /* Unclean: E is at most a majority, and with W = 1 check-quorum needs a majority. */
        {{3, 1, 1, true}, 2, 2, 2, 2, true, false},
        {{4, 1, 1, true}, 3, 3, 2, 3, true, false},
        {{5, 2, 1, true}, 3, 3, 3, 3, true, false},
        {{6, 2, 1, true}, 4, 4, 3, 3, true, false},
        /* Unclean elections are allowed, but E is already N - W + 1. */
        {{5, 3, 1, true}, 3, 3, 3, 3, false, false},
        /* The setting has no effect, because W + R > N. */
        {{3, 1, 3, true}, 3, 3, 1, 1, false, true},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        const struct quorum_rules *rules = &cases[index].rules;
        CHECK_INT(quorum_election(rules), cases[index].election);
        CHECK_INT(quorum_prevote(rules), cases[index].prevote);
        CHECK_INT(quorum_lease(rules), cases[index].lease);
        CHECK_INT(quorum_voters_to_keep_leading(rules), cases[index].check_quorum);
        CHECK_INT(quorum_may_lose(rules), cases[index].may_lose);
        CHECK_INT(quorum_reads_allowed(rules), cases[index].reads_allowed);
    }
}

/* Return the size of the smallest voter set that is marked in @is_quorum. */
static int32_t fewest(const struct reference *reference, const bool *is_quorum)
{
    int32_t least = QUORUM_VOTERS_MAX + 1;
    for (uint32_t mask = 1; mask <= reference->voters[0]; mask++) {
        int32_t count = __builtin_popcount(mask);
        least = is_quorum[mask] && count < least ? count : least;
    }
    return least;
}

/* Compare the sizes derived from @rules with the brute-force reference. */
static void check_numbers(const struct quorum_rules *rules)
{
    static struct reference reference;
    struct quorum_config config = make_config_from_mask((UINT32_C(1) << rules->voter_count) - 1, 1);
    config.rules = *rules;
    reference =
        (struct reference){.half_count = 1, .label_count = rules->voter_count, .configs = {config}};
    reference_fill(&reference);

    CHECK_INT(quorum_election(rules), fewest(&reference, reference.is_election[0]));
    CHECK_INT(quorum_lease(rules), fewest(&reference, reference.is_lease[0]));
    CHECK_INT(quorum_voters_to_keep_leading(rules),
              fewest(&reference, reference.is_check_quorum[0]));
    CHECK(quorum_prevote(rules) >= rules->write_quorum);
    CHECK(quorum_prevote(rules) >= quorum_election(rules));
}

/* QUO-3, QUO-5: for all N, W and R, each size is the smallest that gives the required
 * intersections. */
TEST(quorum_rules, match_brute_force_search)
{
    enum { MOST = QUORUM_VOTERS_MAX, CHOICES = MOST * MOST * MOST * 2 };

    for (int32_t choice = 0; choice < CHOICES; choice++) {
        struct quorum_rules rules = make_rules(choice / 2 % MOST + 1, choice / 2 / MOST % MOST + 1,
                                               choice / 2 / MOST / MOST + 1);
        rules.unclean_election = choice % 2;
        int32_t voters = rules.voter_count;
        bool is_valid = rules.write_quorum <= voters && rules.read_quorum <= voters;
        CHECK_INT(quorum_rules_check(&rules, nullptr) == PYR_OK, is_valid);
        if (is_valid) {
            check_numbers(&rules);
        }
    }
}

static void ask_with_no_voters(void *ctx)
{
    struct quorum_rules rules = make_rules(0, 0, 0);
    *(int32_t *)ctx = quorum_election(&rules);
}

TEST(quorum_rules, abort_if_invalid)
{
    int32_t election = 0;

    EXPECT_ABORT(ask_with_no_voters, &election);
}

static void expect_row(const char *page, int32_t voters, int32_t write)
{
    static const char *const words[] = {[QUORUM_DISK_LOSS_TOLERATED] = "online",
                                        [QUORUM_DISK_LOSS_BLOCKS_WRITES] = "read-only",
                                        [QUORUM_DISK_LOSS_MAY_LOSE_RECORDS] = "**loss**"};
    const struct quorum_rules rules = make_rules(voters, write, 1);
    char row[128];
    struct strbuf text = strbuf_of(row, sizeof row);
    strbuf_format(&text, "\n| %d | %d |", voters, write);
    for (int32_t lost = 1; lost <= voters; lost++) {
        strbuf_format(&text, " %s |", words[quorum_judge_disk_loss(&rules, lost)]);
    }
    if (!strstr(page, row)) {
        fail_msg("the page lacks the row%s", row);
    }
}

TEST(quorum_judge_disk_loss, matches_the_table_in_the_recovery_reference)
{
    static char page[65536];
    FILE *file = fopen(RECOVERY_PAGE, "r");
    CHECK(file && fread(page, 1, sizeof page - 1, file) > 0);
    (void)fclose(file);

    for (int32_t voters = 1; voters <= 5; voters++) {
        for (int32_t write = 1; write <= voters; write++) {
            expect_row(page, voters, write);
        }
    }
}
