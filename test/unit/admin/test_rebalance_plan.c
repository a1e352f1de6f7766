/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that rebalance plans spread replicas and leaders evenly. Covers
 * admin/rebalance/plan.c.
 */
#include <string.h>

#include "admin/rebalance/plan.h"
#include "base/prng.h"
#include "lib/case.h"

enum { NODES_MAX = 8, PARTITIONS_MAX = 64, COPIES = 3 };

/* A hand-built cluster snapshot. */
struct fixture {
    struct wire_node rows[NODES_MAX];
    struct view_node nodes[NODES_MAX];
    struct wire_replica_node replicas[PARTITIONS_MAX][COPIES];
    struct wire_partition partitions[PARTITIONS_MAX];
    struct snapshot_partition views[PARTITIONS_MAX];
    struct view_replica sizes[PARTITIONS_MAX];
    struct wire_topic topics[PARTITIONS_MAX];
    struct wire_metadata_response response;
    struct view view;
};

static struct fixture fixture; /* Too large for a stack. */

/* Build a cluster of @nodes nodes whose first three host all @partitions partitions. */
static void fixture_init(uint32_t nodes, uint32_t partitions)
{
    memset(&fixture, 0, sizeof fixture);
    fixture.view.nodes = fixture.nodes;
    fixture.view.partitions = fixture.views;
    fixture.view.partition_count = partitions;
    fixture.view.response = &fixture.response;
    fixture.response.nodes = fixture.rows;
    fixture.response.node_count = nodes;
    for (uint32_t node = 0; node < nodes; node++) {
        fixture.rows[node].node.value = (int32_t)node + 1;
        fixture.nodes[node].row = &fixture.rows[node];
        fixture.nodes[node].is_up = true;
    }
    for (uint32_t index = 0; index < partitions; index++) {
        for (int32_t copy = 0; copy < COPIES; copy++) {
            fixture.replicas[index][copy].node.value = copy + 1;
        }
        fixture.partitions[index] =
            (struct wire_partition){.replicas = fixture.replicas[index], .replica_count = COPIES};
        fixture.views[index].row = &fixture.partitions[index];
        fixture.views[index].replicas = &fixture.sizes[index];
        fixture.views[index].all_replica_count = 1;
    }
}

/* Return the difference between the most and least loaded of the first @count nodes after @plan.
 * Counts replicas, or preferred leaders if @is_led is set. */
static int32_t spread(const struct plan *plan, int32_t count, bool is_led)
{
    int32_t loads[NODES_MAX + 1] = {0};
    int32_t most = 0;
    int32_t least = INT32_MAX;
    for (uint32_t index = 0; index < fixture.view.partition_count; index++) {
        const struct plan_row *row = nullptr;
        for (uint32_t move = 0; move < plan->count; move++) {
            bool is_it = plan->rows[move].partition == &fixture.views[index];
            row = is_it ? &plan->rows[move] : row;
        }
        for (int32_t copy = 0; copy < (is_led ? 1 : COPIES); copy++) {
            loads[row ? row->nodes[copy].value : fixture.replicas[index][copy].node.value]++;
        }
    }
    for (int32_t node = 1; node <= count; node++) {
        most = loads[node] > most ? loads[node] : most;
        least = loads[node] < least ? loads[node] : least;
    }
    return most - least;
}

TEST(cluster_plan, gives_new_nodes_their_share)
{
    struct plan plan;
    fixture_init(5, 50);
    plan_make(&fixture.view, &plan);
    CHECK(spread(&plan, 5, false) <= 1);
    CHECK(spread(&plan, 5, true) <= 1);
    CHECK(plan.copies <= 50);
    for (uint32_t move = 0; move < plan.count; move++) {
        const struct node_id *nodes = plan.rows[move].nodes;
        CHECK(nodes[0].value != nodes[1].value && nodes[1].value != nodes[2].value &&
              nodes[0].value != nodes[2].value);
    }
    plan_free(&plan);

    fixture_init(3, 50); /* Replicas are balanced, but one node leads everything. */
    plan_make(&fixture.view, &plan);
    CHECK_INT(plan.copies, 0);
    CHECK(spread(&plan, 3, true) <= 1);
    plan_free(&plan);
}

/* Down and decommissioning nodes get nothing, and no two replicas share a rack. */
TEST(cluster_plan, skips_ineligible_nodes)
{
    struct plan plan;
    fixture_init(6, 30);
    fixture.nodes[3].is_up = false;
    fixture.rows[4].is_leaving = true;
    fixture.rows[0].rack = bytes_of_text("a");
    fixture.rows[1].rack = bytes_of_text("b");
    fixture.rows[2].rack = bytes_of_text("c");
    fixture.rows[5].rack = bytes_of_text("a");
    plan_make(&fixture.view, &plan);
    CHECK(plan.copies > 0);
    for (uint32_t move = 0; move < plan.count; move++) {
        uint32_t found = 0;
        for (int32_t copy = 0; copy < COPIES; copy++) {
            found |= UINT32_C(1) << plan.rows[move].nodes[copy].value;
        }
        CHECK((found & (1U << 4 | 1U << 5)) == 0);
        CHECK((found & (1U << 2 | 1U << 3)) == (1U << 2 | 1U << 3)); /* Node 6 replaces node 1. */
    }
    plan_free(&plan);
}

/* Carry out a rebalance, and check that a second one finds nothing to do. */
static void rebalance(void)
{
    struct plan plan;
    plan_make(&fixture.view, &plan);
    for (uint32_t move = 0; move < plan.count; move++) {
        for (int32_t copy = 0; copy < COPIES; copy++) {
            fixture.replicas[plan.rows[move].partition - fixture.views][copy].node =
                plan.rows[move].nodes[copy];
        }
    }
    plan_free(&plan);
    plan_make(&fixture.view, &plan);
    CHECK_INT(plan.count, 0);
    plan_free(&plan);
}

/* Return the difference in bytes between the fullest and the emptiest of five nodes. */
static uint64_t bytes_spread(void)
{
    uint64_t bytes[NODES_MAX] = {0};
    uint64_t most = 0;
    uint64_t least = UINT64_MAX;
    for (uint32_t index = 0; index < fixture.view.partition_count * COPIES; index++) {
        bytes[fixture.replicas[index / COPIES][index % COPIES].node.value] +=
            fixture.sizes[index / COPIES].status.bytes;
    }
    for (int32_t node = 1; node <= 5; node++) {
        most = bytes[node] > most ? bytes[node] : most;
        least = bytes[node] < least ? bytes[node] : least;
    }
    return most - least;
}

TEST(cluster_plan, balances_bytes_and_leaders_of_each_topic)
{
    for (uint64_t seed = 0; seed < 100; seed++) {
        struct prng prng = prng_of(case_seed(seed), 0);
        fixture_init(5, 60); /* The last 50 partitions are an empty topic. */
        for (uint32_t index = 0; index < 10; index++) {
            fixture.views[index].topic = fixture.topics;
            fixture.sizes[index].status.bytes = (100 - prng_below(&prng, seed + 1)) * MIB;
        }
        rebalance();
        CHECK(bytes_spread() <= 150 * MIB);
        fixture.view.partition_count = 10;
        CHECK_INT(spread(&(struct plan){0}, 5, true), 0);
    }
}

TEST(cluster_plan, balances_topics_with_one_partition)
{
    fixture_init(5, 60);
    for (uint32_t index = 0; index < 60; index++) {
        fixture.views[index].topic = &fixture.topics[index];
        fixture.sizes[index].status.bytes = index < 50 ? 0 : 100 * MIB;
    }
    rebalance();
    CHECK_INT(bytes_spread(), 0);
    CHECK_INT(spread(&(struct plan){0}, 5, false), 0);
    CHECK(spread(&(struct plan){0}, 5, true) <= 2);
}

/* A topic that was created while a rack was down has two replicas in another rack. */
TEST(cluster_plan, restores_rack_diversity)
{
    fixture_init(4, 4);
    fixture.rows[0].rack = fixture.rows[1].rack = bytes_of_text("a");
    rebalance();
    CHECK_INT(spread(&(struct plan){0}, 4, false), 2);
}

TEST(cluster_plan, respects_free_space)
{
    struct plan plan;
    fixture_init(4, 8);
    for (uint32_t index = 0; index < 8; index++) {
        fixture.sizes[index].status.bytes = 20 * MIB;
    }
    fixture.nodes[3].counters.disk_spare_bytes = 50 * MIB;
    plan_make(&fixture.view, &plan);
    CHECK_INT(plan.copies, 2);
    CHECK_INT(plan.short_node.value, 4);
    plan_free(&plan);
}
