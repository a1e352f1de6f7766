/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/service/produce - appends of clients: from their frame into the log, and back with a receipt.
 *
 *      PRODUCE --> checked --> arriving --> appended --> answering --> committed: the receipt
 *                                 |                          |
 *                       no room yet: waits here    the time is over: nobody knows
 *
 * Both queues are in the order in which the requests came, so a producer with several batches under
 * way finds them in the log as it sent them. What waits for room was not appended, and is told so
 * when its time is over; what was appended may yet be committed, and is told PYR_ERR_TIMEOUT: with
 * a producer id the same batch can be sent again, anywhere.
 */
#include <inttypes.h>
#include <string.h>

#include "node/internal.h"
#include "record/batch.h"

enum { ACKS_NONE = 0, ACKS_LEADER = 1, ACKS_ALL = 2 };

/* -- Answers -- */

/* Say why @answer, which appended nothing new, is no success; PYR_OK: it is one. */
static enum pyr_err verdict_error(const struct member_answer *answer, struct pyr_error *reterr)
{
    switch (answer->verdict) {
    case MEMBER_APPENDED:
    case MEMBER_REPEATED:
    case MEMBER_OLD: /* It is in the log; where, is not remembered. */
        return PYR_OK;
    case MEMBER_REFUSED:
        return answer->reason == CONDITION_TOKEN
                   ? err_set(reterr, PYR_ERR_FENCED,
                             "the log has a higher fencing token: another writer took over")
                   : err_set(reterr, PYR_ERR_CONDITION,
                             "the log does not end at the expected offset");
    case MEMBER_GAP:
        return err_set(reterr, PYR_ERR_CONDITION,
                       "a batch of this producer is missing before this one");
    case MEMBER_FENCED:
        return err_set(reterr, PYR_ERR_CONDITION, "a newer producer has taken this one's id");
    case MEMBER_LOST:
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "the log has forgotten this producer: begin with a new id");
    case MEMBER_FULL:
        return err_set(reterr, PYR_ERR_BUSY, "too many producers write to this log at once");
    }
    ASSERT(false);
    return PYR_ERR_INVALID;
}

/* Answer @request, whose append is settled, or is not waited for. */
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
    if (is_judged && err == PYR_ERR_CONDITION) { /* Unlike a hole, it has taken its sequences. */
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
        receipt->copies_memory = reached.copies > 0 ? reached.copies : 1; /* Its own. */
        receipt->copies_durable = reached.copies_durable;
    } else if (request->as.produce.asked.acks == ACKS_ALL) {
        /* Another leads by now, and knows of each copy; that it is committed is known here. Or it
         * is an old repeat, which stands somewhere below what the answer rests on. */
        bool is_committed = answer->rests_on.offset_end <= resident->partition->offset_committed;
        receipt->copies_memory = (uint32_t)resident_write_quorum(resident);
        receipt->copies_durable = is_committed ? receipt->copies_memory : 0;
    }
    request_answer(station, request, &message);
}

/* Return whether @answer says that the batch came before. */
static bool is_repeat(const struct member_answer *answer)
{
    return answer->verdict == MEMBER_REPEATED || answer->verdict == MEMBER_OLD;
}

/* Answer what of @resident's appends is settled, in their order (NOD-2). */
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
                                       .message = "another leader took over: it is not in the log"};
        const struct pyr_error late = {.code = PYR_ERR_TIMEOUT,
                                       .message = "not committed in time; it may be yet"};
        /* A repeated batch may well be in the log: what is lost is the word of who led. */
        bool is_lost = fate == MEMBER_FATE_LOST && !is_repeat(&request->as.produce.answer);
        request_refuse(resident->station, request, is_lost ? &lost : &late,
                       resident_leader(resident));
    }
}

/* Answer the LOG_TRIMs of @resident whose log begins where they want it, so that who asked reads
 * nothing that is older. If that takes long, it is decided all the same. */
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
    ASSERT(resident->station);

    const struct pyr_error error = {.code = PYR_ERR_TIMEOUT,
                                    .message = "the replica was closed; it may be committed yet"};
    queue_refuse(resident->station, &resident->answering, &error, (struct node_id){0});
    queue_refuse(resident->station, &resident->beginning, &error, (struct node_id){0});
}

/* -- Appends -- */

/* Check that the payload of @request is one whole batch that a client may append. */
static enum pyr_err batch_check(const struct request *request, struct pyr_error *reterr)
{
    ASSERT(request->kind == WIRE_PRODUCE);

    struct bytes batch = request->as.produce.batch;
    struct batch_header header;
    enum pyr_err err = batch_header_read(batch, &header, reterr);
    if (err == PYR_OK && header.bytes != batch.count) {
        err = err_set(reterr, PYR_ERR_INVALID, "%zu bytes behind the batch: send one at a time",
                      batch.count - header.bytes);
    }
    if (err == PYR_OK) {
        err = batch_verify(batch, &header, reterr);
    }
    return err == PYR_ERR_OUT_OF_RANGE ? err_recode(reterr, PYR_ERR_CORRUPT) : err;
}

/* Append the batch of @request, or say why not; PYR_ERR_BUSY: try again later. */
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

/* Raise the token that @request, which has no batch, asks for; as produce_append. */
static enum pyr_err token_raise(struct resident *resident,
                                struct request *request,
                                struct pyr_error *reterr)
{
    ASSERT(request->kind == WIRE_RAISE_TOKEN);

    return member_raise_token(resident->member, request->as.produce.asked.token,
                              &request->as.produce.answer, reterr);
}

/* Let the log begin where @request says; as produce_append. */
static enum pyr_err log_trim(struct resident *resident,
                             struct request *request,
                             struct pyr_error *reterr)
{
    ASSERT(request->kind == WIRE_LOG_TRIM);

    struct member_proposal proposal;
    enum pyr_err err = member_delete_before(
        resident->member, request->as.produce.asked.expected_end, &proposal, reterr);
    if (err == PYR_OK) { /* It may begin there already: then there is nothing to wait for. */
        request->as.produce.answer = (struct member_answer){.verdict = MEMBER_APPENDED,
                                                            .proposal = proposal,
                                                            .rests_on = proposal};
    }
    return err;
}

/* Do what @request asks for; as produce_append. */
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

/* Append what has arrived, until there is no room. */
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

/* Let @request wait its turn, and take it at once if it is the first. */
static void produce_arrive(struct resident *resident, struct request *request)
{
    ASSERT(request->frame.handle);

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
        err = err_set(&error, PYR_ERR_INVALID, "acks %u: 0, 1 or 2 (all) are known", asked->acks);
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
