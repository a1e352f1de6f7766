/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Random walks over the model cluster, with message, disk and node faults. Covers
 * replication/consensus.c, replication/peers.c, replication/voter.c, replication/candidate.c,
 * replication/leader.c, replication/progress.c, replication/slow_disk.c, replication/follower.c and
 * replication/quorum_read.c.
 */
#include <stdio.h>

#include "lib/case.h"
#include "model.h"

enum { STEPS = 20000, SETTLE_STEPS = 60000, CHANGE_WEIGHT = 10 };

/* The parameters of a walk. */
struct walk {
    const struct quorum_rules *rules;
    int32_t learner_count;
    int32_t spare_count; /* Extra nodes. If there are any, the walk includes membership changes. */
    bool is_fault_free;
};

static void walk_seed(const struct walk *walk, uint64_t seed, struct model_counts *sum)
{
    static struct model model;
    model_init_with_learners(&model, seed, walk->rules, walk->learner_count);
    model_add_spare_nodes(&model, walk->spare_count);
    model.weights = walk->is_fault_free ? model_fault_free_weights() : model_random_weights(seed);
    model.weights.change = walk->spare_count > 0 ? CHANGE_WEIGHT : 0;
    for (int step = 0; step < STEPS && !model.violation; step++) {
        model_step(&model);
    }
    bool is_settled = model.violation || model_settle(&model, SETTLE_STEPS);
    if (model.violation || !is_settled) {
        fail_msg("N %d, W %d, seed %llu, step %llu: %s", walk->rules->voter_count,
                 walk->rules->write_quorum, (unsigned long long)seed,
                 (unsigned long long)model.counts.steps,
                 model.violation ? model.violation : "did not converge after the faults stopped");
    }
    sum->commits += model.counts.commits;
    sum->elections += model.counts.elections;
    sum->truncations += model.counts.truncations;
    sum->crashes += model.counts.crashes;
    sum->rivals += model.counts.rivals;
    sum->leases += model.counts.leases;
    sum->reads += model.counts.reads;
    sum->barriers += model.counts.barriers;
    sum->changes += model.counts.changes;
    sum->changes_ended += model.counts.changes_ended;
}

static void walk_seeds(const struct walk *walk, uint64_t seeds)
{
    struct model_counts sum = {0};
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        walk_seed(walk, case_seed(seed), &sum);
    }
    print_message(
        "# N %d, W %d: %llu commits, %llu elections, %llu truncations, %llu crashes, %llu rival "
        "leaders, %llu leases, %llu reads, %llu of them by barrier, %llu changes, %llu completed\n",
        walk->rules->voter_count, walk->rules->write_quorum, (unsigned long long)sum.commits,
        (unsigned long long)sum.elections, (unsigned long long)sum.truncations,
        (unsigned long long)sum.crashes, (unsigned long long)sum.rivals,
        (unsigned long long)sum.leases, (unsigned long long)sum.reads,
        (unsigned long long)sum.barriers, (unsigned long long)sum.changes,
        (unsigned long long)sum.changes_ended);
    CHECK_REACHED(sum.commits > seeds);
    CHECK_REACHED(sum.elections >= seeds);
    CHECK_REACHED(sum.barriers > seeds);
    CHECK_REACHED(sum.reads > sum.barriers);
    CHECK_REACHED(walk->spare_count == 0 || sum.changes_ended > seeds);
}

static const struct quorum_rules all_rules[] = {
    {.voter_count = 1, .write_quorum = 1, .read_quorum = 1},
    {.voter_count = 2, .write_quorum = 2, .read_quorum = 1},
    {.voter_count = 3, .write_quorum = 1, .read_quorum = 3},
    {.voter_count = 3, .write_quorum = 2, .read_quorum = 2},
    {.voter_count = 3, .write_quorum = 3, .read_quorum = 1},
    {.voter_count = 4, .write_quorum = 3, .read_quorum = 2},
    {.voter_count = 5, .write_quorum = 3, .read_quorum = 3},
    {.voter_count = 5, .write_quorum = 4, .read_quorum = 2},
};

static void walk_all(bool is_fault_free, uint64_t seeds)
{
    for (size_t index = 0; index < sizeof all_rules / sizeof all_rules[0]; index++) {
        walk_seeds(&(struct walk){.rules = &all_rules[index], .is_fault_free = is_fault_free},
                   case_scale(seeds));
    }
}

TEST(consensus, is_safe_without_faults)
{
    walk_all(true, 20);
}

TEST(consensus, is_safe_under_random_faults)
{
    walk_all(false, 1000);
}

SLOW_TEST(consensus, is_safe_with_learners)
{
    for (size_t index = 0; index < sizeof all_rules / sizeof all_rules[0]; index++) {
        struct walk walk = {.rules = &all_rules[index], .learner_count = 1 + (int32_t)index % 2};
        if (walk.rules->voter_count + walk.learner_count <= MODEL_NODES_MAX) {
            walk_seeds(&walk, case_scale(300));
        }
    }
}

/* Changes between arbitrary configurations of five nodes, with any W, while faults occur. */
TEST(consensus, is_safe_during_membership_changes)
{
    for (size_t index = 0; index < sizeof all_rules / sizeof all_rules[0]; index++) {
        struct walk walk = {.rules = &all_rules[index],
                            .spare_count = MODEL_NODES_MAX - all_rules[index].voter_count};
        if (walk.spare_count > 0) {
            walk_seeds(&walk, case_scale(300));
        }
    }
}
