/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Schedules faults.
 *
 * At random intervals a fault is drawn by weight; faults with a duration end after a random time.
 * Two limits apply. At most down_max nodes are impaired (down, paused or isolated) at once;
 * depending on the seed, that may or may not leave a quorum. Faults that destroy acknowledged data
 * affect one node at a time, only if the quorums tolerate it, and suspend other faults until the
 * node has recovered (fault_rollback.c). The exception is fault_disjoint_corruption.c, which
 * affects all nodes at different offsets.
 */
#include <string.h>

#include "sim/replica/internal.h"

enum {
    CRASH_LATER_MAX = 60,
    JUMP_HOURS_MAX = 30,
    DRAWS_MAX = 4,
    QUICK_RESTART_DIVISOR = 40,
    LULL_TIMEOUTS = 3,
    FAULT_STALL_TIMEOUTS = 4,
    SWAP_TIMEOUTS = 16,
};

#define HOUR_MS      INT64_C(3600000)
#define TEN_YEARS_MS (HOUR_MS * 24 * 3652)

static int32_t draw_node(struct world *world)
{
    return (int32_t)prng_below(&world->fault_prng, (uint64_t)world->options->nodes);
}

static int32_t draw_leader(struct world *world)
{
    uint32_t log = (uint32_t)prng_below(&world->fault_prng, world->options->logs);
    return world_leader(world, log);
}

static bool is_impaired(const struct world *world, const struct world_node *node)
{
    return node->state != NODE_UP || node->paused_ns > world->now_ns || node->impaired > 0;
}

bool faults_may_impair(const struct world *world, int32_t number)
{
    int32_t held_back = 0;
    for (int32_t other = 0; other < world->options->nodes; other++) {
        held_back += other == number || is_impaired(world, &world->nodes[other]);
    }
    return held_back <= world->options->down_max;
}

/* -- Network partitions -- */

static void link_cut(struct world *world, int32_t from, int32_t to, bool is_begin)
{
    uint32_t *cuts = &world->network.cuts[from][to];
    if (is_begin) {
        (*cuts)++;
    } else if (*cuts > 0) {
        (*cuts)--;
    }
}

static void node_cut(struct world *world, const struct world_active *active, bool is_begin)
{
    bool is_in = active->fault != WORLD_FAULT_cut_out;
    bool is_out = active->fault != WORLD_FAULT_cut_in;
    for (int32_t other = 0; other < world->options->nodes; other++) {
        if (other != active->node && is_in) {
            link_cut(world, other, active->node, is_begin);
        }
        if (other != active->node && is_out) {
            link_cut(world, active->node, other, is_begin);
        }
    }
    struct world_node *node = &world->nodes[active->node];
    node->impaired = is_begin ? node->impaired + 1 : node->impaired - (node->impaired > 0);
}

static bool are_separated(const struct world_active *split, int32_t from, int32_t to)
{
    return (split->group >> from & 1) != (split->group >> to & 1);
}

static void group_cut(struct world *world, const struct world_active *active, bool is_begin)
{
    int32_t nodes = world->options->nodes;
    for (int32_t link = 0; link < nodes * nodes; link++) {
        if (are_separated(active, link / nodes, link % nodes)) {
            link_cut(world, link / nodes, link % nodes, is_begin);
        }
    }
}

/* Cut or restore the leader's links to all followers but one, and stall that follower's disk. A new
 * leader then truncates records whose writes, syncs and checkpoints are still in flight there. */
static void stall(struct world *world, const struct world_active *active, bool is_begin)
{
    struct world_node *heard = &world->nodes[active->other];
    for (int32_t number = 0; number < world->options->nodes; number++) {
        if (number != active->node && number != active->other) {
            link_cut(world, active->node, number, is_begin);
        }
    }
    heard->stalls = is_begin ? heard->stalls + 1 : heard->stalls - (heard->stalls > 0);
    node_latency_set(world, heard);
}

/* -- Faults with a duration -- */

static void space_set(struct world_node *node, bool is_full)
{
    sim_disk_set_space(node->disk, is_full ? 0 : UINT64_MAX);
}

/* Move the disk of node @number to @machine. The node does not notice, like a real node that joined
 * after bootstrap (node/shard/identity.h). */
static void disk_move(struct world *world, int32_t number, int32_t machine)
{
    struct world_node *node = &world->nodes[number];
    if (node->state != NODE_DOWN) {
        node_crash(world, node, world->now_ns + world->options->timeout_ns / QUICK_RESTART_DIVISOR);
    }
    node->machine = machine;
}

static void set_fault_active(struct world *world, const struct world_active *active, bool is_begin)
{
    struct world_node *node = &world->nodes[active->node];
    uint32_t *count = nullptr;
    switch ((int)active->fault) {
    case WORLD_FAULT_isolate:
    case WORLD_FAULT_isolate_leader:
    case WORLD_FAULT_cut_in:
    case WORLD_FAULT_cut_out:
        node_cut(world, active, is_begin);
        return;
    case WORLD_FAULT_cut_link:
    case WORLD_FAULT_cut_leader:
    case WORLD_FAULT_stale_election:
        link_cut(world, active->node, active->other, is_begin);
        return;
    case WORLD_FAULT_split:
        group_cut(world, active, is_begin);
        return;
    case WORLD_FAULT_follower_stall:
        stall(world, active, is_begin);
        return;
    case WORLD_FAULT_swap_disks:
        disk_move(world, active->node, is_begin ? active->other : active->node);
        disk_move(world, active->other, is_begin ? active->node : active->other);
        return;
    case WORLD_FAULT_packet_loss:
        count = &world->network.packet_loss_count;
        break;
    case WORLD_FAULT_slow_link:
        count = &world->network.slow[active->node];
        break;
    case WORLD_FAULT_slow_disk:
        count = &node->slow_disk;
        break;
    case WORLD_FAULT_disk_full:
        count = &node->full_disk;
        break;
    default:
        return;
    }
    *count = is_begin ? *count + 1 : *count - (*count > 0);
    if (active->fault == WORLD_FAULT_slow_disk) {
        node_latency_set(world, node);
    } else if (active->fault == WORLD_FAULT_disk_full) {
        space_set(node, *count > 0);
    }
}

static uint64_t end_draw(struct world *world, enum world_fault fault)
{
    uint64_t timeout_ns = world->options->timeout_ns;
    if (fault == WORLD_FAULT_stale_election) { /* About when the cut-off follower campaigns. */
        return world->now_ns + timeout_ns + prng_below(&world->fault_prng, timeout_ns);
    }
    if (fault == WORLD_FAULT_swap_disks) { /* May outlast the wait for peers at startup. */
        return world->now_ns + prng_below(&world->fault_prng, SWAP_TIMEOUTS * timeout_ns);
    }
    if (fault == WORLD_FAULT_follower_stall) { /* Long enough to elect another leader. */
        return world->now_ns + FAULT_STALL_TIMEOUTS * timeout_ns;
    }
    return world->now_ns + world_around(&world->fault_prng, world->options->fault_life_ns);
}

static bool timed_fault_start(struct world *world, enum world_fault fault, int32_t node)
{
    if (world->active_count == ACTIVE_MAX || node == NO_NODE) {
        return false;
    }
    bool holds_back = fault == WORLD_FAULT_isolate || fault == WORLD_FAULT_isolate_leader ||
                      fault == WORLD_FAULT_cut_in || fault == WORLD_FAULT_cut_out;
    if (holds_back && !faults_may_impair(world, node)) {
        return false;
    }
    struct world_active active = {.fault = fault, .node = node, .other = draw_node(world)};
    active.end_ns = end_draw(world, fault);
    active.group = (uint32_t)prng_below(&world->fault_prng, UINT64_C(1) << world->options->nodes);
    bool is_link = fault == WORLD_FAULT_cut_link || fault == WORLD_FAULT_cut_leader ||
                   fault == WORLD_FAULT_stale_election || fault == WORLD_FAULT_follower_stall;
    if (is_link && active.other == node) {
        return false;
    }
    bool have_own_disks =
        world->nodes[node].machine == node && world->nodes[active.other].machine == active.other;
    if (fault == WORLD_FAULT_swap_disks && (active.other == node || !have_own_disks)) {
        return false;
    }
    if (fault == WORLD_FAULT_stale_election) { /* Keep the cut-off follower's log up to date. */
        world->lull_ns = world->now_ns + LULL_TIMEOUTS * world->options->timeout_ns;
    }
    world->actives[world->active_count++] = active;
    set_fault_active(world, &active, true);
    return true;
}

/* The second half of stale_election: mute the leader, and restart all nodes except the cut-off
 * follower, so that they forget having granted the leader's lease. */
static void stale_election_continue(struct world *world, const struct world_active *active)
{
    (void)timed_fault_start(world, WORLD_FAULT_cut_out, active->node);
    for (int32_t number = 0; number < world->options->nodes; number++) {
        struct world_node *node = &world->nodes[number];
        bool crashes = number != active->node && number != active->other && node->state == NODE_UP;
        if (crashes) {
            uint64_t down_ns = world->options->timeout_ns / QUICK_RESTART_DIVISOR;
            node_crash(world, node, world->now_ns + world_around(&world->fault_prng, down_ns));
        }
    }
}

static void timed_fault_end(struct world *world, uint32_t index)
{
    struct world_active active = world->actives[index];
    world->actives[index] = world->actives[--world->active_count];
    set_fault_active(world, &active, false);
    HISTORY(world, active.node, WORLD_LOGS_MAX, "ends: %s", world_fault_name(active.fault));
    if (active.fault == WORLD_FAULT_stale_election && world->phase == PHASE_FAULTS &&
        !world->is_ending) {
        stale_election_continue(world, &active);
    }
}

/* -- Instantaneous faults -- */

static bool crash(struct world *world, int32_t number, uint64_t life_ns)
{
    if (number == NO_NODE || !faults_may_impair(world, number) ||
        world->nodes[number].state != NODE_UP) {
        return false;
    }
    uint64_t down_ns = world_around(&world->fault_prng, life_ns);
    node_crash(world, &world->nodes[number], world->now_ns + down_ns);
    return true;
}

static bool crash_all(struct world *world)
{
    bool has_crashed = false;
    for (int32_t number = 0; number < world->options->nodes; number++) {
        struct world_node *node = &world->nodes[number];
        if (node->state == NODE_UP) {
            uint64_t down_ns = world_around(&world->fault_prng, world->options->timeout_ns / 4);
            node_crash(world, node, world->now_ns + down_ns);
            has_crashed = true;
        }
    }
    return has_crashed;
}

static bool crash_armed(struct world *world, struct world_node *node, enum world_fault fault)
{
    if (node->state != NODE_UP || !faults_may_impair(world, node->number)) {
        return false;
    }
    if (fault == WORLD_FAULT_crash_promise) {
        node->crash_at_promise = true;
    } else if (fault == WORLD_FAULT_crash_new_leader) {
        node->crash_at_lead = true;
    } else {
        node->crash_after = 1 + (uint32_t)prng_below(&world->fault_prng, CRASH_LATER_MAX);
    }
    return true;
}

static bool pause_node(struct world *world, struct world_node *node)
{
    if (node->state != NODE_UP || !faults_may_impair(world, node->number)) {
        return false;
    }
    node->paused_ns =
        world->now_ns + world_around(&world->fault_prng, world->options->fault_life_ns);
    node_schedule(world, node);
    return true;
}

static bool sync_fail(struct world *world, struct world_node *node)
{
    if (node->state != NODE_UP || node->may_fail || !faults_may_impair(world, node->number)) {
        return false;
    }
    const struct sim_fault fault = {.kind = SIM_WRITE,
                                    .name = "/wal/",
                                    .nth = 1 + prng_below(&world->fault_prng, DRAWS_MAX),
                                    .effect = SIM_FAIL};
    sim_fault_add(node->sim, &fault);
    node->may_fail = true;
    return true;
}

static bool wall_jump(struct world *world, struct world_node *node, enum world_fault fault)
{
    int64_t step_ms = prng_between(&world->fault_prng, -JUMP_HOURS_MAX, JUMP_HOURS_MAX) * HOUR_MS;
    if (fault == WORLD_FAULT_clock_jump_years) { /* Forward, backward, or back to the present. */
        step_ms = step_ms > node->wall_ms ? TEN_YEARS_MS : -TEN_YEARS_MS;
    }
    node->wall_ms += step_ms;
    if (node->state != NODE_DOWN) {
        sim_step_wall(node->sim, step_ms);
    }
    return true;
}

static bool transfer_leadership(struct world *world)
{
    uint32_t log = (uint32_t)prng_below(&world->fault_prng, world->options->logs);
    int32_t leader = world_leader(world, log);
    int32_t to = draw_node(world);
    if (leader == NO_NODE || to == leader) {
        return false;
    }
    struct world_node *node = &world->nodes[leader];
    if (node->paused_ns > world->now_ns) {
        return false;
    }
    node_clock_set(world, node);
    replica_transfer_leadership(node->replicas[log].replica, &world->nodes[to].self);
    node_tick(world, node);
    return true;
}

/* Crash @node and replace its disk, so that it rejoins as a new replica. */
static bool disk_lose(struct world *world, struct world_node *node)
{
    if (!members_may_lose(world) || !crash(world, node->number, world->options->fault_life_ns)) {
        return false;
    }
    members_lose(world, node);
    return true;
}

static bool inject(struct world *world, enum world_fault fault)
{
    int32_t number = draw_node(world);
    struct world_node *node = &world->nodes[number];
    switch (fault) {
    case WORLD_FAULT_crash:
        return crash(world, number, world->options->fault_life_ns);
    case WORLD_FAULT_crash_leader:
        return crash(world, draw_leader(world), world->options->fault_life_ns);
    case WORLD_FAULT_quick_restart:
        return crash(world, number, world->options->timeout_ns / QUICK_RESTART_DIVISOR);
    case WORLD_FAULT_crash_later:
    case WORLD_FAULT_crash_promise:
    case WORLD_FAULT_crash_new_leader:
        return crash_armed(world, node, fault);
    case WORLD_FAULT_crash_all:
        return crash_all(world);
    case WORLD_FAULT_isolate_leader:
    case WORLD_FAULT_cut_leader:
    case WORLD_FAULT_stale_election:
    case WORLD_FAULT_follower_stall:
        return timed_fault_start(world, fault, draw_leader(world));
    case WORLD_FAULT_isolate:
    case WORLD_FAULT_cut_in:
    case WORLD_FAULT_cut_out:
    case WORLD_FAULT_cut_link:
    case WORLD_FAULT_split:
    case WORLD_FAULT_packet_loss:
    case WORLD_FAULT_slow_link:
    case WORLD_FAULT_slow_disk:
    case WORLD_FAULT_disk_full:
    case WORLD_FAULT_swap_disks:
        return timed_fault_start(world, fault, number);
    case WORLD_FAULT_pause:
        return pause_node(world, node);
    case WORLD_FAULT_sync_error:
        return sync_fail(world, node);
    case WORLD_FAULT_clock_jump:
    case WORLD_FAULT_clock_jump_years:
        return wall_jump(world, node, fault);
    case WORLD_FAULT_transfer_leader:
        return transfer_leadership(world);
    case WORLD_FAULT_reconfigure:
        return members_change(world);
    case WORLD_FAULT_lost_disk:
        return disk_lose(world, node);
    case WORLD_FAULT_roll_back:
    case WORLD_FAULT_bit_flip:
    case WORLD_FAULT_empty_disk:
    case WORLD_FAULT_lost_write:
    case WORLD_FAULT_misdirected_write:
    case WORLD_FAULT_disjoint_corruption:
        return rollback_begin(world, node, fault);
    case WORLD_FAULT_END:
        return false;
    }
    return false;
}

/* -- Scheduling -- */

static enum world_fault draw_fault(struct world *world)
{
    uint64_t sum = 0;
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        sum += world->options->weights[fault];
    }
    if (sum == 0) {
        return WORLD_FAULT_END;
    }
    uint64_t drawn = prng_below(&world->fault_prng, sum);
    int fault = 0;
    while (drawn >= world->options->weights[fault]) {
        drawn -= world->options->weights[fault];
        fault++;
    }
    return (enum world_fault)fault;
}

static void schedule(struct world *world)
{
    uint64_t next_ns = world->fault_next_ns;
    uint64_t look_ns = rollback_next_ns(world);
    next_ns = look_ns < next_ns ? look_ns : next_ns;
    for (uint32_t index = 0; index < world->active_count; index++) {
        uint64_t end_ns = world->actives[index].end_ns;
        next_ns = end_ns < next_ns ? end_ns : next_ns;
    }
    world->next_ns[ACTOR_FAULTS] = next_ns;
}

static void fault_begin(struct world *world)
{
    world->fault_next_ns =
        world->now_ns + 1 + world_around(&world->fault_prng, world->options->fault_ns);
    if (rollback_is_on(world)) {
        return;
    }
    enum world_fault fault = draw_fault(world);
    HISTORY(world, NO_NODE, WORLD_LOGS_MAX, "fault: %s", world_fault_name(fault));
    if (fault != WORLD_FAULT_END && inject(world, fault)) {
        world->result->faults[fault]++;
        world->fault_total++;
    }
}

void faults_run_event(struct world *world)
{
    for (uint32_t index = world->active_count; index > 0; index--) {
        if (world->actives[index - 1].end_ns <= world->now_ns) {
            timed_fault_end(world, index - 1);
        }
    }
    if (rollback_is_on(world)) {
        rollback_poll(world);
    }
    if (world->fault_next_ns <= world->now_ns && !world->is_over) {
        fault_begin(world);
    }
    schedule(world);
}

void faults_end(struct world *world)
{
    world->lull_ns = 0;
    world->is_ending = true;
    while (world->active_count > 0) {
        timed_fault_end(world, world->active_count - 1);
    }
    for (int32_t number = 0; number < world->options->nodes; number++) {
        struct world_node *node = &world->nodes[number];
        node->paused_ns = 0;
        node->impaired = 0;
        node->slow_disk = 0;
        node->stalls = 0;
        node->crash_after = 0;
        node->crash_at_promise = false;
        node->crash_at_lead = false;
        if (node->state == NODE_UP) {
            sim_faults_clear(node->sim);
            node_latency_set(world, node);
        }
        node_schedule(world, node);
    }
    network_heal(world);
    world->fault_next_ns = NEVER;
    world->next_ns[ACTOR_FAULTS] = NEVER;
}
