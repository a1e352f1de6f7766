/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/rebalance/plan.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

/* Partitions up to this size all count as equally large, and are balanced separately from the
 * larger ones. Otherwise all empty topics would end up on the nodes that happen to hold the fewest
 * bytes. */
#define SMALL_BYTES MIB

enum { ROUNDS_MAX = 16 };

struct node_load {
    bool is_eligible; /* The node is up, and is not being decommissioned. */
    bool is_leaving;
    bool is_full;
    struct bytes rack;
    int64_t spare_bytes; /* The disk space left after the planned copies. */
    /* The node's load from the partitions of the topic that is being balanced. */
    int64_t topic;
    /* The node's load over all topics, separately for small and for large partitions. */
    int64_t totals[2];
    /* For shift_leaders(): the partition whose leadership this node could take over. */
    struct plan_row *via;
};

struct planner {
    const struct view *view;
    /* One entry for each partition, sorted by topic and then by descending size. */
    struct plan_row *rows;
    struct plan_row *first; /* The rows of the current topic. */
    struct plan_row *end;
    struct node_id short_node;
    bool is_leaders;                     /* Balance preferred leaders instead of bytes. */
    struct node_load loads[EPOCH_NODES]; /* The load of each node, by node id. */
};

/* A candidate move of one replica. The first three fields measure how much it improves the
 * placement, most important first. */
struct move {
    int64_t racks;
    int64_t topic;
    int64_t total;
    uint32_t place; /* The index of the replica that moves. */
    struct node_id to;
};

/* Return the index of @node in planner.loads, or 0 if its id is out of range. Node ids come from
 * the network, and cannot be trusted. */
static int32_t slot_of(struct node_id node)
{
    return node.value > 0 && node.value < EPOCH_NODES ? node.value : 0;
}

/* Return the index of @node in @row, or row->count if absent. */
static uint32_t index_of(const struct plan_row *row, struct node_id node)
{
    uint32_t place = 0;
    while (place < row->count && !node_id_equal(row->nodes[place], node)) {
        place++;
    }
    return place;
}

/* Count the replicas of @row in the rack of @node, other than the one at index @excluded. */
static int64_t in_rack(const struct planner *planner,
                       const struct plan_row *row,
                       struct node_id node,
                       uint32_t excluded)
{
    const struct bytes rack = planner->loads[slot_of(node)].rack;
    int64_t count = 0;
    for (uint32_t place = 0; place < row->count && rack.count > 0; place++) {
        if (place != excluded &&
            bytes_equal(planner->loads[slot_of(row->nodes[place])].rack, rack)) {
            count++;
        }
    }
    return count;
}

static bool is_large(const struct planner *planner, const struct plan_row *row)
{
    return !planner->is_leaders && row->bytes > SMALL_BYTES;
}

static int64_t weight_of(const struct planner *planner, const struct plan_row *row)
{
    return (int64_t)(is_large(planner, row) ? row->bytes : SMALL_BYTES);
}

/* Return how many bytes @node has to copy to get a replica of the partition @row, which is 0 if it
 * has a complete one. Moving a replica away does not count as freeing space, because it may be
 * deleted only after the new replicas have arrived. */
static int64_t bytes_to_copy(const struct plan_row *row, struct node_id node)
{
    const struct view_replica *replica = view_replica(row->partition, node);
    return (int64_t)(row->bytes - (replica ? replica->status.bytes : 0));
}

/* Update the loads of the nodes that have a replica of the partition @row. Each node has one load
 * for the current topic and one for all topics. @to_topic and @to_total say what to do with each: 1
 * adds the partition, -1 removes it, and 0 changes nothing. */
static void count_row(struct planner *planner,
                      const struct plan_row *row,
                      int to_topic,
                      int to_total)
{
    for (uint32_t place = 0; place < (planner->is_leaders ? 1 : row->count); place++) {
        struct node_load *load = &planner->loads[slot_of(row->nodes[place])];
        load->spare_bytes -= to_total * bytes_to_copy(row, row->nodes[place]);
        load->topic += to_topic * weight_of(planner, row);
        load->totals[is_large(planner, row)] += to_total * weight_of(planner, row);
    }
}

/* Move the replica at index @place of @row to the node @to, and update the loads. If @to already
 * has a replica, the two swap places, which changes the preferred leader. */
static void apply_move(struct planner *planner,
                       struct plan_row *row,
                       uint32_t place,
                       struct node_id to)
{
    uint32_t other = index_of(row, to);
    count_row(planner, row, -1, -1);
    if (other < row->count) {
        row->nodes[other] = row->nodes[place];
    }
    row->nodes[place] = to;
    count_row(planner, row, 1, 1);
}

static bool is_better(const struct move *move, const struct move *best)
{
    if (move->racks != best->racks) {
        return move->racks > best->racks;
    }
    return move->topic != best->topic ? move->topic > best->topic : move->total > best->total;
}

/* Try moving the replica at index @place of @row to each other node, and store the move in @best if
 * it is better. A move must improve rack diversity, the balance of the topic or, if @for_totals,
 * that of the nodes' total loads. It must do so by a margin, which keeps partitions of similar
 * sizes from moving back and forth. */
static void consider_moves(struct planner *planner,
                           const struct plan_row *row,
                           uint32_t place,
                           bool for_totals,
                           struct move *best)
{
    const int64_t weight = weight_of(planner, row);
    const bool large = is_large(planner, row);
    const struct node_load *from = &planner->loads[slot_of(row->nodes[place])];
    for (uint32_t index = 0; index < planner->view->response->node_count; index++) {
        const struct node_id node = planner->view->nodes[index].row->node;
        const struct node_load *to = &planner->loads[slot_of(node)];
        bool has_replica = index_of(row, node) < row->count;
        if (!from->is_eligible || !to->is_eligible || has_replica != planner->is_leaders) {
            continue;
        }
        struct move move = {.topic = from->topic - to->topic - weight,
                            .total = from->totals[large] - to->totals[large] - weight,
                            .place = place,
                            .to = node};
        if (!has_replica) {
            move.racks = in_rack(planner, row, row->nodes[place], place) -
                         in_rack(planner, row, node, place);
        }
        bool helps_totals = for_totals && move.total > weight / 2 && move.topic >= -weight / 4;
        bool helps = move.racks > 0 || move.topic > weight / 2 || helps_totals;
        if (!helps || !is_better(&move, best)) {
            continue;
        }
        if (!has_replica && (to->is_full || bytes_to_copy(row, node) > to->spare_bytes)) {
            planner->short_node = node;
        } else {
            *best = move;
        }
    }
}

static bool has_leaving_node(const struct planner *planner, const struct plan_row *row)
{
    for (uint32_t place = 0; place < row->count; place++) {
        if (planner->loads[slot_of(row->nodes[place])].is_leaving) {
            return true;
        }
    }
    return false;
}

/* Apply the move of one replica of @row that improves the balance most. Return false if no move
 * helps. */
static bool improve_row(struct planner *planner, struct plan_row *row, bool for_totals)
{
    struct move best = {.topic = INT64_MIN};

    /* The controller is about to move a replica of this partition, and needs the others for it. */
    if (!planner->is_leaders && has_leaving_node(planner, row)) {
        return false;
    }
    for (uint32_t place = 0; place < (planner->is_leaders ? 1 : row->count); place++) {
        consider_moves(planner, row, place, for_totals, &best);
    }
    if (best.to.value != 0) {
        apply_move(planner, row, best.place, best.to);
    }
    return best.to.value != 0;
}

/* One step of the breadth-first search in find_chain(): if @leader leads the partition @row, append
 * its followers that were not visited yet to @queue, which has @count nodes. Return the new
 * count. */
static uint32_t enqueue_followers(struct planner *planner,
                                  struct plan_row *row,
                                  struct node_id leader,
                                  struct node_id *queue,
                                  uint32_t count)
{
    bool can_move = node_id_equal(row->nodes[0], leader) && !row->partition->row->is_moving;
    for (uint32_t place = 1; can_move && place < row->count; place++) {
        struct node_load *load = &planner->loads[slot_of(row->nodes[place])];
        if (load->is_eligible && !load->via && !node_id_equal(row->nodes[place], queue[0])) {
            load->via = row;
            queue[count++] = row->nodes[place];
        }
    }
    return count;
}

/* Search for a node that can take over one leadership from @from, directly or through a chain of
 * transfers from a leader to one of its followers. That node must lead at least two fewer
 * partitions of the current topic than @from. Return it, or node 0. */
static struct node_id find_chain(struct planner *planner, struct node_id from)
{
    struct node_id queue[EPOCH_NODES] = {from};

    for (uint32_t next = 0, count = 1; next < count; next++) {
        if (planner->loads[slot_of(from)].topic - planner->loads[slot_of(queue[next])].topic >
            (int64_t)SMALL_BYTES) {
            return queue[next];
        }
        for (struct plan_row *row = planner->first; row < planner->end; row++) {
            count = enqueue_followers(planner, row, queue[next], queue, count);
        }
    }
    return (struct node_id){0};
}

/* Make node @from lead one partition fewer of the current topic. This uses a chain of leadership
 * moves, so it works even if @from shares no partition with a node that leads too few. Return
 * whether that was possible. */
static bool shift_leaders(struct planner *planner, struct node_id from)
{
    if (!planner->loads[slot_of(from)].is_eligible ||
        planner->loads[slot_of(from)].topic <= (int64_t)SMALL_BYTES) {
        return false;
    }
    for (int32_t id = 0; id < EPOCH_NODES; id++) {
        planner->loads[id].via = nullptr;
    }
    struct node_id to = find_chain(planner, from);
    while (planner->loads[slot_of(to)].via) {
        struct plan_row *row = planner->loads[slot_of(to)].via;
        const struct node_id previous = row->nodes[0];
        apply_move(planner, row, 0, to);
        to = previous;
    }
    return to.value != 0;
}

/* Try to move each partition of the current topic once. Return whether any moved. */
static bool improve_topic(struct planner *planner, bool for_totals)
{
    bool has_moved = false;
    for (struct plan_row *row = planner->first; row < planner->end; row++) {
        count_row(planner, row, 1, 0);
    }
    for (struct plan_row *row = planner->first; row < planner->end; row++) {
        if (!row->partition->row->is_moving && improve_row(planner, row, for_totals)) {
            has_moved = true;
        }
    }
    bool needs_chains = planner->is_leaders && !has_moved && !for_totals;
    for (uint32_t index = 0; needs_chains && index < planner->view->response->node_count; index++) {
        if (shift_leaders(planner, planner->view->nodes[index].row->node)) {
            has_moved = true;
        }
    }
    for (struct plan_row *row = planner->first; row < planner->end; row++) {
        count_row(planner, row, -1, 0);
    }
    return has_moved;
}

static bool next_topic(struct planner *planner)
{
    const struct plan_row *end = planner->rows + planner->view->partition_count;
    planner->first = planner->end;
    while (planner->end < end &&
           planner->end->partition->topic == planner->first->partition->topic) {
        planner->end++;
    }
    return planner->first < end;
}

/* Balance all topics repeatedly, until no replica moves or ROUNDS_MAX is reached. */
static void improve_topics(struct planner *planner, bool for_totals)
{
    bool has_moved = true;

    for (int round = 0; round < ROUNDS_MAX && has_moved; round++) {
        has_moved = false;
        planner->end = planner->rows;
        while (next_topic(planner)) {
            has_moved |= improve_topic(planner, for_totals);
        }
    }
}

static void balance(struct planner *planner, bool is_leaders)
{
    planner->is_leaders = is_leaders;
    for (int32_t id = 0; id < EPOCH_NODES; id++) {
        memset(planner->loads[id].totals, 0, sizeof planner->loads[id].totals);
    }
    for (uint32_t index = 0; index < planner->view->partition_count; index++) {
        count_row(planner, &planner->rows[index], 0, 1);
    }
    improve_topics(planner, false);
    improve_topics(planner, true);
}

/* Return how many of the partition's current replicas are not among the target nodes in @row. That
 * is also the number of new replicas. */
static uint32_t count_replaced(const struct plan_row *row)
{
    uint32_t count = 0;

    for (uint32_t place = 0; place < row->count; place++) {
        if (index_of(row, row->partition->row->replicas[place].node) == row->count) {
            count++;
        }
    }
    return count;
}

static bool has_only_eligible_nodes(const struct planner *planner, const struct plan_row *row)
{
    for (uint32_t place = 0; place < row->count; place++) {
        if (!planner->loads[slot_of(row->nodes[place])].is_eligible) {
            return false;
        }
    }
    return true;
}

/* Remove from @plan the partitions that need no change. Keep those that are already being
 * reassigned to usable nodes, so that they count toward the rebalance's concurrency and bandwidth
 * limits. */
static void drop_unchanged_rows(struct planner *planner, struct plan *plan)
{
    for (uint32_t index = 0; index < planner->view->partition_count; index++) {
        struct plan_row *row = &planner->rows[index];
        const struct wire_partition *now = row->partition->row;
        bool can_finish = has_only_eligible_nodes(planner, row);
        row->new_replicas += count_replaced(row);
        const struct node_load *leader = &planner->loads[slot_of(row->nodes[0])];
        row->can_lead = leader->is_eligible && !leader->is_full;
        if (now->is_moving ? !can_finish : has_leaving_node(planner, row)) {
            plan->omitted++;
        }
        if (now->is_moving && can_finish) {
            row->new_replicas = now->leaving_count;
        }
        if (row->new_replicas > 0) {
            plan->copies++;
        }
        if (row->new_replicas > 0 || !node_id_equal(row->nodes[0], now->replicas[0].node)) {
            plan->bytes += row->new_replicas * row->bytes;
            plan->rows[plan->count++] = *row;
        }
    }
}

static int compare_rows(const void *left_row, const void *right_row)
{
    const struct plan_row *left = left_row;
    const struct plan_row *right = right_row;
    if (left->partition->topic == right->partition->topic && left->bytes != right->bytes) {
        return left->bytes > right->bytes ? -1 : 1;
    }
    return (left->partition > right->partition) - (left->partition < right->partition);
}

static int compare_moving_first(const void *left_row, const void *right_row)
{
    const struct plan_row *left = left_row;
    const struct plan_row *right = right_row;
    int order = right->partition->row->is_moving - left->partition->row->is_moving;
    return order != 0 ? order : compare_rows(left, right);
}

void plan_make(const struct view *view, struct plan *ret_plan)
{
    struct planner *planner = calloc(1, sizeof *planner);
    struct plan_row *rows = calloc((size_t)view->partition_count + 1, sizeof *rows);
    ASSERT(planner && rows);
    planner->view = view;
    planner->rows = rows;
    for (uint32_t index = 0; index < view->partition_count; index++) {
        struct plan_row *row = &rows[index];
        row->partition = &view->partitions[index];
        row->count = row->partition->row->replica_count;
        for (uint32_t place = 0; place < row->count; place++) {
            row->nodes[place] = row->partition->row->replicas[place].node;
        }
        for (uint32_t place = 0; place < row->partition->all_replica_count; place++) {
            uint64_t bytes = row->partition->replicas[place].status.bytes;
            row->bytes = MAX(bytes, row->bytes);
        }
    }
    qsort(rows, view->partition_count, sizeof *rows, compare_rows);
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct wire_node *node = view->nodes[index].row;
        uint64_t spare_bytes = view->nodes[index].counters.disk_spare_bytes;
        planner->loads[slot_of(node->node)] = (struct node_load){
            .is_eligible = view->nodes[index].is_up && !node->is_leaving && slot_of(node->node) > 0,
            .is_leaving = node->is_leaving,
            .is_full = view->nodes[index].counters.storage.full_ns > 0,
            .spare_bytes = spare_bytes > 0 ? (int64_t)spare_bytes : INT64_MAX / 2,
            .rack = node->rack};
    }
    balance(planner, false);
    balance(planner, true);
    *ret_plan = (struct plan){.rows = rows, .short_node = planner->short_node};
    drop_unchanged_rows(planner, ret_plan);
    qsort(rows, ret_plan->count, sizeof *rows, compare_moving_first);
    free(planner);
}

/* Set the target nodes of @row to the partition's current voters. Return whether that differs from
 * the target of the reassignment in progress. */
static bool revert_row(const struct view *view, struct plan_row *row)
{
    const struct snapshot_partition *partition = row->partition;
    bool is_changed = false;
    for (uint32_t place = 0; place < row->count; place++) {
        const struct view_node *voter = view_find_node(view, view_voter(partition, place)->node);
        row->nodes[place] = partition->replicas[place].node;
        /* Do not move a replica back to a node that is being decommissioned. The controller would
         * move it away again at once. */
        if (!voter || voter->row->is_leaving) {
            continue;
        }
        if (!node_id_equal(row->nodes[place], voter->row->node)) {
            is_changed = true;
        }
        row->nodes[place] = voter->row->node;
    }
    return is_changed;
}

void plan_cancel(const struct view *view, struct plan *ret_plan)
{
    struct plan plan = {.rows = calloc((size_t)view->partition_count + 1, sizeof *plan.rows)};
    ASSERT(plan.rows);
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        struct plan_row row = {.partition = partition, .count = partition->row->replica_count};
        if (revert_row(view, &row)) {
            plan.rows[plan.count++] = row;
        } else if (partition->row->is_moving) {
            plan.omitted++;
        }
    }
    *ret_plan = plan;
}

void plan_free(struct plan *plan)
{
    free(plan->rows);
    *plan = (struct plan){.count = 0};
}
