/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that the fast path of a step (replication/step.c) is equivalent to the general path.
 *
 * Before each step, a copy of the replica processes the same event on the general path. Afterward
 * the two are compared byte by byte, except for pointers, and effect by effect.
 */
#include <stddef.h>
#include <string.h>

#include "model.h"
#include "replication/internal.h"

void model_twin_step(struct model_twin *twin,
                     const struct model_node *node,
                     const struct consensus_event *event)
{
    memcpy(&twin->consensus, &node->consensus, sizeof twin->consensus);
    memcpy(twin->rows, node->rows, node->consensus.epochs.count * sizeof twin->rows[0]);
    memcpy(twin->progress, node->progress, sizeof twin->progress);
    twin->consensus.epochs.rows = twin->rows;
    twin->consensus.progress = twin->progress;
    twin->consensus.effects = twin->effects;
    twin->consensus.effect_count = 0;
    if (twin->consensus.role != CONSENSUS_STOPPED) {
        consensus_step_general(&twin->consensus, event);
    }
}

static bool positions_equal(struct quorum_position left, struct quorum_position right)
{
    return left.epoch == right.epoch && left.end == right.end;
}

/* The fast path sends only APPENDs and their responses. */
static bool messages_equal(const struct consensus_message *left,
                           const struct consensus_message *right)
{
    bool is_equal = left->kind == right->kind && left->epoch == right->epoch &&
                    left->promised_epoch == right->promised_epoch &&
                    left->config_end == right->config_end;
    if (is_equal && left->kind == CONSENSUS_APPEND) {
        const struct consensus_batches *ours = &left->as.batches;
        const struct consensus_batches *theirs = &right->as.batches;
        return positions_equal(ours->before, theirs->before) && ours->epoch == theirs->epoch &&
               ours->offset_end == theirs->offset_end && ours->committed == theirs->committed;
    }
    if (is_equal && left->kind == CONSENSUS_APPEND_RESPONSE) {
        const struct consensus_append_response *ours = &left->as.response;
        const struct consensus_append_response *theirs = &right->as.response;
        return ours->outcome == theirs->outcome && ours->position == theirs->position &&
               ours->durable == theirs->durable &&
               positions_equal(ours->epoch_end, theirs->epoch_end);
    }
    return is_equal;
}

static bool effects_equal(const struct replica_effect *left, const struct replica_effect *right)
{
    bool is_equal =
        left->kind == right->kind && left->epoch == right->epoch && left->offset == right->offset;
    if (left->kind == CONSENSUS_EFFECT_SEND_BATCHES) {
        return is_equal && left->members == right->members &&
               messages_equal(&left->message, &right->message);
    }
    if (left->kind == CONSENSUS_EFFECT_SEND) {
        return is_equal && left->member == right->member &&
               messages_equal(&left->message, &right->message);
    }
    return is_equal;
}

/* Padding bytes are safe to compare, because they were copied too. */
static bool memory_equal(const void *left, const void *right, size_t count)
{
    return memcmp(left, right, count) == 0;
}

/* A new configuration is the exception: its quorum sizes are copied from the stack, together with
 * whatever their padding held there. */
static void copy_padding_of_set(struct quorum_set *to, const struct quorum_set *from)
{
    size_t used = offsetof(struct quorum_half, members) + sizeof from->halves[0].members;
    for (int32_t index = 0; index < QUORUM_CONFIGURATIONS_MAX; index++) {
        memcpy((uint8_t *)&to->halves[index] + used, (const uint8_t *)&from->halves[index] + used,
               sizeof from->halves[0] - used);
    }
}

bool model_twin_matches(struct model_twin *twin, const struct model_node *node)
{
    const struct consensus *consensus = &node->consensus;
    bool is_equal = twin->consensus.effect_count == consensus->effect_count;
    for (uint32_t index = 0; is_equal && index < consensus->effect_count; index++) {
        is_equal = effects_equal(&twin->effects[index], &consensus->effects[index]);
    }
    /* epoch_seen matters only when it is above the promised epoch. */
    bool is_below = twin->consensus.epoch_seen <= consensus->promised_epoch;
    twin->consensus.epoch_seen = is_below ? consensus->epoch_seen : twin->consensus.epoch_seen;
    twin->consensus.epochs.rows = consensus->epochs.rows;
    twin->consensus.progress = consensus->progress;
    twin->consensus.effects = consensus->effects;
    copy_padding_of_set(&twin->consensus.set, &consensus->set);
    return is_equal && memory_equal(&twin->consensus, consensus, sizeof *consensus) &&
           memory_equal(twin->rows, node->rows, consensus->epochs.count * sizeof twin->rows[0]) &&
           memory_equal(twin->progress, node->progress, sizeof twin->progress);
}
