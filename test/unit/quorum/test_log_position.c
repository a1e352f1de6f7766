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

enum { CASES_PER_SET = 500, EPOCHS = 3, ENDS = 5, RESPONSES_IN = 4, LABELS = 5 };

/* A longer log of an older epoch is behind. */
TEST(quorum_position_compare, orders_by_epoch_then_offset)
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
        CHECK_INT(quorum_candidate_is_up_to_date(cases[index].left, cases[index].right),
                  cases[index].expected >= 0);
    }
}

TEST(quorum_read_target, is_the_highest_of_r_responses)
{
    struct quorum_config config = make_config("ABC", 2);
    struct quorum_set set;
    quorum_set_init(&set, &config, nullptr);
    struct quorum_position responses[] = {{1025, 10},
                                          {0, QUORUM_END_UNKNOWN},
                                          {0, QUORUM_END_UNKNOWN}};
    struct quorum_position target = {7, 7};

    CHECK(!quorum_read_target(&set, responses, &target));
    CHECK_INT(target.end, 7);

    responses[2] = (struct quorum_position){3073, 6};
    CHECK(quorum_read_target(&set, responses, &target));
    CHECK_INT(target.epoch, 3073);
    CHECK_INT(target.end, 6);

    /* An empty log is a valid response. */
    responses[0] = responses[2] = (struct quorum_position){-1, 0};
    CHECK(quorum_read_target(&set, responses, &target));
    CHECK_INT(target.end, 0);
}

/* Return whether @target is the highest of the voters' responses in @by_label. */
static bool is_target(const struct reference *reference,
                      const struct quorum_position *by_label,
                      const struct quorum_position *target)
{
    uint32_t voters =
        reference->voters[0] | (reference->half_count == 2 ? reference->voters[1] : 0);
    bool is_present = false;
    for (int32_t label = 0; label < reference->label_count; label++) {
        const struct quorum_position *response = &by_label[label];
        if (!(voters >> label & 1) || response->end == QUORUM_END_UNKNOWN) {
            continue;
        }
        bool is_same_epoch = response->epoch == target->epoch;
        if (response->epoch > target->epoch || (is_same_epoch && response->end > target->end)) {
            return false;
        }
        is_present = is_present || (is_same_epoch && response->end == target->end);
    }
    return is_present;
}

/* Fill @by_label with random responses. Returns a bitmask of the voters that responded. */
static uint32_t random_responses(struct prng *prng,
                                 const struct reference *reference,
                                 struct quorum_position *by_label)
{
    uint32_t responded = 0;
    for (int32_t label = 0; label < reference->label_count; label++) {
        bool is_present = prng_chance(prng, RESPONSES_IN - 1, RESPONSES_IN);
        by_label[label].epoch = (int32_t)prng_below(prng, EPOCHS);
        by_label[label].end = is_present ? (int64_t)prng_below(prng, ENDS) : QUORUM_END_UNKNOWN;
        responded |= (uint32_t)is_present << label;
    }
    return responded;
}

/* Generate random configurations that allow quorum reads. */
static void generate_readable(struct prng *prng,
                              struct reference *reference,
                              struct quorum_set *set)
{
    do {
        reference_generate(prng, LABELS, reference, set);
    } while (!quorum_set_reads_allowed(set));
}

/* QUO-4, QUO-13: whenever there is a target, the voters that have not responded contain no write
 * quorum. */
TEST(quorum_read_target, covers_every_write_quorum)
{
    static struct reference reference;
    struct prng prng = prng_of(case_seed(1), 3);
    struct quorum_set set;
    uint64_t count = case_scale(200000);

    for (uint64_t round = 0; round < count; round++) {
        if (round % CASES_PER_SET == 0) {
            generate_readable(&prng, &reference, &set);
        }
        struct quorum_position by_label[VOTER_LABELS_MAX];
        struct quorum_position responses[QUORUM_MEMBERS_MAX] = {{0}};
        uint32_t responded = random_responses(&prng, &reference, by_label);
        for (int32_t member = 0; member < set.member_count; member++) {
            responses[member] = by_label[set.members[member].node.value - 1];
        }
        bool is_enough = true;
        bool is_all_met = true;
        for (int32_t half = 0; half < reference.half_count; half++) {
            int32_t voters = __builtin_popcount(responded & reference.voters[half]);
            is_enough = is_enough && voters >= reference.configs[half].rules.read_quorum;
            is_all_met =
                is_all_met && !reference.is_write[half][reference.voters[half] & ~responded];
        }

        struct quorum_position target = {0};
        CHECK_INT(quorum_read_target(&set, responses, &target), is_enough);
        CHECK(!is_enough || is_target(&reference, by_label, &target));
        CHECK(!is_enough || is_all_met);
    }
}

TEST(quorum_position_put_text, shows_epoch_and_offset)
{
    char data[40];
    struct strbuf text = strbuf_of(data, sizeof data);

    quorum_position_put_text(&text, (struct quorum_position){1795, 4500000000});
    CHECK_TEXT(data, "7.3:4500000000");
}
