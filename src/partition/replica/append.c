/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appends a client's batch on the leader, after checking for duplicates and append conditions.
 *
 * A valid batch is appended, and a duplicate is answered with its original offsets. A conditional
 * batch is refused if its fencing token or expected end offset is wrong. If a refused batch has a
 * producer id, a control batch uses up its sequence numbers, so that the producer's next batch
 * leaves no gap. No other append can run between validating a batch and appending it.
 *
 * A result may depend on an uncommitted batch, such as the original of a duplicate. The response is
 * then held until that batch is committed (PRD-4). The log's leader epoch history shows whether the
 * batch was truncated in the meantime (EPT-2).
 *
 * A deposed leader may lack the newest batches, and so wrongly report a sequence gap. Responses
 * that report something missing therefore wait until a heartbeat round has confirmed leadership.
 * So does the response to a transactional duplicate, because such a leader may also lack the marker
 * that has aborted the original (PRD-11).
 *
 * A leader starts validating once the first batch of its epoch is committed. Any earlier response
 * would have to wait for that anyway.
 */
#include <inttypes.h>

#include "partition/replica/internal.h"
#include "partition/replica/transactions.h"
#include "record/control.h"

enum pyr_err replica_check_serving(const struct replica *replica, struct pyr_error *reterr)
{
    const struct consensus *consensus = &replica->consensus;

    TRY(propose_check(replica, reterr));
    ASSERT(consensus->role == CONSENSUS_LEADER);
    if (replica->partition->offset_committed <= consensus->leadership.epoch_start) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': the new leader has not committed its first batch yet; retry",
                       replica->partition->name);
    }
    return replica_check_state(replica, reterr);
}

/* Return the epoch and offsets that identify the batch ending at @offset_end, so that the caller
 * can wait for it to commit. */
static struct replica_proposal batch_before(const struct replica *replica, int64_t offset_end)
{
    const struct epoch_table *epochs = &replica->consensus.epochs;
    ASSERT(offset_end >= 0);
    ASSERT(offset_end <= replica->partition->offset_end);

    if (offset_end == 0) {
        return (struct replica_proposal){0};
    }
    /* The leader epoch cache may not cover the batch yet. In that case this leader has just
     * appended it, as a control batch that records the time, so it has the current epoch. */
    bool is_told = offset_end <= epochs->offset_end;
    return (struct replica_proposal){.epoch = is_told ? epochs_before(epochs, offset_end)
                                                      : replica->partition->epoch,
                                     .offset = offset_end - 1,
                                     .offset_end = offset_end};
}

static const enum replica_append_result append_results[] = {
    [PRODUCER_ACCEPTED] = REPLICA_APPENDED,
    [PRODUCER_DUPLICATE] = REPLICA_REPEATED,
    [PRODUCER_OLD] = REPLICA_OLD,
    [PRODUCER_REUSED] = REPLICA_REUSED,
    [PRODUCER_GAP] = REPLICA_GAP,
    [PRODUCER_FENCED] = REPLICA_FENCED,
    [PRODUCER_UNKNOWN] = REPLICA_UNKNOWN,
    [PRODUCER_FULL] = REPLICA_FULL,
    [PRODUCER_UNVERIFIED] = REPLICA_UNVERIFIED,
    [PRODUCER_WRONG_TXN] = REPLICA_WRONG_TXN,
};

/* Build the response to an append that is not written to the log. @result is the outcome of its
 * validation. */
static struct replica_response response_of(const struct replica *replica,
                                           const struct condition_response *result)
{
    const struct producer_response *producer = &result->producer;
    struct replica_response response = {.result = result->reason == CONDITION_HOLDS
                                                      ? append_results[producer->result]
                                                      : REPLICA_REFUSED,
                                        .reason = result->reason,
                                        .proposal = {.offset = -1},
                                        .record_offset = {-1},
                                        .depends_on = batch_before(replica, producer->offset_end),
                                        .epoch = replica->consensus.promised_epoch,
                                        .validated_ns = replica_now_ns(replica)};
    /* If the batch's epoch is no longer known, the batch is so old that it must be committed. */
    if (response.depends_on.epoch == EPOCH_NONE) {
        response.depends_on = (struct replica_proposal){0};
    }
    bool is_repeat = producer->result == PRODUCER_DUPLICATE;
    if (is_repeat) {
        response.proposal = batch_before(replica, producer->entry.offset_end);
        response.proposal.offset = producer->entry.offset_first;
        response.record_offset = MUTANT(repeat_gets_raw_offset)
                                     ? record_offset_of(producer->entry.offset_first, 0)
                                     : producer->entry.record_offset;
    }
    response.needs_barrier =
        response.result == REPLICA_GAP || response.result == REPLICA_UNKNOWN ||
        (!is_repeat && response.result == REPLICA_REFUSED && response.reason == CONDITION_END);
    ASSERT(response.result != REPLICA_APPENDED);
    return response;
}

/* Like response_of, for the client's @batch. */
static struct replica_response response_to_batch(const struct replica *replica,
                                                 const struct batch_sequence *batch,
                                                 const struct condition_response *result)
{
    struct replica_response response = response_of(replica, result);

    response.needs_commit = batch->is_transactional;
    if (batch->is_transactional && response.result == REPLICA_REPEATED) {
        response.needs_barrier = !MUTANT(txn_deposed_repeats);
    }
    return response;
}

/* Build the response to an append. @proposal is the log position of the client's batch or, if the
 * append was refused for @reason, of a control batch that records the refusal. */
static struct replica_response response_appended(const struct replica *replica,
                                                 const struct replica_proposal *proposal,
                                                 enum condition_reason reason)
{
    return (struct replica_response){
        .result = reason == CONDITION_HOLDS ? REPLICA_APPENDED : REPLICA_REFUSED,
        .reason = reason,
        .proposal = *proposal,
        .record_offset = partition_record_offset(replica->partition, proposal->offset),
        .depends_on = *proposal,
        .epoch = replica->consensus.promised_epoch,
        .validated_ns = replica_now_ns(replica)};
}

/* The conditional append of @batch was refused for @reason. Append a control batch that records
 * this and uses up the batch's sequence numbers, so that the producer's next batch leaves no
 * gap. */
static enum pyr_err append_refusal(struct replica *replica,
                                   const struct batch_sequence *batch,
                                   enum condition_reason reason,
                                   struct replica_response *ret_response,
                                   struct pyr_error *reterr)
{
    ASSERT(reason != CONDITION_HOLDS);

    struct replica_proposal proposal;
    const struct control control = {.type = CONTROL_REJECTION,
                                    .as.rejection = {.producer_id = batch->id,
                                                     .producer_epoch = batch->epoch,
                                                     .sequence_first = batch->sequence_first,
                                                     .sequence_count = batch->sequence_count,
                                                     .reason = (enum control_reason)reason}};
    TRY(propose_control(replica, &control, &proposal, reterr));
    *ret_response = response_appended(replica, &proposal, reason); /* CND-2 */
    return PYR_OK;
}

/* Check that a client may append @batch, and read its header. */
static enum pyr_err check_header(struct bytes batch,
                                 bool is_restored,
                                 struct batch_header *ret_header,
                                 struct pyr_error *reterr)
{
    TRY(batch_header_read(batch, ret_header, reterr));
    if (ret_header->bytes != batch.count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the batch header declares %" PRIu32 " bytes, but the batch has %zu",
                       ret_header->bytes, batch.count);
    }
    if (!is_restored) {
        TRY(batch_check_produced(ret_header, reterr));
    }
    return PYR_OK;
}

static enum pyr_err reserve_undos(struct replica *replica, struct pyr_error *reterr)
{
    if (partition_state_reserve(&replica->state) != PYR_OK) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "log '%s': out of memory for producer state",
                       replica->partition->name);
    }
    return PYR_OK;
}

static enum pyr_err validate_batch(struct replica *replica,
                                   const struct batch_sequence *batch,
                                   const struct replica_request *request,
                                   struct condition_response *ret_result,
                                   struct pyr_error *reterr)
{
    struct partition_state *state = &replica->state;
    ASSERT(state->is_known);
    ASSERT(state->conditions.offset_end == replica->partition->offset_end); /* FOL-1 */

    if (request->token < CONDITION_NONE || request->expected_end < CONDITION_NONE) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "log '%s': the fencing token and expected end offset must be at least -1",
                       replica->partition->name);
    }
    TRY(loss_check_producer(replica, batch->id, reterr));
    TRY(reserve_undos(replica, reterr));
    const struct condition_request asked = {.token = request->token,
                                            .expected_end = request->expected_end};
    ASSERT(state->conditions.committed == replica->partition->offset_committed);
    *ret_result = conditions_validate(&state->conditions, &state->producers, batch, &asked);
    if (MUTANT(repeat_gets_new_offset) && ret_result->producer.result == PRODUCER_DUPLICATE) {
        *ret_result = (struct condition_response){.action = CONDITION_APPEND};
    }
    return PYR_OK;
}

enum pyr_err replica_append_if(struct replica *replica,
                               struct bytes data,
                               const struct replica_request *request,
                               struct replica_response *ret_response,
                               struct pyr_error *reterr)
{
    ASSERT(data.count > 0);

    struct batch_header header;
    struct batch_sequence batch = {.id = PRODUCER_NO_ID};
    struct condition_response result = {.action = CONDITION_RESPONSE};
    struct replica_proposal proposal;
    TRY(propose_reserved(replica, reterr));
    TRY(replica_check_serving(replica, reterr));
    TRY_WRAP(check_header(data, request->is_restored, &header, reterr), reterr, "log '%s'",
             replica->partition->name);
    header.base_offset = replica->partition->offset_end;
    if (request->is_restored) {
        TRY(segment_memory_admit_gaps(replica->partition, batch_offset_end(&header), reterr));
    }
    (void)partition_state_parse_producer(&header, &batch);
    batch.is_strict = request->is_strict;
    batch.resume_position = request->resume_position;
    batch.txn_number = request->txn_number;
    batch.txn_dropped_number = request->txn_dropped_number;
    TRY(validate_batch(replica, &batch, request, &result, reterr));
    if (result.action != CONDITION_RESPONSE && batch.id != PRODUCER_NO_ID &&
        !replica_admit_batch(replica, &batch)) {
        result = (struct condition_response){.action = CONDITION_RESPONSE,
                                             .producer.result = PRODUCER_FULL};
    }
    switch (result.action) {
    case CONDITION_RESPONSE:
        replica_unreserve(replica);
        *ret_response = response_to_batch(replica, &batch, &result);
        /* Reserving space may have appended a control batch with the current time, which must be
         * replicated. */
        replica_schedule(replica);
        return PYR_OK;
    case CONDITION_REFUSE:
        return append_refusal(replica, &batch, result.reason, ret_response, reterr);
    case CONDITION_APPEND:
        break;
    }
    TRY(replica_append(replica, data.count, request->since_ns, &proposal, reterr));
    *ret_response = response_appended(replica, &proposal, CONDITION_HOLDS);
    ret_response->needs_commit = batch.is_transactional;
    return PYR_OK;
}

/* Validate @marker, and append it in the reserved @space if it is new. */
static enum pyr_err append_marker(struct replica *replica,
                                  struct marker marker,
                                  struct bytes_mut space,
                                  struct replica_response *ret_response,
                                  struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    struct partition_state *state = &replica->state;
    struct replica_proposal proposal;

    TRY(replica_check_serving(replica, reterr));
    bool is_own_abort = marker.number == 0 && !marker.is_commit;
    if (!is_own_abort || !loss_is_accepted(replica)) {
        TRY(loss_check_producer(replica, marker.producer_id, reterr));
    }
    TRY(reserve_undos(replica, reterr));
    struct condition_response result = {.producer =
                                            producers_check_marker(&state->producers, &marker)};
    if (result.producer.result == PRODUCER_ACCEPTED) {
        int64_t end = partition->offset_end + 1;
        producers_fill_marker(
            &state->producers, &marker,
            (struct offset_pair){end, record_offset_of(end, state->conditions.internal_count)});
        size_t bytes = marker_build(space, &marker, io_now_wall_ms(state->io)).count;
        TRY(replica_append(replica, bytes, 0, &proposal, reterr));
        *ret_response = response_appended(replica, &proposal, CONDITION_HOLDS);
    } else {
        *ret_response = response_of(replica, &result);
        /* Reserving space may have appended a control batch with the current time, which must be
         * replicated. */
        replica_schedule(replica);
    }
    ret_response->needs_commit = true;
    return PYR_OK;
}

enum pyr_err replica_append_marker(struct replica *replica,
                                   const struct marker *marker,
                                   uint64_t account,
                                   struct replica_response *ret_response,
                                   struct pyr_error *reterr)
{
    struct bytes_mut space;
    uint64_t payer = account;

    TRY(replica_check_serving(replica, reterr));
    if (!replica_admit_marker(replica, marker->producer_id, &payer)) {
        const struct condition_response full = {.producer.result = PRODUCER_FULL};
        *ret_response = response_of(replica, &full);
        return PYR_OK;
    }
    TRY(replica_set_producer_account(replica, marker->producer_id, payer, reterr));
    TRY(replica_reserve(replica, MARKER_BYTES_MAX, &space, reterr));
    enum pyr_err err = append_marker(replica, *marker, space, ret_response, reterr);
    replica_unreserve(replica);
    return err;
}

enum pyr_err replica_check_producer(struct replica *replica,
                                    const struct batch_sequence *batch,
                                    struct replica_response *ret_response,
                                    struct pyr_error *reterr)
{
    const struct replica_request request = {.token = CONDITION_NONE,
                                            .expected_end = CONDITION_NONE};
    struct condition_response result = {.action = CONDITION_APPEND};
    TRY(replica_check_serving(replica, reterr));
    TRY(validate_batch(replica, batch, &request, &result, reterr));
    *ret_response = result.action == CONDITION_RESPONSE
                        ? response_to_batch(replica, batch, &result)
                        : (struct replica_response){.result = REPLICA_APPENDED};
    return PYR_OK;
}

bool replica_find_original(struct replica *replica,
                           const struct batch_header *header,
                           struct replica_response *ret_response)
{
    struct batch_header placed = *header;
    struct batch_sequence batch = {.id = PRODUCER_NO_ID};
    struct replica_response response;

    placed.base_offset = replica->partition->offset_end;
    (void)partition_state_parse_producer(&placed, &batch);
    if (batch.id == PRODUCER_NO_ID ||
        replica_check_producer(replica, &batch, &response, nullptr) != PYR_OK ||
        response.result != REPLICA_REPEATED) {
        return false;
    }
    *ret_response = response;
    return true;
}

enum pyr_err replica_raise_token(struct replica *replica,
                                 int64_t token,
                                 struct replica_response *ret_response,
                                 struct pyr_error *reterr)
{
    TRY(replica_check_serving(replica, reterr));
    if (token < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "log '%s': the fencing token must be >= 0",
                       replica->partition->name);
    }
    if (replica->has_reserved) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': an append is under way",
                       replica->partition->name);
    }
    const struct conditions *conditions = &replica->state.conditions;
    if (token <= conditions->token) {
        bool is_there = token == conditions->token;
        *ret_response =
            response_of(replica, &(struct condition_response){
                                     .action = CONDITION_RESPONSE,
                                     .reason = is_there ? CONDITION_HOLDS : CONDITION_TOKEN,
                                     .producer = {.result = PRODUCER_DUPLICATE,
                                                  .entry = {.offset_end = conditions->offset_end},
                                                  .offset_end = conditions->offset_end}});
        ret_response->proposal = (struct replica_proposal){.offset = -1};
        ret_response->record_offset.value = -1;
        return PYR_OK;
    }
    struct replica_proposal proposal;
    const struct control control = {.type = CONTROL_TOKEN, .as.token = token};
    TRY(propose_new_control(replica, &control, &proposal, reterr));
    *ret_response = response_appended(replica, &proposal, CONDITION_HOLDS);
    return PYR_OK;
}

enum replica_commit_status replica_response_status(struct replica *replica,
                                                   const struct replica_response *response)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(response->depends_on.offset_end >= 0);

    enum replica_commit_status status = COMMIT_STATUS_COMMITTED;
    if (response->depends_on.offset_end > 0) {
        status = replica_commit_status(replica, &response->depends_on); /* PRD-4 */
    }
    if (status == COMMIT_STATUS_ACKNOWLEDGED && response->needs_commit &&
        !MUTANT(txn_relaxed_ack)) {
        return COMMIT_STATUS_PENDING;
    }
    bool is_told = status == COMMIT_STATUS_COMMITTED || status == COMMIT_STATUS_ACKNOWLEDGED;
    if (!is_told || !response->needs_barrier) {
        return status;
    }
    bool is_led = consensus->role == CONSENSUS_LEADER &&
                  consensus->promised_epoch == response->epoch && replica->failure.code == PYR_OK;
    if (!is_led) {
        return COMMIT_STATUS_LOST;
    }
    return replica_barrier_holds(replica, response->validated_ns) ? status : COMMIT_STATUS_PENDING;
}
