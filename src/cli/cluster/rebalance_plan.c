/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cluster/rebalance_plan.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

/* A node that can receive replicas. */
struct bin {
    struct node_id node;
    const char *rack;
    size_t rack_bytes;
    uint32_t load;
};

/* Planner state. The load counts replicas in the first pass and leaders in the second. */
struct packing {
    const struct view *view;
    struct plan_row *rows; /* One for each partition. */
    struct bin *bins;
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

/* Count the replicas of @row in the rack of @bin, excluding the one on @excluded. */
static uint32_t in_rack(const struct packing *packing,
                        const struct plan_row *row,
                        const struct bin *bin,
                        struct node_id excluded)
{
    uint32_t count = 0;
    for (uint32_t place = 0; place < row->count && bin->rack_bytes > 0; place++) {
        const struct view_node *node = view_node(packing->view, row->nodes[place]);
        count += node && !node_id_equal(row->nodes[place], excluded) &&
                 node->row->rack.count == bin->rack_bytes &&
                 memcmp(node->row->rack.data, bin->rack, bin->rack_bytes) == 0;
    }
    return count;
}

/* Find the most and least loaded nodes. Return false if they are already balanced. */
static bool find_extremes(const struct packing *packing,
                          struct bin **ret_full,
                          struct bin **ret_empty)
{
    struct bin *full = packing->bins;
    struct bin *empty = packing->bins;
    for (uint32_t index = 1; index < packing->bin_count; index++) {
        struct bin *bin = &packing->bins[index];
        full = bin->load > full->load ? bin : full;
        empty = bin->load < empty->load ? bin : empty;
    }
    *ret_full = full;
    *ret_empty = empty;
    return full->load > empty->load + 1;
}

/* Move one replica from @full to @empty. Return false if none can move. */
static bool move_replica(const struct packing *packing, struct bin *full, struct bin *empty)
{
    ASSERT(full != empty);
    for (uint32_t index = 0; index < packing->view->partition_count; index++) {
        struct plan_row *row = &packing->rows[index];
        uint32_t place = index_of(row, full->node);
        bool may_go =
            place < row->count && index_of(row, empty->node) == row->count &&
            !row->partition->row->is_moving &&
            in_rack(packing, row, empty, full->node) <= in_rack(packing, row, full, full->node);
        if (may_go) {
            row->nodes[place] = empty->node;
            full->load--;
            empty->load++;
            return true;
        }
    }
    return false;
}

/* Move one preferred leadership from @full to @empty. Return false if none can move. */
static bool move_leader(const struct packing *packing, struct bin *full, struct bin *empty)
{
    ASSERT(full != empty);
    for (uint32_t index = 0; index < packing->view->partition_count; index++) {
        struct plan_row *row = &packing->rows[index];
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
static void loads_count(const struct packing *packing, bool is_led)
{
    ASSERT(packing->rows || packing->view->partition_count == 0);
    for (uint32_t index = 0; index < packing->bin_count; index++) {
        struct bin *bin = &packing->bins[index];
        bin->load = 0;
        for (uint32_t row = 0; row < packing->view->partition_count; row++) {
            uint32_t place = index_of(&packing->rows[row], bin->node);
            bin->load += is_led ? place == 0 : place < packing->rows[row].count;
        }
    }
}

/* Drop the rows that change nothing. */
static void drop_unchanged_rows(struct packing *packing, struct plan *plan)
{
    ASSERT(plan->count == 0);
    for (uint32_t index = 0; index < packing->view->partition_count; index++) {
        struct plan_row *row = &packing->rows[index];
        const struct wire_partition *now = row->partition->row;
        bool is_same = true;
        for (uint32_t place = 0; place < row->count; place++) {
            struct node_id before = now->replicas[place].node;
            is_same &= node_id_equal(row->nodes[place], before);
            /* A removed replica implies an added one. */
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
    struct packing packing = {.view = view};
    struct bin *full = NULL;
    struct bin *empty = NULL;
    packing.rows = calloc((size_t)view->partition_count + 1, sizeof *packing.rows);
    packing.bins = calloc((size_t)view->response->node_count + 1, sizeof *packing.bins);
    ASSERT(packing.rows && packing.bins);
    for (uint32_t index = 0; index < view->partition_count; index++) {
        struct plan_row *row = &packing.rows[index];
        row->partition = &view->partitions[index];
        row->count = row->partition->row->replica_count;
        for (uint32_t place = 0; place < row->count; place++) {
            row->nodes[place] = row->partition->row->replicas[place].node;
        }
    }
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct wire_node *node = view->nodes[index].row;
        if (view->nodes[index].is_up && !node->is_leaving) {
            packing.bins[packing.bin_count++] = (struct bin){.node = node->node,
                                                             .rack = (const char *)node->rack.data,
                                                             .rack_bytes = node->rack.count};
        }
    }
    *ret_plan = (struct plan){.rows = packing.rows};
    for (int is_led = 0; is_led < 2 && packing.bin_count > 0; is_led++) {
        loads_count(&packing, is_led != 0);
        bool has_more = true;
        while (has_more && find_extremes(&packing, &full, &empty)) {
            has_more = is_led != 0 ? move_leader(&packing, full, empty)
                                   : move_replica(&packing, full, empty);
        }
    }
    drop_unchanged_rows(&packing, ret_plan);
    free(packing.bins);
}

void plan_free(struct plan *plan)
{
    ASSERT(plan->rows || plan->count == 0);
    free(plan->rows);
    *plan = (struct plan){.count = 0};
}
