/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The scheduler and the phases of a run (see sim.h).
 *
 * The nodes, the network, the clients and the fault injector each publish the time of their next
 * event. The scheduler advances the clock to the earliest one and runs it.
 */
#include "sim/replica/sim.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "partition/state/state.h"
#include "sim/replica/check_kv.h"

enum { SETTLE_TIMEOUTS = 400, SETTLE_POLL_EVENTS = 16, MORE_WANTED = 1, AROUND_TENTHS = 20 };

enum { QUORUM_LOSS_TIMEOUTS = 24 }; /* Longer than any wait for peers at startup. */

/* Exceeds the longest delay before an append is written to a segment. */
#define IDLE_NS_MAX (10 * NS_PER_S)

/* -- Shared helpers -- */

void world_violate(struct world *world, const char *format, ...)
{
    world->is_over = true;
    if (world->result->verdict != WORLD_GOOD) {
        return;
    }
    world->result->verdict = WORLD_VIOLATED;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(world->result->violation, sizeof world->result->violation, format, arguments);
    va_end(arguments);
    HISTORY(world, NO_NODE, WORLD_LOGS_MAX, "VIOLATION: %s", world->result->violation);
    for (uint32_t log = 0; log < world->options->logs; log++) {
        HISTORY(world, NO_NODE, log, "at the end");
    }
}

void world_mix(struct world *world, uint64_t value)
{
    /* FNV-1a over words is enough to distinguish runs. */
    world->result->hash = (world->result->hash ^ value) * UINT64_C(0x100000001b3);
}

uint64_t world_around(struct prng *prng, uint64_t mean_ns)
{
    return mean_ns / 10 + prng_below(prng, mean_ns * (AROUND_TENTHS - 1) / 10 + 1);
}

int32_t world_leader(struct world *world, uint32_t log)
{
    uint64_t first = prng_below(&world->fault_prng, (uint64_t)world->options->nodes);
    for (int32_t index = 0; index < world->options->nodes; index++) {
        int32_t number = (int32_t)((first + (uint64_t)index) % (uint64_t)world->options->nodes);
        const struct world_node *node = &world->nodes[number];
        int32_t epoch;
        if (node->state == NODE_UP && replica_leads(node->replicas[log].replica, &epoch)) {
            return number;
        }
    }
    return NO_NODE;
}

/* -- Phases -- */

static bool is_in(const struct world *world, int32_t number)
{
    return (world->core >> number & 1) != 0;
}

/* Return whether every core node has committed the whole log, including a batch from this phase,
 * and has finished loading its producer state. */
static bool is_converged(struct world *world, uint32_t index)
{
    const struct world_log *log = &world->logs[index];
    if (log->phase_acknowledged < MORE_WANTED || !producers_are_done(world, log) ||
        !log->is_settled) {
        return false;
    }
    for (int32_t number = 0; number < world->options->nodes; number++) {
        const struct world_node *node = &world->nodes[number];
        const struct world_replica *replica = &node->replicas[index];
        if (!is_in(world, number)) {
            continue;
        }
        if (node->state != NODE_UP || replica->proposal_count > 0 ||
            replica->partition->offset_committed != log->committed_end ||
            replica->partition->offset_end != log->committed_end ||
            !replica_partition_state(replica->replica)->is_known) {
            return false;
        }
    }
    return true;
}

static void phase_begin(struct world *world, enum world_phase phase)
{
    world->phase = phase;
    world->phase_ns = world->now_ns;
    for (uint32_t log = 0; log < world->options->logs; log++) {
        world->logs[log].phase_acknowledged = 0;
    }
}

/* End all faults, start the core nodes, and keep the other nodes down. */
static void core_begin(struct world *world)
{
    const struct world_options *options = world->options;
    int32_t election = quorum_election(&world->config.rules);
    int32_t least = election > options->write_quorum ? election : options->write_quorum;
    uint64_t range = (uint64_t)(options->nodes - least) + 1;
    int32_t wanted = least + (int32_t)prng_below(&world->fault_prng, range);
    if (world->has_changes) { /* Each log may have a different replica set now. */
        wanted = options->nodes;
        members_restore(world);
    }
    world->core = 0;
    for (int32_t chosen = 0; chosen < wanted;) {
        uint64_t number = prng_below(&world->fault_prng, (uint64_t)options->nodes);
        chosen += (world->core >> number & 1) == 0;
        world->core |= UINT32_C(1) << number;
    }
    faults_end(world);
    for (int32_t number = 0; number < options->nodes; number++) {
        struct world_node *node = &world->nodes[number];
        if (!is_in(world, number) && node->state != NODE_DOWN) {
            node_crash(world, node, NEVER);
        }
        if (node->state == NODE_DOWN) {
            node->start_ns = is_in(world, number) ? world->now_ns : NEVER;
        }
        node_schedule(world, node);
    }
    HISTORY(world, NO_NODE, 0, "all faults end, core %x", world->core);
    phase_begin(world, PHASE_CORE);
}

static void all_begin(struct world *world)
{
    world->core = (UINT32_C(1) << world->options->nodes) - 1;
    for (int32_t number = 0; number < world->options->nodes; number++) {
        struct world_node *node = &world->nodes[number];
        if (node->state == NODE_DOWN) {
            node->start_ns = world->now_ns;
        }
        node_schedule(world, node);
    }
    HISTORY(world, NO_NODE, 0, "all nodes restart");
    phase_begin(world, PHASE_ALL);
}

/* Compare every core replica in full with the history and the models. */
static void verify_core(struct world *world)
{
    for (int32_t number = 0; number < world->options->nodes && !world->is_over; number++) {
        for (uint32_t log = 0; is_in(world, number) && log < world->options->logs; log++) {
            struct world_replica *replica = &world->nodes[number].replicas[log];
            checker_scan_log(world, replica, true);
            state_model_compare(world, replica);
            tables_compare(world, replica);
        }
    }
}

/* Crash all nodes, lose one disk more than an election tolerates, and corrupt the rest. No replica
 * may then lead (check_durability.c) or return wrong data. */
static void quorum_loss_start(struct world *world)
{
    int32_t nodes = world->options->nodes;
    int32_t left = quorum_election(&world->config.rules) - 1;
    int32_t first = (int32_t)prng_below(&world->fault_prng, (uint64_t)nodes);
    HISTORY(world, NO_NODE, 0, "all but %d disks are lost", left);
    for (int32_t count = 0; count < nodes; count++) {
        struct world_node *node = &world->nodes[(first + count) % nodes];
        node_crash(world, node, world->now_ns + world->options->timeout_ns);
        node->is_rolled_back = count < left;
        if (count < left) {
            rollback_damage(world, node);
        } else {
            members_lose(world, node);
        }
    }
    world_count(world, WORLD_COUNT_quorum_losses);
    phase_begin(world, PHASE_QUORUM_LOSS);
}

/* With clients stopped, every node must release its resources in time. */
static void idle_poll(struct world *world)
{
    const char *missing = nullptr;
    int32_t number = 0;
    for (; number < world->options->nodes && !missing; number++) {
        missing = find_unreleased(world, &world->nodes[number]);
    }
    bool goes_on =
        world->options->quorum_loss > 0 && world->lost_count + WORLD_NODES_MAX <= LOST_MAX;
    if (!missing && goes_on) {
        quorum_loss_start(world);
        return;
    }
    world->is_over = !missing;
    if (missing && world->now_ns > world->phase_ns + world->options->buffer_time_ns + IDLE_NS_MAX) {
        world_violate(world, "node %d did not become idle: it has %s", number, missing);
        world->result->verdict = WORLD_STUCK;
    }
}

static void convergence_poll(struct world *world)
{
    bool are_converged = true;
    for (uint32_t log = 0; log < world->options->logs && are_converged; log++) {
        are_converged = is_converged(world, log);
    }
    if (are_converged) {
        verify_core(world);
        if (world->phase == PHASE_CORE && !world->is_over) {
            world->result->heal_ns = world->now_ns - world->phase_ns;
            all_begin(world);
        } else {
            phase_begin(world, PHASE_IDLE);
        }
        return;
    }
    if (world->now_ns > world->phase_ns + SETTLE_TIMEOUTS * world->options->timeout_ns) {
        world_violate(world, "%s does not converge",
                      world->phase == PHASE_CORE ? "the core" : "the cluster");
        world->result->verdict = WORLD_STUCK;
    }
}

static void fault_phase_poll(struct world *world)
{
    const struct world_options *options = world->options;
    bool has_enough =
        world->result->counts[WORLD_COUNT_acknowledged] >= options->acknowledged_wanted &&
        world->fault_total >= options->faults_wanted &&
        world->result->counts[WORLD_COUNT_truncations] >= options->truncations_wanted;
    bool is_over = has_enough || world->now_ns >= options->fault_phase_ns_max;
    if (is_over && !rollback_is_on(world)) {
        world->result->fault_phase_ns = world->now_ns;
        core_begin(world);
    }
}

/* -- The run -- */

static void config_set(struct world *world)
{
    const struct world_options *options = world->options;
    world->config.rules = (struct quorum_rules){.voter_count = options->nodes,
                                                .write_quorum = options->write_quorum,
                                                .read_quorum = options->read_quorum,
                                                .unclean_election = options->unclean_election != 0};
    for (int32_t number = 0; number < options->nodes; number++) {
        world->config.voters[number] =
            (struct replica_id){.node = {number + 1}, .storage = {{(uint8_t)(number + 1)}}};
    }
}

static struct world *world_create(const struct world_options *options, struct world_result *result)
{
    struct world *world = calloc(1, sizeof *world);
    ASSERT(world);
    world->options = options;
    world->result = result;
    world->now_ns = NS_PER_MS;
    world->buffer = malloc(READ_BYTES);
    ASSERT(world->buffer);
    world->node_prng = prng_of(options->seed, 1);
    world->client_prng = prng_of(options->seed, 2);
    world->fault_prng = prng_of(options->seed, 3);
    world->checker_prng = prng_of(options->seed, 4);
    world->network.prng = prng_of(options->seed, 5);
    config_set(world);
    checker_init(world);
    tables_init(world);
    producers_begin(world);
    members_begin(world);
    network_init(world);
    struct sim_disk *disk = world_disk_create(options);
    for (int32_t number = 0; number < WORLD_NODES_MAX; number++) {
        world->next_ns[number] = NEVER;
    }
    for (int32_t number = 0; number < options->nodes; number++) {
        node_init(world, number, sim_disk_copy(disk));
    }
    sim_disk_destroy(disk);
    world->next_ns[ACTOR_CLIENTS] = world->now_ns + options->timeout_ns;
    world->fault_next_ns = world->now_ns + 2 * options->timeout_ns;
    world->next_ns[ACTOR_FAULTS] = world->fault_next_ns;
    return world;
}

static void world_destroy(struct world *world)
{
    for (int32_t number = 0; number < world->options->nodes; number++) {
        node_deinit(world, &world->nodes[number]);
    }
    checker_deinit(world);
    tables_deinit(world);
    network_deinit(world);
    free(world->buffer);
    free(world);
}

/* Run the earliest event. */
static void world_step(struct world *world)
{
    int first = 0;
    for (int actor = 1; actor < ACTORS; actor++) {
        first = world->next_ns[actor] < world->next_ns[first] ? actor : first;
    }
    uint64_t next_ns = world->next_ns[first];
    ASSERT(next_ns != NEVER);
    world->now_ns = next_ns > world->now_ns ? next_ns : world->now_ns;
    world_mix(world, world->now_ns);
    world_mix(world, (uint64_t)first);
    world_count(world, WORLD_COUNT_events);
    switch (first) {
    case ACTOR_NETWORK:
        network_deliver_next(world);
        return;
    case ACTOR_CLIENTS:
        clients_run_event(world);
        return;
    case ACTOR_FAULTS:
        faults_run_event(world);
        return;
    case ACTOR_MEMBERS:
        members_run_event(world);
        return;
    default:
        node_run_event(world, &world->nodes[first]);
        return;
    }
}

void world_run(const struct world_options *options, struct world_result *ret_result)
{
    ASSERT(options->nodes >= 1 && options->nodes <= WORLD_NODES_MAX);
    ASSERT(options->logs >= 1 && options->logs <= WORLD_LOGS_MAX);
    static_assert((int)WORLD_IN_FLIGHT_MAX < (int)PROPOSALS_MAX,
                  "every proposal must fit in a replica's ring");
    ASSERT(options->in_flight_max <= WORLD_IN_FLIGHT_MAX);
    *ret_result = (struct world_result){.hash = UINT64_C(0xcbf29ce484222325)};
    struct world *world = world_create(options, ret_result);
    while (!world->is_over) {
        world_step(world);
        if (world->is_over) {
            break;
        }
        if (world->phase == PHASE_FAULTS) {
            fault_phase_poll(world);
        } else if (ret_result->counts[WORLD_COUNT_events] % SETTLE_POLL_EVENTS != 0) {
            continue;
        } else if (world->phase == PHASE_QUORUM_LOSS) {
            world->is_over =
                world->now_ns > world->phase_ns + QUORUM_LOSS_TIMEOUTS * options->timeout_ns;
        } else if (world->phase == PHASE_IDLE) {
            idle_poll(world);
        } else {
            convergence_poll(world);
        }
    }
    ret_result->virtual_ns = world->now_ns;
    world_destroy(world);
}
