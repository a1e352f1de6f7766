/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The consumers of a read_committed share group with a dead-letter topic. They accept, release,
 * reject and renew records, outlast their locks, and close or drop their sessions. Some records are
 * never accepted, so they must become dead letters.
 *
 * The checks allow what Kafka's protocol allows: a failed acknowledgement may take effect, a new
 * leader forgets locks and repeats delivery counts, and dead letters repeat.
 */
#include "node/internal.h"
#include "sim/cluster_fuzz/workload_members.h"

enum { THINK_MS = 150, WAIT_MS = 600, RECORDS_MAX = 12, POISON_PERIOD = 8 };

/* Return the model of @offset in @log, or NULL if the topic may be deleted and created again. */
static struct fuzz_share_offset *model_of(struct fuzz_groups *groups,
                                          enum sim_txn_log log,
                                          int64_t offset)
{
    ASSERT((int)log < SIM_DLQ && offset >= 0 && offset < MODEL_TXN_RECORDS_MAX);
    bool is_reused = log == SIM_TXN_RIGHT && groups->fuzz->options->txn_deletes_topic;
    return is_reused ? nullptr : &groups->offsets[log][offset];
}

static void violate(struct fuzz *fuzz, enum sim_txn_log log, int64_t offset, const char *text)
{
    fuzz_violate(fuzz, "share group: offset %lld of '%s' %s", (long long)offset,
                 txn_client_topic(log), text);
}

/* Return the epoch in which the node of @consumer leads @log, or 0. Responses do not have it. */
static int32_t leader_epoch(const struct fuzz_share_consumer *consumer, enum sim_txn_log log)
{
    const struct member_client *client = &consumer->client;
    const struct log_id id = txn_client_log_at(client->cluster, client->node, log);
    const struct hosted_partition *hosted =
        txn_faults_replica(consumer->groups->fuzz, client->node, &id);
    int32_t epoch = 0;
    return hosted && replica_leads(hosted->replica, &epoch) ? epoch : 0;
}

/* -- Requests -- */

static enum share_ack_type draw_ack(struct fuzz_groups *groups,
                                    const struct sim_delivery *one,
                                    bool may_renew)
{
    if (one->ack == SHARE_GAP) {
        return SHARE_GAP;
    }
    if (may_renew && groups_misbehave(groups, 2)) {
        return SHARE_RENEW;
    }
    if (one->record.number % POISON_PERIOD == 0 || groups_misbehave(groups, 8)) {
        return SHARE_RELEASE;
    }
    return one->record.number % POISON_PERIOD == 1 ? SHARE_REJECT : SHARE_ACCEPT;
}

static void draw_acks(struct fuzz_share_consumer *consumer, bool may_renew)
{
    for (uint32_t index = 0; index < consumer->held_count; index++) {
        struct sim_delivery *one = &consumer->held[index];
        struct fuzz_share_offset *model = model_of(consumer->groups, one->log, one->record.offset);
        one->ack = (int8_t)draw_ack(consumer->groups, one, may_renew);
        if (model) {
            model->may_be_accepted |= one->ack == SHARE_ACCEPT;
        }
        if (model && model->holder == consumer->member && one->ack == SHARE_RELEASE) {
            model->lock_ns = 0;
        }
    }
}

static void drop_session(struct fuzz_share_consumer *consumer)
{
    kafka_client_disconnect(&consumer->client.kafka);
    consumer->epoch = 0;
    consumer->held_count = 0;
}

/* After the faults, each partition needs a consumer, or its lack of progress would mean nothing. */
static uint32_t own_partition(const struct fuzz_share_consumer *consumer)
{
    return (uint32_t)(consumer - consumer->groups->consumers) % SIM_DLQ;
}

static bool must_move(const struct fuzz_share_consumer *consumer)
{
    uint32_t own = own_partition(consumer);
    return consumer->groups->fuzz->is_draining &&
           (consumer->partition != own ||
            consumer->client.response.fetch_errors[own] != KAFKA_NONE);
}

void share_workload_step(struct fuzz_share_consumer *consumer)
{
    struct fuzz_groups *groups = consumer->groups;
    if (groups->stage == GROUPS_REWIND) { /* This abandons a pending request. */
        drop_session(consumer);
    }
    member_client_poll(&consumer->client);
    if (consumer->client.is_busy || groups->stage == GROUPS_DONE ||
        groups->stage == GROUPS_REWIND ||
        consumer->next_ns > cluster_sim_now_ns(groups->fuzz->cluster)) {
        return;
    }
    if (groups_misbehave(groups, 40)) {
        drop_session(consumer);
    } else if (groups_misbehave(groups, 20)) {
        consumer->held_count = 0;
    }
    if (consumer->epoch == 0) {
        consumer->member = ++groups->id_count;
    } else if (groups_below(groups, 12) == 0 || must_move(consumer)) {
        consumer->epoch = -1; /* The next session may be on another node. */
    }
    bool fetches = consumer->held_count == 0 || groups_below(groups, 2) == 0;
    draw_acks(consumer, !fetches && consumer->epoch > 0);
    struct sim_member_request request = {.api = fetches ? KAFKA_API_ShareFetch
                                                        : KAFKA_API_ShareAcknowledge,
                                         .member = consumer->member,
                                         .epoch = consumer->epoch,
                                         .topics = consumer->epoch == 0 ? SIM_QUEUES : 0,
                                         .acks = consumer->held,
                                         .ack_count = consumer->held_count};
    request.partition =
        groups->fuzz->is_draining ? own_partition(consumer) : groups_below(groups, SIM_DLQ);
    consumer->partition = consumer->epoch == 0 ? request.partition : consumer->partition;
    request.wait_ms = (int32_t)groups_below(groups, WAIT_MS);
    request.records_max = 1 + (int32_t)groups_below(groups, RECORDS_MAX);
    request.is_exact = groups_below(groups, 2) == 0;
    /* An error ends a fetch at once, so most sessions avoid the partitions of other nodes. */
    request.topics &= groups_below(groups, 3) == 0 ? SIM_QUEUES : 1U << request.partition;
    member_client_send(&consumer->client, &request);
    for (uint32_t log = 0; log < SIM_DLQ; log++) {
        consumer->leader_epochs[log] = leader_epoch(consumer, log);
    }
}

/* -- Responses -- */

/* Return whether the lock in @model still holds on the leader of @epoch. */
static bool is_locked(const struct fuzz_groups *groups,
                      const struct fuzz_share_offset *model,
                      int32_t epoch)
{
    bool has_session = false;
    for (uint32_t index = 0; index < FUZZ_SHARE_CONSUMERS; index++) {
        const struct fuzz_share_consumer *one = &groups->consumers[index];
        has_session |=
            one->member == model->holder && one->epoch > 0 && one->client.kafka.connection;
    }
    return has_session && epoch > 0 && model->leader_epoch == epoch &&
           model->lock_ns > cluster_sim_now_ns(groups->fuzz->cluster);
}

static bool holds(const struct fuzz_share_consumer *consumer, const struct sim_delivery *one)
{
    const struct fuzz_share_offset *model =
        model_of(consumer->groups, one->log, one->record.offset);
    return model && model->holder == consumer->member &&
           is_locked(consumer->groups, model, leader_epoch(consumer, one->log));
}

static void on_confirmed(struct fuzz_share_consumer *consumer, const struct sim_delivery *one)
{
    struct fuzz *fuzz = consumer->groups->fuzz;
    struct fuzz_share_offset *model = model_of(consumer->groups, one->log, one->record.offset);
    if (!model || one->ack == SHARE_RELEASE) {
        return;
    }
    if (one->ack != SHARE_RENEW && model->finished_ns == 0) {
        model->finished_ns = cluster_sim_now_ns(fuzz->cluster);
        model->outcome = (int8_t)(holds(consumer, one) ? one->ack : SHARE_GAP);
        fuzz_count(fuzz, FUZZ_COUNT_share_finished);
    } else if (one->ack == SHARE_RENEW && holds(consumer, one)) {
        model->lock_ns = consumer->client.sent_ns + SIM_LOCK_MS * NS_PER_MS;
        fuzz_count(fuzz, FUZZ_COUNT_share_renewals);
    }
}

/* Handle the results of the acknowledgements of @consumer, which keeps only what it has renewed. */
static void take_ack_results(struct fuzz_share_consumer *consumer)
{
    struct fuzz *fuzz = consumer->groups->fuzz;
    uint32_t kept = 0;
    bool may_be_refused[SIM_DLQ] = {false};
    for (uint32_t index = 0; index < consumer->held_count; index++) {
        may_be_refused[consumer->held[index].log] |= !holds(consumer, &consumer->held[index]);
    }
    for (uint32_t index = 0; index < consumer->held_count; index++) {
        const struct sim_delivery one = consumer->held[index];
        int16_t error = consumer->client.response.ack_errors[one.log];
        fuzz_trace(fuzz, "  '%s' %lld: type %d, error %d", txn_client_topic(one.log),
                   (long long)one.record.offset, one.ack, error);
        if (error == KAFKA_NONE) {
            on_confirmed(consumer, &one);
            consumer->held[kept] = one;
            kept += one.ack == SHARE_RENEW;
        } else if (error == SIM_TXN_NO_RESPONSE) {
            violate(fuzz, one.log, one.record.offset,
                    "was acknowledged, but the response has no result");
        } else if (!may_be_refused[one.log] && !txn_client_is_retriable(error)) {
            violate(fuzz, one.log, one.record.offset,
                    "is locked, but its acknowledgement was refused");
        } else if (error == KAFKA_INVALID_RECORD_STATE) {
            fuzz_count(fuzz, FUZZ_COUNT_share_locks_lost);
        }
    }
    consumer->held_count = kept;
}

static void check_acquired(struct fuzz_share_consumer *consumer, struct sim_delivery *one)
{
    struct fuzz *fuzz = consumer->groups->fuzz;
    int64_t offset = one->record.offset;
    struct fuzz_share_offset *model = model_of(consumer->groups, one->log, offset);
    const struct sim_txn_response read = {.records = &one->record,
                                          .record_count = one->ack != SHARE_GAP};
    fuzz_trace(fuzz, "  '%s' %lld: delivery %d", txn_client_topic(one->log), (long long)offset,
               one->count);
    fuzz->result->counts[FUZZ_COUNT_share_redeliveries] += one->count > 1;
    txn_model_check_committed(&fuzz->txns->model, &read); /* SHR-5 */
    if (!model ||
        (read.record_count > 0 && !txn_model_place(&fuzz->txns->model, one->log, &one->record))) {
        return;
    }
    int32_t epoch = leader_epoch(consumer, one->log);
    epoch = epoch == consumer->leader_epochs[one->log] ? epoch : 0;
    uint64_t lock_ns = consumer->client.sent_ns + SIM_LOCK_MS * NS_PER_MS;
    bool is_fresh = lock_ns > cluster_sim_now_ns(fuzz->cluster);
    if (one->count < 1 || one->count > SIM_DELIVERY_LIMIT) {
        violate(fuzz, one->log, offset, "has a delivery count outside the limit");
    } else if (model->finished_ns > 0 &&
               model->finished_ns <= consumer->client.sent_ns) { /* SHR-2 */
        violate(fuzz, one->log, offset, "was acquired after a confirmed acknowledgement");
    } else if (is_fresh && is_locked(consumer->groups, model, epoch)) { /* SHR-1 */
        violate(fuzz, one->log, offset, "was acquired while it was locked");
    }
    model->holder = consumer->member;
    model->leader_epoch = epoch;
    model->lock_ns = lock_ns;
}

/* Return whether Java's share consumer hides @error of a partition's fetch from the application. */
static bool is_harmless(int16_t error)
{
    return error == KAFKA_NONE || error == KAFKA_NOT_LEADER_OR_FOLLOWER ||
           error == KAFKA_UNKNOWN_TOPIC_OR_PARTITION || error == KAFKA_UNKNOWN_TOPIC_ID ||
           error == KAFKA_KAFKA_STORAGE_ERROR || error == KAFKA_OFFSET_NOT_AVAILABLE;
}

void share_workload_on_done(void *ctx)
{
    struct fuzz_share_consumer *consumer = ctx;
    struct fuzz_groups *groups = consumer->groups;
    const struct sim_member_request *request = &consumer->client.request;
    struct sim_member_response *response = &consumer->client.response;
    const int16_t *errors = response->fetch_errors;
    fuzz_trace(
        groups->fuzz,
        "share consumer %u: %s on node %d (epoch %d): error %d; of the partitions %d, %d and %d",
        request->member, kafka_api_of(request->api)->name, consumer->client.node + 1,
        request->epoch, response->error, errors[0], errors[1], errors[2]);
    /* A node that is starting or stopping has no sessions. */
    bool is_expected = response->error == KAFKA_NONE || response->error == SIM_TXN_NO_RESPONSE ||
                       response->error == KAFKA_SHARE_SESSION_NOT_FOUND ||
                       response->error == KAFKA_SHARE_SESSION_LIMIT_REACHED;
    if (!is_expected || !is_harmless(errors[0]) || !is_harmless(errors[1]) ||
        !is_harmless(errors[2])) {
        fuzz_violate(groups->fuzz, "share consumer %u got an error that is not retriable",
                     request->member);
    }
    if (request->is_exact && response->delivery_count > (uint32_t)request->records_max) {
        fuzz_violate(groups->fuzz, "a share fetch for exactly %d records acquired %u",
                     request->records_max, response->delivery_count);
    }
    consumer->next_ns =
        groups_within(groups, groups_misbehave(groups, 20) ? 2 * SIM_LOCK_MS : THINK_MS);
    if (response->error == KAFKA_NONE) {
        take_ack_results(consumer);
    }
    if (response->error != KAFKA_NONE || consumer->epoch < 0) {
        drop_session(consumer);
        return;
    }
    consumer->epoch++;
    for (uint32_t index = 0; index < response->delivery_count; index++) {
        check_acquired(consumer, &response->deliveries[index]);
        consumer->held[consumer->held_count++] = response->deliveries[index];
    }
}

void share_workload_rewind(struct fuzz_groups *groups)
{
    bool is_deleted = groups->rewind.api == KAFKA_API_DeleteGroups;
    fuzz_count(groups->fuzz, is_deleted ? FUZZ_COUNT_share_deletions : FUZZ_COUNT_share_resets);
    for (uint32_t log = 0; log < SIM_DLQ; log++) {
        bool is_covered = is_deleted || log == groups->rewind.partition;
        for (uint32_t offset = 0; is_covered && offset < MODEL_TXN_RECORDS_MAX; offset++) {
            struct fuzz_share_offset *model = &groups->offsets[log][offset];
            *model = (struct fuzz_share_offset){.may_have_failed = model->outcome != SHARE_ACCEPT};
        }
    }
}

/* -- The final check -- */

void share_workload_take_dead_letters(struct fuzz_groups *groups,
                                      const struct sim_member_response *response)
{
    for (uint32_t index = 0; index < response->delivery_count; index++) {
        const struct sim_delivery *dead = &response->deliveries[index];
        struct fuzz_share_offset *model = model_of(groups, dead->log, dead->record.offset);
        fuzz_count(groups->fuzz, FUZZ_COUNT_share_dead_letters);
        if (!model) {
            continue;
        }
        model->has_dead_letter = true;
        if (model->outcome == SHARE_ACCEPT && !model->may_have_failed) {
            violate(groups->fuzz, dead->log, dead->record.offset,
                    "was accepted, but has a dead letter");
        } else if (dead->ack != SHARE_GAP) {
            (void)txn_model_place(&groups->fuzz->txns->model, dead->log, &dead->record);
        }
    }
}

/* Return whether @record may have been removed before the group got to it. */
static bool may_be_removed(const struct fuzz *fuzz, const struct model_record *record)
{
    const struct txn_model *model = &fuzz->txns->model;
    if (record->log != SIM_TXN_COMPACTED) {
        return record->log == SIM_TXN_RIGHT && record->record.offset < fuzz->txns->right.start;
    }
    return txn_model_may_be_gone(model, record, false);
}

void checker_verify_queues(struct fuzz *fuzz)
{
    for (uint32_t number = 0; fuzz->groups && number < fuzz->txns->model.record_count; number++) {
        const struct model_record *one = &fuzz->txns->model.records[number];
        int64_t offset = one->record.offset;
        const struct fuzz_share_offset *model = (int)one->log < SIM_DLQ && offset >= 0
                                                    ? model_of(fuzz->groups, one->log, offset)
                                                    : nullptr;
        enum model_outcome outcome = fuzz->txns->model.txns[one->txn].outcome;
        if (!model) {
            continue;
        }
        if (outcome == MODEL_ABORTED && model->has_dead_letter &&
            !may_be_removed(fuzz, one)) { /* SHR-5 */
            violate(fuzz, one->log, offset, "was aborted, but has a dead letter");
        } else if (outcome == MODEL_COMMITTED && !model->may_be_accepted &&
                   !model->has_dead_letter &&
                   (model->outcome == SHARE_REJECT ||
                    !may_be_removed(fuzz, one))) { /* SHR-3, SHR-4 */
            violate(fuzz, one->log, offset, "was not accepted, and has no dead letter");
        }
    }
}
