/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cluster/rebalance_plan.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

/* A node that can receive replicas. */
struct node_load {
    struct node_id node;
    const char *rack;
    size_t rack_bytes;
    uint32_t load;
};

/* Planner state. A node's load is its replica count in the first pass, and its preferred-leader
 * count in the second. */
struct planner {
    const struct view *view;
    struct plan_row *rows; /* One for each partition. */
    struct node_load *bins;
    uint32_t bin_count;
};

/* Return the index of @node in @row, or row->count if absent. */
static uint32_t index_of(const struct plan_row *row, struct node_id node)
{
    uint32_t place = 0;
    while (place < row->count && !node_id_equal(row->nodes[place], node)) {
        place++;
    }
    return place;
}

/* @row holds the planned replicas of one partition. Count those that are in the same rack as the
 * node @node_load, ignoring a replica on the node @excluded. */
static uint32_t in_rack(const struct planner *planner,
                        const struct plan_row *row,
                        const struct node_load *node_load,
                        struct node_id excluded)
{
    uint32_t count = 0;
    for (uint32_t place = 0; place < row->count && node_load->rack_bytes > 0; place++) {
        const struct view_node *node = view_find_node(planner->view, row->nodes[place]);
        count += node && !node_id_equal(row->nodes[place], excluded) &&
                 node->row->rack.count == node_load->rack_bytes &&
                 memcmp(node->row->rack.data, node_load->rack, node_load->rack_bytes) == 0;
    }
    return count;
}

/* Find the most and least loaded nodes. Return false if they are already balanced. */
static bool find_extremes(const struct planner *planner,
                          struct node_load **ret_full,
                          struct node_load **ret_empty)
{
    struct node_load *full = planner->bins;
    struct node_load *empty = planner->bins;
    for (uint32_t index = 1; index < planner->bin_count; index++) {
        struct node_load *node_load = &planner->bins[index];
        full = node_load->load > full->load ? node_load : full;
        empty = node_load->load < empty->load ? node_load : empty;
    }
    *ret_full = full;
    *ret_empty = empty;
    return full->load > empty->load + 1;
}

/* Move one replica from the more loaded node @full to the less loaded node @empty. Return false if
 * no replica can move. */
static bool move_replica(const struct planner *planner,
                         struct node_load *full,
                         struct node_load *empty)
{
    ASSERT(full != empty);
    for (uint32_t index = 0; index < planner->view->partition_count; index++) {
        struct plan_row *row = &planner->rows[index];
        uint32_t place = index_of(row, full->node);
        bool may_go =
            place < row->count && index_of(row, empty->node) == row->count &&
            !row->partition->row->is_moving &&
            in_rack(planner, row, empty, full->node) <= in_rack(planner, row, full, full->node);
        if (may_go) {
            row->nodes[place] = empty->node;
            full->load--;
            empty->load++;
            return true;
        }
    }
    return false;
}

/* Make the less loaded node @empty the preferred leader of a partition in place of the more loaded
 * node @full, if possible. */
static bool move_leader(const struct planner *planner,
                        struct node_load *full,
                        struct node_load *empty)
{
    ASSERT(full != empty);
    for (uint32_t index = 0; index < planner->view->partition_count; index++) {
        struct plan_row *row = &planner->rows[index];
        uint32_t place = index_of(row, empty->node);
        if (node_id_equal(row->nodes[0], full->node) && place < row->count &&
            !row->partition->row->is_moving) {
            row->nodes[place] = row->nodes[0];
            row->nodes[0] = empty->node;
            full->load--;
            empty->load++;
            return true;
        }
    }
    return false;
}

/* Count each node's replicas, or its preferred leaderships if @is_led is set. */
static void loads_count(const struct planner *planner, bool is_led)
{
    for (uint32_t index = 0; index < planner->bin_count; index++) {
        struct node_load *node_load = &planner->bins[index];
        node_load->load = 0;
        for (uint32_t row = 0; row < planner->view->partition_count; row++) {
            uint32_t place = index_of(&planner->rows[row], node_load->node);
            node_load->load += is_led ? place == 0 : place < planner->rows[row].count;
        }
    }
}

/* Omit from @plan the partitions whose replica list is unchanged. */
static void drop_unchanged_rows(struct planner *planner, struct plan *plan)
{
    for (uint32_t index = 0; index < planner->view->partition_count; index++) {
        struct plan_row *row = &planner->rows[index];
        const struct wire_partition *now = row->partition->row;
        bool is_same = true;
        for (uint32_t place = 0; place < row->count; place++) {
            struct node_id before = now->replicas[place].node;
            is_same &= node_id_equal(row->nodes[place], before);
            /* If a current replica is missing from the plan, a new one replaces it. */
            row->has_new_replica |= index_of(row, before) == row->count;
        }
        if (!is_same) {
            plan->copies += row->has_new_replica;
            plan->rows[plan->count++] = *row;
        }
    }
}

void plan_make(const struct view *view, struct plan *ret_plan)
{
    struct planner planner = {.view = view};
    struct node_load *full = NULL;
    struct node_load *empty = NULL;
    planner.rows = calloc((size_t)view->partition_count + 1, sizeof *planner.rows);
    planner.bins = calloc((size_t)view->response->node_count + 1, sizeof *planner.bins);
    ASSERT(planner.rows && planner.bins);
    for (uint32_t index = 0; index < view->partition_count; index++) {
        struct plan_row *row = &planner.rows[index];
        row->partition = &view->partitions[index];
        row->count = row->partition->row->replica_count;
        for (uint32_t place = 0; place < row->count; place++) {
            row->nodes[place] = row->partition->row->replicas[place].node;
        }
    }
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct wire_node *node = view->nodes[index].row;
        if (view->nodes[index].is_up && !node->is_leaving) {
            planner.bins[planner.bin_count++] =
                (struct node_load){.node = node->node,
                                   .rack = (const char *)node->rack.data,
                                   .rack_bytes = node->rack.count};
        }
    }
    *ret_plan = (struct plan){.rows = planner.rows};
    for (int is_led = 0; is_led < 2 && planner.bin_count > 0; is_led++) {
        loads_count(&planner, is_led != 0);
        bool has_more = true;
        while (has_more && find_extremes(&planner, &full, &empty)) {
            has_more = is_led != 0 ? move_leader(&planner, full, empty)
                                   : move_replica(&planner, full, empty);
        }
    }
    drop_unchanged_rows(&planner, ret_plan);
    free(planner.bins);
}

void plan_free(struct plan *plan)
{
    free(plan->rows);
    *plan = (struct plan){.count = 0};
}
