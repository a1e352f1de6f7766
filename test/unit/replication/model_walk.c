/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Random walks over the model cluster.
 */
#include <string.h>

#include "model.h"

static void advance_time(struct model *model)
{
    model->now_ns += 1 + prng_below(&model->prng, MODEL_TIMEOUT_NS / 20);
    for (int32_t number = 0; number < model->node_count; number++) {
        struct model_node *node = &model->nodes[number];
        if (node->is_up && consensus_deadline_ns(&node->consensus) <= model->now_ns) {
            bool hangs = node->op_count > 0 && prng_below(&model->prng, 8) == 0;
            model_dispatch(
                model, number,
                (struct consensus_event){.kind = CONSENSUS_EVENT_TIME,
                                         .flush_age_ns = hangs ? 2 * MODEL_TIMEOUT_NS : 0},
                nullptr);
        }
        if (node->is_up && node->consensus.role == CONSENSUS_LEADER &&
            prng_below(&model->prng, 4) == 0) {
            model_heartbeat(model, number);
        }
        model->counts.leases += node->is_up && consensus_has_lease(&node->consensus, model->now_ns);
    }
}

static void flush(struct model *model, int32_t number)
{
    const struct model_node *node = &model->nodes[number];
    if (node->op_count > 0) {
        model_flush(model, number, 1 + (uint32_t)prng_below(&model->prng, node->op_count));
    }
}

static void inject_faults(struct model *model, int32_t number)
{
    struct model_node *node = &model->nodes[number];
    int32_t other = (int32_t)prng_below(&model->prng, (uint64_t)model->node_count);
    bool is_leader = node->consensus.role == CONSENSUS_LEADER;
    uint32_t crash_weight = is_leader ? model->weights.crash_leader : model->weights.crash;
    if (node->is_up && model_chance(model, crash_weight)) {
        model_crash(model, number, (uint32_t)prng_below(&model->prng, node->op_count + 1));
    }
    if (model_chance(model, model->weights.break_link) && other != number) {
        model->is_link_broken[number][other] = true;
    }
    if (model_chance(model, model->weights.heal)) {
        memset(model->is_link_broken, 0, sizeof model->is_link_broken);
    }
    if (model_chance(model, model->weights.transfer) && node->is_up && other != number) {
        model_dispatch(
            model, number,
            (struct consensus_event){.kind = CONSENSUS_EVENT_TRANSFER_LEADERSHIP, .member = other},
            nullptr);
    }
}

void model_step(struct model *model)
{
    model->counts.steps++;
    int32_t number = (int32_t)prng_below(&model->prng, (uint64_t)model->node_count);
    inject_faults(model, number);
    if (!model->nodes[number].is_up) {
        if (model_chance(model, model->weights.restart)) {
            model_start(model, number);
        }
        return;
    }
    if (model_chance(model, model->weights.read)) {
        model_read_begin(model, number, prng_below(&model->prng, 2) == 0);
    }
    if (model_chance(model, model->weights.change)) {
        struct quorum_config next;
        if (prng_below(&model->prng, 4) == 0) {
            model_random_learners(model, number, &next);
        } else {
            model_random_config(model, &next);
        }
        (void)model_change(model, number, &next);
    }
    if (model_chance(model, model->weights.time)) {
        advance_time(model);
    } else if (model_chance(model, model->weights.propose)) {
        (void)model_propose(model, number);
    } else if (model_chance(model, model->weights.flush)) {
        flush(model, number);
    } else if (model->message_count > 0) {
        uint64_t index = prng_below(&model->prng, model->message_count);
        if (model_chance(model, model->weights.lose)) {
            model->messages[index] = model->messages[--model->message_count];
        } else {
            model_deliver(model, index, model_chance(model, model->weights.repeat));
        }
    }
}

struct model_weights model_fault_free_weights(void)
{
    return (
        struct model_weights){.time = 60, .propose = 20, .flush = 250, .restart = 50, .read = 10};
}

struct model_weights model_random_weights(uint64_t seed)
{
    struct prng prng = prng_of(seed, 2);
    struct model_weights weights = model_fault_free_weights();
    weights.time = 20 + (uint32_t)prng_below(&prng, 100);
    weights.flush = 10 + (uint32_t)prng_below(&prng, 300);
    weights.read = (uint32_t)prng_below(&prng, 40);
    weights.restart = 5 + (uint32_t)prng_below(&prng, 200);
    uint32_t *faults[] = {
        &weights.lose,         &weights.repeat,     &weights.crash, &weights.crash_after_promise,
        &weights.crash_leader, &weights.break_link, &weights.heal,  &weights.transfer};
    static const uint32_t most[] = {200, 200, 4, 400, 10, 8, 8, 4};
    for (size_t kind = 0; kind < sizeof most / sizeof most[0]; kind++) {
        *faults[kind] = (uint32_t)prng_below(&prng, 2 * most[kind] + 1);
        *faults[kind] = *faults[kind] > most[kind] ? 0 : *faults[kind];
    }
    weights.heal += 1;
    return weights;
}

static bool is_settled(const struct model *model, uint64_t commits)
{
    const struct model_config *config = model_config_committed(model);
    bool is_converged = model->counts.commits > commits && !config->is_joint;
    for (int32_t number = 0; number < model->node_count; number++) {
        const struct model_node *node = &model->nodes[number];
        bool is_caught_up = node->is_up && node->consensus.committed == model->committed_end;
        is_converged = is_converged && (is_caught_up || !model_is_peer(&config->config, number));
    }
    return is_converged;
}

bool model_settle(struct model *model, uint64_t steps)
{
    model->weights = model_fault_free_weights();
    model->is_settling = true;
    memset(model->is_link_broken, 0, sizeof model->is_link_broken);
    model->message_count = 0;
    uint64_t commits = model->counts.commits;
    for (uint64_t step = 0; step < steps; step++) {
        model_step(model);
        if (is_settled(model, commits)) {
            return true;
        }
    }
    return false;
}
