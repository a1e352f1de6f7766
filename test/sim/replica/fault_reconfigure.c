/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Membership changes and disk replacement.
 *
 * A simulated controller keeps a target configuration for each log and repeatedly asks the leader
 * to move to it. Faults change the target to other nodes or another W, or replace a node's disk
 * with an empty one that has a new storage ID. At the end, the target is all nodes again.
 *
 * The checker counts replicas using the newest committed configuration. That is valid because a
 * completed change leaves all earlier commits on W of the new voters. A lost disk still counts with
 * the data that it had. A configuration may contain only one lost disk, which is what write and
 * election quorums of at least 2 tolerate.
 */
#include <string.h>

#include "partition/state/config_history.h"
#include "sim/replica/internal.h"

enum { POLLS_PER_TIMEOUT = 6, VOTERS_MIN_LOSING = 3 };

/* -- Committed configurations -- */

void members_on_commit(struct world *world,
                       uint32_t index,
                       const struct batch_header *header,
                       struct bytes batch)
{
    struct config_history_row row;
    if (config_history_read_batch(batch, header, &row)) {
        world->logs[index].config = row;
        world_count(world, WORLD_COUNT_configurations);
    }
}

static int32_t count_replicas(const struct world *world,
                              const struct quorum_config *config,
                              const struct world_holders *holders)
{
    int32_t copies = 0;
    for (int32_t voter = 0; voter < config->rules.voter_count; voter++) {
        for (int32_t number = 0; number < world->options->nodes; number++) {
            copies += (holders->nodes >> number & 1) != 0 &&
                      replica_id_equal(&world->nodes[number].self, &config->voters[voter]);
        }
        for (uint32_t lost = 0; lost < world->lost_count; lost++) {
            copies += (holders->lost >> lost & 1) != 0 &&
                      replica_id_equal(&world->lost[lost].self, &config->voters[voter]);
        }
    }
    return copies;
}

int32_t members_missing(const struct world *world,
                        uint32_t index,
                        int64_t offset_end,
                        const struct world_holders *holders)
{
    /* The new configuration takes effect once it is in the leader's log, before it is committed. */
    const struct config_history_row *row = &world->logs[index].config;
    bool is_behind = row->is_joint && offset_end > row->offset_end;
    const struct quorum_config *config = is_behind ? &row->next : &row->config;
    return config->rules.write_quorum - count_replicas(world, config, holders);
}

/* -- Target configurations -- */

static void set_target(struct world *world, uint32_t index, const struct quorum_config *wanted)
{
    struct world_log *log = &world->logs[index];
    log->wanted = *wanted;
    log->is_settled = false;
    HISTORY(world, NO_NODE, index, "target is %d voters, W %d", wanted->rules.voter_count,
            wanted->rules.write_quorum);
}

bool members_change(struct world *world)
{
    const struct world_options *options = world->options;
    struct prng *prng = &world->fault_prng;
    bool may_lose = options->weights[WORLD_FAULT_lost_disk] > 0;
    uint32_t index = (uint32_t)prng_below(prng, options->logs);
    int32_t least = may_lose ? VOTERS_MIN_LOSING : 1;
    if (options->nodes < least) {
        return false;
    }
    int32_t count = least + (int32_t)prng_below(prng, (uint64_t)(options->nodes - least) + 1);
    int32_t write = may_lose ? 2 + (int32_t)prng_below(prng, (uint64_t)count - 2)
                             : 1 + (int32_t)prng_below(prng, (uint64_t)count);
    struct quorum_config wanted = {
        .rules = {.voter_count = count, .write_quorum = write, .read_quorum = count - write + 1}};
    int32_t first = (int32_t)prng_below(prng, (uint64_t)options->nodes);
    for (int32_t voter = 0; voter < count; voter++) {
        wanted.voters[voter] = world->nodes[(first + voter) % options->nodes].self;
    }
    set_target(world, index, &wanted);
    return true;
}

void members_restore(struct world *world)
{
    for (uint32_t index = 0; index < world->options->logs; index++) {
        struct quorum_config wanted = world->config;
        for (int32_t number = 0; number < world->options->nodes; number++) {
            wanted.voters[number] = world->nodes[number].self;
        }
        set_target(world, index, &wanted);
    }
}

void members_remove(struct world *world, uint32_t index, int32_t node)
{
    int32_t count = world->options->nodes - 1;
    int32_t write = world->config.rules.write_quorum;
    ASSERT(count >= VOTERS_MIN_LOSING);
    ASSERT(node >= 0 && node <= count);

    write = write < count ? write : count - 1;
    write = write > 2 ? write : 2;
    struct quorum_config wanted = {
        .rules = {.voter_count = count, .write_quorum = write, .read_quorum = count - write + 1}};
    for (int32_t voter = 0; voter < count; voter++) {
        wanted.voters[voter] = world->nodes[voter + (voter >= node)].self;
    }
    set_target(world, index, &wanted);
}

/* -- Lost disks -- */

/* Return whether no voter of @config has lost its disk. */
static bool has_all_disks(const struct world *world, const struct quorum_config *config)
{
    int32_t alive = 0;
    for (int32_t voter = 0; voter < config->rules.voter_count; voter++) {
        for (int32_t number = 0; number < world->options->nodes; number++) {
            alive += replica_id_equal(&world->nodes[number].self, &config->voters[voter]);
        }
    }
    return alive == config->rules.voter_count;
}

/* Return whether any node uses an uncommitted configuration of log @index. The next leader may need
 * a quorum of that one too. */
static bool is_changing(const struct world *world, uint32_t index)
{
    const struct config_history_row *row = &world->logs[index].config;
    bool is_changing = row->is_joint;
    for (int32_t number = 0; number < world->options->nodes; number++) {
        const struct world_replica *replica = &world->nodes[number].replicas[index];
        is_changing = is_changing || replica->config_end > row->offset_end;
    }
    return is_changing;
}

bool members_is_voter(const struct world *world, uint32_t index, int32_t node)
{
    const struct quorum_config *config = &world->logs[index].config.config;
    bool is_there = false;
    for (int32_t voter = 0; voter < config->rules.voter_count; voter++) {
        is_there = is_there || replica_id_equal(&config->voters[voter], &world->nodes[node].self);
    }
    return is_there;
}

bool members_may_lose(const struct world *world)
{
    bool may_lose = world->lost_count < LOST_MAX;
    for (uint32_t index = 0; index < world->options->logs; index++) {
        const struct config_history_row *row = &world->logs[index].config;
        const struct quorum_rules *rules = &row->config.rules;
        may_lose = may_lose && !is_changing(world, index) && rules->write_quorum >= 2 &&
                   quorum_election(rules) >= 2 && has_all_disks(world, &row->config);
    }
    return may_lose;
}

/* Replace @before with @node in the target configuration of log @index. */
static void replace_in_target(struct world *world,
                              uint32_t index,
                              const struct replica_id *before,
                              const struct replica_id *node)
{
    struct quorum_config wanted = world->logs[index].wanted;
    for (int32_t voter = 0; voter < wanted.rules.voter_count; voter++) {
        if (replica_id_equal(&wanted.voters[voter], before)) {
            wanted.voters[voter] = *node;
        }
    }
    set_target(world, index, &wanted);
}

void members_lose(struct world *world, struct world_node *node)
{
    ASSERT(node->state == NODE_DOWN);
    ASSERT(world->lost_count < LOST_MAX);
    struct world_lost *lost = &world->lost[world->lost_count++];
    lost->self = node->self;
    node->self.storage.value[1] = (uint8_t)world->lost_count;
    for (uint32_t index = 0; index < world->options->logs; index++) {
        struct world_replica *replica = &node->replicas[index];
        lost->kept[index] = replica->kept;
        replica->kept = (struct world_durable_state){0};
        replica->promise_sent = EPOCH_NONE;
        replica->heard_most = (struct world_heard){0};
        replace_in_target(world, index, &lost->self, &node->self);
    }
    sim_disk_destroy(node->disk);
    node->disk = world_disk_create(world->options);
    node->is_damaged = false;
    node->was_damaged = false;
    HISTORY(world, node->number, WORLD_LOGS_MAX, "gets an empty replacement disk");
}

/* -- The simulated controller -- */

static void request_change(struct world *world, struct world_node *node, uint32_t index)
{
    struct world_log *log = &world->logs[index];
    struct world_replica *replica = &node->replicas[index];
    int32_t epoch;
    struct pyr_error error;
    if (log->is_settled || node->state != NODE_UP || node->paused_ns > world->now_ns) {
        return;
    }
    node_clock_set(world, node);
    if (!replica_leads(replica->replica, &epoch)) {
        return;
    }
    enum pyr_err err = replica_reconfigure(replica->replica, &log->wanted, -1, &error);
    if (err == PYR_OK && !log->is_settled) {
        log->is_settled = true;
        HISTORY(world, node->number, index, "reaches the target configuration");
    } else if (err != PYR_OK && err != PYR_ERR_BUSY && err != PYR_ERR_NOT_LEADER &&
               err != PYR_ERR_DISK_FULL && replica_health(replica->replica, nullptr) == PYR_OK) {
        world_violate(world, "node %d log %u: reconfiguration failed: %s", node->number + 1, index,
                      error.message);
    }
    node_tick(world, node);
}

void members_run_event(struct world *world)
{
    world->next_ns[ACTOR_MEMBERS] =
        world->now_ns + 1 + world->options->timeout_ns / POLLS_PER_TIMEOUT;
    for (uint32_t index = 0; index < world->options->logs; index++) {
        for (int32_t number = 0; number < world->options->nodes && !world->is_over; number++) {
            request_change(world, &world->nodes[number], index);
        }
    }
}

void members_begin(struct world *world)
{
    const uint32_t *weights = world->options->weights;
    world->has_changes = weights[WORLD_FAULT_reconfigure] > 0 ||
                         weights[WORLD_FAULT_lost_disk] > 0 || weights[WORLD_FAULT_roll_back] > 0 ||
                         weights[WORLD_FAULT_bit_flip] > 0 || weights[WORLD_FAULT_empty_disk] > 0 ||
                         weights[WORLD_FAULT_lost_write] > 0 ||
                         weights[WORLD_FAULT_misdirected_write] > 0;
    world->next_ns[ACTOR_MEMBERS] = world->has_changes ? world->now_ns : NEVER;
    for (uint32_t index = 0; index < world->options->logs; index++) {
        world->logs[index].config = (struct config_history_row){.config = world->config};
        world->logs[index].wanted = world->config;
        world->logs[index].is_settled = true;
    }
}
