/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads in the model cluster, and the check that each sees everything committed before it began.
 */
#include "model.h"

void model_read_begin(struct model *model, int32_t number, bool is_barrier)
{
    struct model_node *node = &model->nodes[number];
    bool is_possible = is_barrier ? node->consensus.role == CONSENSUS_LEADER
                                  : quorum_set_reads_allowed(&node->consensus.set);
    if (!is_possible || model->read_count == MODEL_READS_MAX) {
        return;
    }
    struct model_read *read = &model->reads[model->read_count++];
    *read = (struct model_read){.number = number,
                                .is_barrier = is_barrier,
                                .since_ns = model->now_ns,
                                .committed_at_start = model->committed_end};
    if (is_barrier) {
        return;
    }
    quorum_read_start(&read->quorum, &node->consensus, ++model->read_last);
    for (int32_t member = 0; member < node->consensus.set.member_count; member++) {
        if (quorum_read_needs_response(&read->quorum, &node->consensus, member)) {
            model_post(model, MODEL_MESSAGE, number, member)->message =
                quorum_read_request(&read->quorum, &node->consensus);
        }
    }
}

void model_reads_response(struct model *model, const struct model_message *message)
{
    for (uint32_t index = 0; index < model->read_count; index++) {
        struct model_read *read = &model->reads[index];
        if (read->number == message->to && !read->is_barrier) {
            quorum_read_on_response(&read->quorum, &model->nodes[message->to].consensus,
                                    &message->envelope.from, &message->message);
        }
    }
}

static enum quorum_read_state state_of(const struct model *model, const struct model_read *read)
{
    const struct model_node *node = &model->nodes[read->number];
    if (!read->is_barrier) {
        return quorum_read_state(&read->quorum, &node->consensus);
    }
    if (node->consensus.role != CONSENSUS_LEADER) {
        return QUORUM_READ_AGAIN;
    }
    return consensus_read_barrier_passed(&node->consensus, read->since_ns) ? QUORUM_READ_DONE
                                                                           : QUORUM_READ_WAITING;
}

void model_reads_drop(struct model *model, int32_t number)
{
    uint32_t kept = 0;
    for (uint32_t index = 0; index < model->read_count; index++) {
        if (model->reads[index].number != number) {
            model->reads[kept++] = model->reads[index];
        }
    }
    model->read_count = kept;
}

const char *model_reads_check(struct model *model)
{
    const char *violation = nullptr;
    uint32_t kept = 0;
    for (uint32_t index = 0; index < model->read_count; index++) {
        struct model_read read = model->reads[index];
        enum quorum_read_state state = state_of(model, &read);
        bool is_behind = model->nodes[read.number].consensus.committed < read.committed_at_start;
        if (state == QUORUM_READ_DONE) {
            model->counts.reads++;
            model->counts.barriers += read.is_barrier;
        }
        if (state == QUORUM_READ_DONE && is_behind) { /* QRD-2, RPL-8 */
            violation = read.is_barrier ? "a barrier read missed committed records"
                                        : "a quorum read missed committed records";
        }
        if (state == QUORUM_READ_ASKING || state == QUORUM_READ_WAITING) {
            model->reads[kept++] = read;
        }
    }
    model->read_count = kept;
    return violation;
}

const char *model_leases_check(const struct model *model)
{
    for (int32_t number = 0; number < model->node_count; number++) {
        const struct model_node *node = &model->nodes[number];
        if (node->is_up && consensus_has_lease(&node->consensus, model->now_ns) &&
            node->consensus.committed < model->committed_end) {
            return "a lease read missed committed records";
        }
    }
    return nullptr;
}
