/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of log ordering and of the target of quorum reads (quorum/log_position.c).
 */
#include "base/limits.h"
#include "generate.h"
#include "lib/case.h"
#include "quorum/commit.h"
#include "quorum/epoch.h"
#include "quorum/log_position.h"

enum { CASES_PER_SET = 500, EPOCHS = 3, ENDS = 5, ANSWERS_IN = 4, LABELS = 5 };

/* A longer log of an older epoch is behind. */
TEST(quorum_position_compare, goes_by_epoch_then_by_end)
{
    static const struct {
        struct quorum_position left, right;
        int expected;
    } cases[] = {
        {{1025, 10}, {3073, 6}, -1}, {{3073, 6}, {1025, 10}, 1}, {{1025, 10}, {1025, 9}, 1},
        {{1025, 9}, {1025, 10}, -1}, {{1025, 9}, {1025, 9}, 0},  {{EPOCH_NONE, 0}, {1025, 0}, -1},
        {{-1, 0}, {1025, 1}, -1},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        CHECK_INT(quorum_position_compare(cases[index].left, cases[index].right),
                  cases[index].expected);
        CHECK_INT(quorum_candidate_is_level(cases[index].left, cases[index].right),
                  cases[index].expected >= 0);
    }
}

TEST(quorum_read_target, is_the_furthest_of_enough_answers)
{
    struct quorum_config config = draw_config("ABC", 2);
    struct quorum_set set;
    quorum_set_init(&set, &config, NULL);
    struct quorum_position answers[] = {{1025, 10},
                                        {0, QUORUM_END_UNKNOWN},
                                        {0, QUORUM_END_UNKNOWN}};
    struct quorum_position target = {7, 7};

    CHECK(!quorum_read_target(&set, answers, &target));
    CHECK_INT(target.end, 7);

    answers[2] = (struct quorum_position){3073, 6};
    CHECK(quorum_read_target(&set, answers, &target));
    CHECK_INT(target.epoch, 3073);
    CHECK_INT(target.end, 6);

    /* An empty log is a valid response. */
    answers[0] = answers[2] = (struct quorum_position){-1, 0};
    CHECK(quorum_read_target(&set, answers, &target));
    CHECK_INT(target.end, 0);
}

/* Return whether @target is the highest of the voters' responses in @by_label. */
static bool is_target(const struct slow *slow,
                      const struct quorum_position *by_label,
                      const struct quorum_position *target)
{
    uint32_t voters = slow->voters[0] | (slow->half_count == 2 ? slow->voters[1] : 0);
    bool is_there = false;
    for (int32_t label = 0; label < slow->label_count; label++) {
        const struct quorum_position *answer = &by_label[label];
        if (!(voters >> label & 1) || answer->end == QUORUM_END_UNKNOWN) {
            continue;
        }
        bool is_same_epoch = answer->epoch == target->epoch;
        if (answer->epoch > target->epoch || (is_same_epoch && answer->end > target->end)) {
            return false;
        }
        is_there = is_there || (is_same_epoch && answer->end == target->end);
    }
    return is_there;
}

/* Fill @by_label with random responses. Returns a bitmask of the voters that responded. */
static uint32_t answers_draw(struct prng *prng,
                             const struct slow *slow,
                             struct quorum_position *by_label)
{
    uint32_t answered = 0;
    for (int32_t label = 0; label < slow->label_count; label++) {
        bool is_there = prng_chance(prng, ANSWERS_IN - 1, ANSWERS_IN);
        by_label[label].epoch = (int32_t)prng_below(prng, EPOCHS);
        by_label[label].end = is_there ? (int64_t)prng_below(prng, ENDS) : QUORUM_END_UNKNOWN;
        answered |= (uint32_t)is_there << label;
    }
    return answered;
}

/* Generate random configurations that allow quorum reads. */
static void draw_readable(struct prng *prng, struct slow *slow, struct quorum_set *set)
{
    do {
        slow_draw(prng, LABELS, slow, set);
    } while (!quorum_set_reads_allowed(set));
}

/* QUO-4, QUO-13: whenever there is a target, the voters that have not responded contain no write
 * quorum. */
TEST(quorum_read_target, is_the_furthest_when_each_write_quorum_was_asked)
{
    static struct slow slow;
    struct prng prng = prng_of(draw_seed("quorum_read_target"), 3);
    struct quorum_set set;
    uint64_t count = case_scale(200000);

    for (uint64_t round = 0; round < count; round++) {
        if (round % CASES_PER_SET == 0) {
            draw_readable(&prng, &slow, &set);
        }
        struct quorum_position by_label[DRAW_LABELS_MAX];
        struct quorum_position answers[QUORUM_MEMBERS_MAX] = {{0}};
        uint32_t answered = answers_draw(&prng, &slow, by_label);
        for (int32_t member = 0; member < set.member_count; member++) {
            answers[member] = by_label[set.members[member].node.value - 1];
        }
        bool is_enough = true;
        bool is_all_met = true;
        for (int32_t half = 0; half < slow.half_count; half++) {
            int32_t voters = __builtin_popcount(answered & slow.voters[half]);
            is_enough = is_enough && voters >= slow.configs[half].rules.read_quorum;
            is_all_met = is_all_met && !slow.is_write[half][slow.voters[half] & ~answered];
        }

        struct quorum_position target = {0};
        CHECK_INT(quorum_read_target(&set, answers, &target), is_enough);
        CHECK(!is_enough || is_target(&slow, by_label, &target));
        CHECK(!is_enough || is_all_met);
    }
}

TEST(quorum_position_put_text, shows_epoch_and_offset)
{
    char data[40];
    struct text text = text_of(data, sizeof data);

    quorum_position_put_text(&text, (struct quorum_position){7171, 4500000000});
    CHECK_TEXT(data, "7.3:4500000000");
}
