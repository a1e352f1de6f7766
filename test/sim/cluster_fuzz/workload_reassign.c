/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated operator who reassigns random partitions to random nodes while faults are injected.
 *
 * Occasionally it decommissions a node instead, or cancels that. It does not wait for a
 * reassignment to finish, so many are changed or reverted midway. check_final.c verifies that all
 * of them finish and that no stray replica remains.
 */
#include <string.h>

#include "sim/cluster_fuzz/fuzz_internal.h"

enum { TIMEOUT_MS = 2000, LEAVE_PERCENT = 15 };

#define ATTEMPT_TIMEOUT_NS (3 * NS_PER_S)

void mover_init(struct fuzz *fuzz)
{
    fuzz->mover.call.client = ADMINS_MAX + WRITERS_MAX;
    fuzz->mover.prng = prng_of(fuzz->options->seed, 5);
}

void mover_step(struct fuzz *fuzz)
{
    struct fuzz_mover *mover = &fuzz->mover;
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    struct wire_message request = {.kind = WIRE_METADATA};
    if (fuzz->options->move_ns == 0) {
        return;
    }
    if (!mover->call.is_open && !fuzz->is_draining && mover->next_ns <= now_ns) {
        mover->has_found = false;
        call_open(fuzz, &mover->call, ATTEMPT_TIMEOUT_NS);
    }
    if (mover->has_found && mover->leaving.value > 0) {
        request = (struct wire_message){.kind = WIRE_NODE_LEAVE,
                                        .as.node_leave = {.node = mover->leaving,
                                                          .is_back = mover->is_back,
                                                          .timeout_ms = TIMEOUT_MS}};
    } else if (mover->has_found) {
        request = (struct wire_message){
            .kind = WIRE_PARTITION_MOVE,
            .as.partition_move = {.log = mover->log,
                                  .moves = mover->moves,
                                  .nodes = mover->nodes,
                                  .node_count = mover->node_count,
                                  .may_resize = fuzz->options->resizes_partitions,
                                  .timeout_ms = TIMEOUT_MS}};
    }
    call_send(fuzz, &mover->call, &request);
}

bool mover_is_done(const struct fuzz *fuzz)
{
    return !fuzz->mover.call.is_open;
}

/* Choose a partition in @response and its target replicas. Return false if there is none. */
static bool move_draw(struct fuzz *fuzz, const struct wire_metadata_response *response)
{
    struct fuzz_mover *mover = &fuzz->mover;
    if (response->error != PYR_OK || response->topic_count == 0) {
        return false;
    }
    const struct wire_topic *topic =
        &response->topics[prng_below(&mover->prng, response->topic_count)];
    const struct wire_partition *partition =
        &topic->partitions[prng_below(&mover->prng, topic->partition_count)];
    int32_t nodes[FUZZ_NODES_MAX];
    for (int32_t node = 0; node < fuzz->options->nodes; node++) {
        int32_t place = (int32_t)prng_below(&mover->prng, (uint64_t)node + 1);
        nodes[node] = nodes[place];
        nodes[place] = node + 1;
    }
    bool is_node = prng_below(&mover->prng, 100) < LEAVE_PERCENT;
    /* If disks can be lost, only node 1 is ever decommissioned. New topics then still get three
     * replicas; two would not survive a lost disk. */
    bool may_lose = fuzz->options->weights[FUZZ_FAULT_lost_disk] > 0;
    for (int fault = FUZZ_FAULT_bit_flip; fault < FUZZ_FAULT_END; fault++) {
        may_lose |= fuzz->options->weights[fault] > 0;
    }
    int32_t leaving = may_lose ? 1 : nodes[0];
    mover->leaving.value = is_node ? leaving : 0;
    mover->is_back = prng_below(&mover->prng, 2) == 0;
    mover->log = partition->log;
    mover->moves = partition->moves;
    mover->node_count = partition->replica_count;
    if (fuzz->options->resizes_partitions) { /* The faults assume at least three replicas. */
        mover->node_count = (uint32_t)prng_between(&mover->prng, 3, fuzz->options->nodes);
    }
    for (uint32_t place = 0; place < mover->node_count; place++) {
        mover->nodes[place].node.value = nodes[place];
    }
    return true;
}

void mover_on_response(struct fuzz *fuzz, const struct wire_message *message)
{
    struct fuzz_mover *mover = &fuzz->mover;
    bool is_over = mover->has_found;
    if (!call_matches(&mover->call, message)) {
        return;
    }
    if (message->kind == WIRE_METADATA_RESPONSE && !mover->has_found) {
        mover->has_found = move_draw(fuzz, &message->as.metadata_response);
        is_over = !mover->has_found;
        mover->call.retry_ns = 0;
        mover->call.node = message->as.metadata_response.controller.value - 1;
    } else if (message->kind != WIRE_METADATA_RESPONSE) {
        const struct wire_topic_response *response = &message->as.topic_response;
        if (response->error == PYR_OK && mover->leaving.value > 0) {
            fuzz_count(fuzz, FUZZ_COUNT_decommissions);
            fuzz_trace(fuzz, "node %d is asked to %s", mover->leaving.value,
                       mover->is_back ? "stay" : "leave");
        } else if (response->error == PYR_OK) {
            fuzz_count(fuzz, FUZZ_COUNT_reassignments);
            fuzz_trace(fuzz, "a partition is reassigned to nodes %d, %d, %d",
                       mover->nodes[0].node.value, mover->nodes[1].node.value,
                       mover->nodes[2].node.value);
        } else if (response->error == PYR_ERR_NOT_LEADER) {
            call_retry(fuzz, &mover->call, response->controller);
            return;
        }
    }
    if (is_over) {
        mover->call.is_open = false;
        mover->next_ns =
            cluster_sim_now_ns(fuzz->cluster) + prng_below(&mover->prng, fuzz->options->move_ns);
    }
}
