/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replica placement (metadata/placement.c): racks, balance and the number of copysets.
 */
#include <stdio.h>

#include "lib/io_case.h"
#include "metadata/placement.h"

/* -- Fixture -- */

enum { PLAN_NODES = 128 };

/* A placement under test. Node ids start at 1. */
struct plan {
    struct io *io;
    struct placement *placement;
    struct prng prng;
    int32_t replicas;
    int32_t hosted[PLAN_NODES];
    int32_t led[PLAN_NODES];
};

static void make_plan(struct plan *plan, int32_t nodes, int32_t racks, int32_t replicas)
{
    CHECK(nodes < PLAN_NODES);
    *plan = (struct plan){.prng = prng_of(case_seed(3), 0), .replicas = replicas};
    plan->io = case_io();
    CHECK_INT(placement_create(plan->io, replicas, 0, &plan->placement, nullptr), PYR_OK);
    for (int32_t id = 1; id <= nodes; id++) {
        char rack[16] = "";
        if (racks > 0) {
            (void)snprintf(rack, sizeof rack, "rack%d", (int)(id % racks));
        }
        placement_add_node(plan->placement, (struct node_id){id}, rack, (struct cluster_load){0});
    }
}

static void free_plan(struct plan *plan)
{
    placement_destroy(plan->placement);
    io_destroy(plan->io);
}

/* Check that the @count @nodes are distinct, with at most @rack_most in any rack (PLC-1). */
static void check_copyset(const struct node_id *nodes,
                          int32_t count,
                          int32_t racks,
                          int32_t rack_most)
{
    for (int32_t index = 0; index < count; index++) {
        int32_t in_rack = 1;
        for (int32_t other = 0; other < index; other++) {
            CHECK(!node_id_equal(nodes[index], nodes[other]));
            in_rack += racks > 0 && nodes[index].value % racks == nodes[other].value % racks;
        }
        CHECK(racks == 0 || in_rack <= rack_most);
    }
}

/* Place @count partitions, and check each of them. */
static void place(struct plan *plan, int32_t count, int32_t racks, int32_t rack_most)
{
    for (int32_t partition = 0; partition < count; partition++) {
        struct node_id nodes[REPLICATION_FACTOR_MAX];
        CHECK_INT(placement_choose(plan->placement, &plan->prng, nodes, nullptr), PYR_OK);
        check_copyset(nodes, plan->replicas, racks, rack_most);
        for (int32_t index = 0; index < plan->replicas; index++) {
            plan->hosted[nodes[index].value]++;
        }
        plan->led[nodes[0].value]++;
    }
}

/* Return by how much the highest and the lowest count of nodes 1 to @nodes differ. */
static int32_t spread_of(const int32_t *counts, int32_t nodes)
{
    int32_t least = INT32_MAX;
    int32_t most = 0;
    for (int32_t id = 1; id <= nodes; id++) {
        least = counts[id] < least ? counts[id] : least;
        most = counts[id] > most ? counts[id] : most;
    }
    return most - least;
}

static void check_even(const int32_t *counts, int32_t nodes, int32_t slack)
{
    CHECK(spread_of(counts, nodes) <= slack);
}

/* -- Cases -- */

/* PLC-1: with enough racks, a rack failure loses only one replica. */
TEST(placement, spreads_replicas_over_racks)
{
    struct plan plan;
    make_plan(&plan, 12, 4, 3);
    place(&plan, 200, 4, 1);
    check_even(plan.hosted, 12, 2);
    check_even(plan.led, 12, 2);
    free_plan(&plan);

    make_plan(&plan, 9, 2, 3); /* Three replicas in two racks: at most two in one. */
    place(&plan, 200, 2, 2);
    free_plan(&plan);
}

TEST(placement, balances_replicas_and_leaders)
{
    static const int32_t nodes[] = {1, 2, 3, 4, 5, 7, 20};
    for (size_t index = 0; index < sizeof nodes / sizeof nodes[0]; index++) {
        for (int32_t replicas = 1; replicas <= 3 && replicas <= nodes[index]; replicas++) {
            struct plan plan;
            make_plan(&plan, nodes[index], 0, replicas);
            place(&plan, 500, 0, 0);
            /* A node is preferred for its lack of replicas only when it is three behind. */
            check_even(plan.hosted, nodes[index], 3);
            check_even(plan.led, nodes[index], 2);
            free_plan(&plan);
        }
    }
}

TEST(placement, spreads_a_topic_although_one_node_leads_nothing)
{
    struct plan plan;

    make_plan(&plan, 0, 0, 3);
    for (int32_t id = 1; id <= 3; id++) {
        const struct cluster_load load = {.replicas = 20, .preferred = id == 1 ? 0 : 10};
        placement_add_node(plan.placement, (struct node_id){id}, "", load);
    }
    place(&plan, 7, 0, 0);
    CHECK(plan.led[1] == 3 && plan.led[2] == 2 && plan.led[3] == 2);
    free_plan(&plan);
}

/* A topic with a few partitions for each node is the common case, and every one of them counts.
 * The search for an even placement is random, and fails for about one plan in ten thousand. */
TEST(placement, spreads_a_small_topic_exactly)
{
    static const int32_t shapes[][3] = {{4, 2, 2}, {6, 3, 3}, {3, 3, 3}, {4, 4, 2}};
    int uneven_plans = 0;

    for (uint64_t round = 0; round < 20 * COUNT_OF(shapes); round++) {
        const int32_t *shape = shapes[round % COUNT_OF(shapes)]; /* Nodes, racks and replicas. */
        struct plan plan;
        make_plan(&plan, shape[0], shape[1], shape[2]);
        plan.prng = prng_of(case_seed(3), round);
        bool is_even = true;
        for (int topic = 0; topic < 2; topic++) {
            placement_find_even_start(plan.placement, &plan.prng, 3 * shape[0]);
            place(&plan, 3 * shape[0], shape[1], 1);
            check_even(plan.led, shape[0], 0);
            is_even &= spread_of(plan.hosted, shape[0]) == 0;
        }
        if (!is_even) {
            uneven_plans++;
        }
        free_plan(&plan);
    }
    CHECK(uneven_plans <= 1);
}

/* PLC-2: there are no more copysets than the scatter width requires. */
TEST(placement, creates_few_copysets)
{
    struct plan plan;
    make_plan(&plan, 100, 0, 3);
    place(&plan, 10000, 0, 0);

    /* Ten partners need five copysets per node: 100 * 5 / 3 in total, plus some slack. */
    CHECK(placement_copyset_count(plan.placement) >= 166);
    CHECK(placement_copyset_count(plan.placement) <= 200);
    check_even(plan.hosted, 100, 3);
    free_plan(&plan);
}

/* Existing copysets are kept only if they fit the current nodes and replication factor. */
TEST(placement, keeps_only_usable_copysets)
{
    struct plan plan;
    make_plan(&plan, 6, 0, 3);
    struct cluster_copyset copyset = {.node_count = 3, .nodes = {{2}, {4}, {6}}};
    struct cluster_copyset foreign = {.node_count = 3, .nodes = {{2}, {4}, {60}}};
    struct cluster_copyset smaller = {.node_count = 2, .nodes = {{2}, {4}}};

    placement_add_copyset(plan.placement, &copyset);
    placement_add_copyset(plan.placement, &foreign);
    placement_add_copyset(plan.placement, &smaller);

    CHECK_INT(placement_copyset_count(plan.placement), 1);
    free_plan(&plan);
}

TEST(placement, needs_as_many_nodes_as_replicas)
{
    struct plan plan;
    make_plan(&plan, 2, 0, 3);
    struct cluster_copyset copyset = {.node_count = 3, .nodes = {{1}, {2}, {3}}};
    struct node_id nodes[REPLICATION_FACTOR_MAX];
    struct pyr_error error = {0};

    placement_add_copyset(plan.placement, &copyset);
    enum pyr_err err = placement_choose(plan.placement, &plan.prng, nodes, &error);

    CHECK_INT(err, PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "3 replicas need as many nodes, but the cluster has only 2; add "
                              "nodes or lower the replication factor");
    free_plan(&plan);
}
