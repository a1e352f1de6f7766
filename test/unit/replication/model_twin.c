/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that the fast path of a step (replication/step.c) is equivalent to the general path.
 *
 * Before each step, a copy of the replica processes the same event on the general path. Afterward
 * the two are compared byte by byte, except for pointers, and effect by effect.
 */
#include <string.h>

#include "model.h"
#include "replication/internal.h"

void paper_twin_step(struct paper_twin *twin,
                     const struct paper_node *node,
                     const struct replica_event *event)
{
    memcpy(&twin->replica, &node->replica, sizeof twin->replica);
    memcpy(twin->rows, node->rows, node->replica.epochs.count * sizeof twin->rows[0]);
    memcpy(twin->progress, node->progress, sizeof twin->progress);
    twin->replica.epochs.rows = twin->rows;
    twin->replica.progress = twin->progress;
    twin->replica.effects = twin->effects;
    twin->replica.effect_count = 0;
    if (twin->replica.role != REPLICA_STOPPED) {
        replica_take(&twin->replica, event);
    }
}

static bool positions_equal(struct quorum_position left, struct quorum_position right)
{
    return left.epoch == right.epoch && left.end == right.end;
}

/* The fast path sends only APPENDs and their responses. */
static bool messages_equal(const struct replica_message *left, const struct replica_message *right)
{
    bool is_alike = left->kind == right->kind && left->epoch == right->epoch &&
                    left->promise == right->promise && left->config_end == right->config_end;
    if (is_alike && left->kind == REPLICA_APPEND) {
        const struct replica_batches *ours = &left->as.batches;
        const struct replica_batches *theirs = &right->as.batches;
        return positions_equal(ours->before, theirs->before) && ours->epoch == theirs->epoch &&
               ours->offset_end == theirs->offset_end && ours->committed == theirs->committed;
    }
    if (is_alike && left->kind == REPLICA_APPEND_ANSWER) {
        const struct replica_answer *ours = &left->as.answer;
        const struct replica_answer *theirs = &right->as.answer;
        return ours->outcome == theirs->outcome && ours->place == theirs->place &&
               ours->durable == theirs->durable && positions_equal(ours->fork, theirs->fork);
    }
    return is_alike;
}

static bool effects_equal(const struct replica_effect *left, const struct replica_effect *right)
{
    bool is_alike =
        left->kind == right->kind && left->epoch == right->epoch && left->offset == right->offset;
    if (left->kind == REPLICA_EFFECT_BATCHES) {
        return is_alike && left->members == right->members &&
               messages_equal(&left->message, &right->message);
    }
    if (left->kind == REPLICA_EFFECT_SEND) {
        return is_alike && left->member == right->member &&
               messages_equal(&left->message, &right->message);
    }
    return is_alike;
}

/* Padding bytes are safe to compare, because they were copied too. */
static bool bytes_alike(const void *left, const void *right, size_t count)
{
    return memcmp(left, right, count) == 0;
}

bool paper_twin_is_alike(struct paper_twin *twin, const struct paper_node *node)
{
    const struct replica *replica = &node->replica;
    bool is_alike = twin->replica.effect_count == replica->effect_count;
    for (uint32_t index = 0; is_alike && index < replica->effect_count; index++) {
        is_alike = effects_equal(&twin->effects[index], &replica->effects[index]);
    }
    /* epoch_seen matters only when it is above the promised epoch. */
    bool is_below = twin->replica.epoch_seen <= replica->promise;
    twin->replica.epoch_seen = is_below ? replica->epoch_seen : twin->replica.epoch_seen;
    twin->replica.epochs.rows = replica->epochs.rows;
    twin->replica.progress = replica->progress;
    twin->replica.effects = replica->effects;
    return is_alike && bytes_alike(&twin->replica, replica, sizeof *replica) &&
           bytes_alike(twin->rows, node->rows, replica->epochs.count * sizeof twin->rows[0]) &&
           bytes_alike(twin->progress, node->progress, sizeof twin->progress);
}
