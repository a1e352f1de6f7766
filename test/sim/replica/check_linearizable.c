/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks linearizable reads: lease, barrier and quorum reads.
 *
 * A read records the acknowledged end offset when it starts. When the node allows the read, its
 * high watermark must be at least that offset. A read is abandoned after a few election timeouts,
 * or when its node crashes.
 */
#include "sim/replica/internal.h"

enum { LIFE_TIMEOUTS = 4 };

static void check_read(struct world *world, const struct world_read *read, const char *what)
{
    const struct world_replica *replica = &world->nodes[read->node].replicas[read->log];
    if (replica->partition->offset_committed < read->wanted_end) {
        world_violate(
            world,
            "node %d log %u: %s sees only up to %lld, but %lld was acknowledged before it started",
            read->node + 1, read->log, what, (long long)replica->partition->offset_committed,
            (long long)read->wanted_end);
    }
}

/* Poll @read, and return whether it has finished. */
static bool read_poll(struct world *world, struct world_read *read)
{
    struct world_replica *replica = &world->nodes[read->node].replicas[read->log];
    bool is_late = world->now_ns > read->begin_ns + LIFE_TIMEOUTS * world->options->timeout_ns;
    if (read->kind == READ_BARRIER) {
        if (replica_barrier_holds(replica->replica, read->since_ns)) {
            world_count(world, WORLD_COUNT_barrier_reads);
            check_read(world, read, "a barrier read");
            return true;
        }
        return is_late;
    }
    bool is_done = replica_read_step(replica->replica, &read->inner) == QUORUM_READ_DONE;
    if (is_done) {
        world_count(world, WORLD_COUNT_quorum_reads);
        const struct world_relaxed_ack *relaxed_ack = &world->logs[read->log].relaxed_ack;
        if (relaxed_ack->excused == read->excused && read->held_end > read->wanted_end) {
            read->wanted_end = read->held_end;
        }
        check_read(world, read, "a quorum read");
    }
    if (is_done || is_late) {
        replica_read_end(replica->replica, &read->inner);
    }
    return is_done || is_late;
}

void reads_at_once(struct world *world, struct world_node *node)
{
    for (uint32_t log = 0; log < world->options->logs && !world->is_over; log++) {
        struct world_replica *replica = &node->replicas[log];
        const struct world_read read = {.node = node->number,
                                        .log = log,
                                        .wanted_end = world->logs[log].acknowledged_end};
        checker_lease_read(world, replica);
        if (replica_barrier_holds(replica->replica, sim_now_ns(node->sim))) {
            check_read(world, &read, "an immediate barrier read");
        }
    }
}

void reads_poll(struct world *world, struct world_node *node)
{
    for (uint32_t index = 0; index < READS_MAX && node->reads > 0 && !world->is_over; index++) {
        struct world_read *read = &world->reads[index];
        if (read->kind != READ_NONE && read->node == node->number && read_poll(world, read)) {
            read->kind = READ_NONE;
            node->reads--;
        }
    }
}

void reads_forget(struct world *world, struct world_node *node)
{
    for (uint32_t index = 0; index < READS_MAX && node->reads > 0; index++) {
        struct world_read *read = &world->reads[index];
        if (read->kind == READ_NONE || read->node != node->number) {
            continue;
        }
        if (read->kind == READ_QUORUM) {
            replica_read_end(node->replicas[read->log].replica, &read->inner);
        }
        read->kind = READ_NONE;
        node->reads--;
    }
}

void reads_begin_at(struct world *world, int32_t number, uint32_t log)
{
    struct world_node *node = &world->nodes[number];
    struct replica *replica = node->replicas[log].replica;
    uint32_t index = 0;
    while (index < READS_MAX && world->reads[index].kind != READ_NONE) {
        index++;
    }
    if (index == READS_MAX) {
        return;
    }
    struct world_read *read = &world->reads[index];
    int32_t epoch;
    struct pyr_error error;
    bool is_barrier = replica_leads(replica, &epoch) && prng_below(&world->checker_prng, 2) == 0;
    *read = (struct world_read){.kind = is_barrier ? READ_BARRIER : READ_QUORUM,
                                .node = number,
                                .log = log,
                                .begin_ns = world->now_ns,
                                .since_ns = sim_now_ns(node->sim),
                                .wanted_end = world->logs[log].acknowledged_end,
                                .held_end = relaxed_ack_end(&world->logs[log].relaxed_ack),
                                .excused = world->logs[log].relaxed_ack.excused};
    if (!is_barrier && replica_read_start(replica, &read->inner, &error) != PYR_OK) {
        read->kind = READ_NONE;
        return;
    }
    node->reads++;
}
