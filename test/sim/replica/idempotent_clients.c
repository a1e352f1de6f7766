/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Idempotent producers, which number their records and retry batches with unknown outcomes.
 *
 * A batch is resent to the current leader if its node crashed, dropped it, or did not respond for a
 * few timeouts, and occasionally for no reason. It may be in flight on several nodes, but must
 * appear in the log once. A producer that drops its pending batches continues in a higher epoch. An
 * old batch may still arrive late, and must not be appended after newer ones.
 *
 * Producers pipeline from their very first batch, so a leader that is not ready may reject the
 * first batch and then receive the second (PRD-6).
 */
#include "sim/replica/internal.h"

enum { RETRY_TIMEOUTS = 3, DUPLICATE_ONE_IN = 16 };

static struct world_send *send_at(struct world_producer *producer, uint32_t index)
{
    return &producer->sends[(producer->send_first + index) % WINDOW_MAX];
}

void producers_begin(struct world *world)
{
    for (uint32_t index = 0; index < world->options->logs; index++) {
        struct world_log *log = &world->logs[index];
        log->token_last = CONDITION_NONE;
        state_model_init(world, log);
    }
}

bool producers_are_done(const struct world *world, const struct world_log *log)
{
    uint32_t count = 0;
    for (uint32_t producer_index = 0; producer_index < world->options->producers;
         producer_index++) {
        count += log->producers[producer_index].send_count;
    }
    return count == 0;
}

/* -- Choosing the next batch -- */

/* Draw the conditions for a new batch of @log. */
static struct replica_request request_draw(struct world *world, const struct world_log *log)
{
    struct prng *prng = &world->client_prng;
    struct replica_request request = {.token = CONDITION_NONE,
                                      .expected_end = CONDITION_NONE,
                                      .is_strict = true};
    if (prng_below(prng, THOUSAND) >= world->options->conditions) {
        return request;
    }
    uint64_t kind = prng_below(prng, 4);
    if (kind == 0 && log->token_last >= 0) {
        request.token = log->token_last - (int64_t)prng_below(prng, 2);
    } else {
        const struct world_node *node = &world->nodes[log->guess];
        int64_t seen = node->replicas[log - world->logs].position.end;
        request.expected_end = kind == 1 ? log->committed_end : seen;
    }
    return request;
}

static struct world_send send_draw(struct world *world, struct world_log *log)
{
    uint64_t records = 1 + prng_below(&world->client_prng, world->options->records_max);
    struct world_send send = {.number = log->value_last + 1,
                              .records = (uint32_t)records,
                              .request = request_draw(world, log)};
    log->value_last += records;
    return send;
}

/* Drop the pending batches and start a new producer epoch. */
static void producer_restart(struct world_producer *producer)
{
    if (producer->send_count > 0) {
        producer->duplicate = *send_at(producer, 0);
        producer->duplicate_epoch = producer->epoch;
    }
    producer->send_count = 0;
    producer->epoch++;
    producer->sequence_next = 0;
}

/* Return a pending batch of @producer that is due to be sent, or NULL. */
static struct world_send *send_due(struct world *world, struct world_producer *producer)
{
    uint64_t patience_ns = RETRY_TIMEOUTS * world->options->timeout_ns;
    for (uint32_t index = 0; index < producer->send_count; index++) {
        struct world_send *send = send_at(producer, index);
        bool is_late = world->now_ns > send->tried_ns + patience_ns;
        if (!send->is_done && (send->tried_ns == 0 || is_late)) {
            return send;
        }
    }
    struct prng *prng = &world->client_prng;
    if (producer->send_count > 0 && prng_below(prng, THOUSAND) < world->options->repeats) {
        return send_at(producer, (uint32_t)prng_below(prng, producer->send_count));
    }
    return nullptr;
}

/* Return a new batch of @producer, or NULL if its window is full. */
static struct world_send *send_new(struct world *world,
                                   struct world_log *log,
                                   struct world_producer *producer)
{
    if (producer->send_count >= world->options->window) {
        return nullptr;
    }
    struct world_send *send = send_at(producer, producer->send_count++);
    *send = send_draw(world, log);
    send->sequence = producer->sequence_next;
    producer->sequence_next =
        (int32_t)(((uint32_t)producer->sequence_next + send->records) & (uint32_t)INT32_MAX);
    return send;
}

static bool producer_next(struct world *world,
                          struct world_log *log,
                          int32_t producer_index,
                          bool may_begin,
                          struct world_offer *ret_offer)
{
    struct world_producer *producer = &log->producers[producer_index];
    struct prng *prng = &world->client_prng;
    *ret_offer = (struct world_offer){.producer = producer_index, .is_validated = true};
    if (may_begin && prng_below(prng, THOUSAND) < world->options->restarts) {
        producer_restart(producer);
    }
    if (may_begin && producer->duplicate.records > 0 &&
        prng_below(prng, THOUSAND) < world->options->repeats) {
        ret_offer->is_late_duplicate = true;
        ret_offer->epoch = producer->duplicate_epoch;
        ret_offer->send = producer->duplicate;
        return true;
    }
    struct world_send *send = send_due(world, producer);
    send = !send && may_begin ? send_new(world, log, producer) : send;
    if (!send) {
        return false;
    }
    ret_offer->epoch = producer->epoch;
    ret_offer->is_first = send == send_at(producer, 0);
    ret_offer->send = *send;
    return true;
}

bool producers_next(struct world *world,
                    struct world_log *log,
                    int32_t producer_index,
                    bool may_begin,
                    struct world_offer *ret_offer)
{
    const struct world_options *options = world->options;
    struct prng *prng = &world->client_prng;
    if (may_begin && prng_below(prng, THOUSAND) < options->tokens) {
        *ret_offer = (struct world_offer){.producer = NO_NODE, .is_validated = true};
        ret_offer->send.request.token = ++log->token_last;
        return true;
    }
    for (uint32_t more = 0; producer_index != NO_NODE && more < options->producers; more++) {
        int32_t next = (int32_t)(((uint32_t)producer_index + more) % options->producers);
        if (producer_next(world, log, next, may_begin, ret_offer)) {
            return true;
        }
    }
    if (may_begin) {
        *ret_offer = (struct world_offer){.producer = NO_NODE,
                                          .is_validated = prng_below(prng, 2) == 0,
                                          .send = send_draw(world, log)};
    }
    return may_begin;
}

/* -- Outcomes -- */

/* Return the batch of @offer in the window of its producer, or NULL. */
static struct world_send *send_find(struct world_log *log, const struct world_offer *offer)
{
    if (offer->producer == NO_NODE || offer->is_late_duplicate) {
        return nullptr;
    }
    struct world_producer *producer = &log->producers[offer->producer];
    for (uint32_t index = 0; index < producer->send_count; index++) {
        struct world_send *send = send_at(producer, index);
        if (send->number == offer->send.number) {
            return send;
        }
    }
    return nullptr;
}

void producers_sent(struct world *world, struct world_log *log, struct world_offer *offer)
{
    struct world_send *send = send_find(log, offer);
    offer->send.tried_ns = world->now_ns;
    if (send) {
        send->tried_ns = world->now_ns;
    }
}

/* Mark @send as done, and advance the window past all completed batches. */
static void send_done(struct world *world, struct world_producer *producer, struct world_send *send)
{
    send->is_done = true;
    if (prng_below(&world->client_prng, DUPLICATE_ONE_IN) == 0) {
        producer->duplicate = *send;
        producer->duplicate_epoch = producer->epoch;
    }
    while (producer->send_count > 0 && send_at(producer, 0)->is_done) {
        producer->send_first = (producer->send_first + 1) % WINDOW_MAX;
        producer->send_count--;
    }
}

/* Return whether the verdict for @proposal is legal. A pending batch is never too old or fenced,
 * and the first pending batch never has a gap. */
static bool is_allowed(const struct world_proposal *proposal)
{
    const struct world_offer *offer = &proposal->offer;
    switch (proposal->response.result) {
    case REPLICA_APPENDED:
    case REPLICA_REFUSED:
        return true;
    case REPLICA_REPEATED:
        return offer->producer != NO_NODE || offer->send.records == 0;
    case REPLICA_GAP:
    case REPLICA_UNKNOWN:
        return offer->producer != NO_NODE && !offer->is_first;
    case REPLICA_OLD:
    case REPLICA_FENCED:
        return offer->is_late_duplicate;
    case REPLICA_REUSED:
    case REPLICA_FULL:
    case REPLICA_UNVERIFIED:
    case REPLICA_WRONG_TXN:
        break;
    }
    return false;
}

static void count(struct world *world, const struct world_proposal *proposal)
{
    static const enum world_count counts[] = {
        [REPLICA_REPEATED] = WORLD_COUNT_duplicates, [REPLICA_REFUSED] = WORLD_COUNT_declined,
        [REPLICA_OLD] = WORLD_COUNT_stale,           [REPLICA_GAP] = WORLD_COUNT_gaps,
        [REPLICA_FENCED] = WORLD_COUNT_stale,        [REPLICA_UNKNOWN] = WORLD_COUNT_gaps,
    };

    if (proposal->response.result != REPLICA_APPENDED) {
        world_count(world, counts[proposal->response.result]);
    } else if (proposal->offer.send.records == 0) {
        world_count(world, WORLD_COUNT_tokens);
    }
}

void producers_completed(struct world *world,
                         struct world_replica *replica,
                         const struct world_proposal *proposal,
                         bool is_known)
{
    const struct world_offer *offer = &proposal->offer;
    const struct replica_response *response = &proposal->response;
    struct world_log *log = &world->logs[replica->log];
    struct world_send *send = send_find(log, offer);
    if (is_known && !is_allowed(proposal)) {
        world_violate(world,
                      "node %d log %u: producer %d epoch %d sequence %d got the illegal verdict %d",
                      replica->node + 1, replica->log, offer->producer, offer->epoch,
                      offer->send.sequence, response->result);
        return;
    }
    if (is_known) {
        count(world, proposal);
    }
    bool is_settled =
        is_known && (response->result == REPLICA_APPENDED || response->result == REPLICA_REPEATED ||
                     response->result == REPLICA_REFUSED);
    if (is_settled) {
        checker_on_ack(world, replica, proposal);
    }
    if (!send || send->is_done) {
        return;
    }
    if (is_settled) {
        send_done(world, &log->producers[offer->producer], send);
    } else if (send->tried_ns == offer->send.tried_ns) {
        send->tried_ns = 0;
    }
}
