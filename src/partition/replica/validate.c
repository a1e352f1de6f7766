/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates idempotent and conditional appends on the leader.
 *
 * A duplicate gets its original offsets. A batch whose token or expected end does not match is
 * refused, and if it has a producer id, a control batch consumes its sequence numbers. Other
 * batches are appended. The reservation keeps any other append from coming in between.
 *
 * Validation also uses uncommitted batches, so each response names a batch that must be committed
 * before it is sent (PRD-4); the epoch table shows whether that batch survived (EPT-2).
 *
 * A response that reports something missing, such as a sequence gap, could be wrong if it came from
 * a deposed leader. It is sent only after a heartbeat round has confirmed leadership.
 *
 * A leader starts validating once its epoch start batch is committed. Any earlier response would
 * have to wait for that anyway.
 */
#include <inttypes.h>

#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "record/control.h"

static enum pyr_err judge_check(const struct member *member, struct pyr_error *reterr)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);

    enum pyr_err err = propose_check(member, reterr);
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(replica->role == REPLICA_LEADER);
    if (member->partition->offset_committed <= replica->opening) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': the new leader has not committed its first batch yet; retry",
                       member->partition->name);
    }
    if (!member->fold.is_known) {
        enum pyr_err failure = member->fold_failure;
        return err_set(reterr, failure == PYR_OK ? PYR_ERR_BUSY : failure,
                       "log '%s': its producer state is not loaded", member->partition->name);
    }
    return PYR_OK;
}

/* Return a proposal that stands for the batch ending at @offset_end. */
static struct member_proposal batch_before(const struct member *member, int64_t offset_end)
{
    const struct epoch_table *epochs = &member->replica.epochs;
    ASSERT(offset_end >= 0);
    ASSERT(offset_end <= member->partition->offset_end);

    if (offset_end == 0) {
        return (struct member_proposal){0};
    }
    /* A batch unknown to the core is this leader's own clock record. */
    bool is_told = offset_end <= epochs->offset_end;
    return (struct member_proposal){.epoch = is_told ? epochs_before(epochs, offset_end)
                                                     : member->partition->epoch,
                                    .offset = offset_end - 1,
                                    .offset_end = offset_end};
}

static enum member_verdict verdict_of(enum producer_verdict verdict, enum condition_reason reason)
{
    ASSERT(verdict <= PRODUCER_FULL);
    ASSERT(reason <= CONDITION_END);

    if (reason != CONDITION_HOLDS) {
        return MEMBER_REFUSED;
    }
    switch (verdict) {
    case PRODUCER_ACCEPTED:
        return MEMBER_APPENDED;
    case PRODUCER_DUPLICATE:
        return MEMBER_REPEATED;
    case PRODUCER_OLD:
        return MEMBER_OLD;
    case PRODUCER_GAP:
        return MEMBER_GAP;
    case PRODUCER_FENCED:
        return MEMBER_FENCED;
    case PRODUCER_LOST:
        return MEMBER_LOST;
    case PRODUCER_FULL:
        return MEMBER_FULL;
    }
    ASSERT(false);
    return MEMBER_FULL;
}

/* Build the response for @judged when nothing is appended. */
static struct member_answer answer_of(const struct member *member,
                                      const struct condition_answer *judged)
{
    ASSERT(judged->action == CONDITION_ANSWER);

    const struct producer_answer *producer = &judged->producer;
    struct member_answer answer = {.verdict = verdict_of(producer->verdict, judged->reason),
                                   .reason = judged->reason,
                                   .proposal = {.offset = -1},
                                   .rests_on = batch_before(member, producer->offset_end),
                                   .epoch = member->replica.promise,
                                   .judged_ns = io_now_mono_ns(member->partition->shard->io)};
    /* It is below the log start, and therefore committed. */
    if (answer.rests_on.epoch == EPOCH_NONE) {
        answer.rests_on = (struct member_proposal){0};
    }
    bool is_repeat = producer->verdict == PRODUCER_DUPLICATE;
    if (is_repeat) {
        answer.proposal = batch_before(member, producer->entry.offset_end);
        answer.proposal.offset = producer->entry.offset_first;
    }
    answer.needs_barrier =
        answer.verdict == MEMBER_GAP ||
        (!is_repeat && answer.verdict == MEMBER_REFUSED && answer.reason == CONDITION_END);
    ASSERT(answer.verdict != MEMBER_APPENDED);
    return answer;
}

/* Build the response for @proposal, which is either the batch or its refusal record. */
static struct member_answer answer_appended(const struct member *member,
                                            const struct member_proposal *proposal,
                                            enum condition_reason reason)
{
    ASSERT(reason <= CONDITION_END);

    return (struct member_answer){.verdict =
                                      reason == CONDITION_HOLDS ? MEMBER_APPENDED : MEMBER_REFUSED,
                                  .reason = reason,
                                  .proposal = *proposal,
                                  .rests_on = *proposal,
                                  .epoch = member->replica.promise,
                                  .judged_ns = io_now_mono_ns(member->partition->shard->io)};
}

/* Append a control batch that consumes the sequence numbers of the refused @batch. */
static enum pyr_err judge_refuse(struct member *member,
                                 const struct producer_batch *batch,
                                 enum condition_reason reason,
                                 struct member_answer *ret_answer,
                                 struct pyr_error *reterr)
{
    ASSERT(reason != CONDITION_HOLDS);

    struct member_proposal proposal;
    const struct control control = {.type = CONTROL_REFUSAL,
                                    .as.refusal = {.producer_id = batch->id,
                                                   .producer_epoch = batch->epoch,
                                                   .sequence_first = batch->sequence_first,
                                                   .sequence_count = batch->sequence_count,
                                                   .reason = (enum control_reason)reason}};
    enum pyr_err err = propose_control(member, &control, &proposal, reterr);
    if (err == PYR_OK) {
        *ret_answer = answer_appended(member, &proposal, reason); /* CND-2 */
    }
    return err;
}

/* Parse the reserved batch of @bytes and check that a client may append it. */
static enum pyr_err batch_read(const struct member *member,
                               size_t bytes,
                               struct producer_batch *ret_batch,
                               struct pyr_error *reterr)
{
    const struct cache_chunk *chunk = member->partition->cached.last;
    ASSERT(cache_is_reserved(&member->partition->cached));
    ASSERT(bytes <= chunk->bytes_max - chunk->bytes_used);

    struct batch_header header;
    struct bytes batch = {chunk->data + chunk->bytes_used, bytes};
    enum pyr_err err = batch_header_read(batch, &header, reterr);
    if (err == PYR_OK && header.bytes != bytes) {
        err = err_set(reterr, PYR_ERR_INVALID,
                      "the batch header declares %" PRIu32 " bytes, but the batch has %zu",
                      header.bytes, bytes);
    }
    if (err == PYR_OK) {
        err = batch_check_produced(&header, reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "log '%s'", member->partition->name);
        return err;
    }
    header.base_offset = member->partition->offset_end;
    *ret_batch = (struct producer_batch){.id = PRODUCER_NO_ID};
    (void)fold_producer(&header, ret_batch); /* A batch without a producer keeps PRODUCER_NO_ID. */
    return PYR_OK;
}

static enum pyr_err judge(struct member *member,
                          const struct producer_batch *batch,
                          const struct member_request *request,
                          struct condition_answer *ret_judged,
                          struct pyr_error *reterr)
{
    struct fold *fold = &member->fold;
    ASSERT(fold->is_known);
    ASSERT(fold->conditions.offset_end == member->partition->offset_end); /* FOL-1 */

    if (request->token < CONDITION_NONE || request->expected_end < CONDITION_NONE) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "log '%s': the token and the expected end must be at least -1",
                       member->partition->name);
    }
    enum pyr_err err = fold_reserve(fold, batch->id);
    if (err != PYR_OK) {
        return err_set(reterr, err, "log '%s': out of memory for producer state",
                       member->partition->name);
    }
    const struct condition_request asked = {.token = request->token,
                                            .expected_end = request->expected_end};
    ASSERT(fold->conditions.committed == member->partition->offset_committed);
    *ret_judged = conditions_judge(&fold->conditions, &fold->producers, batch, &asked);
    bool is_repeat = ret_judged->producer.verdict == PRODUCER_DUPLICATE;
    if (MUTANT(repeat_gets_new_offset) && is_repeat) {
        *ret_judged = (struct condition_answer){.action = CONDITION_APPEND};
    }
    return PYR_OK;
}

enum pyr_err member_append_if(struct member *member,
                              size_t bytes,
                              const struct member_request *request,
                              struct member_answer *ret_answer,
                              struct pyr_error *reterr)
{
    ASSERT(bytes > 0);

    struct producer_batch batch;
    struct condition_answer judged = {.action = CONDITION_ANSWER};
    struct member_proposal proposal;
    enum pyr_err err = propose_reserved(member, reterr);
    if (err == PYR_OK) {
        err = judge_check(member, reterr);
    }
    if (err == PYR_OK) {
        err = batch_read(member, bytes, &batch, reterr);
    }
    if (err == PYR_OK) {
        err = judge(member, &batch, request, &judged, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    switch (judged.action) {
    case CONDITION_ANSWER:
        member_unreserve(member);
        *ret_answer = answer_of(member, &judged);
        member_note(member); /* Reserving space may have appended a clock record. */
        return PYR_OK;
    case CONDITION_REFUSE:
        return judge_refuse(member, &batch, judged.reason, ret_answer, reterr);
    case CONDITION_APPEND:
        break;
    }
    err = member_append(member, bytes, request->since_ns, &proposal, reterr);
    if (err == PYR_OK) {
        *ret_answer = answer_appended(member, &proposal, CONDITION_HOLDS);
    }
    return err;
}

enum pyr_err member_raise_token(struct member *member,
                                int64_t token,
                                struct member_answer *ret_answer,
                                struct pyr_error *reterr)
{
    ASSERT(member->partition);

    enum pyr_err err = judge_check(member, reterr);
    if (err == PYR_OK && token < 0) {
        err = err_set(reterr, PYR_ERR_INVALID, "log '%s': the token must not be negative",
                      member->partition->name);
    }
    if (err == PYR_OK && member->has_reserved) {
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s': a batch is being built",
                      member->partition->name);
    }
    if (err != PYR_OK) {
        return err;
    }
    const struct conditions *conditions = &member->fold.conditions;
    if (token <= conditions->token) {
        bool is_there = token == conditions->token;
        *ret_answer = answer_of(
            member,
            &(struct condition_answer){.action = CONDITION_ANSWER,
                                       .reason = is_there ? CONDITION_HOLDS : CONDITION_TOKEN,
                                       .producer = {.verdict = PRODUCER_DUPLICATE,
                                                    .entry = {.offset_end = conditions->offset_end},
                                                    .offset_end = conditions->offset_end}});
        ret_answer->proposal = (struct member_proposal){.offset = -1};
        return PYR_OK;
    }
    struct bytes_mut room;
    struct member_proposal proposal;
    const struct control control = {.type = CONTROL_TOKEN, .as.token = token};
    err = member_reserve(member, CONTROL_BATCH_BYTES_MAX, &room, reterr);
    if (err == PYR_OK) {
        err = propose_control(member, &control, &proposal, reterr);
        member_unreserve(member);
    }
    if (err == PYR_OK) {
        *ret_answer = answer_appended(member, &proposal, CONDITION_HOLDS);
    }
    return err;
}

enum member_fate member_answer_fate(struct member *member, const struct member_answer *answer)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);
    ASSERT(answer->rests_on.offset_end >= 0);

    enum member_fate fate = MEMBER_FATE_COMMITTED;
    if (answer->rests_on.offset_end > 0) {
        fate = member_fate(member, &answer->rests_on); /* PRD-4 */
    }
    bool is_told = fate == MEMBER_FATE_COMMITTED || fate == MEMBER_FATE_ACKNOWLEDGED;
    if (!is_told || !answer->needs_barrier) {
        return fate;
    }
    bool is_led = replica->role == REPLICA_LEADER && replica->promise == answer->epoch &&
                  member->failure.code == PYR_OK;
    if (!is_led) {
        return MEMBER_FATE_LOST;
    }
    return member_barrier_holds(member, answer->judged_ns) ? fate : MEMBER_FATE_OPEN;
}
