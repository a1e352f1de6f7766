/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles PRODUCE, RAISE_TOKEN and LOG_TRIM.
 *
 * A request waits first for cache space and then for its commit. Both queues are FIFO, so a
 * producer's pipelined batches keep their order. A request that times out in the first queue was
 * not appended. One that times out in the second gets PYR_ERR_TIMEOUT and may still commit; an
 * idempotent producer can safely resend it.
 */
#include <inttypes.h>
#include <string.h>

#include "node/internal.h"
#include "record/batch.h"

enum { ACKS_NONE = 0, ACKS_LEADER = 1, ACKS_ALL = 2 };

/* -- Responses -- */

/* Convert an append result to an error code. */
static enum pyr_err verdict_error(const struct member_answer *answer, struct pyr_error *reterr)
{
    switch (answer->verdict) {
    case MEMBER_APPENDED:
    case MEMBER_REPEATED:
    case MEMBER_OLD: /* A duplicate whose offset is no longer known. */
        return PYR_OK;
    case MEMBER_REFUSED:
        return answer->reason == CONDITION_TOKEN
                   ? err_set(reterr, PYR_ERR_FENCED,
                             "the log has a higher fencing token: another writer took over")
                   : err_set(reterr, PYR_ERR_CONDITION,
                             "the log does not end at the expected offset");
    case MEMBER_GAP:
        return err_set(
            reterr, PYR_ERR_CONDITION,
            "out-of-order sequence number: an earlier batch of this producer is missing");
    case MEMBER_FENCED:
        return err_set(reterr, PYR_ERR_CONDITION, "fenced by a newer producer with the same id");
    case MEMBER_LOST:
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "unknown or expired producer id: request a new one");
    case MEMBER_FULL:
        return err_set(reterr, PYR_ERR_BUSY, "too many concurrent producers on this log");
    }
    ASSERT(false);
    return PYR_ERR_INVALID;
}

/* Respond to @request, whose append has completed or needs no acknowledgement. */
static void produce_answer(struct resident *resident, struct request *request)
{
    ASSERT(resident->member);

    struct station *station = resident->station;
    const struct member_answer *answer = &request->as.produce.answer;
    struct pyr_error error = {0};
    enum pyr_err err = verdict_error(answer, &error);
    if (request->as.produce.asked.acks == ACKS_NONE) {
        request_drop(station, request);
        return;
    }
    bool is_judged = request->kind == WIRE_PRODUCE && answer->verdict == MEMBER_REFUSED;
    /* Unlike a sequence gap, this consumed its sequence numbers. */
    if (is_judged && err == PYR_ERR_CONDITION) {
        struct wire_message refusal = {
            .kind = WIRE_PRODUCE_ANSWER,
            .as.produce_answer = {.error = err,
                                  .message = bytes_of_text(error.message),
                                  .offset = -1,
                                  .offset_end = resident->partition->offset_committed}};
        request_answer(station, request, &refusal);
        return;
    }
    if (err != PYR_OK) {
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    if (request->kind != WIRE_PRODUCE) {
        const enum wire_kind kind = (enum wire_kind)((int)request->kind + 1);
        request_answer(station, request, &(struct wire_message){.kind = kind});
        return;
    }
    const struct member_proposal *proposal = &answer->proposal;
    struct wire_message message = {.kind = WIRE_PRODUCE_ANSWER};
    struct wire_produce_answer *receipt = &message.as.produce_answer;
    *receipt = (struct wire_produce_answer){.epoch = proposal->epoch,
                                            .offset = proposal->offset,
                                            .offset_end = proposal->offset_end};
    struct member_receipt reached = {0};
    if (proposal->offset >= 0 &&
        member_receipt(resident->member, proposal, &reached, NULL) == PYR_OK) {
        /* At least the leader's. */
        receipt->copies_memory = reached.copies > 0 ? reached.copies : 1;
        receipt->copies_durable = reached.copies_durable;
    } else if (request->as.produce.asked.acks == ACKS_ALL) {
        /* Per-replica counts are unavailable after a leader change or for an old duplicate, so
         * report the write quorum. */
        bool is_committed = answer->rests_on.offset_end <= resident->partition->offset_committed;
        receipt->copies_memory = (uint32_t)resident_write_quorum(resident);
        receipt->copies_durable = is_committed ? receipt->copies_memory : 0;
    }
    request_answer(station, request, &message);
}

static bool is_repeat(const struct member_answer *answer)
{
    return answer->verdict == MEMBER_REPEATED || answer->verdict == MEMBER_OLD;
}

/* Respond to completed appends in order (NOD-2). */
static void answers_look(struct resident *resident)
{
    ASSERT(resident->member);

    struct request_queue *queue = &resident->answering;
    while (queue->first) {
        struct request *request = queue->first;
        enum member_fate fate = member_answer_fate(resident->member, &request->as.produce.answer);
        bool is_over = request->deadline_ns <= resident->station->now_ns;
        if (fate == MEMBER_FATE_OPEN && !is_over) {
            return;
        }
        (void)queue_pop(queue);
        bool is_told = fate == MEMBER_FATE_COMMITTED || fate == MEMBER_FATE_ACKNOWLEDGED;
        if (request->kind == WIRE_LOG_TRIM && is_told) {
            queue_push(&resident->beginning, request);
            continue;
        }
        if (is_told) { /* NOD-3 */
            produce_answer(resident, request);
            continue;
        }
        const struct pyr_error lost = {.code = PYR_ERR_NOT_LEADER,
                                       .message =
                                           "the leader changed and the batch was not written"};
        const struct pyr_error late = {
            .code = PYR_ERR_TIMEOUT,
            .message = "timed out waiting for the commit; the write may still succeed"};
        /* A duplicate may well be in the log; only the old leader's confirmation is lost. */
        bool is_lost = fate == MEMBER_FATE_LOST && !is_repeat(&request->as.produce.answer);
        request_refuse(resident->station, request, is_lost ? &lost : &late,
                       resident_leader(resident));
    }
}

/* Respond to LOG_TRIMs once the log start offset has advanced, so that the client cannot read older
 * records afterward. A timeout also succeeds, since the trim is committed. */
static void begins_look(struct resident *resident)
{
    struct request_queue *queue = &resident->beginning;
    ASSERT(!queue->first == !queue->last);

    while (queue->first &&
           (queue->first->as.produce.asked.expected_end <= resident->partition->offset_start ||
            queue->first->deadline_ns <= resident->station->now_ns)) {
        produce_answer(resident, queue_pop(queue));
    }
}

void produce_forget(struct resident *resident)
{
    const struct pyr_error error = {.code = PYR_ERR_TIMEOUT,
                                    .message =
                                        "the replica was closed; the write may still commit"};
    queue_refuse(resident->station, &resident->answering, &error, (struct node_id){0});
    queue_refuse(resident->station, &resident->beginning, &error, (struct node_id){0});
}

/* -- Appends -- */

/* Check that the payload is exactly one valid batch. */
static enum pyr_err batch_check(const struct request *request, struct pyr_error *reterr)
{
    ASSERT(request->kind == WIRE_PRODUCE);

    struct bytes batch = request->as.produce.batch;
    struct batch_header header;
    enum pyr_err err = batch_header_read(batch, &header, reterr);
    if (err == PYR_OK && header.bytes != batch.count) {
        err = err_set(reterr, PYR_ERR_INVALID,
                      "%zu extra bytes after the batch: send one batch per request",
                      batch.count - header.bytes);
    }
    if (err == PYR_OK) {
        err = batch_verify(batch, &header, reterr);
    }
    return err == PYR_ERR_OUT_OF_RANGE ? err_recode(reterr, PYR_ERR_CORRUPT) : err;
}

/* Append the batch of @request. On PYR_ERR_BUSY, retry later. */
static enum pyr_err produce_append(struct resident *resident,
                                   struct request *request,
                                   struct pyr_error *reterr)
{
    struct bytes batch = request->as.produce.batch;
    const struct wire_produce *asked = &request->as.produce.asked;
    struct bytes_mut room;
    enum pyr_err err = member_reserve(resident->member, batch.count, &room, reterr);
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(room.count >= batch.count);
    memcpy(room.data, batch.data, batch.count);
    const struct member_request wanted = {.token = asked->token,
                                          .expected_end = asked->expected_end,
                                          .since_ns = request->since_ns};
    err = member_append_if(resident->member, batch.count, &wanted, &request->as.produce.answer,
                           reterr);
    if (err != PYR_OK) {
        member_unreserve(resident->member);
    }
    return err;
}

static enum pyr_err token_raise(struct resident *resident,
                                struct request *request,
                                struct pyr_error *reterr)
{
    ASSERT(request->kind == WIRE_RAISE_TOKEN);

    return member_raise_token(resident->member, request->as.produce.asked.token,
                              &request->as.produce.answer, reterr);
}

static enum pyr_err log_trim(struct resident *resident,
                             struct request *request,
                             struct pyr_error *reterr)
{
    ASSERT(request->kind == WIRE_LOG_TRIM);

    struct member_proposal proposal;
    enum pyr_err err = member_delete_before(
        resident->member, request->as.produce.asked.expected_end, &proposal, reterr);
    if (err == PYR_OK) { /* If the log already starts there, there is nothing to wait for. */
        request->as.produce.answer = (struct member_answer){.verdict = MEMBER_APPENDED,
                                                            .proposal = proposal,
                                                            .rests_on = proposal};
    }
    return err;
}

static enum pyr_err arrival_append(struct resident *resident,
                                   struct request *request,
                                   struct pyr_error *reterr)
{
    switch ((uint32_t)request->kind) {
    case WIRE_PRODUCE:
        return produce_append(resident, request, reterr);
    case WIRE_RAISE_TOKEN:
        return token_raise(resident, request, reterr);
    default:
        return log_trim(resident, request, reterr);
    }
}

/* Append queued requests until the cache is full. */
static void arrivals_look(struct resident *resident)
{
    ASSERT(resident->member);

    struct station *station = resident->station;
    struct request_queue *queue = &resident->arriving;
    while (queue->first) {
        struct request *request = queue->first;
        struct pyr_error error;
        enum pyr_err err = arrival_append(resident, request, &error);
        if (err == PYR_ERR_BUSY && request->deadline_ns > station->now_ns) {
            return;
        }
        (void)queue_pop(queue);
        if (err != PYR_OK) {
            request_refuse(station, request, &error, resident_leader(resident));
        } else if (request->as.produce.asked.acks == ACKS_ALL) {
            queue_push(&resident->answering, request);
        } else {
            produce_answer(resident, request);
        }
    }
}

/* Queue @request, and append it immediately if no other is waiting. */
static void produce_arrive(struct resident *resident, struct request *request)
{
    request->deadline_ns = request_until_ns(request, request->as.produce.asked.timeout_ms);
    queue_push(&resident->arriving, request);
    if (resident->arriving.first == request) {
        arrivals_look(resident);
    }
    resident_wake(resident);
}

void control_begin(struct resident *resident, struct request *request)
{
    ASSERT(request->kind == WIRE_RAISE_TOKEN || request->kind == WIRE_LOG_TRIM);

    request->as.produce.asked.acks = ACKS_ALL;
    produce_arrive(resident, request);
}

void produce_begin(struct resident *resident, struct request *request)
{
    ASSERT(request->kind == WIRE_PRODUCE);
    ASSERT(!resident_is_unconfirmed(resident)); /* NOD-7 */

    struct station *station = resident->station;
    const struct wire_produce *asked = &request->as.produce.asked;
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    if (asked->acks > ACKS_ALL) {
        err = err_set(&error, PYR_ERR_INVALID, "invalid acks %u: expected 0, 1 or 2 (all)",
                      asked->acks);
    }
    if (err == PYR_OK) {
        err = batch_check(request, &error);
    }
    if (err != PYR_OK) {
        request_refuse(station, request, &error, (struct node_id){0});
        return;
    }
    produce_arrive(resident, request);
}

bool produce_look(struct resident *resident)
{
    ASSERT(!resident->arriving.first == !resident->arriving.last);

    arrivals_look(resident);
    answers_look(resident);
    begins_look(resident);
    return resident->arriving.first || resident->answering.first || resident->beginning.first;
}
