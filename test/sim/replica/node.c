/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starts, runs and crashes a simulated node.
 *
 *      DOWN --start_ns--> OPENING --recovery time has passed--> UP --crash--> DOWN
 *
 * Recovery uses blocking calls, so it runs in one step and advances the node's clock. The node
 * stays unreachable until global time catches up. A crash during recovery is simulated with an
 * image from a recording.
 *
 * Events are scheduled in global time, but code on the node sees its local clock, which drifts:
 *
 *      local = local_ns + (world - world_ns) * (1 + drift)
 */
#include <inttypes.h>
#include <string.h>

#include "io/turn.h"
#include "partition/shard/internal.h"
#include "sim/replica/internal.h"

enum { LEAD_EVENTS_MAX = 40, STALL_EVENTS_MAX = 200, STALL_TIMEOUTS = 4, SLOW_SPAN = 10 };

#define CLOCK_START_MAX (3600 * NS_PER_S)

/* -- Clocks -- */

static uint64_t local_of(const struct world_node *node, uint64_t world_ns)
{
    ASSERT(world_ns >= node->world_ns);
    uint64_t passed = world_ns - node->world_ns;
    return node->local_ns + passed * (uint64_t)((int64_t)MILLION + node->drift_ppm) / MILLION;
}

/* Return the first global time at which the node's clock reads at least @local_ns. */
static uint64_t world_of(const struct world_node *node, uint64_t local_ns)
{
    if (local_ns == NEVER || local_ns <= node->local_ns) {
        return local_ns == NEVER ? NEVER : node->world_ns;
    }
    uint64_t rate = (uint64_t)((int64_t)MILLION + node->drift_ppm);
    return node->world_ns + ((local_ns - node->local_ns) * MILLION + rate - 1) / rate;
}

void node_clock_set(struct world *world, struct world_node *node)
{
    ASSERT(node->state != NODE_DOWN);
    sim_set_now(node->sim, local_of(node, world->now_ns));
}

void node_latency_set(const struct world *world, const struct world_node *node)
{
    const struct world_options *options = world->options;
    bool is_slow = node->slow_disk > 0;
    if (node->state == NODE_UP && node->stalls > 0) {
        sim_set_latency(node->sim, options->timeout_ns, STALL_TIMEOUTS * options->timeout_ns);
    } else if (node->state == NODE_UP) {
        sim_set_latency(node->sim,
                        is_slow ? options->slow_ns_max / SLOW_SPAN : options->disk_ns_min,
                        is_slow ? options->slow_ns_max : options->disk_ns_max);
    }
}

/* -- Start -- */

struct replica_id node_name(const struct world_node *node)
{
    return (struct replica_id){.node = {node->machine + 1}, .storage = node->self.storage};
}

static void msg_send(void *ctx, const struct replica_id *to, const struct peer_msg *inner)
{
    struct world_replica *replica = ctx;
    struct world *world = replica->world;
    struct world_node *node = &world->nodes[replica->node];
    int32_t receiver =
        world->nodes[to->node.value - 1].machine; /* A disk swap is its own inverse. */
    if (node->state != NODE_UP || receiver == node->number) {
        return; /* The node is closing, or is sending to its own swapped disk. */
    }
    struct world_msg msg = {.kind = MSG_MESSAGE,
                            .from = replica->node,
                            .to = receiver,
                            .log = replica->log,
                            .inner = *inner};
    checker_on_send(world, replica, &msg);
    network_send(world, &msg);
}

static uint64_t heartbeat_ns(const struct world_heartbeat *heartbeat,
                             const struct replica_id *from,
                             int32_t epoch)
{
    return heartbeat->epoch == epoch && replica_id_equal(&heartbeat->from, from)
               ? heartbeat->time_ns
               : 0;
}

static uint64_t heard_ns(void *ctx, const struct replica_id *leader, int32_t epoch)
{
    const struct world_replica *replica = ctx;
    return heartbeat_ns(&replica->heard[leader->node.value - 1], leader, epoch);
}

static uint64_t confirmed_ns(void *ctx, const struct replica_id *voter, int32_t epoch)
{
    const struct world_replica *replica = ctx;
    return heartbeat_ns(&replica->confirmed[voter->node.value - 1], voter, epoch);
}

static bool members_open(struct world *world, struct world_node *node, struct pyr_error *error)
{
    uint64_t run = prng_next(&world->node_prng);
    for (uint32_t log = 0; log < world->options->logs; log++) {
        struct world_replica *replica = &node->replicas[log];
        bool asks = network_polls_liveness(world, node->number);
        memset(replica->heard, 0, sizeof replica->heard);
        memset(replica->confirmed, 0, sizeof replica->confirmed);
        const struct replica_options options = {.config = &world->config,
                                                .self = node_name(node),
                                                .incarnation = node->incarnation,
                                                .boot_id = run,
                                                .timeout_ns = world->options->timeout_ns,
                                                .seed = prng_next(&world->node_prng),
                                                .start_wait_ns = world->options->start_wait_ns,
                                                .snapshot_interval_bytes =
                                                    world->options->snapshot_bytes,
                                                .has_peers = world->options->nodes > 1,
                                                .send = msg_send,
                                                .ctx = replica,
                                                .last_heartbeat_ns = asks ? heard_ns : nullptr,
                                                .confirmed_ns = asks ? confirmed_ns : nullptr};
        if (replica_open(replica->partition, &options, &replica->replica, error) != PYR_OK) {
            return false;
        }
        replica->place = (struct cache_cursor){0};
    }
    return true;
}

static void sim_begin(struct world *world, struct world_node *node)
{
    const struct world_options *options = world->options;
    node->world_ns = world->now_ns;
    node->local_ns = NS_PER_S + prng_below(&world->node_prng, CLOCK_START_MAX);
    node->drift_ppm = (int32_t)prng_between(&world->node_prng, -(int64_t)options->drift_ppm_max,
                                            options->drift_ppm_max);
    node->sim = sim_create(&(struct sim_options){.disk = node->disk,
                                                 .seed = prng_next(&world->node_prng),
                                                 .latency_ns_min = options->disk_ns_min,
                                                 .latency_ns_max = options->disk_ns_max,
                                                 .now_ns = node->local_ns});
    sim_step_wall(node->sim,
                  (int64_t)(world->now_ns / NS_PER_MS) - (int64_t)(node->local_ns / NS_PER_MS));
}

/* Crash the node at a random point of its recovery, which was recorded from event @first on. */
static bool crash_during_recovery(struct world *world, struct world_node *node, size_t first)
{
    size_t count = sim_record_count(node->disk);
    if (count == first) {
        return false;
    }
    size_t event = first + (size_t)prng_below(&world->node_prng, count - first);
    uint64_t mark = 0;
    struct sim_disk *image =
        sim_record_image(node->disk, event, SIM_CRASH_RANDOM, prng_next(&world->node_prng), &mark);
    world_disk_close(node);
    sim_disk_destroy(node->disk);
    node->disk = image;
    node->state = NODE_DOWN;
    node->start_ns =
        world->now_ns + world_around(&world->node_prng, world->options->fault_life_ns / 4);
    world_count(world, WORLD_COUNT_crashes_in_recovery);
    world_count(world, WORLD_COUNT_crashes);
    HISTORY(world, node->number, WORLD_LOGS_MAX, "crashes during recovery");
    return true;
}

static void node_start(struct world *world, struct world_node *node)
{
    struct pyr_error error = {0};
    bool is_first = node->incarnation == 0;
    bool is_recorded = !is_first && world->phase == PHASE_FAULTS && !rollback_is_on(world) &&
                       prng_below(&world->node_prng, THOUSAND) < world->options->crash_in_recovery;
    node->incarnation++;
    if (world->options->weights[WORLD_FAULT_roll_back] > 0 && !is_first) {
        sim_disk_destroy(node->disk_before);
        node->disk_before = sim_disk_copy(node->disk);
    }
    sim_begin(world, node);
    size_t recorded_first = sim_record_count(node->disk);
    if (is_recorded) {
        sim_record_start(node->disk);
    }
    node->state = NODE_OPENING;
    bool is_open = world_disk_open(world->options, node, &error);
    /* The store opens with the right time, which a real node would get from its peers. */
    sim_step_wall(node->sim, node->wall_ms);
    if (is_recorded) {
        sim_record_stop(node->disk);
    }
    if (is_open && is_recorded && crash_during_recovery(world, node, recorded_first)) {
        return;
    }
    if (!is_open && node->full_disk > 0) { /* An expected startup failure. */
        world_disk_close(node);
        node->state = NODE_DOWN;
        node->start_ns = world->now_ns + world->options->fault_life_ns + 1;
        world_count(world, WORLD_COUNT_failed_starts);
        return;
    }
    is_open = is_open && members_open(world, node, &error);
    if (!is_open && node->is_damaged) {
        rollback_refused(world, node, &error);
        return;
    }
    if (!is_open) {
        world_violate(world, "node %d failed to start: %s", node->number + 1, error.message);
        return;
    }
    node->ready_ns = world_of(node, sim_now_ns(node->sim));
    if (!is_first) {
        world_count(world, WORLD_COUNT_starts);
    }
    for (uint32_t log = 0; log < world->options->logs; log++) {
        const struct partition *partition = node->replicas[log].partition;
        if (partition->is_inline && partition->offset_end > 0) {
            world_count(world, WORLD_COUNT_inline_starts);
        }
    }
}

static void node_ready(struct world *world, struct world_node *node)
{
    node->state = NODE_UP;
    node->heartbeat_ns = 0;
    node->crash_after = 0;
    node->crash_at_promise = false;
    node->crash_at_lead = false;
    node->may_fail = false;
    node_latency_set(world, node);
    for (uint32_t log = 0; log < world->options->logs; log++) {
        checker_on_start(world, &node->replicas[log]);
    }
    HISTORY(world, node->number, WORLD_LOGS_MAX, "is up");
}

void node_init(struct world *world, int32_t number, struct sim_disk *disk)
{
    struct world_node *node = &world->nodes[number];
    node->number = number;
    node->machine = number;
    node->disk = disk;
    node->self = world->config.voters[number];
    for (uint32_t log = 0; log < WORLD_LOGS_MAX; log++) {
        node->replicas[log].world = world;
        node->replicas[log].node = number;
        node->replicas[log].log = log;
    }
    node_schedule(world, node);
}

/* -- Crash -- */

void node_crash(struct world *world, struct world_node *node, uint64_t start_ns)
{
    ASSERT(node->state != NODE_DOWN);
    HISTORY(world, node->number, WORLD_LOGS_MAX, "crashes");
    if (node->state == NODE_UP) {
        world->result->counts[WORLD_COUNT_checkpoints] += node->shard->checkpoint.count;
        reads_forget(world, node);
        for (uint32_t log = 0; log < world->options->logs; log++) {
            checker_on_crash(&node->replicas[log]);
            clients_forget(world, &node->replicas[log]);
        }
    }
    world_mix(world, sim_trace(node->sim));
    node->state = NODE_DOWN;
    if (prng_below(&world->node_prng, 2) == 0) {
        network_forget(world, node->number);
    }
    struct sim_disk *image =
        sim_disk_crash(node->disk, SIM_CRASH_RANDOM, prng_next(&world->node_prng));
    world_disk_close(node);
    sim_disk_destroy(node->disk);
    node->disk = image;
    node->start_ns = start_ns;
    node->paused_ns = 0;
    world_count(world, WORLD_COUNT_crashes);
    node_schedule(world, node);
}

void node_deinit(struct world *world, struct world_node *node)
{
    if (node->state != NODE_DOWN) {
        if (node->state == NODE_UP) {
            world->result->counts[WORLD_COUNT_checkpoints] += node->shard->checkpoint.count;
            reads_forget(world, node);
        }
        world_mix(world, sim_trace(node->sim));
        node->state = NODE_DOWN;
        world_disk_close(node);
    }
    sim_disk_destroy(node->disk);
    sim_disk_destroy(node->disk_before);
}

/* -- Event loop -- */

/* Send @heartbeat to all other nodes. */
static void heartbeat_send(struct world *world, struct world_msg *heartbeat)
{
    for (int32_t other = 0; other < world->options->nodes; other++) {
        heartbeat->to = other;
        if (other != heartbeat->from) {
            world_count(world, WORLD_COUNT_heartbeats);
            network_send(world, heartbeat);
        }
    }
}

static void heartbeats_send(struct world *world, struct world_node *node)
{
    uint64_t now_ns = sim_now_ns(node->sim);
    node->heartbeat_ns = now_ns + world->options->heartbeat_ns;
    for (uint32_t log = 0; log < world->options->logs; log++) {
        struct world_msg msg = {.kind = MSG_LIVE,
                                .from = node->number,
                                .self = node_name(node),
                                .log = log,
                                .sent_ns = now_ns,
                                .committed = node->replicas[log].partition->offset_committed};
        if (!replica_leads(node->replicas[log].replica, &msg.epoch)) {
            continue;
        }
        heartbeat_send(world, &msg);
    }
}

void node_schedule(struct world *world, struct world_node *node)
{
    uint64_t *next_ns = &world->next_ns[node->number];
    switch (node->state) {
    case NODE_DOWN:
        *next_ns = node->start_ns;
        return;
    case NODE_OPENING:
        *next_ns = node->ready_ns;
        return;
    case NODE_UP:
        break;
    }
    uint64_t local_ns = sim_next_ns(node->sim, node->loop);
    local_ns = node->heartbeat_ns < local_ns ? node->heartbeat_ns : local_ns;
    *next_ns = world_of(node, local_ns);
    *next_ns = node->paused_ns > *next_ns ? node->paused_ns : *next_ns;
}

/* Return whether the node must crash now, because its WAL failed or a scheduled crash is due. */
static bool must_crash(struct world *world, struct world_node *node)
{
    struct pyr_error error;
    if (shard_health(node->shard, &error) != PYR_OK) {
        if (!node->may_fail && !node->is_damaged) {
            world_violate(world, "node %d: %s", node->number + 1, error.message);
        }
        return true;
    }
    if (node->crash_after > 0) {
        node->crash_after--;
        return node->crash_after == 0;
    }
    return false;
}

/* Randomly schedule a crash soon after the node started an epoch or truncated its log. */
static void crash_arm(struct world *world,
                      struct world_node *node,
                      bool has_opened,
                      bool has_truncated)
{
    const struct world_options *options = world->options;
    if (world->phase != PHASE_FAULTS || rollback_is_on(world) || node->crash_after > 0 ||
        (!has_opened && !has_truncated)) {
        return;
    }
    if (has_truncated && node->stalls > 0) { /* The new tail will take long to become durable. */
        node->crash_after = 1 + (uint32_t)prng_below(&world->node_prng, STALL_EVENTS_MAX);
        return;
    }
    uint64_t chance = has_opened ? options->crash_after_election : options->crash_after_truncate;
    bool is_drawn = prng_below(&world->node_prng, THOUSAND) < chance;
    if (is_drawn || (has_opened && node->crash_at_lead)) {
        node->crash_at_lead = false;
        node->crash_after = 1 + (uint32_t)prng_below(&world->node_prng, LEAD_EVENTS_MAX);
    }
}

void node_tick(struct world *world, struct world_node *node)
{
    ASSERT(node->state == NODE_UP);
    uint64_t promises = world->result->counts[WORLD_COUNT_promises];
    uint64_t truncations = world->result->counts[WORLD_COUNT_truncations];
    uint64_t openings = world->result->counts[WORLD_COUNT_epoch_starts];
    struct io_turn turn;
    io_turn_begin(&turn, node->loop);
    (void)io_loop_dispatch(node->loop);
    shard_step(node->shard);
    shard_replicas_step(node->shard);
    sim_turn_end();
    if (node->heartbeat_ns <= sim_now_ns(node->sim)) {
        heartbeats_send(world, node);
    }
    shard_kick(node->shard);
    for (uint32_t log = 0; log < world->options->logs && !world->is_over; log++) {
        checker_check_replica(world, &node->replicas[log]);
    }
    if (node->reads > 0 && !world->is_over) {
        reads_poll(world, node);
    }
    bool has_opened = world->result->counts[WORLD_COUNT_epoch_starts] > openings;
    bool has_truncated = world->result->counts[WORLD_COUNT_truncations] > truncations;
    crash_arm(world, node, has_opened, has_truncated);
    bool has_promised = world->result->counts[WORLD_COUNT_promises] > promises;
    if (must_crash(world, node) || (node->crash_at_promise && has_promised)) {
        uint64_t down_ns = world_around(&world->node_prng, world->options->fault_life_ns);
        node_crash(world, node, world->now_ns + down_ns);
        return;
    }
    node_schedule(world, node);
}

void node_run_event(struct world *world, struct world_node *node)
{
    switch (node->state) {
    case NODE_DOWN:
        node_start(world, node);
        node_schedule(world, node);
        return;
    case NODE_OPENING:
        node_ready(world, node);
        node_clock_set(world, node);
        node_schedule(world, node);
        return;
    case NODE_UP:
        node_clock_set(world, node);
        if (node->paused_ns > 0) {
            node->paused_ns = 0;
            reads_at_once(world, node);
        }
        node_tick(world, node);
        return;
    }
}
