/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Membership changes in the model cluster.
 *
 * A record with the value MODEL_CONFIG_VALUE + i stands for the i-th configuration ever appended.
 * Each node uses the newest one in its log.
 */
#include <string.h>

#include "model.h"

struct replica_id model_member(int32_t number)
{
    return (struct replica_id){.node = {number + 1}, .storage = {{(uint8_t)(number + 1)}}};
}

int32_t model_config_newest(const struct model_record *records, int64_t end, int64_t *ret_end)
{
    for (int64_t offset = end - 1; offset >= 0; offset--) {
        if (records[offset].value >= MODEL_CONFIG_VALUE) {
            *ret_end = offset + 1;
            return (int32_t)(records[offset].value - MODEL_CONFIG_VALUE);
        }
    }
    *ret_end = 0;
    return 0;
}

bool model_config_event(struct model *model, int32_t number, struct consensus_event *ret_event)
{
    struct model_node *node = &model->nodes[number];
    int64_t end = 0;
    int32_t index = model_config_newest(node->log.records, node->log.offset_end, &end);
    if (index == node->config_index && end == node->config_end) {
        return false;
    }
    node->config_index = index;
    node->config_end = end;
    const struct model_config *config = &model->configs[index];
    *ret_event =
        (struct consensus_event){.kind = CONSENSUS_EVENT_CONFIG,
                                 .now_ns = model->now_ns,
                                 .offset_end = end,
                                 .config = &config->config,
                                 .config_next = config->is_joint ? &config->next : nullptr};
    return true;
}

/* Register a new configuration and build its record. Returns false if the model is out of space. */
static bool config_add(struct model *model,
                       int32_t number,
                       const struct model_config *config,
                       struct model_record *ret_record)
{
    const struct model_node *node = &model->nodes[number];
    if (model->config_count == MODEL_CONFIGS_MAX || node->log.offset_end == MODEL_OFFSETS_MAX) {
        return false;
    }
    model->configs[model->config_count] = *config;
    *ret_record = (struct model_record){node->consensus.promised_epoch,
                                        MODEL_CONFIG_VALUE + model->config_count};
    model->config_count++;
    return true;
}

bool model_change(struct model *model, int32_t number, const struct quorum_config *next)
{
    struct model_node *node = &model->nodes[number];
    bool has_space =
        model->config_count < MODEL_CONFIGS_MAX / 2 && node->log.offset_end < MODEL_OFFSETS_MAX / 2;
    if (!node->is_up || !has_space || !consensus_can_reconfigure(&node->consensus)) {
        return false;
    }
    const struct quorum_config *now = &model->configs[node->config_index].config;
    bool is_joint = now->rules.voter_count != next->rules.voter_count ||
                    now->rules.write_quorum != next->rules.write_quorum ||
                    memcmp(now->voters, next->voters, sizeof now->voters) != 0;
    struct model_config change = {.config = is_joint ? *now : *next,
                                  .next = *next,
                                  .is_joint = is_joint};
    struct model_record record;
    if (!config_add(model, number, &change, &record)) {
        return false;
    }
    model->counts.changes += is_joint;
    model_append(model, number, record);
    model_dispatch(model, number,
                   (struct consensus_event){.kind = CONSENSUS_EVENT_APPENDED,
                                            .offset_end = node->log.offset_end},
                   nullptr);
    return true;
}

bool model_change_end(struct model *model, int32_t number)
{
    const struct model_config *joint = &model->configs[model->nodes[number].config_index];
    struct model_record record;
    bool is_possible =
        config_add(model, number, &(struct model_config){.config = joint->next}, &record);
    if (is_possible) {
        model->counts.changes_ended++;
        model_append(model, number, record);
    }
    return is_possible;
}

const struct model_config *model_config_committed(const struct model *model)
{
    int64_t end = 0;
    return &model->configs[model_config_newest(model->committed, model->committed_end, &end)];
}

bool model_is_peer(const struct quorum_config *config, int32_t number)
{
    struct replica_id member = model_member(number);
    bool is_peer = false;
    for (int32_t index = 0; index < config->rules.voter_count; index++) {
        is_peer = is_peer || replica_id_equal(&config->voters[index], &member);
    }
    for (int32_t index = 0; index < config->learner_count; index++) {
        is_peer = is_peer || replica_id_equal(&config->learners[index], &member);
    }
    return is_peer;
}

void model_random_config(struct model *model, struct quorum_config *ret_config)
{
    struct quorum_config config = {0};
    int32_t first = (int32_t)prng_below(&model->prng, (uint64_t)model->node_count);
    int32_t wanted = 1 + (int32_t)prng_below(&model->prng, (uint64_t)model->node_count);
    for (int32_t index = 0; index < model->node_count; index++) {
        struct replica_id member = model_member((first + index) % model->node_count);
        if (config.rules.voter_count < wanted && prng_below(&model->prng, 4) > 0) {
            config.voters[config.rules.voter_count++] = member;
        } else if (prng_below(&model->prng, 4) == 0) {
            config.learners[config.learner_count++] = member;
        }
    }
    if (config.rules.voter_count == 0) {
        config.voters[config.rules.voter_count++] = model_member(first);
        config.learner_count = 0;
    }
    int32_t n = config.rules.voter_count;
    config.rules.write_quorum = 1 + (int32_t)prng_below(&model->prng, (uint64_t)n);
    config.rules.read_quorum = n - config.rules.write_quorum + 1;
    *ret_config = config;
}

void model_random_learners(struct model *model, int32_t number, struct quorum_config *ret_config)
{
    struct quorum_config config = model->configs[model->nodes[number].config_index].config;
    struct quorum_config drawn;
    model_random_config(model, &drawn);
    memset(config.learners, 0, sizeof config.learners);
    config.learner_count = 0;
    for (int32_t index = 0; index < drawn.learner_count; index++) {
        bool votes = false;
        for (int32_t voter = 0; voter < config.rules.voter_count; voter++) {
            votes = votes || replica_id_equal(&config.voters[voter], &drawn.learners[index]);
        }
        if (!votes) {
            config.learners[config.learner_count++] = drawn.learners[index];
        }
    }
    *ret_config = config;
}
