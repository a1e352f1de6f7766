/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated operator who reassigns random partitions to random nodes while faults are injected.
 *
 * Occasionally it decommissions a node instead, or cancels that. It does not wait for a
 * reassignment to finish, so many are changed or reverted midway. check_final.c verifies that all
 * of them finish and that no stray replica remains.
 */
#include <string.h>

#include "sim/cluster/fuzz_internal.h"

enum { TIMEOUT_MS = 2000, LEAVE_PERCENT = 15 };

#define PATIENCE_NS (3 * NS_PER_S)

void mover_init(struct storm *storm)
{
    storm->mover.call.asker = ADMINS_MAX + WRITERS_MAX;
    storm->mover.prng = prng_of(storm->options->seed, 5);
}

void mover_step(struct storm *storm)
{
    struct storm_mover *mover = &storm->mover;
    uint64_t now_ns = town_now_ns(storm->town);
    struct wire_message question = {.kind = WIRE_METADATA};
    if (storm->options->move_ns == 0) {
        return;
    }
    if (!mover->call.is_open && !storm->is_calm && mover->next_ns <= now_ns) {
        mover->has_found = false;
        call_open(storm, &mover->call, PATIENCE_NS);
    }
    if (mover->has_found && mover->leaving.value > 0) {
        question = (struct wire_message){.kind = WIRE_NODE_LEAVE,
                                         .as.node_leave = {.node = mover->leaving,
                                                           .is_back = mover->is_back,
                                                           .timeout_ms = TIMEOUT_MS}};
    } else if (mover->has_found) {
        question = (struct wire_message){.kind = WIRE_PARTITION_MOVE,
                                         .as.partition_move = {.log = mover->log,
                                                               .moves = mover->moves,
                                                               .nodes = mover->nodes,
                                                               .node_count = mover->node_count,
                                                               .timeout_ms = TIMEOUT_MS}};
    }
    call_ask(storm, &mover->call, &question);
}

bool mover_is_done(const struct storm *storm)
{
    return !storm->mover.call.is_open;
}

/* Choose a partition in @answer and its target replicas. Return false if there is none. */
static bool move_draw(struct storm *storm, const struct wire_metadata_answer *answer)
{
    struct storm_mover *mover = &storm->mover;
    if (answer->error != PYR_OK || answer->topic_count == 0) {
        return false;
    }
    const struct wire_topic *topic = &answer->topics[prng_below(&mover->prng, answer->topic_count)];
    const struct wire_partition *partition =
        &topic->partitions[prng_below(&mover->prng, topic->partition_count)];
    int32_t nodes[TOWN_NODES_MAX];
    for (int32_t node = 0; node < storm->options->nodes; node++) {
        int32_t place = (int32_t)prng_below(&mover->prng, (uint64_t)node + 1);
        nodes[node] = nodes[place];
        nodes[place] = node + 1;
    }
    bool is_node = prng_below(&mover->prng, 100) < LEAVE_PERCENT;
    /* If disks can be lost, only node 1 is ever decommissioned. New topics then still get three
     * replicas; two would not survive a lost disk. */
    int32_t leaving = storm->options->weights[STORM_FAULT_lost_disk] > 0 ? 1 : nodes[0];
    mover->leaving.value = is_node ? leaving : 0;
    mover->is_back = prng_below(&mover->prng, 2) == 0;
    mover->log = partition->log;
    mover->moves = partition->moves;
    mover->node_count = partition->replica_count;
    for (uint32_t place = 0; place < mover->node_count; place++) {
        mover->nodes[place].node.value = nodes[place];
    }
    return true;
}

void mover_take(struct storm *storm, const struct wire_message *message)
{
    struct storm_mover *mover = &storm->mover;
    bool is_over = mover->has_found;
    if (!call_takes(&mover->call, message)) {
        return;
    }
    if (message->kind == WIRE_METADATA_ANSWER && !mover->has_found) {
        mover->has_found = move_draw(storm, &message->as.metadata_answer);
        is_over = !mover->has_found;
        mover->call.again_ns = 0;
        mover->call.node = message->as.metadata_answer.controller.value - 1;
    } else if (message->kind != WIRE_METADATA_ANSWER) {
        const struct wire_topic_answer *answer = &message->as.topic_answer;
        if (answer->error == PYR_OK && mover->leaving.value > 0) {
            storm_count(storm, STORM_COUNT_decommissions);
            storm_tell(storm, "node %d is asked to %s", mover->leaving.value,
                       mover->is_back ? "stay" : "leave");
        } else if (answer->error == PYR_OK) {
            storm_count(storm, STORM_COUNT_reassignments);
            storm_tell(storm, "a partition is reassigned to nodes %d, %d, %d",
                       mover->nodes[0].node.value, mover->nodes[1].node.value,
                       mover->nodes[2].node.value);
        } else if (answer->error == PYR_ERR_NOT_LEADER) {
            call_again(storm, &mover->call, answer->controller);
            return;
        }
    }
    if (is_over) {
        mover->call.is_open = false;
        mover->next_ns =
            town_now_ns(storm->town) + prng_below(&mover->prng, storm->options->move_ns);
    }
}
