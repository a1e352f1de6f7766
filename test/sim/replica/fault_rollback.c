/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restarts a node with a rolled-back or corrupted disk.
 *
 *      WANTED --no other faults--> AWAY --start--> BACK --peers saw more--> disk replaced
 *         |                         ^                |
 *         +--> bad write -----------+                +-- peers saw nothing more: continues
 *
 * A rollback can be detected only by a peer that saw the lost state. So no other fault starts until
 * the node has checked with its peers. If it lost state, it must stop participating, and it gets an
 * empty disk with a new storage ID, like any node that loses its disk.
 *
 * Half of the time all nodes lose power at the same moment. Peers may then forget what they saw,
 * and the node may participate. No data may be lost even so; other faults stay off until the node
 * again has everything that was acknowledged.
 *
 * In runs with membership changes, one rollback in four happens while the first log's leader is
 * being removed. Only that leader has seen the newest state, and the old disk may not know it as a
 * member. The requirement is then only that no data is lost.
 *
 * A disk with flipped bits is read in full until peers have repaired it. If the node refuses to
 * start, it gets an empty disk. The same applies to a bad write: one write is lost or misdirected,
 * the node runs on unaware, and then it crashes.
 *
 * The checker derives what peers saw from delivered messages, not from the nodes' own state.
 */
#include <inttypes.h>

#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "sim/io/damage.h"
#include "sim/replica/internal.h"

enum {
    CALM_TIMEOUTS = 60,
    DETECT_TIMEOUTS = 60,
    ROLLBACK_POLLS_PER_TIMEOUT = 8,
    POLLS_ON_REMOVAL = 64, /* A removed leader steps down within a quarter timeout. */
    FLIPS_MAX = 4,
    BAD_WRITE_TIMEOUTS = 6, /* The node crashes within this time. */
    ON_REMOVAL_ONE_IN = 4,  /* One in this many rollbacks. */
};

/* Time allowed for repair. A failed repair is retried after ten seconds. */
#define REPAIR_NS (25 * NS_PER_S)

bool rollback_is_on(const struct world *world)
{
    return world->rollback.state != ROLLBACK_NONE;
}

static void node_trust(struct world_node *node)
{
    if (node->is_damaged) { /* The saved disk is corrupted too; do not roll back to it. */
        sim_disk_destroy(node->disk_before);
        node->disk_before = nullptr;
        node->was_damaged = true;
    }
    node->is_rolled_back = false;
    node->is_damaged = false;
}

static void rollback_end(struct world *world)
{
    node_trust(&world->nodes[world->rollback.node]);
    world->rollback = (struct world_rollback){.node = NO_NODE};
}

void rollback_on_receive(struct world *world, const struct world_msg *msg)
{
    const struct consensus_message *message = &msg->inner.message;
    struct world_replica *replica = &world->nodes[msg->from].replicas[msg->log];
    struct world_heard *heard = &replica->heard_most;
    bool is_own = replica_id_equal(&msg->inner.envelope.from, &world->nodes[msg->from].self);
    if (!is_own || message->promised_epoch < heard->position.epoch) {
        return;
    }
    struct quorum_position position = {.epoch = message->promised_epoch};
    bool is_alike = message->kind == CONSENSUS_APPEND_RESPONSE &&
                    message->as.response.outcome == CONSENSUS_OUTCOME_MATCHED &&
                    message->epoch == message->promised_epoch;
    bool is_leading =
        message->kind == CONSENSUS_APPEND && message->epoch == message->promised_epoch;
    position.end = is_alike ? message->as.response.durable : 0;
    position.end = is_leading ? message->as.batches.durable : position.end;
    if (quorum_position_compare(position, heard->position) > 0) {
        *heard = (struct world_heard){.position = position,
                                      .by = msg->to,
                                      .incarnation = world->nodes[msg->to].incarnation};
    }
}

/* -- Injecting a rollback -- */

/* Save the current disk of @node as the rollback point. */
static void save_disk(struct world_node *node)
{
    sim_disk_destroy(node->disk_before);
    node->disk_before = sim_disk_crash(node->disk, SIM_CRASH_NONE, 0);
}

bool rollback_begin(struct world *world, struct world_node *node, enum world_fault fault)
{
    static const enum world_rollback_depth depths[WORLD_FAULT_END] = {
        [WORLD_FAULT_bit_flip] = ROLLBACK_DAMAGED,
        [WORLD_FAULT_empty_disk] = ROLLBACK_TO_NOTHING,
        [WORLD_FAULT_lost_write] = ROLLBACK_WRITE_LOST,
        [WORLD_FAULT_misdirected_write] = ROLLBACK_WRITE_MISDIRECTED,
        [WORLD_FAULT_disjoint_corruption] = ROLLBACK_DISJOINT_CORRUPTION,
    };

    if (rollback_is_on(world) || !members_may_lose(world) || node->state != NODE_UP) {
        return false;
    }
    world->rollback = (struct world_rollback){.state = ROLLBACK_WANTED,
                                              .node = node->number,
                                              .since_ns = world->now_ns};
    world->rollback.depth =
        (enum world_rollback_depth)prng_below(&world->fault_prng, ROLLBACK_TO_NOW + 1);
    if (fault != WORLD_FAULT_roll_back) {
        world->rollback.depth = depths[fault];
    }
    world->rollback.is_power_cut = prng_below(&world->fault_prng, 2) == 0;
    struct prng prng = prng_of(world->options->seed + world->now_ns, 9);
    world->rollback.on_leader_removal = world->rollback.depth < ROLLBACK_WRITE_LOST &&
                                        world->options->weights[WORLD_FAULT_reconfigure] > 0 &&
                                        world->options->nodes > 3 &&
                                        prng_below(&prng, ON_REMOVAL_ONE_IN) == 0;
    if (world->rollback.depth != ROLLBACK_TO_START || !node->disk_before) {
        save_disk(node);
    }
    for (int32_t number = 0; number < world->options->nodes; number++) {
        world->nodes[number].crash_at_promise = false;
        world->nodes[number].crash_at_lead = false;
    }
    return true;
}

static bool is_calm(const struct world *world)
{
    bool is_calm = world->active_count == 0;
    for (int32_t number = 0; number < world->options->nodes; number++) {
        const struct world_node *node = &world->nodes[number];
        is_calm = is_calm && node->state == NODE_UP && node->paused_ns <= world->now_ns &&
                  node->crash_after == 0 && !node->may_fail;
    }
    return is_calm;
}

/* Return whether another node leads log @index and has seen the newest state that @node sent. */
static bool is_known(struct world *world, const struct world_node *node, uint32_t index)
{
    const struct world_heard *heard = &node->replicas[index].heard_most;
    int32_t leader = world_leader(world, index);
    int32_t epoch;
    return leader != NO_NODE && leader != node->number && heard->by == leader &&
           heard->incarnation == world->nodes[leader].incarnation &&
           replica_leads(world->nodes[leader].replicas[index].replica, &epoch) &&
           epoch == heard->position.epoch && heard->position.end > 0 &&
           (world->logs[index].is_settled || (world->rollback.is_removal_requested && index == 0));
}

/* Request the removal of the first log's leader, and return whether it is now leading a
 * configuration that excludes it. */
static bool is_leaving(struct world *world)
{
    struct world_rollback *rollback = &world->rollback;
    int32_t leader = world_leader(world, 0);
    if (leader == NO_NODE || leader == rollback->node) {
        return false;
    }
    if (!rollback->is_removal_requested && world->logs[0].is_settled) {
        members_remove(world, 0, leader);
        rollback->is_removal_requested = true;
    }
    const struct consensus *core = replica_consensus(world->nodes[leader].replicas[0].replica);
    return core->number == QUORUM_NO_MEMBER && core->set.half_count == 1;
}

void rollback_damage(struct world *world, struct world_node *node)
{
    uint64_t flips = 1 + prng_below(&world->fault_prng, FLIPS_MAX);
    for (uint64_t flip = 0; flip < flips; flip++) {
        struct sim_flip place;
        bool has_flipped = sim_damage_flip(node->disk, &world->fault_prng, &place);
        HISTORY(world, node->number, WORLD_LOGS_MAX, "%s at %" PRId64 "%s", place.path,
                place.position, has_flipped ? ": a bit flips" : "");
    }
    node->is_damaged = true;
}

/* Apply the scheduled fault to the disk of @node, which is down. */
static void disk_change(struct world *world, struct world_node *node)
{
    if (world->rollback.depth == ROLLBACK_DAMAGED) {
        rollback_damage(world, node);
    }
    if (world->rollback.depth >= ROLLBACK_DAMAGED) {
        return;
    }
    sim_disk_destroy(node->disk);
    bool is_empty = world->rollback.depth == ROLLBACK_TO_NOTHING;
    node->disk = is_empty ? world_disk_create(world->options) : sim_disk_copy(node->disk_before);
}

/* Crash @node (which may be NO_NODE), and all other nodes if power is cut. */
static void crash_nodes(struct world *world, int32_t node)
{
    const struct world_rollback *rollback = &world->rollback;
    for (int32_t number = 0; number < world->options->nodes; number++) {
        bool crashes = rollback->is_power_cut || number == node;
        if (crashes && world->nodes[number].state != NODE_DOWN) {
            uint64_t down_ns = world->options->timeout_ns / 4;
            down_ns += rollback->is_power_cut ? prng_below(&world->fault_prng, down_ns) : 0;
            node_crash(world, &world->nodes[number], world->now_ns + down_ns);
            network_forget(world, number);
        }
    }
}

static void roll_back_disk(struct world *world, struct world_node *node)
{
    struct world_rollback *rollback = &world->rollback;
    crash_nodes(world, node->number);
    disk_change(world, node);
    sim_disk_set_space(node->disk, UINT64_MAX); /* The saved disk may have been full. */
    node->is_rolled_back = true;
    for (uint32_t index = 0; index < world->options->logs; index++) {
        node->replicas[index].heard_before = node->replicas[index].heard_most.position;
        rollback->acknowledged[index] = world->logs[index].acknowledged_end;
    }
    rollback->state = ROLLBACK_AWAY;
    rollback->since_ns = world->now_ns;
    world_count(world, WORLD_COUNT_rollbacks);
    if (rollback->is_power_cut) {
        world_count(world, WORLD_COUNT_power_cuts);
    }
    HISTORY(world, node->number, WORLD_LOGS_MAX, "has its disk rolled back");
}

/* -- Lost and misdirected writes -- */

static void bad_write_start(struct world *world, struct world_node *node)
{
    struct world_rollback *rollback = &world->rollback;
    struct prng *prng = &world->fault_prng;
    const struct sim_fault fault = sim_damage_bad_write(
        prng, rollback->depth == ROLLBACK_WRITE_LOST ? SIM_LOST : SIM_MISDIRECTED, "/log-");
    sim_fault_add(node->sim, &fault);
    node->is_damaged = true;
    node->is_rolled_back = true;
    rollback->state = ROLLBACK_BAD_WRITES;
    rollback->since_ns = world->now_ns;
    rollback->bad_writes_ns = prng_below(prng, BAD_WRITE_TIMEOUTS * world->options->timeout_ns);
    rollback->faults = sim_fault_count(node->sim);
    HISTORY(world, node->number, WORLD_LOGS_MAX,
            "its write %" PRIu64 " to %s will be lost or misdirected", fault.nth,
            fault.name ? fault.name : "any file");
}

static void bad_write_poll(struct world *world, struct world_node *node)
{
    const struct world_rollback *rollback = &world->rollback;
    bool is_up = node->state == NODE_UP;
    if (is_up && world->now_ns < rollback->since_ns + rollback->bad_writes_ns) {
        return;
    }
    if (is_up && sim_fault_count(node->sim) > rollback->faults) {
        world_count(world, WORLD_COUNT_bad_writes);
    }
    roll_back_disk(world, node);
}

/* -- Checking the outcome -- */

static bool has_forgotten(const struct world_replica *replica)
{
    return quorum_position_compare(replica->heard_before, replica->started) > 0 ||
           (replica->heard_before.epoch == replica->started.epoch && replica->has_other);
}

/* Return whether the only peer that saw the newest state of @replica cannot be asked: the old disk
 * does not know it, and it is no longer a voter. */
static bool is_witness_unreachable(const struct world *world, const struct world_replica *replica)
{
    return !replica->asks_witness && !members_is_voter(world, replica->log, replica->witness);
}

static bool pass(void *, const struct batch_header *, struct bytes)
{
    return true;
}

/* Return whether @replica has, and can read, everything that was acknowledged. */
static bool is_intact(struct world *world, struct world_replica *replica)
{
    struct partition *partition = replica->partition;
    int64_t end = partition->offset_committed;
    return end >= world->rollback.acknowledged[replica->log] &&
           read_walk(world, replica, partition->offset_start, end, pass, nullptr);
}

/* Return whether @replica has finished its rollback check. It must not participate if it lost state
 * that a peer has seen. */
static bool has_checked_rollback(struct world *world, struct world_replica *replica)
{
    const struct consensus *core = replica_consensus(replica->replica);
    const struct world_rollback *rollback = &world->rollback;
    if (core->rollback.is_checking || replica->replica->is_config_unknown) {
        return false;
    }
    bool takes_part = replica_health(replica->replica, nullptr) == PYR_OK;
    bool may_not_know = rollback->is_power_cut || rollback->depth >= ROLLBACK_DAMAGED ||
                        is_witness_unreachable(world, replica);
    bool is_voter = members_is_voter(world, replica->log, replica->node);
    if (takes_part && may_not_know && is_voter) {
        return is_intact(world, replica);
    }
    bool is_wrong = takes_part == has_forgotten(replica) && !world->nodes[replica->node].is_damaged;
    if (is_wrong && is_voter) {
        world_violate(world,
                      "node %d log %u: %s, although it had sent epoch %d and offset %" PRId64
                      " and restarted with %d and %" PRId64,
                      replica->node + 1, replica->log,
                      takes_part ? "participates" : "does not participate",
                      replica->heard_before.epoch, replica->heard_before.end,
                      replica->started.epoch, replica->started.end);
    }
    return true;
}

/* Return whether the disk of @node is still corrupted. A log that the node has left is never
 * repaired. */
static bool stays_damaged(struct world *world, struct world_node *node)
{
    bool is_intact = true;
    for (uint32_t index = 0; node->is_damaged && index < world->options->logs; index++) {
        struct world_replica *replica = &node->replicas[index];
        is_intact = is_intact && (members_is_voter(world, index, node->number) ||
                                  read_walk(world, replica, replica->partition->offset_start,
                                            replica->partition->offset_committed, pass, nullptr));
    }
    return !is_intact;
}

static void restarted_poll(struct world *world, struct world_node *node)
{
    bool has_failed = false;
    for (uint32_t index = 0; index < world->options->logs; index++) {
        if (!has_checked_rollback(world, &node->replicas[index])) {
            return;
        }
        has_failed = has_failed || replica_health(node->replicas[index].replica, nullptr) != PYR_OK;
    }
    if (has_failed) {
        world_count(world, WORLD_COUNT_rollbacks_lossy);
        node_crash(world, node, world->now_ns + world->options->timeout_ns / 4);
        members_lose(world, node);
        node_schedule(world, node);
    }
    for (uint32_t index = 0; index < world->options->logs; index++) {
        struct world_replica *replica = &node->replicas[index];
        replica->promise_sent =
            has_failed ? EPOCH_NONE : replica_consensus(replica->replica)->promised_epoch;
    }
    bool is_damaged = !has_failed && stays_damaged(world, node);
    rollback_end(world);
    node->is_damaged = is_damaged;
}

/* -- Corruption on all nodes -- */

static void repair_start(struct world *world)
{
    struct world_rollback *rollback = &world->rollback;
    for (uint32_t index = 0; index < world->options->logs; index++) {
        rollback->acknowledged[index] = world->logs[index].acknowledged_end;
    }
    disjoint_corruption_inject(world);
    crash_nodes(world, NO_NODE);
    rollback->state = ROLLBACK_REPAIRING;
    rollback->since_ns = world->now_ns;
}

/* Return whether @node can read all that was acknowledged of the logs that it votes in. */
static bool is_repaired(struct world *world, struct world_node *node)
{
    bool is_repaired = node->state == NODE_UP;
    for (uint32_t index = 0; node->state == NODE_UP && index < world->options->logs; index++) {
        struct world_replica *replica = &node->replicas[index];
        if (members_is_voter(world, index, node->number)) {
            is_repaired &= disjoint_corruption_is_repaired(world, replica) &&
                           is_intact(world, replica) && !replica->replica->is_config_unknown &&
                           !replica_consensus(replica->replica)->rollback.is_checking;
        }
    }
    return is_repaired;
}

static void repair_poll(struct world *world)
{
    bool are_repaired = true;
    for (int32_t number = 0; number < world->options->nodes; number++) {
        are_repaired &= is_repaired(world, &world->nodes[number]);
    }
    if (are_repaired) {
        for (int32_t number = 0; number < world->options->nodes; number++) {
            struct world_node *node = &world->nodes[number];
            bool is_damaged = stays_damaged(world, node);
            node_trust(node);
            node->is_damaged = is_damaged;
        }
        world->rollback = (struct world_rollback){.node = NO_NODE};
    } else if (world->now_ns > world->rollback.since_ns + REPAIR_NS +
                                   DETECT_TIMEOUTS * world->options->timeout_ns) {
        world_violate(world, "replicas corrupted at different offsets did not repair each other");
    }
}

/* -- Scheduling -- */

void rollback_refused(struct world *world, struct world_node *node, const struct pyr_error *error)
{
    HISTORY(world, node->number, WORLD_LOGS_MAX, "fails to start: %.120s", error->message);
    world_count(world, WORLD_COUNT_failed_starts);
    world_disk_close(node);
    node->state = NODE_DOWN;
    members_lose(world, node);
    node->start_ns = world->now_ns + world->options->timeout_ns / 4;
    if (rollback_is_on(world) && world->rollback.node == node->number) {
        rollback_end(world);
    }
}

/* Return whether the fault scheduled for @node can be injected safely now. */
static bool may_begin(struct world *world, struct world_node *node)
{
    bool may_be = is_calm(world) && members_may_lose(world);
    for (uint32_t index = 0; may_be && index < world->options->logs; index++) {
        may_be = is_known(world, node, index);
    }
    return may_be && (!world->rollback.on_leader_removal || is_leaving(world));
}

/* Inject the fault scheduled for @node, or cancel it if @waited timeouts is too long. */
static void scheduled_poll(struct world *world, struct world_node *node, uint64_t waited)
{
    enum world_rollback_depth depth = world->rollback.depth;
    bool may_be = may_begin(world, node);
    if (may_be && depth == ROLLBACK_DISJOINT_CORRUPTION) {
        repair_start(world);
    } else if (may_be && depth >= ROLLBACK_WRITE_LOST) {
        bad_write_start(world, node);
    } else if (may_be) {
        roll_back_disk(world, node);
    } else if (waited > CALM_TIMEOUTS) {
        rollback_end(world);
    } else if (depth == ROLLBACK_TO_NOW && node->state == NODE_UP) {
        save_disk(node);
    }
}

void rollback_poll(struct world *world)
{
    struct world_rollback *rollback = &world->rollback;
    struct world_node *node = &world->nodes[rollback->node];
    uint64_t waited = (world->now_ns - rollback->since_ns) / world->options->timeout_ns;
    if (rollback->state == ROLLBACK_AWAY && node->state == NODE_UP) {
        rollback->state = ROLLBACK_BACK;
    }
    if (rollback->state == ROLLBACK_REPAIRING) {
        repair_poll(world);
        return;
    }
    if (rollback->state == ROLLBACK_BACK) {
        restarted_poll(world, node);
    } else if (rollback->state == ROLLBACK_BAD_WRITES) {
        bad_write_poll(world, node);
    } else if (rollback->state == ROLLBACK_WANTED) {
        scheduled_poll(world, node, waited);
        return;
    }
    uint64_t patience =
        DETECT_TIMEOUTS + (node->is_damaged ? REPAIR_NS / world->options->timeout_ns : 0);
    if (rollback_is_on(world) && waited > patience) {
        world_violate(world, "node %d did not finish its rollback check in time", node->number + 1);
    }
}

uint64_t rollback_next_ns(const struct world *world)
{
    const struct world_rollback *rollback = &world->rollback;
    bool is_soon = rollback->state == ROLLBACK_WANTED && rollback->is_removal_requested;
    uint64_t looks = is_soon ? POLLS_ON_REMOVAL : ROLLBACK_POLLS_PER_TIMEOUT;
    return rollback_is_on(world) ? world->now_ns + 1 + world->options->timeout_ns / looks : NEVER;
}
