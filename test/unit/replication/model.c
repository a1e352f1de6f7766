/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The model cluster's nodes, WALs and network, and the execution of effects.
 */
#include "model.h"

#include <string.h>

static void violate(struct model *model, const char *what)
{
    if (!model->violation) {
        model->violation = what;
    }
}

/* -- WAL -- */

static void log_apply(struct model_log *log, const struct model_op *op)
{
    switch (op->kind) {
    case MODEL_OP_PROMISE:
        log->promised_epoch =
            op->offset > log->promised_epoch ? (int32_t)op->offset : log->promised_epoch;
        return;
    case MODEL_OP_TRUNCATE:
        log->offset_end = op->offset;
        return;
    case MODEL_OP_APPEND:
        log->records[op->offset] = op->record;
        log->offset_end = op->offset + 1;
        return;
    }
}

static void wal_append(struct model *model, struct model_node *node, struct model_op op)
{
    log_apply(&node->log, &op);
    if (node->op_count == MODEL_OPS_MAX) {
        violate(model, "the model's WAL queue is full");
        return;
    }
    node->ops[node->op_count++] = op;
}

/* Return the offset up to which the disk image matches the in-memory log. */
static int64_t durable_end(const struct model_node *node)
{
    int64_t end = node->image.offset_end;
    for (uint32_t index = 0; index < node->op_count; index++) {
        const struct model_op *op = &node->ops[index];
        bool ends_it = op->kind != MODEL_OP_PROMISE && op->offset < end;
        end = ends_it ? op->offset : end;
    }
    return end;
}

static void ops_flush(struct model_node *node, uint32_t count)
{
    for (uint32_t index = 0; index < count; index++) {
        log_apply(&node->image, &node->ops[index]);
    }
    node->op_count -= count;
    memmove(node->ops, node->ops + count, node->op_count * sizeof node->ops[0]);
}

bool model_chance(struct model *model, uint32_t weight)
{
    return prng_below(&model->prng, 1000) < weight;
}

void model_crash(struct model *model, int32_t number, uint32_t op_count)
{
    struct model_node *node = &model->nodes[number];
    ops_flush(node, op_count);
    node->op_count = 0;
    node->is_up = false;
    model->counts.crashes++;
    model_reads_drop(model, number);
}

/* -- Messages -- */

struct model_message *model_post(struct model *model,
                                 enum model_kind kind,
                                 int32_t from,
                                 int32_t to)
{
    if (model->message_count == MODEL_MESSAGES_MAX) { /* The pool is full: drop a random message. */
        uint64_t lost = prng_below(&model->prng, MODEL_MESSAGES_MAX);
        model->messages[lost] = model->messages[--model->message_count];
    }
    struct model_message *message = &model->messages[model->message_count++];
    *message = (struct model_message){.kind = kind,
                                      .number = ++model->message_last,
                                      .from = from,
                                      .to = to};
    message->envelope = model->nodes[from].consensus.self;
    return message;
}

/* -- Checks -- */

/* Check that W voters of configuration @index have the committed range on disk. */
static void check_write_quorum(struct model *model,
                               const struct consensus *consensus,
                               int32_t index,
                               int64_t begin,
                               int64_t end)
{
    const struct quorum_half *half = &consensus->set.halves[index];
    int32_t replicas = 0;
    for (int32_t voter = 0; voter < half->voter_count; voter++) {
        int32_t other = consensus->set.members[half->members[voter]].node.value - 1;
        const struct model_log *image = &model->nodes[other].image;
        bool has_all = image->offset_end >= end;
        for (int64_t offset = begin; has_all && offset < end; offset++) {
            has_all = image->records[offset].epoch == model->committed[offset].epoch &&
                      image->records[offset].value == model->committed[offset].value;
        }
        replicas += has_all;
    }
    if (replicas < half->write_quorum) {
        violate(model, "committed with fewer than W replicas on disk");
    }
}

static void check_commit(struct model *model, int32_t number, int64_t begin, int64_t end)
{
    struct model_node *node = &model->nodes[number];
    for (int64_t offset = begin; offset < end; offset++) {
        const struct model_record *record = &node->log.records[offset];
        if (!model->is_committed[offset]) {
            model->is_committed[offset] = true;
            model->committed[offset] = *record;
            model->counts.commits++;
            model->committed_end =
                offset + 1 > model->committed_end ? offset + 1 : model->committed_end;
        }
        const struct model_record *known = &model->committed[offset];
        if (known->epoch != record->epoch || known->value != record->value) {
            violate(model, "two records are committed at one offset");
        }
    }
    if (node->consensus.role != CONSENSUS_LEADER) {
        return;
    }
    for (int32_t index = 0; index < node->consensus.set.half_count; index++) {
        check_write_quorum(model, &node->consensus, index, begin, end);
    }
}

static void check_new_leader(struct model *model, int32_t number)
{
    struct model_node *node = &model->nodes[number];
    for (int64_t offset = 0; offset < model->committed_end; offset++) {
        if (offset >= node->log.offset_end ||
            node->log.records[offset].epoch != model->committed[offset].epoch ||
            node->log.records[offset].value != model->committed[offset].value) {
            violate(model, "a new leader lacks committed records");
        }
    }
    for (uint32_t index = 0; index < model->epoch_count; index++) {
        if (model->epochs_opened[index] == node->consensus.promised_epoch) {
            violate(model, "an epoch has two leaders");
        }
    }
    if (model->epoch_count < MODEL_EPOCHS_MAX) {
        model->epochs_opened[model->epoch_count++] = node->consensus.promised_epoch;
    }
    for (int32_t other = 0; other < model->node_count; other++) {
        const struct model_node *old = &model->nodes[other];
        if (other == number || !old->is_up || old->consensus.role != CONSENSUS_LEADER) {
            continue;
        }
        model->counts.rivals++;
        if (consensus_has_lease(&old->consensus, model->now_ns)) {
            violate(model, "a leader was elected during another leader's lease");
        }
    }
    model->counts.elections++;
}

/* -- Effects -- */

/* Return the node that node @number knows by the peer index @peer. */
static int32_t node_of(const struct model *model, int32_t number, int32_t peer)
{
    return consensus_peer(&model->nodes[number].consensus, peer)->node.value - 1;
}

/* Queue @event for node @number until the effects of the current step have been executed. */
static void queue_event(struct model *model,
                        int32_t number,
                        int32_t peer,
                        struct consensus_event event)
{
    if (model->queued_count == MODEL_QUEUED_MAX) {
        violate(model, "too many follow-up events");
        return;
    }
    model->queued[model->queued_count++] = (struct model_queued_event){number, peer, event};
}

static void append_epoch_start(struct model *model, int32_t number)
{
    struct model_node *node = &model->nodes[number];
    if (node->log.offset_end == MODEL_OFFSETS_MAX) {
        return;
    }
    wal_append(model, node,
               (struct model_op){MODEL_OP_APPEND,
                                 node->log.offset_end,
                                 {node->consensus.promised_epoch, 0}});
    queue_event(model, number, -1,
                (struct consensus_event){.kind = CONSENSUS_EVENT_APPENDED,
                                         .offset_end = node->log.offset_end});
}

static void send_batches_to(struct model *model,
                            int32_t number,
                            int32_t peer,
                            const struct replica_effect *effect)
{
    struct model_node *node = &model->nodes[number];
    struct model_message *message =
        model_post(model, MODEL_MESSAGE, number, node_of(model, number, peer));
    message->message = effect->message;
    struct consensus_batches *batches = &message->message.as.batches;
    int64_t count = MODEL_BATCH_MAX;
    if (!model->is_scripted) {
        count = 1 + (int64_t)prng_below(&model->prng, MODEL_BATCH_MAX);
    }
    int64_t end = batches->before.end + count;
    batches->offset_end = end < batches->offset_end ? end : batches->offset_end;
    for (int64_t offset = batches->before.end; offset < batches->offset_end; offset++) {
        message->records[offset - batches->before.end] = node->log.records[offset];
        if (node->log.records[offset].epoch != batches->epoch) {
            violate(model, "a message with batches of two epochs");
        }
    }
    struct consensus_event event = {.kind = CONSENSUS_EVENT_SENT,
                                    .epoch = effect->message.epoch,
                                    .offset_end = batches->offset_end,
                                    .bytes = 100};
    queue_event(model, number, message->to, event);
}

static void send_batches(struct model *model, int32_t number, const struct replica_effect *effect)
{
    for (int32_t peer = 0; effect->members >> peer > 0; peer++) {
        if ((effect->members >> peer & 1) > 0) {
            send_batches_to(model, number, peer, effect);
        }
    }
}

static void append_batches(struct model *model,
                           struct model_node *node,
                           const struct replica_effect *effect,
                           const struct model_message *message)
{
    const struct consensus_batches *batches = &message->message.as.batches;
    for (int64_t offset = effect->offset; offset < batches->offset_end; offset++) {
        struct model_record record = message->records[offset - batches->before.end];
        wal_append(model, node, (struct model_op){MODEL_OP_APPEND, offset, record});
    }
}

static void execute_effect(struct model *model,
                           int32_t number,
                           const struct replica_effect *effect,
                           const struct model_message *message,
                           int64_t *committed)
{
    struct model_node *node = &model->nodes[number];
    switch (effect->kind) {
    case CONSENSUS_EFFECT_PERSIST_EPOCH:
        wal_append(model, node, (struct model_op){MODEL_OP_PROMISE, effect->epoch, {0, 0}});
        return;
    case CONSENSUS_EFFECT_TRUNCATE:
        model->counts.truncations++;
        wal_append(model, node, (struct model_op){MODEL_OP_TRUNCATE, effect->offset, {0, 0}});
        return;
    case CONSENSUS_EFFECT_APPEND:
        if (message) {
            append_batches(model, node, effect, message);
        } else {
            violate(model, "an APPEND effect without a message");
        }
        return;
    case CONSENSUS_EFFECT_START_EPOCH:
        check_new_leader(model, number);
        append_epoch_start(model, number);
        return;
    case CONSENSUS_EFFECT_SEND:
        model_post(model, MODEL_MESSAGE, number, node_of(model, number, effect->member))->message =
            effect->message;
        return;
    case CONSENSUS_EFFECT_SEND_BATCHES:
        send_batches(model, number, effect);
        return;
    case CONSENSUS_EFFECT_COMMIT:
        check_commit(model, number, *committed, effect->offset);
        *committed = effect->offset;
        return;
    case CONSENSUS_EFFECT_STOP:
        model->counts.stops++;
        violate(model, "asked to truncate committed records");
        return;
    case CONSENSUS_EFFECT_ROLLBACK_DETECTED:
        violate(model, "a healthy disk was reported as rolled back");
        return;
    case CONSENSUS_EFFECT_CONFIG:
        if (model_change_end(model, number)) {
            queue_event(model, number, -1,
                        (struct consensus_event){.kind = CONSENSUS_EVENT_APPENDED,
                                                 .offset_end = node->log.offset_end});
        }
        return;
    case CONSENSUS_EFFECT_RESET_LOG: /* The model never advances the log start. */
    case CONSENSUS_EFFECT_ROLE:
        return;
    }
}

/* Run one step on node @number. Returns whether it promised a new epoch. */
static bool step_one(struct model *model,
                     int32_t number,
                     const struct consensus_event *event,
                     const struct model_message *message)
{
    struct model_node *node = &model->nodes[number];
    int64_t committed = node->consensus.committed;
    model_twin_step(&model->twin, node, event);
    consensus_step(&node->consensus, event);
    if (!model_twin_matches(&model->twin, node)) {
        violate(model, "the fast path and the general path disagree");
    }
    bool has_promised = false;
    for (uint32_t index = 0; index < node->consensus.effect_count; index++) {
        const struct replica_effect *effect = &node->consensus.effects[index];
        has_promised |= effect->kind == CONSENSUS_EFFECT_PERSIST_EPOCH;
        execute_effect(model, number, effect, message, &committed);
    }
    return has_promised;
}

static void step(struct model *model,
                 int32_t number,
                 struct consensus_event event,
                 const struct model_message *message)
{
    event.now_ns = model->now_ns;
    bool has_promised = step_one(model, number, &event, message);
    struct consensus_event change;
    const struct model_node *node = &model->nodes[number];
    /* No APPENDED event is outstanding. */
    bool is_up_to_date = node->log.offset_end == node->consensus.epochs.offset_end;
    if (is_up_to_date && model_config_event(model, number, &change)) {
        (void)step_one(model, number, &change, nullptr);
    }
    if (has_promised && model_chance(model, model->weights.crash_after_promise)) {
        model_crash(model, number, (uint32_t)prng_below(&model->prng, node->op_count + 1));
    }
}

void model_dispatch(struct model *model,
                    int32_t number,
                    struct consensus_event event,
                    const struct model_message *message)
{
    model->queued_count = 0;
    step(model, number, event, message);
    for (uint32_t index = 0; index < model->queued_count; index++) {
        struct model_queued_event queued = model->queued[index];
        const struct model_node *node = &model->nodes[queued.number];
        if (node->is_up && queued.peer >= 0) {
            struct replica_id peer = model_member(queued.peer);
            queued.event.member = consensus_find(&node->consensus, &peer);
            queued.event.members = UINT32_C(1) << (queued.event.member & 31);
        }
        if (node->is_up && (queued.peer < 0 || queued.event.member != QUORUM_NO_MEMBER)) {
            step(model, queued.number, queued.event, nullptr);
        }
    }
    const struct model_node *node = &model->nodes[number];
    if (node->is_up && node->log.offset_end != node->consensus.epochs.offset_end) {
        violate(model, "the core and the log disagree");
    }
    const char *wrong = model_reads_check(model);
    wrong = wrong ? wrong : model_leases_check(model);
    if (wrong) {
        violate(model, wrong);
    }
}

/* -- Events -- */

void model_append(struct model *model, int32_t number, struct model_record record)
{
    struct model_node *node = &model->nodes[number];
    wal_append(model, node, (struct model_op){MODEL_OP_APPEND, node->log.offset_end, record});
}

void model_start(struct model *model, int32_t number)
{
    struct model_node *node = &model->nodes[number];
    node->log = node->image;
    node->is_up = true;
    node->starts++;
    node->config_index =
        model_config_newest(node->log.records, node->log.offset_end, &node->config_end);
    struct consensus_start start = {
        .self = {.from = model_member(number),
                 .incarnation = node->starts,
                 .boot_id = prng_next(&model->prng)},
        .promised_epoch = node->log.promised_epoch,
        .epochs = {.rows = node->rows, .count_max = MODEL_OFFSETS_MAX},
        .config = &model->configs[node->config_index].config,
        .config_next = model->configs[node->config_index].is_joint
                           ? &model->configs[node->config_index].next
                           : nullptr,
        .config_end = node->config_end,
        .timeout_ns = MODEL_TIMEOUT_NS,
        .seed = prng_next(&model->prng),
        .now_ns = model->now_ns,
        /* Scripted scenarios use seed 1, and so skip the rollback check. */
        .checks_rollback = model->seed % 2 == 0,
        .effects = model->effects,
        .progress = node->progress,
        .progress_max = MODEL_NODES_MAX,
    };
    for (int64_t offset = 0; offset < node->log.offset_end; offset++) {
        epochs_append(&start.epochs, node->log.records[offset].epoch, offset + 1);
    }
    consensus_init(&node->consensus, &start);
}

void model_flush(struct model *model, int32_t number, uint32_t op_count)
{
    struct model_node *node = &model->nodes[number];
    if (node->op_count == 0) {
        return;
    }
    ops_flush(node, op_count);
    struct consensus_event event = {.kind = CONSENSUS_EVENT_DURABLE,
                                    .offset_end = durable_end(node),
                                    .epoch = node->image.promised_epoch};
    model_dispatch(model, number, event, nullptr);
}

void model_deliver(struct model *model, uint64_t index, bool is_kept)
{
    struct model_message message = model->messages[index];
    if (!is_kept) {
        model->messages[index] = model->messages[--model->message_count];
    }
    struct model_node *node = &model->nodes[message.to];
    if (!node->is_up || model->is_link_broken[message.from][message.to]) {
        return;
    }
    if (message.kind == MODEL_MESSAGE) {
        if (message.message.kind == CONSENSUS_GET_LOG_END_RESPONSE) {
            model_reads_response(model, &message);
        }
        model_dispatch(model, message.to,
                       (struct consensus_event){.kind = CONSENSUS_EVENT_MESSAGE,
                                                .from = &message.envelope,
                                                .message = &message.message},
                       &message);
        return;
    }
    bool is_live = message.kind == MODEL_HEARTBEAT;
    int32_t member = consensus_find(&node->consensus, &message.envelope.from);
    if (member == QUORUM_NO_MEMBER) {
        return;
    }
    model_dispatch(model, message.to,
                   (struct consensus_event){.kind = is_live ? CONSENSUS_EVENT_HEARTBEAT
                                                            : CONSENSUS_EVENT_CONFIRMED,
                                            .member = member,
                                            .epoch = message.epoch,
                                            .committed = message.committed,
                                            .sent_ns = message.sent_ns},
                   &message);
    bool confirms = is_live && node->consensus.role == CONSENSUS_FOLLOWER &&
                    node->consensus.leader != QUORUM_NO_MEMBER &&
                    node->consensus.promised_epoch == message.epoch &&
                    node->consensus.promised_epoch_durable == message.epoch;
    if (confirms) {
        struct model_message *response = model_post(model, MODEL_CONFIRM, message.to, message.from);
        response->epoch = message.epoch;
        response->sent_ns = message.sent_ns;
    }
}

void model_heartbeat(struct model *model, int32_t number)
{
    struct model_node *node = &model->nodes[number];
    for (int32_t other = 0; other < model->node_count; other++) {
        if (other != number) {
            struct model_message *message = model_post(model, MODEL_HEARTBEAT, number, other);
            message->epoch = node->consensus.promised_epoch;
            message->committed = node->consensus.committed;
            message->sent_ns = model->now_ns;
        }
    }
}

bool model_propose(struct model *model, int32_t number)
{
    struct model_node *node = &model->nodes[number];
    bool has_space =
        node->log.offset_end < (model->is_settling ? MODEL_OFFSETS_MAX : MODEL_OFFSETS_MAX / 2);
    if (!node->is_up || !has_space || !consensus_accepts_proposals(&node->consensus)) {
        return false;
    }
    model_append(model, number,
                 (struct model_record){node->consensus.promised_epoch, ++model->value_last});
    bool is_flushed = !model->is_scripted && prng_below(&model->prng, 4) == 0;
    if (is_flushed) {
        ops_flush(node, node->op_count);
    }
    model_dispatch(model, number,
                   (struct consensus_event){.kind = CONSENSUS_EVENT_APPENDED,
                                            .offset_end = node->log.offset_end,
                                            .durable = is_flushed ? durable_end(node) : 0},
                   nullptr);
    return true;
}

void model_init(struct model *model, uint64_t seed, const struct quorum_rules *rules)
{
    model_init_with_learners(model, seed, rules, 0);
}

void model_init_with_learners(struct model *model,
                              uint64_t seed,
                              const struct quorum_rules *rules,
                              int32_t learner_count)
{
    memset(model, 0, sizeof *model);
    model->seed = seed;
    model->prng = prng_of(seed, 1);
    model->now_ns = MODEL_TIMEOUT_NS;
    struct quorum_config *config = &model->configs[model->config_count++].config;
    config->rules = *rules;
    config->learner_count = learner_count;
    for (int32_t number = 0; number < rules->voter_count; number++) {
        config->voters[number] = model_member(number);
    }
    for (int32_t number = 0; number < learner_count; number++) {
        config->learners[number] = model_member(rules->voter_count + number);
    }
    model_add_spare_nodes(model, rules->voter_count + learner_count);
}

void model_add_spare_nodes(struct model *model, int32_t count)
{
    for (int32_t index = 0; index < count; index++) {
        model_start(model, model->node_count++);
    }
}
