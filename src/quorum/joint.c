/* SPDX-License-Identifier: Apache-2.0 */
#include "quorum/joint.h"

#include "base/mutant.h"

static_assert(QUORUM_MEMBERS_MAX <= UINT8_MAX, "a voter index must fit in a byte");

static int32_t find_or_add_voter(struct quorum_set *set, const struct replica_id *member)
{
    int32_t number = quorum_set_find(set, member);
    if (number != QUORUM_NO_MEMBER) {
        return number;
    }
    ASSERT(set->member_count < QUORUM_MEMBERS_MAX);
    number = set->member_count;
    set->members[number] = *member;
    set->member_count++;
    ASSERT(quorum_set_find(set, member) == number); /* QUO-8 */
    return number;
}

/* Return a configuration with the quorum sizes for @rules. The caller fills in the voters. */
static struct quorum_half half_of(const struct quorum_rules *rules)
{
    ASSERT(quorum_rules_check(rules, nullptr) == PYR_OK);

    return (struct quorum_half){
        .voter_count = rules->voter_count,
        .write_quorum = rules->write_quorum,
        .commit = MUTANT(commit_by_write_quorum) ? rules->write_quorum : quorum_lease(rules),
        .read_quorum = rules->read_quorum,
        .election = quorum_election(rules),
        .prevote = quorum_prevote(rules),
        .lease = quorum_lease(rules),
        .check_quorum = quorum_voters_to_keep_leading(rules),
        .reads_allowed = quorum_reads_allowed(rules),
    };
}

static void add_half(struct quorum_set *set, const struct quorum_config *config)
{
    ASSERT(set->half_count < QUORUM_CONFIGURATIONS_MAX);
    ASSERT(quorum_config_check(config, nullptr) == PYR_OK); /* QUO-6 */

    const struct quorum_rules *rules = &config->rules;
    struct quorum_half half = half_of(rules);
    for (int32_t index = 0; index < rules->voter_count; index++) {
        half.members[index] = (uint8_t)find_or_add_voter(set, &config->voters[index]);
        ASSERT(half.members[index] < set->member_count);
    }
    if (MUTANT(learner_counts) && config->learner_count > 0) {
        half.members[half.voter_count++] = (uint8_t)find_or_add_voter(set, &config->learners[0]);
        /* This block is a deliberate bug for mutation testing. Adjust the quorum sizes too, so that
         * tests must catch it by its effects rather than by an assertion. */
        half.lease++;
        half.check_quorum++;
    }
    set->halves[set->half_count] = half;
    set->half_count++;
}

void quorum_set_init(struct quorum_set *set,
                     const struct quorum_config *config,
                     const struct quorum_config *next)
{
    *set = (struct quorum_set){0};
    add_half(set, config);
    if (next) {
        add_half(set, next);
    }
    if (MUTANT(joint_needs_one_quorum)) {
        set->half_count = 1;
        return;
    }
    ASSERT(set->half_count == (next ? 2 : 1)); /* QUO-7 */
    ASSERT(set->member_count >= config->rules.voter_count);
}

/* Copy the voters of @half that are not in the bit mask @lost to @ret_left, and return their
 * number. */
static int32_t list_survivors(const struct quorum_half *half, uint32_t lost, uint8_t *ret_left)
{
    int32_t count = 0;

    for (int32_t voter = 0; voter < half->voter_count; voter++) {
        if ((lost >> half->members[voter] & 1) == 0) {
            ret_left[count++] = half->members[voter];
        }
    }
    return count;
}

static enum quorum_disk_loss half_judge_loss(const struct quorum_half *half, uint32_t lost)
{
    uint8_t left[QUORUM_VOTERS_MAX];
    const struct quorum_rules rules = {.voter_count = half->voter_count,
                                       .write_quorum = half->write_quorum,
                                       .read_quorum = half->read_quorum};

    return quorum_judge_disk_loss(&rules, half->voter_count - list_survivors(half, lost, left));
}

enum quorum_disk_loss quorum_set_judge_loss(const struct quorum_set *set, uint32_t lost)
{
    ASSERT(set->half_count >= 1);

    return MAX(half_judge_loss(&set->halves[0], lost),
               half_judge_loss(&set->halves[set->half_count - 1], lost));
}

/* Remove the voters in the bit mask @excluded from @half, the old or new configuration in joint
 * consensus. Returns false if @half was left unchanged. */
static bool half_exclude_voters(struct quorum_half *half, uint32_t excluded)
{
    uint8_t left[QUORUM_VOTERS_MAX] = {0};
    int32_t count = list_survivors(half, excluded, left);
    ASSERT(half->prevote >= half->write_quorum);

    if (count == 0 || (count >= half->prevote && !MUTANT(force_shrinks_quorum))) { /* max(E, W) */
        return false;
    }
    int32_t write = MIN(half->write_quorum, count);
    struct quorum_half reduced = half_of(&(struct quorum_rules){.voter_count = count,
                                                                .write_quorum = write,
                                                                .read_quorum = count - write + 1});
    bool has_all_records = half_judge_loss(half, excluded) != QUORUM_DISK_LOSS_MAY_LOSE_RECORDS;
    if (has_all_records && !MUTANT(survivors_elect_any_log)) { /* QUO-16 */
        /* The older records need not be on all survivors, so elections and reads ask as many
         * voters as before. */
        reduced.election = MIN(half->election, count);
        reduced.read_quorum = MIN(half->election, count);
    }
    memcpy(reduced.members, left, sizeof left);
    *half = reduced;
    return true;
}

bool quorum_set_exclude_voters(struct quorum_set *set, uint32_t excluded)
{
    bool is_needed = false;
    ASSERT(set->half_count >= 1);
    ASSERT(set->member_count <= 32);

    for (int32_t index = 0; index < set->half_count; index++) {
        is_needed |= half_exclude_voters(&set->halves[index], excluded);
    }
    return is_needed;
}

bool quorum_set_reads_allowed(const struct quorum_set *set)
{
    bool is_allowed = true;
    for (int32_t index = 0; index < set->half_count; index++) {
        is_allowed = is_allowed && set->halves[index].reads_allowed;
    }
    return is_allowed;
}
